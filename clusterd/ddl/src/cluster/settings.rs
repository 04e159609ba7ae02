//! The options of a CLUSTER as one value, and what a SIZE means for them.

use std::collections::BTreeSet;

use catalog::size::{ClusterSize, ReplicaSize};
use catalog::{Catalog, Cluster};
use node::backup::size_text;
use planner::plans::AlterClusterPlan;
use repr::error::Result;
use repr::{ClusterId, NodeId, SqlError, SqlState};
use session::adapter::Adapter;
use state::command::CatalogOp;

/// While a node takes a snapshot, it has the old one as well.
const STATE_COPIES: u64 = 2;

#[derive(Clone, PartialEq)]
pub(super) struct ClusterSettings {
    pub size: Option<ClusterSize>,
    pub processes: u32,
    pub workers: u32,
    pub memory_limit_bytes: Option<u64>,
    pub replicas: usize,
    pub placement: BTreeSet<NodeId>,
}

/// A statement's options for the resources of each replica. `Some(None)` is RESET.
pub(super) struct ResourceOptions<'a> {
    pub size: Option<Option<&'a str>>,
    pub processes: Option<u32>,
    pub workers: Option<u32>,
    pub memory_limit_bytes: Option<Option<u64>>,
}

impl ClusterSettings {
    /// The initial settings of CREATE CLUSTER.
    pub fn empty(workers: u32) -> ClusterSettings {
        ClusterSettings {
            size: None,
            processes: 1,
            workers,
            memory_limit_bytes: None,
            replicas: 0,
            placement: BTreeSet::new(),
        }
    }

    pub fn of(cluster: &Cluster) -> ClusterSettings {
        ClusterSettings {
            size: cluster.size.clone(),
            processes: cluster.processes,
            workers: cluster.workers,
            memory_limit_bytes: cluster.memory_limit_bytes,
            replicas: cluster.replicas.len(),
            placement: cluster.allowed_nodes.clone(),
        }
    }

    pub fn pool_size(&self) -> Option<&ReplicaSize> {
        self.size
            .as_ref()
            .filter(|of| of.is_pooled)
            .map(|of| &of.size)
    }

    pub fn altered(&self, alter: &AlterClusterPlan, adapter: &Adapter) -> Result<ClusterSettings> {
        let options = ResourceOptions {
            size: alter.size.as_ref().map(Option::as_deref),
            processes: alter.processes,
            workers: alter.workers,
            memory_limit_bytes: alter.memory_limit_bytes,
        };
        Ok(ClusterSettings {
            replicas: alter
                .replication_factor
                .map_or(self.replicas, |n| n as usize),
            placement: alter.placement.as_ref().unwrap_or(&self.placement).clone(),
            ..self.with_resources(&options, adapter)?
        })
    }

    pub fn with_resources(
        &self,
        options: &ResourceOptions<'_>,
        adapter: &Adapter,
    ) -> Result<ClusterSettings> {
        let ResourceOptions {
            size,
            processes,
            workers,
            memory_limit_bytes,
        } = *options;
        let size = match size {
            Some(name) => name.map(|name| find_size(adapter, name)).transpose()?,
            None => self.size.clone(),
        };
        let Some(of) = size else {
            return Ok(ClusterSettings {
                size: None,
                processes: processes.unwrap_or(self.processes),
                workers: workers.unwrap_or(self.workers),
                memory_limit_bytes: memory_limit_bytes.unwrap_or(self.memory_limit_bytes),
                ..self.clone()
            });
        };
        if processes.is_some() || workers.is_some() || memory_limit_bytes.is_some() {
            let message = "SIZE cannot be combined with PROCESSES, WORKERS or MEMORY LIMIT";
            return Err(invalid(message).with_hint("ALTER CLUSTER can RESET (SIZE)."));
        }
        Ok(ClusterSettings {
            processes: of.size.processes,
            workers: of.size.workers,
            // A pool node has its own limit, which a leaving replica keeps.
            memory_limit_bytes: (!of.is_pooled).then_some(of.size.memory_bytes),
            size: Some(of),
            ..self.clone()
        })
    }

    /// Refuses pool nodes that could not run, or are too many. A CLUSTER can always get fewer.
    pub fn check_pool(
        &self,
        old: &ClusterSettings,
        adapter: &Adapter,
        catalog: &Catalog,
    ) -> Result<()> {
        let Some(size) = self.pool_size() else {
            return Ok(());
        };
        if !self.placement.is_empty() {
            let message = "a cluster that brings its own nodes cannot have a PLACEMENT";
            return Err(invalid(message).with_hint("Leave out or RESET either SIZE or PLACEMENT."));
        }
        let added = self.pool_nodes().saturating_sub(old.pool_nodes());
        let all = catalog
            .clusters
            .keys()
            .flat_map(|id| catalog.services_of(*id))
            .count()
            + added;
        let limit = adapter.config().pool_nodes_max as usize;
        if added > 0 && all > limit {
            let message = format!("clusters would need {all} pool nodes, but the limit is {limit}");
            return Err(
                SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message)
                    .with_hint("Use fewer replicas, or raise --pool-nodes-max."),
            );
        }
        let state = adapter.env().storage().view();
        let needed = STATE_COPIES
            * state
                .shards()
                .map(|shard| shard.heap_bytes() as u64)
                .sum::<u64>();
        if (added > 0 || old.pool_size() != Some(size))
            && needed > size.node_memory_limit_bytes().min(size.disk_bytes)
        {
            let message = format!("size \"{}\" is too small for this environment", size.name);
            let detail = format!(
                "Every node needs {} of memory and of disk for small tables and recent rows.",
                size_text(needed)
            );
            return Err(
                SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message).with_detail(detail),
            );
        }
        Ok(())
    }

    fn pool_nodes(&self) -> usize {
        self.pool_size()
            .map_or(0, |size| self.replicas * size.processes as usize)
    }

    /// Sets the options that are not part of a [`catalog::ClusterDefinition`].
    pub fn option_ops(
        &self,
        old: &ClusterSettings,
        cluster: ClusterId,
    ) -> impl Iterator<Item = CatalogOp> + use<> {
        let ClusterSettings {
            size,
            processes,
            placement: nodes,
            ..
        } = self.clone();
        [
            (processes != old.processes).then_some(CatalogOp::SetProcesses { cluster, processes }),
            (nodes != old.placement).then_some(CatalogOp::AllowNodes { cluster, nodes }),
            (size != old.size).then_some(CatalogOp::SetSize { cluster, size }),
        ]
        .into_iter()
        .flatten()
    }
}

fn find_size(adapter: &Adapter, name: &str) -> Result<ClusterSize> {
    let config = adapter.config();
    let Some(size) = config.replica_sizes().find(|size| size.name == name) else {
        let names = Vec::from_iter(config.replica_sizes().map(|size| size.name.as_str()));
        return Err(invalid(format!("unknown cluster replica size \"{name}\""))
            .with_hint(format!("The sizes are: {}.", names.join(", "))));
    };
    Ok(ClusterSize {
        size: size.clone(),
        is_pooled: config.has_orchestrator(),
    })
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
