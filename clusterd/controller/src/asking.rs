//! Sends one read to the replicas: which to ask next, and which answer counts.
//!
//! One replica is asked first, and the others if it refuses or is slow, including those that have
//! become reachable meanwhile. Rows and definite errors are the same on every replica, so the first
//! of them is the answer. A refusal only says that this replica cannot answer; it counts when all
//! replicas have refused. The caller carries the messages, and reports answers and slowness.

use std::collections::VecDeque;

use fault_injection::Bug;
use protocol::compute::{PeekResponse, Refusal};
use repr::ReplicaId;

use crate::Route;

/// The caller's next action.
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    /// Also ask these replicas.
    Ask(Vec<Route>),
    /// Wait for the replicas that were asked.
    Wait,
    /// Return this answer.
    Answer(PeekResponse),
}

/// A read that has not been answered yet.
#[derive(Debug)]
pub struct PeekAttempt {
    /// Replicas not asked yet, in order of preference.
    routes: VecDeque<Route>,
    asked: Vec<ReplicaId>,
    unanswered: usize,
    /// The most informative refusal so far.
    refusal: Refusal,
}

/// How much a refusal says about the collection. Refusals of rank 1 or less only say that this
/// replica could not be asked. `HoldLost` comes first: a replica compacts a time only when all
/// replicas may.
fn refusal_rank(refusal: Refusal) -> u8 {
    match refusal {
        Refusal::HoldLost => 4,
        Refusal::Busy => 3,
        Refusal::UnknownId => 2,
        Refusal::StaleEpoch | Refusal::NotLeader | Refusal::Cancelled => 1,
        Refusal::Stopping => 0,
    }
}

impl PeekAttempt {
    /// A read that each of these replicas may answer, in order of preference.
    pub fn new(routes: Vec<Route>) -> PeekAttempt {
        PeekAttempt {
            routes: routes.into(),
            asked: vec![],
            unanswered: 0,
            refusal: Refusal::Stopping,
        }
    }

    /// Returns the first replica to ask.
    pub fn begin(&mut self) -> Next {
        self.ask(1)
    }

    /// Called when the answer is slow, with all routes known now: a newly elected leader starts
    /// with the first replica that it is connected to, which may be behind.
    pub fn slow(&mut self, routes: Vec<Route>) -> Next {
        self.routes = routes.into();
        self.routes
            .retain(|route| !self.asked.contains(&route.replica));
        self.ask(self.routes.len())
    }

    /// Processes the answer of one replica.
    pub fn answered(&mut self, by: ReplicaId, answer: PeekResponse) -> Next {
        self.unanswered = self.unanswered.saturating_sub(1);
        if let PeekResponse::Refused(refusal) = &answer
            && refusal_rank(*refusal) <= 1
        {
            // This replica may be asked again soon.
            self.asked.retain(|replica| *replica != by);
        }
        match answer {
            PeekResponse::Rows(_) | PeekResponse::Error(_) => Next::Answer(answer),
            PeekResponse::Refused(_) if Bug::FirstRefusalWins.is_active() => Next::Answer(answer),
            PeekResponse::Refused(refusal) => {
                if refusal_rank(refusal) > refusal_rank(self.refusal) {
                    self.refusal = refusal;
                }
                self.ask(self.routes.len())
            }
        }
    }

    fn ask(&mut self, count: usize) -> Next {
        let count = count.min(self.routes.len());
        let routes: Vec<Route> = self.routes.drain(..count).collect();
        self.asked.extend(routes.iter().map(|route| route.replica));
        self.unanswered += routes.len();
        match (routes.is_empty(), self.unanswered) {
            (false, _) => Next::Ask(routes),
            (true, 0) => Next::Answer(PeekResponse::Refused(self.refusal)),
            (true, _) => Next::Wait,
        }
    }

    /// Number of replicas that were asked and have not answered.
    pub fn unanswered(&self) -> usize {
        self.unanswered
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::Epoch;

    #[test]
    fn the_most_informative_refusal_is_returned() {
        let route = |replica| Route {
            replica: ReplicaId(replica),
            epoch: Epoch::default(),
            after: 1,
        };
        let told = |refusals: [Refusal; 3]| {
            let mut asking = PeekAttempt::new(vec![route(1)]);
            asking.begin();
            let found = asking.slow((1..=3).map(route).collect());
            assert_eq!(found, Next::Ask(vec![route(2), route(3)]));
            let refused = |refusal| PeekResponse::Refused(refusal);
            let answers = refusals.map(|refusal| asking.answered(ReplicaId(9), refused(refusal)));
            match answers {
                [
                    Next::Wait,
                    Next::Wait,
                    Next::Answer(PeekResponse::Refused(refusal)),
                ] => refusal,
                other => panic!("{other:?}"),
            }
        };
        let (lost, unknown, stopping) = (Refusal::HoldLost, Refusal::UnknownId, Refusal::Stopping);
        assert_eq!(told([lost, stopping, unknown]), lost);
        assert_eq!(told([unknown, stopping, stopping]), unknown);
        assert_eq!(told([Refusal::Busy, unknown, stopping]), Refusal::Busy);
        assert_eq!(told([stopping, stopping, stopping]), stopping);
    }

    #[test]
    fn unreachable_replicas_are_asked_again() {
        let route = |replica| Route {
            replica: ReplicaId(replica),
            epoch: Epoch::default(),
            after: 1,
        };
        let both = || vec![route(1), route(2)];
        let mut asking = PeekAttempt::new(both());
        assert_eq!(asking.begin(), Next::Ask(vec![route(1)]));
        assert_eq!(asking.slow(both()), Next::Ask(vec![route(2)]));
        let lost = PeekResponse::Refused(Refusal::Stopping);
        assert_eq!(asking.answered(ReplicaId(1), lost), Next::Wait);
        assert_eq!(asking.slow(both()), Next::Ask(vec![route(1)]));
        assert_eq!(asking.slow(both()), Next::Wait);
    }
}
