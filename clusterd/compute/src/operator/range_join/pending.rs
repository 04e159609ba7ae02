//! The changes of one key at one time. If there are deletions, the changes are taken out
//! consolidated, and those with the same payload one after another.

use super::tree::{Item, Tally};
use crate::data::types::WideDiff;
use crate::pace;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A side, and an item of it.
pub(super) type Change = (usize, Item);

/// Further changes are kept in a map, because to sort them at once would block the worker.
const LISTED_MAX: usize = 2048;

/// After `sort`, at most one of `listed` and `many` has changes.
#[derive(Default)]
pub(super) struct Pending {
    listed: Vec<(Change, WideDiff)>,
    many: BTreeMap<Change, WideDiff>,
    is_sorted: bool,
}

impl Pending {
    /// Must not be called after `sort`.
    pub fn add(&mut self, new: Change, diff: WideDiff, tally: &mut Tally) {
        assert!(!self.is_sorted, "all changes come before the first `pop`");
        tally.count(&new.1, 1);
        if self.listed.len() == LISTED_MAX {
            return self.add_to_map(new, diff, tally);
        }
        self.listed.push((new, diff));
    }

    pub fn is_empty(&self) -> bool {
        self.listed.is_empty() && self.many.is_empty()
    }

    /// The change has been counted as an entry of its own.
    fn add_to_map(&mut self, new: Change, diff: WideDiff, tally: &mut Tally) {
        match self.many.entry(new) {
            Entry::Vacant(entry) if diff == WideDiff::ZERO => tally.count(&entry.key().1, -1),
            Entry::Vacant(entry) => {
                entry.insert(diff);
            }
            Entry::Occupied(mut entry) => {
                tally.count(&entry.key().1, -1);
                *entry.get_mut() += diff;
                if *entry.get() == WideDiff::ZERO {
                    tally.count(&entry.remove_entry().0.1, -1);
                }
            }
        }
    }

    /// Prepares for `pop`, unless that has been done.
    pub fn sort(&mut self, tally: &mut Tally) {
        if std::mem::replace(&mut self.is_sorted, true) {
            return;
        }
        tally.steps += self.listed.len();
        if !self.many.is_empty() {
            for (change, diff) in std::mem::take(&mut self.listed) {
                self.add_to_map(change, diff, tally);
            }
            return;
        }
        // The side with fewer changes is taken first: it need not search those of the other.
        let right: usize = self.listed.iter().map(|((side, _), _)| side).sum();
        let first = usize::from(2 * right <= self.listed.len());
        if self.listed.iter().all(|(_, diff)| diff.is_present()) {
            // Insertions neither cancel nor move a row.
            return self.listed.sort_by_key(|((side, _), _)| *side == first);
        }
        (self.listed).sort_unstable_by(|((a_side, a), _), ((b_side, b), _)| {
            (*a_side == first, a).cmp(&(*b_side == first, b))
        });
        self.consolidate_listed(tally);
    }

    /// Sums up equal neighbours, and removes those whose sum is zero.
    fn consolidate_listed(&mut self, tally: &mut Tally) {
        self.listed.dedup_by(|(next, diff), (first, sum)| {
            let is_equal = next == first;
            if is_equal {
                *sum += *diff;
                tally.count(&next.1, -1);
            }
            is_equal
        });
        for ((_, item), _) in self
            .listed
            .extract_if(.., |(_, diff)| *diff == WideDiff::ZERO)
        {
            tally.count(&item, -1);
        }
    }

    pub fn pop(&mut self) -> Option<(Change, WideDiff)> {
        self.listed.pop().or_else(|| self.many.pop_last())
    }

    pub fn pop_if(
        &mut self,
        is_wanted: impl FnOnce(&Change, WideDiff) -> bool,
    ) -> Option<(Change, WideDiff)> {
        let last = self.listed.last().map(|(change, diff)| (change, diff));
        let (change, diff) = last.or_else(|| self.many.last_key_value())?;
        if is_wanted(change, *diff) {
            self.pop()
        } else {
            None
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if !self.listed.is_empty() {
            pace::discard(std::mem::take(&mut self.listed));
        }
        if !self.many.is_empty() {
            pace::discard(std::mem::take(&mut self.many));
        }
    }
}
