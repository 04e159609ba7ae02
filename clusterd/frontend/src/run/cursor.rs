//! DECLARE, FETCH and MOVE.

use executor::blocking::block_in_place_if;
use executor::prepare::compile_part;
use executor::query::select_set;
use introspection::latest_names;
use planner::plans::{DeclarePlan, DeclareSource, FetchPlan, QueryPlan};
use planner::statement::rights::Needs;
use repr::error::Result;
use repr::{Row, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::rights;
use session::statement::compiled::Compiled;
use session::statement::cursor::scroll::Scroll;
use session::statement::cursor::{Cursor, LONG_ROWS, Source, cannot_be_run};
use session::statement::output::{Output, RowSet, gather};
use session::statement::params::Params;
use session::transaction::failure::Failure;
use std::sync::Arc;
use std::time::Duration;

pub(crate) async fn declare(
    attempt: &mut Attempt<'_>,
    declare: &DeclarePlan,
    needs: &Needs,
    text: &Arc<str>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    if attempt.txn.status().is_single() && !declare.hold {
        return Err(SqlError::new(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            "DECLARE CURSOR can only be used in transaction blocks",
        )
        .into());
    }
    if attempt.cursors().get(&declare.name).is_some() {
        return Err(SqlError::new(
            SqlState::DUPLICATE_CURSOR,
            format!("cursor \"{}\" already exists", declare.name),
        )
        .into());
    }
    attempt.cursors().check_has_room()?;
    if declare.binary {
        return Err(SqlError::unsupported(
            "DECLARE BINARY CURSOR",
            "Ask for binary results in the protocol instead.",
        )
        .into());
    }
    let reads = match &declare.source {
        DeclareSource::Select(select) => select.mir.depends_on(),
        DeclareSource::Subscribe(subscribe) => subscribe.mir.depends_on(),
    };
    let admission = rights::admission(attempt.context, attempt.txn, reads, needs, point)?;
    let source = match &declare.source {
        DeclareSource::Select(select) => {
            let plan = planner::Plan::Query(QueryPlan::Select((**select).clone()));
            let compiled = compile_part(attempt, plan, point)?;
            let Compiled::Select(select) = compiled else {
                return Err(SqlError::internal("a cursor's query was not compiled").into());
            };
            // WITH HOLD would keep the snapshots of all tables for as long as the session lasts.
            let params = Params {
                fetch_rows: (!declare.hold
                    && declare.scroll != Some(true)
                    && !admission.policies().hides_errors())
                .then_some(1),
                ..params.clone()
            };
            let mut rows = select_set(attempt, &select, &params, point, "FETCH").await?;
            rows.names = attempt
                .context
                .names_for(&rows.desc, attempt.txn.snapshot().view(point).0.catalog());
            attempt.txn.read_catalog_if(rows.names.is_some());
            if declare.scroll == Some(true) {
                Source::Scroll(Scroll::new(rows, attempt.cancel, attempt.memory)?)
            } else {
                Source::Rows(rows)
            }
        }
        DeclareSource::Subscribe(subscribe) => {
            let subscription =
                executor::subscribe::subscribe(attempt, subscribe, needs, params, point).await?;
            Source::Subscribe(Box::new(subscription))
        }
    };
    let cursor = Cursor {
        hold: declare.hold,
        kept: attempt.txn.status().is_single(),
        savepoints: attempt.txn.savepoints().count(),
        broken: false,
        never_scrolls: declare.scroll == Some(false),
        position: 0,
        statement: Arc::clone(text),
        declared_at: attempt.adapter.now(),
        source,
        admission,
    };
    attempt.cursors_mut().insert(declare.name.clone(), cursor);
    Ok(Output::Complete("DECLARE CURSOR".to_owned()))
}

pub(crate) async fn fetch(attempt: &mut Attempt<'_>, fetch: &FetchPlan) -> Result<Output> {
    let unknown = || {
        SqlError::new(
            SqlState::INVALID_CURSOR_NAME,
            format!("cursor \"{}\" does not exist", fetch.name),
        )
    };
    let (adapter, cancel, memory) = (attempt.adapter, attempt.cancel, attempt.memory);
    let cursor = attempt
        .cursors_mut()
        .get_mut(&fetch.name)
        .ok_or_else(unknown)?;
    if cursor.broken {
        return Err(cannot_be_run(&fetch.name));
    }
    let latest = adapter.env().storage().view();
    cursor.admission.check(latest.catalog())?;
    // A subscription may wait for long, and a state keeps its parts on disk.
    drop(latest);
    if let Source::Scroll(scroll) = &mut cursor.source {
        return Ok(if fetch.is_move {
            Output::Complete(format!("MOVE {}", scroll.go(fetch.direction).count()))
        } else {
            Output::Rows(scroll.fetch(fetch.direction))
        });
    }
    let (skipped, max) = cursor.onward(fetch.direction)?;
    cursor.position = cursor.position.saturating_add(skipped).saturating_add(max);
    let [skipped, max] = [skipped, max].map(|n| usize::try_from(n).unwrap_or(usize::MAX));
    let desc = cursor.desc();
    let rows: Vec<Row> = match &mut cursor.source {
        Source::Rows(rows) if fetch.is_move => {
            let skip = || {
                without_first(rows.rest(), skipped)
                    .take(max)
                    .try_fold(0, |count, row| row.map(|_| count + 1))
            };
            let skipped = block_in_place_if(max.max(skipped) > LONG_ROWS, skip);
            cursor.broken = skipped.is_err();
            let skipped: usize = skipped?;
            return Ok(Output::Complete(format!("MOVE {skipped}")));
        }
        Source::Rows(rows) => {
            let fetched = block_in_place_if(max.max(skipped) > LONG_ROWS, || {
                let rows = without_first(rows.rest(), skipped).take(max);
                gather(rows, cancel, memory)
            });
            cursor.broken = fetched.is_err();
            fetched?
        }
        Source::Scroll(_) => vec![],
        Source::Subscribe(subscription) => {
            let timeout = fetch.timeout_us.map(Duration::from_micros);
            subscription.fetch(max, timeout).await?
        }
    };
    if fetch.is_move {
        return Ok(Output::Complete(format!("MOVE {}", rows.len())));
    }
    let mut rows = RowSet::new(desc, rows, "FETCH");
    rows.names = match &cursor.source {
        Source::Rows(declared) => declared.names.clone(),
        Source::Scroll(_) => None,
        // A subscription's rows may be newer than the transaction's snapshot.
        Source::Subscribe(_) => latest_names(attempt, &rows.desc),
    };
    Ok(Output::Rows(rows))
}

/// Leaves out the first rows, but not their errors.
fn without_first<T>(
    rows: impl Iterator<Item = Result<T>>,
    count: usize,
) -> impl Iterator<Item = Result<T>> {
    let kept = rows
        .enumerate()
        .filter(move |(i, row)| *i >= count || row.is_err());
    kept.map(|(_, row)| row)
}
