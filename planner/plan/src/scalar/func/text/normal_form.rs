//! Unicode's normal forms: `normalize` and IS NORMALIZED.

use super::check_length;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Level, SqlError, SqlState};
use unicode_normalization::UnicodeNormalization;

pub(crate) static TABLE: &[FuncDef] = &[
    // The last argument, the form, is optional in both.
    FuncDef::fallible("unicode_normalize", |_, _, a, arena| {
        let text = normalized(a)?;
        check_length(text.len())?;
        Ok(Datum::String(arena.push_string(text)))
    })
    .since(Level(1)),
    FuncDef::fallible("unicode_is_normalized", is_normalized).since(Level(1)),
];

fn normalized(a: &[Datum<'_>]) -> Result<String, SqlError> {
    let text = a[0].unwrap_str();
    let form = a.get(1).map_or("NFC", |form| form.unwrap_str());
    Ok(match form.to_ascii_uppercase().as_str() {
        "NFC" => text.nfc().collect(),
        "NFD" => text.nfd().collect(),
        "NFKC" => text.nfkc().collect(),
        "NFKD" => text.nfkd().collect(),
        _ => {
            let message = format!("invalid normalization form: {form}");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    })
}

fn is_normalized<'a>(
    _: &crate::scalar::eval::EvalCtx,
    _: &repr::SqlType,
    a: &[Datum<'a>],
    _: &'a repr::RowArena,
) -> EvalResult<'a> {
    Ok(Datum::Bool(normalized(a)? == a[0].unwrap_str()))
}
