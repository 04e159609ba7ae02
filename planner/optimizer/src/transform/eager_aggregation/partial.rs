//! The Reduce below the joins: which keys and aggregates it needs, and whether it is worth it.

use crate::transform::facts::equal_is_identical;
use crate::transform::inline_lets::get_local;
use crate::transform::scalars::{as_number, case, int8, place};
use plan::agg::AggregateFunc;
use plan::mir::Id;
use plan::scalar::EvalCtx;
use plan::{AggregateExpr, Func, Mir, ScalarExpr};
use planner::mir::{boxed, expr};
use repr::{Datum, Numeric, PgTimestamp, RowArena, SqlType};
use std::collections::BTreeSet;

/// With more join keys, as at the center of a star join, few rows agree in all of them.
const JOIN_KEYS_MAX: usize = 2;

/// The partial results. Their columns are the keys, then the aggregates; expressions are over the
/// columns of the source.
pub struct Partial {
    pub source: Id,
    local: u64,
    /// The source with its filter.
    rows: Option<Mir>,
    keys: Vec<ScalarExpr>,
    aggregates: Vec<AggregateExpr>,
    /// The keys that joins read.
    pub join_keys: BTreeSet<usize>,
    /// Whether the source is joined to something that can change.
    pub has_partner: bool,
}

impl Partial {
    pub fn new(source: Id, local: u64) -> Partial {
        Partial {
            source,
            local,
            rows: None,
            keys: vec![],
            aggregates: vec![],
            join_keys: BTreeSet::new(),
            has_partner: false,
        }
    }

    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub fn arity(&self) -> usize {
        self.keys.len() + self.aggregates.len()
    }

    /// A read of the partial results in place of `rows`, which must be the same every time.
    pub fn read(&mut self, rows: &Mir) -> Option<Mir> {
        if self.rows.get_or_insert_with(|| rows.clone()) != rows {
            return None;
        }
        Some(get_local(self.local, &self.reduce()?))
    }

    pub fn reduce(&self) -> Option<Mir> {
        Some(Mir::Reduce {
            input: boxed(self.rows.clone()?),
            group_key: self.keys.clone(),
            aggregates: self.aggregates.clone(),
        })
    }

    /// The column of a key, unless grouping by it could fail or change its value.
    pub fn key(&mut self, key: ScalarExpr) -> Option<usize> {
        let ty = key.typ(&self.rows.as_ref()?.types()).ty;
        let is_exact = equal_is_identical(&ty) || expr::as_call(&key, "key_canonical").is_some();
        (is_exact && is_safe(&key)).then(|| place(&mut self.keys, key))
    }

    /// The column of an aggregate, unless its argument can fail.
    pub fn aggregate(&mut self, func: AggregateFunc, expr: ScalarExpr) -> Option<ScalarExpr> {
        is_safe(&expr).then(|| {
            let aggregate = AggregateExpr {
                func,
                expr,
                distinct: false,
            };
            ScalarExpr::Column(self.keys.len() + place(&mut self.aggregates, aggregate))
        })
    }

    /// The columns for one row of NULLs, with which an outer join pads a row without a partner.
    pub fn of_nulls(&self) -> Option<Vec<ScalarExpr>> {
        let types = self.rows.as_ref()?.types();
        let of_nulls = |e: &ScalarExpr| {
            let mut e = e.clone();
            expr::substitute(&mut e, &|c| ScalarExpr::null(types[c].ty.clone()));
            e
        };
        let aggregates = self.aggregates.iter().map(|aggregate| {
            let value = of_nulls(&aggregate.expr);
            match aggregate.func {
                AggregateFunc::Count => Some(case(expr::is_not_null(value), int8(1), int8(0))),
                // No expression makes the counters of another value.
                AggregateFunc::Partial(_) => {
                    let is_null =
                        value.eval(&EvalCtx::default(), &[], &RowArena::new()) == Ok(Datum::Null);
                    is_null.then(|| ScalarExpr::null(SqlType::Bytea))
                }
                _ => Some(value),
            }
        });
        let keys = self.keys.iter().map(|key| Some(of_nulls(key)));
        keys.chain(aggregates).collect()
    }

    /// Whether groups may be large. They have one row if the keys include a unique key. If they
    /// include all of it but a small integer, that is taken to number the few lines of a document.
    pub fn pays(&self) -> bool {
        let Some(rows) = &self.rows else { return false };
        let types = rows.types();
        let is_grouped = |c: &usize| {
            let column = [ScalarExpr::Column(*c)];
            let is_column = |key: &ScalarExpr| {
                *key == column[0] || expr::as_call(key, "key_canonical") == Some(&column[..])
            };
            self.keys.iter().any(is_column)
        };
        let is_number = |c: &usize| matches!(types[*c].ty, SqlType::Int16 | SqlType::Int32);
        let leaves_few = |key: &Vec<usize>| {
            key.is_empty()
                || (key.iter().any(is_grouped) && key.iter().all(|c| is_grouped(c) || is_number(c)))
        };
        self.has_partner
            && self.join_keys.len() <= JOIN_KEYS_MAX
            && !rows.keys().iter().any(leaves_few)
    }
}

/// Whether the expression may be evaluated for rows that the query never evaluates it for.
fn is_safe(e: &ScalarExpr) -> bool {
    let by_itself = match e {
        ScalarExpr::Call { func, args, ty } => !func.can_error || is_safe_call(*func, args, ty),
        ScalarExpr::Literal(value, _) => value.is_ok(),
        ScalarExpr::Unmaterializable(_) => false,
        ScalarExpr::Column(_) | ScalarExpr::Param(..) | ScalarExpr::If { .. } => true,
    };
    by_itself && e.children().into_iter().all(is_safe)
}

/// Calls that cannot fail with these constants, or only for numerics of 131,072 digits and times
/// around 4713 BC.
fn is_safe_call(func: Func, args: &[ScalarExpr], ty: &SqlType) -> bool {
    let accepts = |time: Datum<'_>, time_type: SqlType| {
        let mut args = args.to_vec();
        args[1] = ScalarExpr::literal(time, time_type);
        args.iter().all(|arg| arg.as_literal().is_some())
            && ScalarExpr::call(func, args, ty.clone())
                .eval(&EvalCtx::default(), &[], &RowArena::new())
                .is_ok()
    };
    match func.name() {
        "decimal_add" | "decimal_sub" | "decimal_mul" => true,
        "int2div" | "int4div" | "int8div" | "int2mod" | "int4mod" | "int8mod" | "decimal_div" => {
            as_number(&args[1]).is_some_and(|divisor| divisor > Numeric::ZERO)
        }
        "timestamp_trunc" | "timestamp_bin" | "extract_timestamp" => {
            accepts(Datum::Timestamp(PgTimestamp(0)), SqlType::Timestamp(None))
        }
        "timestamptz_trunc" | "timestamptz_bin" | "extract_timestamptz" => {
            let ty = SqlType::TimestampTz(None);
            accepts(Datum::TimestampTz(PgTimestamp(0)), ty)
        }
        _ => false,
    }
}
