//! Forms an environment, joins one, and opens the directory in which a node keeps its identity and
//! keys.
//!
//! What this is: the data directory ([`DataDir`]): the node's identity, a lock against a second
//! process, and a count of its starts; in its folder `mesh/` the node's key, its certificate, and
//! the peers that it was told of when it was admitted ([`Member`]); the environment's keys for
//! secrets ([`KeyRing`]); the [`Token`]s that operators pass from one machine to another; and both
//! sides of using one: [`Member::join`] at the joining node, [`MemberJoinHandler`] at the members.
//! What this is not: the log and the snapshots inside the directory belong to crate `raft`; which
//! nodes there are today, and their addresses, is in ENV's state; whether a join token admits a
//! node is decided by an implementation of [`Admission`].
//!
//! The life of one start: [`ClaimedDir::claim`] takes the lock and reads the node's identity. If
//! there is none, the node becomes node 1 of an environment of its own; or, with a bootstrap token,
//! one of the founders of a new one (`form` communicates, `formation` decides); or, with a join
//! token, a later node (`enter`). Then its keys are read and the start is counted. A directory that
//! holds anything else is refused.
//!
//! Caveats: `identity.toml` is written last, so a directory that has one has everything else too.
//! Without it, files in `mesh/` are from an unfinished start, and `mesh/joining.toml` says what the
//! node has promised to others by then. A promise is kept: founders that have agreed on each other
//! form an environment together or none.

#![forbid(unsafe_code)]

mod apart;
mod certificates;
mod data_dir;
mod enter;
mod error;
mod files;
mod form;
mod formation;
mod hex;
mod invitation;
mod join;
mod join_handler;
mod keys;
mod member;
mod rate_limiter;
mod restored;
mod secrets;
mod token;
mod wire;

pub use certificates::Certificates;
pub use data_dir::{ClaimedDir, DataDir, IDENTITY, Identity, LOCK};
pub use error::{OpenError, REPAIR};
pub use invitation::{Invitation, JoinFailed, PrintHook};
pub use join_handler::{Admission, Applicant, MemberJoinHandler, Refused};
pub use keys::{AuthorityKey, Peer, Peers};
pub use member::{Member, env_voters, form_locally};
pub use restored::RestoredDir;
pub use secrets::{KeyRing, SECRETS_KEY, read_keys};
pub use token::{Secret, Token, TokenError};
pub use wire::Admitted;

#[cfg(test)]
mod tests;
