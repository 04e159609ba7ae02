//! A store without a disk, for tests of pure crates.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use repr::NodeId;

use crate::{Block, Caching, Extent, NewFile, Part, PartId, Result, Sizes, Store, damaged};

/// An in-memory store whose size limits are so small that a few rows fill several parts. Clones
/// share the files.
#[derive(Clone, Default)]
pub struct MemoryStore {
    era: u64,
    files: Arc<Mutex<BTreeMap<PartId, Vec<u8>>>>,
    reads: Arc<AtomicU64>,
}

impl MemoryStore {
    pub fn new(era: u64) -> MemoryStore {
        MemoryStore {
            era,
            ..MemoryStore::default()
        }
    }

    pub fn files(&self) -> MutexGuard<'_, BTreeMap<PartId, Vec<u8>>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of blocks that were read.
    pub fn reads(&self) -> u64 {
        self.reads.load(Relaxed)
    }
}

impl Store for MemoryStore {
    fn block(&self, part: &Part, extent: Extent, _: Caching) -> Result<Arc<Block>> {
        self.reads.fetch_add(1, Relaxed);
        let files = self.files();
        let bytes = files[&part.id]
            .get(extent.offset as usize..)
            .and_then(|rest| rest.get(..extent.len as usize));
        Block::decode(part, extent, bytes.ok_or_else(|| damaged(part.id))?).map(Arc::new)
    }

    fn create(&self) -> Result<Box<dyn NewFile>> {
        let mut files = self.files();
        let id = PartId {
            era: self.era,
            node: NodeId(1),
            incarnation: u64::MAX,
            number: files.len() as u64,
        };
        files.insert(id, vec![]);
        Ok(Box::new(MemoryFile {
            store: self.clone(),
            id,
        }))
    }

    fn sizes(&self) -> Sizes {
        Sizes {
            block_bytes: 40,
            part_bytes: 400,
            sort_bytes: 1000,
            cached_scan_bytes: 0,
        }
    }
}

struct MemoryFile {
    store: MemoryStore,
    id: PartId,
}

impl NewFile for MemoryFile {
    fn id(&self) -> PartId {
        self.id
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.store
            .files()
            .entry(self.id)
            .or_default()
            .extend_from_slice(bytes);
        Ok(())
    }

    fn finish(self: Box<Self>, _: &Arc<Part>) -> Result<()> {
        Ok(())
    }
}
