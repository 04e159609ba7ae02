//! Reads some columns of many rows. This is where a dataflow's work on a row begins.

use super::iter::{load, variable_width};
use super::{RowRef, tag};
use crate::datum::Datum;
use crate::numeric::Numeric;
use crate::time::{Date, PgTimestamp};

/// How a column is used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ColumnUse {
    /// The column's value is needed.
    pub decode: bool,
    /// The column's packed bytes are needed.
    pub copy: bool,
}

/// The columns to read from each row.
#[derive(Clone, Debug)]
pub struct Selection(Vec<ColumnUse>);

impl Selection {
    /// From the use of each column, in order.
    pub fn new(uses: impl IntoIterator<Item = ColumnUse>) -> Selection {
        let mut uses: Vec<ColumnUse> = uses.into_iter().collect();
        while uses.pop_if(|last| *last == ColumnUse::default()).is_some() {}
        Selection(uses)
    }

    /// Writes the values and the packed bytes that are needed, in order, to the next places. It
    /// writes a place for every one of them, or panics: callers may rely on that for safety.
    ///
    /// # Panics
    /// If the row lacks one of the columns, or if there are too few places.
    #[inline(always)]
    pub fn read<'a>(
        &self,
        row: RowRef<'a>,
        values: &mut std::slice::IterMut<'_, Datum<'a>>,
        packed: &mut std::slice::IterMut<'_, RowRef<'a>>,
    ) {
        let mut rest = row.bytes;
        for column in &self.0 {
            let width = match tag::WIDTH[usize::from(rest[0])] {
                0 => variable_width(rest),
                width => usize::from(width),
            };
            let (bytes, after) = rest.split_at(width);
            if column.copy {
                *packed.next().expect("a place for each column") = RowRef { bytes };
            }
            if column.decode {
                decode(rest, values.next().expect("a place for each column"));
            }
            rest = after;
        }
    }
}

/// Decodes the first of some valid packed datums: the most frequent kinds without a call.
#[inline(always)]
fn decode<'a>(bytes: &'a [u8], value: &mut Datum<'a>) {
    let tag = bytes[0];
    let length = |first: u8| usize::from(tag.wrapping_sub(first));
    if length(tag::NUMERIC) <= 8 {
        let low = load(&bytes[2..], length(tag::NUMERIC));
        *value = Datum::Numeric(Numeric::from_packed(low >> 63, low as u64, bytes[1].into()));
    } else if length(tag::INT64) <= 8 {
        *value = Datum::Int64(load(&bytes[1..], length(tag::INT64)));
    } else if length(tag::INT32) <= 4 {
        *value = Datum::Int32(load(&bytes[1..], length(tag::INT32)) as i32);
    } else if tag == tag::DATE {
        *value = Datum::Date(Date(load(&bytes[1..], 4) as i32));
    } else if tag == tag::TIMESTAMP {
        *value = Datum::Timestamp(PgTimestamp(load(&bytes[1..], 8)));
    } else {
        decode_any(RowRef { bytes }, value);
    }
}

#[inline(never)]
fn decode_any<'a>(row: RowRef<'a>, value: &mut Datum<'a>) {
    row.iter().next_into(value);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Row;

    #[test]
    fn selected_columns_are_those_that_were_packed() {
        let long = "x".repeat(200);
        let mut datums = vec![Datum::Null, Datum::String("a"), Datum::String(&long)];
        for n in (0..64).flat_map(|bits| [i64::MIN >> bits, i64::MAX >> bits]) {
            let numeric = |n, scale| Datum::Numeric(Numeric::from_parts(n, scale).unwrap());
            datums.extend([
                Datum::Int16(n as i16),
                Datum::Int32(n as i32),
                Datum::Int64(n),
                Datum::Date(Date(n as i32)),
                Datum::Timestamp(PgTimestamp(n)),
                numeric(n.into(), 2),
                numeric(n.into(), 300),
                numeric(i128::from(n) << 8, 0),
            ]);
        }
        let using = |decode, copy| ColumnUse { decode, copy };
        let selection =
            Selection::new([using(true, false), using(false, false), using(true, true)]);
        for datum in datums {
            let (row, alone) = (Row::pack([datum; 3]), Row::pack([datum]));
            let (mut values, mut packed) = ([Datum::TRUE; 2], [RowRef::default()]);
            selection.read(row.as_ref(), &mut values.iter_mut(), &mut packed.iter_mut());
            assert_eq!(Row::pack(values), Row::pack([datum; 2]));
            assert_eq!(packed, [alone.as_ref()]);
        }
    }
}
