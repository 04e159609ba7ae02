//! The writes of a source's next commit that its node has to read before that commit.
//!
//! These are the pieces of a large upstream transaction, whose later changes may concern the same rows,
//! and a new copy of a table with rows, of which only the difference is committed. The largest tables
//! spill to disk, so small ones stay in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use repr::error::Result;
use repr::{Diff, Row, ShardId, SqlError, SqlState};
use state::State;
use state::command::Write;
use storage::PartFiles;
use table_engine::shard::{Forest, Shard};
use table_engine::table::PendingUpdates;

/// A lookup answers for no further keys once its rows have this size.
const LOOKUP_BYTES: usize = 4 << 20;
/// Where parts are not allowed yet, the writes may use the node's memory limit divided by this.
const MEMORY_PART: u64 = 4;

/// The methods take a state that has the source's last commit.
pub(super) struct PendingWrites {
    tables: BTreeMap<ShardId, PendingUpdates>,
    files: Arc<PartFiles>,
    memory_bytes_max: u64,
}

impl PendingWrites {
    pub fn new(files: &Arc<PartFiles>, memory_limit_bytes: u64) -> PendingWrites {
        PendingWrites {
            tables: BTreeMap::new(),
            files: Arc::clone(files),
            memory_bytes_max: memory_limit_bytes / MEMORY_PART,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    pub fn clear(&mut self) {
        self.tables.clear();
    }

    /// Whether a write begins a new copy of a table with rows, or follows pending writes.
    pub fn wants(&self, state: &State, write: &Write) -> bool {
        self.tables.contains_key(&write.shard)
            || write.truncate
                && state.may_have_parts(write.shard)
                && state
                    .shard(write.shard)
                    .is_some_and(|shard| shard.rows() > 0)
    }

    pub fn add(&mut self, state: &State, write: Write) -> Result<()> {
        let shard = stored(state, write.shard)?;
        if write.truncate {
            self.tables.remove(&write.shard);
        }
        let table = self.tables.entry(write.shard);
        let table = table.or_insert_with(|| PendingUpdates::new(shard, write.truncate));
        for (row, diff) in write.updates {
            table.add(row, diff);
        }
        self.make_room(state)
    }

    /// See [`connect::Target::lookup`].
    pub fn lookup(&self, state: &State, shard: ShardId, keys: &[Row]) -> Result<Vec<Option<Row>>> {
        let (table, pending) = (stored(state, shard)?.table(), self.tables.get(&shard));
        let (mut rows, mut bytes) = (vec![], 0);
        for key in keys {
            let mut found = None;
            table.lookup(0, key.as_ref(), state.last_ts(), |row, count| {
                if count > 0 {
                    found = Some(row.to_row());
                }
            })?;
            if let Some(pending) = pending {
                found = pending.row_after(key, found)?;
            }
            bytes += found.as_ref().map_or(0, |row| row.byte_len());
            rows.push(found);
            if bytes >= LOOKUP_BYTES {
                break;
            }
        }
        Ok(rows)
    }

    /// See [`connect::Target::count_rows`].
    pub fn count_rows(&self, state: &State, shard: ShardId, rows: &[Row]) -> Result<Vec<Diff>> {
        let (table, pending) = (stored(state, shard)?.table(), self.tables.get(&shard));
        let count = |row: &Row| {
            let stored = table.copies_of(row.as_ref())?;
            pending.map_or(Ok(stored), |pending| {
                pending.copies_after(row.as_ref(), stored)
            })
        };
        rows.iter().map(count).collect()
    }

    /// Takes all writes: the rows of a table are either in its write or in its load.
    pub fn finish(&mut self, state: &State) -> Result<Vec<(Write, Forest)>> {
        for shard in Vec::from_iter(self.tables.keys().copied()) {
            match self.difference(state, shard) {
                Ok(difference) => self
                    .tables
                    .extend(difference.map(|updates| (shard, updates))),
                Err(error) if error.kind().is_no_space() => return Err(error),
                // A truncation reads nothing, so a new copy also mends a table whose parts are lost.
                Err(error) => {
                    tracing::warn!(%error, "cannot compare a new copy with its table: replacing all rows")
                }
            }
            self.make_room(state)?;
        }
        let finish = |(shard, table): (_, PendingUpdates)| {
            let truncate = table.truncates();
            let (mut updates, mut load) = table.finish();
            if !load.is_empty() {
                let mut writer = state.load_writer(shard, truncate)?;
                writer.push(&std::mem::take(&mut updates))?;
                load = Forest::sum(&self.files.store(), vec![load, writer.finish()?])?;
            }
            Ok((
                Write {
                    shard,
                    updates,
                    truncate,
                },
                load,
            ))
        };
        std::mem::take(&mut self.tables)
            .into_iter()
            .map(finish)
            .collect()
    }

    /// The effect of a truncation and the rows after it, if some stored rows stay.
    fn difference(&self, state: &State, id: ShardId) -> Result<Option<PendingUpdates>> {
        let (shard, updates) = (stored(state, id)?, &self.tables[&id]);
        if !updates.truncates()
            || !state.may_have_parts(id)
            || !updates.keeps_a_row_of(shard.table())?
        {
            return Ok(None);
        }
        let mut difference = PendingUpdates::new(shard, false);
        updates.difference_from(shard.table(), &mut |row, diff: Diff| {
            difference.add(row, diff);
            if difference.buffer_bytes() > self.files.config().tail_bytes {
                difference.spill(&self.files.store(), state.load_writer(id, false)?)?;
            }
            Ok(())
        })?;
        Ok(Some(difference))
    }

    fn make_room(&mut self, state: &State) -> Result<()> {
        while self.buffer_bytes() > self.files.config().tail_bytes {
            let tables = self.tables.iter_mut();
            let largest = tables.max_by_key(|(_, table)| table.buffer_bytes());
            let Some((shard, table)) = largest.filter(|(shard, _)| state.may_have_parts(**shard))
            else {
                return self.check_memory();
            };
            table.spill(
                &self.files.store(),
                state.load_writer(*shard, table.truncates())?,
            )?;
        }
        Ok(())
    }

    fn check_memory(&self) -> Result<()> {
        if self.buffer_bytes() as u64 <= self.memory_bytes_max {
            return Ok(());
        }
        let message = format!(
            "below feature level 2, an upstream transaction can change at most {} bytes",
            self.memory_bytes_max
        );
        Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
    }

    fn buffer_bytes(&self) -> usize {
        self.tables.values().map(PendingUpdates::buffer_bytes).sum()
    }
}

fn stored(state: &State, shard: ShardId) -> Result<&Shard> {
    state
        .shard(shard)
        .map(|shard| &**shard)
        .ok_or_else(SqlError::conflict)
}
