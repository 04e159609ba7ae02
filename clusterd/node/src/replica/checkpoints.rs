//! Resumes a replica of one process from its checkpoint, and replaces that when its dataflows have
//! changed.
//!
//! The leader keeps the history of the tables from the times that are reported here. A checkpoint is
//! reported when its capture begins, and its predecessor until the new manifest is durable.

use super::ReplicaContext;
use super::connection::Sessions;
use super::view_space::ViewSpace;
use crate::env::Env;
use compute::{Checkpoint, CheckpointMember, CheckpointWriter, ReplicaHandle};
use host::metrics::{IntCounter, IntGauge, counter, gauge};
use host::{Host, Instant};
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

pub(super) struct Checkpointer {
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
    holds: BTreeMap<GlobalId, Timestamp>,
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
            files: views.files().clone(),
            origin: format!(
                "{}, replica {name} with {} workers",
                config.origin, topology.workers
            ),
            name,
            interval: config.checkpoint_interval,
            writer: CheckpointWriter::default(),
            members: vec![],
            holds: BTreeMap::new(),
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
        if let Some(manifest) = checkpointer.files.manifest(&checkpointer.name) {
            host::block_in_place(|| checkpointer.resume_from(&manifest));
        }
        checkpointer
    }

    fn resume_from(&mut self, manifest: &Manifest) {
        if self.interval.is_zero() {
            return self.discard();
        }
        if manifest.origin != self.origin {
            tracing::info!(
                written_by = manifest.origin,
                this = self.origin,
                "a checkpoint has another origin: its views are built from their tables"
            );
            return self.discard();
        }
        match Checkpoint::open(&self.store(), &manifest.description, &manifest.runs) {
            Ok(checkpoint) => {
                self.holds = holds_of(&checkpoint);
                self.handle.resume_from(checkpoint);
            }
            Err(error) => {
                tracing::warn!(%error, "a checkpoint is damaged: its views are built from their tables");
                self.discard();
            }
        }
    }

    /// Runs until it is aborted.
    pub async fn run(mut self) {
        loop {
            self.host.clock.sleep(REPORT_EVERY).await;
            self.log_resumes();
            if self.storage.view().catalog().level < Level(3) {
                continue;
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
        let previous = self.holds.clone();
        let (sender, captured) = oneshot::channel();
        let time = self.handle.capture(
            members.clone(),
            Box::new(|checkpoint| drop(sender.send(checkpoint))),
        );
        for member in &members {
            self.holds.entry(member.id).or_insert(time);
        }
        let Some(Some(checkpoint)) = self.reporting(captured).await else {
            self.holds = previous;
            return;
        };
        let (holds, began) = (holds_of(&checkpoint), self.host.clock.now());
        let pause = match self.write(checkpoint).await {
            Ok(()) => {
                self.holds = holds;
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
            let (description, runs) = writer.write(&store, checkpoint)?;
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
        self.sessions
            .report_checkpoints(self.holds.clone().into_iter().collect());
    }

    fn discard(&mut self) {
        if !self.members.is_empty() {
            self.not_before = self.host.clock.now();
        }
        (self.writer, self.holds) = Default::default();
        self.set_members(vec![]);
        if self.files.manifest(&self.name).is_some() {
            host::block_in_place(|| self.files.remove_manifest(&self.name));
        }
    }

    fn log_resumes(&self) {
        for (dataflow, outcome) in self.handle.take_resumes() {
            self.resumed.inc_by(outcome.is_ok().into());
            match outcome {
                Ok(()) => tracing::info!(dataflow, "resumed from a checkpoint"),
                Err(reason) => {
                    tracing::info!(dataflow, %reason, "building from the tables instead of resuming")
                }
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

fn holds_of(checkpoint: &Checkpoint) -> BTreeMap<GlobalId, Timestamp> {
    checkpoint
        .dataflows()
        .map(|id| (id, checkpoint.time()))
        .collect()
}
