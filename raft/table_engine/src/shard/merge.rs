//! When batches are merged, and how merges run outside of apply.
//!
//! Batches are stored in order of arrival. The newest ones are small and are merged within apply,
//! which takes a bounded time. The other batches are *settled*: only a [`MergeJob`] replaces them.
//! The job runs on another thread on shared, immutable batches, and its result is installed later.
//! A merge replaces times before the shard's since by since, and changes nothing that can be read.
//!
//! Merging batches that only add rows removes nothing, and just makes them fewer. So those wait
//! until there are [`TIER_BATCHES`] of a similar size, and a growing table is copied less often.
//!
//! The number of batches matters to lookups, which search each, and hardly to scans. Nothing
//! is looked up in a table that has no keys, no deletions and no index that queries use. Its
//! batches settle sooner and wait for [`Thresholds::wide_tier_batches`], which halves the copies of
//! a row. The first deletion or use of an index brings the narrow tiers back.
//!
//! Batches that have ended, because the table was truncated, are not merged with others. They are
//! removed as soon as no one can read that far back. Sealed batches are left to their flush.

use std::sync::Arc;

use repr::{ShardId, Timestamp};

use super::batch::{Batch, BatchBuilder};
use super::keys::KeySpace;
use super::{Cursor, Layout, Shard, Thresholds};
use catalog::session::Session;

/// Batches with at least this many bytes of rows are settled, however few updates they have.
const SETTLED_BYTES: usize = 4 << 20;
/// Replaces [`SETTLED_BYTES`] for a shard without keys and deletions. This is half a chunk of a
/// staged transaction, so that apply does not copy chunks again.
const SETTLED_APPENDED_BYTES: usize = 128 << 10;
/// Maximum number of bytes of rows in one batch; offsets have 32 bits.
pub const BATCH_BYTES_MAX: usize = 3 << 30;
/// Number of insert-only batches that are merged together.
const TIER_BATCHES: usize = 4;
/// A single batch is rewritten if at least one in this many of its updates can be removed.
const REMOVABLE_FRACTION: usize = 4;

/// A merge to run outside of apply.
#[derive(Debug)]
pub struct MergeJob {
    /// The session that staged these updates; `None` for the shard's own updates.
    staged_by: Option<Session>,
    shard: ShardId,
    inputs: Vec<Arc<Batch>>,
    since: Timestamp,
    layout: Layout,
    spaces: Arc<[KeySpace]>,
    thresholds: &'static Thresholds,
}

/// A completed merge.
#[derive(Debug)]
pub struct MergeDone {
    pub staged_by: Option<Session>,
    pub shard: ShardId,
    pub(crate) inputs: Vec<Arc<Batch>>,
    pub(crate) output: Vec<Arc<Batch>>,
    since: Timestamp,
}

impl MergeJob {
    pub fn shard(&self) -> ShardId {
        self.shard
    }

    /// The same merge, for updates that a session has staged for the shard.
    pub fn of_stage(self, session: Session) -> MergeJob {
        MergeJob {
            staged_by: Some(session),
            ..self
        }
    }

    /// Number of updates to merge.
    pub fn updates(&self) -> usize {
        let inputs = self.inputs.iter();
        let left = inputs.filter(|batch| !batch.has_ended(self.since));
        left.map(|batch| batch.updates()).sum()
    }

    /// Runs the merge, which takes about 100 ns per update.
    pub fn run(self) -> MergeDone {
        let inputs = self.inputs.iter();
        let left = inputs.filter(|batch| !batch.has_ended(self.since));
        let bytes: usize = left.clone().map(|batch| batch.row_bytes()).sum();
        let mut output = if bytes > self.thresholds.merge_bytes_max {
            self.merge_row_by_row(BatchBuilder::default(), self.thresholds.merge_bytes_max / 3)
        } else if left.clone().all(|batch| batch.only_adds()) {
            // Nothing cancels out, so the size of the result is known.
            let builder = BatchBuilder::with_capacity(self.updates(), bytes);
            self.merge_row_by_row(builder, usize::MAX)
        } else {
            let left = left.map(|batch| &**batch);
            vec![Batch::merge(left, self.since, &self.spaces)]
        };
        output.retain(|batch| batch.updates() > 0);
        for batch in &output {
            batch.index_like(&self.layout, &self.inputs);
        }
        MergeDone {
            staged_by: self.staged_by,
            shard: self.shard,
            inputs: self.inputs,
            output: output.into_iter().map(Arc::new).collect(),
            since: self.since,
        }
    }

    /// Reads each row once and needs memory only for the result, which is divided into batches of
    /// `batch_bytes`.
    fn merge_row_by_row(&self, mut builder: BatchBuilder, batch_bytes: usize) -> Vec<Batch> {
        let inputs = self.inputs.iter();
        let left = inputs.filter(|batch| !batch.has_ended(self.since));
        let mut cursor = Cursor::new(left.cloned());
        let mut merged = vec![];
        let mut updates = vec![];
        while let Some(row) = cursor.next_updates(self.since, &mut updates) {
            for (time, diff) in &updates {
                builder.push(row, *time, *diff);
            }
            if builder.row_bytes() >= batch_bytes {
                merged.push(std::mem::take(&mut builder).finish(&self.spaces));
            }
        }
        merged.push(builder.finish(&self.spaces));
        merged
    }
}

impl Shard {
    fn mergeable(&self) -> &[Arc<Batch>] {
        &self.batches[self.frozen()..]
    }

    /// Whether writes have searched no batch: there are no keys to check and no deleted rows.
    fn is_appended_to(&self) -> bool {
        self.spaces.is_empty() && self.mergeable().iter().all(|batch| batch.only_adds())
    }

    /// The test for whether a batch of this shard is settled.
    fn settled_test(&self) -> impl Fn(&Batch) -> bool + Copy + use<> {
        let bytes = if self.is_appended_to() {
            SETTLED_APPENDED_BYTES
        } else {
            SETTLED_BYTES
        };
        let updates = self.thresholds.settled_updates;
        move |batch: &Batch| batch.updates() >= updates || batch.row_bytes() >= bytes
    }

    /// Merges the newest batches with the one before them, as long as that has at most twice as
    /// many updates.
    pub(super) fn merge_young(&mut self, since: Timestamp) {
        let Some(last) = self.batches.last() else {
            return;
        };
        let is_settled = self.settled_test();
        if is_settled(last) {
            return;
        }
        let ended = self.frozen();
        if ended == self.batches.len() {
            return;
        }
        let (mut total, mut bytes) = (last.updates(), last.row_bytes());
        let mut first = self.batches.len() - 1;
        let floor = ended.max(self.base.as_ref().map_or(0, |base| base.batches));
        while first > floor && total < self.thresholds.settled_updates && bytes < SETTLED_BYTES {
            let before = &self.batches[first - 1];
            if is_settled(before) || before.updates() > 2 * total {
                break;
            }
            total += before.updates();
            bytes += before.row_bytes();
            first -= 1;
        }
        if first + 1 < self.batches.len() {
            let merged = Batch::merge(
                self.batches[first..].iter().map(|batch| &**batch),
                since,
                &self.spaces,
            );
            self.batches.truncate(first);
            self.batches
                .extend((merged.updates() > 0).then(|| Arc::new(merged)));
        }
    }

    /// The next merge to run outside of apply.
    pub fn merge_job(&self, since: Timestamp) -> Option<MergeJob> {
        let range = self
            .forgotten(since)
            .or_else(|| self.full_tier())
            .or_else(|| self.crowded())
            .or_else(|| self.worn(since))
            .or_else(|| self.cancelled(since))
            .or_else(|| self.skipped(since))?;
        assert!(!range.is_empty(), "a merge has at least one input");
        Some(MergeJob {
            staged_by: None,
            shard: self.id,
            inputs: self.batches[range].to_vec(),
            since,
            layout: self.layout.clone(),
            spaces: self.spaces.clone(),
            thresholds: self.thresholds,
        })
    }

    /// Batches that ended when the table was truncated, once no one can read them any more.
    fn forgotten(&self, since: Timestamp) -> Option<std::ops::Range<usize>> {
        let forgotten = self.batches.partition_point(|b| b.has_ended(since));
        (forgotten > 0 && self.sealed == 0).then_some(0..forgotten)
    }

    /// The live batches up to the newest settled one.
    fn settled(&self) -> Option<std::ops::Range<usize>> {
        let is_settled = self.settled_test();
        let last = self
            .mergeable()
            .iter()
            .rposition(|batch| is_settled(batch))?;
        Some(self.frozen()..self.frozen() + last + 1)
    }

    /// Adjacent settled batches that only add rows, of which the oldest has at most twice as many
    /// updates as the newest. Batches of a similar size before them are included: left in front of
    /// the larger result, they would soon have it copied again.
    fn full_tier(&self) -> Option<std::ops::Range<usize>> {
        let settled = self.settled()?;
        let is_unindexed = |b: &Arc<Batch>| b.orders().is_empty() && b.postings().is_empty();
        let width = if self.is_appended_to() && self.mergeable().iter().all(is_unindexed) {
            self.thresholds.wide_tier_batches
        } else {
            TIER_BATCHES
        };
        let can_merge = |tier: &[Arc<Batch>]| {
            let bytes: usize = tier.iter().map(|batch| batch.row_bytes()).sum();
            tier.iter().all(|batch| batch.only_adds()) && bytes <= self.thresholds.merge_bytes_max
        };
        let is_full = |tier: &[Arc<Batch>]| {
            tier[0].updates() <= 2 * tier[width - 1].updates() && can_merge(tier)
        };
        let mut tiers = self.batches[settled.clone()].windows(width);
        let mut first = settled.start + tiers.position(is_full)?;
        let end = first + width;
        let newest = self.batches[end - 1].updates();
        while first > settled.start
            && self.batches[first - 1].updates() <= 2 * newest
            && can_merge(&self.batches[first - 1..end])
        {
            first -= 1;
        }
        Some(first..end)
    }

    /// Two adjacent settled batches of which the older has at most twice as many updates as the
    /// newer, and all batches before them that fit by the same rule. The newest batches are left to
    /// [`Shard::full_tier`] as far as they only add rows.
    fn crowded(&self) -> Option<std::ops::Range<usize>> {
        let (ended, settled) = (self.frozen(), self.settled()?.end);
        let only_add = |from: usize| self.batches[from..settled].iter().all(|b| b.only_adds());
        let size = |at: usize| self.batches[at].updates();
        let fits = |at: usize, total: usize, bytes: usize| {
            size(at) <= 2 * total
                && self.batches[at].row_bytes() + bytes <= self.thresholds.merge_bytes_max
        };
        let bytes = |at: usize| self.batches[at].row_bytes();
        let last = (ended + 1..settled)
            .rev()
            .find(|at| !only_add(at - 1) && fits(at - 1, size(*at), bytes(*at)))?;
        let (mut first, mut total, mut total_bytes) = (last, size(last), bytes(last));
        while first > ended && fits(first - 1, total, total_bytes) {
            first -= 1;
            total += size(first);
            total_bytes += bytes(first);
        }
        Some(first..last + 1)
    }

    /// A settled batch that consists to a large part of history that no one can read any more.
    fn worn(&self, since: Timestamp) -> Option<std::ops::Range<usize>> {
        let is_settled = self.settled_test();
        let worn = |batch: &Batch| {
            is_settled(batch)
                && batch.removable() * REMOVABLE_FRACTION >= batch.updates()
                && batch.time_max() <= since
        };
        let at = self.frozen() + self.mergeable().iter().position(|batch| worn(batch))?;
        Some(at..at + 1)
    }

    /// The oldest batches, if they are too large in total for the other rules and at least half of
    /// their content cancels out, because a large part of the table was deleted or changed.
    fn cancelled(&self, since: Timestamp) -> Option<std::ops::Range<usize>> {
        // Staged updates (`since` is 0) delete rows of other batches, so they do not cancel out
        // here.
        if since == 0 {
            return None;
        }
        let is_settled = self.settled_test();
        let is_old = |batch: &&Arc<Batch>| is_settled(batch) && batch.time_max() <= since;
        let old = self.mergeable().iter().take_while(is_old);
        let updates: usize = old.clone().map(|batch| batch.updates()).sum();
        let left: i64 = old.clone().map(|batch| batch.rows_left()).sum();
        let half_is_left =
            updates < 2 * usize::try_from(left).unwrap_or(0) + self.thresholds.settled_updates;
        let count = old.count();
        (count > 1 && !half_is_left).then(|| self.frozen()..self.frozen() + count)
    }

    /// The batches whose history no one can read, once scans have passed over as many deleted rows as
    /// the batches have updates. The merge then costs about what those scans have wasted. This
    /// happens to a queue, whose oldest rows are deleted and whose first row is read.
    fn skipped(&self, since: Timestamp) -> Option<std::ops::Range<usize>> {
        let is_old = |batch: &&Arc<Batch>| batch.time_max() <= since;
        let old = self.mergeable().iter().take_while(is_old);
        let skipped: usize = old.clone().map(|batch| batch.skipped()).sum();
        let updates: usize = old.clone().map(|batch| batch.updates()).sum();
        let has_deletions = old.clone().any(|batch| !batch.only_adds());
        (has_deletions && skipped >= updates).then(|| self.frozen()..self.frozen() + old.count())
    }

    /// Replaces the inputs of a merge with its result. Returns false if the inputs no longer exist.
    /// If the result is small, it is merged with the newest batches: without another write, nothing
    /// else would notice that they cancel out.
    pub fn install(&mut self, done: &MergeDone) -> bool {
        let is_input = |at: usize| {
            (0..done.inputs.len()).all(|i| {
                self.batches
                    .get(at + i)
                    .is_some_and(|b| Arc::ptr_eq(b, &done.inputs[i]))
            })
        };
        let Some(at) = (self.sealed..self.batches.len()).find(|at| is_input(*at)) else {
            return false;
        };
        let output = done.output.iter().cloned();
        self.batches.splice(at..at + done.inputs.len(), output);
        self.merge_young(done.since);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound::Unbounded;

    use repr::{Datum, Diff, Row};

    use super::*;
    use crate::shard::TreeKey;

    const WIDE_TIER_BATCHES: usize = Thresholds::SMALL.wide_tier_batches;

    /// A shard without keys.
    fn shard() -> Shard {
        Shard::new(ShardId(1), 1, [].into(), 0, &Thresholds::SMALL)
    }

    fn push(shard: &mut Shard, mut updates: Vec<(Row, Diff)>) {
        updates.sort();
        let mut builder = BatchBuilder::default();
        for (row, diff) in &updates {
            builder.push(row.as_ref(), 1, *diff);
        }
        shard.push(Arc::new(builder.finish(&[])), 1);
    }

    /// Pushes batches with so many rows, of which the first occurs twice.
    fn append(shard: &mut Shard, sizes: &[i32]) {
        let update = |i| (Row::pack_slice(&[Datum::Int32(i)]), 1 + Diff::from(i == 0));
        for size in sizes {
            push(shard, (0..*size).map(update).collect());
        }
    }

    fn next_inputs(shard: &Shard) -> usize {
        shard.merge_job(1).map_or(0, |job| job.inputs.len())
    }

    #[test]
    fn tiers_are_wide_until_rows_are_looked_up() {
        let waiting = || {
            let mut shard = shard();
            append(&mut shard, &[16; WIDE_TIER_BATCHES - 1]);
            assert_eq!(next_inputs(&shard), 0);
            shard
        };
        let indexed = waiting();
        indexed.table().ordered(&[0], 1, &|| true).unwrap();
        assert_eq!(next_inputs(&indexed), TIER_BATCHES);

        let mut deleted = waiting();
        let deletion = (Row::pack_slice(&[Datum::Int32(3)]), -1);
        push(&mut deleted, vec![deletion]);
        assert_eq!(next_inputs(&deleted), TIER_BATCHES);

        let mut full = waiting();
        append(&mut full, &[16]);
        assert!(full.install(&full.merge_job(1).unwrap().run()));
        let [merged] = &full.batches[..] else {
            panic!("{} batches", full.batches.len());
        };
        let copies: Diff = merged.iter().map(|(_, _, diff)| diff).sum();
        assert_eq!(
            (merged.rows(), copies),
            (16, 17 * WIDE_TIER_BATCHES as Diff)
        );
    }

    #[test]
    fn deleted_rows_are_merged_away_once_scans_keep_passing_them() {
        let row = |i| Row::pack_slice(&[Datum::Int32(i)]);
        let mut queue = shard();
        push(&mut queue, (0..1000).map(|i| (row(i), 1)).collect());
        push(&mut queue, (0..100).map(|i| (row(i), -1)).collect());
        let read_first = |queue: &Shard| {
            let key = TreeKey::ordered_by(&[0], &queue.layout);
            let (ordered, mut first) = (queue.ordered(&key, 1, &|| true).unwrap(), None);
            ordered.scan(&(Unbounded, Unbounded), false, &|| true, |row, _| {
                first = Some(row.to_row());
                false
            });
            assert_eq!(first, Some(row(100)));
        };
        for _ in 0..11 {
            assert_eq!(next_inputs(&queue), 0);
            read_first(&queue);
        }
        assert!(queue.install(&queue.merge_job(1).unwrap().run()));
        read_first(&queue);
        let total = |of: fn(&Batch) -> usize| queue.batches.iter().map(|b| of(b)).sum::<usize>();
        assert_eq!((total(Batch::rows), total(Batch::skipped)), (900, 0));
    }

    #[test]
    fn a_tier_leaves_no_small_batch_in_front_of_it() {
        let mut shard = shard();
        append(&mut shard, &[40]);
        append(&mut shard, &[16; WIDE_TIER_BATCHES - 1]);
        // The remainder of a transaction is too small to end a tier.
        append(&mut shard, &[2, 16]);
        assert_eq!(next_inputs(&shard), WIDE_TIER_BATCHES + 1);
    }

    #[test]
    fn apply_copies_no_appended_chunk_unless_it_is_deleted() {
        let chunk = |letter: &str, diff| {
            let text = letter.repeat(SETTLED_APPENDED_BYTES);
            vec![(Row::pack_slice(&[Datum::String(&text)]), diff)]
        };
        let mut shard = shard();
        push(&mut shard, chunk("a", 1));
        push(&mut shard, chunk("b", 1));
        assert_eq!(shard.batches.len(), 2);
        push(&mut shard, chunk("a", -1));
        push(&mut shard, chunk("b", -1));
        assert_eq!(shard.batches.len(), 0);
    }
}
