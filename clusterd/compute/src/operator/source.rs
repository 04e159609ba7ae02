//! Inputs of a dataflow for the tables that it reads.
//!
//! If a single operator reads a table, its rows are evaluated for that operator as they arrive:
//! group key and arguments for a reduction, key and value for an arrangement. Otherwise
//! they enter as rows.

use crate::data::types::*;
use crate::operator::keying::Keying;
use crate::operator::ok_err::{CONTAINER_LEN, Changes};
use crate::operator::row_mfp::RowMfp;
use plan::lir::{JoinPlan, Node};
use plan::mir::Id;
use plan::{Dataflow, Mfp};
use repr::{GlobalId, RowRef, ShardId};
use std::collections::BTreeMap;
use timely::container::CapacityContainerBuilder;
use timely::dataflow::operators::core::input::Handle;

/// The timely handle through which updates enter a dataflow.
pub type SourceInput<D> = Handle<T, CapacityContainerBuilder<Vec<D>>>;

/// The input of one dataflow for one table.
pub struct SourcePort {
    pub shard: ShardId,
    /// The updates of the table that it has taken.
    pub rows_read: u64,
    sink: Sink,
    /// `None` if no row can fail.
    errs: Option<SourceInput<Update>>,
    /// Updates that have not been sent yet.
    out: Changes,
    /// Bytes of rows produced since the last call of `take_made`.
    made: usize,
}

enum Sink {
    Rows {
        mfp: RowMfp,
        oks: SourceInput<Update>,
    },
    Keyed {
        keying: Keying,
        oks: Vec<SourceInput<KeyedUpdate>>,
    },
}

impl SourcePort {
    fn new(shard: ShardId, sink: Sink, errs: Option<SourceInput<Update>>) -> Self {
        SourcePort {
            shard,
            rows_read: 0,
            sink,
            errs,
            out: Changes::default(),
            made: 0,
        }
    }

    pub fn rows(
        shard: ShardId,
        mfp: RowMfp,
        oks: SourceInput<Update>,
        errs: Option<SourceInput<Update>>,
    ) -> Self {
        Self::new(shard, Sink::Rows { mfp, oks }, errs)
    }

    /// `oks` has an input for each output of `keying`.
    pub fn keyed(
        shard: ShardId,
        keying: Keying,
        oks: Vec<SourceInput<KeyedUpdate>>,
        errs: Option<SourceInput<Update>>,
    ) -> Self {
        Self::new(shard, Sink::Keyed { keying, oks }, errs)
    }

    /// The number of columns that the table had when the dataflow was planned.
    pub fn arity(&self) -> usize {
        match &self.sink {
            Sink::Rows { mfp, .. } => mfp.input_arity(),
            Sink::Keyed { keying, .. } => keying.input_arity(),
        }
    }

    /// Adds an update of the table.
    #[inline]
    pub fn take(&mut self, row: RowRef<'_>, time: T, diff: repr::Diff) {
        self.rows_read += 1;
        let diff = WideDiff::from(diff);
        match &mut self.sink {
            Sink::Rows { mfp, oks } => {
                let before = self.out.oks.len();
                mfp.apply(&[row], time, diff, &mut self.out);
                if let Some((row, _, _)) = self.out.oks.get(before) {
                    self.made += row.byte_len();
                }
                send_full(oks, &mut self.out.oks);
            }
            Sink::Keyed { keying, oks } => {
                self.made += keying.add((row, time, diff), &mut self.out, |output, keyed| {
                    oks[output].send_batch(keyed)
                });
            }
        }
        if let Some(errs) = &mut self.errs {
            send_full(errs, &mut self.out.errs);
        }
    }

    /// Bytes of rows produced since the last call.
    pub fn take_made(&mut self) -> usize {
        std::mem::take(&mut self.made)
    }

    /// Sends all buffered updates.
    pub fn flush(&mut self) {
        match &mut self.sink {
            Sink::Rows { oks, .. } => send(oks, &mut self.out.oks),
            Sink::Keyed { keying, oks } => {
                keying.flush(|output, keyed| oks[output].send_batch(keyed))
            }
        }
        match &mut self.errs {
            Some(errs) => send(errs, &mut self.out.errs),
            None => assert!(self.out.errs.is_empty(), "the MFP cannot fail"),
        }
    }

    /// Promises that no more updates before `upper` will be added. All earlier ones must have been
    /// flushed.
    pub fn advance_to(&mut self, upper: T) {
        match &mut self.sink {
            Sink::Rows { oks, .. } => oks.advance_to(upper),
            Sink::Keyed { oks, .. } => oks.iter_mut().for_each(|oks| oks.advance_to(upper)),
        }
        if let Some(errs) = &mut self.errs {
            errs.advance_to(upper);
        }
    }
}

#[inline]
fn send_full(input: &mut SourceInput<Update>, out: &mut Vec<Update>) {
    if out.len() >= CONTAINER_LEN {
        send(input, out);
    }
}

fn send(input: &mut SourceInput<Update>, out: &mut Vec<Update>) {
    if !out.is_empty() {
        input.send_batch(out);
        out.clear();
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
