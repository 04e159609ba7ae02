//! The keys or the values of an arrangement's batch, packed contiguously.

use crate::data::key::Key;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::short_bytes::append;
use repr::{Row, RowRef};
use std::cmp::Ordering;
use std::marker::PhantomData;
use std::ops::Range;

pub type RowContainer = Container<Row>;
pub type KeyContainer = Container<Key>;

/// A list of items in one allocation of bytes.
pub struct Container<I> {
    bytes: Vec<u8>,
    ends: Ends,
    item: PhantomData<I>,
}

/// A string of bytes that is ordered by them.
pub trait Item: Clone + Ord + 'static {
    type Ref<'a>: Copy + Ord;

    fn bytes<'a>(item: Self::Ref<'a>) -> &'a [u8];

    /// # Safety
    /// The bytes must be a copy of what [`Item::bytes`] has returned.
    unsafe fn from_item_bytes(bytes: &[u8]) -> Self::Ref<'_>;

    fn owned(item: Self::Ref<'_>) -> Self;

    fn borrowed(&self) -> Self::Ref<'_>;
}

impl Item for Row {
    type Ref<'a> = RowRef<'a>;

    #[inline(always)]
    fn bytes<'a>(row: Self::Ref<'a>) -> &'a [u8] {
        row.as_bytes()
    }

    #[inline(always)]
    unsafe fn from_item_bytes(bytes: &[u8]) -> RowRef<'_> {
        // SAFETY: the caller has copied the bytes from a row.
        unsafe { RowRef::from_bytes_unchecked(bytes) }
    }

    #[inline]
    fn owned(row: RowRef<'_>) -> Row {
        row.to_row()
    }

    #[inline]
    fn borrowed(&self) -> RowRef<'_> {
        self.as_ref()
    }
}

impl<I> Default for Container<I> {
    fn default() -> Self {
        Container {
            bytes: vec![],
            ends: Ends::default(),
            item: PhantomData,
        }
    }
}

/// End offsets of consecutive items, in 32 bits as long as they suffice.
pub enum Ends {
    Narrow(Vec<u32>),
    Wide(Vec<u64>),
}

impl Default for Ends {
    fn default() -> Self {
        Ends::Narrow(vec![])
    }
}

impl Ends {
    /// Reserves room for `count` items, the last of which ends at `end_max`.
    pub fn with_capacity(count: usize, end_max: usize) -> Self {
        if u32::try_from(end_max).is_ok() {
            Ends::Narrow(Vec::with_capacity(count))
        } else {
            Ends::Wide(Vec::with_capacity(count))
        }
    }

    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Ends::Narrow(ends) => ends.len(),
            Ends::Wide(ends) => ends.len(),
        }
    }

    #[inline(always)]
    pub fn push(&mut self, end: usize) {
        match (&mut *self, u32::try_from(end)) {
            (Ends::Narrow(ends), Ok(end)) => ends.push(end),
            (Ends::Narrow(_) | Ends::Wide(_), _) => self.push_wide(end),
        }
    }

    #[cold]
    fn push_wide(&mut self, end: usize) {
        match self {
            Ends::Narrow(ends) => {
                let narrow = ends.iter().map(|end| u64::from(*end));
                *self = Ends::Wide(narrow.chain([end as u64]).collect());
            }
            Ends::Wide(ends) => ends.push(end as u64),
        }
    }

    /// Appends this many empty items.
    #[inline]
    pub fn push_empty(&mut self, count: usize) {
        match self {
            Ends::Narrow(ends) => ends.resize(ends.len() + count, *ends.last().unwrap_or(&0)),
            Ends::Wide(ends) => ends.resize(ends.len() + count, *ends.last().unwrap_or(&0)),
        }
    }

    /// Gives back spare room: see [`trim`].
    pub fn trim(&mut self) {
        match self {
            Ends::Narrow(ends) => trim(ends),
            Ends::Wide(ends) => trim(ends),
        }
    }

    /// Start of the item at this index; for the index after the last item, its end.
    #[inline(always)]
    pub fn start(&self, index: usize) -> usize {
        match (self, index) {
            (_, 0) => 0,
            (Ends::Narrow(ends), index) => ends[index - 1] as usize,
            (Ends::Wide(ends), index) => ends[index - 1] as usize,
        }
    }

    /// Start and end of the item at this index.
    #[inline(always)]
    pub fn bounds(&self, index: usize) -> (usize, usize) {
        match self {
            Ends::Narrow(ends) => {
                let start = if index == 0 { 0 } else { ends[index - 1] };
                (start as usize, ends[index] as usize)
            }
            Ends::Wide(ends) => {
                let start = if index == 0 { 0 } else { ends[index - 1] };
                (start as usize, ends[index] as usize)
            }
        }
    }

    /// Appends a range of another list's items; the first of them starts at `at`.
    pub fn extend_from(&mut self, other: &Ends, range: Range<usize>, at: usize) {
        let start = other.start(range.start);
        let last = at + (other.start(range.end) - start);
        match (&mut *self, other) {
            (Ends::Narrow(ends), Ends::Narrow(others)) if u32::try_from(last).is_ok() => {
                let shift = (at as u32).wrapping_sub(start as u32);
                ends.extend(others[range].iter().map(|end| end.wrapping_add(shift)));
            }
            (Ends::Narrow(_) | Ends::Wide(_), _) => {
                for index in range {
                    self.push(at + (other.start(index + 1) - start));
                }
            }
        }
    }

    /// Bytes written: memory that is only reserved is not resident yet.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Ends::Narrow(ends) => ends.len() * 4,
            Ends::Wide(ends) => ends.len() * 8,
        }
    }
}

/// Gives back the room that was reserved and not needed, if there is much of it and little to copy.
pub fn trim<I>(items: &mut Vec<I>) {
    const SPARE_BYTES_MIN: usize = 1 << 10;
    const COPIED_BYTES_MAX: usize = 1 << 20;
    let used = size_of_val(&items[..]);
    if used <= COPIED_BYTES_MAX
        && items.capacity() * size_of::<I>() >= used + used / 2 + SPARE_BYTES_MIN
    {
        items.shrink_to_fit();
    }
}

/// The first eight bytes, padded with zeros, of the first `len` bytes. Where two prefixes differ,
/// they compare like the bytes.
#[inline(always)]
fn prefix(bytes: &[u8], len: usize) -> u64 {
    let word = match bytes.first_chunk() {
        Some(word) => u64::from_be_bytes(*word),
        None => (bytes.iter().rev()).fold(0, |word, byte| word >> 8 | u64::from(*byte) << 56),
    };
    word & !u64::MAX.checked_shr(8 * len.min(8) as u32).unwrap_or(0)
}

/// Bytes that mostly compare without being read again.
#[derive(Clone, Copy)]
pub struct PrefixedBytes<'a> {
    prefix: u64,
    bytes: &'a [u8],
}

impl<'a> PrefixedBytes<'a> {
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        let prefix = prefix(bytes, bytes.len());
        PrefixedBytes { prefix, bytes }
    }

    #[inline]
    pub fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    #[inline(always)]
    pub fn compare(self, other: PrefixedBytes<'_>) -> Ordering {
        let (len, other_len) = (self.bytes.len(), other.bytes.len());
        if self.prefix != other.prefix {
            self.prefix.cmp(&other.prefix)
        } else if len.min(other_len) <= 8 {
            len.cmp(&other_len)
        } else {
            compare_after_prefix(self.bytes, other.bytes)
        }
    }
}

/// Compares strings whose first eight bytes are equal. Most differ too soon for a call of `memcmp` to pay.
#[inline(always)]
fn compare_after_prefix(a: &[u8], b: &[u8]) -> Ordering {
    let common = a.len().min(b.len());
    // The two words may overlap with each other, and with the prefix.
    let word = |bytes: &[u8]| u64::from_be_bytes(*bytes.last_chunk().expect("a prefix has a word"));
    for end in [common.min(16), common.min(24)] {
        let (a, b) = (word(&a[..end]), word(&b[..end]));
        if a != b {
            return a.cmp(&b);
        }
    }
    if common > 24 {
        a[24..].cmp(&b[24..])
    } else {
        a.len().cmp(&b.len())
    }
}

/// As that of slices, for a range of indexes.
#[inline]
pub fn partition_point(range: Range<usize>, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (range.start, range.end);
    while low < high {
        let middle = low.midpoint(high);
        if is_before(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

/// The least memory that is given back to the system at once.
const RELEASE_BYTES_MIN: usize = 16 << 10;

impl<I: Item> Container<I> {
    /// Gives the memory of the rows before `index` back to the system. `released` counts the bytes that
    /// calls for this container have given back.
    ///
    /// # Safety
    /// Those rows must not be read again.
    pub unsafe fn release_before(&mut self, index: usize, released: &mut usize) {
        let end = self.ends.start(index);
        if end < *released + RELEASE_BYTES_MIN {
            return;
        }
        // SAFETY: it takes no pointers.
        let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
        let from = self.bytes.as_ptr().align_offset(page) + *released;
        let len = end.saturating_sub(from) / page * page;
        if len == 0 {
            return;
        }
        let pages = &mut self.bytes[from..from + len];
        // SAFETY: these are whole pages that we own. They stay mapped, and at worst read as zeros.
        if unsafe { libc::madvise(pages.as_mut_ptr().cast(), len, libc::MADV_DONTNEED) } == 0 {
            *released += len;
        }
    }

    #[inline(always)]
    pub fn prefixed(&self, index: usize) -> PrefixedBytes<'_> {
        self.between(self.ends.bounds(index))
    }

    #[inline(always)]
    fn between(&self, (start, end): (usize, usize)) -> PrefixedBytes<'_> {
        // The bytes of the next rows let a short one be read as one word.
        let prefix = prefix(&self.bytes[start..], end - start);
        let bytes = &self.bytes[start..end];
        PrefixedBytes { prefix, bytes }
    }

    /// Compares an item with the row. The end is greater than any row.
    #[inline(always)]
    pub fn compare_at(&self, index: usize, row: PrefixedBytes<'_>) -> Ordering {
        if index < self.len() {
            self.prefixed(index).compare(row)
        } else {
            Ordering::Greater
        }
    }

    /// The first index in a sorted range whose row is not less than this one, or the range's end.
    /// The nearer it is to the start, the faster it is found.
    #[inline]
    pub fn seek(&self, range: Range<usize>, row: PrefixedBytes<'_>) -> usize {
        let (mut low, mut high, mut step) = (range.start, range.end, 1);
        while low + step <= high {
            if self.prefixed(low + step - 1).compare(row).is_ge() {
                high = low + step - 1;
                break;
            }
            (low, step) = (low + step, if step < 4 { 2 * step } else { 8 * step });
        }
        self.search(low..high, row)
    }

    /// As [`Container::seek`], for a row that may be anywhere in the range.
    #[inline]
    pub fn search(&self, range: Range<usize>, row: PrefixedBytes<'_>) -> usize {
        partition_point(range, |index| self.prefixed(index).compare(row).is_lt())
    }

    /// As [`Container::search`] for each of some rows. A single search of a large container waits for the
    /// memory twice in each step. Here several take their steps together, so that those waits overlap.
    pub fn search_each(
        &self,
        range: Range<usize>,
        rows: &[PrefixedBytes<'_>],
        found: &mut [usize],
    ) {
        const LANES: usize = 32;
        found.fill(range.start);
        if range.is_empty() {
            return;
        }
        for (rows, found) in rows.chunks(LANES).zip(found.chunks_mut(LANES)) {
            // Each result is at most `left` behind its lane's index.
            let (mut left, mut probes) = (range.len(), [(0, 0); LANES]);
            let probes = &mut probes[..rows.len()];
            while left > 0 {
                let step = left.div_ceil(2);
                for (probe, at) in probes.iter_mut().zip(&*found) {
                    *probe = self.ends.bounds(at + step - 1);
                }
                // These loads only bring the items into the cache, without a branch between them.
                let first_byte = |(start, _): &(usize, usize)| self.bytes.get(*start).copied();
                std::hint::black_box(probes.iter().filter_map(first_byte).fold(0, |a, b| a | b));
                for ((probe, row), at) in probes.iter().zip(rows).zip(&mut *found) {
                    *at += step * usize::from(self.between(*probe).compare(*row).is_lt());
                }
                left -= step;
            }
        }
    }

    /// Gives back spare room: see [`trim`].
    pub fn trim(&mut self) {
        trim(&mut self.bytes);
        self.ends.trim();
    }

    /// An empty container with room for this number of rows with this number of bytes in total.
    pub fn with_bytes(rows: usize, bytes: usize) -> Self {
        Container {
            bytes: Vec::with_capacity(bytes),
            ends: Ends::with_capacity(rows, bytes),
            item: PhantomData,
        }
    }

    /// Reserves room for this many bytes of rows.
    pub fn reserve_bytes(&mut self, bytes: usize) {
        self.bytes.reserve_exact(bytes);
    }

    /// Reserves room for this number of rows with this number of bytes in total. The container must
    /// be empty.
    pub fn reserve_rows(&mut self, rows: usize, bytes: usize) {
        self.ends = Ends::with_capacity(rows, bytes);
    }

    /// Heap memory of the container.
    pub fn heap_bytes(&self) -> usize {
        self.bytes.len() + self.ends.heap_bytes()
    }

    /// Bytes of all rows.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Bytes of a range of rows.
    pub fn bytes_of(&self, rows: Range<usize>) -> usize {
        self.ends.start(rows.end) - self.ends.start(rows.start)
    }

    /// Appends a range of another list.
    pub fn extend_from(&mut self, other: &Self, range: Range<usize>) {
        let at = self.bytes.len();
        self.bytes.extend_from_slice(
            &other.bytes[other.ends.start(range.start)..other.ends.start(range.end)],
        );
        self.ends.extend_from(&other.ends, range, at);
    }

    #[inline(always)]
    fn push_bytes(&mut self, row: &[u8]) {
        append(&mut self.bytes, row);
        self.ends.push(self.bytes.len());
    }
}

impl<I: Item> BatchContainer for Container<I> {
    type Owned = I;
    type ReadItem<'a> = I::Ref<'a>;

    #[inline]
    fn into_owned<'a>(item: Self::ReadItem<'a>) -> I {
        I::owned(item)
    }

    #[inline(always)]
    fn push_ref(&mut self, item: I::Ref<'_>) {
        self.push_bytes(I::bytes(item));
    }

    #[inline]
    fn push_own(&mut self, item: &I) {
        self.push_ref(item.borrowed());
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.ends = Ends::default();
    }

    fn with_capacity(size: usize) -> Self {
        Container::with_bytes(size, 0)
    }

    fn merge_capacity(a: &Self, b: &Self) -> Self {
        Container::with_bytes(a.len() + b.len(), a.bytes.len() + b.bytes.len())
    }

    #[inline]
    fn reborrow<'b, 'a: 'b>(item: I::Ref<'a>) -> I::Ref<'b> {
        // SAFETY: these are the bytes of an item.
        unsafe { I::from_item_bytes(I::bytes(item)) }
    }

    #[inline(always)]
    fn index(&self, index: usize) -> I::Ref<'_> {
        let (start, end) = self.ends.bounds(index);
        // SAFETY: the bytes between two ends were copied from an item.
        unsafe { I::from_item_bytes(&self.bytes[start..end]) }
    }

    #[inline]
    fn len(&self) -> usize {
        self.ends.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::Datum;

    #[test]
    fn a_row_is_sought_where_it_belongs() {
        let texts = ["", "\0", "a", "abcdef", "abcdefg", "abcdefgh", "abcdefgi"];
        // They differ in one of the words that are compared without `memcmp`, or after them.
        let long = [9, 17, 21, 26].map(|at| ["b", "c"].map(|end| "a".repeat(at) + end));
        let texts = texts
            .into_iter()
            .chain(long.as_flattened().iter().map(String::as_str));
        let firsts = texts.map(Datum::String).chain([Datum::Null]);
        let mut rows = vec![Row::empty()];
        for first in firsts {
            let rest = [first, Datum::Null, Datum::Int64(-1)];
            rows.extend((1..=3).map(|arity| Row::pack_slice(&rest[..arity])));
        }
        rows.sort();
        let mut container = RowContainer::default();
        rows.iter().for_each(|row| container.push_own(row));
        for (at, row) in rows.iter().enumerate() {
            for start in 0..rows.len() {
                for end in start..=rows.len() {
                    let found = container.seek(start..end, PrefixedBytes::new(row.as_bytes()));
                    assert_eq!(found, at.clamp(start, end), "{row:?} in {start}..{end}");
                }
            }
        }
    }

    #[test]
    fn rows_are_found_together_where_each_is_found_alone() {
        let rows = Vec::from_iter((0..70).map(|n| Row::pack_slice(&[Datum::Int32(n)])));
        let mut container = RowContainer::default();
        let mut sorted = Vec::from_iter(rows.iter().step_by(2));
        sorted.sort();
        sorted.into_iter().for_each(|row| container.push_own(row));
        let sought = Vec::from_iter(rows.iter().map(|row| PrefixedBytes::new(row.as_bytes())));
        for start in 0..container.len() {
            for end in start..=container.len() {
                let mut found = vec![0; sought.len()];
                container.search_each(start..end, &sought, &mut found);
                let alone = sought.iter().map(|row| container.search(start..end, *row));
                assert_eq!(found, Vec::from_iter(alone), "{start}..{end}");
            }
        }
    }

    #[test]
    fn rows_come_back_as_pushed() {
        let mut container = RowContainer::default();
        let rows: Vec<Row> = (0..1000)
            .map(|i| {
                Row::pack_slice(&[Datum::Int64(i * 7919), Datum::String("x")][..(i % 3) as usize])
            })
            .collect();
        for row in &rows {
            container.push_own(row);
        }
        assert_eq!(container.len(), rows.len());
        for (i, row) in rows.iter().enumerate() {
            assert_eq!(container.index(i).to_row(), *row);
        }
    }
}
