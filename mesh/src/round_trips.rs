//! The round trips to the peers, and the time that the network may add to a request.

use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use host::Instant;
use protocol::Lane;
use repr::NodeId;

use crate::{LinkStats, Transport};

/// Reading the statistics locks every connection, so it is not done for each message.
const REFRESH_EVERY: Duration = Duration::from_millis(100);

/// The time that a request and its answer may spend on a link: QUIC repeats a lost packet after
/// about one round trip, and again after two more.
pub(crate) fn allowance(round_trip: Duration) -> Duration {
    4 * round_trip
}

/// The round trip to each connected peer: that of its quickest lane. The network delays all lanes,
/// whereas a busy process or a lost packet distorts the estimates of single ones.
pub(crate) fn of_links(links: &[LinkStats]) -> BTreeMap<NodeId, Duration> {
    let mut peers = BTreeMap::new();
    for link in links.iter().filter(|link| link.lane != Lane::Exchange) {
        if let Some(rtt) = link.rtt {
            let least = peers.entry(link.peer).or_insert(rtt);
            *least = rtt.min(*least);
        }
    }
    peers
}

/// Recent round trips. A peer keeps its last one while it is not connected.
#[derive(Default)]
pub(crate) struct RoundTripCache(RwLock<CachedRoundTrips>);

#[derive(Default)]
struct CachedRoundTrips {
    valid_until: Instant,
    peers: BTreeMap<NodeId, Duration>,
}

impl RoundTripCache {
    pub(crate) fn get(&self, transport: &dyn Transport, peer: NodeId, now: Instant) -> Duration {
        let cached = self.0.read().unwrap_or_else(PoisonError::into_inner);
        if now < cached.valid_until {
            return cached.peers.get(&peer).copied().unwrap_or_default();
        }
        drop(cached);
        let measured = of_links(&transport.stats());
        let mut cached = self.0.write().unwrap_or_else(PoisonError::into_inner);
        cached.valid_until = now + REFRESH_EVERY;
        cached.peers.extend(measured);
        cached.peers.get(&peer).copied().unwrap_or_default()
    }
}
