//! Decides which batches of a join's inputs are matched with each other.
//!
//! Each input has *taken* the batches up to some frontier. A new batch is matched with those that the
//! other input has taken, and is then taken itself. So every pair of batches meets once, when the later
//! of them arrives. The batches that imported traces have at the start are matched in one task, unless
//! the dataflow resumes from a checkpoint, which has their matches.

use super::pieces::{Matching, Walk};
use crate::data::types::{Rows, T};
use crate::operator::channel;
use crate::operator::outputs::{Capabilities, Outputs};
use crate::pace::{SchedulerHandle, Slice, Stall};
use crate::trace::chunks::ChunkPairs;
use crate::trace::footprint::Footprint;
use crate::trace::resources::Resources;
use crate::trace::{BatchSpan, RowArranged, RowTrace, TraceBatch, batches_of};
use differential_dataflow::trace::TraceReader;
use fault_injection::Bug;
use std::collections::VecDeque;
use std::rc::Rc;
use timely::PartialOrder;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::progress::frontier::{Antichain, AntichainRef};

/// The effort of an activation: about 60,000 matches, which downstream operators consume first.
const ACTIVATION_EFFORT: usize = 1 << 20;

pub fn join<'s>(
    left: RowArranged<'s>,
    right: RowArranged<'s>,
    matching: Matching,
    name: &str,
) -> (Rows<'s>, Option<Rows<'s>>) {
    let scope = left.stream.scope();
    let traces = [left.trace, right.trace];
    let mut builder = OperatorBuilder::new(name.to_owned(), scope);
    let address = builder.operator_info().address;
    let mut inputs =
        [left.stream, right.stream].map(|stream| builder.new_input(stream, channel::local()));
    let (mut outputs, rows, errs) = Outputs::new(&mut builder);
    let scheduler = SchedulerHandle::new(&address, scope.activator_for(Rc::clone(&address)));
    let can_fail = matching.closure.can_fail();
    builder.build(move |initial| {
        let batches = match Footprint::building().registry().resumed_at() {
            Some(_) if !Bug::ResumedJoinMatchesAgain.is_active() => Default::default(),
            Some(_) | None => traces.each_ref().map(batches_of),
        };
        let mut join = Join {
            inputs: traces.map(Input::new),
            tasks: VecDeque::from([Task {
                capability: Capabilities::initial(initial),
                fresh: 1,
                batches,
            }]),
            current: None,
            matching,
            resources: Resources::new(&Footprint::building(), scope, &address),
        };
        move |frontiers| {
            for (side, input) in inputs.iter_mut().enumerate() {
                input.for_each(|message, spans| {
                    join.take(side, &Capabilities::retain(&message), spans)
                });
            }
            join.inputs[0].allow_compaction(frontiers[1].frontier());
            join.inputs[1].allow_compaction(frontiers[0].frontier());
            let progress = join.resume_work(&mut scheduler.begin(), &mut outputs);
            scheduler.end(progress == Err(Stall::OutOfTime));
        }
    });
    (rows, can_fail.then_some(errs))
}

struct Join {
    inputs: [Input; 2],
    tasks: VecDeque<Task>,
    current: Option<RunningTask>,
    matching: Matching,
    resources: Resources,
}

struct Input {
    /// `None` when the other input has ended.
    trace: Option<RowTrace>,
    taken: Antichain<T>,
}

/// New batches of the input `fresh`, and all that the other had taken before them.
struct Task {
    capability: Capabilities,
    fresh: usize,
    batches: [Vec<TraceBatch>; 2],
}

struct RunningTask {
    capability: Capabilities,
    fresh: usize,
    pairs: ChunkPairs,
    walk: Option<Walk>,
}

impl Input {
    fn new(mut trace: RowTrace) -> Input {
        let mut taken = Antichain::new();
        trace.read_upper(&mut taken);
        Input {
            trace: Some(trace),
            taken,
        }
    }

    fn taken_batches(&mut self) -> Vec<TraceBatch> {
        let trace = self.trace.as_mut().expect("the other input has not ended");
        trace
            .batches_through(self.taken.borrow())
            .expect("no merge crosses the frontier")
    }

    fn allow_compaction(&mut self, other_frontier: AntichainRef<'_, T>) {
        self.trace.take_if(|_| other_frontier.is_empty());
        if let Some(trace) = &mut self.trace {
            // Empty batches are not sent.
            trace.advance_upper(&mut self.taken);
            if trace.get_logical_compaction() != other_frontier {
                trace.set_logical_compaction(other_frontier);
            }
            if trace.get_physical_compaction() != self.taken.borrow() {
                trace.set_physical_compaction(self.taken.borrow());
            }
        }
    }
}

impl Join {
    fn take(&mut self, fresh: usize, capability: &Capabilities, spans: &mut Vec<BatchSpan>) {
        for span in spans.drain(..) {
            let taken = &mut self.inputs[fresh].taken;
            // An import also sends the batches that its trace had at the start.
            if PartialOrder::less_equal(span.upper(), taken) {
                continue;
            }
            taken.clone_from(span.upper());
            if let Some(batch) = span.inner {
                let mut batches = [vec![batch], self.inputs[1 - fresh].taken_batches()];
                batches.swap(0, fresh);
                self.tasks.push_back(Task {
                    capability: capability.clone(),
                    fresh,
                    batches,
                });
            }
        }
    }

    fn resume_work(&mut self, slice: &mut Slice<'_>, outputs: &mut Outputs) -> Result<(), Stall> {
        if self.resources.is_dropped() {
            (self.tasks, self.current) = Default::default();
        }
        let mut effort = 0;
        while effort < ACTIVATION_EFFORT {
            let Some(task) = &mut self.current else {
                let Some(Task {
                    capability,
                    fresh,
                    batches,
                }) = self.tasks.pop_front()
                else {
                    return Ok(());
                };
                let pairs = ChunkPairs::new(batches, &self.resources);
                self.current = Some(RunningTask {
                    capability,
                    fresh,
                    pairs,
                    walk: None,
                });
                continue;
            };
            if let Some(walk) = &mut task.walk {
                slice.next_piece()?;
                match walk.next_piece(&mut self.matching) {
                    Some(piece) => {
                        effort += piece.effort;
                        outputs.send(&task.capability, piece);
                    }
                    None => task.walk = None,
                }
            } else if let Some(pair) = task.pairs.next_pair()? {
                task.walk = Some(Walk::new(
                    pair,
                    task.fresh == 0,
                    *task.capability.time(),
                    &self.matching,
                ));
            } else {
                self.current = None;
            }
        }
        Err(Stall::OutOfTime)
    }
}
