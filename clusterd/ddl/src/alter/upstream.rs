//! Runs the plan of a migration: the change of a table that a source writes.
//!
//! If a column gets a type that is stored differently, the table is copied again anyway. Until then
//! it keeps its rows, with the values that the new type can read and NULL for the others. But a
//! policy or a view could take such a NULL for a permission, so in that case the row is left out. The
//! table is emptied if its rows could break the new key.

use super::references::ChangedReferences;
use super::rewrite::Rewrite;
use super::{Columns, added_values, alter_ops, new_rules, restart_replans, table_op};
use crate::PlanOptions;
use crate::function::with_definitions;
use crate::readers::{update_ops, with_old_dataflow};
use crate::replace::{dependents, retyped_item, update_in_order, updated_item};
use catalog::item::keys_of;
use catalog::{Catalog, Item, ItemKind};
use executor::transaction::catalog_ops::{add_ops, check_keeps_history, ends_history, show_ops};
use executor::transaction::claims::WriteKind;
use executor::transaction::scratch::write_unlinked;
use planner::plans::AlterPlan;
use repr::error::Result;
use repr::{GlobalId, SqlError, SqlState, SqlType};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use state::command::CatalogOp;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Afterwards the transaction reads the new definitions. If there are several plans, they only change
/// types, each of another table.
pub(crate) fn migrate(
    attempt: &mut Attempt<'_>,
    plans: &[AlterPlan],
    point: &ReadPoint,
) -> Result<()> {
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let (mut changes, mut rewrites) = (vec![], vec![]);
    for plan in plans {
        let old = catalog.item(plan.id).ok_or_else(SqlError::conflict)?;
        let Some(new) = plan.updates.iter().find(|item| item.id == plan.id) else {
            continue;
        };
        let keeps_rows = keeps_key(old, new);
        let columns = Columns {
            added: added_values(attempt.context, attempt.txn, plan, &catalog)?,
            fills: !plan.retyped.is_empty() || !keeps_rows,
        };
        if columns.fills {
            let references = ChangedReferences::of(plan, &catalog);
            let rewrite = Rewrite::new(
                attempt,
                plan,
                &columns.added,
                None,
                references,
                point,
                &catalog,
            )?;
            rewrites.push((rewrite.converting(&plan.not_null), keeps_rows));
        }
        changes.push((plan, columns));
    }
    let ops = match &changes[..] {
        [(plan, columns)] => alter_ops(attempt, plan, columns, &catalog)?,
        changes => joint_ops(changes, &catalog, &plan_options(attempt))?,
    };
    add_with_sinks(attempt, ops, &catalog, point)?;
    for (rewrite, keeps_rows) in rewrites {
        let rows = match (keeps_rows, rewrite.is_load(attempt)) {
            (true, false) => rewrite.rows(attempt)?,
            // A transaction has a turn if it competes with other DDL, to which a long rewrite would lose.
            (true, true) if attempt.held_locks().turn().is_none() => {
                rewrite.load(attempt)?;
                continue;
            }
            (_, _) => vec![],
        };
        write_unlinked(
            attempt,
            point,
            rewrite.item(),
            rewrite.shard(),
            rows,
            WriteKind::Replace,
        )?;
    }
    Ok(())
}

/// Plans the views once, with the new types of all tables. A join may fit none of the states in between.
fn joint_ops(
    changes: &[(&AlterPlan, Columns)],
    before: &Catalog,
    maker: &PlanOptions<'_>,
) -> Result<Vec<CatalogOp>> {
    let (mut after, mut ops, mut readers) = (before.clone(), vec![], BTreeSet::new());
    for (plan, columns) in changes {
        for item in &plan.updates {
            if let (Some(ItemKind::Table(old)), ItemKind::Table(new)) =
                (before.item(item.id).map(|old| &old.kind), &item.kind)
            {
                let item = Arc::new(item.clone());
                ops.push(table_op(before, &item, (old, new), columns)?);
                after.items.put(item);
            }
        }
        readers.extend(dependents(before, plan.id));
    }
    let readers = update_in_order(after, readers, |after, reader| {
        retyped_item(before, after, reader, maker)
    })?;
    ops.extend(reader_ops(before, readers, maker)?);
    for (plan, _) in changes {
        ops.extend(
            plan.security
                .iter()
                .map(|security| crate::set_security(plan.id, security)),
        );
        ops.extend(new_rules(before, plan).map(|rules| CatalogOp::SetRules {
            table: plan.id,
            rules,
        }));
    }
    Ok(ops)
}

/// Builds the views again whose values have the names of a table's columns, as `to_jsonb(t)` does.
/// `before` is the catalog in which a column had another name.
pub(crate) fn follow_column_name(
    attempt: &mut Attempt<'_>,
    table: GlobalId,
    before: &Catalog,
    point: &ReadPoint,
) -> Result<()> {
    let (renamed, maker) = (
        Arc::clone(attempt.txn.snapshot().view(point).0.catalog()),
        plan_options(attempt),
    );
    let readers = update_in_order(
        Catalog::clone(&renamed),
        dependents(&renamed, table),
        |after, reader| {
            let old = before.item(reader.id).ok_or_else(SqlError::conflict)?;
            with_old_dataflow(
                before,
                old,
                updated_item(&renamed, after, reader, &maker)?,
                &maker,
            )
        },
    )?;
    let ops = reader_ops(&renamed, readers, &maker)?;
    add_with_sinks(attempt, ops, &renamed, point)
}

fn plan_options<'a>(attempt: &Attempt<'a>) -> PlanOptions<'a> {
    PlanOptions {
        again: true,
        ..PlanOptions::new(attempt)
    }
}

fn reader_ops(
    before: &Catalog,
    mut readers: Vec<Arc<Item>>,
    maker: &PlanOptions<'_>,
) -> Result<Vec<CatalogOp>> {
    let mut ops = Vec::from_iter(restart_replans(before, &readers));
    readers.retain(|item| before.item(item.id) != Some(item));
    ops.extend(update_ops(before, readers, &BTreeSet::new(), maker)?);
    Ok(ops)
}

fn add_with_sinks(
    attempt: &mut Attempt<'_>,
    mut ops: Vec<CatalogOp>,
    before: &Catalog,
    point: &ReadPoint,
) -> Result<()> {
    if ops.is_empty() {
        return Ok(());
    }
    ops.extend(adapt_sinks(before, &ops)?);
    check_keeps_history(attempt.txn, &ops, point, |name| {
        format!("build \"{name}\" again")
    })?;
    add_ops(attempt, ops.clone(), point, |_| false)?;
    if attempt.txn.status().is_single() {
        show_ops(attempt.context, attempt.txn, &ops, point)?;
    }
    Ok(())
}

/// Whether each integer of the first type is one of the second.
pub(crate) fn is_wider_integer(old: &SqlType, new: &SqlType) -> bool {
    matches!(
        (old, new),
        (SqlType::Int16, SqlType::Int32) | (SqlType::Int16 | SqlType::Int32, SqlType::Int64)
    )
}

/// Whether the old rows surely have different keys in the new table.
fn keeps_key(old: &Item, new: &Item) -> bool {
    let (before, after) = (
        old.columns().unwrap_or_default(),
        new.columns().unwrap_or_default(),
    );
    let stays = |at: &usize| {
        let (old, new) = (&before[*at].ty, &after[*at].ty);
        old.widens_to(new) || is_wider_integer(old, new) || *new == SqlType::Text
    };
    keys_of(new)
        .iter()
        .all(|key| keys_of(old).contains(key) && key.columns.iter().all(stays))
}

/// Has the sinks to PostgreSQL begin anew whose relation gets other types or loses its history. They
/// then write the rows that differ. Other sinks keep the types that their receivers know.
pub(crate) fn adapt_sinks(before: &Catalog, ops: &[CatalogOp]) -> Result<Vec<CatalogOp>> {
    let (after, mut restarts) = (with_definitions(before, ops), vec![]);
    for item in after.items.sources() {
        let mut item = Item::clone(item);
        let ItemKind::Sink(sink) = &mut item.kind else {
            continue;
        };
        let Some((old, new)) = before.item(sink.from).zip(after.item(sink.from)) else {
            continue;
        };
        let is_mirror = sink.is_mirror();
        let mut begins_anew = ops.iter().any(|op| ends_history(before, op, old));
        let columns = old
            .columns()
            .unwrap_or_default()
            .iter()
            .zip(new.columns().unwrap_or_default());
        let columns = columns.filter(|(_, new)| !new.is_dropped());
        for (sent, (_, new)) in sink
            .sent
            .iter_mut()
            .zip(columns)
            .filter(|(_, (old, new))| old.ty != new.ty)
        {
            if sink.registry.is_some() && matches!(new.ty, SqlType::Numeric(_)) {
                let message = format!(
                    "column \"{}\" would not fit the Avro schema of sink {}",
                    new.name, item.name
                );
                return Err(
                    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                        .with_hint("Drop the sink first, and create it again afterwards."),
                );
            }
            (sent.ty, begins_anew) = (new.ty.clone(), true);
        }
        if is_mirror && begins_anew {
            sink.as_of = 0;
            restarts.push(CatalogOp::UpdateItem(Arc::new(item)));
        }
    }
    Ok(restarts)
}
