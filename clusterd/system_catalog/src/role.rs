//! Roles: pg_authid, pg_roles, pg_user, pg_shadow, pg_auth_members.

use super::BuiltinCtx;
use super::environment::database_oid;
use super::object::oid;
use super::table::{Table, array};
use catalog::Role;
use catalog::access::{RoleDetails, Verifier, predefined_roles};
use catalog::settings::Values;
use repr::{Datum, PgTimestamp, RowArena};
use std::sync::Arc;

/// The placeholder for a password in publicly readable relations.
const HIDDEN: &str = "********";

fn roles<'a>(ctx: &BuiltinCtx<'a>) -> impl Iterator<Item = (&'a Role, Arc<RoleDetails>)> {
    let catalog = ctx.catalog;
    let roles = catalog.roles.values().chain(predefined_roles());
    roles.map(|role| (&**role, catalog.access.of(role.id)))
}

/// The columns that pg_authid and pg_roles share.
fn attributes<'a>(role: &'a Role, details: &RoleDetails) -> [(&'static str, Datum<'a>); 11] {
    let limit = details
        .sessions_max
        .and_then(|most| i32::try_from(most).ok());
    let is = |attribute: bool| Datum::Bool(role.superuser || attribute);
    [
        ("oid", Datum::Oid(oid(role.id.0))),
        ("rolname", Datum::String(&role.name)),
        ("rolsuper", Datum::Bool(role.superuser)),
        ("rolinherit", Datum::Bool(details.inherits)),
        ("rolcreaterole", is(details.creates_roles)),
        ("rolcreatedb", is(details.creates_databases)),
        ("rolcanlogin", Datum::Bool(details.can_login)),
        ("rolreplication", Datum::Bool(details.replicates)),
        ("rolbypassrls", is(details.bypasses_row_security)),
        ("rolconnlimit", Datum::Int32(limit.unwrap_or(-1))),
        ("rolvaliduntil", until(details)),
    ]
}

/// The settings of a role's new sessions, as `name=value`.
fn settings<'a>(values: &Values, arena: &'a RowArena) -> Datum<'a> {
    if values.is_empty() {
        return Datum::Null;
    }
    let all = values.iter();
    let all = all.map(|(name, value)| Datum::String(arena.push_string(format!("{name}={value}"))));
    array(all, arena)
}

pub(super) fn pg_db_role_setting(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (role, details) in roles(ctx).filter(|(_, details)| !details.settings.is_empty()) {
        let arena = RowArena::new();
        table.add(&[
            ("setdatabase", Datum::Oid(0)),
            ("setrole", Datum::Oid(oid(role.id.0))),
            ("setconfig", settings(&details.settings, &arena)),
        ]);
    }
    for (of, values) in ctx.catalog.settings.iter() {
        let mut values = values.clone();
        values.remove(catalog::collation::DEFAULT_COLLATION_SETTING);
        if values.is_empty() {
            continue;
        }
        let arena = RowArena::new();
        table.add(&[
            (
                "setdatabase",
                Datum::Oid(of.database.map_or(0, database_oid)),
            ),
            ("setrole", Datum::Oid(of.role.map_or(0, |role| oid(role.0)))),
            ("setconfig", settings(&values, &arena)),
        ]);
    }
}

fn until(details: &RoleDetails) -> Datum<'static> {
    let until = details.password_until_us.map(PgTimestamp);
    until.map_or(Datum::Null, Datum::TimestampTz)
}

fn verifier(details: &RoleDetails) -> Datum<'_> {
    let verifier = details.password.as_ref();
    verifier.map_or(Datum::Null, |Verifier(text)| Datum::String(text))
}

/// With what is stored of the passwords, as pg_dumpall needs it.
pub(super) fn pg_authid(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (role, details) in roles(ctx) {
        let mut row = attributes(role, &details).to_vec();
        row.push(("rolpassword", verifier(&details)));
        table.add(&row);
    }
}

pub(super) fn pg_roles(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (role, details) in roles(ctx) {
        let mut row = attributes(role, &details).to_vec();
        let arena = RowArena::new();
        row.push(("rolpassword", Datum::String(HIDDEN)));
        row.push(("rolconfig", settings(&details.settings, &arena)));
        table.add(&row);
    }
}

pub(super) fn pg_user(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    users(ctx, |_| Datum::String(HIDDEN), table);
}

pub(super) fn pg_shadow(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    users(ctx, verifier, table);
}

fn users(ctx: &BuiltinCtx<'_>, password: impl Fn(&RoleDetails) -> Datum<'_>, table: &mut Table) {
    for (role, details) in roles(ctx).filter(|(_, details)| details.can_login) {
        let is = |attribute: bool| Datum::Bool(role.superuser || attribute);
        let arena = RowArena::new();
        table.add(&[
            ("useconfig", settings(&details.settings, &arena)),
            ("usename", Datum::String(&role.name)),
            ("usesysid", Datum::Oid(oid(role.id.0))),
            ("usecreatedb", is(details.creates_databases)),
            ("usesuper", Datum::Bool(role.superuser)),
            ("userepl", Datum::Bool(details.replicates)),
            ("usebypassrls", is(details.bypasses_row_security)),
            ("passwd", password(&details)),
            ("valuntil", until(&details)),
        ]);
    }
}

pub(super) fn pg_auth_members(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (member, of, terms) in ctx.catalog.access.memberships() {
        table.add(&[
            ("roleid", Datum::Oid(oid(of.0))),
            ("member", Datum::Oid(oid(member.0))),
            ("grantor", Datum::Oid(oid(terms.grantor.0))),
            ("admin_option", Datum::Bool(terms.admin)),
        ]);
    }
}
