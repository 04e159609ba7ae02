//! Loads: writes that go into parts instead of the log.
//!
//! A statement whose rows do not fit into memory calls [`begin`], [`push`] for each chunk, and
//! [`finish`]. The result is applied to the scratch state like any other write, which checks its keys.
//! Rows that a transaction has gathered in memory become a load when they are many: between two
//! statements ([`spill_writes`]), or at the commit.

use session::transaction::claims::ClaimTarget;
use std::sync::Arc;

use catalog::Item;
use host::block_in_place;
use node::env::transfer::replicate;
use protocol::monitoring::LoadPhase;
use repr::error::Result;
use repr::{Diff, Row, ShardId};
use session::Session;
use session::adapter::lease::ReadLease;
use session::adapter::read_point::ReadPoint;
use session::transaction::load::LoadState;
use session::transaction::{Block, ROW_BYTES};
use state::Txn;
use state::command::{Check, Holders, Load, Proof, Write};
use state::shard::Forest;
use state::state::PARTS_LEVEL;
use state::table::LoadWriter;

use super::catalog_ops::show_ops;
use super::claims::claim_table;
use super::references::note_chunk;
use super::scratch::{apply_to_scratch, empty_txn, show_writes};
use super::snapshot::known_point;
use super::unapplied::apply_inserts;

/// The rows of a load are handed over in chunks of this size, which stay in the processor's cache.
pub const CHUNK_BYTES: usize = 512 << 10;

/// The size from which on writes to a table are a load. `None` while some node knows no parts.
pub fn threshold(session: &Session, point: &ReadPoint, shard: ShardId) -> Option<usize> {
    let state = session.txn.view(point).0;
    let has_parts = state.shard(shard).is_some_and(|shard| shard.has_parts());
    (state.catalog().level >= PARTS_LEVEL)
        .then(|| session.adapter.env.files().config().load_bytes(has_parts))
}

pub fn begin(
    session: &mut Session,
    point: &ReadPoint,
    shard: ShardId,
    truncate: bool,
) -> Result<LoadWriter> {
    session.activity.reset_load();
    let Session {
        context,
        txn,
        adapter,
        key,
        ..
    } = session;
    if txn.scratch.is_none() && !txn.catalog_ops.is_empty() {
        let ops = txn.catalog_ops.clone();
        show_ops(context, txn, &ops, point)?;
    }
    show_writes(context, txn, point)?;
    txn.loads.get_or_insert_with(|| LoadState {
        checked_at: point.ts,
        holders: Holders::new(),
        _lease: (txn.block == Block::Auto)
            .then(|| Arc::new(ReadLease::new(&adapter.leases, key.number, point.ts))),
    });
    txn.view(point).0.load_writer(shard, truncate)
}

/// `updates` are as for [`super::scratch::write`].
pub fn push(
    session: &mut Session,
    point: &ReadPoint,
    item: &Item,
    writer: &mut LoadWriter,
    updates: &[(Row, Diff)],
) -> Result<()> {
    session.cancel.check()?;
    session.activity.count_loaded(item.id, updates.len());
    block_in_place(|| {
        note_chunk(session, point, item, updates)?;
        writer.push(updates)
    })
}

pub fn finish(
    session: &mut Session,
    point: &ReadPoint,
    item: &Item,
    writer: LoadWriter,
) -> Result<()> {
    let (shard, truncate, deletes) = (writer.shard(), writer.truncates(), writer.deletes());
    session.activity.set_load_phase(LoadPhase::Merging);
    let forest = block_in_place(|| writer.finish())?;
    session.activity.set_load_phase(LoadPhase::Checking);
    apply_inserts(session, point)?;
    let target = if truncate || deletes {
        ClaimTarget::Table
    } else {
        ClaimTarget::NewRows
    };
    claim_table(&mut session.txn, point, item, target);
    let Session { context, txn, .. } = session;
    if txn.block != Block::Auto {
        txn.references.note_keys(item);
    }
    // It may delete rows that the transaction has inserted, whose keys must still be free then.
    if deletes && (txn.writes.contains_key(&shard) || txn.savepoints.have_writes()) {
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
    if truncate {
        txn.forget_writes(shard);
    }
    let writes = txn.writes.entry(shard).or_default();
    writes.truncate |= truncate;
    writes.loads.push(forest);
    Ok(())
}

/// Before a statement of a block: frees the memory of the writes since the last savepoint, if it is much.
pub fn spill_writes(session: &mut Session, point: &ReadPoint) -> Result<()> {
    let txn = &session.txn;
    let saved_bytes = txn
        .savepoints
        .open
        .last()
        .map_or(0, |savepoint| savepoint.write_bytes);
    let bytes_max = session
        .adapter
        .env
        .files()
        .config()
        .tail_bytes
        .min(session.memory.bytes_max() / 8);
    if txn.block == Block::Auto
        || txn.write_bytes <= saved_bytes + bytes_max
        || txn.are_writes_protected()
        || point.state.catalog().level < PARTS_LEVEL
    {
        return Ok(());
    }
    apply_inserts(session, point)?;
    let sizes: Vec<_> = session
        .txn
        .writes
        .iter()
        .map(|(shard, writes)| (*shard, bytes_of(&writes.updates)))
        .collect();
    let (mut left, tables) = (
        sizes.iter().map(|(_, bytes)| bytes).sum::<usize>(),
        sizes.len(),
    );
    // Tables with few rows stay in memory. They have at most half of the limit.
    for (shard, bytes) in sizes
        .into_iter()
        .filter(|(_, bytes)| *bytes > bytes_max / 2 / tables)
    {
        if session.txn.view(point).0.shard(shard).is_none() {
            continue;
        }
        let (mut writer, txn) = (begin(session, point, shard, false)?, &mut session.txn);
        let (writes, scratch) = txn
            .writes
            .get_mut(&shard)
            .zip(txn.scratch.as_mut())
            .expect("a block's writes are in its scratch state");
        block_in_place(|| {
            writer.push(&writes.updates)?;
            writes.loads.push(writer.finish()?);
            writes.updates = vec![];
            Arc::make_mut(scratch).flush_private(shard)
        })?;
        left -= bytes;
    }
    session.txn.write_bytes = saved_bytes + left;
    session.txn.shrink();
    Ok(())
}

fn bytes_of(updates: &[(Row, Diff)]) -> usize {
    updates
        .iter()
        .map(|(row, _)| row.byte_len() + ROW_BYTES)
        .sum()
}

/// Copies the parts to other nodes while the commit has no locks yet, and can be cancelled.
pub(super) async fn replicate_loads(session: &mut Session) -> Result<()> {
    let Some(LoadState { holders, .. }) = &mut session.txn.loads else {
        return Ok(());
    };
    let parts = session
        .txn
        .writes
        .values()
        .flat_map(|writes| &writes.loads)
        .flat_map(Forest::parts)
        .cloned()
        .collect();
    session.activity.set_load_phase(LoadPhase::Copying);
    replicate(&session.adapter.env, parts, holders).await
}

/// Takes the transaction's loads, and its other writes to a table if they are as large as one.
pub(super) fn take_loads(session: &mut Session) -> Result<Vec<Check>> {
    let files = Arc::clone(session.adapter.env.files());
    if session.txn.loads.is_none() && session.txn.write_bytes < files.config().load_bytes(true) {
        return Ok(vec![]);
    }
    let point = known_point(&session.adapter, &session.txn);
    let (latest, me) = (
        session.adapter.env.storage().view(),
        *session.context.session(),
    );
    let (state, txn) = (Arc::clone(session.txn.view(&point).0), &mut session.txn);
    let knows_tables = txn.scratch.is_some() || txn.catalog_ops.is_empty();
    let checked_at = txn
        .loads
        .as_ref()
        .map(|loads| loads.checked_at)
        .filter(|_| txn.references.were_unchecked.is_empty());
    let mut checks = vec![];
    for (&shard, writes) in &mut txn.writes {
        let has_parts = state.shard(shard).is_some_and(|shard| shard.has_parts());
        // A load that deletes conflicts with all locked rows.
        let is_unlocked = latest.locks_in_the_way(&me, shard, true, &[]).is_empty();
        if knows_tables
            && is_unlocked
            && state.may_have_parts(shard)
            && bytes_of(&writes.updates) > files.config().load_bytes(has_parts)
        {
            let mut writer = state.load_writer(shard, writes.truncate)?;
            match block_in_place(|| writer.push(&writes.updates).and_then(|()| writer.finish())) {
                Ok(forest) => {
                    writes.loads.push(forest);
                    writes.updates = vec![];
                }
                // The log has room for some deletions even then.
                Err(error) if error.kind().is_no_space() => {}
                Err(error) => return Err(error),
            }
        }
        let forest =
            block_in_place(|| Forest::sum(&files.store(), std::mem::take(&mut writes.loads)))?;
        if !forest.is_empty() {
            let holders = forest
                .parts()
                .filter_map(|part| txn.loads.as_mut()?.holders.remove_entry(&part.id))
                .collect();
            checks.push(Check::Loaded(Box::new(Load {
                shard,
                forest,
                holders,
            })));
            checks.extend(checked_at.map(|at| {
                Check::Proven(Box::new(Proof {
                    shard,
                    at,
                    refusal: None,
                }))
            }));
        }
    }
    Ok(checks)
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
