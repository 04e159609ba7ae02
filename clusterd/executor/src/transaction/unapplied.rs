//! Inserts of a block that are applied to its scratch state only when it may read them.
//!
//! In `BEGIN; COPY t FROM STDIN; COMMIT` nothing reads the new rows. If `t` has no key and no
//! foreign key, no constraint looks at them either, and the scratch state cannot refuse them unless
//! it is nearly full. Such rows only join the transaction's writes, where
//! `ShardWrites::unapplied` counts them. [`apply_inserts`] catches up before anything that could
//! tell the difference: every statement that needs a read point, except those that
//! [`only_inserts`] accepts, and a savepoint. While a savepoint is open, all writes are applied at
//! once, so a rollback or a release never meets such rows.

use crate::transaction::scratch::{apply_to_scratch, empty_txn};
use catalog::Item;
use host::block_in_place;
use planner::Plan;
use planner::plans::WritePlan;
use repr::error::Result;
use repr::{Diff, Feature, Row, ShardId};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::{Compiled, DmlKind};
use session::statement::prepared::Prepared;
use session::transaction::{ROW_BYTES, Transaction};
use state::Txn;
use state::command::Write;
use state::state::STORED_BYTES_MAX;
use table_engine::shard::ROW_OVERHEAD_BYTES;

/// Applying more rows than this would block other sessions on the thread.
const INLINE_ROWS_MAX: usize = 1_000;

/// Whether a statement adds rows and reads none, except by keys and foreign keys.
pub fn only_inserts(prepared: &Prepared) -> bool {
    match &prepared.compiled {
        Compiled::Dml(dml) => {
            dml.kind == DmlKind::Insert && dml.conflict.is_none() && prepared.is_blind_insert()
        }
        Compiled::Plan(plan) => matches!(**plan, Plan::Write(WritePlan::CopyFrom(_))),
        Compiled::Select(_) | Compiled::With(_) => false,
    }
}

/// Whether `updates` only add rows, and certainly fit into the scratch state together with those
/// that it lacks. `write_bytes`: the size of all writes, including these.
pub(super) fn surely_fit(
    txn: &Transaction,
    point: &ReadPoint,
    updates: &[(Row, Diff)],
    write_bytes: usize,
) -> bool {
    let at_most = write_bytes as u64 * ROW_OVERHEAD_BYTES.div_ceil(ROW_BYTES as u64);
    (point.state.catalog().level.has(Feature::Parts)
        || txn.snapshot().view(point).0.stored_bytes() + at_most <= STORED_BYTES_MAX)
        && updates.iter().all(|(_, diff)| *diff == 1)
}

/// Whether new rows of this table, which [`surely_fit`], may be left out of the scratch state.
pub(super) fn may_wait(txn: &Transaction, point: &ReadPoint, item: &Item, shard: ShardId) -> bool {
    let (state, _) = txn.snapshot().view(point);
    txn.status().is_block()
        && !txn.savepoints().are_open()
        && (state.shard(shard)).is_some_and(|shard| shard.key_spaces().is_empty())
        && state.catalog().rules.foreign_keys(item.id).next().is_none()
}

/// Applies the inserts that the scratch state lacks.
pub fn apply_inserts(attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<()> {
    let (context, txn, cancel) = (&*attempt.context, &mut *attempt.txn, attempt.cancel);
    let waiting = txn
        .writes()
        .by_shard()
        .iter()
        .filter(|(_, writes)| writes.unapplied > 0);
    let waiting: Vec<_> = waiting
        .map(|(id, writes)| (*id, writes.unapplied))
        .collect();
    for (shard, rows) in waiting {
        let mut apply = || -> Result<()> {
            while let Some(updates) = txn.writes_mut().next_unapplied(shard) {
                let write = Write {
                    shard,
                    updates,
                    truncate: false,
                };
                let step = Txn {
                    writes: vec![write],
                    ..empty_txn(context)
                };
                apply_to_scratch(context, txn, point, step)?;
                if cancel.is_running() {
                    cancel.check()?;
                }
            }
            Ok(())
        };
        if rows > INLINE_ROWS_MAX {
            block_in_place(apply)?;
        } else {
            apply()?;
        }
    }
    Ok(())
}
