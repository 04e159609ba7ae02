//! Ranges of IP addresses, such as `10.0.0.0/8`.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// All addresses that begin with the same bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Network {
    /// The network's first address; its host bits are 0.
    first: IpAddr,
    bits: u8,
}

/// A text that is no range of addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NetworkError {
    #[error("{0:?} is no network: write it as 10.0.0.0/8 or fd00::/8")]
    Malformed(String),
    #[error("{0} has bits set behind its prefix: the network is {1}")]
    HasHost(String, Network),
}

impl Network {
    /// The network with `address` whose addresses have their first `bits` in common. `None` if an
    /// address does not have as many.
    pub fn around(address: IpAddr, bits: u8) -> Option<Network> {
        let first = match address {
            IpAddr::V4(address) => {
                let host = u32::MAX.checked_shr(bits.into()).unwrap_or(0);
                (bits <= 32).then(|| IpAddr::V4((address.to_bits() & !host).into()))
            }
            IpAddr::V6(address) => {
                let host = u128::MAX.checked_shr(bits.into()).unwrap_or(0);
                (bits <= 128).then(|| IpAddr::V6((address.to_bits() & !host).into()))
            }
        };
        first.map(|first| Network { first, bits })
    }

    /// Whether an address belongs to it. An IPv4 address may be written as one of IPv6.
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.first.is_ipv4() == address.is_ipv4()
            && Network::around(address, self.bits).as_ref() == Some(self)
    }

    /// The lowest address.
    pub fn first(&self) -> IpAddr {
        self.first
    }

    /// The address in which exactly the common bits are set.
    pub fn mask(&self) -> IpAddr {
        let all = match self.first {
            IpAddr::V4(_) => IpAddr::from([0xff; 4]),
            IpAddr::V6(_) => IpAddr::from([0xff; 16]),
        };
        Network::around(all, self.bits).map_or(all, |mask| mask.first)
    }
}

impl FromStr for Network {
    type Err = NetworkError;

    fn from_str(text: &str) -> Result<Network, NetworkError> {
        let malformed = || NetworkError::Malformed(text.to_owned());
        let (address, bits) = match text.split_once('/') {
            Some((address, bits)) => (address, Some(bits)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().map_err(|_| malformed())?;
        let bits = match bits {
            Some(bits) => bits.parse().map_err(|_| malformed())?,
            None if address.is_ipv4() => 32,
            None => 128,
        };
        let network = Network::around(address, bits).ok_or_else(malformed)?;
        if network.first == address {
            Ok(network)
        } else {
            Err(NetworkError::HasHost(text.to_owned(), network))
        }
    }
}

impl TryFrom<String> for Network {
    type Error = NetworkError;

    fn try_from(text: String) -> Result<Network, NetworkError> {
        text.parse()
    }
}

impl From<Network> for String {
    fn from(network: Network) -> String {
        network.to_string()
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_has_the_addresses_with_its_prefix() {
        for (network, inside, outside) in [
            ("10.0.0.0/8", "10.255.0.1", "11.0.0.1"),
            ("10.0.0.0/8", "::ffff:10.1.1.1", "::a00:1"),
            ("10.0.0.7", "10.0.0.7", "10.0.0.8"),
            ("0.0.0.0/0", "255.255.255.255", "::1"),
            ("fc00::/7", "fdff::1", "fe00::1"),
            ("::/0", "ffff::", "10.0.0.1"),
        ] {
            let parsed: Network = network.parse().expect(network);
            assert!(parsed.contains(inside.parse().unwrap()), "{network}");
            assert!(!parsed.contains(outside.parse().unwrap()), "{network}");
            assert_eq!(parsed.to_string().parse(), Ok(parsed));
        }
        let mask = |text: &str| text.parse::<Network>().unwrap().mask().to_string();
        assert_eq!(mask("10.0.0.0/8"), "255.0.0.0");
        assert_eq!(mask("::1"), "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff");
    }

    #[test]
    fn other_texts_are_refused() {
        for text in [
            "",
            "x",
            "10.0.0.0/33",
            "10.0.0.0/-1",
            "10.0.0/8",
            "::/129",
            "1.1.1.1/",
        ] {
            let refused = text.parse::<Network>();
            assert!(matches!(refused, Err(NetworkError::Malformed(_))), "{text}");
        }
        let error = "10.0.0.1/8".parse::<Network>().unwrap_err().to_string();
        assert!(error.ends_with("the network is 10.0.0.0/8"), "{error}");
    }
}
