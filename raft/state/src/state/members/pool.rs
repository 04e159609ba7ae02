//! Pool nodes: each runs one process of one replica, and goes with it. They vote in no group, and
//! their copies of parts and keys do not count, so all of them can be deleted at any moment.
//!
//! A node becomes a pool node by joining with the token of a service. That token is void as soon as
//! the replica has ended, so an ended service never gets a node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::Catalog;
use catalog::logins::TokenHash;
use catalog::size::{ReplicaSize, ServiceId};
use repr::{ClusterId, NodeId, ReplicaId, Timestamp};
use serde::{Deserialize, Serialize};

use super::{Members, Refusal};
use crate::node::{Node, NodeStatus};
use crate::state::COPIES;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::state) struct Pool {
    /// Includes removed nodes.
    nodes: BTreeSet<NodeId>,
    services: BTreeMap<ServiceId, PoolService>,
}

/// Kept from a service's first token or problem until its replica has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PoolService {
    pub cluster: ClusterId,
    /// A leaving replica keeps its size.
    pub size: ReplicaSize,
    pub token: Option<TokenHash>,
    /// Set once. If the node is removed, the replica has to be replaced.
    pub node: Option<NodeId>,
    pub problem: Option<String>,
}

impl Members {
    pub fn is_pool_node(&self, node: NodeId) -> bool {
        self.pool.nodes.contains(&node)
    }

    /// The pool nodes that have not been removed.
    pub fn pool_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.present().filter(|node| self.is_pool_node(node.id))
    }

    /// The core nodes that have not been removed.
    pub fn core_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.present().filter(|node| !self.is_pool_node(node.id))
    }

    /// The nodes that take votes, parts, and the replicas of CLUSTERs that are not pooled.
    pub fn active_core_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.core_nodes()
            .filter(|node| node.status == NodeStatus::Active)
            .map(|node| node.id)
    }

    pub fn services(&self) -> &BTreeMap<ServiceId, PoolService> {
        &self.pool.services
    }

    /// Whether the replica is neither in the catalog nor leaving, and never will be. A replica that
    /// this state does not know yet has not ended.
    pub fn has_ended(&self, catalog: &Catalog, replica: ReplicaId) -> bool {
        replica.0 < catalog.next_id
            && !catalog
                .clusters
                .values()
                .any(|of| of.replicas.contains(&replica))
            && !self.leaving.values().any(|of| of.contains_key(&replica))
    }

    pub(in crate::state) fn set_service_token(
        self: &mut Arc<Self>,
        catalog: &Catalog,
        id: ServiceId,
        hash: TokenHash,
        expires_us: u64,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        let mut service = self.service(catalog, id)?;
        if let Some(node) = service.node {
            return Err(format!("{node} has joined for {id}"));
        }
        self.add_token(hash, expires_us, now)?;
        let members = Arc::make_mut(self);
        if let Some(old) = service.token.replace(hash).filter(|old| *old != hash) {
            members.tokens.remove(&old);
        }
        members.pool.services.insert(id, service);
        Ok(())
    }

    pub(in crate::state) fn set_service_problem(
        self: &mut Arc<Self>,
        catalog: &Catalog,
        id: ServiceId,
        problem: Option<String>,
    ) -> Result<(), Refusal> {
        let service = PoolService {
            problem,
            ..self.service(catalog, id)?
        };
        Arc::make_mut(self).pool.services.insert(id, service);
        Ok(())
    }

    /// The record of a service, or a new one.
    fn service(&self, catalog: &Catalog, id: ServiceId) -> Result<PoolService, Refusal> {
        let new = || {
            let mut clusters = catalog.clusters.keys().copied();
            let cluster = clusters.find(|of| catalog.services_of(*of).any(|other| other == id))?;
            Some(PoolService {
                cluster,
                size: catalog.pool_size(cluster)?.clone(),
                token: None,
                node: None,
                problem: None,
            })
        };
        self.services()
            .get(&id)
            .cloned()
            .or_else(new)
            .ok_or_else(|| format!("there is no service {id}"))
    }

    pub(super) fn is_service_token(&self, hash: &TokenHash) -> bool {
        self.services()
            .values()
            .any(|of| of.token.as_ref() == Some(hash))
    }

    /// Called whenever replicas may have ended.
    pub(in crate::state) fn forget_ended_services(self: &mut Arc<Self>, catalog: &Catalog) {
        let ended = self
            .services()
            .keys()
            .filter(|id| self.has_ended(catalog, id.replica));
        for id in Vec::from_iter(ended.copied()) {
            let members = Arc::make_mut(self);
            if let Some(token) = members.pool.services.remove(&id).and_then(|of| of.token) {
                members.tokens.remove(&token);
            }
        }
    }

    /// A new part must survive the loss of as many nodes as a log entry does.
    pub fn durable_copies(&self) -> usize {
        self.active_core_nodes()
            .count()
            .div_ceil(2)
            .clamp(1, COPIES)
    }

    /// Whether a copy on this node makes a part more durable.
    pub fn counts_as_holder(&self, node: NodeId) -> bool {
        (!self.is_pool_node(node) || fault_injection::Bug::PoolCopyCounted.is_active())
            && self
                .nodes()
                .get(&node)
                .is_none_or(|node| node.status != NodeStatus::Removed)
    }
}

impl Pool {
    /// Has no effect if the token is not that of a service.
    pub fn admit(&mut self, node: NodeId, token: &TokenHash) {
        if let Some(service) = self
            .services
            .values_mut()
            .find(|of| of.token.as_ref() == Some(token))
        {
            service.node = Some(node);
            self.nodes.insert(node);
        }
    }
}
