//! The last step of `json_agg` and `json_object_agg`: their values were collected with the keys to
//! sort them by.

use super::build::{Shape, json_text, push_escaped, put, write_json, write_jsonb};
use super::{FuncDef, invalid, make};
use crate::scalar::func::aggregate::ordered::sorted;
use crate::scalar::func::text::check_length;
use repr::{Datum, Level, SqlError};

pub(super) static TABLE: &[FuncDef] = &[
    // json_agg(array of records (keys, value), order, shape)
    FuncDef::null_aware("json_agg", |ctx, _, a, arena| {
        let rows = sorted(a[0], a[1].unwrap_str());
        if rows.is_empty() {
            return Ok(Datum::Null);
        }
        let mut text = String::from("[");
        for (i, row) in rows.iter().enumerate() {
            let value = row.last().copied().unwrap_or(Datum::Null);
            if i > 0 {
                text.push_str(", ");
                if matches!(value, Datum::Array(_) | Datum::Record(_)) {
                    text.push_str("\n ");
                }
            }
            write_json(ctx, value, Shape::of(a[2]), &mut text)?;
        }
        text.push(']');
        Ok(Datum::String(arena.push_string(text)))
    })
    .nullable()
    .erring()
    .by_session()
    .since(Level(1)),
    FuncDef::null_aware("jsonb_agg", |ctx, _, a, arena| {
        let rows = sorted(a[0], a[1].unwrap_str());
        if rows.is_empty() {
            return Ok(Datum::Null);
        }
        make(arena, |writer| {
            writer.begin_array()?;
            for row in &rows {
                let value = row.last().copied().unwrap_or(Datum::Null);
                write_jsonb(ctx, value, Shape::of(a[2]), writer)?;
            }
            writer.end()
        })
    })
    .nullable()
    .erring()
    .by_session()
    .since(Level(1)),
    // json_object_agg(array of records (keys, key, value), order); the value is what `to_json`
    // made.
    FuncDef::null_aware("json_object_agg", |_, _, a, arena| {
        let rows = sorted(a[0], a[1].unwrap_str());
        if rows.is_empty() {
            return Ok(Datum::Null);
        }
        let mut text = String::from("{");
        for (i, row) in rows.iter().enumerate() {
            let (key, value) = member(row)?;
            text.push_str(if i > 0 { ", " } else { " " });
            push_escaped(key, &mut text);
            text.push_str(" : ");
            text.push_str(json_text(value));
            check_length(text.len())?;
        }
        text.push_str(" }");
        Ok(Datum::String(arena.push_string(text)))
    })
    .nullable()
    .erring()
    .since(Level(1)),
    FuncDef::null_aware("jsonb_object_agg", |_, _, a, arena| {
        let rows = sorted(a[0], a[1].unwrap_str());
        if rows.is_empty() {
            return Ok(Datum::Null);
        }
        make(arena, |writer| {
            writer.begin_object()?;
            for row in &rows {
                let (key, value) = member(row)?;
                writer.key(key)?;
                put(value, writer)?;
            }
            writer.end()
        })
    })
    .nullable()
    .erring()
    .since(Level(1)),
];

fn member<'a>(row: &[Datum<'a>]) -> Result<(&'a str, Datum<'a>), SqlError> {
    match row {
        [.., Datum::String(key), value] => Ok((key, *value)),
        _ => Err(invalid("field name must not be null")),
    }
}
