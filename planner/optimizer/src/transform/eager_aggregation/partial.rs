//! The Reduce below the joins: which keys and aggregates it needs, and whether it is worth it.

use crate::transform::facts::equal_is_identical;
use crate::transform::inline_lets::get_local;
use crate::transform::scalars::{case, error_of, int8, or_null, place, unless_failed, unwidened};
use plan::agg::AggregateFunc;
use plan::mir::Id;
use plan::scalar::EvalCtx;
use plan::{AggregateExpr, KnownFunc, Mir, ScalarExpr};
use planner::mir::{boxed, expr};
use repr::{Datum, RowArena, SqlType};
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
    pub join_keys: BTreeSet<ScalarExpr>,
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

    /// A key as an expression over the partial results, unless grouping by it could change its value.
    pub fn key(&mut self, key: ScalarExpr) -> Option<ScalarExpr> {
        let ty = key.typ(&self.rows.as_ref()?.types()).ty;
        if !equal_is_identical(&ty) && expr::as_call(&key, KnownFunc::KeyCanonical).is_none() {
            return None;
        }
        let column = place(&mut self.keys, or_null(key.clone(), ty.clone()));
        Some(self.with_error_of(key, column, ty))
    }

    /// An aggregate as an expression over the partial results.
    pub fn aggregate(&mut self, func: AggregateFunc, argument: ScalarExpr) -> Option<ScalarExpr> {
        let (ty, output) = (
            argument.typ(&self.rows.as_ref()?.types()).ty,
            func.output_type(),
        );
        let aggregate = AggregateExpr {
            func,
            expr: or_null(argument.clone(), ty),
            distinct: false,
        };
        let column = self.keys.len() + place(&mut self.aggregates, aggregate);
        Some(self.with_error_of(argument, column, output))
    }

    /// Reads a column, or raises the error that `e` has for the rows of the group.
    fn with_error_of(&mut self, e: ScalarExpr, column: usize, ty: SqlType) -> ScalarExpr {
        if !expr::can_error(&e) {
            return ScalarExpr::Column(column);
        }
        let error = place(&mut self.keys, error_of(unwidened(&e).clone()));
        unless_failed(ScalarExpr::Column(error), ScalarExpr::Column(column), ty)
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

    pub fn pays(&self) -> bool {
        self.has_partner && self.join_keys.len() <= JOIN_KEYS_MAX && self.may_have_large_groups()
    }

    /// Groups have one row if the keys include a unique key. If they include all of it but a small
    /// integer, that is taken to number the few lines of a document.
    pub fn may_have_large_groups(&self) -> bool {
        (self.rows.as_ref()).is_some_and(|rows| self.groups_many_of(&rows.keys()))
    }

    /// As `may_have_large_groups`, for those rows of the source that have these unique keys.
    pub fn groups_many_of(&self, unique_keys: &[Vec<usize>]) -> bool {
        let Some(rows) = &self.rows else { return false };
        let types = rows.types();
        let is_grouped = |c: &usize| {
            let column = [ScalarExpr::Column(*c)];
            let is_column = |key: &ScalarExpr| {
                *key == column[0]
                    || expr::as_call(key, KnownFunc::KeyCanonical) == Some(&column[..])
            };
            self.keys.iter().any(is_column)
        };
        let is_number = |c: &usize| matches!(types[*c].ty, SqlType::Int16 | SqlType::Int32);
        let leaves_few = |key: &Vec<usize>| {
            key.is_empty()
                || (key.iter().any(is_grouped) && key.iter().all(|c| is_grouped(c) || is_number(c)))
        };
        !unique_keys.iter().any(leaves_few)
    }
}
