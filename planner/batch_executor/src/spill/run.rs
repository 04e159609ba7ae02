//! A run: rows on disk that are written once, and read in the same order any number of times.
//!
//! The pages of a run form one stream of bytes, so a row may be larger than a page. A row is its
//! length and its multiplicity as LEB128, and then its packed bytes.

use super::file::{Page, SpillFile};
use repr::{Diff, RowRef, SqlError};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) struct Run {
    file: Arc<SpillFile>,
    pages: Vec<Page>,
    pub rows: usize,
    /// Of the packed rows.
    pub bytes: usize,
    pub row_bytes_max: usize,
    /// The sum of the absolute multiplicities.
    pub copies: u64,
    /// Whether a multiplicity is below one.
    pub is_signed: bool,
}

impl Run {
    /// Takes over the pages of a run of the same query.
    pub fn append(&mut self, mut more: Run) {
        self.pages.append(&mut more.pages);
        self.rows += more.rows;
        self.bytes += more.bytes;
        self.row_bytes_max = self.row_bytes_max.max(more.row_bytes_max);
        self.copies = self.copies.saturating_add(more.copies);
        self.is_signed |= more.is_signed;
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.file.free(&self.pages);
    }
}

pub(crate) struct RunWriter {
    run: Run,
    /// Less than a page between calls.
    buffer: Vec<u8>,
    written_bytes: Option<Arc<AtomicU64>>,
}

impl RunWriter {
    pub fn new(file: Arc<SpillFile>, written_bytes: Option<Arc<AtomicU64>>) -> RunWriter {
        RunWriter {
            buffer: Vec::with_capacity(file.page_bytes),
            written_bytes,
            run: Run {
                file,
                pages: vec![],
                rows: 0,
                bytes: 0,
                row_bytes_max: 0,
                copies: 0,
                is_signed: false,
            },
        }
    }

    pub fn push(&mut self, row: RowRef<'_>, diff: Diff) -> Result<(), SqlError> {
        let run = &mut self.run;
        run.rows += 1;
        run.bytes += row.byte_len();
        run.row_bytes_max = run.row_bytes_max.max(row.byte_len());
        run.copies = run.copies.saturating_add(diff.unsigned_abs());
        run.is_signed |= diff < 1;
        self.write_number(row.byte_len() as u64)?;
        self.write_number(diff as u64)?;
        self.write(row.as_bytes())
    }

    pub fn finish(mut self) -> Result<Run, SqlError> {
        if !self.buffer.is_empty() {
            self.flush()?;
        }
        Ok(self.run)
    }

    fn write_number(&mut self, mut number: u64) -> Result<(), SqlError> {
        while number >= 0x80 {
            self.write(&[number as u8 | 0x80])?;
            number >>= 7;
        }
        self.write(&[number as u8])
    }

    #[inline]
    fn write(&mut self, mut bytes: &[u8]) -> Result<(), SqlError> {
        let page_bytes = self.run.file.page_bytes;
        while let Some((first, rest)) = bytes.split_at_checked(page_bytes - self.buffer.len()) {
            self.buffer.extend_from_slice(first);
            self.flush()?;
            bytes = rest;
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), SqlError> {
        self.run.pages.push(self.run.file.write(&self.buffer)?);
        if let Some(written) = &self.written_bytes {
            written.fetch_add(self.buffer.len() as u64, Ordering::Relaxed);
        }
        self.buffer.clear();
        Ok(())
    }
}

pub(crate) struct RunReader {
    run: Arc<Run>,
    rows_left: usize,
    next_page: usize,
    buffer: Vec<u8>,
    /// Where the unread bytes of the buffer begin.
    position: usize,
}

impl RunReader {
    pub fn new(run: Arc<Run>) -> RunReader {
        RunReader {
            rows_left: run.rows,
            run,
            next_page: 0,
            buffer: vec![],
            position: 0,
        }
    }

    pub fn is_at_end(&self) -> bool {
        self.rows_left == 0
    }

    pub fn next_row(&mut self) -> Result<Option<(RowRef<'_>, Diff)>, SqlError> {
        if self.is_at_end() {
            return Ok(None);
        }
        self.rows_left -= 1;
        let (len, diff) = (self.read_number()?, self.read_number()?);
        let row = RowRef::from_bytes(self.read(len as usize)?)
            .map_err(|error| SqlError::internal(format!("a spilled row is invalid: {error}")))?;
        Ok(Some((row, diff as Diff)))
    }

    fn read_number(&mut self) -> Result<u64, SqlError> {
        let (mut number, mut shift) = (0, 0);
        loop {
            let byte = self.read(1)?[0];
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
            shift += 7;
        }
    }

    #[inline]
    fn read(&mut self, len: usize) -> Result<&[u8], SqlError> {
        while self.buffer.len() - self.position < len {
            self.buffer.drain(..std::mem::take(&mut self.position));
            let page = &self.run.pages[self.next_page];
            self.run.file.read(page, &mut self.buffer)?;
            self.next_page += 1;
        }
        self.position += len;
        Ok(&self.buffer[self.position - len..self.position])
    }
}
