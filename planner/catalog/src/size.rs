//! The SIZE of a CLUSTER.

use std::fmt;

use repr::{ClusterId, ReplicaId};
use serde::{Deserialize, Serialize};

use crate::Catalog;

/// The resources of a replica. All but `processes` are those of each process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSize {
    pub name: String,
    pub processes: u32,
    pub workers: u32,
    pub cpu_millis: u32,
    pub memory_bytes: u64,
    pub disk_bytes: u64,
}

impl ReplicaSize {
    /// The `--memory-limit` of a pool node. A node overshoots its limit while it gives up a view.
    pub fn node_memory_limit_bytes(&self) -> u64 {
        self.memory_bytes / 5 * 4
    }
}

/// A size as it was defined when a CLUSTER got it, so that flags cannot change a running CLUSTER.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSize {
    pub size: ReplicaSize,
    /// The CLUSTER's replicas run on pool nodes.
    pub is_pooled: bool,
}

impl Catalog {
    /// The CLUSTERs that have a SIZE.
    pub fn sizes(&self) -> impl Iterator<Item = (ClusterId, &ClusterSize)> {
        let clusters = self.clusters.values();
        clusters.filter_map(|cluster| Some((cluster.id, cluster.size.as_ref()?)))
    }

    fn size_of(&self, cluster: ClusterId) -> Option<&ClusterSize> {
        self.clusters.get(&cluster)?.size.as_ref()
    }

    pub fn size_name(&self, cluster: ClusterId) -> Option<&str> {
        self.size_of(cluster).map(|of| of.size.name.as_str())
    }

    /// The size of a CLUSTER whose replicas run on pool nodes.
    pub fn pool_size(&self, cluster: ClusterId) -> Option<&ReplicaSize> {
        self.size_of(cluster)
            .filter(|of| of.is_pooled)
            .map(|of| &of.size)
    }

    /// The services of a CLUSTER's replicas, without those of leaving ones.
    pub fn services_of(&self, cluster: ClusterId) -> impl Iterator<Item = ServiceId> {
        let processes = self.pool_size(cluster).map_or(0, |size| size.processes);
        let replicas = self
            .clusters
            .get(&cluster)
            .into_iter()
            .flat_map(|of| &of.replicas);
        replicas.flat_map(move |&replica| {
            (0..processes).map(move |process| ServiceId { replica, process })
        })
    }
}

/// One process of one replica that has its own nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServiceId {
    pub replica: ReplicaId,
    pub process: u32,
}

impl ServiceId {
    /// The inverse of `Display`.
    pub fn parse(text: &str) -> Option<ServiceId> {
        let (replica, process) = text.strip_prefix('r')?.split_once("-p")?;
        let id = ServiceId {
            replica: ReplicaId(replica.parse().ok()?),
            process: process.parse().ok()?,
        };
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for ServiceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}-p{}", self.replica.0, self.process)
    }
}
