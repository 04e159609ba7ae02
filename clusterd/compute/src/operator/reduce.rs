//! Grouping with aggregates.
//!
//! Each group has a state, from which its output row is computed. When a time is complete, each
//! group that changed retracts its last output and emits the new one, if they differ (see
//! `groups`). A group without rows has no output. An error in an aggregate is emitted and retracted
//! like a row.
//!
//! If all aggregates are accumulable (counts, exact sums, and the like), the state is a list of
//! counters (see `accum`). A row adds its values, multiplied by its diff, so a deletion undoes the
//! insertion exactly. Addition is associative and commutative, so each worker can sum its own rows
//! per key and time before they are exchanged. The rows themselves are not kept.
//!
//! ```text
//! SELECT k, count(*), sum(v) FROM t GROUP BY k
//!
//! time  input                  state of a       output
//! 1     +(a, 10) +(a, 5)       2 rows, sum 15   +(a, 2, 15)
//! 2     -(a, 10)               1 row, sum 5     -(a, 2, 15) +(a, 1, 5)
//! 3     -(a, 5)                removed          -(a, 1, 5)
//! ```
//!
//! Counters must not be used where a deletion cannot be undone by subtraction: after the minimum is
//! deleted, the next value is needed. Min, max, percentiles and DISTINCT keep their values in further
//! operators (see `stages`). With a mode or a list, a group keeps all values beside the counters of the other
//! aggregates, and nothing is summed before the exchange (see `sets`).

mod distinct;
mod extremes;
mod list_limit;
mod local_sums;
mod repeats;
mod sections;
mod sets;
mod stages;
mod statistics;
mod values;

use crate::data::types::*;
use crate::operator::accum::{Accum, AccumPlan, CounterPacker, TOTAL};
use crate::operator::channel::KeyedRows;
use crate::operator::groups::{GroupLogic, maintain};
use crate::operator::keying::Keying;
use crate::operator::outputs::Changes;
use crate::operator::row_mfp::{ApplyToUpdate, RowMfp};
use crate::operator::subexpressions::shared;
use crate::trace::batch::NewCombiner;
use crate::trace::footprint::{Footprint, NegativeCounter};
use plan::lir::ReducePlan;
use plan::{AggregateExpr, AggregateFunc, Mfp, ScalarExpr};
use repr::{Row, RowPacker, RowRef, SqlError, SqlState};
use stages::Stages;

pub use sets::{logic_of_rows, reads_all_values};

/// Derives the inputs of [`reduce`] from the output of an MFP.
pub fn keying(input: &Mfp, plan: &ReducePlan) -> Keying {
    match Stages::of(plan) {
        Some(stages) => stages.keying(input),
        None => sets::keying(input, plan),
    }
}

/// The rows and the errors, given the outputs of [`keying`].
pub fn reduce<'s>(
    mut keyed: Vec<KeyedRows<'s>>,
    plan: &ReducePlan,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Vec<Rows<'s>>) {
    if let Some(stages) = Stages::of(plan) {
        return stages.render(keyed, footprint, name);
    }
    let (oks, errs) = sets::reduce(keyed.remove(0), plan, footprint, name);
    (oks, vec![errs])
}

/// The number of changes of a reduction's traces within the current state version (see `checkpoint`).
pub fn revision_of_traces(plan: &ReducePlan) -> u64 {
    let is_statistic = |of: &AggregateExpr| matches!(of.func, AggregateFunc::OrderStatistic(..));
    u64::from(plan.aggregates.iter().any(is_statistic) && Stages::of(plan).is_some())
}

/// Maintains the groups, given the changes from local sums.
fn total<'s>(
    summed: KeyedRows<'s>,
    plan: &ReducePlan,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    maintain(
        summed,
        Sums {
            plan: AccumPlan::new(&plan.aggregates),
            counters: CounterPacker::default(),
            output: GroupOutput::new(plan),
            negative_counter: footprint.negative_counter(),
        },
        footprint,
        name,
    )
}

/// An MFP that evaluates expressions over the output of another one, and what they have in common
/// only once.
pub fn compose(input: &Mfp, exprs: &[ScalarExpr]) -> Mfp {
    let mut block = Mfp {
        projection: vec![],
        ..input.clone()
    };
    for expr in exprs {
        let mut expr = expr.clone();
        expr.permute(&|c| input.projection[c]);
        match expr {
            ScalarExpr::Column(c) => block.projection.push(c),
            expr @ (ScalarExpr::Literal(..)
            | ScalarExpr::Param(..)
            | ScalarExpr::Unmaterializable(_)
            | ScalarExpr::Call { .. }
            | ScalarExpr::If { .. }) => {
                block
                    .projection
                    .push(block.input_arity + block.expressions.len());
                block.expressions.push(expr);
            }
        }
    }
    shared(&block)
}

/// The output last emitted for a group.
#[derive(Default, PartialEq)]
pub enum LastOutput {
    #[default]
    Nothing,
    Row(Row),
    Error(Box<SqlError>),
}

impl LastOutput {
    fn heap_bytes(&self) -> usize {
        match self {
            LastOutput::Nothing => 0,
            LastOutput::Row(row) => row.heap_bytes(),
            LastOutput::Error(error) => size_of::<repr::error::Diagnostic>() + error.message.len(),
        }
    }
}

impl From<Result<Row, SqlError>> for LastOutput {
    fn from(result: Result<Row, SqlError>) -> Self {
        match result {
            Ok(row) => LastOutput::Row(row),
            Err(error) => LastOutput::Error(Box::new(error)),
        }
    }
}

/// Turns a group's key and aggregates into changes of the output.
pub struct GroupOutput {
    mfp: RowMfp,
    packer: RowPacker,
}

impl GroupOutput {
    fn new(plan: &ReducePlan) -> Self {
        GroupOutput {
            mfp: RowMfp::new(&plan.mfp, &[plan.group_key.len(), plan.aggregates.len()]),
            packer: RowPacker::new(),
        }
    }

    /// Retracts the previous output and emits the current one.
    fn change(
        &mut self,
        key: &Row,
        last_output: &mut LastOutput,
        now: LastOutput,
        time: T,
        out: &mut Changes,
    ) {
        if *last_output == now {
            return;
        }
        self.emit_output(key, last_output, time, -WideDiff::ONE, out);
        self.emit_output(key, &now, time, WideDiff::ONE, out);
        *last_output = now;
    }

    fn emit_output(
        &mut self,
        key: &Row,
        what: &LastOutput,
        time: T,
        diff: WideDiff,
        out: &mut Changes,
    ) {
        match what {
            LastOutput::Nothing => {}
            LastOutput::Row(values) => {
                self.mfp
                    .apply(&[key.as_ref(), values.as_ref()], time, diff, out);
            }
            LastOutput::Error(error) => out.push_err(error, time, diff),
        }
    }
}

/// The error for a group with a negative number of rows: a bug of the plan or the engine, reported
/// as an error instead of a wrong row. If the dataflow has been dropped, its input may just be
/// incomplete; the worker decides whether to log it.
fn negative_group(negative_counter: &NegativeCounter) -> SqlError {
    negative_counter.note();
    SqlError::new(
        SqlState::INTERNAL_ERROR,
        "a group has a negative number of rows",
    )
}

struct Sums {
    plan: AccumPlan,
    counters: CounterPacker,
    output: GroupOutput,
    negative_counter: NegativeCounter,
}

#[derive(Default)]
struct SumState {
    accum: Accum,
    last_output: LastOutput,
}

impl Sums {
    fn result(&mut self, state: &SumState) -> LastOutput {
        match i64::try_from(state.accum.slot(TOTAL)) {
            Ok(0) => LastOutput::Nothing,
            Ok(1..) => self
                .plan
                .finish_row(&state.accum, &mut self.output.packer)
                .into(),
            Ok(..0) => LastOutput::Error(Box::new(negative_group(&self.negative_counter))),
            Err(_) => LastOutput::Error(Box::new(SqlError::too_many_rows())),
        }
    }
}

impl GroupLogic for Sums {
    type State = SumState;

    fn apply_row(&mut self, state: &mut SumState, counters: RowRef<'_>, diff: WideDiff) {
        state.accum.add_packed(counters, diff);
    }

    /// A trace adds up numbers of rows by itself.
    fn combiner(&self) -> Option<NewCombiner> {
        (!self.plan.counts_only_rows()).then_some(|| Box::new(CounterPacker::default()))
    }

    fn summary(&mut self, state: &SumState) -> Option<Row> {
        self.counters.pack(&state.accum)
    }

    fn settle(&mut self, _key: &Row, state: &mut SumState) -> bool {
        state.last_output = self.result(state);
        true
    }

    fn emit(&mut self, key: &Row, state: &mut SumState, time: T, out: &mut Changes) {
        let now = self.result(state);
        self.output
            .change(key, &mut state.last_output, now, time, out);
    }

    fn heap_bytes(state: &SumState) -> usize {
        state.accum.heap_bytes() + state.last_output.heap_bytes()
    }

    fn is_removable(state: &SumState) -> bool {
        state.accum.is_zero()
    }
}
