//! Turns the writes of a transaction into the parts of a [`crate::command::Load`].

use std::sync::Arc;

use parts::{Result, Store};
use repr::{Diff, Row, ShardId, SqlError, SqlState};

use super::ForestWriter;
use crate::command::COMMAND_BYTES_MAX;
use crate::shard::{Forest, Shard, TreeKey};

/// A log entry must be able to delete the row.
const ROW_BYTES_MAX: usize = COMMAND_BYTES_MAX - 1024;

/// After an error it must be dropped.
pub struct LoadWriter {
    definition: Shard,
    writer: ForestWriter,
    truncates: bool,
    deletes: bool,
}

impl LoadWriter {
    pub(crate) fn new(
        store: &Arc<dyn Store>,
        shard: &Shard,
        keys: &[TreeKey],
        truncates: bool,
    ) -> LoadWriter {
        LoadWriter {
            definition: shard.without_rows(),
            writer: ForestWriter::new(store, keys),
            truncates,
            deletes: false,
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
            if row.byte_len() > ROW_BYTES_MAX && *diff > 0 {
                let message = format!(
                    "row is too big: size {}, maximum size {ROW_BYTES_MAX}",
                    row.byte_len()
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
