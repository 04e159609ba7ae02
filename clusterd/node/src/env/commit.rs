//! Group commit: the writes of all sessions, many transactions in one log entry.
//!
//! Transactions queue while an entry is in flight. Then all that are waiting become one
//! [`state::Command::Batch`]: one quorum round trip and one fsync pay for all of them. Each
//! transaction gets its own outcome.
//!
//! Clients that are answered together do not send their next transactions at the same moment. The
//! first one would start an entry of its own, and all others would have to wait until that is
//! committed. So a second entry may be sent while the first is in flight, once half of the recently
//! active writers are waiting for it. On a slow network more entries overlap, see [`super::pacing`].
//!
//! A transaction that arrives when nothing is in flight or waiting bypasses the queue: its own task
//! proposes the entry. A single writer has nothing to share an entry with, and each additional task
//! on the way adds latency.

mod proofs;

use crate::env::locks::CommitLocks;
use crate::env::pacing::BatchPacer;
use crate::env::{Applied, Env, disk_full};
use crate::outcome::unknown_outcome;
use catalog::predicate::{Predicate, RowSelection};
use catalog::rules::Rule;
use fault_injection::Bug;
use futures::stream::{FuturesUnordered, StreamExt};
use host::BoxFuture;
use host::inline_polling::alone;
use host::metrics::{
    BYTES_BUCKETS, BusyMeter, COUNT_BUCKETS, Histogram, IntGauge, SECONDS_BUCKETS, gauge, histogram,
};
use repr::error::Result;
use repr::{SqlError, SqlState};
use state::command::Check;
use state::{Batch, Command, Outcome, Txn};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot};

/// Maximum size of an entry, unless a single request is larger.
const ENTRY_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of requests in one entry: local transactions, and batches of other gateways.
const BATCH_TXNS_MAX: usize = 4096;
/// A second entry in flight has at least this many transactions.
const SECOND_TXNS_MIN: usize = 4;
/// Maximum length of the queue. When it is full, senders wait.
const QUEUE_MAX: usize = 16 * 1024;

/// A queued request to commit transactions in one entry.
struct Pending {
    work: Work,
    bytes: usize,
}

enum Work {
    /// A transaction of a local session.
    One(Txn, oneshot::Sender<Result<Outcome>>),
    /// Transactions of another gateway, for which this node is the leader.
    Many(Vec<Txn>, oneshot::Sender<Result<Applied>>),
}

/// Receives some of an entry's outcomes. The replies of an entry take them in order.
enum Reply {
    /// A session that has changed the catalog. Its next statements rely on the change, so it is
    /// answered after this node has applied it.
    Catalog(oneshot::Sender<Result<Outcome>>),
    /// A session that has changed only rows. It will see them at its next read point.
    One(oneshot::Sender<Result<Outcome>>),
    /// Another gateway, with a flag for each of its transactions: whether it is in the entry or was
    /// refused.
    Many(Vec<bool>, oneshot::Sender<Result<Applied>>),
}

impl Work {
    fn len(&self) -> usize {
        match self {
            Work::One(..) => 1,
            Work::Many(txns, _) => txns.len(),
        }
    }

    fn fail(self, error: SqlError) {
        // A session or gateway that has disconnected does not need its outcome.
        match self {
            Work::One(_, reply) => drop(reply.send(Err(error))),
            Work::Many(_, reply) => drop(reply.send(Err(error))),
        }
    }
}

impl Reply {
    /// Takes this reply's outcomes from the iterator and sends them. Returns false if some are
    /// missing.
    fn send(self, index: u64, outcomes: &mut impl Iterator<Item = Outcome>) -> bool {
        match self {
            Reply::One(reply) | Reply::Catalog(reply) => match outcomes.next() {
                Some(outcome) => {
                    let _ = reply.send(Ok(outcome));
                    true
                }
                None => {
                    let _ = reply.send(Err(unknown_outcome()));
                    false
                }
            },
            Reply::Many(admitted, reply) => {
                let count = admitted.len();
                let outcome = |admitted| {
                    if admitted {
                        outcomes.next()
                    } else {
                        Some(Outcome::NoSpace)
                    }
                };
                let outcomes: Vec<Outcome> = admitted.into_iter().map_while(outcome).collect();
                let complete = outcomes.len() == count;
                let answer = if complete {
                    Ok(Applied { index, outcomes })
                } else {
                    Err(unknown_outcome())
                };
                let _ = reply.send(answer);
                complete
            }
        }
    }

    fn fail(self, error: SqlError) {
        match self {
            Reply::One(reply) | Reply::Catalog(reply) => drop(reply.send(Err(error))),
            Reply::Many(_, reply) => drop(reply.send(Err(error))),
        }
    }
}

/// A handle to the group commit; cheap to clone.
#[derive(Clone)]
pub struct Committer {
    env: Arc<Env>,
    queue: mpsc::Sender<Pending>,
    traffic: Arc<Traffic>,
    metrics: Metrics,
}

/// The entries in flight and the requests that wait.
struct Traffic {
    /// Number of entries in flight.
    entries: AtomicUsize,
    /// Number of requests in the queue or in `Server::gathered`.
    waiting: AtomicUsize,
    /// Number of transactions in the last entry that bypassed the queue.
    alone_txns: AtomicUsize,
    /// Notified when such an entry has completed and requests are waiting.
    back: Notify,
    length: IntGauge,
}

impl Traffic {
    fn new() -> Traffic {
        Traffic {
            entries: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            alone_txns: AtomicUsize::new(0),
            back: Notify::new(),
            length: gauge(
                "clusterd_commit_queue_length",
                "Transactions that wait for the next log entry.",
            ),
        }
    }

    /// Lets an entry bypass the queue if nothing is in flight or waiting: it must not overtake
    /// others.
    fn go_alone(&self, txns: usize) -> Option<DirectEntry<'_>> {
        // The planted bug `h5` is meant for transactions that go through the queue.
        if self.waiting.load(Ordering::SeqCst) > 0 || Bug::AckBeforeApply.is_active() {
            return None;
        }
        let free = self
            .entries
            .compare_exchange(0, 1, Ordering::SeqCst, Ordering::SeqCst);
        free.ok()?;
        self.alone_txns.store(txns, Ordering::Relaxed);
        Some(DirectEntry(self))
    }

    fn wait(&self) {
        // Must be done before the request enters the queue. Otherwise an entry that bypassed the
        // queue could complete without notifying the server, while the server still waits for it.
        self.waiting.fetch_add(1, Ordering::SeqCst);
        self.length.inc();
    }

    fn go(&self, count: usize) {
        self.waiting.fetch_sub(count, Ordering::SeqCst);
        self.length.sub(count as i64);
    }
}

/// An entry in flight that bypassed the queue.
struct DirectEntry<'a>(&'a Traffic);

impl Drop for DirectEntry<'_> {
    fn drop(&mut self) {
        self.0.entries.fetch_sub(1, Ordering::SeqCst);
        if self.0.waiting.load(Ordering::SeqCst) > 0 {
            self.0.back.notify_one();
        }
    }
}

/// Approximate size of a transaction in an entry.
pub fn txn_bytes(txn: &Txn) -> usize {
    let writes: usize = txn
        .writes
        .iter()
        .flat_map(|w| &w.updates)
        .map(|(row, _)| row.byte_len() + 10)
        .sum();
    let catalog = txn.catalog_ops.iter().map(catalog_bytes).sum::<usize>();
    let checks = txn.checks.iter().map(check_bytes).sum::<usize>();
    256 + writes + catalog + checks
}

fn check_bytes(check: &Check) -> usize {
    let key = match check {
        Check::RowsUnchanged { predicates, .. } => return 48 + predicate_bytes(predicates),
        Check::ColumnsUnchanged { rows, columns, .. } => {
            let of_rows = match rows {
                RowSelection::Key { key, .. } => key.byte_len(),
                RowSelection::Matching(predicates) => predicate_bytes(predicates),
            };
            return 48 + of_rows + 3 * columns.len();
        }
        Check::Locks(locks) => return 24 * locks.len(),
        Check::Loaded(load) => {
            return load
                .forest
                .parts()
                .map(|part| 200 + part.first.len() + part.last.len())
                .sum();
        }
        Check::KeyKept { key, .. }
        | Check::KeyExists { key, .. }
        | Check::KeyUnchanged { key, .. } => Some(key),
        Check::KeyReferenced { key, .. } | Check::KeyRemoved { key, .. } => key.as_ref(),
        Check::ShardUnchanged { .. }
        | Check::RightsUnchanged { .. }
        | Check::SchemaNamed { .. }
        | Check::CatalogUnchanged { .. }
        | Check::SequenceUnchanged { .. }
        | Check::Proven(_)
        | Check::LocksHeld { .. } => None,
    };
    48 + key.map_or(0, |key| key.byte_len())
}

fn predicate_bytes(predicates: &[Predicate]) -> usize {
    let comparisons = predicates.iter().flat_map(Predicate::comparisons);
    comparisons.map(|c| 8 + c.value.byte_len()).sum()
}

fn catalog_bytes(op: &state::command::CatalogOp) -> usize {
    match op {
        state::command::CatalogOp::CreateItem(item)
        | state::command::CatalogOp::UpdateItem(item) => {
            item.create_sql.len() + item.plan().map_or(0, |p| p.bytes.len()) + 1024
        }
        state::command::CatalogOp::BeginReplan { next, .. } => next.plan.bytes.len() + 1024,
        state::command::CatalogOp::SetRules { rules, .. } => {
            1024 + rules.iter().map(Rule::bytes).sum::<usize>()
        }
        state::command::CatalogOp::WantReplans { items, .. } => {
            1024 + items.values().map(|why| why.len() + 16).sum::<usize>()
        }
        state::command::CatalogOp::Lock(request) => {
            let targets = request.choices.iter().flatten();
            64 + targets
                .map(|t| 64 + t.read.as_ref().map_or(0, |read| read.key.byte_len()))
                .sum::<usize>()
        }
        state::command::CatalogOp::Notify(sent) => 64 + sent.channel.len() + sent.payload.len(),
        state::command::CatalogOp::Unlock(state::lock::Unlock::Some(objects)) => {
            64 + objects.len() * 32
        }
        _ => 1024,
    }
}

impl Committer {
    /// Returns the committer and the task that processes its queue.
    pub fn new(env: Arc<Env>) -> (Committer, BoxFuture<'static, ()>) {
        let (queue, receiver) = mpsc::channel(QUEUE_MAX);
        let (traffic, metrics) = (Arc::new(Traffic::new()), Metrics::new());
        let committer = Committer {
            env: Arc::clone(&env),
            queue,
            traffic: Arc::clone(&traffic),
            metrics: metrics.clone(),
        };
        (
            committer,
            Box::pin(Server::new(env, receiver, traffic, metrics).run()),
        )
    }

    /// Commits one transaction. After an error, either nothing was sent or the outcome is unknown;
    /// the SQLSTATE tells which. The outcome is never `Stale`.
    pub fn commit(&self, txn: Txn) -> impl Future<Output = Result<Outcome>> + Send {
        proofs::commit(self, txn)
    }

    async fn commit_once(&self, txn: Txn) -> Result<Outcome> {
        let bytes = txn_bytes(&txn);
        let (reply, answer) = oneshot::channel();
        self.send(Work::One(txn, reply), bytes).await?;
        answer.await.unwrap_or_else(|_| Err(unknown_outcome()))
    }

    /// Commits transactions of another gateway, in this order and in one entry, where they take
    /// `bytes`.
    pub async fn commit_many(&self, txns: Vec<Txn>, bytes: usize) -> Result<Applied> {
        let (reply, answer) = oneshot::channel();
        self.send(Work::Many(txns, reply), bytes).await?;
        answer.await.unwrap_or_else(|_| Err(unknown_outcome()))
    }

    /// Proposes the transactions directly, or adds them to the queue.
    async fn send(&self, work: Work, bytes: usize) -> Result<()> {
        if self.queue.is_closed() {
            return Err(SqlError::shutdown());
        }
        if let Some(_alone) = self.traffic.go_alone(work.len()) {
            self.metrics.observe(work.len(), bytes);
            let mut entry = Entry::with_capacity(work.len(), 1);
            entry.add(|txn| self.env.admits(txn), work);
            if !entry.txns.is_empty() {
                let (env, metrics) = (Arc::clone(&self.env), self.metrics.clone());
                alone(pin!(commit(env, metrics, entry))).await;
            }
            return Ok(());
        }
        let place = self.queue.reserve().await;
        let place = place.map_err(|_| SqlError::shutdown())?;
        // Nothing is awaited from here on: a caller that is dropped must not stay counted.
        self.traffic.wait();
        place.send(Pending { work, bytes });
        Ok(())
    }
}

struct Server {
    env: Arc<Env>,
    queue: mpsc::Receiver<Pending>,
    /// Taken from the queue, but not in an entry yet.
    gathered: VecDeque<Pending>,
    /// Number of transactions in this server's entries in flight.
    in_flight: usize,
    /// Estimated number of active writers: the transactions that were in flight or waiting when the
    /// last entry completed.
    writers: usize,
    pacer: BatchPacer,
    traffic: Arc<Traffic>,
    metrics: Metrics,
}

#[derive(Clone)]
struct Metrics {
    batch_txns: Histogram,
    batch_bytes: Histogram,
    seconds: Histogram,
    stale: host::metrics::IntCounter,
}

impl Metrics {
    fn new() -> Metrics {
        Metrics {
            stale: host::metrics::counter(
                "clusterd_commit_stale_total",
                "Transactions that were sent again with a newer proof.",
            ),
            batch_txns: histogram(
                "clusterd_commit_batch_txns",
                "Transactions per log entry.",
                COUNT_BUCKETS,
            ),
            batch_bytes: histogram(
                "clusterd_commit_batch_bytes",
                "Estimated bytes per log entry.",
                BYTES_BUCKETS,
            ),
            seconds: histogram(
                "clusterd_commit_seconds",
                "Time from proposing an entry to its being applied.",
                SECONDS_BUCKETS,
            ),
        }
    }
}

impl Metrics {
    fn observe(&self, txns: usize, bytes: usize) {
        self.batch_txns.observe(txns as f64);
        self.batch_bytes.observe(bytes as f64);
    }
}

impl Server {
    fn new(
        env: Arc<Env>,
        queue: mpsc::Receiver<Pending>,
        traffic: Arc<Traffic>,
        metrics: Metrics,
    ) -> Self {
        Server {
            env,
            queue,
            gathered: VecDeque::new(),
            in_flight: 0,
            writers: 0,
            pacer: BatchPacer::default(),
            traffic,
            metrics,
        }
    }

    async fn run(self) {
        let meter = BusyMeter::named("group_commit");
        meter.meter(self.serve()).await;
    }

    async fn serve(mut self) {
        let mut entries = FuturesUnordered::new();
        let mut arrived = Vec::new();
        let mut open = true;
        while open || !entries.is_empty() || !self.gathered.is_empty() {
            let mut delay = self.delay();
            while delay == Some(Duration::ZERO) {
                self.pacer.note_sent(&self.env);
                let entry = self.next_batch();
                if !entry.txns.is_empty() {
                    self.in_flight += entry.txns.len();
                    self.traffic.entries.fetch_add(1, Ordering::SeqCst);
                    let (env, metrics) = (Arc::clone(&self.env), self.metrics.clone());
                    entries.push(commit(env, metrics, entry));
                }
                delay = self.delay();
            }
            let room = BATCH_TXNS_MAX.saturating_sub(self.gathered.len());
            tokio::select! {
                biased;
                Some(txns) = entries.next(), if !entries.is_empty() => {
                    self.traffic.entries.fetch_sub(1, Ordering::SeqCst);
                    self.writers = self.in_flight + self.waiting_txns();
                    self.in_flight -= txns;
                }
                () = self.traffic.back.notified(), if !self.gathered.is_empty() => {
                    let alone = self.traffic.alone_txns.load(Ordering::Relaxed);
                    self.writers = self.in_flight + self.waiting_txns() + alone;
                }
                count = self.queue.recv_many(&mut arrived, room), if open && room > 0 => {
                    open = count > 0;
                    self.gathered.extend(arrived.drain(..));
                }
                () = host::after(&*self.env.host.clock, delay) => {}
            }
        }
    }

    /// How long until the next entry may be sent; `None` if time alone will not allow it.
    fn delay(&self) -> Option<Duration> {
        if self.gathered.is_empty() {
            return None;
        }
        match self.traffic.entries.load(Ordering::SeqCst) {
            1 if self.waiting_txns() >= SECOND_TXNS_MIN.max(self.writers / 2) => {
                Some(Duration::ZERO)
            }
            entries => self.pacer.delay(&self.env, entries),
        }
    }

    fn waiting_txns(&self) -> usize {
        self.gathered.iter().map(|pending| pending.work.len()).sum()
    }

    /// Takes the waiting requests that fit into one entry, and refuses transactions for which the
    /// disk has no room.
    fn next_batch(&mut self) -> Entry {
        let (mut count, mut txns, mut bytes) = (0, 0, 0);
        for pending in self.gathered.iter().take(BATCH_TXNS_MAX) {
            if count > 0 && bytes + pending.bytes > ENTRY_BYTES_MAX {
                break;
            }
            count += 1;
            txns += pending.work.len();
            bytes += pending.bytes;
        }
        self.traffic.go(count);
        self.metrics.observe(txns, bytes);
        let mut entry = Entry::with_capacity(txns, count);
        for pending in self.gathered.drain(..count) {
            entry.add(|txn| self.env.admits(txn), pending.work);
        }
        entry
    }
}

/// The transactions of one log entry, and the receivers of their outcomes.
struct Entry {
    txns: Vec<Txn>,
    replies: Vec<Reply>,
}

impl Entry {
    fn with_capacity(txns: usize, replies: usize) -> Entry {
        Entry {
            txns: Vec::with_capacity(txns),
            replies: Vec::with_capacity(replies),
        }
    }

    /// Adds a request to the entry. If the disk is nearly full, transactions that would add data
    /// are refused individually: a DELETE must not fail because of an INSERT in the same entry.
    fn add(&mut self, admits: impl Fn(&Txn) -> Result<()>, work: Work) {
        match work {
            Work::One(txn, reply) => {
                if let Err(error) = admits(&txn) {
                    return Work::One(txn, reply).fail(error);
                }
                self.replies.push(if txn.catalog_ops.is_empty() {
                    Reply::One(reply)
                } else {
                    Reply::Catalog(reply)
                });
                self.txns.push(txn);
            }
            Work::Many(txns, reply) => {
                let admitted: Vec<bool> = txns.iter().map(|txn| admits(txn).is_ok()).collect();
                if !admitted.contains(&true) {
                    return Work::Many(txns, reply).fail(disk_full());
                }
                let admitted_txns = txns.into_iter().zip(&admitted).filter(|(_, is)| **is);
                self.txns.extend(admitted_txns.map(|(txn, _)| txn));
                self.replies.push(Reply::Many(admitted, reply));
            }
        }
    }
}

/// The planted bug `h5`: sessions are told that they have committed before anything was sent.
fn early(replies: Vec<Reply>, ts: repr::Timestamp) -> Vec<Reply> {
    let acknowledge = |reply| match reply {
        Reply::One(reply) => {
            let _ = reply.send(Ok(Outcome::Committed { ts }));
            Reply::One(oneshot::channel().0)
        }
        Reply::Catalog(_) | Reply::Many(..) => reply,
    };
    replies.into_iter().map(acknowledge).collect()
}

/// Proposes an entry and sends the outcomes. Returns the number of its transactions.
async fn commit(env: Arc<Env>, metrics: Metrics, entry: Entry) -> usize {
    let Entry { mut txns, replies } = entry;
    let locks = CommitLocks::take(&env, &mut txns);
    let replies = if Bug::AckBeforeApply.is_active() {
        early(replies, env.storage().view().last_ts() + 1)
    } else {
        replies
    };
    let count = txns.len();
    let timer = metrics.seconds.start_timer();
    let command = Command::Batch(Batch {
        wall_us: env.time_us(),
        txns,
    });
    match env.propose_at(&command).await {
        Ok(Applied { index, outcomes }) => {
            locks.finish(&outcomes);
            if outcomes
                .iter()
                .any(|outcome| matches!(outcome, Outcome::Stale { .. }))
            {
                env.had_stale_commit.store(true, Ordering::Relaxed);
            }
            let of_catalog = |reply: &Reply| matches!(reply, Reply::Catalog(_));
            if replies.iter().any(of_catalog) && env.applied_in_time(index).await.is_none() {
                tracing::warn!(index, "a committed catalog change is not applied here yet");
            }
            let got = outcomes.len();
            let mut outcomes = outcomes.into_iter();
            let mut complete = got == count;
            for reply in replies {
                complete &= reply.send(index, &mut outcomes);
            }
            if !complete {
                tracing::error!(got, sent = count, "wrong number of outcomes for an entry");
            }
        }
        Err(error) => replies
            .into_iter()
            .for_each(|reply| reply.fail(error.clone())),
    }
    timer.observe_duration();
    count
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

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::session::{Gateway, Session};
    use futures::FutureExt;
    use repr::{NodeId, SqlState};
    use state::command::Token;

    fn txn(number: u64) -> Txn {
        let gateway = Gateway {
            node: NodeId(2),
            incarnation: 1,
        };
        let token = Token {
            session: Session { gateway, number },
            seq: 1,
            base: 0,
        };
        Txn {
            token,
            schema: vec![],
            catalog_ops: vec![],
            checks: vec![],
            writes: vec![],
            staged: 0,
        }
    }

    /// Refuses transactions with even numbers, as if they added data.
    fn admits(txn: &Txn) -> Result<()> {
        match txn.token.session.number % 2 {
            0 => Err(disk_full()),
            _ => Ok(()),
        }
    }

    #[test]
    fn on_a_full_disk_only_growth_is_refused_among_another_gateways_transactions() {
        let mut entry = Entry {
            txns: Vec::new(),
            replies: Vec::new(),
        };
        let (mixed, mut of_mixed) = oneshot::channel();
        let (growing, mut of_growing) = oneshot::channel();
        let (own, mut of_own) = oneshot::channel();
        entry.add(admits, Work::Many((1..=4).map(txn).collect(), mixed));
        entry.add(admits, Work::Many(vec![txn(6), txn(8)], growing));
        entry.add(admits, Work::One(txn(9), own));
        let sent = entry.txns.iter().map(|txn| txn.token.session.number);
        assert_eq!(sent.collect::<Vec<_>>(), [1, 3, 9]);
        let committed = |ts| Outcome::Committed { ts };
        let mut outcomes = [committed(5), Outcome::CatalogMoved, committed(6)].into_iter();
        for reply in entry.replies {
            assert!(reply.send(7, &mut outcomes));
        }
        let Applied { index, outcomes } = of_mixed.try_recv().unwrap().unwrap();
        assert_eq!(index, 7);
        let no = Outcome::NoSpace;
        assert_eq!(
            outcomes,
            [committed(5), no.clone(), Outcome::CatalogMoved, no]
        );
        let refused = of_growing.try_recv().unwrap().unwrap_err();
        assert_eq!(refused.sqlstate, SqlState::DISK_FULL);
        assert_eq!(of_own.try_recv().unwrap().unwrap(), committed(6));
    }

    #[test]
    fn outcomes_that_are_missing_are_unknown() {
        let (reply, mut answer) = oneshot::channel();
        let reply = Reply::Many(vec![true, false, true], reply);
        assert!(!reply.send(1, &mut [Outcome::CatalogMoved].into_iter()));
        let unknown = unknown_outcome().sqlstate;
        assert_eq!(answer.try_recv().unwrap().unwrap_err().sqlstate, unknown);
    }

    #[test]
    fn one_entry_goes_alone_unless_somebody_waits() {
        let traffic = Traffic::new();
        let alone = traffic.go_alone(1).expect("nothing is in flight");
        assert!(traffic.go_alone(1).is_none(), "one is in flight");
        drop(alone);
        assert!(traffic.back.notified().now_or_never().is_none());
        traffic.wait();
        assert!(traffic.go_alone(1).is_none(), "it would overtake");
        traffic.go(1);
        assert!(traffic.go_alone(1).is_some());
    }

    #[test]
    fn who_waits_hears_of_a_lone_entry_that_is_back() {
        let traffic = Traffic::new();
        let alone = traffic.go_alone(3).expect("nothing is in flight");
        traffic.wait();
        drop(alone);
        assert!(traffic.back.notified().now_or_never().is_some());
        assert_eq!(traffic.alone_txns.load(Ordering::Relaxed), 3);
        assert_eq!(traffic.entries.load(Ordering::SeqCst), 0);
    }
}
