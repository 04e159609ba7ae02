//! The simple formats, keys, envelopes and included columns.

use catalog::topic::{Decoding, Envelope, Format, Included};
use formats::{Message, layout};
use serde_json::json;

use crate::avro::{self, record};
use crate::{Table, decoding, fails, framed, protobuf, refused};

const PLACEHOLDER: &str = "__debezium_unavailable_value";

pub fn csv(columns: &[&str]) -> Format {
    Format::Csv {
        columns: columns.iter().map(|name| (*name).to_owned()).collect(),
        delimiter: b',',
    }
}

fn including(mut decoding: Decoding, what: Included, alias: Option<&str>) -> Decoding {
    decoding.included.push((what, alias.map(str::to_owned)));
    decoding
}

#[test]
fn simple_formats_have_one_column() {
    for (format, column, row) in [
        (Format::Bytes, "data bytea", r"\x5b315d"),
        (Format::Text, "text text", "[1]"),
        (Format::Json, "data jsonb", "[1]"),
    ] {
        let table = Table::of(format);
        assert_eq!(table.columns(), column);
        assert_eq!(table.value(b"[1]"), row);
        assert_eq!(table.pair(None, None), "NULL");
    }
    fails(Table::of(Format::Text).value(b"a\0"), "NUL");
    for bad in [&b""[..], b"{", b"1 2", br#""\u0000""#, &[b'['; 100_000]] {
        fails(
            Table::of(Format::Json).value(bad),
            "cannot decode the value",
        );
    }
}

#[test]
fn csv_is_one_record() {
    let table = Table::of(csv(&["a", "b"]));
    assert_eq!(table.value(b"1,\r\n"), "1|");
    assert_eq!(table.value(b"\"x,\n\"\"y\"\"\",\"\""), "x,\n\"y\"|");
    fails(table.value(b"1"), "1 of 2 fields");
    fails(table.value(b"1,2,"), "more than 2 fields");
    fails(table.value(b"1,2\n3,4"), "more than one CSV record");
    fails(table.value(b"1,\"2"), "no closing quote");
    fails(table.value(b"\"1\"x,2"), "after its closing quote");
}

#[test]
fn upsert_has_canonical_keys_and_tombstones() {
    let table = Table::new(decoding(Some(Format::Json), Format::Text, Envelope::Upsert));
    assert_eq!(table.columns(), "key jsonb!, text text!");
    assert_eq!(table.pair(Some(b"1.50"), Some(b"v")), "1.5 => 1.50|v");
    assert_eq!(table.pair(Some(b"1.500"), None), "delete 1.5");
    fails(table.pair(None, Some(b"v")), "no key");
    fails(table.pair(Some(b"{"), None), "cannot decode the key");
}

#[test]
fn key_and_value_share_a_column() {
    let plain = decoding(
        Some(csv(&["id", "site"])),
        csv(&["n", "id"]),
        Envelope::Upsert,
    );
    let table = Table::new(plain.clone());
    assert_eq!(table.columns(), "site text!, n text!, id text!");
    assert_eq!(table.pair(Some(b"1,s"), Some(b"5,1")), "1|s => s|5|1");
    assert_eq!(table.pair(Some(b"1,s"), None), "delete 1|s");
    fails(table.pair(Some(b"1,s"), Some(b"5,2")), "\"id\" differs");
    let table = Table::new(including(plain, Included::Key, Some("k")));
    assert_eq!(table.columns(), "k jsonb!, n text!, id text!");
    assert_eq!(
        table.pair(Some(b"1,s"), None),
        r#"delete {"id": "1", "site": "s"}"#
    );
}

#[test]
fn a_null_in_a_key_is_an_error_only_in_a_primary_key() {
    let key = avro::format(&record("k", &[("id", json!(["null", "int"]))]), false);
    let table = Table::new(decoding(Some(key.clone()), Format::Text, Envelope::Upsert));
    assert_eq!(table.columns(), "id int4!, text text!");
    fails(
        table.pair(Some(&[0]), None),
        "field \"id\" of the key is null",
    );
    let table = Table::new(including(
        decoding(Some(key), Format::Text, Envelope::None),
        Included::Key,
        None,
    ));
    assert_eq!(table.pair(Some(&[0]), Some(b"v")), "NULL|v");
    assert_eq!(table.pair(None, Some(b"v")), "NULL|v");
    assert_eq!(table.pair(Some(&[2, 2]), None), "1|NULL");
}

#[test]
fn parts_of_a_message_are_included() {
    let header = |name: &str, is_bytes| Included::Header {
        name: name.into(),
        is_bytes,
    };
    let mut all = decoding(None, Format::Text, Envelope::None);
    for what in [
        Included::Offset,
        Included::Partition,
        Included::Timestamp,
        Included::Headers,
        header("a", false),
        header("b", true),
        header("c", false),
    ] {
        all = including(all, what, None);
    }
    let table = Table::new(all);
    assert_eq!(
        table.columns(),
        "text text, offset int8!, partition int4!, timestamp timestamp, headers jsonb!, a text, b bytea, c text"
    );
    let mut message = Message {
        key: None,
        value: Some(b"v"),
        partition: 2,
        offset: 9,
        timestamp_ms: Some(1500),
        headers: &[("a", None), ("a", Some(b"2")), ("b", Some(&[0xff]))],
    };
    assert_eq!(
        table.message(&message),
        r#"v|9|2|1970-01-01 00:00:01.5|[{"key": "a", "value": null}, {"key": "a", "value": "2"}, {"key": "b", "bytes": "\\xff"}]|2|\xff|NULL"#
    );
    message.headers = &[("c", Some(&[0xff]))];
    fails(table.message(&message), "header \"c\"");
}

#[test]
fn debezium_in_json_may_have_a_wrapper() {
    let table = Table::new(decoding(
        Some(Format::Json),
        Format::Json,
        Envelope::Debezium,
    ));
    assert_eq!(table.columns(), "key jsonb!, data jsonb!");
    let wrappers: [fn(&str) -> String; 2] = [str::to_owned, |json| {
        format!(r#"{{"schema": {{}}, "payload": {json}}}"#)
    }];
    for wrap in wrappers {
        let event = |json| table.pair(Some(wrap("1").as_bytes()), Some(wrap(json).as_bytes()));
        assert_eq!(
            event(r#"{"op": "c", "after": {"n": 2}}"#),
            r#"1 => 1|{"n": 2}"#
        );
        for gone in [r#"{"before": {}, "after": null}"#, r#"{"op": "d"}"#, "null"] {
            assert_eq!(event(gone), "delete 1");
        }
        fails(event(r#"{"n": 2}"#), "\"after\"");
        fails(event(r#"{"op": "u", "after": null}"#), "no row");
        fails(
            table.value(wrap(r#"{"op": "t", "after": null}"#).as_bytes()),
            "truncate",
        );
    }
}

#[test]
fn debezium_in_avro() {
    let key = record("Key", &[("id", json!("int"))]);
    let day = json!({"type": "int", "connect.name": "io.debezium.time.Date"});
    let row = record("Value", &[("id", json!("int")), ("day", day)]);
    let fields = [
        ("before", json!(["null", row])),
        ("after", json!(["null", "Value"])),
        ("op", json!("string")),
    ];
    let schema = record("Envelope", &fields);
    let table = Table::new(decoding(
        Some(avro::format(&key, false)),
        avro::format(&schema, false),
        Envelope::Debezium,
    ));
    assert_eq!(table.columns(), "id int4!, day date!");
    let event = |op, after| {
        let data = json!({"before": {"id": 1, "day": 0}, "after": after, "op": op});
        table.pair(Some(&[2]), Some(&avro::write(&schema, data)))
    };
    assert_eq!(event("u", json!({"id": 1, "day": 2})), "1 => 1|1970-01-03");
    assert_eq!(event("d", json!(null)), "delete 1");
    assert_eq!(table.pair(Some(&[2]), None), "delete 1");
    fails(event("t", json!(null)), "truncate");
    for op in ["c", "r", "u"] {
        fails(event(op, json!(null)), "no row");
    }
}

#[test]
fn debezium_in_protobuf() {
    let key = protobuf::format("message Key { int32 id = 1; }");
    let value = protobuf::format(
        "message Envelope { V before = 1; V after = 2; string op = 4; message V { int32 id = 1; optional string s = 2; bytes y = 3; repeated int32 n = 4; } }",
    );
    let mut table = Table::new(decoding(
        Some(key.clone()),
        value.clone(),
        Envelope::Debezium,
    ));
    assert_eq!(table.columns(), "id int4!, s text, y bytea!, n _int4!");
    for (id, format) in [(1, &value), (2, &key)] {
        let writer = protobuf::writer(format);
        table.decoder.add_schema(id, &writer).unwrap();
    }
    let key = framed(2, &[0, 8, 1]);
    let event = |text: &str| table.pair(Some(&key), Some(&protobuf::write(&value, text)));
    assert_eq!(event("after { id: 1 s: 'x' } op: 'c'"), r"1 => 1|x|\x|{}");
    assert_eq!(event("before { id: 1 } op: 'd'"), "delete 1");
    fails(event("op: 't'"), "truncate");
    fails(event("op: 'u'"), "no row");
    for field in [
        format!("s: '{PLACEHOLDER}'"),
        format!("y: '{PLACEHOLDER}'"),
        format!("n: {:?}", PLACEHOLDER.as_bytes()),
    ] {
        let update = format!("after {{ id: 1 {field} }} op: 'u'");
        fails(event(&update), "placeholder");
    }
}

#[test]
fn the_placeholder_of_debezium_is_no_value() {
    let decoding = decoding(Some(Format::Json), Format::Json, Envelope::Debezium);
    let decoder = Table::new(decoding).decoder;
    let update = |body| {
        let event = json!({"op": "u", "after": {"id": 1, "body": body}}).to_string();
        decoder.decode(&Message {
            key: Some(b"1"),
            value: Some(event.as_bytes()),
            ..Message::default()
        })
    };
    for body in [
        json!(PLACEHOLDER),
        json!("X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="),
        json!([PLACEHOLDER]),
        json!(PLACEHOLDER.as_bytes()),
        json!({PLACEHOLDER: PLACEHOLDER}),
    ] {
        let error = refused(update(body), "field \"body\": Debezium has sent");
        assert!(error.hint().unwrap().contains("REPLICA IDENTITY FULL"));
    }
    update(json!(format!("about {PLACEHOLDER}"))).unwrap();
}

#[test]
fn bad_definitions_are_refused() {
    let none = |value| decoding(None, value, Envelope::None);
    let keyed = |value, envelope| decoding(Some(csv(&["id"])), value, envelope);
    let numbered = || avro::format(&record("r", &[("id", json!("int"))]), false);
    for (decoding, part) in [
        (none(csv(&["a", "a"])), "\"a\" specified more than once"),
        (none(csv(&[])), "at least one column"),
        (
            including(none(csv(&["offset"])), Included::Offset, None),
            "more than once",
        ),
        (
            including(none(Format::Text), Included::Key, None),
            "INCLUDE KEY needs a format",
        ),
        (
            decoding(None, Format::Text, Envelope::Upsert),
            "UPSERT needs a format",
        ),
        (
            keyed(Format::Text, Envelope::Debezium),
            "AVRO, PROTOBUF or JSON",
        ),
        (keyed(numbered(), Envelope::Debezium), "\"after\""),
        (
            keyed(numbered(), Envelope::Upsert),
            "\"id\" specified more than once",
        ),
    ] {
        refused(layout(&decoding), part);
    }
}
