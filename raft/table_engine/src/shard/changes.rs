//! Whether the rows that a transaction has read by predicates have changed.

use std::sync::Arc;

use catalog::predicate::Predicate;
use fault_injection::Bug;
use repr::{RowRef, Timestamp};

use super::{Batch, Cursor, Entry, Shard, consolidate};

impl Shard {
    /// Whether a row that satisfies one of the predicates was inserted or deleted after `since`.
    /// Changes that cancel out at one timestamp do not count: another node has merged them away.
    pub fn rows_changed(&self, predicates: &[Predicate], since: Timestamp) -> bool {
        let comparisons = || predicates.iter().flat_map(Predicate::comparisons);
        if comparisons().any(|comparison| comparison.column >= self.arity) {
            return true;
        }
        let rows_max = self.thresholds.comparisons_max / comparisons().count().max(1);
        let matches = |row: RowRef<'_>| {
            let column = |column| self.layout.column(row, column);
            predicates.iter().any(|p| p.matches(column))
        };
        let mut found = vec![];
        for (seen, entry) in self.entries_after(since).enumerate() {
            if seen == rows_max {
                return self.any_changed_row(since, rows_max, matches);
            }
            if matches(entry.row) && !(entry.diff > 0 && Bug::RangeMissesPhantom.is_active()) {
                found.push(entry);
            }
        }
        consolidate(&mut found);
        !found.is_empty()
    }

    /// Like [`Shard::rows_changed`], and also true if more than `rows_max` rows have changed. This
    /// method is slower, but counts the rows independently of this node's batches.
    fn any_changed_row(
        &self,
        since: Timestamp,
        rows_max: usize,
        matches: impl Fn(RowRef<'_>) -> bool,
    ) -> bool {
        let mut cursor = Cursor::new(self.batches_after(since).cloned());
        let (mut updates, mut changed) = (vec![], 0);
        while let Some(row) = cursor.next_updates(since, &mut updates) {
            if updates.iter().any(|(time, _)| *time > since) {
                changed += 1;
                if changed > rows_max || matches(row) {
                    return true;
                }
            }
        }
        false
    }

    /// Whether copies of a stored row were inserted or deleted after `since`.
    pub fn row_changed(&self, row: RowRef<'_>, since: Timestamp) -> bool {
        let updates = self
            .batches_after(since)
            .filter_map(|batch| Some(batch.updates_of(batch.find_row(row)?)));
        let mut late = updates
            .flatten()
            .filter(|(time, _)| *time > since)
            .collect();
        parts::consolidate(&mut late);
        !late.is_empty()
    }

    /// Whether fewer rows have the key now than at `since`.
    pub fn key_removed(&self, space: usize, key: RowRef<'_>, since: Timestamp) -> bool {
        let mut more = 0i128;
        self.lookup_stored(space, key, Timestamp::MAX, |_, diff| {
            more += i128::from(diff)
        });
        self.lookup_stored(space, key, since, |_, diff| more -= i128::from(diff));
        more < 0
    }

    /// The batches that have updates after `since`.
    pub(super) fn batches_after(&self, since: Timestamp) -> impl Iterator<Item = &Arc<Batch>> {
        self.batches.iter().filter(move |b| b.time_max() > since)
    }

    /// The updates after `since`, not consolidated.
    pub fn entries_after(&self, since: Timestamp) -> impl Iterator<Item = Entry<'_>> {
        self.batches_after(since).flat_map(move |batch| {
            let rows = (0..batch.rows()).filter(move |row| batch.last_time_of(*row) > since);
            rows.flat_map(move |row| {
                let late = batch.updates_of(row).filter(move |(time, _)| *time > since);
                late.map(move |(time, diff)| Entry::new(batch.row(row), time, diff))
            })
        })
    }
}
