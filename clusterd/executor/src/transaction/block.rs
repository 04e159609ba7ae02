//! The begin of a transaction block or pipeline, its modes, and its failure.

use crate::transaction::locks;
use crate::transaction::settings::set_and_report;
use crate::transaction::snapshot::fix_read_point;
use repr::error::Result;
use repr::{Notice, SqlError, SqlState};
use session::Attempt;
use session::context::Context;
use session::statement::output::Output;
use session::transaction::{Transaction, TransactionBlock};
use syntax::ast::{IsolationLevel, SnapshotId, TransactionMode, TransactionScope};

/// SET TRANSACTION SNAPSHOT: the transaction reads what another one reads.
fn import_snapshot(attempt: &mut Attempt<'_>, id: SnapshotId) -> Result<()> {
    if attempt.txn.snapshot().read_point().is_some() {
        let message = "SET TRANSACTION SNAPSHOT must be called before any query";
        return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    let point = attempt.adapter.exported_snapshot(id);
    let point = point.ok_or_else(|| {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "there is no such snapshot",
        )
        .with_detail("The transaction that has exported it has ended, or runs on another node.")
    })?;
    fix_read_point(attempt, point);
    // The transaction must keep the imported snapshot for all statements.
    attempt.txn.status_mut().set_read_committed(false);
    Ok(())
}

/// Begins an implicit transaction, which all statements up to
/// `frontend::run::commit::finish_pipeline` share.
pub fn begin_pipeline(attempt: &mut Attempt<'_>) {
    if attempt.txn.status().is_single() {
        attempt.reset_transaction(TransactionBlock::Implicit);
        attempt.context.settings.begin_transaction();
    }
}

/// Called after an error. A transaction block stays open, as failed, until it is ended.
pub fn fail_transaction(attempt: &mut Attempt<'_>) {
    end_single_statement(attempt);
    attempt.txn.status_mut().fail();
    locks::settle(attempt);
}

/// Ends the transaction of a single statement that has nothing to commit.
pub fn end_single_statement(attempt: &mut Attempt<'_>) {
    if attempt.txn.status().is_single() {
        attempt.reset_transaction(TransactionBlock::Auto);
    }
}

pub fn begin(attempt: &mut Attempt<'_>, modes: &[TransactionMode]) -> Result<()> {
    match attempt.txn.status().block() {
        TransactionBlock::Explicit => {
            attempt.messages.notice(Notice::warning(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "there is already a transaction in progress",
            ));
        }

        TransactionBlock::Implicit => {
            attempt.txn.status_mut().make_explicit();
            attempt.context.settings.keep_modes();
        }
        TransactionBlock::Auto => {
            attempt.reset_transaction(TransactionBlock::Explicit);
            attempt.context.settings.begin_transaction();
            attempt.context.settings.keep_modes();
        }
    }
    apply_modes(attempt, modes)
}

fn apply_modes(attempt: &mut Attempt<'_>, modes: &[TransactionMode]) -> Result<()> {
    for mode in modes {
        match mode {
            TransactionMode::ReadOnly => set_read_only(attempt.context, attempt.txn, true)?,
            TransactionMode::ReadWrite => set_read_only(attempt.context, attempt.txn, false)?,
            TransactionMode::Isolation(level) => {
                set_mode(
                    attempt.context,
                    attempt.txn,
                    "transaction_isolation",
                    isolation_setting(*level),
                )?;
            }
            TransactionMode::Deferrable(deferrable) => {
                set_mode(
                    attempt.context,
                    attempt.txn,
                    "transaction_deferrable",
                    on_or_off(*deferrable),
                )?;
            }
            TransactionMode::Snapshot(id) => import_snapshot(attempt, *id)?,
        }
    }
    Ok(())
}

fn set_read_only(context: &mut Context, txn: &mut Transaction, read_only: bool) -> Result<()> {
    let error = |message| Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    if txn.status().is_read_only() && !read_only {
        if txn.savepoints().are_open() {
            return error("cannot set transaction read-write mode inside a read-only transaction");
        }
        if txn.snapshot().read_point().is_some() {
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
    txn.status_mut().set_read_only(read_only);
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
    if txn.status().is_single() {
        return Ok(());
    }
    let is_late = txn.snapshot().read_point().is_some();
    let is_nested = txn.savepoints().are_open();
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
pub fn check_begun(attempt: &mut Attempt<'_>, statement: &str, chain: bool) -> Result<()> {
    if attempt.txn.status().block() == TransactionBlock::Explicit {
        return Ok(());
    }
    if chain {
        let message = format!("{statement} AND CHAIN can only be used in transaction blocks");
        return Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
    }
    attempt.messages.notice(Notice::warning(
        SqlState::NO_ACTIVE_SQL_TRANSACTION,
        "there is no transaction in progress",
    ));
    Ok(())
}

/// The modes that AND CHAIN passes to the next transaction: those that apply now, which
/// includes READ ONLY set after a savepoint.
pub fn modes(context: &Context, txn: &Transaction) -> [TransactionMode; 3] {
    let level = if context.settings.asks_for_serializable() {
        IsolationLevel::Serializable
    } else if context.settings.read_committed() {
        IsolationLevel::ReadCommitted
    } else {
        IsolationLevel::StrictSerializable
    };
    let access = if txn.status().is_read_only() {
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

pub fn begin_chained(attempt: &mut Attempt<'_>, next: Option<[TransactionMode; 3]>) -> Result<()> {
    match next {
        Some(modes) => begin(attempt, &modes).map(drop),
        None => Ok(()),
    }
}

pub fn set_transaction(
    attempt: &mut Attempt<'_>,
    modes: &[TransactionMode],
    scope: TransactionScope,
) -> Result<Output> {
    match scope {
        TransactionScope::Current if attempt.txn.status().is_single() => {
            attempt.messages.notice(Notice::warning(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "SET TRANSACTION can only be used in transaction blocks",
            ));
        }
        TransactionScope::Current => apply_modes(attempt, modes)?,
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
                set_and_report(attempt, name, value, false)?;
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
