//! Decides which writes are proposed when, so that CLUSTERs share the log fairly.
//!
//! The **cost** of a request is its size, plus the bytes that the log could take in the time of its
//! apply. A queue whose waiting transactions cost little is **light**. It waits only for its own
//! earlier entries, to form batches, and never for other queues' heavy ones.
//!
//! Chunks and all other transactions are **heavy**, and share one [window](super::window). When that
//! has room, the queue that has been served the least cost adds one quantum (start-time fair queueing).
//! A queue that was idle gets no credit for that time. A gateway also gives each queue one proposal
//! beyond the window, so that each is present at the leader, which divides the log.
//!
//! Clients that are answered together do not send their next transactions at the same moment. The
//! first one would start an entry of its own, and all others would have to wait until that is
//! committed. So a queue may send a second entry while its first is in flight, once half of its recently
//! active writers are waiting. On a slow network more entries overlap, see [`crate::env::pacing`].

use super::window::{HeavyProposal, QUANTUM_BYTES, Window};
use crate::env::pacing::BatchPacer;
use host::Instant;
use repr::ClusterId;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The highest cost of a light queue's waiting transactions.
const LIGHT_BYTES_MAX: usize = 32 << 10;
/// The light queues of one entry have at most this cost together.
const ENTRY_BYTES_MAX: usize = 1 << 20;
/// With this many light entries in flight, the leader lets further queues gather for a common one.
const LIGHT_ENTRIES_MAX: usize = 4;
const LIGHT_ENTRIES_MAX_ON_SLOW_NETWORK: usize = 32;
/// A second entry in flight has at least this many transactions.
const SECOND_TXNS_MIN: usize = 4;
/// The least window for the transactions of a CLUSTER that writes alone.
const UNCONTENDED_BYTES_MIN: usize = 8 * QUANTUM_BYTES;
/// A CLUSTER writes alone if no other has written for this long.
const CONTENDED_FOR: Duration = Duration::from_secs(5);
/// The log carries about 40 MB/s, so a byte is worth this much time of apply.
const APPLY_NANOS_PER_BYTE: f64 = 25.0;
/// Bounds the effect of a pause of the process during an apply.
const COST_PER_BYTE_MAX: f64 = 64.0;
/// The weight of the past in the measured time of apply, for each entry.
const DECAY: f64 = 0.875;

/// A CLUSTER, or `None` for the system.
type QueueId = Option<ClusterId>;

pub(super) struct Conditions {
    pub now: Instant,
    /// See [`crate::env::Env::long_round_trip`].
    pub round_trip: Option<Duration>,
    /// Only the leader puts several queues into one proposal.
    pub is_leader: bool,
}

pub(super) enum NextStep<T, C> {
    Propose(Proposal<T, C>, Flight),
    /// For this long, or until a request arrives or a proposal completes.
    Wait(Option<Duration>),
}

pub(super) enum Proposal<T, C> {
    Batch(Vec<T>),
    Chunk(C),
}

/// The account of a proposal, for [`FairQueues::complete`].
pub(super) struct Flight {
    shares: Vec<Share>,
    sent: Instant,
    /// `None` if the proposal is light.
    heavy: Option<HeavyProposal>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FlightEnd {
    /// The proposal was not sent or has failed, so its time says nothing about the log.
    NotApplied,
    /// This node has led, and the apply has taken this long.
    AppliedHere(Duration),
    AppliedElsewhere,
}

impl FlightEnd {
    pub fn applied(apply_time: Option<Duration>) -> FlightEnd {
        apply_time.map_or(FlightEnd::AppliedElsewhere, FlightEnd::AppliedHere)
    }
}

/// One queue's part of a proposal.
struct Share {
    queue: QueueId,
    bytes: usize,
    /// `None` for a chunk.
    txns: Option<usize>,
}

impl Flight {
    /// The CLUSTER of all requests of the proposal, if they have only one.
    pub fn cluster(&self) -> QueueId {
        match &self.shares[..] {
            [only] => only.queue,
            _ => None,
        }
    }

    /// The number of transactions, and their bytes.
    pub fn size(&self) -> (usize, usize) {
        let txns = self.shares.iter().filter_map(|share| share.txns).sum();
        (txns, self.shares.iter().map(|share| share.bytes).sum())
    }
}

/// The work of a queue since [`FairQueues::take_totals`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Totals {
    /// The transactions and chunks of this node's own writers.
    pub requests: u64,
    /// The time in the queue, summed over the transactions and chunks of all gateways.
    pub waited: Duration,
    /// These two count only while this node leads.
    pub logged_bytes: u64,
    pub apply_time: Duration,
    /// The transactions and chunks that wait now.
    pub waiting: u64,
}

struct Request<W> {
    work: W,
    bytes: usize,
    /// The number of its transactions; 1 for a chunk.
    count: usize,
    is_own: bool,
    arrived: Instant,
}

struct Queue<T, C> {
    txns: VecDeque<Request<T>>,
    chunks: VecDeque<Request<C>>,
    /// The number and the size of all transactions in `txns`.
    waiting_txns: usize,
    waiting_bytes: usize,
    batches: Batching,
    heavy_in_flight: usize,
    /// The virtual time at which the queue's next heavy proposal starts.
    served: u64,
    /// Chunks and heavy transactions take turns.
    has_sent_chunk_last: bool,
    /// Recent bytes, and the nanoseconds of their apply.
    applied: (f64, f64),
    totals: Totals,
}

/// A queue's entries of transactions in flight.
#[derive(Default)]
struct Batching {
    entries: usize,
    txns: usize,
    /// Estimated number of active writers: the transactions that were in flight or waiting when the
    /// last entry completed.
    writers: usize,
    pacer: BatchPacer,
}

/// See the module. `T` is a request with transactions, and `C` a chunk.
pub(super) struct FairQueues<T, C> {
    queues: BTreeMap<QueueId, Queue<T, C>>,
    window: Window,
    /// The cost of the heavy proposals in flight.
    heavy_cost: usize,
    light_entries: usize,
    /// The start of the last heavy proposal.
    virtual_time: u64,
    /// The number of requests in all queues.
    waiting: usize,
    /// The CLUSTER of the last request, and its time.
    last_writer: Option<(ClusterId, Instant)>,
    contended_until: Instant,
}

impl<T, C> Default for FairQueues<T, C> {
    fn default() -> Self {
        FairQueues {
            queues: BTreeMap::new(),
            window: Window::default(),
            heavy_cost: 0,
            light_entries: 0,
            virtual_time: 0,
            waiting: 0,
            last_writer: None,
            contended_until: Instant::default(),
        }
    }
}

impl<T, C> FairQueues<T, C> {
    pub fn has_waiting(&self) -> bool {
        self.waiting > 0
    }

    /// Whether nothing waits, and nothing is in flight.
    pub fn is_idle(&self) -> bool {
        self.waiting == 0 && self.light_entries == 0 && self.heavy_cost == 0
    }

    pub fn window_chunks(&self) -> usize {
        self.window.bytes().div_ceil(QUANTUM_BYTES)
    }

    /// `is_own`: the request comes from a writer on this node, not from another gateway.
    pub fn push_txns(
        &mut self,
        id: QueueId,
        work: T,
        (count, bytes): (usize, usize),
        is_own: bool,
        arrived: Instant,
    ) {
        let queue = self.admit(id, arrived);
        queue.waiting_txns += count;
        queue.waiting_bytes += bytes;
        queue.txns.push_back(Request {
            work,
            bytes,
            count,
            is_own,
            arrived,
        });
    }

    pub fn push_chunk(
        &mut self,
        id: QueueId,
        work: C,
        bytes: usize,
        is_own: bool,
        arrived: Instant,
    ) {
        self.admit(id, arrived).chunks.push_back(Request {
            work,
            bytes,
            count: 1,
            is_own,
            arrived,
        });
    }

    fn admit(&mut self, id: QueueId, now: Instant) -> &mut Queue<T, C> {
        if let Some(cluster) = id
            && let Some((other, at)) = self.last_writer.replace((cluster, now))
            && other != cluster
        {
            self.contended_until = at + CONTENDED_FOR;
        }
        self.waiting += 1;
        let queue = self.queues.entry(id).or_insert_with(Queue::new);
        queue.served = queue.served.max(self.virtual_time);
        queue
    }

    pub fn next_step(&mut self, conditions: &Conditions) -> NextStep<T, C> {
        if self.waiting == 0 {
            return NextStep::Wait(None);
        }
        let step = self.next_light(conditions);
        step.or_else(|| self.next_heavy(conditions))
            .unwrap_or_else(|| {
                let delays = self
                    .queues
                    .values()
                    .filter_map(|queue| queue.delay(conditions));
                NextStep::Wait(delays.filter(|delay| !delay.is_zero()).min())
            })
    }

    fn is_contended(&self, conditions: &Conditions) -> bool {
        conditions.now < self.contended_until
    }

    fn next_light(&mut self, conditions: &Conditions) -> Option<NextStep<T, C>> {
        let entries_max = match conditions.round_trip {
            Some(_) => LIGHT_ENTRIES_MAX_ON_SLOW_NETWORK,
            None => LIGHT_ENTRIES_MAX,
        };
        if conditions.is_leader && self.light_entries >= entries_max {
            return None;
        }
        let is_contended = self.is_contended(conditions);
        let (mut requests, mut shares, mut cost) = (vec![], vec![], 0);
        while cost < ENTRY_BYTES_MAX && (conditions.is_leader || shares.is_empty()) {
            let ready = self.queues.iter_mut().filter(|(_, queue)| {
                queue.delay(conditions) == Some(Duration::ZERO) && queue.is_light(is_contended)
            });
            let Some((id, queue)) = ready.min_by_key(|(_, queue)| queue.txns[0].arrived) else {
                break;
            };
            let share = queue.take_txns(*id, &mut requests, is_contended, conditions.now);
            cost += queue.cost(share.bytes, is_contended);
            shares.push(share);
        }
        if shares.is_empty() {
            return None;
        }
        self.waiting -= requests.len();
        self.light_entries += 1;
        let flight = Flight {
            shares,
            sent: conditions.now,
            heavy: None,
        };
        Some(NextStep::Propose(Proposal::Batch(requests), flight))
    }

    fn next_heavy(&mut self, conditions: &Conditions) -> Option<NextStep<T, C>> {
        let (is_contended, window) = (self.is_contended(conditions), self.window.bytes());
        let txn_window = if is_contended {
            window
        } else {
            window.max(UNCONTENDED_BYTES_MIN)
        };
        let has_room = |queue: &Queue<T, C>, window: usize| {
            self.heavy_cost < window || !conditions.is_leader && queue.heavy_in_flight == 0
        };
        let ready = self.queues.iter().filter_map(|(id, queue)| {
            let has_chunk = !queue.chunks.is_empty() && has_room(queue, window);
            let has_txns =
                queue.has_heavy_batch(conditions, is_contended) && has_room(queue, txn_window);
            let sends_chunk = has_chunk && !(has_txns && queue.has_sent_chunk_last);
            (has_chunk || has_txns).then_some((queue.served, *id, sends_chunk))
        });
        let (start, id, sends_chunk) = ready.min()?;
        let queue = self.queues.get_mut(&id)?;
        let (proposal, share) = if sends_chunk {
            let chunk = queue.chunks.pop_front()?;
            queue.totals.note_sent(&chunk, conditions.now);
            self.waiting -= 1;
            let share = Share {
                queue: id,
                bytes: chunk.bytes,
                txns: None,
            };
            (Proposal::Chunk(chunk.work), share)
        } else {
            let mut requests = vec![];
            let share = queue.take_txns(id, &mut requests, is_contended, conditions.now);
            self.waiting -= requests.len();
            (Proposal::Batch(requests), share)
        };
        let cost = queue.cost(share.bytes, is_contended).max(1);
        queue.has_sent_chunk_last = sends_chunk;
        queue.heavy_in_flight += 1;
        queue.served += cost as u64;
        self.virtual_time = self.virtual_time.max(start);
        let flight = Flight {
            shares: vec![share],
            sent: conditions.now,
            heavy: Some(HeavyProposal {
                cost,
                ahead: self.heavy_cost,
                round_trip: conditions.round_trip,
            }),
        };
        self.heavy_cost += cost;
        Some(NextStep::Propose(proposal, flight))
    }

    pub fn complete(&mut self, flight: &Flight, end: FlightEnd, now: Instant) {
        match &flight.heavy {
            Some(heavy) => {
                self.heavy_cost -= heavy.cost;
                if end != FlightEnd::NotApplied {
                    let took = now.since(flight.sent);
                    self.window.adapt(heavy, took);
                }
            }
            None => self.light_entries -= 1,
        }
        let (_, all_bytes) = flight.size();
        for share in &flight.shares {
            let queue = self.queues.get_mut(&share.queue);
            let queue = queue.expect("a queue stays while it has a proposal in flight");
            queue.heavy_in_flight -= usize::from(flight.heavy.is_some());
            if let Some(txns) = share.txns {
                let batches = &mut queue.batches;
                batches.writers = batches.txns + queue.waiting_txns;
                batches.txns -= txns;
                batches.entries -= 1;
            }
            if let FlightEnd::AppliedHere(time) = end {
                let time = time.mul_f64(share.bytes as f64 / all_bytes.max(1) as f64);
                queue.note_apply(share.bytes, time);
            }
        }
    }

    /// Also forgets the idle queues of CLUSTERs that no longer exist.
    pub fn take_totals(&mut self, exists: impl Fn(ClusterId) -> bool) -> Vec<(QueueId, Totals)> {
        self.queues
            .retain(|id, queue| id.is_none_or(&exists) || !queue.is_idle());
        let take = |(id, queue): (&QueueId, &mut Queue<T, C>)| {
            let totals = Totals {
                waiting: (queue.waiting_txns + queue.chunks.len()) as u64,
                ..std::mem::take(&mut queue.totals)
            };
            (*id, totals)
        };
        self.queues.iter_mut().map(take).collect()
    }
}

impl<T, C> Queue<T, C> {
    fn new() -> Self {
        Queue {
            txns: VecDeque::new(),
            chunks: VecDeque::new(),
            waiting_txns: 0,
            waiting_bytes: 0,
            batches: Batching::default(),
            heavy_in_flight: 0,
            served: 0,
            has_sent_chunk_last: false,
            applied: (0.0, 0.0),
            totals: Totals::default(),
        }
    }

    fn is_idle(&self) -> bool {
        self.txns.is_empty()
            && self.chunks.is_empty()
            && self.batches.entries + self.heavy_in_flight == 0
    }

    /// A CLUSTER that writes alone delays nobody, so a slow apply does not make its entries smaller.
    fn cost(&self, bytes: usize, is_contended: bool) -> usize {
        let (applied_bytes, nanos) = self.applied;
        if !is_contended || applied_bytes == 0.0 {
            return bytes;
        }
        let per_byte = 1.0 + nanos / applied_bytes / APPLY_NANOS_PER_BYTE;
        (bytes as f64 * per_byte.min(COST_PER_BYTE_MAX)) as usize
    }

    fn note_apply(&mut self, bytes: usize, time: Duration) {
        let (old_bytes, old_nanos) = self.applied;
        self.applied = (
            DECAY * old_bytes + bytes as f64,
            DECAY * old_nanos + time.as_nanos() as f64,
        );
        self.totals.logged_bytes += bytes as u64;
        self.totals.apply_time += time;
    }

    fn is_light(&self, is_contended: bool) -> bool {
        self.cost(self.waiting_bytes, is_contended) <= LIGHT_BYTES_MAX
    }

    /// A full batch has no reason to wait for further transactions.
    fn has_heavy_batch(&self, conditions: &Conditions, is_contended: bool) -> bool {
        !self.is_light(is_contended)
            && (self.cost(self.waiting_bytes, is_contended) >= QUANTUM_BYTES
                || self.delay(conditions) == Some(Duration::ZERO))
    }

    /// How long the waiting transactions should gather; `None` if there are none, or if time alone will
    /// not allow their entry.
    fn delay(&self, conditions: &Conditions) -> Option<Duration> {
        if self.txns.is_empty() {
            return None;
        }
        let Batching {
            entries,
            writers,
            pacer,
            ..
        } = &self.batches;
        if *entries == 1 && self.waiting_txns >= SECOND_TXNS_MIN.max(writers / 2) {
            return Some(Duration::ZERO);
        }
        pacer.delay_at(conditions.now, conditions.round_trip, *entries)
    }

    /// Moves one quantum of transactions into an entry.
    fn take_txns(
        &mut self,
        id: QueueId,
        entry: &mut Vec<T>,
        is_contended: bool,
        now: Instant,
    ) -> Share {
        let (mut bytes, mut txns) = (0, 0);
        while let Some(next) = self.txns.front() {
            if txns > 0 && self.cost(bytes + next.bytes, is_contended) > QUANTUM_BYTES {
                break;
            }
            let request = self.txns.pop_front().expect("it has a front");
            self.totals.note_sent(&request, now);
            bytes += request.bytes;
            txns += request.count;
            entry.push(request.work);
        }
        self.waiting_bytes -= bytes;
        self.waiting_txns -= txns;
        self.batches.entries += 1;
        self.batches.txns += txns;
        self.batches.pacer.note_sent_at(now);
        Share {
            queue: id,
            bytes,
            txns: Some(txns),
        }
    }
}

impl Totals {
    fn note_sent<W>(&mut self, request: &Request<W>, now: Instant) {
        self.requests += u64::from(request.is_own);
        self.waited += now.since(request.arrived) * request.count as u32;
    }
}

#[cfg(test)]
mod tests;
