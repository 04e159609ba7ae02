//! The state's record of the environment's keys: which keys exist, which nodes have them, and which
//! values they encrypt.
//!
//! The keys for secrets are not in the state. Each node has them in a file, and nodes hand them to
//! each other. So the log, snapshots and backups can contain secrets.

use catalog::external::Sealed;
use std::collections::BTreeMap;

use repr::{GlobalId, NodeId};
use serde::{Deserialize, Serialize};

/// Tells apart keys without revealing them.
pub type KeyHash = [u8; 32];

/// An authority of certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedAuthority {
    /// DER.
    pub certificate: Vec<u8>,
    /// The private key in PEM form.
    pub key: Sealed,
}

/// The keys and authorities that a node has on its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeKeys {
    /// The newest key for secrets.
    pub secrets: u32,
    /// The newest authority that the node trusts.
    pub trusts: u32,
    /// The authority that has signed its certificate.
    pub certificate: u32,
}

/// The environment's keys. All numbers begin with 1.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Keys {
    /// All keys for secrets that there were.
    pub secrets: BTreeMap<u32, KeyHash>,
    /// The key that is used for new secrets: the newest that more than half of the nodes had at one
    /// time. 0 before there is one.
    pub current: u32,
    /// Two while one replaces the other.
    pub authorities: BTreeMap<u32, SealedAuthority>,
    pub nodes: BTreeMap<NodeId, NodeKeys>,
    /// There should be a new key for secrets, because a node was removed or a user has asked for
    /// it.
    pub renew_secrets: bool,
    /// There should be a new authority, because a node was removed or a log has the key of this
    /// one.
    pub renew_authority: bool,
    /// The authority of the certificates that clients see.
    pub server: Option<SealedAuthority>,
}

/// A change of the environment's keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum KeyOp {
    /// A node has made the next key for secrets, and stored it.
    Add {
        number: u32,
        hash: KeyHash,
        node: NodeId,
    },
    /// Reports the keys that a node has now.
    Has { node: NodeId, keys: NodeKeys },
    /// The next authority. The first one takes the place of [`crate::Command::Authority`].
    Authority {
        number: u32,
        authority: SealedAuthority,
    },
    /// Asks for new keys.
    Renew { secrets: bool, authority: bool },
    /// The private key of an authority, encrypted anew. Changes nothing unless it is still `old`.
    ResealAuthority {
        number: u32,
        old: Sealed,
        new: Sealed,
    },
    /// The value of a secret, encrypted anew. Changes nothing unless `old` is still its
    /// [`Sealed::fingerprint`].
    ResealSecret { id: GlobalId, old: u64, new: Sealed },
    /// As [`KeyOp::Authority`], but only while [`crate::state::Members::authority_is_due`].
    DueAuthority {
        number: u32,
        authority: SealedAuthority,
    },
    /// The authority of the certificates that clients see, new or encrypted anew. Changes nothing
    /// unless `old` is still the [`Sealed::fingerprint`] of its key. Takes the place of
    /// [`crate::Command::ServerAuthority`].
    ServerAuthority {
        old: Option<u64>,
        authority: SealedAuthority,
    },
}

impl Keys {
    /// The newest key for secrets. It may not be in use yet.
    pub fn newest(&self) -> u32 {
        self.secrets.keys().next_back().copied().unwrap_or(0)
    }

    /// The newest authority.
    pub fn newest_authority(&self) -> u32 {
        self.authorities.keys().next_back().copied().unwrap_or(0)
    }
}
