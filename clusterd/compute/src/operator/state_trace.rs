//! The trace in which an operator keeps its own state. Only its latest content is read.

use super::merging::{Mergeable, merge, new_spine};
use crate::data::types::ScopeT;
use crate::pace::SchedulerHandle;
use crate::trace::chunks::{Chunks, Selection};
use crate::trace::exert::Urgency;
use crate::trace::key_reader::KeyReader;
use crate::trace::resources::Resources;
use crate::trace::{RowSpine, TraceBatch, batches_of};
use differential_dataflow::trace::{BatchReader, Trace, TraceReader};
use std::rc::Rc;

pub struct StateTrace {
    spine: RowSpine,
    background: SchedulerHandle,
    resources: Resources,
}

impl StateTrace {
    pub fn new(
        scope: ScopeT<'_>,
        address: &Rc<[usize]>,
        scheduler: &SchedulerHandle,
        resources: &Resources,
    ) -> StateTrace {
        StateTrace {
            spine: new_spine(scope, address, resources),
            background: scheduler.background(),
            resources: resources.clone(),
        }
    }

    pub fn insert(&mut self, batch: TraceBatch) {
        self.spine.set_logical_compaction(batch.upper().borrow());
        self.spine.set_physical_compaction(batch.upper().borrow());
        self.spine.insert(batch);
    }

    /// A reader of the current content.
    pub fn read(&self, selection: impl FnOnce() -> Selection) -> KeyReader {
        KeyReader::new(Chunks::new(
            batches_of(&self.spine),
            selection,
            &self.resources,
        ))
    }

    /// Must end every activation of the operator.
    pub fn merge(&mut self, is_behind: bool) {
        merge(&mut self.spine, &self.background, is_behind);
    }
}

impl Mergeable for RowSpine {
    fn urgency(&self) -> Urgency {
        RowSpine::urgency(self)
    }

    fn exert(&mut self) {
        Trace::exert(self);
    }
}
