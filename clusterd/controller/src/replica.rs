//! The leader's view of one replica.

use crate::Controller;
use crate::controller::{Leading, create};
use crate::desired::Desired;
use crate::event::Action;
use crate::frontiers::{ExportFrontier, ExportReport};
use crate::retry::Failure;
use fault_injection::Bug;
use protocol::compute::{Command, InventoryEntry, Numbered, Response};
use repr::{GlobalId, ReplicaId, SqlError, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// A connected replica.
#[derive(Default)]
pub(crate) struct Replica {
    /// The replica's inventory has arrived, and it has been sent all desired dataflows.
    pub(crate) ready: bool,
    /// Dataflows that it was told to build, with their `as_of`, until it reports that it has read
    /// the inputs at that time.
    pub(crate) starting: BTreeMap<GlobalId, Timestamp>,
    /// Dataflows that it could not build or had to stop.
    pub(crate) failed: BTreeMap<GlobalId, Failure>,
    /// Dataflows of the catalog that it cannot answer from yet, according to its reports.
    pub(crate) lagging: BTreeSet<GlobalId>,
}

impl Controller {
    /// Sends Hello. Everything else depends on the inventory that the replica answers with.
    pub(crate) fn greet(&mut self, replica: ReplicaId, actions: &mut Vec<Action>) {
        if let Some(leading) = &mut self.leading {
            leading.replicas.insert(replica, Replica::default());
            self.frontiers.remove_replica(replica);
            leading.hydration_changed = true;
            self.send(replica, Command::Hello, actions);
        }
    }

    pub(crate) fn disconnected(&mut self, replica: ReplicaId) {
        self.connected.remove(&replica);
        self.routes.remove(replica);
        self.frontiers.remove_replica(replica);
        if let Some(leading) = &mut self.leading {
            leading.replicas.remove(&replica);
            leading.hydration_changed = true;
        }
    }

    pub(crate) fn send(&mut self, replica: ReplicaId, command: Command, actions: &mut Vec<Action>) {
        let Some(Leading {
            epoch,
            replicas,
            sent,
            ..
        }) = &mut self.leading
        else {
            return;
        };
        let Some(state) = replicas.get(&replica) else {
            return;
        };
        // Numbers continue across connections: otherwise a peek that follows a command of a lost
        // connection could be mistaken for one that follows a newer command.
        let seq = sent.entry(replica).or_insert(0);
        *seq += 1;
        if state.ready {
            self.routes.set(replica, *epoch, *seq);
        }
        actions.push(Action::Send {
            replica,
            command: Numbered {
                epoch: *epoch,
                seq: *seq,
                command,
            },
        });
    }

    /// Sends a command to every ready replica, and returns those. The others will get the desired
    /// dataflows when they are ready.
    pub(crate) fn broadcast(
        &mut self,
        command: &Command,
        actions: &mut Vec<Action>,
    ) -> Vec<ReplicaId> {
        let ready = |leading: &Leading| {
            leading
                .replicas
                .iter()
                .filter(|(_, r)| r.ready)
                .map(|(id, _)| *id)
                .collect()
        };
        let ready: Vec<ReplicaId> = self.leading.as_ref().map(ready).unwrap_or_default();
        ready
            .iter()
            .for_each(|replica| self.send(*replica, command.clone(), actions));
        ready
    }

    /// Keeps the inputs readable at `as_of` until the replica reports the dataflow's first
    /// frontier.
    pub(crate) fn await_start(&mut self, replica: ReplicaId, id: GlobalId, as_of: Timestamp) {
        if let Some(state) = self
            .leading
            .as_mut()
            .and_then(|leading| leading.replicas.get_mut(&replica))
        {
            state.starting.insert(id, as_of);
        }
    }

    /// The connected replicas, if this node leads.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = &Replica> {
        let leading = self.leading.iter();
        leading.flat_map(|leading| leading.replicas.values())
    }

    /// The earliest `as_of` at which some replica still has to read the dataflow's inputs.
    pub(crate) fn starting_from(&self, id: GlobalId) -> Option<Timestamp> {
        self.replicas()
            .filter_map(|replica| replica.starting.get(&id).copied())
            .min()
    }

    pub(crate) fn response(
        &mut self,
        replica: ReplicaId,
        response: Response,
        actions: &mut Vec<Action>,
    ) {
        let epoch = match &response {
            Response::Inventory { epoch, .. }
            | Response::Frontiers { epoch, .. }
            | Response::CommonFrontiers { epoch, .. }
            | Response::DataflowFailed { epoch, .. }
            | Response::Checkpoints { epoch, .. }
            | Response::Subscribe { epoch, .. } => *epoch,
        };
        // Responses to another leader are ignored.
        let current = self.leading.as_ref().is_some_and(|leading| {
            leading.epoch == epoch && leading.replicas.contains_key(&replica)
        });
        if !current {
            return;
        }
        match response {
            Response::Inventory { dataflows, .. } => self.reconcile(replica, &dataflows, actions),
            Response::Frontiers { frontiers, .. } => {
                self.reported(replica, &frontiers, &[], 0, actions)
            }
            Response::CommonFrontiers {
                frontiers,
                idle,
                tables_upper,
                ..
            } => self.reported(replica, &frontiers, &idle, tables_upper, actions),
            Response::DataflowFailed { id, error, .. } => self.failed(replica, id, error, actions),
            Response::Checkpoints { times, .. } => {
                actions.push(Action::ProposeCheckpoints { replica, times })
            }
            Response::Subscribe { id, batch, .. } => self.subscribe_batch(id, batch, actions),
        }
    }

    /// Sends a replica all desired dataflows; it keeps those that it already runs.
    fn reconcile(
        &mut self,
        replica: ReplicaId,
        inventory: &[InventoryEntry],
        actions: &mut Vec<Action>,
    ) {
        let running: BTreeMap<GlobalId, &InventoryEntry> =
            inventory.iter().map(|entry| (entry.id, entry)).collect();
        let wanted =
            |id: &GlobalId| self.desired.contains_key(id) || self.transients.contains_key(id);
        let unknown: Vec<GlobalId> = running.keys().filter(|id| !wanted(id)).copied().collect();
        for id in unknown {
            self.send(
                replica,
                Command::AllowCompaction { id, frontier: None },
                actions,
            );
        }
        for id in self.desired.in_creation_order(self.desired.ids()) {
            self.reconcile_one(replica, id, running.get(&id).copied(), actions);
        }
        for id in self.transients.keys().copied().collect::<Vec<_>>() {
            let transient = &self.transients[&id];
            // A subscription has to start again, because batches sent on a lost connection would be
            // missing.
            let begins_anew = transient.is_subscribe && running.contains_key(&id);
            let create = transient.create(id);
            if begins_anew {
                let frontier = None;
                self.send(replica, Command::AllowCompaction { id, frontier }, actions);
            }
            self.send(replica, create, actions);
        }
        if let Some(leading) = &mut self.leading
            && let Some(state) = leading.replicas.get_mut(&replica)
        {
            state.ready = true;
            // The replica reports its progress again, even for dataflows that it has kept.
            state.lagging = self.desired.ids().collect();
            leading.hydration_changed = true;
        }
        self.follow_hydration(replica);
        self.send(replica, Command::InitializationComplete, actions);
    }

    fn reconcile_one(
        &mut self,
        replica: ReplicaId,
        id: GlobalId,
        running: Option<&InventoryEntry>,
        actions: &mut Vec<Action>,
    ) {
        let desired = self.desired[&id].clone();
        let frontier = self.readable_from(id, &desired);
        let kept = running
            .filter(|entry| entry.hash == desired.hash || Bug::KeepsOutdatedDataflow.is_active());
        if running.is_some() && kept.is_none() {
            self.send(
                replica,
                Command::AllowCompaction { id, frontier: None },
                actions,
            );
        }
        // Kept dataflows are sent, too: the replica drops those that are not named.
        self.send(
            replica,
            create(id, desired.hash, &desired.dataflow, frontier),
            actions,
        );
        match kept {
            None => {
                self.count_created();
                self.await_start(replica, id, frontier);
            }
            Some(entry) => {
                // Nothing is readable yet, so the replica may not have taken all its snapshots.
                if entry.upper.is_some_and(|upper| upper <= entry.since) {
                    self.await_start(replica, id, entry.since);
                }
                // This can be beyond the grant only if the group's log was lost.
                desired
                    .exports()
                    .for_each(|export| self.holds.open(export, entry.since));
                let granted = self.granted.of(id);
                if granted > entry.since {
                    self.send(
                        replica,
                        Command::AllowCompaction {
                            id,
                            frontier: Some(granted),
                        },
                        actions,
                    );
                }
            }
        }
    }

    fn reported(
        &mut self,
        replica: ReplicaId,
        frontiers: &[(GlobalId, Timestamp, Option<Timestamp>)],
        idle: &[GlobalId],
        tables_upper: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        let leading = self.leading.as_mut();
        let Some(state) = leading.and_then(|leading| leading.replicas.get_mut(&replica)) else {
            return;
        };
        let sinces: BTreeMap<GlobalId, Timestamp> = frontiers
            .iter()
            .map(|(id, since, _)| (*id, *since))
            .collect();
        // A report may still be about an older dataflow with the same id, whose since is before the
        // expected `as_of`.
        let reported = |export, as_of| sinces.get(&export).is_some_and(|since| *since >= as_of);
        let desired = &self.desired;
        let waits = |id: &GlobalId, as_of| {
            desired
                .get(id)
                .is_some_and(|desired| !desired.exports().any(|export| reported(export, as_of)))
        };
        state.starting.retain(|id, as_of| waits(id, *as_of));
        let idle: BTreeSet<&GlobalId> = idle.iter().collect();
        let exports = frontiers.iter().filter_map(|(id, _, upper)| {
            let (since, upper) = (self.holds.since(*id)?, *upper);
            Some(ExportReport {
                id: *id,
                frontier: ExportFrontier { since, upper },
                // Otherwise the new dataflow would seem to keep up while it is being built.
                is_idle: idle.contains(id) && !state.starting.contains_key(id),
            })
        });
        let exports: Vec<ExportReport> = exports.collect();
        let moved = self.frontiers.report(replica, &exports, tables_upper);
        actions.extend((!moved.is_empty()).then_some(Action::Frontiers(moved)));
        self.follow_hydration(replica);
    }

    fn failed(
        &mut self,
        replica: ReplicaId,
        id: GlobalId,
        error: SqlError,
        actions: &mut Vec<Action>,
    ) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        if let Some(state) = leading.replicas.get_mut(&replica) {
            let again = Failure::after(state.failed.get(&id), leading.ticks, &self.config);
            state.failed.insert(id, again);
            state.starting.remove(&id);
            if self.desired.contains_key(&id) {
                state.lagging.insert(id);
                leading.hydration_changed = true;
            }
            let exports = self.desired.get(&id).into_iter().flat_map(Desired::exports);
            for export in exports {
                self.frontiers.remove_on(replica, export);
            }
        }
        let last = self.runs_nowhere(id);
        actions.push(Action::Failed {
            id,
            replica,
            error,
            last,
        });
    }
}
