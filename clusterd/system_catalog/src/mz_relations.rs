//! Relations, their columns and what contains them, as tools for Materialize look for them.

use super::BuiltinCtx;
use super::environment::database_oid;
use super::mz_catalog::{kind_of, number};
use super::object::{Kind, Object, oid};
use super::table::{Table, attribute_number};
use catalog::access::predefined_roles;
use catalog::{DEFAULT_ROLE, Item, Subject, is_dropped};
use planner::names::is_system_schema;
use planner::statement::connector::external::kind_of as external_kind;
use repr::{Datum, GlobalId};

pub(super) fn databases(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for database in ctx.catalog.databases.values() {
        let id = Datum::Oid(database_oid(database.id));
        let owner = ctx
            .catalog
            .owner_of(&Subject::Database(database.id))
            .unwrap_or(DEFAULT_ROLE);
        table.add(&[
            ("id", id),
            ("oid", id),
            ("name", Datum::String(&database.name)),
            ("owner_id", Datum::Oid(oid(owner.0))),
        ]);
    }
}

pub(super) fn schemas(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (id, name, owner) in ctx.namespaces() {
        let database = ctx
            .catalog
            .database_by_name(ctx.database)
            .filter(|_| !is_system_schema(name));
        let database = database.map_or(Datum::Null, |d| Datum::Oid(database_oid(d.id)));
        table.add(&[
            ("id", Datum::Oid(id)),
            ("oid", Datum::Oid(id)),
            ("database_id", database),
            (
                "privileges",
                super::acl::acl_of_schema(
                    ctx.catalog,
                    repr::SchemaId(id.into()),
                    owner,
                    &repr::RowArena::new(),
                ),
            ),
            ("name", Datum::String(name)),
            ("owner_id", Datum::Oid(owner)),
        ]);
    }
}

pub(super) fn roles(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for role in ctx.catalog.roles.values().chain(predefined_roles()) {
        let id = Datum::Oid(oid(role.id.0));
        table.add(&[("id", id), ("oid", id), ("name", Datum::String(&role.name))]);
    }
}

const RELATIONS: &[&str] = &["table", "view", "materialized-view", "source"];

fn of_kinds<'a>(ctx: &BuiltinCtx<'a>, kinds: &[&str]) -> Vec<Object<'a>> {
    let mut objects = ctx.objects();
    objects.retain(|object| kinds.contains(&kind_of(&object.kind)));
    objects
}

fn item_of<'a>(object: &Object<'a>) -> Option<&'a Item> {
    match object.kind {
        Kind::Item(item) => Some(item),
        Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => None,
    }
}

fn add(table: &mut Table, object: &Object<'_>, more: &[(&str, Datum<'_>)]) {
    let id = GlobalId(object.oid.into()).to_string();
    let common = [
        ("id", Datum::String(&id)),
        ("oid", Datum::Oid(object.oid)),
        ("schema_id", Datum::Oid(object.schema)),
        ("name", Datum::String(object.name)),
        ("owner_id", Datum::Oid(object.owner)),
    ];
    table.add(&[&common, more].concat());
}

pub(super) fn relations(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for object in of_kinds(ctx, RELATIONS) {
        let cluster = item_of(&object)
            .and_then(Item::cluster)
            .map_or(Datum::Null, |id| number(id.0));
        let kind = Datum::String(kind_of(&object.kind));
        add(table, &object, &[("type", kind), ("cluster_id", cluster)]);
    }
}

pub(super) fn tables(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for object in of_kinds(ctx, &["table"]) {
        add(table, &object, &[]);
    }
}

pub(super) fn views(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for object in of_kinds(ctx, &["view"]) {
        let sql = item_of(&object)
            .and_then(Item::query_sql)
            .map_or(Datum::Null, Datum::String);
        add(table, &object, &[("definition", sql)]);
    }
}

pub(super) fn columns(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for object in of_kinds(ctx, RELATIONS) {
        let id = GlobalId(object.oid.into()).to_string();
        let columns = object.columns(ctx.catalog).into_iter().zip(1..);
        for (column, position) in columns.filter(|(column, _)| !is_dropped(column.name)) {
            let default = column.default.map(|sql| ctx.shown_default(sql, &column.ty));
            table.add(&[
                ("id", Datum::String(&id)),
                ("name", Datum::String(column.name)),
                ("position", Datum::Int64(position)),
                ("nullable", Datum::Bool(column.nullable)),
                ("type", Datum::String(&column.ty.base_name())),
                (
                    "default",
                    default.as_deref().map_or(Datum::Null, Datum::String),
                ),
                ("type_oid", Datum::Oid(column.ty.oid())),
                ("type_mod", Datum::Int32(column.ty.typmod())),
            ]);
        }
    }
}

pub(super) fn comments(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (subject, text) in ctx.catalog.comments.iter() {
        let Some((id, kind)) = id_and_type(ctx, *subject) else {
            continue;
        };
        let position = if let Subject::Column { column, .. } = *subject {
            Datum::Int32(attribute_number(column as usize).into())
        } else {
            Datum::Null
        };
        table.add(&[
            ("id", Datum::String(&id)),
            ("object_type", Datum::String(kind)),
            ("object_sub_id", position),
            ("comment", Datum::String(text)),
        ]);
    }
}

/// `None` for an object that is in another database, or that mz_catalog does not list.
fn id_and_type(ctx: &BuiltinCtx<'_>, subject: Subject) -> Option<(String, &'static str)> {
    let is_here = |id| ctx.schemas().any(|schema| schema.id == id);
    match subject {
        Subject::Item(id) | Subject::Column { of: id, .. } => {
            let (_, item) = ctx.item(id)?;
            Some((id.to_string(), kind_of(&Kind::Item(item))))
        }
        Subject::External(id) => {
            let external = ctx.catalog.externals.get(id)?;
            is_here(external.schema).then(|| (id.to_string(), external_kind(external).name()))
        }
        Subject::Schema(id) => is_here(id).then(|| (id.0.to_string(), "schema")),
        Subject::Database(id) => Some((database_oid(id).to_string(), "database")),
        Subject::Role(id) => Some((id.0.to_string(), "role")),
        Subject::Cluster(id) => Some((id.0.to_string(), "cluster")),
        Subject::Constraint(_)
        | Subject::Policy(_)
        | Subject::Trigger(_)
        | Subject::TextObject(_)
        | Subject::Type(_)
        | Subject::Function(_)
        | Subject::System => None,
    }
}
