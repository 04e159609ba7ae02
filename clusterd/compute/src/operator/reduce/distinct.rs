//! The values of accumulable aggregates with DISTINCT in one group.
//!
//! The aggregate sees each value once, so only a value that appears or disappears changes it. Equal
//! integers, times and strings have equal bytes, and are counted in a hash table. Equal values of
//! other types may differ, as 1.0 and 1.00 do. They are kept in order, and the first one stands for
//! all that equal it.
//!
//! ```text
//! input    values                the aggregate sees
//! +1.00    {1.00: 1}             +1.00
//! +1.00    {1.00: 2}
//! +1.0     {1.0: 1, 1.00: 2}     +1.0 -1.00
//! -1.00    {1.0: 1, 1.00: 1}
//! ```
//!
//! Aggregates that differ only in their function or FILTER share the hash table, which has a count
//! for each of them with every value. So a row takes one lookup for all of them.

use super::values::{Values, datum};
use crate::data::packed::{CountMask, selected};
use crate::data::types::WideDiff;
use crate::operator::packed_table::PackedTable;
use repr::{Datum, RowRef};

/// About nine integers with one count, or four with several, which a lookup steps over.
const BUCKET_BYTES: usize = 64;

/// All values have one type, so the first decides how they are kept.
#[derive(Default)]
pub enum DistinctValues {
    #[default]
    Unused,
    Hashed(PackedTable<BUCKET_BYTES>),
    /// For each aggregate, up to the last that has had a value.
    Sorted(Vec<Values>),
}

impl DistinctValues {
    /// Changes the multiplicity of a value for some of the aggregates, and passes on the changes
    /// that each of them sees.
    #[inline]
    pub fn change(
        &mut self,
        value: RowRef<'_>,
        which: CountMask,
        diff: WideDiff,
        mut aggregate: impl FnMut(usize, RowRef<'_>, WideDiff),
    ) {
        if let DistinctValues::Unused = self {
            *self = if equals_only_itself(datum(value)) {
                DistinctValues::Hashed(PackedTable::new())
            } else {
                DistinctValues::Sorted(vec![])
            };
        }
        match self {
            DistinctValues::Unused => unreachable!("just replaced"),
            DistinctValues::Hashed(table) => table.add(value, which, diff, |index, before| {
                if let Some(change) = change_of_presence(before, diff) {
                    aggregate(index, value, change);
                }
            }),
            DistinctValues::Sorted(all) => {
                for index in selected(which) {
                    if all.len() <= index {
                        all.reserve_exact(index + 1 - all.len());
                        all.resize_with(index + 1, Values::default);
                    }
                    change_sorted(&mut all[index], value, diff, &mut |value, change| {
                        aggregate(index, value, change)
                    });
                }
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        match self {
            DistinctValues::Unused => true,
            DistinctValues::Hashed(table) => table.is_empty(),
            DistinctValues::Sorted(all) => all.iter().all(Values::is_empty),
        }
    }

    pub fn heap_bytes(&self) -> usize {
        match self {
            DistinctValues::Unused => 0,
            DistinctValues::Hashed(table) => table.heap_bytes(),
            DistinctValues::Sorted(all) => {
                size_of_val(all.as_slice()) + all.iter().map(Values::heap_bytes).sum::<usize>()
            }
        }
    }
}

/// Whether a value with this multiplicity appears (+1) or disappears (-1).
#[inline]
fn change_of_presence(before: WideDiff, diff: WideDiff) -> Option<WideDiff> {
    match (before.is_present(), (before + diff).is_present()) {
        (false, true) => Some(WideDiff::ONE),
        (true, false) => Some(-WideDiff::ONE),
        (false, false) | (true, true) => None,
    }
}

fn change_sorted(
    values: &mut Values,
    value: RowRef<'_>,
    diff: WideDiff,
    aggregate: &mut dyn FnMut(RowRef<'_>, WideDiff),
) {
    let Some(change) = change_of_presence(values.change(value, diff), diff) else {
        return;
    };
    let mut equal = values.equal_to(datum(value));
    match equal.find(|other| other.row != value && other.count.is_present()) {
        Some(earlier) if earlier.row < value => return,
        Some(later) => aggregate(later.row, -change),
        None => {}
    }
    aggregate(value, change);
}

/// Whether equal values of this type are known to have equal bytes.
fn equals_only_itself(value: Datum<'_>) -> bool {
    matches!(
        value,
        Datum::Bool(_)
            | Datum::Int16(_)
            | Datum::Int32(_)
            | Datum::Int64(_)
            | Datum::Oid(_)
            | Datum::Date(_)
            | Datum::Time(_)
            | Datum::Timestamp(_)
            | Datum::TimestampTz(_)
            | Datum::MzTimestamp(_)
            | Datum::String(_)
            | Datum::Bytes(_)
            | Datum::Uuid(_)
    )
}
