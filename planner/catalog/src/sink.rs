//! Sinks: they send the changes of a relation to a Kafka topic. From feature level 1 on.

use super::Column;
use super::topic::Encoding;
use repr::{ClusterId, GlobalId, ShardId, Timestamp};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sink {
    /// The sink's own rows are a `state::progress::Progress`. The position is a timestamp: all
    /// changes before it are in the topic.
    pub shard: ShardId,
    pub cluster: ClusterId,
    pub from: GlobalId,
    /// The columns that `from` had when the sink was created.
    pub sent: Vec<Column>,
    pub connection: GlobalId,
    /// The connection to a schema registry.
    pub registry: Option<GlobalId>,
    pub topic: Topic,
    pub encoding: Encoding,
    /// Whether the sink first sends the rows at `as_of`.
    pub has_snapshot: bool,
    /// The timestamp of the entry that created it. 0 in a request; set by apply.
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
