//! Finds the time up to which the result of a query stays the same, if no row changes.
//!
//! The time may occur only in comparisons within filters, on one side, and through functions that keep its
//! order. So within a window of time, a comparison changes at most once for each row. Each row that the query
//! reads is tested at both ends of the window, and bisection finds the first change.
//!
//! A comparison must not keep the query from reading a row for which it will change. So it is hidden from
//! the choice of spans, and the spans get a condition that holds for the whole window:
//!
//! ```text
//! at <= now()     ->     (at <= start OR at <= end) AND ((at <= start) = true)
//! ```
//!
//! The query then reads the same rows at every time up to the first change, and has the same result.

use super::expressions::{as_call, is_constant, test};
use super::origin::origin;
use plan::scalar::{EvalCtx, Unmaterializable};
use plan::{Mir, ScalarExpr};
use repr::{Datum, GlobalId, Row, RowArena, RowRef, SqlState, Timestamp};
use std::sync::atomic::{AtomicU64, Ordering};

/// A longer window has more rows that are read ahead, a shorter one more runs. It is shorter than any
/// step backwards of a clock: see [`last_monotone_time`].
const WINDOW_US: u64 = 300_000_000;

/// Functions that keep or reverse the order of each argument, whatever the others are.
const MONOTONE: &[&str] = &[
    "cast_mz_timestamp_to_timestamp",
    "cast_mz_timestamp_to_timestamptz",
    "cast_date_to_timestamp",
    "cast_date_to_timestamptz",
    "date_among_timestamps",
    "date_among_instants",
    "timestamptz_mi",
    "timestamp_mi",
    "date_mi",
    "date_pli",
    "date_mii",
    "cast_numeric_to_int4",
    "cast_numeric_to_int8",
    "cast_numeric_to_float8",
    "cast_float8_to_int8",
];
/// Functions that keep the order of a time, except when an offset changes or a month ends. Their other
/// arguments must be the same for all rows.
const CALENDAR: &[&str] = &[
    "cast_timestamptz_to_timestamp",
    "cast_timestamp_to_timestamptz",
    "cast_timestamptz_to_date",
    "cast_timestamp_to_date",
    "timestamptz_at_zone",
    "timestamp_at_zone",
    "timestamptz_trunc",
    "timestamp_trunc",
    "timestamptz_pl_interval",
    "timestamp_pl_interval",
    "date_pl_interval",
    "timestamptz_mi_interval",
    "timestamp_mi_interval",
    "date_mi_interval",
];
const EXTRACTIONS: &[&str] = &[
    "extract_timestamptz",
    "extract_timestamp",
    "timestamptz_part",
    "timestamp_part",
];

/// The comparisons of one run with the time.
pub struct TimeWindow<'a> {
    ctx: &'a EvalCtx,
    start: Timestamp,
    comparisons: Vec<Comparison>,
    /// The first time at which the result may be another.
    valid_until: AtomicU64,
}

struct Comparison {
    relation: GlobalId,
    /// Over the columns of the relation.
    expr: ScalarExpr,
    /// The same at the first and the last time of the window.
    at_ends: [ScalarExpr; 2],
}

impl<'a> TimeWindow<'a> {
    /// Whether a window finds all changes of the plan's filters over time. No other operator may read the time.
    pub fn suits(plan: &Mir) -> bool {
        comparisons_of(plan).is_some()
    }

    /// The window from `start` on, and the plan to run in it. `None` unless it [suits](Self::suits).
    pub fn open(plan: &Mir, start: Timestamp, ctx: &'a EvalCtx) -> Option<(TimeWindow<'a>, Mir)> {
        let found = comparisons_of(plan)?;
        let mut last = start + WINDOW_US;
        for (_, expr) in &found {
            expr.visit(&mut |part| last = last_monotone_time(part, start, last, ctx));
        }
        let mut window = TimeWindow {
            ctx,
            start,
            comparisons: vec![],
            valid_until: AtomicU64::new(last + 1),
        };
        for (relation, expr) in found {
            let at_ends = [start, last].map(|time| at(&expr, time, ctx));
            match relation {
                Some(relation) => window.comparisons.push(Comparison {
                    relation,
                    expr,
                    at_ends,
                }),
                None => window.find_change(&expr, &at_ends, &[]),
            }
        }
        let mut plan = plan.clone();
        plan.visit_mut_post(&mut |node| {
            if let Mir::Filter { predicates, .. } = node {
                predicates
                    .iter_mut()
                    .for_each(|e| widen(e, true, [start, last], ctx));
            }
        });
        Some((window, plan))
    }

    /// The first time at which the result may be another, once the run has ended.
    pub fn valid_until(&self) -> Timestamp {
        self.valid_until.load(Ordering::Relaxed)
    }

    /// Whether the rows of this relation have to be [noted](Self::note).
    pub(super) fn compares(&self, relation: GlobalId) -> bool {
        self.comparisons.iter().any(|of| of.relation == relation)
    }

    /// Called for each row that the query reads.
    pub(super) fn note(&self, relation: GlobalId, row: RowRef<'_>) {
        let columns = row.unpack();
        for of in self.comparisons.iter().filter(|of| of.relation == relation) {
            self.find_change(&of.expr, &of.at_ends, &columns);
        }
    }

    fn find_change(
        &self,
        expr: &ScalarExpr,
        [at_start, at_last]: &[ScalarExpr; 2],
        columns: &[Datum<'_>],
    ) {
        let first = value(at_start, columns, self.ctx);
        let is_unchanged = |time| value(&at(expr, time, self.ctx), columns, self.ctx) == first;
        if value(at_last, columns, self.ctx) != first && !is_unchanged(self.valid_until() - 1) {
            let change = last_time_with(self.start, self.valid_until() - 1, is_unchanged) + 1;
            self.valid_until.fetch_min(change, Ordering::Relaxed);
        }
    }
}

/// The last time for which `holds` is true. It is true at `low`, false at `high`, and changes once.
fn last_time_with(
    mut low: Timestamp,
    mut high: Timestamp,
    holds: impl Fn(Timestamp) -> bool,
) -> Timestamp {
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        *(if holds(middle) { &mut low } else { &mut high }) = middle;
    }
    low
}

/// Ends the window before a function of the calendar steps backwards, as local time does in autumn. It
/// then stays below its first value for the rest of the window.
fn last_monotone_time(
    e: &ScalarExpr,
    start: Timestamp,
    last: Timestamp,
    ctx: &EvalCtx,
) -> Timestamp {
    if !as_call(e).is_some_and(|(name, _)| CALENDAR.contains(&name)) || !e.contains_mz_now() {
        return last;
    }
    let shown = |time| {
        value(&at(e, time, ctx), &[], ctx).unwrap_or_else(|_| Row::pack_slice(&[Datum::Null]))
    };
    let first = shown(start);
    let is_later = |time| shown(time).column(0) >= first.column(0);
    if is_later(last) {
        last
    } else {
        last_time_with(start, last, is_later)
    }
}

fn value(e: &ScalarExpr, columns: &[Datum<'_>], ctx: &EvalCtx) -> Result<Row, SqlState> {
    let arena = RowArena::new();
    let value = plan::guarded(|| e.eval(ctx, columns, &arena));
    value
        .map(|value| Row::pack_slice(&[value]))
        .map_err(|error| error.sqlstate)
}

fn at(e: &ScalarExpr, time: Timestamp, ctx: &EvalCtx) -> ScalarExpr {
    let mut e = e.clone();
    e.fix_time(time);
    e.fold(ctx);
    e
}

/// Whether the expression moves in one direction as the time does.
fn is_clock(e: &ScalarExpr) -> bool {
    let Some((name, args)) = as_call(e) else {
        return *e == ScalarExpr::Unmaterializable(Unmaterializable::MzNow);
    };
    let is_epoch = |arg: &ScalarExpr| matches!(arg.as_literal(), Some(Datum::String(unit)) if unit.eq_ignore_ascii_case("epoch"));
    let keeps_order = MONOTONE.contains(&name)
        || CALENDAR.contains(&name) && is_constant(e)
        || EXTRACTIONS.contains(&name) && args.iter().any(is_epoch);
    keeps_order && timed_argument(args).is_some_and(is_clock)
}

/// The only argument that reads the time.
fn timed_argument(args: &[ScalarExpr]) -> Option<&ScalarExpr> {
    let mut timed = args.iter().filter(|arg| arg.contains_mz_now());
    timed.next().filter(|_| timed.next().is_none())
}

/// A comparison with a clock as inequalities, with the connective between them.
fn inequalities(e: &ScalarExpr) -> Option<(&'static str, Vec<ScalarExpr>)> {
    let (name, args) = as_call(e).filter(|(_, args)| timed_argument(args).is_some_and(is_clock))?;
    let both = |names: [&str; 2]| names.map(|name| test(name, args.to_vec())).to_vec();
    match name {
        "lt" | "le" | "gt" | "ge" => Some(("and", vec![e.clone()])),
        "eq" => Some(("and", both(["le", "ge"]))),
        "ne" => Some(("or", both(["lt", "gt"]))),
        _ => None,
    }
}

/// The inequalities of a plan, each over the columns of its relation, or without columns.
fn comparisons_of(plan: &Mir) -> Option<Vec<(Option<GlobalId>, ScalarExpr)>> {
    let (mut found, mut are_all) = (vec![], true);
    plan.visit(&mut |node| {
        let Mir::Filter { input, predicates } = node else {
            return;
        };
        let mut open = Vec::from_iter(predicates);
        while let Some(e) = open.pop() {
            let Some((_, parts)) = inequalities(e) else {
                are_all &= *e != ScalarExpr::Unmaterializable(Unmaterializable::MzNow);
                open.extend(e.children());
                continue;
            };
            for part in parts {
                let traced = match is_constant(&part) {
                    true => Some((None, part)),
                    false => origin(input, &part).map(|(relation, part)| (Some(relation), part)),
                };
                let traced = traced.filter(|(_, part)| !reads_operands(part));
                are_all &= traced.is_some();
                found.extend(traced);
            }
        }
    });
    are_all.then_some(found)
}

/// Whether the expression needs values from an enclosing one.
fn reads_operands(e: &ScalarExpr) -> bool {
    let mut found = false;
    e.visit(&mut |part| {
        found |= matches!(part, ScalarExpr::Call { func, .. } if func.is_operand())
    });
    found
}

/// Rewrites the comparisons in a predicate. `is_positive`: only AND and OR are above `e`, so false and
/// NULL are the same, and spans can follow from it.
fn widen(e: &mut ScalarExpr, is_positive: bool, [start, last]: [Timestamp; 2], ctx: &EvalCtx) {
    let Some((connective, parts)) = inequalities(e) else {
        let is_positive = is_positive && matches!(as_call(e), Some(("and" | "or", _)));
        return e
            .children_mut()
            .into_iter()
            .for_each(|child| widen(child, is_positive, [start, last], ctx));
    };
    let parts = parts.iter().map(|part| {
        let exact = test("eq", vec![at(part, start, ctx), ScalarExpr::bool(true)]);
        match is_positive {
            true => test(
                "and",
                vec![
                    test("or", vec![at(part, start, ctx), at(part, last, ctx)]),
                    exact,
                ],
            ),
            false => exact,
        }
    });
    *e = test(connective, parts.collect());
}
