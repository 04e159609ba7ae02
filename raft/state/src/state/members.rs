//! Nodes, join tokens and placements: the members of the environment, and what runs where.

mod keys;
mod locations;
mod pool;
mod processes;
mod snapshot;

pub(super) use locations::Locations;
pub(super) use pool::Pool;
pub use pool::PoolService;

use crate::keys::Keys;
use crate::node::{Authority, JoinToken, Leaving, Node, NodeStatus, Placement, ProcessNodes};
use catalog::logins::TokenHash;
use catalog::{Catalog, Cluster, DEFAULT_CLUSTER};
use repr::{ClusterId, Level, NodeId, ReplicaId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of nodes in an environment, without removed ones.
pub const NODES_MAX: usize = 256;
/// Maximum number of stored join tokens, including used and expired ones.
pub const TOKENS_MAX: usize = 4096;
/// How long an expired token is stored, so that a late joiner is told why it is refused.
const TOKEN_MEMORY_US: u64 = 24 * 3600 * 1_000_000;

/// Maximum length of an address, version or public key.
const TEXT_BYTES_MAX: usize = 1024;

/// The first node of an environment.
pub const FIRST_NODE: NodeId = NodeId(1);
/// ENV's leader uses sessions of this node for catalog changes of its own. Real ids start at 1.
pub const SYSTEM_NODE: NodeId = NodeId(0);

/// The nodes of an environment, their tokens and keys, and the placement of CLUSTERs on them.
///
/// `State::apply` detects changes by comparing pointers. So methods that apply commands take the
/// `Arc`, and call `Arc::make_mut` only when they are about to write.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Members {
    nodes: BTreeMap<NodeId, Arc<Node>>,
    tokens: BTreeMap<TokenHash, JoinToken>,
    placements: BTreeMap<ClusterId, Arc<Placement>>,
    /// The first voters of each placed CLUSTER's group, in its current incarnation.
    founders: BTreeMap<ClusterId, BTreeSet<NodeId>>,
    authority: Option<Authority>,
    /// CLUSTERs whose number of replicas was set by a user. The placement loop sizes the others.
    sized_by_user: BTreeSet<ClusterId>,
    /// Replicas that are no longer in the catalog and still run. A separate part of snapshots.
    #[serde(skip)]
    leaving: LeavingReplicas,
    /// The nodes of placed and of leaving replicas. A separate part of snapshots.
    #[serde(skip)]
    processes: ProcessNodes,
    /// A separate part of snapshots.
    #[serde(skip)]
    server_authority: Option<Authority>,
    /// A separate part of snapshots.
    #[serde(skip)]
    keys: Keys,
    /// A separate part of snapshots.
    #[serde(skip)]
    pool: Pool,
    /// A separate part of snapshots.
    #[serde(skip)]
    locations: Locations,
}

/// By CLUSTER. A CLUSTER without leaving replicas has no entry.
pub(super) type LeavingReplicas = BTreeMap<ClusterId, BTreeMap<ReplicaId, Leaving>>;

/// Why a command about nodes was refused.
pub(super) type Refusal = String;

/// A request to admit a node.
#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub node: NodeId,
    pub public_key: &'a [u8],
    pub mesh_addr: &'a str,
    pub token_hash: Option<&'a TokenHash>,
    /// The time against which the expiry of the token is checked.
    pub now_us: u64,
}

impl Members {
    /// All nodes that were ever admitted. Empty in an environment of an older release until its
    /// node has restarted.
    pub fn nodes(&self) -> &BTreeMap<NodeId, Arc<Node>> {
        &self.nodes
    }

    /// The highest feature level that every member supports, according to the release that each has
    /// started last. 0 while one of them has not started yet.
    pub fn level_of_members(&self) -> Level {
        let members = self.nodes.values();
        let members = members.filter(|node| node.status != NodeStatus::Removed);
        let levels = members.map(|node| Level::of_version(&node.version));
        levels.min().unwrap_or_default()
    }

    /// The id of the next node to be admitted.
    pub fn next_node_id(&self) -> NodeId {
        let last = self.nodes.last_key_value();
        NodeId(last.map_or(1, |(id, _)| id.0 + 1))
    }

    /// The node with this key, even if it was removed.
    pub fn node_by_key(&self, public_key: &[u8]) -> Option<&Arc<Node>> {
        let mut nodes = self.nodes.values();
        nodes.find(|node| node.public_key == public_key)
    }

    /// Where CLUSTERs run. A CLUSTER without an entry has not been placed yet.
    pub fn placements(&self) -> &BTreeMap<ClusterId, Arc<Placement>> {
        &self.placements
    }

    /// Replicas of a CLUSTER that are no longer in the catalog, and serve until they are dismissed
    /// ([`crate::Command::Dismiss`]).
    pub fn leaving(&self, cluster: ClusterId) -> impl Iterator<Item = (ReplicaId, Leaving)> + '_ {
        let leaving = self.leaving.get(&cluster);
        let leaving = leaving.into_iter().flatten();
        leaving.map(|(replica, leaving)| (*replica, *leaving))
    }

    /// The first voters of a placed CLUSTER's group. They do not change during an incarnation.
    /// Otherwise nodes that learn of the placement at different times could create two groups with
    /// the same name.
    pub fn founders(&self, cluster: ClusterId) -> Option<&BTreeSet<NodeId>> {
        self.founders.get(&cluster)
    }

    /// The authority of the certificates by which nodes know each other, with its private key, as
    /// releases before feature level 1 set it. See [`Members::authority_certificate`].
    pub fn authority(&self) -> Option<&Authority> {
        self.authority.as_ref()
    }

    /// The authority of the certificates that nodes show to clients, once it has been set. Set from
    /// feature level 1 on.
    pub fn server_authority(&self) -> Option<&Authority> {
        self.server_authority.as_ref()
    }

    /// Join tokens by the hash of their secret, including used and recently expired ones.
    pub fn tokens(&self) -> &BTreeMap<TokenHash, JoinToken> {
        &self.tokens
    }

    /// Whether the CLUSTER's number of replicas follows the number of nodes.
    pub fn is_sized_by_nodes(&self, cluster: ClusterId) -> bool {
        cluster == DEFAULT_CLUSTER && !self.is_sized_by_user(cluster)
    }

    /// Whether a user has set the CLUSTER's number of replicas, so that it must not be adjusted.
    pub fn is_sized_by_user(&self, cluster: ClusterId) -> bool {
        self.sized_by_user.contains(&cluster)
    }

    /// The incarnation of the CLUSTER's Raft group: that of its placement, or the one with which
    /// the CLUSTER was created.
    pub fn cluster_incarnation(&self, catalog: &Catalog, cluster: ClusterId) -> Option<u64> {
        let created = catalog.clusters.get(&cluster)?.incarnation;
        let placement = self.placements.get(&cluster);
        Some(placement.map_or(created, |placement| placement.incarnation.max(created)))
    }

    /// Sets the authority, unless there is one: it cannot be replaced.
    pub(super) fn set_authority(self: &mut Arc<Self>, authority: &Authority) {
        if self.authority.is_none() && self.keys().authorities.is_empty() {
            Arc::make_mut(self).authority = Some(authority.clone());
        }
    }

    /// As [`Members::set_authority`], for the authority of the certificates that clients see.
    pub(super) fn set_server_authority(self: &mut Arc<Self>, authority: &Authority) {
        if self.server_authority.is_none() {
            Arc::make_mut(self).server_authority = Some(authority.clone());
        }
    }

    pub(super) fn admit(self: &mut Arc<Self>, candidate: Candidate<'_>) -> Result<(), Refusal> {
        let Candidate {
            node: id,
            public_key,
            mesh_addr,
            token_hash,
            now_us,
        } = candidate;
        if let Some(known) = self.node_by_key(public_key) {
            return self.admitted_before(known, candidate);
        }
        if id != self.next_node_id() {
            let next = self.next_node_id();
            return Err(format!("{id} is not the next node: that is {next}"));
        }
        match token_hash {
            Some(hash) => self.usable(hash, now_us)?,
            None if self.forming() => {}
            None => return Err("a join token is needed: the environment is formed".into()),
        }
        let node = Node {
            id,
            mesh_addr: mesh_addr.to_owned(),
            sql_addr: String::new(),
            http_addr: String::new(),
            public_key: public_key.to_vec(),
            status: NodeStatus::Active,
            incarnation: 0,
            version: String::new(),
        };
        check_texts(&node)?;
        if self.present().count() >= NODES_MAX {
            return Err(format!("an environment has at most {NODES_MAX} nodes"));
        }
        let members = Arc::make_mut(self);
        members.nodes.insert(id, Arc::new(node));
        if let Some(hash) = token_hash
            && let Some(token) = members.tokens.get_mut(hash)
        {
            token.used_by = Some(id);
            members.pool.admit(id, hash);
        }
        Ok(())
    }

    /// Accepts a repeated request, because the answer to the first one may have been lost. Refuses
    /// all other requests with the same key.
    fn admitted_before(&self, known: &Node, candidate: Candidate<'_>) -> Result<(), Refusal> {
        let repeated = match candidate.token_hash {
            Some(hash) => {
                let token = self.tokens.get(hash);
                token.is_some_and(|token| token.used_by == Some(known.id))
            }
            None => known.id == candidate.node && self.forming(),
        };
        match known.status {
            NodeStatus::Removed => Err(format!("{} was removed from the environment", known.id)),
            NodeStatus::Active | NodeStatus::Draining if repeated => Ok(()),
            NodeStatus::Active | NodeStatus::Draining => {
                Err(format!("{} has been admitted with this key", known.id))
            }
        }
    }

    fn usable(&self, hash: &TokenHash, now_us: u64) -> Result<(), Refusal> {
        match self.tokens.get(hash) {
            None => Err("the join token is not known".into()),
            Some(JoinToken {
                used_by: Some(node),
                ..
            }) => Err(format!("the join token was used by {node}")),
            Some(token) if token.expires_us <= now_us => Err("the join token has expired".into()),
            Some(_) => Ok(()),
        }
    }

    /// Whether nodes can join without a token: no node other than the founder has started yet, and
    /// there has been no token.
    fn forming(&self) -> bool {
        let started = |node: &Arc<Node>| node.id != NodeId(1) && node.incarnation > 0;
        self.tokens.is_empty() && !self.nodes.values().any(started)
    }

    /// Nodes that have not been removed.
    fn present(&self) -> impl Iterator<Item = &Arc<Node>> {
        let nodes = self.nodes.values();
        nodes.filter(|node| node.status != NodeStatus::Removed)
    }

    pub(super) fn node_started(
        self: &mut Arc<Self>,
        id: NodeId,
        update: impl FnOnce(&mut Node),
    ) -> Result<(), Refusal> {
        let known = self.present_node(id)?;
        let mut node = Node::clone(known);
        update(&mut node);
        check_texts(&node)?;
        if node.incarnation < known.incarnation {
            return Err(format!("{id} has been started again since"));
        }
        if node != **known {
            Arc::make_mut(self).nodes.insert(id, Arc::new(node));
        }
        Ok(())
    }

    pub(super) fn present_node(&self, id: NodeId) -> Result<&Arc<Node>, Refusal> {
        match self.nodes.get(&id) {
            None => Err(format!("there is no node {id}")),
            Some(node) if node.status == NodeStatus::Removed => {
                Err(format!("{id} was removed from the environment"))
            }
            Some(node) => Ok(node),
        }
    }

    /// Returns whether the status has changed.
    pub(super) fn set_status(
        self: &mut Arc<Self>,
        id: NodeId,
        status: NodeStatus,
    ) -> Result<bool, Refusal> {
        let repeated = self
            .nodes
            .get(&id)
            .is_some_and(|node| node.status == status);
        if repeated {
            return Ok(false);
        }
        let mut node = Node::clone(self.present_node(id)?);
        if status != NodeStatus::Active && self.active_core_nodes().all(|active| active == id) {
            return Err(format!("no other node than {id} is active"));
        }
        node.status = status;
        Arc::make_mut(self).nodes.insert(id, Arc::new(node));
        Ok(true)
    }

    pub(super) fn revoke_token(self: &mut Arc<Self>, hash: &TokenHash, now: Timestamp) {
        let past = now.saturating_sub(1);
        if let Some(token) = Arc::make_mut(self).tokens.get_mut(hash)
            && token.used_by.is_none()
        {
            token.expires_us = token.expires_us.min(past);
        }
    }

    pub(super) fn add_token(
        self: &mut Arc<Self>,
        hash: TokenHash,
        expires_us: u64,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        if self.tokens.contains_key(&hash) {
            return Ok(());
        }

        let members = Arc::make_mut(self);
        members
            .tokens
            .retain(|_, token| token.expires_us.saturating_add(TOKEN_MEMORY_US) > now);
        if members.tokens.len() >= TOKENS_MAX {
            return Err(format!("there are {TOKENS_MAX} join tokens already"));
        }
        let token = JoinToken {
            expires_us,
            used_by: None,
        };
        members.tokens.insert(hash, token);
        Ok(())
    }

    /// Applies a placement. Ignores it if it does not match the catalog, has an older incarnation,
    /// or names nodes that do not exist. Returns the incarnation of an accepted placement.
    pub(super) fn place(
        self: &mut Arc<Self>,
        catalog: &Catalog,
        id: ClusterId,
        placement: &Placement,
        processes: &ProcessNodes,
    ) -> Option<u64> {
        let cluster = catalog.clusters.get(&id)?;
        let old = self.placements.get(&id).map(|old| &**old);
        let newest = self.cluster_incarnation(catalog, id);
        if newest.is_some_and(|newest| placement.incarnation < newest)
            || old == Some(placement)
            || placement.voters.is_empty()
            || !self.fits(cluster, old, placement)
            || !self.processes_fit(catalog, id, placement, processes)
        {
            return None;
        }
        let mut placement = placement.clone();
        let alone = BTreeSet::from([FIRST_NODE]);
        // The first node leads a CLUSTER alone until it has been placed, so it may already have
        // created the group. Other nodes must not create the same group again: they get a new
        // incarnation.
        let unplaced = old.is_none() && placement.incarnation == cluster.incarnation;
        if unplaced && placement.voters != alone {
            placement.incarnation += 1;
        }
        let is_new = old.is_none_or(|old| old.incarnation != placement.incarnation);
        let incarnation = placement.incarnation;
        let members = Arc::make_mut(self);
        if is_new {
            members.founders.insert(id, placement.voters.clone());
        }
        members.placements.insert(id, Arc::new(placement));
        members.processes.extend(processes.clone());
        Some(incarnation)
    }

    /// Whether all replicas are in the catalog, and nothing new is assigned to a node that does not
    /// exist.
    fn fits(&self, cluster: &Cluster, old: Option<&Placement>, new: &Placement) -> bool {
        let known = |node: &NodeId| self.nodes.contains_key(node);
        let there = |node: &NodeId| self.present_node(*node).is_ok();
        new.replicas.iter().all(|(replica, node)| {
            let stays = old.is_some_and(|old| old.replicas.get(replica) == Some(node));
            cluster.replicas.contains(replica) && (there(node) || stays && known(node))
        }) && new.voters.iter().all(|node| {
            let stays = old.is_some_and(|old| old.voters.contains(node));
            there(node) || stays && known(node)
        })
    }

    /// Removes what is stored about a dropped CLUSTER.
    pub(super) fn forget_cluster(self: &mut Arc<Self>, catalog: &Catalog, id: ClusterId) {
        if self.placements.contains_key(&id)
            || self.sized_by_user.contains(&id)
            || self.leaving.contains_key(&id)
        {
            let members = Arc::make_mut(self);
            members.placements.remove(&id);
            members.founders.remove(&id);
            members.sized_by_user.remove(&id);
            members.leaving.remove(&id);
            members.forget_ended_processes();
        }
        self.forget_ended_services(catalog);
    }

    /// Handles a change of a CLUSTER's replicas in the catalog. Placed replicas that are no longer
    /// in the catalog are now leaving: they serve until the new ones can. `workers` is the number
    /// of workers that they were built with.
    pub(super) fn release_replicas(
        self: &mut Arc<Self>,
        catalog: &Catalog,
        id: ClusterId,
        workers: u32,
    ) {
        let Some(placement) = self.placements.get(&id) else {
            return;
        };
        let Some(cluster) = catalog.clusters.get(&id) else {
            return;
        };
        let wanted: BTreeSet<ReplicaId> = cluster.replicas.iter().copied().collect();
        let gone = placement.replicas.iter();
        let gone = gone.filter(|(replica, _)| !wanted.contains(replica));
        let gone: Vec<(ReplicaId, NodeId)> = gone.map(|(r, node)| (*r, *node)).collect();
        if gone.is_empty() {
            return;
        }
        let members = Arc::make_mut(self);
        if let Some(placement) = members.placements.get_mut(&id) {
            let replicas = &mut Arc::make_mut(placement).replicas;
            replicas.retain(|replica, _| wanted.contains(replica));
        }
        let leaving = gone
            .into_iter()
            .map(|(r, node)| (r, Leaving { node, workers }));
        members.leaving.entry(id).or_default().extend(leaving);
    }

    /// Removes leaving replicas. Replicas in the list that are not leaving, or were already
    /// removed, are ignored.
    pub(super) fn dismiss(
        self: &mut Arc<Self>,
        catalog: &Catalog,
        id: ClusterId,
        replicas: &[ReplicaId],
    ) {
        let Some(leaving) = self.leaving.get(&id) else {
            return;
        };
        if !replicas.iter().any(|replica| leaving.contains_key(replica)) {
            return;
        }
        let all = &mut Arc::make_mut(self).leaving;
        if let Some(leaving) = all.get_mut(&id) {
            leaving.retain(|replica, _| !replicas.contains(replica));
        }
        all.retain(|_, leaving| !leaving.is_empty());
        Arc::make_mut(self).forget_ended_processes();
        self.forget_ended_services(catalog);
    }

    pub(super) fn size_by_user(self: &mut Arc<Self>, id: ClusterId) {
        if !self.is_sized_by_user(id) {
            Arc::make_mut(self).sized_by_user.insert(id);
        }
    }

    pub(super) fn size_by_nodes(self: &mut Arc<Self>, id: ClusterId) {
        Arc::make_mut(self).sized_by_user.remove(&id);
    }
}

fn check_texts(node: &Node) -> Result<(), Refusal> {
    let Node {
        id,
        mesh_addr,
        sql_addr,
        http_addr,
        public_key,
        status: _,
        incarnation: _,
        version,
    } = node;
    let longest = [
        mesh_addr.len(),
        sql_addr.len(),
        http_addr.len(),
        public_key.len(),
        version.len(),
    ];
    if longest.into_iter().any(|length| length > TEXT_BYTES_MAX) {
        return Err(format!(
            "an address, key or version of {id} is longer than {TEXT_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}
