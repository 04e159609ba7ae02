//! Runs planned statements: `Session::attempt` calls the module for the kind of statement.

mod admin;
mod advisory;
pub mod backup;
mod block;
pub(crate) mod bulk;
mod control;
pub mod copy;
mod create_as;
pub mod cursor;
pub(crate) mod ddl;
pub(crate) mod dml;
mod explain;
mod ingest;
pub(crate) mod introspection;
mod merge;
pub(crate) mod new_rows;
mod nodes;
mod notify;
pub mod output;
pub(crate) mod query;
pub(crate) mod retain;
mod sequence;
mod steps;
pub mod subscribe;
mod upsert;
pub(crate) mod with;

use crate::adapter::Adapter;
use crate::adapter::prepare::authorize::Occasion;
use crate::adapter::prepare::compile::Compiled;
use crate::adapter::prepare::params::Params;
use crate::adapter::prepare::statements::Prepared;
use crate::adapter::run::output::Output;
use crate::adapter::session::{Session, secrecy};
use crate::adapter::transaction::failure::Failure;
use crate::adapter::transaction::fair::Contended;
use crate::adapter::transaction::read_point::ReadPoint;
use crate::adapter::transaction::{Block, Queued};
use planner::Plan;
use planner::plans::{CopyToSource, DeclareSource, QueryPlan, WritePlan};
use repr::SqlError;
use repr::error::{ErrorKind, Result};
use std::pin::pin;
use std::sync::Arc;
use syntax::ast::{Discard, Statement};

impl Session {
    /// Runs one statement and, in autocommit mode, commits it.
    pub(crate) async fn run(&mut self, prepared: Arc<Prepared>, params: &Params) -> Result<Output> {
        self.txn.accepts(&prepared.source.statement)?;
        self.settle_locks().await?;
        if let Statement::Do(block) = &*prepared.source.statement {
            let done = self.run_do(block).await;
            return done.map_err(|error| secrecy::without_secrets(error, &prepared.source.text));
        }
        self.adapter.metrics.statements.inc();
        let began = self.adapter.host.clock.now();
        self.start_clock();
        self.context.eval.format = self.planner().input_format();
        let guard = self.guard();
        let result = match &*prepared.source.statement {
            Statement::Copy(copy) if !copy.streams() => {
                Box::pin(self.run_copy(copy, Arc::clone(&prepared), params)).await
            }
            _ => guard.run(pin!(self.run_inner(prepared, params))).await,
        };
        let result = match result {
            Ok(output) if self.locks.has_void() => {
                let given_back = Box::pin(self.give_back_void()).await;
                given_back.map(|()| output)
            }
            // As in PostgreSQL, a session keeps the locks that a failed statement has taken.
            result => result,
        };
        let Adapter { host, metrics, .. } = &*self.adapter;
        let took = host.clock.now().since(began);
        metrics.statement_seconds.observe(took.as_secs_f64());
        let result = result.map_err(|error| self.without_hidden_values(error));
        if result.is_err() {
            self.fail_transaction();
        }
        result
    }

    pub(crate) async fn attempt(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &Params,
        blind: bool,
    ) -> Result<Output, Failure> {
        self.txn.statements += 1;
        if self.txn.block == Block::Auto {
            // The default may have been changed since the last statement.
            self.txn.read_only = self.context.settings.read_only_by_default();
        }
        if !needs_read_point(&prepared.source.statement) {
            return Box::pin(self.attempt_control(prepared, params)).await;
        }
        let point = if blind {
            self.local_read_point()
        } else {
            self.statement_read_point().await?
        };
        self.check_locks(&point.state)?;
        let current = self.current_plan(prepared, &point)?;
        self.txn.reads.catalog |= current.reads_catalog;
        self.txn.history.complete &= params.names.is_empty();
        let params = &*self.named_params(params, &point)?;
        let params = &*params.relabeled(&current.param_types)?;
        if let Compiled::Dml(dml) = &current.compiled
            && dml.links
            && matches!(self.txn.queued, Queued::InRound { .. })
        {
            // A foreign key was created after the statement had joined.
            return Err(Failure::Apart(Contended::CATALOG));
        }
        let planner = self.planner();
        let authorized = planner.authorize(&current.compiled, params, &point, Occasion::Run)?;
        self.check_still_allowed(&current.needs, &point)?;
        if only_reads(authorized) {
            self.cancel.set_only_reads();
        }
        let notices = self.messages.notice_count();
        let mut output = match authorized {
            Compiled::Select(select) => match self.select(select, params, &point).await {
                Err(Failure::Sql(error)) if self.does_without_cluster(&error) => {
                    Box::pin(self.select_without_cluster(&current, params, &point, error)).await?
                }
                // This node cannot catch up now, and the CLUSTER has compacted the read point.
                Err(Failure::SnapshotTooOld(error))
                    if self.txn.behind && self.context.settings.relaxed_reads() =>
                {
                    Box::pin(self.select_without_cluster(&current, params, &point, error)).await?
                }
                output => output?,
            },
            Compiled::Dml(dml) => {
                let output = self.dml(dml, params, &point).await?;
                // No commit checks what it has read, or whether the role may still insert.
                let needs_commit = dml.conflict.is_some() || self.rights_check().is_some();
                if blind && needs_commit && !self.txn.has_effects() {
                    return Err(Failure::Unconfirmed);
                }
                output
            }
            Compiled::With(with) => Box::pin(self.run_in_parts(with, params, &point)).await?,
            Compiled::Plan(plan) => {
                let text = &current.source.text;
                Box::pin(self.run_plan(plan, text, params, &point)).await?
            }
        };
        self.settle_references(&point)?;
        let in_round = matches!(self.txn.queued, Queued::InRound { .. });
        // A bulk DELETE or UPDATE has already committed, and reset the transaction.
        let is_over = self.txn.statements == 0;
        if !matches!(current.compiled, Compiled::Plan(_)) && !in_round && !is_over {
            // A statement that never awaits has not noticed a cancellation or timeout. It can still
            // be ended: nothing is committed yet.
            self.cancel.check()?;
        }
        if let Output::Rows(rows) = &mut output {
            let catalog = Arc::clone(self.txn.view(&point).0.catalog());
            rows.names = self.context.names_for(&rows.desc, &catalog);
            self.txn.reads.catalog |= rows.names.is_some();
        }
        if self.txn.block != Block::Auto {
            self.remember_step(&current, params, &point, &output, notices);
            if self.locks.is_newer {
                self.renew_read_point();
            }
        }
        // COPY FROM and SUBSCRIBE continue after this. They end their transaction themselves.
        if self.txn.block == Block::Auto
            && !in_round
            && !matches!(output, Output::CopyIn(_) | Output::Subscribe(_))
        {
            self.commit().await?;
        }
        Ok(output)
    }

    /// Whether a query that failed with this error is computed on this node instead.
    pub(crate) fn does_without_cluster(&self, error: &SqlError) -> bool {
        self.context.settings.relaxed_reads() && error.kind() == ErrorKind::Unreachable
    }

    async fn attempt_control(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &Params,
    ) -> Result<Output, Failure> {
        if params.names.is_empty() && !prepared.reads_catalog {
            self.authorize_control(prepared)?;
            return self.run_control(prepared, params).await;
        }
        let point = self.statement_read_point().await?;
        let current = self.current_plan(prepared, &point)?;
        self.txn.reads.catalog |= current.reads_catalog;
        // The values depend on the catalog but are used in another statement, so that planning this
        // one again would not check them.
        self.txn.history.complete = false;
        let params = self.named_params(params, &point)?;
        let planner = self.planner();
        planner.authorize(&current.compiled, &[], &point, Occasion::Run)?;
        let output = self.run_control(&current, &params).await?;
        // In autocommit mode the next statement needs a new read point.
        if self.txn.block == Block::Auto
            && !matches!(output, Output::CopyIn(_) | Output::Subscribe(_))
        {
            self.reset_transaction(Block::Auto);
        }
        Ok(output)
    }

    /// Authorizes a statement that needs no read point. It may wait for long after this, so it must
    /// not hold a state.
    fn authorize_control(&self, prepared: &Prepared) -> Result<()> {
        let point = self.known_point();
        let planner = self.planner();
        planner.authorize(&prepared.compiled, &[], &point, Occasion::Run)?;
        Ok(())
    }

    /// Runs a statement that is neither a query nor DML, but needs a read point.
    async fn run_plan(
        &mut self,
        plan: &Arc<Plan>,
        text: &Arc<str>,
        params: &Params,
        point: &ReadPoint,
    ) -> Result<Output, Failure> {
        match &**plan {
            Plan::Query(query) => match query {
                QueryPlan::Subscribe(subscribe) => Ok(Output::Subscribe(Box::new(
                    self.subscribe(subscribe, params, point, None).await?,
                ))),
                QueryPlan::CopyTo(copy) => Ok(self.copy_to(copy, params, point).await?),
                QueryPlan::Explain(explain) => Ok(self.explain(explain, params, point).await?),
                QueryPlan::Declare(declare) => {
                    Ok(self.declare(declare, text, params, point).await?)
                }
                QueryPlan::Select(_) => Err(SqlError::internal("a query was not compiled").into()),
            },
            Plan::Write(write) => match write {
                WritePlan::CopyFrom(copy) => {
                    Ok(Output::CopyIn(Box::new(self.copy_from(copy, point)?)))
                }
                WritePlan::SetConstraints { keys, deferred } => {
                    Ok(self.set_constraints(keys.as_deref(), *deferred, point)?)
                }
                WritePlan::Insert(_)
                | WritePlan::Update(_)
                | WritePlan::Delete(_)
                | WritePlan::With(_)
                | WritePlan::Merge(_) => Err(SqlError::internal("a query was not compiled").into()),
            },
            Plan::Ddl(ddl) => self.run_ddl(ddl, params, point).await,
            Plan::Admin(admin) => Ok(self.run_admin(admin, point).await?),
            Plan::NoOp { tag, notices } => Ok(self.skip(tag, notices)),
            Plan::Control(_) => {
                Err(SqlError::internal("a control statement got a read point").into())
            }
        }
    }
}

/// Whether the statement's answer depends on the catalog or on data, so that it needs a read point.
pub(crate) fn needs_read_point(statement: &Statement) -> bool {
    match statement {
        Statement::Query(_)
        | Statement::Insert(_)
        | Statement::Update(_)
        | Statement::Delete(_)
        | Statement::With(_)
        | Statement::Merge(_)
        | Statement::CreateTable(..)
        | Statement::CreateTableAs(_)
        | Statement::SetConstraints { .. }
        | Statement::CreateTableLike(_)
        | Statement::CreateView(_)
        | Statement::CreateIndex(_)
        | Statement::CreateCluster(_)
        | Statement::AlterCluster { .. }
        | Statement::ChangeNode(_)
        | Statement::RenewKeys(_)
        | Statement::CreateJoinToken(_)
        | Statement::CreateSource(_)
        | Statement::CreateSchema(_)
        | Statement::CreateDatabase { .. }
        | Statement::Drop(_)
        | Statement::Rename(_)
        | Statement::Alter(_)
        | Statement::Replan(_)
        | Statement::Retain(_)
        | Statement::Refresh(_)
        | Statement::Truncate(_)
        | Statement::Comment(_)
        | Statement::Lock(_)
        | Statement::Discard(Discard::Temp)
        | Statement::Copy(_)
        | Statement::Backup
        | Statement::Subscribe(_)
        | Statement::Explain(_)
        | Statement::Declare(_)
        | Statement::CreateSequence(_)
        | Statement::AlterSequence(_)
        | Statement::Type(_)
        | Statement::Role(_)
        | Statement::External(_)
        | Statement::Ingest(_)
        | Statement::CreateSink(_)
        | Statement::InsertOverriding { .. } => true,
        Statement::Show(show) => !matches!(
            show,
            syntax::ast::Show::Variable(_) | syntax::ast::Show::All
        ),
        Statement::Fetch(_)
        | Statement::Close { .. }
        | Statement::Prepare(_)
        | Statement::Execute { .. }
        | Statement::Deallocate { .. }
        | Statement::Discard(Discard::All | Discard::Plans | Discard::Sequences)
        | Statement::Set(_)
        | Statement::Reset { .. }
        | Statement::SetTransaction { .. }
        | Statement::Begin { .. }
        | Statement::Commit { .. }
        | Statement::Rollback { .. }
        | Statement::Savepoint { .. }
        | Statement::ReleaseSavepoint { .. }
        | Statement::RollbackTo { .. }
        | Statement::NoOp(_)
        | Statement::Unsupported { .. }
        | Statement::PrepareTransaction
        | Statement::Do(_)
        | Statement::Listen { .. }
        | Statement::Unlisten { .. }
        | Statement::Notify { .. } => false,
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
