//! Splits each aggregate into partial results and their combination.
//!
//! With `o` the source, `s` another input, and `n = count(*)` of a group of `o`:
//!
//! ```text
//! count(o.x)                         sum(count(o.x))
//! sum(o.x), min(o.x)                 sum(sum(o.x)), min(min(o.x))
//! sum(o.float), stddev(o.x)          merged_sum(partial_sum(o.float)), and likewise
//! sum(s.y), min(s.y)                 sum(s.y * n), min(s.y)
//! sum(o.x * s.y)                     sum(sum(o.x) * s.y)
//! sum(CASE WHEN s.z THEN o.x END)    sum(CASE WHEN s.z THEN sum(o.x) END)
//! ```
//!
//! Sums and products of integers are computed as numerics, so only the final result can overflow. A
//! sum has the largest scale of its terms, and a product the sum of the scales, so the result's
//! scale stays. A product is split only if its factors have declared scales. That rules out
//! rounding, and infinities, for which `(0 + 1) * y` is not `0 * y + 1 * y`.

use super::carry::{Lineage, Origin, PlanWithPartials, shifted};
use super::partial::Partial;
use crate::transform::scalars::{
    as_number, call, case, int8, numeric_call, parts, to_numeric, unwidened,
};
use plan::agg::{AggregateFunc, TwoStep};
use plan::{AggregateExpr, Mir, ScalarExpr};
use planner::mir::{boxed, expr};
use repr::numeric::SCALE_MAX;
use repr::{ColumnType, Datum, SqlType};

const SUM: AggregateFunc = AggregateFunc::SumDecimal { scale: None };

/// How an aggregate is computed from parts.
pub enum Split {
    Count,
    Sum,
    /// By this function at both steps. It does not matter how often a value occurs.
    Idempotent(AggregateFunc),
    TwoStep(TwoStep),
}

impl Split {
    /// The aggregate that combines partial results. Partial sums must be numerics.
    pub fn total(self, expr: ScalarExpr) -> AggregateExpr {
        let func = match self {
            Split::Count => AggregateFunc::SumInt8,
            Split::Sum => SUM,
            Split::Idempotent(func) => func,
            Split::TwoStep(of) => AggregateFunc::Merged(of),
        };
        AggregateExpr {
            func,
            expr,
            distinct: false,
        }
    }

    pub fn of(aggregate: &AggregateExpr) -> Option<Split> {
        if aggregate.distinct {
            return None;
        }
        match &aggregate.func {
            AggregateFunc::Count => Some(Split::Count),
            AggregateFunc::SumInt | AggregateFunc::SumInt8 | AggregateFunc::SumDecimal { .. } => {
                Some(Split::Sum)
            }
            func @ (AggregateFunc::Min(_)
            | AggregateFunc::Max(_)
            | AggregateFunc::BoolAnd
            | AggregateFunc::BoolOr
            | AggregateFunc::BitAnd(_)
            | AggregateFunc::BitOr(_)) => Some(Split::Idempotent(func.clone())),
            func @ (AggregateFunc::ExactFloat(_)
            | AggregateFunc::SumInterval
            | AggregateFunc::SpreadDecimal { .. }) => TwoStep::of(func).map(Split::TwoStep),
            AggregateFunc::SumNumeric { .. }
            | AggregateFunc::SumFloat32
            | AggregateFunc::SumFloat64
            | AggregateFunc::ArrayAgg { .. }
            | AggregateFunc::StringAgg
            | AggregateFunc::Spread { .. }
            | AggregateFunc::SpreadFloat(_)
            | AggregateFunc::Partial(_)
            | AggregateFunc::Merged(_)
            | AggregateFunc::OrderStatistic(..)
            | AggregateFunc::BitXor(_) => None,
        }
    }
}

/// The Reduce over an input that carries partial results. `types` are those that the input had.
pub fn combine(
    input: PlanWithPartials,
    types: &[ColumnType],
    group_key: &[ScalarExpr],
    aggregates: &[AggregateExpr],
    partial: &mut Partial,
) -> Option<Mir> {
    let mut terms = Terms {
        lineage: &input.lineage,
        types,
        partial,
    };
    let group_key: Option<Vec<_>> = group_key.iter().map(|key| terms.key(key)).collect();
    let group_key = group_key?;
    let mut totals = vec![];
    for aggregate in aggregates {
        let split = Split::of(aggregate)?;
        let mut argument = aggregate.expr.clone();
        if !argument.copy_operands() {
            return None;
        }
        let expr = terms.of_group(&split, &argument)?;
        totals.push(split.total(expr));
    }
    Some(reduce_as(input.mir, group_key, totals, aggregates))
}

/// A Reduce that computes `totals`, with the types of the aggregates that they stand for.
pub fn reduce_as(
    input: Mir,
    group_key: Vec<ScalarExpr>,
    totals: Vec<AggregateExpr>,
    aggregates: &[AggregateExpr],
) -> Mir {
    let arity = group_key.len() + aggregates.len();
    let mut outputs: Vec<usize> = (0..arity).collect();
    let mut casts = vec![];
    for (column, (total, aggregate)) in (group_key.len()..).zip(totals.iter().zip(aggregates)) {
        if total.func.output_type() != aggregate.func.output_type() {
            outputs[column] = arity + casts.len();
            let sum = vec![ScalarExpr::Column(column)];
            casts.push(call("cast_numeric_to_int8", sum, SqlType::Int64));
        }
    }
    let reduce = Mir::Reduce {
        input: boxed(input),
        group_key,
        aggregates: totals,
    };
    let input = boxed(Mir::Map {
        input: boxed(reduce),
        scalars: casts,
    });
    Mir::Project { input, outputs }
}

/// Translates expressions over the old input into expressions over the new one.
struct Terms<'a> {
    lineage: &'a Lineage,
    types: &'a [ColumnType],
    partial: &'a mut Partial,
}

impl Terms<'_> {
    /// A value that has to be the same for all rows of a group of the source.
    fn key(&mut self, e: &ScalarExpr) -> Option<ScalarExpr> {
        match self.lineage.origin(e) {
            Origin::Source(e) => self.partial.key(e).map(ScalarExpr::Column),
            Origin::Others => Some(shifted(e, self.partial.arity())),
            Origin::Both => None,
        }
    }

    /// The aggregate of `e` over the rows that one joined group stands for.
    fn of_group(&mut self, split: &Split, e: &ScalarExpr) -> Option<ScalarExpr> {
        if let Some(whole) = self.of_one_origin(split, e) {
            return Some(whole);
        }
        if let ScalarExpr::If { cond, then, els } = e {
            let cond = self.key(cond)?;
            let (then, els) = (self.of_group(split, then)?, self.of_group(split, els)?);
            return Some(case(cond, then, els));
        }
        self.of_product(split, e)
    }

    fn of_one_origin(&mut self, split: &Split, e: &ScalarExpr) -> Option<ScalarExpr> {
        let (func, e) = match split {
            Split::Count => (AggregateFunc::Count, e.clone()),
            Split::Sum => (SUM, to_numeric(e.clone(), self.types)?),
            Split::Idempotent(func) => (func.clone(), e.clone()),
            Split::TwoStep(_) if e.as_literal() == Some(Datum::Null) => {
                return Some(ScalarExpr::null(SqlType::Bytea));
            }
            Split::TwoStep(of) => (AggregateFunc::Partial(*of), e.clone()),
        };
        match self.lineage.origin(&e) {
            Origin::Source(e) => self.partial.aggregate(func, e),
            Origin::Others if matches!(split, Split::Idempotent(_)) => self.key(&e),
            Origin::Others if matches!(split, Split::TwoStep(_)) => None,
            Origin::Others => {
                let all = ScalarExpr::bool(true);
                let mut rows = self.partial.aggregate(AggregateFunc::Count, all)?;
                if matches!(split, Split::Sum) {
                    rows = numeric_call("cast_int8_to_numeric", vec![rows]);
                }
                self.times(split, rows, &e)
            }
            Origin::Both => None,
        }
    }

    fn of_product(&mut self, split: &Split, e: &ScalarExpr) -> Option<ScalarExpr> {
        let factors = factors(e);
        if factors.len() < 2 || scale_max(e, self.types)? > u32::from(SCALE_MAX) {
            return None;
        }
        let (mut own, mut others) = (vec![], vec![]);
        for factor in factors {
            let factor = to_numeric(factor.clone(), self.types)?;
            match self.lineage.origin(&factor) {
                Origin::Source(_) => own.push(factor),
                Origin::Others => others.push(factor),
                Origin::Both => return None,
            }
        }
        let own = own.into_iter().reduce(multiply)?;
        if matches!(split, Split::Idempotent(_) | Split::TwoStep(_)) {
            return None;
        }
        let partial = self.of_one_origin(split, &own)?;
        match others.into_iter().reduce(multiply) {
            Some(others) => self.times(split, partial, &others),
            None => Some(partial),
        }
    }

    /// A partial count or sum, after each of its values was multiplied by `factor`.
    fn times(
        &mut self,
        split: &Split,
        partial: ScalarExpr,
        factor: &ScalarExpr,
    ) -> Option<ScalarExpr> {
        let factor = self.key(factor)?;
        match split {
            Split::Count => Some(case(expr::is_not_null(factor), partial, int8(0))),
            Split::Sum => Some(multiply(partial, factor)),
            Split::Idempotent(_) | Split::TwoStep(_) => None,
        }
    }
}

fn multiply(a: ScalarExpr, b: ScalarExpr) -> ScalarExpr {
    numeric_call("decimal_mul", vec![a, b])
}

fn factors(e: &ScalarExpr) -> Vec<&ScalarExpr> {
    match parts(unwidened(e)) {
        Some(("int2mul" | "int4mul" | "int8mul" | "decimal_mul", args)) => {
            args.iter().flat_map(factors).collect()
        }
        _ => vec![e],
    }
}

/// The largest scale of an exact number that cannot be infinite.
fn scale_max(e: &ScalarExpr, types: &[ColumnType]) -> Option<u32> {
    let e = unwidened(e);
    if let Some(number) = as_number(e) {
        return Some(number.scale().into());
    }
    let of = |e: &ScalarExpr| scale_max(e, types);
    match (parts(e), e.typ(types).ty) {
        (_, SqlType::Int16 | SqlType::Int32 | SqlType::Int64) => Some(0),
        (Some(("decimal_mul", [a, b])), _) => of(a)?.checked_add(of(b)?),
        (Some(("decimal_add" | "decimal_sub" | "coalesce", args)), _) => {
            args.iter().try_fold(0, |max, arg| Some(of(arg)?.max(max)))
        }
        (None, SqlType::Numeric(Some(typmod))) if matches!(e, ScalarExpr::Column(_)) => {
            Some(u32::try_from(typmod.scale).unwrap_or(0))
        }
        _ => None,
    }
}
