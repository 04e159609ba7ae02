//! State shared by the sessions of a node.
//!
//! There is no coordinator: each connection is a task that plans and runs its own statements. Each
//! part of [`Adapter`] is either a queue whose load is measured, or a lock that is held for
//! nanoseconds. No state here is authoritative: if a gateway dies, only unacknowledged work is
//! lost.

pub mod backup;
pub mod fair;
pub mod lease;
pub mod matched_views;
pub mod notification_hub;
mod own_commits;
pub mod plan_cache;
pub(crate) mod query_threads;
pub mod read_point;
mod remote_queue;
mod runners;
pub mod sequences;
pub mod subscriptions;
pub mod system_relations;
pub mod temp_files;
pub mod view_errors;

use crate::ended::EndedSessions;
use crate::login::failures::Failures;
use crate::login::jwt::Issuers;
use crate::login::policy::Policy;
use crate::login::refused::RefusedLogins;
use crate::login::token::Bearer;
use crate::monitoring::{Monitor, reports};
use crate::registry::Sessions;
use crate::subject::Subjects;
use crate::{activity, ended, registry, settings};
use backup::Backups;
use bytes::Bytes;
use catalog::session::Gateway;
use config::Config;
use fair::FairQueues;
use host::metrics::{Histogram, IntCounter, SECONDS_BUCKETS, counter, histogram};
use host::{BoxFuture, Host};
use lease::Leases;
use matched_views::MatchedViews;
use mesh::{Message, Refusal, Request, Transport};
use node::env::Env;
use node::env::commit::Committer;
use node::lead::Clusters;
use node::membership::Neighbours;
use node::membership::keys::KeyManager;
use notification_hub::NotificationHub;
use parking_lot::Mutex;
use plan::memory::Pool;
use plan_cache::PlanCache;
use protocol::{Cancel, Kind, Lane};
use query_threads::QueryThreadLimiter;
use read_point::{ReadPoint, ReadPoints};
use repr::{GlobalId, PgTimestamp};
use sequences::Sequences;
use state::NodeStatus;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use syntax::ast::{Password, SnapshotId};
use system_relations::ReusedRelations;
use temp_files::TempDir;
use tokio::sync::watch;

/// The parameters of a new connection.
#[derive(Clone, Debug, Default)]
pub struct SessionStart {
    pub user: String,
    pub database: Option<String>,
    pub settings: Vec<(String, String)>,
    /// The password, if it was sent as text.
    pub password: Option<Password>,
    pub token: Option<Bearer>,
    /// The client is a page of another origin, or has named its token itself. So that cannot be a
    /// token for another system, which a proxy has passed on.
    pub needs_token: bool,
    /// The common name in the client's certificate, which was verified.
    pub certified: Option<String>,
    /// Where the client is, if it has come over the network.
    pub client: Option<SocketAddr>,
    /// The client's OS account, if it has come through the Unix socket.
    pub account: Option<Account>,
    /// The port to which the client has connected.
    pub port: Option<u16>,
    /// Whether the connection uses TLS.
    pub encrypted: bool,
    /// How, if it is one of the Postgres protocol.
    pub cipher: Option<tls::Cipher>,
    /// Whether the client supports cancel keys of more than four bytes.
    pub long_key: bool,
    /// The operating system's default TCP keepalive settings for this connection.
    pub tcp: settings::TcpSettings,
    /// The client's connection, if statements are to end with it.
    pub socket: Option<crate::socket::ClientSocket>,
    /// The session polls for a console that has a session already. It counts neither as a
    /// connection nor in the statistics of statements, where it would drown out the statements of
    /// users.
    pub is_polling: bool,
    /// The session only runs subscriptions over HTTP.
    pub is_stream: bool,
    /// The session serves one HTTP request, which counts towards its user's limit of requests.
    pub is_request: bool,
    /// The route refuses SQL text from users who are restricted to functions, so they may enter.
    pub offers_calls: bool,
    /// The HTTP request has forwarding headers, or names another host than this machine.
    pub is_proxied: bool,
}

/// An account of this machine.
#[derive(Clone, Debug)]
pub struct Account {
    /// `None`: the system has no name for it.
    pub name: Option<String>,
    /// Whether this process belongs to it.
    pub runs_node: bool,
}

impl SessionStart {
    /// Whether the client is on this machine, as far as the node can tell.
    pub(crate) fn is_local(&self) -> bool {
        let client = self.client.map(|client| client.ip().to_canonical());
        client.is_none_or(|address| address.is_loopback())
    }

    /// The address by which failed logins are counted.
    pub fn source(&self) -> IpAddr {
        let address = self.client.map(|client| client.ip());
        address.unwrap_or(Ipv4Addr::UNSPECIFIED.into())
    }
}

pub struct Metrics {
    pub fetch_rounds: IntCounter,
    pub plans: IntCounter,
    pub retries: IntCounter,
    pub failed_speculations: IntCounter,
    pub statements: IntCounter,
    pub statement_seconds: Histogram,
}

/// Everything that the sessions of one node share.
pub struct Adapter {
    config: Config,
    host: Host,
    env: Arc<Env>,
    read_points: Arc<ReadPoints>,
    committer: Committer,
    clusters: Arc<Clusters>,
    neighbours: Arc<Neighbours>,
    keys: OnceLock<Arc<KeyManager>>,
    plans: PlanCache,
    matched_views: MatchedViews,
    system_relations: ReusedRelations,
    exported: Mutex<BTreeMap<SnapshotId, ReadPoint>>,
    started_at: PgTimestamp,
    memory: Arc<Pool>,
    temp_dir: Arc<TempDir>,
    helpers: QueryThreadLimiter,
    sessions: Sessions,
    policy: Policy,
    failures: Failures,
    issuers: Issuers,
    subjects: Subjects,
    refused: RefusedLogins,
    own_commits: own_commits::OwnCommits,
    leases: Leases,
    runners: runners::Runners,
    subscriptions: subscriptions::SharedSubscriptions,
    switch_turn: tokio::sync::Mutex<()>,
    notification_hub: Arc<NotificationHub>,
    sequences: Arc<Sequences>,
    backups: Backups,
    metrics: Metrics,
    monitor: Monitor,
    gateway: Gateway,
    stopping: watch::Receiver<bool>,
    draining: AtomicBool,
    transient: AtomicU64,
    fair: FairQueues,
    ended_sessions: EndedSessions,
}

/// Queries that run outside of CLUSTERs may use the node's memory limit divided by this.
const QUERIES_PART: u64 = 4;
/// Time limit for forwarding a cancel request to another node.
const CANCEL_WITHIN: Duration = Duration::from_secs(2);
/// A node that gets no read point within this time is not ready.
const READY_WITHIN: Duration = Duration::from_secs(2);

/// The first id for temporary dataflows and subscriptions of this gateway. The ids must differ from
/// those of other gateways and of earlier starts, because a CLUSTER's leader serves all gateways.
/// They are greater than any id in the catalog.
fn transient_base(gateway: Gateway) -> u64 {
    const COUNTER_BITS: u32 = 36;
    const START_BITS: u32 = 14;
    const NODE_BITS: u32 = 12;
    let start = gateway.incarnation & ((1 << START_BITS) - 1);
    let node = gateway.node.0 & ((1 << NODE_BITS) - 1);
    (1 << 63) | (node << (COUNTER_BITS + START_BITS)) | (start << COUNTER_BITS)
}

impl Adapter {
    /// Returns the adapter, and the task that reports ended sessions to ENV.
    #[allow(clippy::too_many_arguments)]
    pub fn new(
        config: Config,
        host: Host,
        env: Arc<Env>,
        read_points: Arc<ReadPoints>,
        committer: Committer,
        clusters: Arc<Clusters>,
        neighbours: Arc<Neighbours>,
        gateway: Gateway,
        stopping: watch::Receiver<bool>,
    ) -> (Arc<Adapter>, impl Future<Output = ()> + Send + 'static) {
        let (ended_sessions, receiver) = EndedSessions::new();
        let told = Arc::clone(&env);
        let propose = move |command| {
            let env = Arc::clone(&told);
            async move { env.propose(&command).await.map(drop) }
        };
        let forget = ended::run_reporter(gateway, receiver, Arc::clone(&host.clock), propose);
        node::env::locks::register_gateway(&env, gateway);
        let notification_hub = NotificationHub::new(gateway);
        let delivered = Arc::clone(&notification_hub);
        env.storage()
            .set_signal_handler(move |changes| delivered.deliver(changes));
        let memory = clusters.memory_limit_bytes() / QUERIES_PART;
        let memory = usize::try_from(memory).unwrap_or(usize::MAX);
        plan::effort::limit_rows(memory);
        let log = Arc::downgrade(&env);
        let is_disk_low = move || log.upgrade().is_some_and(|env| env.group().disk_low());
        let adapter = Adapter {
            temp_dir: TempDir::open(Arc::clone(&host.disk), &config.data_dir, is_disk_low),
            sessions: Sessions::new(
                Arc::clone(&host.rng),
                Arc::clone(&host.clock),
                registry::slot_of_node(gateway.node),
            ),
            policy: Policy::of(&config),
            issuers: Issuers::default(),
            subjects: Subjects::default(),
            refused: RefusedLogins::default(),
            own_commits: own_commits::OwnCommits::default(),
            failures: Failures::new(Arc::clone(&host.clock)),
            sequences: Sequences::new(Arc::clone(&env), host.clone(), gateway),
            config,
            exported: Mutex::default(),
            started_at: activity::now(&*host.clock),
            host,
            env,
            read_points,
            committer,
            clusters,
            neighbours,
            keys: OnceLock::new(),
            plans: PlanCache::default(),
            system_relations: ReusedRelations::default(),
            memory: Pool::new(memory),
            helpers: QueryThreadLimiter::new(),
            leases: Leases::default(),
            runners: runners::Runners::default(),
            subscriptions: subscriptions::SharedSubscriptions::default(),
            switch_turn: tokio::sync::Mutex::default(),
            notification_hub,
            backups: Backups::default(),
            monitor: Monitor::default(),
            matched_views: MatchedViews::default(),
            metrics: Metrics {
                fetch_rounds: counter(
                    "clusterd_query_fetch_rounds_total",
                    "Round trips in which queries have read views on other nodes, except lookups of whole keys.",
                ),
                plans: counter("clusterd_statements_planned_total", "Statements planned."),
                retries: counter(
                    "clusterd_statement_retries_total",
                    "Statements run again after a definite rejection.",
                ),
                failed_speculations: counter(
                    "clusterd_failed_speculations_total",
                    "Requests run again because their locks were not free or their reads were outdated.",
                ),
                statements: counter("clusterd_statements_total", "Statements run."),
                statement_seconds: histogram(
                    "clusterd_statement_seconds",
                    "Time from the start of a planned statement to its answer, or to the first part of a long one.",
                    SECONDS_BUCKETS,
                ),
            },
            gateway,
            stopping,
            draining: AtomicBool::new(false),
            transient: AtomicU64::new(transient_base(gateway)),
            fair: FairQueues::default(),
            ended_sessions,
        };
        (Arc::new(adapter), forget)
    }

    #[inline]
    pub fn config(&self) -> &Config {
        &self.config
    }

    #[inline]
    pub fn host(&self) -> &Host {
        &self.host
    }

    #[inline]
    pub fn env(&self) -> &Arc<Env> {
        &self.env
    }

    #[inline]
    pub fn read_points(&self) -> &Arc<ReadPoints> {
        &self.read_points
    }

    #[inline]
    pub fn committer(&self) -> &Committer {
        &self.committer
    }

    #[inline]
    pub fn clusters(&self) -> &Arc<Clusters> {
        &self.clusters
    }

    /// Whether the other nodes answer, and their latest reports.
    #[inline]
    pub fn neighbours(&self) -> &Arc<Neighbours> {
        &self.neighbours
    }

    #[inline]
    pub fn plans(&self) -> &PlanCache {
        &self.plans
    }

    #[inline]
    pub fn system_relations(&self) -> &ReusedRelations {
        &self.system_relations
    }

    /// `pg_postmaster_start_time()`.
    #[inline]
    pub fn started_at(&self) -> PgTimestamp {
        self.started_at
    }

    /// Memory of queries that run on this node outside of CLUSTERs, and of answers that wait to be
    /// sent.
    #[inline]
    pub fn memory(&self) -> &Arc<Pool> {
        &self.memory
    }

    #[inline]
    pub fn temp_dir(&self) -> &Arc<TempDir> {
        &self.temp_dir
    }

    #[inline]
    pub fn helpers(&self) -> &QueryThreadLimiter {
        &self.helpers
    }

    #[inline]
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    #[inline]
    pub fn policy(&self) -> &Policy {
        &self.policy
    }

    #[inline]
    pub(crate) fn failures(&self) -> &Failures {
        &self.failures
    }

    #[inline]
    pub(crate) fn subjects(&self) -> &Subjects {
        &self.subjects
    }

    pub(crate) fn issuers(&self) -> &Issuers {
        &self.issuers
    }

    #[inline]
    pub fn refused(&self) -> &RefusedLogins {
        &self.refused
    }

    #[inline]
    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    #[inline]
    pub fn runners(&self) -> &runners::Runners {
        &self.runners
    }

    #[inline]
    pub fn subscriptions(&self) -> &subscriptions::SharedSubscriptions {
        &self.subscriptions
    }

    /// Held by the subscription that is following the replacement of a materialized view.
    #[inline]
    pub(crate) fn switch_turn(&self) -> &tokio::sync::Mutex<()> {
        &self.switch_turn
    }

    /// Notifications, and news about the locks of this node's sessions.
    #[inline]
    pub fn notification_hub(&self) -> &Arc<NotificationHub> {
        &self.notification_hub
    }

    /// Numbers of sequences that are reserved for this node.
    #[inline]
    pub fn sequences(&self) -> &Arc<Sequences> {
        &self.sequences
    }

    #[inline]
    pub fn backups(&self) -> &Backups {
        &self.backups
    }

    #[inline]
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    #[inline]
    pub fn matched_views(&self) -> &MatchedViews {
        &self.matched_views
    }

    pub fn monitor(&self) -> &Monitor {
        &self.monitor
    }

    /// Identifies this start of the process as a gateway.
    #[inline]
    pub fn gateway(&self) -> Gateway {
        self.gateway
    }

    /// Queues for statements that are retried after a conflict.
    #[inline]
    pub fn fair(&self) -> &FairQueues {
        &self.fair
    }

    /// The environment's keys. Simulated nodes have none.
    pub fn keys(&self) -> Option<&Arc<KeyManager>> {
        self.keys.get()
    }

    /// Called once, when the node starts.
    pub fn set_keys(&self, keys: Arc<KeyManager>) {
        self.keys.get_or_init(|| keys);
    }

    /// Lets other sessions import a transaction's snapshot, for `pg_export_snapshot()`.
    pub fn export_snapshot(&self, id: SnapshotId, point: ReadPoint) {
        self.exported.lock().insert(id, point);
    }

    pub fn exported_snapshot(&self, id: SnapshotId) -> Option<ReadPoint> {
        self.exported.lock().get(&id).cloned()
    }

    pub(crate) fn withdraw_snapshot(&self, id: SnapshotId) {
        self.exported.lock().remove(&id);
    }

    /// Becomes true when the server shuts down.
    pub fn stopping(&self) -> &watch::Receiver<bool> {
        &self.stopping
    }

    /// Makes readiness checks fail, so that load balancers send no new clients to a node that is
    /// about to stop.
    pub fn begin_draining(&self) {
        self.draining.store(true, Ordering::Relaxed);
    }

    /// Whether this node can serve strict statements, and the Raft groups of its CLUSTERs would
    /// keep a majority if another node was lost.
    ///
    /// # Errors
    /// The reason: the node is draining, its groups are being formed, it is stalled or has not
    /// caught up, or there is no leader.
    pub async fn readiness(&self) -> Result<(), String> {
        // After ALTER NODE ... DRAIN, load balancers should send clients elsewhere, too.
        let leaves = {
            let state = self.env.storage().view();
            let own = state.members().nodes().get(&self.env.node());
            own.is_some_and(|node| node.status != NodeStatus::Active)
        };
        if leaves || self.draining.load(Ordering::Relaxed) {
            return Err("draining".to_owned());
        }
        if !self.clusters.are_formed() {
            return Err("not ready: the groups of clusters are being formed".to_owned());
        }
        self.env
            .check_progress()
            .map_err(|reason| format!("not ready: {reason}"))?;
        let within = self.env.with_round_trips(READY_WITHIN);
        tokio::select! {
            biased;
            point = self.read_points.join() => match point {
                Ok(_) => Ok(()),
                Err(error) => Err(format!("not ready: {error}")),
            },
            () = self.host.clock.sleep(within) => Err(format!("not ready: no read point within {} s", within.as_secs())),
        }
    }

    /// Handles a CancelRequest packet. A load balancer may send it to any node, so it is forwarded
    /// to the node of the session.
    pub async fn cancel(&self, pid: i32, secret: &[u8]) {
        let slot = registry::slot_of_pid(pid);
        if slot == registry::slot_of_node(self.gateway.node) {
            return self.sessions.cancel(pid, secret);
        }
        let state = self.env.storage().view();
        let Some(node) = state
            .members()
            .core_nodes()
            .map(|node| &node.id)
            .find(|node| registry::slot_of_node(**node) == slot)
        else {
            return;
        };
        let body = Cancel {
            pid,
            secret: secret.to_vec(),
        };
        let message = Message::new(Lane::Control, Kind::CANCEL, body.encode());
        // As in Postgres, the client is not told whether the request had any effect.
        if let Err(error) = self
            .env
            .transport()
            .call(*node, message, CANCEL_WITHIN)
            .await
        {
            tracing::debug!(%error, %node, "forwarding a cancel request failed");
        }
    }

    /// Registers the handlers for requests of other gateways: forwarded cancel requests,
    /// statements that queue for their turn, and reports for system relations.
    pub fn serve(self: &Arc<Self>, transport: &dyn Transport) {
        self.serve_cancels(transport);
        self.serve_turns(transport);
        self.serve_recency(transport);
        self.sequences.serve(transport);
        reports::serve(self, transport);
    }

    fn serve_cancels(self: &Arc<Self>, transport: &dyn Transport) {
        let adapter = Arc::downgrade(self);
        let cancel = move |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
            let adapter = adapter.clone();
            Box::pin(async move {
                let Cancel { pid, secret } = Cancel::decode(&request.body)
                    .map_err(|error| Refusal::Malformed(error.to_string()))?;
                if let Some(adapter) = adapter.upgrade() {
                    adapter.sessions.cancel(pid, &secret);
                }
                Ok(Bytes::new())
            })
        };
        transport.serve_calls(Lane::Control, Kind::CANCEL, Arc::new(cancel));
    }

    /// The context for connecting to the external systems that `state` names.
    pub fn upstream_context<'a>(
        &'a self,
        state: &'a state::State,
    ) -> connector_config::UpstreamContext<'a> {
        connector_config::UpstreamContext {
            state,
            node: self.gateway.node,
            keys: self.keys.get(),
        }
    }

    pub fn transient_id(&self) -> GlobalId {
        GlobalId(self.transient.fetch_add(1, Ordering::Relaxed))
    }

    /// The current time for SQL: this node's clock, corrected if the other nodes' clocks disagree.
    pub fn now(&self) -> PgTimestamp {
        // A time that SQL cannot represent becomes 2000-01-01.
        PgTimestamp::from_unix_micros(self.env.wall_us() as i64).unwrap_or(PgTimestamp(0))
    }

    /// Reports in the background that the session has ended, so that ENV forgets its last token.
    pub fn end_session(&self, number: u64) {
        self.ended_sessions.push(number);
    }
}
