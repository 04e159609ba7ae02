//! COPY (PostgreSQL 15, COPY, "File Formats").
//!
//! An attempt at the statement moves no data: it returns a [`CopyIn`] or a [`CopyOut`], and may be
//! repeated. Then the connection exchanges the data with the client, or `transfer` with files or
//! S3.

mod late;
pub(super) mod transfer;

use crate::run::commit::commit_or_error;
use crate::run::write::run_write;
use catalog::triggers::Event;
use catalog::{Item, ItemKind};
use copy_format::decode::DecodedRow;
use copy_format::decode::LineDecoder;
use copy_format::encode::RowEncoder;
use copy_format::origins::Origins;
use executor::prepare::compile_part;
use executor::query::select_set;
use executor::query::value_of_part;
use executor::referential::settle_references;
use executor::routine::check_is_in_block;
use executor::transaction::claims::WriteKind;
use executor::transaction::load;
use executor::transaction::scratch;
use executor::transaction::snapshot::known_point;
use executor::trigger::Firing;
use executor::trigger::after::fire_queued;
use optimizer::optimize::calls_routine;
use plan::scalar::catalog_fns::has_names;
use planner::plans::{CopyFormat, CopyFromPlan, CopyOptions, CopyToPlan, CopyToSource, QueryPlan};
use planner::routine::trigger::TableTriggers;
use planner::statement::rights::Needs;
use planner::statement::{RowRules, SequenceCalls};
use protocol::monitoring::CopyCommand;
use repr::error::Result;
use repr::{Encoding, Row, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::messages::Messages;
use session::statement::compiled::Compiled;
use session::statement::copy::{CopyIn, CopyOut, CopyRows, LateSteps};
use session::statement::new_rows::{self, NewRows};
use session::statement::output::{Output, RowSet};
use session::statement::params::Params;
use session::statement::values::with_values;
use session::transaction::Transaction;
use session::transaction::copied_keys::CopiedKeys;
use session::transaction::failure::Failure;
use std::sync::Arc;

pub(crate) async fn copy_from(
    attempt: &mut Attempt<'_>,
    plan: &CopyFromPlan,
    point: &ReadPoint,
) -> Result<CopyIn, Failure> {
    let mut plan = plan.clone();
    for (column, query) in &plan.queries {
        plan.row[*column] = value_of_part(attempt, query, point).await?;
    }
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let item = catalog.item(plan.table).ok_or_else(SqlError::conflict)?;
    let firing = Firing::plan(attempt, item, &[Event::Insert], point)?;
    let mut error = None;
    if let Some(firing) = &firing {
        match firing.begin(attempt).await {
            Err(Failure::Sql(raised))
                if plan.place.is_none() && !raised.is_conflict() && !raised.fatal =>
            {
                error = Some(raised)
            }
            fired => fired?,
        }
        if firing.planned().change_rows() {
            plan.rules = RowRules::new(&catalog, item, &|_| true)?;
        }
    }
    if plan
        .sequences
        .iter()
        .flat_map(SequenceCalls::exprs)
        .any(calls_routine)
    {
        check_is_in_block(attempt)?;
    }
    let triggers = firing.map(|firing| Arc::clone(firing.planned()));
    match begin_copy(attempt, plan, triggers, point) {
        Ok(copy) => Ok(CopyIn { error, ..copy }),
        Err(later) => Err(error.unwrap_or(later).into()),
    }
}

fn begin_copy(
    attempt: &mut Attempt<'_>,
    mut plan: CopyFromPlan,
    triggers: Option<Arc<TableTriggers>>,
    point: &ReadPoint,
) -> Result<CopyIn> {
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let item = catalog.item(plan.table).ok_or_else(SqlError::conflict)?;
    if !matches!(item.kind, ItemKind::Table(_))
        && !triggers
            .as_deref()
            .is_some_and(TableTriggers::replace_writes)
    {
        let message = format!("cannot copy to \"{}\": it is not a table", item.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    if plan.options.freeze && !is_fresh(attempt.txn, item, point) {
        return Err(SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "cannot perform COPY FREEZE because the table was not created or truncated in the current subtransaction",
        ));
    }
    // Values of types such as `regclass` are names, which are looked up in the catalog.
    let named = |c: &repr::ColumnType| has_names(&c.ty);
    attempt
        .txn
        .read_catalog_if(plan.desc.types.iter().any(named));
    // Errors in the data depend on the table's columns, and a savepoint may survive them.
    attempt.txn.rely_on(point, item.id);
    complete_options(attempt, &mut plan.options);
    let (_, looked_up) = with_values(attempt, &catalog, |values| {
        let called = plan.sequences.iter_mut();
        let called = called.flat_map(SequenceCalls::exprs_mut);
        for expr in plan.row.iter_mut().chain(&mut plan.selection).chain(called) {
            values.put_into_scalar(expr);
            expr.fix_time(point.ts);
        }
        for expr in plan.rules.exprs_mut() {
            values.put_into_scalar(expr);
        }
    });
    attempt.txn.read_catalog_if(looked_up);
    let calls = plan.sequences.take();
    let rules = std::mem::take(&mut plan.rules);
    // Other rules may look at numbers that the rows do not have yet.
    let at_once = match (&calls, &triggers) {
        (_, Some(_)) => RowRules::default(),
        (None, None) => rules.clone(),
        (Some(calls), None) => rules.not_null_except(|column| is_called(calls, column)),
    };
    let late = (calls.is_some() || triggers.is_some()).then(|| LateSteps {
        sequences: calls,
        triggers,
        new_rows: new_rows::new_rows(attempt.context, &Arc::new(rules), item, &catalog),
    });
    let memory = attempt.memory;
    let decoder = LineDecoder::new(
        &plan,
        &item.name,
        attempt.context.eval_context(&catalog),
        memory,
    );
    load::spill_writes(attempt, point)?;
    let threshold = item
        .shard()
        .filter(|_| !late.as_ref().is_some_and(late::goes_by_row))
        .and_then(|shard| load::copy_threshold(attempt, point, shard));
    Ok(CopyIn {
        held_bytes_max: threshold.map_or(usize::MAX, |bytes| {
            bytes.min(attempt.memory.bytes_max() / 4)
        }),
        load: None,
        error: None,
        progress: attempt.activity().begin_copy(CopyCommand {
            relation: Some(item.id),
            is_from: true,
            is_file: plan.place.is_some(),
        }),
        columns: plan.desc.types.len(),
        format_code: (plan.options.format == CopyFormat::Binary).into(),
        decoder,
        point: point.clone(),
        item: Arc::clone(item),
        new_rows: new_rows::new_rows(attempt.context, &Arc::new(at_once), item, &catalog),
        late,
        remote: transfer::remote(attempt, plan.place.as_deref(), &plan.options, point)?,
    })
}

/// Whether the transaction has created or truncated the table.
fn is_fresh(txn: &Transaction, item: &Item, point: &ReadPoint) -> bool {
    item.shard().is_some_and(|shard| {
        let writes = txn.writes().by_shard().get(&shard);
        point.state.shard(shard).is_none() || writes.is_some_and(|writes| writes.truncate)
    })
}

/// Completes and checks the rows that have arrived since the last call.
pub(crate) fn check_copied(messages: &mut Messages, copy: &mut CopyIn) -> Result<()> {
    copy.error.take().map_or(Ok(()), Err)?;
    for notice in copy.decoder.take_notices() {
        messages.notice(notice);
    }
    copy.progress.tuples_excluded.set(copy.decoder.excluded());
    let (rows, origins) = copy.decoder.new_rows();
    copy.progress.tuples_processed.add(rows.len() as u64);
    pass_all(rows, &copy.new_rows, origins)
}

/// Moves the checked rows into a load, if they are many.
pub(crate) async fn load_copied(attempt: &mut Attempt<'_>, copy: &mut CopyIn) -> Result<()> {
    if copy.decoder.held_bytes() <= copy.held_bytes_max {
        return Ok(());
    }
    let (writer, count) = match &mut copy.load {
        Some(load) => load,
        none => {
            let shard = copy.item.shard().ok_or_else(SqlError::conflict)?;
            none.insert((
                Box::new(load::begin(attempt, &copy.point, shard, false)?),
                0,
            ))
        }
    };
    copy.held_bytes_max = load::CHUNK_BYTES;
    let (mut rows, origins) = copy.decoder.take_rows();
    if let Some(steps) = &copy.late {
        rows = late::pass(attempt, steps, rows, origins, copy.item.id, &copy.point).await?;
    }
    *count += rows.len() as u64;
    let updates: Vec<_> = rows.into_iter().map(|row| (row.row, 1)).collect();
    load::push(attempt, &copy.point, &copy.item, writer, &updates)
}

/// Writes all rows of a COPY FROM and returns their number.
pub(crate) async fn finish_copy(attempt: &mut Attempt<'_>, mut copy: CopyIn) -> Result<u64> {
    let _shown_until_committed = Arc::clone(&copy.progress);
    let ended = copy.decoder.end();
    check_copied(attempt.messages, &mut copy)?;
    ended?;
    if copy.load.is_some() {
        copy.held_bytes_max = 0;
    }
    load_copied(attempt, &mut copy).await?;
    let mut point = copy.point.clone();
    let count = match copy.load.take() {
        Some((writer, count)) => {
            load::finish(attempt, &point, &copy.item, *writer).map(|()| count)?
        }
        None if copy.late.as_ref().is_some_and(late::goes_by_row) => {
            let count = Box::pin(late::insert_by_row(attempt, copy)).await?;
            point = known_point(attempt.adapter, attempt.txn);
            count
        }
        None => insert_copied(attempt, copy).await?,
    };
    settle_references(attempt, &point)
        .await
        .map_err(Failure::into_error)?;
    Box::pin(fire_queued(attempt))
        .await
        .map_err(Failure::into_error)?;
    if attempt.txn.status().is_single() {
        commit_or_error(attempt).await?;
    }
    attempt.txn.current_mut().set_copied(None);
    Ok(count)
}

async fn insert_copied(attempt: &mut Attempt<'_>, copy: CopyIn) -> Result<u64> {
    let (mut rows, origins) = copy.decoder.into_rows();
    let ItemKind::Table(table) = &copy.item.kind else {
        return Err(SqlError::internal(
            "COPY into something that is not a table",
        ));
    };
    if let Some(steps) = &copy.late {
        rows = late::pass(attempt, steps, rows, &origins, copy.item.id, &copy.point).await?;
    }
    let count = rows.len() as u64;
    attempt
        .txn
        .current_mut()
        .set_copied(CopiedKeys::of(&rows, origins, table));
    let updates = rows.into_iter().map(|row| (row.row, 1)).collect();
    scratch::write(
        attempt,
        &copy.point,
        &copy.item,
        table.shard,
        updates,
        WriteKind::Insert,
    )?;
    Ok(count)
}

pub(crate) async fn copy_to(
    attempt: &mut Attempt<'_>,
    plan: &CopyToPlan,
    needs: &Needs,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let remote = transfer::remote(attempt, plan.place.as_deref(), &plan.options, point)?;
    let progress = attempt.activity().begin_copy(CopyCommand {
        relation: plan.relation,
        is_from: false,
        is_file: remote.is_some(),
    });
    let (desc, source) = match &plan.source {
        CopyToSource::Subscribe(subscribe) => {
            let subscription =
                executor::subscribe::subscribe(attempt, subscribe, needs, params, point).await?;
            (
                Arc::clone(&subscription.desc),
                CopyRows::Subscribe(Box::new(subscription)),
            )
        }
        CopyToSource::Select(select) => {
            let select = planner::Plan::Query(QueryPlan::Select((**select).clone()));
            let rows = run_here(attempt, select, params, point).await?;
            (Arc::clone(&rows.desc), CopyRows::Rows(rows))
        }
        CopyToSource::Statement(plan) => {
            let plan = (**plan).clone();
            let rows = run_here(attempt, plan, params, point).await?;
            (Arc::clone(&rows.desc), CopyRows::Rows(rows))
        }
    };
    let columns = desc.arity();
    let names = attempt
        .context
        .names_for(&desc, attempt.txn.snapshot().view(point).0.catalog());
    attempt.txn.read_catalog_if(names.is_some());
    let mut options = plan.options.clone();
    complete_options(attempt, &mut options);
    let mut encoder = RowEncoder::new(desc, options, attempt.context.eval.format);
    encoder.names = names;
    Ok(Output::CopyOut(Box::new(CopyOut {
        columns,
        encoder,
        source,
        progress,
        remote,
    })))
}

fn complete_options(attempt: &Attempt<'_>, options: &mut CopyOptions) {
    let of_client = attempt.context.settings.client_encoding();
    match options.format {
        // Values are sent as in other messages. PostgreSQL ignores the option here, too.
        CopyFormat::Binary => options.encoding = Some(of_client),
        CopyFormat::Text | CopyFormat::Csv => {
            options.encoding.get_or_insert(of_client);
        }
        CopyFormat::Json | CopyFormat::Parquet => options.encoding = Some(Encoding::default()),
    }
}

/// Compiles and runs the query inside a COPY, and returns its rows.
async fn run_here(
    attempt: &mut Attempt<'_>,
    plan: planner::Plan,
    params: &Params,
    point: &ReadPoint,
) -> Result<RowSet, Failure> {
    let compiled = compile_part(attempt, plan, point)?;
    match compiled {
        Compiled::Select(select) => select_set(attempt, &select, params, point, "COPY").await,
        Compiled::Dml(_) | Compiled::With(_) => {
            match run_write(attempt, &compiled, params, point).await? {
                Output::Rows(rows) => Ok(rows),
                _ => Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "COPY query must have a RETURNING clause",
                )
                .into()),
            }
        }
        Compiled::Plan(_) => {
            Err(SqlError::internal("COPY of something that is not a query").into())
        }
    }
}

fn pass_all<'r>(
    rows: impl IntoIterator<Item = &'r mut DecodedRow>,
    new_rows: &NewRows,
    origins: &Origins,
) -> Result<()> {
    let only_nulls = new_rows.only_refuses_nulls();
    for row in (rows.into_iter()).filter(|row| row.may_have_null || !only_nulls) {
        let given = std::mem::replace(&mut row.row, Row::empty());
        row.row = new_rows.pass(given).map_err(|e| row.locate(e, origins))?;
    }
    Ok(())
}

fn is_called(calls: &SequenceCalls, column: usize) -> bool {
    calls.columns.iter().any(|called| called.column == column)
}
