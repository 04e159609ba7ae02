//! Protobuf, with data that the crate prost-reflect has written.

use catalog::topic::{Envelope, Format};
use formats::{Registered, is_protobuf_of_level_1, layout, protobuf_format, typed};
use prost_reflect::prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage};

use crate::{Table, decoding, fails, framed, refused, registered};

pub fn format(body: &str) -> Format {
    protobuf_format(&registered(&format!("syntax = \"proto3\"; {body}")), None).unwrap()
}

/// A framed message of the first type, from Protobuf's text format.
pub fn write(format: &Format, text: &str) -> Vec<u8> {
    let Format::Protobuf {
        descriptors,
        message,
        ..
    } = format
    else {
        panic!("{format:?}");
    };
    let pool = DescriptorPool::decode(&descriptors[..]).unwrap();
    let ty = pool.get_message_by_name(message).unwrap();
    first(
        &DynamicMessage::parse_text_format(ty, text)
            .unwrap()
            .encode_to_vec(),
    )
}

/// A writer's schema whose first type has the name of the format's.
pub fn writer(format: &Format) -> Registered {
    let Format::Protobuf { message, .. } = format else {
        panic!("{format:?}");
    };
    registered(&match message.rsplit_once('.') {
        Some((package, name)) => format!("package {package}; message {name} {{}}"),
        None => format!("message {message} {{}}"),
    })
}

/// A table that knows the schema of [`first`].
fn table(format: Format) -> Table {
    let writer = writer(&format);
    let mut table = Table::of(format);
    table.decoder.add_schema(1, &writer).unwrap();
    table
}

fn first(body: &[u8]) -> Vec<u8> {
    framed(1, &[&[0], body].concat())
}

pub fn sample() -> (Format, Vec<u8>) {
    let format = format(
        r#"package shop;
        import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto";
        import "confluent/meta.proto"; import "confluent/type/decimal.proto";
        message All {
          string s = 20 [(confluent.field_meta) = { doc: "x" }];
          int32 i = 1; sint64 l = 2; uint32 u = 3; fixed64 big = 4; float f = 5; bool b = 6; bytes y = 7; optional double d = 8;
          E e = 9; repeated sint32 list = 10; map<int32, Inner> m = 11; Inner inner = 12;
          google.protobuf.Timestamp at = 13; google.protobuf.Int32Value w = 14; google.protobuf.Struct any = 15; confluent.type.Decimal n = 16;
        }
        message Inner { repeated string tags = 1; }
        enum E { ZERO = 0; ONE = 1; }"#,
    );
    let bytes = write(
        &format,
        r#"s: "é" i: -1 l: -5 u: 4294967295 big: 18446744073709551615 f: 1.5 b: true y: "a" d: 0 e: ONE list: [1, -2] m { key: 3 value { tags: "t" } } inner {}
        at { seconds: 1 nanos: 2999 } w {} any { fields { key: "k" value { list_value { values { null_value: NULL_VALUE } values { number_value: 2 } } } } }
        n { value: "\x7b" scale: 2 }"#,
    );
    (format, bytes)
}

#[test]
fn each_field_is_a_column() {
    let (format, bytes) = sample();
    let table = table(format);
    assert_eq!(
        table.columns(),
        "s text, i int4, l int8, u int8, big numeric, f float4, b bool, y bytea, d float8, e text, list _int4, m jsonb, inner jsonb, at timestamp, w int4, any jsonb, n numeric"
    );
    assert_eq!(
        table.value(&bytes),
        r#"é|-1|-5|4294967295|18446744073709551615|1.5|t|\x61|0|ONE|{1,-2}|{"3": {"tags": ["t"]}}|{"tags": []}|1970-01-01 00:00:01.000002|0|{"k": [null, 2]}|1.23"#
    );
    assert_eq!(
        table.value(&first(&[])),
        r"|0|0|0|0|0|f|\x|NULL|ZERO|{}|{}|NULL|NULL|NULL|NULL|NULL"
    );
    fails(table.value(&bytes[..bytes.len() - 1]), "ends too early");
}

#[test]
fn repeated_occurrences_are_merged() {
    let format = format(
        "message M { int32 n = 1; repeated int32 list = 2; P p = 3; oneof o { int32 a = 4; string b = 5; } } message P { int32 x = 1; int32 y = 2; }",
    );
    let one = write(&format, "n: 1 list: 1 p { x: 1 } a: 1");
    let two = write(&format, "n: 2 p { y: 2 } b: 'b'");
    // An item that is not packed, then an unknown field and an unknown group.
    let more = [0x10, 2, 0x30, 9, 0x3b, 8, 1, 0x3c];
    assert_eq!(
        table(format).value(&[&one[..], &two[6..], &more].concat()),
        r#"2|{1,2}|{"x": 1, "y": 2}|NULL|b"#
    );
}

#[test]
fn bad_data_is_an_error() {
    let table = table(format(
        "message M { int32 n = 1; string s = 2; E e = 3; } enum E { A = 0; }",
    ));
    fails(
        table.value(&first(&[0x0a, 0])),
        "field \"n\": the data has wire type 2",
    );
    fails(
        table.value(&first(&[8, 0x80, 0x80, 0x80, 0x80, 0x10])),
        "32 bits",
    );
    fails(table.value(&first(&[0x12, 1, 0])), "NUL");
    fails(table.value(&first(&[0])), "number of a field");
    fails(table.value(&first(&[0x3b; 100_000])), "64 levels");
    assert_eq!(table.value(&first(&[0x18, 7])), "0||7");
}

#[test]
fn proto2_has_required_fields_and_defaults() {
    let text = "message M { required int32 a = 1; optional int32 b = 2 [default = 7]; optional int32 c = 3; }";
    let table = table(protobuf_format(&registered(text), None).unwrap());
    assert_eq!(table.value(&first(&[8, 1])), "1|7|NULL");
    fails(table.value(&first(&[])), "required");
}

#[test]
fn a_message_of_another_type_is_an_error() {
    let schema = |body| registered(&format!("syntax = \"proto3\"; package p; {body}"));
    let own = schema("message A { int32 a = 1; } message B { message C { int32 c = 1; } }");
    let mut table = Table::of(protobuf_format(&own, Some("B.C")).unwrap());
    assert_eq!(table.value(&first(&[8, 5])), "NeedsSchema(1)");
    table.decoder.add_schema(1, &own).unwrap();
    assert_eq!(table.value(&framed(1, &[4, 2, 0, 8, 5])), "5");
    fails(table.value(&first(&[8, 5])), "has type p.A, not p.B.C");
    let moved = schema("message B { message C { int32 c = 1; } }");
    table.decoder.add_schema(2, &moved).unwrap();
    assert_eq!(table.value(&framed(2, &[4, 0, 0, 8, 5])), "5");
    refused(protobuf_format(&own, Some("D")), "no message \"D\"");
}

#[test]
fn another_type_at_the_same_place_in_its_file_is_an_error() {
    let mut table = Table::of(format("message Order { int32 total = 1; }"));
    assert_eq!(table.value(&first(&[8, 5])), "NeedsSchema(1)");
    let other = writer(&format("message Refund { int32 id = 1; }"));
    table.decoder.add_schema(1, &other).unwrap();
    fails(table.value(&first(&[8, 5])), "has type Refund, not Order");
}

#[test]
fn imports_come_from_references_only() {
    let schema = Registered {
        text: r#"syntax = "proto3"; import "lib/p.proto"; message M { P p = 1; }"#.into(),
        references: vec![(
            "lib/p.proto".into(),
            r#"syntax = "proto3"; message P { int32 x = 1; }"#.into(),
        )],
    };
    let table = table(protobuf_format(&schema, None).unwrap());
    assert_eq!(table.value(&first(&[0x0a, 2, 8, 3])), r#"{"x": 3}"#);
    refused(
        protobuf_format(&registered(&schema.text), None),
        "lib/p.proto",
    );
}

#[test]
fn the_options_of_confluent_need_no_import() {
    let body = r#"import "confluent/type/decimal.proto";
        message M {
          option (confluent.message_meta) = { doc: "m" rules: [{name: "r", expr: "true"}] };
          confluent.type.Decimal n = 1 [(confluent.field_meta) = { params: [{value: "12", key: "precision"}, {value: "2", key: "scale"}] }];
          int32 s = 2 [(confluent.field_meta) = { params: [{key: "connect.type", value: "int16"}] }];
          string t = 3 [(confluent.field_meta).tags = "PII"];
        } // the end"#;
    let format = format(body);
    let bytes = write(&format, r#"n { value: "\x7b" scale: 2 } s: 7"#);
    let mut table = Table::of(typed(format.clone()));
    let writer = registered(&format!("syntax = \"proto3\"; {body}"));
    table.decoder.add_schema(1, &writer).unwrap();
    assert_eq!(table.columns(), "n numeric, s int2, t text");
    assert_eq!(table.value(&bytes), "1.23|7|");
    fails(table.value(&write(&format, "s: 40000")), "out of range");
    let unknown =
        registered("message M { optional Nope a = 1 [(confluent.field_meta).doc = 'x']; }");
    refused(protobuf_format(&unknown, None), "Nope");
}

#[test]
fn schemas_that_older_nodes_cannot_compile_are_known() {
    let is_old =
        |body: &str| is_protobuf_of_level_1(&registered(&format!("syntax = 'proto3'; {body}")));
    let with_option = "message M { int32 a = 1 [(confluent.field_meta).doc = 'x']; }";
    assert!(is_old(&format!(
        "import 'confluent/meta.proto'; {with_option}"
    )));
    assert!(!is_old(with_option));
    assert!(!is_old("import 'google/type/date.proto'; message M {}"));
}

#[test]
fn the_common_types_of_google_need_no_reference() {
    let files = "calendar_period color date datetime dayofweek decimal expr fraction interval latlng localized_text money month phone_number postal_address quaternion timeofday";
    let import = |name| format!("import 'google/type/{name}.proto';");
    let imports: Vec<_> = files.split(' ').map(import).collect();
    let format = format(&format!(
        "{} message M {{ google.type.Date d = 1; google.type.TimeOfDay t = 2; google.type.Decimal n = 3; google.type.Money m = 4; google.type.DayOfWeek w = 5; }}",
        imports.concat()
    ));
    let mut table = Table::of(typed(format.clone()));
    table.decoder.add_schema(1, &writer(&format)).unwrap();
    assert_eq!(
        table.columns(),
        "d date, t time, n numeric, m jsonb, w text"
    );
    let read = |text| table.value(&write(&format, text));
    assert_eq!(
        read(
            "d { year: 2024 month: 2 day: 29 } t { hours: 23 seconds: 5 nanos: 1500 } n { value: '-2.50e1' } m { currency_code: 'EUR' units: 3 } w: FRIDAY"
        ),
        r#"2024-02-29|23:00:05.000001|-25.0|{"nanos": 0, "units": 3, "currency_code": "EUR"}|FRIDAY"#
    );
    assert_eq!(
        read("t {} n {}"),
        "NULL|00:00:00|0|NULL|DAY_OF_WEEK_UNSPECIFIED"
    );
    fails(read("d { month: 2 day: 29 }"), "lacks its year");
    fails(read("d { year: 2023 month: 2 day: 29 }"), "not valid");
    fails(read("t { hours: 24 minutes: 1 }"), "out of range");
    fails(read("n { value: 'x' }"), "invalid input syntax");
    // A table of feature level 1 may have had these files as references.
    assert_eq!(
        Table::of(format).columns(),
        "d jsonb, t jsonb, n jsonb, m jsonb, w text"
    );
}

#[test]
fn recursive_and_deep_schemas_are_refused() {
    let tree = format("message Tree { repeated Tree children = 1; }");
    let error = refused(
        layout(&decoding(None, tree, Envelope::None)),
        "recursive type \"Tree\"",
    );
    assert!(error.is_unsupported());
    let deep = format!(
        "option (o) = {}{};",
        "{ a: /* } */ ".repeat(50_000),
        "}".repeat(50_000)
    );
    refused(protobuf_format(&registered(&deep), None), "64 levels");
}
