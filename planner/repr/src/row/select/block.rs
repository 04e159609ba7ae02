//! Reads the selected columns of a block of rows, one column after another.
//!
//! The offset of a column depends on the width of the one before, so a scan of one row waits for each
//! load. The scans of different rows overlap.

use super::{Selection, decode, load, width};
use crate::datum::Datum;
use crate::row::{RowPacker, RowRef, tag};
use std::ops::RangeInclusive;

/// One for each bit of a word.
pub const BLOCK_ROWS: usize = 64;
/// Longer rows take too long to copy.
const ROW_BYTES_MAX: usize = 512;

/// Follows the last row, so that a tag, a scale and a word can be read at every datum.
const PADDING: [u8; 10] = [tag::NULL; 10];

type Offsets = [u16; BLOCK_ROWS];

/// Copies of up to [`BLOCK_ROWS`] short rows.
pub struct RowBlock {
    rows: RowPacker,
    starts: Offsets,
    ends: Offsets,
    len: usize,
}

impl Default for RowBlock {
    fn default() -> RowBlock {
        RowBlock {
            rows: RowPacker::with_capacity(BLOCK_ROWS * ROW_BYTES_MAX / 2),
            starts: [0; BLOCK_ROWS],
            ends: [0; BLOCK_ROWS],
            len: 0,
        }
    }
}

impl RowBlock {
    /// Returns the index of the row, or `None` if it is too long.
    ///
    /// # Panics
    /// If the block is full.
    #[inline(always)]
    pub fn push(&mut self, row: RowRef<'_>) -> Option<usize> {
        if row.byte_len() > ROW_BYTES_MAX {
            return None;
        }
        let (index, start) = (self.len, self.rows.byte_len());
        (self.starts[index], self.ends[index]) = (start as u16, (start + row.byte_len()) as u16);
        self.rows.extend_row(row);
        self.len += 1;
        if self.len == BLOCK_ROWS {
            self.rows.extend_row(RowRef { bytes: &PADDING });
        }
        Some(index)
    }

    /// The rows in the order of their indexes.
    pub fn iter(&self) -> impl Iterator<Item = RowRef<'_>> {
        (0..self.len).map(|row| RowRef {
            bytes: &self.rows.as_bytes()[self.starts[row].into()..self.ends[row].into()],
        })
    }

    /// Removes all rows.
    pub fn clear(&mut self) {
        self.rows.clear();
        self.len = 0;
    }

    /// Finds the selected columns.
    ///
    /// # Panics
    /// If the block is not full.
    pub fn scan<'a>(&'a self, selection: &Selection) -> ScannedBlock<'a> {
        assert_eq!(self.len, BLOCK_ROWS);
        let bytes = self.rows.as_bytes();
        let (mut columns, mut offsets) = (Vec::with_capacity(selection.scanned + 1), self.starts);
        columns.push(offsets);
        for _ in 0..selection.scanned {
            // Four at a time: the loop would take a third of the instructions.
            for some in offsets.as_chunks_mut::<4>().0 {
                for offset in some {
                    *offset += width(bytes, usize::from(*offset)) as u16;
                }
            }
            columns.push(offsets);
        }
        let at = |column: usize| *columns.get(column).unwrap_or(&self.ends);
        ScannedBlock {
            bytes,
            decoded: selection.decoded.iter().map(|column| at(*column)).collect(),
            copied: selection
                .copied
                .iter()
                .map(|run| [at(run.start), at(run.end)])
                .collect(),
        }
    }
}

/// The columns of a [`Selection`] in each row of a block.
pub struct ScannedBlock<'a> {
    /// All offsets lie between two of these datums.
    bytes: &'a [u8],
    decoded: Vec<Offsets>,
    copied: Vec<[Offsets; 2]>,
}

impl<'a> ScannedBlock<'a> {
    /// The number of columns whose values are needed.
    pub fn decoded(&self) -> usize {
        self.decoded.len()
    }

    /// The values of one of those columns.
    #[inline]
    pub fn datums(&self, column: usize) -> impl Iterator<Item = Datum<'a>> {
        self.decoded[column].iter().map(|offset| {
            let mut value = Datum::Null;
            decode(
                &self.bytes[usize::from(*offset)..],
                #[inline(always)]
                |datum| value = datum,
            );
            value
        })
    }

    /// Reads a column of integers, times, or mantissas of 64 bits at one scale. Returns one of its datums, and a
    /// bit for each NULL, whose place is not written. `None` for other columns.
    pub fn integers(
        &self,
        column: usize,
        values: &mut [i64; BLOCK_ROWS],
    ) -> Option<(Datum<'a>, u64)> {
        let offsets = &self.decoded[column];
        let first = offsets
            .iter()
            .map(|offset| &self.bytes[usize::from(*offset)..])
            .find(|datum| datum[0] != tag::NULL)?;
        let nulls = match first[0] {
            tag::INT32..=tag::INT32_END => {
                self.read_integers(offsets, tag::INT32, 0..=4, &[], values)
            }
            tag::INT64..=tag::INT64_END => {
                self.read_integers(offsets, tag::INT64, 0..=8, &[], values)
            }
            tag::NUMERIC..=tag::NUMERIC_END => {
                self.read_integers(offsets, tag::NUMERIC, 0..=8, &[first[1]], values)
            }
            tag::DATE => self.read_integers(offsets, tag::DATE, 4..=4, &[], values),
            tag @ (tag::TIMESTAMP | tag::TIMESTAMPTZ) => {
                self.read_integers(offsets, tag, 8..=8, &[], values)
            }
            _ => None,
        }?;
        Some((RowRef { bytes: first }.column(0), nulls))
    }

    /// The tags from `first_tag` on stand for these lengths, and `scale` must follow them. Returns the NULLs.
    #[inline(always)]
    fn read_integers(
        &self,
        offsets: &Offsets,
        first_tag: u8,
        lengths: RangeInclusive<usize>,
        scale: &[u8],
        values: &mut [i64; BLOCK_ROWS],
    ) -> Option<u64> {
        let mut nulls = 0;
        for (row, (value, offset)) in values.iter_mut().zip(offsets).enumerate() {
            let datum = &self.bytes[usize::from(*offset)..usize::from(*offset) + PADDING.len()];
            let length = lengths.start() + usize::from(datum[0].wrapping_sub(first_tag));
            if length <= *lengths.end()
                && let Some(body) = datum[1..].strip_prefix(scale)
            {
                *value = load(body, length);
            } else if datum[0] == tag::NULL {
                nulls |= 1 << row;
            } else {
                return None;
            }
        }
        Some(nulls)
    }

    /// Writes the packed bytes that are needed of a row.
    #[inline(always)]
    pub fn copy(&self, row: usize, packed: &mut [RowRef<'a>]) {
        for (copy, [starts, ends]) in packed.iter_mut().zip(&self.copied) {
            *copy = RowRef {
                bytes: &self.bytes[starts[row].into()..ends[row].into()],
            };
        }
    }
}
