//! How to reach an upstream server, and which addresses are out of bounds.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use crate::Error;

/// Where one cloud gives out credentials over IPv6. It serves as a link-local address, but is none.
const METADATA_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);

/// An upstream server and the login to it.
#[derive(Clone)]
pub struct Upstream {
    pub host: String,
    pub port: u16,
    pub database: String,
    pub user: String,
    pub password: Option<String>,
    pub tls: Tls,
    /// Hosts and ports of this database's own nodes, which connections may not use.
    pub own: Vec<(String, u16)>,
}

impl Upstream {
    /// A server without password and TLS.
    pub fn new(host: &str, port: u16, database: &str, user: &str) -> Upstream {
        Upstream {
            host: host.to_owned(),
            port,
            database: database.to_owned(),
            user: user.to_owned(),
            password: None,
            tls: Tls::default(),
            own: vec![],
        }
    }

    /// The addresses of the host. One that is forbidden forbids all: whoever controls the name could else choose.
    pub(super) async fn addresses(&self) -> Result<Vec<SocketAddr>, Error> {
        let found = tokio::net::lookup_host((self.host.as_str(), self.port)).await;
        let found = found.map_err(|source| Error::Resolve {
            host: self.host.clone(),
            source,
        })?;
        let addresses: Vec<SocketAddr> = found.collect();
        let mut own = vec![];
        for (host, port) in self.own.iter().filter(|(_, port)| *port == self.port) {
            // A node whose name has no address cannot be reached by it.
            let found = tokio::net::lookup_host((host.as_str(), *port)).await;
            own.extend(found.into_iter().flatten());
        }
        match addresses.iter().find(|found| is_forbidden(**found, &own)) {
            Some(address) => Err(Error::ForbiddenAddress {
                host: self.host.clone(),
                address: *address,
            }),
            None => Ok(addresses),
        }
    }
}

impl fmt::Debug for Upstream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Upstream {
            host,
            port,
            database,
            user,
            password: _,
            tls,
            own: _,
        } = self;
        write!(f, "{user}@{host}:{port}/{database} ({:?})", tls.mode)
    }
}

/// Whether an address is link-local, is no single machine, or is one of `own`. Link-local addresses belong to the machine's surroundings: clouds give out credentials there.
/// An unspecified address in `own` stands for this machine.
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

/// How much TLS has to prove, as `sslmode` of PostgreSQL's clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// No TLS.
    #[default]
    Disable,
    /// Encryption with whoever answers.
    Require,
    /// The server's certificate comes from an authority of the root certificates.
    VerifyCa,
    /// It also has the host's name.
    VerifyFull,
}

/// TLS settings. Certificates and keys are in PEM form.
#[derive(Clone, Default)]
pub struct Tls {
    pub mode: TlsMode,
    pub root_certificates: Option<Vec<u8>>,
    pub client_certificate: Option<Vec<u8>>,
    pub client_key: Option<Vec<u8>>,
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

    #[test]
    fn a_password_is_not_printed() {
        let mut upstream = Upstream::new("db", 5432, "shop", "cdc");
        upstream.password = Some("geheim".to_owned());
        assert_eq!(format!("{upstream:?}"), "cdc@db:5432/shop (Disable)");
    }
}
