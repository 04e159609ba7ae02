//! Chunks that identify the deleted rows of a shard by their positions.
//!
//! The rows of a shard at a given time, and their order, are the same on every node, whatever the
//! layout of its batches. So a few numbers identify thousands of rows, and a table can be emptied
//! even if the log has no room for a copy of its rows.

use std::sync::Arc;

use repr::{Diff, Row, RowRef, ShardId, Timestamp};

use super::{STAGED_BYTES_TOTAL_MAX, State, UPDATE_BYTES};
use crate::command::{Outcome, Token, Write};
use crate::state::ReadError;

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
    /// Like [`State::stage`]. If the time can no longer be read, the outcome is a conflict, because
    /// another attempt will read at a later time.
    pub(in crate::state) fn stage_deletes(
        &mut self,
        token: &Token,
        number: u32,
        deleted: &Deleted<'_>,
    ) -> Option<Outcome> {
        if let Err(outcome) = self.next_chunk(token, number) {
            return outcome;
        }
        let updates = match self.deleted_rows(deleted) {
            Ok(updates) => updates,
            Err(outcome) => return Some(outcome),
        };
        let bytes = |(row, diff): &(Row, Diff)| {
            diff.unsigned_abs() * (row.byte_len() as u64 + UPDATE_BYTES)
        };
        let more = updates.iter().map(bytes).sum::<u64>();
        if self.stages.bytes + more > STAGED_BYTES_TOTAL_MAX + 2 * self.stored_bytes {
            return Some(Outcome::TooLarge {
                limit_bytes: STAGED_BYTES_TOTAL_MAX,
            });
        }
        // Room for these deletions, and the same again for the rows that replace them.
        let allowance = 2 * more;
        let write = Write {
            shard: deleted.shard,
            updates,
            truncate: false,
        };
        let stages = Arc::make_mut(&mut self.stages);
        stages.add(token.session, token.seq, &[write], &self.shards, allowance);
        None
    }

    fn deleted_rows(&self, deleted: &Deleted<'_>) -> Result<Vec<(Row, Diff)>, Outcome> {
        let Deleted {
            shard,
            at,
            first,
            runs,
        } = *deleted;
        let invalid = |reason: &str| Outcome::Invalid {
            reason: reason.to_owned(),
        };
        let looked_at = runs.iter().map(|run| u64::from(*run)).sum::<u64>();
        if looked_at > u64::from(DELETES_ROWS_MAX) {
            return Err(invalid("a chunk of deletions spans too many rows"));
        }
        let shard = self.readable(shard, at).map_err(|error| match error {
            ReadError::UnknownShard { .. } => Outcome::CatalogMoved,
            ReadError::SinceBeyondTs { shard, .. } => Outcome::Conflict { shard: Some(shard) },
            ReadError::NotYet { .. } => invalid("rows are deleted that are yet to come"),
        })?;
        if !shard.is_in_memory(at) {
            return Err(self.stale());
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
