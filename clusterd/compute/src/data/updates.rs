//! The message of every stream: updates whose rows are packed one after another.
//!
//! Operators pack their output right into a message, so a row is neither allocated nor freed on its own.
//! Each update has a key and a value. The key has no columns until an operator needs one.

use super::types::{T, WideDiff};
use repr::{Datum, RowPacker, RowRef};
pub use row_mfp::Append;
use std::ops::Range;

/// A message is sent with this many updates or bytes: small enough for the cache, large enough to
/// amortize the cost of sending.
pub const MESSAGE_UPDATES: usize = 1024;
const MESSAGE_BYTES: usize = 96 << 10;

pub struct Updates {
    rows: RowWriter,
    entries: Vec<Entry>,
}

/// Invariant: both offsets lie between datums.
#[derive(Clone)]
struct Entry {
    key_end: usize,
    end: usize,
    time: T,
    diff: WideDiff,
}

#[derive(Clone, Copy)]
pub struct Update<'a> {
    pub key: RowRef<'a>,
    pub value: RowRef<'a>,
    pub time: T,
    pub diff: WideDiff,
}

/// The rows of a message. Unlike a packer, it gives no way to remove any.
pub struct RowWriter(RowPacker);

impl Default for Updates {
    #[inline]
    fn default() -> Self {
        Updates {
            rows: RowWriter(RowPacker::new()),
            entries: vec![],
        }
    }
}

impl Clone for Updates {
    fn clone(&self) -> Self {
        Updates {
            rows: RowWriter(self.rows.0.clone()),
            entries: self.entries.clone(),
        }
    }
}

impl Updates {
    /// With room for a share of this message.
    pub fn new_share(&self, shares: usize) -> Updates {
        let share = |all: usize| (all + all / 4) / shares;
        Updates {
            rows: RowWriter(RowPacker::with_capacity(share(
                self.byte_len().min(MESSAGE_BYTES),
            ))),
            entries: Vec::with_capacity(share(self.len())),
        }
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Of all keys and values.
    #[inline]
    pub fn byte_len(&self) -> usize {
        self.rows.0.byte_len()
    }

    #[inline]
    pub fn is_full(&self) -> bool {
        self.len() >= MESSAGE_UPDATES || self.byte_len() >= MESSAGE_BYTES
    }

    #[inline]
    pub fn heap_bytes(&self) -> usize {
        self.rows.0.capacity() + self.entries.capacity() * size_of::<Entry>()
    }

    /// The time of all updates, if they have the same.
    pub fn only_time(&self) -> Option<T> {
        let time = self.entries.first()?.time;
        self.entries
            .iter()
            .all(|entry| entry.time == time)
            .then_some(time)
    }

    /// Adds an update whose key and value the two functions pack. Returns their bytes.
    #[inline(always)]
    pub fn push_with(
        &mut self,
        key: impl FnOnce(&mut RowWriter),
        value: impl FnOnce(&mut RowWriter),
        time: T,
        diff: WideDiff,
    ) -> usize {
        if self.entries.len() == self.entries.capacity() {
            self.grow();
        }
        let start = self.byte_len();
        key(&mut self.rows);
        let key_end = self.byte_len();
        value(&mut self.rows);
        let end = self.byte_len();
        self.entries.push(Entry {
            key_end,
            end,
            time,
            diff,
        });
        end - start
    }

    pub fn push(
        &mut self,
        Update {
            key,
            value,
            time,
            diff,
        }: Update<'_>,
    ) {
        self.push_with(
            |out| out.append_row(key),
            |out| out.append_row(value),
            time,
            diff,
        );
    }

    /// Adds an update without a key.
    pub fn push_row(&mut self, row: RowRef<'_>, time: T, diff: WideDiff) {
        self.push_with(|_| {}, |out| out.append_row(row), time, diff);
    }

    /// Most messages either stay short or get full, so it takes larger steps than a vector.
    #[cold]
    fn grow(&mut self) {
        // A row may become several updates after the last check of `is_full`.
        const SPARE_UPDATES: usize = 8;
        let row_bytes = self.byte_len() / self.len().max(1) + 1;
        let full = MESSAGE_UPDATES.min(MESSAGE_BYTES / row_bytes);
        let more = match self.len() {
            len if len == 0 || len >= full => return self.entries.reserve(1),
            len @ ..128 => full.min(6 * len) - len,
            len => full + SPARE_UPDATES - len,
        };
        self.entries.reserve_exact(more);
        self.rows.0.reserve(more * (row_bytes + row_bytes / 8));
    }

    #[inline(always)]
    pub fn get(&self, index: usize) -> Update<'_> {
        self.update(self.start(index), &self.entries[index])
    }

    #[inline(always)]
    pub fn iter(&self) -> impl Iterator<Item = Update<'_>> {
        let mut start = 0;
        self.entries.iter().map(
            #[inline(always)]
            move |entry| self.update(std::mem::replace(&mut start, entry.end), entry),
        )
    }

    pub fn negate(&mut self) {
        self.entries
            .iter_mut()
            .for_each(|entry| entry.diff = -entry.diff);
    }

    /// Makes the first columns of each row its key. If `skip_null_keys`, a key with NULL gets a
    /// difference of zero.
    pub fn key_by_prefix(&mut self, columns: usize, skip_null_keys: bool) {
        let mut start = 0;
        for entry in &mut self.entries {
            let mut rest = self.rows.slice(start..entry.end).iter();
            for _ in 0..columns {
                if rest.take_packed(1).starts_with_null() && skip_null_keys {
                    entry.diff = WideDiff::ZERO;
                }
            }
            (start, entry.key_end) = (entry.end, entry.end - rest.remainder().byte_len());
        }
    }

    /// The key and the value of an update as one row.
    #[inline(always)]
    pub fn whole_row(&self, index: usize) -> RowRef<'_> {
        self.rows.slice(self.start(index)..self.entries[index].end)
    }

    /// Adds the last update to an earlier one, if they have the same row and time; returns whether
    /// they have. All keys must have the same number of columns.
    #[inline]
    pub fn add_last_to(&mut self, index: usize) -> bool {
        let last = self.len() - 1;
        let Entry { time, diff, .. } = self.entries[last];
        let is_same = index < last
            && self.entries[index].time == time
            && self.whole_row(index) == self.whole_row(last);
        if is_same {
            self.entries[index].diff += diff;
            // SAFETY: by the invariant of the entries.
            unsafe { self.rows.0.truncate(self.start(last)) };
            self.entries.pop();
        }
        is_same
    }

    #[inline(always)]
    fn start(&self, index: usize) -> usize {
        self.entries
            .get(index.wrapping_sub(1))
            .map_or(0, |entry| entry.end)
    }

    #[inline(always)]
    fn update(&self, start: usize, entry: &Entry) -> Update<'_> {
        Update {
            key: self.rows.slice(start..entry.key_end),
            value: self.rows.slice(entry.key_end..entry.end),
            time: entry.time,
            diff: entry.diff,
        }
    }
}

impl<'a> Update<'a> {
    #[inline]
    pub fn new(key: &'a repr::Row, value: RowRef<'a>, time: T, diff: WideDiff) -> Self {
        Update {
            key: key.as_ref(),
            value,
            time,
            diff,
        }
    }
}

impl<'a> FromIterator<Update<'a>> for Updates {
    fn from_iter<I: IntoIterator<Item = Update<'a>>>(updates: I) -> Updates {
        let mut all = Updates::default();
        updates.into_iter().for_each(|update| all.push(update));
        all
    }
}

impl timely::Accountable for Updates {
    fn record_count(&self) -> i64 {
        self.len() as i64
    }
}

/// The unread part of a message.
#[derive(Default)]
pub struct UpdateReader {
    updates: Updates,
    next: usize,
}

impl UpdateReader {
    pub fn new(updates: Updates) -> UpdateReader {
        UpdateReader { updates, next: 0 }
    }

    pub fn is_done(&self) -> bool {
        self.next == self.updates.len()
    }

    #[inline(always)]
    pub fn read(&mut self) -> Option<Update<'_>> {
        if self.is_done() {
            return None;
        }
        self.next += 1;
        Some(self.last_read())
    }

    #[inline(always)]
    pub fn last_read(&self) -> Update<'_> {
        self.updates.get(self.next - 1)
    }
}

impl RowWriter {
    #[inline(always)]
    fn slice(&self, offsets: Range<usize>) -> RowRef<'_> {
        // SAFETY: this module passes only the offsets of entries, which lie between datums.
        unsafe { RowRef::from_bytes_unchecked(&self.0.as_bytes()[offsets]) }
    }
}

impl Append for RowWriter {
    #[inline(always)]
    fn append_datum(&mut self, datum: &Datum<'_>) {
        self.0.push_inline(datum);
    }

    #[inline(always)]
    fn append_row(&mut self, row: RowRef<'_>) {
        self.0.extend_row(row);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::Row;

    #[test]
    fn rows_stay_whole_when_they_are_added_up_and_keyed() {
        let mut updates = Updates::default();
        let rows = [
            (Datum::Int32(1), "é", 0),
            (Datum::Int32(1), "é", 0),
            (Datum::Int32(1), "é", 1),
            (Datum::Null, "b", 0),
        ];
        let added = rows.map(|(key, text, time)| {
            updates.push_row(
                Row::pack([key, Datum::String(text)]).as_ref(),
                time,
                WideDiff::ONE,
            );
            updates.add_last_to(0)
        });
        assert_eq!(added, [false, true, false, false]);
        updates.key_by_prefix(1, true);
        for (update, ((key, text, time), diff)) in
            updates.iter().zip(rows[1..].iter().zip([2, 1, 0]))
        {
            assert_eq!(
                (update.key.unpack(), update.value.unpack()),
                (vec![*key], vec![Datum::String(text)])
            );
            assert_eq!((update.time, update.diff.get()), (*time, diff));
        }
        assert_eq!(updates.len(), 3);
    }
}
