//! Lowers scalars: each subquery becomes a column that is joined to the input.
//!
//! ```text
//! Map (SELECT v FROM s WHERE s.k > t.k) (t)
//!
//! Join dependent on k
//!   t
//!   Union
//!     (k, v, false)        keys with one row
//!     (k, NULL, true)      keys with several rows
//!     (k, NULL, false)     keys without a row
//! ```
//!
//! The second input has exactly one row per key, so the join neither drops nor repeats input rows.
//! EXISTS works the same way, with TRUE or FALSE as its value.
//!
//! The error for more than one row must not be raised by the join. The expression that reads the
//! value checks the flag, so rows that never read it do not fail. There is no flag if the subquery
//! is known to have at most one row.

use super::correlation::Correlation;
use super::guard::{SubqueryGuard, is_quantified, short_circuit_test};
use super::nulls::fold_nulls;
use super::sequence::session_number;
use super::{
    Lower, Lowered, Outer, bind, dependent_join, get_local, join, map, negate, project, same_key,
    union,
};
use crate::hir::{ColumnRef, Hir, HirScalar};
use crate::mir::expr;
use crate::mir::expr::filtered;
use plan::scalar::Unmaterializable;
use plan::{AggregateExpr, AggregateFunc, Func, Mir, ScalarExpr};
use repr::{Datum, SqlError, SqlState, SqlType};

fn reads_row(scalar: &HirScalar) -> bool {
    scalar.any(&mut |part| matches!(part, HirScalar::Column(_)))
}

impl Lower {
    /// Lowers a scalar over `input`, whose first columns are the outer keys. Columns for subqueries
    /// are appended to `input`.
    pub(super) fn scalar(
        &mut self,
        mut scalar: HirScalar,
        input: &mut Lowered,
        outer: &Outer,
    ) -> Result<ScalarExpr, SqlError> {
        fold_nulls(&mut scalar);
        self.folded_scalar(
            scalar,
            input,
            outer,
            &mut SubqueryGuard::inside(outer.guard),
        )
    }

    fn folded_scalar(
        &mut self,
        scalar: HirScalar,
        input: &mut Lowered,
        outer: &Outer,
        guard: &mut SubqueryGuard,
    ) -> Result<ScalarExpr, SqlError> {
        match scalar {
            HirScalar::Column(c) => Ok(value(c, outer)),
            HirScalar::Literal(value, ty) => Ok(ScalarExpr::Literal(value, ty)),
            HirScalar::Param(n, ty) => Ok(ScalarExpr::Param(n, ty)),
            HirScalar::Unmaterializable(drawn @ Unmaterializable::Random { .. }) => {
                // Another number for each row.
                let columns = (0..input.types.len()).map(ScalarExpr::Column);
                let args = std::iter::once(ScalarExpr::Unmaterializable(drawn)).chain(columns);
                let random_of = Func::get("random_of");
                Ok(ScalarExpr::call(
                    random_of,
                    args.collect(),
                    SqlType::Float64,
                ))
            }
            HirScalar::Unmaterializable(value) => Ok(ScalarExpr::Unmaterializable(value)),
            HirScalar::Call { func, args, .. } if self.of_relation && func.def().asks_session => {
                session_number(func, &args)
            }
            HirScalar::Call { func, args, ty } => {
                let (around, test) = (guard.len(), short_circuit_test(func));
                let last = test.and_then(|_| args.iter().rposition(HirScalar::has_subquery));
                let mut lowered = vec![];
                for (i, arg) in args.into_iter().enumerate() {
                    let tests_row = self.is_protected && expr::is_or(func) && reads_row(&arg);
                    lowered.push(self.folded_scalar(arg, input, outer, guard)?);
                    if let Some(test) = test.filter(|_| Some(i) < last) {
                        guard.push(test, &lowered[i]);
                        if tests_row {
                            guard.mark_alternative();
                        }
                    }
                }
                guard.truncate(around);
                Ok(ScalarExpr::call(func, lowered, ty))
            }
            HirScalar::If { cond, then, els } => {
                let around = guard.len();
                let guards = !is_quantified(&cond, &then, &els);
                let cond = self.folded_scalar(*cond, input, outer, guard)?;
                let mut branch = |test, value: HirScalar| {
                    if guards && value.has_subquery() {
                        guard.push(test, &cond);
                    }
                    let value = self.folded_scalar(value, input, outer, guard);
                    guard.truncate(around);
                    value.map(Box::new)
                };
                let then = branch("is_true", *then)?;
                let els = branch("is_not_true", *els)?;
                let cond = Box::new(cond);
                Ok(ScalarExpr::If { cond, then, els })
            }
            HirScalar::Exists(relation) => self.exists(*relation, input, outer, guard),
            HirScalar::Subquery(relation, ty) => self.subquery(*relation, ty, input, outer, guard),
            HirScalar::Aggregate(_) => Err(SqlError::new(
                SqlState::GROUPING_ERROR,
                "aggregate functions are not allowed here",
            )),
            HirScalar::TableFunc { .. } => Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "set-returning functions are not allowed here",
            )),
            HirScalar::Grouping(_) => Err(SqlError::new(
                SqlState::GROUPING_ERROR,
                "grouping operations are not allowed here",
            )),
            HirScalar::Window(_) => Err(SqlError::new(
                SqlState::WINDOWING_ERROR,
                "window functions are not allowed here",
            )),
        }
    }

    /// Appends a boolean column: whether the relation has a row for the input's row.
    fn exists(
        &mut self,
        relation: Hir,
        input: &mut Lowered,
        outer: &Outer,
        guard: &SubqueryGuard,
    ) -> Result<ScalarExpr, SqlError> {
        let correlation = self.correlate(&relation, input, outer, guard.of(&relation)?);
        let sub = self.relation(relation, &correlation.outer)?;
        let n = correlation.columns.len();
        let present = sub.project((0..n).collect()).distinct();
        let id = self.fresh();
        let absent = union(vec![
            correlation.outer.keys.clone(),
            negate(get_local(id, &present.types)),
        ]);
        let flag = |mir: Mir, value: bool| map(mir, vec![ScalarExpr::bool(value)]);
        let both = union(vec![
            flag(get_local(id, &present.types), true),
            flag(absent, false),
        ]);
        let value = bind(id, present.mir, both);
        let column = attach(input, correlation, value, vec![ScalarExpr::bool(false)]);
        Ok(ScalarExpr::Column(column))
    }

    /// Appends the value of a scalar subquery. If it may have several rows, a second column tells
    /// whether it has: the error is raised by whoever reads the value.
    fn subquery(
        &mut self,
        relation: Hir,
        ty: SqlType,
        input: &mut Lowered,
        outer: &Outer,
        guard: &SubqueryGuard,
    ) -> Result<ScalarExpr, SqlError> {
        let single = relation.at_most_one_row();
        let complete = matches!(&relation, Hir::Reduce { global: true, .. })
            || matches!(&relation, Hir::Project { input, .. } if always_one_row(input));
        let correlation = self.correlate(&relation, input, outer, guard.of(&relation)?);
        let n = correlation.columns.len();
        let sub = self.relation(relation, &correlation.outer)?;
        let mut defaults = vec![ScalarExpr::null(ty.clone())];
        if complete {
            let column = attach(input, correlation, sub.mir, defaults);
            return Ok(ScalarExpr::Column(column));
        }
        let id = self.fresh();
        let rows = get_local(id, &sub.types);
        let mut bindings = vec![(id, sub.mir)];
        let (mut branches, present) = if single {
            (vec![rows.clone()], rows)
        } else {
            let counts = count_by_key(rows.clone(), n);
            let id = self.fresh();
            let counted = get_local(id, &counts.types());
            bindings.push((id, counts));
            defaults.push(ScalarExpr::bool(false));
            (one_row_by_key(rows, counted.clone(), &ty), counted)
        };
        let present = project(present, (0..n).collect());
        let absent = union(vec![correlation.outer.keys.clone(), negate(present)]);
        branches.push(map(absent, defaults.clone()));
        let bindings = bindings.into_iter().rev();
        let value = bindings.fold(union(branches), |body, (id, value)| bind(id, value, body));
        let column = attach(input, correlation, value, defaults);
        if single {
            return Ok(ScalarExpr::Column(column));
        }
        let message = "more than one row returned by a subquery used as an expression";
        let error = Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message));
        Ok(ScalarExpr::If {
            cond: Box::new(ScalarExpr::Column(column + 1)),
            then: Box::new(ScalarExpr::Literal(error, ty.nullable(true))),
            els: Box::new(ScalarExpr::Column(column)),
        })
    }
}

/// Joins `value` to the input, and returns the first new column. `value` has exactly one row for
/// each key that is computed: the key's columns, then one for each of `defaults`, which are the
/// values of the other keys.
fn attach(
    input: &mut Lowered,
    mut correlation: Correlation,
    value: Mir,
    defaults: Vec<ScalarExpr>,
) -> usize {
    let arity = input.types.len();
    let first = arity + correlation.columns.len();
    let outputs = (0..arity).chain(first..first + defaults.len()).collect();
    input.types.extend(defaults.iter().map(|d| d.typ(&[])));
    let value = match correlation.skipped.take() {
        Some(skipped) => union(vec![value, map(skipped, defaults)]),
        None => value,
    };
    let equivalences = correlation.equivalences(arity);
    let joined = dependent_join(input.mir.take(), value, equivalences, true);
    input.mir = correlation.close(project(joined, outputs));
    arity
}

/// The position of a column in rows that begin with the outer keys.
pub(super) fn column(c: ColumnRef, outer: &Outer) -> usize {
    match c.level {
        0 => outer.arity() + c.index,
        _ => outer.columns[&c],
    }
}

/// The value of a column. An outer key that is held as its identity is converted back.
fn value(c: ColumnRef, outer: &Outer) -> ScalarExpr {
    let position = column(c, outer);
    let read = ScalarExpr::Column(position);
    match outer.values.get(position) {
        Some(Some(ty)) => ScalarExpr::call(Func::get("of_identity"), vec![read], ty.clone()),
        Some(None) | None => read,
    }
}

/// Whether the relation has exactly one row for every outer row.
fn always_one_row(hir: &Hir) -> bool {
    match hir {
        Hir::Reduce { global, .. } => *global,
        Hir::Project { input, .. } | Hir::Map { input, .. } => always_one_row(input),
        _ => hir.is_unit(),
    }
}

/// The keys, which are the first `n` columns, with their numbers of rows.
fn count_by_key(rows: Mir, n: usize) -> Mir {
    Mir::Reduce {
        input: Box::new(rows),
        group_key: (0..n).map(ScalarExpr::Column).collect(),
        aggregates: vec![AggregateExpr {
            func: AggregateFunc::Count,
            expr: ScalarExpr::bool(true),
            distinct: false,
        }],
    }
}

/// Branches of a union with one row for each key that has any: its value, and whether it has
/// several. The rows of such keys are subtracted, so that nothing but `rows` is left where the
/// optimizer knows that there are none.
fn one_row_by_key(rows: Mir, counts: Mir, ty: &SqlType) -> Vec<Mir> {
    let types = rows.types();
    let n = types.len() - 1;
    let one = ScalarExpr::literal(Datum::Int64(1), SqlType::Int64);
    let more = vec![ScalarExpr::Column(n), one];
    let more = ScalarExpr::call(Func::get("gt"), more, SqlType::Bool);
    let several = project(filtered(counts, vec![more]), (0..n).collect());
    let same = types[..n].iter().enumerate().map(|(i, ty)| {
        let (left, right) = (ScalarExpr::Column(i), ScalarExpr::Column(n + 1 + i));
        same_key(left, right, ty, ty)
    });
    let surplus = join(vec![rows.clone(), several.clone()], same.collect());
    let alone = union(vec![rows, negate(project(surplus, (0..=n).collect()))]);
    let failed = vec![ScalarExpr::null(ty.clone()), ScalarExpr::bool(true)];
    vec![
        map(alone, vec![ScalarExpr::bool(false)]),
        map(several, failed),
    ]
}
