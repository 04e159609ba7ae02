//! Turns an *as-of join*, which keeps only the nearest earlier or later rows, into a range join.
//!
//! Each right row is given the range of left values for which it is the nearest: from its own
//! value up to that of the next row.
//!
//! ```text
//! TopK by a.id, order by b.ts desc, limit 1     Filter b.ts <= a.ts, next IS NULL OR a.ts < next
//!   Filter b.ts <= a.ts                    ->     Join on a.k = b.k
//!     Join on a.k = b.k (a, b)                      a
//!                                                   Window by k, order by ts desc: next = lag(ts)
//!                                                     b
//! ```
//!
//! # Why it is right
//!
//! The window sorts the right rows of a key as the TopK sorts the partners of any one left row,
//! ties included. The partners are a suffix of that order. So a partner is among the first `n`
//! exactly if the row `n` places before it is none, or does not exist. All partners of a left row
//! are in one group, so the others cannot be among the first `n` of their group. The TopK stays,
//! unless each group has one left row.
//!
//! If the TopK breaks ties by values that read both sides or can fail, the window cannot sort by
//! them. It then counts groups of peers instead of rows, and the TopK chooses among the peers.
//!
//! A `max` or `min` of the compared value needs only the first row, too. So does EXISTS. `max_by` and
//! `(array_agg(..))[n]` choose among the first groups of peers.
//!
//! The comparison may be of a function of the sorted value, such as `b.ts + '1 s'`. The partners are
//! still a suffix if that function never decreases. Rows for which it fails are in partitions of
//! their own and have no `next`, so the join raises their errors as before.
//!
//! # Where it must not be applied
//!
//! With any other condition between the sides, which might drop the nearest row and keep a farther
//! one. A bound on the far end, as in `b.ts > a.ts - 10`, cannot do that. It does not pay if the left
//! side would be a cross product, or if a left row has at most one partner anyway.

mod first_rows;
mod monotone;

use crate::mir_mfp::MirMfp;
use crate::transform::comparisons::{CANDIDATES_MAX, Inequality, inequalities, normalized};
use crate::transform::facts::is_negated;
use crate::transform::join_cut::{SplitJoin, UnsplitJoin, components};
use crate::transform::scalars::{call, error_of, or_null, place, unwidened};
use crate::transform::{Zone, rewrite_outside_recursions};
use first_rows::{FirstRows, order_by};
use monotone::{follows_order, rises_with};
use plan::mir::{ColumnOrder, JoinImplementation};
use plan::window::{Bound, Frame, FrameUnits, Operand};
use plan::{Mir, ScalarExpr, WindowExpr, WindowFunc};
use planner::mir::{boxed, expr};
use repr::{Datum, SqlType};

pub fn asof_joins(mir: &mut Mir, zone: Zone) {
    // The loop of a recursion has neither windows nor range joins.
    rewrite_outside_recursions(mir, &mut |node| {
        let (narrowed, is_result) = narrowed_input(node, zone)?;
        if is_result {
            return Some(narrowed);
        }
        let mut node = node.clone();
        *node.children_mut()[0] = narrowed;
        Some(node)
    });
}

/// The input of a TopK or a Reduce without the pairs that it does not need, and whether that is the
/// node's output.
fn narrowed_input(node: &Mir, zone: Zone) -> Option<(Mir, bool)> {
    let (Mir::TopK { input, .. } | Mir::Reduce { input, .. }) = node else {
        return None;
    };
    let inner = filtered_join(input)?;
    let join = UnsplitJoin::of(inner).filter(|_| !inner.children().into_iter().any(is_negated))?;
    let block = normalized(MirMfp::extract((**input).clone()).0, &inner.types());
    let grouped = join.read_by(&FirstRows::of(node, &block)?.group);
    // One group costs no more than one left row.
    if grouped == 0 {
        return None;
    }
    let inequalities = inequalities(&block.predicates, &inner.types());
    let inequalities = inequalities.iter().take(CANDIDATES_MAX);
    let mut operands =
        inequalities.flat_map(|i| [0, 1].map(|n| (&i.operands[n], &i.operands[1 - n])));
    operands.find_map(|(left, right)| {
        let left = join.side_of(grouped | join.read_by([left]), join.read_by([right]))?;
        let cut = join.cut(&block, join.all() & !left)?;
        if components(left, &join.edges()) > 1 || cut.has_unique_key(1) {
            return None;
        }
        nearest_pairs(FirstRows::of(node, &cut.block)?, cut, zone)
    })
}

/// The node below a chain of Maps, Filters and Projects, if there is a Filter.
fn filtered_join(mut mir: &Mir) -> Option<&Mir> {
    let mut is_filtered = false;
    while let Mir::Map { input, .. } | Mir::Filter { input, .. } | Mir::Project { input, .. } = mir
    {
        is_filtered |= matches!(mir, Mir::Filter { .. });
        mir = input;
    }
    is_filtered.then_some(mir)
}

fn nearest_pairs(mut first: FirstRows, mut cut: SplitJoin, zone: Zone) -> Option<(Mir, bool)> {
    let (left_arity, types) = (cut.sides[0].arity(), cut.types());
    let is_left = |e: &ScalarExpr| e.support().iter().all(|c| *c < left_arity);
    // Expressions over the left side are the same for all partners of a left row.
    first.order.retain(|(e, _)| !is_left(e));
    first.ties.retain(|e| !is_left(e));
    let (near, right) = near_bound(&first, &cut, zone)?;
    let (value, desc) = (&near.operands[right], right == 0);
    // A function may make different values equal, so the window cannot sort by its result.
    let sorted = first.order.first().map(|(sorted, _)| sorted);
    let sorted = sorted
        .filter(|sorted| unwidened(sorted) != unwidened(value) && rises_with(value, sorted, zone));
    let sorted = sorted.unwrap_or(value).clone();

    let is_sortable = |e: &ScalarExpr| {
        (!expr::can_error(e) || e == value || *e == sorted)
            && !e.contains_mz_now()
            && e.support().iter().all(|c| *c >= left_arity)
    };
    let mut sorted_by = first.order.iter().map(|(e, _)| e).chain(&first.ties);
    // An aggregate has its own rule for equal values such as 1.0 and 1.00.
    let has_unknown_ties = first.needs_peers
        || first.ties.is_empty()
            && !first.order.is_empty()
            && value.typ(&types).ty.needs_key_canonical();
    let counts_rows = sorted_by.all(is_sortable) && !has_unknown_ties;
    if !counts_rows {
        first.order.clear();
        first.ties.clear();
    }
    let is_result = first.is_result && counts_rows && cut.is_unique(0, &first.group);
    cut.sides[1] = with_next(&cut, &first, value, (&sorted, desc), counts_rows);

    // The inequality does not hold for `next`.
    let next = ScalarExpr::Column(types.len());
    let mut operands = vec![next.clone(), next.clone()];
    operands[right] = near.operands[1 - right].clone();
    let beyond = call(
        if near.is_strict { "le" } else { "lt" },
        operands,
        SqlType::Bool,
    );
    let is_last = call("is_null", vec![next], SqlType::Bool);
    let mut nearest = MirMfp::identity(types.len() + 1);
    nearest.filter(vec![expr::or(vec![is_last, beyond])]);
    nearest.project(&(0..types.len()).collect::<Vec<_>>());
    cut.block = nearest.then(cut.block);
    Some((cut.into_mir(JoinImplementation::Unimplemented), is_result))
}

/// The inequality that the first rows are nearest to, and which operand is the right side's. `None`
/// unless all other predicates bound the same value from the other end.
fn near_bound(first: &FirstRows, cut: &SplitJoin, zone: Zone) -> Option<(Inequality, usize)> {
    let mut bounds = vec![];
    for inequality in inequalities(&cut.block.predicates, &cut.types()) {
        let right = 1 - inequality.left_operand(cut.sides[0].arity())?;
        bounds.extend(inequality.is_closed().then_some((inequality, right)));
    }
    if bounds.len() != cut.block.predicates.len() {
        return None;
    }
    let Some((_, term)) = first.order.first() else {
        return bounds
            .pop()
            .filter(|_| bounds.is_empty() && first.ties.is_empty());
    };
    let bounds_sorted = |(bound, right): &(Inequality, usize)| {
        follows_order(&bound.operands[*right], &first.order, &cut.types(), zone)
    };
    let are_all_bounds = bounds.iter().all(bounds_sorted);
    bounds.retain(|(_, right)| (*right == 0) == term.desc);
    bounds.pop().filter(|_| bounds.is_empty() && are_all_bounds)
}

/// The right side with one more column: the value that is `count` places nearer the front.
fn with_next(
    cut: &SplitJoin,
    first: &FirstRows,
    value: &ScalarExpr,
    (sorted, desc): (&ScalarExpr, bool),
    counts_rows: bool,
) -> Mir {
    let (left_arity, types) = (cut.sides[0].arity(), cut.sides[1].types());
    let localized = |e: &ScalarExpr| {
        let mut e = e.clone();
        e.permute(&|c| c - left_arity);
        e
    };
    let mut columns: Vec<ScalarExpr> = vec![];
    let mut place = |e: ScalarExpr| {
        let ty = e.typ(&types).ty;
        place(&mut columns, or_null(e, ty))
    };
    // A window breaks ties by the whole row, so these come first.
    for tie in &first.ties {
        place(localized(tie));
    }
    let mut outputs: Vec<usize> = (0..types.len())
        .map(|c| place(ScalarExpr::Column(c)))
        .collect();
    let partition_key = cut.keys.iter().map(|[_, key]| {
        let ty = key.typ(&types).ty.without_typmod();
        place(if ty.needs_key_canonical() {
            call("key_canonical", vec![key.clone()], ty)
        } else {
            key.clone()
        })
    });
    let mut partition_key = Vec::from_iter(partition_key);
    let mut has_partners = expr::is_not_null(localized(value));
    if expr::can_error(value) {
        partition_key.push(place(error_of(localized(value))));
        has_partners = call(
            "is_not_false",
            vec![or_null(has_partners, SqlType::Bool)],
            SqlType::Bool,
        );
    }
    let value_column = place(localized(value));
    let sorted_column = place(localized(sorted));
    let later_terms = first.order.iter().skip(1).map(|(e, term)| ColumnOrder {
        column: place(localized(e)),
        ..*term
    });
    let order_key = std::iter::once(order_by(sorted_column, desc))
        .chain(later_terms)
        .collect();
    outputs.push(columns.len());

    let mut below = MirMfp::identity(types.len());
    below.filter(vec![has_partners]);
    let mapped: Vec<usize> = (types.len()..types.len() + columns.len()).collect();
    below.map(columns);
    below.project(&mapped);
    let window = Mir::Window {
        input: boxed(below.into_mir(cut.sides[1].clone())),
        partition_key,
        order_key,
        functions: vec![earlier_value(value_column, first.count, counts_rows)],
    };
    Mir::Project {
        input: boxed(window),
        outputs,
    }
}

/// The column's value `count` rows, or else groups of peers, before the current one.
fn earlier_value(column: usize, count: u16, counts_rows: bool) -> WindowExpr {
    let value = Operand::Column(column);
    if counts_rows {
        let rows = Operand::constant(Datum::Int32(count.into()), SqlType::Int32);
        return WindowExpr {
            func: WindowFunc::Lag,
            args: vec![value, rows],
            frame: Frame::default(),
        };
    }
    let group = Bound::Preceding(Operand::constant(
        Datum::Int64(count.into()),
        SqlType::Int64,
    ));
    WindowExpr {
        func: WindowFunc::FirstValue,
        args: vec![value],
        frame: Frame {
            units: FrameUnits::Groups,
            start: group.clone(),
            end: group,
            ..Frame::default()
        },
    }
}
