//! Statements that arrive as text: the simple query protocol and HTTP.

pub mod call;
mod idempotency;
mod result_memory;
pub(crate) mod sequence;

use crate::run;
use crate::run::commit::finish_pipeline;
use crate::run::portal::run_portal;
use crate::run::rollback::abandon_pipeline;
use bytes::Bytes;
use executor::prepare::{self, parse_held, prepare_statement};
use executor::transaction::block::{begin_pipeline, fail_transaction};
use host::BoxFuture;
use repr::error::Result;
use repr::{SqlError, SqlState};
use result_memory::ResultMemory;
use sequence::{StatementSequence, Step};
use session::adapter::read_point::latest_state;
use session::adapter::{Adapter, SessionStart};
use session::login::Login;
use session::rights::without_hidden_values;
use session::statement::output::Output;
use session::statement::params::Params;
use session::statement::portal::no_portal;
use session::statement::prepared::{Prepared, Source};
use session::{Session, limits};
use std::pin::pin;
use std::sync::Arc;
use syntax::ast::Statement;
use syntax::parse::Parsed;

/// Runs a script for an HTTP request and returns the output of every statement.
pub fn run_request<'a>(
    adapter: &'a Arc<Adapter>,
    login: Login,
    start: SessionStart,
    text: &'a str,
) -> BoxFuture<'a, Result<Vec<Output>>> {
    Box::pin(async move {
        let mut session = Session::enter(Arc::clone(adapter), login, start)?;
        let outputs = run_script(&mut session, text).await;
        session.close().await;
        outputs
    })
}

/// Runs one statement with parameters in text format.
pub fn run_request_with<'a>(
    adapter: &'a Arc<Adapter>,
    login: Login,
    start: SessionStart,
    text: &'a str,
    params: Vec<Option<Bytes>>,
) -> BoxFuture<'a, Result<Vec<Output>>> {
    Box::pin(async move {
        let mut session = Session::enter(Arc::clone(adapter), login, start)?;
        let output = run_with(&mut session, text, &params).await;
        session.close().await;
        output.map(|output| vec![output])
    })
}

/// Plans and runs one statement of a simple query.
pub fn run_simple(session: &mut Session, parsed: Parsed) -> BoxFuture<'_, Result<Output>> {
    Box::pin(async move {
        session.txn().status().accepts(&parsed.statement)?;
        let guard = limits::statement_limits(&session.attempt());
        let source = Source::new(parsed.statement, parsed.clauses, &parsed.text, vec![]);
        let prepared = guard
            .run(pin!(prepare_statement(
                &mut session.attempt(),
                source,
                false
            )))
            .await;
        let prepared = prepared.and_then(|prepared| {
            if prepared.param_types.is_empty() {
                Ok(prepared)
            } else {
                let state = latest_state(session.adapter()).state;
                Err(prepare::preparer(&session.attempt())
                    .refused_parameters(state.catalog(), &prepared.source))
            }
        });
        match prepared {
            Ok(prepared) => {
                session.controls_mut().keep(&parsed.text, &prepared);
                run::run(session, prepared, &Params::default()).await
            }
            Err(error) => {
                fail_transaction(&mut session.attempt());
                Err(error)
            }
        }
    })
}

/// Runs statements one after another up to the first error, as the simple protocol does. If one
/// of them streams its result, all are refused before anything runs.
pub fn run_script<'a>(
    session: &'a mut Session,
    text: &'a str,
) -> BoxFuture<'a, Result<Vec<Output>>> {
    Box::pin(async move {
        let outputs = run_statements(session, text).await;
        end_request(session, outputs)
    })
}

/// After an error, ends the implicit transaction of a request. A block stays open, as failed.
pub fn end_request<T>(session: &mut Session, done: Result<T>) -> Result<T> {
    session.request_mut().end();
    let done = done.map_err(|error| without_hidden_values(&session.attempt(), error));
    if done.is_err() {
        fail_transaction(&mut session.attempt());
        abandon_pipeline(session);
    }
    done
}

async fn run_statements(session: &mut Session, text: &str) -> Result<Vec<Output>> {
    session.request_mut().begin();
    session.set_active(text);
    let (statements, _memory) = parse_held(&session.attempt(), text)?;
    if statements.iter().any(|p| streams_result(&p.statement)) {
        return Err(no_stream());
    }
    let several = statements.len() > 1;
    let mut statements = StatementSequence::new(statements);
    let (mut outputs, mut memory) = (vec![], ResultMemory::default());
    while let Some(statement) = statements
        .next(session, (outputs.len(), memory.bytes()))
        .await?
    {
        if several && outputs.is_empty() {
            begin_pipeline(&mut session.attempt());
        }
        let done = run_simple(session, statement).await.and_then(|mut output| {
            memory.gather(session, &mut output)?;
            outputs.push(output);
            Ok(())
        });
        match statements.end_statement(session, done, false).await {
            Step::Continue => {}
            Step::Discard((count, bytes)) => {
                outputs.truncate(count);
                memory.return_to(bytes);
            }
            Step::Fail(error, _) => return Err(error),
        }
    }
    finish_pipeline(session).await?;
    memory.attach(&mut outputs);
    Ok(outputs)
}

/// Runs one statement with parameters in text format. A statement that streams its result is
/// refused.
pub fn run_with<'a>(
    session: &'a mut Session,
    text: &'a str,
    params: &'a [Option<Bytes>],
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        let output = run_bound(session, text, params).await;
        end_request(session, output)
    })
}

/// As [`run_with`], for a query that one role repeats in many sessions. `plan` keeps its plan between
/// them. The rows of a scan are computed only as far as they are read.
pub fn run_repeated<'a>(
    session: &'a mut Session,
    text: &'a str,
    params: &'a [Option<Bytes>],
    plan: &'a mut Option<Arc<Prepared>>,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        session.set_active(text);
        let version = latest_state(session.adapter()).state.catalog().version;
        match plan.take().filter(|plan| plan.catalog_version == version) {
            Some(prepared) => session.statements_mut().set(String::new(), prepared),
            None => {
                prepare::named::prepare(&mut session.attempt(), String::new(), text, &[]).await?
            }
        }
        let statement = &*plan.insert(session.statements().get("")?).source.statement;
        if !matches!(statement, Statement::Query(_) | Statement::Show(_)) {
            return Err(SqlError::new(
                SqlState::READ_ONLY_SQL_TRANSACTION,
                "only a query can be repeated",
            ));
        }
        let output = match run_unnamed(session, params).await {
            Ok(output) => finish_pipeline(session).await.map(|()| output),
            Err(error) => Err(error),
        };
        end_request(session, output)
    })
}

async fn run_bound(session: &mut Session, text: &str, params: &[Option<Bytes>]) -> Result<Output> {
    session.request_mut().begin();
    let output = run_in_request(session, text, params).await?;
    finish_pipeline(session).await?;
    Ok(output)
}

/// Runs a statement and gathers its rows. An implicit transaction stays open.
async fn run_in_request(
    session: &mut Session,
    text: &str,
    params: &[Option<Bytes>],
) -> Result<Output> {
    session.set_active(text);
    prepare::named::prepare(&mut session.attempt(), String::new(), text, &[]).await?;
    if streams_result(&session.statements().get("")?.source.statement) {
        return Err(no_stream());
    }
    let mut output = run_unnamed(session, params).await?;
    let mut memory = ResultMemory::default();
    memory.gather(session, &mut output)?;
    memory.attach(std::slice::from_mut(&mut output));
    Ok(output)
}

async fn run_unnamed(session: &mut Session, params: &[Option<Bytes>]) -> Result<Output> {
    crate::run::portal::bind(session, String::new(), "", &[], params, vec![])?;
    let portal = session
        .portals_mut()
        .remove("")
        .ok_or_else(|| no_portal(""))?;
    run_portal(session, &portal).await
}

/// Whether the result needs more than one response.
pub fn streams_result(statement: &Statement) -> bool {
    match statement {
        Statement::Prepare(prepare) => streams_result(&prepare.statement),
        statement => statement.streams(),
    }
}

/// The error for statements that stream their result, where a request has a single response.
pub fn no_stream() -> SqlError {
    SqlError::unsupported(
        "COPY, BACKUP and SUBSCRIBE over HTTP",
        "Use the Postgres protocol, or GET /subscribe.",
    )
}
