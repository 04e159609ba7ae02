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
//! A comparison of seconds since 1970 first becomes one of timestamps (`epoch`).
//!
//! Any other condition (OR, `<>`, CASE, intervals of months) may be true in several periods. For
//! each row, the *boundaries* are the times at which one of its comparisons may change. They divide
//! time into disjoint periods, and the row is present in those at whose start the condition holds:
//!
//! ```text
//! Filter mz_now() < a OR mz_now() >= b   ->   Filter start < a OR start >= b,
//!                                                    mz_now() >= start, mz_now() < end
//!                                               FlatMap (start, end) in periods(a, b)
//! ```
//!
//! Columns, keys and arguments of aggregates are treated alike. The row is present in all periods,
//! and the expression is evaluated for the start of the current one.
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
mod epoch;
mod periods;
#[cfg(test)]
mod tests;

use crate::mir_mfp::select;
use crate::transform::Zone;
use crate::transform::column_demand::column_demand;
use crate::transform::equivalences::{offsets, single_input};
use crate::transform::join_fusion::join;
use columns::Columns;
use comparison::Comparison;
use periods::{BoundarySearch, RowErrors};
use plan::scalar::Unmaterializable;
use plan::{Mir, ScalarExpr};
use planner::mir::expr::{self, filtered};
use planner::mir::level::not_yet;
use planner::mir::{boxed, visit_scalars_mut};
use repr::{Feature, Level, SqlError, SqlState, SqlType};
use std::mem::take;

const MZ_NOW: ScalarExpr = ScalarExpr::Unmaterializable(Unmaterializable::MzNow);

/// Rewrites all expressions that read the time. Bounds on `mz_now()` itself stay as they are.
///
/// # Errors
/// 0A000 if the times at which an expression changes cannot be computed from the row.
pub fn temporal_filters(mir: &mut Mir, zone: Zone, level: Level) -> Result<(), SqlError> {
    let mut rewrite = Rewrite {
        zone,
        level,
        has_periods: false,
    };
    rewrite.visit(mir)?;
    if rewrite.has_periods {
        // Rows wait in memory for their later periods, so they should be narrow.
        *mir = column_demand(mir.take());
    }
    Ok(())
}

/// Whether the value depends on the time other than through conditions.
pub fn is_continuous(e: &ScalarExpr) -> bool {
    let is_condition = matches!(
        e,
        ScalarExpr::Call {
            ty: SqlType::Bool,
            ..
        }
    );
    *e == MZ_NOW || !is_condition && e.children().into_iter().any(is_continuous)
}

struct Rewrite {
    zone: Zone,
    level: Level,
    /// Whether any rows are copied for their periods.
    has_periods: bool,
}

impl Rewrite {
    fn visit(&mut self, mir: &mut Mir) -> Result<(), SqlError> {
        mir.children_mut()
            .into_iter()
            .try_for_each(|child| self.visit(child))?;
        let (mut reads_time, mut fits) = (false, true);
        visit_scalars_mut(mir, &mut |e| {
            if e.contains_mz_now() {
                reads_time = true;
                // Parts of the expression are taken out of it.
                fits &= e.copy_operands();
                if fits && self.level.has(Feature::EpochComparisons) {
                    epoch::compare_timestamps(e, self.zone);
                }
            }
        });
        if !fits {
            return Err(SqlError::too_complex());
        }
        if !reads_time {
            return Ok(());
        }
        match mir {
            Mir::Filter { input, predicates } => {
                *mir = self.filter(input.take(), take(predicates))?
            }
            Mir::Map { input, scalars } => *mir = self.map(input.take(), take(scalars))?,
            Mir::Reduce {
                input,
                group_key,
                aggregates,
            } => {
                let all = group_key
                    .iter_mut()
                    .chain(aggregates.iter_mut().map(|a| &mut a.expr));
                self.by_periods(input, all.collect())?;
            }
            Mir::FlatMap { input, args, .. } => {
                let start = self.by_periods(input, args.iter_mut().collect())?;
                *mir = without_column(mir.take(), start);
            }
            Mir::Join {
                inputs,
                equivalences,
                ..
            } => *mir = self.join(take(inputs), take(equivalences))?,
            _ => return Err(unsupported()),
        }
        Ok(())
    }

    fn filter(&mut self, input: Mir, predicates: Vec<ScalarExpr>) -> Result<Mir, SqlError> {
        let is_done = |p: &ScalarExpr| {
            !p.contains_mz_now() || Comparison::of(p, self.zone).is_some_and(|c| c.is_bound())
        };
        if predicates.iter().all(is_done) {
            return Ok(filtered(input, predicates));
        }
        let mut conjuncts = vec![];
        for predicate in predicates {
            expr::conjuncts(predicate, &mut conjuncts);
        }
        let (mut timed, others): (Vec<_>, Vec<_>) =
            conjuncts.into_iter().partition(ScalarExpr::contains_mz_now);
        let mut input = filtered(input, others);
        let arity = input.arity();
        let solved = |p| Comparison::of(p, self.zone).filter(Comparison::holds_in_one_period);
        let rows = if let Some(comparisons) = timed.iter().map(solved).collect::<Option<Vec<_>>>() {
            in_one_period(input, &comparisons)
        } else if timed.iter().any(may_fail_at_times) {
            self.by_periods(&mut input, timed.iter_mut().collect())?;
            filtered(input, timed)
        } else {
            let mut search = BoundarySearch::new(&input, self.zone, self.level, RowErrors::Raise);
            timed.iter().try_for_each(|p| search.visit(p))?;
            self.has_periods = true;
            search.into_periods(input, timed)
        };
        Ok(Mir::Project {
            input: boxed(rows),
            outputs: (0..arity).collect(),
        })
    }

    /// The boundaries of a scalar can be computed only after the scalars that it reads.
    fn map(&mut self, mut input: Mir, mut scalars: Vec<ScalarExpr>) -> Result<Mir, SqlError> {
        while !scalars.is_empty() {
            let arity = input.arity();
            let is_ready = |e: &&ScalarExpr| e.support().iter().all(|c| *c < arity);
            let mut ready =
                Vec::from_iter(scalars.drain(..scalars.iter().take_while(is_ready).count()));
            if ready.iter().any(ScalarExpr::contains_mz_now) {
                self.by_periods(&mut input, ready.iter_mut().collect())?;
            }
            input = select(
                input,
                (0..arity).map(ScalarExpr::Column).chain(ready).collect(),
            );
        }
        Ok(input)
    }

    /// A key of one input is computed by periods of that input. Other equalities become a filter.
    fn join(
        &mut self,
        mut inputs: Vec<Mir>,
        mut classes: Vec<Vec<ScalarExpr>>,
    ) -> Result<Mir, SqlError> {
        let types = Vec::from_iter(inputs.iter().flat_map(Mir::types));
        let mut outputs = Vec::from_iter(0..types.len());
        let (starts, mut predicates) = (offsets(&inputs), vec![]);
        for class in &mut classes {
            let is_no_key =
                |e: &mut ScalarExpr| e.contains_mz_now() && single_input(&starts, e).is_none();
            let others = Vec::from_iter(class.extract_if(.., is_no_key));
            let equal = |e: &ScalarExpr| {
                expr::eq(
                    class.first().unwrap_or(&others[0]).clone(),
                    e.clone(),
                    &e.typ(&types).ty,
                )
            };
            predicates.extend(others.iter().map(equal));
        }
        classes.retain(|class| !class.is_empty());
        for i in 0..inputs.len() {
            let starts = offsets(&inputs);
            let is_timed =
                |e: &&mut ScalarExpr| e.contains_mz_now() && single_input(&starts, e) == Some(i);
            let (mut timed, others): (Vec<_>, Vec<_>) =
                classes.iter_mut().flatten().partition(is_timed);
            if timed.is_empty() {
                continue;
            }
            timed.iter_mut().for_each(|e| e.permute(&|c| c - starts[i]));
            let added = starts[i]
                + self.by_periods(&mut inputs[i], timed.iter_mut().map(|e| &mut **e).collect())?;
            timed
                .into_iter()
                .for_each(|e| e.permute(&|c| c + starts[i]));
            let moved = |c: usize| c + usize::from(c >= added);
            others.into_iter().for_each(|e| e.permute(&moved));
            outputs.iter_mut().for_each(|c| *c = moved(*c));
        }
        let input = boxed(join(inputs, classes));
        self.filter(Mir::Project { input, outputs }, predicates)
    }

    /// Appends a column with the start of the current period, and makes the expressions read it in
    /// place of the time. Returns that column.
    fn by_periods(
        &mut self,
        input: &mut Mir,
        exprs: Vec<&mut ScalarExpr>,
    ) -> Result<usize, SqlError> {
        let arity = input.arity();
        let mut search = BoundarySearch::new(input, self.zone, self.level, RowErrors::Ignore);
        for e in exprs {
            search.visit(e)?;
            replace_time(e, &ScalarExpr::Column(arity));
        }
        check_level(self.level)?;
        // Lowering fuses nothing across a Union. So the expressions are evaluated after the
        // temporal filter, and an error lasts only as long as its period.
        *input = Mir::Union {
            inputs: vec![search.into_periods(input.take(), vec![])],
        };
        self.has_periods = true;
        Ok(arity)
    }
}

/// Whether a CASE chooses by the time whether to evaluate something that can fail.
fn may_fail_at_times(e: &ScalarExpr) -> bool {
    matches!(e, ScalarExpr::If { cond, then, els } if cond.contains_mz_now() && (expr::can_error(then) || expr::can_error(els)))
        || e.children().into_iter().any(may_fail_at_times)
}

fn without_column(mir: Mir, column: usize) -> Mir {
    Mir::Project {
        outputs: (0..mir.arity()).filter(|c| *c != column).collect(),
        input: boxed(mir),
    }
}

/// The rows while all comparisons hold, with further columns.
fn in_one_period(input: Mir, comparisons: &[Comparison]) -> Mir {
    let mut columns = Columns::after(input.arity());
    let bounds = comparisons.iter().flat_map(|c| c.bounds(&mut columns));
    let bounds = bounds.collect();
    filtered(columns.onto(input), bounds)
}

fn replace_time(e: &mut ScalarExpr, time: &ScalarExpr) {
    e.visit_mut_post(&mut |e| {
        if *e == MZ_NOW {
            e.clone_from(time);
        }
    });
}

fn check_level(level: Level) -> Result<(), SqlError> {
    if !level.has(Feature::TemporalExpressions) {
        return Err(not_yet("this use of the current time in a maintained view"));
    }
    Ok(())
}

fn unsupported() -> SqlError {
    SqlError::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        "cannot maintain this use of the current time",
    )
    .with_hint(
        "Compare an expression of the row with now(), current_date or mz_now(), to which \
         intervals may be added and date_trunc or extract(epoch) applied, as in: \
         ts > now() - interval '1 day'.",
    )
}
