//! Functions that return their rows in step: `ROWS FROM (f(), g())`, and several in one select
//! list.

use super::{TableFunc, TableRows};
use crate::scalar::eval::EvalCtx;
use repr::{Datum, Diff, Row, RowPacker, SqlError};
use serde::{Deserialize, Serialize};

/// One of several functions: it takes the next `args` arguments.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StepCall {
    pub func: TableFunc,
    pub args: usize,
}

pub(super) fn rows(
    calls: &[StepCall],
    ordinality: bool,
    ctx: &EvalCtx,
    mut args: &[Datum<'_>],
) -> Result<TableRows, SqlError> {
    let mut sets = vec![];
    for call in calls {
        let own;
        (own, args) = args.split_at(call.args.min(args.len()));
        let rows = call.func.eval(ctx, own)?;
        let rows = rows
            .flat_map(|(row, times)| std::iter::repeat_n(row, usize::try_from(times).unwrap_or(0)));
        sets.push(Set {
            rows: Some(Box::new(rows)),
            width: call.func.width(),
        });
    }
    Ok(Box::new(ZippedRows {
        sets,
        ordinality,
        number: 0,
        packer: RowPacker::new(),
    }))
}

/// The remaining rows of one function.
struct Set {
    rows: Option<Box<dyn Iterator<Item = Row>>>,
    width: usize,
}

struct ZippedRows {
    sets: Vec<Set>,
    ordinality: bool,
    number: i64,
    packer: RowPacker,
}

impl Iterator for ZippedRows {
    type Item = (Row, Diff);

    fn next(&mut self) -> Option<(Row, Diff)> {
        let mut found = false;
        self.packer.clear();
        for set in &mut self.sets {
            match set.rows.as_mut().and_then(Iterator::next) {
                Some(row) => {
                    found = true;
                    self.packer.extend_row(row.as_ref());
                }
                None => {
                    set.rows = None;
                    (0..set.width).for_each(|_| self.packer.push(Datum::Null));
                }
            }
        }
        if !found {
            return None;
        }
        self.number += 1;
        if self.ordinality {
            self.packer.push(Datum::Int64(self.number));
        }
        Some((self.packer.finish_row(), 1))
    }
}
