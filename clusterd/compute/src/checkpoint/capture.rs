//! Collects the traces of a checkpoint from the workers.

use super::{Checkpoint, CheckpointMember, DataflowState};
use crate::data::types::T;
use crate::sync::lock;
use crate::trace::registry::CapturedTrace;
use plan::Dataflow;
use repr::GlobalId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

/// Gets `None` if the attempt was given up. It is called on any thread, and must not block.
pub type CaptureReply = Box<dyn FnOnce(Option<Checkpoint>) + Send>;

/// Replies when the last worker drops it.
pub struct Capture {
    members: Vec<CheckpointMember>,
    workers: usize,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    checkpoint: Checkpoint,
    /// The number of workers that have reached the barrier of each dataflow.
    arrived: BTreeMap<GlobalId, usize>,
    /// Dataflows that some worker could not capture.
    omitted: BTreeSet<GlobalId>,
    is_aborted: bool,
    reply: Option<CaptureReply>,
}

impl Capture {
    pub fn new(members: Vec<CheckpointMember>, workers: usize, reply: CaptureReply) -> Capture {
        let progress = Progress {
            reply: Some(reply),
            ..Progress::default()
        };
        Capture {
            members,
            workers,
            progress: Mutex::new(progress),
        }
    }

    pub fn members(&self) -> &[CheckpointMember] {
        &self.members
    }

    /// Adds one worker's traces of a dataflow, whose exports can be read at the times `since..=time`.
    pub fn add(
        &self,
        worker: usize,
        (id, hash, plan): (GlobalId, u64, &Dataflow),
        (since, time): (T, T),
        traces: Option<Vec<CapturedTrace>>,
    ) {
        let mut progress = lock(&self.progress);
        *progress.arrived.entry(id).or_default() += 1;
        progress.omitted.extend(traces.is_none().then_some(id));
        progress.checkpoint.time = time;
        let state = progress
            .checkpoint
            .dataflows
            .entry(id)
            .or_insert_with(|| DataflowState {
                hash,
                imports: plan.indexes.keys().copied().collect(),
                since,
                workers: vec![vec![]; self.workers],
            });
        state.since = state.since.max(since);
        state.workers[worker] = traces.unwrap_or_default();
    }

    /// Whether all workers have added their traces of the dataflow.
    pub fn has_all_of(&self, id: GlobalId) -> bool {
        lock(&self.progress).arrived.get(&id) == Some(&self.workers)
    }

    pub fn abort(&self) {
        lock(&self.progress).is_aborted = true;
    }

    pub fn is_aborted(&self) -> bool {
        lock(&self.progress).is_aborted
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        let is_whole = self.members.iter().all(|member| self.has_all_of(member.id));
        let Progress {
            mut checkpoint,
            omitted,
            is_aborted,
            reply,
            arrived: _,
        } = std::mem::take(&mut *lock(&self.progress));
        checkpoint.dataflows.retain(|id, _| !omitted.contains(id));
        if let Some(reply) = reply {
            reply((is_whole && !is_aborted).then_some(checkpoint));
        }
    }
}
