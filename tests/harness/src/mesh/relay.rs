//! Carries the packets between the nodes of a mesh over links that can be slow ([`Link`]).
//!
//! One thread reads the packets of all nodes, asks the link's model when each arrives, and delivers
//! it at that time. Clients connect to the nodes directly.
//!
//! On loopback the relay listens on the address that a node advertises, and forwards UDP to the
//! address that the node has bound. That needs no privileges. In network namespaces the routes
//! between the nodes lead through TUN devices, so TCP and UDP are treated alike.
//!
//! Caveat: a node that the mesh has not started, such as a pool node, is a guest. Its connections to
//! the mesh's nodes have the link of [`Relay::set_all`]. Connections to it bypass the relay.

mod port;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::link::{Link, LinkState, Queue, Traffic};
use port::{Packet, Port, Ports};

/// The thread notices new ports, and that it has to stop, within this time.
const WAIT_MAX: Duration = Duration::from_millis(20);
/// The thread reads so many packets of one port before it delivers those that are due.
const BATCH_PACKETS_MAX: usize = 64;
const PACKET_BYTES_MAX: usize = 1 << 16;

/// The links between all places. Dropping it stops the thread.
pub struct Relay {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    ports: Ports,
    links: Mutex<Links>,
    is_stopped: AtomicBool,
}

#[derive(Default)]
struct Links {
    default: Link,
    /// The last entry that covers a packet applies to it.
    exceptions: Vec<(Route, Link)>,
    queues: BTreeMap<Route, Queue>,
    /// By the places of sender and receiver.
    states: BTreeMap<(usize, usize), LinkState>,
}

/// The packets that share a link's bandwidth.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Route {
    From(usize),
    To(usize),
    FromTo(usize, usize),
}

impl Relay {
    pub(super) fn start(link: Link) -> io::Result<Relay> {
        let shared = Arc::new(Shared::default());
        shared.links().default = link;
        let forwarder = Arc::clone(&shared);
        let thread = std::thread::Builder::new().name("relay".to_owned());
        let thread = Some(thread.spawn(move || forwarder.forward())?);
        Ok(Relay { shared, thread })
    }

    /// Sets all links, also those of nodes that join later.
    pub fn set_all(&self, link: Link) {
        let mut links = self.shared.links();
        links.default = link;
        links.exceptions.clear();
    }

    /// Puts a node behind a link, in both directions. All its peers share the bandwidth.
    pub fn set_node(&self, place: usize, link: Link) {
        let mut links = self.shared.links();
        links.set(Route::From(place), link);
        links.set(Route::To(place), link);
    }

    /// Sets the link between two nodes in both directions.
    pub fn set_between(&self, one: usize, other: usize, link: Link) {
        self.set_one_way(one, other, link);
        self.set_one_way(other, one, link);
    }

    /// Sets the link from one node to another.
    pub fn set_one_way(&self, from: usize, to: usize, link: Link) {
        self.shared.links().set(Route::FromTo(from, to), link);
    }

    /// The traffic from one node to another since the mesh was started.
    pub fn traffic(&self, from: usize, to: usize) -> Traffic {
        let links = self.shared.links();
        let state = links.states.get(&(from, to));
        state.map(LinkState::traffic).unwrap_or_default()
    }

    /// Listens on the address that a node advertises. Returns the address that the node has to bind.
    pub(super) fn attach_udp(
        &self,
        place: usize,
        advertised: SocketAddr,
    ) -> io::Result<SocketAddr> {
        if let Some(bound) = self.shared.ports.node_behind(advertised) {
            return Ok(bound);
        }
        let bound = match advertised.ip() {
            IpAddr::V4(host) => crate::ports::free_udp_addr_of(host),
            IpAddr::V6(_) => return Err(io::Error::other("the relay supports only IPv4")),
        };
        self.shared.ports.add(Port::udp(place, advertised, bound)?);
        Ok(bound)
    }

    /// Creates the TUN device of the node that has the address `host`.
    pub(super) fn attach_tun(&self, place: usize, device: &str, host: Ipv4Addr) -> io::Result<()> {
        self.shared.ports.add(Port::tun(place, device, host)?);
        Ok(())
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn links(&self) -> MutexGuard<'_, Links> {
        self.links.lock().expect("the lock of the links")
    }

    fn forward(&self) {
        // The timing of the nodes decides which packet gets which number, so no seed repeats a run.
        let mut rng = StdRng::seed_from_u64(rand::random());
        let mut buffer = vec![0; PACKET_BYTES_MAX];
        // The sequence number keeps the order of packets that arrive at the same time.
        let mut in_flight = BTreeMap::<(Instant, u64), Packet>::new();
        let mut sequence = 0;
        while !self.is_stopped.load(Ordering::Relaxed) {
            let next = in_flight.keys().next();
            let wait = next.map_or(WAIT_MAX, |(at, _)| at.duration_since(Instant::now()));
            for port in self.ports.wait_readable(wait.min(WAIT_MAX)) {
                let packets = std::iter::from_fn(|| self.ports.receive(&port, &mut buffer));
                for packet in packets.take(BATCH_PACKETS_MAX) {
                    if let Some(arrival) = self.links().send(&packet, &mut rng) {
                        sequence += 1;
                        in_flight.insert((arrival, sequence), packet);
                    }
                }
            }
            let now = Instant::now();
            while let Some(due) = in_flight.first_entry().filter(|next| next.key().0 <= now) {
                due.remove().deliver();
            }
        }
    }
}

impl Links {
    fn set(&mut self, route: Route, link: Link) {
        self.exceptions.retain(|(other, _)| *other != route);
        self.exceptions.push((route, link));
    }

    fn send(&mut self, packet: &Packet, rng: &mut StdRng) -> Option<Instant> {
        let (from, to) = packet.places();
        let routes = [Route::FromTo(from, to), Route::From(from), Route::To(to)];
        let mut exceptions = self.exceptions.iter().copied();
        let exception = exceptions.rfind(|(route, _)| routes.contains(route));
        let (route, link) = exception.unwrap_or((routes[0], self.default));
        let queue = self.queues.entry(route).or_default();
        let state = self.states.entry((from, to)).or_default();
        state.send(&link, queue, packet.wire_bytes(), Instant::now(), rng)
    }
}
