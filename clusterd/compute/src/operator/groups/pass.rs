//! Applies one batch of changes, group by group in the order of their keys.
//!
//! Keys are listed some hundred at a time, so that the rows of those that are not cached can be fetched
//! together. Each group then goes through the phases of [`Phase`], and may stop within any of them.

use super::cache::bytes_of;
use super::head::Head;
use super::refill::Refill;
use super::stored::GroupRows;
use super::{GroupLogic, Groups};
use crate::data::key::Key;
use crate::data::ordered;
use crate::data::rows::{Item, PrefixedBytes};
use crate::data::types::{T, Update, WideDiff, total};
use crate::operator::outputs::Changes;
use crate::pace::{Stall, is_piece_spent};
use crate::trace::TraceBatch;
use crate::trace::chunks::{Chunks, Selection};
use crate::trace::key_reader::KeyReader;
use crate::trace::resources::Resources;
use differential_dataflow::trace::implementations::BatchContainer;
use fault_injection::Bug;
use repr::{Row, RowPacker, RowRef};
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::ops::RangeInclusive;

/// Rows and groups processed between two clock checks.
const PIECE_STEPS: usize = 256;
const LISTED_KEYS_MAX: usize = 512;
/// A group with more rows is cached. A wide row counts once for each `ROW_BYTES`. A state has a
/// fixed cost of some hundred bytes, many times the size of a few rows.
const UNCACHED_ROWS_MAX: usize = 16;
/// The same for a group that is new. Most groups of a view that is being built will not change soon.
const UNCACHED_NEW_ROWS_MAX: usize = 64;
const ROW_BYTES: usize = 256;

pub struct Pass<L: GroupLogic> {
    batch: TraceBatch,
    /// The times of the changes.
    times: RangeInclusive<T>,
    /// No change is later. It is often far before the end of `times`.
    latest: T,
    changes: KeyReader,
    /// The rows that the listed groups had before the changes.
    stored: KeyReader,
    /// The number of listed groups that have been loaded from `stored`.
    loaded_groups: usize,
    listed: VecDeque<Group<L>>,
    /// The state of the first listed group, unless that came from the cache.
    loaded: L::State,
    /// Its changes after its current time, the next one last.
    later: Vec<(T, Row, WideDiff)>,
    later_bytes: usize,

    refill: Refill,
}

struct Group<L: GroupLogic> {
    key: Key,
    columns: Row,
    cached: Option<Box<L::State>>,
    phase: Phase,
    time: T,
    /// The last time at which this pass has emitted the group's output.
    emitted_time: Option<T>,
    /// Whether rows have been loaded or applied since the last output.
    is_changed: bool,
    /// See `UNCACHED_ROWS_MAX`.
    rows: usize,
    uncached_rows_max: usize,
}

#[derive(Clone, Copy)]
enum Phase {
    /// Reads the group's rows from the trace. Of a head, it reads only enough.
    Loading,
    /// Computes the output that was last emitted for them.
    Settling,
    /// Applies the changes at the first time, and keeps the others for later.
    Reading,
    Emitting,
    /// Applies the kept changes of the next time.
    Applying,
    Done,
}

impl<L: GroupLogic> Pass<L> {
    pub fn new(batch: TraceBatch, times: RangeInclusive<T>, resources: &Resources) -> Self {
        let changes = Chunks::new(vec![batch.clone()], || Selection::All, resources);
        Pass {
            latest: batch
                .in_memory()
                .map_or(*times.end(), |batch| batch.latest_time()),
            batch,
            times,
            changes: KeyReader::new(changes),
            stored: KeyReader::new(Chunks::Done),
            loaded_groups: 0,
            listed: VecDeque::new(),
            loaded: L::State::default(),
            later: vec![],
            later_bytes: 0,

            refill: Refill::default(),
        }
    }

    pub fn batch(&self) -> &TraceBatch {
        &self.batch
    }

    pub fn heap_bytes(&self) -> usize {
        let cached = self
            .listed
            .iter()
            .filter_map(|group| Some(bytes_of::<L>(&group.columns, group.cached.as_ref()?)));
        cached.sum::<usize>()
            + self.batch.heap_bytes()
            + L::heap_bytes(&self.loaded)
            + size_of_val(&self.later[..])
            + self.later_bytes
    }

    /// Does a piece of the work; returns whether it was the last.
    pub fn resume_work(
        &mut self,
        groups: &mut Groups<L>,
        floor: T,
        out: &mut Changes,
    ) -> Result<bool, Stall> {
        let floor = floor.clamp(*self.times.start(), *self.times.end());
        let mut steps = PIECE_STEPS;
        while steps > 0 && !is_piece_spent() {
            if self.listed.is_empty() && !self.list_groups(groups, floor)? {
                return Ok(true);
            }
            self.advance(groups, floor, out, &mut steps)?;
        }
        Ok(false)
    }

    /// No later output has an earlier time. It advances only within the last group.
    pub fn earliest(&mut self) -> T {
        match self.listed.front() {
            Some(group)
                if self.listed.len() == 1 && matches!(self.changes.seek(None), Ok(None)) =>
            {
                group.time
            }
            Some(_) | None => *self.times.start(),
        }
    }

    /// Returns false if no group is left.
    fn list_groups(&mut self, groups: &mut Groups<L>, time: T) -> Result<bool, Stall> {
        let Some((first, chunk)) = self.changes.seek(None)? else {
            return Ok(false);
        };
        // Heads are quick to load, so they are cached only when their group changes.
        let sections = groups.logic.sections();
        let uncached_rows_max = match sections {
            Some(sections) if !sections.has_pages => usize::MAX,
            Some(_) | None => UNCACHED_NEW_ROWS_MAX,
        };
        // The chunks of one batch are single batches.
        let (keys, mut packer) = (&chunk[0].keys, RowPacker::new());
        let start = keys.search(0..keys.len(), PrefixedBytes::new(first.as_bytes()));
        self.listed
            .extend((start..keys.len()).take(LISTED_KEYS_MAX).map(|at| {
                let columns = keys.index(at).decode(&mut packer).to_row();
                let cached = groups.cache.take(&columns);
                let phase = if cached.is_some() {
                    Phase::Reading
                } else {
                    Phase::Loading
                };
                Group {
                    key: Key::owned(keys.index(at)),
                    columns,
                    cached,
                    phase,
                    time,
                    emitted_time: None,
                    is_changed: false,
                    rows: 0,
                    uncached_rows_max,
                }
            }));
        let uncached = self.listed.iter().filter(|group| group.cached.is_none());
        let keys = uncached.clone().map(|group| group.key.clone());
        self.stored = groups.trace.read(|| match sections {
            Some(sections) => Selection::Heads {
                keys: keys.collect(),
                heads: sections.heads,
                values: Head::rows_to_load(sections.head_rows),
                has_further_sections: sections.has_pages,
            },
            None => Selection::Keys(keys.collect()),
        });
        self.stored.locate(uncached.map(|group| group.key.as_ref()));
        self.loaded_groups = 0;
        Ok(true)
    }

    /// Works on the phase of the first listed group.
    fn advance(
        &mut self,
        groups: &mut Groups<L>,
        floor: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> Result<(), Stall> {
        let Group {
            key,
            columns,
            cached,
            phase,
            time,
            emitted_time,
            is_changed,
            rows,
            uncached_rows_max,
        } = &mut self.listed[0];
        let state = cached.as_deref_mut().unwrap_or(&mut self.loaded);
        let Groups {
            logic,
            summaries,
            trace,
            ..
        } = groups;
        let stored = GroupRows {
            key,
            trace,
            changes: &self.batch,
            old_time: *emitted_time,
            new_time: matches!(phase, Phase::Emitting).then_some(*time),
        };
        if logic.sections().is_some()
            && matches!(phase, Phase::Settling | Phase::Emitting)
            && !(self.refill).resume_work(logic, state, columns, &stored, steps)?
        {
            return Ok(());
        }
        match *phase {
            Phase::Loading => {
                let load = |row: RowRef<'_>, updates: &[_]| {
                    let count = total(updates);
                    if count == WideDiff::ZERO {
                        return true;
                    }
                    logic.load_row(state, row, count);
                    *uncached_rows_max = UNCACHED_ROWS_MAX;
                    (*is_changed, *rows) = (true, *rows + weight::<L>(row, count));
                    if let Some(summaries) = summaries {
                        summaries.push(Update::new(columns, row, *self.times.end(), -count));
                    }
                    L::heads(state).iter_mut().for_each(Head::expect_deletions);
                    needs_more::<L>(state, row)
                };
                self.stored.skip_to(self.loaded_groups);
                if self.stored.read_sections(key.as_ref(), steps, load)? {
                    self.loaded_groups += 1;
                    *phase = Phase::Settling;
                }
            }
            Phase::Settling => {
                let is_settled = if *is_changed && Bug::LoadedGroupEmitsAgain.is_active() {
                    logic.emit_part(columns, state, *time, out, steps)
                } else {
                    !*is_changed
                        || logic.settle(columns, state)
                        || logic.emit_part(columns, state, *time, &mut Changes::default(), steps)
                };
                if is_settled {
                    (*phase, *is_changed) = (Phase::Reading, false);
                }
            }
            Phase::Reading => {
                let apply = |row: RowRef<'_>, updates: &[(T, WideDiff)]| {
                    let mut diff = WideDiff::ZERO;
                    for (at, change) in updates {
                        if *at <= *time {
                            diff += *change;
                        } else {
                            self.later_bytes += row.byte_len();
                            self.later.push((*at, row.to_row(), *change));
                        }
                    }
                    if diff != WideDiff::ZERO {
                        logic.apply_row(state, row, diff);
                        *is_changed = true;
                    }
                    *rows += weight::<L>(row, total(updates));

                    // At a later time a head may need rows that it ignores now.
                    self.latest > *time || needs_more::<L>(state, row)
                };
                if self.changes.read_sections(key.as_ref(), steps, apply)? {
                    self.later.sort_unstable_by_key(|(at, ..)| Reverse(*at));
                    *phase = Phase::Emitting;
                }
            }
            Phase::Emitting => {
                if !*is_changed
                    || logic.emit_stored(state, &stored, *time, out, steps)?
                        && logic.emit_part(columns, state, *time, out, steps)
                {
                    *emitted_time = Some(*time);
                    match self.later.last() {
                        Some((next, ..)) => (*phase, *time) = (Phase::Applying, floor.max(*next)),
                        None => *phase = Phase::Done,
                    }
                }
            }
            Phase::Applying => match self.later.pop_if(|(at, ..)| at <= time) {
                Some((_, row, diff)) => {
                    self.later_bytes -= row.byte_len();
                    L::heads(state).iter_mut().for_each(Head::expect_deletions);
                    logic.apply_row(state, row.as_ref(), diff);
                    *steps -= 1;
                }
                None => (*phase, *is_changed) = (Phase::Emitting, true),
            },
            Phase::Done => self.finish_group(groups),
        }
        Ok(())
    }

    fn finish_group(&mut self, groups: &mut Groups<L>) {
        let Group {
            columns,
            cached,
            rows,
            uncached_rows_max,
            ..
        } = self.listed.pop_front().expect("a group is done");
        let loaded = std::mem::take(&mut self.loaded);
        if let Some(summaries) = &mut groups.summaries {
            if let Some(summary) = groups.logic.summary(&loaded) {
                summaries.push(Update::new(
                    &columns,
                    summary.as_ref(),
                    *self.times.end(),
                    WideDiff::ONE,
                ));
            }
            return;
        }
        let large = cached.or_else(|| (rows > uncached_rows_max).then(|| Box::new(loaded)));
        if let Some(state) = large.filter(|state| !L::is_removable(state)) {
            groups.cache.insert(columns, state);
        }
    }
}

/// Whether the rows behind this one in its section may change the state.
#[inline]
fn needs_more<L: GroupLogic>(state: &mut L::State, row: RowRef<'_>) -> bool {
    let heads = L::heads(state);
    heads.is_empty() || (heads.get(ordered::section(row))).is_none_or(|head| !head.ignores(row))
}

/// See `UNCACHED_ROWS_MAX`. A row without columns is only a count, and weighs nothing.
fn weight<L: GroupLogic>(row: RowRef<'_>, count: WideDiff) -> usize {
    let copies_max = if L::COUNTS_COPIES { u16::MAX } else { 1 };
    count.get().clamp(0, copies_max.into()) as usize * row.byte_len().div_ceil(ROW_BYTES)
}
