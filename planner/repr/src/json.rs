//! `json` and `jsonb`.
//!
//! A `json` value is its text, checked when it comes in ([`check_text`]). A `jsonb` value is a
//! [`JsonbRef`]: a tree in one piece of memory in which a member or element is found without
//! reading the others. [`JsonbWriter`] makes it, `value.rs` describes its bytes. [`Events`] reads
//! JSON text for both, with PostgreSQL's errors. [`path`] is the language that asks for parts of a
//! value.

mod events;
mod exponents;
mod lex;
mod order;
mod parts;
pub mod path;
mod text;
mod validate;
mod value;
mod writer;

use crate::arena::RowArena;
use crate::datum::Datum;
use crate::{SqlError, SqlState};
pub use events::{Event, Events};
use exponents::ExponentBudget;
pub use exponents::limit_exponents;
pub use parts::{Part, PartKind, Parts};
pub use text::{escape_into, write_pretty};
pub use value::{JsonValue, JsonbArray, JsonbObject, JsonbRef};
pub use writer::JsonbWriter;

pub(crate) use validate::validate;

/// How deep arrays and objects may nest: what reads them calls itself for each level.
pub const JSON_DEPTH_MAX: usize = 2000;

/// The most bytes of a `jsonb` value, as in PostgreSQL.
const JSONB_BYTES_MAX: usize = 0x0fff_ffff;

/// The version of `jsonb` and `jsonpath` in the binary protocol.
pub(crate) const BINARY_VERSION: u8 = 1;

/// The error for JSON that nests too deeply.
pub fn too_deep() -> SqlError {
    SqlError::new(
        SqlState::STATEMENT_TOO_COMPLEX,
        "stack depth limit exceeded",
    )
    .with_hint(format!("JSON can be nested {JSON_DEPTH_MAX} levels deep."))
}

/// Checks that a text is JSON. Escapes in strings are not looked at further than their form.
///
/// # Errors
/// 22P02, as PostgreSQL has it; 54001 if it nests too deeply.
pub fn check_text(text: &str) -> Result<&str, SqlError> {
    let mut events = Events::plain(text);
    while events.next()?.is_some() {}
    Ok(text)
}

/// Reads a `jsonb` value from text.
///
/// # Errors
/// As [`check_text`]; 22P05 for `\u0000`; 22003 for a number that is no numeric; 54000 if the value
/// is too large.
pub fn parse_jsonb<'a>(text: &str, arena: &'a RowArena) -> Result<Datum<'a>, SqlError> {
    let mut exponents = ExponentBudget::new();
    let mut events = Events::new(text);
    let mut writer = JsonbWriter::new();
    while let Some(event) = events.next()? {
        if let Event::Number(number) = &event {
            exponents.add(number)?;
        }
        writer.event(event)?;
    }
    writer.finish(arena)
}
