//! Turns an open data directory into a running member of its environment.

use super::location::Location;
use super::{certificate, election};
use anyhow::{Context, Result, anyhow, bail};
use bootstrap::{Member, REPAIR};
use catalog::session::Gateway;
use config::Config;
use host::print::table;
use host::{Host, OpenMode};
use mesh::{CallError, Transport};
use node::env::{Env, Machine, merge};
use node::fatal::fatal_hook;
use node::membership::keys::KeyManager;
use node::membership::level;
use node::raft_peers::{Groups, MeshPeers};
use protocol::Lane;
use raft::{ENV_GROUP, GroupClass, GroupConfig, RaftGroup, Wal, WalConfig};
use repr::NodeId;
use repr::error::ErrorKind;
use state::command::Command;
use state::state::FIRST_NODE;
use state::{Node, NodeOp, NodeStatus, Outcome, State};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::{PartFiles, StorageConfig};
use web::serving::StartupStatus;

/// Pause between attempts to reach ENV.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// Interval between messages about a search without success.
const SAY_EVERY: Duration = Duration::from_secs(5);

/// The memory assumed for sizing the cache if the machine's memory is unknown.
const UNKNOWN_MEMORY_BYTES: u64 = 4 << 30;

/// Time for another node to answer a ping.
const LOST_WITHIN: Duration = Duration::from_secs(1);

/// The addresses, version and location that this node announces to the others.
pub(super) struct NodeAnnouncement {
    pub gateway: Gateway,
    pub mesh_addr: String,
    pub sql_addr: String,
    pub http_addr: String,
    pub version: String,
    pub location: Location,
}

fn storage_config(config: &Config, open_files: usize) -> Result<StorageConfig> {
    let limit = config
        .memory_limit_bytes()
        .or_else(|| node::replica::memory::default_limit(&host::Memory::of_this_machine()));
    let default = StorageConfig::for_memory(limit.unwrap_or(UNKNOWN_MEMORY_BYTES));
    let [cache, tail, everywhere] = config.storage_bytes()?;
    Ok(StorageConfig {
        cache_bytes: cache.unwrap_or(default.cache_bytes),
        tail_bytes: tail.map_or(default.tail_bytes, |bytes| bytes as usize),
        everywhere_bytes: everywhere.unwrap_or(default.everywhere_bytes),
        open_files,
        interrupt: || plan::effort::current().map_or(Ok(()), |interrupt| interrupt.check()),
        ..default
    })
}

/// Opens the log and starts this node's membership in ENV.
pub(super) async fn open(
    config: &Config,
    host: &Host,
    serving: &StartupStatus,
    member: &Member,
    (transport, groups): (&Arc<dyn Transport>, &Groups),
    open_parts: usize,
) -> Result<(Arc<Wal>, Arc<Env>)> {
    let data_dir = &member.data_dir;
    serving.works(|| "reading the log".to_owned());
    let wal = open_wal(host, member).await?;
    let mut group = GroupConfig::new(
        ENV_GROUP,
        data_dir.identity().node,
        GroupClass::Env,
        data_dir.snapshots().join("env"),
    );
    group.election = election(config);
    for (node, peer) in &member.peers.nodes {
        if *node != transport.node() {
            transport.set_peer(*node, &peer.address);
        }
    }
    let files = PartFiles::open(host, data_dir.parts(), storage_config(config, open_parts)?)
        .context("cannot open the directory of parts")?;
    let (machine, state, storage) = Machine::new(&files, host);
    let notes = machine.notes();
    let group = group.scaled_to(files.config().tail_bytes);
    let (restored, all) = (
        machine.restored(),
        snapshot_bytes(host, &group.snapshot_dir),
    );
    serving.works(move || {
        let restored = restored.load(Ordering::Relaxed);
        format!(
            "reading the snapshot of the tables, {} of {} MiB",
            restored >> 20,
            all >> 20
        )
    });
    let merge = merge(state, storage.clone(), host.clone());
    drop(host.spawn.spawn("merge", Box::pin(merge)));
    let peers = MeshPeers::new(Arc::clone(transport), storage.clone());
    let group =
        RaftGroup::start(group, host, Arc::clone(&wal), machine, peers, fatal_hook()).await?;
    groups.join(ENV_GROUP, group.responder());
    if let Some(voters) = &member.found_with {
        let voters = voters.iter().map(|(node, address)| {
            let addr = address.clone();
            (node.0, raft::Member { addr })
        });
        group.found(voters.collect()).await?;
    }
    let env = Env::new(
        group,
        storage,
        files,
        notes,
        host.clone(),
        Arc::clone(transport),
    );
    Ok((wal, env))
}

/// Size of the newest snapshot in a directory, for progress messages.
fn snapshot_bytes(host: &Host, dir: &Path) -> u64 {
    let bytes = || {
        let names = host.disk.list(dir)?;
        match names.last() {
            Some(newest) => host.disk.open(&dir.join(newest), OpenMode::Read)?.len(),
            None => Ok(0),
        }
    };
    // Errors are ignored here: they will be reported when the snapshot is read.
    bytes().unwrap_or(0)
}

async fn open_wal(host: &Host, member: &Member) -> Result<Arc<Wal>> {
    let config = WalConfig {
        expected: member.data_dir.identity().formed,
        ..WalConfig::new(member.data_dir.wal())
    };
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let opener = host.clone();
    // Reading the log may take long, so it must not block a thread of the runtime.
    let open = move || {
        let _ = sender.send(Wal::open(&opener, config, fatal_hook()));
    };
    host.spawn.spawn_blocking("wal-open", Box::new(open));
    Ok(receiver.await.context("opening the log")??)
}

/// The part of a start after this node's membership in ENV has begun.
pub(super) struct NodeAnnouncer<'a> {
    pub env: &'a Arc<Env>,
    pub host: &'a Host,
    pub serving: &'a StartupStatus,
    pub keys: &'a KeyManager,
}

impl NodeAnnouncer<'_> {
    /// Waits for ENV, initializes the environment if this is its first start, and announces this
    /// start of the node.
    pub async fn run(&self, member: &mut Member, place: NodeAnnouncement) -> Result<()> {
        let NodeAnnouncer {
            env, host, serving, ..
        } = *self;
        let applying = Arc::clone(env);
        serving.works(move || {
            let progress = applying.group().progress();
            let [applied, all] = [progress.applied, progress.last].map(Option::unwrap_or_default);
            format!("applying the log, entry {applied} of {all}")
        });
        self.await_leader().await;
        if !env.storage().view().initialized() {
            self.initialize(member).await?;
        }
        check_environment(&env.storage().view(), member)?;
        if member.authority.is_some() {
            self.admit_founders(member).await?;
        }
        let NodeAnnouncement {
            gateway,
            mesh_addr,
            sql_addr,
            http_addr,
            version,
            location,
        } = place;
        await_admission(env, gateway.node).await?;
        self.propose(&Command::GatewayStarted { gateway }).await?;
        // A node gets replicas as soon as it has started, so its zone comes first.
        if let Some(locate) = location.due(&env.storage().view()) {
            accepted(self.propose(&locate).await?)?;
        }
        let started = NodeOp::Started {
            node: gateway.node,
            incarnation: gateway.incarnation,
            mesh_addr,
            sql_addr,
            http_addr,
            version,
        };
        accepted(self.propose(&Command::Node(started)).await?)?;
        // Must be done before this node serves: statements of a new environment should not run at
        // an older level.
        if let Some(raise) = level::due(&env.storage().view()) {
            self.propose(&raise).await?;
        }
        // Nodes should be able to join from the beginning on.
        self.keys.work().await;
        certificate::await_authority(env, self.keys, host).await;
        if member.data_dir.identity().recovered {
            self.remove_the_lost().await?;
            member.data_dir.forget_recovery(host)?;
        }
        // From here on writes are acknowledged. If the log is missing at a later start, the
        // directory must not be initialized again.
        member.data_dir.mark_formed(host)?;
        Ok(())
    }

    /// Waits until a quorum can be reached, for as long as that takes: before that, this node can
    /// do nothing useful.
    async fn await_leader(&self) {
        let NodeAnnouncer {
            env, host, serving, ..
        } = *self;
        let began = host.clock.now();
        let mut asked: Option<Duration> = None;
        while let Err(error) = env.read_index().await {
            let waited = host.clock.now().since(began);
            // Also done the first time: a removed node learns that it was removed only by asking.
            if asked.is_none_or(|asked| waited > asked + SAY_EVERY) {
                asked = Some(waited);
                let silent = unreachable_members(env, host).await;
                serving.waits(&known_nodes(env, &silent));
                let others = silent.into_values().collect::<Vec<_>>().join("; ");
                let reason = error.detail.as_deref().unwrap_or_default();
                let waited_s = waited.as_secs();
                if others.is_empty() {
                    tracing::warn!(
                        waited_s,
                        reason,
                        "waiting for an election, or for this node to catch up on the environment's log"
                    );
                } else {
                    tracing::warn!(
                        waited_s,
                        reason,
                        others,
                        "waiting for a majority of the environment's voters. If the nodes' addresses have changed, set --join to the current address of one of them"
                    );
                }
            }
            host.clock.sleep(LOOK_AGAIN).await;
        }
    }

    /// Proposes the first entry. Each founder does; only the first one takes effect.
    async fn initialize(&self, member: &Member) -> Result<()> {
        let identity = member.data_dir.identity();
        if identity.formed {
            bail!(
                "{} belongs to environment {}, which has been in use, but its log and snapshots contain no data: acknowledged writes would be lost. {REPAIR}",
                member.data_dir.path().display(),
                identity.environment
            );
        }
        let mut superusers = vec!["clusterd".to_owned()];
        superusers.extend(os_user().filter(|user| user != "clusterd"));
        let init = Command::Init {
            environment: identity.environment_id(),
            generation: identity.generation,
            wall_us: self.env.wall_us(),
            superusers,
        };
        self.propose(&init).await.map(drop)
    }

    /// Admits the nodes that the founding node has certified. The authority follows when the
    /// environment has a key for secrets ([`KeyManager`]).
    async fn admit_founders(&self, member: &Member) -> Result<()> {
        for (node, peer) in &member.peers.nodes {
            if self
                .env
                .storage()
                .view()
                .members()
                .nodes()
                .contains_key(node)
            {
                continue;
            }
            let admit = NodeOp::Admit {
                node: *node,
                public_key: peer.public_key.clone(),
                mesh_addr: peer.address.clone(),
                token_hash: None,
                wall_us: self.env.wall_us(),
            };
            accepted(self.propose(&Command::Node(admit)).await?)?;
        }
        Ok(())
    }

    /// After a recovery, removes the other nodes, which are permanently lost. The mesh already
    /// refuses nodes of the old generation or of another recovery.
    async fn remove_the_lost(&self) -> Result<()> {
        let own = self.env.node();
        // This node may have been draining, but one active node has to remain.
        let stay = NodeOp::SetStatus {
            node: own,
            status: NodeStatus::Active,
        };
        accepted(self.propose(&Command::Node(stay)).await?)?;
        let state = self.env.storage().view();
        let others = state
            .members()
            .nodes()
            .values()
            .filter(|node| node.id != own);
        let lost: Vec<_> = others
            .filter(|node| node.status != NodeStatus::Removed)
            .collect();
        ping_lost_nodes(self.env, self.host, &lost).await;
        for lost in lost {
            tracing::warn!(node = %lost.id, "removing a lost node from the environment");
            let remove = NodeOp::SetStatus {
                node: lost.id,
                status: NodeStatus::Removed,
            };
            accepted(self.propose(&Command::Node(remove)).await?)?;
        }
        Ok(())
    }

    /// Proposes a command until it is known to be committed. Commands of a start may be committed
    /// twice.
    async fn propose(&self, command: &Command) -> Result<Vec<Outcome>> {
        loop {
            let error = match self.env.propose(command).await {
                Ok(outcomes) => return Ok(outcomes),
                Err(error) => error,
            };
            let transient = matches!(
                error.kind(),
                ErrorKind::Unreachable | ErrorKind::UnknownOutcome
            );
            if !transient {
                let detail = error.detail.clone().unwrap_or_default();
                return Err(anyhow!("{error}: {detail}"));
            }
            self.await_leader().await;
        }
    }
}

/// The other members that cannot be reached, with the reasons.
async fn unreachable_members(env: &Env, host: &Host) -> BTreeMap<NodeId, String> {
    let members = env.group().status().borrow().members.clone();
    let others = members.into_keys().map(NodeId);
    let asks = others.filter(|id| *id != env.node()).map(|id| async move {
        let (transport, clock) = (env.transport(), &*host.clock);
        let asked = mesh::ping(&**transport, clock, id, Lane::Control, LOST_WITHIN).await;
        match asked {
            // A node that refuses the request is reachable.
            Ok(_) | Err(CallError::Refused { .. }) => None,
            Err(error) => Some((id, error.to_string())),
        }
    });
    let failures = futures::future::join_all(asks).await;
    failures.into_iter().flatten().collect()
}

/// The nodes that this one knows, for users who connect while it waits for a majority.
fn known_nodes(env: &Env, silent: &BTreeMap<NodeId, String>) -> String {
    let state = env.storage().view();
    let nodes = state.members().nodes().values();
    let present = nodes.filter(|node| node.status != NodeStatus::Removed);
    let mut rows = vec![
        ["id", "mesh_addr", "sql_addr", "reachable"]
            .map(str::to_owned)
            .to_vec(),
    ];
    rows.extend(present.map(|node| {
        let reachable = silent.get(&node.id).map_or("t", |_| "f").to_owned();
        vec![
            node.id.0.to_string(),
            node.mesh_addr.clone(),
            node.sql_addr.clone(),
            reachable,
        ]
    }));
    let waits = format!(
        "node {} waits for a majority of the environment's voters",
        env.node().0
    );
    match rows.len() {
        1 => waits,
        _ => format!(
            "{waits}. It knows these nodes:\n{}",
            table(&rows).trim_end()
        ),
    }
}

fn check_environment(state: &State, member: &Member) -> Result<()> {
    let identity = member.data_dir.identity();
    if state.environment() == identity.environment_id() {
        return Ok(());
    }
    bail!(
        "{} holds the log of environment {:032x} but says it belongs to {}: files of two environments are mixed. {REPAIR}",
        member.data_dir.path().display(),
        state.environment(),
        identity.environment
    )
}

/// Pings nodes that should be lost. If one is still running, it learns that it is no longer part of
/// this environment, and the log shows that.
async fn ping_lost_nodes(env: &Env, host: &Host, lost: &[&Arc<Node>]) {
    let asks = lost.iter().map(|node| async move {
        let (transport, clock) = (env.transport(), &*host.clock);
        let asked = mesh::ping(&**transport, clock, node.id, Lane::Control, LOST_WITHIN).await;
        if let Err(CallError::Rejected { reason, .. }) = asked {
            tracing::warn!(node = %node.id, reason, "a node that should be lost is still running");
        }
    });
    futures::future::join_all(asks).await;
}

/// Waits until this node has been admitted. The founding node stores the nodes that it has
/// certified in ENV before it starts itself; the other founders may get here earlier. None of them
/// continues until all are nodes of the environment, because after that ENV admits no node without
/// a token.
async fn await_admission(env: &Env, node: NodeId) -> Result<()> {
    let admitted = |state: &State| {
        let founder = state.members().nodes().get(&FIRST_NODE);
        let formed = node == FIRST_NODE || founder.is_some_and(|node| node.incarnation > 0);
        formed && state.members().nodes().contains_key(&node)
    };
    let mut applied = env.storage().watch_applied();
    while !admitted(&env.storage().view()) {
        applied.changed().await.context("waiting to be admitted")?;
    }
    Ok(())
}

/// Returns an error if the environment has refused this node.
fn accepted(outcomes: Vec<Outcome>) -> Result<()> {
    for outcome in outcomes {
        if let Outcome::Invalid { reason } = outcome {
            bail!("the environment refuses this node: {reason}");
        }
    }
    Ok(())
}

/// The name of the user who runs the process. Services, containers and cron do not set USER; in
/// some containers the system knows no name.
fn os_user() -> Option<String> {
    let of_system = whoami::username().ok();
    let names = ["USER", "LOGNAME"].into_iter();
    let of_environment = names.filter_map(|name| std::env::var(name).ok());
    let mut names = of_system.into_iter().chain(of_environment);
    names.find(|name| !name.is_empty())
}
