//! Reads the consolidated changes of one side of a join, key by key.

use crate::data::key::KeyRef;
use crate::data::types::*;
use crate::trace::RowBatch;
use crate::trace::cursor::MergingCursor;
use repr::RowRef;

/// Values of a key that are read in one go.
const VALUES_AT_ONCE: usize = 1 << 10;

/// A change of one of a key's values.
pub type Edit<'a> = (RowRef<'a>, T, WideDiff);

/// The batches of one side, and the position in them.
pub struct Side {
    batches: Vec<RowBatch>,
    cursor: MergingCursor,
    /// Times before this one count as this one.
    meet: T,
}

/// Reads a side during one piece of the join.
pub struct SideReader<'a> {
    batches: &'a [RowBatch],
    cursor: &'a mut MergingCursor,
    meet: T,
}

impl Side {
    /// It is at its first key.
    pub fn new(batches: Vec<RowBatch>, meet: T) -> Side {
        let mut cursor = MergingCursor::new(&batches);
        cursor.open_next(&batches);
        Side {
            batches,
            cursor,
            meet,
        }
    }

    pub fn reader(&mut self) -> SideReader<'_> {
        SideReader {
            batches: &self.batches,
            cursor: &mut self.cursor,
            meet: self.meet,
        }
    }
}

impl<'a> SideReader<'a> {
    pub fn batches(&self) -> &'a [RowBatch] {
        self.batches
    }

    #[inline(always)]
    pub fn key(&self) -> Option<KeyRef<'a>> {
        self.cursor.key(self.batches)
    }

    #[inline]
    pub fn step_key(&mut self) {
        self.cursor.open_next(self.batches);
    }

    /// Moves on to the other side's key, which must be greater than the current one, or else to a later
    /// key. It skips no key that both sides have.
    #[inline]
    pub fn seek_key_of(&mut self, other: &SideReader<'_>) {
        if let ([batch], Some(index)) = (other.batches, other.cursor.key_index()) {
            self.cursor.open_listed(self.batches, &batch.keys, index);
        } else if let Some(key) = other.key() {
            self.cursor.open_from(self.batches, key);
        }
    }

    pub fn rewind_values(&mut self) {
        self.cursor.rewind_values(self.batches);
    }

    /// Loads the changes of some of the key's values; returns whether those were the last.
    pub fn load(&mut self, edits: &mut Vec<Edit<'a>>) -> bool {
        edits.clear();
        let (cursor, batches, meet) = (&mut *self.cursor, self.batches, self.meet);
        for _ in 0..VALUES_AT_ONCE {
            if !cursor.has_values() {
                break;
            }
            let start = edits.len();
            cursor.take_value(batches, |value, time, diff| {
                edits.push((value, time.max(meet), diff))
            });
            consolidate_from(edits, start);
        }
        !cursor.has_values()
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
