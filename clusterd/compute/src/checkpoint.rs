//! Checkpoints: the traces of some dataflows at one time, from which a new process resumes them.
//!
//! The workers capture the traces (`worker/capture.rs`), and a [`CheckpointWriter`] stores them. The
//! history of the tables is the redo log: a resumed dataflow reads only their changes after the
//! checkpoint's time. A checkpoint is optional. In any doubt a dataflow is built from its tables.

mod capture;
mod format;

use crate::data::types::T;
use crate::operator::{reduce, window};
use crate::trace::registry::CapturedTrace;
pub use capture::{Capture, CaptureSink};
use fault_injection::Bug;
pub use format::CheckpointWriter;
use plan::Dataflow;
use plan::libraries::Library;
use plan::lir::Node;
use protocol::checkpoints::CheckpointSummary;
use repr::GlobalId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Checkpoints of another version are not used. It must be raised with any change of the bytes that a plan
/// keeps: of the number, order and layout of its traces, of sort keys, or of the worker that has a row. The
/// golden checkpoint in `tests/data` shows such changes.
pub const STATE_VERSION: u32 = 4;

/// The hash under which a checkpoint has a plan's traces. If only some operators come to keep other bytes, they
/// raise their revision instead of [`STATE_VERSION`], so that all other plans still resume.
fn state_hash(plan_hash: u64, dataflow: &Dataflow) -> u64 {
    fn revisions(node: &Node) -> u64 {
        let own = match node {
            Node::Reduce { plan, .. } => reduce::revision_of_traces(plan),
            Node::Window { plan, .. } => window::revision_of_traces(plan),
            _ => 0,
        };
        own + node.children().into_iter().map(revisions).sum::<u64>()
    }
    plan_hash.wrapping_add(
        dataflow
            .objects
            .iter()
            .map(|(_, node)| revisions(node))
            .sum(),
    )
}

/// One process's share of a checkpoint.
///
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
    /// The time from which its exports can be read, or why it cannot resume.
    since: Result<T, String>,
    /// The libraries that its plan uses, with their versions.
    libraries: BTreeMap<Library, String>,
    /// See [`crate::trace::registry::TraceRegistry::note_failed_operand`].
    has_failed_operands: bool,
    /// The traces of each worker.
    workers: Vec<Vec<Trace>>,
}

/// A dataflow that the next checkpoint should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointMember {
    pub id: GlobalId,
    /// The dataflow's number in timely.
    pub(crate) dataflow: usize,
    /// Grows with each write to its tables, and with time if it has a temporal filter.
    pub(crate) changed_before: T,
}

/// Why a dataflow of a checkpoint is built from its tables.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RebuildReason {
    #[error("its plan has changed")]
    OtherPlan,
    #[error("its checkpoint has the format of another release")]
    OtherFormat,
    #[error("a dataflow that it imports has not resumed")]
    ImportRebuilt,
    #[error("it must be readable at an earlier time than its checkpoint is")]
    Compacted,
    #[error("it has run out of memory before")]
    NotAdmitted,
    #[error("the changes since its checkpoint are not available: {0}")]
    NoHistory(String),
    #[error("{0}")]
    Unusable(String),
}

/// The start of a resumed dataflow.
pub struct Resume {
    pub time: T,
    pub has_failed_operands: bool,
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

    pub fn summary(&self) -> CheckpointSummary {
        self.dataflows
            .iter()
            .map(|(id, state)| (*id, state.since.clone()))
            .collect()
    }

    /// Lets only those dataflows resume that can in another process, too.
    pub fn restrict_to(&mut self, other: &CheckpointSummary) {
        self.dataflows.retain(|id, _| other.contains_key(id));
        for (id, state) in &mut self.dataflows {
            state.since = state
                .since
                .clone()
                .and_then(|own| Ok(own.max(other[id].clone()?)));
        }
    }
}

impl Resumption {
    pub fn new(checkpoint: Checkpoint) -> Resumption {
        Resumption {
            checkpoint,
            resumed: BTreeSet::new(),
        }
    }

    pub fn time(&self) -> T {
        self.checkpoint.time
    }

    /// Whether the traces of a dataflow that is being created fit it, if the checkpoint has any.
    pub fn check(
        &self,
        id: GlobalId,
        hash: u64,
        dataflow: &Dataflow,
    ) -> Option<Result<(), RebuildReason>> {
        let state = self.checkpoint.dataflows.get(&id)?;
        let expected = state_hash(hash, dataflow);
        let is_same = (state.hash == expected || Bug::CheckpointOfOtherPlan.is_active())
            && dataflow.indexes.keys().eq(&state.imports);
        let has_imports = state
            .imports
            .iter()
            .all(|import| self.resumed.contains(import));
        Some(match &state.since {
            _ if (hash..expected).contains(&state.hash) => Err(RebuildReason::OtherFormat),
            _ if !is_same => Err(RebuildReason::OtherPlan),
            _ if !has_imports => Err(RebuildReason::ImportRebuilt),
            Err(reason) => Err(RebuildReason::Unusable(reason.clone())),
            Ok(since) if dataflow.as_of < Some(*since) => Err(RebuildReason::Compacted),
            Ok(_) => Ok(()),
        })
    }

    /// Removes the traces of a dataflow that is being created, and returns them if it resumes.
    pub fn take(&mut self, id: GlobalId, resumes: bool) -> Option<Resume> {
        self.resumed.remove(&id);
        let state = self.checkpoint.dataflows.remove(&id).filter(|_| resumes)?;
        self.resumed.insert(id);
        Some(Resume {
            time: self.time(),
            has_failed_operands: state.has_failed_operands,
            workers: state.workers,
        })
    }
}
