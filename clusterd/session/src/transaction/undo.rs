//! Takes back a statement of a block that has to run again, before the client has learned anything
//! from it.
//!
//! While such a statement runs, the transaction's reads and claims are only its own. The earlier
//! ones are set aside, so nothing here costs more in a long transaction.

use crate::transaction::claims::{Claim, ClaimTarget};
use crate::transaction::{ReadSet, Transaction};
use repr::ShardId;
use state::State;
use std::mem::{replace, take};
use std::sync::Arc;

/// The transaction before the running statement.
pub struct StatementUndo {
    pub(super) reads: ReadSet,
    pub(super) claims: Vec<Claim>,
    scratch: Option<Arc<State>>,
    /// The numbers of all and of unapplied updates, and of loads.
    writes: Vec<(ShardId, usize, usize, usize)>,
    write_bytes: usize,
}

pub fn begin_statement(txn: &mut Transaction) {
    keep_statement(txn);
    let writes = txn.writes.iter();
    txn.undo = Some(StatementUndo {
        writes: writes
            .map(|(shard, w)| (*shard, w.updates.len(), w.unapplied, w.loads.len()))
            .collect(),
        reads: take(&mut txn.reads),
        claims: take(&mut txn.claims),
        scratch: txn.scratch.clone(),
        write_bytes: txn.write_bytes,
    });
}

/// From now on the statement cannot be taken back.
pub fn keep_statement(txn: &mut Transaction) {
    if let Some(before) = txn.undo.take() {
        let reads = replace(&mut txn.reads, before.reads);
        txn.reads.extend(reads);
        let claims = replace(&mut txn.claims, before.claims);
        txn.claims.extend(claims);
    }
}

/// The statement must only have added updates or loads: no truncation, no bulk and no DDL.
pub fn undo_statement(txn: &mut Transaction) {
    let Some(before) = txn.undo.take() else {
        return;
    };
    for Claim { shard, target } in replace(&mut txn.claims, before.claims) {
        if let ClaimTarget::Reference {
            side,
            constraint,
            key,
            ..
        } = target
        {
            txn.references.keys(side, (shard, constraint)).remove(&key);
        }
    }
    txn.references.noted = Default::default();
    txn.writes.retain(|shard, writes| {
        let Ok(at) = before.writes.binary_search_by_key(shard, |w| w.0) else {
            return false;
        };
        let (_, count, unapplied, loads) = before.writes[at];
        writes.loads.truncate(loads);
        writes.updates.truncate(count);
        writes.unapplied = unapplied;
        true
    });
    (txn.reads, txn.scratch) = (before.reads, before.scratch);
    txn.write_bytes = before.write_bytes;
}
