//! The policies of the table that a statement writes.
//!
//! | statement | searches through USING of | fails for a row that violates |
//! |---|---|---|
//! | INSERT | | WITH CHECK of INSERT |
//! | UPDATE | UPDATE | WITH CHECK of UPDATE |
//! | DELETE | DELETE | |
//! | ON CONFLICT DO UPDATE | | USING and WITH CHECK of UPDATE |
//! | MERGE | | the conditions of the action |
//!
//! New rows must also satisfy the conditions of the views that have WITH CHECK OPTION.
//!
//! If the statement names a column of the table, the policies for SELECT apply as well. That is
//! known only after all its expressions are planned, so the functions here are called last.

use super::Target;
use super::session_relations::{CHECKED_ROWS, TARGET_ROWS};
use super::writable::ViewMapping;
use crate::hir::{Hir, HirScalar};
use crate::lower::lower;
use crate::names::Relation;
use crate::plans::{CheckedRows, MergeClausePlan, MergeKind, PolicyCheck};
use crate::query::needs::is_target_read;
use crate::query::row_security::{PolicyCondition, RelationPolicies, schema_name};
use crate::query::{QueryContext, stored_hir};
use crate::scope::Scope;
use catalog::security::PolicyClause::{self, Using, WithCheck};
use catalog::security::PolicyCommand::{self, Delete, Insert, Select, Update};
use fault_injection::Bug;
use repr::{Datum, SqlError, SqlState, SqlType};

pub(super) struct TargetPolicies<'a> {
    table: &'a str,
    /// `None`: the writer is not restricted.
    policies: Option<RelationPolicies<'a>>,
    rows: Hir,
    scope: Scope,
    is_read: bool,
    /// The conditions of WITH CHECK OPTION, each with its error.
    of_views: Vec<(HirScalar, SqlError)>,
}

impl<'a> TargetPolicies<'a> {
    pub fn new(planner: &'a QueryContext<'a>, target: &'a Target<'a>) -> Result<Self, SqlError> {
        let (catalog, item) = (planner.session.catalog, target.item);
        let view = target
            .views()
            .last()
            .and_then(|id| catalog.item(*id))
            .map(|view| &**view);
        let (rows, scope) = stored_hir(&Relation::Item(item), schema_name(catalog, item))?;
        let of_views = target
            .shown
            .as_ref()
            .map(ViewMapping::checked)
            .unwrap_or_default();
        if let Some(shown) = target.shown.as_ref().filter(|_| !of_views.is_empty()) {
            planner.add_needs(&shown.needs);
        }
        Ok(TargetPolicies {
            of_views,
            table: &item.name,
            policies: RelationPolicies::of(planner, item, view),
            rows,
            scope,
            is_read: is_target_read(planner) && !Bug::WriteIgnoresSelectPolicies.is_active(),
        })
    }

    /// Replaces [`TARGET_ROWS`] by the rows that the statement may find.
    pub fn search(&self, mut query: Hir, command: Option<PolicyCommand>) -> Result<Hir, SqlError> {
        let commands = Vec::from_iter(command.into_iter().chain(self.is_read.then_some(Select)));
        let rows = match &self.policies {
            Some(policies) => policies.filter(self.rows.clone(), &self.scope, &commands)?,
            None => self.rows.clone(),
        };
        query.visit_mut(0, &mut |node, _| {
            if matches!(
                node,
                Hir::Get {
                    id: TARGET_ROWS,
                    ..
                }
            ) {
                *node = rows.clone();
            }
        });
        Ok(query)
    }

    /// `updates`: it has ON CONFLICT DO UPDATE.
    pub fn of_insert(&self, updates: bool) -> Result<Vec<PolicyCheck>, SqlError> {
        let mut checks = Vec::from_iter(self.check(
            CheckedRows::Inserted,
            &self.with_select(WithCheck(Insert)),
            "new",
        )?);
        if updates {
            checks.extend(self.check(
                CheckedRows::BeforeUpdate,
                &self.with_select(Using(Update)),
                "new",
            )?);
            checks.extend(self.of_updated_rows()?);
        }
        checks.extend(self.of_views()?);
        Ok(checks)
    }

    pub fn of_update(&self) -> Result<Vec<PolicyCheck>, SqlError> {
        Ok(self
            .of_updated_rows()?
            .into_iter()
            .chain(self.of_views()?)
            .collect())
    }

    fn of_updated_rows(&self) -> Result<Option<PolicyCheck>, SqlError> {
        self.check(
            CheckedRows::Updated,
            &self.with_select(WithCheck(Update)),
            "new",
        )
    }

    fn of_views(&self) -> Result<Option<PolicyCheck>, SqlError> {
        let (conditions, errors): (Vec<_>, _) = self.of_views.iter().cloned().unzip();
        (!conditions.is_empty())
            .then(|| row_check(CheckedRows::Stored, &self.scope, conditions, errors))
            .transpose()
    }

    pub fn of_merge(&self, clauses: &[MergeClausePlan]) -> Result<Vec<PolicyCheck>, SqlError> {
        let has = |kind| clauses.iter().any(|clause| clause.kind == kind);
        let mut checks = vec![];
        if has(MergeKind::Update) {
            checks.extend(self.check(CheckedRows::BeforeUpdate, &[Using(Update)], "target")?);
            checks.extend(self.of_update()?);
        }
        if has(MergeKind::Delete) {
            checks.extend(self.check(CheckedRows::Deleted, &[Using(Delete)], "target")?);
        }
        if Bug::MergeIgnoresPolicies.is_active() {
            checks.clear();
        }
        if has(MergeKind::Insert) {
            checks.extend(self.check(CheckedRows::Inserted, &[WithCheck(Insert)], "new")?);
        }
        Ok(checks)
    }

    fn with_select(&self, clause: PolicyClause) -> Vec<PolicyClause> {
        [clause]
            .into_iter()
            .chain(self.is_read.then_some(Using(Select)))
            .collect()
    }

    /// `adjective` describes the row in errors.
    fn check(
        &self,
        rows: CheckedRows,
        clauses: &[PolicyClause],
        adjective: &str,
    ) -> Result<Option<PolicyCheck>, SqlError> {
        let Some(policies) = &self.policies else {
            return Ok(None);
        };
        // NOT NULL is checked later.
        let mut scope = self.scope.clone();
        scope
            .columns
            .iter_mut()
            .for_each(|column| column.ty.nullable = true);
        let (mut conditions, mut errors) = (vec![], vec![]);
        for clause in clauses {
            for PolicyCondition { policy, condition } in policies.conditions(&scope, *clause)? {
                if !conditions.contains(&condition) {
                    conditions.push(condition);
                    errors.push(self.violation(rows, adjective, policy));
                }
            }
        }
        row_check(rows, &scope, conditions, errors).map(Some)
    }

    fn violation(&self, rows: CheckedRows, adjective: &str, policy: Option<String>) -> SqlError {
        let policy = policy.map_or(String::new(), |name| format!(" \"{name}\""));
        let clause = match rows {
            CheckedRows::Inserted | CheckedRows::Updated | CheckedRows::Stored => "",
            CheckedRows::BeforeUpdate | CheckedRows::Deleted => " (USING expression)",
        };
        let message = format!(
            "{adjective} row violates row-level security policy{policy}{clause} for table \"{}\"",
            self.table
        );
        SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
    }
}

/// The check that fails with the error of the first condition that a row does not satisfy.
fn row_check(
    rows: CheckedRows,
    scope: &Scope,
    conditions: Vec<HirScalar>,
    errors: Vec<SqlError>,
) -> Result<PolicyCheck, SqlError> {
    let first_violated = conditions.into_iter().enumerate().rfold(
        HirScalar::null(SqlType::Int32),
        |later, (index, condition)| HirScalar::If {
            cond: Box::new(condition),
            then: Box::new(later),
            els: Box::new(HirScalar::literal(
                Datum::Int32(index as i32),
                SqlType::Int32,
            )),
        },
    );
    let checked = Hir::Get {
        id: CHECKED_ROWS,
        types: scope.types(),
        keys: vec![],
    };
    let is_violated = HirScalar::call("is_not_null", vec![HirScalar::column(0)], SqlType::Bool);
    let violations = checked
        .map(vec![first_violated])
        .project(vec![scope.columns.len()])
        .filter(vec![is_violated]);
    Ok(PolicyCheck {
        rows,
        violations: lower(violations)?,
        errors,
    })
}
