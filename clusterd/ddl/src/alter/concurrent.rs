//! CREATE UNIQUE INDEX CONCURRENTLY: checks a new key while writers go on.
//!
//! The first pass checks all rows of a snapshot. A duplicate that arises later has a row that was
//! written since, so each further pass checks only the rows that have changed since the pass
//! before. When these are few, or do not become fewer, the statement locks the table for a last
//! pass, and commits on condition that nothing was written after that.

use super::checks::{self, RowChecks};
use executor::transaction::catalog_ops::show_ops;
use executor::transaction::claims::relation_lock;
use executor::transaction::locks::{check_definitions, lock_timeout, lock_within, release_unused};
use fault_injection::Bug;
use host::{BoxFuture, block_in_place};
use repr::SqlError;
use repr::error::Result;
use session::Attempt;
use session::adapter::lease::ReadLease;
use session::adapter::read_point::{ReadPoint, latest_state};
use session::transaction::failure::{Failure, WaitManner, WantedLocks};
use state::command::CatalogOp;
use state::lock::{Lock, LockMode};
use std::sync::Arc;
use std::time::Duration;

/// A pass over this many changed rows takes about a millisecond.
const FEW_CHANGES: usize = 1_000;
/// The first wait of a [`BriefLock`].
const FIRST_WAIT: Duration = Duration::from_millis(100);
/// The longest time for which a [`BriefLock`] lets writers pass between two tries.
const YIELD_MAX: Duration = Duration::from_secs(1);

/// Moves a single statement's transaction to a read point at which its table is locked and has no
/// duplicates.
pub(super) async fn check_in_passes(
    attempt: &mut Attempt<'_>,
    ops: &[CatalogOp],
    checks: &RowChecks,
    first: &ReadPoint,
) -> Result<ReadPoint, Failure> {
    // An earlier attempt may have locked out the writers.
    release_unused(attempt);
    let _history = ReadLease::new(attempt.adapter.leases(), attempt.key().number, first.ts);
    let shard = first
        .state
        .catalog()
        .item(checks.table)
        .and_then(|table| table.shard())
        .ok_or_else(SqlError::conflict)?;
    let mut lock = BriefLock::new(Vec::from_iter(relation_lock(
        first,
        checks.table,
        LockMode::Exclusive,
    )));
    show_ops(attempt.context, attempt.txn, ops, first)?;
    super::check_rows(attempt, checks, first).await?;
    let (mut checked_at, mut changes, mut is_locked) = (first.ts, usize::MAX, false);
    loop {
        let mut point = latest_state(attempt.adapter);
        let latest = Arc::clone(&point.state);
        check_definitions(first, &latest, [shard])?;
        if latest.catalog().version != first.state.catalog().version {
            // The operations were planned for the first catalog. The commit plans them again.
            point.state = Arc::new(first.state.with_rows_of(&latest));
        }
        attempt.txn.snapshot_mut().set_read_point(point.clone());
        attempt.txn.snapshot_mut().forget_scratch();
        if is_locked && Bug::UniqueIndexSkipsLastPass.is_active() {
            return Ok(point);
        }
        show_ops(attempt.context, attempt.txn, ops, &point)?;
        let changed = if latest
            .since(shard)
            .is_some_and(|readable| readable <= checked_at)
        {
            block_in_place(|| checks::check_changed_keys(attempt, checks, &point, checked_at))?
        } else {
            // The lease was lost.
            super::check_rows(attempt, checks, &point).await?;
            usize::MAX
        };
        if is_locked {
            return Ok(point);
        }
        if changed <= FEW_CHANGES || changed >= changes {
            is_locked = lock.try_once(attempt).await?;
        }
        (checked_at, changes) = (point.ts, changed);
    }
}

/// Locks that are needed only for a moment. New writers queue behind a request, so it lets them
/// pass if an open transaction keeps it waiting. Each try waits twice as long as the one before, so
/// that one of them succeeds.
struct BriefLock {
    locks: Vec<Lock>,
    limit: Duration,
    /// `lock_timeout` for all tries together. It begins with the first.
    timeout: Option<BoxFuture<'static, SqlError>>,
}

impl BriefLock {
    fn new(locks: Vec<Lock>) -> BriefLock {
        BriefLock {
            locks,
            limit: FIRST_WAIT,
            timeout: None,
        }
    }

    /// Returns whether the session has the locks. If not, the writers that have queued have had
    /// time to run.
    async fn try_once(&mut self, attempt: &mut Attempt<'_>) -> Result<bool> {
        let timeout = self
            .timeout
            .get_or_insert_with(|| Box::pin(lock_timeout(attempt.adapter, attempt.context)));
        let once = async {
            let wanted = |manner| WantedLocks {
                locks: self.locks.clone(),
                manner,
            };
            Ok(
                lock_within(attempt, wanted(WaitManner::InOrder), self.limit).await?
                    || lock_within(
                        attempt,
                        wanted(WaitManner::Yielding),
                        self.limit.min(YIELD_MAX),
                    )
                    .await?,
            )
        };
        let is_locked = tokio::select! {
            biased;
            is_locked = once => is_locked,
            error = timeout => Err(error),
        };
        self.limit = self.limit.saturating_mul(2);
        is_locked
    }
}
