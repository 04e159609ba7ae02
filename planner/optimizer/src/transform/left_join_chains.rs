//! Computes each LEFT JOIN of a chain by one join, with a row of NULLs for each missing key.
//!
//! Lowering reads the left side three times, and sends three updates for each matched row. In a
//! chain, every join has to arrange the updates of all joins before it.
//!
//! ```text
//! Union                                      Join on a.x = key
//!   Join on a.x = b.x (a, b)                   a
//!   Map NULL                          ->       Union
//!     Union                                      Map key = x (b)
//!       a                                        Map NULL
//!       Negate (Join on x (a, present))            Threshold (Distinct x (a) - present)
//! ```
//!
//! `present` holds each key once. A row of `a` that it does not match has exactly one row among the
//! missing keys, and any other row has none. NULL is always missing; where `a.x` can be NULL, the
//! join matches it with NULL.
//!
//! The rewrite applies only to joins on equalities alone, of types whose equal values are
//! identical. The new form cannot use an index on `b`, so a join stays as it is unless it is part
//! of a chain: its left side holds another such join, or it is in the left side of one.

mod snowflake;

use crate::mir_mfp::MirMfp;
use crate::transform::equivalences::{offsets, single_input};
use crate::transform::facts::equal_is_identical;
use crate::transform::join_fusion::join;
use crate::transform::scalars::null_safe;
use plan::mir::Id;
use plan::{Mir, ScalarExpr};
use planner::mir::{boxed, expr};
use repr::{ColumnType, Datum};
use std::collections::{BTreeMap, BTreeSet};

pub fn left_join_chains(mir: &mut Mir) {
    let links = links(mir);
    snowflake::nest(mir);
    mir.visit_mut_post(&mut |node| {
        if let Mir::Let { id, value, .. } = node
            && links.contains(&Id::Local(*id))
        {
            rewrite(value, |_| true);
        }
    });
    rewrite(mir, |left| links.contains(&left));
}

/// The bindings that hold a LEFT JOIN and are the left side of another.
fn links(mir: &Mir) -> BTreeSet<Id> {
    let read = left_sides(mir);
    let mut links = BTreeSet::new();
    mir.visit(&mut |node| {
        if let Mir::Let { id, value, .. } = node
            && read.contains(&Id::Local(*id))
            && !left_sides(value).is_empty()
        {
            links.insert(Id::Local(*id));
        }
    });
    links
}

/// The relations that are the left side of a LEFT JOIN.
fn left_sides(mir: &Mir) -> BTreeSet<Id> {
    let mut ids = BTreeSet::new();
    mir.visit(&mut |node| ids.extend(LeftJoin::of(node).map(|join| join.matched.read.id)));
    ids
}

/// Rewrites each LEFT JOIN whose left side is `wanted`.
fn rewrite(mir: &mut Mir, wanted: impl Fn(Id) -> bool) {
    mir.visit_mut_post(&mut |node| {
        if let Some(left_join) = LeftJoin::of(node).filter(|join| wanted(join.matched.read.id)) {
            *node = left_join.into_mir();
        }
    });
}

/// A plan that only filters and maps one relation. Expressions are over that relation's columns.
#[derive(PartialEq)]
struct Read {
    id: Id,
    predicates: BTreeSet<ScalarExpr>,
    outputs: Vec<ScalarExpr>,
}

impl Read {
    fn of(mir: &Mir) -> Option<Read> {
        let (block, Mir::Get { id, .. }) = MirMfp::extract(mir.clone()) else {
            return None;
        };
        let predicates = block.predicates.iter().map(|p| block.inlined(p));
        let outputs = (0..block.projection.len()).map(|o| block.output(o));
        Some(Read {
            id,
            predicates: predicates.collect::<Option<_>>()?,
            outputs: outputs.collect::<Option<_>>()?,
        })
    }
}

/// Columns of a join of a [`Read`] with another plan, on equalities between the two.
struct EquiJoin {
    left: Mir,
    read: Read,
    right: Mir,
    /// By the expression over the left relation: the keys over the left and the right input.
    keys: BTreeMap<ScalarExpr, (ScalarExpr, ScalarExpr)>,
    outputs: Vec<usize>,
}

impl EquiJoin {
    fn of(mir: &Mir) -> Option<EquiJoin> {
        let (block, inner) = MirMfp::extract(mir.clone());
        let Mir::Join {
            inputs,
            equivalences,
            ..
        } = inner
        else {
            return None;
        };
        let starts = offsets(&inputs);
        let [left, right] = <[Mir; 2]>::try_from(inputs).ok()?;
        let read = Read::of(&left)?;
        let (left_types, right_types) = (left.types(), right.types());
        let mut keys = BTreeMap::new();
        for class in &equivalences {
            let member = |i| class.iter().find(|e| single_input(&starts, e) == Some(i));
            let (own, mut other) = (member(0)?.clone(), member(1)?.clone());
            other.permute(&|c| c - starts[1]);
            let ty = own.typ(&left_types).ty.without_typmod();
            if class.len() != 2 || !equal_is_identical(&ty) {
                return None;
            }
            let mut of_relation = own.clone();
            expr::substitute(&mut of_relation, &|c| read.outputs[c].clone());
            if other.typ(&right_types).ty.same_base(&ty) {
                keys.insert(of_relation, (own, other));
            }
        }
        let is_plain = block.scalars.is_empty() && block.predicates.is_empty();
        (is_plain && !keys.is_empty() && keys.len() == equivalences.len()).then_some(EquiJoin {
            left,
            read,
            right,
            keys,
            outputs: block.projection,
        })
    }
}

struct LeftJoin {
    matched: EquiJoin,
    /// The join with the keys that are present.
    subtracted: EquiJoin,
}

impl LeftJoin {
    fn of(mir: &Mir) -> Option<LeftJoin> {
        let [matched, padded] = branches(mir)? else {
            return None;
        };
        let (padding, unmatched) = MirMfp::extract(padded.clone());
        let [all, Mir::Negate { input: subtracted }] = branches(&unmatched)? else {
            return None;
        };
        let (matched, subtracted) = (EquiJoin::of(matched)?, EquiJoin::of(subtracted)?);
        let all = Read::of(all)?;
        let same_rows = |read: &Read| read.id == all.id && read.predicates == all.predicates;
        let is_antijoin = same_rows(&subtracted.read)
            && (subtracted.outputs.iter().zip(&all.outputs))
                .all(|(c, output)| subtracted.read.outputs.get(*c) == Some(output));
        let is_present_key = |c: &usize| {
            let mut keys = subtracted.keys.values();
            keys.any(|(_, key)| *key == ScalarExpr::Column(*c))
        };
        let is_distinct = |key: &Vec<usize>| key.iter().all(is_present_key);
        // A column of the left side is the same in both branches; any other is padded with NULL.
        let is_padded_alike =
            |(o, c): (usize, &usize)| match (padding.output(o), matched.read.outputs.get(*c)) {
                (Some(ScalarExpr::Column(kept)), Some(own)) => all.outputs[kept] == *own,
                (Some(other), None) => other.as_literal() == Some(Datum::Null),
                _ => false,
            };
        let is_left_join = is_antijoin
            && same_rows(&matched.read)
            && matched.keys.keys().eq(subtracted.keys.keys())
            && subtracted.right.keys().iter().any(is_distinct)
            && padding.predicates.is_empty()
            && matched.outputs.iter().enumerate().all(is_padded_alike);
        is_left_join.then_some(LeftJoin {
            matched,
            subtracted,
        })
    }

    fn into_mir(self) -> Mir {
        let EquiJoin {
            left,
            right,
            keys,
            outputs,
            ..
        } = self.matched;
        let (left_keys, right_keys): (Vec<_>, Vec<_>) = keys.into_values().unzip();
        let (left_types, right_types) = (left.types(), right.types());
        let count = left_keys.len();
        let present_keys = self.subtracted.keys.into_values().map(|(_, key)| key);
        let present_arity = self.subtracted.right.arity();
        let present = Mir::Project {
            input: boxed(with_keys(self.subtracted.right, present_keys.collect())),
            outputs: (present_arity..present_arity + count).collect(),
        };
        let missing = missing_keys(left.clone(), left_keys.clone(), present);
        let rows = vec![
            with_keys(right, right_keys),
            after_nulls(missing, &right_types),
        ];
        let first_key = left_types.len() + right_types.len();
        let class = |(key, column): (ScalarExpr, usize)| {
            let ty = key.typ(&left_types);
            let class = [key, ScalarExpr::Column(column)];
            Vec::from(class.map(|e| if ty.nullable { null_safe(e, &ty.ty) } else { e }))
        };
        let classes = left_keys.into_iter().zip(first_key..).map(class).collect();
        Mir::Project {
            input: boxed(join(vec![left, Mir::Union { inputs: rows }], classes)),
            outputs,
        }
    }
}

fn branches(mir: &Mir) -> Option<&[Mir]> {
    let Mir::Union { inputs } = mir else {
        return None;
    };
    Some(inputs)
}

/// The rows in which no key is NULL, with the keys appended.
fn with_keys(rows: Mir, keys: Vec<ScalarExpr>) -> Mir {
    let not_null = keys.iter().cloned().map(expr::is_not_null).collect();
    Mir::Map {
        input: boxed(expr::filtered(rows, not_null)),
        scalars: keys,
    }
}

fn missing_keys(rows: Mir, keys: Vec<ScalarExpr>, present: Mir) -> Mir {
    let wanted = Mir::Reduce {
        input: boxed(rows),
        group_key: keys,
        aggregates: vec![],
    };
    let input = boxed(present);
    let inputs = vec![wanted, Mir::Negate { input }];
    Mir::Threshold {
        input: boxed(Mir::Union { inputs }),
    }
}

/// Puts NULLs of these types before the columns of each row.
fn after_nulls(rows: Mir, types: &[ColumnType]) -> Mir {
    let arity = rows.arity();
    let nulls = types.iter().map(|t| ScalarExpr::null(t.ty.clone()));
    Mir::Project {
        input: boxed(Mir::Map {
            input: boxed(rows),
            scalars: nulls.collect(),
        }),
        outputs: (arity..arity + types.len()).chain(0..arity).collect(),
    }
}
