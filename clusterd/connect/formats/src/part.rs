//! Reads one part of messages, their keys or their values, in any format.

use catalog::Column;
use catalog::topic::Format;
use repr::{Datum, RowArena, SqlType};

use crate::logical::LogicalTypeSet;
use crate::value::{self, Value};
use crate::{Error, Registered, avro, csv, debezium, protobuf};

/// Which part of a message is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Plain,
    /// Such as the row of an event that Debezium has unwrapped.
    UpsertValue,
    DebeziumKey,
    DebeziumValue,
}

/// The same format for a new table from feature level 2 on: it knows all logical types.
pub fn typed(format: Format) -> Format {
    match format {
        Format::Json => Format::TypedJson,
        Format::Avro { schema, is_framed } => Format::TypedAvro { schema, is_framed },
        Format::Protobuf {
            descriptors,
            message,
            is_framed,
        } => Format::TypedProtobuf {
            descriptors,
            message,
            is_framed,
        },
        Format::Bytes
        | Format::Text
        | Format::Csv { .. }
        | Format::TypedJson
        | Format::TypedAvro { .. }
        | Format::TypedProtobuf { .. } => format,
    }
}

/// Whether values are events of a database whose times are durations. Keys need to know it too, but
/// do not tell.
pub(crate) fn has_long_times(value: &Format, role: Role) -> bool {
    role == Role::DebeziumValue
        && match value {
            Format::TypedAvro { schema, .. } => avro::has_long_times(schema),
            Format::TypedProtobuf {
                descriptors,
                message,
                ..
            } => protobuf::has_long_times(descriptors, message),
            Format::Bytes
            | Format::Text
            | Format::Json
            | Format::Csv { .. }
            | Format::Avro { .. }
            | Format::Protobuf { .. }
            | Format::TypedJson => false,
        }
}

/// The columns that a part gives.
pub(crate) struct Shape {
    pub columns: Vec<Column>,
    /// Whether the columns are the named fields of a record. If not, there is one column.
    pub is_record: bool,
}

impl Shape {
    pub fn single(name: &str, ty: SqlType, nullable: bool) -> Shape {
        Shape {
            columns: vec![column(name, ty, nullable)],
            is_record: false,
        }
    }

    pub fn record(columns: Vec<Column>) -> Shape {
        Shape {
            columns,
            is_record: true,
        }
    }
}

pub(crate) fn column(name: &str, ty: SqlType, nullable: bool) -> Column {
    Column {
        name: name.to_owned(),
        ty,
        nullable,
    }
}

/// A decoded value, or the id of the schema that is needed to decode it.
pub(crate) enum Read<T> {
    Found(T),
    NeedsSchema(u32),
}

pub(crate) struct Part {
    pub shape: Shape,
    reader: Reader,
    role: Role,
    typing: LogicalTypeSet,
}

enum Reader {
    Bytes,
    Text,
    Json,
    Csv { delimiter: u8 },
    Avro(avro::Reader),
    Protobuf(protobuf::Reader),
}

impl Part {
    pub fn new(format: &Format, role: Role, has_long_times: bool) -> Result<Part, Error> {
        let typing = match format {
            Format::Bytes
            | Format::Text
            | Format::Json
            | Format::Csv { .. }
            | Format::Avro { .. }
            | Format::Protobuf { .. } => LogicalTypeSet::Basic,
            Format::TypedAvro { .. } | Format::TypedProtobuf { .. } if has_long_times => {
                LogicalTypeSet::FullWithLongTimes
            }
            Format::TypedJson | Format::TypedAvro { .. } | Format::TypedProtobuf { .. } => {
                LogicalTypeSet::Full
            }
        };
        let is_event = role == Role::DebeziumValue;
        let (reader, shape) = match format {
            Format::Bytes | Format::Text | Format::Csv { .. } if is_event => {
                return Err(Error::new(
                    "ENVELOPE DEBEZIUM needs values in AVRO, PROTOBUF or JSON",
                ));
            }
            Format::Bytes => (Reader::Bytes, Shape::single("data", SqlType::Bytea, false)),
            Format::Text => (Reader::Text, Shape::single("text", SqlType::Text, false)),
            Format::Json | Format::TypedJson => {
                (Reader::Json, Shape::single("data", SqlType::Jsonb, false))
            }
            &Format::Csv {
                ref columns,
                delimiter,
            } => {
                csv::check_delimiter(delimiter)?;
                if columns.is_empty() {
                    return Err(Error::new("FORMAT CSV needs at least one column"));
                }
                let columns = columns
                    .iter()
                    .map(|name| column(name, SqlType::Text, false));
                (Reader::Csv { delimiter }, Shape::record(columns.collect()))
            }
            Format::Avro { schema, is_framed } | Format::TypedAvro { schema, is_framed } => {
                let (reader, shape) = avro::Reader::new(schema, *is_framed, is_event, typing)?;
                (Reader::Avro(reader), shape)
            }
            Format::Protobuf {
                descriptors,
                message,
                is_framed,
            }
            | Format::TypedProtobuf {
                descriptors,
                message,
                is_framed,
            } => {
                let (reader, shape) =
                    protobuf::Reader::new(descriptors, message, *is_framed, role, typing)?;
                (Reader::Protobuf(reader), shape)
            }
        };
        Ok(Part {
            shape,
            reader,
            role,
            typing,
        })
    }

    /// Learns a writer's schema. `None`: this part has no use for schemas.
    pub fn add_schema(&mut self, id: u32, schema: &Registered) -> Option<Result<(), Error>> {
        match &mut self.reader {
            Reader::Bytes | Reader::Text | Reader::Json | Reader::Csv { .. } => None,
            Reader::Avro(reader) => reader.add_schema(id, schema),
            Reader::Protobuf(reader) => reader.add_schema(id, schema),
        }
    }

    /// A datum for each column, or `None` if the part is absent or says that there is no row.
    pub fn read<'a>(
        &'a self,
        bytes: Option<&'a [u8]>,
        arena: &'a RowArena,
    ) -> Result<Read<Option<Vec<Datum<'a>>>>, Error> {
        let Some(bytes) = bytes else {
            return Ok(Read::Found(None));
        };
        let found = |datums| Ok(Read::Found(Some(datums)));
        let tree = match &self.reader {
            Reader::Bytes => return found(vec![Datum::Bytes(bytes)]),
            Reader::Text => return found(vec![Datum::String(value::text(bytes)?)]),
            Reader::Json => return Ok(Read::Found(self.json(bytes, arena)?.map(|one| vec![one]))),
            Reader::Csv { delimiter } => {
                let count = self.shape.columns.len();
                return found(csv::read(value::text(bytes)?, *delimiter, count, arena)?);
            }
            Reader::Avro(reader) => reader.read(bytes, arena)?,
            Reader::Protobuf(reader) => reader.read(bytes, arena)?,
        };
        match tree {
            Read::Found(tree) => self.datums(tree, arena).map(Read::Found),
            Read::NeedsSchema(id) => Ok(Read::NeedsSchema(id)),
        }
    }

    fn json<'a>(&self, bytes: &[u8], arena: &'a RowArena) -> Result<Option<Datum<'a>>, Error> {
        let Datum::Jsonb(json) = value::json(bytes, arena)? else {
            unreachable!("JSON is read as jsonb");
        };
        let is_typed = self.typing != LogicalTypeSet::Basic;
        let part = match self.role {
            Role::UpsertValue if is_typed => {
                debezium::check_json_row(debezium::json_payload(json).json)?;
                return Ok(Some(Datum::Jsonb(json)));
            }
            Role::Plain | Role::UpsertValue => return Ok(Some(Datum::Jsonb(json))),
            Role::DebeziumKey => debezium::json_key(json),
            Role::DebeziumValue => debezium::json_after(json)?,
        };
        match part {
            Some(part) if is_typed => part.decode(arena).map(Some),
            _ => Ok(part.map(|part| Datum::Jsonb(part.json))),
        }
    }

    fn datums<'a>(
        &self,
        tree: Value<'a>,
        arena: &'a RowArena,
    ) -> Result<Option<Vec<Datum<'a>>>, Error> {
        let tree = match self.role {
            Role::UpsertValue if self.typing != LogicalTypeSet::Basic => {
                debezium::check_row(&tree)?;
                tree
            }
            Role::Plain | Role::UpsertValue | Role::DebeziumKey => tree,
            Role::DebeziumValue => debezium::after(tree)?,
        };
        let Shape { columns, is_record } = &self.shape;
        if !is_record {
            return Ok(Some(vec![tree.into_datum(&columns[0].ty, arena)?]));
        }
        let Value::Object(fields) = tree else {
            assert!(tree.is_null(), "a record is an object or null");
            return Ok(None);
        };
        assert_eq!(fields.len(), columns.len());
        let mut datums = Vec::with_capacity(columns.len());
        for ((name, value), column) in fields.into_iter().zip(columns) {
            let datum = value.into_datum(&column.ty, arena);
            datums.push(datum.map_err(|error| error.in_field(name))?);
        }
        Ok(Some(datums))
    }
}

/// Compiled writer schemas, by id. An id may belong to the other part of a message (key or value),
/// so an error counts only when a message uses it.
pub(crate) struct Writers<T>(std::collections::BTreeMap<u32, Result<T, Error>>);

impl<T> Writers<T> {
    /// Beyond this all are forgotten, and asked for again.
    const COUNT_MAX: usize = 1000;

    pub fn new() -> Writers<T> {
        Writers(Default::default())
    }

    pub fn insert(&mut self, id: u32, writer: Result<T, Error>) {
        if self.0.len() >= Self::COUNT_MAX {
            self.0.clear();
        }
        self.0.insert(id, writer);
    }

    pub fn get(&self, id: u32) -> Result<Option<&T>, Error> {
        let writer = self.0.get(&id).map(Result::as_ref).transpose();
        writer.map_err(|error| error.clone().within(format_args!("schema {id}")))
    }
}
