//! The change events of Debezium: `after` is the new row, and `op` says what has happened.

use repr::json::JsonValue;
use repr::{Datum, JsonbRef};

use crate::Error;
use crate::value::Value;

pub(crate) const AFTER: &str = "after";
const OP: &str = "op";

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
    let mut after = Value::NULL;
    for field in fields {
        match field {
            (OP, Value::Scalar(Datum::String(op))) => check_op(op)?,
            (AFTER, value) => after = value,
            _ => {}
        }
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
        Some((_, JsonValue::Null)) => Ok(None),
        // The connector for MongoDB sends documents as strings.
        Some((after, JsonValue::Object(_) | JsonValue::String(_))) => Ok(Some(after)),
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
