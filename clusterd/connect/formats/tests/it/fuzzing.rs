//! Damaged messages and schemas give a row or an error: no panic, no hang, no flood of memory.

use catalog::topic::{Envelope, Format};
use formats::{Decoded, Decoder, Message, avro_format};
use fuzz::{Capped, Mutator, Unit};
use repr::Row;
use serde_json::json;

use crate::{avro, decoding, framed, protobuf, registered};

#[global_allocator]
static ALLOCATOR: Capped = Capped;

fn decodes(decoder: &Decoder, bytes: &[u8]) -> bool {
    let message = Message {
        value: Some(bytes),
        ..Message::default()
    };
    let Ok(Decoded::Append(row)) = decoder.decode(&message) else {
        return false;
    };
    Row::from_bytes(row.as_bytes()).expect("a valid row");
    true
}

#[test]
fn damaged_messages() {
    let (schema, bytes) = avro::sample();
    let nulls = avro::record("r", &[("a", json!({"type": "array", "items": ["null"]}))]);
    for (format, sample) in [
        (avro::format(&schema, false), bytes),
        (avro::format(&nulls, false), vec![4, 0, 0, 0]),
        protobuf::sample(),
    ] {
        let decoding = decoding(None, format, Envelope::None);
        let mut decoder = Decoder::new(&decoding).unwrap();
        if let Format::Protobuf { .. } = decoding.value {
            let writer = protobuf::writer(&decoding.value);
            decoder.add_schema(1, &writer).unwrap();
        }
        fuzz::run(Mutator::new(Unit::Byte, [sample]), 1500, move |input| {
            decodes(&decoder, input)
        });
    }
}

#[test]
fn damaged_avro_schemas() {
    let (schema, bytes) = avro::sample();
    let reader = decoding(None, avro::format(&schema, true), Envelope::None);
    let bytes = framed(1, &bytes);
    let mutator = Mutator::new(Unit::Token, [schema.to_string()]);
    fuzz::run(mutator, 1000, move |input| {
        let schema = registered(&String::from_utf8_lossy(input));
        let mut decoder = Decoder::new(&reader).unwrap();
        let is_added = decoder.add_schema(1, &schema).is_ok();
        assert!(!decodes(&decoder, &bytes) || is_added);
        avro_format(&schema, true).is_ok()
    });
}
