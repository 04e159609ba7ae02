//! The time before which nobody reads a dataflow any more, so that one that is behind can skip it.
//!
//! An update at a time before the *floor* may be moved to the floor: the collection stays the same
//! at the floor and at all later times. That is compaction, done before the work instead of after
//! it. Tables move the commits that still wait to be fed, and operators with groups emit all
//! earlier times as one.
//!
//! ```text
//! commits at     3  4  5  6  7  8       floor 6
//! are computed   -------- 6  7  8
//! ```
//!
//! Before the floor, a dataflow may hold a mixture of several times. So the floor passes no time
//! that anyone may still read: see `worker::catch_up`. Workers exchange updates, so it is the least
//! of the times that they allow. It never decreases. An operator that reads it after its input
//! frontier knows that all earlier moves ended at or before it, and so never emits for a mixture.

use crate::types::T;
use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

/// The floor of one dataflow, shared by all workers. The default stays at zero.
#[derive(Clone, Default)]
pub struct Floor(Arc<[AtomicU64]>);

thread_local! {
    /// The floor of the dataflow that this worker is building.
    static BUILDING: RefCell<Floor> = RefCell::default();
}

impl Floor {
    pub fn new(workers: usize) -> Floor {
        Floor((0..workers).map(|_| AtomicU64::new(0)).collect())
    }

    pub fn get(&self) -> T {
        let allowed = self.0.iter().map(|time| time.load(Ordering::Acquire));
        allowed.min().unwrap_or(0)
    }

    /// The time that one worker allows.
    pub fn allowed_by(&self, worker: usize) -> T {
        self.0[worker].load(Ordering::Acquire)
    }

    pub fn allow(&self, worker: usize, time: T) {
        self.0[worker].fetch_max(time, Ordering::Release);
    }

    /// Runs `build`, in which operators can get this floor from [`Floor::building`]. Operators
    /// whose times are not those of the tables must be built under the default floor.
    pub fn build<R>(&self, build: impl FnOnce() -> R) -> R {
        let before = BUILDING.replace(self.clone());
        let built = build();
        BUILDING.set(before);
        built
    }

    pub fn building() -> Floor {
        BUILDING.with_borrow(Clone::clone)
    }
}

/// The floors of the dataflows that import one dataflow, as long as they run on any worker.
#[derive(Default)]
pub struct ImporterFloors(Vec<Weak<[AtomicU64]>>);

impl ImporterFloors {
    pub fn insert(&mut self, importer: &Floor) {
        self.0.retain(|floor| floor.strong_count() > 0);
        self.0.push(Arc::downgrade(&importer.0));
    }

    /// The least time that a worker allows for any of them.
    pub fn allowed_by(&self, worker: usize) -> T {
        let running = self.0.iter().filter_map(Weak::upgrade);
        let allowed = running.map(|floor| Floor(floor).allowed_by(worker));
        allowed.min().unwrap_or(T::MAX)
    }
}
