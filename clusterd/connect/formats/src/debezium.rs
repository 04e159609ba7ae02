//! The change events of Debezium: `after` is the new row, and `op` says what has happened.

use repr::json::JsonValue;
use repr::time::UNIX_TO_PG_EPOCH_DAYS;
use repr::{Datum, JsonbRef, Uuid};

use crate::Error;
use crate::json::{JsonWithSchema, member};
use crate::value::{self, Value};

pub(crate) const AFTER: &str = "after";
pub(crate) const SOURCE: &str = "source";
const OP: &str = "op";

/// A struct of `scale` and `value`, for columns such as a plain `numeric`.
pub(crate) const VARIABLE_SCALE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";
/// Bytes, with the scale in the schema.
pub(crate) const CONNECT_DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

/// The text that Debezium sends in place of a large value that an update has not changed:
/// PostgreSQL leaves those out of its log.
const PLACEHOLDER: &str = "__debezium_unavailable_value";
/// The only item of an array of UUIDs: the UUID of version 3 whose name is the placeholder.
const PLACEHOLDER_UUID: u128 = 0xb68a35a7_17ad_35b3_af2a_ae46edb4545a;
const PLACEHOLDER_UUID_TEXT: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";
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

/// Whether the name of the schema of `source` is that of a connector whose times can be negative or
/// longer than a day.
pub(crate) fn has_long_times(source: &str) -> bool {
    let connector = source.strip_prefix("io.debezium.connector.");
    matches!(
        connector,
        Some("mysql.Source" | "mariadb.Source" | "vitess.Source")
    )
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
        Value::Object(_) => check_row(&after)?,
        Value::Scalar(_) | Value::List(_) => check_deletion(op)?,
    }
    Ok(after)
}

/// The new row in a JSON event, if there is one.
pub(crate) fn json_after(message: JsonbRef<'_>) -> Result<Option<JsonWithSchema<'_>>, Error> {
    let whole = match (member(message, AFTER), member(message, "payload")) {
        (None, Some(json)) => JsonWithSchema {
            json,
            schema: member(message, "schema"),
        },
        _ => JsonWithSchema {
            json: message,
            schema: None,
        },
    };
    let event = match whole.json.value() {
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
        // The connector for MongoDB sends documents as strings.
        Some((json, JsonValue::Object(_) | JsonValue::String(_))) => {
            check_json_row(json)?;
            Ok(Some(JsonWithSchema {
                json,
                schema: whole.field_schema(AFTER),
            }))
        }
        // Some producers leave out what is null.
        None if op == "d" => Ok(None),
        _ => Err(no_after()),
    }
}

/// A JSON key without the schema that Kafka Connect may send with it. The schema can change while
/// the key stays the same.
pub(crate) fn json_key(key: JsonbRef<'_>) -> Option<JsonWithSchema<'_>> {
    let key = json_payload(key);
    (!matches!(key.json.value(), JsonValue::Null)).then_some(key)
}

/// A message and the schema that Kafka Connect may have sent with it.
pub(crate) fn json_payload(message: JsonbRef<'_>) -> JsonWithSchema<'_> {
    let is_pair = matches!(message.value(), JsonValue::Object(outer) if outer.len() == 2);
    match (member(message, "payload"), member(message, "schema")) {
        (Some(json), schema @ Some(_)) if is_pair => JsonWithSchema { json, schema },
        _ => JsonWithSchema {
            json: message,
            schema: None,
        },
    }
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

/// Refuses an event without `after` whose row still exists. Events without `op`, such as those of a
/// sink, may delete.
fn check_deletion(op: &str) -> Result<(), Error> {
    match op {
        "c" | "r" | "u" => Err(Error::new(format!(
            "the event has op \"{op}\", but no row in the field \"after\""
        ))
        .with_hint("Let Debezium send whole rows. For MongoDB, set capture.mode to change_streams_update_full.")),
        _ => Ok(()),
    }
}

/// Refuses a row that has the placeholder in a field.
pub(crate) fn check_row(row: &Value<'_>) -> Result<(), Error> {
    let Value::Object(fields) = row else {
        return Ok(());
    };
    match fields.iter().find(|(_, value)| is_placeholder(value)) {
        Some((name, _)) => Err(unavailable().in_field(name)),
        None => Ok(()),
    }
}

/// The same for JSON as it was sent.
pub(crate) fn check_json_row(row: JsonbRef<'_>) -> Result<(), Error> {
    let JsonValue::Object(fields) = row.value() else {
        return Ok(());
    };
    match fields.iter().find(|(_, value)| is_json_placeholder(*value)) {
        Some((name, _)) => Err(unavailable().in_field(name)),
        None => Ok(()),
    }
}

/// The same for a string that is no valid value of its logical type.
pub(crate) fn refuse_placeholder(text: &str) -> Result<(), Error> {
    if PLACEHOLDER_TEXTS.contains(&text) {
        Err(unavailable())
    } else {
        Ok(())
    }
}

/// An array or a map has the placeholder as its only item. An array of integers or dates has its
/// bytes.
fn is_placeholder(value: &Value<'_>) -> bool {
    let is_byte = |(item, byte): (&Value<'_>, u8)| match item {
        Value::Scalar(Datum::Int16(number)) => *number == i16::from(byte),
        Value::Scalar(Datum::Int32(number)) => *number == i32::from(byte),
        Value::Scalar(Datum::Int64(number)) => *number == i64::from(byte),
        Value::Scalar(Datum::Date(date)) => date.0 == i32::from(byte) - UNIX_TO_PG_EPOCH_DAYS,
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
        Value::List(items) => match &items[..] {
            [Value::Scalar(Datum::Uuid(Uuid(bytes)))] => *bytes == PLACEHOLDER_UUID.to_be_bytes(),
            [Value::Scalar(Datum::String(PLACEHOLDER_UUID_TEXT))] => true,
            // Kafka Connect writes a map in Protobuf as a list of entries.
            [Value::Object(entry)] if entry.len() == 2 => {
                entry.iter().all(|(_, part)| is_placeholder(part))
            }
            [only] => is_placeholder(only),
            _ => false,
        },
        Value::Object(fields) => matches!(fields[..], [(PLACEHOLDER, _)]),
    }
}

fn is_json_placeholder(json: JsonbRef<'_>) -> bool {
    let is_text = |json: JsonbRef<'_>| matches!(json.value(), JsonValue::String(text) if PLACEHOLDER_TEXTS.contains(&text));
    let is_uuid =
        |json: JsonbRef<'_>| matches!(json.value(), JsonValue::String(PLACEHOLDER_UUID_TEXT));
    let is_byte = |(item, byte): (JsonbRef<'_>, u8)| matches!(item.value(), JsonValue::Number(number) if number == value::integer(byte.into()));
    match json.value() {
        JsonValue::Array(items) if items.len() == PLACEHOLDER.len() => {
            items.iter().zip(PLACEHOLDER.bytes()).all(is_byte)
        }
        JsonValue::Array(items) => {
            items.len() == 1 && items.iter().all(|only| is_text(only) || is_uuid(only))
        }
        JsonValue::Object(fields) => fields.len() == 1 && fields.get(PLACEHOLDER).is_some(),
        _ => is_text(json),
    }
}

fn unavailable() -> Error {
    Error::new("Debezium has sent a placeholder for a value that did not change")
        .with_hint("Run ALTER TABLE ... REPLICA IDENTITY FULL on the upstream table.")
}
