//! `jsonb`: each value is a tag for its kind, then its content. Containers compare by length first,
//! so they start with it and need no terminator.

use repr::JsonbRef;
use repr::json::JsonValue;

use crate::primitive::{push_bytes, push_unsigned};
use crate::tag;

/// As in PostgreSQL, an empty array sorts before all scalars, but only at the top level.
const TOP_LEVEL_EMPTY_ARRAY: u8 = 0x00;
const NULL: u8 = 0x01;
const STRING: u8 = 0x02;
const NUMBER: u8 = 0x03;
const FALSE: u8 = 0x04;
const TRUE: u8 = 0x05;
const ARRAY: u8 = 0x10; // 0x10..=0x18
const OBJECT: u8 = 0x20; // 0x20..=0x28

#[inline(never)]
pub fn push(json: JsonbRef<'_>, out: &mut Vec<u8>) {
    out.push(tag::JSONB);
    if matches!(json.value(), JsonValue::Array(array) if array.is_empty()) {
        out.push(TOP_LEVEL_EMPTY_ARRAY);
    } else {
        push_value(json, out);
    }
}

/// The recursion is bounded by [`repr::json::JSON_DEPTH_MAX`].
fn push_value(json: JsonbRef<'_>, out: &mut Vec<u8>) {
    match json.value() {
        JsonValue::Null => out.push(NULL),
        JsonValue::String(text) => push_bytes(STRING, text.as_bytes(), out),
        JsonValue::Number(number) => {
            out.push(NUMBER);
            crate::push(number, out);
        }
        JsonValue::Bool(value) => out.push(if value { TRUE } else { FALSE }),
        JsonValue::Array(array) => {
            push_unsigned(ARRAY, array.len() as u64, out);
            for element in array.iter() {
                push_value(element, out);
            }
        }
        JsonValue::Object(object) => {
            push_unsigned(OBJECT, object.len() as u64, out);
            for (key, value) in object.iter() {
                push_bytes(STRING, key.as_bytes(), out);
                push_value(value, out);
            }
        }
    }
}
