//! Divides the updates of a shard among the workers of a replica.
//!
//! Nodes merge their batches independently, so only the row and the time of an update may decide who
//! reads it. A hash of the row does, but then every worker passes over all rows. So the content at
//! `as_of` is divided into ranges of the rows' stored bytes, which a binary search finds in any
//! batch, or into ranges of the row key if it is in parts.
//! Later updates are divided by hash, because new rows may all fall into one range.
//!
//! A row and its deletion may thus go to different workers.

use parts::KeyRange;
use repr::RowRef;
use std::sync::Arc;
use table_engine::shard::Batch;
use table_engine::shard::RowSplits;
use table_engine::table::Segment;

/// For fewer rows, hashing them all costs less than sampling.
const ROWS_MIN: usize = 4096;
/// Several ranges for each worker spread the work of a filter that keeps only neighbouring rows.
const RANGES_PER_WORKER: usize = 16;
/// Unless there are more workers.
const RANGES_MAX: usize = 256;
const SAMPLES_PER_RANGE: usize = 16;
const SPLIT_BYTES_MAX: usize = 64;

/// The updates that one worker reads.
#[derive(Clone, Debug)]
pub struct WorkerShare {
    pub index: usize,
    pub peers: usize,
    /// Ascending bounds between ranges, which the workers get in turn. All must use the same.
    /// Without any, all updates are divided by hash.
    pub splits: RowSplits,
}

impl WorkerShare {
    /// The share of the only worker.
    pub fn all() -> WorkerShare {
        WorkerShare {
            index: 0,
            peers: 1,
            splits: RowSplits::default(),
        }
    }

    /// Whether the row's hash is this worker's.
    #[inline(always)]
    pub fn takes(&self, row: RowRef<'_>) -> bool {
        self.peers == 1 || row.hash64() % self.peers as u64 == self.index as u64
    }

    pub(crate) fn ranges(&self) -> impl Iterator<Item = KeyRange> {
        let bounds = &self.splits.bounds;
        (self.index..=bounds.len())
            .step_by(self.peers)
            .map(|range| KeyRange::between(bounds, range))
    }
}

/// Quantiles of a sample of the rows. None if their first bytes do not tell the rows apart.
pub(crate) fn splits(batches: &[Arc<Batch>], peers: usize) -> Vec<Vec<u8>> {
    let rows: usize = batches.iter().map(|batch| batch.rows()).sum();
    if peers == 1 || rows < ROWS_MIN {
        return vec![];
    }
    let ranges = ranges_for(peers);
    let step = rows.div_ceil(ranges * SAMPLES_PER_RANGE);
    let mut sample = vec![];
    for batch in batches {
        let rows = (0..batch.rows())
            .step_by(step)
            .map(|row| batch.row(row).as_bytes());
        sample.extend(rows.map(|bytes| &bytes[..bytes.len().min(SPLIT_BYTES_MAX)]));
    }
    sample.sort_unstable();
    let splits = (1..ranges).map(|range| sample[range * sample.len() / ranges]);
    if !splits.clone().is_sorted_by(|a, b| a < b) {
        return vec![];
    }
    splits.map(Vec::from).collect()
}

/// None if there are too few parts to give the workers similar shares.
pub(crate) fn key_splits(content: &Segment, peers: usize) -> RowSplits {
    let bounds = (peers > 1).then(|| content.split_keys(ranges_for(peers)));
    RowSplits {
        key: content.row_key().cloned(),
        bounds: bounds
            .filter(|bounds| bounds.len() >= peers)
            .unwrap_or_default()
            .into(),
    }
}

fn ranges_for(peers: usize) -> usize {
    peers * (RANGES_MAX / peers).clamp(1, RANGES_PER_WORKER)
}
