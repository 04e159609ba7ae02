//! Segment files: names, creation, and the reserve of empty ones.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{Disk, DiskFile, OpenMode};

use super::WalError;
use super::format;

/// Name of a segment that is not part of the log yet. If the process dies before it is, the next
/// start overwrites the file.
const HIDDEN: &str = "new.tmp";

/// Name of segment `number` in `dir`.
pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:016x}.wal"))
}

/// The segment number in a file name; `None` for other files.
pub(super) fn number(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".wal")?;
    (digits.len() == 16)
        .then(|| u64::from_str_radix(digits, 16).ok())
        .flatten()
}

/// A segment file, open for reading and writing.
#[derive(Clone)]
pub(super) struct Segment {
    pub number: u64,
    pub file: Arc<dyn DiskFile>,
    pub file_bytes: u64,
    /// The segment's disk space was reserved when it was created, so writes within the file do not
    /// fail for lack of space.
    pub is_reserved: bool,
}

impl Segment {
    /// Creates segment `number` with all its space, filled with zeros, and makes its name durable.
    pub fn create(
        disk: &dyn Disk,
        dir: &Path,
        number: u64,
        file_bytes: u64,
    ) -> Result<Segment, WalError> {
        Segment::create_at(disk, path(dir, number), number, file_bytes)
    }

    /// Creates segment `number` under a temporary name, until [`Segment::publish`]. On a full disk
    /// it is smaller, but has at least `least_bytes`.
    pub fn create_hidden(
        disk: &dyn Disk,
        dir: &Path,
        number: u64,
        file_bytes: u64,
        least_bytes: u64,
    ) -> Result<Segment, WalError> {
        let mut file_bytes = file_bytes;
        loop {
            match Segment::create_at(disk, dir.join(HIDDEN), number, file_bytes) {
                Err(error) if error.is_full() && file_bytes / 2 >= least_bytes => file_bytes /= 2,
                made => return made,
            }
        }
    }

    /// Gives the hidden segment its final name, durably. Replaces the file that had it, if any.
    pub fn publish(&self, disk: &dyn Disk, dir: &Path) -> Result<(), WalError> {
        let path = path(dir, self.number);
        disk.rename(&dir.join(HIDDEN), &path)
            .and_then(|()| disk.sync_dir(dir))
            .map_err(|e| WalError::io("publish", path, e))
    }

    fn create_at(
        disk: &dyn Disk,
        path: PathBuf,
        number: u64,
        file_bytes: u64,
    ) -> Result<Segment, WalError> {
        let made = Segment::try_create(disk, &path, file_bytes);
        match made {
            Ok((file, is_reserved)) => Ok(Segment {
                number,
                file,
                file_bytes,
                is_reserved,
            }),
            Err(source) => {
                // A write into a segment must not fail for lack of space, so none is kept without
                // its space.
                let _ = disk.remove(&path);
                Err(WalError::io("create", path, source))
            }
        }
    }

    fn try_create(
        disk: &dyn Disk,
        path: &Path,
        file_bytes: u64,
    ) -> io::Result<(Arc<dyn DiskFile>, bool)> {
        let file: Arc<dyn DiskFile> = disk.open(path, OpenMode::Truncate)?.into();
        let is_reserved = file.preallocate(file_bytes)?;
        file.sync_data()?;
        disk.sync_dir(path.parent().unwrap_or(path))?;
        Ok((file, is_reserved))
    }

    /// Stream bytes that fit into it.
    pub fn capacity(&self) -> usize {
        format::stream_capacity(self.file_bytes)
    }

    /// Reads stream bytes `at..at + len`.
    pub fn read_stream(&self, at: usize, len: usize) -> io::Result<Vec<u8>> {
        let base = format::file_offset(at) / format::SECTOR_BYTES * format::SECTOR_BYTES;
        let end = format::file_offset(at + len - 1) + 1;
        let mut framed = vec![0; end - base];
        self.file.read_exact_at(base as u64, &mut framed)?;
        let mut out = vec![0; len];
        if !format::unframe(&framed, base, at, &mut out) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(out)
    }
}

/// Empty segments made in advance, so that switching to the next one never waits for the disk, and
/// a full disk still leaves space to delete data.
#[derive(Default)]
pub(super) struct Spares {
    pub ready: VecDeque<Segment>,
    /// Numbers of segments to remove, oldest first.
    pub dead: VecDeque<u64>,
    /// Number of the next segment to create.
    pub next: u64,
    /// A new segment cannot be made for lack of disk space.
    pub full: bool,
    /// A new segment cannot be made because too many files are open. The next try may succeed, and
    /// the disk is not full.
    pub lacks_files: bool,
    pub stop: bool,
}

impl Spares {
    /// Disk space that they are still going to take, on a file system that cannot reserve it.
    pub fn unreserved_bytes(&self) -> u64 {
        let unreserved = self.ready.iter().filter(|segment| !segment.is_reserved);
        unreserved.map(|segment| segment.file_bytes).sum()
    }
}

/// A file's content without the zeros at its end, in whole sectors, and the file's size.
///
/// A segment with a header is read to its end: file systems have reported holes where a process had
/// written data just before it died. A segment without one was usually made in advance and is a
/// single hole, so only what the file system reports as data is read.
pub(super) fn read_data(disk: &dyn Disk, path: &Path) -> io::Result<(Vec<u8>, usize)> {
    const CHUNK_BYTES: usize = 1 << 20;
    let file = disk.open(path, OpenMode::Read)?;
    let file_bytes = file.len()? as usize;
    let mut head = vec![0; format::SECTOR_BYTES.min(file_bytes)];
    file.read_exact_at(0, &mut head)?;
    let end = match written_end(&head) {
        0 => file_bytes.min(file.data_end()? as usize),
        _ => file_bytes,
    };
    // Most chunks are zeros: they take no memory, and are not checked again.
    let (mut bytes, mut chunk) = (Vec::new(), vec![0; CHUNK_BYTES.min(end)]);
    for at in (0..end).step_by(CHUNK_BYTES) {
        let chunk = &mut chunk[..CHUNK_BYTES.min(end - at)];
        file.read_exact_at(at as u64, chunk)?;
        let written = written_end(chunk);
        if written > 0 {
            bytes.resize(at, 0);
            bytes.extend_from_slice(&chunk[..written]);
        }
    }
    bytes.resize(bytes.len().next_multiple_of(format::SECTOR_BYTES), 0);
    Ok((bytes, file_bytes))
}

/// Offset after which `file` holds only zeros. They fill most of an unfinished segment, so whole
/// chunks are compared.
pub(super) fn written_end(file: &[u8]) -> usize {
    const ZEROS: [u8; 4096] = [0; 4096];
    let mut end = file.len();
    while end > 0 {
        let start = end.saturating_sub(ZEROS.len());
        if file[start..end] != ZEROS[..end - start] {
            break;
        }
        end = start;
    }
    file[..end]
        .iter()
        .rposition(|b| *b != 0)
        .map_or(0, |last| last + 1)
}
