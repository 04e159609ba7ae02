//! Containment and existence.

use super::FuncDef;
use repr::json::{JsonValue, JsonbArray};
use repr::{Datum, JsonbRef, Level};

pub(super) static TABLE: &[FuncDef] = &[
    FuncDef::strict("jsonb_contains", |_, _, a, _| {
        Ok(Datum::Bool(contains(
            a[0].unwrap_jsonb(),
            a[1].unwrap_jsonb(),
        )))
    })
    .commutes_to("jsonb_contained")
    .since(Level(1)),
    FuncDef::strict("jsonb_contained", |_, _, a, _| {
        Ok(Datum::Bool(contains(
            a[1].unwrap_jsonb(),
            a[0].unwrap_jsonb(),
        )))
    })
    .commutes_to("jsonb_contains")
    .since(Level(1)),
    FuncDef::strict("jsonb_exists", |_, _, a, _| {
        Ok(Datum::Bool(exists(a[0].unwrap_jsonb(), a[1].unwrap_str())))
    })
    .since(Level(1)),
    FuncDef::strict("jsonb_exists_any", |_, _, a, _| {
        let value = a[0].unwrap_jsonb();
        let mut keys = a[1].unwrap_array().iter().filter(|key| !key.is_null());
        Ok(Datum::Bool(keys.any(|key| exists(value, key.unwrap_str()))))
    })
    .since(Level(1)),
    FuncDef::strict("jsonb_exists_all", |_, _, a, _| {
        let value = a[0].unwrap_jsonb();
        let mut keys = a[1].unwrap_array().iter().filter(|key| !key.is_null());
        Ok(Datum::Bool(keys.all(|key| exists(value, key.unwrap_str()))))
    })
    .since(Level(1)),
];

/// Whether a text is a key of an object, an element of an array, or the value itself.
fn exists(value: JsonbRef<'_>, text: &str) -> bool {
    let is = |v: JsonbRef<'_>| matches!(v.value(), JsonValue::String(s) if s == text);
    match value.value() {
        JsonValue::Object(object) => object.get(text).is_some(),
        JsonValue::Array(array) => array.iter().any(is),
        _ => is(value),
    }
}

fn contains(outer: JsonbRef<'_>, inner: JsonbRef<'_>) -> bool {
    match (outer.value(), inner.value()) {
        // An array contains a scalar that is one of its elements, but only here.
        (JsonValue::Array(outer), _) if !inner.is_container() => outer.iter().any(|v| v == inner),
        _ => includes(outer, inner),
    }
}

fn includes(outer: JsonbRef<'_>, inner: JsonbRef<'_>) -> bool {
    match (outer.value(), inner.value()) {
        (JsonValue::Object(outer), JsonValue::Object(inner)) => {
            inner.len() <= outer.len()
                && inner
                    .iter()
                    .all(|(key, value)| outer.get(key).is_some_and(|found| includes(found, value)))
        }
        (JsonValue::Array(outer), JsonValue::Array(inner)) => {
            inner.iter().all(|value| has_element(outer, value))
        }
        (_, _) => !outer.is_container() && outer == inner,
    }
}

fn has_element(array: JsonbArray<'_>, wanted: JsonbRef<'_>) -> bool {
    if wanted.is_container() {
        array
            .iter()
            .any(|v| v.is_container() && includes(v, wanted))
    } else {
        array.iter().any(|v| v == wanted)
    }
}
