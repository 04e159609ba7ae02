//! A group's timeouts, lengthened by the measured round trips.
//!
//! A message that is lost twice arrives after about four round trips. The configured timeouts have
//! room for some of that: half of the minimum election timeout. The rest is added to them as the
//! *extension*. So at `Lan` nothing changes up to 18 ms, and a round trip of 150 ms adds 525 ms.
//!
//! Timeouts decide only when to elect and when to give up. No read or write relies on them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::{GroupConfig, GroupStatus, Peers};

const ROUND_TRIPS: u32 = 4;
/// A process that was suspended measures absurd round trips.
const EXTENSION_MAX: Duration = Duration::from_secs(5);

/// See the module.
#[derive(Debug)]
pub(crate) struct Timeouts {
    heartbeat: Duration,
    election_min: Duration,
    election_max: Duration,
    /// Round trips in microseconds: to the leader, or from the leader to a majority.
    commit_micros: AtomicU64,
    /// To the most distant voter, which a majority may need at any moment.
    farthest_micros: AtomicU64,
}

impl Timeouts {
    pub fn new(config: &GroupConfig) -> Timeouts {
        let (heartbeat, election_min, election_max) = config.millis();
        Timeouts {
            heartbeat: Duration::from_millis(heartbeat),
            election_min: Duration::from_millis(election_min),
            election_max: Duration::from_millis(election_max),
            commit_micros: AtomicU64::new(0),
            farthest_micros: AtomicU64::new(0),
        }
    }

    /// Takes over the transport's current round trips.
    pub fn measure(&self, peers: &dyn Peers, status: &GroupStatus) {
        let micros = |node: &u64| peers.round_trip(*node).as_micros() as u64;
        let mut voters: Vec<u64> = status.voters.iter().map(micros).collect();
        voters.sort_unstable();
        let commit = match status.leader.filter(|_| !status.is_leader) {
            Some(leader) => micros(&leader),
            None => voters.get(voters.len() / 2).copied().unwrap_or(0),
        };
        self.commit_micros.store(commit, Relaxed);
        self.farthest_micros
            .store(voters.pop().unwrap_or(0).max(commit), Relaxed);
    }

    /// The round trip to the leader or, on the leader, to a majority.
    pub fn round_trip(&self) -> Duration {
        Duration::from_micros(self.commit_micros.load(Relaxed))
    }

    pub fn heartbeat(&self) -> Duration {
        self.heartbeat
    }

    /// For this long after the leader's last message, a follower neither grants votes nor asks for
    /// them. A distant third node does not lengthen it.
    pub fn leader_contact(&self) -> Duration {
        self.election_max + self.extension(self.round_trip())
    }

    /// For this long after a quorum's last answer, a leader accepts proposals and grants no votes.
    pub fn quorum_contact(&self) -> Duration {
        self.election_max + self.vote_extension()
    }

    /// The random part of an election timeout, for a `share` from 0 to 1. Its range grows with the
    /// round trip, or else two candidates would often split the votes.
    pub fn random_part(&self, share: f64) -> Duration {
        let range = self.election_max - self.election_min + self.extension(self.round_trip());
        self.election_min + range.mul_f64(share)
    }

    /// The time that distant voters add to an election.
    pub fn vote_extension(&self) -> Duration {
        self.extension(Duration::from_micros(self.farthest_micros.load(Relaxed)))
    }

    /// A leader without answers from a quorum sends appends for this long, then pauses for as long.
    /// It is the longest time until a follower starts an election.
    pub fn check_quorum(&self) -> Duration {
        2 * self.quorum_contact()
    }

    /// How long a request waits for a leader: long enough for two elections.
    pub fn leader_wait(&self) -> Duration {
        2 * self.check_quorum()
    }

    fn extension(&self, round_trip: Duration) -> Duration {
        let needed = ROUND_TRIPS * round_trip;
        needed
            .saturating_sub(self.election_min / 2)
            .min(EXTENSION_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ENV_GROUP, GroupClass};

    /// The earliest and the latest start of an election, and CheckQuorum's timeout.
    fn millis(to_leader_ms: u64, farthest_ms: u64) -> [u128; 3] {
        let timeouts = Timeouts::new(&GroupConfig::new(ENV_GROUP, 1, GroupClass::Env, "/s"));
        timeouts.commit_micros.store(1000 * to_leader_ms, Relaxed);
        timeouts.farthest_micros.store(1000 * farthest_ms, Relaxed);
        let election = |share| timeouts.leader_contact() + timeouts.random_part(share);
        [election(0.0), election(1.0), timeouts.check_quorum()].map(|time| time.as_millis())
    }

    #[test]
    fn only_a_slow_link_to_the_leader_delays_an_election() {
        assert_eq!(millis(0, 0), [450, 600, 600]);
        assert_eq!(millis(18, 18), [450, 600, 600]);
        assert_eq!(millis(1, 150), [450, 600, 1650]);
        assert_eq!(millis(150, 150), [975, 1650, 1650]);
        assert_eq!(millis(60_000, 60_000), [5450, 10_600, 10_600]);
    }
}
