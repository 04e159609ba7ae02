//! The changes of a transaction whose end has not come yet.
//!
//! The log can have changes that are rolled back later. If some of them were staged already, the
//! transaction is read again without them.

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;

use connect::TableId;
use connect::batch::Change;

use crate::error::Error;

/// Memory of a savepoint, on top of its name.
const SAVEPOINT_BYTES: usize = 64;

#[derive(Default)]
pub(crate) struct OpenChanges {
    unstaged: Vec<(TableId, Change)>,
    unstaged_bytes: usize,
    staged_count: usize,
    staged_bytes: usize,
    /// The number of changes in the log so far, including those that were rolled back.
    read_count: usize,
    savepoints: BTreeMap<String, Savepoint>,
    savepoint_bytes: usize,
    /// The numbers of the changes whose rollback an earlier reading has found.
    skipped: Vec<Range<usize>>,
}

/// The default is the beginning of the transaction.
#[derive(Clone, Copy, Default)]
pub(crate) struct Savepoint {
    read_count: usize,
    kept_count: usize,
}

impl OpenChanges {
    pub fn unstaged_bytes(&self) -> usize {
        self.unstaged_bytes
    }

    pub fn memory_bytes(&self) -> usize {
        self.unstaged_bytes + self.savepoint_bytes
    }

    /// Whether a commit would include half of this transaction.
    pub fn is_divided(&self) -> bool {
        self.staged_count > 0
    }

    pub fn push(&mut self, table: TableId, change: Change) {
        if !self
            .skipped
            .iter()
            .any(|range| range.contains(&self.read_count))
        {
            self.unstaged_bytes += change.bytes();
            self.unstaged.push((table, change));
        }
        self.read_count += 1;
    }

    pub fn set_savepoint(&mut self, name: String) {
        let bytes = SAVEPOINT_BYTES + name.len();
        let savepoint = Savepoint {
            read_count: self.read_count,
            kept_count: self.staged_count + self.unstaged.len(),
        };
        if self.savepoints.insert(name, savepoint).is_none() {
            self.savepoint_bytes += bytes;
        }
    }

    pub fn savepoint(&self, name: &str) -> Option<Savepoint> {
        self.savepoints.get(name).copied()
    }

    /// # Errors
    /// [`Error::StagedRollback`]. The next reading begins with [`OpenChanges::rewind`].
    pub fn roll_back(&mut self, to: Savepoint) -> Result<(), Error> {
        let Some(kept) = to.kept_count.checked_sub(self.staged_count) else {
            self.skipped.push(to.read_count..self.read_count);
            return Err(Error::StagedRollback);
        };
        let undone = self.unstaged.drain(kept.min(self.unstaged.len())..);
        self.unstaged_bytes -= undone.map(|(_, change)| change.bytes()).sum::<usize>();
        Ok(())
    }

    pub fn rewind(&mut self) {
        *self = OpenChanges {
            skipped: mem::take(&mut self.skipped),
            ..OpenChanges::default()
        };
    }

    pub fn take_piece(&mut self) -> Vec<(TableId, Change)> {
        self.staged_count += self.unstaged.len();
        self.staged_bytes += mem::take(&mut self.unstaged_bytes);
        mem::take(&mut self.unstaged)
    }

    /// The changes that were not staged, and the size of all changes.
    pub fn finish(self) -> (Vec<(TableId, Change)>, usize) {
        (self.unstaged, self.staged_bytes + self.unstaged_bytes)
    }
}
