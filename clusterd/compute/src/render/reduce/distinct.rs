//! The values of an accumulable aggregate with DISTINCT in one group.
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

use super::values::{Values, datum};
use crate::render::packed_table::PackedTable;
use crate::types::WideDiff;
use repr::{Datum, RowRef};

/// About seven integers, which a lookup steps over.
const BUCKET_BYTES: usize = 48;

/// All values have one type, so the first decides how they are kept.
#[derive(Default)]
pub enum DistinctValues {
    #[default]
    Unused,
    Hashed(PackedTable<BUCKET_BYTES>),
    Sorted(Values),
}

impl DistinctValues {
    /// Changes the multiplicity of a value, and passes on the changes that the aggregate sees.
    pub fn change(
        &mut self,
        value: RowRef<'_>,
        diff: WideDiff,
        mut aggregate: impl FnMut(Datum<'_>, WideDiff),
    ) {
        if let DistinctValues::Unused = self {
            *self = if equals_only_itself(datum(value)) {
                DistinctValues::Hashed(PackedTable::new())
            } else {
                DistinctValues::Sorted(Values::default())
            };
        }
        let before = match self {
            DistinctValues::Unused => unreachable!("just replaced"),
            DistinctValues::Hashed(table) => table.add(value, diff),
            DistinctValues::Sorted(values) => values.change(value, diff),
        };
        let change = match (before.is_present(), (before + diff).is_present()) {
            (false, true) => WideDiff::ONE,
            (true, false) => -WideDiff::ONE,
            (false, false) | (true, true) => return,
        };
        if let DistinctValues::Sorted(values) = self {
            let mut equal = values.equal_to(datum(value));
            match equal.find(|other| other.row != value && other.count.is_present()) {
                Some(earlier) if earlier.row < value => return,
                Some(later) => aggregate(datum(later.row), -change),
                None => {}
            }
        }
        aggregate(datum(value), change);
    }

    pub fn is_empty(&self) -> bool {
        match self {
            DistinctValues::Unused => true,
            DistinctValues::Hashed(table) => table.is_empty(),
            DistinctValues::Sorted(values) => values.is_empty(),
        }
    }

    pub fn heap_bytes(&self) -> usize {
        match self {
            DistinctValues::Unused => 0,
            DistinctValues::Hashed(table) => table.heap_bytes(),
            DistinctValues::Sorted(values) => values.heap_bytes(),
        }
    }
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
