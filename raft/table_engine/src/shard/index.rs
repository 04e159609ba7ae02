//! A hash index from the keys of one batch to its rows.

use super::keys::KeyList;

/// Intended number of rows per bucket.
const BUCKET_ROWS: usize = 8;

/// Finds the rows of a batch that may have a key. The hash selects candidates, which the caller
/// must compare.
///
/// Rows that are deleted at the end of the batch are stored separately. A key that changes often
/// leaves many of them, and reads of the latest content must not examine them all.
#[derive(Debug, Default)]
pub(crate) struct KeyIndex {
    left: Table,
    gone: Option<Table>,
}

impl KeyIndex {
    /// An index of rows that all exist at the end of the batch.
    pub fn new(keys: &KeyList) -> KeyIndex {
        KeyIndex {
            left: Table::new(keys, |_| true),
            gone: None,
        }
    }

    /// An index of rows, some of which are deleted at the end of the batch.
    pub(crate) fn with_gone(keys: &KeyList, is_gone: impl Fn(usize) -> bool) -> KeyIndex {
        KeyIndex {
            left: Table::new(keys, |row| !is_gone(row)),
            gone: Some(Table::new(keys, is_gone)),
        }
    }

    /// The numbers of rows whose key has the same upper half of the hash: all of them, or only
    /// those that exist at the end of the batch.
    #[inline]
    pub(crate) fn candidates(&self, hash: u64, all: bool) -> impl Iterator<Item = u32> + '_ {
        let hash = upper(hash);
        let (mut entries, mut gone) = (self.left.bucket(hash), self.gone.as_ref().filter(|_| all));
        // Most batches lack the key, and a chain of iterators would take longer than the search.
        std::iter::from_fn(
            #[inline(always)]
            move || loop {
                match entries.find(|(other, _)| *other == hash) {
                    Some((_, row)) => return Some(*row),
                    None => entries = gone.take()?.bucket(hash),
                }
            },
        )
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.left.heap_bytes() + self.gone.as_ref().map_or(0, Table::heap_bytes)
    }
}

/// Entries are (upper 32 bits of the hash, row number), grouped into buckets by the first bits of
/// the hash. 8.5 bytes per row.
#[derive(Debug, Default)]
struct Table {
    /// A 32-bit hash shifted right by this many bits is its bucket.
    shift: u32,
    /// Bucket `b` holds the entries `starts[b]..starts[b + 1]`.
    starts: Box<[u32]>,
    entries: Box<[(u32, u32)]>,
}

impl Table {
    fn new(keys: &KeyList, wanted: impl Fn(usize) -> bool) -> Table {
        let hashed: Vec<(u32, u32)> = (0..keys.len())
            .filter(|row| wanted(*row))
            .filter_map(|row| Some((upper(keys.hash(row)?), row as u32)))
            .collect();
        let bits = (hashed.len() / BUCKET_ROWS).max(1).ilog2();
        let shift = 32 - bits;
        let mut starts = vec![0u32; (1 << bits) + 1];
        for (hash, _) in &hashed {
            starts[bucket(*hash, shift) + 1] += 1;
        }
        for b in 1..starts.len() {
            starts[b] += starts[b - 1];
        }
        let mut next = starts.clone();
        let mut entries = vec![(0, 0); hashed.len()];
        for (hash, row) in hashed {
            let at = &mut next[bucket(hash, shift)];
            entries[*at as usize] = (hash, row);
            *at += 1;
        }
        Table {
            shift,
            starts: starts.into(),
            entries: entries.into(),
        }
    }

    #[inline]
    fn bucket(&self, hash: u32) -> std::slice::Iter<'_, (u32, u32)> {
        let b = bucket(hash, self.shift);
        self.entries[self.starts[b] as usize..self.starts[b + 1] as usize].iter()
    }

    fn heap_bytes(&self) -> usize {
        size_of_val(&*self.starts) + size_of_val(&*self.entries)
    }
}

#[inline]
fn upper(hash: u64) -> u32 {
    (hash >> 32) as u32
}

#[inline]
fn bucket(hash: u32, shift: u32) -> usize {
    // A shift by 32 (one bucket) is out of range for u32.
    (u64::from(hash) >> shift) as usize
}
