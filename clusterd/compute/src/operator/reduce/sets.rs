//! Groups that are loaded whole: those with a mode or a list, and all in a loop.
//!
//! A value is kept with its multiplicity, and is removed when that reaches zero. So the aggregate
//! can be computed again after any deletion. An accumulable aggregate with DISTINCT adds a value to its
//! counters when it appears, and takes it away when it disappears. Only lists are computed from all values
//! after each change.
//!
//! ```text
//! min(v) of one group
//!
//! time  input       values          output
//! 1     +3 +3 +7    {3: 2, 7: 1}    +3
//! 2     -3          {3: 1, 7: 1}
//! 3     -3          {7: 1}          -3 +7
//! ```

use super::list_limit::limit_lists;
use super::statistics::{Frequencies, Ranked, order_record, sort_alike};
use super::values::{Values, datum};
use super::{GroupOutput, LastOutput, compose, negative_group};
use crate::data::ordered::{self, OrderKey};
use crate::data::types::*;
use crate::operator::accum::{Accum, AccumPlan};
use crate::operator::channel::KeyedRows;
use crate::operator::groups::{GroupLogic, Pages, maintain};
use crate::operator::keying::Keying;
use crate::operator::outputs::Changes;
use crate::operator::presorting::presorted;
use crate::trace::footprint::{Footprint, NegativeCounter};
use plan::agg::{AggregateFunc, ReductionKind, Statistic};
use plan::lir::ReducePlan;
use plan::mir::ColumnOrder;
use plan::{AggregateExpr, Mfp, ScalarExpr, guarded};
use repr::{Datum, Row, RowArena, RowPacker, RowRef, SqlError, SqlType};

/// Groups the output of [`keying`].
pub fn reduce<'s>(
    mut keyed: KeyedRows<'s>,
    plan: &ReducePlan,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    if footprint.is_of_query() {
        keyed = limit_lists(keyed, &plan.aggregates, QUERY_LIST_BYTES_MAX, footprint);
    }
    maintain(
        keyed,
        Sets {
            is_presorted: sorted_argument(plan).is_some(),
            ..new_logic(plan, footprint)
        },
        footprint,
        name,
    )
}

/// Evaluates the key and then each aggregate's argument over the output of `input`.
pub fn keying(input: &Mfp, plan: &ReducePlan) -> Keying {
    let args = plan.aggregates.iter().map(|aggregate| &aggregate.expr);
    let exprs: Vec<ScalarExpr> = plan.group_key.iter().chain(args).cloned().collect();
    let (mfp, keys) = (compose(input, &exprs), plan.group_key.len());
    match sorted_argument(plan) {
        Some(column) => presorted(
            mfp,
            keys,
            &[ColumnOrder {
                column,
                desc: false,
                nulls_last: true,
            }],
        ),
        None => Keying::split(&mfp, keys, false),
    }
}

/// The aggregate by whose argument rows are presorted. With a list, `limit_lists` needs plain rows.
fn sorted_argument(plan: &ReducePlan) -> Option<usize> {
    let sorts = |of: &AggregateExpr| matches!(of.func, AggregateFunc::OrderStatistic(..));
    plan.aggregates
        .iter()
        .position(sorts)
        .filter(|_| !plan.aggregates.iter().any(|of| of.func.collects()))
}

/// Computes any aggregates from updates that have the group's key, and a row of their arguments.
pub fn logic_of_rows(plan: &ReducePlan, footprint: &Footprint) -> impl GroupLogic + use<> {
    new_logic(plan, footprint)
}

fn new_logic(plan: &ReducePlan, footprint: &Footprint) -> Sets {
    let aggregates = &plan.aggregates;
    let parts = (0..aggregates.len()).map(|i| Part::new(&aggregates[i], &aggregates[..i]));
    Sets {
        parts: parts.collect(),
        is_presorted: false,
        buffers: Buffers::default(),
        output: GroupOutput::new(plan),
        negative_counter: footprint.negative_counter(),
        list_bytes_max: if footprint.is_of_query() {
            QUERY_LIST_BYTES_MAX
        } else {
            usize::MAX
        },
    }
}

/// Whether the aggregate needs all values of a group in memory.
pub fn keeps_all_values(aggregate: &AggregateExpr) -> bool {
    match Part::new(aggregate, &[]) {
        Part::Mode(_) | Part::List(_) => true,
        Part::Count
        | Part::Sum(_)
        | Part::Distinct(_)
        | Part::Extreme { .. }
        | Part::Ranked { .. } => false,
    }
}

/// Whether the aggregate is computed from all values of a group after each change.
pub fn reads_all_values(aggregate: &AggregateExpr) -> bool {
    matches!(Part::new(aggregate, &[]), Part::List(_))
}

/// How one aggregate is maintained.
enum Part {
    /// The number of values that are not NULL.
    Count,
    Sum(AccumPlan),
    /// A count or sum of the distinct values.
    Distinct(Box<Part>),
    Extreme {
        is_greatest: bool,
        /// The earlier aggregate that has the values, if there is one.
        shared: Option<usize>,
    },
    /// A percentile, or the value at a place.
    Ranked {
        ranked: Ranked,
        /// The aggregate that has the sorted records: this one, or an earlier one.
        holder: usize,
    },
    Mode(Statistic),
    List(AggregateExpr),
}

impl Part {
    fn new(aggregate: &AggregateExpr, earlier: &[AggregateExpr]) -> Part {
        match (&aggregate.func, aggregate.distinct) {
            // Padded text is compared without its padding, unlike the kept values.
            (AggregateFunc::Min(SqlType::Char(_)) | AggregateFunc::Max(SqlType::Char(_)), _) => {
                Part::List(aggregate.clone())
            }
            (AggregateFunc::Count, false) => Part::Count,
            (AggregateFunc::Count, true) => Part::Distinct(Box::new(Part::Count)),
            (func @ (AggregateFunc::Min(_) | AggregateFunc::Max(_)), _) => Part::Extreme {
                is_greatest: matches!(func, AggregateFunc::Max(_)),
                shared: earlier.iter().position(|e| {
                    e.expr == aggregate.expr && matches!(Part::new(e, &[]), Part::Extreme { .. })
                }),
            },
            (AggregateFunc::OrderStatistic(mode @ Statistic::Mode { .. }, _), false) => {
                Part::Mode(mode.clone())
            }
            (AggregateFunc::OrderStatistic(statistic, _), false) => {
                let alike = (0..earlier.len()).filter(|at| sort_alike(&earlier[*at], aggregate));
                Part::Ranked {
                    ranked: Ranked::new(statistic, alike.clone().count()),
                    holder: alike.min().unwrap_or(earlier.len()),
                }
            }
            (func, distinct) if func.kind() == ReductionKind::Accumulable => {
                let plan = AccumPlan::new(std::slice::from_ref(aggregate));
                if distinct {
                    Part::Distinct(Box::new(Part::Sum(plan)))
                } else {
                    Part::Sum(plan)
                }
            }
            _ => Part::List(aggregate.clone()),
        }
    }

    /// Of a group without rows.
    fn state(&self) -> AggregateState {
        match self {
            Part::Count => AggregateState::Count(WideDiff::ZERO),
            Part::Sum(_) => AggregateState::Sum(Accum::default()),
            Part::Distinct(part) => {
                AggregateState::Distinct(Values::default(), Box::new(part.state()))
            }
            Part::Extreme { .. } => AggregateState::Extremes(Values::default()),
            Part::Ranked { .. } => AggregateState::Ranking(Box::new(Pages::in_memory())),
            Part::Mode(_) => AggregateState::Frequencies(Frequencies::default()),
            Part::List(_) => AggregateState::List(Values::default(), 0),
        }
    }

    /// `value`: the argument, packed. `bytes` follows the heap bytes of `kept`.
    #[inline]
    fn apply(
        &self,
        kept: &mut AggregateState,
        value: RowRef<'_>,
        diff: WideDiff,
        bytes: &mut usize,
        buffers: &mut Buffers,
    ) {
        if value.starts_with_null() && !matches!(self, Part::List(_)) {
            return;
        }
        *bytes -= kept.heap_bytes();
        self.keep(kept, value, diff, buffers);
        *bytes += kept.heap_bytes();
    }

    fn keep(
        &self,
        kept: &mut AggregateState,
        value: RowRef<'_>,
        diff: WideDiff,
        buffers: &mut Buffers,
    ) {
        match (self, kept) {
            (Part::List(_), AggregateState::List(values, bytes)) => {
                let before = values.len();
                values.change(value, diff);
                *bytes = *bytes + values.len() * value.byte_len() - before * value.byte_len();
            }
            (Part::List(_), AggregateState::TooMuch) => {}
            (Part::Sum(plan), AggregateState::Sum(accum)) => add(plan, accum, datum(value), diff),
            (Part::Count, AggregateState::Count(count)) => *count += diff,
            (Part::Distinct(part), AggregateState::Distinct(values, kept)) => values
                .change_distinct(value, diff, |value, diff| {
                    part.keep(kept, value, diff, buffers)
                }),
            (Part::Extreme { shared, .. }, AggregateState::Extremes(extremes)) => {
                if shared.is_none() {
                    extremes.change(value, diff);
                }
            }
            (Part::Ranked { ranked, .. }, AggregateState::Ranking(pages)) => {
                let (statistic, record) = (ranked.statistic(), datum(value));
                if !ranked.is_shared() && statistic.value_in(record).is_some() {
                    buffers.row.clear();
                    order_record(statistic, 0, record, &mut buffers.key, &mut buffers.row);
                    pages.add(buffers.row.as_row_ref(), diff);
                }
            }
            (Part::Mode(mode), AggregateState::Frequencies(frequencies)) => {
                if mode.value_in(datum(value)).is_some() {
                    frequencies.change(value, diff);
                }
            }
            _ => unreachable!("parts and what they keep are made together"),
        }
    }

    /// Appends the value of aggregate number `own`.
    fn finish(
        &self,
        own: usize,
        states: &mut [AggregateState],
        packer: &mut RowPacker,
    ) -> Result<(), SqlError> {
        let holder = match self {
            Part::Ranked { holder, .. } => *holder,
            Part::Extreme { shared, .. } => shared.unwrap_or(own),
            Part::Distinct(_) | Part::Count | Part::Sum(_) | Part::Mode(_) | Part::List(_) => own,
        };
        match (self, &mut states[holder]) {
            (Part::Distinct(part), AggregateState::Distinct(_, kept)) => {
                part.finish(0, std::slice::from_mut(kept), packer)?
            }
            (Part::Count, AggregateState::Count(count)) => {
                packer.push(Datum::Int64(count.count()?))
            }
            (Part::Sum(plan), AggregateState::Sum(accum)) => plan.finish(accum, packer)?,
            (Part::Extreme { is_greatest, .. }, AggregateState::Extremes(extremes)) => {
                let value = if *is_greatest {
                    extremes.greatest()
                } else {
                    extremes.least()
                };
                packer.push(value.into())
            }
            (Part::Ranked { ranked, .. }, AggregateState::Ranking(pages)) => {
                ranked.move_cursors(pages);
                packer.push(ranked.value(pages)?)
            }
            (Part::Mode(mode), AggregateState::Frequencies(frequencies)) => {
                let record = frequencies.mode(*mode == Statistic::Mode { backwards: true });
                packer.push(record.and_then(|record| mode.value_in(record)).into())
            }
            (Part::List(aggregate), AggregateState::List(values, _)) => {
                let arena = RowArena::new();
                let values = values.iter();
                let values: Vec<(Datum<'_>, repr::Diff)> = values
                    .map(|value| Ok((datum(value.row), value.count.count()?)))
                    .collect::<Result<_, SqlError>>()?;
                packer.push(guarded(|| aggregate.eval(values, &arena))?);
            }
            (Part::List(_), AggregateState::TooMuch) => return Err(plan::agg::too_large()),
            _ => unreachable!("parts and what they keep are made together"),
        }
        Ok(())
    }
}

/// Adds a value to counters. Counters that are zero give their memory back.
fn add(plan: &AccumPlan, accum: &mut Accum, value: Datum<'_>, diff: WideDiff) {
    plan.add_row(&[value], diff, accum);
    if accum.is_zero() {
        *accum = Accum::default();
    }
}

struct Sets {
    parts: Vec<Part>,
    /// Whether rows arrive with order keys.
    is_presorted: bool,
    buffers: Buffers,
    output: GroupOutput,
    negative_counter: NegativeCounter,
    /// Size in bytes beyond which a list cannot become a value any more.
    list_bytes_max: usize,
}

/// For the row that is being added to pages.
#[derive(Default)]
struct Buffers {
    key: OrderKey,
    row: RowPacker,
}

/// The limit for a query's lists: twice the maximum size of a value, because outer joins retract
/// some rows later.
const QUERY_LIST_BYTES_MAX: usize = 2 * plan::agg::COLLECTED_BYTES_MAX;

#[derive(Default)]
struct State {
    rows: WideDiff,
    parts: Box<[AggregateState]>,
    /// The sum of their heap bytes.
    bytes: usize,
    last_output: LastOutput,
}

enum AggregateState {
    Count(WideDiff),
    Sum(Accum),
    Distinct(Values, Box<AggregateState>),
    Extremes(Values),
    Ranking(Box<Pages>),
    Frequencies(Frequencies),
    /// With the bytes used by the values.
    List(Values, usize),
    /// More than fits in one value of the aggregate. Used only where values are not removed later.
    TooMuch,
}

impl AggregateState {
    fn heap_bytes(&self) -> usize {
        match self {
            AggregateState::Sum(accum) => accum.heap_bytes(),
            AggregateState::Distinct(values, kept) => {
                values.heap_bytes() + size_of::<Self>() + kept.heap_bytes()
            }
            AggregateState::Extremes(extremes) => extremes.heap_bytes(),
            AggregateState::List(values, _) => values.heap_bytes(),
            AggregateState::Ranking(pages) => size_of::<Pages>() + pages.heap_bytes(),
            AggregateState::Frequencies(frequencies) => frequencies.heap_bytes(),
            AggregateState::Count(_) | AggregateState::TooMuch => 0,
        }
    }
}

impl Sets {
    fn finish(&mut self, state: &mut State) -> Result<Row, SqlError> {
        let packer = &mut self.output.packer;
        packer.clear();
        let parts = self.parts.iter().enumerate();
        let errors = parts.filter_map(|(i, part)| part.finish(i, &mut state.parts, packer).err());
        let error = errors.min();
        // Cursors have moved.
        state.bytes = state.parts.iter().map(AggregateState::heap_bytes).sum();
        error.map_or_else(|| Ok(packer.finish_row()), Err)
    }
}

impl GroupLogic for Sets {
    type State = State;

    fn apply_row(&mut self, state: &mut State, args: RowRef<'_>, diff: WideDiff) {
        state.rows += diff;
        if state.parts.is_empty() {
            state.parts = self.parts.iter().map(Part::state).collect();
            state.bytes = state.parts.iter().map(AggregateState::heap_bytes).sum();
        }
        let args = if self.is_presorted {
            ordered::payload(args)
        } else {
            args
        };
        let mut args = args.iter();
        for (part, kept) in self.parts.iter().zip(&mut state.parts) {
            part.apply(
                kept,
                args.take_packed(1),
                diff,
                &mut state.bytes,
                &mut self.buffers,
            );
            // The limit applies to the value that is built from the list.
            if let (Part::List(aggregate), AggregateState::List(_, bytes)) = (part, &*kept)
                && *bytes > self.list_bytes_max
                && aggregate.func.collects()
            {
                state.bytes -= kept.heap_bytes();
                *kept = AggregateState::TooMuch;
            }
        }
    }

    fn emit(&mut self, key: &Row, state: &mut State, time: T, out: &mut Changes) {
        let now = match state.rows.count() {
            Ok(0) => LastOutput::Nothing,
            Ok(1..) => self.finish(state).into(),
            Ok(..0) => LastOutput::Error(Box::new(negative_group(&self.negative_counter))),
            Err(too_many) => LastOutput::Error(Box::new(too_many)),
        };
        self.output
            .change(key, &mut state.last_output, now, time, out);
    }

    fn heap_bytes(state: &State) -> usize {
        size_of_val(&*state.parts) + state.bytes + state.last_output.heap_bytes()
    }

    fn is_removable(state: &State) -> bool {
        state.rows == WideDiff::ZERO
            && state.parts.iter().all(|kept| match kept {
                AggregateState::Count(count) => *count == WideDiff::ZERO,
                AggregateState::Sum(accum) => accum.is_zero(),
                AggregateState::List(values, _) => values.is_empty(),
                AggregateState::Extremes(extremes) => extremes.is_empty(),
                AggregateState::Distinct(values, _) => values.is_empty(),
                AggregateState::Ranking(pages) => pages.is_empty(),
                AggregateState::Frequencies(frequencies) => frequencies.is_empty(),
                AggregateState::TooMuch => false,
            })
    }
}
