//! Rows without a match: `NOT EXISTS`, and what an outer join adds NULLs to.
//!
//! A plan that can be maintained says this as "all rows, less those that a join finds". Here a row
//! is looked up instead.

use super::group::canonical;
use super::pipeline::{Pipeline, Source, Step, split};
use super::spill::join::JoinKind;
use super::{Index, KeyRange, OpenIndex, Query};
use plan::mfp::{Mfp, MfpPlan};
use plan::mir::{Id, Mir};
use plan::scalar::ScalarExpr;
use repr::{GlobalId, SqlError};
use std::ops::Range;

/// The rows of `base` that pass `block`, and for which `by` has no row with the same key.
pub(super) struct AntiJoin<'m> {
    base: &'m Mir,
    block: Mfp,
    by: &'m Mir,
    /// Pairs of expressions: over the output of `block`, and over `by`.
    key: Vec<(ScalarExpr, ScalarExpr)>,
    /// What becomes of those rows.
    then: Mfp,
}

/// Reading a row of a relation costs so much less than finding one.
const WORTH: u64 = 8;

/// For so many rows the matches are counted.
const COUNTED_ROWS: usize = 16;

/// An index that begins with the columns of a key.
struct IndexMatch {
    id: GlobalId,
    index: Index,
    /// Keeps the rows of the relation that match.
    block: Mfp,
    /// Where each column of the index is in the key.
    order: Vec<usize>,
}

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
        let is_known = |c: &usize| key.iter().any(|(_, of)| *of == ScalarExpr::Column(*c));
        // Else a row would be taken away several times.
        if by.keys().iter().any(|unique| unique.iter().all(is_known)) {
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
    let mut found = class.iter().find(within)?.clone();
    found.permute(&|c| c - of.start);
    Some(found)
}

/// A block over a plan that has the same rows as this one, but may repeat them.
fn with_duplicates(plan: &Mir) -> (Mfp, &Mir) {
    if let Mir::Reduce {
        input,
        group_key,
        aggregates,
    } = plan
        && aggregates.is_empty()
    {
        let column = |key: &ScalarExpr| match key {
            ScalarExpr::Column(c) => Some(*c),
            _ => None,
        };
        if let Some(columns) = group_key.iter().map(column).collect::<Option<Vec<_>>>() {
            let (block, base) = Mfp::extract_from(input);
            return (block.project(columns), base);
        }
    }
    Mfp::extract_from(plan)
}

/// The plan below its arrangements.
pub(super) fn unarranged(plan: &Mir) -> &Mir {
    match plan {
        Mir::ArrangeBy { input, .. } => unarranged(input),
        other => other,
    }
}

impl<'q> Query<'q> {
    pub fn anti_join(&mut self, of: AntiJoin<'_>) -> Result<Pipeline<'q>, SqlError> {
        let AntiJoin {
            base,
            block,
            by,
            key,
            then,
        } = of;
        let width = key.len();
        let indexed = self.indexed(by, &key);
        let key = match &indexed {
            Some(indexed) => indexed.order.iter().map(|at| key[*at].clone()).collect(),
            None => key,
        };
        let (own, other): (Vec<_>, Vec<_>) = key.into_iter().unzip();
        let types = by.types();
        let canonical =
            |e: ScalarExpr, like: &ScalarExpr| canonical(e, &like.typ(&types).ty.without_typmod());
        let own = own.into_iter().zip(&other);
        let own: Vec<_> = own.map(|(e, like)| canonical(e, like)).collect();
        let other: Vec<_> = other.iter().map(|e| canonical(e.clone(), e)).collect();

        let arity = block.output_arity();
        let outputs = (arity..arity + width).chain(0..arity);
        let block = self.at_this_time(block).map(own).project(outputs);
        let input = self.build_block(base, block)?;
        let mut input = self.ensure_consolidated(input)?;

        let by_index = match indexed {
            Some(indexed) => self.by_index(&mut input, indexed)?,
            None => None,
        };
        match by_index {
            Some(step) => input.steps.push(step),
            None => {
                let (by_block, by_base) = Mfp::extract_from(by);
                let by_block = self.at_this_time(by_block);
                let arity = by_block.output_arity();
                let by_block = by_block.map(other).project(arity..arity + width);
                let by = self.build_block(by_base, by_block)?;
                let by = self.ensure_consolidated(by)?;
                input = self.hash_join(input, by, width, JoinKind::Anti)?;
            }
        }
        let then = self.at_this_time(then);
        Ok(self.then(input, then))
    }

    /// The step that looks each row up in the index, if that costs less than reading the relation.
    fn by_index(
        &self,
        input: &mut Pipeline<'q>,
        indexed: IndexMatch,
    ) -> Result<Option<Step<'q>>, SqlError> {
        let IndexMatch {
            id,
            index,
            block,
            order,
        } = indexed;
        if !self.is_much_smaller(input, id)? {
            return Ok(None);
        }
        let (key, from) = (order.len(), self.env.relations.open(id, &index)?);
        let has_one_match = index.is_unique && key == index.columns.len();
        if !has_one_match && self.lookup_cost(input, key, &*from)? > self.env.relations.size(id)? {
            return Ok(None);
        }
        let found = self.at_this_time(block).project([]);
        let found = MfpPlan::with_ctx(found, self.env.ctx.clone());
        Ok(Some(Step::IndexAntiJoin { key, from, found }))
    }

    /// Gathers the rows, and guesses what it costs to find all their matches, in rows of a scan.
    fn lookup_cost(
        &self,
        input: &mut Pipeline<'q>,
        key: usize,
        index: &dyn OpenIndex,
    ) -> Result<u64, SqlError> {
        let gathered = self.gather(input)?;
        let rows = gathered.row_count();
        let every = rows.div_ceil(COUNTED_ROWS).max(1);
        let mut cost = rows as u64 * WORTH;
        for row in gathered.sample(COUNTED_ROWS)?.iter() {
            let (key, _) = split(row, key);
            if !key.iter().any(|value| value.is_null()) {
                let matches = index.count(&KeyRange::equal(&key.to_row()))?;
                cost = cost.saturating_add(matches.saturating_mul(every as u64));
            }
        }
        *input = gathered.into_pipeline();
        Ok(cost)
    }

    /// The index of a relation whose first columns are those of the key.
    fn indexed(&self, by: &Mir, key: &[(ScalarExpr, ScalarExpr)]) -> Option<IndexMatch> {
        let (block, base) = with_duplicates(by);
        let Mir::Get {
            id: Id::Global(id),
            types,
            ..
        } = base
        else {
            return None;
        };
        let stored = |(_, other): &(ScalarExpr, ScalarExpr)| {
            let ScalarExpr::Column(c) = other else {
                return None;
            };
            let column = block.projection[*c];
            let ty = types.get(column)?.ty.without_typmod();
            // Else equal values can differ, and the index tells them apart.
            (!ty.needs_key_canonical()).then_some(column)
        };
        let columns: Vec<usize> = key.iter().map(stored).collect::<Option<_>>()?;
        let mut indexes = self.env.relations.indexes(*id);
        indexes.sort_by_key(|index| index.columns.len());
        indexes.into_iter().find_map(|index| {
            let place = |c: &usize| columns.iter().position(|own| own == c);
            let first = index.columns.get(..columns.len())?;
            let order: Vec<usize> = first.iter().map(place).collect::<Option<_>>()?;
            let is_whole = !order.is_empty() && (0..order.len()).all(|at| order.contains(&at));
            is_whole.then(|| IndexMatch {
                id: *id,
                index,
                block: block.clone(),
                order,
            })
        })
    }

    /// Whether it is worth looking each row up in an index of the relation, instead of reading all
    /// of that.
    fn is_much_smaller(&self, input: &Pipeline<'_>, than: GlobalId) -> Result<bool, SqlError> {
        let rows = match &input.source {
            Source::Relation(id) => self.env.relations.size(*id)?,
            Source::Rows(rows) => rows.rows.len() as u64,
            Source::IndexLookup { keys, .. } => keys.len() as u64,
            Source::Run(run) => run.rows as u64,
            Source::KeyRange { .. }
            | Source::GraceJoin(_)
            | Source::Several(_)
            | Source::Recursive(_) => {
                return Ok(false);
            }
        };
        Ok(
            rows.saturating_mul(WORTH * self.env.relations.random_cost(than))
                <= self.env.relations.size(than)?,
        )
    }
}
