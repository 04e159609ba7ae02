//! The values of sequences, and the numbers that gateways reserve.
//!
//! A gateway reserves a range of numbers with one log entry, and then gives them to its sessions
//! without any. A sequence that is set to another value ends all ranges reserved before
//! ([`SequenceValue::set_at`]).

use std::sync::Arc;

use repr::GlobalId;
use serde::{Deserialize, Serialize};

use super::State;
use crate::command::Outcome;
use catalog::{ItemKind, Sequence, SequencePosition};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequenceValue {
    /// Includes all numbers that are reserved.
    pub position: SequencePosition,
    /// Log index of the entry that has last set the value or changed the definition. Numbers that
    /// were reserved before it must not be given out any more.
    pub set_at: u64,
    /// Log index of the entry that has last changed anything here.
    pub changed_at: u64,
}

/// Numbers of a sequence that a gateway may give out: `first`, `first + increment`, ...
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservedNumbers {
    pub first: i64,
    pub increment: i64,
    /// 0: the sequence has ended.
    pub count: u64,
    /// The position before the reservation.
    pub before: SequencePosition,
    /// As in [`SequenceValue`].
    pub set_at: u64,
    /// Log index of the entry that has reserved them.
    pub reserved_at: u64,
}

impl State {
    /// How far a sequence has come.
    pub fn sequence(&self, id: GlobalId) -> Option<&SequenceValue> {
        self.sequences.get(&id)
    }

    pub(super) fn begin_sequence(&mut self, id: GlobalId, sequence: &Sequence) {
        let value = SequenceValue {
            position: sequence.beginning(),
            set_at: self.applied,
            changed_at: self.applied,
        };
        Arc::make_mut(&mut self.sequences).insert(id, value);
    }

    pub(super) fn forget_sequences(&mut self, dropped: &[GlobalId]) {
        let known = |id: &GlobalId| self.sequences.contains_key(id);
        if dropped.iter().any(known) {
            Arc::make_mut(&mut self.sequences).retain(|id, _| !dropped.contains(id));
        }
    }

    pub(super) fn reserve_numbers(&mut self, id: GlobalId, wanted: u64) -> Outcome {
        let index = self.applied;
        let (Some(item), Some(value)) = (self.catalog.item(id), self.sequences.get(&id)) else {
            return Outcome::CatalogMoved;
        };
        let ItemKind::Sequence(sequence) = &item.kind else {
            return Outcome::CatalogMoved;
        };
        let SequenceValue {
            position: before,
            set_at,
            changed_at: _,
        } = *value;
        let next = sequence.next(before);
        let first = next.unwrap_or(before.last_value);
        let count = next.map_or(0, |first| sequence.count_from(first, wanted.max(1)));
        let reserved = ReservedNumbers {
            first,
            increment: sequence.increment,
            count,
            before,
            set_at,
            reserved_at: index,
        };
        if let Some(last_value) = reserved.last() {
            let value = SequenceValue {
                position: SequencePosition {
                    last_value,
                    is_called: true,
                },
                set_at,
                changed_at: index,
            };
            Arc::make_mut(&mut self.sequences).insert(id, value);
        }
        Outcome::Reserved(reserved)
    }

    pub(super) fn return_numbers(
        &mut self,
        id: GlobalId,
        reserved_at: u64,
        position: SequencePosition,
    ) {
        let index = self.applied;
        let is_last = |value: &SequenceValue| value.changed_at == reserved_at;
        if self.sequences.get(&id).is_some_and(is_last)
            && let Some(value) = Arc::make_mut(&mut self.sequences).get_mut(&id)
        {
            value.position = position;
            value.changed_at = index;
        }
    }

    /// Ends all reservations, and sets the position if there is one.
    pub(super) fn set_sequence(
        &mut self,
        id: GlobalId,
        to: Option<SequencePosition>,
    ) -> Result<(), Outcome> {
        let index = self.applied;
        let value = Arc::make_mut(&mut self.sequences).get_mut(&id);
        let value = value.ok_or(Outcome::CatalogMoved)?;
        value.position = to.unwrap_or(value.position);
        (value.set_at, value.changed_at) = (index, index);
        Ok(())
    }
}

impl ReservedNumbers {
    /// The last of them; `None` if there are none.
    pub fn last(&self) -> Option<i64> {
        let steps = i128::from(self.count.checked_sub(1)?);
        let last = i128::from(self.first) + steps * i128::from(self.increment);
        i64::try_from(last).ok()
    }
}
