//! The replicas that have a process on this node. The only process of a replica runs as long as it
//! is placed here; one of several runs while it is connected to the others ([`instance`]).

mod build_id;
pub mod checkpoints;
pub mod connection;
pub mod feed;
mod health;
pub mod instance;
pub mod memory;
pub mod process;
mod single;
mod tables;
pub mod view_space;

use crate::env::Env;
use arc_swap::ArcSwapOption;
use catalog::Cluster;
use checkpoints::copy::CheckpointOffer;
use checkpoints::{CheckpointStore, OpenCheckpoints};
use compute::{Link, ProcessConfig, Shape};
use health::Health;
use host::{Host, TaskHandle};
use instance::Supervisor;
use memory::{BuildAdmission, NodeMemory};
use mesh::Transport;
use parking_lot::Mutex;
use process::{Process, ProcessGuard};
use protocol::checkpoints::{CheckpointId, CopyCall};
use protocol::cluster::ProcessStatus;
use repr::{ClusterId, NodeId, ReplicaId};
use std::io;
use std::sync::Arc;
use storage::Storage;

/// This node's part of a replica.
pub struct HostedReplica {
    context: Arc<ReplicaContext>,
    /// None: the replica has one process.
    pub supervisor: Option<Supervisor>,
    /// Runs the only process.
    single: Option<TaskHandle>,
}

/// Where the processes of a replica run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    pub cluster: ClusterId,
    pub replica: ReplicaId,
    /// By process number.
    pub nodes: Vec<NodeId>,
    /// Per process.
    pub workers: u32,
}

impl Topology {
    pub fn shape(&self) -> Shape {
        Shape {
            processes: self.nodes.len(),
            workers: self.workers as usize,
        }
    }

    /// Asks for one of its checkpoints.
    fn copy_call(&self, id: Option<CheckpointId>) -> CopyCall {
        CopyCall {
            replica: self.replica,
            id,
        }
    }

    pub fn process_on(&self, node: NodeId) -> Option<usize> {
        self.nodes.iter().position(|of| *of == node)
    }
}

/// The state that outlasts the restarts of a process.
struct ReplicaContext {
    topology: Arc<Topology>,
    /// The number of this node's process.
    index: usize,
    storage: Storage,
    host: Host,
    transport: Arc<dyn Transport>,
    memory: Option<Arc<NodeMemory>>,
    admission: BuildAdmission,
    process: ArcSwapOption<Process>,
    health: Health,
    env: Arc<Env>,
    checkpoints: Option<Arc<CheckpointStore>>,
    /// The CLUSTER's other replicas of the same shape.
    siblings: Mutex<Vec<Topology>>,
}

impl ReplicaContext {
    fn open_checkpoints(&self) -> OpenCheckpoints {
        self.checkpoints
            .as_ref()
            .map(|store| store.open_all())
            .unwrap_or_default()
    }

    /// The siblings whose nodes all answer.
    fn checkpoint_sources(&self) -> Vec<Topology> {
        let mut siblings = self.siblings.lock().clone();
        siblings.retain(|sibling| {
            let silent = sibling.nodes.iter().find(|node| self.env.is_silent(**node));
            if let Some((store, node)) = self.checkpoints.as_ref().zip(silent) {
                store.note_unanswered(*node);
            }
            silent.is_none()
        });
        siblings
    }

    /// Asks the node for this process's share of another replica's checkpoint.
    async fn request_checkpoint(&self, node: NodeId, call: CopyCall) -> Option<CheckpointOffer> {
        CheckpointOffer::request(&self.env, self.checkpoints.as_ref()?, node, call).await
    }

    async fn copy_checkpoint(&self, offer: &mut CheckpointOffer) {
        if let Some(store) = &self.checkpoints {
            self.health.set_waiting(Some(
                "it copies the checkpoint of another replica".to_owned(),
            ));
            offer.copy_to(&self.env, store).await;
        }
    }

    /// Starts the workers, and lets the leader and readers find them.
    fn start_process(
        &self,
        config: ProcessConfig,
        checkpoints: (OpenCheckpoints, Option<CheckpointId>),
    ) -> io::Result<(ProcessGuard, Vec<Link>)> {
        let (process, links) = Process::start(self, config, checkpoints)?;
        self.process.store(Some(Arc::clone(&process)));
        // The limit may have changed before the process was stored in the context.
        process
            .handle
            .set_memory_bytes_max(self.admission.limit_bytes());
        self.health.set_waiting(None);
        Ok((ProcessGuard(process), links))
    }
}

/// The size of a process. The number of workers cannot be changed while it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    pub workers: u32,
    pub memory_bytes_max: Option<u64>,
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
    /// Starts this node's process, or begins to connect it to the others.
    ///
    /// # Errors
    /// If the system cannot create the threads.
    pub fn start(
        env: &Arc<Env>,
        host: &Host,
        (topology, siblings): (Topology, Vec<Topology>),
        memory_bytes_max: Option<u64>,
        memory: Option<Arc<NodeMemory>>,
    ) -> io::Result<HostedReplica> {
        let storage = env.storage().clone();
        let index = topology.process_on(env.node()).expect("it is placed here");
        let context = Arc::new(ReplicaContext {
            index,
            env: Arc::clone(env),
            siblings: Mutex::new(siblings),
            checkpoints: memory.as_ref().map(|memory| {
                Arc::new(CheckpointStore::new(memory.views(), env, &topology, index))
            }),
            memory: memory.clone(),
            admission: BuildAdmission::new(
                memory,
                storage.clone(),
                topology.cluster,
                topology.nodes.len(),
                memory_bytes_max,
            ),
            topology: Arc::new(topology),
            storage,
            host: host.clone(),
            transport: Arc::clone(env.transport()),
            process: ArcSwapOption::empty(),
            health: Health::default(),
        });
        let is_single = context.topology.nodes.len() == 1;
        Ok(HostedReplica {
            single: is_single.then(|| single::start(&context)).transpose()?,
            supervisor: (!is_single).then(|| Supervisor::start(&context)),
            context,
        })
    }

    pub fn topology(&self) -> &Topology {
        &self.context.topology
    }

    /// `None` while it waits for the other processes, or copies a checkpoint.
    pub fn process(&self) -> Option<Arc<Process>> {
        self.context.process.load_full()
    }

    /// The bytes that it has copied from other replicas, until its process has started.
    pub fn copied_bytes(&self) -> Option<u64> {
        let store = self
            .context
            .checkpoints
            .as_ref()
            .filter(|_| self.process().is_none());
        store
            .map(|store| store.copied_bytes())
            .filter(|bytes| *bytes > 0)
    }

    pub fn set_siblings(&self, siblings: Vec<Topology>) {
        *self.context.siblings.lock() = siblings;
    }

    pub fn set_memory_bytes_max(&self, bytes_max: Option<u64>) {
        self.context.admission.set_limit(bytes_max);
        if let Some(process) = self.process() {
            process.handle.set_memory_bytes_max(bytes_max);
        }
    }

    /// The state of this process, for system relations and metrics.
    pub fn status(&self) -> ProcessStatus {
        let mut status = self.context.health.status(self.context.host.clock.now());
        if let Some(process) = self.process() {
            status.arrangement_bytes = process.handle.arrangement_bytes();
            status.busy_ns += process.handle.busy_ns();
            status.waiting = status.waiting.or_else(|| process.out_of_memory());
        }
        status
    }

    /// Stops the workers between two of their steps. It blocks, so it must not be called on a
    /// thread of the runtime.
    pub fn stop(&self) {
        if let Some(supervisor) = &self.supervisor {
            supervisor.stop();
        }
        self.single.iter().for_each(TaskHandle::abort);
        if let Some(process) = self.process() {
            process.halt();
            process.handle.shutdown();
        }
    }
}
