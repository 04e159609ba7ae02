//! Spare numbers: a session has drawn them ahead, or for statements that it runs again, and gives them back.
//!
//! The node that has given them out takes them back only if it has given out no later ones, so they are
//! still larger than all numbers in use. Otherwise they are skipped.

use super::{Numbers, Sequences, is_ordered, share_of_rest};
use catalog::session::Gateway;
use catalog::{Catalog, SequencePosition};
use fault_injection::Bug;
use protocol::sequences::{RangesCall, SpareNumbers};
use repr::{Feature, GlobalId, NodeId};
use state::state::ReservedNumbers;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Limit on the numbers of one sequence that a session draws ahead.
const SPARE_MAX: u64 = 1_000;

/// The consecutive numbers that this node has given out last.
#[derive(Default)]
pub(super) struct GivenNumbers(Option<ConsecutiveNumbers>);

struct ConsecutiveNumbers {
    numbers: Numbers,
    before: SequencePosition,
    /// The log index of the last reservation of these numbers.
    reserved_at: u64,
}

impl GivenNumbers {
    pub fn add(&mut self, numbers: Numbers, range: &ReservedNumbers) {
        if let Some(run) = &mut self.0
            && run.numbers.extend(numbers)
        {
            run.reserved_at = run.reserved_at.max(range.reserved_at);
            return;
        }
        self.0 = Some(ConsecutiveNumbers {
            numbers,
            before: range.before,
            reserved_at: range.reserved_at,
        });
    }

    /// Ends the run because its last number is being reported. A sequence's position must not go back.
    pub fn make_final(&mut self) {
        self.0 = None;
    }

    /// Returns `spare` as a range if the run ends with these numbers.
    pub fn take_back(&mut self, spare: Numbers) -> Option<ReservedNumbers> {
        let run = self.0.as_mut()?;
        let kept = Numbers {
            count: run.numbers.count.checked_sub(spare.count)?,
            ..run.numbers
        };
        { kept }.extend(spare).then_some(())?;
        let before = match kept.count {
            0 => run.before,
            _ => SequencePosition {
                last_value: spare.first.checked_sub(spare.increment)?,
                is_called: true,
            },
        };
        run.numbers = kept;
        Some(ReservedNumbers {
            first: spare.first,
            increment: spare.increment,
            count: spare.count,
            before,
            set_at: spare.set_at,
            reserved_at: run.reserved_at,
        })
    }
}

/// Numbers the messages with spare numbers. The duplicate of a message must be refused, because its
/// numbers may have been given out again.
pub(super) struct SpareMessages {
    gateway: Gateway,
    sent: u64,
    /// The incarnation and the number of each node's latest message.
    received: BTreeMap<NodeId, (u64, u64)>,
}

impl SpareMessages {
    pub fn new(gateway: Gateway) -> SpareMessages {
        SpareMessages {
            gateway,
            sent: 0,
            received: BTreeMap::new(),
        }
    }

    fn next(&mut self, numbers: Vec<(GlobalId, Numbers)>) -> SpareNumbers {
        self.sent += 1;
        SpareNumbers {
            node: self.gateway.node,
            incarnation: self.gateway.incarnation,
            message: self.sent,
            numbers,
        }
    }

    /// Whether the message is later than all others of its node.
    fn accept(&mut self, spare: &SpareNumbers) -> bool {
        let latest = self.received.entry(spare.node).or_default();
        let own = (spare.incarnation, spare.message);
        let is_later = own > *latest;
        *latest = own.max(*latest);
        is_later || Bug::NumbersTakenBackTwice.is_active()
    }
}

/// Whether spare numbers of the sequence are taken back. If it cycles, a delayed message could name
/// numbers of a later cycle.
fn allows_spare_numbers(catalog: &Catalog, id: GlobalId) -> bool {
    let sequence = catalog.item(id).and_then(|item| item.sequence());
    sequence.is_some_and(|sequence| !sequence.cycle) && catalog.level.has(Feature::SpareNumbers)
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

    /// Gives spare numbers back to the node that has given them out. If that fails, they are skipped.
    pub async fn give_back(&self, mut spare: Vec<(GlobalId, Numbers)>) {
        let catalog = Arc::clone(self.env.storage().view().catalog());
        spare.retain(|(id, _)| allows_spare_numbers(&catalog, *id));
        let is_leader = self.env.group().is_leader();
        let is_own = |(id, _): &(GlobalId, Numbers)| is_leader || !is_ordered(&catalog, *id);
        let (own, of_leader): (Vec<_>, Vec<_>) = spare.into_iter().partition(is_own);
        self.take_back(own);
        if !of_leader.is_empty() {
            let message = self.spare_messages.lock().next(of_leader);
            self.request_report(RangesCall::TakeBack(message)).await;
        }
    }

    pub(super) fn receive_spare(&self, spare: SpareNumbers) {
        if self.spare_messages.lock().accept(&spare) {
            self.take_back(spare.numbers);
        }
    }

    fn take_back(&self, spare: Vec<(GlobalId, Numbers)>) {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(node: u64, incarnation: u64) -> SpareMessages {
        SpareMessages::new(Gateway {
            node: NodeId(node),
            incarnation,
        })
    }

    #[test]
    fn a_message_with_spare_numbers_counts_once() {
        let (mut leader, mut gateway) = (messages(1, 1), messages(2, 1));
        let (first, second) = (gateway.next(vec![]), gateway.next(vec![]));
        assert!(leader.accept(&first) && leader.accept(&second));
        assert!(!leader.accept(&first) && !leader.accept(&second));
        assert!(leader.accept(&messages(3, 1).next(vec![])));
        assert!(leader.accept(&messages(2, 2).next(vec![])));
        assert!(!leader.accept(&second));
    }

    #[cfg(debug_assertions)]
    #[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
    #[test]
    fn planted_second_return_of_spare_numbers_is_noticed() {
        let planted = fault_injection::switch();
        planted.choose(Some("h165"));
        assert!(std::panic::catch_unwind(a_message_with_spare_numbers_counts_once).is_err());
    }
}
