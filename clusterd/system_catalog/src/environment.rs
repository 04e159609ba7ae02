//! Objects outside schemas: pg_namespace, pg_database, pg_tablespace.

use super::object::{SYSTEM_OWNER, oid};
use super::table::Table;
use super::{BuiltinCtx, acl};
use catalog::{FIRST_USER_ID, Subject};
use repr::{DatabaseId, Datum, RowArena, SchemaId};

/// PostgreSQL's number of the encoding UTF8.
const UTF8: i32 = 6;
/// The tablespaces that PostgreSQL always has.
const TABLESPACES: &[(u32, &str)] = &[(DEFAULT_TABLESPACE, "pg_default"), (1664, "pg_global")];
const DEFAULT_TABLESPACE: u32 = 1663;

pub(super) fn pg_namespace(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (id, name, owner) in ctx.namespaces() {
        let arena = RowArena::new();
        let schema = SchemaId(id.into());
        table.add(&[
            (
                "nspacl",
                acl::acl_of_schema(ctx.catalog, schema, owner, &arena),
            ),
            ("oid", Datum::Oid(id)),
            ("nspname", Datum::String(name)),
            ("nspowner", Datum::Oid(owner)),
        ]);
    }
}

/// The OID of a database. The first one has an id below those of users' objects, where PostgreSQL
/// has databases that come with it, and programs leave those out: it is shown with a number that no
/// object gets, since they count up from 16384.
pub fn database_oid(id: DatabaseId) -> u32 {
    if id.0 < FIRST_USER_ID {
        i32::MAX.unsigned_abs() - oid(id.0)
    } else {
        oid(id.0)
    }
}

pub(super) fn pg_database(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for database in ctx.catalog.databases.values() {
        let arena = RowArena::new();
        let on = Subject::Database(database.id);
        let owner = ctx.catalog.owner_of(&on);
        let collation = ctx.catalog.default_collation(database.id);
        let icu_locale = collation.and_then(crate::collation::icu_locale);
        let libc_locale = Datum::String(collation.filter(|_| icu_locale.is_none()).unwrap_or("C"));
        table.add(&[
            ("datacl", acl::acl(ctx.catalog, &on, &arena)),
            ("oid", Datum::Oid(database_oid(database.id))),
            ("datname", Datum::String(&database.name)),
            (
                "datdba",
                Datum::Oid(owner.map_or(SYSTEM_OWNER, |role| oid(role.0))),
            ),
            ("encoding", Datum::Int32(UTF8)),
            (
                "datlocprovider",
                Datum::String(icu_locale.map_or("c", |_| "i")),
            ),
            ("daticulocale", icu_locale.into()),
            (
                "datistemplate",
                Datum::Bool(ctx.catalog.logins.templates.contains(&database.id)),
            ),
            (
                "datallowconn",
                Datum::Bool(!ctx.catalog.logins.closed.contains(&database.id)),
            ),
            ("datconnlimit", Datum::Int32(-1)),
            ("dattablespace", Datum::Oid(DEFAULT_TABLESPACE)),
            ("datcollate", libc_locale),
            // With C, PostgreSQL would find other words in the text of a restored dump.
            (
                "datctype",
                icu_locale.map_or(libc_locale, |_| Datum::String("C.UTF-8")),
            ),
        ]);
    }
}

pub(super) fn pg_tablespace(table: &mut Table) {
    for (id, name) in TABLESPACES {
        table.add(&[
            ("oid", Datum::Oid(*id)),
            ("spcname", Datum::String(name)),
            ("spcowner", Datum::Oid(SYSTEM_OWNER)),
        ]);
    }
}
