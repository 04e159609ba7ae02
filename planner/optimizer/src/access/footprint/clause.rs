//! The conditions of a footprint: comparisons of columns with values that no row affects.

use crate::access::Params;
use catalog::predicate::{Comparison, Operator};
use plan::scalar::EvalCtx;
use plan::scalar::widening::Widening;
use plan::{KnownFunc, ScalarExpr};
use planner::mir::expr;
use repr::{ColumnType, Datum, Row, RowArena, SqlType};
use std::sync::Arc;

/// A longer list is left out.
const ALTERNATIVES_MAX: usize = 1_000;

/// One of these holds.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Clause(Vec<Alternative>);

#[derive(Clone, Debug, PartialEq)]
struct Alternative {
    column: usize,
    operator: Operator,
    value: Arc<ScalarExpr>,
    /// `= ANY (value)`.
    is_array: bool,
}

impl Clause {
    /// A clause that the condition implies.
    pub fn of(condition: &ScalarExpr) -> Option<Clause> {
        let ScalarExpr::Call { func, args, .. } = condition else {
            return Clause::compare(condition, Operator::Equal, &ScalarExpr::bool(true));
        };
        let null = || ScalarExpr::null(SqlType::Unknown);
        match (func.name(), &args[..]) {
            _ if expr::is_and(*func) => args.iter().find_map(Clause::of),
            _ if expr::is_or(*func) && args.len() <= ALTERNATIVES_MAX => {
                let arms: Option<Vec<_>> =
                    args.iter().map(|arm| Some(Clause::of(arm)?.0)).collect();
                Some(Clause(arms?.concat()))
            }
            ("not" | "is_false", [a]) => {
                Clause::compare(a, Operator::Equal, &ScalarExpr::bool(false))
            }
            ("is_true", [a]) => Clause::of(a),
            ("is_null", [a]) => Clause::compare(a, Operator::Equal, &null()),
            ("is_not_null", [a]) => Clause::compare(a, Operator::NotEqual, &null()),
            ("any_eq", [a, array]) => {
                let mut clause = Clause::compare(a, Operator::Equal, array)?;
                clause.0[0].is_array = true;
                Some(clause)
            }
            (name, [a, b]) => Clause::compare(a, operator(name)?, b)
                .or_else(|| Clause::compare(b, operator(func.commuted()?.name())?, a)),
            _ => None,
        }
    }

    /// A clause that holds if all these are equal.
    pub fn of_equal(class: &[ScalarExpr]) -> Option<Clause> {
        let value = class.iter().find(|e| is_value(e))?;
        class
            .iter()
            .find_map(|e| Clause::compare(e, Operator::Equal, value))
    }

    fn compare(column: &ScalarExpr, operator: Operator, value: &ScalarExpr) -> Option<Clause> {
        let column = as_column(column).filter(|_| is_value(value))?;
        Some(Clause(vec![Alternative {
            column,
            operator,
            value: Arc::new(value.clone()),
            is_array: false,
        }]))
    }

    /// The same over other columns; `None` if one has no place.
    pub fn moved(&self, place: impl Fn(usize) -> Option<usize>) -> Option<Clause> {
        let moved = self.0.iter().map(|a| {
            Some(Alternative {
                column: place(a.column)?,
                ..a.clone()
            })
        });
        moved.collect::<Option<_>>().map(Clause)
    }

    /// Whether values of its columns that are grouped or joined as equal also compare as equal.
    pub fn is_exact_for(&self, types: &[ColumnType]) -> bool {
        let is_exact = |ty: SqlType| {
            !ty.needs_key_canonical()
                || matches!(
                    ty,
                    SqlType::Numeric(_)
                        | SqlType::Float32
                        | SqlType::Float64
                        | SqlType::Interval
                        | SqlType::Citext
                )
        };
        (self.0.iter()).all(|a| {
            types
                .get(a.column)
                .is_some_and(|c| is_exact(c.ty.without_typmod()))
        })
    }

    /// The comparisons for one execution; `None` if the clause is left out.
    pub fn bind(&self, params: Params<'_>) -> Option<Vec<Comparison>> {
        let mut comparisons = vec![];
        for alternative in &self.0 {
            let compare = |value: Datum<'_>| Comparison {
                column: alternative.column,
                operator: alternative.operator,
                value: Row::pack_slice(&[value]),
            };
            let value = evaluate(&alternative.value, params)?;
            match value.column(0) {
                Datum::Array(array) if alternative.is_array => {
                    comparisons.extend(array.iter().take(ALTERNATIVES_MAX + 1).map(compare));
                }
                value => comparisons.push(compare(value)),
            }
        }
        (comparisons.len() <= ALTERNATIVES_MAX).then_some(comparisons)
    }
}

fn evaluate(value: &ScalarExpr, params: Params<'_>) -> Option<Row> {
    let mut value = value.clone();
    value.bind(params);
    if let ScalarExpr::Literal(row, _) = value {
        return row.ok();
    }
    let (ctx, arena) = (EvalCtx::default(), RowArena::new());
    let datum = plan::guarded(|| value.eval(&ctx, &[], &arena)).ok()?;
    Some(Row::pack_slice(&[datum]))
}

fn operator(function: &str) -> Option<Operator> {
    Some(match function {
        "eq" => Operator::Equal,
        "ne" => Operator::NotEqual,
        "lt" => Operator::Less,
        "le" => Operator::LessOrEqual,
        "gt" => Operator::Greater,
        "ge" => Operator::GreaterOrEqual,
        _ => return None,
    })
}

/// Whether the expression has one value, whoever evaluates it for these parameters, and whenever.
fn is_value(e: &ScalarExpr) -> bool {
    let mut is_fixed = !e.session_dependent();
    e.visit(&mut |e| {
        is_fixed &= match e {
            ScalarExpr::Column(_) | ScalarExpr::Unmaterializable(_) => false,
            ScalarExpr::Call { func, .. } => !func.def().reads_catalog,
            ScalarExpr::Literal(..) | ScalarExpr::Param(..) | ScalarExpr::If { .. } => true,
        }
    });
    is_fixed
}

/// The column that an expression is, apart from casts that do not affect a [`Comparison`].
pub(super) fn as_column(e: &ScalarExpr) -> Option<usize> {
    match e {
        ScalarExpr::Column(column) => Some(*column),
        ScalarExpr::Call { func, args, .. }
            if func.is(KnownFunc::Relabel) || Widening::of_integers(*func).is_some() =>
        {
            as_column(&args[0])
        }
        _ => None,
    }
}

pub(super) fn conjuncts(e: &ScalarExpr) -> Vec<&ScalarExpr> {
    match e {
        ScalarExpr::Call { func, args, .. } if expr::is_and(*func) => {
            args.iter().flat_map(conjuncts).collect()
        }
        _ => vec![e],
    }
}
