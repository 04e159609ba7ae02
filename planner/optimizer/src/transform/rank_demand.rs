//! Computes ranks only as far as their readers tell them apart.
//!
//! A new first row changes the rank of every row in its partition. Most queries only compare a rank
//! with small constants. An analysis from the top of the plan finds, for each column, a *bound*
//! above which all values have the same effect. If every reader drops those rows, a filter is put on
//! the Window, where it keeps them from being computed:
//!
//! ```text
//! Let l = Window r = row_number()            Let l = Filter r <= 2 (Window r = row_number())
//!   Filter r = 1 (l)                    ->     Filter r = 1 (l)
//!   Filter r = 2 (l)                           Filter r = 2 (l)
//! ```
//!
//! Otherwise the rank becomes a count over a short frame. That equals the rank up to the bound,
//! exceeds the bound elsewhere, and depends only on nearby rows:
//!
//! ```text
//! Map r = 1                                  Map r = 1
//!   Window r = row_number()             ->     Window r = count(*) over (rows 1 preceding)
//! ```
//!
//! TopK and Window break ties by all columns, so they need exact values. The exception is a Window
//! on another one, whose input columns come first and decide all ties between different rows.

use crate::mir_mfp::select;
use crate::transform::scalars::{call, int8, parts};
use crate::transform::window::is_stacked;
use plan::mir::Id;
use plan::window::{Bound, Frame, FrameUnits, Operand};
use plan::{AggregateFunc, Mir, ScalarExpr, WindowExpr, WindowFunc};
use planner::mir::expr::filtered;
use planner::mir::visit_scalars;
use repr::{Datum, SqlType};
use std::collections::BTreeMap;

/// The longest frame that replaces a rank. A change recomputes that many rows or groups of peers.
const FRAME_MAX: i64 = 100;
/// The greatest bound on a `dense_rank`, which takes one count for each value.
const DENSE_RANK_MAX: i64 = 8;

pub fn rank_demand(mir: &mut Mir) {
    let all = vec![Demand::EXACT; mir.arity()];
    visit(mir, all, false, &mut BTreeMap::new());
}

/// How the readers of a column depend on it.
#[derive(Clone, Copy)]
struct Demand {
    /// All greater values have the same effect.
    bound: i64,
    /// Whether rows with greater values are dropped.
    drops_rest: bool,
}

impl Demand {
    const EXACT: Demand = Demand::up_to(i64::MAX);
    const UNREAD: Demand = Demand::up_to(0);

    const fn up_to(bound: i64) -> Demand {
        Demand {
            bound,
            drops_rest: false,
        }
    }

    /// The demand of two readers of the same rows, one after the other.
    fn and(self, other: Demand) -> Demand {
        match (self.drops_rest, other.drops_rest) {
            (true, true) if other.bound < self.bound => other,
            (true, _) => self,
            (false, true) => other,
            (false, false) => self.or(other),
        }
    }

    /// The demand of two independent readers.
    fn or(self, other: Demand) -> Demand {
        Demand {
            bound: self.bound.max(other.bound),
            drops_rest: self.drops_rest && other.drops_rest,
        }
    }
}

/// `locals` has the demand of the readers of each binding that were visited so far.
fn visit(
    mir: &mut Mir,
    mut demand: Vec<Demand>,
    is_under_filter: bool,
    locals: &mut BTreeMap<u64, Vec<Demand>>,
) {
    if let Mir::Reduce { input, .. } = mir {
        demand = vec![Demand::UNREAD; input.arity()];
    }
    visit_scalars(mir, &mut |e| note_reads(e, &mut demand));
    match mir {
        Mir::Constant { .. }
        | Mir::Get {
            id: Id::Global(_), ..
        } => {}
        Mir::Get {
            id: Id::Local(id), ..
        } => {
            let known = locals.entry(*id).or_insert_with(|| demand.clone());
            known
                .iter_mut()
                .zip(demand)
                .for_each(|(known, own)| *known = known.or(own));
        }
        Mir::Let { id, value, body } => {
            visit(body, demand, false, locals);
            if let Some(demand) = locals.remove(id) {
                visit(value, demand, false, locals);
            }
        }
        Mir::Project { input, outputs } => {
            let mut below = vec![Demand::UNREAD; input.arity()];
            outputs
                .iter()
                .zip(demand)
                .for_each(|(c, own)| below[*c] = below[*c].and(own));
            visit(input, below, false, locals);
        }
        Mir::Filter { input, predicates } => {
            let bounds = Vec::from_iter(predicates.iter().filter_map(upper_bound));
            for &(c, bound) in &bounds {
                demand[c] = demand[c].and(Demand {
                    bound,
                    drops_rest: true,
                });
            }
            let is_plain =
                |p: &ScalarExpr| p.children().iter().all(|operand| parts(operand).is_none());
            let is_limited = predicates
                .iter()
                .any(|p| upper_bound(p).is_some() && is_plain(p));
            visit(input, demand, is_limited, locals);
        }
        Mir::Map { .. }
        | Mir::FlatMap { .. }
        | Mir::Negate { .. }
        | Mir::Union { .. }
        | Mir::Reduce { .. } => {
            for input in mir.children_mut() {
                visit(input, demand[..input.arity()].to_vec(), false, locals);
            }
        }
        Mir::Join { inputs, .. } => {
            for input in inputs {
                visit(
                    input,
                    demand.drain(..input.arity()).collect(),
                    false,
                    locals,
                );
            }
        }
        Mir::TopK { .. }
        | Mir::Threshold { .. }
        | Mir::ArrangeBy { .. }
        | Mir::Barrier { .. }
        | Mir::Recursive { .. } => {
            for input in mir.children_mut() {
                visit(input, vec![Demand::EXACT; input.arity()], false, locals);
            }
        }
        Mir::Window { .. } => {
            let arity = mir.children()[0].arity();
            let passes = is_stacked(mir);
            let below = demand[..arity].iter().map(|own| {
                if passes {
                    Demand::up_to(own.bound)
                } else {
                    Demand::EXACT
                }
            });
            visit(mir.children_mut()[0], below.collect(), false, locals);
            limit_ranks(mir, &demand[arity..], is_under_filter);
        }
    }
}

fn note_reads(e: &ScalarExpr, demand: &mut [Demand]) {
    match (compared(e), e) {
        (Some((_, c, value)), _) => demand[c] = demand[c].and(Demand::up_to(value)),
        (None, ScalarExpr::Column(c)) => demand[*c] = demand[*c].and(Demand::EXACT),
        (None, _) => e.children().into_iter().for_each(|e| note_reads(e, demand)),
    }
}

/// The operator, column and constant of a comparison of integers, solved for the column.
fn compared(e: &ScalarExpr) -> Option<(&'static str, usize, i64)> {
    let (op @ ("eq" | "ne" | "lt" | "le" | "gt" | "ge"), [column, value]) = parts(e)? else {
        return None;
    };
    let (mut column, mut value) = (column, integer(value)?);
    // A partition has so few rows that none of these overflows for a rank.
    let small = |e| integer(e).filter(|n| n.unsigned_abs() < 1 << 20);
    while let Some(call) = parts(column) {
        (column, value) = match call {
            ("cast_int8_to_int4" | "cast_int4_to_int8", [inner]) => (inner, value),
            ("int4mi" | "int8mi", [inner, n]) => (inner, value.checked_add(small(n)?)?),
            ("int4pl" | "int8pl", [inner, n]) => (inner, value.checked_sub(small(n)?)?),
            _ => return None,
        };
    }
    Some((op, column.as_column()?, value.max(0)))
}

fn integer(e: &ScalarExpr) -> Option<i64> {
    match e.as_literal()? {
        Datum::Int32(n) => Some(n.into()),
        Datum::Int64(n) => Some(n),
        _ => None,
    }
}

/// A column, and a value above which the predicate keeps no row.
fn upper_bound(predicate: &ScalarExpr) -> Option<(usize, i64)> {
    if let Some(("or", arms)) = parts(predicate) {
        let bounds: Vec<_> = arms.iter().map(upper_bound).collect::<Option<_>>()?;
        let greatest = *bounds.iter().max()?;
        return bounds
            .iter()
            .all(|(c, _)| *c == greatest.0)
            .then_some(greatest);
    }
    let ("eq" | "lt" | "le", column, bound) = compared(predicate)? else {
        return None;
    };
    Some((column, bound))
}

/// Adapts the ranks of a Window to the demand on its functions.
fn limit_ranks(window: &mut Mir, demand: &[Demand], is_under_filter: bool) {
    let Mir::Window {
        input, functions, ..
    } = window
    else {
        return;
    };
    let arity = input.arity();
    let is_rank = |i: &usize| {
        matches!(
            functions[*i].func,
            WindowFunc::RowNumber | WindowFunc::Rank | WindowFunc::DenseRank
        )
    };
    let ranks = Vec::from_iter((0..functions.len()).filter(is_rank));
    if let Some(&i) = ranks.iter().find(|i| demand[**i].drops_rest) {
        if !is_under_filter {
            let operands = vec![ScalarExpr::Column(arity + i), int8(demand[i].bound)];
            *window = filtered(window.take(), vec![call("le", operands, SqlType::Bool)]);
        }
        return;
    }
    let mut columns = Vec::from_iter((0..arity + functions.len()).map(ScalarExpr::Column));
    for i in ranks {
        let (func, bound) = (functions[i].func.clone(), demand[i].bound);
        let mut count = |units, from, to| {
            functions.push(count_over(units, from, to));
            ScalarExpr::Column(arity + functions.len() - 1)
        };
        let plus = |a, b| call("int8pl", vec![a, b], SqlType::Int64);
        // The rank itself is no longer read, so `column_demand` removes it.
        columns[arity + i] = match (func, bound) {
            (WindowFunc::RowNumber, 1..=FRAME_MAX) => count(FrameUnits::Rows, bound, 0),
            (WindowFunc::Rank, 1..=FRAME_MAX) => plus(count(FrameUnits::Groups, bound, 1), int8(1)),
            (WindowFunc::DenseRank, 1..=DENSE_RANK_MAX) => {
                let groups = (1..=bound).map(|back| count(FrameUnits::Groups, back, back));
                groups
                    .map(|rows| call("least", vec![rows, int8(1)], SqlType::Int64))
                    .fold(int8(1), plus)
            }
            _ => continue,
        };
    }
    *window = select(window.take(), columns);
}

/// `count(*)` over the frame between two distances before the current row.
fn count_over(units: FrameUnits, from: i64, to: i64) -> WindowExpr {
    let before = |distance| match distance {
        0 => Bound::CurrentRow,
        _ => Bound::Preceding(Operand::constant(Datum::Int64(distance), SqlType::Int64)),
    };
    WindowExpr {
        func: WindowFunc::Aggregate(AggregateFunc::Count),
        args: vec![Operand::constant(Datum::TRUE, SqlType::Bool)],
        frame: Frame {
            units,
            start: before(from),
            end: before(to),
            ..Frame::default()
        },
    }
}
