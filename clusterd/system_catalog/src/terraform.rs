//! The rows of the relations in [`planner::builtin::terraform`]. Ids are those of `mz_catalog`, as
//! text.

use super::BuiltinCtx;
use super::environment::database_oid;
use super::mz_catalog::{externals_here, kind_of, number};
use super::object::Kind;
use super::table::{Table, array};
use catalog::access::predefined_roles;
use catalog::grants::{DefaultsFor, Grant, Privileges};
use catalog::{DEFAULT_ROLE, Subject};
use planner::statement::create_sql;
use repr::{Datum, RoleId, RowArena};
use std::collections::BTreeMap;

pub(super) fn fill(name: &str, ctx: &BuiltinCtx<'_>, table: &mut Table) {
    match name {
        "mz_terraform_roles" => roles(ctx, table),
        "mz_terraform_role_members" => role_members(ctx, table),
        "mz_terraform_clusters" => clusters(ctx, table),
        "mz_terraform_databases" => databases(ctx, table),
        "mz_terraform_schemas" => schemas(ctx, table),
        "mz_terraform_secrets" => secrets(ctx, table),
        "mz_terraform_tables" => relations(ctx, "table", table),
        "mz_terraform_views" => relations(ctx, "view", table),
        "mz_terraform_materialized_views" => relations(ctx, "materialized-view", table),
        "mz_terraform_default_privileges" => default_privileges(ctx, table),
        "mz_terraform_system_privileges" => system_privileges(ctx, table),
        _ => {}
    }
}

fn roles(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    for role in ctx.catalog.roles.values().chain(predefined_roles()) {
        table.add(&[
            ("id", text(&role.id.0, &arena)),
            ("name", Datum::String(&role.name)),
            (
                "inherit",
                Datum::Bool(ctx.catalog.access.of(role.id).inherits),
            ),
        ]);
    }
}

fn role_members(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    for (member, of, terms) in ctx.catalog.access.memberships() {
        table.add(&[
            ("role_id", text(&of.0, &arena)),
            ("member", text(&member.0, &arena)),
            ("grantor", text(&terms.grantor.0, &arena)),
        ]);
    }
}

fn clusters(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    for cluster in ctx.catalog.clusters.values() {
        let mut row = vec![
            ("id", text(&cluster.id.0, &arena)),
            ("name", Datum::String(&cluster.name)),
            ("managed", Datum::Bool(true)),
            (
                "size",
                ctx.catalog
                    .size_name(cluster.id)
                    .map_or(Datum::Null, Datum::String),
            ),
            ("replication_factor", number(cluster.replicas.len() as u64)),
        ];
        // Unlike the privileges on other objects, these are not public in pg_catalog.
        let on = Subject::Cluster(cluster.id);
        if ctx
            .reader
            .is_none_or(|rights| ctx.catalog.owns(rights, &on))
        {
            row.extend(owner_and_privileges(ctx, on, &arena));
        }
        table.add(&row);
    }
}

fn databases(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    for database in ctx.catalog.databases.values() {
        let [owner, privileges] = owner_and_privileges(ctx, Subject::Database(database.id), &arena);
        table.add(&[
            ("id", text(&database_oid(database.id), &arena)),
            ("name", Datum::String(&database.name)),
            owner,
            privileges,
        ]);
    }
}

fn schemas(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    for schema in ctx.schemas().filter(|schema| !schema.is_temporary()) {
        let [owner, privileges] = owner_and_privileges(ctx, Subject::Schema(schema.id), &arena);
        table.add(&[
            ("id", text(&schema.id.0, &arena)),
            ("name", Datum::String(&schema.name)),
            owner,
            privileges,
            ("database_id", text(&database_oid(schema.database), &arena)),
        ]);
    }
}

fn secrets(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    for (schema, secret) in externals_here(ctx).filter(|(_, e)| e.as_secret().is_some()) {
        let [owner, privileges] = owner_and_privileges(ctx, Subject::External(secret.id), &arena);
        table.add(&[
            ("id", text(&secret.id, &arena)),
            ("name", Datum::String(&secret.name)),
            owner,
            privileges,
            ("schema_id", text(&schema, &arena)),
        ]);
    }
}

fn relations(ctx: &BuiltinCtx<'_>, kind: &str, table: &mut Table) {
    for (schema, item) in ctx.items() {
        if schema.is_temporary() || kind_of(&Kind::Item(item)) != kind {
            continue;
        }
        let arena = RowArena::new();
        let mut row = vec![
            ("id", text(&item.id, &arena)),
            ("name", Datum::String(&item.name)),
            ("schema_id", text(&schema.id.0, &arena)),
        ];
        row.extend(owner_and_privileges(ctx, Subject::Item(item.id), &arena));
        if item.query_sql().is_some() {
            row.push(("create_sql", text(&create_sql(ctx.catalog, item), &arena)));
            row.extend(item.cluster().map(|id| ("cluster_id", text(&id.0, &arena))));
        }
        table.add(&row);
    }
}

fn default_privileges(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    let here = ctx.catalog.database_by_name(ctx.database).map(|d| d.id);
    let defaults = ctx.catalog.grants.defaults();
    for (of, grants) in defaults.filter(|(of, _)| Some(of.database) == here) {
        let kind = if of.kind == DefaultsFor::Relations {
            "table"
        } else {
            of.kind.name()
        };
        // The provider expects a database only if its statement has named one.
        let (database, schema) = of.schema.map_or((Datum::Null, Datum::Null), |schema| {
            (
                text(&database_oid(of.database), &arena),
                text(&schema.0, &arena),
            )
        });
        for grant in grants {
            table.add(&[
                ("role_id", text(&of.creator.0, &arena)),
                ("database_id", database),
                ("schema_id", schema),
                ("object_type", Datum::String(kind)),
                ("grantee", Datum::String(&grantee_id(grant.to))),
                ("privileges", Datum::String(&letters(grant.privileges))),
            ]);
        }
    }
}

fn system_privileges(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let mut grants = ctx.catalog.grants_on(&Subject::System);
    grants.retain(|grant| grant.to.is_none_or(|to| ctx.has_role(to)) || ctx.has_role(grant.by));
    for item in acl_items(grants) {
        table.add(&[("privileges", Datum::String(&item))]);
    }
}

fn owner_and_privileges<'a>(
    ctx: &BuiltinCtx<'_>,
    on: Subject,
    arena: &'a RowArena,
) -> [(&'static str, Datum<'a>); 2] {
    let owner = ctx.catalog.owner_of(&on).unwrap_or(DEFAULT_ROLE);
    let items = acl_items(ctx.catalog.grants_on(&on)).map(|item| text(&item, arena));
    [
        ("owner_id", text(&owner.0, arena)),
        ("privileges", array(items, arena)),
    ]
}

/// `grantee=letters/grantor`, with ids. The provider keeps one item per grantee, so grants of
/// several grantors are merged under the first.
fn acl_items(grants: Vec<Grant>) -> impl Iterator<Item = String> {
    let mut merged = BTreeMap::new();
    for grant in grants {
        let first = merged.entry(grant.to).or_insert(grant);
        first.privileges = first.privileges.and(grant.privileges);
    }
    merged.into_values().map(|grant| {
        let (to, letters) = (grantee_id(grant.to), letters(grant.privileges));
        format!("{to}={letters}/{}", grant.by.0)
    })
}

/// `p` is PUBLIC.
fn grantee_id(role: Option<RoleId>) -> String {
    role.map_or_else(|| "p".to_owned(), |role| role.0.to_string())
}

/// The provider knows CONNECT as USAGE on a database.
fn letters(privileges: Privileges) -> String {
    Privileges::ALL
        .into_iter()
        .filter(|(one, ..)| privileges.contains(*one))
        .map(|(one, _, letter)| {
            if one == Privileges::CONNECT {
                'U'
            } else {
                letter
            }
        })
        .collect()
}

fn text<'a>(value: &dyn ToString, arena: &'a RowArena) -> Datum<'a> {
    Datum::String(arena.push_string(value.to_string()))
}
