//! How many rows and bytes relations have.

use super::BuiltinCtx;
use super::environment::database_oid;
use super::mz_catalog::number;
use super::object::{Kind, Object};
use super::table::Table;
use catalog::item::keys_of;
use catalog::{Item, ItemKind};
use planner::builtin;
use planner::statement::ddl::rules::predicate_of;
use repr::{Datum, GlobalId};
use std::collections::BTreeMap;
use table_engine::shard::{Tree, TreeKey};
use table_engine::table::TableIndex;

/// The number of rows of an item that stores them.
fn stored_rows(ctx: &BuiltinCtx<'_>, item: &Item) -> Option<u64> {
    let shard = ctx.state?.shard(item.shard()?)?;
    Some(shard.rows())
}

/// The row counts on which a cached system relation depends besides the catalog. Only pg_class has
/// any.
pub fn row_counts(id: GlobalId, ctx: &BuiltinCtx<'_>) -> Vec<u64> {
    if builtin::by_id(id).is_none_or(|relation| relation.name != "pg_class") {
        return vec![];
    }
    ctx.items()
        .filter_map(|(_, item)| stored_rows(ctx, item))
        .collect()
}

/// `pg_class.reltuples`. As in PostgreSQL, -1 says that the number is not known.
pub(super) fn tuples(ctx: &BuiltinCtx<'_>, object: &Object<'_>) -> f32 {
    let table = match object.kind {
        Kind::Item(Item {
            kind: ItemKind::Index(index),
            ..
        }) => ctx.catalog.item(index.on).map(|on| &**on),
        Kind::Item(table) | Kind::Key(table, _) => Some(table),
        Kind::Builtin(_) | Kind::Composite(..) => None,
    };
    let has_all = |table: &&Item| {
        predicate_of(ctx.catalog.rules.of(table.id), GlobalId(object.oid.into())).is_none()
    };
    let size = table
        .filter(has_all)
        .and_then(|table| stored_rows(ctx, table));
    size.map_or(-1.0, |rows| rows as f32)
}

/// The bytes of an item's rows, and of each of its keys and indexes, without arrangements.
///
/// Each tree counts once: for the first key or index with its columns, or else for the table. So the
/// table has those of its rows, which is also that of its primary key, and of its foreign keys.
fn stored_sizes(ctx: &BuiltinCtx<'_>, item: &Item) -> Option<Vec<(GlobalId, u64)>> {
    let shard = ctx.state?.shard(item.shard()?)?;
    let forest = shard.forest();
    let (mut tail_rows, mut tail_bytes) = (shard.rows() as i64, shard.bytes() as i64);
    for run in forest.row_runs() {
        let flushed = run.sums();
        tail_rows -= flushed.count;
        tail_bytes -= flushed.bytes;
    }
    let mut trees: Vec<&Tree> = forest.trees.iter().collect();
    let mut take_tree = |is_wanted: &dyn Fn(&TreeKey) -> bool| {
        let found = (1..trees.len()).find(|at| is_wanted(&trees[*at].key));
        found.map_or(0, |at| trees.remove(at).bytes())
    };
    // The hash table of a key is built when it is first used, with 8.5 bytes per row.
    let hash_bytes = tail_rows.max(0) as u64 * 17 / 2;
    // So is the order of an index, with 12. Computed keys and terms are not counted.
    let order_bytes = tail_rows.max(0) as u64 * 12;
    let mut sizes = vec![];
    for key in keys_of(item) {
        let is_own = |tree: &TreeKey| !tree.is_sparse() && tree.columns() == key.columns;
        sizes.push((key.id, hash_bytes + take_tree(&is_own)));
    }
    for (index, _) in ctx.catalog.indexes_on(item.id) {
        let served = TableIndex::all_of(ctx.catalog, index.id);
        let keys = served.iter().map(|served| served.tree_key(shard.layout()));
        let bytes = keys.map(|key| order_bytes + take_tree(&|tree| *tree == key));
        sizes.push((index.id, bytes.sum()));
    }
    let disk_bytes: u64 = trees.into_iter().map(Tree::bytes).sum();
    sizes.push((item.id, tail_bytes.max(0) as u64 + disk_bytes));
    Some(sizes)
}

/// mz_relation_sizes, for all databases. `maintained` has the memory of views and indexes.
pub fn relation_sizes(
    ctx: &BuiltinCtx<'_>,
    maintained: &BTreeMap<GlobalId, u64>,
    table: &mut Table,
) {
    let items = ctx.catalog.items.values();
    let stored: BTreeMap<_, _> = items
        .filter_map(|item| stored_sizes(ctx, item))
        .flatten()
        .collect();
    let bytes = |id: GlobalId| stored.get(&id).unwrap_or(&0) + maintained.get(&id).unwrap_or(&0);
    for item in ctx.catalog.items.values() {
        let schema = ctx.catalog.schemas.get(&item.schema);
        let database = schema.map_or(Datum::Null, |s| Datum::Oid(database_oid(s.database)));
        let mut add = |id: GlobalId, index_bytes| {
            table.add(&[
                ("oid", Datum::Oid(id.oid())),
                ("database_id", database),
                ("bytes", number(bytes(id))),
                ("index_bytes", number(index_bytes)),
            ]);
        };
        let mut index_bytes: u64 = ctx
            .catalog
            .indexes_on(item.id)
            .map(|(index, _)| bytes(index.id))
            .sum();
        for key in keys_of(item) {
            add(key.id, 0);
            index_bytes += bytes(key.id);
        }
        add(item.id, index_bytes);
    }
    let builtin = builtin::all().iter().map(|relation| relation.id.oid());
    for oid in builtin.chain(ctx.composites().map(|object| object.oid)) {
        table.add(&[("oid", Datum::Oid(oid))]);
    }
}
