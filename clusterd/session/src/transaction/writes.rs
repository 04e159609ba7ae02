//! The rows that a transaction has written and not committed yet.

mod load;

use super::Transaction;
use super::claims::Claim;
use crate::adapter::read_point::ReadPoint;
use load::LoadState;
use plan::memory::{Pool, Reservation};
use repr::error::Result;
use repr::{Diff, Row, ShardId, byte_prefix};
use state::State;
use state::command::Write;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Unapplied rows are copied for the scratch state in steps of about this size.
const STEP_BYTES: usize = 16 << 20;

/// Estimated overhead of a row in addition to its bytes.
pub const ROW_BYTES: usize = 16;

/// An empty update. It separates a deleted row from an inserted one, so that the two do not look
/// like an UPDATE.
pub fn gap() -> (Row, Diff) {
    (Row::empty(), 0)
}

pub type WritesByShard = BTreeMap<ShardId, ShardWrites>;

/// Pending changes of one shard.
#[derive(Clone, Debug, Default)]
pub struct ShardWrites {
    pub truncate: bool,
    /// Updates that are in parts.
    pub loads: Vec<table_engine::shard::Forest>,
    pub updates: Vec<(Row, Diff)>,
    /// The number of `updates`, at their end, that the scratch state lacks: see
    /// `executor::transaction::unapplied`.
    pub unapplied: usize,
}

impl ShardWrites {
    pub fn into_write(self, shard: ShardId) -> Write {
        assert!(self.loads.is_empty(), "loads are taken first");
        Write {
            shard,
            updates: consolidate(self.updates),
            truncate: self.truncate,
        }
    }

    fn next_unapplied(&mut self) -> Option<Vec<(Row, Diff)>> {
        let from = self.updates.len() - self.unapplied;
        let rest = &mut self.updates[from..];
        let mut bytes = 0;
        let last = rest.iter().position(|(row, _)| {
            bytes += row.byte_len() + ROW_BYTES;
            bytes >= STEP_BYTES
        });
        let count = last.map_or(rest.len(), |last| last + 1);
        // Sorted once, for both the scratch state and the commit.
        sort_by_row(&mut rest[..count]);
        self.unapplied -= count;
        (count > 0).then(|| rest[..count].to_vec())
    }
}

#[derive(Default)]
pub struct Writes {
    /// Each savepoint keeps the writes before it.
    by_shard: WritesByShard,
    bytes: usize,
    claims: Vec<Claim>,
    /// Set by the transaction's first load.
    loads: Option<LoadState>,
    /// The memory of the writes, the scratch state and the savepoints.
    memory: Option<Reservation>,
}

/// The extent of the writes at one moment, so that later ones can be taken back.
pub(super) struct WritesMark {
    tables: Vec<TableLengths>,
    bytes: usize,
}

/// The lengths of the lists in [`ShardWrites`].
struct TableLengths {
    shard: ShardId,
    updates: usize,
    unapplied: usize,
    loads: usize,
}

impl Writes {
    pub(super) fn copy_for_retry(&self) -> Writes {
        Writes {
            by_shard: self.by_shard.clone(),
            bytes: self.bytes,
            claims: self.claims.clone(),
            loads: self.loads.clone(),
            memory: None,
        }
    }

    /// The writes since the newest savepoint.
    pub fn by_shard(&self) -> &WritesByShard {
        &self.by_shard
    }

    /// The size of all writes that are in memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Copies of the next unapplied rows of a table, which then count as applied.
    pub fn next_unapplied(&mut self, shard: ShardId) -> Option<Vec<(Row, Diff)>> {
        self.by_shard.get_mut(&shard)?.next_unapplied()
    }

    pub fn remove(&mut self, shard: ShardId) -> Option<ShardWrites> {
        self.by_shard.remove(&shard)
    }

    pub fn take(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.by_shard)
            .into_iter()
            .map(|(shard, writes)| writes.into_write(shard))
            .filter(|w| w.truncate || !w.updates.is_empty())
            .collect()
    }

    /// Takes out the writes since the newest savepoint. They still count in [`Writes::bytes`].
    pub(super) fn set_aside(&mut self) -> WritesByShard {
        std::mem::take(&mut self.by_shard)
    }

    pub(super) fn put_back(&mut self, by_shard: WritesByShard) {
        self.by_shard = by_shard;
    }

    pub(super) fn set_bytes(&mut self, bytes: usize) {
        self.bytes = bytes;
    }

    /// Adds writes that were set aside, and come after the present ones.
    pub(super) fn join(&mut self, shard: ShardId, mut later: ShardWrites) {
        let all = self.by_shard.entry(shard).or_default();
        all.truncate |= later.truncate;
        all.loads.append(&mut later.loads);
        // The order of updates does not matter, so copy the shorter list.
        if all.updates.len() < later.updates.len() {
            std::mem::swap(&mut all.updates, &mut later.updates);
        }
        all.updates.append(&mut later.updates);
    }

    /// Discards the writes to tables that `scratch` no longer has.
    pub(super) fn forget_dropped(&mut self, scratch: &State) {
        self.by_shard
            .retain(|shard, _| scratch.shard(*shard).is_some());
    }

    pub(super) fn mark(&self) -> WritesMark {
        let lengths = self.by_shard.iter().map(|(shard, writes)| TableLengths {
            shard: *shard,
            updates: writes.updates.len(),
            unapplied: writes.unapplied,
            loads: writes.loads.len(),
        });
        WritesMark {
            tables: lengths.collect(),
            bytes: self.bytes,
        }
    }

    /// No table may have been truncated since the mark.
    pub(super) fn return_to(&mut self, WritesMark { tables, bytes }: WritesMark) {
        self.by_shard.retain(|shard, writes| {
            let Ok(at) = tables.binary_search_by_key(shard, |table| table.shard) else {
                return false;
            };
            writes.loads.truncate(tables[at].loads);
            writes.updates.truncate(tables[at].updates);
            writes.unapplied = tables[at].unapplied;
            true
        });
        self.bytes = bytes;
    }

    /// Writes that the transaction has not locked yet.
    pub fn claims(&self) -> &[Claim] {
        &self.claims
    }

    pub fn add_claims(&mut self, claims: impl IntoIterator<Item = Claim>) {
        self.claims.extend(claims);
    }

    /// Claims the keys that these updates of a table change.
    pub fn claim_updates(&mut self, table: &table_engine::shard::Shard, updates: &[(Row, Diff)]) {
        Claim::of_updates(table, updates, &mut self.claims);
    }

    pub(super) fn truncate_claims(&mut self, count: usize) {
        self.claims.truncate(count);
    }

    pub fn take_claims(&mut self) -> Vec<Claim> {
        std::mem::take(&mut self.claims)
    }
}

impl Transaction {
    pub fn may_have_written(&self, shard: ShardId) -> bool {
        self.writes.by_shard.contains_key(&shard) || self.savepoints.have_writes()
    }

    /// Whether no statement can have written to the table or used its keys, not even one that was
    /// undone.
    pub fn has_only_read(&self, shard: ShardId) -> bool {
        !self.may_have_written(shard)
            && !self.savepoints.were_rolled_back()
            && self.references.tables().all(|table| table != shard)
    }

    /// Reserves memory for the transaction as it is, for `new_write_bytes` of rows, and for
    /// `other_bytes`.
    pub fn reserve(
        &mut self,
        pool: &Arc<Pool>,
        new_write_bytes: usize,
        other_bytes: usize,
    ) -> Result<()> {
        let bytes = self.held_bytes(self.writes.bytes + new_write_bytes) + other_bytes;
        pool.hold(&mut self.writes.memory, bytes)
    }

    /// Adds updates that the scratch state, if there is one, already has.
    pub fn add_updates(&mut self, shard: ShardId, updates: Vec<(Row, Diff)>, truncate: bool) {
        let writes = self.append(shard, updates, truncate);
        assert_eq!(writes.unapplied, 0, "unapplied rows are the last ones");
    }

    /// Adds new rows that reach the scratch state later, through [`Writes::next_unapplied`].
    pub fn add_unapplied(&mut self, point: &ReadPoint, shard: ShardId, rows: Vec<(Row, Diff)>) {
        // Without a scratch state, these rows would be applied together with all other writes, and
        // once more later.
        self.snapshot.ensure_scratch(point);
        let count = rows.len();
        self.append(shard, rows, false).unapplied += count;
    }

    fn append(
        &mut self,
        shard: ShardId,
        updates: Vec<(Row, Diff)>,
        truncate: bool,
    ) -> &mut ShardWrites {
        self.writes.bytes += bytes_of(&updates);
        if truncate {
            self.forget_writes(shard);
        }
        let writes = self.writes.by_shard.entry(shard).or_default();
        writes.truncate |= truncate;
        if writes.updates.is_empty() {
            writes.updates = updates;
        } else {
            writes.updates.extend(updates);
        }
        writes
    }

    /// The memory of everything that the transaction holds until it ends.
    fn held_bytes(&self, write_bytes: usize) -> usize {
        let copies = 1 + usize::from(self.is_read_back());
        write_bytes * copies + self.savepoints.bytes()
    }

    /// Gives memory back that is no longer needed.
    pub fn shrink(&mut self) {
        let bytes = self.held_bytes(self.writes.bytes);
        if let Some(share) = &mut self.writes.memory {
            share.shrink(bytes);
        }
    }
}

/// The memory that updates count as.
pub fn bytes_of(updates: &[(Row, Diff)]) -> usize {
    updates
        .iter()
        .map(|(row, _)| row.byte_len() + ROW_BYTES)
        .sum()
}

/// Adds up the multiplicities of equal rows, and drops rows whose sum is zero.
pub fn consolidate(mut updates: Vec<(Row, Diff)>) -> Vec<(Row, Diff)> {
    if updates.len() < 2 {
        updates.retain(|(_, d)| *d != 0);
        return updates;
    }
    sort_by_row(&mut updates);
    updates.dedup_by(|next, kept| {
        let same = next.0 == kept.0;
        if same {
            kept.1 += next.1;
        }
        same
    });
    updates.retain(|(_, d)| *d != 0);
    updates
}

/// Sorts updates by the bytes of their rows. This takes one pass if they are sorted already.
pub fn sort_by_row(updates: &mut [(Row, Diff)]) {
    if updates.is_sorted_by_key(|(row, _)| row.as_bytes()) {
        return;
    }
    // Most rows differ in their first bytes. Copies of those are compared without a cache miss.
    let prefix = |(row, _): &(Row, Diff)| byte_prefix(row.as_bytes());
    // Two halves, because the alignment of `u128` would make each cached key a third larger.
    updates.sort_by_cached_key(|update| {
        let prefix = prefix(update);
        ((prefix >> 64) as u64, prefix as u64)
    });
    for run in updates.chunk_by_mut(|a, b| prefix(a) == prefix(b)) {
        run.sort_unstable_by(|a, b| a.0.as_bytes().cmp(b.0.as_bytes()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::Datum;

    #[test]
    fn short_and_long_rows_are_sorted_by_their_bytes() {
        let text = |n: usize| format!("{}{}", "x".repeat(n % 23), n * 7919 % 100);
        let row = |n| Row::pack_slice(&[Datum::Int64(n as i64 % 3), Datum::String(&text(n))]);
        let mut updates: Vec<_> = (0..500).map(|n| (row(n), 1)).collect();
        sort_by_row(&mut updates);
        assert!(updates.is_sorted());
    }

    #[test]
    fn updates_that_cancel_are_not_written() {
        let row = |n| Row::pack_slice(&[Datum::Int32(n)]);
        let left = consolidate(vec![
            (row(1), 1),
            (row(2), 1),
            (row(1), -1),
            (row(3), 2),
            (row(2), 1),
        ]);
        assert_eq!(left, [(row(2), 2), (row(3), 2)]);
    }

    #[test]
    fn steps_have_each_unapplied_row_once() {
        let text = "x".repeat(STEP_BYTES / 2);
        let row = |n| (Row::pack_slice(&[Datum::Int32(n), Datum::String(&text)]), 1);
        let mut writes = ShardWrites {
            updates: [4, 3, 2, 1].map(row).into(),
            unapplied: 3,
            ..ShardWrites::default()
        };
        assert!(writes.next_unapplied() == Some(vec![row(2), row(3)]));
        assert!(writes.next_unapplied() == Some(vec![row(1)]));
        assert!(writes.next_unapplied().is_none());
        assert_eq!(writes.updates.len(), 4);
    }
}
