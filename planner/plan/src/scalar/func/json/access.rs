//! Reading members, elements and properties.

use super::{FuncDef, invalid, path, place, subscript, text_of};
use repr::json::{JsonValue, Part, PartKind, Parts, write_pretty};
use repr::{Datum, JsonbRef, Level, RowArena, SqlError};

pub(super) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("json_object_field", |_, _, a, _| {
        let found = member(a[0].unwrap_str(), a[1].unwrap_str())?;
        Ok(found.map_or(Datum::Null, |part| Datum::String(part.text)))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::fallible("json_object_field_text", |_, _, a, arena| {
        Ok(part_text(
            member(a[0].unwrap_str(), a[1].unwrap_str())?,
            arena,
        ))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::fallible("json_array_element", |_, _, a, _| {
        let found = element(a[0].unwrap_str(), a[1].unwrap_int32().into())?;
        Ok(found.map_or(Datum::Null, |part| Datum::String(part.text)))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::fallible("json_array_element_text", |_, _, a, arena| {
        let found = element(a[0].unwrap_str(), a[1].unwrap_int32().into())?;
        Ok(part_text(found, arena))
    })
    .nullable()
    .since(Level(1)),
    // json_extract_path(json, path): an array of texts, or any number of them.
    FuncDef::fallible("json_extract_path", |_, _, a, _| {
        let found = follow(a[0].unwrap_str(), &path(&a[1..]))?;
        Ok(found.map_or(Datum::Null, |part| Datum::String(part.text)))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::fallible("json_extract_path_text", |_, _, a, arena| {
        Ok(part_text(follow(a[0].unwrap_str(), &path(&a[1..]))?, arena))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::strict("jsonb_object_field", |_, _, a, _| {
        Ok(jsonb_member(a).map_or(Datum::Null, Datum::Jsonb))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::strict("jsonb_object_field_text", |_, _, a, arena| {
        Ok(jsonb_member(a).map_or(Datum::Null, |v| text_of(v, arena)))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::strict("jsonb_array_element", |_, _, a, _| {
        Ok(jsonb_element(a).map_or(Datum::Null, Datum::Jsonb))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::strict("jsonb_array_element_text", |_, _, a, arena| {
        Ok(jsonb_element(a).map_or(Datum::Null, |v| text_of(v, arena)))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::strict("jsonb_extract_path", |_, _, a, _| {
        let found = jsonb_follow(a[0].unwrap_jsonb(), &path(&a[1..]));
        Ok(found.map_or(Datum::Null, Datum::Jsonb))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::strict("jsonb_extract_path_text", |_, _, a, arena| {
        let found = jsonb_follow(a[0].unwrap_jsonb(), &path(&a[1..]));
        Ok(found.map_or(Datum::Null, |v| text_of(v, arena)))
    })
    .nullable()
    .since(Level(1)),
    FuncDef::strict("json_typeof", |_, _, a, _| {
        Ok(Datum::String(match PartKind::of(a[0].unwrap_str()) {
            PartKind::Null => "null",
            PartKind::Bool => "boolean",
            PartKind::Number => "number",
            PartKind::String => "string",
            PartKind::Array => "array",
            PartKind::Object => "object",
        }))
    })
    .since(Level(1)),
    FuncDef::strict("jsonb_typeof", |_, _, a, _| {
        Ok(Datum::String(match a[0].unwrap_jsonb().value() {
            JsonValue::Null => "null",
            JsonValue::Bool(_) => "boolean",
            JsonValue::Number(_) => "number",
            JsonValue::String(_) => "string",
            JsonValue::Array(_) => "array",
            JsonValue::Object(_) => "object",
        }))
    })
    .since(Level(1)),
    FuncDef::fallible("json_array_length", |_, _, a, _| {
        let mut parts = Parts::plain(a[0].unwrap_str())?;
        match parts.kind() {
            PartKind::Array => {}
            PartKind::Object => return Err(invalid("cannot get array length of a non-array")),
            _ => return Err(invalid("cannot get array length of a scalar")),
        }
        let mut count = 0;
        while parts.next()?.is_some() {
            count += 1;
        }
        Ok(Datum::Int32(count))
    })
    .since(Level(1)),
    FuncDef::fallible("jsonb_array_length", |_, _, a, _| {
        match a[0].unwrap_jsonb().value() {
            JsonValue::Array(array) => Ok(Datum::Int32(array.len() as i32)),
            JsonValue::Object(_) => Err(invalid("cannot get array length of a non-array")),
            _ => Err(invalid("cannot get array length of a scalar")),
        }
    })
    .since(Level(1)),
    FuncDef::fallible("jsonb_pretty", |_, _, a, arena| {
        let mut text = Limited(String::new());
        match write_pretty(a[0].unwrap_jsonb(), &mut text) {
            Ok(()) => Ok(Datum::String(arena.push_string(text.0))),
            Err(_) => Err(crate::scalar::func::text::too_long()),
        }
    })
    .since(Level(1)),
];

/// A text that does not grow beyond what a value may have: each level of nesting is shown with more
/// spaces.
struct Limited(String);

impl std::fmt::Write for Limited {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        self.0.push_str(text);
        if self.0.len() <= crate::scalar::func::text::TEXT_BYTES_MAX {
            Ok(())
        } else {
            Err(std::fmt::Error)
        }
    }
}

fn part_text<'a>(part: Option<Part<'a>>, arena: &'a RowArena) -> Datum<'a> {
    match part.and_then(Part::into_text) {
        None => Datum::Null,
        Some(std::borrow::Cow::Borrowed(text)) => Datum::String(text),
        Some(std::borrow::Cow::Owned(text)) => Datum::String(arena.push_string(text)),
    }
}

/// The last member with this key.
fn member<'a>(text: &'a str, key: &str) -> Result<Option<Part<'a>>, SqlError> {
    let mut parts = Parts::of(text)?;
    let mut found = None;
    if parts.kind() == PartKind::Object {
        while let Some(part) = parts.next()? {
            if part.key == key {
                found = Some(part);
            }
        }
    }
    Ok(found)
}

fn element(text: &str, subscript: i64) -> Result<Option<Part<'_>>, SqlError> {
    let mut parts = Parts::of(text)?;
    if parts.kind() != PartKind::Array {
        return Ok(None);
    }
    let mut left = subscript;
    if subscript < 0 {
        let mut all = Parts::plain(text)?;
        while all.next()?.is_some() {
            left += 1;
        }
    }
    if left < 0 {
        return Ok(None);
    }
    while let Some(part) = parts.next()? {
        if left == 0 {
            return Ok(Some(part));
        }
        left -= 1;
    }
    Ok(None)
}

fn follow<'a>(text: &'a str, path: &[Option<&str>]) -> Result<Option<Part<'a>>, SqlError> {
    let mut found = Parts::of(text)?.into_whole();
    for step in path {
        let next = match (step, found.kind) {
            (Some(key), PartKind::Object) => member(found.text, key)?,
            (Some(index), PartKind::Array) => match subscript(index) {
                Some(index) => element(found.text, index)?,
                None => None,
            },
            (_, _) => None,
        };
        match next {
            Some(part) => found = part,
            None => return Ok(None),
        }
    }
    Ok(Some(found))
}

fn jsonb_member<'a>(a: &[Datum<'a>]) -> Option<JsonbRef<'a>> {
    match a[0].unwrap_jsonb().value() {
        JsonValue::Object(object) => object.get(a[1].unwrap_str()),
        _ => None,
    }
}

fn jsonb_element<'a>(a: &[Datum<'a>]) -> Option<JsonbRef<'a>> {
    let (whole, subscript) = (a[0].unwrap_jsonb(), a[1].unwrap_int32().into());
    match whole.value() {
        JsonValue::Array(array) => array.get(place(subscript, array.len())?),
        JsonValue::Object(_) => None,
        // PostgreSQL holds a scalar as an array of one.
        _ => place(subscript, 1).map(|_| whole),
    }
}

pub(super) fn jsonb_follow<'a>(value: JsonbRef<'a>, path: &[Option<&str>]) -> Option<JsonbRef<'a>> {
    path.iter().try_fold(value, |value, step| {
        let step = (*step)?;
        match value.value() {
            JsonValue::Object(object) => object.get(step),
            JsonValue::Array(array) => array.get(place(subscript(step)?, array.len())?),
            _ => None,
        }
    })
}
