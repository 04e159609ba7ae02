//! The parts and generations of a shard that has outgrown memory.
//!
//! The batches of such a shard are only its *tail*. A [`Seal`] freezes them, and a flush replaces
//! the sealed ones by parts. Unlike the division into batches, all this is the same on every node.
//!
//! A truncation reads nothing. It sets the whole content aside as a *generation*, which answers for
//! earlier times. The next generation starts in memory, and may get other keys.

use std::fmt;
use std::sync::Arc;

use catalog::session::Session;
use fault_injection::Bug;
use parts::{Part, Store, Sums};
use repr::{SqlError, Timestamp};
use serde::{Deserialize, Serialize};

use super::{Batch, Forest, Shard};
use crate::table::DerivedRuns;

#[derive(Clone, Debug, Default)]
pub struct Stored {
    pub header: StoredHeader,
    pub forest: Forest,
    /// Earlier generations, each with the time at which it was truncated. The oldest is first.
    pub earlier: Vec<(Timestamp, Arc<Shard>)>,
    pub store: StoreHandle,
    pub derived: Arc<DerivedRuns>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct StoredHeader {
    /// The tail has all updates after this time.
    pub horizon: Timestamp,
    /// The contribution of the parts to [`Shard::content`].
    pub content: u64,
    pub seal: Option<Seal>,
    /// Until this time, only this session may write.
    pub fence: Option<(Timestamp, Session)>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Seal {
    /// Index of the log entry that sealed the batches.
    pub index: u64,
    pub last_write: Timestamp,
    pub sums: Sums,
}

/// This node's access to parts. Readers use it, and apply never does.
#[derive(Clone, Default)]
pub struct StoreHandle(pub Option<Arc<dyn Store>>);

impl StoreHandle {
    pub fn get(&self) -> parts::Result<&Arc<dyn Store>> {
        self.0
            .as_ref()
            .ok_or_else(|| SqlError::internal("this state has no access to parts"))
    }
}

impl fmt::Debug for StoreHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoreHandle")
    }
}

impl Shard {
    pub fn forest(&self) -> &Forest {
        static NONE: Forest = Forest { trees: vec![] };
        self.stored.as_ref().map_or(&NONE, |stored| &stored.forest)
    }

    pub fn has_parts(&self) -> bool {
        !self.forest().is_empty()
    }

    /// Whether the batches alone have the content at this and all later times.
    pub fn is_in_memory(&self, from: Timestamp) -> bool {
        !self.has_parts()
            && self
                .earlier()
                .last()
                .is_none_or(|(ended, _)| *ended <= from)
    }

    /// The log index of the seal that waits for its flush.
    pub fn sealed_at(&self) -> Option<u64> {
        self.header().seal.map(|seal| seal.index)
    }

    /// The memory of the batches that are not sealed. Differs between nodes.
    pub fn unsealed_bytes(&self) -> usize {
        self.batches[self.frozen()..]
            .iter()
            .map(|batch| batch.heap_bytes())
            .sum()
    }

    /// When the oldest generation that is still kept was truncated.
    pub fn first_truncation(&self) -> Option<Timestamp> {
        self.earlier().first().map(|(ended, _)| *ended)
    }

    pub fn header(&self) -> StoredHeader {
        self.stored
            .as_ref()
            .map(|stored| stored.header)
            .unwrap_or_default()
    }

    pub fn horizon(&self) -> Timestamp {
        self.stored
            .as_ref()
            .filter(|_| !Bug::ProofOutlivesFlush.is_active())
            .map_or(0, |stored| stored.header.horizon)
    }

    pub fn earlier(&self) -> &[(Timestamp, Arc<Shard>)] {
        self.stored.as_ref().map_or(&[], |stored| &stored.earlier)
    }

    /// The parts of all generations.
    pub fn parts(&self) -> impl Iterator<Item = &Arc<Part>> {
        let earlier = self
            .earlier()
            .iter()
            .flat_map(|(_, shard)| shard.forest().parts());
        earlier.chain(self.forest().parts())
    }

    pub(crate) fn store(&self) -> parts::Result<&Arc<dyn Store>> {
        static NONE: StoreHandle = StoreHandle(None);
        self.stored
            .as_ref()
            .map_or(&NONE, |stored| &stored.store)
            .get()
    }

    pub fn stored_mut(&mut self, store: &StoreHandle) -> &mut Stored {
        let stored = Arc::make_mut(self.stored.get_or_insert_default());
        stored.store.clone_from(store);
        stored
    }

    /// Number of first batches that are not merged.
    pub(super) fn frozen(&self) -> usize {
        self.ended().max(self.sealed)
    }

    pub(crate) fn tail_sums(&self) -> Sums {
        let flushed = self.forest().sums();
        Sums {
            count: (self.rows as i64).wrapping_sub(flushed.count),
            bytes: (self.bytes as i64).wrapping_sub(flushed.bytes),
            hash: self.content.wrapping_sub(self.header().content),
        }
    }

    /// Whether a truncation has to [start a generation](Shard::end_generation).
    pub fn has_left_memory(&self) -> bool {
        self.has_parts() || self.sealed_at().is_some()
    }

    /// Empties the shard, and returns the ended generation.
    pub fn end_generation(&mut self, ts: Timestamp, store: &StoreHandle) -> Arc<Shard> {
        let mut old = std::mem::replace(self, self.without_rows());
        self.base = old.base.take().map(|base| base.without_batches());
        old.sealed = 0;
        let of_old = old.stored_mut(store);
        of_old.header.seal = None;
        let stored = self.stored_mut(store);
        (stored.earlier, stored.header.horizon) = (std::mem::take(&mut of_old.earlier), ts);
        let old = Arc::new(old);
        stored.earlier.push((ts, Arc::clone(&old)));
        old
    }

    /// Adds the runs of a load, but not its totals. Returns the added parts.
    pub fn add_load(
        &mut self,
        load: &Forest,
        ts: Timestamp,
        store: &StoreHandle,
    ) -> Vec<Arc<Part>> {
        if let Some(base) = &mut self.base {
            base.loads.push(load.clone());
        }
        let Stored { header, forest, .. } = self.stored_mut(store);
        (header.horizon, header.fence) = (ts, None);
        header.content = header.content.wrapping_add(load.sums().hash);
        forest.add(&load.at(ts))
    }

    /// `None` if the shard has never had a seal, a load or a fence.
    pub fn stored(&self) -> Option<&Stored> {
        self.stored.as_deref()
    }

    /// Freezes the current batches for a flush. `index` is the index of the log entry.
    pub fn seal(&mut self, index: u64, store: &StoreHandle) {
        let seal = Seal {
            index,
            last_write: self.last_write,
            sums: self.tail_sums(),
        };
        self.mark_batches_sealed();
        self.stored_mut(store).header.seal = Some(seal);
    }

    /// Marks the current batches as sealed. The caller puts the [`Seal`] into the header.
    pub fn mark_batches_sealed(&mut self) {
        self.sealed = self.batches.len();
    }

    /// The sealed batches and the later batches.
    pub fn split_at_seal(&self) -> (&[Arc<Batch>], &[Arc<Batch>]) {
        self.batches.split_at(self.sealed)
    }

    /// Replaces the sealed batches by parts with the same content. Returns the added parts.
    pub fn replace_sealed(
        &mut self,
        seal: Seal,
        forest: &Forest,
        store: &StoreHandle,
    ) -> Vec<Arc<Part>> {
        self.batches.drain(..std::mem::take(&mut self.sealed));
        let stored = self.stored_mut(store);
        stored.header.seal = None;
        stored.header.horizon = stored.header.horizon.max(seal.last_write);
        stored.header.content = stored.header.content.wrapping_add(seal.sums.hash);
        stored.forest.add(forest)
    }
}
