//! RETAIN HISTORY: statements that set it, and reads of the history that it keeps.

use crate::adapter::prepare;
use crate::adapter::prepare::compile::{Compiled, CompiledSelect};
use crate::adapter::run::ddl::{add_ops, has_other_dataflow};
use crate::adapter::session::Session;
use crate::adapter::session::messages::Messages;
use crate::adapter::transaction::Transaction;
use crate::adapter::transaction::read_point::ReadPoint;
use catalog::{Catalog, Item};
use optimizer::optimize::SelectPath;
use planner::statement::can_retain;
use repr::error::Result;
use repr::{GlobalId, Notice, SqlError, SqlState, Timestamp};
use state::command::CatalogOp;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Lets what the transaction's operations from `first` on have created retain history.
pub(crate) fn retain_created(
    session: &mut Session,
    first: usize,
    for_us: u64,
    point: &ReadPoint,
) -> Result<()> {
    let retain = |op: &CatalogOp| match op {
        CatalogOp::CreateItem(item) if can_retain(item) => Some(CatalogOp::Retain {
            item: item.id,
            for_us: Some(for_us),
        }),
        _ => None,
    };
    let ops = session.txn.catalog_ops.iter().skip(first);
    let ops = ops.filter_map(retain).collect();
    // COMMIT could plan only the CREATE again.
    session.txn.history.complete = false;
    add_ops(session, ops, point, |_| false)
}

/// Another plan for a query at `ts`, if its own reads an index that has less history than the
/// tables.
pub(crate) fn plan_for_past(
    session: &Session,
    select: &CompiledSelect,
    ts: Timestamp,
    point: &ReadPoint,
) -> Result<Option<Arc<CompiledSelect>>> {
    let read: Vec<GlobalId> = match &select.exec.path {
        SelectPath::Peek { export, .. } => vec![*export],
        SelectPath::Dataflow { dataflow, .. } => dataflow.indexes.keys().copied().collect(),
        SelectPath::Constant { .. } | SelectPath::Table { .. } | SelectPath::Interpret { .. } => {
            return Ok(None);
        }
    };
    let skipped = indexes_to_skip(point, ts);
    match &select.unoptimized {
        Some(plan) if read.iter().any(|id| skipped.contains(id)) => {
            match prepare::planner(session).compile_without(plan, &skipped, point)? {
                Compiled::Select(select) => Ok(Some(select)),
                Compiled::Dml(_) | Compiled::With(_) | Compiled::Plan(_) => {
                    Err(SqlError::internal("a query was not compiled"))
                }
            }
        }
        Some(_) | None => Ok(None),
    }
}

/// The indexes that a read at `ts` leaves out. All of them have the read point.
pub(crate) fn indexes_to_skip(point: &ReadPoint, ts: Timestamp) -> BTreeSet<GlobalId> {
    match ts < point.ts {
        true => point.state.indexes_without(ts),
        false => BTreeSet::new(),
    }
}

/// Refuses to give an object with retained history a new dataflow, which begins without history.
/// `change` says what the statement does to the object with this name.
pub(super) fn check_keeps_history(
    txn: &Transaction,
    ops: &[CatalogOp],
    point: &ReadPoint,
    change: impl Fn(&str) -> String,
) -> Result<()> {
    let catalog = txn.view(point).0.catalog();
    check_keeps_sinks(catalog, ops)?;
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
pub(super) fn warn_of_lost_history(
    txn: &Transaction,
    messages: &mut Messages,
    ops: &[CatalogOp],
    point: &ReadPoint,
) {
    let catalog = Arc::clone(txn.view(point).0.catalog());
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
    let retaining = catalog.retentions.keys();
    let retaining = retaining.filter(|id| !txn.unreadable.contains(*id));
    let items = retaining.filter_map(|id| catalog.item(*id));
    let items = items.filter(|item| ops.iter().any(|op| ends_history(catalog, op, item)));
    items.map(|item| &**item).collect()
}

/// Whether an operation gives an object a new dataflow, which begins without the old one's rows, or
/// rewrites a table that the object is or reads.
fn ends_history(catalog: &Catalog, op: &CatalogOp, object: &Item) -> bool {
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
pub(super) fn check_keeps_sinks(catalog: &Catalog, ops: &[CatalogOp]) -> Result<()> {
    let is_dropped = |sink: &Item| {
        ops.iter()
            .any(|op| matches!(op, CatalogOp::DropItems(ids) if ids.contains(&sink.id)))
    };
    for sink in catalog.items.sources() {
        if let Some(read) = sink.sink().and_then(|sink| catalog.item(sink.from))
            && ops.iter().any(|op| ends_history(catalog, op, read))
            && !is_dropped(sink)
        {
            let message = format!(
                "cannot change \"{}\" like this: sink {} would lose changes",
                read.name, sink.name
            );
            return Err(
                SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint("Drop the sink first, and create it again with a new topic."),
            );
        }
    }
    Ok(())
}
