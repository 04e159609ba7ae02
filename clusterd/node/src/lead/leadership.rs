//! One leadership of this node, as the tasks of statements see it: they read arrangements (`peek`),
//! and create temporary dataflows. The driver publishes the state that they need.

mod peek;

use super::driver::{LeadEvent, LeadEvents, Owner};
use super::env_contact::CHECK_EVERY;
use super::error::{LeaderError, LeaderResult};
use super::link::Target;
use super::local_cluster::LocalCluster;
use super::queue::{Receiver, SubscribeQueue};
use super::{PLACED_WITHIN, PeekRequest, Rows, Shared, TransientQuery};
use controller::{Controller, FrontierTable, HoldTable, Hydration, Routes};
use fault_injection::Bug;
use parking_lot::{Mutex, RwLock};
use plan::{Dataflow, Mfp};
use protocol::Epoch;
use protocol::cluster::{ClusterInfo, LedCluster, ReplicaInfo, ReplicaProgress};
use repr::{ClusterId, GlobalId, NodeId, ReplicaId, SqlError, SqlState, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tokio::sync::{oneshot, watch};

/// SQLSTATE for reading something that is temporarily unavailable.
const NOT_RUNNING: SqlState = SqlState::CANNOT_CONNECT_NOW;
/// Maximum number of columns of a row, far more than any plan has.
const ARITY_MAX: usize = 1 << 16;
/// Ids of temporary dataflows start here; ids of the catalog never get that high.
const TRANSIENT_BASE: u64 = 1 << 63;

/// The errors of the catalog's dataflows that failed on all replicas.
pub(super) type Failures = Arc<Mutex<BTreeMap<GlobalId, SqlError>>>;

/// Progress of the controller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ControllerProgress {
    pub catalog_version: u64,
    /// Whether any replica has been sent all desired dataflows.
    pub ready: bool,
}

/// A current or former leadership of this node.
pub struct Lead {
    cluster: ClusterId,
    shared: Arc<Shared>,
    pub epoch: Epoch,
    pub holds: Arc<HoldTable>,
    routes: Arc<Routes>,
    /// Where reads of each connected replica are sent.
    pub targets: RwLock<BTreeMap<ReplicaId, Target>>,
    /// The nodes on which the replicas are placed, whether connected or not.
    pub placed: Mutex<BTreeMap<ReplicaId, NodeId>>,
    /// The progress of connected replicas, and the catalog version to which it refers.
    pub hydration: Mutex<(u64, BTreeMap<ReplicaId, Hydration>)>,
    /// Whether all connected replicas have built all dataflows: then asking a single one is enough.
    pub built: AtomicBool,
    events: LeadEvents,
    /// Events waiting for the controller.
    pub waiting_events: AtomicUsize,
    /// The catalog version on which the controller has acted; updated after each step that may open
    /// exports or routes.
    seen: watch::Receiver<ControllerProgress>,
    frontiers: Arc<FrontierTable>,
    pub failures: Failures,
    over: AtomicBool,
}

/// A temporary dataflow. It is dropped with this handle.
pub struct Transient {
    pub id: GlobalId,
    events: LeadEvents,
}

impl Drop for Transient {
    fn drop(&mut self) {
        // If the leadership has ended, the dataflow no longer exists.
        self.events.send(LeadEvent::Drop { id: self.id });
    }
}

fn not_ready() -> SqlError {
    SqlError::new(NOT_RUNNING, "the cluster has no ready replica")
        .with_hint("SHOW CLUSTER REPLICAS lists its replicas and their nodes.")
}

impl Lead {
    pub fn new(
        site: &LocalCluster,
        epoch: Epoch,
        controller: &Controller,
        events: LeadEvents,
        seen: watch::Receiver<ControllerProgress>,
    ) -> Lead {
        Lead {
            cluster: site.cluster,
            shared: Arc::clone(&site.shared),
            epoch,
            holds: controller.holds(),
            routes: controller.routes(),
            targets: RwLock::default(),
            placed: Mutex::default(),
            hydration: Mutex::default(),
            built: AtomicBool::new(false),
            events,
            waiting_events: AtomicUsize::new(0),
            seen,
            frontiers: controller.frontiers(),
            failures: Failures::default(),
            over: AtomicBool::new(false),
        }
    }

    /// Marks the leadership as ended.
    pub fn end(&self) {
        self.over.store(true, Ordering::Release);
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Acquire)
    }

    fn is_ready(&self, version: u64) -> bool {
        let seen = *self.seen.borrow();
        seen.ready && (seen.catalog_version >= version || Bug::LeaderBehindCatalog.is_active())
    }

    /// With REPLICATION FACTOR 0 there is nothing to wait for. An older catalog than the reader's does
    /// not tell.
    fn check_has_replicas(&self, version: u64) -> LeaderResult<()> {
        let state = self.shared.env.storage().view();
        match state.catalog().clusters.get(&self.cluster) {
            Some(cluster) if cluster.replicas.is_empty() && state.catalog().version >= version => {
                let message = format!("cluster \"{}\" has no replicas", cluster.name);
                let error = SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
                Err(error
                    .with_hint("ALTER CLUSTER can SET a REPLICATION FACTOR above 0.")
                    .into())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Waits until the controller has acted on a catalog version and a replica is ready.
    async fn wait_for(&self, version: u64) -> LeaderResult<()> {
        if self.is_ready(version) {
            return Ok(());
        }
        self.check_has_replicas(version)?;
        let mut seen = self.seen.clone();
        let reached = Box::pin(seen.wait_for(|seen| seen.ready && seen.catalog_version >= version));
        tokio::select! {
            biased;
            reached = reached => reached.map(drop).map_err(|_| LeaderError::NotLeader(None)),
            () = self.shared.host.clock.sleep(PLACED_WITHIN) => Err(LeaderError::Sql(not_ready())),
        }
    }

    /// Waits until this node's state includes `ts`, as the gateway's does; fails if the leadership
    /// ends.
    async fn wait_for_time(&self, ts: Timestamp) -> LeaderResult<()> {
        let mut seen = self.seen.clone();
        let over = async { while seen.changed().await.is_ok() {} };
        // Without a connection to ENV's leader, this node may never reach that time; another leader
        // may have.
        let no_contact = async {
            while self.shared.has_env_contact() {
                self.shared.host.clock.sleep(CHECK_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            reached = self.shared.env.wait_for_time(ts) => Ok(reached?),
            () = over => Err(LeaderError::NotLeader(None)),
            () = no_contact => Err(LeaderError::NotLeader(None)),
        }
    }

    /// Runs a query with a temporary dataflow.
    pub async fn query(&self, query: &TransientQuery) -> LeaderResult<Rows> {
        Ok(self.query_and_keep(query).await?.0)
    }

    /// The same, and the dataflow, which still runs.
    pub async fn query_and_keep(&self, query: &TransientQuery) -> LeaderResult<(Rows, Transient)> {
        let TransientQuery {
            dataflow,
            ts,
            arity,
            bytes_max,
            catalog_version,
            relaxed: _,
        } = query;
        if *arity > ARITY_MAX {
            return Err(LeaderError::Sql(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "the rows are too wide",
            )));
        }
        self.wait_for(*catalog_version).await?;
        // The gateway's state may be ahead of this node's.
        self.wait_for_time(*ts).await?;
        let mut dataflow = Dataflow::clone(dataflow);
        dataflow.as_of = Some(*ts);
        dataflow.until = Some(ts + 1);
        let (failed, mut failure) = oneshot::channel();
        let transient = self.create(dataflow, Owner::Query(failed)).await?;
        let request = PeekRequest {
            export: transient.id,
            plan_hash: transient.id.0,
            keys: None,
            ts: *ts,
            mfp: Arc::new(Mfp::identity(*arity)),
            limit: None,
            query: None,
            bytes_max: *bytes_max,
            catalog_version: *catalog_version,
            relaxed: false,
        };
        // A worker that could not build the dataflow refuses the peek at once; the reason arrives
        // through the controller.
        tokio::select! {
            biased;
            Ok(error) = &mut failure => Err(error),
            answer = self.peek_with_retries(&request) => Ok((answer?, transient)),
        }
    }

    /// Starts a dataflow that sends its changes.
    pub async fn subscribe(
        &self,
        dataflow: &Dataflow,
        catalog_version: u64,
    ) -> LeaderResult<(Receiver, Transient)> {
        self.wait_for(catalog_version).await?;
        let as_of = dataflow.as_of.unwrap_or(0);
        self.wait_for_time(as_of).await?;
        let (sender, receiver) = SubscribeQueue::new();
        let owner = Owner::Subscribe(sender);
        let transient = self.create(dataflow.clone(), owner).await?;
        Ok((receiver, transient))
    }

    /// Creates a dataflow with a new id, so that it cannot be mistaken for an earlier one.
    async fn create(&self, mut dataflow: Dataflow, owner: Owner) -> LeaderResult<Transient> {
        let id = GlobalId(TRANSIENT_BASE | (self.shared.host.rng.next_u64() >> 1));
        for export in &mut dataflow.exports {
            export.id = id;
        }
        let (done, created) = oneshot::channel();
        let event = LeadEvent::Create {
            id,
            dataflow: Arc::new(dataflow),
            owner,
            done,
        };
        let moved = || LeaderError::NotLeader(None);
        if !self.events.send(event) {
            return Err(moved());
        }
        let transient = Transient {
            id,
            events: self.events.clone(),
        };
        created.await.map_err(|_| moved())?;
        Ok(transient)
    }

    /// The progress of the replicas, and the members of the group.
    pub fn progress(&self, members: Vec<NodeId>) -> LedCluster {
        let env = &self.shared.env;
        let state = env.storage().view();
        let placed = self.placed.lock().clone();
        let (catalog_version, hydration) = &*self.hydration.lock();
        let is_ready = |replica| hydration.get(replica).is_some_and(|of| of.ready);
        let all_ready = placed.keys().all(is_ready);
        let there = placed.iter().map(|(replica, node)| {
            let of = hydration.get(replica).copied().unwrap_or_default();
            // The controller learns of a dead node only when a connection times out.
            let nodes = state.members().replica_nodes(self.cluster, *replica);
            let is_down = nodes.iter().any(|node| env.is_silent(*node));
            ReplicaProgress {
                replica: *replica,
                node: *node,
                ready: of.ready && !is_down,
                dataflows: of.dataflows as u64,
                hydrated: if is_down { 0 } else { of.hydrated as u64 },
                // While some replica has not reported, it is unknown what it can answer.
                level: of.is_complete() || all_ready && of.is_level(),
            }
        });
        LedCluster {
            cluster: self.cluster,
            epoch: self.epoch,
            catalog_version: *catalog_version,
            members,
            replicas: there.collect(),
        }
    }

    /// The time up to which all maintained dataflows are complete.
    pub fn complete_to(&self) -> Timestamp {
        let frontiers = self.frontiers.all().into_iter();
        let uppers = frontiers.filter_map(|(_, frontier)| frontier.upper);
        uppers
            .min()
            .map_or(Timestamp::MAX, |upper| upper.saturating_sub(1))
    }

    /// The leader's state, for system relations and EXPLAIN.
    pub fn info(&self) -> ClusterInfo {
        let ready: Vec<ReplicaId> = self.routes.all().iter().map(|r| r.replica).collect();
        let replica = |(replica, node): (&ReplicaId, &NodeId)| ReplicaInfo {
            replica: *replica,
            node: *node,
            ready: ready.contains(replica),
        };
        let failed: BTreeSet<GlobalId> = self.failures.lock().keys().copied().collect();
        let frontiers = self.frontiers.all();
        ClusterInfo {
            leader: self.shared.node,
            epoch: self.epoch,
            replicas: self.placed.lock().iter().map(replica).collect(),
            exports: frontiers
                .iter()
                .filter(|(id, _)| !failed.contains(id))
                .map(|(id, frontier)| {
                    let since = self.holds.since(*id).unwrap_or(frontier.since);
                    (*id, since, frontier.upper)
                })
                .collect(),
        }
    }
}
