//! Speculation: statements run before the leader has been asked, and are validated together.
//!
//! Statements may assume two things. The first is that this node's state is current, so that they
//! need no read point. The second is that their locks are free: these are *deferred*. The client sees
//! nothing until [`validate`] has asked for a read point and for the locks, both at the same time,
//! and has found the catalog and the rows as the statements have read them. A commit can validate
//! instead, because it names its locks and checks its reads.
//!
//! A validation never waits for a lock. If it fails, `frontend::run::speculation` takes the
//! statements back and runs them again, and the statement whose lock or row was to blame waits for it
//! as usual. Before any wait, the session gets the locks that it has deferred. So it waits only where
//! it would without speculation, and with the same locks.

use crate::transaction::locks::{self, check_definitions};
use crate::transaction::refresh::refresh;
use crate::transaction::snapshot::{confirmation, local_read_point};
use fault_injection::Bug;
use host::Instant;
use planner::statement::SequenceCalls;
use repr::error::Result;
use repr::{GlobalId, SqlError};
use session::Attempt;
use session::adapter::read_point::{ReadPoint, confirmed_state, latest_state};
use session::adapter::sequences::Numbers;
use session::request::speculation::{DeferredLocks, Speculation};
use session::settings::StaleReads;
use session::statement::compiled::Compiled;
use session::statement::prepared::Prepared;
use session::statement::repeatability::{Repeatability, is_independent};
use session::transaction::failure::{WaitManner, WantedLocks};
use session::transaction::reads::UncheckedRead;
use state::State;
use state::lock::Lock;
use std::sync::Arc;
use std::time::Duration;

/// A long request is validated this often, or after the following number of round trips. Until then,
/// others can take its locks and change its rows.
const VALIDATE_EVERY: Duration = Duration::from_millis(50);
const ROUND_TRIPS_PER_VALIDATION: u32 = 8;
/// The least time for which a session waits for this node to apply its last commit.
const OWN_COMMIT_WITHIN: Duration = Duration::from_millis(2);

/// Whether a read point or a lock can cost a round trip.
pub fn is_worthwhile(attempt: &Attempt<'_>) -> bool {
    !attempt.adapter.env().group().leads_alone() && locks::has_table_locks(attempt.adapter)
}

/// Whether this node's state is likely to pass for a read point, and the session would need one.
pub fn may_skip_read_point(attempt: &Attempt<'_>) -> bool {
    let settings = &attempt.context.settings;
    settings.stale_reads() != StaleReads::Always
        && !settings.real_time_recency()
        && !attempt
            .request()
            .is_confirmed(|| attempt.adapter.host().clock.now())
        && !attempt.request().is_cautious()
        && !attempt.durable_locks().any()
        && !attempt.txn.status().is_read_only()
        && attempt.adapter.env().hears_leader()
}

/// Waits for this node to apply the session's last commit, but no longer than a read point would
/// take. Returns whether it has. A statement that misses that commit would often fail its validation.
pub async fn has_own_commit(attempt: &Attempt<'_>) -> bool {
    let env = attempt.adapter.env();
    if env.storage().view().last_ts() >= attempt.last_commit() {
        return true;
    }
    let within = env.group().round_trip().max(OWN_COMMIT_WITHIN);
    tokio::select! {
        biased;
        applied = env.wait_for_time(attempt.last_commit()) => applied.is_ok(),
        () = env.host().clock.sleep(within) => false,
    }
}

/// This node's state, if the speculation may do without a read point.
pub(super) fn assumed_state(attempt: &mut Attempt<'_>) -> Option<ReadPoint> {
    let adapter = attempt.adapter;
    let speculation = attempt.request_mut().speculation_mut();
    let speculation = speculation.filter(|open| open.may_skip_read_point())?;
    let point = latest_state(adapter);
    speculation.assume_catalog(point.state.catalog().version);
    Some(point)
}

/// Prepares a speculation for its next statement: validates the earlier ones if this one must not
/// build on assumptions, and ends the speculation if this one cannot be taken back. A single statement
/// that `skips_read_point` is validated by its commit.
pub async fn admit(
    attempt: &mut Attempt<'_>,
    prepared: &Prepared,
    skips_read_point: bool,
) -> Result<()> {
    let repeatability = Repeatability::of(prepared);
    if is_independent(prepared) {
        let table = match &prepared.compiled {
            Compiled::Dml(dml) => Some(dml.table),
            Compiled::Select(_) | Compiled::With(_) | Compiled::Plan(_) => None,
        };
        let spare = attempt.numbers_mut().join_series(table);
        give_back(attempt, spare).await;
    } else {
        end_series(attempt).await;
    }
    let Some(speculation) = (attempt.request().speculation()).filter(|_| {
        repeatability != Repeatability::Lasting || Bug::LastingEffectRepeated.is_active()
    }) else {
        return end(attempt).await;
    };
    let (txn, settings) = (&*attempt.txn, &attempt.context.settings);
    let has_read_point = txn.snapshot().read_point().is_some();
    let begins_block = txn.status().is_block() && !has_read_point;
    // Numbers have to be larger than those of the earlier holders of the session's locks.
    let draws_after_locks = speculation.has_deferred_locks()
        && draws_ordered_numbers(attempt, &prepared.compiled)
        && !attempt.numbers().has_unused();
    let goes_on = repeatability == Repeatability::Checked
        && !settings.real_time_recency()
        && (has_read_point
            || skips_read_point
            || begins_block && speculation.may_skip_read_point())
        && !draws_after_locks
        && !is_due(attempt, speculation);
    if !goes_on {
        validate(attempt).await?;
    } else if begins_block {
        let point = local_read_point(attempt);
        assume_catalog(attempt, &point)?;
    }
    let is_block = attempt.txn.status().is_block();
    attempt.txn.current_mut().set_speculative(is_block);
    Ok(())
}

/// Ends the session's series of statements that share their draws. The future gives its spare numbers
/// back, and has to end before the session draws again: otherwise they would be skipped.
pub fn end_series(attempt: &mut Attempt<'_>) -> impl Future<Output = ()> + use<> {
    let spare = attempt.numbers_mut().end_series();
    give_back(attempt, spare)
}

/// Gives back the numbers that the statements of a failed speculation have drawn, so that the next attempt
/// leaves no gap. The future has to end before the session draws again.
pub fn give_back_drawn(attempt: &mut Attempt<'_>) -> impl Future<Output = ()> + use<> {
    let drawn = attempt.numbers_mut().discard_drawn();
    give_back(attempt, drawn)
}

fn give_back(
    attempt: &Attempt<'_>,
    spare: Vec<(GlobalId, Numbers)>,
) -> impl Future<Output = ()> + use<> {
    let sequences = (!spare.is_empty()).then(|| Arc::clone(attempt.adapter.sequences()));
    async move {
        if let Some(sequences) = sequences {
            Box::pin(sequences.give_back(spare)).await;
        }
    }
}

fn draws_ordered_numbers(attempt: &Attempt<'_>, compiled: &Compiled) -> bool {
    match compiled {
        Compiled::With(with) => with
            .parts()
            .any(|part| draws_ordered_numbers(attempt, part)),
        Compiled::Select(_) | Compiled::Dml(_) | Compiled::Plan(_) => {
            let mut sequences = compiled.sequence_calls().flat_map(SequenceCalls::sequences);
            sequences.any(|id| attempt.adapter.sequences().is_ordered(id))
        }
    }
}

fn is_due(attempt: &Attempt<'_>, speculation: &Speculation) -> bool {
    speculation.has_failed()
        || speculation.is_nearly_full()
        || attempt.adapter.host().clock.now() > due_at(attempt, speculation)
}

fn due_at(attempt: &Attempt<'_>, speculation: &Speculation) -> Instant {
    let round_trip = attempt.adapter.env().group().round_trip();
    speculation.validated_at() + VALIDATE_EVERY.max(ROUND_TRIPS_PER_VALIDATION * round_trip)
}

/// When a statement that is still running has to [take the deferred locks](take_deferred_locks).
pub(crate) fn locks_due_at(attempt: &Attempt<'_>) -> Option<Instant> {
    let speculation = attempt.request().speculation()?;
    (speculation.has_deferred_locks()).then(|| due_at(attempt, speculation))
}

/// Notes that a statement runs on an unconfirmed state.
///
/// # Errors
/// The speculation has failed, because it has used another catalog before.
pub fn assume_catalog(attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<()> {
    let Some(speculation) = attempt.request_mut().speculation_mut() else {
        return Ok(());
    };
    speculation.assume_catalog(point.state.catalog().version);
    if speculation.has_failed() {
        return Err(SqlError::conflict());
    }
    Ok(())
}

/// Counts the locks as held without asking for them, if the speculation allows that. Returns false if
/// the statement has to take them as usual.
pub(super) fn defer(attempt: &mut Attempt<'_>, wanted: &WantedLocks, point: &ReadPoint) -> bool {
    let is_speculative = attempt.txn.current().is_speculative() && attempt.txn.status().is_block();
    if !is_speculative || wanted.manner != WaitManner::InOrder {
        return false;
    }
    let locks = locks::missing(attempt, wanted.locks.clone());
    let may_defer = |open: &Speculation| !locks.is_empty() && open.may_defer(&locks);
    if !attempt.request().speculation().is_some_and(may_defer)
        || locks::take_delegated(attempt, &locks)
    {
        return false;
    }
    locks::note_granted(attempt, &locks);
    let deferred = DeferredLocks {
        locks,
        claims: attempt.claims().to_vec(),
        point: point.clone(),
    };
    if let Some(speculation) = attempt.request_mut().speculation_mut() {
        speculation.defer(deferred);
    }
    true
}

/// Keeps an attempt whose answer is meant for the client, and notes its reads for the validation.
pub fn keep_attempt(attempt: &mut Attempt<'_>) {
    if !attempt.txn.current().is_speculative() {
        return attempt.keep();
    }
    if needs_validation(attempt) {
        note_reads(attempt);
    }
    if attempt.txn.status().is_read_committed() {
        attempt.keep_without_rows(UncheckedRead::ReadCommitted);
    } else {
        attempt.keep();
    }
}

fn note_reads(attempt: &mut Attempt<'_>) {
    let point = attempt.txn.snapshot().read_point();
    let checks = Vec::from_iter(point.into_iter().flat_map(|point| attempt.checks(point)));
    if let Some(speculation) = attempt.request_mut().speculation_mut() {
        speculation.add_checks(checks);
    }
}

pub fn needs_validation(attempt: &Attempt<'_>) -> bool {
    (attempt.request().speculation()).is_some_and(Speculation::needs_validation)
}

pub(crate) fn has_deferred_locks(attempt: &Attempt<'_>) -> bool {
    (attempt.request().speculation()).is_some_and(Speculation::has_deferred_locks)
}

/// Takes the deferred locks in the middle of a statement, which takes long, or is about to wait or to
/// draw numbers.
///
/// # Errors
/// As [`validate`].
pub(crate) async fn take_deferred_locks(attempt: &mut Attempt<'_>) -> Result<()> {
    note_reads(attempt);
    let taken = ask_for_locks(attempt).await?;
    check(attempt, taken, &attempt.adapter.env().storage().view())?;
    if let Some(speculation) = attempt.request_mut().speculation_mut() {
        speculation.note_locked();
    }
    Ok(())
}

/// Checks the assumptions of the statements so far. Called between statements.
///
/// # Errors
/// 40001 if the speculation [has failed](Speculation::has_failed). No client gets that error.
pub async fn validate(attempt: &mut Attempt<'_>) -> Result<()> {
    let adapter = attempt.adapter;
    let Some(speculation) = attempt.request().speculation() else {
        return Ok(());
    };
    if speculation.has_failed() {
        return Err(SqlError::conflict());
    }
    if let Some(version) = speculation.unconfirmed_catalog() {
        let confirmation = confirmation(attempt);
        let (is_confirmed, taken) = tokio::join!(confirmation, ask_for_locks(attempt));
        if !is_confirmed? {
            return Err(fail(attempt, None));
        }
        attempt.request_mut().note_confirmed(adapter);
        let point = confirmed_state(adapter);
        check(attempt, taken?, &point.state)?;
        let has_catalog = point.state.catalog().version == version
            || Bug::UnconfirmedCatalogUnchecked.is_active();
        if !has_catalog || !move_to_confirmed(attempt, point) {
            return Err(fail(attempt, None));
        }
    } else if speculation.has_deferred_locks() {
        let taken = ask_for_locks(attempt).await?;
        check(attempt, taken, &adapter.env().storage().view())?;
    }
    if let Some(speculation) = attempt.request_mut().speculation_mut() {
        speculation.note_validated(adapter.host().clock.now());
    }
    Ok(())
}

fn move_to_confirmed(attempt: &mut Attempt<'_>, point: ReadPoint) -> bool {
    let own = attempt.txn.snapshot().read_point();
    own.is_none_or(ReadPoint::is_confirmed) || refresh(attempt, point).is_ok()
}

/// Takes those of the deferred locks that are free. Returns the number of statements, from the first
/// on, that have got theirs.
async fn ask_for_locks(attempt: &mut Attempt<'_>) -> Result<usize> {
    let deferred = (attempt.request().speculation()).map_or(&[][..], Speculation::deferred);
    let choices = Vec::from_iter(deferred.iter().map(|deferred| deferred.locks.clone()));
    if choices.is_empty() {
        return Ok(0);
    }
    let is_undone = |lock: &&Lock| !attempt.held_locks().holds(lock);
    let undone = Vec::from_iter(choices.iter().flatten().filter(is_undone).copied());
    let chosen = locks::try_choices(attempt, &choices, choices.len()).await?;
    // Statements that were rolled back to a savepoint only had to find their locks free.
    locks::release(attempt, &undone);
    Ok((0..).zip(chosen).take_while(|(at, got)| at == got).count())
}

/// Fails unless all statements have `taken` their locks, and would have read the same in `latest`.
fn check(attempt: &mut Attempt<'_>, taken: usize, latest: &State) -> Result<()> {
    let Some(speculation) = attempt.request().speculation() else {
        return Ok(());
    };
    let is_current = |DeferredLocks {
                          locks,
                          claims,
                          point,
                      }: &DeferredLocks| {
        let tables = locks.iter().filter_map(|lock| lock.object.shard());
        check_definitions(point, latest, tables).is_ok()
            && claims.iter().all(|claim| claim.is_current(point, latest))
    };
    let mut deferred = speculation.deferred().iter().enumerate();
    let contended = deferred.position(|(at, deferred)| at >= taken || !is_current(deferred));
    let is_outdated = !Bug::ValidationIgnoresReads.is_active()
        && (speculation.checks().iter()).any(|check| latest.check(check).is_err());
    if contended.is_some() || is_outdated {
        return Err(fail(attempt, contended));
    }
    Ok(())
}

fn fail(attempt: &mut Attempt<'_>, contended: Option<usize>) -> SqlError {
    if let Some(speculation) = attempt.request_mut().speculation_mut() {
        speculation.fail(contended);
    }
    SqlError::conflict()
}

/// Validates the statements so far, and makes them final.
///
/// # Errors
/// As [`validate`]. The speculation then stays open, so that they can be taken back.
pub async fn end(attempt: &mut Attempt<'_>) -> Result<()> {
    tokio::join!(end_series(attempt), validate(attempt)).1?;
    close(attempt);
    Ok(())
}

/// Makes the statements final, after they have been validated or committed.
pub fn close(attempt: &mut Attempt<'_>) {
    let Some(mut speculation) = attempt.request_mut().take_speculation() else {
        return;
    };
    attempt.txn.current_mut().set_speculative(false);
    let mark = speculation.start().block.as_ref();
    if mark.is_some_and(|mark| !attempt.txn.is_newest(mark) || attempt.calls().depth() > 0) {
        // The savepoints and the reads of a running routine lie above those of the speculation.
        speculation.end();
        attempt.request_mut().set_speculation(speculation);
    } else if let Some(mark) = speculation.take_block_mark() {
        attempt.txn.keep_since(mark);
    }
}

/// Leaves the validation to the commit of the transaction, which then names the deferred locks and
/// checks the catalog. Returns false if the commit's checks would not cover the assumptions.
pub fn validate_by_commit(attempt: &mut Attempt<'_>) -> bool {
    let txn = &*attempt.txn;
    let is_covered = |open: &&Speculation| {
        open.start().block.is_none()
            && open.is_first_attempt()
            && (open.unconfirmed_catalog()).is_none_or(|version| version == txn.catalog_version())
    };
    let Some(speculation) = attempt.request().speculation().filter(is_covered) else {
        return false;
    };
    // A large commit waits for its locks, and not in the order of the statements.
    if !txn.has_effects()
        || txn.deferred_events().count() > 0
        || !super::commit::is_small(txn)
        || txn.status().is_read_committed()
        || txn.depends_on_catalog()
        || attempt.request().is_cautious()
    {
        return false;
    }
    let is_unconfirmed = speculation.unconfirmed_catalog().is_some();
    let deferred = speculation.deferred();
    let locks = Vec::from_iter(deferred.iter().flat_map(|of| &of.locks).copied());
    let claims = Vec::from_iter(deferred.iter().flat_map(|of| &of.claims).cloned());
    attempt.held_locks_mut().remove(locks);
    attempt.txn.writes_mut().add_claims(claims);
    attempt.txn.current_mut().allow_retry();
    (attempt.txn.snapshot_mut())
        .set_unconfirmed_catalog(is_unconfirmed && !Bug::UnconfirmedCatalogUnchecked.is_active());
    true
}
