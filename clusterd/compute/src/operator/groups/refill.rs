//! Reads further rows into the heads that have too few, and the pages that are missing.

use super::GroupLogic;
use super::pages::MissingRows;
use crate::data::key::Key;
use crate::data::ordered;
use crate::data::types::{T, WideDiff};
use crate::operator::state_trace::StateTrace;
use crate::pace::Stall;
use crate::trace::TraceBatch;
use crate::trace::chunks::Selection;
use crate::trace::key_reader::KeyReader;
use repr::{Row, RowRef};

/// The rows that one group has at some time.
pub struct GroupRows<'a> {
    pub key: &'a Key,
    /// The key as the logic sees it.
    pub columns: &'a Row,
    pub trace: &'a StateTrace,
    /// Changes that are not in the trace yet.
    pub changes: Option<&'a TraceBatch>,
    pub time: T,
}

#[derive(Default)]
pub struct Refill {
    current: Option<(Gap, KeyReader)>,
}

/// Rows that a state lacks.
enum Gap {
    /// Of the head with this number, from a row on.
    Head(usize, Row),
    /// Of the pages with this number.
    Page(usize, MissingRows),
}

impl Refill {
    /// Returns whether the state has all rows that its output needs. Until then it must not be changed otherwise.
    pub fn resume_work<L: GroupLogic>(
        &mut self,
        logic: &L,
        state: &mut L::State,
        rows: &GroupRows<'_>,
        steps: &mut usize,
    ) -> Result<bool, Stall> {
        loop {
            if let Some((gap, reader)) = &mut self.current {
                let add = |row: RowRef<'_>, updates: &[(T, WideDiff)]| {
                    let applied = updates.iter().filter(|(time, _)| *time <= rows.time);
                    let count = applied.fold(WideDiff::ZERO, |sum, (_, diff)| sum + *diff);
                    gap.fill::<L>(state, row, count)
                };
                let from = (rows.key.as_ref(), Some(gap.start().as_ref()));
                if !reader.read_while(from, steps, add)? {
                    return Ok(false);
                }
                if let Gap::Page(number, added) = gap {
                    L::pages(state)[*number].close(added);
                }
            }
            self.current = Gap::next(logic, rows.columns, state).map(|gap| {
                let selection = || Selection::ValuesFrom(rows.key.clone(), gap.start().clone());
                let reader = rows.trace.read_with(rows.changes, selection);
                (gap, reader)
            });
            if self.current.is_none() {
                return Ok(true);
            }
        }
    }
}

impl Gap {
    fn next<L: GroupLogic>(logic: &L, key: &Row, state: &mut L::State) -> Option<Gap> {
        let mut heads = L::heads(state).iter_mut().enumerate();
        let of_head = heads.find_map(|(number, head)| {
            Some(Gap::Head(number, head.reopen(|| logic.rows_needed(key))?))
        });
        of_head.or_else(|| {
            logic.move_cursors(state);
            let mut all = L::pages(state).iter_mut().enumerate();
            all.find_map(|(number, pages)| Some(Gap::Page(number, pages.reopen()?)))
        })
    }

    fn start(&self) -> &Row {
        match self {
            Gap::Head(_, start) | Gap::Page(_, MissingRows { start, .. }) => start,
        }
    }

    /// Adds the next row of the trace if it is missing. Returns whether further rows may be.
    fn fill<L: GroupLogic>(&self, state: &mut L::State, row: RowRef<'_>, count: WideDiff) -> bool {
        if ordered::section(row) != ordered::section(self.start().as_ref()) {
            return false;
        }
        match self {
            Gap::Head(number, _) => {
                let head = &mut L::heads(state)[*number];
                if count != WideDiff::ZERO {
                    head.add(row, count);
                }
                !head.has_bound()
            }
            Gap::Page(number, MissingRows { last, .. }) => {
                let is_missing = row <= last.as_ref();
                if is_missing && count != WideDiff::ZERO {
                    L::pages(state)[*number].add(row, count);
                }
                is_missing
            }
        }
    }
}
