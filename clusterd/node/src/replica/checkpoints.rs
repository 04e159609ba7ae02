//! Resumes a replica of one process from its checkpoint, and replaces that when its dataflows have
//! changed.
//!
//! The leader keeps the history of the tables from the times that are reported here. A checkpoint is
//! reported when its capture begins, and its predecessor until the new manifest is durable.

use super::ReplicaContext;
use super::build_id;
use super::connection::Sessions;
use super::view_space::ViewSpace;
use crate::env::Env;
use compute::{Checkpoint, CheckpointMember, CheckpointWriter, ReplicaHandle};
use host::metrics::{IntCounter, IntGauge, counter, gauge};
use host::{Host, Instant};
use parking_lot::Mutex;
use parts::Store;
use repr::level::Level;
use repr::{GlobalId, ReplicaId, SqlError, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::{Manifest, Storage, ViewFiles};
use tokio::sync::oneshot;

/// Well within the read window, for which history is kept without a hold.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// After a checkpoint there is a pause of this many times its duration, up to `PAUSE_MAX`.
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A capture keeps the batches of the members that it has, even after their traces have replaced them.
const CAPTURE_MAX: Duration = Duration::from_secs(30);

/// The state of a replica's checkpoint, for system relations.
#[derive(Clone, Default)]
pub struct CheckpointStatus {
    /// The dataflows of the manifest, with its time.
    pub times: BTreeMap<GlobalId, Timestamp>,
    /// Why dataflows have not resumed although there was a checkpoint.
    pub rebuilt: BTreeMap<GlobalId, String>,
}

pub(super) struct Checkpointer {
    status: Arc<Mutex<CheckpointStatus>>,
    host: Host,
    storage: Storage,
    handle: ReplicaHandle,
    sessions: Arc<Sessions>,
    files: ViewFiles,
    name: String,
    origin: String,
    /// Zero: there are no checkpoints.
    interval: Duration,
    writer: CheckpointWriter,
    /// The members of the last checkpoint that this process has written.
    members: Vec<CheckpointMember>,
    /// The same as `CheckpointStatus::times` for the checkpoint in progress.
    pending: BTreeMap<GlobalId, Timestamp>,
    not_before: Instant,
    written: IntCounter,
    resumed: IntCounter,
    /// The sum of the `members` of all replicas.
    covered: IntGauge,
}

/// The names of the manifests of all replicas that are placed on this node.
pub fn placed_manifests(env: &Env) -> Vec<String> {
    let (state, mut names) = (env.storage().view(), vec![]);
    for (cluster, placement) in state.members().placements() {
        let here = placement
            .replicas
            .iter()
            .filter(|(_, node)| **node == env.node());
        names.extend(here.map(|(replica, _)| manifest_name(*cluster, *replica)));
    }
    names
}

fn manifest_name(cluster: repr::ClusterId, replica: ReplicaId) -> String {
    format!("{}-{}", cluster.0, replica.0)
}

impl Checkpointer {
    /// Hands the replica its checkpoint, if there is a usable one. It must not have got a command yet.
    pub fn open(
        context: &ReplicaContext,
        views: &ViewSpace,
        handle: &ReplicaHandle,
        sessions: &Arc<Sessions>,
    ) -> Checkpointer {
        let (topology, config) = (&context.topology, views.config());
        let name = manifest_name(topology.cluster, topology.replica);
        let mut checkpointer = Checkpointer {
            host: context.host.clone(),
            storage: context.storage.clone(),
            handle: handle.clone(),
            sessions: Arc::clone(sessions),
            files: views.files().for_checkpoints(),
            origin: format!(
                "{}, replica {name} with {} workers",
                config.origin, topology.workers
            ),
            name,
            interval: config.checkpoint_interval,
            writer: CheckpointWriter::default(),
            status: Arc::default(),
            members: vec![],
            pending: BTreeMap::new(),
            not_before: context.host.clock.now(),
            written: counter(
                "clusterd_checkpoints_total",
                "Checkpoints that replicas have completed.",
            ),
            covered: gauge(
                "clusterd_checkpointed_dataflows",
                "Dataflows in the checkpoints that this process has written.",
            ),
            resumed: counter(
                "clusterd_dataflows_resumed_total",
                "Dataflows that have resumed from a checkpoint.",
            ),
        };
        if let Err(reason) = checkpointer.resume() {
            tracing::warn!(
                reason,
                "views are built from their tables instead of resuming"
            );
            let state = context.storage.view();
            checkpointer.status.lock().rebuilt = state
                .catalog()
                .dataflows()
                .map(|(id, _)| (id, reason.clone()))
                .collect();
            checkpointer.discard();
        }
        checkpointer
    }

    pub fn status(&self) -> Arc<Mutex<CheckpointStatus>> {
        Arc::clone(&self.status)
    }

    /// Returns why the checkpoint is not used, if there is one.
    fn resume(&self) -> Result<(), String> {
        let damaged = |error: &str| format!("the checkpoint is damaged: {error}");
        let Some(manifest) = self.files.manifest(&self.name) else {
            return self
                .files
                .manifest_damage(&self.name)
                .map(damaged)
                .map_or(Ok(()), Err);
        };
        if self.interval.is_zero() {
            return Err("checkpoints are turned off".to_owned());
        }
        let checkpoint = host::block_in_place(|| {
            if with_build(&self.origin).ok().as_ref() != Some(&manifest.origin) {
                return Err(format!(
                    "the checkpoint has another origin: {}",
                    manifest.origin
                ));
            }
            Checkpoint::open(&self.store(), &manifest.description, &manifest.runs)
                .map_err(|error| damaged(&error.message))
        })?;
        self.status.lock().times = times_of(&checkpoint);
        self.handle.resume_from(checkpoint);
        Ok(())
    }

    /// Runs until it is aborted.
    pub async fn run(mut self) {
        loop {
            self.host.clock.sleep(REPORT_EVERY).await;
            self.log_resumes();
            if self.storage.view().catalog().level < Level(3) {
                continue;
            }
            // State that must be written takes the room of checkpoints.
            if self.files.manifest(&self.name).is_none() {
                self.discard();
            }
            match self.handle.checkpoint_members() {
                None => {}
                Some(members)
                    if members.is_empty() || self.interval.is_zero() || !self.files.has_room() =>
                {
                    self.discard()
                }
                Some(members) if self.is_due(&members) => self.replace(members).await,
                Some(_) => {}
            }
            self.pending.clear();
            self.report();
        }
    }

    /// A view that has been built or dropped does not wait for the interval, unless the last attempt failed.
    fn is_due(&self, members: &[CheckpointMember]) -> bool {
        let has_others = !members
            .iter()
            .map(|of| of.id)
            .eq(self.members.iter().map(|of| of.id));
        members != self.members
            && (self.host.clock.now() >= self.not_before || has_others && !self.members.is_empty())
    }

    async fn replace(&mut self, members: Vec<CheckpointMember>) {
        let (sender, captured) = oneshot::channel();
        let time = self.handle.capture(
            members.clone(),
            Box::new(|checkpoint| drop(sender.send(checkpoint))),
        );
        self.pending = members.iter().map(|member| (member.id, time)).collect();
        let captured = tokio::select! {
         biased;
         captured = self.reporting(captured) => captured.flatten(),
         () = self.host.clock.sleep(CAPTURE_MAX) => None,
        };
        let Some(checkpoint) = captured else {
            // An empty capture ends the one in progress.
            self.handle.capture(vec![], Box::new(drop));
            return;
        };
        let (times, began) = (times_of(&checkpoint), self.host.clock.now());
        let pause = match self.write(checkpoint).await {
            Ok(()) => {
                self.status.lock().times = times;
                self.set_members(members);
                self.written.inc();
                PAUSE_MAX.min(self.host.clock.now().since(began) * PAUSE_FACTOR)
            }
            Err(error) => {
                tracing::warn!(%error, "writing a checkpoint failed: after a restart, views are built from their tables");
                self.discard();
                PAUSE_MAX
            }
        };
        self.not_before = self.host.clock.now() + pause.max(self.interval);
    }

    async fn write(&mut self, checkpoint: Checkpoint) -> Result<(), SqlError> {
        let (mut writer, store) = (std::mem::take(&mut self.writer), self.store());
        let (files, name, origin) = (self.files.clone(), self.name.clone(), self.origin.clone());
        let write = move || {
            let origin =
                with_build(&origin).map_err(|error| SqlError::io("identify this build", &error))?;
            let last = files.manifest(&name);
            let (description, runs) = writer.write(
                &store,
                checkpoint,
                last.as_ref().map_or(&[], |last| &last.runs),
            )?;
            let written = files.put_manifest(
                &name,
                Manifest {
                    origin,
                    description,
                    runs,
                },
            );
            written
                .map(|()| writer)
                .map_err(|error| SqlError::io("write the manifest", &error))
        };
        let (sender, written) = oneshot::channel();
        drop(
            self.host
                .spawn
                .spawn_blocking("checkpoint", Box::new(|| drop(sender.send(write())))),
        );
        let written = self.reporting(written).await;
        self.writer = written.ok_or_else(|| SqlError::internal("the writer has stopped"))??;
        Ok(())
    }

    /// Waits for a result. A new leader must get the holds meanwhile.
    async fn reporting<R>(&self, mut result: oneshot::Receiver<R>) -> Option<R> {
        loop {
            self.report();
            tokio::select! {
                biased;
                result = &mut result => return result.ok(),
                () = self.host.clock.sleep(REPORT_EVERY) => {}
            }
        }
    }

    fn set_members(&mut self, members: Vec<CheckpointMember>) {
        self.covered
            .add(members.len() as i64 - self.members.len() as i64);
        self.members = members;
    }

    fn report(&self) {
        let mut times = self.pending.clone();
        times.extend(&self.status.lock().times);
        self.sessions
            .report_checkpoints(times.into_iter().collect());
    }

    fn discard(&mut self) {
        if !self.members.is_empty() {
            self.not_before = self.host.clock.now();
        }
        (self.writer, self.status.lock().times) = Default::default();
        self.set_members(vec![]);
        if self.files.manifest(&self.name).is_some() {
            host::block_in_place(|| self.files.remove_manifest(&self.name));
        }
    }

    fn log_resumes(&self) {
        for (dataflow, outcome) in self.handle.take_resumes() {
            self.resumed.inc_by(outcome.is_ok().into());
            if let Err(reason) = outcome {
                tracing::info!(%dataflow, %reason, "building from the tables instead of resuming");
                self.status
                    .lock()
                    .rebuilt
                    .insert(dataflow, reason.to_string());
            }
        }
    }

    fn store(&self) -> Arc<dyn Store> {
        Arc::new(self.files.clone())
    }
}

impl Drop for Checkpointer {
    fn drop(&mut self) {
        self.set_members(vec![]);
    }
}

fn times_of(checkpoint: &Checkpoint) -> BTreeMap<GlobalId, Timestamp> {
    checkpoint
        .dataflows()
        .map(|id| (id, checkpoint.time()))
        .collect()
}

/// It blocks at the first call.
fn with_build(origin: &str) -> std::io::Result<String> {
    Ok(format!(
        "{origin}, build {:016x}",
        build_id::get_blocking()?
    ))
}
