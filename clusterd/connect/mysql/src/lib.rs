//! MySQL 8 and MariaDB 10.5, or later, as an upstream server.
//!
//! What this is: a [`connect::Connector`] that copies tables at an exact place of the server's
//! binary log, and then applies every transaction after that place, exactly once. What this is not:
//! it knows neither the SQL nor the catalog of this database, and it leaves nothing on the upstream
//! server.
//!
//! # The life of one change
//!
//! A client commits upstream, and the server sends the transaction's events (`log.rs`).
//! `received.rs` finds where transactions begin and end. For events with rows, `layout.rs` says
//! where the columns are, `cell.rs` reads the values, and `rows.rs` makes rows of them, as it does
//! for a copy. For events with a statement, `statement.rs` says what it does to the tables.
//! `stream.rs` commits whole transactions with their [`Position`], and gathers the next ones
//! meanwhile.
//!
//! A copy (`copy.rs`) is the rows of a snapshot and its position, in one transaction. `source.rs`
//! first brings the other tables to that position.
//!
//! # Caveats
//!
//! * The server does not keep its log for a source. One that stands still for too long has to copy
//!   again.
//! * A position is a place in the files of one server, so a source does not follow a failover.
//! * Changes that the server does not log are not noticed. `docs/reference/mysql.md` lists them.
//! * Crate `mysql_async` logs in and frames events. It holds one event in memory, up to 1 GiB, and
//!   unpacks a compressed transaction of MySQL as a whole. It panics on some malformed packets;
//!   `server.rs` turns that into an error.

#![forbid(unsafe_code)]

mod cascades;
mod cell;
mod charset;
mod copy;
mod error;
mod input;
mod inspect;
mod json;
mod layout;
mod log;
mod open_changes;
mod overlay;
mod position;
mod received;
mod rows;
mod server;
mod settings;
mod size;
mod source;
mod statement;
mod stream;
mod tokens;
mod types;
mod watch;

pub use inspect::{Found, FoundTable, inspect};
pub use position::{BinlogPosition, InvalidPosition, Position};
pub use server::{Server, try_login};
pub use source::{Column, Source, Table, check_copy};
