//! ROLLBACK and ROLLBACK TO. They also close portals and cursors.

use executor::transaction::block::{begin_chained, check_begun, modes};
use executor::transaction::savepoint::roll_back_subtransaction;
use repr::SqlError;
use repr::error::Result;
use session::Session;
use session::statement::output::Output;
use session::transaction::TransactionBlock;
use syntax::ast::ONE_PHASE;

/// Rolls back the implicit transaction, if there is one.
pub(crate) fn abandon_pipeline(session: &mut Session) {
    if session.txn().status().block() == TransactionBlock::Implicit {
        session.end_block(false);
    }
}

pub(crate) fn rollback_block(session: &mut Session, chain: bool) -> Result<Output> {
    check_begun(&mut session.attempt(), "ROLLBACK", chain)?;
    if session.txn().status().is_block() {
        // Savepoints are undone first, and with them READ ONLY.
        let read_only = session
            .txn()
            .savepoints()
            .began_read_only(session.txn().status().is_read_only());
        session.txn_mut().status_mut().set_read_only(read_only);
        let next = chain.then(|| modes(session.context(), session.txn()));
        session.end_block(false);
        begin_chained(&mut session.attempt(), next)?;
    }
    Ok(Output::Complete("ROLLBACK".to_owned()))
}

/// PREPARE TRANSACTION ends the block in any case, as in PostgreSQL without two-phase commit.
pub(crate) fn prepare_transaction(session: &mut Session) -> Result<Output> {
    if session.txn().status().has_failed() {
        return rollback_block(session, false);
    }
    if session.txn().status().block() == TransactionBlock::Explicit {
        session.end_block(false);
    }
    Err(SqlError::unsupported("PREPARE TRANSACTION", ONE_PHASE))
}

pub(crate) fn roll_back_to(session: &mut Session, name: &str) -> Result<Output> {
    session.txn().check_block("ROLLBACK TO SAVEPOINT")?;
    undo_subtransaction(session, name)?;
    Ok(Output::Complete("ROLLBACK".to_owned()))
}

pub(crate) fn undo_subtransaction(session: &mut Session, name: &str) -> Result<()> {
    let at = session.txn().savepoints().find(name)?;
    let number = roll_back_subtransaction(&mut session.attempt(), at)?;
    session.portals_mut().close_since(number);
    Ok(())
}
