//! The order in which the streams of a connection share a slow link.
//!
//! Small messages go first, so that heartbeats and read points wait for no large message. Large
//! appends and proposals are of use only in order, so each gets the whole link in turn. On the other
//! lanes, large messages and streams belong to different clients, and share it equally.

use protocol::Lane;
use quinn::SendStream;

use super::frame::SMALL_BODY_BYTES_MAX;

/// With more unanswered calls than this, a queue may have formed on the link.
const BACKLOG_CALLS: usize = 4;
const BACKLOG_SMALL_BYTES_MAX: usize = 1 << 10;

/// The largest call that shares the stream of small messages. That stream is ordered, so a backlog of
/// pipelined appends or proposals on it would delay heartbeats like one large message.
pub(super) fn small_call_bytes_max(lane: Lane, unanswered: usize) -> usize {
    if matches!(lane, Lane::Raft | Lane::Control) && unanswered > BACKLOG_CALLS {
        BACKLOG_SMALL_BYTES_MAX
    } else {
        SMALL_BODY_BYTES_MAX
    }
}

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
