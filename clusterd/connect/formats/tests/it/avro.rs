//! Avro, with data that the crate apache-avro has written.

use apache_avro::types::Value;
use catalog::topic::{Envelope, Format};
use formats::{Registered, avro_format, layout};
use serde_json::{Value as Json, json};

use crate::{Table, decoding, fails, framed, refused, registered};

pub fn record(name: &str, fields: &[(&str, Json)]) -> Json {
    let fields = fields
        .iter()
        .map(|(name, ty)| json!({"name": name, "type": ty}));
    json!({"type": "record", "name": name, "fields": fields.collect::<Json>()})
}

pub fn format(schema: &Json, is_framed: bool) -> Format {
    avro_format(&registered(&schema.to_string()), is_framed).unwrap()
}

#[allow(deprecated)]
pub fn write(schema: &Json, data: Json) -> Vec<u8> {
    let schema = apache_avro::Schema::parse_str(&schema.to_string()).unwrap();
    let value = Value::try_from(data).unwrap().resolve(&schema).unwrap();
    apache_avro::to_avro_datum(&schema, value).unwrap()
}

fn logical(ty: &str, name: &str) -> Json {
    json!({"type": ty, "logicalType": name})
}

fn decimal(precision: u32, scale: u32) -> Json {
    json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
}

/// What a table of one schema makes of data of another.
fn resolve(writer: Json, reader: Json, data: &[u8]) -> String {
    let mut table = Table::of(format(&reader, true));
    assert_eq!(table.value(&framed(7, data)), "NeedsSchema(7)");
    let writer = registered(&writer.to_string());
    table.decoder.add_schema(7, &writer).unwrap();
    table.value(&framed(7, data))
}

pub fn sample() -> (Json, Vec<u8>) {
    let schema = record(
        "all",
        &[
            ("b", json!("boolean")),
            ("i", json!("int")),
            ("l", json!(["long", "null"])),
            ("f", json!("float")),
            ("d", json!("double")),
            ("s", json!(["null", "string"])),
            ("y", json!("bytes")),
            (
                "e",
                json!({"type": "enum", "name": "e", "symbols": ["A", "B"]}),
            ),
            ("a", json!({"type": "array", "items": ["null", "int"]})),
            ("m", json!({"type": "map", "values": "double"})),
            (
                "r",
                record("r", &[("x", json!("e")), ("y", json!("bytes"))]),
            ),
            ("u", json!(["null", "boolean", "string"])),
            ("day", logical("int", "date")),
            ("t", logical("int", "time-millis")),
            ("at", logical("long", "timestamp-millis")),
            ("id", logical("string", "uuid")),
        ],
    );
    let data = json!({
        "b": true, "i": -3, "l": 1_i64 << 40, "f": 1.5, "d": -0.25, "s": null, "y": "hi", "e": "B", "a": [1, null], "m": {"k": 0.5},
        "r": {"x": "A", "y": "z"}, "u": "é", "day": 1, "t": 1500, "at": -1, "id": "6ba7b810-9dad-11d1-80b4-00c04fd430c8",
    });
    let bytes = write(&schema, data);
    (schema, bytes)
}

#[test]
fn each_field_is_a_column() {
    let (schema, bytes) = sample();
    let table = Table::of(format(&schema, false));
    assert_eq!(
        table.columns(),
        "b bool, i int4, l int8, f float4, d float8, s text, y bytea, e text, a _int4, m jsonb, r jsonb, u jsonb, day date, t time, at timestamp, id uuid"
    );
    assert_eq!(
        table.value(&bytes),
        r#"t|-3|1099511627776|1.5|-0.25|NULL|\x6869|B|{1,NULL}|{"k": 0.5}|{"x": "A", "y": "\\x7a"}|"é"|1970-01-02|00:00:01.5|1969-12-31 23:59:59.999|6ba7b810-9dad-11d1-80b4-00c04fd430c8"#
    );
}

#[test]
fn cut_off_data_and_trailing_bytes_are_errors() {
    let (schema, bytes) = sample();
    let table = Table::of(format(&schema, false));
    for length in 0..bytes.len() {
        fails(table.value(&bytes[..length]), "ends too early");
    }
    fails(
        table.value(&[&bytes[..], &[0, 0]].concat()),
        "2 bytes follow",
    );
    fails(
        Table::of(format(&schema, true)).value(b"{\"a\": 1}"),
        "id of a schema",
    );
}

#[test]
fn values_without_a_place_in_their_column_are_errors() {
    let read = |ty: Json, bytes: &[u8]| Table::of(format(&ty, false)).value(bytes);
    fails(read(json!("string"), &[2, 0]), "NUL");
    fails(read(json!("string"), &[2, 0xff]), "UTF-8");
    fails(read(json!("string"), &[1]), "negative");
    fails(read(json!("boolean"), &[2]), "neither");
    fails(
        read(json!("int"), &[0x80, 0x80, 0x80, 0x80, 0x10]),
        "32 bits",
    );
    fails(read(json!("long"), &[0xff; 11]), "64 bits");
    fails(read(json!(["null", "int"]), &[4]), "no index 2");
    fails(read(logical("int", "time-millis"), &[1]), "out of range");
    fails(read(decimal(2, 1), &[2, 100]), "does not fit");
    assert_eq!(read(decimal(2, 1), &[2, 0x9d]), "-9.9");
}

#[test]
fn announced_sizes_are_not_trusted() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    let nulls = json!({"type": "array", "items": "null"});
    fails(Table::of(format(&nulls, false)).value(&huge), "64 MiB");
    fails(
        Table::of(format(&json!("bytes"), false)).value(&huge),
        "too early",
    );
    let reader = record("r", &[("id", json!("int"))]);
    let skipped = |ty| record("r", &[("more", ty), ("id", json!("int"))]);
    fails(resolve(skipped(nulls), reader.clone(), &huge), "64 MiB");
    let chain = skipped(json!(["null", "r"]));
    assert_eq!(resolve(chain.clone(), reader.clone(), &[2, 0, 2, 4]), "2");
    fails(resolve(chain, reader, &[2; 100_000]), "64 levels");
}

#[test]
fn blocks_may_state_their_size() {
    let table = Table::of(format(&json!({"type": "array", "items": "int"}), false));
    assert_eq!(table.value(&[3, 4, 2, 4, 2, 6, 0]), "{1,2,3}");
    fails(table.value(&[3, 6, 2, 4, 0]), "size");
}

#[test]
fn a_writers_schema_is_resolved() {
    let writer = record(
        "old",
        &[
            ("gone", json!({"type": "map", "values": "string"})),
            ("was", json!("string")),
            ("n", json!("int")),
            (
                "e",
                json!({"type": "enum", "name": "e", "symbols": ["NEW", "A"]}),
            ),
        ],
    );
    let reader = json!({"type": "record", "name": "new", "fields": [
        {"name": "n", "type": ["null", "double"]},
        {"name": "is", "type": "string", "aliases": ["was"]},
        {"name": "e", "type": {"type": "enum", "name": "e", "symbols": ["A", "OTHER"], "default": "OTHER"}},
        {"name": "none", "type": ["null", "int"], "default": null},
        {"name": "list", "type": {"type": "array", "items": "long"}, "default": [1, 2]},
        {"name": "inner", "type": record("inner", &[("y", json!("bytes"))]), "default": {"y": "\u{ff}"}},
    ]});
    let data = write(
        &writer,
        json!({"gone": {"a": "b"}, "was": "x", "n": 4, "e": "NEW"}),
    );
    assert_eq!(
        resolve(writer, reader, &data),
        r#"4|x|OTHER|NULL|{1,2}|{"y": "\\xff"}"#
    );
}

#[test]
fn units_and_scales_are_the_writers() {
    let (millis, micros) = (
        logical("long", "timestamp-millis"),
        logical("long", "timestamp-micros"),
    );
    assert_eq!(
        resolve(millis, micros.clone(), &[2]),
        "1970-01-01 00:00:00.001"
    );
    fails(
        resolve(logical("int", "date"), micros, &[2]),
        "cannot be read as",
    );
    assert_eq!(resolve(decimal(4, 1), decimal(6, 2), &[2, 15]), "1.50");
    fails(
        resolve(decimal(4, 2), decimal(4, 1), &[2, 15]),
        "does not fit",
    );
}

#[test]
fn a_schema_that_does_not_fit_fails_the_messages_that_use_it() {
    let one = |name, ty| record("r", &[(name, ty)]);
    fails(
        resolve(one("a", json!("long")), one("a", json!("int")), &[2]),
        "schema 7: field \"a\": long cannot be read as int",
    );
    fails(
        resolve(one("a", json!("int")), one("b", json!("int")), &[2]),
        "no default",
    );
    let nullable = json!(["null", "int"]);
    assert_eq!(resolve(nullable.clone(), json!("int"), &[2, 2]), "1");
    fails(
        resolve(nullable, json!("int"), &[0]),
        "null cannot be read as int",
    );
    let mut table = Table::of(format(&json!("int"), true));
    refused(
        table.decoder.add_schema(1, &registered("{")),
        "invalid Avro schema",
    );
}

#[test]
fn records_in_a_union_keep_their_names() {
    let event = |name| record(name, &[("id", json!("int"))]);
    let table = Table::of(format(&json!([event("Made"), event("Gone")]), false));
    assert_eq!(table.value(&[2, 6]), r#"{"Gone": {"id": 3}}"#);
}

#[test]
fn references_are_inlined() {
    let unit = json!({"type": "enum", "name": "Unit", "symbols": ["KG", "M"]});
    let amount = record(
        "lib.Amount",
        &[("n", json!("int")), ("unit", json!("Unit"))],
    );
    let schema = Registered {
        text: record(
            "shop.Order",
            &[("a", json!("lib.Amount")), ("b", json!("lib.Amount"))],
        )
        .to_string(),
        references: vec![
            ("Unit".into(), unit.to_string()),
            ("lib.Amount".into(), amount.to_string()),
        ],
    };
    let table = Table::of(avro_format(&schema, false).unwrap());
    assert_eq!(
        table.value(&[2, 0, 4, 2]),
        r#"{"n": 1, "unit": "KG"}|{"n": 2, "unit": "M"}"#
    );
    refused(
        avro_format(&registered(&schema.text), true),
        "unknown type \"lib.Amount\"",
    );
}

#[test]
fn recursive_and_deep_types_are_refused() {
    let check = |schema: Json| {
        let (schema, is_framed) = (schema.to_string(), true);
        layout(&decoding(
            None,
            Format::Avro { schema, is_framed },
            Envelope::None,
        ))
    };
    let list = record("list", &[("next", json!(["null", "list"]))]);
    assert!(refused(check(list), "recursive type \"list\"").is_unsupported());
    // Each type has two of the one before, so a walk that forgets what it has seen never ends.
    let tower = |levels: usize| {
        let level = |at: usize| {
            let inner = at
                .checked_sub(1)
                .map_or(json!("null"), |at| json!(format!("t{at}")));
            record(&format!("t{at}"), &[("a", inner.clone()), ("b", inner)])
        };
        (0..levels).map(level).collect::<Json>()
    };
    refused(check(tower(100)), "64 levels");
    fails(Table::of(format(&tower(50), false)).value(&[98]), "64 MiB");
}
