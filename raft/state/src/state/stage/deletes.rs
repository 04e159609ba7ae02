//! Chunks that identify the deleted rows of a shard by their positions.
//!
//! The rows of a shard at a given time, and their order, are the same on every node, whatever the
//! layout of its batches. So a few numbers identify thousands of rows, and a table can be emptied
//! even if the log has no room for a copy of its rows.

use std::sync::Arc;

use imbl::OrdMap;
use repr::{Diff, Row, RowRef, ShardId, Timestamp};
use table_engine::shard::Shard;

use super::{STAGED_BYTES_TOTAL_MAX, Stages, UPDATE_BYTES};
use crate::command::{Outcome, Token, Write};
use crate::state::{ReadError, State};

/// Maximum number of rows that one chunk may cover. Limits the time that applying it takes.
pub const DELETES_ROWS_MAX: u32 = 1 << 16;

/// Rows of a shard at a given time, see [`crate::Command::StageDeletes`].
pub(in crate::state) struct Deleted<'a> {
    pub shard: ShardId,
    pub at: Timestamp,
    pub first: RowRef<'a>,
    pub runs: &'a [u32],
}

impl State {
    /// Like [`Stages::stage`]. If the time can no longer be read, the outcome is a conflict,
    /// because another attempt will read at a later time.
    pub(in crate::state) fn stage_deletes(
        &mut self,
        token: &Token,
        number: u32,
        deleted: &Deleted<'_>,
    ) -> Option<Outcome> {
        if let Err(outcome) = self.stages.next_chunk(token, number, &self.sessions) {
            return outcome;
        }
        let updates = match deleted.rows(self) {
            Ok(updates) => updates,
            Err(outcome) => return Some(outcome),
        };
        let write = Write {
            shard: deleted.shard,
            updates,
            truncate: false,
        };
        self.stages
            .add_deletes(token, write, &self.shards, self.stored_bytes)
    }
}

impl Stages {
    fn add_deletes(
        self: &mut Arc<Self>,
        token: &Token,
        write: Write,
        shards: &OrdMap<ShardId, Arc<Shard>>,
        stored_bytes: u64,
    ) -> Option<Outcome> {
        let bytes = |(row, diff): &(Row, Diff)| {
            diff.unsigned_abs() * (row.byte_len() as u64 + UPDATE_BYTES)
        };
        let more = write.updates.iter().map(bytes).sum::<u64>();
        if self.bytes + more > STAGED_BYTES_TOTAL_MAX + 2 * stored_bytes {
            return Some(Outcome::TooLarge {
                limit_bytes: STAGED_BYTES_TOTAL_MAX,
            });
        }
        // Room for these deletions, and the same again for the rows that replace them.
        let allowance = 2 * more;

        let stages = Arc::make_mut(self);
        stages.add(token.session, token.seq, &[write], shards, allowance);
        None
    }
}

impl Deleted<'_> {
    fn rows(&self, state: &State) -> Result<Vec<(Row, Diff)>, Outcome> {
        let Deleted {
            shard,
            at,
            first,
            runs,
        } = *self;
        let invalid = |reason: &str| Outcome::Invalid {
            reason: reason.to_owned(),
        };
        let looked_at = runs.iter().map(|run| u64::from(*run)).sum::<u64>();
        if looked_at > u64::from(DELETES_ROWS_MAX) {
            return Err(invalid("a chunk of deletions spans too many rows"));
        }
        let shard = state.readable(shard, at).map_err(|error| match error {
            ReadError::UnknownShard { .. } => Outcome::CatalogMoved,
            ReadError::SinceBeyondTs { shard, .. } => Outcome::Conflict { shard: Some(shard) },
            ReadError::NotYet { .. } => invalid("rows are deleted that are yet to come"),
        })?;
        if !shard.is_in_memory(at) {
            return Err(state.stale());
        }
        let mut cursor = shard.cursor_from(at, first);
        let mut updates = vec![];
        for (number, run) in runs.iter().enumerate() {
            for _ in 0..*run {
                let Some((row, diff)) = cursor.next() else {
                    return Err(invalid("more rows are deleted than there are"));
                };
                if number % 2 == 0 {
                    updates.push((row.to_row(), -diff));
                }
            }
        }
        Ok(updates)
    }
}
