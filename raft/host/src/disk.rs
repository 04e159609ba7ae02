//! Files: positional reads and writes, preallocation, and the three syncs a crash-safe format
//! needs.

use std::fs::{DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Whether [`Disk::open`] expects the file to exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist; it is only read.
    Read,
    /// The file must exist; it is read and written.
    Write,
    /// The file must not exist; it is created empty.
    CreateNew,
    /// The file is created empty; one that exists is emptied.
    Truncate,
}

/// The only access to files. Creating, renaming or removing a file survives a crash only after
/// [`Disk::sync_dir`] on its directory; its bytes only after [`DiskFile::sync_data`].
pub trait Disk: Send + Sync + 'static {
    /// Opens a file. Errors: those of the file system; `AlreadyExists` and `NotFound` according to
    /// [`OpenMode`].
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>>;

    /// Atomically renames the file to `to`, replacing an existing file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes an empty directory.
    fn remove_dir(&self, dir: &Path) -> io::Result<()>;

    /// Names of the files in `dir`, sorted; subdirectories are left out.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Names of the directories in `dir`, sorted.
    fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates one directory, whose parent must exist. Its name is durable after [`Disk::sync_dir`]
    /// on the parent.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Keeps other users of the machine out of a directory that was made without this trait.
    fn make_private(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Creates `dir` and its missing parents, and makes their names durable; also the name of an
    /// existing `dir`, because the process that created it may have died before syncing it.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut missing = Vec::new();
        for dir in dir.ancestors() {
            if dir.as_os_str().is_empty() || self.exists(dir)? {
                break;
            }
            missing.push(dir);
        }
        for dir in missing.iter().rev() {
            match self.create_dir(dir) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => created?,
            }
        }
        let parents = dir.ancestors().skip(1).take(missing.len().max(1));
        for parent in parents {
            match self.sync_dir(parent) {
                // An existing directory may have a parent that this process cannot open, or be on a
                // read-only file system that cannot sync.
                Err(error) if missing.is_empty() && is_not_ours(&error) => {}
                synced => synced?,
            }
        }
        Ok(())
    }

    /// Makes the names in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Bytes that an unprivileged process can still allocate on the file system of `dir`.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;

    /// Whether a file or directory of that name exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// Takes the exclusive lock on `path`, creating the file when missing. Held until the guard is
    /// dropped or the process ends. Errors: `WouldBlock` when another process holds it.
    fn lock(&self, path: &Path) -> io::Result<DiskLock>;

    /// Reads the whole file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let len = usize::try_from(file.len()?)
            .map_err(|_| io::Error::from(io::ErrorKind::OutOfMemory))?;
        let mut bytes = vec![0; len];
        file.read_exact_at(0, &mut bytes)?;
        Ok(bytes)
    }
}

/// Whether the error means that this process never writes to the directory, so that it need not be
/// synced.
fn is_not_ours(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::PermissionDenied
            | io::ErrorKind::ReadOnlyFilesystem
            // Read-only file systems such as squashfs.
            | io::ErrorKind::InvalidInput
    )
}

/// An open file. Shared by threads: every call names its position.
pub trait DiskFile: Send + Sync {
    /// Reads up to `buf.len()` bytes at `offset`; fewer only at the end of the file.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize>;

    /// Fills `buf` from `offset` if that takes no wait for the device.
    fn read_cached_at(&self, _offset: u64, _buf: &mut [u8]) -> bool {
        false
    }

    /// Writes all of `bytes` at `offset`, growing the file when needed. Errors: `StorageFull` and
    /// others; then any part of the bytes may have been written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Bytes in the file.
    fn len(&self) -> io::Result<u64>;

    /// End of the last data known to the file system (`SEEK_HOLE`); the file's length if unknown.
    /// This is only a hint that saves time: file systems have reported holes where a process had
    /// just written data. To be sure not to miss data, read the file.
    fn data_end(&self) -> io::Result<u64> {
        self.len()
    }

    /// True for a file of no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates the file, or extends it with zeros that occupy no space yet.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Reserves space for `len` bytes; the file becomes at least `len` long and reads as zeros
    /// where nothing was written. False: the file system cannot reserve space, so later writes
    /// within the length may fail for lack of it. Errors: `StorageFull`.
    fn preallocate(&self, len: u64) -> io::Result<bool>;

    /// Makes the file's bytes and length durable (`fdatasync`). After an error the durable content
    /// is unknown.
    fn sync_data(&self) -> io::Result<()>;

    /// Fills `buf` from `offset`. Errors: `UnexpectedEof` when the file ends before.
    fn read_exact_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let mut done = 0;
        while done < buf.len() {
            let n = self.read_at(offset + done as u64, &mut buf[done..])?;
            if n == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            done += n;
        }
        Ok(())
    }
}

/// An exclusive lock on a path, released on drop.
pub struct DiskLock {
    _guard: Box<dyn std::any::Any + Send + Sync>,
}

impl DiskLock {
    /// A lock that lasts as long as `guard`.
    pub fn new(guard: Box<dyn std::any::Any + Send + Sync>) -> DiskLock {
        DiskLock { _guard: guard }
    }
}

impl std::fmt::Debug for DiskLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DiskLock")
    }
}

/// The machine's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

/// Names of the directories, or of everything else, in `dir`.
fn names(dir: &Path, dirs: bool) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() != dirs {
            continue;
        }
        // This process creates only names in UTF-8.
        if let Ok(name) = entry.file_name().into_string() {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        // Logs and keys must not be readable by other users.
        options.read(true).mode(0o600);
        match mode {
            OpenMode::Read => {}
            OpenMode::Write => {
                options.write(true);
            }
            OpenMode::CreateNew => {
                options.write(true).create_new(true);
            }
            OpenMode::Truncate => {
                options.write(true).create(true).truncate(true);
            }
        }
        Ok(Box::new(RealFile {
            file: options.open(path)?,
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        std::fs::remove_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        names(dir, false)
    }

    fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>> {
        names(dir, true)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(dir)
    }

    fn make_private(&self, dir: &Path) -> io::Result<()> {
        let others = std::fs::metadata(dir)?.permissions().mode() & 0o077;
        match others {
            0 => Ok(()),
            _ => std::fs::set_permissions(dir, Permissions::from_mode(0o700)),
        }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // The parent of a relative path with a single component is empty.
        let dir = if dir.as_os_str().is_empty() {
            Path::new(".")
        } else {
            dir
        };
        File::open(dir)?.sync_all()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(DiskLock::new(Box::new(file))),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

struct RealFile {
    file: File,
}

/// Whether the file system writes to a new location each time, regardless of preallocation: btrfs,
/// ZFS, bcachefs. False if it cannot be determined.
#[cfg(target_os = "linux")]
fn copies_on_write(file: &File) -> bool {
    const MAGICS: [u32; 3] = [0x9123_683e, 0x2fc1_2fc1, 0xca45_1a4e];
    let found = rustix::fs::fstatfs(file);
    found.is_ok_and(|found| MAGICS.contains(&(found.f_type as u32)))
}

impl DiskFile for RealFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(buf, offset)
    }

    #[cfg(target_os = "linux")]
    fn read_cached_at(&self, offset: u64, buf: &mut [u8]) -> bool {
        let (len, flags) = (buf.len(), rustix::io::ReadWriteFlags::NOWAIT);
        rustix::io::preadv2(&self.file, &mut [io::IoSliceMut::new(buf)], offset, flags) == Ok(len)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn data_end(&self) -> io::Result<u64> {
        use rustix::fs::{SeekFrom, seek};
        use rustix::io::Errno;

        let mut end = 0;
        loop {
            let hole = seek(&self.file, SeekFrom::Data(end))
                .and_then(|data| seek(&self.file, SeekFrom::Hole(data)));
            match hole {
                Ok(hole) if hole > end => end = hole,
                // No data at or after `end`.
                Err(Errno::NXIO) => return Ok(end),
                Ok(_) | Err(_) => return self.len(),
            }
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn preallocate(&self, len: u64) -> io::Result<bool> {
        #[cfg(target_os = "linux")]
        match rustix::fs::fallocate(&self.file, rustix::fs::FallocateFlags::empty(), 0, len) {
            Ok(()) => return Ok(!copies_on_write(&self.file)),
            Err(rustix::io::Errno::OPNOTSUPP) => {}
            Err(error) => return Err(error.into()),
        }
        // Some overlays and network mounts lack fallocate, and APFS copies on write. Only the length is
        // set there.
        if self.len()? < len {
            self.file.set_len(len)?;
        }
        Ok(false)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn real_disk_round_trip_and_lock() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk;
        let path = dir.path().join("a");
        let file = disk.open(&path, OpenMode::CreateNew).unwrap();
        // Whether space can be reserved depends on the file system that the tests use.
        let _ = file.preallocate(8192).unwrap();
        file.write_at(5000, b"hello").unwrap();
        file.sync_data().unwrap();
        assert_eq!(file.len().unwrap(), 8192);
        let data_end = file.data_end().unwrap();
        assert!((5005..=8192).contains(&data_end), "{data_end}");
        let bytes = disk.read(&path).unwrap();
        assert_eq!(&bytes[5000..5005], b"hello");
        assert!(bytes[..5000].iter().all(|b| *b == 0));
        assert_eq!(
            disk.open(&path, OpenMode::CreateNew).err().unwrap().kind(),
            io::ErrorKind::AlreadyExists
        );
        disk.rename(&path, &dir.path().join("b")).unwrap();
        disk.sync_dir(dir.path()).unwrap();
        assert_eq!(disk.list(dir.path()).unwrap(), vec!["b"]);
        assert!(disk.free_bytes(dir.path()).unwrap() > 0);

        let deep = dir.path().join("x/y/z");
        disk.create_dir_all(&deep).unwrap();
        let mode = |dir: &Path| std::fs::metadata(dir).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&deep), 0o700);
        std::fs::set_permissions(&deep, Permissions::from_mode(0o755)).unwrap();
        disk.make_private(&deep).unwrap();
        assert_eq!(mode(&deep), 0o700);
        disk.create_dir_all(&deep).unwrap();
        assert_eq!(disk.list_dirs(&dir.path().join("x/y")).unwrap(), vec!["z"]);

        let lock = disk.lock(&dir.path().join("LOCK")).unwrap();
        assert_eq!(
            disk.lock(&dir.path().join("LOCK")).unwrap_err().kind(),
            io::ErrorKind::WouldBlock
        );
        drop(lock);
        disk.lock(&dir.path().join("LOCK")).unwrap();
    }
}
