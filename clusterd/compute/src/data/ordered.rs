//! Rows whose bytes sort in a chosen order, so that a trace has the values of a group in that order.
//!
//! Such a row begins with an *order key*: the number of a section, and the [`sort_key`] of some datums,
//! inverted where they descend. A packed column begins with its length, which would decide comparisons. So
//! the key is cut into columns of equal length, and NULL separates these from the *payload*.
//!
//! ```text
//! (7, 'abcdefghij') by its text    (0 'abcdefgh) (ij' padding) NULL 7 'abcdefghij'
//! ```
//!
//! No order key may be a prefix of another. Rows with equal keys are in the order of their payloads' bytes.

use super::updates::Append;
use repr::short_bytes::append;
use repr::{Datum, Row, RowPacker, RowRef};

/// Enough for a section and any integer or time.
const COLUMN_BYTES: usize = 10;
/// The tag and the length of a packed column.
const COLUMN_HEADER_BYTES: usize = 2;

/// Builds and reads order keys.
#[derive(Default)]
pub struct OrderKey {
    bytes: Vec<u8>,
}

impl OrderKey {
    #[inline]
    pub fn begin(&mut self, section: usize) {
        self.bytes.clear();
        self.bytes
            .push(u8::try_from(section).expect("a section has one byte"));
    }

    #[inline(always)]
    pub fn push(&mut self, datum: &Datum<'_>, is_descending: bool, nulls_last: bool) {
        let start = self.bytes.len();
        if datum.is_null() {
            // No sort key begins with these bytes.
            return self.bytes.push(if nulls_last { u8::MAX } else { 0 });
        }
        sort_key::push_inline(datum, &mut self.bytes);
        if is_descending {
            invert(&mut self.bytes[start..]);
        }
    }

    /// Orders by the bytes of a row, descending.
    pub fn push_inverted(&mut self, row: RowRef<'_>) {
        self.bytes.extend(row.as_bytes().iter().map(|byte| !byte));
    }

    /// Shortens the key to one column, which orders most rows but not all.
    pub fn abbreviate(&mut self) {
        self.bytes.truncate(COLUMN_BYTES);
    }

    /// Packs the key. The payload follows.
    #[inline(always)]
    pub fn finish(&mut self, out: &mut impl Append) {
        append(&mut self.bytes, &[0; COLUMN_BYTES - 1]);
        for column in self.bytes.as_chunks::<COLUMN_BYTES>().0 {
            out.append_datum(&Datum::Bytes(column));
        }
        out.append_datum(&Datum::Null);
    }

    pub fn finish_row(&mut self, payload: RowRef<'_>) -> Row {
        let mut packer = RowPacker::new();
        self.finish(&mut packer);
        packer.extend_row(payload);
        packer.finish_row()
    }

    /// Appends the first datum of a row's order key, which must be decodable and not NULL.
    pub fn unpack_first(&mut self, row: RowRef<'_>, is_descending: bool, out: &mut RowPacker) {
        self.bytes.clear();
        let mut columns = row.iter();
        while let Some(Datum::Bytes(column)) = columns.next() {
            self.bytes.extend_from_slice(column);
        }
        if is_descending {
            invert(&mut self.bytes);
        }
        sort_key::unpack_first(&self.bytes[1..], out).expect("the datum is decodable");
    }
}

/// Packs the order key of a single integer or timestamp, as [`OrderKey`] would. Returns false for other
/// datums. It needs no buffer: reading bytes that were just written in smaller parts stalls the processor.
#[inline(always)]
pub fn pack_integer_key(
    section: usize,
    datum: &Datum<'_>,
    is_descending: bool,
    out: &mut impl Append,
) -> bool {
    let Some((tag, word, length)) = sort_key::of_integer(datum) else {
        return false;
    };
    let (tag, word) = if is_descending {
        (!tag, !word)
    } else {
        (tag, word)
    };
    let header = u16::from_be_bytes([u8::try_from(section).expect("a section has one byte"), tag]);
    let key =
        u128::from(header) << 112 | u128::from(word.unbounded_shl(8 * u32::from(8 - length))) << 48;
    out.append_datum(&Datum::Bytes(&key.to_be_bytes()[..COLUMN_BYTES]));
    out.append_datum(&Datum::Null);
    true
}

#[inline]
pub fn section(row: RowRef<'_>) -> usize {
    // Decoding the column would take several times as long.
    usize::from(row.as_bytes()[COLUMN_HEADER_BYTES])
}

/// No row of the section is less than this one, and all rows of earlier sections are.
pub fn section_start(section: usize) -> Row {
    let mut key = OrderKey::default();
    key.begin(section);
    key.finish_row(RowRef::default())
}

#[inline]
pub fn payload(row: RowRef<'_>) -> RowRef<'_> {
    let mut columns = row.iter();
    while !columns.is_done() && !columns.take_packed(1).starts_with_null() {}
    columns.remainder()
}

fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integer_keys_equal_those_from_a_buffer() {
        let values = (0..63).flat_map(|bit| [1i64 << bit, (1 << bit) - 1, -1 << bit, !(1 << bit)]);
        let datums = values.flat_map(|v| {
            [
                Datum::Int32(v as i32),
                Datum::Int64(v),
                Datum::Timestamp(repr::PgTimestamp(v)),
                Datum::TimestampTz(repr::PgTimestamp(v)),
            ]
        });
        for (datum, is_descending) in datums.flat_map(|datum| [(datum, false), (datum, true)]) {
            let (mut key, mut packer) = (OrderKey::default(), RowPacker::new());
            key.begin(3);
            key.push(&datum, is_descending, true);
            assert!(pack_integer_key(3, &datum, is_descending, &mut packer));
            assert_eq!(packer.finish_row(), key.finish_row(RowRef::default()));
        }
    }

    #[test]
    fn rows_sort_like_their_datums() {
        let texts = ["", "\0", "a", "abcdefg", "abcdefgh", "abcdefghi", "b"].map(Datum::String);
        let numbers = [i64::MIN, -256, -1, 0, 255, 256, i64::MAX].map(Datum::Int64);
        let (mut key, mut packer) = (OrderKey::default(), RowPacker::new());
        for ascending in [
            &texts[..],
            &numbers,
            &[Datum::Bool(false), Datum::Bool(true)],
        ] {
            for (is_descending, nulls_last) in
                [(false, false), (false, true), (true, false), (true, true)]
            {
                let mut datums = ascending.to_vec();
                if is_descending {
                    datums.reverse();
                }
                datums.insert(if nulls_last { datums.len() } else { 0 }, Datum::Null);
                let mut rows = vec![section_start(1)];
                for datum in datums {
                    let plain = Row::pack([datum]);
                    key.begin(1);
                    key.push(&datum, is_descending, nulls_last);
                    let row = key.finish_row(plain.as_ref());
                    assert_eq!(
                        (section(row.as_ref()), payload(row.as_ref())),
                        (1, plain.as_ref())
                    );
                    if !datum.is_null() {
                        key.unpack_first(row.as_ref(), is_descending, &mut packer);
                        assert_eq!(packer.finish_row(), plain);
                    }
                    rows.push(row);
                }
                rows.push(section_start(2));
                assert!(rows.is_sorted_by(|a, b| a.as_bytes() < b.as_bytes()));
            }
        }
    }
}
