//! Reads one side of a join key by key, as if its batches were one.
//!
//! Differential's `CursorList` compares all its batches at each step. Most keys are in one batch, so this
//! cursor copies the values of such a key without a comparison.

use crate::data::key::KeyRef;
use crate::data::rows::PrefixedBytes;
use crate::data::types::*;
use crate::trace::RowBatch;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::RowRef;
use smallvec::{SmallVec, smallvec};
use std::cmp::Ordering;
use std::ops::Range;

/// Values of a key that are read in one go.
const VALUES_AT_ONCE: usize = 1 << 10;

/// A change of one of a key's values.
pub type Edit<'a> = (RowRef<'a>, T, WideDiff);

/// Each call must get the same batches.
pub struct JoinCursor {
    /// For each batch, its first key that is not less than the current one.
    keys: SmallVec<[usize; 8]>,
    /// The batches that have the current key, each with its unread values.
    current: Vec<(usize, Range<usize>)>,
    /// Times before this one count as this one.
    meet: T,
}

impl JoinCursor {
    pub fn new(batches: &[RowBatch], meet: T) -> JoinCursor {
        let mut cursor = JoinCursor {
            keys: smallvec![0; batches.len()],
            current: vec![],
            meet,
        };
        cursor.rewind_values(batches);
        cursor
    }

    #[inline]
    pub fn key<'a>(&self, batches: &'a [RowBatch]) -> Option<KeyRef<'a>> {
        let (batch, _) = *self.current.first()?;
        Some(batches[batch].keys.index(self.keys[batch]))
    }

    #[inline]
    pub fn step_key(&mut self, batches: &[RowBatch]) {
        for (batch, _) in &self.current {
            self.keys[*batch] += 1;
        }
        self.rewind_values(batches);
    }

    /// Moves on to a key that is greater than the current one, or else to its successor.
    pub fn seek_key(&mut self, batches: &[RowBatch], key: KeyRef<'_>) {
        let key = PrefixedBytes::new(key.as_bytes());
        for (batch, _) in &self.current {
            self.keys[*batch] += 1;
        }
        for (batch, at) in batches.iter().zip(&mut self.keys) {
            if batch.keys.compare_at(*at, key).is_lt() {
                *at = batch.keys.seek(*at + 1..batch.keys.len(), key);
            }
        }
        self.rewind_values(batches);
    }

    /// Makes all values of the least remaining key unread.
    pub fn rewind_values(&mut self, batches: &[RowBatch]) {
        self.current.clear();
        let mut least = None;
        for (number, (batch, &at)) in batches.iter().zip(&self.keys).enumerate() {
            if at == batch.keys.len() {
                continue;
            }
            let key = batch.keys.prefixed(at);
            match least.map_or(Ordering::Less, |least| key.compare(least)) {
                Ordering::Less => {
                    least = Some(key);
                    self.current.clear();
                }
                Ordering::Equal => {}
                Ordering::Greater => continue,
            }
            self.current
                .push((number, batch.first_value(at)..batch.first_value(at + 1)));
        }
    }

    /// Loads the consolidated changes of some of the key's values; returns whether those were the last.
    pub fn load<'a>(&mut self, batches: &'a [RowBatch], edits: &mut Vec<Edit<'a>>) -> bool {
        edits.clear();
        if let [(batch, values)] = &mut self.current[..] {
            for value in values.take(VALUES_AT_ONCE) {
                let start = edits.len();
                push_edits(&batches[*batch], value, self.meet, edits);
                consolidate_from(edits, start);
            }
        } else {
            for _ in 0..VALUES_AT_ONCE {
                if !self.load_least_value(batches, edits) {
                    break;
                }
            }
        }
        self.current.iter().all(|(_, values)| values.is_empty())
    }

    /// Returns false if no value is left.
    fn load_least_value<'a>(&mut self, batches: &'a [RowBatch], edits: &mut Vec<Edit<'a>>) -> bool {
        let next = |(batch, values): &(usize, Range<usize>)| {
            (!values.is_empty()).then(|| batches[*batch].vals.prefixed(values.start))
        };
        let Some(least) = self
            .current
            .iter()
            .filter_map(next)
            .min_by(|a, b| a.compare(*b))
        else {
            return false;
        };
        let start = edits.len();
        for unread in &mut self.current {
            if next(unread).is_some_and(|value| value.compare(least).is_eq()) {
                let (batch, values) = unread;
                push_edits(&batches[*batch], values.start, self.meet, edits);
                values.start += 1;
            }
        }
        consolidate_from(edits, start);
        true
    }
}

#[inline(always)]
fn push_edits<'a>(batch: &'a RowBatch, value: usize, meet: T, edits: &mut Vec<Edit<'a>>) {
    let row = batch.vals.index(value);
    for (time, diff) in batch.updates_of(value) {
        edits.push((row, time.max(meet), diff));
    }
}

/// Consolidates the changes of one value, which start at `start`.
#[inline(always)]
fn consolidate_from(edits: &mut Vec<Edit<'_>>, start: usize) {
    if edits.len() - start > 1 {
        edits[start..].sort_unstable_by_key(|(_, time, _)| *time);
        let mut kept = start;
        for i in start + 1..edits.len() {
            if edits[kept].1 == edits[i].1 {
                let diff = edits[i].2;
                edits[kept].2 += diff;
            } else {
                kept += usize::from(edits[kept].2 != WideDiff::ZERO);
                edits[kept] = edits[i];
            }
        }
        edits.truncate(kept + 1);
    }
    if edits.len() > start && edits[edits.len() - 1].2 == WideDiff::ZERO {
        edits.pop();
    }
}
