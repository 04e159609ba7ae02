//! Reads chunks key by key, in ascending order, as if they were one batch.

use super::RowBatch;
use super::chunks::Chunks;
use crate::data::key::KeyRef;
use crate::data::ordered;
use crate::data::rows::{PrefixedBytes, partition_point};
use crate::data::types::{T, WideDiff};
use crate::pace::Stall;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::RowRef;
use std::cmp::Ordering;
use std::ops::Range;

/// A value counts as a further step for this many bytes.
const BYTES_PER_STEP: usize = 256;

pub struct KeyReader {
    chunks: Chunks,
    chunk: Vec<RowBatch>,
    /// For each batch of the chunk, the first key that has been neither skipped nor opened.
    next_keys: Vec<usize>,
    /// The batches that have unread values of the key that was opened last.
    open: Vec<OpenKey>,
    updates: Vec<(T, WideDiff)>,
}

struct OpenKey {
    batch: usize,
    key: usize,
    values: Range<usize>,
}

impl KeyReader {
    pub fn new(chunks: Chunks) -> KeyReader {
        KeyReader {
            chunks,
            chunk: vec![],
            next_keys: vec![],
            open: vec![],
            updates: vec![],
        }
    }

    /// Skips the keys before `from`. Returns the next key that has not been read to its end, and the
    /// chunk that it is in.
    pub fn seek(
        &mut self,
        from: Option<KeyRef<'_>>,
    ) -> Result<Option<(KeyRef<'_>, &[RowBatch])>, Stall> {
        if self.open_key() < from {
            self.open.clear();
        }
        while self.open.is_empty() {
            if let Some(from) = from {
                self.open_at(from);
            }
            if !self.open.is_empty() || self.has_next_key() {
                break;
            }
            if !self.next_chunk()? {
                return Ok(None);
            }
        }
        let next_keys = self
            .chunk
            .iter()
            .zip(&self.next_keys)
            .filter_map(|(batch, at)| batch.keys.get(*at));
        Ok(self
            .open_key()
            .or_else(|| next_keys.min())
            .map(|key| (key, &self.chunk[..])))
    }

    /// Shows further values of a key with their updates, and takes their cost off `steps`. Returns
    /// whether those were the last.
    pub fn read(
        &mut self,
        key: KeyRef<'_>,
        steps: &mut usize,
        mut see: impl FnMut(RowRef<'_>, &[(T, WideDiff)]),
    ) -> Result<bool, Stall> {
        self.read_while((key, None), steps, |value, updates| {
            see(value, updates);
            true
        })
    }

    /// As `read`. If `see` returns false, the rest of its value's section (see `ordered`) may be skipped.
    pub fn read_sections(
        &mut self,
        key: KeyRef<'_>,
        steps: &mut usize,
        mut see: impl FnMut(RowRef<'_>, &[(T, WideDiff)]) -> bool,
    ) -> Result<bool, Stall> {
        loop {
            let mut skipped = None;
            let is_done = self.read_while((key, None), steps, |value, updates| {
                skipped = (!see(value, updates)).then(|| ordered::section(value));
                skipped.is_none()
            })?;
            let Some(section) = skipped else {
                return Ok(is_done);
            };
            self.open.retain_mut(|OpenKey { batch, values, .. }| {
                let is_skipped =
                    |at| ordered::section(self.chunk[*batch].vals.index(at)) <= section;
                !is_skipped(values.end - 1) && {
                    values.start = partition_point(values.clone(), is_skipped);
                    true
                }
            });
        }
    }

    /// As `read`, from a value on. The one for which `see` returns false is the last that is consumed.
    pub fn read_while(
        &mut self,
        (key, from): (KeyRef<'_>, Option<RowRef<'_>>),
        steps: &mut usize,
        mut see: impl FnMut(RowRef<'_>, &[(T, WideDiff)]) -> bool,
    ) -> Result<bool, Stall> {
        match self.open_key() {
            Some(open) if open >= key => debug_assert_eq!(open, key, "keys are read in order"),
            Some(_) | None => self.open_at(key),
        }
        loop {
            if let Some(from) = from {
                self.skip_values(from);
            }
            while !self.open.is_empty() {
                if *steps == 0 {
                    return Ok(false);
                }
                let (value, updates) = self.take_value();
                *steps = steps.saturating_sub(1 + value.byte_len() / BYTES_PER_STEP);
                if !see(value, updates) {
                    return Ok(true);
                }
            }
            // The last key of a chunk may continue in the next one.
            if self.has_next_key() || !self.next_chunk()? {
                return Ok(true);
            }
            self.open_at(key);
        }
    }

    fn open_key(&self) -> Option<KeyRef<'_>> {
        self.open
            .first()
            .map(|open| self.chunk[open.batch].keys.index(open.key))
    }

    fn has_next_key(&self) -> bool {
        self.chunk
            .iter()
            .zip(&self.next_keys)
            .any(|(batch, at)| *at < batch.keys.len())
    }

    /// Returns false at the end.
    fn next_chunk(&mut self) -> Result<bool, Stall> {
        let Some(chunk) = self.chunks.next_chunk()? else {
            return Ok(false);
        };
        (self.next_keys, self.chunk) = (vec![0; chunk.len()], chunk);
        Ok(true)
    }

    /// Skips all lesser keys, and opens this one in the batches that have it.
    fn open_at(&mut self, key: KeyRef<'_>) {
        let key = PrefixedBytes::new(key.as_bytes());
        self.open.clear();
        for (number, (batch, at)) in self.chunk.iter().zip(&mut self.next_keys).enumerate() {
            let keys = &batch.keys;
            let mut order = keys.compare_at(*at, key);
            if order.is_lt() {
                *at = keys.seek(*at + 1..keys.len(), key);
                order = keys.compare_at(*at, key);
            }
            if order.is_eq() {
                self.open.push(OpenKey {
                    batch: number,
                    key: *at,
                    values: batch.first_value(*at)..batch.first_value(*at + 1),
                });
                *at += 1;
            }
        }
    }

    fn skip_values(&mut self, before: RowRef<'_>) {
        let before = PrefixedBytes::new(before.as_bytes());
        self.open.retain_mut(|OpenKey { batch, values, .. }| {
            values.start = self.chunk[*batch].vals.seek(values.clone(), before);
            values.start < values.end
        });
    }

    /// The least unread value of the open key, with its updates from all batches, the oldest first.
    #[inline(always)]
    fn take_value(&mut self) -> (RowRef<'_>, &[(T, WideDiff)]) {
        let [OpenKey { batch, values, .. }] = &mut self.open[..] else {
            return self.take_least_value();
        };
        let (batch, at) = (&self.chunk[*batch], values.start);
        values.start += 1;
        if values.start == values.end {
            self.open.clear();
        }
        self.updates.clear();
        for update in batch.updates_of(at) {
            self.updates.push(update);
        }
        (batch.vals.index(at), &self.updates)
    }

    /// As `take_value`, for a key that several batches have.
    fn take_least_value(&mut self) -> (RowRef<'_>, &[(T, WideDiff)]) {
        let chunk = &self.chunk;
        let head = |open: &OpenKey| chunk[open.batch].vals.prefixed(open.values.start);
        let (mut least, mut value, mut repeats) = (&self.open[0], head(&self.open[0]), false);
        for open in &self.open[1..] {
            let other = chunk[open.batch].vals.prefixed(open.values.start);
            match other.compare(value) {
                Ordering::Less => (least, value, repeats) = (open, other, false),
                Ordering::Equal => repeats = true,
                Ordering::Greater => {}
            }
        }
        let (first, at) = (least.batch, least.values.start);
        self.updates.clear();
        self.open.retain_mut(|open| {
            if open.batch == first || repeats && head(open).compare(value).is_eq() {
                self.updates
                    .extend(chunk[open.batch].updates_of(open.values.start));
                open.values.start += 1;
            }
            !open.values.is_empty()
        });
        (chunk[first].vals.index(at), &self.updates)
    }
}
