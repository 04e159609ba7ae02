//! CREATE, ALTER and DROP of enum types, composite types and domains.
//!
//! Most changes concern the catalog only. Rows contain the labels of enum values, so RENAME VALUE
//! also changes the rows that have the label, in the same transaction. A domain gets a condition
//! only if the values that exist satisfy it.

use super::alter::upstream::adapt_sinks;
use super::readers::{update_ops, with_old_dataflow};
use super::replace::dependents;
use super::{PlanOptions, plan_again};
use catalog::{Catalog, Item, ItemKind};
use executor::transaction::catalog_ops::{add_ops, check_keeps_history, has_other_dataflow};
use executor::transaction::claims::WriteKind;
use executor::transaction::scratch;
use host::block_in_place;
use node::env::commit::{TRANSACTION_BYTES_MAX, transaction_too_large};
use planner::statement::ddl::function::Affected;
use planner::statement::ddl::function::follow_renames;
use planner::statement::{AlterTypePlan, DomainScan, TypePlan, TypeStep, source_of_type};
use repr::error::Result;
use repr::{Datum, Diff, EnumType, GlobalId, Row, RowArena, SqlError, SqlState, SqlType};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::registry::CancelHandle;
use session::statement::values::with_values;
use session::transaction::Transaction;
use session::transaction::reads::Read;
use session::transaction::row_access::{CoveredBy, RowAccess};
use state::command::CatalogOp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Rows processed between two checks for cancellation.
const CHECK_ROWS: usize = 1 << 12;

/// The changed rows of a table.
type Relabeled = (Arc<Item>, Vec<(Row, Diff)>);

pub(super) fn change_type(
    attempt: &mut Attempt<'_>,
    plan: &TypePlan,
    point: &ReadPoint,
    catalog: &Arc<Catalog>,
) -> Result<()> {
    attempt.messages.planner_notices(&plan.notices);
    let ops = match &plan.step {
        TypeStep::Create(ty) => vec![CatalogOp::CreateType(Arc::new(ty.clone()))],
        TypeStep::Drop { types, .. } => vec![CatalogOp::DropTypes(types.clone())],
        TypeStep::Alter(alter) => {
            return block_in_place(|| alter_type(attempt, alter, point, catalog));
        }
    };
    add_ops(attempt, ops, point, |_| false)
}

fn alter_type(
    attempt: &mut Attempt<'_>,
    alter: &AlterTypePlan,
    point: &ReadPoint,
    catalog: &Arc<Catalog>,
) -> Result<()> {
    let mut ops = type_ops(attempt, alter, catalog)?;
    if source_of_type(catalog, alter.ty.id).is_some() {
        ops.extend(adapt_sinks(catalog, &ops)?);
    }
    let change = |name: &str| format!("change a name that the plan of \"{name}\" contains");
    check_keeps_history(attempt.txn, &ops, point, change)?;
    let mut changed = vec![];
    // Rows that were checked or changed before a replay stay as they are.
    if attempt.txn.catalog_changes().replaying().is_none() {
        if let Some(scan) = &alter.scan {
            scan_domain(attempt, scan, point, catalog)?;
        }
        if let Some(ty) = alter.ty.as_enum().filter(|_| !alter.renamed.is_empty()) {
            changed = relabeled(attempt.txn, attempt.cancel, ty, point, catalog)?;
        }
    }
    add_ops(attempt, ops, point, |item| {
        has_other_dataflow(catalog, item)
    })?;
    for (item, rows) in changed {
        if let Some(shard) = item.shard() {
            attempt.txn.read(Read::Table(shard));
            scratch::write(attempt, point, &item, shard, rows, WriteKind::Change)?;
        }
    }
    Ok(())
}

fn type_ops(
    attempt: &Attempt<'_>,
    alter: &AlterTypePlan,
    catalog: &Catalog,
) -> Result<Vec<CatalogOp>> {
    let types = std::iter::once(&alter.ty).chain(&alter.domains);
    let types: Vec<_> = types.cloned().map(Arc::new).collect();
    let mut before = catalog.clone();
    types.iter().for_each(|ty| before.change_type(ty));
    follow_renames(catalog, &mut before, &Affected::by(catalog, [alter.ty.id]));
    for (table, rules) in &alter.rules {
        Arc::make_mut(&mut before.rules).set(*table, rules.clone());
    }
    let mut after = before.clone();
    let mut updates: BTreeMap<_, _> = (alter.updates.iter().cloned())
        .map(|item| (item.id, Arc::new(item)))
        .collect();
    after.items.extend(updates.values().cloned());
    let mut ops: Vec<_> = types.into_iter().map(CatalogOp::ChangeType).collect();
    if !alter.renamed.is_empty() {
        let maker = PlanOptions {
            again: true,
            ..PlanOptions::new(attempt)
        };
        // A plan may also have what was computed from the old name, such as a text.
        let mut named: BTreeSet<GlobalId> = updates.keys().copied().collect();
        let views = updates.values().filter(|item| item.query_sql().is_some());
        named.extend(views.flat_map(|view| dependents(&after, view.id)));
        named.extend(crate::function::calling_views(&after));
        let maintained = after.items.maintained();
        let stale = maintained.filter(|item| {
            named.contains(&item.id) || alter.renamed.iter().any(|value| has_value(item, value))
        });
        let stale: Vec<Arc<Item>> = stale.cloned().collect();
        for item in stale {
            let old = catalog.item(item.id).ok_or_else(SqlError::conflict)?;
            let new = plan_again(&after, &item, &maker)?;
            let item = Arc::new(with_old_dataflow(catalog, old, new, &maker)?);
            after.items.put(Arc::clone(&item));
            updates.insert(item.id, item);
        }
        let updates = updates.into_values().collect();
        ops.extend(update_ops(&before, updates, &BTreeSet::new(), &maker)?);
    } else {
        ops.extend(updates.into_values().map(CatalogOp::UpdateItem));
    }
    let rules = alter.rules.iter().cloned();
    ops.extend(rules.map(|(table, rules)| CatalogOp::SetRules { table, rules }));
    Ok(ops)
}

/// The rows that have a label which the type calls something else now, each without and then
/// with the new label.
fn relabeled(
    txn: &Transaction,
    cancel: &Arc<CancelHandle>,
    ty: &EnumType,
    point: &ReadPoint,
    catalog: &Catalog,
) -> Result<Vec<Relabeled>> {
    let (state, ts) = txn.snapshot().view(point);
    let (mut found, mut bytes) = (vec![], 0);
    for item in catalog.items.values().filter(|item| item.has_type(ty.oid)) {
        let ItemKind::Table(table) = &item.kind else {
            continue;
        };
        // Its source copies it again.
        if catalog.rules.upstream_of(item.id).is_some() {
            continue;
        }
        let columns = table.columns.iter().enumerate();
        let columns = columns.filter(|(_, c)| !c.is_dropped() && c.ty.mentions(ty.oid));
        let columns: Vec<(usize, &SqlType)> = columns.map(|(at, c)| (at, &c.ty)).collect();
        let shard = state.shard(table.shard).ok_or_else(SqlError::conflict)?;
        let (mut cursor, mut rows, mut count) =
            (shard.read(CoveredBy::TableRead).cursor(ts)?, vec![], 0usize);
        while let Some((row, times)) = cursor.next_row()? {
            count += 1;
            if count.is_multiple_of(CHECK_ROWS) {
                cancel.check()?;
            }
            let (old, arena) = (row.to_row(), RowArena::new());
            let mut values = old.unpack();
            for (column, of) in &columns {
                values[*column] = ty.renewed(of, values[*column], &arena);
            }
            let new = Row::pack_slice(&values);
            if new == old {
                continue;
            }
            bytes += old.byte_len() + new.byte_len();
            if bytes > TRANSACTION_BYTES_MAX {
                return Err(transaction_too_large());
            }
            rows.extend([(old, -times), (new, times)]);
        }
        found.push((Arc::clone(item), rows));
    }
    Ok(found)
}

/// Checks the values of a domain that gets another condition.
fn scan_domain(
    attempt: &mut Attempt<'_>,
    scan: &DomainScan,
    point: &ReadPoint,
    catalog: &Arc<Catalog>,
) -> Result<()> {
    let mut condition = scan.condition.clone();
    let (_, looked_up) = with_values(attempt, catalog, |values| {
        values.put_into_scalar(&mut condition);
        condition.fix_time(point.ts);
    });
    attempt.txn.read_catalog_if(looked_up);
    let ctx = attempt.context.eval_context(catalog);
    let (state, ts) = attempt.txn.snapshot().view(point);
    let state = Arc::clone(state);
    for (table, column) in &scan.columns {
        let item = catalog.item(*table).ok_or_else(SqlError::conflict)?;
        let shard = item.shard().and_then(|shard| state.shard(shard));
        let shard = shard.ok_or_else(SqlError::conflict)?;
        // The commit fails if rows have changed since.
        attempt.txn.read(Read::Table(shard.id()));
        let (mut cursor, mut count) = (shard.read(CoveredBy::TableRead).cursor(ts)?, 0usize);
        while let Some((row, _)) = cursor.next_row()? {
            count += 1;
            if count.is_multiple_of(CHECK_ROWS) {
                attempt.cancel.check()?;
            }
            let (value, arena) = ([row.column(*column)], RowArena::new());
            let kept = plan::guarded(|| condition.eval(&ctx, &value, &arena))?;
            if kept == Datum::FALSE {
                return Err(violated(scan, item, *column));
            }
        }
    }
    Ok(())
}

/// The error of values that exist and break the new condition.
fn violated(scan: &DomainScan, item: &Item, column: usize) -> SqlError {
    let columns = item.columns().unwrap_or_default();
    let column = columns.get(column).map_or("", |column| &column.name);
    let (sqlstate, problem) = if scan.is_not_null {
        (SqlState::NOT_NULL_VIOLATION, "null values")
    } else {
        (
            SqlState::CHECK_VIOLATION,
            "values that violate the new constraint",
        )
    };
    let table = &item.name;
    let message = format!("column \"{column}\" of table \"{table}\" contains {problem}");
    SqlError::new(sqlstate, message)
}

/// Whether the dataflow of an item may have the value or the name as a constant.
fn has_value(item: &Item, value: &[u8]) -> bool {
    let plan = item.plan();
    plan.is_some_and(|plan| plan.bytes.windows(value.len()).any(|part| part == value))
}
