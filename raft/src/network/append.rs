//! The checks around every append, with or without entries: whether it may be sent, and what its
//! answer shows about the follower.

use openraft::error::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendError};

use super::{Appended, Client, OLDER, unreachable_because};
use crate::disks::{Conflict, DiskState};
use crate::read_index;
use crate::rpc::AppendAnswer;
use crate::types::{Types, Vote, log_id, log_pos};
use crate::wal::LogPos;

/// The facts about a request that are needed to interpret its answer.
#[derive(Clone, Copy)]
pub(super) struct SentAppend {
    pub leader: Vote,
    pub previous: Option<LogPos>,
    /// The request's last entry.
    pub last: Option<LogPos>,
    /// The position that the follower had acknowledged when the request was sent.
    pub acknowledged: Option<LogPos>,
}

impl SentAppend {
    /// An [accepted](Client::accept) answer in openraft's terms.
    pub fn result(self, answer: AppendAnswer) -> Appended {
        match (answer, self.previous.map(log_id)) {
            (AppendAnswer::Success, previous) => Ok(Ok(self.last.map(log_id).or(previous))),
            // The next request would wait for the missing entries.
            (AppendAnswer::PartialSuccess(_), _) => {
                Err(unreachable_because("it has taken only some of the entries"))
            }
            (AppendAnswer::Conflict, Some(log_id)) => {
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            (AppendAnswer::Conflict, None) => {
                Err(unreachable_because("it reports a conflict with no entry"))
            }
            (AppendAnswer::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote))),
        }
    }
}

impl Client {
    /// To be called right before a request is sent.
    pub(super) fn admit(
        &self,
        request: &AppendEntriesRequest<Types>,
    ) -> Result<SentAppend, RPCError<Types>> {
        let term = request.vote.leader_id.term;
        self.may_append(term)?;
        read_index::note_commit_sent(&self.shared, request.leader_commit.as_ref());
        Ok(SentAppend {
            leader: request.vote,
            previous: request.prev_log_id.as_ref().map(log_pos),
            last: request.entries.last().map(|entry| log_pos(&entry.log_id)),
            acknowledged: self.shared.disks.acknowledged(self.target, term),
        })
    }

    /// Errors: [`crate::check_quorum`] or [`crate::disks`] forbids appends to the target now.
    pub(super) fn may_append(&self, term: u64) -> Result<(), RPCError<Types>> {
        let shared = &*self.shared;
        let (now, timeout) = (shared.host.clock.now(), shared.timeouts.check_quorum());
        if !shared
            .check_quorum
            .may_send(shared.config.node, term, now, timeout)
        {
            return Err(unreachable_because(
                "CheckQuorum: no quorum answers this node, so it pauses",
            ));
        }
        if !shared.disks.may_follow(self.target) {
            return Err(unreachable_because(OLDER));
        }
        Ok(())
    }

    /// Records the target's answer, and returns the one that openraft may see.
    pub(super) fn accept(
        &mut self,
        sent: SentAppend,
        answer: AppendAnswer,
    ) -> Result<AppendAnswer, RPCError<Types>> {
        let term = sent.leader.leader_id.term;
        self.note_contact(term);
        let answer = self.learn(sent.leader, sent.last.map(|last| last.index), answer);
        match (&answer, sent.previous, sent.last.or(sent.previous)) {
            (AppendAnswer::Success, _, Some(last)) => self.acknowledged(sent.leader, last),
            (AppendAnswer::Conflict, Some(previous), _) => {
                self.check_conflict(term, previous, sent.acknowledged)?;
            }
            // After disks were set back, the target may return the later term that this node has
            // made up for it (`Server::next_term`). openraft would not step down for its own vote.
            (AppendAnswer::HigherVote(vote), _, _)
                if vote.leader_id.voted_for == self.shared.config.node =>
            {
                let vote = Vote::new(vote.leader_id.term, self.target);
                return Ok(AppendAnswer::HigherVote(vote));
            }
            _ => {}
        }
        Ok(answer)
    }

    pub(super) fn note_contact(&self, term: u64) {
        let now = self.shared.host.clock.now();
        self.shared.check_quorum.answered(self.target, term, now);
    }

    /// Whether the target has told this leader before that it has the request's entries, so that
    /// they need not be sent.
    pub(super) fn is_known(&self, request: &SentAppend) -> bool {
        let (Some((leader, known)), Some(last)) = (self.has, request.last) else {
            return false;
        };
        // The target's disk may have been set back since.
        let still_has = request
            .acknowledged
            .is_some_and(|has| last.index <= has.index);
        leader == request.leader && last.index <= known.index && still_has
    }

    /// A follower that has more entries than it was sent names its last one. If this node has that
    /// entry too, both logs are equal up to there (log matching, Raft paper, section 5.3).
    ///
    /// A new openraft leader needs a dozen steps to find the last entry that it shares with a
    /// follower, and nothing is committed meanwhile. With this, only the first step costs a round
    /// trip.
    fn learn(&mut self, leader: Vote, sent: Option<u64>, answer: AppendAnswer) -> AppendAnswer {
        let AppendAnswer::PartialSuccess(Some(last)) = &answer else {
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
        AppendAnswer::Success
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
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::machine::Shared;
    use crate::network::Network;
    use crate::peers::NoPeers;
    use crate::types::{Entry, EntryPayload};
    use crate::wal::{Wal, WalConfig};
    use crate::{ENV_GROUP, FatalHook, GroupClass, GroupConfig, Member};
    use host::Host;
    use host::sim::SimDisk;
    use openraft::network::RaftNetworkFactory;

    /// The client of node 1 for node 2.
    async fn client() -> Client {
        let host = Host {
            disk: Arc::new(SimDisk::new(1)),
            ..Host::real()
        };
        let fatal: FatalHook = Arc::new(|error| panic!("{error}"));
        let wal = Wal::open(&host, WalConfig::new("/wal"), fatal.clone()).unwrap();
        let config = GroupConfig::new(ENV_GROUP, 1, GroupClass::Env, "/snapshots");
        let shared = Arc::new(Shared::new(config, host, Arc::default(), fatal).unwrap());
        shared.check_quorum.set_voters(&[1].into());
        let mut network = Network {
            shared,
            wal,
            peers: Arc::new(NoPeers),
        };
        network.new_client(2, &Member::default()).await
    }

    #[tokio::test]
    async fn a_later_vote_for_the_leader_itself_deposes_it() {
        let sent = SentAppend {
            leader: Vote::new_committed(2, 1),
            previous: None,
            last: None,
            acknowledged: None,
        };
        let higher = |node| AppendAnswer::HigherVote(Vote::new(3, node));
        let mut client = client().await;
        assert_eq!(client.accept(sent, higher(1)).unwrap(), higher(2));
        assert_eq!(client.accept(sent, higher(3)).unwrap(), higher(3));
    }

    #[tokio::test]
    async fn only_entries_that_a_follower_has_acknowledged_are_left_out() {
        let mut client = client().await;
        let (vote, last) = (Vote::new_committed(4, 1), LogPos { term: 4, index: 9 });
        client.has = Some((vote, last));
        client.acknowledged(vote, last);
        let is_known = |index| {
            let request = AppendEntriesRequest {
                vote,
                prev_log_id: None,
                leader_commit: None,
                entries: vec![Entry {
                    log_id: log_id(LogPos { term: 4, index }),
                    payload: EntryPayload::Blank,
                }],
            };
            client.is_known(&client.admit(&request).unwrap())
        };
        assert!(is_known(9));
        assert!(!is_known(10), "nobody has said so");
        // A disk that was set back may lack the entries that it was known to have.
        client.shared.disks.catches_up(2, last);
        assert!(!is_known(9));
        client.acknowledged(vote, last);
        assert!(is_known(9));
    }
}
