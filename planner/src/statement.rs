//! Plans statements. [`plan_statement`] and [`plan_with_needs`] are the entry points; the plans are
//! in [`crate::plans`].
//!
//! Each kind of statement is planned by a function over a `StatementContext`, in the module of its
//! kind.

pub(crate) mod access;
mod admin;
pub mod advice;
pub mod connector;
pub(crate) mod copy;
pub mod ddl;
pub mod definition;
pub mod dml;
mod maintenance;
mod query;
pub mod rights;
pub mod row_steps;
mod show;
pub mod stages;
pub mod volatile_calls;

pub use access::login::LoginChange;
pub use access::role::{RoleChange, RolePlan};
pub use connector::external::{ExternalPlan, SecretValue};
pub use connector::ingest::{
    IngestPlan, NewTable, WantedColumn, WantedTable, WantedTables, WantedTopic, name_taken,
    plan_webhook_check,
};
pub use connector::sink::relies_on_key;
pub use copy::place::{CopyPattern, CopyPlace};
pub use ddl::cluster::bytes_of;
pub use ddl::lock::privileges_to_lock;
pub use ddl::retain::can_retain;
pub use ddl::rules::{KeyPart, RowRules, RuleViolation, default_value, key_parts};
pub use ddl::sequence::{AlterSequencePlan, check_restart};
pub use ddl::temporary::TemporaryPlan;
pub use ddl::text_object::usage::text_object_users;
pub use ddl::types::upstream::{follow_labels, plan_label_renames, source_of_type};
pub use ddl::types::{AlterTypePlan, DomainRule, DomainScan, TypePlan, TypeStep, broken_rule};
pub use definition::stored::{
    plan_collation_key, plan_ordered_query, plan_stored_expr, plan_stored_query, stable_query,
    view_collations,
};
pub use dml::locked::{LockWait, LockedKey, LockedRows, LockedTable};
pub use dml::random_defaults::{RandomDefault, with_random_defaults};
pub use dml::session_relations::{
    CHECKED_ROWS, NEW_ROWS, OLD_ROWS, PAIRS, WRITTEN_ROWS, changed_rows, is_session_relation,
};
pub use row_steps::{RowRange, RowStep, RowSteps};
pub use show::create_sql;
pub use volatile_calls::{CalledColumn, CalledValue, SequenceCalls};

use crate::params::ParamTypes;
use crate::plans::{AdminPlan, ControlPlan, Plan, QueryPlan, WritePlan};
use crate::query::function::lock_fn::check_locks_are_known;
use crate::query::inline::InlineMode;
use crate::query::{QueryContext, StatementCtes};
use crate::session::SessionView;
use crate::statement::access::role::role_statement;
use crate::statement::connector::external::external_statement;
use crate::statement::connector::ingest::ingest_statement;
use crate::statement::connector::sink::create_sink;
use crate::statement::ddl::alter::{self, rename};
use crate::statement::ddl::cluster::{alter_cluster, create_cluster};
use crate::statement::ddl::create::{create_database, create_schema, create_source};
use crate::statement::ddl::create_as::create_table_as;
use crate::statement::ddl::drop::{self, discard_temporary, plan_drop};
use crate::statement::ddl::index::create_index;
use crate::statement::ddl::like::create_table_like;
use crate::statement::ddl::rules::dependents::deferrable_keys;
use crate::statement::ddl::sequence::{alter_sequence, create_sequence};
use crate::statement::ddl::types::type_statement;
use crate::statement::ddl::view::create_view;
use crate::statement::ddl::{comment, retain, temporary};
use crate::statement::dml::merge;
use crate::statement::dml::with::{self, in_parts};
use plan::guard::without_panic;
use repr::{Notice, SqlError, SqlState};
use rights::{Needs, check_superuser};
use std::cell::RefCell;
use syntax::ast::clauses::Clauses;
use syntax::ast::{Discard, Statement, sql};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// Plans a statement against the session's catalog, and finds the types of its parameters.
pub fn plan_statement(
    session: &SessionView<'_>,
    statement: &Statement,
    clauses: &Clauses,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    plan_with_needs(session, statement, clauses, params).map(|(plan, _)| plan)
}

/// The same, with the privileges on relations that the statement needs, and that its role has.
pub fn plan_with_needs(
    session: &SessionView<'_>,
    statement: &Statement,
    clauses: &Clauses,
    params: &mut ParamTypes,
) -> Result<(Plan, Needs), SqlError> {
    let needs = RefCell::default();
    let planner = StatementContext {
        session,
        clauses,
        needs: &needs,
        overriding: None,
        ctes: None,
        apart: false,
    };
    let mut plan = without_panic(|| {
        let plan = plan(&planner, statement, params)?;
        rights::check_rights(&planner, &plan)?;
        Ok(plan)
    })?;
    plan.number_spares(params);
    Ok((plan, needs.take()))
}

/// Plans statements of one session.
#[derive(Clone, Copy)]
pub(crate) struct StatementContext<'a> {
    pub(crate) session: &'a SessionView<'a>,
    clauses: &'a Clauses,
    /// The privileges on relations that all parts of the statement need.
    needs: &'a RefCell<Needs>,
    /// OVERRIDING ... VALUE of the INSERT that is planned.
    overriding: Option<sql::InsertOverriding>,
    /// The WITH queries of the statement that this one is a part of.
    ctes: Option<&'a StatementCtes>,
    /// WITH queries that call functions of locks run before the statement, each as a query of its
    /// own.
    apart: bool,
}

impl<'a> StatementContext<'a> {
    /// Runs a piece of query planning that may find out parameter types.
    fn with_queries<T>(
        &self,
        params: &mut ParamTypes,
        f: impl FnOnce(&QueryContext<'a>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let mut planner = QueryContext::new(self.session, std::mem::take(params))
            .with_clauses(self.clauses.clone());
        planner.inlining.mode = InlineMode::Statement;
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

pub(crate) fn plan(
    scx: &StatementContext<'_>,
    statement: &Statement,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    match plan_whole(scx, statement, params) {
        Err(refused)
            if refused.sqlstate == SqlState::FEATURE_NOT_SUPPORTED && scx.ctes.is_none() =>
        {
            in_parts(scx, statement, params, refused)
        }
        planned => planned,
    }
}

fn plan_whole(
    scx: &StatementContext<'_>,
    statement: &Statement,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    match statement {
        Statement::Query(query) => Ok(Plan::Query(QueryPlan::Select(query::locking_select(
            scx, query, params,
        )?))),
        Statement::Insert(insert) => dml::insert(scx, insert, params),
        Statement::CreateSequence(create) => temporary::creating(
            scx,
            &create.name,
            create.temporary,
            params,
            |p, temporary, _| create_sequence(p.session, create, temporary),
        ),
        Statement::AlterSequence(alter) => alter_sequence(scx.session, alter),
        Statement::Type(statement) => type_statement(scx, statement),
        Statement::TextObject(statement) => {
            ddl::text_object::text_object_statement(scx.session, statement)
        }
        Statement::Function(statement) => ddl::function::function_statement(scx, statement),
        Statement::Role(statement) => role_statement(scx.session, statement),
        Statement::Ingest(statement) => ingest_statement(scx.session, statement),
        Statement::CreateSink(create) => create_sink(scx.session, create),
        Statement::External(statement) => external_statement(scx, statement),
        Statement::Update(update) => dml::update(scx, update, params),
        Statement::Delete(delete) => dml::delete(scx, delete, params),
        Statement::With(with) => with::plan_with(scx, with, params),
        Statement::Merge(merge) => merge::merge(scx, merge, params),
        Statement::CreateTable(create, notes) => temporary::creating(
            scx,
            &create.name,
            create.temporary,
            params,
            |p, temporary, _| {
                ddl::new_table::create_plain_table(p.session, create, notes, temporary)
            },
        ),
        Statement::CreateTableLike(like) => {
            let sql::CreateTable {
                name, temporary, ..
            } = &like.create;
            temporary::creating(scx, name, *temporary, params, |p, temporary, _| {
                create_table_like(p.session, like, temporary)
            })
        }
        Statement::CreateTableAs(create) => temporary::creating(
            scx,
            &create.name,
            create.temporary,
            params,
            |p, temporary, params| create_table_as(p, create, temporary, params),
        ),
        Statement::CreateView(create) => temporary::creating(
            scx,
            &create.name,
            create.temporary,
            params,
            |p, temporary, _| create_view(p, create, temporary),
        ),
        Statement::SetConstraints { names, deferred } => {
            Ok(Plan::Write(WritePlan::SetConstraints {
                keys: match names {
                    Some(names) => Some(deferrable_keys(scx.session, names)?),
                    None => None,
                },
                deferred: *deferred,
            }))
        }
        Statement::CreateIndex(create) => create_index(scx.session, create),
        Statement::CreateCluster(create) => create_cluster(scx.session, create),
        Statement::AlterCluster {
            name,
            if_exists,
            change,
        } => alter_cluster(scx.session, name, *if_exists, change),
        Statement::ChangeNode(change) => admin::change_node(scx.session, change),
        Statement::RotateKeys(renew) => admin::rotate_keys(scx.session, *renew),
        Statement::CreateJoinToken(create) => admin::create_join_token(scx.session, create),
        Statement::CreateSource(create) => create_source(scx.session, create),
        Statement::CreateSchema(create) => create_schema(scx.session, create),
        Statement::CreateDatabase {
            name,
            template,
            collation,
            owner,
            if_not_exists,
        } => create_database(
            scx.session,
            name,
            owner.as_ref(),
            template.as_deref(),
            collation.as_deref(),
            *if_not_exists,
        ),
        Statement::Drop(drop) => plan_drop(scx.session, drop),
        Statement::Rename(rename) => rename::rename(scx.session, rename),
        Statement::Alter(alter) => alter::alter(scx, alter),
        Statement::Replan(replan) => drop::replan(scx.session, replan),
        Statement::Retain(retain) => retain::retain(scx, retain, params),
        Statement::SetTimestampInterval(set) => {
            ddl::timestamp_interval::set_timestamp_interval(scx.session, set)
        }
        Statement::Refresh(name) => drop::refresh(scx.session, name),
        Statement::Truncate(truncate) => drop::truncate(scx.session, truncate),
        Statement::Trigger(trigger) => ddl::trigger::trigger_statement(scx.session, trigger),
        Statement::Policy(policy) => ddl::policy::policy_statement(scx.session, policy),
        Statement::Comment(comment) => comment::comment(scx.session, comment),
        Statement::Lock(lock) => ddl::lock::lock(scx, lock),
        Statement::Vacuum { tables, is_full } => maintenance::vacuum(scx.session, tables, *is_full),
        Statement::Reindex(kind, name) => maintenance::reindex(scx.session, *kind, name),
        Statement::Copy(copy) => copy::copy(scx, copy, params),
        Statement::Backup => {
            check_superuser(scx.session, "back the environment up")?;
            Ok(Plan::Admin(AdminPlan::Backup))
        }
        Statement::Subscribe(subscribe) => Ok(Plan::Query(QueryPlan::Subscribe(
            query::plan_subscribe(scx, subscribe, params)?,
        ))),
        Statement::Explain(explain) => query::explain(scx, explain, params),
        Statement::Show(show) => show::show(scx, show, params),
        Statement::Declare(declare) => query::declare(scx, declare, params),
        Statement::Fetch(fetch) => query::fetch(scx.session, fetch),
        Statement::Close { name } => Ok(Plan::Control(ControlPlan::Close {
            name: name.as_ref().map(fold),
        })),
        Statement::Prepare(prepare) => query::prepare(scx, prepare),
        Statement::Execute { name, args } => query::execute(scx, name, args, params),
        Statement::Deallocate { name } => Ok(Plan::Control(ControlPlan::Deallocate {
            name: name.as_ref().map(fold),
        })),
        Statement::Discard(Discard::Temp) => discard_temporary(scx.session),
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
        Statement::Rollback { chain } => Ok(Plan::Control(ControlPlan::Rollback { chain: *chain })),
        Statement::Savepoint { name } => {
            Ok(Plan::Control(ControlPlan::Savepoint { name: fold(name) }))
        }
        Statement::ReleaseSavepoint { name } => Ok(Plan::Control(ControlPlan::ReleaseSavepoint {
            name: fold(name),
        })),
        Statement::RollbackTo { name } => {
            Ok(Plan::Control(ControlPlan::RollbackTo { name: fold(name) }))
        }
        Statement::PrepareTransaction => Ok(Plan::Control(ControlPlan::PrepareTransaction)),
        // The block's statements are planned when they run, each after the ones before it.
        Statement::Do(_) => Ok(Plan::NoOp {
            tag: "DO".to_owned(),
            notices: vec![],
        }),
        Statement::Call(call) => query::call(scx, call, params),
        Statement::Listen { channel } => {
            check_locks_are_known(scx.session.catalog.level, "LISTEN")?;
            Ok(Plan::Control(ControlPlan::Listen {
                channel: channel.clone(),
            }))
        }
        Statement::Unlisten { channel } => Ok(Plan::Control(ControlPlan::Unlisten {
            channel: channel.clone(),
        })),
        Statement::Notify { channel, payload } => {
            check_locks_are_known(scx.session.catalog.level, "NOTIFY")?;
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
