//! Blocks: the unit of compression, checksums and caching.
//!
//! ```text
//! block = lz4(body) length-of-body crc32c
//! body  = (key value)* (length-of-key length-of-value time-delta diff)* length-of-keys-and-values
//! ```
//! The four numbers of an entry are LEB128, the last two in zigzag form. The others have 32 bits and
//! are little-endian. The CRC starts from a hash of the part's id and the block's offset, so a block
//! is invalid in any other place.

mod directory;

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::OnceLock;

use fault_injection::Bug;
use prefetch_index::prefetch_index;
use repr::{Diff, RowRef, Timestamp};
use repr::{byte_prefix, compare_bytes};

use crate::part::FORMAT;
use crate::{Extent, KeyRange, Part, PartId, Result, damaged};
use directory::KeyDirectory;

/// LZ4 cannot compress by more.
const RATIO_MAX: usize = 256;

const CACHE_LINE_BYTES: usize = 64;
/// Most scans do not read the last columns of a wide row.
const PREFETCHED_BYTES_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub time: Timestamp,
    pub diff: Diff,
}

/// Entries in one allocation of less than 4 GiB. To be read, they must be sorted by key and value.
#[derive(Debug, Default)]
pub struct Block {
    bytes: Vec<u8>,
    slots: Vec<Slot>,
    /// Only a block that was read from a part has these.
    caches: Option<ReadCaches>,
}

/// Facts about a block that its first reader computes for all others.
#[derive(Debug, Default)]
struct ReadCaches {
    directory: OnceLock<KeyDirectory>,
    holds_valid_rows: OnceLock<bool>,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    key: u32,
    value: u32,
    end: u32,
    time: Timestamp,
    diff: Diff,
}

impl Slot {
    #[inline]
    fn pair<'a>(&self, bytes: &'a [u8]) -> (&'a [u8], &'a [u8]) {
        bytes[self.key as usize..self.end as usize].split_at((self.value - self.key) as usize)
    }
}

impl Block {
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub fn heap_bytes(&self) -> usize {
        let directory = self
            .caches
            .as_ref()
            .map_or(0, |_| self.len() * KeyDirectory::ENTRY_BYTES);
        self.bytes.len() + size_of_val(&*self.slots) + directory
    }

    pub(crate) fn data_bytes(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub fn entry(&self, index: usize) -> Entry<'_> {
        let slot = &self.slots[index];
        let (key, value) = slot.pair(&self.bytes);
        Entry {
            key,
            value,
            time: slot.time,
            diff: slot.diff,
        }
    }

    #[inline]
    pub(crate) fn pair(&self, index: usize) -> (&[u8], &[u8]) {
        self.slots[index].pair(&self.bytes)
    }

    /// Has the processor load the start of an entry into its cache, without waiting for it.
    #[inline]
    pub(crate) fn prefetch(&self, index: usize) {
        let Slot { key, end, .. } = self.slots[index];
        let bytes = key as usize..(end as usize).min(key as usize + PREFETCHED_BYTES_MAX);
        for at in bytes.step_by(CACHE_LINE_BYTES) {
            prefetch_index(&self.bytes, at);
        }
    }

    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = Entry<'_>> {
        (0..self.len()).map(|index| self.entry(index))
    }

    /// True only if the value of each entry is a valid row. A block from a part is checked once for all its readers.
    /// Any other block may be too large for that, and is not checked.
    #[inline]
    pub fn holds_valid_rows(&self) -> bool {
        let is_row = |entry: Entry<'_>| RowRef::from_bytes(entry.value).is_ok();
        let check = || self.entries().all(is_row);
        (self.caches.as_ref()).is_some_and(|caches| *caches.holds_valid_rows.get_or_init(check))
    }

    #[inline]
    pub fn push(&mut self, entry: Entry<'_>) {
        assert!(self.caches.is_none(), "a block of a part never changes");
        let key = self.bytes.len() as u32;
        self.bytes.extend_from_slice(entry.key);
        let value = self.bytes.len() as u32;
        self.bytes.extend_from_slice(entry.value);
        let end = u32::try_from(self.bytes.len()).expect("blocks are kept below 4 GiB");
        self.slots.push(Slot {
            key,
            value,
            end,
            time: entry.time,
            diff: entry.diff,
        });
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.slots.clear();
    }

    pub fn sort(&mut self) {
        let bytes = &self.bytes;
        if self.slots.is_sorted_by_key(|slot| slot.pair(bytes)) {
            return;
        }
        // Most keys differ in their first 12 bytes. These are sorted as numbers, with the position
        // in the low bits, which takes no cache miss.
        let number =
            |(at, slot): (u32, &Slot)| byte_prefix(slot.pair(bytes).0) >> 32 << 32 | u128::from(at);
        let mut order: Vec<u128> = (0..).zip(&self.slots).map(number).collect();
        order.sort_unstable();
        let slot = |number: &u128| self.slots[*number as u32 as usize];
        for ties in order.chunk_by_mut(|a, b| a >> 32 == b >> 32) {
            ties.sort_unstable_by_key(|number| slot(number).pair(bytes));
        }
        self.slots = order.iter().map(slot).collect();
    }

    /// The first entry whose key is not less than this one.
    pub(crate) fn seek(&self, key: &[u8]) -> usize {
        let directory = self
            .caches
            .as_ref()
            .map(|caches| caches.directory.get_or_init(|| KeyDirectory::new(self)));
        let among = directory.map_or(0..self.len(), |directory| directory.candidates(key));
        among.start
            + self.slots[among]
                .partition_point(|slot| compare_bytes(slot.pair(&self.bytes).0, key).is_lt())
    }

    /// The first of these entries that is not less than a key and a value. It is searched from their start.
    #[inline]
    pub(crate) fn gallop(&self, among: Range<usize>, pair: (&[u8], &[u8])) -> usize {
        let is_less = |slot: &Slot| compare_pairs(slot.pair(&self.bytes), pair).is_lt();
        let (slots, mut passed, mut step) = (&self.slots[among.clone()], 0, 1);
        while slots.get(passed + step - 1).is_some_and(is_less) {
            passed += step;
            step *= 2;
        }
        among.start
            + passed
            + slots[passed..slots.len().min(passed + step - 1)].partition_point(is_less)
    }

    /// Whether the block has both a lesser and a greater key.
    pub(crate) fn surrounds(&self, key: &[u8]) -> bool {
        !self.is_empty() && self.pair(0).0 < key && key < self.pair(self.len() - 1).0
    }

    pub fn within(&self, range: &KeyRange) -> Range<usize> {
        // A scan passes most blocks whole, which needs no directory.
        let seek = |key: &[u8]| match self.slots.first().zip(self.slots.last()) {
            Some((_, last)) if last.pair(&self.bytes).0 < key => self.len(),
            Some((first, _)) if first.pair(&self.bytes).0 < key => self.seek(key),
            _ => 0,
        };
        let end = range.end.as_deref().map_or(self.len(), seek);
        seek(&range.start).min(end)..end
    }

    pub fn find<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = Entry<'a>> {
        (self.seek(key)..self.len())
            .map(|at| self.entry(at))
            .take_while(move |entry| compare_bytes(entry.key, key).is_eq())
    }

    /// Appends the stored form of entries that were pushed in order, and clears the block.
    pub(crate) fn encode(&mut self, id: PartId, offset: u32, out: &mut Vec<u8>) {
        let (data, mut time) = (self.bytes.len() as u32, 0);
        for slot in &self.slots {
            put_varint(u64::from(slot.value - slot.key), &mut self.bytes);
            put_varint(u64::from(slot.end - slot.value), &mut self.bytes);
            put_varint(zigzag(slot.time.wrapping_sub(time) as i64), &mut self.bytes);
            put_varint(zigzag(slot.diff), &mut self.bytes);
            time = slot.time;
        }
        self.bytes.extend(data.to_le_bytes());
        let start = out.len();
        out.extend_from_slice(&lz4_flex::block::compress(&self.bytes));
        out.extend((self.bytes.len() as u32).to_le_bytes());
        out.extend(crc(id, offset, &out[start..]).to_le_bytes());
        self.clear();
    }

    /// # Errors
    /// XX001 unless these are the bytes that were written there.
    pub fn decode(part: &Part, extent: Extent, stored: &[u8]) -> Result<Block> {
        let is_intact = |(rest, sum): &(&[u8], u32)| {
            crc(part.id, extent.offset, rest) == *sum || Bug::BlockChecksumsIgnored.is_active()
        };
        let checked = split_u32(stored)
            .filter(is_intact)
            .filter(|_| part.format == FORMAT);
        checked
            .and_then(|(rest, _)| Block::parse(rest))
            .ok_or_else(|| damaged(part.id))
    }

    fn parse(stored: &[u8]) -> Option<Block> {
        let (compressed, len) =
            split_u32(stored).filter(|(_, len)| *len as usize <= stored.len() * RATIO_MAX)?;
        let bytes = lz4_flex::block::decompress(compressed, len as usize).ok()?;
        let (body, data) = split_u32(&bytes)?;
        let mut rest = body.get(data as usize..)?;
        let (mut slots, mut end, mut time) = (Vec::with_capacity(rest.len() / 4), 0u32, 0u64);
        while !rest.is_empty() {
            let [key_len, value_len, time_delta, diff] = take_numbers(&mut rest)?;
            let key = end;
            let value = key.checked_add(key_len.try_into().ok()?)?;
            end = value.checked_add(value_len.try_into().ok()?)?;
            time = time.wrapping_add_signed(unzigzag(time_delta));
            slots.push(Slot {
                key,
                value,
                end,
                time,
                diff: unzigzag(diff),
            });
        }
        (end == data && !slots.is_empty()).then_some(Block {
            bytes,
            slots,
            caches: Some(ReadCaches::default()),
        })
    }
}

#[inline]
pub(crate) fn compare_pairs(a: (&[u8], &[u8]), b: (&[u8], &[u8])) -> Ordering {
    compare_bytes(a.0, b.0).then_with(|| compare_bytes(a.1, b.1))
}

fn crc(id: PartId, offset: u32, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(id.hash_with(offset.into()) as u32, bytes)
}

fn split_u32(bytes: &[u8]) -> Option<(&[u8], u32)> {
    bytes
        .split_last_chunk()
        .map(|(rest, last)| (rest, u32::from_le_bytes(*last)))
}

fn zigzag(number: i64) -> u64 {
    (number << 1 ^ number >> 63) as u64
}

fn unzigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

#[inline]
pub(crate) fn put_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// The four numbers of an entry. Mostly each has one byte.
#[inline(always)]
fn take_numbers(bytes: &mut &[u8]) -> Option<[u64; 4]> {
    let (&[a, b, c, d], rest) = bytes.split_first_chunk()?;
    if a | b | c | d < 0x80 {
        *bytes = rest;
        return Some([a.into(), b.into(), c.into(), d.into()]);
    }
    let mut next = || take_varint(bytes);
    Some([next()?, next()?, next()?, next()?])
}

#[inline]
pub(crate) fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let (mut number, mut shift) = (0, 0);
    loop {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}
