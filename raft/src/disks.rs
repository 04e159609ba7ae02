//! Tracks the known states of the other members' disks, and which disks were set back to older
//! copies.
//!
//! Raft relies on what members have acknowledged: an entry is committed because a quorum has it on
//! disk, and a term has one leader because no node votes twice in it. A disk that was set back to
//! an older copy breaks that, and its own node cannot know it. The others can, because they
//! remember what it had. Until such a member has been demoted to a learner, has caught up and was
//! promoted again, it does not vote, stand for election, count for commits or confirm reads.
//!
//! The leader notices by itself when a follower lacks what it had acknowledged in the same term.
//! Caveat: all this is kept in memory, so nothing is noticed when all nodes that knew have
//! restarted meanwhile. Then [`crate::committed`] still keeps the entries of a member from being
//! truncated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::group::GroupStatus;
use crate::wal::LogPos;

/// The term and the end of the log on a disk, now or earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DiskState {
    /// The highest term in which the node had voted or followed a leader.
    pub term: u64,
    /// The last entry of the log.
    pub last: LogPos,
}

impl DiskState {
    /// Whether a disk that holds this now has lost some of what it held before. Not if the term is
    /// later: that term's leader may have truncated entries.
    pub fn lacks(self, before: DiskState) -> bool {
        self.term < before.term || self.term == before.term && self.last < before.last
    }

    /// Whether a disk has got back what it had lost, or has what a later leader put in its place. A
    /// later term alone is not enough.
    pub fn has(self, lost: DiskState) -> bool {
        self.term >= lost.term && self.last >= lost.last
    }
}

/// A member whose disk was set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DiskRollback {
    /// The member still has a vote. It is sent nothing, because its answers would count.
    Found,
    /// The member is a learner, and catches up to this position.
    CatchesUp(LogPos),
}

/// The cause of a conflict that a follower reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Conflict {
    /// An ordinary conflict: the follower has a different entry there, or none yet.
    Plain,
    /// The answer is out of date: the follower has acknowledged the entry since.
    Late,
    /// The follower had acknowledged the entry before the request was sent: its disk was set back.
    Older,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    known: Mutex<MemberDiskStates>,
    /// Signalled when a member is found whose disk was set back.
    pub found: Notify,
}

#[derive(Debug, Default)]
struct MemberDiskStates {
    /// The most that each peer's disk is known to have held.
    held: BTreeMap<u64, DiskState>,
    /// The state that each follower has acknowledged to this node as its leader.
    acknowledged: BTreeMap<u64, DiskState>,
    older: BTreeMap<u64, DiskRollback>,
}

impl Disks {
    /// The last entry that a follower has acknowledged to this node as the leader of `term`.
    pub fn acknowledged(&self, peer: u64, term: u64) -> Option<LogPos> {
        let known = self.lock();
        let held = known.acknowledged.get(&peer);
        held.filter(|held| held.term == term).map(|held| held.last)
    }

    /// Notes that a follower has acknowledged everything up to here to this node as its leader.
    pub fn acknowledges(&self, peer: u64, now: DiskState) {
        let mut known = self.lock();
        let before = known.acknowledged.entry(peer).or_insert(now);
        *before = now.max(*before);
        drop(known);
        self.holds(peer, now);
    }

    /// Notes what a peer's disk holds, or has held.
    pub fn holds(&self, peer: u64, now: DiskState) {
        let mut known = self.lock();
        let held = known.held.entry(peer).or_insert(now);
        *held = now.max(*held);
        if let Some(DiskRollback::CatchesUp(upto)) = known.older.get(&peer)
            && *upto <= now.last
        {
            known.older.remove(&peer);
            tracing::info!(peer, "a node whose disk was set back has caught up");
        }
    }

    /// Classifies a follower's report that it lacks `entry`. `before`: the position that it had
    /// acknowledged in this term when the request was sent.
    pub fn conflict(
        &self,
        peer: u64,
        term: u64,
        entry: LogPos,
        before: Option<LogPos>,
    ) -> Conflict {
        let now = self.acknowledged(peer, term);
        let had = |pos: Option<LogPos>| pos.is_some_and(|pos| entry.index <= pos.index);
        match (had(before), had(now)) {
            (true, true) => {
                self.found(peer);
                Conflict::Older
            }
            (false, true) => Conflict::Late,
            // Never acknowledged, or forgotten in `catches_up`.
            (_, false) => Conflict::Plain,
        }
    }

    /// The known earlier state of a peer's disk, if `now` lacks part of it.
    pub fn lost(&self, peer: u64, now: DiskState) -> Option<DiskState> {
        let held = self.lock().held.get(&peer).copied();
        held.filter(|held| now.lacks(*held))
    }

    /// Notes that a peer's disk was set back.
    pub fn found(&self, peer: u64) {
        let mut known = self.lock();
        let is_new = !known.older.contains_key(&peer);
        known.older.entry(peer).or_insert(DiskRollback::Found);
        drop(known);
        if is_new {
            tracing::error!(
                peer,
                "the disk of a node was set back to an older copy: it lacks what it had acknowledged, and has no vote until it has caught up"
            );
        }
        self.found.notify_one();
    }

    /// Whether a member may be sent entries. Not one that was set back and still has a vote: its
    /// answers would count.
    pub fn may_follow(&self, peer: u64) -> bool {
        self.lock().older.get(&peer) != Some(&DiskRollback::Found)
    }

    /// Whether a member's disk was set back and has not caught up: its votes and confirmations do
    /// not count.
    pub fn is_older(&self, peer: u64) -> bool {
        self.lock().older.contains_key(&peer)
    }

    /// Members whose disks were set back and have not caught up.
    pub fn older(&self) -> BTreeSet<u64> {
        self.lock().older.keys().copied().collect()
    }

    /// Forgets nodes that are no longer members, and those that vote again because another leader
    /// has let them catch up.
    pub fn follow(&self, status: &GroupStatus) {
        let mut known = self.lock();
        let is_member = |peer: &u64| status.members.contains_key(peer);
        // A node that is added again starts over.
        known.held.retain(|peer, _| is_member(peer));
        known.acknowledged.retain(|peer, _| is_member(peer));
        known.older.retain(|peer, older| {
            let votes = status.voters.contains(peer);
            is_member(peer) && (*older == DiskRollback::Found || !votes)
        });
    }

    /// Members that were set back and have not begun to catch up.
    pub fn waiting(&self) -> Vec<u64> {
        let known = self.lock();
        let waiting = known
            .older
            .iter()
            .filter(|(_, older)| **older == DiskRollback::Found);
        waiting.map(|(peer, _)| *peer).collect()
    }

    /// Lets a learner catch up: it is sent the log again, and has caught up when it has everything
    /// up to `last`.
    pub fn catches_up(&self, peer: u64, last: LogPos) {
        let mut known = self.lock();
        known.acknowledged.remove(&peer);
        known.older.insert(peer, DiskRollback::CatchesUp(last));
    }

    fn lock(&self) -> MutexGuard<'_, MemberDiskStates> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pos(term: u64, index: u64) -> LogPos {
        LogPos { term, index }
    }

    fn held(term: u64, last: LogPos) -> DiskState {
        DiskState { term, last }
    }

    #[test]
    fn a_disk_has_lost_something_unless_a_later_leader_may_have_cut_it_off() {
        let before = held(5, pos(5, 100));
        assert!(!before.lacks(before));
        assert!(held(5, pos(5, 99)).lacks(before));
        assert!(held(4, pos(4, 200)).lacks(before), "its vote is older");
        assert!(!held(6, pos(5, 80)).lacks(before));
    }

    #[test]
    fn a_follower_that_lacks_what_it_had_acknowledged_is_sent_nothing_until_it_has_no_vote() {
        let disks = Disks::default();
        disks.acknowledges(2, held(5, pos(5, 100)));
        let before = disks.acknowledged(2, 5);
        assert_eq!(disks.conflict(2, 5, pos(5, 101), before), Conflict::Plain);
        assert_eq!(disks.conflict(2, 5, pos(5, 90), None), Conflict::Late);
        assert!(disks.may_follow(2) && disks.older().is_empty());
        assert_eq!(disks.conflict(2, 5, pos(5, 100), before), Conflict::Older);
        assert!(!disks.may_follow(2) && disks.is_older(2));
        disks.catches_up(2, pos(5, 120));
        assert!(disks.may_follow(2) && disks.is_older(2));
        // The next conflict is an ordinary one: openraft has to learn where to send from.
        assert_eq!(disks.conflict(2, 5, pos(5, 100), None), Conflict::Plain);
        disks.acknowledges(2, held(5, pos(5, 119)));
        assert!(disks.is_older(2));
        disks.acknowledges(2, held(5, pos(5, 120)));
        assert!(!disks.is_older(2));
    }
}
