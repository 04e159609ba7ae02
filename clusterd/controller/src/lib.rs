//! The controller of one CLUSTER: the decisions of its Raft group's leader.
//!
//! What this is: a pure state machine. [`Controller::step`] takes an [`Event`] and appends
//! [`Action`]s; a driver (in crate `node`) carries those out. What this is not: it has no sockets,
//! no clock and no log. The group's replicated state is [`log::LogState`]; the driver applies it
//! and reports committed entries to the controller. Peeks do not go through `step`: they need only
//! a [`holds::ReadHold`] and [`routes::Route`]s, and [`asking::PeekAttempt`] decides which replicas
//! to ask and which answer counts.
//!
//! The life of a dataflow: a catalog entry with a plan becomes known to the controller
//! ([`Event::CatalogChanged`]). ENV holds its inputs at the timestamp that created it. Each replica
//! is told to create it. From then on every tick proposes a *grant* for it: the frontier up to
//! which its history may be compacted, `read_window` behind the last timestamp, and not beyond any
//! lease, hold or importing dataflow. Only when the grant is committed in the CLUSTER's log may the
//! replicas compact up to it, and ENV is asked to raise the holds on the inputs. So at all times
//! `hold(inputs of D) <= grant(D)`, and a replica that re-creates D at its grant can read its
//! inputs. Dataflows that nothing holds back share one *common grant* ([`Grants`]), so a tick costs
//! nothing for them.
//!
//! The life of a leadership: the driver reports [`Event::BecameLeader`] after the group's no-op is
//! applied. Each connected replica is sent Hello and answers with its inventory. Dataflows with
//! equal hash are kept, missing ones are created at their grant, others are dropped. The controller
//! keeps no state that cannot be recovered from the catalog, the log and the replicas: the commands
//! for a replica are always computed from the desired dataflows, never replayed.
//!
//! The life of a failure: a replica reports a dataflow that it could not build or had to stop. The
//! other replicas continue to serve it. The replica is told to retry after a while, with growing
//! pauses, and immediately when something else was dropped; see `retry`.
//!
//! In addition, [`placement`] decides for ENV's leader on which nodes replicas run and which nodes
//! vote in each CLUSTER's group, and [`runners`] decides for a CLUSTER's leader which node runs
//! which connector.
//!
//! Caveats:
//! * Commands are numbered from 1 per epoch and replica, across connections; commands lost with a
//!   connection leave a gap before the next Hello.
//! * Temporary dataflows (subscriptions, one-shot queries) are not in the log: a new leader drops
//!   them and the gateways request them again.

#![forbid(unsafe_code)]

pub mod asking;
pub mod builds;
pub mod checkpoints;
mod controller;
pub mod desired;
mod event;
mod frontiers;
mod grant_table;
mod grants;
pub mod holds;
mod hydration;
pub mod log;
mod order;
pub mod placement;
mod replica;
mod resume;
mod retry;
pub mod routes;
pub mod runners;
mod transient;

#[cfg(test)]
mod tests;

pub use asking::{Next, PeekAttempt};
pub use controller::{Config, Controller};
pub use desired::{Desired, DesiredChanges, DesiredDataflows};
pub use event::{Action, Event};
pub use frontiers::{ExportFrontier, FrontierTable};
pub use grant_table::Grants;
pub use holds::{HoldError, HoldTable, ReadHold};
pub use hydration::Hydration;
pub use resume::Resume;
pub use routes::{Route, Routes};
