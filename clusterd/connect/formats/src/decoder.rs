//! Makes a row, or a change of one, from a message.

use catalog::topic::{Decoding, Included};
use repr::{Datum, Row, RowArena, SqlType};

use crate::error::excerpt;
use crate::layout::{ColumnSources, Key};
use crate::part::Read;
use crate::value::{self, Value};
use crate::{Error, Registered};

/// A message of a topic.
#[derive(Clone, Copy, Debug, Default)]
pub struct Message<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub partition: i32,
    pub offset: i64,
    /// Since the Unix epoch.
    pub timestamp_ms: Option<i64>,
    pub headers: &'a [(&'a str, Option<&'a [u8]>)],
}

/// The effect of a message on its table. Keys are canonical ([`Datum::key_canonical`]) and in the
/// order of [`crate::Layout::key`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decoded {
    /// One more row.
    Append(Row),
    /// The new row of a key.
    Put { key: Row, row: Row },
    /// The key has no row any more.
    Delete { key: Row },
    /// The table does not change. No present format has such messages.
    Nothing,
    /// Call [`Decoder::add_schema`] with this id, then decode the message again.
    NeedsSchema(u32),
}

/// Reads the messages of one table.
pub struct Decoder(ColumnSources);

impl Decoder {
    /// # Errors
    /// As [`crate::layout()`].
    pub fn new(decoding: &Decoding) -> Result<Decoder, Error> {
        ColumnSources::new(decoding).map(Decoder)
    }

    /// Learns the schema that [`Decoded::NeedsSchema`] has asked for. If it does not fit the table,
    /// the messages that use it fail.
    ///
    /// # Errors
    /// If it is not a valid schema.
    pub fn add_schema(&mut self, id: u32, schema: &Registered) -> Result<(), Error> {
        let ColumnSources { key, value, .. } = &mut self.0;
        let as_key = key.as_mut().and_then(|key| key.part.add_schema(id, schema));
        match (value.add_schema(id, schema), as_key) {
            (Some(Ok(())), _) | (_, Some(Ok(()))) | (None, None) => Ok(()),
            (Some(Err(error)), _) | (_, Some(Err(error))) => {
                Err(error.within(format_args!("schema {id}")))
            }
        }
    }

    /// # Errors
    /// If the message does not have the table's format, or a value in it has no place in its
    /// column.
    pub fn decode(&self, message: &Message<'_>) -> Result<Decoded, Error> {
        let ColumnSources {
            layout,
            key,
            value,
            value_at,
            metadata,
        } = &self.0;
        let arena = RowArena::new();
        // The value comes first: a truncate event has no key, and should be called by its name.
        let fields = value.read(message.value, &arena);
        let fields = match fields.map_err(|error| error.within("cannot decode the value"))? {
            Read::Found(fields) => fields,
            Read::NeedsSchema(id) => return Ok(Decoded::NeedsSchema(id)),
        };
        let mut row = vec![Datum::Null; layout.columns.len()];
        if let Some(fields) = &fields {
            row[*value_at..][..fields.len()].copy_from_slice(fields);
        }
        if let Some(key) = key {
            let datums = match self.read_key(key, message.key, &arena)? {
                Read::Found(datums) => datums,
                Read::NeedsSchema(id) => return Ok(Decoded::NeedsSchema(id)),
            };
            for (&at, datum) in key.columns.iter().zip(datums) {
                if at >= *value_at && fields.is_some() && row[at] != datum {
                    return Err(differs(&layout.columns[at].name));
                }
                row[at] = datum;
            }
        }
        let canonical = |&at: &usize| row[at].key_canonical(&layout.columns[at].ty, &arena);
        let key = Row::pack(layout.key.iter().map(canonical));
        if fields.is_none() && !layout.key.is_empty() {
            return Ok(Decoded::Delete { key });
        }
        let metadata_at = row.len() - metadata.len();
        for (datum, what) in row[metadata_at..].iter_mut().zip(metadata) {
            *datum = read_metadata(what, message, &arena)?;
        }
        let row = Row::pack_slice(&row);
        Ok(if layout.key.is_empty() {
            Decoded::Append(row)
        } else {
            Decoded::Put { key, row }
        })
    }

    /// A datum for each column of the key, or none at all if it may be absent and is.
    fn read_key<'a>(
        &self,
        key: &'a Key,
        bytes: Option<&'a [u8]>,
        arena: &'a RowArena,
    ) -> Result<Read<Vec<Datum<'a>>>, Error> {
        let is_primary = !self.0.layout.key.is_empty();
        let fields = key.part.read(bytes, arena);
        let fields = match fields.map_err(|error| error.within("cannot decode the key"))? {
            Read::Found(Some(fields)) => fields,
            Read::Found(None) if is_primary => return Err(null_key("the message has no key")),
            Read::Found(None) => Vec::new(),
            Read::NeedsSchema(id) => return Ok(Read::NeedsSchema(id)),
        };
        let named = || key.part.shape.columns.iter().zip(&fields);
        if is_primary && let Some((column, _)) = named().find(|(_, datum)| datum.is_null()) {
            return Err(if key.part.shape.is_record {
                null_key(&format!("field \"{}\" of the key is null", column.name))
            } else {
                null_key("the key is null")
            });
        }
        if !key.is_bundled || fields.is_empty() {
            return Ok(Read::Found(fields));
        }
        let members = named().map(|(column, datum)| (column.name.as_str(), tree(*datum)));
        let bundle = Value::Object(members.collect()).to_jsonb(arena)?;
        Ok(Read::Found(vec![bundle]))
    }
}

fn tree(datum: Datum<'_>) -> Value<'_> {
    match datum {
        Datum::Array(items) => Value::List(items.iter().map(Value::Scalar).collect()),
        scalar => Value::Scalar(scalar),
    }
}

fn null_key(message: &str) -> Error {
    Error::new(message)
        .with_hint("UPSERT and DEBEZIUM need a key without nulls. ENVELOPE NONE reads any message.")
}

fn differs(column: &str) -> Error {
    Error::new(format!(
        "field \"{column}\" differs between the key and the value"
    ))
    .with_hint("INCLUDE KEY AS name gives the key a column of its own.")
}

fn read_metadata<'a>(
    what: &Included,
    message: &Message<'a>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, Error> {
    match what {
        Included::Key => unreachable!("the key is no metadata"),
        Included::Partition => Ok(Datum::Int32(message.partition)),
        Included::Offset => Ok(Datum::Int64(message.offset)),
        Included::Timestamp => match message.timestamp_ms {
            Some(ms) => value::timestamp(i128::from(ms) * 1000),
            None => Ok(Datum::Null),
        },
        Included::Headers => {
            let headers = message.headers.iter().map(header);
            Value::List(headers.collect::<Result<_, _>>()?).into_datum(&SqlType::Jsonb, arena)
        }
        Included::Header { name, is_bytes } => {
            let last = message.headers.iter().rfind(|(other, _)| other == name);
            match last.and_then(|(_, bytes)| *bytes) {
                None => Ok(Datum::Null),
                Some(bytes) if *is_bytes => Ok(Datum::Bytes(bytes)),
                Some(bytes) => value::text(bytes).map(Datum::String).map_err(|error| {
                    error
                        .within(format_args!("header \"{}\"", excerpt(name)))
                        .with_hint("INCLUDE HEADER ... BYTES reads it as bytea.")
                }),
            }
        }
    }
}

/// `{"key": ..., "value": ...}`, or `{"key": ..., "bytes": "\\x..."}` if the value is no text.
/// Names may repeat, so headers are not one object.
fn header<'a>(&(name, bytes): &(&'a str, Option<&'a [u8]>)) -> Result<Value<'a>, Error> {
    let name = value::text(name.as_bytes()).map_err(|error| error.within("a header's name"))?;
    let (label, datum) = match bytes.map(|bytes| (bytes, value::text(bytes))) {
        None => ("value", Datum::Null),
        Some((_, Ok(text))) => ("value", Datum::String(text)),
        Some((bytes, Err(_))) => ("bytes", Datum::Bytes(bytes)),
    };
    Ok(Value::Object(vec![
        ("key", Value::Scalar(Datum::String(name))),
        (label, Value::Scalar(datum)),
    ]))
}
