//! Reductions, distinct, threshold, top-k and windows in a loop.
//!
//! When a round is complete, the interpreter computes each changed group from its rows in that
//! round, and the operator sends the difference from the group's output in that round. The group is
//! computed again in the next round in which its input or output has a change, also one from an
//! earlier time. In all other rounds both stay as they are.
//!
//! ```text
//! DISTINCT; a is found in rounds 1 and 4, and at time 2 the first derivation is deleted
//!
//! time  input              output
//! 1     +a at 1, +a at 4   +a at 1
//! 2     -a at 1            -a at 1, +a at 4
//! ```

use super::history::{Agenda, History};
use super::operator::{Change, ERRORS, Logic, Output, ROWS, Round, Time};
use super::rows::Keyed;
use crate::error_row;
use crate::types::WideDiff;
use plan::eval::{Collections, Env, Limits};
use plan::lir::{ReducePlan, TopKPlan, WindowPlan};
use plan::scalar::EvalCtx;
use plan::{AggregateExpr, Mir, ScalarExpr};
use repr::{Diff, GlobalId, Row, SqlError, SqlState, SqlType};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Groups {
    /// Computes one group. Its input is a constant, which is given the group's rows.
    plan: Mir,
    /// Whether the rows of the plan lack the key.
    prepends_key: bool,
    ctx: EvalCtx,
    input: History,
    /// Of rows and of errors.
    outputs: [History; 2],
    /// The keys to compute.
    changed: Agenda,
}

pub fn reduce(plan: &ReducePlan) -> (Keyed, Groups) {
    let arguments: Vec<ScalarExpr> = plan.aggregates.iter().map(|a| a.expr.clone()).collect();
    let of_argument = |(c, aggregate): (usize, &AggregateExpr)| AggregateExpr {
        expr: ScalarExpr::Column(c),
        ..aggregate.clone()
    };
    let group = Mir::Reduce {
        input: no_rows(arguments.len()),
        group_key: vec![],
        aggregates: plan
            .aggregates
            .iter()
            .enumerate()
            .map(of_argument)
            .collect(),
    };
    let keyed = Keyed::new(&plan.group_key, Some(&arguments), plan.input_arity);
    (keyed, Groups::new(group, true))
}

pub fn threshold(arity: usize) -> (Keyed, Groups) {
    let key: Vec<ScalarExpr> = (0..arity).map(ScalarExpr::Column).collect();
    let group = Mir::Threshold { input: no_rows(0) };
    (Keyed::new(&key, Some(&[]), arity), Groups::new(group, true))
}

pub fn top_k(plan: &TopKPlan) -> (Keyed, Groups) {
    let group = Mir::TopK {
        input: no_rows(plan.arity),
        group_key: plan.group_key.clone(),
        order_key: plan.order_key.clone(),
        limit: plan.limit.clone(),
        offset: plan.offset,
    };
    (by(&plan.group_key, plan.arity), Groups::new(group, false))
}

pub fn window(plan: &WindowPlan) -> (Keyed, Groups) {
    let group = Mir::Window {
        input: no_rows(plan.arity),
        partition_key: vec![],
        order_key: plan.order_key.clone(),
        functions: plan.functions.clone(),
    };
    let keyed = by(&plan.partition_key, plan.arity);
    (keyed, Groups::new(group, false))
}

fn by(columns: &[usize], arity: usize) -> Keyed {
    let key: Vec<ScalarExpr> = columns.iter().copied().map(ScalarExpr::Column).collect();
    Keyed::new(&key, None, arity)
}

/// The interpreter needs types only to tell groups apart, and here there is one.
fn no_rows(arity: usize) -> Box<Mir> {
    Box::new(Mir::Constant {
        rows: Ok(vec![]),
        types: vec![SqlType::Int64.nullable(true); arity],
    })
}

struct NoCollections;

impl Collections for NoCollections {
    fn rows(&self, id: GlobalId) -> Result<Arc<Vec<(Row, Diff)>>, SqlError> {
        let message = format!("the plan of a group reads {id}");
        Err(SqlError::new(SqlState::INTERNAL_ERROR, message))
    }
}

impl Groups {
    fn new(plan: Mir, prepends_key: bool) -> Groups {
        Groups {
            plan,
            prepends_key,
            ctx: EvalCtx::default(),
            input: History::default(),
            outputs: Default::default(),
            changed: Agenda::default(),
        }
    }

    fn evaluate(&mut self, group: Vec<(Row, WideDiff)>) -> Result<Vec<(Row, Diff)>, SqlError> {
        if group.is_empty() {
            return Ok(vec![]);
        }
        let counted = |(row, diff): (Row, WideDiff)| Ok((row, diff.count()?));
        let group = group.into_iter().map(counted).collect();
        if let [Mir::Constant { rows, .. }] = self.plan.children_mut().as_mut_slice() {
            *rows = group;
        }
        let env = Env {
            collections: &NoCollections,
            ctx: &self.ctx,
            limits: Limits::NONE,
            time: None,
        };
        plan::eval::eval(&self.plan, &env)
    }

    /// Makes these rows the group's content of an output. Returns the next round in which that
    /// content changes.
    fn correct(
        &mut self,
        port: usize,
        key: &Row,
        rows: Vec<(Row, Diff)>,
        time: Time,
        out: &mut Output,
    ) -> Option<Round> {
        let before = self.outputs[port].group(key, time.1);
        out.effort += before.cost;
        let negated = before.rows.into_iter().map(|(row, diff)| (row, -diff));
        let mut changes: BTreeMap<Row, WideDiff> = negated.collect();
        for (row, diff) in rows {
            *changes.entry(row).or_default() += diff.into();
        }
        changes.retain(|_, diff| *diff != WideDiff::ZERO);
        for (row, diff) in changes {
            let whole = if port == ROWS && self.prepends_key {
                Row::pack(key.iter().chain(row.iter()))
            } else {
                row.clone()
            };
            self.outputs[port].add((key.clone(), row, time.1), diff);
            out.push(port, Change::new(whole, time, diff));
        }
        before.next
    }

    fn schedule(&mut self, key: Row, time: Time, out: &mut Output) {
        self.changed.add(time.1, key, WideDiff::ONE);
        out.notify_at(time);
    }
}

impl Logic for Groups {
    fn accept(&mut self, _: usize, change: Change, out: &mut Output) {
        let place = (change.key.clone(), change.row, change.time.1);
        self.input.add(place, change.diff);
        self.schedule(change.key, change.time, out);
    }

    fn complete(&mut self, time: Time, out: &mut Output) -> bool {
        let Some((key, _)) = self.changed.pop(time.1) else {
            return true;
        };
        let group = self.input.group(&key, time.1);
        out.effort += group.cost;
        let (rows, errors) = match self.evaluate(group.rows) {
            Ok(rows) => (rows, vec![]),
            Err(error) => (vec![], vec![(error_row::to_row(&error), 1)]),
        };
        let next = [
            group.next,
            self.correct(ROWS, &key, rows, time, out),
            self.correct(ERRORS, &key, errors, time, out),
        ];
        if let Some(round) = next.into_iter().flatten().min() {
            self.schedule(key, (time.0, round), out);
        }
        false
    }

    fn bytes(&self) -> usize {
        let outputs: usize = self.outputs.iter().map(History::bytes).sum();
        self.input.bytes() + outputs + self.changed.bytes()
    }
}
