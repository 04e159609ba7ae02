//! Reductions, distinct, threshold, top-k and windows in a loop.
//!
//! When a round is complete, each changed group is computed from its rows in that round, by the
//! [`GroupLogic`] that maintains such groups outside of loops. The operator sends the difference
//! from the group's output in that round. The group is computed again in the next round in which
//! its input or output has a change, also one from an earlier time. In all other rounds both stay
//! as they are.
//!
//! ```text
//! DISTINCT; a is found in rounds 1 and 4, and at time 2 the first derivation is deleted
//!
//! time  input              output
//! 1     +a at 1, +a at 4   +a at 1
//! 2     -a at 1            -a at 1, +a at 4
//! ```
//!
//! A group is computed in pieces. Changes that arrive in between belong to later rounds, and ask
//! for those rounds themselves.

use super::history::{History, Part, Place, RoundQueue};
use super::operator::{Change, ERRORS, Logic, Output, PIECE, ROWS, Round, Time};
use super::rows::KeyBy;
use crate::data::types::WideDiff;
use crate::operator::groups::GroupLogic;
use crate::operator::outputs::Changes;
use crate::trace::footprint::Footprint;
use plan::lir::{ReducePlan, TopKPlan, WindowPlan};
use plan::{Mfp, ScalarExpr};
use repr::{Row, RowRef};

pub struct Groups {
    computation: Box<dyn Computation>,
    /// Whether the computation goes without the key, which is put before its rows.
    prepends_key: bool,
    input: History,
    /// Of rows and of errors.
    outputs: [History; 2],
    /// The keys to compute.
    changed: RoundQueue,
    current: Option<Job>,
    /// What the current group has to send: rows and errors.
    differences: [RoundQueue; 2],
}

/// A group that is being computed.
struct Job {
    key: Row,
    phase: Phase,
    /// The earliest later round with a change of its input or output, as far as they are read.
    next: Option<Round>,
}

/// A place is the last change that has been read.
enum Phase {
    Reading(Option<Place>),
    Computing,
    /// Reading what one of the outputs had before.
    Subtracting(usize, Option<Place>),
    Sending,
}

pub fn reduce(plan: &ReducePlan, footprint: &Footprint) -> (KeyBy, Groups) {
    let arguments: Vec<ScalarExpr> = plan.aggregates.iter().map(|a| a.expr.clone()).collect();
    let keyless = ReducePlan {
        input_arity: plan.input_arity,
        group_key: vec![],
        aggregates: plan.aggregates.clone(),
        mfp: Mfp::identity(arguments.len()),
    };
    let keyed = KeyBy::new(&plan.group_key, Some(&arguments), plan.input_arity);
    let logic = crate::operator::reduce::logic_of_rows(&keyless, footprint);
    (keyed, Groups::new(logic, true))
}

pub fn threshold(arity: usize) -> (KeyBy, Groups) {
    let key: Vec<ScalarExpr> = (0..arity).map(ScalarExpr::Column).collect();
    let logic = crate::operator::threshold::logic();
    (KeyBy::new(&key, Some(&[]), arity), Groups::new(logic, true))
}

pub fn top_k(plan: &TopKPlan) -> (KeyBy, Groups) {
    let logic = crate::operator::top_k::logic(plan);
    (by(&plan.group_key, plan.arity), Groups::new(logic, false))
}

pub fn window(plan: &WindowPlan, footprint: &Footprint) -> (KeyBy, Groups) {
    let logic = crate::operator::window::logic(plan, footprint);
    let keyed = by(&plan.partition_key, plan.arity);
    (keyed, Groups::new(logic, false))
}

fn by(columns: &[usize], arity: usize) -> KeyBy {
    let key: Vec<ScalarExpr> = columns.iter().copied().map(ScalarExpr::Column).collect();
    KeyBy::new(&key, None, arity)
}

/// Computes one group after another, each from all its rows.
trait Computation {
    fn add(&mut self, row: RowRef<'_>, diff: WideDiff);
    /// As [`GroupLogic::emit_part`]. After the last part the rows are forgotten.
    fn finish(&mut self, key: &Row, out: &mut Changes, steps: &mut usize) -> bool;
    fn bytes(&self) -> usize;
}

struct OneGroup<L: GroupLogic> {
    logic: L,
    state: L::State,
}

impl<L: GroupLogic> Computation for OneGroup<L> {
    fn add(&mut self, row: RowRef<'_>, diff: WideDiff) {
        self.logic.apply_row(&mut self.state, row, diff);
    }

    fn finish(&mut self, key: &Row, out: &mut Changes, steps: &mut usize) -> bool {
        let is_done = self.logic.emit_part(key, &mut self.state, 0, out, steps);
        if is_done {
            self.state = L::State::default();
        }
        is_done
    }

    fn bytes(&self) -> usize {
        L::heap_bytes(&self.state) + self.logic.kept_bytes()
    }
}

impl Job {
    /// Reads a part of the group's changes in a history.
    fn read(
        &mut self,
        history: &History,
        round: Round,
        after: Option<Place>,
        out: &mut Output,
    ) -> Part {
        let part = history.part(&self.key, round, after);
        out.effort += part.cost;
        self.next = self.next.into_iter().chain(part.next).min();
        part
    }
}

impl Groups {
    /// The logic has to take its updates as rows.
    fn new<L: GroupLogic>(logic: L, prepends_key: bool) -> Groups {
        let state = L::State::default();
        Groups {
            computation: Box::new(OneGroup { logic, state }),
            prepends_key,
            input: History::default(),
            outputs: Default::default(),
            changed: RoundQueue::default(),
            current: None,
            differences: Default::default(),
        }
    }

    /// Does a part of a job; returns false if nothing was left.
    fn advance(&mut self, job: &mut Job, time: Time, out: &mut Output) -> bool {
        let round = time.1;
        job.phase = match std::mem::replace(&mut job.phase, Phase::Sending) {
            Phase::Reading(after) => {
                let part = job.read(&self.input, round, after, out);
                for (row, diff) in part.rows {
                    self.computation.add(row.as_ref(), diff);
                }
                match part.last {
                    Some(last) => Phase::Reading(Some(last)),
                    None => Phase::Computing,
                }
            }
            Phase::Computing => self.compute(&job.key, round, out),
            Phase::Subtracting(port, after) => {
                let part = job.read(&self.outputs[port], round, after, out);
                for (row, diff) in part.rows {
                    self.differences[port].add(round, row, -diff);
                }
                match part.last {
                    Some(last) => Phase::Subtracting(port, Some(last)),
                    None if port == ROWS => Phase::Subtracting(ERRORS, None),
                    None => Phase::Sending,
                }
            }
            Phase::Sending => {
                return self.send(ROWS, &job.key, time, out)
                    || self.send(ERRORS, &job.key, time, out);
            }
        };
        true
    }

    /// Computes a part of the group's output, and returns the phase after that.
    fn compute(&mut self, key: &Row, round: Round, out: &mut Output) -> Phase {
        let no_key = Row::empty();
        let key = if self.prepends_key { &no_key } else { key };
        let (mut made, mut steps) = (Changes::default(), PIECE);
        let is_done = self.computation.finish(key, &mut made, &mut steps);
        out.effort += PIECE.saturating_sub(steps).max(1);
        for (port, updates) in [(ROWS, made.oks), (ERRORS, made.errs)] {
            for update in updates.iter() {
                self.differences[port].add(round, update.value.to_row(), update.diff);
            }
        }
        if is_done {
            Phase::Subtracting(ROWS, None)
        } else {
            Phase::Computing
        }
    }

    /// Sends one difference of an output; returns false if there was none.
    fn send(&mut self, port: usize, key: &Row, time: Time, out: &mut Output) -> bool {
        let Some((row, diff)) = self.differences[port].pop(time.1) else {
            return false;
        };
        let whole = if port == ROWS && self.prepends_key {
            Row::pack(key.iter().chain(row.iter()))
        } else {
            row.clone()
        };
        self.outputs[port].add((key.clone(), row, time.1), diff);
        out.effort += 1;
        out.push(port, Change::new(whole, time, diff));
        true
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
        let job = self.current.take().or_else(|| {
            let (key, _) = self.changed.pop(time.1)?;
            let (phase, next) = (Phase::Reading(None), None);
            Some(Job { key, phase, next })
        });
        let Some(mut job) = job else {
            return true;
        };
        while self.advance(&mut job, time, out) {
            if !out.has_time() {
                self.current = Some(job);
                return false;
            }
        }
        if let Some(round) = job.next {
            self.schedule(job.key, (time.0, round), out);
        }
        false
    }

    fn bytes(&self) -> usize {
        let outputs: usize = self.outputs.iter().map(History::bytes).sum();
        let differences: usize = self.differences.iter().map(RoundQueue::bytes).sum();
        let current = self.computation.bytes() + differences;
        self.input.bytes() + outputs + self.changed.bytes() + current
    }
}
