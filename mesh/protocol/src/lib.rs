//! Everything that nodes send each other, as types.
//!
//! Each message states its duties: what must precede it, what must follow it, what a violation
//! does. Enums are append-only and old golden bytes decode for ever; frames are versioned and
//! size-limited by `repr::codec`. Inside one process the same types are moved.
//!
//! What this is not: no sockets (crate `mesh`), no decisions (crates `controller` and `raft`).

#![forbid(unsafe_code)]

/// Implements the encoding of a type, with a version and a limit on what is decoded.
macro_rules! message {
    ($version:expr, $type:ty, $limit:expr) => {
        impl $type {
            pub fn encode(&self) -> Vec<u8> {
                repr::codec::encode($version, self)
            }

            /// # Errors
            /// If the bytes are not such a message of a known version.
            pub fn decode(bytes: &[u8]) -> Result<Self, repr::codec::CodecError> {
                repr::codec::decode(1..=$version, $limit, bytes)
            }
        }
    };
}
pub(crate) use message;

pub mod checkpoints;
pub mod cluster;
pub mod compute;
pub mod detour;
pub mod env;
pub mod instance;
pub mod locks;
pub mod mesh;
pub mod monitoring;
pub mod node;
pub mod operators;
pub mod part_files;
pub mod raft;
pub mod runners;
pub mod sequences;

pub use compute::{
    Command, Epoch, Numbered, Peek, PeekId, PeekResponse, PeekRows, PeekTarget, Refusal, Response,
    SubscribeBatch,
};
pub use detour::Detour;
pub use env::{
    ClaimAnswer, LeadClaim, ProposeAnswer, ReadPointAnswer, ReadPointCall, TurnCall, split_cluster,
    with_cluster,
};
pub use mesh::{Kind, Lane};
pub use node::{Cancel, LeaderFitness, NodeInfo, SecretsKeys, SecretsKeysCall};
