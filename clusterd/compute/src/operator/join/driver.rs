//! Decides which batches of a join's inputs are matched with each other.
//!
//! Each input has *taken* the batches up to some frontier. A new batch is matched with those that the
//! other input has taken, and is then taken itself. So every pair of batches meets once, when the later
//! of them arrives. The batches that imported traces have at the start are matched in one task, unless
//! the dataflow resumes from a checkpoint, which has their matches.

use super::pieces::{Matching, Walk};
use crate::data::types::T;
use crate::operator::ok_err::Changes;
use crate::pace::{SchedulerHandle, Slice, Stall};
use crate::trace::chunks::ChunkPairs;
use crate::trace::footprint::Footprint;
use crate::trace::resources::Resources;
use crate::trace::{RowArranged, RowTrace, TraceBatch, batches_of};
use differential_dataflow::trace::{BatchReader, TraceReader};
use std::collections::VecDeque;
use std::rc::Rc;
use timely::PartialOrder;
use timely::container::NoopBuilder;
use timely::dataflow::Stream;
use timely::dataflow::channels::pact::Pipeline;
use timely::dataflow::operators::Capability;
use timely::dataflow::operators::generic::Operator;
use timely::progress::frontier::{Antichain, AntichainRef};

/// The effort of an activation: about 60,000 matches, which downstream operators consume first.
const ACTIVATION_EFFORT: usize = 1 << 20;

pub fn join<'s>(
    left: RowArranged<'s>,
    right: RowArranged<'s>,
    matching: Matching,
) -> Stream<'s, T, Changes> {
    let scope = left.stream.scope();
    let traces = [left.trace, right.trace];
    left.stream
        .binary_frontier::<_, NoopBuilder<Changes>, _, _, _, _>(
            right.stream,
            Pipeline,
            Pipeline,
            "Join",
            move |capability, info| {
                let scheduler = SchedulerHandle::new(
                    &info.address,
                    scope.activator_for(Rc::clone(&info.address)),
                );
                let batches = match Footprint::building().registry().resumed_at() {
                    Some(_) if !fault_injection::is("h104") => Default::default(),
                    Some(_) | None => traces.each_ref().map(batches_of),
                };
                let mut join = Join {
                    inputs: traces.map(Input::new),
                    tasks: VecDeque::from([Task {
                        capability,
                        fresh: 1,
                        batches,
                    }]),
                    current: None,
                    matching,
                    resources: Resources::new(&Footprint::building(), scope, &info.address),
                };
                move |(left, left_frontier), (right, right_frontier), output| {
                    left.for_each(|capability, batches| {
                        join.take(0, &capability.retain(0), batches)
                    });
                    right.for_each(|capability, batches| {
                        join.take(1, &capability.retain(0), batches)
                    });
                    join.inputs[0].allow_compaction(right_frontier.frontier());
                    join.inputs[1].allow_compaction(left_frontier.frontier());
                    let progress =
                        join.resume_work(&mut scheduler.begin(), |capability, changes| {
                            output
                                .session_with_builder(capability)
                                .give_container(changes);
                        });
                    scheduler.end(progress == Err(Stall::OutOfTime));
                }
            },
        )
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
    capability: Capability<T>,
    fresh: usize,
    batches: [Vec<TraceBatch>; 2],
}

struct RunningTask {
    capability: Capability<T>,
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
    fn take(&mut self, fresh: usize, capability: &Capability<T>, batches: &mut Vec<TraceBatch>) {
        for batch in batches.drain(..) {
            let taken = &mut self.inputs[fresh].taken;
            // An import also sends the batches that its trace had at the start.
            if PartialOrder::less_equal(batch.upper(), taken) {
                continue;
            }
            taken.clone_from(batch.upper());
            if !batch.is_empty() {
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

    fn resume_work(
        &mut self,
        slice: &mut Slice<'_>,
        mut send: impl FnMut(&Capability<T>, &mut Changes),
    ) -> Result<(), Stall> {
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
                    Some(mut piece) => {
                        effort += piece.effort;
                        send(&task.capability, &mut piece);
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
