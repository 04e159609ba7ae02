//! Retries: a statement that was rejected without any effect runs again at a new read point.

use crate::adapter::prepare::params::Params;
use crate::adapter::prepare::statements::Prepared;
use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::transaction::failure::{Failure, Lost};
use crate::adapter::transaction::fair::{Contended, Place, Turn};
use crate::adapter::transaction::{Block, Queued};
use repr::error::Result;
use std::sync::Arc;

/// How often a statement that was rejected without any effect is retried at a new read point before
/// the client gets the error.
const RETRIES_MAX: u32 = 10;

/// The same for a statement that has waited in a queue. It can conflict only with transaction
/// blocks and with statements of other nodes.
const QUEUED_RETRIES_MAX: u32 = 100;

/// After more conflicts than this, a statement makes all other writers to the table wait for it.
const LOSSES_MAX: u32 = 2;

/// The state of an autocommit statement that has to queue because of conflicts.
#[derive(Default)]
struct Line {
    /// The place in a queue that the next attempt uses: it begins or joins a round.
    place: Option<Place>,
    /// Kept during all further attempts.
    turn: Option<Turn>,
    /// Whether `turn` makes all other writers to the table wait.
    ahead: bool,
    has_queued: bool,
    losses: u32,
}

impl Line {
    fn retries_max(&self) -> u32 {
        match self.has_queued {
            false => RETRIES_MAX,
            true => QUEUED_RETRIES_MAX,
        }
    }

    /// Gives the turn back before the statement waits for locks: whoever has them may wait for the
    /// turn.
    fn step_out(&mut self) {
        self.turn = None;
        self.ahead = false;
    }

    fn queued(&self) -> Queued {
        match self.turn {
            Some(_) if self.ahead => Queued::Ahead,
            Some(_) => Queued::Alone,
            None => Queued::No,
        }
    }
}

impl Session {
    pub(crate) async fn run_inner(
        &mut self,
        prepared: Arc<Prepared>,
        params: &Params,
    ) -> Result<Output> {
        let mut line = Line::default();
        // A blind insert is first planned with this node's catalog, which may be outdated. After
        // any failure it is retried at a regular read point.
        let mut blind =
            self.txn.block == Block::Auto && prepared.is_blind_insert() && params.names.is_empty();
        let mut behind = false;
        let notices = self.messages.notice_count();
        self.txn.effects_done = false;
        self.numbers.begin_statement();
        self.locks.begin_statement();
        let sent = self.txn.notifications.count();
        let mut attempt = 0;
        loop {
            let tried = match line.place.take() {
                Some(place) => self.attempt_in_round(&prepared, params, place).await,
                None => self.attempt(&prepared, params, blind).await,
            };
            let failure = match tried {
                Ok(output) => return Ok(output),
                // This is no conflict: a block waits like a single statement.
                Err(Failure::Unlocked(why)) => {
                    blind = false;
                    self.messages.forget_notices(notices);
                    self.txn.notifications.truncate(sent);
                    line.step_out();
                    self.txn.queued = Queued::No;
                    Box::pin(self.try_again(why)).await?;
                    continue;
                }
                Err(failure) => failure,
            };
            // A statement of a block is not retried, but the block may go on from a savepoint.
            self.remember_failure(&prepared, &failure);
            // Only an autocommit statement can be retried: the client has not seen any result of
            // it.
            let again = self.txn.block == Block::Auto && attempt < line.retries_max();
            let joins = self.joins_rounds(&prepared, params);
            let queue = match failure {
                Failure::Final(error) | Failure::Rejected(error) => return Err(error),
                Failure::Sql(error) if !blind => return Err(error),
                failure if !again => return Err(failure.into_error()),
                Failure::Conflict(lost) => {
                    line.losses += 1;
                    Some((lost, joins))
                }
                Failure::Queued(of) => Some((Lost { of, table: None }, joins)),
                Failure::Apart(of) => Some((Lost { of, table: None }, false)),
                Failure::SnapshotTooOld(_) => {
                    behind = true;
                    None
                }
                Failure::Sql(_)
                | Failure::CatalogMoved
                | Failure::PlanOutdated(_)
                | Failure::Unconfirmed
                | Failure::Unlocked(_) => None,
            };
            blind = false;
            self.cancel.check()?;
            self.messages.forget_notices(notices);
            self.numbers.use_again();
            self.locks.use_again();
            self.adapter.metrics.retries.inc();
            let effects_done = self.txn.effects_done;
            self.reset_transaction(Block::Auto);
            if let Some((lost, joins)) = queue {
                self.queue(&mut line, lost, joins).await;
            }
            self.txn.effects_done = effects_done;
            self.txn.queued = line.queued();
            self.txn.behind = behind;
            attempt += 1;
        }
    }

    /// Waits in the queue for what the statement has conflicted over.
    async fn queue(&self, line: &mut Line, lost: Lost, joins: bool) {
        line.has_queued = true;
        let ahead = lost.table.filter(|_| line.losses > LOSSES_MAX);
        let of = ahead.map_or(lost.of, Contended::writes);
        if line
            .turn
            .as_ref()
            .is_some_and(|turn| turn.of() == of || line.ahead)
        {
            return;
        }
        // Release the current turn first: two statements that wait for each other's turns would
        // deadlock.
        line.turn = None;
        line.ahead = ahead.is_some();
        match self.adapter.queue(of, joins && ahead.is_none()).await {
            Place::First(turn) if !joins || line.ahead => line.turn = Some(turn),
            place => line.place = Some(place),
        }
    }
}
