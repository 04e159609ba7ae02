//! How far the tables of a source have come. Its text is stored, so every later release has to read
//! it.
//!
//! `{"cluster":"c","tables":{"16384":[5,7]},"topic":"t"}` has the ids of cluster and topic, or
//! null, and for each table the next offset of each partition. From feature level 2 on,
//! `"current_as_of_ms":{"16384":1700000000000}` has a time for each table with a key
//! (`compaction.rs`).

use std::collections::BTreeMap;
use std::fmt;

use connect::{Claim, Failure, TableId};
use repr::GlobalId;
use serde_json::{Map, Value, json};

use super::topic::REFRESH;
use crate::permanent;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    pub cluster: Option<String>,
    pub topic: Option<String>,
    /// While a source runs, all have the same number of partitions.
    pub tables: BTreeMap<TableId, Vec<i64>>,
    /// A table has all messages that were written before this time, in milliseconds since the Unix
    /// epoch.
    pub current_as_of_ms: BTreeMap<TableId, u64>,
}

impl Position {
    /// The position of the tables that go on. If there are none, nothing ties the source to the
    /// topic that it has read.
    pub(super) fn stored(claim: &Claim, tables: &[TableId]) -> Result<Position, Failure> {
        if tables.is_empty() {
            return Ok(Position::default());
        }
        let position = claim.position.as_deref().and_then(Position::parse);
        let mut position = position
            .filter(|position| tables.iter().all(|id| position.tables.contains_key(id)))
            .ok_or_else(|| {
                permanent("the position of the source is not valid").with_hint(REFRESH)
            })?;
        position.tables.retain(|id, _| tables.contains(id));
        position
            .current_as_of_ms
            .retain(|id, _| tables.contains(id));
        Ok(position)
    }

    fn parse(text: &str) -> Option<Position> {
        let value: Value = serde_json::from_str(text).ok()?;
        let offset = |offset: &Value| offset.as_i64().filter(|offset| *offset >= 0);
        let table = |(id, offsets): (&String, &Value)| {
            let offsets: Option<Vec<i64>> = offsets.as_array()?.iter().map(offset).collect();
            Some((GlobalId(id.parse().ok()?), offsets?))
        };
        let tables = value["tables"].as_object()?.iter().map(table);
        let time = |(id, ms): (&String, &Value)| Some((GlobalId(id.parse().ok()?), ms.as_u64()?));
        let times = value["current_as_of_ms"].as_object().into_iter().flatten();
        Some(Position {
            current_as_of_ms: times.map(time).collect::<Option<_>>()?,
            cluster: value["cluster"].as_str().map(str::to_owned),
            topic: value["topic"].as_str().map(str::to_owned),
            tables: tables.collect::<Option<_>>()?,
        })
    }

    pub(super) fn partitions(&self) -> usize {
        self.tables.values().map(Vec::len).max().unwrap_or(0)
    }

    /// The tables that have not come as far as an offset.
    pub(super) fn tables_before(&self, partition: usize, offset: i64) -> Vec<TableId> {
        let before = self
            .tables
            .iter()
            .filter(|(_, next)| next[partition] < offset);
        before.map(|(id, _)| *id).collect()
    }

    /// For each partition the first offset that some table has not seen.
    pub(super) fn least(&self) -> Vec<i64> {
        let least = |at| self.tables.values().map(|next| next[at]).min();
        (0..self.partitions()).filter_map(least).collect()
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position {
            cluster,
            topic,
            tables,
            current_as_of_ms,
        } = self;
        let table = |(id, next): (&TableId, &Vec<i64>)| (id.0.to_string(), json!(next));
        let tables: Map<String, Value> = tables.iter().map(table).collect();
        let mut json = json!({ "cluster": cluster, "tables": tables, "topic": topic });
        for (id, ms) in current_as_of_ms {
            json["current_as_of_ms"][id.0.to_string()] = json!(ms);
        }
        json.fmt(f)
    }
}
