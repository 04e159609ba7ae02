//! Attributes the time, rows and memory of a dataflow to the operators of its plan.
//!
//! While a node is rendered, it is the *current* operator, except while its inputs are. Whatever is
//! made meanwhile belongs to it: timely operators, whose time is in the [`EventLog`], and
//! arrangements and gauges, which are in the [`Footprint`]. Both are numbered in the order in which
//! they are made, so it is enough to note these numbers whenever the current operator changes. The
//! rows of a node are the records of a channel that reads its output. So a kind of node needs no
//! code to be measured.
//!
//! ```text
//! plan         TopK (Mfp (Get t))
//! current      TopK  Mfp  Get  Mfp  TopK  Export
//! identifiers             1-2  3-4  5-12  13-20
//! ```
//!
//! A node that is computed as a part of another one is never current, and has no figures. What is
//! made outside of all nodes belongs to the export.

use crate::render::event_log::EventLog;
use crate::trace::footprint::{Footprint, Mark};
use plan::lir::{Dataflow, Node};
use plan::numbering::Numbering;
use protocol::operators::OperatorFigures;
use repr::ShardId;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use timely::dataflow::Stream;
use timely::progress::Timestamp;
use timely::worker::Worker;

/// The meters of one dataflow on one worker. Clones share them.
#[derive(Clone)]
pub struct Meters(Rc<Inner>);

struct Inner {
    log: EventLog,
    footprint: Footprint,
    /// The first identifier of the dataflow in timely.
    first: usize,
    /// Source `n` is operator `n`, and its time is logged for identifier `first + n`.
    sources: Vec<ShardId>,
    stretches: RefCell<Vec<Stretch>>,
    /// For each operator, a channel that carries its rows.
    channels: RefCell<BTreeMap<usize, usize>>,
    rendering: RefCell<RenderState>,
}

/// What was made while one operator was current: from these numbers to those of the next stretch.
struct Stretch {
    operator: usize,
    identifier: usize,
    mark: Mark,
}

/// Needed only until the dataflow is built.
#[derive(Default)]
struct RenderState {
    numbering: Numbering,
    /// The rows of each operator: the address of a scope, a timely operator in it, and its port.
    outputs: BTreeMap<usize, (Vec<usize>, (usize, usize))>,
}

/// Keeps an operator current until it is dropped.
pub struct Span<'w> {
    meters: Meters,
    worker: &'w Worker,
    /// The operator and the one before; `None` for a node that is not in the plan.
    operators: Option<(usize, usize)>,
}

impl Meters {
    /// For the dataflow that the worker builds next. [`Meters::finish`] must follow.
    pub fn new(worker: &Worker, log: &EventLog, dataflow: &Dataflow) -> Meters {
        let numbering = Numbering::of_dataflow(dataflow);
        let export = numbering.count().saturating_sub(1);
        let meters = Meters(Rc::new(Inner {
            log: log.clone(),
            footprint: Footprint::building(),
            first: worker.peek_identifier(),
            sources: dataflow.sources.values().map(|of| of.shard).collect(),
            stretches: RefCell::default(),
            channels: RefCell::default(),
            rendering: RefCell::new(RenderState {
                numbering,
                outputs: BTreeMap::new(),
            }),
        }));
        for source in 0..dataflow.sources.len() {
            meters.switch_to(source, worker);
            worker.new_identifier();
        }
        meters.switch_to(export, worker);
        meters
    }

    /// Called after the scope of the dataflow, also if rendering has failed.
    pub fn finish(&self, worker: &Worker) {
        let identifiers = self.0.first..worker.peek_identifier();
        let channels = self.0.log.detach(worker, identifiers).into_iter();
        let channels: BTreeMap<_, _> = channels
            .map(|channel| ((channel.scope_addr, channel.source), channel.id))
            .collect();
        let outputs = self.0.rendering.take().outputs.into_iter();
        let read = outputs.filter_map(|(operator, rows)| Some((operator, *channels.get(&rows)?)));
        self.0.channels.replace(read.collect());
    }

    /// Makes the node the current operator.
    pub fn enter<'w>(&self, node: &Node, worker: &'w Worker) -> Span<'w> {
        let operator = self.0.rendering.borrow().numbering.number(node);
        self.span(operator, worker)
    }

    /// Makes the node that reads `input` the current operator.
    pub fn enter_consumer<'w>(&self, input: &Node, worker: &'w Worker) -> Span<'w> {
        let mut input = input;
        while let Node::Let { body, .. } = input {
            input = body;
        }
        let rendering = self.0.rendering.borrow();
        let input = rendering.numbering.number(input);
        self.span(input.and_then(|n| rendering.numbering.parent(n)), worker)
    }

    fn span<'w>(&self, operator: Option<usize>, worker: &'w Worker) -> Span<'w> {
        Span {
            meters: self.clone(),
            worker,
            operators: operator.map(|operator| (operator, self.switch_to(operator, worker))),
        }
    }

    /// Returns the operator that was current.
    fn switch_to(&self, operator: usize, worker: &Worker) -> usize {
        let mut stretches = self.0.stretches.borrow_mut();
        let previous = stretches.last().map(|stretch| stretch.operator);
        if previous != Some(operator) {
            stretches.push(Stretch {
                operator,
                identifier: worker.peek_identifier(),
                mark: self.0.footprint.mark(),
            });
        }
        previous.unwrap_or(operator)
    }

    /// Charges the time of `feed` to the source of this table.
    pub fn feeding<R>(&self, shard: ShardId, feed: impl FnOnce() -> R) -> R {
        match self.0.sources.iter().position(|of| *of == shard) {
            Some(source) => self.0.log.timed(self.0.first + source, feed),
            None => feed(),
        }
    }

    /// The figures so far. `rows_read` gives the rows that were taken from a table.
    pub fn figures(&self, rows_read: &dyn Fn(ShardId) -> Option<u64>) -> Vec<OperatorFigures> {
        let Inner {
            log,
            footprint,
            first,
            sources,
            stretches,
            channels,
            rendering: _,
        } = &*self.0;
        let (totals, stretches) = (log.totals(*first), stretches.borrow());
        let ends = stretches.iter().skip(1);
        let ends = ends.map(|next| (next.identifier - first, next.mark));
        let ends = ends.chain([(totals.len(), footprint.mark())]);
        let mut operators: BTreeMap<usize, OperatorFigures> = BTreeMap::new();
        for (stretch, (end, end_mark)) in stretches.iter().zip(ends) {
            let figures = operators.entry(stretch.operator).or_default();
            let totals = totals[stretch.identifier - first..end].iter();
            figures.busy_ns += totals.map(|total| total.busy_ns).sum::<u64>();
            figures.bytes += footprint.bytes_between(stretch.mark, end_mark);
            figures.arranged_rows += footprint.arranged_rows_between(stretch.mark, end_mark);
        }
        let channels = channels.borrow();
        let with_rows = |(operator, figures): (usize, OperatorFigures)| OperatorFigures {
            operator: operator as u32,
            rows: match sources.get(operator) {
                Some(shard) => rows_read(*shard),
                None => channels.get(&operator).map(|id| totals[id - first].records),
            },
            ..figures
        };
        operators.into_iter().map(with_rows).collect()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.log.forget(self.first);
    }
}

impl Span<'_> {
    /// Notes that these are the rows of the operator.
    pub fn output<T: Timestamp, C>(&self, rows: &Stream<'_, T, C>) {
        if let Some((operator, _)) = self.operators {
            let source = (rows.name().node, rows.name().port);
            let outputs = &mut self.meters.0.rendering.borrow_mut().outputs;
            outputs.insert(operator, (rows.scope().addr().to_vec(), source));
        }
    }
}

impl Drop for Span<'_> {
    fn drop(&mut self) {
        if let Some((_, previous)) = self.operators {
            self.meters.switch_to(previous, self.worker);
        }
    }
}
