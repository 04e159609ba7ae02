//! Writes a message of Kafka Connect's JSON converter as Confluent's converters for Avro and
//! Protobuf would.

use std::collections::BTreeSet;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value as Json, json};

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

fn ty(schema: &Json) -> &str {
    schema["type"].as_str().unwrap()
}

fn fields(schema: &Json) -> impl Iterator<Item = (&str, &Json)> {
    let fields = schema["fields"].as_array().unwrap().iter();
    fields.map(|field| (field["field"].as_str().unwrap(), field))
}

fn parameter(schema: &Json, name: &str) -> Option<u64> {
    schema["parameters"][name].as_str()?.parse().ok()
}

fn bytes(schema: &Json, value: &Json) -> Vec<u8> {
    match (ty(schema), value.as_str().unwrap()) {
        ("bytes", text) => BASE64_STANDARD.decode(text).unwrap(),
        (_, text) => text.into(),
    }
}

/// NaN and the infinities are strings.
fn float(value: &Json) -> f64 {
    (value.as_f64()).unwrap_or_else(|| value.as_str().unwrap().parse().unwrap())
}

fn varint(mut number: u64) -> Vec<u8> {
    let mut out = vec![];
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
    out
}

fn zigzag(number: i64) -> Vec<u8> {
    varint(((number << 1) ^ (number >> 63)) as u64)
}

pub fn avro_schema(schema: &Json, defined: &mut BTreeSet<String>) -> Json {
    let name = schema["name"].as_str();
    let mut avro = match ty(schema) {
        "struct" if !defined.insert(name.unwrap().to_owned()) => json!(name),
        "struct" => {
            let field = |(name, field): (&str, &Json)| {
                let mut avro = json!({"name": name, "type": avro_schema(field, defined)});
                if field["optional"] == true {
                    avro["default"] = Json::Null;
                }
                avro
            };
            json!({"type": "record", "name": name, "fields": fields(schema).map(field).collect::<Json>()})
        }
        "array" => json!({"type": "array", "items": avro_schema(&schema["items"], defined)}),
        "int16" => json!({"type": "int", "connect.type": "int16"}),
        "int32" => json!({"type": "int"}),
        "int64" => json!({"type": "long"}),
        other => json!({"type": other}),
    };
    if name.is_some() && avro.is_object() {
        avro["connect.name"] = json!(name);
        avro["connect.parameters"] = schema["parameters"].clone();
    }
    if name == Some(DECIMAL) {
        avro["logicalType"] = json!("decimal");
        avro["scale"] = json!(parameter(schema, "scale"));
        avro["precision"] = json!(parameter(schema, "connect.decimal.precision").unwrap_or(64));
    }
    if schema["optional"] == true {
        json!(["null", avro])
    } else {
        avro
    }
}

pub fn avro(schema: &Json, value: &Json) -> Vec<u8> {
    if value.is_null() {
        return vec![0];
    }
    let body = match ty(schema) {
        "struct" => (fields(schema).flat_map(|(name, field)| avro(field, &value[name]))).collect(),
        "array" => {
            let items = value.as_array().unwrap().iter();
            let blocks = items.flat_map(|item| [zigzag(1), avro(&schema["items"], item)].concat());
            blocks.chain([0]).collect()
        }
        "boolean" => vec![value.as_bool().unwrap().into()],
        "float" => (float(value) as f32).to_le_bytes().into(),
        "double" => float(value).to_le_bytes().into(),
        "string" | "bytes" => {
            let bytes = bytes(schema, value);
            [zigzag(bytes.len() as i64), bytes].concat()
        }
        _ => zigzag(value.as_i64().unwrap()),
    };
    if schema["optional"] == true {
        [zigzag(1), body].concat()
    } else {
        body
    }
}

/// As with `optional.for.nullables=true`. `has_names`: the options have the names of logical types,
/// which Confluent's converter leaves out.
pub fn protobuf_schema(schema: &Json, has_names: bool) -> String {
    let message = message(schema, has_names);
    format!(
        "syntax = \"proto3\"; package db.public.t; import \"confluent/type/decimal.proto\"; {message}"
    )
}

fn short_name(schema: &Json) -> &str {
    schema["name"].as_str().unwrap().rsplit('.').next().unwrap()
}

fn message(schema: &Json, has_names: bool) -> String {
    let (mut body, mut nested) = (String::new(), BTreeSet::new());
    for ((name, field), number) in fields(schema).zip(1..) {
        let (label, field) = match ty(field) {
            "array" => ("repeated", &field["items"]),
            _ if field["optional"] == true => ("optional", field),
            _ => ("", field),
        };
        let logical = field["name"].as_str();
        let (ty, param) = match ty(field) {
            "struct" => {
                nested.insert(message(field, has_names));
                (short_name(field), None)
            }
            _ if logical == Some(DECIMAL) => {
                let scale = field["parameters"]["scale"].as_str();
                ("confluent.type.Decimal", Some("scale").zip(scale))
            }
            "int16" => ("int32", Some(("connect.type", "int16"))),
            "boolean" => ("bool", None),
            other => (
                other,
                Some("connect.name").zip(logical.filter(|_| has_names)),
            ),
        };
        let option = param.map_or(String::new(), |(key, value)| {
            format!(
                "[(confluent.field_meta) = {{ params: [{{ key: {key:?}, value: {value:?} }}] }}]"
            )
        });
        body += &format!("{label} {ty} {name} = {number} {option};\n");
    }
    format!(
        "message {} {{ {body} {} }}",
        short_name(schema),
        String::from_iter(nested)
    )
}

pub fn protobuf(schema: &Json, value: &Json) -> Vec<u8> {
    let all = fields(schema).zip(1..);
    all.flat_map(|((name, schema), number)| field(number, schema, &value[name]))
        .collect()
}

fn field(number: u64, schema: &Json, value: &Json) -> Vec<u8> {
    let tagged = |number: u64, wire: u64, body: &[u8]| [&varint(number << 3 | wire), body].concat();
    let delimited =
        |number, body: Vec<u8>| tagged(number, 2, &[varint(body.len() as u64), body].concat());
    match ty(schema) {
        _ if value.is_null() => vec![],
        "struct" => delimited(number, protobuf(schema, value)),
        "array" => {
            let items = value.as_array().unwrap().iter();
            items
                .flat_map(|item| field(number, &schema["items"], item))
                .collect()
        }
        "bytes" if schema["name"] == DECIMAL => {
            let scale = tagged(3, 0, &varint(parameter(schema, "scale").unwrap()));
            delimited(number, [delimited(1, bytes(schema, value)), scale].concat())
        }
        "string" | "bytes" => delimited(number, bytes(schema, value)),
        "boolean" => tagged(number, 0, &[value.as_bool().unwrap().into()]),
        "float" => tagged(number, 5, &(float(value) as f32).to_le_bytes()),
        "double" => tagged(number, 1, &float(value).to_le_bytes()),
        _ => tagged(number, 0, &varint(value.as_i64().unwrap() as u64)),
    }
}
