//! The simulated nodes: each all of `server`, without its ports, on a simulated disk, network and
//! clock.

use crate::history::History;
use crate::pauses::Pauses;
use crate::stored;
use crate::stored::disk::{PartDisk, Space};
use crate::stored::remote::{Peer, Peers, SimParts};
use crate::syncs::Syncs;
use crate::world::{LifeSpawn, Trace, Traced};
use catalog::DEFAULT_CLUSTER;
use catalog::replan::Replans;
use catalog::session::Gateway;
use config::StartArgs;
use host::sim::{CrashStyle, JumpClock, SimDisk, SimRng};
use host::{Clock, Host, Rng, SkewedClock, TokioSpawn};
use mesh::{DetourTransport, FaultTransport, Faults, SimNet, Timing, Transport};
use node::env::commit::Committer;
use node::env::{Env, Machine, merge};
use node::lead::{ClusterDependencies, Clusters};
use node::membership::{Neighbours, leadership, leases, level, members, placement};
use node::raft_peers::{Groups, MeshPeers};
use raft::{
    ENV_GROUP, Election, FatalHook, GroupClass, GroupConfig, Member, RaftGroup, Wal, WalConfig,
    WrittenBy,
};
use repr::NodeId;
use server::connector::RunnerThreads;
use session::adapter::read_point::ReadPoints;
use session::adapter::{Adapter, lease};
use state::NodeOp;
use state::command::Command;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use storage::{PartFiles, StorageConfig};
use tokio::sync::watch;

pub type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The true time when a simulation begins.
const BEGIN_US: u64 = 1_700_000_000_000_000;
/// What waits for this long, waits for ever. A request whose answer is lost waits for a minute,
/// unless another leader is known before.
const DEADLINE: Duration = Duration::from_secs(150);
/// How often a condition is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// What the simulated disk takes to make a batch of the log durable.
const SYNC_TAKES: Duration = Duration::from_micros(400);

/// Where every node keeps its snapshots.
const SNAPSHOTS: &str = "/data/snapshots";
/// Sessions with SQL have lower numbers.
const SESSIONS_FROM: u64 = 1 << 40;

/// One life of a node: from its start to its crash.
pub struct Life {
    pub env: Arc<Env>,
    pub adapter: Arc<Adapter>,
    pub gateway: Gateway,
    /// Numbers of sessions without SQL.
    sessions: AtomicU64,
    wal: Arc<Wal>,
    /// What its tables are made from.
    state: Arc<parking_lot::Mutex<state::State>>,
    ended: watch::Sender<bool>,
    _stop: watch::Sender<bool>,
}

impl Life {
    /// Resolves when this life ends.
    pub async fn ended(&self) {
        let mut ended = self.ended.subscribe();
        // The sender is part of `self`.
        let _ = ended.wait_for(|ended| *ended).await;
    }

    pub fn session(&self) -> u64 {
        self.sessions.fetch_add(1, Ordering::Relaxed)
    }
}

pub struct Node {
    pub disk: SimDisk,
    pub space: Arc<parking_lot::Mutex<Space>>,
    /// An older copy of the disk.
    pub copy: Option<SimDisk>,
    pub clock: Arc<SkewedClock>,
    pub syncs: Syncs,
    pub faults: Arc<Faults>,
    pub life: Option<Arc<Life>>,
    starts: u64,
}

/// What the tasks of clients share with the script.
#[derive(Clone)]
pub struct Shared {
    pub clock: JumpClock,
    pub trace: Arc<Trace>,
    history: Arc<Mutex<History>>,
    stops: Arc<Mutex<Stops>>,
}

/// Nodes that have ended themselves.
#[derive(Default)]
struct Stops {
    /// Those that may.
    allowed: BTreeSet<u64>,
    /// Why each did.
    reasons: BTreeMap<u64, String>,
}

impl Shared {
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("nobody panics in here")
    }

    fn stops(&self) -> MutexGuard<'_, Stops> {
        self.stops.lock().expect("nobody panics in here")
    }

    /// From now on it is no fault if this node ends itself.
    pub fn may_stop(&self, id: u64) {
        self.stops().allowed.insert(id);
    }

    /// Why a node has ended itself.
    pub fn stopped(&self, id: u64) -> Option<String> {
        self.stops().reasons.get(&id).cloned()
    }
}

pub struct Sim {
    /// Whether nodes raise the feature level when they start.
    raises_level: bool,
    pub shared: Shared,
    pub rng: Arc<SimRng>,
    pub nodes: BTreeMap<u64, Node>,
    pub net: SimNet,
    /// Log bytes between two snapshots.
    pub snapshot_log_bytes: u64,
    pub segment_bytes: u64,
    pub storage: StorageConfig,
    pub pauses: Pauses,
    peers: Peers,
}

impl Sim {
    /// Call it inside a runtime of one thread.
    pub fn new(seed: u64) -> Sim {
        let clock = JumpClock::start(&TokioSpawn::current(), BEGIN_US);
        raft::simulate_this_thread(Arc::new(clock.clone()), seed);
        let rng = Arc::new(SimRng::new(seed));
        let host = Host {
            clock: Arc::new(clock.clone()),
            disk: Arc::new(SimDisk::new(seed)),
            rng: rng.clone(),
            spawn: Arc::new(TokioSpawn::current()),
        };
        let shared = Shared {
            trace: Trace::new(clock.clone()),
            clock,
            history: Arc::default(),
            stops: Arc::default(),
        };
        Sim {
            shared,
            rng,
            nodes: BTreeMap::new(),
            net: SimNet::new(host),
            snapshot_log_bytes: 32 << 20,
            segment_bytes: 1 << 20,
            raises_level: true,
            storage: StorageConfig::for_memory(1 << 30),
            pauses: Pauses::default(),
            peers: Peers::default(),
        }
    }

    /// Nodes that start from now on leave the feature level as it is.
    pub fn hold_level(&mut self) {
        self.raises_level = false;
    }

    /// Adds a node that was never started.
    pub fn add(&mut self, id: u64) {
        let clock = Arc::new(SkewedClock::new(Arc::new(self.shared.clock.clone())));
        let node = Node {
            disk: SimDisk::new(self.rng.next_u64()),
            space: Arc::new(Space::Unlimited.into()),
            copy: None,
            syncs: Syncs::new(clock.clone()),
            clock,
            faults: Arc::new(Faults::new()),
            life: None,
            starts: 0,
        };
        self.nodes.insert(id, node);
    }

    pub fn node(&mut self, id: u64) -> Result<&mut Node> {
        let node = self.nodes.get_mut(&id);
        node.ok_or_else(|| format!("there is no node {id}").into())
    }

    pub fn life(&self, id: u64) -> Result<Arc<Life>> {
        let life = self.nodes.get(&id).and_then(|node| node.life.clone());
        life.ok_or_else(|| format!("node {id} does not run").into())
    }

    pub fn running(&self) -> Vec<(u64, Arc<Life>)> {
        let running = |(id, node): (&u64, &Node)| Some((*id, node.life.clone()?));
        self.nodes.iter().filter_map(running).collect()
    }

    /// Starts a life of a node; with `founders`, it founds the environment with them as voters.
    pub async fn start(&mut self, id: u64, founders: Option<&[u64]>) -> Result<()> {
        let segment_bytes = self.segment_bytes;
        let seed = self.rng.next_u64();
        let (shared, snapshot_log_bytes) = (self.shared.clone(), self.snapshot_log_bytes);
        let (net, pauses) = (self.net.clone(), self.pauses.clone());
        let (storage_config, part_peers) = (self.storage, self.peers.clone());
        let raises_level = self.raises_level;
        let node = self.node(id)?;
        node.starts += 1;
        let gateway = Gateway {
            node: NodeId(id),
            incarnation: node.starts,
        };
        let (end, ended) = watch::channel(false);
        let host = Host {
            clock: node.clock.clone(),
            disk: Arc::new(node.disk.clone()),
            rng: Arc::new(SimRng::new(seed)),
            spawn: Arc::new(LifeSpawn::new(
                id,
                pauses,
                node.syncs.clone(),
                shared.clock.clone(),
                ended.clone(),
            )),
        };
        let transport = Arc::new(net.start(NodeId(id), node.starts));
        let transport = FaultTransport::new(transport, node.faults.clone(), host.clone());
        let patience = Timing::lan().keep_alive;
        let transport = DetourTransport::new(Arc::new(transport), host.clone(), patience);
        let transport: Arc<dyn Transport> =
            Arc::new(Traced::new(Arc::new(transport), shared.trace.clone()));
        let fatal = fatal_hook(id, shared.clone(), end.clone(), net);
        let wal = WalConfig {
            segment_bytes,
            free_bytes_min: 0,
            written_by: WrittenBy::Task(SYNC_TAKES),
            ..WalConfig::new("/data/wal")
        };
        let wal_host = Host {
            clock: Arc::new(node.syncs.clone()),
            ..host.clone()
        };
        let wal = Wal::open(&wal_host, wal, fatal.clone())?;
        let disk = Arc::new(PartDisk {
            disk: node.disk.clone(),
            space: node.space.clone(),
            ended,
        });
        let files = PartFiles::open(
            &Host {
                disk,
                ..host.clone()
            },
            stored::DIR.into(),
            storage_config,
        )?;
        files.set_remote(Box::new(SimParts {
            node: NodeId(id),
            peers: part_peers.clone(),
        }));
        let (machine, state, storage) = Machine::new(&files, &host);
        let notes = machine.notes();
        let spawn = |name, task| drop(host.spawn.spawn(name, task));
        spawn(
            "merge",
            Box::pin(merge(state.clone(), storage.clone(), host.clone())),
        );
        let config = GroupConfig {
            snapshot_log_bytes,
            log_keep_bytes: 0,
            ..GroupConfig::new(
                ENV_GROUP,
                id,
                GroupClass::Env,
                Path::new(SNAPSHOTS).join("env"),
            )
        };
        let config = config.scaled_to(storage_config.tail_bytes);
        let peers = MeshPeers::new(transport.clone(), storage.clone());
        let group =
            RaftGroup::start(config, &host, wal.clone(), machine, peers, fatal.clone()).await?;
        let groups = Arc::new(Groups::default());
        groups.join(ENV_GROUP, group.responder());
        groups.serve(&*transport);
        if let Some(founders) = founders {
            let member = |id: &u64| {
                let addr = format!("node {id}");
                (*id, Member { addr })
            };
            group.found(founders.iter().map(member).collect()).await?;
        }
        let env = Env::new(
            group,
            storage,
            files,
            notes,
            host.clone(),
            transport.clone(),
        );
        let (committer, commit) = Committer::new(env.clone());
        spawn("group-commit", commit);
        env.share_commits(committer.clone());
        env.serve();
        let peer = Peer {
            env: env.clone(),
            faults: node.faults.clone(),
        };
        part_peers.lock().insert(NodeId(id), peer);
        let read_points = ReadPoints::new(env.clone());
        spawn("read-points", read_points.clone().run());
        spawn("time", Box::pin(env.clone().keep_time()));
        let (stop, stopping) = watch::channel(false);
        let neighbours = Neighbours::new(
            env.clone(),
            host.clone(),
            transport.clone(),
            stopping.clone(),
            fatal,
        );
        spawn("neighbours", Box::pin(neighbours.clone().run()));
        let addresses = members::follow_addresses(env.clone(), host.clone(), transport.clone());
        drop(host.spawn.spawn("addresses", Box::pin(addresses)));
        let keep = members::run(env.clone(), host.clone(), neighbours.clone());
        spawn("members", Box::pin(keep));
        let end_leases = leases::run(env.clone(), host.clone(), neighbours.clone());
        spawn("leases", Box::pin(end_leases));
        let clusters = Clusters::start(ClusterDependencies {
            env: env.clone(),
            host: host.clone(),
            wal: wal.clone(),
            snapshots: SNAPSHOTS.into(),
            election: Election::Lan,
            transport: transport.clone(),
            groups,
            memory: None,
        });
        let place = placement::run(
            env.clone(),
            host.clone(),
            neighbours.clone(),
            clusters.clone(),
        );
        spawn("placement", Box::pin(place));
        let move_leaders = leadership::run(env.clone(), clusters.clone());
        spawn("leadership", Box::pin(move_leaders));
        let args = StartArgs {
            data_dir: Some("/data".into()),
            // The checks compare views with their queries.
            no_view_matching: true,
            ..StartArgs::default()
        };
        let (adapter, forget) = Adapter::new(
            args.resolve()?,
            host.clone(),
            env.clone(),
            read_points,
            committer,
            clusters,
            neighbours,
            gateway,
            stopping,
        );
        spawn("forget-sessions", Box::pin(forget));
        adapter.serve(&*transport);
        let open = adapter.clone();
        let keep = lease::keep(
            move |last_ts| open.leases().oldest(last_ts),
            env.clone(),
            gateway,
            host.clock.clone(),
        );
        spawn("lease", Box::pin(keep));
        spawn("report", Box::pin(env.clone().report()));
        let connectors = server::connector::run(adapter.clone(), RunnerThreads::Shared);
        spawn("connectors", Box::pin(connectors));
        spawn("replans", Box::pin(server::replan::run(adapter.clone())));
        let introduced = introduce(env.clone(), host.clone(), gateway, raises_level);
        spawn("introduce", Box::pin(introduced));
        node.life = Some(Arc::new(Life {
            env,
            adapter,
            gateway,
            sessions: AtomicU64::new(SESSIONS_FROM),
            wal,
            state,
            ended: end,
            _stop: stop,
        }));
        shared.trace.note(&format!("node {id} starts"));
        Ok(())
    }

    /// The node is gone from one moment to the next; its disk forgets what was not synced.
    pub async fn crash(&mut self, id: u64, style: CrashStyle) -> Result<()> {
        let life = self.life(id)?;
        self.shared.trace.note(&format!("node {id} crashes"));
        self.net.crash(NodeId(id));
        self.peers.lock().remove(&NodeId(id));
        life.ended.send_replace(true);
        let node = self.node(id)?;
        node.life = None;
        node.disk.crash(style);
        // openraft's own tasks: they have neither disk nor network any more.
        let stopped = async {
            life.env.shutdown().await;
            life.wal.close();
        };
        self.within(stopped).await
    }

    /// Keeps a copy of a node's disk as it is now.
    pub fn copy(&mut self, id: u64) -> Result<()> {
        let seed = self.rng.next_u64();
        let node = self.node(id)?;
        node.copy = Some(node.disk.fork(seed));
        Ok(())
    }

    /// Puts the copy in the place of a crashed node's disk.
    pub fn set_back(&mut self, id: u64) -> Result<()> {
        let seed = self.rng.next_u64();
        let node = self.node(id)?;
        if node.life.is_some() {
            return Err(format!("node {id} still runs").into());
        }
        let copy = node.copy.as_ref().ok_or("there is no copy")?;
        node.disk = copy.fork(seed);
        self.shared
            .trace
            .note(&format!("the disk of node {id} is set back"));
        Ok(())
    }

    /// Waits until a node has ended itself, and says why.
    pub async fn until_stopped(&mut self, id: u64) -> Result<String> {
        self.until("it ends itself", || self.shared.stopped(id).is_some())
            .await?;
        self.crash(id, CrashStyle::Kill).await?;
        self.shared.stopped(id).ok_or_else(|| "it did not".into())
    }

    /// Changes the state of a node without a word, as a bit that flips in its memory does.
    pub async fn damage(&self, id: u64) -> Result<()> {
        let life = self.life(id)?;
        let mut damaged = life.state.lock().clone();
        let more = || life.state.lock().applied() > damaged.applied();
        self.until("an entry is applied", more).await?;
        let mut state = life.state.lock();
        // As if the entry had been another one.
        let wall_us = state.last_ts() + 1;
        damaged.apply(state.applied(), &Command::Close { wall_us });
        *state = damaged;
        let view = Arc::new(state.clone());
        life.env.storage().publish(view, vec![]);
        Ok(())
    }

    /// Runs `work`, at most until the deadline.
    pub async fn within<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.shared.clock.sleep(DEADLINE) => Err("it takes for ever".into()),
        }
    }

    /// Lets time pass until a condition holds.
    pub async fn until(&self, what: &str, mut holds: impl FnMut() -> bool) -> Result<()> {
        let deadline = self.shared.clock.now() + DEADLINE;
        while !holds() {
            if self.shared.clock.now() >= deadline {
                return Err(format!("this never happens: {what}").into());
            }
            self.shared.clock.sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// The node that leads, for all it knows, in the highest term.
    pub fn leader(&self) -> Option<u64> {
        let running = self.running();
        let leads = running
            .iter()
            .filter(|(_, life)| life.env.group().is_leader());
        leads
            .max_by_key(|(_, life)| life.env.term())
            .map(|(id, _)| *id)
    }

    /// The node that leads the first CLUSTER, for all it knows, in the highest term.
    pub fn controller(&self) -> Option<u64> {
        let running = self.running().into_iter();
        let leads = running.filter_map(|(id, life)| {
            let clusters = life.adapter.clusters();
            let led = clusters.led();
            let (_, incarnation) = led.iter().find(|(id, _)| *id == DEFAULT_CLUSTER)?;
            let groups = clusters.groups();
            let group = groups
                .iter()
                .find(|group| group.cluster == DEFAULT_CLUSTER)?;
            Some((*incarnation, group.status.term, id))
        });
        leads.max().map(|(_, _, id)| id)
    }

    /// The node of the first CLUSTER's first replica.
    pub fn first_replica(&self) -> Option<u64> {
        let (_, life) = self.running().into_iter().next()?;
        let view = life.env.storage().view();
        let placement = view.members().placements().get(&DEFAULT_CLUSTER)?;
        let (_, node) = placement.replicas.first_key_value()?;
        Some(node.0)
    }

    /// Waits until so many replicas of the first CLUSTER are ready, as its leader sees it.
    pub async fn until_replicas(&self, count: usize) -> Result<()> {
        let ready = async {
            loop {
                let controller = self.controller().and_then(|id| self.life(id).ok());
                let info = match controller {
                    Some(life) => life.adapter.clusters().info(DEFAULT_CLUSTER).await,
                    None => None,
                };
                let ready = info.map_or(0, |info| info.replicas.iter().filter(|r| r.ready).count());
                if ready == count {
                    return;
                }
                self.shared.clock.sleep(LOOK_EVERY).await;
            }
        };
        self.within(ready).await
    }

    /// Waits until the catalog of ENV's leader says this of the plans that are replaced.
    pub async fn until_replans(&self, what: &str, is_done: fn(&Replans) -> bool) -> Result<()> {
        let leader = || self.leader().and_then(|id| self.life(id).ok());
        self.until(what, || {
            leader().is_some_and(|life| is_done(&life.env.storage().view().catalog().replans))
        })
        .await
    }

    /// Waits until all running nodes have applied the same, and says whether their states are
    /// equal.
    pub async fn converge(&self) -> Result<()> {
        let applied = || {
            let running = self.running();
            let views = running.iter().map(|(_, life)| {
                let view = life.env.storage().view();
                (view.applied(), view.hash())
            });
            views.collect::<Vec<_>>()
        };
        self.until("all nodes have applied the same", || {
            let applied = applied();
            applied.windows(2).all(|pair| pair[0].0 == pair[1].0)
        })
        .await?;
        let applied = applied();
        if applied.windows(2).any(|pair| pair[0].1 != pair[1].1) {
            self.shared
                .history()
                .violate(format!("states differ at one index: {applied:x?}"));
        }
        Ok(())
    }
}

/// What ends a process ends a node; that of one that has crashed means nothing.
fn fatal_hook(id: u64, shared: Shared, end: watch::Sender<bool>, net: SimNet) -> FatalHook {
    Arc::new(move |error| {
        if *end.borrow() {
            return;
        }
        let mut stops = shared.stops();
        if stops.allowed.contains(&id) {
            stops.reasons.insert(id, error.to_string());
            net.crash(NodeId(id));
            end.send_replace(true);
        } else {
            shared
                .history()
                .violate(format!("node {id} stops: {error}"));
        }
    })
}

/// Tells ENV of this life, as a process does when it starts.
async fn introduce(env: Arc<Env>, host: Host, gateway: Gateway, raises_level: bool) {
    let started = NodeOp::Started {
        node: gateway.node,
        incarnation: gateway.incarnation,
        mesh_addr: format!("node {}", gateway.node.0),
        sql_addr: String::new(),
        http_addr: String::new(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    for command in [Command::GatewayStarted { gateway }, Command::Node(started)] {
        while !env
            .storage()
            .view()
            .members()
            .nodes()
            .contains_key(&gateway.node)
            || env.propose(&command).await.is_err()
        {
            host.clock.sleep(Duration::from_millis(20)).await;
        }
    }
    node::maintenance::start(&env, &host, gateway);
    while raises_level && let Some(raise) = level::due(&env.storage().view()) {
        if env.propose(&raise).await.is_err() {
            host.clock.sleep(Duration::from_millis(20)).await;
        }
    }
}
