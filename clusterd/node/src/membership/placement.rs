//! Carries out the placement of CLUSTERs, as a duty of ENV's leader. [`controller::placement`]
//! makes the decisions.

use super::Neighbours;
use crate::env::Env;
use crate::lead::Clusters;
use crate::named;
use controller::placement::{
    Handovers, LeaderlessGroups, Liveness, PATIENCE, ReplicaReport, decide,
};
use host::{Host, Instant};
use protocol::cluster::LedCluster;
use repr::{ClusterId, NodeId, ReplicaId};
use state::{Command, Placement, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Interval between checks without any change, because unreachable nodes do not cause an event.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Interval between requests that ask the nodes which CLUSTERs they lead.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// How long a leaving replica waits before the nodes are asked about their builds.
const ASK_BUILDS_AFTER: Duration = Duration::from_secs(10);
/// Interval between log messages about replicas that wait for others to take over.
const TELL_EVERY: Duration = Duration::from_secs(60);

/// Proposes the steps of the placement while this node leads ENV.
pub async fn run(env: Arc<Env>, host: Host, neighbours: Arc<Neighbours>, clusters: Arc<Clusters>) {
    let concerns = |changes: &state::Changes| changes.catalog_changed || changes.nodes_changed;
    let (_, mut changes) = env.storage().listen_for(concerns);
    let mut look = Observations {
        env: Arc::clone(&env),
        host: host.clone(),
        neighbours,
        clusters,
        unled: LeaderlessGroups::default(),
        handovers: Handovers::default(),
        seen: 0,
        told: None,
        asked: None,
    };
    loop {
        if env.group().is_leader() {
            look.step().await
        } else {
            // A new leader must start without old observations.
            look.forget()
        }
        tokio::select! {
            biased;
            () = changes.wait() => drop(changes.drain()),
            () = host.clock.sleep(LOOK_EVERY) => {}
        }
    }
}

/// The leader's observations for the placement.
struct Observations {
    env: Arc<Env>,
    host: Host,
    neighbours: Arc<Neighbours>,
    clusters: Arc<Clusters>,
    unled: LeaderlessGroups,
    handovers: Handovers,
    /// The catalog version at the previous request for the progress of replicas.
    seen: u64,
    /// Time of the last log message about waiting replicas.
    told: Option<Instant>,
    /// When the nodes were last asked which CLUSTERs they lead.
    asked: Option<Instant>,
}

impl Observations {
    fn forget(&mut self) {
        self.unled = LeaderlessGroups::default();
        self.handovers = Handovers::default();
        self.told = None;
    }

    async fn step(&mut self) {
        let now = self.host.clock.now();
        let unreachable = self.unreachable(now);
        if self.asked.is_none_or(|at| now.since(at) >= ASK_EVERY) {
            self.asked = Some(now);
            self.ask(&unreachable).await;
            self.follow_builds().await;
        }
        self.follow_handovers(&unreachable).await;
        let liveness = Liveness {
            unreachable,
            unled: self.unled.times(),
            level: self.handovers.level().clone(),
            waited: self.handovers.waited().clone(),
        };
        let state = self.env.storage().view();
        for command in decide(&state, &liveness) {
            // If the step is refused, the next one is decided from the new state.
            if let Err(error) = self.env.propose_as_leader(&command).await {
                tracing::warn!(%error, "committing a placement failed");
                return;
            }
            log_command(&command, &state, &liveness);
        }
    }

    /// While replicas are leaving, asks the CLUSTERs' leaders whether others have taken over.
    async fn follow_handovers(&mut self, unreachable: &BTreeMap<NodeId, Duration>) {
        let state = self.env.storage().view();
        let clusters = state.catalog().clusters.keys();
        let leaving = clusters.flat_map(|cluster| state.members().leaving(*cluster));
        let leaving: Vec<ReplicaId> = leaving.map(|(replica, _)| replica).collect();
        if leaving.is_empty() {
            self.handovers = Handovers::default();
            self.told = None;
            return;
        }
        let said = self.clusters.progress(self.others(unreachable)).await;
        let said = said
            .into_iter()
            .map(|(cluster, led)| (cluster, replica_report(led)));
        let said: BTreeMap<ClusterId, ReplicaReport> = said.collect();
        let now = self.host.clock.now();
        // The leaders may not know placements made while they were being asked.
        let since_start = Duration::from_nanos(now.as_nanos());
        self.handovers.heard(&state, &said, self.seen, since_start);
        self.seen = state.catalog().version;
        if now.since(*self.told.get_or_insert(now)) >= TELL_EVERY {
            self.told = Some(now);
            let waited = self.handovers.waited();
            let level = self.handovers.level();
            tracing::warn!(
                ?waited,
                ?level,
                "leaving replicas are still waiting for others to take over"
            );
        }
    }

    /// While a handover takes long, asks the nodes whether their builds make progress.
    async fn follow_builds(&mut self) {
        if self
            .handovers
            .waited()
            .values()
            .any(|waited| *waited >= ASK_BUILDS_AFTER)
        {
            self.clusters.refresh_build_reports().await;
            let builds = self.clusters.reported_builds();
            self.handovers
                .note_builds(&self.env.storage().view(), &builds);
        }
    }

    fn others(&self, unreachable: &BTreeMap<NodeId, Duration>) -> Vec<NodeId> {
        let own = self.env.node();
        let others = self.neighbours.known().into_keys();
        others
            .filter(|node| *node != own && !unreachable.contains_key(node))
            .collect()
    }

    fn unreachable(&self, now: Instant) -> BTreeMap<NodeId, Duration> {
        let known = self.neighbours.known().into_iter();
        let silent = known.filter_map(|(node, neighbour)| {
            let since = neighbour.silent_since?;
            Some((node, now.since(since)))
        });
        silent.collect()
    }

    /// Asks all reachable nodes which CLUSTERs they lead.
    async fn ask(&mut self, unreachable: &BTreeMap<NodeId, Duration>) {
        let mut answers = self.clusters.led_by(self.others(unreachable)).await;
        answers.insert(self.env.node(), self.clusters.led());
        let now = Duration::from_nanos(self.host.clock.now().as_nanos());
        self.unled.heard(&self.env.storage().view(), &answers, now);
    }
}

fn replica_report(led: LedCluster) -> ReplicaReport {
    let level = led.replicas.iter().filter(|replica| replica.level);
    ReplicaReport {
        epoch: led.epoch,
        catalog_version: led.catalog_version,
        level: level.map(|of| (of.replica, of.node)).collect(),
        ready: led
            .replicas
            .iter()
            .filter(|of| of.ready)
            .map(|of| of.replica)
            .collect(),
    }
}

fn log_command(command: &Command, state: &State, liveness: &Liveness) {
    let catalog = state.catalog();
    let place = |(replica, node): (&ReplicaId, &NodeId)| {
        format!("{} on {node}", named::replica(catalog, *replica))
    };
    match command {
        Command::Place { cluster, placement } => {
            let Placement {
                incarnation,
                replicas,
                voters,
            } = placement;
            let replicas: Vec<String> = replicas.iter().map(place).collect();
            let (cluster, replicas) = (named::cluster(catalog, *cluster), replicas.join(", "));
            tracing::info!(cluster, incarnation, replicas, ?voters, "placing a cluster");
        }
        Command::PlaceProcesses {
            cluster,
            placement,
            processes,
        } => {
            let cluster = named::cluster(catalog, *cluster);
            let (incarnation, voters) = (placement.incarnation, &placement.voters);
            tracing::info!(
                cluster,
                incarnation,
                ?processes,
                ?voters,
                "placing a cluster"
            );
        }
        Command::Dismiss { cluster, replicas } => {
            let waited = |replica| liveness.waited.get(replica).copied().unwrap_or_default();
            let longest = replicas.iter().map(waited).max().unwrap_or_default();
            let placement = state.members().placements().get(cluster);
            let hosts = placement
                .into_iter()
                .flat_map(|placement| &placement.replicas);
            let behind = hosts.filter(|(replica, _)| !liveness.level.contains(replica));
            let behind: Vec<String> = behind.map(place).collect();
            let (cluster, behind) = (named::cluster(catalog, *cluster), behind.join(", "));
            let seconds = longest.as_secs();
            if longest >= PATIENCE {
                tracing::error!(
                    cluster,
                    ?replicas,
                    behind,
                    seconds,
                    "stopping leaving replicas after the time limit, although the others have not taken over: reads have to wait for those"
                )
            } else {
                tracing::info!(
                    cluster,
                    ?replicas,
                    seconds,
                    "stopping leaving replicas: others have taken over"
                )
            }
        }
        // Changes of the catalog are logged elsewhere.
        _ => {}
    }
}
