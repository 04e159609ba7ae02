//! Places for connections whose other side has proven nothing yet.
//!
//! Anybody can open such connections and leave them idle. Their number is limited, and a new one
//! always gets a place: if there is none left, the address that has the most gives up its oldest
//! idle one. So idle connections from one address do not keep out a node at another, and hardly one
//! at the same.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// IPv6 addresses with the same first bits count as one: whoever has one of them usually has all.
const IPV6_PREFIX_BITS: u32 = 64;

/// The places. Clones share them.
#[derive(Clone)]
pub(crate) struct PreAuthLimiter {
    places_max: usize,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    /// By the order in which they were taken.
    places: BTreeMap<u64, PreAuthSlot>,
    next: u64,
}

struct PreAuthSlot {
    address: IpAddr,
    /// The connection is being served, and keeps its slot.
    is_busy: bool,
    lost: Arc<Notify>,
}

/// One place. Dropping it frees the place.
pub(crate) struct PreAuthPermit {
    number: u64,
    lost: Arc<Notify>,
    strangers: PreAuthLimiter,
}

impl PreAuthLimiter {
    pub(crate) fn new(places_max: usize) -> PreAuthLimiter {
        PreAuthLimiter {
            places_max,
            inner: Arc::default(),
        }
    }

    /// Takes a place for a connection from `address`; `None` if all others are being served.
    pub(crate) fn enter(&self, address: IpAddr) -> Option<PreAuthPermit> {
        let mut inner = self.lock();
        if inner.places.len() >= self.places_max {
            let loses = inner.oldest_of_most()?;
            // The connection ends as soon as its task runs.
            let place = inner.places.remove(&loses)?;
            place.lost.notify_one();
        }
        let (number, lost) = (inner.next, Arc::new(Notify::new()));
        inner.next += 1;
        let place = PreAuthSlot {
            address: prefix(address),
            is_busy: false,
            lost: lost.clone(),
        };
        inner.places.insert(number, place);
        drop(inner);
        Some(PreAuthPermit {
            number,
            lost,
            strangers: self.clone(),
        })
    }

    /// Whether more than half of the places are taken.
    pub(crate) fn is_crowded(&self) -> bool {
        2 * self.lock().places.len() > self.places_max
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    /// The oldest idle connection of the address that has the most idle ones.
    fn oldest_of_most(&self) -> Option<u64> {
        let mut idle: BTreeMap<IpAddr, (usize, u64)> = BTreeMap::new();
        for (number, place) in self.places.iter().filter(|(_, place)| !place.is_busy) {
            idle.entry(place.address).or_insert((0, *number)).0 += 1;
        }
        let most = idle.into_values();
        let most = most.min_by_key(|(count, oldest)| (Reverse(*count), *oldest));
        most.map(|(_, oldest)| oldest)
    }
}

impl PreAuthPermit {
    /// Waits until the place is given to somebody else. The connection has to end then.
    pub(crate) async fn lost(&self) {
        self.lost.notified().await;
    }

    /// Keeps the place while the connection is served, which must not take long. False: it is lost
    /// already.
    pub(crate) fn set_busy(&self, is_busy: bool) -> bool {
        let mut inner = self.strangers.lock();
        let place = inner.places.get_mut(&self.number);
        place.map(|place| place.is_busy = is_busy).is_some()
    }
}

impl Drop for PreAuthPermit {
    fn drop(&mut self) {
        self.strangers.lock().places.remove(&self.number);
    }
}

fn prefix(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let bits = address.to_bits() & (u128::MAX << (u128::BITS - IPV6_PREFIX_BITS));
            IpAddr::V6(bits.into())
        }
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost(stranger: &PreAuthPermit) -> bool {
        !stranger.set_busy(false)
    }

    #[test]
    fn the_address_with_the_most_idle_connections_gives_up_its_oldest() {
        let strangers = PreAuthLimiter::new(4);
        let enter = |address: &str| strangers.enter(address.parse().unwrap());
        let many = ["2001:db8::1", "2001:db8::2", "2001:db8::ff:3"].map(|a| enter(a).unwrap());
        assert!(strangers.is_crowded());
        let other = enter("2001:db8:0:1::1").unwrap();
        let new = enter("10.0.0.1").unwrap();
        assert!(lost(&many[0]) && !lost(&other));
        assert!(many[1].set_busy(true));
        let newest = enter("::ffff:10.0.0.1").unwrap();
        assert!(lost(&many[2]), "of equal ones the oldest");
        let last = enter("10.0.0.2").unwrap();
        assert!(lost(&new), "the only address with two");
        for busy in [&many[1], &other, &newest, &last] {
            assert!(busy.set_busy(true));
        }
        assert!(enter("10.0.0.2").is_none());
        drop(other);
        assert!(enter("10.0.0.2").is_some());
    }
}
