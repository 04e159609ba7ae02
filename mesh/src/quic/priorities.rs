//! The order in which the streams of a connection share a slow link.
//!
//! Small messages go first, so that heartbeats and read points wait for no large message. Large
//! appends and proposals are of use only in order, so each gets the whole link in turn. On the other
//! lanes, large messages and streams belong to different clients, and share it equally.

use protocol::Lane;
use quinn::SendStream;

pub(super) struct StreamPriorities {
    lane: Lane,
    last: i32,
}

impl StreamPriorities {
    /// `small`: the stream of the lane's small messages.
    pub(super) fn new(lane: Lane, small: &SendStream) -> StreamPriorities {
        // Fails if the stream has ended, which the next write reports.
        let _ = small.set_priority(1);
        StreamPriorities { lane, last: 0 }
    }

    /// The priority of the next large message. Streams have priority 0.
    pub(super) fn next_large(&mut self) -> i32 {
        match self.lane {
            Lane::Raft | Lane::Control => self.last = self.last.checked_sub(1).unwrap_or(-1),
            Lane::Peek | Lane::Bulk | Lane::Exchange => {}
        }
        self.last
    }
}
