//! The queue of a SUBSCRIBE's batches between its dataflow and the consumer: the client, or the
//! stream to its gateway.

use super::error::{LeaderError, LeaderResult};
use host::metrics::{IntGauge, gauge};
use parking_lot::Mutex;
use protocol::SubscribeBatch;
use repr::{SqlError, SqlState};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::Notify;

/// Maximum size of the batches queued for a slow client. Beyond it, the subscription fails (53400),
/// so that it cannot use up memory.
#[derive(Clone, Copy)]
struct Limits {
    /// For the initial rows if they are computed: the same as for the answer of a query.
    first_bytes: usize,
    /// For later changes.
    bytes: usize,
    /// For all queues of the node. A queue may hold as much as is left of this, so the longest ones
    /// end first.
    node_bytes: usize,
}

const LIMITS: Limits = Limits {
    first_bytes: 1 << 30,
    bytes: 256 << 20,
    node_bytes: usize::MAX,
};
/// A queue may always hold this much, so that slow clients do not end the fast ones.
const GUARANTEED_BYTES: usize = 64 << 10;

/// The sending side.
pub struct SubscribeQueue(Arc<Queue>);

/// The receiving side.
pub struct Receiver(Arc<Queue>);

struct Queue {
    waiting: Mutex<Waiting>,
    /// Notified when a batch is pushed or the sender is dropped.
    pushed: Notify,
}

struct Waiting {
    limits: Limits,
    batches: VecDeque<LeaderResult<SubscribeBatch>>,
    bytes: usize,
    /// Size of the first batch while it is queued; `None`: it has not been pushed yet.
    first_bytes: Option<usize>,
    /// Whether the sender has been dropped.
    closed: bool,
    overflowed: bool,
    /// Total size of all queues on this node.
    total: IntGauge,
}

impl Waiting {
    fn count(&mut self, bytes: usize) {
        self.total.add(bytes as i64 - self.bytes as i64);
        self.bytes = bytes;
    }

    fn push(&mut self, batch: SubscribeBatch) {
        if self.overflowed {
            return;
        }
        let bytes = batch.byte_len();
        let (waits, bytes_max) = match self.first_bytes {
            None => (0, self.limits.first_bytes),
            Some(first) => (self.bytes - first, self.limits.bytes),
        };
        let left = self
            .limits
            .node_bytes
            .saturating_sub(self.total.get() as usize)
            .max(GUARANTEED_BYTES);
        if waits > left {
            self.overflowed = true;
            self.count(0);
            self.batches = [Err(too_slow(false, left).into())].into();
            return;
        }
        if waits + bytes > bytes_max {
            self.overflowed = true;
            let slow = too_slow(self.first_bytes.is_none(), bytes_max);
            return self.batches.push_back(Err(slow.into()));
        }
        self.first_bytes.get_or_insert(bytes);
        match self.batches.back_mut() {
            // Most commits write to other tables: such empty batches are merged, so that only the
            // time advances.
            Some(Ok(last)) if changes_nothing(&batch) => last.append(batch),
            _ => {
                self.count(self.bytes + bytes);
                self.batches.push_back(Ok(batch));
            }
        }
    }

    fn pop(&mut self) -> Option<LeaderResult<SubscribeBatch>> {
        let next = self.batches.pop_front()?;
        if let Ok(batch) = &next {
            self.count(self.bytes - batch.byte_len());
            self.first_bytes = Some(0);
        }
        Some(next)
    }
}

/// Subtracts the remaining batches from the total.
impl Drop for Waiting {
    fn drop(&mut self) {
        self.count(0);
    }
}

fn changes_nothing(batch: &SubscribeBatch) -> bool {
    batch.updates.as_ref().is_ok_and(Vec::is_empty)
}

fn too_slow(at_first: bool, bytes_max: usize) -> SqlError {
    if at_first {
        SqlError::new(
            SqlState::CONFIGURATION_LIMIT_EXCEEDED,
            format!("the subscription begins with more than {bytes_max} bytes of rows"),
        )
        .with_hint("Add a filter, or subscribe WITH (SNAPSHOT = false).")
    } else {
        SqlError::new(
            SqlState::CONFIGURATION_LIMIT_EXCEEDED,
            "the subscription's client is too slow",
        )
        .with_detail(format!(
            "More than {bytes_max} bytes of changes were waiting for it."
        ))
        .with_hint("Subscribe again AS OF the last progress, or fetch faster.")
    }
}

impl SubscribeQueue {
    pub fn new() -> (SubscribeQueue, Receiver) {
        SubscribeQueue::for_client(LIMITS.node_bytes)
    }

    /// The queue in front of a client. It also ends if all queues of the node approach `node_bytes`.
    pub fn for_client(node_bytes: usize) -> (SubscribeQueue, Receiver) {
        let total = gauge(
            "clusterd_subscribe_buffer_bytes",
            "Bytes queued for the clients of subscriptions.",
        );
        SubscribeQueue::within(
            Limits {
                node_bytes,
                ..LIMITS
            },
            total,
        )
    }

    fn within(limits: Limits, total: IntGauge) -> (SubscribeQueue, Receiver) {
        let waiting = Waiting {
            limits,
            batches: VecDeque::new(),
            bytes: 0,
            first_bytes: None,
            closed: false,
            overflowed: false,
            total,
        };
        let queue = Arc::new(Queue {
            waiting: Mutex::new(waiting),
            pushed: Notify::new(),
        });
        (SubscribeQueue(Arc::clone(&queue)), Receiver(queue))
    }

    pub fn push(&self, batch: SubscribeBatch) {
        self.0.waiting.lock().push(batch);
        self.0.pushed.notify_one();
    }

    pub fn has_overflowed(&self) -> bool {
        self.0.waiting.lock().overflowed
    }

    pub fn fail(&self, error: LeaderError) {
        self.0.waiting.lock().batches.push_back(Err(error));
        self.0.pushed.notify_one();
    }
}

impl Drop for SubscribeQueue {
    fn drop(&mut self) {
        self.0.waiting.lock().closed = true;
        self.0.pushed.notify_one();
    }
}

impl Receiver {
    /// The next batch; `None` when the leadership has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<LeaderResult<SubscribeBatch>> {
        loop {
            {
                let mut waiting = self.0.waiting.lock();
                let next = waiting.pop();
                if next.is_some() || waiting.closed {
                    return next;
                }
            }
            self.0.pushed.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A gauge that no other test changes.
    fn own_gauge() -> IntGauge {
        IntGauge::new("bytes", "Queued bytes.").expect("the name is valid")
    }

    #[test]
    fn the_longest_queue_ends_when_the_node_is_full() {
        let (limits, total) = (
            Limits {
                node_bytes: 10 * GUARANTEED_BYTES,
                ..LIMITS
            },
            own_gauge(),
        );
        let (slow, _unread) = SubscribeQueue::within(limits, total.clone());
        let (fast, mut receiver) = SubscribeQueue::within(limits, total.clone());
        for lower in 0..20 {
            slow.push(batch(lower, GUARANTEED_BYTES));
            fast.push(batch(lower, GUARANTEED_BYTES));
            assert!(total.get() as usize <= limits.node_bytes);
            assert!(matches!(
                futures::executor::block_on(receiver.next()),
                Some(Ok(_))
            ));
        }
        assert!(slow.has_overflowed());
        assert_eq!(total.get(), 0);
    }

    #[test]
    fn queued_bytes_are_counted_until_taken_or_dropped() {
        let total = own_gauge();
        let batch = SubscribeBatch {
            lower: 1,
            upper: Some(2),
            updates: Ok(vec![(1, repr::Row::default(), 1)]),
        };
        let (queue, mut receiver) = SubscribeQueue::within(LIMITS, total.clone());
        queue.push(batch.clone());
        queue.push(batch.clone());
        assert_eq!(total.get(), 2 * batch.byte_len() as i64);
        let taken = futures::executor::block_on(receiver.next());
        assert!(matches!(taken, Some(Ok(_))));
        assert_eq!(total.get(), batch.byte_len() as i64);
        drop((queue, receiver));
        assert_eq!(total.get(), 0);
    }

    fn batch(lower: u64, text: usize) -> SubscribeBatch {
        let row = repr::Row::pack_slice(&[repr::Datum::String(&"x".repeat(text))]);
        let updates = (0..text.min(1)).map(|_| (lower, row.clone(), 1));
        SubscribeBatch {
            lower,
            upper: Some(lower + 1),
            updates: Ok(updates.collect()),
        }
    }

    #[test]
    fn empty_batches_take_no_room() {
        let (queue, mut receiver) = SubscribeQueue::new();
        for lower in 0..1000 {
            queue.push(batch(lower, usize::from(lower == 500)));
        }
        let mut next = || futures::executor::block_on(receiver.next()).expect("a batch");
        let before = next().expect("no error");
        assert_eq!((before.lower, before.upper), (0, Some(500)));
        let change = next().expect("no error");
        assert_eq!((change.lower, change.upper), (500, Some(1000)));
        assert_eq!(change.updates.expect("rows").len(), 1);
        assert!(receiver.0.waiting.lock().batches.is_empty());
    }

    #[test]
    fn initial_rows_and_changes_have_separate_limits() {
        const PIECE: usize = 1000;
        let (queue, mut receiver) = SubscribeQueue::within(
            Limits {
                first_bytes: 10 * PIECE,
                bytes: 4 * PIECE,
                ..LIMITS
            },
            own_gauge(),
        );
        let mut first = batch(0, PIECE);
        let row = first.updates.as_ref().expect("rows")[0].clone();
        first.updates = Ok(vec![row; 8]);
        queue.push(first);
        for lower in 1..5 {
            queue.push(batch(lower, PIECE));
        }
        let mut next = || futures::executor::block_on(receiver.next()).expect("a batch");
        for lower in 0..4 {
            assert_eq!(next().expect("no error").lower, lower);
        }
        let slow = next();
        assert!(
            matches!(&slow, Err(LeaderError::Sql(error)) if error.sqlstate == SqlState::CONFIGURATION_LIMIT_EXCEEDED),
            "{slow:?}"
        );
    }
}
