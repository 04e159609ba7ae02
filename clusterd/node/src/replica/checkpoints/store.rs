//! This node's shares of the checkpoints of one replica.

use crate::env::Env;
use crate::replica::view_space::ViewSpace;
use crate::replica::{Topology, build_id};
use compute::{Checkpoint, CheckpointWriter, ReplicaHandle, STATE_VERSION};
use fault_injection::Bug;
use host::metrics::{IntCounter, counter};
use parking_lot::Mutex;
use parts::Store;
use protocol::checkpoints::CheckpointId;
use repr::{Feature, GlobalId, NodeId, ReplicaId, SqlError, Timestamp};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::{Manifest, ManifestName, ViewFiles};

pub type OpenCheckpoints = BTreeMap<CheckpointId, Checkpoint>;

pub struct CheckpointStore {
    files: ViewFiles,
    env: Arc<Env>,
    replica: ReplicaId,
    /// Describes all that the reader of a checkpoint must have in common with its writer.
    origin: String,
    /// Zero: there are no checkpoints.
    interval: Duration,
    status: Mutex<StoreStatus>,
    resumed: IntCounter,
}

#[derive(Default)]
struct StoreStatus {
    /// Counts the starts of the process.
    starts: u64,
    /// The checkpoint that all processes have.
    current: Option<CheckpointId>,
    /// With their dataflows. A manifest outlives its file while another replica copies it.
    manifests: BTreeMap<CheckpointId, (Weak<Manifest>, Vec<GlobalId>)>,
    /// Why dataflows have not resumed although there was a checkpoint.
    rebuilt: BTreeMap<GlobalId, String>,
    /// Since the last start.
    copied_bytes: u64,
}

impl CheckpointStore {
    pub fn new(
        views: &ViewSpace,
        env: &Arc<Env>,
        topology: &Topology,
        process: usize,
    ) -> CheckpointStore {
        let (config, processes, workers) = (views.config(), topology.nodes.len(), topology.workers);
        CheckpointStore {
            files: views.files().for_checkpoints(),
            env: Arc::clone(env),
            replica: topology.replica,
            origin: format!(
                "{}, process {process} of {processes}, workers {workers}, state version {STATE_VERSION}",
                config.origin
            ),
            interval: config.checkpoint_interval,
            status: Mutex::default(),
            resumed: counter(
                "clusterd_dataflows_resumed_total",
                "Dataflows that have resumed from a checkpoint.",
            ),
        }
    }

    pub fn files(&self) -> &ViewFiles {
        &self.files
    }

    pub fn interval(&self) -> Duration {
        self.interval
    }

    pub fn name_of(&self, id: CheckpointId) -> ManifestName {
        ManifestName {
            replica: self.replica,
            checkpoint: id.0,
        }
    }

    /// Whether new checkpoints may be written or copied.
    pub fn accepts_new(&self) -> bool {
        !self.interval.is_zero()
            && self.env.has_feature(Feature::Checkpoints)
            && self.files.has_room()
    }

    /// Returns why this process must not use the manifest.
    pub fn check_origin(&self, manifest: &Manifest) -> Result<(), String> {
        if self.interval.is_zero() {
            Err("checkpoints are turned off".to_owned())
        } else if manifest.origin != self.origin && !Bug::CheckpointOfOtherOrigin.is_active() {
            Err(format!(
                "the checkpoint has another origin: {}",
                manifest.origin
            ))
        } else {
            Ok(())
        }
    }

    /// The usable checkpoints. The others are removed.
    pub fn open_all(&self) -> OpenCheckpoints {
        if let Some(error) = self.files.take_damage(self.replica) {
            self.note_rebuild(&damaged(&error));
        }
        let mut usable = OpenCheckpoints::new();
        for (id, manifest) in self.files.manifests_of(self.replica) {
            let id = CheckpointId(id);
            host::block_in_place(|| match self.open(&manifest) {
                Ok(checkpoint) => drop(usable.insert(id, checkpoint)),
                Err(reason) => {
                    self.note_rebuild(&reason);
                    self.files.remove_manifest(self.name_of(id));
                }
            });
        }
        usable
    }

    fn open(&self, manifest: &Manifest) -> Result<Checkpoint, String> {
        self.check_origin(manifest)?;
        let build = build_id::get_blocking().map_err(|error| error.to_string())?;
        let checkpoint =
            Checkpoint::open(&self.parts(), &manifest.description, &manifest.runs, build)
                .map_err(|error| damaged(&error.message))?;
        if self.has_lost_history(&checkpoint) && !Bug::ResumesAcrossGap.is_active() {
            return Err("the changes since the checkpoint are no longer kept".to_owned());
        }
        Ok(checkpoint)
    }

    /// Whether none of its dataflows could resume, so that another replica's checkpoint is worth a copy.
    fn has_lost_history(&self, checkpoint: &Checkpoint) -> bool {
        let (state, members) = (self.env.storage().view(), checkpoint.summary());
        let mut plans = state
            .catalog()
            .dataflows()
            .filter(|(id, _)| members.contains_key(id))
            .peekable();
        plans.peek().is_some()
            && plans.all(|(_, plan)| {
                plan.shards
                    .iter()
                    .any(|shard| state.since(*shard) > Some(checkpoint.time()))
            })
    }

    /// Hands a process that has not got a command yet the checkpoint that all have.
    pub fn resume(
        &self,
        handle: &ReplicaHandle,
        mut open: OpenCheckpoints,
        common: Option<CheckpointId>,
    ) {
        {
            let mut status = self.status.lock();
            (status.starts, status.copied_bytes) = (status.starts + 1, 0);
        }
        match common.and_then(|id| open.remove_entry(&id)) {
            Some((id, checkpoint)) => {
                self.status.lock().rebuilt.clear();
                self.note_manifest(id, checkpoint.dataflows().collect());
                handle.resume_from(checkpoint);
            }
            None if open.is_empty() => {}
            None => self.note_rebuild("another process of the replica lacks the checkpoint"),
        }
        self.keep_only(common);
    }

    /// Blocks. `last` is the checkpoint that the writer has written before.
    pub fn write(
        &self,
        writer: &mut CheckpointWriter,
        last: Option<CheckpointId>,
        (id, checkpoint): (CheckpointId, Checkpoint),
    ) -> Result<(), SqlError> {
        let build = build_id::get_blocking()
            .map_err(|error| SqlError::io("identify this build", &error))?;
        let starts = self.status.lock().starts;
        let (time, dataflows) = (checkpoint.time(), checkpoint.dataflows().collect());
        let last = last.and_then(|last| self.files.manifest(self.name_of(last)));
        let (description, runs) = writer.write(
            &self.parts(),
            checkpoint,
            last.as_ref().map_or(&[], |last| &last.runs),
            build,
        )?;
        self.put(
            id,
            Manifest {
                time,
                origin: self.origin.clone(),
                description,
                runs,
            },
        )?;
        if starts != self.status.lock().starts {
            // The process that has started meanwhile does not know of this checkpoint, and would not remove it.
            self.files.remove_manifest(self.name_of(id));
        }
        self.note_manifest(id, dataflows);
        Ok(())
    }

    /// Blocks.
    pub fn put(&self, id: CheckpointId, manifest: Manifest) -> Result<(), SqlError> {
        self.files
            .put_manifest(self.name_of(id), manifest)
            .map_err(|error| SqlError::io("write the manifest", &error))
    }

    /// Has another thread remove all other checkpoints.
    pub fn keep_only(&self, id: Option<CheckpointId>) {
        self.status.lock().current = id;
        for (other, _) in self.files.manifests_of(self.replica) {
            if Some(CheckpointId(other)) != id {
                let (files, name) = (self.files.clone(), self.name_of(CheckpointId(other)));
                drop(
                    self.env.host().spawn.spawn_blocking(
                        "view-files",
                        Box::new(move || files.remove_manifest(name)),
                    ),
                );
            }
        }
    }

    /// The checkpoint that all processes have, unless state that must be written has taken its room.
    pub fn current(&self) -> Option<CheckpointId> {
        self.status
            .lock()
            .current
            .filter(|id| self.files.manifest(self.name_of(*id)).is_some())
    }

    /// For each dataflow, the time of its oldest checkpoint.
    pub fn holds(&self) -> BTreeMap<GlobalId, Timestamp> {
        let mut holds = BTreeMap::new();
        self.status
            .lock()
            .manifests
            .retain(|_, (manifest, dataflows)| {
                let Some(manifest) = manifest.upgrade() else {
                    return false;
                };
                for id in dataflows {
                    let hold = holds.entry(*id).or_insert(manifest.time);
                    *hold = manifest.time.min(*hold);
                }
                true
            });
        holds
    }

    /// The time of the dataflow's current checkpoint.
    pub fn time_of(&self, dataflow: GlobalId) -> Option<Timestamp> {
        let status = self.status.lock();
        let (manifest, dataflows) = status.manifests.get(&status.current?)?;
        dataflows.binary_search(&dataflow).ok()?;
        Some(manifest.upgrade()?.time)
    }

    pub fn copied_bytes(&self) -> u64 {
        self.status.lock().copied_bytes
    }

    pub fn note_copied(&self, bytes: u64) {
        self.status.lock().copied_bytes += bytes;
    }

    pub fn rebuild_reason(&self, dataflow: GlobalId) -> Option<String> {
        self.status.lock().rebuilt.get(&dataflow).cloned()
    }

    /// Records which of the process's new dataflows have resumed.
    pub fn note_resumes(&self, handle: &ReplicaHandle) {
        for (dataflow, outcome) in handle.take_resumes() {
            self.resumed.inc_by(outcome.is_ok().into());
            if let Err(reason) = outcome {
                tracing::info!(%dataflow, reason, "building from the tables instead of resuming");
                self.status.lock().rebuilt.insert(dataflow, reason);
            }
        }
    }

    /// Records why no dataflow resumes.
    pub fn note_rebuild(&self, reason: &str) {
        tracing::warn!(reason, "a checkpoint of views is not used");
        self.set_reasons(reason);
    }

    /// The other replica may have no checkpoint at all, so this is not worth a warning.
    pub fn note_unanswered(&self, node: NodeId) {
        if self.status.lock().rebuilt.is_empty() {
            self.set_reasons(&format!(
                "node {} of another replica could not be asked for a checkpoint",
                node.0
            ));
        }
    }

    /// A dataflow that fails is built again from its tables.
    pub fn note_failure(&self, dataflow: GlobalId, error: &SqlError) {
        if self.time_of(dataflow).is_some() {
            self.status
                .lock()
                .rebuilt
                .insert(dataflow, format!("it has failed: {}", error.message));
        }
    }

    fn set_reasons(&self, reason: &str) {
        let state = self.env.storage().view();
        self.status.lock().rebuilt = state
            .catalog()
            .dataflows()
            .map(|(id, _)| (id, reason.to_owned()))
            .collect();
    }

    fn note_manifest(&self, id: CheckpointId, dataflows: Vec<GlobalId>) {
        let manifest = self.files.manifest(self.name_of(id));
        let manifests = &mut self.status.lock().manifests;
        manifests.retain(|_, (manifest, _)| manifest.strong_count() > 0);
        manifests.extend(manifest.map(|manifest| (id, (Arc::downgrade(&manifest), dataflows))));
    }

    fn parts(&self) -> Arc<dyn Store> {
        Arc::new(self.files.clone())
    }
}

fn damaged(error: &str) -> String {
    format!("the checkpoint is damaged: {error}")
}
