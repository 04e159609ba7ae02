//! Answers the requests of a group's other members.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use fault_injection::Bug;
use host::{DiskFile, OpenMode};
use openraft::Snapshot;
use openraft::raft::AppendError;
use tokio::sync::{Mutex, MutexGuard, Notify};

use crate::committed::LocalLog;
use crate::disk_check::{self, NO_VOTE};
use crate::election;
use crate::error::SnapshotError;
use crate::learners::{delivery, usage};
use crate::machine::{Machine, Shared, blocking};
use crate::peers::{PeerError, Peers};
use crate::rpc::{self, AppendAnswer, RpcKind, SnapshotPiece};
use crate::snapshot::SnapshotFile;
use crate::terms::Terms;
use crate::types::{SnapshotMeta, Types, Vote, log_id, log_pos, stored_vote};
use crate::wal::{LogPos, StoredVote, Wal};

/// A snapshot that is being received.
struct Incoming {
    transfer: u64,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    next: u64,
}

/// Answers requests of peers.
pub(crate) struct Server {
    shared: Arc<Shared>,
    wal: Arc<Wal>,
    raft: openraft::Raft<Types, Machine>,
    peers: Arc<dyn Peers>,
    /// One transfer at a time; a new one replaces it.
    incoming: Mutex<Option<Incoming>>,
    /// Signalled when a piece of a snapshot has its turn.
    piece_taken: Notify,
}

impl Server {
    pub fn new(
        shared: Arc<Shared>,
        wal: Arc<Wal>,
        raft: openraft::Raft<Types, Machine>,
        peers: Arc<dyn Peers>,
    ) -> Server {
        Server {
            shared,
            wal,
            raft,
            peers,
            incoming: Mutex::new(None),
            piece_taken: Notify::new(),
        }
    }

    pub async fn respond(&self, kind: RpcKind, body: Bytes) -> Result<Bytes, PeerError> {
        match kind {
            RpcKind::AppendEntries => self.append(&body, false).await,
            RpcKind::AppendNext => self.append(&body, true).await,
            // Only the leader's own messages may keep a voter from starting an election.
            RpcKind::DeliveredEntries | RpcKind::DeliveredNext
                if self.shared.check_quorum.is_voter(self.shared.config.node)
                    && !Bug::VoterAcceptsParent.is_active() =>
            {
                Err(refused("a voter accepts no entries from a parent"))
            }
            RpcKind::DeliveredEntries => self.append(&body, false).await,
            RpcKind::DeliveredNext => self.append(&body, true).await,
            RpcKind::Deliver => {
                let delivery = rpc::decode_delivery(&body).ok_or_else(unreadable)?;
                let has_entries = self.wait_for_entry(delivery.last, delivery.vote.leader_id.term);
                host::within(
                    &*self.shared.host.clock,
                    delivery::DELIVER_WITHIN,
                    has_entries,
                )
                .await;
                delivery::deliver(&self.shared, &self.wal, &*self.peers, &delivery).await
            }
            RpcKind::InUse => {
                let learner = rpc::decode_number(&body).ok_or_else(unreadable)?;
                let now = self.shared.host.clock.now();
                self.shared.learner_use.note(learner, now);
                Ok(Bytes::new())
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
                    &election::vote(&self.shared, &self.raft, request)
                        .await
                        .map_err(refused)?,
                ))
            }
            RpcKind::PreVote => {
                let request = rpc::decode_vote(&body).ok_or_else(unreadable)?;
                Ok(rpc::encode_voted(
                    &election::pre_vote(&self.shared, &self.raft, request)
                        .await
                        .map_err(refused)?,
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
            RpcKind::VotedTerm => Ok(rpc::encode_number(self.shared.read_index.term())),
            RpcKind::Snapshot => {
                let piece = rpc::decode_piece(&body).ok_or_else(unreadable)?;
                let vote = self.piece(piece).await?;
                Ok(rpc::encode_piece_taken(&vote))
            }
        }
    }

    /// `is_next`: the entry before these is in an earlier request.
    async fn append(&self, body: &Bytes, is_next: bool) -> Result<Bytes, PeerError> {
        let request = rpc::decode_append(body).ok_or_else(unreadable)?;
        let sent = request.entries.last().map(|entry| log_pos(&entry.log_id));
        let leader = stored_vote(&request.vote);
        if leader.term >= self.shared.read_index.term() {
            let now = self.shared.host.clock.now();
            self.shared.check_quorum.note_leader_contact(now);
        }
        // Heartbeats come here, too, so the guards need no timer.
        if self.shared.own_use.has_guards() {
            usage::note_use(&self.shared, &*self.peers);
        }
        if let Some(previous) = request.prev_log_id.as_ref().filter(|_| is_next) {
            self.wait_for_entry(log_pos(previous), leader.term).await;
        }
        let kept = LocalLog::new(&self.wal, &self.shared);
        if let Some(index) = kept.replaced_by(&request) {
            return Err(refused(self.shared.keep_committed(leader.node, index)));
        }
        let response = self.raft.append_entries(request).await.map_err(refused)?;
        let response = match response {
            Ok(_) if let Some(sent) = sent => self.appended(leader, sent),
            Ok(_) => {
                self.shared.log_syncs.wait().await;
                AppendAnswer::Success
            }
            Err(AppendError::Conflict { log_id: _, hint: _ }) => AppendAnswer::Conflict,
            Err(AppendError::HigherVote(own)) => {
                AppendAnswer::HigherVote(self.next_term(leader, own))
            }
        };
        Ok(rpc::encode_appended(&response))
    }

    /// Waits for an entry that an earlier request of the leader of `term` brings. If that request
    /// fails, the leader sends the entry again, or is replaced.
    async fn wait_for_entry(&self, entry: LogPos, term: u64) {
        let group = self.shared.config.group;
        let is_purged = || {
            self.wal
                .state(group)
                .purged
                .is_some_and(|to| entry.index <= to.index)
        };
        loop {
            let appended = self.shared.appended.notified();
            if self.wal.has(group, entry) || is_purged() || self.shared.read_index.term() > term {
                return;
            }
            appended.await;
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
    /// last one, see `Client::learn`.
    fn appended(&self, leader: StoredVote, sent: LogPos) -> AppendAnswer {
        match self.wal.last_durable(self.shared.config.group, leader) {
            Some(last) if last.index > sent.index => {
                AppendAnswer::PartialSuccess(Some(log_id(last)))
            }
            _ => AppendAnswer::Success,
        }
    }

    async fn piece(&self, piece: SnapshotPiece) -> Result<Vote, PeerError> {
        let kept = LocalLog::new(&self.wal, &self.shared);
        if let Some(index) = kept.replaced_by_snapshot(&piece.vote, &piece.meta) {
            let leader = stored_vote(&piece.vote).node;
            return Err(refused(self.shared.keep_committed(leader, index)));
        }
        let mut incoming = self.wait_for_turn(&piece).await;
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

    /// Waits for the earlier pieces of the same transfer, which this one may have overtaken.
    async fn wait_for_turn(&self, piece: &SnapshotPiece) -> MutexGuard<'_, Option<Incoming>> {
        let is_behind = |i: &Incoming| i.transfer == piece.transfer && i.next < piece.offset;
        loop {
            let taken = self.piece_taken.notified();
            let incoming = self.incoming.lock().await;
            if !incoming.as_ref().is_some_and(is_behind) {
                self.piece_taken.notify_waiters();
                return incoming;
            }
            drop(incoming);
            taken.await;
        }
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

fn unreadable() -> PeerError {
    PeerError::Refused("the request cannot be decoded".to_owned())
}

fn refused(error: impl std::fmt::Display) -> PeerError {
    PeerError::Refused(error.to_string())
}
