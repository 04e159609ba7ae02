//! Joins a stored relation by searching its indexes anew for each row of the other inputs.
//!
//! Unlike a lookup by key, a probe takes all conditions of the join for one outer row as a scan takes
//! its constants. So it serves inequalities, lists, searches and OR (`path`). It can also stop after the
//! first rows of an order.
//!
//! ```text
//! for each t:  SELECT .. FROM q WHERE q.symbol = t.symbol AND q.at <= t.at ORDER BY q.at DESC LIMIT 1
//!
//! read the span (t.symbol) .. (t.symbol, t.at) of q's index backwards, up to its first row
//! ```
//!
//! The operator above still computes its groups. If all rows that one outer row gives belong to one
//! group, then the first rows of that group are among the first rows of its outer rows.

mod pairing;
mod path;

use super::Query;
use super::access::Stored;
use super::anti::unarranged;
use super::expressions::conditions;
use super::first::FirstRows;
use super::join::Classes;
use super::pipeline::{Pipeline, Step};
use super::restriction::Restriction;
use super::spill::spool::Materialized;
pub(super) use pairing::Pairing;
pub(super) use path::ProbePath;
use plan::mfp::{Mfp, MfpPlan};
use plan::mir::Mir;
use plan::scalar::ScalarExpr;
use repr::SqlError;

/// A probe costs as much as so many rows of a hash join.
pub(super) const PROBE_ROWS: u64 = 16;

pub(super) struct Probe<'q> {
    pub path: ProbePath<'q>,
    /// The join's conditions, and what becomes of the joined rows. It reads the columns of an outer
    /// row followed by those of the relation.
    pub then: MfpPlan,
}

impl<'q> Query<'q> {
    /// As [`Query::first_rows`], for a demand with groups over a join.
    pub fn probe_first(
        &mut self,
        base: &'q Mir,
        block: &Mfp,
        only: &Restriction,
        first: &FirstRows,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let Mir::Join {
            inputs,
            equivalences,
            ..
        } = unarranged(base)
        else {
            return Ok(None);
        };
        let (only, block) = only.below(block.clone());
        let classes = Classes::new(inputs, equivalences);
        let is_of_one_input =
            |e: &ScalarExpr| (0..inputs.len()).any(|at| classes.over_input(e, at).is_some());
        let can_hash = !self.env.paths.avoids_scans()
            && !equivalences.is_empty()
            && conditions(&block).iter().all(is_of_one_input);
        for inner in (0..inputs.len()).rev().filter(|_| inputs.len() == 2) {
            let (of_outer, others) = only.split(&|e| classes.over_input(e, 1 - inner));
            let then = others.filter(Mfp::identity(block.input_arity));
            let then = then.compose(block.clone());
            if let Some(probe) = self.first_rows_probe(inputs, &classes, inner, then, first)? {
                let rival = can_hash.then_some(&inputs[inner]);
                if let Some(mut outer) = self.outer_rows(&inputs[1 - inner], &of_outer, rival)? {
                    outer.steps.push(probe);
                    return Ok(Some(outer));
                }
            }
        }
        Ok(None)
    }

    /// The rows to probe with. `None` if they are so many that a hash join with `hashed` is cheaper.
    fn outer_rows(
        &mut self,
        plan: &'q Mir,
        only: &Restriction,
        hashed: Option<&'q Mir>,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let build = |query: &mut Self| {
            let rows = query.build(plan, only)?;
            query.ensure_consolidated(rows)
        };
        let Some(hashed) = hashed.and_then(|of| Stored::of(Mfp::base_of(unarranged(of)))) else {
            return build(self).map(Some);
        };
        let size = self.env.relations.size(hashed.id)?;
        let rows = self.within_work(size, |query| {
            let rows = build(query)?;
            query.gather(&rows)
        })?;
        let few = rows.filter(|rows| rows.row_count() as u64 <= size / PROBE_ROWS);
        Ok(few.map(Materialized::into_pipeline))
    }

    /// The step that joins rows of one of two inputs with the first rows of the `inner` one and applies
    /// a block, if an index has the order.
    fn first_rows_probe(
        &self,
        inputs: &'q [Mir],
        classes: &Classes<'_>,
        inner: usize,
        then: Mfp,
        first: &FirstRows,
    ) -> Result<Option<Step<'q>>, SqlError> {
        let (own, base) = Mfp::extract_from(unarranged(&inputs[inner]));
        let Some(stored) = Stored::of(base) else {
            return Ok(None);
        };
        let (own, outer) = (self.planner.at_this_time(own), &classes.columns[1 - inner]);
        let outer = Vec::from_iter(outer.clone());
        let pairing = Pairing::new(stored, own, classes, inner, &outer, &conditions(&then));
        let mut block = pairing.equal_rows();
        if inner == 0 {
            block.projection.rotate_left(outer.len());
        }
        let block = block.compose(then);
        let Some(first) = pairing.demand(&block, first) else {
            return Ok(None);
        };
        let path = self.planner.probe_path(&pairing, Some(first))?;
        Ok(path.map(|path| self.index_probe(path, &pairing, block)))
    }

    /// `then` is a block over the pairs, which tests all their conditions.
    pub fn index_probe(
        &self,
        mut path: ProbePath<'q>,
        pairing: &Pairing<'_>,
        then: Mfp,
    ) -> Step<'q> {
        path.select_columns(&|| pairing.inner_columns(&then));
        let then = MfpPlan::with_ctx(then, self.env.ctx.clone());
        Step::Probe(Box::new(Probe { path, then }))
    }
}
