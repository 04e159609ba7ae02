//! The index of a part: a B-tree of fixed height, whose nodes are blocks.
//!
//! ```text
//! file    = section* root
//! section = data-block* index-block filter-block
//! ```
//! An index block has an entry for each data block of its section, and the root has one for each
//! section. Its key is the last key below it, its time the latest time, its difference the number of
//! entries. Its value is the child's extent; in the root, the filter's extent follows.
//!
//! A filter block has one entry: the descriptor and the fingerprints of a binary fuse filter over the
//! XXH3 hashes of the section's keys.

use std::ops::Range;

use xorf::{BinaryFuse8, BinaryFuse8Ref, DmaSerializable, Filter, FilterRef};

use crate::{Block, Entry, Extent, KeyRange, Part, Result, damaged};

pub(crate) use xxhash_rust::xxh3::xxh3_64 as key_hash;

pub(crate) fn put_extent(extent: Extent, out: &mut Vec<u8>) {
    out.extend(extent.offset.to_le_bytes());
    out.extend(extent.len.to_le_bytes());
}

pub(crate) fn child(part: &Part, entry: Entry<'_>) -> Result<Extent> {
    extent(part, entry.value.first_chunk())
}

pub(crate) fn filter(part: &Part, entry: Entry<'_>) -> Result<Extent> {
    extent(part, entry.value.last_chunk())
}

fn extent(part: &Part, bytes: Option<&[u8; 8]>) -> Result<Extent> {
    let both = bytes.map(|bytes| u64::from_le_bytes(*bytes));
    let extent = both.map(|both| Extent {
        offset: both as u32,
        len: (both >> 32) as u32,
    });
    extent
        .filter(|extent| u64::from(extent.offset) + u64::from(extent.len) <= part.bytes)
        .ok_or_else(|| damaged(part.id))
}

/// The children that may have keys in the range.
pub(crate) fn children(node: &Block, range: &KeyRange) -> Range<usize> {
    let ending_within = node.within(range);
    ending_within.start..node.len().min(ending_within.end + 1)
}

/// The children that may have the key.
pub(crate) fn children_with<'a>(node: &'a Block, key: &'a [u8]) -> impl Iterator<Item = Entry<'a>> {
    let first = node.seek(key);
    (first..node.len())
        .take_while(move |at| {
            *at == first || repr::compare_bytes(node.entry(at - 1).key, key).is_eq()
        })
        .map(|at| node.entry(at))
}

pub(crate) fn build_filter(hashes: &mut Vec<u64>) -> Block {
    hashes.sort_unstable();
    hashes.dedup();
    let (mut descriptor, mut block) = ([0; BinaryFuse8::DESCRIPTOR_LEN], Block::default());
    // If the construction fails, an entry without fingerprints lets all keys pass.
    let filter = BinaryFuse8::try_from(&*hashes).ok();
    let value = filter.as_ref().map_or(&[][..], |filter| {
        filter.dma_copy_descriptor_to(&mut descriptor);
        filter.dma_fingerprints()
    });
    block.push(Entry {
        key: &descriptor,
        value,
        time: 0,
        diff: 0,
    });
    hashes.clear();
    block
}

pub(crate) fn may_contain(filter: &Block, key: &[u8]) -> bool {
    let (descriptor, fingerprints) = filter.pair(0);
    fingerprints.is_empty()
        || BinaryFuse8Ref::from_dma(descriptor, fingerprints).contains(&key_hash(key))
}
