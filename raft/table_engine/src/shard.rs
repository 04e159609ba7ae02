//! Shards: the durable contents of tables.
//!
//! A shard is a log-structured merge tree of immutable batches. Its content at `ts` is the sum of
//! all updates with times up to `ts`. How the updates are divided into batches differs between
//! nodes, so nothing that `apply` decides, hashes or returns may depend on it.
//!
//! The methods that read rows here see only the batches. [`Shard::table`] also sees the parts.

mod batch;
mod changes;
mod column_changes;
mod covering;
mod cursor;
mod forest;
mod index;
mod index_cache;
mod keys;
mod layout;
mod merge;
mod order;
mod overlay;
mod pieces;
mod postings;
mod rekey;
mod staged;
mod stored;
mod terms;
mod thresholds;
mod tree_key;

use std::sync::Arc;

use repr::{Diff, Row, RowPacker, RowRef, ShardId, Timestamp};

pub use batch::Batch;
pub use batch::{BatchBuilder, Entry, consolidate, hash_row_key};
pub(crate) use column_changes::ColumnDifference;
pub(crate) use covering::{Covering, CoveringBuffers};
pub use cursor::Cursor;
pub use cursor::Place;
pub use forest::{Forest, Tree};
pub use keys::KeyList;
pub use keys::KeySpace;
pub use layout::Layout;
pub use merge::BATCH_BYTES_MAX;
pub use merge::{MergeDone, MergeJob};
pub(crate) use order::Ordered;
pub use order::{KeepRunning, Range};
pub use overlay::RebaseError;
pub(crate) use pieces::BatchPieces;
pub(crate) use postings::InvertedBatches;
pub use rekey::Uniqueness;
pub use stored::{Seal, StoreHandle, Stored, StoredHeader};
#[cfg(test)]
pub(crate) use terms::OVERSIZED;
pub use terms::Search;
pub(crate) use terms::{SearchTerms, Term, TermRange, Terms};
pub use thresholds::Thresholds;
pub(crate) use tree_key::{
    AFTER_ALL_VALUES, EntryBuffers, KeyBuffers, Projection, ROW_KEY_BYTES_MAX, encode_values,
};
pub use tree_key::{RowSplits, TreeKey};

/// Counted for each row in addition to its packed bytes.
pub const ROW_OVERHEAD_BYTES: u64 = 32;

/// One durable collection. Clones share the batches.
#[derive(Clone, Debug)]
pub struct Shard {
    pub id: ShardId,
    /// Number of columns of the table.
    pub(crate) arity: usize,
    /// Which columns a stored row may lack.
    pub(crate) layout: Layout,
    pub(crate) spaces: Arc<[KeySpace]>,
    /// The timestamp at which the shard was created. It cannot be read at earlier times.
    pub(crate) created: Timestamp,
    /// In order of arrival. Batches that have ended come first.
    pub(crate) batches: Vec<Arc<Batch>>,
    /// Number of leading batches that wait for a flush.
    pub(crate) sealed: usize,
    pub(crate) stored: Option<Arc<Stored>>,
    pub(crate) last_write: Timestamp,
    /// Number of rows at the latest time, duplicates included.
    pub(crate) rows: u64,
    /// Packed bytes of those rows.
    pub bytes: u64,
    /// Sum of the hashes of those rows.
    pub(crate) content: u64,
    /// Set only in a private copy to which its transaction has written.
    pub(crate) base: Option<overlay::CommittedBase>,
    pub(crate) thresholds: &'static Thresholds,
}

impl Shard {
    pub fn new(
        id: ShardId,
        arity: usize,
        spaces: Arc<[KeySpace]>,
        created: Timestamp,
        thresholds: &'static Thresholds,
    ) -> Shard {
        Shard {
            id,
            arity,
            layout: Layout::default(),
            spaces,
            created,
            batches: vec![],
            sealed: 0,
            stored: None,
            last_write: created,
            rows: 0,
            bytes: 0,
            content: 0,
            base: None,
            thresholds,
        }
    }

    pub fn id(&self) -> ShardId {
        self.id
    }

    /// The timestamp of the entry that created the shard.
    pub fn created(&self) -> Timestamp {
        self.created
    }

    /// The timestamp of the last commit that touched the shard (its creation counts).
    pub fn last_write(&self) -> Timestamp {
        self.last_write
    }

    /// Number of rows at the latest time, duplicates included.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Packed bytes of the rows at the latest time.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Number of columns of the table.
    pub fn arity(&self) -> usize {
        self.arity
    }

    /// Sum of the [hashes](row_hash) of the rows at the latest time.
    pub fn content(&self) -> u64 {
        self.content
    }

    /// Sets the totals, which the writer computes: adding updates does not change them.
    pub fn set_totals(&mut self, rows: u64, bytes: u64, content: u64) {
        (self.rows, self.bytes, self.content) = (rows, bytes, content);
    }

    pub fn set_last_write(&mut self, ts: Timestamp) {
        self.last_write = ts;
    }

    /// The size that the rows count towards the limit on stored bytes.
    pub fn stored_bytes(&self) -> u64 {
        self.bytes + self.rows * ROW_OVERHEAD_BYTES
    }

    /// Memory used by the batches, including history and indexes. Differs between nodes.
    pub fn heap_bytes(&self) -> usize {
        let earlier = self.earlier().iter().map(|(_, shard)| shard.heap_bytes());
        self.batches
            .iter()
            .map(|batch| batch.heap_bytes())
            .chain(earlier)
            .sum()
    }

    /// The approximate size of all updates in a snapshot. Differs between nodes.
    pub fn snapshot_bytes(&self) -> u64 {
        let batches = self.batches.iter();
        let earlier = self
            .earlier()
            .iter()
            .map(|(_, shard)| shard.snapshot_bytes());
        batches
            .map(|batch| batch.snapshot_bytes())
            .chain(earlier)
            .sum()
    }

    /// One per PRIMARY KEY or UNIQUE constraint of the table, in order.
    pub fn key_spaces(&self) -> &[KeySpace] {
        &self.spaces
    }

    /// The batches contain all updates if the shard [is in memory](Shard::is_in_memory). Their
    /// division differs between nodes. Times before the shard's since may have been replaced by
    /// since.
    pub fn batches(&self) -> &[Arc<Batch>] {
        &self.batches
    }

    /// The rows at `ts`, sorted by their stored bytes. The caller has checked that `ts` is
    /// readable.
    pub(crate) fn cursor(&self, ts: Timestamp) -> SnapshotCursor {
        let visible = self
            .batches
            .iter()
            .filter(|batch| batch.time_min() <= ts && !batch.has_ended(ts))
            .cloned();
        SnapshotCursor {
            cursor: Cursor::new(visible),
            ts,
            layout: self.layout.clone(),
            buffer: RowPacker::new(),
        }
    }

    /// The rows at `ts`, starting with the first row whose stored bytes are not less than
    /// `first`.
    pub fn cursor_from(&self, ts: Timestamp, first: RowRef<'_>) -> SnapshotCursor {
        let mut from = self.cursor(ts);
        from.cursor.seek(first.as_bytes());
        from
    }

    /// How the rows are stored.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Whether the row can be written to the shard, stored or whole.
    pub fn accepts(&self, row: RowRef<'_>) -> bool {
        self.layout.accepts(row.arity(), self.arity)
    }

    /// Whether `row` can be a stored row of the shard.
    pub fn fits(&self, row: RowRef<'_>) -> bool {
        self.layout.fits(row.arity(), self.arity)
    }

    /// Calls `f` with each row at `ts` and its multiplicity, sorted by the rows' stored bytes.
    pub fn for_each(&self, ts: Timestamp, mut f: impl FnMut(RowRef<'_>, Diff)) {
        let mut cursor = self.cursor(ts);
        while let Some((row, diff)) = cursor.next() {
            f(row, diff);
        }
    }

    /// The updates in the batches with times after `after`, sorted by row and time. The rows are as
    /// stored.
    pub fn updates_after(&self, after: Timestamp) -> Vec<(Row, Timestamp, Diff)> {
        let mut cursor = Cursor::new(self.batches_after(after).cloned());
        let (mut out, mut updates) = (vec![], vec![]);
        while let Some(row) = cursor.next_updates(0, &mut updates) {
            out.extend(
                updates
                    .iter()
                    .filter(|(time, _)| *time > after)
                    .map(|(time, diff)| (row.to_row(), *time, *diff)),
            );
        }
        out
    }

    /// Calls `f` with a sample of about `rows` rows at `ts`, taken from all parts of the shard.
    pub(crate) fn sample(&self, ts: Timestamp, rows: usize, mut f: impl FnMut(RowRef<'_>, Diff)) {
        let visible = |batch: &&Arc<Batch>| batch.time_min() <= ts && !batch.has_ended(ts);
        let all: usize = self.batches.iter().filter(visible).map(|b| b.rows()).sum();
        let every = all.div_ceil(rows.max(1)).max(1);
        // Starting with the first row would always sample the first batch, however small it is.
        let (mut next, mut buffer) = (every / 2, RowPacker::new());
        for batch in self.batches.iter().filter(visible) {
            while next < batch.rows() {
                let diff = batch.count_at(next, ts);
                if diff > 0 {
                    f(self.layout.whole(batch.row(next), &mut buffer), diff);
                }
                next += every;
            }
            next -= batch.rows();
        }
    }

    /// Calls `f` with each row that has this key at `ts`. `key` is canonical, with columns in the
    /// order of the constraint.
    pub fn lookup(
        &self,
        space: usize,
        key: RowRef<'_>,
        ts: Timestamp,
        mut f: impl FnMut(RowRef<'_>, Diff),
    ) {
        let mut buffer = RowPacker::new();
        self.lookup_stored(space, key, ts, |row, diff| {
            f(self.layout.whole(row, &mut buffer), diff)
        });
    }

    pub(crate) fn lookup_stored(
        &self,
        space: usize,
        key: RowRef<'_>,
        ts: Timestamp,
        mut f: impl FnMut(RowRef<'_>, Diff),
    ) {
        let Some(keys) = self.spaces.get(space) else {
            return;
        };
        let hash = hash_row_key(key);
        let mut found: Vec<(RowRef<'_>, Diff)> = vec![];
        let visible = |batch: &&Arc<Batch>| batch.time_min() <= ts && !batch.has_ended(ts);
        for batch in self.batches.iter().filter(visible) {
            for row in batch.find_key(space, keys, key, hash, ts) {
                let diff = batch.count_at(row, ts);
                found.extend((diff != 0).then(|| (batch.row(row), diff)));
            }
        }
        if found.len() > 1 {
            parts::consolidate(&mut found);
        }
        found.into_iter().for_each(|(row, diff)| f(row, diff));
    }

    /// How often a stored row occurs at the latest time.
    pub fn count_row(&self, row: RowRef<'_>) -> Diff {
        let key = self
            .spaces
            .iter()
            .enumerate()
            .find_map(|(i, space)| Some((i, space, space.key(row)?)));
        let hash = key.as_ref().map_or(0, |(.., key)| key.hash64());
        let in_batch = |batch: &Batch| match &key {
            Some((i, space, key)) => {
                let mut same = batch
                    .find_key(*i, space, key.as_ref(), hash, Timestamp::MAX)
                    .filter(|r| batch.row(*r) == row);
                same.next()
            }
            None => batch.find_row(row),
        };
        let counts = self
            .live()
            .iter()
            .filter_map(|batch| Some(batch.count_at(in_batch(batch)?, Timestamp::MAX)));
        counts.fold(0, Diff::wrapping_add)
    }

    /// Whether a row has this key at the latest time.
    pub fn has_key(&self, space: u32, key: &Row) -> bool {
        let space = space as usize;
        space < self.spaces.len() && self.count_key(space, key.as_ref(), key.hash64()) > 0
    }

    /// How many rows have a key at the latest time.
    pub fn count_key(&self, space: usize, key: RowRef<'_>, hash: u64) -> Diff {
        let keys = &self.spaces[space];
        let counts = self
            .live()
            .iter()
            .map(|batch| batch.count_key(space, keys, key, hash));
        counts.fold(0, Diff::wrapping_add)
    }

    /// Whether rows with this key were inserted or deleted after `since`. Changes that cancel out
    /// at one timestamp do not count, even if they are in different batches.
    pub fn key_changed(&self, space: usize, key: RowRef<'_>, since: Timestamp) -> bool {
        let Some(keys) = self.spaces.get(space) else {
            return true;
        };
        let hash = hash_row_key(key);
        let mut entries: Vec<Entry<'_>> = vec![];
        for batch in self.batches_after(since) {
            for r in batch.find_key(space, keys, key, hash, since) {
                let late = batch.updates_of(r).filter(|(time, _)| *time > since);
                entries.extend(late.map(|(time, diff)| Entry::new(batch.row(r), time, diff)));
            }
        }
        consolidate(&mut entries);
        !entries.is_empty()
    }

    /// Adds a commit's updates.
    pub fn push(&mut self, batch: Arc<Batch>, since: Timestamp) {
        if batch.updates() > 0 {
            self.batches.push(batch);
            self.merge_young(since);
        }
    }

    /// Adds batches without merging them.
    pub fn append(&mut self, batches: impl IntoIterator<Item = Arc<Batch>>) {
        self.batches.extend(batches);
    }

    /// The batches that have rows at the latest time.
    pub fn live(&self) -> &[Arc<Batch>] {
        &self.batches[self.ended()..]
    }

    /// Number of batches that have ended.
    pub(crate) fn ended(&self) -> usize {
        let ended = |batch: &Arc<Batch>| batch.has_ended(Timestamp::MAX);
        self.batches.partition_point(ended)
    }

    /// An empty shard with the same definition.
    pub fn without_rows(&self) -> Shard {
        Shard {
            layout: self.layout.clone(),
            ..Shard::new(
                self.id,
                self.arity,
                self.spaces.clone(),
                self.created,
                self.thresholds,
            )
        }
    }

    /// Truncates the shard at `ts` without reading its rows. Returns the deletions for listeners:
    /// one batch for each batch that ended.
    pub fn clear(&mut self, ts: Timestamp) -> Vec<Arc<Batch>> {
        let first = self.ended();
        let live = &mut self.batches[first..];
        let gone = live
            .iter()
            .map(|batch| Arc::new(batch.taken_away_at(ts)))
            .collect();
        for batch in live {
            *batch = Arc::new(batch.ended_at(ts));
        }
        gone
    }
}

/// The rows of a shard at one time.
pub struct SnapshotCursor {
    cursor: Cursor,
    ts: Timestamp,
    layout: Layout,
    buffer: RowPacker,
}

impl SnapshotCursor {
    /// The next row and its multiplicity. This is not an `Iterator`, because the row is borrowed
    /// from the cursor.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Option<(RowRef<'_>, Diff)> {
        let (row, diff) = self.cursor.next_at(self.ts)?;
        Some((self.layout.whole(row, &mut self.buffer), diff))
    }

    /// Like [`SnapshotCursor::next`], but the row is as it is stored.
    pub fn next_stored(&mut self) -> Option<(RowRef<'_>, Diff)> {
        self.cursor.next_at(self.ts)
    }
}

/// What one row contributes to a shard's content hash.
pub fn row_hash(shard: ShardId, row: RowRef<'_>) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(row.as_bytes(), shard.0)
}
