//! Gives an election the time that slow disks need.
//!
//! A vote counts once it is on the voter's disk. A candidate waits for votes for the minimum
//! election timeout, and the next candidate soon asks again, in a new term. If each sync takes longer than
//! that, because another process writes gigabytes or a network volume stalls, the group never gets
//! a leader. So the second election in a row without a leader waits twice as long for votes as the
//! first, the third twice as long as the second, and so on. Until that time is over, nobody who
//! voted starts another election.

use std::time::Duration;

use host::Instant;
use tokio::sync::watch;

/// No election waits longer for votes than this, unless the election timeout is longer.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The elections in which this node has voted since the group last had a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Elections {
    /// The last term that is known to have had a leader.
    led_term: u64,
    /// The last term in which this node voted.
    term: u64,
    /// When that vote was on disk. `None`: it is being written.
    voted: Option<Instant>,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct VoteWait {
    elections: watch::Sender<Elections>,
    /// The minimum election timeout.
    shortest: Duration,
}

impl VoteWait {
    pub fn new(shortest: Duration) -> VoteWait {
        VoteWait {
            elections: watch::Sender::default(),
            shortest,
        }
    }

    /// This node starts with a vote in `term` on its disk.
    pub fn starts(&self, term: u64) {
        self.elections.send_replace(Elections {
            led_term: term,
            term,
            voted: Some(Instant::from_nanos(0)),
        });
    }

    /// A vote in `term` is about to be written.
    pub fn writes(&self, term: u64) {
        self.elections.send_modify(|elections| {
            elections.term = term;
            elections.voted = None;
        });
    }

    /// The vote is on disk.
    pub fn voted(&self, now: Instant) {
        self.elections
            .send_modify(|elections| elections.voted = Some(now));
    }

    /// `term` has a leader.
    pub fn led(&self, term: u64) {
        self.elections
            .send_modify(|elections| elections.led_term = elections.led_term.max(term));
    }

    /// How long a candidate waits for votes now.
    pub fn for_votes(&self) -> Duration {
        self.wait(&self.elections.borrow())
    }

    /// The earliest time at which this node may start an election. `None`: not known yet.
    pub fn next_election(&self) -> Option<Instant> {
        let elections = self.elections.borrow();
        if elections.term <= elections.led_term {
            Some(Instant::from_nanos(0))
        } else {
            // The random part of the election timeout keeps the first elections apart.
            match self.wait(&elections) {
                wait if wait == self.shortest => elections.voted,
                wait => Some(elections.voted? + wait),
            }
        }
    }

    fn wait(&self, elections: &Elections) -> Duration {
        let in_vain = elections.term.saturating_sub(elections.led_term + 1);
        let doubled = 1 << in_vain.min(16);
        (self.shortest * doubled).min(WAIT_MAX.max(self.shortest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    #[test]
    fn each_election_in_vain_doubles_the_time_for_the_next() {
        let shortest = Duration::from_millis(150);
        let wait = VoteWait::new(shortest);
        wait.starts(7);
        assert_eq!(wait.next_election(), Some(at(0)));
        wait.writes(8);
        assert_eq!(wait.for_votes(), shortest);
        assert_eq!(wait.next_election(), None, "the vote is not on disk yet");
        wait.voted(at(1000));
        assert_eq!(wait.next_election(), Some(at(1000)));
        for (term, millis) in [(9, 300), (10, 600), (11, 1200), (12, 2400), (13, 4800)] {
            wait.writes(term);
            wait.voted(at(2000));
            assert_eq!(wait.for_votes(), Duration::from_millis(millis));
            assert_eq!(wait.next_election(), Some(at(2000 + millis)));
        }
        wait.writes(200);
        assert_eq!(wait.for_votes(), WAIT_MAX);
        wait.led(200);
        assert_eq!(wait.next_election(), Some(at(0)));
        wait.writes(201);
        assert_eq!(wait.for_votes(), shortest);
    }

    #[test]
    fn timeouts_for_several_regions_are_never_shortened() {
        let shortest = Duration::from_secs(8);
        let wait = VoteWait::new(shortest);
        wait.starts(1);
        wait.writes(9);
        assert_eq!(wait.for_votes(), shortest);
    }
}
