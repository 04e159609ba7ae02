//! SAVEPOINT and RELEASE. [`session::transaction::savepoint`] explains what they keep.

use crate::transaction::block::store_read_only;
use crate::transaction::locks;
use session::Attempt;

use crate::transaction::unapplied::apply_inserts;
use repr::error::Result;
use session::statement::output::Output;

pub fn set_savepoint(attempt: &mut Attempt<'_>, name: &str) -> Result<Output> {
    attempt.txn.check_block("SAVEPOINT")?;
    begin_subtransaction(attempt, name)?;
    Ok(Output::Complete("SAVEPOINT".to_owned()))
}

/// Sets a savepoint in any kind of block, and returns its number.
pub fn begin_subtransaction(attempt: &mut Attempt<'_>, name: &str) -> Result<u64> {
    if let Some(point) = attempt.txn.snapshot().read_point().cloned() {
        apply_inserts(attempt, &point)?;
    }
    let settings = attempt.context.settings.save();
    let bytes = attempt.txn.savepoint_bytes(&settings);
    attempt.txn.reserve(attempt.memory, 0, bytes)?;
    Ok(attempt.txn.set_savepoint(name, settings))
}

pub fn release_savepoint(attempt: &mut Attempt<'_>, name: &str) -> Result<Output> {
    attempt.txn.check_block("RELEASE SAVEPOINT")?;
    end_subtransaction(attempt, attempt.txn.savepoints().find(name)?)?;
    Ok(Output::Complete("RELEASE".to_owned()))
}

/// Undoes all that was done since the savepoint at this position, but keeps the locks. Returns the
/// savepoint's number.
pub fn undo_subtransaction(attempt: &mut Attempt<'_>, at: usize) -> u64 {
    let (number, settings) = attempt.txn.undo(at);
    attempt.txn.shrink();
    attempt.follow_rollback(number, settings);
    number
}

/// As [`undo_subtransaction`], and releases the locks that were taken since.
pub fn roll_back_subtransaction(attempt: &mut Attempt<'_>, at: usize) -> Result<u64> {
    let number = undo_subtransaction(attempt, at);
    locks::roll_back(attempt, number);
    attempt.txn.snapshot_mut().rebase_restored()?;
    Ok(number)
}

/// Releases the savepoint at this position.
pub fn end_subtransaction(attempt: &mut Attempt<'_>, at: usize) -> Result<()> {
    let txn = &mut *attempt.txn;
    let read_only = txn.savepoints().was_read_only(at);
    txn.release(at);
    txn.shrink();
    // SET TRANSACTION READ ONLY ends with the savepoint, unlike other SET statements.
    if txn.status().is_read_only() != read_only {
        store_read_only(attempt.context, txn, read_only)?;
    }
    Ok(())
}
