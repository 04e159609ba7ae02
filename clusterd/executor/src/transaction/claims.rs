//! Locks the rows that a transaction writes, so that the writers of a row wait for each other.
//!
//! A statement of a block runs first, and notes its writes as claims. Then it asks for all their
//! locks at once ([`lock_statement`]). If they are free and the rows are still those that it has
//! read, it is done. Otherwise its attempt is discarded.
//!
//! Single statements, and plain INSERTs of a serializable block, send their row locks with the
//! commit (`commit_locks`), and wait only if that is refused.

use crate::transaction::locks::{self, check_definitions, lock_or_retry, lock_relations};
use crate::transaction::{legacy_locks, speculation};
use catalog::Item;
use catalog::item::keys_of;
use catalog::lock_mode::RowLockMode;
use repr::{Diff, Feature, GlobalId, Level, Row, ShardId};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::transaction::Transaction;
use session::transaction::claims::{Claim, ClaimTarget, Writer};
use session::transaction::failure::{Failure, LockRetry, WaitManner, WantedLocks};
use session::transaction::reads::Read;
use session::transaction::row_access::{CoveredBy, RowAccess};
use state::command::CatalogOp;
use state::lock::{Lock, LockMode, LockObject};
use table_engine::shard::Shard;

/// A transaction that would have more locks on rows locks their table instead.
pub(super) const LOCKS_MAX: usize = 100_000;
/// Beyond this number of locks, inserted rows get none: loads into one table must not exclude each
/// other.
const INSERT_LOCKS_MAX: usize = 1_000;

/// How a table is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WriteKind {
    /// New rows that the statement does not read afterwards. They may reach the scratch state
    /// later.
    Insert,
    Change,
    /// The table is truncated first.
    Replace,
}

/// Notes the locks that changes of a table need.
pub(crate) fn claim(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    item: &Item,
    updates: &[(Row, Diff)],
    kind: WriteKind,
) {
    let Some(table) = shared_table(attempt.txn, point, item) else {
        return;
    };
    if !updates.is_empty() && !identifies_rows(item) {
        attempt.txn.writes_mut().add_claims([Claim {
            shard: table.id(),
            target: ClaimTarget::KeylessRows,
        }]);
    }
    let unlocked =
        attempt.txn.writes().claims().len() + updates.len() * table.key_spaces().len().max(1);
    let is_full = attempt.held_locks().count() + unlocked > LOCKS_MAX;
    let target = match kind {
        WriteKind::Insert if is_full || unlocked > INSERT_LOCKS_MAX => ClaimTarget::NewRows,
        WriteKind::Change if is_full => ClaimTarget::Table,
        WriteKind::Replace => ClaimTarget::Table,
        WriteKind::Insert | WriteKind::Change => {
            return attempt.txn.writes_mut().claim_updates(table, updates);
        }
    };
    attempt.txn.writes_mut().add_claims([Claim {
        shard: table.id(),
        target,
    }]);
}

/// Whether every row of a table has a key by which a locking clause can lock it.
pub(super) fn identifies_rows(table: &Item) -> bool {
    let is_required = |column: &usize| {
        table
            .columns()
            .is_some_and(|columns| !columns[*column].nullable)
    };
    keys_of(table)
        .iter()
        .any(|key| key.kind.is_primary() || key.columns.iter().all(is_required))
}

/// Notes a lock on a table as a whole.
pub fn claim_table(txn: &mut Transaction, point: &ReadPoint, item: &Item, target: ClaimTarget) {
    let claim = shared_table(txn, point, item).map(|table| Claim {
        shard: table.id(),
        target,
    });
    txn.writes_mut().add_claims(claim);
}

/// The table, if other transactions can write the same rows.
fn shared_table<'a>(txn: &Transaction, point: &'a ReadPoint, item: &Item) -> Option<&'a Shard> {
    let is_temporary = point.state.catalog().temporary_schema_of(item).is_some();
    let table = txn.committed_shard(point, item.shard()?)?;
    (!is_temporary).then_some(&**table)
}

/// The lock on a table or a sequence; `None` for other objects, and for those that no other session
/// can use.
pub fn relation_lock(point: &ReadPoint, id: GlobalId, mode: LockMode) -> Option<Lock> {
    let catalog = point.state.catalog();
    let item = catalog
        .item(id)
        .filter(|item| catalog.temporary_schema_of(item).is_none())?;
    let object = match item.sequence() {
        Some(_) => LockObject::Sequence { id },
        None => LockObject::Table {
            shard: item.shard()?,
        },
    };
    Some(Lock { object, mode })
}

/// Locks a table into which a statement is about to insert, the tables that it refers to, and the
/// sequences whose numbers the statement draws. DDL on them then waits for the transaction, instead
/// of failing it.
pub async fn lock_before_writing(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    inserts_into: Option<GlobalId>,
    sequences: impl IntoIterator<Item = GlobalId>,
) -> Result<(), Failure> {
    let catalog = point.state.catalog();
    let written = inserts_into
        .into_iter()
        .chain(sequences)
        .map(|id| (id, LockMode::RowExclusive));
    let parents = inserts_into
        .into_iter()
        .flat_map(|table| catalog.rules.foreign_keys(table));
    let all = written.chain(parents.map(|key| (key.references, LockMode::RowShare)));
    let locks: Vec<Lock> = all
        .filter_map(|(id, mode)| relation_lock(point, id, mode))
        .collect();
    let wanted = WantedLocks::from(locks);
    if !wanted.locks.is_empty()
        && catalog.level.has(Feature::TableLocks)
        && !speculation::defer(attempt, &wanted, point)
    {
        Box::pin(lock_relations(attempt, point, wanted.locks)).await?;
    }
    Ok(())
}

/// Locks what the running attempt has written.
///
/// # Errors
/// [`Failure::Locking`]: the attempt has to be discarded.
pub async fn lock_statement(attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<(), Failure> {
    let wanted = locks_of(
        attempt.claims(),
        Writer::Block,
        locks::level(attempt.adapter),
    );
    if speculation::defer(attempt, &wanted, point) {
        attempt.settle_claims();
        return Ok(());
    }
    lock_or_retry(attempt, wanted).await?;
    let latest = attempt.adapter.env().storage().view();
    if latest.last_ts() > point.ts {
        if attempt.held_locks().are_newer() {
            let claims = attempt.claims();
            check_definitions(point, &latest, claims.iter().map(|claim| claim.shard))?;
            if let Some(claim) = claims
                .iter()
                .find(|claim| !claim.is_current(point, &latest))
            {
                return Err(Failure::Locking(LockRetry::Changed(claim.shard)));
            }
        }
        // Only once: without locks, these rows may change again and again.
        if !attempt.running().is_retry()
            && attempt
                .checks(point)
                .any(|check| latest.check(&check).is_err())
        {
            return Err(Failure::Locking(LockRetry::Outdated));
        }
    }
    attempt.settle_claims();
    Ok(())
}

/// Locks the keys that a plain INSERT of a block refers to. If it left them to its commit, it could
/// deadlock with a transaction that locks one of them later.
pub async fn lock_references(attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<(), Failure> {
    if !locks::has_table_locks(attempt.adapter) {
        return Ok(());
    }
    let latest = attempt.adapter.env().storage().view();
    let is_reference = |claim: &&Claim| match &claim.target {
        // Nobody else can lock a row that only this transaction has.
        ClaimTarget::Reference { space, key, .. } => (latest.shard(claim.shard))
            .is_none_or(|table| table.read(CoveredBy::Nothing).has_key(*space, key) != Ok(false)),
        target => *target == ClaimTarget::KeylessReference,
    };
    let claims = attempt.claims().iter().filter(is_reference);
    let wanted = Vec::from_iter(claims.flat_map(|claim| claim.locks(Writer::Block))).into();
    drop(latest);
    if !speculation::defer(attempt, &wanted, point) {
        locks::lock_and_wait(attempt, wanted).await?;
    }
    Ok(())
}

/// Locks a whole table before it is truncated, which cannot be discarded. The truncation does not
/// name the rows, so its commit depends on the whole table.
pub(crate) async fn lock_table(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    item: &Item,
    shard: ShardId,
) -> Result<(), Failure> {
    attempt.txn.read(Read::Table(shard));
    claim_table(attempt.txn, point, item, ClaimTarget::Table);
    if attempt.are_writes_protected() {
        lock_statement(attempt, point).await?;
        attempt.keep();
    }
    Ok(())
}

/// The locks that the commit still needs: those of its claims and sequences, and a share in the
/// gates of its tables.
pub(super) fn commit_locks(attempt: &mut Attempt<'_>) -> WantedLocks {
    let (level, txn) = (locks::level(attempt.adapter), &mut *attempt.txn);
    let mut claims = txn.writes_mut().take_claims();
    if !level.has(Feature::TableLocks)
        && txn
            .catalog_changes()
            .ops()
            .iter()
            .any(CatalogOp::changes_catalog)
    {
        // DDL waits for no writer. The writers that it affects fail the checks of their commits.
        claims.clear();
    }
    let writer = if txn.status().is_single() {
        Writer::SingleStatement
    } else {
        Writer::Block
    };
    let mut wanted = locks_of(&claims, writer, level);
    // A use of a key of another table conflicts with the writers of that table, too.
    let tables = txn
        .writes()
        .by_shard()
        .keys()
        .copied()
        .chain(txn.references().tables());
    wanted.locks.extend(tables.map(|shard| Lock {
        object: LockObject::CommitGate { shard },
        mode: LockMode::RowExclusive,
    }));
    // A transaction that has restarted one of these sequences may be using the same numbers.
    let sequences = txn
        .sequences()
        .written()
        .filter(|_| level.has(Feature::TableLocks));
    wanted.locks.extend(sequences.map(|id| Lock {
        object: LockObject::Sequence { id },
        mode: LockMode::RowExclusive,
    }));
    if level.has(Feature::TableLocks) {
        let taken = locked_by_others(attempt)
            .into_iter()
            .map(|(object, mode)| match object {
                LockObject::Table { shard } => Lock::all_rows(shard, LockMode::RowExclusive),
                object => Lock {
                    object,
                    mode: mode.lock_mode(),
                },
            });
        let taken = Vec::from_iter(taken);
        // If the session believes that it has one of them, it has lost it, and has to wait again.
        locks::release(attempt, &taken);
        wanted.locks.extend(taken);
    }
    wanted.locks = attempt
        .held_locks_mut()
        .missing(locks::in_order(wanted.locks, level));
    wanted
}

/// The rows that other sessions have locked in the log, and that keep the transaction from
/// committing. A large write is not compared row by row, so these may be rows that it has not
/// claimed.
pub(super) fn locked_by_others(attempt: &Attempt<'_>) -> Vec<(LockObject, RowLockMode)> {
    let view = attempt.adapter.env().storage().view();
    if view.locks().is_empty() {
        return vec![];
    }
    let locked = attempt
        .txn
        .writes()
        .by_shard()
        .iter()
        .flat_map(|(shard, writes)| {
            let changes_many = writes.truncate
                || writes
                    .loads
                    .iter()
                    .any(table_engine::shard::Forest::has_deletions);
            view.locks_in_the_way(
                attempt.context.session(),
                *shard,
                changes_many,
                &writes.updates,
            )
        });
    locked.collect()
}

fn locks_of(claims: &[Claim], writer: Writer, level: Level) -> WantedLocks {
    let of_claim = |claim: &Claim| {
        let legacy =
            (!level.has(Feature::TableLocks)).then(|| legacy_locks::of_reference(claim, writer));
        legacy.flatten().unwrap_or_else(|| claim.locks(writer))
    };
    WantedLocks {
        locks: claims.iter().flat_map(of_claim).collect(),
        manner: if claims
            .iter()
            .any(|claim| claim.target == ClaimTarget::Table)
        {
            WaitManner::Escalation
        } else {
            WaitManner::InOrder
        },
    }
}
