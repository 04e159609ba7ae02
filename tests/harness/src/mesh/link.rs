//! The model of a link in one direction. It decides whether and when a packet arrives.
//!
//! A packet first waits in a queue until the bandwidth lets it leave, and is dropped if that queue
//! is full. Then it is lost, or travels for the delay and its jitter. Packets keep their order,
//! except for those that are chosen for reordering.

use std::fmt;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;

/// The environment variable that gives every mesh of the tests a round trip, in milliseconds.
pub const ROUND_TRIP_VARIABLE: &str = "CLUSTERD_TEST_ROUND_TRIP_MS";

/// The queue before a link of limited bandwidth holds the bytes that it sends in this time.
const QUEUE_TIME_MAX: Duration = Duration::from_millis(50);
/// A reordered packet arrives so much later than it would have.
const REORDER_DELAY: Duration = Duration::from_millis(3);

/// The conditions of a link in one direction. The default delivers every packet at once.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Link {
    delay: Duration,
    jitter: Duration,
    loss: f64,
    reordering: f64,
    mbit_per_second: Option<f64>,
}

impl Link {
    /// A link that has this round trip if it is used in both directions.
    pub fn round_trip_ms(millis: u64) -> Link {
        Link::default().delay(Duration::from_millis(millis) / 2)
    }

    /// The link that [`ROUND_TRIP_VARIABLE`] asks for.
    ///
    /// # Errors
    /// If its value is not a whole number.
    pub fn from_environment() -> Result<Option<Link>, super::MeshError> {
        let value = std::env::var_os(ROUND_TRIP_VARIABLE).unwrap_or_default();
        let value = value.to_string_lossy();
        match value.parse() {
            Ok(millis) => Ok(Some(Link::round_trip_ms(millis))),
            Err(_) if value.is_empty() => Ok(None),
            Err(_) => Err(super::MeshError::RoundTrip(value.into_owned())),
        }
    }

    /// Each packet travels for so long.
    pub fn delay(self, delay: Duration) -> Link {
        Link { delay, ..self }
    }

    /// Each packet travels up to so much longer than the delay.
    pub fn jitter(self, jitter: Duration) -> Link {
        Link { jitter, ..self }
    }

    /// This share of the packets, from 0 to 1, is lost.
    pub fn loss(self, loss: f64) -> Link {
        assert!((0.0..=1.0).contains(&loss), "{loss} is not a share");
        Link { loss, ..self }
    }

    /// This share of the packets, from 0 to 1, is held back, so that later ones overtake them.
    pub fn reordering(self, share: f64) -> Link {
        assert!((0.0..=1.0).contains(&share), "{share} is not a share");
        Link {
            reordering: share,
            ..self
        }
    }

    /// Limits the bandwidth.
    pub fn mbit_per_second(self, rate: f64) -> Link {
        assert!(rate > 0.0, "{rate} is not a bandwidth");
        Link {
            mbit_per_second: Some(rate),
            ..self
        }
    }

    /// The longest round trip of this link if it is idle and used in both directions.
    pub fn round_trip_max(&self) -> Duration {
        2 * (self.delay + self.jitter)
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of delay", self.delay)?;
        if !self.jitter.is_zero() {
            write!(f, ", {:?} of jitter", self.jitter)?;
        }
        for (share, name) in [(self.loss, "loss"), (self.reordering, "reordering")] {
            if share > 0.0 {
                write!(f, ", {:.1} % {name}", share * 100.0)?;
            }
        }
        self.mbit_per_second
            .map_or(Ok(()), |rate| write!(f, ", {rate} Mbit/s"))
    }
}

/// The counters of a link. The bytes include the IP headers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The bytes that the sender has sent, including dropped ones.
    pub sent_bytes: u64,
    /// The bytes that were lost, or that did not fit into the queue.
    pub dropped_bytes: u64,
}

/// The effect of earlier packets on the next one.
#[derive(Default)]
pub(super) struct LinkState {
    last_arrival: Option<Instant>,
    traffic: Traffic,
}

impl LinkState {
    /// Returns the time at which a packet arrives, or `None` if it is dropped.
    pub(super) fn send(
        &mut self,
        link: &Link,
        queue: &mut Queue,
        bytes: usize,
        now: Instant,
        rng: &mut StdRng,
    ) -> Option<Instant> {
        self.traffic.sent_bytes += bytes as u64;
        let departure = queue.push(link, bytes, now);
        let Some(departure) = departure.filter(|_| !rng.random_bool(link.loss)) else {
            self.traffic.dropped_bytes += bytes as u64;
            return None;
        };
        let arrival = departure + link.delay + link.jitter.mul_f64(rng.random());
        self.last_arrival = self.last_arrival.max(Some(arrival));
        let held_back = REORDER_DELAY * u32::from(rng.random_bool(link.reordering));
        self.last_arrival.map(|arrival| arrival + held_back)
    }

    pub(super) fn traffic(&self) -> Traffic {
        self.traffic
    }
}

/// The queue before a link of limited bandwidth. Links that share it share the bandwidth.
#[derive(Default)]
pub(super) struct Queue {
    /// The time at which the last packet leaves.
    busy_until: Option<Instant>,
}

impl Queue {
    /// Returns the time at which the packet leaves the queue, or `None` if the queue is full.
    fn push(&mut self, link: &Link, bytes: usize, now: Instant) -> Option<Instant> {
        let Some(rate) = link.mbit_per_second else {
            return Some(now);
        };
        let start = self.busy_until.map_or(now, |busy| busy.max(now));
        if start > now + QUEUE_TIME_MAX {
            return None;
        }
        self.busy_until = Some(start + Duration::from_secs_f64(bytes as f64 * 8e-6 / rate));
        self.busy_until
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Sends 1,000 packets of 1,000 bytes at once, and returns their travel times.
    fn burst(link: Link) -> (Vec<Duration>, Traffic) {
        let (mut state, now) = (LinkState::default(), Instant::now());
        let (mut queue, mut rng) = (Queue::default(), StdRng::seed_from_u64(1));
        let arrivals = (0..1000).filter_map(|_| state.send(&link, &mut queue, 1000, now, &mut rng));
        (arrivals.map(|at| at - now).collect(), state.traffic())
    }

    #[test]
    fn delays_do_not_add_up() {
        assert_eq!(burst(Link::round_trip_ms(20)).0, [10 * MS; 1000]);
    }

    #[test]
    fn only_reordering_changes_the_order() {
        let link = Link::round_trip_ms(20).jitter(5 * MS);
        let (times, _) = burst(link);
        assert!(times.is_sorted());
        assert!(10 * MS <= times[0] && times[0] < times[999] && times[999] <= 15 * MS);
        assert!(!burst(link.reordering(0.1)).0.is_sorted());
    }

    #[test]
    fn lost_packets_are_counted() {
        let (times, traffic) = burst(Link::default().loss(0.1));
        assert!((850..950).contains(&times.len()));
        assert_eq!(traffic.sent_bytes, 1_000_000);
        assert_eq!(traffic.dropped_bytes, 1000 * (1000 - times.len() as u64));
    }

    #[test]
    fn a_narrow_link_spaces_packets_and_has_a_limited_queue() {
        let (times, _) = burst(Link::default().mbit_per_second(8.0));
        assert_eq!(times, (1..=51).map(|n| n * MS).collect::<Vec<_>>());
    }
}
