//! A running process of a replica: its worker threads, the commits that they receive, and the
//! leader's sessions.

use super::checkpoints::{CheckpointSchedule, CheckpointStore, OpenCheckpoints, OtherProcess};
use super::connection::{NotAttached, Responses, Session, Sessions};
use super::feed::Batches;
use super::memory::{BuildAdmission, Running};
use super::tables::ReplicaTables;
use super::{ReplicaContext, Topology};
use crate::env::Env;
use compute::{Link, ProcessConfig, Replica, ReplicaConfig, ReplicaHandle};
use host::TaskHandle;
use host::metrics::BusyMeter;
use parking_lot::Mutex;
use protocol::checkpoints::CheckpointId;
use protocol::instance::ProcessOrder;
use protocol::monitoring::ViewStorageReport;
use protocol::{Epoch, Response};
use repr::GlobalId;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use tokio::sync::oneshot;

/// This node's process of a replica. It keeps running when the CLUSTER's leader changes.
pub struct Process {
    pub topology: Arc<Topology>,
    pub handle: ReplicaHandle,
    sessions: Arc<Sessions>,
    /// The task that passes every commit to it. It runs until it is aborted.
    feed: TaskHandle,
    checkpoints: Option<Arc<CheckpointStore>>,
    /// Changes of subscriptions by session, until the leader opens the stream for them.
    unfetched: Mutex<BTreeMap<u64, Batches>>,
    admission: BuildAdmission,
}

impl Process {
    /// Starts the workers and the task that passes every commit to them. Dataflows resume from the
    /// `common` one of the `open` checkpoints.
    pub(super) fn start(
        context: &ReplicaContext,
        process: ProcessConfig,
        (open, common): (OpenCheckpoints, Option<CheckpointId>),
    ) -> io::Result<(Arc<Process>, Vec<Link>)> {
        let ReplicaContext {
            storage,
            host,
            admission,
            topology,
            ..
        } = context;
        let memory = context.memory.as_deref();
        let views = memory.map(|memory| memory.views());
        let config = ReplicaConfig {
            workers: topology.workers as usize,
            memory_bytes_max: admission.limit_bytes(),
            node_memory_bytes: memory.map_or(0, |memory| memory.cluster_limit()),
            storage: views.map(|views| views.storage()),
            // With a budget of zero every view is on disk, even one that has no row on worker 0.
            checkpoints_all: views.is_some_and(|views| views.config().memory_bytes == Some(0)),
            ..ReplicaConfig::default()
        };
        let tables = ReplicaTables::new(storage);
        let sessions = Sessions::new(admission.clone());
        let (responses, store) = (Arc::clone(&sessions), context.checkpoints.clone());
        let respond = move |response| {
            if let (Response::DataflowFailed { id, error, .. }, Some(store)) = (&response, &store) {
                store.note_failure(*id, error);
            }
            responses.respond(response);
        };
        let (handle, links) = Replica::spawn(
            config,
            process,
            tables.clone(),
            Arc::new(respond),
            Arc::clone(&host.clock),
            &*host.spawn,
        )?;
        tables.pass_on(&handle);
        let follow = tables.feed(handle.clone(), Arc::clone(&host.clock));
        let follow = BusyMeter::named("replica-feed").meter(follow);
        let feed = host.spawn.spawn("replica-feed", Box::pin(follow));
        if let Some(store) = &context.checkpoints {
            store.resume(&handle, open, common);
        }
        let process = Process {
            checkpoints: context.checkpoints.clone(),
            topology: Arc::clone(topology),
            handle,
            sessions,
            feed,
            unfetched: Mutex::default(),
            admission: admission.clone(),
        };
        Ok((Arc::new(process), links))
    }

    /// For process 0.
    pub(super) async fn take_checkpoints(
        &self,
        env: &Arc<Env>,
        others: Vec<OtherProcess>,
    ) -> Infallible {
        match &self.checkpoints {
            Some(store) => {
                CheckpointSchedule::new(env, store, &self.handle, others)
                    .run(&self.sessions)
                    .await
            }
            None => std::future::pending().await,
        }
    }

    /// The running dataflows, and those given up since the last call.
    pub fn running(&self) -> Running {
        Running {
            cluster: self.topology.cluster,
            replica: self.topology.replica,
            processes: self.topology.nodes.len(),
            limit_bytes: self.admission.limit_bytes(),
            uses: self.handle.dataflows(),
            given_up: self.handle.take_given_up(),
        }
    }

    /// Where the state of each view and index is.
    pub fn view_storage(&self) -> Vec<ViewStorageReport> {
        let store = self.checkpoints.as_ref();
        store
            .iter()
            .for_each(|store| store.note_resumes(&self.handle));
        let uses = self.handle.dataflows();
        let lasting = uses.iter().filter(|of| !of.is_temporary);
        lasting
            .map(|of| ViewStorageReport {
                replica: self.topology.replica,
                dataflow: of.id,
                memory_bytes: of.bytes,
                disk_bytes: of.disk_bytes,
                checkpoint: store.and_then(|store| store.time_of(of.id)),
                resumed: of.is_resumed,
                rebuild_reason: store.and_then(|store| store.rebuild_reason(of.id)),
            })
            .collect()
    }

    /// See [`Sessions::attach`].
    pub fn attach(
        &self,
        epoch: Epoch,
        responses: Responses,
    ) -> Result<(Session, oneshot::Receiver<()>), NotAttached> {
        self.sessions.attach(&self.handle, epoch, responses)
    }

    /// Keeps the subscriptions' changes for a session's leader while the returned guard lives.
    pub fn keep_feed(&self, session: u64, batches: Batches) -> FeedGuard<'_> {
        self.unfetched.lock().insert(session, batches);
        FeedGuard(self, session)
    }

    /// Takes the changes kept for a session's leader. Works only once.
    pub fn take_feed(&self, session: u64) -> Option<Batches> {
        self.unfetched.lock().remove(&session)
    }

    /// See [`Sessions::route`].
    pub fn route(&self, dataflow: GlobalId, hash: u64) -> Option<(Epoch, u64)> {
        self.sessions.route(dataflow, hash)
    }

    /// See [`Sessions::out_of_memory`].
    pub(super) fn out_of_memory(&self) -> Option<String> {
        let error = self.sessions.out_of_memory(&self.handle)?;
        Some(format!(
            "{}. {}",
            error.message,
            error.detail.as_deref().unwrap_or_default()
        ))
    }

    /// See [`Sessions::obey`].
    pub(super) fn obey(&self, order: ProcessOrder) {
        self.admission.note(&order);
        self.sessions.obey(&self.handle, order);
        self.checkpoints
            .iter()
            .for_each(|store| store.note_resumes(&self.handle));
    }

    /// Ends the leader's session, and has the workers stop between two of their steps.
    pub(super) fn halt(&self) {
        self.feed.abort();
        self.sessions.end();
        self.handle.halt();
    }
}

/// Halts the process when it is dropped.
pub(super) struct ProcessGuard(pub Arc<Process>);

impl Drop for ProcessGuard {
    fn drop(&mut self) {
        self.0.halt();
    }
}

/// Keeps the changes of subscriptions for a session's leader until it is dropped.
pub struct FeedGuard<'a>(&'a Process, u64);

impl Drop for FeedGuard<'_> {
    fn drop(&mut self) {
        drop(self.0.take_feed(self.1));
    }
}
