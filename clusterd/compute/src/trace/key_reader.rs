//! Reads chunks key by key, in ascending order, as if they were one batch.

use super::RowBatch;
use super::chunks::Chunks;
use super::cursor::MergingCursor;
use super::located_keys::LocatedKeys;
use crate::data::key::KeyRef;
use crate::data::ordered;
use crate::data::rows::{PrefixedBytes, partition_point};
use crate::data::types::{T, WideDiff};
use crate::pace::Stall;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::RowRef;

/// A value counts as a further step for this many bytes.
const BYTES_PER_STEP: usize = 256;

pub struct KeyReader {
    chunks: Chunks,
    chunk: Vec<RowBatch>,
    cursor: MergingCursor,
    located: LocatedKeys,
    /// The updates of the value that was read last.
    updates: Vec<(T, WideDiff)>,
}

impl KeyReader {
    pub fn new(chunks: Chunks) -> KeyReader {
        KeyReader {
            chunks,
            chunk: vec![],
            cursor: MergingCursor::new(&[]),
            located: LocatedKeys::default(),
            updates: vec![],
        }
    }

    /// Before any read: searches batches in memory for all keys that will be read, which is faster than
    /// for one after the other. The keys must ascend, and no others may be read.
    pub fn locate<'a>(&mut self, keys: impl Iterator<Item = KeyRef<'a>>) {
        if let Chunks::InMemory(_) = self.chunks
            && self.next_chunk() == Ok(true)
        {
            self.located = LocatedKeys::new(&self.chunk, keys);
        }
    }

    /// Skips the keys before the one with this number among those of [`KeyReader::locate`].
    #[inline]
    pub fn skip_to(&mut self, number: usize) {
        self.cursor.skip_to(&self.located, number);
    }

    /// Skips the keys before `from`. Returns the next key that has not been read to its end, and the
    /// chunk that it is in.
    pub fn seek(
        &mut self,
        from: Option<KeyRef<'_>>,
    ) -> Result<Option<(KeyRef<'_>, &[RowBatch])>, Stall> {
        loop {
            if let Some(from) = from
                && self.open_key() < Some(from)
            {
                self.cursor.open_at(&self.chunk, from);
            }
            if self.cursor.has_values() || self.has_next_key() {
                break;
            }
            if !self.next_chunk()? {
                return Ok(None);
            }
        }
        let next_keys = self.cursor.next_keys(&self.chunk);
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
            self.cursor.skip_values(&self.chunk, |values, unread| {
                let is_skipped = |at| ordered::section(values.index(at)) <= section;
                if is_skipped(unread.end - 1) {
                    unread.end
                } else {
                    partition_point(unread, is_skipped)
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
            Some(_) | None => self.cursor.open_at(&self.chunk, key),
        }
        loop {
            if let Some(from) = from {
                let from = PrefixedBytes::new(from.as_bytes());
                self.cursor
                    .skip_values(&self.chunk, |values, unread| values.seek(unread, from));
            }
            while self.cursor.has_values() {
                if *steps == 0 {
                    return Ok(false);
                }
                let updates = &mut self.updates;
                updates.clear();
                let value = self
                    .cursor
                    .take_value(&self.chunk, |_, time, diff| updates.push((time, diff)));
                *steps = steps.saturating_sub(1 + value.byte_len() / BYTES_PER_STEP);
                if !see(value, updates) {
                    return Ok(true);
                }
            }
            // The last key of a chunk may continue in the next one.
            if self.has_next_key() || !self.next_chunk()? {
                return Ok(true);
            }
            self.cursor.open_at(&self.chunk, key);
        }
    }

    /// The key that has unread values.
    #[inline]
    fn open_key(&self) -> Option<KeyRef<'_>> {
        self.cursor
            .has_values()
            .then(|| self.cursor.key(&self.chunk))?
    }

    fn has_next_key(&self) -> bool {
        self.cursor.next_keys(&self.chunk).next().is_some()
    }

    /// Returns false at the end.
    fn next_chunk(&mut self) -> Result<bool, Stall> {
        let Some(chunk) = self.chunks.next_chunk()? else {
            return Ok(false);
        };
        (self.cursor, self.chunk) = (MergingCursor::new(&chunk), chunk);
        Ok(true)
    }
}
