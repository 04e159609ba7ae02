//! What the workers of several processes tell each other, beside rows and progress.
//!
//! Processes get the same orders and the same commits, but interleaved differently, and their nodes
//! differ in memory and in how much history they still have. That has consequences.
//!
//! **Inputs wait until all have built the dataflow.** Timely would keep the rows for a process that
//! lags, where no memory limit sees them.
//!
//! **A dataflow is active until the latest time that any worker needs.** A worker becomes idle when
//! the frontier has passed its last write, and then stops advancing its inputs. But a snapshot or a
//! jump does not say when that write was, only that it was before its upper:
//!
//! ```text
//! process 0: snapshot up to 5; idle at frontier 5, and its input stays there
//! process 1: snapshot up to 9; would wait for frontier 9 for ever
//! ```
//!
//! **A process that cannot continue a dataflow does not drop it.** It would then refuse to build an
//! importer that the others build. It pauses its long work, and asks worker 0 for the order to fail.
//!
//! **Worker 0 reports for all.** It reports no frontier before all have taken their snapshots,
//! because the leader then releases that history; and none beyond `as_of` before all can answer.
//! The inventory shows such a dataflow as not readable yet, so a new leader keeps the history, too.

use super::last::is_complete;
use super::{ComputeWorker, Running, WorkerShared};
use crate::broadcast::Broadcast;
use crate::data::types::T;
use fault_injection::Bug;
use host::Instant;
use protocol::instance::DataflowFailure;
use repr::{GlobalId, SqlError};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use timely::worker::Worker;

/// A worker's view of all others, in a replica of several processes.
pub struct Peers {
    index: usize,
    workers: usize,
    channel: Broadcast<PeerMessage>,
    /// About dataflows that this worker has not built yet.
    early: Vec<PeerMessage>,
    /// Dataflows that some worker has not hydrated.
    starting: BTreeMap<GlobalId, StartBarrier>,
    /// Those that this worker has not.
    hydrating: BTreeSet<GlobalId>,
    /// Dataflows whose failure this worker has requested.
    failing: BTreeMap<GlobalId, SqlError>,
    next_advance: Instant,
}

/// The workers that have still to send each event. These are sets, so that a repeated or damaged
/// message does not count for another worker.
struct StartBarrier {
    unbuilt: BTreeSet<usize>,
    unhydrated: BTreeSet<usize>,
    as_of: T,
}

impl StartBarrier {
    fn new(workers: usize, as_of: T) -> Self {
        StartBarrier {
            unbuilt: (0..workers).collect(),
            unhydrated: (0..workers).collect(),
            as_of,
        }
    }

    /// Returns whether this worker was the last.
    fn built_by(&mut self, worker: usize) -> bool {
        self.unbuilt.remove(&worker) && self.unbuilt.is_empty()
    }

    /// Returns whether this worker was the last.
    fn hydrated_by(&mut self, worker: usize) -> bool {
        !self.unbuilt.contains(&worker)
            && self.unhydrated.remove(&worker)
            && self.unhydrated.is_empty()
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct PeerMessage {
    sender: usize,
    id: GlobalId,
    /// The number in timely, because ids are used again.
    dataflow: usize,
    event: Event,
}

#[derive(Clone, Serialize, Deserialize)]
enum Event {
    Built,
    Hydrated,
    /// The sender stays active until the frontier has reached this time.
    Needs(T),
    Failed(SqlError),
}

impl Peers {
    pub fn new(worker: &Worker) -> Peers {
        Peers {
            index: worker.index(),
            workers: worker.peers(),
            channel: Broadcast::new(worker),
            early: vec![],
            starting: BTreeMap::new(),
            hydrating: BTreeSet::new(),
            failing: BTreeMap::new(),
            next_advance: Instant::default(),
        }
    }

    fn send(&mut self, running: &Running, event: Event) {
        let (id, dataflow) = (running.id, running.dataflow);
        self.channel.send(PeerMessage {
            sender: self.index,
            id,
            dataflow,
            event,
        });
    }

    pub fn built(&mut self, running: &Running) {
        let barrier = StartBarrier::new(self.workers, running.as_of);
        self.starting.insert(running.id, barrier);
        self.hydrating.insert(running.id);
        self.needs(running, running.dependencies.changed_before);
        self.send(running, Event::Built);
    }

    /// Has all workers advance the dataflow's inputs to this time.
    pub fn needs(&mut self, running: &Running, time: T) {
        if !Bug::InputNeedsUntold.is_active() {
            self.send(running, Event::Needs(time));
        }
    }

    pub fn dropped(&mut self, id: GlobalId) {
        self.starting.remove(&id);
        self.hydrating.remove(&id);
        self.failing.remove(&id);
    }

    pub fn request_failure(&mut self, running: &Running, error: SqlError) {
        self.failing.insert(running.id, error.clone());
        self.send(running, Event::Failed(error));
    }

    /// The error for which this worker has requested the failure of a dataflow.
    pub fn failure_of(&self, id: GlobalId) -> Option<&SqlError> {
        self.failing.get(&id)
    }

    pub fn awaits_failure(&self) -> bool {
        !self.failing.is_empty()
    }

    pub fn is_built_by_all(&self, id: GlobalId) -> bool {
        self.starting
            .get(&id)
            .is_none_or(|barrier| barrier.unbuilt.is_empty())
    }

    /// The upper to report instead of this worker's, until all have hydrated the dataflow.
    pub fn upper_while_hydrating(&self, id: GlobalId) -> Option<T> {
        self.starting.get(&id).map(|barrier| barrier.as_of)
    }

    /// How long the inputs have to wait for their next advance. `None`: it is now.
    pub fn delay_advance(&mut self, now: Instant, every: Duration) -> Option<Duration> {
        if now < self.next_advance {
            return Some(self.next_advance.since(now));
        }
        self.next_advance = now + every;
        None
    }
}

/// Adds the process's node to an error that concerns only it.
pub fn on_this_node(error: SqlError, shared: &WorkerShared) -> SqlError {
    let (index, name) = (shared.process.index, &shared.process.name);
    let detail = error.detail.as_deref().unwrap_or_default();
    let detail = format!("In process {index} of the replica, on {name}. {detail}");
    error.with_detail(detail.trim_end())
}

/// Sends and receives messages, after a step.
pub fn exchange_messages(worker: &mut ComputeWorker) {
    let Some(peers) = &mut worker.peers else {
        return;
    };
    let is_hydrated = |id: &GlobalId| is_complete(&worker.dataflows[id], &mut worker.traces);
    for id in peers
        .hydrating
        .extract_if(.., is_hydrated)
        .collect::<Vec<_>>()
    {
        peers.send(&worker.dataflows[&id], Event::Hydrated);
    }
    let built = worker.timely.next_dataflow_index();
    peers
        .early
        .extend(std::iter::from_fn(|| peers.channel.recv()));
    for PeerMessage {
        sender,
        id,
        dataflow,
        event,
    } in peers
        .early
        .extract_if(.., |message| message.dataflow < built)
    {
        let Some(running) = worker
            .dataflows
            .get_mut(&id)
            .filter(|running| running.dataflow == dataflow)
        else {
            continue;
        };
        let barrier = peers.starting.get_mut(&id);
        match event {
            Event::Built => {
                let is_resumed = running.footprint.registry().resumed_at().is_some();
                let is_held = running.is_last || is_resumed && !worker.is_initialized;
                if barrier.is_some_and(|barrier| barrier.built_by(sender)) && !is_held {
                    running.open_gate();
                }
            }
            Event::Hydrated => {
                if barrier.is_some_and(|barrier| barrier.hydrated_by(sender)) {
                    peers.starting.remove(&id);
                    worker.report.include(&running.exports);
                }
            }
            Event::Needs(time) if time > running.dependencies.changed_before => {
                worker.active.activate(running, time);
                worker.needs_feed = true;
            }
            Event::Failed(error) if worker.timely.index() == 0 => {
                let failure = DataflowFailure {
                    id,
                    dataflow: dataflow as u64,
                    error,
                };
                worker.shared.order_failure(failure);
            }
            Event::Needs(_) | Event::Failed(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unexpected_messages_do_not_count() {
        let mut barrier = StartBarrier::new(2, 0);
        assert!(!barrier.hydrated_by(1), "before it has built");
        for event in [StartBarrier::built_by, StartBarrier::hydrated_by] {
            let was_last = [0, 0, 7, 1, 1].map(|worker| event(&mut barrier, worker));
            assert_eq!(was_last, [false, false, false, true, false]);
        }
    }
}
