//! DELETE and UPDATE of many rows of a table that is in memory.
//!
//! A first scan of the table finds the rows that change, and checks the new ones. Deleted rows are
//! identified by their positions in the table ([`state::Command::StageDeletes`]). This takes little
//! space in the log, so it also works when the disk is nearly full. If all rows go, the table is
//! truncated instead. For an UPDATE, a second scan computes the new rows and stages them in chunks.
//! The commit then refers to the staged chunks, on condition that no other transaction has changed
//! the table.
//!
//! If the rows are found by a query over several relations, that query runs first
//! ([`session::transaction::bulk::found`]), and the scans recognize its rows. RETURNING computes
//! its rows again while they are sent, if they are many ([`session::transaction::bulk::returned`]).
//!
//! In a transaction block, the changes are also applied to the block's own copy of the state, where
//! its later statements read them (`block`). COMMIT sends them.

mod block;

use crate::dml::returning_rows;
use crate::query::written::{WrittenRows, read_written};
use crate::query::{self, bind_reads, prepared_block, show_rows};
use crate::transaction::claims::lock_table;
use crate::transaction::commit::{CHUNK_BYTES, send_transaction};
use crate::transaction::places::Places;
use crate::transaction::scratch::{self, check_level};
use catalog::{Item, ItemKind};
use host::block_in_place;
use once::Next;
use optimizer::optimize::{BoundAccess, BoundPath, Execution, SelectPath, TableAccess};
use plan::memory::Pool;
use repr::error::ErrorKind;
use repr::{Diff, Level, Row, RowRef, SqlError};
use session::Session;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::registry::CancelHandle;
use session::statement::compiled::{Compiled, CompiledDml, DmlKind};
use session::statement::new_rows;
use session::statement::params::Params;
use session::transaction::bulk::found::{MatchedRows, held_bytes};
use session::transaction::bulk::returned::{Answer, returned_row};
use session::transaction::bulk::{Bulk, ReadLease, RowChange};
use session::transaction::failure::Failure;
use session::transaction::reads::Read;
use session::transaction::{Block, Queued, ROW_BYTES, Transaction, consolidate};
use state::State;
use state::shard::Shard;
use std::sync::Arc;

/// Up to this size, the changes of an UPDATE are held in memory and written like any others.
pub const UPDATED_BYTES_MAX: usize = 32 << 20;

/// The changes of a DELETE or UPDATE.
pub(super) enum Changes {
    /// All changes, as returned by the plan.
    Few(Vec<(Row, Diff)>),
    Many(Box<Bulk>),
    /// As returned by the plan, for a load.
    Stream(query::written::RowStream),
}

/// Returns the changes of the statement, or a [`Bulk`] if they are too large for memory.
pub(super) async fn changes(
    session: &mut Session,
    dml: &CompiledDml,
    item: &Arc<Item>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Changes, Failure> {
    if let Some(values) = &dml.values_row {
        let row = values.evaluate(params, point.ts, &session.context.eval)?;
        return Ok(Changes::Few(vec![(row, 1)]));
    }
    if let Some(bulk) = large_table(session, dml, item, params, point)? {
        return scan_changes(&session.txn, &session.cancel, point, bulk);
    }
    if let Some(changes) = find_joined_rows(session, dml, item, params, point)? {
        return Ok(changes);
    }
    // The others need all their rows at once.
    let is_row_by_row = !dml.finds_locked
        && session.txn.pending.is_none()
        && !matches!(session.txn.queued, Queued::InRound { .. });
    let bytes_max = item
        .shard()
        .filter(|_| is_row_by_row)
        .and_then(|shard| super::load::threshold(session, dml, point, shard));
    Ok(
        match read_written(session, &dml.exec, &dml.order_by, params, point, bytes_max).await? {
            WrittenRows::Few(rows) => Changes::Few(rows),
            WrittenRows::Many(rows) => Changes::Stream(rows),
        },
    )
}

/// Whether the statement may change more than is held in memory. If so, it needs a transaction
/// of its own.
pub fn walks_large_table(adapter: &Adapter, compiled: &Compiled) -> bool {
    let Compiled::Dml(dml) = compiled else {
        return false;
    };
    let state = adapter.env.storage().view();
    scans_large_table(dml, &state)
}

/// Deletes all rows of a large table that has parts, or in a transaction block.
/// Returns their number; `None` if this is another statement.
pub(super) async fn delete_all(
    session: &mut Session,
    dml: &CompiledDml,
    item: &Item,
    params: &Params,
    point: &ReadPoint,
) -> Result<Option<u64>, Failure> {
    let SelectPath::Table {
        shard,
        access: TableAccess::Scan,
        mfp,
        ..
    } = &dml.exec.path
    else {
        return Ok(None);
    };
    let is_whole = dml.kind == DmlKind::Delete
        && dml.returning.is_none()
        && mfp.predicates.is_empty()
        && mfp.temporal.is_empty();
    // If foreign keys refer to the rows, each of them has to be looked at.
    let (state, _) = session.txn.view(point);
    let is_bulk = session.txn.block == Block::Auto
        && !state.shard(*shard).is_some_and(|shard| shard.has_parts());
    let may_truncate = !is_bulk && session.txn.pending.is_none() && !dml.links;
    let large = state.shard(*shard);
    let large = large.filter(|shard| shard.bytes() > UPDATED_BYTES_MAX as u64);
    let Some(count) = large.map(|shard| shard.rows()) else {
        return Ok(None);
    };
    if !is_whole || !may_truncate {
        return Ok(None);
    }
    bind_reads(session, &dml.exec, params, point, None)?;
    Box::pin(lock_table(session, point, item, *shard)).await?;
    scratch::write(session, point, item, *shard, vec![], true)?;
    Ok(Some(count))
}

/// The table to scan, if it is large and the statement is a transaction of its own.
fn large_table(
    session: &mut Session,
    dml: &CompiledDml,
    item: &Arc<Item>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Option<Bulk>, Failure> {
    if !may_be_bulk(&session.txn, dml, item, point) || !scans_large_table(dml, &point.state) {
        return Ok(None);
    }
    let BoundPath::Table {
        shard,
        access: BoundAccess::Scan,
        mfp,
        ..
    } = bind_reads(session, &dml.exec, params, point, None)?.path
    else {
        return Ok(None);
    };
    let shard = point.state.shard(shard).ok_or(Failure::CatalogMoved)?;
    let changing = RowChange::Plan(prepared_block(session, &mfp));
    let answer = new_answer(&session.context, &session.memory, dml, params, point, true);
    Ok(Some(new_bulk(
        session, dml, item, point, shard, changing, answer,
    )))
}

/// Whether S understands positions of rows, and the table is as it was at the read point.
fn may_be_bulk(txn: &Transaction, dml: &CompiledDml, item: &Item, point: &ReadPoint) -> bool {
    let is_unchanged = match txn.block {
        Block::Auto => !matches!(txn.queued, Queued::InRound { .. }),
        Block::Implicit | Block::Explicit => {
            let shard = item.shard().into_iter().collect();
            txn.catalog_ops.is_empty() && !txn.has_own(&shard, point)
        }
    };
    // A block may have duplicates of a deferrable key for a while.
    let is_deferrable = match &item.kind {
        ItemKind::Table(table) => table.keys.iter().any(|key| key.kind.is_deferrable()),
        _ => false,
    };
    is_unchanged
        && !(is_deferrable && txn.block != Block::Auto)
        && item
            .shard()
            .and_then(|shard| point.state.shard(shard))
            .is_some_and(|shard| !shard.has_parts())
        && txn.pending.is_none()
        && dml.sequences.is_none()
        && !dml.links
        && point.state.catalog().level >= Level(1)
}

fn new_bulk(
    session: &Session,
    dml: &CompiledDml,
    item: &Arc<Item>,
    point: &ReadPoint,
    shard: &Arc<Shard>,
    changing: RowChange,
    answer: Option<Answer>,
) -> Bulk {
    Bulk {
        kind: dml.kind,
        shard: Arc::clone(shard),
        ts: point.ts,
        changing,
        new_rows: new_rows::new_rows(&session.context, &dml.rules, item, point.state.catalog()),
        arity: item.columns().map_or(0, <[_]>::len),
        count: 0,
        places: vec![],
        bytes: 0,
        answer,
        reservation: None,
        _hold: (session.txn.block == Block::Auto)
            .then(|| ReadLease::new(&session.adapter.leases, session.key.number, point.ts)),
    }
}

/// `is_repeatable`: the rows of RETURNING can be computed from the table alone.
fn new_answer(
    context: &Context,
    memory: &Arc<Pool>,
    dml: &CompiledDml,
    params: &Params,
    point: &ReadPoint,
    is_repeatable: bool,
) -> Option<Answer> {
    let returning = dml.returning.as_ref()?;
    let catalog = point.state.catalog();
    let returning = returning_rows(context, returning, params, point.ts, catalog);
    Some(Answer::new(returning, is_repeatable, memory))
}

/// Runs the query that finds rows of a large table with the help of other relations. `None`: this
/// is no such statement, or the query needs a CLUSTER.
fn find_joined_rows(
    session: &mut Session,
    dml: &CompiledDml,
    item: &Arc<Item>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Option<Changes>, Failure> {
    let is_change = match dml.kind {
        DmlKind::Update | DmlKind::Delete => may_be_bulk(&session.txn, dml, item, point),
        DmlKind::Insert | DmlKind::Merge => false,
    };
    let is_computed_here = matches!(dml.exec.path, SelectPath::Interpret { .. })
        && session.context.execution() != Execution::Interpreter
        && !dml.exec.depends_on.iter().any(|id| id.is_system());
    let shard = item.shard().and_then(|shard| point.state.shard(shard));
    let shard = shard.filter(|shard| shard.bytes() > UPDATED_BYTES_MAX as u64);
    let Some(shard) = shard.filter(|_| is_change && is_computed_here) else {
        return Ok(None);
    };
    let BoundPath::Interpret { mir } = bind_reads(session, &dml.exec, params, point, None)?.path
    else {
        return Ok(None);
    };
    let arity = item.columns().map_or(0, <[_]>::len);
    let new_rows = new_rows::new_rows(&session.context, &dml.rules, item, point.state.catalog());
    let mut answer = new_answer(&session.context, &session.memory, dml, params, point, false);
    let (mut rows, mut bytes, mut found) = (vec![], 0, None::<MatchedRows>);
    let mut add = |found: &mut MatchedRows, row: Row, diff| {
        found.add(row.as_ref(), diff)?;
        match &mut answer {
            None => Ok(()),
            Some(answer) => {
                let row = returned_row(dml.kind, arity, row, &new_rows)?;
                answer.add(&row, diff)
            }
        }
    };
    let mut see = |row: RowRef<'_>, diff| {
        let row = row.to_row();
        if let Some(found) = &mut found {
            add(found, row, diff)?;
            return Ok(Next::More);
        }
        bytes += held_bytes(row.as_ref());
        rows.push((row, diff));
        if bytes > UPDATED_BYTES_MAX {
            let found = found.insert(MatchedRows::new(dml.kind, arity, &session.memory));
            for (row, diff) in std::mem::take(&mut rows) {
                add(found, row, diff)?;
            }
        }
        Ok(Next::More)
    };
    // A deleted row may be taken back, as with NOT IN.
    let settled = dml.kind == DmlKind::Update || dml.returning.is_some();
    match show_rows(session, &mir, point, settled, &mut see) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::OutOfMemory => return Ok(None),
        Err(error) => return Err(error.into()),
    }
    let Some(found) = found else {
        return Ok(Some(Changes::Few(if settled {
            rows
        } else {
            consolidate(rows)
        })));
    };
    let changing = RowChange::Found(Arc::new(found));
    let bulk = new_bulk(session, dml, item, point, shard, changing, answer);
    scan_changes(&session.txn, &session.cancel, point, bulk).map(Some)
}

/// Finds and checks all changes. If they are small enough, it returns them as they are.
fn scan_changes(
    txn: &Transaction,
    cancel: &Arc<CancelHandle>,
    point: &ReadPoint,
    mut bulk: Bulk,
) -> Result<Changes, Failure> {
    let mut answer = bulk.answer.take();
    let bytes_max = match (&bulk.changing, &answer) {
        // The rows do not have the columns of the other relations any more.
        (RowChange::Found(_), Some(_)) => 0,
        // The changes are computed again for the block's own state.
        (_, _) if txn.block != Block::Auto => UPDATED_BYTES_MAX,
        (_, _) => gathered_bytes_max(bulk.kind),
    };
    let (mut rows, mut bytes, mut count) = (vec![], 0, 0);
    let (mut chunk, mut places) = (Places::default(), vec![]);
    let (mut error, mut refused): (Option<SqlError>, Option<SqlError>) = (None, None);
    let mut walk = bulk.walk();
    let mut see = |stored: RowRef<'_>, diff: Diff, changed: Result<Option<Row>, SqlError>| {
        chunk.add(stored, matches!(changed, Ok(Some(_))));
        if chunk.is_full() {
            places.extend(chunk.finish());
        }
        match changed {
            Ok(None) => {}
            Ok(Some(row)) => {
                count += diff;
                if refused.is_none() && bulk.kind == DmlKind::Update {
                    let new = bulk.new_rows.pass(bulk.new_row(&row));
                    refused = new.and_then(|new| check_level(point, [&new])).err();
                }
                // Rows that a query has found were returned by it.
                if let (RowChange::Plan(_), Some(answer), None) =
                    (&bulk.changing, &mut answer, &refused)
                {
                    let returned = returned_row(bulk.kind, bulk.arity, row.clone(), &bulk.new_rows);
                    refused = returned.and_then(|row| answer.add(&row, diff)).err();
                }
                bytes += row.byte_len() + ROW_BYTES;
                if bytes <= bytes_max {
                    rows.push((row, diff));
                } else {
                    rows = vec![];
                }
            }
            // Report the smallest error, so that it does not depend on the order of the rows.
            Err(new) if error.as_ref().is_none_or(|error| new < *error) => error = Some(new),
            Err(_) => {}
        }
        true
    };
    while block_in_place(|| walk.go_on(&mut see)) {
        cancel.check()?;
    }
    if let Some(error) = error {
        return Err(error.into());
    }
    if bytes <= bytes_max {
        return Ok(Changes::Few(rows));
    }
    drop(walk);
    places.extend(chunk.finish());
    (bulk.count, bulk.places, bulk.answer) = (count, places, answer);
    bulk.bytes = bytes;
    refused.map_or(Ok(Changes::Many(Box::new(bulk))), |refused| {
        Err(refused.into())
    })
}

/// Commits the changes, or adds them to the transaction block.
pub(super) async fn change_many(
    session: &mut Session,
    point: &ReadPoint,
    item: &Item,
    bulk: Bulk,
) -> Result<(), Failure> {
    lock_table(session, point, item, bulk.shard.id()).await?;
    if session.txn.block != Block::Auto {
        return Ok(block::change_in_block(session, point, item, bulk)?);
    }
    let write = session.txn.writes.entry(bulk.shard.id()).or_default();
    write.truncate = bulk.deletes_all();
    write.bulk = Some(Arc::new(bulk));
    session.txn.read(Read::Definition {
        id: item.id,
        version: item.version,
    });
    send_transaction(session).await
}

/// Whether the statement scans a table that is larger than the changes that may be held in memory.
/// If foreign keys depend on the changes, they have to be in memory.
fn scans_large_table(dml: &CompiledDml, state: &State) -> bool {
    if dml.links {
        return false;
    }
    let SelectPath::Table {
        shard,
        access: TableAccess::Scan,
        ..
    } = &dml.exec.path
    else {
        return false;
    };
    let shard = state.shard(*shard);
    shard.is_some_and(|shard| shard.bytes() > gathered_bytes_max(dml.kind) as u64)
}

/// Maximum size of changes that are held in memory. For a DELETE this is the size of one log entry:
/// above it, positions take less space in the log than rows.
fn gathered_bytes_max(kind: DmlKind) -> usize {
    match kind {
        DmlKind::Insert | DmlKind::Merge => usize::MAX,
        DmlKind::Update => UPDATED_BYTES_MAX,
        DmlKind::Delete => CHUNK_BYTES,
    }
}
