//! What Debezium has sent for real tables, in each format.

use std::collections::BTreeSet;

use catalog::topic::{Envelope, Format};
use formats::{Decoded, Message, avro_format, protobuf_format, typed};
use fuzz::{Mutator, Unit};
use serde_json::{Value as Json, json};

use crate::{Table, converters, decoding, fails, framed, registered};

const RECORDED: &str = include_str!("../data/debezium.jsonl");

#[derive(Clone, Copy, Debug, PartialEq)]
enum Converter {
    Json,
    Avro,
    Protobuf,
    /// With the names of logical types.
    NamedProtobuf,
}

use Converter::{Avro, NamedProtobuf, Protobuf};

const ALL: [Converter; 4] = [Converter::Json, Avro, Protobuf, NamedProtobuf];

impl Converter {
    fn schema(self, part: &Json) -> String {
        let schema = &part["schema"];
        match self {
            Converter::Json => String::new(),
            Avro => converters::avro_schema(schema, &mut BTreeSet::new()).to_string(),
            Protobuf | NamedProtobuf => converters::protobuf_schema(schema, self == NamedProtobuf),
        }
    }

    fn format(self, part: &Json) -> Format {
        let schema = registered(&self.schema(part));
        match self {
            Converter::Json => Format::Json,
            Avro => avro_format(&schema, true).unwrap(),
            Protobuf | NamedProtobuf => protobuf_format(&schema, None).unwrap(),
        }
    }

    fn write(self, id: u32, part: &Json) -> Vec<u8> {
        let (schema, payload) = (&part["schema"], &part["payload"]);
        match self {
            Converter::Json => part.to_string().into_bytes(),
            Avro => framed(id, &converters::avro(schema, payload)),
            Protobuf | NamedProtobuf => framed(
                id,
                &[vec![0], converters::protobuf(schema, payload)].concat(),
            ),
        }
    }
}

/// The keys and values of a topic, each with its schema.
fn recorded(topic: &str) -> Vec<[Json; 2]> {
    let (mut all, mut schemas) = (vec![], [Json::Null, Json::Null]);
    for line in RECORDED
        .lines()
        .filter(|line| line.contains(&format!("\"topic\":\"{topic}\"")))
    {
        let mut message: Json = serde_json::from_str(line).unwrap();
        let mut parts = ["key", "value"].map(|part| message[part].take());
        for (part, schema) in parts.iter_mut().zip(&mut schemas) {
            match part.get("schema") {
                Some(own) => *schema = own.clone(),
                None if part.is_null() => {}
                None => part["schema"] = schema.clone(),
            }
        }
        all.push(parts);
    }
    assert!(!all.is_empty(), "{topic}");
    all
}

/// The columns of a table that was created for the first message, and then a line for each message.
fn decode(
    messages: &[[Json; 2]],
    converter: Converter,
    envelope: Envelope,
    for_level: fn(Format) -> Format,
) -> Vec<String> {
    let [key, value] = messages[0]
        .each_ref()
        .map(|part| for_level(converter.format(part)));
    let mut table = Table::new(decoding(Some(key), value, envelope));
    let mut lines = vec![table.columns()];
    for [key, value] in messages {
        let [key, value] = [(1, key), (2, value)].map(|(id, part)| {
            let part = Some(part).filter(|part| !part.is_null())?;
            let schema = registered(&converter.schema(part));
            table.decoder.add_schema(id, &schema).unwrap();
            Some(converter.write(id, part))
        });
        lines.push(table.pair(key.as_deref(), value.as_deref()));
    }
    lines
}

fn read(topic: &str, converter: Converter) -> Vec<String> {
    decode(&recorded(topic), converter, Envelope::Debezium, typed)
}

fn read_at_level_1(topic: &str, converter: Converter) -> Vec<String> {
    decode(&recorded(topic), converter, Envelope::Debezium, |format| {
        format
    })
}

#[test]
fn decimals_are_numbers() {
    for converter in [Avro, Protobuf, NamedProtobuf] {
        assert_eq!(
            read("pg.public.nums", converter),
            [
                "id int4!, n numeric, mo numeric",
                "1 => 1|12.345|3.50",
                "2 => 2|100|0.00",
                "3 => 3|0.00000000000000000001|1.00"
            ]
        );
        let keyed = read("pg.public.numkey", converter);
        assert_eq!(keyed[..2], ["id numeric!, v text", "1 => 1|a"]);
    }
    assert_eq!(
        read("pg.public.nums", Converter::Json)[1],
        r#"{"id": 1} => {"id": 1}|{"n": 12.345, "id": 1, "mo": 3.50}"#
    );
}

#[test]
fn times_have_the_types_of_their_columns() {
    for converter in [Avro, NamedProtobuf] {
        assert_eq!(
            read("pg.public.times", converter),
            [
                "id int4!, dt date, tm time, tm3 time, ts timestamp, ts3 timestamp, tz timestamptz, iv interval, ttz text",
                "1 => 1|2024-02-29|12:34:56.789012|12:34:56.789|2024-02-29 12:34:56.789012|2024-02-29 12:34:56.789|2024-02-29 10:34:56.789012+00|26:00:00|10:00:00Z",
                "2 => 2|0001-01-01|24:00:00|00:00:00|0001-01-01 00:00:00|1969-12-31 23:59:59.999|1500-01-01 00:00:00+00|-8766:00:00|12:00:00Z",
                "3 => 3|1500-03-01|00:00:00|23:59:59.999|1500-03-01 01:02:03.4|9999-12-31 23:59:59.999|9999-12-31 23:59:59+00|00:00:00|12:00:00Z",
            ]
        );
        assert_eq!(
            read("my.dz.dur", converter),
            [
                "id int4!, tm interval",
                "1 => 1|01:00:00",
                "2 => 2|25:00:00",
                "3 => 3|-01:00:00"
            ]
        );
        let mysql = read("my.dz.dflt", converter);
        assert!(mysql[0].contains("created timestamptz"), "{mysql:?}");
        assert_eq!(
            mysql[1],
            "1 => 1|2026-12-26 06:34:38+00|1.50|2020-01-01|NULL|new"
        );
    }
    assert_eq!(
        read("pg.public.times", Converter::Json)[1],
        r#"{"id": 1} => {"id": 1}|{"dt": "2024-02-29", "id": 1, "iv": "26:00:00", "tm": "12:34:56.789012", "ts": "2024-02-29 12:34:56.789012", "tz": "2024-02-29 10:34:56.789012+00", "tm3": "12:34:56.789", "ts3": "2024-02-29 12:34:56.789", "ttz": "10:00:00Z"}"#
    );
    assert!(read("my.dz.dur", Converter::Json)[2].ends_with(r#""tm": "25:00:00"}"#));
}

#[test]
fn a_time_of_mysql_has_one_type_in_key_and_value() {
    let mut messages = recorded("my.dz.dur");
    for [key, value] in &mut messages {
        key["schema"]["fields"] = json!([value["schema"]["fields"][1]["fields"][1]]);
        key["payload"] = json!({"tm": value["payload"]["after"]["tm"]});
    }
    let lines = decode(&messages, Avro, Envelope::Debezium, typed);
    assert_eq!(
        [&lines[0], &lines[2]],
        ["id int4!, tm interval!", "1 day 01:00:00 => 2|25:00:00"]
    );
}

#[test]
fn infinite_dates_and_timestamps_stay_infinite() {
    for table in ["infd", "infts", "infts3", "inftz"] {
        let topic = format!("pg.public.{table}");
        for lines in [
            read(&topic, Avro),
            read(&topic, NamedProtobuf),
            read_at_level_1(&topic, Avro),
        ] {
            assert_eq!(
                lines[1..],
                ["1 => 1|infinity", "2 => 2|-infinity"],
                "{table}"
            );
        }
        let json = read(&topic, Converter::Json);
        assert!(
            json[1].contains("\"infinity\"") && json[2].contains("\"-infinity\""),
            "{json:?}"
        );
    }
}

#[test]
fn other_columns_have_their_values() {
    assert_eq!(
        read("pg.public.plain", Avro)[..2],
        [
            "id int4!, b bool, s int2, l int8, r float4, d float8, n numeric, t text, v text, by bytea, u uuid, j jsonb, m text, ia _int4, ta _text, dflt int4, dtxt text",
            r#"1 => 1|t|1|1|1.5|2.5|-12.34|é|v|\x00ff|f2482b9b-e33e-467b-bd6f-ffd1da0c4823|{"a": [1, 2.50]}|ok|{1,NULL}|{a,NULL}|7|x"#
        ]
    );
    let json = &read("pg.public.plain", Converter::Json)[1];
    for member in [
        r#""n": -12.34"#,
        r#""by": "\\x00ff""#,
        r#""j": {"a": [1, 2.50]}"#,
        r#""ia": [1, null]"#,
    ] {
        assert!(json.contains(member), "{json}");
    }
    for topic in [
        "pg.public.plain",
        "pg.public.pk",
        "pg.public.tskey",
        "my.dz.plain",
    ] {
        for lines in ALL.map(|converter| read(topic, converter)) {
            assert!(
                !lines.iter().any(|line| line.starts_with("error")),
                "{lines:?}"
            );
        }
    }
}

#[test]
fn times_as_text_may_have_any_year() {
    for (name, sent, wanted) in [
        (
            "ZonedTimestamp",
            "+10000-01-01T00:00:00Z",
            "10000-01-01 00:00:00+00",
        ),
        (
            "ZonedTimestamp",
            "0000-02-29T12:00:00.5Z",
            "0001-02-29 12:00:00.5+00 BC",
        ),
        (
            "ZonedTimestamp",
            "-0043-03-15T12:00:00+01:00",
            "0044-03-15 11:00:00+00 BC",
        ),
        (
            "IsoTimestamp",
            "2024-02-29T12:34:56.789Z",
            "2024-02-29 12:34:56.789",
        ),
        ("IsoDate", "2024-02-29Z", "2024-02-29"),
        ("IsoTime", "12:34:56.789Z", "12:34:56.789"),
        (
            "Interval",
            "P1Y2M-3DT4H5M6.78S",
            "1 year 2 mons -3 days +04:05:06.78",
        ),
    ] {
        let schema = json!({"type": "string", "connect.name": format!("io.debezium.time.{name}")});
        let table = Table::of(typed(crate::avro::format(&schema, false)));
        let write = |text| converters::avro(&schema, &json!(text));
        assert_eq!(table.value(&write(sent)), wanted);
        fails(table.value(&write("soon")), "invalid input syntax");
        fails(
            table.value(&write("__debezium_unavailable_value")),
            "placeholder",
        );
    }
}

#[test]
fn a_decimal_of_kafka_connect_may_have_any_scale() {
    for (parameters, wanted) in [
        (json!({"scale": "2"}), "1.23"),
        (
            json!({"scale": "-2", "connect.decimal.precision": "3"}),
            "12300",
        ),
        (
            json!({"scale": "5", "connect.decimal.precision": "3"}),
            "0.00123",
        ),
    ] {
        let name = "org.apache.kafka.connect.data.Decimal";
        let schema =
            json!({"type": "bytes", "connect.name": name, "connect.parameters": parameters});
        let table = Table::of(typed(crate::avro::format(&schema, false)));
        assert_eq!(table.value(&[2, 123]), wanted);
    }
}

#[test]
fn placeholders_are_never_stored() {
    for suffix in ["", "j", "b", "ia", "ta", "ua", "ja", "da"] {
        let topic = format!("pg.public.toast{suffix}");
        let mut unwrapped = recorded(&topic);
        for [_, value] in &mut unwrapped {
            *value = json!({"schema": value["schema"]["fields"][1], "payload": value["payload"]["after"]});
        }
        for converter in ALL {
            let upsert = decode(&unwrapped, converter, Envelope::Upsert, typed);
            for mut lines in [
                read(&topic, converter),
                read_at_level_1(&topic, converter),
                upsert,
            ] {
                fails(
                    lines.remove(1),
                    "field \"t\": Debezium has sent a placeholder",
                );
            }
        }
    }
}

/// Protobuf's numbers move up when a column is dropped.
#[test]
fn columns_are_found_by_name() {
    for converter in [Avro, Protobuf] {
        assert_eq!(
            read("pg.public.evolve", converter)[1..],
            [
                "1 => 1|1|a|1.50",
                "2 => 2|2|b|2.50",
                "3 => 3|3|NULL|3.50",
                "4 => 4|4|NULL|4.50"
            ]
        );
        let mut messages = recorded("pg.public.evolve");
        for row in [0, 1] {
            messages[1][1]["schema"]["fields"][row]["fields"][2]["type"] = json!("double");
        }
        messages[1][1]["payload"]["after"]["b"] = json!(1.5);
        let mut lines = decode(&messages, converter, Envelope::Debezium, typed);
        fails(
            lines.remove(2),
            "field \"b\": double cannot be read as string",
        );
    }
}

#[test]
fn zeros_that_a_scale_adds_count_against_the_limit_on_memory() {
    let name = "org.apache.kafka.connect.data.Decimal";
    let item =
        json!({"type": "bytes", "connect.name": name, "connect.parameters": {"scale": "-1000"}});
    let schema = json!({"type": "array", "items": item});
    let table = Table::of(typed(crate::avro::format(&schema, false)));
    let zeros = converters::avro(&schema, &json!(vec!["AA=="; 70_000]));
    fails(table.value(&zeros), "more than 64 MiB");
}

#[test]
fn damaged_events_give_a_row_or_an_error() {
    for topic in ["pg.public.nums", "pg.public.times"] {
        let [key, value] = &recorded(topic)[0];
        for converter in [Converter::Json, Avro, NamedProtobuf] {
            let [of_key, of_value] = [key, value].map(|part| typed(converter.format(part)));
            let mut decoder =
                Table::new(decoding(Some(of_key), of_value, Envelope::Debezium)).decoder;
            for (id, part) in [(1, key), (2, value)] {
                decoder
                    .add_schema(id, &registered(&converter.schema(part)))
                    .unwrap();
            }
            let key = converter.write(1, key);
            let mutator = Mutator::new(Unit::Byte, [converter.write(2, value)]);
            fuzz::run(mutator, 500, move |input| {
                let message = Message {
                    key: Some(&key),
                    value: Some(input),
                    ..Message::default()
                };
                matches!(decoder.decode(&message), Ok(Decoded::Put { .. }))
            });
        }
    }
}

#[test]
fn tables_of_level_1_keep_their_columns_and_values() {
    assert_eq!(
        read_at_level_1("pg.public.nums", Avro)[..2],
        [
            "id int4!, n jsonb, mo numeric",
            r#"1 => 1|{"scale": 3, "value": "\\x3039"}|3.50"#
        ]
    );
    assert_eq!(
        read_at_level_1("pg.public.nums", Protobuf)[0],
        "id int4!, n jsonb, mo numeric"
    );
    assert_eq!(
        read_at_level_1("pg.public.nums", Converter::Json)[1],
        r#"{"id": 1} => {"id": 1}|{"n": {"scale": 3, "value": "MDk="}, "id": 1, "mo": "AV4="}"#
    );
    let times = read_at_level_1("pg.public.times", Avro);
    assert!(
        times[0].ends_with("tz text, iv int8, ttz text"),
        "{times:?}"
    );
    assert!(
        times[1].ends_with("|2024-02-29T10:34:56.789012Z|93600000000|10:00:00Z"),
        "{times:?}"
    );
    assert!(read_at_level_1("pg.public.plain", Avro)[0].contains("s int4"));
    let mut mysql = read_at_level_1("my.dz.dur", Avro);
    assert_eq!(mysql[..2], ["id int4!, tm time", "1 => 1|01:00:00"]);
    fails(mysql.remove(2), "a time is out of range");
}
