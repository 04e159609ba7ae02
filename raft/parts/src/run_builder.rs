//! Builds a run from entries in any order.
//!
//! Entries are buffered, sorted and written as runs. A buffer whose keys follow those of the one
//! before continues its run, so sorted input is written once. At the end the runs are compacted.
//!
//! Values that are in memory anyway need not be copied: the buffer then has short references to them, which a
//! [`ValueSource`] resolves. So it holds more entries, and fewer of them are written twice.
//!
//! Queries sort with `batch_executor` instead: they compare SQL values, not bytes, and need neither
//! indexes nor filters in their temporary files.

use std::sync::Arc;

use crate::{Block, Compaction, Entry, Group, Result, Run, RunWriter, Store, consolidate};

/// Each input of a merge takes about 100 KiB, or the size of its largest entry.
const FAN_IN: usize = if cfg!(test) { 3 } else { 512 };

/// Has the values of the entries that a [`RunBuilder`] gets with references in their place.
pub trait ValueSource: Send + Sync {
    fn value(&self, reference: &[u8]) -> &[u8];
}

pub struct RunBuilder {
    store: Arc<dyn Store>,
    /// `None`: the entries have their values.
    values: Option<Box<dyn ValueSource>>,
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
            values: None,
            buffer: Block::default(),
            buffer_bytes,
            entry_bytes_max: 1,
            writer: RunWriter::new(store),
            runs: vec![],
        }
    }

    /// A builder for entries whose values are references into the source.
    pub fn of_references(
        store: &Arc<dyn Store>,
        buffer_bytes: usize,
        values: Box<dyn ValueSource>,
    ) -> RunBuilder {
        RunBuilder {
            values: Some(values),
            ..RunBuilder::new(store, buffer_bytes)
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
        self.write_buffer()?;
        self.buffer.clear();
        Ok(())
    }

    /// Writes the sorted buffer, consolidated. References are not in the order of their values, so all entries of a
    /// key are then sorted again.
    fn write_buffer(&mut self) -> Result<()> {
        let values = self.values.as_deref();
        let (mut entries, mut updates) = (self.buffer.entries().peekable(), vec![]);
        while let Some(first) = entries.next() {
            let is_tied = |next: &Entry<'_>| {
                next.key == first.key && (values.is_some() || next.value == first.value)
            };
            let tied = std::iter::successors(Some(first), |_| entries.next_if(is_tied));
            updates.extend(tied.map(|entry| {
                let value = values.map_or(entry.value, |values| values.value(entry.value));
                ((value, entry.time), entry.diff)
            }));
            consolidate(&mut updates);
            for ((value, time), diff) in updates.drain(..) {
                self.entry_bytes_max = self.entry_bytes_max.max(first.key.len() + value.len());
                self.writer.push(Group {
                    key: first.key,
                    value,
                    updates: &[(time, diff)],
                })?;
            }
        }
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
