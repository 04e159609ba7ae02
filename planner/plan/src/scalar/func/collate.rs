//! The functions by which plans order text in a collation. Their arguments are a text or an array of texts, a locale,
//! and whether trailing spaces are padding.

use super::{EvalResult, FuncDef};
use repr::{Datum, Level, RowArena, SqlError};

pub(super) static TABLE: &[FuncDef] = &[
    // These fail only for a statement that is out of time or memory, so a plan may evaluate them for any row.
    FuncDef::strict("collation_key", |_, _, a, arena| key(a[0], a, arena)).since(Level(4)),
    // The least or the greatest of such pairs has the least or the greatest text.
    FuncDef::strict("collation_pair", |_, _, a, arena| {
        let key = key(a[0], a, arena)?;
        Ok(arena.make_datum(|packer| packer.push_record([key, a[0]])))
    })
    .since(Level(4)),
];

fn key<'a>(value: Datum<'a>, args: &[Datum<'a>], arena: &'a RowArena) -> EvalResult<'a> {
    let of_text = |text: &str| {
        repr::effort::report(text.len(), 4 * text.len())?;
        let key = collation::sort_key(args[1].unwrap_str(), text);
        let key = key.ok_or_else(|| SqlError::internal("a plan has an unknown locale"))?;
        Ok(Datum::Bytes(arena.push_bytes(&key)))
    };
    match value {
        Datum::String(text) if args[2].is_true() => of_text(text.trim_end_matches(' ')),
        Datum::String(text) => of_text(text),
        Datum::Citext(text) => of_text(&repr::case::lower(text)),
        Datum::Array(array) => {
            let keys = array.iter().map(|element| key(element, args, arena));
            let (keys, dims) = (
                keys.collect::<Result<Vec<_>, _>>()?,
                Vec::from_iter(array.dims()),
            );
            Ok(arena.make_datum(|packer| packer.push_array(&dims, keys)))
        }
        _ => Ok(Datum::Null),
    }
}
