//! The functions by which plans order text in a collation.
//!
//! Each takes a value, its locale, and whether its trailing spaces are padding. For a record, or an array of
//! records, the last two are records with a field for each of its fields. A field without a locale sorts as it is.

use super::json_strings::map_strings;
use super::{EvalResult, FuncDef};
use repr::json::parse_jsonb;
use repr::{Datum, Level, RowArena, SqlError};

pub(super) static TABLE: &[FuncDef] = &[
    // These fail only for a statement that is out of time or memory, so a plan may evaluate them for any row.
    FuncDef::strict("collation_key", |_, _, a, arena| {
        key(a[0], a[1], a[2], arena)
    })
    .since(Level(4)),
    // The least or the greatest of such pairs has the least or the greatest text.
    FuncDef::strict("collation_pair", |_, _, a, arena| {
        let key = key(a[0], a[1], a[2], arena)?;
        Ok(arena.make_datum(|packer| packer.push_record([key, a[0]])))
    })
    .since(Level(4)),
];

fn key<'a>(
    value: Datum<'a>,
    locale: Datum<'_>,
    padding: Datum<'_>,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let of_text = |text: &str| with_key(locale, text, |key| Datum::Bytes(arena.push_bytes(key)));
    match value {
        Datum::Array(array) => {
            let keys = array
                .iter()
                .map(|element| key(element, locale, padding, arena));
            let (keys, dims) = (
                keys.collect::<Result<Vec<_>, _>>()?,
                Vec::from_iter(array.dims()),
            );
            Ok(arena.make_datum(|packer| packer.push_array(&dims, keys)))
        }
        Datum::Record(record) => {
            let fields = record.iter().zip(of_fields(locale).zip(of_fields(padding)));
            let keys = fields.map(|(field, (locale, padding))| key(field, locale, padding, arena));
            let keys = keys.collect::<Result<Vec<_>, _>>()?;
            Ok(arena.make_datum(|packer| packer.push_record(keys)))
        }
        Datum::String(text) if padding.is_true() => key(
            Datum::String(text.trim_end_matches(' ')),
            locale,
            Datum::FALSE,
            arena,
        ),
        _ if locale.is_null() => Ok(value),
        Datum::String(text) => of_text(text),
        Datum::Citext(text) => of_text(&repr::case::lower(text)),
        Datum::Jsonb(json) => {
            // A string cannot have a zero, so each byte of a key becomes a character with the same order.
            let as_text = |key: &[u8]| {
                key.iter()
                    .filter_map(|byte| char::from_u32(u32::from(*byte) + 1))
                    .collect()
            };
            parse_jsonb(
                &map_strings(&json.to_string(), |text| with_key(locale, text, as_text))?,
                arena,
            )
        }
        _ => Ok(Datum::Null),
    }
}

fn with_key<T>(locale: Datum<'_>, text: &str, see: impl FnOnce(&[u8]) -> T) -> Result<T, SqlError> {
    repr::effort::report(text.len(), 4 * text.len())?;
    collation::with_sort_key(locale.unwrap_str(), text, see)
        .ok_or_else(|| SqlError::internal("a plan has an unknown locale"))
}

/// The fields of a record, and then any number of NULLs.
fn of_fields(record: Datum<'_>) -> impl Iterator<Item = Datum<'_>> {
    let fields = if let Datum::Record(fields) = record {
        Some(fields.iter())
    } else {
        None
    };
    fields
        .into_iter()
        .flatten()
        .chain(std::iter::repeat(Datum::Null))
}
