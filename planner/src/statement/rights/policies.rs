//! The policies that apply to a statement, and the statements that cannot run under policies.
//!
//! They follow from its [`Needs`], which say as which role each relation is used. A condition has
//! needs of its own, which may bring further policies. This search also passes through views, so it
//! finds the cycles that planning a single text does not.

use super::needs::Need;
use super::{Authorizer, Needs, name_of};
use crate::mir::time::{logical_now, reads_time, replace_now};
use crate::plans::{CopyToSource, DdlPlan, DeclareSource, Plan, QueryPlan, SelectPlan, WritePlan};
use crate::query::row_security::{infinite_recursion, mentions_of_condition};
use crate::routine::effects::with_callees;
use crate::session::SessionView;
use crate::statement::plan_stored_query;
use catalog::functions::UserFunction;
use catalog::security::PolicyClause;
use catalog::{Catalog, Item, ItemKind, Subject};
use repr::{GlobalId, RoleId, SqlError, SqlState};
use std::collections::BTreeMap;
use std::sync::Arc;
use syntax::ast::ExplainStage;

/// The longest chain of policies that read each other's relations.
const DEPTH_MAX: usize = 100;

type RelationUse = (GlobalId, RoleId, PolicyClause);

/// The policies that apply to a statement in one catalog.
#[derive(Clone, Debug, Default)]
pub struct AppliedPolicies {
    conditions: BTreeMap<RelationUse, Vec<AppliedCondition>>,
    has_subquery: bool,
    hides_errors: bool,
}

#[derive(Clone, Debug, PartialEq)]
struct AppliedCondition {
    is_permissive: bool,
    sql: String,
    functions: Vec<Arc<UserFunction>>,
    /// The plain views that it reads, also indirectly, with their versions.
    views: Vec<(GlobalId, u64)>,
}

impl AppliedPolicies {
    /// Whether row-level security applies to a relation of the statement, with or without policies.
    pub fn is_restricted(&self) -> bool {
        !self.conditions.is_empty()
    }

    /// Whether policies apply to a materialized view, whose errors may come from any of its rows.
    pub fn hides_errors(&self) -> bool {
        self.hides_errors
    }

    /// The error as the role may see it.
    pub fn redact(&self, error: SqlError) -> SqlError {
        let is_of_value = error.may_be_of_a_row() && error.violated.is_none();
        if !self.hides_errors || !is_of_value {
            return error;
        }
        SqlError::new(error.sqlstate, "an expression has failed")
            .with_detail("The row-level security of a materialized view hides the message.")
    }

    /// A relation of the later catalog whose policies differ there.
    pub fn changed_in<'c>(
        &self,
        later: &AppliedPolicies,
        catalog: &'c Catalog,
    ) -> Option<&'c Arc<Item>> {
        let uses = self.conditions.keys().chain(later.conditions.keys());
        uses.filter(|used| self.conditions.get(used) != later.conditions.get(used))
            .find_map(|(relation, ..)| catalog.item(*relation))
    }

    fn first_relation<'c>(&self, catalog: &'c Catalog) -> Option<&'c Arc<Item>> {
        self.conditions
            .keys()
            .find_map(|(relation, ..)| catalog.item(*relation))
    }
}

struct PolicySearch<'a> {
    guard: &'a Authorizer<'a>,
    found: AppliedPolicies,
    /// The needs of the conditions that were found.
    needs: Needs,
    path: Vec<RelationUse>,
}

impl PolicySearch<'_> {
    fn visit(&mut self, needs: &Needs) -> Result<(), SqlError> {
        let catalog = self.guard.catalog;
        for need in needs.iter() {
            let role = need.by.role(catalog, self.guard.role.id);
            let restricted = catalog
                .item(need.relation)
                .filter(|_| catalog.restricts(role, need.relation));
            let Some(relation) = restricted else {
                continue;
            };
            match need.by.maintained() {
                // A maintained view's rows already exist, like a table's.
                Some(_) if self.guard.is_superuser() => {}
                Some(_) => return Err(cannot_maintain(catalog, relation)),
                None => {
                    for clause in need.policy_clauses() {
                        self.visit_clause(need, relation, role, *clause)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn visit_clause(
        &mut self,
        need: &Need,
        relation: &Item,
        role: RoleId,
        clause: PolicyClause,
    ) -> Result<(), SqlError> {
        let (catalog, used) = (self.guard.catalog, (relation.id, role, clause));
        if self.found.conditions.contains_key(&used) {
            return Ok(());
        }
        if self.path.contains(&used) {
            return Err(infinite_recursion(relation));
        }
        if self.path.len() == DEPTH_MAX {
            return Err(SqlError::too_complex());
        }
        self.path.push(used);
        let mut conditions = vec![];
        for (policy, sql) in catalog.policy_conditions(role, relation.id, clause) {
            let mentions = mentions_of_condition(catalog, relation.id, sql)?;
            let needs = Needs::of_condition(&mentions, need.by, catalog)?;
            self.visit(&needs)?;
            self.needs.extend(&needs);
            self.found.has_subquery |= mentions.relations.len() > 1;
            let functions =
                with_callees(catalog, mentions.calls.iter().map(|call| call.id), |_| true);
            let views = needs
                .iter()
                .filter_map(|need| catalog.item(need.relation))
                .filter(|item| matches!(item.kind, ItemKind::View(_)));
            conditions.push(AppliedCondition {
                views: views.map(|view| (view.id, view.version)).collect(),
                is_permissive: policy.is_permissive,
                sql: sql.to_owned(),
                functions: functions.into_iter().cloned().collect(),
            });
        }
        self.path.pop();
        self.found.hides_errors |= relation.plan().is_some();
        self.found.conditions.insert(used, conditions);
        Ok(())
    }
}

impl Authorizer<'_> {
    /// The policies that apply where the role has these needs. No privilege is checked.
    ///
    /// # Errors
    /// 42P17 if a policy leads to itself, and 42501 if one applies below a materialized view.
    pub fn policies(&self, needs: &Needs) -> Result<AppliedPolicies, SqlError> {
        Ok(self.policies_with_needs(needs)?.0)
    }

    pub(super) fn policies_with_needs(
        &self,
        needs: &Needs,
    ) -> Result<(AppliedPolicies, Needs), SqlError> {
        let mut search = PolicySearch {
            guard: self,
            found: AppliedPolicies::default(),
            needs: Needs::default(),
            path: vec![],
        };
        if self.catalog.properties.has_security() {
            search.visit(needs)?;
        }
        Ok((search.found, search.needs))
    }

    /// Whether policies apply when the role reads these relations, or that cannot be found out.
    pub fn is_restricted(&self, relations: impl IntoIterator<Item = GlobalId>) -> bool {
        let policies = || self.policies(&Needs::of_reading(relations, self.catalog)?);
        self.catalog.properties.has_security()
            && policies().map_or(true, |found| found.is_restricted())
    }

    /// As [`Authorizer::check_needs`], for a dataflow, which has all rows of its inputs.
    ///
    /// # Errors
    /// Also 42501 if policies apply.
    pub fn check_unrestricted(&self, needs: &Needs) -> Result<(), SqlError> {
        match self.authorize(needs)?.first_relation(self.catalog) {
            Some(relation) => Err(cannot_maintain(self.catalog, relation)),
            None => Ok(()),
        }
    }
}

/// Refuses the statements that would get around their policies.
pub(super) fn check_plan(
    session: &SessionView<'_>,
    plan: &Plan,
    policies: &AppliedPolicies,
) -> Result<(), SqlError> {
    let catalog = session.catalog;
    if let Plan::Ddl(DdlPlan::CreateSink(sink)) = plan {
        // A superuser, too, can read a view whose owner is restricted.
        let guard = session.guard()?;
        if guard.is_restricted(sink.depends_on.iter().copied()) {
            return guard.check_unrestricted(&Needs::of_reading(
                sink.depends_on.iter().copied(),
                catalog,
            )?);
        }
    }
    let denied = |message: String| SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message);
    if let Plan::Query(QueryPlan::Explain(explain)) = plan
        && matches!(explain.stage, ExplainStage::Analyze(_))
    {
        let guard = session.guard()?;
        let read = catalog.with_inputs(explain.target.reads().into_iter().collect());
        let barrier = read.into_iter().find(|item| {
            catalog.security_of(item.id).is_barrier
                && guard.check_owner(Subject::Item(item.id)).is_err()
        });
        if let Some(hiding) = policies.first_relation(catalog).or(barrier) {
            let message = format!(
                "permission denied for EXPLAIN ANALYZE of \"{}\"",
                hiding.name
            );
            return Err(denied(message).with_detail("Its figures would count hidden rows."));
        }
    }
    let Some(relation) = policies.first_relation(catalog) else {
        return Ok(());
    };
    let name = &relation.name;
    if session.settings.get("row_security").as_deref() == Some("off") {
        return Err(denied(format!(
            "query would be affected by row-level security policy for table \"{name}\""
        )));
    }
    match plan {
        Plan::Ddl(ddl) if makes_dataflow(ddl) => Err(cannot_maintain(catalog, relation)),
        Plan::Write(WritePlan::CopyFrom(copy))
            if catalog.restricts(session.role()?.id, copy.table) =>
        {
            let message = "COPY FROM not supported with row-level security";
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .with_hint("Use INSERT statements instead."))
        }
        _ if policies.has_subquery && reads_past(plan) => {
            let message = "cannot read an earlier time under a policy with a subquery";
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_detail("The role may have lost access to rows since then."))
        }
        _ => Ok(()),
    }
}

/// AS OF would set back the time of a security barrier, and so renew an access that has expired.
pub(super) fn check_barriers_in_past(
    guard: &Authorizer<'_>,
    plan: &Plan,
    needs: &Needs,
) -> Result<(), SqlError> {
    if !reads_past(plan) {
        return Ok(());
    }
    let catalog = guard.catalog;
    let read = needs.iter().filter(|need| need.by.maintained().is_none());
    let barriers = read.map(|need| need.relation).filter(|id| {
        catalog.security_of(*id).is_barrier && guard.check_owner(Subject::Item(*id)).is_err()
    });
    for view in catalog.with_inputs(barriers.collect()) {
        let Some(sql) = view.query_sql() else {
            continue;
        };
        let mut query = plan_stored_query(catalog, view.id, sql)?;
        replace_now(&mut query, &|| Some(logical_now()));
        if reads_time(&query) {
            let message =
                "cannot read an earlier time under a security barrier that reads the time";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_detail("The role may have lost access to rows since then."));
        }
    }
    Ok(())
}

fn makes_dataflow(plan: &DdlPlan) -> bool {
    if let DdlPlan::CreateWithOptions { create, .. } = plan {
        return makes_dataflow(create);
    }
    matches!(
        plan,
        DdlPlan::CreateMaterializedView(_)
            | DdlPlan::ReplaceMaterializedView(_)
            | DdlPlan::CreateIndex(_)
    )
}

/// Whether the client chooses a time that may lie before the statement.
fn reads_past(plan: &Plan) -> bool {
    let of_select =
        |select: &SelectPlan| select.as_of.as_ref().is_some_and(|as_of| !as_of.at_least);
    match plan {
        Plan::Query(QueryPlan::Select(select)) => of_select(select),
        Plan::Query(QueryPlan::Subscribe(subscribe)) => subscribe.may_name_past(),
        Plan::Query(QueryPlan::CopyTo(copy)) => match &copy.source {
            CopyToSource::Select(select) => of_select(select),
            CopyToSource::Subscribe(subscribe) => subscribe.may_name_past(),
            CopyToSource::Statement(plan) => reads_past(plan),
        },
        Plan::Query(QueryPlan::Declare(declare)) => match &declare.source {
            DeclareSource::Select(select) => of_select(select),
            DeclareSource::Subscribe(subscribe) => subscribe.may_name_past(),
        },
        Plan::Query(QueryPlan::Explain(explain)) => reads_past(&explain.target),
        Plan::Write(WritePlan::With(with)) => {
            let parts = with
                .before
                .iter()
                .chain(&with.after)
                .flat_map(|part| part.plans());
            parts.chain([&*with.main]).any(reads_past)
        }
        Plan::Write(_) | Plan::Ddl(_) | Plan::Control(_) | Plan::Admin(_) | Plan::NoOp { .. } => {
            false
        }
    }
}

fn cannot_maintain(catalog: &Catalog, relation: &Item) -> SqlError {
    let name = name_of(catalog, &Subject::Item(relation.id));
    let message = format!("permission denied for all rows of {name}");
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        .with_detail("Materialized views, indexes of views and sinks cannot apply its policies.")
        .with_hint("Their owners must bypass its row-level security.")
}
