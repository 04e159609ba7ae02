//! Whether the rows that a transaction has read by predicates have changed.

use std::sync::Arc;

use catalog::predicate::Predicate;
use fault_injection::Bug;
use repr::{Diff, RowRef, Timestamp};

use super::{Batch, Cursor, Entry, Shard, consolidate};

impl Shard {
    /// Whether a row that satisfies one of the predicates was inserted or deleted after `since`.
    /// Changes that cancel out at one timestamp do not count: another node has merged them away.
    pub fn rows_changed(&self, predicates: &[Predicate], since: Timestamp) -> bool {
        let Some(rows_max) = self.tested_rows_max(predicates) else {
            return true;
        };
        let matches = |row: RowRef<'_>| self.matches(predicates, row);
        let mut found = vec![];
        for (seen, entry) in self.entries_after(since).enumerate() {
            if seen == rows_max {
                return self.any_changed_row(since, rows_max, |row, _| matches(row));
            }
            if matches(entry.row) && !(entry.diff > 0 && Bug::RangeMissesPhantom.is_active()) {
                found.push(entry);
            }
        }
        consolidate(&mut found);
        !found.is_empty()
    }

    /// The number of changed rows that a check with these predicates may test. `None` if they name
    /// a column that the table lacks.
    pub(super) fn tested_rows_max(&self, predicates: &[Predicate]) -> Option<usize> {
        let comparisons = || predicates.iter().flat_map(Predicate::comparisons);
        let are_valid = comparisons().all(|comparison| comparison.column < self.arity);
        are_valid.then(|| self.thresholds.comparisons_max / comparisons().count().max(1))
    }

    /// Whether a stored row satisfies one of the predicates.
    pub fn matches(&self, predicates: &[Predicate], row: RowRef<'_>) -> bool {
        let column = |column| self.layout.column(row, column);
        predicates.iter().any(|p| p.matches(column))
    }

    /// Whether `test` holds for a changed row with the sum of its changes, or more than `rows_max`
    /// rows have changed. This is slower than [`Shard::entries_after`], but counts the rows
    /// independently of this node's batches.
    pub(super) fn any_changed_row(
        &self,
        since: Timestamp,
        rows_max: usize,
        mut test: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) -> bool {
        let mut cursor = Cursor::new(self.batches_after(since).cloned());
        let (mut updates, mut changed) = (vec![], 0);
        while let Some(row) = cursor.next_updates(since, &mut updates) {
            let late = updates.iter().filter(|(time, _)| *time > since);
            if let Some(diff) = late.map(|(_, diff)| *diff).reduce(Diff::wrapping_add) {
                changed += 1;
                if changed > rows_max || test(row, diff) {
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
