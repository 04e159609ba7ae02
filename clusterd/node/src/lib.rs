//! One process as a member of its environment.
//!
//! What this is: [`env`](mod@env) connects the state machine to ENV's Raft group and commits
//! transactions; [`lead`] runs the controller of each CLUSTER that this node leads, and routes
//! reads to leaders; [`replica`] runs the replicas that are placed here; [`membership`] has the
//! duties of ENV's leader and the health of other nodes; [`backup`] is the format of backups.
//!
//! The life of a write: [`env::commit`] batches it with others and sends it to ENV's leader. Every
//! node applies the log entry to its state, and the replicas on that node receive the changes. The
//! life of a read is in [`lead`].
//!
//! What this is not: no SQL and no sessions (crates `session` and `executor`), no listening sockets
//! and no start-up (crate `server`).

pub mod allocator;
pub mod backup;
pub mod env;
pub mod fatal;
pub mod lead;
pub mod maintenance;
pub mod membership;
pub mod named;
pub mod outcome;
pub mod raft_peers;
pub mod replica;
mod wire;

pub use compute::cost;
