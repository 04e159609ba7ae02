//! Random access to a batch, for readers of snapshots. Keys and values are numbered from 0, in the
//! batch's order.

use super::SortedBatch;
use crate::data::key::KeyRef;
use crate::data::rows::{PrefixedBytes, partition_point};
use crate::data::types::{T, WideDiff};
use differential_dataflow::trace::implementations::BatchContainer;
use std::ops::Range;

impl SortedBatch {
    /// Whether the batch may have keys from `start` up to and including `end`. Compares only its first
    /// and its last key.
    #[inline]
    pub fn reaches(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let order = |at, bound| self.keys.prefixed(at).compare(PrefixedBytes::new(bound));
        let last = self.keys.len().checked_sub(1);
        last.is_some_and(|last| order(last, start).is_ge())
            && end.is_none_or(|end| order(0, end).is_le())
    }

    /// Whether three quarters of the keys, and half of the values, come before this key.
    pub fn mostly_precedes(&self, key: KeyRef<'_>) -> bool {
        let at = self.keys.len() * 3 / 4;
        self.keys.get(at).is_some_and(|own| own < key)
            && 2 * self.first_value(at + 1) >= self.vals.len()
    }

    /// The number of a key's first value. For the number after the last key, that of all values.
    #[inline]
    pub fn first_value(&self, key: usize) -> usize {
        self.val_ends.start(key)
    }

    /// The number of the key that has this value.
    pub fn key_of(&self, value: usize) -> usize {
        partition_point(0..self.keys.len(), |key| self.first_value(key + 1) <= value)
    }

    /// The key and the value that have this number.
    pub fn pair(&self, value: usize) -> (PrefixedBytes<'_>, PrefixedBytes<'_>) {
        let key = self.keys.prefixed(self.key_of(value));
        (key, self.vals.prefixed(value))
    }

    /// The number of this pair of key and value. If the batch lacks the pair, the range is empty
    /// and lies where the pair would be.
    pub fn locate(&self, (key, value): (PrefixedBytes<'_>, PrefixedBytes<'_>)) -> Range<usize> {
        let at = self.keys.search(0..self.keys.len(), key);
        let start = self.first_value(at);
        if at == self.keys.len() || self.keys.prefixed(at).compare(key).is_ne() {
            return start..start;
        }
        let end = self.first_value(at + 1);
        let at = self.vals.search(start..end, value);
        at..at + usize::from(at < end && self.vals.prefixed(at).compare(value).is_eq())
    }

    #[inline(always)]
    pub fn updates_of(&self, value: usize) -> impl Iterator<Item = (T, WideDiff)> {
        let (start, end) = self.updates.bounds(value);
        (start..end).map(|at| (self.updates.times[at], self.updates.diffs[at]))
    }

    /// The sum of a value's updates up to `ts`.
    #[inline]
    pub fn count_at(&self, value: usize, ts: T) -> WideDiff {
        let (start, end) = self.updates.bounds(value);
        let mut count = WideDiff::ZERO;
        for update in start..end {
            if self.updates.times[update] <= ts {
                count += self.updates.diffs[update];
            }
        }
        count
    }

    /// The greatest time of an update.
    pub fn latest_time(&self) -> T {
        self.updates.times.iter().copied().fold(0, T::max)
    }

    /// The number of updates with a negative difference.
    pub fn retractions(&self) -> usize {
        self.updates.retractions
    }
}
