//! The begin and the end of transactions: BEGIN, COMMIT, ROLLBACK, pipelines and failures.

use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::transaction::failure::Failure;
use crate::adapter::transaction::{Block, Transaction};
use repr::error::Result;
use repr::{Notice, SqlError, SqlState};
use syntax::ast::{
    IsolationLevel, ONE_PHASE, SnapshotId, Statement, TransactionMode, TransactionScope,
};

impl Session {
    pub(crate) fn reset_transaction(&mut self, block: Block) {
        if self.txn.block != Block::Auto {
            self.adapter.leases.close(self.key.number);
            self.numbers.forget_uncommitted();
        }
        self.withdraw_snapshots();
        self.txn = Transaction::new(block, self.context.settings.read_only_by_default());
        self.txn.started = (block != Block::Auto).then(|| self.adapter.now());
    }

    /// Called when the transaction that has exported snapshots ends.
    pub(crate) fn withdraw_snapshots(&mut self) {
        if !self.txn.exported.is_empty() {
            let mut exported = self.adapter.exported.lock();
            self.txn.exported.drain(..).for_each(|id| {
                exported.remove(&id);
            });
        }
    }

    /// SET TRANSACTION SNAPSHOT: the transaction reads what another one reads.
    fn import_snapshot(&mut self, id: SnapshotId) -> Result<()> {
        if self.txn.read_point.is_some() {
            let message = "SET TRANSACTION SNAPSHOT must be called before any query";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        let point = self.adapter.exported.lock().get(&id).cloned();
        let point = point.ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "there is no such snapshot",
            )
            .with_detail("The transaction that has exported it has ended, or runs on another node.")
        })?;
        self.fix_read_point(point);
        Ok(())
    }

    /// Whether the next statement begins a transaction, for itself or for a pipeline.
    pub fn is_between_transactions(&self) -> bool {
        self.txn.block == Block::Auto
    }

    /// Begins an implicit transaction, which all statements up to [`Session::finish_pipeline`]
    /// share.
    pub fn begin_pipeline(&mut self) {
        if self.txn.block == Block::Auto {
            self.reset_transaction(Block::Implicit);
            self.context.settings.begin_transaction();
        }
    }

    /// Commits the implicit transaction, if there is one.
    pub async fn finish_pipeline(&mut self) -> Result<()> {
        if self.txn.block != Block::Implicit {
            return Ok(());
        }
        let failed = self.txn.failed;
        let done = if failed {
            Ok(())
        } else {
            self.commit_or_error().await
        };
        self.end_block(!failed && done.is_ok());
        done
    }

    pub fn abandon_pipeline(&mut self) {
        if self.txn.block == Block::Implicit {
            self.end_block(false);
        }
    }

    /// Called after an error. A transaction block stays open, as failed, until it is ended.
    pub fn fail_transaction(&mut self) {
        match self.txn.block {
            Block::Auto => self.reset_transaction(Block::Auto),
            Block::Implicit | Block::Explicit => self.txn.failed = true,
        }
    }

    /// Ends the transaction block and returns to autocommit mode.
    pub(crate) fn end_block(&mut self, committed: bool) {
        let before = self.context.settings.reported();
        self.context.settings.end_transaction(committed);
        self.report_changes(&before);
        self.reset_transaction(Block::Auto);
        self.close_portals();
        self.cursors.end_block(committed);
    }

    pub(crate) async fn commit_or_error(&mut self) -> Result<()> {
        let listening = std::mem::take(&mut self.txn.listening);
        if listening.is_empty() {
            return self.commit().await.map_err(Failure::into_error);
        }
        let begun = Box::pin(self.begin_to_listen(&listening)).await?;
        let done = self.commit().await.map_err(Failure::into_error);
        self.settle_listening(&listening, begun, done.is_ok());
        done
    }

    /// Ends the transaction of a single SUBSCRIBE, which has nothing to commit.
    pub fn end_single_statement(&mut self) {
        if self.txn.block == Block::Auto {
            self.reset_transaction(Block::Auto);
        }
    }

    pub(crate) fn begin(&mut self, modes: &[TransactionMode]) -> Result<()> {
        match self.txn.block {
            Block::Explicit => {
                self.messages.notice(Notice::warning(
                    SqlState::ACTIVE_SQL_TRANSACTION,
                    "there is already a transaction in progress",
                ));
            }
            // BEGIN in a pipeline makes what the pipeline has done so far part of the block.
            Block::Implicit => {
                self.txn.block = Block::Explicit;
                self.context.settings.keep_modes();
            }
            Block::Auto => {
                self.reset_transaction(Block::Explicit);
                self.context.settings.begin_transaction();
                self.context.settings.keep_modes();
            }
        }
        self.apply_modes(modes)
    }

    fn apply_modes(&mut self, modes: &[TransactionMode]) -> Result<()> {
        for mode in modes {
            match mode {
                TransactionMode::ReadOnly => self.set_read_only(true)?,
                TransactionMode::ReadWrite => self.set_read_only(false)?,
                TransactionMode::Isolation(level) => {
                    self.set_mode("transaction_isolation", isolation_setting(*level))?;
                }
                TransactionMode::Deferrable(deferrable) => {
                    self.set_mode("transaction_deferrable", on_or_off(*deferrable))?;
                }
                TransactionMode::Snapshot(id) => self.import_snapshot(*id)?,
            }
        }
        Ok(())
    }

    fn set_read_only(&mut self, read_only: bool) -> Result<()> {
        let error = |message| Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        if self.txn.read_only && !read_only {
            if self.txn.savepoints.are_open() {
                return error(
                    "cannot set transaction read-write mode inside a read-only transaction",
                );
            }
            if self.txn.read_point.is_some() {
                return error("transaction read-write mode must be set before any query");
            }
        }
        self.store_read_only(read_only)
    }

    pub(super) fn store_read_only(&mut self, read_only: bool) -> Result<()> {
        self.txn.read_only = read_only;
        let value = on_or_off(read_only);
        let settings = &mut self.context.settings;
        settings.set("transaction_read_only", value, true)
    }

    /// Sets a mode of the current transaction by the name of its setting. In autocommit mode that
    /// has no effect: the transaction ends with this statement.
    pub(crate) fn set_mode(&mut self, name: &str, value: &str) -> Result<()> {
        let value = self.context.settings.check(name, value)?;
        if self.txn.block == Block::Auto {
            return Ok(());
        }
        let is_late = self.txn.read_point.is_some();
        let is_nested = self.txn.savepoints.are_open();
        let is_new = value != self.context.settings.known("transaction_isolation");
        let refused = match name.to_ascii_lowercase().as_str() {
            "transaction_read_only" => return self.set_read_only(value == "on"),
            "transaction_isolation" if is_new && is_late => {
                "SET TRANSACTION ISOLATION LEVEL must be called before any query"
            }
            "transaction_isolation" if is_new && is_nested => {
                "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction"
            }
            "transaction_deferrable" if is_nested => {
                "SET TRANSACTION [NOT] DEFERRABLE cannot be called within a subtransaction"
            }
            "transaction_deferrable" if is_late => {
                "SET TRANSACTION [NOT] DEFERRABLE must be called before any query"
            }
            _ => return self.context.settings.set(name, &value, true),
        };
        Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, refused))
    }

    /// Reports COMMIT and ROLLBACK outside of a transaction block. They still end an implicit
    /// transaction.
    fn check_begun(&mut self, statement: &str, chain: bool) -> Result<()> {
        if self.txn.block == Block::Explicit {
            return Ok(());
        }
        if chain {
            let message = format!("{statement} AND CHAIN can only be used in transaction blocks");
            return Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        self.messages.notice(Notice::warning(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            "there is no transaction in progress",
        ));
        Ok(())
    }

    pub(crate) async fn commit_block(&mut self, chain: bool) -> Result<Output> {
        self.check_begun("COMMIT", chain)?;
        if self.txn.block == Block::Auto {
            return Ok(Output::Complete("COMMIT".to_owned()));
        }
        if self.txn.failed {
            return self.rollback_block(chain);
        }
        let next = chain.then(|| self.modes());
        let done = self.commit_or_error().await;
        self.end_block(done.is_ok());
        done?;
        self.chain(next)?;
        Ok(Output::Complete("COMMIT".to_owned()))
    }

    pub(crate) fn rollback_block(&mut self, chain: bool) -> Result<Output> {
        self.check_begun("ROLLBACK", chain)?;
        if self.txn.block != Block::Auto {
            // Savepoints are undone first, and with them READ ONLY.
            self.txn.read_only = self.txn.savepoints.began_read_only(self.txn.read_only);
            let next = chain.then(|| self.modes());
            self.end_block(false);
            self.chain(next)?;
        }
        Ok(Output::Complete("ROLLBACK".to_owned()))
    }

    /// The modes that AND CHAIN passes to the next transaction: those that apply now, which
    /// includes READ ONLY set after a savepoint.
    fn modes(&self) -> [TransactionMode; 3] {
        let level = match self.context.settings.relaxed_reads() {
            true => IsolationLevel::Serializable,
            false => IsolationLevel::StrictSerializable,
        };
        let access = match self.txn.read_only {
            true => TransactionMode::ReadOnly,
            false => TransactionMode::ReadWrite,
        };
        let is_deferrable = self.context.settings.known("transaction_deferrable") == "on";
        [
            TransactionMode::Isolation(level),
            access,
            TransactionMode::Deferrable(is_deferrable),
        ]
    }

    fn chain(&mut self, next: Option<[TransactionMode; 3]>) -> Result<()> {
        match next {
            Some(modes) => self.begin(&modes).map(drop),
            None => Ok(()),
        }
    }

    /// PREPARE TRANSACTION ends the block in any case, as in PostgreSQL without two-phase commit.
    pub(crate) fn prepare_transaction(&mut self) -> Result<Output> {
        if self.txn.failed {
            return self.rollback_block(false);
        }
        if self.txn.block == Block::Explicit {
            self.end_block(false);
        }
        Err(SqlError::unsupported("PREPARE TRANSACTION", ONE_PHASE))
    }

    pub(crate) fn set_transaction(
        &mut self,
        modes: &[TransactionMode],
        scope: TransactionScope,
    ) -> Result<Output> {
        match scope {
            TransactionScope::Current if self.txn.block == Block::Auto => {
                self.messages.notice(Notice::warning(
                    SqlState::NO_ACTIVE_SQL_TRANSACTION,
                    "SET TRANSACTION can only be used in transaction blocks",
                ));
            }
            TransactionScope::Current => self.apply_modes(modes)?,
            TransactionScope::Session => {
                for mode in modes {
                    let (name, value) = match mode {
                        TransactionMode::ReadOnly => ("default_transaction_read_only", "on"),
                        TransactionMode::ReadWrite => ("default_transaction_read_only", "off"),
                        TransactionMode::Isolation(level) => {
                            ("default_transaction_isolation", isolation_setting(*level))
                        }
                        TransactionMode::Deferrable(_) | TransactionMode::Snapshot(_) => continue,
                    };
                    self.set_and_report(name, value, false)?;
                }
            }
        }
        Ok(Output::Complete("SET".to_owned()))
    }
}

/// Statements that begin, end or divide a transaction. They depend on nothing but the session.
pub(crate) fn controls_transaction(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Begin { .. }
            | Statement::Commit { .. }
            | Statement::Rollback { .. }
            | Statement::Savepoint { .. }
            | Statement::ReleaseSavepoint { .. }
            | Statement::RollbackTo { .. }
            | Statement::PrepareTransaction
    )
}

/// Statements that a failed transaction still accepts.
pub(crate) fn ends_transaction(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Commit { .. }
            | Statement::Rollback { .. }
            | Statement::RollbackTo { .. }
            | Statement::PrepareTransaction
    )
}

pub(crate) fn is_end_of_transaction(statements: &[syntax::parse::Parsed]) -> bool {
    statements.iter().all(|p| ends_transaction(&p.statement))
}

pub(crate) fn failed_transaction() -> SqlError {
    SqlError::new(
        SqlState::IN_FAILED_SQL_TRANSACTION,
        "current transaction is aborted, commands ignored until end of transaction block",
    )
}

fn on_or_off(on: bool) -> &'static str {
    match on {
        true => "on",
        false => "off",
    }
}

/// The setting that guarantees at least what the level promises. All levels except `serializable`
/// also keep real-time order.
fn isolation_setting(level: IsolationLevel) -> &'static str {
    match level {
        IsolationLevel::Serializable => "serializable",
        IsolationLevel::ReadUncommitted
        | IsolationLevel::ReadCommitted
        | IsolationLevel::RepeatableRead
        | IsolationLevel::StrictSerializable => "strict serializable",
    }
}
