//! pg_collation. Any locale is a collation, so it lists the common ones and those in use, beside those of users.

use super::object::{SYSTEM_OWNER, oid};
use super::type_info::DEFAULT_COLLATION;
use super::{BuiltinCtx, Table};
use catalog::Catalog;
use catalog::collation::DeclaredCollation;
use catalog::rules::Rule;
use planner::builtin::schema_oid;
use planner::session::PG_CATALOG;
use repr::{Datum, GlobalId};
use std::collections::BTreeSet;

const BUILT_IN: [(u32, &str); 5] = [
    (DEFAULT_COLLATION, "default"),
    (950, "C"),
    (951, "POSIX"),
    (12_340, "ucs_basic"),
    (12_341, "C.utf8"),
];
/// The OID of any other collation is a hash of its name, above those that objects get.
const FIRST_HASHED: u32 = 0xE000_0000;

/// `None` if there is no such collation.
pub(super) fn oid_of(name: &str) -> Option<u32> {
    match BUILT_IN.iter().find(|(_, known)| *known == name) {
        Some((oid, _)) => Some(*oid),
        None => collation::locale_of(name).map(|_| hashed(name)),
    }
}

pub(super) fn oid_of_declared(collation: &DeclaredCollation) -> Option<u32> {
    collation
        .object
        .map(GlobalId::oid)
        .or_else(|| oid_of(&collation.order))
}

/// The columns by which information_schema names a collation. They are NULL for the default.
pub(super) fn standard_names<'a>(
    ctx: &BuiltinCtx<'a>,
    collation: Option<&'a DeclaredCollation>,
) -> [(&'static str, Datum<'a>); 3] {
    let of_user = collation.and_then(|of| ctx.catalog.text_objects.get(of.object?));
    let names = match of_user {
        Some(object) => ctx
            .catalog
            .schemas
            .get(&object.schema)
            .map(|schema| (&*schema.name, &*object.name)),
        None => collation.map(|of| (PG_CATALOG, &*of.order)),
    };
    [
        ("collation_catalog", names.map(|_| ctx.database).into()),
        ("collation_schema", names.map(|(schema, _)| schema).into()),
        ("collation_name", names.map(|(_, name)| name).into()),
    ]
}

fn hashed(name: &str) -> u32 {
    let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    FIRST_HASHED | hash >> 4
}

pub(super) fn listed(catalog: &Catalog) -> impl Iterator<Item = (u32, String)> {
    let of_columns = catalog
        .rules
        .iter()
        .flat_map(|(_, rules)| rules)
        .filter(|rule| rule.user_collation().is_none())
        .filter_map(Rule::as_collation)
        .map(|(_, name)| name);
    let of_types = catalog
        .types
        .iter()
        .flat_map(|ty| ty.collations.iter().flatten());
    let of_types = of_types
        .filter(|of| of.object.is_none())
        .map(|of| of.order.as_str());
    let of_databases = catalog
        .databases
        .keys()
        .filter_map(|id| catalog.default_collation(*id));
    let mut names = BTreeSet::from_iter(
        of_columns
            .chain(of_types)
            .chain(of_databases)
            .map(str::to_owned),
    );
    names
        .extend(collation::common_names().filter(|_| catalog.level.has(repr::Feature::Collations)));
    names.retain(|name| BUILT_IN.iter().all(|(_, known)| known != name));
    BUILT_IN
        .into_iter()
        .map(|(oid, name)| (oid, name.to_owned()))
        .chain(names.into_iter().map(|name| (hashed(&name), name)))
}

/// The locale of a collation whose provider is ICU in PostgreSQL.
pub(super) fn icu_locale(name: &str) -> Option<&str> {
    name.strip_suffix("-x-icu")
        .or((name == "unicode").then_some("und"))
}

pub(super) fn pg_collation(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let system = (schema_oid(PG_CATALOG).unwrap_or(0), SYSTEM_OWNER);
    let built_in = listed(ctx.catalog).map(|(oid, name)| (oid, name.clone(), name, system));
    let of_users = ctx
        .catalog
        .text_objects_in(ctx.database)
        .filter_map(|(_, of)| {
            Some((
                of.id.oid(),
                of.name.clone(),
                of.as_collation()?.to_owned(),
                (oid(of.schema.0), oid(of.owner.0)),
            ))
        });
    for (oid, name, order, (schema, owner)) in built_in.chain(of_users) {
        let icu_locale = icu_locale(&order);
        let provider = match icu_locale {
            Some(_) => "i",
            None if oid == DEFAULT_COLLATION => "d",
            None => "c",
        };
        let libc_locale = Datum::from((provider == "c").then_some(order.as_str()));
        table.add(&[
            ("oid", Datum::Oid(oid)),
            ("collname", Datum::String(&name)),
            ("collnamespace", Datum::Oid(schema)),
            ("collowner", Datum::Oid(owner)),
            ("collprovider", Datum::String(provider)),
            ("collisdeterministic", Datum::TRUE),
            ("collencoding", Datum::Int32(-1)),
            ("collcollate", libc_locale),
            ("collctype", libc_locale),
            ("colliculocale", icu_locale.into()),
        ]);
    }
}
