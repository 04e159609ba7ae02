//! MERGE: the changes that its clauses make.

use crate::dml::{DmlChanges, draw_defaults};
use planner::plans::CheckedRows;
use planner::plans::MergeKind;
use repr::error::Result;
use repr::{Datum, Diff, Row, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::CompiledDml;
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::collections::BTreeMap;
use std::sync::Arc;
use table_engine::shard::Shard;

/// Adds the changes that the rows of a MERGE stand for: see [`planner::plans::MergePlan`].
pub(super) fn merge_rows(
    attempt: &Attempt<'_>,
    dml: &CompiledDml,
    rows: Vec<(Row, Diff)>,
    table: &Shard,
    arity: usize,
    point: &ReadPoint,
    changed: &mut DmlChanges<'_>,
) -> Result<()> {
    let (state, _) = attempt.txn.snapshot().view(point);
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
            return Err(affected_twice());
        }
        match kind {
            MergeKind::Update => {
                changed.checks.add(CheckedRows::BeforeUpdate, &old);
                let new = changed.pass(CheckedRows::Updated, new)?;
                changed.update(old, new, diff);
            }
            MergeKind::Delete => {
                changed.checks.add(CheckedRows::Deleted, &old);
                changed.delete(old, diff);
            }
            MergeKind::Insert | MergeKind::Nothing => return Err(unknown()),
        }
    }
    if let Some(earlier) = &mut changed.touched {
        hits.iter()
            .try_for_each(|(key, hit)| earlier.add(key, *hit))?;
    }
    for (clause, rows) in dml.clauses.iter().zip(inserted) {
        let catalog = Arc::clone(state.catalog());
        for (row, diff) in draw_defaults(attempt, &clause.drawn, rows, point.ts, &catalog)? {
            let row = changed.pass(CheckedRows::Inserted, row)?;
            changed.insert(row, diff);
        }
    }
    Ok(())
}

fn affected_twice() -> SqlError {
    SqlError::new(
        SqlState::CARDINALITY_VIOLATION,
        "MERGE command cannot affect row a second time",
    )
    .with_hint("Ensure that not more than one source row matches any one target row.")
}
