//! Decorrelation: lowers the HIR to [`Mir`], in which subqueries and lateral references are joins.
//!
//! A dataflow cannot run a subquery once per row. So a relation that reads columns of enclosing
//! rows is computed for all of them at once. Its lowering takes the distinct values of those
//! columns, the *outer keys* (`Outer`). It returns, for each key, the key's columns followed by the
//! relation's own. The enclosing operator joins that back by key.
//!
//! ```text
//! SELECT c.id, (SELECT count(*) FROM o WHERE o.customer = c.id) FROM c
//!
//! Let keys   = Distinct (Project id (c))
//! Let counts = Reduce by keys.id: count(*)
//!                Filter o.customer = keys.id (Join (keys, o))
//! Join dependent on id
//!   c
//!   Union
//!     counts
//!     Map 0 (keys minus the keys of counts)
//! ```
//!
//! # Why it is right
//!
//! Every operator keeps one invariant: the rows that begin with a key are the relation's result for
//! that key. A leaf is crossed with the keys. Reduce, Distinct, TopK and Window add the keys to
//! their groups. A join of two correlated sides equates their keys. The keys are distinct, so
//! joining back does not multiply the enclosing rows.
//!
//! Three cases need care:
//!
//! * An aggregate without GROUP BY has a row even for empty input. Keys without a group get a row
//!   of defaults: 0 for count, otherwise NULL.
//! * NULL is a key like any other, but joins never match it. Nullable keys are wrapped in records.
//! * A subquery can distinguish equal values, such as 1.0 and 1.00. For such types the key is the
//!   value's bytes, its *identity*.
//!
//! # Limits
//!
//! A join is computed before the expression that reads it. A subquery that can fail must therefore
//! not be computed for rows that a CASE would skip; see the module `guard`.
//!
//! Two shortcuts keep common plans small. A relation that reads no enclosing row is computed once.
//! An `EXISTS` or `IN` in a filter whose only correlation is a list of equalities becomes a plain
//! semijoin.

mod correlation;
mod exists;
mod guard;
mod join;
mod limit;
mod nulls;
mod recursive;
mod scalar;
mod sequence;
mod uncorrelated;
mod window;

use crate::hir::{ColumnRef, Hir, HirScalar};
pub(crate) use guard::short_circuit_test;
pub(crate) use join::inside_right;
use limit::TopKSpec;
pub use limit::rows_up_to;
use plan::mir::{Id, JoinImplementation};
use plan::{AggregateExpr, AggregateFunc, Func, Mir, ScalarExpr};
use repr::{ColumnType, Row, SqlError, SqlState, SqlType};
use std::collections::BTreeMap;
use window::window;

/// Lowers a query that reads no enclosing row.
pub fn lower(hir: Hir) -> Result<Mir, SqlError> {
    let mut lower = Lower {
        of_relation: true,
        ..Lower::default()
    };
    Ok(lower.relation(hir, &Outer::unit())?.mir)
}

/// As [`lower`], but calls that ask the session stay, for [`crate::statement::stages`].
pub(crate) fn lower_with_calls(hir: Hir) -> Result<Mir, SqlError> {
    Ok(Lower::default().relation(hir, &Outer::unit())?.mir)
}

/// Lowers scalars over the columns of one row; they must not contain subqueries.
pub fn lower_scalar(scalar: HirScalar, types: &[ColumnType]) -> Result<ScalarExpr, SqlError> {
    let mut lower = Lower::default();
    let input = Mir::Constant {
        rows: Ok(vec![]),
        types: types.to_vec(),
    };
    let mut input = Lowered {
        mir: input,
        types: types.to_vec(),
    };
    let lowered = lower.scalar(scalar, &mut input, &Outer::unit())?;
    if input.types.len() != types.len() {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in this place",
        ));
    }
    Ok(lowered)
}

/// The distinct rows of enclosing queries for which a relation is computed.
struct Outer {
    /// A `Get` of a local binding, or the constant of one row without columns: cheap to repeat.
    keys: Mir,
    types: Vec<ColumnType>,
    /// Where a key is the identity of a value, the value's type.
    values: Vec<Option<SqlType>>,
    /// Where a column of an enclosing row is found among the keys' columns.
    columns: BTreeMap<ColumnRef, usize>,
    /// The column of a subquery's [`guard`], which is true in all keys.
    guard: Option<usize>,
}

impl Outer {
    fn unit() -> Outer {
        Outer {
            keys: unit(),
            types: vec![],
            values: vec![],
            columns: BTreeMap::new(),
            guard: None,
        }
    }

    fn arity(&self) -> usize {
        self.types.len()
    }
}

/// A plan and its column types: the outer keys, then the relation's own columns.
struct Lowered {
    mir: Mir,
    types: Vec<ColumnType>,
}

#[derive(Default)]
struct Lower {
    next_id: u64,
    /// WITH queries in scope: the binding of the HIR to the binding of the plan.
    ctes: BTreeMap<u64, (u64, Vec<ColumnType>)>,
    /// Whether a relation is being lowered, rather than a scalar over one row in the session. A
    /// relation may be evaluated in any order.
    of_relation: bool,
    /// Whether the plan at hand is below a barrier.
    is_protected: bool,
    /// Recursive ones whose step is being lowered.
    working: BTreeMap<u64, recursive::WorkingTable>,
}

fn unit() -> Mir {
    Mir::Constant {
        rows: Ok(vec![(Row::empty(), 1)]),
        types: vec![],
    }
}

fn is_unit(mir: &Mir) -> bool {
    matches!(mir, Mir::Constant { rows: Ok(rows), types } if types.is_empty() && rows.len() == 1 && rows[0].1 == 1)
}

impl Lower {
    fn fresh(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    fn relation(&mut self, hir: Hir, outer: &Outer) -> Result<Lowered, SqlError> {
        plan::budget::checkpoint();
        if let Some(once) = uncorrelated::once(&hir, outer) {
            return self.uncorrelated(hir, outer, once);
        }
        let arity = outer.arity();
        match hir {
            Hir::Constant { rows, types } => {
                let rows = rows.into_iter().map(|row| (row, 1)).collect();
                let mir = Mir::Constant {
                    rows: Ok(rows),
                    types: types.clone(),
                };
                Ok(for_each_key(outer, mir, types))
            }
            Hir::Get { id, types, keys } => {
                let mir = Mir::Get {
                    id: Id::Global(id),
                    types: types.clone(),
                    keys,
                };
                Ok(for_each_key(outer, mir, types))
            }
            Hir::LocalGet { id, types: _ } => {
                let (local, types) = self.ctes[&id].clone();
                let mir = get_local(local, &types);
                Ok(for_each_key(outer, mir, types))
            }
            // The value reads the rows of a correlated recursion, and a binding has no keys.
            Hir::Let {
                id,
                value,
                mut body,
            } if !self.working.is_empty() && value.is_correlated() => {
                body.visit_all_mut(0, &mut |hir, depth| {
                    if matches!(hir, Hir::LocalGet { id: read, .. } if *read == id) {
                        *hir = value.clone().shifted(depth);
                    }
                    hir.set_recursion_params();
                });
                self.relation(*body, outer)
            }
            Hir::Let { id, value, body } => {
                let value = self.relation(*value, &Outer::unit())?;
                let local = self.fresh();
                self.ctes.insert(id, (local, value.types));
                let body = self.relation(*body, outer)?;
                Ok(Lowered {
                    mir: bind(local, value.mir, body.mir),
                    types: body.types,
                })
            }
            Hir::Project { input, outputs } => {
                let input = self.relation(*input, outer)?;
                let outputs = (0..arity)
                    .chain(outputs.into_iter().map(|c| c + arity))
                    .collect();
                Ok(input.project(outputs))
            }
            Hir::Map { input, scalars } => {
                let mut input = self.relation(*input, outer)?;
                let before = input.types.len();
                let mut exprs = vec![];
                for scalar in scalars {
                    exprs.push(self.scalar(scalar, &mut input, outer)?);
                }
                let helpers = input.types.len();
                let n = exprs.len();
                let mapped = input.map(exprs);
                Ok(if helpers == before {
                    mapped
                } else {
                    mapped.project((0..before).chain(helpers..helpers + n).collect())
                })
            }
            Hir::FlatMap {
                input,
                func,
                args,
                types,
            } => {
                let mut input = self.relation(*input, outer)?;
                let before = input.types.len();
                let mut exprs = vec![];
                for arg in args {
                    exprs.push(self.scalar(arg, &mut input, outer)?);
                }
                let helpers = input.types.len();
                let n = types.len();
                let mut all = input.types;
                all.extend(types.iter().cloned());
                let flat = Lowered {
                    mir: Mir::FlatMap {
                        input: Box::new(input.mir),
                        func,
                        args: exprs,
                        types,
                    },
                    types: all,
                };
                Ok(if helpers == before {
                    flat
                } else {
                    flat.project((0..before).chain(helpers..helpers + n).collect())
                })
            }
            Hir::Filter { input, predicates } => {
                let input = self.relation(*input, outer)?;
                self.filter(input, predicates, outer)
            }
            Hir::Join {
                left,
                right,
                on,
                kind,
                lateral,
            } => self.join(*left, *right, on, kind, lateral, outer),
            Hir::Reduce {
                input,
                group_key,
                aggregates,
                global,
            } => {
                let input = self.relation(*input, outer)?;
                self.reduce(input, group_key, aggregates, global, outer)
            }
            Hir::Distinct { input } => {
                let Lowered { mir, types } = self.relation(*input, outer)?;
                let keys = (0..types.len()).map(ScalarExpr::Column).collect();
                let mir = grouped(mir, keys, vec![], &types, arity);
                Ok(Lowered { mir, types })
            }
            Hir::TopK {
                input,
                group_key,
                order_key,
                limit,
                offset,
            } => {
                let input = self.relation(*input, outer)?;
                let wanted = TopKSpec {
                    group_key,
                    order_key,
                    limit,
                    offset: offset.map(|offset| *offset),
                };
                self.top_k(input, wanted, outer)
            }
            Hir::Negate { input } => {
                let input = self.relation(*input, outer)?;
                Ok(Lowered {
                    mir: negate(input.mir),
                    types: input.types,
                })
            }
            Hir::Barrier { input } if !input.outer_columns().is_empty() => {
                let Lowered { mir, types } = self.relation(*input, outer)?;
                let mir = Mir::Barrier {
                    input: Box::new(mir),
                };
                Ok(Lowered { mir, types })
            }
            // The outer keys stay outside, because computing them may fail.
            Hir::Barrier { input } => {
                let outside = std::mem::replace(&mut self.is_protected, true);
                let lowered = self.relation(*input, &Outer::unit());
                self.is_protected = outside;
                let Lowered { mir, types } = lowered?;
                Ok(for_each_key(
                    outer,
                    Mir::Barrier {
                        input: Box::new(mir),
                    },
                    types,
                ))
            }
            Hir::Threshold { input } => {
                let input = self.relation(*input, outer)?;
                Ok(Lowered {
                    mir: Mir::Threshold {
                        input: Box::new(input.mir),
                    },
                    types: input.types,
                })
            }
            Hir::Recursive {
                id,
                base,
                step,
                kind,
                types,
                params,
            } => {
                let terms = recursive::Terms {
                    id,
                    base: *base,
                    step: *step,
                    kind,
                    types,
                };
                self.recursive(terms, &params, outer)
            }
            Hir::Working { id, params, .. } => self.working(id, &params, outer),
            Hir::Union { inputs } => {
                let mut mirs = vec![];
                let mut types: Vec<ColumnType> = vec![];
                for input in inputs {
                    let lowered = self.relation(input, outer)?;
                    widen(&mut types, &lowered.types);
                    mirs.push(lowered.mir);
                }
                Ok(Lowered {
                    mir: Mir::Union { inputs: mirs },
                    types,
                })
            }
            Hir::Window {
                input,
                partition_key,
                order_key,
                functions,
            } => {
                let input = self.relation(*input, outer)?;
                Ok(window(input, partition_key, order_key, functions, arity))
            }
        }
    }

    fn filter(
        &mut self,
        mut input: Lowered,
        predicates: Vec<HirScalar>,
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        let before = input.types.len();
        let predicates = predicates.into_iter().flat_map(exists::conditions);
        let (nested, plain): (Vec<_>, Vec<_>) = predicates.partition(HirScalar::has_subquery);
        input = self.filter_by(input, plain, outer)?;
        // Each subquery is computed for the rows that those before it have kept. Semijoins come
        // first unless they can fail: one before them may be their guard.
        let tests = nested.into_iter().map(exists::as_exists);
        let (early, late): (Vec<_>, Vec<_>) =
            tests.partition(|test| matches!(test, Ok((relation, _)) if !guard::can_fail(relation)));
        for test in early.into_iter().chain(late) {
            input = match test {
                Ok((relation, negated)) => self.semijoin(input, relation, negated, outer)?,
                Err(predicate) => self.filter_by(input, vec![predicate], outer)?,
            };
        }
        if input.types.len() > before {
            input = input.project((0..before).collect());
        }
        Ok(input)
    }

    /// Keeps the rows for which all predicates hold. Columns for subqueries are appended.
    fn filter_by(
        &mut self,
        mut input: Lowered,
        predicates: Vec<HirScalar>,
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        let mut exprs = vec![];
        for predicate in predicates {
            let predicate = self.scalar(predicate, &mut input, outer)?;
            exprs.push(match outer.guard {
                Some(column) => guard::behind_guard(predicate, column),
                None => predicate,
            });
        }
        Ok(input.filter(exprs))
    }

    fn reduce(
        &mut self,
        mut input: Lowered,
        group_key: Vec<HirScalar>,
        aggregates: Vec<crate::hir::HirAggregate>,
        global: bool,
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        let arity = outer.arity();
        let mut keys: Vec<ScalarExpr> = (0..arity).map(ScalarExpr::Column).collect();
        let mut types: Vec<ColumnType> = outer.types.clone();
        for key in group_key {
            let expr = self.scalar(key, &mut input, outer)?;
            types.push(expr.typ(&input.types));
            keys.push(expr);
        }
        let mut exprs = vec![];
        let mut defaults = vec![];
        for aggregate in aggregates {
            let expr = self.scalar(aggregate.expr, &mut input, outer)?;
            // A sum shows the scales of its values, and finds the equal ones by itself.
            let keeps_scale = matches!(aggregate.func, AggregateFunc::SumDecimal { .. });
            let ty = expr.typ(&input.types).ty;
            // So do aggregates that show the case of theirs.
            let keeps_case =
                aggregate.func != AggregateFunc::Count && contains_type(&ty, &SqlType::Citext);
            let expr = if aggregate.distinct && !keeps_scale && !keeps_case {
                canonical(expr, &ty)
            } else {
                expr
            };
            defaults.push(match aggregate.func {
                AggregateFunc::Count => ScalarExpr::literal(repr::Datum::Int64(0), SqlType::Int64),
                _ => ScalarExpr::null(aggregate.ty.ty.clone()),
            });
            types.push(aggregate.ty);
            exprs.push(AggregateExpr {
                func: aggregate.func,
                expr,
                distinct: aggregate.distinct,
            });
        }
        let reduced = grouped(input.mir, keys, exprs, &types, arity);
        if !global {
            return Ok(Lowered {
                mir: reduced,
                types,
            });
        }
        // A key without input rows still has its row of defaults.
        let id = self.fresh();
        let present = project(get_local(id, &types), (0..arity).collect());
        let missing = union(vec![outer.keys.clone(), negate(present)]);
        let defaulted = if defaults.is_empty() {
            missing
        } else {
            Mir::Map {
                input: Box::new(missing),
                scalars: defaults,
            }
        };
        let body = union(vec![get_local(id, &types), defaulted]);
        Ok(Lowered {
            mir: bind(id, reduced, body),
            types,
        })
    }
}

impl Lowered {
    fn project(self, outputs: Vec<usize>) -> Lowered {
        let types = outputs.iter().map(|c| self.types[*c].clone()).collect();
        Lowered {
            mir: project(self.mir, outputs),
            types,
        }
    }

    fn map(self, scalars: Vec<ScalarExpr>) -> Lowered {
        if scalars.is_empty() {
            return self;
        }
        let mut types = self.types;
        for scalar in &scalars {
            let ty = scalar.typ(&types);
            types.push(ty);
        }
        Lowered {
            mir: Mir::Map {
                input: Box::new(self.mir),
                scalars,
            },
            types,
        }
    }

    fn filter(self, predicates: Vec<ScalarExpr>) -> Lowered {
        if predicates.is_empty() {
            return self;
        }
        Lowered {
            mir: Mir::Filter {
                input: Box::new(self.mir),
                predicates,
            },
            types: self.types,
        }
    }

    /// Each key once, in its canonical form.
    fn distinct(self) -> Lowered {
        let group_key = self
            .types
            .iter()
            .enumerate()
            .map(|(i, ty)| canonical(ScalarExpr::Column(i), &ty.ty))
            .collect();
        Lowered {
            mir: Mir::Reduce {
                input: Box::new(self.mir),
                group_key,
                aggregates: vec![],
            },
            types: self.types,
        }
    }
}

/// The groups of a query with their aggregates; `types` are those of both, the first `outer` keys
/// are the outer query's.
///
/// A group shows its keys in their canonical form, except for [`keeps_written_form`] and for `char`
/// without a length, whose canonical form has no trailing blanks. Of several such values in one
/// group the least by its bytes is shown.
fn grouped(
    input: Mir,
    keys: Vec<ScalarExpr>,
    mut aggregates: Vec<AggregateExpr>,
    types: &[ColumnType],
    outer: usize,
) -> Mir {
    let width = keys.len();
    let mut outputs: Vec<usize> = (0..width + aggregates.len()).collect();
    let mut group_key = Vec::with_capacity(keys.len());
    for (i, key) in keys.into_iter().enumerate() {
        let ty = &types[i].ty;
        if i >= outer && (keeps_written_form(ty) || *ty == SqlType::Char(None)) {
            outputs[i] = width + aggregates.len();
            aggregates.push(AggregateExpr {
                func: AggregateFunc::Min(ty.clone()),
                expr: key.clone(),
                distinct: false,
            });
        }
        group_key.push(if i < outer { key } else { canonical(key, ty) });
    }
    let reduced = Mir::Reduce {
        input: Box::new(input),
        group_key,
        aggregates,
    };
    project(reduced, outputs)
}

/// Whether the canonical form must not be shown in place of a value: the intervals '30 days' and
/// '1 mon' are equal but mean different things, and a `citext` keeps its case.
pub fn keeps_written_form(ty: &SqlType) -> bool {
    contains_type(ty, &SqlType::Interval) || contains_type(ty, &SqlType::Citext)
}

/// Whether values of `ty` are of type `part`, or have elements or fields that are.
fn contains_type(ty: &SqlType, part: &SqlType) -> bool {
    match (ty, ty.fields()) {
        (SqlType::Array(element), _) => contains_type(element, part),
        (_, Some(fields)) => fields.iter().any(|field| contains_type(field, part)),
        (_, None) => ty.same_base(part),
    }
}

/// Columns such that rows with equal values in `columns` are identical in them: the columns
/// themselves, or their canonical forms at the end of each row. `columns` are the relation's own;
/// before them are `outer` keys of the outer query.
fn by_equality(input: Lowered, columns: Vec<usize>, outer: usize) -> (Lowered, Vec<usize>) {
    let width = input.types.len();
    let mut forms = vec![];
    let mut key = vec![];
    for column in columns.into_iter().map(|c| c + outer) {
        let ty = &input.types[column].ty;
        key.push(if ty.needs_key_canonical() {
            forms.push(canonical(ScalarExpr::Column(column), ty));
            width + forms.len() - 1
        } else {
            column
        });
    }
    (input.map(forms), key)
}

/// The relation once for every key.
fn for_each_key(outer: &Outer, mir: Mir, types: Vec<ColumnType>) -> Lowered {
    if is_unit(&outer.keys) {
        return Lowered { mir, types };
    }
    let mut all = outer.types.clone();
    all.extend(types);
    Lowered {
        mir: join(vec![outer.keys.clone(), mir], vec![]),
        types: all,
    }
}

fn get_local(id: u64, types: &[ColumnType]) -> Mir {
    Mir::Get {
        id: Id::Local(id),
        types: types.to_vec(),
        keys: vec![],
    }
}

fn bind(id: u64, value: Mir, body: Mir) -> Mir {
    Mir::Let {
        id,
        value: Box::new(value),
        body: Box::new(body),
    }
}

fn project(mir: Mir, outputs: Vec<usize>) -> Mir {
    if outputs.len() == mir.arity() && outputs.iter().enumerate().all(|(i, c)| i == *c) {
        return mir;
    }
    Mir::Project {
        input: Box::new(mir),
        outputs,
    }
}

fn map(mir: Mir, scalars: Vec<ScalarExpr>) -> Mir {
    Mir::Map {
        input: Box::new(mir),
        scalars,
    }
}

fn negate(mir: Mir) -> Mir {
    Mir::Negate {
        input: Box::new(mir),
    }
}

fn union(inputs: Vec<Mir>) -> Mir {
    Mir::Union { inputs }
}

fn join(inputs: Vec<Mir>, equivalences: Vec<Vec<ScalarExpr>>) -> Mir {
    Mir::Join {
        inputs,
        equivalences,
        implementation: JoinImplementation::Unimplemented,
    }
}

/// Joins rows with a subquery that is computed for them.
fn dependent_join(
    rows: Mir,
    subquery: Mir,
    equivalences: Vec<Vec<ScalarExpr>>,
    is_scalar: bool,
) -> Mir {
    Mir::Join {
        inputs: vec![rows, subquery],
        equivalences,
        implementation: JoinImplementation::Dependent { is_scalar },
    }
}

/// The expression in the form whose bytes are equal exactly if the values are.
fn canonical(expr: ScalarExpr, ty: &SqlType) -> ScalarExpr {
    if ty.needs_key_canonical() {
        ScalarExpr::call(Func::get("key_canonical"), vec![expr], ty.clone())
    } else {
        expr
    }
}

/// A value's bytes, which tell apart what is equal and not the same (1.0 and 1.00, '1 mon' and '30
/// days'), NULL included.
fn identity(expr: ScalarExpr) -> ScalarExpr {
    ScalarExpr::call(Func::get("identity"), vec![expr], SqlType::Bytea)
}

/// An equivalence class that makes two columns equal, NULL being equal to NULL.
fn same_key(
    left: ScalarExpr,
    right: ScalarExpr,
    left_ty: &ColumnType,
    right_ty: &ColumnType,
) -> Vec<ScalarExpr> {
    let wrap = left_ty.nullable || right_ty.nullable;
    [(left, left_ty), (right, right_ty)]
        .into_iter()
        .map(|(expr, ty)| {
            let expr = canonical(expr, &ty.ty);
            if wrap {
                ScalarExpr::call(
                    Func::get("make_record"),
                    vec![expr],
                    SqlType::Record(vec![ty.ty.clone()]),
                )
            } else {
                expr
            }
        })
        .collect()
}

/// Types that hold for the values of both: nullable wherever one is, and without a modifier where
/// they differ, which decides whether equal values are identical.
fn widen(types: &mut Vec<ColumnType>, more: &[ColumnType]) {
    if types.is_empty() {
        *types = more.to_vec();
        return;
    }
    for (ty, other) in types.iter_mut().zip(more) {
        ty.nullable |= other.nullable;
        if ty.ty != other.ty {
            ty.ty = ty.ty.without_typmod();
        }
    }
}
