//! Which failures of a statement are retried.
//!
//! Any statement runs again after it has waited for a lock. A single statement also runs again
//! after a conflict, because its client has seen no result of it.

use crate::run;
use crate::run::execute::Start;
use crate::run::replay::remember_failure;
use crate::run::retry::{self, QUEUED_RETRIES_MAX, RETRIES_MAX, Retry, Retryable};
use crate::run::round::{attempt_in_round, joins_rounds};
use crate::run::unconfirmed;
use executor::sequence::forget_overtaken_numbers;
use executor::transaction::priority;
use executor::transaction::speculation::{self, has_own_commit};
use fault_injection::Bug;
use host::Instant;
use repr::ShardId;
use repr::error::Result;
use session::Attempt;
use session::Session;
use session::adapter::fair::{ContentionKey, QueueWaitOutcome};
use session::statement::compiled::{Compiled, DmlKind};
use session::statement::output::Output;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::transaction::failure::Failure;
use session::transaction::{Queued, TransactionBlock};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// After more conflicts than this, a statement makes the commits to its table wait.
pub(super) const CONFLICTS_MAX: u32 = 2;

struct Statement<'a> {
    prepared: Arc<Prepared>,
    params: &'a Params,
    /// After a failure, a statement runs at a read point, unless it joins a round.
    start: Start,
    /// Whether the statement has turned out to need a read point, which a round may not have.
    needs_read_point: bool,
    /// Whether an attempt has failed because this node's state was too old.
    is_behind: bool,
    /// Whether the next attempt has a turn or a gate, and need not queue again.
    has_priority: bool,
    needs_later_numbers: bool,
    is_first_attempt: bool,
    rejections: u32,
    rejections_max: u32,
    conflicts: u32,
    /// The start of the last attempt, and the statement's waits for locks until then. `None` in a round.
    began: Option<(Instant, Duration)>,
    /// The tables over which long attempts have conflicted.
    lost_tables: BTreeSet<ShardId>,
}

pub(crate) async fn run_with_retries(
    session: &mut Session,
    prepared: Arc<Prepared>,
    params: &Params,
) -> Result<Output> {
    let mut attempt = session.attempt();
    attempt.begin_statement();
    let skips_read_point = attempt.txn.status().is_single()
        && unconfirmed::suits(&attempt, &prepared, params)
        && attempt.txn.snapshot().read_point().is_none()
        && (prepared.is_blind_insert() || Box::pin(has_own_commit(&attempt)).await);
    drop(attempt);
    let statement = Statement {
        start: if skips_read_point {
            Start::Unconfirmed
        } else {
            Start::ReadPoint
        },
        needs_read_point: false,
        prepared,
        params,
        is_behind: false,
        has_priority: false,
        needs_later_numbers: false,
        is_first_attempt: true,
        rejections: 0,
        rejections_max: RETRIES_MAX,
        conflicts: 0,
        began: None,
        lost_tables: BTreeSet::new(),
    };
    retry::run(session, statement).await
}

impl Retryable for Statement<'_> {
    type Output = Output;

    async fn attempt(
        &mut self,
        session: &mut Session,
        round: Option<QueueWaitOutcome>,
    ) -> Result<Output, Failure> {
        if !std::mem::take(&mut self.is_first_attempt) {
            session.attempt().begin_retry();
            if std::mem::take(&mut self.needs_later_numbers) {
                forget_overtaken_numbers(&mut session.attempt()).await;
            }
            session.txn_mut().current_mut().set_behind(self.is_behind);
            session
                .txn_mut()
                .current_mut()
                .set_queued(if self.has_priority {
                    Queued::Alone
                } else {
                    Queued::No
                });
        }
        let attempt = session.attempt();
        let began = || {
            (
                attempt.adapter.host().clock.now(),
                attempt.running().lock_waits(),
            )
        };
        self.began = round.is_none().then(began);
        let is_single = attempt.txn.status().is_single();
        drop(attempt);
        let done = match round {
            Some(place) => {
                // The turn belongs to the round, and ends with it.
                self.has_priority = false;
                attempt_in_round(session, &self.prepared, self.params, place).await
            }
            None => run::attempt(session, &self.prepared, self.params, self.start).await,
        };
        if is_single && matches!(done, Ok(_) | Err(Failure::Final(_))) {
            // The commit has validated the messages before the statement, and cannot be repeated.
            speculation::close(&mut session.attempt());
        }
        done
    }

    fn discard(&mut self, session: &mut Session, failure: Failure) -> Result<Retry> {
        let is_single = session.txn().status().is_single();
        let retry = match failure {
            Failure::Locking(why) => {
                self.has_priority = false;
                session.held_locks_mut().set_turn(None);
                Retry::Locking(why)
            }
            failure => {
                // A transaction block may continue from a savepoint.
                remember_failure(&mut session.attempt(), &self.prepared, &failure);
                if !is_single || self.rejections >= self.rejections_max {
                    return Err(failure.into_error());
                }
                self.rejections += 1;
                self.after_rejection(&mut session.attempt(), failure)?
            }
        };
        self.needs_later_numbers = needs_later_numbers(&self.prepared, &retry);
        self.start = Start::ReadPoint;
        if is_single {
            // The snapshot would keep old rows in memory for as long as the session waits.
            session.attempt().reset_transaction(TransactionBlock::Auto);
        }
        Ok(retry)
    }
}

/// Whether the next attempt must not store smaller numbers than the transactions that it follows.
pub(super) fn needs_later_numbers(prepared: &Prepared, retry: &Retry) -> bool {
    match &prepared.compiled {
        // A single INSERT that reads rows has locked its table before it drew numbers.
        Compiled::Dml(dml) if dml.kind == DmlKind::Insert => {
            matches!(retry, Retry::Locking(_))
                && (dml.conflict.is_some() || prepared.is_blind_insert())
        }
        Compiled::Dml(_) | Compiled::With(_) | Compiled::Select(_) | Compiled::Plan(_) => true,
    }
}

impl Statement<'_> {
    fn after_rejection(&mut self, attempt: &mut Attempt<'_>, failure: Failure) -> Result<Retry> {
        let is_unconfirmed = self.start == Start::Unconfirmed;
        if is_unconfirmed && matches!(failure, Failure::Conflict(_) | Failure::CatalogMoved) {
            attempt.request_mut().note_lost();
        }
        self.needs_read_point |= matches!(failure, Failure::Unconfirmed) && !is_unconfirmed;
        let joins_round =
            || !self.needs_read_point && joins_rounds(attempt, &self.prepared, self.params);
        let retry = match failure {
            Failure::Final(error) | Failure::Rejected(error) => return Err(error),
            Failure::Sql(error) if !is_unconfirmed || Bug::UnconfirmedAnswerSent.is_active() => {
                return Err(error);
            }
            Failure::Conflict(lost) => {
                self.conflicts += 1;
                let took = self.began.map(|(at, waited)| {
                    let waited = attempt.running().lock_waits() - waited;
                    (attempt.adapter.host().clock.now() - at).saturating_sub(waited)
                });
                let took = took.filter(|took| priority::is_long(attempt, *took));
                let retry = match (lost.table, took) {
                    (Some(table), Some(took)) if lost.of == ContentionKey::table(table) => {
                        self.lost_tables.insert(table);
                        Retry::Priority {
                            tables: self.lost_tables.clone(),
                            lost: took,
                        }
                    }
                    (Some(table), _) if self.conflicts > CONFLICTS_MAX => {
                        Retry::Gates([table].into())
                    }
                    (_, _) => Retry::Turn {
                        of: lost.of,
                        joins_round: joins_round(),
                    },
                };
                attempt.held_locks_mut().note_conflict();
                retry
            }
            Failure::Queued(of) => Retry::Turn {
                of,
                joins_round: joins_round(),
            },
            Failure::LeavesRound(of) => Retry::Turn {
                of,
                joins_round: false,
            },
            Failure::SnapshotTooOld(_) => {
                self.is_behind = true;
                return Ok(Retry::Stale);
            }
            Failure::Sql(_)
            | Failure::CatalogMoved
            | Failure::PlanOutdated(_)
            | Failure::Unconfirmed
            | Failure::Locking(_) => {
                return Ok(Retry::Stale);
            }
        };
        (self.has_priority, self.rejections_max) = (true, QUEUED_RETRIES_MAX);
        Ok(retry)
    }
}
