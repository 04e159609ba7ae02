//! How the messages of a Kafka topic become rows, and rows become messages. From feature level 1
//! on.

use serde::{Deserialize, Serialize};

/// How a table of a Kafka source reads messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decoding {
    /// Needed by the envelopes with keys, and by [`Included::Key`].
    pub key: Option<Format>,
    pub value: Format,
    pub envelope: Envelope,
    /// Further columns, each with the name that AS has given it.
    pub included: Vec<(Included, Option<String>)>,
}

/// The form of the keys or the values of messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    Bytes,
    Text,
    Json,
    Csv {
        columns: Vec<String>,
        delimiter: u8,
    },
    Avro {
        /// The reader's schema in JSON, without references. It decides the columns.
        schema: String,
        /// Whether each message begins with the id of its writer's schema in a registry.
        is_framed: bool,
    },
    Protobuf {
        /// An encoded `FileDescriptorSet`.
        descriptors: Vec<u8>,
        /// The full name of the message type.
        message: String,
        /// Whether each message begins with the id of a schema and the indexes of its type.
        is_framed: bool,
    },
    /// From feature level 2 on, new tables have this and the following variants in place of those
    /// without `Typed`. They know more logical types of Kafka Connect and Debezium, and so give
    /// other columns and values.
    TypedJson,
    TypedAvro {
        schema: String,
        is_framed: bool,
    },
    TypedProtobuf {
        descriptors: Vec<u8>,
        message: String,
        is_framed: bool,
    },
}

/// How a message changes a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Envelope {
    /// One more row.
    None,
    /// The new row of its key. Without a value the key has no row.
    Upsert,
    /// The same, with the row in the field `after` of the value.
    Debezium,
}

/// A part of a message beside its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Included {
    Key,
    Partition,
    Offset,
    Timestamp,
    Headers,
    /// The last header with this name, as text or as bytes.
    Header {
        name: String,
        is_bytes: bool,
    },
}

/// Where a new table begins to read its topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    /// At the oldest message of each partition.
    Earliest,
    /// For each partition an offset. Further partitions begin at their oldest message.
    Offsets(Vec<i64>),
    /// At the first messages that are not older than this, in milliseconds since the Unix epoch.
    Timestamp(i64),
}

/// How a sink writes changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encoding {
    /// The columns of a message's key. [`Envelope::Upsert`] needs some.
    pub key: Vec<usize>,
    pub format: SinkFormat,
    /// Never [`Envelope::None`].
    pub envelope: Envelope,
}

/// The form of the keys and values that a sink writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SinkFormat {
    Json,
    /// With schemas in a registry.
    Avro,
    /// JSON in HTTP requests. This and the next one are used from feature level 3 on.
    JsonRequests,
    /// The rows of a table in PostgreSQL.
    Rows(crate::sink::MirrorTable),
}
