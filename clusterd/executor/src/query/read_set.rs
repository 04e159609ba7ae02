//! Records what a query reads, for the checks of its transaction's commit.

use super::index_reads::IndexReads;
use super::is_definition;
use crate::prepare::compile::ViewDefinitions;
use fault_injection::Bug;
use optimizer::optimize::{BoundPath, CatalogOracle, SelectExec, SelectPath, UsedColumns};
use repr::{Feature, ShardId};
use session::adapter::read_point::ReadPoint;
use session::statement::params::Params;
use session::transaction::Transaction;
use session::transaction::reads::{Read, ReadScope};
use std::collections::BTreeSet;

/// Records the reads of a transaction that may still write.
pub(super) fn remember_reads(
    txn: &mut Transaction,
    exec: &SelectExec,
    path: &BoundPath,
    params: &Params,
    point: &ReadPoint,
) {
    if !checks_reads(txn) {
        return;
    }
    txn.read_catalog_if(exec.depends_on.iter().any(|id| id.is_system()));
    remember_definitions(txn, exec);
    match path {
        BoundPath::Lookup {
            shard, space, keys, ..
        } => {
            let (shard, space) = (*shard, *space);
            let columns = match &exec.path {
                SelectPath::Lookup { table, .. } if checks_columns(txn, shard, point) => {
                    exec.footprint.columns_of_only_input(*table)
                }
                _ => UsedColumns::All,
            };
            for key in keys {
                txn.read(Read::KeyColumns {
                    shard,
                    space,
                    key: key.clone(),
                    columns: columns.clone(),
                });
            }
        }
        _ if Bug::ViewReadsUnchecked.is_active() && !exec.arrangements().is_empty() => {}
        BoundPath::Constant { .. }
        | BoundPath::Batch { .. }
        | BoundPath::Peek { .. }
        | BoundPath::Dataflow { .. } => remember_footprint(txn, exec, params, point),
    }
}

fn remember_footprint(
    txn: &mut Transaction,
    exec: &SelectExec,
    params: &Params,
    point: &ReadPoint,
) {
    let catalog = txn.snapshot().view(point).0.catalog();
    // Without constraints, so that no table is left out because of one.
    let definitions = ViewDefinitions::maintained(true);
    let rows =
        (catalog.level.has(Feature::ConditionReadChecks) && !exec.shards.is_empty()).then(|| {
            exec.footprint
                .bind(&CatalogOracle::new(catalog, &definitions), params)
        });
    let Some(rows) = rows.flatten() else {
        return txn.read_tables(exec.shards.iter().copied());
    };
    for (shard, predicate, mut columns) in rows {
        if !checks_columns(txn, shard, point) {
            columns = UsedColumns::All;
        }
        if txn.committed_shard(point, shard).is_some() {
            txn.read(Read::Rows {
                shard,
                predicate,
                columns,
            });
        } else {
            txn.read(Read::Table(shard));
        }
        // A predicate means the same only while the columns have their types.
        if let Some(table) = point.state.catalog().items.owner_of(shard) {
            txn.rely_on(point, table);
        }
    }
}

/// Whether the commit can compare single columns of the table.
fn checks_columns(txn: &Transaction, shard: ShardId, point: &ReadPoint) -> bool {
    point.state.catalog().level.has(Feature::ColumnReadChecks)
        && txn.committed_shard(point, shard).is_some()
}

/// Records the versions of the objects that were read: what was read through a view is valid
/// only while the view has the same definition.
fn remember_definitions(txn: &mut Transaction, exec: &SelectExec) {
    let Some(point) = txn.snapshot().read_point() else {
        return;
    };
    let catalog = point.state.catalog();
    let items = exec.depends_on.iter().filter_map(|id| catalog.item(*id));
    let used = items
        .filter(|item| is_definition(&item.kind))
        .map(|item| (item.id, item.version));
    for (id, version) in Vec::from_iter(used) {
        txn.read(Read::Definition { id, version });
    }
}

/// Whether the commit checks the reads of queries. A single SELECT commits nothing.
pub(super) fn checks_reads(txn: &Transaction) -> bool {
    txn.records_reads()
        && (txn.may_write() || txn.current().is_speculative())
        && (!txn.status().is_single() || txn.current().is_writing())
}

/// Watches the tables of a query whose reads can be narrowed to the visited ranges of indexes.
pub(super) fn watch_indexes(
    txn: &Transaction,
    exec: &SelectExec,
    point: &ReadPoint,
) -> Option<IndexReads> {
    let catalog = point.state.catalog();
    if !matches!(exec.path, SelectPath::Batch { .. })
        || !checks_reads(txn)
        || !catalog.level.has(Feature::ConditionReadChecks)
    {
        return None;
    }
    // An arrangement depends on rows of its tables that no index of these has shown.
    let arranged = exec.arrangements().into_iter();
    let plans = arranged.filter_map(|(export, _)| catalog.item(export)?.plan());
    let arranged: BTreeSet<ShardId> = plans.flat_map(|plan| &plan.shards).copied().collect();
    let tables = exec.shards.difference(&arranged).copied();
    IndexReads::of(tables.filter(|shard| txn.committed_shard(point, *shard).is_some()))
}

/// Narrows the reads of a query, which are those of `scope`, to the ranges that it has visited.
pub(super) fn narrow(txn: &mut Transaction, scope: ReadScope, visits: IndexReads) {
    let mut reads = txn.reads_mut().close_scope(scope);
    if visits.are_coarse() {
        reads.note_coarse();
    }
    for (shard, visited) in visits.finish() {
        reads.restrict(shard, &visited);
    }
    txn.reads_mut().add(reads);
}
