//! Arrays from and to delimited text.

use super::{check_elements, list};
use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, RowArena, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("array_to_text", array_to_text).by_session(),
    FuncDef::null_aware("array_to_text_null", array_to_text)
        .nullable()
        .erring()
        .by_session(),
    // These functions count as infallible: only texts that no table holds have too many parts.
    FuncDef::null_aware("text_to_array", text_to_array).nullable(),
    FuncDef::null_aware("text_to_array_null", text_to_array).nullable(),
];

/// `array_to_string(array, delimiter [, text for NULL])`.
fn array_to_text<'a>(
    ctx: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    if a[0].is_null() || a[1].is_null() {
        return Ok(Datum::Null);
    }
    let delimiter = a[1].unwrap_str();
    let for_null = a.get(2).filter(|d| !d.is_null()).map(|d| d.unwrap_str());
    let mut text = String::new();
    let mut first = true;
    for element in a[0].unwrap_array().iter() {
        if element.is_null() && for_null.is_none() {
            continue;
        }
        if !std::mem::take(&mut first) {
            text.push_str(delimiter);
        }
        match for_null.filter(|_| element.is_null()) {
            Some(replacement) => text.push_str(replacement),
            None => ctx.write_text(element, &mut text),
        }
        crate::scalar::func::text::check_length(text.len())?;
    }
    Ok(Datum::String(arena.push_string(text)))
}

/// `string_to_array(text, delimiter [, text that means NULL])`; without delimiter every character
/// is an element.
fn text_to_array<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    if a[0].is_null() {
        return Ok(Datum::Null);
    }
    let text = a[0].unwrap_str();
    let null = a.get(2).filter(|d| !d.is_null()).map(|d| d.unwrap_str());
    let element = |part: &'a str| {
        if Some(part) == null {
            Datum::Null
        } else {
            Datum::String(part)
        }
    };
    let mut elements: Vec<Datum<'_>> = vec![];
    let mut add = |part: &'a str| {
        elements.push(element(part));
        check_elements(elements.len(), text.len())
    };
    match a[1] {
        _ if text.is_empty() => {}
        Datum::Null => {
            let mut parts = text.split("").filter(|part| !part.is_empty());
            parts.try_for_each(&mut add)?;
        }
        delimiter if delimiter.unwrap_str().is_empty() => add(text)?,
        delimiter => text.split(delimiter.unwrap_str()).try_for_each(&mut add)?,
    }
    Ok(list(&elements, arena))
}
