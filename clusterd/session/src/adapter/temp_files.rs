//! The temporary files of queries that spill, in `<data-dir>/tmp`.
//!
//! A file is unlinked right after it is created. So the operating system frees its space however
//! the query or the process ends. Each call may block, and hands the thread's tasks over first.

use host::metrics::{IntCounter, IntGauge, counter, gauge};
use host::{Disk, DiskFile, OpenMode, block_in_place};
use parking_lot::Mutex;
use repr::error::Result;
use repr::{SqlError, SqlState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Four times the space below which the log refuses writes.
const FREE_BYTES_MIN: u64 = 512 << 20;
/// At least the size of all temporary files divided by this stays free, too. Tables and snapshots
/// need more room on a large disk.
const FREE_PART: u64 = 8;
/// A file grows by so much between two checks of the free space.
const CHECK_BYTES: u64 = 1 << 20;
/// Half of the file descriptors that connections cannot take.
const FILES_MAX: usize = 64;

/// The directory for temporary files, shared by the sessions of a node.
pub struct TempDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Whether the log lacks space already.
    is_disk_low: Box<dyn Fn() -> bool + Send + Sync>,
    next_name: AtomicU64,
    descriptors: Arc<Semaphore>,
    size: IntGauge,
    written: IntCounter,
}

/// The temporary files of one session, including those of its open cursors.
pub struct TempSpace {
    dir: Arc<TempDir>,
    bytes: AtomicU64,
    written_bytes: AtomicU64,
}

/// Creates the file of one query.
#[derive(Clone)]
struct Quota {
    space: Arc<TempSpace>,
    /// `temp_file_limit`.
    kilobytes_max: Option<u64>,
}

struct UnlinkedFile {
    quota: Quota,
    /// `None` only while this is dropped.
    file: Option<Box<dyn DiskFile>>,
    len: Mutex<u64>,
    _descriptor: OwnedSemaphorePermit,
}

impl TempDir {
    /// Removes the empty files of a process that was killed before it could unlink them.
    pub fn open(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        is_disk_low: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Arc<TempDir> {
        let path = data_dir.join("tmp");
        let names = disk.list(&path).unwrap_or_default();
        for name in names.iter().filter(|name| name.ends_with(".spill")) {
            if let Err(error) = disk.remove(&path.join(name)) {
                tracing::warn!(%error, name, "removing a temporary file failed");
            }
        }
        Arc::new(TempDir {
            disk,
            path,
            is_disk_low: Box::new(is_disk_low),
            next_name: AtomicU64::new(0),
            descriptors: Arc::new(Semaphore::new(FILES_MAX)),
            size: gauge(
                "clusterd_temp_file_bytes",
                "Size of the temporary files of queries.",
            ),
            written: counter(
                "clusterd_spilled_bytes_total",
                "Bytes that queries have written to temporary files.",
            ),
        })
    }

    fn create(&self) -> io::Result<Box<dyn DiskFile>> {
        match self.disk.create_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => created?,
        }
        let name = format!("{}.spill", self.next_name.fetch_add(1, Relaxed));
        let path = self.path.join(name);
        let file = self.disk.open(&path, OpenMode::CreateNew)?;
        self.disk.remove(&path)?;
        Ok(file)
    }

    fn check_free_space(&self) -> Result<()> {
        let free = self.disk.free_bytes(&self.path).map_err(failed("extend"))?;
        let reserve = FREE_BYTES_MIN.max(self.size.get().unsigned_abs() / FREE_PART);
        if free < reserve || (self.is_disk_low)() {
            let message = "could not extend a temporary file: the disk is nearly full";
            return Err(SqlError::new(SqlState::DISK_FULL, message)
                .with_detail(format!(
                    "The remaining {free} bytes are kept for the log and for tables."
                ))
                .with_hint("Free some space, or make the query more selective."));
        }
        Ok(())
    }
}

impl TempSpace {
    pub fn new(dir: &Arc<TempDir>) -> Arc<TempSpace> {
        Arc::new(TempSpace {
            dir: Arc::clone(dir),
            bytes: AtomicU64::new(0),
            written_bytes: AtomicU64::new(0),
        })
    }

    /// For a query that fails if the session's files together exceed this size.
    pub fn files(
        self: &Arc<Self>,
        kilobytes_max: Option<u64>,
    ) -> Arc<dyn batch_executor::TempFiles> {
        Arc::new(Quota {
            space: Arc::clone(self),
            kilobytes_max,
        })
    }

    /// Since the session began.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Relaxed)
    }
}

impl batch_executor::TempFiles for Quota {
    fn create(&self) -> Result<Box<dyn batch_executor::TempFile>> {
        let dir = &self.space.dir;
        let Ok(descriptor) = Arc::clone(&dir.descriptors).try_acquire_owned() else {
            let message = format!("{FILES_MAX} queries of this node have temporary files already");
            return Err(
                SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message)
                    .with_hint("Close cursors that are no longer needed, or try again later."),
            );
        };
        Ok(Box::new(UnlinkedFile {
            quota: self.clone(),
            file: Some(block_in_place(|| dir.create()).map_err(failed("create"))?),
            len: Mutex::new(0),
            _descriptor: descriptor,
        }))
    }
}

impl UnlinkedFile {
    fn file(&self) -> &dyn DiskFile {
        self.file
            .as_deref()
            .expect("it is open until it is dropped")
    }

    /// Counts the file as having at least this length, if the limits allow it.
    fn reserve(&self, end: u64) -> Result<()> {
        let (space, mut len) = (&self.quota.space, self.len.lock());
        if end <= *len {
            return Ok(());
        }
        let more = end - *len;
        if let Some(max) = self.quota.kilobytes_max
            && (space.bytes.load(Relaxed) + more).div_ceil(1024) > max
        {
            let message = format!("temporary file size exceeds temp_file_limit ({max}kB)");
            return Err(SqlError::new(
                SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                message,
            ));
        }
        if end.div_ceil(CHECK_BYTES) > len.div_ceil(CHECK_BYTES) {
            space.dir.check_free_space()?;
        }
        space.bytes.fetch_add(more, Relaxed);
        space.dir.size.add(more as i64);
        *len = end;
        Ok(())
    }
}

impl batch_executor::TempFile for UnlinkedFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        let (space, len) = (&self.quota.space, bytes.len() as u64);
        block_in_place(|| {
            self.reserve(offset + len)?;
            self.file()
                .write_at(offset, bytes)
                .map_err(failed("write to"))
        })?;
        space.written_bytes.fetch_add(len, Relaxed);
        space.dir.written.inc_by(len);
        Ok(())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        block_in_place(|| self.file().read_exact_at(offset, buffer)).map_err(failed("read from"))
    }
}

impl Drop for UnlinkedFile {
    fn drop(&mut self) {
        // Closing frees the blocks, which takes long for a large file.
        block_in_place(|| self.file = None);
        let (space, len) = (&self.quota.space, *self.len.get_mut());
        space.bytes.fetch_sub(len, Relaxed);
        space.dir.size.sub(len as i64);
    }
}

fn failed(action: &'static str) -> impl Fn(io::Error) -> SqlError {
    move |error| SqlError::io(&format!("{action} a temporary file"), &error)
}
