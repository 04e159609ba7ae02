//! The replicas placed on this node: their worker threads, the commits that they receive, and the
//! leader that they follow ([`connection`]).

pub mod connection;
pub mod feed;
pub mod memory;

use anyhow::{Context, Result};
use catalog::Cluster;
use compute::{Replica, ReplicaConfig, ReplicaHandle};
use connection::{NotAttached, Responses, Session, Sessions};
use feed::Batches;
use host::metrics::BusyMeter;
use host::{Clock, Host, TaskHandle};
use memory::{NodeMemory, Running, Standings};
use parking_lot::Mutex;
use protocol::Epoch;
use protocol::cluster::ProcessStatus;
use repr::{ClusterId, GlobalId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::{Listener, Storage};
use tokio::sync::oneshot;

/// Maximum number of orders waiting for a worker before further commits are held back.
const ORDERS_MAX: usize = 10_000;
/// Interval for checking whether the workers have caught up.
const LOOK_AGAIN: Duration = Duration::from_millis(1);

/// A replica on this node. It keeps running when the CLUSTER's leader changes.
pub struct HostedReplica {
    pub handle: ReplicaHandle,
    sessions: Arc<Sessions>,
    /// The task that passes every commit to it. It runs until it is aborted.
    feed: TaskHandle,
    /// Changes of subscriptions by session, until the leader opens the stream for them.
    unfetched: Mutex<BTreeMap<u64, Batches>>,
    size: Mutex<Size>,
    cluster: ClusterId,
    standings: Standings,
}

/// The size of a replica. The number of workers cannot be changed while it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    workers: u32,
    memory_bytes_max: Option<u64>,
}

impl Size {
    pub fn of(cluster: &Cluster) -> Size {
        Size {
            workers: cluster.workers.max(1),
            memory_bytes_max: cluster.memory_limit_bytes,
        }
    }

    /// The same size, with this memory limit if it has none.
    pub fn or_limit(self, memory_bytes_max: Option<u64>) -> Size {
        Size {
            memory_bytes_max: self.memory_bytes_max.or(memory_bytes_max),
            ..self
        }
    }

    /// The same size with another number of workers.
    pub fn with_workers(self, workers: u32) -> Size {
        Size {
            workers: workers.max(1),
            ..self
        }
    }
}

impl HostedReplica {
    /// Starts a replica and the task that passes every commit to it.
    ///
    /// # Errors
    /// If the system cannot create the threads.
    pub fn start(
        storage: &Storage,
        host: &Host,
        cluster: ClusterId,
        size: Size,
        memory: Option<Arc<NodeMemory>>,
    ) -> Result<HostedReplica> {
        let config = ReplicaConfig {
            workers: size.workers as usize,
            memory_bytes_max: size.memory_bytes_max,
            ..ReplicaConfig::default()
        };
        let (state, listener) = storage.listen();
        let standings = Standings::new(memory, storage.clone(), cluster, size.memory_bytes_max);
        let sessions = Sessions::new(standings.clone());
        let responses = Arc::clone(&sessions);
        let handle = Replica::spawn(
            config,
            Arc::new(storage.clone()),
            Arc::new(move |response| responses.respond(response)),
            Arc::clone(&host.clock),
            &*host.spawn,
        )
        .context("starting the threads of a replica")?;
        handle.tables_are_at(state.upper());
        let follow = follow(listener, handle.clone(), Arc::clone(&host.clock));
        let follow = BusyMeter::named("replica-feed").meter(follow);
        let feed = host.spawn.spawn("replica-feed", Box::pin(follow));
        Ok(HostedReplica {
            handle,
            sessions,
            feed,
            unfetched: Mutex::default(),
            size: Mutex::new(size),
            cluster,
            standings,
        })
    }

    /// Changes the size if that is possible without a restart; otherwise returns false.
    pub fn resize(&self, wanted: Size) -> bool {
        let mut size = self.size.lock();
        if size.workers != wanted.workers {
            return false;
        }
        if size.memory_bytes_max != wanted.memory_bytes_max {
            self.handle.set_memory_bytes_max(wanted.memory_bytes_max);
            self.standings.set_limit(wanted.memory_bytes_max);
        }
        *size = wanted;
        true
    }

    /// The running dataflows, and those given up since the last call.
    pub fn running(&self) -> Running {
        Running {
            cluster: self.cluster,
            limit_bytes: self.standings.limit_bytes(),
            uses: self.handle.dataflows(),
            given_up: self.handle.take_given_up(),
        }
    }

    /// The state of this process, for system relations and metrics.
    pub fn status(&self) -> ProcessStatus {
        ProcessStatus {
            arrangement_bytes: self.handle.arrangement_bytes(),
            ..ProcessStatus::default()
        }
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

    /// Stops the workers between two of their steps. It blocks, so it must not be called on a
    /// thread of the runtime.
    pub fn stop(&self) {
        self.feed.abort();
        self.sessions.end();
        self.handle.shutdown();
    }
}

/// Keeps the changes of subscriptions for a session's leader until it is dropped.
pub struct FeedGuard<'a>(&'a HostedReplica, u64);

impl Drop for FeedGuard<'_> {
    fn drop(&mut self) {
        drop(self.0.take_feed(self.1));
    }
}

/// Passes on commits in log order. While the workers are far behind, commits wait in the listener's
/// queue, where many are combined into one.
async fn follow(mut listener: Listener, replica: ReplicaHandle, clock: Arc<dyn Clock>) {
    loop {
        listener.wait().await;
        while replica.worker_queue_length() > ORDERS_MAX {
            clock.sleep(LOOK_AGAIN).await;
        }
        for event in listener.drain() {
            replica.follow(&event);
        }
    }
}
