//! Turns the scan of a table on disk into a query that may use its trees.
//!
//! Plans do not depend on the sizes of tables, and a scan is good enough for one in memory.

use optimizer::optimize::{BoundAccess, BoundPath};
use plan::{Mfp, Mir};
use repr::{ColumnType, ShardId};
use state::State;

/// Whether a predicate reads the first column of a tree.
pub(super) fn may_search(state: &State, shard: ShardId, mfp: &Mfp) -> bool {
    let trees = state
        .shard(shard)
        .into_iter()
        .flat_map(|shard| &shard.forest().trees);
    let mut first_columns = trees.filter_map(|tree| tree.key.columns().first().copied());
    mfp.temporal.is_empty()
        && first_columns.any(|column| {
            mfp.predicates
                .iter()
                .any(|(_, predicate)| predicate.support().contains(&column))
        })
}

pub(super) fn with_search(state: &State, path: BoundPath) -> BoundPath {
    if let BoundPath::Table {
        table,
        shard,
        access: BoundAccess::Scan,
        mfp,
    } = &path
        && may_search(state, *shard, mfp)
        && let Some(columns) = state.catalog().item(*table).and_then(|item| item.columns())
    {
        let types = columns
            .iter()
            .map(|column| ColumnType::new(column.ty.clone(), true))
            .collect();
        let rows = Mir::Get {
            id: plan::mir::Id::Global(*table),
            types,
            keys: vec![],
        };
        return BoundPath::Interpret {
            mir: Mfp::clone(mfp).into_mir(rows).into(),
        };
    }
    path
}
