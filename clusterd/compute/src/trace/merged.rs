//! Reads batches in memory and on disk as one sorted sequence. It blocks, so it is not for workers.
//!
//! A [`parts::Merge`] reads all batches on disk. Those in memory wait in a list that is sorted by their
//! next rows. Each step takes the first row of both, and collects its updates from all that have it.

use super::{RowBatch, TraceBatch, stored};
use crate::data::key::{Key, KeyRef};
use crate::data::rows::{Item, PrefixedBytes};
use crate::data::types::{T, WideDiff};
use differential_dataflow::consolidation::consolidate;
use differential_dataflow::trace::implementations::BatchContainer;
use parts::{Merge, Result, Scan};
use repr::{RowPacker, RowRef};
use std::cmp::Ordering;
use std::ops::Range;

pub struct MergedRows {
    scan: Scan,
    memory: Vec<MemoryInput>,
    /// The inputs in memory that have a row, the next one last.
    order: Vec<u32>,
    disk: Option<Merge>,
    /// Whether `disk` is at a group that has not been taken.
    has_group: bool,
    key: Vec<u8>,
    value: RowPacker,
    updates: Vec<(T, WideDiff)>,
}

pub struct MergedRow<'a> {
    pub key: KeyRef<'a>,
    pub value: RowRef<'a>,
    /// Consolidated. Empty if they cancel out, so that a reader can stop among deleted rows.
    pub updates: &'a [(T, WideDiff)],
}

impl MergedRow<'_> {
    /// The cost of reading the row, in bytes.
    pub fn weight(&self) -> usize {
        const OVERHEAD_BYTES: usize = 16;
        OVERHEAD_BYTES
            + self.key.as_bytes().len()
            + self.value.byte_len()
            + size_of_val(self.updates)
    }
}

struct MemoryInput {
    batch: RowBatch,
    /// The numbers of the current key and value.
    key: usize,
    value: usize,
    /// The first bytes of the key, which decide most comparisons.
    prefix: u128,
    /// The values after the current one.
    left: Range<usize>,
}

impl MergedRows {
    /// Reads nothing yet. The batches must belong to one dataflow.
    pub fn new<'a>(batches: impl Iterator<Item = &'a TraceBatch>, scan: Scan) -> MergedRows {
        let (mut memory, mut runs, mut store) = (vec![], vec![], None);
        for batch in batches {
            match batch {
                TraceBatch::Memory(batch) => memory.push(MemoryInput {
                    batch: batch.clone(),
                    key: 0,
                    value: 0,
                    prefix: 0,
                    left: 0..0,
                }),
                TraceBatch::Disk(batch) => {
                    runs.push(batch.run().clone());
                    store = Some(batch.store());
                }
            }
        }
        let mut rows = MergedRows {
            disk: store.map(|store| Merge::new(store, &runs, &[], scan.clone())),
            scan,
            memory,
            order: vec![],
            has_group: false,
            key: vec![],
            value: RowPacker::new(),
            updates: vec![],
        };
        rows.open_memory(None);
        rows
    }

    /// Starts again with the rows of one key.
    pub fn restart_at(&mut self, key: &[u8]) -> Result<()> {
        self.scan.range.set_key(key);
        self.open_memory(None);
        self.has_group = false;
        self.disk
            .as_mut()
            .map_or(Ok(()), |disk| disk.restart_at(key))
    }

    /// Starts again with the rows of one key from this value on. The scan must go forwards.
    pub fn restart_at_value(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.scan.range.set_key(key);
        self.open_memory(Some(value));
        self.has_group = false;
        self.disk
            .as_mut()
            .map_or(Ok(()), |disk| disk.restart_at_value(key, value))
    }

    pub fn next_row(&mut self) -> Result<Option<MergedRow<'_>>> {
        if !self.has_group {
            self.step_disk()?;
        }
        // SAFETY: `disk` reads the runs of stored batches.
        let decode = |disk| unsafe { stored::decode(Merge::group(disk)) };
        let on_disk = self.disk.as_ref().filter(|_| self.has_group).map(decode);
        let in_memory = self
            .order
            .last()
            .map(|first| self.memory[*first as usize].pair());
        let heads = on_disk
            .map(|(key, value, _)| (key, value))
            .into_iter()
            .chain(in_memory);
        let first = if self.scan.backwards {
            heads.max()
        } else {
            heads.min()
        };
        let Some((key, value)) = first else {
            return Ok(None);
        };
        key.as_bytes().clone_into(&mut self.key);
        self.value.clear();
        self.value.extend_row(value);
        self.updates.clear();
        self.take_from_memory();
        self.take_from_disk()?;
        if self.updates.len() > 1 {
            consolidate(&mut self.updates);
        }
        let (key, value) = self.pair();
        Ok(Some(MergedRow {
            key,
            value,
            updates: &self.updates,
        }))
    }

    #[inline]
    fn pair(&self) -> (KeyRef<'_>, RowRef<'_>) {
        // SAFETY: the bytes were copied from a key.
        (
            unsafe { Key::from_item_bytes(&self.key) },
            self.value.as_row_ref(),
        )
    }

    fn take_from_memory(&mut self) {
        while let Some(&first) = self.order.last()
            && self.memory[first as usize].pair() == self.pair()
        {
            let (input, scan) = (&self.memory[first as usize], &self.scan);
            let updates = input.batch.updates_of(input.value);
            let wanted = updates.filter(|(time, _)| scan.times.contains(time));
            self.updates
                .extend(wanted.map(|(time, diff)| (time.max(scan.floor), diff)));
            self.order.pop();
            self.step_memory(first);
        }
    }

    fn take_from_disk(&mut self) -> Result<()> {
        while let Some(disk) = self.disk.as_ref().filter(|_| self.has_group) {
            let group = disk.group();
            // SAFETY: `disk` reads the runs of stored batches.
            let (key, value, factor) = unsafe { stored::decode(group) };
            if (key, value) != self.pair() {
                break;
            }
            let limbs = group.updates.iter();
            self.updates
                .extend(limbs.map(|(time, limb)| (*time, factor * (*limb).into())));
            self.step_disk()?;
        }
        Ok(())
    }

    fn step_disk(&mut self) -> Result<()> {
        let stepped = self.disk.as_mut().map_or(Ok(false), Merge::advance);
        self.has_group = stepped == Ok(true);
        stepped.map(drop)
    }

    fn open_memory(&mut self, first_value: Option<&[u8]>) {
        self.order.clear();
        for number in 0..self.memory.len() {
            let input = &mut self.memory[number];
            input.open(&self.scan);
            if let Some(value) = first_value {
                input.left.start = input
                    .batch
                    .vals
                    .search(input.left.clone(), PrefixedBytes::new(value));
            }
            self.step_memory(number as u32);
        }
    }

    /// Advances an input, and puts it into its place.
    fn step_memory(&mut self, number: u32) {
        if !self.memory[number as usize].step(self.scan.backwards) {
            return;
        }
        let input = &self.memory[number as usize];
        let earlier = if self.scan.backwards {
            Ordering::Greater
        } else {
            Ordering::Less
        };
        let is_later = |other: &u32| self.memory[*other as usize].compare(input) != earlier;
        if self.order.last().is_none_or(is_later) {
            self.order.push(number);
        } else {
            self.order
                .insert(self.order.partition_point(is_later), number);
        }
    }
}

impl MemoryInput {
    fn open(&mut self, scan: &Scan) {
        let (keys, range) = (&self.batch.keys, &scan.range);
        let start = keys.search(0..keys.len(), PrefixedBytes::new(&range.start));
        let seek = |end| keys.seek(start..keys.len(), PrefixedBytes::new(end));
        let end = range.end.as_deref().map_or(keys.len(), seek);
        self.left = self.batch.first_value(start)..self.batch.first_value(end);
        self.key = if scan.backwards { end } else { start };
    }

    /// Returns false at the end.
    fn step(&mut self, backwards: bool) -> bool {
        let next = if backwards {
            self.left.next_back()
        } else {
            self.left.next()
        };
        let Some(value) = next else {
            return false;
        };
        self.value = value;
        if backwards {
            self.key -= usize::from(value < self.batch.first_value(self.key));
        } else {
            self.key += usize::from(value == self.batch.first_value(self.key + 1));
        }
        let (key, mut first) = (self.batch.keys.index(self.key).as_bytes(), [0; 16]);
        let len = key.len().min(first.len());
        first[..len].copy_from_slice(&key[..len]);
        self.prefix = u128::from_be_bytes(first);
        true
    }

    #[inline]
    fn pair(&self) -> (KeyRef<'_>, RowRef<'_>) {
        (
            self.batch.keys.index(self.key),
            self.batch.vals.index(self.value),
        )
    }

    #[inline]
    fn compare(&self, other: &MemoryInput) -> Ordering {
        self.prefix
            .cmp(&other.prefix)
            .then_with(|| self.pair().cmp(&other.pair()))
    }
}
