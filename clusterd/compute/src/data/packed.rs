//! Lists of rows with multiplicities, packed into bytes. A short row costs three bytes more than
//! its own, where a `(Row, WideDiff)` costs forty and often an allocation.
//!
//! An entry may have a list of its own: a group has its rows, a row of a window has its values.
//!
//! ```text
//! entry: bytes of the row | bytes of the children | count | row | children
//! ```
//!
//! The three numbers are LEB128 varints, the count in zigzag encoding. The format is never stored
//! or sent.

use crate::data::types::WideDiff;
use differential_dataflow::consolidation::consolidate_slice;
use repr::RowRef;
use repr::short_bytes::append;
use smallvec::SmallVec;

/// A row with its multiplicity.
#[derive(Clone, Copy, PartialEq)]
pub struct Entry<'a> {
    pub row: RowRef<'a>,
    pub count: WideDiff,
    pub children: List<'a>,
}

/// A borrowed list, and an iterator over its entries.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct List<'a>(
    // Invariant: whole entries, as `Entry::write` makes them.
    &'a [u8],
);

/// An owned list without spare capacity.
#[derive(Default)]
pub struct PackedList(Box<[u8]>);

/// A list that grows at its end.
#[derive(Default)]
pub struct ListBuilder(Vec<u8>);

const CACHE_LINE_BYTES: usize = 64;
/// Beyond this, a list mostly has few entries, of which little is read.
const PREFETCH_BYTES_MAX: usize = 1 << 10;

impl<'a> Entry<'a> {
    pub fn new(row: RowRef<'a>, count: WideDiff) -> Self {
        Entry {
            row,
            count,
            children: List::default(),
        }
    }

    fn header(&self) -> [u128; 3] {
        let (row, children) = (self.row.byte_len(), self.children.byte_len());
        [row as u128, children as u128, zigzag(self.count)]
    }

    pub fn byte_len(&self) -> usize {
        let [row, children, count] = self.header();
        let header = if row | children | count < 0x80 {
            3
        } else {
            varint_len(row) + varint_len(children) + varint_len(count)
        };
        header + self.row.byte_len() + self.children.byte_len()
    }

    fn write(&self, out: &mut Vec<u8>) {
        for mut number in self.header() {
            while number >= 0x80 {
                out.push(number as u8 | 0x80);
                number >>= 7;
            }
            out.push(number as u8);
        }
        append(out, self.row.as_bytes());
        append(out, self.children.0);
    }
}

fn zigzag(count: WideDiff) -> u128 {
    let count = count.get();
    ((count << 1) ^ (count >> 127)) as u128
}

#[inline]
fn from_zigzag(number: u128) -> WideDiff {
    WideDiff::new((number >> 1) as i128 ^ -((number & 1) as i128))
}

/// A varint of one or two bytes, and what follows it.
#[inline(always)]
fn short_varint(bytes: &[u8]) -> Option<(usize, &[u8])> {
    match *bytes {
        [byte @ ..0x80, ref rest @ ..] => Some((byte.into(), rest)),
        [low, high @ ..0x80, ref rest @ ..] => {
            Some((usize::from(low & 0x7f) | usize::from(high) << 7, rest))
        }
        _ => None,
    }
}

fn varint_len(number: u128) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

#[inline]
fn read_varint(bytes: &[u8], at: &mut usize) -> u128 {
    let (mut number, mut shift) = (0, 0);
    loop {
        let byte = bytes[*at];
        *at += 1;
        number |= u128::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return number;
        }
        shift += 7;
    }
}

impl<'a> List<'a> {
    pub fn byte_len(self) -> usize {
        self.0.len()
    }

    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    #[inline(always)]
    pub fn first(mut self) -> Option<Entry<'a>> {
        self.next()
    }

    /// Brings the list into the cache. A walk over its entries would wait for one cache line after
    /// another, because each header tells where the next one is; these loads overlap.
    #[inline]
    pub fn prefetch(self) {
        let bytes = &self.0[..self.0.len().min(PREFETCH_BYTES_MAX)];
        let lines = bytes.chunks(CACHE_LINE_BYTES);
        std::hint::black_box(lines.fold(0, |all, line| all | line[0]));
    }

    /// The entries before `rest`.
    ///
    /// # Panics
    /// If `rest` is not what is left of this list after some calls of `next`.
    pub fn before(self, rest: List<'_>) -> List<'a> {
        assert!(rest.is_empty() || self.0.as_ptr_range().end == rest.0.as_ptr_range().end);
        List(&self.0[..self.0.len() - rest.0.len()])
    }

    /// The first `entries`, and the others.
    pub fn split_at(self, entries: usize) -> (List<'a>, List<'a>) {
        let mut rest = self;
        for _ in 0..entries {
            rest = rest.tail();
        }
        (self.before(rest), rest)
    }

    /// The last entry, and the number of all.
    pub fn last_and_len(mut self) -> Option<(Entry<'a>, usize)> {
        let (mut last, mut len) = (self, 0);
        while !self.is_empty() {
            (last, self, len) = (self, self.tail(), len + 1);
        }
        Some((last.first()?, len))
    }

    /// All entries but the first, which must exist.
    #[inline(always)]
    pub fn tail(self) -> List<'a> {
        let (header, row, children, _) = self.header();
        List(&self.0[header + row + children..])
    }

    /// Of the first entry: the bytes of header, row and children, and the encoded count.
    #[inline(always)]
    fn header(self) -> (usize, usize, usize, u128) {
        if let [row, children, count, ..] = *self.0
            && row | children | count < 0x80
        {
            (3, row as usize, children as usize, count as u128)
        } else if let Some((row, rest)) = short_varint(self.0)
            && let Some((children, rest)) = short_varint(rest)
            && let Some((count, rest)) = short_varint(rest)
        {
            (self.0.len() - rest.len(), row, children, count as u128)
        } else {
            self.long_header()
        }
    }

    #[inline(never)]
    fn long_header(self) -> (usize, usize, usize, u128) {
        let mut at = 0;
        let row = read_varint(self.0, &mut at) as usize;
        let children = read_varint(self.0, &mut at) as usize;
        let count = read_varint(self.0, &mut at);
        (at, row, children, count)
    }
}

impl<'a> Iterator for List<'a> {
    type Item = Entry<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Entry<'a>> {
        if self.is_empty() {
            return None;
        }
        let (header, row, children, count) = self.header();
        let (row, rest) = self.0[header..].split_at(row);
        let (children, rest) = rest.split_at(children);
        self.0 = rest;
        Some(Entry {
            // SAFETY: by the invariant of the list, these bytes were copied from a row.
            row: unsafe { RowRef::from_bytes_unchecked(row) },
            count: from_zigzag(count),
            children: List(children),
        })
    }
}

impl PackedList {
    /// Two lists, with or without an entry between them.
    pub fn join(before: List<'_>, entry: Option<Entry<'_>>, after: List<'_>) -> PackedList {
        let between = entry.map_or(0, |entry| entry.byte_len());
        let mut bytes = Vec::with_capacity(before.byte_len() + between + after.byte_len());
        bytes.extend_from_slice(before.0);
        if let Some(entry) = entry {
            entry.write(&mut bytes);
        }
        bytes.extend_from_slice(after.0);
        PackedList(bytes.into_boxed_slice())
    }

    pub fn list(&self) -> List<'_> {
        List(&self.0)
    }

    pub fn heap_bytes(&self) -> usize {
        self.0.len()
    }
}

impl From<List<'_>> for PackedList {
    fn from(list: List<'_>) -> PackedList {
        PackedList(list.0.into())
    }
}

impl ListBuilder {
    pub fn push(&mut self, entry: Entry<'_>) {
        entry.write(&mut self.0);
    }

    pub fn extend(&mut self, list: List<'_>) {
        self.0.extend_from_slice(list.0);
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    pub fn list(&self) -> List<'_> {
        List(&self.0)
    }

    pub fn heap_bytes(&self) -> usize {
        self.0.capacity()
    }
}

/// Rows with multiplicities; mostly few.
pub type Unpacked<'a> = SmallVec<(RowRef<'a>, WideDiff), 4>;

/// Adds up the multiplicities of equal rows, and removes those of zero.
pub fn consolidated(mut rows: Unpacked<'_>) -> Unpacked<'_> {
    let len = consolidate_slice(&mut rows);
    rows.truncate(len);
    rows
}

/// The consolidated changes that turn one list into the other.
pub fn difference<'a>(mut old: List<'a>, mut new: List<'a>) -> Unpacked<'a> {
    while !old.is_empty() && old.first() == new.first() {
        (old, new) = (old.tail(), new.tail());
    }
    let retracted = old.map(|entry| (entry.row, -entry.count));
    let inserted = new.map(|entry| (entry.row, entry.count));
    consolidated(retracted.chain(inserted).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::{Datum, Row};

    #[test]
    fn entries_come_back_as_pushed() {
        let huge = WideDiff::from(i64::MAX) * WideDiff::from(1 << 61);
        let small = [0, 1, -1, 63, 64, -64, -65, 8_191, 8_192, i64::MIN].map(WideDiff::from);
        let rows = [0, 1, 124, 125, 126, 127, 128, 20_000]
            .map(|len| Row::pack_slice(&[Datum::String(&"x".repeat(len))]));
        let mut children = ListBuilder::default();
        for row in rows.iter().chain([&Row::empty()]) {
            let entries = small.into_iter().chain([huge, -huge]).map(|count| Entry {
                children: children.list(),
                ..Entry::new(row.as_ref(), count)
            });
            let mut builder = ListBuilder::default();
            entries.clone().for_each(|entry| builder.push(entry));
            let bytes: usize = entries.clone().map(|entry| entry.byte_len()).sum();
            assert_eq!(builder.list().byte_len(), bytes);
            assert!(Iterator::eq(
                builder.list().split_at(3).1,
                entries.clone().skip(3)
            ));
            assert!(Iterator::eq(builder.list(), entries));
            children.push(Entry::new(row.as_ref(), WideDiff::ONE));
        }
    }
}
