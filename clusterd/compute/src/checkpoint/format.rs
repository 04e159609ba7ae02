//! Turns a checkpoint into runs and their description, and back. Both block.
//!
//! A batch on disk is a run already. A large batch in memory is written as a run of its own, and
//! neighbouring small ones together. Batches are immutable, so those that the previous checkpoint has
//! written are not written again.

use super::{Checkpoint, DataflowState};
use crate::data::types::T;
use crate::trace::BatchReader;
use crate::trace::batch::SortedBatch;
use crate::trace::merged::MergedRows;
use crate::trace::registry::CapturedTrace;
use crate::trace::{TraceBatch, stored};
use differential_dataflow::trace::Description;
use parts::{Result, Run, Scan, Store};
use repr::{GlobalId, SqlError, SqlState, codec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use timely::progress::Antichain;

const VERSION: u8 = 1;
const DESCRIPTION_BYTES_MAX: usize = 64 << 20;
const SMALL_BATCH_BYTES: usize = 256 << 10;

/// The build, the time and the dataflows. Their batches are in the order of the runs.
type StoredCheckpoint = (u64, T, BTreeMap<GlobalId, DataflowState<StoredTrace>>);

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

/// The positions of a checkpoint's runs by the addresses of the batches that they were written from. The
/// weak references keep other batches from getting these addresses.
type WrittenBatches = BTreeMap<Vec<usize>, (Vec<Weak<SortedBatch>>, usize)>;

/// Writes one checkpoint after another.
#[derive(Default)]
pub struct CheckpointWriter {
    written: WrittenBatches,
}

impl CheckpointWriter {
    /// Returns the arguments of [`Checkpoint::open`]. `last_runs` are those that the last call has
    /// returned, or none if they have been given up.
    ///
    /// # Errors
    /// Those of the store.
    pub fn write(
        &mut self,
        store: &Arc<dyn Store>,
        checkpoint: Checkpoint,
        last_runs: &[Run],
        build: u64,
    ) -> Result<(Vec<u8>, Vec<Run>)> {
        let Checkpoint { time, dataflows } = checkpoint;
        let (previous, mut runs) = (std::mem::take(&mut self.written), vec![]);
        let is_small =
            |batch: &TraceBatch| !batch.is_on_disk() && batch.heap_bytes() < SMALL_BATCH_BYTES;
        let dataflows = map_traces(dataflows, |trace: CapturedTrace| {
            let mut batches = vec![];
            for group in trace.batches.chunk_by(|a, b| is_small(a) && is_small(b)) {
                let last = &group[group.len() - 1];
                let run = match last.on_disk() {
                    Some(batch) => batch.run().clone(),
                    None => self.run_of(store, group, runs.len(), |batches| {
                        last_runs.get(previous.get(batches)?.1).cloned()
                    })?,
                };
                runs.push(run);
                batches.push(BatchHeader {
                    // A trace of constants has ended, and will end again after a resume.
                    upper: last.upper().first().copied().unwrap_or(time + 1),
                    since: group[0].description().since().first().copied(),
                    loaded_bytes: group.iter().map(TraceBatch::loaded_bytes).sum(),
                });
            }
            Ok(StoredTrace {
                stays_in_memory: trace.stays_in_memory,
                batches,
            })
        })?;
        Ok((
            codec::encode::<StoredCheckpoint>(VERSION, &(build, time, dataflows)),
            runs,
        ))
    }

    /// The run of some batches in memory, which will have this position.
    fn run_of(
        &mut self,
        store: &Arc<dyn Store>,
        group: &[TraceBatch],
        position: usize,
        known: impl Fn(&[usize]) -> Option<Run>,
    ) -> Result<Run> {
        let sources: Vec<_> = group
            .iter()
            .filter_map(|batch| Some(batch.in_memory()?.downgrade()))
            .collect();
        let addresses: Vec<usize> = sources.iter().map(|batch| batch.as_ptr().addr()).collect();
        let known = known(&addresses);
        self.written.insert(addresses, (sources, position));
        known.map_or_else(
            || stored::write_run(store, MergedRows::new(group.iter(), Scan::all())),
            Ok,
        )
    }
}

impl Checkpoint {
    /// The description and the runs must be from [`CheckpointWriter::write`] of the same
    /// [`super::STATE_VERSION`], for this process of a replica of the same shape. Of the runs, only those
    /// with errors are read. `build` identifies the executable.
    ///
    /// # Errors
    /// XX001 if anything that is read is damaged.
    pub fn open(
        store: &Arc<dyn Store>,
        description: &[u8],
        runs: &[Run],
        build: u64,
    ) -> Result<Checkpoint> {
        let invalid = || {
            SqlError::new(
                SqlState::DATA_CORRUPTED,
                "invalid description of a checkpoint",
            )
        };
        let decoded = codec::decode(VERSION..=VERSION, DESCRIPTION_BYTES_MAX, description);
        let (writer, time, dataflows): StoredCheckpoint = decoded.map_err(|_| invalid())?;
        let mut runs = runs.iter().cloned();
        let mut dataflows = map_traces(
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
        for state in dataflows.values_mut() {
            if let Some(reason) = state.outdated(writer == build) {
                state.since = Err(reason);
            }
        }
        Ok(Checkpoint { time, dataflows })
    }
}

impl DataflowState<CapturedTrace> {
    /// Why this process might not retract the same bytes as the traces have.
    fn outdated(&self, is_same_build: bool) -> Option<String> {
        let mut libraries = self.libraries.iter();
        if let Some((library, version)) =
            libraries.find(|(library, version)| library.version() != *version)
        {
            return Some(format!(
                "its checkpoint has the {version}, and this node the {}",
                library.version()
            ));
        }
        let mut traces = self.workers.iter().flatten();
        let has_errors = self.has_failed_operands
            || traces.any(|trace| trace.stays_in_memory && has_rows(trace));
        (has_errors && !is_same_build)
            .then(|| "its checkpoint has error messages of another build".to_owned())
    }
}

/// Rows that have been retracted do not count. The trace must be in memory.
fn has_rows(trace: &CapturedTrace) -> bool {
    let mut rows = MergedRows::new(trace.batches.iter(), Scan::at(T::MAX));
    while let Some(row) = rows.next_row().expect("no file is read") {
        if !row.updates.is_empty() {
            return true;
        }
    }
    false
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
            libraries,
            has_failed_operands,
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
                libraries,
                has_failed_operands,
                workers,
            },
        );
    }
    Ok(mapped)
}

#[cfg(test)]
mod tests {
    use super::*;
    use plan::libraries::Library;

    #[test]
    fn another_version_of_a_library_outdates_its_users() {
        for library in [Library::Math, Library::TimeZones, Library::Unicode] {
            let with = |version: &str| DataflowState {
                hash: 0,
                imports: vec![],
                since: Ok(0),
                libraries: [(library, version.to_owned())].into(),
                has_failed_operands: false,
                workers: vec![],
            };
            assert_eq!(with(library.version()).outdated(false), None);
            assert!(with("another").outdated(true).is_some());
        }
    }
}
