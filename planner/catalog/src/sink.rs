//! Sinks: they send the changes of a relation to another system. From feature level 1 on.

mod options;

pub use options::{PreviousRelation, SinkOptions};

use super::Column;
use super::topic::{Encoding, SinkFormat};
use repr::{ClusterId, GlobalId, ShardId, Timestamp};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sink {
    /// The sink's own rows are a `state::progress::Progress`. The position is a timestamp: all
    /// changes before it have been sent.
    pub shard: ShardId,
    pub cluster: ClusterId,
    pub from: GlobalId,
    /// The columns that `from` had when the sink was created.
    pub sent: Vec<Column>,
    pub connection: GlobalId,
    /// The connection to a schema registry.
    pub registry: Option<GlobalId>,
    /// Empty unless the sink writes to Kafka.
    pub topic: Topic,
    pub encoding: Encoding,
    pub options: SinkOptions,
    /// The timestamp of the entry that has set `from`. 0 in a request; set by apply.
    pub as_of: Timestamp,
}

/// The topic of a sink, and how it is created if it does not exist.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Topic {
    pub name: String,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i32>,
    pub compression: Option<String>,
}

/// The table that a sink to PostgreSQL keeps equal to its relation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorTable {
    pub schema: String,
    pub name: String,
    /// Whether it may have rows before the sink begins.
    pub replaces_rows: bool,
}

/// The system that a sink writes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SinkKind<'a> {
    Kafka,
    Postgres(&'a MirrorTable),
    Http,
}

impl Sink {
    /// The earliest time whose rows the sink may have to read.
    pub fn begin(&self) -> Timestamp {
        self.options
            .previous
            .map_or(self.as_of, |previous| previous.as_of)
    }

    /// Whether the sink keeps a copy of the current rows, instead of sending each change.
    pub fn is_mirror(&self) -> bool {
        matches!(self.kind(), SinkKind::Postgres(_))
    }

    /// The format tells it, because a stored struct cannot get another field.
    pub fn kind(&self) -> SinkKind<'_> {
        match &self.encoding.format {
            SinkFormat::Json | SinkFormat::Avro => SinkKind::Kafka,
            SinkFormat::JsonRequests => SinkKind::Http,
            SinkFormat::Rows(table) => SinkKind::Postgres(table),
        }
    }
}
