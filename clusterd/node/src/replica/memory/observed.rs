//! One replica's dataflows, as the memory monitor has seen them. Each observation visits only the
//! dataflows that have changed since the last one.

use compute::{DataflowUse, DataflowUses};
use host::Instant;
use repr::GlobalId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The dataflows of one replica on this node, without the temporary ones.
#[derive(Default)]
pub(super) struct ObservedDataflows {
    uses: DataflowUses,
    /// Since when each dataflow has been complete, or under construction.
    since: BTreeMap<GlobalId, Instant>,
    building: BTreeSet<GlobalId>,
    /// The memory of the complete dataflows.
    complete_bytes: u64,
}

impl ObservedDataflows {
    pub fn observe(&mut self, uses: &DataflowUses, now: Instant) {
        let before = std::mem::replace(&mut self.uses, uses.clone());
        for (old, new) in uses.changes_since(&before) {
            let (old, new) = (old.filter(is_permanent), new.filter(is_permanent));
            let mut since = now;
            if let Some(old) = old {
                let began = self.since.remove(&old.id).unwrap_or(now);
                if new.is_some_and(|new| is_same_phase(&old, &new)) {
                    since = began;
                }
                self.building.remove(&old.id);
                self.complete_bytes -= complete_bytes(&old);
            }
            if let Some(new) = new {
                self.since.insert(new.id, since);
                self.building.extend((!new.is_complete).then_some(new.id));
                self.complete_bytes += complete_bytes(&new);
            }
        }
    }

    pub fn get(&self, id: GlobalId) -> Option<DataflowUse> {
        self.uses.get(id).filter(is_permanent)
    }

    /// The dataflows that are not complete.
    pub fn building(&self) -> impl Iterator<Item = GlobalId> {
        self.building.iter().copied()
    }

    /// Whether there are dataflows, and all are complete.
    pub fn is_settled(&self) -> bool {
        !self.since.is_empty() && self.building.is_empty()
    }

    /// The memory of the complete dataflows other than this one.
    pub fn bytes_beside(&self, id: GlobalId) -> u64 {
        self.complete_bytes - self.get(id).as_ref().map_or(0, complete_bytes)
    }

    /// How long the dataflow has been complete, or under construction.
    pub fn lasting(&self, of: &DataflowUse, now: Instant) -> Duration {
        // Catching up from a checkpoint is no long build: that would keep the next start from resuming.
        let is_catching_up = of.is_resumed && !of.is_complete;
        let is_known = self.get(of.id).is_some_and(|seen| is_same_phase(&seen, of));
        let since = self
            .since
            .get(&of.id)
            .filter(|_| is_known && !is_catching_up);
        since.map_or(Duration::ZERO, |since| now.since(*since))
    }
}

fn is_permanent(of: &DataflowUse) -> bool {
    !of.is_temporary
}

fn is_same_phase(a: &DataflowUse, b: &DataflowUse) -> bool {
    (a.number, a.is_complete) == (b.number, b.is_complete)
}

fn complete_bytes(of: &DataflowUse) -> u64 {
    if of.is_complete { of.bytes } else { 0 }
}
