//! The identity of a node, as stated by its certificate.

use std::fmt;

use repr::NodeId;

const SCHEME: &str = "clusterd://";

/// Id of an environment: 128 random bits, made when it is formed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EnvironmentId(pub u128);

impl fmt::Display for EnvironmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for EnvironmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A node of an environment: what a certificate is issued to. As text it is the URI
/// `clusterd://<environment>/<node>`, the subject alternative name of the certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName {
    pub environment: EnvironmentId,
    pub node: NodeId,
}

impl NodeName {
    /// Parses the URI; `None` if it is not a node's. Only the canonical form is accepted.
    pub fn from_uri(uri: &str) -> Option<NodeName> {
        let (environment, node) = uri.strip_prefix(SCHEME)?.split_once('/')?;
        let name = NodeName {
            environment: EnvironmentId(u128::from_str_radix(environment, 16).ok()?),
            node: NodeId(node.parse().ok()?),
        };
        (name.to_string() == uri).then_some(name)
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}", self.environment, self.node.0)
    }
}

/// How often an environment was recovered after the loss of a majority, and by which recovery. Two
/// recoveries of the same environment have the same number, but make two environments: the nonce
/// tells them apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation {
    pub number: u64,
    /// Random, from the last recovery; 0 before the first.
    pub nonce: u64,
}

impl Generation {
    /// The generation of an environment that was never recovered.
    pub const FIRST: Generation = Generation {
        number: 1,
        nonce: 0,
    };
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.nonce {
            0 => write!(f, "{}", self.number),
            nonce => write!(f, "{} (recovery {nonce:016x})", self.number),
        }
    }
}

/// One start of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub name: NodeName,
    /// Nodes of different generations refuse each other.
    pub generation: Generation,
    /// Counts the starts of the node. A higher one ends connections of a lower one.
    pub incarnation: u64,
    /// Random for each process: tells apart two processes with the same node id and incarnation, as
    /// after a data directory was copied.
    pub process: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_written_in_one_way() {
        let name = NodeName {
            environment: EnvironmentId(0xabc),
            node: NodeId(7),
        };
        let uri = "clusterd://00000000000000000000000000000abc/7";
        assert_eq!(name.to_string(), uri);
        assert_eq!(NodeName::from_uri(uri), Some(name));
        for wrong in [
            "",
            "clusterd://abc/7",
            "clusterd://00000000000000000000000000000ABC/7",
            "clusterd://00000000000000000000000000000abc/07",
            "clusterd://00000000000000000000000000000abc/7/",
            "clusterd://00000000000000000000000000000abc/-7",
            "https://00000000000000000000000000000abc/7",
        ] {
            assert_eq!(NodeName::from_uri(wrong), None, "{wrong}");
        }
    }
}
