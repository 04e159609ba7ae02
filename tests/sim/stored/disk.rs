//! The disk as one life's part files see it. It can be full while the log, which preallocates, has room.

use host::sim::SimDisk;
use host::{Disk, DiskFile, DiskLock, OpenMode};
use parking_lot::Mutex;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Space {
    Unlimited,
    /// For so many more calls that need some.
    Calls(u64),
    /// Writes fail without a warning.
    Full,
    /// It reports room for only a few parts.
    Low,
    /// The disk reports only the room that is reserved for the log.
    Exhausted,
}

#[derive(Clone)]
pub struct PartDisk {
    pub disk: SimDisk,
    pub space: Arc<Mutex<Space>>,
    pub ended: watch::Receiver<bool>,
}

impl PartDisk {
    /// The tasks of a crashed node are dropped, and their destructors must not clean up.
    fn live(&self) -> io::Result<&SimDisk> {
        if *self.ended.borrow() {
            return Err(io::Error::other("the node has crashed"));
        }
        Ok(&self.disk)
    }

    fn allocate(&self) -> io::Result<&SimDisk> {
        let mut space = self.space.lock();
        match *space {
            Space::Unlimited | Space::Low | Space::Exhausted => {}
            Space::Calls(0) | Space::Full => {
                *space = Space::Full;
                return Err(io::ErrorKind::StorageFull.into());
            }
            Space::Calls(left) => *space = Space::Calls(left - 1),
        }
        self.live()
    }
}

impl Disk for PartDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        if mode == OpenMode::Read {
            return self.live()?.open(path, mode);
        }
        let file = self.allocate()?.open(path, mode)?;
        Ok(Box::new(PartFile {
            disk: self.clone(),
            file,
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.allocate()?.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.live()?.remove(path)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.live()?.remove_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.live()?.list(dir)
    }

    fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.live()?.list_dirs(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.allocate()?.create_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.live()?.sync_dir(dir)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let space = *self.space.lock();
        match space {
            Space::Low => Ok(258 << 20),
            Space::Exhausted => Ok(256 << 20),
            Space::Unlimited | Space::Calls(_) | Space::Full => self.live()?.free_bytes(dir),
        }
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.live()?.exists(path)
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        self.live()?.lock(path)
    }
}

struct PartFile {
    disk: PartDisk,
    file: Box<dyn DiskFile>,
}

impl DiskFile for PartFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buf)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.allocate()?;
        self.file.write_at(offset, bytes)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn preallocate(&self, len: u64) -> io::Result<bool> {
        self.disk.allocate()?;
        self.file.preallocate(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.allocate()?;
        self.file.sync_data()
    }
}
