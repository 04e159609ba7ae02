//! The dataflow engine of a replica: it keeps views up to date and answers reads of them.
//!
//! What this is: timely worker threads that obey the leader of a CLUSTER ([`protocol::compute`]),
//! render plans ([`plan::lir`]) to differential dataflow, keep the results as arrangements, and
//! hand out snapshots of them at exact timestamps. An arrangement is in the SQL order of its keys.
//!
//! What this is not: it does not plan queries, and it does not decide about holds, compaction or
//! checkpoints: it compacts and captures its traces when told to.
//!
//! The life of one commit: the owner of the tables calls [`ReplicaHandle::commit`]. Each worker
//! passes its share of the rows through the import's filter and projection into every dataflow that
//! reads the table, at the commit's own time; then it advances the inputs of the dataflows that
//! depend on the table, and steps timely. When the frontier of an export passes a time, peeks at
//! that time are answered. Other dataflows do not run: they are known to be unchanged, see
//! `worker/active.rs`.
//!
//! The life of one peek: [`ReplicaHandle::snapshot`] puts it into the mailboxes of the workers that
//! own its keys. Each worker holds it until the preceding commands have been processed and its time
//! is complete, and then contributes its batches. The last worker to do so calls the reply with a
//! [`Snapshot`], which the caller reads on its own thread: workers evaluate no reads. A worker whose
//! export has not changed since the last peek is not asked, see `published.rs`.
//!
//! A dataflow that is behind skips the times that can no longer be read, see `operator/floor.rs`.
//!
//! No operator blocks the others or the reads: each works in small pieces and takes turns, see
//! `pace.rs`.
//!
//! The end of a dataflow: the workers process the drop at different moments. Each refuses peeks
//! from then on, but continues its part of the dataflow until all workers have processed the drop:
//! otherwise another worker's frontier could pass times for which this part is missing.
//!
//! A replica may have several processes, which form one timely cluster: see `network.rs` for their
//! bytes, `worker/peers.rs` for what they agree on, and `worker/routine.rs` for how one halts. A
//! [`ReplicaHandle`] then stands for one process, and answers peeks only with the rows that it owns.
//!
//! Caveats:
//! * Reductions, top-k, distinct and threshold rely on the total order of time. A recursion has
//!   simpler operators of its own, see `render/recursion.rs`.
//! * Subscriptions, dataflows with a temporal filter, dropped dataflows that are still imported,
//!   and the importers of these run for every commit.
//! * A group lives on one worker, so one huge group does not use several.
//! * Traces move to disk when memory is short, see `trace.rs`. Recursions, errors, and a group while
//!   it is changed must fit into memory.

mod account;
mod broadcast;
mod checkpoint;
mod config;
pub mod cost;
mod data;
mod feed;
mod mailbox;
mod measure;
mod network;
mod operator;
mod pace;
mod partial_answer;
mod peek;
mod published;
#[cfg(test)]
mod random;
mod render;
mod replica;
mod snapshot;
mod sync;
mod tables;
mod trace;
mod worker;

pub use account::{DataflowUse, DataflowUses, to_give_up};
pub use checkpoint::{Checkpoint, CheckpointMember, CheckpointWriter, STATE_VERSION};
pub use config::{ProcessConfig, ReplicaConfig, ResponseSink};
pub use data::shape::Shape;
pub use feed::{
    FeedError, TableChanges, TableFeed, TableScan, TableSnapshot, TableUpdates, TableWrite, Written,
};
pub use network::{Halt, Incoming, Link, MalformedMessage, Outgoing};
pub use partial_answer::PartialAnswer;
pub use peek::{PendingPeek, Reply, SnapshotError};
pub use protocol::instance::BuildPolicy;
pub use replica::{Replica, ReplicaHandle};
pub use snapshot::{Range, Snapshot};
pub use trace::budget::ViewStorage;
pub use trace::exert::Exertion;
pub use worker::is_temporary;
