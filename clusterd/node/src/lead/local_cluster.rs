//! The parts of one CLUSTER on this node.

use super::Shared;
use super::gauges::Gauges;
use super::group::{self, ClusterGroup, Incarnation};
use super::leadership::Lead;
use super::member::{self, Member};
use super::remote_read::MfpCache;
use crate::env::Env;
use crate::named;
use crate::replica::process::Process;
use crate::replica::{HostedReplica, Size, Topology};
use catalog::Cluster;
use parking_lot::{Mutex, RwLock};
use protocol::cluster::BuildProgress;
use protocol::cluster::ClusterInfo;
use protocol::runners::Orders;
use repr::{ClusterId, NodeId, ReplicaId, SqlError, SqlState, Timestamp};
use state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Pause before retrying an operation that failed for lack of system resources, such as threads or
/// files.
const RETRY: Duration = Duration::from_secs(1);
/// How long to wait for the new leader after transferring leadership.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(2);

/// The intended placement of a CLUSTER.
#[derive(Clone, Debug, PartialEq)]
pub struct DesiredPlacement {
    pub size: Size,
    /// The nodes of all replicas, including leaving ones.
    pub replicas: BTreeMap<ReplicaId, NodeId>,
    /// All nodes of those with several processes, in the order of the process numbers. The first is
    /// the one in `replicas`.
    pub processes: BTreeMap<ReplicaId, Vec<NodeId>>,
    /// The numbers of workers of leaving replicas, which keep the ones that they were built with.
    pub leaving: BTreeMap<ReplicaId, u32>,
    pub group: Option<DesiredGroup>,
}

/// The intended members of the CLUSTER's group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredGroup {
    pub incarnation: Incarnation,
    pub founders: BTreeSet<NodeId>,
    pub voters: BTreeSet<NodeId>,
}

/// The replicas of all CLUSTERs that have a process on this node.
pub(super) fn placed_replicas(env: &Env) -> Vec<ReplicaId> {
    let (state, mut placed) = (env.storage().view(), vec![]);
    for cluster in state.catalog().clusters.values() {
        let wanted = DesiredPlacement::of(&state, cluster, env.node());
        let here = wanted
            .topologies(cluster.id)
            .filter(|of| of.nodes.contains(&env.node()));
        placed.extend(here.map(|of| of.replica));
    }
    placed
}

impl DesiredPlacement {
    /// `None`: the replica is not placed.
    pub fn topology(&self, cluster: ClusterId, replica: ReplicaId) -> Option<Topology> {
        let first = *self.replicas.get(&replica)?;
        let nodes = self
            .processes
            .get(&replica)
            .cloned()
            .unwrap_or_else(|| vec![first]);
        Some(Topology {
            cluster,
            replica,
            nodes,
            workers: self.size_of(replica).workers,
        })
    }

    pub fn topologies(&self, cluster: ClusterId) -> impl Iterator<Item = Topology> {
        self.replicas
            .keys()
            .filter_map(move |replica| self.topology(cluster, *replica))
    }

    fn size_of(&self, replica: ReplicaId) -> Size {
        let workers = self.leaving.get(&replica);
        workers.map_or(self.size, |workers| self.size.with_workers(*workers))
    }

    /// The placement according to S. If the CLUSTER has not been placed and there is only one node,
    /// it runs there.
    pub fn of(state: &State, cluster: &Cluster, me: NodeId) -> DesiredPlacement {
        let size = Size::of(cluster);
        let in_incarnation = |number| Incarnation {
            cluster: cluster.id,
            number,
        };
        if let Some(placement) = state.members().placements().get(&cluster.id) {
            let in_catalog = |id: &ReplicaId| cluster.replicas.contains(id);
            let replicas = placement.replicas.iter();
            let group = DesiredGroup {
                incarnation: in_incarnation(placement.incarnation),
                founders: state
                    .members()
                    .founders(cluster.id)
                    .cloned()
                    .unwrap_or_default(),
                voters: placement.voters.clone(),
            };
            let leaving = || state.members().leaving(cluster.id);
            let all = cluster.replicas.iter().copied();
            return DesiredPlacement {
                size,
                replicas: replicas
                    .filter(|(id, _)| in_catalog(id))
                    .map(|(id, node)| (*id, *node))
                    .chain(leaving().map(|(id, leaving)| (id, leaving.node)))
                    .collect(),
                processes: all
                    .chain(leaving().map(|(id, _)| id))
                    .filter_map(|id| Some((id, state.members().process_nodes().get(&id)?.clone())))
                    .collect(),
                leaving: leaving()
                    .map(|(id, leaving)| (id, leaving.workers))
                    .collect(),
                group: Some(group),
            };
        }
        let alone = state.members().nodes().keys().all(|node| *node == me)
            && me == state::state::FIRST_NODE;
        let here = |id: &ReplicaId| (*id, me);
        let only_me = BTreeSet::from([me]);
        DesiredPlacement {
            size,
            replicas: cluster
                .replicas
                .iter()
                // A node runs only one replica of a CLUSTER: the others have to wait for their
                // placement.
                .take(usize::from(
                    alone
                        && cluster.processes == 1
                        && state.catalog().pool_size(cluster.id).is_none(),
                ))
                .map(here)
                .collect(),
            processes: BTreeMap::new(),
            leaving: BTreeMap::new(),
            group: alone.then(|| DesiredGroup {
                incarnation: in_incarnation(cluster.incarnation),
                founders: only_me.clone(),
                voters: only_me,
            }),
        }
    }
}

pub struct LocalCluster {
    pub cluster: ClusterId,
    pub name: LocalClusterName,
    pub shared: Arc<Shared>,
    wanted: watch::Sender<DesiredPlacement>,
    /// Set when the CLUSTER is dropped, so that waiting statements fail.
    dropped: watch::Sender<bool>,
    is_dropped: AtomicBool,
    /// The current leadership, if this node is the leader.
    pub lead: watch::Sender<Option<Arc<Lead>>>,
    pub(super) hosted: RwLock<BTreeMap<ReplicaId, Arc<HostedReplica>>>,
    group: RwLock<Option<ClusterGroup>>,
    /// The leader according to other nodes; 0: unknown.
    hint: AtomicU64,
    /// For reads of other nodes.
    pub mfps: MfpCache,
    /// The leader's latest report about the CLUSTER.
    pub said: Mutex<Option<ClusterInfo>>,
    /// The latest orders for connectors that this node has got.
    pub(super) orders: RwLock<Orders>,
    gauges: Gauges,
}

/// The CLUSTER's current name.
pub struct LocalClusterName(RwLock<String>);

impl LocalClusterName {
    pub fn set(&self, name: &str) {
        if *self.0.read() != name {
            name.clone_into(&mut self.0.write());
        }
    }
}

impl fmt::Display for LocalClusterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.read())
    }
}

/// Formats the CLUSTER for the log: `name (id)`.
impl fmt::Display for LocalCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name, self.cluster)
    }
}

/// The error for statements that are running when their CLUSTER is dropped.
pub(super) fn cluster_dropped(name: &LocalClusterName) -> SqlError {
    SqlError::new(
        SqlState::UNDEFINED_OBJECT,
        format!("cluster \"{name}\" was dropped"),
    )
    .with_hint("SHOW CLUSTERS lists the clusters; SET cluster = name chooses one.")
}

impl LocalCluster {
    pub fn start(
        shared: &Arc<Shared>,
        cluster: &Cluster,
        wanted: DesiredPlacement,
    ) -> Arc<LocalCluster> {
        let site = Arc::new(LocalCluster {
            cluster: cluster.id,
            name: LocalClusterName(RwLock::new(cluster.name.clone())),
            shared: Arc::clone(shared),
            wanted: watch::Sender::new(wanted),
            dropped: watch::Sender::new(false),
            is_dropped: AtomicBool::new(false),
            lead: watch::Sender::new(None),
            hosted: RwLock::default(),
            group: RwLock::default(),
            hint: AtomicU64::new(0),
            mfps: MfpCache::default(),
            said: Mutex::default(),
            orders: RwLock::default(),
            gauges: Gauges::default(),
        });
        let run = Arc::clone(&site).run();
        drop(shared.host.spawn.spawn("cluster-site", Box::pin(run)));
        site
    }

    /// Changes the intended placement.
    pub fn want(&self, wanted: DesiredPlacement) {
        self.wanted.send_if_modified(|old| {
            let changed = *old != wanted;
            *old = wanted;
            changed
        });
    }

    pub fn wanted(&self) -> watch::Receiver<DesiredPlacement> {
        self.wanted.subscribe()
    }

    /// Called when the CLUSTER has been dropped.
    pub fn end(&self) {
        self.is_dropped.store(true, Ordering::Release);
        self.dropped.send_replace(true);
    }

    pub fn is_dropped(&self) -> bool {
        self.is_dropped.load(Ordering::Acquire)
    }

    /// Resolves when the CLUSTER is dropped.
    pub async fn until_dropped(&self) {
        let mut dropped = self.dropped.subscribe();
        // The sender lives as long as `self`.
        let _ = dropped.wait_for(|dropped| *dropped).await;
    }

    /// The error for requests if this site has ended; `None` while it is active.
    pub fn ended(&self) -> Option<SqlError> {
        match (self.is_dropped(), self.shared.is_stopping()) {
            (true, _) => Some(cluster_dropped(&self.name)),
            (false, true) => Some(SqlError::shutdown()),
            (false, false) => None,
        }
    }

    /// The current leadership, if this node is the leader.
    pub fn leading(&self) -> Option<Arc<Lead>> {
        self.lead.borrow().as_ref().map(Arc::clone)
    }

    pub fn group(&self) -> Option<ClusterGroup> {
        self.group.read().clone()
    }

    pub fn group_term(&self) -> u64 {
        let group = self.group.read();
        group
            .as_ref()
            .map_or(0, |group| group.status().borrow().term)
    }

    pub(super) fn set_group(&self, group: Option<ClusterGroup>) {
        *self.group.write() = group;
    }

    /// The known leader: according to the group if this node is a member, otherwise according to
    /// other nodes.
    pub fn known_leader(&self) -> Option<NodeId> {
        match &*self.group.read() {
            Some(group) => group.leader(),
            None => Some(NodeId(self.hint.load(Ordering::Relaxed))).filter(|node| node.0 != 0),
        }
    }

    pub fn set_hint(&self, leader: Option<NodeId>) {
        let node = leader.map_or(0, |node| node.0);
        self.hint.store(node, Ordering::Relaxed);
    }

    pub fn hosted(&self, replica: ReplicaId) -> Option<Arc<HostedReplica>> {
        self.hosted.read().get(&replica).map(Arc::clone)
    }

    /// The process that runs on this node for a replica.
    pub fn process(&self, replica: ReplicaId) -> Option<Arc<Process>> {
        self.hosted.read().get(&replica)?.process()
    }

    pub fn processes(&self) -> Vec<Arc<Process>> {
        self.hosted
            .read()
            .values()
            .filter_map(|hosted| hosted.process())
            .collect()
    }

    fn all_hosted(&self) -> Vec<Arc<HostedReplica>> {
        self.hosted.read().values().map(Arc::clone).collect()
    }

    pub fn hosted_by_id(&self) -> Vec<(ReplicaId, Arc<HostedReplica>)> {
        let hosted = self.hosted.read();
        let all = hosted.iter().map(|(id, of)| (*id, Arc::clone(of)));
        all.collect()
    }

    /// The timestamp up to which this node has the tables.
    pub fn tables_at(&self) -> Timestamp {
        self.shared.env.storage().view().last_ts()
    }

    pub fn report(&self) {
        self.gauges.set(self);
    }

    /// Stops the replicas' workers and the group membership on this node. Stored data stays.
    pub async fn stop(&self) {
        for hosted in self.all_hosted() {
            hosted.stop();
        }
        if let Some(group) = self.group() {
            group.shutdown(&self.shared).await;
        }
    }

    async fn run(self: Arc<Self>) {
        let mut wanted = self.wanted.subscribe();
        let mut member = None;
        // The group that this node has left. Its stored data does not make the node rejoin.
        let mut left = None;
        self.remove_earlier();
        while !self.is_dropped() {
            let now = wanted.borrow_and_update().clone();
            let done = self.host_replicas(&now).await
                && self.keep_membership(&now, &mut member, left).await;
            let is_voter = now
                .group
                .is_some_and(|g| g.voters.contains(&self.shared.node));
            tokio::select! {
                biased;
                () = self.until_dropped() => {}
                changed = wanted.changed() => if changed.is_err() { break },
                () = member::left(member.as_ref().filter(|_| !is_voter), &self.shared) => {
                    left = member.as_ref().map(Member::incarnation);
                    self.end_member(member.take()).await;
                }
                () = self.shared.host.clock.sleep(RETRY), if !done => {}
            }
        }
        self.finish(member).await;
    }

    /// Ends the membership first, then the replicas that it uses, and removes their data from disk.
    async fn finish(&self, member: Option<Member>) {
        self.end_member(member).await;
        let replicas = std::mem::take(&mut *self.hosted.write());
        for hosted in replicas.into_values() {
            self.stop_hosted(hosted).await;
        }
        self.remove_groups(|_| true);
    }

    /// Starts and stops replicas according to the placement; false if one could not be started.
    async fn host_replicas(&self, wanted: &DesiredPlacement) -> bool {
        let me = self.shared.node;
        let belongs = |id: &ReplicaId, hosted: &HostedReplica| {
            wanted.topology(self.cluster, *id).as_ref() == Some(hosted.topology())
        };
        let gone: Vec<_> = self
            .hosted
            .write()
            .extract_if(.., |id, hosted| !belongs(id, hosted))
            .collect();
        for (replica, hosted) in gone {
            let replica = self.name_of(replica);
            tracing::info!(cluster = %self, replica, "stopping a replica");
            self.stop_hosted(hosted).await;
        }
        let mut all = true;
        for topology in wanted.topologies(self.cluster) {
            if topology.nodes.contains(&me) {
                all &= self.host_replica(wanted, topology);
            }
        }
        // Connectors run only beside a replica.
        self.shared.ordered.send_replace(());
        all
    }

    /// The size of a replica. A CLUSTER without a memory limit of its own gets the node's.
    fn size_of(&self, wanted: &DesiredPlacement, replica: ReplicaId) -> Size {
        let memory = self.shared.memory.as_ref();
        wanted
            .size_of(replica)
            .or_limit(memory.map(|memory| memory.cluster_limit()))
    }

    fn host_replica(&self, wanted: &DesiredPlacement, topology: Topology) -> bool {
        let replica = topology.replica;
        let memory_bytes_max = self.size_of(wanted, replica).memory_bytes_max;
        let is_sibling =
            |other: &Topology| other.replica != replica && other.shape() == topology.shape();
        let siblings = wanted.topologies(self.cluster).filter(is_sibling).collect();
        if let Some(hosted) = self.hosted(replica) {
            hosted.set_memory_bytes_max(memory_bytes_max);
            hosted.set_siblings(siblings);
            return true;
        }
        let Shared {
            env, host, memory, ..
        } = &*self.shared;
        match HostedReplica::start(
            env,
            host,
            (topology, siblings),
            memory_bytes_max,
            memory.clone(),
        ) {
            Ok(hosted) => {
                self.hosted.write().insert(replica, Arc::new(hosted));
                true
            }
            Err(error) => {
                let replica = self.name_of(replica);
                tracing::error!(cluster = %self, replica, %error, "starting a replica failed");
                false
            }
        }
    }

    /// `None`: the replica is not placed.
    pub(super) fn topology(&self, replica: ReplicaId) -> Option<Topology> {
        self.wanted().borrow().topology(self.cluster, replica)
    }

    /// A copy counts as the build of a dataflow that no object has, so that a leaving replica waits for it.
    pub(super) fn checkpoint_copies(&self) -> Vec<BuildProgress> {
        let progress = |(replica, hosted): (&ReplicaId, &Arc<HostedReplica>)| {
            Some(BuildProgress {
                cluster: self.cluster,
                replica: *replica,
                dataflow: repr::GlobalId(0),
                hydrated: false,
                read_percent: 0,
                bytes: hosted.copied_bytes()?,
            })
        };
        self.hosted.read().iter().filter_map(progress).collect()
    }

    fn name_of(&self, replica: ReplicaId) -> String {
        named::replica(self.shared.env.storage().view().catalog(), replica)
    }

    async fn stop_hosted(&self, hosted: Arc<HostedReplica>) {
        let spawn = &self.shared.host.spawn;
        let stopped = spawn.spawn_blocking("replica-end", Box::new(move || hosted.stop()));
        if let Err(error) = stopped.join().await {
            tracing::error!(cluster = %self, %error, "stopping a replica failed");
        }
    }

    /// Joins or founds the group, or switches to a later incarnation of it; false if that has to be
    /// retried.
    async fn keep_membership(
        self: &Arc<Self>,
        wanted: &DesiredPlacement,
        member: &mut Option<Member>,
        left: Option<Incarnation>,
    ) -> bool {
        let current = wanted.group.as_ref().map(|group| group.incarnation);
        let here = member.as_ref().map(Member::incarnation);
        if here.is_some() && here != current {
            self.end_member(member.take()).await;
            self.remove_groups(|group| Some(group) != current);
        }
        let Some(group) = &wanted.group else {
            return true;
        };
        let is_voter = group.voters.contains(&self.shared.node);
        let has_left = left == Some(group.incarnation);
        let may_vote = || !has_left && self.is_stored(group.incarnation);
        if member.is_none() && (is_voter || may_vote()) {
            match Member::start(self, group).await {
                Ok(started) => *member = Some(started),
                Err(error) => {
                    tracing::error!(cluster = %self, %error, "joining a cluster's group failed");
                    return false;
                }
            }
        }
        true
    }

    async fn end_member(&self, member: Option<Member>) {
        if let Some(member) = member {
            member.end(self).await;
        }
    }

    fn is_stored(&self, incarnation: Incarnation) -> bool {
        let Shared {
            host,
            wal,
            snapshots,
            ..
        } = &*self.shared;
        group::stored(host, wal, snapshots).contains(&incarnation)
    }

    /// Removes the data of earlier incarnations of the group.
    fn remove_earlier(&self) {
        let current = self.wanted.borrow().group.as_ref().map(|g| g.incarnation);
        if let Some(current) = current {
            self.remove_groups(|group| group.number < current.number);
        }
    }

    fn remove_groups(&self, which: impl Fn(Incarnation) -> bool) {
        let Shared {
            host,
            wal,
            snapshots,
            ..
        } = &*self.shared;
        group::stored(host, wal, snapshots)
            .into_iter()
            .filter(|group| group.cluster == self.cluster && which(*group))
            .for_each(|group| member::remove(&self.shared, group));
    }

    /// If this node is to be a voter: whether the group has its intended voters, and at least
    /// `voters_min`.
    pub fn is_formed(&self, voters_min: usize) -> bool {
        let wanted = self.wanted.borrow();
        let Some(wanted) = &wanted.group else {
            return false;
        };
        if wanted.voters.len() < voters_min {
            return false;
        }
        let group = self.group.read();
        match &*group {
            _ if !wanted.voters.contains(&self.shared.node) => true,
            Some(group) => {
                group.incarnation() == wanted.incarnation && group.is_led_by_all(&wanted.voters)
            }
            None => false,
        }
    }

    /// Whether this node leads and there is another voter.
    pub fn may_hand_over(&self) -> bool {
        let group = self.group.read();
        let status = group.as_ref().map(|group| group.status());
        status.is_some_and(|status| {
            let status = status.borrow();
            status.is_leader && status.voters.len() > 1
        })
    }

    /// The other voters if this node leads, the most caught-up one first.
    pub fn successors(&self) -> Vec<NodeId> {
        let group = self.group.read();
        group
            .as_ref()
            .map(ClusterGroup::successors)
            .unwrap_or_default()
    }

    /// Transfers leadership, if this node has it, and waits for the new leader.
    pub async fn hand_over(&self) {
        if let Some(successor) = self.successors().first() {
            self.hand_over_to(*successor).await;
        }
    }

    /// Transfers leadership to this node, and waits for it to lead.
    pub async fn hand_over_to(&self, successor: NodeId) {
        let Some(group) = self.group() else { return };
        let mut status = group.status();
        if !status.borrow().is_leader {
            return;
        }
        if let Err(error) = group.transfer_to(successor).await {
            tracing::warn!(cluster = %self, %error, "leadership transfer failed");
            return;
        }
        let led = status.wait_for(|status| !status.is_leader && status.leader.is_some());
        tokio::select! {
            biased;
            _ = led => {}
            () = self.shared.host.clock.sleep(self.shared.env.with_round_trips(HAND_OVER_WITHIN)) => {
                tracing::warn!(cluster = %self, %successor, "leadership transfer timed out");
            }
        }
    }
}
