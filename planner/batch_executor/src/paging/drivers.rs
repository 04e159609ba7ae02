//! Traces the terms of an order down a plan, to the relations that they come from.
//!
//! The conditions that are known on the way go along, so that the first rows of a relation are rows that
//! the plan may keep. Neither has to be exact: any bound gives a right page.

use crate::Query;
use crate::anti::unarranged;
use crate::expressions::{can_fail, is_constant, over_input, reads_only, substituted};
use crate::first::Term;
use crate::join::Classes;
use crate::restriction::{Restriction, passes_through};
use crate::window::first_rows::paged_terms;
use fault_injection::Bug;
use plan::mfp::Mfp;
use plan::mir::{Id, Mir};
use plan::scalar::ScalarExpr;
use repr::SqlError;

/// The most operators that are visited in search of drivers.
const VISITS_MAX: usize = 64;

/// A relation, and a block with its conditions that gives a column for each of the leading terms.
pub(super) type Candidate<'q> = (&'q Mir, Mfp);

struct DriverSearch<'s, 'q> {
    query: &'s mut Query<'q>,
    found: Vec<Candidate<'q>>,
    visits: usize,
}

impl<'q> Query<'q> {
    /// `terms` and `only` are over the columns of `base`, and `block` follows it.
    pub(super) fn driver_candidates(
        &mut self,
        base: &'q Mir,
        block: &Mfp,
        terms: Vec<Term>,
        only: &Restriction,
    ) -> Result<Vec<Candidate<'q>>, SqlError> {
        let mut search = DriverSearch {
            query: self,
            found: vec![],
            visits: 0,
        };
        let mut filter = block.clone();
        filter.projection = (0..block.input_arity).collect();
        search.visit_block(base, filter, terms, only)?;
        Ok(search.found)
    }
}

/// The leading terms for which there is another expression, with these.
fn mapped(terms: &[Term], map: impl Fn(&ScalarExpr) -> Option<ScalarExpr>) -> Vec<Term> {
    let each = terms.iter().map_while(|of| Some(of.with(map(&of.expr)?)));
    each.collect()
}

impl<'q> DriverSearch<'_, 'q> {
    fn visit(
        &mut self,
        plan: &'q Mir,
        terms: Vec<Term>,
        only: &Restriction,
    ) -> Result<(), SqlError> {
        let (block, base) = Mfp::extract_from(plan);
        self.visit_block(base, block, terms, only)
    }

    /// `terms` and `only` are over the output of the block.
    fn visit_block(
        &mut self,
        base: &'q Mir,
        block: Mfp,
        terms: Vec<Term>,
        only: &Restriction,
    ) -> Result<(), SqlError> {
        self.visits += 1;
        if terms.first().is_none_or(|of| is_constant(&of.expr)) || self.visits > VISITS_MAX {
            return Ok(());
        }
        // The operators above may drop the rows for which a term fails.
        let is_safe = |term: &ScalarExpr| !can_fail(term) || Bug::PageOrdersDroppedRows.is_active();
        let mut below = mapped(&terms, |e| over_input(&block, e).filter(is_safe));
        let (base, moved) = (unarranged(base), only.split(&|e| over_input(&block, e)).0);
        match base {
            Mir::Constant { .. }
            | Mir::Get {
                id: Id::Global(_), ..
            } if below.first().is_some_and(|of| !is_constant(&of.expr)) => {
                let arity = block.output_arity();
                let terms = terms.into_iter().take(below.len()).map(|term| term.expr);
                let block = only.filter(block).map(terms);
                self.found
                    .push((base, block.project(arity..arity + below.len())));
            }
            Mir::Get {
                id: Id::Local(id), ..
            } => {
                let inner = self.query.scope.clone();
                if let Some((value, outer)) = inner.pending(*id) {
                    self.query.scope = outer.clone();
                    let visited = self.visit(value, below, &moved);
                    self.query.scope = inner;
                    visited?;
                }
            }
            Mir::Let { id, value, body } => {
                let inner = self.query.scope.with_value(*id, value);
                let outer = std::mem::replace(&mut self.query.scope, inner);
                let visited = self.visit(body, below, &moved);
                self.query.scope = outer;
                visited?;
            }
            Mir::Join {
                inputs,
                equivalences,
                ..
            } => {
                let classes = Classes::new(inputs, equivalences);
                let block = self.query.planner.at_this_time(block);
                let mut only = (self.query).restriction_by_subqueries(inputs, &classes, &block)?;
                only.extend(moved);
                for (at, input) in inputs.iter().enumerate() {
                    let own = |e: &ScalarExpr| classes.over_input(e, at);
                    let (terms, mut only) = (mapped(&below, own), only.split(&own).0);
                    if !terms.is_empty() {
                        only.extend(self.query.keys_of_selective_inputs(inputs, &classes, at)?);
                    }
                    self.visit(input, terms, &only)?;
                }
            }
            Mir::Reduce {
                input, group_key, ..
            } => {
                let own = |e: &ScalarExpr| {
                    reads_only(e, &|c| c < group_key.len()).then(|| substituted(e, group_key))
                };
                self.visit(input, mapped(&below, own), &moved.split(&own).0)?;
            }
            Mir::Barrier { input } => {
                let before = self.found.len();
                self.visit(input, below, &moved)?;
                // Without conditions, a page of a protected relation has mostly the rows of other users.
                self.found
                    .extract_if(before.., |(_, block)| block.predicates.is_empty())
                    .for_each(drop);
            }
            Mir::Constant { .. } | Mir::Get { .. } | Mir::Negate { .. } | Mir::Recursive { .. } => {
            }
            Mir::Project { .. }
            | Mir::Map { .. }
            | Mir::Filter { .. }
            | Mir::FlatMap { .. }
            | Mir::TopK { .. }
            | Mir::Threshold { .. }
            | Mir::Union { .. }
            | Mir::ArrangeBy { .. }
            | Mir::Window { .. } => {
                let passes = |column| passes_through(base, column);
                let passing = below.iter().take_while(|of| reads_only(&of.expr, &passes));
                below.truncate(passing.count().max(paged_terms(base, &below)));
                let only = moved.split_by(&passes).0;
                for input in base.children() {
                    self.visit(input, below.clone(), &only)?;
                }
            }
        }
        Ok(())
    }
}
