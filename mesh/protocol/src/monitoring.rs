//! Reports of data that only one node knows: its sessions, its statistics, and what it has
//! observed.

use parts::PartId;
use repr::{ClusterId, DatabaseId, GlobalId, NodeId, PgTimestamp, RoleId, SqlType};
use serde::{Deserialize, Serialize};
use state::NodeStatus;
use std::net::SocketAddr;

/// Body of a call of [`Kind::MONITOR`](crate::Kind::MONITOR), in the encoding of
/// [`crate::cluster`]. The sender checks privileges: the receiver does not know who asks.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum MonitorCall {
    /// The answer is a list of [`SessionReport`]: of all sessions, or of that with this pid.
    Sessions { pid: Option<i32> },
    /// The answer is a list of [`StatementReport`].
    Statements,
    /// The answer is a list of [`Sample`].
    Samples,
    /// The answer is a list of [`Event`].
    Events,
    /// The answer is a list of [`RoundTrip`].
    RoundTrips,
    /// Discards the statistics of statements. The answer is `()`.
    ResetStatements,
    /// Cancels a session's statement, or ends the session. The answer is whether it exists. Must not
    /// be retried: it could hit the next statement.
    Signal { pid: i32, terminate: bool },
    /// The answer is a list with one [`StorageReport`].
    Storage,
    /// The answer is a list of pids, each with the start of its transaction. Older nodes refuse it.
    TransactionStarts,
    /// The answer is a list of [`ViewStorageReport`]. Older nodes refuse it.
    ViewStorage,
    /// The answer is a list of [`ExpiryReport`], which is empty unless the node leads ENV. Older nodes refuse it.
    Expiry,
    /// The answer is a list of [`WriteReport`]. Older nodes refuse it.
    Writes,
    /// The answer is a list of [`ViewUsageReport`]. Older nodes refuse it.
    ViewUsage,
    /// The answer is a list of [`CostlyQuery`]. Older nodes refuse it.
    CostlyQueries,
}

/// How a view has served the queries of one node that do not name it.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ViewUsageReport {
    pub view: GlobalId,
    pub answers: u64,
    /// The queries that have read the tables after the view had failed or kept them waiting.
    pub failures: u64,
}

/// One of the aggregating queries that have taken the most time on a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CostlyQuery {
    pub key: StatementKey,
    pub total_ns: u64,
    pub example: QueryExample,
}

/// The text of one execution of a query, with all that is needed to plan it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QueryExample {
    pub text: String,
    /// The types that were declared for its parameters.
    pub declared: Vec<Option<SqlType>>,
    pub search_path: Vec<String>,
}

/// The writes of one CLUSTER on one node. Rates are averages over the last few seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WriteReport {
    /// `None`: the writes of the system, and of nodes that name no CLUSTER.
    pub cluster: Option<ClusterId>,
    /// The transactions and chunks that wait in the queue now.
    pub waiting: u64,
    /// The transactions and chunks per second that have left the queue.
    pub requests_per_second: f64,
    /// The sum of their times in the queue, per second.
    pub wait_seconds_per_second: f64,
    /// The bytes per second that this node has added to the log as ENV's leader.
    pub logged_bytes_per_second: f64,
    /// The share of the time in which it has applied them.
    pub apply_seconds_per_second: f64,
}

/// The expiry of one table's rows, since this node has become ENV's leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExpiryReport {
    pub table: GlobalId,
    pub rows_deleted: u64,
    /// When the last pass over the expired rows has ended.
    pub checked_at: Option<repr::PgTimestamp>,
    /// Why that pass, or the current one, has left expired rows.
    pub error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SessionReport {
    pub pid: i32,
    pub user: String,
    pub database: String,
    pub application: String,
    pub client: Option<SocketAddr>,
    pub encrypted: bool,
    /// Version of TLS, name and bits.
    pub cipher: Option<(String, String, i32)>,
    pub backend_start: PgTimestamp,
    pub query_start: Option<PgTimestamp>,
    pub state_change: Option<PgTimestamp>,
    /// As in `pg_stat_activity`.
    pub state: String,
    pub query: String,
    pub query_id: Option<i64>,
    pub wait: Option<Wait>,
    pub copy: Option<CopyReport>,
    pub load: Option<LoadReport>,
}

/// A row of `pg_stat_progress_copy`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct CopyReport {
    pub command: CopyCommand,
    pub bytes_processed: u64,
    /// 0 if it is not known.
    pub bytes_total: u64,
    pub tuples_processed: u64,
    pub tuples_excluded: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct CopyCommand {
    /// `None` for a query.
    pub relation: Option<GlobalId>,
    pub is_from: bool,
    /// Files or S3, rather than the client.
    pub is_file: bool,
}

/// A statement that writes rows into parts, or commits them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LoadReport {
    /// `None` if earlier statements have written the rows.
    pub table: Option<GlobalId>,
    /// Insertions and deletions.
    pub rows: u64,
    pub phase: LoadPhase,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum LoadPhase {
    /// Rows arrive, and are written in sorted runs.
    #[default]
    Reading,
    Merging,
    /// Keys and foreign keys.
    Checking,
    /// Parts go to other nodes, and are committed.
    Copying,
}

/// A session's wait event. Lock waits are reported with the locks instead.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Wait {
    Client,
    /// `pg_sleep`.
    Sleep,
    /// A read of this materialized view or index.
    Peek(GlobalId),
    /// A temporary dataflow, which imports these materialized views and indexes.
    Dataflow {
        cluster: ClusterId,
        imports: Vec<GlobalId>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StatementKey {
    pub query_id: i64,
    pub role: RoleId,
    pub database: DatabaseId,
}

/// The successful executions of a statement on one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StatementReport {
    pub key: StatementKey,
    /// Without constants.
    pub query: String,
    pub calls: u64,
    pub rows: u64,
    pub total_ns: u64,
    pub min_ns: u64,
    pub max_ns: u64,
    /// The sum of the squares of the times in nanoseconds.
    pub squares: f64,
}

/// A row of `mz_metrics_history`. Rates and latencies cover the time since the previous one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    pub unix_us: u64,
    pub statements_per_second: f64,
    pub errors_per_second: f64,
    pub latency_p50_seconds: Option<f64>,
    pub latency_p99_seconds: Option<f64>,
    pub lag_seconds: Option<f64>,
    pub cpu_cores: Option<f64>,
    pub cpu_seconds: Option<f64>,
    pub resident_bytes: Option<u64>,
    pub memory_limit_bytes: Option<u64>,
    pub disk_free_bytes: Option<u64>,
}

/// Something that happened to `node`, with the time at which the reporting node noticed it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    pub unix_us: u64,
    pub node: NodeId,
    pub change: Change,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// `group`: a CLUSTER and the incarnation of its group; `None` for ENV.
    Elected {
        group: Option<(ClusterId, u64)>,
        term: u64,
    },
    Started {
        incarnation: u64,
    },
    Status(NodeStatus),
    /// Whether the node answers the reporting node.
    Reachable(bool),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoundTrip {
    pub peer: NodeId,
    /// `None`: it does not answer.
    pub seconds: Option<f64>,
}

/// The state of one dataflow in one process of a replica.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ViewStorageReport {
    pub replica: repr::ReplicaId,
    pub dataflow: GlobalId,
    pub memory_bytes: u64,
    pub disk_bytes: u64,
    pub checkpoint: Option<repr::Timestamp>,
    pub resumed: bool,
    pub rebuild_reason: Option<String>,
}

/// The parts of which a node is listed as a holder, and its reads of blocks since its start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StorageReport {
    pub parts: u64,
    pub part_bytes: u64,
    /// Parts whose files are missing, or have failed a read.
    pub damaged: Vec<PartId>,
    pub cache_bytes: u64,
    pub cache_limit_bytes: u64,
    pub cache_hits: u64,
    pub disk_reads: u64,
    pub remote_reads: u64,
}
