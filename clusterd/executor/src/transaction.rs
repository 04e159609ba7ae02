//! What a session does with its transaction.
//!
//! - Begin and end: [`block`], [`savepoint`], [`settings`].
//! - Reads: [`snapshot`] chooses the read point, [`refresh`] moves it.
//! - Own changes: [`scratch`] collects writes and shows them to later statements, [`catalog_ops`]
//!   does so for DDL. [`references`] checks what the writes owe to foreign keys. [`unapplied`]
//!   keeps inserts out of the scratch state until a statement may read them.
//! - Locks: [`locks`] asks ENV for those that the client wants, [`write_locks`] orders writers.
//! - Commit: [`commit`] sends the transaction, [`stage`] and [`bulk`] send a large one in chunks,
//!   and [`rejection`] has the errors. [`temporary`] does what ON COMMIT says, `slots` drops the
//!   replication slots of dropped sources.

pub mod block;
pub mod bulk;
pub mod catalog_ops;
pub mod commit;
pub(crate) mod conflict;
pub mod load;
pub mod locks;
pub(crate) mod places;
pub mod references;
pub mod refresh;
pub mod rejection;
pub mod savepoint;
pub mod scratch;
pub mod settings;
mod slots;
pub mod snapshot;
pub mod stage;
pub mod temporary;
pub mod unapplied;
pub mod write_locks;
