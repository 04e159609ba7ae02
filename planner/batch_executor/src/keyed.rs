//! A hash table of distinct rows, numbered in order of insertion.

use hashbrown::HashTable;
use repr::{RowList, RowRef};

#[derive(Default)]
pub(super) struct KeyTable {
    pub rows: RowList,
    hashes: Vec<u64>,
    by_hash: HashTable<u32>,
}

impl KeyTable {
    /// The number of this row, and whether it is new.
    ///
    /// # Panics
    /// If there are four billion: the memory of a query ends before.
    #[inline]
    pub fn number(&mut self, row: RowRef<'_>) -> (usize, bool) {
        let KeyTable {
            rows,
            hashes,
            by_hash,
        } = self;
        let hash = row.hash64();
        let is_same = |at: &u32| rows.get(*at as usize) == row;
        if let Some(at) = by_hash.find(hash, is_same) {
            return (*at as usize, false);
        }
        let at = rows.len();
        let number = u32::try_from(at).expect("fewer rows than that fit the memory");
        rows.push(row);
        hashes.push(hash);
        by_hash.insert_unique(hash, number, |at| hashes[*at as usize]);
        (at, true)
    }

    pub fn find(&self, row: RowRef<'_>) -> Option<usize> {
        let is_same = |at: &u32| self.rows.get(*at as usize) == row;
        let found = self.by_hash.find(row.hash64(), is_same);
        found.map(|at| *at as usize)
    }

    /// What one more row takes beyond its bytes, about.
    pub const ROW_BYTES: usize = size_of::<usize>() + size_of::<u64>() + 2 * size_of::<u32>();
}
