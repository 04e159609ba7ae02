//! SAVEPOINT and RELEASE. [`session::transaction::savepoint`] explains what they keep.

use crate::transaction::block::store_read_only;
use session::Attempt;

use crate::transaction::unapplied::apply_inserts;
use repr::error::Result;
use session::statement::output::Output;

pub fn set_savepoint(attempt: &mut Attempt<'_>, name: &str) -> Result<Output> {
    attempt.txn.check_block("SAVEPOINT")?;
    begin_subtransaction(attempt, name)?;
    Ok(Output::Complete("SAVEPOINT".to_owned()))
}

/// Sets a savepoint in any kind of block.
pub fn begin_subtransaction(attempt: &mut Attempt<'_>, name: &str) -> Result<()> {
    if let Some(point) = attempt.txn.snapshot().read_point().cloned() {
        apply_inserts(attempt, &point)?;
    }
    let settings = attempt.context.settings.save();
    let bytes = attempt.txn.savepoint_bytes(&settings);
    attempt.txn.reserve(attempt.memory, 0, bytes)?;
    attempt.txn.set_savepoint(name, settings);
    Ok(())
}

pub fn release_savepoint(attempt: &mut Attempt<'_>, name: &str) -> Result<Output> {
    attempt.txn.check_block("RELEASE SAVEPOINT")?;
    end_subtransaction(attempt, name)?;
    Ok(Output::Complete("RELEASE".to_owned()))
}

pub fn end_subtransaction(attempt: &mut Attempt<'_>, name: &str) -> Result<()> {
    let txn = &mut *attempt.txn;
    let at = txn.savepoints().find(name)?;
    let read_only = txn.savepoints().was_read_only(at);
    txn.release(at);
    txn.shrink();
    // SET TRANSACTION READ ONLY ends with the savepoint, unlike other SET statements.
    if txn.status().is_read_only() != read_only {
        store_read_only(attempt.context, txn, read_only)?;
    }
    Ok(())
}
