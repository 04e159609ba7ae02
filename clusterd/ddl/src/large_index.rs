//! Indexes without an arrangement, which would be a copy of a large table in memory, or of no use
//! to a GIN index.
//!
//! Queries use the index's tree on disk. Its dataflow reads nothing and holds only an error, so
//! CLUSTERs need not know such indexes, and a plan that still names one cannot get wrong rows.

use std::sync::Arc;

use catalog::{Catalog, Index, Item, ItemKind};
use plan::Dataflow;
use repr::Notice;
use repr::error::Result;
use session::adapter::Adapter;
use state::State;
use state::command::CatalogOp;
use table_engine::table::TableIndex;

use crate::{PlanOptions, plan_again};

/// An index on a larger table gets an arrangement only with IN CLUSTER.
const ARRANGED_BYTES_MAX: u64 = 1 << 30;
/// Approximate memory for merging an arrangement, as a multiple of the size of its rows.
const MEMORY_FACTOR: u64 = 3;

fn table_bytes(state: &State, index: &Index) -> Option<u64> {
    let table = state
        .catalog()
        .item(index.on)
        .filter(|on| matches!(on.kind, ItemKind::Table(_)))?;
    state
        .shard(table.shard()?)
        .filter(|shard| shard.has_parts())
        .map(|shard| shard.bytes())
}

/// Core nodes are taken to have as much memory as this one.
fn cannot_fit(adapter: &Adapter, state: &State, index: &Index) -> bool {
    let processes = u64::from(state.catalog().processes_of(index.plan.cluster));
    let size = state.catalog().pool_size(index.plan.cluster);
    let limit = size.map_or(adapter.clusters.memory_limit_bytes(), |size| {
        size.node_memory_limit_bytes()
    });
    table_bytes(state, index).is_some_and(|bytes| bytes / processes > limit / MEMORY_FACTOR)
}

/// Whether the table engine serves a new index as an inverted one. `catalog` has its rules.
pub(crate) fn is_inverted(catalog: &Catalog, item: &Item) -> bool {
    let mut catalog = catalog.clone();
    catalog.items.put(Arc::new(item.clone()));
    let served = TableIndex::of(&catalog, item.id);
    matches!(served, Some(TableIndex::Inverted { .. }))
}

/// `item` has a plan. One without shards marks it: see [`optimizer::access::catalog::is_unarranged`].
pub(crate) fn without_arrangement(catalog: &Catalog, item: &Item) -> Result<Item> {
    let mut item = item.clone();
    if let ItemKind::Index(index) = &mut item.kind {
        index.plan.shards.clear();
    }
    let mut catalog = catalog.clone();
    catalog.items.put(Arc::new(item.clone()));
    plan_again(
        &catalog,
        &item,
        &PlanOptions {
            hidden: Default::default(),
            again: true,
            cancel: None,
        },
    )
}

/// Takes the arrangement from a new index if it is inverted, or if its table is large. Only the
/// latter gets a notice. `catalog` has the rules of the index.
pub(crate) fn adapt_new(
    adapter: &Adapter,
    state: &State,
    catalog: &Catalog,
    item: &mut Item,
    wants_arrangement: bool,
) -> Result<Option<Notice>> {
    let ItemKind::Index(index) = &item.kind else {
        return Ok(None);
    };
    if !wants_arrangement && is_inverted(catalog, item) {
        *item = without_arrangement(catalog, item)?;
        return Ok(None);
    }
    if !cannot_fit(adapter, state, index)
        && (wants_arrangement || table_bytes(state, index) <= Some(ARRANGED_BYTES_MAX))
    {
        return Ok(None);
    }
    let effect = match index.keys.first().and_then(|key| key.column) {
        Some(_) => "is kept only on disk",
        None => "starts with an expression, and will not be used",
    };
    *item = without_arrangement(catalog, item)?;
    Ok(Some(Notice::plain(format!(
        "index \"{}\" {effect}: its table is too large for an arrangement",
        item.name
    ))))
}

/// Takes the arrangements from indexes whose tables have outgrown memory, unless views read them.
pub fn drop_outgrown_arrangements(adapter: &Adapter, state: &State) -> Vec<CatalogOp> {
    let catalog = state.catalog();
    let has_tree = |index: &Index| index.keys.first().is_some_and(|key| key.column.is_some());
    let is_outgrown = |item: &Item| {
        let ItemKind::Index(index) = &item.kind else {
            return false;
        };
        !index.plan.shards.is_empty() && has_tree(index) && cannot_fit(adapter, state, index)
    };
    let is_read = |item: &Item| {
        let readers = catalog.dataflows().filter(|(_, plan)| {
            item.input_shards()
                .any(|shard| plan.shards.contains(&shard))
        });
        readers
            .filter_map(|(_, plan)| Dataflow::from_bytes(&plan.bytes).ok())
            .any(|dataflow| dataflow.indexes.contains_key(&item.id))
    };
    let outgrown = catalog.items.maintained().filter(|item| {
        is_outgrown(item) && state.retained_from(item.id).is_none() && !is_read(item)
    });
    outgrown
        .inspect(|item| {
            tracing::info!(
                index = item.name,
                "dropping the arrangement of a large index"
            )
        })
        .filter_map(|item| {
            Some(CatalogOp::UpdateItem(Arc::new(
                without_arrangement(catalog, item).ok()?,
            )))
        })
        .collect()
}
