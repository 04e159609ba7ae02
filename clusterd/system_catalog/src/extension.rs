//! Extensions: what CREATE EXTENSION accepts, because its functions are built in.

use super::constraint::Dependency;
use super::object::SYSTEM_OWNER;
use super::table::Table;
use super::type_info::{all_types, type_schema};
use planner::builtin::{all, schema_oid};
use planner::session::{MZ_CATALOG, MZ_INTERNAL, PG_CATALOG};
use repr::Datum;
use syntax::extension::AVAILABLE;

pub(super) fn pg_available_extensions(table: &mut Table) {
    for (name, version, comment, _) in AVAILABLE {
        table.add(&[
            ("name", Datum::String(name)),
            ("default_version", Datum::String(version)),
            (
                "installed_version",
                if is_installed(name) {
                    Datum::String(version)
                } else {
                    Datum::Null
                },
            ),
            ("comment", Datum::String(comment)),
        ]);
    }
}

/// Whether `pg_extension` has it.
fn is_installed(name: &str) -> bool {
    name == "plpgsql"
}

pub(super) fn pg_available_extension_versions(table: &mut Table) {
    for (name, version, comment, is_trusted) in AVAILABLE {
        table.add(&[
            ("name", Datum::String(name)),
            ("version", Datum::String(version)),
            ("installed", Datum::Bool(is_installed(name))),
            ("superuser", Datum::TRUE),
            ("trusted", Datum::Bool(is_trusted)),
            ("relocatable", Datum::Bool(!is_installed(name))),
            ("comment", Datum::String(comment)),
        ]);
    }
}

/// The OID of `plpgsql`, which every PostgreSQL database has. It is one of initdb's, so no dump
/// contains the extension.
const PLPGSQL: u32 = 13_000;

pub(super) fn pg_extension(table: &mut Table) {
    let installed = AVAILABLE.iter().filter(|(name, ..)| is_installed(name));
    for (name, version, ..) in installed {
        table.add(&[
            ("oid", Datum::Oid(PLPGSQL)),
            ("extname", Datum::String(name)),
            ("extowner", Datum::Oid(SYSTEM_OWNER)),
            (
                "extnamespace",
                Datum::Oid(schema_oid(PG_CATALOG).unwrap_or(0)),
            ),
            ("extrelocatable", Datum::FALSE),
            ("extversion", Datum::String(version)),
        ]);
    }
}

/// The schemas that PostgreSQL does not have, as members of an extension: pg_dump leaves members
/// out.
pub(super) fn members() -> Vec<Dependency> {
    let added = [MZ_CATALOG, MZ_INTERNAL];
    let schemas = || added.into_iter().filter_map(schema_oid);
    let relations = all().iter().filter(|r| added.contains(&r.schema));
    let types = all_types().filter(|ty| schemas().any(|schema| schema == type_schema(ty)));
    let members = schemas()
        .map(|schema| ("pg_namespace", schema))
        .chain(relations.map(|relation| ("pg_class", relation.id.oid())))
        .chain(types.map(|ty| ("pg_type", ty.oid())));
    let extension = ("pg_extension", PLPGSQL, 0);
    members.map(|member| (member, extension, "e")).collect()
}
