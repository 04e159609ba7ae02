//! Captures the traces of some dataflows, the *members*, at one time.
//!
//! Changes of tables and of imports at or after a *barrier* wait outside of each member. When all its
//! traces are complete up to the barrier, they have everything before it and nothing else, and the worker
//! takes references to their batches. When all workers have, the member continues. So it waits neither for
//! the disk nor for other members, only for work that the later changes would have to wait for anyway.
//!
//! Processes get the order at different commits. So each worker first stops where it is, and proposes that
//! time to all others. The latest proposal becomes the barrier.
//!
//! ```text
//! worker 0: stops at 5, proposes 5      feeds 5 and 6      captures      continues
//! worker 1: stops at 7, proposes 7                         captures      continues
//! ```

use super::{ComputeWorker, Running};
use crate::broadcast::Broadcast;
use crate::checkpoint::Capture;
use crate::data::types::T;
use crate::operator::import::ImportPort;
use crate::render::traces::TraceManager;
use fault_injection::Bug;
use repr::GlobalId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use timely::worker::Worker;

pub struct Captures {
    /// Each event has the number of its capture.
    channel: Broadcast<(u64, Event)>,
    /// The number of the last capture that was ordered.
    number: u64,
    /// Events of captures whose orders this worker has not taken yet.
    early: Vec<(u64, Event)>,
    current: Option<CaptureProgress>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Event {
    Proposed(T),
    Captured(GlobalId),
    Aborted,
}

struct CaptureProgress {
    capture: Arc<Capture>,
    /// The latest proposal so far.
    barrier: T,
    proposals: usize,
    /// The members whose traces this worker has not taken yet.
    uncaptured: Vec<GlobalId>,
    /// The members that have a barrier, with the number of workers that have captured each.
    stopped: BTreeMap<GlobalId, usize>,
}

impl Captures {
    pub fn new(worker: &Worker) -> Captures {
        Captures {
            channel: Broadcast::new(worker),
            number: 0,
            early: vec![],
            current: None,
        }
    }
}

impl Running {
    pub(super) fn keep_exports_from(&self, time: Option<T>, traces: &mut TraceManager) {
        for export in &self.exports {
            traces
                .get_mut(*export)
                .into_iter()
                .for_each(|export| export.keep_from(time));
        }
    }

    fn set_barrier(&self, barrier: Option<T>) {
        self.footprint.registry().set_barrier(barrier);
        self.imports.iter().for_each(ImportPort::activate);
    }
}

impl ComputeWorker {
    pub(super) fn begin_capture(&mut self, capture: Arc<Capture>) {
        self.abort_capture();
        self.captures.number += 1;
        let Some(barrier) = self.first_barrier(&capture) else {
            return self.announce(Event::Aborted);
        };
        let members: Vec<GlobalId> = capture.members().iter().map(|(id, _)| *id).collect();
        for id in &members {
            let running = self.dataflows.get_mut(id).expect("it was just found");
            running.set_barrier(Some(barrier));
            running.keep_exports_from(Some(barrier - 1), &mut self.traces);
            self.active.activate(running, 0);
        }
        self.captures.current = Some(CaptureProgress {
            capture,
            barrier,
            proposals: 0,
            stopped: members.iter().map(|id| (*id, 0)).collect(),
            uncaptured: members,
        });
        self.announce(Event::Proposed(barrier));
    }

    /// `None` unless there are members, and all are running. A snapshot of a table, or a grant, may be
    /// ahead of the commits.
    fn first_barrier(&mut self, capture: &Capture) -> Option<T> {
        let mut barrier = self.upper.get();
        for (id, dataflow) in capture.members() {
            let running = self
                .dataflows
                .get(id)
                .filter(|running| running.dataflow == *dataflow)?;
            barrier = barrier
                .max(running.dependencies.changed_before)
                .max(self.traces.get_mut(*id)?.granted + 1);
        }
        (!capture.members().is_empty()).then_some(barrier)
    }

    /// Another process may have applied separately the commits that this one has got as one.
    pub(super) fn split_commits_at_barrier(&mut self) {
        if let Some(CaptureProgress {
            barrier, stopped, ..
        }) = &self.captures.current
        {
            for id in stopped.keys() {
                let running = self.dataflows.get_mut(id).expect("a member is running");
                running
                    .sources
                    .iter_mut()
                    .for_each(|source| source.split_at(*barrier));
            }
        }
    }

    pub(super) fn continue_capture(&mut self) {
        let Captures {
            channel,
            number,
            early,
            current: Some(_),
        } = &mut self.captures
        else {
            return;
        };
        early.extend(std::iter::from_fn(|| channel.recv()));
        early.retain(|(of, _)| of >= number);
        for (_, event) in Vec::from_iter(early.extract_if(.., |(of, _)| of == number)) {
            self.follow_capture(event);
        }
        for id in self.capture_complete_members() {
            self.announce(Event::Captured(id));
        }
    }

    fn follow_capture(&mut self, event: Event) {
        let Some(progress) = &mut self.captures.current else {
            return;
        };
        match event {
            Event::Proposed(time) => {
                progress.proposals += 1;
                if time > progress.barrier && !Bug::BarrierAtOwnCommit.is_active() {
                    (progress.barrier, self.needs_feed) = (time, true);
                    for id in progress.stopped.keys() {
                        self.dataflows[id].set_barrier(Some(time));
                    }
                    self.split_commits_at_barrier();
                }
            }
            Event::Captured(id) => {
                let workers = progress.stopped.get_mut(&id).expect("a member");
                *workers += 1;
                if *workers == self.timely.peers() {
                    progress.stopped.remove(&id);
                    self.release(id);
                }
                if let Some(done) = self.captures.current.take_if(|of| of.stopped.is_empty()) {
                    done.capture.finish();
                }
            }
            Event::Aborted => self.release_all(),
        }
    }

    /// Takes the traces of the members that have reached the barrier, and returns these members.
    fn capture_complete_members(&mut self) -> Vec<GlobalId> {
        let agreed = self
            .captures
            .current
            .as_mut()
            .filter(|of| of.proposals == self.timely.peers());
        let Some(CaptureProgress {
            capture,
            barrier,
            uncaptured,
            ..
        }) = agreed
        else {
            return vec![];
        };
        let registry = |id: &GlobalId| self.dataflows[id].footprint.registry();
        let complete = Vec::from_iter(
            uncaptured.extract_if(.., |id| registry(id).is_complete_before(*barrier)),
        );
        for id in &complete {
            let (running, time) = (&self.dataflows[id], *barrier - 1);
            let since = self
                .traces
                .get_mut(*id)
                .map_or(time, |export| export.since.min(time));
            capture.add(
                self.local_index,
                (*id, running.hash, &running.plan),
                (since, time),
                registry(id),
            );
        }
        complete
    }

    /// A member that is dropped before its barrier may not end a batch there, for which its importers
    /// would wait.
    pub(super) fn leave_capture(&mut self, id: GlobalId) {
        if self
            .captures
            .current
            .as_ref()
            .is_some_and(|of| of.stopped.contains_key(&id))
        {
            self.abort_capture();
        }
    }

    /// Other workers may capture later changes before they hear of it. But this process has no share of the
    /// checkpoint then, so none resumes from it.
    fn abort_capture(&mut self) {
        if self.captures.current.is_some() {
            self.announce(Event::Aborted);
            self.release_all();
        }
    }

    fn release_all(&mut self) {
        if let Some(progress) = self.captures.current.take() {
            progress.stopped.into_keys().for_each(|id| self.release(id));
        }
    }

    /// Lets the changes in that have waited at the barrier.
    fn release(&mut self, id: GlobalId) {
        let running = &self.dataflows[&id];
        running.set_barrier(None);
        running.keep_exports_from(None, &mut self.traces);
        self.needs_feed = true;
    }

    fn announce(&mut self, event: Event) {
        self.captures.channel.send((self.captures.number, event));
        self.shared
            .mailboxes
            .iter()
            .for_each(|mailbox| mailbox.unpark());
    }
}
