//! Reads chunks key by key, in ascending order, as if they were one batch.

use super::RowBatch;
use super::batch::SortedCursor;
use super::chunks::Chunks;
use crate::data::key::KeyRef;
use crate::data::types::{T, WideDiff};
use crate::pace::Stall;
use differential_dataflow::trace::cursor::{Cursor, CursorList, cursor_list};
use repr::RowRef;

/// A value counts as a further step for this many bytes.
const BYTES_PER_STEP: usize = 256;

pub struct KeyReader {
    chunks: Chunks,
    chunk: Vec<RowBatch>,
    cursor: CursorList<SortedCursor>,
    updates: Vec<(T, WideDiff)>,
}

impl KeyReader {
    pub fn new(chunks: Chunks) -> KeyReader {
        let (cursor, chunk) = cursor_list(Vec::<RowBatch>::new());
        KeyReader {
            chunks,
            chunk,
            cursor,
            updates: vec![],
        }
    }

    /// Skips the keys before `from`. Returns the next key that has not been read to its end, and the
    /// chunk that it is in.
    pub fn seek(
        &mut self,
        from: Option<KeyRef<'_>>,
    ) -> Result<Option<(KeyRef<'_>, &[RowBatch])>, Stall> {
        loop {
            match (self.cursor.get_key(&self.chunk), from) {
                (Some(key), Some(from)) if key < from => self.cursor.seek_key(&self.chunk, from),
                (Some(_), _) => return Ok(Some((self.cursor.key(&self.chunk), &self.chunk))),
                (None, _) => match self.chunks.next_chunk()? {
                    Some(chunk) => (self.cursor, self.chunk) = cursor_list(chunk),
                    None => return Ok(None),
                },
            }
        }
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

    /// As `read`, from a value on. The one for which `see` returns false is the last.
    pub fn read_while(
        &mut self,
        (key, from): (KeyRef<'_>, Option<RowRef<'_>>),
        steps: &mut usize,
        mut see: impl FnMut(RowRef<'_>, &[(T, WideDiff)]) -> bool,
    ) -> Result<bool, Stall> {
        while self.seek(Some(key))?.is_some_and(|(found, _)| found == key) {
            if let Some(from) = from {
                self.cursor.seek_val(&self.chunk, from);
            }
            while let Some(value) = self.cursor.get_val(&self.chunk) {
                if *steps == 0 {
                    return Ok(false);
                }
                *steps = steps.saturating_sub(1 + value.byte_len() / BYTES_PER_STEP);
                self.updates.clear();
                self.cursor
                    .map_times(&self.chunk, |time, diff| self.updates.push((*time, *diff)));
                if !see(value, &self.updates) {
                    return Ok(true);
                }
                self.cursor.step_val(&self.chunk);
            }
            self.cursor.step_key(&self.chunk);
        }
        Ok(true)
    }
}
