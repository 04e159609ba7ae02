//! Simple queries that share plans: statements that differ only in literals have one entry in the
//! plan cache.

use crate::run;
use executor::prepare::{self, Sources};
use executor::transaction::block::fail_transaction;
use executor::transaction::snapshot::{known_point, request_read_point};
use repr::Datum;
use repr::error::Result;
use repr::format::{interval_depends_on_fields, read_datum};
use repr::{Row, RowArena, SqlType};
use session::Attempt;
use session::adapter::plan_cache;
use session::adapter::plan_cache::Literal;
use session::adapter::read_point::ReadPoint;
use session::statement::output::Output;
use session::statement::params::Params;
use session::statement::prepared::{Prepared, Source};
use session::{Session, limits};
use std::pin::pin;
use std::sync::Arc;
use syntax::parse::Parsed;

/// Runs a statement through the plan cache, where statements that differ only in literals share
/// a plan. `None`: the cache cannot be used, and nothing was run.
pub async fn run_cached(session: &mut Session, sql: &str) -> Option<Result<Output>> {
    if let Some(prepared) = session.controls().get(sql) {
        return Some(run::run(session, prepared, &Params::default()).await);
    }
    if session.txn().status().has_failed() {
        return None;
    }
    let lifted = plan_cache::lift(sql)?;
    // Plans for an older catalog version are not used: each run would have to plan again, and
    // the result columns may have changed.
    let point = known_point(session.adapter(), session.txn());
    let catalog = point.state.catalog();
    session
        .context()
        .check_temporary_schema(&point.state)
        .ok()?;
    let key = lifted.key(session.context().plan_key(catalog));
    let newest = catalog.version;
    // Planning may wait, and must not hold a state meanwhile.
    drop(point);
    let prepared = match session.adapter().plans().get(&key).filter(|p| {
        p.catalog_version == newest && prepare::preparer(&session.attempt()).has_same_indexes(p)
    }) {
        Some(prepared) => prepared,
        None => {
            let guard = limits::statement_limits(&session.attempt());
            let cancel = Arc::clone(session.cancel());
            let planned = async {
                let planned = plan_lifted(&mut session.attempt(), &lifted).await?;
                // Without the cache the statement is planned under a new guard, which would
                // ignore a cancel and restart the timeout.
                if planned.is_none() {
                    cancel.check()?;
                }
                Ok(planned)
            };
            let planned = guard.run(pin!(planned)).await;
            match planned {
                Ok(prepared) => {
                    let prepared = prepared?;
                    session.adapter().plans().put(key, Arc::clone(&prepared));
                    prepared
                }
                Err(error) => {
                    fail_transaction(&mut session.attempt());
                    return Some(Err(error));
                }
            }
        }
    };
    let params = literal_params(&session.attempt(), &lifted.literals, &prepared.param_types)?;
    Some(run::run(session, prepared, &params).await)
}

/// Plans a statement whose literals were replaced by parameters. `None`: the plan cannot be
/// shared.
///
/// # Errors
/// If there is no read point. Errors in the statement itself give `None`: they are found again
/// and reported when it is run without the cache.
async fn plan_lifted(
    attempt: &mut Attempt<'_>,
    lifted: &plan_cache::ParameterizedSql<'_>,
) -> Result<Option<Arc<Prepared>>> {
    let parsed = prepare::parse(attempt, &lifted.text).ok();
    let Some([parsed]) = parsed.and_then(|parsed| <[Parsed; 1]>::try_from(parsed).ok()) else {
        return Ok(None);
    };
    let point = request_read_point(attempt).await?;
    Ok(plan_shared(attempt, lifted, parsed, &point))
}

fn plan_shared(
    attempt: &Attempt<'_>,
    lifted: &plan_cache::ParameterizedSql<'_>,
    parsed: Parsed,
    point: &ReadPoint,
) -> Option<Arc<Prepared>> {
    let declared = lifted.literals.iter().map(Literal::declared).collect();
    let source = Source::new(parsed.statement, parsed.clauses, &lifted.text, declared);
    let (mut prepared, volatile) = prepare::preparer(attempt)
        .plan(point, source, Sources::Any)
        .ok()?;
    // The cache outlives the session, and has a limit of its own.
    prepared.memory = None;
    (!volatile && prepared.param_types.len() == lifted.literals.len()).then(|| Arc::new(prepared))
}

/// `None` if a literal has no value as a parameter, or another one. Without the cache, an error is reported as in
/// PostgreSQL, with its position.
fn literal_params(
    attempt: &Attempt<'_>,
    literals: &[Literal<'_>],
    types: &[SqlType],
) -> Option<Params> {
    let (arena, mut params) = (RowArena::new(), Params::default());
    params.values.reserve_exact(literals.len());
    for (index, (literal, ty)) in literals.iter().zip(types).enumerate() {
        let datum = match literal {
            Literal::Int4(n) => Datum::Int32(*n),
            Literal::Int8(n) => Datum::Int64(*n),
            Literal::Unknown(text) => {
                let format = prepare::preparer(attempt).input_format();
                // The type of a parameter lacks the fields of the column that it is assigned to.
                if *ty == SqlType::Interval && interval_depends_on_fields(text, &format) {
                    return None;
                }
                let datum = read_datum(ty, text, &format, &arena).ok()?;
                if datum != Datum::String(text) {
                    params.literals.push((index, text.to_string()));
                }
                datum
            }
        };
        params.values.push((Row::pack_slice(&[datum]), ty.clone()));
    }
    Some(params)
}
