//! The names of configurations and dictionaries. The built-in ones need no catalog.

use super::{FuncDef, fallible, strict};
use crate::scalar::catalog_fns::number;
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
    // These three take the configurations of users as a further argument, if the database has any.
    fallible("ts_configuration_in", |_, _, a, _| {
        let name = a[0].unwrap_str();
        let of_user = || {
            let wanted = unqualified(name);
            UserConfiguration::all(a.get(1))
                .find(|of| unqualified(of.name) == wanted)
                .map(|of| of.oid)
        };
        let named = || {
            configuration_named(name)
                .map(BuiltInConfiguration::oid)
                .or_else(|error| of_user().ok_or(error))
        };
        Ok(Datum::Oid(number(name)?.map_or_else(named, Ok)?))
    }),
    strict("ts_configuration_mapping", |_, _, a, _| {
        UserConfiguration::by_oid(a[0], a.get(1)).map_or(Ok(Datum::Null), |of| Ok(of.mapping))
    })
    .nullable(),
    strict("ts_configuration_out", |_, _, a, arena| {
        let built_in =
            BuiltInConfiguration::by_oid(a[0].unwrap_oid()).map(BuiltInConfiguration::name);
        let name = built_in.or_else(|| Some(UserConfiguration::by_oid(a[0], a.get(1))?.name));
        Ok(Datum::String(
            name.unwrap_or_else(|| arena.push_string(unknown(a[0]))),
        ))
    }),
    fallible("ts_dictionary_in", |_, _, a, _| {
        let name = a[0].unwrap_str();
        Ok(Datum::Oid(
            number(name)?.map_or_else(|| dictionary_named(name), Ok)?,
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

/// A user's configuration under one of its names. A plan has an array of such records, with the shortest names first.
pub(super) struct UserConfiguration<'a> {
    name: &'a str,
    oid: u32,
    pub mapping: Datum<'a>,
}

impl<'a> UserConfiguration<'a> {
    fn all(known: Option<&Datum<'a>>) -> impl Iterator<Item = UserConfiguration<'a>> {
        known
            .into_iter()
            .flat_map(|known| known.unwrap_array().iter())
            .filter_map(|record| {
                let mut fields = record.unwrap_record().iter();
                Some(UserConfiguration {
                    name: fields.next()?.unwrap_str(),
                    oid: fields.next()?.unwrap_oid(),
                    mapping: fields.next()?,
                })
            })
    }

    pub fn by_oid(oid: Datum<'_>, known: Option<&Datum<'a>>) -> Option<UserConfiguration<'a>> {
        UserConfiguration::all(known).find(|of| Datum::Oid(of.oid) == oid)
    }
}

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
