//! Defaults that draw random numbers, where a query gives the rows of an INSERT.
//!
//! `random()` is a function of its row ([`plan::scalar::Unmaterializable::Random`]), but a query
//! may give equal rows, and each of them needs a value of its own. So the plan has NULL in these
//! columns, and who runs it counts the rows and completes each.

use crate::hir::HirScalar;
use crate::lower::lower_scalar;
use plan::ScalarExpr;
use plan::scalar::EvalCtx;
use repr::{Datum, Diff, Row, RowArena, SqlError, SqlType};

#[derive(Clone, Debug, PartialEq)]
pub struct RandomDefault {
    /// The column's position in the table.
    pub column: usize,
    /// Over one column, the number of the row (int8).
    pub value: ScalarExpr,
}

impl RandomDefault {
    pub(crate) fn new(column: usize, value: HirScalar) -> Result<RandomDefault, SqlError> {
        let value = over_row_number(value)?;
        Ok(RandomDefault { column, value })
    }
}

/// A default as an expression over one column, the number of the row.
pub(crate) fn over_row_number(default: HirScalar) -> Result<ScalarExpr, SqlError> {
    lower_scalar(default, &[SqlType::Int64.nullable(false)])
}

/// Each of the rows by itself, with its own values of these defaults.
pub fn with_random_defaults(
    rows: Vec<(Row, Diff)>,
    defaults: &[RandomDefault],
    ctx: &EvalCtx,
) -> impl Iterator<Item = Result<Row, SqlError>> {
    let each = rows.into_iter().flat_map(|(row, count)| {
        std::iter::repeat_n(row, usize::try_from(count).unwrap_or_default())
    });
    each.zip(0..)
        .map(|(row, number)| completed(&row, number, defaults, ctx))
}

fn completed(
    row: &Row,
    number: i64,
    defaults: &[RandomDefault],
    ctx: &EvalCtx,
) -> Result<Row, SqlError> {
    let (number, arena) = ([Datum::Int64(number)], RowArena::new());
    let mut columns = row.unpack();
    plan::guarded(|| {
        for default in defaults {
            columns[default.column] = default.value.eval(ctx, &number, &arena)?;
        }
        Ok(())
    })?;
    Ok(Row::pack_slice(&columns))
}
