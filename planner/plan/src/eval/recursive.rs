//! A plan that reads its own rows, step by step.

use super::Interpreter;
use super::rows::Rows;
use crate::mir::{Mir, RecursionLimit};
use repr::{ColumnType, Diff, Row, RowArena, SqlError};
use std::collections::HashSet;

impl Interpreter<'_> {
    /// `distinct`: the types by which rows are equal to earlier ones and left out.
    pub(super) fn recursive(
        &mut self,
        id: u64,
        base: &Mir,
        step: &Mir,
        distinct: Option<&[ColumnType]>,
    ) -> Result<Rows, SqlError> {
        let mut output = self.output(None);
        let (mut seen, mut held) = (HashSet::new(), self.held());
        let mut found = self.eval(base)?;
        // The step runs at least once: it may make rows of no rows.
        let mut has_stepped = false;
        loop {
            // An error of one step would come again in the next.
            if found.error.is_some() {
                return Ok(found);
            }
            let mut last: Vec<(Row, Diff)> = vec![];
            for (row, diff) in found.without_cancelled().rows.iter() {
                self.tick()?;
                let diff = match distinct {
                    None => *diff,
                    Some(types) => {
                        let form = canonical(row, types);
                        held.add_row(&form)?;
                        if !seen.insert(form) {
                            continue;
                        }
                        1
                    }
                };
                last.push((row.clone(), diff));
                output.push(row.clone(), diff)?;
            }
            if last.is_empty() && has_stepped {
                return Ok(output.finish());
            }
            has_stepped = true;
            let shadowed = self.locals.insert(id, Rows::new(last));
            let next = self.eval(step);
            match shadowed {
                Some(shadowed) => self.locals.insert(id, shadowed),
                None => self.locals.remove(&id),
            };
            found = next?;
        }
    }

    /// Replaces the rows by `base` and `step` until they stay the same.
    pub(super) fn fixpoint(
        &mut self,
        id: u64,
        base: &Mir,
        step: &Mir,
        limit: RecursionLimit,
    ) -> Result<Rows, SqlError> {
        let mut rows = Rows::new(vec![]);
        for _ in 0..limit.rounds() {
            self.tick()?;
            let shadowed = self.locals.insert(id, rows.clone());
            let next = self.union([base, step]);
            match shadowed {
                Some(shadowed) => self.locals.insert(id, shadowed),
                None => self.locals.remove(&id),
            };
            let next = next?.consolidated();
            if next.error.is_some() || next.rows == rows.rows {
                return Ok(next);
            }
            rows = next;
        }
        Ok(limit.too_many_rounds().map_or(rows, Rows::failed))
    }
}

/// The row in the form that is identical for equal ones.
fn canonical(row: &Row, types: &[ColumnType]) -> Row {
    let arena = RowArena::new();
    let values = row.iter().zip(types);
    Row::pack(values.map(|(value, ty)| value.key_canonical(&ty.ty.without_typmod(), &arena)))
}
