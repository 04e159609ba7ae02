//! Simulated implementations of the seams for tests: a disk with fault injection, settable clocks,
//! a seeded generator.

mod clock;
mod disk;
mod jump;
mod rng;

pub use clock::SimClock;
pub use disk::{CrashStyle, Faults, SimDisk};
pub use jump::JumpClock;
pub use rng::SimRng;
