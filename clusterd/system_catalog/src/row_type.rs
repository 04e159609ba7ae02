//! Types without values in SQL: those of the rows of relations, and those that only PostgreSQL's
//! own functions have.

use super::BuiltinCtx;
use super::object::{Kind, Object, SYSTEM_OWNER};
use super::table::Table;
use super::user_type::ANY_ENUM;
use planner::builtin::schema_oid;
use planner::session::PG_CATALOG;
use repr::{Datum, SqlType};

/// The type of a relation's rows has the relation's OID and this. Defaults of columns are numbered
/// above.
pub(super) const FIRST: u32 = 1 << 30;

pub(super) const TRIGGER: u32 = 2279;
pub(super) const REFCURSOR: u32 = 1790;
pub(super) const ANY_RANGE: u32 = 3831;
pub(super) const ANY_MULTIRANGE: u32 = 4537;

/// Name, OID, length, alignment.
const PSEUDO: [(&str, u32, i16, &str); 9] = [
    ("refcursor", REFCURSOR, -1, "i"),
    ("cstring", 2275, -2, "c"),
    ("trigger", TRIGGER, 4, "i"),
    ("language_handler", 2280, 4, "i"),
    ("internal", 2281, 8, "d"),
    ("event_trigger", 3838, 4, "i"),
    ("anyenum", ANY_ENUM, 4, "i"),
    ("anyrange", ANY_RANGE, -1, "d"),
    ("anymultirange", ANY_MULTIRANGE, -1, "d"),
];

/// The type of the rows of a relation.
pub(super) fn of(object: &Object<'_>) -> Option<u32> {
    if let Kind::Composite(ty, _) = object.kind {
        return Some(ty.id.oid());
    }
    let has_rows = !matches!(object.relkind(), "i" | "S");
    (has_rows && object.oid < FIRST).then_some(FIRST + object.oid)
}

/// The relation whose rows are of this type.
pub(super) fn relation(ty: u32) -> Option<u32> {
    ty.checked_sub(FIRST).filter(|relation| *relation < FIRST)
}

pub(super) fn pseudo(name: &str) -> Option<u32> {
    let mut all = PSEUDO.iter();
    all.find(|(n, ..)| *n == name).map(|(_, oid, ..)| *oid)
}

pub(super) fn pseudo_name(oid: u32) -> Option<&'static str> {
    let mut all = PSEUDO.iter();
    all.find(|(_, o, ..)| *o == oid).map(|(name, ..)| *name)
}

pub(super) fn pg_type(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (name, oid, length, align) in PSEUDO {
        table.add(&[
            ("oid", Datum::Oid(oid)),
            ("typname", Datum::String(name)),
            (
                "typnamespace",
                Datum::Oid(schema_oid(PG_CATALOG).unwrap_or(0)),
            ),
            ("typowner", Datum::Oid(SYSTEM_OWNER)),
            ("typlen", Datum::Int16(length)),
            ("typbyval", Datum::Bool(length > 0)),
            ("typtype", Datum::String("p")),
            ("typcategory", Datum::String("P")),
            ("typisdefined", Datum::TRUE),
            ("typdelim", Datum::String(",")),
            ("typalign", Datum::String(align)),
            ("typstorage", Datum::String("p")),
            ("typtypmod", Datum::Int32(-1)),
        ]);
    }
    let record = planner::builtin::types::storage(&SqlType::Record(vec![]));
    let [input, output, receive, send] = record.io.map(|(_, oid)| Datum::Oid(oid));
    // Composite types are listed with the other types of users.
    for object in ctx
        .objects()
        .into_iter()
        .filter(|of| !matches!(of.kind, Kind::Composite(..)))
    {
        let Some(oid) = of(&object) else { continue };
        table.add(&[
            ("oid", Datum::Oid(oid)),
            ("typname", Datum::String(object.name)),
            ("typnamespace", Datum::Oid(object.schema)),
            ("typowner", Datum::Oid(object.owner)),
            ("typlen", Datum::Int16(-1)),
            ("typtype", Datum::String("c")),
            ("typcategory", Datum::String("C")),
            ("typisdefined", Datum::TRUE),
            ("typdelim", Datum::String(",")),
            ("typrelid", Datum::Oid(object.oid)),
            ("typinput", input),
            ("typoutput", output),
            ("typreceive", receive),
            ("typsend", send),
            ("typalign", Datum::String(record.align)),
            ("typstorage", Datum::String(record.storage)),
            ("typtypmod", Datum::Int32(-1)),
        ]);
    }
}
