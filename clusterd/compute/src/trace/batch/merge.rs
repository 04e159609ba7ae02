//! Merges any number of batches in one pass, a piece at a time.
//!
//! A heap has the next key of each input. Keys that only one input has are copied at once, up to the
//! next key of another. For a key that several have, a second heap orders their values.
//! The heaps borrow from the inputs, so each piece builds them again from the positions.
//!
//! ```text
//! 1 2 3   6       copy 1 2 3; copy 4 5; merge the values of 6; copy 7
//!     4 5 6 7
//! ```

use super::{Extent, KeyFilter, KeyHash, Parts, PendingColumns, SortedBatch};
use crate::data::key::KeyRef;
use crate::data::rows::{Container, Item, PrefixedBytes, partition_point};
use crate::data::types::{T, WideDiff};
use differential_dataflow::trace::Description;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::{Row, RowRef};
use std::ops::Range;

/// The size of a piece.
const PIECE_VALUES: usize = 1 << 10;
const PIECE_BYTES: usize = 1 << 17;
/// Fewer values are quicker to copy one by one.
const BULK_VALUES_MIN: usize = 4;
/// A search of a batch takes about as long as adding this many keys to a filter.
const FILTERED_KEYS_PER_LOOKUP: usize = 16;

/// Replaces the values that a key has at one time by a single value with the same effect.
pub trait Combiner {
    fn add(&mut self, value: RowRef<'_>, diff: WideDiff);

    /// The value for all that were added since the last call; `None` if they have no effect.
    fn finish(&mut self) -> Option<Row>;
}

pub type NewCombiner = fn() -> Box<dyn Combiner>;

/// A merge in progress. Each call must get the same inputs.
pub struct SortedMerger {
    positions: Vec<Position>,
    parts: Parts,
    /// Allocations for `parts` that are still to be made.
    wanted: PendingColumns,
    /// Earlier times are advanced to this one.
    since: T,
    piece_values: usize,
    /// The updates of the current value.
    stash: Vec<(T, WideDiff)>,
    /// With the time that all updates have.
    combiner: Option<(Box<dyn Combiner>, T)>,
}

/// The first key of an input that is not complete in the output, and its first unread value.
#[derive(Clone, Copy, Default)]
pub struct Position {
    pub key: usize,
    pub val: usize,
}

impl SortedMerger {
    pub fn new(inputs: &[&SortedBatch], since: T) -> SortedMerger {
        let extent = inputs
            .iter()
            .map(|input| Extent::of(input))
            .fold(Extent::default(), Extent::and);
        let bytes_each = (extent.key_bytes + extent.val_bytes) / extent.vals.max(1) + 1;
        // The result will probably be searched as often as its most searched input.
        let lookups = inputs.iter().map(|input| input.lookups()).max();
        let filter_pays = lookups.unwrap_or(0) > extent.keys / FILTERED_KEYS_PER_LOOKUP;
        let mut parts = Parts {
            filter: filter_pays.then(|| KeyFilter::new(extent.keys)),
            ..Parts::default()
        };
        SortedMerger {
            positions: vec![Position::default(); inputs.len()],
            wanted: PendingColumns::new(extent, &mut parts),
            parts,
            since,
            // A piece must be worth the building of its heaps.
            piece_values: (PIECE_BYTES.max(inputs.len() << 10) / bytes_each)
                .clamp(1, PIECE_VALUES.max(inputs.len())),
            stash: vec![],
            combiner: None,
        }
    }

    /// All updates must have this time.
    pub fn combine_with(&mut self, combiner: Box<dyn Combiner>, time: T) {
        self.combiner = Some((combiner, time));
    }

    pub fn heap_bytes(&self) -> usize {
        self.parts.heap_bytes()
    }

    pub fn positions(&self) -> &[Position] {
        &self.positions
    }

    /// Merges a piece of at most about so many updates; returns whether it was the last.
    pub fn work(&mut self, inputs: &[&SortedBatch], updates_max: usize) -> bool {
        if self.wanted.get(&mut self.parts)
            || !self.parts.filter.as_mut().is_none_or(KeyFilter::prepare)
        {
            // An allocation is enough work for this call.
            return false;
        }
        let first_key = self.parts.keys.len();
        let is_done = self.merge_keys(inputs, updates_max.min(self.piece_values));
        let Parts { keys, filter, .. } = &mut self.parts;
        if let Some(filter) = filter {
            for at in first_key..keys.len() {
                filter.insert(KeyHash::new(keys.index(at).as_bytes()));
            }
        }
        is_done
    }

    /// Merges keys until the fuel is used up. Returns whether those were all.
    fn merge_keys(&mut self, inputs: &[&SortedBatch], mut fuel: usize) -> bool {
        let (mut keys, mut values, mut tied) = (Heads::default(), Heads::default(), vec![]);
        for (input, (batch, at)) in inputs.iter().zip(&self.positions).enumerate() {
            keys.insert(input, &batch.keys, at.key..batch.keys.len());
        }
        while fuel > 0
            && let Some((key, input)) = keys.first()
        {
            let (batch, at) = (inputs[input], self.positions[input]);
            if self.combiner.is_none() && at.val == batch.first_value(at.key) {
                let mut end =
                    keys.run_end(&batch.keys, at.key..batch.keys.len().min(at.key + fuel));
                if batch.first_value(end) > at.val + fuel {
                    end = partition_point(at.key..end, |key| {
                        batch.first_value(key + 1) <= at.val + fuel
                    });
                }
                if end > at.key {
                    end = self.copy_keys(batch, at.key..end, &mut fuel);
                    self.positions[input] = Position {
                        key: end,
                        val: batch.first_value(end),
                    };
                    keys.replace_first(&batch.keys, end..batch.keys.len());
                    continue;
                }
            }
            while let Some((other, input)) = keys.first()
                && (tied.is_empty() || other.compare(key).is_eq())
            {
                let (batch, at) = (inputs[input], self.positions[input]);
                values.insert(input, &batch.vals, at.val..batch.first_value(at.key + 1));
                keys.replace_first(&batch.keys, at.key + 1..batch.keys.len());
                tied.push(input);
            }
            if !self.merge_values(inputs, &mut values, &mut fuel) {
                return false;
            }
            self.end_key(batch.keys.index(at.key));
            while let Some(input) = tied.pop() {
                self.positions[input].key += 1;
            }
        }
        keys.first().is_none()
    }

    /// Must follow the last piece.
    pub fn done(self, description: Description<T>) -> SortedBatch {
        SortedBatch::new(self.parts, description)
    }

    /// Merges the values of one key until the fuel is used up. Returns whether those were all.
    fn merge_values<'a>(
        &mut self,
        inputs: &[&'a SortedBatch],
        heads: &mut Heads<'a>,
        fuel: &mut usize,
    ) -> bool {
        let (mut last_input, mut streak) = (usize::MAX, 0);
        while let Some((value, input)) = heads.first() {
            if *fuel == 0 && self.stash.is_empty() {
                return false;
            }
            let (batch, at) = (inputs[input], self.positions[input]);
            (last_input, streak) = (input, usize::from(input == last_input) * (streak + 1));
            if streak == BULK_VALUES_MIN && self.combiner.is_none() && self.stash.is_empty() {
                // An input that keeps having the least value probably has many more.
                let last = batch.first_value(at.key + 1);
                let run = at.val..heads.run_end(&batch.vals, at.val..last.min(at.val + *fuel));
                if !run.is_empty()
                    && self
                        .parts
                        .updates
                        .extend_singles(&batch.updates, run.clone(), self.since)
                {
                    self.parts.vals.extend_from(&batch.vals, run.clone());
                    (self.positions[input].val, *fuel) = (run.end, *fuel - run.len());
                    heads.replace_first(&batch.vals, run.end..last);
                    continue;
                }
            }
            self.positions[input].val += 1;
            heads.replace_first(&batch.vals, at.val + 1..batch.first_value(at.key + 1));
            let repeats = heads
                .first()
                .is_some_and(|(next, from)| from != input && next.compare(value).is_eq());
            *fuel = fuel.saturating_sub(self.copy_value(batch, at.val, repeats));
        }
        true
    }

    /// `repeats`: another input has the same value next. Returns the number of updates.
    #[inline(always)]
    fn copy_value(&mut self, batch: &SortedBatch, val: usize, repeats: bool) -> usize {
        let ((start, end), value) = (batch.updates.bounds(val), batch.vals.index(val));
        if let Some((combiner, _)) = &mut self.combiner {
            combiner.add(value, batch.updates.diffs[start]);
        } else if end == start + 1 && !repeats && self.stash.is_empty() {
            self.parts.updates.push_single(
                batch.updates.times[start].max(self.since),
                batch.updates.diffs[start],
            );
            self.parts.vals.push_ref(value);
        } else {
            for (time, diff) in batch.updates_of(val) {
                self.stash.push((time.max(self.since), diff));
            }
            if !repeats && self.parts.updates.push(&mut self.stash) {
                self.parts.vals.push_ref(value);
            }
        }
        end - start
    }

    /// Stops early if values with many updates use up the fuel. Returns the end of the copied keys.
    #[inline]
    fn copy_keys(&mut self, batch: &SortedBatch, keys: Range<usize>, fuel: &mut usize) -> usize {
        let vals = batch.first_value(keys.start)..batch.first_value(keys.end);
        if vals.len() >= BULK_VALUES_MIN
            && self
                .parts
                .updates
                .extend_singles(&batch.updates, vals.clone(), self.since)
        {
            self.parts
                .val_ends
                .extend_from(&batch.val_ends, keys.clone(), self.parts.vals.len());
            self.parts.keys.extend_from(&batch.keys, keys.clone());
            self.parts.vals.extend_from(&batch.vals, vals.clone());
            *fuel -= vals.len();
            return keys.end;
        }
        for key in keys.clone() {
            if *fuel == 0 {
                return key;
            }
            let (start, end) = batch.val_ends.bounds(key);
            for val in start..end {
                *fuel = fuel.saturating_sub(self.copy_value(batch, val, false));
            }
            self.end_key(batch.keys.index(key));
        }
        keys.end
    }

    #[inline(always)]
    fn end_key(&mut self, key: KeyRef<'_>) {
        let Parts {
            keys,
            val_ends,
            vals,
            updates,
            ..
        } = &mut self.parts;
        if let Some((combiner, time)) = &mut self.combiner
            && let Some(value) = combiner.finish()
        {
            updates.push_single(*time, WideDiff::ONE);
            vals.push_own(&value);
        }
        if vals.len() > val_ends.start(val_ends.len()) {
            keys.push_ref(key);
            val_ends.push(vals.len());
        }
    }
}

/// A binary heap of the next items of some inputs, the least first. Unlike the standard library's,
/// it shows the second item, too.
#[derive(Default)]
struct Heads<'a>(Vec<(PrefixedBytes<'a>, usize)>);

impl<'a> Heads<'a> {
    /// With its input.
    #[inline(always)]
    fn first(&self) -> Option<(PrefixedBytes<'a>, usize)> {
        self.0.first().copied()
    }

    /// Adds the first of an input's remaining items, if it has any.
    #[inline(always)]
    fn insert(&mut self, input: usize, items: &'a Container<impl Item>, rest: Range<usize>) {
        if rest.is_empty() {
            return;
        }
        let mut at = self.0.len();
        self.0.push((items.prefixed(rest.start), input));
        while at > 0 && self.0[at].0.compare(self.0[(at - 1) / 2].0).is_lt() {
            self.0.swap(at, (at - 1) / 2);
            at = (at - 1) / 2;
        }
    }

    /// Moves the input of the first item on to its remaining items.
    #[inline(always)]
    fn replace_first(&mut self, items: &'a Container<impl Item>, rest: Range<usize>) {
        let moved = if rest.is_empty() {
            self.0.pop().expect("there is a first item")
        } else {
            (items.prefixed(rest.start), self.0[0].1)
        };
        let mut at = 0;
        while let Some(child) = self.lesser_child(at)
            && self.0[child].0.compare(moved.0).is_lt()
        {
            self.0[at] = self.0[child];
            at = child;
        }
        if let Some(place) = self.0.get_mut(at) {
            *place = moved;
        }
    }

    /// Of some next items of the first input, the end of those that precede all other inputs.
    #[inline(always)]
    fn run_end(&self, items: &Container<impl Item>, next: Range<usize>) -> usize {
        match self.lesser_child(0).map(|second| self.0[second].0) {
            None => next.end,
            Some(second) if second.compare(self.0[0].0).is_eq() => next.start,
            Some(second) => items.seek(next.start + 1..next.end, second),
        }
    }

    #[inline(always)]
    fn lesser_child(&self, parent: usize) -> Option<usize> {
        let child = 2 * parent + 1;
        match self.0.get(child..)? {
            [] => None,
            [_] => Some(child),
            [left, right, ..] => Some(child + usize::from(right.0.compare(left.0).is_lt())),
        }
    }
}
