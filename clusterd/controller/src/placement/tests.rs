//! Scripts in `tests/placement`, one per property: events, and the steps that are proposed until
//! nothing changes any more.

use super::{GRACE, Handovers, Liveness, Survival, decide, voters_among, zone_reports};
use catalog::session::{Gateway, Session};
use catalog::{ClusterDefinition, DEFAULT_CLUSTER};
use goldenscript::Context;
use proptest::prelude::*;
use protocol::cluster::BuildProgress;
use repr::{ClusterId, GlobalId, NodeId, ReplicaId};
use state::command::{CatalogOp, Token, Txn};
use state::{Batch, Command, NodeOp, NodeStatus, Outcome, State};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write;
use std::time::Duration;

/// With more steps than this, placement is in a loop.
const STEPS_MAX: usize = 50;

struct World {
    state: State,
    liveness: Liveness,
    next_seq: u64,
}

impl World {
    fn new() -> World {
        let mut world = World {
            state: State::new(),
            liveness: Liveness::default(),
            next_seq: 1,
        };
        world.apply(&Command::Init {
            environment: 1,
            generation: 0,
            wall_us: 1000,
            superusers: vec!["clusterd".into()],
        });
        world
    }

    fn apply(&mut self, command: &Command) -> Vec<Outcome> {
        let index = self.state.applied() + 1;
        self.state.apply(index, command).outcomes
    }

    fn admit(&mut self) -> NodeId {
        let node = self.state.members().next_node_id();
        let hash = [node.0 as u8; 32];
        let public_key = vec![node.0 as u8];
        for op in [
            NodeOp::Token {
                hash,
                expires_us: u64::MAX,
            },
            NodeOp::Admit {
                node,
                public_key,
                mesh_addr: String::new(),
                token_hash: Some(hash),
                wall_us: 5,
            },
        ] {
            self.apply(&Command::Node(op));
        }
        node
    }

    fn start(&mut self, node: NodeId) {
        self.apply(&Command::Node(NodeOp::Started {
            node,
            incarnation: 1,
            mesh_addr: String::new(),
            sql_addr: String::new(),
            http_addr: String::new(),
            version: String::new(),
        }));
    }

    fn locate(&mut self, node: NodeId, zone: &str) {
        self.apply(&Command::Node(NodeOp::SetLocation {
            gateway: Gateway {
                node,
                incarnation: 1,
            },
            zone: (zone != "none").then(|| zone.to_owned()),
            prefers_leader: false,
        }));
    }

    /// ENV is taken to have the voters of quickstart.
    fn zone_reports(&self) -> Vec<super::ZoneReport<'_>> {
        let voters = &self.state.members().placements()[&DEFAULT_CLUSTER].voters;
        let silent = self.liveness.unreachable.keys().copied().collect();
        zone_reports(&self.state, voters, &silent)
    }

    /// Gives the nodes these zones in the order of their ids, and adds those that are missing.
    fn set_zones<'a>(&mut self, zones: impl IntoIterator<Item = &'a str>) {
        for (zone, node) in zones.into_iter().zip((1..).map(NodeId)) {
            if node == self.state.members().next_node_id() {
                self.admit();
                self.start(node);
            }
            self.locate(node, zone);
        }
    }

    fn status(&mut self, node: NodeId, status: NodeStatus) -> Vec<Outcome> {
        self.apply(&Command::Node(NodeOp::SetStatus { node, status }))
    }

    fn catalog(&mut self, catalog_ops: Vec<CatalogOp>) -> Vec<Outcome> {
        let gateway = Gateway {
            node: NodeId(1),
            incarnation: 1,
        };
        let token = Token {
            session: Session { gateway, number: 1 },
            seq: self.next_seq,
            base: self.state.applied(),
        };
        self.next_seq += 1;
        let txn = Txn {
            token,
            schema: vec![],
            catalog_ops,
            checks: vec![],
            writes: vec![],
            staged: 0,
        };
        self.apply(&Command::Batch(Batch {
            wall_us: 0,
            txns: vec![txn],
        }))
    }

    fn create(&mut self, replicas: u64) {
        let id = self.state.catalog().next_id;
        let cluster = ClusterDefinition {
            id: ClusterId(id),
            name: format!("c{id}"),
            incarnation: 1,
            workers: 1,
            memory_limit_bytes: None,
            replicas: (id + 1..=id + replicas).map(ReplicaId).collect(),
        };
        self.catalog(vec![CatalogOp::CreateCluster(cluster)]);
    }

    fn resize(&mut self, id: ClusterId, replicas: u64) {
        let Some(cluster) = self.state.catalog().clusters.get(&id) else {
            return;
        };
        let next = self.state.catalog().next_id;
        let mut cluster = cluster.definition();
        let all = cluster.replicas.iter().copied();
        let all = all.chain((next..next + replicas).map(ReplicaId));
        cluster.replicas = all.take(replicas as usize).collect();
        self.catalog(vec![
            CatalogOp::UpdateCluster(cluster),
            CatalogOp::KeepReplicas(id),
        ]);
    }

    fn rebuild(&mut self, name: &str, workers: u32) -> Result<(), Box<dyn Error>> {
        let catalog = self.state.catalog();
        let cluster = catalog.cluster_by_name(name).ok_or("a cluster")?;
        let next = catalog.next_id;
        let count = cluster.replicas.len() as u64;
        let cluster = ClusterDefinition {
            workers,
            replicas: (next..next + count).map(ReplicaId).collect(),
            ..cluster.definition()
        };
        self.catalog(vec![CatalogOp::UpdateCluster(cluster)]);
        Ok(())
    }

    /// Sets PROCESSES, which replaces all replicas.
    fn spread(&mut self, id: ClusterId, processes: u32) {
        let catalog = self.state.catalog();
        let mut cluster = catalog.clusters[&id].definition();
        let ids = (catalog.next_id..).map(ReplicaId);
        cluster.replicas = ids.take(cluster.replicas.len()).collect();
        self.catalog(vec![
            CatalogOp::UpdateCluster(cluster),
            CatalogOp::SetProcesses {
                cluster: id,
                processes,
            },
        ]);
    }

    fn allow(&mut self, cluster: ClusterId, nodes: BTreeSet<NodeId>) {
        self.catalog(vec![CatalogOp::AllowNodes { cluster, nodes }]);
    }

    /// Carries out the next steps and returns them as text.
    fn step(&mut self) -> Vec<String> {
        let commands = decide(&self.state, &self.liveness);
        let placed = |command: &Command| {
            let shown = self.show(command);
            let before = self.state.members().process_nodes().clone();
            self.apply(command);
            for (replica, nodes) in self.state.members().process_nodes() {
                assert!(
                    before.get(replica).is_none_or(|old| old == nodes),
                    "{replica} has moved"
                );
            }
            shown
        };
        commands.iter().map(placed).collect()
    }

    /// All replicas on reachable nodes have built their dataflows.
    fn hydrate(&mut self) {
        self.liveness.level.clear();
        for (cluster, placement) in self.state.members().placements() {
            let there = placement.replicas.keys().filter(|replica| {
                let mut hosts = self
                    .state
                    .members()
                    .replica_nodes(*cluster, **replica)
                    .iter();
                !hosts.any(|node| self.liveness.unreachable.contains_key(node))
            });
            self.liveness.level.extend(there);
        }
    }

    fn show(&self, command: &Command) -> String {
        match command {
            Command::Place { cluster, placement }
            | Command::PlaceProcesses {
                cluster, placement, ..
            } => {
                let name = &self.state.catalog().clusters[cluster].name;
                let mut spread = self.state.members().process_nodes().clone();
                if let Command::PlaceProcesses { processes, .. } = command {
                    spread.extend(processes.clone());
                }
                let hosts = placement.replicas.iter().map(|(replica, first)| {
                    let nodes = spread.remove(replica).unwrap_or(vec![*first]);
                    Vec::from_iter(nodes.iter().map(NodeId::to_string)).join("+")
                });
                let hosts: Vec<String> = hosts.collect();
                let voters: Vec<String> = placement.voters.iter().map(NodeId::to_string).collect();
                format!(
                    "{name}#{} on [{}] voters [{}]",
                    placement.incarnation,
                    hosts.join(" "),
                    voters.join(" ")
                )
            }
            Command::Batch(batch) => match &batch.txns[0].catalog_ops[..] {
                [CatalogOp::UpdateCluster(cluster)] => {
                    let before = &self.state.catalog().clusters[&cluster.id].replicas;
                    let mut changed = before.iter().zip(&cluster.replicas);
                    match changed.find(|(old, new)| old != new) {
                        Some((old, new)) if before.len() == cluster.replicas.len() => {
                            format!("{}: {new} instead of {old}", cluster.name)
                        }
                        _ => format!("{} wants {} replicas", cluster.name, cluster.replicas.len()),
                    }
                }
                ops => format!("{ops:?}"),
            },
            Command::Dismiss { cluster, replicas } => {
                let name = &self.state.catalog().clusters[cluster].name;
                let replicas: Vec<String> = replicas.iter().map(ReplicaId::to_string).collect();
                format!("{name} does without {}", replicas.join(" "))
            }
            command => format!("{command:?}"),
        }
    }

    fn settle(&mut self) -> Result<String, String> {
        let mut output = String::new();
        for _ in 0..STEPS_MAX {
            self.hydrate();
            let steps = self.step();
            if steps.is_empty() {
                return Ok(output);
            }
            for step in steps {
                output += &(step + "\n");
            }
        }
        Err(format!("it does not come to rest:\n{output}"))
    }

    /// Invariants that hold when there are no more steps.
    fn check(&self) {
        let (state, catalog) = (&self.state, self.state.catalog());
        let silent = |node: NodeId| self.liveness.unreachable.contains_key(&node);
        let active: Vec<NodeId> = state
            .members()
            .nodes()
            .values()
            .filter(|node| node.status == NodeStatus::Active && node.incarnation > 0)
            .map(|node| node.id)
            .collect();
        let ready = active.iter().copied().filter(|node| !silent(*node));
        let ready: Vec<NodeId> = ready.collect();
        for cluster in catalog.clusters.values() {
            let Some(placement) = state.members().placements().get(&cluster.id) else {
                assert!(ready.is_empty(), "{} is not placed", cluster.name);
                continue;
            };
            let processes = cluster.processes as usize;
            let replicas = placement.replicas.keys();
            let replicas: Vec<&[NodeId]> = replicas
                .map(|id| state.members().replica_nodes(cluster.id, *id))
                .collect();
            let hosts = replicas.concat();
            let allowed = |node: &NodeId| cluster.allows(*node);
            let takers = ready.iter().filter(|node| allowed(node));
            let free = takers.filter(|node| !hosts.contains(node)).count();
            let mut distinct = hosts.clone();
            distinct.sort();
            distinct.dedup();
            assert_eq!(distinct.len(), hosts.len(), "two replicas on one node");
            assert!(replicas.len() == cluster.replicas.len() || free < processes);
            for host in hosts {
                let removed = state.members().nodes()[&host].status == NodeStatus::Removed;
                assert!(allowed(&host), "{host} is not named");
                assert!(!removed);
            }
            let lost = |node: &NodeId| {
                let silent = self.liveness.unreachable.get(node);
                silent.is_some_and(|silent| *silent >= GRACE)
                    || state.members().nodes()[node].status == NodeStatus::Removed
            };
            let leaving: Vec<_> = state.members().leaving(cluster.id).collect();
            let any_there = replicas.iter().any(|nodes| !nodes.iter().any(lost));
            for nodes in &replicas {
                assert_eq!(nodes.len(), processes);
                let own = nodes.iter().filter(|node| ready.contains(node)).count();
                let is_well = nodes
                    .iter()
                    .all(|node| active.contains(node) && !lost(node));
                assert!(
                    is_well || free + own < processes,
                    "{nodes:?} could have a successor"
                );
            }
            assert!(leaving.is_empty() || !any_there, "{leaving:?}");
            let voters = &placement.voters;
            assert!(voters.len() % 2 == 1 && voters.len() <= 5, "{voters:?}");
            assert!(
                voters.len() >= voters_among(ready.len()).min(state.members().voters_max())
                    || ready.is_empty(),
                "{voters:?} of {ready:?}"
            );
            let there = voters.iter().filter(|node| !lost(node)).count();
            assert!(there * 2 > voters.len() || ready.is_empty(), "{voters:?}");
        }
    }
}

impl goldenscript::Runner for World {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        command: &goldenscript::Command,
        _: &Context,
    ) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let mut output = String::new();
        match command.name.as_str() {
            // admit: adds a node that has not started; node: adds one that has.
            "admit" => writeln!(output, "{}", self.admit())?,
            "node" => {
                let node = self.admit();
                self.start(node);
                writeln!(output, "{node}")?;
            }
            // zones ZONE...: see `World::set_zones`.
            "zones" => self.set_zones(std::iter::from_fn(|| args.next_pos())),
            "survival" => {
                for report in self.zone_reports() {
                    let zone = report.zone.unwrap_or("none");
                    writeln!(output, "{zone}: {:?}", report.survival)?;
                    if let Some(warning) = report.warning {
                        writeln!(output, "  {warning}")?;
                    }
                }
            }
            "start" => self.start(NodeId(args.next_pos().ok_or("a node")?.parse()?)),
            "drain" | "undrain" | "remove" => {
                let node = NodeId(args.next_pos().ok_or("a node")?.parse()?);
                let status = match command.name.as_str() {
                    "drain" => NodeStatus::Draining,
                    "undrain" => NodeStatus::Active,
                    _ => NodeStatus::Removed,
                };
                if let [Outcome::Invalid { reason }] = &self.status(node, status)[..] {
                    writeln!(output, "{reason}")?;
                }
            }
            // silent NODE=SECONDS...: unreachable nodes; all others are reachable.
            "silent" => {
                let mut unreachable = BTreeMap::new();
                while let Some((node, seconds)) = args.next_key() {
                    let seconds = Duration::from_secs(seconds.parse()?);
                    unreachable.insert(NodeId(node.parse()?), seconds);
                }
                self.liveness.unreachable = unreachable;
            }
            // unled CLUSTER=SECONDS...: CLUSTERs without a leader; all others have one.
            "unled" => {
                self.liveness.unled.clear();
                while let Some((name, seconds)) = args.next_key() {
                    let seconds = Duration::from_secs(seconds.parse()?);
                    let catalog = self.state.catalog();
                    let cluster = catalog.cluster_by_name(name).ok_or("a cluster")?.id;
                    self.liveness.unled.insert(cluster, seconds);
                }
            }
            "cluster" => self.create(args.next_pos().ok_or("replicas")?.parse()?),
            "resize-quickstart" => {
                let replicas = args.next_pos().ok_or("replicas")?.parse()?;
                self.resize(DEFAULT_CLUSTER, replicas);
            }
            // hydrated: all reachable replicas have built their dataflows; level REPLICA...: only
            // these replicas are level.
            "hydrated" => self.hydrate(),
            "level" => {
                self.liveness.level.clear();
                while let Some(replica) = args.next_pos() {
                    let replica = ReplicaId(replica.parse()?);
                    self.liveness.level.insert(replica);
                }
            }
            // waited SECONDS: how long all leaving replicas have been waiting.
            "waited" => {
                let seconds = args.next_pos().ok_or("seconds")?.parse()?;
                let clusters = self.state.catalog().clusters.keys();
                let leaving = clusters.flat_map(|cluster| self.state.members().leaving(*cluster));
                let waited = leaving.map(|(replica, _)| (replica, Duration::from_secs(seconds)));
                self.liveness.waited = waited.collect();
            }
            // workers CLUSTER N: replaces all its replicas.
            "workers" => {
                let name = args.next_pos().ok_or("a cluster")?;
                let workers = args.next_pos().ok_or("workers")?.parse()?;
                self.rebuild(name, workers)?;
            }
            // processes CLUSTER N: replaces all its replicas.
            "processes" => {
                let name = args.next_pos().ok_or("a cluster")?;
                let cluster = self
                    .state
                    .catalog()
                    .cluster_by_name(name)
                    .ok_or("a cluster")?
                    .id;
                self.spread(cluster, args.next_pos().ok_or("processes")?.parse()?);
            }
            // allow CLUSTER NODE...: sets its PLACEMENT; without nodes it has none.
            "allow" => {
                let name = args.next_pos().ok_or("a cluster")?;
                let cluster = self.state.catalog().cluster_by_name(name);
                let cluster = cluster.ok_or("a cluster")?.id;
                let mut nodes = BTreeSet::new();
                while let Some(node) = args.next_pos() {
                    nodes.insert(NodeId(node.parse()?));
                }
                self.allow(cluster, nodes);
            }
            "step" => {
                for step in self.step() {
                    writeln!(output, "{step}")?;
                }
            }
            "settle" => {
                output = self.settle()?;
                self.check();
            }
            name => return Err(format!("unknown command {name}").into()),
        }
        args.reject_next()?;
        Ok(output)
    }
}

#[test]
fn scripts() -> std::io::Result<()> {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/placement");
    let mut paths = std::fs::read_dir(dir)?
        .map(|entry| Ok(entry?.path()))
        .collect::<std::io::Result<Vec<_>>>()?;
    paths.sort();
    assert!(!paths.is_empty());
    paths
        .iter()
        .try_for_each(|path| goldenscript::run(&mut World::new(), path))
}

#[test]
fn time_does_not_count_before_the_processes_of_a_successor_have_connected() {
    let mut world = World::new();
    for _ in 0..2 {
        let node = world.admit();
        world.start(node);
    }
    world.settle().unwrap();
    world.spread(DEFAULT_CLUSTER, 2);
    world.step();
    let mut handovers = Handovers::default();
    for now in 0..3 {
        handovers.heard(&world.state, &BTreeMap::new(), 0, Duration::from_secs(now));
    }
    assert_eq!(handovers.waited().values().max(), Some(&Duration::ZERO));
}

#[test]
fn only_time_without_progress_counts() {
    let mut world = World::new();
    let node = world.admit();
    world.start(node);
    world.settle().unwrap();
    world.rebuild("quickstart", 2).unwrap();
    world.step();
    let state = &world.state;
    let (old, _) = state.members().leaving(DEFAULT_CLUSTER).next().unwrap();
    let new = state.catalog().clusters[&DEFAULT_CLUSTER].replicas[0];
    let mut handovers = Handovers::default();
    let reports = [
        (new, 10, 100, 0),
        (new, 10, 100, 1),
        (new, 20, 100, 0),
        (new, 20, 200, 0),
        // The build has failed, and starts again.
        (new, 5, 50, 1),
        (new, 20, 200, 2),
        (old, 90, 900, 3),
    ];
    for ((replica, read_percent, bytes, waited), now) in reports.into_iter().zip(0..) {
        handovers.heard(state, &BTreeMap::new(), 0, Duration::from_secs(now));
        let build = BuildProgress {
            cluster: DEFAULT_CLUSTER,
            replica,
            dataflow: GlobalId(1),
            hydrated: false,
            read_percent,
            bytes,
        };
        handovers.note_builds(state, &[build]);
        assert_eq!(handovers.waited()[&old].as_secs(), waited, "at {now}");
    }
}

#[derive(Clone, Debug)]
enum Event {
    Join,
    Admit,
    Start(u64),
    Drain(u64),
    Undrain(u64),
    Remove(u64),
    Silent(u64, u64),
    Back(u64),
    Create(u64),
    Resize(u64),
    Rebuild(u32),
    Spread(usize, u32),
    Allow(usize, BTreeSet<u64>),
    Locate(u64, &'static str),
    Settle,
}

fn event() -> impl Strategy<Value = Event> {
    let node = 1..7u64;
    prop_oneof![
        3 => Just(Event::Join),
        1 => Just(Event::Admit),
        1 => node.clone().prop_map(Event::Start),
        1 => node.clone().prop_map(Event::Drain),
        1 => node.clone().prop_map(Event::Undrain),
        1 => node.clone().prop_map(Event::Remove),
        2 => (node.clone(), 1..120u64).prop_map(|(node, seconds)| Event::Silent(node, seconds)),
        4 => (node.clone(), proptest::sample::select(vec!["a", "b", "c", "none"]))
            .prop_map(|(node, zone)| Event::Locate(node, zone)),
        2 => node.prop_map(Event::Back),
        1 => (0..6u64).prop_map(Event::Create),
        1 => (1..5u64).prop_map(Event::Resize),
        1 => (1..5u32).prop_map(Event::Rebuild),
        2 => (0..3usize, proptest::collection::btree_set(1..7u64, 0..4))
            .prop_map(|(cluster, nodes)| Event::Allow(cluster, nodes)),
        3 => (0..2usize, 1..4u32).prop_map(|(cluster, n)| Event::Spread(cluster, n)),
        2 => Just(Event::Settle),
    ]
}

proptest! {
    #[test]
    fn any_of_three_zones_can_be_lost_once_the_nodes_have_zones(
        (processes, zones) in (1..4usize, 0..3usize, 0..3usize).prop_flat_map(|(least, a, b)| {
            let zones = [vec!["a"; least + a], vec!["b"; least + b], vec!["c"; least]];
            (1..=least as u32, Just(zones.concat()).prop_shuffle())
        })
    ) {
        let mut world = World::new();
        world.set_zones(vec!["none"; zones.len()]);
        world.create(2);
        world.create(3);
        world.resize(DEFAULT_CLUSTER, 2);
        world.spread(DEFAULT_CLUSTER, processes);
        world.settle().unwrap();
        world.set_zones(zones);
        world.settle().unwrap();
        world.check();
        for report in world.zone_reports() {
            prop_assert_eq!(report.survival, Survival::Survives);
        }
    }

    /// Whatever happens, placement reaches a stable state in which everything is placed as well as
    /// possible.
    #[test]
    fn placement_always_becomes_stable(events in proptest::collection::vec(event(), 1..40)) {
        let mut world = World::new();
        for event in events {
            match event {
                Event::Join => {
                    let node = world.admit();
                    world.start(node);
                }
                Event::Admit => drop(world.admit()),
                Event::Start(node) => world.start(NodeId(node)),
                Event::Drain(node) => drop(world.status(NodeId(node), NodeStatus::Draining)),
                Event::Undrain(node) => drop(world.status(NodeId(node), NodeStatus::Active)),
                Event::Remove(node) => drop(world.status(NodeId(node), NodeStatus::Removed)),
                Event::Silent(node, seconds) => {
                    let silent = &mut world.liveness.unreachable;
                    silent.insert(NodeId(node), Duration::from_secs(seconds));
                }
                Event::Back(node) => drop(world.liveness.unreachable.remove(&NodeId(node))),
                Event::Create(replicas) => world.create(replicas),
                Event::Resize(replicas) => world.resize(DEFAULT_CLUSTER, replicas),
                Event::Rebuild(workers) => world.rebuild("quickstart", workers).unwrap(),
                Event::Spread(place, processes) => {
                    let cluster = world.state.catalog().clusters.keys().nth(place).copied();
                    if let Some(cluster) = cluster {
                        world.spread(cluster, processes);
                    }
                }
                Event::Allow(place, nodes) => {
                    let cluster = world.state.catalog().clusters.keys().nth(place).copied();
                    if let Some(cluster) = cluster {
                        // Refused if one of the nodes does not exist.
                        world.allow(cluster, nodes.into_iter().map(NodeId).collect());
                    }
                }
                Event::Locate(node, zone) => world.locate(NodeId(node), zone),
                Event::Settle => drop(world.settle().unwrap()),
            }
        }
        // Nodes that are still unreachable stay so.
        for silent in world.liveness.unreachable.values_mut() {
            *silent = GRACE;
        }
        world.settle().unwrap();
        world.check();
    }
}
