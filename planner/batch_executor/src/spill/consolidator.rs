//! Sorts any number of rows by their bytes and adds up the counts of equal ones, outside of a query.

use super::Spill;
use super::sort::{Merge, SortOrder, Sorter};
use crate::Limits;
use crate::memory::QueryMemory;
use plan::memory::Pool;
use repr::{Diff, Row, SqlError};
use std::sync::Arc;

/// Rows up to this size need no temporary file, and so no room on the disk.
const IN_MEMORY_BYTES_MAX: usize = 1 << 20;

pub struct Consolidator {
    /// All rows while they are few, and none afterwards.
    few: Vec<(Row, Diff)>,
    bytes: usize,
    sorter: Sorter<'static>,
}

impl Consolidator {
    pub fn new(pool: &Arc<Pool>, spill: &Spill) -> Consolidator {
        let memory = QueryMemory::new(&Limits {
            pool: Some(pool),
            spill: Some(spill),
            ..Limits::NONE
        });
        Consolidator {
            few: vec![],
            bytes: 0,
            sorter: Sorter::new(SortOrder::default(), &memory, Limits::NONE.check),
        }
    }

    /// # Errors
    /// If the temporary file cannot be written.
    pub fn push(&mut self, row: Row, diff: Diff) -> Result<(), SqlError> {
        self.bytes += size_of::<(Row, Diff)>() + row.heap_bytes();
        self.few.push((row, diff));
        if self.bytes > IN_MEMORY_BYTES_MAX {
            for (row, diff) in self.few.drain(..) {
                self.sorter.push(row.as_ref(), diff)?;
            }
        }
        Ok(())
    }

    /// # Errors
    /// If the temporary file cannot be written or read.
    pub fn finish(mut self) -> Result<ConsolidatedRows, SqlError> {
        self.few.sort_unstable();
        let mut rows = ConsolidatedRows {
            few: self.few.into_iter(),
            merge: self.sorter.finish()?,
            next: None,
        };
        rows.advance()?;
        Ok(rows)
    }
}

/// Each row whose count is not zero, in ascending order.
pub struct ConsolidatedRows {
    few: std::vec::IntoIter<(Row, Diff)>,
    merge: Merge,
    next: Option<(Row, Diff)>,
}

impl ConsolidatedRows {
    /// # Errors
    /// If the temporary file cannot be read.
    pub fn next_row(&mut self) -> Result<Option<(Row, Diff)>, SqlError> {
        while let Some((row, mut sum)) = self.advance()? {
            while let Some((_, diff)) = self.next.as_ref().filter(|(next, _)| *next == row) {
                sum = sum.wrapping_add(*diff);
                self.advance()?;
            }
            if sum != 0 {
                return Ok(Some((row, sum)));
            }
        }
        Ok(None)
    }

    fn advance(&mut self) -> Result<Option<(Row, Diff)>, SqlError> {
        let merged = self
            .merge
            .next_row()?
            .map(|(row, diff)| (row.to_row(), diff));
        Ok(std::mem::replace(
            &mut self.next,
            merged.or_else(|| self.few.next()),
        ))
    }
}
