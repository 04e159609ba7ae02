//! A connection that runs one statement at a time, with the transaction commands around it.

use std::cell::Cell;
use std::fmt;

use anyhow::{Context, Result, anyhow};
use harness::Target;
use harness::sql::error_text;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::notice_client::NoticeClient;

pub const SERIALIZATION_FAILURE: &str = "40001";
pub const DEADLOCK_DETECTED: &str = "40P01";
pub const LOCK_NOT_AVAILABLE: &str = "55P03";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    Clusterd,
    Postgres,
}

/// How a statement relates to its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// The statement is a transaction of its own.
    Single,
    /// The statement is in a transaction block, which is rolled back if it fails.
    Block,
    /// The statement follows a savepoint, to which the block returns if it fails.
    Savepoint,
    /// The statement follows a savepoint, to which the block returns in any case.
    Undone,
    /// COMMIT or ROLLBACK.
    End,
}

impl Scope {
    pub fn ends_transaction(self, outcome: &Outcome) -> bool {
        match self {
            Scope::Single | Scope::End => true,
            Scope::Block => outcome.state().is_some(),
            Scope::Savepoint | Scope::Undone => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Statement {
    pub text: String,
    pub scope: Scope,
    /// Takes back what the reset of the theme does not, such as a change of the catalog.
    pub undo: Option<String>,
}

impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let text = &self.text;
        match self.scope {
            Scope::Single => write!(f, "[autocommit] {text}"),
            Scope::Block | Scope::End => write!(f, "{text}"),
            Scope::Savepoint => write!(f, "[in a savepoint] {text}"),
            Scope::Undone => write!(f, "savepoint s; {text}; rollback to s"),
        }
    }
}

#[derive(Clone, Debug)]
pub enum Outcome {
    Done {
        /// None if the statement is not a query.
        rows: Option<Vec<Vec<String>>>,
        count: u64,
        notices: Vec<String>,
    },
    Failed {
        state: String,
        message: String,
    },
}

impl Outcome {
    pub fn rows(&self) -> &[Vec<String>] {
        match self {
            Outcome::Done { rows, .. } => rows.as_deref().unwrap_or_default(),
            Outcome::Failed { .. } => &[],
        }
    }

    /// The number of rows in the command tag, if the statement has succeeded.
    pub fn count(&self) -> Option<u64> {
        match self {
            Outcome::Done { count, .. } => Some(*count),
            Outcome::Failed { .. } => None,
        }
    }

    /// The SQLSTATE, if the statement has failed.
    pub fn state(&self) -> Option<&str> {
        match self {
            Outcome::Done { .. } => None,
            Outcome::Failed { state, .. } => Some(state),
        }
    }

    /// Whether the statement has failed in a way that only concurrent transactions cause.
    pub fn is_abort(&self) -> bool {
        matches!(
            self.state(),
            Some(SERIALIZATION_FAILURE | DEADLOCK_DETECTED | LOCK_NOT_AVAILABLE)
        )
    }

    /// For a query, the last value of its first row; 0 if there is none.
    pub fn last_value(&self) -> Option<i64> {
        let Outcome::Done { rows, .. } = self else {
            return None;
        };
        let value = rows.as_ref()?.first().and_then(|row| row.last());
        Some(value.and_then(|text| text.parse().ok()).unwrap_or(0))
    }

    /// All that two runs must have in common. The text of an error may name another row.
    pub fn summary(&self) -> String {
        match self {
            Outcome::Failed { state, .. } => state.clone(),
            Outcome::Done {
                rows,
                count,
                notices,
            } => {
                let mut parts = match rows {
                    None if *count == 0 => vec!["ok".to_owned()],
                    None => vec![format!("ok {count}")],
                    Some(rows) if rows.is_empty() => vec!["no rows".to_owned()],
                    Some(rows) => (rows.iter().map(|row| format!("({})", row.join(",")))).collect(),
                };
                parts.extend(notices.iter().map(|notice| format!("NOTICE {notice}")));
                parts.join(" ")
            }
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Outcome::Done { .. } => f.write_str(&self.summary()),
            Outcome::Failed { message, .. } => f.write_str(message),
        }
    }
}

pub struct Session {
    connection: NoticeClient,
    pid: i32,
    in_block: Cell<bool>,
}

impl Session {
    pub async fn connect(target: &Target, dialect: Dialect) -> Result<Session> {
        let connection = NoticeClient::connect(target).await?;
        let client = connection.client();
        let pid = client.query_one("select pg_backend_pid()", &[]).await?;
        let session = Session {
            connection,
            pid: pid.try_get(0)?,
            in_block: Cell::new(false),
        };
        session.must("set search_path = interleave").await?;
        if dialect == Dialect::Postgres {
            let settings = "set default_transaction_isolation = serializable; \
                            set deadlock_timeout = '5ms'";
            session.must(settings).await?;
        }
        Ok(session)
    }

    pub fn client(&self) -> &Client {
        self.connection.client()
    }

    pub fn pid(&self) -> i32 {
        self.pid
    }

    pub fn is_in_block(&self) -> bool {
        self.in_block.get()
    }

    /// Runs a statement, after BEGIN and SAVEPOINT and before ROLLBACK as its scope requires.
    pub async fn execute(&self, statement: &Statement) -> Result<Outcome> {
        let scope = statement.scope;
        if scope != Scope::Single && !self.in_block.replace(true) {
            self.must("begin").await?;
        }
        if matches!(scope, Scope::Savepoint | Scope::Undone) {
            self.must("savepoint s").await?;
        }
        let outcome = self.send(&statement.text).await?;
        let cleanup = match (scope, outcome.state()) {
            (Scope::Block, Some(_)) => Some("rollback"),
            (Scope::Savepoint, Some(_)) | (Scope::Undone, _) => Some("rollback to s"),
            (Scope::Block | Scope::Savepoint, None) | (Scope::Single | Scope::End, _) => None,
        };
        if let Some(cleanup) = cleanup {
            self.must(cleanup).await?;
        }
        self.in_block.set(!scope.ends_transaction(&outcome));
        Ok(outcome)
    }

    /// Runs statements that have no reason to fail.
    pub async fn must(&self, text: &str) -> Result<Outcome> {
        match self.send(text).await? {
            Outcome::Failed { message, .. } => Err(anyhow!("{text}: {message}")),
            done @ Outcome::Done { .. } => Ok(done),
        }
    }

    /// Sends the text as it is. Fails only if the connection breaks.
    pub async fn send(&self, text: &str) -> Result<Outcome> {
        let answer = self.client().simple_query(text).await;
        let notices = self.connection.take_notices();
        let messages = match answer {
            Ok(messages) => messages,
            Err(error) => {
                let message = error_text(&error);
                let code = error.code().with_context(|| format!("{text}: {message}"))?;
                let state = code.code().to_owned();
                return Ok(Outcome::Failed { state, message });
            }
        };
        let (mut rows, mut count) = (None, 0);
        for message in messages {
            match message {
                SimpleQueryMessage::RowDescription(_) => _ = rows.get_or_insert_with(Vec::new),
                SimpleQueryMessage::Row(row) => {
                    let value = |column| row.get(column).unwrap_or("NULL").to_owned();
                    let values = (0..row.len()).map(value).collect();
                    rows.get_or_insert_with(Vec::new).push(values);
                }
                SimpleQueryMessage::CommandComplete(rows) => count += rows,
                _ => {}
            }
        }
        Ok(Outcome::Done {
            rows,
            count,
            notices,
        })
    }
}
