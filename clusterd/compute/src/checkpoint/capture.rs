//! Collects the traces of a checkpoint from the workers of one process.

use super::{Checkpoint, DataflowState};
use crate::data::types::T;
use crate::sync::lock;
use crate::trace::registry::TraceRegistry;
use plan::{Dataflow, libraries};
use protocol::checkpoints::CheckpointId;
use repr::GlobalId;
use std::sync::{Arc, Mutex};

/// Gets `None` if the attempt was given up. It is called on any thread, and must not block.
pub type CaptureSink = Arc<dyn Fn(CheckpointId, Option<Checkpoint>) + Send + Sync>;

/// Calls the sink when the last worker drops it.
pub struct Capture {
    id: CheckpointId,
    /// With their numbers in timely.
    members: Vec<(GlobalId, usize)>,
    workers: usize,
    sink: Option<CaptureSink>,
    /// With the number of workers that have finished.
    progress: Mutex<(Checkpoint, usize)>,
}

impl Capture {
    pub fn new(
        id: CheckpointId,
        members: Vec<(GlobalId, usize)>,
        workers: usize,
        sink: Option<CaptureSink>,
    ) -> Capture {
        Capture {
            id,
            members,
            workers,
            sink,
            progress: Mutex::default(),
        }
    }

    pub fn members(&self) -> &[(GlobalId, usize)] {
        &self.members
    }

    /// Adds one worker's traces of a dataflow, whose exports can be read at the times `since..=time`.
    pub fn add(
        &self,
        worker: usize,
        (id, hash, plan): (GlobalId, u64, &Dataflow),
        (since, time): (T, T),
        registry: &TraceRegistry,
    ) {
        let (checkpoint, _) = &mut *lock(&self.progress);
        checkpoint.time = time;
        let state = checkpoint
            .dataflows
            .entry(id)
            .or_insert_with(|| DataflowState {
                hash: super::state_hash(hash, plan),
                imports: plan.indexes.keys().copied().collect(),
                since: Ok(since),
                libraries: libraries::used_by(plan)
                    .into_iter()
                    .map(|used| (used, used.version().to_owned()))
                    .collect(),
                has_failed_operands: false,
                workers: vec![vec![]; self.workers],
            });
        state.has_failed_operands |= registry.has_failed_operands();
        match (registry.capture(), &mut state.since) {
            (Some(traces), Ok(latest)) => {
                (state.workers[worker], *latest) = (traces, since.max(*latest))
            }
            (None, _) | (_, Err(_)) => {
                state.since = Err("it has state that a checkpoint cannot hold".to_owned());
                state.workers.clear();
            }
        }
    }

    /// Called by each worker that has seen all workers of the replica capture all members.
    pub fn finish(&self) {
        lock(&self.progress).1 += 1;
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        let (checkpoint, finished) = std::mem::take(&mut *lock(&self.progress));
        if let Some(sink) = &self.sink {
            sink(self.id, (finished == self.workers).then_some(checkpoint));
        }
    }
}
