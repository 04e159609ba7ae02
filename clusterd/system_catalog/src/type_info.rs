//! Types and what PostgreSQL keeps beside them: pg_type, pg_opclass, pg_range, pg_am,
//! pg_language.

use super::object::SYSTEM_OWNER;
use super::table::Table;
use super::user_type::ENUM_CLASS;
use catalog::functions::Language;
use planner::builtin::schema_oid;
use planner::builtin::types::{ARRAY_SUBSCRIPT, JSONB_SUBSCRIPT, operator_classes, storage};
use planner::session::{MZ_CATALOG, PG_CATALOG};
use repr::{Datum, RangeKind, SqlType};

/// Access methods, by PostgreSQL's OIDs.
pub(super) const HEAP: u32 = 2;
pub(super) const BTREE: u32 = 403;
const GIST: u32 = 783;
const GIN: u32 = 2742;

const INDEX_METHODS: [(u32, &str); 6] = [
    (BTREE, "btree"),
    (405, "hash"),
    (GIST, "gist"),
    (GIN, "gin"),
    (3580, "brin"),
    (4000, "spgist"),
];

/// The OID of the access method that an index was declared with.
pub(super) fn index_method(name: &str) -> u32 {
    let found = INDEX_METHODS.iter().find(|(_, known)| *known == name);
    found.map_or(BTREE, |(oid, _)| *oid)
}

pub(super) const DEFAULT_COLLATION: u32 = 100;
const C_COLLATION: u32 = 950;

/// `attcollation` of a column of this type.
pub(super) fn collation(ty: &SqlType) -> u32 {
    match ty {
        SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Citext => {
            DEFAULT_COLLATION
        }
        SqlType::Name => C_COLLATION,
        SqlType::Array(element) => collation(element),
        _ => 0,
    }
}

/// Every type there is: base types, then their arrays.
pub(super) fn all_types() -> impl Iterator<Item = SqlType> {
    let record = || SqlType::Record(vec![]);
    let base = SqlType::all().cloned().chain([record()]);
    let arrays = SqlType::all()
        .filter(|t| t.array_oid() != 0)
        .cloned()
        .chain([record()]);
    base.chain(arrays.map(SqlType::array_of))
}

fn typtype(ty: &SqlType) -> &'static str {
    match ty {
        SqlType::Unknown
        | SqlType::Any
        | SqlType::AnyArray
        | SqlType::AnyElement
        | SqlType::Void
        | SqlType::Record(_) => "p",
        SqlType::Array(element) => match **element {
            SqlType::Record(_) => "p",
            _ => "b",
        },
        SqlType::Range(_) => "r",
        SqlType::Multirange(_) => "m",
        _ => "b",
    }
}

pub(super) fn pg_range(table: &mut Table) {
    for kind in RangeKind::ALL {
        table.add(&[
            ("rngtypid", Datum::Oid(SqlType::Range(kind).oid())),
            ("rngsubtype", Datum::Oid(kind.subtype().oid())),
            ("rngmultitypid", Datum::Oid(SqlType::Multirange(kind).oid())),
            ("rngsubopc", Datum::Oid(operator_class(&kind.subtype()))),
        ]);
    }
}

/// The schema that a type is in.
pub(super) fn type_schema(ty: &SqlType) -> u32 {
    let schema = match ty {
        SqlType::MzTimestamp => MZ_CATALOG,
        SqlType::Array(element) => return type_schema(element),
        _ => PG_CATALOG,
    };
    schema_oid(schema).unwrap_or(0)
}

pub(super) fn pg_type(table: &mut Table) {
    for ty in all_types() {
        let storage = storage(&ty);
        let [input, output, receive, send] = storage.io.map(|(_, oid)| Datum::Oid(oid));
        let element = ty.element();
        let (name, category) = (ty.typname(), ty.category().to_string());
        let subscript = match (&ty, &element) {
            (SqlType::Jsonb, _) => JSONB_SUBSCRIPT.1,
            (_, Some(_)) => ARRAY_SUBSCRIPT.1,
            (_, None) => 0,
        };
        table.add(&[
            ("oid", Datum::Oid(ty.oid())),
            ("typname", Datum::String(&name)),
            ("typnamespace", Datum::Oid(type_schema(&ty))),
            ("typowner", Datum::Oid(SYSTEM_OWNER)),
            ("typlen", Datum::Int16(ty.typlen())),
            ("typbyval", Datum::Bool(storage.by_value)),
            ("typtype", Datum::String(typtype(&ty))),
            ("typcategory", Datum::String(&category)),
            ("typispreferred", Datum::Bool(ty.is_preferred())),
            ("typisdefined", Datum::TRUE),
            ("typdelim", Datum::String(",")),
            ("typsubscript", Datum::Oid(subscript)),
            ("typelem", Datum::Oid(element.map_or(0, |e| e.oid()))),
            ("typarray", Datum::Oid(ty.array_oid())),
            ("typinput", input),
            ("typoutput", output),
            ("typreceive", receive),
            ("typsend", send),
            ("typalign", Datum::String(storage.align)),
            ("typstorage", Datum::String(storage.storage)),
            ("typtypmod", Datum::Int32(-1)),
            ("typcollation", Datum::Oid(collation(&ty))),
        ]);
    }
}

/// The operator class of an index key of this type; that of `text` and `int4` where PostgreSQL
/// would use it by coercion.
pub(super) fn operator_class(ty: &SqlType) -> u32 {
    if let SqlType::Enum(_) = ty {
        return ENUM_CLASS.0;
    }
    let class = |ty: &SqlType| {
        operator_classes()
            .iter()
            .find(|c| c.ty.same_base(ty))
            .map(|c| c.oid)
    };
    let stand_in = match ty {
        SqlType::Array(_) => SqlType::AnyArray,
        SqlType::Composite(_) | SqlType::Record(_) => SqlType::Record(vec![]),
        SqlType::Varchar(_) => SqlType::Text,
        SqlType::Cidr => SqlType::Inet,
        SqlType::Range(_) => SqlType::Range(RangeKind::Int32),
        SqlType::Multirange(_) => SqlType::Multirange(RangeKind::Int32),
        ty if planner::types::cast::is_oid_like(ty) => SqlType::Oid,
        other => other.clone(),
    };
    class(ty).or_else(|| class(&stand_in)).unwrap_or(0)
}

/// Classes that are not those of a type: name, OID, type, family, access method.
const OTHER_CLASSES: [(&str, u32, SqlType, u32, u32); 8] = [
    ("text_pattern_ops", 4217, SqlType::Text, 2095, BTREE),
    ("varchar_pattern_ops", 4218, SqlType::Text, 2095, BTREE),
    ("bpchar_pattern_ops", 4219, SqlType::Char(None), 2097, BTREE),
    ("varchar_ops", 10044, SqlType::Text, 1994, BTREE),
    ("inet_ops", 10017, SqlType::Inet, 3550, GIST),
    ("jsonb_path_ops", 10091, SqlType::Jsonb, 4037, GIN),
    ("gin_trgm_ops", 12511, SqlType::Text, 12513, GIN),
    ("gist_trgm_ops", 12512, SqlType::Text, 12514, GIST),
];

/// The class that an index key was declared with.
pub(super) fn declared_class(name: &str) -> Option<u32> {
    let found = OTHER_CLASSES.iter().find(|(other, ..)| *other == name);
    found.map(|(_, oid, ..)| *oid)
}

pub(super) fn pg_opclass(table: &mut Table) {
    for class in operator_classes() {
        table.add(&[
            ("oid", Datum::Oid(class.oid)),
            ("opcmethod", Datum::Oid(BTREE)),
            ("opcname", Datum::String(class.name)),
            (
                "opcnamespace",
                Datum::Oid(schema_oid(PG_CATALOG).unwrap_or(0)),
            ),
            ("opcowner", Datum::Oid(SYSTEM_OWNER)),
            ("opcfamily", Datum::Oid(class.family)),
            ("opcintype", Datum::Oid(class.ty.oid())),
            ("opcdefault", Datum::TRUE),
        ]);
    }
    for (name, oid, ty, family, method) in &OTHER_CLASSES {
        table.add(&[
            ("oid", Datum::Oid(*oid)),
            ("opcmethod", Datum::Oid(*method)),
            ("opcname", Datum::String(name)),
            (
                "opcnamespace",
                Datum::Oid(schema_oid(PG_CATALOG).unwrap_or(0)),
            ),
            ("opcowner", Datum::Oid(SYSTEM_OWNER)),
            ("opcfamily", Datum::Oid(*family)),
            ("opcintype", Datum::Oid(ty.oid())),
        ]);
    }
}

/// The families of those classes.
const OPERATOR_FAMILIES: &[(u32, &str)] = &[
    (397, "array_ops"),
    (424, "bool_ops"),
    (426, "bpchar_ops"),
    (428, "bytea_ops"),
    (429, "char_ops"),
    (434, "datetime_ops"),
    (1970, "float_ops"),
    (1974, "network_ops"),
    (1976, "integer_ops"),
    (1982, "interval_ops"),
    (1988, "numeric_ops"),
    (1989, "oid_ops"),
    (1991, "oidvector_ops"),
    (1994, "text_ops"),
    (2095, "text_pattern_ops"),
    (2097, "bpchar_pattern_ops"),
    (1996, "time_ops"),
    (2000, "timetz_ops"),
    (423, "bit_ops"),
    (2002, "varbit_ops"),
    (12510, "citext_ops"),
    (2968, "uuid_ops"),
    (4033, "jsonb_ops"),
    (3626, "tsvector_ops"),
    (3683, "tsquery_ops"),
    (3901, "range_ops"),
    (4199, "multirange_ops"),
    (2994, "record_ops"),
    (ENUM_CLASS.1, "enum_ops"),
];

pub(super) fn pg_opfamily(table: &mut Table) {
    let of_btree = OPERATOR_FAMILIES
        .iter()
        .map(|(oid, name)| (*oid, *name, BTREE));
    let others = OTHER_CLASSES
        .into_iter()
        .filter(|(.., method)| *method != BTREE);
    let others = others.map(|(name, _, _, family, method)| (family, name, method));
    for (oid, name, method) in of_btree.chain(others) {
        table.add(&[
            ("oid", Datum::Oid(oid)),
            ("opfmethod", Datum::Oid(method)),
            ("opfname", Datum::String(name)),
            (
                "opfnamespace",
                Datum::Oid(schema_oid(PG_CATALOG).unwrap_or(0)),
            ),
            ("opfowner", Datum::Oid(SYSTEM_OWNER)),
        ]);
    }
}

pub(super) fn pg_am(table: &mut Table) {
    let of_indexes = INDEX_METHODS.map(|(oid, name)| (oid, name, "i"));
    for (oid, name, kind) in [(HEAP, "heap", "t")].into_iter().chain(of_indexes) {
        table.add(&[
            ("oid", Datum::Oid(oid)),
            ("amname", Datum::String(name)),
            ("amtype", Datum::String(kind)),
        ]);
    }
}

pub(super) fn language_oid(language: Language) -> u32 {
    match language {
        Language::Sql => 14,
        Language::Plpgsql => 13_004,
    }
}

pub(super) fn pg_language(table: &mut Table) {
    let of_users = [Language::Sql, Language::Plpgsql].map(|of| (language_oid(of), of.name(), true));
    for (oid, name, trusted) in [(12, "internal", false), (13, "c", false)]
        .into_iter()
        .chain(of_users)
    {
        table.add(&[
            ("oid", Datum::Oid(oid)),
            ("lanname", Datum::String(name)),
            ("lanowner", Datum::Oid(SYSTEM_OWNER)),
            ("lanpltrusted", Datum::Bool(trusted)),
            ("lanispl", Datum::Bool(name == Language::Plpgsql.name())),
        ]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use planner::builtin::types::OPERATOR_CLASSES;

    #[test]
    fn every_type_has_storage_and_an_oid_of_its_own() {
        let mut seen = std::collections::BTreeSet::new();
        for ty in all_types() {
            storage(&ty);
            assert!(seen.insert(ty.oid()), "{ty} has the OID of another type");
        }
        assert_eq!(
            operator_classes().len(),
            OPERATOR_CLASSES.lines().filter(|l| !l.is_empty()).count()
        );
        assert!(
            operator_classes()
                .iter()
                .all(|c| OPERATOR_FAMILIES.iter().any(|(oid, _)| *oid == c.family))
        );
    }
}
