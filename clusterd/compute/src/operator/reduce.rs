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
//! deleted, the next value is needed. Min, max and DISTINCT keep their values in further operators
//! (see `stages`). With percentiles or lists, a group keeps all values beside the counters of the other
//! aggregates, and nothing is summed before the exchange (see `sets`).

mod distinct;
mod extremes;
mod list_limit;
mod local_sums;
mod repeats;
mod sets;
mod stages;
mod statistics;
mod values;

use crate::data::types::*;
use crate::operator::accum::{Accum, AccumPlan, CounterPacker, TOTAL};
use crate::operator::groups::{GroupLogic, maintain};
use crate::operator::inbox::Inbox;
use crate::operator::ok_err::{Changes, OkErr, demux};
use crate::operator::row_mfp::RowMfp;
use crate::operator::subexpressions::shared;
use crate::pace::SchedulerHandle;
use crate::pace::is_piece_spent;
use crate::trace::batch::NewCombiner;
use crate::trace::footprint::{Footprint, NegativeCounter};
use plan::agg::ReductionKind;
use plan::lir::ReducePlan;
use plan::{Mfp, ScalarExpr};
use repr::{Row, RowPacker, RowRef, SqlError, SqlState};
use smallvec::SmallVec;
use std::rc::Rc;
use timely::container::NoopBuilder;
use timely::dataflow::channels::pact::Pipeline;
use timely::dataflow::operators::Capability;
use timely::dataflow::operators::generic::Operator;

pub use local_sums::LocalSums;
pub use sets::{key_and_arguments, logic_of_rows, reads_all_values, reduce_keyed};
pub use stages::Stages;

/// Whether all aggregates can be accumulated in counters.
pub fn adds_up(plan: &ReducePlan) -> bool {
    plan.aggregates
        .iter()
        .all(|a| a.func.kind() == ReductionKind::Accumulable && !a.distinct)
}

/// Groups the output of `input`, an MFP over `rows`.
pub fn reduce<'s>(
    rows: Rows<'s>,
    input: &Mfp,
    plan: &ReducePlan,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Vec<Rows<'s>>) {
    if !adds_up(plan) {
        return sets::reduce(rows, input, plan, footprint, name);
    }
    let (evaluate, sums) = local(input, plan);
    let (summed, row_errs) = sum_locally(rows, evaluate, sums, name);
    let (oks, errs) = total(summed, plan, footprint, name);
    (oks, vec![row_errs, errs])
}

/// An MFP that evaluates key and arguments over the output of `input`, and the sums that consume
/// its output.
pub fn local(input: &Mfp, plan: &ReducePlan) -> (RowMfp, LocalSums) {
    let accum = AccumPlan::new(&plan.aggregates);
    let exprs: Vec<ScalarExpr> = plan.group_key.iter().chain(accum.args()).cloned().collect();
    let keys = plan.group_key.len();
    let evaluate = RowMfp::with_values(&compose(input, &exprs), &[input.input_arity], keys);
    (evaluate, LocalSums::new(accum, keys))
}

/// Maintains the groups, given the changes from local sums.
pub fn total<'s>(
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

/// Evaluates group key and arguments of each row and sums them up per activation.
fn sum_locally<'s>(
    rows: Rows<'s>,
    mut evaluate: RowMfp,
    mut sums: LocalSums,
    name: &str,
) -> (KeyedRows<'s>, Rows<'s>) {
    let name = format!("{name} (local sums)");
    let scope = rows.scope();
    let dropped = Footprint::building().dropped();
    let changes =
        rows.unary::<NoopBuilder<OkErr<KeyedUpdate>>, _, _, _>(Pipeline, &name, move |_, info| {
            let scheduler =
                SchedulerHandle::new(&info.address, scope.activator_for(Rc::clone(&info.address)));
            let mut inbox = Inbox::default();
            let mut unfinished = None;
            move |input, output| {
                inbox.receive(input);
                if dropped.get() {
                    inbox.clear();
                    unfinished = None;
                }
                let mut slice = scheduler.begin();
                let mut out = OkErr::default();
                let mut held: Option<Capability<T>> = None;
                while (unfinished.is_some() || !inbox.is_empty())
                    && slice.may_continue()
                    && let Some((capability, mut data)) =
                        unfinished.take().or_else(|| inbox.next_updates())
                {
                    if held.as_ref().is_none_or(|h| capability.time() < h.time()) {
                        held = Some(capability.retain(0));
                    }
                    let held = held.as_ref().expect("just set");
                    while !is_piece_spent()
                        && let Some((row, time, diff)) = data.next()
                    {
                        let added = evaluate.view(&[row.as_ref()], |row| {
                            sums.add(&row, time, diff, &mut out.oks)
                        });
                        if let Err(error) = added {
                            out.push_err(&error, time, diff);
                        }
                        if out.is_full() {
                            output.session_with_builder(held).give_container(&mut out);
                        }
                    }
                    unfinished = (data.len() > 0).then_some((capability, data));
                }
                if let Some(held) = held {
                    sums.flush(&mut out.oks);
                    if !out.is_empty() {
                        output.session_with_builder(&held).give_container(&mut out);
                    }
                }
                scheduler.end(unfinished.is_some() || !inbox.is_empty());
            }
        });
    demux(changes, &name)
}

/// The key of a row, and each of its arguments.
#[inline]
fn split_row(row: RowRef<'_>, key_arity: usize) -> (RowRef<'_>, SmallVec<[RowRef<'_>; 16]>) {
    let (mut columns, mut arguments) = (row.iter(), SmallVec::new());
    let key = columns.take_packed(key_arity);
    while !columns.is_done() {
        arguments.push(columns.take_packed(1));
    }
    (key, arguments)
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
                    .apply(&[key.as_ref(), values.as_ref()], time, diff, out)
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

    fn emit(&mut self, key: &Row, state: &mut SumState, time: T, out: &mut Changes) {
        let now = match i64::try_from(state.accum.slot(TOTAL)) {
            Ok(0) => LastOutput::Nothing,
            Ok(1..) => self
                .plan
                .finish_row(&state.accum, &mut self.output.packer)
                .into(),
            Ok(..0) => LastOutput::Error(Box::new(negative_group(&self.negative_counter))),
            Err(_) => LastOutput::Error(Box::new(SqlError::too_many_rows())),
        };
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
