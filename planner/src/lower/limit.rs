//! LIMIT and OFFSET inside a query: a TopK with one group per outer key, so that each enclosing row
//! has its own limit.
//!
//! Both counts may depend on enclosing rows and on subqueries, whose values become further columns
//! of the group key. A TopK takes an expression for its limit, but only a constant offset. Any
//! other OFFSET is a difference:
//!
//! ```text
//! LIMIT n OFFSET m     ->     Union (TopK limit n + m, Negate (TopK limit m))
//! ```
//!
//! Both use the same order and break ties by the whole row, so the subtracted rows are a prefix of
//! the others.

use super::{Lower, Lowered, Outer, bind, by_equality, get_local, negate, union};
use crate::hir::HirScalar;
use plan::mir::ColumnOrder;
use plan::scalar::EvalCtx;
use plan::{Func, KnownFunc, Mir, ScalarExpr};
use repr::{Datum, SqlError, SqlState, SqlType};

/// The rows of each group that are wanted.
pub(super) struct TopKSpec {
    /// Columns of the relation.
    pub group_key: Vec<usize>,
    pub order_key: Vec<ColumnOrder>,
    pub limit: Option<HirScalar>,
    pub offset: Option<HirScalar>,
}

impl Lower {
    pub(super) fn top_k(
        &mut self,
        mut input: Lowered,
        wanted: TopKSpec,
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        let (arity, width) = (outer.arity(), input.types.len());
        let mut count = |scalar: Option<HirScalar>| {
            let count = scalar.map(|scalar| self.scalar(scalar, &mut input, outer));
            count.transpose()
        };
        let (mut limit, mut offset) = (count(wanted.limit)?, count(wanted.offset)?);
        let helpers = width..input.types.len();
        // From columns of the input to those of the key.
        for count in limit.iter_mut().chain(&mut offset) {
            // A random number is drawn for each group, whatever its rows are.
            count.visit_mut_post(&mut |expr| {
                if let ScalarExpr::Call { func, args, .. } = expr
                    && func.is(KnownFunc::RandomOf)
                {
                    let of_row = |arg: &ScalarExpr| matches!(arg, ScalarExpr::Column(c) if (arity..width).contains(c));
                    args.retain(|arg| !of_row(arg));
                }
            });
            count.permute(&|c| if c < arity { c } else { arity + c - width });
        }
        let (input, group_key) = by_equality(input, wanted.group_key, arity);
        let group_key: Vec<usize> = (0..arity).chain(helpers).chain(group_key).collect();
        let mut order_key = wanted.order_key;
        for term in &mut order_key {
            term.column += arity;
        }
        let top = |input: Mir, limit: Option<ScalarExpr>, offset: u64| Mir::TopK {
            input: Box::new(input),
            group_key: group_key.clone(),
            order_key: order_key.clone(),
            limit,
            offset,
        };
        let mir = match known(offset.as_ref()) {
            Some(offset) => top(input.mir, limit, offset),
            None => {
                let offset = checked_offset(offset.expect("one that is not there is known"));
                let id = self.fresh();
                let all = || get_local(id, &input.types);
                let up_to_last = match limit {
                    Some(limit) => top(all(), Some(sum(limit, offset.clone())), 0),
                    None => all(),
                };
                let skipped = top(all(), Some(offset), 0);
                bind(id, input.mir, union(vec![up_to_last, negate(skipped)]))
            }
        };
        let types = input.types;
        Ok(Lowered { mir, types }.project((0..width).collect()))
    }
}

/// The number of the last row that LIMIT and OFFSET leave; NULL if there is none, or it is too
/// large.
pub fn rows_up_to(limit: ScalarExpr, offset: ScalarExpr) -> ScalarExpr {
    let mut count = sum(limit, checked_offset(offset));
    count.fold(&EvalCtx::default());
    count
}

/// The value of an OFFSET that does not depend on anything; none, and NULL, are zero.
fn known(offset: Option<&ScalarExpr>) -> Option<u64> {
    let Some(offset) = offset else {
        return Some(0);
    };
    match offset.as_literal()? {
        Datum::Null => Some(0),
        count => u64::try_from(count.unwrap_int64()).ok(),
    }
}

fn int8(n: i64) -> ScalarExpr {
    ScalarExpr::literal(Datum::Int64(n), SqlType::Int64)
}

fn call(func: &str, x: ScalarExpr, y: ScalarExpr, ty: SqlType) -> ScalarExpr {
    ScalarExpr::call(Func::get(func), vec![x, y], ty)
}

fn choose(cond: ScalarExpr, then: ScalarExpr, els: ScalarExpr) -> ScalarExpr {
    ScalarExpr::If {
        cond: Box::new(cond),
        then: Box::new(then),
        els: Box::new(els),
    }
}

/// The count, or an error if it is negative.
fn checked(count: ScalarExpr, sqlstate: SqlState, clause: &str) -> ScalarExpr {
    let error = SqlError::new(sqlstate, format!("{clause} must not be negative"));
    let fail = ScalarExpr::Literal(Err(error), SqlType::Int64.nullable(true));
    let negative = call("lt", count.clone(), int8(0), SqlType::Bool);
    choose(negative, fail, count)
}

fn checked_offset(offset: ScalarExpr) -> ScalarExpr {
    let or_none = call("coalesce", offset, int8(0), SqlType::Int64);
    checked(
        or_none,
        SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE,
        "OFFSET",
    )
}

/// How many rows there are up to the last one wanted; NULL, no limit, if that is more than can be
/// counted.
fn sum(limit: ScalarExpr, offset: ScalarExpr) -> ScalarExpr {
    let limit = checked(limit, SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT");
    let room = call("int8mi", int8(i64::MAX), offset.clone(), SqlType::Int64);
    let too_many = call("gt", limit.clone(), room, SqlType::Bool);
    let total = call("int8pl", limit, offset, SqlType::Int64);
    choose(too_many, ScalarExpr::null(SqlType::Int64), total)
}
