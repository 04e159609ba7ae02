//! The first rows of a window, without the others.
//!
//! `row_number`, `lag` or a running sum of a row read only that row's peers and the rows before it. So
//! the first rows of each partition get the same values when the later ones are missing:
//!
//! ```text
//! row_number() OVER (ORDER BY at) .. ORDER BY at LIMIT 10     a page of the input, up to some `at`
//! rank() OVER (PARTITION BY k ORDER BY at) <= 3               the first three rows of each `k`, with ties
//! ```
//!
//! FETCH FIRST .. WITH TIES is planned as such a rank.

use crate::Query;
use crate::access::Stored;
use crate::expressions::{as_call, conditions};
use crate::first::{FirstRows, Term};
use crate::pipeline::Pipeline;
use crate::restriction::{Restriction, passes_through};
use plan::mfp::Mfp;
use plan::mir::{ColumnOrder, Mir};
use plan::scalar::ScalarExpr;
use plan::window::{Bound, ValueFunc, WindowExpr, WindowFunc};
use repr::{Datum, SqlError};

/// Whether the value of a row depends on no row behind its peers.
fn looks_only_back(function: &WindowExpr) -> bool {
    match function.func {
        WindowFunc::RowNumber | WindowFunc::Rank | WindowFunc::DenseRank => true,
        WindowFunc::PercentRank
        | WindowFunc::CumeDist
        | WindowFunc::Ntile
        | WindowFunc::Lead
        | WindowFunc::IgnoreNulls(ValueFunc::Lead) => false,
        WindowFunc::Lag | WindowFunc::IgnoreNulls(ValueFunc::Lag) => {
            function.constant_count().is_some_and(|rows| rows >= 0)
        }
        WindowFunc::FirstValue
        | WindowFunc::LastValue
        | WindowFunc::NthValue
        | WindowFunc::IgnoreNulls(_)
        | WindowFunc::Aggregate(_) => {
            matches!(function.frame.end, Bound::CurrentRow | Bound::Preceding(_))
        }
    }
}

/// The partition key and the order of a window whose functions all look only back.
fn backward_window(plan: &Mir) -> Option<(&[usize], &[ColumnOrder])> {
    match plan {
        Mir::Window {
            partition_key,
            order_key,
            functions,
            ..
        } if functions.iter().all(looks_only_back) => Some((partition_key, order_key)),
        _ => None,
    }
}

/// The number of leading terms by which the input of a window may be cut off like its output; 0 for
/// other operators.
pub(crate) fn paged_terms(plan: &Mir, terms: &[Term]) -> usize {
    let Some((_, order_key)) = backward_window(plan) else {
        return 0;
    };
    let mut order = order_key.iter();
    let fits = |term: &&Term| {
        term.expr.as_column().is_some_and(|column| {
            passes_through(plan, column) || order.next() == Some(&term.on(column))
        })
    };
    terms.iter().take_while(fits).count()
}

/// The order in which a window without partitions gives its rows, if it can be paged.
pub(crate) fn output_order(plan: &Mir) -> Option<Vec<Term>> {
    match backward_window(plan)? {
        ([], order @ [_, ..]) => Some(order.iter().map(Term::of).collect()),
        _ => None,
    }
}

/// The column that a condition bounds from above, and its greatest value.
fn upper_bound(condition: &ScalarExpr) -> Option<(usize, i64)> {
    let integer = |e: &ScalarExpr| match e.as_literal()? {
        Datum::Int64(value) => Some(value),
        _ => None,
    };
    let (side, bound) = match as_call(condition)? {
        ("le" | "eq", [side, bound]) => (side, integer(bound)?),
        ("lt", [side, bound]) => (side, integer(bound)?.checked_sub(1)?),
        _ => return None,
    };
    match as_call(side) {
        Some(("int8mi", [side, offset])) => {
            Some((side.as_column()?, bound.checked_add(integer(offset)?)?))
        }
        Some(_) | None => Some((side.as_column()?, bound)),
    }
}

impl<'q> Query<'q> {
    /// A superset of the rows of a window that a block keeps, if that bounds a rank. The further rows
    /// may have wrong values, but their ranks exceed the bound.
    pub(crate) fn first_ranks(
        &mut self,
        plan: &'q Mir,
        only: &Restriction,
        block: &Mfp,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let (
            Some((partition_key, order_key)),
            Mir::Window {
                input, functions, ..
            },
        ) = (backward_window(plan), plan)
        else {
            return Ok(None);
        };
        let is_rank = |column: usize| {
            let function = column
                .checked_sub(input.arity())
                .map(|at| &functions[at].func);
            matches!(function, Some(WindowFunc::Rank | WindowFunc::RowNumber))
        };
        let bounds = Vec::from_iter(conditions(block).iter().filter_map(upper_bound));
        let rows = bounds.iter().filter(|(of, _)| is_rank(*of)).map(|of| of.1);
        // Other nodes do not send all ties.
        let stored = Stored::of(Mfp::base_of(input));
        let is_remote = stored.is_some_and(|of| self.env.relations.is_remote(of.id));
        let Some(rows) = rows.min().filter(|_| !is_remote && !order_key.is_empty()) else {
            return Ok(None);
        };
        let first = FirstRows {
            group: partition_key
                .iter()
                .copied()
                .map(ScalarExpr::Column)
                .collect(),
            order: order_key.iter().map(Term::of).collect(),
            rows: rows.max(1).unsigned_abs(),
            with_ties: true,
        };
        let (moved, kept) = only.split_by(&|column| passes_through(plan, column));
        let rows = self.measured(plan, |query| {
            let input = query.first_or_all(input, Some(first), &moved)?;
            let rows = query.window(input, partition_key, order_key, functions)?;
            Ok(query.then(rows, kept.filter(Mfp::identity(plan.arity()))))
        });
        rows.map(Some)
    }
}
