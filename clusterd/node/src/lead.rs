//! This node's part in the CLUSTERs: its replicas and group memberships, and access to each
//! CLUSTER's leader.
//!
//! For every CLUSTER in the catalog a node has a `site`, with three independent parts:
//! * the *replicas* placed on this node ([`crate::replica`]): they follow the leader with the
//!   highest epoch, and keep running when the leader changes;
//! * a *membership* in the CLUSTER's Raft group (`member`, `group`), if the node is one of its
//!   voters;
//! * a *lead*, while this node leads the group: `driver` passes events to
//!   [`controller::Controller`] and carries out its actions, `link` keeps the connection to each
//!   replica, local or remote, `leadership` answers statements, `orders` places connectors.
//!
//! The life of a read: `gateway` chooses who answers. The files in the order of the ways that it
//! can go:
//! 1. the leader on this node: `leadership/peek`, which sends it to replicas;
//! 2. a replica on this node: `local_replica`;
//! 3. the leader on another node: `leader_search`, `remote_read`, and `serve` over there;
//! 4. replicas on other nodes: `remote_read`, `serve`.
//!
//! The replica's workers only hand out a [`Snapshot`], and `evaluation` answers the read from it. A
//! statement can also take the snapshot of a replica on its own node: `local_snapshot`.
//!
//! If the leader changes or dies, the read is repeated at the same timestamp. The result there does
//! not depend on the replica, so this is safe. A read does not go through an event loop: it only
//! needs a hold, a route and the worker's queue.
//!
//! The life of a subscription: `subscription` has the leader create it and receives its batches. If
//! the leader is lost, it is restarted on the next one, from the last progress.
//!
//! CLUSTERs do not wait for each other: each site has its own tasks.

mod built;
mod driver;
mod env_contact;
mod error;
mod evaluation;
mod gateway;
mod gauges;
mod group;
mod info;
mod kept;
mod lag;
mod leader_search;
mod leadership;
mod link;
mod local_cluster;
mod local_replica;
mod local_snapshot;
mod member;
mod memory_monitor;
mod operators;
mod orders;
mod process_metrics;
mod process_reports;
mod queue;
mod remote_read;
mod serve;
mod shares;
mod snapshot_relation;
mod subscription;

use crate::env::Env;
use crate::raft_peers::{Groups, MeshPeers};
use crate::replica::memory::NodeMemory;
use crate::replica::process::Process;
use arc_swap::ArcSwap;
pub use built::BuiltIndexes;
use catalog::Catalog;
pub use compute::Snapshot;
use controller::placement::GRACE;
pub use error::LeaderError;
use group::Incarnation;
use host::metrics::{Histogram, IntCounter, SECONDS_BUCKETS, counter, histogram};
use host::{Host, Instant};
pub use info::{GroupInfo, describe, frontiers_of};
use kept::KeptRows;
use local_cluster::{DesiredPlacement, LocalCluster};
use mesh::Transport;
pub use operators::ReplicaReport;
use parking_lot::{Mutex, RwLock};
use plan::memory::Pool;
use plan::{Dataflow, Mfp, Mir};
pub use process_reports::{ProcessReport, ProcessState, waiting_reasons};
use protocol::PeekId;
use protocol::cluster::{BuildProgress, LedCluster};
pub use queue::{Receiver as SubscribeReceiver, SubscribeQueue};
use raft::{Election, Wal};
use repr::error::Result;
use repr::{ClusterId, Diff, GlobalId, NodeId, Row, SqlError, SqlState, Timestamp};
pub use snapshot_relation::SnapshotRelation;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
pub use subscription::SubscribeHandle;
use tokio::sync::watch;

/// How long a starting node waits until its groups have their members.
const FORMED_WITHIN: Duration = Duration::from_secs(10);

/// How long a statement waits for a leader of its CLUSTER and a ready replica. The replicas of a
/// dead node are placed elsewhere after `GRACE`, and a group that cannot elect a leader is then
/// replaced; a shorter wait would end just before that.
pub const PLACED_WITHIN: Duration = Duration::from_secs(GRACE.as_secs() + 30);

/// The queries that peeks carry to a node may together use this fraction of its memory limit.
const PEEK_QUERIES_PART: u64 = 4;

/// The result of a read.
pub type Rows = Vec<(Row, Diff)>;

/// One read of one arrangement.
#[derive(Clone)]
pub struct PeekRequest {
    pub export: GlobalId,
    /// Hash of the exporting dataflow's plan, in the catalog with which the read was planned.
    pub plan_hash: u64,
    pub keys: Option<Vec<Row>>,
    pub ts: Timestamp,
    pub mfp: Arc<Mfp>,
    pub limit: Option<u64>,
    /// Replaces `mfp`: each process that is asked runs this query over all of its rows, with default
    /// settings, and the results are concatenated. `keys` then only chooses the processes, and each may
    /// stop after `limit` rows.
    ///
    /// The query has no parameters, and every global relation in it stands for the export. Nodes below
    /// feature level 3 cannot decode it.
    pub query: Option<Arc<Mir>>,
    pub bytes_max: u64,
    /// The catalog version with which the read was planned: the controller must have acted on it.
    pub catalog_version: u64,
    /// The read has to work without a majority: any replica may answer, and the read does not wait
    /// for a leader.
    pub relaxed: bool,
}

/// A query that needs a dataflow of its own.
#[derive(Clone)]
pub struct TransientQuery {
    pub dataflow: Arc<Dataflow>,
    pub ts: Timestamp,
    pub arity: usize,
    pub bytes_max: u64,
    pub catalog_version: u64,
    /// As in [`PeekRequest::relaxed`]: does not wait for an unreachable leader.
    pub relaxed: bool,
}

/// All CLUSTERs of the environment.
pub struct Clusters {
    sites: RwLock<BTreeMap<ClusterId, Arc<LocalCluster>>>,
    /// Incremented when the sites have been updated to a newer catalog.
    followed: watch::Sender<u64>,
    /// When this node started; `None` once its groups have had their members, see
    /// [`Clusters::are_formed`].
    forming: Mutex<Option<Instant>>,
    /// The leaders' latest reports about their replicas.
    progress: Mutex<BTreeMap<ClusterId, LedCluster>>,
    /// The nodes' latest reports about their replicas' dataflows.
    builds: Mutex<Vec<BuildProgress>>,
    /// The nodes' latest reports about their processes.
    processes: Mutex<Vec<ProcessReport>>,
    /// The replicas' latest reports about their operators.
    operators: Mutex<Arc<Vec<ReplicaReport>>>,
    /// See [`Clusters::built_indexes`].
    built: ArcSwap<BuiltIndexes>,
    /// Incremented when `built` changes.
    published: watch::Sender<u64>,
    shared: Arc<Shared>,
}

/// Shared by all sites.
pub struct Shared {
    env: Arc<Env>,
    host: Host,
    wal: Arc<Wal>,
    node: NodeId,
    /// Directory below which each group keeps its snapshots.
    snapshots: PathBuf,
    election: Election,
    transport: Arc<dyn Transport>,
    groups: Arc<Groups>,
    peers: Arc<dyn raft::Peers>,
    /// Set when the node stops, so that waiting requests fail.
    stopping: AtomicBool,
    peek_ids: AtomicU64,
    peek_base: u64,
    peek_seconds: Histogram,
    created: IntCounter,
    takeovers: IntCounter,
    kept: KeptRows,
    memory: Option<Arc<NodeMemory>>,
    /// The memory of the queries that peeks carry to this node.
    query_pool: Arc<Pool>,
    /// Whether ENV's leader answered the last request.
    env_contact: AtomicBool,
    /// See [`Clusters::watch_orders`].
    ordered: watch::Sender<()>,
}

/// The node's services and settings that the CLUSTERs depend on.
pub struct ClusterDependencies {
    pub env: Arc<Env>,
    pub host: Host,
    pub wal: Arc<Wal>,
    /// Directory below which each group keeps its snapshots.
    pub snapshots: PathBuf,
    pub election: Election,
    pub transport: Arc<dyn Transport>,
    pub groups: Arc<Groups>,
    /// None: there is no limit.
    pub memory: Option<Arc<NodeMemory>>,
}

impl Shared {
    fn new(foundation: ClusterDependencies) -> Arc<Shared> {
        let ClusterDependencies {
            env,
            host,
            wal,
            snapshots,
            election,
            transport,
            groups,
            memory,
        } = foundation;
        let limit_bytes = memory
            .as_ref()
            .map_or(u64::MAX, |memory| memory.limit_bytes);
        let query_bytes = usize::try_from(limit_bytes / PEEK_QUERIES_PART).unwrap_or(usize::MAX);
        Arc::new(Shared {
            node: transport.node(),
            peers: MeshPeers::new(Arc::clone(&transport), env.storage().clone()),
            stopping: AtomicBool::new(false),
            peek_ids: AtomicU64::new(0),
            peek_base: host.rng.next_u64(),
            peek_seconds: histogram(
                "clusterd_peek_seconds",
                "Time from sending a peek to its answer.",
                SECONDS_BUCKETS,
            ),
            created: counter(
                "clusterd_controller_dataflows_created_total",
                "Dataflows that replicas were told to build because they did not have them.",
            ),
            takeovers: counter(
                "clusterd_cluster_takeovers_total",
                "How often this node became the leader of a CLUSTER.",
            ),
            kept: KeptRows::default(),
            query_pool: Pool::new(query_bytes),
            memory,
            env_contact: AtomicBool::new(true),
            ordered: watch::Sender::new(()),
            env,
            host,
            wal,
            snapshots,
            election,
            transport,
            groups,
        })
    }

    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    fn peek_id(&self) -> PeekId {
        let number = self.peek_ids.fetch_add(1, Ordering::Relaxed);
        PeekId((u128::from(self.peek_base) << 64) | u128::from(number))
    }
}

impl Clusters {
    /// Starts the task that keeps a site for every CLUSTER in the catalog, and registers the
    /// handlers for other nodes.
    pub fn start(foundation: ClusterDependencies) -> Arc<Clusters> {
        let shared = Shared::new(foundation);
        let spawn = Arc::clone(&shared.host.spawn);
        let clusters = Arc::new(Clusters {
            sites: RwLock::default(),
            followed: watch::Sender::new(0),
            forming: Mutex::new(Some(shared.host.clock.now())),
            progress: Mutex::default(),
            builds: Mutex::default(),
            processes: Mutex::default(),
            operators: Mutex::default(),
            built: ArcSwap::default(),
            published: watch::Sender::new(0),
            shared,
        });
        serve::serve(&clusters);
        drop(spawn.spawn("clusters", Box::pin(Arc::clone(&clusters).follow())));
        if let Some(memory) = clusters.shared.memory.clone() {
            let guard = memory_monitor::run(Arc::clone(&clusters), memory);
            drop(spawn.spawn("memory-guard", Box::pin(guard)));
        }
        let indexes = Arc::clone(&clusters).follow_indexes();
        drop(spawn.spawn("clusters-indexes", Box::pin(indexes)));
        let watch = Arc::clone(&clusters).watch_env_contact();
        drop(spawn.spawn("clusters-env", Box::pin(watch)));
        clusters
    }

    /// How many dataflows the leaders of this process have started.
    pub fn dataflows_created(&self) -> u64 {
        self.shared.created.get()
    }

    /// How many Raft groups of a CLUSTER have data on this node.
    pub fn stored_groups(&self, cluster: ClusterId) -> usize {
        let Shared {
            host,
            wal,
            snapshots,
            ..
        } = &*self.shared;
        let stored = group::stored(host, wal, snapshots);
        stored
            .iter()
            .filter(|group| group.cluster == cluster)
            .count()
    }

    /// Creates and ends sites according to the catalog, and tells each which of its parts belong on
    /// this node.
    async fn follow(self: Arc<Self>) {
        let storage = self.shared.env.storage();
        let concerned = |changes: &state::Changes| changes.catalog_changed || changes.nodes_changed;
        let (_, mut changes) = storage.listen_for(concerned);
        self.remove_dropped();
        loop {
            let state = storage.view();
            self.end_dropped(state.catalog());
            for cluster in state.catalog().clusters.values() {
                let wanted = DesiredPlacement::of(&state, cluster, self.shared.node);
                let known = self.sites.read().get(&cluster.id).cloned();
                match known {
                    Some(site) => {
                        site.name.set(&cluster.name);
                        site.want(wanted);
                    }
                    None => {
                        let site = LocalCluster::start(&self.shared, cluster, wanted);
                        self.sites.write().insert(cluster.id, site);
                    }
                }
            }
            self.followed.send_modify(|n| *n += 1);
            // Holding this state until the next catalog change would keep its rows in memory.
            drop(state);
            changes.wait().await;
            drop(changes.drain());
        }
    }

    /// Ends the sites of CLUSTERs that are no longer in the catalog.
    fn end_dropped(&self, catalog: &Catalog) {
        let mut sites = self.sites.write();
        let dropped = sites.extract_if(.., |id, _| !catalog.clusters.contains_key(id));
        for (_, site) in dropped {
            tracing::info!(cluster = %site, "ending a dropped cluster");
            site.end();
        }
    }

    /// Removes the groups of CLUSTERs that were dropped before this start. The catalog must include
    /// everything that was acknowledged.
    fn remove_dropped(&self) {
        let state = self.shared.env.storage().view();
        let catalog = state.catalog();
        // Ids from `next_id` on may belong to CLUSTERs created later than this catalog.
        let is_dropped = |group: &Incarnation| {
            let id = group.cluster;
            id.0 != 0 && id.0 < catalog.next_id && !catalog.clusters.contains_key(&id)
        };
        let shared = &self.shared;
        group::stored(&shared.host, &shared.wal, &shared.snapshots)
            .into_iter()
            .filter(is_dropped)
            .for_each(|group| member::remove(shared, group));
    }

    /// The site of a CLUSTER. Waits if the CLUSTER has just been created.
    async fn site(&self, cluster: ClusterId) -> Result<Arc<LocalCluster>> {
        let known = || self.sites.read().get(&cluster).map(Arc::clone);
        if let Some(site) = known() {
            return Ok(site);
        }
        let mut followed = self.followed.subscribe();
        loop {
            if let Some(site) = known() {
                return Ok(site);
            }
            if !self
                .shared
                .env
                .storage()
                .view()
                .catalog()
                .clusters
                .contains_key(&cluster)
            {
                return Err(SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("cluster {cluster} does not exist"),
                ));
            }
            if Box::pin(followed.changed()).await.is_err() {
                return Err(SqlError::shutdown());
            }
        }
    }

    /// The site, if it exists already.
    pub fn known_site(&self, cluster: ClusterId) -> Option<Arc<LocalCluster>> {
        self.sites.read().get(&cluster).map(Arc::clone)
    }

    pub fn all_sites(&self) -> Vec<Arc<LocalCluster>> {
        self.sites.read().values().map(Arc::clone).collect()
    }

    /// The replicas on this node.
    fn running_processes(&self) -> Vec<Arc<Process>> {
        let sites = self.all_sites();
        sites.iter().flat_map(|site| site.processes()).collect()
    }

    /// Whether all groups in which this node votes have had their intended number of voters since
    /// it started. Before that, losing a single node may cost a group its majority.
    ///
    /// The wait is limited, because a group may lack a majority for long, and the node should serve
    /// what it can.
    pub fn are_formed(&self) -> bool {
        let mut forming = self.forming.lock();
        let Some(began) = *forming else { return true };
        let sites = self.all_sites();
        let state = self.shared.env.storage().view();
        let active = state.members().active_core_nodes().count();
        // Nodes that have been admitted but have not started yet will vote, too.
        let voters_min =
            controller::placement::voters_among(active).min(state.members().voters_max());
        let formed = !sites.is_empty() && sites.iter().all(|site| site.is_formed(voters_min));
        let waited = self.shared.host.clock.now().since(began);
        if formed || waited >= FORMED_WITHIN {
            *forming = None;
        }
        forming.is_none()
    }

    /// Updates the gauges of each CLUSTER.
    pub fn report(&self) {
        for site in self.all_sites() {
            site.report();
        }
    }

    /// The memory limit of this node.
    pub fn memory_limit_bytes(&self) -> u64 {
        let memory = self.shared.memory.as_ref();
        memory.map_or(u64::MAX, |memory| memory.limit_bytes)
    }

    /// Transfers this node's leaderships to other voters, and waits for that for a limited time.
    pub async fn hand_over(&self) {
        let sites = self.all_sites().into_iter();
        let all = sites.map(|site| async move { site.hand_over().await });
        futures::future::join_all(all).await;
    }

    /// Transfers the leadership of one CLUSTER, if this node has it.
    pub async fn hand_over_to(&self, cluster: ClusterId, successor: NodeId) {
        if let Some(site) = self
            .all_sites()
            .into_iter()
            .find(|site| site.cluster == cluster)
        {
            site.hand_over_to(successor).await;
        }
    }

    /// Stops the replicas' workers and this node's group memberships, after which nothing is
    /// written to any CLUSTER's log.
    pub async fn shutdown(&self) {
        self.shared.stopping.store(true, Ordering::Release);
        if let Some(memory) = &self.shared.memory {
            memory.stop();
        }
        let sites = self.all_sites().into_iter();
        let all = sites.map(|site| async move { site.stop().await });
        futures::future::join_all(all).await;
    }
}
