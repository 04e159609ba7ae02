//! The structures that queries build on a batch in order to use an index.
//!
//! The first query that needs one builds it. It is stored with the batch, and a merge builds it for
//! its output as well. Nodes may have different ones, because they do not affect the contents.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use super::TreeKey;

/// One structure for each requested key. A [`TreeKey`] includes the values of columns that rows
/// lack, so a column that a transaction has added and rolled back leaves nothing wrong behind.
#[derive(Debug)]
pub(super) struct IndexCache<T>(Mutex<Vec<Arc<Slot<T>>>>);

#[derive(Debug)]
struct Slot<T> {
    key: TreeKey,
    built: OnceLock<Arc<T>>,
    /// Held while the structure is being built.
    building: Mutex<()>,
    /// Whether a query has used the structure.
    used: AtomicBool,
}

impl<T> Default for IndexCache<T> {
    fn default() -> Self {
        IndexCache(Mutex::default())
    }
}

impl<T> IndexCache<T> {
    /// The structure for a query. Returns `None` if `build` does, and the next query builds it.
    pub fn get(&self, key: &TreeKey, build: impl FnOnce() -> Option<T>) -> Option<Arc<T>> {
        let slot = self.slot(key);
        slot.used.store(true, Relaxed);
        slot.get_or_build(build)
    }

    /// Builds every structure that queries have used on merged batches, because they are likely to
    /// use it again.
    pub fn build_like<'a>(
        &self,
        merged: impl Iterator<Item = &'a IndexCache<T>>,
        build: impl Fn(&TreeKey) -> Option<T>,
    ) where
        T: 'a,
    {
        let slots = merged.flat_map(|cache| cache.lock().clone());
        for old in slots.filter(|slot| slot.used.load(Relaxed)) {
            self.slot(&old.key).get_or_build(|| build(&old.key));
        }
    }

    pub fn has(&self, key: &TreeKey) -> bool {
        let is_built = |slot: &Arc<Slot<T>>| slot.key == *key && slot.built.get().is_some();
        self.lock().iter().any(is_built)
    }

    pub fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    pub fn heap_bytes(&self, bytes: impl Fn(&T) -> usize) -> usize {
        let slots = self.lock();
        let built = slots.iter().filter_map(|slot| slot.built.get());
        built.map(|built| bytes(built)).sum()
    }

    fn slot(&self, key: &TreeKey) -> Arc<Slot<T>> {
        let mut slots = self.lock();
        if let Some(found) = slots.iter().find(|slot| slot.key == *key) {
            return Arc::clone(found);
        }
        let slot = Arc::new(Slot {
            key: key.clone(),
            built: OnceLock::new(),
            building: Mutex::new(()),
            used: AtomicBool::new(false),
        });
        slots.push(Arc::clone(&slot));
        slot
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Slot<T>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Slot<T> {
    fn get_or_build(&self, build: impl FnOnce() -> Option<T>) -> Option<Arc<T>> {
        if self.built.get().is_none() {
            let _building = self.building.lock().unwrap_or_else(PoisonError::into_inner);
            if self.built.get().is_none() {
                _ = self.built.set(Arc::new(build()?));
            }
        }
        self.built.get().cloned()
    }
}
