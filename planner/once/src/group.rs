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
//! Empty input has no groups, even with an empty key: the plan itself adds the row of an aggregate
//! without GROUP BY. Minima and maxima without a key are read from an index where that is possible.

use super::keyed::KeyTable;
use super::pipeline::{Pipeline, RowBuffer, Step};
use super::running::PartialAggregate;
use super::{Next, Query};
use plan::agg::AggregateExpr;
use plan::memory::MemoryReservation;
use plan::mfp::{Mfp, MfpPlan, MfpScratch, Values};
use plan::mir::Mir;
use plan::scalar::{Func, ScalarExpr};
use repr::{Datum, Diff, RowPacker, SqlError, SqlState, SqlType};

/// How many groups are worked on between two looks whether the query is to go on.
const CHECK_GROUPS: usize = 1 << 12;

/// Groups rows by their first values; the others are arguments of aggregates.
struct Grouping<'a> {
    key: usize,
    aggregates: Vec<Aggregate<'a>>,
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

/// The groups that one thread has seen.
struct Groups {
    keys: KeyTable,
    /// Those of each group, one after another.
    partials: Vec<PartialAggregate>,
    held: MemoryReservation,
    /// What the groups of others held that were added to these.
    added: Vec<MemoryReservation>,
    scratch: MfpScratch,
    packer: RowPacker,
}

impl<'q> Query<'q> {
    /// The group keys are canonical ones: of numerics that differ in scale only, the shortest.
    pub fn reduce(
        &mut self,
        input: &Mir,
        group_key: &[ScalarExpr],
        aggregates: &[AggregateExpr],
    ) -> Result<Pipeline<'q>, SqlError> {
        if group_key.is_empty()
            && let Some(extremes) = self.extremes(input, aggregates)?
        {
            return Ok(extremes);
        }
        let types = input.types();
        let key = group_key.iter();
        let key = key.map(|e| canonical(e.clone(), &e.typ(&types).ty));
        let mut computed: Vec<ScalarExpr> = key.collect();
        let aggregates = aggregates.iter().map(|expr| {
            let argument = match expr.expr.as_literal() {
                Some(literal) => Argument::Literal(literal),
                None => {
                    computed.push(expr.expr.clone());
                    Argument::Value(computed.len() - 1)
                }
            };
            Aggregate { expr, argument }
        });
        let grouping = Grouping {
            key: group_key.len(),
            aggregates: aggregates.collect(),
        };
        let (block, base) = Mfp::extract_from(input);
        let arity = block.output_arity();
        let outputs = arity..arity + computed.len();
        let block = self.at_this_time(block);
        let block = block.map(computed).project(outputs);
        let input = self.measured(input, |query| query.build_block(base, block))?;
        let input = self.ensure_consolidated(input)?;
        let groups = self.groups(input, &grouping)?;
        Ok(Pipeline::of_rows(groups))
    }

    fn groups(
        &self,
        mut input: Pipeline<'_>,
        grouping: &Grouping<'_>,
    ) -> Result<RowBuffer, SqlError> {
        // The last block need not pack what is taken apart at once.
        let block = match input.steps.pop() {
            Some(Step::Block(block)) => block.mfp().clone(),
            last => {
                input.steps.extend(last);
                Mfp::identity(grouping.values())
            }
        };
        let block = MfpPlan::of_values(block, self.env.ctx.clone());
        let ledger = &self.ledger;
        let begin = || Groups {
            keys: KeyTable::default(),
            partials: vec![],
            held: ledger.held(),
            added: vec![],
            scratch: MfpScratch::new(),
            packer: RowPacker::new(),
        };
        let groups = self.share(&input, &begin, &|groups, row, diff| {
            let Groups {
                keys,
                partials,
                held,
                scratch,
                packer,
                added: _,
            } = groups;
            let added = block.with_values(row, scratch, |values| {
                grouping.add(values, diff, keys, partials, packer)
            })?;
            if let Some(more) = added {
                held.add(more?)?;
            }
            Ok(Next::More)
        })?;
        let mut groups = groups.into_iter();
        let mut all = groups.next().unwrap_or_else(begin);
        let check = self.env.limits.check;
        groups.try_for_each(|more| grouping.merge(&mut all, more, check))?;

        let (mut rows, mut packer) = (RowBuffer::new(&self.ledger), RowPacker::new());
        let width = grouping.aggregates.len();
        let mut order: Vec<usize> = (0..all.keys.rows.len()).collect();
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
        Ok(rows)
    }
}

impl Grouping<'_> {
    /// How many values a row has.
    fn values(&self) -> usize {
        let arguments = self.aggregates.iter();
        let arguments = arguments.filter(|a| matches!(a.argument, Argument::Value(_)));
        self.key + arguments.count()
    }

    /// Takes in a row; returns how many bytes more are held.
    #[inline]
    fn add(
        &self,
        values: Values<'_, '_>,
        diff: Diff,
        keys: &mut KeyTable,
        partials: &mut Vec<PartialAggregate>,
        packer: &mut RowPacker,
    ) -> Result<usize, SqlError> {
        if diff < 0 {
            return Err(SqlError::new(
                SqlState::INTERNAL_ERROR,
                "an aggregated row has a negative multiplicity",
            ));
        }
        let (group, is_new) = if self.key == 0 && !keys.rows.is_empty() {
            (0, false)
        } else {
            packer.clear();
            (0..self.key).for_each(|at| packer.push(values.get(at)));
            keys.number(packer.as_row_ref())
        };
        let width = self.aggregates.len();
        let mut more = 0;
        if is_new {
            partials.extend(
                self.aggregates
                    .iter()
                    .map(|a| PartialAggregate::new(a.expr)),
            );
            more += packer.byte_len() + KeyTable::ROW_BYTES + width * size_of::<PartialAggregate>();
        }
        let partials = &mut partials[group * width..(group + 1) * width];
        for (partial, aggregate) in partials.iter_mut().zip(&self.aggregates) {
            let value = match aggregate.argument {
                Argument::Value(at) => values.get(at),
                Argument::Literal(literal) => literal,
            };
            more += partial.add(&aggregate.expr.func, value, diff);
        }
        Ok(more)
    }

    /// Adds what another thread has seen.
    fn merge(
        &self,
        all: &mut Groups,
        more: Groups,
        check: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let width = self.aggregates.len();
        all.added.push(more.held);
        let mut partials = more.partials.into_iter();
        for (at, key) in more.keys.rows.iter().enumerate() {
            if at.is_multiple_of(CHECK_GROUPS) {
                check()?;
            }
            let own = partials.by_ref().take(width);
            let (group, is_new) = all.keys.number(key);
            if is_new {
                all.held.add(key.byte_len() + KeyTable::ROW_BYTES)?;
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

/// The representative of all values that equal the expression's, which is of this type.
pub(super) fn canonical(of: ScalarExpr, ty: &SqlType) -> ScalarExpr {
    if ty.needs_key_canonical() {
        ScalarExpr::call(Func::get("key_canonical"), vec![of], ty.clone())
    } else {
        of
    }
}
