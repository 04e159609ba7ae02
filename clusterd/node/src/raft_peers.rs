//! Raft messages over the mesh: [`MeshPeers`] sends requests, [`Groups`] answers them.

use bytes::Bytes;
use host::BoxFuture;
use mesh::{CallError, LinkStats, Message, Request, Transport};
use parking_lot::RwLock;
use protocol::raft::RaftFrame;
use protocol::{Kind, Lane};
use raft::{GroupId, Member, PeerError, Peers, Responder, RpcKind};
use repr::{Feature, NodeId};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use storage::Storage;

/// The kind of an answer that is an error; its payload is the reason.
const REFUSED: u8 = 0;

/// This node's memberships, by group.
#[derive(Default)]
pub struct Groups {
    members: RwLock<HashMap<u64, Arc<dyn Responder>>>,
}

impl Groups {
    /// Starts answering requests of the other members of `group`.
    pub fn join(&self, group: GroupId, member: Arc<dyn Responder>) {
        self.members.write().insert(group.0, member);
    }

    pub fn leave(&self, group: GroupId) {
        self.members.write().remove(&group.0);
    }

    /// Registers the handlers for Raft requests of other nodes.
    pub fn serve(self: &Arc<Self>, transport: &dyn Transport) {
        for lane in [Lane::Raft, Lane::Bulk] {
            let groups = Arc::clone(self);
            let handler =
                move |request: Request| -> BoxFuture<'static, Result<Bytes, mesh::Refusal>> {
                    let groups = Arc::clone(&groups);
                    Box::pin(async move { groups.answer(request.body).await })
                };
            transport.serve_calls(lane, Kind::RAFT, Arc::new(handler));
        }
    }

    async fn answer(&self, body: Bytes) -> Result<Bytes, mesh::Refusal> {
        let malformed = |what: &str| mesh::Refusal::Malformed(what.to_owned());
        let RaftFrame {
            group,
            kind,
            payload,
        } = RaftFrame::decode(body).ok_or_else(|| malformed("not a Raft frame"))?;
        let rpc = RpcKind::from_u8(kind).ok_or_else(|| malformed("an unknown Raft request"))?;
        let member = self.members.read().get(&group).cloned();
        let answered = match member {
            Some(member) => member.respond(rpc, payload).await,
            None => Err(PeerError::Refused(format!(
                "group {group} is not running on this node"
            ))),
        };
        let (kind, payload) = match answered {
            Ok(payload) => (kind, payload),
            Err(error) => (REFUSED, Bytes::from(error.to_string())),
        };
        let frame = RaftFrame {
            group,
            kind,
            payload,
        };
        Ok(frame.encode())
    }
}

/// Sends requests to the members of groups on other nodes.
pub struct MeshPeers {
    transport: Arc<dyn Transport>,
    /// ENV's state, for its feature level.
    storage: Storage,
}

impl MeshPeers {
    pub fn new(transport: Arc<dyn Transport>, storage: Storage) -> Arc<MeshPeers> {
        Arc::new(MeshPeers { transport, storage })
    }
}

impl Peers for MeshPeers {
    fn call(
        &self,
        to: u64,
        _member: &Member,
        group: GroupId,
        kind: RpcKind,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let call = self
            .transport
            .call(NodeId(to), message(group, kind, body), timeout);
        Box::pin(async move { answer(kind, call.await) })
    }

    fn send(&self, to: u64, group: GroupId, kind: RpcKind, body: Bytes) {
        // Such a request may be lost anyway.
        let _ = self.transport.send(NodeId(to), message(group, kind, body));
    }

    fn accept_pipelining(&self) -> bool {
        self.storage.view().catalog().level.has(Feature::Pipelining)
    }

    fn accept_learner_requests(&self) -> bool {
        self.storage
            .view()
            .catalog()
            .level
            .has(Feature::LearnerDelivery)
    }

    fn are_in_one_zone(&self, one: u64, other: u64) -> bool {
        let state = self.storage.view();
        state.members().zones().are_same(NodeId(one), NodeId(other))
    }

    fn round_trip(&self, to: u64) -> Duration {
        self.transport.round_trip(NodeId(to))
    }

    fn is_sending(&self, to: u64) -> bool {
        raft_link(&*self.transport, NodeId(to)).is_some_and(|link| link.queued_bytes > 0)
    }
}

/// The statistics of the link that carries Raft's messages to and from a peer: the relay's, if there
/// is one.
pub(crate) fn raft_link(transport: &dyn Transport, peer: NodeId) -> Option<LinkStats> {
    let links = transport.stats();
    let to = |node| {
        links
            .iter()
            .find(|link| link.peer == node && link.lane == Lane::Raft)
    };
    to(to(peer)?.via.unwrap_or(peer)).cloned()
}

fn message(group: GroupId, kind: RpcKind, body: Bytes) -> Message {
    let lane = match kind {
        RpcKind::Snapshot => Lane::Bulk,
        RpcKind::AppendEntries
        | RpcKind::AppendNext
        | RpcKind::InUse
        | RpcKind::Deliver
        | RpcKind::DeliveredEntries
        | RpcKind::DeliveredNext
        | RpcKind::Vote
        | RpcKind::PreVote
        | RpcKind::TransferLeader
        | RpcKind::VotedTerm
        | RpcKind::DiskReport => Lane::Raft,
    };
    let frame = RaftFrame {
        group: group.0,
        kind: kind.to_u8(),
        payload: body,
    };
    Message::new(lane, Kind::RAFT, frame.encode())
}

fn answer(kind: RpcKind, answered: Result<Bytes, CallError>) -> Result<Bytes, PeerError> {
    let bytes = answered.map_err(|error| match error {
        CallError::Deadline { .. } => PeerError::Timeout,
        CallError::Refused { .. } => PeerError::Refused(error.to_string()),
        CallError::Unreachable { .. }
        | CallError::Rejected { .. }
        | CallError::Full { .. }
        | CallError::TooLong { .. }
        | CallError::Lost { .. }
        | CallError::Closed => PeerError::Unreachable(error.to_string()),
    })?;
    let frame = RaftFrame::decode(bytes)
        .ok_or_else(|| PeerError::Refused("the answer is not a Raft frame".to_owned()))?;
    match frame.kind {
        REFUSED => Err(PeerError::Refused(
            String::from_utf8_lossy(&frame.payload).into_owned(),
        )),
        answered if answered == kind.to_u8() => Ok(frame.payload),
        other => Err(PeerError::Refused(format!(
            "an answer of kind {other} to a request of kind {}",
            kind.to_u8()
        ))),
    }
}
