//! Read positions: how a leader confirms for its readers that it still leads.
//!
//! A reader may be given position p if everything that anybody could have seen before the reader
//! asked is at or below p. The leader has to find out two things for this, both *after* the reader
//! asked (hazards H1 and H2 in docs/internals/hazards.md):
//! - **No later term had a leader by then.** Each voter reports the highest term in which it has
//!   voted. If a quorum, including this node, has not voted in a later term, then no later leader
//!   was elected before the first of them was asked. Whatever a later leader commits comes after
//!   the reader's question.
//! - **Which entries others may know to be committed.** A leader first commits an entry of its own
//!   term, and with it all earlier ones. From then on others learn that an entry is committed only
//!   when this node tells a follower or applies the entry. [`ReadIndex::note_committed`] notes the
//!   position before either happens.
//!
//! This is ReadIndex (Ongaro, Consensus: Bridging Theory and Practice, section 6.4) with a request
//! that asks only for the term. openraft sends heartbeats instead, which at each node pass through
//! the core task that also drives the log. Its version must not be used beside pipelined
//! appends: it takes the answer to one request for that to a later one with the same last entry.
//!
//! A voter that asks for a read position sends its own voted term along, see [`VoterConfirmation`].
//! That counts as its answer, because it was taken after its readers asked. In a group of three,
//! this voter and the leader are a quorum. In a larger group, the member may ask the other voters
//! itself while it asks the leader for a [`Claim`]. The order of the answers does not matter.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use fault_injection::Bug;
use futures::future::Either;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Raft, ServerState};

use crate::machine::{Machine, Shared};
use crate::peers::{Peers, RpcKind};
use crate::rpc;
use crate::types::{Member, StoredMembership, Types, log_pos};
use crate::wal::LogPos;

/// How long the voters that are asked first may take before all others are asked too.
const HEDGE: Duration = Duration::from_millis(2);
/// One in this many rounds asks all voters, to find the quickest one.
const ALL_EVERY: u64 = 64;

/// This node's voted term, committed position and membership, noted before others can learn of
/// them.
#[derive(Debug, Default)]
pub(crate) struct ReadIndex {
    /// The highest term in which this node has voted or followed a leader, or is about to.
    term: AtomicU64,
    /// The last entry that others may know from this node to be committed.
    committed: Mutex<Option<LogPos>>,
    /// Index of the last membership entry in the log, 0 if not known.
    membership: AtomicU64,
    /// The peer that answered first in the last round.
    quickest: AtomicU64,
    rounds: AtomicU64,
}

impl ReadIndex {
    /// Notes a vote. To be called before any other node can learn of it.
    pub fn votes(&self, term: u64) {
        self.term.fetch_max(term, Ordering::SeqCst);
    }

    /// The highest term in which this node has voted or followed a leader.
    pub fn term(&self) -> u64 {
        self.term.load(Ordering::SeqCst)
    }

    /// Notes that an entry is committed. To be called before anybody can learn of it, also from
    /// this node's state machine.
    pub fn note_committed(&self, pos: LogPos) {
        let mut committed = self.lock();
        if committed.is_none_or(|known| known.index < pos.index) {
            *committed = Some(pos);
        }
    }

    /// Notes a membership entry. To be called before it leaves this node.
    pub fn membership(&self, index: u64) {
        self.membership.fetch_max(index, Ordering::SeqCst);
    }

    /// Notes that the log was truncated after `last`.
    pub fn truncated(&self, last: u64) {
        if self.membership.load(Ordering::SeqCst) > last {
            self.membership.store(0, Ordering::SeqCst);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<LogPos>> {
        self.committed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// A voter's own confirmation of the leader, sent along when the voter asks for a read position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterConfirmation {
    pub node: u64,
    /// The voter's [`crate::RaftGroup::voted_term`], taken after the last of its readers had
    /// arrived.
    pub term: u64,
}

/// A leader's read position before any voter has confirmed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub term: u64,
    pub index: u64,
    /// While the voters change, both the old and the new ones.
    pub voters: Vec<BTreeSet<u64>>,
    /// Voters that may have forgotten a vote.
    pub older_disks: BTreeSet<u64>,
}

impl Claim {
    /// Whether the leader and these voters, with the terms that they have voted in, confirm the claim.
    pub fn is_confirmed(&self, leader: u64, answers: &[VoterConfirmation]) -> bool {
        let agrees = |answer: &&VoterConfirmation| {
            answer.term == self.term && !self.older_disks.contains(&answer.node)
        };
        let agreed = answers.iter().filter(agrees).map(|answer| answer.node);
        let agreed = BTreeSet::from_iter(agreed.chain([leader]));
        self.voters
            .iter()
            .all(|voters| is_majority(voters, &agreed))
    }
}

/// This node's leadership, as found after the reader asked.
struct Lead {
    term: u64,
    /// Others may know entries up to here to be committed, and none above.
    pos: LogPos,
    membership: Arc<StoredMembership>,
}

impl Lead {
    /// Whether `agreed` is a quorum of the voters. While the voters change: of both the old and the
    /// new ones.
    fn is_quorum(&self, agreed: &BTreeSet<u64>) -> bool {
        let configs = self.membership.membership().get_joint_config();
        configs.iter().all(|voters| is_majority(voters, agreed))
    }
}

fn is_majority(voters: &BTreeSet<u64>, agreed: &BTreeSet<u64>) -> bool {
    voters.intersection(agreed).count() > voters.len() / 2
}

/// Why a reader has got no position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unconfirmed {
    /// This node does not lead, or has yet to commit an entry of its term.
    NotLeading,
    NoQuorum,
}

/// Confirms with a quorum that this node still leads.
pub(crate) struct Confirmer {
    pub shared: Arc<Shared>,
    pub raft: Raft<Types, Machine>,
    pub peers: Arc<dyn Peers>,
}

impl Confirmer {
    /// The read position, if this node leads and a quorum confirms it.
    pub async fn confirm(&self, witness: Option<VoterConfirmation>) -> Result<LogPos, Unconfirmed> {
        let lead = self.lead().ok_or(Unconfirmed::NotLeading)?;
        let mut agreed = BTreeSet::from([self.shared.config.node]);
        if let Some(VoterConfirmation { node, term }) = witness
            && !self.shared.disks.is_older(node)
            && (term == lead.term || Bug::VoterConfirmsAnyTerm.is_active())
        {
            agreed.insert(node);
        }
        let confirmed = lead.is_quorum(&agreed) || self.round(&lead, agreed).await;
        confirmed.then_some(lead.pos).ok_or(Unconfirmed::NoQuorum)
    }

    /// The read position, if this node leads and is a quorum by itself.
    pub fn confirm_alone(&self) -> Option<LogPos> {
        let (lead, own) = (self.lead()?, self.shared.config.node);
        let mut configs = lead.membership.membership().get_joint_config().iter();
        configs
            .all(|voters| voters.iter().eq([&own]))
            .then_some(lead.pos)
    }

    pub fn claim(&self) -> Option<Claim> {
        let lead = self.lead()?;
        let membership = lead.membership.membership();
        let is_older = |node: &u64| self.shared.disks.is_older(*node);
        Some(Claim {
            term: lead.term,
            index: lead.pos.index,
            voters: membership.get_joint_config().clone(),
            older_disks: membership.voter_ids().filter(is_older).collect(),
        })
    }

    /// Asks the voters besides this node and `leader` for their voted terms.
    pub fn ask_voters(&self, leader: u64) -> impl Stream<Item = VoterConfirmation> + Unpin {
        let stored = Arc::clone(
            &self
                .raft
                .server_metrics()
                .borrow_watched()
                .membership_config,
        );
        let (membership, own) = (stored.membership(), self.shared.config.node);
        let others = membership
            .voter_ids()
            .filter(|node| ![own, leader].contains(node));
        let asked =
            others.filter_map(|node| Some(self.ask(node, membership.get_node(&node)?.clone())));
        FuturesUnordered::from_iter(asked).filter_map(|(node, term)| {
            std::future::ready(term.map(|term| VoterConfirmation { node, term }))
        })
    }

    /// This node's leadership, if readers can rely on it.
    fn lead(&self) -> Option<Lead> {
        let readers = &self.shared.read_index;
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let (own, vote) = (self.shared.config.node, metrics.vote.leader_id());
        // openraft's metrics may lag. They are current if their term and membership are those noted
        // here in advance.
        let leads = metrics.state == ServerState::Leader
            && vote.voted_for == own
            && vote.term == readers.term();
        let membership = Arc::clone(&metrics.membership_config);
        let known = membership.log_id().as_ref().map_or(0, |id| id.index());
        if !leads || known < readers.membership.load(Ordering::SeqCst) {
            return None;
        }
        // A position of an earlier term does not tell how far that term's leader had committed.
        let pos = (*readers.lock()).filter(|pos| pos.term == vote.term)?;
        Some(Lead {
            term: vote.term,
            pos,
            membership,
        })
    }

    /// Asks voters for their voted term, until those that confirm this leader's term are a quorum,
    /// `agreed` included.
    async fn round(&self, lead: &Lead, mut agreed: BTreeSet<u64>) -> bool {
        let mut others = self.others(lead, &agreed);
        let mut ask_now = self.needed(lead, &agreed, others.len());
        let mut asked = FuturesUnordered::new();
        let mut hedge = pin!(self.shared.host.clock.sleep(HEDGE));
        loop {
            let chosen = others.drain(..std::mem::take(&mut ask_now));
            asked.extend(chosen.map(|(node, member)| self.ask(node, member)));
            let answer = if others.is_empty() {
                asked.next().await
            } else {
                match futures::future::select(asked.next(), hedge.as_mut()).await {
                    Either::Left((answer, _)) => answer,
                    Either::Right(((), _)) => {
                        ask_now = others.len();
                        continue;
                    }
                }
            };
            match answer {
                Some((node, Some(term))) if term == lead.term => {
                    let quickest = &self.shared.read_index.quickest;
                    quickest.store(node, Ordering::Relaxed);
                    agreed.insert(node);
                    if lead.is_quorum(&agreed) {
                        return true;
                    }
                }
                // Another term, or no answer.
                Some((_, Some(_) | None)) => ask_now = others.len(),
                None => return false,
            }
        }
    }

    /// Voters that have not confirmed yet, the quickest first.
    fn others(&self, lead: &Lead, agreed: &BTreeSet<u64>) -> Vec<(u64, Member)> {
        let membership = lead.membership.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let quickest = self.shared.read_index.quickest.load(Ordering::Relaxed);
        let member = |node: &u64| Some((*node, membership.get_node(node)?.clone()));
        let disks = &self.shared.disks;
        let others = voters.difference(agreed);
        // A node whose disk was set back may have forgotten a vote.
        let others = others.filter(|node| !disks.is_older(**node));
        let mut others: Vec<_> = others.filter_map(member).collect();
        others.sort_by_key(|(node, _)| *node != quickest);
        others
    }

    /// How many of the `others` to ask first: as many as a quorum needs, but now and then, and
    /// while the voters change, all.
    fn needed(&self, lead: &Lead, agreed: &BTreeSet<u64>, others: usize) -> usize {
        let round = self
            .shared
            .read_index
            .rounds
            .fetch_add(1, Ordering::Relaxed);
        match &lead.membership.membership().get_joint_config()[..] {
            [voters] if !round.is_multiple_of(ALL_EVERY) => {
                let have = voters.intersection(agreed).count();
                (voters.len() / 2 + 1).saturating_sub(have).min(others)
            }
            _ => others,
        }
    }

    /// The highest term in which a voter has voted, if it answers in time.
    async fn ask(&self, node: u64, member: Member) -> (u64, Option<u64>) {
        let timeout = self.shared.timeouts.quorum_contact();
        let group = self.shared.config.group;
        let kind = RpcKind::VotedTerm;
        let call = self
            .peers
            .call(node, &member, group, kind, Bytes::new(), timeout);
        let answer = call.await.ok();
        (node, answer.and_then(|body| rpc::decode_number(&body)))
    }
}

/// Notes the committed position that is about to be sent to a follower.
pub(crate) fn note_commit_sent(shared: &Shared, committed: Option<&crate::types::LogId>) {
    if let Some(id) = committed {
        shared.read_index.note_committed(log_pos(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(nodes: &[u64]) -> BTreeSet<u64> {
        nodes.iter().copied().collect()
    }

    #[test]
    fn only_voters_count_for_a_majority() {
        assert!(is_majority(&set(&[1]), &set(&[1])));
        assert!(!is_majority(&set(&[1, 2]), &set(&[1])));
        assert!(is_majority(&set(&[1, 2, 3]), &set(&[1, 3])));
        assert!(!is_majority(&set(&[1, 2, 3]), &set(&[1, 4, 5])));
        assert!(!is_majority(&set(&[1, 2, 3, 4]), &set(&[1, 2])));
    }

    #[test]
    fn a_claim_needs_its_term_from_both_halves_of_a_joint_configuration() {
        let claim = Claim {
            term: 7,
            index: 20,
            voters: vec![set(&[1, 2, 3]), set(&[1, 4, 5, 6, 7])],
            older_disks: set(&[7]),
        };
        let confirms = |answers: &[(u64, u64)]| {
            let answers = answers
                .iter()
                .map(|&(node, term)| VoterConfirmation { node, term });
            claim.is_confirmed(1, &Vec::from_iter(answers))
        };
        assert!(confirms(&[(2, 7), (4, 7), (5, 7)]));
        assert!(!confirms(&[(2, 7), (3, 7), (4, 7)]));
        assert!(!confirms(&[(4, 7), (5, 7), (6, 7)]));
        for doubtful in [(5, 6), (5, 8), (7, 7), (4, 7), (9, 7)] {
            assert!(!confirms(&[(2, 7), (4, 7), doubtful]), "{doubtful:?}");
        }
    }

    #[test]
    fn committed_position_and_voted_term_never_go_back() {
        let readers = ReadIndex::default();
        let pos = |term, index| LogPos { term, index };
        readers.note_committed(pos(1, 5));
        readers.note_committed(pos(1, 4));
        assert_eq!(*readers.lock(), Some(pos(1, 5)));
        readers.votes(7);
        readers.votes(6);
        assert_eq!(readers.term(), 7);
    }

    #[test]
    fn a_truncated_membership_does_not_hold_up_readers() {
        let readers = ReadIndex::default();
        readers.membership(9);
        readers.truncated(9);
        assert_eq!(readers.membership.load(Ordering::SeqCst), 9);
        readers.truncated(8);
        assert_eq!(readers.membership.load(Ordering::SeqCst), 0);
    }
}
