//! Runs planned statements: with their limits, their retries and, in autocommit mode, their commit.

pub(crate) mod cached;
mod calling;
pub(crate) mod commit;
pub(super) mod control;
pub mod copy;
mod cursor;
mod execute;
mod explain;
mod nested;
pub(crate) mod portal;
pub mod replay;
mod retry;
pub(crate) mod rollback;
mod round;
pub(crate) mod speculation;
pub(super) mod statement;
mod unconfirmed;
mod write;

use copy::transfer::run_copy;
use execute::{Start, execute};
use executor::advisory;
use executor::prepare::authorize::AuthorizationPhase;
use executor::prepare::params::named_params;
use executor::prepare::{self, current_plan};
use executor::routine::needs_block;
use executor::transaction::block::{end_single_statement, fail_transaction};
use executor::transaction::durable_locks::settle_locks;
use executor::transaction::locks;
use executor::transaction::snapshot::{known_point, statement_read_point};
use executor::transaction::speculation::keep_attempt;
use planner::statement::definition::unique::with_index_name;
use repr::error::Result;
use session::Attempt;
use session::limits::start_clock;
use session::monitoring::statements;
use session::rights::without_hidden_values;
use session::statement::access::needs_read_point;
use session::statement::calls::RoutineCalls;
use session::statement::compiled::Compiled;
use session::statement::output::Output;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::statement::repeatability::is_query_or_write;
use session::transaction::failure::Failure;
use session::{Session, limits};
use speculation::{Next, Verdict};
use statement::run_with_retries;
use std::pin::pin;
use std::sync::Arc;
use syntax::ast::Statement;

/// Runs a client's statement and, in autocommit mode, commits it.
pub(crate) async fn run(
    session: &mut Session,
    prepared: Arc<Prepared>,
    params: &Params,
) -> Result<Output> {
    statements::begin(session, &prepared.source);
    let began = session.adapter().host().clock.now();
    let mut result = if locks_before_read_point(session, &prepared) {
        Box::pin(run_speculatively(session, &prepared, params)).await
    } else {
        run_untimed(session, Arc::clone(&prepared), params).await
    };
    let took = session.adapter().host().clock.now().since(began);
    session
        .adapter()
        .metrics()
        .statement_seconds
        .observe(took.as_secs_f64());
    statements::finish(session, &prepared.source, took, result.as_mut().ok());
    result
}

/// Whether a statement of a block would wait for the leader twice: for a read point, and then for its
/// locks.
fn locks_before_read_point(session: &Session, prepared: &Prepared) -> bool {
    let takes_locks = || match &prepared.compiled {
        Compiled::Dml(dml) => {
            dml.links
                || !write::is_plain_insert(&prepared.compiled)
                || session.settings().read_committed()
        }
        Compiled::With(_) => true,
        Compiled::Select(_) | Compiled::Plan(_) => false,
    };
    session.txn().status().is_block()
        && session.txn().needs_read_point()
        && takes_locks()
        && !session.adapter().env().group().is_leader()
}

async fn run_speculatively(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: &Params,
) -> Result<Output> {
    if !speculation::begin(session).await? {
        return run_untimed(session, Arc::clone(prepared), params).await;
    }
    loop {
        let done = run_untimed(session, Arc::clone(prepared), params).await;
        match speculation::conclude(session, done.as_ref().err(), Next::Continue).await {
            Verdict::Valid => return done,
            Verdict::Again => {}
            Verdict::Void(error) => return Err(error),
        }
    }
}

async fn run_untimed(
    session: &mut Session,
    prepared: Arc<Prepared>,
    params: &Params,
) -> Result<Output> {
    let statement = &*prepared.source.statement;
    session.txn().status().accepts(statement)?;
    if session.request().has_speculation() && !is_query_or_write(statement) {
        Box::pin(speculation::end(session)).await?;
    }
    settle_locks(&mut session.attempt()).await?;
    if let Some(advice) = prepared.advice {
        session.messages_mut().notice(repr::Notice::plain(advice));
    }
    start_clock(session);
    session.attempt().begin_timed_statement();
    session.attempt().calls_mut().set_runner(&nested::Runner);
    let result = if prepared.calls != RoutineCalls::None || matches!(statement, Statement::Do(_)) {
        Box::pin(calling::run(session, &prepared, params)).await
    } else {
        match run_limited(session, &prepared, params).await {
            Err(error) if needs_block(&error) && session.txn().status().is_single() => {
                end_single_statement(&mut session.attempt());
                Box::pin(calling::run(session, &prepared, params)).await
            }
            Ok(output)
                if session.txn().current().has_events()
                    || matches!(statement, Statement::SetConstraints { .. }) =>
            {
                Box::pin(calling::finish(&mut session.attempt(), &prepared, output)).await
            }
            result => result,
        }
    };
    match result {
        Err(_) => fail_transaction(&mut session.attempt()),
        // COPY keeps its locks while it receives rows.
        Ok(Output::CopyIn(_)) => {}
        Ok(_) => locks::settle(&mut session.attempt()),
    }
    session.attempt().end_timed_statement();
    result
}

/// Runs a statement within its limits, with the retries that need nothing to be undone.
async fn run_limited(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: &Params,
) -> Result<Output> {
    session.adapter().metrics().statements.inc();
    let format = prepare::preparer(&session.attempt()).input_format();
    session.context_mut().eval.format = format;
    let (guard, prepared) = (
        limits::statement_limits(&session.attempt()),
        Arc::clone(prepared),
    );
    let result = match &*Arc::clone(&prepared.source.statement) {
        Statement::Copy(copy) if !copy.streams() => {
            Box::pin(run_copy(session, copy, prepared, params)).await
        }
        _ => {
            guard
                .run(pin!(run_with_retries(session, prepared, params)))
                .await
        }
    };
    session.txn_mut().current_mut().set_speculative(false);
    end_statement(&mut session.attempt(), result).await
}

/// Gives back the advisory locks that only discarded attempts have needed, or completes the error.
async fn end_statement(attempt: &mut Attempt<'_>, result: Result<Output>) -> Result<Output> {
    let result = match result {
        Ok(output) if attempt.durable_locks().has_void() && !attempt.calls().is_pinned() => {
            Box::pin(advisory::release_unused_locks(attempt))
                .await
                .map(|()| output)
        }
        // As in PostgreSQL, a session keeps the locks that a failed statement has taken.
        result => result,
    };
    result.map_err(|error| {
        let named = with_index_name(attempt.adapter.env().storage().view().catalog(), &error);
        without_hidden_values(attempt, named.unwrap_or(error))
    })
}

/// One attempt at a statement. The caller retries it after a conflict.
pub(crate) async fn attempt(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: &Params,
    start: Start,
) -> Result<Output, Failure> {
    session
        .txn_mut()
        .status_mut()
        .count_statement(&prepared.source.statement);
    if session.txn().status().is_single() {
        // The default may have been changed since the last statement.
        let read_only = session.context().settings.read_only_by_default();
        session.txn_mut().status_mut().set_read_only(read_only);
    }
    if !needs_read_point(&prepared.source.statement) {
        return boxed_control(session, prepared, params).await;
    }
    let output = attempt_at_read_point(session.attempt(), prepared, params, start).await?;
    if session.txn().status().is_single() && !session.txn().current().is_in_round() {
        // COPY FROM and SUBSCRIBE continue after this. They end their transaction themselves.
        match output {
            Output::Subscribe(_) => session.txn_mut().snapshot_mut().release_read_point(),
            Output::CopyIn(_) => {}
            _ => commit::commit(&mut session.attempt()).await?,
        }
    }
    Ok(output)
}

async fn attempt_at_read_point(
    mut attempt: Attempt<'_>,
    prepared: &Arc<Prepared>,
    params: &Params,
    start: Start,
) -> Result<Output, Failure> {
    let done = execute(&mut attempt, prepared, params, start).await;
    // An attempt that has to wait for locks is discarded. Any other is kept, because the client sees
    // its result or error.
    if !matches!(done, Err(Failure::Locking(_))) {
        keep_attempt(&mut attempt);
    }
    done
}

/// Boxed because EXECUTE runs another statement: the future's type would be recursive.
fn boxed_control<'a>(
    session: &'a mut Session,
    prepared: &'a Arc<Prepared>,
    params: &'a Params,
) -> host::BoxFuture<'a, Result<Output, Failure>> {
    Box::pin(attempt_control(session, prepared, params))
}

async fn attempt_control(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: &Params,
) -> Result<Output, Failure> {
    if params.names.is_empty() && !prepared.reads_catalog {
        authorize_control(&session.attempt(), prepared)?;
        return control::run_control(session, prepared, params).await;
    }
    let (current, params) = current_control(&mut session.attempt(), prepared, params).await?;
    let output = control::run_control(session, &current, &params).await?;
    // In autocommit mode the next statement needs a new read point.
    if !matches!(output, Output::CopyIn(_) | Output::Subscribe(_)) {
        end_single_statement(&mut session.attempt());
    }
    Ok(output)
}

/// The plan and the parameters of a control statement whose values depend on the catalog.
async fn current_control(
    attempt: &mut Attempt<'_>,
    prepared: &Arc<Prepared>,
    params: &Params,
) -> Result<(Arc<Prepared>, Params)> {
    let point = statement_read_point(attempt).await?;
    let current = current_plan(attempt, prepared, &point)?;
    attempt.txn.read_catalog_if(current.reads_catalog);
    // The values depend on the catalog but are used in another statement, so that planning this
    // one again would not check them.
    attempt.txn.catalog_changes_mut().history_mut().give_up();
    let params = named_params(attempt.context, attempt.txn, params, &point)?.into_owned();
    prepare::preparer(attempt).check_transaction(
        &current.compiled,
        &[],
        &point,
        AuthorizationPhase::Run,
    )?;
    Ok((current, params))
}

/// Authorizes a statement that needs no read point. The statement may then wait for a long time, so
/// it must not hold a state.
fn authorize_control(attempt: &Attempt<'_>, prepared: &Prepared) -> Result<()> {
    let point = known_point(attempt.adapter, attempt.txn);
    let planner = prepare::preparer(attempt);
    planner.check_transaction(&prepared.compiled, &[], &point, AuthorizationPhase::Run)?;
    Ok(())
}
