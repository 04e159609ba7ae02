//! Runs a request again if its speculation fails. [`executor::transaction::speculation`] explains how
//! statements speculate.
//!
//! A caller [begins](begin) a speculation, runs statements without showing their answers, and
//! [concludes](conclude) it. The session is rolled back here, but the caller has to discard the
//! answers, and to repeat the statements.

use crate::run::commit::commit_once;
use crate::run::rollback::undo_subtransaction;
use executor::query::advance::advance_if_harmless;
use executor::transaction::block::fail_transaction;
use executor::transaction::load::spill_writes;
use executor::transaction::locks;
use executor::transaction::savepoint::begin_subtransaction;
use executor::transaction::speculation::{
    self, end_series, give_back_drawn, has_own_commit, is_worthwhile, may_skip_read_point,
    validate, validate_by_commit,
};
use fault_injection::Bug;
use repr::error::{ErrorKind, Result};
use repr::{SqlError, SqlState};
use session::request::speculation::{SessionMark, Speculation};
use session::transaction::TransactionBlock;
use session::transaction::failure::Failure;
use session::{Attempt, Session, limits};
use std::pin::pin;

/// Clients cannot name it, because it is not an identifier of theirs.
const SAVEPOINT: &str = " speculation";

/// The fate of the answers of a speculation.
#[must_use]
pub(crate) enum Verdict {
    /// The client gets them.
    Valid,
    /// They are discarded, and the same statements have to run in the speculation that is now open.
    Again,
    /// They are discarded, and the first statement fails with this error.
    Void(SqlError),
}

/// Whether the implicit transaction ends after the statements of a speculation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    Commit,
    Continue,
}

/// Returns whether a speculation has begun, which the caller then has to conclude.
pub(crate) async fn begin(session: &mut Session) -> Result<bool> {
    // The rollback of an implicit transaction would close portals that were bound before.
    let loses_portals = session.txn().status().is_single() && session.portals().has_named();
    let mut attempt = session.attempt();
    // A block with an open savepoint cannot follow other sessions' changes of the catalog.
    if attempt.request().has_speculation()
        || attempt.txn.status().has_failed()
        || attempt.txn.depends_on_catalog()
        || loses_portals
        || !is_worthwhile(&attempt)
    {
        return Ok(false);
    }
    let skips = attempt.txn.needs_read_point()
        && may_skip_read_point(&attempt)
        && has_own_commit(&attempt).await;
    let start = mark(&mut attempt).inspect_err(|_| fail_transaction(&mut attempt))?;
    let speculation = Speculation::new(start, skips, attempt.adapter.host().clock.now());
    attempt.request_mut().set_speculation(Box::new(speculation));
    Ok(true)
}

fn mark(attempt: &mut Attempt<'_>) -> Result<SessionMark> {
    let mut block = None;
    if attempt.txn.status().is_block() {
        if let Some(point) = attempt.txn.snapshot().read_point().cloned() {
            // Statements spill only the writes since the newest savepoint.
            spill_writes(attempt, &point)?;
        }
        begin_subtransaction(attempt, SAVEPOINT)?;
        block = Some(attempt.txn.mark());
    }
    Ok(SessionMark {
        block,
        numbers: attempt.numbers_mut().begin_speculation(),
        notices: attempt.messages.notice_count(),
    })
}

/// Validates the statements so far and makes them final, before a step that cannot be taken back.
pub(crate) async fn end(session: &mut Session) -> Result<()> {
    let mut attempt = session.attempt();
    let guard = limits::statement_limits(&attempt);
    let ended = guard.run(pin!(speculation::end(&mut attempt))).await;
    ended.inspect_err(|_| fail_transaction(&mut attempt))
}

/// Validates the statements of the speculation, of which the last one may have failed with `error`.
pub(crate) async fn conclude(
    session: &mut Session,
    error: Option<&SqlError>,
    next: Next,
) -> Verdict {
    let given_back = end_series(&mut session.attempt());
    let verdict = if speculation::needs_validation(&session.attempt()) {
        tokio::join!(given_back, Box::pin(decide(session, error, next))).1
    } else {
        given_back.await;
        Verdict::Valid
    };
    let taken_back = match verdict {
        Verdict::Valid => {
            keep(&mut session.attempt());
            return Verdict::Valid;
        }
        Verdict::Again => Box::pin(prepare_next_attempt(session)).await,
        Verdict::Void(error) => take_back(session).and(Err(error)),
    };
    match taken_back {
        Ok(()) => Verdict::Again,
        Err(error) => {
            fail_transaction(&mut session.attempt());
            Verdict::Void(error)
        }
    }
}

async fn decide(session: &mut Session, error: Option<&SqlError>, next: Next) -> Verdict {
    match error {
        Some(error) if ends_request(error) => return Verdict::Void(error.clone()),
        Some(error) if error.is_conflict() => return Verdict::Again,
        Some(_) if Bug::UnconfirmedAnswerSent.is_active() => return Verdict::Valid,
        Some(_) | None => {}
    }
    let mut attempt = session.attempt();
    let commits = error.is_none()
        && next == Next::Commit
        && attempt.txn.status().block() == TransactionBlock::Implicit;
    if commits && validate_by_commit(&mut attempt) {
        let committed = commit_once(&mut attempt).await;
        drop(attempt);
        return match committed {
            Ok(()) => {
                session.end_block(true);
                Verdict::Valid
            }
            Err(Failure::Final(error)) => Verdict::Void(error),
            Err(_) => {
                session.request_mut().forget_confirmation();
                Verdict::Again
            }
        };
    }
    let guard = limits::statement_limits(&attempt);
    match guard.run(pin!(validate(&mut attempt))).await {
        Ok(()) => Verdict::Valid,
        Err(error) if error.sqlstate == SqlState::SERIALIZATION_FAILURE => Verdict::Again,
        Err(error) => Verdict::Void(error),
    }
}

/// Whether another attempt would ignore the error's cause, such as a cancel, or only meet it again.
fn ends_request(error: &SqlError) -> bool {
    error.fatal || error.kind().is_intervention() || error.kind() == ErrorKind::UnknownOutcome
}

fn keep(attempt: &mut Attempt<'_>) {
    let speculation = attempt.request_mut().take_speculation();
    if let Some(mark) = speculation.and_then(|mut ended| ended.take_block_mark()) {
        attempt.txn.keep_since(mark);
    }
    // A failed block releases its locks once it has no savepoint.
    if attempt.txn.status().has_failed() {
        locks::settle(attempt);
    }
}

/// Returns the session to the start of the speculation, and returns its record.
fn take_back(session: &mut Session) -> Result<Box<Speculation>> {
    let speculation = session.request_mut().take_speculation();
    let mut speculation = speculation.expect("only an open speculation fails");
    let start = speculation.start();
    session.numbers_mut().return_to(start.numbers.clone());
    if !Bug::DiscardedNoticesSent.is_active() {
        session.messages_mut().forget_notices(start.notices);
    }
    match speculation.take_block_mark() {
        Some(mark) => {
            let undone = undo_subtransaction(session, SAVEPOINT);
            session.txn_mut().forget_since(mark);
            undone?;
        }
        None if session.txn().status().is_block() => session.end_block(false),
        None => fail_transaction(&mut session.attempt()),
    }
    Ok(speculation)
}

async fn prepare_next_attempt(session: &mut Session) -> Result<()> {
    let failed = take_back(session)?;
    let mut attempt = session.attempt();
    attempt.adapter.metrics().failed_speculations.inc();
    let now = attempt.adapter.host().clock.now();
    attempt.request_mut().note_lost();
    let given_back = give_back_drawn(&mut attempt);
    if attempt.txn.snapshot().read_point().is_some() {
        tokio::join!(given_back, advance_if_harmless(&mut attempt));
    } else {
        given_back.await;
    }
    let again = failed.again(mark(&mut attempt)?, now);
    attempt.request_mut().set_speculation(Box::new(again));
    Ok(())
}
