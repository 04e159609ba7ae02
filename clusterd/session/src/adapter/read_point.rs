//! Read points: the snapshots at which strict statements read.
//!
//! Statements share requests for read points in rounds. A statement always joins the *next* round.
//! A round takes all waiting statements, requests a ReadIndex from ENV's leader, waits until the
//! local state has applied it, and gives all of them the same state. Nothing is cached, and a round
//! in progress admits no more statements: its index may be older than a commit that they have to
//! see. On a slow network rounds overlap, see [`node::env::pacing`].

use crate::adapter::Adapter;
use fault_injection::Bug;
use futures::stream::{FuturesUnordered, StreamExt};
use host::metrics::{BusyMeter, COUNT_BUCKETS, Histogram, SECONDS_BUCKETS, histogram};
use host::{BoxFuture, Instant};
use node::env::Env;
use node::env::outage::Outage;
use node::env::pacing::BatchPacer;
use parking_lot::Mutex;
use repr::error::Result;
use repr::{SqlError, SqlState, Timestamp};
use state::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// Maximum number of statements that wait for one round. Further ones are rejected (53300), so that
/// the queue is bounded.
const WAITING_MAX: usize = 100_000;

/// The snapshot at which a statement reads.
#[derive(Clone)]
pub struct ReadPoint {
    pub ts: Timestamp,
    /// The applied state: catalog and tables.
    pub state: Arc<State>,
    is_confirmed: bool,
}

impl ReadPoint {
    fn latest(env: &Env, is_confirmed: bool) -> ReadPoint {
        let state = env.storage().view();
        ReadPoint {
            ts: state.last_ts(),
            state,
            is_confirmed,
        }
    }

    /// Whether a quorum has confirmed that the snapshot contains everything that was acknowledged
    /// before it was requested.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    pub(crate) fn confirm_with(&mut self, other: &ReadPoint) {
        self.is_confirmed |= other.is_confirmed && other.ts <= self.ts;
    }
}

/// A read point that has been requested.
pub struct PendingReadPoint(oneshot::Receiver<Result<ReadPoint>>);

impl PendingReadPoint {
    /// The read point, if it has arrived.
    pub fn arrived(mut self) -> Option<ReadPoint> {
        self.0.try_recv().ok()?.ok()
    }
}

type Waiter = oneshot::Sender<Result<ReadPoint>>;

/// Combines the requests for read points of one node.
pub struct ReadPoints {
    waiting: Mutex<Vec<Waiter>>,
    arrived: Notify,
    env: Arc<Env>,
    outage: Outage,
    /// When the last successful round began.
    confirmed_at: Mutex<Option<Instant>>,
    batch_size: Histogram,
    round_seconds: Histogram,
}

impl ReadPoints {
    pub fn new(env: Arc<Env>) -> Arc<Self> {
        Arc::new(ReadPoints {
            waiting: Mutex::new(Vec::new()),
            arrived: Notify::new(),
            outage: Outage::new(Arc::clone(&env)),
            confirmed_at: Mutex::new(None),
            env,
            batch_size: histogram(
                "clusterd_read_point_batch_size",
                "Statements that shared one read point round.",
                COUNT_BUCKETS,
            ),
            round_seconds: histogram(
                "clusterd_read_point_round_seconds",
                "Time of one read point round.",
                SECONDS_BUCKETS,
            ),
        })
    }

    /// Returns a read point that is requested after this call began.
    pub async fn join(&self) -> Result<ReadPoint> {
        // A lone voter has nobody to ask, so a round would only add two task switches.
        if self.env.group().is_readable_alone() {
            self.batch_size.observe(1.0);
            self.round_seconds.observe(0.0);
            return Ok(ReadPoint::latest(&self.env, true));
        }
        let answer = self.request()?.0.await;
        answer.unwrap_or_else(|_| Err(SqlError::shutdown()))
    }

    /// Joins the next round without waiting for it.
    pub fn request(&self) -> Result<PendingReadPoint> {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        if waiting.len() >= WAITING_MAX {
            return Err(SqlError::new(
                SqlState::TOO_MANY_CONNECTIONS,
                "too many statements wait for a read point",
            ));
        }
        waiting.push(sender);
        if waiting.len() == 1 {
            self.arrived.notify_one();
        }
        Ok(PendingReadPoint(receiver))
    }

    /// Like [`ReadPoints::join`], but `None` during an [`Outage`].
    pub async fn join_unless_cut_off(&self) -> Result<Option<ReadPoint>> {
        self.outage.unless_ongoing(|| self.join()).await
    }

    /// When a round last found this node up to date.
    pub(crate) fn confirmed_at(&self) -> Option<Instant> {
        *self.confirmed_at.lock()
    }

    /// Runs the rounds. There is one such task per node, and it never ends.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        let meter = BusyMeter::named("read_points");
        Box::pin(async move {
            tokio::join!(meter.meter(self.serve()), self.outage.watch());
        })
    }

    async fn serve(&self) {
        let kept = StaleReadPoint::default();
        let (mut rounds, mut pacer) = (FuturesUnordered::new(), BatchPacer::default());
        loop {
            let delay = pacer.delay(&self.env, rounds.len());
            let may_begin = delay == Some(Duration::ZERO);
            tokio::select! {
                biased;
                Some(()) = rounds.next() => {}
                () = self.arrived.notified(), if may_begin => {
                    if rounds.is_empty() && self.env.long_round_trip().is_none() {
                        // The set wakes its task once more after each poll, which can cost a
                        // switch of threads.
                        self.round(&kept).await;
                    } else {
                        pacer.note_sent(&self.env);
                        rounds.push(self.round(&kept));
                    }
                }
                () = host::after(&*self.env.host().clock, delay), if !may_begin => {}
            }
        }
    }

    async fn round(&self, kept: &StaleReadPoint) {
        // The scheduler runs this task before sessions that are ready, too. Yield to them, so that
        // they join this round: it costs the same for one statement as for many.
        tokio::task::yield_now().await;
        let mut members = std::mem::take(&mut *self.waiting.lock());
        if members.is_empty() {
            return;
        }
        self.batch_size.observe(members.len() as f64);
        let timer = self.round_seconds.start_timer();
        let answer = self.ask(kept).await;
        timer.observe_duration();
        if Bug::ReadJoinsRunningRound.is_active() {
            members.append(&mut *self.waiting.lock());
        }
        for member in members {
            // The statement may have been cancelled, or its client disconnected.
            let _ = member.send(answer.clone());
        }
    }

    async fn ask(&self, kept: &StaleReadPoint) -> Result<ReadPoint> {
        if Bug::ReusedReadPoint.is_active()
            && let Some((until_us, point)) = &*kept.0.lock()
            && self.env.wall_us() < *until_us
        {
            return Ok(point.clone());
        }
        self.env.group().note_use();
        let began = self.env.host().clock.now();
        let confirmed = self.env.read_index().await;
        confirmed.inspect_err(|_| self.outage.suspect())?;
        let mut confirmed_at = self.confirmed_at.lock();
        *confirmed_at = Some(began).max(*confirmed_at);
        drop(confirmed_at);
        let point = ReadPoint::latest(&self.env, true);
        if Bug::ReusedReadPoint.is_active() {
            *kept.0.lock() = Some((self.env.wall_us() + 50_000, point.clone()));
        }
        Ok(point)
    }
}

/// Empty, except for the planted bug `h4`: the last answer, and until when it is reused.
#[derive(Default)]
struct StaleReadPoint(Mutex<Option<(u64, ReadPoint)>>);

pub fn latest_state(adapter: &Adapter) -> ReadPoint {
    ReadPoint::latest(adapter.env(), false)
}

/// This node's latest state, for a statement that has had its confirmation.
pub fn confirmed_state(adapter: &Adapter) -> ReadPoint {
    ReadPoint::latest(adapter.env(), true)
}
