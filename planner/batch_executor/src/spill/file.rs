//! The temporary file of a query, divided into pages. Pages are reused, so the file is only as
//! large as the runs that exist at the same time.

use super::{Spill, TempFile, TempFiles};
use repr::{SqlError, SqlState};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use xxhash_rust::xxh3::xxh3_64;

/// The most runs that an operator reads or writes at the same time. Each has a page in memory.
pub(super) const OPEN_RUNS_MAX: usize = 128;
/// A page has the threshold divided by this, so that even a short run fills several.
const PAGE_PART: usize = 64;
const PAGE_BYTES_MIN: usize = 8;
const PAGE_BYTES_MAX: usize = 32 * 1024;

pub(crate) struct SpillFile {
    pub page_bytes: usize,
    files: Arc<dyn TempFiles>,
    file: OnceLock<Result<Box<dyn TempFile>, SqlError>>,
    space: Mutex<Space>,
}

#[derive(Default)]
struct Space {
    end: u64,
    /// The offsets of unused pages.
    free: Vec<u64>,
}

/// The checksum stays in memory, so it also detects the earlier content of a reused page.
pub(super) struct Page {
    offset: u64,
    len: usize,
    checksum: u64,
}

impl SpillFile {
    pub fn new(spill: &Spill) -> SpillFile {
        let page_bytes = (spill.threshold_bytes / PAGE_PART).next_power_of_two();
        SpillFile {
            page_bytes: page_bytes.clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX),
            files: Arc::clone(&spill.files),
            file: OnceLock::new(),
            space: Mutex::default(),
        }
    }

    pub(super) fn write(&self, bytes: &[u8]) -> Result<Page, SqlError> {
        assert!(bytes.len() <= self.page_bytes);
        let offset = self.allocate();
        self.file()?.write_at(offset, bytes)?;
        Ok(Page {
            offset,
            len: bytes.len(),
            checksum: xxh3_64(bytes),
        })
    }

    /// Appends the page's bytes.
    pub(super) fn read(&self, page: &Page, buffer: &mut Vec<u8>) -> Result<(), SqlError> {
        let start = buffer.len();
        buffer.resize(start + page.len, 0);
        self.file()?.read_at(page.offset, &mut buffer[start..])?;
        if xxh3_64(&buffer[start..]) != page.checksum {
            let message = format!("wrong checksum at byte {} of a temporary file", page.offset);
            return Err(SqlError::new(SqlState::DATA_CORRUPTED, message));
        }
        Ok(())
    }

    pub(super) fn free(&self, pages: &[Page]) {
        // They are taken from the end, and so in their order.
        let offsets = pages.iter().rev().map(|page| page.offset);
        self.space().free.extend(offsets);
    }

    fn allocate(&self) -> u64 {
        let Space { end, free } = &mut *self.space();
        let next = *end + self.page_bytes as u64;
        free.pop().unwrap_or_else(|| std::mem::replace(end, next))
    }

    fn file(&self) -> Result<&dyn TempFile, SqlError> {
        let file = self.file.get_or_init(|| self.files.create());
        file.as_deref().map_err(Clone::clone)
    }

    fn space(&self) -> MutexGuard<'_, Space> {
        self.space.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
