//! The checkpoints of a replica. Each of its processes stores its own share of one.
//!
//! ```text
//! schedule, on process 0           writer, on every process
//! orders a capture          -->    writes the traces and a manifest
//!                           <--    Written
//! when all have: Keep       -->    removes the manifest before it
//! ```
//!
//! So all processes always have some checkpoint in common, and an instance resumes from the newest such. A
//! replica without one first tries to [`copy`] that of another.

pub mod copy;
mod schedule;
mod store;
mod writer;

pub(super) use schedule::{CheckpointSchedule, OtherProcess};
pub(super) use store::{CheckpointStore, OpenCheckpoints};
pub(super) use writer::ShareWriter;
