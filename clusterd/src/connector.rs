//! Sources that follow other systems.
//!
//! The node that leads a source's CLUSTER runs it: [`run`] starts and stops the runners as
//! leadership and the catalog say. The crate `connect` does the work of a runner,
//! `connector/target.rs` gives it the tables, and `connector/report.rs` shows what it does. A runner
//! that goes on after its node has lost the CLUSTER does no harm: its successor has claimed the
//! source.
//!
//! Runners have threads of their own, so that decoding does not delay sessions or Raft.

mod report;
mod target;

use crate::adapter::Adapter;
use crate::env::RUNNER_SESSIONS_FROM;
use crate::error::SqlError;
use crate::upstream::{self, RunnerId};
use connect::postgres::{Source, Upstream, drop_slot};
use connect::{Ended, State as Stage, Status, StatusSender, Target};
use host::{Spawn, TaskHandle, TokioSpawn};
use planner::statement::postgres_source;
use protocol::compute::Epoch;
use report::Report;
use repr::GlobalId;
use state::State;
use state::catalog::external::External;
use state::catalog::{Item, ItemKind};
use state::command::Session;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use target::Tables;
use tokio::runtime::Runtime;

/// How often a node looks whether it leads the CLUSTER of a source, and whether runners have ended.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The pause before a runner ends that could not begin, and between attempts to drop a slot.
const TRY_AGAIN: Duration = Duration::from_secs(10);
/// Attempts to drop the slot of a dropped source: an hour of them.
const DROP_ATTEMPTS: usize = 360;
/// The changes of one upstream transaction may use the node's memory limit divided by this. They
/// exist up to three times while they are committed.
const TRANSACTION_PART: u64 = 12;

/// A running source.
struct Runner {
    made_for: MadeFor,
    /// The server and the slot, which the catalog no longer knows when the source is dropped.
    slot: Option<(Upstream, String)>,
    task: TaskHandle,
}

/// What a runner was started for. If any of it changes, the source needs another runner.
#[derive(Clone, Debug, PartialEq)]
struct MadeFor {
    epoch: Epoch,
    /// With its database and schema.
    name: String,
    copies: BTreeMap<GlobalId, u64>,
    /// The connection and its secrets.
    externals: Vec<Arc<External>>,
}

impl MadeFor {
    /// `None` if the source is not to run on this node.
    fn of(adapter: &Adapter, state: &State, item: &Item) -> Option<MadeFor> {
        let catalog = state.catalog();
        let ItemKind::Source(source) = &item.kind else {
            return None;
        };
        let connection = catalog.externals.get(postgres_source(item)?.connection)?;
        let epoch = adapter.clusters.led_epoch(source.cluster)?;
        let secrets = connection
            .secrets()
            .filter_map(|id| catalog.externals.get(id));
        let schema = catalog.schemas.get(&item.schema)?;
        let database = catalog.databases.get(&schema.database)?;
        Some(MadeFor {
            epoch,
            name: format!("{}.{}.{}", database.name, schema.name, item.name),
            copies: upstream::copies(catalog, item.id),
            externals: secrets.chain([connection]).cloned().collect(),
        })
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The runners of a node.
struct Runners {
    adapter: Arc<Adapter>,
    running: BTreeMap<GlobalId, Runner>,
    /// Made for the first runner.
    threads: Option<Runtime>,
    next_session: u64,
}

impl Drop for Runners {
    fn drop(&mut self) {
        // Dropping a runtime waits for its threads, which a task must not do.
        if let Some(threads) = self.threads.take() {
            threads.shutdown_background();
        }
    }
}

/// Runs the sources of the CLUSTERs that this node leads, until it stops.
pub async fn run(adapter: Arc<Adapter>) {
    let mut runners = Runners {
        adapter: Arc::clone(&adapter),
        running: BTreeMap::new(),
        threads: None,
        next_session: RUNNER_SESSIONS_FROM,
    };
    let mut stopping = adapter.stopping.clone();
    let storage = adapter.env.storage();
    let (_, mut catalog) = storage.listen_for(|changes| changes.catalog_changed);
    loop {
        let has_sources = runners.follow(&storage.view());
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => return,
            () = catalog.wait() => drop(catalog.drain()),
            () = adapter.host.clock.sleep(LOOK_EVERY), if has_sources => {}
        }
    }
}

impl Runners {
    /// Starts and stops runners. Returns whether any node has a source to run.
    fn follow(&mut self, state: &State) -> bool {
        let (adapter, catalog) = (Arc::clone(&self.adapter), state.catalog());
        let sources = || catalog.items.sources();
        let mut wanted: BTreeMap<GlobalId, (&Arc<Item>, MadeFor)> = sources()
            .filter_map(|item| Some((item.id, (item, MadeFor::of(&adapter, state, item)?))))
            .collect();
        self.running.retain(|id, runner| {
            if catalog.item(*id).is_none()
                && let Some((upstream, slot)) = runner.slot.take()
            {
                forget_slot(&adapter, upstream, slot);
            }
            let is_wanted = wanted
                .get(id)
                .is_some_and(|(_, now)| *now == runner.made_for);
            is_wanted && !runner.task.is_finished()
        });
        wanted.retain(|id, _| !self.running.contains_key(id));
        for (item, made_for) in wanted.into_values() {
            if let Err(error) = self.start(state, item, made_for) {
                tracing::error!(%error, "cannot start the threads of sources");
            }
        }
        sources().any(|item| postgres_source(item).is_some())
    }

    fn start(&mut self, state: &State, item: &Item, made_for: MadeFor) -> std::io::Result<()> {
        let spawn = self.spawner()?;
        let adapter = &self.adapter;
        let mut source = upstream::source(adapter.outside(state), item);
        if let Ok(Source { limits, .. }) = &mut source {
            let part = adapter.clusters.memory_limit_bytes() / TRANSACTION_PART;
            let part = usize::try_from(part).unwrap_or(usize::MAX);
            limits.transaction_bytes_max = limits.transaction_bytes_max.min(part);
        }
        let id = RunnerId {
            era: RunnerId::era_of(state),
            epoch: made_for.epoch,
            session: Session {
                gateway: adapter.gateway,
                number: self.next_session,
            },
        };
        self.next_session = id.copy_session().number + 1;
        let status = StatusSender::new(Status::default());
        let tables = Tables::new(adapter, item, &made_for, id, status.subscribe());
        let slot = source.as_ref().ok();
        let slot = slot.map(|source| (source.upstream.clone(), source.slot.clone()));
        let work = work(Arc::clone(adapter), source, Arc::new(tables), status);
        let runner = Runner {
            made_for,
            slot,
            task: spawn.spawn("source", Box::pin(work)),
        };
        self.running.insert(item.id, runner);
        Ok(())
    }

    fn spawner(&mut self) -> std::io::Result<TokioSpawn> {
        let threads = match &mut self.threads {
            Some(threads) => threads,
            None => {
                let processors = std::thread::available_parallelism().map_or(1, usize::from);
                let count = self.adapter.config.connector_threads;
                let threads = tokio::runtime::Builder::new_multi_thread()
                    .enable_all()
                    .thread_name("connector")
                    .worker_threads(count.map_or(processors.div_ceil(4), |count| count as usize))
                    .thread_stack_size(host::STACK_BYTES)
                    .build()?;
                self.threads.insert(threads)
            }
        };
        Ok(TokioSpawn::on(threads.handle().clone()))
    }
}

/// One run of a source. When it returns, another one is started.
async fn work(
    adapter: Arc<Adapter>,
    source: Result<Source, SqlError>,
    tables: Arc<Tables>,
    status: StatusSender,
) {
    let clock = Arc::clone(&adapter.host.clock);
    let report = Report::new(&tables, status.subscribe(), Arc::clone(&clock));
    let run = async {
        let source = match source {
            Ok(source) => source,
            // This node may not have the key of a secret yet.
            Err(error) => {
                status.send_modify(|status| {
                    status.state = Stage::Stalled;
                    status.error = Some(error.message);
                    status.hint = error.hint;
                    status.behind_since_us = Some(clock.wall_us());
                });
                // The next run tries again.
                let _ = tables.claim().await;
                return clock.sleep(TRY_AGAIN).await;
            }
        };
        let target = Arc::clone(&tables) as Arc<dyn Target>;
        match connect::run(Arc::new(source), target, Arc::clone(&clock), status.clone()).await {
            Ended::Deposed => {}
            // Until the catalog or the leader changes.
            Ended::Idle | Ended::Failed(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        () = report.run() => {}
        () = run => {}
    }
}

/// Makes sure that the slot of a dropped source goes. The session that has dropped it tries first,
/// but only once.
fn forget_slot(adapter: &Adapter, upstream: Upstream, slot: String) {
    let clock = Arc::clone(&adapter.host.clock);
    let forget = async move {
        for _ in 0..DROP_ATTEMPTS {
            clock.sleep(TRY_AGAIN).await;
            if drop_slot(&upstream, &slot, &clock).await.is_ok() {
                return;
            }
        }
        tracing::error!(
            slot,
            "cannot drop the replication slot of a dropped source: drop it upstream"
        );
    };
    drop(adapter.host.spawn.spawn("drop-slot", Box::pin(forget)));
}
