//! Values that differ in parts from others.

use super::{EvalResult, FuncDef, invalid, make, path, place, subscript};
use repr::json::{Event, Events, JsonValue, JsonbWriter};
use repr::{Datum, JsonbRef, Level, RowArena, SqlError, SqlState};

pub(super) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("jsonb_concat", |_, _, a, arena| {
        let (left, right) = (a[0].unwrap_jsonb(), a[1].unwrap_jsonb());
        make(arena, |writer| {
            if let (JsonValue::Object(l), JsonValue::Object(r)) = (left.value(), right.value()) {
                writer.begin_object()?;
                for (key, value) in l.iter().filter(|(key, _)| r.get(key).is_none()) {
                    writer.key(key)?;
                    writer.value(value)?;
                }
                for (key, value) in r.iter() {
                    writer.key(key)?;
                    writer.value(value)?;
                }
                return writer.end();
            }
            writer.begin_array()?;
            for side in [left, right] {
                match side.value() {
                    JsonValue::Array(array) => {
                        array.iter().try_for_each(|v| writer.value(v))?;
                    }
                    _ => writer.value(side)?,
                }
            }
            writer.end()
        })
    })
    .since(Level(1)),
    FuncDef::fallible("jsonb_delete", |_, _, a, arena| {
        delete_keys(a[0].unwrap_jsonb(), &[a[1].unwrap_str()], arena)
    })
    .since(Level(1)),
    FuncDef::fallible("jsonb_delete_array", |_, _, a, arena| {
        if a[1].unwrap_array().ndims() > 1 {
            return Err(wrong_subscripts());
        }
        let keys: Vec<&str> = path(&a[1..]).into_iter().flatten().collect();
        delete_keys(a[0].unwrap_jsonb(), &keys, arena)
    })
    .since(Level(1)),
    FuncDef::fallible("jsonb_delete_idx", |_, _, a, arena| {
        let array = match a[0].unwrap_jsonb().value() {
            JsonValue::Array(array) => array,
            JsonValue::Object(_) => {
                return Err(invalid("cannot delete from object using integer index"));
            }
            _ => return Err(invalid("cannot delete from scalar")),
        };
        let Some(place) = place(a[1].unwrap_int32().into(), array.len()) else {
            return Ok(a[0]);
        };
        make(arena, |writer| {
            writer.begin_array()?;
            for (i, value) in array.iter().enumerate() {
                if i != place {
                    writer.value(value)?;
                }
            }
            writer.end()
        })
    })
    .since(Level(1)),
    FuncDef::fallible("jsonb_delete_path", |_, _, a, arena| {
        delete_path(a[0].unwrap_jsonb(), a[1], arena)
    })
    .since(Level(1)),
    // jsonb_set(value, path, new value, whether to create it)
    FuncDef::fallible("jsonb_set", |_, _, a, arena| {
        set(a, a.get(3).is_none_or(|create| create.is_true()), arena)
    })
    .since(Level(1)),
    FuncDef::null_aware("jsonb_set_lax", |_, _, a, arena| {
        let create = a.get(3).copied().unwrap_or(Datum::TRUE);
        if a[0].is_null() || a[1].is_null() || create.is_null() {
            return Ok(Datum::Null);
        }
        let treatment = match a.get(4) {
            None => "use_json_null",
            Some(Datum::String(treatment)) => treatment,
            Some(_) => "",
        };
        match (a[2], treatment) {
            (_, "") => {}
            (Datum::Jsonb(_), _) => return set(a, create.is_true(), arena),
            (_, "raise_exception") => {
                let message = "JSON value must not be null";
                return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).with_detail("Exception was raised because null_value_treatment is \
                     \"raise_exception\".").with_hint("To avoid, either change the null_value_treatment argument or \
                     ensure that an SQL NULL is not passed."));
            }
            (_, "use_json_null") => {
                let null = make(arena, |writer| {
                    writer.null();
                    Ok(())
                })?;
                return set(&[a[0], a[1], null], create.is_true(), arena);
            }
            (_, "delete_key") => {
                return delete_path(a[0].unwrap_jsonb(), a[1], arena);
            }
            (_, "return_target") => return Ok(a[0]),
            (_, _) => {}
        }
        Err(invalid(
            "null_value_treatment must be \"delete_key\", \"return_target\", \"use_json_null\", or \"raise_exception\"",
        ))
    })
    .nullable()
    .erring()
    .since(Level(1)),
    // jsonb_insert(value, path, new value, whether to insert it after)
    FuncDef::fallible("jsonb_insert", |_, _, a, arena| {
        let new = a[2].unwrap_jsonb();
        let change_to = if a.get(3).is_some_and(|after| after.is_true()) {
            Change::InsertAfter(new)
        } else {
            Change::InsertBefore(new)
        };
        let value = a[0].unwrap_jsonb();
        if a[1].unwrap_array().ndims() > 1 {
            return Err(wrong_subscripts());
        }
        if !value.is_container() {
            return Err(invalid("cannot set path in scalar"));
        }
        change(value, &path(&a[1..2]), change_to, arena)
    })
    .since(Level(1)),
    // jsonb_assign(value, new value, whether the first subscript is an integer, subscripts): what
    // an UPDATE of a part makes.
    FuncDef::null_aware("jsonb_assign", |_, _, a, arena| {
        let subscripts = path(&a[3..]);
        if subscripts.contains(&None) {
            let message = "jsonb subscript in assignment must not be null";
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        let null = make(arena, |writer| {
            writer.null();
            Ok(())
        })?;
        let new = if a[1].is_null() { null } else { a[1] }.unwrap_jsonb();
        let value = match a[0] {
            Datum::Null => make(arena, |writer| {
                if a[2].is_true() {
                    writer.begin_array()?
                } else {
                    writer.begin_object()?
                }
                writer.end()
            })?,
            value => value,
        };
        change(value.unwrap_jsonb(), &subscripts, Change::Assign(new), arena)
    })
    .erring()
    .since(Level(1)),
    FuncDef::fallible("json_strip_nulls", |_, _, a, arena| {
        let text = without_nulls(a[0].unwrap_str())?;
        Ok(Datum::String(arena.push_string(text)))
    })
    .since(Level(1)),
    FuncDef::fallible("jsonb_strip_nulls", |_, _, a, arena| {
        make(arena, |writer| strip(a[0].unwrap_jsonb(), writer))
    })
    .since(Level(1)),
];

fn wrong_subscripts() -> SqlError {
    SqlError::new(
        SqlState::ARRAY_SUBSCRIPT_ERROR,
        "wrong number of array subscripts",
    )
}

fn delete_keys<'a>(value: JsonbRef<'a>, keys: &[&str], arena: &'a RowArena) -> EvalResult<'a> {
    make(arena, |writer| match value.value() {
        JsonValue::Object(object) => {
            writer.begin_object()?;
            for (key, value) in object.iter().filter(|(key, _)| !keys.contains(key)) {
                writer.key(key)?;
                writer.value(value)?;
            }
            Ok(writer.end()?)
        }
        JsonValue::Array(array) => {
            let stays = |v: &JsonbRef<'_>| match v.value() {
                JsonValue::String(text) => !keys.contains(&text),
                _ => true,
            };
            writer.begin_array()?;
            for value in array.iter().filter(stays) {
                writer.value(value)?;
            }
            Ok(writer.end()?)
        }
        _ => Err(invalid("cannot delete from scalar")),
    })
}

fn delete_path<'a>(value: JsonbRef<'a>, steps: Datum<'_>, arena: &'a RowArena) -> EvalResult<'a> {
    if steps.unwrap_array().ndims() > 1 {
        return Err(wrong_subscripts());
    }
    if !value.is_container() {
        return Err(invalid("cannot delete path in scalar"));
    }
    change(value, &path(&[steps]), Change::Delete, arena)
}

fn set<'a>(a: &[Datum<'a>], create: bool, arena: &'a RowArena) -> EvalResult<'a> {
    let (value, new) = (a[0].unwrap_jsonb(), a[2].unwrap_jsonb());
    if a[1].unwrap_array().ndims() > 1 {
        return Err(wrong_subscripts());
    }
    if !value.is_container() {
        return Err(invalid("cannot set path in scalar"));
    }
    let change_to = if create {
        Change::Create(new)
    } else {
        Change::Replace(new)
    };
    change(value, &path(&a[1..2]), change_to, arena)
}

/// The edit to make at the end of a path.
#[derive(Clone, Copy)]
enum Change<'a> {
    Delete,
    Replace(JsonbRef<'a>),
    /// Replaces what is there, or creates the last step.
    Create(JsonbRef<'a>),
    InsertBefore(JsonbRef<'a>),
    InsertAfter(JsonbRef<'a>),
    /// As `Create`, but for all steps; elements keep their places.
    Assign(JsonbRef<'a>),
}

impl<'a> Change<'a> {
    /// The value that comes where there is none.
    fn created(self) -> Option<JsonbRef<'a>> {
        match self {
            Change::Delete | Change::Replace(_) => None,
            Change::Create(new)
            | Change::InsertBefore(new)
            | Change::InsertAfter(new)
            | Change::Assign(new) => Some(new),
        }
    }
}

fn change<'a>(
    value: JsonbRef<'a>,
    path: &[Option<&str>],
    change: Change<'_>,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let is_empty = match value.value() {
        JsonValue::Array(array) => array.is_empty(),
        JsonValue::Object(object) => object.is_empty(),
        _ => false,
    };
    if path.is_empty() || (is_empty && change.created().is_none()) {
        return Ok(Datum::Jsonb(value));
    }
    make(arena, |writer| put_changed(value, path, 0, change, writer))
}

/// Writes a value with what the path leads to from its step `level` on changed.
fn put_changed(
    value: JsonbRef<'_>,
    path: &[Option<&str>],
    level: usize,
    change: Change<'_>,
    writer: &mut JsonbWriter,
) -> Result<(), SqlError> {
    let Some(step) = path[level] else {
        let message = format!("path element at position {} is null", level + 1);
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    };
    let is_last = level + 1 == path.len();
    match value.value() {
        JsonValue::Object(object) => {
            writer.begin_object()?;
            let mut found = false;
            for (key, value) in object.iter() {
                if key != step {
                    writer.key(key)?;
                    writer.value(value)?;
                    continue;
                }
                found = true;
                if !is_last {
                    writer.key(key)?;
                    put_changed(value, path, level + 1, change, writer)?;
                    continue;
                }
                match change {
                    Change::Delete => {}
                    Change::Replace(new) | Change::Create(new) | Change::Assign(new) => {
                        writer.key(key)?;
                        writer.value(new)?;
                    }
                    Change::InsertBefore(_) | Change::InsertAfter(_) => {
                        return Err(invalid("cannot replace existing key")
                            .with_hint("Try using the function jsonb_set to replace key value."));
                    }
                }
            }
            match change {
                _ if found => {}
                Change::Assign(new) => {
                    writer.key(step)?;
                    put_chain(&path[level + 1..], new, writer)?;
                }
                other => {
                    if let Some(new) = other.created().filter(|_| is_last) {
                        writer.key(step)?;
                        writer.value(new)?;
                    }
                }
            }
            Ok(writer.end()?)
        }
        JsonValue::Array(array) => {
            let Some(wanted) = subscript(step) else {
                let message = format!(
                    "path element at position {} is not an integer: \"{step}\"",
                    level + 1
                );
                return Err(SqlError::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    message,
                ));
            };
            let length = array.len() as i64;
            let place = if wanted < 0 { wanted + length } else { wanted };
            if place < 0 && matches!(change, Change::Assign(_)) {
                let message = format!(
                    "path element at position {} is out of range: {wanted}",
                    level + 1
                );
                return Err(invalid(message));
            }
            writer.begin_array()?;
            if place < 0
                && is_last
                && let Some(new) = change.created()
            {
                writer.value(new)?;
            }
            for (i, value) in (0..).zip(array.iter()) {
                if i != place {
                    writer.value(value)?;
                    continue;
                }
                if !is_last {
                    put_changed(value, path, level + 1, change, writer)?;
                    continue;
                }
                match change {
                    Change::Delete => {}
                    Change::Replace(new) | Change::Create(new) | Change::Assign(new) => {
                        writer.value(new)?;
                    }
                    Change::InsertBefore(new) => {
                        writer.value(new)?;
                        writer.value(value)?;
                    }
                    Change::InsertAfter(new) => {
                        writer.value(value)?;
                        writer.value(new)?;
                    }
                }
            }
            if place >= length {
                match change {
                    Change::Assign(new) => {
                        put_nulls(place - length, writer)?;
                        put_chain(&path[level + 1..], new, writer)?;
                    }
                    other => {
                        if let Some(new) = other.created().filter(|_| is_last) {
                            writer.value(new)?;
                        }
                    }
                }
            }
            Ok(writer.end()?)
        }
        _ if matches!(change, Change::Assign(_)) => Err(invalid("cannot replace existing key")
            .with_detail("The path assumes key is a composite object, but it is a scalar value.")),
        _ => Ok(writer.value(value)?),
    }
}

/// Writes a value inside of new arrays and objects, as the steps to it demand.
fn put_chain(
    path: &[Option<&str>],
    new: JsonbRef<'_>,
    writer: &mut JsonbWriter,
) -> Result<(), SqlError> {
    let Some((step, rest)) = path.split_first() else {
        return writer.value(new);
    };
    let step = step.unwrap_or_default();
    match subscript(step) {
        Some(place) => {
            writer.begin_array()?;
            put_nulls(place, writer)?;
        }
        None => {
            writer.begin_object()?;
            writer.key(step)?;
        }
    }
    put_chain(rest, new, writer)?;
    writer.end()
}

/// Fills the places before an element.
fn put_nulls(count: i64, writer: &mut JsonbWriter) -> Result<(), SqlError> {
    /// As many as PostgreSQL allows in an array.
    const ELEMENTS_MAX: i64 = 33_554_431;
    if count > ELEMENTS_MAX {
        let message =
            format!("number of jsonb array elements exceeds the maximum allowed ({ELEMENTS_MAX})");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    (0..count).for_each(|_| writer.null());
    Ok(())
}

fn strip(value: JsonbRef<'_>, writer: &mut JsonbWriter) -> Result<(), SqlError> {
    match value.value() {
        JsonValue::Array(array) => {
            writer.begin_array()?;
            array.iter().try_for_each(|v| strip(v, writer))?;
            Ok(writer.end()?)
        }
        JsonValue::Object(object) => {
            writer.begin_object()?;
            for (key, value) in object.iter() {
                if !matches!(value.value(), JsonValue::Null) {
                    writer.key(key)?;
                    strip(value, writer)?;
                }
            }
            Ok(writer.end()?)
        }
        _ => Ok(writer.value(value)?),
    }
}

/// The text without white space and without members that are null.
fn without_nulls(text: &str) -> Result<String, SqlError> {
    let mut events = Events::new(text);
    let mut out = String::with_capacity(text.len());
    let mut key = None;
    while let Some(event) = events.next()? {
        let closes = matches!(event, Event::ArrayEnd | Event::ObjectEnd);
        if let Event::Key(name) = event {
            key = Some(name);
            continue;
        }
        if event == Event::Null && key.take().is_some() {
            continue;
        }
        if !closes && !out.is_empty() && !out.ends_with(['[', '{']) {
            out.push(',');
        }
        if let Some(name) = key.take() {
            super::build::push_escaped(&name, &mut out);
            out.push(':');
        }
        match event {
            Event::String(text) => super::build::push_escaped(&text, &mut out),
            _ => out.push_str(&text[events.start()..events.end()]),
        }
        super::super::text::check_length(out.len())?;
    }
    Ok(out)
}
