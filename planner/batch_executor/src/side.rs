//! The inputs of a join, and what is known of them before an order is chosen.

use super::access::{Access, Path, Stored, is_usable};
use super::anti::unarranged;
use super::expressions::{
    as_call, conditions, has_padding, is_not_null, over_input, peeled, permuted, widened,
};
use super::join::Classes;
use super::join_order::{CountedTie, Order, Side, order};
use super::pipeline::{Pipeline, RowBuffer, Source};
use super::probe::{Pairing, ProbePath};
use super::profile::ScanOperators;
use super::restriction::Restriction;
use super::spill::spool::Materialized;
use super::{AccessPlanner, IndexKind, Next, OpenedIndex, PathChoice, Query};
use hashbrown::HashMap;
use plan::mfp::{Mfp, MfpPlan, MfpScratch};
use plan::mir::Mir;
use plan::scalar::ScalarExpr;
use plan::scalar::widening::Widening;
use repr::{GlobalId, Row, RowArena, RowList, RowPacker, SqlError};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// Scans of fewer rows are gathered before an order is looked for: then their size is known.
const SMALL_ROWS: u64 = 256;
/// The same for an index. It has counted its rows, and a lookup or a LIMIT may need only a few of them.
const SMALL_INDEXED_ROWS: u64 = 32;
/// Rows from which the size of others is guessed.
pub(super) const SAMPLED_ROWS: usize = 128;
/// The sample of stored relations, by the cost of the best order so far. A few lookups are cheaper than
/// any sample. The small sample shows neither a filter that keeps one row in hundreds, nor how many
/// thousand values a column has.
const SAMPLES: [(f64, usize); 2] = [(2_000.0, SAMPLED_ROWS), (100_000.0, 1024)];
/// Without a sample, a value that is not unique is taken to occur so often.
const ROWS_PER_VALUE: f64 = 4.0;
/// For so many outer rows, the rows of a probe are counted.
const COUNTED_PROBES: usize = 8;
/// If the best order costs more than this, the partners of inputs with very few rows are counted.
const COUNTED_PARTNERS_COST_MIN: f64 = 10_000.0;
/// With [`PathChoice::Indexes`], a scan counts as so much more work than it is.
const SCAN_PENALTY: f64 = 1e6;

/// One input of a join.
pub(super) struct Input<'q> {
    pub plan: &'q Mir,
    /// Its place among the inputs, and that of its columns among theirs.
    pub position: usize,
    pub columns: Range<usize>,
    pub from: From<'q>,
    /// Conditions that its rows satisfy.
    pub only: Restriction,
    pub scan: Option<ScanOperators>,
    pub side: Side,
    /// As [`Side::indexes`]: the position of each index, and its leading parts.
    pub indexes: Vec<(usize, Vec<IndexPart>)>,
}

pub(super) enum From<'q> {
    /// A relation with many rows, the block that they go through, and the path for that block.
    Relation {
        stored: Stored<'q>,
        block: Mfp,
        access: Box<Access<'q>>,
    },
    Rows(Materialized),
}

/// A part of an index's key whose value a join knows.
pub(super) enum IndexPart {
    /// The join makes it equal to something. `member` is over the columns of all inputs.
    Tied {
        class: usize,
        member: ScalarExpr,
        /// Set if the member is the part as a wider integer.
        widening: Option<&'static Widening>,
    },
    /// The input's own block gives it this value.
    Constant(ScalarExpr),
}

impl IndexPart {
    pub fn widening(&self) -> Option<&'static Widening> {
        match self {
            IndexPart::Tied { widening, .. } => *widening,
            IndexPart::Constant(_) => None,
        }
    }

    fn class(&self) -> Option<usize> {
        match self {
            IndexPart::Tied { class, .. } => Some(*class),
            IndexPart::Constant(_) => None,
        }
    }
}

impl<'q> Input<'q> {
    pub fn is_empty(&self) -> bool {
        matches!(&self.from, From::Rows(rows) if rows.row_count() == 0)
    }

    /// Gives the input fewer rows, which still include all that the join needs.
    pub fn replace(&mut self, from: From<'q>) {
        self.from = from;
        self.count();
    }

    fn count(&mut self) {
        let side = &mut self.side;
        match &self.from {
            From::Relation { access, .. } => {
                (side.rows, side.read_cost) = (access.rows as f64, access.cost as f64);
            }
            From::Rows(rows) => {
                let rows = rows.row_count() as f64;
                (side.rows, side.scanned, side.read_cost) = (rows, rows, rows);
                side.indexes.clear();
                self.indexes.clear();
            }
        }
    }
}

/// Rows that stand for all of an input's.
pub(super) struct Sample {
    pub rows: RowList,
    /// How many the input has.
    pub of: f64,
}

impl<'q> Query<'q> {
    /// The input at this position of a join.
    pub fn input(
        &mut self,
        plan: &'q Mir,
        at: usize,
        only: &Restriction,
        classes: &Classes<'_>,
    ) -> Result<Input<'q>, SqlError> {
        let (plan, columns) = (unarranged(plan), classes.columns[at].clone());
        let from = self.from(plan, only)?;
        let (indexes, random_cost) = match &from {
            From::Relation { stored, block, .. } => (
                self.planner.indexes(*stored, block, &columns, classes)?,
                self.env.relations.random_cost(stored.id),
            ),
            From::Rows(_) => (vec![], 1),
        };
        let keys = plan.keys();
        let is_unique = |class: &usize| {
            let member = classes.member(*class, &|c| columns.contains(&c));
            matches!(member, Some(ScalarExpr::Column(c)) if keys.contains(&vec![c - columns.start]))
        };
        let stored = Stored::of(Mfp::base_of(plan));
        let stored = stored.map(|stored| self.env.relations.size(stored.id));
        let stored = stored.transpose()?.map(|size| size as f64);
        let side = Side {
            rows: 0.0,
            scanned: stored.unwrap_or_default(),
            read_cost: 0.0,
            stored,
            classes: vec![],
            probes: vec![],
            counted: vec![],
            random_cost: random_cost as f64,
            unique: (0..classes.members.len()).filter(is_unique).collect(),
            indexes: indexes
                .iter()
                .map(|(_, parts)| parts.iter().filter_map(IndexPart::class).collect())
                .collect(),
        };
        let mut input = Input {
            plan,
            position: at,
            columns,
            from,
            only: only.clone(),
            scan: self.scan_operators(plan),
            side,
            indexes,
        };
        input.count();
        Ok(input)
    }

    /// The rows of an input, and what is still to be done with them: they have so many columns then.
    pub fn rows_of(
        &mut self,
        from: From<'q>,
        arity: usize,
    ) -> Result<(Pipeline<'q>, Mfp), SqlError> {
        Ok(match from {
            From::Relation {
                stored,
                block,
                access,
            } => (self.source(stored, *access, &block)?, block),
            From::Rows(rows) => (Pipeline::of_shared(rows), Mfp::identity(arity)),
        })
    }

    /// The rows of an input, if they are in memory and a pipeline may depend on their values.
    pub fn inspectable<'f>(&self, from: &'f From<'q>) -> Option<&'f RowBuffer> {
        let From::Rows(Materialized::Memory(rows)) = from else {
            return None;
        };
        let is_working = (self.working.as_ref()).is_some_and(|of| Arc::ptr_eq(of, rows));
        (!is_working).then_some(rows)
    }

    fn from(&mut self, plan: &'q Mir, only: &Restriction) -> Result<From<'q>, SqlError> {
        if let Some(rows) = self.computed_subquery(plan) {
            let rows = self.then(rows, only.filter(Mfp::identity(plan.arity())));
            return self.gathered(rows).map(From::Rows);
        }
        let (block, base) = Mfp::extract_from(plan);
        if let Some(stored) = Stored::of(base) {
            let block = self.planner.at_this_time(block);
            let Some(rows) = self.known_rows(stored, &block, only)? else {
                return self.stored_input(plan, stored, only.filter(block));
            };
            let rows = self.measured(plan, |_| Ok(rows))?;
            return self.gathered(rows).map(From::Rows);
        }
        let rows = self.build(plan, only)?;
        let rows = self.ensure_consolidated(rows)?;
        self.gathered(rows).map(From::Rows)
    }

    /// `plan` is the input that reads the relation.
    pub fn stored_input(
        &mut self,
        plan: &'q Mir,
        stored: Stored<'q>,
        block: Mfp,
    ) -> Result<From<'q>, SqlError> {
        if let Some(rows) = self.kept_rows(stored, &block) {
            let rows = self.measured(plan, |_| Ok(rows))?;
            return self.gathered(rows).map(From::Rows);
        }
        let access = self.planner.access(stored, &conditions(&block))?;
        let stays = match access.path {
            Path::Scan if self.env.paths.avoids_scans() => true,
            Path::Scan => access.rows > SMALL_ROWS,
            Path::Local(_) => access.rows > SMALL_INDEXED_ROWS,
            Path::Remote(_) => false,
        };
        if stays {
            return Ok(From::Relation {
                stored,
                block,
                access: Box::new(access),
            });
        }
        let rows = self.measured(plan, |query| query.read_by(stored, access, block))?;
        self.gathered(rows).map(From::Rows)
    }

    /// As [`Query::gather`], without copying rows that are in memory already.
    pub fn gathered(&self, rows: Pipeline<'q>) -> Result<Materialized, SqlError> {
        match rows {
            Pipeline {
                source: Source::Rows(rows),
                steps,
                ..
            } if steps.is_empty() => Ok(Materialized::Memory(rows)),
            rows => self.gather(&rows),
        }
    }
}

impl<'q> AccessPlanner<'q> {
    /// Notes for each stored relation how many rows a probe would read for a row of each other input.
    /// Only inputs that the filter relates need a probe: equalities alone are lookups by keys.
    pub fn count_probes(
        &self,
        inputs: &mut [Input<'q>],
        classes: &Classes<'_>,
        filter: &[ScalarExpr],
    ) -> Result<(), SqlError> {
        let mut related = BTreeSet::new();
        for condition in filter {
            let input_of = |column| classes.columns.iter().position(|of| of.contains(&column));
            let read = BTreeSet::from_iter(condition.support().into_iter().filter_map(input_of));
            if let [left, right] = Vec::from_iter(read)[..] {
                related.extend([(left, right), (right, left)]);
            }
        }
        for (outer, inner) in related {
            let Some(path) = self.probe_of(inputs, classes, (outer, inner), filter)? else {
                continue;
            };
            let sample = match &inputs[outer].from {
                From::Relation { stored, block, .. } => {
                    let mut sample = self.sample_stored(stored.id, block, SAMPLED_ROWS)?.rows;
                    if sample.is_empty() {
                        // The rows that a filter drops tell more than a guess.
                        sample = self
                            .sample_stored(stored.id, &unfiltered(block), SAMPLED_ROWS)?
                            .rows;
                    }
                    sample
                }
                From::Rows(rows) => rows.sample(COUNTED_PROBES)?,
            };
            let size = inputs[inner].side.scanned;
            let every = sample.len().div_ceil(COUNTED_PROBES).max(1);
            // The guess counts as one more row of the sample, which may be empty.
            let (mut probes, mut found) = (1.0, ROWS_PER_VALUE);
            for row in sample.iter().step_by(every) {
                let rows = path.count(&row.unpack(), self.env.ctx)?;
                (probes, found) = (probes + 1.0, found + rows.map_or(size, |rows| rows as f64));
            }
            inputs[inner].side.probes.push((outer, found / probes));
        }
        Ok(())
    }

    /// The order in which to join the inputs.
    pub fn join_order(
        &self,
        inputs: &mut [Input<'q>],
        classes: &Classes<'_>,
        demand: Option<u64>,
    ) -> Result<Order, SqlError> {
        let best_order = |inputs: &[Input<'q>]| {
            let sides: Vec<_> = inputs.iter().map(|input| &input.side).collect();
            order(&sides, demand)
        };
        for input in &mut *inputs {
            let is_gathered = matches!(input.from, From::Rows(_));
            self.estimate(input, classes, if is_gathered { SAMPLED_ROWS } else { 0 })?;
            if !is_gathered && self.env.paths.avoids_scans() {
                input.side.read_cost = input.side.read_cost.max(1.0) * SCAN_PENALTY;
            }
        }
        let mut best = best_order(inputs);
        for (cost_min, rows) in SAMPLES {
            if best.cost > cost_min {
                (inputs.iter_mut()).try_for_each(|input| self.estimate(input, classes, rows))?;
                best = best_order(inputs);
            }
        }
        // With a demand, the cost depends on the page, and pages must agree on the order.
        if demand.is_none()
            && best.cost > COUNTED_PARTNERS_COST_MIN
            && self.count_partners(inputs, classes)?
        {
            best = best_order(inputs);
        }
        Ok(best.order)
    }

    /// Corrects the estimates for skewed keys, and returns whether there was one to correct.
    ///
    /// A sample tells how many rows the average key has. But a filter often leaves only a few rows of a dimension,
    /// whose keys are far more or less frequent. An index counts the partners of those rows.
    fn count_partners(
        &self,
        inputs: &mut [Input<'q>],
        classes: &Classes<'_>,
    ) -> Result<bool, SqlError> {
        let mut has_counted = false;
        for outer in 0..inputs.len() {
            let few = match &inputs[outer].from {
                From::Rows(rows) if rows.row_count() <= COUNTED_PROBES => {
                    rows.sample(COUNTED_PROBES)?
                }
                From::Rows(_) | From::Relation { .. } => continue,
            };
            let columns = Vec::from_iter(inputs[outer].columns.clone());
            for inner in 0..inputs.len() {
                let Some(class) = inputs[inner].side.foreign_key_to(&inputs[outer].side) else {
                    continue;
                };
                let From::Relation { stored, block, .. } = &inputs[inner].from else {
                    continue;
                };
                // The estimate of the input's rows has its filter already, so the index must not apply it.
                let block = unfiltered(block);
                let pairing = Pairing::new(*stored, block, classes, inner, &columns, &[]);
                let Some(path) = self.probe_path(&pairing, None)? else {
                    continue;
                };
                let counts = few
                    .iter()
                    .map(|row| path.count(&row.unpack(), self.env.ctx));
                if let Some(rows) = counts.sum::<Result<Option<u64>, _>>()? {
                    let pairs = few.len() as f64 * inputs[inner].side.scanned;
                    let selectivity = (rows.max(1) as f64 / pairs).min(1.0);
                    for (own, other) in [(inner, outer), (outer, inner)] {
                        inputs[own].side.counted.push(CountedTie {
                            other,
                            class,
                            selectivity,
                        });
                    }
                    has_counted = true;
                }
            }
        }
        Ok(has_counted)
    }

    /// The path by which the rows of a stored input can be found for each row of another one.
    fn probe_of(
        &self,
        inputs: &[Input<'q>],
        classes: &Classes<'_>,
        (outer, inner): (usize, usize),
        filter: &[ScalarExpr],
    ) -> Result<Option<ProbePath<'q>>, SqlError> {
        let From::Relation { stored, block, .. } = &inputs[inner].from else {
            return Ok(None);
        };
        let columns = Vec::from_iter(inputs[outer].columns.clone());
        let pairing = Pairing::new(*stored, block.clone(), classes, inner, &columns, filter);
        self.probe_path(&pairing, None)
    }

    /// Guesses the rows of an input and the values of its classes from a sample of this size.
    fn estimate(
        &self,
        input: &mut Input<'q>,
        classes: &Classes<'_>,
        rows: usize,
    ) -> Result<(), SqlError> {
        let sample = match &input.from {
            From::Relation { access, .. } if rows == 0 => Sample {
                rows: RowList::new(),
                of: access.rows as f64,
            },
            From::Relation {
                stored,
                block,
                access,
            } => {
                let mut sample = self.sample_stored(stored.id, block, rows)?;
                sample.of = sample.of.min(access.rows as f64);
                sample
            }
            From::Rows(gathered) => Sample {
                rows: gathered.sample(rows)?,
                of: gathered.row_count() as f64,
            },
        };
        let (columns, side) = (&input.columns, &mut input.side);
        side.rows = sample.of;
        side.classes.clear();
        for class in 0..classes.members.len() {
            let Some(member) = classes.member(class, &|c| columns.contains(&c)) else {
                continue;
            };
            let count = if side.unique.contains(&class) {
                sample.of
            } else if sample.rows.is_empty() {
                sample.of / ROWS_PER_VALUE
            } else {
                self.count_values(&sample, &permuted(member, &|c| c - columns.start))
            };
            side.classes.push((class, count.max(1.0)));
        }
        Ok(())
    }

    /// The rows that a block leaves of a sample of this size.
    pub fn sample_stored(
        &self,
        id: GlobalId,
        block: &Mfp,
        size: usize,
    ) -> Result<Sample, SqlError> {
        let block = MfpPlan::with_ctx(block.clone(), self.env.ctx.clone());
        let (mut scratch, mut packer) = (MfpScratch::new(), RowPacker::new());
        let (mut rows, mut seen) = (RowList::new(), 0);
        self.env.relations.sample(id, size, &mut |row, _| {
            seen += 1;
            packer.clear();
            // The read of all rows meets the error again.
            if matches!(
                block.evaluate_into(row, &mut scratch, &mut packer),
                Ok(true)
            ) {
                rows.push(packer.as_row_ref());
            }
            Ok(Next::More)
        })?;
        let scanned = self.env.relations.size(id)? as f64;
        let kept = (rows.len() as f64).max(0.5) / f64::from(seen.max(1));
        Ok(Sample {
            rows,
            of: scanned * kept,
        })
    }

    /// How many different values an expression has, about: those that the sample has once stand for
    /// many.
    fn count_values(&self, sample: &Sample, of: &ScalarExpr) -> f64 {
        let mut times = HashMap::<Row, u32>::new();
        for row in sample.rows.iter() {
            let arena = RowArena::new();
            if let Ok(value) = of.eval(self.env.ctx, &row.unpack(), &arena) {
                *times.entry(Row::pack_slice(&[value])).or_default() += 1;
            }
        }
        let once = times.values().filter(|times| **times == 1).count() as f64;
        let (seen, all) = (sample.rows.len() as f64, sample.of.max(1.0));
        let values = times.len() as f64;
        if seen >= all {
            values
        } else {
            seen * values / (seen - once + once * seen / all)
        }
    }

    /// The indexes of a relation whose first parts the join makes equal to something.
    fn indexes(
        &self,
        stored: Stored<'q>,
        block: &Mfp,
        columns: &Range<usize>,
        classes: &Classes<'_>,
    ) -> Result<Vec<(usize, Vec<IndexPart>)>, SqlError> {
        let mut tied = vec![];
        for class in 0..classes.members.len() {
            let member = classes.member(class, &|c| columns.contains(&c));
            let own = member.and_then(|e| over_input(block, &permuted(e, &|c| c - columns.start)));
            tied.extend(member.zip(own).map(|(member, own)| (class, member, own)));
        }
        let mut conditions = conditions(block);
        conditions.extend(tied.iter().map(|(_, _, own)| is_not_null(own)));
        let known = |part: &ScalarExpr| {
            let is_part = |e: &ScalarExpr| is_lookup_key(part, e, stored);
            let constant = conditions.iter().find_map(|of| match as_call(of)? {
                ("eq", [e, value] | [value, e]) if is_part(e) && value.as_literal().is_some() => {
                    Some(IndexPart::Constant(value.clone()))
                }
                _ => None,
            });
            let tie = tied.iter().find_map(|(class, member, own)| {
                Some(IndexPart::Tied {
                    widening: lookup_cast(part, own, stored)?,
                    class: *class,
                    member: (*member).clone(),
                })
            });
            tie.or(constant)
        };
        let mut found = vec![];
        for (at, index) in self.env.relations.indexes(stored.id).iter().enumerate() {
            // One value cannot be two parts of a key.
            let mut seen = BTreeSet::new();
            let is_new = |part: &IndexPart| part.class().is_none_or(|class| seen.insert(class));
            let parts: Vec<_> = index
                .key
                .iter()
                .map_while(known)
                .take_while(is_new)
                .collect();
            if !seen.is_empty() && self.can_look_up(stored, at, index, &conditions)? {
                found.push((at, parts));
            }
        }
        Ok(found)
    }

    /// Whether rows that satisfy the conditions can be looked up in the index, one key at a time.
    pub fn can_look_up(
        &self,
        stored: Stored<'q>,
        at: usize,
        index: &super::Index,
        conditions: &[ScalarExpr],
    ) -> Result<bool, SqlError> {
        Ok(self.env.paths != PathChoice::Scans
            && index.kind != IndexKind::Inverted
            && is_usable(index, conditions, stored.types)
            && matches!(
                self.env.relations.open(stored.id, at)?,
                OpenedIndex::Local(_)
            ))
    }
}

/// As [`is_lookup_key`], but `e` may also be the part as a wider integer. The result is that cast then.
pub(super) fn lookup_cast(
    part: &ScalarExpr,
    e: &ScalarExpr,
    stored: Stored<'_>,
) -> Option<Option<&'static Widening>> {
    if is_lookup_key(part, e, stored) {
        return Some(None);
    }
    let (narrow, widening) = widened(e)?;
    is_lookup_key(part, narrow, stored).then_some(Some(widening))
}

/// Whether canonical values of `e` can be looked up as this part of a key. Those of `char(n)` lack the
/// trailing blanks that a table's index has.
fn is_lookup_key(part: &ScalarExpr, e: &ScalarExpr, stored: Stored<'_>) -> bool {
    let (part, e) = (peeled(part), peeled(e));
    match as_call(part) {
        Some(("key_canonical", [trimmed])) => part == e || peeled(trimmed) == e,
        _ => part == e && !has_padding(&e.typ(stored.types).ty),
    }
}

fn unfiltered(block: &Mfp) -> Mfp {
    let mut block = block.clone();
    block.predicates.clear();
    block
}
