//! Recovery from the loss of a majority: one surviving member becomes the only member.
//!
//! Entries that others acknowledged and this member never received are lost. Entries that it
//! received become committed, also those that no quorum had. The caller has to make sure that the
//! other members never come back, and that only one member is recovered this way.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use host::Host;

use crate::snapshot::SnapshotDir;
use crate::types::{Member, Membership, log_pos, raft_entry};
use crate::wal::{EntryKind, LogEntry, LogPos, StoredVote, Wal};
use crate::{Committed, GroupId, StateMachine, codec};

/// How much of the log [`replay`] reads at a time.
const REPLAY_BYTES: u64 = 1 << 20;

/// The term and log positions of a stopped member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurvivingLog {
    /// The highest term it has seen.
    pub term: u64,
    /// The member's last entry. Of several surviving members, the one whose last entry has the
    /// highest term, then index, has the most complete log.
    pub last: Option<LogPos>,
    /// The last entry that it knew to be committed. Later ones may have been committed, too.
    pub committed: Option<LogPos>,
    /// The voters of the last membership in its log; empty if only its snapshot has one.
    pub voters: BTreeSet<u64>,
}

/// Reads what a stopped member has of its group.
///
/// # Errors
/// If the log cannot be read.
pub fn remains(wal: &Wal, group: GroupId) -> io::Result<SurvivingLog> {
    let state = wal.state(group);
    let first = state.purged.map_or(state.start, |purged| purged.index + 1);
    let end = state.last.map_or(first, |last| last.index + 1);
    let mut voters = BTreeSet::new();
    for entry in wal.read(group, first..end.max(first), u64::MAX)? {
        if entry.kind == EntryKind::Membership
            && let Some(membership) = codec::decode_membership(&entry.payload)
        {
            voters = membership.voter_ids().collect();
        }
    }
    Ok(SurvivingLog {
        term: state.vote.map_or(0, |vote| vote.term),
        last: state.last,
        committed: state.committed,
        voters,
    })
}

/// Brings an empty state machine to the state that a stopped member has after a recovery: its
/// snapshot and all of its log, committed or not.
///
/// # Errors
/// If the snapshot or the log cannot be read.
pub fn replay(
    host: &Host,
    wal: &Wal,
    group: GroupId,
    snapshots: &Path,
    machine: &mut impl StateMachine,
) -> io::Result<()> {
    let state = wal.state(group);
    let mut next = state.purged.map_or(state.start, |purged| purged.index + 1);
    let newest = SnapshotDir::open(host.disk.clone(), snapshots).and_then(|dir| dir.newest());
    if let Some(snapshot) = newest.map_err(io::Error::other)? {
        snapshot
            .restore(|data| machine.restore(data))
            .map_err(io::Error::other)?;
        next = snapshot
            .meta
            .last_log_id
            .as_ref()
            .map_or(next, |last| log_pos(last).index + 1);
    } else if state.purged.is_some() {
        return Err(io::Error::other("the snapshot is missing"));
    }
    let end = state.last.map_or(next, |last| last.index + 1);
    while next < end {
        let entries = wal.read(group, next..end, REPLAY_BYTES)?;
        if entries.first().is_none_or(|first| first.pos.index != next) {
            return Err(io::Error::other(format!("the log lacks entry {next}")));
        }
        next += entries.len() as u64;
        let commands = entries
            .into_iter()
            .filter(|entry| entry.kind == EntryKind::Normal);
        let run: Vec<_> = commands
            .map(|LogEntry { pos, payload, .. }| Committed { pos, payload })
            .collect();
        machine.apply(&run);
    }
    Ok(())
}

/// Makes `node` the only member of the group, by appending a membership entry. The group must not
/// be running; it elects itself at its next start. Returns the position of the new entry.
///
/// # Errors
/// If this node has no log of the group, or the log cannot be written.
pub async fn force_single_voter(
    wal: &Wal,
    group: GroupId,
    node: u64,
    member: Member,
) -> io::Result<LogPos> {
    let state = wal.state(group);
    let (Some(last), Some(vote)) = (state.last, state.vote) else {
        return Err(io::Error::new(
            io::ErrorKind::NotFound,
            "this node has no log of the group",
        ));
    };
    let alone = Membership::new(
        vec![BTreeSet::from([node])],
        BTreeMap::from([(node, member)]),
    )
    .map_err(io::Error::other)?;
    let pos = LogPos {
        term: vote.term.max(last.term) + 1,
        index: last.index + 1,
    };
    let entry = LogEntry {
        pos,
        kind: EntryKind::Membership,
        payload: codec::encode_membership(&alone),
    };
    debug_assert!(raft_entry(entry.clone()).is_some());
    // The vote first: an entry whose term has no vote would look like damage.
    let vote = StoredVote {
        term: pos.term,
        node,
        committed: false,
    };
    durable(|done| wal.vote(group, vote, done)).await?;
    durable(|done| wal.append(group, vec![entry], done)).await?;
    Ok(pos)
}

type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Writes to the log and waits until the write is durable.
pub(crate) async fn durable(write: impl FnOnce(Done) -> io::Result<()>) -> io::Result<()> {
    let (done, durable) = tokio::sync::oneshot::channel();
    write(Box::new(move |result| drop(done.send(result))))?;
    durable
        .await
        .map_err(|_| io::Error::other("the log's writer has stopped"))?
}
