//! All traces that one dataflow writes on one worker, so that they can be captured and restored.
//!
//! A trace is known by its position: rendering depends on nothing but the plan.

use super::TraceBatch;
use crate::data::types::T;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

#[derive(Default)]
pub struct TraceRegistry {
    slots: RefCell<Vec<Rc<Slot>>>,
    /// The time of the checkpoint that the dataflow resumes from, and its traces that are still to be
    /// registered.
    resumed_at: Option<T>,
    restored: RefCell<std::vec::IntoIter<CapturedTrace>>,
    barrier: Cell<Option<T>>,
    has_other_state: Cell<bool>,
    has_failed_operands: Cell<bool>,
}

/// The batches of a trace that have updates, from oldest to newest.
#[derive(Clone)]
pub struct CapturedTrace {
    pub batches: Vec<TraceBatch>,
    /// Whether its readers need it in memory.
    pub stays_in_memory: bool,
}

struct Slot {
    capture: Box<dyn Fn() -> CapturedTrace>,
    complete_before: Cell<T>,
}

/// Lets an operator report the progress of its trace. When it is dropped, the trace is complete.
pub struct TraceProgress(Rc<Slot>);

impl TraceRegistry {
    pub fn resuming(
        time: T,
        traces: Vec<CapturedTrace>,
        has_failed_operands: bool,
    ) -> TraceRegistry {
        TraceRegistry {
            has_failed_operands: has_failed_operands.into(),
            resumed_at: Some(time),
            restored: RefCell::new(traces.into_iter()),
            ..TraceRegistry::default()
        }
    }

    /// Nothing at or before this time may be emitted: the restored traces have its effects.
    pub fn resumed_at(&self) -> Option<T> {
        self.resumed_at
    }

    /// Returns the batches with which the trace begins. They have no gaps, and start at time 0.
    pub(super) fn register(
        &self,
        capture: Box<dyn Fn() -> CapturedTrace>,
    ) -> (TraceProgress, Vec<TraceBatch>) {
        let slot = Rc::new(Slot {
            capture,
            complete_before: Cell::new(0),
        });
        self.slots.borrow_mut().push(Rc::clone(&slot));
        let restored = self.restored.borrow_mut().next();
        assert_eq!(
            restored.is_some(),
            self.resumed_at.is_some(),
            "a checkpoint has every trace of its plan"
        );
        (
            TraceProgress(slot),
            restored.map_or(vec![], |trace| trace.batches),
        )
    }

    /// Whether every restored trace has been registered.
    pub fn has_all_restored(&self) -> bool {
        self.restored.borrow().len() == 0
    }

    /// No update at this time or later may enter the dataflow, because its traces are to be captured.
    pub fn barrier(&self) -> Option<T> {
        self.barrier.get()
    }

    pub fn set_barrier(&self, time: Option<T>) {
        self.barrier.set(time);
    }

    /// Notes that the traces do not suffice to resume the dataflow.
    pub fn note_other_state(&self) {
        self.has_other_state.set(true);
    }

    /// Notes that a trace of rows has got the text of an error, which may differ in another build.
    pub fn note_failed_operand(&self) {
        self.has_failed_operands.set(true);
    }

    pub fn has_failed_operands(&self) -> bool {
        self.has_failed_operands.get()
    }

    pub fn is_complete_before(&self, upper: T) -> bool {
        self.slots
            .borrow()
            .iter()
            .all(|slot| slot.complete_before.get() >= upper)
    }

    /// `None` if the dataflow could not resume from them.
    pub fn capture(&self) -> Option<Vec<CapturedTrace>> {
        let capture = || {
            self.slots
                .borrow()
                .iter()
                .map(|slot| (slot.capture)())
                .collect()
        };
        (!self.has_other_state.get()).then(capture)
    }
}

impl TraceProgress {
    /// The trace has the effects of all input before the frontier.
    pub fn advance_to(&self, frontier: Option<T>) {
        self.0.complete_before.set(frontier.unwrap_or(T::MAX));
    }
}

impl Drop for TraceProgress {
    fn drop(&mut self) {
        self.advance_to(None);
    }
}
