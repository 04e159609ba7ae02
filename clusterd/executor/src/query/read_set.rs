//! Records what a query reads, for the checks of its transaction's commit.

use super::index_reads::IndexReads;
use super::is_definition;
use crate::prepare::compile::ViewDefinitions;
use fault_injection::Bug;
use optimizer::optimize::{BoundPath, CatalogOracle, SelectExec};
use repr::{Feature, ShardId};
use session::adapter::read_point::ReadPoint;
use session::statement::params::Params;
use session::transaction::Transaction;
use session::transaction::reads::Read;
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
            keys.iter()
                .cloned()
                .for_each(|key| txn.read(Read::Key { shard, space, key }));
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
    for (shard, predicate) in rows {
        if txn.committed_shard(point, shard).is_some() {
            txn.read(Read::Rows { shard, predicate });
        } else {
            txn.read(Read::Table(shard));
        }
        // A predicate means the same only while the columns have their types.
        if let Some(table) = point.state.catalog().items.owner_of(shard) {
            txn.rely_on(point, table);
        }
    }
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

/// The tables of a query that count as read whole.
pub(super) fn whole_tables(txn: &Transaction, exec: &SelectExec) -> BTreeSet<ShardId> {
    exec.shards
        .iter()
        .copied()
        .filter(|shard| txn.reads().has_table(*shard))
        .collect()
}

/// Whether the commit checks the reads of queries. A single SELECT commits nothing.
pub(super) fn checks_reads(txn: &Transaction) -> bool {
    !txn.status().is_read_committed()
        && txn.may_write()
        && (!txn.status().is_single() || txn.current().is_writing())
}

/// Watches the tables that count as read whole because of this query, and did not `before`.
pub(super) fn watch_indexes(
    txn: &Transaction,
    exec: &SelectExec,
    before: &BTreeSet<ShardId>,
    point: &ReadPoint,
) -> Option<IndexReads> {
    // An arrangement depends on rows of its tables that no index of these has shown.
    let catalog = point.state.catalog();
    let arranged = exec.arrangements().into_iter();
    let plans = arranged.filter_map(|(export, _)| catalog.item(export)?.plan());
    let arranged: BTreeSet<ShardId> = plans.flat_map(|plan| &plan.shards).copied().collect();
    let whole = whole_tables(txn, exec).into_iter();
    let whole = whole.filter(|shard| !arranged.contains(shard));
    let new = whole
        .filter(|shard| !before.contains(shard) && txn.committed_shard(point, *shard).is_some());
    IndexReads::of(new).filter(|_| catalog.level.has(Feature::ConditionReadChecks))
}

/// Replaces the reads of whole tables by what the query has visited.
pub(super) fn narrow(txn: &mut Transaction, visits: IndexReads) {
    for (shard, predicates) in visits.finish() {
        txn.reads_mut().narrow(shard, predicates);
    }
}
