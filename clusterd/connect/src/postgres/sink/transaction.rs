//! Begins and ends the transactions of a sink.
//!
//! Behind a pooler, a session serves other clients between two transactions. So all settings and
//! locks end with the transaction.
//!
//! A new runner ends the session in which its predecessor has a transaction open, because a frozen
//! runner would keep its rows locked for ever. Meanwhile it holds [`RunnerLock::TransactionEnd`], so
//! that session cannot commit and pass to another client between being found and being ended.

use crate::error::quote_text;
use crate::postgres::inspect::{one, text};
use crate::postgres::runner_lock::{LOCK_ATTEMPTS, RunnerLock};
use crate::postgres::wire::{Connection, TRANSACTION_SETTINGS};
use crate::{Error, Target};
use fault_injection::Bug;

const BEGIN: &str = "begin isolation level read committed";
/// A lock must show in the status. Triggers expect the usual search path, and their notices would
/// fill the socket while the sink is sending.
const SETTINGS: &[(&str, &str)] = &[
    ("lock_timeout", "5s"),
    ("search_path", "\"$user\", public"),
    ("client_min_messages", "error"),
];

pub(super) struct TransactionControl<'a> {
    sink: &'a str,
    /// A SELECT that changes the settings of a transaction.
    configure: String,
}

impl<'a> TransactionControl<'a> {
    pub fn new(sink: &'a str, connection: &Connection) -> Self {
        let mut settings = [TRANSACTION_SETTINGS, SETTINGS].concat();
        settings.extend((connection.version >= 17).then_some(("transaction_timeout", "0")));
        let calls = Vec::from_iter(settings.iter().map(|(name, value)| {
            format!(
                "pg_catalog.set_config('{name}', {}, true)",
                quote_text(value)
            )
        }));
        TransactionControl {
            sink,
            configure: format!("select {}", calls.join(", ")),
        }
    }

    /// Begins a transaction that will commit no changes.
    pub async fn begin_check(&self, connection: &mut Connection) -> Result<(), Error> {
        let sql = format!("{BEGIN}; {}", self.configure);
        connection.query(&sql).await.map(drop)
    }

    /// Begins the first transaction of a runner, in place of one that its predecessor has open.
    pub async fn begin_takeover(
        &self,
        connection: &mut Connection,
        target: &dyn Target,
    ) -> Result<(), Error> {
        let TransactionControl { sink, configure } = self;
        if Bug::DeposedSinkWrites.is_active() {
            return self.begin_check(connection).await;
        }
        let lock = format!(
            "select pg_try_advisory_xact_lock({})",
            RunnerLock::Owner.key_sql(sink)
        );
        // One message, so that a runner cannot freeze with this lock.
        let end_holder = format!(
            "{BEGIN}; {configure}, pg_advisory_xact_lock({}); {}; commit",
            RunnerLock::TransactionEnd.key_sql(sink),
            RunnerLock::Owner.end_holders_sql(sink)
        );
        for _ in 0..LOCK_ATTEMPTS {
            self.begin_check(connection).await?;
            if text(&one(connection.query(&lock).await?)?, 0)? == "t" {
                return Ok(target.verify_claim().await?);
            }
            connection.query("rollback").await?;
            target.verify_claim().await?;
            tracing::info!(sink, "ending the transaction of an earlier runner");
            connection.query(&end_holder).await?;
        }
        Err(Error::SlotBusy {
            slot: (*sink).to_owned(),
        })
    }

    /// Queues the statements that begin a transaction with changes. Returns their row counts.
    pub fn queue_begin(&self, connection: &mut Connection) -> Result<Vec<usize>, Error> {
        let mut configure = self.configure.clone();
        if !Bug::DeposedSinkWrites.is_active() {
            configure += &format!(
                ", pg_advisory_xact_lock({})",
                RunnerLock::Owner.key_sql(self.sink)
            );
        }
        for statement in [BEGIN, &configure, "set constraints all deferred"] {
            connection.queue(statement, &[])?;
        }
        Ok(vec![0, 1, 0])
    }

    pub async fn commit(&self, connection: &mut Connection) -> Result<(), Error> {
        self.end(connection, "commit").await
    }

    pub async fn roll_back(&self, connection: &mut Connection) -> Result<(), Error> {
        self.end(connection, "rollback").await
    }

    async fn end(&self, connection: &mut Connection, statement: &str) -> Result<(), Error> {
        let key = RunnerLock::TransactionEnd.key_sql(self.sink);
        let sql = format!("select pg_advisory_xact_lock_shared({key}); {statement}");
        connection.query_unlimited(&sql).await.map(drop)
    }
}
