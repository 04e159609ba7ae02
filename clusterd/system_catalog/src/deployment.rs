//! Relations of Materialize from which dbt-materialize copies schemas and CLUSTERs for a deployment.

use super::BuiltinCtx;
use super::mz_catalog::number;
use super::table::Table;
use catalog::Subject;
use catalog::grants::{DefaultsFor, Grant, Privileges};
use repr::{Datum, RoleId};

pub(super) fn schedules(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for cluster in ctx.catalog.clusters.keys() {
        table.add(&[
            ("cluster_id", number(cluster.0)),
            ("type", Datum::String("manual")),
        ]);
    }
}

pub(super) fn default_privileges(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let here = ctx
        .catalog
        .database_by_name(ctx.database)
        .map(|database| database.id);
    for (of, grants) in ctx
        .catalog
        .grants
        .defaults()
        .filter(|(of, _)| Some(of.database) == here)
    {
        let schema = of.schema.and_then(|id| ctx.catalog.schemas.get(&id));
        let kind = if of.kind == DefaultsFor::Relations {
            "table"
        } else {
            of.kind.name()
        };
        for (grant, privilege) in each_privilege(grants) {
            table.add(&[
                ("object_owner", role_name(ctx, Some(of.creator))),
                ("database", Datum::String(ctx.database)),
                (
                    "schema",
                    schema.map_or(Datum::Null, |schema| Datum::String(&schema.name)),
                ),
                ("object_type", Datum::String(kind)),
                ("grantee", role_name(ctx, grant.to)),
                ("privilege_type", Datum::String(privilege)),
            ]);
        }
    }
}

/// Materialize says USAGE for CONNECT.
pub(super) fn database_privileges(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for database in ctx.catalog.databases.values() {
        let mut grants = ctx.catalog.grants_on(&Subject::Database(database.id));
        grants.retain(|grant| grant.to.is_none_or(|to| ctx.has_role(to)));
        for (grant, privilege) in each_privilege(&grants) {
            table.add(&[
                ("grantor", role_name(ctx, Some(grant.by))),
                ("grantee", role_name(ctx, grant.to)),
                ("name", Datum::String(&database.name)),
                (
                    "privilege_type",
                    Datum::String(if privilege == "CONNECT" {
                        "USAGE"
                    } else {
                        privilege
                    }),
                ),
            ]);
        }
    }
}

fn each_privilege(grants: &[Grant]) -> impl Iterator<Item = (&Grant, &'static str)> {
    grants.iter().flat_map(|grant| {
        Privileges::ALL
            .into_iter()
            .filter_map(move |(one, name, _)| {
                grant.privileges.contains(one).then_some((grant, name))
            })
    })
}

fn role_name<'a>(ctx: &BuiltinCtx<'a>, role: Option<RoleId>) -> Datum<'a> {
    Datum::String(role.map_or("PUBLIC", |id| {
        ctx.catalog.role(id).map_or("none", |role| &role.name)
    }))
}
