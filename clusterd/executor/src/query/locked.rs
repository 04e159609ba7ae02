//! Locks the rows of a query: FOR UPDATE and its like.
//!
//! The query runs first, and the rows that it has found are locked by their keys in ENV's state. If
//! they have changed since, or if the session had to wait for them, the query runs again: the
//! transaction then has the locks, so the second answer stays true. With SKIP LOCKED, more rows are
//! read than the client wants, and ENV gives the session the first ones that nobody has.
//!
//! The rows' write locks are taken first, as every writer does, so it is there that sessions wait.
//!
//! What a transaction has read is checked at its commit. Of a locked table, only the rows that the
//! client has got count as read: otherwise two workers of a job queue would always conflict.

use crate::query::{Budget, finished_rows};
use crate::transaction::locks::{self, LockReply, refused, request_locks};
use crate::transaction::write_locks;
use catalog::ItemKind;
use optimizer::optimize::SelectExec;
use plan::Finishing;
use planner::statement::{LockWait, LockedKey, LockedRows, LockedTable};
use repr::{Datum, Row, RowArena, ShardId, SqlError, SqlState, SqlType, Timestamp};
use session::Session;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::locks::OwnLocks;
use session::statement::params::Params;
use session::transaction::failure::{Failure, LockRetry};
use session::transaction::{Block, ReadSet, Transaction};
use state::State;
use state::lock::{
    IfLocked, LockObject, LockRequest, LockScope, LockTarget, NotLocked, ReadRow, WriteLock,
};
use state::state::LOCKS_MAX;
use std::collections::BTreeMap;
use std::sync::Arc;

/// So many rows are read beyond those that are wanted and those that are known to be locked: others
/// lock rows at the same time.
const SPARE_ROWS: u64 = 32;
/// How often a statement looks for rows that others have changed and given back meanwhile.
const MISSES_MAX: u32 = 3;

/// A table whose rows are locked.
struct Table<'a> {
    of: &'a LockedTable,
    /// Its name in the catalog.
    name: String,
    shard: ShardId,
    key: Option<(&'a LockedKey, Vec<SqlType>)>,
}

/// The locks for one row of the answer.
type Choice = Vec<LockTarget>;

/// Runs a query with a locking clause.
pub(super) async fn select_locked(
    session: &mut Session,
    exec: &SelectExec,
    locked: &LockedRows,
    finishing: &Finishing,
    params: &Params,
    point: &ReadPoint,
    budget: &Budget,
) -> Result<Vec<Row>, Failure> {
    session
        .txn
        .check_writable(&format!("SELECT {}", locked.clause))?;
    // A single SELECT ends before anybody could use its locks.
    let locks = session.txn.block != Block::Auto || session.txn.writing;
    let tables = if locks {
        tables_to_lock(&session.txn, locked, point)?
    } else {
        vec![]
    };
    let skips = locked.otherwise == LockWait::Skip && !tables.is_empty();
    let spare = if skips {
        spare_rows(&session.adapter, &session.locks, &tables)
    } else {
        0
    };
    let wider = Finishing {
        limit: finishing.wanted().map(|rows| rows.saturating_add(spare)),
        offset: 0,
        ..finishing.clone()
    };
    let params = params.with(locked.spare, Datum::Int64(spare as i64), SqlType::Int64);
    let before = session.txn.reads.clone();
    let found = finished_rows(session, exec, &wider, &params, point, None, budget);
    let mut rows = found.await?.in_memory()?;
    if !tables.is_empty() {
        let done = if skips {
            let is_all = wider.limit.is_none_or(|limit| (rows.len() as u64) < limit);
            let wanted = finishing.wanted();
            lock_free_rows(session, &tables, &mut rows, wanted, is_all, point.ts).await
        } else {
            lock_rows(session, &tables, &rows, locked, point.ts).await
        };
        if let Err(failure) = done {
            // The client learns nothing about the rows.
            session.txn.reads = before;
            return Err(failure);
        }
        if !session.txn.read_committed {
            remember_locked(session, &tables, &before, &rows, skips, point.ts);
        }
    }
    let offset = usize::try_from(finishing.offset).unwrap_or(usize::MAX);
    let answer = rows.iter().skip(offset);
    let answer = answer.map(|row| row.iter().take_packed(locked.arity).to_row());
    Ok(answer.collect())
}

fn tables_to_lock<'a>(
    txn: &Transaction,
    locked: &'a LockedRows,
    point: &ReadPoint,
) -> Result<Vec<Table<'a>>, Failure> {
    let catalog = Arc::clone(txn.view(point).0.catalog());
    let mut tables = vec![];
    for of in &locked.tables {
        let item = catalog.item(of.table).ok_or(Failure::CatalogMoved)?;
        let ItemKind::Table(table) = &item.kind else {
            return Err(Failure::CatalogMoved);
        };
        // Nobody else sees a table that this transaction has created.
        if point.state.shard(table.shard).is_none() {
            continue;
        }
        let key = match &of.key {
            None => None,
            Some(key) => {
                let constraint = table.keys.get(key.space as usize);
                let constraint = constraint.ok_or(Failure::CatalogMoved)?;
                let columns = constraint.columns.iter();
                let types = columns.map(|c| table.columns[*c].ty.clone());
                Some((key, types.collect()))
            }
        };
        tables.push(Table {
            of,
            name: item.name.clone(),
            shard: table.shard,
            key,
        });
    }
    Ok(tables)
}

/// How many rows may have to be skipped.
fn spare_rows(adapter: &Adapter, locks: &OwnLocks, tables: &[Table<'_>]) -> u64 {
    let view = adapter.env.storage().view();
    let locked = tables.iter().map(|t| view.locks().rows_of(t.shard) as u64);
    let rows = locked.sum::<u64>() + SPARE_ROWS;
    // Each miss doubles it.
    let rows = rows.checked_shl(locks.misses.min(32));
    rows.unwrap_or(u64::MAX).min(i64::MAX as u64)
}

/// Locks all rows, and waits for them if others have them.
async fn lock_rows(
    session: &mut Session,
    tables: &[Table<'_>],
    rows: &[Row],
    locked: &LockedRows,
    since: Timestamp,
) -> Result<(), Failure> {
    let mut targets = BTreeMap::new();
    for target in rows.iter().flat_map(|row| locks_of(tables, row, since)) {
        targets.insert((target.object, target.mode), target);
    }
    if targets.len() > LOCKS_MAX {
        return Err(refused(NotLocked::TooMany).into());
    }
    if let Err(blocked) =
        write_locks::lock_or_retry(session, write_locks_of(targets.values())).await
    {
        return Err(match locked.otherwise {
            LockWait::Refuse => {
                not_obtained(session, tables, &Vec::from_iter(targets.into_values())).into()
            }
            LockWait::Wait | LockWait::Skip => blocked,
        });
    }
    if session.write_locks.are_newer {
        // Before the locks in the log, which cost more and last until the transaction ends.
        check_as_read(&session.adapter, tables, targets.values(), since)?;
    }
    let missing: Choice = {
        let view = session.adapter.env.storage().view();
        let missing = targets
            .values()
            .filter(|target| !holds_lock(session, &view, target));
        // Whether the rows are the same is checked when the session has the locks.
        let unread = |target: &LockTarget| LockTarget {
            read: None,
            ..target.clone()
        };
        missing.map(unread).collect()
    };
    if !missing.is_empty() {
        let otherwise = match locked.otherwise {
            LockWait::Refuse => IfLocked::Refuse,
            LockWait::Wait | LockWait::Skip => IfLocked::Wait,
        };
        match lock_choices(session, vec![missing.clone()], otherwise).await? {
            LockReply::Locked => {}
            LockReply::Waits => return Err(Failure::Unlocked(LockRetry::Waits)),
            LockReply::Refused(NotLocked::Taken) => {
                return Err(not_obtained(session, tables, &missing).into());
            }
            LockReply::Refused(why) => return Err(refused(why).into()),
        }
    }
    session.locks.is_newer = true;
    check_as_read(&session.adapter, tables, targets.values(), since)
}

/// Locks the first `wanted` rows that nobody else has, and removes the others. `is_all`: the query
/// has no further rows.
async fn lock_free_rows(
    session: &mut Session,
    tables: &[Table<'_>],
    rows: &mut Vec<Row>,
    wanted: Option<u64>,
    is_all: bool,
    since: Timestamp,
) -> Result<(), Failure> {
    let choices = rows.iter().map(|row| locks_of(tables, row, since));
    let choices: Vec<Choice> = choices.collect();
    let wanted = wanted.map_or(usize::MAX, |n| usize::try_from(n).unwrap_or(usize::MAX));
    let (mut free, mut has_changed) = (vec![], false);
    {
        let view = session.adapter.env.storage().view();
        let me = locks::identity(session);
        let is_free = view.locks().free_for(&me);
        for (i, choice) in choices.iter().enumerate() {
            if choice.iter().all(&is_free) {
                if choice.iter().all(|target| view.is_as_read(target)) {
                    free.push(i)
                } else {
                    has_changed = true
                }
            }
        }
    }
    let may_find_more = !is_all || has_changed && session.locks.misses < MISSES_MAX;
    if free.len() < wanted && may_find_more {
        return Err(Failure::Unlocked(LockRetry::Missed));
    }
    // Writers' locks are not known here, so each miss doubles the offer.
    let most = wanted.saturating_add((SPARE_ROWS as usize) << session.locks.misses.min(32));
    let mut enough = if is_all && free.len() <= most {
        0
    } else {
        wanted
    };
    free.truncate(most);
    if write_locks::are_supported(&session.txn) {
        free = without_writers(session, &choices, &free, wanted).await?;
        if free.len() < enough {
            return Err(Failure::Unlocked(LockRetry::Missed));
        }
        enough = free.len();
    }
    if !free.is_empty() && wanted > 0 {
        let offered = free.iter().map(|i| choices[*i].clone()).collect();
        let otherwise = IfLocked::Skip {
            wanted: wanted as u64,
            enough: enough as u64,
        };
        match lock_choices(session, offered, otherwise).await? {
            LockReply::Locked => {}
            LockReply::Waits | LockReply::Refused(NotLocked::Taken | NotLocked::Changed) => {
                return Err(Failure::Unlocked(LockRetry::Missed));
            }
            LockReply::Refused(why) => return Err(refused(why).into()),
        }
    }
    {
        let view = session.adapter.env.storage().view();
        let is_mine = |i: &usize| {
            choices[*i]
                .iter()
                .all(|target| holds_lock(session, &view, target))
        };
        free.retain(is_mine);
    }
    free.truncate(wanted);
    let mut mine = free.iter().peekable();
    let mut i = 0;
    rows.retain(|_| {
        i += 1;
        mine.next_if(|mine| **mine == i - 1).is_some()
    });
    session.locks.is_newer = true;
    let locked = free.iter().flat_map(|i| &choices[*i]);
    check_as_read(&session.adapter, tables, locked, since)
}

/// Takes the write locks of the first `wanted` candidates that no writer has, and returns these.
async fn without_writers(
    session: &mut Session,
    choices: &[Choice],
    candidates: &[usize],
    wanted: usize,
) -> Result<Vec<usize>, SqlError> {
    let mut got = vec![];
    for part in candidates.chunks(LOCKS_MAX) {
        if got.len() == wanted {
            break;
        }
        let offered: Vec<_> = part
            .iter()
            .map(|i| write_locks_of(choices[*i].iter()))
            .collect();
        let chosen = write_locks::try_lock(session, &offered, wanted - got.len()).await;
        got.extend(chosen.into_iter().map(|at| part[at]));
        if got.len() > LOCKS_MAX {
            return Err(refused(NotLocked::TooMany));
        }
    }
    Ok(got)
}

fn write_locks_of<'t>(targets: impl Iterator<Item = &'t LockTarget>) -> Vec<WriteLock> {
    let locks = targets.flat_map(|target| WriteLock::of_row_lock(target.object, target.mode));
    write_locks::in_order(locks.collect())
}

async fn lock_choices(
    session: &mut Session,
    choices: Vec<Choice>,
    otherwise: IfLocked,
) -> Result<LockReply, SqlError> {
    let request = LockRequest {
        pid: session.key.pid,
        scope: LockScope::Transaction,
        choices,
        otherwise,
    };
    request_locks(session, request).await
}

fn holds_lock(session: &Session, view: &State, target: &LockTarget) -> bool {
    let (me, scope) = (locks::identity(session), LockScope::Transaction);
    view.locks().holds(&me, &target.object, target.mode, scope)
}

/// Fails if locked rows have changed between the read and the lock.
fn check_as_read<'t>(
    adapter: &Adapter,
    tables: &[Table<'_>],
    mut locked: impl Iterator<Item = &'t LockTarget>,
    since: Timestamp,
) -> Result<(), Failure> {
    let view = adapter.env.storage().view();
    let mut whole = tables.iter().filter(|table| table.key.is_none());
    let is_as_read = |shard| {
        let shard = view.shard(shard);
        shard.is_some_and(|shard| shard.last_write() <= since)
    };
    let table = whole
        .find(|table| !is_as_read(table.shard))
        .map(|table| table.shard);
    let changed = table.or_else(|| {
        locked
            .find(|target| !view.is_as_read(target))?
            .object
            .shard()
    });
    changed.map_or(Ok(()), |shard| {
        Err(Failure::Unlocked(LockRetry::Changed(shard)))
    })
}

fn not_obtained(session: &Session, tables: &[Table<'_>], wanted: &[LockTarget]) -> SqlError {
    let view = session.adapter.env.storage().view();
    let me = locks::identity(session);
    let is_free = view.locks().free_for(&me);
    let taken = wanted.iter().find(|target| !is_free(target));
    let shard = taken
        .or(wanted.first())
        .and_then(|target| target.object.shard());
    let table = tables.iter().find(|table| Some(table.shard) == shard);
    let name = table.map_or("", |table| &table.name);
    let message = format!("could not obtain lock on row in relation \"{name}\"");
    SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
}

/// Replaces what the query has read of the locked tables by the rows that the client gets.
fn remember_locked(
    session: &mut Session,
    tables: &[Table<'_>],
    before: &ReadSet,
    rows: &[Row],
    skips: bool,
    since: Timestamp,
) {
    let wants_order = session.context.settings.relaxed_reads();
    for table in tables {
        let is_precise =
            table.key.is_some() && table.of.is_alone && (skips || !rows.is_empty() && !wants_order);
        if !is_precise {
            continue;
        }
        let shard = table.shard;
        let reads = &mut session.txn.reads;
        reads.restore_scans(shard, before);
        reads
            .keys
            .retain(|key| key.0 != shard || before.keys.contains(key));
    }
    for target in rows.iter().flat_map(|row| locks_of(tables, row, since)) {
        if let (LockObject::Row { shard, space, .. }, Some(read)) = (target.object, target.read) {
            session.txn.reads.keys.insert((shard, space, read.key));
        }
    }
}

fn locks_of(tables: &[Table<'_>], row: &Row, since: Timestamp) -> Choice {
    let (arena, columns) = (RowArena::new(), row.unpack());
    let locks = tables.iter().map(|table| {
        let mode = table.of.mode;
        let shard = table.shard;
        let Some((key, types)) = &table.key else {
            return LockTarget {
                object: LockObject::Rows { shard },
                mode,
                read: None,
            };
        };
        let values = key.places.iter().zip(types);
        let values: Vec<Datum<'_>> = values
            .map(|(place, ty)| columns[*place].key_canonical(ty, &arena))
            .collect();
        let row = Row::pack_slice(&values);
        LockTarget {
            object: LockObject::Row {
                shard,
                space: key.space,
                key: row.hash64(),
            },
            mode,
            read: Some(ReadRow { key: row, since }),
        }
    });
    locks.collect()
}
