//! Diverts the rows of a source's next commit into parts, once they are many.
//!
//! The size of a first copy is not known in advance. So the first rows of each table are staged in the
//! log, which keeps small tables in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use repr::ShardId;
use repr::error::Result;
use session::transaction::ROW_BYTES;
use state::State;
use state::command::{Check, Holders, Load, Write};
use storage::{PartFiles, StorageConfig};
use table_engine::shard::Forest;
use table_engine::table::LoadWriter;

/// As many as tables are copied at a time. Each has its own buffers for sorting.
const WRITERS_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Loads {
    tables: BTreeMap<ShardId, TableLoad>,
    writers: VecDeque<LoadWriter>,
    staged_bytes: usize,
}

#[derive(Default)]
struct TableLoad {
    bytes: usize,
    is_truncated: bool,
    finished: Vec<Forest>,
}

impl Loads {
    /// Takes the rows of a write, or leaves them for the log.
    pub fn divert(
        &mut self,
        state: &State,
        config: &StorageConfig,
        write: &mut Write,
    ) -> Result<()> {
        let shard = write.shard;
        let table = self.tables.entry(shard).or_default();
        if write.truncate {
            *table = TableLoad {
                is_truncated: true,
                ..TableLoad::default()
            };
            self.writers.retain(|writer| writer.shard() != shard);
        }
        let bytes: usize = write
            .updates
            .iter()
            .map(|(row, _)| row.byte_len() + ROW_BYTES)
            .sum();
        table.bytes += bytes;
        let has_parts = state.shard(shard).is_some_and(|shard| shard.has_parts());
        if !state.may_have_parts(shard)
            || table.bytes <= config.load_bytes(has_parts)
                && self.staged_bytes <= 2 * config.tail_bytes
        {
            self.staged_bytes += bytes;
            return Ok(());
        }
        let open = self
            .writers
            .iter()
            .position(|writer| writer.shard() == shard)
            .and_then(|at| self.writers.remove(at));
        let mut writer = open.map_or_else(|| state.load_writer(shard, table.is_truncated), Ok)?;
        host::block_in_place(|| {
            writer.push(&std::mem::take(&mut write.updates))?;
            self.writers.push_front(writer);
            self.close(WRITERS_MAX)
        })
    }

    /// Adds rows that are in parts already.
    pub fn add(&mut self, shard: ShardId, load: Forest) {
        if !load.is_empty() {
            self.tables.entry(shard).or_default().finished.push(load);
        }
    }

    fn close(&mut self, kept: usize) -> Result<()> {
        for writer in self.writers.drain(kept.min(self.writers.len())..) {
            self.tables
                .entry(writer.shard())
                .or_default()
                .finished
                .push(writer.finish()?);
        }
        Ok(())
    }

    /// Whether the next commit has earlier writes to the table, in the log or in parts.
    pub fn has_writes_to(&self, shard: ShardId) -> bool {
        self.tables.contains_key(&shard)
    }

    pub fn is_empty(&self) -> bool {
        self.writers.is_empty() && self.tables.values().all(|table| table.finished.is_empty())
    }

    pub fn finish(mut self, files: &Arc<PartFiles>) -> Result<Vec<Check>> {
        self.close(0)?;
        let loaded = self
            .tables
            .into_iter()
            .filter(|(_, table)| !table.finished.is_empty());
        let load = |(shard, table): (_, TableLoad)| {
            Ok(Check::Loaded(Box::new(Load {
                shard,
                forest: Forest::sum(&files.store(), table.finished)?,
                holders: Holders::new(),
            })))
        };
        loaded.map(load).collect()
    }
}
