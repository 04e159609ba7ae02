//! Runs a statement that changes rows, and decides when it locks them.

use executor::dml::{self, with};
use executor::referential::settle_references;
use executor::transaction::claims::lock_references;
use executor::transaction::claims::{lock_before_writing, lock_statement};
use planner::Plan;
use planner::plans::WritePlan;
use planner::statement::SequenceCalls;
use repr::{SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::statement::compiled::{Compiled, DmlKind};
use session::statement::output::Output;
use session::statement::params::Params;
use session::transaction::failure::Failure;

use session::transaction::Queued;

/// Takes the locks on tables and sequences that a statement needs before it runs. A single write
/// leaves them to its commit, because it can run again. The exceptions are COPY FROM, and an INSERT
/// that reads rows, which keeps its numbers.
pub(super) async fn lock_relations(
    attempt: &mut Attempt<'_>,
    compiled: &Compiled,
    point: &ReadPoint,
) -> Result<(), Failure> {
    let keeps_numbers = || {
        is_plain_insert(compiled)
            && !compiled.is_blind_insert()
            && compiled.sequence_calls().next().is_some()
    };
    let (inserts_into, copied) = match (compiled, compiled.plan()) {
        (_, Some(Plan::Write(WritePlan::CopyFrom(copy)))) => {
            (Some(copy.table), copy.sequences.as_ref())
        }
        // A node without a majority still gives out the numbers that it has cached.
        (Compiled::Select(select), _) if !select.effects.is_empty() && point.is_confirmed() => {
            (None, None)
        }
        (_, _)
            if attempt.txn.current().is_in_round()
                || attempt.txn.status().is_single() && !keeps_numbers() =>
        {
            return Ok(());
        }
        (Compiled::Dml(dml), _) if is_plain_insert(compiled) => (Some(dml.table), None),
        (_, _) => (None, None),
    };
    let calls = compiled.sequence_calls().chain(copied);
    let sequences = Vec::from_iter(calls.flat_map(SequenceCalls::sequences));
    lock_before_writing(attempt, point, inserts_into, sequences).await
}

pub(super) async fn run_write(
    attempt: &mut Attempt<'_>,
    compiled: &Compiled,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    executor::transaction::load::spill_writes(attempt, point)?;
    let has_handlers = attempt.calls().has_handlers();
    let txn = &mut *attempt.txn;
    if txn.status().is_single() {
        txn.current_mut().allow_retry();
        let locks_rows =
            locks_rows(attempt.context, compiled) && txn.current().queued() == Queued::No;
        txn.status_mut().set_read_committed(locks_rows);
    }
    // A handler expects a duplicate key from the statement, not from the commit.
    // The writers of a group of an EXCLUDE constraint wait for each other, so that they need not fail at the commit.
    let has_exclusions = matches!(compiled, Compiled::Dml(dml) if dml.has_exclusions);
    let locks_now = has_handlers || has_exclusions || !is_plain_insert(compiled);
    if txn.status().is_read_committed() || txn.status().is_block() && locks_now {
        attempt.protect_writes();
    }
    let mut done = write_and_lock(attempt, compiled, params, point).await;
    let is_duplicate =
        matches!(&done, Err(Failure::Sql(error)) if error.sqlstate == SqlState::UNIQUE_VIOLATION);
    if is_duplicate && attempt.txn.status().is_read_committed() && attempt.are_writes_protected() {
        // Another transaction may be deleting the row that has the key.
        done = Box::pin(lock_statement(attempt, point)).await.and(done);
    }

    done
}

/// Whether a single statement locks its rows instead of having its reads checked.
pub(super) fn locks_rows(context: &Context, compiled: &Compiled) -> bool {
    // Small writes finish quickly and can share a commit, so they need no locks of their own.
    // An INSERT with a query may be long, and at this level must not lose to other writers.
    context.settings.read_committed()
        && (!compiled.is_small_write() || is_plain_insert(compiled))
        && !compiled.is_blind_insert()
}

async fn write_and_lock(
    attempt: &mut Attempt<'_>,
    compiled: &Compiled,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let output = match compiled {
        Compiled::Dml(dml) => dml::dml(attempt, dml, params, point).await?,
        Compiled::With(with) => Box::pin(with::run_in_parts(attempt, with, params, point)).await?,
        Compiled::Select(_) | Compiled::Plan(_) => {
            return Err(SqlError::internal("the statement is no write").into());
        }
    };
    // The actions of foreign keys write further rows, which need locks, too.
    settle_references(attempt, point).await?;
    if attempt.are_writes_protected() && attempt.txn.current().is_writing() {
        Box::pin(lock_statement(attempt, point)).await?;
    } else if let Compiled::Dml(dml) = compiled {
        if attempt.txn.status().is_block() && dml.links {
            Box::pin(lock_references(attempt, point)).await?;
        } else if attempt.txn.status().is_single()
            && !attempt.txn.has_effects()
            && !attempt.txn.current().is_in_round()
        {
            // No commit asks for the table's lock, whose holder may be about to add the rows that
            // are missing.
            Box::pin(lock_before_writing(attempt, point, Some(dml.table), [])).await?;
        }
    }
    Ok(output)
}

pub(super) fn is_plain_insert(compiled: &Compiled) -> bool {
    matches!(compiled, Compiled::Dml(dml) if dml.kind == DmlKind::Insert && dml.conflict.is_none())
}
