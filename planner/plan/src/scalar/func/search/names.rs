//! The names of configurations and dictionaries. They are built in, so no catalog is needed.

use super::{FuncDef, fallible, strict};
use crate::scalar::catalog_fns::number;
use crate::scalar::func::text::unaccent::unaccent;
use repr::{Datum, SqlError, SqlState};
use text_search::{Configuration, Dictionary};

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

/// The dictionary of the extension of that name. No configuration uses it.
const UNACCENT: (u32, &str) = (13205, "unaccent");

pub(super) static TABLE: &[FuncDef] = &[
    fallible("ts_configuration_in", |_, _, a, _| {
        let name = a[0].unwrap_str();
        Ok(Datum::Oid(number(name)?.map_or_else(
            || configuration_named(name).map(Configuration::oid),
            Ok,
        )?))
    }),
    fallible("ts_dictionary_in", |_, _, a, _| {
        let name = a[0].unwrap_str();
        // An extension's objects are found under the name of any schema.
        if unqualified(name).rsplit('.').next() == Some(UNACCENT.1) {
            return Ok(Datum::Oid(UNACCENT.0));
        }
        Ok(Datum::Oid(number(name)?.map_or_else(
            || dictionary_named(name).map(Dictionary::oid),
            Ok,
        )?))
    }),
    strict("ts_configuration_out", |_, _, a, arena| {
        let name = Configuration::by_oid(a[0].unwrap_oid())
            .ok()
            .map(Configuration::name);
        Ok(Datum::String(
            name.unwrap_or_else(|| arena.push_string(unknown(a[0]))),
        ))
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
pub fn configuration_named(name: &str) -> Result<Configuration, SqlError> {
    let name = unqualified(name);
    (Configuration::all().find(|of| of.name() == name))
        .ok_or_else(|| missing("configuration", &name))
}

/// # Errors
/// As [`configuration_named`].
pub fn dictionary_named(name: &str) -> Result<Dictionary, SqlError> {
    let name = unqualified(name);
    (Dictionary::all().find(|of| of.name() == name)).ok_or_else(|| missing("dictionary", &name))
}
