//! Makes the nodes that an orchestrator runs agree with ENV's state, as a duty of ENV's leader.
//!
//! The life of a round: [`Provisioner::round`] reads the state, then lists what exists. A pure
//! function of both gives the next steps (`pool` for the nodes of replicas, `slots` for core nodes),
//! and the round carries them out. Nothing is remembered that a new leader would need.
//!
//! What this is not: it places no replicas (`controller::placement`), and no statement waits for it.
//!
//! Caveats: a deposed leader may carry out its steps at any later time. So whatever a step deletes
//! must be final in the state: a replica that has ended, a node that was removed.

#![forbid(unsafe_code)]

mod decide;
mod driver;
mod pool;
mod slots;
#[cfg(test)]
mod tests;
mod zones;

pub use decide::Health;
pub use driver::{Leader, Provisioner};
