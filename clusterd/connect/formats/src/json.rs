//! Decodes the values of a JSON message by the schema that Kafka Connect sends with it.
//!
//! Kafka Connect writes decimals and bytes in base64, and dates and times as numbers. They become
//! JSON numbers, and strings that SQL can cast:
//!
//! | schema | sent | stored |
//! |---|---|---|
//! | a decimal with scale 2 | `"AV4="` | `3.50` |
//! | a date | `19782` | `"2024-02-29"` |
//!
//! Values that the schema does not describe are left unchanged.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use repr::json::{JsonValue, JsonbArray};
use repr::{Datum, JsonbRef, RowArena};

use crate::Error;
use crate::debezium::{CONNECT_DECIMAL, VARIABLE_SCALE_DECIMAL};
use crate::logical::{Logical, LogicalTypeSet, Storage};
use crate::value::{self, Budget, Value, deeper};

/// A message, or a part of one.
#[derive(Clone, Copy)]
pub(crate) struct JsonWithSchema<'a> {
    pub json: JsonbRef<'a>,
    pub schema: Option<JsonbRef<'a>>,
}

impl<'a> JsonWithSchema<'a> {
    /// The schema of a field, if this is a struct.
    pub fn field_schema(self, name: &str) -> Option<JsonbRef<'a>> {
        let found = fields(self.schema?).find(|(other, _)| *other == name);
        found.map(|(_, schema)| schema)
    }

    pub fn decode(self, arena: &'a RowArena) -> Result<Datum<'a>, Error> {
        let Some(schema) = self.schema else {
            return Ok(Datum::Jsonb(self.json));
        };
        decode(self.json, schema, 0, &mut Budget::new(), arena)?.to_jsonb(arena)
    }
}

fn decode<'a>(
    json: JsonbRef<'a>,
    schema: JsonbRef<'a>,
    depth: usize,
    budget: &mut Budget,
    arena: &'a RowArena,
) -> Result<Value<'a>, Error> {
    budget.spend(0)?;
    let name = text(schema, "name").unwrap_or_default();
    let as_it_is = |json| Value::Scalar(Datum::Jsonb(json));
    let mut part = |json: JsonbRef<'a>, schema: Option<JsonbRef<'a>>| match schema {
        Some(schema) => decode(json, schema, deeper(depth)?, budget, arena),
        None => Ok(as_it_is(json)),
    };
    match (json.value(), text(schema, "type").unwrap_or_default()) {
        (JsonValue::Object(_), "struct") if name == VARIABLE_SCALE_DECIMAL => {
            let scale = member(json, "scale").and_then(integer);
            let (Some(scale), Some(digits)) = (scale, text(json, "value")) else {
                return Err(Error::new("a decimal lacks its scale or its value"));
            };
            value::scaled(&base64(digits)?, scale, budget, arena).map(Value::Scalar)
        }
        (JsonValue::Object(object), "struct") => {
            // A long list of fields could be searched for each item of a long array.
            budget.spend(field_list(schema).map_or(0, JsonbArray::len) * size_of::<Value<'_>>())?;
            let schemas: BTreeMap<_, _> = fields(schema).collect();
            let mut decoded = Vec::with_capacity(object.len());
            for (name, json) in object.iter() {
                let value = match schemas.get(name) {
                    Some(schema) => decode(json, *schema, deeper(depth)?, budget, arena),
                    None => Ok(as_it_is(json)),
                };
                decoded.push((name, value.map_err(|error| error.in_field(name))?));
            }
            Ok(Value::Object(decoded))
        }
        (JsonValue::Object(map), "map") => {
            let values = member(schema, "values");
            let entries = map.iter().map(|(key, json)| Ok((key, part(json, values)?)));
            entries.collect::<Result<_, Error>>().map(Value::Object)
        }
        (JsonValue::Array(array), "array") => {
            let items = member(schema, "items");
            let items = array.iter().map(|json| part(json, items));
            items.collect::<Result<_, _>>().map(Value::List)
        }
        (JsonValue::String(digits), "bytes") if name == CONNECT_DECIMAL => {
            let scale =
                member(schema, "parameters").and_then(|all| text(all, "scale")?.parse().ok());
            let scale = scale.ok_or_else(|| Error::new("the schema of a decimal has no scale"))?;
            value::scaled(&base64(digits)?, scale, budget, arena).map(Value::Scalar)
        }
        (JsonValue::String(bytes), "bytes") => {
            let text = value::scalar_text(Datum::Bytes(&base64(bytes)?));
            Ok(Value::Scalar(Datum::String(arena.push_string(text))))
        }
        (JsonValue::String(text), "string") => match logical(name, Storage::String) {
            Some(logical) => logical.text(text, arena).map(Value::Scalar),
            None => Ok(as_it_is(json)),
        },
        (JsonValue::Number(_), ty @ ("int32" | "int64")) => {
            let storage = if ty == "int32" {
                Storage::Int32
            } else {
                Storage::Int64
            };
            let Some(logical) = logical(name, storage) else {
                return Ok(as_it_is(json));
            };
            let number =
                integer(json).ok_or_else(|| Error::new("a number is no integer of 64 bits"))?;
            logical.integer(number).map(Value::Scalar)
        }
        _ => Ok(as_it_is(json)),
    }
}

/// Within a day, a duration has the same text as a time.
fn logical(name: &str, storage: Storage) -> Option<Logical> {
    Logical::named(name, storage, LogicalTypeSet::FullWithLongTimes)
}

/// The names and schemas of a struct's fields.
fn fields(schema: JsonbRef<'_>) -> impl Iterator<Item = (&str, JsonbRef<'_>)> {
    let all = field_list(schema).into_iter().flat_map(JsonbArray::iter);
    all.filter_map(|field| Some((text(field, "field")?, field)))
}

fn field_list(schema: JsonbRef<'_>) -> Option<JsonbArray<'_>> {
    match member(schema, "fields")?.value() {
        JsonValue::Array(list) => Some(list),
        _ => None,
    }
}

pub(crate) fn member<'a>(json: JsonbRef<'a>, key: &str) -> Option<JsonbRef<'a>> {
    match json.value() {
        JsonValue::Object(object) => object.get(key),
        _ => None,
    }
}

fn text<'a>(json: JsonbRef<'a>, key: &str) -> Option<&'a str> {
    match member(json, key)?.value() {
        JsonValue::String(text) => Some(text),
        _ => None,
    }
}

fn integer(json: JsonbRef<'_>) -> Option<i64> {
    match json.value() {
        JsonValue::Number(number @ Datum::Numeric(numeric)) => {
            let whole = numeric.to_i64().ok()?;
            (value::integer(whole.into()) == number).then_some(whole)
        }
        _ => None,
    }
}

fn base64(text: &str) -> Result<Vec<u8>, Error> {
    (BASE64_STANDARD.decode(text)).map_err(|_| Error::new("bytes are not in base64"))
}
