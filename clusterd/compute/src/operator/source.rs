//! Inputs of a dataflow for the tables that it reads.
//!
//! If a single operator reads a table, its rows are evaluated for that operator as they arrive:
//! group key and arguments for a reduction, key and value for an arrangement. Otherwise
//! they enter as rows.

use crate::data::types::*;
use crate::operator::keying::Keying;
use plan::lir::{JoinPlan, Node};
use plan::mir::Id;
use plan::{Dataflow, Mfp};
use repr::{GlobalId, RowRef, ShardId};
use std::collections::BTreeMap;
use timely::dataflow::channels::pushers::Output;
use timely::dataflow::operators::Capability;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::scheduling::Activator;

/// The input of one dataflow for one table.
pub struct SourcePort {
    pub shard: ShardId,
    /// The updates of the table that it has taken.
    pub rows_read: u64,
    keying: Keying,
    operator: InputOperator,
    /// Bytes of rows produced since the last call of `take_made`.
    made: usize,
}

/// The outputs of an operator that only reports to timely what the worker does with them.
struct InputOperator {
    outputs: Vec<Output<T, Updates>>,
    held: Vec<Capability<T>>,
    activator: Activator,
}

impl SourcePort {
    /// Also returns the outputs of the keying, and its errors. They begin at `as_of`.
    pub fn new(
        scope: ScopeT<'_>,
        shard: ShardId,
        keying: Keying,
        as_of: T,
    ) -> (SourcePort, Vec<Rows<'_>>, Option<Rows<'_>>) {
        let mut builder = OperatorBuilder::new("Input".to_owned(), scope);
        let (outputs, streams, errs) = keying.new_outputs(&mut builder);
        let mut operator = InputOperator {
            outputs,
            held: vec![],
            activator: scope.activator_for(builder.operator_info().address),
        };
        builder.build(|initial| {
            operator.held = initial;
            |_| {}
        });
        let mut port = SourcePort {
            shard,
            rows_read: 0,
            keying,
            operator,
            made: 0,
        };
        port.advance_to(as_of);
        (port, streams, errs)
    }

    /// The number of columns that the table had when the dataflow was planned.
    pub fn arity(&self) -> usize {
        self.keying.input_arity()
    }

    /// Adds an update of the table.
    #[inline(always)]
    pub fn take(&mut self, row: RowRef<'_>, time: T, diff: repr::Diff) {
        self.rows_read += 1;
        self.made += self
            .keying
            .add((row, time, diff.into()), |output, updates| {
                self.operator.send(output, updates)
            });
    }

    /// Bytes of rows produced since the last call.
    pub fn take_made(&mut self) -> usize {
        std::mem::take(&mut self.made)
    }

    /// Sends all buffered updates.
    pub fn flush(&mut self) {
        self.keying
            .flush(|output, updates| self.operator.send(output, updates));
    }

    /// Promises that no more updates before `upper` will be added. All earlier ones must have been
    /// flushed.
    pub fn advance_to(&mut self, upper: T) {
        if *self.operator.held[0].time() != upper {
            self.operator
                .held
                .iter_mut()
                .for_each(|held| held.downgrade(&upper));
            self.operator.activator.activate();
        }
    }
}

impl InputOperator {
    #[inline(never)]
    fn send(&mut self, output: usize, mut updates: Updates) {
        self.outputs[output]
            .activate()
            .give(&self.held[output], &mut updates);
        self.activator.activate();
    }
}

impl Drop for InputOperator {
    fn drop(&mut self) {
        self.activator.activate();
    }
}

/// How often the plan reads each import.
pub fn count_uses(dataflow: &Dataflow) -> BTreeMap<GlobalId, usize> {
    let mut uses = BTreeMap::new();
    for (_, node) in &dataflow.objects {
        count_in(node, &mut uses);
    }
    for export in &dataflow.exports {
        count_id(export.from, &mut uses);
    }
    uses
}

fn count_id(id: Id, uses: &mut BTreeMap<GlobalId, usize>) {
    if let Id::Global(id) = id {
        *uses.entry(id).or_default() += 1;
    }
}

fn count_in(node: &Node, uses: &mut BTreeMap<GlobalId, usize>) {
    match node {
        Node::Constant { .. } => {}
        Node::Get { id } | Node::GetArrangement { id, .. } => count_id(*id, uses),
        Node::Let { value, body, .. } => {
            count_in(value, uses);
            count_in(body, uses);
        }
        Node::Mfp { input, .. }
        | Node::FlatMap { input, .. }
        | Node::Reduce { input, .. }
        | Node::TopK { input, .. }
        | Node::Negate { input }
        | Node::Threshold { input, .. }
        | Node::Recursive { step: input, .. }
        | Node::ArrangeBy { input, .. }
        | Node::Window { input, .. } => count_in(input, uses),
        Node::Join { inputs, plan } => {
            for (i, input) in inputs.iter().enumerate() {
                count_in(input, uses);
                // A join may read its start again, in one of its stages.
                if let JoinPlan::Linear { stages, .. } = plan
                    && stages.iter().any(|s| s.lookup == i)
                    && matches!(input, Node::Get { .. })
                {
                    count_in(input, uses);
                }
            }
        }
        Node::Union { inputs } => inputs.iter().for_each(|input| count_in(input, uses)),
    }
}

/// The import that the node reads, and the MFP on top of it.
pub fn import_below(node: &Node) -> Option<(GlobalId, Option<&Mfp>)> {
    match node {
        Node::Get { id: Id::Global(id) } => Some((*id, None)),
        Node::Mfp { input, mfp } if mfp.temporal.is_empty() => match &**input {
            Node::Get { id: Id::Global(id) } => Some((*id, Some(mfp))),
            Node::Constant { .. }
            | Node::Get { .. }
            | Node::GetArrangement { .. }
            | Node::Let { .. }
            | Node::Mfp { .. }
            | Node::FlatMap { .. }
            | Node::Join { .. }
            | Node::Reduce { .. }
            | Node::TopK { .. }
            | Node::Negate { .. }
            | Node::Threshold { .. }
            | Node::Recursive { .. }
            | Node::Union { .. }
            | Node::ArrangeBy { .. }
            | Node::Window { .. } => None,
        },
        Node::Constant { .. }
        | Node::Get { .. }
        | Node::GetArrangement { .. }
        | Node::Let { .. }
        | Node::Mfp { .. }
        | Node::FlatMap { .. }
        | Node::Join { .. }
        | Node::Reduce { .. }
        | Node::TopK { .. }
        | Node::Negate { .. }
        | Node::Threshold { .. }
        | Node::Recursive { .. }
        | Node::Union { .. }
        | Node::ArrangeBy { .. }
        | Node::Window { .. } => None,
    }
}
