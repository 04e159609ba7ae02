//! The rows that a transaction has written and not committed yet.

use super::Transaction;
use super::claims::Claim;
use crate::adapter::read_point::ReadPoint;
use plan::memory::Pool;
use repr::error::Result;
use repr::{Diff, Row, ShardId};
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

impl Transaction {
    /// The writes since the newest savepoint.
    pub fn writes(&self) -> &BTreeMap<ShardId, ShardWrites> {
        &self.writes
    }

    /// The size of all writes that are in memory.
    pub fn write_bytes(&self) -> usize {
        self.write_bytes
    }

    pub fn may_have_written(&self, shard: ShardId) -> bool {
        self.writes.contains_key(&shard) || self.savepoints.have_writes()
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
        let bytes = self.held_bytes(self.write_bytes + new_write_bytes) + other_bytes;
        pool.hold(&mut self.memory, bytes)
    }

    /// Adds updates that the scratch state, if there is one, already has.
    pub fn add_updates(&mut self, shard: ShardId, updates: Vec<(Row, Diff)>, truncate: bool) {
        let writes = self.append(shard, updates, truncate);
        assert_eq!(writes.unapplied, 0, "unapplied rows are the last ones");
    }

    /// Adds new rows that reach the scratch state later, through [`Transaction::next_unapplied`].
    pub fn add_unapplied(&mut self, point: &ReadPoint, shard: ShardId, rows: Vec<(Row, Diff)>) {
        // Without a scratch state, these rows would be applied together with all other writes, and
        // once more later.
        self.scratch.get_or_insert_with(|| Arc::clone(&point.state));
        let count = rows.len();
        self.append(shard, rows, false).unapplied += count;
    }

    pub(super) fn append(
        &mut self,
        shard: ShardId,
        updates: Vec<(Row, Diff)>,
        truncate: bool,
    ) -> &mut ShardWrites {
        self.write_bytes += bytes_of(&updates);
        if truncate {
            self.forget_writes(shard);
        }
        let writes = self.writes.entry(shard).or_default();
        writes.truncate |= truncate;
        if writes.updates.is_empty() {
            writes.updates = updates;
        } else {
            writes.updates.extend(updates);
        }
        writes
    }

    /// Copies of the next unapplied rows of a table, which then count as applied.
    pub fn next_unapplied(&mut self, shard: ShardId) -> Option<Vec<(Row, Diff)>> {
        self.writes.get_mut(&shard)?.next_unapplied()
    }

    pub fn remove_writes(&mut self, shard: ShardId) -> Option<ShardWrites> {
        self.writes.remove(&shard)
    }

    pub fn take_writes(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.writes)
            .into_iter()
            .map(|(shard, writes)| writes.into_write(shard))
            .filter(|w| w.truncate || !w.updates.is_empty())
            .collect()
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

    pub fn take_claims(&mut self) -> Vec<Claim> {
        std::mem::take(&mut self.claims)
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
    updates.sort_by_cached_key(|(row, _)| first_bytes(row));
    for run in updates.chunk_by_mut(|a, b| first_bytes(&a.0) == first_bytes(&b.0)) {
        run.sort_unstable_by(|a, b| a.0.as_bytes().cmp(b.0.as_bytes()));
    }
}

/// The first 16 bytes, filled up with zeros. If they differ, rows have the order of these numbers.
fn first_bytes(row: &Row) -> (u64, u64) {
    let bytes = row.as_bytes();
    let first = bytes.first_chunk().copied().unwrap_or_else(|| {
        let mut filled = [0; 16];
        filled[..bytes.len()].copy_from_slice(bytes);
        filled
    });
    let number = u128::from_be_bytes(first);
    ((number >> 64) as u64, number as u64)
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
