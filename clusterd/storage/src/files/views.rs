//! The directory `views`: the state of this node's dataflows that does not fit into memory, and their
//! checkpoints.
//!
//! Its files are parts, and share the cache with those of tables. But all of them can be computed
//! again, so they are neither replicated nor backed up, and they leave room on the disk for the tables.

mod copies;
mod manifest;
#[cfg(test)]
mod tests;

pub use manifest::{Manifest, ManifestName};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use fault_injection::Bug;
use host::metrics::{IntCounter, counter};
use parts::{Block, Caching, Extent, NewFile, Part, PartId, Result, Sizes, Store};
use repr::{NodeId, ReplicaId, SqlError, SqlState};

use super::PartFiles;
use crate::listen::lock;

/// The room that views leave for new parts of tables.
const TABLES_RESERVE_BYTES: u64 = 1 << 30;
/// A compaction moves whole parts instead of rewriting them, so even short runs should have several.
const PART_BYTES_MAX: usize = 8 << 20;
/// No process has this incarnation, so the cache tells these parts from those of tables.
const INCARNATION: u64 = u64::MAX;

/// Clones share the files.
#[derive(Clone)]
pub struct ViewFiles {
    shared: Arc<Shared>,
    /// Whether new files are for a checkpoint, and so leave room for the state that must be written.
    is_optional: bool,
}

struct Shared {
    files: Arc<PartFiles>,
    /// `None`: views take at most as much as they leave free.
    limit_bytes: Option<u64>,
    /// The size of each complete file, and their sum.
    sizes: Mutex<BTreeMap<PartId, u64>>,
    bytes: AtomicU64,
    /// They keep their parts in use.
    manifests: Mutex<BTreeMap<ManifestName, Arc<Manifest>>>,
    /// Held while a manifest is written or removed.
    manifest_turn: Mutex<()>,
    /// Held while unused files are deleted, so that a copy of a checkpoint does not count on one of them.
    removal_turn: Mutex<()>,
    /// Why manifests were removed at the start.
    damage: Mutex<BTreeMap<ReplicaId, String>>,
    disk_reads: IntCounter,
}

impl ViewFiles {
    /// Removes the files of earlier processes, but for those of intact checkpoints.
    pub fn open(
        tables: &PartFiles,
        dir: PathBuf,
        node: NodeId,
        limit_bytes: Option<u64>,
    ) -> io::Result<ViewFiles> {
        let written_bytes = counter(
            "clusterd_view_written_bytes_total",
            "Bytes that dataflows have written to disk.",
        );
        let caches = Arc::clone(&tables.caches);
        let files =
            PartFiles::with_caches(&tables.host, dir, tables.config, caches, written_bytes)?;
        let mut damage = BTreeMap::new();
        let manifests = manifest::read_all(&files, &mut damage)?;
        let kept = || manifests.values().flat_map(|manifest| manifest.parts());
        files
            .pins
            .watch(kept().filter(|_| !Bug::DeletesNamedViewFiles.is_active()));
        let sizes: BTreeMap<_, _> = kept().map(|part| (part.id, part.bytes)).collect();
        for id in files.names()?.iter().filter_map(|name| PartId::parse(name)) {
            if !sizes.contains_key(&id) {
                files.host.disk.remove(&files.path(id))?;
            }
        }
        // After a loss of power a removed manifest may be back, so the numbers of its parts are not used again.
        let number = sizes.keys().fold(files.host.clock.wall_us(), |next, id| {
            next.max(id.number + 1)
        });
        files.pins.start_at(PartId {
            era: 0,
            node,
            incarnation: INCARNATION,
            number,
        });
        Ok(ViewFiles {
            is_optional: false,
            shared: Arc::new(Shared {
                files,
                limit_bytes,
                bytes: AtomicU64::new(sizes.values().sum()),
                sizes: Mutex::new(sizes),
                manifests: Mutex::new(manifests),
                manifest_turn: Mutex::default(),
                removal_turn: Mutex::default(),
                damage: Mutex::new(damage),
                disk_reads: counter(
                    "clusterd_view_block_reads_total",
                    "Blocks of dataflows that were read from disk.",
                ),
            }),
        })
    }

    pub fn bytes(&self) -> u64 {
        self.shared.bytes.load(Relaxed)
    }

    /// The same files, of which new ones get less room.
    #[must_use]
    pub fn for_checkpoints(&self) -> ViewFiles {
        ViewFiles {
            is_optional: true,
            ..self.clone()
        }
    }

    /// Whether more may be written.
    pub fn has_room(&self) -> bool {
        let files = &self.shared.files;
        let scaled = |bytes: u64| {
            if self.is_optional {
                bytes / 3 * 4
            } else {
                bytes
            }
        };
        let (bytes, reserve) = (scaled(self.bytes()), scaled(TABLES_RESERVE_BYTES));
        match self.shared.limit_bytes {
            Some(limit) => bytes < limit && files.has_room_for(reserve),
            None => files.has_room_for(reserve.max(bytes)),
        }
    }

    /// Deletes the files that no batch and no manifest refers to any more.
    fn remove_unused(&self) {
        while self.remove_some_unused() {}
    }

    /// Deletes unused files of about the size of one part, and returns whether there may be more. It blocks.
    pub fn remove_some_unused(&self) -> bool {
        let Shared {
            files,
            sizes,
            bytes,
            ..
        } = &*self.shared;
        let _turn = lock(&self.shared.removal_turn);
        files.pins.prune();
        let mut unused_bytes = 0;
        let unused: Vec<_> = lock(sizes)
            .extract_if(.., |id, size| {
                let is_taken = unused_bytes < PART_BYTES_MAX && !files.pins.is_in_use(*id);
                unused_bytes += usize::from(is_taken) * *size as usize;
                is_taken
            })
            .collect();
        for (id, size) in unused {
            match files.remove(id) {
                Err(error) if error.sqlstate != SqlState::UNDEFINED_FILE => {
                    tracing::warn!(error = %in_views(error), "a file of a view stays until the next start");
                }
                Ok(()) | Err(_) => {}
            }
            bytes.fetch_sub(size, Relaxed);
        }
        unused_bytes >= PART_BYTES_MAX
    }

    fn add_file(&self, part: &Part) {
        if lock(&self.shared.sizes)
            .insert(part.id, part.bytes)
            .is_none()
        {
            self.shared.bytes.fetch_add(part.bytes, Relaxed);
        }
    }

    fn check_room(&self) -> Result<()> {
        if self.has_room() {
            return Ok(());
        }
        self.remove_unused();
        if !self.is_optional && !self.has_room() {
            self.manifest_names()
                .into_iter()
                .for_each(|name| self.remove_manifest(name));
            self.remove_unused();
        }
        if self.has_room() {
            return Ok(());
        }
        Err(SqlError::new(
            SqlState::DISK_FULL,
            "no room on the disk for the state of views",
        )
        .with_detail(format!("Views occupy {} bytes of it.", self.bytes()))
        .with_hint("Free some space, raise --view-disk-bytes, or drop views and indexes."))
    }
}

impl Store for ViewFiles {
    fn block(&self, part: &Part, extent: Extent, caching: Caching) -> Result<Arc<Block>> {
        let files = &self.shared.files;
        files.cached_block(part, extent, caching, || {
            self.shared.disk_reads.inc();
            let block = files
                .read(part.id, extent)
                .and_then(|bytes| Block::decode(part, extent, &bytes));
            block.map_err(|mut error| {
                error.sqlstate = SqlState::DATA_CORRUPTED;
                in_views(error).with_hint("The view is built again from its tables.")
            })
        })
    }

    fn create(&self) -> Result<Box<dyn NewFile>> {
        self.check_room()?;
        let file = self.shared.files.create().map_err(in_views)?;
        Ok(Box::new(NewViewFile {
            file,
            views: self.clone(),
        }))
    }

    fn sizes(&self) -> Sizes {
        let sizes = self.shared.files.sizes();
        Sizes {
            part_bytes: sizes.part_bytes.min(PART_BYTES_MAX),
            ..sizes
        }
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) {
        drop(
            self.shared
                .files
                .host
                .spawn
                .spawn_blocking("view-files", work),
        );
    }
}

struct NewViewFile {
    file: Box<dyn NewFile>,
    views: ViewFiles,
}

impl NewFile for NewViewFile {
    fn id(&self) -> PartId {
        self.file.id()
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.file.append(bytes).map_err(in_views)
    }

    fn finish(self: Box<Self>, part: &Arc<Part>) -> Result<()> {
        // Before the rename, because the file may exist even after an error.
        self.views.add_file(part);
        self.file.finish(part).map_err(in_views)
    }
}

/// The errors of parts name the directory of the tables.
fn in_views(mut error: SqlError) -> SqlError {
    error.message = error.message.replace("\"parts/", "\"views/");
    error
}
