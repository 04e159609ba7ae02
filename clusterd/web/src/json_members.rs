//! Walks over the members of a JSON array or object without building its tree, which would take up to a
//! hundred times the memory of the text, and would round numbers.

use repr::error::Result;
use repr::{SqlError, SqlState};
use serde::Deserializer;
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum JsonKind {
    Null,
    Bool,
    Number,
    String,
    Array,
    Object,
}

pub(crate) fn kind_of(value: &RawValue) -> JsonKind {
    match value.get().as_bytes().first() {
        Some(b'n') => JsonKind::Null,
        Some(b't' | b'f') => JsonKind::Bool,
        Some(b'"') => JsonKind::String,
        Some(b'[') => JsonKind::Array,
        Some(b'{') => JsonKind::Object,
        _ => JsonKind::Number,
    }
}

/// The text of a string, without its quotes and escapes.
pub(crate) fn string_of(value: &RawValue) -> Result<String> {
    serde_json::from_str(value.get()).map_err(|error| invalid(&error))
}

/// Calls `visit` with each member of an array or an object, and with its name if it has one.
pub(crate) fn for_each_member<'a>(
    value: &'a RawValue,
    visit: impl FnMut(Option<&str>, &'a RawValue) -> Result<()>,
) -> Result<()> {
    let mut members = Members {
        visit,
        failure: None,
    };
    let walked = value.deserialize_any(&mut members);
    walked.map_err(|error| members.failure.unwrap_or_else(|| invalid(&error)))
}

fn invalid(error: &serde_json::Error) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, error.to_string())
}

struct Members<F> {
    visit: F,
    failure: Option<SqlError>,
}

impl<'a, F: FnMut(Option<&str>, &'a RawValue) -> Result<()>> Members<F> {
    fn take<E: Error>(&mut self, name: Option<&str>, value: &'a RawValue) -> Result<(), E> {
        (self.visit)(name, value).map_err(|error| {
            self.failure = Some(error);
            E::custom("a member was refused")
        })
    }
}

impl<'a, F: FnMut(Option<&str>, &'a RawValue) -> Result<()>> Visitor<'a> for &mut Members<F> {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an array or an object")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut elements: A) -> Result<(), A::Error> {
        while let Some(value) = elements.next_element()? {
            self.take(None, value)?;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'a>>(self, mut entries: A) -> Result<(), A::Error> {
        while let Some((name, value)) = entries.next_entry::<String, _>()? {
            self.take(Some(&name), value)?;
        }
        Ok(())
    }
}
