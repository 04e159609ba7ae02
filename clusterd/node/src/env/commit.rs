//! Group commit: the writes of all sessions, many transactions in one log entry.
//!
//! Transactions queue while an entry is in flight. Then all that are waiting become one
//! [`state::Command::Batch`]: one quorum round trip and one fsync pay for all of them. Each
//! transaction gets its own outcome.
//!
//! Each CLUSTER has a queue of its own, at the gateway and again at ENV's leader, and the chunks of
//! large transactions wait there, too. `queues` decides what is proposed when. All other commands,
//! such as those for membership, leases and flushes, do not pass here, and so go first.
//!
//! A transaction that arrives when nothing is in flight or waiting is proposed by its own task. A
//! single writer has nothing to share an entry with, and each additional task on the way adds latency.

mod entry;
mod proofs;
mod queues;
mod size;
mod statistics;
mod window;

pub use size::txn_bytes;

use crate::env::{Applied, Env};
use crate::outcome::unknown_outcome;
use bytes::Bytes;
use entry::{Entry, Work};
use fault_injection::Bug;
use futures::stream::{FuturesUnordered, StreamExt};
use host::BoxFuture;
use host::inline_polling::alone;
use host::metrics::BusyMeter;
use parking_lot::Mutex;
use protocol::monitoring::WriteReport;
use queues::{Conditions, FairQueues, Flight, FlightEnd, NextStep, Proposal};
use repr::error::Result;
use repr::{ClusterId, SqlError, SqlState};
use state::command::CatalogOp;
use state::{Outcome, Txn};
use statistics::{Metrics, WriteStatistics};
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::{Notify, oneshot};

/// An encoded [`state::Command::Stage`], and the receiver of its outcome.
type Chunk = (Bytes, oneshot::Sender<Result<Applied>>);
type Queues = FairQueues<Work, Chunk>;

/// A handle to the group commit; cheap to clone.
#[derive(Clone)]
pub struct Committer(Arc<Shared>);

struct Shared {
    env: Arc<Env>,
    /// `None` once the task has ended.
    queues: Mutex<Option<Queues>>,
    /// Notified when a request may have become ready.
    changed: Notify,
    statistics: Mutex<WriteStatistics>,
    metrics: Metrics,
}

impl Committer {
    /// Returns the committer and the task that processes its queues.
    pub fn new(env: Arc<Env>) -> (Committer, BoxFuture<'static, ()>) {
        let shared = Arc::new(Shared {
            statistics: Mutex::new(WriteStatistics::new(env.host.clock.now())),
            env,
            queues: Mutex::new(Some(Queues::default())),
            changed: Notify::new(),
            metrics: Metrics::new(),
        });
        let server = Server(Arc::clone(&shared));
        let task = async move { BusyMeter::named("group_commit").meter(server.serve()).await };
        (Committer(shared), Box::pin(task))
    }

    /// Commits one transaction of a CLUSTER, or of the system. After an error, either nothing was sent
    /// or the outcome is unknown; the SQLSTATE tells which. The outcome is never `Stale`.
    pub fn commit(
        &self,
        cluster: Option<ClusterId>,
        txn: Txn,
    ) -> impl Future<Output = Result<Outcome>> + Send {
        // Other sessions may be waiting for these locks.
        let only_unlocks = txn.writes.is_empty()
            && txn.checks.is_empty()
            && matches!(txn.catalog_ops[..], [CatalogOp::Unlock(_)]);
        proofs::commit(self, cluster.filter(|_| !only_unlocks), txn)
    }

    async fn commit_once(&self, cluster: Option<ClusterId>, txn: Txn) -> Result<Outcome> {
        let bytes = txn_bytes(&txn);
        let (reply, answer) = oneshot::channel();
        self.0.env.group.note_use();
        self.send(cluster, Work::One(txn, reply), bytes).await?;
        answer.await.unwrap_or_else(|_| Err(unknown_outcome()))
    }

    /// Commits transactions of another gateway, in this order and in one entry, where they take
    /// `bytes`.
    pub(super) async fn commit_many(
        &self,
        cluster: Option<ClusterId>,
        txns: Vec<Txn>,
        bytes: usize,
    ) -> Result<Applied> {
        let (reply, answer) = oneshot::channel();
        self.send(cluster, Work::Many(txns, reply), bytes).await?;
        answer.await.unwrap_or_else(|_| Err(unknown_outcome()))
    }

    /// Adds the transactions to their queue, and proposes them if they are alone.
    async fn send(&self, cluster: Option<ClusterId>, work: Work, bytes: usize) -> Result<()> {
        let shared = &*self.0;
        let conditions = shared.conditions();
        let (txns, is_own) = (work.len(), matches!(work, Work::One(..)));
        let step = shared.with_queues(|queues| {
            // The planted bug `h5` is meant for transactions that the task proposes.
            let is_alone = queues.is_idle() && !Bug::AckBeforeApply.is_active();
            queues.push_txns(cluster, work, (txns, bytes), is_own, conditions.now);
            is_alone.then(|| queues.next_step(&conditions))
        })?;
        match step {
            Some(NextStep::Propose(proposal, flight)) => {
                alone(pin!(shared.propose(proposal, flight))).await;
            }
            Some(NextStep::Wait(_)) | None => shared.changed.notify_one(),
        }
        Ok(())
    }

    /// Proposes an encoded chunk after the earlier ones of its CLUSTER. It enters the queue with the
    /// first poll, and is not sent if the future is dropped while it waits there.
    pub(super) async fn stage(
        &self,
        cluster: Option<ClusterId>,
        chunk: Bytes,
        is_own: bool,
    ) -> Result<Applied> {
        let shared = &*self.0;
        shared.env.group.note_use();
        if Bug::ChunksBypassQueues.is_active() {
            return shared.env.propose_encoded(None, chunk).await;
        }
        let (reply, answer) = oneshot::channel();
        let (bytes, now) = (chunk.len(), shared.env.host.clock.now());
        shared
            .with_queues(|queues| queues.push_chunk(cluster, (chunk, reply), bytes, is_own, now))?;
        shared.changed.notify_one();
        answer.await.unwrap_or_else(|_| Err(unknown_outcome()))
    }

    /// The number of chunks that may be in flight at the moment.
    pub(super) fn window_chunks(&self) -> usize {
        self.0
            .with_queues(|queues| queues.window_chunks())
            .unwrap_or(1)
    }

    pub(super) fn env(&self) -> &Env {
        &self.0.env
    }

    /// Brings the statistics and metrics of the CLUSTERs up to date, and forgets dropped ones.
    pub(super) fn sample(&self) {
        let env = &self.0.env;
        let state = env.storage.view();
        let exists = |cluster| state.catalog().clusters.contains_key(&cluster);
        if let Ok(totals) = self.0.with_queues(|queues| queues.take_totals(exists)) {
            self.0.metrics.set_waiting(&totals);
            self.0.statistics.lock().add(env, state.catalog(), totals);
        }
    }

    /// The recent writes of each CLUSTER on this node.
    pub fn reports(&self) -> Vec<WriteReport> {
        self.0.statistics.lock().reports()
    }
}

impl Shared {
    fn with_queues<T>(&self, work: impl FnOnce(&mut Queues) -> T) -> Result<T> {
        let mut queues = self.queues.lock();
        queues.as_mut().map(work).ok_or_else(SqlError::shutdown)
    }

    fn conditions(&self) -> Conditions {
        Conditions {
            now: self.env.host.clock.now(),
            round_trip: self.env.long_round_trip(),
            is_leader: self.env.group.is_leader(),
        }
    }

    /// Sends a proposal and its outcomes. The flight ends also if the future is dropped.
    fn propose(&self, proposal: Proposal<Work, Chunk>, flight: Flight) -> impl Future<Output = ()> {
        let (cluster, (txns, bytes)) = (flight.cluster(), flight.size());
        let in_flight = InFlight {
            shared: self,
            flight,
            end: FlightEnd::NotApplied,
        };
        async move {
            let end = match proposal {
                Proposal::Batch(requests) => {
                    let mut entry = Entry::with_capacity(txns, requests.len());
                    for work in requests {
                        entry.add(|txn| self.env.admits(txn), work);
                    }
                    let _timer = self.metrics.observe_entry(txns, bytes);
                    entry::commit(&self.env, cluster, entry).await
                }
                Proposal::Chunk((_, reply)) if reply.is_closed() => FlightEnd::NotApplied,
                Proposal::Chunk((chunk, reply)) => {
                    let applied = self.env.propose_encoded(cluster, chunk).await;
                    let end = (applied.as_ref()).map_or(FlightEnd::NotApplied, |done| {
                        FlightEnd::applied(done.apply_time)
                    });
                    // A session or gateway that has disconnected does not need its outcome.
                    let _ = reply.send(applied);
                    end
                }
            };
            in_flight.finish(end);
        }
    }
}

/// A proposal that holds its place in the windows until it is dropped.
struct InFlight<'a> {
    shared: &'a Shared,
    flight: Flight,
    end: FlightEnd,
}

impl InFlight<'_> {
    fn finish(mut self, end: FlightEnd) {
        self.end = end;
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let now = self.shared.env.host.clock.now();
        let has_waiting = self.shared.with_queues(|queues| {
            queues.complete(&self.flight, self.end, now);
            queues.has_waiting()
        });
        if has_waiting == Ok(true) {
            self.shared.changed.notify_one();
        }
    }
}

/// The task that proposes the requests that have had to wait.
struct Server(Arc<Shared>);

impl Server {
    async fn serve(self) {
        let shared = &*self.0;
        let mut proposals = FuturesUnordered::new();
        loop {
            let conditions = shared.conditions();
            let delay = loop {
                match shared.with_queues(|queues| queues.next_step(&conditions)) {
                    Ok(NextStep::Propose(proposal, flight)) => {
                        proposals.push(shared.propose(proposal, flight));
                    }
                    Ok(NextStep::Wait(delay)) => break delay,
                    Err(_) => return,
                }
            };
            tokio::select! {
                biased;
                Some(()) = proposals.next() => {}
                () = shared.changed.notified() => {}
                () = host::after(&*shared.env.host.clock, delay) => {}
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // This also ends the waits of the requests in the queues.
        let queues = self.0.queues.lock().take();
        drop(queues);
    }
}

/// Maximum size of a transaction's writes; larger ones fail with 53400. Large transactions are
/// staged in chunks when they commit.
pub const TRANSACTION_BYTES_MAX: usize = 1024 * 1024 * 1024;

pub fn transaction_too_large() -> SqlError {
    SqlError::new(
        SqlState::CONFIGURATION_LIMIT_EXCEEDED,
        "the transaction is too large",
    )
    .with_hint(format!(
        "A transaction may write at most {TRANSACTION_BYTES_MAX} bytes; split it."
    ))
}
