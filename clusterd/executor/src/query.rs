//! Executes one-shot queries: reads their rows from tables, replicas or a temporary dataflow, and
//! sorts, limits and projects them.

pub mod advance;
pub mod advice;
pub mod analyze;
mod arranged;
mod calls;
pub(crate) mod coarse;
mod cursor;
pub(crate) mod failed_views;
mod index_reads;
mod indexes;
mod locked;
mod lookup;
pub(crate) mod missing_index;
pub mod past;
pub mod paths;
mod plan_read;
mod read_set;
pub(crate) mod recorded;
mod relations;
mod run;
mod spill;
mod table_index;
pub mod view;
pub mod view_plan;
pub mod written;

use crate::prepare::compile::evaluate_constant;
use crate::prepare::{self, Sources};
use crate::sequence::answered_numbers;
use crate::steps::rows_in_steps;
use crate::transaction::settings::set_and_report;
use crate::transaction::snapshot::statement_read_point;
use analyze::Recorder;
use batch_executor::Answer;
use catalog::{Catalog, ItemKind};
use coarse::CoarseQuery;
use controller::desired::name_imports;
use optimizer::optimize::{BoundPath, BoundSelect, Execution, SelectExec, SelectPath, row_by_row};
use past::plan_for_past;
use plan::memory::Pool;
use plan::{Dataflow, Finishing, Mfp, ScalarExpr};
use plan_read::PlanRead;
use planner::plans::{AsOfPlan, Effect, QueryPlan, SelectPlan};
use protocol::monitoring::Wait;
use repr::error::{ErrorKind, Result};
use repr::{
    ClusterId, Datum, Diff, GlobalId, RelationDesc, Row, ShardId, SqlError, SqlState, Timestamp,
};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::{ReadPoint, latest_state};
use session::adapter::view_errors::with_view_name;
use session::context::Context;
use session::statement::compiled::{Compiled, CompiledSelect};
use session::statement::output::{Output, RESULT_BYTES_MAX, RowSet, gather};
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::statement::scan::{ScannedRows, TableScan};
use session::transaction::failure::Failure;
use session::transaction::{Queued, Transaction};
use spill::SpillScope;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use syntax::ast::SnapshotId;
use view::{TableView, columns_changed};
use view_plan::MatchedQuery;

/// A table with more rows than this is sent to the client while it is scanned.
const STREAMED_ROWS_MIN: u64 = 10_000;

type Rows = Vec<(Row, Diff)>;

/// Limits for each step of a query that is computed on this node.
#[derive(Clone)]
pub(crate) struct Budget {
    pub rows_max: usize,
    pub bytes_max: usize,
    /// Whether a query that exceeds the limits can be retried in a CLUSTER.
    pub has_clusters: bool,
    pub spill_scope: SpillScope,
    /// Takes the measurements of EXPLAIN ANALYZE.
    pub recorder: Option<Arc<Recorder>>,
    /// See [`Params::fetch_rows`].
    pub fetch_rows: Option<u64>,
    /// See [`batch_executor::Limits::work_rows_max`].
    pub work_rows_max: u64,
    /// If not, the caller records the reads of another plan with the same rows.
    pub records_reads: bool,
}

/// When the rows of a query are computed while they are sent.
enum OneByOne {
    /// They are copied, which cannot fail.
    Now,
    IfLarge,
}

/// Allows everything that fits into an answer.
const ANY_ANSWER: Budget = Budget {
    rows_max: usize::MAX,
    bytes_max: RESULT_BYTES_MAX as usize,
    has_clusters: true,
    spill_scope: SpillScope::Operators,
    recorder: None,
    fetch_rows: None,
    work_rows_max: u64::MAX,
    records_reads: true,
};

/// For the rows of a table that could as well be computed while they are sent.
const BEFORE_STREAMING: Budget = Budget {
    rows_max: usize::MAX,
    bytes_max: 64 * 1024 * 1024,
    has_clusters: false,
    spill_scope: SpillScope::Nothing,
    recorder: None,
    fetch_rows: None,
    work_rows_max: u64::MAX,
    records_reads: true,
};

/// Limits for queries that are computed here because their CLUSTER is unreachable. The interpreter
/// works row by row, which is slow, and several sessions may use it at once. This is enough to
/// query tables of a million rows.
const WITHOUT_CLUSTER: Budget = Budget {
    rows_max: 2_000_000,
    bytes_max: 256 * 1024 * 1024,
    has_clusters: false,
    spill_scope: SpillScope::Nothing,
    recorder: None,
    fetch_rows: None,
    work_rows_max: u64::MAX,
    records_reads: true,
};

/// For an answer that need not be in memory, unless locks or calls work on its rows.
fn sent_row_by_row(select: &CompiledSelect) -> Budget {
    if !select.effects.is_empty() {
        return ANY_ANSWER;
    }
    Budget {
        spill_scope: SpillScope::OperatorsAndAnswer {
            bytes_max: usize::MAX,
        },
        ..ANY_ANSWER
    }
}

/// Runs the SELECT that is all of `statement` at the read point.
pub async fn select(
    attempt: &mut Attempt<'_>,
    statement: &Arc<Prepared>,
    select: &CompiledSelect,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let is_plain = select.effects.is_empty() && select.as_of.is_none();
    let coarse =
        is_plain.then(|| CoarseQuery::begin(attempt.txn, &select.exec, Some(statement), point));
    let rows = match select_set(attempt, select, params, point, "SELECT").await {
        Err(Failure::Sql(error)) if is_plain => {
            Box::pin(failed_views::select_around(
                attempt, statement, select, params, point, error,
            ))
            .await?
        }
        rows => rows?,
    };
    if let Some(coarse) = coarse.flatten() {
        let finishing = finishing(attempt.context, select, params, point.ts)?;
        let finishing = finishing.as_ref().unwrap_or(&select.exec.finishing);
        let answer = rows.is_in_memory().then(|| rows.remaining().iter());
        coarse.end(attempt, (finishing, params), answer, point);
    }
    Ok(Output::Rows(rows))
}

/// Executes a query and returns its answer, ready to be sent.
pub async fn select_set(
    attempt: &mut Attempt<'_>,
    select: &CompiledSelect,
    params: &Params,
    point: &ReadPoint,
    tag: &'static str,
) -> Result<RowSet, Failure> {
    let desc = Arc::clone(&select.desc);
    let rows = match one_by_one(attempt.txn, select, point) {
        None => {
            let budget = Budget {
                fetch_rows: params
                    .fetch_rows
                    .filter(|_| !select.exec.looks_into_catalog() && !select.exec.calls_routines()),
                ..sent_row_by_row(select)
            };
            match budgeted_answer(attempt, select, params, point, &budget).await? {
                Answer::Memory(rows) => rows,
                Answer::Streamed(rows) => return Ok(RowSet::scanned(desc, rows, tag)),
            }
        }
        Some(OneByOne::Now) => {
            let rows = scan_rows(attempt, &select.exec, params, point)?;
            return Ok(RowSet::scanned(desc, rows, tag));
        }
        // Most answers are small, and known to be free of errors before the first row is sent.
        Some(OneByOne::IfLarge) => {
            let budget = &BEFORE_STREAMING;
            match budgeted_rows(attempt, select, params, point, budget).await {
                Err(Failure::Sql(error))
                    if matches!(
                        error.kind(),
                        ErrorKind::LimitExceeded | ErrorKind::OutOfMemory
                    ) =>
                {
                    let rows = scan_rows(attempt, &select.exec, params, point)?;
                    return Ok(RowSet::scanned(desc, rows, tag));
                }
                rows => rows?,
            }
        }
    };
    Ok(RowSet::new(desc, rows, tag).held_of(attempt.memory)?)
}

/// Whether the rows of a query can be computed while they are sent: it scans a large table, and
/// returns the rows in any order.
fn one_by_one(txn: &Transaction, select: &CompiledSelect, point: &ReadPoint) -> Option<OneByOne> {
    let CompiledSelect {
        exec,
        view_plans: _,
        limit: None,
        offset: None,
        as_of: None,
        unoptimized: _,
        effects,
        desc: _,
        session_params: _,
    } = select
    else {
        return None;
    };
    let (shard, mir) = exec
        .filtered_table()
        .filter(|_| !exec.looks_into_catalog())?;
    let finishing = &exec.finishing;
    let in_any_order =
        finishing.order_by.is_empty() && finishing.limit.is_none() && finishing.offset == 0;
    let (state, _) = txn.snapshot().view(point);
    let is_large = state
        .shard(shard)
        .is_some_and(|shard| shard.rows() > STREAMED_ROWS_MIN);
    if !(effects.is_empty() && in_any_order && is_large) {
        return None;
    }
    let mut can_fail = false;
    mir.visit(&mut |node| {
        can_fail |= matches!(node, plan::Mir::Map { .. } | plan::Mir::Filter { .. })
    });
    Some(if can_fail {
        OneByOne::IfLarge
    } else {
        OneByOne::Now
    })
}

/// The rows of a query for which [`one_by_one`] holds.
fn scan_rows(
    attempt: &mut Attempt<'_>,
    exec: &SelectExec,
    params: &Params,
    point: &ReadPoint,
) -> Result<ScannedRows, Failure> {
    let bound = bind_reads(attempt, exec, params, point, None)?;
    let mfp = match bound.path {
        BoundPath::Batch { mir, .. } => row_by_row(&mir),
        _ => None,
    };
    let (Some(mfp), Some(shard)) = (mfp, exec.shards.first()) else {
        return Err(SqlError::internal("the query does not read one table").into());
    };
    let mfp = Mfp::clone(&mfp).project(exec.finishing.project.iter().copied());
    let (state, ts) = attempt.txn.statement_view(point);
    let scan = TableScan::new(state, *shard, ts, mfp, attempt.context.eval.clone());
    Ok(ScannedRows::new(scan?, attempt.cancel.clone()))
}

/// Computes a query from this node's copy of the tables, because its CLUSTER is unreachable or
/// has compacted the read point. Only where stale reads are allowed. Views are exact, so the
/// answer is the one that the CLUSTER would give at this read point.
pub async fn select_without_cluster(
    attempt: &mut Attempt<'_>,
    prepared: &Prepared,
    params: &Params,
    point: &ReadPoint,
    unreachable: SqlError,
) -> Result<Output, Failure> {
    let source = prepared.source.clone();
    let planned = prepare::preparer(attempt).plan(point, source, Sources::Tables);
    // If the query cannot be planned for this node, the client needs to know why its CLUSTER
    // could not answer.
    let Ok((here, _)) = planned else {
        return Err(unreachable.into());
    };
    let Compiled::Select(select) = &here.compiled else {
        return Err(unreachable.into());
    };
    let rows = budgeted_rows(attempt, select, params, point, &WITHOUT_CLUSTER);
    let rows = rows.await.map_err(|failure| match failure {
        Failure::Sql(error) if error.kind() == ErrorKind::OutOfMemory => {
            let message = &unreachable.message;
            let refused = SqlError::new(
                SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                "the query is too large to be computed on this node alone",
            );
            let why = error.detail.as_ref().unwrap_or(&error.message);
            refused
                .with_detail(format!("{message}. {why}"))
                .with_hint(format!(
                    "Without its cluster, each step of a query is limited to {} rows \
                     and {} bytes. Make the query more selective, or create an indexed \
                     view for it in advance.",
                    WITHOUT_CLUSTER.rows_max, WITHOUT_CLUSTER.bytes_max
                ))
                .into()
        }
        other => other,
    })?;
    let desc = Arc::clone(&select.desc);
    let rows = RowSet::new(desc, rows, "SELECT");
    Ok(Output::Rows(rows.held_of(attempt.memory)?))
}

/// Runs a query that is a part of another statement.
pub async fn rows_of_part(
    attempt: &mut Attempt<'_>,
    query: plan::Mir,
    point: &ReadPoint,
) -> Result<Vec<Row>, Failure> {
    let columns = query.types().into_iter().map(|ty| (String::new(), ty));
    let select = SelectPlan {
        desc: RelationDesc::from_columns(columns),
        finishing: Finishing::trivial(query.arity()),
        mir: query,
        limit: None,
        offset: None,
        as_of: None,
        effects: vec![],
    };
    let plan = planner::Plan::Query(QueryPlan::Select(select));
    let Compiled::Select(select) = prepare::compile_part(attempt, plan, point)? else {
        return Err(SqlError::internal("a query was not compiled").into());
    };
    Box::pin(select_rows(attempt, &select, &Params::default(), point)).await
}

/// The result of a query with one row and one column, as a literal.
pub async fn value_of_part(
    attempt: &mut Attempt<'_>,
    query: &plan::Mir,
    point: &ReadPoint,
) -> Result<ScalarExpr, Failure> {
    let row = rows_of_part(attempt, query.clone(), point).await?.pop();
    let (row, ty) = row
        .zip(query.types().pop())
        .ok_or_else(|| SqlError::internal("a default has no value"))?;
    Ok(ScalarExpr::Literal(Ok(row), ty))
}

/// Executes a query and returns its rows, sorted, limited and projected.
pub async fn select_rows(
    attempt: &mut Attempt<'_>,
    select: &CompiledSelect,
    params: &Params,
    point: &ReadPoint,
) -> Result<Vec<Row>, Failure> {
    budgeted_rows(attempt, select, params, point, &ANY_ANSWER).await
}

async fn budgeted_rows(
    attempt: &mut Attempt<'_>,
    select: &CompiledSelect,
    params: &Params,
    point: &ReadPoint,
    budget: &Budget,
) -> Result<Vec<Row>, Failure> {
    let answer = budgeted_answer(attempt, select, params, point, budget).await?;
    Ok(answer.in_memory()?)
}

async fn budgeted_answer(
    attempt: &mut Attempt<'_>,
    select: &CompiledSelect,
    params: &Params,
    point: &ReadPoint,
    budget: &Budget,
) -> Result<Answer<Vec<Row>>, Failure> {
    if attempt.running_mut().begin_effects() {
        for effect in &select.effects {
            Box::pin(run_effect(attempt, effect, params, point.ts)).await?;
        }
    }
    let ts = match &select.as_of {
        Some(as_of) => {
            past::check_calls_no_routines(select)?;
            let ts = as_of_timestamp(attempt.adapter, attempt.context, as_of, params, point);
            Some(Box::pin(ts).await?)
        }
        None => None,
    };
    if ts.is_some_and(|ts| ts > point.ts) {
        check_definitions(attempt.adapter, &select.exec, point)?;
    }
    let past = match ts {
        Some(ts) => plan_for_past(attempt, select, ts, point)?,
        None => None,
    };
    let select = past.as_deref().unwrap_or(select);
    let finishing = finishing(attempt.context, select, params, ts.unwrap_or(point.ts))?;
    let finishing = finishing.as_ref().unwrap_or(&select.exec.finishing);
    let exec = &select.exec;
    if let Some(locked) = select.effects.iter().find_map(Effect::locked_rows) {
        let rows = locked::select_locked(attempt, select, locked, finishing, params, point, budget);
        return Box::pin(rows).await.map(Answer::Memory);
    }
    if let Some(plan) = view_plan::usable(attempt, select, finishing, params, point, budget) {
        let query = MatchedQuery {
            select,
            plan,
            finishing,
            params,
            point,
            budget,
        };
        return Box::pin(query.rows(attempt)).await;
    }
    let rows = finished_rows(attempt, exec, finishing, params, point, ts, budget).await?;
    if let Some(steps) = select.effects.iter().find_map(Effect::row_steps) {
        let rows = rows_in_steps(attempt, steps, rows.in_memory()?, params, point);
        return Box::pin(rows).await.map(Answer::Memory);
    }
    let mut effects = select.effects.iter();
    let calls = effects.find_map(|effect| match effect {
        Effect::Sequences(calls) => Some(calls),
        Effect::Sleep(_)
        | Effect::SetConfig { .. }
        | Effect::ExportSnapshot
        | Effect::Lock(_)
        | Effect::Steps(_)
        | Effect::Call { .. } => None,
    });
    let Some(calls) = calls else {
        return Ok(rows);
    };
    let rows = rows.in_memory()?;
    attempt
        .txn
        .catalog_changes_mut()
        .history_mut()
        .note_calls(select, &rows);
    let rows = answered_numbers(attempt, calls, rows, params, point);
    Box::pin(rows).await.map(Answer::Memory)
}

/// The rows of a query with the arguments of its calls of sequences and locks, which are not made.
pub async fn rows_before_calls(
    attempt: &mut Attempt<'_>,
    select: &CompiledSelect,
    params: &Params,
    point: &ReadPoint,
) -> Result<Vec<Row>, Failure> {
    let finishing = finishing(attempt.context, select, params, point.ts)?;
    let finishing = finishing.as_ref().unwrap_or(&select.exec.finishing);
    let answer = finished_rows(
        attempt,
        &select.exec,
        finishing,
        params,
        point,
        None,
        &ANY_ANSWER,
    );
    Ok(answer.await?.in_memory()?)
}

/// The LIMIT of a query.
pub(crate) fn rows_wanted(
    context: &Context,
    select: &CompiledSelect,
    params: &Params,
    point: &ReadPoint,
) -> Result<Option<u64>> {
    let finishing = finishing(context, select, params, point.ts)?;
    let finishing = finishing.as_ref().unwrap_or(&select.exec.finishing);
    Ok(finishing.limit)
}

/// Computes the rows of a plan, sorted, limited and projected.
async fn finished_rows(
    attempt: &mut Attempt<'_>,
    exec: &SelectExec,
    finishing: &Finishing,
    params: &Params,
    point: &ReadPoint,
    ts: Option<Timestamp>,
    budget: &Budget,
) -> Result<Answer<Vec<Row>>, Failure> {
    // Discard the changes of settings that a failed statement has asked for.
    attempt.context.settings.take_asked();
    let read = PlanRead {
        exec,
        finishing,
        point,
        as_of: ts,
        budget,
    };
    let rows = read.rows(attempt, params).await?;
    if let Some(recorder) = &budget.recorder {
        recorder.path_ended(exec, finishing, &rows);
    }
    for asked in attempt.context.settings.take_asked() {
        set_and_report(attempt, &asked.name, &asked.value, asked.local)?;
    }
    Ok(finish(attempt, exec, finishing, rows)?)
}

/// Sorts, limits and projects the rows of a plan.
fn finish(
    attempt: &Attempt<'_>,
    exec: &SelectExec,
    finishing: &Finishing,
    rows: Answer,
) -> Result<Answer<Vec<Row>>> {
    let rows = match rows {
        Answer::Memory(rows) => rows,
        Answer::Streamed(finished) => return Ok(Answer::Streamed(finished)),
    };
    let finished = match exec.path {
        SelectPath::Constant { .. } | SelectPath::Lookup { .. } | SelectPath::Batch { .. } => {
            finishing.finish_in_order(rows)?
        }
        SelectPath::Peek { .. } | SelectPath::Dataflow { .. } => finishing.finish(rows)?,
    };
    let rows = gather(finished.map(Ok), attempt.cancel, attempt.memory)?;
    Ok(Answer::Memory(rows))
}

/// Maximum size of a CLUSTER's answer. It must also fit into the memory that this node has for
/// queries.
fn answer_bytes_max(memory: &Arc<Pool>) -> u64 {
    RESULT_BYTES_MAX.min(memory.bytes_max() as u64)
}

/// The finishing with the values of LIMIT and OFFSET, if they are given by parameters;
/// otherwise `None`.
fn finishing(
    context: &Context,
    select: &CompiledSelect,
    params: &Params,
    ts: Timestamp,
) -> Result<Option<Finishing>> {
    if select.limit.is_none() && select.offset.is_none() {
        return Ok(None);
    }
    let mut finishing = Finishing::clone(&select.exec.finishing);
    if select.limit.is_some() {
        finishing.limit = limit(context, select.limit.as_ref(), params, ts)?;
    }
    if select.offset.is_some() {
        finishing.offset = offset(context, select.offset.as_ref(), params, ts)?;
    }
    Ok(Some(finishing))
}

/// The value of LIMIT; `None` for all rows.
pub(crate) fn limit(
    context: &Context,
    expr: Option<&ScalarExpr>,
    params: &Params,
    ts: Timestamp,
) -> Result<Option<u64>> {
    row_count(
        context,
        expr,
        ("LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE),
        params,
        ts,
    )
}

pub(crate) fn offset(
    context: &Context,
    expr: Option<&ScalarExpr>,
    params: &Params,
    ts: Timestamp,
) -> Result<u64> {
    let offset = row_count(
        context,
        expr,
        (
            "OFFSET",
            SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE,
        ),
        params,
        ts,
    )?;
    Ok(offset.unwrap_or(0))
}

fn row_count(
    context: &Context,
    expr: Option<&ScalarExpr>,
    (what, if_negative): (&str, SqlState),
    params: &Params,
    ts: Timestamp,
) -> Result<Option<u64>> {
    let Some(expr) = expr else { return Ok(None) };
    evaluate_constant(expr, params, ts, &context.eval, |datum| match datum {
        Datum::Null => Ok(None),
        Datum::Int64(n) => u64::try_from(n)
            .map(Some)
            .map_err(|_| SqlError::new(if_negative, format!("{what} must not be negative"))),
        other => Err(SqlError::internal(format!("{what} is {other:?}"))),
    })
}

async fn run_effect(
    attempt: &mut Attempt<'_>,
    effect: &Effect,
    params: &Params,
    ts: Timestamp,
) -> Result<()> {
    match effect {
        Effect::Sleep(seconds) => {
            let seconds = evaluate_constant(seconds, params, ts, &attempt.context.eval, |d| {
                Ok(if d.is_null() { 0.0 } else { d.unwrap_float64() })
            })?;
            if seconds > 0.0 {
                let time = Duration::from_secs_f64(seconds.min(1e9));
                let _waiting = attempt.activity().waiting(Wait::Sleep);
                attempt.adapter.host().clock.sleep(time).await;
            }
            Ok(())
        }
        Effect::SetConfig { name, value, local } => set_and_report(attempt, name, value, *local),
        Effect::ExportSnapshot => {
            let point = statement_read_point(attempt).await?;
            let id = SnapshotId {
                pid: attempt.key().pid,
                ts,
            };
            attempt.adapter.export_snapshot(id, point);
            attempt.txn.snapshot_mut().note_exported(id);
            Ok(())
        }
        // They need the rows.
        Effect::Sequences(_) | Effect::Lock(_) | Effect::Steps(_) | Effect::Call { .. } => Ok(()),
    }
}

/// Evaluates an AS OF clause. If its time is in the future, waits for it.
pub async fn as_of_timestamp(
    adapter: &Adapter,
    context: &Context,
    as_of: &AsOfPlan,
    params: &Params,
    point: &ReadPoint,
) -> Result<Timestamp> {
    let ts = as_of_time(context, as_of, params, point)?;
    adapter.env().wait_for_named_time(ts).await?;
    Ok(ts)
}

/// Evaluates an AS OF clause. Its time may be in the future.
pub fn as_of_time(
    context: &Context,
    as_of: &AsOfPlan,
    params: &Params,
    point: &ReadPoint,
) -> Result<Timestamp> {
    let asked = evaluate_time(context, &as_of.time, params, point, "AS OF")?;
    Ok(if as_of.at_least {
        asked.max(point.ts)
    } else {
        asked
    })
}

/// Evaluates the time given in a clause.
pub(crate) fn evaluate_time(
    context: &Context,
    time: &ScalarExpr,
    params: &Params,
    point: &ReadPoint,
    clause: &str,
) -> Result<Timestamp> {
    evaluate_constant(time, params, point.ts, &context.eval, |datum| match datum {
        Datum::Null => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("{clause} requires a time that is not null"),
        )),
        datum => Ok(datum.unwrap_mz_timestamp()),
    })
}

/// Returns the rows of a plan before finishing, read at `as_of`, or by default as the
/// transaction sees them. Records what was read.
pub async fn read_rows(
    attempt: &mut Attempt<'_>,
    exec: &SelectExec,
    params: &Params,
    point: &ReadPoint,
    as_of: Option<Timestamp>,
) -> Result<Rows, Failure> {
    let read = PlanRead {
        exec,
        finishing: &exec.finishing,
        point,
        as_of,
        budget: &ANY_ANSWER,
    };
    Ok(read.rows(attempt, params).await?.in_memory()?)
}

/// Converts the error of a read of an arrangement into the statement's failure.
async fn read_failure(
    attempt: &Attempt<'_>,
    (export, cluster): (GlobalId, ClusterId),
    error: SqlError,
    exec: &SelectExec,
    point: &ReadPoint,
    as_of: Option<Timestamp>,
) -> Failure {
    let catalog = point.state.catalog();
    let has_no_replica = (catalog.clusters.get(&cluster)).is_some_and(|of| of.replicas.is_empty());
    let is_gone = error.kind().is_not_there() || error.kind() == ErrorKind::OutOfMemory;
    // The index's dataflow was given up or no longer runs. Plan again without the index: its
    // relation has the same rows.
    if (is_gone || has_no_replica) && attempt.adapter.clusters().lose_index(export) {
        return Failure::PlanOutdated(with_object_names(error, catalog));
    }
    peek_failure(attempt.adapter, attempt.context, error, exec, point, as_of).await
}

/// Whether a query that exceeds the memory for queries on this node may be retried in a
/// CLUSTER. A CLUSTER reads only committed data, so the transaction must not have changed these
/// tables.
fn may_fit_a_cluster(
    context: &Context,
    txn: &Transaction,
    exec: &SelectExec,
    point: &ReadPoint,
) -> bool {
    context.execution() == Execution::Auto
        && !exec.shards.is_empty()
        && !exec.depends_on.iter().any(|id| id.is_system())
        && !txn.has_own(&exec.shards, point)
}

fn bind(
    attempt: &Attempt<'_>,
    exec: &SelectExec,
    params: &Params,
    ts: Timestamp,
) -> Result<BoundSelect> {
    let mut bound = exec.bind(params, &attempt.context.eval)?;
    bound.fix_time(ts);
    Ok(bound)
}

/// Binds the parameters of a plan, and records what it reads.
pub(crate) fn bind_reads(
    attempt: &mut Attempt<'_>,
    exec: &SelectExec,
    params: &Params,
    point: &ReadPoint,
    as_of: Option<Timestamp>,
) -> Result<BoundSelect, Failure> {
    let bound = bind(attempt, exec, params, as_of.unwrap_or(point.ts))?;
    read_set::remember_reads(attempt.txn, exec, &bound.path, params, point);
    check_queues(attempt.adapter, attempt.txn)?;
    Ok(bound)
}

/// Converts a CLUSTER's refusal into the statement's failure.
async fn peek_failure(
    adapter: &Adapter,
    context: &Context,
    error: SqlError,
    exec: &SelectExec,
    point: &ReadPoint,
    as_of: Option<Timestamp>,
) -> Failure {
    // The statement took longer than the read window, or the transaction's lease was lost.
    if error.is_compacted() && as_of.is_none() {
        return Failure::SnapshotTooOld(
            SqlError::new(SqlState::SERIALIZATION_FAILURE, "snapshot too old")
                .with_detail(error.message.clone()),
        );
    }
    let not_there = error.kind().is_not_there();
    let catalog = point.state.catalog();
    if !not_there && !error.is_compacted() {
        let (read, ts) = (exec.depends_on.clone(), as_of.unwrap_or(point.ts));
        return Failure::Sql(with_view_name(error, adapter, catalog, read, ts).await);
    }
    let outdated = not_there && is_outdated(adapter, context, &error, exec, catalog).await;
    let error = with_object_names(error, catalog);
    if outdated {
        Failure::PlanOutdated(error)
    } else {
        Failure::Sql(error)
    }
}

/// Whether an object that the plan depends on has changed since planning. The CLUSTER's leader
/// may have applied the change before this node.
async fn is_outdated(
    adapter: &Adapter,
    context: &Context,
    error: &SqlError,
    exec: &SelectExec,
    planned: &Catalog,
) -> bool {
    let now = if does_without_cluster(context, error) {
        // The query will be computed on this node. Do not wait for a majority: there may be
        // none.
        latest_state(adapter)
    } else if let Ok(point) = adapter.read_points().join().await {
        point
    } else {
        return false;
    };
    let version = |catalog: &Catalog, id| catalog.item(id).map(|item| item.version);
    let now = now.state.catalog();
    let mut relations = exec.depends_on.iter().filter(|id| !id.is_system());
    relations.any(|id| version(planned, *id) != version(now, *id))
}

/// For a read at a later time than that of its plan: what it reads must not have changed in
/// between. This node has applied that time.
fn check_definitions(
    adapter: &Adapter,
    exec: &SelectExec,
    point: &ReadPoint,
) -> Result<(), Failure> {
    let latest = latest_state(adapter);
    let (planned, now) = (point.state.catalog(), latest.state.catalog());
    let read = exec.depends_on.iter().filter_map(|id| planned.item(*id));
    let mut read = read.filter(|item| is_definition(&item.kind));
    if read.all(|old| {
        now.item(old.id)
            .is_some_and(|new| new.version == old.version)
    }) {
        Ok(())
    } else {
        Err(Failure::CatalogMoved)
    }
}

/// Makes an autocommit statement queue behind those that wait to change what it reads. If it
/// overtook them, they would conflict again.
pub fn check_queues(adapter: &Adapter, txn: &Transaction) -> Result<(), Failure> {
    let fair = adapter.fair();
    let is_new = txn.status().is_single() && txn.current().queued() == Queued::No;
    if !fair.is_busy() || !txn.current().is_writing() || !is_new {
        return Ok(());
    }
    let mut reads = txn.reads().all_contended().into_iter();
    match reads.find(|of| fair.is_queued(*of)) {
        Some(of) => Err(Failure::Queued(of)),
        None => Ok(()),
    }
}

/// The tables as this transaction sees them.
fn own_view(txn: &Transaction, point: &ReadPoint) -> TableView {
    let (state, ts) = txn.statement_view(point);
    TableView {
        state: Arc::clone(state),
        ts,
        check_since: false,
    }
}

/// The tables at a time that the client has chosen.
///
/// # Errors
/// If these tables did not have the columns of the plan at that time, or have others now.
pub fn chosen_view(
    adapter: &Adapter,
    txn: &Transaction,
    shards: &BTreeSet<ShardId>,
    ts: Timestamp,
    point: &ReadPoint,
) -> Result<TableView, Failure> {
    let (planned, _) = txn.snapshot().view(point);
    let state = adapter.env().storage().view();
    for shard in shards {
        let (Some(planned), Some(now)) = (planned.shard(*shard), state.shard(*shard)) else {
            continue;
        };
        if planned.layout() != now.layout() {
            return Err(Failure::CatalogMoved);
        }
        let filled = now.layout().filled();
        if ts < filled {
            return Err(columns_changed(ts, filled).into());
        }
    }
    Ok(TableView {
        state,
        ts,
        check_since: true,
    })
}

/// Whether an object affects the results of its readers. An index does not.
fn is_definition(kind: &ItemKind) -> bool {
    match kind {
        ItemKind::Table(_)
        | ItemKind::View(_)
        | ItemKind::MaterializedView(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_) => true,
        ItemKind::Index(_) | ItemKind::Sequence(_) => false,
    }
}

/// Makes the query's dataflow import the arrangements that are current in this catalog: an object
/// that was planned again may have several.
fn with_current_imports(dataflow: Arc<Dataflow>, catalog: &Catalog) -> Arc<Dataflow> {
    let mut imports = dataflow.indexes.keys();
    if imports.all(|item| catalog.dataflow_of(*item) == *item) {
        return dataflow;
    }
    let mut dataflow = Arc::unwrap_or_clone(dataflow);
    name_imports(&mut dataflow, |item| catalog.dataflow_of(item));
    Arc::new(dataflow)
}

/// Replaces object ids by names in a CLUSTER's refusal. Evaluation errors are left as they are:
/// they quote user data, in which a word like `u5` is not an id.
pub(crate) fn with_object_names(error: SqlError, catalog: &Catalog) -> SqlError {
    let refused = error.is_compacted() || error.kind().is_not_there();
    let message = if refused {
        with_names(&error.message, catalog)
    } else {
        error.message.clone()
    };
    error.with_message(message)
}

fn with_names(message: &str, catalog: &Catalog) -> String {
    let name = |word: &str| {
        let id = word.strip_prefix('u')?.parse().ok()?;
        let item = catalog.item(catalog.object_of(GlobalId(id)))?;
        Some(format!("\"{}\"", item.name))
    };
    let words = message
        .split(' ')
        .map(|word| name(word).unwrap_or_else(|| word.to_owned()));
    words.collect::<Vec<_>>().join(" ")
}

/// Whether a query that failed with this error is computed on this node instead.
pub fn does_without_cluster(context: &Context, error: &SqlError) -> bool {
    context.settings.relaxed_reads() && error.kind() == ErrorKind::Unreachable
}
