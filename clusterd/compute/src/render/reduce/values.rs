//! The values of one aggregate in one group, in SQL order, with their multiplicities.

use crate::render::groups::kept_row_bytes;
use crate::types::WideDiff;
use repr::{Datum, Row};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A packed datum, ordered like its SQL type, and then by its bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Value(Row);

impl Value {
    pub fn new(datum: Datum<'_>) -> Value {
        Value(Row::pack_slice(&[datum]))
    }

    pub fn datum(&self) -> Datum<'_> {
        self.0.iter().next().expect("a value is one datum")
    }

    /// Its memory as the key of a map.
    pub fn bytes(&self) -> isize {
        kept_row_bytes(&self.0) as isize
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        self.datum()
            .cmp(&other.datum())
            .then_with(|| self.0.cmp(&other.0))
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Changes the multiplicity of a key, which is removed at zero. Returns the change in the number of
/// keys.
pub fn change<K: Ord>(map: &mut BTreeMap<K, WideDiff>, key: K, diff: WideDiff) -> isize {
    match map.entry(key) {
        Entry::Vacant(_) if diff == WideDiff::ZERO => 0,
        Entry::Vacant(entry) => {
            entry.insert(diff);
            1
        }
        Entry::Occupied(mut entry) => {
            *entry.get_mut() += diff;
            if *entry.get() == WideDiff::ZERO {
                entry.remove();
                return -1;
            }
            0
        }
    }
}

/// Until a time is complete, a multiplicity may be negative.
#[derive(Default)]
pub struct Values(BTreeMap<Value, WideDiff>);

impl Values {
    /// Returns the change in bytes.
    pub fn change(&mut self, value: Value, diff: WideDiff) -> isize {
        value.bytes() * change(&mut self.0, value, diff)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&Value, WideDiff)> {
        self.0.iter().map(|(value, count)| (value, *count))
    }

    /// The values with a positive multiplicity.
    pub fn present(&self) -> impl DoubleEndedIterator<Item = &Value> {
        let present = self.iter().filter(|(_, count)| count.is_present());
        present.map(|(value, _)| value)
    }

    /// The values that SQL takes for equal to this one, as 1.0 and 1.00, in order.
    pub fn equal_to<'a>(&'a self, value: &'a Value) -> impl Iterator<Item = (&'a Value, WideDiff)> {
        let is_equal = |(other, _): &(&Value, &WideDiff)| other.datum() == value.datum();
        let before = self.0.range::<Value, _>(..value).rev().take_while(is_equal);
        let first = before.last().map_or(value, |(first, _)| first);
        let equal = self.0.range::<Value, _>(first..).take_while(is_equal);
        equal.map(|(value, count)| (value, *count))
    }

    /// The value that stands for all equal ones under DISTINCT.
    pub fn first_equal_to(&self, value: &Value) -> Option<Value> {
        let mut equal = self.equal_to(value);
        let first = equal.find(|(_, count)| count.is_present());
        first.map(|(first, _)| first.clone())
    }
}
