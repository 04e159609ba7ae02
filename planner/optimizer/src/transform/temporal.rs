//! Temporal filters: rewrites conditions on the logical time into the one form that a dataflow
//! maintains, a conjunction of `mz_now() <op> expression of the row`.
//!
//! In a maintained view `now()` is `mz_now()::timestamptz`, so this also covers `now()`,
//! `current_date` and the like. A comparison with a monotone function of the time is solved for the
//! time (`clock`):
//!
//! ```text
//! Filter ts > now() - '1 day'        ->     Filter mz_now() < ts + '1 day'
//! ```
//!
//! Any other condition (OR, `<>`, CASE, intervals of months) may be true in several periods. For
//! each row, the *boundaries* are the times at which one of its comparisons may change. They divide
//! time into disjoint periods, and the row is present in those at whose start the condition holds:
//!
//! ```text
//! Filter mz_now() < a OR mz_now() >= b   ->   Filter start < a OR start >= b,
//!                                                    mz_now() >= start, mz_now() < end
//!                                               Map end = the next boundary after start
//!                                                 FlatMap start in distinct (0, a, b)
//! ```
//!
//! # Why it is right
//!
//! The time occurs only in comparisons, and none of them changes within a period, so the condition
//! does not either. A boundary too many only splits a period. Each time is in exactly one period,
//! so no row is duplicated.
//!
//! # Where it must not be applied
//!
//! * Before the logical rewrites: they would lose the keys of the filtered relation.
//! * To a query at one time, which evaluates its conditions as they are.
//! * Below feature level 2: older nodes could not plan the view again.

mod clock;
mod columns;
mod comparison;
mod saturating;
#[cfg(test)]
mod tests;

use crate::transform::Zone;
use clock::{HORIZON, mz_timestamp};
use columns::{Columns, call, compare, when};
use comparison::Comparison;
use plan::scalar::Unmaterializable;
use plan::{Mir, ScalarExpr, TableFunc};
use planner::mir::boxed;
use planner::mir::expr::{self, filtered};
use repr::{SqlError, SqlState, SqlType, Timestamp};

/// Boundaries of one filter (54001 beyond). The work for a row is quadratic in their number.
const BOUNDARIES_MAX: usize = 256;

const MZ_NOW: ScalarExpr = ScalarExpr::Unmaterializable(Unmaterializable::MzNow);

/// Rewrites all filters that read the time. Bounds on `mz_now()` itself stay as they are.
///
/// # Errors
/// 0A000 if the times at which a condition changes cannot be computed from the row.
pub fn temporal_filters(mir: &mut Mir, zone: Zone) -> Result<(), SqlError> {
    for child in mir.children_mut() {
        temporal_filters(child, zone)?;
    }
    let Mir::Filter { input, predicates } = mir else {
        return Ok(());
    };
    let is_done = |p: &ScalarExpr| {
        !p.contains_mz_now() || Comparison::of(p, zone).is_some_and(|c| c.is_bound())
    };
    if predicates.iter().all(is_done) {
        return Ok(());
    }
    let (mut timed, others): (Vec<_>, Vec<_>) = std::mem::take(predicates)
        .into_iter()
        .partition(ScalarExpr::contains_mz_now);
    // Parts of the conditions are taken out of them.
    if !timed.iter_mut().all(ScalarExpr::copy_operands) {
        return Err(SqlError::too_complex());
    }
    let input = filtered(input.take(), others);
    let outputs = (0..input.arity()).collect();
    let solved = |p| Comparison::of(p, zone).filter(Comparison::holds_in_one_period);
    let comparisons: Option<Vec<_>> = timed.iter().map(solved).collect();
    let input = boxed(match comparisons {
        Some(comparisons) => in_one_period(input, &comparisons),
        None => in_several_periods(input, timed, zone)?,
    });
    *mir = Mir::Project { input, outputs };
    Ok(())
}

/// The rows while all comparisons hold, with further columns.
fn in_one_period(input: Mir, comparisons: &[Comparison]) -> Mir {
    let mut columns = Columns::after(input.arity());
    let bounds = comparisons.iter().flat_map(|c| c.bounds(&mut columns));
    let bounds = bounds.collect();
    filtered(columns.onto(input), bounds)
}

/// The rows while all conditions hold, with further columns.
fn in_several_periods(
    input: Mir,
    mut conditions: Vec<ScalarExpr>,
    zone: Zone,
) -> Result<Mir, SqlError> {
    let arity = input.arity();
    let mut search = BoundarySearch {
        zone,
        columns: Columns::after(arity),
        found: vec![],
    };
    conditions.iter().try_for_each(|c| search.visit(c))?;
    let input = Mir::Project {
        input: boxed(search.columns.onto(input)),
        outputs: (0..arity).chain(search.found.iter().copied()).collect(),
    };
    let width = arity + search.found.len();
    let boundaries = || (arity..width).map(ScalarExpr::Column);
    let [starts, start, number] = [0, 1, 2].map(|c| ScalarExpr::Column(width + c));

    let elements = std::iter::once(mz_timestamp(0)).chain(boundaries());
    let array = SqlType::MzTimestamp.array_of();
    let periods = Mir::FlatMap {
        input: boxed(Mir::Map {
            input: boxed(input),
            scalars: vec![call("make_array", elements, array)],
        }),
        func: TableFunc::ExpandArray {
            element: SqlType::MzTimestamp,
        },
        args: vec![starts.clone()],
        types: vec![
            SqlType::MzTimestamp.nullable(true),
            SqlType::Int32.nullable(false),
        ],
    };

    let never = || mz_timestamp(Timestamp::MAX);
    let later = boundaries().map(|b| when(compare("gt", b.clone(), start.clone()), b, never()));
    let end = call("least", later.chain([never()]), SqlType::MzTimestamp);
    // Of equal boundaries, only the first starts a period.
    let first = call("array_position", [starts, start.clone()], SqlType::Int32);
    for condition in &mut conditions {
        condition.visit_mut_post(&mut |e| {
            if *e == MZ_NOW {
                *e = start.clone();
            }
        });
    }
    let mut predicates = vec![
        compare("lt", start.clone(), mz_timestamp(HORIZON)),
        compare("eq", first, number),
    ];
    predicates.extend(conditions);
    predicates.extend([compare("ge", MZ_NOW, start), compare("lt", MZ_NOW, end)]);
    Ok(filtered(periods, predicates))
}

/// Collects the boundaries of conditions.
struct BoundarySearch {
    zone: Zone,
    columns: Columns,
    /// The columns with the boundaries: mz_timestamp, NULL where the row has none.
    found: Vec<usize>,
}

impl BoundarySearch {
    fn visit(&mut self, e: &ScalarExpr) -> Result<(), SqlError> {
        if !e.contains_mz_now() {
            return Ok(());
        }
        if let Some(comparison) = Comparison::of(e, self.zone) {
            for boundary in comparison.boundaries(&mut self.columns) {
                let column = self.columns.add(boundary, SqlType::MzTimestamp);
                self.found.push(column);
            }
            if self.found.len() > BOUNDARIES_MAX {
                let detail = "A condition has too many comparisons with the current time.";
                return Err(SqlError::too_complex().with_detail(detail));
            }
            return Ok(());
        }
        if let Some(cases) = comparison::by_cases(e) {
            return self.visit(&cases);
        }
        let not = |test: &str, e: ScalarExpr| call(test, [e], SqlType::Bool);
        match e {
            ScalarExpr::If { cond, then, els } if !cond.contains_mz_now() => {
                self.visit_where((**cond).clone(), [&**then])?;
                self.visit_where(not("is_not_true", (**cond).clone()), [&**els])
            }
            // The branches would be evaluated also for times at which CASE does not choose them.
            ScalarExpr::If { then, els, .. } if expr::can_error(then) || expr::can_error(els) => {
                Err(unsupported())
            }
            ScalarExpr::Call { func, args, .. } if expr::is_and(*func) || expr::is_or(*func) => {
                let others = args.iter().filter(|a| !a.contains_mz_now());
                let others = others.cloned().collect();
                let undecided = if expr::is_and(*func) {
                    not("is_not_false", expr::and(others))
                } else {
                    not("is_not_true", expr::or(others))
                };
                self.visit_where(undecided, args)
            }
            ScalarExpr::If { .. } | ScalarExpr::Call { .. } => {
                e.children().into_iter().try_for_each(|e| self.visit(e))
            }
            ScalarExpr::Unmaterializable(_)
            | ScalarExpr::Column(_)
            | ScalarExpr::Literal(..)
            | ScalarExpr::Param(..) => Err(unsupported()),
        }
    }

    /// Visits parts that matter only for rows that satisfy the guard. For other rows they might
    /// fail, as in `kind <> 'due' OR value::date > current_date`.
    fn visit_where<'a>(
        &mut self,
        guard: ScalarExpr,
        parts: impl IntoIterator<Item = &'a ScalarExpr>,
    ) -> Result<(), SqlError> {
        let outer = self.columns.restrict(guard);
        let visited = parts.into_iter().try_for_each(|e| self.visit(e));
        self.columns.restore(outer);
        visited
    }
}

fn unsupported() -> SqlError {
    SqlError::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        "cannot maintain this condition on the current time",
    )
    .with_hint(
        "Compare an expression of the row with now(), current_date or mz_now(), to which \
         intervals may be added and date_trunc applied, as in: ts > now() - interval '1 day'.",
    )
}
