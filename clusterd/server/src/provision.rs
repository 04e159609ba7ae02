//! Runs crate `provisioner` while this node leads ENV.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use config::{Config, OrchestratorKind};
use host::BoxFuture;
use orchestrator::Orchestrator;
use orchestrator::process::ProcessOrchestrator;
use parking_lot::Mutex;
use provisioner::{Health, Leader, Provisioner};
use repr::NodeId;
use repr::error::Result;
use session::adapter::{Adapter, SessionStart};
use session::login::Proof;
use state::{Command, State};

use crate::passwords::first_superuser;

/// A round follows each change of nodes or replicas. These are the longest pauses without one:
/// while something is pending or a node is silent, and otherwise.
const PENDING_EVERY: Duration = Duration::from_secs(2);
const IDLE_EVERY: Duration = Duration::from_secs(10);

pub(super) fn open_orchestrator(
    config: &Config,
    environment: u128,
) -> anyhow::Result<Option<Arc<dyn Orchestrator>>> {
    Ok(match config.orchestrator {
        OrchestratorKind::None => None,
        OrchestratorKind::Process => Some(Arc::new(process_orchestrator(config, environment)?)),
        OrchestratorKind::Kubernetes => {
            let labels = config
                .orchestrator_label
                .iter()
                .filter_map(|label| label.split_once('='));
            let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
            Some(Arc::new(kubernetes::Kubernetes::new(
                environment,
                labels.collect(),
            )?))
        }
    })
}

fn process_orchestrator(config: &Config, environment: u128) -> anyhow::Result<ProcessOrchestrator> {
    let beside = config
        .data_dir
        .canonicalize()?
        .with_file_name("clusterd-pool");
    let dir = config.orchestrator_dir.as_ref().unwrap_or(&beside);
    let ip = Some(config.mesh_addr.ip()).filter(|ip| !ip.is_unspecified());
    let mesh_addr = SocketAddr::new(ip.unwrap_or(Ipv4Addr::LOCALHOST.into()), 0);
    let args = vec![
        format!("--mesh-addr={mesh_addr}"),
        format!("--election={}", config.election),
        format!("--log-filter={}", config.log_filter),
    ];
    ProcessOrchestrator::new(
        &dir.join(format!("{environment:032x}")),
        args,
        config.announced_version(),
    )
    .with_context(|| format!("cannot use --orchestrator-dir {}", dir.display()))
}

pub(super) async fn run(adapter: Arc<Adapter>, orchestrator: Option<Arc<dyn Orchestrator>>) {
    let env = adapter.env();
    let host = adapter.host();
    let config = adapter.config();
    let leader = Arc::new(EnvLeader {
        adapter: Arc::clone(&adapter),
        drops: Arc::default(),
    });
    let mut provisioner = Provisioner::new(host.clone(), leader.clone(), orchestrator);
    let problems = host::metrics::gauge(
        "clusterd_pool_problems",
        "pool nodes that do not run, for a reason that SHOW CLUSTER REPLICAS gives",
    );
    let (mut last, mut is_pending) = (None, false);
    let (_, mut changes) = env
        .storage()
        .listen_for(|changes| changes.catalog_changed || changes.nodes_changed);
    loop {
        host::within(&*host.clock, PENDING_EVERY, changes.wait()).await;
        changes.drain();
        let state = env.storage().view();
        problems.set(
            state
                .members()
                .services()
                .values()
                .filter(|of| of.problem.is_some())
                .count() as i64,
        );
        let has_pool = || {
            state.catalog().sizes().any(|(_, of)| of.is_pooled)
                || state.members().pool_nodes().next().is_some()
        };
        if !env.group().is_leader() || !(config.has_orchestrator() || has_pool()) {
            last = None;
            continue;
        }
        let inputs = (
            state.catalog().clusters.clone(),
            Vec::from_iter(state.members().services().keys().copied()),
            Vec::from_iter(state.members().nodes().values().map(|node| node.status)),
        );
        drop(state);
        let pause = if is_pending || !leader.health().silent.is_empty() {
            PENDING_EVERY
        } else {
            IDLE_EVERY
        };
        if last
            .as_ref()
            .is_some_and(|(at, seen)| *seen == inputs && host.clock.now().since(*at) < pause)
        {
            continue;
        }
        is_pending = provisioner.round().await.unwrap_or_else(|error| {
            tracing::debug!(%error, "a round of provisioning has failed");
            true
        });
        last = Some((host.clock.now(), inputs));
    }
}

struct EnvLeader {
    adapter: Arc<Adapter>,
    drops: Arc<Mutex<DropProgress>>,
}

#[derive(Clone, Default)]
struct DropProgress {
    node: Option<NodeId>,
    error: Option<String>,
}

impl Leader for EnvLeader {
    fn read(&self) -> BoxFuture<'_, Result<Arc<State>>> {
        let env = self.adapter.env();
        Box::pin(async { env.read_index().await.map(|()| env.storage().view()) })
    }

    fn health(&self) -> Health {
        let env = self.adapter.env();
        let host = self.adapter.host();
        let neighbours = self.adapter.neighbours();
        let DropProgress { node, error } = self.drops.lock().clone();
        let mut health = Health {
            answering: [env.node()].into(),
            dropping: node,
            drop_error: error,
            ..Health::default()
        };
        let (known, now) = (neighbours.known(), host.clock.now());
        let members = env.group().status().borrow().members.clone();
        for node in members
            .into_keys()
            .map(NodeId)
            .filter(|node| *node != env.node())
        {
            match known.get(&node).map_or(Some(now), |of| of.silent_since) {
                Some(since) => _ = health.silent.insert(node, now.since(since)),
                None => _ = health.answering.insert(node),
            }
        }
        health
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.adapter.env().propose_as_leader(&command).await })
    }

    fn drop_node(&self, node: NodeId) {
        // A leader that drains hands over its leadership, and its successor drops it.
        let env = self.adapter.env();
        if node == env.node() || !env.group().is_leader() {
            return;
        }
        self.drops.lock().node = Some(node);
        let (adapter, drops) = (Arc::clone(&self.adapter), Arc::clone(&self.drops));
        let task = async move {
            let error = drop_node(&adapter, node).await.err().map(|failure| {
                let lines = [
                    Some(&failure.message),
                    failure.detail.as_ref(),
                    failure.hint.as_ref(),
                ];
                Vec::from_iter(
                    lines
                        .into_iter()
                        .flatten()
                        .map(|line| line.trim_end_matches('.')),
                )
                .join(". ")
            });
            let mut drops = drops.lock();
            if error.is_some() && error != drops.error {
                tracing::warn!(error, "cannot remove a core node");
            }
            *drops = DropProgress { node: None, error };
        };
        drop(self.adapter.host().spawn.spawn("drop-node", Box::pin(task)));
    }
}

/// As a statement, so that it has the same checks and audit event as a user's.
async fn drop_node(adapter: &Arc<Adapter>, node: NodeId) -> Result<()> {
    let mut login = adapter.login().await?;
    login.proof = Proof::Node;
    let settings = [
        ("statement_timeout", "0"),
        ("default_transaction_read_only", "off"),
    ];
    let start = SessionStart {
        user: first_superuser(&login.catalog).to_owned(),
        database: login
            .catalog
            .databases
            .values()
            .next()
            .map(|of| of.name.clone()),
        settings: settings
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
        ..SessionStart::default()
    };
    let sql = format!("DROP NODE IF EXISTS {}", node.0);
    frontend::script::run_request(adapter, login, start, &sql)
        .await
        .map(drop)
}
