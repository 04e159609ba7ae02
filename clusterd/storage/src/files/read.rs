//! Reads blocks.

use std::collections::BTreeSet;
use std::hash::{BuildHasherDefault, DefaultHasher, Hash};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use host::metrics::{IntCounter, counter_vec};
use host::{DiskFile, OpenMode};
use parts::{Block, Caching, Extent, Part, PartId, Result};
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{UnitWeighter, Weighter};
use repr::{NodeId, SqlState};

use super::remote_windows::{RemoteFile, RemoteWindows};
use super::{PartFiles, file_error};
use crate::listen::lock;

const TYPICAL_BLOCK_BYTES: u64 = 16 << 10;

/// The files of other nodes.
pub trait RemoteParts: Send + Sync {
    /// The nodes to ask for a part, the most promising first.
    fn sources(&self, id: PartId) -> Vec<NodeId>;

    /// Whether the part belongs to an index, so that its loss is repaired from the rows of its
    /// table.
    fn is_derived(&self, _: PartId) -> bool {
        false
    }

    /// Waits for [`PartFiles::read`] on that node. That needs the runtime, so parts must not be read
    /// under a lock for which its threads may wait.
    ///
    /// # Errors
    /// 57P03 if the node does not answer, and may have the part.
    fn read(&self, node: NodeId, id: PartId, extent: Extent) -> Result<Vec<u8>>;
}

#[derive(Clone, Copy, Debug)]
pub struct CacheStats {
    pub bytes: u64,
    /// Less than `StorageConfig::cache_bytes` while memory is short.
    pub limit_bytes: u64,
    pub hits: u64,
    pub disk_reads: u64,
    pub remote_reads: u64,
}

/// With a fixed hash function, so that simulations repeat.
type FixedCache<K, V, W = UnitWeighter> = Cache<K, V, W, BuildHasherDefault<DefaultHasher>>;

fn cache<K: Eq + Hash, V: Clone, W: Weighter<K, V> + Clone>(
    items: usize,
    weight: u64,
    weighter: W,
) -> FixedCache<K, V, W> {
    Cache::with(
        items,
        weight,
        weighter,
        BuildHasherDefault::new(),
        DefaultLifecycle::default(),
    )
}

#[derive(Clone)]
struct BlockBytes;

impl<K> Weighter<K, Arc<Block>> for BlockBytes {
    fn weight(&self, _: &K, block: &Arc<Block>) -> u64 {
        // The allocator rounds up, and the cache has entries of its own.
        (block.heap_bytes() * 9 / 8 + 256) as u64
    }
}

pub(super) struct Caches {
    blocks: FixedCache<(PartId, u32), Arc<Block>, BlockBytes>,
    /// The capacity of `blocks`, which itself reports a rounded one.
    limit_bytes: AtomicU64,
    /// Deleted files whose blocks may still be cached.
    removed: Mutex<BTreeSet<PartId>>,
    files: FixedCache<PartId, Arc<dyn DiskFile>>,
    windows: RemoteWindows,
    hits: IntCounter,
    disk_reads: IntCounter,
    remote_reads: IntCounter,
}

impl Caches {
    pub fn new(bytes: u64, open_files: usize) -> Caches {
        let reads = counter_vec(
            "clusterd_part_block_reads_total",
            "Blocks of parts that were read, by where they came from.",
            &["source"],
        );
        Caches {
            blocks: cache(
                (bytes / TYPICAL_BLOCK_BYTES).clamp(1, 1 << 20) as usize,
                bytes,
                BlockBytes,
            ),
            limit_bytes: AtomicU64::new(bytes),
            removed: Mutex::default(),
            files: cache(open_files, open_files as u64, UnitWeighter),
            windows: RemoteWindows::default(),
            hits: reads.with_label_values(&["cache"]),
            disk_reads: reads.with_label_values(&["disk"]),
            remote_reads: reads.with_label_values(&["remote"]),
        }
    }

    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    pub fn note_removed(&self, id: PartId) {
        lock(&self.removed).insert(id);
    }

    pub fn close(&self, id: PartId) {
        self.files.remove(&id);
    }
}

impl PartFiles {
    pub fn cache_stats(&self) -> CacheStats {
        let Caches {
            blocks,
            hits,
            disk_reads,
            remote_reads,
            ..
        } = &*self.caches;
        CacheStats {
            bytes: blocks.weight(),
            limit_bytes: self.caches.limit_bytes(),
            hits: hits.get(),
            disk_reads: disk_reads.get(),
            remote_reads: remote_reads.get(),
        }
    }

    /// Evicts the blocks of deleted files, with which merges of a small table would fill the whole
    /// cache. It visits every block, so it is done for many files at once.
    pub fn evict_removed(&self) {
        let removed = std::mem::take(&mut *lock(&self.caches.removed));
        if !removed.is_empty() {
            self.caches
                .blocks
                .retain(|(id, _), _| !removed.contains(id));
        }
    }

    /// Frees the bytes that were read ahead from other nodes, unless a scan has used them since the last
    /// call.
    pub fn evict_unused_windows(&self) {
        self.caches.windows.evict_unused();
    }

    /// Evicts blocks until the cache fits.
    pub fn set_cache_limit(&self, bytes: u64) {
        self.caches.limit_bytes.store(bytes, Relaxed);
        self.caches.blocks.set_capacity(bytes);
    }

    /// Evicts all blocks.
    pub fn clear_cache(&self) {
        self.caches.blocks.clear();
    }

    /// Bytes of the local file, unchecked.
    pub fn read(&self, id: PartId, extent: Extent) -> Result<Vec<u8>> {
        let open = || {
            self.host
                .disk
                .open(&self.path(id), OpenMode::Read)
                .map(Arc::from)
        };
        let file = self
            .caches
            .files
            .get_or_insert_with(&id, open)
            .map_err(|error| file_error("open", id, &error))?;
        let mut bytes = vec![0; extent.len as usize];
        if !file.read_cached_at(extent.offset.into(), &mut bytes) {
            host::block_in_place(|| file.read_exact_at(extent.offset.into(), &mut bytes))
                .map_err(|error| file_error("read", id, &error))?;
        }
        Ok(bytes)
    }

    pub(super) fn cached_block(
        &self,
        part: &Part,
        extent: Extent,
        caching: Caching,
        read: impl FnOnce() -> Result<Block>,
    ) -> Result<Arc<Block>> {
        let key = (part.id, extent.offset);
        if let Some(block) = self.caches.blocks.get(&key) {
            self.caches.hits.inc();
            return Ok(block);
        }
        (self.config.interrupt)()?;
        let block = Arc::new(read()?);
        if caching == Caching::Keep {
            self.caches.blocks.insert(key, Arc::clone(&block));
        }
        Ok(block)
    }

    pub(super) fn read_any_copy(
        &self,
        part: &Part,
        extent: Extent,
        caching: Caching,
    ) -> Result<Block> {
        let decode = |bytes: Vec<u8>| Block::decode(part, extent, &bytes);
        let local = self.read(part.id, extent).and_then(decode);
        let Err(mut error) = local else {
            self.caches.disk_reads.inc();
            return local;
        };
        self.note_damage(part.id, &error);
        let remote = self.remote.get().into_iter();
        for (remote, node) in remote.flat_map(|remote| {
            remote
                .sources(part.id)
                .into_iter()
                .map(move |node| (remote, node))
        }) {
            let (id, bytes, windows) = (part.id, part.bytes as u32, &self.caches.windows);
            let file = RemoteFile { node, id, bytes };
            let request = |extent| remote.read(node, id, extent);
            match windows
                .read(file, extent, caching, request)
                .and_then(decode)
            {
                Ok(block) => {
                    if caching == Caching::Keep {
                        lock(&self.queried).insert(id);
                    }
                    self.caches.remote_reads.inc();
                    return Ok(block);
                }
                Err(other) if other.sqlstate == SqlState::UNDEFINED_FILE => {}
                Err(other) => {
                    if [SqlState::DATA_CORRUPTED, SqlState::IO_ERROR].contains(&other.sqlstate) {
                        lock(&self.remote_damage).insert((part.id, node));
                    }
                    if error.sqlstate != SqlState::CANNOT_CONNECT_NOW {
                        error = other;
                    }
                }
            }
            windows.forget(file);
        }
        if error.sqlstate == SqlState::CANNOT_CONNECT_NOW {
            return Err(error);
        }
        let hint = if self
            .remote
            .get()
            .is_some_and(|remote| remote.is_derived(part.id))
        {
            "The file belongs to an index, which is being built again. Try again later, or after REINDEX TABLE."
        } else {
            "Put the file back from a backup, or TRUNCATE or DROP the table."
        };
        Err(error
            .with_detail("No node has an intact copy.")
            .with_hint(hint))
    }
}
