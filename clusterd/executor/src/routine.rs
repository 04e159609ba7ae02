//! Runs routines that need the session: it answers the requests of [`plan::routine::Interpreter`].
//!
//! A routine always runs in a transaction block. `frontend::run::calling` begins one for a single
//! statement, and runs that statement again after a conflict. The statements of a body go back to that
//! crate through [`session::routines::StatementRunner`].

mod cursor;
mod expression;
mod frame;
mod statement;

use crate::prepare::preparer;
use crate::transaction::snapshot::known_point;
use crate::transaction::unapplied::apply_inserts;
use catalog::Catalog;
use catalog::functions::{Language, UserFunction, Volatility};
use frame::{Frame, FrameKind};
use host::BoxFuture;
use planner::routine::{Routine, Signature, TransitionTable, compile, compile_do};
use repr::error::{Cause, Result};
use repr::{Datum, RelationDesc, Row, SqlError, SqlState};
use session::Attempt;
use session::routines::plans::RoutinePlans;
use session::settings::routine::CallerSettings;
use session::settings::setting_text;
use session::statement::output::{Output, RowSet};
use session::transaction::failure::Failure;
use std::sync::Arc;
use syntax::ast::plpgsql::Body;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// The call is made once for its row.
    ByRow,
    /// The plan may not need the result, or use it for many rows.
    Repeatable,
}

/// A routine, and the types with which it is called.
#[derive(Clone, Copy)]
pub(crate) struct Callee<'a> {
    /// The encoded [`Signature`], or the id of a trigger. The session keeps the routine's plans under it.
    pub key: &'a [u8],
    pub signature: &'a Signature,
    pub tables: &'a Arc<[TransitionTable]>,
}

/// # Errors
/// A single statement has to run again, in a block: see [`needs_block`].
pub fn check_is_in_block(attempt: &Attempt<'_>) -> Result<(), Failure> {
    if attempt.txn.status().is_single() {
        let error =
            SqlError::unsupported("a routine that runs statements here", "Use BEGIN first.");
        return Err(Failure::Rejected(error.with_cause(Cause::Unanswered)));
    }
    Ok(())
}

/// Whether a single statement has failed only because it has to run in a block.
pub fn needs_block(error: &SqlError) -> bool {
    error.cause == Some(Cause::Unanswered)
}

/// Runs a routine for the plan of the attempt. A call is a row with the signature and the arguments.
pub(crate) fn call_from_plan<'a>(
    attempt: &'a mut Attempt<'_>,
    row: &'a Row,
    kind: CallKind,
) -> BoxFuture<'a, Result<Row, Failure>> {
    Box::pin(async move {
        if kind == CallKind::ByRow && attempt.txn.current().only_calls() {
            return call(attempt, row).await;
        }
        let pin = Pin::new(attempt, kind)?;
        let result = call(attempt, row).await;
        pin.end(attempt, result)
    })
}

/// Keeps the transaction at its read point during a call: see [`session::routines`].
#[must_use]
pub(crate) struct Pin {
    reads: session::transaction::reads::ReadScope,
    is_repeatable: bool,
}

impl Pin {
    pub fn new(attempt: &mut Attempt<'_>, kind: CallKind) -> Result<Pin, Failure> {
        check_is_in_block(attempt)?;
        apply_inserts(attempt, &known_point(attempt.adapter, attempt.txn))?;
        attempt.protect_calls();
        let is_repeatable = kind == CallKind::Repeatable;
        attempt.calls_mut().pin(is_repeatable);
        let reads = attempt.txn.reads_mut().open_scope();
        Ok(Pin {
            reads,
            is_repeatable,
        })
    }

    pub fn end<T>(
        self,
        attempt: &mut Attempt<'_>,
        result: Result<T, Failure>,
    ) -> Result<T, Failure> {
        attempt.calls_mut().unpin(self.is_repeatable);
        attempt.keep_reads_of_call(self.reads);
        match result {
            Err(failure @ Failure::Locking(_)) if !attempt.can_discard_calls() => {
                Err(failure.into_error().into())
            }
            result => result,
        }
    }
}

fn call<'a>(attempt: &'a mut Attempt<'_>, row: &'a Row) -> BoxFuture<'a, Result<Row, Failure>> {
    Box::pin(async move {
        let (signature, key) = (
            Signature::decode(row.column(0))?,
            row.column(0).unwrap_bytes(),
        );
        let callee = Callee {
            key,
            signature: &signature,
            tables: &Arc::default(),
        };
        let arguments = |_: &Routine| {
            row.iter()
                .skip(1)
                .map(|value| Row::pack_slice(&[value]))
                .collect()
        };
        invoke(attempt, callee, arguments).await
    })
}

/// Runs the procedure of CALL, whose query has returned `row`. `outputs` are the statement's columns.
pub async fn call_procedure(
    attempt: &mut Attempt<'_>,
    row: &Row,
    outputs: Option<&Arc<RelationDesc>>,
) -> Result<Output, Failure> {
    let result = call(attempt, row).await?;
    let Some(desc) = outputs else {
        return Ok(Output::Complete("CALL".to_owned()));
    };
    let Datum::Record(fields) = result.column(0) else {
        return Err(SqlError::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "procedure returned null record",
        )
        .into());
    };
    let rows = RowSet::new(Arc::clone(desc), vec![Row::pack(fields.iter())], "CALL");
    Ok(Output::Rows(rows.without_count()))
}

pub async fn run_do(attempt: &mut Attempt<'_>, body: &Body) -> Result<Output, Failure> {
    let routine = preparer(attempt).limited(|| compile_do(body))??;
    let kind = FrameKind {
        is_volatile: true,
        is_atomic: false,
        is_sql: false,
    };
    let plans = RoutinePlans::new(Arc::new(routine));
    Frame::new(plans, kind, vec![], Arc::default())
        .run(attempt)
        .await?;
    Ok(Output::Complete("DO".to_owned()))
}

/// Runs a function or a procedure with the arguments that `arguments` returns for its compiled body.
pub(crate) async fn invoke(
    attempt: &mut Attempt<'_>,
    callee: Callee<'_>,
    arguments: impl FnOnce(&Routine) -> Vec<Row>,
) -> Result<Row, Failure> {
    let point = known_point(attempt.adapter, attempt.txn);
    let catalog = Arc::clone(attempt.txn.snapshot().view(&point).0.catalog());
    drop(point);
    let id = callee.signature.function;
    let function = catalog.functions.get(id).ok_or_else(|| {
        SqlError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function with OID {} does not exist", id.0),
        )
    })?;
    let plans = match attempt.calls_mut().cache().take(&catalog, callee.key) {
        Some(plans) => plans,
        None => {
            let routine =
                preparer(attempt).limited(|| compile(&catalog, function, callee.signature))??;
            RoutinePlans::new(Arc::new(routine))
        }
    };
    let arguments = arguments(plans.routine());
    let caller = enter(attempt, &catalog, function)?;
    let kind = FrameKind {
        is_volatile: function.options.volatility == Volatility::Volatile,
        is_atomic: !function.is_procedure()
            || caller.is_some()
            || function.language == Language::Sql,
        is_sql: function.language == Language::Sql,
    };
    let mut frame = Frame::new(plans, kind, arguments, Arc::clone(callee.tables));
    let result = frame.run(attempt).await;
    if let Some(caller) = caller {
        attempt.context.settings.leave_routine(caller);
        attempt.context.derive();
    }
    attempt
        .calls_mut()
        .cache()
        .put_back(&catalog, callee.key, frame.into_plans());
    result
}

/// Takes on the role and the settings that the function declares, if it has any.
fn enter(
    attempt: &mut Attempt<'_>,
    catalog: &Catalog,
    function: &UserFunction,
) -> Result<Option<CallerSettings>> {
    let options = &function.options;
    if !options.is_definer && options.search_path.is_none() && options.settings.is_empty() {
        return Ok(None);
    }
    let owner = catalog
        .role(function.owner)
        .ok_or_else(|| SqlError::internal("a function has no owner"))?;
    let path = (options.search_path.as_ref()).map(|path| setting_text("search_path", path));
    let clauses = (options.settings.iter()).map(|(name, value)| (name.as_str(), value.as_str()));
    let clauses = clauses.chain(path.as_deref().map(|path| ("search_path", path)));
    let definer = options.is_definer.then_some(owner.name.as_str());
    let role = catalog.role_by_name(definer.unwrap_or(attempt.context.role()));
    let is_superuser = role.is_some_and(|role| role.superuser);
    let caller = attempt
        .context
        .settings
        .enter_routine(definer, is_superuser, clauses)?;
    attempt.context.derive();
    Ok(Some(caller))
}
