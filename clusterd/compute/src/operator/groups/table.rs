//! A hash table that grows and shrinks in small steps.

use crate::data::shape::key_hash;
use crate::pace;
use hashbrown::HashTable;
use repr::Row;

/// A hash table of groups.
///
/// A single large table takes long to rehash when it grows. So there are many small ones, and a
/// full one is split in two (extendible hashing).
pub struct Table<S: 'static> {
    shards: Vec<Shard<S>>,
    /// Maps the lowest bits of a hash to a shard. The number of entries is a power of two.
    directory: Vec<u32>,
    /// Total capacity of all shards.
    slots: usize,
}

struct Shard<S> {
    groups: HashTable<(Row, S)>,
    /// Number of low bits that all hashes in the shard have in common.
    depth: u32,
}

/// The number of groups that fills a table of 1024 slots.
const SHARD_GROUPS: usize = 896;
/// Maximum number of directory entries per shard. It limits the directory if someone chooses keys
/// with equal hashes; their shard then grows large instead.
const ENTRIES_MAX: usize = 1 << 10;

fn hash_of<S>((key, _): &(Row, S)) -> u64 {
    key_hash(key.as_ref())
}

/// The bits used by the directory: neither those that select the worker, nor those that the shard's
/// own table uses.
fn bits_of(hash: u64) -> usize {
    (hash >> 24) as u32 as usize
}

impl<S> Table<S> {
    pub fn new() -> Self {
        let groups = HashTable::new();
        Table {
            slots: groups.num_buckets(),
            shards: vec![Shard { groups, depth: 0 }],
            directory: vec![0],
        }
    }

    fn shard(&self, hash: u64) -> usize {
        self.directory[bits_of(hash) & (self.directory.len() - 1)] as usize
    }

    /// The key must be new.
    pub fn insert(&mut self, key: Row, group: S) {
        let hash = key_hash(key.as_ref());
        let mut at = self.shard(hash);
        let shard = &self.shards[at];
        let may_be_divided = 1 << shard.depth < ENTRIES_MAX * self.shards.len();
        let is_full = shard.groups.len() >= SHARD_GROUPS && may_be_divided;
        if is_full {
            self.divide(at);
            at = self.shard(hash);
        }
        self.change(at, |groups| {
            groups.insert_unique(hash, (key, group), hash_of);
        });
    }

    /// Changes a shard's table and updates `slots`.
    fn change<R>(&mut self, shard: usize, change: impl FnOnce(&mut HashTable<(Row, S)>) -> R) -> R {
        let groups = &mut self.shards[shard].groups;
        let before = groups.num_buckets();
        let result = change(groups);
        if groups.len() < groups.capacity() / 8 {
            groups.shrink_to_fit(hash_of);
        }
        self.slots = self.slots - before + groups.num_buckets();
        result
    }

    /// Splits a shard in two by one more bit of the hashes.
    fn divide(&mut self, at: usize) {
        let depth = self.shards[at].depth;
        if 1 << depth == self.directory.len() {
            self.directory.extend_from_within(..);
        }
        let bit = 1 << depth;
        let new = self.shards.len() as u32;
        let with_bit = self.directory.iter_mut().enumerate();
        for (_, shard) in with_bit.filter(|(index, _)| index & bit != 0) {
            if *shard as usize == at {
                *shard = new;
            }
        }
        let old = &mut self.shards[at];
        old.depth += 1;
        let mut groups = HashTable::with_capacity(SHARD_GROUPS);
        let moves = |group: &mut (Row, S)| bits_of(hash_of(group)) & bit != 0;
        for group in old.groups.extract_if(moves) {
            groups.insert_unique(hash_of(&group), group, hash_of);
        }
        self.slots += groups.num_buckets();
        self.shards.push(Shard {
            groups,
            depth: depth + 1,
        });
    }

    pub fn remove(&mut self, key: &Row) -> Option<S> {
        let hash = key_hash(key.as_ref());
        self.change(self.shard(hash), |groups| {
            let ((_, group), _) = groups.find_entry(hash, |(of, _)| of == key).ok()?.remove();
            Some(group)
        })
    }

    fn fullest_shard(&self) -> usize {
        let fullest = (0..self.shards.len()).max_by_key(|at| self.shards[*at].groups.len());
        fullest.unwrap_or(0)
    }

    /// The groups among which [`Table::remove_light`] chooses.
    pub fn candidates(&mut self) -> impl Iterator<Item = &mut S> {
        let fullest = self.fullest_shard();
        self.shards[fullest]
            .groups
            .iter_mut()
            .map(|(_, group)| group)
    }

    /// Removes the groups of the fullest shard that weigh at most its average.
    pub fn remove_light(&mut self, weight: impl Fn(&(Row, S)) -> usize) -> Vec<(Row, S)> {
        self.change(self.fullest_shard(), |groups| {
            let average = groups.iter().map(&weight).sum::<usize>() / groups.len().max(1);
            groups
                .extract_if(|group| weight(group) <= average)
                .collect()
        })
    }

    pub fn bytes(&self) -> usize {
        self.slots * (size_of::<(Row, S)>() + 1)
    }
}

impl<S> Drop for Table<S> {
    fn drop(&mut self) {
        pace::discard(
            std::mem::take(&mut self.shards)
                .into_iter()
                .flat_map(|shard| shard.groups),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_found_however_many_there_are() {
        const GROUPS: i64 = 20_000;
        let row = |n: i64| Row::pack([repr::Datum::Int64(n)]);
        let mut table = Table::new();
        (0..GROUPS).for_each(|n| table.insert(row(n), n));
        assert!(table.shards.len() > 20);
        for n in (0..GROUPS).filter(|n| n % 10 > 0) {
            assert_eq!(table.remove(&row(n)), Some(n));
        }
        let slots = table.shards.iter().map(|shard| shard.groups.num_buckets());
        assert_eq!(table.slots, slots.sum::<usize>());
        for n in 0..GROUPS {
            assert_eq!(table.remove(&row(n)), (n % 10 == 0).then_some(n));
        }
    }
}
