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

use repr::short_bytes::append;
use repr::{Datum, Row, RowPacker, RowRef};

/// Enough for a section and any integer or time.
const COLUMN_BYTES: usize = 10;

/// Builds and reads order keys.
#[derive(Default)]
pub struct OrderKey {
    bytes: Vec<u8>,
    packer: RowPacker,
}

impl OrderKey {
    #[inline]
    pub fn begin(&mut self, section: usize) {
        self.bytes.clear();
        self.bytes
            .push(u8::try_from(section).expect("a section has one byte"));
    }

    #[inline]
    pub fn push(&mut self, datum: Datum<'_>, is_descending: bool, nulls_last: bool) {
        let start = self.bytes.len();
        if datum.is_null() {
            // No sort key begins with these bytes.
            return self.bytes.push(if nulls_last { u8::MAX } else { 0 });
        }
        sort_key::push(datum, &mut self.bytes);
        if is_descending {
            invert(&mut self.bytes[start..]);
        }
    }

    /// Orders by the bytes of a row, descending.
    pub fn push_inverted(&mut self, row: RowRef<'_>) {
        self.bytes.extend(row.as_bytes().iter().map(|byte| !byte));
    }

    #[inline]
    pub fn finish(&mut self, payload: Option<RowRef<'_>>) -> RowRef<'_> {
        self.finish_with(|packer| payload.into_iter().for_each(|row| packer.extend_row(row)))
    }

    #[inline]
    pub fn finish_with(&mut self, pack_payload: impl FnOnce(&mut RowPacker)) -> RowRef<'_> {
        self.packer.clear();
        append(&mut self.bytes, &[0; COLUMN_BYTES - 1]);
        for column in self.bytes.as_chunks::<COLUMN_BYTES>().0 {
            self.packer.push_inline(Datum::Bytes(column));
        }
        self.packer.push_inline(Datum::Null);
        pack_payload(&mut self.packer);
        self.packer.as_row_ref()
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

#[inline]
pub fn section(row: RowRef<'_>) -> usize {
    // Decoding the column would take several times as long.
    let column = row.iter().take_packed(1).as_bytes();
    usize::from(column[column.len() - COLUMN_BYTES])
}

/// No row of the section is less than this one, and all rows of earlier sections are.
pub fn section_start(section: usize) -> Row {
    let mut key = OrderKey::default();
    key.begin(section);
    key.finish(None).to_row()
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
                    key.push(datum, is_descending, nulls_last);
                    let row = key.finish(Some(plain.as_ref())).to_row();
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
