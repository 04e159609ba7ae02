//! Sums, DISTINCT, `min`, `max` and percentiles, as stages of which none keeps a whole group in memory.
//!
//! ```text
//! rows --+--> distinct values --+
//!        +----------------------+--> sums --+
//!        +----------------------------------+--> sections --> output
//! ```
//!
//! Stages without aggregates are left out. In the sums, a row has NULL for each aggregate with DISTINCT,
//! and each distinct value then replaces one of those NULLs.

use super::distinct::{DistinctKeys, VALUE_COLUMNS, distinct_values, sets_of};
use super::local_sums::{LocalSums, Summands};
use super::sections::{SECTIONS_MAX, SectionKeys, has_section, with_sections};
use super::sets::keeps_all_values;
use super::{compose, total};
use crate::data::types::*;
use crate::operator::accum::AccumPlan;
use crate::operator::channel::KeyedRows;
use crate::operator::keying::{Keyer, Keying, key_rows};
use crate::operator::row_mfp::RowMfp;
use crate::trace::footprint::Footprint;
use plan::lir::ReducePlan;
use plan::{AggregateExpr, Mfp, ScalarExpr};

pub struct Stages<'a> {
    plan: &'a ReducePlan,
    /// Without duplicates.
    arguments: Vec<ScalarExpr>,
    /// For each aggregate, the position of its argument.
    positions: Vec<usize>,
    /// The positions of the arguments that are summed with DISTINCT, in sets (see `distinct`).
    sets: Vec<Vec<usize>>,
}

impl<'a> Stages<'a> {
    /// `None` if the plan loads whole groups anyway.
    pub fn of(plan: &'a ReducePlan) -> Option<Stages<'a>> {
        let sections = plan.aggregates.iter().filter(|of| has_section(of)).count();
        if sections > SECTIONS_MAX || plan.aggregates.iter().any(keeps_all_values) {
            return None;
        }
        let (mut arguments, mut positions) = (vec![], vec![]);
        for AggregateExpr { expr, .. } in &plan.aggregates {
            let known = arguments.iter().position(|other| other == expr);
            positions.push(known.unwrap_or(arguments.len()));
            arguments.extend(known.is_none().then(|| expr.clone()));
        }
        let distinct: Vec<usize> = plan
            .aggregates
            .iter()
            .zip(&positions)
            .filter_map(|(of, at)| (of.distinct && !has_section(of)).then_some(*at))
            .collect();
        Some(Stages {
            plan,
            sets: sets_of(&arguments, &distinct),
            arguments,
            positions,
        })
    }

    /// The outputs are for the sums, the distinct values and the sections, as far as the plan has them.
    pub fn keying(&self, input: &Mfp) -> Keying {
        let keys = self.plan.group_key.len();
        let mut keyers: Vec<Box<dyn Keyer>> = vec![];
        if self.has_sums() {
            keyers.push(self.sums_of_rows());
        }
        if !self.sets.is_empty() {
            keyers.push(Box::new(DistinctKeys::new(keys, &self.sets)));
        }
        if self.has_sections() {
            keyers.push(Box::new(SectionKeys::new(self.plan, &self.positions)));
        }
        let mfp = compose(input, &[&self.plan.group_key[..], &self.arguments].concat());
        Keying::new(
            RowMfp::with_values(&mfp, keys..mfp.projection.len()),
            keyers,
        )
    }

    /// Groups the outputs of [`Stages::keying`].
    pub fn render<'s>(
        &self,
        mut keyed: Vec<KeyedRows<'s>>,
        footprint: &Footprint,
        name: &str,
    ) -> (Rows<'s>, Vec<Rows<'s>>) {
        let Some(values) = keyed.pop_if(|_| self.has_sections()) else {
            let (oks, errs) = self.sums(keyed, self.plan.mfp.clone(), footprint, name);
            return (oks, vec![errs]);
        };
        let sums = self
            .has_sums()
            .then(|| self.sums(keyed, self.all_sums(), footprint, &format!("{name} (sums)")));
        let (sums, sum_errs) = sums.unzip();
        let (oks, errs) = with_sections(values, sums, self.plan, footprint, name);
        (oks, sum_errs.into_iter().chain([errs]).collect())
    }

    fn has_sections(&self) -> bool {
        self.plan.aggregates.iter().any(has_section)
    }

    /// Without any aggregate, the sums count the rows.
    fn has_sums(&self) -> bool {
        self.summed().next().is_some() || !self.has_sections()
    }

    /// Keeps the key and the results of the sums.
    fn all_sums(&self) -> Mfp {
        Mfp::identity(self.plan.group_key.len() + self.summed().count())
    }

    /// The accumulable aggregates, with the positions of their arguments.
    fn summed(&self) -> impl Iterator<Item = (&AggregateExpr, usize)> {
        let all = self
            .plan
            .aggregates
            .iter()
            .zip(self.positions.iter().copied());
        all.filter(|(aggregate, _)| !has_section(aggregate))
    }

    fn sums<'s>(
        &self,
        mut keyed: Vec<KeyedRows<'s>>,
        mfp: Mfp,
        footprint: &Footprint,
        name: &str,
    ) -> (Rows<'s>, Rows<'s>) {
        let mut summed = keyed.remove(0);
        if let Some(values) = keyed.pop() {
            let (keys, name) = (self.plan.group_key.len(), format!("{name} (distinct)"));
            let (values, arity) = (
                distinct_values(values, keys, footprint, &name),
                keys + VALUE_COLUMNS,
            );
            let columns = RowMfp::with_values(&Mfp::identity(arity), keys..arity);
            // Columns have no errors.
            let (mut keyed, _) = key_rows(
                values,
                Keying::new(columns, vec![self.sums_of_values()]),
                &name,
            );
            summed.extend(keyed.remove(0));
        }
        total(summed, &self.plan_of_sums(mfp), footprint, name)
    }

    /// The input has the key and then the arguments twice: for aggregates without DISTINCT, and with it.
    fn plan_of_sums(&self, mfp: Mfp) -> ReducePlan {
        let (keys, width) = (self.plan.group_key.len(), self.arguments.len());
        let aggregates = self.summed().map(|(aggregate, at)| AggregateExpr {
            func: aggregate.func.clone(),
            // A literal needs no counter of NULLs.
            expr: if !aggregate.distinct && aggregate.expr.as_literal().is_some() {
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

    /// The counters of the sums. For each of their arguments: whether it has DISTINCT, and its position.
    fn counters(&self) -> (AccumPlan, Vec<(bool, usize)>) {
        let aggregates = self.plan_of_sums(self.all_sums()).aggregates;
        let accum = AccumPlan::new(&aggregates);
        let origin = |argument: &ScalarExpr| {
            let mut all = aggregates.iter().zip(self.summed());
            let (_, (original, at)) = all
                .find(|(of, _)| of.expr == *argument)
                .expect("an aggregate has it");
            (original.distinct, at)
        };
        let origins = accum.args().map(origin).collect();
        (accum, origins)
    }

    fn sums_of_rows(&self) -> Box<dyn Keyer> {
        let (keys, (accum, origins)) = (self.plan.group_key.len(), self.counters());
        let columns = origins
            .iter()
            .map(|(is_distinct, at)| (!is_distinct).then_some(keys + at));
        Box::new(LocalSums::new(
            accum.over_columns(&Vec::from_iter(columns)),
            keys,
            Summands::Rows,
        ))
    }

    fn sums_of_values(&self) -> Box<dyn Keyer> {
        let (keys, (accum, origins)) = (self.plan.group_key.len(), self.counters());
        let argument = |at: &usize| {
            origins
                .iter()
                .position(|of| *of == (true, *at))
                .expect("it is summed")
        };
        let sets = self
            .sets
            .iter()
            .map(|set| set.iter().map(argument).collect());
        Box::new(LocalSums::new(
            accum,
            keys,
            Summands::DistinctValues(sets.collect()),
        ))
    }
}
