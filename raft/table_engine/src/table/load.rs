//! Turns the writes of a transaction into the parts of a load.

use std::sync::Arc;

use parts::{Result, Store};
use repr::{Diff, Row, ShardId, SqlError, SqlState};

use super::ForestWriter;
use crate::shard::{Forest, Shard, TreeKey};

/// Writes the parts of one load. After an error the writer must be dropped.
pub struct LoadWriter {
    definition: Shard,
    writer: ForestWriter,
    truncates: bool,
    deletes: bool,
    row_bytes_max: usize,
}

impl LoadWriter {
    pub fn new(
        store: &Arc<dyn Store>,
        shard: &Shard,
        keys: &[TreeKey],
        truncates: bool,
        row_bytes_max: usize,
    ) -> LoadWriter {
        LoadWriter {
            definition: shard.without_rows(),
            writer: ForestWriter::new(store, keys),
            truncates,
            deletes: false,
            row_bytes_max,
        }
    }

    pub fn shard(&self) -> ShardId {
        self.definition.id
    }

    pub fn truncates(&self) -> bool {
        self.truncates
    }

    pub fn deletes(&self) -> bool {
        self.deletes
    }

    pub fn push(&mut self, updates: &[(Row, Diff)]) -> Result<()> {
        for (row, diff) in updates.iter().filter(|(_, diff)| *diff != 0) {
            if row.byte_len() > self.row_bytes_max && *diff > 0 {
                let message = format!(
                    "row is too big: size {}, maximum size {}",
                    row.byte_len(),
                    self.row_bytes_max
                );
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            if !self.definition.accepts(row.as_ref()) {
                return Err(
                    SqlError::conflict().with_detail("The columns of the table have changed.")
                );
            }
            self.deletes |= *diff < 0;
            self.writer
                .push(self.definition.layout.stored(row.as_ref()), 0, *diff)?;
        }
        Ok(())
    }

    pub fn finish(self) -> Result<Forest> {
        self.writer.finish()
    }
}
