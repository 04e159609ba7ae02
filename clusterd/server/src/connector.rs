//! Sources and sinks that one node runs.
//!
//! [`run`] starts and stops runners as the catalog and the orders of CLUSTERs' leaders say
//! (`connector/order.rs`). The crate `connect` and those beside it do the work of a runner,
//! `connector/target.rs` gives it the tables, `connector/feed.rs` gives a sink its changes, and
//! `connector/report.rs` shows what it does. A runner that goes on after it was replaced does no
//! harm: its successor has claimed the connector.
//!
//! Runners have threads of their own, so that decoding does not delay sessions or Raft.

mod feed;
mod loads;
mod migration;
mod order;
mod pending;
mod report;
mod streaming;
mod table_rows;
mod target;

use catalog::external::External;
use catalog::session::Session;
use catalog::{Item, ItemKind, Origin, Sink};
use connect::postgres::{Upstream, drop_slot, show_retained_log};
use connect::{Connector, Ended, State as Stage, Status, StatusSender, Target};
use host::{Spawn, TaskHandle, TokioSpawn};
use node::env::RUNNER_SESSIONS_FROM;
use order::Order;
use report::Report;
use repr::error::Result;
use repr::{GlobalId, Level};
use session::adapter::Adapter;
use state::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use target::Tables;
use tokio::runtime::Runtime;
use tokio::sync::Notify;

/// The pause after a runner was deposed, so that a node with an old order does not claim without
/// end.
const START_AGAIN: Duration = Duration::from_millis(100);
/// The pause before a runner ends that could not begin, and between attempts to drop a slot.
const TRY_AGAIN: Duration = Duration::from_secs(10);
/// Attempts to drop the slot of a dropped source: an hour of them.
const DROP_ATTEMPTS: usize = 360;
/// The changes that a MySQL source cannot stage may use the node's memory limit divided by this.
const TRANSACTION_PART: u64 = 12;

/// A running source or sink.
struct Runner {
    made_for: RunnerSpec,
    /// The server and the slot, which the catalog no longer knows when the source is dropped.
    slot: Option<(Upstream, String)>,
    task: TaskHandle,
    has_ended: Arc<AtomicBool>,
}

/// The configuration with which a runner was started. If any of it changes, the source needs
/// another runner.
#[derive(Clone, Debug, PartialEq)]
struct RunnerSpec {
    order: Order,
    /// With its database and schema.
    name: String,
    copies: BTreeMap<GlobalId, u64>,
    /// For a source: its version, which a change of its tables raises.
    version: Option<u64>,
    /// The connector's connections and their secrets.
    externals: Vec<Arc<External>>,
    /// For a connector whose position depends on it.
    level: Option<Level>,
    sink: Option<Sink>,
    /// For a sink to PostgreSQL: the sources that must not follow its table.
    followers: Option<Vec<GlobalId>>,
}

impl RunnerSpec {
    /// `None` if the source is not to run on this node.
    fn of(adapter: &Adapter, state: &State, item: &Item) -> Option<RunnerSpec> {
        let catalog = state.catalog();
        let order = order::order(adapter, item).filter(|_| item.has_progress())?;
        let sink = item.sink();
        if sink.is_some_and(|sink| sink.options.is_paused) {
            return None;
        }
        let tables = connector_config::tables(catalog, item.id).map(|(table, _)| &**table);
        let used = tables.chain([item]).flat_map(|item| &item.depends_on);
        let mut externals: Vec<_> = used
            .filter_map(|id| catalog.externals.get(*id))
            .cloned()
            .collect();
        let secrets: Vec<GlobalId> = externals
            .iter()
            .flat_map(|connection| connection.secrets())
            .collect();
        externals.extend(
            secrets
                .into_iter()
                .filter_map(|id| catalog.externals.get(id))
                .cloned(),
        );
        let schema = catalog.schemas.get(&item.schema)?;
        let database = catalog.databases.get(&schema.database)?;
        let is_kafka = matches!(
            &item.kind,
            ItemKind::Source(source) if matches!(source.origin, Origin::Kafka(_))
        );
        let is_mirror = sink.is_some_and(Sink::is_mirror);
        let followers = catalog
            .items
            .sources()
            .filter(|source| matches!(source.origin(), Some(Origin::Postgres(_))));
        Some(RunnerSpec {
            sink: sink.cloned(),
            followers: is_mirror.then(|| followers.map(|source| source.id).collect()),
            order,
            name: format!("{}.{}.{}", database.name, schema.name, item.name),
            copies: connector_config::copies(catalog, item.id),
            version: item.origin().map(|_| item.version),
            externals,
            level: (is_kafka || sink.is_some()).then_some(catalog.level),
        })
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Where the runners of a node run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RunnerThreads {
    Own,
    /// Beside all other tasks: a simulation has only one thread.
    Shared,
}

/// The runners of a node.
struct Runners {
    adapter: Arc<Adapter>,
    running: BTreeMap<GlobalId, Runner>,
    runs_on: RunnerThreads,
    /// Made for the first runner.
    threads: Option<Runtime>,
    next_session: u64,
    /// Tells that a runner has ended.
    ended: Arc<Notify>,
}

impl Drop for Runners {
    fn drop(&mut self) {
        // Dropping a runtime waits for its threads, which a task must not do.
        if let Some(threads) = self.threads.take() {
            threads.shutdown_background();
        }
    }
}

/// Runs the connectors that this node is ordered to run, until it stops.
pub async fn run(adapter: Arc<Adapter>, runs_on: RunnerThreads) {
    let mut runners = Runners {
        adapter: Arc::clone(&adapter),
        running: BTreeMap::new(),
        runs_on,
        threads: None,
        next_session: RUNNER_SESSIONS_FROM,
        ended: Arc::default(),
    };
    let mut stopping = adapter.stopping().clone();
    let storage = adapter.env().storage();
    let (_, mut catalog) = storage.listen_for(|changes| changes.catalog_changed);
    let mut orders = order::Changes::new(&adapter);
    loop {
        let has_connectors = runners.follow(&storage.view());
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => return,
            () = catalog.wait() => drop(catalog.drain()),
            () = runners.ended.notified() => {}
            () = orders.wait(), if has_connectors => {}
        }
    }
}

impl Runners {
    /// Starts and stops runners. Returns whether any node has a connector to run.
    fn follow(&mut self, state: &State) -> bool {
        let (adapter, catalog) = (Arc::clone(&self.adapter), state.catalog());
        let sources = || catalog.items.sources();
        let mut wanted: BTreeMap<GlobalId, (&Arc<Item>, RunnerSpec)> = sources()
            .filter_map(|item| Some((item.id, (item, RunnerSpec::of(&adapter, state, item)?))))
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
            is_wanted && !runner.has_ended.load(Ordering::Acquire)
        });
        wanted.retain(|id, _| !self.running.contains_key(id));
        for (item, made_for) in wanted.into_values() {
            if let Err(error) = self.start(state, item, made_for) {
                tracing::error!(%error, "cannot start the threads of connectors");
            }
        }
        sources().any(|item| item.has_progress())
    }

    fn start(&mut self, state: &State, item: &Item, made_for: RunnerSpec) -> std::io::Result<()> {
        let spawn = self.spawner()?;
        let adapter = &self.adapter;
        let session = Session {
            gateway: adapter.gateway(),
            number: self.next_session,
        };
        let id = made_for.order.runner(state, session);
        self.next_session = id.copy_session().number + 1;
        let status = StatusSender::new(Status::default());
        let tables = Tables::new(adapter, item, &made_for, id, status.subscribe());
        let server = connector_config::postgres::server(adapter.upstream_context(state), item);
        let slot = server
            .ok()
            .zip(connector_config::postgres::slot(state, item));
        let end = End {
            has_ended: Arc::default(),
            ended: Arc::clone(&self.ended),
        };
        let has_ended = Arc::clone(&end.has_ended);
        let registered = adapter.runners().register(session, &status);
        let work = work(
            Arc::clone(adapter),
            connector(adapter, state, item),
            Arc::new(tables),
            status,
            slot.clone(),
        );
        let in_use = adapter.env().group().keep_in_use();
        let work = async move {
            let _guards = (end, registered, in_use);
            work.await;
        };
        let runner = Runner {
            made_for,
            slot,
            task: spawn.spawn("connector", Box::pin(work)),
            has_ended,
        };
        self.running.insert(item.id, runner);
        Ok(())
    }

    fn spawner(&mut self) -> std::io::Result<Arc<dyn Spawn>> {
        if self.runs_on == RunnerThreads::Shared {
            return Ok(Arc::clone(&self.adapter.host().spawn));
        }
        let threads = match &mut self.threads {
            Some(threads) => threads,
            None => {
                let processors = std::thread::available_parallelism().map_or(1, usize::from);
                let count = self.adapter.config().connector_threads;
                let threads = tokio::runtime::Builder::new_multi_thread()
                    .enable_all()
                    .thread_name("connector")
                    .worker_threads(count.map_or(processors.div_ceil(4), |count| count as usize))
                    .thread_stack_size(host::STACK_BYTES)
                    .build()?;
                self.threads.insert(threads)
            }
        };
        Ok(Arc::new(TokioSpawn::on(threads.handle().clone())))
    }
}

/// Tells of a runner's end, however it comes.
struct End {
    has_ended: Arc<AtomicBool>,
    ended: Arc<Notify>,
}

impl Drop for End {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Release);
        self.ended.notify_one();
    }
}

fn connector(adapter: &Arc<Adapter>, state: &State, item: &Item) -> Result<Arc<dyn Connector>> {
    let outside = adapter.upstream_context(state);
    match item.sink() {
        Some(sink) => connector_config::sink(
            outside,
            item,
            Arc::new(feed::SinkFeed::new(
                adapter,
                item.id,
                sink,
                state.catalog().level,
            )),
        ),
        None => {
            let part = adapter.clusters().memory_limit_bytes() / TRANSACTION_PART;
            let part = part.min(state::state::STAGED_BYTES_MAX);
            connector_config::source(outside, item, usize::try_from(part).unwrap_or(usize::MAX))
        }
    }
}

/// One run of a connector. When it returns, another one is started.
async fn work(
    adapter: Arc<Adapter>,
    connector: Result<Arc<dyn Connector>>,
    tables: Arc<Tables>,
    status: StatusSender,
    slot: Option<(Upstream, String)>,
) {
    let clock = Arc::clone(&adapter.host().clock);
    let report = Report::new(&tables, status.subscribe(), Arc::clone(&clock));
    let run = async {
        let connector = match connector {
            Ok(connector) => connector,
            // This node may not have the key of a secret yet.
            Err(error) => {
                status.send_modify(|status| {
                    status.state = Stage::Stalled;
                    status.error = Some(error.message.clone());
                    status.hint = error.hint.clone();
                    status.behind_since_us = Some(clock.wall_us());
                });
                // The next run tries again.
                let _ = tables.claim().await;
                return clock.sleep(TRY_AGAIN).await;
            }
        };
        let target = Arc::clone(&tables) as Arc<dyn Target>;
        let ended = connect::run(connector, target, Arc::clone(&clock), status.clone()).await;
        match (ended, slot) {
            (Ended::Deposed, _) => {}
            // The others last until the catalog or the leader changes.
            (Ended::Failed(_), Some((upstream, slot))) => {
                match show_retained_log(&upstream, &slot, &status, &clock).await {}
            }
            (Ended::Idle | Ended::Failed(_), _) => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        () = report.run() => {}
        () = run => {}
        never = tables.watch_upstream() => match never {},
    }
    tracing::info!(
        connector = tables.name(),
        "a runner has ended: it was replaced, lacks a secret, or does not know the outcome of a commit"
    );
    clock.sleep(START_AGAIN).await;
}

/// Makes sure that the slot of a dropped source goes. The session that has dropped it tries first,
/// but only once.
fn forget_slot(adapter: &Adapter, upstream: Upstream, slot: String) {
    let clock = Arc::clone(&adapter.host().clock);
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
    drop(adapter.host().spawn.spawn("drop-slot", Box::pin(forget)));
}
