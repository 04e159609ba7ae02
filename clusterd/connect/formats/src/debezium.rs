//! The change events of Debezium: `after` is the new row, and `op` says what has happened.

use repr::json::JsonValue;
use repr::{Datum, JsonbRef};

use crate::Error;
use crate::value::{self, Value};

pub(crate) const AFTER: &str = "after";
const OP: &str = "op";

/// What Debezium sends in place of a large value that an update has not changed: PostgreSQL leaves those out of its log.
const PLACEHOLDER: &str = "__debezium_unavailable_value";
/// The same as text, as bytes in base64 and in hex, and as an hstore in JSON.
const PLACEHOLDER_TEXTS: [&str; 4] = [
    PLACEHOLDER,
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    "5f5f646562657a69756d5f756e617661696c61626c655f76616c7565",
    r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
];

/// Whether a field of an event is read. The others are skipped.
pub(crate) fn is_needed(field: &str) -> bool {
    field == AFTER || field == OP
}

pub(crate) fn no_after() -> Error {
    Error::new("ENVELOPE DEBEZIUM needs values with a record in the field \"after\"")
        .with_hint("If the values are the rows themselves, use ENVELOPE UPSERT.")
}

/// The new row in an Avro or Protobuf event, or null.
pub(crate) fn after(event: Value<'_>) -> Result<Value<'_>, Error> {
    let Value::Object(fields) = event else {
        return Ok(Value::NULL);
    };
    let (mut op, mut after) = ("", Value::NULL);
    for field in fields {
        match field {
            (OP, Value::Scalar(Datum::String(found))) => op = found,
            (AFTER, value) => after = value,
            _ => {}
        }
    }
    check_op(op)?;
    match &after {
        Value::Object(row) => {
            if let Some((name, _)) = row.iter().find(|(_, value)| is_placeholder(value)) {
                return Err(unavailable(name));
            }
        }
        Value::Scalar(_) | Value::List(_) => check_deletion(op)?,
    }
    Ok(after)
}

/// The new row in a JSON event, if there is one.
pub(crate) fn json_after(event: JsonbRef<'_>) -> Result<Option<JsonbRef<'_>>, Error> {
    let event = match event.value() {
        JsonValue::Object(outer) if outer.get(AFTER).is_none() => {
            outer.get("payload").unwrap_or(event)
        }
        _ => event,
    };
    let event = match event.value() {
        JsonValue::Null => return Ok(None),
        JsonValue::Object(event) => event,
        _ => return Err(no_after()),
    };
    let op = match event.get(OP).map(JsonbRef::value) {
        Some(JsonValue::String(op)) => op,
        _ => "",
    };
    check_op(op)?;
    match event.get(AFTER).map(|after| (after, after.value())) {
        Some((_, JsonValue::Null)) => check_deletion(op).map(|()| None),
        Some((after, JsonValue::Object(row))) => {
            match row.iter().find(|(_, value)| is_json_placeholder(*value)) {
                Some((name, _)) => Err(unavailable(name)),
                None => Ok(Some(after)),
            }
        }
        // The connector for MongoDB sends documents as strings.
        Some((after, JsonValue::String(_))) => Ok(Some(after)),
        // Some producers leave out what is null.
        None if op == "d" => Ok(None),
        _ => Err(no_after()),
    }
}

/// A JSON key without the schema that Kafka Connect may send with it. The schema can change while the key stays the same.
pub(crate) fn json_key(key: JsonbRef<'_>) -> Option<JsonbRef<'_>> {
    let key = match key.value() {
        JsonValue::Object(outer) if outer.len() == 2 && outer.get("schema").is_some() => {
            outer.get("payload").unwrap_or(key)
        }
        _ => key,
    };
    (!matches!(key.value(), JsonValue::Null)).then_some(key)
}

/// Refuses events that are not about one row. They have no `after`, and would pass for deletions.
fn check_op(op: &str) -> Result<(), Error> {
    match op {
        "t" => Err(
            Error::unsupported("Debezium's truncate events are not supported").with_hint(
                "Empty upstream tables with DELETE. Create the table again from a new topic.",
            ),
        ),
        "m" => Err(Error::unsupported(
            "Debezium's message events are not supported",
        )),
        _ => Ok(()),
    }
}

/// Refuses an event without `after` whose row still exists. Events without `op`, such as those of a sink, may delete.
fn check_deletion(op: &str) -> Result<(), Error> {
    match op {
        "c" | "r" | "u" => Err(Error::new(format!(
            "the event has op \"{op}\", but no row in the field \"after\""
        ))
        .with_hint("Let Debezium send whole rows. For MongoDB, set capture.mode to change_streams_update_full.")),
        _ => Ok(()),
    }
}

/// An array or a map has the placeholder as its only item. An array of integers has its bytes.
fn is_placeholder(value: &Value<'_>) -> bool {
    let is_byte = |(item, byte): (&Value<'_>, u8)| match item {
        Value::Scalar(Datum::Int32(number)) => *number == i32::from(byte),
        Value::Scalar(Datum::Int64(number)) => *number == i64::from(byte),
        Value::Scalar(_) | Value::List(_) | Value::Object(_) => false,
    };
    match value {
        Value::Scalar(Datum::String(text)) => PLACEHOLDER_TEXTS.contains(text),
        Value::Scalar(Datum::Bytes(bytes)) => *bytes == PLACEHOLDER.as_bytes(),
        Value::Scalar(Datum::Jsonb(json)) => is_json_placeholder(*json),
        Value::Scalar(_) => false,
        Value::List(items) if items.len() == PLACEHOLDER.len() => {
            items.iter().zip(PLACEHOLDER.bytes()).all(is_byte)
        }
        Value::List(items) => matches!(&items[..], [only] if is_placeholder(only)),
        Value::Object(fields) => matches!(fields[..], [(PLACEHOLDER, _)]),
    }
}

fn is_json_placeholder(json: JsonbRef<'_>) -> bool {
    let is_text = |json: JsonbRef<'_>| matches!(json.value(), JsonValue::String(text) if PLACEHOLDER_TEXTS.contains(&text));
    let is_byte = |(item, byte): (JsonbRef<'_>, u8)| matches!(item.value(), JsonValue::Number(number) if number == value::integer(byte.into()));
    match json.value() {
        JsonValue::Array(items) if items.len() == PLACEHOLDER.len() => {
            items.iter().zip(PLACEHOLDER.bytes()).all(is_byte)
        }
        JsonValue::Array(items) => items.len() == 1 && items.iter().all(is_text),
        JsonValue::Object(fields) => fields.len() == 1 && fields.get(PLACEHOLDER).is_some(),
        _ => is_text(json),
    }
}

fn unavailable(field: &str) -> Error {
    Error::new("Debezium has sent a placeholder for a value that did not change")
        .in_field(field)
        .with_hint("Run ALTER TABLE ... REPLICA IDENTITY FULL on the upstream table.")
}
