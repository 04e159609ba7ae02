//! Finds a key in a block with few cache misses.
//!
//! A binary search through the entries misses the cache twice in each step: for the entry's place, and for its key.
//! The directory has four bytes of each key, from where the keys of the block begin to differ, in one small array.

use std::cmp::Ordering;
use std::ops::Range;

use repr::{byte_prefix, compare_bytes};

use super::Block;

#[derive(Debug)]
pub(super) struct KeyDirectory {
    /// The bytes with which all keys begin.
    common: Box<[u8]>,
    /// The next four bytes of each key, padded with zeros.
    heads: Box<[u32]>,
}

impl KeyDirectory {
    /// The memory for each entry.
    pub const ENTRY_BYTES: usize = size_of::<u32>();

    /// The block must be sorted, and not empty.
    pub fn new(block: &Block) -> KeyDirectory {
        let (first, last) = (block.pair(0).0, block.pair(block.len() - 1).0);
        let common = first
            .iter()
            .zip(last)
            .take_while(|(a, b)| a == b)
            .take(COMMON_BYTES_MAX)
            .count();
        KeyDirectory {
            common: first[..common].into(),
            heads: (0..block.len())
                .map(|at| head(block.pair(at).0.get(common..).unwrap_or_default()))
                .collect(),
        }
    }

    /// The entries before this range have lesser keys, and those after it greater ones.
    pub fn candidates(&self, key: &[u8]) -> Range<usize> {
        let (start, rest) = key.split_at(self.common.len().min(key.len()));
        match compare_bytes(start, &self.common) {
            Ordering::Less => 0..0,
            Ordering::Greater => self.heads.len()..self.heads.len(),
            Ordering::Equal => {
                let wanted = head(rest);
                self.heads.partition_point(|head| *head < wanted)
                    ..self.heads.partition_point(|head| *head <= wanted)
            }
        }
    }
}

/// Limits the memory that the size of a block does not count.
const COMMON_BYTES_MAX: usize = 64;

fn head(bytes: &[u8]) -> u32 {
    (byte_prefix(bytes) >> 96) as u32
}
