//! Queues for single statements that write the same data.
//!
//! Single statements do not exclude each other. If two statements change one row at the same time,
//! one of them fails its check at commit and is retried. Before the retry it waits in a queue, and
//! later statements wait behind it (`frontend::run::retry`). A statement whose turn it is begins a
//! [`Round`] together with those that are already waiting.

use super::remote_queue::LeaderTurn;
use crate::transaction::round::Round;
use host::metrics::{IntGauge, gauge};
use parking_lot::Mutex;
use repr::{Row, ShardId};
use std::collections::{BTreeMap, VecDeque};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use tokio::sync::oneshot;
use xxhash_rust::xxh3::Xxh3;

/// Maximum number of statements that share one commit. Their reads and writes must fit into one log
/// entry, and the first statement must not wait long for the last.
const ROUND_STATEMENTS_MAX: u64 = 64;

/// After a shared round, its data counts as queued for this many lookups of any queue on the node.
const LINGER_LOOKUPS: usize = 8;

/// A hash of what statements compete for. Two things with the same hash share a queue, which is
/// slower but correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContentionKey(u64);

impl ContentionKey {
    /// The catalog of the environment.
    pub const CATALOG: ContentionKey = ContentionKey(0);

    /// One key of a PRIMARY KEY or UNIQUE constraint.
    pub fn key(shard: ShardId, space: u32, key: &Row) -> ContentionKey {
        ContentionKey::of(("key", shard, space, key))
    }

    /// All rows of a table.
    pub fn table(shard: ShardId) -> ContentionKey {
        ContentionKey::of(("table", shard))
    }

    /// From the number sent by another node.
    pub fn numbered(number: u64) -> ContentionKey {
        ContentionKey(number)
    }

    pub fn number(self) -> u64 {
        self.0
    }

    fn of(thing: impl Hash) -> ContentionKey {
        let mut hasher = Xxh3::new();
        thing.hash(&mut hasher);
        ContentionKey(hasher.finish())
    }
}

/// The queues of one node. A queue exists while a statement has its turn.
pub struct FairQueues {
    shared: Arc<Shared>,
}

struct Shared {
    queues: Mutex<BTreeMap<ContentionKey, Queue>>,
    /// Number of queues. While it is zero, statements do not look for their queue.
    count: AtomicUsize,
    /// The data of the last shared round, and the lookups for which it still counts as queued. Both
    /// are only hints.
    lingering: AtomicU64,
    lingering_lookups: AtomicUsize,
    /// Number of turns that were requested from the lock manager.
    leader_turns: AtomicU64,
    waiting: IntGauge,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Waiter>,
    /// The number of the next statement that joins the queue.
    arrived: u64,
}

struct Waiter {
    number: u64,
    /// Whether the statement may take part in a round that another one began.
    joins: bool,
    call: oneshot::Sender<QueueWaitOutcome>,
}

/// The result of waiting in a queue.
pub enum QueueWaitOutcome {
    /// The statement is the first in the queue.
    First(QueuePermit),
    /// The statement is the next in this round.
    Next(Box<Round>),
}

/// The right of a statement to go first. When it is dropped, the next statement in the queue gets
/// it.
pub struct QueuePermit {
    shared: Arc<Shared>,
    of: ContentionKey,
    /// Statements with lower numbers were waiting when the round began.
    until: u64,
    pub(super) at_leader: Option<LeaderTurn>,
    over: bool,
}

/// Counts a waiting statement until it is dropped.
struct Counted<'a>(&'a IntGauge);

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Default for FairQueues {
    fn default() -> Self {
        FairQueues {
            shared: Arc::new(Shared {
                queues: Mutex::default(),
                count: AtomicUsize::new(0),
                lingering: AtomicU64::new(0),
                lingering_lookups: AtomicUsize::new(0),
                leader_turns: AtomicU64::new(0),
                waiting: gauge(
                    "clusterd_conflicting_writers",
                    "Statements that wait for their turn, because others change the same rows or the catalog.",
                ),
            }),
        }
    }
}

impl FairQueues {
    /// Waits in the queue. `joins`: the statement may take part in a round. Dropping the future
    /// leaves the queue.
    pub async fn wait(&self, of: ContentionKey, joins: bool) -> QueueWaitOutcome {
        let called = {
            let mut queues = self.shared.queues.lock();
            let Some(queue) = queues.get_mut(&of) else {
                queues.insert(of, Queue::default());
                self.shared.count.fetch_add(1, Ordering::Relaxed);
                return QueueWaitOutcome::First(QueuePermit::new(&self.shared, of));
            };
            let (call, called) = oneshot::channel();
            queue.waiting.push_back(Waiter {
                number: queue.arrived,
                joins,
                call,
            });
            queue.arrived += 1;
            called
        };
        self.shared.waiting.inc();
        let _counted = Counted(&self.shared.waiting);
        called.await.expect("a turn is always handed on")
    }

    /// Waits for a turn that is not shared in a round.
    pub async fn turn(&self, of: ContentionKey) -> QueuePermit {
        match self.wait(of, false).await {
            QueueWaitOutcome::First(turn) => turn,
            QueueWaitOutcome::Next(_) => {
                unreachable!("only those who join are called into a round")
            }
        }
    }

    /// The session number under which the next turn is held in the lock manager. The statements of
    /// a round hold it together, so the number is that of no client.
    pub(super) fn next_turn_owner(&self) -> u64 {
        1 << 62 | self.shared.leader_turns.fetch_add(1, Ordering::Relaxed)
    }

    /// Whether any data may be [queued](FairQueues::is_queued).
    pub fn is_busy(&self) -> bool {
        self.shared.count.load(Ordering::Relaxed) > 0
            || self.shared.lingering_lookups.load(Ordering::Relaxed) > 0
    }

    /// Whether a statement has its turn in this queue, or the queue [lingers](QueuePermit::linger).
    pub fn is_queued(&self, of: ContentionKey) -> bool {
        let shared = &self.shared;
        let lingers = || {
            let counted =
                shared
                    .lingering_lookups
                    .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                        left.checked_sub(1)
                    });
            counted.is_ok() && shared.lingering.load(Ordering::Relaxed) == of.0
        };
        self.is_busy() && (lingers() || shared.queues.lock().contains_key(&of))
    }
}

impl QueuePermit {
    fn new(shared: &Arc<Shared>, of: ContentionKey) -> QueuePermit {
        QueuePermit {
            shared: Arc::clone(shared),
            of,
            until: 0,
            at_leader: None,
            over: false,
        }
    }

    pub fn of(&self) -> ContentionKey {
        self.of
    }

    /// Admits the statements that are waiting now to the round; later ones have to wait for the
    /// next. A read point requested after this call is valid for all admitted statements.
    pub fn admit(&mut self) {
        let queues = self.shared.queues.lock();
        let queue = queues.get(&self.of).expect("it is somebody's turn");
        let first = queue.waiting.front().map_or(queue.arrived, |w| w.number);
        self.until = queue.arrived.min(first + ROUND_STATEMENTS_MAX);
    }

    /// Makes the next statements queue even if none is waiting. A round answers all its clients at
    /// once, and without a turn their next statements would conflict with each other, and with the
    /// round of another node.
    pub fn linger(&self) {
        self.shared.lingering.store(self.of.0, Ordering::Relaxed);
        self.shared
            .lingering_lookups
            .store(LINGER_LOOKUPS, Ordering::Relaxed);
    }

    /// Whether a statement is waiting.
    pub fn has_next(&self) -> bool {
        let queues = self.shared.queues.lock();
        queues.get(&self.of).is_some_and(|q| !q.waiting.is_empty())
    }

    /// Removes the next statement of the round from the queue and returns the channel that wakes
    /// it. A statement that does not join rounds ends the round, so that the queue keeps its order.
    pub fn call_next(&mut self) -> Option<oneshot::Sender<QueueWaitOutcome>> {
        let mut queues = self.shared.queues.lock();
        let waiting = &mut queues.get_mut(&self.of)?.waiting;
        while waiting.front().is_some_and(|next| next.call.is_closed()) {
            waiting.pop_front();
        }
        let next = waiting.front()?;
        (next.joins && next.number < self.until)
            .then(|| waiting.pop_front())?
            .map(|next| next.call)
    }

    /// Removes and returns the next statement. If there is none, it removes the queue.
    fn leave(&self) -> Option<Waiter> {
        let mut queues = self.shared.queues.lock();
        let next = queues.get_mut(&self.of)?.waiting.pop_front();
        if next.is_none() {
            queues.remove(&self.of);
            self.shared.count.fetch_sub(1, Ordering::Relaxed);
        }
        next
    }
}

impl Drop for QueuePermit {
    fn drop(&mut self) {
        // The next statement requests its own turn at the leader.
        self.at_leader = None;
        if self.over {
            return;
        }
        while let Some(next) = self.leave() {
            let turn = QueuePermit::new(&self.shared, self.of);
            match next.call.send(QueueWaitOutcome::First(turn)) {
                Ok(()) => return,
                // The statement was cancelled in the meantime: call the one after it.
                Err(QueueWaitOutcome::First(mut turn)) => turn.over = true,
                Err(QueueWaitOutcome::Next(_)) => unreachable!("it was sent a turn"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    const THING: ContentionKey = ContentionKey(1);

    fn is_first(place: &Option<QueueWaitOutcome>) -> bool {
        matches!(place, Some(QueueWaitOutcome::First(_)))
    }

    #[tokio::test]
    async fn a_queue_goes_with_the_last_one_in_it() {
        let fair = FairQueues::default();
        assert!(!fair.is_queued(THING));
        let first = fair.turn(THING).await;
        assert!(fair.is_queued(THING));
        let mut second = Box::pin(fair.turn(THING));
        let mut cancelled = Box::pin(fair.turn(THING));
        let mut third = Box::pin(fair.turn(THING));
        for waiting in [&mut second, &mut cancelled, &mut third] {
            assert!(waiting.as_mut().now_or_never().is_none(), "not its turn");
        }
        drop(fair.turn(ContentionKey(2)).await);
        assert!(!fair.is_queued(ContentionKey(2)));
        drop(cancelled);
        drop(first);
        assert!(third.as_mut().now_or_never().is_none(), "not its turn yet");
        let second = second.now_or_never().expect("its turn");
        drop(second);
        drop(third.now_or_never().expect("its turn"));
        assert!(!fair.is_busy());
    }

    #[tokio::test]
    async fn a_queue_lingers_for_a_few_lookups() {
        let fair = FairQueues::default();
        fair.turn(THING).await.linger();
        assert!(fair.is_queued(THING));
        assert!((1..LINGER_LOOKUPS).all(|_| !fair.is_queued(ContentionKey(2))));
        assert!(!fair.is_busy());
    }

    #[tokio::test]
    async fn a_turn_that_nobody_took_is_handed_on() {
        let fair = FairQueues::default();
        let first = fair.turn(THING).await;
        let mut called = Box::pin(fair.turn(THING));
        let mut next = Box::pin(fair.turn(THING));
        assert!(called.as_mut().now_or_never().is_none());
        assert!(next.as_mut().now_or_never().is_none());
        drop(first);
        // The waiter got its turn, but is cancelled before it notices.
        drop(called);
        drop(next.now_or_never().expect("its turn"));
        assert!(!fair.is_busy());
    }

    #[tokio::test]
    async fn a_round_has_those_who_waited_when_it_began_up_to_one_who_does_not_join() {
        let fair = FairQueues::default();
        let mut turn = fair.turn(THING).await;
        let mut early = Box::pin(fair.wait(THING, true));
        let mut alone = Box::pin(fair.wait(THING, false));
        let mut behind = Box::pin(fair.wait(THING, true));
        for waiting in [&mut early, &mut alone, &mut behind] {
            assert!(waiting.as_mut().now_or_never().is_none());
        }
        turn.admit();
        drop(turn.call_next().expect("who waited"));
        assert!(turn.call_next().is_none(), "the next one does not join");
        drop(turn);
        let place = alone.now_or_never();
        assert!(is_first(&place));
        let Some(QueueWaitOutcome::First(mut turn)) = place else {
            return;
        };
        let mut late = Box::pin(fair.wait(THING, true));
        turn.admit();
        assert!(late.as_mut().now_or_never().is_none());
        drop(turn.call_next().expect("who waited"));
        assert!(turn.call_next().is_none(), "who came later waits");
        drop(turn);
        assert!(is_first(&late.now_or_never()));
    }
}
