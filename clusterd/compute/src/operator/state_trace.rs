//! The trace in which an operator keeps its own state. Only its latest content is read.

use super::merging::{Mergeable, merge, new_spine};
use crate::data::types::{ScopeT, T};
use crate::pace::SchedulerHandle;
use crate::trace::BatchReader;
use crate::trace::batcher::Batcher;
use crate::trace::chunks::{Chunks, Selection};
use crate::trace::exert::Urgency;
use crate::trace::key_reader::KeyReader;
use crate::trace::registry::TraceProgress;
use crate::trace::resources::Resources;
use crate::trace::{RowSpine, TraceBatch};
use differential_dataflow::trace::{Trace, TraceReader};
use std::cell::RefCell;
use std::rc::Rc;

pub struct StateTrace {
    spine: Rc<RefCell<RowSpine>>,
    progress: TraceProgress,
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
        let spine = Rc::new(RefCell::new(new_spine(scope, address, resources)));
        let weak = Rc::downgrade(&spine);
        let (progress, restored) =
            resources.register_trace(move || Some(weak.upgrade()?.borrow().batches_with_updates()));
        let mut trace = StateTrace {
            spine,
            progress,
            background: scheduler.background(),
            resources: resources.clone(),
        };
        restored.into_iter().for_each(|batch| trace.insert(batch));
        trace
    }

    /// A batcher whose batches continue the trace.
    pub fn new_batcher(&self) -> Batcher {
        let mut batcher = Batcher::new(&self.resources);
        batcher.skip_to(self.spine.borrow().upper());
        batcher
    }

    pub fn insert(&mut self, batch: TraceBatch) {
        let mut spine = self.spine.borrow_mut();
        spine.set_logical_compaction(batch.upper().borrow());
        spine.set_physical_compaction(batch.upper().borrow());
        spine.insert(batch.into());
    }

    /// See [`TraceProgress::advance_to`].
    pub fn advance_to(&self, frontier: Option<T>) {
        self.progress.advance_to(frontier);
    }

    /// A reader of the current content.
    pub fn read(&self, selection: impl FnOnce() -> Selection) -> KeyReader {
        self.read_with(None, selection)
    }

    /// A reader of the content that the trace would have with a further batch.
    pub fn read_with(
        &self,
        next: Option<&TraceBatch>,
        selection: impl FnOnce() -> Selection,
    ) -> KeyReader {
        let mut batches = self.spine.borrow().batches_with_updates();
        batches.extend(next.cloned());
        KeyReader::new(Chunks::new(batches, selection, &self.resources))
    }

    /// Must end every activation of the operator.
    pub fn merge(&mut self, is_behind: bool) {
        merge(&mut *self.spine.borrow_mut(), &self.background, is_behind);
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
