//! The changes of one key at one time, consolidated. Those with the same payload are neighbours.

use super::tree::Item;
use crate::pace;
use crate::types::WideDiff;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A side, and an item of it.
pub(super) type Change = (usize, Item);

/// More changes are kept in a map. Its smallest node is too large to have one for each key.
const FEW_MAX: usize = 16;

/// At most one of the two has changes.
#[derive(Default)]
pub(super) struct Pending {
    /// Sorted.
    few: Vec<(Change, WideDiff)>,
    many: BTreeMap<Change, WideDiff>,
}

impl Pending {
    /// Returns the change in the number of entries.
    pub fn add(&mut self, new: Change, diff: WideDiff) -> isize {
        if self.few.len() == FEW_MAX || !self.many.is_empty() {
            self.many.extend(std::mem::take(&mut self.few));
            return change(&mut self.many, new, diff);
        }
        let found = self.few.binary_search_by(|(other, _)| other.cmp(&new));
        super::tree::change_at(&mut self.few, found, || new, diff)
    }

    pub fn pop(&mut self) -> Option<(Change, WideDiff)> {
        self.few.pop().or_else(|| self.many.pop_last())
    }

    pub fn pop_if(
        &mut self,
        is_wanted: impl FnOnce(&Change, WideDiff) -> bool,
    ) -> Option<(Change, WideDiff)> {
        let last = self.few.last().map(|(change, diff)| (change, diff));
        let (change, diff) = last.or_else(|| self.many.last_key_value())?;
        if is_wanted(change, *diff) {
            self.pop()
        } else {
            None
        }
    }
}

/// Changes a multiplicity, and removes it at zero. Returns the change in the number of entries.
fn change(map: &mut BTreeMap<Change, WideDiff>, key: Change, diff: WideDiff) -> isize {
    match map.entry(key) {
        Entry::Vacant(_) if diff == WideDiff::ZERO => 0,
        Entry::Vacant(entry) => {
            entry.insert(diff);
            1
        }
        Entry::Occupied(mut entry) => {
            *entry.get_mut() += diff;
            if *entry.get() == WideDiff::ZERO {
                entry.remove();
                return -1;
            }
            0
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if !self.many.is_empty() {
            pace::discard(std::mem::take(&mut self.many));
        }
    }
}
