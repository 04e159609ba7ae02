//! Writes whose rows pass BEFORE or INSTEAD OF triggers, or whose routines may change their table in the meantime.

use super::{
    TableWrite, changes_of, in_written_order, merge, upsert, with, with_defaults, write_changes,
};
use crate::query::read_rows;
use crate::trigger::Firing;
use catalog::Item;
use catalog::triggers::Event;
use repr::error::Result;
use repr::{Diff, Row, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::DmlKind;
use session::transaction::events::RowChange;
use session::transaction::failure::Failure;
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::collections::HashSet;

const ROWS_PER_CHECK: u64 = 64;

/// Writes one row after another, so that the triggers of each see the earlier ones. Returns the number of
/// changes, and the rows for RETURNING.
pub(super) async fn write_by_row(
    attempt: &mut Attempt<'_>,
    write: TableWrite<'_>,
    rows: Vec<(Row, Diff)>,
) -> Result<(Diff, Vec<(Row, Diff)>), Failure> {
    let (dml, mut count, mut returned) = (write.dml, 0, vec![]);
    // The savepoint of the calls has to precede the first row.
    attempt.protect_calls();
    attempt.txn.current_mut().begin_writing_by_row();
    with::write_pending(attempt, write.point)?;
    let mut written = HashSet::new();
    for row in each_copy(rows) {
        attempt.cancel.check()?;
        let changed = changes_of(attempt, write, vec![(row, 1)], None).await?;
        let untouched = check_untouched(attempt, write.item, &changed.updates, write.point);
        let is_own = changed
            .updates
            .iter()
            .any(|(row, diff)| *diff < 0 && written.contains(row));
        match dml.kind {
            DmlKind::Insert if is_own => return Err(upsert::affected_twice().into()),
            DmlKind::Merge if is_own && untouched.is_err() => {
                return Err(merge::affected_twice().into());
            }
            _ => untouched?,
        }
        if dml.conflict.is_some() || dml.kind == DmlKind::Merge {
            written.extend(changed.updates.iter().map(|(row, _)| row.clone()));
        }
        let (added, rows) = write_changes(attempt, write, changed).await?;
        with::write_pending(attempt, write.point)?;
        count += added;
        returned.extend(rows);
    }
    Ok((count, returned))
}

/// Hands the rows of a statement on a view to its INSTEAD OF triggers. Returns the number of rows that
/// they have accepted, and those for RETURNING.
pub(super) async fn write_instead(
    attempt: &mut Attempt<'_>,
    write: TableWrite<'_>,
) -> Result<(Diff, Vec<(Row, Diff)>), Failure> {
    let TableWrite {
        dml,
        item,
        params,
        point,
        ..
    } = write;
    attempt.txn.rely_on(point, item.id);
    let rows = read_rows(attempt, &dml.exec, params, point, None).await?;
    let mut rows = with_defaults(attempt, write, in_written_order(attempt, write, rows)?).await?;
    if let Some(firing) = write.firing {
        if attempt.txn.current().pending().is_some() && firing.planned().call_by_row() {
            attempt.protect_calls();
            attempt.txn.current_mut().begin_writing_by_row();
            with::write_pending(attempt, point)?;
        }
        rows = before_rows(attempt, firing, dml.kind, rows, write.arity()).await?;
    }
    let old_columns = if dml.kind == DmlKind::Update {
        write.arity()
    } else {
        0
    };
    let returned = rows
        .iter()
        .map(|(row, copies)| (Row::pack(row.iter().skip(old_columns)), *copies));
    Ok((
        rows.iter().map(|(_, copies)| copies).sum(),
        returned.collect(),
    ))
}

/// The rows of an INSERT, an UPDATE or a DELETE as their BEFORE or INSTEAD OF triggers leave them.
pub(super) async fn before_rows(
    attempt: &mut Attempt<'_>,
    firing: &Firing,
    kind: DmlKind,
    rows: Vec<(Row, Diff)>,
    arity: usize,
) -> Result<Vec<(Row, Diff)>, Failure> {
    let event = match kind {
        DmlKind::Insert | DmlKind::Merge => Event::Insert,
        DmlKind::Update => Event::Update,
        DmlKind::Delete => Event::Delete,
    };
    let (mut passed, mut bytes, mut memory) = (Vec::with_capacity(rows.len()), 0, None);
    for (row, number) in each_copy(rows).zip(1u64..) {
        let mut columns = row.iter();
        let old = event.has_old().then(|| columns.take_packed(arity).to_row());
        let new = event.has_new().then(|| columns.take_packed(arity).to_row());
        let mut change = RowChange { event, old, new };
        if firing.before(attempt, &mut change).await? {
            let row = Row::pack(
                change
                    .old
                    .iter()
                    .chain(&change.new)
                    .flatten()
                    .chain(columns),
            );
            bytes += row.heap_bytes() + size_of::<(Row, Diff)>();
            passed.push((row, 1));
        }
        if number.is_multiple_of(ROWS_PER_CHECK) {
            attempt.memory.hold(&mut memory, bytes)?;
            attempt.cancel.check()?;
        }
    }
    Ok(passed)
}

/// Triggers fire for each of several equal rows.
pub(super) fn each_copy(rows: Vec<(Row, Diff)>) -> impl Iterator<Item = Row> {
    rows.into_iter().flat_map(|(row, copies)| {
        std::iter::repeat_n(row, usize::try_from(copies).unwrap_or_default())
    })
}

/// # Errors
/// 55006 if the table has another definition now, and 27000 if it lacks a row that `updates` remove.
pub fn check_untouched(
    attempt: &Attempt<'_>,
    item: &Item,
    updates: &[(Row, Diff)],
    point: &ReadPoint,
) -> Result<()> {
    let (state, _) = attempt.txn.snapshot().view(point);
    let is_same = state
        .catalog()
        .item(item.id)
        .is_some_and(|now| now.columns() == item.columns() && now.shard() == item.shard());
    let Some(table) = item
        .shard()
        .and_then(|shard| state.shard(shard))
        .filter(|_| is_same)
    else {
        let name = &item.name;
        let message = format!(
            "cannot alter or drop \"{name}\" because it is being used by active queries in this session"
        );
        return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
    };
    for (row, diff) in updates.iter().filter(|(_, diff)| *diff < 0) {
        if table.read(CoveredBy::QueryPlan).copies_of(row.as_ref())? < -diff {
            let message = "tuple to be updated was already modified by an operation triggered by the current command";
            return Err(SqlError::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, message).with_hint(
                "Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.",
            ));
        }
    }
    Ok(())
}
