//! The numbers of sequences that this node may give to its sessions.
//!
//! A range of numbers is reserved with one entry in ENV's log ([`Command::ReserveNumbers`]). All
//! sessions of the node take numbers from it, one after another. The next range is requested when
//! half of the last one is used, and it is larger if that did not take long. So `nextval` waits for
//! the log only when a sequence is first used.
//!
//! With several nodes, only ENV's leader uses ranges of sequences with CACHE 1, so that their
//! numbers are in order: see `ordered`.
//!
//! A sequence that is set to another value ends all ranges reserved before. How no node gives out
//! their numbers after that is in docs/internals/design/0014-numbers-of-sequences.md.

mod ordered;
mod positions;
mod restarts;
mod spare;

pub use protocol::sequences::{Draw, Drawn, Numbers};
pub use restarts::RestartGuard;

use bytes::Bytes;
use catalog::session::Gateway;
use catalog::{Catalog, Sequence, SequencePosition};
use fault_injection::Bug;
use host::{BoxFuture, Host, Instant};
use mesh::{Refusal, Request, Transport};
use node::env::Env;
use ordered::DrawRounds;
use parking_lot::{Mutex, RwLock};
use positions::LeaderPositions;
use protocol::{Kind, Lane};
use repr::error::Result;
use repr::{Feature, GlobalId, SqlError};
use restarts::Restarts;
use spare::{GivenNumbers, SpareMessages};
use state::state::{ReservedNumbers, SequenceValue};
use state::{Command, Outcome, State};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The smallest and the largest range that is reserved ahead. After a crash, what is left of a
/// range is lost.
const RANGE_MIN: u64 = 32;
const RANGE_MAX: u64 = 1 << 16;
/// A range is larger than the last one if half of that was used within this time...
const SHORT: Duration = Duration::from_secs(1);
/// ... and as small as at first if it took this long.
const LONG: Duration = Duration::from_secs(10);
/// A range has at most this part of the numbers that are left before the sequence ends: numbers
/// that another node holds cannot be used here.
const PART_OF_REST: u64 = 64;

/// The answer to a request for numbers.
pub enum NumbersReply {
    Numbers(Numbers),
    /// There are none. This resolves when more are reserved.
    Soon(Reservation),
    /// The sequence was dropped.
    Dropped,
}

/// The result of a reservation, once it is known.
type ReservationResult = Option<Result<ReservedNumbers, ReserveError>>;

#[derive(Clone, Debug)]
pub enum ReserveError {
    /// The sequence was dropped.
    Dropped,
    Failed(SqlError),
}

#[derive(Clone)]
pub struct Reservation(watch::Receiver<ReservationResult>);

impl Reservation {
    /// Waits for the reservation. It may have no numbers, if the sequence has ended.
    pub async fn done(mut self) -> Result<ReservedNumbers, ReserveError> {
        let known = self.0.wait_for(Option::is_some).await;
        let known = known.ok().and_then(|known| known.clone());
        known.unwrap_or_else(|| Err(ReserveError::Failed(SqlError::shutdown())))
    }
}

/// The ranges that this node holds, by sequence.
pub struct Sequences {
    env: Arc<Env>,
    host: Host,
    held: RwLock<BTreeMap<GlobalId, Arc<Mutex<ReservedRanges>>>>,
    rounds: DrawRounds,
    leader_positions: Mutex<LeaderPositions>,
    restarts: Mutex<BTreeMap<GlobalId, Restarts>>,
    spare_messages: Mutex<SpareMessages>,
}

/// The ranges of one sequence, in the order in which they were reserved.
#[derive(Default)]
struct ReservedRanges {
    /// The unused numbers. `before` is the position before the first number that is left.
    ranges: VecDeque<ReservedNumbers>,
    given: GivenNumbers,
    request: Option<Reservation>,
    /// How many numbers the last request has reserved ahead.
    size: u64,
    /// When it was answered.
    answered: Option<Instant>,
}

impl ReservedRanges {
    fn left(&self) -> u64 {
        self.ranges.iter().map(|range| range.count).sum()
    }

    fn take(&mut self, wanted: u64) -> Option<Numbers> {
        let range = self.ranges.front_mut()?;
        let taken = ReservedNumbers {
            count: range.count.min(wanted.max(1)),
            ..*range
        };
        let last_value = taken.last()?;
        range.before = SequencePosition {
            last_value,
            is_called: true,
        };
        range.count -= taken.count;
        match last_value.checked_add(range.increment) {
            Some(next) if range.count > 0 => range.first = next,
            _ => drop(self.ranges.pop_front()),
        }
        let numbers = Numbers {
            first: taken.first,
            increment: taken.increment,
            count: taken.count,
            set_at: taken.set_at,
        };
        self.given.add(numbers, &taken);
        Some(numbers)
    }

    /// Forgets ranges that were reserved before the sequence was set.
    fn forget_before(&mut self, set_at: u64) {
        self.ranges.retain(|range| range.set_at >= set_at);
    }

    /// The first of the last ranges that nothing separates: neither numbers that another node has
    /// reserved, nor any other change of the sequence.
    fn tail(&self, value: &SequenceValue) -> Option<usize> {
        let last = self.ranges.back()?;
        // This node may not have applied its own reservation yet.
        if last.reserved_at < value.changed_at {
            return None;
        }
        let follows = |i: usize| {
            let before = self.ranges[i].before;
            before.is_called && Some(before.last_value) == self.ranges[i - 1].last()
        };
        let first = (1..self.ranges.len()).rev().find(|i| !follows(*i));
        Some(first.unwrap_or(0))
    }

    /// Forgets the ranges after which another node has reserved numbers: it may have given them
    /// out.
    ///
    /// # Errors
    /// The last reservation may be this one, whose result this node is still waiting for.
    fn forget_overtaken(&mut self, value: &SequenceValue) -> Result<(), Reservation> {
        match (self.tail(value), &self.request) {
            (Some(first), _) => drop(self.ranges.drain(..first)),
            (None, Some(request)) => return Err(request.clone()),
            (None, None) => self.ranges.clear(),
        }
        Ok(())
    }

    /// How many numbers to reserve ahead.
    fn next_size(&self, now: Instant) -> u64 {
        let took = self.answered.map(|answered| now.since(answered));
        match took {
            Some(took) if took < SHORT => self.size.saturating_mul(4).min(RANGE_MAX),
            Some(took) if took < LONG => self.size,
            Some(_) | None => RANGE_MIN,
        }
    }
}

impl Sequences {
    pub fn new(env: Arc<Env>, host: Host, gateway: Gateway) -> Arc<Sequences> {
        Arc::new(Sequences {
            env,
            host,
            held: RwLock::default(),
            rounds: DrawRounds::new(),
            leader_positions: Mutex::default(),
            restarts: Mutex::default(),
            spare_messages: Mutex::new(SpareMessages::new(gateway)),
        })
    }

    /// Registers the handlers for the requests that other nodes send to ENV's leader.
    pub(super) fn serve(self: &Arc<Self>, transport: &dyn Transport) {
        self.serve_calls(transport, Kind::DRAW_NUMBERS, Sequences::serve_draws);
        self.serve_calls(
            transport,
            Kind::CLAIMED_DRAW,
            Sequences::serve_claimed_draws,
        );
        self.serve_calls(transport, Kind::NUMBER_RANGES, Sequences::serve_ranges);
    }

    fn serve_calls<F>(
        self: &Arc<Self>,
        transport: &dyn Transport,
        kind: Kind,
        answer: fn(Arc<Self>, Request) -> F,
    ) where
        F: Future<Output = Result<Bytes, Refusal>> + Send + 'static,
    {
        let sequences = Arc::clone(self);
        let handler = move |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
            Box::pin(answer(Arc::clone(&sequences), request))
        };
        transport.serve_calls(Lane::Control, kind, Arc::new(handler));
    }

    fn of(&self, id: GlobalId, catalog: &Catalog) -> Arc<Mutex<ReservedRanges>> {
        if let Some(held) = self.held.read().get(&id) {
            return Arc::clone(held);
        }
        let mut all = self.held.write();
        all.retain(|id, _| catalog.item(*id).is_some());
        Arc::clone(all.entry(id).or_default())
    }

    /// Whether the numbers of ordered sequences come from [`Sequences::draw`].
    pub fn draws_at_leader(&self) -> bool {
        !self.env.group().leads_alone() && self.env.has_feature(Feature::OrderedSequences)
    }

    /// Whether each number of the sequence is larger than those returned before, on any node.
    pub fn is_ordered(&self, id: GlobalId) -> bool {
        is_ordered(self.env.storage().view().catalog(), id)
    }

    /// Takes up to `wanted` numbers, and at least one. They are not older than the last value that
    /// this node knows of. `None`: they have to come from [`Sequences::draw`].
    pub fn take(self: &Arc<Self>, id: GlobalId, wanted: u64) -> Option<NumbersReply> {
        let is_alone = self.env.group().leads_alone();
        let view = self.env.storage().view();
        (is_alone || !is_ordered(view.catalog(), id)).then(|| self.take_here(&view, id, wanted))
    }

    /// Takes numbers from this node's ranges. For an ordered sequence, `view` must have every
    /// reservation from which a number was returned before the statement began.
    fn take_here(self: &Arc<Self>, view: &State, id: GlobalId, wanted: u64) -> NumbersReply {
        let sequence = view.catalog().item(id).and_then(|item| item.sequence());
        let (Some(value), Some(sequence)) = (view.sequence(id), sequence) else {
            return NumbersReply::Dropped;
        };
        let held = self.of(id, view.catalog());
        let mut held = held.lock();
        held.forget_before(value.set_at);
        if is_ordered(view.catalog(), id)
            && !Bug::DrawFromOutdatedRange.is_active()
            && let Err(request) = held.forget_overtaken(value)
        {
            return NumbersReply::Soon(request);
        }
        let taken = held.take(wanted);
        let missing = wanted.saturating_sub(taken.map_or(0, |taken| taken.count));
        if held.request.is_none() && (missing > 0 || held.left() < held.size / 2) {
            held.size = within_rest(held.next_size(self.host.clock.now()), sequence, value);
            self.reserve_more(id, &mut held, missing);
        }
        match (taken, &held.request) {
            (Some(numbers), _) => NumbersReply::Numbers(numbers),
            (None, Some(request)) => NumbersReply::Soon(request.clone()),
            (None, None) => NumbersReply::Dropped,
        }
    }

    /// Requests a range. A task of its own waits for it: a statement may be cancelled meanwhile.
    fn reserve_more(self: &Arc<Self>, id: GlobalId, held: &mut ReservedRanges, missing: u64) {
        let (known, reservation) = watch::channel(None);
        held.request = Some(Reservation(reservation));
        let wanted = if missing > held.size {
            missing.saturating_add(held.size)
        } else {
            held.size
        };
        let sequences = Arc::clone(self);
        let reserve = async move {
            let reserved = sequences.reserve(id, wanted).await;
            sequences.add(id, reserved.as_ref().ok());
            // The statement that has asked may have ended.
            known.send_replace(Some(reserved));
        };
        drop(self.host.spawn.spawn("sequence-numbers", Box::pin(reserve)));
    }

    async fn reserve(
        &self,
        sequence: GlobalId,
        wanted: u64,
    ) -> Result<ReservedNumbers, ReserveError> {
        let command = Command::ReserveNumbers { sequence, wanted };
        let applied = self.env.propose_at(&command).await;
        let outcomes = applied.map_err(ReserveError::Failed)?.outcomes;
        match outcomes.into_iter().next() {
            Some(Outcome::Reserved(reserved)) => Ok(reserved),
            Some(Outcome::CatalogMoved) => Err(ReserveError::Dropped),
            other => {
                let message = format!("numbers were reserved with the outcome {other:?}");
                Err(ReserveError::Failed(SqlError::internal(message)))
            }
        }
    }

    fn add(&self, id: GlobalId, reserved: Option<&ReservedNumbers>) {
        let Some(held) = self.held.read().get(&id).cloned() else {
            return;
        };
        let mut held = held.lock();
        held.request = None;
        held.answered = Some(self.host.clock.now());
        held.ranges.extend(reserved.filter(|range| range.count > 0));
    }

    /// Gives unused numbers back, as far as no others were reserved after them. If that fails, they
    /// are lost.
    async fn release_here(&self, id: GlobalId) {
        let Some(held) = self.held.read().get(&id).cloned() else {
            return;
        };
        let request = held.lock().request.clone();
        if let Some(request) = request {
            // The request has passed its result to `add`.
            let _ = request.done().await;
        }
        let view = self.env.storage().view();
        let Some(value) = view.sequence(id) else {
            return;
        };
        let command = {
            let mut held = held.lock();
            held.forget_before(value.set_at);
            let Some(first) = held.tail(value) else {
                return;
            };
            let unused = held.ranges.split_off(first);
            let (Some(first), Some(last)) = (unused.front(), unused.back()) else {
                return;
            };
            Command::ReturnNumbers {
                sequence: id,
                reserved_at: last.reserved_at,
                position: first.before,
            }
        };
        if let Err(error) = self.env.propose(&command).await {
            tracing::debug!(%error, %id, "unused numbers of a sequence are lost");
        }
    }

    /// The same for all sequences, before this node stops.
    pub async fn release_all(&self) {
        let ids = self.held_sequences().into_iter();
        futures::future::join_all(ids.map(|id| self.release_here(id))).await;
    }

    fn held_sequences(&self) -> Vec<GlobalId> {
        self.held.read().keys().copied().collect()
    }
}

/// A temporary sequence has one user, so it is in order without the leader.
fn is_ordered(catalog: &Catalog, id: GlobalId) -> bool {
    catalog.level.has(Feature::OrderedSequences)
        && catalog.item(id).is_some_and(|item| {
            item.sequence().is_some_and(|sequence| sequence.cache == 1)
                && catalog.temporary_schema_of(item).is_none()
        })
}

/// Limits the size of a range near the end of the sequence.
fn within_rest(size: u64, sequence: &Sequence, value: &SequenceValue) -> u64 {
    let size = size.max(u64::try_from(sequence.cache).unwrap_or_default());
    size.min(share_of_rest(sequence, value)).max(1)
}

/// How many numbers a node or a session may hold before it needs them.
fn share_of_rest(sequence: &Sequence, value: &SequenceValue) -> u64 {
    let next = sequence.next(value.position);
    next.map_or(0, |next| sequence.count_from(next, u64::MAX) / PART_OF_REST)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn called(last_value: i64) -> SequencePosition {
        SequencePosition {
            last_value,
            is_called: true,
        }
    }

    fn range(first: i64, count: u64, reserved_at: u64) -> ReservedNumbers {
        ReservedNumbers {
            first,
            increment: 1,
            count,
            before: called(first - 1),
            set_at: 1,
            reserved_at,
        }
    }

    fn value(last_value: i64, changed_at: u64) -> SequenceValue {
        SequenceValue {
            position: called(last_value),
            set_at: 1,
            changed_at,
        }
    }

    #[test]
    fn numbers_are_taken_in_order_and_the_position_follows() {
        let mut held = ReservedRanges::default();
        held.ranges.extend([range(1, 3, 5), range(4, 2, 7)]);
        let firsts: Vec<_> = [2, 9, 1]
            .map(|wanted| held.take(wanted).map(|n| (n.first, n.count)))
            .into();
        assert_eq!(firsts, [Some((1, 2)), Some((3, 1)), Some((4, 1))]);
        assert_eq!(held.ranges.front().unwrap().before, called(4));
        assert_eq!(held.take(1).unwrap().first, 5);
        assert_eq!(held.take(1), None);
    }

    #[test]
    fn spare_numbers_come_back_only_if_they_are_the_last() {
        const UNUSED: SequencePosition = SequencePosition {
            last_value: 1,
            is_called: false,
        };
        let mut held = ReservedRanges::default();
        held.ranges.extend([range(1, 5, 5), range(6, 20, 7)]);
        held.ranges[0].before = UNUSED;
        let first = held.take(9).unwrap();
        held.take(4);
        let spare = |first_spare, count| Numbers {
            first: first_spare,
            count,
            ..first
        };
        let take_back = |held: &mut ReservedRanges, spare| {
            if let Some(range) = held.given.take_back(spare) {
                held.ranges.push_front(range);
            }
        };
        take_back(&mut held, spare(4, 6));
        assert_eq!(held.tail(&value(25, 7)), Some(0));
        assert_eq!(held.take(6), Some(spare(4, 6)));
        assert_eq!(held.take(1), Some(spare(10, 1)));
        take_back(&mut held, spare(7, 3));
        assert_eq!(held.take(1), Some(spare(11, 1)));
        take_back(&mut held, spare(9, 3));
        take_back(&mut held, spare(1, 8));
        assert_eq!(held.ranges[0].before, UNUSED);
        assert_eq!(held.take(2), Some(spare(1, 2)));
    }

    /// Only the last numbers of a sequence can be given back.
    #[test]
    fn the_tail_ends_where_another_node_has_reserved() {
        let mut held = ReservedRanges::default();
        held.ranges.extend([range(1, 3, 5), range(4, 2, 7)]);
        assert_eq!(held.tail(&value(5, 7)), Some(0));
        assert_eq!(held.tail(&value(9, 8)), None);
        held.ranges.push_back(range(10, 2, 9));
        assert_eq!(held.tail(&value(11, 9)), Some(2));
    }

    #[test]
    fn ordered_numbers_come_only_from_the_last_reservations() {
        let mut held = ReservedRanges::default();
        held.ranges.extend([range(1, 3, 5), range(10, 2, 9)]);
        assert!(held.forget_overtaken(&value(11, 9)).is_ok());
        assert_eq!(held.take(1).unwrap().first, 10);
        // The later reservation may be this node's own.
        held.request = Some(Reservation(watch::channel(None).1));
        assert!(held.forget_overtaken(&value(20, 12)).is_err());
        assert_eq!(held.left(), 1);
        held.request = None;
        assert!(held.forget_overtaken(&value(20, 12)).is_ok());
        assert_eq!(held.take(1), None);
    }
}
