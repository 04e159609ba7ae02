//! Streams with injected faults.

use protocol::Lane;
use repr::NodeId;

use super::FaultContext;
use super::rules::Direction;
use crate::delay_line::DelayLine;
use crate::{Stream, StreamError, StreamReceiver, StreamSender};

/// Wraps a stream, so that the faults of `seam` apply to it.
pub(super) fn faulty(stream: Stream, seam: FaultContext, peer: NodeId, lane: Lane) -> Stream {
    let (user, own) = Stream::pair();
    let way = |direction| StreamDirection {
        seam: seam.clone(),
        direction,
        peer,
        lane,
    };
    let outward = way(Direction::Out).carry(own.receiver, stream.sender);
    let inward = way(Direction::In).carry(stream.receiver, own.sender);
    let spawn = &seam.host.spawn;
    spawn.spawn("mesh-fault-out", Box::pin(outward));
    spawn.spawn("mesh-fault-in", Box::pin(inward));
    user
}

/// One direction of a stream.
struct StreamDirection {
    seam: FaultContext,
    direction: Direction,
    peer: NodeId,
    lane: Lane,
}

impl StreamDirection {
    async fn carry(self, from: StreamReceiver, mut to: StreamSender) {
        let mut line = DelayLine::new(from, &*self.seam.host.clock, |_| {
            Box::pin(async {
                self.seam
                    .depart(self.direction, self.peer, self.lane)
                    .await
                    .delay
            })
        });
        loop {
            let item = tokio::select! {
                biased;
                () = self.seam.cut_for_long(self.peer, self.lane) => {
                    let reason = "idle timeout".to_owned();
                    return to.fail(StreamError::Lost(reason));
                }
                () = to.gone() => return,
                item = line.next() => item,
            };
            match to.pass_on(item).await {
                Some(open) => to = open,
                None => return,
            }
        }
    }
}
