//! Rows without a match: `NOT EXISTS`, and what an outer join adds NULLs to.
//!
//! A plan that can be maintained says this as "all rows, less those that a join finds". Here a row
//! is looked up instead.

use super::expressions::permuted;
use super::key_lookup::{IndexMatch, canonical_like, is_unique_by, with_duplicates};
use super::pipeline::{Pipeline, Source, Step, split};
use super::restriction::Restriction;

use super::sideways::{KEYS_MAX, KeyPair};
use super::spill::join::JoinKind;
use super::spill::spool::Materialized;
use super::{AccessPlanner, OpenIndex, OpenedIndex, Query, Span};
use plan::mfp::{Mfp, MfpPlan};
use plan::mir::Mir;
use plan::scalar::ScalarExpr;
use repr::SqlError;
use std::ops::Range;

/// The rows of `base` that pass `block`, and for which `by` has no row with the same key.
pub(super) struct AntiJoin<'m> {
    pub base: &'m Mir,
    pub block: Mfp,
    pub by: &'m Mir,
    /// Pairs of expressions: over the output of `block`, and over `by`.
    pub key: Vec<(ScalarExpr, ScalarExpr)>,
    /// What becomes of those rows.
    pub then: Mfp,
}

/// Reading a row of a relation costs so much less than finding one.
const WORTH: u64 = 8;

/// For so many rows the matches are counted.
const COUNTED_ROWS: usize = 16;

/// The inputs of a union that together are such rows, and the others.
pub(super) fn unmatched(inputs: &[Mir]) -> (Vec<AntiJoin<'_>>, Vec<&Mir>) {
    let mut others: Vec<&Mir> = inputs.iter().collect();
    let mut found = vec![];
    let mut at = 0;
    while at < others.len() {
        let Some((outer, join)) = negated(others[at]) else {
            at += 1;
            continue;
        };
        let all = (0..others.len()).filter(|all| *all != at);
        let mut pairs = all.filter_map(|all| Some((all, less(others[all], &outer, join)?)));
        let Some((all, pair)) = pairs.next() else {
            at += 1;
            continue;
        };
        found.push(pair);
        others.remove(all.max(at));
        others.remove(all.min(at));
        at = 0;
    }
    (found, others)
}

/// What is taken away: a block over a plan.
fn negated(input: &Mir) -> Option<(Mfp, &Mir)> {
    let (outer, base) = Mfp::extract_from(input);
    let Mir::Negate { input } = base else {
        return None;
    };
    let (inner, base) = Mfp::extract_from(unarranged(input));
    Some((inner.compose(outer), base))
}

fn less<'m>(all: &'m Mir, outer: &Mfp, join: &'m Mir) -> Option<AntiJoin<'m>> {
    let Mir::Join {
        inputs,
        equivalences,
        ..
    } = join
    else {
        return None;
    };
    let [first, second] = &inputs[..] else {
        return None;
    };
    let (all, all_base) = Mfp::extract_from(unarranged(all));
    let middle = first.arity();
    let columns = [0..middle, middle..middle + second.arity()];
    for (left, right) in [(0, 1), (1, 0)] {
        let (of_left, of_right) = (&columns[left], &columns[right]);
        if !outer.demand().iter().all(|c| of_left.contains(c)) {
            continue;
        }
        let mut then = outer.clone();
        then.permute_input(&|c| c - of_left.start, of_left.len());
        let (block, base) = Mfp::extract_from(unarranged(&inputs[left]));
        if base != all_base || block.clone().compose(then.clone()) != all {
            continue;
        }
        let pair = |class: &Vec<ScalarExpr>| match class.len() {
            2 => Some((local(class, of_left)?, local(class, of_right)?)),
            _ => None,
        };
        let key: Vec<_> = equivalences.iter().map(pair).collect::<Option<_>>()?;
        let by = unarranged(&inputs[right]);
        // Else a row would be taken away several times.
        if is_unique_by(by, &key) {
            return Some(AntiJoin {
                base,
                block,
                by,
                key,
                then,
            });
        }
    }
    None
}

/// The member of a class that reads one input only, over the columns of that.
fn local(class: &[ScalarExpr], of: &Range<usize>) -> Option<ScalarExpr> {
    let within = |e: &&ScalarExpr| {
        let support = e.support();
        !support.is_empty() && support.iter().all(|c| of.contains(c))
    };
    Some(permuted(class.iter().find(within)?, &|c| c - of.start))
}

/// The plan below its arrangements.
pub(super) fn unarranged(plan: &Mir) -> &Mir {
    match plan {
        Mir::ArrangeBy { input, .. } => unarranged(input),
        other => other,
    }
}

impl<'q> Query<'q> {
    /// `only` is over the output of [`AntiJoin::then`].
    pub fn anti_join(
        &mut self,
        of: AntiJoin<'q>,
        only: &Restriction,
    ) -> Result<Pipeline<'q>, SqlError> {
        let AntiJoin {
            base,
            block,
            by,
            key,
            then,
        } = of;
        let width = key.len();
        let indexed = self.planner.index_for_key(with_duplicates(by), &key)?;
        let key = match &indexed {
            Some(indexed) => indexed.order.iter().map(|at| key[*at].clone()).collect(),
            None => key,
        };
        let (own, other): (Vec<_>, Vec<_>) = key.into_iter().unzip();
        let types = by.types();
        let own = own.iter().zip(&other);
        let own: Vec<_> = own
            .map(|(e, like)| canonical_like(e, like, &types))
            .collect();
        let other: Vec<_> = other.iter().map(|e| canonical_like(e, e, &types)).collect();

        let (only, then) = only.below(self.planner.at_this_time(then));
        let known = only.split(&|e| Some(permuted(e, &|c| c + width))).0;
        let (only, block) = only.below(self.planner.at_this_time(block));
        let arity = block.output_arity();
        let outputs = (arity..arity + width).chain(0..arity);
        let keyed = block.map(own.iter().cloned()).project(outputs);
        let input = self.build_over(base, &only, keyed.clone())?;
        let mut input = self.ensure_consolidated(input)?;

        let index_step = match indexed {
            Some(indexed) => self.index_step(&mut input, width + arity, indexed)?,
            None => None,
        };
        match index_step {
            Some(step) => input.steps.push(step),
            None => {
                let mut keys = Restriction::NONE;
                if self.planner.source_rows(&input)? <= KEYS_MAX as u64 && self.working.is_none() {
                    let rows = self.gathered(input)?;
                    if rows.row_count() == 0 {
                        return Ok(self.then(rows.into_pipeline(), then));
                    }
                    if let Materialized::Memory(rows) = &rows
                        && rows.rows.len() <= KEYS_MAX
                    {
                        let own = own.iter().map(|e| permuted(e, &|c| c + width));
                        let pairs = own
                            .zip(&other)
                            .map(|(own, other)| KeyPair::new(&own, other));
                        keys = self.keys_of(rows, (base, &keyed, &known), pairs.collect(), &types);
                    }
                    input = rows.into_pipeline();
                }
                let (by_block, by_base) = Mfp::extract_from(by);
                let (keys, by_block) = keys.below(self.planner.at_this_time(by_block));
                let arity = by_block.output_arity();
                let by_block = by_block.map(other).project(arity..arity + width);
                let by = self.build_over(by_base, &keys, by_block)?;
                let by = self.ensure_consolidated(by)?;
                input = self.hash_join(input, by, width, JoinKind::Anti)?;
            }
        }
        Ok(self.then(input, then))
    }

    /// The step that looks each row up in the index, if that costs less than reading the relation.
    fn index_step(
        &self,
        input: &mut Pipeline<'q>,
        arity: usize,
        indexed: IndexMatch<'q>,
    ) -> Result<Option<Step<'q>>, SqlError> {
        let IndexMatch {
            stored,
            index,
            has_one_match,
            block,
            order,
            lookup,
        } = indexed;
        let (id, relations, key) = (stored.id, self.env.relations, order.len());
        let OpenedIndex::Local(mut from) = relations.open(id, index)? else {
            return Ok(None);
        };
        let outputs = (arity..arity + key).chain(key..arity);
        let lookup = Mfp::identity(arity).map(lookup).project(outputs);
        let (size, row_cost) = (relations.size(id)?, WORTH * relations.random_cost(id));
        if !self.env.paths.avoids_scans()
            && (self.planner.source_rows(input)?.saturating_mul(row_cost) > size
                || !has_one_match
                    && !block.predicates.is_empty()
                    && self.lookup_cost(input, &lookup, key, &*from)? > size)
        {
            return Ok(None);
        }
        if !lookup.is_identity() {
            let lookup = MfpPlan::with_ctx(lookup, self.env.ctx.clone());
            input.steps.push(Step::Block(lookup));
        }
        let found = self.planner.at_this_time(block).project([]);
        from.select_columns(&|| found.demand());
        let found = MfpPlan::with_ctx(found, self.env.ctx.clone());
        Ok(Some(Step::IndexAntiJoin { key, from, found }))
    }

    /// Gathers the rows, and guesses what it costs to find all their matches, in rows of a scan.
    fn lookup_cost(
        &self,
        input: &mut Pipeline<'q>,
        lookup: &Mfp,
        key: usize,
        index: &dyn OpenIndex,
    ) -> Result<u64, SqlError> {
        let gathered = self.gather(input)?;
        let rows = gathered.row_count();
        let every = rows.div_ceil(COUNTED_ROWS).max(1);
        let mut cost = rows as u64 * WORTH;
        for row in gathered.sample(COUNTED_ROWS)?.iter() {
            let row = lookup
                .eval(self.env.ctx, &row.unpack())?
                .unwrap_or_default();
            let (key, _) = split(row.as_ref(), key);
            if !key.iter().any(|value| value.is_null()) {
                let matches = index.count(&Span::equal(key.to_row()))?;
                cost = cost.saturating_add(matches.saturating_mul(every as u64));
            }
        }
        *input = gathered.into_pipeline();
        Ok(cost)
    }
}

impl<'q> AccessPlanner<'q> {
    /// About how many rows a pipeline starts from; the greatest number if that is unknown.
    fn source_rows(&self, input: &Pipeline<'_>) -> Result<u64, SqlError> {
        Ok(match &input.source {
            Source::Relation(id) => self.env.relations.size(*id)?,
            Source::Rows(rows) => rows.rows.len() as u64,
            Source::Index { rows, .. } => *rows,
            Source::Run(run) => run.rows as u64,
            Source::Several(inputs) => {
                let each = inputs.iter().map(|input| self.source_rows(input));
                let each = each.collect::<Result<Vec<_>, _>>()?;
                each.into_iter().fold(0, u64::saturating_add)
            }
            Source::GraceJoin(_) | Source::Recursive(_) => u64::MAX,
        })
    }
}
