//! The rows that a flush writes. They stay in their batches meanwhile, so a flush sorts references to them.

use std::sync::Arc;

use parts::{Result, ValueSource};
use repr::{Diff, RowRef, Timestamp};

use crate::shard::{Batch, Shard};

#[derive(Clone)]
pub(super) struct SealedRows {
    batches: Vec<Arc<Batch>>,
    /// Replaces earlier times.
    since: Timestamp,
}

impl SealedRows {
    pub fn new(shard: &Shard, since: Timestamp) -> SealedRows {
        let sealed = shard.batches[..shard.sealed].iter();
        let batches = sealed.filter(|batch| !batch.has_ended(since)).cloned();
        SealedRows {
            batches: batches.collect(),
            since,
        }
    }

    /// Shows each update with the reference to its row: the numbers of the batch and of the row, with 32 bits each.
    pub fn try_for_each(
        &self,
        mut see: impl FnMut(&[u8], (RowRef<'_>, Timestamp, Diff)) -> Result<()>,
    ) -> Result<()> {
        for (number, batch) in (0u64..).zip(&self.batches) {
            for row in 0..batch.rows() {
                let reference = (number << 32 | row as u64).to_le_bytes();
                for (time, diff) in batch.updates_of(row) {
                    see(&reference, (batch.row(row), time.max(self.since), diff))?;
                }
            }
        }
        Ok(())
    }
}

impl ValueSource for SealedRows {
    fn value(&self, reference: &[u8]) -> &[u8] {
        let numbers = u64::from_le_bytes(reference.try_into().expect("a reference has 8 bytes"));
        let (batch, row) = ((numbers >> 32) as usize, numbers as u32 as usize);
        self.batches[batch].row(row).as_bytes()
    }
}
