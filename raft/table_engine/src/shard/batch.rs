//! Batches: immutable sets of updates, sorted by row and time.

use std::cmp::Ordering;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use repr::{Diff, RowRef, Timestamp};

use super::Layout;
use super::index::KeyIndex;
use super::index_cache::IndexCache;
use super::keys::{KeyList, KeySpace, hash_key};
use super::order::Order;
use super::postings::Postings;
use crate::table::SortedTails;

/// Updates (row, time, diff) sorted by row and then time, and consolidated: each (row, time) occurs
/// once, and no diff is zero.
///
/// All rows are in one allocation. The rows of a batch are numbered from 0; the updates of a row
/// are adjacent.
///
/// Truncating a table does not read its rows. Instead, each of its batches *ends*, which adds one
/// more update to each of its rows.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    contents: Arc<Contents>,
    /// One per key space of the shard.
    indexes: Vec<LazyIndex>,
    times: Values<Timestamp>,
    time_min: Timestamp,
    time_max: Timestamp,
    /// Number of updates that a merge can remove once all times in the batch are before since.
    removable: usize,
    /// The batch has ended: all rows that were left were deleted at this time. No update is later.
    ended: Option<Timestamp>,
    /// All differences are negated: the batch deletes what its contents add.
    negated: bool,
    pub(crate) sorted: SortedTails,
}

/// The key index of a batch. It is made when it is first needed if the table got the key after the
/// rows. Batches with the same contents share it, so it must not depend on when they end.
pub(super) type LazyIndex = Arc<OnceLock<KeyIndex>>;

/// Everything in a batch except its times and keys. Several batches can share it: the commit of
/// staged updates shares their contents, and the deletion of a truncated batch shares that batch's
/// contents.
#[derive(Debug, Default)]
struct Contents {
    bytes: Box<[u8]>,
    /// The end of each row in `bytes`.
    row_ends: Box<[u32]>,
    /// The end of each row's updates; `None` if every row has one update.
    update_ends: Option<Box<[u32]>>,
    diffs: Values<Diff>,
    /// Sum of the differences.
    rows_left: Diff,
    /// Whether a difference is negative.
    deletes: bool,
    /// Indexes for keys that the table is about to get.
    prepared: Mutex<Vec<(KeySpace, LazyIndex)>>,
    orders: IndexCache<Order>,
    postings: IndexCache<Postings>,
    /// Deleted rows that scans in the order of an index have passed over, on this node.
    skipped: AtomicUsize,
    /// Rows whose count in this batch is negative at some time, because the batch deletes copies
    /// that are in other batches.
    falls: OnceLock<Box<[u32]>>,
}

/// One value per update, or the same for all.
#[derive(Clone, Debug)]
enum Values<T> {
    Same(T, usize),
    Each(Arc<[T]>),
}

impl<T: Default> Default for Values<T> {
    fn default() -> Self {
        Values::Same(T::default(), 0)
    }
}

impl<T: Copy + PartialEq> Values<T> {
    fn from_vec(values: Vec<T>) -> Values<T> {
        match values.first() {
            Some(first) if values.iter().all(|v| v == first) => Values::Same(*first, values.len()),
            _ => Values::Each(values.into()),
        }
    }

    #[inline]
    fn get(&self, index: usize) -> T {
        match self {
            Values::Same(value, _) => *value,
            Values::Each(values) => values[index],
        }
    }

    fn len(&self) -> usize {
        match self {
            Values::Same(_, len) => *len,
            Values::Each(values) => values.len(),
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Values::Same(..) => 0,
            Values::Each(values) => size_of_val(&**values),
        }
    }
}

impl Batch {
    /// Number of different rows.
    pub fn rows(&self) -> usize {
        self.contents.row_ends.len()
    }

    /// Number of updates.
    pub fn updates(&self) -> usize {
        self.times.len()
    }

    /// Memory used by the whole batch.
    pub fn heap_bytes(&self) -> usize {
        self.contents.bytes.len()
            + size_of_val(&*self.contents.row_ends)
            + self
                .contents
                .update_ends
                .as_ref()
                .map_or(0, |ends| size_of_val(&**ends))
            + self.times.heap_bytes()
            + self.contents.diffs.heap_bytes()
            + self
                .indexes
                .iter()
                .filter_map(|index| index.get())
                .map(KeyIndex::heap_bytes)
                .sum::<usize>()
            + self.contents.orders.heap_bytes(Order::heap_bytes)
            + self.contents.postings.heap_bytes(Postings::heap_bytes)
            + self.sorted.heap_bytes()
    }

    pub(super) fn orders(&self) -> &IndexCache<Order> {
        &self.contents.orders
    }

    pub(super) fn skipped(&self) -> usize {
        self.contents.skipped.load(Relaxed)
    }

    pub(super) fn add_skipped(&self, rows: usize) {
        self.contents.skipped.fetch_add(rows, Relaxed);
    }

    pub(super) fn postings(&self) -> &IndexCache<Postings> {
        &self.contents.postings
    }

    /// Builds the orders and inverted indexes that queries have used on the merged batches.
    pub(super) fn index_like(&self, layout: &Layout, merged: &[Arc<Batch>]) {
        let orders = merged.iter().map(|batch| batch.orders());
        let sort = |key: &_| Order::new(self, layout, key, &|| true);
        self.orders().build_like(orders, sort);
        let postings = merged.iter().map(|batch| batch.postings());
        let invert = |key: &_| Postings::new(self, key, &|| true);
        self.postings().build_like(postings, invert);
    }

    /// The approximate size in a snapshot: the rows and their lengths, and a time and a difference
    /// for each update.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        (self.row_bytes() + 4 * self.rows() + 10 * self.updates()) as u64
    }

    /// Packed bytes of the rows.
    pub fn row_bytes(&self) -> usize {
        self.contents.bytes.len()
    }

    pub(crate) fn time_min(&self) -> Timestamp {
        self.time_min
    }

    /// The latest time of an update; 0 if there are none.
    pub fn time_max(&self) -> Timestamp {
        self.time_max
    }

    /// The sum of all differences.
    pub(crate) fn rows_left(&self) -> Diff {
        match (self.ended.is_some(), self.negated) {
            (true, _) => 0,
            (false, true) => self.contents.rows_left.wrapping_neg(),
            (false, false) => self.contents.rows_left,
        }
    }

    pub(crate) fn removable(&self) -> usize {
        self.removable
    }

    /// Calls `f` with each row that this batch deletes from other batches at `ts`, until `f`
    /// returns false. Returns false in that case.
    pub(super) fn taken_away(&self, ts: Timestamp, mut f: impl FnMut(usize) -> bool) -> bool {
        if self.only_adds() {
            return true;
        }
        let is_taken = |row: &usize| self.count_at(*row, ts) < 0;
        if self.negated {
            return (0..self.rows()).filter(is_taken).all(f);
        }
        let falls = self.contents.falls.get_or_init(|| {
            let falls = |row: &u32| {
                let mut count: Diff = 0;
                self.stored_updates(*row as usize).any(|(_, diff)| {
                    count = count.wrapping_add(diff);
                    count < 0
                })
            };
            (0..self.rows() as u32).filter(falls).collect()
        });
        let mut taken = falls.iter().map(|row| *row as usize).filter(is_taken);
        taken.all(&mut f)
    }

    /// Whether the batch contains no deletions.
    pub fn only_adds(&self) -> bool {
        !self.negated && !self.contents.deletes
    }

    /// Row `index`.
    ///
    /// # Panics
    /// If there is no such row.
    #[inline(always)]
    pub fn row(&self, index: usize) -> RowRef<'_> {
        let start = if index == 0 {
            0
        } else {
            self.contents.row_ends[index - 1] as usize
        };
        // SAFETY: `bytes[start..end]` was copied from one row by the builder.
        unsafe {
            RowRef::from_bytes_unchecked(
                &self.contents.bytes[start..self.contents.row_ends[index] as usize],
            )
        }
    }

    #[inline]
    fn update_range(&self, row: usize) -> std::ops::Range<usize> {
        match &self.contents.update_ends {
            None => row..row + 1,
            Some(ends) => (if row == 0 { 0 } else { ends[row - 1] as usize })..ends[row] as usize,
        }
    }

    /// The updates of row `index`, by time. If the batch has ended, the last time may occur twice.
    #[inline]
    pub fn updates_of(&self, index: usize) -> impl Iterator<Item = (Timestamp, Diff)> + '_ {
        let end = |time| (time, self.count_before_end(index).wrapping_neg());
        let end = self.ended.map(end);
        self.stored_updates(index)
            .chain(end.filter(|(_, diff)| *diff != 0))
    }

    #[inline]
    fn stored_updates(&self, index: usize) -> impl Iterator<Item = (Timestamp, Diff)> + '_ {
        self.update_range(index).map(|u| {
            let diff = self.contents.diffs.get(u);
            let diff = if self.negated {
                diff.wrapping_neg()
            } else {
                diff
            };
            (self.times.get(u), diff)
        })
    }

    /// No update of row `index` is later than this.
    #[inline]
    pub(super) fn last_time_of(&self, index: usize) -> Timestamp {
        self.ended
            .unwrap_or_else(|| self.times.get(self.update_range(index).end - 1))
    }

    fn count_before_end(&self, index: usize) -> Diff {
        let diffs = self.stored_updates(index).map(|(_, diff)| diff);
        diffs.fold(0, Diff::wrapping_add)
    }

    /// Whether the batch has ended at or before `ts`.
    #[inline]
    pub fn has_ended(&self, ts: Timestamp) -> bool {
        self.ended.is_some_and(|ended| ended <= ts)
    }

    /// The same batch, but it ends at `ts`: all rows that are left are deleted then.
    pub(crate) fn ended_at(&self, ts: Timestamp) -> Batch {
        assert!(ts >= self.time_max && self.ended.is_none());
        Batch {
            contents: self.contents.clone(),
            indexes: self.indexes.clone(),
            times: self.times.clone(),
            time_min: self.time_min,
            time_max: ts,
            removable: self.removable,
            ended: Some(ts),
            negated: self.negated,
            sorted: SortedTails::default(),
        }
    }

    /// A batch that deletes at `ts` all rows that are left in this one. It is for listeners, which
    /// do not look keys up.
    pub(crate) fn taken_away_at(&self, ts: Timestamp) -> Batch {
        assert!(self.ended.is_none());
        Batch {
            contents: self.contents.clone(),
            indexes: vec![],
            times: Values::Same(ts, self.updates()),
            time_min: ts,
            time_max: ts,
            removable: 0,
            ended: None,
            negated: !self.negated,
            sorted: SortedTails::default(),
        }
    }

    /// How often row `index` occurs at `ts`, counting only this batch.
    #[inline]
    pub fn count_at(&self, index: usize, ts: Timestamp) -> Diff {
        if self.has_ended(ts) {
            return 0;
        }
        let diffs = self
            .stored_updates(index)
            .take_while(|(time, _)| *time <= ts);
        diffs.fold(0, |sum, (_, diff)| sum.wrapping_add(diff))
    }

    /// How often each row occurs at `ts`, if the count is the same for all rows.
    pub(super) fn count_of_all(&self, ts: Timestamp) -> Option<Diff> {
        match (&self.contents.update_ends, &self.contents.diffs) {
            (None, Values::Same(diff, _)) if self.time_max <= ts && self.ended.is_none() => {
                Some(if self.negated {
                    diff.wrapping_neg()
                } else {
                    *diff
                })
            }
            _ => None,
        }
    }

    /// All updates, sorted by row and time.
    pub fn iter(&self) -> impl Iterator<Item = (RowRef<'_>, Timestamp, Diff)> + '_ {
        (0..self.rows()).flat_map(move |r| {
            self.updates_of(r)
                .map(move |(time, diff)| (self.row(r), time, diff))
        })
    }

    /// Shows the updates of a range of rows. It is several times as fast as [`Batch::iter`].
    #[inline]
    pub fn for_each<'a>(
        &'a self,
        rows: std::ops::Range<usize>,
        mut see: impl FnMut(RowRef<'a>, Timestamp, Diff),
    ) {
        if self.contents.update_ends.is_none() && self.ended.is_none() && !self.negated {
            for row in rows {
                see(
                    self.row(row),
                    self.times.get(row),
                    self.contents.diffs.get(row),
                );
            }
        } else {
            for row in rows {
                self.updates_of(row)
                    .for_each(|(time, diff)| see(self.row(row), time, diff));
            }
        }
    }

    /// The number of a row.
    pub(crate) fn find_row(&self, row: RowRef<'_>) -> Option<usize> {
        let at = self.first_from(row.as_bytes());
        (at < self.rows() && self.row(at) == row).then_some(at)
    }

    /// The number of the first row that is not less than `row`.
    pub fn first_from(&self, row: &[u8]) -> usize {
        let (mut low, mut high) = (0, self.rows());
        while low < high {
            let middle = low + (high - low) / 2;
            match self.row(middle).as_bytes().cmp(row) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal | Ordering::Greater => high = middle,
            }
        }
        low
    }

    /// The numbers of the rows with this key, whose hash is `hash`. Rows that do not occur or
    /// change at `from` or later may be left out.
    #[inline]
    pub(crate) fn find_key<'a>(
        &'a self,
        space: usize,
        keys: &'a KeySpace,
        key: RowRef<'a>,
        hash: u64,
        from: Timestamp,
    ) -> impl Iterator<Item = usize> + 'a {
        self.find_in(self.index_of(space, keys), keys, key, hash, from)
    }

    /// Like [`Batch::find_key`], with the index for these keys.
    #[inline]
    pub(super) fn find_in<'a>(
        &'a self,
        index: &'a KeyIndex,
        keys: &'a KeySpace,
        key: RowRef<'a>,
        hash: u64,
        from: Timestamp,
    ) -> impl Iterator<Item = usize> + 'a {
        index
            .candidates(hash, from < self.time_max)
            .map(|row| row as usize)
            .filter(move |row| keys.is_key_of(key, self.row(*row)))
    }
}

/// An update that is to be added to a batch. Entries are ordered by row and then time.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// The row's first bytes as a big-endian number. Most comparisons need only this and not the
    /// row.
    prefix: u64,
    pub row: RowRef<'a>,
    pub time: Timestamp,
    pub diff: Diff,
}

impl<'a> Entry<'a> {
    #[inline]
    pub fn new(row: RowRef<'a>, time: Timestamp, diff: Diff) -> Entry<'a> {
        Entry {
            prefix: prefix(row),
            row,
            time,
            diff,
        }
    }

    #[inline]
    fn same_row(&self, other: &Entry<'_>) -> bool {
        self.prefix == other.prefix && self.row == other.row
    }

    #[inline]
    fn order(&self, other: &Entry<'_>) -> Ordering {
        self.prefix
            .cmp(&other.prefix)
            .then_with(|| self.row.cmp(&other.row))
            .then_with(|| self.time.cmp(&other.time))
    }
}

/// The first eight bytes of a row as a number, which sorts like them.
#[inline]
pub(crate) fn prefix(row: RowRef<'_>) -> u64 {
    let bytes = row.as_bytes();
    match bytes.first_chunk::<8>() {
        Some(eight) => u64::from_be_bytes(*eight),
        None => {
            let mut eight = [0; 8];
            eight[..bytes.len()].copy_from_slice(bytes);
            u64::from_be_bytes(eight)
        }
    }
}

/// Sorts updates, adds up those with equal row and time, and removes those with sum 0.
///
/// The sort is stable and adaptive: for concatenated sorted runs it costs about as much as merging
/// them.
pub fn consolidate(entries: &mut Vec<Entry<'_>>) {
    entries.sort_by(Entry::order);
    let mut kept = 0;
    for at in 0..entries.len() {
        let entry = entries[at];
        if kept > 0 && entries[kept - 1].time == entry.time && entries[kept - 1].same_row(&entry) {
            entries[kept - 1].diff = entries[kept - 1].diff.wrapping_add(entry.diff);
        } else {
            if kept > 0 && entries[kept - 1].diff == 0 {
                kept -= 1;
            }
            entries[kept] = entry;
            kept += 1;
        }
    }
    if kept > 0 && entries[kept - 1].diff == 0 {
        kept -= 1;
    }
    entries.truncate(kept);
}

/// Builds a batch from consolidated updates in order.
#[derive(Default)]
pub struct BatchBuilder {
    bytes: Vec<u8>,
    row_ends: Vec<u32>,
    update_ends: Vec<u32>,
    times: Vec<Timestamp>,
    diffs: Vec<Diff>,
}

impl BatchBuilder {
    pub(crate) fn with_capacity(updates: usize, bytes: usize) -> BatchBuilder {
        BatchBuilder {
            bytes: Vec::with_capacity(bytes),
            row_ends: Vec::with_capacity(updates),
            update_ends: Vec::with_capacity(updates),
            times: Vec::with_capacity(updates),
            diffs: Vec::with_capacity(updates),
        }
    }

    pub fn row_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The row pushed last.
    pub fn last_row(&self) -> Option<&[u8]> {
        let end = *self.row_ends.last()? as usize;
        let start = self
            .row_ends
            .len()
            .checked_sub(2)
            .map_or(0, |r| self.row_ends[r] as usize);
        Some(&self.bytes[start..end])
    }

    /// Updates must be added in the order of a batch: by row and then time.
    pub fn push(&mut self, row: RowRef<'_>, time: Timestamp, diff: Diff) {
        if self.last_row() == Some(row.as_bytes()) {
            *self.update_ends.last_mut().expect("a row has an end") += 1;
        } else {
            self.bytes.extend_from_slice(row.as_bytes());
            let end = u32::try_from(self.bytes.len()).expect("batches are kept below 4 GiB");
            self.row_ends.push(end);
            self.update_ends.push(self.times.len() as u32 + 1);
        }
        self.times.push(time);
        self.diffs.push(diff);
    }

    pub fn finish(self, spaces: &[KeySpace]) -> Batch {
        let batch = self.finish_plain();
        let indexes = spaces.iter().map(|space| batch.index(space)).collect();
        batch.with_indexes(indexes)
    }

    fn finish_plain(self) -> Batch {
        let many = self.update_ends.len() != self.times.len();
        let contents = Contents {
            bytes: self.bytes.into(),
            row_ends: self.row_ends.into(),
            update_ends: many.then(|| self.update_ends.into()),
            rows_left: self.diffs.iter().copied().fold(0, Diff::wrapping_add),
            deletes: self.diffs.iter().any(|diff| *diff < 0),
            diffs: Values::from_vec(self.diffs),
            prepared: Mutex::default(),
            orders: IndexCache::default(),
            postings: IndexCache::default(),
            skipped: AtomicUsize::new(0),
            falls: OnceLock::new(),
        };
        let mut batch = Batch {
            contents: Arc::new(contents),
            indexes: vec![],
            time_min: self.times.iter().copied().min().unwrap_or(0),
            time_max: self.times.iter().copied().max().unwrap_or(0),
            times: Values::from_vec(self.times),
            removable: 0,
            ended: None,
            negated: false,
            sorted: SortedTails::default(),
        };
        batch.removable = batch.count_removable();
        batch
    }

    fn of_entries(entries: &[Entry<'_>]) -> BatchBuilder {
        let bytes = entries.iter().map(|entry| entry.row.byte_len()).sum();
        let mut builder = BatchBuilder::with_capacity(entries.len(), bytes);
        for entry in entries {
            builder.push(entry.row, entry.time, entry.diff);
        }
        builder
    }
}

impl Batch {
    /// Builds a batch from consolidated entries with the same time, and their keys in each key
    /// space.
    pub fn from_entries(entries: &[Entry<'_>], keys: &[KeyList]) -> Batch {
        let batch = BatchBuilder::of_entries(entries).finish_plain();
        batch.with_indexes(keys.iter().map(KeyIndex::new).collect())
    }

    fn with_indexes(mut self, indexes: Vec<KeyIndex>) -> Batch {
        let made = indexes.into_iter().map(OnceLock::from);
        self.indexes = made.map(Arc::new).collect();
        self
    }

    /// The same updates for a shard whose keys change from `old` to `new`. Indexes that do not
    /// exist yet are made later.
    pub(super) fn with_keys(&self, old: &[KeySpace], new: &[KeySpace]) -> Batch {
        let index = |space: &KeySpace| match old.iter().position(|old| old == space) {
            Some(at) if at < self.indexes.len() => Arc::clone(&self.indexes[at]),
            Some(_) | None => self.prepared(space),
        };
        Batch {
            indexes: new.iter().map(index).collect(),
            ..self.clone()
        }
    }

    /// The index for a key that the shard does not have yet.
    pub(super) fn prepared(&self, space: &KeySpace) -> LazyIndex {
        let prepared = self.contents.prepared.lock();
        let mut prepared = prepared.unwrap_or_else(PoisonError::into_inner);
        if let Some((_, index)) = prepared.iter().find(|(of, _)| of == space) {
            return Arc::clone(index);
        }
        let index = LazyIndex::default();
        prepared.push((space.clone(), Arc::clone(&index)));
        index
    }

    /// Drops the index that was made for a key which the shard does not get.
    pub(super) fn forget_prepared(&self, space: &KeySpace) {
        let prepared = self.contents.prepared.lock();
        let mut prepared = prepared.unwrap_or_else(PoisonError::into_inner);
        prepared.retain(|(of, _)| of != space);
    }

    /// The index of a key space, which is made now if it does not exist yet.
    #[inline]
    pub(super) fn index_of(&self, space: usize, keys: &KeySpace) -> &KeyIndex {
        self.indexes[space].get_or_init(|| self.index(keys))
    }

    /// The same updates at `time`; everything else is shared. All updates must have the same time.
    pub fn at_time(&self, time: Timestamp) -> Batch {
        assert!(
            self.time_min == self.time_max,
            "all staged updates have the same time"
        );
        Batch {
            contents: self.contents.clone(),
            indexes: self.indexes.clone(),
            times: Values::Same(time, self.updates()),
            time_min: time,
            time_max: time,
            removable: self.removable,
            ended: self.ended,
            negated: self.negated,
            sorted: SortedTails::default(),
        }
    }

    /// Merges several batches. Times before `since` are replaced by `since`.
    pub(crate) fn merge<'a>(
        batches: impl Iterator<Item = &'a Batch> + Clone,
        since: Timestamp,
        spaces: &[KeySpace],
    ) -> Batch {
        let mut entries = Vec::with_capacity(batches.clone().map(Batch::updates).sum());
        for batch in batches {
            let add = |row, time, diff| entries.push(Entry::new(row, since.max(time), diff));
            batch.for_each(0..batch.rows(), add);
        }
        consolidate(&mut entries);
        BatchBuilder::of_entries(&entries).finish(spaces)
    }

    pub(super) fn index(&self, space: &KeySpace) -> KeyIndex {
        let keys = KeyList::of(space, (0..self.rows()).map(|r| self.row(r)));
        if self.removable == 0 {
            return KeyIndex::new(&keys);
        }
        KeyIndex::with_gone(&keys, |row| self.count_before_end(row) == 0)
    }

    fn count_removable(&self) -> usize {
        if self.contents.update_ends.is_none() {
            return 0;
        }
        let left = (0..self.rows())
            .filter(|row| self.count_at(*row, Timestamp::MAX) != 0)
            .count();
        self.updates() - left
    }

    /// How often rows with this key occur at the latest time, counting only this batch.
    pub(crate) fn count_key(
        &self,
        space: usize,
        keys: &KeySpace,
        key: RowRef<'_>,
        hash: u64,
    ) -> Diff {
        self.find_key(space, keys, key, hash, Timestamp::MAX)
            .fold(0, |sum, row| {
                sum.wrapping_add(self.count_at(row, Timestamp::MAX))
            })
    }
}

/// The hash of a key given as a row.
pub fn hash_row_key(key: RowRef<'_>) -> u64 {
    hash_key(key.as_bytes())
}
