//! The processes of replicas: where they run, what they use, and why they wait. Their nodes are
//! asked directly, so this works while a CLUSTER has no leader.

use super::local_cluster::{DesiredPlacement, LocalCluster};
use super::{Clusters, Shared};
use catalog::size::ServiceId;
use futures::future::join_all;
use host::BoxFuture;
use protocol::Kind;
use protocol::cluster::{BuildProgress, NodeProcesses, ProcessStatus};
use repr::{ClusterId, Feature, NodeId, ReplicaId, SqlError, SqlState};
use state::{ProcessNodes, State};
use std::collections::{BTreeMap, BTreeSet};

/// One process of a replica that is in the catalog or leaving.
#[derive(Clone, Debug)]
pub struct ProcessReport {
    pub cluster: ClusterId,
    pub replica: ReplicaId,
    pub process: u64,
    pub node: Option<NodeId>,
    pub state: ProcessState,
}

/// The known state of a replica's process.
#[derive(Clone, Debug)]
pub enum ProcessState {
    /// The replica needs more nodes than are free.
    Unplaced { needed: u32, free: usize },
    /// The replica waits for pool nodes. Holds the problem of this process's node, if any.
    Provisioning(Option<String>),
    /// Other nodes are not asked below feature level 2.
    Unknown,
    /// With the problem of a pool node.
    Unreachable(NodeId, Option<String>),
    /// The node answers, but does not run the process.
    NotStarted(NodeId),
    Started {
        status: ProcessStatus,
        resident_bytes: Option<u64>,
    },
}

impl ProcessState {
    /// As system relations show it.
    pub fn name(&self) -> &'static str {
        match self {
            ProcessState::Unplaced { .. } | ProcessState::Provisioning(_) => "unplaced",
            ProcessState::Unknown => "unknown",
            ProcessState::Unreachable(..) => "unreachable",
            ProcessState::Started { status, .. } if status.waiting.is_none() => "running",
            ProcessState::NotStarted(_) | ProcessState::Started { .. } => "waiting",
        }
    }

    /// Why the process does not run, or what it lags behind.
    pub fn reason(&self) -> Option<String> {
        match self {
            ProcessState::Unplaced { needed, free } if *free < *needed as usize => {
                Some(format!("waiting for nodes: {needed} needed, {free} free"))
            }
            ProcessState::Unplaced { .. } => Some("waiting for free nodes to answer".to_owned()),
            ProcessState::Unknown => None,
            ProcessState::Provisioning(None) => Some("waiting for its nodes to start".to_owned()),
            ProcessState::Provisioning(Some(problem)) => Some(problem.clone()),
            ProcessState::Unreachable(node, Some(problem)) => {
                Some(format!("node {} does not answer: {problem}", node.0))
            }
            ProcessState::Unreachable(node, None) => {
                Some(format!("node {} does not answer", node.0))
            }
            ProcessState::NotStarted(node) => {
                Some(format!("node {} has not started its process", node.0))
            }
            ProcessState::Started { status, .. } => status.waiting.clone(),
        }
    }
}

/// The nodes that were asked, with the answers of those that gave one.
type Answers = BTreeMap<NodeId, Option<NodeProcesses>>;

impl Clusters {
    /// Asks the nodes of all replicas, for [`Clusters::reported_processes`].
    pub fn refresh_process_reports(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let state = self.shared.env.storage().view();
            let clusters: Vec<ClusterId> = state.catalog().clusters.keys().copied().collect();
            let reports = self
                .shared
                .process_reports(&state, &clusters, self.processes_here())
                .await;
            *self.processes.lock() = reports;
        })
    }

    /// The processes of all replicas according to the nodes' latest reports.
    pub fn reported_processes(&self) -> Vec<ProcessReport> {
        self.processes.lock().clone()
    }

    pub(super) fn processes_here(&self) -> NodeProcesses {
        let memory = self.shared.memory.as_ref();
        NodeProcesses {
            resident_bytes: memory.and_then(|memory| memory.machine.resident_bytes()),
            processes: self
                .all_sites()
                .iter()
                .flat_map(|site| site.process_statuses())
                .collect(),
        }
    }
}

impl LocalCluster {
    pub(super) fn process_statuses(&self) -> Vec<(ReplicaId, ProcessStatus)> {
        let hosted = self.hosted_by_id().into_iter();
        hosted.map(|(id, hosted)| (id, hosted.status())).collect()
    }

    /// If the error says that the CLUSTER does not run, adds why its replicas wait.
    pub(super) fn with_reasons(&self, error: SqlError) -> BoxFuture<'_, SqlError> {
        Box::pin(async move {
            if error.sqlstate != SqlState::CANNOT_CONNECT_NOW || error.detail.is_some() {
                return error;
            }
            let state = self.shared.env.storage().view();
            let here = NodeProcesses {
                resident_bytes: None,
                processes: self.process_statuses(),
            };
            let reports = self
                .shared
                .process_reports(&state, &[self.cluster], here)
                .await;
            match waiting_reasons(&reports, self.cluster) {
                Some(reasons) => error.with_detail(format!("Status of its replicas: {reasons}.")),
                None => error,
            }
        })
    }
}

impl DesiredPlacement {
    /// The nodes that run any process of a replica, some of them repeatedly.
    pub(super) fn hosts(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.replicas
            .values()
            .chain(self.processes.values().flatten())
            .copied()
    }
}

impl Shared {
    async fn process_reports(
        &self,
        state: &State,
        clusters: &[ClusterId],
        here: NodeProcesses,
    ) -> Vec<ProcessReport> {
        let replicas = replicas_of(state, clusters);
        let mut others: BTreeSet<NodeId> = BTreeSet::new();
        for (cluster, replica) in &replicas {
            others.extend(state.members().replica_nodes(*cluster, *replica));
        }
        others.retain(|node| {
            *node != self.node && state.catalog().level.has(Feature::ReplicaProcesses)
        });
        let ask = |node| async move { (node, self.request(node, Kind::PROCESSES, vec![]).await) };
        let mut answers = Answers::from_iter(join_all(others.into_iter().map(ask)).await);
        answers.insert(self.node, Some(here));
        let mut reports = vec![];
        for (cluster, replica) in replicas {
            let problem = |process| {
                state
                    .members()
                    .services()
                    .get(&ServiceId { replica, process })?
                    .problem
                    .clone()
            };
            let states = match state.members().replica_nodes(cluster, replica) {
                [] if state.catalog().pool_size(cluster).is_some() => {
                    (0..state.catalog().processes_of(cluster))
                        .map(|process| (None, ProcessState::Provisioning(problem(process))))
                        .collect()
                }
                [] => {
                    let needed = state.catalog().processes_of(cluster);
                    let free = free_nodes(state, cluster);
                    vec![(None, ProcessState::Unplaced { needed, free }); needed as usize]
                }
                nodes => nodes
                    .iter()
                    .zip(0..)
                    .map(|(node, process)| {
                        (
                            Some(*node),
                            state_on(*node, replica, &answers, problem(process)),
                        )
                    })
                    .collect(),
            };
            for (process, (node, state)) in (0..).zip(states) {
                reports.push(ProcessReport {
                    cluster,
                    replica,
                    process,
                    node,
                    state,
                });
            }
        }
        reports
    }
}

/// Including those that wait for nodes or are leaving.
fn replicas_of(state: &State, clusters: &[ClusterId]) -> Vec<(ClusterId, ReplicaId)> {
    let mut all = vec![];
    for cluster in clusters
        .iter()
        .filter_map(|id| state.catalog().clusters.get(id))
    {
        all.extend(cluster.replicas.iter().map(|id| (cluster.id, *id)));
        all.extend(
            state
                .members()
                .leaving(cluster.id)
                .map(|(id, _)| (cluster.id, id)),
        );
    }
    all
}

/// How many nodes would accept another replica of the CLUSTER, if they answer.
fn free_nodes(state: &State, cluster: ClusterId) -> usize {
    let placed = state
        .members()
        .placements()
        .get(&cluster)
        .into_iter()
        .flat_map(|of| of.replicas.keys());
    let taken: BTreeSet<&NodeId> = placed
        .flat_map(|replica| state.members().replica_nodes(cluster, *replica))
        .collect();
    state
        .members()
        .active_core_nodes()
        .filter(|node| state.catalog().allows(cluster, *node) && !taken.contains(node))
        .count()
}

fn state_on(
    node: NodeId,
    replica: ReplicaId,
    answers: &Answers,
    problem: Option<String>,
) -> ProcessState {
    match answers.get(&node) {
        None => ProcessState::Unknown,
        Some(None) => ProcessState::Unreachable(node, problem),
        Some(Some(answer)) => match answer.processes.iter().find(|(id, _)| *id == replica) {
            None => ProcessState::NotStarted(node),
            Some((_, status)) => ProcessState::Started {
                status: status.clone(),
                resident_bytes: answer.resident_bytes,
            },
        },
    }
}

/// Turns the reports of processes into one for each replica and dataflow. A process that has not
/// reported counts as having built nothing.
pub(super) fn combine_builds(
    shares: Vec<BuildProgress>,
    nodes: &ProcessNodes,
) -> Vec<BuildProgress> {
    let mut builds: BTreeMap<_, Vec<BuildProgress>> = BTreeMap::new();
    for share in shares {
        builds
            .entry((share.cluster, share.replica, share.dataflow))
            .or_default()
            .push(share);
    }
    let combined = builds
        .into_iter()
        .map(|((cluster, replica, dataflow), shares)| {
            let processes = nodes.get(&replica).map_or(1, Vec::len).max(shares.len());
            let percents: usize = shares.iter().map(|of| usize::from(of.read_percent)).sum();
            BuildProgress {
                cluster,
                replica,
                dataflow,
                hydrated: shares.iter().filter(|of| of.hydrated).count() == processes,
                read_percent: (percents / processes) as u8,
                bytes: shares
                    .iter()
                    .map(|of| of.bytes)
                    .fold(0, u64::saturating_add),
            }
        });
    combined.collect()
}

/// The distinct reasons for which processes of a CLUSTER do not run.
pub fn waiting_reasons(reports: &[ProcessReport], cluster: ClusterId) -> Option<String> {
    let own = reports.iter().filter(|of| of.cluster == cluster);
    let reasons = BTreeSet::from_iter(own.filter_map(|of| of.state.reason()));
    (!reasons.is_empty()).then(|| Vec::from_iter(reasons).join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::GlobalId;

    #[test]
    fn a_build_is_complete_when_every_process_says_so() {
        let build = |hydrated, read_percent, bytes| BuildProgress {
            cluster: ClusterId(1),
            replica: ReplicaId(2),
            dataflow: GlobalId(3),
            hydrated,
            read_percent,
            bytes,
        };
        let nodes = ProcessNodes::from([(ReplicaId(2), vec![NodeId(1), NodeId(2)])]);
        let done = build(true, 100, 7);
        for (shares, whole) in [
            (vec![done], build(false, 50, 7)),
            (vec![done, build(false, 20, 1)], build(false, 60, 8)),
            (vec![done, done], build(true, 100, 14)),
        ] {
            assert_eq!(combine_builds(shares, &nodes), [whole]);
        }
    }
}
