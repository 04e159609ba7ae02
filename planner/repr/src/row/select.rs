//! Reads some columns of many rows. This is where a dataflow's work on a row begins.

mod block;

pub use block::{BLOCK_ROWS, RowBlock, ScannedBlock};

use super::iter::{load, variable_width};
use super::{RowRef, tag};
use crate::datum::Datum;
use crate::numeric::Numeric;
use crate::time::{Date, PgTimestamp};
use std::ops::Range;

/// The columns to read from each row.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The number of leading columns that have to be scanned.
    scanned: usize,
    /// The columns whose values are needed.
    decoded: Vec<usize>,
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
        Selection {
            scanned: scanned.unwrap_or(0),
            decoded: decoded.to_vec(),
            copied,
            offsets: vec![0; arity + 1],
        }
    }

    /// Whether any column has to be found. Otherwise the row is copied whole or not at all.
    #[inline(always)]
    pub fn scans(&self) -> bool {
        self.scanned > 0
    }

    /// The number of runs of columns whose packed bytes are needed.
    #[inline(always)]
    pub fn copies(&self) -> usize {
        self.copied.len()
    }

    /// Writes the values and the packed bytes that are needed, in order, to the first places, and returns
    /// the numbers of both. It writes every one of them, or panics: callers may rely on that for safety.
    ///
    /// # Panics
    /// If the row lacks a column that is scanned, or if there are too few places.
    #[inline(always)]
    pub fn read<'a>(
        &mut self,
        row: RowRef<'a>,
        values: &mut [Datum<'a>],
        packed: &mut [RowRef<'a>],
    ) -> (usize, usize) {
        let (bytes, offsets) = (row.bytes, &mut self.offsets[..]);
        offsets[offsets.len() - 1] = bytes.len();
        let mut offset = 0;
        for end in &mut offsets[1..self.scanned + 1] {
            offset += width(bytes, offset);
            *end = offset;
        }
        for (value, column) in values[..self.decoded.len()].iter_mut().zip(&self.decoded) {
            decode(
                &bytes[offsets[*column]..],
                #[inline(always)]
                |datum| *value = datum,
            );
        }
        for (copy, run) in packed[..self.copied.len()].iter_mut().zip(&self.copied) {
            *copy = RowRef {
                bytes: &bytes[offsets[run.start]..offsets[run.end]],
            };
            debug_assert_eq!(copy.arity(), run.len());
        }
        (self.decoded.len(), self.copied.len())
    }
}

impl<'a> RowRef<'a> {
    /// Calls `see` for each datum. If that is inlined, each frequent type gets a copy of it in which
    /// the type is known.
    #[inline(always)]
    pub fn for_each_inline(self, mut see: impl FnMut(Datum<'a>)) {
        let mut offset = 0;
        while offset < self.bytes.len() {
            let rest = &self.bytes[offset..];
            decode(
                rest,
                #[inline(always)]
                |datum| {
                    offset += width(rest, 0);
                    see(datum)
                },
            );
        }
    }
}

#[inline(always)]
fn width(bytes: &[u8], offset: usize) -> usize {
    match tag::WIDTH[usize::from(bytes[offset])] {
        0 => {
            std::hint::cold_path();
            variable_width(&bytes[offset..])
        }
        width => usize::from(width),
    }
}

/// Decodes the first of some valid packed datums: the most frequent kinds without a call.
#[inline(always)]
fn decode<'a>(bytes: &'a [u8], see: impl FnOnce(Datum<'a>)) {
    let tag = bytes[0];
    let length = |first: u8| usize::from(tag.wrapping_sub(first));
    if length(tag::INT64) <= 8 {
        see(Datum::Int64(load(&bytes[1..], length(tag::INT64))));
    } else if length(tag::NUMERIC) <= 8 {
        let low = load(&bytes[2..], length(tag::NUMERIC));
        see(Datum::Numeric(Numeric::from_packed(
            low >> 63,
            low as u64,
            bytes[1].into(),
        )));
    } else if length(tag::INT32) <= 4 {
        see(Datum::Int32(load(&bytes[1..], length(tag::INT32)) as i32));
    } else if tag >= tag::STRING {
        // SAFETY: the strings of valid datums are UTF-8.
        see(Datum::String(unsafe {
            str::from_utf8_unchecked(&bytes[1..1 + length(tag::STRING)])
        }));
    } else if tag == tag::DATE {
        see(Datum::Date(Date(load(&bytes[1..], 4) as i32)));
    } else if tag == tag::TIMESTAMP {
        see(Datum::Timestamp(PgTimestamp(load(&bytes[1..], 8))));
    } else if tag == tag::TIMESTAMPTZ {
        see(Datum::TimestampTz(PgTimestamp(load(&bytes[1..], 8))));
    } else if tag == tag::MZ_TIMESTAMP {
        see(Datum::MzTimestamp(load(&bytes[1..], 8).cast_unsigned()));
    } else if tag == tag::FLOAT64 {
        see(Datum::Float64(f64::from_bits(
            load(&bytes[1..], 8).cast_unsigned(),
        )));
    } else if tag == tag::NULL {
        see(Datum::Null);
    } else {
        see(decode_any(RowRef { bytes }));
    }
}

#[inline(never)]
fn decode_any(row: RowRef<'_>) -> Datum<'_> {
    row.iter().next().expect("the row has a column")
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
            selection.read(row.as_ref(), &mut values, &mut packed);
            let mut packer = crate::RowPacker::new();
            row.as_ref()
                .for_each_inline(|datum| packer.push_inline(&datum));
            assert_eq!(packer.finish_row(), row);
            assert_eq!(Row::pack(values), Row::pack([datum; 2]));
            assert_eq!(
                packed.map(RowRef::to_row),
                [1, 2, 2].map(|count| Row::pack(vec![datum; count]))
            );
        }
    }
}
