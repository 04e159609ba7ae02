//! Tells a worker which of its dataflows use more or less memory or disk than when it last asked.

use repr::GlobalId;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::rc::{Rc, Weak};

type SignalList = RefCell<Vec<Rc<Signal>>>;

/// The changed dataflows of one worker. Clones share them.
#[derive(Clone, Default)]
pub struct UsageChanges(Rc<SignalList>);

impl UsageChanges {
    /// The dataflows that have noted a change since the last call.
    pub fn take(&self) -> BTreeSet<GlobalId> {
        let signals = self.0.take().into_iter();
        let ids = signals.filter_map(|signal| {
            signal.is_listed.set(false);
            Some(signal.target.get()?.1)
        });
        ids.collect()
    }
}

/// Notes the changes of one dataflow. Clones share it.
#[derive(Clone, Default)]
pub struct ChangeSignal(Rc<Signal>);

#[derive(Default)]
struct Signal {
    /// The list is weak, because it holds this signal.
    target: OnceCell<(Weak<SignalList>, GlobalId)>,
    is_listed: Cell<bool>,
}

impl ChangeSignal {
    /// Has later changes listed in `changes`, under this id.
    pub fn connect(&self, changes: &UsageChanges, id: GlobalId) {
        self.0
            .target
            .get_or_init(|| (Rc::downgrade(&changes.0), id));
    }

    pub fn raise(&self) {
        if !self.0.is_listed.get()
            && let Some(list) = self.0.target.get().and_then(|(list, _)| list.upgrade())
        {
            self.0.is_listed.set(true);
            list.borrow_mut().push(Rc::clone(&self.0));
        }
    }
}
