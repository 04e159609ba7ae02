//! Replicated logs: one write-ahead log per process, and on it one Raft group for the environment
//! and one per CLUSTER.
//!
//! This is the only crate that knows openraft. Its interface: [`Wal`], the process's log;
//! [`RaftGroup`], a member of a group, with `propose` and `read_index`; [`StateMachine`], what a
//! group replicates; [`Peers`], how requests of Raft travel. What this is not: it does not know
//! what an entry means, and has no network of its own.
//!
//! Life of one proposal: [`RaftGroup::propose`] hands the bytes to openraft's core task, which
//! appends them to the group's log (`store`) and to the followers; the log's writer thread gathers
//! the appends of all groups into one batch, writes it, syncs once, and reports ([`wal`]); once a
//! quorum has the entry, the apply task gives the whole run of committed entries to the state
//! machine (`machine`), and the response travels back, unencoded, to the proposer.
//!
//! Caveats: openraft is pinned exactly; formats on disk and on the wire are our own
//! (`codec`, `rpc`), so a new version of it changes neither. A term has at most one leader, as in
//! the paper: fencing by term depends on it. Reads use ReadIndex, never a lease (`read_index`). A
//! node that was leader before a restart has to be elected again. openraft keeps no time:
//! `election` does, with timeouts that follow the network (`timeouts`).

#![forbid(unsafe_code)]

mod check_quorum;
mod codec;
mod commit_delay;
mod committed;
mod config;
mod disk_check;
mod disks;
mod election;
mod error;
mod found;
mod group;
mod learners;
mod log_syncs;
mod machine;
mod network;
mod peers;
mod read_index;
mod readmit;
mod recover;
mod rpc;
mod runtime;
mod server;
mod slow_leader;
mod snapshot;
mod store;
mod terms;
mod timeouts;
mod types;
mod vote_wait;
pub mod wal;

pub use config::{Election, GroupClass, GroupConfig};
pub use error::{GroupError, ProposeError, ReadError, SnapshotError};
pub use found::found_with_state;
pub use group::{GroupStatus, Progress, Proposed, RaftGroup, remove_group};
pub use learners::InUse;
pub use machine::{Committed, SnapshotWriter, StateMachine};
pub use peers::{LocalPeers, NoPeers, PeerError, Peers, Responder, RpcKind};
pub use read_index::{Claim, VoterConfirmation};
pub use recover::{SurvivingLog, force_single_voter, remains, replay};
pub use runtime::simulate_this_thread;
pub use types::Member;
pub use wal::{LogPos, Wal, WalConfig, WalError, WrittenBy};

use std::sync::Arc;

/// Id of a Raft group: 0 is ENV, others are CLUSTER ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u64);

/// ENV's group.
pub const ENV_GROUP: GroupId = GroupId(0);

/// Called when this process must not go on: the log or a group failed in a way that leaves its
/// state unknown. It is expected to end the process, and may be called more than once, from any
/// thread.
pub type FatalHook = Arc<dyn Fn(&(dyn std::error::Error + 'static)) + Send + Sync>;
