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

/// The rows and bytes of an item that stores its rows.
fn stored(ctx: &BuiltinCtx<'_>, item: &Item) -> Option<(u64, u64)> {
    let shard = ctx.state?.shard(item.shard()?)?;
    Some((shard.rows(), shard.bytes()))
}

/// What the rows of a system relation that is cached per catalog depend on beside the catalog.
pub fn row_counts(id: GlobalId, ctx: &BuiltinCtx<'_>) -> Vec<u64> {
    if builtin::by_id(id).is_none_or(|relation| relation.name != "pg_class") {
        return vec![];
    }
    ctx.items()
        .filter_map(|(_, item)| Some(stored(ctx, item)?.0))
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
    let size = table.filter(has_all).and_then(|table| stored(ctx, table));
    size.map_or(-1.0, |(rows, _)| rows as f32)
}

/// mz_relation_sizes, for all databases. `maintained` has the memory of views and indexes.
pub fn relation_sizes(
    ctx: &BuiltinCtx<'_>,
    maintained: &BTreeMap<GlobalId, u64>,
    table: &mut Table,
) {
    let memory = |item: &Item| maintained.get(&item.id).copied().unwrap_or(0);
    for item in ctx.catalog.items.values() {
        let schema = ctx.catalog.schemas.get(&item.schema);
        let database = schema.map_or(Datum::Null, |s| Datum::Oid(database_oid(s.database)));
        let mut add = |id: GlobalId, bytes, index_bytes| {
            table.add(&[
                ("oid", Datum::Oid(id.oid())),
                ("database_id", database),
                ("bytes", number(bytes)),
                ("index_bytes", number(index_bytes)),
            ]);
        };
        let (rows, bytes) = stored(ctx, item).unwrap_or((0, memory(item)));
        let mut index_bytes: u64 = ctx
            .catalog
            .indexes_on(item.id)
            .map(|(index, _)| memory(index))
            .sum();
        // The hash table of a key is built when it is first used, with 8.5 bytes per row.
        let key_bytes = rows * 17 / 2;
        for key in keys_of(item) {
            add(key.id, key_bytes, 0);
            index_bytes += key_bytes;
        }
        add(item.id, bytes, index_bytes);
    }
    let builtin = builtin::all().iter().map(|relation| relation.id.oid());
    for oid in builtin.chain(ctx.composites().map(|object| object.oid)) {
        table.add(&[("oid", Datum::Oid(oid))]);
    }
}
