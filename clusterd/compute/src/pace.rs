//! Cooperative scheduling of one worker's operators, so that none blocks the others.
//!
//! A worker does everything on one thread: it maintains all views, builds new ones, runs queries
//! and answers reads. One operator may have minutes of work, so each works in small pieces and asks
//! [`Slice::may_continue`] before the next one.
//!
//! Small work is done at once: in each step of timely, an operator without a backlog may do one
//! piece, and more until the step has taken `STEP`. An operator that has work left then has a
//! *backlog*, and continues only in its *turn*, a time slice that lasts until the end of the
//! worker's round. There is one turn per step, and it goes round-robin to the dataflows that have a
//! backlog. Within a dataflow the operator furthest from the inputs goes first, so that its input
//! is consumed before more is produced; the inputs go last. Freeing discarded memory gets a turn
//! after the last dataflow.
//!
//! ```text
//! backlogs: operators 1 and 2 of dataflow 1, operator 1 of dataflow 2
//!
//! step  turn
//! 1     dataflow 1, operator 2
//! 2     dataflow 2, operator 1
//! 3     dataflow 1, operator 2, which finishes
//! 4     dataflow 2, operator 1
//! 5     dataflow 1, operator 1
//! ```
//!
//! Reads have priority. A turn ends early when a read arrives, and turns are short while a read
//! waits for its view to catch up with the tables, which takes several steps. A turn may always
//! last `TURN_MIN`, so no dataflow starves.
//!
//! Scheduling changes when work is done, not its result: an operator holds a capability for the
//! work that it has left, so its output frontier does not pass that work. Nothing is preempted. An
//! operator must not block or do unbounded work in one piece, and must report with
//! [`SchedulerHandle::end`] whether it has work left; otherwise it gets no turn for it.

use crate::mailbox::Mailbox;
use host::{Clock, Instant};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use timely::scheduling::Activator;

/// Length of a worker's round: long enough to amortize the overhead of a step, short enough to keep
/// the latency of orders and reads low.
const ROUND: Duration = Duration::from_millis(2);
/// How long operators may do small work within one step.
const STEP: Duration = Duration::from_millis(1);
/// Minimum length of a turn, even if it begins late or a read waits: background work must make
/// progress, too.
const TURN_MIN: Duration = Duration::from_micros(300);

/// How long a waiting read shortens turns: a view that takes longer has work of its own to do.
const READ_PRIORITY: Duration = Duration::from_millis(10);

/// The scheduler of one worker.
#[derive(Clone)]
pub struct Pace(Rc<Inner>);

struct Inner {
    clock: Arc<dyn Clock>,
    mailbox: Arc<Mailbox>,
    round_ends: Cell<Instant>,
    /// Counts steps.
    step: Cell<u64>,
    /// End of the time for small work in the current step.
    step_ends: Cell<Instant>,
    /// Who has the turn in the current step.
    turn: Cell<Option<Place>>,
    /// Until then a read does not end the turn. None: the turn has not begun.
    turn_least: Cell<Option<Instant>>,
    /// Until then turns are short, because a read waits for its view.
    read_until: Cell<Instant>,
    backlogs: RefCell<BTreeMap<Place, Backlog>>,
    garbage: RefCell<VecDeque<Garbage>>,
    /// Until then memory is freed immediately.
    hurry_until: Cell<Instant>,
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
}

/// The worker's own turn to free memory, after all dataflows.
const CLEANING: Place = Place {
    dataflow: usize::MAX,
    operator: 0,
};

enum Backlog {
    Inputs,
    Operator(Activator),
}

/// The holder of the turn in a step, if it is not an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepOwner {
    /// The inputs of this dataflow.
    Inputs(usize),
    /// The worker, to free memory: see [`Pace::clean`].
    Cleaning,
}

thread_local! {
    /// Set on a worker's thread while it runs; on other threads work is not limited in time.
    static CURRENT: RefCell<Option<Pace>> = const { RefCell::new(None) };
}

impl Pace {
    pub fn new(clock: Arc<dyn Clock>, mailbox: Arc<Mailbox>) -> Pace {
        Pace(Rc::new(Inner {
            clock,
            mailbox,
            round_ends: Cell::default(),
            step: Cell::default(),
            step_ends: Cell::default(),
            turn: Cell::default(),
            turn_least: Cell::default(),
            read_until: Cell::default(),
            backlogs: RefCell::default(),
            garbage: RefCell::default(),
            hurry_until: Cell::default(),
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
        let backlogs = self.0.backlogs.borrow();
        let inputs_of = |dataflow| Place {
            dataflow,
            operator: 0,
        };
        let last = self.0.turn.get().unwrap_or_default().dataflow;
        let mut behind = backlogs.range(inputs_of(last.saturating_add(1))..);
        let next = behind.next();
        if next.is_none() && last != CLEANING.dataflow && !self.0.garbage.borrow().is_empty() {
            self.0.turn.set(Some(CLEANING));
            return Some(StepOwner::Cleaning);
        }
        let next = next.or_else(|| backlogs.first_key_value());
        let furthest = next.and_then(|(place, _)| {
            let own = inputs_of(place.dataflow)..inputs_of(place.dataflow + 1);
            backlogs.range(own).next_back()
        });
        self.0.turn.set(furthest.map(|(place, _)| *place));
        match furthest {
            Some((place, Backlog::Inputs)) => Some(StepOwner::Inputs(place.dataflow)),
            Some((_, Backlog::Operator(activator))) => {
                activator.activate();
                None
            }
            None => None,
        }
    }

    /// Whether any operator or input needs more turns.
    pub fn has_backlog(&self) -> bool {
        !self.0.backlogs.borrow().is_empty()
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
            },
            activator: None,
            is_behind: Cell::default(),
            began_in: Cell::default(),
        }
    }

    /// A slice for small work of the worker itself.
    pub fn small_work_slice(&self) -> Slice<'_> {
        let now = self.0.clock.now();
        Slice {
            pace: Some(&self.0),
            least: now + TURN_MIN,
            until: now + STEP,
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
    fn turn_slice(&self, least: Instant, next: Piece) -> Slice<'_> {
        Slice {
            pace: Some(self),
            least,
            until: self.round_ends.get().max(least),
            next,
        }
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
}

impl SchedulerHandle {
    /// For an operator that is being built; `address` is the operator's own address in timely.
    pub fn new(address: &[usize], activator: Activator) -> SchedulerHandle {
        let place = match address {
            [dataflow, operator, ..] => Place {
                dataflow: *dataflow,
                operator: *operator,
            },
            [] | [_] => Place::default(),
        };
        SchedulerHandle {
            pace: CURRENT.with_borrow(Clone::clone),
            place,
            activator: Some(activator),
            is_behind: Cell::default(),
            began_in: Cell::default(),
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
            began_in: Cell::default(),
        }
    }

    /// Begins or resumes the operator's work in this activation.
    pub fn begin(&self) -> Slice<'_> {
        let Some(pace) = &self.pace else {
            return Slice {
                pace: None,
                least: Instant::default(),
                until: Instant::default(),
                next: Piece::Allowed,
            };
        };
        let pace = &pace.0;
        let step = pace.step.get();
        let next = if self.began_in.replace(step) == step {
            Piece::IfThereIsTime
        } else {
            Piece::Allowed
        };
        if self.is_behind.get() && pace.turn.get() == Some(self.place) {
            let least = pace.turn_least.get();
            let least = least.unwrap_or_else(|| pace.clock.now() + TURN_MIN);
            pace.turn_least.set(Some(least));
            return pace.turn_slice(least, next);
        }
        Slice {
            pace: Some(pace),
            least: pace.step_ends.get(),
            until: pace.step_ends.get(),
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

    /// Has the operator activated in the next step, for work that can wait until there is time.
    pub fn reactivate(&self) {
        if let Some(activator) = &self.activator {
            activator.activate();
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
            next: Piece::Left(pieces),
        }
    }

    /// Whether another piece of work may begin. A piece should take less than a tenth of a
    /// millisecond.
    pub fn may_continue(&mut self) -> bool {
        match self.next {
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
            Piece::IfThereIsTime => self.has_time(),
        }
    }

    /// Whether there is time for work that could be done later.
    pub fn has_time(&self) -> bool {
        let Some(pace) = self.pace else {
            return true;
        };
        let now = pace.clock.now();
        let has_read = || now < pace.read_until.get() || pace.mailbox.has_peek();
        now < self.until && (now < self.least || !has_read())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peek::{PeekTask, PendingPeeks};
    use protocol::compute::{Epoch, Peek, PeekId, PeekTarget};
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
            (3, Some(StepOwner::Inputs(3))),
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
    fn a_turn_ends_when_a_read_arrives() {
        let mailbox: Arc<Mailbox> = Arc::default();
        let pace = Pace::new(Arc::new(Ticking::default()), Arc::clone(&mailbox));
        pace.begin_round();
        let turns = operator(1, 1);
        turns.end(true);
        pace.begin_step();
        let peek = Peek {
            id: PeekId(1),
            epoch: Epoch::default(),
            after: 0,
            target: PeekTarget {
                id: repr::GlobalId(1),
                keys: None,
            },
            ts: 0,
            mfp: Arc::new(plan::Mfp::identity(1)),
            limit: None,
            bytes_max: 0,
        };
        let pending = PendingPeeks::default();
        mailbox.push_peek(PeekTask::whole(peek, Box::new(drop), &pending));
        assert!(
            (1..5).contains(&pieces(&turns)),
            "but not before it has begun"
        );
        mailbox.unparked();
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
