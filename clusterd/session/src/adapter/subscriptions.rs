//! The state that the subscribers of a node share: streams of changes, the results of equal runs,
//! and the limits that keep one subscriber from delaying the others. `executor::subscribe` uses it.

mod router;
mod stream;

use crate::adapter::Adapter;
use crate::task::OwnedTask;
use crate::weak_map::WeakMap;
use batch_executor::KeyRange;
use catalog::Catalog;
use host::Host;
use host::metrics::{IntCounter, IntGauge, counter, counter_vec, gauge};
use plan::memory::Reservation;
use repr::error::Result;
use repr::{Diff, Row, SqlError, SqlState, Timestamp};
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, Semaphore};

pub use stream::{Stream, Watch};

/// The rate at which the connections of a node without changes are told of progress.
const IDLE_TURNS_PER_SECOND: u64 = 2_000;
/// A shorter pause is left out, so that a few connections hear of every commit.
const IDLE_PAUSE_MIN: Duration = Duration::from_millis(10);
/// Requests to start subscriptions that are admitted in one round of the scheduler.
const STARTS_PER_ROUND: usize = 4;
const LONG_RUN_TURN: Duration = Duration::from_millis(250);
const START_BACKLOG_MAX: Duration = Duration::from_secs(10);

/// Identifies something that subscribers share. A collision would show one user the rows of
/// another, so the hash is a cryptographic one.
pub type Digest = [u8; 32];

pub fn digest(value: &impl Serialize) -> Digest {
    Sha256::digest(repr::codec::encode(0, value)).into()
}

/// The changes of a query's result from before `first` through `last`.
pub struct Step {
    pub first: Timestamp,
    pub last: Timestamp,
    pub changes: Vec<(Row, Diff)>,
    /// For each input, the ranges on which the result depends afterwards.
    pub ranges: Vec<Arc<[KeyRange]>>,
    /// The time at which the result may change although no row does.
    pub valid_until: Option<Timestamp>,
    /// The rows of the query's summary, or else of the query, if they are few and were costly to compute.
    pub kept: Option<Arc<Vec<(Row, Diff)>>>,
    pub memory: Option<Reservation>,
}

/// The last step of the subscribers with one plan and equal parameters. It is locked during a run.
pub type SharedStep = Mutex<Option<Arc<Step>>>;

pub struct SharedSubscriptions {
    streams: WeakMap<Digest, Stream>,
    steps: WeakMap<Digest, SharedStep>,
    /// By role. The number of references is that of the role's dataflows.
    dataflows: WeakMap<String, ()>,
    connections: Arc<()>,
    long_runs: Arc<Semaphore>,
    starts: Semaphore,
    /// Notified when all subscribers have to look at the catalog, without waiting for their turns.
    urgent_change: Notify,
    pub metrics: SubscriptionMetrics,
}

pub struct SubscriptionMetrics {
    pub starts: IntCounter,
    pub deltas: IntCounter,
    pub refreshes: IntCounter,
    pub shared: IntGauge,
    pub bridges: IntCounter,
    dataflows: IntGauge,
}

impl Default for SharedSubscriptions {
    fn default() -> Self {
        let runs = counter_vec(
            "clusterd_subscription_runs_total",
            "Runs of the queries of shared subscriptions.",
            &["method"],
        );
        let [starts, deltas, refreshes] =
            ["start", "delta", "refresh"].map(|method| runs.with_label_values(&[method]));
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        SharedSubscriptions {
            streams: WeakMap::default(),
            steps: WeakMap::default(),
            dataflows: WeakMap::default(),
            connections: Arc::default(),
            long_runs: Arc::new(Semaphore::new(cores.div_ceil(2))),
            starts: Semaphore::new(STARTS_PER_ROUND),
            urgent_change: Notify::new(),
            metrics: SubscriptionMetrics {
                starts,
                deltas,
                refreshes,
                bridges: counter(
                    "clusterd_subscription_bridges_total",
                    "Dataflows that a SUBSCRIBE has started because it could not follow the streams of this node.",
                ),
                shared: gauge(
                    "clusterd_shared_subscriptions",
                    "Subscriptions that follow the streams of this node.",
                ),
                dataflows: gauge(
                    "clusterd_subscription_dataflows",
                    "Dataflows that compute the query of a subscription of this node.",
                ),
            },
        }
    }
}

impl SharedSubscriptions {
    pub fn shared_step(&self, key: Digest) -> Arc<SharedStep> {
        self.steps.get_or_insert(key, |_| true, SharedStep::default)
    }

    /// # Errors
    /// 53400 if the role has `max` dataflows already.
    pub fn dataflow_permit(&self, role: &str, max: Option<usize>) -> Result<DataflowPermit> {
        let count = self
            .dataflows
            .get_or_insert(role.to_owned(), |_| true, || ());
        if let Some(max) = max.filter(|max| Arc::strong_count(&count) > *max) {
            let message = format!(
                "the subscription needs a dataflow of its own, and role \"{role}\" may have only {max}"
            );
            let hint =
                "Subscribe to a materialized view, add an index, or raise clusterd.dataflows_max.";
            return Err(
                SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message).with_hint(hint),
            );
        }
        self.metrics.dataflows.inc();
        Ok(DataflowPermit {
            _count: count,
            gauge: self.metrics.dataflows.clone(),
        })
    }

    /// Long runs start in turns, so that a burst of them leaves cores to short ones. A turn ends
    /// when the result is dropped, or after `LONG_RUN_TURN`, so that no run keeps the others
    /// waiting.
    pub async fn long_run_turn(&self, host: &Host) -> OwnedTask<()> {
        let permit = Arc::clone(&self.long_runs).acquire_owned().await;
        let clock = Arc::clone(&host.clock);
        let turn = async move {
            clock.sleep(LONG_RUN_TURN).await;
            drop(permit);
        };
        OwnedTask::spawn(host, "long-run-turn", Box::pin(turn))
    }

    /// Lets the tasks that are ready run first. So the changes of running subscriptions do not wait
    /// behind thousands of clients that connect at once.
    ///
    /// # Errors
    /// 53300 if the backlog is too long.
    pub async fn start_turn(&self, host: &Host) -> Result<()> {
        let Some(_permit) =
            host::within(&*host.clock, START_BACKLOG_MAX, self.starts.acquire()).await
        else {
            return Err(SqlError::new(
                SqlState::TOO_MANY_CONNECTIONS,
                "too many subscriptions are being started",
            )
            .with_hint("Try again in a few seconds."));
        };
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Revoked rows must leave pages at once, and a switch has to be followed before the next one.
    pub(crate) fn follow_catalog(&self, old: &Catalog, new: &Catalog) {
        if old.grants.changed_at() != new.grants.changed_at()
            || old.replacements.switches != new.replacements.switches
        {
            self.urgent_change.notify_waiters();
        }
    }

    pub fn idle_turns(&self) -> IdleTurns {
        IdleTurns(Arc::clone(&self.connections))
    }
}

/// Counts a dataflow towards the limit of its role.
pub struct DataflowPermit {
    _count: Arc<()>,
    gauge: IntGauge,
}

impl Drop for DataflowPermit {
    fn drop(&mut self) {
        self.gauge.dec();
    }
}

/// A connection's share of the progress messages. The number of references is that of the
/// connections.
pub struct IdleTurns(Arc<()>);

impl IdleTurns {
    /// Waits for the connection's next turn. The pause varies, so that connections spread out.
    pub async fn next(&self, adapter: &Adapter) {
        let host = adapter.host();
        let mean_us = Arc::strong_count(&self.0) as u64 * 1_000_000 / IDLE_TURNS_PER_SECOND;
        if Duration::from_micros(mean_us) >= IDLE_PAUSE_MIN {
            let pause = Duration::from_micros(mean_us / 2 + host.rng.below(mean_us));
            host::within(
                &*host.clock,
                pause,
                adapter.subscriptions().urgent_change.notified(),
            )
            .await;
        }
    }
}
