//! Routes a gateway's reads to a leader or a replica.
//!
//! A peek can go four ways. Each is tried when those before it do not answer soon:
//! 1. the CLUSTER's leader, if it is this node: [`Lead::peek`];
//! 2. a replica on this node (`local_replica`), or else one that is reached sooner than through the leader;
//! 3. the leader on another node: `leader_search` finds it, `remote_read` sends it the read;
//! 4. replicas on other nodes, if the leader is silent.
//!
//! The result at a timestamp does not depend on the replica, so the first answer counts.
//!
//! Queries with a temporary dataflow, and subscriptions, need the leader.

use super::error::{LeaderError, LeaderResult};
use super::leader_search::{Leader, LeaderSearch};
use super::leadership::Lead;
use super::local_cluster::LocalCluster;
use super::remote_read::{RemoteAnswer, query_call, read_of, send_read, with_query};
use super::subscription::SubscribeHandle;
use super::{Clusters, PLACED_WITHIN, PeekRequest, Rows, TransientQuery};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use host::BoxFuture;
use plan::Dataflow;
use protocol::Lane;
use protocol::cluster::PeekCall;
use repr::error::Result;
use repr::{ClusterId, NodeId, SqlError, SqlState};
use std::collections::BTreeSet;
use std::time::Duration;

/// Time-out for finding a CLUSTER's leader for a relaxed read. Other statements wait for
/// [`PLACED_WITHIN`], unless they have a shorter time-out of their own.
pub(super) const RELAXED_WITHIN: Duration = Duration::from_secs(2);
/// How long the local replica may take before the leader is asked as well.
const HEDGE: Duration = Duration::from_millis(10);
/// How long a leader may be silent before others are asked as well, and the time-out of pings to
/// it.
pub(super) const SILENCE: Duration = Duration::from_millis(25);
/// Longest interval between pings to a silent leader.
const SILENCE_LOOK_MAX: Duration = Duration::from_secs(1);

impl Clusters {
    /// Reads an arrangement of a CLUSTER.
    pub async fn peek(&self, cluster: ClusterId, request: PeekRequest) -> Result<Rows> {
        let site = self.site(cluster).await?;
        if request.relaxed {
            return Box::pin(site.unless_env_is_lost(site.route_peek(&request))).await;
        }
        site.route_peek(&request).await
    }

    /// Runs a query with a temporary dataflow.
    pub fn query(&self, cluster: ClusterId, query: TransientQuery) -> BoxFuture<'_, Result<Rows>> {
        Box::pin(async move {
            let site = self.site(cluster).await?;
            let answer = site.send_to_leader(LeaderRequest::Query(&query));
            if query.relaxed {
                site.unless_env_is_lost(answer).await
            } else {
                answer.await
            }
        })
    }

    /// Starts a dataflow that sends its changes from `dataflow.as_of` on.
    pub fn subscribe(
        &self,
        cluster: ClusterId,
        dataflow: Dataflow,
        catalog_version: u64,
    ) -> BoxFuture<'_, Result<SubscribeHandle>> {
        Box::pin(async move {
            let site = self.site(cluster).await?;
            SubscribeHandle::begin(site, dataflow, catalog_version).await
        })
    }
}

/// The ways of a peek, in the order in which they are tried.
impl LocalCluster {
    /// Way 1, then the others.
    async fn route_peek(&self, request: &PeekRequest) -> Result<Rows> {
        if let Some(lead) = self.leading() {
            match lead.peek(request).await {
                Ok(rows) => return Ok(rows),
                Err(LeaderError::Sql(error)) => return Err(error),
                Err(LeaderError::NotLeader(_) | LeaderError::NoAnswer) => {}
            }
        }
        self.peek_local_replica_first(request).await
    }

    /// Way 2; if there is no such replica or it is slow, also the next ones.
    fn peek_local_replica_first<'a>(
        &'a self,
        request: &'a PeekRequest,
    ) -> BoxFuture<'a, Result<Rows>> {
        Box::pin(async move {
            let distant = self.replica_behind_leader();
            let here = async {
                match self.peek_local_replica(request).await {
                    Some(answer) => Some(answer),
                    None => {
                        let node = self.replica_in_zone().or(distant.map(|(node, _)| node));
                        self.peek_replica(node?, request).await
                    }
                }
            };
            let hedge = HEDGE + distant.map_or(Duration::ZERO, |(_, round_trip)| 2 * round_trip);
            tokio::pin!(here);
            let answer = tokio::select! {
                biased;
                answer = &mut here => Some(answer),
                () = self.shared.host.clock.sleep(hedge) => None,
            };
            match answer {
                Some(Some(answer)) => answer,
                Some(None) => self.peek_other_nodes(request).await,
                None => tokio::select! {
                    biased;
                    Some(answer) = &mut here => answer,
                    answer = self.peek_other_nodes(request) => answer,
                },
            }
        })
    }

    /// The first node of a replica on other nodes of this zone. `None`: there is none, or the leader is
    /// in this zone, and knows better which replica to ask.
    fn replica_in_zone(&self) -> Option<NodeId> {
        let (env, state) = (&self.shared.env, self.shared.env.storage().view());
        let members = state.members();
        members.zones().of(self.shared.node)?;
        let replicas = members.placements().get(&self.cluster)?.replicas.keys();
        let hosts = replicas.map(|replica| members.replica_nodes(self.cluster, *replica));
        let nearby =
            hosts.filter(|hosts| !hosts.contains(&self.shared.node) && env.are_nearby(hosts));
        let node = self.choose(Vec::from_iter(nearby.map(|hosts| hosts[0])))?;
        (!env.are_nearby(self.known_leader().as_slice())).then_some(node)
    }

    /// The node of a replica and the round trip, if the network is slow and the leader would have to
    /// pass the read on to another node.
    fn replica_behind_leader(&self) -> Option<(NodeId, Duration)> {
        let round_trip = self.shared.env.long_round_trip()?;
        let nodes = Vec::from_iter(self.wanted().borrow().replicas.values().copied());
        if nodes.contains(&self.shared.node) || nodes.contains(&self.known_leader()?) {
            return None;
        }
        Some((self.choose(nodes)?, round_trip))
    }

    /// Gateways choose different replicas.
    fn choose(&self, nodes: Vec<NodeId>) -> Option<NodeId> {
        Some(nodes[(self.shared.node.0 as usize).checked_rem(nodes.len())?])
    }

    /// Reads from a replica without the leader. `None`: it cannot answer.
    async fn peek_replica(&self, node: NodeId, request: &PeekRequest) -> Option<Result<Rows>> {
        match send_read(&self.shared, node, &self.direct_call(request)).await {
            RemoteAnswer::Rows(rows) => Some(Ok(rows)),
            RemoteAnswer::Failed(error) => Some(Err(error)),
            RemoteAnswer::Refused(_) | RemoteAnswer::NotLeader(_) | RemoteAnswer::NoAnswer => None,
        }
    }

    /// The call with which a replica is read without the leader.
    fn direct_call(&self, request: &PeekRequest) -> PeekCall {
        let call = PeekCall::Direct {
            cluster: self.cluster,
            plan_hash: request.plan_hash,
            read: read_of(request),
        };
        with_query(call, request)
    }

    /// Way 3; if the leader is silent, also way 4. For a relaxed read way 4 comes first.
    async fn peek_other_nodes(&self, request: &PeekRequest) -> Result<Rows> {
        let leader = self.send_to_leader(LeaderRequest::Peek(request));
        tokio::pin!(leader);
        if request.relaxed {
            if let Some(answer) = self.peek_remote_replicas(request).await {
                return answer;
            }
            return leader.await;
        }
        tokio::select! {
            biased;
            answer = &mut leader => return answer,
            () = self.until_silent(|| self.known_leader()) => {}
        }
        tokio::select! {
            biased;
            Some(answer) = self.peek_remote_replicas(request) => answer,
            answer = leader => answer,
        }
    }

    /// Finds the leader and sends it a request.
    async fn send_to_leader(&self, request: LeaderRequest<'_>) -> Result<Rows> {
        let longest = if request.is_relaxed() {
            RELAXED_WITHIN
        } else {
            PLACED_WITHIN
        };
        let send = |leader| async move {
            let node = match leader {
                Leader::Here(lead) => return request.run(&lead).await,
                Leader::At(node) => node,
            };
            let call = request.to_call(self.cluster);
            let answer = send_read(&self.shared, node, &call).await;
            answer.into_leader_result()
        };
        let answer = LeaderSearch::new(self, longest).send(send);
        if request.is_relaxed() {
            // The caller has an alternative, see `LocalCluster::unless_env_is_lost`.
            answer.await
        } else {
            self.unless_cut_off(answer).await
        }
    }

    /// Reads from replicas on other nodes without asking the leader. `None`: no reachable replica
    /// can answer.
    async fn peek_remote_replicas(&self, request: &PeekRequest) -> Option<Result<Rows>> {
        let nodes: BTreeSet<NodeId> = {
            let wanted = self.wanted();
            let nodes: Vec<NodeId> = wanted.borrow().replicas.values().copied().collect();
            let me = self.shared.node;
            nodes.into_iter().filter(|node| *node != me).collect()
        };
        let call = self.direct_call(request);
        let send = |node| send_read(&self.shared, node, &call);
        let mut asked: FuturesUnordered<_> = nodes.into_iter().map(send).collect();
        // A node that has applied less of ENV's log than this one may never reach the read's
        // timestamp.
        let given_up = self.shared.host.clock.sleep(RELAXED_WITHIN);
        tokio::pin!(given_up);
        loop {
            let answer = tokio::select! {
                biased;
                answer = asked.next() => answer?,
                () = &mut given_up => return None,
            };
            match answer {
                RemoteAnswer::Rows(rows) => return Some(Ok(rows)),
                RemoteAnswer::Failed(error) => return Some(Err(error)),
                RemoteAnswer::Refused(_) | RemoteAnswer::NotLeader(_) | RemoteAnswer::NoAnswer => {}
            }
        }
    }
}

/// When to stop waiting for an answer.
impl LocalCluster {
    /// Resolves when the node that should answer is silent: it is unknown, or does not answer a
    /// ping. A slow read alone does not count.
    pub(super) async fn until_silent(&self, named: impl Fn() -> Option<NodeId>) {
        let (transport, clock) = (&*self.shared.transport, &*self.shared.host.clock);
        let mut pause = SILENCE;
        loop {
            clock.sleep(pause).await;
            pause = (2 * pause).min(SILENCE_LOOK_MAX);
            let answers = match named() {
                None => false,
                Some(node) if node == self.shared.node => self.leading().is_some(),
                Some(node) => mesh::ping(transport, clock, node, Lane::Peek, SILENCE)
                    .await
                    .is_ok(),
            };
            if !answers {
                return;
            }
        }
    }

    /// Cancels a slow relaxed read if this node cannot reach ENV's leader: the
    /// replicas may never reach the read's timestamp, and this node can compute the answer from its
    /// own tables.
    pub(super) async fn unless_env_is_lost<T>(
        &self,
        answer: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let lost = async {
            loop {
                self.shared.host.clock.sleep(RELAXED_WITHIN).await;
                if self.shared.env.read_index().await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            answer = answer => answer,
            () = lost => Err(self.unreached()),
        }
    }

    /// Cancels a request that needs a leader when the leader does not answer and this node cannot
    /// reach a majority of ENV's voters: it could not reach a newly elected or placed leader
    /// either.
    pub(super) async fn unless_cut_off<T>(
        &self,
        answer: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let cut_off = async {
            loop {
                self.until_silent(|| self.known_leader()).await;
                if let Some(error) = self.shared.env.cut_off().await {
                    return error;
                }
                self.shared.host.clock.sleep(SILENCE_LOOK_MAX).await;
            }
        };
        tokio::select! {
            biased;
            answer = answer => match answer {
                Err(error) => Err(self.with_reasons(error).await),
                Ok(answer) => Ok(answer),
            },
            error = cut_off => Err(error),
        }
    }

    /// The error of a request for which no leader was found in time.
    pub(super) fn unreached(&self) -> SqlError {
        let name = &self.name;
        let unreached = format!("cluster \"{name}\" has no reachable leader");
        SqlError::new(SqlState::CANNOT_CONNECT_NOW, unreached).with_hint(
            "Try again; SHOW CLUSTER REPLICAS and SHOW NODES list the nodes that it needs.",
        )
    }
}

/// A request for the leader.
#[derive(Clone, Copy)]
enum LeaderRequest<'a> {
    Peek(&'a PeekRequest),
    Query(&'a TransientQuery),
}

impl LeaderRequest<'_> {
    fn is_relaxed(self) -> bool {
        match self {
            LeaderRequest::Peek(request) => request.relaxed,
            LeaderRequest::Query(query) => query.relaxed,
        }
    }

    /// Runs the request on this node.
    async fn run(self, lead: &Lead) -> LeaderResult<Rows> {
        match self {
            LeaderRequest::Peek(request) => lead.peek(request).await,
            LeaderRequest::Query(query) => lead.query(query).await,
        }
    }

    /// The request for another node.
    fn to_call(self, cluster: ClusterId) -> PeekCall {
        match self {
            LeaderRequest::Peek(request) => {
                let call = PeekCall::Export {
                    cluster,
                    read: read_of(request),
                    catalog_version: request.catalog_version,
                };
                with_query(call, request)
            }
            LeaderRequest::Query(query) => query_call(cluster, query),
        }
    }
}
