//! Adds operations on the catalog to a transaction, and checks what they mean for history and
//! sinks.

mod altered_sinks;

use crate::transaction::scratch::apply_to_scratch;
use crate::transaction::scratch::empty_txn;
use catalog::{Catalog, Item, Plan};
use plan::Dataflow;
use repr::error::Result;
use repr::{GlobalId, Notice, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::messages::Messages;
use session::rights::default_grants;
use session::transaction::Transaction;
use state::command::CatalogOp;
use state::{State, Txn};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Adds operations to the transaction, whose later statements see them. `has_new_dataflow` says
/// whether an item that is updated can be read only after COMMIT, which starts its dataflow.
pub fn add_ops(
    attempt: &mut Attempt<'_>,
    mut ops: Vec<CatalogOp>,
    point: &ReadPoint,
    has_new_dataflow: impl Fn(&Item) -> bool,
) -> Result<()> {
    check_keeps_sinks(attempt.txn.snapshot().view(point).0.catalog(), &ops)?;
    check_keeps_unsent(attempt.txn.snapshot().view(point).0, &ops)?;
    altered_sinks::check_updates(attempt.txn.snapshot().view(point).0, &ops)?;
    warn_of_lost_history(attempt.txn, attempt.messages, &ops, point);
    ops.extend(super::view_collations::collation_ops(
        attempt.txn.snapshot().view(point).0.catalog(),
        &ops,
    )?);
    ops.extend(default_grants(
        attempt.txn.snapshot().view(point).0.catalog(),
        &ops,
    ));
    if attempt.txn.status().is_block() || attempt.txn.catalog_changes().replaying().is_some() {
        show_ops(attempt.context, attempt.txn, &ops, point)?;
        let created = ops.iter().filter_map(|op| match op {
            CatalogOp::CreateItem(item) if item.plan().is_some() => Some(item.id),
            CatalogOp::UpdateItem(item) if has_new_dataflow(item) => Some(item.id),
            _ => None,
        });
        attempt.txn.catalog_changes_mut().add_unreadable(created);
        for op in &ops {
            if let CatalogOp::CreateItem(item) = op
                && let Some(sequence) = item.sequence()
            {
                attempt
                    .txn
                    .sequences_mut()
                    .start(item.id, sequence.beginning());
            }
        }
    }
    attempt.txn.catalog_changes_mut().add_ops(ops);
    Ok(())
}

/// Applies operations to the state that this transaction reads.
pub fn show_ops(
    context: &Context,
    txn: &mut Transaction,
    ops: &[CatalogOp],
    point: &ReadPoint,
) -> Result<()> {
    let step = Txn {
        catalog_ops: ops.to_vec(),
        ..empty_txn(context)
    };
    apply_to_scratch(context, txn, point, step)
}

/// Gives a single statement a state with its own operations. A block always has one.
pub fn show_own_ops(context: &Context, txn: &mut Transaction, point: &ReadPoint) -> Result<()> {
    if txn.snapshot().scratch().is_some() || txn.catalog_changes().ops().is_empty() {
        return Ok(());
    }
    let ops = txn.catalog_changes().ops().to_vec();
    show_ops(context, txn, &ops, point)
}

/// Whether an update gives the item another dataflow.
pub fn has_other_dataflow(catalog: &Catalog, item: &Item) -> bool {
    let old = catalog.item(item.id).and_then(|old| old.plan());
    item.plan().map(|plan| plan.hash) != old.map(|plan| plan.hash)
}

/// Refuses to give an object with retained history a new dataflow, which begins without history.
/// `change` says what the statement does to the object with this name.
pub fn check_keeps_history(
    txn: &Transaction,
    ops: &[CatalogOp],
    point: &ReadPoint,
    change: impl Fn(&str) -> String,
) -> Result<()> {
    let catalog = txn.snapshot().view(point).0.catalog();
    check_keeps_sinks(catalog, ops)?;
    check_keeps_unsent(txn.snapshot().view(point).0, ops)?;
    match losing_history(txn, ops, catalog).first() {
        None => Ok(()),
        Some(Item { name, .. }) => {
            let message = format!("cannot {}: its history would be lost", change(name));
            let hint = format!("First RESET (RETAIN HISTORY) of \"{name}\".");
            Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_hint(hint))
        }
    }
}

/// Warns of the retained history that a statement ends because it asks for other rows.
pub fn warn_of_lost_history(
    txn: &Transaction,
    messages: &mut Messages,
    ops: &[CatalogOp],
    point: &ReadPoint,
) {
    let catalog = Arc::clone(txn.snapshot().view(point).0.catalog());
    for Item { name, .. } in losing_history(txn, ops, &catalog) {
        let message = format!("the retained history of \"{name}\" begins again");
        messages.notice(Notice::warning(SqlState::WARNING, message));
    }
}

/// The objects with RETAIN HISTORY that cannot be read at earlier times after these operations.
fn losing_history<'a>(txn: &Transaction, ops: &[CatalogOp], catalog: &'a Catalog) -> Vec<&'a Item> {
    let ends_any =
        |op: &CatalogOp| matches!(op, CatalogOp::UpdateItem(_) | CatalogOp::ChangeTable { .. });
    if !ops.iter().any(ends_any) {
        return vec![];
    }
    // A dataflow that this transaction has made has no history yet.
    let retaining = catalog.properties.retentions().map(|(id, _)| id);
    let retaining = retaining.filter(|id| !txn.catalog_changes().unreadable().contains(id));
    let items = retaining.filter_map(|id| catalog.item(id));
    let items = items.filter(|item| ops.iter().any(|op| ends_history(catalog, op, item)));
    items.map(|item| &**item).collect()
}

/// Whether an operation gives an object a new dataflow, which begins without the old one's rows, or
/// rewrites a table that the object is or reads.
pub fn ends_history(catalog: &Catalog, op: &CatalogOp, object: &Item) -> bool {
    match op {
        CatalogOp::UpdateItem(item) => item.id == object.id && has_other_dataflow(catalog, item),
        CatalogOp::ChangeTable {
            item, fills: true, ..
        } => {
            item.id == object.id
                || object
                    .input_shards()
                    .any(|shard| item.shard() == Some(shard))
        }
        _ => false,
    }
}

/// Refuses to end the history of what a sink reads: it would lose changes.
pub fn check_keeps_sinks(catalog: &Catalog, ops: &[CatalogOp]) -> Result<()> {
    for sink in catalog.items.sources() {
        if let Some(read) = sink.sink().and_then(|sink| catalog.item(sink.from))
            && ops.iter().any(|op| ends_history(catalog, op, read))
            && needs_history(sink, ops)
        {
            let message = format!(
                "cannot change \"{}\" like this: sink {} would lose changes",
                read.name, sink.name
            );
            return Err(
                SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint("Drop the sink first, and create it again afterwards."),
            );
        }
    }
    Ok(())
}

/// A sink needs none if the operations drop it, or have it begin anew.
fn needs_history(sink: &Item, ops: &[CatalogOp]) -> bool {
    !ops.iter().any(|op| {
        matches!(op, CatalogOp::DropItems(ids) if ids.contains(&sink.id))
            || matches!(op, CatalogOp::UpdateItem(new) if new.id == sink.id && new.sink().is_some_and(|new| new.as_of == 0))
    })
}

/// Refuses to take an input away from the old dataflow of a replaced materialized view while a sink
/// has changes of it to send: a replica could not build it again.
fn check_keeps_unsent(state: &State, ops: &[CatalogOp]) -> Result<()> {
    altered_sinks::check_keeps_previous(state, ops)?;
    let catalog = state.catalog();
    let is_dropped = |id: GlobalId| {
        let mut ops = ops.iter();
        ops.any(|op| matches!(op, CatalogOp::DropItems(ids) if ids.contains(&id)))
    };
    for (dataflow, old) in &catalog.replans.earlier {
        let mut sinks = catalog
            .dependents_of(old.item)
            .chain(catalog.items.former_sinks_of(old.item));
        let sink = sinks.find(|item| item.sink().is_some() && needs_history(item, ops));
        let Some(sink) = sink.filter(|_| state.unsent_from(*dataflow).is_some()) else {
            continue;
        };
        let is_lost = |input: &Item| {
            is_dropped(input.id) || ops.iter().any(|op| ends_history(catalog, op, input))
        };
        let imported = imported_objects(catalog, &old.plan)?;
        let is_read = |input: &Item| {
            let shard = input.shard();
            imported.contains(&input.id) || shard.is_some_and(|of| old.plan.shards.contains(&of))
        };
        let mut items = catalog.items.values();
        if let Some(input) = items.find(|of| is_read(of) && is_lost(of)) {
            let message = format!(
                "cannot change \"{}\" yet: sink {} has changes of a replaced definition to send",
                input.name, sink.name
            );
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message)
                .with_hint("Try again when the sink has caught up, or drop it."));
        }
    }
    Ok(())
}

/// The objects whose arrangements a dataflow with this plan reads, also through others.
fn imported_objects(catalog: &Catalog, plan: &Plan) -> Result<BTreeSet<GlobalId>> {
    let (mut objects, mut seen) = (BTreeSet::new(), BTreeSet::new());
    let mut waiting = vec![plan];
    while let Some(plan) = waiting.pop() {
        let dataflow = Dataflow::from_bytes(&plan.bytes);
        let dataflow = dataflow.map_err(|error| SqlError::internal(error.to_string()))?;
        for object in dataflow.indexes.into_keys() {
            objects.insert(object);
            let import = catalog.dataflow_at(object, plan.as_of);
            let earlier = catalog.replans.earlier.get(&import).map(|of| &of.plan);
            let imported = earlier.or_else(|| catalog.item(object)?.plan());
            waiting.extend(imported.filter(|_| seen.insert(import)));
        }
    }
    Ok(objects)
}
