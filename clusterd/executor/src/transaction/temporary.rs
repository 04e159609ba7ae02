//! Temporary tables at the end of a transaction (ON COMMIT), and of the session itself.

use crate::transaction::catalog_ops::add_ops;
use crate::transaction::scratch::{apply_to_scratch, empty_txn};
use crate::transaction::snapshot::known_point;
use catalog::temporary::OnCommit;
use catalog::{Catalog, Item};
use repr::error::Result;
use repr::{GlobalId, SchemaId, SqlError};
use session::Attempt;
use state::Txn;
use state::command::CatalogOp;
use std::collections::BTreeSet;
use std::sync::Arc;

/// ON COMMIT DELETE ROWS. Such a table is empty whenever a transaction begins, so that its rows
/// never have to leave the transaction.
pub fn empty_temporary_tables(attempt: &mut Attempt<'_>) -> Result<()> {
    let point = known_point(attempt.adapter, attempt.txn);
    let created = created_with(attempt.txn.catalog_changes().ops(), OnCommit::DeleteRows);
    let tables = changed_by_commit(attempt, OnCommit::DeleteRows);
    for table in tables.iter().chain(&created) {
        let shard = table.shard();
        let Some((shard, writes)) =
            shard.and_then(|shard| Some((shard, attempt.txn.writes_mut().remove(shard)?)))
        else {
            continue;
        };
        let catalog = attempt.txn.snapshot().view(&point).0.catalog();
        let keeps_rows = |id: GlobalId| tables.iter().all(|emptied| emptied.id != id);
        if (catalog.rules.references_to(table.id)).any(|(from, _)| keeps_rows(from)) {
            return Err(SqlError::unsupported(
                "ON COMMIT DELETE ROWS of a table that a table without it refers to",
                "Give both tables the same ON COMMIT action.",
            ));
        }
        // Duplicate keys would be found by the commit. A block has found them already.
        let exists = point.state.shard(shard).is_some();
        if exists && !attempt.txn.is_read_back() {
            let step = Txn {
                writes: vec![writes.into_write(shard)],
                ..empty_txn(attempt.context)
            };
            apply_to_scratch(attempt.context, attempt.txn, &point, step)?;
        }
    }
    Ok(())
}

/// ON COMMIT DROP. Outside of a block no such table is created.
pub(crate) fn drop_temporary_tables(attempt: &mut Attempt<'_>) -> Result<()> {
    if attempt.txn.status().is_single() || attempt.txn.catalog_changes().ops().is_empty() {
        return Ok(());
    }
    let tables = changed_by_commit(attempt, OnCommit::Drop);
    if tables.is_empty() {
        return Ok(());
    }
    let point = known_point(attempt.adapter, attempt.txn);
    let tables = tables.iter().map(|table| table.id).collect();
    let dropped = with_dependents(attempt.txn.snapshot().view(&point).0.catalog(), tables);
    add_ops(attempt, vec![CatalogOp::DropItems(dropped)], &point, |_| {
        false
    })?;
    attempt.txn.forget_dropped();
    Ok(())
}

/// The session's temporary tables whose ON COMMIT action is `wanted`.
fn changed_by_commit(attempt: &Attempt<'_>, wanted: OnCommit) -> Vec<Arc<Item>> {
    let point = known_point(attempt.adapter, attempt.txn);
    let catalog = attempt.txn.snapshot().view(&point).0.catalog();
    if catalog.temporary.is_empty() {
        return vec![];
    }
    let tables = catalog.on_commit(attempt.context.session());
    let tables = tables.filter(|(_, action)| *action == wanted);
    tables.map(|(table, _)| Arc::clone(table)).collect()
}

/// The tables that these operations create and to which a COMMIT does this. Outside of a block no
/// other catalog has them.
fn created_with(ops: &[CatalogOp], wanted: OnCommit) -> Vec<Arc<Item>> {
    let is_wanted = |id: GlobalId| {
        let op = CatalogOp::OnCommit {
            table: id,
            action: wanted,
        };
        ops.contains(&op)
    };
    let created = ops.iter().filter_map(|op| match op {
        CatalogOp::CreateItem(item) if is_wanted(item.id) => Some(Arc::clone(item)),
        _ => None,
    });
    created.collect()
}

/// The schema for temporary objects that these operations create.
pub(super) fn created_schema(ops: &[CatalogOp]) -> Option<SchemaId> {
    ops.iter().find_map(|op| match op {
        CatalogOp::CreateTemporarySchema { schema, .. } => Some(schema.id),
        _ => None,
    })
}

fn with_dependents(catalog: &Catalog, tables: Vec<GlobalId>) -> Vec<GlobalId> {
    let mut found: BTreeSet<GlobalId> = tables.iter().copied().collect();
    let mut queue = tables;
    while let Some(id) = queue.pop() {
        for dependent in catalog.dependents_of(id) {
            if found.insert(dependent.id) {
                queue.push(dependent.id);
            }
        }
    }
    found.into_iter().collect()
}
