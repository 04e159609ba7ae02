//! JSON: each row is an object whose keys are the names of columns.

use super::encode::RowEncoder;
use super::header::letters;
use repr::array::ARRAY_DIMS_MAX;
use repr::error::Result;
use repr::json::{Part, PartKind, Parts, check_text, escape_into};
use repr::{CompositeType, Datum, Row, SqlError, SqlState, SqlType};
use std::borrow::Cow;

/// A value of a format that also has nested values, such as JSON or Parquet.
#[derive(Clone)]
pub enum Value<'a> {
    Null,
    /// The text form of a SQL value.
    Text(Cow<'a, str>),
    /// Valid JSON.
    Json(Cow<'a, str>),
}

/// The members of an object.
pub(super) struct Members<'a> {
    /// In the order of the columns.
    pub values: Vec<Value<'a>>,
    /// A key is no column and a column has no key, so the key may be meant for that column.
    pub may_be_misnamed: bool,
}

/// How well a key fits the name of a column.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum KeyMatch {
    None,
    Letters,
    OtherCase,
    Exact,
}

/// The values of a line. `None` for an empty line.
pub(super) fn split<'a>(line: &'a str, names: &[String]) -> Result<Option<Members<'a>>> {
    let line = line.trim_start_matches('\u{feff}').trim_ascii();
    if line.is_empty() {
        return Ok(None);
    }
    if PartKind::of(check_text(line)?) != PartKind::Object {
        return Err(SqlError::new(
            SqlState::BAD_COPY_FILE_FORMAT,
            "a line is not a JSON object",
        )
        .with_hint("FORMAT json reads one object from each line, or one array of objects."));
    }
    members(line, names).map(Some)
}

/// Each column gets the key that fits it best. Missing members are NULL.
fn members<'a>(object: &'a str, names: &[String]) -> Result<Members<'a>> {
    let mut values = vec![Value::Null; names.len()];
    let mut matches = vec![KeyMatch::None; names.len()];
    let (mut parts, mut keys, mut known) = (Parts::of(object)?, 0, 0);
    while let Some(part) = parts.next()? {
        // Keys are often in the order of the columns.
        let exact = match names.get(keys) {
            Some(name) if *name == part.key => Some(keys),
            Some(_) | None => names.iter().position(|name| *name == part.key),
        };
        let found = exact
            .zip(Some(KeyMatch::Exact))
            .or_else(|| {
                names
                    .iter()
                    .position(|name| name.eq_ignore_ascii_case(&part.key))
                    .zip(Some(KeyMatch::OtherCase))
            })
            .or_else(|| {
                names
                    .iter()
                    .position(|name| letters(name).eq(letters(&part.key)))
                    .zip(Some(KeyMatch::Letters))
            });
        keys += 1;
        if let Some((column, fit)) = found
            && fit >= matches[column]
        {
            known += 1;
            matches[column] = fit;
            values[column] = Value::of(&part);
        }
    }
    if keys > 0 && known == 0 && !names.is_empty() {
        return Err(SqlError::new(
            SqlState::BAD_COPY_FILE_FORMAT,
            "no key of the JSON object is the name of a column",
        )
        .with_hint(format!("Expected any of: {}.", names.join(", "))));
    }
    Ok(Members {
        values,
        may_be_misnamed: known < keys && matches.contains(&KeyMatch::None),
    })
}

impl<'a> Value<'a> {
    fn of(part: &Part<'a>) -> Value<'a> {
        match part.kind {
            PartKind::Null => Value::Null,
            _ => Value::Json(Cow::Borrowed(part.text)),
        }
    }

    /// The text from which SQL reads this as a value of the type. `None` for NULL.
    pub fn into_text(self, ty: &SqlType) -> Result<Option<Cow<'a, str>>> {
        let json = match self {
            Value::Null => return Ok(None),
            Value::Text(text) => return Ok(Some(text)),
            Value::Json(json) => json,
        };
        let text = match (ty, PartKind::of(&json)) {
            (SqlType::Json | SqlType::Jsonb, _) => return Ok(Some(json)),
            (SqlType::Array(element), PartKind::Array) => array_text(&json, element, 1)?,
            (SqlType::Composite(ty), PartKind::Object) => record_text(&json, ty)?,
            (_, PartKind::String) => {
                let string = Parts::of(&json)?.into_whole().into_text();
                string.unwrap_or_default().into_owned()
            }
            (_, _) => return Ok(Some(json)),
        };
        Ok(Some(Cow::Owned(text)))
    }
}

fn array_text(json: &str, element: &SqlType, dimension: usize) -> Result<String> {
    if dimension > ARRAY_DIMS_MAX {
        let message = format!("an array has more than {ARRAY_DIMS_MAX} dimensions");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let has_dimensions = !matches!(element, SqlType::Json | SqlType::Jsonb);
    let (mut parts, mut texts) = (Parts::of(json)?, vec![]);
    while let Some(part) = parts.next()? {
        texts.push(match part.kind {
            PartKind::Array if has_dimensions => array_text(part.text, element, dimension + 1)?,
            _ => quoted(Value::of(&part).into_text(element)?, "NULL"),
        });
    }
    Ok(format!("{{{}}}", texts.join(",")))
}

fn record_text(json: &str, ty: &CompositeType) -> Result<String> {
    let mut texts = vec![];
    for (value, ty) in members(json, &ty.names)?.values.into_iter().zip(&ty.types) {
        texts.push(quoted(value.into_text(ty)?, ""));
    }
    Ok(format!("({})", texts.join(",")))
}

/// As a part of an array or a record.
fn quoted(text: Option<Cow<'_, str>>, null: &str) -> String {
    match text {
        Some(text) => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
        None => null.to_owned(),
    }
}

/// A row as a line.
pub(super) fn line(row: &Row, encoder: &RowEncoder) -> String {
    let (desc, mut out) = (encoder.desc(), String::new());
    let types = desc.types.iter().map(|column| &column.ty);
    write_object(
        desc.names.iter().zip(types).zip(row.iter()),
        encoder,
        &mut out,
    );
    out.push('\n');
    out
}

fn write_object<'a>(
    members: impl Iterator<Item = ((&'a String, &'a SqlType), Datum<'a>)>,
    encoder: &RowEncoder,
    out: &mut String,
) {
    out.push('{');
    for (i, ((name, ty), datum)) in members.enumerate() {
        out.extend((i > 0).then_some(','));
        escape_into(name, out).expect("strings take all text");
        out.push(':');
        write_value(ty, datum, encoder, out);
    }
    out.push('}');
}

fn write_value(ty: &SqlType, datum: Datum<'_>, encoder: &RowEncoder, out: &mut String) {
    match (ty, datum) {
        (_, Datum::Null) => out.push_str("null"),
        (_, Datum::Bool(value)) => out.push_str(if value { "true" } else { "false" }),
        // Line ends can only be white space in it.
        (SqlType::Json, Datum::String(json)) => out.push_str(&json.replace(['\n', '\r'], " ")),
        (SqlType::Array(element), Datum::Array(array)) => {
            let mut lengths: Vec<u32> = array.dims().map(|dim| dim.length).collect();
            lengths.resize(lengths.len().max(1), 0);
            write_array(&lengths, element, &mut array.iter(), encoder, out);
        }
        (SqlType::Composite(ty), Datum::Record(record)) => {
            write_object(
                ty.names.iter().zip(&ty.types).zip(record.iter()),
                encoder,
                out,
            );
        }
        (SqlType::Record(types), Datum::Record(record)) => {
            let names: Vec<String> = (1..=types.len()).map(|n| format!("f{n}")).collect();
            write_object(names.iter().zip(types).zip(record.iter()), encoder, out);
        }
        _ => write_scalar(ty, datum, encoder, out),
    }
}

fn write_array<'a>(
    lengths: &[u32],
    element: &SqlType,
    elements: &mut dyn Iterator<Item = Datum<'a>>,
    encoder: &RowEncoder,
    out: &mut String,
) {
    let Some((length, inner)) = lengths.split_first() else {
        return write_value(
            element,
            elements.next().unwrap_or(Datum::Null),
            encoder,
            out,
        );
    };
    out.push('[');
    for i in 0..*length {
        out.extend((i > 0).then_some(','));
        write_array(inner, element, elements, encoder, out);
    }
    out.push(']');
}

fn write_scalar(ty: &SqlType, datum: Datum<'_>, encoder: &RowEncoder, out: &mut String) {
    let is_bare = match datum {
        Datum::Int16(_) | Datum::Int32(_) | Datum::Int64(_) | Datum::Decimal(_) => true,
        Datum::Jsonb(_) => true,
        Datum::Float32(number) => number.is_finite(),
        Datum::Float64(number) => number.is_finite(),
        Datum::Numeric(number) => number.is_finite(),
        _ => false,
    };
    if is_bare {
        return encoder.text(ty, datum, out);
    }
    let mut text = String::new();
    encoder.text(ty, datum, &mut text);
    if matches!(datum, Datum::Timestamp(_) | Datum::TimestampTz(_)) {
        // As in RFC 3339: a T, and an offset with minutes.
        text = text.replacen(' ', "T", 1);
        if matches!(text.as_bytes(), [.., b'+' | b'-', _, _]) {
            text.push_str(":00");
        }
    }
    escape_into(&text, out).expect("strings take all text");
}
