//! Spare numbers: a session has drawn them ahead from an ordered sequence, and gives them back unused.
//!
//! ENV's leader takes them back only if it has given out no later ones, so they are still larger than all
//! numbers in use. Otherwise they are skipped.

use super::{Numbers, Sequences, is_ordered, share_of_rest};
use catalog::{Catalog, SequencePosition};
use fault_injection::Bug;
use protocol::sequences::RangesCall;
use repr::{Feature, GlobalId};
use state::state::ReservedNumbers;

/// Limit on the numbers of one sequence that a session draws ahead.
const SPARE_MAX: u64 = 1_000;

/// The consecutive numbers that this node has given out last, and the log index of their last
/// reservation. Taking numbers back ends the run.
#[derive(Default)]
pub(super) struct GivenNumbers(Option<(Numbers, u64)>);

impl GivenNumbers {
    pub fn add(&mut self, numbers: Numbers, reserved_at: u64) {
        let extended = (self.0).and_then(|(mut run, _)| run.extend(numbers).then_some(run));
        self.0 = Some((extended.unwrap_or(numbers), reserved_at));
    }

    /// Ends the run because its last number is being reported. A sequence's position must not go back.
    pub fn make_final(&mut self) {
        self.0 = None;
    }

    /// Returns `spare` as a range if the run ends with these numbers, and begins before them. No later
    /// run begins before them, so a duplicate of the message is refused.
    pub fn take_back(&mut self, spare: Numbers) -> Option<ReservedNumbers> {
        let (run, reserved_at) = self.0?;
        let mut used = Numbers {
            count: run.count.saturating_sub(spare.count),
            ..run
        };
        let begins_before = used.count > 0 || Bug::NumbersTakenBackTwice.is_active();
        if !begins_before || !used.extend(spare) {
            return None;
        }
        self.0 = None;
        Some(ReservedNumbers {
            first: spare.first,
            increment: spare.increment,
            count: spare.count,
            before: SequencePosition {
                last_value: spare.first.checked_sub(spare.increment)?,
                is_called: true,
            },
            set_at: spare.set_at,
            reserved_at,
        })
    }
}

/// Whether ENV's leader takes spare numbers of the sequence back. If the sequence cycles, the leader
/// could not tell an old message from a new one.
fn allows_spare_numbers(catalog: &Catalog, id: GlobalId) -> bool {
    let sequence = catalog.item(id).and_then(|item| item.sequence());
    sequence.is_some_and(|sequence| !sequence.cycle)
        && is_ordered(catalog, id)
        && catalog.level.has(Feature::SpareNumbers)
}

impl Sequences {
    /// How many numbers of the sequence a session may draw ahead.
    pub fn spare_max(&self, id: GlobalId) -> u64 {
        let view = self.env.storage().view();
        let catalog = view.catalog();
        let sequence = catalog.item(id).and_then(|item| item.sequence());
        match (sequence, view.sequence(id)) {
            (Some(sequence), Some(value)) if allows_spare_numbers(catalog, id) => {
                share_of_rest(sequence, value).min(SPARE_MAX)
            }
            _ => 0,
        }
    }

    /// Gives spare numbers back to ENV's leader. If that fails, they are skipped.
    pub async fn give_back(&self, mut spare: Vec<(GlobalId, Numbers)>) {
        spare.retain(|(id, _)| allows_spare_numbers(self.env.storage().view().catalog(), *id));
        if self.env.group().is_leader() {
            self.take_back(spare);
        } else if !spare.is_empty() {
            self.request_report(RangesCall::TakeBack(spare)).await;
        }
    }

    pub(super) fn take_back(&self, spare: Vec<(GlobalId, Numbers)>) {
        for (id, numbers) in spare {
            let Some(held) = self.held.read().get(&id).cloned() else {
                continue;
            };
            let mut held = held.lock();
            if let Some(range) = held.given.take_back(numbers) {
                held.ranges.push_front(range);
            }
        }
    }
}
