//! Retries: a statement that was rejected without any effect runs again at a new read point.

use crate::run;
use crate::run::replay::remember_failure;
use crate::run::round::{attempt_in_round, joins_rounds};
use executor::transaction::block::reset_transaction;
use executor::transaction::locks::try_again;
use repr::error::Result;
use session::Session;
use session::adapter::Adapter;
use session::adapter::fair::{Contended, Place, QueuePermit};
use session::statement::output::Output;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::transaction::failure::{Failure, ReadConflict};
use session::transaction::{Block, Queued};
use std::sync::Arc;

/// How often a statement that was rejected without any effect is retried at a new read point before
/// the client gets the error.
pub(super) const RETRIES_MAX: u32 = 10;

/// The same for a statement that has waited in a queue. It can conflict only with transaction
/// blocks and with statements of other nodes.
const QUEUED_RETRIES_MAX: u32 = 100;

/// After more conflicts than this, a statement makes all other writers to the table wait for it.
const LOSSES_MAX: u32 = 2;

pub(crate) async fn run_with_retries(
    session: &mut Session,
    prepared: Arc<Prepared>,
    params: &Params,
) -> Result<Output> {
    let mut line = QueueState::default();
    // A blind insert is first planned with this node's catalog, which may be outdated. After
    // any failure it is retried at a regular read point.
    let mut blind =
        session.txn.block == Block::Auto && prepared.is_blind_insert() && params.names.is_empty();
    let mut behind = false;
    let notices = session.messages.notice_count();
    session.txn.effects_done = false;
    session.numbers.begin_statement();
    session.locks.begin_statement();
    session.write_locks.begin_statement();
    let sent = session.txn.notifications.count();
    let mut attempt = 0;
    loop {
        let tried = match line.place.take() {
            Some(place) => attempt_in_round(session, &prepared, params, place).await,
            None => run::attempt(session, &prepared, params, blind).await,
        };
        let failure = match tried {
            Ok(output) => return Ok(output),
            // This is no conflict: a block waits like a single statement.
            Err(Failure::Unlocked(why)) => {
                blind = false;
                session.messages.forget_notices(notices);
                session.txn.notifications.truncate(sent);
                line.step_out();
                session.txn.queued = Queued::No;
                Box::pin(try_again(session, why)).await?;
                continue;
            }
            Err(failure) => failure,
        };
        // A statement of a block is not retried, but the block may go on from a savepoint.
        remember_failure(session, &prepared, &failure);
        // Only an autocommit statement can be retried: the client has not seen any result of
        // it.
        let again = session.txn.block == Block::Auto && attempt < line.retries_max();
        let joins = joins_rounds(session, &prepared, params);
        let queue = match failure {
            Failure::Final(error) | Failure::Rejected(error) => return Err(error),
            Failure::Sql(error) if !blind => return Err(error),
            failure if !again => return Err(failure.into_error()),
            Failure::Conflict(lost) => {
                line.losses += 1;
                Some((lost, joins))
            }
            Failure::Queued(of) => Some((ReadConflict { of, table: None }, joins)),
            Failure::LeavesRound(of) => Some((ReadConflict { of, table: None }, false)),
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
        session.cancel.check()?;
        session.messages.forget_notices(notices);
        session.numbers.use_again();
        session.locks.use_again();
        session.adapter.metrics.retries.inc();
        let effects_done = session.txn.effects_done;
        reset_transaction(session, Block::Auto);
        if let Some((lost, joins)) = queue {
            join_queue(&session.adapter, &mut line, lost, joins).await;
        }
        session.txn.effects_done = effects_done;
        session.txn.queued = line.queued();
        session.txn.behind = behind;
        attempt += 1;
    }
}

/// The state of an autocommit statement that has to queue because of conflicts.
#[derive(Default)]
struct QueueState {
    /// The place in a queue that the next attempt uses: it begins or joins a round.
    place: Option<Place>,
    /// Kept during all further attempts.
    turn: Option<QueuePermit>,
    /// Whether `turn` makes all other writers to the table wait.
    ahead: bool,
    has_queued: bool,
    losses: u32,
}

impl QueueState {
    fn retries_max(&self) -> u32 {
        if self.has_queued {
            QUEUED_RETRIES_MAX
        } else {
            RETRIES_MAX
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

/// Waits in the queue for what the statement has conflicted over.
async fn join_queue(
    adapter: &Arc<Adapter>,
    line: &mut QueueState,
    lost: ReadConflict,
    joins: bool,
) {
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
    match adapter.queue(of, joins && ahead.is_none()).await {
        Place::First(turn) if !joins || line.ahead => line.turn = Some(turn),
        place => line.place = Some(place),
    }
}
