//! Builds a run in which each value has many keys of four bytes, as the rows of an inverted index have terms.
//!
//! [`RunBuilder`](crate::RunBuilder) would buffer the value once for each key, and sort all these entries. Here each
//! value is buffered once, and each key has a list of the numbers of its values, at about two bytes each. So twenty
//! times as many entries fit into the buffer, and if the values come in order, only the keys need sorting.

use std::mem::take;
use std::sync::Arc;

use hashbrown::HashMap;
use repr::{Diff, Timestamp, compare_bytes};

use crate::block::{put_varint, take_varint};
use crate::run_builder::merged;
use crate::{Block, Entry, Group, Result, Run, RunWriter, Store, consolidate};

/// The memory of a key in the map, and of its smallest list.
const KEY_BYTES: usize = 96;

pub struct PostingsBuilder {
    store: Arc<dyn Store>,
    buffer_bytes: usize,
    /// The buffered values with their updates, in the order of their arrival. Their keys are empty.
    values: Block,
    lists: HashMap<u32, ValueList>,
    list_bytes: usize,
    entry_bytes_max: usize,
    runs: Vec<Run>,
}

/// Ascending positions among the values, each as its distance from the one before.
#[derive(Default)]
struct ValueList {
    last: usize,
    distances: Vec<u8>,
}

impl PostingsBuilder {
    pub fn new(store: &Arc<dyn Store>, buffer_bytes: usize) -> PostingsBuilder {
        PostingsBuilder {
            store: Arc::clone(store),
            buffer_bytes,
            values: Block::default(),
            lists: HashMap::new(),
            list_bytes: 0,
            entry_bytes_max: size_of::<u32>(),
            runs: vec![],
        }
    }

    /// Adds an entry for each of the keys, which are stored in big-endian order.
    pub fn push(&mut self, keys: &[u32], value: &[u8], time: Timestamp, diff: Diff) -> Result<()> {
        if self.values.heap_bytes() + self.list_bytes + self.lists.len() * KEY_BYTES
            >= self.buffer_bytes
        {
            self.spill()?;
        }
        let at = self.values.len();
        self.values.push(Entry {
            key: &[],
            value,
            time,
            diff,
        });
        self.entry_bytes_max = self.entry_bytes_max.max(value.len());
        for key in keys {
            let list = self.lists.entry(*key).or_default();
            let before = list.distances.capacity();
            put_varint((at - list.last) as u64, &mut list.distances);
            self.list_bytes += list.distances.capacity() - before;
            list.last = at;
        }
        Ok(())
    }

    fn spill(&mut self) -> Result<()> {
        let (values, mut lists) = (
            take(&mut self.values),
            Vec::from_iter(take(&mut self.lists)),
        );
        self.list_bytes = 0;
        lists.sort_unstable_by_key(|(key, _)| *key);
        let are_sorted = values.entries().is_sorted_by_key(|entry| entry.value);
        let (mut writer, mut entries, mut updates) = (RunWriter::new(&self.store), vec![], vec![]);
        for (key, list) in lists {
            let (mut rest, mut at) = (&list.distances[..], 0);
            entries.clear();
            while let Some(distance) = take_varint(&mut rest) {
                at += distance as usize;
                entries.push(values.entry(at));
            }
            if !are_sorted {
                entries.sort_by(|a, b| compare_bytes(a.value, b.value));
            }
            for equal in entries.chunk_by(|a, b| compare_bytes(a.value, b.value).is_eq()) {
                updates.clear();
                updates.extend(equal.iter().map(|entry| (entry.time, entry.diff)));
                if updates.len() > 1 {
                    consolidate(&mut updates);
                }
                writer.push(Group {
                    key: &key.to_be_bytes(),
                    value: equal[0].value,
                    updates: &updates,
                })?;
            }
        }
        self.runs.push(writer.finish()?);
        Ok(())
    }

    pub fn finish(mut self) -> Result<Run> {
        self.spill()?;
        merged(&self.store, self.runs, self.entry_bytes_max)
    }
}
