//! Snapshots without a message to the worker. To wake a worker, and be woken by it, takes several
//! times as long as a lookup.
//!
//! A worker that has handed out an export's batches also publishes them, together with everything
//! that it checks before it hands them out. Later readers make those checks themselves. The worker
//! withdraws all at its next order, which may change any of that.

use crate::data::types::T;
use crate::snapshot::WorkerBatches;
use protocol::compute::{Epoch, Peek};
use repr::GlobalId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};

/// What one worker has published.
#[derive(Default)]
pub struct PublishedTraces(RwLock<BTreeMap<GlobalId, PublishedTrace>>);

/// An export that has no errors.
pub struct PublishedTrace {
    pub epoch: Epoch,
    /// The last command that the worker has processed.
    pub processed: u64,
    pub readable: Range<T>,
    pub batches: Arc<WorkerBatches>,
}

impl PublishedTraces {
    /// `None`: the worker has to be asked.
    pub fn batches_for(&self, peek: &Peek) -> Option<Arc<WorkerBatches>> {
        let traces = self.0.try_read().ok()?;
        let trace = traces.get(&peek.target.id)?;
        let is_readable = peek.epoch == trace.epoch
            && peek.after <= trace.processed
            && trace.readable.contains(&peek.ts);
        is_readable.then(|| Arc::clone(&trace.batches))
    }

    fn write(&self) -> RwLockWriteGuard<'_, BTreeMap<GlobalId, PublishedTrace>> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The worker's side. There is one for each [`PublishedTraces`].
pub struct Publisher {
    shared: Arc<PublishedTraces>,
    /// Saves the lock for orders that find nothing to withdraw.
    published: BTreeSet<GlobalId>,
}

impl Publisher {
    pub fn new(shared: Arc<PublishedTraces>) -> Publisher {
        Publisher {
            shared,
            published: BTreeSet::new(),
        }
    }

    pub fn publish(&mut self, id: GlobalId, trace: PublishedTrace) {
        self.published.insert(id);
        let _replaced = self.shared.write().insert(id, trace);
    }

    pub fn withdraw_all(&mut self) {
        if !std::mem::take(&mut self.published).is_empty() {
            // The batches are dropped after the lock has been released.
            let _withdrawn = std::mem::take(&mut *self.shared.write());
        }
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.withdraw_all();
    }
}
