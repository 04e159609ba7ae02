//! Keeps rows in their order: in memory if they fit, and else all of them in a run.

use super::run::{Run, RunReader, RunWriter};
use crate::memory::QueryMemory;
use crate::pipeline::{Pipeline, RowBuffer, Source};
use repr::{Diff, RowList, RowRef, SqlError};
use std::sync::Arc;

/// A run has no random access, so its sample skips at most so many rows at a time.
const SAMPLE_STRIDE_MAX: usize = 256;

pub(crate) struct Spool<'m> {
    memory: &'m QueryMemory,
    /// Empty once there is a writer.
    rows: RowBuffer,
    writer: Option<RunWriter>,
    extra_row_bytes: usize,
}

/// The rows of a finished [`Spool`].
#[derive(Clone)]
pub(crate) enum Materialized {
    Memory(Arc<RowBuffer>),
    Disk(Arc<Run>),
}

impl<'m> Spool<'m> {
    pub fn new(memory: &'m QueryMemory) -> Self {
        Spool::reserving(memory, 0)
    }

    /// For rows that will each need so many bytes more if they stay in memory.
    pub fn reserving(memory: &'m QueryMemory, extra_row_bytes: usize) -> Self {
        Spool {
            memory,
            rows: RowBuffer::new(memory),
            writer: None,
            extra_row_bytes,
        }
    }

    #[inline]
    pub fn push(&mut self, row: RowRef<'_>, diff: Diff) -> Result<(), SqlError> {
        if let Some(writer) = &mut self.writer {
            return writer.push(row, diff);
        }
        self.rows.grow(row, diff, self.extra_row_bytes)?;
        if self.rows.is_full() {
            self.writer = Some(self.take_writer()?);
        }
        Ok(())
    }

    pub fn finish(self) -> Result<Materialized, SqlError> {
        Ok(match self.writer {
            Some(writer) => Materialized::Disk(Arc::new(writer.finish()?)),
            None => Materialized::Memory(Arc::new(self.rows)),
        })
    }

    /// The rows of one spool after those of another.
    pub fn concat(memory: &'m QueryMemory, spools: Vec<Self>) -> Result<Materialized, SqlError> {
        if spools.iter().any(|spool| spool.writer.is_some()) {
            let mut all = memory.writer().finish()?;
            for mut spool in spools {
                all.append(spool.take_writer()?.finish()?);
            }
            return Ok(Materialized::Disk(Arc::new(all)));
        }
        let mut buffers = spools.into_iter().map(|spool| spool.rows);
        let mut all = buffers.next().unwrap_or_else(|| RowBuffer::new(memory));
        buffers.try_for_each(|more| all.append(more))?;
        Ok(Materialized::Memory(Arc::new(all)))
    }

    /// A writer that has all rows so far.
    #[cold]
    fn take_writer(&mut self) -> Result<RunWriter, SqlError> {
        let mut writer = self.writer.take().unwrap_or_else(|| self.memory.writer());
        for (row, diff) in self.rows.iter() {
            writer.push(row, diff)?;
        }
        self.rows = RowBuffer::new(self.memory);
        Ok(writer)
    }
}

impl Materialized {
    pub fn row_count(&self) -> usize {
        match self {
            Materialized::Memory(rows) => rows.rows.len(),
            Materialized::Disk(run) => run.rows,
        }
    }

    /// At most `size` rows that stand for all.
    pub fn sample(&self, size: usize) -> Result<RowList, SqlError> {
        let stride = self.row_count().div_ceil(size).max(1);
        let mut sample = RowList::new();
        match self {
            Materialized::Memory(rows) => {
                let taken = (0..rows.rows.len()).step_by(stride);
                taken.for_each(|at| sample.push(rows.rows.get(at)));
            }
            Materialized::Disk(run) => {
                let stride = stride.min(SAMPLE_STRIDE_MAX);
                let mut reader = RunReader::new(Arc::clone(run));
                for at in 0..size * stride {
                    match reader.next_row()? {
                        Some((row, _)) if at.is_multiple_of(stride) => sample.push(row),
                        Some(_) => {}
                        None => break,
                    }
                }
            }
        }
        Ok(sample)
    }

    /// For rows that are consolidated.
    pub fn into_pipeline<'q>(self) -> Pipeline<'q> {
        Pipeline::new(match self {
            Materialized::Memory(rows) => Source::Rows(rows),
            Materialized::Disk(run) => Source::Run(run),
        })
    }
}
