//! The begin and the end of transactions: BEGIN, COMMIT, ROLLBACK, pipelines and failures.

use crate::adapter::prepare::portal::close_portals;
use crate::adapter::run::control::set_and_report;
use crate::adapter::run::notify::{begin_to_listen, settle_listening};
use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::session::context::Context;
use crate::adapter::session::messages::Messages;
use crate::adapter::transaction::failure::Failure;
use crate::adapter::transaction::snapshot::fix_read_point;
use crate::adapter::transaction::{Block, Transaction, commit};
use repr::error::Result;
use repr::{Notice, SqlError, SqlState};
use syntax::ast::{
    IsolationLevel, ONE_PHASE, SnapshotId, Statement, TransactionMode, TransactionScope,
};

impl Session {
    /// Called when the transaction that has exported snapshots ends.
    pub(crate) fn withdraw_snapshots(&mut self) {
        if !self.txn.exported.is_empty() {
            let mut exported = self.adapter.exported.lock();
            self.txn.exported.drain(..).for_each(|id| {
                exported.remove(&id);
            });
        }
    }
}

pub(crate) fn reset_transaction(session: &mut Session, block: Block) {
    if session.txn.block != Block::Auto {
        session.adapter.leases.close(session.key.number);
        session.numbers.forget_uncommitted();
    }
    session.withdraw_snapshots();
    session.txn = Transaction::new(block, session.context.settings.read_only_by_default());
    session.txn.started = (block != Block::Auto).then(|| session.adapter.now());
}

/// SET TRANSACTION SNAPSHOT: the transaction reads what another one reads.
fn import_snapshot(session: &mut Session, id: SnapshotId) -> Result<()> {
    if session.txn.read_point.is_some() {
        let message = "SET TRANSACTION SNAPSHOT must be called before any query";
        return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    let point = session.adapter.exported.lock().get(&id).cloned();
    let point = point.ok_or_else(|| {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "there is no such snapshot",
        )
        .with_detail("The transaction that has exported it has ended, or runs on another node.")
    })?;
    fix_read_point(session, point);
    Ok(())
}

/// Whether the next statement begins a transaction, for itself or for a pipeline.
pub fn is_between_transactions(txn: &Transaction) -> bool {
    txn.block == Block::Auto
}

/// Begins an implicit transaction, which all statements up to [`Session::finish_pipeline`]
/// share.
pub fn begin_pipeline(session: &mut Session) {
    if session.txn.block == Block::Auto {
        reset_transaction(session, Block::Implicit);
        session.context.settings.begin_transaction();
    }
}

/// Commits the implicit transaction, if there is one.
pub async fn finish_pipeline(session: &mut Session) -> Result<()> {
    if session.txn.block != Block::Implicit {
        return Ok(());
    }
    let failed = session.txn.failed;
    let done = if failed {
        Ok(())
    } else {
        commit_or_error(session).await
    };
    end_block(session, !failed && done.is_ok());
    done
}

pub fn abandon_pipeline(session: &mut Session) {
    if session.txn.block == Block::Implicit {
        end_block(session, false);
    }
}

/// Called after an error. A transaction block stays open, as failed, until it is ended.
pub fn fail_transaction(session: &mut Session) {
    match session.txn.block {
        Block::Auto => reset_transaction(session, Block::Auto),
        Block::Implicit | Block::Explicit => session.txn.failed = true,
    }
}

/// Ends the transaction block and returns to autocommit mode.
pub(crate) fn end_block(session: &mut Session, committed: bool) {
    let before = session.context.settings.reported();
    session.context.settings.end_transaction(committed);
    session.report_changes(&before);
    reset_transaction(session, Block::Auto);
    close_portals(&mut session.portals);
    session.cursors.end_block(committed);
}

pub(crate) async fn commit_or_error(session: &mut Session) -> Result<()> {
    let listening = std::mem::take(&mut session.txn.listening);
    if listening.is_empty() {
        return commit::commit(session).await.map_err(Failure::into_error);
    }
    let begun = Box::pin(begin_to_listen(session, &listening)).await?;
    let done = commit::commit(session).await.map_err(Failure::into_error);
    settle_listening(session, &listening, begun, done.is_ok());
    done
}

/// Ends the transaction of a single SUBSCRIBE, which has nothing to commit.
pub fn end_single_statement(session: &mut Session) {
    if session.txn.block == Block::Auto {
        reset_transaction(session, Block::Auto);
    }
}

pub(crate) fn begin(session: &mut Session, modes: &[TransactionMode]) -> Result<()> {
    match session.txn.block {
        Block::Explicit => {
            session.messages.notice(Notice::warning(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "there is already a transaction in progress",
            ));
        }
        // BEGIN in a pipeline makes what the pipeline has done so far part of the block.
        Block::Implicit => {
            session.txn.block = Block::Explicit;
            session.context.settings.keep_modes();
        }
        Block::Auto => {
            reset_transaction(session, Block::Explicit);
            session.context.settings.begin_transaction();
            session.context.settings.keep_modes();
        }
    }
    apply_modes(session, modes)
}

fn apply_modes(session: &mut Session, modes: &[TransactionMode]) -> Result<()> {
    for mode in modes {
        match mode {
            TransactionMode::ReadOnly => {
                set_read_only(&mut session.context, &mut session.txn, true)?
            }
            TransactionMode::ReadWrite => {
                set_read_only(&mut session.context, &mut session.txn, false)?
            }
            TransactionMode::Isolation(level) => {
                set_mode(
                    &mut session.context,
                    &mut session.txn,
                    "transaction_isolation",
                    isolation_setting(*level),
                )?;
            }
            TransactionMode::Deferrable(deferrable) => {
                set_mode(
                    &mut session.context,
                    &mut session.txn,
                    "transaction_deferrable",
                    on_or_off(*deferrable),
                )?;
            }
            TransactionMode::Snapshot(id) => import_snapshot(session, *id)?,
        }
    }
    Ok(())
}

fn set_read_only(context: &mut Context, txn: &mut Transaction, read_only: bool) -> Result<()> {
    let error = |message| Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    if txn.read_only && !read_only {
        if txn.savepoints.are_open() {
            return error("cannot set transaction read-write mode inside a read-only transaction");
        }
        if txn.read_point.is_some() {
            return error("transaction read-write mode must be set before any query");
        }
    }
    store_read_only(context, txn, read_only)
}

pub(super) fn store_read_only(
    context: &mut Context,
    txn: &mut Transaction,
    read_only: bool,
) -> Result<()> {
    txn.read_only = read_only;
    let value = on_or_off(read_only);
    let settings = &mut context.settings;
    settings.set("transaction_read_only", value, true)
}

/// Sets a mode of the current transaction by the name of its setting. In autocommit mode that
/// has no effect: the transaction ends with this statement.
pub(crate) fn set_mode(
    context: &mut Context,
    txn: &mut Transaction,
    name: &str,
    value: &str,
) -> Result<()> {
    let value = context.settings.check(name, value)?;
    if txn.block == Block::Auto {
        return Ok(());
    }
    let is_late = txn.read_point.is_some();
    let is_nested = txn.savepoints.are_open();
    let is_new = value != context.settings.known("transaction_isolation");
    let refused = match name.to_ascii_lowercase().as_str() {
        "transaction_read_only" => return set_read_only(context, txn, value == "on"),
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
        _ => return context.settings.set(name, &value, true),
    };
    Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, refused))
}

/// Reports COMMIT and ROLLBACK outside of a transaction block. They still end an implicit
/// transaction.
fn check_begun(
    txn: &Transaction,
    messages: &mut Messages,
    statement: &str,
    chain: bool,
) -> Result<()> {
    if txn.block == Block::Explicit {
        return Ok(());
    }
    if chain {
        let message = format!("{statement} AND CHAIN can only be used in transaction blocks");
        return Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
    }
    messages.notice(Notice::warning(
        SqlState::NO_ACTIVE_SQL_TRANSACTION,
        "there is no transaction in progress",
    ));
    Ok(())
}

pub(crate) async fn commit_block(session: &mut Session, chain: bool) -> Result<Output> {
    check_begun(&session.txn, &mut session.messages, "COMMIT", chain)?;
    if session.txn.block == Block::Auto {
        return Ok(Output::Complete("COMMIT".to_owned()));
    }
    if session.txn.failed {
        return rollback_block(session, chain);
    }
    let next = chain.then(|| modes(&session.context, &session.txn));
    let done = commit_or_error(session).await;
    end_block(session, done.is_ok());
    done?;
    begin_chained(session, next)?;
    Ok(Output::Complete("COMMIT".to_owned()))
}

pub(crate) fn rollback_block(session: &mut Session, chain: bool) -> Result<Output> {
    check_begun(&session.txn, &mut session.messages, "ROLLBACK", chain)?;
    if session.txn.block != Block::Auto {
        // Savepoints are undone first, and with them READ ONLY.
        session.txn.read_only = session
            .txn
            .savepoints
            .began_read_only(session.txn.read_only);
        let next = chain.then(|| modes(&session.context, &session.txn));
        end_block(session, false);
        begin_chained(session, next)?;
    }
    Ok(Output::Complete("ROLLBACK".to_owned()))
}

/// The modes that AND CHAIN passes to the next transaction: those that apply now, which
/// includes READ ONLY set after a savepoint.
fn modes(context: &Context, txn: &Transaction) -> [TransactionMode; 3] {
    let level = match context.settings.relaxed_reads() {
        true => IsolationLevel::Serializable,
        false => IsolationLevel::StrictSerializable,
    };
    let access = match txn.read_only {
        true => TransactionMode::ReadOnly,
        false => TransactionMode::ReadWrite,
    };
    let is_deferrable = context.settings.known("transaction_deferrable") == "on";
    [
        TransactionMode::Isolation(level),
        access,
        TransactionMode::Deferrable(is_deferrable),
    ]
}

fn begin_chained(session: &mut Session, next: Option<[TransactionMode; 3]>) -> Result<()> {
    match next {
        Some(modes) => begin(session, &modes).map(drop),
        None => Ok(()),
    }
}

/// PREPARE TRANSACTION ends the block in any case, as in PostgreSQL without two-phase commit.
pub(crate) fn prepare_transaction(session: &mut Session) -> Result<Output> {
    if session.txn.failed {
        return rollback_block(session, false);
    }
    if session.txn.block == Block::Explicit {
        end_block(session, false);
    }
    Err(SqlError::unsupported("PREPARE TRANSACTION", ONE_PHASE))
}

pub(crate) fn set_transaction(
    session: &mut Session,
    modes: &[TransactionMode],
    scope: TransactionScope,
) -> Result<Output> {
    match scope {
        TransactionScope::Current if session.txn.block == Block::Auto => {
            session.messages.notice(Notice::warning(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "SET TRANSACTION can only be used in transaction blocks",
            ));
        }
        TransactionScope::Current => apply_modes(session, modes)?,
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
                set_and_report(session, name, value, false)?;
            }
        }
    }
    Ok(Output::Complete("SET".to_owned()))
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
