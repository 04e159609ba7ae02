//! Imports arrangements of other dataflows.
//!
//! The frontier of an import follows that of the trace. While the exporting dataflow is idle, the
//! trace stands still, and the import advances by itself as far as the trace is known to be
//! complete (see `activity`). So a write to one importer runs neither the exporter nor its other
//! importers. The next batch then begins before the import's frontier, but its updates do not.

use crate::data::types::{ScopeT, T};
use crate::operator::activity::Activity;
use crate::trace::footprint::Footprint;
use crate::trace::{RowArranged, RowSpine, RowTrace};
use differential_dataflow::operators::arrange::agent::trace_box::TraceBox;
use differential_dataflow::operators::arrange::{Arranged, ShutdownButton, TraceReplayInstruction};

use fault_injection::Bug;
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use timely::dataflow::operators::CapabilitySet;
use timely::dataflow::operators::generic::source;
use timely::scheduling::Activator;

/// Delays the inputs of a dataflow until it is opened.
#[derive(Clone, Default)]
pub struct Gate(Rc<Inner>);

#[derive(Default)]
struct Inner {
    is_closed: Cell<bool>,
    waiting: RefCell<Vec<Activator>>,
}

impl Gate {
    pub fn closed() -> Gate {
        let gate = Gate::default();
        gate.0.is_closed.set(true);
        gate
    }

    pub fn is_closed(&self) -> bool {
        self.0.is_closed.get()
    }

    pub fn open(&self) {
        self.0.is_closed.set(false);
        for activator in self.0.waiting.borrow_mut().drain(..) {
            activator.activate();
        }
    }
}

/// The worker's handle to an import.
pub struct ImportPort {
    trace: Weak<RefCell<TraceBox<RowSpine>>>,
    writer: Activity,
    activator: Activator,
    /// The operator has been activated to advance to this time.
    advanced_to: Cell<T>,
}

impl ImportPort {
    /// Advances the import if the trace has become complete for later times without a new batch.
    pub fn advance(&self) {
        let time = self.writer.complete_before();
        if self.advanced_to.replace(time) < time {
            self.activator.activate();
        }
    }

    /// Has the import send the batches that it has held back.
    pub fn activate(&self) {
        self.activator.activate();
    }

    /// The state of the dataflow that writes the trace, if it is the imported one.
    pub fn writer_of(&self, trace: &RowTrace) -> Option<&Activity> {
        let trace = Rc::downgrade(&trace.trace_box_unstable());
        self.trace.ptr_eq(&trace).then_some(&self.writer)
    }
}

/// Imports the arrangement's existing batches and then new ones. While the gate is closed, batches
/// wait; that costs no memory, because they are shared.
pub fn import<'s>(
    trace: &mut RowTrace,
    writer: &Activity,
    scope: ScopeT<'s>,
    name: &str,
    gate: &Gate,
) -> (
    RowArranged<'s>,
    ShutdownButton<CapabilitySet<T>>,
    ImportPort,
) {
    let mut handles = None;
    let writer = writer.clone();
    let gate = gate.clone();
    let stream = source(scope, name, |capability, info| {
        let activator = || scope.activator_for(Rc::clone(&info.address));
        let queue = trace.new_listener(activator());
        let registry = Rc::clone(Footprint::building().registry());
        if registry.resumed_at().is_some() {
            // The exporter has resumed from the same checkpoint, and has not advanced yet.
            queue
                .1
                .borrow_mut()
                .retain(|of| matches!(of, TraceReplayInstruction::Frontier(_)));
        }
        if gate.is_closed() {
            gate.0.waiting.borrow_mut().push(activator());
        }
        let mut held = CapabilitySet::new();
        held.insert(capability);
        let held = Rc::new(RefCell::new(Some(held)));
        let port = ImportPort {
            trace: Rc::downgrade(&trace.trace_box_unstable()),
            writer: writer.clone(),
            activator: activator(),
            advanced_to: Cell::new(0),
        };
        handles = Some((ShutdownButton::new(Rc::clone(&held), activator()), port));
        move |output| {
            let mut held = held.borrow_mut();
            let Some(held) = held.as_mut().filter(|_| !gate.is_closed()) else {
                return;
            };
            let (mut queue, barrier) = (queue.1.borrow_mut(), registry.barrier());
            let barrier = barrier.filter(|_| !Bug::ImportPassesBarrier.is_active());
            // The exporter has the same barrier, and ends a batch there.
            let passes = |instruction: &&TraceReplayInstruction<RowSpine>| {
                let upper = match instruction {
                    TraceReplayInstruction::Frontier(upper) => upper,
                    TraceReplayInstruction::Span(span, _) => span.upper(),
                };
                barrier
                    .zip(upper.first())
                    .is_none_or(|(barrier, upper)| *upper <= barrier)
            };
            let passing = queue.iter().take_while(passes).count();
            for instruction in queue.drain(..passing) {
                match instruction {
                    TraceReplayInstruction::Frontier(frontier) => {
                        advance(held, frontier.first().copied())
                    }
                    TraceReplayInstruction::Span(span, stamp) => {
                        // A span without a time has no updates.
                        if let Some(&time) = stamp.least().filter(|_| span.has_updates()) {
                            let time = held.first().map_or(time, |held| time.max(*held.time()));
                            output.session(&held.delayed(&time)).give(span);
                        }
                    }
                }
            }
            // Only now, because the batches in the queue may have earlier updates.
            advance(
                held,
                Some(writer.complete_before().min(barrier.unwrap_or(T::MAX))),
            );
        }
    });
    let trace = trace.clone();
    let (button, port) = handles.expect("the operator was built");
    (Arranged { stream, trace }, button, port)
}

/// Downgrades the capability to the frontier (`None`: the empty one), unless it is there already.
fn advance(held: &mut CapabilitySet<T>, frontier: Option<T>) {
    let is_before = |time: T| frontier.is_none_or(|frontier| time < frontier);
    if held.first().is_some_and(|held| is_before(*held.time())) {
        held.downgrade(frontier);
    }
}
