//! Checkpoints: the traces of some dataflows at one time, from which a new process resumes them.
//!
//! The workers capture the traces (`worker/checkpoints.rs`), and a [`CheckpointWriter`] stores them. The
//! history of the tables is the redo log: a resumed dataflow reads only their changes after the
//! checkpoint's time. A checkpoint is optional. In any doubt a dataflow is built from its tables.

mod capture;
mod format;

use crate::data::types::T;
use crate::trace::registry::CapturedTrace;
pub use capture::{Capture, CaptureReply};
pub use format::CheckpointWriter;
use plan::Dataflow;
use repr::GlobalId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The traces have the effects of exactly those changes of the tables that are not after `time`.
#[derive(Default)]
pub struct Checkpoint {
    time: T,
    dataflows: BTreeMap<GlobalId, DataflowState<CapturedTrace>>,
}

#[derive(Serialize, Deserialize)]
struct DataflowState<Trace> {
    hash: u64,
    imports: Vec<GlobalId>,
    /// Its exports can be read from this time on.
    since: T,
    /// The traces of each worker.
    workers: Vec<Vec<Trace>>,
}

/// A dataflow that the next checkpoint should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointMember {
    pub id: GlobalId,
    /// Order of creation within the process.
    pub(crate) number: u64,
    /// Grows with each write to its tables, and with time if it has a temporal filter.
    pub(crate) changed_before: T,
}

/// Why a dataflow of a checkpoint is built from its tables.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RebuildReason {
    #[error("its plan has changed")]
    OtherPlan,
    #[error("a dataflow that it imports has not resumed")]
    ImportRebuilt,
    #[error("it must be readable at an earlier time than its checkpoint is")]
    Compacted,
    #[error("it has run out of memory before")]
    NotAdmitted,
    #[error("the changes since its checkpoint are not available: {0}")]
    NoHistory(String),
}

/// The start of a resumed dataflow.
pub struct Resume {
    pub time: T,
    pub workers: Vec<Vec<CapturedTrace>>,
}

/// The rest of a checkpoint while the leader creates its first dataflows.
#[derive(Default)]
pub struct Resumption {
    checkpoint: Checkpoint,
    resumed: BTreeSet<GlobalId>,
}

impl Checkpoint {
    pub fn time(&self) -> T {
        self.time
    }

    pub fn dataflows(&self) -> impl Iterator<Item = GlobalId> {
        self.dataflows.keys().copied()
    }
}

impl Resumption {
    pub fn new(checkpoint: Checkpoint) -> Resumption {
        Resumption {
            checkpoint,
            resumed: BTreeSet::new(),
        }
    }

    /// Takes the traces of a dataflow that is being created, if the checkpoint has any. `open_inputs` gets
    /// the checkpoint's time.
    pub fn take<Inputs>(
        &mut self,
        id: GlobalId,
        hash: u64,
        dataflow: &Dataflow,
        open_inputs: impl FnOnce(T) -> Result<Inputs, RebuildReason>,
    ) -> Option<Result<(Resume, Inputs), RebuildReason>> {
        self.resumed.remove(&id);
        let (time, state) = (self.checkpoint.time, self.checkpoint.dataflows.remove(&id)?);
        let inputs = if state.hash != hash || !dataflow.indexes.keys().eq(&state.imports) {
            Err(RebuildReason::OtherPlan)
        } else if !state
            .imports
            .iter()
            .all(|import| self.resumed.contains(import))
        {
            Err(RebuildReason::ImportRebuilt)
        } else if dataflow.as_of < Some(state.since) {
            Err(RebuildReason::Compacted)
        } else {
            open_inputs(time)
        };
        self.resumed.extend(inputs.is_ok().then_some(id));
        Some(inputs.map(|inputs| {
            (
                Resume {
                    time,
                    workers: state.workers,
                },
                inputs,
            )
        }))
    }
}
