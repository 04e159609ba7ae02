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
pub mod view_space;

use crate::env::Env;
use arc_swap::ArcSwapOption;
use catalog::Cluster;
use compute::{ProcessConfig, Shape};
use health::Health;
use host::Host;
use instance::Supervisor;
use memory::{BuildAdmission, NodeMemory};
use mesh::Transport;
use process::Process;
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
}

/// Where the processes of a replica run.
#[derive(Debug, PartialEq, Eq)]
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
    standings: BuildAdmission,
    process: ArcSwapOption<Process>,
    health: Health,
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
        env: &Env,
        host: &Host,
        topology: Topology,
        memory_bytes_max: Option<u64>,
        memory: Option<Arc<NodeMemory>>,
    ) -> io::Result<HostedReplica> {
        let storage = env.storage().clone();
        let context = Arc::new(ReplicaContext {
            index: topology.process_on(env.node()).expect("it is placed here"),
            memory: memory.clone(),
            standings: BuildAdmission::new(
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
        let supervisor = if context.topology.nodes.len() > 1 {
            Some(Supervisor::start(&context))
        } else {
            let (process, _) = Process::start(&context, ProcessConfig::default())?;
            context.process.store(Some(process));
            None
        };
        Ok(HostedReplica {
            context,
            supervisor,
        })
    }

    pub fn topology(&self) -> &Topology {
        &self.context.topology
    }

    /// `None` while it waits for the other processes.
    pub fn process(&self) -> Option<Arc<Process>> {
        self.context.process.load_full()
    }

    pub fn set_memory_bytes_max(&self, bytes_max: Option<u64>) {
        self.context.standings.set_limit(bytes_max);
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
        if let Some(process) = self.process() {
            process.halt();
            process.handle.shutdown();
        }
    }
}
