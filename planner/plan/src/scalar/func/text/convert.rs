//! Text in other character sets: `convert_to`, `convert_from` and `convert`.

use super::check_length;
use crate::scalar::func::FuncDef;
use repr::{Datum, Encoding, Level, RowArena, SqlError, SqlState};
use std::borrow::Cow;

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("convert_from_encoding", |_, _, a, arena| {
        let set = encoding(a[1], "source")?;
        text(set.read(a[0].unwrap_bytes())?, arena)
    })
    .corrects("pg_convert_from", Level(1)),
    FuncDef::fallible("convert_to_encoding", |_, _, a, arena| {
        let set = encoding(a[1], "destination")?;
        bytes(&set.write(a[0].unwrap_str())?, arena)
    })
    .corrects("pg_convert_to", Level(1)),
    FuncDef::fallible("pg_convert", |_, _, a, arena| {
        let (from, to) = (encoding(a[1], "source")?, encoding(a[2], "destination")?);
        bytes(&to.write(&from.read(a[0].unwrap_bytes())?)?, arena)
    })
    .since(Level(1)),
];

fn encoding(name: Datum<'_>, role: &str) -> Result<Encoding, SqlError> {
    let name = name.unwrap_str();
    match Encoding::by_name(name) {
        Some(Ok(encoding)) => Ok(encoding),
        Some(Err(name)) => {
            let message = format!("converting text from or to {name} is not supported");
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        }
        None => {
            let message = format!("invalid {role} encoding name \"{name}\"");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

fn text<'a>(text: Cow<'a, str>, arena: &'a RowArena) -> Result<Datum<'a>, SqlError> {
    check_length(text.len())?;
    Ok(Datum::String(match text {
        Cow::Borrowed(text) => text,
        Cow::Owned(text) => arena.push_string(text),
    }))
}

fn bytes<'a>(bytes: &[u8], arena: &'a RowArena) -> Result<Datum<'a>, SqlError> {
    check_length(bytes.len())?;
    Ok(Datum::Bytes(arena.push_bytes(bytes)))
}
