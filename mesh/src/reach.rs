//! Resolves names to the addresses that a socket can send to.

use std::io;
use std::net::{SocketAddr, UdpSocket};

use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::lookup_host;

/// Limit on the addresses that are tried for one name. One name may stand for all nodes of an
/// environment.
const ADDRESSES_MAX: usize = 32;

/// Binds the mesh port. `[::]` receives IPv4 as well, whatever the system's default is.
///
/// # Errors
/// If the address is in use or does not belong to this machine, or the system has no IPv6.
pub fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    if address.is_ipv4() || !address.ip().is_unspecified() {
        return UdpSocket::bind(address);
    }
    let socket = Socket::new(Domain::IPV6, Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_only_v6(false)?;
    socket.bind(&address.into())?;
    Ok(socket.into())
}

/// The address families that a socket can send to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Families {
    ipv4: bool,
    ipv6: bool,
}

impl Families {
    pub(crate) fn of(socket: &UdpSocket) -> io::Result<Families> {
        let bound = socket.local_addr()?;
        let ipv4 = match bound {
            SocketAddr::V4(_) => true,
            SocketAddr::V6(bound) => {
                bound.ip().is_unspecified() && !SockRef::from(socket).only_v6()?
            }
        };
        Ok(Families {
            ipv4,
            ipv6: bound.is_ipv6(),
        })
    }

    fn reach(self, address: &SocketAddr) -> bool {
        match address {
            SocketAddr::V4(_) => self.ipv4,
            SocketAddr::V6(_) => self.ipv6,
        }
    }

    /// All addresses of `name` (host:port) that can be reached: at least one.
    ///
    /// # Errors
    /// A message for the user, if there is none.
    pub(crate) async fn look_up(self, name: &str) -> Result<Vec<SocketAddr>, String> {
        let found = lookup_host(name).await;
        let found = found.map_err(|error| format!("cannot look up {name}: {error}"))?;
        let mut found: Vec<SocketAddr> = found.map(canonical).collect();
        found.sort();
        found.dedup();
        let all = found.len();
        found.retain(|address| self.reach(address));
        found.truncate(ADDRESSES_MAX);
        match (found.is_empty(), all) {
            (false, _) => Ok(found),
            (true, 0) => Err(format!("{name} has no address")),
            (true, _) => Err(format!(
                "{name} has {} addresses only, and this node's --mesh-addr sends to none of them: [::] sends to both kinds",
                if self.ipv4 { "IPv6" } else { "IPv4" }
            )),
        }
    }
}

/// Turns an IPv4-mapped IPv6 address, as a dual-stack socket reports it, into the IPv4 address.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip if ip.is_ipv4() => SocketAddr::new(ip, address.port()),
        // Unchanged, with its scope.
        _ => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn families(address: &str) -> Families {
        Families::of(&bind(address.parse().unwrap()).unwrap()).unwrap()
    }

    #[tokio::test]
    async fn a_socket_reaches_the_addresses_of_its_kind_and_one_of_all_addresses_both() {
        let (four, six, both) = ("127.0.0.1:9", "[::1]:9", "[::ffff:127.0.0.1]:9");
        let reached = async |from: &str, name| families(from).look_up(name).await;
        for (from, name, to) in [
            ("127.0.0.1:0", four, four),
            ("[::1]:0", six, six),
            ("[::]:0", four, four),
            ("[::]:0", six, six),
            ("0.0.0.0:0", both, four),
        ] {
            let to = vec![to.parse().unwrap()];
            assert_eq!(reached(from, name).await, Ok(to), "{from} to {name}");
        }
        for (from, name) in [("0.0.0.0:0", six), ("[::1]:0", four)] {
            let why = reached(from, name).await.unwrap_err();
            assert!(why.contains("[::] sends to both kinds"), "{why}");
        }
    }
}
