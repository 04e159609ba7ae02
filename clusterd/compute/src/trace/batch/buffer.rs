//! Sorts a limited number of updates into a batch.
//!
//! The buffer keeps the messages as they have arrived, so a row is copied only into the batch. Neighbouring
//! updates often have the same key. Each such *stretch* has its key encoded once (see `key`). The stretches are
//! sorted by key, and then the values of each key (see `sort`).

use super::sort::StringOrder;
use super::{Extent, Parts, PendingColumns, SortedBatch};
use crate::data::key::{Key, KeyRef};
use crate::data::rows::Item;
use crate::data::types::{T, Update, Updates, WideDiff};
use differential_dataflow::trace::Description;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::RowRef;
use smallvec::SmallVec;

/// A buffer is full with this many updates or bytes: few enough to sort and to copy in one step.
const UPDATES_MAX: usize = 1 << 15;
const BYTES_MAX: usize = 4 << 20;

/// Updates in no order.
#[derive(Default)]
pub struct UpdateBuffer {
    messages: SmallVec<Updates, 1>,
    len: usize,
    heap_bytes: usize,
}

/// The updates of a buffer by column, without those whose difference is zero.
struct Columns<'a> {
    /// The encoded keys of all stretches.
    keys: Vec<u8>,
    /// For each stretch, and for the end: the offset of its key, and the index of its first update.
    stretches: Vec<(usize, usize)>,
    values: Vec<&'a [u8]>,
    value_bytes: usize,
    /// Times and differences. The last one stands for all further updates, too.
    changes: SmallVec<(T, WideDiff), 2>,
}

impl UpdateBuffer {
    pub fn append(&mut self, updates: Updates) {
        self.len += updates.len();
        self.heap_bytes += updates.heap_bytes();
        self.messages.push(updates);
    }

    pub fn push(&mut self, update: Update<'_>) {
        if self.messages.last().is_none_or(Updates::is_full) {
            self.messages.push(Updates::default());
        }
        let last = self.messages.last_mut().expect("there is a message");
        self.heap_bytes -= last.heap_bytes();
        last.push(update);
        self.heap_bytes += last.heap_bytes();
        self.len += 1;
    }

    /// Removes one message.
    pub fn pop(&mut self) -> Option<Updates> {
        let updates = self.messages.pop()?;
        self.len -= updates.len();
        self.heap_bytes -= updates.heap_bytes();
        Some(updates)
    }

    pub fn is_full(&self) -> bool {
        self.len >= UPDATES_MAX || self.heap_bytes >= BYTES_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    /// The consolidated updates.
    pub fn into_batch(self, description: Description<T>) -> SortedBatch {
        let columns = self.columns();
        let keys = Vec::from_iter(
            columns
                .stretches
                .array_windows()
                .map(|[(start, _), (end, _)]| &columns.keys[*start..*end]),
        );
        let (mut parts, mut stash) = (columns.new_parts(), vec![]);
        let (mut by_key, mut by_value) = (StringOrder::new(keys.len()), StringOrder::new(self.len));
        by_key.extend(0..keys.len());
        for place in by_key.sort(&keys) {
            let (stretch, key_repeats) = by_key.at(place, &keys);
            let indexes = columns.stretches[stretch].1..columns.stretches[stretch + 1].1;
            let before = parts.vals.len();
            if indexes.len() == 1 && !key_repeats && by_value.is_empty() {
                columns.copy_unique(indexes.start, &mut parts);
            } else {
                by_value.extend(indexes);
                if key_repeats {
                    continue;
                }
                columns.copy_sorted(&mut by_value, &mut stash, &mut parts);
            }
            if parts.vals.len() > before {
                // SAFETY: `columns` encoded a key there.
                parts
                    .keys
                    .push_ref(unsafe { Key::from_item_bytes(keys[stretch]) });
                parts.val_ends.push(parts.vals.len());
            }
        }
        columns.add_deferred_changes(&mut parts);
        parts.trim();
        SortedBatch::new(parts, description)
    }

    #[inline(never)]
    fn columns(&self) -> Columns<'_> {
        let (mut keys, mut stretches, mut values) = (
            Vec::with_capacity(16 * self.len),
            Vec::with_capacity(self.len + 1),
            Vec::with_capacity(self.len),
        );
        let (mut changes, mut value_bytes) = (SmallVec::new(), 0);
        let (mut last_key, mut last_change) = (None, (0, WideDiff::ZERO));
        for message in &self.messages {
            for Update {
                key,
                value,
                time,
                diff,
            } in message.iter()
            {
                if diff == WideDiff::ZERO {
                    continue;
                }
                if !matches!(last_key.replace(key), Some(last) if last == key) {
                    stretches.push((keys.len(), values.len()));
                    KeyRef::encode(key, &mut keys);
                }
                if last_change != (time, diff) {
                    while changes.len() < values.len() {
                        changes.push(last_change);
                    }
                    last_change = (time, diff);
                    changes.push(last_change);
                }
                values.push(value.as_bytes());
                value_bytes += value.byte_len();
            }
        }
        stretches.push((keys.len(), values.len()));
        Columns {
            keys,
            stretches,
            values,
            value_bytes,
            changes,
        }
    }
}

impl Columns<'_> {
    /// Moves the values of one key to the batch, and consolidates equal ones.
    #[inline(never)]
    fn copy_sorted(
        &self,
        order: &mut StringOrder,
        stash: &mut Vec<(T, WideDiff)>,
        parts: &mut Parts,
    ) {
        for place in order.sort(&self.values) {
            let (index, repeats) = order.at(place, &self.values);
            if !repeats && stash.is_empty() {
                self.copy_unique(index, parts);
                continue;
            }
            let (time, diff) = self.change(index);
            match stash.last_mut() {
                Some((last, sum)) if *last == time && *sum != -diff => *sum += diff,
                Some(_) | None => stash.push((time, diff)),
            }
            if !repeats {
                self.add_deferred_changes(parts);
                if parts.updates.push(stash) {
                    parts.vals.push_ref(self.value(index));
                }
            }
        }
        order.clear();
    }

    /// Copies a value that has one update. If all updates have the same change, adding it is deferred.
    #[inline(always)]
    fn copy_unique(&self, index: usize, parts: &mut Parts) {
        if self.changes.len() > 1 {
            let (time, diff) = self.change(index);
            parts.updates.push_single(time, diff);
        }
        parts.vals.push_ref(self.value(index));
    }

    #[inline]
    fn add_deferred_changes(&self, parts: &mut Parts) {
        if let [(time, diff)] = self.changes[..] {
            let deferred = parts.vals.len() - parts.updates.ends.len();
            parts.updates.push_equal(deferred, time, diff);
        }
    }

    #[inline(always)]
    fn value(&self, index: usize) -> RowRef<'_> {
        // SAFETY: `columns` took these bytes from a row.
        unsafe { RowRef::from_bytes_unchecked(self.values[index]) }
    }

    #[inline(always)]
    fn change(&self, index: usize) -> (T, WideDiff) {
        self.changes[index.min(self.changes.len() - 1)]
    }

    /// With room for all updates.
    fn new_parts(&self) -> Parts {
        let extent = Extent {
            keys: self.stretches.len() - 1,
            key_bytes: self.keys.len(),
            vals: self.values.len(),
            val_bytes: self.value_bytes,
            updates: if self.changes.len() > 1 {
                self.values.len()
            } else {
                1
            },
        };
        let (mut parts, mut wanted) = (Parts::default(), PendingColumns { extent, next: 0 });
        while wanted.get(&mut parts) {}
        parts
    }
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
        buffer.push(Update::new(key, val.as_ref(), *time, *diff));
    }
    let [lower, upper, since] = [lower, upper, 0].map(timely::progress::Antichain::from_elem);
    super::RowBatch::new(buffer.into_batch(Description::new(lower, upper, since)))
}
