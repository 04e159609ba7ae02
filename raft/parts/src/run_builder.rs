//! Builds a run from entries in any order.
//!
//! Entries are buffered, sorted and written as runs. A buffer whose keys follow those of the one
//! before continues its run, so sorted input is written once. At the end the runs are compacted.
//!
//! Queries sort with `batch_executor` instead: they compare SQL values, not bytes, and need neither
//! indexes nor filters in their temporary files.

use std::mem::take;
use std::sync::Arc;

use crate::{Block, Compaction, Entry, Merge, Result, Run, RunWriter, Scan, Store};

/// Each input of a merge takes about 100 KiB, or the size of its largest entry.
const FAN_IN: usize = if cfg!(test) { 3 } else { 512 };

pub struct RunBuilder {
    store: Arc<dyn Store>,
    buffer: Block,
    buffer_bytes: usize,
    entry_bytes_max: usize,
    writer: RunWriter,
    runs: Vec<Run>,
}

impl RunBuilder {
    pub fn new(store: &Arc<dyn Store>, buffer_bytes: usize) -> RunBuilder {
        RunBuilder {
            store: Arc::clone(store),
            buffer: Block::default(),
            buffer_bytes,
            entry_bytes_max: 1,
            writer: RunWriter::new(store),
            runs: vec![],
        }
    }

    #[inline]
    pub fn push(&mut self, entry: Entry<'_>) -> Result<()> {
        // The two versions of an updated row stay together, so that their run can be continued.
        let bytes = self.buffer.heap_bytes();
        if bytes >= self.buffer_bytes
            && (bytes >= self.buffer_bytes * 9 / 8
                || self.buffer.pair(self.buffer.len() - 1).0 != entry.key)
        {
            self.spill()?;
        }
        self.entry_bytes_max = self
            .entry_bytes_max
            .max(entry.key.len() + entry.value.len());
        self.buffer.push(entry);
        Ok(())
    }

    fn spill(&mut self) -> Result<()> {
        self.buffer.sort();
        if self
            .buffer
            .entries()
            .next()
            .is_some_and(|first| Some(first.key) <= self.writer.last_key())
        {
            self.runs.push(self.writer.finish()?);
        }
        let buffer = Arc::new(take(&mut self.buffer));
        let mut sorted = Merge::new(&self.store, &[], std::slice::from_ref(&buffer), Scan::all());
        while let Some(group) = sorted.next_group()? {
            self.writer.push(group)?;
        }
        drop(sorted);
        self.buffer = Arc::into_inner(buffer).unwrap_or_default();
        self.buffer.clear();
        Ok(())
    }

    pub fn finish(mut self) -> Result<Run> {
        self.spill()?;
        drop(self.buffer);
        self.runs.push(self.writer.finish()?);
        merged(&self.store, self.runs, self.entry_bytes_max)
    }
}

/// One run with the entries of all these, of which none has more than `entry_bytes_max`.
pub(crate) fn merged(
    store: &Arc<dyn Store>,
    mut runs: Vec<Run>,
    entry_bytes_max: usize,
) -> Result<Run> {
    let fan_in = (store.sizes().sort_bytes / entry_bytes_max).clamp(2, FAN_IN);
    while runs.len() > 1 {
        let inputs = runs.drain(..fan_in.min(runs.len())).collect();
        runs.push(Compaction::new(store, inputs, 0).finish()?);
    }
    Ok(runs.pop().unwrap_or_default())
}
