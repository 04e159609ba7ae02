//! The arrangements that dataflows export, by id.

use crate::data::error_row;
use crate::data::types::*;
use crate::operator::activity::Activity;
use crate::render::{DataflowToken, RenderError};
use crate::snapshot::RowLayout;
use crate::trace::batch::SortedCursor;
use crate::trace::budget::WorkerBudget;
use crate::trace::{RowBatch, RowTrace, TraceBatch, batches_of};
use differential_dataflow::trace::TraceReader;
use differential_dataflow::trace::cursor::{Cursor, CursorList, cursor_list};
use plan::ScalarExpr;
use plan::lir::{Dataflow, KeyValPermutation};
use repr::{GlobalId, RowPacker, SqlError};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use timely::progress::Antichain;
use timely::progress::frontier::AntichainRef;

/// An exported arrangement and the arrangement of its collection's errors.
pub struct TraceEntry {
    pub split: Rc<KeyValPermutation>,
    /// The same as `split`, for readers on other threads.
    pub layout: Arc<RowLayout>,
    pub oks: RowTrace,
    /// Of the dataflow that writes `oks`: another one, if an import is exported as it is.
    pub oks_writer: Activity,
    pub err_split: Rc<KeyValPermutation>,
    pub errs: RowTrace,
    pub errs_writer: Activity,
}

impl TraceEntry {
    pub fn new(
        split: Rc<KeyValPermutation>,
        (oks, oks_writer): (RowTrace, Activity),
        (errs, errs_writer): (RowTrace, Activity),
    ) -> Self {
        let key = (0..4).map(ScalarExpr::Column).collect();
        let err_split = Rc::new(KeyValPermutation {
            key,
            value: vec![],
            permutation: vec![0, 1, 2, 3],
        });
        TraceEntry {
            layout: Arc::new(RowLayout::new(&split)),
            split,
            oks,
            oks_writer,
            err_split,
            errs,
            errs_writer,
        }
    }

    /// The arrangement and its errors are complete before this time; `None`: they will not change
    /// any more.
    pub fn upper(&mut self) -> Option<T> {
        self.upper_with(Activity::complete_before)
    }

    /// The same, without what follows from `own` having been idle: the inputs of all workers have really
    /// come this far.
    pub fn computed_upper(&mut self, own: &Activity) -> Option<T> {
        self.upper_with(|writer| {
            if writer.is_same(own) {
                0
            } else {
                writer.complete_before()
            }
        })
    }

    fn upper_with(&mut self, complete_before: impl Fn(&Activity) -> T) -> Option<T> {
        let oks = upper_of(&self.oks).map(|upper| upper.max(complete_before(&self.oks_writer)));
        let errs = upper_of(&self.errs).map(|upper| upper.max(complete_before(&self.errs_writer)));
        [oks, errs].into_iter().flatten().min()
    }

    fn allow_merging(&mut self) {
        for trace in [&mut self.oks, &mut self.errs] {
            let upper = upper_of(trace);
            if trace.get_physical_compaction().first() != upper.as_ref() {
                trace.set_physical_compaction(AntichainRef::new(upper.as_slice()));
            }
        }
    }

    fn compact_to(&mut self, frontier: T) {
        let frontier = Antichain::from_elem(frontier);
        self.oks.set_logical_compaction(frontier.borrow());
        self.errs.set_logical_compaction(frontier.borrow());
    }

    /// Whether the collection has, or had, any error.
    pub fn holds_errors(&self) -> bool {
        !batches_of(&self.errs).is_empty()
    }

    fn error_cursor(&self) -> (CursorList<SortedCursor>, Vec<RowBatch>) {
        let in_memory = |batch: TraceBatch| batch.into_memory().expect("errors stay in memory");
        cursor_list(batches_of(&self.errs).into_iter().map(in_memory).collect())
    }

    /// The least error of the collection at a time.
    pub fn error_at(&self, time: T) -> Option<SqlError> {
        let (mut cursor, storage) = self.error_cursor();
        let mut least: Option<SqlError> = None;
        while let Some(key) = cursor.get_key(&storage) {
            let mut count = WideDiff::ZERO;
            while cursor.val_valid(&storage) {
                cursor.map_times(&storage, |t, d| {
                    if *t <= time {
                        count += *d;
                    }
                });
                cursor.step_val(&storage);
            }
            if count.is_present() {
                let error = error_row::from_row(key.decode(&mut RowPacker::new()));
                if least.as_ref().is_none_or(|l| error < *l) {
                    least = Some(error);
                }
            }
            cursor.step_key(&storage);
        }
        least
    }
}

/// Differential's `read_upper` visits all batches.
fn upper_of(trace: &RowTrace) -> Option<T> {
    trace.trace_box_unstable().borrow().trace().upper()
}

/// An exported arrangement, with the token that keeps its dataflow alive.
pub struct Managed {
    pub trace: TraceEntry,
    /// The dataflow that exports it.
    pub dataflow: GlobalId,
    pub token: Rc<DataflowToken>,
    /// The applied compaction frontier: the export can be read from this time on.
    pub since: T,
    /// The granted compaction frontier, which is the same on all workers after the same command. It
    /// is applied when no peek needs an earlier time.
    pub granted: T,
    /// The trace is not compacted beyond this time, at which importers are captured or resume.
    kept_from: Option<T>,
    /// The number of the last common grant that `granted` reflects. `None`: common grants do not apply.
    common_number: Option<u64>,
}

impl Managed {
    pub fn keep_from(&mut self, time: Option<T>) {
        self.kept_from = time;
        self.compact();
    }

    /// Whether a later `since` could let the trace merge more updates.
    fn has_history(&self) -> bool {
        upper_of(&self.trace.oks).is_some_and(|upper| self.since < upper)
    }

    fn compact(&mut self) {
        self.trace
            .compact_to(self.since.min(self.kept_from.unwrap_or(T::MAX)));
    }
}

/// All exports of this worker.
#[derive(Default)]
pub struct TraceManager {
    /// `None`: all traces stay in memory.
    budget: Option<Rc<WorkerBudget>>,
    traces: BTreeMap<GlobalId, Managed>,
    /// Exports whose grant may not have been applied yet.
    uncompacted: BTreeSet<GlobalId>,
    /// The last common grant, and how many there have been. An export takes it over when it is next used.
    common: T,
    common_number: u64,
    /// Exports of idle dataflows that may have history to compact, and so get each common grant at once.
    with_history: BTreeSet<GlobalId>,
}

impl TraceManager {
    pub fn new(budget: Option<Rc<WorkerBudget>>) -> TraceManager {
        TraceManager {
            budget,
            ..TraceManager::default()
        }
    }

    pub fn budget(&self) -> Option<&Rc<WorkerBudget>> {
        self.budget.as_ref()
    }

    pub fn insert(
        &mut self,
        id: GlobalId,
        dataflow: GlobalId,
        trace: TraceEntry,
        token: Rc<DataflowToken>,
        as_of: T,
        resumed_at: Option<T>,
    ) {
        let mut managed = Managed {
            trace,
            dataflow,
            token,
            since: as_of,
            granted: as_of,
            kept_from: resumed_at,
            common_number: None,
        };
        managed.compact();
        self.traces.insert(id, managed);
    }

    /// Has later common grants apply to the export.
    pub fn follow_common_grants(&mut self, id: GlobalId) {
        if let Some(managed) = self.traces.get_mut(&id) {
            managed.common_number = Some(self.common_number);
        }
    }

    pub fn remove(&mut self, id: GlobalId) {
        self.traces.remove(&id);
        self.with_history.remove(&id);
    }

    /// The export, with the last common grant applied.
    pub fn get_mut(&mut self, id: GlobalId) -> Option<&mut Managed> {
        let managed = self.traces.get_mut(&id)?;
        if let Some(number) = &mut managed.common_number
            && *number < self.common_number
        {
            *number = self.common_number;
            // No peek waits for the compacted times: see `grant_common`.
            managed.granted = managed.granted.max(self.common);
            managed.since = managed.granted;
            managed.compact();
        }
        Some(managed)
    }

    pub fn ids(&self) -> impl Iterator<Item = GlobalId> {
        self.traces.keys().copied()
    }

    /// Records that history before `frontier` may be compacted. The frontier never moves back.
    pub fn grant(&mut self, id: GlobalId, frontier: T) {
        if let Some(managed) = self.get_mut(id) {
            managed.granted = managed.granted.max(frontier);
            self.uncompacted.insert(id);
        }
    }

    /// Grants `frontier` to all exports that follow common grants, but each of the `exceptions` its own.
    /// `awaited`: the exports for which peeks wait. Other idle exports without history are not visited.
    pub fn grant_common(
        &mut self,
        frontier: T,
        exceptions: &[(GlobalId, T)],
        awaited: impl Iterator<Item = GlobalId>,
    ) {
        if frontier < self.common {
            // The CLUSTER's log was lost. Workers must agree on `granted`, whichever exports they have used.
            for id in Vec::from_iter(self.ids()) {
                self.get_mut(id);
            }
        }
        self.with_history
            .retain(|id| self.traces.get(id).is_some_and(Managed::has_history));
        let eager = awaited.chain(self.with_history.iter().copied());
        let mut grants: BTreeMap<GlobalId, T> = eager.map(|id| (id, frontier)).collect();
        grants.extend(exceptions.iter().copied());
        let next = self.common_number + 1;
        for (id, frontier) in grants {
            if let Some(number) = self.get_mut(id).and_then(|of| of.common_number.as_mut()) {
                *number = next;
                self.grant(id, frontier);
            }
        }
        (self.common, self.common_number) = (frontier, next);
    }

    /// Called when the dataflow of these exports becomes idle.
    pub fn note_idle(&mut self, exports: &[GlobalId]) {
        self.allow_merging(exports);
        self.with_history.extend(exports);
    }

    /// Checks that every arrangement that the dataflow reads exists and is readable at `as_of`.
    ///
    /// It compares with the granted frontier, not with the applied one, because only the former is
    /// the same on all workers.
    pub fn check_imports(&mut self, dataflow: &Dataflow, as_of: T) -> Result<(), RenderError> {
        for id in dataflow.indexes.keys() {
            let managed = self.get_mut(*id).ok_or(RenderError::UnknownIndex(*id))?;
            if as_of < managed.granted {
                return Err(RenderError::IndexNotReadable {
                    index: *id,
                    since: managed.granted,
                    as_of,
                });
            }
        }
        Ok(())
    }

    /// Allows merges of all complete batches of these exports. Otherwise they are never merged.
    pub fn allow_merging(&mut self, exports: &[GlobalId]) {
        for id in exports {
            if let Some(managed) = self.traces.get_mut(id) {
                managed.trace.allow_merging();
            }
        }
    }

    /// Compacts to the granted frontiers, but not beyond `owed(id)`, the earliest time that a
    /// waiting peek needs.
    pub fn compact(&mut self, owed: impl Fn(GlobalId) -> Option<T>) {
        self.uncompacted.retain(|id| {
            let Some(managed) = self.traces.get_mut(id) else {
                return false;
            };
            let frontier = owed(*id).map_or(managed.granted, |ts| managed.granted.min(ts));
            if frontier > managed.since {
                managed.since = frontier;
                managed.compact();
            }
            managed.since < managed.granted
        });
    }
}
