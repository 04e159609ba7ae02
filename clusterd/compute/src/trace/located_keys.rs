//! Searches batches in memory for a list of keys at once, before a cursor reads them.
//!
//! A key that the batch's filter excludes needs no search. It gets the place of the next listed key that passes the
//! filter, where the cursor does not find it either.
//!
//! ```text
//! batch    10 20 30 40 50 60
//! list     15 20 35 45 50        the filter passes 20 and 50
//! places    1  1  4  4  4
//! ```

use super::RowBatch;
use super::batch::KeyHash;
use crate::data::key::KeyRef;
use crate::data::rows::PrefixedBytes;
use differential_dataflow::trace::implementations::BatchContainer;
use smallvec::SmallVec;
use std::cell::LazyCell;
use std::ops::Range;

/// Fewer searches hardly overlap.
const KEYS_MIN: usize = 4;
/// Keys that are closer together are found sooner one after the other.
const DISTANCE_MIN: usize = 8;

/// The places of some keys in those batches in which they lie far apart, with the numbers of the batches.
#[derive(Default)]
pub struct LocatedKeys(Vec<(usize, Vec<usize>)>);

impl LocatedKeys {
    /// The keys must ascend. A cursor that uses the places may miss other keys, or open them with only some of
    /// their values.
    pub fn new<'a>(batches: &[RowBatch], keys: impl Iterator<Item = KeyRef<'a>>) -> LocatedKeys {
        let keys = keys.map(|key| PrefixedBytes::new(key.as_bytes()));
        let keys = SmallVec::<_, KEYS_MIN>::from_iter(keys);
        if keys.len() < KEYS_MIN {
            return LocatedKeys::default();
        }
        let hashes =
            LazyCell::new(|| Vec::from_iter(keys.iter().map(|key| KeyHash::new(key.bytes()))));
        let is_sparse = |range: &Range<usize>| range.len() >= DISTANCE_MIN * keys.len();
        let locate = |(number, batch): (usize, &RowBatch)| {
            let all = Some(0..batch.keys.len()).filter(is_sparse)?;
            let mut ends = [0; 2];
            (batch.keys).search_each(all, &[keys[0], keys[keys.len() - 1]], &mut ends);
            let range = Some(ends[0]..ends[1]).filter(is_sparse)?;
            batch.note_lookups(keys.len());
            let passes = match batch.filter() {
                Some(filter) => Vec::from_iter(hashes.iter().map(|hash| filter.may_have(*hash))),
                None => vec![true; keys.len()],
            };
            Some((number, search(batch, range, &keys, &passes)))
        };
        LocatedKeys(batches.iter().enumerate().filter_map(locate).collect())
    }

    /// Moves the position in each batch up to that of a key.
    #[inline]
    pub fn raise(&self, positions: &mut [usize], number: usize) {
        for (batch, places) in &self.0 {
            positions[*batch] = places[number].max(positions[*batch]);
        }
    }
}

/// The places of the keys within a range of the batch. Only those that pass are searched for.
fn search(
    batch: &RowBatch,
    range: Range<usize>,
    keys: &[PrefixedBytes<'_>],
    passes: &[bool],
) -> Vec<usize> {
    let sought = keys.iter().zip(passes).filter(|(_, passes)| **passes);
    let sought = Vec::from_iter(sought.map(|(key, _)| *key));
    let mut found = vec![range.end; sought.len() + 1];
    batch
        .keys
        .search_each(range, &sought, &mut found[..sought.len()]);
    let mut next = 0;
    Vec::from_iter(passes.iter().map(|passes| {
        let place = found[next];
        next += usize::from(*passes);
        place
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::types::WideDiff;
    use crate::random::Random;
    use crate::trace::batch::{SortedMerger, batch_of, span};
    use crate::trace::chunks::Chunks;
    use crate::trace::cursor::MergingCursor;
    use crate::trace::key_reader::KeyReader;
    use repr::{Datum, Row};
    use std::collections::BTreeSet;

    fn batch_with(keys: &BTreeSet<usize>) -> RowBatch {
        let key = |key: &usize| Row::pack([Datum::Int64(*key as i64)]);
        let updates = keys
            .iter()
            .map(|of| ((key(of), Row::empty()), 0, WideDiff::ONE));
        batch_of(&Vec::from_iter(updates), 0, 1)
    }

    /// A copy of the batch, by a merge of many pieces.
    fn merged(batch: &RowBatch) -> RowBatch {
        let mut merger = SortedMerger::new(&[batch], 0);
        while !merger.work(&[batch], 100) {}
        RowBatch::new(merger.done(span(0, None)))
    }

    fn locate(batch: &RowBatch, list: &RowBatch) -> LocatedKeys {
        let keys = (0..list.keys.len()).map(|at| list.keys.index(at));
        LocatedKeys::new(std::slice::from_ref(batch), keys)
    }

    #[test]
    fn only_batches_that_are_searched_often_get_a_filter() {
        let batch = batch_with(&(0..1600).collect());
        let list = batch_with(&(0..1600).step_by(16).collect());
        locate(&batch, &list);
        assert!(merged(&batch).filter().is_none());
        locate(&batch, &list);
        assert!(merged(&batch).heap_bytes() > batch.heap_bytes() + 1600);
    }

    #[test]
    fn a_cursor_finds_all_listed_keys_in_batches_with_filters() {
        let mut random = Random(1);
        let mut some_keys = |count| BTreeSet::from_iter((0..count).map(|_| random.below(20_000)));
        for listed in [KEYS_MIN + 1, 50, 300] {
            let (stored, listed) = ([500, 2_000, 15_000].map(&mut some_keys), some_keys(listed));
            let batches = stored.each_ref().map(|keys| {
                let batch = batch_with(keys);
                batch.note_lookups(keys.len());
                merged(&batch)
            });
            assert!(batches.iter().all(|batch| batch.filter().is_some()));
            let (list, mut cursor) = (batch_with(&listed), MergingCursor::new(&batches));
            let stored_batches = Chunks::InMemory(batches.to_vec());
            let (mut reader, mut steps) = (KeyReader::new(stored_batches), usize::MAX);
            reader.locate((0..listed.len()).map(|at| list.keys.index(at)));
            // A join jumps over some listed keys, too.
            for (at, key) in listed.iter().enumerate().filter(|(_, key)| *key % 5 > 0) {
                // As in a join, the cursor may already be at a later key.
                if cursor.key(&batches) < list.keys.get(at) {
                    cursor.open_listed(&batches, &list.keys, at);
                }
                let mut found = 0;
                if cursor.key(&batches) == list.keys.get(at) {
                    cursor.take_value(&batches, |_, _, _| found += 1);
                }
                let expected = stored.iter().filter(|keys| keys.contains(key)).count();
                let mut read = 0;
                reader.skip_to(at);
                let is_done = reader.read(list.keys.index(at), &mut steps, |_, updates| {
                    read += updates.len()
                });
                assert_eq!(
                    (found, read, is_done),
                    (expected, expected, Ok(true)),
                    "key {key}"
                );
            }
        }
    }
}
