//! Turns a checkpoint into runs and their description, and back. Both block.
//!
//! A batch on disk is a run already. A large batch in memory is written as a run of its own, and
//! neighbouring small ones together. Batches are immutable, so those that the previous checkpoint has
//! written are not written again.

use super::{Checkpoint, DataflowState};
use crate::data::types::T;
use crate::trace::batch::{SortedBatch, span};
use crate::trace::registry::CapturedTrace;
use crate::trace::{TraceBatch, stored};
use differential_dataflow::trace::{BatchReader, Description};
use parts::{Result, Run, Store};
use repr::{GlobalId, SqlError, SqlState, codec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use timely::progress::Antichain;

const VERSION: u8 = 1;
const DESCRIPTION_BYTES_MAX: usize = 64 << 20;
const SMALL_BATCH_BYTES: usize = 256 << 10;

/// The time and the dataflows. Their batches are in the order of the runs.
type StoredCheckpoint = (T, BTreeMap<GlobalId, DataflowState<StoredTrace>>);

#[derive(Serialize, Deserialize)]
struct StoredTrace {
    stays_in_memory: bool,
    batches: Vec<BatchHeader>,
}

#[derive(Serialize, Deserialize)]
struct BatchHeader {
    upper: T,
    since: Option<T>,
    loaded_bytes: usize,
}

/// Runs by the addresses of the batches that they were written from. The weak references keep other
/// batches from getting these addresses.
type WrittenBatches = BTreeMap<Vec<usize>, (Vec<Weak<SortedBatch>>, TraceBatch)>;

/// Writes one checkpoint after another.
#[derive(Default)]
pub struct CheckpointWriter {
    written: WrittenBatches,
}

impl CheckpointWriter {
    /// Returns the arguments of [`Checkpoint::open`].
    ///
    /// # Errors
    /// Those of the store.
    pub fn write(
        &mut self,
        store: &Arc<dyn Store>,
        checkpoint: Checkpoint,
    ) -> Result<(Vec<u8>, Vec<Run>)> {
        let Checkpoint { time, dataflows } = checkpoint;
        let (previous, mut runs) = (std::mem::take(&mut self.written), vec![]);
        let is_small =
            |batch: &TraceBatch| !batch.is_on_disk() && batch.heap_bytes() < SMALL_BATCH_BYTES;
        let dataflows = map_traces(dataflows, |trace: CapturedTrace| {
            let mut batches = vec![];
            for group in trace.batches.chunk_by(|a, b| is_small(a) && is_small(b)) {
                let batch = self.on_disk(store, group, &previous)?;
                runs.extend(batch.on_disk().map(|batch| batch.run().clone()));
                batches.push(BatchHeader {
                    // A trace of constants has ended, and will end again after a resume.
                    upper: group[group.len() - 1]
                        .upper()
                        .first()
                        .copied()
                        .unwrap_or(time + 1),
                    since: batch.description().since().first().copied(),
                    loaded_bytes: batch.loaded_bytes(),
                });
            }
            Ok(StoredTrace {
                stays_in_memory: trace.stays_in_memory,
                batches,
            })
        })?;
        Ok((
            codec::encode::<StoredCheckpoint>(VERSION, &(time, dataflows)),
            runs,
        ))
    }

    fn on_disk(
        &mut self,
        store: &Arc<dyn Store>,
        group: &[TraceBatch],
        previous: &WrittenBatches,
    ) -> Result<TraceBatch> {
        if group[0].is_on_disk() {
            return Ok(group[0].clone());
        }
        let sources: Vec<_> = group
            .iter()
            .filter_map(|batch| Some(batch.in_memory()?.downgrade()))
            .collect();
        let addresses: Vec<usize> = sources.iter().map(|batch| batch.as_ptr().addr()).collect();
        let batch = match previous.get(&addresses) {
            Some((_, batch)) => batch.clone(),
            None => stored::write(store, group.to_vec(), span(0, None))?,
        };
        self.written.insert(addresses, (sources, batch.clone()));
        Ok(batch)
    }
}

impl Checkpoint {
    /// The description and the runs must be from [`CheckpointWriter::write`] of the same build, for a
    /// replica of the same shape. Of the runs, only those with errors are read.
    ///
    /// # Errors
    /// XX001 if anything that is read is damaged.
    pub fn open(store: &Arc<dyn Store>, description: &[u8], runs: &[Run]) -> Result<Checkpoint> {
        let invalid = || {
            SqlError::new(
                SqlState::DATA_CORRUPTED,
                "invalid description of a checkpoint",
            )
        };
        let decoded = codec::decode(VERSION..=VERSION, DESCRIPTION_BYTES_MAX, description);
        let (time, dataflows): StoredCheckpoint = decoded.map_err(|_| invalid())?;
        let mut runs = runs.iter().cloned();
        let dataflows = map_traces(
            dataflows,
            |StoredTrace {
                 stays_in_memory,
                 batches: headers,
             }| {
                let (mut batches, mut lower) = (vec![], 0);
                for BatchHeader {
                    upper,
                    since,
                    loaded_bytes,
                } in headers
                {
                    let [from, to] = [lower, upper].map(Antichain::from_elem);
                    let times = Description::new(from, to, since.into_iter().collect());
                    let run = runs.next().ok_or_else(invalid)?;
                    let batch = stored::open(Arc::clone(store), run, loaded_bytes, times.clone());
                    batches.push(if stays_in_memory {
                        stored::load(&[batch], times)?
                    } else {
                        batch
                    });
                    lower = upper;
                }
                Ok(CapturedTrace {
                    batches,
                    stays_in_memory,
                })
            },
        )?;
        Ok(Checkpoint { time, dataflows })
    }
}

fn map_traces<A, B>(
    dataflows: BTreeMap<GlobalId, DataflowState<A>>,
    mut map: impl FnMut(A) -> Result<B>,
) -> Result<BTreeMap<GlobalId, DataflowState<B>>> {
    let mut mapped = BTreeMap::new();
    for (
        id,
        DataflowState {
            hash,
            imports,
            since,
            workers,
        },
    ) in dataflows
    {
        let workers = workers
            .into_iter()
            .map(|traces| traces.into_iter().map(&mut map).collect());
        let workers = workers.collect::<Result<_>>()?;
        mapped.insert(
            id,
            DataflowState {
                hash,
                imports,
                since,
                workers,
            },
        );
    }
    Ok(mapped)
}
