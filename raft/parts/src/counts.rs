//! A map from keys to counts that may outgrow memory.
//!
//! The counts form a private LSM tree: a buffer, and runs that are merged by size. A key's count is
//! the sum of its entries in all of them. Its parts are in no table, so they are deleted when it is
//! dropped.

use std::sync::Arc;

use hashbrown::HashMap;
use repr::Diff;

use crate::{Compaction, Entry, Result, Run, RunBuilder, Store, find, runs_to_merge};

/// Memory of an entry of the buffer, besides the bytes of its key.
const ENTRY_BYTES: usize = 96;

pub struct SpillingCounts {
    store: Arc<dyn Store>,
    buffer: HashMap<Box<[u8]>, Diff>,
    buffer_bytes: usize,
    runs: Vec<Run>,
}

impl SpillingCounts {
    pub fn new(store: &Arc<dyn Store>) -> SpillingCounts {
        SpillingCounts {
            store: Arc::clone(store),
            buffer: HashMap::new(),
            buffer_bytes: 0,
            runs: vec![],
        }
    }

    pub fn get(&self, key: &[u8]) -> Result<Diff> {
        let mut count = self.buffer.get(key).copied().unwrap_or(0);
        for run in &self.runs {
            find(&*self.store, run, key, &mut |entry| count += entry.diff)?;
        }
        Ok(count)
    }

    /// After an error the counts are undefined.
    pub fn add(&mut self, key: &[u8], diff: Diff) -> Result<()> {
        *self.buffer.entry(key.into()).or_default() += diff;
        self.buffer_bytes += key.len() + ENTRY_BYTES;
        let mut spilled = Ok(());
        if self.buffer_bytes >= self.store.sizes().sort_bytes / 2 {
            Arc::clone(&self.store).blocking(&mut || spilled = self.spill());
        }
        spilled
    }

    fn spill(&mut self) -> Result<()> {
        // The sorter has room for all entries, so their order in the map has no effect on the
        // parts.
        let mut sorter = RunBuilder::new(&self.store, usize::MAX);
        for (key, diff) in self.buffer.drain() {
            sorter.push(Entry {
                key: &key,
                value: &[],
                time: 0,
                diff,
            })?;
        }
        self.buffer_bytes = 0;
        self.runs.push(sorter.finish()?);
        let inputs = runs_to_merge(&self.runs, 0);
        self.runs.retain(|run| !inputs.contains(run));
        let merged = Compaction::new(&self.store, inputs, 0).finish()?;
        self.runs.extend(Some(merged).filter(|run| !run.is_empty()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryStore;

    #[test]
    fn counts_are_those_of_a_map_in_memory() {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
        let (mut counts, mut model) = (SpillingCounts::new(&store), [0; 256]);
        for step in 0..3000u32 {
            let [key, diff, ..] = xxhash_rust::xxh3::xxh3_64(&step.to_le_bytes()).to_le_bytes();
            let diff = Diff::from(diff % 8) - 1;
            assert_eq!(counts.get(&[key]), Ok(model[usize::from(key)]));
            counts.add(&[key], diff).unwrap();
            model[usize::from(key)] += diff;
        }
        assert!((1..=16).contains(&counts.runs.len()));
    }
}
