//! What the operators of a dataflow report to the worker: the memory of arrangements, of updates
//! waiting to be arranged or for their time, and of group states; and inconsistent input. The
//! worker tells them in turn when the dataflow is dropped.

use super::budget::{Account, Usage, WorkerBudget};
use super::files::DataflowFiles;
use super::registry::TraceRegistry;
use super::usage_changes::{ChangeSignal, UsageChanges};
use repr::{GlobalId, SqlError};
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use timely::scheduling::Activator;

/// Tracks the memory of a dataflow's operators without keeping it alive.
#[derive(Clone, Default)]
pub struct Footprint {
    inner: Rc<RefCell<Inner>>,
    dropped: Rc<Cell<bool>>,
    of_query: bool,
    registry: Rc<TraceRegistry>,
    budget: Option<Rc<WorkerBudget>>,
    files: Option<Arc<DataflowFiles>>,
    changed: ChangeSignal,
}

/// The bytes of an operator's state that has no [`Account`].
pub struct Gauge {
    bytes: Rc<Cell<usize>>,
    changed: ChangeSignal,
}

impl Gauge {
    pub fn set(&self, bytes: usize) {
        if self.bytes.replace(bytes) != bytes {
            self.changed.raise();
        }
    }
}

thread_local! {
    /// The footprint of the dataflow that this worker is building.
    static BUILDING: RefCell<Option<Footprint>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Inner {
    accounts: Vec<Weak<Account>>,
    gauges: Vec<Weak<Cell<usize>>>,
    /// Operators that may wait for the disk.
    activators: Vec<Activator>,
    negative_counter: NegativeCounter,
}

/// How many accounts and gauges a footprint had at some moment.
#[derive(Clone, Copy, Default)]
pub struct Mark {
    accounts: usize,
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
    /// `of_query`: the dataflow answers a single query at a single time. Its own state stays in
    /// memory, where it is limited.
    pub fn new(
        of_query: bool,
        budget: Option<&Rc<WorkerBudget>>,
        registry: TraceRegistry,
    ) -> Footprint {
        Footprint {
            of_query,
            registry: Rc::new(registry),
            budget: budget.filter(|_| !of_query).cloned(),
            files: budget.map(|budget| budget.new_files()),
            ..Footprint::default()
        }
    }

    pub(super) fn budget(&self) -> Option<&Rc<WorkerBudget>> {
        self.budget.as_ref()
    }

    /// Returns a function for the current size beyond which the state of a single group should leave memory.
    pub fn group_bytes_max(&self) -> impl Fn() -> usize + use<> {
        let budget = self.budget.clone();
        move || {
            budget
                .as_ref()
                .map_or(usize::MAX, |of| of.group_bytes_max())
        }
    }

    pub fn files(&self) -> Option<&Arc<DataflowFiles>> {
        self.files.as_ref()
    }

    pub fn registry(&self) -> &Rc<TraceRegistry> {
        &self.registry
    }

    pub fn disk_bytes(&self) -> u64 {
        self.sum_between(Mark::default(), self.mark(), |usage| usage.disk_bytes)
    }

    pub fn is_of_query(&self) -> bool {
        self.of_query
    }

    /// Has the dataflow listed in `changes` whenever its bytes change.
    pub fn report_changes(&self, changes: &UsageChanges, id: GlobalId) {
        self.changed.connect(changes, id);
    }

    /// Has the dataflow listed although its bytes may be the same.
    pub fn note_change(&self) {
        self.changed.raise();
    }

    /// An account for state that can move to disk if it has an `activator`.
    pub(super) fn new_account(&self, activator: Option<Activator>) -> Rc<Account> {
        let account = Account::new(self.budget.clone().zip(activator), self.changed.clone());
        let accounts = &mut self.inner.borrow_mut().accounts;
        accounts.push(Rc::downgrade(&account));
        account
    }

    pub(super) fn add_activator(&self, activator: Activator) {
        self.inner.borrow_mut().activators.push(activator);
    }

    /// Tells the operators that the dataflow is dropped. Nothing else would activate one whose job has failed.
    pub fn set_dropped(&self) {
        self.dropped.set(true);
        self.files.iter().for_each(|files| files.close());
        self.inner
            .borrow()
            .activators
            .iter()
            .for_each(Activator::activate);
    }

    /// Asks the worker to end the dataflow after this step. A worker without storage lets it run on.
    pub fn end_early(&self, error: &SqlError) {
        self.files
            .iter()
            .for_each(|files| files.fail(error.clone()));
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
    pub fn new_gauge(&self) -> Gauge {
        let bytes = Rc::new(Cell::new(0));
        self.inner.borrow_mut().gauges.push(Rc::downgrade(&bytes));
        let changed = self.changed.clone();
        Gauge { bytes, changed }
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
            accounts: inner.accounts.len(),
            gauges: inner.gauges.len(),
        }
    }

    /// The updates in the traces that were added between two marks.
    pub fn arranged_rows_between(&self, from: Mark, to: Mark) -> u64 {
        self.sum_between(from, to, |usage| usage.updates as u64)
    }

    fn sum_between(&self, from: Mark, to: Mark, figure: fn(Usage) -> u64) -> u64 {
        let inner = self.inner.borrow();
        let accounts = inner.accounts[from.accounts..to.accounts].iter();
        accounts
            .filter_map(Weak::upgrade)
            .map(|account| figure(account.usage()))
            .sum()
    }

    /// The bytes of the accounts and gauges that were added between two marks.
    pub fn bytes_between(&self, from: Mark, to: Mark) -> u64 {
        let inner = self.inner.borrow();
        let states: usize = inner.gauges[from.gauges..to.gauges]
            .iter()
            .filter_map(Weak::upgrade)
            .map(|gauge| gauge.get())
            .sum();
        self.sum_between(from, to, |usage| usage.memory_bytes as u64) + states as u64
    }
}
