//! Reads further rows into the heads that have too few, and the pages that are missing.

use super::GroupLogic;
use super::pages::MissingRows;
use super::stored::{RowCursor, StoredRows, Version};
use crate::data::ordered;
use crate::data::types::WideDiff;
use crate::pace::Stall;
use repr::{Row, RowRef};

#[derive(Default)]
pub struct Refill {
    current: Option<(Gap, Box<dyn RowCursor>)>,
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
        key: &Row,
        rows: &dyn StoredRows,
        steps: &mut usize,
    ) -> Result<bool, Stall> {
        loop {
            if let Some((gap, cursor)) = &mut self.current {
                if !cursor.read_while(steps, &mut |row, count| gap.fill::<L>(state, row, count))? {
                    return Ok(false);
                }
                if let Gap::Page(number, added) = gap {
                    L::pages(state)[*number].close(added);
                }
            }
            self.current = Gap::next(logic, key, state).map(|gap| {
                let cursor = rows.open(Version::New, gap.start().clone());
                (gap, cursor)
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
