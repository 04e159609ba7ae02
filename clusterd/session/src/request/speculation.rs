//! The record of a speculation: the assumptions on which statements have run, and the state to which
//! the session returns if one of them is wrong. `executor::transaction::speculation` explains how it
//! works.

use crate::adapter::read_point::ReadPoint;
use crate::numbers::LastNumbers;
use crate::transaction::claims::Claim;
use crate::transaction::savepoint::BlockMark;
use host::Instant;
use state::command::Check;
use state::lock::Lock;
use std::collections::BTreeSet;

/// After this number of attempts, a request waits for the leader statement by statement.
const ATTEMPTS_MAX: u32 = 3;
/// A validation asks for at most this many locks.
const DEFERRED_LOCKS_MAX: usize = 10_000;

pub struct Speculation {
    start: SessionMark,
    failed_attempts: u32,
    may_skip_read_point: bool,
    /// The catalog version of the unconfirmed state on which statements were planned or run.
    unconfirmed_catalog: Option<u64>,
    /// In the order of the statements.
    deferred: Vec<DeferredLocks>,
    deferred_count: usize,
    /// The conditions under which the reads since the last validation still hold.
    checks: Vec<Check>,
    /// Locks over which earlier attempts have failed. Their statements wait for them.
    contended: BTreeSet<Lock>,
    validated_at: Instant,
    has_failed: bool,
    is_over: bool,
}

/// The session before the first statement of a speculation.
pub struct SessionMark {
    /// `None` outside of a transaction block.
    pub block: Option<BlockMark>,
    pub numbers: LastNumbers,
    pub notices: usize,
}

/// Locks that a statement has assumed to be free.
pub struct DeferredLocks {
    pub locks: Vec<Lock>,
    /// The rows that these locks are for, which must still be as they were at `point`.
    pub claims: Vec<Claim>,
    pub point: ReadPoint,
}

impl Speculation {
    pub fn new(start: SessionMark, may_skip_read_point: bool, now: Instant) -> Speculation {
        Speculation {
            start,
            failed_attempts: 0,
            may_skip_read_point,
            unconfirmed_catalog: None,
            deferred: vec![],
            deferred_count: 0,
            checks: vec![],
            contended: BTreeSet::new(),
            validated_at: now,
            has_failed: false,
            is_over: false,
        }
    }

    /// The record for the next attempt, which begins with a read point.
    pub fn again(self, start: SessionMark, now: Instant) -> Speculation {
        Speculation {
            failed_attempts: self.failed_attempts + 1,
            contended: self.contended,
            ..Speculation::new(start, false, now)
        }
    }

    pub fn start(&self) -> &SessionMark {
        &self.start
    }

    pub fn take_block_mark(&mut self) -> Option<BlockMark> {
        self.start.block.take()
    }

    pub fn is_first_attempt(&self) -> bool {
        self.failed_attempts == 0
    }

    /// Whether the client must not see the answers so far.
    pub fn needs_validation(&self) -> bool {
        self.has_failed || self.unconfirmed_catalog.is_some() || self.has_deferred_locks()
    }

    pub fn validated_at(&self) -> Instant {
        self.validated_at
    }

    pub fn may_skip_read_point(&self) -> bool {
        self.may_skip_read_point
    }

    pub fn unconfirmed_catalog(&self) -> Option<u64> {
        self.unconfirmed_catalog
    }

    /// Notes the use of an unconfirmed state. Only one version of the catalog can be confirmed.
    pub fn assume_catalog(&mut self, version: u64) {
        self.has_failed |= *self.unconfirmed_catalog.get_or_insert(version) != version;
    }

    pub fn may_defer(&self, locks: &[Lock]) -> bool {
        self.failed_attempts < ATTEMPTS_MAX
            && self.deferred_count + locks.len() <= DEFERRED_LOCKS_MAX
            && !locks.iter().any(|lock| self.contended.contains(lock))
    }

    pub fn defer(&mut self, deferred: DeferredLocks) {
        self.deferred_count += deferred.locks.len();
        self.deferred.push(deferred);
    }

    pub fn has_deferred_locks(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Whether the next statement may not be able to defer its locks.
    pub fn is_nearly_full(&self) -> bool {
        self.deferred_count.max(self.checks.len()) >= DEFERRED_LOCKS_MAX / 2
    }

    pub fn deferred(&self) -> &[DeferredLocks] {
        &self.deferred
    }

    pub fn add_checks(&mut self, checks: Vec<Check>) {
        self.checks.extend(checks);
    }

    pub fn checks(&self) -> &[Check] {
        &self.checks
    }

    /// The deferred locks have been granted, and the rows were as the statements had read them.
    pub fn note_locked(&mut self) {
        self.deferred.clear();
        self.deferred_count = 0;
        if self.unconfirmed_catalog.is_none() {
            self.checks.clear();
        }
    }

    pub fn note_validated(&mut self, now: Instant) {
        (self.unconfirmed_catalog, self.validated_at) = (None, now);
        // The next statement may be one whose reads no check covers.
        self.may_skip_read_point = false;
        self.note_locked();
    }

    /// An assumption was wrong. `contended` is the position of the deferred locks that were to blame.
    pub fn fail(&mut self, contended: Option<usize>) {
        let locks = contended
            .into_iter()
            .flat_map(|at| &self.deferred[at].locks);
        // Every writer of a table needs its shared lock.
        let (shared, own): (Vec<Lock>, Vec<Lock>) = locks.partition(|lock| lock.is_delegable());
        self.contended
            .extend(if own.is_empty() { shared } else { own });
        self.has_failed = true;
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// From now on the statements cannot be taken back.
    pub fn end(&mut self) {
        self.is_over = true;
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }
}
