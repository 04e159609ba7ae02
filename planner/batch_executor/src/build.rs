//! Builds the pipeline of a plan, operator by operator, and passes restrictions down to the inputs.

use super::access::Stored;
use super::anti::unarranged;
use super::constants::with_constants_folded;
use super::pipeline::{Pipeline, RowBuffer, Source, Step};
use super::recursive::partition::is_partitioned_by;
use super::restriction::{Restriction, passes_through};
use super::window::first_rows::paged_terms;
use super::{AccessPlanner, Query, anti};
use plan::mfp::{Mfp, MfpPlan};
use plan::mir::{Id, Mir, RecursionKind};
use repr::SqlError;

impl<'q> Query<'q> {
    /// The pipeline of the rows of a plan that satisfy a restriction. Buffers that it needs are
    /// filled here.
    pub fn build(&mut self, plan: &'q Mir, only: &Restriction) -> Result<Pipeline<'q>, SqlError> {
        self.measured(plan, |query| query.build_operator(plan, only))
    }

    pub fn build_operator(
        &mut self,
        plan: &'q Mir,
        only: &Restriction,
    ) -> Result<Pipeline<'q>, SqlError> {
        plan::stack::check()?;
        (self.env.limits.check)()?;
        // These operators apply the whole restriction themselves.
        let takes_all = matches!(
            plan,
            Mir::Get { .. }
                | Mir::Let { .. }
                | Mir::Map { .. }
                | Mir::Filter { .. }
                | Mir::Project { .. }
                | Mir::Join { .. }
        );
        if takes_all || only.is_empty() {
            return self.build_restricted(plan, only);
        }
        let (mut moved, mut kept) = only.split_by(&|column| {
            if let Mir::Reduce { group_key, .. } = plan {
                return column < group_key.len();
            }
            passes_through(plan, column) || is_partitioned_by(plan, column)
        });
        moved.extend(kept.take_pages(&|terms| paged_terms(plan, terms) == terms.len()));
        let rows = self.build_restricted(plan, &moved)?;
        Ok(self.then(rows, kept.filter(Mfp::identity(plan.arity()))))
    }

    /// `only` has just the conditions that the operator can pass on to its input.
    fn build_restricted(
        &mut self,
        plan: &'q Mir,
        only: &Restriction,
    ) -> Result<Pipeline<'q>, SqlError> {
        match plan {
            Mir::Constant { rows, types } => {
                let rows = rows.as_ref().map_err(Clone::clone)?;
                let rows = Pipeline {
                    is_signed: rows.iter().any(|(_, diff)| *diff < 1),
                    ..Pipeline::of_rows(RowBuffer::of(rows, &self.memory)?)
                };
                Ok(self.then(rows, only.filter(Mfp::identity(types.len()))))
            }
            Mir::Get {
                id: Id::Local(id),
                types,
                ..
            } => self.local(*id, types.len(), only),
            Mir::Let { id, value, body } => {
                let scope = self.scope.with_value(*id, value);
                self.in_scope(scope, |query| query.build(body, only))
            }
            Mir::Get { .. }
            | Mir::Join { .. }
            | Mir::Map { .. }
            | Mir::Filter { .. }
            | Mir::Project { .. } => {
                let (block, base) = Mfp::extract_from(plan);
                self.build_block(base, self.planner.at_this_time(block), only)
            }
            Mir::FlatMap {
                input, func, args, ..
            } => {
                let input = self.build(input, only)?;
                let mut input = self.ensure_consolidated(input)?;
                input.steps.push(Step::FlatMap {
                    func: func.clone(),
                    args: args.clone(),
                });
                Ok(input)
            }
            Mir::Reduce {
                input,
                group_key,
                aggregates,
            } => self.reduce(input, group_key, aggregates, only),
            Mir::TopK {
                input,
                group_key,
                order_key,
                limit,
                offset,
            } => {
                let first = self.planner.top_k_demand(plan);
                // The candidates take further memory, which could fail a query that cannot spill.
                let wanted = first
                    .as_ref()
                    .filter(|of| of.group.is_empty() && self.env.limits.spill.is_some())
                    .map(|of| of.rows);
                let rows = self.first_or_all(input, first, only)?;
                let rows = self.ensure_consolidated(rows)?;
                let rows = match wanted {
                    Some(wanted) => self.candidates(&rows, order_key, wanted)?.unwrap_or(rows),
                    None => rows,
                };
                let (types, limit) = (input.types(), limit.as_ref());
                self.top(&rows, &types, group_key, order_key, limit, *offset)
            }
            Mir::Negate { input } => {
                let mut input = self.build(input, only)?;
                input.steps.push(Step::Negate);
                input.is_signed = true;
                Ok(input)
            }
            Mir::Threshold { input } => {
                let input = self.build(input, only)?;
                if !input.is_signed {
                    return Ok(input);
                }
                self.consolidated(input, |sum| sum > 0)
            }
            Mir::Union { inputs } => self.union(inputs, only),
            Mir::Recursive {
                id,
                base,
                step,
                kind,
                types,
            } => match kind {
                RecursionKind::UnionAll => self.recursive(*id, base, step, None, only),
                RecursionKind::Union => self.recursive(*id, base, step, Some(types), only),
                RecursionKind::Fixpoint(limit) => {
                    let rows = self.fixpoint(*id, base, step, *limit)?;
                    Ok(self.then(rows, only.filter(Mfp::identity(types.len()))))
                }
            },
            Mir::ArrangeBy { input, .. } | Mir::Barrier { input } => self.build(input, only),
            Mir::Window {
                input,
                partition_key,
                order_key,
                functions,
            } => {
                let input = self.build(input, only)?;
                self.window(input, partition_key, order_key, functions)
            }
        }
    }

    /// The pipeline of a plan whose rows go through a block. `only` is over the block's output.
    pub fn build_block(
        &mut self,
        base: &'q Mir,
        block: Mfp,
        only: &Restriction,
    ) -> Result<Pipeline<'q>, SqlError> {
        if let Some(stored) = Stored::of(base) {
            if let Some(rows) = self.known_rows(stored, &block, only)? {
                return Ok(rows);
            }
            return self.read(stored, only.filter(block));
        }
        let (only, block) = only.below(block);
        self.build_over(base, &only, block)
    }

    /// The same with a restriction over the columns of `base`.
    pub fn build_over(
        &mut self,
        base: &'q Mir,
        only: &Restriction,
        block: Mfp,
    ) -> Result<Pipeline<'q>, SqlError> {
        self.build_demanded(base, only, block, None)
    }

    /// The same for a consumer that may stop after so many rows.
    pub fn build_demanded(
        &mut self,
        base: &'q Mir,
        only: &Restriction,
        block: Mfp,
        demand: Option<u64>,
    ) -> Result<Pipeline<'q>, SqlError> {
        if let Some(stored) = Stored::of(base) {
            let restricted = only.filter(Mfp::identity(block.input_arity));
            return self.read(stored, restricted.compose(block));
        }
        if let join @ Mir::Join {
            inputs,
            equivalences,
            ..
        } = unarranged(base)
        {
            return self.measured(join, |query| {
                query.join(inputs, equivalences, block, only, demand)
            });
        }
        let input = match self.first_ranks(base, only, &block)? {
            Some(rows) => rows,
            None => self.build(base, only)?,
        };
        // Rows that cancel out have no values to fail on.
        let input = if block.expressions.is_empty() && block.predicates.is_empty() {
            input
        } else {
            self.ensure_consolidated(input)?
        };
        Ok(self.then(input, block))
    }

    /// The pipeline with one more block, unless that does nothing.
    pub fn then(&self, mut input: Pipeline<'q>, mfp: Mfp) -> Pipeline<'q> {
        let block = (!mfp.is_identity()).then(|| MfpPlan::with_ctx(mfp, self.env.ctx.clone()));
        input
            .steps
            .extend(block.filter(|block| !block.is_identity()).map(Step::Block));
        input
    }

    fn union(&mut self, inputs: &'q [Mir], only: &Restriction) -> Result<Pipeline<'q>, SqlError> {
        let (unmatched, others) = anti::unmatched(inputs);
        let (mut unmatched, mut others) = (unmatched.into_iter(), others.into_iter());
        let mut built = vec![];
        loop {
            let next = match unmatched.next() {
                Some(of) => self.anti_join(of, only),
                None => match others.next() {
                    Some(input) => self.build(input, only),
                    None => break,
                },
            };
            // The other branches then note their fetches, too, and all take one round trip.
            let goes_on = next.is_ok() || self.env.relations.has_pending_fetch();
            built.push(next);
            if !goes_on {
                break;
            }
        }
        let inputs = built.into_iter().collect::<Result<Vec<_>, _>>()?;
        let is_signed = inputs.iter().any(|input| input.is_signed);
        Ok(Pipeline {
            is_signed,
            ..Pipeline::new(Source::Several(inputs))
        })
    }

    /// The same rows, consolidated if the pipeline is signed.
    pub fn ensure_consolidated(&self, input: Pipeline<'q>) -> Result<Pipeline<'q>, SqlError> {
        if input.is_signed {
            self.consolidated(input, |sum| sum != 0)
        } else {
            Ok(input)
        }
    }
}

impl<'q> AccessPlanner<'q> {
    /// The block with `mz_now()` replaced by the time of the read, and what depends on no row
    /// computed.
    pub fn at_this_time(&self, mut mfp: Mfp) -> Mfp {
        if let Some(time) = self.env.time {
            mfp.fix_time(time);
        }
        with_constants_folded(mfp, self.env.ctx)
    }
}
