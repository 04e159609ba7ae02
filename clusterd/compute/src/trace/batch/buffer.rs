//! Sorts a limited number of updates into a batch.
//!
//! Each key is encoded (see `key`), and followed by the bytes of its value. Such strings are in the same
//! order as pairs of key and value, if all keys have the same number of columns, and no value is a prefix
//! of another: the encoding of a datum marks its end, so rows of equal length qualify. It must not be used
//! for other rows, because NULL is a zero byte and cannot be told from padding.
//!
//! The strings are sorted like numbers, most significant digit first, where a digit is 14 bytes:
//! each update becomes one integer, of its digit and its index, and only updates with equal digits
//! are sorted again by the next one. So no comparison follows a pointer, and the time is bounded by
//! the bytes in the buffer however similar the rows are.

use super::{Extent, Parts, PendingColumns, SortedBatch};
use crate::data::key::{Key, KeyRef};
use crate::data::rows::Item;
use crate::data::types::{T, WideDiff};
use differential_dataflow::trace::Description;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::short_bytes::append;
use repr::{RowPacker, RowRef};
use smallvec::{SmallVec, smallvec};

const DIGIT_BYTES: usize = 14;
const INDEX_BITS: u32 = u16::BITS;
/// A buffer is full with this many updates or bytes: few enough to sort in one step.
const UPDATES_MAX: usize = 1 << 15;
const BYTES_MAX: usize = 1 << 19;
/// Shorter keys are quicker to encode again, and longer ones seldom repeat.
const REPEATED_KEY_BYTES: std::ops::Range<usize> = 10..33;
const _: () = assert!(UPDATES_MAX <= 1 << INDEX_BITS, "indexes fit their bits");

/// The bits of a digit, by the number of its bytes. Shifts of 128 bits by a variable are slow.
const DIGIT_MASKS: [u128; DIGIT_BYTES + 1] = {
    let (mut masks, mut bytes) = ([0; DIGIT_BYTES + 1], 0);
    while bytes <= DIGIT_BYTES {
        masks[bytes] = !(u128::MAX >> (8 * bytes));
        bytes += 1;
    }
    masks
};

/// Updates in the order of their arrival.
#[derive(Default)]
pub struct UpdateBuffer {
    /// Keys and values.
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    /// Times and differences; most updates share theirs with many others.
    changes: Vec<(T, WideDiff)>,
    key_bytes: usize,
    /// The columns of the last key, if they are short. Neighbouring updates often have the same.
    last_key: RowPacker,
}

/// An update, as offsets in the bytes and an index in the changes.
struct Entry {
    start: u32,
    key_end: u32,
    end: u32,
    change: u32,
}

impl UpdateBuffer {
    /// # Panics
    /// If the buffer is full.
    #[inline]
    pub fn push(&mut self, key: RowRef<'_>, val: RowRef<'_>, time: T, diff: WideDiff) {
        assert!(!self.is_full(), "a full buffer is sorted first");
        debug_assert!(self.entries.first().is_none_or(|first| {
            let first = self.rows(first).1;
            let (first, val) = (first.as_bytes(), val.as_bytes());
            first == val || !first.starts_with(val) && !val.starts_with(first)
        }));
        if diff == WideDiff::ZERO {
            return;
        }
        let start = self.bytes.len();
        self.push_key(key);
        let key_bytes = self.bytes.len() - start;
        append(&mut self.bytes, val.as_bytes());
        self.key_bytes += key_bytes;
        // Deletions and insertions alternate.
        let count = self.changes.len();
        let change = (count.saturating_sub(2)..count).find(|i| self.changes[*i] == (time, diff));
        let change = change.unwrap_or_else(|| {
            self.changes.push((time, diff));
            count
        });
        self.entries.push(Entry {
            start: start as u32,
            key_end: (start + key_bytes) as u32,
            end: u32::try_from(self.bytes.len()).expect("a row is far smaller than 4 GiB"),
            change: change as u32,
        });
    }

    #[inline]
    fn push_key(&mut self, key: RowRef<'_>) {
        let is_kept = REPEATED_KEY_BYTES.contains(&key.byte_len());
        if let Some(last) = self
            .entries
            .last()
            .filter(|_| is_kept && key == self.last_key.as_row_ref())
        {
            return self
                .bytes
                .extend_from_within(last.start as usize..last.key_end as usize);
        }
        KeyRef::encode(key, &mut self.bytes);
        self.last_key.clear();
        if is_kept {
            self.last_key.extend_row(key);
        }
    }

    /// An empty buffer with room for as many updates as this one has.
    pub fn successor(&self) -> UpdateBuffer {
        let with_spare = |count: usize| count + count / 8;
        UpdateBuffer {
            bytes: Vec::with_capacity(with_spare(self.bytes.len().min(BYTES_MAX))),
            entries: Vec::with_capacity(with_spare(self.entries.len())),
            ..UpdateBuffer::default()
        }
    }

    #[inline]
    pub fn is_full(&self) -> bool {
        self.entries.len() >= UPDATES_MAX || self.bytes.len() >= BYTES_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn heap_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.entries[..]) + size_of_val(&self.changes[..])
    }

    /// The consolidated updates.
    pub fn into_batch(self, description: Description<T>) -> SortedBatch {
        let count = self.entries.len();
        let extent = Extent {
            keys: count,
            key_bytes: self.key_bytes,
            vals: count,
            val_bytes: self.bytes.len() - self.key_bytes,
            updates: if self.changes.len() == 1 { 1 } else { count },
        };
        let mut parts = Parts::default();
        let mut wanted = PendingColumns { extent, next: 0 };
        while wanted.get(&mut parts) {}
        let order = self.sorted();
        let mut stash = vec![];
        let mut vals_before = 0;
        for (at, item) in order.iter().enumerate() {
            let entry = self.entry(*item);
            let (key, val) = self.rows(entry);
            let (time, diff) = self.changes[entry.change as usize];
            let (same_key, same_val) = match order.get(at + 1) {
                Some(next) => self.shared(*item, *next),
                None => (false, false),
            };
            if same_val {
                stash.push((time, diff));
                continue;
            }
            if stash.is_empty() {
                parts.updates.push_single(time, diff);
                parts.vals.push_ref(val);
            } else {
                stash.push((time, diff));
                if parts.updates.push(&mut stash) {
                    parts.vals.push_ref(val);
                }
            }
            if !same_key && parts.vals.len() > vals_before {
                vals_before = parts.vals.len();
                parts.keys.push_ref(key);
                parts.val_ends.push(vals_before);
            }
        }
        parts.trim();
        SortedBatch::new(parts, description)
    }

    /// One item per update, in order: its first digit and its index.
    fn sorted(&self) -> Vec<u128> {
        let item = |(entry, index)| self.digit(entry, 0) | index;
        let mut items: Vec<u128> = self.entries.iter().zip(0..).map(item).collect();
        items.sort_unstable();
        for tied in items.chunk_by_mut(same_digit) {
            if self.is_undecided(tied, DIGIT_BYTES) {
                let first_digit = tied[0] >> INDEX_BITS << INDEX_BITS;
                self.break_ties(tied);
                for item in tied {
                    *item = first_digit | u128::from(*item as u16);
                }
            }
        }
        items
    }

    /// Sorts items whose first digits are equal by the others.
    fn break_ties(&self, items: &mut [u128]) {
        let mut unsorted: SmallVec<[_; 8]> = smallvec![(items, DIGIT_BYTES)];
        while let Some((items, offset)) = unsorted.pop() {
            for item in items.iter_mut() {
                *item = self.digit(self.entry(*item), offset) | u128::from(*item as u16);
            }
            items.sort_unstable();
            let offset = offset + DIGIT_BYTES;
            let tied = items.chunk_by_mut(same_digit);
            let tied = tied.filter(|tied| self.is_undecided(tied, offset));
            unsorted.extend(tied.map(|tied| (tied, offset)));
        }
    }

    /// Whether items that are equal before this offset may differ. If one ends there, all do: none
    /// is a prefix of another.
    #[inline]
    fn is_undecided(&self, tied: &[u128], offset: usize) -> bool {
        tied.len() > 1 && self.string(self.entry(tied[0])).len() > offset
    }

    /// The update whose index is in the low bits of the item.
    #[inline]
    fn entry(&self, item: u128) -> &Entry {
        &self.entries[usize::from(item as u16)]
    }

    #[inline]
    fn string(&self, entry: &Entry) -> &[u8] {
        &self.bytes[entry.start as usize..entry.end as usize]
    }

    #[inline]
    fn rows(&self, entry: &Entry) -> (KeyRef<'_>, RowRef<'_>) {
        let (key, val) = (self.string(entry)).split_at((entry.key_end - entry.start) as usize);
        // SAFETY: `push` wrote a key and a row there.
        unsafe { (Key::from_item_bytes(key), RowRef::from_bytes_unchecked(val)) }
    }

    /// The digit at this offset of the update's string, padded with zeros, in the high bits.
    #[inline(always)]
    fn digit(&self, entry: &Entry, offset: usize) -> u128 {
        let start = entry.start as usize + offset;
        let len = (entry.end as usize - start).min(DIGIT_BYTES);
        let word = match self.bytes[start..].first_chunk() {
            Some(word) => *word,
            None => {
                let mut word = [0; 16];
                word[..len].copy_from_slice(&self.bytes[start..start + len]);
                word
            }
        };
        u128::from_be_bytes(word) & DIGIT_MASKS[len]
    }

    /// Whether two updates have the same key, and whether also the same value.
    #[inline]
    fn shared(&self, item: u128, next: u128) -> (bool, bool) {
        let first_difference = (item ^ next).leading_zeros() as usize / 8;
        let a = self.entry(item);
        if first_difference < DIGIT_BYTES {
            return ((a.key_end - a.start) as usize <= first_difference, false);
        }
        let b = self.entry(next);
        let (key_bytes, bytes) = ((a.key_end - a.start) as usize, (a.end - a.start) as usize);
        let mut offset = DIGIT_BYTES;
        // No string is a prefix of another, so `b` does not end before they differ.
        while offset < bytes {
            let differences = self.digit(a, offset) ^ self.digit(b, offset);
            if differences != 0 {
                return (
                    key_bytes <= offset + differences.leading_zeros() as usize / 8,
                    false,
                );
            }
            offset += DIGIT_BYTES;
        }
        (true, true)
    }
}

#[inline]
fn same_digit(a: &u128, b: &u128) -> bool {
    a >> INDEX_BITS == b >> INDEX_BITS
}

/// A batch of updates that fit one buffer.
#[cfg(test)]
pub fn batch_of(
    updates: &[crate::data::types::KeyedUpdate],
    lower: T,
    upper: T,
) -> super::RowBatch {
    let mut buffer = UpdateBuffer::default();
    for ((key, val), time, diff) in updates {
        buffer.push(key.as_ref(), val.as_ref(), *time, *diff);
    }
    let [lower, upper, since] = [lower, upper, 0].map(timely::progress::Antichain::from_elem);
    super::RowBatch::new(buffer.into_batch(Description::new(lower, upper, since)))
}
