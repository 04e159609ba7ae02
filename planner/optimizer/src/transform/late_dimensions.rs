//! Joins the small dimensions of a star after its rows are aggregated.
//!
//! ```text
//! Reduce by s.name, p.kind: sum(o.amount)      Reduce by s.name, kind: sum(total)
//!   Join (o, s, p)                        ->     Join
//!                                                  Reduce by o.store, p.kind: total = sum(o.amount)
//!                                                    Join (o, p)
//!                                                  s
//! ```
//!
//! Renaming a store then changes one row for each kind. Eager aggregation alone would group `o` by
//! store and product. Only one dimension can come last, and the smallest gains most, because each
//! of its rows has the most partners. So this rewrite needs the sizes of the tables.
//!
//! A *dimension* is an input that the Reduce reads and that is joined by its unique key, together
//! with the inputs behind it. The join is cut there, and the rest is the source of an eager
//! aggregation. A dimension with a filter also stays below, where it keeps rows out of the joins.
//!
//! If the group key includes the unique key of a small input, its other columns split no groups.
//! They are looked up after the Reduce, which works for any aggregate.

use crate::mir_mfp::{MirMfp, below_block, select};
use crate::transform::eager_aggregation::{Split, aggregate_early};
use crate::transform::equivalences::offsets;
use crate::transform::facts::{equal_is_identical, is_negated};
use crate::transform::fuse::fuse;
use crate::transform::inline_lets::{bind, get_local, unique_locals, unused_local};
use crate::transform::join_cut::{InputSet, SplitJoin, UnsplitJoin};
use crate::transform::join_fusion::{join, join_fusion};
use crate::transform::scalars::null_safe;
use crate::transform::{Maintenance, rewrite_outside_recursions};
use plan::mir::{Id, JoinImplementation};
use plan::{AggregateExpr, KnownFunc, Mir, ScalarExpr};
use planner::mir::{boxed, expr};

/// A row of a dimension must have this many partners on average to be worth another Reduce.
const PARTNERS_MIN: u64 = 32;
/// Dimensions with up to this many combinations of rows share one Reduce.
const COMBINATIONS_MAX: u64 = 256;
/// Reduces that are added below one Reduce.
const LEVELS_MAX: usize = 2;

pub fn late_dimensions(mir: &mut Mir, maintenance: &Maintenance<'_>) {
    let (local, mut is_changed) = (unused_local(mir), false);
    rewrite_outside_recursions(mir, &mut |node| {
        let star = Star::of(node, maintenance)?;
        let new = star
            .with_late_lookup()
            .or_else(|| star.with_late_join(local, 1))?;
        is_changed = true;
        Some(new)
    });
    if is_changed {
        unique_locals(mir, &mut 0);
    }
}

/// A Reduce over a join, with at most a Filter between them.
struct Star<'a> {
    input: &'a Mir,
    group_key: &'a [ScalarExpr],
    aggregates: &'a [AggregateExpr],
    join: UnsplitJoin<'a>,
    inputs: &'a [Mir],
    /// The largest input, and its rows.
    fact: (usize, u64),
    /// The inputs with few rows, smallest first.
    small: Vec<(usize, u64)>,
    maintenance: &'a Maintenance<'a>,
}

impl<'a> Star<'a> {
    fn of(node: &'a Mir, maintenance: &'a Maintenance<'a>) -> Option<Star<'a>> {
        let Mir::Reduce {
            input,
            group_key,
            aggregates,
        } = node
        else {
            return None;
        };
        let joined = if let Mir::Filter { input, .. } = &**input {
            input
        } else {
            input
        };
        let Mir::Join { inputs, .. } = &**joined else {
            return None;
        };
        // Eager aggregation does as well for two inputs.
        let can_split = aggregates.iter().all(|a| Split::of(a).is_some());
        if inputs.len() == 2 && can_split || inputs.iter().any(is_negated) {
            return None;
        }
        let sizes = inputs.iter().enumerate().filter_map(|(i, input)| {
            let Mir::Get {
                id: Id::Global(id), ..
            } = below_block(input)
            else {
                return None;
            };
            Some(((maintenance.rows)(*id).max(1), *id, i))
        });
        let mut sizes = Vec::from_iter(sizes);
        sizes.sort_unstable();
        let (most, _, fact) = sizes.pop()?;
        sizes.retain(|(rows, ..)| *rows <= most / PARTNERS_MIN);
        Some(Star {
            input,
            group_key,
            aggregates,
            join: UnsplitJoin::of(joined)?,
            inputs,
            fact: (fact, most),
            small: sizes.into_iter().map(|(rows, _, i)| (i, rows)).collect(),
            maintenance,
        })
    }

    /// The Reduce without the keys that follow from the unique key of a small input, joined to that.
    fn with_late_lookup(&self) -> Option<Mir> {
        let (i, _) = *self
            .small
            .iter()
            .find(|(i, _)| self.join.read_by(self.group_key) & 1 << i != 0)?;
        let (start, types) = (offsets(self.inputs)[i], self.input.types());
        let width = self.group_key.len() + self.aggregates.len();
        let position = |c: &usize| {
            self.group_key
                .iter()
                .position(|key| key.as_column() == Some(start + c))
        };
        let unique = self.inputs[i].keys();
        let unique: Vec<usize> = unique
            .iter()
            .find_map(|key| key.iter().map(position).collect())?;
        let mut group_key = self.group_key.to_vec();
        let mut outputs = Vec::from_iter((0..width).map(ScalarExpr::Column));
        let mut classes = vec![];
        for (k, key) in self.group_key.iter().enumerate() {
            if self.join.read_by([key]) != 1 << i {
                continue;
            }
            let (mut late, ty) = (key.clone(), key.typ(&types));
            late.permute(&|c| c - start + width);
            if unique.contains(&k) {
                let member = |e| if ty.nullable { null_safe(e, &ty.ty) } else { e };
                classes.push([ScalarExpr::Column(k), late].map(member).into());
            } else if equal_is_identical(&ty.ty)
                || expr::as_call(key, KnownFunc::KeyCanonical).is_some()
            {
                (group_key[k], outputs[k]) = (ScalarExpr::null(ty.ty), late);
            }
        }
        if group_key == self.group_key {
            return None;
        }
        let reduce = Mir::Reduce {
            input: boxed(self.input.clone()),
            group_key,
            aggregates: self.aggregates.to_vec(),
        };
        Some(select(
            join(vec![reduce, self.inputs[i].clone()], classes),
            outputs,
        ))
    }

    /// The Reduce over the join of the smallest dimensions with partial results of the rest.
    fn with_late_join(&self, local: u64, level: usize) -> Option<Mir> {
        let mut cut = self.cut_at_dimensions(level)?;
        let mut rest = cut.sides[0].clone();
        let mut is_filtered = false;
        cut.sides[1].visit(&mut |node| is_filtered |= matches!(node, Mir::Filter { .. }));
        if is_filtered && matches!(below_block(&rest), Mir::Join { .. }) {
            rest = cut.clone().into_semijoin();
        }
        cut.sides[0] = get_local(local, &rest);
        let input = cut.into_mir(JoinImplementation::Unimplemented);
        let [mut partial, total] =
            aggregate_early(local, local + 1, &input, self.group_key, self.aggregates)?;
        join_fusion(&mut rest);
        *partial.children_mut()[0] = rest;
        let partial = fuse(partial);
        let next =
            Star::of(&partial, self.maintenance).filter(|_| level < LEVELS_MAX && !is_filtered);
        let next = next.and_then(|star| star.with_late_join(local, level + 1));
        Some(bind(vec![(local + 1, next.unwrap_or(partial))], total))
    }

    /// The join with the smallest dimensions on its right side.
    fn cut_at_dimensions(&self, level: usize) -> Option<SplitJoin> {
        let (fact, fact_rows) = self.fact;
        let read = self.join.read_by(
            self.group_key
                .iter()
                .chain(self.aggregates.iter().map(|a| &a.expr)),
        );
        let (block, _) = MirMfp::extract(self.input.clone());
        // It would see the rows that a dimension drops.
        if block.predicates.iter().any(expr::can_error) {
            return None;
        }
        let cut_at = |late| {
            self.join
                .cut(&block, late)
                .filter(|cut| cut.block.predicates.is_empty())
        };
        let mut chosen: Vec<(InputSet, u64)> = vec![];
        for &(i, rows) in &self.small {
            let dimension = self.join.side_of(1 << i, 1 << fact)?;
            let is_known = chosen.iter().any(|(inputs, _)| inputs & 1 << i != 0);
            // A further Reduce must have few groups, too.
            let is_large = level > 1 && rows > fact_rows / rows;
            if dimension & read == 0
                || is_known
                || is_large
                || !cut_at(dimension).is_some_and(|cut| cut.has_unique_key(1))
            {
                continue;
            }
            let mut more = chosen.clone();
            more.retain(|(inputs, _)| inputs & dimension == 0);
            more.push((dimension, rows));
            let combinations = more.iter().fold(1, |n, (_, rows)| rows.saturating_mul(n));
            if chosen.is_empty() || combinations <= COMBINATIONS_MAX {
                chosen = more;
            }
        }
        cut_at(
            chosen
                .iter()
                .map(|(inputs, _)| *inputs)
                .reduce(|a, b| a | b)?,
        )
    }
}
