//! INSERT, UPDATE and DELETE.

pub mod called;
pub mod large;
mod load;
mod merge;
mod policies;
mod returning;
mod upsert;
pub mod with;

use crate::blocking::block_in_place_if;
use crate::query::written::WrittenRows;
use crate::sequence::written_numbers;
use crate::transaction::claims::WriteKind;
use crate::transaction::claims::claim_table;
use crate::transaction::legacy_locks::lock_changed_rows;
use crate::transaction::scratch;
use crate::trigger::Firing;
use catalog::triggers::Event;
use catalog::{Catalog, Item};
use large::{delete_all, written_rows};
use merge::merge_rows;
use planner::plans::CheckedRows;
use policies::PendingChecks;
use returning::ReturningRows;
use session::Attempt;
use session::transaction::events::RowChange;

use parts::SpillingCounts;
use plan::Finishing;
use planner::plans::Returning;
use planner::query::OWN_TRANSACTION;
use planner::statement::{RandomDefault, with_random_defaults};
use repr::error::Result;
use repr::{Datum, Diff, Feature, Row, SqlType, Timestamp};
use session::adapter::read_point::ReadPoint;

use session::statement::compiled::{CompiledDml, DmlKind, RANDOM_PARAMS};
use session::statement::new_rows::{self, NewRows};
use session::statement::output::{Output, RowSet, gather};
use session::statement::params::Params;

use session::transaction::claims::ClaimTarget;
use session::transaction::failure::Failure;
use session::transaction::gap;
use session::transaction::reads::UncheckedRead;
use std::sync::Arc;
use upsert::resolve_conflicts;

/// From this number of rows on, drawing their defaults takes about a millisecond and blocks its
/// thread.
const DRAWN_INLINE_MAX: Diff = 1000;

/// Runs an INSERT, UPDATE, DELETE or MERGE, and adds its changes to the transaction.
pub async fn dml(
    attempt: &mut Attempt<'_>,
    dml: &CompiledDml,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let with_draws = dml.random_params.map(|at| with_draws(attempt, at, params));
    let params = with_draws.as_ref().unwrap_or(params);
    let name = dml.kind.name();
    attempt.txn.current_mut().begin_writing();
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let item = catalog.item(dml.table).ok_or(Failure::CatalogMoved)?;
    let firing = dml
        .triggers
        .as_ref()
        .map(|triggers| Firing::new(attempt, triggers, point));
    let firing = firing.transpose()?;
    if let Some(firing) = &firing {
        Box::pin(firing.begin(attempt)).await?;
    }
    let write = TableWrite {
        dml,
        item,
        firing: firing.as_ref(),
        params,
        point,
    };
    let Some(table) = item.as_table() else {
        let (count, returned) = Box::pin(called::write_instead(attempt, write)).await?;
        return Ok(answer(attempt, write, count, &returned, &catalog)?);
    };
    if attempt.are_writes_protected() {
        // DDL waits for the transaction even if the statement finds no rows.
        claim_table(attempt.txn, point, item, ClaimTarget::NewRows);
    }
    if let Some(count) = delete_all(attempt, dml, item, params, point).await? {
        return Ok(Output::Complete(format!("{name} {count}")));
    }
    let scope = dml
        .finds_locked
        .then(|| attempt.txn.reads_mut().open_scope());
    let rows = match written_rows(attempt, dml, item, params, point).await? {
        WrittenRows::Few(rows) => rows,
        WrittenRows::Many(rows) => {
            return Box::pin(load::write_stream(attempt, write, table.shard, rows)).await;
        }
    };
    if let Some(scope) = scope {
        let mut reads = attempt.txn.reads_mut().close_scope(scope);
        reads.omit_table(table.shard, UncheckedRead::KeysOfLockedRows);
        attempt.txn.reads_mut().add(reads);
    }
    let rows = in_written_order(attempt, write, rows)?;
    let by_row = dml
        .triggers
        .as_ref()
        .is_some_and(|triggers| triggers.call_by_row());
    let (count, returned) = if by_row {
        Box::pin(called::write_by_row(attempt, write, rows)).await?
    } else {
        let changed = changes_of(attempt, write, rows, None).await?;
        if attempt.txn.current().has_called() {
            called::check_untouched(attempt, item, &changed.updates, point)?;
        }
        write_changes(attempt, write, changed).await?
    };
    Ok(answer(attempt, write, count, &returned, &catalog)?)
}

/// `returned` are the rows for RETURNING.
fn answer(
    attempt: &Attempt<'_>,
    write: TableWrite<'_>,
    count: Diff,
    returned: &[(Row, Diff)],
    catalog: &Arc<Catalog>,
) -> Result<Output> {
    let TableWrite {
        dml, params, point, ..
    } = write;
    let rows = (dml.returning.as_ref())
        .map(|clause| returning_output(attempt, clause, returned, params, point.ts, catalog));
    Ok(output(dml.kind, count, rows.transpose()?))
}

/// One execution of a statement that writes to a table.
#[derive(Clone, Copy)]
struct TableWrite<'a> {
    dml: &'a CompiledDml,
    item: &'a Arc<Item>,
    firing: Option<&'a Firing>,
    params: &'a Params,
    point: &'a ReadPoint,
}

impl TableWrite<'_> {
    fn arity(self) -> usize {
        self.item.columns().map_or(0, <[_]>::len)
    }

    /// The triggers, if one of them may change or skip rows.
    fn before_triggers(&self) -> Option<&Firing> {
        self.firing.filter(|firing| firing.planned().change_rows())
    }
}

/// Adds changes to the transaction. Returns their number, and the rows for RETURNING.
async fn write_changes(
    attempt: &mut Attempt<'_>,
    write: TableWrite<'_>,
    changed: DmlChanges<'_>,
) -> Result<(Diff, Vec<(Row, Diff)>), Failure> {
    let TableWrite {
        dml, item, point, ..
    } = write;
    let shard = item.shard().ok_or(Failure::CatalogMoved)?;
    if attempt.are_writes_protected() && !point.state.catalog().level.has(Feature::LockManager) {
        Box::pin(lock_changed_rows(attempt, shard, &changed.updates)).await?;
    }
    let is_plain = dml.kind == DmlKind::Insert && dml.conflict.is_none();
    let kind = if is_plain {
        WriteKind::Insert
    } else {
        WriteKind::Change
    };
    scratch::write(attempt, point, item, shard, changed.updates, kind)?;
    Ok((changed.count, changed.returned))
}

fn output(kind: DmlKind, count: Diff, returned: Option<RowSet>) -> Output {
    let tag = if kind == DmlKind::Insert {
        "INSERT 0"
    } else {
        kind.name()
    };
    match returned {
        Some(rows) => Output::Rows(rows.with_tag(tag)),
        None => Output::Complete(format!("{tag} {count}")),
    }
}

/// Turns the rows of the statement's plan into changes to the table.
async fn changes_of<'a>(
    attempt: &mut Attempt<'_>,
    write: TableWrite<'a>,
    rows: Vec<(Row, Diff)>,
    touched: Option<SpillingCounts>,
) -> Result<DmlChanges<'a>, Failure> {
    let TableWrite {
        dml,
        item,
        firing,
        params,
        point,
    } = write;
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let (shard, arity) = (item.shard().ok_or(Failure::CatalogMoved)?, write.arity());
    let mut rows = with_defaults(attempt, write, rows).await?;
    // If several parts of a statement change the same row, the first one wins.
    if let Some(pending) = attempt.txn.current().pending()
        && matches!(dml.kind, DmlKind::Update | DmlKind::Delete)
    {
        let old = |row: &Row| row.iter().take_packed(arity).to_row();
        rows.retain(|(row, _)| !pending.has_changed(shard, &old(row)));
    }
    if let Some(firing) = write
        .before_triggers()
        .filter(|_| dml.kind != DmlKind::Merge)
    {
        rows = Box::pin(called::before_rows(attempt, firing, dml.kind, rows, arity)).await?;
    }
    let mut changed = DmlChanges {
        events: firing.is_some_and(Firing::queues_rows).then(Vec::new),
        updates: Vec::with_capacity(rows.len()),
        count: 0,
        new_rows: new_rows::new_rows(attempt.context, &dml.rules, item, &catalog),
        returns: dml.returning.is_some(),
        tells_updated: (dml.conflict.as_ref()).is_some_and(|on| on.update.is_some()),
        returned: vec![],
        touched,
        checks: PendingChecks::new(&dml.checks),
    };
    let added = match &dml.conflict {
        None if dml.kind == DmlKind::Merge => {
            Box::pin(merge_rows(attempt, write, rows, &mut changed)).await
        }
        None => rows
            .into_iter()
            .try_for_each(|(row, diff)| changed.add(dml.kind, row, diff, arity))
            .map_err(Failure::from),
        Some(conflict) => {
            // PostgreSQL checks each proposed row before it looks for its conflict, but after the
            // earlier rows.
            let mut checked = Ok(());
            let rows = Vec::from_iter(rows.into_iter().map_while(|(row, diff)| {
                let passed = changed.pass(CheckedRows::Inserted, row);
                Some((passed.map_err(|error| checked = Err(error)).ok()?, diff))
            }));
            let resolved = resolve_conflicts(attempt, write, conflict, rows, &mut changed);
            Box::pin(resolved).await.and(checked.map_err(Failure::from))
        }
    };
    // A violated policy is reported in place of a violated constraint.
    if changed.checks.is_needed() && matches!(added, Ok(()) | Err(Failure::Sql(_))) {
        Box::pin(changed.checks.run(attempt, params, point)).await?;
    }
    added?;
    if let Some((firing, events)) = firing.zip(changed.events.take()) {
        for (change, copies) in events {
            let mut copies =
                std::iter::repeat_n(change, usize::try_from(copies).unwrap_or_default());
            copies.try_for_each(|change| firing.queue(attempt, change))?;
        }
    }
    Ok(changed)
}

/// Completes the values that are new for each row.
async fn with_defaults(
    attempt: &mut Attempt<'_>,
    write: TableWrite<'_>,
    rows: Vec<(Row, Diff)>,
) -> Result<Vec<(Row, Diff)>, Failure> {
    let TableWrite {
        dml,
        item,
        params,
        point,
        ..
    } = write;
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let mut rows = draw_defaults(attempt, &dml.drawn, rows, point.ts, &catalog)?;
    if let Some(calls) = &dml.sequences {
        rows = Box::pin(written_numbers(
            attempt, calls, rows, item.id, params, point,
        ))
        .await?;
    }
    Ok(rows)
}

/// Sorts the rows of an INSERT.
fn in_written_order(
    attempt: &Attempt<'_>,
    write: TableWrite<'_>,
    rows: Vec<(Row, Diff)>,
) -> Result<Vec<(Row, Diff)>> {
    let (dml, arity) = (write.dml, write.arity());
    if dml.order_by.is_empty() {
        return Ok(rows);
    }
    // Calls of sequences read further columns, and drop them afterwards.
    let kept = match (&dml.sequences, rows.first()) {
        (Some(_), Some((row, _))) => row.arity(),
        (None, _) | (_, None) => arity,
    };
    let finishing = Finishing {
        order_by: dml.order_by.clone(),
        ..Finishing::trivial(kept)
    };
    let rows = gather(
        finishing.finish(rows)?.map(Ok),
        attempt.cancel,
        attempt.memory,
    )?;
    Ok(rows.into_iter().map(|row| (row, 1)).collect())
}

fn with_draws(attempt: &Attempt<'_>, index: usize, params: &Params) -> Params {
    let draw = || Datum::Int64(attempt.adapter.host().rng.next_u64() as i64);
    params.with(
        index,
        &[(); RANDOM_PARAMS].map(|()| (draw(), SqlType::Int64)),
    )
}

/// Evaluates the defaults that have a new value for each row, such as `gen_random_uuid()`.
pub(super) fn draw_defaults(
    attempt: &Attempt<'_>,
    defaults: &[RandomDefault],
    rows: Vec<(Row, Diff)>,
    ts: Timestamp,
    catalog: &Arc<Catalog>,
) -> Result<Vec<(Row, Diff)>> {
    if defaults.is_empty() {
        return Ok(rows);
    }
    let mut defaults = defaults.to_vec();
    for default in &mut defaults {
        default.value.fix_time(ts);
    }
    let ctx = attempt.context.eval_context(catalog);
    let count = rows.iter().map(|(_, count)| *count);
    let is_long = count.fold(0, Diff::saturating_add) > DRAWN_INLINE_MAX;
    let drawn = with_random_defaults(rows, &defaults, &ctx);
    let drawn = block_in_place_if(is_long, || gather(drawn, attempt.cancel, attempt.memory))?;
    Ok(drawn.into_iter().map(|row| (row, 1)).collect())
}

fn returning_output(
    attempt: &Attempt<'_>,
    returning: &Returning,
    rows: &[(Row, Diff)],
    params: &Params,
    ts: Timestamp,
    catalog: &Arc<Catalog>,
) -> Result<RowSet> {
    let rows_of = ReturningRows::new(attempt.context, returning, params, ts, catalog);
    let out = rows.iter();
    let out = out.map(|(row, count)| Ok((rows_of.evaluate(row)?, *count)));
    let out = out.collect::<Result<Vec<_>>>()?;
    let each = out.into_iter().flat_map(|(row, count)| {
        std::iter::repeat_n(Ok(row), usize::try_from(count).unwrap_or_default())
    });
    let out = gather(each, attempt.cancel, attempt.memory)?;
    Ok(RowSet::new(Arc::new(returning.desc.clone()), out, "INSERT 0").returned())
}

/// The changes that a DML statement makes to its table.
pub(super) struct DmlChanges<'a> {
    updates: Vec<(Row, Diff)>,
    count: Diff,
    /// The checks that new rows must pass.
    new_rows: NewRows,
    checks: PendingChecks<'a>,
    /// Whether there is a RETURNING clause.
    returns: bool,
    /// ON CONFLICT DO UPDATE: rows for RETURNING get another column, `xmax`.
    tells_updated: bool,
    /// The rows for RETURNING.
    returned: Vec<(Row, Diff)>,
    /// For a load: the rows (MERGE) or keys (ON CONFLICT) that its chunks have changed so far.
    touched: Option<SpillingCounts>,
    /// The changes before they are consolidated, if AFTER triggers need them.
    events: Option<Vec<(RowChange, Diff)>>,
}

impl DmlChanges<'_> {
    /// The new row as it is stored, if it keeps the table's rules. Policies are checked afterwards.
    fn pass(&mut self, kind: CheckedRows, row: Row) -> Result<Row> {
        let row = self.new_rows.complete(row)?;
        self.checks.add(kind, &row);
        self.new_rows.check(row)
    }

    fn add(&mut self, kind: DmlKind, row: Row, diff: Diff, arity: usize) -> Result<()> {
        // Changes that are out of range are refused by `scratch::write`.
        self.count = self.count.saturating_add(diff);
        let returned = match kind {
            // The rows of a MERGE are taken apart by `merge::merge_rows`.
            DmlKind::Insert | DmlKind::Merge => {
                let row = self.pass(CheckedRows::Inserted, row)?;
                self.note(Event::Insert, None, Some(&row), diff);
                self.updates.push((row.clone(), diff));
                row
            }
            // The columns after those of the table are for RETURNING.
            DmlKind::Delete => {
                let old = row.iter().take_packed(arity).to_row();
                self.note(Event::Delete, Some(&old), None, diff);
                self.updates.push((old, -diff));
                row
            }
            DmlKind::Update => {
                let mut columns = row.iter();
                let old = columns.take_packed(arity).to_row();
                let mut returned = columns.remainder().to_row();
                let new = returned.iter().take_packed(arity).to_row();
                let new = self.pass(CheckedRows::Updated, new)?;
                if !self.new_rows.changes_nothing() && self.returns {
                    let others = returned.iter().skip(arity);
                    returned = Row::pack(new.iter().chain(others));
                }
                self.note(Event::Update, Some(&old), Some(&new), diff);
                self.updates.push((old, -diff));
                self.updates.push((new, diff));
                returned
            }
        };
        if self.returns {
            self.returned.push((returned, diff));
        }
        Ok(())
    }

    pub fn insert(&mut self, row: Row, diff: Diff) {
        self.note(Event::Insert, None, Some(&row), diff);
        self.write(row, diff, 0);
    }

    pub fn update(&mut self, old: Row, new: Row, diff: Diff) {
        self.note(Event::Update, Some(&old), Some(&new), diff);
        self.updates.push((old, -diff));
        self.write(new, diff, OWN_TRANSACTION);
    }

    fn note(&mut self, event: Event, old: Option<&Row>, new: Option<&Row>, copies: Diff) {
        if let Some(new) = new {
            self.checks.add(CheckedRows::Stored, new);
        }
        if let Some(events) = &mut self.events {
            let (old, new) = (old.cloned(), new.cloned());
            events.push((RowChange { event, old, new }, copies));
        }
    }

    fn write(&mut self, row: Row, diff: Diff, xmax: u32) {
        self.count = self.count.saturating_add(diff);
        if self.returns {
            let returned = if self.tells_updated {
                Row::pack(row.iter().chain([Datum::Oid(xmax)]))
            } else {
                row.clone()
            };
            self.returned.push((returned, diff));
        }
        self.updates.push((row, diff));
    }

    pub(super) fn delete(&mut self, row: Row, diff: Diff) {
        self.note(Event::Delete, Some(&row), None, diff);
        self.count = self.count.saturating_add(diff);
        self.updates.push((row, -diff));
        self.updates.push(gap());
    }
}
