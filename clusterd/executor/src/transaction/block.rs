//! The begin and the end of transactions: BEGIN, COMMIT, ROLLBACK, pipelines and failures.

use crate::transaction::settings::set_and_report;
use crate::transaction::snapshot::fix_read_point;
use repr::error::Result;
use repr::{Notice, SqlError, SqlState};
use session::Session;
use session::context::Context;
use session::messages::Messages;
use session::statement::output::Output;
use session::statement::portal::close_portals;
use session::transaction::{Block, Transaction};
use syntax::ast::{IsolationLevel, ONE_PHASE, SnapshotId, TransactionMode, TransactionScope};

pub fn reset_transaction(session: &mut Session, block: Block) {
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
    // It has asked for this one snapshot.
    session.txn.read_committed = false;
    Ok(())
}

/// Whether the next statement begins a transaction, for itself or for a pipeline.
pub fn is_between_transactions(txn: &Transaction) -> bool {
    txn.block == Block::Auto
}

/// Begins an implicit transaction, which all statements up to
/// `frontend::run::commit::finish_pipeline` share.
pub fn begin_pipeline(session: &mut Session) {
    if session.txn.block == Block::Auto {
        reset_transaction(session, Block::Implicit);
        session.context.settings.begin_transaction();
    }
}

pub fn abandon_pipeline(session: &mut Session) {
    if session.txn.block == Block::Implicit {
        end_block(session, false);
    }
}

/// Called after an error. A transaction block stays open, as failed, until it is ended.
pub fn fail_transaction(session: &mut Session) {
    session.txn.keep_attempt();
    match session.txn.block {
        Block::Auto => reset_transaction(session, Block::Auto),
        Block::Implicit | Block::Explicit => session.txn.failed = true,
    }
}

/// Ends the transaction block and returns to autocommit mode.
pub fn end_block(session: &mut Session, committed: bool) {
    let before = session.context.settings.reported();
    session.context.settings.end_transaction(committed);
    session.report_changes(&before);
    reset_transaction(session, Block::Auto);
    session.release_locks();
    close_portals(&mut session.portals);
    session.cursors.end_block(committed);
}

/// Ends the transaction of a single SUBSCRIBE, which has nothing to commit.
pub fn end_single_statement(session: &mut Session) {
    if session.txn.block == Block::Auto {
        reset_transaction(session, Block::Auto);
    }
}

pub fn begin(session: &mut Session, modes: &[TransactionMode]) -> Result<()> {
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

pub fn store_read_only(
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
pub fn set_mode(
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
    let is_new =
        context.settings.granted_level(&value) != context.settings.known("transaction_isolation");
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
pub fn check_begun(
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

pub fn rollback_block(session: &mut Session, chain: bool) -> Result<Output> {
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
pub fn modes(context: &Context, txn: &Transaction) -> [TransactionMode; 3] {
    let level = if context.settings.known("transaction_isolation") == "serializable" {
        IsolationLevel::Serializable
    } else if context.settings.read_committed() {
        IsolationLevel::ReadCommitted
    } else {
        IsolationLevel::StrictSerializable
    };
    let access = if txn.read_only {
        TransactionMode::ReadOnly
    } else {
        TransactionMode::ReadWrite
    };
    let is_deferrable = context.settings.known("transaction_deferrable") == "on";
    [
        TransactionMode::Isolation(level),
        access,
        TransactionMode::Deferrable(is_deferrable),
    ]
}

pub fn begin_chained(session: &mut Session, next: Option<[TransactionMode; 3]>) -> Result<()> {
    match next {
        Some(modes) => begin(session, &modes).map(drop),
        None => Ok(()),
    }
}

/// PREPARE TRANSACTION ends the block in any case, as in PostgreSQL without two-phase commit.
pub fn prepare_transaction(session: &mut Session) -> Result<Output> {
    if session.txn.failed {
        return rollback_block(session, false);
    }
    if session.txn.block == Block::Explicit {
        end_block(session, false);
    }
    Err(SqlError::unsupported("PREPARE TRANSACTION", ONE_PHASE))
}

pub fn set_transaction(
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

fn on_or_off(on: bool) -> &'static str {
    if on { "on" } else { "off" }
}

/// The setting that guarantees at least what the level promises.
fn isolation_setting(level: IsolationLevel) -> &'static str {
    match level {
        IsolationLevel::Serializable => "serializable",
        IsolationLevel::ReadUncommitted | IsolationLevel::ReadCommitted => "read committed",
        IsolationLevel::RepeatableRead | IsolationLevel::StrictSerializable => {
            "strict serializable"
        }
    }
}
