//! The messages of the join endpoint (`mesh::join`).
//!
//! Founders send each other `BootstrapRequest::Meet`: which others each has met, and whether it has
//! agreed already. A node with a one-time token sends `BootstrapRequest::Authority` and then
//! `BootstrapRequest::Join`. A [`Authenticated`] proves that its sender knows the token. Enums are
//! append-only.

use crate::keys::{Peer, Peers};
use mesh::Generation;
use mesh::ca::split_certificates;
use mesh::join::{Binding, JOIN_BYTES_MAX, Role};
use repr::NodeId;
use repr::codec::{self, CodecError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 3;
/// Longest address: a host name and a port.
const ADDRESS_BYTES_MAX: usize = 253 + 6;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BootstrapRequest {
    /// A [`FounderHello`], from a founder with the bootstrap token. The answer is [`Reply::Met`].
    Meet(Authenticated),
    /// Which authority certifies nodes here? The answer is [`Reply::Authority`].
    Authority,
    /// A [`Candidate`], from a node with a join token. The answer is [`Reply::Admitted`] or
    /// [`Reply::Refused`].
    Join(Authenticated),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// A [`MeetReply`].
    Met(Authenticated),
    /// The authority's certificate (DER).
    Authority(Vec<u8>),
    Admitted(Admitted),
    /// The token or the candidate is refused for good.
    Refused(String),
    /// The request cannot be answered now. Retrying may help.
    Busy(String),
}

/// An encoded value, and the proof that its sender knows the token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Authenticated {
    body: Vec<u8>,
    proof: [u8; 32],
}

/// The message that founders exchange.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FounderHello {
    pub me: Founder,
    /// Random for each process: two processes with one key run on copies of one disk.
    pub process: u64,
    /// `--bootstrap-expect`.
    pub expect: u32,
    /// The founders that it has met, itself included, by key.
    pub met: Vec<Founder>,
    /// The sender has irrevocably agreed to `met`.
    pub agreed: bool,
    /// The sender's clock, in microseconds since the Unix epoch.
    pub wall_us: u64,
}

/// A node that wants to form an environment. Ordered by key: the first one creates the environment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Founder {
    pub public_key: Vec<u8>,
    pub address: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MeetReply {
    Hello(FounderHello),
    /// The environment is formed, and the asking node is one of its founders.
    Admitted(Admitted),
    /// The environment is formed without the asking node.
    Void(String),
}

/// A node that wants to join an environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Candidate {
    pub public_key: Vec<u8>,
    pub address: String,
    /// The candidate's clock, in microseconds since the Unix epoch.
    pub wall_us: u64,
}

/// The reply to an admitted node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admitted {
    pub environment: u128,
    pub generation: u64,
    /// Identifies the environment's last disaster recovery; see [`Generation`].
    pub recovery: u64,
    pub node: NodeId,
    /// The authority's certificate (DER). While one authority replaces another, those of both, one
    /// after the other.
    pub authority: Vec<u8>,
    /// The node's own (DER).
    pub certificate: Vec<u8>,
    pub founders: bool,
    pub peers: Vec<(NodeId, Peer)>,
}

impl Admitted {
    /// Whether nodes with certificates of this authority are trusted.
    pub(crate) fn has_authority(&self, certificate: &[u8]) -> bool {
        let mut all = split_certificates(&self.authority).into_iter();
        all.any(|one| one == certificate)
    }

    pub(crate) fn generation(&self) -> Generation {
        Generation {
            number: self.generation,
            nonce: self.recovery,
        }
    }

    pub(crate) fn peers(&self) -> Peers {
        Peers {
            founders: self.founders,
            nodes: self.peers.iter().cloned().collect(),
        }
    }
}

impl Authenticated {
    pub(crate) fn new<T: Serialize>(
        value: &T,
        binding: Binding,
        hash: &[u8],
        role: Role,
    ) -> Authenticated {
        let body = codec::encode(VERSION, value);
        let proof = binding.prove(hash, role, &body);
        Authenticated { body, proof }
    }

    /// Whether the sender knows the token.
    pub(crate) fn is_proven(&self, binding: Binding, hash: &[u8], role: Role) -> bool {
        binding.verify(hash, role, &self.body, &self.proof)
    }

    pub(crate) fn decode<T: DeserializeOwned>(&self) -> Result<T, CodecError> {
        decode(&self.body)
    }
}

/// Whether a text could be `host:port`. Others are not even logged.
pub(crate) fn may_be_address(text: &str) -> bool {
    let is_odd = |char: char| char.is_control() || char.is_whitespace();
    text.len() <= ADDRESS_BYTES_MAX && !text.contains(is_odd)
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    codec::encode(VERSION, value)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    codec::decode(VERSION..=VERSION, JOIN_BYTES_MAX, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hex;

    fn founder() -> Founder {
        Founder {
            public_key: vec![4, 5],
            address: "a:1".to_owned(),
        }
    }

    fn admitted() -> Admitted {
        let peer = Peer {
            address: "a:1".to_owned(),
            public_key: vec![4, 5],
            certificate: Some(vec![6]),
        };
        Admitted {
            environment: 1,
            generation: 2,
            recovery: 9,
            node: NodeId(3),
            authority: vec![7],
            certificate: vec![8],
            founders: true,
            peers: vec![(NodeId(3), peer)],
        }
    }

    fn golden<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(
        value: &T,
        bytes: &str,
    ) {
        assert_eq!(hex::encode(&encode(value)), bytes, "{value:?}");
        assert_eq!(&decode::<T>(&hex::decode(bytes).unwrap()).unwrap(), value);
    }

    #[test]
    fn the_bytes_of_messages_stay() {
        let said = Authenticated {
            body: vec![1, 2],
            proof: [3; 32],
        };
        let proof = "03".repeat(32);
        golden(
            &BootstrapRequest::Meet(said.clone()),
            &format!("0300020102{proof}"),
        );
        golden(&BootstrapRequest::Authority, "0301");
        golden(
            &BootstrapRequest::Join(said.clone()),
            &format!("0302020102{proof}"),
        );
        golden(&Reply::Met(said), &format!("0300020102{proof}"));
        golden(&Reply::Authority(vec![7]), "03010107");
        golden(&Reply::Refused("no".to_owned()), "0303026e6f");
        golden(&Reply::Busy("no".to_owned()), "0304026e6f");
        let inside = "01020903010701080101030361\
                      3a310204050101 06"
            .replace(' ', "");
        golden(&Reply::Admitted(admitted()), &format!("0302{inside}"));
        golden(&MeetReply::Admitted(admitted()), &format!("0301{inside}"));
        golden(&MeetReply::Void("no".to_owned()), "0302026e6f");
        let hello = FounderHello {
            me: founder(),
            process: 9,
            expect: 3,
            met: vec![founder()],
            agreed: true,
            wall_us: 7,
        };
        let founder_bytes = "02040503613a31";
        let meeting_bytes = format!("{founder_bytes}090301{founder_bytes}0107");
        golden(&MeetReply::Hello(hello), &format!("0300{meeting_bytes}"));
        let candidate = Candidate {
            public_key: vec![4, 5],
            address: "a:1".to_owned(),
            wall_us: 7,
        };
        golden(&candidate, &format!("03{founder_bytes}07"));
    }

    #[test]
    fn cut_and_stray_bytes_are_refused() {
        let bytes = encode(&Reply::Admitted(admitted()));
        for end in 0..bytes.len() {
            assert!(decode::<Reply>(&bytes[..end]).is_err(), "{end}");
        }
        let stray = [&bytes[..], &[0]].concat();
        assert!(decode::<Reply>(&stray).is_err());
    }
}
