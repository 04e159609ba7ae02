//! Counts the rows that a query has handled. The count says when to ask whether the query is to go
//! on, and lets the query try a method and give it up when it costs more than another would.

use super::{Check, Query};
use plan::scalar::eval::EvalCtx;
use repr::error::Cause;
use repr::{SqlError, SqlState};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// How many rows a pipeline handles between two checks, at most.
pub(super) const CHECK_ROWS: u64 = 1024;
/// No attempt is given less work than this.
pub(super) const ATTEMPT_ROWS_MIN: u64 = 128;

/// The error of a query that exceeds [`Limits::work_rows_max`](crate::Limits::work_rows_max).
pub fn out_of_work() -> SqlError {
    let message = "the query has handled more rows than its attempt may";
    SqlError::new(SqlState::INTERNAL_ERROR, message).with_cause(Cause::OutOfWork)
}

pub fn is_out_of_work(error: &SqlError) -> bool {
    error.cause == Some(Cause::OutOfWork)
}

/// The result of work that the query can do without; `None` after an error. A cancel or the end of an attempt shows
/// again at the next check. A fault of the disk still ends the query.
pub(super) fn optional_result<T>(result: Result<T, SqlError>) -> Result<Option<T>, SqlError> {
    const FAULTS: [SqlState; 3] = [
        SqlState::DISK_FULL,
        SqlState::IO_ERROR,
        SqlState::DATA_CORRUPTED,
    ];
    match result {
        Err(error) if FAULTS.contains(&error.sqlstate) => Err(error),
        result => Ok(result.ok()),
    }
}

pub(super) struct Work {
    rows: AtomicU64,
    /// The count at which the current attempt is given up.
    rows_max: AtomicU64,
}

impl Work {
    pub fn new(rows_max: u64) -> Work {
        Work {
            rows: AtomicU64::new(0),
            rows_max: AtomicU64::new(rows_max),
        }
    }
}

/// The context of a pipeline's steps, on any thread.
#[derive(Clone, Copy)]
pub(super) struct Runner<'q> {
    pub ctx: &'q EvalCtx,
    check: Check<'q>,
    work: &'q Work,
}

impl<'q> Runner<'q> {
    pub fn new(ctx: &'q EvalCtx, check: Check<'q>, work: &'q Work) -> Runner<'q> {
        Runner { ctx, check, work }
    }

    /// The rows that have been handled so far.
    pub fn work(&self) -> u64 {
        self.work.rows.load(Relaxed)
    }

    /// Counts rows. Fails if the query or the current attempt is not to go on.
    pub fn spend(&self, rows: u64) -> Result<(), SqlError> {
        if self.work.rows.fetch_add(rows, Relaxed) + rows > self.work.rows_max.load(Relaxed) {
            return Err(out_of_work());
        }
        (self.check)()
    }

    pub fn ticks(&self) -> Ticks<'q> {
        Ticks {
            runner: *self,
            rows: 0,
            check_at: self.rows_to_check(),
        }
    }

    /// The rows after which the current attempt is over, or the next check is due.
    fn rows_to_check(&self) -> u64 {
        let left = (self.work.rows_max.load(Relaxed)).saturating_sub(self.work());
        left.saturating_add(1).min(CHECK_ROWS)
    }
}

/// Counts the rows of one thread, and adds them to the query's work now and then.
pub(super) struct Ticks<'q> {
    runner: Runner<'q>,
    rows: u64,
    check_at: u64,
}

impl Ticks<'_> {
    #[inline]
    pub fn tick(&mut self) -> Result<(), SqlError> {
        self.rows += 1;
        if self.rows < self.check_at {
            return Ok(());
        }
        self.runner.spend(std::mem::take(&mut self.rows))?;
        self.check_at = self.runner.rows_to_check();
        Ok(())
    }
}

impl Drop for Ticks<'_> {
    fn drop(&mut self) {
        self.runner.work.rows.fetch_add(self.rows, Relaxed);
    }
}

impl Query<'_> {
    /// The result of an attempt, unless it handles more than about so many rows.
    ///
    /// An attempt has no effects, so it can be given up anywhere. If it has also met a real error,
    /// the method that replaces it meets that error again or does not need those rows.
    pub fn within_work<T>(
        &mut self,
        rows: u64,
        attempt: impl FnOnce(&mut Self) -> Result<T, SqlError>,
    ) -> Result<Option<T>, SqlError> {
        let work = self.runner.work;
        let rows_max = self
            .runner
            .work()
            .saturating_add(rows.max(ATTEMPT_ROWS_MIN));
        let outer = work.rows_max.fetch_min(rows_max, Relaxed);
        let result = attempt(self);
        work.rows_max.store(outer, Relaxed);
        match result {
            Err(_) if self.runner.work() > rows_max => self.runner.spend(0).map(|()| None),
            result => result.map(Some),
        }
    }
}
