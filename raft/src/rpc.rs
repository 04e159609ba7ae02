//! Encoding of Raft's requests and answers.
//!
//! A request is an [`RpcKind`] and a body; its answer is a body of the same kind. The transport
//! sees opaque bytes. A body that cannot be decoded is an error of the peer, never a panic.

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};

use crate::codec::{Reader, Writer};
use crate::disks::DiskState;
use crate::snapshot::{decode_meta, encode_meta};
use crate::types::{LogId, SnapshotMeta, Types, Vote, log_entry, log_id, log_pos, raft_entry};
use crate::wal::{EntryKind, LogEntry, LogPos};

/// Limit on the entries in one request.
const ENTRIES_MAX: usize = 65_536;
/// Limit on any byte string in a request.
pub(crate) const BYTES_MAX: usize = 64 << 20;

/// The kind of a request. The numbers are part of the wire format and never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RpcKind {
    /// Entries, or a heartbeat, from the leader.
    AppendEntries,
    /// A candidate asks for a vote.
    Vote,
    /// Pre-vote: a candidate asks whether it would get a vote.
    PreVote,
    /// The leader asks the receiver to stand for election now.
    TransferLeader,
    /// A piece of a snapshot.
    Snapshot,
    /// The leader asks for the highest term in which the receiver has voted. The body is empty.
    VotedTerm,
    /// A voter reports what its disk holds, and asks whether it held more before. Release 0.1.0
    /// does not support it.
    DiskReport,
    /// Like [`RpcKind::AppendEntries`], but the entry before these is in an earlier request, for
    /// which the receiver waits. See [`crate::Peers::accept_pipelining`].
    AppendNext,
    /// A learner tells its leader that it is in use, see `crate::learners`. The body is its id.
    InUse,
    /// The leader asks a parent to deliver an append to a learner: a `Delivery`.
    Deliver,
    /// An [`RpcKind::AppendEntries`] that a parent delivers.
    DeliveredEntries,
    /// An [`RpcKind::AppendNext`] that a parent delivers.
    DeliveredNext,
}

impl RpcKind {
    /// The kind's number on the wire.
    pub fn to_u8(self) -> u8 {
        match self {
            RpcKind::AppendEntries => 1,
            RpcKind::Vote => 2,
            RpcKind::PreVote => 3,
            RpcKind::TransferLeader => 4,
            RpcKind::Snapshot => 5,
            RpcKind::VotedTerm => 6,
            RpcKind::DiskReport => 7,
            RpcKind::AppendNext => 8,
            RpcKind::InUse => 9,
            RpcKind::Deliver => 10,
            RpcKind::DeliveredEntries => 11,
            RpcKind::DeliveredNext => 12,
        }
    }

    /// The kind with that number.
    pub fn from_u8(number: u8) -> Option<RpcKind> {
        match number {
            1 => Some(RpcKind::AppendEntries),
            2 => Some(RpcKind::Vote),
            3 => Some(RpcKind::PreVote),
            4 => Some(RpcKind::TransferLeader),
            5 => Some(RpcKind::Snapshot),
            6 => Some(RpcKind::VotedTerm),
            7 => Some(RpcKind::DiskReport),
            8 => Some(RpcKind::AppendNext),
            9 => Some(RpcKind::InUse),
            10 => Some(RpcKind::Deliver),
            11 => Some(RpcKind::DeliveredEntries),
            12 => Some(RpcKind::DeliveredNext),
            _ => None,
        }
    }
}

pub(crate) fn encode_append(rpc: AppendEntriesRequest<Types>) -> Bytes {
    let AppendEntriesRequest {
        vote,
        prev_log_id,
        entries,
        leader_commit,
    } = rpc;
    let mut w = Writer::default();
    w.vote(&vote);
    w.opt(prev_log_id.as_ref(), Writer::log_id);
    w.opt(leader_commit.as_ref(), Writer::log_id);
    w.count(entries.len());
    for entry in entries {
        let LogEntry {
            pos: LogPos { term, index },
            kind,
            payload,
        } = log_entry(entry);
        w.u64(term);
        w.u64(index);
        w.u8(match kind {
            EntryKind::Blank => 0,
            EntryKind::Normal => 1,
            EntryKind::Membership => 2,
        });
        w.bytes(&payload);
    }
    w.out.into()
}

pub(crate) fn decode_append(bytes: &Bytes) -> Option<AppendEntriesRequest<Types>> {
    let mut r = Reader::new(bytes);
    let vote = r.vote()?;
    let prev_log_id = r.opt(Reader::log_id)?;
    let leader_commit = r.opt(Reader::log_id)?;
    let mut entries = Vec::new();
    for _ in 0..r.count(ENTRIES_MAX)? {
        let pos = LogPos {
            term: r.u64()?,
            index: r.u64()?,
        };
        let kind = match r.u8()? {
            0 => EntryKind::Blank,
            1 => EntryKind::Normal,
            2 => EntryKind::Membership,
            _ => return None,
        };
        entries.push(raft_entry(LogEntry {
            pos,
            kind,
            payload: r.bytes(BYTES_MAX)?,
        })?);
    }
    r.end(AppendEntriesRequest {
        vote,
        prev_log_id,
        entries,
        leader_commit,
    })
}

/// An append for a learner, without its entries.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub learner: u64,
    /// Whether the entry before these is in an earlier request.
    pub is_next: bool,
    pub vote: Vote,
    pub prev_log_id: Option<LogId>,
    pub leader_commit: Option<LogId>,
    /// The last entry. With it, a log has all the others (Raft paper, section 5.3).
    pub last: LogPos,
}

pub(crate) fn encode_delivery(delivery: &Delivery) -> Bytes {
    let Delivery {
        learner,
        is_next,
        vote,
        prev_log_id,
        leader_commit,
        last,
    } = delivery;
    let mut w = Writer::default();
    w.u64(*learner);
    w.bool(*is_next);
    w.vote(vote);
    w.opt(prev_log_id.as_ref(), Writer::log_id);
    w.opt(leader_commit.as_ref(), Writer::log_id);
    w.log_id(&log_id(*last));
    w.out.into()
}

pub(crate) fn decode_delivery(bytes: &Bytes) -> Option<Delivery> {
    let mut r = Reader::new(bytes);
    let delivery = Delivery {
        learner: r.u64()?,
        is_next: r.bool()?,
        vote: r.vote()?,
        prev_log_id: r.opt(Reader::log_id)?,
        leader_commit: r.opt(Reader::log_id)?,
        last: log_pos(&r.log_id()?),
    };
    r.end(delivery)
}

/// A follower's answer to an append. It names no entry that the leader knows from its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendAnswer {
    Success,
    /// The follower's log ends with this entry, and not with the last one of the request.
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

pub(crate) fn encode_appended(response: &AppendAnswer) -> Bytes {
    let mut w = Writer::default();
    match response {
        AppendAnswer::Success => w.u8(0),
        AppendAnswer::PartialSuccess(matching) => {
            w.u8(1);
            w.opt(matching.as_ref(), Writer::log_id);
        }
        AppendAnswer::Conflict => w.u8(2),
        AppendAnswer::HigherVote(vote) => {
            w.u8(3);
            w.vote(vote);
        }
    }
    w.out.into()
}

pub(crate) fn decode_appended(bytes: &Bytes) -> Option<AppendAnswer> {
    let mut r = Reader::new(bytes);
    let response = match r.u8()? {
        0 => AppendAnswer::Success,
        1 => AppendAnswer::PartialSuccess(r.opt(Reader::log_id)?),
        2 => AppendAnswer::Conflict,
        3 => AppendAnswer::HigherVote(r.vote()?),
        _ => return None,
    };
    r.end(response)
}

pub(crate) fn encode_vote(rpc: &VoteRequest<Types>) -> Bytes {
    let VoteRequest {
        vote,
        last_log_id,
        leadership_transfer_from,
    } = rpc;
    let mut w = Writer::default();
    w.vote(vote);
    w.opt(last_log_id.as_ref(), Writer::log_id);
    w.bool(leadership_transfer_from.is_some());
    w.out.into()
}

pub(crate) fn decode_vote(bytes: &Bytes) -> Option<VoteRequest<Types>> {
    let mut r = Reader::new(bytes);
    let (vote, last_log_id, is_transfer) = (r.vote()?, r.opt(Reader::log_id)?, r.bool()?);
    r.end(VoteRequest {
        vote,
        last_log_id,
        // The message does not name the leader that has handed over. `election::vote` needs only the fact.
        leadership_transfer_from: is_transfer.then_some(vote),
    })
}

pub(crate) fn encode_voted(response: &VoteResponse<Types>) -> Bytes {
    let VoteResponse {
        vote,
        vote_granted,
        last_log_id,
    } = response;
    let mut w = Writer::default();
    w.vote(vote);
    w.bool(*vote_granted);
    w.opt(last_log_id.as_ref(), Writer::log_id);
    w.out.into()
}

pub(crate) fn decode_voted(bytes: &Bytes) -> Option<VoteResponse<Types>> {
    let mut r = Reader::new(bytes);
    let (vote, vote_granted, last_log_id) = (r.vote()?, r.bool()?, r.opt(Reader::log_id)?);
    r.end(VoteResponse {
        vote,
        vote_granted,
        last_log_id,
    })
}

pub(crate) fn encode_transfer(rpc: &TransferLeaderRequest<Types>) -> Bytes {
    let mut w = Writer::default();
    w.vote(rpc.from_leader());
    w.u64(*rpc.to_node_id());
    w.opt(rpc.last_log_id(), Writer::log_id);
    w.out.into()
}

pub(crate) fn decode_transfer(bytes: &Bytes) -> Option<TransferLeaderRequest<Types>> {
    let mut r = Reader::new(bytes);
    let (from, to, last_log_id) = (r.vote()?, r.u64()?, r.opt(Reader::log_id)?);
    r.end(TransferLeaderRequest::new(from, to, last_log_id))
}

pub(crate) fn encode_transferred(response: &TransferLeaderResponse<Types>) -> Bytes {
    let mut w = Writer::default();
    match response {
        Ok(()) => w.u8(0),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            w.u8(1);
            w.vote(expected);
            w.vote(actual);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            w.u8(2);
            w.opt(expected.as_ref(), Writer::log_id);
            w.opt(actual.as_ref(), Writer::log_id);
        }
    }
    w.out.into()
}

pub(crate) fn decode_transferred(bytes: &Bytes) -> Option<TransferLeaderResponse<Types>> {
    let mut r = Reader::new(bytes);
    let response = match r.u8()? {
        0 => Ok(()),
        1 => Err(TransferLeaderError::VoteChanged {
            expected: r.vote()?,
            actual: r.vote()?,
        }),
        2 => {
            let (expected, actual) = (r.opt(Reader::log_id)?, r.opt(Reader::log_id)?);
            Err(TransferLeaderError::LogNotFlushed { expected, actual })
        }
        _ => return None,
    };
    r.end(response)
}

/// A piece of a snapshot file. Pieces come in order; the first has offset 0, the last ends at
/// `file_bytes`.
#[derive(Debug)]
pub(crate) struct SnapshotPiece {
    pub vote: Vote,
    /// Random, to tell transfers apart.
    pub transfer: u64,
    pub meta: SnapshotMeta,
    pub file_bytes: u64,
    pub offset: u64,
    pub bytes: Bytes,
}

pub(crate) fn encode_piece(piece: &SnapshotPiece) -> Bytes {
    let SnapshotPiece {
        vote,
        transfer,
        meta,
        file_bytes,
        offset,
        bytes,
    } = piece;
    let mut w = Writer::default();
    w.vote(vote);
    w.u64(*transfer);
    w.bytes(&encode_meta(meta));
    w.u64(*file_bytes);
    w.u64(*offset);
    w.bytes(bytes);
    w.out.into()
}

pub(crate) fn decode_piece(bytes: &Bytes) -> Option<SnapshotPiece> {
    let mut r = Reader::new(bytes);
    let piece = SnapshotPiece {
        vote: r.vote()?,
        transfer: r.u64()?,
        meta: decode_meta(&r.bytes(BYTES_MAX)?)?,
        file_bytes: r.u64()?,
        offset: r.u64()?,
        bytes: r.bytes(BYTES_MAX)?,
    };
    r.end(piece)
}

/// The receiver's vote. It is higher than the sender's if the sender no longer leads.
pub(crate) fn encode_piece_taken(vote: &Vote) -> Bytes {
    let mut w = Writer::default();
    w.vote(vote);
    w.out.into()
}

pub(crate) fn decode_piece_taken(bytes: &Bytes) -> Option<Vote> {
    let mut r = Reader::new(bytes);
    let vote = r.vote()?;
    r.end(vote)
}

/// Encodes a term, or the id of a node.
pub(crate) fn encode_number(number: u64) -> Bytes {
    let mut w = Writer::default();
    w.u64(number);
    w.out.into()
}

pub(crate) fn decode_number(bytes: &Bytes) -> Option<u64> {
    let mut r = Reader::new(bytes);
    let number = r.u64()?;
    r.end(number)
}

/// A member's report about its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskReport {
    pub node: u64,
    /// The current state of the sender's disk: the highest term, and the last entry.
    pub now: Option<DiskState>,
    /// The last entry that would survive a crash.
    pub durable: Option<LogPos>,
    /// The disk's state before it was set back, as other members have reported it.
    pub lost: Option<DiskState>,
}

fn put_held(w: &mut Writer, held: &DiskState) {
    let DiskState { term, last } = held;
    w.u64(*term);
    w.log_id(&log_id(*last));
}

fn take_held(r: &mut Reader) -> Option<DiskState> {
    let (term, last) = (r.u64()?, log_pos(&r.log_id()?));
    Some(DiskState { term, last })
}

pub(crate) fn encode_disk_report(report: &DiskReport) -> Bytes {
    let DiskReport {
        node,
        now,
        durable,
        lost,
    } = report;
    let mut w = Writer::default();
    w.u64(*node);
    w.opt(now.as_ref(), put_held);
    w.opt(durable.as_ref(), |w, last| w.log_id(&log_id(*last)));
    w.opt(lost.as_ref(), put_held);
    w.out.into()
}

pub(crate) fn decode_disk_report(bytes: &Bytes) -> Option<DiskReport> {
    let mut r = Reader::new(bytes);
    let report = DiskReport {
        node: r.u64()?,
        now: r.opt(take_held)?,
        durable: r.opt(|r| Some(log_pos(&r.log_id()?)))?,
        lost: r.opt(take_held)?,
    };
    r.end(report)
}

/// Encodes the answer to a report: the disk's known earlier state, if part of it is lost.
pub(crate) fn encode_lost(lost: &Option<DiskState>) -> Bytes {
    let mut w = Writer::default();
    w.opt(lost.as_ref(), put_held);
    w.out.into()
}

pub(crate) fn decode_lost(bytes: &Bytes) -> Option<Option<DiskState>> {
    let mut r = Reader::new(bytes);
    let lost = r.opt(take_held)?;
    r.end(lost)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Entry, EntryPayload, Member, Membership, Payload, StoredMembership};

    fn id(term: u64, index: u64) -> crate::types::LogId {
        log_id(LogPos { term, index })
    }

    /// Decoding returns the value, and fails for every prefix of the bytes.
    fn check<T: std::fmt::Debug>(value: &T, bytes: Bytes, decode: impl Fn(&Bytes) -> Option<T>) {
        let back = decode(&bytes).expect("decodes");
        assert_eq!(format!("{back:?}"), format!("{value:?}"));
        for cut in 0..bytes.len() {
            assert!(decode(&bytes.slice(..cut)).is_none());
        }
    }

    #[test]
    fn requests_and_answers_round_trip() {
        let vote = Vote::new_committed(4, 2);
        let nodes = std::collections::BTreeMap::from([(
            1,
            Member {
                addr: "x".to_owned(),
            },
        )]);
        let membership = Membership::new(vec![[1].into()], nodes).unwrap();
        let entries = vec![
            Entry {
                log_id: id(3, 7),
                payload: EntryPayload::Blank,
            },
            Entry {
                log_id: id(4, 8),
                payload: EntryPayload::Normal(Payload(Bytes::from_static(b"abc"))),
            },
            Entry {
                log_id: id(4, 9),
                payload: EntryPayload::Membership(membership.clone()),
            },
        ];
        let append = AppendEntriesRequest {
            vote,
            prev_log_id: Some(id(3, 6)),
            entries,
            leader_commit: None,
        };
        check(&append, encode_append(append.clone()), decode_append);
        for response in [
            AppendAnswer::Success,
            AppendAnswer::PartialSuccess(Some(id(1, 2))),
            AppendAnswer::Conflict,
            AppendAnswer::HigherVote(vote),
        ] {
            check(&response, encode_appended(&response), decode_appended);
        }
        let mut request = VoteRequest::new(vote, Some(id(4, 9)));
        request.leadership_transfer_from = Some(vote);
        check(&request, encode_vote(&request), decode_vote);
        let voted = VoteResponse {
            vote,
            vote_granted: true,
            last_log_id: None,
        };
        check(&voted, encode_voted(&voted), decode_voted);
        let transfer = TransferLeaderRequest::new(vote, 3, Some(id(4, 9)));
        check(&transfer, encode_transfer(&transfer), decode_transfer);
        for response in [
            Ok(()),
            Err(TransferLeaderError::VoteChanged {
                expected: vote,
                actual: vote,
            }),
            Err(TransferLeaderError::LogNotFlushed {
                expected: Some(id(1, 1)),
                actual: None,
            }),
        ] {
            check(&response, encode_transferred(&response), decode_transferred);
        }
        let meta = SnapshotMeta {
            last_log_id: Some(id(4, 9)),
            last_membership: StoredMembership::new(Some(id(4, 9)), membership),
        };
        let bytes = Bytes::from_static(b"piece");
        let piece = SnapshotPiece {
            vote,
            transfer: 5,
            meta,
            file_bytes: 50,
            offset: 45,
            bytes,
        };
        check(&piece, encode_piece(&piece), decode_piece);
        check(&vote, encode_piece_taken(&vote), decode_piece_taken);
        check(&7, encode_number(7), decode_number);
        let last = LogPos { term: 4, index: 9 };
        let delivery = Delivery {
            learner: 6,
            is_next: true,
            vote,
            prev_log_id: Some(id(3, 6)),
            leader_commit: None,
            last,
        };
        check(&delivery, encode_delivery(&delivery), decode_delivery);
        let held = Some(DiskState { term: 5, last });
        let report = DiskReport {
            node: 3,
            now: held,
            durable: Some(last),
            lost: held,
        };
        check(&report, encode_disk_report(&report), decode_disk_report);
        check(&held, encode_lost(&held), decode_lost);
    }

    #[test]
    fn kinds_keep_their_numbers() {
        for number in 0..=255 {
            assert_eq!(
                RpcKind::from_u8(number).map_or(0, RpcKind::to_u8),
                if number <= 12 { number } else { 0 }
            );
        }
    }
}
