//! The policies of row-level security: pg_policy and pg_policies.

use super::BuiltinCtx;
use super::constraint::Dependency;
use super::object::oid;
use super::table::{Table, array};
use catalog::Item;
use catalog::security::{Policy, PolicyCommand};
use planner::statement::ddl::policy::dependencies::used_objects;
use planner::statement::definition::shown::shown_expr;
use repr::{Datum, RowArena};

pub(super) fn pg_policy(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (_, relation, policy) in policies(ctx) {
        let arena = RowArena::new();
        let roles = policy
            .roles
            .iter()
            .map(|role| oid(role.0))
            .chain(policy.roles.is_empty().then_some(0));
        let [using, check] = conditions(ctx, relation, policy, &arena);
        table.add(&[
            ("oid", Datum::Oid(policy.id.oid())),
            ("polname", Datum::String(&policy.name)),
            ("polrelid", Datum::Oid(relation.id.oid())),
            ("polcmd", Datum::String(command(policy).0)),
            ("polpermissive", Datum::Bool(policy.is_permissive)),
            ("polroles", array(roles.map(Datum::Oid), &arena)),
            ("polqual", using),
            ("polwithcheck", check),
        ]);
    }
}

pub(super) fn pg_policies(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, relation, policy) in policies(ctx) {
        let arena = RowArena::new();
        let roles = policy.roles.iter().map(|role| ctx.role_name(oid(role.0)));
        let mut roles = Vec::from_iter(roles.chain(policy.roles.is_empty().then_some("public")));
        roles.sort_unstable();
        let kind = if policy.is_permissive {
            "PERMISSIVE"
        } else {
            "RESTRICTIVE"
        };
        let [using, check] = conditions(ctx, relation, policy, &arena);
        table.add(&[
            ("schemaname", Datum::String(schema)),
            ("tablename", Datum::String(&relation.name)),
            ("policyname", Datum::String(&policy.name)),
            ("permissive", Datum::String(kind)),
            ("roles", array(roles.into_iter().map(Datum::String), &arena)),
            ("cmd", Datum::String(command(policy).1)),
            ("qual", using),
            ("with_check", check),
        ]);
    }
}

pub(super) fn dependencies(ctx: &BuiltinCtx<'_>) -> Vec<Dependency> {
    let mut found = vec![];
    for (_, relation, policy) in policies(ctx) {
        let dependent = ("pg_policy", policy.id.oid());
        found.push((dependent, ("pg_class", relation.id.oid(), 0), "a"));
        for id in used_objects(ctx.catalog, relation.id, policy) {
            let function = ctx.catalog.functions.get(id).map(|_| "pg_proc");
            let other = ctx
                .catalog
                .item(id)
                .filter(|_| id != relation.id)
                .map(|_| "pg_class");
            let class = function
                .or(other)
                .or(ctx.catalog.types.get(id).map(|_| "pg_type"));
            found.extend(class.map(|class| (dependent, (class, id.oid(), 0), "n")));
        }
    }
    found
}

/// The policies of the session's database, each with its schema's name and its relation.
fn policies<'a>(ctx: &'a BuiltinCtx<'_>) -> impl Iterator<Item = (&'a str, &'a Item, &'a Policy)> {
    ctx.catalog.policies().filter_map(|(relation, policy)| {
        let relation = ctx.catalog.item(relation)?;
        let schema = ctx.schemas().find(|schema| schema.id == relation.schema)?;
        Some((schema.name.as_str(), &**relation, &**policy))
    })
}

fn conditions<'a>(
    ctx: &BuiltinCtx<'_>,
    relation: &Item,
    policy: &Policy,
    arena: &'a RowArena,
) -> [Datum<'a>; 2] {
    [&policy.using, &policy.check].map(|sql| {
        sql.as_ref().map_or(Datum::Null, |sql| {
            let shown =
                shown_expr(ctx.catalog, relation.id, sql).unwrap_or_else(|| format!("({sql})"));
            Datum::String(arena.push_string(shown))
        })
    })
}

/// The letter and the name of a policy's command.
fn command(policy: &Policy) -> (&'static str, &'static str) {
    match policy.command {
        None => ("*", "ALL"),
        Some(PolicyCommand::Select) => ("r", "SELECT"),
        Some(PolicyCommand::Insert) => ("a", "INSERT"),
        Some(PolicyCommand::Update) => ("w", "UPDATE"),
        Some(PolicyCommand::Delete) => ("d", "DELETE"),
    }
}
