//! Sends openraft's requests through [`Peers`], and answers those of the peers.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use futures::future::Either;
use host::{DiskFile, Instant, OpenMode};
use openraft::base::{BoxFuture, BoxStream};
use openraft::error::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::commit_delay;
use crate::committed::LocalLog;
use crate::disk_check;
use crate::disks::{Conflict, DiskState};
use crate::error::SnapshotError;
use crate::machine::{Machine, Shared, blocking};
use crate::peers::{PeerError, Peers};
use crate::read_index;
use crate::rpc::{self, RpcKind, SnapshotPiece};
use crate::runtime;
use crate::snapshot::SnapshotFile;
use crate::terms::Terms;
use crate::types::{SnapshotMeta, Types, Vote, log_id, log_pos, stored_vote};
use crate::wal::{LogPos, StoredVote, Wal};
use crate::{GroupId, Member};

/// Bytes of a snapshot in one request.
const PIECE_BYTES: usize = 1 << 20;
/// An append gets one more millisecond per this many bytes: a large one that timed out and was sent
/// again would never arrive.
const APPEND_BYTES_PER_MS: u64 = 4 << 10;
/// Timeout for the last piece of a snapshot: the receiver restores its state before it answers.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

type Appended = Result<StreamAppendResult<Types>, RPCError<Types>>;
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
        Client {
            shared,
            wal: self.wal.clone(),
            peers: self.peers.clone(),
            group,
            target,
            member: member.clone(),
            has: None,
            heard: Instant::from_nanos(0),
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
    /// When the last request was sent that the target has answered.
    heard: Instant,
}

impl Client {
    async fn call<T>(
        &self,
        kind: RpcKind,
        body: Bytes,
        timeout: Duration,
        decode: impl Fn(&Bytes) -> Option<T>,
    ) -> Result<T, PeerError> {
        let answer = self
            .peers
            .call(self.target, &self.member, self.group, kind, body, timeout)
            .await?;
        decode(&answer).ok_or_else(|| PeerError::Refused("the answer cannot be decoded".to_owned()))
    }

    /// Whether CheckQuorum lets this node send appends now, see [`crate::check_quorum`].
    fn may_append(&self, term: u64) -> bool {
        let Shared {
            config,
            host,
            check_quorum,
            ..
        } = &*self.shared;
        let patience = config.check_quorum_timeout();
        check_quorum.may_send(config.node, term, host.clock.now(), patience)
    }

    fn may_stand(&self) -> Result<(), RPCError<Types>> {
        if self.shared.disk_check.may_vote(&self.wal, &self.shared) {
            Ok(())
        } else {
            Err(unreachable_because(NO_VOTE))
        }
    }

    /// A follower that has more entries than it was sent names its last one. If this node has that
    /// entry too, both logs are equal up to there (log matching, Raft paper, section 5.3).
    ///
    /// A new openraft leader needs a dozen steps to find the last entry that it shares with a
    /// follower, and nothing is committed meanwhile. With this, only the first step costs a round
    /// trip.
    fn learn(
        &mut self,
        leader: Vote,
        sent: Option<u64>,
        answer: AppendEntriesResponse<Types>,
    ) -> AppendEntriesResponse<Types> {
        let AppendEntriesResponse::PartialSuccess(Some(last)) = &answer else {
            return answer;
        };
        let last = log_pos(last);
        if sent.is_none_or(|sent| last.index < sent) {
            return answer;
        }
        if self.wal.has(self.group, last) {
            self.has = Some((leader, last));
            self.acknowledged(leader, last);
        }
        AppendEntriesResponse::Success
    }

    /// Whether the target follows the leader of `term`. It can say so while its disk is slow, when
    /// appends get no answer in time.
    async fn follows(&self, term: u64) -> bool {
        let (heartbeat, _, _) = self.shared.config.millis();
        let timeout = Duration::from_millis(heartbeat);
        let asked = self.call(RpcKind::VotedTerm, Bytes::new(), timeout, rpc::decode_term);
        asked.await.is_ok_and(|voted| voted == term)
    }

    fn acknowledged(&self, leader: Vote, last: LogPos) {
        let term = leader.leader_id.term;
        let held = DiskState { term, last };
        self.shared.disks.acknowledges(self.target, held);
    }

    /// openraft assumes that followers keep what they have acknowledged. A conflict that shows the
    /// opposite is withheld from it until it has been told to expect one, see [`crate::disks`].
    fn check_conflict(
        &self,
        term: u64,
        previous: LogPos,
        before: Option<LogPos>,
    ) -> Result<(), RPCError<Types>> {
        let disks = &self.shared.disks;
        match disks.conflict(self.target, term, previous, before) {
            Conflict::Plain => Ok(()),
            Conflict::Late => Err(unreachable_because("its answer is out of date")),
            Conflict::Older => Err(unreachable_because(OLDER)),
        }
    }

    /// Whether the target has told this leader before that it has these entries, so that they need
    /// not be sent. openraft takes each answer as proof that the target still follows this leader,
    /// and readers rely on that (hazard H1). So the target must have answered a request that was
    /// sent after the last reader came.
    fn is_known(&self, request: &AppendEntriesRequest<Types>) -> bool {
        let read = self.shared.read_nanos.load(Ordering::SeqCst);
        if self.heard.as_nanos() <= read {
            return false;
        }
        let last = request.entries.last().map(|entry| entry.log_id.index());
        let (Some((leader, known)), Some(last)) = (&self.has, last) else {
            return false;
        };
        // The target's disk may have been set back since.
        let term = request.vote.leader_id.term;
        let has = self.shared.disks.acknowledged(self.target, term);
        *leader == request.vote && last <= known.index && has.is_some_and(|has| last <= has.index)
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
        let mut offset = 0;
        loop {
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
            offset += len as u64;
            let last = offset == *file_bytes;
            let timeout = if last { INSTALL_TIMEOUT } else { ttl };
            let body = rpc::encode_piece(&piece);
            let answer = self
                .call(RpcKind::Snapshot, body, timeout, rpc::decode_piece_taken)
                .await;
            let theirs = answer.map_err(|e| StreamingError::Unreachable(Unreachable::new(&e)))?;
            if last || theirs > vote {
                return Ok(theirs);
            }
        }
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        let ttl = option.hard_ttl();
        let term = rpc.vote.leader_id.term;
        if !self.may_append(term) {
            return Err(unreachable_because(
                "CheckQuorum: no quorum answers this node, so it pauses",
            ));
        }
        if !self.shared.disks.may_follow(self.target) {
            return Err(unreachable_because(OLDER));
        }
        if self.is_known(&rpc) {
            return Ok(AppendEntriesResponse::Success);
        }
        read_index::note_commit_sent(&self.shared, rpc.leader_commit.as_ref());
        let leader = rpc.vote;
        let previous = rpc.prev_log_id.as_ref().map(log_pos);
        let last = rpc.entries.last().map(|entry| log_pos(&entry.log_id));
        let before = self.shared.disks.acknowledged(self.target, term);
        let begun = self.shared.host.clock.now();
        let body = rpc::encode_append(rpc);
        let ttl = ttl + Duration::from_millis(body.len() as u64 / APPEND_BYTES_PER_MS);
        let answer = self
            .call(RpcKind::AppendEntries, body, ttl, rpc::decode_appended)
            .await;
        let is_there = match &answer {
            Ok(_) => {
                self.heard = begun;
                true
            }
            Err(PeerError::Timeout) => self.follows(term).await,
            Err(PeerError::Unreachable(_) | PeerError::Refused(_)) => false,
        };
        if is_there {
            let now = self.shared.host.clock.now();
            self.shared.check_quorum.answered(self.target, term, now);
        }
        let answer = answer.map_err(|e| self.rpc_error(RPCTypes::AppendEntries, ttl, e))?;
        let answer = self.learn(leader, last.map(|last| last.index), answer);
        match (&answer, last.or(previous)) {
            (AppendEntriesResponse::Success, Some(last)) => self.acknowledged(leader, last),
            (AppendEntriesResponse::Conflict, _) => {
                if let Some(previous) = previous {
                    self.check_conflict(term, previous, before)?;
                }
            }
            _ => {}
        }
        Ok(answer)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Appended>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let Shared {
            host, commit_delay, ..
        } = &*self.shared;
        let input = commit_delay::with_entries(input, host.clock.clone(), commit_delay.clone());
        openraft::network::stream_append_sequential(self, input, option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.may_stand()?;
        let ttl = option.hard_ttl().max(self.shared.vote_wait.for_votes());
        runtime::extend_timeout(ttl);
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
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.may_stand()?;
        let ttl = option.hard_ttl();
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
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let ttl = option.hard_ttl();
        let body = rpc::encode_transfer(&req);
        let answer = self
            .call(RpcKind::TransferLeader, body, ttl, rpc::decode_transferred)
            .await;
        answer.map_err(|e| self.rpc_error(RPCTypes::TransferLeader, ttl, e))
    }
}

/// A snapshot that is being received.
pub(crate) struct Incoming {
    transfer: u64,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    next: u64,
}

/// Answers requests of peers.
pub(crate) struct Server {
    pub shared: Arc<Shared>,
    pub wal: Arc<Wal>,
    pub raft: openraft::Raft<Types, Machine>,
    /// One transfer at a time; a new one replaces it.
    pub incoming: tokio::sync::Mutex<Option<Incoming>>,
}

impl Server {
    pub async fn respond(&self, kind: RpcKind, body: Bytes) -> Result<Bytes, PeerError> {
        match kind {
            RpcKind::AppendEntries => {
                let request = rpc::decode_append(&body).ok_or_else(unreadable)?;
                let sent = request.entries.last().map(|entry| log_pos(&entry.log_id));
                let leader = stored_vote(&request.vote);
                if leader.term >= self.shared.read_index.term() {
                    let now = self.shared.host.clock.now();
                    self.shared.check_quorum.note_leader_contact(now);
                }
                let kept = LocalLog::new(&self.wal, &self.shared);
                if let Some(index) = kept.replaced_by(&request) {
                    return Err(refused(self.shared.keep_committed(leader.node, index)));
                }
                let response = self.raft.append_entries(request).await.map_err(refused)?;
                let response = match (response, sent) {
                    (AppendEntriesResponse::Success, Some(sent)) => self.appended(leader, sent),
                    (AppendEntriesResponse::HigherVote(own), _) => {
                        AppendEntriesResponse::HigherVote(self.next_term(leader, own))
                    }
                    (response, _) => response,
                };
                Ok(rpc::encode_appended(&response))
            }
            RpcKind::Vote | RpcKind::PreVote | RpcKind::TransferLeader | RpcKind::VotedTerm
                if !self.shared.disk_check.may_vote(&self.wal, &self.shared) =>
            {
                Err(PeerError::Refused(NO_VOTE.to_owned()))
            }
            RpcKind::DiskReport => {
                let report = rpc::decode_disk_report(&body).ok_or_else(unreadable)?;
                Ok(rpc::encode_lost(&disk_check::answer(&self.shared, &report)))
            }
            RpcKind::Vote => {
                let request = rpc::decode_vote(&body).ok_or_else(unreadable)?;
                Ok(rpc::encode_voted(
                    &self.raft.vote(request).await.map_err(refused)?,
                ))
            }
            RpcKind::PreVote => {
                let request = rpc::decode_vote(&body).ok_or_else(unreadable)?;
                Ok(rpc::encode_voted(
                    &self.raft.pre_vote(request).await.map_err(refused)?,
                ))
            }
            RpcKind::TransferLeader => {
                let request = rpc::decode_transfer(&body).ok_or_else(unreadable)?;
                let response = self
                    .raft
                    .handle_transfer_leader(request)
                    .await
                    .map_err(refused)?;
                Ok(rpc::encode_transferred(&response))
            }
            RpcKind::VotedTerm => Ok(rpc::encode_term(self.shared.read_index.term())),
            RpcKind::Snapshot => {
                let piece = rpc::decode_piece(&body).ok_or_else(unreadable)?;
                let vote = self.piece(piece).await?;
                Ok(rpc::encode_piece_taken(&vote))
            }
        }
    }

    /// After disks were set back, votes are forgotten and a term may get two leaders. Neither vote
    /// is higher than the other, so the leader that asks would go on without this node. It is told
    /// of a later term instead, in which the group elects again.
    fn next_term(&self, leader: StoredVote, own: Vote) -> Vote {
        let known = stored_vote(&own);
        if known.committed && known.term == leader.term && known.node != leader.node {
            Vote::new(leader.term + 1, self.shared.config.node)
        } else {
            own
        }
    }

    /// The answer once the entries up to `sent` are in the log. If the log has more, it names the
    /// last one, see [`Client::learn`].
    fn appended(&self, leader: StoredVote, sent: LogPos) -> AppendEntriesResponse<Types> {
        match self.wal.last_durable(self.shared.config.group, leader) {
            Some(last) if last.index > sent.index => {
                AppendEntriesResponse::PartialSuccess(Some(log_id(last)))
            }
            _ => AppendEntriesResponse::Success,
        }
    }

    async fn piece(&self, piece: SnapshotPiece) -> Result<Vote, PeerError> {
        let kept = LocalLog::new(&self.wal, &self.shared);
        if let Some(index) = kept.replaced_by_snapshot(&piece.vote, &piece.meta) {
            let leader = stored_vote(&piece.vote).node;
            return Err(refused(self.shared.keep_committed(leader, index)));
        }
        let mut incoming = self.incoming.lock().await;
        if piece.offset == 0 {
            *incoming = Some(self.begin(piece.transfer).map_err(refused)?);
        }
        let current = incoming
            .as_mut()
            .filter(|i| i.transfer == piece.transfer && i.next == piece.offset);
        let Some(current) = current else {
            return Err(PeerError::Refused(
                "a piece of a snapshot is out of order".to_owned(),
            ));
        };
        current
            .file
            .write_at(piece.offset, &piece.bytes)
            .map_err(refused)?;
        current.next += piece.bytes.len() as u64;
        if current.next < piece.file_bytes {
            return Ok(piece.vote);
        }
        let done = incoming.take().expect("it was there");
        self.install(piece.vote, piece.meta, done).await
    }

    fn begin(&self, transfer: u64) -> io::Result<Incoming> {
        let path = self.shared.snapshots.incoming(transfer);
        let file = self
            .shared
            .snapshots
            .disk()
            .open(&path, OpenMode::Truncate)?;
        Ok(Incoming {
            transfer,
            path,
            file: file.into(),
            next: 0,
        })
    }

    async fn install(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        incoming: Incoming,
    ) -> Result<Vote, PeerError> {
        let Incoming {
            path,
            file,
            next,
            transfer: _,
        } = incoming;
        let received = SnapshotFile {
            path,
            file,
            file_bytes: next,
            meta: meta.clone(),
            terms: Terms::default(),
        };
        // Damage in transit must be found before openraft installs the snapshot.
        let check = move || {
            let sync = received.file.sync_data();
            sync.map_err(|error| SnapshotError::io("sync", &received.path, error))?;
            received.restore(|reader| io::copy(reader, &mut io::sink()).map(drop))?;
            received.with_terms()
        };
        let checked = blocking(&self.shared.host, "raft-received", check).await;
        let snapshot = checked.map_err(refused)?;
        let kept = LocalLog::new(&self.wal, &self.shared);
        if let Some(index) = kept.replaced_by_history(&vote, &meta, &snapshot.terms) {
            let leader = stored_vote(&vote).node;
            return Err(refused(self.shared.keep_committed(leader, index)));
        }
        let response = self
            .raft
            .install_full_snapshot(vote, Snapshot { meta, snapshot })
            .await
            .map_err(refused)?;
        Ok(response.vote)
    }
}

/// Why this node neither grants votes nor asks for them.
const NO_VOTE: &str = "no vote until other members have confirmed that this node's disk was not set back to an older copy";

/// Why a member is sent nothing.
const OLDER: &str = "its disk was set back to an older copy, and it still has a vote";

fn unreachable_because(reason: &str) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

fn unreadable() -> PeerError {
    PeerError::Refused("the request cannot be decoded".to_owned())
}

fn refused(error: impl std::fmt::Display) -> PeerError {
    PeerError::Refused(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::NoPeers;
    use crate::types::{Entry, EntryPayload};
    use crate::wal::WalConfig;
    use crate::{ENV_GROUP, FatalHook, GroupClass, GroupConfig};
    use host::Host;
    use host::sim::SimDisk;

    /// H1: openraft takes every answer as proof that the target still follows this leader. An
    /// answer that is made up here must follow a real one to a request sent after the last reader
    /// came.
    #[tokio::test]
    async fn what_a_follower_is_known_to_have_confirms_no_reader() {
        let host = Host {
            disk: Arc::new(SimDisk::new(1)),
            ..Host::real()
        };
        let fatal: FatalHook = Arc::new(|error| panic!("{error}"));
        let wal = Wal::open(&host, WalConfig::new("/wal"), fatal.clone()).unwrap();
        let config = GroupConfig::new(ENV_GROUP, 1, GroupClass::Env, "/snapshots");
        let shared = Arc::new(Shared::new(config, host, Arc::default(), fatal).unwrap());
        let (vote, last) = (Vote::new_committed(4, 1), LogPos { term: 4, index: 9 });
        let client = Client {
            shared: shared.clone(),
            wal,
            peers: Arc::new(NoPeers),
            group: ENV_GROUP,
            target: 2,
            member: Member::default(),
            has: Some((vote, last)),
            heard: Instant::from_nanos(100),
        };
        client.acknowledged(vote, last);
        let request = |index| AppendEntriesRequest {
            vote,
            prev_log_id: None,
            leader_commit: None,
            entries: vec![Entry {
                log_id: log_id(LogPos { term: 4, index }),
                payload: EntryPayload::Blank,
            }],
        };
        assert!(client.is_known(&request(9)));
        assert!(!client.is_known(&request(10)), "nobody has said so");
        // A disk that was set back may lack the entries that it was known to have.
        shared.disks.catches_up(2, last);
        assert!(!client.is_known(&request(9)));
        client.acknowledged(vote, last);
        assert!(client.is_known(&request(9)));
        shared.read_nanos.store(100, Ordering::SeqCst);
        assert!(!client.is_known(&request(9)), "a reader has come since");
    }
}
