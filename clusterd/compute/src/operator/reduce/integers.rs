//! Integers with multiplicities, in order, in about twelve bytes each.
//!
//! They are kept in sorted arrays of limited length, the *leaves*. A change is a binary search and
//! a move within one leaf. Each leaf but the last is found by its *bound*: it has the values up to
//! that, and above the bound before. Few values need only the last leaf, and so one allocation.
//!
//! ```text
//! up to 4: (1 3 4)    up to 9: (7 8)    last: (10 12 15)
//! ```

use crate::data::types::WideDiff;
use crate::pace;
use std::collections::BTreeMap;

/// A longer leaf is split.
const LEAF_SLOTS_MAX: usize = if cfg!(test) { 16 } else { 128 };
/// A full leaf grows by this many slots.
const GROWTH_SLOTS: usize = 16;
/// The count of a slot whose multiplicity is in [`Overflow::counts`].
const LARGE: i16 = i16::MIN;
/// About what an entry of either map takes, with its share of the nodes.
const MAP_ENTRY_BYTES: usize = 56;
/// More entries of a map are freed in pieces.
const FREED_AT_ONCE: usize = 256;

#[derive(Clone, Copy)]
#[repr(C, packed)]
struct Slot {
    value: i64,
    /// Never zero.
    count: i16,
}

/// Until a time is complete, a multiplicity may be negative.
#[derive(Default)]
pub struct Integers {
    last: Vec<Slot>,
    overflow: Option<Box<Overflow>>,
}

/// What most groups do not need.
#[derive(Default)]
struct Overflow {
    /// By their bounds. Invariant: none is empty.
    leaves: BTreeMap<i64, Vec<Slot>>,
    /// No bound is greater.
    bound_max: Option<i64>,
    /// The total capacity of `leaves`.
    slots: usize,
    /// The multiplicities that do not fit in a slot.
    counts: BTreeMap<i64, WideDiff>,
}

impl Integers {
    pub fn change(&mut self, value: i64, diff: WideDiff) {
        if let Some(overflow) = self.overflow.as_deref_mut()
            && Some(value) <= overflow.bound_max
            && let Some((&bound, leaf)) = overflow.leaves.range_mut(value..).next()
        {
            overflow.slots -= leaf.capacity();
            let lower = change_leaf(leaf, value, diff, |count| {
                add_large(&mut overflow.counts, value, count, diff)
            });
            overflow.slots += leaf.capacity();
            if leaf.is_empty() {
                overflow.slots -= leaf.capacity();
                overflow.leaves.remove(&bound);
            }
            if let Some(lower) = lower {
                overflow.insert(lower);
            }
        } else if let Some(lower) = change_leaf(&mut self.last, value, diff, |count| {
            let counts = &mut self.overflow.get_or_insert_default().counts;
            add_large(counts, value, count, diff)
        }) {
            self.overflow.get_or_insert_default().insert(lower);
        }
        (self.overflow)
            .take_if(|overflow| overflow.leaves.is_empty() && overflow.counts.is_empty());
    }

    /// The values with a positive multiplicity, in order.
    pub fn present(&self) -> impl DoubleEndedIterator<Item = i64> {
        let overflow = self.overflow.as_deref();
        let leaves = overflow.into_iter().flat_map(|all| all.leaves.values());
        let slots = leaves.flatten().chain(&self.last);
        slots.filter_map(move |&Slot { value, count }| {
            let is_present = match overflow {
                Some(overflow) if count == LARGE => overflow.counts[&value].is_present(),
                Some(_) | None => count > 0,
            };
            is_present.then_some(value)
        })
    }

    pub fn is_empty(&self) -> bool {
        self.last.is_empty() && self.overflow.is_none()
    }

    pub fn heap_bytes(&self) -> usize {
        let overflow = self.overflow.as_deref().map_or(0, |overflow| {
            let entries = overflow.leaves.len() + overflow.counts.len();
            size_of::<Overflow>() + overflow.slots * size_of::<Slot>() + entries * MAP_ENTRY_BYTES
        });
        self.last.capacity() * size_of::<Slot>() + overflow
    }
}

/// Returns the lower half of the leaf if it had to be split. If a slot cannot hold the multiplicity
/// before or after the change, `add_large` turns its old count into the new one.
#[inline]
fn change_leaf(
    leaf: &mut Vec<Slot>,
    value: i64,
    diff: WideDiff,
    add_large: impl FnOnce(i16) -> i16,
) -> Option<Vec<Slot>> {
    let at = leaf.partition_point(|slot| { slot.value } < value);
    let old = leaf.get(at).filter(|slot| { slot.value } == value);
    let before = old.map_or(0, |slot| slot.count);
    let count = match i16::try_from(i128::from(before) + diff.get()) {
        Ok(count) if before != LARGE && count != LARGE => count,
        Ok(_) | Err(_) => add_large(before),
    };
    match (before, count) {
        (0, 0) => {}
        (0, _) => {
            if leaf.len() == leaf.capacity() {
                leaf.reserve_exact(GROWTH_SLOTS.min(leaf.len() + 4));
            }
            leaf.insert(at, Slot { value, count });
        }
        (_, 0) => {
            leaf.remove(at);
            if leaf.len() <= leaf.capacity() / 4 {
                leaf.shrink_to_fit();
            }
        }
        (_, _) => leaf[at].count = count,
    }
    (leaf.len() > LEAF_SLOTS_MAX).then(|| {
        let (lower, upper) = leaf.split_at(leaf.len() / 2);
        let lower = lower.to_vec();
        *leaf = upper.to_vec();
        lower
    })
}

/// Returns the new count of a slot that had `count`.
#[cold]
fn add_large(counts: &mut BTreeMap<i64, WideDiff>, value: i64, count: i16, diff: WideDiff) -> i16 {
    let total = counts.entry(value).or_insert(i64::from(count).into());
    *total += diff;
    let count = i16::try_from(total.get()).unwrap_or(LARGE);
    if count != LARGE {
        counts.remove(&value);
    }
    count
}

impl Overflow {
    /// Takes the lower half of a leaf.
    fn insert(&mut self, leaf: Vec<Slot>) {
        let bound = leaf.last().expect("half of a full leaf").value;
        self.bound_max = self.bound_max.max(Some(bound));
        self.slots += leaf.capacity();
        self.leaves.insert(bound, leaf);
    }
}

impl Drop for Overflow {
    fn drop(&mut self) {
        if self.leaves.len() > FREED_AT_ONCE {
            pace::discard(std::mem::take(&mut self.leaves));
        }
        if self.counts.len() > FREED_AT_ONCE {
            pace::discard(std::mem::take(&mut self.counts));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    #[test]
    fn it_behaves_like_an_ordered_map() {
        let mut random = Random(1);
        let diffs = [1, 1, 1, 2, 0, -1, -1, 32_767, -32_767, -32_768, i64::MAX];
        let mut integers = Integers::default();
        let mut model = BTreeMap::<i64, WideDiff>::new();
        let mut leaves_max = 0;
        // It grows and shrinks twice: the second time among the bounds of the first.
        for step in 0..6_000 {
            let mut value = random.below(400) as i64 - 200;
            let mut diff = WideDiff::from(diffs[random.below(diffs.len())]);
            if (1_500..1_850).contains(&step) || step >= 5_000 {
                let next = model.range(value..).chain(&model).next();
                (value, diff) = next.map_or((value, WideDiff::ZERO), |(v, count)| (*v, -*count));
            }
            integers.change(value, diff);
            *model.entry(value).or_default() += diff;
            if model[&value] == WideDiff::ZERO {
                model.remove(&value);
            }
            let present = model.iter().filter(|(_, count)| count.is_present());
            assert!(integers.present().eq(present.map(|(value, _)| *value)));
            assert_eq!(integers.is_empty(), model.is_empty());
            if let Some(overflow) = &integers.overflow {
                let slots = overflow.leaves.values().map(Vec::capacity);
                assert_eq!(overflow.slots, slots.sum::<usize>());
                leaves_max = leaves_max.max(overflow.leaves.len());
            }
        }
        assert!(leaves_max > 20);
        assert_eq!(integers.heap_bytes(), 0);
    }
}
