//! The steps that the rows of COPY FROM pass just before they are written: defaults that need the
//! session, triggers, and the rules that depend on these.

use super::pass_all;
use catalog::triggers::Event;
use copy_format::decode::DecodedRow;
use copy_format::origins::Origins;
use executor::dml::called::check_untouched;
use executor::sequence::copied_rows;
use executor::transaction::claims::WriteKind;
use executor::transaction::scratch;
use executor::transaction::snapshot::known_point;
use executor::trigger::Firing;
use optimizer::optimize::calls_routine;
use planner::statement::SequenceCalls;
use repr::error::Result;
use repr::{GlobalId, Row, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::copy::{CopyIn, LateSteps};
use session::statement::params::Params;
use session::transaction::events::RowChange;
use session::transaction::failure::Failure;

/// Whether routines run for each row, and may read the earlier ones.
pub(super) fn goes_by_row(steps: &LateSteps) -> bool {
    steps
        .triggers
        .as_ref()
        .is_some_and(|triggers| triggers.call_by_row() || triggers.replace_writes())
        || steps
            .sequences
            .iter()
            .flat_map(SequenceCalls::exprs)
            .any(calls_routine)
}

/// Returns the number of rows that were written.
pub(super) async fn insert_by_row(attempt: &mut Attempt<'_>, copy: CopyIn) -> Result<u64> {
    let Some(steps) = &copy.late else {
        return Err(SqlError::internal("COPY has no steps for its rows"));
    };
    let ((rows, origins), mut count) = (copy.decoder.into_rows(), 0);
    // COPY has read nothing, so its routines may move the transaction to a later read point.
    attempt.txn.current_mut().set_only_calls(true);
    for row in rows {
        attempt.cancel.check()?;
        let point = known_point(attempt.adapter, attempt.txn);
        let passed = pass(attempt, steps, vec![row], &origins, copy.item.id, &point)
            .await?
            .pop();
        // As in PostgreSQL, the rows of a view count whatever its triggers return.
        count += u64::from(passed.is_some() || copy.item.shard().is_none());
        let Some((row, shard)) = passed.zip(copy.item.shard()) else {
            continue;
        };
        let point = known_point(attempt.adapter, attempt.txn);
        check_untouched(attempt, &copy.item, &[], &point)?;
        let written = scratch::write(
            attempt,
            &point,
            &copy.item,
            shard,
            vec![(row.row.clone(), 1)],
            WriteKind::Insert,
        );
        written.map_err(|error| row.locate(error, &origins))?;
    }
    attempt.txn.current_mut().set_only_calls(false);
    Ok(count)
}

/// Returns the rows as they are stored.
pub(super) async fn pass(
    attempt: &mut Attempt<'_>,
    steps: &LateSteps,
    mut rows: Vec<DecodedRow>,
    origins: &Origins,
    table: GlobalId,
    point: &ReadPoint,
) -> Result<Vec<DecodedRow>> {
    if let Some(calls) = &steps.sequences {
        copied_numbers(attempt, calls, &mut rows, table, point).await?;
    }
    let Some(triggers) = &steps.triggers else {
        return pass_all(&mut rows, &steps.new_rows, origins).map(|()| rows);
    };
    let firing = Firing::new(attempt, triggers, point).map_err(Failure::into_error)?;
    let mut passed = Vec::with_capacity(rows.len());
    for mut row in rows {
        let given = std::mem::replace(&mut row.row, Row::empty());
        let stored = pass_triggers(attempt, &firing, steps, given).await;
        if let Some(stored) = stored.map_err(|failure| row.locate(failure.into_error(), origins))? {
            row.row = stored;
            passed.push(row);
        }
    }
    Ok(passed)
}

async fn pass_triggers(
    attempt: &mut Attempt<'_>,
    firing: &Firing,
    steps: &LateSteps,
    row: Row,
) -> Result<Option<Row>, Failure> {
    let mut change = RowChange {
        event: Event::Insert,
        old: None,
        new: Some(row),
    };
    if !firing.before(attempt, &mut change).await? {
        return Ok(None);
    }
    let stored = change
        .new
        .take()
        .map(|row| steps.new_rows.pass(row))
        .transpose()?;
    if firing.queues_rows() {
        firing.queue(
            attempt,
            RowChange {
                new: stored.clone(),
                ..change
            },
        )?;
    }
    Ok(stored)
}

async fn copied_numbers(
    attempt: &mut Attempt<'_>,
    calls: &SequenceCalls,
    rows: &mut [DecodedRow],
    table: GlobalId,
    point: &ReadPoint,
) -> Result<()> {
    attempt.numbers_mut().begin_statement();
    let take = |row: &mut DecodedRow| std::mem::replace(&mut row.row, Row::empty());
    let given = rows.iter_mut().map(take).collect();
    let params = Params::default();
    let completed = Box::pin(copied_rows(attempt, calls, given, table, &params, point)).await;
    let completed = completed.map_err(Failure::into_error)?;
    for (row, completed) in rows.iter_mut().zip(completed) {
        (row.row, row.may_have_null) = (completed, true);
    }
    Ok(())
}
