//! Errors between an upstream server and the database, with hints for the user.

use crate::postgres::login::LoginError;
use crate::postgres::pgoutput::DecodeError;
use crate::{Lsn, TableId, TargetError};
use repr::SqlError;
use std::net::SocketAddr;
use std::{fmt, io};

/// Why a source does not work.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot find the address of host {host:?}")]
    Resolve {
        host: String,
        #[source]
        source: io::Error,
    },
    #[error("host {host:?} has the address {address}, which connections may not use")]
    ForbiddenAddress { host: String, address: SocketAddr },
    #[error("cannot connect to {address}")]
    Connect {
        address: SocketAddr,
        #[source]
        source: io::Error,
    },
    #[error("the upstream server did not answer within {seconds} s: {what}")]
    Timeout { what: &'static str, seconds: u64 },
    #[error("the connection to the upstream server is lost")]
    Lost(#[source] io::Error),
    #[error("the TLS settings of the connection cannot be used: {0}")]
    TlsSettings(&'static str),
    #[error("TLS with the upstream server failed")]
    Tls(#[source] io::Error),
    #[error("the upstream server does not offer TLS")]
    NoTls,
    #[error("cannot log in to the upstream server: {0}")]
    Login(LoginError),
    #[error(transparent)]
    Server(Box<ServerError>),
    #[error("the upstream server does not keep to the protocol: {0}")]
    Protocol(String),
    #[error("the upstream server sent a replication message after {after} that cannot be read")]
    Decode {
        after: Lsn,
        #[source]
        source: DecodeError,
    },

    #[error("the upstream server has version {0}")]
    Version(String),
    #[error("wal_level of the upstream server is {0}")]
    WalLevel(String),
    #[error("publication {0:?} does not exist in the upstream database")]
    NoPublication(String),
    #[error("publication {0:?} has no tables")]
    EmptyPublication(String),
    #[error("publication {publication:?} does not publish the {operation}s of its tables")]
    Unpublished {
        publication: String,
        operation: &'static str,
    },
    #[error("table {table} is not in the publication")]
    NoTable { table: String },
    #[error("table {table} {problem}")]
    NoKey { table: String, problem: KeyProblem },
    #[error(
        "the replica identity of partition {partition} lacks a column of the key of table {table}"
    )]
    PartitionIdentity { table: String, partition: String },
    #[error("table {table} has no published column {column:?}")]
    NoColumn { table: String, column: String },
    #[error("column {column:?} of table {table} has type {type_name}, which is not supported")]
    UnknownType {
        table: String,
        column: String,
        type_name: String,
    },
    #[error("the tables have about {bytes} bytes, and at most {bytes_max} can be copied at once")]
    TooLarge { bytes: u64, bytes_max: u64 },
    #[error("a table was rewritten upstream when its copy began")]
    Rewritten,
    #[error("the copy has given way to an upstream statement that was waiting for its table")]
    GaveWay,
    #[error("cannot copy the table")]
    NotCopied {
        tables: Vec<TableId>,
        #[source]
        source: Box<Error>,
    },

    #[error("table {table} has changed upstream: {change}")]
    Changed {
        ids: Vec<TableId>,
        table: String,
        change: String,
    },
    #[error("cannot read a value of column {column:?} of table {table} {place}")]
    Value {
        id: TableId,
        table: String,
        column: String,
        place: RowOrigin,
        #[source]
        source: SqlError,
    },
    #[error("table {table} differs from the upstream one: {difference}")]
    Diverged {
        id: TableId,
        table: String,
        difference: &'static str,
    },

    #[error("another session keeps using replication slot {slot:?}")]
    SlotBusy { slot: String },
    #[error("replication slot {slot:?} belongs to another database or program")]
    SlotTaken { slot: String },
    #[error("replication slot {slot:?} does not exist")]
    SlotGone { slot: String },
    #[error("replication slot {slot:?} has lost changes: {reason}")]
    SlotLost { slot: String, reason: String },
    #[error("replication slot {slot:?} is at {confirmed}, after this source's position {position}")]
    SlotAhead {
        slot: String,
        confirmed: Lsn,
        position: Lsn,
    },
    #[error(
        "the upstream server is another one (system {found}) than the tables come from ({expected})"
    )]
    OtherSystem { expected: u64, found: u64 },
    #[error(
        "the upstream server has failed over to timeline {timeline}, which lacks changes that this source has"
    )]
    OtherTimeline { timeline: u32 },
    #[error(
        "the log of the upstream server ends at {end}, before this source's position {position}"
    )]
    SetBack { end: Lsn, position: Lsn },

    #[error(transparent)]
    Target(#[from] TargetError),
}

/// Where a row comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RowOrigin {
    #[default]
    Copy,
    /// The transaction whose commit record is here.
    Transaction(Lsn),
}

impl fmt::Display for RowOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RowOrigin::Copy => f.write_str("in its copy"),
            RowOrigin::Transaction(lsn) => write!(f, "in the transaction at {lsn}"),
        }
    }
}

/// Why the rows of a table cannot be told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyProblem {
    /// Neither a primary key nor another replica identity.
    Missing,
    /// Not all columns of the key are published or wanted.
    Hidden,
}

impl fmt::Display for KeyProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            KeyProblem::Missing => "has no primary key and no other replica identity",
            KeyProblem::Hidden => "does not publish all columns of its key",
        })
    }
}

/// An error that PostgreSQL has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("the upstream server reports: {message}{}", .detail.as_ref().map(|d| format!(" ({d})")).unwrap_or_default())]
pub struct ServerError {
    pub sqlstate: String,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
}

/// The hint for tables that can only be copied anew.
const COPY_ANEW: &str = "ALTER SOURCE ... REFRESH copies the tables anew.";

impl Error {
    /// Whether trying again cannot help before a person has done something about this source.
    pub fn is_final(&self) -> bool {
        match self {
            Error::Resolve { .. }
            | Error::Connect { .. }
            | Error::Timeout { .. }
            | Error::Lost(_)
            | Error::Tls(_)
            | Error::NoTls
            | Error::Login(_)
            | Error::Server(_)
            | Error::Protocol(_)
            | Error::ForbiddenAddress { .. }
            | Error::WalLevel(_)
            | Error::SlotBusy { .. }
            | Error::Rewritten
            | Error::GaveWay
            | Error::Target(TargetError::Unavailable(_) | TargetError::Full(_)) => false,
            Error::TlsSettings(_)
            | Error::Decode { .. }
            | Error::NotCopied { .. }
            | Error::Version(_)
            | Error::NoPublication(_)
            | Error::EmptyPublication(_)
            | Error::Unpublished { .. }
            | Error::NoTable { .. }
            | Error::NoKey { .. }
            | Error::PartitionIdentity { .. }
            | Error::NoColumn { .. }
            | Error::UnknownType { .. }
            | Error::TooLarge { .. }
            | Error::Changed { .. }
            | Error::Value { .. }
            | Error::Diverged { .. }
            | Error::SlotTaken { .. }
            | Error::SlotGone { .. }
            | Error::SlotLost { .. }
            | Error::SlotAhead { .. }
            | Error::OtherSystem { .. }
            | Error::OtherTimeline { .. }
            | Error::SetBack { .. }
            | Error::Target(TargetError::Deposed | TargetError::Refused(_)) => true,
        }
    }

    /// Advice for the user.
    pub fn hint(&self) -> Option<String> {
        let hint = match self {
            Error::Server(error) => match error.sqlstate.as_str() {
                _ if error.hint.is_some() => return error.hint.clone(),
                "28P01" | "28000" => {
                    "Check USER and PASSWORD of the connection, and pg_hba.conf upstream."
                }
                "08P01" if error.message.contains("startup parameter") => {
                    "A source needs a connection to the server itself, without a pooler."
                }
                "42501" => {
                    "The role needs the attribute REPLICATION, and SELECT on the tables. With row-level security it also needs BYPASSRLS."
                }
                _ => return None,
            },
            Error::NotCopied { source, .. } => return source.hint(),
            Error::GaveWay => {
                "The copy begins again. One that ALTER SOURCE ... REFRESH TABLE starts does not give way."
            }
            Error::NoTls => "Set ssl = on upstream, or choose the SSL mode 'disable'.",
            Error::Version(_) => "Sources need PostgreSQL 15 or later.",
            Error::WalLevel(_) => {
                "Set wal_level = logical in postgresql.conf and restart the upstream server."
            }
            Error::NoPublication(name) => {
                return Some(format!(
                    "Run there: CREATE PUBLICATION {} FOR TABLE ...",
                    quote_name(name)
                ));
            }
            Error::EmptyPublication(name) => {
                return Some(format!(
                    "Run there: ALTER PUBLICATION {} ADD TABLE ...",
                    quote_name(name)
                ));
            }
            Error::Unpublished { publication, .. } => {
                return Some(format!(
                    "Run there: ALTER PUBLICATION {} SET (publish = 'insert, update, delete, truncate')",
                    quote_name(publication)
                ));
            }
            Error::NoKey { problem, .. } => match problem {
                KeyProblem::Missing => {
                    "Add a primary key that is not DEFERRABLE there, or set REPLICA IDENTITY USING INDEX or FULL."
                }
                KeyProblem::Hidden => "Publish the columns of the key, and do not exclude them.",
            },
            Error::PartitionIdentity { .. } => {
                "Give each partition the replica identity of the table, or REPLICA IDENTITY FULL."
            }
            Error::UnknownType { .. } => "List the column in TEXT COLUMNS or in EXCLUDE COLUMNS.",
            Error::SlotBusy { .. } => {
                "Find out which session it is: see pg_replication_slots there."
            }
            Error::SlotTaken { .. } => {
                "If the connection has named another database before, drop the slot there with pg_drop_replication_slot. Then run ALTER SOURCE ... REFRESH."
            }
            Error::TooLarge { .. } => {
                "Add the tables one after another with CREATE TABLE ... FROM SOURCE, exclude columns, or publish only some rows."
            }
            Error::Changed { .. } | Error::Diverged { .. } => {
                "ALTER SOURCE ... REFRESH TABLE copies it anew."
            }
            Error::SlotGone { .. } => {
                "Somebody has dropped it, the upstream server has failed over, or this environment was restored from a backup. ALTER SOURCE ... REFRESH copies the tables anew."
            }
            Error::Decode { .. }
            | Error::SlotLost { .. }
            | Error::SlotAhead { .. }
            | Error::OtherSystem { .. }
            | Error::OtherTimeline { .. }
            | Error::SetBack { .. }
            | Error::Target(TargetError::Refused(_)) => COPY_ANEW,
            Error::Value { .. } => {
                "Correct the value upstream and run ALTER SOURCE ... REFRESH TABLE. Or create the table again, with the column in TEXT COLUMNS or in EXCLUDE COLUMNS."
            }
            Error::Resolve { .. } | Error::Connect { .. } | Error::Timeout { .. } => {
                "Check HOST and PORT of the connection, and that every node can reach the server."
            }
            Error::ForbiddenAddress { .. } => {
                "Link-local addresses and the ports of this environment's nodes are refused."
            }
            Error::Target(TargetError::Full(_)) => {
                "Free some space. The source then goes on by itself."
            }
            Error::Lost(_)
            | Error::TlsSettings(_)
            | Error::Tls(_)
            | Error::Login(_)
            | Error::Protocol(_)
            | Error::Rewritten
            | Error::NoTable { .. }
            | Error::NoColumn { .. }
            | Error::Target(TargetError::Deposed | TargetError::Unavailable(_)) => return None,
        };
        Some(hint.to_owned())
    }

    /// The message with those of its causes.
    pub fn with_causes(&self) -> String {
        crate::Failure::of(crate::FailureKind::Final, self).message
    }
}

/// A name as an SQL statement has it.
pub(crate) fn quote_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A string as an SQL statement has it, whatever `standard_conforming_strings` is.
pub(crate) fn quote_text(text: &str) -> String {
    format!(" E'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}
