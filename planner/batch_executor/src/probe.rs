//! Joins two inputs by searching an index of one anew for each row of the other.
//!
//! Unlike a lookup by key, a probe derives its spans from all conditions of the join, so it serves
//! inequalities. It can also stop after the first rows of an order.
//!
//! ```text
//! for each t:  SELECT .. FROM q WHERE q.symbol = t.symbol AND q.at <= t.at ORDER BY q.at DESC LIMIT 1
//!
//! read the span (t.symbol) .. (t.symbol, t.at) of q's index backwards, up to its first row
//! ```
//!
//! The operator above still computes its groups. If all rows that one outer row gives belong to one
//! group, then the first rows of that group are among the first rows of its outer rows.

use super::access::{Stored, is_usable, read_spans};
use super::anti::unarranged;
use super::expressions::{
    as_call, canonical, conditions, has_padding, over_input, peeled, permuted, reads_only, test,
};
use super::first::FirstRows;
use super::join::Classes;
use super::ordered::{Fit, Take};
use super::pipeline::{Pipeline, Step};
use super::relations::{Index, IndexKind, Next, OpenIndex, OpenedIndex};
use super::restriction::Restriction;
use super::spans::{OuterRow, SpanFinder};
use super::spill::spool::Materialized;
use super::work::Runner;
use super::{AccessPlanner, PathChoice, Query};
use plan::mfp::{Mfp, MfpPlan};
use plan::mir::Mir;
use plan::scalar::ScalarExpr;
use repr::{ColumnType, Row, RowRef, SqlError};

/// A smaller relation is not probed: an index in memory would first have to be sorted.
const SMALL_ROWS: u64 = 256;
/// A probe costs as much as so many rows of a hash join.
const PROBE_ROWS: u64 = 16;
/// Spans are derived for each outer row, so a larger list of values only filters the rows.
const LIST_BYTES_MAX: usize = 512;

/// All expressions are over the columns of an outer row followed by those of the relation, except
/// those of `index` and `first`, which are over the relation's alone.
pub(super) struct Probe<'q> {
    by: Box<dyn OpenIndex + 'q>,
    index: Index,
    key: Vec<ScalarExpr>,
    types: Vec<ColumnType>,
    conditions: Vec<ScalarExpr>,
    first: Option<FirstRows>,
    /// The join's conditions, and what becomes of the joined rows.
    pub then: MfpPlan,
}

impl Probe<'_> {
    /// Shows `take` the rows of the relation that may match the outer row.
    pub fn read(
        &self,
        outer: RowRef<'_>,
        runner: Runner<'_>,
        take: Take<'_>,
    ) -> Result<Next, SqlError> {
        let values = outer.unpack();
        let finder = SpanFinder::new(&self.key, &self.types);
        let spans = finder.spans(&self.conditions, OuterRow::new(&values, runner.ctx));
        let spans = &spans.spans;
        match (self.first.as_ref()).and_then(|first| Fit::of(&self.index, spans, first)) {
            Some(fit) => fit.read(&self.index, &*self.by, spans, runner, take),
            None => read_spans(&*self.by, spans, &mut |row, diff| {
                Ok(take(row, diff)?.unwrap_or(Next::More))
            }),
        }
    }
}

/// A join of any plan with a stored relation, as one block over pairs of their rows.
struct Pairing<'q> {
    stored: Stored<'q>,
    block: Mfp,
    types: Vec<ColumnType>,
}

impl<'q> Pairing<'q> {
    /// `inner` is the position of the relation among two inputs, and `then` follows the join.
    fn new(
        query: &Query<'q>,
        inputs: &'q [Mir],
        classes: &Classes<'_>,
        inner: usize,
        then: Mfp,
    ) -> Option<Pairing<'q>> {
        let (own, base) = Mfp::extract_from(unarranged(&inputs[inner]));
        let stored = Stored::of(base)?;
        let mut types = classes.types[classes.columns[1 - inner].clone()].to_vec();
        let width = types.len();
        types.extend_from_slice(stored.types);
        let mut block = query.planner.at_this_time(own);
        block.permute_input(&|column| column + width, types.len());
        let at = if inner == 0 { block.output_arity() } else { 0 };
        block.projection.splice(at..at, 0..width);
        let equalities = classes.members.iter().flat_map(|class| {
            // A class of one says that its member is not NULL.
            let others = class.iter().skip(usize::from(class.len() > 1));
            others.map(|member| equality(&class[0], member, &classes.types))
        });
        Some(Pairing {
            stored,
            block: block.filter(equalities).compose(then),
            types,
        })
    }

    fn width(&self) -> usize {
        self.types.len() - self.stored.types.len()
    }

    fn is_outer(&self, e: &ScalarExpr) -> bool {
        reads_only(e, &|column| column < self.width())
    }

    /// Whether a condition calls one of these functions with `e` and a value of the outer row.
    fn compares(&self, conditions: &[ScalarExpr], e: &ScalarExpr, names: &[&str]) -> bool {
        conditions.iter().any(|condition| {
            matches!(as_call(condition), Some((name, [left, right])) if names.contains(&name)
                && (peeled(left) == peeled(e) && self.is_outer(right)
                    || peeled(right) == peeled(e) && self.is_outer(left)))
        })
    }

    /// The demand on the relation's rows for one outer row. `None` if these belong to several groups.
    fn demand(&self, conditions: &[ScalarExpr], first: &FirstRows) -> Option<FirstRows> {
        let mut first = first.map(&|e| over_input(&self.block, e))?;
        let is_fixed =
            |e: &ScalarExpr| self.is_outer(e) || self.compares(conditions, e, &EQUAL[..2]);
        if !std::mem::take(&mut first.group).iter().all(is_fixed) {
            return None;
        }
        first.order.retain(|term| !is_fixed(&term.expr));
        let width = self.width();
        let is_inner = |e: &ScalarExpr| reads_only(e, &|column| column >= width);
        first.map(&|e| is_inner(e).then(|| permuted(e, &|column| column - width)))
    }
}

/// The last one makes values equal that an order tells apart.
const EQUAL: [&str; 3] = ["eq", "is_not_distinct_from", "bpchareq"];
const UNEQUAL: [&str; 4] = ["lt", "le", "gt", "ge"];

fn is_long_list(condition: &ScalarExpr) -> bool {
    let is_comparison = |(name, _)| EQUAL.contains(&name) || UNEQUAL.contains(&name);
    let mut bytes = 0;
    condition.visit(&mut |e| {
        if let ScalarExpr::Literal(Ok(value), _) = e {
            bytes += size_of::<Row>() + value.as_ref().byte_len();
        }
    });
    bytes > LIST_BYTES_MAX && !as_call(condition).is_some_and(is_comparison)
}

/// The condition that two members of a class are equal, in a form from which spans follow.
fn equality(left: &ScalarExpr, right: &ScalarExpr, types: &[ColumnType]) -> ScalarExpr {
    let form = |e: &ScalarExpr| match e.typ(types).ty {
        ty if has_padding(&ty) => canonical(e.clone(), &ty.without_typmod()),
        _ => e.clone(),
    };
    let is_char = |e: &ScalarExpr| matches!(e.typ(types).ty, repr::SqlType::Char(_));
    let untrimmed = |e: &ScalarExpr| match as_call(e) {
        Some(("key_canonical", [arg])) => arg.clone(),
        _ => e.clone(),
    };
    match (as_call(left), as_call(right)) {
        (Some(("make_record", [left])), Some(("make_record", [right]))) => {
            test("is_not_distinct_from", vec![form(left), form(right)])
        }
        _ if is_char(left) && is_char(right) => {
            test("bpchareq", vec![untrimmed(left), untrimmed(right)])
        }
        _ => test("eq", vec![form(left), form(right)]),
    }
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
        let can_hash = self.env.paths != PathChoice::Indexes
            && !equivalences.is_empty()
            && conditions(&block).iter().all(is_of_one_input);
        for inner in (0..inputs.len()).rev().filter(|_| inputs.len() == 2) {
            let (of_outer, others) = only.split(&|e| classes.over_input(e, 1 - inner));
            let then = others.filter(Mfp::identity(block.input_arity));
            let then = then.compose(block.clone());
            if let Some(probe) = self.probe(inputs, &classes, inner, then, Some(first))? {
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

    /// The step that joins rows of one of two inputs with the `inner` one and applies a block, if an
    /// index serves a probe. With `first`, the index must also have its order.
    pub fn probe(
        &self,
        inputs: &'q [Mir],
        classes: &Classes<'_>,
        inner: usize,
        then: Mfp,
        first: Option<&FirstRows>,
    ) -> Result<Option<Step<'q>>, SqlError> {
        let pairing = Pairing::new(self, inputs, classes, inner, then);
        let Some(pairing) = pairing.filter(|_| self.env.paths != PathChoice::Scans) else {
            return Ok(None);
        };
        let probe = self.planner.plan_probe(&pairing, first)?;
        Ok(probe.map(|probe| Step::Probe(Box::new(probe))))
    }
}

impl<'q> AccessPlanner<'q> {
    /// The probe of the index of which most parts are known.
    fn plan_probe(
        &self,
        pairing: &Pairing<'q>,
        first: Option<&FirstRows>,
    ) -> Result<Option<Probe<'q>>, SqlError> {
        let (relations, stored) = (self.env.relations, pairing.stored);
        let is_forced = self.env.paths == PathChoice::Indexes || relations.records_visits();
        if relations.size(stored.id)? < SMALL_ROWS && !is_forced {
            return Ok(None);
        }
        let (all, width) = (conditions(&pairing.block), pairing.width());
        let first = match first.map(|first| pairing.demand(&all, first)) {
            Some(None) => return Ok(None),
            first => first.flatten(),
        };
        let (own, mixed): (Vec<_>, Vec<_>) =
            (all.iter().cloned()).partition(|e| reads_only(e, &|column| column >= width));
        let own: Vec<_> = own.iter().map(|e| permuted(e, &|c| c - width)).collect();
        let indexes = relations.indexes(stored.id);
        let mut candidates = vec![];
        for (at, index) in indexes.iter().enumerate() {
            if index.kind == IndexKind::Inverted || !is_usable(index, &own, stored.types) {
                continue;
            }
            let key: Vec<_> = index
                .key
                .iter()
                .map(|e| permuted(e, &|c| c + width))
                .collect();
            let equal = key.iter().take_while(|e| pairing.compares(&all, e, &EQUAL));
            let equal = equal.count();
            let is_tied = |e: &ScalarExpr| pairing.compares(&mixed, e, &EQUAL);
            let is_bounded =
                (key.get(equal)).is_some_and(|e| pairing.compares(&mixed, e, &UNEQUAL));
            // With an equality that the index does not serve, a hash join reads fewer rows.
            let has_other_key = mixed
                .iter()
                .any(|e| as_call(e).is_some_and(|(f, _)| EQUAL.contains(&f)));
            let narrows = key[..equal].iter().any(is_tied) || is_bounded && !has_other_key;
            let fits = |first| Fit::after(index, equal, first).is_some();
            if narrows && first.as_ref().is_none_or(fits) {
                candidates.push((equal, is_bounded, at, key));
            }
        }
        candidates.sort_by_key(|(equal, is_bounded, ..)| std::cmp::Reverse((*equal, *is_bounded)));
        for (.., at, key) in candidates {
            if let OpenedIndex::Local(mut by) = relations.open(stored.id, at)? {
                let read = || pairing.block.demand().into_iter();
                by.select_columns(&|| read().filter_map(|c| c.checked_sub(width)).collect());
                return Ok(Some(Probe {
                    by,
                    index: indexes[at].clone(),
                    key,
                    types: pairing.types.clone(),
                    conditions: all.into_iter().filter(|e| !is_long_list(e)).collect(),
                    first,
                    then: MfpPlan::with_ctx(pairing.block.clone(), self.env.ctx.clone()),
                }));
            }
        }
        Ok(None)
    }
}
