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
//! For that, a worker announces each floor before it uses it: another process may not have heard from
//! all workers yet.

use crate::broadcast::Broadcast;
use crate::data::types::T;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use timely::worker::Worker;

/// The floor of one dataflow, as one worker knows it. The default stays at zero.
#[derive(Clone, Default)]
pub struct Floor(Rc<RefCell<Inner>>);

#[derive(Default)]
struct Inner {
    floor: T,
    worker: usize,
    /// By worker.
    allowed: Vec<T>,
    /// None: there is no other worker.
    channel: Option<Broadcast<Announcement>>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Announcement {
    Allowed { worker: usize, time: T },
    Floor(T),
}

thread_local! {
    /// The floor of the dataflow that this worker is building. After a panic there, this must not
    /// keep timely's channels open.
    static BUILDING: RefCell<Weak<RefCell<Inner>>> = RefCell::default();
}

impl Floor {
    /// For the dataflow that all workers build next.
    pub fn new(worker: &Worker) -> Floor {
        Floor(Rc::new(RefCell::new(Inner {
            floor: 0,
            worker: worker.index(),
            allowed: vec![0; worker.peers()],
            channel: (worker.peers() > 1).then(|| Broadcast::new(worker)),
        })))
    }

    pub fn get(&self) -> T {
        let mut inner = self.0.borrow_mut();
        inner.receive();
        inner.floor
    }

    /// The time that this worker allows.
    pub fn allowed(&self) -> T {
        let inner = self.0.borrow();
        inner.allowed[inner.worker]
    }

    pub fn allow(&self, time: T) {
        let inner = &mut *self.0.borrow_mut();
        let worker = inner.worker;
        if time > inner.allowed[worker] {
            inner.allowed[worker] = time;
            match &mut inner.channel {
                Some(channel) => channel.send(Announcement::Allowed { worker, time }),
                None => inner.floor = time,
            }
            inner.receive();
        }
    }

    /// Runs `build`, in which operators can get this floor from [`Floor::building`]. Operators
    /// whose times are not those of the tables must be built under the default floor.
    pub fn build<R>(&self, build: impl FnOnce() -> R) -> R {
        let before = BUILDING.replace(Rc::downgrade(&self.0));
        let built = build();
        BUILDING.set(before);
        built
    }

    pub fn building() -> Floor {
        Floor(BUILDING.with_borrow(Weak::upgrade).unwrap_or_default())
    }
}

impl Inner {
    fn receive(&mut self) {
        let Some(channel) = &mut self.channel else {
            return;
        };
        let before = self.floor;
        while let Some(announcement) = channel.recv() {
            let floor = match announcement {
                Announcement::Floor(floor) => floor,
                Announcement::Allowed { worker, time } => {
                    self.allowed[worker] = time;
                    self.allowed.iter().copied().min().unwrap_or(0)
                }
            };
            self.floor = self.floor.max(floor);
        }
        if self.floor > before {
            channel.send(Announcement::Floor(self.floor));
        }
    }
}

/// The floors of the dataflows that import one dataflow, as long as they run on this worker.
#[derive(Default)]
pub struct ImporterFloors(Vec<Weak<RefCell<Inner>>>);

impl ImporterFloors {
    pub fn insert(&mut self, importer: &Floor) {
        self.0.retain(|floor| floor.strong_count() > 0);
        self.0.push(Rc::downgrade(&importer.0));
    }

    /// The least time that this worker allows for any of them.
    pub fn allowed(&self) -> T {
        let running = self.0.iter().filter_map(Weak::upgrade);
        running
            .map(|floor| Floor(floor).allowed())
            .min()
            .unwrap_or(T::MAX)
    }
}
