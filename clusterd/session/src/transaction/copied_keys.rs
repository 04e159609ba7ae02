//! Finds the line of a COPY FROM that contains a duplicate key. S reports only the key, at a time
//! when the lines are no longer in memory.

use crate::transaction::row_access::{CoveredBy, RowAccess};
use catalog::Table;
use copy_format::decode::DecodedRow;
use copy_format::origins::Origins;
use repr::Row;
use table_engine::shard::KeySpace;
use table_engine::shard::Shard;

/// Hashes of the keys in one COPY FROM. The rows themselves have been moved into the transaction.
pub struct CopiedKeys {
    origins: Origins,
    /// For each PRIMARY KEY or UNIQUE constraint, the hash of each row's key; `None` if it contains
    /// a NULL.
    hashes: Vec<Vec<Option<u64>>>,
    lines: Vec<u64>,
}

impl CopiedKeys {
    /// Returns `None` if the table has no such constraint.
    pub fn of(rows: &[DecodedRow], origins: Origins, table: &Table) -> Option<CopiedKeys> {
        let spaces = KeySpace::of_table(table).filter(|spaces| !spaces.is_empty())?;
        let hash = |space: &KeySpace, row: &Row| space.key(row.as_ref()).map(|key| key.hash64());
        let hashes = |space| rows.iter().map(|row| hash(space, &row.row)).collect();
        Some(CopiedKeys {
            origins,
            hashes: spaces.iter().map(hashes).collect(),
            lines: rows.iter().map(|row| row.line).collect(),
        })
    }

    /// The CONTEXT of a duplicate key error. It names the first line with the key if the table
    /// already contains the key, otherwise the second one.
    pub fn locate(&self, shard: Option<&Shard>, space: usize, key: &Row) -> Option<String> {
        let hash = key.hash64();
        let hashes = self.hashes.get(space)?.iter();
        let mut lines = hashes
            .zip(&self.lines)
            .filter(|(found, _)| **found == Some(hash))
            .map(|(_, line)| *line);
        let first = lines.next()?;
        let line = if shard.is_some_and(|shard| {
            shard.read(CoveredBy::KeyChecks).has_key(space as u32, key) == Ok(true)
        }) {
            first
        } else {
            lines.next().unwrap_or(first)
        };
        Some(self.origins.context(line))
    }
}
