//! The names of configurations and dictionaries. The built-in ones need no catalog.

use super::{FuncDef, fallible, strict};
use crate::scalar::catalog_fns::{RegKind, number};
use repr::{Datum, SqlError, SqlState};
use text_search::{BuiltInConfiguration, Dictionary, UNACCENT, unaccent};

/// PostgreSQL's languages for which there is no stemmer here.
const MISSING: [&str; 10] = [
    "armenian",
    "basque",
    "catalan",
    "hindi",
    "indonesian",
    "irish",
    "lithuanian",
    "nepali",
    "serbian",
    "yiddish",
];

pub(super) static TABLE: &[FuncDef] = &[
    fallible("ts_configuration_in", |ctx, _, a, _| {
        let name = a[0].unwrap_str();
        let named = || match (configuration_named(name), &ctx.catalog) {
            (Err(_), Some(catalog)) => catalog.lookup(RegKind::Configuration, name),
            (built_in, _) => built_in.map(BuiltInConfiguration::oid),
        };
        Ok(Datum::Oid(number(name)?.map_or_else(named, Ok)?))
    }),
    // Finds a name or an OID among records of a name, an OID and a packed mapping. NULL if it is not there.
    strict("ts_configuration_mapping", |_, _, a, _| {
        let name = if let Datum::String(name) = a[0] {
            Some(unqualified(name))
        } else {
            None
        };
        let mut known = a[1]
            .unwrap_array()
            .iter()
            .map(|entry| Vec::from_iter(entry.unwrap_record().iter()));
        let found =
            known.find(|entry| entry[1] == a[0] || name.as_deref() == Some(entry[0].unwrap_str()));
        Ok(found.map_or(Datum::Null, |entry| entry[2]))
    })
    .nullable(),
    fallible("ts_dictionary_in", |_, _, a, _| {
        let name = a[0].unwrap_str();
        Ok(Datum::Oid(
            number(name)?.map_or_else(|| dictionary_named(name), Ok)?,
        ))
    }),
    strict("ts_configuration_out", |ctx, _, a, arena| {
        let oid = a[0].unwrap_oid();
        let of_user = || ctx.catalog.as_ref()?.display(RegKind::Configuration, oid);
        Ok(Datum::String(match BuiltInConfiguration::by_oid(oid) {
            Some(built_in) => built_in.name(),
            None => arena.push_string(of_user().unwrap_or_else(|| unknown(a[0]))),
        }))
    }),
    strict("ts_dictionary_out", |_, _, a, arena| {
        if a[0].unwrap_oid() == UNACCENT.0 {
            return Ok(Datum::String(UNACCENT.1));
        }
        let name = Dictionary::by_oid(a[0].unwrap_oid()).map(Dictionary::name);
        Ok(Datum::String(
            arena.push_string(name.unwrap_or_else(|| unknown(a[0]))),
        ))
    }),
    fallible("ts_lexize", |_, _, a, arena| {
        if a[0].unwrap_oid() == UNACCENT.0 {
            let plain = unaccent(a[1].unwrap_str());
            return Ok(match plain == a[1].unwrap_str() {
                true => Datum::Null,
                false => super::array_of([Datum::String(&plain)], arena),
            });
        }
        let dictionary = Dictionary::by_oid(a[0].unwrap_oid())
            .ok_or_else(|| missing("dictionary", &unknown(a[0])))?;
        Ok(super::array_of(
            dictionary
                .lexeme(a[1].unwrap_str())
                .as_deref()
                .map(Datum::String),
            arena,
        ))
    }),
];

fn unknown(oid: Datum<'_>) -> String {
    match oid.unwrap_oid() {
        0 => "-".to_owned(),
        oid => oid.to_string(),
    }
}

/// The last part of a name as SQL writes it, if it is in pg_catalog. Any other name stays qualified.
pub(super) fn unqualified(name: &str) -> String {
    let fold = |part: &str| {
        let quoted = part
            .strip_prefix('"')
            .and_then(|part| part.strip_suffix('"'));
        quoted.map_or_else(|| part.to_ascii_lowercase(), str::to_owned)
    };
    let name = Vec::from_iter(name.splitn(3, '.').map(str::trim).map(fold)).join(".");
    name.strip_prefix("pg_catalog.").unwrap_or(&name).to_owned()
}

pub(super) fn missing(kind: &str, name: &str) -> SqlError {
    if MISSING.contains(&name.trim_end_matches("_stem")) {
        let hint =
            "Use simple. SELECT cfgname FROM pg_ts_config lists the languages that there are.";
        return SqlError::unsupported(&format!("the text search {kind} \"{name}\""), hint);
    }
    SqlError::new(
        SqlState::UNDEFINED_OBJECT,
        format!("text search {kind} \"{name}\" does not exist"),
    )
}

/// # Errors
/// 42704, or 0A000 for a language that only PostgreSQL has.
pub fn configuration_named(name: &str) -> Result<BuiltInConfiguration, SqlError> {
    let name = unqualified(name);
    (BuiltInConfiguration::all().find(|of| of.name() == name))
        .ok_or_else(|| missing("configuration", &name))
}

/// The OID of a dictionary.
///
/// # Errors
/// As [`configuration_named`].
pub fn dictionary_named(name: &str) -> Result<u32, SqlError> {
    let name = unqualified(name);
    // An extension's objects are found under the name of any schema.
    if name.rsplit('.').next() == Some(UNACCENT.1) {
        return Ok(UNACCENT.0);
    }
    let found = Dictionary::all().find(|of| of.name() == name);
    found
        .map(Dictionary::oid)
        .ok_or_else(|| missing("dictionary", &name))
}
