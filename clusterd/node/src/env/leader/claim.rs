//! Confirms the leader from the gateway, where the leader would have to ask further voters.
//!
//! With five voters, or on a node without a vote, the leader and the gateway are no quorum. The leader's
//! own requests to the voters would follow the gateway's, which doubles the wait. So on a slow network the
//! gateway asks the voters while it asks the leader, which answers at once with an unconfirmed claim.

use crate::env::Env;
use fault_injection::Bug;
use futures::StreamExt;
use protocol::LeadClaim;
use raft::{Claim, VoterConfirmation};
use repr::{Feature, NodeId};
use std::pin::pin;

impl Env {
    /// This node's claim to lead, for another gateway.
    pub fn claim_lead(&self) -> Option<LeadClaim> {
        let Claim {
            term,
            index,
            voters,
            older_disks,
        } = self.group.claim()?;
        Some(LeadClaim {
            term,
            index,
            voters,
            older_disks,
        })
    }

    /// The answer that comes with the leader's claim, if a quorum confirms that. `None`: the caller has
    /// to let the leader confirm itself.
    pub(super) async fn with_claim<T>(
        &self,
        leader: NodeId,
        ask_leader: impl Future<Output = Option<(LeadClaim, T)>>,
    ) -> Option<T> {
        let round_trip = self
            .long_round_trip()
            .filter(|_| self.needs_other_voters())?;
        let own = VoterConfirmation {
            node: self.node().0,
            term: self.group.voted_term(),
        };
        let (mut answers, mut voters) = (vec![own], self.group.ask_voters(leader.0).fuse());
        let mut ask_leader = pin!(ask_leader);
        let (
            LeadClaim {
                term,
                index,
                voters: configs,
                older_disks,
            },
            answer,
        ) = loop {
            tokio::select! {
                biased;
                Some(answer) = voters.next() => answers.push(answer),
                claimed = &mut ask_leader => break claimed?,
            }
        };
        let claim = Claim {
            term,
            index,
            voters: configs,
            older_disks,
        };
        // The leader may be closer to the voters than this node is.
        let mut late = pin!(self.host.clock.sleep(round_trip));
        while !claim.is_confirmed(leader.0, &answers) && !Bug::ClaimNeedsNoQuorum.is_active() {
            tokio::select! {
                biased;
                answer = voters.next() => answers.push(answer?),
                () = &mut late => return None,
            }
        }
        Some(answer)
    }

    fn needs_other_voters(&self) -> bool {
        let status = self.group.status();
        let (count, votes) = {
            let voters = &status.borrow().voters;
            (voters.len(), voters.contains(&self.node().0))
        };
        count / 2 > usize::from(votes) && self.has_feature(Feature::LeadClaims)
    }
}
