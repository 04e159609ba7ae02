//! SAVEPOINT, RELEASE and ROLLBACK TO. [`session::transaction::savepoint`] explains what they keep.

use crate::transaction::block::store_read_only;
use crate::transaction::locks;
use crate::transaction::refresh::rebase_restored;
use crate::transaction::unapplied::apply_inserts;
use repr::error::Result;
use session::Session;
use session::context::Context;
use session::statement::output::Output;
use session::transaction::Transaction;

pub fn set_savepoint(session: &mut Session, name: &str) -> Result<Output> {
    session.txn.check_block("SAVEPOINT")?;
    begin_subtransaction(session, name)?;
    Ok(Output::Complete("SAVEPOINT".to_owned()))
}

/// Sets a savepoint in any kind of block.
pub fn begin_subtransaction(session: &mut Session, name: &str) -> Result<()> {
    if let Some(point) = session.txn.read_point.clone() {
        apply_inserts(session, &point)?;
    }
    let settings = session.context.settings.save();
    let bytes =
        session.txn.held_bytes(session.txn.write_bytes) + session.txn.savepoint_bytes(&settings);
    session.memory.hold(&mut session.txn.memory, bytes)?;
    session.txn.set_savepoint(name, settings);
    Ok(())
}

pub fn release_savepoint(
    context: &mut Context,
    txn: &mut Transaction,
    name: &str,
) -> Result<Output> {
    txn.check_block("RELEASE SAVEPOINT")?;
    end_subtransaction(context, txn, name)?;
    Ok(Output::Complete("RELEASE".to_owned()))
}

pub fn end_subtransaction(context: &mut Context, txn: &mut Transaction, name: &str) -> Result<()> {
    let at = txn.savepoints.find(name)?;
    let read_only = txn.savepoints.open[at].read_only;
    txn.release(at);
    txn.shrink();
    // SET TRANSACTION READ ONLY ends with the savepoint, unlike other SET statements.
    if txn.read_only != read_only {
        store_read_only(context, txn, read_only)?;
    }
    Ok(())
}

pub fn roll_back_to(session: &mut Session, name: &str) -> Result<Output> {
    session.txn.check_block("ROLLBACK TO SAVEPOINT")?;
    undo_subtransaction(session, name)?;
    Ok(Output::Complete("ROLLBACK".to_owned()))
}

pub fn undo_subtransaction(session: &mut Session, name: &str) -> Result<()> {
    let at = session.txn.savepoints.find(name)?;
    let (number, settings) = session.txn.undo(at);
    session.txn.shrink();
    if session.context.settings.differ_from(&settings) {
        let before = session.context.settings.reported();
        session.context.settings.restore(settings);
        session.report_changes(&before);
    }
    session.portals.close_since(number);
    session.cursors.close_since(number);
    locks::roll_back(session, number);
    rebase_restored(&mut session.txn)
}
