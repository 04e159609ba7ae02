//! Commands from the CLUSTER's leader.

use super::active::Dependencies;
use super::last::is_temporary;
use super::peers::on_this_node;
use super::tables::Source;
use super::{ComputeWorker, Running};
use crate::data::types::T;
use crate::mailbox::{RoutedCommand, Snapshots};
use crate::operator::activity::Activity;
use crate::operator::floor::{Floor, ImporterFloors};
use crate::operator::import::Gate;
use crate::render::{self, BuiltExport, RenderError};
use crate::trace::registry::TraceRegistry;
use fault_injection::Bug;
use plan::Dataflow;
use protocol::compute::{Command, InventoryEntry, Response};
use protocol::instance::{BuildPolicy, DataflowFailure};
use repr::{GlobalId, SqlError, SqlState};
use std::rc::Rc;
use std::sync::Arc;
use storage::WorkerShare;

impl ComputeWorker {
    pub(super) fn command(&mut self, routed: &RoutedCommand) {
        let numbered = &routed.numbered;
        if numbered.epoch < self.epoch && !Bug::ObeysOlderLeader.is_active() {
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
                for export in self.exports_of(*id) {
                    self.traces.grant(export, *frontier);
                    self.report.repeat_if_idle(export);
                }
            }
            Command::AllowCommonCompaction {
                frontier,
                exceptions,
            } => self.allow_common_compaction(*frontier, exceptions),
            Command::AllowCompaction { id, frontier: None } => self.drop_dataflow(*id),
            Command::CancelPeek { id } => self.peeks.cancel(*id, &self.mailbox),
            Command::InitializationComplete => {
                self.drop_unnamed();
                self.start_resumed();
            }
        }
        self.accounting.note_command();
        self.processed = self.processed.max(numbered.seq);
    }

    fn exports_of(&self, id: GlobalId) -> Vec<GlobalId> {
        let running = self.dataflows.get(&id);
        running.map_or(vec![], |running| running.exports.clone())
    }

    fn allow_common_compaction(&mut self, frontier: T, exceptions: &[(GlobalId, T)]) {
        let mut by_export = vec![];
        for (id, frontier) in exceptions {
            for export in self.exports_of(*id) {
                by_export.push((export, *frontier));
                self.report.repeat_if_idle(export);
            }
        }
        self.traces
            .grant_common(frontier, &by_export, self.peeks.awaited());
        self.report.use_common_frontiers(self.traces.ids());
    }

    fn hello(&mut self, seq: u64) {
        self.peeks.refuse_unfollowed(seq);
        self.named.clear();
        self.report.forget();
        if !self.is_reporter() {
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
            if let Some(peers) = &self.peers {
                upper = peers.upper_while_hydrating(running.id).or(upper);
                if !peers.is_built_by_all(running.id) {
                    // Some process still needs the inputs at this time, whatever was granted since.
                    since = running.as_of;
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
            for export in self.exports_of(id) {
                self.report.repeat_if_idle(export);
            }
            return;
        }
        self.drop_dataflow(id);
        if let Err(error) = self.build(id, hash, dataflow, routed) {
            self.named.remove(&id);
            if self.is_reporter() {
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
        let is_last = match &routed.policy {
            BuildPolicy::Free => false,
            BuildPolicy::Last => true,
            BuildPolicy::Refused(error) => return Err(error.clone()),
        };
        let (snapshots, mut failure) = match &routed.snapshots {
            Ok(snapshots) => (snapshots, None),
            // The other processes may build it, and timely's channels must have the same numbers.
            Err(error) if self.peers.is_some() && !Bug::SkipsBuildWithoutInput.is_active() => (
                &Snapshots::new(),
                Some(on_this_node(error.clone(), &self.shared)),
            ),
            Err(error) => return Err(error.clone()),
        };
        let floor = Floor::new(&self.timely);
        let as_of = dataflow.as_of.unwrap_or_default();
        let registry = routed
            .resume
            .as_ref()
            .map_or_else(TraceRegistry::default, |resume| {
                // Nobody reads the times in between, so they are computed as one.
                floor.allow(as_of);
                TraceRegistry::resuming(
                    resume.time,
                    resume.workers[self.local_index].clone(),
                    resume.has_failed_operands,
                )
            });
        let resumed_at = registry.resumed_at();
        let gate = if is_last || resumed_at.is_some() || self.peers.is_some() {
            Gate::closed()
        } else {
            Gate::default()
        };
        let activity = Activity::new(&self.upper);
        let (timely, traces, log) = (&mut self.timely, &mut self.traces, &self.event_log);
        let build = || {
            render::build(
                timely,
                traces,
                dataflow,
                (as_of, registry),
                &gate,
                &activity,
                log,
            )
        };
        let built = floor.build(build).map_err(|error| {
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

        assert!(
            built.footprint.registry().has_all_restored(),
            "a checkpoint has only the traces of its plan"
        );
        let mut dependencies = Dependencies {
            tables: built.sources.iter().map(|port| port.shard).collect(),
            is_temporal: built.is_temporal,
            changed_before: (snapshots.values().map(|snapshot| snapshot.upper())).fold(
                as_of.max(resumed_at.unwrap_or(0)).saturating_add(1),
                u64::max,
            ),
        };
        for index in dataflow.indexes.keys() {
            let imported = self.traces.get_mut(*index).expect("it was just imported");
            let imported = self.dataflows.get_mut(&imported.dataflow);
            let imported = imported.expect("the dataflow of an export is running");
            dependencies.include(&imported.dependencies);
            imported.importers.insert(&floor);
            failure = failure.or_else(|| self.peers.as_ref()?.failure_of(imported.id).cloned());
        }
        let (mut sources, mut unreadable) = (vec![], vec![]);
        for port in built.sources {
            match snapshots.get(&port.shard) {
                Some(snapshot) => {
                    // A temporal filter frees a row only if its deletion comes to the same worker.
                    let splits = routed
                        .splits
                        .get(&port.shard)
                        .filter(|_| !built.is_temporal);
                    let share = WorkerShare {
                        index: self.timely.index(),
                        peers: self.timely.peers(),
                        splits: splits.cloned().unwrap_or_default(),
                    };
                    sources.push(Source::new(
                        port,
                        resumed_at.unwrap_or(as_of),
                        Arc::clone(snapshot),
                        share,
                    ));
                }
                None => unreadable.push(port),
            }
        }
        let (mut exports, mut subscribes) = (vec![], vec![]);
        for (export, built_export) in built.exports {
            match built_export {
                BuiltExport::Index(entry) => {
                    self.traces.insert(
                        export,
                        id,
                        *entry,
                        Rc::clone(&built.token),
                        as_of,
                        resumed_at,
                    );
                    if !is_temporary(dataflow) {
                        self.traces.follow_common_grants(export);
                    }
                    exports.push(export);
                }
                BuiltExport::Subscribe(sink) => subscribes.push(sink),
            }
        }
        let inputs = self.pace.of_inputs(built.index);
        inputs
            .end(sources.iter().any(|source: &Source| source.is_behind(None)) && !gate.is_closed());
        let running = Running {
            id,
            dataflow: built.index,
            inputs,
            keeps_up: false,
            hash,
            number: routed.number,
            is_last,
            gate,
            as_of,
            plan: Arc::clone(dataflow),
            sources,
            _unreadable: unreadable,
            imports: built.imports,
            dependencies,
            activity,
            is_recursive: built.is_recursive,
            floor,
            importers: ImporterFloors::default(),
            exports,
            subscribes,
            token: built.token,
            footprint: built.footprint,
            meters: built.meters,
            wanted: routed.wanted.clone(),
        };
        if let Some(peers) = &mut self.peers {
            peers.built(&running);
            if let Some(error) = failure {
                peers.request_failure(&running, error);
            }
        }
        self.accounting.track(&running);
        self.active.insert(&running);
        self.dataflows.insert(id, running);
        Ok(())
    }

    /// Stops answering reads of a dataflow, and shuts it down as soon as nothing needs it.
    pub(super) fn drop_dataflow(&mut self, id: GlobalId) {
        self.leave_capture(id);
        let Some(mut running) = self.dataflows.remove(&id) else {
            return;
        };
        self.active.remove(&running);
        if let Some(peers) = &mut self.peers {
            peers.dropped(id);
            // Its importers may still need it.
            running.open_gate();
        }
        self.publisher.withdraw_all();
        for export in std::mem::take(&mut running.exports) {
            self.traces.remove(export);
            self.peeks.forget(export);
            self.report.dropped(export);
        }
        running.subscribes.clear();
        self.write_off(&running);
        running.wanted.give_up();
        self.retired.push(running);
        self.end_retired();
    }

    /// Shuts down dropped dataflows that no other dataflow reads and no local worker answers from.
    pub(super) fn end_retired(&mut self) {
        let is_unused = |running: &mut Running| {
            Rc::strong_count(&running.token) == 1 && running.wanted.by_nobody()
        };
        for running in self.retired.extract_if(.., is_unused) {
            // Another process may still answer from it, and must not see these inputs close. This
            // sends no progress, so the frontiers there just stop.
            if self.peers.is_some() && !Bug::DropClosesInputsEarly.is_active() {
                self.timely.drop_dataflow(running.dataflow);
            }
        }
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

    /// Has all workers end a dataflow for an error that only this one knows of.
    pub(super) fn fail_everywhere(&mut self, id: GlobalId, error: SqlError) {
        match (self.dataflows.get(&id), &mut self.peers) {
            (None, _) => {}
            (Some(running), Some(peers)) => peers.request_failure(running, error),
            (Some(running), None) => self.shared.order_failure(DataflowFailure {
                id,
                dataflow: running.dataflow as u64,
                error,
            }),
        }
    }

    pub(super) fn fail_as_ordered(&mut self, failure: &DataflowFailure) {
        let running = self.dataflows.get(&failure.id);
        if running.is_some_and(|running| running.dataflow as u64 == failure.dataflow) {
            self.fail_with_readers(failure.id, &failure.error);
        }
    }

    /// Drops a dataflow that cannot continue, and reports the error.
    pub(super) fn fail(&mut self, id: GlobalId, error: SqlError) {
        if self.dataflows.contains_key(&id) {
            self.drop_dataflow(id);
            self.named.remove(&id);
            if self.is_reporter() {
                self.respond(Response::DataflowFailed {
                    epoch: self.epoch,
                    id,
                    error,
                });
            }
        }
    }
}
