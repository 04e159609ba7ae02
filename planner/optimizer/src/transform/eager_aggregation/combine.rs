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
//! Sums of integers are computed as numerics, so only the final result can overflow. A sum has the
//! largest scale of its terms, so the result's scale stays. `polynomial` takes arithmetic apart.

use super::carry::{Lineage, Origin, PlanWithPartials};
use super::partial::Partial;
use super::polynomial::{IntegerStep, Polynomial, Term, add, multiply};
use crate::transform::scalars::{
    call, case, error_of, int8, numeric, numeric_call, shifted, to_numeric, unless_failed,
    unwidened,
};
use plan::agg::{AggregateFunc, TwoStep};
use plan::{AggregateExpr, Mir, ScalarExpr};
use planner::mir::{boxed, expr};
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

/// The partial result of an aggregate of `argument`, as [`combined`] reads it.
pub fn first_step(aggregate: &AggregateExpr, argument: ScalarExpr) -> AggregateExpr {
    let two_step = TwoStep::of(&aggregate.func);
    AggregateExpr {
        func: two_step.map_or_else(|| aggregate.func.clone(), AggregateFunc::Partial),
        expr: argument,
        distinct: aggregate.distinct,
    }
}

/// The Reduce over `input`, whose last columns are the partial results of `aggregates`.
pub fn combined(
    input: Mir,
    group_key: Vec<ScalarExpr>,
    aggregates: &[AggregateExpr],
) -> Option<Mir> {
    let types = input.types();
    let partials = (types.len() - aggregates.len()..types.len()).map(ScalarExpr::Column);
    let totals = aggregates.iter().zip(partials).map(|(aggregate, partial)| {
        let split = Split::of(aggregate)?;
        let expr = match split {
            Split::Sum => to_numeric(partial, &types)?,
            Split::Count | Split::Idempotent(_) | Split::TwoStep(_) => partial,
        };
        Some(split.total(expr))
    });
    let totals = totals.collect::<Option<_>>()?;
    Some(reduce_as(input, group_key, totals, aggregates))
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
            Origin::Source(e) => self.partial.key(e),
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
        self.of_polynomial(split, e)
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
                let rows = self.partial.aggregate(AggregateFunc::Count, all)?;
                let value = self.key(&e)?;
                Some(if matches!(split, Split::Sum) {
                    multiply(numeric_call("cast_int8_to_numeric", vec![rows]), value)
                } else {
                    case(expr::is_not_null(value), rows, int8(0))
                })
            }
            Origin::Both => None,
        }
    }

    /// A count or a sum of arithmetic over the source and other inputs.
    fn of_polynomial(&mut self, split: &Split, e: &ScalarExpr) -> Option<ScalarExpr> {
        let polynomial = Polynomial::of(e, self.lineage, self.types)?;
        let mut sums = vec![];
        for term in polynomial.terms() {
            let own = self.of_one_origin(&Split::Sum, &polynomial.summand(term))?;
            sums.push(self.times(own, term)?);
        }
        let mut sum = sums.into_iter().reduce(add)?;
        for step in polynomial.integer_steps() {
            for extreme in [AggregateFunc::Min, AggregateFunc::Max] {
                let error = error_of(self.step_at(step, extreme)?);
                sum = unless_failed(error, sum, SqlType::Numeric(None));
            }
        }
        match split {
            Split::Sum => Some(sum),
            Split::Count => {
                let count =
                    self.of_one_origin(split, &polynomial.summand(&polynomial.terms()[0]))?;
                Some(case(expr::is_not_null(sum), count, int8(0)))
            }
            Split::Idempotent(_) | Split::TwoStep(_) => None,
        }
    }

    /// The result of the step for the least or the greatest value of the group.
    fn step_at(
        &mut self,
        step: &IntegerStep,
        extreme: fn(SqlType) -> AggregateFunc,
    ) -> Option<ScalarExpr> {
        let mut values = vec![];
        for term in &step.terms {
            let own = match term.own.as_ref().map(unwidened) {
                Some(own) => {
                    let split = Split::Idempotent(extreme(own.typ(self.types).ty));
                    let value = self.of_one_origin(&split, own)?;
                    to_numeric(value, &self.partial.reduce()?.types())?
                }
                None => numeric(1.into()),
            };
            values.push(self.times(own, term)?);
        }
        Some(call(
            step.cast,
            vec![values.into_iter().reduce(add)?],
            step.ty.clone(),
        ))
    }

    /// The term with this value in place of its own factor.
    fn times(&mut self, own: ScalarExpr, term: &Term) -> Option<ScalarExpr> {
        match &term.others {
            Some(others) => Some(multiply(own, self.key(others)?)),
            None => Some(own),
        }
    }
}
