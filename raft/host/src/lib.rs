//! The seams between the project and the machine: time, randomness, files, tasks, metrics.
//!
//! Code that runs in simulations is handed an `Arc<dyn Clock>`, `Arc<dyn Disk>`, `Arc<dyn Rng>` or
//! `Arc<dyn Spawn>`, so a test can replace each of them by a simulated one and replay a run from a
//! seed. The `clippy.toml` of `raft`, `mesh` and `storage` bans the direct calls. Crates without
//! such a ban, such as `cli`, may use files and start threads themselves.
//!
//! Code that differs between Linux and macOS is here, too: in [`os`], and beside the real clock, disk
//! and memory.
//!
//! What this is not: it has no policy. It knows nothing of logs, nodes or SQL; a retry, a time-out
//! or a format belongs to the caller.
//!
//! Life of one request: a crate asks [`Disk`] for a [`DiskFile`], writes at a position, calls
//! [`DiskFile::sync_data`]; with [`RealDisk`] these are `pwrite` and `fdatasync`, with
//! [`sim::SimDisk`] they change a table in memory which forgets everything unsynced when
//! [`sim::SimDisk::crash`] is called.
//!
//! Caveats: [`Clock::wall_us`] may jump in either direction, so no correctness may hang on it. A
//! failed [`DiskFile::sync_data`] leaves the file's durable content unknown: the caller has to stop
//! the process, since a second call may report success for data that the kernel has dropped.

#![forbid(unsafe_code)]

mod blocking;
mod clock;
mod disk;
pub mod inline_polling;
mod memory;
pub mod metrics;
pub mod os;
mod panics;
pub mod print;
mod processor;
mod rng;
pub mod sim;
mod skew;
mod spawn;

pub use blocking::block_in_place;
pub use clock::{Clock, Instant, RealClock, after, within};
pub use disk::{Disk, DiskFile, DiskLock, OpenMode, RealDisk};
pub use memory::Memory;
pub use panics::log_caught_panics_once;
pub use processor::{measure_cpu_seconds, thread_cpu_time};
pub use rng::{RealRng, Rng};
pub use skew::{ClockOrderError, SkewedClock};
pub use spawn::{
    Begin, BoxFuture, Next, Routine, STACK_BYTES, Spawn, TaskHandle, TaskPanicked, ThreadHandle,
    TokioSpawn,
};

use std::sync::Arc;

/// All four seams together, as most constructors take them. Clones share them.
#[derive(Clone)]
pub struct Host {
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Files.
    pub disk: Arc<dyn Disk>,
    /// Randomness.
    pub rng: Arc<dyn Rng>,
    /// Tasks and threads.
    pub spawn: Arc<dyn Spawn>,
}

impl Host {
    /// The real machine. Must be called within the tokio runtime on which tasks are to run.
    pub fn real() -> Host {
        Host {
            clock: Arc::new(RealClock::new()),
            disk: Arc::new(RealDisk),
            rng: Arc::new(RealRng),
            spawn: Arc::new(TokioSpawn::current()),
        }
    }
}
