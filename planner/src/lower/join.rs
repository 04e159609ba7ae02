//! Lowers inner, outer and lateral joins to inner joins.
//!
//! An outer join is the inner join plus the unmatched rows of each preserved side, padded with
//! NULLs:
//!
//! ```text
//! a LEFT JOIN b ON a.x = b.x
//!
//! Union
//!   Join on a.x = b.x (a, b)
//!   Map NULL for each column of b
//!     Union
//!       a
//!       Negate (Project the columns of a (Join on x (a, Distinct (Project x (b)))))
//! ```
//!
//! The subtracted join has a distinct second input, so it removes each matched row exactly as often
//! as it occurs. If the condition is more than equalities between the sides, the matched rows are
//! taken from the inner join's result instead.
//!
//! An ON predicate over the NULL-padded side alone filters that side first. One over a preserved
//! side must not: rows that fail it still appear, unmatched.
//!
//! The right side of a lateral join is a subquery whose outer keys come from the left side. Such a
//! join must be INNER or LEFT.

use super::nulls::fold_nulls;
use super::scalar::column;
use super::{
    Lower, Lowered, Outer, bind, canonical, dependent_join, get_local, identity, join, map, negate,
    project, same_key, union,
};
use crate::hir::{ColumnRef, Hir, HirScalar, JoinKind};
use plan::{KnownFunc, Mir, ScalarExpr};
use repr::{ColumnType, SqlError, SqlState};

impl Lower {
    pub(super) fn join(
        &mut self,
        left: Hir,
        right: Hir,
        mut on: Vec<HirScalar>,
        kind: JoinKind,
        lateral: bool,
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        on.iter_mut().for_each(fold_nulls);
        if lateral {
            return self.lateral_join(left, right, on, kind, outer);
        }
        let left = self.relation(left, outer)?;
        self.join_right(left, right, on, kind, outer)
    }

    /// `left` is lowered already: the outer keys, then its own columns.
    fn join_right(
        &mut self,
        left: Lowered,
        right: Hir,
        on: Vec<HirScalar>,
        kind: JoinKind,
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        // Unmatched right rows appear once per outer key, so RIGHT and FULL joins need the keys
        // even on an uncorrelated right side.
        let shared = if right.is_correlated() || matches!(kind, JoinKind::Right | JoinKind::Full) {
            // The right side is computed for each key too.
            outer.arity()
        } else {
            0
        };
        let unit = Outer::unit();
        let right = self.relation(right, if shared > 0 { outer } else { &unit })?;
        let on: Vec<HirScalar> = on.into_iter().flat_map(HirScalar::into_conjuncts).collect();
        match kind {
            JoinKind::Inner => self.inner(left, right, on, shared, outer),
            JoinKind::Left => {
                let left_own = left.types.len() - outer.arity();
                let (own, on) = split_one_sided(on, left_own, false);
                let right = filter_side(right, own, shared);
                let (own, on) = split_subqueries(on, left_own, false, outer);
                let right = self.filter(right, own, if shared > 0 { outer } else { &unit })?;
                self.outer_join(left, right, on, kind, shared, outer)
            }
            JoinKind::Right => {
                let left_own = left.types.len() - outer.arity();
                let (own, on) = split_one_sided(on, left_own, true);
                let left = filter_side(left, own, outer.arity());
                let (own, on) = split_subqueries(on, left_own, true, outer);
                let left = self.filter(left, own, outer)?;
                self.outer_join(left, right, on, kind, shared, outer)
            }
            JoinKind::Full => self.outer_join(left, right, on, kind, shared, outer),
        }
    }

    /// Columns: outer keys, left's own, right's own.
    fn inner(
        &mut self,
        left: Lowered,
        right: Lowered,
        on: Vec<HirScalar>,
        shared: usize,
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        let crossed = cross(left, right, shared);
        self.filter(crossed, on, outer)
    }

    fn outer_join(
        &mut self,
        left: Lowered,
        right: Lowered,
        on: Vec<HirScalar>,
        kind: JoinKind,
        shared: usize,
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        let arity = outer.arity();
        let (left_id, right_id) = (self.fresh(), self.fresh());
        let (left_types, right_types) = (left.types.clone(), right.types.clone());
        let get_left = || Lowered {
            mir: get_local(left_id, &left_types),
            types: left_types.clone(),
        };
        let get_right = || Lowered {
            mir: get_local(right_id, &right_types),
            types: right_types.clone(),
        };
        let matched = self.inner(get_left(), get_right(), on.clone(), shared, outer)?;
        let matched_id = self.fresh();
        let matched_types = matched.types.clone();
        let mut types = matched_types.clone();
        let (left_arity, right_own) = (left_types.len(), right_types.len() - shared);
        let mut branches = vec![get_local(matched_id, &matched_types)];
        if matches!(kind, JoinKind::Left | JoinKind::Full) {
            let keys = equated_columns(&on, left_arity - arity, false);
            let rest = match keys {
                Some(keys) => self.unmatched_by_key(get_left(), get_right(), keys, (arity, shared)),
                None => {
                    let columns: Vec<usize> = (0..left_arity).collect();
                    self.unmatched(get_left(), matched_id, &matched_types, &columns)
                }
            };
            let nulls: Vec<ScalarExpr> = right_types[shared..]
                .iter()
                .map(|t| ScalarExpr::null(t.ty.clone()))
                .collect();
            branches.push(rest.map(nulls).mir);
            types[left_arity..]
                .iter_mut()
                .for_each(|t| t.nullable = true);
        }
        if matches!(kind, JoinKind::Right | JoinKind::Full) {
            let keys = equated_columns(&on, left_arity - arity, true);
            let rest = match keys {
                Some(keys) => self.unmatched_by_key(get_right(), get_left(), keys, (shared, arity)),
                None => {
                    let columns: Vec<usize> = (0..shared)
                        .chain(left_arity..left_arity + right_own)
                        .collect();
                    self.unmatched(get_right(), matched_id, &matched_types, &columns)
                }
            };
            let own_left = left_arity - arity;
            let nulls: Vec<ScalarExpr> = left_types[arity..]
                .iter()
                .map(|t| ScalarExpr::null(t.ty.clone()))
                .collect();
            let n = shared + right_own;
            // outer keys, right's own, NULLs -> outer keys, NULLs, right's own
            let outputs = (0..shared)
                .chain(n..n + own_left)
                .chain(shared..n)
                .collect();
            branches.push(rest.map(nulls).project(outputs).mir);
            types[arity..left_arity]
                .iter_mut()
                .for_each(|t| t.nullable = true);
        }
        let body = bind(matched_id, matched.mir, union(branches));
        let mir = bind(left_id, left.mir, bind(right_id, right.mir, body));
        Ok(Lowered { mir, types })
    }

    /// The rows of `kept` whose key does not occur in `other`; `keys` are pairs of expressions over
    /// own columns of the two.
    fn unmatched_by_key(
        &mut self,
        kept: Lowered,
        other: Lowered,
        keys: Vec<(ScalarExpr, ScalarExpr)>,
        (kept_outer, other_outer): (usize, usize),
    ) -> Lowered {
        let shared = kept_outer.min(other_outer);
        let other_arity = other.types.len();
        let kept_arity = kept.types.len();
        let mut key_exprs = vec![];
        let mut kept_keys = vec![];
        for (mine, theirs) in keys {
            let (mut mine, mut theirs) = (mine, theirs);
            mine.permute(&|c| c + kept_outer);
            theirs.permute(&|c| c + other_outer);
            let (my_ty, their_ty) = (mine.typ(&kept.types).ty, theirs.typ(&other.types).ty);
            kept_keys.push(canonical(mine, &my_ty));
            key_exprs.push(canonical(theirs, &their_ty));
        }
        let n = key_exprs.len();
        let outer_types: Vec<ColumnType> = other.types[..shared].to_vec();
        let present = other
            .map(key_exprs)
            .project((0..shared).chain(other_arity..other_arity + n).collect())
            .distinct();
        let mut equivalences: Vec<Vec<ScalarExpr>> = outer_types
            .iter()
            .enumerate()
            .map(|(i, ty)| {
                let right = ScalarExpr::Column(kept_arity + i);
                same_key(ScalarExpr::Column(i), right, ty, ty)
            })
            .collect();
        for (i, key) in kept_keys.into_iter().enumerate() {
            equivalences.push(vec![key, ScalarExpr::Column(kept_arity + shared + i)]);
        }
        let columns: Vec<usize> = (0..kept_arity).collect();
        let matched = project(
            join(vec![kept.mir.clone(), present.mir], equivalences),
            columns,
        );
        Lowered {
            mir: union(vec![kept.mir, negate(matched)]),
            types: kept.types,
        }
    }

    /// The rows of `kept` that do not occur in `columns` of the join's result.
    fn unmatched(
        &mut self,
        kept: Lowered,
        matched_id: u64,
        matched_types: &[ColumnType],
        columns: &[usize],
    ) -> Lowered {
        let arity = kept.types.len();
        let matched = Lowered {
            mir: get_local(matched_id, matched_types),
            types: matched_types.to_vec(),
        };
        // Exact rows, not canonical ones: a row that was joined is found again as it is.
        let exact: Vec<ScalarExpr> = kept.types.iter().enumerate().map(exact).collect();
        let present = Mir::Reduce {
            input: Box::new(project(matched.mir, columns.to_vec())),
            group_key: exact.clone(),
            aggregates: vec![],
        };
        let equivalences = exact.into_iter().enumerate();
        let equivalences = equivalences
            .map(|(i, left)| {
                let ty = left.typ(&kept.types);
                same_key(left, ScalarExpr::Column(arity + i), &ty, &ty)
            })
            .collect();
        let matched = project(
            join(vec![kept.mir.clone(), present], equivalences),
            (0..arity).collect(),
        );
        Lowered {
            mir: union(vec![kept.mir, negate(matched)]),
            types: kept.types,
        }
    }

    /// The right side is computed for the distinct rows of the left side's columns that it reads.
    fn lateral_join(
        &mut self,
        left: Hir,
        right: Hir,
        on: Vec<HirScalar>,
        kind: JoinKind,
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        let reads_left = right.outer_columns().iter().any(|c| c.level == 1);
        // A condition without a relation stands for a branch of a routine.
        let is_guarded = matches!(&left, Hir::Filter { input, .. } if input.is_unit())
            && super::guard::can_fail(&right);
        let mut left = self.relation(left, outer)?;
        if !reads_left && !is_guarded {
            let mut right = right;
            right.map_outer_columns(&mut |c| ColumnRef {
                level: c.level - 1,
                index: c.index,
            });
            return self.join_right(left, right, on, kind, outer);
        }
        if matches!(kind, JoinKind::Right | JoinKind::Full) {
            return Err(SqlError::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                "the combining JOIN type must be INNER or LEFT for a LATERAL reference",
            ));
        }
        // A table function over each row needs no join.
        if let (
            JoinKind::Inner,
            Hir::FlatMap {
                input,
                func,
                args,
                types,
            },
        ) = (kind, &right)
            && input.is_unit()
            && args.iter().all(|a| !a.has_subquery())
        {
            let mut exprs = vec![];
            for mut arg in args.clone() {
                arg.map_columns(&mut |c| ColumnRef {
                    level: c.level - 1,
                    index: c.index,
                });
                exprs.push(self.scalar(arg, &mut left, outer)?);
            }
            let mut all = left.types;
            all.extend(types.iter().cloned());
            let mir = Mir::FlatMap {
                input: Box::new(left.mir),
                func: func.clone(),
                args: exprs,
                types: types.clone(),
            };
            return self.filter(Lowered { mir, types: all }, on, outer);
        }
        let arity = left.types.len();
        // For LEFT JOIN the condition decides which keys have no row, so it is a part of the right
        // side.
        let keeps_left = kind == JoinKind::Left;
        let (right, on) = if keeps_left {
            (
                right.filter(inside_right(on, arity - outer.arity())),
                vec![],
            )
        } else {
            (right, on)
        };
        let is_single = right.at_most_one_row();
        let guard = is_guarded.then(|| ScalarExpr::bool(true));
        let correlation = self.correlate(&right, &mut left, outer, guard);
        let mut right = self.relation(right, &correlation.outer)?;
        if keeps_left {
            right = self.with_missing_keys(right, &correlation.outer, is_single);
        }
        let (n, width) = (correlation.columns.len(), left.types.len());
        let equivalences = correlation.equivalences(width);
        let outputs = (0..arity).chain(width + n..width + right.types.len());
        let pairs = dependent_join(left.mir, right.mir, equivalences, keeps_left && is_single);
        let mut types = left.types;
        types.truncate(arity);
        types.extend(right.types[n..].iter().cloned());
        let mir = project(pairs, outputs.collect());
        let Lowered { mir, types } = self.filter(Lowered { mir, types }, on, outer)?;
        let mir = correlation.close(mir);
        Ok(Lowered { mir, types })
    }

    /// Adds a row of NULLs for each key that has no row. With `is_single` no key has more than one.
    fn with_missing_keys(&mut self, rows: Lowered, keys: &Outer, is_single: bool) -> Lowered {
        let Lowered { mir, mut types } = rows;
        let id = self.fresh();
        let found = Lowered {
            mir: get_local(id, &types),
            types: types.clone(),
        };
        let all = found.mir.clone();
        let mut present = found.project((0..keys.arity()).collect());
        if !is_single {
            present = present.distinct();
        }
        let own = &mut types[keys.arity()..];
        own.iter_mut().for_each(|ty| ty.nullable = true);
        let nulls = own.iter().map(|ty| ScalarExpr::null(ty.ty.clone()));
        let missing = union(vec![keys.keys.clone(), negate(present.mir)]);
        let mir = bind(id, mir, union(vec![all, map(missing, nulls.collect())]));
        Lowered { mir, types }
    }
}

/// The condition of a lateral join as its right side would say it. The left side has `left_own`
/// columns.
pub(crate) fn inside_right(mut on: Vec<HirScalar>, left_own: usize) -> Vec<HirScalar> {
    for predicate in &mut on {
        predicate.map_columns(&mut |ColumnRef { level, index }| match level {
            0 if index >= left_own => ColumnRef {
                level,
                index: index - left_own,
            },
            _ => ColumnRef {
                level: level + 1,
                index,
            },
        });
    }
    on
}

/// A column such that equal values are identical.
fn exact((column, ty): (usize, &ColumnType)) -> ScalarExpr {
    if ty.ty.needs_key_canonical() {
        identity(ScalarExpr::Column(column))
    } else {
        ScalarExpr::Column(column)
    }
}

/// All pairs of rows, of equal outer keys where the right side has them (`shared` of them).
fn cross(left: Lowered, right: Lowered, shared: usize) -> Lowered {
    let left_arity = left.types.len();
    let right_arity = right.types.len();
    let equivalences = (0..shared)
        .map(|i| {
            let ty = &left.types[i];
            let right = ScalarExpr::Column(left_arity + i);
            same_key(ScalarExpr::Column(i), right, ty, ty)
        })
        .collect();
    let mut types = left.types;
    types.extend(right.types[shared..].iter().cloned());
    let mir = if super::is_unit(&left.mir) {
        right.mir
    } else if super::is_unit(&right.mir) {
        left.mir
    } else {
        let joined = join(vec![left.mir, right.mir], equivalences);
        let outputs = (0..left_arity)
            .chain(left_arity + shared..left_arity + right_arity)
            .collect();
        project(joined, outputs)
    };
    Lowered { mir, types }
}

/// Takes out the predicates over one side alone, as expressions over that side's own columns.
/// Predicates on the side that is filled with NULLs can be applied to it before the join.
fn split_one_sided(
    on: Vec<HirScalar>,
    left_own: usize,
    take_left: bool,
) -> (Vec<ScalarExpr>, Vec<HirScalar>) {
    let (mut own, mut rest) = (vec![], vec![]);
    for predicate in on {
        match side(&predicate, left_own) {
            Some((is_left, expr)) if is_left == take_left => own.push(expr),
            Some(_) | None => rest.push(predicate),
        }
    }
    (own, rest)
}

/// As [`split_one_sided`], for predicates with subqueries. These then also see the rows without a partner, so they
/// must not fail for single rows. The side may be lowered without the outer keys, and so without their guard.
fn split_subqueries(
    on: Vec<HirScalar>,
    left_own: usize,
    take_left: bool,
    outer: &Outer,
) -> (Vec<HirScalar>, Vec<HirScalar>) {
    let is_own = |predicate: &HirScalar| {
        let (mut reads_side, mut reads_other) = (false, false);
        predicate.visit_columns(
            &mut |c| match c.level == 0 && (c.index < left_own) == take_left {
                true => reads_side = true,
                false => reads_other = true,
            },
        );
        reads_side
            && !reads_other
            && outer.guard.is_none()
            && predicate.has_subquery()
            && !predicate.is_drawn()
            && !super::guard::can_fail_for_some_rows(predicate)
    };
    let (mut own, rest): (Vec<_>, Vec<_>) = on.into_iter().partition(is_own);
    let first = if take_left { 0 } else { left_own };
    for predicate in &mut own {
        predicate.map_columns(&mut |c| ColumnRef {
            index: c.index - first,
            ..c
        });
    }
    (own, rest)
}

fn filter_side(side: Lowered, predicates: Vec<ScalarExpr>, outer_arity: usize) -> Lowered {
    let shifted = predicates
        .into_iter()
        .map(|mut p| {
            p.permute(&|c| c + outer_arity);
            p
        })
        .collect();
    side.filter(shifted)
}

/// If the condition consists only of equalities between the two sides: the pairs (kept side, other
/// side), each over the own columns of its side. `right_kept`: the kept side is the right one.
fn equated_columns(
    on: &[HirScalar],
    left_own: usize,
    right_kept: bool,
) -> Option<Vec<(ScalarExpr, ScalarExpr)>> {
    let mut pairs = vec![];
    for predicate in on {
        let HirScalar::Call { func, args, .. } = predicate else {
            return None;
        };
        if !func.is(KnownFunc::Eq) {
            return None;
        }
        let (a, b) = (side(&args[0], left_own)?, side(&args[1], left_own)?);
        let (left, right) = match (a, b) {
            ((true, a), (false, b)) => (a, b),
            ((false, a), (true, b)) => (b, a),
            _ => return None,
        };
        pairs.push(if right_kept {
            (right, left)
        } else {
            (left, right)
        });
    }
    if pairs.is_empty() { None } else { Some(pairs) }
}

/// An expression over one side only, as (is left, expression over that side's own columns).
fn side(scalar: &HirScalar, left_own: usize) -> Option<(bool, ScalarExpr)> {
    if scalar.has_subquery() {
        return None;
    }
    let (mut left, mut right, mut outside) = (false, false, false);
    scalar.visit_columns(&mut |c| match c.level {
        0 if c.index < left_own => left = true,
        0 => right = true,
        _ => outside = true,
    });
    if outside || left == right {
        return None;
    }
    let mut scalar = scalar.clone();
    if right {
        scalar.map_columns(&mut |c| ColumnRef {
            level: c.level,
            index: c.index - left_own,
        });
    }
    Some((left, plain(&scalar)?))
}

/// A scalar without subqueries as an expression.
pub(super) fn plain(scalar: &HirScalar) -> Option<ScalarExpr> {
    Some(match scalar {
        HirScalar::Column(c) => ScalarExpr::Column(column(*c, &Outer::unit())),
        HirScalar::Literal(value, ty) => ScalarExpr::Literal(value.clone(), ty.clone()),
        HirScalar::Param(n, ty) => ScalarExpr::Param(*n, ty.clone()),
        HirScalar::Unmaterializable(value) => ScalarExpr::Unmaterializable(value.clone()),
        HirScalar::Call { func, args, ty } => ScalarExpr::call(
            *func,
            args.iter().map(plain).collect::<Option<_>>()?,
            ty.clone(),
        ),
        HirScalar::If { cond, then, els } => ScalarExpr::If {
            cond: Box::new(plain(cond)?),
            then: Box::new(plain(then)?),
            els: Box::new(plain(els)?),
        },
        HirScalar::Exists(_)
        | HirScalar::Subquery(..)
        | HirScalar::Aggregate(_)
        | HirScalar::Grouping(_)
        | HirScalar::TableFunc { .. }
        | HirScalar::Window(_) => return None,
    })
}
