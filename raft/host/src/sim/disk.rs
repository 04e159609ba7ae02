//! An in-memory disk with the failure modes of real ones.
//!
//! Written bytes are visible at once, but are guaranteed to survive a power loss only after
//! [`DiskFile::sync_data`]; names, including those of directories, only after [`Disk::sync_dir`].
//! The fate of unsynced data is drawn from the seed, according to [`CrashStyle`]. Handles opened
//! before a crash fail from then on, like those of a killed process.
//!
//! The disk also simulates the pitfalls of Linux. After a failed sync, the bytes stay readable
//! although they are not on disk, and the next sync succeeds without writing them; writing them
//! again in place does not help either. Unsynced writes of a killed process stay readable, but are
//! still not durable. Preallocated space that was never written is a hole, and a file system may
//! also report holes where there is data ([`SimDisk::report_false_holes`]).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::sim::SimRng;
use crate::{Disk, DiskFile, DiskLock, OpenMode, Rng};

/// The unit that a device writes atomically.
const SECTOR_BYTES: usize = 512;
/// The unit in which a file system allocates, writes back, and tracks whether data was written.
const BLOCK_BYTES: usize = 4096;

/// The effect of a crash on unsynced writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashStyle {
    /// The process dies, but the machine does not: nothing is lost yet, but the last write may be
    /// cut at any byte, and unsynced writes are not durable.
    Kill,
    /// Power loss on a disk that writes in order: a prefix of the unsynced writes survives, the
    /// last cut at any byte.
    PowerInOrder,
    /// Power loss on a disk that reorders writes: each sector of each unsynced write survives or
    /// not independently.
    PowerReordered,
    /// Power loss while the file system writes back large writes in any order: runs of blocks are
    /// missing anywhere in them, and keep their previous content, which is zeros where nothing had
    /// been written.
    PowerHoles,
}

/// Faults to inject. All counters count down from now; `None` means never.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Number of writes that succeed before one fails half-way with an I/O error.
    pub writes_until_error: Option<u64>,
    /// Number of data syncs that succeed before one fails. Then any part of the data is on disk;
    /// all of it stays readable, and no later sync writes the rest.
    pub syncs_until_error: Option<u64>,
    /// Number of calls (writes, syncs, names) that succeed before the process counts as dead, and
    /// every later call fails.
    pub calls_until_death: Option<u64>,
}

/// See the module documentation. Clones share the disk.
#[derive(Clone)]
pub struct SimDisk {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    rng: SimRng,
    /// Number of crashes so far; handles opened before the last one are invalid.
    life: u64,
    names: Names,
    durable_names: Names,
    /// Changes of names since the last sync of their directory, oldest first.
    name_changes: Vec<NameChange>,
    locks: BTreeSet<PathBuf>,
    faults: Faults,
    capacity_bytes: Option<u64>,
    false_holes: bool,
    /// Whether preallocation reserves no space.
    reserves_nothing: bool,
    /// How long a sync takes.
    sync_time: Duration,
    dead: bool,
}

/// The existing files and directories.
#[derive(Clone)]
struct Names {
    files: BTreeMap<PathBuf, Arc<Mutex<Node>>>,
    dirs: BTreeSet<PathBuf>,
}

impl Names {
    fn new() -> Names {
        Names {
            files: BTreeMap::new(),
            dirs: BTreeSet::from([PathBuf::from("/")]),
        }
    }

    /// Removes entries whose parent directory does not exist. Parents sort before their entries.
    fn drop_unreachable(&mut self) {
        let mut dirs = BTreeSet::new();
        for dir in std::mem::take(&mut self.dirs) {
            if dir.parent().is_none_or(|parent| dirs.contains(parent)) {
                dirs.insert(dir);
            }
        }
        let reachable = |path: &PathBuf| path.parent().is_some_and(|dir| dirs.contains(dir));
        self.files.retain(|path, _| reachable(path));
        self.dirs = dirs;
    }
}

#[derive(Clone)]
enum NameChange {
    Set(PathBuf, Arc<Mutex<Node>>),
    Unset(PathBuf),
    MakeDir(PathBuf),
    RemoveDir(PathBuf),
}

impl NameChange {
    fn dir(&self) -> Option<&Path> {
        match self {
            NameChange::Set(path, _)
            | NameChange::Unset(path)
            | NameChange::MakeDir(path)
            | NameChange::RemoveDir(path) => path.parent(),
        }
    }

    fn apply(self, names: &mut Names) {
        match self {
            NameChange::Set(path, node) => drop(names.files.insert(path, node)),
            NameChange::Unset(path) => drop(names.files.remove(&path)),
            NameChange::MakeDir(path) => drop(names.dirs.insert(path)),
            NameChange::RemoveDir(path) => drop(names.dirs.remove(&path)),
        }
    }
}

#[derive(Default)]
struct Node {
    current: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<Pending>,
    /// Blocks whose first write-back has failed. Until a power loss, or until the file is
    /// truncated, later writes to them succeed but are not durable: ext4 no longer records that the
    /// blocks hold data.
    stuck: BTreeSet<usize>,
    /// Allocated bytes: the maximum of length and preallocation.
    allocated: u64,
}

#[derive(Clone)]
enum Pending {
    Write { offset: usize, bytes: Vec<u8> },
    SetLen(usize),
}

impl Pending {
    fn apply(&self, content: &mut Vec<u8>) {
        match self {
            Pending::Write { offset, bytes } => write(content, *offset, bytes),
            Pending::SetLen(len) => content.resize(*len, 0),
        }
    }
}

fn write(content: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if content.len() < end {
        content.resize(end, 0);
    }
    content[offset..end].copy_from_slice(bytes);
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn died() -> io::Error {
    io::Error::other("simulated crash")
}

impl SimDisk {
    /// An empty disk without limits or faults; `seed` determines the effects of crashes.
    pub fn new(seed: u64) -> SimDisk {
        let inner = Inner {
            rng: SimRng::new(seed),
            life: 0,
            names: Names::new(),
            durable_names: Names::new(),
            name_changes: Vec::new(),
            locks: BTreeSet::new(),
            faults: Faults::default(),
            capacity_bytes: None,
            false_holes: false,
            reserves_nothing: false,
            sync_time: Duration::ZERO,
            dead: false,
        };
        SimDisk {
            inner: Arc::new(Mutex::new(inner)),
        }
    }

    /// Sets the faults to inject.
    pub fn set_faults(&self, faults: Faults) {
        lock(&self.inner).faults = faults;
    }

    /// Limits the disk to `bytes`; allocation beyond that fails with `StorageFull`. `None` lifts
    /// the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        lock(&self.inner).capacity_bytes = bytes;
    }

    /// From now on [`DiskFile::data_end`] reports no data in any file, as real file systems have
    /// done for data that had not been written back yet.
    pub fn report_false_holes(&self) {
        lock(&self.inner).false_holes = true;
    }

    /// From now on [`DiskFile::preallocate`] only sets the length, as on copy-on-write file
    /// systems.
    pub fn reserve_nothing(&self) {
        lock(&self.inner).reserves_nothing = true;
    }

    /// From now on each [`DiskFile::sync_data`] takes this long. The calling thread sleeps.
    pub fn set_sync_time(&self, time: Duration) {
        lock(&self.inner).sync_time = time;
    }

    /// Bytes allocated by all files.
    pub fn used_bytes(&self) -> u64 {
        lock(&self.inner).used_bytes()
    }

    /// Whether [`Faults::calls_until_death`] has been reached.
    pub fn is_dead(&self) -> bool {
        lock(&self.inner).dead
    }

    /// Simulates a crash: invalidates all open handles and locks, loses data according to `style`,
    /// and clears the faults. Afterwards the disk can be used again.
    pub fn crash(&self, style: CrashStyle) {
        let mut inner = lock(&self.inner);
        inner.life += 1;
        inner.dead = false;
        inner.faults = Faults::default();
        inner.locks.clear();
        if style == CrashStyle::Kill {
            // The data of completed calls is in the page cache and stays there.
            return;
        }
        inner.lose_names();
        let nodes: Vec<_> = inner.names.files.values().cloned().collect();
        for node in nodes {
            lock(&node).lose_power(style, &inner.rng);
        }
    }

    /// XORs the byte at `offset` with `mask`, durably, to simulate bit rot. Errors: no such file or
    /// byte.
    pub fn flip(&self, path: &Path, offset: u64, mask: u8) -> io::Result<()> {
        let inner = lock(&self.inner);
        let node = inner.names.files.get(path).ok_or(io::ErrorKind::NotFound)?;
        let mut node = lock(node);
        let offset = usize::try_from(offset).map_err(|_| io::ErrorKind::InvalidInput)?;
        for content in [0, 1] {
            let bytes = if content == 0 {
                &mut node.current
            } else {
                &mut node.durable
            };
            match bytes.get_mut(offset) {
                Some(byte) => *byte ^= mask,
                None if content == 0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                None => {}
            }
        }
        Ok(())
    }

    /// A copy with the same visible content, all of it durable, and no faults: for several
    /// experiments with one history.
    pub fn fork(&self, seed: u64) -> SimDisk {
        let copy = SimDisk::new(seed);
        {
            let inner = lock(&self.inner);
            let mut target = lock(&copy.inner);
            target.names.dirs = inner.names.dirs.clone();
            target.capacity_bytes = inner.capacity_bytes;
            target.false_holes = inner.false_holes;
            target.reserves_nothing = inner.reserves_nothing;
            for (path, node) in &inner.names.files {
                let node = lock(node);
                let node = Node {
                    current: node.current.clone(),
                    durable: node.current.clone(),
                    pending: Vec::new(),
                    stuck: BTreeSet::new(),
                    allocated: node.allocated,
                };
                let node = Arc::new(Mutex::new(node));
                target.names.files.insert(path.clone(), node);
            }
            target.durable_names = target.names.clone();
        }
        copy
    }
}

impl Inner {
    fn used_bytes(&self) -> u64 {
        self.names.files.values().map(|n| lock(n).allocated).sum()
    }

    /// Counts one call towards `calls_until_death`, and fails once that is reached.
    fn call(&mut self) -> io::Result<()> {
        if self.dead {
            return Err(died());
        }
        if count_down(&mut self.faults.calls_until_death) {
            self.dead = true;
            return Err(died());
        }
        Ok(())
    }

    fn change_name(&mut self, change: NameChange) {
        self.name_changes.push(change.clone());
        change.apply(&mut self.names);
    }

    fn lose_names(&mut self) {
        let changes = std::mem::take(&mut self.name_changes);
        // File systems journal names in order, so a prefix of the changes survives.
        let kept = self.rng.below(changes.len() as u64 + 1) as usize;
        for change in changes.into_iter().take(kept) {
            change.apply(&mut self.durable_names);
        }
        self.durable_names.drop_unreachable();
        self.names = self.durable_names.clone();
    }

    fn need_parent(&self, path: &Path) -> io::Result<()> {
        match path.parent() {
            Some(dir) if !self.names.dirs.contains(dir) => Err(io::ErrorKind::NotFound.into()),
            Some(_) | None => Ok(()),
        }
    }

    fn check_room(&self, more: u64) -> io::Result<()> {
        match self.capacity_bytes {
            Some(capacity) if self.used_bytes().saturating_add(more) > capacity => {
                Err(io::ErrorKind::StorageFull.into())
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Decrements the counter. Returns true if it was at zero, and then clears it.
fn count_down(counter: &mut Option<u64>) -> bool {
    match counter {
        None => false,
        Some(0) => {
            *counter = None;
            true
        }
        Some(n) => {
            *n -= 1;
            false
        }
    }
}

impl Node {
    fn lose_power(&mut self, style: CrashStyle, rng: &SimRng) {
        let pending = std::mem::take(&mut self.pending);
        let mut content = std::mem::take(&mut self.durable);
        match style {
            CrashStyle::Kill => unreachable!("a killed process loses nothing"),
            CrashStyle::PowerInOrder => {
                let kept = rng.below(pending.len() as u64 + 1) as usize;
                pending
                    .iter()
                    .take(kept)
                    .for_each(|p| p.apply(&mut content));
                if let Some(Pending::Write { offset, bytes }) = pending.get(kept) {
                    let cut = rng.below(bytes.len() as u64 + 1) as usize;
                    write(&mut content, *offset, &bytes[..cut]);
                }
            }
            CrashStyle::PowerReordered => {
                // Every other sector survives on average.
                apply_some(&pending, &mut content, SECTOR_BYTES, 2, rng);
            }
            CrashStyle::PowerHoles => apply_some(&pending, &mut content, BLOCK_BYTES, 8, rng),
        }
        self.durable = content;
        self.clear_stuck();
        self.stuck.clear();
        self.current = self.durable.clone();
    }

    /// Blocks that are not recorded as holding data read as zeros.
    fn clear_stuck(&mut self) {
        for block in &self.stuck {
            let start = (block * BLOCK_BYTES).min(self.durable.len());
            let end = (start + BLOCK_BYTES).min(self.durable.len());
            self.durable[start..end].fill(0);
        }
    }

    /// Makes only part of the pending data durable. The simulated kernel marks all of it clean: it
    /// stays readable and is not written again.
    fn fail_sync(&mut self, pending: &[Pending], rng: &SimRng) {
        apply_some(pending, &mut self.durable, BLOCK_BYTES, 2, rng);
        for change in pending {
            let Pending::Write { offset, bytes } = change else {
                continue;
            };
            let blocks = offset / BLOCK_BYTES..(offset + bytes.len()).div_ceil(BLOCK_BYTES);
            let durable = &self.durable;
            let unwritten = blocks.filter(|block| {
                let content = durable.chunks(BLOCK_BYTES).nth(*block);
                content.is_none_or(|content| content.iter().all(|byte| *byte == 0))
            });
            self.stuck.extend(unwritten);
        }
    }
}

/// Applies part of the changes: of writes, random runs of about `run` pieces, each of `piece` bytes
/// and aligned in the file.
fn apply_some(pending: &[Pending], content: &mut Vec<u8>, piece: usize, run: u64, rng: &SimRng) {
    for change in pending {
        let Pending::Write { offset, bytes } = change else {
            change.apply(content);
            continue;
        };
        let (mut at, mut kept) = (0, rng.below(2) == 0);
        while at < bytes.len() {
            let room = piece - (offset + at) % piece;
            let end = bytes.len().min(at + room);
            if kept {
                write(content, offset + at, &bytes[at..end]);
            }
            kept ^= rng.below(run) == 0;
            at = end;
        }
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        let mut inner = lock(&self.inner);
        if inner.dead {
            return Err(died());
        }
        let existing = inner.names.files.get(path).cloned();
        let node = match (mode, existing) {
            (OpenMode::Read | OpenMode::Write, None) => return Err(io::ErrorKind::NotFound.into()),
            (OpenMode::CreateNew, Some(_)) => return Err(io::ErrorKind::AlreadyExists.into()),
            (OpenMode::Read | OpenMode::Write, Some(node)) => node,
            (OpenMode::Truncate, Some(node)) => {
                inner.call()?;
                let mut content = lock(&node);
                content.current.clear();
                content.allocated = 0;
                content.stuck.clear();
                content.pending.push(Pending::SetLen(0));
                drop(content);
                node
            }
            (OpenMode::CreateNew | OpenMode::Truncate, None) => {
                inner.call()?;
                inner.need_parent(path)?;
                let node = Arc::new(Mutex::new(Node::default()));
                inner.change_name(NameChange::Set(path.to_owned(), node.clone()));
                node
            }
        };
        let life = inner.life;
        Ok(Box::new(SimFile {
            disk: self.clone(),
            node,
            life,
            writable: mode != OpenMode::Read,
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut inner = lock(&self.inner);
        inner.call()?;
        let node = inner.names.files.get(from).cloned();
        let node = node.ok_or(io::ErrorKind::NotFound)?;
        inner.change_name(NameChange::Set(to.to_owned(), node));
        inner.change_name(NameChange::Unset(from.to_owned()));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut inner = lock(&self.inner);
        inner.call()?;
        if !inner.names.files.contains_key(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        inner.change_name(NameChange::Unset(path.to_owned()));
        Ok(())
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        let mut inner = lock(&self.inner);
        inner.call()?;
        let is_inside = |path: &PathBuf| path.parent() == Some(dir);
        let Names { files, dirs } = &inner.names;
        if files.keys().any(is_inside) || dirs.iter().any(is_inside) {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        if !dirs.contains(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        inner.change_name(NameChange::RemoveDir(dir.to_owned()));
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let inner = lock(&self.inner);
        if !inner.names.dirs.contains(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let files = inner.names.files.keys();
        let in_dir = files.filter(|path| path.parent() == Some(dir));
        Ok(in_dir
            .filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))
            .collect())
    }

    fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>> {
        let inner = lock(&self.inner);
        if !inner.names.dirs.contains(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let dirs = inner.names.dirs.iter();
        let in_dir = dirs.filter(|path| path.parent() == Some(dir));
        let mut names: Vec<String> = in_dir
            .filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))
            .collect();
        names.sort();
        Ok(names)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let mut inner = lock(&self.inner);
        inner.call()?;
        inner.need_parent(dir)?;
        if inner.names.dirs.contains(dir) || inner.names.files.contains_key(dir) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        inner.change_name(NameChange::MakeDir(dir.to_owned()));
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut inner = lock(&self.inner);
        inner.call()?;
        let changes = std::mem::take(&mut inner.name_changes);
        let (synced, rest): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|c| c.dir() == Some(dir));
        inner.name_changes = rest;
        for change in synced {
            change.apply(&mut inner.durable_names);
        }
        Ok(())
    }

    fn free_bytes(&self, _dir: &Path) -> io::Result<u64> {
        let inner = lock(&self.inner);
        Ok(inner.capacity_bytes.map_or(u64::MAX, |capacity| {
            capacity.saturating_sub(inner.used_bytes())
        }))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let inner = lock(&self.inner);
        Ok(inner.names.files.contains_key(path) || inner.names.dirs.contains(path))
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        let mut inner = lock(&self.inner);
        if !inner.locks.insert(path.to_owned()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let guard = SimLock {
            disk: self.clone(),
            path: path.to_owned(),
            life: inner.life,
        };
        Ok(DiskLock::new(Box::new(guard)))
    }
}

struct SimLock {
    disk: SimDisk,
    path: PathBuf,
    life: u64,
}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut inner = lock(&self.disk.inner);
        if inner.life == self.life {
            inner.locks.remove(&self.path);
        }
    }
}

struct SimFile {
    disk: SimDisk,
    node: Arc<Mutex<Node>>,
    life: u64,
    writable: bool,
}

impl SimFile {
    /// The disk's state, unless the process of this handle has died.
    fn live(&self) -> io::Result<MutexGuard<'_, Inner>> {
        let inner = lock(&self.disk.inner);
        if inner.life != self.life || inner.dead {
            return Err(died());
        }
        if !self.writable {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        Ok(inner)
    }

    /// Like `live`, but also counts one call.
    fn call(&self) -> io::Result<MutexGuard<'_, Inner>> {
        let mut inner = self.live()?;
        inner.call()?;
        Ok(inner)
    }

    fn grow(&self, inner: &Inner, to: u64) -> io::Result<()> {
        let allocated = lock(&self.node).allocated;
        if to > allocated {
            inner.check_room(to - allocated)?;
            lock(&self.node).allocated = to;
        }
        Ok(())
    }
}

impl DiskFile for SimFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let inner = lock(&self.disk.inner);
        if inner.life != self.life || inner.dead {
            return Err(died());
        }
        let node = lock(&self.node);
        let start = usize::try_from(offset)
            .unwrap_or(usize::MAX)
            .min(node.current.len());
        let n = buf.len().min(node.current.len() - start);
        buf[..n].copy_from_slice(&node.current[start..start + n]);
        Ok(n)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let offset = usize::try_from(offset).map_err(|_| io::ErrorKind::InvalidInput)?;
        let mut inner = self.live()?;
        let (mut cut, mut result) = (bytes.len(), Ok(()));
        if count_down(&mut inner.faults.calls_until_death) {
            // The process dies during this write.
            inner.dead = true;
            cut = inner.rng.below(bytes.len() as u64 + 1) as usize;
            result = Err(died());
        } else if count_down(&mut inner.faults.writes_until_error) {
            cut = inner.rng.below(bytes.len() as u64 + 1) as usize;
            result = Err(io::Error::other("simulated write error"));
        }
        self.grow(&inner, (offset + cut) as u64)?;
        let mut node = lock(&self.node);
        write(&mut node.current, offset, &bytes[..cut]);
        node.pending.push(Pending::Write {
            offset,
            bytes: bytes[..cut].to_vec(),
        });
        result
    }

    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.node).current.len() as u64)
    }

    fn data_end(&self) -> io::Result<u64> {
        if lock(&self.disk.inner).false_holes {
            return Ok(0);
        }
        let node = lock(&self.node);
        // Preallocated blocks that were never written are holes.
        const HOLE: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
        let mut blocks = node.current.chunks(BLOCK_BYTES);
        let last = blocks.rposition(|block| *block != HOLE[..block.len()]);
        let end = last.map_or(0, |last| (last + 1) * BLOCK_BYTES);
        Ok(end.min(node.current.len()) as u64)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let _inner = self.call()?;
        let mut node = lock(&self.node);
        let len = usize::try_from(len).map_err(|_| io::ErrorKind::InvalidInput)?;
        node.current.resize(len, 0);
        node.allocated = node.allocated.min(len as u64);
        node.pending.push(Pending::SetLen(len));
        Ok(())
    }

    fn preallocate(&self, len: u64) -> io::Result<bool> {
        let inner = self.call()?;
        let is_reserved = !inner.reserves_nothing;
        if is_reserved {
            self.grow(&inner, len)?;
        }
        let mut node = lock(&self.node);
        let len = usize::try_from(len).map_err(|_| io::ErrorKind::InvalidInput)?;
        if node.current.len() < len {
            node.current.resize(len, 0);
            node.pending.push(Pending::SetLen(len));
        }
        Ok(is_reserved)
    }

    fn sync_data(&self) -> io::Result<()> {
        let sync_time = self.live()?.sync_time;
        if !sync_time.is_zero() {
            std::thread::sleep(sync_time);
        }
        let mut inner = self.call()?;
        let fails = count_down(&mut inner.faults.syncs_until_error);
        let mut node = lock(&self.node);
        let pending = std::mem::take(&mut node.pending);
        if fails {
            node.fail_sync(&pending, &inner.rng);
            return Err(io::Error::other("simulated fsync error"));
        }
        pending.iter().for_each(|p| p.apply(&mut node.durable));
        node.clear_stuck();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk_with_file(seed: u64) -> (SimDisk, Box<dyn DiskFile>) {
        let disk = SimDisk::new(seed);
        disk.create_dir_all(Path::new("/d")).unwrap();
        let file = disk.open(Path::new("/d/f"), OpenMode::CreateNew).unwrap();
        disk.sync_dir(Path::new("/d")).unwrap();
        (disk, file)
    }

    #[test]
    fn synced_bytes_survive_and_unsynced_may_not() {
        let mut lost = 0;
        for seed in 0..50 {
            let (disk, file) = disk_with_file(seed);
            file.write_at(0, b"synced").unwrap();
            file.sync_data().unwrap();
            file.write_at(6, b"unsynced").unwrap();
            disk.crash(CrashStyle::PowerInOrder);
            assert!(
                file.write_at(0, b"x").is_err(),
                "handles opened before the crash are invalid"
            );
            let bytes = disk.read(Path::new("/d/f")).unwrap();
            assert!(
                b"syncedunsynced".starts_with(&bytes[..]) && bytes.len() >= 6,
                "{bytes:?}"
            );
            lost += usize::from(bytes.len() < 14);
        }
        assert!(lost > 10, "only {lost} runs lost data");
    }

    #[test]
    fn names_need_the_directory_sync() {
        let mut seen = BTreeSet::new();
        for seed in 0..20 {
            let (disk, _file) = disk_with_file(seed);
            disk.rename(Path::new("/d/f"), Path::new("/d/g")).unwrap();
            disk.crash(CrashStyle::PowerInOrder);
            let names = disk.list(Path::new("/d")).unwrap();
            assert!(!names.is_empty(), "a rename never loses the file");
            seen.insert(names);
        }
        assert!(seen.len() > 1);
    }

    #[test]
    fn full_disk_and_failed_sync() {
        let (disk, file) = disk_with_file(1);
        disk.set_capacity(Some(1000));
        file.preallocate(900).unwrap();
        file.write_at(0, &[1; 900]).unwrap();
        assert_eq!(
            file.write_at(900, &[1; 200]).unwrap_err().kind(),
            io::ErrorKind::StorageFull
        );
        disk.set_faults(Faults {
            syncs_until_error: Some(0),
            ..Faults::default()
        });
        assert!(file.sync_data().is_err());
    }

    #[test]
    fn a_failed_sync_leaves_readable_bytes_that_no_later_sync_writes() {
        let mut lost = 0;
        for seed in 0..20 {
            let (disk, file) = disk_with_file(seed);
            let path = Path::new("/d/f");
            file.write_at(0, &[1; 9000]).unwrap();
            disk.set_faults(Faults {
                syncs_until_error: Some(0),
                ..Faults::default()
            });
            assert!(file.sync_data().is_err());
            file.sync_data().unwrap();
            disk.crash(CrashStyle::Kill);
            assert_eq!(disk.read(path).unwrap(), [1; 9000]);
            let file = disk.open(path, OpenMode::Write).unwrap();
            // Writing the same bytes in place again does not help either.
            file.write_at(0, &[1; 9000]).unwrap();
            file.sync_data().unwrap();
            disk.crash(CrashStyle::PowerInOrder);
            lost += usize::from(disk.read(path).unwrap() != [1; 9000]);
        }
        assert!(lost > 10, "{lost}");
    }

    #[test]
    fn a_killed_process_leaves_writes_that_a_power_loss_takes() {
        let mut lost = 0;
        for seed in 0..20 {
            let (disk, file) = disk_with_file(seed);
            let path = Path::new("/d/f");
            file.write_at(0, &[1; 900]).unwrap();
            disk.crash(CrashStyle::Kill);
            assert_eq!(disk.read(path).unwrap(), [1; 900]);
            disk.crash(CrashStyle::PowerReordered);
            lost += usize::from(disk.read(path).unwrap() != [1; 900]);
        }
        assert!(lost > 10, "{lost}");
    }

    #[test]
    fn new_directories_vanish_with_what_is_in_them_unless_their_parents_are_synced() {
        let (inner, file) = (Path::new("/a/b"), Path::new("/a/b/f"));
        let mut vanished = 0;
        for seed in 0..20 {
            for durable in [false, true] {
                let disk = SimDisk::new(seed);
                if durable {
                    disk.create_dir_all(inner).unwrap();
                } else {
                    disk.create_dir(Path::new("/a")).unwrap();
                    disk.create_dir(inner).unwrap();
                }
                let opened = disk.open(file, OpenMode::CreateNew).unwrap();
                opened.sync_data().unwrap();
                disk.sync_dir(inner).unwrap();
                disk.crash(CrashStyle::PowerInOrder);
                let there = disk.exists(file).unwrap();
                assert!(there || !durable);
                vanished += usize::from(!there);
            }
        }
        assert!(vanished > 5, "{vanished}");
    }

    #[test]
    fn large_writes_have_holes_anywhere_after_a_power_loss() {
        let (mut inside, mut at_start) = (0, 0);
        for seed in 0..40 {
            let (disk, file) = disk_with_file(seed);
            file.preallocate(1 << 20).unwrap();
            file.sync_data().unwrap();
            assert_eq!(file.data_end().unwrap(), 0);
            file.write_at(0, &[1; 300_000]).unwrap();
            assert_eq!(file.data_end().unwrap(), 303_104);
            disk.crash(CrashStyle::PowerHoles);
            let bytes = disk.read(Path::new("/d/f")).unwrap();
            let last = bytes.iter().rposition(|byte| *byte == 1).unwrap_or(0);
            inside += usize::from(bytes[..last].contains(&0));
            at_start += usize::from(bytes[0] == 0 && last > 0);
        }
        assert!(inside > 20 && at_start > 10, "{inside} {at_start}");
    }
}
