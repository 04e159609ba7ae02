//! Decides which state leaves memory.
//!
//! All workers of a node share one budget. A worker's *allowance* is the part of it that the others do
//! not use, but at least an equal share; so the workers that use most give way. The memory limit of
//! its CLUSTER may lower the allowance.
//!
//! Each trace, batcher and cache has an [`Account`]. A worker above its allowance asks the largest of
//! them to free memory, so small views stay in memory beside a large one.

use super::files::DataflowFiles;
use super::job_queue::{JobKind, JobQueue, Task};
use super::usage_changes::ChangeSignal;
use crate::sync::lock;
use parts::Store;
use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::{Rc, Weak};
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};
use timely::scheduling::Activator;

/// Less than this fraction of the allowance is not worth a file.
const EVICTED_PART: usize = 1024;
/// A batcher writes runs of this fraction of the allowance, up to `RUN_BYTES_MAX`.
const RUN_PART: usize = 16;
const RUN_BYTES_MAX: usize = 128 << 20;
/// State is loaded again only into this fraction of the allowance, so that it is not soon written anew.
const LOADED_PART: usize = 2;
/// A group cannot be evicted while it changes, so it may take only this fraction of the allowance.
const GROUP_PART: usize = 2;
/// Each kind of job gets a thread for each worker, and these for the jobs that wait for the disk.
const SPARE_THREADS: usize = 3;

/// The files of a node's dataflows, and the memory that they may use before they write any.
pub struct ViewStorage {
    store: Arc<dyn Store>,
    /// `usize::MAX`: state stays in memory.
    budget_bytes: AtomicUsize,
    used_bytes: AtomicUsize,
    workers: AtomicUsize,
    queues: [JobQueue; JobKind::COUNT],
}

impl ViewStorage {
    /// The store must report a block that it cannot read as XX001.
    pub fn new(store: Arc<dyn Store>, budget_bytes: Option<usize>) -> Arc<ViewStorage> {
        Arc::new(ViewStorage {
            store,
            budget_bytes: AtomicUsize::new(budget_bytes.unwrap_or(usize::MAX)),
            used_bytes: AtomicUsize::new(0),
            workers: AtomicUsize::new(0),
            queues: Default::default(),
        })
    }

    /// `None` keeps state in memory, whatever the limits of CLUSTERs are.
    pub fn set_budget(&self, bytes: Option<usize>) {
        self.budget_bytes
            .store(bytes.unwrap_or(usize::MAX), Relaxed);
    }

    pub(super) fn store(&self) -> &dyn Store {
        &*self.store
    }

    /// Has another thread run the task.
    pub(super) fn spawn(&self, kind: JobKind, task: Task) {
        let threads_max = self.workers.load(Relaxed) + SPARE_THREADS;
        if let Some(thread) = self.queues[kind as usize].push(task, threads_max) {
            self.store.spawn(thread);
        }
    }

    /// The memory that counts towards the budget.
    pub fn used_bytes(&self) -> usize {
        self.used_bytes.load(Relaxed)
    }
}

impl fmt::Debug for ViewStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ViewStorage({:?} of {:?})",
            self.used_bytes, self.budget_bytes
        )
    }
}

/// The dataflows of a process that produce updates faster than the disk takes them. All its workers
/// pause them, because they send each other updates.
pub struct Backpressure {
    dataflows: Mutex<Vec<usize>>,
    wake_workers: Box<dyn Fn() + Send + Sync>,
}

/// Pauses a dataflow while it lives.
pub struct PauseGuard(Arc<Backpressure>, usize);

impl Backpressure {
    pub fn new(wake_workers: impl Fn() + Send + Sync + 'static) -> Arc<Backpressure> {
        Arc::new(Backpressure {
            dataflows: Mutex::default(),
            wake_workers: Box::new(wake_workers),
        })
    }

    /// By their numbers in timely.
    pub fn dataflows(&self) -> Vec<usize> {
        lock(&self.dataflows).clone()
    }
}

impl Drop for PauseGuard {
    fn drop(&mut self) {
        let mut paused = lock(&self.0.dataflows);
        let own = paused.iter().position(|dataflow| *dataflow == self.1);
        paused.swap_remove(own.expect("each guard has an entry"));
        drop(paused);
        (self.0.wake_workers)();
    }
}

/// One worker's part of the budget.
pub struct WorkerBudget {
    storage: Arc<ViewStorage>,
    backpressure: Arc<Backpressure>,
    /// By their numbers, which are in the order of creation.
    accounts: RefCell<BTreeMap<u64, Weak<Account>>>,
    /// The numbers of the accounts that have state on disk.
    on_disk: RefCell<BTreeSet<u64>>,
    last_number: Cell<u64>,
    used_bytes: Cell<usize>,
    /// This worker's part of `ViewStorage::used_bytes`.
    reported_bytes: Cell<usize>,
    allowance_bytes: Cell<usize>,
    has_failure: Arc<AtomicBool>,
}

impl WorkerBudget {
    pub fn new(storage: &Arc<ViewStorage>, backpressure: &Arc<Backpressure>) -> Rc<WorkerBudget> {
        storage.workers.fetch_add(1, Relaxed);
        Rc::new(WorkerBudget {
            storage: Arc::clone(storage),
            backpressure: Arc::clone(backpressure),
            accounts: RefCell::default(),
            on_disk: RefCell::default(),
            last_number: Cell::new(0),
            used_bytes: Cell::new(0),
            reported_bytes: Cell::new(0),
            allowance_bytes: Cell::new(storage.budget_bytes.load(Relaxed)),
            has_failure: Arc::default(),
        })
    }

    pub(super) fn new_files(&self) -> Arc<DataflowFiles> {
        Arc::new(DataflowFiles::new(
            Arc::clone(&self.storage),
            Arc::clone(&self.has_failure),
        ))
    }

    pub(super) fn pause(&self, dataflow: usize) -> PauseGuard {
        lock(&self.backpressure.dataflows).push(dataflow);
        PauseGuard(Arc::clone(&self.backpressure), dataflow)
    }

    pub(super) fn group_bytes_max(&self) -> usize {
        self.allowance_bytes.get() / GROUP_PART
    }

    /// Whether the files of any dataflow have failed since the last call.
    pub fn take_failure(&self) -> bool {
        self.has_failure.swap(false, Acquire)
    }

    /// Updates the allowance, which is at most `bytes_max`, and asks accounts to free the excess.
    pub fn enforce(&self, bytes_max: usize) {
        let (storage, used) = (&self.storage, self.used_bytes.get());
        let reported = self.reported_bytes.replace(used);
        let others = storage
            .used_bytes
            .fetch_add(used.wrapping_sub(reported), Relaxed)
            - reported;
        let allowance = match storage.budget_bytes.load(Relaxed) {
            usize::MAX => usize::MAX,
            budget => {
                let share = budget / storage.workers.load(Relaxed);
                budget.saturating_sub(others).max(share).min(bytes_max)
            }
        };
        self.allowance_bytes.set(allowance);
        if used > allowance {
            self.evict(used - allowance, allowance / EVICTED_PART);
        }
    }

    fn evict(&self, excess_bytes: usize, bytes_min: usize) {
        let (mut candidates, mut freed) = (vec![], 0);
        for account in self.accounts.borrow().values().filter_map(Weak::upgrade) {
            freed += account.usage().writing_bytes;
            if account.usage().evictable_bytes > bytes_min {
                candidates.push(account);
            }
        }
        candidates.sort_by_key(|account| Reverse(account.usage().evictable_bytes));
        for account in candidates {
            if freed >= excess_bytes {
                return;
            }
            freed += account.usage().evictable_bytes;
            if !account.must_evict.replace(true) {
                account.activate();
            }
        }
    }

    /// Activates the operators that have state on disk: it may fit into memory again, or be due for
    /// compaction.
    pub fn revisit(&self) {
        let accounts = self.accounts.borrow();
        for number in &*self.on_disk.borrow() {
            if let Some(account) = accounts.get(number).and_then(Weak::upgrade) {
                account.activate();
            }
        }
    }
}

impl Drop for WorkerBudget {
    fn drop(&mut self) {
        self.storage.workers.fetch_sub(1, Relaxed);
        self.storage
            .used_bytes
            .fetch_sub(self.reported_bytes.get(), Relaxed);
    }
}

/// The size of one trace, batcher or cache.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    pub memory_bytes: usize,
    /// The part of the memory that would be freed on request.
    pub evictable_bytes: usize,
    /// The part of the memory that is being written, and will then be freed.
    pub writing_bytes: usize,
    pub disk_bytes: u64,
    /// The updates of a trace.
    pub updates: usize,
}

/// The usage of one owner of state, and the worker's request to lower it.
pub struct Account {
    /// The account's key in the budget; 0 without a budget.
    number: u64,
    changed: ChangeSignal,
    usage: Cell<Usage>,
    must_evict: Cell<bool>,
    /// With the owner's operator. `None`: the state stays in memory.
    budget: Option<(Rc<WorkerBudget>, Activator)>,
}

impl Account {
    pub(super) fn new(
        budget: Option<(Rc<WorkerBudget>, Activator)>,
        changed: ChangeSignal,
    ) -> Rc<Account> {
        let number = budget.as_ref().map_or(0, |(budget, _)| {
            budget.last_number.update(|last| last + 1);
            budget.last_number.get()
        });
        let account = Rc::new(Account {
            number,
            changed,
            usage: Cell::default(),
            must_evict: Cell::new(false),
            budget,
        });
        if let Some(budget) = account.budget() {
            budget
                .accounts
                .borrow_mut()
                .insert(number, Rc::downgrade(&account));
        }
        account
    }

    pub fn usage(&self) -> Usage {
        self.usage.get()
    }

    pub fn set(&self, usage: Usage) {
        let before = self.usage.replace(usage);
        if (before.memory_bytes, before.disk_bytes) == (usage.memory_bytes, usage.disk_bytes) {
            return;
        }
        self.changed.raise();
        let Some(budget) = self.budget() else {
            return;
        };
        budget
            .used_bytes
            .update(|used| used - before.memory_bytes + usage.memory_bytes);
        if usage.disk_bytes > 0 {
            budget.on_disk.borrow_mut().insert(self.number);
        } else if before.disk_bytes > 0 {
            budget.on_disk.borrow_mut().remove(&self.number);
        }
    }

    pub fn must_evict(&self) -> bool {
        self.must_evict.get()
    }

    /// As `must_evict`, and ends the request.
    pub fn take_eviction(&self) -> bool {
        self.must_evict.take()
    }

    /// Whether the worker is above its allowance.
    pub fn is_short(&self) -> bool {
        self.budget()
            .is_some_and(|of| of.used_bytes.get() > of.allowance_bytes.get())
    }

    pub fn may_load(&self, bytes: usize) -> bool {
        self.budget()
            .is_some_and(|of| of.used_bytes.get() + bytes < of.allowance_bytes.get() / LOADED_PART)
    }

    /// The size of the runs that a batcher writes.
    pub fn run_bytes(&self) -> usize {
        self.budget().map_or(usize::MAX, |of| {
            RUN_BYTES_MAX.min(of.allowance_bytes.get() / RUN_PART)
        })
    }

    fn budget(&self) -> Option<&WorkerBudget> {
        self.budget.as_ref().map(|(budget, _)| &**budget)
    }

    fn activate(&self) {
        self.budget
            .iter()
            .for_each(|(_, activator)| activator.activate());
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set(Usage::default());
        if let Some(budget) = self.budget() {
            budget.accounts.borrow_mut().remove(&self.number);
        }
    }
}
