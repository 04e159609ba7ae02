//! Prepares and describes named statements, and binds the arguments of EXECUTE.

use crate::prepare::compile::evaluate_constant;
use crate::prepare::prepare_text;
use crate::transaction::snapshot::{barrier_point, known_point};
use catalog::Catalog;
use plan::ScalarExpr;
use plan::scalar::EvalCtx;
use plan::scalar::catalog_fns::has_names;
use repr::error::Result;
use repr::{Datum, Row, SqlError, SqlState, SqlType, Timestamp};
use session::Attempt;
use session::limits;
use session::statement::params::Params;
use session::statement::prepared::{Prepared, StatementOrigin};
use session::statement::values::with_values;
use session::transaction::{failed_transaction, is_end_of_transaction};
use std::pin::pin;
use std::sync::Arc;

/// Handles a Parse message.
pub async fn prepare(
    attempt: &mut Attempt<'_>,
    name: String,
    sql: &str,
    type_oids: &[u32],
) -> Result<()> {
    if attempt.txn.status().has_failed()
        && !super::parse(attempt, sql).is_ok_and(|p| is_end_of_transaction(&p))
    {
        return Err(failed_transaction());
    }
    if !name.is_empty() {
        attempt.statements().check_new(&name)?;
    }
    let guard = limits::statement_limits(attempt);
    let prepared = guard
        .run(pin!(prepare_for(attempt, sql, type_oids)))
        .await?;
    if name.is_empty() {
        attempt.statements_mut().set(name, prepared);
    } else {
        let at = attempt.adapter.now();
        let made = StatementOrigin { at, by: None };
        let kept = Arc::clone(attempt.kept());
        attempt.statements_mut().add(name, prepared, made, &kept)?;
    }
    Ok(())
}

async fn prepare_for(
    attempt: &mut Attempt<'_>,
    sql: &str,
    type_oids: &[u32],
) -> Result<Arc<Prepared>> {
    let declared = declared_types(attempt, type_oids).await?;
    prepare_text(attempt, sql, declared).await
}

/// The types with these OIDs; `None` where the client leaves the type open.
async fn declared_types(attempt: &mut Attempt<'_>, oids: &[u32]) -> Result<Vec<Option<SqlType>>> {
    let is_open = |oid: u32| matches!(oid, 0 | 705);
    let named = |oid: u32, catalog: &Catalog| {
        SqlType::from_oid(oid, -1).or_else(|| catalog.types.by_oid(oid))
    };
    let mut point = known_point(attempt.adapter, attempt.txn);
    let knows_all = |catalog: &Catalog| {
        let mut oids = oids.iter().filter(|oid| !is_open(**oid));
        oids.all(|oid| named(*oid, catalog).is_some())
    };
    // This node may not have heard of a new type yet.
    if !knows_all(attempt.txn.snapshot().view(&point).0.catalog())
        && !attempt.txn.status().has_failed()
    {
        point = barrier_point(attempt).await?;
    }
    let catalog = attempt.txn.snapshot().view(&point).0.catalog();
    let declared = oids.iter().map(|oid| {
        if is_open(*oid) {
            Ok(None)
        } else {
            named(*oid, catalog).map(Some).ok_or_else(|| {
                SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("type with OID {oid} does not exist"),
                )
            })
        }
    });
    declared.collect()
}

/// Returns a prepared statement for Describe, planned again if it is outdated.
pub async fn describe(attempt: &mut Attempt<'_>, name: &str) -> Result<Arc<Prepared>> {
    let guard = limits::statement_limits(attempt);
    guard.run(pin!(super::revalidated(attempt, name))).await
}

/// The statement that EXECUTE names, and the values of its parameters.
pub async fn execute_arguments(
    attempt: &mut Attempt<'_>,
    name: &str,
    args: &[ScalarExpr],
    params: &Params,
) -> Result<(Arc<Prepared>, Params)> {
    let prepared = super::revalidated(attempt, name).await?;
    if args.len() != prepared.param_types.len() {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("wrong number of parameters for prepared statement \"{name}\""),
        )
        .with_detail(format!(
            "Expected {} parameters but got {}.",
            prepared.param_types.len(),
            args.len()
        )));
    }
    let eval = match attempt.txn.snapshot().read_point() {
        Some(point) if attempt.txn.reads().has_catalog() => attempt
            .context
            .eval_context(attempt.txn.snapshot().view(point).0.catalog()),
        Some(_) | None => attempt.context.eval.clone(),
    };
    let point = known_point(attempt.adapter, attempt.txn);
    let catalog = Arc::clone(attempt.txn.snapshot().view(&point).0.catalog());
    let mut args = args.to_vec();
    with_values(attempt, &catalog, |values| {
        args.iter_mut().for_each(|arg| {
            values.put_into_scalar(arg);
        });
    });
    let mut values = Params::default();
    for (n, (arg, ty)) in args.iter().zip(&prepared.param_types).enumerate() {
        let row = match convert_argument(&eval, arg, ty, params, point.ts)? {
            Argument::Value(row) => row,
            Argument::Name(name) => {
                values.names.push((n, name));
                Row::pack_slice(&[Datum::Null])
            }
        };
        values.values.push((row, ty.clone()));
    }
    Ok((prepared, values))
}

/// An argument of EXECUTE.
enum Argument {
    Value(Row),
    /// The name of an object, to be looked up at the statement's read point.
    Name(String),
}

/// Evaluates an argument of EXECUTE as a value of the parameter's type.
fn convert_argument(
    eval: &EvalCtx,
    arg: &ScalarExpr,
    ty: &SqlType,
    params: &Params,
    ts: Timestamp,
) -> Result<Argument> {
    let from = arg.typ(&[]).ty;
    evaluate_constant(arg, params, ts, eval, |datum| {
        if datum.is_null() || from == *ty {
            return Ok(Argument::Value(Row::pack_slice(&[datum])));
        }
        // Values are converted through text, like a literal of unknown type.
        let text = repr::format::to_text(&from, datum, &eval.format);
        if has_names(ty) {
            return Ok(Argument::Name(text));
        }
        let arena = repr::RowArena::new();
        let value = repr::format::read_datum(ty, &text, &eval.format, &arena)?;
        Ok(Argument::Value(Row::pack_slice(&[value])))
    })
}
