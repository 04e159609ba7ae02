//! Plans statements. [`plan_statement`] is the only entry; the plans are in [`crate::plans`].

pub(crate) mod access;
pub mod connector;
pub(crate) mod copy;
pub mod ddl;
pub mod definition;
pub mod dml;
mod node;
mod query;
pub mod rights;
mod show;

pub use access::login::LoginChange;
pub use access::role::{RoleChange, RolePlan};
pub use connector::external::{ExternalPlan, SecretValue};
pub use connector::ingest::{
    IngestPlan, NewTable, WantedTable, WantedTables, WantedTopic, name_taken, plan_webhook_check,
};
pub use copy::place::{CopyPattern, CopyPlace};
pub use ddl::cluster::bytes_of;
pub use ddl::retain::can_retain;
pub use ddl::rules::{Broken, KeyPart, RowRules, default_value, key_parts};
pub use ddl::sequence::{
    AlterSequencePlan, CalledColumn, CalledValue, RowRange, RowStep, RowSteps, SequenceCalls,
    check_restart,
};
pub use ddl::temporary::TemporaryPlan;
pub use ddl::types::{AlterTypePlan, DomainRule, DomainScan, TypePlan, TypeStep, broken_rule};
pub use definition::stored::{
    lasting_query, plan_ordered_query, plan_stored_expr, plan_stored_query,
};
pub use dml::drawn::{DrawnDefault, with_drawn};
pub use dml::given::{PAIRS, is_given};
pub use dml::locked::{LockWait, LockedKey, LockedRows, LockedTable};
pub use show::create_sql;

use crate::params::ParamTypes;
use crate::plans::{AdminPlan, ControlPlan, Plan, QueryPlan, WritePlan};
use crate::query::function::lock_fn::check_locks_are_known;
use crate::query::{QueryPlanner, StatementCtes};
use crate::session::SessionView;
use plan::guard::without_panic;
use repr::{Notice, SqlError, SqlState};
use rights::Needs;
use std::cell::RefCell;
use syntax::ast::{Discard, Overriding, Statement, sql};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// Plans a statement against the session's catalog, and finds the types of its parameters.
pub fn plan_statement(
    session: &SessionView<'_>,
    statement: &Statement,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    plan_with_needs(session, statement, params).map(|(plan, _)| plan)
}

/// The same, with the privileges on relations that the statement needs, and that its role has.
pub fn plan_with_needs(
    session: &SessionView<'_>,
    statement: &Statement,
    params: &mut ParamTypes,
) -> Result<(Plan, Needs), SqlError> {
    let needs = RefCell::default();
    let planner = StatementPlanner {
        session,
        needs: &needs,
        overriding: None,
        ctes: None,
        apart: false,
    };
    let mut plan = without_panic(|| {
        let plan = planner.plan(statement, params)?;
        planner.check_rights(&plan)?;
        Ok(plan)
    })?;
    plan.number_spares(params);
    Ok((plan, needs.take()))
}

/// Plans statements of one session.
#[derive(Clone, Copy)]
struct StatementPlanner<'a> {
    pub(crate) session: &'a SessionView<'a>,
    /// The privileges on relations that all parts of the statement need.
    needs: &'a RefCell<Needs>,
    /// OVERRIDING ... VALUE of the INSERT that is planned.
    overriding: Option<Overriding>,
    /// The WITH queries of the statement that this one is a part of.
    ctes: Option<&'a StatementCtes>,
    /// WITH queries that call functions of locks run before the statement, each as a query of its own.
    apart: bool,
}

impl<'a> StatementPlanner<'a> {
    pub(crate) fn plan(
        &self,
        statement: &Statement,
        params: &mut ParamTypes,
    ) -> Result<Plan, SqlError> {
        match self.plan_whole(statement, params) {
            Err(refused)
                if refused.sqlstate == SqlState::FEATURE_NOT_SUPPORTED && self.ctes.is_none() =>
            {
                self.in_parts(statement, params, refused)
            }
            planned => planned,
        }
    }

    fn plan_whole(&self, statement: &Statement, params: &mut ParamTypes) -> Result<Plan, SqlError> {
        match statement {
            Statement::Query(query) => Ok(Plan::Query(QueryPlan::Select(
                self.locking_select(query, params)?,
            ))),
            Statement::Insert(insert) => self.insert(insert, params),
            Statement::InsertOverriding { insert, overriding } => {
                let planner = StatementPlanner {
                    overriding: Some(*overriding),
                    ..*self
                };
                planner.insert(insert, params)
            }
            Statement::CreateSequence(create) => {
                self.creating(&create.name, create.temporary, params, |p, temporary, _| {
                    p.create_sequence(create, temporary)
                })
            }
            Statement::AlterSequence(alter) => self.alter_sequence(alter),
            Statement::Type(statement) => self.type_statement(statement),
            Statement::Role(statement) => self.role_statement(statement),
            Statement::Ingest(statement) => self.ingest_statement(statement),
            Statement::CreateSink(create) => self.create_sink(create),
            Statement::External(statement) => self.external_statement(statement),
            Statement::Update(update) => self.update(update, params),
            Statement::Delete(delete) => self.delete(delete, params),
            Statement::With(with) => self.with(with, params),
            Statement::Merge(merge) => self.merge(merge, params),
            Statement::CreateTable(create, notes) => {
                self.creating(&create.name, create.temporary, params, |p, temporary, _| {
                    p.create_table(create, notes, temporary)
                })
            }
            Statement::CreateTableLike(like) => {
                let sql::CreateTable {
                    name, temporary, ..
                } = &like.create;
                self.creating(name, *temporary, params, |p, temporary, _| {
                    p.create_table_like(like, temporary)
                })
            }
            Statement::CreateTableAs(create) => self.creating(
                &create.name,
                create.temporary,
                params,
                |p, temporary, params| p.create_table_as(create, temporary, params),
            ),
            Statement::CreateView(create) => {
                self.creating(&create.name, create.temporary, params, |p, temporary, _| {
                    p.create_view(create, temporary)
                })
            }
            Statement::SetConstraints { names, deferred } => {
                Ok(Plan::Write(WritePlan::SetConstraints {
                    keys: match names {
                        Some(names) => Some(self.deferrable_keys(names)?),
                        None => None,
                    },
                    deferred: *deferred,
                }))
            }
            Statement::CreateIndex(create) => self.create_index(create),
            Statement::CreateCluster(create) => self.create_cluster(create),
            Statement::AlterCluster {
                name,
                if_exists,
                change,
            } => self.alter_cluster(name, *if_exists, change),
            Statement::ChangeNode(change) => self.change_node(change),
            Statement::RenewKeys(renew) => self.renew_keys(*renew),
            Statement::CreateJoinToken(create) => self.create_join_token(create),
            Statement::CreateSource(create) => self.create_source(create),
            Statement::CreateSchema(create) => self.create_schema(create),
            Statement::CreateDatabase {
                name,
                owner,
                if_not_exists,
            } => self.create_database(name, owner.as_ref(), *if_not_exists),
            Statement::Drop(drop) => self.drop(drop),
            Statement::Rename(rename) => self.rename(rename),
            Statement::Alter(alter) => self.alter(alter),
            Statement::Replan(replan) => self.replan(replan),
            Statement::Retain(retain) => self.retain(retain, params),
            Statement::Refresh(name) => self.refresh(name),
            Statement::Truncate(truncate) => self.truncate(truncate),
            Statement::Comment(comment) => self.comment(comment),
            Statement::Lock(lock) => self.lock(lock),
            Statement::Copy(copy) => self.copy(copy, params),
            Statement::Backup => {
                self.check_superuser("back the environment up")?;
                Ok(Plan::Admin(AdminPlan::Backup))
            }
            Statement::Subscribe(subscribe) => Ok(Plan::Query(QueryPlan::Subscribe(
                self.subscribe(subscribe, params)?,
            ))),
            Statement::Explain(explain) => self.explain(explain, params),
            Statement::Show(show) => self.show(show, params),
            Statement::Declare(declare) => self.declare(declare, params),
            Statement::Fetch(fetch) => self.fetch(fetch),
            Statement::Close { name } => Ok(Plan::Control(ControlPlan::Close {
                name: name.as_ref().map(fold),
            })),
            Statement::Prepare(prepare) => self.prepare(prepare),
            Statement::Execute { name, args } => self.execute(name, args, params),
            Statement::Deallocate { name } => Ok(Plan::Control(ControlPlan::Deallocate {
                name: name.as_ref().map(fold),
            })),
            Statement::Discard(Discard::Temp) => self.discard_temporary(),
            Statement::Discard(what) => Ok(Plan::Control(ControlPlan::Discard(*what))),
            Statement::Set(set) => Ok(Plan::Control(ControlPlan::SetVariable {
                name: set.name.clone(),
                value: set.value.clone(),
                local: set.local,
            })),
            Statement::Reset { name } => Ok(Plan::Control(ControlPlan::ResetVariable {
                name: name.clone(),
            })),
            Statement::SetTransaction { modes, scope } => {
                Ok(Plan::Control(ControlPlan::SetTransaction {
                    modes: modes.clone(),
                    scope: *scope,
                }))
            }
            Statement::Begin { modes, tag } => Ok(Plan::Control(ControlPlan::Begin {
                modes: modes.clone(),
                tag,
            })),
            Statement::Commit { chain } => Ok(Plan::Control(ControlPlan::Commit { chain: *chain })),
            Statement::Rollback { chain } => {
                Ok(Plan::Control(ControlPlan::Rollback { chain: *chain }))
            }
            Statement::Savepoint { name } => {
                Ok(Plan::Control(ControlPlan::Savepoint { name: fold(name) }))
            }
            Statement::ReleaseSavepoint { name } => {
                Ok(Plan::Control(ControlPlan::ReleaseSavepoint {
                    name: fold(name),
                }))
            }
            Statement::RollbackTo { name } => {
                Ok(Plan::Control(ControlPlan::RollbackTo { name: fold(name) }))
            }
            Statement::PrepareTransaction => Ok(Plan::Control(ControlPlan::PrepareTransaction)),
            // Its statements are planned when they run, each after the ones before it.
            Statement::Do(_) => Ok(Plan::NoOp {
                tag: "DO".to_owned(),
                notices: vec![],
            }),
            Statement::Listen { channel } => {
                check_locks_are_known(self.session.catalog.level, "LISTEN")?;
                Ok(Plan::Control(ControlPlan::Listen {
                    channel: channel.clone(),
                }))
            }
            Statement::Unlisten { channel } => Ok(Plan::Control(ControlPlan::Unlisten {
                channel: channel.clone(),
            })),
            Statement::Notify { channel, payload } => {
                check_locks_are_known(self.session.catalog.level, "NOTIFY")?;
                Ok(Plan::Control(ControlPlan::Notify {
                    channel: channel.clone(),
                    payload: payload.clone(),
                }))
            }
            Statement::NoOp(noop) => Ok(Plan::NoOp {
                tag: noop.tag.to_owned(),
                notices: noop
                    .warning
                    .iter()
                    .map(|w| Notice::plain(w.clone()))
                    .collect(),
            }),
            Statement::Unsupported { what, hint } => {
                let error = unsupported_feature(what);
                Err(match hint {
                    Some(hint) => error.with_hint(hint),
                    None => error,
                })
            }
        }
    }

    /// Runs a piece of query planning that may find out parameter types.
    fn with_queries<T>(
        &self,
        params: &mut ParamTypes,
        f: impl FnOnce(&QueryPlanner<'a>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let mut planner = QueryPlanner::new(self.session, std::mem::take(params));
        if let Some(ctes) = self.ctes {
            planner = planner.for_statement(ctes);
        }
        let result = f(&planner);
        planner.leave();
        self.needs.borrow_mut().extend(&planner.take_needs());
        *params = planner.into_params();
        result
    }
}
