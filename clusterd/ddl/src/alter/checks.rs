//! Constraints that existing rows have to satisfy.

use catalog::rules::{ForeignKey, Rule};
use catalog::{Catalog, Item, ItemKind, KeyConstraint, Table};
use executor::transaction::references::check_references;
use executor::transaction::rejection::key_text;
use planner::plans::AlterPlan;
use planner::statement::RowRules;
use repr::error::{ConstraintNames, Result};
use repr::{GlobalId, Row, SqlError, SqlState, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::registry::CancelHandle;
use session::statement::new_rows::new_rows_by;
use session::transaction::reads::Read;
use session::transaction::references::violated;
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::sync::Arc;
use table_engine::shard::Shard;

/// Rows read between two checks for cancellation.
const CHECK_ROWS: usize = 1 << 12;

/// Constraints that the rows of a table have to satisfy, because it gets them now.
pub(super) struct RowChecks {
    pub table: GlobalId,
    pub not_null: Vec<usize>,
    /// Numbers of keys.
    pub keys: Vec<usize>,
    /// New CHECK constraints.
    rules: RowRules,
    references: Vec<ForeignKey>,
}

impl RowChecks {
    /// The checks that the existing rows of the altered table must pass, if any. `added` are the
    /// values of new columns in these rows.
    pub fn of(plan: &AlterPlan, added: &Row, catalog: &Catalog) -> Option<RowChecks> {
        let old = catalog.item(plan.id)?;
        let new = plan.updates.iter().find(|item| item.id == plan.id);
        let (ItemKind::Table(old), ItemKind::Table(new)) = (&old.kind, &new.unwrap_or(old).kind)
        else {
            return None;
        };
        let (arity, added) = (old.columns.len(), added.unpack());
        let may_be_null = |column: &&usize| match column.checked_sub(arity) {
            Some(at) => added.get(at).is_none_or(|value| value.is_null()),
            None => true,
        };
        let has_new_values = |column: &usize| {
            let mut retyped = plan.retyped.iter();
            *column >= arity || retyped.any(|(retyped, _)| retyped == column)
        };
        let needs_check = |at: &usize| {
            let key = &new.keys[*at];
            old.keys.iter().all(|old| old.id != key.id) || key.columns.iter().any(has_new_values)
        };
        let checks = RowChecks {
            table: plan.id,
            not_null: plan.not_null.iter().filter(may_be_null).copied().collect(),
            keys: (0..new.keys.len()).filter(needs_check).collect(),
            rules: plan.passes.clone(),
            references: plan.references.clone(),
        };
        let demands = !checks.not_null.is_empty()
            || !checks.keys.is_empty()
            || checks.rules.exprs().next().is_some()
            || !checks.references.is_empty();
        demands.then_some(checks)
    }
}

/// Checks the rows of a table that has new constraints in the transaction's own state.
pub(super) fn check_rows(
    attempt: &mut Attempt<'_>,
    checks: &RowChecks,
    point: &ReadPoint,
) -> Result<()> {
    let state = Arc::clone(attempt.txn.snapshot().view(point).0);
    let (catalog, ts) = (state.catalog(), state.last_ts());
    let item = catalog.item(checks.table).ok_or_else(SqlError::conflict)?;
    let ItemKind::Table(table) = &item.kind else {
        return Err(SqlError::internal(
            "constraints on something else than a table",
        ));
    };
    // The commit fails if rows have changed since.
    attempt.txn.read(Read::Table(table.shard));
    let shard = state.shard(table.shard).ok_or_else(SqlError::conflict)?;
    if let Some(column) = first_null(shard, ts, &checks.not_null, attempt.cancel)? {
        return Err(has_nulls(catalog, item, table, column));
    }
    let go_on = || attempt.cancel.check().is_ok();
    for key in &checks.keys {
        match shard
            .read(CoveredBy::TableRead)
            .check_unique(*key, ts, &go_on)?
        {
            None => attempt.cancel.check()?,
            Some(Ok(())) => {}
            Some(Err(value)) => {
                let rules = catalog.rules.of(item.id);
                let key = &table.keys[*key];
                return Err(duplicated(
                    attempt.context,
                    catalog,
                    (item, rules),
                    key,
                    &value,
                ));
            }
        }
    }
    if checks.rules.exprs().next().is_some() {
        let rules = new_rows_by(attempt, checks.rules.clone(), item, catalog);
        let mut cursor = shard.read(CoveredBy::TableRead).cursor(ts)?;
        for number in 0usize.. {
            if number.is_multiple_of(CHECK_ROWS) {
                attempt.cancel.check()?;
            }
            let Some((row, _)) = cursor.next_row()? else {
                break;
            };
            if let Some(name) = rules.violated_check(&row.to_row())? {
                return Err(violates(catalog, item, name));
            }
        }
    }
    for key in &checks.references {
        check_references(attempt, item.id, key, point)?;
    }
    Ok(())
}

/// Checks the new keys in the rows that have changed after `since`, and returns the number of these
/// rows.
pub(super) fn check_changed_keys(
    attempt: &Attempt<'_>,
    checks: &RowChecks,
    point: &ReadPoint,
    since: Timestamp,
) -> Result<usize> {
    let state = attempt.txn.snapshot().view(point).0;
    let catalog = state.catalog();
    let item = catalog.item(checks.table).ok_or_else(SqlError::conflict)?;
    let shard = item
        .shard()
        .and_then(|shard| state.shard(shard))
        .ok_or_else(SqlError::conflict)?;
    let mut changed = 0;
    for key in &checks.keys {
        changed = shard
            .read(CoveredBy::TableRead)
            .check_unique_since(*key, since)?
            .map_err(|value| {
                let table = (&**item, catalog.rules.of(item.id));
                duplicated(
                    attempt.context,
                    catalog,
                    table,
                    &catalog::item::keys_of(item)[*key],
                    &value,
                )
            })?;
    }
    Ok(changed)
}

/// 23505 for a key that the table does not have yet.
pub(super) fn duplicated(
    context: &Context,
    catalog: &Catalog,
    (item, rules): (&Item, &[Rule]),
    key: &KeyConstraint,
    value: &Row,
) -> SqlError {
    let shown = key_text(context, rules, item, key, value);
    let message = format!("could not create unique index \"{}\"", key.name);
    let mut error = SqlError::new(SqlState::UNIQUE_VIOLATION, message)
        .with_detail(format!("Key {shown} is duplicated."));
    error.violated = Some(ConstraintNames {
        constraint: Some(key.name.clone()),
        ..violated(catalog, item)
    });
    error
}

/// 23514 for a CHECK constraint that the table does not have yet.
pub(super) fn violates(catalog: &Catalog, item: &Item, name: &str) -> SqlError {
    let message = format!(
        "check constraint \"{name}\" of relation \"{}\" is violated by some row",
        item.name
    );
    let mut error = SqlError::new(SqlState::CHECK_VIOLATION, message);
    error.violated = Some(ConstraintNames {
        constraint: Some(name.to_owned()),
        ..violated(catalog, item)
    });
    error
}

/// 23502 for a column that must not have NULLs from now on.
pub(super) fn has_nulls(catalog: &Catalog, item: &Item, table: &Table, column: usize) -> SqlError {
    let column = &table.columns[column].name;
    let message = format!(
        "column \"{column}\" of relation \"{}\" contains null values",
        item.name
    );
    let mut error = SqlError::new(SqlState::NOT_NULL_VIOLATION, message);
    error.violated = Some(ConstraintNames {
        column: Some(column.clone()),
        ..violated(catalog, item)
    });
    error
}

/// The first of these columns that has a NULL.
fn first_null(
    shard: &Shard,
    ts: Timestamp,
    columns: &[usize],
    cancel: &CancelHandle,
) -> Result<Option<usize>> {
    if columns.is_empty() {
        return Ok(None);
    }
    let mut cursor = shard.read(CoveredBy::TableRead).cursor(ts)?;
    let mut rows = 0usize;
    while let Some((row, _)) = cursor.next_row()? {
        let is_null = |column: &&usize| row.column(**column).is_null();
        if let Some(column) = columns.iter().find(is_null) {
            return Ok(Some(*column));
        }
        rows += 1;
        if rows.is_multiple_of(CHECK_ROWS) {
            cancel.check()?;
        }
    }
    Ok(None)
}
