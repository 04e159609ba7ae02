//! Whether a dataflow is idle, and how far its arrangements are complete because of that.
//!
//! A dataflow without a temporal filter changes only at times at which one of its tables changes.
//! Once it has processed the last of these changes it is *idle*: its arrangements are complete as
//! far as the tables are, although its inputs stand still and no operator runs. Peeks, reports and
//! importing dataflows use that frontier. `worker::active` decides when a dataflow is idle.
//!
//! ```text
//! commit               upper of the tables   of the trace   of the arrangement
//! to its table at 4    5                     5              5    idle after some steps
//! to another at 8      9                     5              9    idle
//! to its table at 12   13                    5, then 13     9, then 13
//! ```

use crate::data::types::T;
use std::cell::Cell;
use std::rc::Rc;

/// The time before which a worker has taken all changes of the tables.
pub type TablesUpper = Rc<Cell<T>>;

/// The state of one dataflow on one worker. Clones share it.
#[derive(Clone)]
pub struct Activity(Rc<Inner>);

struct Inner {
    tables_upper: TablesUpper,
    is_idle: Cell<bool>,
    /// The upper of the tables when the dataflow last stopped being idle.
    idle_until: Cell<T>,
}

impl Activity {
    /// For a new dataflow, which is active.
    pub fn new(tables_upper: &TablesUpper) -> Activity {
        Activity(Rc::new(Inner {
            tables_upper: Rc::clone(tables_upper),
            is_idle: Cell::new(false),
            idle_until: Cell::new(0),
        }))
    }

    /// The traces of the dataflow's exports hold all updates before this time, even if their own
    /// upper is lower. It never decreases.
    pub fn complete_before(&self) -> T {
        if self.0.is_idle.get() {
            self.0.tables_upper.get()
        } else {
            self.0.idle_until.get()
        }
    }

    pub fn tables_upper(&self) -> TablesUpper {
        Rc::clone(&self.0.tables_upper)
    }

    pub fn is_same(&self, other: &Activity) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }

    /// The traces must hold the effects of all changes that the worker has taken.
    pub fn set_idle(&self) {
        self.0.is_idle.set(true);
    }

    /// Must be called before the upper of the tables passes a change that the dataflow depends on.
    pub fn set_active(&self) {
        self.0.idle_until.set(self.complete_before());
        self.0.is_idle.set(false);
    }
}
