//! Cooperative scheduling of one worker's operators, so that none blocks the others.
//!
//! A worker does everything on one thread: it maintains all views, builds new ones, runs queries
//! and answers reads. One operator may have minutes of work, so each works in small pieces and asks
//! [`Slice::may_continue`] before the next one.
//!
//! Small work is done at once: in each step of timely, an operator without a backlog may do one
//! piece, and more until it has taken `SMALL_WORK` and the step has taken `STEP`. An operator that
//! has work left then has a *backlog*, and continues only in its *turn*, a time slice that lasts
//! until the end of the worker's round. The turn goes round-robin to the dataflows that have a
//! backlog. If its holder finishes early, the next dataflow gets the rest in the same step, so the
//! number of steps follows the amount of work, not the number of backlogs. Within a dataflow the
//! operator furthest from the inputs goes first, so that its input is consumed before more is
//! produced; the inputs go last. Freeing discarded memory gets a turn after the last dataflow.
//!
//! ```text
//! backlogs: operators 1 and 2 of dataflow 1, operator 1 of dataflow 2
//!
//! step  turn
//! 1     dataflow 1, operator 2
//! 2     dataflow 2, operator 1
//! 3     dataflow 1, operator 2, which finishes; then dataflow 2, operator 1
//! 4     dataflow 1, operator 1
//! ```
//!
//! Reads have priority. A turn ends early when a read arrives, and turns are short while a read
//! waits for its view to catch up with the tables, which takes several steps. A turn may always
//! last `TURN_MIN`, so no dataflow starves.
//!
//! A piece ends after a number of rows, or earlier if its expressions are costly
//! ([`is_piece_spent`]). A single row cannot be divided. After a very costly one its operator
//! *rests*, so that a change of another view, which takes several steps, waits for one such row
//! and not for one in each step.
//!
//! Scheduling changes when work is done, not its result: an operator holds a capability for the
//! work that it has left, so its output frontier does not pass that work. Nothing is preempted. An
//! operator must not block or do unbounded work in one piece, and must report with
//! [`SchedulerHandle::end`] whether it has work left; otherwise it gets no turn for it.

use host::{Clock, Instant};
use plan::effort;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use timely::scheduling::Activator;

/// Length of a worker's round: long enough to amortize the overhead of a step, short enough to keep
/// the latency of orders and reads low.
const ROUND: Duration = Duration::from_millis(2);
/// How long operators may do small work within one step.
const STEP: Duration = Duration::from_millis(1);
/// How long one operator may do small work even after `STEP`. A small change of many dataflows
/// takes longer than a step, and must not leave each of their operators with a backlog.
const SMALL_WORK: Duration = Duration::from_micros(50);
/// Minimum length of a turn, even if it begins late or a read waits: background work must make
/// progress, too.
const TURN_MIN: Duration = Duration::from_micros(300);

/// Number of dataflows that are lined up for the rest of a turn, in addition to twice as many as
/// got it in the last step. Each costs an activation, even if no time is left for it.
const SUCCESSORS_MIN: usize = 4;

/// Operators activated per step for work that can wait: about as many as get time for it.
const DEFERRED_PER_STEP: usize = 16;

/// A change takes a step for each operator with state on its way. Only a loop takes many more.
const SMALL_STEPS_MAX: usize = 32;

/// How long a waiting read shortens turns: a view that takes longer has work of its own to do.
const READ_PRIORITY: Duration = Duration::from_millis(10);

/// Steps of [`plan::effort`], each about a nanosecond, after which a piece ends.
const PIECE_STEPS: u64 = 200_000;
/// A piece of this many steps is followed by a rest.
const COSTLY_PIECE_STEPS: u64 = 20_000_000;
/// A rest takes this part of the time of its piece.
const REST_DIVISOR: u64 = 4;

/// Whether the expressions of the current piece have taken all of its time. Every loop that
/// evaluates expressions checks this after each row.
#[inline]
pub fn is_piece_spent() -> bool {
    effort::spent() >= PIECE_STEPS
}

/// The pause of a participant after a costly piece.
#[derive(Default)]
struct Rest(Cell<Option<Instant>>);

impl Rest {
    /// Begins a rest if the piece that has just ended was costly.
    pub fn after_piece(&self, pace: &Pace) {
        let steps = effort::take_spent();
        if steps >= COSTLY_PIECE_STEPS {
            self.0.set(Some(
                pace.0.clock.now() + Duration::from_nanos(steps / REST_DIVISOR),
            ));
        }
    }

    pub fn is_over(&self, pace: &Pace) -> bool {
        self.0
            .update(|until| until.filter(|until| pace.0.clock.now() < *until));
        self.0.get().is_none()
    }
}

/// Why an operator stops although it has work left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// It needs another turn.
    OutOfTime,
    /// It waits for another thread, which will activate it.
    Disk,
}

/// The scheduler of one worker.
#[derive(Clone)]
pub struct Pace(Rc<Inner>);

struct Inner {
    clock: Arc<dyn Clock>,
    /// Whether a peek may be waiting, so that other work should be interrupted.
    has_peek: Arc<AtomicBool>,
    round_ends: Cell<Instant>,
    /// Counts steps.
    step: Cell<u64>,
    /// End of the time for small work in the current step.
    step_ends: Cell<Instant>,
    /// Who has the turn in the current step.
    turn: Cell<Option<Place>>,
    /// Who gets the rest of the turn in the current step, in order.
    successors: RefCell<VecDeque<Place>>,
    /// How many of them have got it.
    passed: Cell<usize>,
    /// Until then a read does not end the turn. None: the turn has not begun.
    turn_least: Cell<Option<Instant>>,
    /// `turn_least` of the first holder in the step: the turn may be passed on until then.
    first_least: Cell<Option<Instant>>,
    step_began: Cell<Instant>,
    /// Until then turns are short, because a read waits for its view.
    read_until: Cell<Instant>,
    backlogs: RefCell<BTreeMap<Place, Backlog>>,
    /// Operators with work that can wait until there is time.
    deferred: RefCell<BTreeMap<Place, Activator>>,
    garbage: RefCell<VecDeque<Garbage>>,
    /// Until then memory is freed immediately.
    hurry_until: Cell<Instant>,
    /// Backlogs get no turns.
    is_paused: Cell<bool>,
    /// The same for single dataflows.
    paused_dataflows: RefCell<Vec<usize>>,
}

/// Values to drop: each call of `next` drops one.
type Garbage = Box<dyn Iterator<Item = ()>>;

/// Identifies an operator or another participant that takes turns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    dataflow: usize,
    /// Operators are numbered from 1 in the order in which they were built, which is the direction
    /// of the data. 0 stands for the inputs of the dataflow.
    operator: usize,
    /// If that operator is a loop, the number of an operator in it; otherwise 0.
    in_loop: usize,
}

/// The worker's own turn to free memory, after all dataflows.
const CLEANING: Place = Place {
    dataflow: usize::MAX,
    operator: 0,
    in_loop: 0,
};

enum Backlog {
    Inputs,
    Operator(Activator),
}

/// The holder of the turn in a step, if it is not an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepOwner {
    /// The inputs of a dataflow.
    Inputs,
    /// The worker, to free memory: see [`Pace::clean`].
    Cleaning,
}

thread_local! {
    /// Set on a worker's thread while it runs; on other threads work is not limited in time.
    static CURRENT: RefCell<Option<Pace>> = const { RefCell::new(None) };
}

impl Pace {
    pub fn new(clock: Arc<dyn Clock>, has_peek: Arc<AtomicBool>) -> Pace {
        Pace(Rc::new(Inner {
            clock,
            has_peek,
            round_ends: Cell::default(),
            step: Cell::default(),
            step_ends: Cell::default(),
            turn: Cell::default(),
            successors: RefCell::default(),
            passed: Cell::default(),
            turn_least: Cell::default(),
            first_least: Cell::default(),
            step_began: Cell::default(),
            read_until: Cell::default(),
            backlogs: RefCell::default(),
            deferred: RefCell::default(),
            garbage: RefCell::default(),
            hurry_until: Cell::default(),
            is_paused: Cell::default(),
            paused_dataflows: RefCell::default(),
        }))
    }

    /// Called when a dataflow was given up because memory is short. Memory is freed immediately for
    /// a while, however long that takes: otherwise more dataflows would be given up.
    pub fn hurry(&self) {
        const HURRY: Duration = Duration::from_secs(1);
        self.0.hurry_until.set(self.0.clock.now() + HURRY);
        let garbage = std::mem::take(&mut *self.0.garbage.borrow_mut());
        garbage.into_iter().flatten().for_each(drop);
    }

    /// Begins a round. Operators that are built during it take turns through this object.
    pub fn begin_round(&self) {
        self.0.round_ends.set(self.0.clock.now() + ROUND);
        // The previous value must not be dropped while `CURRENT` is borrowed.
        drop(CURRENT.replace(Some(self.clone())));
    }

    /// While paused, only small work is done and memory is freed.
    pub fn set_paused(&self, is_paused: bool) {
        self.0.is_paused.set(is_paused);
    }

    /// Pauses these dataflows, and no others.
    pub fn set_paused_dataflows(&self, dataflows: Vec<usize>) {
        self.0.paused_dataflows.replace(dataflows);
    }

    /// Called when reads have arrived.
    pub fn reads_arrived(&self) {
        self.0.read_until.set(self.0.clock.now() + READ_PRIORITY);
    }

    /// Called when no read waits any more.
    pub fn reads_answered(&self) {
        self.0.read_until.set(Instant::default());
    }

    /// Called when the worker has ended.
    pub fn leave(&self) {
        drop(CURRENT.take());
    }

    /// Begins a step and chooses who has the turn.
    pub fn begin_step(&self) -> Option<StepOwner> {
        self.0.step.update(|step| step + 1);
        let now = self.0.clock.now();
        let has_read = now < self.0.read_until.get();
        let step = if has_read { TURN_MIN } else { STEP };
        self.0.step_ends.set(now + step);
        self.0.turn_least.set(None);
        self.0.first_least.set(None);
        self.0.step_began.set(now);
        let deferred = std::iter::from_fn(|| self.0.deferred.borrow_mut().pop_first());
        for (_, activator) in deferred.take(DEFERRED_PER_STEP) {
            activator.activate();
        }
        let lined_up = SUCCESSORS_MIN + 2 * self.0.passed.take();
        let mut successors = self.0.successors.borrow_mut();
        successors.clear();
        if self.0.is_paused.get() {
            // `turn` stays, so that the round-robin continues after the pause.
            return self.has_garbage().then_some(StepOwner::Cleaning);
        }
        let backlogs = self.0.backlogs.borrow();
        let last = self.0.turn.get().unwrap_or_default().dataflow;
        let next = self.0.next_backlog(&backlogs, last.saturating_add(1));
        if next.is_none() && last != CLEANING.dataflow && !self.0.garbage.borrow().is_empty() {
            self.0.turn.set(Some(CLEANING));
            return Some(StepOwner::Cleaning);
        }
        let first = next.or_else(|| self.0.next_backlog(&backlogs, 0));
        let in_order = std::iter::successors(first, |(place, _)| {
            self.0.next_backlog(&backlogs, place.dataflow + 1)
        });
        for (place, backlog) in in_order.take(1 + lined_up) {
            successors.push_back(*place);
            match backlog {
                Backlog::Inputs => {}
                Backlog::Operator(activator) => activator.activate(),
            }
        }
        self.0.turn.set(successors.pop_front());
        matches!(first, Some((_, Backlog::Inputs))).then_some(StepOwner::Inputs)
    }

    /// Calls `step` until it returns false. These steps share the time that one has for small work.
    /// Returns false if it gives up before, because there is a backlog or the work does not end.
    pub fn repeat_small_steps(&self, mut step: impl FnMut() -> bool) -> bool {
        for number in 0..SMALL_STEPS_MAX {
            if self.has_backlog() {
                break;
            }
            if number == 0 {
                self.0.step_ends.set(self.0.clock.now() + STEP);
            }
            self.0.step.update(|step| step + 1);
            if !step() {
                return true;
            }
        }
        false
    }

    /// Whether any operator or input needs more turns, and can have them.
    pub fn has_backlog(&self) -> bool {
        !self.0.is_paused.get() && self.0.next_backlog(&self.0.backlogs.borrow(), 0).is_some()
    }

    /// Whether there is memory to be freed.
    pub fn has_garbage(&self) -> bool {
        !self.0.garbage.borrow().is_empty()
    }

    /// The handle for a dataflow's inputs.
    pub fn of_inputs(&self, dataflow: usize) -> SchedulerHandle {
        SchedulerHandle {
            pace: Some(self.clone()),
            place: Place {
                dataflow,
                operator: 0,
                in_loop: 0,
            },
            activator: None,
            is_behind: Cell::default(),
            small_until: Cell::default(),
            began_in: Cell::default(),
            rest: Rest::default(),
        }
    }

    /// A slice for small work of the worker itself.
    pub fn small_work_slice(&self) -> Slice<'_> {
        let now = self.0.clock.now();
        Slice {
            pace: Some(&self.0),
            least: now + TURN_MIN,
            until: now + STEP,
            small_until: Instant::default(),
            next: Piece::Allowed,
        }
    }

    /// Frees some of the discarded values.
    pub fn clean(&self) {
        let least = self.0.clock.now() + TURN_MIN;
        let mut slice = self.0.turn_slice(least, Piece::Allowed);
        while slice.may_continue() {
            // Dropping a value may discard others, so nothing may be borrowed meanwhile.
            let Some(mut garbage) = self.0.garbage.borrow_mut().pop_front() else {
                return;
            };
            if garbage.next().is_some() {
                garbage.by_ref().take(FREED_AT_ONCE).for_each(drop);
                self.0.garbage.borrow_mut().push_front(garbage);
            }
        }
    }
}

/// Values freed between two clock checks.
const FREED_AT_ONCE: usize = 256;

impl Inner {
    /// The backlog furthest from the inputs in the first dataflow from `dataflow` on that has one and is
    /// not paused.
    fn next_backlog<'a>(
        &self,
        backlogs: &'a BTreeMap<Place, Backlog>,
        dataflow: usize,
    ) -> Option<(&'a Place, &'a Backlog)> {
        let inputs_of = |dataflow| Place {
            dataflow,
            ..Place::default()
        };
        let paused = self.paused_dataflows.borrow();
        let mut later = backlogs.range(inputs_of(dataflow)..);
        let (first, _) = later.find(|(place, _)| !paused.contains(&place.dataflow))?;
        backlogs.range(..inputs_of(first.dataflow + 1)).next_back()
    }

    fn turn_slice(&self, least: Instant, next: Piece) -> Slice<'_> {
        Slice {
            pace: Some(self),
            least,
            until: self.round_ends.get().max(least),
            small_until: Instant::default(),
            next,
        }
    }

    /// Whether the participant has the turn, or gets it now: it is the next one, the holder has had
    /// its time, and some is left.
    fn takes_turn(&self, place: Place) -> bool {
        if self.turn.get() == Some(place) {
            return !self.is_paused.get();
        }
        let mut successors = self.successors.borrow_mut();
        let has_time = |least: Instant| {
            let mut slice = self.turn_slice(least, Piece::Allowed);
            // If the step is long without the turns, they get as much again. Otherwise many
            // backlogs would need many long steps.
            slice.until = slice.until.max(least + least.since(self.step_began.get()));
            slice.has_time()
        };
        let takes =
            successors.front() == Some(&place) && self.first_least.get().is_some_and(has_time);
        if takes {
            self.turn.set(successors.pop_front());
            self.turn_least.set(None);
            self.passed.update(|passed| passed + 1);
        }
        takes
    }
}

/// Leaves it to the worker to drop these values in its own turns: dropping millions of rows takes
/// long.
pub fn discard<G>(items: G)
where
    G: IntoIterator<Item: 'static, IntoIter: 'static>,
{
    // A thread that is exiting drops them at once.
    let current = CURRENT.try_with(|current| current.borrow().clone());
    if let Ok(Some(pace)) = current
        && pace.0.hurry_until.get() <= pace.0.clock.now()
    {
        let garbage: Garbage = Box::new(items.into_iter().map(drop));
        pace.0.garbage.borrow_mut().push_back(garbage);
    }
}

/// Distinguishes the background work of a dataflow from the dataflow itself. No dataflow has so
/// high a number.
const BACKGROUND: usize = 1 << (usize::BITS - 2);

/// An operator's handle to the scheduler.
pub struct SchedulerHandle {
    /// None: work is not limited in time.
    pace: Option<Pace>,
    place: Place,
    activator: Option<Activator>,
    is_behind: Cell<bool>,
    /// The last step in which the operator did some work.
    began_in: Cell<u64>,
    /// The end of its `SMALL_WORK` in that step.
    small_until: Cell<Instant>,
    rest: Rest,
}

impl SchedulerHandle {
    /// For an operator that is being built; `address` is the operator's own address in timely.
    pub fn new(address: &[usize], activator: Activator) -> SchedulerHandle {
        let place = match address {
            [dataflow, operator, inner @ ..] => Place {
                dataflow: *dataflow,
                operator: *operator,
                in_loop: inner.first().copied().unwrap_or(0),
            },
            [] | [_] => Place::default(),
        };
        SchedulerHandle {
            pace: CURRENT.with_borrow(Clone::clone),
            place,
            activator: Some(activator),
            is_behind: Cell::default(),
            small_until: Cell::default(),
            began_in: Cell::default(),
            rest: Rest::default(),
        }
    }

    /// A handle for background work of the operator. It rotates with all dataflows and does not
    /// delay the other operators of its own dataflow.
    pub fn background(&self) -> SchedulerHandle {
        SchedulerHandle {
            pace: self.pace.clone(),
            place: Place {
                dataflow: self.place.dataflow | BACKGROUND,
                ..self.place
            },
            activator: self.activator.clone(),
            is_behind: Cell::default(),
            small_until: Cell::default(),
            began_in: Cell::default(),
            rest: Rest::default(),
        }
    }

    /// Begins or resumes the operator's work in this activation.
    pub fn begin(&self) -> Slice<'_> {
        let Some(pace) = &self.pace else {
            return Slice {
                pace: None,
                least: Instant::default(),
                until: Instant::default(),
                small_until: Instant::default(),
                next: Piece::Allowed,
            };
        };
        let is_resting = self.is_behind.get() && !self.rest.is_over(pace);
        let pace = &pace.0;
        let step = pace.step.get();
        let next = if self.began_in.replace(step) == step {
            Piece::IfThereIsTime
        } else {
            Piece::Allowed
        };
        if self.is_behind.get() && pace.takes_turn(self.place) {
            let least = pace.turn_least.get();
            let least = least.unwrap_or_else(|| pace.clock.now() + TURN_MIN);
            pace.turn_least.set(Some(least));
            pace.first_least.update(|first| first.or(Some(least)));
            return pace.turn_slice(least, if is_resting { Piece::Never } else { next });
        }
        if next == Piece::Allowed && !self.is_behind.get() {
            self.small_until.set(pace.clock.now() + SMALL_WORK);
        }
        Slice {
            pace: Some(pace),
            least: pace.step_ends.get(),
            until: pace.step_ends.get(),
            small_until: self.small_until.get(),
            next: if self.is_behind.get() {
                Piece::Never
            } else {
                next
            },
        }
    }

    /// Ends the work of this activation. `has_more`: there is more to do that needs no further
    /// input.
    pub fn end(&self, has_more: bool) {
        let Some(pace) = &self.pace else {
            if has_more {
                self.reactivate();
            }
            return;
        };
        self.rest.after_piece(pace);
        if self.is_behind.replace(has_more) == has_more {
            return;
        }
        let mut backlogs = pace.0.backlogs.borrow_mut();
        if has_more {
            let backlog = match &self.activator {
                Some(activator) => Backlog::Operator(activator.clone()),
                None => Backlog::Inputs,
            };
            backlogs.insert(self.place, backlog);
        } else {
            backlogs.remove(&self.place);
        }
    }

    /// Has the operator activated in one of the next steps, for work that can wait until there is
    /// time.
    pub fn reactivate(&self) {
        match (&self.pace, &self.activator) {
            (Some(pace), Some(activator)) => {
                let mut deferred = pace.0.deferred.borrow_mut();
                deferred.insert(self.place, activator.clone());
            }
            (None, Some(activator)) => activator.activate(),
            (_, None) => {}
        }
    }
}

impl Drop for SchedulerHandle {
    fn drop(&mut self) {
        if self.pace.is_some() {
            self.end(false);
        }
    }
}

/// The time granted to an operator or to the worker.
pub struct Slice<'a> {
    pace: Option<&'a Inner>,
    /// Until then reads have to wait.
    least: Instant,
    until: Instant,
    /// Until then work continues even after `until`, unless it could be done later.
    small_until: Instant,
    next: Piece,
}

/// Whether the next piece of work may be begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Piece {
    /// It is the first.
    Allowed,
    /// For tests: this many more pieces.
    #[cfg(test)]
    Left(u64),
    IfThereIsTime,
    /// Another participant has the turn.
    Never,
}

impl Slice<'_> {
    #[cfg(test)]
    pub fn of_pieces(pieces: u64) -> Slice<'static> {
        Slice {
            pace: None,
            least: Instant::default(),
            until: Instant::default(),
            small_until: Instant::default(),
            next: Piece::Left(pieces),
        }
    }

    /// Whether another piece of work may begin. A piece should take less than a tenth of a
    /// millisecond.
    pub fn may_continue(&mut self) -> bool {
        let may_continue = match self.next {
            Piece::Never => false,
            #[cfg(test)]
            Piece::Left(pieces) => {
                self.next = Piece::Left(pieces.saturating_sub(1));
                pieces > 0
            }
            Piece::Allowed => {
                self.next = Piece::IfThereIsTime;
                true
            }
            Piece::IfThereIsTime => self.pace.is_none_or(|pace| {
                let now = pace.clock.now();
                now < self.small_until || self.has_time_at(pace, now)
            }),
        };
        if may_continue {
            effort::take_spent();
        }
        may_continue
    }

    /// As [`Slice::may_continue`].
    pub fn next_piece(&mut self) -> Result<(), Stall> {
        self.may_continue().then_some(()).ok_or(Stall::OutOfTime)
    }

    /// Whether there is time for work that could be done later.
    pub fn has_time(&self) -> bool {
        self.pace
            .is_none_or(|pace| self.has_time_at(pace, pace.clock.now()))
    }

    fn has_time_at(&self, pace: &Inner, now: Instant) -> bool {
        let has_read = || now < pace.read_until.get() || pace.has_peek.load(Ordering::Relaxed);
        now < self.until && (now < self.least || !has_read())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};
    use timely::scheduling::Activations;

    /// A clock that advances by a tenth of a millisecond whenever it is read.
    #[derive(Default)]
    struct Ticking(AtomicU64);

    impl Clock for Ticking {
        fn wall_us(&self) -> u64 {
            0
        }

        fn now(&self) -> Instant {
            Instant::from_nanos(self.0.fetch_add(100_000, Ordering::Relaxed))
        }

        fn sleep(&self, _: Duration) -> host::BoxFuture<'static, ()> {
            unreachable!("turns never sleep")
        }
    }

    fn operator(dataflow: usize, operator: usize) -> SchedulerHandle {
        let address = [dataflow, operator];
        let activations = Rc::new(RefCell::new(Activations::new(None)));
        SchedulerHandle::new(&address, Activator::new(address.into(), activations))
    }

    /// Counts the pieces done by an operator with unlimited work.
    fn pieces(turns: &SchedulerHandle) -> usize {
        let mut slice = turns.begin();
        let done = std::iter::from_fn(|| slice.may_continue().then_some(())).count();
        turns.end(true);
        done
    }

    #[test]
    fn operators_with_a_backlog_take_turns() {
        let pace = Pace::new(Arc::new(Ticking::default()), Arc::default());
        pace.begin_round();
        let (early, late) = (operator(1, 1), operator(1, 2));
        let (other, inputs) = (operator(2, 1), pace.of_inputs(3));
        assert_eq!(pace.begin_step(), None);
        let all = [&early, &late, &other, &inputs];
        for turns in all {
            assert!(
                (1..12).contains(&pieces(turns)),
                "one at least, then for a while"
            );
        }
        for (place, turn) in [
            (1, None),
            (2, None),
            (3, Some(StepOwner::Inputs)),
            (1, None),
        ] {
            pace.begin_round();
            assert_eq!(pace.begin_step(), turn);
            let done = all.map(pieces);
            assert!(done[place] > 12, "{done:?}: not the turn of {place}");
            assert_eq!(done.iter().sum::<usize>(), done[place], "{done:?}");
        }
        late.end(false);
        pace.begin_round();
        for dataflow in [2, 3, 1] {
            pace.begin_step();
            assert_eq!(
                pace.0.turn.get().map(|place| place.dataflow),
                Some(dataflow)
            );
        }
        assert!(
            pieces(&early) > 0,
            "no operator is further from the inputs now"
        );
        assert!(pieces(&late) > 0, "small work is done at once");
        drop((early, late, other, inputs));
        assert!(!pace.has_backlog());
        pace.leave();
    }

    #[test]
    fn the_rest_of_a_turn_goes_to_the_next_dataflows_in_order() {
        let pace = Pace::new(Arc::new(Ticking::default()), Arc::default());
        pace.begin_round();
        let operators: Vec<_> = (1..=60).map(|dataflow| operator(dataflow, 1)).collect();
        operators.iter().for_each(|turns| turns.end(true));
        let (mut steps, mut finished) = (0, vec![]);
        while pace.has_backlog() {
            pace.begin_round();
            pace.begin_step();
            steps += 1;
            for turns in operators.iter().filter(|turns| turns.is_behind.get()) {
                if turns.begin().may_continue() {
                    turns.end(false);
                    finished.push(turns.place.dataflow);
                }
            }
        }
        assert_eq!(finished, (1..=60).collect::<Vec<_>>());
        assert!((5..=10).contains(&steps), "{steps} steps");
        pace.leave();
    }

    #[test]
    fn a_turn_ends_when_a_read_arrives() {
        let has_peek: Arc<AtomicBool> = Arc::default();
        let pace = Pace::new(Arc::new(Ticking::default()), Arc::clone(&has_peek));
        pace.begin_round();
        let turns = operator(1, 1);
        turns.end(true);
        pace.begin_step();
        has_peek.store(true, Ordering::Relaxed);
        assert!(
            (1..5).contains(&pieces(&turns)),
            "but not before it has begun"
        );
        has_peek.store(false, Ordering::Relaxed);
        pace.begin_round();
        pace.begin_step();
        assert!(pieces(&turns) > 12);
        pace.leave();
    }

    #[test]
    fn discarded_values_are_freed_in_pieces() {
        let pace = Pace::new(Arc::new(Ticking::default()), Arc::default());
        pace.begin_round();
        let rows = Rc::new(());
        discard(vec![Rc::clone(&rows); 100 * FREED_AT_ONCE]);
        assert!(pace.has_garbage());
        let mut turns = 0;
        while pace.has_garbage() {
            pace.begin_round();
            if pace.begin_step() == Some(StepOwner::Cleaning) {
                let before = Rc::strong_count(&rows);
                pace.clean();
                assert!(Rc::strong_count(&rows) < before || !pace.has_garbage());
                turns += 1;
            }
        }
        assert!(turns > 2, "{turns} turns");
        assert_eq!(Rc::strong_count(&rows), 1);
        discard([Rc::clone(&rows)]);
        pace.hurry();
        discard([Rc::clone(&rows)]);
        assert_eq!(Rc::strong_count(&rows), 1, "at once when memory is short");
        pace.leave();
        discard([Rc::clone(&rows)]);
        assert_eq!(Rc::strong_count(&rows), 1, "without a worker at once");
    }
}
