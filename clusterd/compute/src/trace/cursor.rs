//! Reads batches in memory key by key, as if they were one.
//!
//! Differential's `CursorList` compares all its batches at each step. This cursor *opens* a key in the batches
//! that have it, and merges only their values. Most keys are in one batch, and need no comparison of values.

use super::RowBatch;
use super::located_keys::LocatedKeys;
use crate::data::key::KeyRef;
use crate::data::rows::{KeyContainer, PrefixedBytes, RowContainer};
use crate::data::types::{T, WideDiff};
use differential_dataflow::trace::implementations::BatchContainer;
use repr::RowRef;
use smallvec::SmallVec;
use std::cmp::Ordering;
use std::ops::Range;

/// Each call must get the same batches.
pub struct MergingCursor {
    /// For each batch, the first key that has been neither skipped nor opened.
    next_keys: SmallVec<usize, 8>,
    /// The batches that have the key which was opened last, the oldest first.
    open: Vec<OpenKey>,
    /// The number of unread values in all of these batches.
    values_left: usize,
    /// For `open_listed`: the indexes in the list of the keys in `located`.
    listed: Range<usize>,
    located: LocatedKeys,
}

struct OpenKey {
    batch: usize,
    key: usize,
    unread: Range<usize>,
}

impl MergingCursor {
    /// No key is open.
    pub fn new(batches: &[RowBatch]) -> MergingCursor {
        MergingCursor {
            next_keys: smallvec::from_elem(0, batches.len()),
            open: vec![],
            values_left: 0,
            listed: 0..0,
            located: LocatedKeys::default(),
        }
    }

    /// The open key, even if all its values have been read.
    #[inline(always)]
    pub fn key<'a>(&self, batches: &'a [RowBatch]) -> Option<KeyRef<'a>> {
        self.open
            .first()
            .map(|open| batches[open.batch].keys.index(open.key))
    }

    /// The first key of each batch that has been neither skipped nor opened.
    #[inline]
    pub fn next_keys<'a>(&self, batches: &'a [RowBatch]) -> impl Iterator<Item = KeyRef<'a>> {
        batches
            .iter()
            .zip(&self.next_keys)
            .filter_map(|(batch, at)| batch.keys.get(*at))
    }

    /// Whether the open key has unread values.
    #[inline]
    pub fn has_values(&self) -> bool {
        self.values_left > 0
    }

    /// The index of the open key in the first batch that has it.
    #[inline]
    pub fn key_index(&self) -> Option<usize> {
        self.open.first().map(|open| open.key)
    }

    /// Skips the keys before the one with this number. Afterwards, `open_at` finds that one at once.
    #[inline]
    pub fn skip_to(&mut self, located: &LocatedKeys, number: usize) {
        located.raise(&mut self.next_keys, number);
    }

    /// As `open_from`, for a key of a list whose next keys will be opened, too. Each call must get the
    /// same list, and only the values of listed keys may be read (see [`LocatedKeys::new`]).
    #[inline]
    pub fn open_listed(&mut self, batches: &[RowBatch], list: &KeyContainer, index: usize) {
        const LOCATED_KEYS: usize = 128;
        if !self.listed.contains(&index) {
            self.listed = index..list.len().min(index + LOCATED_KEYS);
            self.located = LocatedKeys::new(batches, self.listed.clone().map(|at| list.index(at)));
        }
        self.located
            .raise(&mut self.next_keys, index - self.listed.start);
        self.open_from(batches, list.index(index));
    }

    /// Skips all lesser keys, and opens this one if it exists and has not been opened before.
    pub fn open_at(&mut self, batches: &[RowBatch], key: KeyRef<'_>) {
        let key = PrefixedBytes::new(key.as_bytes());
        self.open.clear();
        for (number, (batch, at)) in batches.iter().zip(&mut self.next_keys).enumerate() {
            let mut order = batch.keys.compare_at(*at, key);
            if order.is_lt() {
                *at = batch.keys.seek(*at + 1..batch.keys.len(), key);
                order = batch.keys.compare_at(*at, key);
            }
            if order.is_eq() {
                self.open.push(OpenKey {
                    batch: number,
                    key: *at,
                    unread: 0..0,
                });
                *at += 1;
            }
        }
        self.rewind_values(batches);
    }

    /// As `open_at`, but opens the successor of a key that does not exist.
    #[inline]
    pub fn open_from(&mut self, batches: &[RowBatch], key: KeyRef<'_>) {
        self.open_at(batches, key);
        if self.open.is_empty() {
            self.open_next(batches);
        }
    }

    /// Opens the least remaining key, if there is one.
    pub fn open_next(&mut self, batches: &[RowBatch]) {
        self.open.clear();
        let (mut least, next_keys) = (None, &mut self.next_keys[..]);
        for (number, (batch, &at)) in batches.iter().zip(&*next_keys).enumerate() {
            if at == batch.keys.len() {
                continue;
            }
            let key = batch.keys.prefixed(at);
            match least.map_or(Ordering::Less, |least| key.compare(least)) {
                Ordering::Less => {
                    least = Some(key);
                    self.open.clear();
                }
                Ordering::Equal => {}
                Ordering::Greater => continue,
            }
            self.open.push(OpenKey {
                batch: number,
                key: at,
                unread: 0..0,
            });
        }
        for open in &self.open {
            next_keys[open.batch] += 1;
        }
        self.rewind_values(batches);
    }

    /// Makes all values of the open key unread.
    #[inline(always)]
    pub fn rewind_values(&mut self, batches: &[RowBatch]) {
        self.values_left = 0;
        for open in &mut self.open {
            let batch = &batches[open.batch];
            open.unread = batch.first_value(open.key)..batch.first_value(open.key + 1);
            self.values_left += open.unread.end - open.unread.start;
        }
    }

    /// `first_kept` gets the unread values of a batch, at least one, and returns the index at which to go on.
    #[inline]
    pub fn skip_values(
        &mut self,
        batches: &[RowBatch],
        first_kept: impl Fn(&RowContainer, Range<usize>) -> usize,
    ) {
        for open in self.open.iter_mut().filter(|open| !open.unread.is_empty()) {
            let start = first_kept(&batches[open.batch].vals, open.unread.clone());
            self.values_left -= start - open.unread.start;
            open.unread.start = start;
        }
    }

    /// Reads the least unread value, which must exist. Shows its updates, those of the oldest batch first.
    #[inline(always)]
    pub fn take_value<'a>(
        &mut self,
        batches: &'a [RowBatch],
        mut see: impl FnMut(RowRef<'a>, T, WideDiff),
    ) -> RowRef<'a> {
        let (mut place, repeats) = if self.open.len() == 1 {
            (0, false)
        } else {
            self.least_value(batches)
        };
        loop {
            let open = &mut self.open[place];
            let (batch, at) = (&batches[open.batch], open.unread.start);
            open.unread.start += 1;
            self.values_left -= 1;
            let value = batch.vals.index(at);
            for (time, diff) in batch.updates_of(at) {
                see(value, time, diff);
            }
            match repeats
                .then(|| self.next_place_of(batches, value, place))
                .flatten()
            {
                Some(next) => place = next,
                None => return value,
            }
        }
    }

    /// The first place in `open` that has the least unread value, and whether a later one has it too.
    fn least_value(&self, batches: &[RowBatch]) -> (usize, bool) {
        let (mut least, mut first, mut repeats) = (None, 0, false);
        for (place, open) in self.open.iter().enumerate() {
            if open.unread.is_empty() {
                continue;
            }
            let value = batches[open.batch].vals.prefixed(open.unread.start);
            match least.map_or(Ordering::Less, |least| value.compare(least)) {
                Ordering::Less => (least, first, repeats) = (Some(value), place, false),
                Ordering::Equal => repeats = true,
                Ordering::Greater => {}
            }
        }
        (first, repeats)
    }

    fn next_place_of(
        &self,
        batches: &[RowBatch],
        value: RowRef<'_>,
        after: usize,
    ) -> Option<usize> {
        (after + 1..self.open.len()).find(|place| {
            let OpenKey { batch, unread, .. } = &self.open[*place];
            !unread.is_empty() && batches[*batch].vals.index(unread.start) == value
        })
    }
}
