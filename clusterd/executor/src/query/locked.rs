//! Locks the rows of a query: FOR UPDATE and its like.
//!
//! The query runs first. Then the rows that it has found are locked by their keys: in the lock
//! manager, where the session waits, and in the log. If the rows have changed since, or if the
//! session had to wait for them, the query runs again: the transaction then has the locks, so the
//! second answer stays true. With SKIP LOCKED, more rows are read than the client wants, and the
//! session gets the first ones that nobody has.
//!
//! [`reads`] decides what the commit checks.

mod pinned;
mod reads;

use crate::query::{Budget, finished_rows};
use crate::transaction::claims::relation_lock;
use crate::transaction::durable_locks::{LockReply, identity, offer_rows, refused, request_locks};
use crate::transaction::locks::{self, lock_or_retry, lock_relations};
use catalog::ItemKind;
use catalog::lock_mode::RowLockMode;
use fault_injection::Bug;
use plan::Finishing;
use planner::statement::{LockWait, LockedKey, LockedRows, LockedTable};
use reads::{LockingQuery, RowChoice};
use repr::{Datum, Feature, Row, RowArena, ShardId, SqlError, SqlState, SqlType, Timestamp};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::CompiledSelect;
use session::statement::params::Params;
use session::transaction::Transaction;
use session::transaction::failure::{Failure, LockRetry};
use session::transaction::reads::{Reads, UncheckedRead};
use session::transaction::row_access::{CoveredBy, RowAccess};
use state::State;
use state::lock::LockMode;
use state::lock::{
    IfLocked, Lock, LockObject, LockRequest, LockScope, LockTarget, NotLocked, ReadRow,
};
use state::state::LOCKS_MAX;
use std::collections::BTreeMap;
use std::sync::Arc;

/// So many rows are read beyond those that are wanted and those that are known to be locked: others
/// lock rows at the same time.
const SPARE_ROWS: u64 = 32;
/// The leader chooses among at most this many rows, because it holds up all commits meanwhile.
const OFFERED_ROWS_MAX: usize = 1_000;
/// How often a statement looks for rows that others have changed and given back meanwhile.
const MISSES_MAX: u32 = 3;

/// A table whose rows are locked.
struct Table<'a> {
    of: &'a LockedTable,
    /// The mode of the clause, or a stronger one: see [`reads`].
    mode: RowLockMode,
    /// Its name in the catalog.
    name: String,
    shard: ShardId,
    key: Option<(&'a LockedKey, Vec<SqlType>)>,
}

impl Table<'_> {
    /// The table's key in a row of the answer.
    fn key_of(&self, columns: &[Datum<'_>]) -> Option<Row> {
        let (arena, (key, types)) = (RowArena::new(), self.key.as_ref()?);
        let values = key.places.iter().zip(types);
        let values = values.map(|(place, ty)| columns[*place].key_canonical(ty, &arena));
        Some(Row::pack(values))
    }
}

/// The locks for one row of the answer.
type Choice = Vec<LockTarget>;

/// Runs a query with a locking clause.
pub(super) async fn select_locked(
    attempt: &mut Attempt<'_>,
    select: &CompiledSelect,
    locked: &LockedRows,
    finishing: &Finishing,
    params: &Params,
    point: &ReadPoint,
    budget: &Budget,
) -> Result<Vec<Row>, Failure> {
    let exec = &select.exec;
    attempt
        .txn
        .status()
        .check_writable(&format!("SELECT {}", locked.clause))?;
    // A single SELECT ends before anybody could use its locks.
    let takes_locks = attempt.txn.status().is_block() || attempt.txn.current().is_writing();
    let mut tables = if takes_locks {
        tables_to_lock(attempt.txn, locked, point)?
    } else {
        vec![]
    };
    if locks::has_table_locks(attempt.adapter) {
        // NOWAIT and SKIP LOCKED apply only to rows.
        let on_tables = tables
            .iter()
            .filter_map(|table| relation_lock(point, table.of.table, LockMode::RowShare));
        let on_tables = on_tables.collect();
        lock_relations(attempt, point, on_tables).await?;
    }
    let skips = locked.otherwise == LockWait::Skip && !tables.is_empty();
    let spare = if skips {
        spare_rows(attempt.adapter, attempt.running().misses(), &tables)
    } else {
        0
    };
    let wider = Finishing {
        limit: finishing.wanted().map(|rows| rows.saturating_add(spare)),
        offset: 0,
        ..finishing.clone()
    };
    let params = params.with(
        locked.spare,
        &[(Datum::Int64(spare as i64), SqlType::Int64)],
    );
    let scope = attempt.txn.reads_mut().open_scope();
    let found = finished_rows(attempt, exec, &wider, &params, point, None, budget);
    let mut rows = found.await?.in_memory()?;
    let reads = attempt.txn.reads_mut().close_scope(scope);
    let is_filled = wider.limit.is_some_and(|limit| rows.len() as u64 >= limit);
    let selection = if skips {
        RowChoice::SkipsLocked
    } else {
        RowChoice::of(attempt.context, &wider, rows.len())
    };
    let mut query = LockingQuery::new(attempt.txn, exec, &mut tables, &reads, point, selection);
    let done = if tables.is_empty() {
        Ok(())
    } else if skips {
        lock_free_rows(
            attempt,
            &tables,
            &mut rows,
            finishing.wanted(),
            !is_filled,
            point,
        )
        .await
    } else {
        let order = query.takes_first_rows().then_some(&reads);
        lock_rows(attempt, &tables, &rows, locked, order, point).await
    };
    if let Err(failure) = done {
        attempt
            .txn
            .reads_mut()
            .add_without_rows(reads, UncheckedRead::LockError);
        return Err(failure);
    }
    if query.needs_pinned_reads() {
        let pinned = match &select.unoptimized {
            Some(plan) => {
                Box::pin(pinned::reads(
                    attempt,
                    (plan, &params),
                    &tables,
                    &rows,
                    point,
                ))
                .await
            }
            None => None,
        };
        query.add_pinned_reads(attempt.txn, pinned);
    }
    query.record(attempt, &tables, reads, &rows, (&wider, &params), point);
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
    let catalog = Arc::clone(txn.snapshot().view(point).0.catalog());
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
            mode: of.mode,
            name: item.name.clone(),
            shard: table.shard,
            key,
        });
    }
    Ok(tables)
}

/// How many rows may have to be skipped.
fn spare_rows(adapter: &Adapter, misses: u32, tables: &[Table<'_>]) -> u64 {
    let view = adapter.env().storage().view();
    let locked = tables.iter().map(|t| view.locks().rows_of(t.shard) as u64);
    let rows = locked.sum::<u64>() + SPARE_ROWS;
    // Each miss doubles it.
    let rows = rows.checked_shl(misses.min(32));
    rows.unwrap_or(u64::MAX).min(i64::MAX as u64)
}

/// Locks all rows, and waits for them if others have them. `order` has the reads that show these
/// rows to be the first ones, if the commit does not check that.
async fn lock_rows(
    attempt: &mut Attempt<'_>,
    tables: &[Table<'_>],
    rows: &[Row],
    locked: &LockedRows,
    order: Option<&Reads>,
    point: &ReadPoint,
) -> Result<(), Failure> {
    let since = point.ts;
    let mut targets = BTreeMap::new();
    for target in rows.iter().flat_map(|row| locks_of(tables, row, since)) {
        targets.insert((target.object, target.mode), target);
    }
    if targets.len() > LOCKS_MAX {
        return Err(refused(NotLocked::TooMany).into());
    }
    let wanted = manager_locks(attempt.txn, targets.values(), point)?;
    if let Err(blocked) = lock_or_retry(attempt, wanted.into()).await {
        return Err(match locked.otherwise {
            LockWait::Refuse if matches!(blocked, Failure::Locking(_)) => {
                not_obtained(attempt, tables, &Vec::from_iter(targets.into_values())).into()
            }
            LockWait::Refuse | LockWait::Wait | LockWait::Skip => blocked,
        });
    }
    if attempt.held_locks().are_newer() {
        // Before the locks in the log, which cost more and last until the transaction ends.
        check_as_read(attempt.adapter, tables, targets.values(), since)?;
        let latest = attempt.adapter.env().storage().view();
        if order.is_some_and(|reads| {
            reads
                .checks(point)
                .any(|check| latest.check(&check).is_err())
        }) {
            return Err(Failure::Locking(LockRetry::Changed(tables[0].shard)));
        }
    }
    let missing: Choice = {
        let view = attempt.adapter.env().storage().view();
        let missing = targets
            .values()
            .filter(|target| !holds_lock(attempt, &view, target));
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
        let request = lock_request(attempt, vec![missing.clone()], otherwise);
        match request_locks(attempt, request).await? {
            LockReply::Locked => {}
            LockReply::Waits => return Err(Failure::Locking(LockRetry::WaitsInLog)),
            LockReply::Refused(NotLocked::Taken) => {
                return Err(not_obtained(attempt, tables, &missing).into());
            }
            LockReply::Refused(why) => return Err(refused(why).into()),
        }
    }
    attempt.durable_locks_mut().note_granted();
    check_as_read(attempt.adapter, tables, targets.values(), since)
}

/// Locks the first `wanted` rows that nobody else has, and removes the others. `is_all`: the query
/// has no further rows.
async fn lock_free_rows(
    attempt: &mut Attempt<'_>,
    tables: &[Table<'_>],
    rows: &mut Vec<Row>,
    wanted: Option<u64>,
    is_all: bool,
    point: &ReadPoint,
) -> Result<(), Failure> {
    let since = point.ts;
    let choices = rows.iter().map(|row| locks_of(tables, row, since));
    let choices: Vec<Choice> = choices.collect();
    let wanted = wanted.map_or(usize::MAX, |n| usize::try_from(n).unwrap_or(usize::MAX));
    let (mut free, mut has_changed) = (vec![], false);
    {
        let view = attempt.adapter.env().storage().view();
        let me = identity(attempt);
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
    let may_find_more = !is_all || has_changed && attempt.running().misses() < MISSES_MAX;
    if free.len() < wanted && may_find_more {
        return Err(Failure::Locking(LockRetry::Missed));
    }
    // Writers' locks are not known here, so each miss doubles the offer.
    let most = wanted.saturating_add((SPARE_ROWS as usize) << attempt.running().misses().min(32));
    let mut enough = if is_all && free.len() <= most {
        0
    } else {
        wanted
    };
    free.truncate(most);
    let leader_chooses = leader_chooses(attempt.adapter, tables, free.len(), point);
    if !leader_chooses && locks::level(attempt.adapter).has(Feature::LockManager) {
        free = without_writers(attempt, &choices, &free, wanted, point).await?;
        if free.len() < enough {
            return Err(Failure::Locking(LockRetry::Missed));
        }
        enough = free.len();
    }
    if !free.is_empty() && wanted > 0 {
        let offered = free.iter().map(|i| choices[*i].clone()).collect();
        let otherwise = IfLocked::Skip {
            wanted: wanted as u64,
            enough: enough as u64,
        };
        let request = lock_request(attempt, offered, otherwise);
        let reply = if leader_chooses {
            offer_rows(attempt, request).await?
        } else {
            request_locks(attempt, request).await?
        };
        match reply {
            LockReply::Locked => {}
            LockReply::Waits | LockReply::Refused(NotLocked::Taken | NotLocked::Changed) => {
                return Err(Failure::Locking(LockRetry::Missed));
            }
            LockReply::Refused(why) => return Err(refused(why).into()),
        }
    }
    {
        let view = attempt.adapter.env().storage().view();
        let is_mine = |i: &usize| {
            choices[*i]
                .iter()
                .all(|target| holds_lock(attempt, &view, target))
        };
        free.retain(is_mine);
    }
    free.truncate(wanted);
    if leader_chooses {
        // The manager follows the log, so a write of these rows has nothing to ask for.
        let targets = free.iter().flat_map(|i| &choices[*i]);
        let held = manager_locks(attempt.txn, targets, point)?;
        locks::note_granted(attempt, &held);
    }
    let mut mine = free.iter().peekable();
    let mut i = 0;
    rows.retain(|_| {
        i += 1;
        mine.next_if(|mine| **mine == i - 1).is_some()
    });
    attempt.durable_locks_mut().note_granted();
    let locked = free.iter().flat_map(|i| &choices[*i]);
    check_as_read(attempt.adapter, tables, locked, since)
}

/// Whether the log entry can take the manager's locks on its way, which saves a follower a round trip.
/// The log locks a row by one key only, so it cannot stand for the locks on further keys.
fn leader_chooses(
    adapter: &Adapter,
    tables: &[Table<'_>],
    offered: usize,
    point: &ReadPoint,
) -> bool {
    let has_one_key = |table: &Table<'_>| {
        (point.state.shard(table.shard)).is_some_and(|shard| shard.key_spaces().len() <= 1)
    };
    locks::level(adapter).has(Feature::LeaderChoosesRows)
        && !adapter.env().group().is_leader()
        && offered <= OFFERED_ROWS_MAX
        && tables.iter().all(has_one_key)
}

/// Locks the first `wanted` candidates that no writer has, and returns these.
async fn without_writers(
    attempt: &mut Attempt<'_>,
    choices: &[Choice],
    candidates: &[usize],
    wanted: usize,
    point: &ReadPoint,
) -> Result<Vec<usize>, SqlError> {
    let (mut got, level) = (vec![], locks::level(attempt.adapter));
    for part in candidates.chunks(LOCKS_MAX) {
        if got.len() == wanted {
            break;
        }
        let of_choice = |i: &usize| {
            Ok(locks::in_order(
                manager_locks(attempt.txn, choices[*i].iter(), point)?,
                level,
            ))
        };
        let offered = part
            .iter()
            .map(of_choice)
            .collect::<Result<Vec<_>, SqlError>>()?;
        let chosen = locks::try_choices(attempt, &offered, wanted - got.len()).await?;
        got.extend(chosen.into_iter().map(|at| part[at]));
        if got.len() > LOCKS_MAX {
            return Err(refused(NotLocked::TooMany));
        }
    }
    Ok(got)
}

/// The locks in the manager. They include every key of a row, because a foreign key may refer to
/// any of them.
fn manager_locks<'t>(
    txn: &Transaction,
    targets: impl Iterator<Item = &'t LockTarget>,
    point: &ReadPoint,
) -> Result<Vec<Lock>, SqlError> {
    let ((state, ts), mut locks) = (txn.snapshot().view(point), vec![]);
    for target in targets {
        locks.extend(Lock::of_durable(target.object, target.mode));
        let (LockObject::Row { shard, space, .. }, Some(read)) = (target.object, &target.read)
        else {
            continue;
        };
        let Some(table) = state
            .shard(shard)
            .filter(|table| table.key_spaces().len() > 1 && !Bug::LocksOnlyOneKey.is_active())
        else {
            continue;
        };
        table.read(CoveredBy::Nothing).lookup(
            space as usize,
            read.key.as_ref(),
            ts,
            |row, _| {
                let keys = (0..)
                    .zip(table.key_spaces())
                    .filter_map(|(space, keys)| Some((space, keys.key(row)?.hash64())));
                locks.extend(keys.map(|(space, key)| Lock {
                    object: LockObject::Row { shard, space, key },
                    mode: target.mode.lock_mode(),
                }));
            },
        )?;
    }
    Ok(locks)
}

fn lock_request(attempt: &Attempt<'_>, choices: Vec<Choice>, otherwise: IfLocked) -> LockRequest {
    LockRequest {
        pid: attempt.key().pid,
        scope: LockScope::Transaction,
        choices,
        otherwise,
    }
}

fn holds_lock(attempt: &Attempt<'_>, view: &State, target: &LockTarget) -> bool {
    let (me, scope) = (identity(attempt), LockScope::Transaction);
    view.locks().holds(&me, &target.object, target.mode, scope)
}

/// Fails if locked rows have changed between the read and the lock.
fn check_as_read<'t>(
    adapter: &Adapter,
    tables: &[Table<'_>],
    mut locked: impl Iterator<Item = &'t LockTarget>,
    since: Timestamp,
) -> Result<(), Failure> {
    let view = adapter.env().storage().view();
    let mut whole = tables.iter().filter(|table| table.key.is_none());
    let is_as_read = |shard| {
        let shard = view.shard(shard);
        shard.is_some_and(|shard| shard.last_write() <= since)
    };
    let table = whole
        .find(|table| !is_as_read(table.shard))
        .map(|table| table.shard);
    // FOR KEY SHARE does not keep others from changing the other columns, so waiting for that to
    // end is futile.
    let keeps_key = |target: &LockTarget| match (target.mode, target.object, &target.read) {
        (RowLockMode::KeyShare, LockObject::Row { shard, space, .. }, Some(read)) => {
            view.shard(shard).is_some_and(|table| {
                table.read(CoveredBy::Nothing).has_key(space, &read.key) == Ok(true)
            })
        }
        _ => false,
    };
    let changed = table.or_else(|| {
        locked
            .find(|target| !view.is_as_read(target) && !keeps_key(target))?
            .object
            .shard()
    });
    changed.map_or(Ok(()), |shard| {
        Err(Failure::Locking(LockRetry::Changed(shard)))
    })
}

fn not_obtained(attempt: &Attempt<'_>, tables: &[Table<'_>], wanted: &[LockTarget]) -> SqlError {
    let view = attempt.adapter.env().storage().view();
    let me = identity(attempt);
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

fn locks_of(tables: &[Table<'_>], row: &Row, since: Timestamp) -> Choice {
    let columns = row.unpack();
    let locks = tables.iter().map(|table| {
        let mode = table.mode;
        let shard = table.shard;
        let (Some((key, _)), Some(row)) = (&table.key, table.key_of(&columns)) else {
            return LockTarget {
                object: LockObject::Table { shard },
                mode,
                read: None,
            };
        };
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
