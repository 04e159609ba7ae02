//! S, the state machine of ENV: everything about an environment that must not be lost.
//!
//! What this is: a pure, deterministic, total function from (state, log entry) to (state, outcomes,
//! changes). The state consists of the catalog, the timestamp oracle, the rows of tables, input
//! holds, leases, statement tokens, locks, nodes, and what is placed on them. The function reads no
//! clock, no randomness and no file; the same log gives the same state and the same hash on every
//! node.
//!
//! What this is not: no types of the catalog (crate `catalog`), no replication (crate `raft`), no
//! planning (plans are opaque bytes and a hash here), no storage of rows (crate `table_engine`), no
//! waiting.
//!
//! The life of one write: a gateway sends a [`command::Txn`]. The ENV leader packs all waiting
//! transactions into one [`command::Command::Batch`], which becomes one log entry. `State::apply`
//! assigns a timestamp, executes the transactions in order, gives each its own
//! [`command::Outcome`], and returns outcomes and changes as one `Applied`.
//!
//! The life of a row: it arrives packed. Apply sorts a transaction's rows into one immutable
//! [`Batch`](table_engine::shard::Batch) with the entry's timestamp. Readers and dataflows share
//! this batch. Small batches are merged within apply; large ones outside of it, by
//! [`State::merge_jobs`]. A merge changes nothing that can be read.
//!
//! Caveats:
//! * The batches of a large table are only its newest updates. The others are in parts, which apply
//!   never reads: readers use [`Table`](table_engine::table::Table), and writers [`State::prove`].

pub mod audit;
pub mod command;
pub mod completeness;
pub mod keys;
pub mod lock;
mod new_keys;
pub mod node;
pub mod progress;
pub mod state;
#[cfg(test)]
mod tests;
mod zones;

pub use command::{Batch, Command, NodeOp, Outcome, Txn};
pub use new_keys::NewKeys;
pub use node::{Authority, JoinToken, Leaving, Node, NodeStatus, Placement, ProcessNodes};
pub use state::{Applied, Changes, ReadError, Signal, State};
pub use zones::Zones;
