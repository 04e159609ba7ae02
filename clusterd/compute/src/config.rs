//! The settings of a replica and of its processes.

use crate::trace::budget::ViewStorage;
use crate::trace::exert::Exertion;
use protocol::compute::Response;
use protocol::instance::ProcessOrder;
use std::sync::Arc;
use std::time::Duration;

/// The key in timely's configuration for the memory of all processes of the replica.
pub(crate) const MEMORY_BYTES: &str = "compute/memory_bytes";

/// How a replica runs.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// Number of threads; at least one.
    pub workers: usize,
    /// When idle arrangements are merged.
    pub exertion: Exertion,
    /// Limit for the memory of all dataflows. State moves to disk before it is reached; if that does
    /// not suffice, the youngest dataflow fails.
    pub memory_bytes_max: Option<u64>,
    /// The memory that the node has for dataflows, which bounds recursions; 0 if it is unknown.
    pub node_memory_bytes: u64,
    /// Maximum number of waiting peeks per worker.
    pub peeks_max: usize,
    /// The longest sleep of a worker that has dataflows. It bounds the delay of periodic maintenance.
    pub park_max: Duration,
    /// Whether checkpoints also have the dataflows that are quick to build.
    pub checkpoints_all: bool,
    /// `None`: all state stays in memory.
    pub storage: Option<Arc<ViewStorage>>,
}

impl Default for ReplicaConfig {
    fn default() -> Self {
        ReplicaConfig {
            workers: 1,
            exertion: Exertion::default(),
            memory_bytes_max: None,
            node_memory_bytes: 0,
            peeks_max: 100_000,
            park_max: Duration::from_millis(100),
            checkpoints_all: false,
            storage: None,
        }
    }
}

/// One process's place among those of its replica.
pub struct ProcessConfig {
    pub index: usize,
    pub processes: usize,
    /// Names its node in errors.
    pub name: String,
    /// Least time between two advances of the inputs. Each costs messages between all processes.
    pub advance_every: Duration,
    /// On process 0: passes an order to [`crate::ReplicaHandle::obey`] of all others. It must not block.
    pub forward: Box<dyn Fn(&ProcessOrder) + Send + Sync>,
}

/// The only process.
impl Default for ProcessConfig {
    fn default() -> Self {
        ProcessConfig {
            index: 0,
            processes: 1,
            name: String::new(),
            advance_every: Duration::ZERO,
            forward: Box::new(|_| {}),
        }
    }
}

/// Receives responses on a worker's thread, so it must not block.
pub type ResponseSink = Arc<dyn Fn(Response) + Send + Sync>;
