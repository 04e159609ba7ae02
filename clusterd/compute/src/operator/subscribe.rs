//! Delivers the changes of a collection to a subscriber, in order of time.

use crate::data::error_row;
use crate::data::shape::{SHAPE, Shape};
use crate::data::types::*;
use crate::operator::channel::{self, Edge};
use crate::operator::inbox::Inbox;
use crate::pace::{SchedulerHandle, Slice};
use crate::trace::BatchReader;
use crate::trace::RowBatch;
use crate::trace::batcher::Batcher;
use crate::trace::footprint::Footprint;
use crate::trace::resources::Resources;
use differential_dataflow::consolidation::consolidate_updates;
use differential_dataflow::trace::{Cursor, Navigable};
use protocol::compute::SubscribeBatch;
use repr::{Diff, GlobalId, Row, SqlError};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;

/// Batches that are ready to be sent.
#[derive(Clone)]
pub struct SubscribeSink {
    pub id: GlobalId,
    batches: Rc<RefCell<VecDeque<SubscribeBatch>>>,
}

impl SubscribeSink {
    pub fn take(&self) -> Option<SubscribeBatch> {
        self.batches.borrow_mut().pop_front()
    }
}

struct Collector {
    /// Everything before this time has been sent.
    lower: T,
    done: bool,
    batcher: Batcher,
    /// Contains all changes before its upper.
    building: Option<Building>,
    errs: Vec<(Row, T, WideDiff)>,
    /// Errors that are present at `lower`, with their multiplicities.
    standing: BTreeMap<Row, WideDiff>,
    until: Option<T>,
    /// The subscriber already has the collection as of this time and wants only later changes.
    skip_through: Option<T>,
}

/// The subscriber's next batch. It is sorted by row and is being re-sorted by time.
struct Building {
    batch: RowBatch,
    cursor: <RowBatch as Navigable>::Cursor,
    updates: BTreeMap<T, Vec<(T, Row, Diff)>>,
    error: Option<SqlError>,
}

/// Rows processed between two clock checks.
const PIECE: usize = 256;

impl Building {
    fn new(batch: RowBatch) -> Building {
        Building {
            cursor: batch.cursor(),
            batch,
            updates: BTreeMap::new(),
            error: None,
        }
    }

    /// Does a piece of the work; returns false if nothing was left.
    fn resume_work(&mut self) -> bool {
        let Building {
            batch,
            cursor,
            updates,
            error,
        } = self;
        for _ in 0..PIECE {
            let Some(row) = cursor.get_val(batch) else {
                return false;
            };
            cursor.map_times(batch, |time, diff| match diff.count() {
                Ok(count) => {
                    // Most updates have the same time. Growing a list of a million updates copies
                    // it, which would block the worker.
                    let room = if updates.is_empty() { batch.len() } else { 0 };
                    let of_time = updates.entry(*time);
                    let of_time = of_time.or_insert_with(|| Vec::with_capacity(room));
                    of_time.push((*time, row.to_row(), count));
                }
                Err(too_many) => *error = Some(too_many),
            });
            cursor.step_val(batch);
        }
        true
    }

    fn done(self) -> Result<Vec<(T, Row, Diff)>, SqlError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let mut by_time = self.updates.into_values();
        let mut all = by_time.next().unwrap_or_default();
        by_time.for_each(|mut updates| all.append(&mut updates));
        Ok(all)
    }
}

impl Collector {
    /// Keeps the updates that the subscriber wants.
    fn take(&mut self, mut updates: Updates) {
        if self.skip_through.is_some() || self.until.is_some() {
            let wanted = self
                .skip_through
                .map_or(0, |through| through.saturating_add(1))
                ..self.until.unwrap_or(T::MAX);
            updates = updates
                .iter()
                .filter(|update| wanted.contains(&update.time))
                .collect();
        }
        // The rows are values, which a batch sorts by their packed bytes and need not encode.
        self.batcher.append(updates);
    }

    /// Builds and sends the batch up to a frontier (`None`: to the end) if the frontier is new, as
    /// long as there is time. Returns whether there is more to do.
    fn resume_work(
        &mut self,
        frontier: Option<T>,
        slice: &mut Slice<'_>,
        mut send: impl FnMut(SubscribeBatch),
    ) -> bool {
        loop {
            if let Some(building) = &mut self.building {
                if !slice.may_continue() {
                    return true;
                }
                if !building.resume_work()
                    && let Some(building) = self.building.take()
                {
                    send(self.end_batch(building));
                }
            } else if self.batcher.is_sealing() {
                let Ok(batch) = self.batcher.resume_work(slice) else {
                    return true;
                };
                let batch = batch.into_memory().expect("the batcher has no files");
                self.building = Some(Building::new(batch));
            } else {
                let end = match (frontier, self.until) {
                    (Some(f), Some(u)) => Some(f.min(u)),
                    (f, u) => f.or(u),
                };
                if self.done || end.is_some_and(|end| end <= self.lower) {
                    return self.batcher.tidy(slice).is_err();
                }
                self.batcher.seal(end);
            }
        }
    }

    fn end_batch(&mut self, building: Building) -> SubscribeBatch {
        let lower = self.lower;
        let end = building.batch.upper().first().copied();
        let before = |t: T| end.is_none_or(|end| t < end);
        let (errs, later): (Vec<_>, Vec<_>) = std::mem::take(&mut self.errs)
            .into_iter()
            .partition(|u| before(u.1));
        self.errs = later;
        let updates = match self.first_error(errs) {
            Some(error) => Err(error),
            None => building.done(),
        };
        match end {
            Some(end) => self.lower = end,
            None => self.done = true,
        }
        self.done |= end.is_some() && end == self.until;
        SubscribeBatch {
            lower,
            upper: if self.done { None } else { end },
            updates,
        }
    }

    /// The least error that is present at any time of the batch.
    fn first_error(&mut self, mut errs: Vec<(Row, T, WideDiff)>) -> Option<SqlError> {
        consolidate_updates(&mut errs);
        errs.sort_by_key(|(_, t, _)| *t);
        let mut least = self
            .standing
            .iter()
            .find(|(_, d)| d.is_present())
            .map(|(row, _)| row.clone());
        for (row, _, diff) in errs {
            let count = self.standing.entry(row.clone()).or_default();
            *count += diff;
            if count.is_present() && least.as_ref().is_none_or(|l| row < *l) {
                least = Some(row);
            }
        }
        self.standing.retain(|_, count| *count != WideDiff::ZERO);
        least.map(|row| error_row::from_row(row.as_ref()))
    }
}

/// Collects all changes on one worker.
pub fn sink<'s>(
    rows: Rows<'s>,
    errs: Rows<'s>,
    id: GlobalId,
    as_of: T,
    until: Option<T>,
    with_snapshot: bool,
    name: &str,
) -> SubscribeSink {
    let batches = Rc::new(RefCell::new(VecDeque::new()));
    let sink = SubscribeSink {
        id,
        batches: Rc::clone(&batches),
    };
    let scope = rows.scope();
    // Only process 0 is connected to the CLUSTER's leader.
    let shape = scope.worker().config().get::<Shape>(SHAPE);
    let owner = (id.0 % shape.map_or(1, |shape| shape.workers) as u64) as usize;
    let collects = owner == scope.index();
    let footprint = Footprint::building();
    let dropped = footprint.dropped();
    let mut builder = OperatorBuilder::new(name.to_owned(), scope);
    let address = builder.operator_info().address;
    let scheduler = SchedulerHandle::new(&address, scope.activator_for(Rc::clone(&address)));
    let mut rows = channel::new_input(&mut builder, vec![Edge::to_worker(rows, owner)]);
    let mut errs = channel::new_input(&mut builder, vec![Edge::to_worker(errs, owner)]);
    builder.build_reschedule(move |_| {
        let mut collector = Collector {
            lower: as_of,
            done: !collects,
            batcher: Batcher::new(&Resources::in_memory(&footprint)),
            building: None,
            errs: vec![],
            standing: BTreeMap::new(),
            until,
            skip_through: (!with_snapshot).then_some(as_of),
        };
        let mut inbox = Inbox::default();
        move |frontiers| {
            inbox.receive(&mut rows);
            errs.for_each(|_, data| {
                collector.errs.extend(
                    data.iter()
                        .map(|error| (error.value.to_row(), error.time, error.diff)),
                )
            });
            if dropped.get() || collector.done {
                inbox.clear();
                scheduler.end(false);
                return false;
            }
            let mut slice = scheduler.begin();
            while !inbox.is_empty() && slice.may_continue() {
                if let Some((_, updates)) = inbox.next() {
                    collector.take(updates);
                }
            }
            let frontier = frontiers
                .iter()
                .filter_map(|f| f.frontier().first().copied())
                .min();
            let is_behind = collector.resume_work(frontier, &mut slice, |batch| {
                batches.borrow_mut().push_back(batch);
            });
            let is_behind = is_behind || !inbox.is_empty();
            collector.batcher.account_memory(inbox.heap_bytes());
            scheduler.end(is_behind);
            // Without further input, the operator must stay alive until the last batch is sent.
            is_behind
        }
    });
    sink
}
