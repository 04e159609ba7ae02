//! Sources, whose tables follow those of another database, and [sinks](sink), which send changes.
//!
//! What this is: the client of an upstream PostgreSQL server that copies the tables of a
//! publication and then applies every committed transaction to the copies, exactly once. What this
//! is not: it knows neither SQL statements nor the catalog nor Raft of this database. It sees the
//! database as a [`Target`], which stores rows together with a position.
//!
//! # The life of one change
//!
//! A client commits upstream. The server decodes the transaction from its log and sends it as a
//! whole (`postgres/pgoutput.rs` reads the messages). `postgres/received.rs` turns its values into
//! rows and collects whole transactions while the ones before are being committed. `batch.rs`
//! merges them: it asks the [`Target`] for old rows, which the server sends only in part, and
//! returns the difference. [`Target::commit`] stores it with the new position in one transaction.
//! Only now `postgres/stream.rs` tells the server that the position is confirmed, so that the
//! server may delete its log up to there.
//!
//! If the process ends before the commit, the next [`run`] gets the change again from the position
//! before it. If it ends afterwards, the position is behind the change.
//!
//! The first copy (`postgres/copy.rs`) is the same in large: the rows of a snapshot, and the
//! position of that snapshot, in one transaction. For a table that comes later, the stream first
//! brings the others to the position of its snapshot.
//!
//! # Who may write
//!
//! A runner that was replaced may still be there, frozen or cut off. [`Target::claim`] makes its
//! commits fail. An advisory lock upstream keeps it away from the replication slot
//! (`postgres/slot.rs`): its successor ends the session that holds the lock, and whoever gets the
//! lock verifies its claim before it touches the slot.
//!
//! # Caveats
//!
//! * A run works with fixed definitions of its tables. When they differ upstream it ends, and the
//!   database changes them for the next run (`postgres/migration.rs`).
//! * ALTER TABLE upstream can rewrite rows without a message. The run notices before the table's
//!   next change, or else within ten seconds.
//! * A batch contains several upstream transactions, so not every state that was visible upstream
//!   is visible here. No state is that was not.
//! * A large upstream transaction is staged in pieces. After an interruption it is read again from its
//!   beginning.
//! * A run decodes on one processor, also with several readers.
//! * When a run has failed, its slot stays, and the upstream server keeps its log for it until
//!   [`postgres::drop_slot`].
//! * Logins by SCRAM do not use channel binding.

#![forbid(unsafe_code)]

mod address_filter;
pub mod batch;
mod error;
mod failure;
pub mod gathering;
mod hidden;
pub mod http;
mod lag;
#[cfg(feature = "model")]
pub mod model;
pub mod postgres;
pub mod recency;
mod runner;
pub mod sink;
mod status;
mod target;
pub mod tls;

pub use address_filter::AddressFilter;
pub use error::{Error, KeyProblem, RowOrigin, ServerError};
pub use failure::{Failure, FailureKind};
pub use gathering::Gathering;
pub use hidden::is_hidden;
pub use lag::Lag;
pub use postgres::{Lsn, Position};
pub use runner::{Backoff, Connector, Ended, FollowOutcome, Run, run};
pub use status::{State, Status, StatusSender};
pub use target::{Claim, TableChanges, TableId, Target, TargetError};
pub use tls::{Tls, TlsMode};
