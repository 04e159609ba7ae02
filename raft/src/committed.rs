//! Guards entries that this node knows to be committed: no leader may replace them.
//!
//! In Raft no leader would, because every elected leader has all committed entries. It happens when
//! the disks of enough nodes are set back to older copies, by a restored backup or a virtual
//! machine's snapshot: they elect a leader that lacks later commits. openraft assumes that all
//! entries up to the committed index equal the leader's, and then truncates the log below that
//! index. So what a leader sends is compared with the local log here, before openraft sees it.
//!
//! Entries that are purged, here or at the leader, are compared by their terms ([`crate::terms`]),
//! which snapshots of ENV's group carry. Caveats: snapshots from before all nodes ran 0.2.0 carry
//! no terms, and two leaders of one term, which exist when votes were set back, cannot be told
//! apart by it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fault_injection::Bug;
use openraft::raft::AppendEntriesRequest;

use crate::machine::Shared;
use crate::terms::Terms;
use crate::types::{SnapshotMeta, Types, Vote, log_entry, log_pos, stored_vote};
use crate::wal::{GroupState, LogPos, StoredVote, Wal};
use crate::{GroupClass, GroupId};

/// The committed position goes to disk with the next batch of the log, or by itself once nothing
/// was committed for this long. Without the delay, a client that writes a few times a second would
/// cause a second sync for each write.
const QUIET: Duration = Duration::from_millis(250);
/// Polling is cheaper than being woken by every commit.
const QUIET_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Keeps ENV's committed position on disk, for the next start. A CLUSTER's group does not need it:
/// it can be replaced.
pub(crate) async fn persist_committed(shared: Arc<Shared>, wal: Arc<Wal>) {
    let group = shared.config.group;
    let mut applied = shared.applied.subscribe();
    while shared.config.class == GroupClass::Env && applied.changed().await.is_ok() {
        let mut quiet = QUIET_CHECK_INTERVAL;
        while quiet < QUIET {
            shared.host.clock.sleep(QUIET_CHECK_INTERVAL).await;
            if applied.borrow_and_update().has_changed() {
                quiet = Duration::ZERO;
            }
            quiet += QUIET_CHECK_INTERVAL;
        }
        // In a group of one there is no other leader to guard against. If the log has failed, the
        // process ends anyway.
        if !shared.alone.load(Ordering::Relaxed) && wal.write_committed(group).is_err() {
            return;
        }
    }
}

/// This node's part of a group's log, at one moment.
pub(crate) struct LocalLog<'a> {
    wal: &'a Wal,
    shared: &'a Shared,
    group: GroupId,
    state: GroupState,
    committed: Option<LogPos>,
}

impl<'a> LocalLog<'a> {
    pub fn new(wal: &'a Wal, shared: &'a Shared) -> LocalLog<'a> {
        let group = shared.config.group;
        // After a restart the snapshot may be newer than the log's committed position. `applied` is
        // read before the log's state, so that the state includes every entry that counts as
        // applied.
        let applied = *shared.applied.borrow();
        let state = wal.state(group);
        let committed = [state.committed, state.purged, applied];
        LocalLog {
            wal,
            shared,
            group,
            state,
            committed: committed.into_iter().flatten().max_by_key(|pos| pos.index),
        }
    }

    /// The first entry that is committed here and that this request would replace.
    pub fn replaced_by(&self, request: &AppendEntriesRequest<Types>) -> Option<u64> {
        if Bug::ReplacesCommittedEntries.is_active() || !self.follows(&request.vote) {
            return None;
        }
        let previous = request.prev_log_id.as_ref().map(log_pos);
        if let Some(previous) = previous
            && self.is_committed(previous.index)
            && self.differs(previous)
        {
            return Some(previous.index);
        }
        let last = self.state.last?.index;
        let known = request.entries.iter();
        let mut known = known.take_while(|entry| entry.log_id.index() <= last);
        known
            .find(|entry| {
                let pos = log_pos(&entry.log_id);
                if self.differs(pos) {
                    self.is_committed(pos.index)
                } else {
                    // Same term, different entry: two leaders shared the term, which happens when
                    // votes were set back.
                    self.has_another(entry)
                }
            })
            .map(|entry| entry.log_id.index())
    }

    /// The same for a leader's snapshot, by its last entry.
    pub fn replaced_by_snapshot(&self, vote: &Vote, meta: &SnapshotMeta) -> Option<u64> {
        let last = meta.last_log_id.as_ref().map(log_pos)?;
        let committed = self.committed?;
        let is_behind = last.index <= committed.index;
        let replaced = is_behind && self.differs(last) || !is_behind && last.term < committed.term;
        let replaced = replaced && self.follows(vote) && !Bug::ReplacesCommittedEntries.is_active();
        replaced.then_some(last.index.min(committed.index))
    }

    /// The same for a received snapshot, by the terms that it carries.
    pub fn replaced_by_history(
        &self,
        vote: &Vote,
        meta: &SnapshotMeta,
        terms: &Terms,
    ) -> Option<u64> {
        let last = meta.last_log_id.as_ref().map(log_pos)?;
        let committed = self.committed?;
        let theirs = terms.at(committed.index);
        let replaced = last.index >= committed.index
            && theirs.is_some_and(|term| term != committed.term)
            && self.follows(vote)
            && !Bug::ReplacesCommittedEntries.is_active();
        replaced.then_some(committed.index)
    }

    /// Whether openraft will follow this leader. It refuses a deposed leader, whose log may well
    /// differ.
    fn follows(&self, leader: &Vote) -> bool {
        let StoredVote { term, node, .. } = stored_vote(leader);
        self.state.vote.is_none_or(|own| {
            term > own.term || term == own.term && (node == own.node || !own.committed)
        })
    }

    fn is_committed(&self, index: u64) -> bool {
        self.committed.is_some_and(|pos| index <= pos.index)
    }

    /// Whether the log has, or had, an entry of another term at this index.
    fn differs(&self, pos: LogPos) -> bool {
        let last = self.state.last.max(self.state.purged);
        if last.is_none_or(|last| last.index < pos.index) || self.wal.has(self.group, pos) {
            return false;
        }
        // Read after the lookup above: the entry may just have been purged.
        match self.wal.state(self.group).purged {
            Some(purged) if pos.index == purged.index => pos != purged,
            Some(purged) if pos.index < purged.index => {
                let term = self.shared.terms.at(pos.index);
                term.is_some_and(|term| term != pos.term)
            }
            Some(_) | None => true,
        }
    }

    /// Whether this node has a different entry with the same index and term.
    fn has_another(&self, entry: &crate::types::Entry) -> bool {
        let index = entry.log_id.index();
        let own = self.wal.read(self.group, index..index + 1, u64::MAX);
        // If the entry cannot be read, the process ends elsewhere.
        let own = own.ok().and_then(|mut entries| entries.pop());
        let sent = log_entry(entry.clone());
        // A later leader may have replaced the local entry meanwhile.
        own.is_some_and(|own| own.pos == sent.pos && own != sent)
    }
}
