//! The operator behind reductions, top-k, distinct, threshold, windows and range joins.
//!
//! It keeps the rows of all groups in a trace. The state of a group is a function of its rows, so it is
//! only a cache: large groups keep theirs while there is memory, and the others are loaded for each
//! change. Changes are sorted until the frontier has passed them, and then applied group by group, each
//! in order of time (see `pass`). So a build holds one group at a time. A logic that needs only the first
//! rows of a group, or those at some positions, holds only those (see `head` and `pages`). A logic may also
//! keep no rows, and read them itself (see `stored`).
//!
//! ```text
//! trace      changes                     state of k                       trace afterwards
//! k: a b     k: -a at 5, +c at 6         load a b; emit b; emit b c       k: b c
//! ```
//!
//! It relies on the total order of time. A time before the dataflow's floor is not emitted: it becomes a
//! part of the floor's time (see `floor`).

mod cache;
mod head;
mod pages;
mod pass;
mod refill;
mod stored;
mod table;

use super::floor::Floor;
use super::sorted_input::SortedInput;
use super::state_trace::StateTrace;
use crate::data::types::*;
use crate::operator::channel::{self, KeyedRows};
use crate::operator::outputs::{Capabilities, Changes, Outputs};
use crate::pace::{SchedulerHandle, Slice, Stall};
use crate::trace::BatchReader;
use crate::trace::batch::NewCombiner;
use crate::trace::batcher::Batcher;
use crate::trace::footprint::Footprint;
use crate::trace::resources::Resources;
use cache::GroupCache;
pub use head::Head;
pub use pages::Pages;
use pass::Pass;
use repr::{Row, RowRef};
use std::rc::Rc;
pub use stored::{RowCursor, StoredRows, Version};
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;

/// The sections (see `ordered`) of a state that has only some rows of its group.
#[derive(Clone, Copy)]
pub struct Sections {
    /// The number of the first sections, which have heads.
    pub heads: usize,
    /// The rows for which each new head is made. That is one at least, because a head gets its spare rows only
    /// after the first has been loaded.
    pub head_rows: usize,
    /// Whether sections with pages follow. All their rows are counted when a state is loaded.
    pub has_pages: bool,
}

/// The state of a group and how it changes. The output must follow from the group's rows alone.
pub trait GroupLogic: 'static {
    type State: Default;
    /// Whether loading a row costs more with each copy of it.
    const COUNTS_COPIES: bool = true;

    /// Changes the multiplicity of a row.
    fn apply_row(&mut self, state: &mut Self::State, row: RowRef<'_>, diff: WideDiff);

    /// As `apply_row`, for a row whose effect has been emitted before. See `settle`.
    fn load_row(&mut self, state: &mut Self::State, row: RowRef<'_>, count: WideDiff) {
        self.apply_row(state, row, count);
    }

    /// Takes note of the output of a loaded state without producing it. If the logic returns false, it is
    /// asked to emit that output, which is discarded.
    fn settle(&mut self, _key: &Row, _state: &mut Self::State) -> bool {
        false
    }

    /// Emits the difference between the group's output at `time` and the output emitted before.
    fn emit(&mut self, key: &Row, state: &mut Self::State, time: T, out: &mut Changes);
    /// As `emit`, for groups that take long: emits a part of it and takes what that cost off
    /// `steps`. Returns whether that was all. Until then the state is not changed otherwise.
    fn emit_part(
        &mut self,
        key: &Row,
        state: &mut Self::State,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> bool {
        *steps = steps.saturating_sub(1);
        self.emit(key, state, time, out);
        true
    }

    /// Precedes `emit_part`, for a state that computes its output from the trace. Returns whether that is complete.
    fn emit_stored(
        &mut self,
        _state: &mut Self::State,
        _rows: &dyn StoredRows,
        _time: T,
        _out: &mut Changes,
        _steps: &mut usize,
    ) -> Result<bool, Stall> {
        Ok(true)
    }

    /// Frees the parts of an emitted state that are much quicker to read again than its whole group.
    fn unload(state: &mut Self::State) {
        Self::pages(state).iter_mut().for_each(Pages::unload);
    }

    /// The bytes that `unload` would free, if that is worth it even for the only group of an operator.
    fn unloadable_bytes(_state: &Self::State) -> usize {
        0
    }

    /// The work of loading an evicted state again, as the bytes of a state that takes as long.
    fn eviction_cost(state: &Self::State) -> usize {
        Self::heap_bytes(state)
    }

    /// `None` if states have all rows of their groups.
    fn sections(&self) -> Option<Sections> {
        None
    }

    /// One for each of the first sections.
    fn heads(_state: &mut Self::State) -> &mut [Head] {
        &mut []
    }

    /// The number of rows that each head needs for the output.
    fn rows_needed(&self, _key: &Row) -> usize {
        usize::MAX
    }

    /// One for each section that follows those with heads.
    fn pages(_state: &mut Self::State) -> &mut [Pages] {
        &mut []
    }

    /// Moves the cursors of the pages to the rows that the output needs.
    fn move_cursors(&self, _state: &mut Self::State) {}

    /// If one row can stand for many, the trace has only the `summary` of each group.
    fn combiner(&self) -> Option<NewCombiner> {
        None
    }

    /// The row that stands for all rows of the state, unless they have no effect.
    fn summary(&mut self, _state: &Self::State) -> Option<Row> {
        unreachable!("rows cannot be combined")
    }

    /// Bytes of a state beyond the size of its type.
    fn heap_bytes(_state: &Self::State) -> usize {
        0
    }

    /// Bytes of buffers that all groups share.
    fn kept_bytes(&self) -> usize {
        0
    }

    /// Whether an emitted state equals that of a group that does not exist.
    fn is_removable(state: &Self::State) -> bool;
}

/// Maintains the output of `logic` for all groups of the stream.
pub fn maintain<'s, L: GroupLogic>(
    stream: KeyedRows<'s>,
    logic: L,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    let scope = stream[0].scope();
    let mut builder = OperatorBuilder::new(name.to_owned(), scope);
    let address = builder.operator_info().address;
    let mut input = channel::new_input(&mut builder, stream);
    let (mut outputs, rows, errs) = Outputs::new(&mut builder);
    let scheduler = SchedulerHandle::new(&address, scope.activator_for(Rc::clone(&address)));
    let resources = Resources::new(footprint, scope, &address);
    let trace = StateTrace::new(scope, &address, &scheduler, &resources);
    let mut operator = GroupOperator {
        input: SortedInput::new(trace.new_batcher().with_combiner(logic.combiner())),
        groups: Groups {
            summaries: logic.combiner().map(|_| trace.new_batcher()),
            logic,
            trace,
            cache: GroupCache::new(&resources),
        },
        current: None,
        floor: Floor::building(),
        resources,
    };
    builder.build(move |_| {
        move |frontiers| {
            operator.input.inbox().receive(&mut input);
            let frontier = frontiers[0].frontier().first().copied();
            let progress = operator.resume_work(frontier, &mut scheduler.begin(), &mut outputs);
            let is_behind = progress == Err(Stall::OutOfTime);
            scheduler.end(is_behind);
            operator.account_memory();
            operator.groups.trace.merge(is_behind);
        }
    });
    (rows, errs)
}

struct GroupOperator<L: GroupLogic> {
    input: SortedInput,
    groups: Groups<L>,
    /// The batch of changes that is being applied.
    current: Option<(Capabilities, Pass<L>)>,
    floor: Floor,
    resources: Resources,
}

/// The state that outlasts a pass.
struct Groups<L: GroupLogic> {
    logic: L,
    trace: StateTrace,
    /// If the trace has summaries: their changes, which it gets instead of those of the input.
    summaries: Option<Batcher>,
    cache: GroupCache<L>,
}

impl<L: GroupLogic> GroupOperator<L> {
    fn resume_work(
        &mut self,
        frontier: Option<T>,
        slice: &mut Slice<'_>,
        outputs: &mut Outputs,
    ) -> Result<(), Stall> {
        if self.resources.is_dropped() {
            self.input.discard();
            self.current = None;
            return Ok(());
        }
        self.input.sort(0, slice)?;
        while self.current.is_some() || self.begin_pass(frontier, slice)? {
            let (capability, pass) = self.current.as_mut().expect("a pass has begun");
            let (mut out, mut is_done) = (Changes::default(), Ok(false));
            while is_done == Ok(false) && !out.is_full() {
                is_done = slice
                    .next_piece()
                    .and_then(|()| pass.resume_work(&mut self.groups, self.floor.get(), &mut out));
            }
            outputs.send(capability, out);
            if is_done != Ok(true) {
                capability.downgrade(&pass.earliest().max(*capability.time()));
            }
            if is_done? {
                let batch = pass.batch();
                match &mut self.groups.summaries {
                    Some(summaries) => summaries.seal(batch.upper().first().copied()),
                    None => self.groups.trace.insert(batch.clone()),
                }
                self.current = None;
            }
        }
        Ok(())
    }

    /// Returns false if no changes are complete.
    fn begin_pass(&mut self, frontier: Option<T>, slice: &mut Slice<'_>) -> Result<bool, Stall> {
        if let Some(summaries) = self.groups.summaries.as_mut().filter(|of| of.is_sealing()) {
            self.groups.trace.insert(summaries.resume_work(slice)?);
        }
        // Until the frontier has passed the floor, the input may be a mixture of several times.
        let floor = self.floor.get();
        let upper = frontier.map(|time| if time > floor { time } else { 0 });
        // A pass holds a group's changes in memory, except those at its first timestamp. So it ends
        // before a later timestamp with many changes.
        let upper = upper
            .into_iter()
            .chain(self.input.later_large_time(floor))
            .min();
        let Some((capability, first, batch)) = self.input.next_batch(upper, slice)? else {
            self.groups.trace.advance_to(upper);
            return Ok(false);
        };
        let times = first..=batch.upper().first().map_or(T::MAX, |upper| upper - 1);
        self.current = Some((capability, Pass::new(batch, times, &self.resources)));
        Ok(true)
    }

    fn account_memory(&mut self) {
        let Groups {
            logic,
            summaries,
            cache,
            ..
        } = &mut self.groups;
        let in_pass = self
            .current
            .as_ref()
            .map_or(0, |(_, pass)| pass.heap_bytes());
        cache.account_memory(logic.kept_bytes() + in_pass);
        summaries
            .iter_mut()
            .for_each(|summaries| summaries.account_memory(0));
        self.input.account_memory();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operator::stateless::map_messages;
    use std::cell::RefCell;
    use std::rc::Rc;
    use timely::container::CapacityContainerBuilder;
    use timely::dataflow::InputHandle;
    use timely::dataflow::operators::{Input, Inspect, Probe};
    use timely::progress::Stamp;
    use timely::worker::Worker;

    /// Emits the sum of a group as a difference whenever output is requested.
    struct Sum;

    impl GroupLogic for Sum {
        type State = i64;

        fn apply_row(&mut self, state: &mut i64, _: RowRef<'_>, diff: WideDiff) {
            *state += diff.count().unwrap();
        }

        fn emit(&mut self, _: &Row, state: &mut i64, time: T, out: &mut Changes) {
            out.oks.push_row(RowRef::default(), time, (*state).into());
        }

        fn is_removable(state: &i64) -> bool {
            *state == 0
        }
    }

    fn message(time: T, diff: i64) -> Updates {
        Updates::from_iter([Update::new(
            &Row::empty(),
            RowRef::default(),
            time,
            diff.into(),
        )])
    }

    /// The times and sums that are emitted for an input before time 7.
    fn emitted_for(
        feed: fn(&mut InputHandle<T, CapacityContainerBuilder<Updates>>, &mut Worker),
    ) -> Vec<(T, i128)> {
        timely::execute_directly(move |worker| {
            let emitted = Rc::new(RefCell::new(vec![]));
            let seen = Rc::clone(&emitted);
            let see = move |event: Result<(&Stamp<T>, &Updates), &[T]>| {
                seen.borrow_mut().extend(
                    event
                        .iter()
                        .flat_map(|(_, updates)| updates.iter())
                        .map(|update| (update.time, update.diff.get())),
                )
            };
            let (mut input, probe) = worker.dataflow::<T, _, _>(|scope| {
                let (input, stream) = scope.new_input::<Updates>();
                let (rows, _) = maintain(
                    vec![channel::Edge::by_key(map_messages(
                        stream,
                        "input",
                        |same| same,
                    ))],
                    Sum,
                    &Footprint::default(),
                    "sums",
                );
                (input, rows.inspect_core(see).probe().0)
            });
            feed(&mut input, worker);
            input.advance_to(7);
            worker.step_while(|| probe.less_than(&7));
            emitted.take()
        })
    }

    #[test]
    fn updates_at_the_frontier_are_not_emitted_at_an_earlier_time() {
        let emitted = emitted_for(|input, worker| {
            // The first update waits for the frontier; by then the second one has arrived, too.
            input.send_batch(&mut message(5, 1));
            worker.step();
            input.advance_to(6);
            input.send_batch(&mut message(6, 1));
            worker.step();
        });
        assert_eq!(emitted, [(5, 1), (6, 2)]);
    }

    #[test]
    fn each_time_is_emitted_once_with_all_its_updates() {
        let emitted = emitted_for(|input, worker| {
            // The first update arrives while the frontier is below its time, the second when the
            // frontier has reached it.
            input.send_batch(&mut message(5, 1));
            worker.step();
            input.advance_to(5);
            worker.step();
            input.send_batch(&mut message(5, 2));
            input.send_batch(&mut message(6, 1));
        });
        assert_eq!(emitted, [(5, 3), (6, 4)]);
    }
}
