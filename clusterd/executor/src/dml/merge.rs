//! MERGE: the changes that its clauses make.

use crate::dml::called::{before_rows, each_copy};
use crate::dml::{DmlChanges, TableWrite, draw_defaults};
use catalog::triggers::Event;
use planner::plans::CheckedRows;
use planner::plans::MergeKind;
use repr::error::Result;
use repr::{Datum, Diff, Row, SqlError, SqlState};
use session::Attempt;
use session::statement::compiled::DmlKind;
use session::transaction::events::RowChange;
use session::transaction::failure::Failure;
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Adds the changes that the rows of a MERGE stand for: see [`planner::plans::MergePlan`].
pub(super) async fn merge_rows(
    attempt: &mut Attempt<'_>,
    write: TableWrite<'_>,
    rows: Vec<(Row, Diff)>,
    changed: &mut DmlChanges<'_>,
) -> Result<(), Failure> {
    let (
        TableWrite {
            dml, item, point, ..
        },
        arity,
    ) = (write, write.arity());
    let state = Arc::clone(attempt.txn.statement_view(point).0);
    let table = item
        .shard()
        .and_then(|shard| state.shard(shard))
        .ok_or(Failure::CatalogMoved)?;
    let firing = write.before_triggers();
    let rows = match firing {
        Some(_) => each_copy(rows).map(|row| (row, 1)).collect(),
        None => rows,
    };
    let mut inserted: Vec<Vec<(Row, Diff)>> = vec![vec![]; dml.clauses.len()];
    let mut hits = BTreeMap::new();
    for (row, diff) in rows {
        let mut columns = row.iter();
        let number = match columns.next() {
            Some(Datum::Int32(number)) => usize::try_from(number).ok(),
            _ => None,
        };
        let unknown = || SqlError::internal("MERGE returned an unknown clause");
        let number = number.filter(|n| *n < dml.clauses.len());
        let number = number.ok_or_else(unknown)?;
        let old = columns.take_packed(arity).to_row();
        let new = columns.take_packed(arity).to_row();
        let kind = dml.clauses[number].kind;
        if kind == MergeKind::Insert {
            inserted[number].push((new, diff));
            continue;
        }
        // A collision could only refuse the statement.
        let key = xxhash_rust::xxh3::xxh3_128(old.as_bytes()).to_le_bytes();
        let in_chunk: &mut Diff = hits.entry(key).or_default();
        *in_chunk += diff;
        let hit = *in_chunk
            + changed
                .touched
                .as_ref()
                .map_or(Ok(0), |earlier| earlier.get(&key))?;
        let pending = attempt.txn.current().pending();
        if hit > 1 && hit > table.read(CoveredBy::QueryPlan).copies_of(old.as_ref())?
            || pending.is_some_and(|pending| pending.has_changed(table.id(), &old))
        {
            return Err(affected_twice().into());
        }
        let (event, checked) = match kind {
            MergeKind::Update => (Event::Update, CheckedRows::BeforeUpdate),
            MergeKind::Delete => (Event::Delete, CheckedRows::Deleted),
            MergeKind::Insert | MergeKind::Nothing => return Err(unknown().into()),
        };
        changed.checks.add(checked, &old);
        let mut change = RowChange {
            event,
            old: firing.map(|_| old.clone()),
            new: event.has_new().then_some(new),
        };
        if let Some(firing) = firing {
            // No trigger may see a row that a policy hides.
            changed.checks.run(attempt, write.params, point).await?;
            if !firing.before(attempt, &mut change).await? {
                continue;
            }
        }
        match change.new {
            Some(new) => {
                let new = changed.pass(CheckedRows::Updated, new)?;
                changed.update(old, new, diff);
            }
            None => changed.delete(old, diff),
        }
    }
    if let Some(earlier) = &mut changed.touched {
        hits.iter()
            .try_for_each(|(key, hit)| earlier.add(key, *hit))?;
    }
    for (clause, rows) in dml.clauses.iter().zip(inserted) {
        let catalog = Arc::clone(state.catalog());
        let mut rows = draw_defaults(attempt, &clause.drawn, rows, point.ts, &catalog)?;
        if let Some(firing) = firing {
            rows = before_rows(attempt, firing, DmlKind::Insert, rows, arity).await?;
        }
        for (row, diff) in rows {
            let row = changed.pass(CheckedRows::Inserted, row)?;
            changed.insert(row, diff);
        }
    }
    Ok(())
}

pub(super) fn affected_twice() -> SqlError {
    SqlError::new(
        SqlState::CARDINALITY_VIOLATION,
        "MERGE command cannot affect row a second time",
    )
    .with_hint("Ensure that not more than one source row matches any one target row.")
}
