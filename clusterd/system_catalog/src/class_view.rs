//! PostgreSQL's readable views of pg_class: pg_tables, pg_views, pg_matviews, pg_indexes, and those
//! of pg_stat and pg_statio.

use super::BuiltinCtx;
use super::class::{has_index, indexed};
use super::constraint_views::rule_counts;
use super::object::{Kind, Object, oid};
use super::sql_text::{index_definition, view_definition};
use super::table::Table;
use catalog::ItemKind;
use repr::Datum;

pub(super) fn pg_tables(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let indexed = indexed(ctx);
    for object in ctx.objects().iter().filter(|o| o.relkind() == "r") {
        table.add(&[
            ("schemaname", Datum::String(object.schema_name)),
            ("tablename", Datum::String(object.name)),
            ("tableowner", Datum::String(ctx.role_name(object.owner))),
            ("hasindexes", Datum::Bool(has_index(&indexed, object))),
            ("hasrules", Datum::FALSE),
            // PostgreSQL implements foreign keys with triggers.
            ("hastriggers", Datum::Bool(rule_counts(ctx, object).1)),
            (
                "rowsecurity",
                Datum::Bool(
                    ctx.catalog
                        .security_of(repr::GlobalId(object.oid.into()))
                        .is_enabled,
                ),
            ),
        ]);
    }
}

/// The definition of a built-in view is code, which is not shown.
pub(super) fn pg_views(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for object in ctx.objects().iter().filter(|o| o.relkind() == "v") {
        let definition = match object.kind {
            Kind::Item(item) => view_definition(item),
            Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => None,
        };
        table.add(&[
            ("schemaname", Datum::String(object.schema_name)),
            ("viewname", Datum::String(object.name)),
            ("viewowner", Datum::String(ctx.role_name(object.owner))),
            (
                "definition",
                definition.as_deref().map_or(Datum::Null, Datum::String),
            ),
        ]);
    }
}

pub(super) fn pg_matviews(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let indexed = indexed(ctx);
    for (object, item) in ctx.user_relations() {
        if !matches!(item.kind, ItemKind::MaterializedView(_)) {
            continue;
        }
        let definition = view_definition(item).unwrap_or_default();
        table.add(&[
            ("schemaname", Datum::String(object.schema_name)),
            ("matviewname", Datum::String(object.name)),
            ("matviewowner", Datum::String(ctx.role_name(object.owner))),
            ("hasindexes", Datum::Bool(has_index(&indexed, &object))),
            ("ispopulated", Datum::TRUE),
            ("definition", Datum::String(&definition)),
        ]);
    }
}

pub(super) fn pg_indexes(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for index in ctx.indexes() {
        let definition = ctx.with_short_types(index_definition(&index, false, true));
        table.add(&[
            ("schemaname", Datum::String(index.object.schema_name)),
            ("tablename", Datum::String(&index.table.name)),
            ("indexname", Datum::String(index.object.name)),
            ("indexdef", Datum::String(&definition)),
        ]);
    }
}

/// How often an index is used is not counted.
pub(super) fn pg_stat_indexes(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for index in ctx.indexes() {
        table.add(&[
            ("relid", Datum::Oid(oid(index.table.id.0))),
            ("indexrelid", Datum::Oid(index.object.oid)),
            ("schemaname", Datum::String(index.object.schema_name)),
            ("relname", Datum::String(&index.table.name)),
            ("indexrelname", Datum::String(index.object.name)),
        ]);
    }
}

/// Tables and materialized views; those of the system only in the `..._all_...` views.
fn stored<'a>(ctx: &BuiltinCtx<'a>, table: &Table) -> Vec<Object<'a>> {
    let of_users = table.name().contains("_user_");
    let mut objects = ctx.objects();
    objects.retain(|o| matches!(o.relkind(), "r" | "m") && (o.is_user() || !of_users));
    objects
}

/// Reads and writes are not counted, and nothing is vacuumed or analyzed. The rows of a table are.
pub(super) fn pg_stat_tables(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for object in stored(ctx, table) {
        let shard = match object.kind {
            Kind::Item(item) => item.shard(),
            Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => None,
        };
        let shard = shard.and_then(|shard| ctx.state?.shard(shard));
        let rows = shard.map(|shard| i64::try_from(shard.rows()).unwrap_or(i64::MAX));
        let none = Datum::Int64(0);
        table.add(&[
            ("relid", Datum::Oid(object.oid)),
            ("schemaname", Datum::String(object.schema_name)),
            ("relname", Datum::String(object.name)),
            ("n_live_tup", Datum::Int64(rows.unwrap_or(0))),
            ("n_dead_tup", none),
            ("vacuum_count", none),
            ("autovacuum_count", none),
            ("analyze_count", none),
            ("autoanalyze_count", none),
        ]);
    }
}

/// The databases; what happens in them is not counted.
pub(super) fn pg_stat_database(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for database in ctx.catalog.databases.values() {
        table.add(&[
            (
                "datid",
                Datum::Oid(super::environment::database_oid(database.id)),
            ),
            ("datname", Datum::String(&database.name)),
        ]);
    }
}

/// Clients take it for a list of tables. There are no blocks that could be counted.
pub(super) fn pg_statio_tables(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for object in stored(ctx, table) {
        table.add(&[
            ("relid", Datum::Oid(object.oid)),
            ("schemaname", Datum::String(object.schema_name)),
            ("relname", Datum::String(object.name)),
        ]);
    }
}
