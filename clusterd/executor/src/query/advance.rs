//! Moves a block to this node's latest state, although the checks of its locking or
//! [coarse](super::coarse) queries fail there.
//!
//! The predicates that a query records may cover more rows than its conditions: LIKE records none,
//! for example. So a failed check only shows that the answer may have changed. The query is
//! repeated at the later state, and if the answer is the same, the reads of that run replace the
//! earlier ones. A query that a view has answered after own writes runs at its own snapshot instead, which
//! gives the reads that its tables would have had.

use super::coarse::is_stable;
use super::plan_read::PlanRead;
use super::{ANY_ANSWER, Budget, finish};
use crate::prepare::{Sources, preparer};
use crate::transaction::conflict;
use crate::transaction::refresh::{RefreshError, keeps_definitions, refresh};
use fault_injection::Bug;
use plan::Finishing;
use repr::{FormatCtx, Row, SqlError};
use session::Attempt;
use session::adapter::read_point::{ReadPoint, latest_state};
use session::statement::compiled::{Compiled, CompiledSelect};
use session::statement::prepared::Prepared;
use session::transaction::failure::Failure;
use session::transaction::reads::{Reads, RepeatableQuery, Repetition};
use session::transaction::{Transaction, TransactionBlock};
use std::sync::Arc;

/// For a query that has been quick. Its plan on tables may not be.
const FEW_ROWS: Budget = Budget {
    work_rows_max: 100_000,
    has_clusters: false,
    ..ANY_ANSWER
};

/// Moves the transaction past the commits of those whose locks it has got.
pub async fn advance(attempt: &mut Attempt<'_>) -> Result<(), RefreshError> {
    let latest = latest_state(attempt.adapter);
    if attempt.txn.reads().has_repeatable() {
        Box::pin(confirm_answers(attempt, &latest)).await;
    }
    refresh(attempt, latest)
}

/// As [`advance`], for a block that can do without the move. It stays if the move would pass new rows
/// of a locking query with an unfilled LIMIT, so that it can still commit without writing.
pub async fn advance_if_harmless(attempt: &mut Attempt<'_>) {
    let (txn, latest) = (&*attempt.txn, latest_state(attempt.adapter));
    let point = txn.snapshot().read_point();
    if !point.is_some_and(|point| txn.reads().has_outdated_batch(point, &latest.state)) {
        let _ = advance(attempt).await;
    }
}

/// For a block without writes, whose reads no commit checks: it may have moved past changes on the
/// assumption that a query is a queue read.
pub async fn check_passed_changes(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    let Some(point) = attempt.txn.snapshot().read_point().cloned() else {
        return Ok(());
    };
    confirm_answers(attempt, &point).await;
    match attempt.txn.reads().passed_change(&point) {
        Some(shard) => Err(Failure::Rejected(conflict::at_commit(attempt, shard))),
        None => Ok(()),
    }
}

/// A query that fails, or gives another answer, keeps its reads, whose checks then stop the move.
async fn confirm_answers(attempt: &mut Attempt<'_>, latest: &ReadPoint) {
    let txn = &*attempt.txn;
    // A plan is valid only for the definitions that it was made for.
    let Some(point) = txn
        .snapshot()
        .read_point()
        .filter(|_| keeps_definitions(txn, latest.state.catalog()))
    else {
        return;
    };
    for query in txn.reads().outdated_queries(point, &latest.state) {
        let Ok((answer, reads)) = repeat(attempt, &query, latest).await else {
            return;
        };
        match query.repetition {
            _ if !is_same_answer(&query, &answer) => return,
            Repetition::AtSnapshot(_) if !Bug::NarrowedReadsMove.is_active() => {
                attempt.txn.reads_mut().narrow(&query, reads)
            }
            _ => attempt.txn.reads_mut().confirm(&query, reads, latest.ts),
        }
    }
}

/// Runs the query without the writes of the transaction that came after it.
async fn repeat(
    attempt: &mut Attempt<'_>,
    query: &RepeatableQuery,
    latest: &ReadPoint,
) -> Result<(Vec<Row>, Reads), Failure> {
    let RepeatableQuery {
        exec,
        finishing,
        params,
        settings_hash,
        format,
        answer: _,
        repetition,
    } = query;
    let reads_only_format = is_stable(exec) && !matches!(repetition, Repetition::OnTables(_));
    if *settings_hash != attempt.context.hash && !reads_only_format || exec.calls_routines() {
        return Err(SqlError::conflict().into());
    }
    let on_tables = match repetition {
        Repetition::OnTables(statement) => Some(plan_on_tables(attempt, statement)?),
        Repetition::Complete | Repetition::Bounded | Repetition::AtSnapshot(_) => None,
    };
    let (exec, finishing) = match &on_tables {
        // The plan may have its columns in other places.
        Some(select) => (
            &select.exec,
            &Finishing {
                limit: finishing.limit,
                offset: finishing.offset,
                ..Finishing::clone(&select.exec.finishing)
            },
        ),
        None => (exec, finishing),
    };
    let own = std::mem::replace(
        attempt.txn,
        Transaction::new(TransactionBlock::Explicit, false),
    );
    let format = std::mem::replace(&mut attempt.context.eval.format, *format);
    let guard = SuspendedTransaction {
        attempt,
        own,
        format,
    };
    let attempt = &mut *guard.attempt;
    let point = if let Repetition::AtSnapshot(past) = repetition {
        attempt.txn.snapshot_mut().return_to(past);
        past.point()
    } else {
        attempt.txn.snapshot_mut().set_read_point(latest.clone());
        latest
    };
    let scope = attempt.txn.reads_mut().open_scope();
    let read = PlanRead {
        exec,
        finishing,
        point,
        as_of: None,
        budget: match repetition {
            Repetition::Complete | Repetition::AtSnapshot(_) => &ANY_ANSWER,
            Repetition::Bounded | Repetition::OnTables(_) => &FEW_ROWS,
        },
    };
    let rows = read.rows(attempt, params).await;
    // The first run has changed the settings that the query asks for.
    attempt.context.settings.take_asked();
    let answer = finish(attempt, exec, finishing, rows?)?.in_memory()?;
    Ok((answer, attempt.txn.reads_mut().close_scope(scope)))
}

/// Plans a query with the catalog at which it has run.
fn plan_on_tables(
    attempt: &Attempt<'_>,
    statement: &Prepared,
) -> Result<Arc<CompiledSelect>, Failure> {
    let txn = &*attempt.txn;
    let point = txn.snapshot().read_point().filter(|point| {
        txn.catalog_changes().ops().is_empty()
            && point.state.catalog().version == statement.catalog_version
    });
    let point = point.ok_or_else(SqlError::conflict)?;
    let (planned, is_volatile) =
        preparer(attempt).plan(point, statement.source.clone(), Sources::Tables)?;
    match planned.compiled {
        Compiled::Select(select) if !is_volatile && !select.exec.reads_time() => Ok(select),
        _ => Err(SqlError::conflict().into()),
    }
}

fn is_same_answer(query: &RepeatableQuery, answer: &[Row]) -> bool {
    if Bug::RepeatComparesOnlyCount.is_active() {
        return answer.len() == query.answer.len();
    }
    let (mut first, mut answer) = (Vec::from_iter(&query.answer), Vec::from_iter(answer));
    if query.finishing.order_by.is_empty() {
        first.sort_unstable();
        answer.sort_unstable();
    }
    first == answer
}

/// Gives the session its transaction and its settings back, also if the statement is cancelled.
struct SuspendedTransaction<'a, 's> {
    attempt: &'a mut Attempt<'s>,
    own: Transaction,
    format: FormatCtx,
}

impl Drop for SuspendedTransaction<'_, '_> {
    fn drop(&mut self) {
        std::mem::swap(self.attempt.txn, &mut self.own);
        self.attempt.context.eval.format = self.format;
    }
}
