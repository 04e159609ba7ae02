//! The tests of a replica that can share a process. `costs` and `runaway` measure their own.

#[path = "../support/counting_clock.rs"]
mod counting_clock;
#[path = "../support/engine.rs"]
mod engine;
#[path = "../support/lir.rs"]
mod lir;
#[path = "../support/random.rs"]
mod random;

mod dataflows;
mod recursion;
mod replica;
