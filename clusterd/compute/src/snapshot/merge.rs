//! Merges runs of several batches by key and value, and adds up the updates of equal rows.
//!
//! The runs wait in a sorted list, not in a heap. Batches differ much in size or hardly overlap, so
//! consecutive rows come from a few runs, and those stay at the end of the list. While one run is ahead
//! of all others, a row costs one comparison.

use super::ShortList;
use super::layout::{RowBuilder, RowLayout};
use crate::data::rows::PrefixedBytes;
use crate::data::types::{T, WideDiff};
use crate::trace::batch::SortedBatch;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::{Diff, RowRef, SqlError};
use std::cmp::Ordering;
use std::ops::Range;

/// The bytes that are read between two calls of `go_on`.
pub const CHECK_BYTES: usize = 32 << 10;
/// What a row counts towards that besides its own bytes.
const ROW_OVERHEAD_BYTES: usize = 128;
/// Readers share the count of skipped rows, so they add to it only now and then.
const SKIPPED_PER_NOTE: usize = 256;

/// Consecutive values of a batch. It is not empty.
pub struct Run<'a> {
    batch: &'a SortedBatch,
    /// The keys of the first and the last value, and those between them.
    keys: Range<usize>,
    values: Range<usize>,
}

/// The next value of a run.
#[derive(Clone, Copy)]
struct Head<'a> {
    batch: &'a SortedBatch,
    key: usize,
    key_bytes: PrefixedBytes<'a>,
    value: usize,
    /// The number of the value at which the run ends.
    last: usize,
}

pub struct Merge<'a> {
    /// The head that comes first is the last in the list.
    heads: ShortList<Head<'a>>,
    backwards: bool,
}

impl<'a> Run<'a> {
    pub fn of_keys(batch: &'a SortedBatch, keys: Range<usize>) -> Option<Run<'a>> {
        (!keys.is_empty()).then(|| Run {
            batch,
            values: batch.first_value(keys.start)..batch.first_value(keys.end),
            keys,
        })
    }

    pub fn of_values(batch: &'a SortedBatch, values: Range<usize>) -> Option<Run<'a>> {
        (!values.is_empty()).then(|| Run {
            batch,
            keys: batch.key_of(values.start)..batch.key_of(values.end - 1) + 1,
            values,
        })
    }

    pub fn len(&self) -> usize {
        self.values.len()
    }
}

impl<'a> Head<'a> {
    fn new(run: &Run<'a>, backwards: bool) -> Head<'a> {
        let (key, value, last) = if backwards {
            (run.keys.end - 1, run.values.end - 1, run.values.start)
        } else {
            (run.keys.start, run.values.start, run.values.end - 1)
        };
        Head {
            batch: run.batch,
            key,
            key_bytes: run.batch.keys.prefixed(key),
            value,
            last,
        }
    }

    /// Moves to the next value; returns false if there is none.
    #[inline]
    fn step(&mut self, backwards: bool) -> bool {
        if self.value == self.last {
            return false;
        }
        if backwards {
            self.key -= usize::from(self.value == self.batch.first_value(self.key));
            self.value -= 1;
        } else {
            self.value += 1;
            self.key += usize::from(self.value == self.batch.first_value(self.key + 1));
        }
        self.key_bytes = self.batch.keys.prefixed(self.key);
        true
    }

    #[inline]
    fn compare(&self, other: &Head<'_>) -> Ordering {
        self.key_bytes.compare(other.key_bytes).then_with(|| {
            let value = self.batch.vals.prefixed(self.value);
            value.compare(other.batch.vals.prefixed(other.value))
        })
    }
}

impl<'a> Merge<'a> {
    pub fn new(runs: impl Iterator<Item = Run<'a>>, backwards: bool) -> Merge<'a> {
        let heads = runs.map(|run| Head::new(&run, backwards));
        let mut heads: ShortList<Head<'a>> = heads.collect();
        heads.sort_unstable_by(|a, b| directed(b.compare(a), backwards));
        Merge { heads, backwards }
    }

    /// Shows the rows that are present at `ts`; returns whether it has reached their end.
    pub fn show(
        mut self,
        ts: T,
        layout: &RowLayout,
        go_on: &dyn Fn() -> bool,
        see: &mut dyn FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<bool, SqlError> {
        let mut builder = RowBuilder::new(layout);
        let mut decoded: Option<PrefixedBytes<'_>> = None;
        let (mut unchecked_bytes, mut skipped) = (0, 0);
        while let Some((head, count)) = self.next_row(ts) {
            let (key, value) = (
                head.batch.keys.index(head.key),
                head.batch.vals.index(head.value),
            );
            if count != WideDiff::ZERO {
                if decoded.is_none_or(|decoded| decoded.compare(head.key_bytes).is_ne()) {
                    builder.set_key(key);
                    decoded = Some(head.key_bytes);
                }
                if !see(builder.row(value), multiplicity(count)?) {
                    return Ok(false);
                }
            } else {
                skipped += 1;
                if skipped == SKIPPED_PER_NOTE {
                    head.batch.note_skipped(std::mem::take(&mut skipped));
                }
            }
            unchecked_bytes += ROW_OVERHEAD_BYTES + key.as_bytes().len() + value.byte_len();
            if unchecked_bytes >= CHECK_BYTES {
                unchecked_bytes = 0;
                if !go_on() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// The next stored row, and the sum of its updates up to `ts` in all runs.
    #[inline]
    fn next_row(&mut self, ts: T) -> Option<(Head<'a>, WideDiff)> {
        let row = *self.heads.last()?;
        let mut count = row.batch.count_at(row.value, ts);
        // A run has each row once, so the row is complete if its run stays ahead.
        if !self.step() {
            while let Some(head) = self.heads.last().filter(|head| head.compare(&row).is_eq()) {
                count += head.batch.count_at(head.value, ts);
                self.step();
            }
        }
        Some((row, count))
    }

    /// Advances the first run; returns whether it is still the first.
    #[inline]
    fn step(&mut self) -> bool {
        let heads = &mut self.heads[..];
        let first = heads.len() - 1;
        if !heads[first].step(self.backwards) {
            self.heads.pop();
            return false;
        }
        let mut at = first;
        while at > 0 && directed(heads[at].compare(&heads[at - 1]), self.backwards).is_gt() {
            heads.swap(at, at - 1);
            at -= 1;
        }
        at == first
    }
}

#[inline]
fn directed(order: Ordering, backwards: bool) -> Ordering {
    if backwards { order.reverse() } else { order }
}

#[inline]
pub fn multiplicity(count: WideDiff) -> Result<Diff, SqlError> {
    let count = count.count()?;
    if count < 0 {
        tracing::error!(count, "a row of an arrangement has a negative multiplicity");
        return Err(SqlError::internal("a row has a negative multiplicity"));
    }
    Ok(count)
}
