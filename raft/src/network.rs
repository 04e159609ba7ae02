//! Sends openraft's requests through [`Peers`]. [`crate::server`] answers them.
//!
//! Entries go through a [`pipeline`], and [`heartbeat`]s beside it. [`append`] has the checks that
//! both make before a request and after its answer.

mod append;
mod heartbeat;
mod pipeline;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::Either;
use futures::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::error::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::commit_delay;
use crate::disk_check::NO_VOTE;
use crate::learners::batches::BatchedRequests;
use crate::learners::delivery::Route;
use crate::machine::Shared;
use crate::peers::{PeerError, Peers};
use crate::rpc::{self, RpcKind, SnapshotPiece};
use crate::snapshot::SnapshotFile;
use crate::types::{Types, Vote};
use crate::wal::{LogPos, Wal};
use crate::{GroupClass, GroupId, Member};

/// Bytes of a snapshot in one request.
const PIECE_BYTES: usize = 1 << 20;
/// Pieces of a snapshot in flight.
const PIECES_MAX: usize = 4;
/// Timeout for the last piece of a snapshot: the receiver restores its state before it answers.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

type Appended = Result<AppendResult<Types>, RPCError<Types>>;
type Snapshot = openraft::type_config::alias::SnapshotOf<Types, SnapshotFile>;

/// Creates the clients of one group.
pub(crate) struct Network {
    pub shared: Arc<Shared>,
    pub wal: Arc<Wal>,
    pub peers: Arc<dyn Peers>,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, member: &Member) -> Client {
        let shared = self.shared.clone();
        let group = shared.config.group;
        // A learner that is in use has not told a new leader yet.
        shared.learner_use.note(target, shared.host.clock.now());
        Client {
            shared,
            wal: self.wal.clone(),
            peers: self.peers.clone(),
            group,
            target,
            member: member.clone(),
            has: None,
            sends_heartbeats: false,
            losses: 0,
            route: Route::default(),
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> Client {
        Client {
            sends_heartbeats: true,
            ..self.new_client(target, member).await
        }
    }
}

/// Sends requests to one member of one group.
pub(crate) struct Client {
    shared: Arc<Shared>,
    wal: Arc<Wal>,
    peers: Arc<dyn Peers>,
    group: GroupId,
    target: u64,
    member: Member,
    /// The last entry that the target is known to have, as a follower of this vote's leader, see
    /// [`Client::learn`].
    has: Option<(Vote, LogPos)>,
    sends_heartbeats: bool,
    /// How often the [`pipeline`] has taken a request for lost since the target last caught up.
    losses: u32,
    route: Route,
}

impl Client {
    fn call<T>(
        &self,
        kind: RpcKind,
        body: Bytes,
        timeout: Duration,
        decode: fn(&Bytes) -> Option<T>,
    ) -> impl Future<Output = Result<T, PeerError>> + use<T> {
        let answer = self
            .peers
            .call(self.target, &self.member, self.group, kind, body, timeout);
        let unreadable = || PeerError::Refused("the answer cannot be decoded".to_owned());
        async move { decode(&answer.await?).ok_or_else(unreadable) }
    }

    /// Whether the target accepts requests that overtake each other.
    fn is_pipelined(&self) -> bool {
        self.peers.accept_pipelining()
    }

    fn may_stand(&self) -> Result<(), RPCError<Types>> {
        if self.shared.disk_check.may_vote(&self.wal, &self.shared) {
            Ok(())
        } else {
            Err(unreachable_because(NO_VOTE))
        }
    }

    fn rpc_error(&self, action: RPCTypes, timeout: Duration, error: PeerError) -> RPCError<Types> {
        match error {
            PeerError::Unreachable(_) | PeerError::Refused(_) => {
                RPCError::Unreachable(Unreachable::new(&error))
            }
            PeerError::Timeout => {
                let (id, target) = (self.shared.config.node, self.target);
                RPCError::Timeout(Timeout {
                    action,
                    id,
                    target,
                    timeout,
                })
            }
        }
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: &Snapshot,
        ttl: Duration,
    ) -> Result<Vote, StreamingError<Types>> {
        let SnapshotFile {
            file,
            file_bytes,
            path: _,
            meta: _,
            terms: _,
        } = &snapshot.snapshot;
        let transfer = self.shared.host.rng.next_u64();
        let send = |offset: u64| async move {
            let len = usize::try_from(file_bytes - offset)
                .unwrap_or(usize::MAX)
                .min(PIECE_BYTES);
            let mut bytes = vec![0; len];
            file.read_exact_at(offset, &mut bytes)
                .map_err(|e| StreamingError::Network(NetworkError::new(&e)))?;
            let (meta, bytes) = (snapshot.meta.clone(), Bytes::from(bytes));
            let piece = SnapshotPiece {
                vote,
                transfer,
                meta,
                file_bytes: *file_bytes,
                offset,
                bytes,
            };
            let last = offset + len as u64 == *file_bytes;
            let timeout = if last { INSTALL_TIMEOUT } else { ttl };
            let body = rpc::encode_piece(&piece);
            let answer = self
                .call(RpcKind::Snapshot, body, timeout, rpc::decode_piece_taken)
                .await;
            answer.map_err(|e| StreamingError::<Types>::Unreachable(Unreachable::new(&e)))
        };
        // The first piece begins the transfer at the receiver, so no other may overtake it.
        let mut theirs = send(0).await?;
        let offsets = (0..*file_bytes).step_by(PIECE_BYTES).skip(1);
        let in_flight = if self.is_pipelined() { PIECES_MAX } else { 1 };
        let mut answers = futures::stream::iter(offsets).map(send).buffered(in_flight);
        while theirs == vote
            && let Some(answer) = answers.next().await
        {
            theirs = answer?;
        }
        Ok(theirs)
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotFile;

    async fn append_entries(&mut self, rpc: AppendEntriesRequest<Types>, _: RPCOption) -> Appended {
        self.send_heartbeat(rpc).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Appended>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        if self.sends_heartbeats {
            return openraft::network::stream_append_sequential(self, input, option);
        }
        let Shared {
            host, commit_delay, ..
        } = &*self.shared;
        let input = commit_delay::with_entries(input, host.clock.clone(), commit_delay.clone());
        let mut requests = input.boxed();
        if self.shared.config.class == GroupClass::Env {
            let batched = BatchedRequests {
                shared: self.shared.clone(),
                wal: self.wal.clone(),
                peers: self.peers.clone(),
                target: self.target,
                requests,
            };
            requests = batched.into_stream();
        }
        Box::pin(std::future::ready(Ok(pipeline::send(self, requests))))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.may_stand()?;
        let ttl = self.shared.vote_wait.for_votes();
        let answer = self
            .call(
                RpcKind::Vote,
                rpc::encode_vote(&rpc),
                ttl,
                rpc::decode_voted,
            )
            .await;
        answer.map_err(|e| self.rpc_error(RPCTypes::Vote, ttl, e))
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.may_stand()?;
        let ttl = self.shared.timeouts.leader_contact();
        let answer = self
            .call(
                RpcKind::PreVote,
                rpc::encode_vote(&rpc),
                ttl,
                rpc::decode_voted,
            )
            .await;
        answer.map_err(|e| self.rpc_error(RPCTypes::Vote, ttl, e))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        if !self.shared.disks.may_follow(self.target) {
            let older = Unreachable::from_string(OLDER);
            return Err(StreamingError::Unreachable(older));
        }
        let sending = std::pin::pin!(self.send_snapshot(vote, &snapshot, option.hard_ttl()));
        match futures::future::select(sending, std::pin::pin!(cancel)).await {
            Either::Left((sent, _)) => sent.map(SnapshotResponse::new),
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        // The successor answers when it has all of the log.
        let ttl = self.shared.timeouts.leader_wait();
        let body = rpc::encode_transfer(&req);
        let answer = self
            .call(RpcKind::TransferLeader, body, ttl, rpc::decode_transferred)
            .await;
        answer.map_err(|e| self.rpc_error(RPCTypes::TransferLeader, ttl, e))
    }
}

/// Why a member is sent nothing.
const OLDER: &str = "its disk was set back to an older copy, and it still has a vote";

fn unreachable_because(reason: &str) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(reason))
}
