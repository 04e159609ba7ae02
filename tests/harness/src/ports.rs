//! Finds free loopback ports for the servers of tests.
//!
//! A process that another thread spawns has a copy of every socket until it calls exec, which takes up to a tenth
//! of a second on a busy machine. So a probe must not keep a server from its port even while it is still open.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};

use socket2::{Domain, Socket, Type};

/// An address of 127.0.0.1 nobody listens on.
pub fn free_addr() -> SocketAddr {
    free_addr_of(Ipv4Addr::LOCALHOST)
}

/// An address of this loopback host nobody listens on. Ports come from below the range of outgoing
/// connections, which could take them at any time.
pub fn free_addr_of(host: Ipv4Addr) -> SocketAddr {
    const FIRST: u16 = 12_000;
    const COUNT: u16 = 18_000;
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Test processes that run side by side begin at different places.
    let offset = (std::process::id().wrapping_mul(7919) % u32::from(COUNT)) as u16;
    for _ in 0..COUNT {
        let step = NEXT.fetch_add(1, Ordering::Relaxed) % COUNT;
        let addr = SocketAddr::from((host, FIRST + (offset + step) % COUNT));
        if probe_tcp(addr).is_ok() {
            return addr;
        }
    }
    panic!(
        "no free loopback port between {FIRST} and {}",
        FIRST + COUNT
    );
}

/// An address of 127.0.0.1 where nothing listens, neither TCP nor UDP.
pub fn free_udp_addr() -> SocketAddr {
    free_udp_addr_of(Ipv4Addr::LOCALHOST)
}

pub(crate) fn free_udp_addr_of(host: Ipv4Addr) -> SocketAddr {
    loop {
        let addr = free_addr_of(host);
        if is_udp_free(addr) {
            return addr;
        }
    }
}

/// Binds without listening. On Linux, only a listener excludes other sockets with SO_REUSEADDR.
fn probe_tcp(addr: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&addr.into())?;
    Ok(socket)
}

/// Any bound UDP socket would exclude the server, so this reads the kernel's table instead.
#[cfg(target_os = "linux")]
fn is_udp_free(addr: SocketAddr) -> bool {
    let mut table = std::fs::read_to_string("/proc/net/udp").expect("the table of UDP sockets");
    // A socket of IPv6 may also take the port of IPv4. A kernel without IPv6 has no such table.
    table.extend(std::fs::read_to_string("/proc/net/udp6"));
    let port = format!(":{:04X}", addr.port());
    let mut bound = table
        .lines()
        .filter_map(|row| row.split_whitespace().nth(1));
    !bound.any(|local| local.ends_with(&port))
}

#[cfg(not(target_os = "linux"))]
fn is_udp_free(addr: SocketAddr) -> bool {
    std::net::UdpSocket::bind(addr).is_ok()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::net::{TcpListener, UdpSocket};

    #[test]
    fn an_open_probe_does_not_exclude_a_server_but_a_server_fails_the_probe() {
        let addr = free_addr();
        let _inherited = probe_tcp(addr).expect("a free port");
        let _server = TcpListener::bind(addr).expect("the port beside the probe");
        assert!(probe_tcp(addr).is_err());
    }

    #[test]
    fn a_bound_udp_port_is_not_free() {
        let addr = free_udp_addr();
        assert!(is_udp_free(addr));
        let _server = UdpSocket::bind(addr).expect("a free port");
        assert!(!is_udp_free(addr));
    }
}
