//! Which addresses connections may use.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use crate::Error;

/// Where one cloud gives out credentials over IPv6. It serves as a link-local address, but is none.
const METADATA_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);

/// Refuses addresses that are link-local or belong to this database. Every connection to another
/// system asks it first.
#[derive(Clone, Debug, Default)]
pub struct AddressFilter {
    /// Hosts and ports of this database's own nodes.
    pub own: Vec<(String, u16)>,
}

impl AddressFilter {
    /// The addresses of a host. One that is forbidden forbids all: whoever controls the name could
    /// else choose.
    pub async fn addresses(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, Error> {
        let found = tokio::net::lookup_host((host, port)).await;
        let found = found.map_err(|source| Error::Resolve {
            host: host.to_owned(),
            source,
        })?;
        let addresses: Vec<SocketAddr> = found.collect();
        let mut own = vec![];
        for (host, port) in self.own.iter().filter(|(_, own)| *own == port) {
            // A node whose name has no address cannot be reached by it.
            let found = tokio::net::lookup_host((host.as_str(), *port)).await;
            own.extend(found.into_iter().flatten());
        }
        match addresses.iter().find(|found| is_forbidden(**found, &own)) {
            Some(address) => Err(Error::ForbiddenAddress {
                host: host.to_owned(),
                address: *address,
            }),
            None => Ok(addresses),
        }
    }

    /// Whether an address may be used, for callers that cannot wait: nodes that are known by name
    /// are not recognized.
    pub fn allows(&self, address: SocketAddr) -> bool {
        let literal =
            |(host, port): &(String, u16)| Some(SocketAddr::new(host.parse().ok()?, *port));
        let own: Vec<SocketAddr> = self.own.iter().filter_map(literal).collect();
        !is_forbidden(address, &own)
    }
}

/// Whether an address is link-local, is no single machine, or is one of `own`. Link-local addresses
/// belong to the machine's surroundings: clouds give out credentials there. An unspecified address
/// in `own` stands for this machine.
fn is_forbidden(address: SocketAddr, own: &[SocketAddr]) -> bool {
    let ip = address.ip().to_canonical();
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local() || ip == METADATA_V6,
    };
    let is_it = |own: &SocketAddr| {
        let own_ip = own.ip().to_canonical();
        own.port() == address.port()
            && (own_ip == ip || own_ip.is_unspecified() && ip.is_loopback())
    };
    is_link_local || ip.is_unspecified() || ip.is_multicast() || own.iter().any(is_it)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_local_addresses_and_those_of_nodes_are_forbidden_in_every_form() {
        let address = |text: &str| text.parse::<SocketAddr>().expect("an address");
        let own = ["10.0.0.1:2100", "[::ffff:10.0.0.2]:2100", "0.0.0.0:6875"].map(address);
        for forbidden in [
            "169.254.1.1:5432",
            "[::ffff:169.254.1.1]:5432",
            "[fe80::1]:5432",
            "[febf::1]:5432",
            "[fd00:ec2::254]:80",
            "0.0.0.0:5432",
            "[::]:5432",
            "224.0.0.1:5432",
            "10.0.0.1:2100",
            "[::ffff:10.0.0.1]:2100",
            "10.0.0.2:2100",
            "127.0.0.2:6875",
            "[::1]:6875",
        ] {
            assert!(is_forbidden(address(forbidden), &own), "{forbidden}");
        }
        for allowed in [
            "127.0.0.1:5432",
            "169.253.1.1:5432",
            "10.0.0.1:5432",
            "10.0.0.3:2100",
            "10.0.0.3:6875",
            "[fec0::1]:5432",
        ] {
            assert!(!is_forbidden(address(allowed), &own), "{allowed}");
        }
    }
}
