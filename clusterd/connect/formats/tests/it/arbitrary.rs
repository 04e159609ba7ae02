//! Arbitrary input, with a fixed seed.

use catalog::topic::{Envelope, Format, SinkFormat};
use formats::{Decoded, Decoder, Message, avro_format, layout, protobuf_format};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use repr::{Datum, Row, SqlType};

use crate::{avro, decoding, encoding, envelopes, framed, protobuf, registered};

fn check<S: Strategy>(cases: u32, strategy: S, test: impl Fn(S::Value)) {
    let mut runner = TestRunner::new(Config {
        cases,
        rng_seed: RngSeed::Fixed(16),
        failure_persistence: None,
        ..Config::default()
    });
    let outcome = runner.run(&strategy, |input| {
        test(input);
        Ok(())
    });
    outcome.unwrap();
}

/// Valid bytes with some changed, which get further than noise does.
fn damaged(valid: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    vec((any::<Index>(), any::<u8>()), 1..4).prop_map(move |changes| {
        let mut bytes = valid.clone();
        for (at, byte) in changes {
            *at.get_mut(&mut bytes) = byte;
        }
        bytes
    })
}

fn value(bytes: &[u8]) -> Message<'_> {
    Message {
        value: Some(bytes),
        ..Message::default()
    }
}

#[test]
fn any_bytes_give_a_valid_row_or_an_error() {
    let (schema, avro_bytes) = avro::sample();
    for (format, valid) in [
        (avro::format(&schema, false), avro_bytes),
        protobuf::sample(),
        (Format::Json, r#"{"a": [1.5e3, "\u00e9", null]}"#.into()),
        (envelopes::csv(&["a", "b"]), r#""é""x",y"#.into()),
        (Format::Text, b"text".to_vec()),
    ] {
        let decoding = decoding(None, format, Envelope::None);
        let mut decoder = Decoder::new(&decoding).unwrap();
        if let Format::Protobuf { .. } = decoding.value {
            let writer = protobuf::writer(&decoding.value);
            decoder.add_schema(1, &writer).unwrap();
        }
        let decoded = decoder.decode(&value(&valid));
        assert!(matches!(decoded, Ok(Decoded::Append(_))), "{decoded:?}");
        let arity = layout(&decoding).unwrap().columns.len();
        check(
            4000,
            prop_oneof![1 => vec(any::<u8>(), 0..40), 4 => damaged(valid)],
            |bytes| {
                if let Ok(Decoded::Append(row)) = decoder.decode(&value(&bytes)) {
                    assert_eq!(Row::from_bytes(row.as_bytes()).unwrap().arity(), arity);
                }
            },
        );
    }
}

#[test]
fn damaged_schemas_cause_no_panic() {
    let (schema, bytes) = avro::sample();
    let whole = decoding(None, avro::format(&schema, true), Envelope::None);
    let bytes = framed(1, &bytes);
    check(1000, damaged(schema.to_string().into_bytes()), |text| {
        let schema = registered(&String::from_utf8_lossy(&text));
        let mut decoder = Decoder::new(&whole).unwrap();
        let is_added = decoder.add_schema(1, &schema).is_ok();
        assert!(decoder.decode(&value(&bytes)).is_err() || is_added);
        assert!(avro_format(&schema, true).is_err() || is_added);
    });
    let text = r#"syntax = "proto3"; message M { map<int32, E> m = 1; oneof o { string s = 2; } } enum E { A = 0; }"#;
    check(1000, damaged(text.into()), |text| {
        if let Ok(format) = protobuf_format(&registered(&String::from_utf8_lossy(&text)), None) {
            Decoder::new(&decoding(None, format, Envelope::None)).unwrap();
        }
    });
}

#[test]
fn rows_come_back_from_avro() {
    let columns = [
        ("k", SqlType::Text),
        ("n", SqlType::Int64),
        ("f", SqlType::Float64),
        ("y", SqlType::Bytea),
    ];
    let encoder = encoding::encoder(&columns, &[0], SinkFormat::Avro, Envelope::Debezium);
    let table = encoding::reader(&encoder, Envelope::Debezium);
    check(
        1000,
        (
            "[^\0]{0,8}",
            any::<Option<i64>>(),
            any::<f64>(),
            vec(any::<u8>(), 0..200),
        ),
        |(k, n, f, y)| {
            let n = n.map_or(Datum::Null, Datum::Int64);
            let row = Row::pack([Datum::String(&k), n, Datum::Float64(f), Datum::Bytes(&y)]);
            let key = Row::pack([Datum::String(&k)]);
            let put = Decoded::Put {
                key: key.clone(),
                row: row.clone(),
            };
            for (diff, expected) in [(1, put), (-1, Decoded::Delete { key })] {
                let record = encoder.encode(vec![(row.clone(), diff)]).unwrap().remove(0);
                let message = Message {
                    key: record.key.as_deref(),
                    ..value(record.value.as_ref().unwrap())
                };
                assert_eq!(table.decoder.decode(&message).unwrap(), expected);
            }
        },
    );
}
