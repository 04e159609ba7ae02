//! Loads: writes that go into parts instead of the log.
//!
//! A statement whose rows do not fit into memory calls [`begin`], [`push`] for each chunk, and
//! [`finish`]. The result is applied to the scratch state like any other write, which checks its keys.
//! Rows that a transaction has gathered in memory become a load when they are many: between two
//! statements ([`spill_writes`]), or at the commit.

use session::Attempt;
use session::transaction::bytes_of;
use session::transaction::claims::ClaimTarget;

use catalog::Item;
use host::block_in_place;
use protocol::monitoring::LoadPhase;
use repr::error::Result;
use repr::{Diff, Feature, Row, ShardId};
use session::adapter::lease::ReadLease;
use session::adapter::read_point::ReadPoint;

use session::transaction::ROW_BYTES;
use state::Txn;
use state::command::{Check, Holders, Load, Write};
use table_engine::table::LoadWriter;

use super::catalog_ops::show_own_ops;
use super::claims::claim_table;
use super::references::note_chunk;
use super::scratch::{apply_to_scratch, empty_txn, show_writes};
use super::unapplied::apply_inserts;

/// The rows of a load are handed over in chunks of this size, which stay in the processor's cache.
pub const CHUNK_BYTES: usize = 512 << 10;

/// The size from which on writes to a table are a load. `None` while some node knows no parts.
pub fn threshold(attempt: &Attempt<'_>, point: &ReadPoint, shard: ShardId) -> Option<usize> {
    let state = attempt.txn.snapshot().view(point).0;
    let has_parts = state.shard(shard).is_some_and(|shard| shard.has_parts());
    state
        .catalog()
        .level
        .has(Feature::Parts)
        .then(|| attempt.adapter.env().files().config().load_bytes(has_parts))
}

/// The same for COPY, whose rows may also bypass the log to spare other nodes.
pub fn copy_threshold(attempt: &Attempt<'_>, point: &ReadPoint, shard: ShardId) -> Option<usize> {
    let (usual, env) = (threshold(attempt, point, shard)?, attempt.adapter.env());
    let small = env.batch_load_bytes(shard, attempt.last_commit());
    Some(small.map_or(usual, |small| small.min(usual)))
}

/// Whether a write of this size, for which no query has reserved memory, has to be a load.
pub fn exceeds_memory(
    attempt: &Attempt<'_>,
    point: &ReadPoint,
    shard: ShardId,
    bytes: usize,
) -> bool {
    threshold(attempt, point, shard)
        .is_some_and(|limit| bytes > limit.min(attempt.memory.bytes_max() / 8))
}

pub fn begin(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    shard: ShardId,
    truncate: bool,
) -> Result<LoadWriter> {
    attempt.activity().reset_load();
    let (leases, number) = (attempt.adapter.leases(), attempt.key().number);
    let (context, txn) = (&*attempt.context, &mut *attempt.txn);
    show_own_ops(context, txn, point)?;
    show_writes(context, txn, point)?;
    txn.begin_load(point, || ReadLease::new(leases, number, point.ts));
    txn.snapshot().view(point).0.load_writer(shard, truncate)
}

/// `updates` are as for [`super::scratch::write`].
pub fn push(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    item: &Item,
    writer: &mut LoadWriter,
    updates: &[(Row, Diff)],
) -> Result<()> {
    attempt.cancel.check()?;
    attempt.activity().count_loaded(item.id, updates.len());
    block_in_place(|| {
        note_chunk(attempt, point, item, updates)?;
        super::exclusion::note_chunk(attempt, point, item, updates)?;
        writer.push(updates)
    })
}

pub fn finish(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    item: &Item,
    writer: LoadWriter,
) -> Result<()> {
    let (shard, truncate, deletes) = (writer.shard(), writer.truncates(), writer.deletes());
    attempt.activity().set_load_phase(LoadPhase::Merging);
    let forest = block_in_place(|| writer.finish())?;
    attempt.activity().set_load_phase(LoadPhase::Checking);
    apply_inserts(attempt, point)?;
    let target = if truncate || deletes {
        ClaimTarget::Table
    } else {
        ClaimTarget::NewRows
    };
    claim_table(attempt.txn, point, item, target);
    let (context, txn) = (&*attempt.context, &mut *attempt.txn);
    if txn.status().is_block() {
        txn.references_mut().note_keys(item, false);
    }
    // The load may delete rows that the transaction has inserted, whose keys must still be free
    // then.
    if deletes && txn.may_have_written(shard) {
        txn.remember_all_keys(shard);
    }
    let step = Txn {
        checks: vec![Check::Loaded(Box::new(Load {
            shard,
            forest: forest.clone(),
            holders: Holders::new(),
        }))],
        writes: vec![Write {
            shard,
            updates: vec![],
            truncate,
        }],
        ..empty_txn(context)
    };
    block_in_place(|| apply_to_scratch(context, txn, point, step))
        .inspect_err(|_| txn.remember_all_keys(shard))?;
    txn.rely_on(point, item.id);
    txn.add_load(shard, forest, truncate);
    Ok(())
}

/// Before a statement of a block: frees the memory of the writes since the last savepoint, if it is much.
pub fn spill_writes(attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<()> {
    let txn = &*attempt.txn;
    let bytes_max = attempt
        .adapter
        .env()
        .files()
        .config()
        .tail_bytes
        .min(attempt.memory.bytes_max() / 8);
    if txn.status().is_single()
        || txn.writes().bytes() <= txn.saved_write_bytes() + bytes_max
        || attempt.are_writes_protected()
        || !point.state.catalog().level.has(Feature::Parts)
    {
        return Ok(());
    }
    apply_inserts(attempt, point)?;
    let sizes: Vec<_> = attempt
        .txn
        .writes()
        .by_shard()
        .iter()
        .map(|(shard, writes)| (*shard, bytes_of(&writes.updates)))
        .collect();
    let tables = sizes.len();
    // Tables with few rows stay in memory. They have at most half of the limit.
    for (shard, _) in sizes
        .into_iter()
        .filter(|(_, bytes)| *bytes > bytes_max / 2 / tables)
    {
        if attempt.txn.snapshot().view(point).0.shard(shard).is_none() {
            continue;
        }
        let writer = begin(attempt, point, shard, false)?;
        block_in_place(|| attempt.txn.spill(writer))?;
    }
    attempt.txn.end_spill();
    Ok(())
}

/// The next chunk of rows; `None` at their end.
pub fn next_chunk(
    rows: &mut dyn Iterator<Item = Result<Row>>,
    bytes_max: usize,
) -> Result<Option<Vec<(Row, Diff)>>> {
    block_in_place(|| {
        let (mut chunk, mut bytes) = (vec![], 0);
        while bytes <= bytes_max
            && let Some(row) = rows.next().transpose()?
        {
            bytes += row.byte_len() + ROW_BYTES;
            chunk.push((row, 1));
        }
        Ok(Some(chunk).filter(|chunk| !chunk.is_empty()))
    })
}
