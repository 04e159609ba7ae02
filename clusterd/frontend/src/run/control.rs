//! Statements about the session itself: transactions, settings, prepared statements, cursors.

use crate::run;
use crate::run::commit::commit_block;
use crate::run::execute::Start;
use crate::run::nested::not_in_routine;
use crate::run::replay::remember_failure;
use crate::run::rollback::{prepare_transaction, roll_back_to, rollback_block};
use crate::run::statement::run_with_retries;
use executor::advisory::unlock_all;
use executor::notify;
use executor::prepare::named::execute_arguments;
use executor::prepare::prepare_statement;
use executor::transaction::block::{self, set_mode, set_transaction};
use executor::transaction::savepoint::{release_savepoint, set_savepoint};
use executor::transaction::settings::{check_may_change, follow_identity, set_and_report};
use executor::transaction::snapshot::new_point;
use plan::ScalarExpr;
use planner::Plan;
use planner::plans::ControlPlan;
use repr::error::Result;
use repr::{Datum, Notice, Row, SqlError, SqlState};
use session::Attempt;
use session::Session;
use session::adapter::read_point::latest_state;
use session::context::Context;
use session::rights::is_identity;
use session::settings::{self, setting_text};
use session::statement::output::{Output, RowSet, no_op};
use session::statement::params::Params;
use session::statement::portal::close_portals;
use session::statement::prepared::{Prepared, Source, StatementOrigin, Statements};
use session::transaction::failure::Failure;
use session::transaction::notifications::Listening;
use std::sync::Arc;
use syntax::ast::clauses::Clauses;
use syntax::ast::{Discard, SetValue, Statement};

/// Runs a control statement of the client.
pub(crate) async fn run_control(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: &Params,
) -> Result<Output, Failure> {
    let Some(Plan::Control(plan)) = prepared.compiled.plan() else {
        return run_in_transaction(&mut session.attempt(), prepared).await;
    };
    let done = match plan {
        ControlPlan::Begin { modes, tag } => {
            let begun = block::begin(&mut session.attempt(), modes);
            begun.map(|()| Output::Complete((*tag).to_owned()))
        }
        ControlPlan::Commit { chain } => commit_block(session, *chain).await,
        ControlPlan::Rollback { chain } => rollback_block(session, *chain),
        ControlPlan::Savepoint { name } => set_savepoint(&mut session.attempt(), name),
        ControlPlan::ReleaseSavepoint { name } => release_savepoint(&mut session.attempt(), name),
        ControlPlan::RollbackTo { name } => roll_back_to(session, name),
        ControlPlan::PrepareTransaction => prepare_transaction(session),
        ControlPlan::Execute { name, args } => {
            return execute_named(session, name, args, params).await;
        }
        ControlPlan::Discard(Discard::All) => return Box::pin(discard_all(session)).await,
        _ => return Box::pin(run_in_transaction(&mut session.attempt(), prepared)).await,
    };
    Ok(done?)
}

/// Runs a control statement that leaves the transaction and the portals as they are.
pub(super) async fn run_in_transaction(
    attempt: &mut Attempt<'_>,
    prepared: &Prepared,
) -> Result<Output, Failure> {
    let plan = match prepared.compiled.plan() {
        Some(Plan::Control(plan)) => plan,
        Some(Plan::NoOp { tag, .. }) if tag.is_empty() => return Ok(Output::Empty),
        Some(Plan::NoOp { tag, notices }) => return Ok(no_op(attempt.messages, tag, notices)),
        Some(Plan::Query(_) | Plan::Write(_) | Plan::Ddl(_) | Plan::Admin(_)) | None => {
            return Err(SqlError::internal("a statement was taken for a control statement").into());
        }
    };
    if let ControlPlan::SetVariable { name, .. } = plan
        && is_identity(name)
    {
        // The role may have been made, or changed, on another node.
        new_point(attempt.adapter, attempt.context, attempt.messages).await?;
    }
    let done = match plan {
        ControlPlan::SetTransaction { modes, scope } => set_transaction(attempt, modes, *scope),
        ControlPlan::SetVariable { name, value, local } => {
            set_variable(attempt, name, value, *local)
        }
        ControlPlan::ResetVariable { name } => reset_variable(attempt, name.as_deref()),
        ControlPlan::ShowVariable { name } => show_variable(attempt.context, name, prepared),
        ControlPlan::ShowAll => Ok(show_all(attempt.context, prepared)),
        ControlPlan::Prepare(prepare) => {
            attempt.statements().check_new(&prepare.name)?;
            let declared = prepare.declared.clone();
            let source = Source::new(
                Arc::clone(&prepare.statement),
                prepare.clauses.clone(),
                &prepare.text,
                declared,
            );
            let statement = prepare_statement(attempt, source, true).await?;
            let made = StatementOrigin {
                at: attempt.adapter.now(),
                by: Some(Arc::clone(&prepared.source.text)),
            };
            let (name, kept) = (prepare.name.clone(), Arc::clone(attempt.kept()));
            attempt.calls_mut().note_lasting_effect();
            attempt.statements_mut().add(name, statement, made, &kept)?;
            Ok(Output::Complete("PREPARE".to_owned()))
        }
        ControlPlan::Deallocate { name } => {
            attempt.calls_mut().note_lasting_effect();
            deallocate_named(attempt.statements_mut(), name.as_deref())
        }
        ControlPlan::Discard(Discard::Plans) => Ok(Output::Complete("DISCARD PLANS".to_owned())),
        ControlPlan::Discard(Discard::Sequences) => {
            attempt.calls_mut().note_lasting_effect();
            attempt.numbers_mut().clear();
            Ok(Output::Complete("DISCARD SEQUENCES".to_owned()))
        }
        ControlPlan::Fetch(fetch) => {
            attempt.calls_mut().note_moved(Some(&fetch.name), false);
            crate::run::cursor::fetch(attempt, fetch).await
        }
        ControlPlan::Close { name } => {
            attempt.calls_mut().note_moved(name.as_deref(), true);
            attempt.cursors_mut().close(name.as_deref())
        }
        ControlPlan::Listen { channel } => {
            Box::pin(notify::listen(attempt, Listening::To(channel.clone()))).await
        }
        ControlPlan::Unlisten { channel } => {
            Box::pin(notify::listen(attempt, Listening::NoMore(channel.clone()))).await
        }
        ControlPlan::Notify { channel, payload } => {
            return Box::pin(run_notify(attempt, channel, payload)).await;
        }
        ControlPlan::Begin { .. }
        | ControlPlan::Commit { .. }
        | ControlPlan::Rollback { .. }
        | ControlPlan::Savepoint { .. }
        | ControlPlan::ReleaseSavepoint { .. }
        | ControlPlan::RollbackTo { .. }
        | ControlPlan::PrepareTransaction
        | ControlPlan::Execute { .. }
        | ControlPlan::Discard(Discard::All | Discard::Temp) => Err(not_in_routine()),
    };
    Ok(done?)
}

fn set_variable(
    attempt: &mut Attempt<'_>,
    name: &str,
    value: &SetValue,
    local: bool,
) -> Result<Output> {
    if local && attempt.txn.status().is_single() {
        attempt.messages.notice(Notice::warning(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            "SET LOCAL can only be used in transaction blocks",
        ));
        return Ok(Output::Complete("SET".to_owned()));
    }
    check_may_change(attempt.context, name)?;
    match value {
        SetValue::Default if local && attempt.context.settings.default_of_mode(name).is_none() => {
            let before = attempt.context.settings.reported();
            attempt.context.settings.reset_local(name)?;
            if is_identity(name) {
                follow_identity(attempt.adapter, attempt.context, name, true)?;
            }
            attempt.report_changes(&before);
            return Ok(Output::Complete("SET".to_owned()));
        }
        SetValue::Default => {
            return reset_variable(attempt, Some(name)).map(|_| Output::Complete("SET".to_owned()));
        }
        SetValue::Values(values) => {
            let text = setting_text(name, values);
            set_and_report(attempt, name, &text, local)?;
        }
    }
    if name.eq_ignore_ascii_case("cluster") {
        warn_unknown_cluster(attempt);
    }
    Ok(Output::Complete("SET".to_owned()))
}

fn warn_unknown_cluster(attempt: &mut Attempt<'_>) {
    let name = attempt.context.settings.known("cluster").to_owned();
    if attempt
        .adapter
        .env()
        .storage()
        .view()
        .catalog()
        .cluster_by_name(&name)
        .is_none()
    {
        attempt
            .messages
            .notice(Notice::plain(format!("cluster \"{name}\" does not exist")));
    }
}

fn reset_variable(attempt: &mut Attempt<'_>, name: Option<&str>) -> Result<Output> {
    let before = attempt.context.settings.reported();
    match name {
        // Checked like SET, because modes cannot be changed after the first query of a
        // transaction.
        Some(name) if let Some(default) = attempt.context.settings.default_of_mode(name) => {
            set_mode(attempt.context, attempt.txn, name, &default)?;
        }
        Some(name) => {
            check_may_change(attempt.context, name)?;
            attempt.context.settings.reset(name)?;
            if is_identity(name) {
                follow_identity(attempt.adapter, attempt.context, name, false)?;
            }
        }
        None => {
            // As in PostgreSQL, the role stays.
            let roles = ["session_authorization", "role"];
            let roles = roles.map(|name| (name, attempt.context.settings.known(name).to_owned()));
            attempt.context.settings.reset_all();
            for (name, value) in roles {
                attempt.context.settings.set(name, &value, false)?;
            }
            follow_identity(attempt.adapter, attempt.context, "role", false)?;
        }
    }
    attempt.report_changes(&before);
    Ok(Output::Complete("RESET".to_owned()))
}

fn show_variable(context: &Context, name: &str, prepared: &Prepared) -> Result<Output> {
    // As in Materialize. It is no setting here: a session cannot change its database.
    let database = (name == "database").then_some(context.database.as_str());
    let Some(value) = database.or_else(|| context.settings.get(name)) else {
        return Err(settings::unknown(name));
    };
    let desc = prepared
        .desc
        .clone()
        .ok_or_else(|| SqlError::internal("SHOW without columns"))?;
    Ok(Output::Rows(
        RowSet::new(desc, vec![Row::pack_slice(&[Datum::String(value)])], "SHOW").without_count(),
    ))
}

fn show_all(context: &Context, prepared: &Prepared) -> Output {
    let rows = context
        .settings
        .all()
        .iter()
        .map(|(name, value, help)| {
            Row::pack_slice(&[
                Datum::String(name),
                Datum::String(value),
                Datum::String(help),
            ])
        })
        .collect();
    let desc = prepared.desc.clone().unwrap_or_default();
    Output::Rows(RowSet::new(desc, rows, "SHOW").without_count())
}

// Prepared statements by name.

async fn execute_named(
    session: &mut Session,
    name: &str,
    args: &[ScalarExpr],
    params: &Params,
) -> Result<Output, Failure> {
    let (prepared, values) = execute_arguments(&mut session.attempt(), name, args, params).await?;
    // Not through `run`, because the EXECUTE statement already runs under a guard.
    if session.txn().reads().has_catalog() {
        // The values are valid only at this read point. If the attempt fails, the EXECUTE
        // statement is retried, which evaluates them again.
        let done = Box::pin(run::attempt(session, &prepared, &values, Start::ReadPoint)).await;
        return done
            .inspect_err(|failure| remember_failure(&mut session.attempt(), &prepared, failure));
    }
    Ok(Box::pin(run_with_retries(session, prepared, &values)).await?)
}

fn deallocate_named(statements: &mut Statements, name: Option<&str>) -> Result<Output> {
    match name {
        Some(name) if !statements.remove(name) => Err(SqlError::new(
            SqlState::INVALID_SQL_STATEMENT_NAME,
            format!("prepared statement \"{name}\" does not exist"),
        )),
        Some(_) => Ok(Output::Complete("DEALLOCATE".to_owned())),
        None => {
            statements.clear();
            Ok(Output::Complete("DEALLOCATE ALL".to_owned()))
        }
    }
}

async fn discard_all(session: &mut Session) -> Result<Output, Failure> {
    session.statements_mut().clear();
    close_portals(session.portals_mut());
    session.cursors_mut().clear();
    session.attempt().numbers_mut().clear();
    notify::listen(&mut session.attempt(), Listening::NoMore(None)).await?;
    unlock_all(&mut session.attempt()).await?;
    reset_variable(&mut session.attempt(), Some("session_authorization"))?;
    reset_variable(&mut session.attempt(), None)?;
    discard_temporary(session).await?;
    Ok(Output::Complete("DISCARD ALL".to_owned()))
}

/// Runs DISCARD TEMP, if the session may have temporary objects.
async fn discard_temporary(session: &mut Session) -> Result<()> {
    let latest = latest_state(session.adapter()).state;
    let id = session.context().session();
    if latest.catalog().temporary_schema(id).is_none() {
        return Ok(());
    }
    drop(latest);
    let statement = Statement::Discard(Discard::Temp).into_shared();
    let source = Source::new(statement, Clauses::default(), "DISCARD TEMP", vec![]);
    let prepared = prepare_statement(&mut session.attempt(), source, false).await?;
    Box::pin(run_with_retries(session, prepared, &Params::default())).await?;
    Ok(())
}

/// NOTIFY as a statement. Outside of a block it commits at once.
async fn run_notify(
    attempt: &mut Attempt<'_>,
    channel: &str,
    payload: &str,
) -> Result<Output, Failure> {
    notify::notify(attempt, channel.to_owned(), payload.to_owned())?;
    if attempt.txn.status().is_single() {
        crate::run::commit::commit(attempt).await?;
    }
    Ok(Output::Complete("NOTIFY".to_owned()))
}
