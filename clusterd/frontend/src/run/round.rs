//! Runs a statement as a part of a round. [`session::transaction::round`] explains rounds.

use crate::run;
use crate::run::execute::Start;
use crate::run::unconfirmed;
use executor::dml::large::scans_large_table;
use fault_injection::Bug;
use host::BoxFuture;
use node::outcome::unknown_outcome;
use repr::error::Result;
use session::Attempt;
use session::Session;
use session::adapter::fair::QueueWaitOutcome;
use session::adapter::read_point::ReadPoint;
use session::settings::StaleReads;
use session::statement::cost::is_quick;
use session::statement::output::Output;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::transaction::failure::{Failure, ReadConflict};
use session::transaction::round::{Round, RoundStatus};
use session::transaction::{Queued, Transaction, TransactionBlock};
use std::sync::Arc;

/// Whether the statement may share a transaction with those of other sessions: it depends only
/// on rows of one table, and is fast.
pub(crate) fn joins_rounds(attempt: &Attempt<'_>, prepared: &Prepared, params: &Params) -> bool {
    prepared.compiled.is_small_write()
 && prepared.calls == session::statement::calls::RoutineCalls::None
            && !prepared.reads_catalog
            && params.names.is_empty()
            && attempt.context.settings.stale_reads() != StaleReads::Always
            // The commit depends on the locks of one session.
            && !attempt.durable_locks().any()
            && !scans_large_table(attempt.adapter, &prepared.compiled)
}

/// Runs one attempt of a statement in the round that it begins or was called into.
pub(crate) fn attempt_in_round<'a>(
    session: &'a mut Session,
    prepared: &'a Arc<Prepared>,
    params: &'a Params,
    place: QueueWaitOutcome,
) -> BoxFuture<'a, Result<Output, Failure>> {
    Box::pin(take_part(session, prepared, params, place))
}

async fn take_part(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: &Params,
    place: QueueWaitOutcome,
) -> Result<Output, Failure> {
    let clock = Arc::clone(&session.adapter().host().clock);
    let mut round = match place {
        QueueWaitOutcome::First(turn) => Box::new(Round::begin(turn)),
        QueueWaitOutcome::Next(round) => round,
    };
    let of = round.turn.of();
    round.statements += 1;
    let shared = round.statements > 1 || round.turn.has_next();
    // The grant of the turn has brought this node the commits of the previous round.
    let attempt = session.attempt();
    let skips_read_point = round.statements == 1
        && !attempt.adapter.env().group().leads_alone()
        && attempt.adapter.env().hears_leader()
        && !attempt.context.settings.real_time_recency()
        && is_quick(&prepared.compiled)
        && unconfirmed::is_checked(&attempt, prepared);
    drop(attempt);
    let start = if skips_read_point {
        Start::Unconfirmed
    } else {
        Start::ReadPoint
    };
    let empty = Transaction::new(TransactionBlock::Auto, false);
    *session.txn_mut() = std::mem::replace(&mut round.txn, empty);
    session
        .txn_mut()
        .current_mut()
        .set_queued(Queued::InRound { shared });
    let done = run::attempt(session, prepared, params, start).await;
    let mut fate = round.fate.subscribe();
    // From here on other sessions may commit its writes, so it can no longer be cancelled.
    let committing = session.cancel().commit();
    round.txn = take_transaction(session);
    if let Some(last) = round.hand_on(clock.now()) {
        commit_round(session, last).await;
    }
    // If the sender was dropped, the last value is final.
    let decided = |fate: &RoundStatus| !matches!(fate, RoundStatus::Open | RoundStatus::Sent);
    let _ = fate.wait_for(decided).await;
    drop(committing);
    let fate = fate.borrow().clone();
    match (fate, done) {
        (RoundStatus::Committed(ts), done) => {
            session.note_commit(ts);
            done
        }
        (RoundStatus::Failed(error), _) => Err(Failure::Final(error)),
        (RoundStatus::Refused, _) => Err(Failure::LeavesRound(of)),
        (RoundStatus::Conflict(table), _) => Err(Failure::Conflict(ReadConflict { of, table })),
        (RoundStatus::Sent, Ok(_)) => Err(Failure::Final(unknown_outcome())),
        // Nothing was written, or at least not by this statement.
        (RoundStatus::Open, _) | (RoundStatus::Sent, Err(_)) => Err(Failure::Queued(of)),
    }
}

fn take_transaction(session: &mut Session) -> Transaction {
    let empty = Transaction::new(
        TransactionBlock::Auto,
        session.context().settings.read_only_by_default(),
    );
    std::mem::replace(session.txn_mut(), empty)
}

async fn commit_round(session: &mut Session, round: Box<Round>) {
    let Round {
        txn,
        statements,
        begun: _,
        fate,
        turn,
    } = *round;
    let read_at = txn.snapshot().ts().unwrap_or_default();
    *session.txn_mut() = txn;
    fate.send_replace(RoundStatus::Sent);
    let committed = if session.txn().has_effects() {
        let committed = crate::run::commit::commit(&mut session.attempt()).await;
        committed.map(|()| session.last_commit())
    } else {
        confirm(session).await.map(|()| read_at)
    };
    if statements > 1 {
        turn.linger();
    }
    // The next round may begin before the clients of this one are answered.
    drop(turn);
    fate.send_replace(match committed {
        Ok(ts) => RoundStatus::Committed(ts),
        Err(Failure::Final(error)) => RoundStatus::Failed(error),
        Err(Failure::Rejected(error) | Failure::Sql(error)) if statements == 1 => {
            RoundStatus::Failed(error)
        }
        Err(
            Failure::Rejected(_)
            | Failure::Sql(_)
            | Failure::LeavesRound(_)
            | Failure::Locking(_)
            | Failure::CatalogMoved,
        ) => RoundStatus::Refused,
        Err(Failure::Conflict(lost)) => RoundStatus::Conflict(lost.table),
        Err(_) => RoundStatus::Conflict(None),
    });
    // A round without effects has not been committed, which would have reset the transaction.
    drop(take_transaction(session));
}

/// Checks the reads of a round that has had no read point, and has nothing to commit.
async fn confirm(session: &Session) -> Result<(), Failure> {
    let own = session.txn().snapshot().read_point();
    if own.is_none_or(ReadPoint::is_confirmed) || Bug::UnconfirmedAnswerSent.is_active() {
        return Ok(());
    }
    let point = session.adapter().read_points().join().await?;
    let checks = session.txn().checks();
    if checks.iter().any(|check| point.state.check(check).is_err()) {
        return Err(Failure::Unconfirmed);
    }
    Ok(())
}
