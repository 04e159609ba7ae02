//! Recognises that the consumer of a window keeps only the first rows of each partition.
//!
//! ```text
//! Filter r <= 2                             rows     9 9 7 5 3
//!   Window order by v desc: r = rank()      emitted  (9, 1) (9, 1)
//! ```
//!
//! Ranks never decrease along a partition, so the filter drops every row behind the first that
//! exceeds the limit, and an MFP raises no error for a row that it drops. These rows need no
//! values. The filter is still applied, so it does no harm to emit more.
//!
//! But an error of a function at any row is an error of the whole partition. So the limit is used
//! only beside functions that fail at the first row or never, and beside sums as long as the
//! partition has no value that could make them overflow.

use super::extent::{constant, value};
use plan::agg::AggregateFunc;
use plan::lir::WindowPlan;
use plan::window::{Operand, ValueFunc};
use plan::{KnownFunc, Mfp, ScalarExpr, WindowFunc};
use repr::{Datum, Row, RowRef};

pub(super) struct RankLimit {
    kind: Kind,
    /// The number of the function that is limited.
    function: usize,
    /// The greatest rank that is kept; at least 1, so that errors at the first row are found.
    rank_max: usize,
    /// The arguments of sums.
    summed: Vec<Operand>,
}

#[derive(Clone, Copy)]
enum Kind {
    RowNumber,
    Rank,
    DenseRank,
}

impl RankLimit {
    pub fn new(plan: &WindowPlan, above: &Mfp) -> Option<RankLimit> {
        let limits = above.predicates.iter().filter_map(|(_, predicate)| {
            let (column, rank_max) = upper_bound(predicate)?;
            let function = column.checked_sub(plan.arity)?;
            let func = &plan.functions.get(function)?.func;
            let kinds = [
                (WindowFunc::RowNumber, Kind::RowNumber),
                (WindowFunc::Rank, Kind::Rank),
                (WindowFunc::DenseRank, Kind::DenseRank),
            ];
            let (_, kind) = kinds.iter().find(|(ranking, _)| ranking == func)?;
            Some((*kind, function, usize::try_from(rank_max.max(1)).ok()?))
        });
        let (kind, function, rank_max) = limits.min_by_key(|(.., rank_max)| *rank_max)?;
        Some(RankLimit {
            kind,
            function,
            rank_max,
            summed: summed(plan)?,
        })
    }

    /// Whether the row behind one that is within the limit is so, too. Its position and its group
    /// of peers count from 1.
    pub fn admits(&self, position: usize, group: usize, is_peer_of_previous: bool) -> bool {
        match self.kind {
            Kind::RowNumber => position <= self.rank_max,
            Kind::Rank => is_peer_of_previous || position <= self.rank_max,
            Kind::DenseRank => group <= self.rank_max,
        }
    }

    /// Whether the consumer drops a row with these values of the functions, and so all later rows.
    pub fn drops(&self, values: RowRef<'_>) -> bool {
        values.column(self.function).unwrap_int64() as usize > self.rank_max
    }

    /// False if no sum overflows over `PARTITION_ROWS_MAX` rows like this one.
    pub fn may_overflow(&self, row: &Row) -> bool {
        self.summed.iter().any(|operand| {
            let value = value(operand, row);
            matches!(value, Datum::Decimal(_))
                || matches!(value, Datum::Float32(n) if n.abs() > 1e29)
                || matches!(value, Datum::Float64(n) if n.abs() > 1e299)
        })
    }
}

/// A column, and the greatest value of it that the predicate can keep.
fn upper_bound(predicate: &ScalarExpr) -> Option<(usize, i64)> {
    let ScalarExpr::Call { func, args, .. } = predicate else {
        return None;
    };
    if func.is(KnownFunc::Or) {
        let mut bounds = args.iter().map(upper_bound);
        let first = bounds.next()??;
        return bounds.try_fold(first, |(column, limit), bound| {
            bound
                .filter(|(of, _)| *of == column)
                .map(|(_, other)| (column, limit.max(other)))
        });
    }
    let (column, limit, less) = match (func.name(), args.as_slice()) {
        ("le" | "eq", [ScalarExpr::Column(c), n]) | ("ge" | "eq", [n, ScalarExpr::Column(c)]) => {
            (*c, n, 0)
        }
        ("lt", [ScalarExpr::Column(c), n]) | ("gt", [n, ScalarExpr::Column(c)]) => (*c, n, 1),
        (_, _) => return None,
    };
    let Datum::Int64(limit) = limit.as_literal()? else {
        return None;
    };
    Some((column, limit.saturating_sub(less)))
}

/// The arguments of the sums that can overflow; `None` if a function may fail in another way at a
/// later row and not at the first.
fn summed(plan: &WindowPlan) -> Option<Vec<Operand>> {
    use AggregateFunc::*;
    let mut summed = vec![];
    for expr in &plan.functions {
        match &expr.func {
            WindowFunc::RowNumber
            | WindowFunc::Rank
            | WindowFunc::DenseRank
            | WindowFunc::PercentRank
            | WindowFunc::CumeDist
            | WindowFunc::Lag
            | WindowFunc::Lead
            | WindowFunc::FirstValue
            | WindowFunc::LastValue
            | WindowFunc::IgnoreNulls(
                ValueFunc::Lag | ValueFunc::Lead | ValueFunc::First | ValueFunc::Last,
            )
            | WindowFunc::Aggregate(
                Count | SumInt | SumInt8 | Min(_) | Max(_) | BoolAnd | BoolOr | BitAnd(_)
                | BitOr(_) | BitXor(_),
            ) => {}
            WindowFunc::Ntile | WindowFunc::NthValue | WindowFunc::IgnoreNulls(ValueFunc::Nth) => {
                constant(expr.args.last()?)?;
            }
            WindowFunc::Aggregate(
                SumNumeric { .. } | SumDecimal { .. } | SumFloat32 | SumFloat64,
            ) => summed.push(expr.args.first()?.clone()),
            WindowFunc::Aggregate(_) => return None,
        }
    }
    Some(summed)
}
