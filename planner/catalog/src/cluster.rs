//! CLUSTERs: pools of compute.

use crate::Catalog;
use crate::size::ClusterSize;
use repr::{ClusterId, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// CLUSTER `quickstart`.
pub const DEFAULT_CLUSTER: ClusterId = ClusterId(1);

/// Maximum number of processes of a replica. Progress messages grow with its square.
pub const PROCESSES_MAX: u32 = 16;

#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    pub id: ClusterId,
    pub name: String,
    /// Raised when the CLUSTER's Raft group is created again. Commands of an older incarnation are
    /// refused.
    pub incarnation: u64,
    /// Timely workers per process of a replica.
    pub workers: u32,
    /// Limit of arrangement bytes per process of a replica.
    pub memory_limit_bytes: Option<u64>,
    pub replicas: Vec<ReplicaId>,
    /// The number of processes, and so of nodes, of each replica.
    pub processes: u32,
    pub size: Option<ClusterSize>,
    /// The nodes named in PLACEMENT; empty if all are allowed. Removed nodes stay in the set and
    /// are ignored.
    pub allowed_nodes: BTreeSet<NodeId>,
}

/// The fields of a [`Cluster`] that logs and snapshots store together, so it cannot get others. Each
/// other field has a catalog operation of its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterDefinition {
    pub id: ClusterId,
    pub name: String,
    pub incarnation: u64,
    pub workers: u32,
    pub memory_limit_bytes: Option<u64>,
    pub replicas: Vec<ReplicaId>,
}

impl Cluster {
    /// A CLUSTER without PROCESSES, SIZE and PLACEMENT.
    pub fn new(definition: ClusterDefinition) -> Cluster {
        Cluster {
            id: definition.id,
            name: definition.name,
            incarnation: definition.incarnation,
            workers: definition.workers,
            memory_limit_bytes: definition.memory_limit_bytes,
            replicas: definition.replicas,
            processes: 1,
            size: None,
            allowed_nodes: BTreeSet::new(),
        }
    }

    pub fn definition(&self) -> ClusterDefinition {
        ClusterDefinition {
            id: self.id,
            name: self.name.clone(),
            incarnation: self.incarnation,
            workers: self.workers,
            memory_limit_bytes: self.memory_limit_bytes,
            replicas: self.replicas.clone(),
        }
    }

    #[must_use]
    pub fn with_definition(&self, definition: ClusterDefinition) -> Cluster {
        Cluster {
            processes: self.processes,
            size: self.size.clone(),
            allowed_nodes: self.allowed_nodes.clone(),
            ..Cluster::new(definition)
        }
    }

    /// Whether the replicas may be placed on the node.
    pub fn allows(&self, node: NodeId) -> bool {
        self.allowed_nodes.is_empty() || self.allowed_nodes.contains(&node)
    }
}

impl Catalog {
    pub fn cluster_by_name(&self, name: &str) -> Option<&Arc<Cluster>> {
        self.clusters.values().find(|c| c.name == name)
    }

    pub fn cluster_mut(&mut self, id: ClusterId) -> Option<&mut Cluster> {
        self.clusters.get_mut(&id).map(Arc::make_mut)
    }

    /// [`Cluster::processes`]; 1 for a CLUSTER that was dropped.
    pub fn processes_of(&self, cluster: ClusterId) -> u32 {
        self.clusters.get(&cluster).map_or(1, |of| of.processes)
    }

    /// [`Cluster::allows`]; true for a CLUSTER that was dropped.
    pub fn allows(&self, cluster: ClusterId, node: NodeId) -> bool {
        self.clusters.get(&cluster).is_none_or(|of| of.allows(node))
    }
}
