//! Delays updates of future times until the frontier reaches them.
//!
//! Temporal filters schedule retractions far ahead. An arrangement would sort and scan them again
//! at every step, so they wait here, ordered by time.

use crate::data::types::{Rows, T, Update, WideDiff};
use crate::operator::inbox::Inbox;
use crate::operator::ok_err::CONTAINER_LEN;
use crate::pace::{self, SchedulerHandle};
use crate::trace::footprint::Footprint;
use repr::Row;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use timely::container::NoopBuilder;
use timely::dataflow::channels::pact::Pipeline;
use timely::dataflow::operators::Capability;
use timely::dataflow::operators::generic::Operator;

/// Bytes of the B-tree per waiting update. Its nodes are a little more than half full if times
/// arrive in order, and about two thirds otherwise; this lies in between.
const BYTES_PER_ENTRY: usize = size_of::<Update>() * 7 / 4;

/// Waiting updates in order of time, consolidated.
#[derive(Default)]
struct DelayedUpdates {
    updates: BTreeMap<(T, Row), WideDiff>,
    /// Heap bytes of the rows.
    row_bytes: usize,
}

impl DelayedUpdates {
    fn push(&mut self, row: Row, time: T, diff: WideDiff) {
        match self.updates.entry((time, row)) {
            Entry::Vacant(entry) => {
                self.row_bytes += entry.key().1.heap_bytes();
                entry.insert(diff);
            }
            Entry::Occupied(mut entry) => {
                *entry.get_mut() += diff;
                if *entry.get() == WideDiff::ZERO {
                    let ((_, row), _) = entry.remove_entry();
                    self.row_bytes -= row.heap_bytes();
                }
            }
        }
    }

    fn earliest(&self) -> Option<T> {
        self.updates.first_key_value().map(|((time, _), _)| *time)
    }

    /// Removes some of the updates whose times have passed.
    fn take_due(&mut self, has_passed: impl Fn(T) -> bool) -> Vec<Update> {
        let mut due = vec![];
        while due.len() < CONTAINER_LEN
            && self.earliest().is_some_and(&has_passed)
            && let Some(((time, row), diff)) = self.updates.pop_first()
        {
            self.row_bytes -= row.heap_bytes();
            due.push((row, time, diff));
        }
        due
    }

    fn heap_bytes(&self) -> usize {
        self.updates.len() * BYTES_PER_ENTRY + self.row_bytes
    }
}

impl Drop for DelayedUpdates {
    fn drop(&mut self) {
        pace::discard(std::mem::take(&mut self.updates));
    }
}

/// The same collection, but each update is sent only when the frontier has reached its time. When
/// the dataflow is dropped, waiting updates are discarded.
pub fn delay<'s>(rows: Rows<'s>, footprint: &Footprint) -> Rows<'s> {
    let (dropped, gauge) = (footprint.dropped(), footprint.new_gauge());
    let scope = rows.scope();
    rows.unary_frontier::<NoopBuilder<Vec<Update>>, _, _, _>(
        Pipeline,
        "TemporalDelay",
        move |capability, info| {
            drop(capability);
            let scheduler =
                SchedulerHandle::new(&info.address, scope.activator_for(Rc::clone(&info.address)));
            let mut inbox = Inbox::default();
            let mut waiting = DelayedUpdates::default();
            let mut held: Option<Capability<T>> = None;
            move |(input, frontier), output| {
                inbox.receive(input);
                if dropped.get() {
                    inbox.clear();
                    waiting = DelayedUpdates::default();
                }
                let mut slice = scheduler.begin();
                let is_behind = loop {
                    if !slice.may_continue() {
                        break true;
                    }
                    if let Some((capability, mut updates)) = inbox.next() {
                        let now = *capability.time();
                        let later = updates.extract_if(.., |(_, time, _)| *time > now);
                        for (row, time, diff) in later {
                            if held.as_ref().is_none_or(|h| now < *h.time()) {
                                held = Some(capability.retain(0));
                            }
                            waiting.push(row, time, diff);
                        }
                        if !updates.is_empty() {
                            output
                                .session_with_builder(&capability)
                                .give_container(&mut updates);
                        }
                        continue;
                    }
                    // Updates are due when the frontier has passed their time. Those at the
                    // frontier itself may be sent early, which does no harm.
                    let mut due = waiting.take_due(|time| !frontier.less_equal(&time));
                    if due.is_empty() {
                        break false;
                    }
                    let capability = held.as_ref().expect("held while updates wait");
                    output
                        .session_with_builder(capability)
                        .give_container(&mut due);
                };
                scheduler.end(is_behind);
                gauge.set(waiting.heap_bytes() + inbox.len() * size_of::<Update>());
                match waiting.earliest() {
                    Some(time) => {
                        let capability = held.as_mut().expect("held while updates wait");
                        let time = time.max(*capability.time());
                        capability.downgrade(&time);
                    }
                    None => held = None,
                }
            }
        },
    )
}
