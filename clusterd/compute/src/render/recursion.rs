//! Recursion: a loop that maintains the fixpoint of a step.
//!
//! The loop is a timely scope whose time is (time, round), with differential's meaning: the content
//! of a collection at (t, r) is the sum of its changes at all (t', r') with t' <= t and r' <= r.
//! So a write changes only the rounds in which it makes a difference, and a deletion takes back
//! what was derived from the row, also around cycles.
//!
//! ```text
//! x = {a} + step (x), edges a -> b -> c; b -> c is deleted at time 2
//!
//! time  round 0  round 1  round 2
//! 1     +a       +b       +c
//! 2                       -c
//! ```
//!
//! The loop finishes one time before it begins the next. An operator thus never needs to tell
//! earlier times apart, and keeps one sum for each row and round ([`history`]): its state is always
//! compacted. Differential's own operators do not work in pieces, so the loop has small ones of its
//! own, all run by [`operator`].
//!
//! ```text
//!             +------------------- next round -------------------+
//!             v                                                  |
//! inputs -> step (rows, join, groups) -> egress of rows -> limit-+
//!             |                             |
//!             +-> egress of errors          +-> result
//! ```
//!
//! Everything that does not depend on the recursion is computed outside, and enters at round 0.
//!
//! Caveats: joins copy their inputs and use no index. A group is computed from all its rows, in
//! each round in which it has ever changed.

mod egress;
mod groups;
mod history;
mod join;
mod limit;
mod operator;
mod rows;

use crate::config::MEMORY_BYTES;
use crate::data::types::{Rows, Updates};
use crate::operator::stateless::map_messages;
use crate::render::{Bundle, Context, RenderError};
use egress::Egress;
use groups::Groups;
use join::Join;
use limit::{Limit, SizeBroadcast};
use operator::{Change, Changes, Input, Logic, Route, Time};
use plan::lir::{JoinPlan, JoinStage, Node};
use plan::mir::{Id, RecursionLimit};
use plan::{Mfp, ScalarExpr};
use rows::{FlatMap, KeyBy, Map, Scale};
use std::collections::BTreeMap;
use timely::dataflow::Scope;
use timely::dataflow::operators::{ConnectLoop, Enter, Feedback, Leave};

/// The sum of these streams.
type Collection<'i> = Vec<Changes<'i>>;

pub fn render<'s>(
    cx: &mut Context<'s>,
    id: u64,
    step: &Node,
    limit: RecursionLimit,
) -> Result<Bundle<'s>, RenderError> {
    let (outer, name) = (cx.scope, cx.operator_name("recursion"));
    outer.scoped::<Time, _, _>(&name, |scope| {
        let (next_round, variable) = scope.feedback((0, 1));
        let (report, failures) = scope.feedback((0, 1));
        let mut body = Body {
            cx,
            scope,
            bindings: BTreeMap::from([(id, vec![variable])]),
            entered: vec![],
            errors: vec![],
            outer_errors: vec![],
        };
        // The loop has to be closed even if its step cannot be rendered.
        let step = body.render(step);
        let rows = step.clone().unwrap_or_default();
        let (peers, failed) = (scope.peers(), || (vec![failures.clone()], Route::Local));

        let inputs = [(rows, Route::Row), failed()];
        let [result, changes, sizes] = body.operator("rows", inputs, Egress::of_rows(peers));
        let inputs = [(std::mem::take(&mut body.errors), Route::Row), failed()];
        let [errors] = body.operator("errors", inputs, Egress::of_errors());
        let inputs = [(std::mem::take(&mut body.entered), Route::Local)];
        let [input_sizes] = body.operator("size of inputs", inputs, SizeBroadcast::new(peers));
        let inputs = [
            (vec![changes], Route::Local),
            (vec![sizes], Route::Worker),
            (vec![input_sizes], Route::Worker),
        ];
        let memory = scope.worker().config().get::<u64>(MEMORY_BYTES);
        let limit = Limit::new(limit, memory.copied().unwrap_or(0));
        let [next, exceeded] = body.operator("limit", inputs, limit);
        next.connect_loop(next_round);
        exceeded.clone().connect_loop(report);

        let [result, errors, exceeded] = [result, errors, exceeded].map(|changes| {
            map_messages(changes.leave(outer), "Leave", |changes| {
                let mut updates = Updates::default();
                for change in changes {
                    updates.push_row(change.row.as_ref(), change.time.0, change.diff);
                }
                updates
            })
        });
        let mut errs = body.outer_errors;
        errs.extend([errors, exceeded]);
        step.map(|_| Bundle::from_rows(result, errs))
    })
}

/// The state of rendering a step.
struct Body<'c, 's, 'i> {
    cx: &'c mut Context<'s>,
    scope: Scope<'i, Time>,
    bindings: BTreeMap<u64, Collection<'i>>,
    /// All inputs of the loop.
    entered: Collection<'i>,
    errors: Collection<'i>,
    /// The errors of the inputs, which pass the loop by.
    outer_errors: Vec<Rows<'s>>,
}

impl<'i> Body<'_, '_, 'i> {
    fn render(&mut self, node: &Node) -> Result<Collection<'i>, RenderError> {
        let span = self.cx.meters.enter(node, self.cx.scope.worker());
        let rows = self.render_operator(node)?;
        if let [stream] = rows.as_slice() {
            span.output(stream);
        }
        Ok(rows)
    }

    fn render_operator(&mut self, node: &Node) -> Result<Collection<'i>, RenderError> {
        Ok(match node {
            Node::Get { id: Id::Local(id) } => match self.bindings.get(id) {
                Some(rows) => rows.clone(),
                None => self.enter(*id)?,
            },
            Node::Let { id, value, body } => {
                let mut value = self.render(value)?;
                if value.len() > 1 {
                    // Otherwise each binding that is read twice could double the streams.
                    value = self.row_by_row("union", value, Scale(1));
                }
                self.bindings.insert(*id, value);
                self.render(body)?
            }
            Node::Mfp { input, mfp } => {
                let rows = self.render(input)?;
                self.through(rows, mfp)
            }
            Node::FlatMap {
                input,
                func,
                args,
                mfp,
            } => {
                let rows = self.render(input)?;
                self.row_by_row("table function", rows, FlatMap::new(func, args, mfp))
            }
            Node::Join {
                inputs,
                plan:
                    JoinPlan::Linear {
                        start,
                        initial,
                        stages,
                    },
            } => {
                let rows = self.render(&inputs[*start])?;
                let mut rows = self.through(rows, initial);
                for stage in stages {
                    let lookup = self.render(&inputs[stage.lookup])?;
                    rows = self.join(rows, lookup, stage);
                }
                rows
            }
            Node::Reduce { input, plan } => {
                let groups = groups::reduce(plan, &self.cx.footprint);
                let rows = self.groups(input, groups)?;
                self.through(rows, &plan.mfp)
            }
            Node::TopK { input, plan } => self.groups(input, groups::top_k(plan))?,
            Node::Window { input, plan } => {
                let groups = groups::window(plan, &self.cx.footprint);
                self.groups(input, groups)?
            }
            Node::Threshold { input, arity } => self.groups(input, groups::threshold(*arity))?,
            Node::Negate { input } => {
                let rows = self.render(input)?;
                self.row_by_row("negate", rows, Scale(-1))
            }
            Node::Union { inputs } => {
                let mut rows = vec![];
                for input in inputs {
                    rows.extend(self.render(input)?);
                }
                rows
            }
            Node::Constant { .. }
            | Node::Get { .. }
            | Node::GetArrangement { .. }
            | Node::Join { .. }
            | Node::ArrangeBy { .. }
            | Node::Recursive { .. } => return Err(RenderError::NotInLoop),
        })
    }

    /// Brings a binding from outside into the loop.
    fn enter(&mut self, id: u64) -> Result<Collection<'i>, RenderError> {
        let (rows, errs) = self.cx.rows(&Node::Get { id: Id::Local(id) })?;
        self.outer_errors.extend(errs);
        let changes =
            map_messages(rows, "Enter", |updates| {
                Vec::from_iter(updates.iter().map(|update| {
                    Change::new(update.value.to_row(), (update.time, 0), update.diff)
                }))
            });
        let changes = changes.enter(self.scope);
        self.entered.push(changes.clone());
        self.bindings.insert(id, vec![changes.clone()]);
        Ok(vec![changes])
    }

    fn through(&mut self, rows: Collection<'i>, mfp: &Mfp) -> Collection<'i> {
        if mfp.is_identity() {
            return rows;
        }
        self.row_by_row("mfp", rows, Map::new(mfp))
    }

    fn join(
        &mut self,
        stream: Collection<'i>,
        lookup: Collection<'i>,
        stage: &JoinStage,
    ) -> Collection<'i> {
        let mut keyed = |rows, key: &[ScalarExpr], arity| {
            let keyed = self.row_by_row("join key", rows, KeyBy::for_join(key, arity));
            (keyed, Route::Key)
        };
        let inputs = [
            keyed(stream, &stage.stream_key, stage.stream_arity),
            keyed(lookup, &stage.lookup_key, stage.lookup_arity),
        ];
        self.fallible("join", inputs, Join::new(stage))
    }

    fn groups(
        &mut self,
        input: &Node,
        (keyed, groups): (KeyBy, Groups),
    ) -> Result<Collection<'i>, RenderError> {
        let rows = self.render(input)?;
        let rows = self.row_by_row("group key", rows, keyed);
        Ok(self.fallible("groups", [(rows, Route::Key)], groups))
    }

    fn row_by_row(
        &mut self,
        what: &str,
        rows: Collection<'i>,
        logic: impl Logic,
    ) -> Collection<'i> {
        self.fallible(what, [(rows, Route::Local)], logic)
    }

    /// An operator whose outputs are rows and errors.
    fn fallible(
        &mut self,
        what: &str,
        inputs: impl Into<Vec<Input<'i>>>,
        logic: impl Logic,
    ) -> Collection<'i> {
        let [rows, errors] = self.operator(what, inputs, logic);
        self.errors.push(errors);
        vec![rows]
    }

    fn operator<const OUTPUTS: usize>(
        &mut self,
        what: &str,
        inputs: impl Into<Vec<Input<'i>>>,
        logic: impl Logic,
    ) -> [Changes<'i>; OUTPUTS] {
        let name = self.cx.operator_name(&format!("loop {what}"));
        let (inputs, logic, footprint) = (inputs.into(), Box::new(logic), &self.cx.footprint);
        let outputs = operator::build(self.scope, name, inputs, OUTPUTS, logic, footprint);
        std::array::from_fn(|port| outputs[port].clone())
    }
}
