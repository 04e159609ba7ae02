//! The sockets and devices through which packets enter and leave the relay.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A sender's burst waits here while the relay's thread does not run. The system may grant less.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;
const IP_AND_UDP_HEADER_BYTES: usize = 28;
/// The place of a guest is this number plus its UDP port, so no node of the mesh has it.
const GUEST_PLACES: usize = 1 << 16;

/// The relay's connection to one node.
pub(super) struct Port {
    place: usize,
    device: Device,
}

enum Device {
    /// The socket stands for the node: it receives the packets for the node, and sends the node's
    /// packets on.
    Udp { socket: UdpSocket, node: SocketAddr },
    /// The node's packets are read from the file, and the packets for it are written there.
    Tun { file: File, host: Ipv4Addr },
}

impl Port {
    pub(super) fn udp(place: usize, advertised: SocketAddr, node: SocketAddr) -> io::Result<Port> {
        let socket = UdpSocket::bind(advertised)?;
        socket.set_nonblocking(true)?;
        socket2::SockRef::from(&socket).set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        let device = Device::Udp { socket, node };
        Ok(Port { place, device })
    }

    /// The device exists until the port is dropped.
    pub(super) fn tun(place: usize, name: &str, host: Ipv4Addr) -> io::Result<Port> {
        let file = open_tun(name)?;
        let device = Device::Tun { file, host };
        Ok(Port { place, device })
    }

    fn poll_entry(&self) -> libc::pollfd {
        libc::pollfd {
            fd: match &self.device {
                Device::Udp { socket, .. } => socket.as_raw_fd(),
                Device::Tun { file, .. } => file.as_raw_fd(),
            },
            events: libc::POLLIN,
            revents: 0,
        }
    }
}

/// All ports of a relay. They are of the same kind.
#[derive(Default)]
pub(super) struct Ports(Mutex<Vec<Arc<Port>>>);

impl Ports {
    pub(super) fn add(&self, port: Port) -> Arc<Port> {
        let port = Arc::new(port);
        self.lock().push(Arc::clone(&port));
        port
    }

    /// The address to which packets for `advertised` are forwarded.
    pub(super) fn node_behind(&self, advertised: SocketAddr) -> Option<SocketAddr> {
        self.lock().iter().find_map(|port| match &port.device {
            Device::Udp { socket, node } => {
                (socket.local_addr().ok()? == advertised).then_some(*node)
            }
            Device::Tun { .. } => None,
        })
    }

    /// Waits until ports have packets, and returns those ports. Tokio's timers would round the
    /// timeout up to a millisecond, which is more than the delay of a fast link.
    pub(super) fn wait_readable(&self, timeout: Duration) -> impl Iterator<Item = Arc<Port>> {
        let ports = self.lock().clone();
        let mut entries: Vec<_> = ports.iter().map(|port| port.poll_entry()).collect();
        poll(&mut entries, timeout);
        let polled = ports.into_iter().zip(entries);
        polled.filter_map(|(port, entry)| (entry.revents != 0).then_some(port))
    }

    /// Reads one packet. Returns `None` if there is none, or if it is addressed to no node.
    pub(super) fn receive(&self, port: &Arc<Port>, buffer: &mut [u8]) -> Option<Packet> {
        let (from, to, length) = match &port.device {
            Device::Udp { socket, .. } => {
                let (length, sender) = socket.recv_from(buffer).ok()?;
                (self.of_sender(sender), Arc::clone(port), length)
            }
            Device::Tun { file, .. } => {
                let length = Read::read(&mut &*file, buffer).ok()?;
                let target = ipv4_destination(&buffer[..length])?;
                let to =
                    self.find(|to| matches!(to, Device::Tun { host, .. } if *host == target))?;
                (Arc::clone(port), to, length)
            }
        };
        let bytes = buffer[..length].to_vec();
        Some(Packet { from, to, bytes })
    }

    /// An unknown sender becomes a guest, so that answers find their way back to it.
    fn of_sender(&self, sender: SocketAddr) -> Arc<Port> {
        let known = self.find(|from| matches!(from, Device::Udp { node, .. } if *node == sender));
        known.unwrap_or_else(|| {
            let place = GUEST_PLACES + usize::from(sender.port());
            let port = Port::udp(place, SocketAddr::new(sender.ip(), 0), sender);
            self.add(port.expect("a socket for a guest"))
        })
    }

    fn find(&self, is_wanted: impl Fn(&Device) -> bool) -> Option<Arc<Port>> {
        let ports = self.lock();
        ports.iter().find(|port| is_wanted(&port.device)).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Port>>> {
        self.0.lock().expect("the lock of the ports")
    }
}

/// A packet on its way between two nodes.
pub(super) struct Packet {
    from: Arc<Port>,
    to: Arc<Port>,
    bytes: Vec<u8>,
}

impl Packet {
    /// The places of sender and receiver.
    pub(super) fn places(&self) -> (usize, usize) {
        (self.from.place, self.to.place)
    }

    /// The size including the IP header.
    pub(super) fn wire_bytes(&self) -> usize {
        match self.to.device {
            Device::Udp { .. } => self.bytes.len() + IP_AND_UDP_HEADER_BYTES,
            Device::Tun { .. } => self.bytes.len(),
        }
    }

    /// A packet that the system refuses is lost, as on any network.
    pub(super) fn deliver(self) {
        let _ = match (&self.from.device, &self.to.device) {
            (Device::Udp { socket, .. }, Device::Udp { node, .. }) => {
                socket.send_to(&self.bytes, node)
            }
            (Device::Tun { .. }, Device::Tun { file, .. }) => {
                Write::write(&mut &*file, &self.bytes)
            }
            (Device::Udp { .. }, Device::Tun { .. }) | (Device::Tun { .. }, Device::Udp { .. }) => {
                unreachable!("the ports of a relay are of the same kind")
            }
        };
    }
}

#[cfg(target_os = "linux")]
fn open_tun(name: &str) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;

    assert!(name.len() < libc::IFNAMSIZ, "{name} is too long");
    let file = File::options()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK)
        .open("/dev/net/tun")?;
    // SAFETY: `ifreq` consists of integers and a raw pointer, for which zero is valid.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (target, byte) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *target = byte as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: TUNSETIFF reads and writes one `ifreq`, which outlives the call.
    if unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, &raw mut request) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(file)
}

#[cfg(not(target_os = "linux"))]
fn open_tun(_name: &str) -> io::Result<File> {
    Err(io::Error::other("network namespaces need Linux"))
}

/// If a signal interrupts the wait, no entry is marked as readable.
#[cfg(target_os = "linux")]
fn poll(entries: &mut [libc::pollfd], timeout: Duration) {
    let timeout = libc::timespec {
        tv_sec: timeout.as_secs() as libc::time_t,
        tv_nsec: timeout.subsec_nanos().into(),
    };
    let count = entries.len() as libc::nfds_t;
    // SAFETY: ppoll(2) accesses `count` entries and the timeout, which outlive the call.
    unsafe { libc::ppoll(entries.as_mut_ptr(), count, &timeout, std::ptr::null()) };
}

/// Without ppoll(2), the timeout is rounded up to a millisecond.
#[cfg(not(target_os = "linux"))]
fn poll(entries: &mut [libc::pollfd], timeout: Duration) {
    let milliseconds = timeout.as_micros().div_ceil(1_000) as libc::c_int;
    let count = entries.len() as libc::nfds_t;
    // SAFETY: poll(2) accesses `count` entries, which outlive the call.
    unsafe { libc::poll(entries.as_mut_ptr(), count, milliseconds) };
}

fn ipv4_destination(packet: &[u8]) -> Option<Ipv4Addr> {
    let octets: [u8; 4] = packet.get(16..20)?.try_into().ok()?;
    (packet[0] >> 4 == 4).then_some(octets.into())
}
