//! Operations on a session's transaction.
//!
//! - Begin and end: [`block`], [`savepoint`], [`settings`].
//! - Reads: [`snapshot`] chooses the read point, [`refresh`] moves it.
//! - Own changes: [`scratch`] collects writes and shows them to later statements, [`catalog_ops`]
//!   does so for DDL. [`references`] checks what the writes owe to foreign keys. [`unapplied`]
//!   keeps inserts out of the scratch state until a statement may read them.
//! - Locks: [`locks`] asks the lock manager and waits, [`claims`] locks the rows that were written,
//!   and [`durable_locks`] enters the client's own locks in the log. `legacy_locks` serves
//!   upgrades. [`speculation`] lets a request ask for all its locks and its read point at once.
//! - Commit: [`commit`] sends the transaction, [`stage`] and [`load`] carry a large one,
//!   and [`rejection`] has the errors. [`temporary`] does what ON COMMIT says, `slots` drops the
//!   replication slots of dropped sources.

pub mod block;

pub mod catalog_ops;
pub mod claims;
pub mod commit;
pub mod conflict;
pub(crate) mod deferrable_keys;
pub mod durable_locks;
pub mod exclusion;
pub(crate) mod legacy_locks;
pub mod load;
pub mod locks;
pub mod names;
pub mod priority;
pub mod references;
pub mod refresh;
pub mod rejection;
pub mod savepoint;
pub mod scratch;
pub mod settings;
mod slots;
pub mod snapshot;
pub mod speculation;
pub mod stage;
pub mod temporary;
pub mod unapplied;
mod view_collations;
