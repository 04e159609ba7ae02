//! The directory `parts` of this node, and the cache in front of all parts.
//!
//! A block comes from the cache, from the local file, or from another node, whichever has it intact
//! first. A thread hands its other tasks over only if it has to wait for the disk or the network.

mod new;
mod pins;
mod read;
mod remote_windows;
mod sync_interval;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use host::metrics::{IntCounter, counter};
use host::{Host, OpenMode};
use parts::{Block, Caching, Checksum, Extent, NewFile, Part, PartId, Result, Sizes, Store};
use repr::{NodeId, SqlError, SqlState};

pub use new::IncomingCopy;
pub use pins::Pins;
pub use read::{CacheStats, RemoteParts};
pub use views::{Manifest, ManifestName, ViewFiles};

use crate::listen::lock;

/// Whole files are read and copied in pieces of this size.
const PIECE_BYTES: u32 = 1 << 20;
const TEMPORARY: &str = ".tmp";

#[derive(Clone, Copy, Debug)]
pub struct StorageConfig {
    /// A table in memory is flushed at this size. All other sizes follow from it.
    pub tail_bytes: usize,
    /// The size of the block cache while nothing else needs the memory.
    pub cache_bytes: u64,
    /// Maximum number of part files kept open.
    pub open_files: usize,
    /// See [`state::command::CopyPolicy`].
    pub everywhere_bytes: u64,
    /// The copies of a node are replaced when it has been silent for this long.
    pub absent_after: Duration,
    /// Called before each block that is not cached. An error ends the read.
    pub interrupt: fn() -> Result<()>,
}

impl StorageConfig {
    /// The defaults for a process that may use so much memory.
    pub fn for_memory(limit_bytes: u64) -> StorageConfig {
        StorageConfig {
            tail_bytes: (limit_bytes / 16).min(128 << 20) as usize,
            cache_bytes: (limit_bytes / 4).min(1 << 40),
            open_files: 64,
            everywhere_bytes: 4 << 30,
            absent_after: Duration::from_secs(60),
            interrupt: || Ok(()),
        }
    }

    /// The size at which a table's tail is sealed.
    pub fn seal_bytes(&self, has_parts: bool) -> usize {
        if has_parts {
            self.tail_bytes / 4
        } else {
            self.tail_bytes
        }
    }

    /// Larger writes to a table bypass the log.
    pub fn load_bytes(&self, has_parts: bool) -> usize {
        if has_parts {
            self.tail_bytes / 8
        } else {
            self.tail_bytes
        }
    }

    /// New parts leave this much of the disk to the log and its snapshots.
    fn free_bytes_min(&self) -> u64 {
        (256 << 20) + 2 * self.tail_bytes as u64
    }
}

pub struct PartFiles {
    this: Weak<PartFiles>,
    host: Host,
    dir: PathBuf,
    config: StorageConfig,
    pins: Pins,
    caches: Arc<read::Caches>,
    remote: OnceLock<Box<dyn RemoteParts>>,
    /// Local files that have failed a read, and have not been replaced since.
    damaged: Mutex<BTreeSet<PartId>>,
    /// Files that this node should have, and that the last listing lacked.
    missing: Mutex<BTreeSet<PartId>>,
    /// Copies on other nodes that have failed a read. Only the reader checks a block.
    remote_damage: Mutex<BTreeSet<(PartId, NodeId)>>,
    /// See [`PartFiles::take_queried`].
    queried: Mutex<BTreeSet<PartId>>,
    /// The sums of [`Store::note_skipped`] since they were last taken.
    skipped: Mutex<BTreeMap<PartId, u64>>,
    sync_interval: sync_interval::SyncInterval,
    written_bytes: IntCounter,
}

impl PartFiles {
    /// Reads no part. The directory is made with the first one.
    pub fn open(host: &Host, dir: PathBuf, config: StorageConfig) -> io::Result<Arc<PartFiles>> {
        let caches = Arc::new(read::Caches::new(config.cache_bytes, config.open_files));
        let written_bytes = counter(
            "clusterd_part_written_bytes_total",
            "Bytes written to parts, including copies from other nodes.",
        );
        PartFiles::with_caches(host, dir, config, caches, written_bytes)
    }

    fn with_caches(
        host: &Host,
        dir: PathBuf,
        config: StorageConfig,
        caches: Arc<read::Caches>,
        written_bytes: IntCounter,
    ) -> io::Result<Arc<PartFiles>> {
        let files = Arc::new_cyclic(|this| PartFiles {
            this: this.clone(),
            host: host.clone(),
            dir,
            config,
            pins: Pins::default(),
            caches,
            remote: OnceLock::new(),
            damaged: Mutex::default(),
            missing: Mutex::default(),
            remote_damage: Mutex::default(),
            queried: Mutex::default(),
            skipped: Mutex::default(),
            sync_interval: sync_interval::SyncInterval::default(),
            written_bytes,
        });
        for name in files
            .names()?
            .iter()
            .filter(|name| name.ends_with(TEMPORARY))
        {
            host.disk.remove(&files.dir.join(name))?;
        }
        Ok(files)
    }

    pub fn config(&self) -> &StorageConfig {
        &self.config
    }

    /// Whether the disk has room for new parts of this size. If that is unknown, writing will tell.
    pub fn has_room_for(&self, bytes: u64) -> bool {
        let free_in = |dir| self.host.disk.free_bytes(dir);
        // The directory does not exist before the first part.
        let free = free_in(&self.dir).or_else(|error| free_in(self.dir.parent().ok_or(error)?));
        !free.is_ok_and(|free| free < self.config.free_bytes_min() + bytes)
    }

    pub fn pins(&self) -> &Pins {
        &self.pins
    }

    pub fn store(self: &Arc<Self>) -> Arc<dyn Store> {
        self.clone()
    }

    /// The first one stays.
    pub fn set_remote(&self, remote: Box<dyn RemoteParts>) {
        let _ = self.remote.set(remote);
    }

    fn path(&self, id: PartId) -> PathBuf {
        self.dir.join(id.to_string())
    }

    fn names(&self) -> io::Result<Vec<String>> {
        match self.host.disk.list(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(vec![]),
            names => names,
        }
    }

    /// The parts of which this node has a file.
    pub fn list(&self) -> Result<BTreeSet<PartId>> {
        let names = self
            .names()
            .map_err(|error| SqlError::io("list the directory \"parts\"", &error))?;
        Ok(names
            .iter()
            .filter_map(|name| PartId::parse(name))
            .collect())
    }

    pub fn remove(&self, id: PartId) -> Result<()> {
        let removed = self.host.disk.remove(&self.path(id));
        self.forget_file(id);
        self.caches.note_removed(id);
        removed.map_err(|error| file_error("remove", id, &error))
    }

    pub fn set_missing(&self, parts: BTreeSet<PartId>) {
        *lock(&self.missing) = parts;
    }

    /// Including the missing ones.
    pub fn damaged(&self) -> BTreeSet<PartId> {
        &*lock(&self.damaged) | &*lock(&self.missing)
    }

    pub fn take_remote_damage(&self) -> BTreeSet<(PartId, NodeId)> {
        std::mem::take(&mut lock(&self.remote_damage))
    }

    /// The parts of which queries have read blocks from other nodes since the last call. Reads that bypass
    /// the cache do not count: dataflows and merges read each part once.
    pub fn take_queried(&self) -> BTreeSet<PartId> {
        std::mem::take(&mut lock(&self.queried))
    }

    /// The deleted entries that scans have skipped since the last call, by some part of their tree.
    pub fn take_skipped(&self) -> BTreeMap<PartId, u64> {
        std::mem::take(&mut lock(&self.skipped))
    }

    fn note_damage(&self, id: PartId, error: &SqlError) {
        // The next read must see a file that was put back.
        self.caches.close(id);
        if error.sqlstate != SqlState::UNDEFINED_FILE && lock(&self.damaged).insert(id) {
            tracing::error!(part = %id, %error, "a part is damaged; it is replaced if another node has a copy");
        }
    }

    fn forget_file(&self, id: PartId) {
        self.caches.close(id);
        lock(&self.damaged).remove(&id);
        lock(&self.missing).remove(&id);
    }

    /// Reads the local file, and succeeds if it is intact and durable.
    pub fn verify(&self, part: &Part) -> Result<()> {
        let read = || {
            let (file, mut checksum) = (
                self.host.disk.open(&self.path(part.id), OpenMode::Read)?,
                Checksum::new(),
            );
            for piece in pieces(part) {
                let mut bytes = vec![0; piece.len as usize];
                file.read_exact_at(piece.offset.into(), &mut bytes)?;
                checksum.update(&bytes);
            }
            self.host.disk.sync_dir(&self.dir)?;
            Ok(checksum.digest())
        };
        let error = match read() {
            Ok(checksum) if checksum == part.checksum => {
                self.forget_file(part.id);
                return Ok(());
            }
            Ok(_) => parts::damaged(part.id),
            Err(error) => file_error("read", part.id, &error),
        };
        self.note_damage(part.id, &error);
        Err(error)
    }
}

/// Divides a whole file.
pub fn pieces(part: &Part) -> impl Iterator<Item = Extent> + use<> {
    Extent {
        offset: 0,
        len: part.bytes as u32,
    }
    .split(PIECE_BYTES)
}

impl Store for PartFiles {
    fn block(&self, part: &Part, extent: Extent, caching: Caching) -> Result<Arc<Block>> {
        self.cached_block(part, extent, caching, || {
            self.read_any_copy(part, extent, caching)
        })
    }

    fn create(&self) -> Result<Box<dyn NewFile>> {
        new::create(self.this.upgrade().expect("it is in use"))
    }

    fn sizes(&self) -> Sizes {
        let half = (self.config.tail_bytes / 2).clamp(256 << 10, 64 << 20);
        Sizes {
            block_bytes: self.config.tail_bytes.clamp(256, 16 << 10),
            part_bytes: half,
            sort_bytes: 2 * half,
            cached_scan_bytes: self.caches.limit_bytes() / 4,
        }
    }

    fn note_skipped(&self, part: PartId, entries: u64) {
        *lock(&self.skipped).entry(part).or_default() += entries;
    }

    fn blocking(&self, work: &mut dyn FnMut()) {
        host::block_in_place(work);
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) {
        drop(self.host.spawn.spawn_blocking("read-ahead", work));
    }
}

fn file_error(verb: &str, id: PartId, error: &io::Error) -> SqlError {
    let mut failure = SqlError::io(&format!("{verb} file \"parts/{id}\""), error);
    if error.kind() == io::ErrorKind::UnexpectedEof {
        failure.sqlstate = SqlState::DATA_CORRUPTED;
    }
    failure
}
