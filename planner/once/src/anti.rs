//! Rows without a match: `NOT EXISTS`, and what an outer join adds NULLs to.
//!
//! A plan that can be maintained says this as "all rows, less those that a join finds". Here a row
//! is looked up instead.

use super::group::canonical;
use super::lookup::Lookup;
use super::pipeline::{Pipeline, Source, Step};
use super::{Index, Query};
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

/// An index that has exactly the columns of a key.
struct IndexMatch {
    id: GlobalId,
    index: Index,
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

        let (by_block, by_base) = Mfp::extract_from(by);
        let by_block = self.at_this_time(by_block);
        let step = match indexed {
            Some(IndexMatch { id, index, .. }) if self.is_much_smaller(&input, id)? => {
                Step::IndexAntiJoin {
                    key: width,
                    from: self.env.relations.open(id, &index)?,
                    found: MfpPlan::with_ctx(by_block.project([]), self.env.ctx.clone()),
                }
            }
            _ => {
                let arity = by_block.output_arity();
                let by_block = by_block.map(other).project(arity..arity + width);
                let by = self.build_block(by_base, by_block)?;
                let by = self.ensure_consolidated(by)?;
                let by = Lookup::new(self.gather(&by)?, width, self.env.limits.check)?;
                Step::AntiJoin { key: width, by }
            }
        };
        input.steps.push(step);
        let then = self.at_this_time(then);
        Ok(self.then(input, then))
    }

    /// The index of a relation whose columns are those of the key.
    fn indexed(&self, by: &Mir, key: &[(ScalarExpr, ScalarExpr)]) -> Option<IndexMatch> {
        let (block, base) = Mfp::extract_from(by);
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
        let mut indexes = self.env.relations.indexes(*id).into_iter();
        indexes.find_map(|index| {
            let place = |c: &usize| columns.iter().position(|own| own == c);
            let order: Vec<usize> = index.columns.iter().map(place).collect::<Option<_>>()?;
            (order.len() == columns.len()).then_some(IndexMatch {
                id: *id,
                index,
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
            Source::KeyRange { .. } | Source::Several(_) | Source::Recursive(_) => {
                return Ok(false);
            }
        };
        Ok(rows.saturating_mul(WORTH) <= self.env.relations.size(than)?)
    }
}
