//! Delays the frames of a stream as a network does: many are on their way at once, so their delays
//! do not add up, and they keep their order.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::OptionFuture;
use host::{BoxFuture, Clock, Instant};

use crate::stream::Item;
use crate::{STREAM_WINDOW_BYTES, StreamReceiver};

/// The sender waits while so many bytes or frames are on their way.
const IN_FLIGHT_BYTES_MAX: usize = 2 * STREAM_WINDOW_BYTES;
const IN_FLIGHT_FRAMES_MAX: usize = 16_384;

pub(crate) struct DelayLine<'a, F> {
    from: StreamReceiver,
    clock: &'a dyn Clock,
    depart: F,
    departing: Option<(Item, BoxFuture<'a, Duration>)>,
    in_flight: VecDeque<(Instant, Item)>,
    in_flight_bytes: usize,
}

impl<'a, F: Fn(usize) -> BoxFuture<'a, Duration>> DelayLine<'a, F> {
    /// `depart` waits until a frame of so many bytes has left, and returns its time of travel.
    pub(crate) fn new(from: StreamReceiver, clock: &'a dyn Clock, depart: F) -> Self {
        DelayLine {
            from,
            clock,
            depart,
            departing: None,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
        }
    }

    /// The next item, once it has arrived; `None` after the last one. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Item> {
        loop {
            let now = self.clock.now();
            if let Some((_, item)) = self.in_flight.pop_front_if(|(arrival, _)| *arrival <= now) {
                self.in_flight_bytes -= item.bytes();
                return Some(item);
            }
            let has_room = self.departing.is_none()
                && self.in_flight_bytes < IN_FLIGHT_BYTES_MAX
                && self.in_flight.len() < IN_FLIGHT_FRAMES_MAX;
            let arrival = self
                .in_flight
                .front()
                .map(|(at, _)| self.clock.sleep(at.since(now)));
            let departure = self.departing.as_mut().map(|(_, departure)| departure);
            tokio::select! {
                biased;
                Some(()) = OptionFuture::from(arrival) => {}
                Some(travel) = OptionFuture::from(departure) => {
                    let (item, _) = self.departing.take()?;
                    self.in_flight_bytes += item.bytes();
                    self.in_flight.push_back((self.clock.now() + travel, item));
                }
                Some(item) = self.from.next_item(), if has_room => {
                    let departure = (self.depart)(item.bytes());
                    self.departing = Some((item, departure));
                }
                else => return None,
            }
        }
    }
}
