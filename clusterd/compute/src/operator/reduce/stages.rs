//! A reduction with `min`, `max` or DISTINCT, as stages of which none loads a whole group.
//!
//! ```text
//! rows --+--> distinct values --+
//!        +----------------------+--> sums --+
//!        +----------------------------------+--> extremes --> output
//! ```
//!
//! Stages without aggregates are left out. The sums get rows of two kinds, in each of which the arguments
//! of the other kind are NULL, and so are ignored.

use super::distinct::distinct_values;
use super::extremes::{EXTREMES_MAX, is_extreme, with_extremes};
use super::sets::keeps_all_values;
use super::{adds_up, compose, local, sum_locally, total};
use crate::data::types::*;
use crate::trace::footprint::Footprint;
use plan::lir::ReducePlan;
use plan::{AggregateExpr, Mfp, ScalarExpr};
use repr::SqlType;
use timely::dataflow::operators::Concat;

pub struct Stages<'a> {
    plan: &'a ReducePlan,
    /// Without duplicates.
    arguments: Vec<ScalarExpr>,
    /// For each aggregate, the position of its argument.
    positions: Vec<usize>,
}

impl<'a> Stages<'a> {
    /// `None` if sums alone compute the plan, or if it loads whole groups anyway.
    pub fn of(plan: &'a ReducePlan) -> Option<Stages<'a>> {
        let extremes = plan.aggregates.iter().filter(|of| is_extreme(of)).count();
        if adds_up(plan) || extremes > EXTREMES_MAX || plan.aggregates.iter().any(keeps_all_values)
        {
            return None;
        }
        let (mut arguments, mut positions) = (vec![], vec![]);
        for AggregateExpr { expr, .. } in &plan.aggregates {
            let known = arguments.iter().position(|other| other == expr);
            positions.push(known.unwrap_or(arguments.len()));
            arguments.extend(known.is_none().then(|| expr.clone()));
        }
        Some(Stages {
            plan,
            arguments,
            positions,
        })
    }

    /// An MFP that evaluates the key and the arguments over the output of `input`.
    pub fn evaluation(&self, input: &Mfp) -> Mfp {
        compose(input, &[&self.plan.group_key[..], &self.arguments].concat())
    }

    /// Groups the output of [`Stages::evaluation`].
    pub fn render<'s>(
        &self,
        rows: Rows<'s>,
        footprint: &Footprint,
        name: &str,
    ) -> (Rows<'s>, Vec<Rows<'s>>) {
        let (plan, summed) = (self.plan, self.summed().count());
        if summed == plan.aggregates.len() {
            let (oks, errs) = self.sums(rows, plan.mfp.clone(), footprint, name);
            return (oks, vec![errs]);
        }
        let results = Mfp::identity(plan.group_key.len() + summed);
        let sums = (summed > 0)
            .then(|| self.sums(rows.clone(), results, footprint, &format!("{name} (sums)")));
        let (sums, sum_errs) = sums.unzip();
        let (oks, errs) = with_extremes((rows, &self.positions), sums, plan, footprint, name);
        (oks, sum_errs.into_iter().chain([errs]).collect())
    }

    /// The accumulable aggregates, with the positions of their arguments.
    fn summed(&self) -> impl Iterator<Item = (&AggregateExpr, usize)> {
        let all = self
            .plan
            .aggregates
            .iter()
            .zip(self.positions.iter().copied());
        all.filter(|(aggregate, _)| !is_extreme(aggregate))
    }

    fn sums<'s>(
        &self,
        rows: Rows<'s>,
        mfp: Mfp,
        footprint: &Footprint,
        name: &str,
    ) -> (Rows<'s>, Rows<'s>) {
        let distinct: Vec<usize> = self
            .summed()
            .filter_map(|(of, at)| of.distinct.then_some(at))
            .collect();
        let plan = self.plan_of_sums(!distinct.is_empty(), mfp);
        // Columns and literals have no errors.
        let sum = |rows, are_distinct| {
            let (evaluate, sums) = local(&self.widening(are_distinct), &plan);
            sum_locally(rows, evaluate, sums, name).0
        };
        let mut summed = sum(rows.clone(), false);
        if !distinct.is_empty() {
            let values = distinct_values(
                rows,
                plan.group_key.len(),
                (&self.arguments, &distinct),
                footprint,
                name,
            );
            summed = summed.concat(sum(values, true));
        }
        total(summed, &plan, footprint, name)
    }

    /// The input has the key and then the arguments twice: for aggregates without DISTINCT, and with it.
    fn plan_of_sums(&self, has_distinct: bool, mfp: Mfp) -> ReducePlan {
        let (keys, width) = (self.plan.group_key.len(), self.arguments.len());
        let aggregates = self.summed().map(|(aggregate, at)| AggregateExpr {
            func: aggregate.func.clone(),
            // A literal needs no counter of NULLs, but would count the distinct values as rows.
            expr: if !has_distinct && aggregate.expr.as_literal().is_some() {
                aggregate.expr.clone()
            } else {
                ScalarExpr::Column(keys + usize::from(aggregate.distinct) * width + at)
            },
            distinct: false,
        });
        ReducePlan {
            input_arity: keys + 2 * width,
            group_key: (0..keys).map(ScalarExpr::Column).collect(),
            aggregates: aggregates.collect(),
            mfp,
        }
    }

    /// Turns rows of one kind into the input of the sums.
    fn widening(&self, are_distinct: bool) -> Mfp {
        let keys = self.plan.group_key.len();
        let null = keys + self.arguments.len();
        let half = |is_own| (keys..null).map(move |column| if is_own { column } else { null });
        Mfp {
            expressions: vec![ScalarExpr::null(SqlType::Bool)],
            projection: (0..keys)
                .chain(half(!are_distinct))
                .chain(half(are_distinct))
                .collect(),
            ..Mfp::identity(null)
        }
    }
}
