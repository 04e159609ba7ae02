//! Runs planned statements: `attempt` calls the module for the kind of statement.

pub(crate) mod cached;
pub(crate) mod commit;
pub(super) mod control;
pub mod copy;
mod cursor;
mod do_block;
mod explain;
pub(crate) mod portal;
pub mod replay;
mod retry;
mod round;
pub(super) mod statement;
mod write;

use copy::transfer::run_copy;
use ddl::admin;
use executor::advisory;
use executor::prepare::authorize::Occasion;
use executor::prepare::params::named_params;
use executor::prepare::{self, current_plan};
use executor::query::advance::advance;
use executor::query::{self, does_without_cluster};
use executor::transaction::block::{fail_transaction, reset_transaction};
use executor::transaction::durable_locks::{check_locks, settle_locks};
use executor::transaction::locks;
use executor::transaction::references::{set_constraints, settle_references};
use executor::transaction::refresh::refresh_if_read_committed;
use executor::transaction::snapshot::{known_point, local_read_point, statement_read_point};
use executor::transaction::unapplied::{apply_inserts, only_inserts};
use planner::Plan;
use planner::plans::{CopyToSource, DeclareSource, QueryPlan, WritePlan};
use planner::statement::definition::unique::with_index_name;
use replay::remember_step;
use repr::SqlError;
use repr::error::Result;
use session::adapter::fair::Contended;
use session::adapter::read_point::ReadPoint;
use session::limits::start_clock;
use session::monitoring::statements;
use session::rights::{check_still_allowed, rights_check, without_hidden_values};
use session::statement::access::needs_read_point;
use session::statement::compiled::Compiled;
use session::statement::output::{self, Output};
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::transaction::failure::Failure;
use session::transaction::{Block, Queued};
use session::{Session, limits, secrecy};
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
    let began = session.adapter.host.clock.now();
    let mut result = run_nested(session, Arc::clone(&prepared), params).await;
    let took = session.adapter.host.clock.now().since(began);
    session
        .adapter
        .metrics
        .statement_seconds
        .observe(took.as_secs_f64());
    statements::finish(session, &prepared.source, took, result.as_mut().ok());
    result
}

/// As [`run`], but not timed: the statements in DO are part of its time.
async fn run_nested(
    session: &mut Session,
    prepared: Arc<Prepared>,
    params: &Params,
) -> Result<Output> {
    session.txn.accepts(&prepared.source.statement)?;
    settle_locks(session).await?;
    if let Statement::Do(block) = &*prepared.source.statement {
        let done = do_block::run_do(session, block).await;
        return done.map_err(|error| secrecy::without_secrets(error, &prepared.source.text));
    }
    session.adapter.metrics.statements.inc();
    start_clock(session);
    session.context.eval.format = prepare::preparer(session).input_format();
    let guard = limits::statement_limits(session);
    let result = match &*prepared.source.statement {
        Statement::Copy(copy) if !copy.streams() => {
            Box::pin(run_copy(session, copy, Arc::clone(&prepared), params)).await
        }
        _ => {
            guard
                .run(pin!(run_with_retries(session, prepared, params)))
                .await
        }
    };
    let result = match result {
        Ok(output) if session.durable_locks.has_void() => {
            let given_back = Box::pin(advisory::release_unused_locks(session)).await;
            given_back.map(|()| output)
        }
        // As in PostgreSQL, a session keeps the locks that a failed statement has taken.
        result => result,
    };
    let result = result.map_err(|error| {
        let named = with_index_name(session.adapter.env.storage().view().catalog(), &error);
        without_hidden_values(session, named.unwrap_or(error))
    });
    if result.is_err() {
        fail_transaction(session);
    }
    locks::settle(session);
    result
}

/// One attempt at a statement. The caller retries it after a conflict.
pub(crate) async fn attempt(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: &Params,
    blind: bool,
) -> Result<Output, Failure> {
    session.txn.statements += 1;
    if session.txn.block == Block::Auto {
        // The default may have been changed since the last statement.
        session.txn.read_only = session.context.settings.read_only_by_default();
    }
    if !needs_read_point(&prepared.source.statement) {
        return boxed_control(session, prepared, params).await;
    }
    if !session.running.is_retry() {
        refresh_if_read_committed(session).await?;
    }
    let point = if blind {
        local_read_point(session)
    } else {
        statement_read_point(session).await?
    };
    check_locks(session, &point.state)?;
    let current = current_plan(session, prepared, &point)?;
    if !only_inserts(&current) {
        apply_inserts(session, &point)?;
    }
    if session.txn.block != Block::Auto {
        session.txn.begin_attempt();
    }
    session.txn.read_catalog_if(current.reads_catalog);
    session.txn.history.complete &= params.names.is_empty();
    let params = &*named_params(&session.context, &mut session.txn, params, &point)?;
    let params = &*params.relabeled(&current.param_types)?;
    if let Compiled::Dml(dml) = &current.compiled
        && dml.links
        && matches!(session.txn.queued, Queued::InRound { .. })
    {
        // A foreign key was created after the statement had joined.
        return Err(Failure::LeavesRound(Contended::CATALOG));
    }
    let planner = prepare::preparer(session);
    let authorized = planner.check_transaction(&current.compiled, params, &point, Occasion::Run)?;
    check_still_allowed(session, &current.needs, &point)?;
    if only_reads(authorized) {
        session.cancel.set_only_reads();
    }
    write::lock_relations(session, authorized, &point).await?;
    let notices = session.messages.notice_count();
    let mut output = match authorized {
        Compiled::Select(select) => match query::select(session, select, params, &point).await {
            Err(Failure::Sql(error)) if does_without_cluster(&session.context, &error) => {
                Box::pin(query::select_without_cluster(
                    session, &current, params, &point, error,
                ))
                .await?
            }
            // This node cannot catch up now, and the CLUSTER has compacted the read point.
            Err(Failure::SnapshotTooOld(error))
                if session.txn.behind && session.context.settings.relaxed_reads() =>
            {
                Box::pin(query::select_without_cluster(
                    session, &current, params, &point, error,
                ))
                .await?
            }
            output => output?,
        },
        Compiled::Dml(dml) => {
            let output = write::run_write(session, authorized, params, &point).await?;
            // No commit checks what it has read, or whether the role may still insert.
            let needs_commit =
                dml.conflict.is_some() || rights_check(&session.context, &session.txn).is_some();
            if blind && needs_commit && !session.txn.has_effects() {
                return Err(Failure::Unconfirmed);
            }
            output
        }
        Compiled::With(_) => {
            Box::pin(write::run_write(session, authorized, params, &point)).await?
        }
        Compiled::Plan(plan) => {
            let text = &current.source.text;
            Box::pin(run_plan(session, plan, text, params, &point)).await?
        }
    };
    settle_references(session, &point)?;
    let in_round = matches!(session.txn.queued, Queued::InRound { .. });

    if !matches!(current.compiled, Compiled::Plan(_)) && !in_round {
        // A statement that never awaits has not noticed a cancellation or timeout. It can still
        // be ended: nothing is committed yet.
        session.cancel.check()?;
    }
    if let Output::Rows(rows) = &mut output {
        let catalog = Arc::clone(session.txn.view(&point).0.catalog());
        rows.names = session.context.names_for(&rows.desc, &catalog);
        session.txn.read_catalog_if(rows.names.is_some());
    }
    if session.txn.block != Block::Auto {
        session.txn.keep_attempt();
        remember_step(session, &current, params, &point, &output, notices);
        if session.durable_locks.is_newer {
            // If it cannot see what the last holder has committed, its commit fails.
            let _ = Box::pin(advance(session)).await;
        }
    }
    if session.txn.block == Block::Auto && matches!(output, Output::Subscribe(_)) {
        // It may run for ever, and its state would keep the parts of all tables on disk.
        session.txn.read_point = None;
    }
    // COPY FROM and SUBSCRIBE continue after this. They end their transaction themselves.
    if session.txn.block == Block::Auto
        && !in_round
        && !matches!(output, Output::CopyIn(_) | Output::Subscribe(_))
    {
        commit::commit(session).await?;
    }
    Ok(output)
}

/// EXECUTE runs another statement, so the type of this future must not be part of that of an attempt.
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
        authorize_control(session, prepared)?;
        return control::run_control(session, prepared, params).await;
    }
    let point = statement_read_point(session).await?;
    let current = current_plan(session, prepared, &point)?;
    session.txn.read_catalog_if(current.reads_catalog);
    // The values depend on the catalog but are used in another statement, so that planning this
    // one again would not check them.
    session.txn.history.complete = false;
    let params = named_params(&session.context, &mut session.txn, params, &point)?;
    let planner = prepare::preparer(session);
    planner.check_transaction(&current.compiled, &[], &point, Occasion::Run)?;
    let output = control::run_control(session, &current, &params).await?;
    // In autocommit mode the next statement needs a new read point.
    if session.txn.block == Block::Auto
        && !matches!(output, Output::CopyIn(_) | Output::Subscribe(_))
    {
        reset_transaction(session, Block::Auto);
    }
    Ok(output)
}

/// Authorizes a statement that needs no read point. It may wait for long after this, so it must
/// not hold a state.
fn authorize_control(session: &Session, prepared: &Prepared) -> Result<()> {
    let point = known_point(&session.adapter, &session.txn);
    let planner = prepare::preparer(session);
    planner.check_transaction(&prepared.compiled, &[], &point, Occasion::Run)?;
    Ok(())
}

/// Runs a statement that is neither a query nor DML, but needs a read point.
async fn run_plan(
    session: &mut Session,
    plan: &Arc<Plan>,
    text: &Arc<str>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    match &**plan {
        Plan::Query(query) => match query {
            QueryPlan::Subscribe(subscribe) => Ok(Output::Subscribe(Box::new(
                executor::subscribe::subscribe(session, subscribe, params, point).await?,
            ))),
            QueryPlan::CopyTo(copy) => Ok(copy::copy_to(session, copy, params, point).await?),
            QueryPlan::Explain(explain) => {
                Ok(explain::explain(session, explain, params, point).await?)
            }
            QueryPlan::Declare(declare) => {
                Ok(cursor::declare(session, declare, text, params, point).await?)
            }
            QueryPlan::Select(_) => Err(SqlError::internal("a query was not compiled").into()),
        },
        Plan::Write(write) => match write {
            WritePlan::CopyFrom(copy) => Ok(Output::CopyIn(Box::new(copy::copy_from(
                session, copy, point,
            )?))),
            WritePlan::SetConstraints { keys, deferred } => {
                Ok(set_constraints(session, keys.as_deref(), *deferred, point)?)
            }
            WritePlan::Insert(_)
            | WritePlan::Update(_)
            | WritePlan::Delete(_)
            | WritePlan::With(_)
            | WritePlan::Merge(_) => Err(SqlError::internal("a query was not compiled").into()),
        },
        Plan::Ddl(ddl) => ddl::run_ddl(session, ddl, params, point).await,
        Plan::Admin(admin) => Ok(admin::run_admin(session, admin, point).await?),
        Plan::NoOp { tag, notices } => Ok(output::no_op(&mut session.messages, tag, notices)),
        Plan::Control(_) => Err(SqlError::internal("a control statement got a read point").into()),
    }
}

/// Whether a statement has no effect but its answer.
fn only_reads(compiled: &Compiled) -> bool {
    let select = match compiled {
        Compiled::Select(select) => return select.effects.is_empty(),
        Compiled::Dml(_) | Compiled::With(_) => return false,
        Compiled::Plan(plan) => match &**plan {
            Plan::Query(QueryPlan::CopyTo(copy)) if copy.place.is_none() => match &copy.source {
                CopyToSource::Select(select) => select,
                CopyToSource::Subscribe(_) | CopyToSource::Statement(_) => return false,
            },
            Plan::Query(QueryPlan::Declare(declare)) => match &declare.source {
                DeclareSource::Select(select) => select,
                DeclareSource::Subscribe(_) => return false,
            },
            _ => return false,
        },
    };
    select.effects.is_empty()
}
