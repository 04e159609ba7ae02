//! Writes files. A file gets the name of its part only when it is complete and synced.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fault_injection::Bug;
use host::{DiskFile, OpenMode};
use parts::{Checksum, NewFile, Part, PartId, Result};
use repr::{SqlError, SqlState};

use super::{PartFiles, TEMPORARY, file_error};

struct TemporaryFile {
    files: Arc<PartFiles>,
    id: PartId,
    path: PathBuf,
    file: Box<dyn DiskFile>,
    len: u64,
    /// The length at which the file is synced next.
    sync_at: u64,
    is_renamed: bool,
}

impl TemporaryFile {
    fn new(files: Arc<PartFiles>, id: PartId) -> Result<TemporaryFile> {
        // A part may be copied twice at a time.
        static ATTEMPTS: AtomicU64 = AtomicU64::new(0);
        let path = files.dir.join(format!(
            "{id}.{:016x}{TEMPORARY}",
            ATTEMPTS.fetch_add(1, Ordering::Relaxed)
        ));
        let disk = &files.host.disk;
        let file = disk
            .create_dir_all(&files.dir)
            .and_then(|()| disk.open(&path, OpenMode::CreateNew));
        let file = file.map_err(|error| file_error("create", id, &error))?;
        Ok(TemporaryFile {
            sync_at: files.sync_interval.bytes(),
            files,
            id,
            path,
            file,
            len: 0,
            is_renamed: false,
        })
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let PartFiles {
            config,
            written_bytes,
            ..
        } = &*self.files;
        (config.interrupt)()?;
        let len = bytes.len() as u64;
        if !self.files.has_room_for(len) {
            return Err(SqlError::new(
                SqlState::DISK_FULL,
                "could not write rows: the disk is nearly full",
            )
            .with_hint(
                "Free some space. Reads, TRUNCATE, DROP and DELETE of a few rows still work.",
            ));
        }
        written_bytes.inc_by(len);
        self.write(bytes)
            .map_err(|error| file_error("write", self.id, &error))
    }

    fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let (clock, interval) = (&self.files.host.clock, &self.files.sync_interval);
        while !bytes.is_empty() {
            if self.len == self.sync_at {
                let began = clock.now();
                self.file.sync_data()?;
                interval.note_sync(clock.now().since(began));
                self.sync_at += interval.bytes();
            }
            let (piece, rest) = bytes.split_at(bytes.len().min((self.sync_at - self.len) as usize));
            self.file.write_at(self.len, piece)?;
            self.len += piece.len() as u64;
            bytes = rest;
        }
        Ok(())
    }

    fn finish(mut self) -> Result<()> {
        let (files, failed) = (&self.files, |error| file_error("write", self.id, &error));
        self.file.sync_data().map_err(failed)?;
        files
            .host
            .disk
            .rename(&self.path, &files.path(self.id))
            .map_err(failed)?;
        self.is_renamed = true;
        files.forget_file(self.id);
        if Bug::PartNameUnsynced.is_active() {
            return Ok(());
        }
        files.host.disk.sync_dir(&files.dir).map_err(failed)
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if !self.is_renamed {
            // Otherwise the next start removes it.
            let _ = self.files.host.disk.remove(&self.path);
        }
    }
}

struct NewPart {
    file: TemporaryFile,
    _pin: Arc<()>,
}

pub(super) fn create(files: Arc<PartFiles>) -> Result<Box<dyn NewFile>> {
    let starting = || {
        SqlError::new(
            SqlState::CANNOT_CONNECT_NOW,
            "the database system is starting up",
        )
    };
    let (id, _pin) = files.pins.allocate().ok_or_else(starting)?;
    Ok(Box::new(NewPart {
        file: TemporaryFile::new(files, id)?,
        _pin,
    }))
}

impl NewFile for NewPart {
    fn id(&self) -> PartId {
        self.file.id
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.file.append(bytes)
    }

    fn finish(self: Box<Self>, part: &Arc<Part>) -> Result<()> {
        self.file.files.pins.watch([part]);
        self.file.finish()
    }
}

/// A part that is being copied to this node. It replaces the local file, if there is one.
pub struct IncomingCopy {
    file: TemporaryFile,
    checksum: Box<Checksum>,
    expected: u64,
}

impl IncomingCopy {
    pub fn new(files: &Arc<PartFiles>, part: &Part) -> Result<IncomingCopy> {
        Ok(IncomingCopy {
            file: TemporaryFile::new(Arc::clone(files), part.id)?,
            checksum: Box::default(),
            expected: part.checksum,
        })
    }

    pub fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.checksum.update(bytes);
        self.file.append(bytes)
    }

    /// # Errors
    /// XX001 if the bytes were not those of the part.
    pub fn finish(self) -> Result<()> {
        if self.checksum.digest() != self.expected {
            return Err(parts::damaged(self.file.id));
        }
        self.file.finish()
    }
}
