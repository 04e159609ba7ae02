//! Reads some columns of many rows. This is where a dataflow's work on a row begins.

use super::iter::{load, variable_width};
use super::{RowRef, tag};
use crate::datum::Datum;
use crate::numeric::Numeric;
use crate::time::{Date, PgTimestamp};
use std::ops::Range;

/// The columns to read from each row.
#[derive(Clone, Debug)]
pub struct Selection {
    /// Whether a column's value is needed, for the columns that have to be scanned.
    is_decoded: Vec<bool>,
    /// Adjacent columns whose packed bytes are needed.
    copied: Vec<Range<usize>>,
    /// The offsets of the current row's columns, as far as it is scanned. The last is its length.
    offsets: Vec<usize>,
}

impl Selection {
    /// For rows of exactly `arity` columns. Those that are copied up to the end are not scanned.
    pub fn new(arity: usize, decoded: &[usize], copied: Vec<Range<usize>>) -> Selection {
        let bounds = copied
            .iter()
            .flat_map(|run| [run.start, run.end])
            .filter(|bound| *bound < arity);
        let scanned = bounds.chain(decoded.iter().map(|column| column + 1)).max();
        let mut is_decoded = vec![false; scanned.unwrap_or(0)];
        decoded.iter().for_each(|column| is_decoded[*column] = true);
        Selection {
            is_decoded,
            copied,
            offsets: vec![0; arity + 1],
        }
    }

    /// Writes the values and the packed bytes that are needed, in order, to the next places. It
    /// writes a place for every one of them, or panics: callers may rely on that for safety.
    ///
    /// # Panics
    /// If the row lacks a column that is scanned, or if there are too few places.
    #[inline(always)]
    pub fn read<'a>(
        &mut self,
        row: RowRef<'a>,
        values: &mut std::slice::IterMut<'_, Datum<'a>>,
        packed: &mut std::slice::IterMut<'_, RowRef<'a>>,
    ) {
        let arity = self.offsets.len() - 1;
        self.offsets[arity] = row.bytes.len();
        let mut offset = 0;
        for (is_decoded, end) in self.is_decoded.iter().zip(&mut self.offsets[1..]) {
            let (tag, rest) = (row.bytes[offset], &row.bytes[offset..]);
            offset += match tag::WIDTH[usize::from(tag)] {
                0 => variable_width(rest),
                width => usize::from(width),
            };
            *end = offset;
            if *is_decoded {
                decode(rest, values.next().expect("a place for each column"));
            }
        }
        for run in &self.copied {
            let copy = RowRef {
                bytes: &row.bytes[self.offsets[run.start]..self.offsets[run.end]],
            };
            debug_assert_eq!(copy.arity(), run.len());
            *packed.next().expect("a place for each run") = copy;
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
        let mut selection = Selection::new(5, &[0, 2], vec![2..3, 0..2, 3..5]);
        for datum in datums {
            let row = Row::pack([datum; 5]);
            let (mut values, mut packed) = ([Datum::TRUE; 2], [RowRef::default(); 3]);
            selection.read(row.as_ref(), &mut values.iter_mut(), &mut packed.iter_mut());
            assert_eq!(Row::pack(values), Row::pack([datum; 2]));
            assert_eq!(
                packed.map(RowRef::to_row),
                [1, 2, 2].map(|count| Row::pack(vec![datum; count]))
            );
        }
    }
}
