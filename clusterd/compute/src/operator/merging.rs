//! Gives the merges of a trace their share of an operator's time.

use crate::data::types::ScopeT;
use crate::pace::SchedulerHandle;
use crate::trace::RowSpine;
use crate::trace::exert::{EXERTION, Exertion, Urgency};
use crate::trace::resources::Resources;
use std::rc::Rc;

/// A trace as the operator that writes it sees it.
pub trait Mergeable {
    fn urgency(&self) -> Urgency;

    /// Does a piece of the most urgent work.
    fn exert(&mut self);
}

/// A trace that activates the operator at this address when it needs merges.
pub fn new_spine(scope: ScopeT<'_>, address: &Rc<[usize]>, resources: &Resources) -> RowSpine {
    let exertion = scope.worker().config().get::<Exertion>(EXERTION).copied();
    RowSpine::with_exertion(
        exertion.unwrap_or_default(),
        Some(scope.activator_for(Rc::clone(address))),
        resources,
    )
}

/// Does the urgent merges in the turns of `background`. Others advance by a piece if there is time and
/// the operator is not behind.
pub fn merge(trace: &mut dyn Mergeable, background: &SchedulerHandle, is_behind: bool) {
    let mut urgency = trace.urgency();
    if urgency > Urgency::Never {
        let mut slice = background.begin();
        while urgency == Urgency::Now && slice.may_continue() {
            trace.exert();
            urgency = trace.urgency();
        }
        if urgency == Urgency::WhenIdle && !is_behind {
            if slice.has_time() {
                trace.exert();
            }
            if trace.urgency() > Urgency::Never {
                background.reactivate();
            }
        }
    }
    background.end(urgency == Urgency::Now);
}
