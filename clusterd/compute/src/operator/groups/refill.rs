//! Reads further rows into the heads that have too few.

use super::head::Head;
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
    pub trace: &'a StateTrace,
    /// Changes that are not in the trace yet.
    pub changes: Option<&'a TraceBatch>,
    pub time: T,
}

#[derive(Default)]
pub struct Refill {
    /// The section that is being read, from this row on.
    current: Option<(usize, Row, KeyReader)>,
}

impl Refill {
    /// Returns whether all heads have enough rows. Until then they must not be changed otherwise.
    pub fn resume_work(
        &mut self,
        heads: &mut [Head],
        rows_needed: impl Fn() -> usize,
        rows: &GroupRows<'_>,
        steps: &mut usize,
    ) -> Result<bool, Stall> {
        loop {
            if let Some((section, from, reader)) = &mut self.current {
                let head = &mut heads[*section];
                let add = |row: RowRef<'_>, updates: &[(T, WideDiff)]| {
                    let applied = updates.iter().filter(|(time, _)| *time <= rows.time);
                    let count = applied.fold(WideDiff::ZERO, |sum, (_, diff)| sum + *diff);
                    let is_own = ordered::section(row) == *section;
                    if is_own && count != WideDiff::ZERO {
                        head.add(row, count);
                    }
                    is_own && !head.has_bound()
                };
                if !reader.read_while((rows.key.as_ref(), Some(from.as_ref())), steps, add)? {
                    return Ok(false);
                }
            }
            self.current = heads.iter_mut().enumerate().find_map(|(section, head)| {
                let from = head.reopen(&rows_needed)?;
                let selection = || Selection::ValuesFrom(rows.key.clone(), from.clone());
                let reader = rows.trace.read_with(rows.changes, selection);
                Some((section, from, reader))
            });
            if self.current.is_none() {
                return Ok(true);
            }
        }
    }
}
