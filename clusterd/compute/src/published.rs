//! Lookups on the reader's own thread. To wake a worker, and be woken by it, takes several times as
//! long as a lookup.
//!
//! Batches are immutable. So a worker that has answered a lookup publishes the arrangement's batches
//! together with everything that it checks before it answers, and later readers search them
//! themselves. The worker withdraws all at its next order, which may change any of that. Whatever is
//! not published, or is more than a few stored columns of a few rows, goes to the worker.

use crate::batch::SortedBatch;
use crate::pace;
use crate::peek::row_bytes;
use crate::traces::Managed;
use crate::types::{RowBatch, T, WideDiff};
use differential_dataflow::trace::TraceReader;
use protocol::compute::{Epoch, Peek};
use repr::{Diff, GlobalId, Row, RowRef};
use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::ops::Range;
use std::sync::{Arc, PoisonError, RwLock};

/// Limits for the stored values of a key. The worker may wait for a reader, so that must be quick.
const VALUES_MAX: usize = 64;
const VALUE_BYTES_MAX: usize = 16 << 10;

/// What one worker has published.
#[derive(Default)]
pub struct PublishedTraces(RwLock<BTreeMap<GlobalId, TraceSnapshot>>);

struct TraceSnapshot {
    epoch: Epoch,
    /// The last command that the worker has processed.
    processed: u64,
    readable: Range<T>,
    permutation: Vec<usize>,
    batches: LentBatches,
}

struct LentBatches(Vec<RowBatch>);

// SAFETY: the counts of the `Rc`s change only in `Publisher`, which cannot leave the worker's thread,
// and which takes all batches back under the write lock before it is dropped. Other threads only
// borrow the `SortedBatch`es, under the read lock.
unsafe impl Send for LentBatches where SortedBatch: Sync {}
// SAFETY: as above.
unsafe impl Sync for LentBatches where SortedBatch: Sync {}

/// The key of a peek that can be answered from published batches.
pub fn lookup_key<'a>(peek: &Peek, keys: Option<&'a [Row]>) -> Option<RowRef<'a>> {
    let mfp = &peek.mfp;
    let only_projects =
        mfp.expressions.is_empty() && mfp.predicates.is_empty() && mfp.temporal.is_empty();
    match keys? {
        [key] if only_projects => Some(key.as_ref()),
        _ => None,
    }
}

impl PublishedTraces {
    /// `None`: the worker has to answer.
    pub fn look_up(&self, peek: &Peek, key: RowRef<'_>) -> Option<Vec<(Row, Diff)>> {
        let traces = self.0.try_read().ok()?;
        let trace = traces.get(&peek.target.id)?;
        if peek.epoch != trace.epoch
            || peek.after > trace.processed
            || !trace.readable.contains(&peek.ts)
        {
            return None;
        }
        let (mut counts, mut read_bytes) = (BTreeMap::new(), 0);
        let values = trace
            .batches
            .0
            .iter()
            .flat_map(|batch| batch.values_at(key, peek.ts));
        for (read, (value, count)) in values.enumerate() {
            read_bytes += value.byte_len();
            if read == VALUES_MAX || read_bytes > VALUE_BYTES_MAX {
                return None;
            }
            *counts.entry(value).or_insert(WideDiff::ZERO) += count;
        }
        let (mut rows, mut total, mut bytes) = (vec![], 0u64, 0);
        for (value, count) in counts.into_iter().filter(|(_, n)| *n != WideDiff::ZERO) {
            let count = count.count().ok()?;
            let columns: Vec<_> = key.iter().chain(value.iter()).collect();
            let row = Row::pack(
                peek.mfp
                    .projection
                    .iter()
                    .map(|c| columns[trace.permutation[*c]]),
            );
            total = total.checked_add(u64::try_from(count).ok()?)?;
            bytes += row_bytes(&row);
            rows.push((row, count));
        }
        (bytes <= peek.bytes_max && peek.limit.is_none_or(|limit| total <= limit)).then_some(rows)
    }
}

/// The worker's side. There is one for each [`PublishedTraces`].
pub struct Publisher {
    shared: Arc<PublishedTraces>,
    published: BTreeSet<GlobalId>,
    not_send: PhantomData<RowBatch>,
}

impl Publisher {
    pub fn new(shared: Arc<PublishedTraces>) -> Publisher {
        Publisher {
            shared,
            published: BTreeSet::new(),
            not_send: PhantomData,
        }
    }

    pub fn publish(&mut self, id: GlobalId, export: &mut Managed, epoch: Epoch, processed: u64) {
        if !self.published.insert(id) || export.trace.holds_errors() {
            return;
        }
        let snapshot = TraceSnapshot {
            epoch,
            processed,
            readable: export.granted..export.trace.upper().unwrap_or(T::MAX),
            permutation: export.trace.split.permutation.clone(),
            batches: LentBatches(export.trace.oks.cursor().1),
        };
        self.shared
            .0
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(id, snapshot);
    }

    pub fn withdraw_all(&mut self) {
        if std::mem::take(&mut self.published).is_empty() {
            return;
        }
        let traces = std::mem::take(
            &mut *self
                .shared
                .0
                .write()
                .unwrap_or_else(PoisonError::into_inner),
        );
        let batches = traces.into_values().flat_map(|trace| trace.batches.0);
        // Those that were merged meanwhile may be large.
        let unused: Vec<_> = batches.filter_map(RowBatch::into_inner).collect();
        if !unused.is_empty() {
            pace::discard(unused);
        }
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.withdraw_all();
    }
}
