//! Making JSON of other values.
//!
//! `shape` tells what a datum does not: it is `true` for a text that is `json`, a list of pairs of
//! name and shape for a record, and null for all others. Arrays have the shape of their elements.

use super::{FuncDef, invalid, make};
use crate::scalar::eval::EvalCtx;
use crate::scalar::func::text::check_length;
use repr::format::{DateOrder, DateStyle, FormatCtx, write_text};
use repr::json::{Events, JsonValue, JsonbWriter, escape_into};
use repr::{Datum, JsonbRef, Level, Numeric, SqlError, SqlState, SqlType};
use std::fmt::Write;

pub(super) static TABLE: &[FuncDef] = &[
    // to_json(value, shape)
    FuncDef::fallible("to_json", |ctx, _, a, arena| {
        let mut text = String::new();
        write_json(ctx, a[0], Shape::of(a[1]), &mut text)?;
        Ok(Datum::String(arena.push_string(text)))
    })
    .by_session()
    .since(Level(1)),
    // to_json_pretty(value, shape, with line feeds): between the elements or fields of the value
    // itself.
    FuncDef::fallible("to_json_pretty", |ctx, _, a, arena| {
        let mut text = String::new();
        let separator = if a[2].is_true() { ",\n " } else { "," };
        write_separated(ctx, a[0], Shape::of(a[1]), separator, &mut text)?;
        Ok(Datum::String(arena.push_string(text)))
    })
    .by_session()
    .since(Level(1)),
    FuncDef::fallible("to_jsonb", |ctx, _, a, arena| {
        make(arena, |writer| {
            write_jsonb(ctx, a[0], Shape::of(a[1]), writer)
        })
    })
    .by_session()
    .since(Level(1)),
    // json_key(value, shape): the value as the key of a member.
    FuncDef::fallible("json_key", |ctx, _, a, arena| {
        if matches!(a[0], Datum::Array(_) | Datum::Record(_) | Datum::Jsonb(_))
            || Shape::of(a[1]).is_json()
        {
            let message = "key value must be scalar, not array, composite, or json";
            return Err(invalid(message));
        }
        let mut text = String::new();
        scalar_text(ctx, a[0], &mut text);
        Ok(Datum::String(arena.push_string(text)))
    })
    .by_session()
    .since(Level(1)),
    // The arguments are results of `to_json`.
    FuncDef::null_aware("json_build_array", |_, _, a, arena| {
        let mut text = String::from("[");
        for (i, value) in a.iter().enumerate() {
            text.push_str(if i > 0 { ", " } else { "" });
            text.push_str(json_text(*value));
            check_length(text.len())?;
        }
        text.push(']');
        Ok(Datum::String(arena.push_string(text)))
    })
    .erring()
    .since(Level(1)),
    // The arguments alternate between text keys and results of `to_json`.
    FuncDef::null_aware("json_build_object", |_, _, a, arena| {
        let mut text = String::from("{");
        for (i, pair) in a.as_chunks::<2>().0.iter().enumerate() {
            text.push_str(if i > 0 { ", " } else { "" });
            let Datum::String(key) = pair[0] else {
                let message = format!("argument {} cannot be null", 2 * i + 1);
                return Err(invalid(message).with_hint("Object keys should be text."));
            };
            push_escaped(key, &mut text);
            text.push_str(" : ");
            text.push_str(json_text(pair[1]));
            check_length(text.len())?;
        }
        text.push('}');
        Ok(Datum::String(arena.push_string(text)))
    })
    .erring()
    .since(Level(1)),
    FuncDef::null_aware("jsonb_build_array", |_, _, a, arena| {
        make(arena, |writer| {
            writer.begin_array()?;
            for value in a {
                put(*value, writer)?;
            }
            writer.end()
        })
    })
    .erring()
    .since(Level(1)),
    FuncDef::null_aware("jsonb_build_object", |_, _, a, arena| {
        make(arena, |writer| {
            writer.begin_object()?;
            for (i, pair) in a.as_chunks::<2>().0.iter().enumerate() {
                let Datum::String(key) = pair[0] else {
                    let message = format!("argument {}: key must not be null", 2 * i + 1);
                    return Err(invalid(message));
                };
                writer.key(key)?;
                put(pair[1], writer)?;
            }
            writer.end()
        })
    })
    .erring()
    .since(Level(1)),
    // json_build_array_of(values, shape) and its like: of the elements of an array.
    FuncDef::fallible("json_build_array_of", |ctx, _, a, arena| {
        let mut text = String::from("[");
        for (i, value) in a[0].unwrap_array().iter().enumerate() {
            text.push_str(if i > 0 { ", " } else { "" });
            write_json(ctx, value, Shape::of(a[1]), &mut text)?;
        }
        text.push(']');
        Ok(Datum::String(arena.push_string(text)))
    })
    .by_session()
    .since(Level(1)),
    FuncDef::fallible("json_build_object_of", |ctx, _, a, arena| {
        let mut text = String::from("{");
        for (i, (key, value)) in members("json_build_object", a[0])?.enumerate() {
            text.push_str(if i > 0 { ", " } else { "" });
            if key.is_null() {
                let message = format!("argument {} cannot be null", 2 * i + 1);
                return Err(invalid(message).with_hint("Object keys should be text."));
            }
            let mut name = String::new();
            scalar_text(ctx, key, &mut name);
            push_escaped(&name, &mut text);
            text.push_str(" : ");
            write_json(ctx, value, Shape::of(a[1]), &mut text)?;
        }
        text.push('}');
        Ok(Datum::String(arena.push_string(text)))
    })
    .by_session()
    .since(Level(1)),
    FuncDef::fallible("jsonb_build_array_of", |ctx, _, a, arena| {
        make(arena, |writer| {
            writer.begin_array()?;
            for value in a[0].unwrap_array().iter() {
                write_jsonb(ctx, value, Shape::of(a[1]), writer)?;
            }
            writer.end()
        })
    })
    .by_session()
    .since(Level(1)),
    FuncDef::fallible("jsonb_build_object_of", |ctx, _, a, arena| {
        let members = members("jsonb_build_object", a[0])?;
        make(arena, |writer| {
            writer.begin_object()?;
            for (i, (key, value)) in members.enumerate() {
                if key.is_null() {
                    let message = format!("argument {}: key must not be null", 2 * i + 1);
                    return Err(invalid(message));
                }
                let mut name = String::new();
                scalar_text(ctx, key, &mut name);
                writer.key(&name)?;
                write_jsonb(ctx, value, Shape::of(a[1]), writer)?;
            }
            writer.end()
        })
    })
    .by_session()
    .since(Level(1)),
    // json_object(keys and values), json_object(keys, values)
    FuncDef::fallible("json_object", |_, _, a, arena| {
        let mut text = String::from("{");
        for (i, (key, value)) in pairs(a)?.into_iter().enumerate() {
            text.push_str(if i > 0 { ", " } else { "" });
            push_escaped(key, &mut text);
            text.push_str(" : ");
            match value {
                Some(value) => push_escaped(value, &mut text),
                None => text.push_str("null"),
            }
        }
        text.push('}');
        Ok(Datum::String(arena.push_string(text)))
    })
    .since(Level(1)),
    FuncDef::fallible("jsonb_object", |_, _, a, arena| {
        make(arena, |writer| {
            writer.begin_object()?;
            for (key, value) in pairs(a)? {
                writer.key(key)?;
                match value {
                    Some(value) => writer.string(value)?,
                    None => writer.null(),
                }
            }
            writer.end()
        })
    })
    .since(Level(1)),
];

/// The elements of an array as keys and values by turns.
fn members<'a>(
    function: &str,
    array: Datum<'a>,
) -> Result<impl Iterator<Item = (Datum<'a>, Datum<'a>)>, SqlError> {
    let mut elements = array.unwrap_array().iter();
    let count = array.unwrap_array().iter().count();
    if !count.is_multiple_of(2) {
        return Err(
            invalid("argument list must have even number of elements").with_hint(format!(
                "The arguments of {function}() must consist of alternating keys and values."
            )),
        );
    }
    Ok(std::iter::from_fn(move || {
        Some((elements.next()?, elements.next()?))
    }))
}

/// See the module.
#[derive(Clone, Copy)]
pub(super) struct Shape<'a>(Option<JsonbRef<'a>>);

impl<'a> Shape<'a> {
    pub fn of(datum: Datum<'a>) -> Shape<'a> {
        match datum {
            Datum::Jsonb(shape) => Shape(Some(shape)),
            _ => Shape(None),
        }
    }

    fn is_json(self) -> bool {
        self.0
            .is_some_and(|shape| matches!(shape.value(), JsonValue::Bool(true)))
    }

    /// The name and shape of a field.
    fn field(self, index: usize) -> Option<(&'a str, Shape<'a>)> {
        let JsonValue::Array(fields) = self.0?.value() else {
            return None;
        };
        let JsonValue::Array(field) = fields.get(index)?.value() else {
            return None;
        };
        match field.get(0)?.value() {
            JsonValue::String(name) => Some((name, Shape(field.get(1)))),
            _ => None,
        }
    }
}

pub(super) fn push_escaped(text: &str, out: &mut String) {
    escape_into(text, out).expect("strings take all text");
}

pub(super) fn json_text(value: Datum<'_>) -> &str {
    match value {
        Datum::String(text) => text,
        _ => "null",
    }
}

pub(super) fn put(value: Datum<'_>, writer: &mut JsonbWriter) -> Result<(), SqlError> {
    match value {
        Datum::Jsonb(value) => writer.value(value),
        _ => {
            writer.null();
            Ok(())
        }
    }
}

/// The text of a scalar, without quotes. Times are in the form of XML Schema, whatever the settings
/// are.
pub(super) fn scalar_text(ctx: &EvalCtx, datum: Datum<'_>, out: &mut String) {
    let iso = |ty: SqlType| {
        let format = FormatCtx {
            date_style: DateStyle::Iso,
            date_order: DateOrder::Ymd,
            ..ctx.format
        };
        let mut text = String::new();
        write_text(&ty, datum, &format, &mut text).expect("strings take all text");
        text
    };
    match datum {
        Datum::Bool(value) => out.push_str(if value { "true" } else { "false" }),
        Datum::Date(_) => out.push_str(&iso(SqlType::Date)),
        Datum::Timestamp(_) => out.push_str(&iso(SqlType::Timestamp(None)).replacen(' ', "T", 1)),
        Datum::TimestampTz(_) => {
            let text = iso(SqlType::TimestampTz(None)).replacen(' ', "T", 1);
            let (time, era) = match text.strip_suffix(" BC") {
                Some(time) => (time, " BC"),
                None => (text.as_str(), ""),
            };
            out.push_str(time);
            // An offset always has minutes.
            let offset = time
                .rfind(['+', '-'])
                .filter(|at| time[..*at].contains('T'));
            if offset.is_some_and(|at| !time[at..].contains(':')) {
                out.push_str(":00");
            }
            out.push_str(era);
        }
        other => ctx.write_text(other, out),
    }
}

/// Whether the value is a number that JSON has.
fn is_number(datum: Datum<'_>) -> bool {
    match datum {
        Datum::Int16(_) | Datum::Int32(_) | Datum::Int64(_) | Datum::Decimal(_) => true,
        Datum::Float32(v) => v.is_finite(),
        Datum::Float64(v) => v.is_finite(),
        Datum::Numeric(v) => v.is_finite(),
        _ => false,
    }
}

pub(super) fn write_json(
    ctx: &EvalCtx,
    datum: Datum<'_>,
    shape: Shape<'_>,
    out: &mut String,
) -> Result<(), SqlError> {
    write_separated(ctx, datum, shape, ",", out)
}

/// `separator` stands between the parts of the value itself.
fn write_separated(
    ctx: &EvalCtx,
    datum: Datum<'_>,
    shape: Shape<'_>,
    separator: &str,
    out: &mut String,
) -> Result<(), SqlError> {
    match datum {
        Datum::Null => out.push_str("null"),
        Datum::Bool(_) => scalar_text(ctx, datum, out),
        Datum::Jsonb(value) => write!(out, "{value}").expect("strings take all text"),
        Datum::String(text) if shape.is_json() => out.push_str(text),
        Datum::String(text) => push_escaped(text, out),
        Datum::Array(array) => {
            let dims: Vec<usize> = array.dims().map(|dim| dim.length as usize).collect();
            if dims.is_empty() {
                out.push_str("[]")
            } else {
                let mut elements = array.iter();
                write_dimension(ctx, &dims, &mut elements, shape, separator, out)?;
            }
        }
        Datum::Record(record) => {
            out.push('{');
            for (i, field) in record.iter().enumerate() {
                let (name, shape) = shape.field(i).ok_or_else(unnamed)?;
                out.push_str(if i > 0 { separator } else { "" });
                push_escaped(name, out);
                out.push(':');
                write_json(ctx, field, shape, out)?;
            }
            out.push('}');
        }
        number if is_number(number) => scalar_text(ctx, number, out),
        other => {
            let mut text = String::new();
            scalar_text(ctx, other, &mut text);
            push_escaped(&text, out);
        }
    }
    check_length(out.len())
}

fn write_dimension<'a>(
    ctx: &EvalCtx,
    dims: &[usize],
    elements: &mut impl Iterator<Item = Datum<'a>>,
    shape: Shape<'_>,
    separator: &str,
    out: &mut String,
) -> Result<(), SqlError> {
    let Some((length, inner)) = dims.split_first() else {
        return write_json(ctx, elements.next().unwrap_or(Datum::Null), shape, out);
    };
    out.push('[');
    for i in 0..*length {
        out.push_str(if i > 0 { separator } else { "" });
        write_dimension(ctx, inner, elements, shape, ",", out)?;
    }
    out.push(']');
    Ok(())
}

fn unnamed() -> SqlError {
    SqlError::new(
        SqlState::INTERNAL_ERROR,
        "a record without names becomes json",
    )
}

pub(super) fn write_jsonb(
    ctx: &EvalCtx,
    datum: Datum<'_>,
    shape: Shape<'_>,
    writer: &mut JsonbWriter,
) -> Result<(), SqlError> {
    match datum {
        Datum::Null => writer.null(),
        Datum::Bool(value) => writer.bool(value),
        Datum::Jsonb(value) => writer.value(value)?,
        Datum::Int16(v) => writer.number(Datum::Numeric(v.into())),
        Datum::Int32(v) => writer.number(Datum::Numeric(v.into())),
        Datum::Int64(v) => writer.number(Datum::Numeric(Numeric::from(v))),
        Datum::Numeric(v) if v.is_finite() => writer.number(datum),
        Datum::Decimal(_) => writer.number(datum),
        Datum::String(text) if shape.is_json() => {
            let mut events = Events::new(text);
            while let Some(event) = events.next()? {
                writer.event(event)?;
            }
        }
        Datum::String(text) => writer.string(text)?,
        Datum::Array(array) => {
            let dims: Vec<usize> = array.dims().map(|dim| dim.length as usize).collect();
            if dims.is_empty() {
                writer.begin_array()?;
                writer.end()?;
            } else {
                put_dimension(ctx, &dims, &mut array.iter(), shape, writer)?
            }
        }
        Datum::Record(record) => {
            writer.begin_object()?;
            for (i, field) in record.iter().enumerate() {
                let (name, shape) = shape.field(i).ok_or_else(unnamed)?;
                writer.key(name)?;
                write_jsonb(ctx, field, shape, writer)?;
            }
            writer.end()?;
        }
        other => {
            let mut text = String::new();
            scalar_text(ctx, other, &mut text);
            if is_number(other) {
                writer.event(repr::json::Event::Number(&text))?
            } else {
                writer.string(&text)?
            }
        }
    }
    Ok(())
}

fn put_dimension<'a>(
    ctx: &EvalCtx,
    dims: &[usize],
    elements: &mut impl Iterator<Item = Datum<'a>>,
    shape: Shape<'_>,
    writer: &mut JsonbWriter,
) -> Result<(), SqlError> {
    let Some((length, inner)) = dims.split_first() else {
        return write_jsonb(ctx, elements.next().unwrap_or(Datum::Null), shape, writer);
    };
    writer.begin_array()?;
    for _ in 0..*length {
        put_dimension(ctx, inner, elements, shape, writer)?;
    }
    writer.end()
}

/// The members for `json_object`, from an array of alternating keys and values, one of pairs, or
/// one of keys and one of values.
fn pairs<'a>(a: &[Datum<'a>]) -> Result<Vec<(&'a str, Option<&'a str>)>, SqlError> {
    let wrong = |message: &str| Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    let texts = |datum: Datum<'a>| {
        datum.unwrap_array().iter().map(|d| match d {
            Datum::String(text) => Some(text),
            _ => None,
        })
    };
    let first = a[0].unwrap_array();
    let (keys, values): (Vec<Option<&str>>, Vec<Option<&str>>) = match a.get(1) {
        Some(values) => {
            if first.ndims() > 1 || values.unwrap_array().ndims() > 1 {
                return wrong("wrong number of array subscripts");
            }
            if first.len() != values.unwrap_array().len() {
                return wrong("mismatched array dimensions");
            }
            (texts(a[0]).collect(), texts(*values).collect())
        }
        None => {
            let dims: Vec<u32> = first.dims().map(|dim| dim.length).collect();
            match dims.as_slice() {
                [] | [_] if first.len().is_multiple_of(2) => {}
                [_] => return wrong("array must have even number of elements"),
                [_, 2] => {}
                [_, _] => return wrong("array must have two columns"),
                _ => return wrong("wrong number of array subscripts"),
            }
            let all: Vec<Option<&str>> = texts(a[0]).collect();
            all.as_chunks::<2>()
                .0
                .iter()
                .map(|pair| (pair[0], pair[1]))
                .unzip()
        }
    };
    let pairs = keys.into_iter().zip(values);
    pairs
        .map(|(key, value)| match key {
            Some(key) => Ok((key, value)),
            None => {
                let message = "null value not allowed for object key";
                Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
            }
        })
        .collect()
}
