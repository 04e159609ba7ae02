//! CREATE TABLE AS and SELECT INTO: the table and its rows are committed together.

use crate::{change_catalog, is_dropped_at_once};
use catalog::Item;
use executor::prepare::named::execute_arguments;
use executor::prepare::params::named_params;
use executor::prepare::{self, Sources, compile_part};
use executor::query::written::{WrittenRows, read_written};
use executor::transaction::claims::WriteKind;
use executor::transaction::load;
use executor::transaction::scratch;
use plan::ScalarExpr;
use planner::Plan;
use planner::plans::{CreateTableAsPlan, DdlPlan, QueryPlan, SelectPlan};
use repr::{Diff, Row, ShardId, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::rights::check_still_allowed;
use session::statement::compiled::Compiled;
use session::statement::output::{Output, no_op};
use session::statement::params::Params;
use session::statement::prepared::Source;
use session::transaction::failure::Failure;
use syntax::ast::{CreateTableAs, Statement, TableSource};

/// `plan` is the plan that has `create`.
pub(crate) async fn create_table_as(
    attempt: &mut Attempt<'_>,
    plan: &DdlPlan,
    create: &CreateTableAsPlan,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let item = &create.create.item;
    let shard = item
        .shard()
        .ok_or_else(|| SqlError::internal("a table without rows"))?;
    let mut rows = None;
    if create.with_data {
        // The commit must check what the query reads, except under `read committed`.
        attempt.txn.current_mut().begin_writing();
        if attempt.txn.status().is_single() && attempt.context.settings.read_committed() {
            attempt.txn.status_mut().set_read_committed(true);
        }
        let bytes_max = load::threshold(attempt, point, shard)
            .filter(|_| !is_dropped_at_once(attempt.txn, plan));
        rows = Some(
            read(
                attempt,
                create.clone().into_select(),
                params,
                point,
                bytes_max,
            )
            .await?,
        );
    }
    let created = change_catalog(attempt, plan, point).await?;
    let count = match rows {
        None => return Ok(created),
        Some(WrittenRows::Few(rows)) if is_dropped_at_once(attempt.txn, plan) => count_of(&rows),
        Some(rows) => fill(attempt, item, shard, rows, point)?,
    };
    Ok(Output::Complete(format!("SELECT {count}")))
}

/// The rows of a query. With more than `bytes_max`, they are to be loaded.
pub(crate) async fn read(
    attempt: &mut Attempt<'_>,
    query: SelectPlan,
    params: &Params,
    point: &ReadPoint,
    bytes_max: Option<usize>,
) -> Result<WrittenRows, Failure> {
    let Compiled::Select(select) =
        compile_part(attempt, Plan::Query(QueryPlan::Select(query)), point)?
    else {
        return Err(SqlError::internal("a query was not compiled").into());
    };
    read_written(attempt, &select.exec, &[], params, point, bytes_max).await
}

/// Writes the first rows of a table that the statement has created, and returns their number.
pub(crate) fn fill(
    attempt: &mut Attempt<'_>,
    table: &Item,
    shard: ShardId,
    rows: WrittenRows,
    point: &ReadPoint,
) -> Result<Diff, Failure> {
    match rows {
        WrittenRows::Few(rows) => {
            let count = count_of(&rows);
            scratch::write(attempt, point, table, shard, rows, WriteKind::Change)?;
            Ok(count)
        }
        WrittenRows::Many(mut rows) => {
            let (mut writer, mut count) = (load::begin(attempt, point, shard, false)?, 0);
            while let Some(chunk) = load::next_chunk(&mut rows, load::CHUNK_BYTES)? {
                count += count_of(&chunk);
                load::push(attempt, point, table, &mut writer, &chunk)?;
            }
            load::finish(attempt, point, table, writer)?;
            Ok(count)
        }
    }
}

fn count_of(rows: &[(Row, Diff)]) -> Diff {
    rows.iter()
        .map(|(_, count)| *count)
        .fold(0, Diff::saturating_add)
}

/// CREATE TABLE AS EXECUTE.
pub(crate) async fn create_table_from_prepared(
    attempt: &mut Attempt<'_>,
    create: &CreateTableAs,
    name: &str,
    args: &[ScalarExpr],
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let (prepared, values) = execute_arguments(attempt, name, args, params).await?;
    let Statement::Query(query) = &*prepared.source.statement else {
        return Err(SqlError::new(
            SqlState::WRONG_OBJECT_TYPE,
            "prepared statement is not a SELECT",
        )
        .into());
    };
    let statement = Statement::CreateTableAs(Box::new(CreateTableAs {
        source: TableSource::Query(query.query.clone()),
        ..create.clone()
    }));
    let types = prepared.param_types.iter().cloned().map(Some).collect();
    let source = Source::new(
        statement.into_shared(),
        prepared.source.clauses.clone(),
        &prepared.source.text,
        types,
    );
    let (planned, _) = prepare::preparer(attempt).plan(point, source, Sources::Any)?;
    check_still_allowed(attempt, &planned.needs, point)?;
    attempt.txn.read_catalog_if(planned.reads_catalog);
    let values = &*named_params(attempt.context, attempt.txn, &values, point)?;
    match planned.compiled.plan() {
        Some(Plan::Ddl(plan @ DdlPlan::CreateTableAs(new))) => {
            let output = create_table_as(attempt, plan, new, values, point).await?;
            Ok(if create.with_data {
                output
            } else {
                Output::Complete("SELECT 0".to_owned())
            })
        }
        Some(Plan::NoOp { tag, notices }) => Ok(no_op(attempt.messages, tag, notices)),
        _ => Err(SqlError::internal("CREATE TABLE AS was planned as something else").into()),
    }
}
