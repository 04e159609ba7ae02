//! What the operators of a dataflow report to the worker: the memory of arrangements, of updates
//! waiting to be arranged or for their time, and of group states; and inconsistent input. The
//! worker tells them in turn when the dataflow is dropped.

use crate::trace::{RowSpine, RowTrace};
use differential_dataflow::operators::arrange::agent::trace_box::TraceBox;
use differential_dataflow::trace::{BatchReader, TraceReader};
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

/// Tracks the memory of a dataflow's operators without keeping it alive.
#[derive(Clone, Default)]
pub struct Footprint {
    inner: Rc<RefCell<Inner>>,
    dropped: Rc<Cell<bool>>,
    of_query: bool,
}

thread_local! {
    /// The footprint of the dataflow that this worker is building.
    static BUILDING: RefCell<Option<Footprint>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Inner {
    traces: Vec<Weak<RefCell<TraceBox<RowSpine>>>>,
    gauges: Vec<Weak<Cell<usize>>>,
    negative_counter: NegativeCounter,
}

/// How many traces and gauges a footprint had at some moment.
#[derive(Clone, Copy, Default)]
pub struct Mark {
    traces: usize,
    gauges: usize,
}

/// Counts groups found with a negative number of rows: see [`Footprint::take_negative_count`].
#[derive(Clone, Default)]
pub struct NegativeCounter(Rc<Cell<u64>>);

impl NegativeCounter {
    pub fn note(&self) {
        self.0.set(self.0.get() + 1);
    }
}

impl Footprint {
    /// `of_query`: the dataflow answers a single query at a single time.
    pub fn new(of_query: bool) -> Footprint {
        Footprint {
            of_query,
            ..Footprint::default()
        }
    }

    pub fn is_of_query(&self) -> bool {
        self.of_query
    }

    pub fn add_trace(&self, trace: &RowTrace) {
        self.inner
            .borrow_mut()
            .traces
            .push(Rc::downgrade(&trace.trace_box_unstable()));
    }

    /// Set when the dataflow is dropped: operators may then discard remaining work and data.
    pub fn dropped(&self) -> Rc<Cell<bool>> {
        Rc::clone(&self.dropped)
    }

    /// Runs `build`, in which operators can get this footprint from [`Footprint::building`].
    pub fn build<R>(&self, build: impl FnOnce() -> R) -> R {
        let before = BUILDING.replace(Some(self.clone()));
        let built = build();
        BUILDING.set(before);
        built
    }

    /// The footprint of the dataflow that is being built on this thread; otherwise a new one that
    /// is ignored.
    pub fn building() -> Footprint {
        BUILDING.with_borrow(Clone::clone).unwrap_or_default()
    }

    /// A gauge of bytes that an operator sets.
    pub fn new_gauge(&self) -> Rc<Cell<usize>> {
        let gauge = Rc::new(Cell::new(0));
        self.inner.borrow_mut().gauges.push(Rc::downgrade(&gauge));
        gauge
    }

    /// Where operators count groups whose input is inconsistent.
    pub fn negative_counter(&self) -> NegativeCounter {
        self.inner.borrow().negative_counter.clone()
    }

    /// The number counted since the last call. Ignore it for a dropped dataflow: one that is shut
    /// down while it still receives input may see deletions of rows whose insertions it never got.
    pub fn take_negative_count(&self) -> u64 {
        self.inner.borrow().negative_counter.0.take()
    }

    /// Approximate bytes in use.
    pub fn bytes(&self) -> u64 {
        self.bytes_between(Mark::default(), self.mark())
    }

    pub fn mark(&self) -> Mark {
        let inner = self.inner.borrow();
        Mark {
            traces: inner.traces.len(),
            gauges: inner.gauges.len(),
        }
    }

    /// The updates in the traces that were added between two marks.
    pub fn arranged_rows_between(&self, from: Mark, to: Mark) -> u64 {
        let (inner, mut rows) = (self.inner.borrow(), 0);
        let traces = inner.traces[from.traces..to.traces].iter();
        for trace in traces.filter_map(Weak::upgrade) {
            trace
                .borrow()
                .trace()
                .map_batches(|batch| rows += batch.len());
        }
        rows as u64
    }

    /// The bytes of the traces and gauges that were added between two marks.
    pub fn bytes_between(&self, from: Mark, to: Mark) -> u64 {
        let inner = self.inner.borrow();
        let traces = inner.traces[from.traces..to.traces].iter();
        let traces = traces.filter_map(Weak::upgrade);
        let bytes: usize = traces
            .map(|trace| trace.borrow().trace().heap_bytes())
            .sum();
        let states: usize = inner.gauges[from.gauges..to.gauges]
            .iter()
            .filter_map(Weak::upgrade)
            .map(|gauge| gauge.get())
            .sum();
        (bytes + states) as u64
    }
}
