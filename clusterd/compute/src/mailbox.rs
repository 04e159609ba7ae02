//! The queues of one worker: commands and table changes in order, and peeks separately.

use crate::account::DataflowUse;
use crate::checkpoint::{Capture, Resume};
use crate::feed::{TableChanges, TableSnapshot};
use crate::snapshot::BatchOwner;
use crate::sync::lock;
use protocol::instance::{BuildPolicy, DataflowFailure, Splits};

use crate::measure::Measurement;
use crate::peek::PeekTask;
use crate::published::PublishedTraces;
use crate::trace::batch::SortedBatch;
use protocol::compute::{Numbered, PeekId};
use repr::{GlobalId, ShardId, SqlError};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Waker;

/// What all workers receive in the same order.
#[derive(Clone)]
pub enum Order {
    Command(Arc<RoutedCommand>),
    Tables(Arc<TableChanges>),
    /// A dataflow has to end for lack of memory.
    GiveUp {
        id: GlobalId,
        why: Shortage,
    },
    /// See [`DataflowFailure`].
    Fail(Arc<DataflowFailure>),
    /// The preceding table changes stand for many commits, which other processes may take one by one.
    Jumped,
    /// The peek has been cancelled.
    Forget(PeekId),
    /// Asks for the figures of a dataflow's operators.
    Measure(GlobalId, Arc<Measurement>),
    /// Asks for the traces of a checkpoint.
    Capture(Arc<Capture>),
    Shutdown,
}

/// Why memory is short, and what the user can do.
#[derive(Clone, Debug)]
pub struct Shortage {
    pub detail: String,
    pub hint: &'static str,
    /// The process itself is short of memory: more dataflows will be given up unless memory is
    /// freed soon.
    pub is_urgent: bool,
}

/// A command with snapshots of the tables that it reads, taken once so that all workers see the
/// same data.
pub struct RoutedCommand {
    pub numbered: Numbered,
    /// An error: this process cannot run the dataflow.
    pub snapshots: Result<Snapshots, SqlError>,
    /// Position among all commands of the process.
    pub number: u64,
    pub policy: BuildPolicy,
    pub splits: Splits,
    /// If set, the snapshots have only the changes after its time.
    pub resume: Option<Resume>,
    /// For the dataflow that the command creates, if any.
    pub wanted: DataflowLiveness,
}

/// Counts the local workers on which a dataflow has not been dropped, and records its memory on each.
///
/// Workers process the drop at different moments. Until the last one has, it may still answer reads
/// based on the frontier alone, so every worker continues its part.
#[derive(Clone)]
pub struct DataflowLiveness(Arc<OnWorkers>);

struct OnWorkers {
    left: AtomicUsize,
    bytes: Box<[AtomicU64]>,
    disk_bytes: Box<[AtomicU64]>,
}

impl DataflowLiveness {
    pub fn by(workers: usize) -> DataflowLiveness {
        DataflowLiveness(Arc::new(OnWorkers {
            left: AtomicUsize::new(workers),
            bytes: (0..workers).map(|_| AtomicU64::new(0)).collect(),
            disk_bytes: (0..workers).map(|_| AtomicU64::new(0)).collect(),
        }))
    }

    /// Called once by each worker when it stops answering reads of the dataflow.
    pub fn give_up(&self) {
        self.0.left.fetch_sub(1, Ordering::AcqRel);
    }

    pub fn by_nobody(&self) -> bool {
        self.0.left.load(Ordering::Acquire) == 0
    }

    /// Records the dataflow's bytes in memory and on disk on one worker; returns the totals of all workers.
    pub fn record(&self, worker: usize, own: &DataflowUse) -> (u64, u64) {
        let total = |all: &[AtomicU64], bytes| {
            all[worker].store(bytes, Ordering::Relaxed);
            all.iter().map(|bytes| bytes.load(Ordering::Relaxed)).sum()
        };
        (
            total(&self.0.bytes, own.bytes),
            total(&self.0.disk_bytes, own.disk_bytes),
        )
    }
}

pub type Snapshots = BTreeMap<ShardId, Arc<dyn TableSnapshot>>;

#[derive(Default)]
struct Peeks {
    waiting: Vec<PeekTask>,
    /// Batches of finished reads, for the worker to free.
    returned: Vec<SortedBatch>,
    /// The worker has ended: further peeks are refused, so that no client waits for ever.
    closed: bool,
}

/// The mailboxes of all workers.
pub struct Mailboxes {
    by_worker: Vec<Arc<Mailbox>>,
    turn: Mutex<()>,
}

/// The exclusive right to send orders. It makes all workers receive them in the same order, so that
/// a snapshot and the table changes after it fit together.
pub struct SendPermit<'a> {
    mailboxes: &'a Mailboxes,
    _alone: MutexGuard<'a, ()>,
}

impl Mailboxes {
    pub fn new(workers: usize) -> Mailboxes {
        Mailboxes {
            by_worker: (0..workers).map(|_| Arc::default()).collect(),
            turn: Mutex::default(),
        }
    }

    pub fn turn(&self) -> SendPermit<'_> {
        SendPermit {
            mailboxes: self,
            _alone: lock(&self.turn),
        }
    }

    /// Tells all workers to end a dataflow for lack of memory, at the same position in their
    /// queues.
    pub fn give_up(&self, id: GlobalId, why: Shortage) {
        self.turn().order(&Order::GiveUp { id, why });
    }
}

impl Deref for Mailboxes {
    type Target = [Arc<Mailbox>];

    fn deref(&self) -> &[Arc<Mailbox>] {
        &self.by_worker
    }
}

impl SendPermit<'_> {
    pub fn order(&self, order: &Order) {
        for mailbox in self.mailboxes.iter() {
            mailbox.push_order(order.clone());
        }
    }

    /// Queues table changes without writes, which need not wake the workers.
    pub fn leave_time(&self, order: &Order) {
        for mailbox in self.mailboxes.iter() {
            mailbox.leave_time(order.clone());
        }
    }
}

#[derive(Default)]
pub struct Mailbox {
    orders: Mutex<VecDeque<Order>>,
    peeks: Mutex<Peeks>,
    /// The batches that readers can take without a message.
    pub published: Arc<PublishedTraces>,
    /// Whether the worker sleeps or is about to.
    parked: AtomicBool,
    /// Whether a peek has arrived since the worker last began a round.
    has_peek: Arc<AtomicBool>,
    /// Commits that the worker has taken but not yet fed to all dataflows.
    unfed: AtomicUsize,
    /// Whether the worker had dataflows that were not idle at the end of its last round.
    has_active: AtomicBool,
    waker: OnceLock<Waker>,
}

impl Mailbox {
    /// Sets how the worker is woken.
    pub fn attach(&self, waker: Waker) {
        self.waker.get_or_init(|| waker);
    }

    fn push_order(&self, order: Order) {
        lock(&self.orders).push_back(order);
        self.wake();
    }

    /// Replaces a preceding order that also only advances time.
    fn leave_time(&self, order: Order) {
        let mut orders = lock(&self.orders);
        if let Some(Order::Tables(before)) = orders.back()
            && before.writes.is_empty()
        {
            orders.pop_back();
        }
        orders.push_back(order);
    }

    pub fn push_peek(&self, peek: PeekTask) {
        let mut peeks = lock(&self.peeks);
        if peeks.closed {
            // Dropping the peek runs its reply, which must not happen under the lock.
            drop(peeks);
            return drop(peek);
        }
        peeks.waiting.push(peek);
        drop(peeks);
        self.has_peek.store(true, Ordering::Relaxed);
        self.wake();
    }

    /// Wakes the worker if it sleeps.
    pub fn wake(&self) {
        if self.parked.swap(false, Ordering::SeqCst) {
            self.unpark();
        }
    }

    /// Ends the worker's current or next sleep, for news that is not in this mailbox.
    pub fn unpark(&self) {
        if let Some(waker) = self.waker.get() {
            waker.wake_by_ref();
        }
    }

    /// Number of waiting orders and of commits that are still being fed.
    pub fn orders(&self) -> usize {
        lock(&self.orders).len() + self.unfed.load(Ordering::Relaxed)
    }

    pub fn next_order(&self) -> Option<Order> {
        lock(&self.orders).pop_front()
    }

    /// Moves all waiting peeks to `into`, and returns the batches that are to be freed.
    pub fn take_peeks(&self, into: &mut Vec<PeekTask>) -> Vec<SortedBatch> {
        let mut peeks = lock(&self.peeks);
        into.append(&mut peeks.waiting);
        std::mem::take(&mut peeks.returned)
    }

    /// Called when the worker ends: waiting and later peeks are refused.
    pub fn close(&self) {
        let mut peeks = lock(&self.peeks);
        peeks.closed = true;
        let waiting = std::mem::take(&mut peeks.waiting);
        let returned = std::mem::take(&mut peeks.returned);
        drop(peeks);
        drop((waiting, returned));
    }

    /// Announces that the worker is about to sleep. False: there are messages.
    pub fn prepare_to_park(&self) -> bool {
        self.parked.store(true, Ordering::SeqCst);
        let empty = lock(&self.orders).is_empty() && lock(&self.peeks).waiting.is_empty();
        if !empty {
            self.parked.store(false, Ordering::SeqCst);
        }
        empty
    }

    /// The flag that is set while a peek may be waiting.
    pub fn peek_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.has_peek)
    }

    pub fn set_unfed(&self, commits: usize) {
        self.unfed.store(commits, Ordering::Relaxed);
    }

    pub fn set_has_active(&self, has_active: bool) {
        self.has_active.store(has_active, Ordering::Relaxed);
    }

    pub fn has_active(&self) -> bool {
        self.has_active.load(Ordering::Relaxed)
    }

    /// Called when the worker begins a round, in which it takes all waiting messages.
    pub fn unparked(&self) {
        self.has_peek.store(false, Ordering::Relaxed);
        self.parked.store(false, Ordering::SeqCst);
    }
}

impl BatchOwner for Mailbox {
    fn return_batches(&self, mut batches: Vec<SortedBatch>) {
        let mut peeks = lock(&self.peeks);
        if !peeks.closed {
            peeks.returned.append(&mut batches);
        }
        drop(peeks);
        self.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_workers_get_orders_of_several_senders_in_one_order() {
        const SENDERS: u128 = 4;
        const ORDERS: u128 = 5_000;
        let mailboxes = Mailboxes::new(2);
        std::thread::scope(|scope| {
            for sender in 0..SENDERS {
                let mailboxes = &mailboxes;
                scope.spawn(move || {
                    for n in 0..ORDERS {
                        let id = PeekId(sender * ORDERS + n);
                        mailboxes.turn().order(&Order::Forget(id));
                    }
                });
            }
        });
        let got = |worker: usize| -> Vec<PeekId> {
            std::iter::from_fn(|| mailboxes[worker].next_order())
                .map(|order| {
                    let Order::Forget(id) = order else {
                        unreachable!("nothing else was sent")
                    };
                    id
                })
                .collect()
        };
        let first = got(0);
        assert_eq!(first.len() as u128, SENDERS * ORDERS);
        assert!(first == got(1), "another order on the other worker");
    }
}
