//! Groups that keep individual values: for min and max in SQL order, for DISTINCT each value once,
//! for lists all of them.
//!
//! A value is kept with its multiplicity, and is removed when that reaches zero. So the aggregate
//! can be computed again after any deletion. Memory grows with the number of distinct values, which
//! is why plans with only accumulable aggregates do not use this.
//!
//! ```text
//! min(v) of one group
//!
//! time  input       values          output
//! 1     +3 +3 +7    {3: 2, 7: 1}    +3
//! 2     -3          {3: 1, 7: 1}
//! 3     -3          {7: 1}          -3 +7
//! ```

use super::{GroupOutput, LastOutput, compose, negative_group};
use crate::footprint::{Footprint, NegativeCounter};
use crate::render::accum::{Accum, AccumPlan};
use crate::render::groups::{ENTRY_BYTES, GroupLogic, kept_row_bytes, maintain};
use crate::render::ok_err::{Changes, row_by_row};
use crate::render::row_mfp::RowMfp;
use crate::types::*;
use plan::agg::{AggregateFunc, ReductionKind};
use plan::lir::ReducePlan;
use plan::{AggregateExpr, Mfp, ScalarExpr, guarded};
use repr::{Datum, Row, RowArena, RowPacker, SqlError, SqlType};
use smallvec::SmallVec;
use std::cmp::Ordering;
use std::collections::BTreeMap;

pub fn reduce<'s>(
    rows: Rows<'s>,
    input: &Mfp,
    plan: &ReducePlan,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Vec<Rows<'s>>) {
    let (parts, args) = Part::split(&plan.aggregates);
    let key_arity = plan.group_key.len();
    let exprs: Vec<ScalarExpr> = plan.group_key.iter().chain(&args).cloned().collect();
    let mut evaluate = RowMfp::new(&compose(input, &exprs), &[input.input_arity]);
    let mut packer = RowPacker::new();
    let name_of_keys = format!("{name} (keys)");
    let (keyed, row_errs) = row_by_row(rows, &name_of_keys, move |(row, time, diff), out| {
        let shown = evaluate.view(&[row.as_ref()], |row| {
            row.pack(0..key_arity, &mut packer);
            let key = packer.finish_row();
            row.pack(key_arity..row.arity(), &mut packer);
            (key, packer.finish_row())
        });
        match shown {
            Ok(Some(keyed)) => {
                let bytes = keyed.0.byte_len() + keyed.1.byte_len();
                out.oks.push((keyed, time, diff));
                bytes
            }
            Ok(None) => 0,
            Err(error) => {
                out.push_err(&error, time, diff);
                0
            }
        }
    });
    let logic = Sets {
        parts,
        args: args.len(),
        output: GroupOutput::new(plan),
        negative_counter: footprint.negative_counter(),
        kept: 0,
        list_bytes_max: if footprint.is_of_query() {
            QUERY_LIST_BYTES_MAX
        } else {
            usize::MAX
        },
    };
    let (oks, errs) = maintain(keyed, logic, footprint, name);
    (oks, vec![row_errs, errs])
}

/// What one aggregate keeps, and which of the row's arguments it uses.
enum Part {
    /// Counters; arguments `first..first + plan.args().count()`.
    Sum {
        plan: AccumPlan,
        first: usize,
    },
    /// Counters over the distinct values of one argument.
    DistinctSum {
        plan: AccumPlan,
        arg: usize,
    },
    Least {
        arg: usize,
    },
    Greatest {
        arg: usize,
    },
    List {
        aggregate: AggregateExpr,
        arg: usize,
    },
}

impl Part {
    /// One part per aggregate, and the expressions to evaluate per row for all of them.
    fn split(aggregates: &[AggregateExpr]) -> (Vec<Part>, Vec<ScalarExpr>) {
        let mut args = vec![];
        let mut parts = vec![];
        for aggregate in aggregates {
            let first = args.len();
            let part = match (aggregate.func.kind(), aggregate.distinct, &aggregate.func) {
                (ReductionKind::Accumulable, distinct, _) => {
                    let plan = AccumPlan::new(std::slice::from_ref(aggregate));
                    if distinct {
                        Part::DistinctSum { plan, arg: first }
                    } else {
                        Part::Sum { plan, first }
                    }
                }
                // Padded text is compared without its padding, unlike the kept values.
                (
                    ReductionKind::Hierarchical,
                    _,
                    AggregateFunc::Min(SqlType::Char(_)) | AggregateFunc::Max(SqlType::Char(_)),
                )
                | (ReductionKind::Basic, _, _) => Part::List {
                    aggregate: aggregate.clone(),
                    arg: first,
                },
                (ReductionKind::Hierarchical, _, AggregateFunc::Min(_)) => {
                    Part::Least { arg: first }
                }
                (ReductionKind::Hierarchical, _, _) => Part::Greatest { arg: first },
            };
            parts.push(part);
            args.push(aggregate.expr.clone());
        }
        (parts, args)
    }
}

struct Sets {
    parts: Vec<Part>,
    args: usize,
    output: GroupOutput,
    negative_counter: NegativeCounter,
    /// Bytes of the values kept in all groups.
    kept: usize,
    /// Size in bytes beyond which a list cannot become a value any more.
    list_bytes_max: usize,
}

/// The limit for a query's lists: twice the maximum size of a value, because outer joins retract
/// some rows later.
const QUERY_LIST_BYTES_MAX: usize = 2 * plan::agg::COLLECTED_BYTES_MAX;

#[derive(Default)]
struct State {
    rows: WideDiff,
    parts: Vec<AggregateState>,
    last_output: LastOutput,
}

enum AggregateState {
    Sum(Accum),
    Values(BTreeMap<Value, WideDiff>),
    /// With the bytes used by the values.
    List(BTreeMap<Value, WideDiff>, usize),
    /// More than fits in one value of the aggregate. Used only where values are not removed later.
    TooMuch,
}

/// A packed datum, ordered like its SQL type.
pub struct Value(pub Row);

impl Value {
    fn datum(&self) -> Datum<'_> {
        self.0.iter().next().expect("a value is one datum")
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        self.datum()
            .cmp(&other.datum())
            .then_with(|| self.0.cmp(&other.0))
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl Eq for Value {}

impl Sets {
    /// Returns the change in bytes used by the kept values.
    fn apply_part(
        part: &Part,
        kept: &mut AggregateState,
        args: &[Datum<'_>],
        diff: WideDiff,
    ) -> isize {
        match (part, kept) {
            (Part::Sum { plan, first }, AggregateState::Sum(accum)) => {
                let mut slots: SmallVec<[i128; 8]> = SmallVec::from_elem(0, plan.slots());
                let args = |i: usize| args[*first + i];
                let complete = plan.accumulate(args, diff, &mut slots);
                accum.add(&Accum::from_slots(&slots));
                if !complete {
                    accum.add(&plan.large(args, diff));
                }
                0
            }
            (
                Part::Least { arg } | Part::Greatest { arg } | Part::DistinctSum { arg, .. },
                AggregateState::Values(values),
            ) => {
                if args[*arg].is_null() {
                    0
                } else {
                    keep(values, args[*arg], diff)
                }
            }
            (Part::List { arg, .. }, AggregateState::List(values, bytes)) => {
                let more = keep(values, args[*arg], diff);
                *bytes = bytes.saturating_add_signed(more);
                more
            }
            (Part::List { .. }, AggregateState::TooMuch) => 0,
            (
                _,
                AggregateState::Sum(_)
                | AggregateState::Values(_)
                | AggregateState::List(..)
                | AggregateState::TooMuch,
            ) => {
                unreachable!("parts and what they keep are made together")
            }
        }
    }

    fn finish(&mut self, state: &State) -> Result<Row, SqlError> {
        let packer = &mut self.output.packer;
        packer.clear();
        let mut least: Option<SqlError> = None;
        for (part, kept) in self.parts.iter().zip(&state.parts) {
            if let Err(error) = Self::finish_part(part, kept, packer)
                && least.as_ref().is_none_or(|l| error < *l)
            {
                least = Some(error);
            }
        }
        least.map_or_else(|| Ok(packer.finish_row()), Err)
    }

    fn finish_part(
        part: &Part,
        kept: &AggregateState,
        packer: &mut RowPacker,
    ) -> Result<(), SqlError> {
        match (part, kept) {
            (Part::Sum { plan, .. }, AggregateState::Sum(accum)) => plan.finish(accum, packer)?,
            (Part::DistinctSum { plan, .. }, AggregateState::Values(values)) => {
                let mut slots = vec![0; plan.slots()];
                let mut large = Accum::default();
                let mut last = None;
                for value in present(values).map(|(value, _)| value.datum()) {
                    // Values that are equal but not identical are adjacent, and count once.
                    if last != Some(value) {
                        if !plan.accumulate(|_| value, WideDiff::ONE, &mut slots) {
                            large.add(&plan.large(|_| value, WideDiff::ONE));
                        }
                        last = Some(value);
                    }
                }
                large.add(&Accum::from_slots(&slots));
                plan.finish(&large, packer)?;
            }
            (Part::Least { .. }, AggregateState::Values(values)) => {
                push_value(packer, present(values).next())
            }
            (Part::Greatest { .. }, AggregateState::Values(values)) => {
                push_value(packer, present(values).next_back())
            }
            (Part::List { aggregate, .. }, AggregateState::List(values, _)) => {
                let arena = RowArena::new();
                let values = values.iter();
                let values: Vec<(Datum<'_>, repr::Diff)> = values
                    .map(|(value, count)| Ok((value.datum(), count.count()?)))
                    .collect::<Result<_, SqlError>>()?;
                packer.push(guarded(|| aggregate.eval(values, &arena))?);
            }
            (Part::List { .. }, AggregateState::TooMuch) => return Err(plan::agg::too_large()),
            (
                _,
                AggregateState::Sum(_)
                | AggregateState::Values(_)
                | AggregateState::List(..)
                | AggregateState::TooMuch,
            ) => {
                unreachable!("parts and what they keep are made together")
            }
        }
        Ok(())
    }
}

/// Returns the change in bytes used by the values.
fn keep(values: &mut BTreeMap<Value, WideDiff>, datum: Datum<'_>, diff: WideDiff) -> isize {
    use std::collections::btree_map::Entry;
    let value = Value(Row::pack_slice(&[datum]));
    let bytes = kept_row_bytes(&value.0) as isize;
    match values.entry(value) {
        Entry::Vacant(entry) => {
            entry.insert(diff);
            bytes
        }
        Entry::Occupied(mut entry) => {
            *entry.get_mut() += diff;
            if *entry.get() == WideDiff::ZERO {
                entry.remove();
                return -bytes;
            }
            0
        }
    }
}

/// The values with a positive multiplicity, in order.
fn present(
    values: &BTreeMap<Value, WideDiff>,
) -> impl DoubleEndedIterator<Item = (&Value, &WideDiff)> {
    values.iter().filter(|(_, count)| count.is_present())
}

fn push_value(packer: &mut RowPacker, entry: Option<(&Value, &WideDiff)>) {
    packer.push(entry.map_or(Datum::Null, |(value, _)| value.datum()));
}

impl GroupLogic for Sets {
    type Update = KeyedUpdate;
    type State = State;

    fn key(update: &KeyedUpdate) -> &Row {
        &update.0.0
    }

    fn time(update: &KeyedUpdate) -> T {
        update.1
    }

    fn apply(&mut self, state: &mut State, ((_, args), _, diff): KeyedUpdate) {
        state.rows += diff;
        if state.parts.is_empty() {
            state.parts.extend(self.parts.iter().map(|part| match part {
                Part::Sum { .. } => AggregateState::Sum(Accum::default()),
                Part::DistinctSum { .. } | Part::Least { .. } | Part::Greatest { .. } => {
                    AggregateState::Values(BTreeMap::new())
                }
                Part::List { .. } => AggregateState::List(BTreeMap::new(), 0),
            }));
        }
        let args: SmallVec<[Datum<'_>; 8]> = args.iter().collect();
        debug_assert_eq!(args.len(), self.args);
        for (part, kept) in self.parts.iter().zip(&mut state.parts) {
            self.kept = self
                .kept
                .saturating_add_signed(Self::apply_part(part, kept, &args, diff));
            // The limit applies to the value that is built from the list.
            if let (Part::List { aggregate, .. }, AggregateState::List(values, bytes)) =
                (part, &*kept)
                && bytes.saturating_sub(values.len() * ENTRY_BYTES) > self.list_bytes_max
                && aggregate.func.collects()
            {
                self.kept = self.kept.saturating_sub(*bytes);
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

    fn kept_bytes(&self) -> usize {
        self.kept
    }

    fn is_removable(state: &State) -> bool {
        state.rows == WideDiff::ZERO
            && state.parts.iter().all(|kept| match kept {
                AggregateState::Sum(accum) => accum.is_zero(),
                AggregateState::Values(values) | AggregateState::List(values, _) => {
                    values.is_empty()
                }
                AggregateState::TooMuch => false,
            })
    }
}
