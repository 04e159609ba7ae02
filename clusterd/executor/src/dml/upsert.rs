//! INSERT ... ON CONFLICT: decides for each proposed row whether it is inserted, and updates the
//! rows that are there already.
//!
//! Existing rows are found by their keys, never by a scan. The keys that were looked up are
//! conditions of the commit, also those that were not found. So if two statements insert the same
//! key at the same time, one of them is retried, and then finds the row of the other.

mod touched;

use crate::blocking::block_in_place_if;
use crate::dml::{DmlChanges, TableWrite};
use crate::query::{self, check_queues};
use crate::sequence::written_numbers;
use crate::transaction::claims::{WriteKind, claim};
use crate::transaction::exclusion::ExclusionArbiters;
use catalog::triggers::Event;
use optimizer::access::lookup::KEYS_MAX;
use optimizer::optimize::bind_block;
use plan::mfp::MfpScratch;
use planner::plans::CheckedRows;
use planner::statement::{PAIRS, SequenceCalls};
use repr::error::Result;
use repr::{Datum, Diff, Feature, GlobalId, Row, ShardId, SqlError, SqlState, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::registry::CancelHandle;
use session::statement::compiled::{CompiledConflict, UpdatedRows};
use session::statement::params::Params;
use session::transaction::Transaction;
use session::transaction::events::RowChange;
use session::transaction::failure::Failure;
use session::transaction::reads::Read;
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::sync::Arc;
use table_engine::shard::Shard;
use touched::{ArbiterKey, KeyState, TouchedKeys};

/// With more rows, the lookups take about a millisecond and block their thread.
const INLINE_ROWS_MAX: usize = 1000;

/// Adds the changes that an INSERT ... ON CONFLICT makes to its table.
pub(super) async fn resolve_conflicts(
    attempt: &mut Attempt<'_>,
    write: TableWrite<'_>,
    conflict: &CompiledConflict,
    rows: Vec<(Row, Diff)>,
    changed: &mut DmlChanges<'_>,
) -> Result<(), Failure> {
    let TableWrite {
        item,
        params,
        point,
        ..
    } = write;
    let (state, ts) = attempt.txn.snapshot().view(point);
    let state = Arc::clone(state);
    let shard = item.shard().ok_or(Failure::CatalogMoved)?;
    let table = state.shard(shard).ok_or(Failure::CatalogMoved)?;
    let mut touched = TouchedKeys::new(changed.touched.take());
    if let Some(pending) = attempt.txn.current().pending() {
        let updates = pending.updates(shard);
        touch_all(&mut touched, &conflict.arbiters, table, updates);
    }
    let mut rows = block_in_place_if(rows.len() > INLINE_ROWS_MAX, || {
        look_up(
            attempt.cancel,
            &conflict.arbiters,
            rows,
            table,
            ts,
            &mut touched,
        )
    })?;
    if attempt.txn.records_reads() {
        if touched.is_load() {
            attempt.txn.read(Read::Table(shard));
        } else {
            remember_keys(attempt.txn, conflict, shard, &rows, point);
        }
    }
    check_queues(attempt.adapter, attempt.txn)?;
    if let Some(update) = &conflict.update {
        // The rows were found by their keys, and no expression of the statement may see a hidden
        // one.
        for stored in rows.iter().filter_map(|row| row.stored.as_ref()) {
            changed.checks.add(CheckedRows::BeforeUpdate, stored);
        }
        changed.checks.run(attempt, params, point).await?;
        let calls = conflict.sequences.as_ref().map(|calls| (calls, item.id));
        update_stored(attempt, update, calls, &mut rows, params, point).await?;
        if let Some(firing) = write.before_triggers() {
            for row in &mut rows {
                if row.new.is_none() {
                    continue;
                }
                let mut change = RowChange {
                    event: Event::Update,
                    old: row.stored.clone(),
                    new: row.new.take(),
                };
                let is_kept = firing.before(attempt, &mut change).await?;
                row.new = change.new.filter(|_| is_kept);
            }
        }
        // As in PostgreSQL, rows that its WHERE refuses are locked, too.
        let refused = rows.iter().filter(|row| row.new.is_none());
        let refused: Vec<_> = refused
            .filter_map(|row| row.stored.clone())
            .flat_map(|row| [(row.clone(), -1), (row, 1)])
            .collect();
        claim(attempt, point, item, &refused, WriteKind::Change);
    }
    let cancel = Arc::clone(attempt.cancel);
    let mut exclusions =
        ExclusionArbiters::open(&state, ts, item.id, &conflict.exclusions, &cancel)?;
    if let Some(pending) = attempt
        .txn
        .current()
        .pending()
        .filter(|_| !conflict.exclusions.is_empty())
    {
        let updates = pending.updates(shard).to_vec();
        exclusions.add_pending(attempt.txn, &updates)?;
    }
    let writer = Writer {
        table,
        conflict,
        touched,
        changed,
    };
    let is_long = rows.len() > INLINE_ROWS_MAX && !conflict.exclusions.is_empty();
    Ok(block_in_place_if(is_long, || {
        writer.write(rows, |row| exclusions.admit(attempt.txn, row))
    })?)
}

/// A row proposed for insertion.
struct Proposed {
    row: Row,
    /// The row's keys, up to the first one that is taken.
    keys: Vec<ArbiterKey>,
    /// The stored row that has the last of these keys.
    stored: Option<Row>,
    /// The stored row after DO UPDATE. `None` if the WHERE clause rejects the update.
    new: Option<Row>,
}

/// Whether the key of a proposed row is taken.
enum Found {
    New,
    /// By a row that was there before the statement.
    Stored(Row),
    /// By a row that the statement itself has written.
    Own,
}

fn look_up(
    cancel: &Arc<CancelHandle>,
    arbiters: &[u32],
    rows: Vec<(Row, Diff)>,
    table: &Shard,
    ts: Timestamp,
    touched: &mut TouchedKeys,
) -> Result<Vec<Proposed>> {
    let mut proposed = Vec::with_capacity(rows.len());
    let each = rows.into_iter().flat_map(|(row, count)| {
        std::iter::repeat_n(row, usize::try_from(count).unwrap_or_default())
    });
    for row in each {
        proposed.push(Proposed::find(row, arbiters, table, ts, touched)?);
        if proposed.len() % INLINE_ROWS_MAX == 0 {
            cancel.check()?;
        }
    }
    Ok(proposed)
}

/// Makes the keys that were looked up conditions of the commit. If they are many, the whole
/// table is a condition instead: checking each key would take too long.
fn remember_keys(
    txn: &mut Transaction,
    conflict: &CompiledConflict,
    shard: ShardId,
    rows: &[Proposed],
    point: &ReadPoint,
) {
    // DO NOTHING does not depend on the other columns of a row that it finds.
    let ignores_rows = conflict.update.is_none()
        && point
            .state
            .catalog()
            .level
            .has(Feature::ConditionReadChecks);
    let committed = txn.committed_shard(point, shard).filter(|_| ignores_rows);
    let keys = rows.iter().flat_map(|row| &row.keys);

    if keys.clone().take(KEYS_MAX + 1).count() > KEYS_MAX {
        return txn.read(Read::Table(shard));
    }
    for (space, key) in keys {
        let is_taken = committed
            .is_some_and(|table| table.read(CoveredBy::Nothing).has_key(*space, key) == Ok(true));
        let (space, key) = (*space, key.clone());
        txn.read(if is_taken {
            Read::Existence { shard, space, key }
        } else {
            Read::Key { shard, space, key }
        });
    }
}

/// Computes the new versions of the stored rows.
async fn update_stored(
    attempt: &mut Attempt<'_>,
    update: &UpdatedRows,
    calls: Option<(&SequenceCalls, GlobalId)>,
    rows: &mut [Proposed],
    params: &Params,
    point: &ReadPoint,
) -> Result<(), Failure> {
    if rows.iter().all(|row| row.stored.is_none()) {
        return Ok(());
    }
    let numbered = (0i64..).zip(rows.iter_mut());
    let taken = numbered.filter(|(_, row)| row.stored.is_some());
    match update {
        UpdatedRows::Block(block) => {
            let block = attempt.prepared_block(&bind_block(block, params, point.ts));
            let mut scratch = MfpScratch::new();
            for (number, row) in taken {
                let number = Row::pack_slice(&[Datum::Int64(number)]);
                let stored = row.stored.iter().map(Row::as_ref);
                let pair: Vec<_> = stored.chain([row.row.as_ref(), number.as_ref()]).collect();
                row.new = block.evaluate_parts(&pair, &mut scratch)?;
            }
        }
        UpdatedRows::Query(query) => {
            let pair = |(number, row): (i64, &mut Proposed)| {
                let stored = row.stored.iter().flatten();
                let columns = stored.chain(&row.row).chain([Datum::Int64(number)]);
                (Row::pack(columns), 1)
            };
            let pairs = taken.map(pair).collect();
            attempt.txn.current_mut().set_computed_rows(PAIRS, pairs);
            let new = query::read_rows(attempt, query, params, point, None).await;
            attempt.txn.current_mut().forget_computed_rows(PAIRS);
            let mut new = new?;
            if let Some((calls, table)) = calls {
                // Numbers are drawn in the order of the proposed rows.
                let pair = calls.arity - 1;
                new.sort_by(|(a, _), (b, _)| a.column(pair).cmp(&b.column(pair)));
                new = Box::pin(written_numbers(attempt, calls, new, table, params, point)).await?;
            }
            for (new, _) in new {
                let mut columns = new.unpack();
                let number = columns.pop().and_then(|n| match n {
                    Datum::Int64(n) => usize::try_from(n).ok(),
                    _ => None,
                });
                let row = number.and_then(|n| rows.get_mut(n));
                let unknown = || SqlError::internal("DO UPDATE returned an unknown row");
                row.ok_or_else(unknown)?.new = Some(Row::pack_slice(&columns));
            }
        }
    }
    Ok(())
}

impl Proposed {
    /// `touched`: what other parts of the statement have done to keys.
    fn find(
        row: Row,
        arbiters: &[u32],
        table: &Shard,
        ts: Timestamp,
        touched: &mut TouchedKeys,
    ) -> Result<Proposed> {
        let (mut keys, mut stored) = (vec![], None);
        for space in arbiters {
            // A row with a NULL in a key conflicts with none.
            let Some(key) = table.key_spaces()[*space as usize].key(row.as_ref()) else {
                continue;
            };
            let key = (*space, key);
            if touched.fetch(&key)?.is_none() {
                table.read(CoveredBy::KeyChecks).lookup(
                    *space as usize,
                    key.1.as_ref(),
                    ts,
                    |found, _| {
                        stored = Some(found.to_row());
                    },
                )?;
            }
            keys.push(key);
            if stored.is_some() {
                break;
            }
        }
        Ok(Proposed {
            row,
            keys,
            stored,
            new: None,
        })
    }
}

/// Applies the proposed rows one after another: each sees what those before it have done.
struct Writer<'a, 'p> {
    table: &'a Shard,
    conflict: &'a CompiledConflict,
    touched: TouchedKeys,
    changed: &'a mut DmlChanges<'p>,
}

impl Writer<'_, '_> {
    fn write(
        mut self,
        rows: Vec<Proposed>,
        mut admit: impl FnMut(&Row) -> Result<bool>,
    ) -> Result<()> {
        // Only another chunk sees what the last row does to the keys.
        let mut later = rows.len() + usize::from(self.touched.is_load());
        for mut row in rows {
            later -= 1;
            let found = self.find(&mut row);
            let Proposed { row, keys, new, .. } = row;
            match (found, &self.conflict.update) {
                (Found::New, _) if !admit(&row)? => {}
                (Found::New, _) => {
                    if later > 0 {
                        for key in keys {
                            self.touched.set(key, KeyState::Taken);
                        }
                    }
                    self.changed.insert(row, 1);
                }
                (Found::Own, Some(_)) => return Err(affected_twice()),
                (Found::Own | Found::Stored(_), None) => {}
                (Found::Stored(old), Some(_)) => {
                    let Some(new) = new else { continue };
                    let new = self.changed.pass(CheckedRows::Updated, new)?;
                    if later > 0 {
                        self.touch(&old, KeyState::Free);
                        self.touch(&new, KeyState::Taken);
                    }
                    self.changed.update(old, new, 1);
                }
            }
        }
        self.changed.touched = self.touched.finish()?;
        Ok(())
    }

    fn find(&self, row: &mut Proposed) -> Found {
        let touched = |key: &ArbiterKey| self.touched.get(key);
        if row.keys.iter().any(|k| touched(k) == Some(KeyState::Taken)) {
            return Found::Own;
        }
        match (row.stored.take(), row.keys.last()) {
            (Some(stored), Some(key)) if touched(key).is_none() => Found::Stored(stored),
            (_, _) => Found::New,
        }
    }

    fn touch(&mut self, row: &Row, how: KeyState) {
        touch(
            &mut self.touched,
            &self.conflict.arbiters,
            self.table,
            row,
            how,
        );
    }
}

fn touch(touched: &mut TouchedKeys, arbiters: &[u32], table: &Shard, row: &Row, how: KeyState) {
    for space in arbiters {
        if let Some(key) = table.key_spaces()[*space as usize].key(row.as_ref()) {
            touched.set((*space, key), how);
        }
    }
}

/// Notes what these updates do to the keys.
fn touch_all(touched: &mut TouchedKeys, arbiters: &[u32], table: &Shard, updates: &[(Row, Diff)]) {
    let updates = updates.iter().filter(|(_, diff)| *diff != 0);
    let (gone, new): (Vec<_>, Vec<_>) = updates.partition(|(_, diff)| *diff < 0);
    for (rows, how) in [(gone, KeyState::Free), (new, KeyState::Taken)] {
        rows.iter()
            .for_each(|(row, _)| touch(touched, arbiters, table, row, how));
    }
}

pub(super) fn affected_twice() -> SqlError {
    SqlError::new(
        SqlState::CARDINALITY_VIOLATION,
        "ON CONFLICT DO UPDATE command cannot affect row a second time",
    )
    .with_hint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
}
