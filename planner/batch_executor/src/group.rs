//! Hash aggregation: each group keeps one partial aggregate per function, and each row updates
//! those of its group.
//!
//! ```text
//! Reduce by k: sum(v)
//!
//! thread 1   (a, 1), (b, 2), (a, 3)     ->     a: 4, b: 2
//! thread 2   (b, 5)                     ->     b: 5
//! merged                                       a: 4, b: 7
//! ```
//!
//! Partial aggregates can be merged, so threads need not share a table. Keys are made canonical, so
//! equal values fall into one group. A partial aggregate cannot retract a row, so the input must be
//! consolidated first.
//!
//! A full table takes no new groups. Their rows are sorted on disk, and aggregated by `overflow`.
//!
//! Empty input has no groups, even with an empty key: the plan itself adds the row of an aggregate
//! without GROUP BY. Minima, maxima and DISTINCT need only the first rows of each group: see `first`.

mod overflow;

use super::access::Stored;
use super::evaluator::{Evaluator, may_compile};
use super::expressions::{canonical, has_padding, is_exact};
use super::first::{FirstRows, Term};
use super::keyed::KeyTable;
use super::memory::Reservation;
use super::pipeline::{Pipeline, Source, Step};
use super::restriction::Restriction;
use super::running::PartialAggregate;
use super::sharing::Consumer;
use super::spill::sort::{SortOrder, Sorter};
use super::spill::spool::Spool;
use super::{Next, Query};
use plan::agg::{AggregateExpr, AggregateFunc};
use plan::mfp::{Mfp, MfpPlan, Values};
use plan::mir::Mir;
use plan::scalar::ScalarExpr;
use repr::{Datum, Diff, RowPacker, RowRef, SqlError};
use row_mfp::{RowMfp, View};

/// How many groups are worked on between two looks whether the query is to go on.
const CHECK_GROUPS: usize = 1 << 12;
/// The groups of a full table may still grow, by the table's size divided by this. After that all
/// rows overflow.
const GROWTH_PART: usize = 16;

/// With more minima and maxima than this, all rows are read once instead.
const EXTREMES_MAX: usize = 4;

/// Groups rows by their first values; the others are arguments of aggregates.
struct Grouping<'a> {
    key: usize,
    aggregates: Vec<Aggregate<'a>>,
    can_spill: bool,
}

struct Aggregate<'a> {
    expr: &'a AggregateExpr,
    argument: Argument<'a>,
}

/// Where the argument is: often it is the same for all rows.
enum Argument<'a> {
    Value(usize),
    Literal(Datum<'a>),
}

impl Aggregate<'_> {
    fn counts_distinct(&self) -> bool {
        self.expr.distinct && matches!(self.expr.func, AggregateFunc::Count)
    }
}

impl Argument<'_> {
    #[inline]
    fn value<'v>(&'v self, of_row: impl FnOnce(usize) -> Datum<'v>) -> Datum<'v> {
        match *self {
            Argument::Value(at) => of_row(at),
            Argument::Literal(literal) => literal,
        }
    }
}

/// The groups that one thread has seen.
struct Groups<'q> {
    keys: KeyTable,
    /// Those of each group, one after another.
    partials: Vec<PartialAggregate>,
    held: Reservation,
    /// What the groups of others held that were added to these.
    added: Vec<Reservation>,
    /// The size of the table when it became full.
    full_bytes: Option<usize>,
    overflow: Option<Sorter<'q>>,
    packer: RowPacker,
}

/// The key and the arguments of a row, as a block has computed them.
trait GroupedRow {
    fn pack_key(&self, key: usize, out: &mut RowPacker);
    fn with_argument<R>(&self, at: usize, see: impl FnOnce(&Datum<'_>) -> R) -> R;
}

impl GroupedRow for Values<'_, '_> {
    fn pack_key(&self, key: usize, out: &mut RowPacker) {
        (0..key).for_each(|at| out.push(self.get(at)));
    }

    fn with_argument<R>(&self, at: usize, see: impl FnOnce(&Datum<'_>) -> R) -> R {
        see(&self.get(at))
    }
}

impl GroupedRow for View<'_, '_> {
    #[inline(always)]
    fn pack_key(&self, key: usize, out: &mut RowPacker) {
        self.pack(0..key, out);
    }

    #[inline(always)]
    fn with_argument<R>(&self, at: usize, see: impl FnOnce(&Datum<'_>) -> R) -> R {
        see(self.value(at))
    }
}

/// The input of an aggregation, as a block that gives the key and then the arguments.
pub(super) struct GroupInput<'q> {
    pub base: &'q Mir,
    pub block: Mfp,
    key: usize,
    /// Their arguments are columns of the block's output, or literals.
    aggregates: Vec<AggregateExpr>,
}

impl<'q> GroupInput<'q> {
    /// The group keys are canonical ones: of numerics that differ in scale only, the shortest.
    pub fn new(input: &'q Mir, group_key: &[ScalarExpr], aggregates: &[AggregateExpr]) -> Self {
        let types = input.types();
        let key = group_key.iter();
        let key = key.map(|e| canonical(e.clone(), &e.typ(&types).ty));
        let mut computed: Vec<ScalarExpr> = key.collect();
        let mut aggregates = aggregates.to_vec();
        for AggregateExpr { expr, .. } in &mut aggregates {
            if expr.as_literal().is_none() {
                computed.push(std::mem::replace(expr, ScalarExpr::Column(computed.len())));
            }
        }
        let (block, base) = Mfp::extract_from(input);
        let outputs = block.output_arity()..block.output_arity() + computed.len();
        GroupInput {
            base,
            block: block.map(computed).project(outputs),
            key: group_key.len(),
            aggregates,
        }
    }

    /// Demands whose rows together give the same groups as all rows; none if there are no such.
    pub fn demands(&self) -> Vec<FirstRows> {
        let first = |order, with_ties| FirstRows {
            group: (0..self.key).map(ScalarExpr::Column).collect(),
            order,
            rows: 1,
            with_ties,
        };
        let of_extreme = |aggregate: &AggregateExpr| {
            let (desc, ty) = match &aggregate.func {
                AggregateFunc::Min(ty) => (false, ty),
                AggregateFunc::Max(ty) => (true, ty),
                _ => return None,
            };
            let term = Term {
                expr: aggregate.expr.clone(),
                desc,
                nulls_last: true,
            };
            // Of equal values that are not identical a certain one is wanted.
            (!has_padding(ty)).then(|| first(vec![term], !is_exact(ty)))
        };
        match self.aggregates.len() {
            0 => vec![first(vec![], false)],
            1..=EXTREMES_MAX => {
                let each: Option<_> = self.aggregates.iter().map(of_extreme).collect();
                each.unwrap_or_default()
            }
            _ => vec![],
        }
    }
}

impl<'q> Query<'q> {
    /// `only` is over the columns of the key.
    pub fn reduce(
        &mut self,
        plan: &'q Mir,
        group_key: &[ScalarExpr],
        aggregates: &[AggregateExpr],
        only: &Restriction,
    ) -> Result<Pipeline<'q>, SqlError> {
        let input = GroupInput::new(plan, group_key, aggregates);
        let demands = input.demands();
        let GroupInput {
            base,
            block,
            key,
            aggregates,
        } = input;
        let block = self.planner.at_this_time(block);
        if aggregates.is_empty()
            && let Some(keys) = self.known_distinct_rows(base, &block, only)?
        {
            return Ok(keys);
        }
        if let Some(stored) = Stored::of(base).filter(|of| self.env.relations.is_remote(of.id))
            && let block = only.filter(block.clone())
            && let Some(partial) =
                self.partial_groups(stored, &block, key, &aggregates, demands.first())?
        {
            let groups = self.groups(partial.rows, &Grouping::new(key, &partial.merged))?;
            return Ok(self.then(groups, partial.then));
        }
        let rows = self.measured(plan, |query| {
            let mut firsts = vec![];
            for first in &demands {
                match query.first_rows(base, &block, only, first)? {
                    Some(rows) => firsts.push(rows),
                    None => return query.build_block(base, block, only),
                }
            }
            match firsts.len() {
                0 => query.build_block(base, block, only),
                1 => Ok(firsts.remove(0)),
                _ => Ok(Pipeline::new(Source::Several(firsts))),
            }
        })?;
        let rows = self.ensure_consolidated(rows)?;
        self.groups(rows, &Grouping::new(key, &aggregates))
    }

    fn groups(
        &self,
        mut input: Pipeline<'_>,
        grouping: &Grouping<'_>,
    ) -> Result<Pipeline<'q>, SqlError> {
        // The last block need not pack what is taken apart at once.
        let block = match input.steps.pop() {
            Some(Step::Block(block)) => block.mfp().clone(),
            last => {
                input.steps.extend(last);
                Mfp::identity(grouping.values())
            }
        };
        let ctx = self.env.ctx;
        let block = MfpPlan::of_values(block, ctx.clone());
        let (memory, check) = (&self.memory, self.env.limits.check);
        let sorter = || Sorter::new(SortOrder::by_key(grouping.key), memory, check);
        let begin = || {
            let groups = Groups {
                keys: KeyTable::default(),
                partials: vec![],
                held: memory.held(),
                added: vec![],
                full_bytes: None,
                overflow: None,
                packer: RowPacker::new(),
            };
            (groups, Evaluator::default())
        };
        let take = |(groups, evaluator): &mut (_, Evaluator), row: RowRef<'_>, diff| {
            if diff < 0 {
                return Err(SqlError::internal(
                    "an aggregated row has a negative multiplicity",
                ));
            }
            let compile = || {
                let (block, arguments) = (block.mfp(), grouping.key..grouping.values());
                (row.arity() == block.input_arity && may_compile(block, ctx))
                    .then(|| RowMfp::with_values(block, arguments).with_ctx(ctx.clone()))
            };
            let added = evaluator.try_view(compile, &[row], |row| {
                grouping.take(&row, diff, groups, &sorter)
            });
            let added = added.map_or_else(
                || {
                    block.with_values(row, evaluator.scratch(), |row| {
                        grouping.take(&row, diff, groups, &sorter)
                    })
                },
                Ok,
            );
            added?.unwrap_or(Ok(()))
        };
        let consumer = Consumer {
            begin: &begin,
            take: &take,
            block: Some(block.mfp()),
            keeps_order: false,
            is_divisible: grouping.is_divisible(),
        };
        let mut groups = self
            .share(&input, consumer)?
            .into_iter()
            .map(|(groups, _)| groups);
        drop(input);
        let mut all = groups.next().expect("a consumer has a state");
        groups.try_for_each(|more| grouping.merge(&mut all, more, check))?;
        self.finish_groups(all, grouping)
    }

    fn finish_groups(
        &self,
        mut all: Groups<'_>,
        grouping: &Grouping<'_>,
    ) -> Result<Pipeline<'q>, SqlError> {
        let (check, has_overflow) = (self.env.limits.check, all.overflow.is_some());
        let (mut rows, mut packer) = (Spool::new(&self.memory), RowPacker::new());
        let width = grouping.aggregates.len();
        let mut order = match all.overflow.take() {
            Some(sorter) => overflow::aggregate(self, grouping, sorter, &mut all, &mut rows)?,
            None => (0..all.keys.rows.len()).collect(),
        };
        if self.in_order {
            order.sort_unstable_by_key(|group| all.keys.rows.get(*group));
        }
        for group in order {
            if group.is_multiple_of(CHECK_GROUPS) {
                check()?;
            }
            let key = all.keys.rows.get(group);
            packer.clear();
            packer.extend_row(key);
            let partials = &all.partials[group * width..];
            for (partial, aggregate) in partials.iter().zip(&grouping.aggregates) {
                partial.finish(aggregate.expr, &mut packer)?;
            }
            rows.push(packer.as_row_ref(), 1)?;
        }
        drop(all);
        let rows = rows.finish()?.into_pipeline();
        if !(self.in_order && has_overflow) {
            return Ok(rows);
        }
        // Which groups overflow differs from time to time.
        let (sorter, mut sorted) = (
            self.sort(rows, SortOrder::default())?,
            Spool::new(&self.memory),
        );
        sorter.drain(&mut |row, diff| sorted.push(row, diff).map(|()| Next::More))?;
        Ok(sorted.finish()?.into_pipeline())
    }
}

impl<'a> Grouping<'a> {
    /// The arguments of the aggregates are columns or literals.
    fn new(key: usize, aggregates: &'a [AggregateExpr]) -> Grouping<'a> {
        let aggregate = |expr: &'a AggregateExpr| Aggregate {
            expr,
            argument: match (expr.expr.as_column(), expr.expr.as_literal()) {
                (Some(column), _) => Argument::Value(column),
                (None, literal) => Argument::Literal(literal.expect("a column or a literal")),
            },
        };
        let aggregates = Vec::from_iter(aggregates.iter().map(aggregate));
        Grouping {
            key,
            // A single group would have to be read back whole.
            can_spill: key > 0 || aggregates.iter().any(Aggregate::counts_distinct),
            aggregates,
        }
    }

    /// Each thread would keep its own set of the same DISTINCT values. Unless those can spill, a query that fits in
    /// memory could then fail, depending on how many threads are free.
    fn is_divisible(&self) -> bool {
        self.can_spill || !self.aggregates.iter().any(|of| of.expr.distinct)
    }

    /// How many values a row has.
    fn values(&self) -> usize {
        let arguments = self.aggregates.iter();
        let arguments = arguments.filter(|a| matches!(a.argument, Argument::Value(_)));
        self.key + arguments.count()
    }

    fn empty_partials(&self) -> impl Iterator<Item = PartialAggregate> {
        self.aggregates
            .iter()
            .map(|a| PartialAggregate::new(a.expr))
    }

    /// Takes in a row, or sends it to the overflow of a full table.
    #[inline]
    fn take<'q>(
        &self,
        row: &impl GroupedRow,
        diff: Diff,
        groups: &mut Groups<'q>,
        new_sorter: &dyn Fn() -> Sorter<'q>,
    ) -> Result<(), SqlError> {
        let Groups { packer, held, .. } = groups;
        packer.clear();
        row.pack_key(self.key, packer);
        if !self.can_spill {
            let bytes = self.add(row, diff, groups);
            return groups.held.add(bytes);
        }
        if held.is_full() {
            let full_bytes = *groups.full_bytes.get_or_insert(held.bytes());
            let may_grow = held.bytes() - full_bytes <= full_bytes / GROWTH_PART;
            if !may_grow || groups.keys.find(packer.as_row_ref()).is_none() {
                for at in self.key..self.values() {
                    row.with_argument(at, |value| packer.push(*value));
                }
                let overflow = groups.overflow.get_or_insert_with(new_sorter);
                return overflow.push(packer.as_row_ref(), diff);
            }
        }
        let bytes = self.add(row, diff, groups);
        groups.held.grow(bytes)
    }

    /// Adds a row to the group whose key has been packed; returns how many bytes more are held.
    #[inline(always)]
    fn add(&self, row: &impl GroupedRow, diff: Diff, groups: &mut Groups<'_>) -> usize {
        let Groups {
            keys,
            partials,
            packer,
            ..
        } = groups;
        let (group, is_new) = if self.key == 0 && !keys.rows.is_empty() {
            (0, false)
        } else {
            keys.number(packer.as_row_ref())
        };
        let width = self.aggregates.len();
        let mut more = 0;
        if is_new {
            partials.extend(self.empty_partials());
            more += packer.byte_len() + KeyTable::ROW_BYTES + width * size_of::<PartialAggregate>();
        }
        let partials = &mut partials[group * width..(group + 1) * width];
        for (partial, aggregate) in partials.iter_mut().zip(&self.aggregates) {
            let mut add = |value: &Datum<'_>| partial.add(&aggregate.expr.func, value, diff);
            more += match &aggregate.argument {
                Argument::Value(at) => row.with_argument(*at, add),
                Argument::Literal(literal) => add(literal),
            };
        }
        more
    }

    /// Adds what another thread has seen.
    fn merge<'q>(
        &self,
        all: &mut Groups<'q>,
        more: Groups<'q>,
        check: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let width = self.aggregates.len();
        all.added.push(more.held);
        match (&mut all.overflow, more.overflow) {
            (Some(all), Some(more)) => all.append(more)?,
            (Some(_), None) => {}
            (None, more) => all.overflow = more,
        }
        let mut partials = more.partials.into_iter();
        for (at, key) in more.keys.rows.iter().enumerate() {
            if at.is_multiple_of(CHECK_GROUPS) {
                check()?;
            }
            let own = partials.by_ref().take(width);
            let (group, is_new) = all.keys.number(key);
            if is_new {
                all.held.grow(key.byte_len() + KeyTable::ROW_BYTES)?;
                all.partials.extend(own);
                continue;
            }
            let before = &mut all.partials[group * width..];
            for ((before, own), aggregate) in before.iter_mut().zip(own).zip(&self.aggregates) {
                before.merge(own, &aggregate.expr.func);
            }
        }
        Ok(())
    }
}
