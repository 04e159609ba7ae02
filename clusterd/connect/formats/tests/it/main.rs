//! Tests of the formats through their public API.

mod arbitrary;
mod avro;
mod converters;
mod debezium;
mod encoding;
mod envelopes;
mod fuzzing;
mod protobuf;

use std::fmt::Debug;

use catalog::topic::{Decoding, Envelope, Format};
use formats::{Decoded, Decoder, Error, Message, Registered, layout};
use repr::format::to_text;
use repr::{FormatCtx, Row, SqlType};

/// A decoder whose answers are text.
struct Table {
    decoding: Decoding,
    decoder: Decoder,
}

impl Table {
    fn new(decoding: Decoding) -> Table {
        let decoder = Decoder::new(&decoding).unwrap();
        Table { decoding, decoder }
    }

    fn of(value: Format) -> Table {
        Table::new(decoding(None, value, Envelope::None))
    }

    /// Columns that are NOT NULL end with `!`.
    fn columns(&self) -> String {
        let columns = layout(&self.decoding).unwrap().columns;
        let columns = columns.iter().map(|column| {
            let mark = if column.nullable { "" } else { "!" };
            format!("{} {}{mark}", column.name, column.ty.typname())
        });
        columns.collect::<Vec<_>>().join(", ")
    }

    fn value(&self, value: &[u8]) -> String {
        self.pair(None, Some(value))
    }

    fn pair(&self, key: Option<&[u8]>, value: Option<&[u8]>) -> String {
        self.message(&Message {
            key,
            value,
            ..Message::default()
        })
    }

    fn message(&self, message: &Message<'_>) -> String {
        let layout = layout(&self.decoding).unwrap();
        let types: Vec<_> = layout.columns.into_iter().map(|one| one.ty).collect();
        let key_types: Vec<_> = layout.key.iter().map(|at| types[*at].clone()).collect();
        match self.decoder.decode(message) {
            Ok(Decoded::Append(row)) => text(&row, &types),
            Ok(Decoded::Put { key, row }) => {
                format!("{} => {}", text(&key, &key_types), text(&row, &types))
            }
            Ok(Decoded::Delete { key }) => format!("delete {}", text(&key, &key_types)),
            Ok(other) => format!("{other:?}"),
            Err(error) => format!("error: {error}"),
        }
    }
}

fn text(row: &Row, types: &[SqlType]) -> String {
    assert_eq!(row.arity(), types.len());
    let datums = row.iter().zip(types).map(|(datum, ty)| {
        if datum.is_null() {
            "NULL".to_owned()
        } else {
            to_text(ty, datum, &FormatCtx::default())
        }
    });
    datums.collect::<Vec<_>>().join("|")
}

fn decoding(key: Option<Format>, value: Format, envelope: Envelope) -> Decoding {
    Decoding {
        key,
        value,
        envelope,
        included: Vec::new(),
    }
}

fn registered(text: &str) -> Registered {
    Registered {
        text: text.to_owned(),
        references: Vec::new(),
    }
}

fn framed(id: u32, body: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), body].concat()
}

#[track_caller]
fn fails(answer: String, part: &str) {
    assert!(
        answer.starts_with("error: ") && answer.contains(part),
        "{answer}"
    );
}

#[track_caller]
fn refused<T: Debug>(result: Result<T, Error>, part: &str) -> Error {
    let error = result.unwrap_err();
    assert!(error.to_string().contains(part), "{error}");
    error
}

#[test]
fn coders_can_be_shared_between_threads() {
    fn shared<T: Send + Sync>() {}
    shared::<(Decoder, formats::Encoder, Error)>();
}
