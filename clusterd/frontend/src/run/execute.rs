//! One attempt at a statement that needs a read point: it is planned and authorized, and handed to
//! the module for its kind.

use super::replay::remember_step;
use super::unconfirmed::{self, Unconfirmed};
use super::{copy, cursor, explain, write};
use ddl::admin;
use executor::prepare::authorize::AuthorizationPhase;
use executor::prepare::params::named_params;
use executor::prepare::settings::bind_settings;
use executor::prepare::{self, current_plan};
use executor::query::advance::advance_if_harmless;
use executor::query::{self, does_without_cluster};
use executor::recency::wait_for_sources;
use executor::referential::settle_references;
use executor::transaction::durable_locks::check_locks;
use executor::transaction::references::set_constraints;
use executor::transaction::refresh::refresh_if_read_committed;
use executor::transaction::snapshot::{request_read_point, statement_read_point};
use executor::transaction::speculation;
use executor::transaction::unapplied::{apply_inserts, only_inserts};
use executor::trigger::after::check_has_no_events;
use fault_injection::Bug;
use planner::Plan;
use planner::plans::{CopyToSource, DdlPlan, DeclareSource, QueryPlan, WritePlan};
use repr::error::Result;
use repr::{SqlError, SqlState};
use session::Attempt;
use session::adapter::fair::ContentionKey;
use session::adapter::read_point::ReadPoint;
use session::rights::check_still_allowed;
use session::statement::access::AccessMode;
use session::statement::calls::RoutineCalls;
use session::statement::compiled::Compiled;
use session::statement::output::{self, Output};
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::statement::repeatability::Repeatability;
use session::transaction::failure::{Failure, LockRetry};
use session::transaction::reads::Read;
use std::borrow::Cow;
use std::sync::Arc;

/// The state on which a single statement runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    ReadPoint,
    /// See [`unconfirmed`].
    Unconfirmed,
}

pub(super) async fn execute(
    attempt: &mut Attempt<'_>,
    prepared: &Arc<Prepared>,
    params: &Params,
    start: Start,
) -> Result<Output, Failure> {
    let is_speculating = attempt.request().has_speculation();
    if is_speculating {
        let skips_read_point = start == Start::Unconfirmed && params.names.is_empty();
        Box::pin(speculation::admit(attempt, prepared, skips_read_point)).await?;
        if !params.names.is_empty() {
            Box::pin(speculation::validate(attempt)).await?;
        }
    }
    if !attempt.running().is_retry() {
        refresh_if_read_committed(attempt).await?;
    }
    let skips = start == Start::Unconfirmed && attempt.txn.snapshot().read_point().is_none();
    let unconfirmed = skips.then(|| Unconfirmed::begin(attempt, prepared));
    let unconfirmed = unconfirmed.transpose()?;
    let mut point = request_read_point(attempt).await?;
    if attempt.context.settings.real_time_recency() && !skips {
        point = Box::pin(recent_point(attempt, prepared, point)).await?;
    }
    check_locks(attempt, &point.state)?;
    let mut current = current_plan(attempt, prepared, &point)?;
    // For another catalog, the statement may call other functions or read other relations.
    if is_speculating
        && !Arc::ptr_eq(&current, prepared)
        && Repeatability::of(&current) > Repeatability::of(prepared)
    {
        Box::pin(speculation::admit(attempt, &current, false)).await?;
        point = request_read_point(attempt).await?;
        current = current_plan(attempt, prepared, &point)?;
    }
    let is_in_unconfirmed_round = attempt.txn.current().is_in_round() && !point.is_confirmed();
    let needs_check = is_in_unconfirmed_round || skips && !Arc::ptr_eq(&current, prepared);
    if needs_check && !unconfirmed::is_checked(attempt, &current) {
        return Err(Failure::Unconfirmed);
    }
    if is_in_unconfirmed_round {
        attempt.txn.current_mut().set_speculative(true);
    }
    if !only_inserts(&current) {
        apply_inserts(attempt, &point)?;
    }
    if attempt.txn.status().is_block() {
        attempt.begin();
        (attempt.txn.current_mut()).set_only_calls(current.calls == RoutineCalls::Alone);
        if current.calls != RoutineCalls::None {
            *attempt.txn.current_mut().used_mut() = current.needs.relations().collect();
        }
    }
    if current.reads_catalog {
        attempt.txn.read(Read::Catalog);
        attempt.context.catalog_reads().clear();
    }
    if !params.names.is_empty() {
        attempt.txn.catalog_changes_mut().history_mut().give_up();
    }
    let params = &*named_params(attempt.context, attempt.txn, params, &point)?;
    let is_retyped =
        !Arc::ptr_eq(&current, prepared) && current.param_types != prepared.param_types;
    let params = &*if is_retyped {
        Cow::Owned(params.retyped(&current.param_types, &attempt.context.eval.format)?)
    } else {
        params.relabeled(&current.param_types)?
    };
    let (current, mut params) = bind_settings(attempt, current, params, &point)?;
    if current.policies.hides_errors() {
        // Errors of a later fetch would not pass through this function.
        params.to_mut().fetch_rows = None;
    }
    let params = &*params;
    if let Compiled::Dml(dml) = &current.compiled
        && dml.links
        && attempt.txn.current().is_in_round()
    {
        // A foreign key was created after the statement had joined.
        return Err(Failure::LeavesRound(ContentionKey::CATALOG));
    }
    let planner = prepare::preparer(attempt);
    let authorized =
        planner.check_transaction(&current.compiled, params, &point, AuthorizationPhase::Run)?;
    check_still_allowed(attempt, &current.needs, &point)?;
    if only_reads(authorized) && current.calls == RoutineCalls::None && attempt.calls().depth() == 0
    {
        attempt.cancel.set_only_reads();
    }
    write::lock_relations(attempt, authorized, &point).await?;
    executor::incomplete::warn_if_incomplete(attempt, &current, &point);
    let notices = attempt.messages.notice_count();
    let run = async {
        Ok(match authorized {
            Compiled::Select(select) => {
                match query::select(attempt, &current, select, params, &point).await {
                    Err(Failure::Sql(error)) if does_without_cluster(attempt.context, &error) => {
                        Box::pin(query::select_without_cluster(
                            attempt, &current, params, &point, error,
                        ))
                        .await?
                    }
                    // This node cannot catch up now, and the CLUSTER has compacted the read point.
                    Err(Failure::SnapshotTooOld(error))
                        if attempt.txn.current().is_behind()
                            && attempt.context.settings.relaxed_reads() =>
                    {
                        Box::pin(query::select_without_cluster(
                            attempt, &current, params, &point, error,
                        ))
                        .await?
                    }
                    output => output?,
                }
            }
            Compiled::Dml(_) => write::run_write(attempt, authorized, params, &point).await?,
            Compiled::With(_) => {
                Box::pin(write::run_write(attempt, authorized, params, &point)).await?
            }
            Compiled::Plan(plan) => {
                let output = Box::pin(run_plan(attempt, plan, &current, params, &point)).await?;
                settle_references(attempt, &point).await?;
                output
            }
        })
    };
    let mut output = run.await.map_err(|failure| {
        if let Failure::Sql(error) = failure {
            Failure::Sql(current.policies.redact(error))
        } else {
            failure
        }
    })?;

    if let Some(unconfirmed) = unconfirmed {
        // No commit would check what the statement has read.
        let commits = attempt.txn.has_effects() || attempt.txn.current().is_in_round();
        if !commits && !Bug::UnconfirmedAnswerSent.is_active() {
            return Err(Failure::Unconfirmed);
        }
        unconfirmed.end(attempt);
    }
    if !matches!(current.compiled, Compiled::Plan(_)) && !attempt.txn.current().is_in_round() {
        // A statement that never awaits has not noticed a cancellation or timeout. It can still
        // be ended: nothing is committed yet.
        attempt.cancel.check()?;
    }
    if let Output::Rows(rows) = &mut output {
        let catalog = Arc::clone(attempt.txn.snapshot().view(&point).0.catalog());
        rows.names = attempt.context.names_for(&rows.desc, &catalog);
        attempt.txn.read_catalog_if(rows.names.is_some());
    }
    if attempt.txn.status().is_block() {
        if has_missed_holder(attempt, &point) {
            return Err(Failure::Locking(LockRetry::Outdated));
        }
        let has_called = attempt.txn.current().has_called();
        speculation::keep_attempt(attempt);
        match current.calls {
            // The statements of its routines are steps of their own.
            RoutineCalls::Alone => {}
            RoutineCalls::None | RoutineCalls::Afterwards if !has_called => {
                remember_step(attempt, &current, params, &point, &output, notices)
            }
            RoutineCalls::None | RoutineCalls::Afterwards | RoutineCalls::AmongOthers => {
                attempt.txn.catalog_changes_mut().history_mut().give_up()
            }
        }
        let has_waited_for_tables = matches!(current.compiled.plan(), Some(Plan::Ddl(_)))
            && attempt.held_locks().are_newer();
        if attempt.durable_locks().are_newer() || has_waited_for_tables {
            // If it cannot see what the last holder has committed, its commit fails.
            Box::pin(advance_if_harmless(attempt)).await;
        }
    } else if matches!(current.compiled.plan(), Some(Plan::Ddl(DdlPlan::Alter(_))))
        && attempt.txn.snapshot().scratch().is_some()
    {
        // The ALTER has checked or rewritten rows. Beside frequent other DDL, it would repeat that
        // for ever.
        remember_step(attempt, &current, params, &point, &output, notices);
    }
    Ok(output)
}

/// Whether a pinned routine has got a lock whose last holder may have committed after the read point.
/// Under `read committed`, no check would notice that. The caller's next attempt has the lock.
fn has_missed_holder(attempt: &Attempt<'_>, point: &ReadPoint) -> bool {
    attempt.calls().is_pinned()
        && attempt.txn.status().is_read_committed()
        && attempt.durable_locks().are_newer()
        && !attempt.running().is_retry()
        && attempt.adapter.env().storage().view().last_ts() > point.ts
}

/// Runs a statement that is neither a query nor DML, but needs a read point.
async fn run_plan(
    attempt: &mut Attempt<'_>,
    plan: &Arc<Plan>,
    prepared: &Prepared,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let (text, needs) = (&prepared.source.text, &prepared.needs);
    match &**plan {
        Plan::Query(query) => match query {
            QueryPlan::Subscribe(subscribe) => Ok(Output::Subscribe(Box::new(
                executor::subscribe::subscribe(attempt, subscribe, needs, params, point).await?,
            ))),
            QueryPlan::CopyTo(copy) => {
                Ok(copy::copy_to(attempt, copy, needs, params, point).await?)
            }
            QueryPlan::Explain(explain) => {
                Ok(explain::explain(attempt, explain, text, params, point).await?)
            }
            QueryPlan::Declare(declare) => {
                Ok(cursor::declare(attempt, declare, needs, text, params, point).await?)
            }
            QueryPlan::Select(_) => Err(SqlError::internal("a query was not compiled").into()),
        },
        Plan::Write(write) => match write {
            WritePlan::CopyFrom(copy) => Ok(Output::CopyIn(Box::new(
                Box::pin(copy::copy_from(attempt, copy, point)).await?,
            ))),
            WritePlan::SetConstraints { keys, deferred } => {
                Ok(set_constraints(attempt, keys.as_deref(), *deferred, point)?)
            }
            WritePlan::Insert(_)
            | WritePlan::Update(_)
            | WritePlan::Delete(_)
            | WritePlan::With(_)
            | WritePlan::Merge(_) => Err(SqlError::internal("a query was not compiled").into()),
        },
        Plan::Ddl(ddl) => {
            check_not_in_use(attempt, ddl, point)?;
            ddl::run_ddl(attempt, ddl, params, point).await
        }
        Plan::Admin(admin) => admin::run_admin(attempt, admin, point).await,
        Plan::NoOp { tag, notices } => Ok(output::no_op(attempt.messages, tag, notices)),
        Plan::Control(_) => Err(SqlError::internal("a control statement got a read point").into()),
    }
}

fn check_not_in_use(attempt: &Attempt<'_>, ddl: &DdlPlan, point: &ReadPoint) -> Result<()> {
    let statement = match ddl {
        DdlPlan::Alter(alter) if alter.tag.is_none() => "ALTER TABLE",
        DdlPlan::Truncate { .. } => "TRUNCATE",
        DdlPlan::Drop(_) => "DROP TABLE",
        DdlPlan::CreateIndex(_) => "CREATE INDEX",
        _ => return Ok(()),
    };
    let catalog = attempt.txn.snapshot().view(point).0.catalog();
    let mut tables = AccessMode::of_ddl(ddl)
        .changes
        .iter()
        .filter_map(|id| catalog.item(*id));
    tables.try_for_each(|table| {
        if attempt.txn.current().is_used_by_caller(table.id) {
            let name = &table.name;
            let message = format!("cannot {statement} \"{name}\" because it is being used by active queries in this session");
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
        }
        check_has_no_events(attempt, statement, table)
    })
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

/// A read point at which the statement's sources have caught up.
async fn recent_point(
    attempt: &mut Attempt<'_>,
    prepared: &Arc<Prepared>,
    point: ReadPoint,
) -> Result<ReadPoint, Failure> {
    if attempt.txn.current().is_in_round() {
        // The statements of a round share its read point.
        return Err(Failure::LeavesRound(ContentionKey::CATALOG));
    }
    let mut current = current_plan(attempt, prepared, &point)?;
    let mut ddl = current.compiled.plan().and_then(|plan| {
        if let Plan::Ddl(ddl) = plan {
            Some(ddl)
        } else {
            None
        }
    });
    if let Some(DdlPlan::CreateWithOptions { create, .. }) = ddl {
        ddl = Some(create);
    }
    match ddl {
        Some(DdlPlan::CreateTableFromPrepared { name, .. }) => {
            let query = attempt.statements().get(name)?.clone();
            current = current_plan(attempt, &query, &point)?;
        }
        Some(DdlPlan::CreateTableAs(_)) | None => {}
        // Other DDL reads no rows.
        Some(_) => return Ok(point),
    }
    let catalog = Arc::clone(attempt.txn.snapshot().view(&point).0.catalog());
    let is_explained = matches!(
        current.compiled.plan(),
        Some(Plan::Query(QueryPlan::Explain(_)))
    );
    if !is_explained && wait_for_sources(attempt, &current.needs, &catalog).await? {
        return Ok(statement_read_point(attempt).await?);
    }
    Ok(point)
}
