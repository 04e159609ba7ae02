//! Messages that are relayed by a third node.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use repr::NodeId;

use crate::Kind;

/// Version of the frame.
const VERSION: u8 = 1;
const HEADER_BYTES: usize = 1 + 1 + 2 + 8 + 8 + 8;

/// A message of [`Kind::DETOUR`]: another message, and its receiver. There are two hops at most: a
/// node refuses one that is for another node and was relayed before.
///
/// Version, whether there is a sender (1 byte each), kind (2 bytes), receiver, sender, the sender's
/// incarnation (8 bytes each, little-endian), then the body up to the end, which is not copied when
/// it is received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Detour {
    pub to: NodeId,
    /// The original sender, and how often that node has started, as the relay knows them from the
    /// sender's certificate. `None` on the way to the relay.
    pub from: Option<(NodeId, u64)>,
    pub kind: Kind,
    pub body: Bytes,
}

impl Detour {
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(HEADER_BYTES + self.body.len());
        let (from, incarnation) = self.from.unwrap_or((NodeId(0), 0));
        out.put_u8(VERSION);
        out.put_u8(self.from.is_some().into());
        out.put_u16_le(self.kind.0);
        out.put_u64_le(self.to.0);
        out.put_u64_le(from.0);
        out.put_u64_le(incarnation);
        out.put_slice(&self.body);
        out.freeze()
    }

    /// Decodes a frame, which shares `bytes`; `None` if they are not a frame of a known version.
    pub fn decode(mut bytes: Bytes) -> Option<Detour> {
        if bytes.len() < HEADER_BYTES || bytes.get_u8() != VERSION {
            return None;
        }
        let is_from = bytes.get_u8() == 1;
        let kind = Kind(bytes.get_u16_le());
        let to = NodeId(bytes.get_u64_le());
        let from = (NodeId(bytes.get_u64_le()), bytes.get_u64_le());
        Some(Detour {
            to,
            from: is_from.then_some(from),
            kind,
            body: bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different versions exchange these.
    #[test]
    fn golden_bytes() {
        let mut detour = Detour {
            to: NodeId(3),
            from: None,
            kind: Kind(258),
            body: Bytes::from_static(b"abc"),
        };
        let bytes = detour.encode();
        assert_eq!(
            &bytes[..],
            b"\x01\0\x02\x01\x03\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0abc"
        );
        assert_eq!(Detour::decode(bytes.clone()), Some(detour.clone()));
        assert_eq!(Detour::decode(bytes.slice(..HEADER_BYTES - 1)), None);
        assert_eq!(Detour::decode(Bytes::from_static(&[2; 40])), None);
        detour.from = Some((NodeId(1), 7));
        assert_eq!(Detour::decode(detour.encode()), Some(detour));
    }
}
