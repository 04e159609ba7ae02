//! How requests reach the other members of a group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use host::BoxFuture;

pub use crate::rpc::RpcKind;
use crate::{GroupId, Member};

/// Why a request got no answer. The peer may have carried it out all the same.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The peer cannot be reached now.
    #[error("peer is unreachable: {0}")]
    Unreachable(String),
    /// No answer in time.
    #[error("peer did not answer in time")]
    Timeout,
    /// The peer cannot serve the request: it is not a member, is shut down, or cannot read the
    /// request.
    #[error("peer refused: {0}")]
    Refused(String),
}

/// Carries requests to peers. An implementation gives the peer `timeout` to answer, beyond the time
/// that the network takes. It delivers a request at most once, and may lose, delay and reorder requests.
pub trait Peers: Send + Sync + 'static {
    /// Sends a request to node `to`, which the group's membership describes by `member`, and waits
    /// for its answer.
    fn call(
        &self,
        to: u64,
        member: &Member,
        group: GroupId,
        kind: RpcKind,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>>;

    /// Sends a request whose answer is not needed.
    fn send(&self, to: u64, group: GroupId, kind: RpcKind, body: Bytes);

    /// Whether all peers put appends, and pieces of snapshots, back in order. Releases before 0.5.0
    /// do not, and get one at a time.
    fn accept_pipelining(&self) -> bool {
        true
    }

    /// Whether all peers know the requests that make learners cheap. Releases before 0.5.0 do not.
    fn accept_learner_requests(&self) -> bool {
        true
    }

    /// Whether both nodes are known to be in one zone.
    fn are_in_one_zone(&self, _one: u64, _other: u64) -> bool {
        false
    }

    /// The measured round trip to a node.
    fn round_trip(&self, _to: u64) -> Duration {
        Duration::ZERO
    }

    /// Whether a large append is still on its way to a node, over a connection that works.
    fn is_sending(&self, _to: u64) -> bool {
        false
    }
}

/// For a group whose only member is this node.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Peers for NoPeers {
    fn send(&self, _to: u64, _group: GroupId, _kind: RpcKind, _body: Bytes) {}

    fn call(
        &self,
        to: u64,
        _member: &Member,
        _group: GroupId,
        _kind: RpcKind,
        _body: Bytes,
        _timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        Box::pin(async move {
            Err(PeerError::Unreachable(format!(
                "this node has no way to node {to}"
            )))
        })
    }
}

/// Answers the requests of a group's other members.
pub trait Responder: Send + Sync {
    /// Carries out a request and returns the answer.
    fn respond(&self, kind: RpcKind, body: Bytes) -> BoxFuture<'static, Result<Bytes, PeerError>>;
}

/// Members in one process that call each other directly. Links can be cut in each direction. For
/// tests and demos.
#[derive(Clone, Default)]
pub struct LocalPeers {
    inner: Arc<Mutex<Local>>,
}

#[derive(Default)]
struct Local {
    members: BTreeMap<(u64, GroupId), Arc<dyn Responder>>,
    /// Links (from, to) that lose all requests.
    cut: BTreeSet<(u64, u64)>,
}

impl LocalPeers {
    pub fn new() -> LocalPeers {
        LocalPeers::default()
    }

    /// Makes `node` reachable as a member of `group`.
    pub fn join(&self, node: u64, group: GroupId, member: Arc<dyn Responder>) {
        self.lock().members.insert((node, group), member);
    }

    /// Makes `node` unreachable as a member of `group`.
    pub fn leave(&self, node: u64, group: GroupId) {
        self.lock().members.remove(&(node, group));
    }

    /// Cuts or restores the link for requests from `from` to `to`. Answers to requests of `to`
    /// still get through.
    pub fn cut(&self, from: u64, to: u64, cut: bool) {
        let mut local = self.lock();
        if cut {
            local.cut.insert((from, to));
        } else {
            local.cut.remove(&(from, to));
        }
    }

    /// The [`Peers`] of node `from`.
    pub fn of(&self, from: u64) -> Arc<dyn Peers> {
        Arc::new(LocalPeersOf {
            from,
            all: self.clone(),
        })
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Local> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct LocalPeersOf {
    from: u64,
    all: LocalPeers,
}

impl LocalPeersOf {
    fn reachable(&self, to: u64, group: GroupId) -> Option<Arc<dyn Responder>> {
        let local = self.all.lock();
        let member = local.members.get(&(to, group));
        member
            .filter(|_| !local.cut.contains(&(self.from, to)))
            .cloned()
    }
}

impl Peers for LocalPeersOf {
    fn send(&self, to: u64, group: GroupId, kind: RpcKind, body: Bytes) {
        if let Some(member) = self.reachable(to, group) {
            // The first poll hands the request to the member's core task.
            drop(member.respond(kind, body).now_or_never());
        }
    }

    fn call(
        &self,
        to: u64,
        _member: &Member,
        group: GroupId,
        kind: RpcKind,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let member = self.reachable(to, group);
        Box::pin(async move {
            let Some(member) = member else {
                return Err(PeerError::Unreachable(format!("node {to} is cut off")));
            };
            let answer = tokio::time::timeout(timeout, member.respond(kind, body)).await;
            answer.unwrap_or(Err(PeerError::Timeout))
        })
    }
}
