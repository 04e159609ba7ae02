//! The functions of the extension unaccent.

use crate::scalar::func::FuncDef;
use repr::{Datum, Level, SqlError, SqlState};
use text_search::unaccent;

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::strict("unaccent", |_, _, a, arena| {
        Ok(Datum::String(
            arena.push_string(unaccent(a[0].unwrap_str())),
        ))
    })
    .since(Level(2)),
    FuncDef::fallible("unaccent_dict", |_, _, a, arena| {
        let name = a[0].unwrap_str();
        if name.rsplit('.').next() != Some("unaccent") {
            let message = format!("text search dictionary \"{name}\" does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        Ok(Datum::String(
            arena.push_string(unaccent(a[1].unwrap_str())),
        ))
    })
    .since(Level(2)),
];
