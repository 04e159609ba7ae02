//! CheckQuorum for leaders, and when a follower last heard from its leader.
//!
//! A leader whose appends arrive while no answers come back (a one-way partition, a full receive
//! queue) would keep its followers from ever electing another one: each append resets their
//! election timeout. Raft's remedy is CheckQuorum (Ongaro, Consensus: Bridging Theory and Practice,
//! section 6.2): a leader that has not heard from a quorum for an election timeout steps down.
//! openraft does not implement it. Here such a leader stops sending appends for as long as an
//! election takes, then tries again, by turns. A healthy group loses nothing: a leader that is cut
//! off in both directions does not reach its followers anyway, and one that a quorum answers never
//! pauses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use host::Instant;

/// When the peers last answered this node as a leader, and when this node last heard from its own
/// leader.
#[derive(Debug, Default)]
pub(crate) struct CheckQuorum {
    heard: Mutex<QuorumContact>,
    /// When this node last accepted a leader's append, in nanoseconds of the host's clock; 0:
    /// never.
    leader_nanos: AtomicU64,
}

#[derive(Debug, Default)]
struct QuorumContact {
    voters: BTreeSet<u64>,
    /// The term in which this node leads, and when it sent the first append of that term.
    begun: Option<(u64, Instant)>,
    /// When each peer last answered in this term.
    answers: BTreeMap<u64, Instant>,
    /// When the last heartbeat was sent that each peer has answered.
    heartbeats: BTreeMap<u64, Instant>,
}

impl CheckQuorum {
    /// Notes that this node has accepted a leader's append.
    pub fn note_leader_contact(&self, now: Instant) {
        self.leader_nanos.store(now.as_nanos(), Ordering::Relaxed);
    }

    /// When this node last accepted a leader's append.
    pub fn leader(&self) -> Option<Instant> {
        match self.leader_nanos.load(Ordering::Relaxed) {
            0 => None,
            nanos => Some(Instant::from_nanos(nanos)),
        }
    }

    pub fn set_voters(&self, voters: &BTreeSet<u64>) {
        let mut heard = self.lock();
        if heard.voters != *voters {
            heard.voters.clone_from(voters);
        }
    }

    pub fn is_voter(&self, node: u64) -> bool {
        self.lock().voters.contains(&node)
    }

    /// Notes the answer of `peer` to an append of `term`.
    pub fn answered(&self, peer: u64, term: u64, now: Instant) {
        let mut heard = self.lock();
        if heard.begun.is_some_and(|(begun, _)| begun == term) {
            heard.answers.insert(peer, now);
        }
    }

    /// Notes that `peer` has answered a heartbeat.
    pub fn note_heartbeat(&self, peer: u64, sent: Instant) {
        self.lock().heartbeats.insert(peer, sent);
    }

    /// When the last heartbeat was sent that `peer` has answered.
    pub fn last_heartbeat(&self, peer: u64) -> Option<Instant> {
        self.lock().heartbeats.get(&peer).copied()
    }

    /// When a quorum had last answered this node as a leader.
    pub fn quorum_answered(&self, own: u64, now: Instant) -> Option<Instant> {
        self.lock().quorum_answered(own, now)
    }

    /// Whether an append of `term` may be sent now. While no quorum answers, appends are sent for
    /// one `timeout` and held back for the next, by turns.
    pub fn may_send(&self, own: u64, term: u64, now: Instant, timeout: Duration) -> bool {
        let mut heard = self.lock();
        let begun = match heard.begun {
            Some((begun, at)) if begun == term => at,
            _ => {
                heard.answers.clear();
                heard.heartbeats.clear();
                heard.begun = Some((term, now));
                now
            }
        };
        let unanswered = now.since(
            heard
                .quorum_answered(own, now)
                .map_or(begun, |at| at.max(begun)),
        );
        let turn = unanswered.as_nanos() / timeout.as_nanos().max(1);
        turn.is_multiple_of(2)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, QuorumContact> {
        // A poisoned lock does no harm: the times are only hints.
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl QuorumContact {
    /// When a quorum, including this node, had last answered: now, if this node is one by itself.
    /// `None` if none has in this term.
    fn quorum_answered(&self, own: u64, now: Instant) -> Option<Instant> {
        let others = self.voters.iter().filter(|voter| **voter != own);
        let mut answers: Vec<Instant> = others
            .filter_map(|voter| self.answers.get(voter).copied())
            .collect();
        answers.sort_unstable_by(|a, b| b.cmp(a));
        let others_needed = self.voters.len() / 2 + 1 - usize::from(self.voters.contains(&own));
        match others_needed {
            0 => Some(now),
            needed => answers.get(needed - 1).copied(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(600);

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    fn three() -> CheckQuorum {
        let check_quorum = CheckQuorum::default();
        check_quorum.set_voters(&[1, 2, 3].into());
        check_quorum
    }

    #[test]
    fn appends_pause_and_resume_while_no_quorum_answers() {
        let check_quorum = three();
        let sends = |millis| check_quorum.may_send(1, 7, at(millis), TIMEOUT);
        assert!(sends(1000), "the first append of a term");
        assert!(sends(1599));
        assert!(!sends(1600));
        assert!(!sends(2199));
        assert!(sends(2200), "another try");
        check_quorum.answered(2, 7, at(2250));
        assert!(sends(2849), "one of two peers is a quorum with this node");
        assert!(!sends(2850));
        check_quorum.answered(3, 6, at(2850));
        assert!(!sends(2851), "an answer in an older term does not count");
    }

    #[test]
    fn a_dead_minority_does_not_pause_appends() {
        let check_quorum = three();
        for millis in (0..60_000).step_by(50) {
            assert!(check_quorum.may_send(1, 7, at(millis), TIMEOUT));
            check_quorum.answered(3, 7, at(millis));
        }
    }

    #[test]
    fn the_only_voter_needs_no_answer_to_send_to_learners() {
        let check_quorum = CheckQuorum::default();
        check_quorum.set_voters(&[1].into());
        for millis in (0..6_000).step_by(50) {
            assert!(check_quorum.may_send(1, 7, at(millis), TIMEOUT), "{millis}");
        }
    }

    #[test]
    fn each_term_begins_a_new_timeout() {
        let check_quorum = three();
        assert!(check_quorum.may_send(1, 7, at(0), TIMEOUT));
        assert!(!check_quorum.may_send(1, 7, at(900), TIMEOUT));
        assert!(check_quorum.may_send(1, 8, at(900), TIMEOUT));
    }
}
