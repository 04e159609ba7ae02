//! Streams with injected faults.

use protocol::Lane;
use repr::NodeId;

use super::FaultContext;
use super::rules::Direction;
use crate::stream::Item;
use crate::{Stream, StreamError, StreamReceiver, StreamSender};

/// Limit on the frames that share one delay.
const BATCH_FRAMES_MAX: usize = 1024;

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
    async fn carry(self, mut from: StreamReceiver, mut to: StreamSender) {
        loop {
            let items = tokio::select! {
                biased;
                () = self.seam.cut_for_long(self.peer, self.lane) => {
                    let reason = "idle timeout".to_owned();
                    return to.fail(StreamError::Lost(reason));
                }
                () = to.gone() => return,
                items = self.next(&mut from) => items,
            };
            for item in items {
                match to.pass_on(item).await {
                    Some(open) => to = open,
                    None => return,
                }
            }
        }
    }

    /// The next items, once they have arrived.
    async fn next(&self, from: &mut StreamReceiver) -> Vec<Option<Item>> {
        let mut items = vec![from.next_item().await];
        if self.lane == Lane::Exchange {
            // This lane carries thousands of frames a second, whose delays must not add up.
            let ready = std::iter::from_fn(|| from.ready_item());
            items.extend(ready.take(BATCH_FRAMES_MAX).map(Some));
        }
        self.seam.pass(self.direction, self.peer, self.lane).await;
        items
    }
}
