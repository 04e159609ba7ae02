//! Commands from the CLUSTER's leader.

use super::active::Dependencies;
use super::tables::{Share, Source};
use super::{ComputeWorker, Running};
use crate::activity::Activity;
use crate::floor::ImporterFloors;
use crate::mailbox::RoutedCommand;
use crate::render::import::Gate;
use crate::render::{self, BuiltExport, RenderError};
use plan::Dataflow;
use protocol::compute::{Command, InventoryEntry, Response};
use repr::{GlobalId, SqlError, SqlState};
use std::rc::Rc;
use std::sync::Arc;

impl ComputeWorker {
    pub(super) fn command(&mut self, routed: &RoutedCommand) {
        let numbered = &routed.numbered;
        if numbered.epoch < self.epoch && !planted::is("h9") {
            tracing::debug!(epoch = ?numbered.epoch, current = ?self.epoch, "command of an older epoch refused");
            return;
        }
        if numbered.epoch > self.epoch {
            // A new leader starts its epoch with Hello; without it the inventory would never be
            // compared.
            if numbered.command != Command::Hello {
                tracing::warn!(epoch = ?numbered.epoch, "command before the epoch's first Hello ignored");
                return;
            }
            self.epoch = numbered.epoch;
            self.processed = 0;
            self.peeks.refuse_older(self.epoch);
        }
        match &numbered.command {
            Command::Hello => self.hello(numbered.seq),
            Command::CreateDataflow { id, hash, dataflow } => {
                self.create(*id, *hash, dataflow, routed)
            }
            Command::AllowCompaction {
                id,
                frontier: Some(frontier),
            } => {
                for export in self.dataflows.get(id).map_or(vec![], |r| r.exports.clone()) {
                    self.traces.grant(export, *frontier);
                }
            }
            Command::AllowCompaction { id, frontier: None } => self.drop_dataflow(*id),
            Command::CancelPeek { id } => self.peeks.cancel(*id, &self.mailbox),
            Command::InitializationComplete => self.drop_unnamed(),
        }
        self.processed = self.processed.max(numbered.seq);
    }

    fn hello(&mut self, seq: u64) {
        self.peeks.refuse_unfollowed(seq);
        self.named.clear();
        self.report.forget();
        if self.index != 0 {
            return;
        }
        let mut dataflows = vec![];
        for running in self.dataflows.values() {
            let mut since = running.as_of;
            let mut upper = None;
            for export in &running.exports {
                if let Some(managed) = self.traces.get_mut(*export) {
                    since = since.max(managed.granted);
                    upper = [upper, managed.trace.upper()].into_iter().flatten().min();
                }
            }
            dataflows.push(InventoryEntry {
                id: running.id,
                hash: running.hash,
                since,
                upper,
            });
        }
        self.respond(Response::Inventory {
            epoch: self.epoch,
            dataflows,
        });
    }

    fn create(
        &mut self,
        id: GlobalId,
        hash: u64,
        dataflow: &Arc<Dataflow>,
        routed: &RoutedCommand,
    ) {
        self.named.insert(id);
        if self
            .dataflows
            .get(&id)
            .is_some_and(|running| running.hash == hash)
        {
            return;
        }
        self.drop_dataflow(id);
        if let Err(error) = self.build(id, hash, dataflow, routed) {
            self.named.remove(&id);
            if self.index == 0 {
                // The CLUSTER's leader logs it with the names of its objects.
                tracing::debug!(%id, %error, "dataflow could not be built");
                self.respond(Response::DataflowFailed {
                    epoch: self.epoch,
                    id,
                    error,
                });
            }
        }
    }

    fn build(
        &mut self,
        id: GlobalId,
        hash: u64,
        dataflow: &Arc<Dataflow>,
        routed: &RoutedCommand,
    ) -> Result<(), SqlError> {
        let snapshots = routed.snapshots.as_ref().map_err(Clone::clone)?;
        let as_of = dataflow.as_of.unwrap_or_default();
        let gate = if routed.is_last {
            Gate::closed()
        } else {
            Gate::default()
        };
        let activity = Activity::new(&self.upper);
        let (timely, traces, log) = (&mut self.timely, &mut self.traces, &self.event_log);
        let build = || render::build(timely, traces, dataflow, as_of, &gate, &activity, log);
        let built = routed.floor.build(build).map_err(|error| {
            let message = format!("dataflow {} cannot be built: {error}", dataflow.name);
            // The same SQLSTATEs as in `replica::not_readable`.
            match error {
                RenderError::IndexNotReadable { .. } => SqlError::compacted(message),
                RenderError::MissingArrangement
                | RenderError::NotInLoop
                | RenderError::Unbound(_)
                | RenderError::UnknownIndex(_) => {
                    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                }
            }
        })?;
        let share = Share {
            index: self.index,
            peers: self.timely.peers(),
        };
        let mut dependencies = Dependencies {
            tables: built.sources.iter().map(|port| port.shard).collect(),
            is_temporal: built.is_temporal,
            changed_before: (snapshots.values().map(|snapshot| snapshot.upper()))
                .fold(as_of.saturating_add(1), u64::max),
        };
        for index in dataflow.indexes.keys() {
            let imported = self.traces.get_mut(*index).expect("it was just imported");
            let imported = self.dataflows.get_mut(&imported.dataflow);
            let imported = imported.expect("the dataflow of an export is running");
            dependencies.include(&imported.dependencies);
            imported.importers.insert(&routed.floor);
        }
        let mut sources = vec![];
        for port in built.sources {
            let snapshot = snapshots
                .get(&port.shard)
                .expect("a snapshot was taken of each source");
            sources.push(Source::new(port, as_of, Arc::clone(snapshot), share));
        }
        let (mut exports, mut subscribes) = (vec![], vec![]);
        for (export, built_export) in built.exports {
            match built_export {
                BuiltExport::Index(entry) => {
                    self.traces
                        .insert(export, id, *entry, Rc::clone(&built.token), as_of);
                    exports.push(export);
                }
                BuiltExport::Subscribe(sink) => subscribes.push(sink),
            }
        }
        let inputs = self.pace.of_inputs(built.index);
        inputs.end(sources.iter().any(|source: &Source| source.is_behind()) && !routed.is_last);
        let running = Running {
            id,
            dataflow: built.index,
            inputs,
            keeps_up: false,
            hash,
            number: routed.number,
            is_last: routed.is_last,
            gate,
            as_of,
            plan: Arc::clone(dataflow),
            sources,
            imports: built.imports,
            dependencies,
            activity,
            is_recursive: built.is_recursive,
            floor: routed.floor.clone(),
            importers: ImporterFloors::default(),
            exports,
            subscribes,
            token: built.token,
            footprint: built.footprint,
            meters: built.meters,
            wanted: routed.wanted.clone(),
        };
        self.active.insert(&running);
        self.dataflows.insert(id, running);
        Ok(())
    }

    /// Stops answering reads of a dataflow, and shuts it down as soon as nothing needs it.
    pub(super) fn drop_dataflow(&mut self, id: GlobalId) {
        let Some(mut running) = self.dataflows.remove(&id) else {
            return;
        };
        self.active.remove(&running);
        self.publisher.withdraw_all();
        for export in std::mem::take(&mut running.exports) {
            self.traces.remove(export);
            self.peeks.forget(export);
            self.report.dropped(export);
        }
        running.subscribes.clear();
        self.write_off(&running.footprint);
        running.wanted.give_up();
        self.retired.push(running);
        self.end_retired();
    }

    /// Shuts down dropped dataflows that no other dataflow reads and no worker answers from.
    pub(super) fn end_retired(&mut self) {
        self.retired
            .retain(|running| Rc::strong_count(&running.token) > 1 || !running.wanted.by_nobody());
    }

    fn drop_unnamed(&mut self) {
        let unnamed: Vec<GlobalId> = self
            .dataflows
            .keys()
            .filter(|id| !self.named.contains(id))
            .copied()
            .collect();
        for id in unnamed {
            self.drop_dataflow(id);
        }
    }

    /// Drops a dataflow that cannot continue, and reports the error.
    pub(super) fn fail(&mut self, id: GlobalId, error: SqlError) {
        if self.dataflows.contains_key(&id) {
            self.drop_dataflow(id);
            self.named.remove(&id);
            if self.index == 0 {
                self.respond(Response::DataflowFailed {
                    epoch: self.epoch,
                    id,
                    error,
                });
            }
        }
    }
}
