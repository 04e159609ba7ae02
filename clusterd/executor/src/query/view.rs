//! A snapshot of all tables, as read by a statement.

use repr::error::Result;
use repr::{Diff, Row, ShardId, SqlError, SqlState, Timestamp};
use session::transaction::row_access::{CoveredBy, RowAccess};
use state::State;
use std::sync::Arc;

/// All tables at one timestamp, in one state.
#[derive(Clone)]
pub struct TableView {
    pub state: Arc<State>,
    pub ts: Timestamp,
    /// Set if the client has chosen the time, which may then be before `since`.
    pub check_since: bool,
}

impl TableView {
    pub fn check(&self, shard: ShardId) -> Result<&Arc<table_engine::shard::Shard>> {
        let found = self
            .state
            .shard(shard)
            .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_TABLE, "the table was dropped"))?;
        let since = self.state.since(shard).unwrap_or(0);
        if self.check_since && self.ts < since {
            return Err(too_old(self.ts, since));
        }
        Ok(found)
    }

    /// All rows of a shard, or `None` if they have more than `bytes_max` bytes.
    pub fn all(&self, shard: ShardId, bytes_max: u64) -> Result<Option<Vec<(Row, Diff)>>> {
        let (mut rows, mut bytes) = (vec![], 0);
        let mut cursor = self
            .check(shard)?
            .read(CoveredBy::QueryPlan)
            .cursor(self.ts)?;
        while let Some((row, diff)) = cursor.next_row()? {
            bytes += row.byte_len() as u64;
            if bytes > bytes_max {
                return Ok(None);
            }
            rows.push((row.to_row(), diff));
        }
        Ok(Some(rows))
    }
}

/// The error for a timestamp at which columns of a table had other types or values.
pub(super) fn columns_changed(ts: Timestamp, since: Timestamp) -> SqlError {
    SqlError::compacted(format!(
        "timestamp {ts} is not valid: columns of a table have changed at {since}"
    ))
    .with_hint("Read AS OF a later time, or AS OF AT LEAST this one.")
}

/// The error for a timestamp whose history has been compacted.
pub(crate) fn too_old(ts: Timestamp, since: Timestamp) -> SqlError {
    SqlError::compacted(format!(
        "timestamp {ts} is not valid: history has been compacted up to {since}"
    ))
    .with_hint("Read AS OF a later time, or AS OF AT LEAST this one. RETAIN HISTORY keeps more.")
}
