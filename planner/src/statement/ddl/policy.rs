//! CREATE, ALTER and DROP POLICY.

pub mod dependencies;
pub(super) mod options;

use super::alter::names::{Changes, written};
use super::alter::owner::role_named;
use super::temporary::are_temporary;
use super::view::independent_text;
use crate::names::Relation;
use crate::plans::{AlterPlan, DdlPlan, Plan};
use crate::query::QueryContext;
use crate::query::mentions::Mentions;
use crate::query::row_security::{PREFIX, check_condition, mentions_of_condition};
use crate::session::SessionView;
use crate::statement::query::item_kind;
use catalog::security::{Policy, PolicyCommand};
use catalog::{Catalog, Item, ItemKind, Subject};
use repr::{Feature, GlobalId, Notice, SqlError, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::sql::{Ident, ObjectName};
use syntax::ast::{PolicyAction, PolicyClauses, PolicyStatement};
use syntax::name::{Name, quote};
use syntax::parse::fold;

/// The policies of a relation are one entry of the log, and one frame of a snapshot.
const POLICIES_MAX: usize = 250;
const CONDITIONS_BYTES_MAX: usize = 256 * 1024;

pub(crate) fn policy_statement(
    session: &SessionView<'_>,
    statement: &PolicyStatement,
) -> Result<Plan, SqlError> {
    let (
        catalog,
        PolicyStatement {
            name,
            relation,
            action,
        },
    ) = (session.catalog, statement);
    if *action == (PolicyAction::Drop { if_exists: true })
        && let Err(missing) = policy_named(session, name, relation)
        && missing.sqlstate != SqlState::INSUFFICIENT_PRIVILEGE
    {
        return Ok(Plan::NoOp {
            tag: "DROP POLICY".to_owned(),
            notices: vec![Notice::plain(format!("{}, skipping", missing.message))],
        });
    }
    let item = owned_relation(session, relation)?;
    let mut security = catalog.security_of(item.id).clone();
    let old = || policy_named(session, name, relation).map(|policy| Policy::clone(&policy));
    let tag = match action {
        PolicyAction::Create {
            is_permissive,
            command,
            clauses,
        } => {
            check_level(catalog)?;
            let policy = Policy {
                id: GlobalId(catalog.next_id),
                name: free_name(catalog, item, name)?,
                is_permissive: *is_permissive,
                command: *command,
                roles: BTreeSet::new(),
                using: None,
                check: None,
            };
            security.put(with_clauses(session, item, policy, clauses)?);
            "CREATE POLICY"
        }
        PolicyAction::Alter(clauses) => {
            security.put(with_clauses(session, item, old()?, clauses)?);
            "ALTER POLICY"
        }
        PolicyAction::Rename(to) => {
            security.put(Policy {
                name: free_name(catalog, item, to)?,
                ..old()?
            });
            "ALTER POLICY"
        }
        PolicyAction::Drop { .. } => {
            security.remove(old()?.id);
            "DROP POLICY"
        }
    };
    let bytes: usize = security
        .policies
        .iter()
        .flat_map(|policy| policy.conditions())
        .map(String::len)
        .sum();
    if tag != "DROP POLICY"
        && (security.policies.len() > POLICIES_MAX || bytes > CONDITIONS_BYTES_MAX)
    {
        let message = format!(
            "a relation can have at most {POLICIES_MAX} policies of {CONDITIONS_BYTES_MAX} bytes"
        );
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(Plan::Ddl(DdlPlan::Alter(AlterPlan {
        tag: Some(tag),
        security: Some(security),
        ..AlterPlan::of_items(item_kind(item), item.id, vec![])
    })))
}

pub(super) fn policy_named(
    session: &SessionView<'_>,
    name: &Ident,
    relation: &ObjectName,
) -> Result<Arc<Policy>, SqlError> {
    let (name, relation) = (fold(name), session.resolve(&Name::new(relation)?)?);
    let found = session.catalog.security_of(relation.id()).policy(&name);
    found.cloned().ok_or_else(|| {
        let message = format!(
            "policy \"{name}\" for table \"{}\" does not exist",
            relation.name()
        );
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

fn check_level(catalog: &Catalog) -> Result<(), SqlError> {
    if !catalog.level.has(Feature::RowSecurity) {
        return Err(SqlError::needs_upgrade("row-level security"));
    }
    Ok(())
}

fn owned_relation<'a>(
    session: &'a SessionView<'_>,
    name: &ObjectName,
) -> Result<&'a Arc<Item>, SqlError> {
    match session.resolve(&Name::new(name)?)? {
        Relation::Item(item) => {
            session.guard()?.check_owner(Subject::Item(item.id))?;
            check_takes_policies(item).map(|()| item)
        }
        Relation::Builtin(builtin) => {
            let message = format!(
                "permission denied: \"{}\" is a system catalog",
                builtin.name
            );
            Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
        }
    }
}

fn check_takes_policies(item: &Item) -> Result<(), SqlError> {
    if matches!(
        item.kind,
        ItemKind::Table(_) | ItemKind::MaterializedView(_)
    ) {
        return Ok(());
    }
    let message = format!("\"{}\" is not a table", item.name);
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

fn free_name(catalog: &Catalog, item: &Item, name: &Ident) -> Result<String, SqlError> {
    let name = fold(name);
    if catalog.security_of(item.id).policy(&name).is_none() {
        return Ok(name);
    }
    let message = format!(
        "policy \"{name}\" for table \"{}\" already exists",
        item.name
    );
    Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
}

fn with_clauses(
    session: &SessionView<'_>,
    item: &Item,
    mut policy: Policy,
    clauses: &PolicyClauses,
) -> Result<Policy, SqlError> {
    let PolicyClauses {
        roles,
        using,
        check,
    } = clauses;
    let misplaced = |message| Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    if check.is_some()
        && matches!(
            policy.command,
            Some(PolicyCommand::Select | PolicyCommand::Delete)
        )
    {
        return misplaced("WITH CHECK cannot be applied to SELECT or DELETE");
    }
    if using.is_some() && policy.command == Some(PolicyCommand::Insert) {
        return misplaced("only WITH CHECK expression allowed for INSERT");
    }
    let is_for_writes = check.is_some()
        || policy
            .command
            .is_some_and(|command| command != PolicyCommand::Select);
    if is_for_writes && item.plan().is_some() {
        let message = "a materialized view can only have policies for SELECT";
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    if let Some(roles) = roles {
        policy.roles = if roles.iter().any(|role| fold(role) == "public") {
            BTreeSet::new()
        } else {
            roles
                .iter()
                .map(|role| role_named(session, role))
                .collect::<Result<_, _>>()?
        };
    }
    for (stored, sql) in [(&mut policy.using, using), (&mut policy.check, check)] {
        if let Some(sql) = sql {
            // Positions would be those in the condition, not in the statement.
            *stored =
                Some(stored_condition(session, item, sql).map_err(SqlError::without_position)?);
        }
    }
    Ok(policy)
}

/// The text of a condition as it means the same to every session.
fn stored_condition(session: &SessionView<'_>, item: &Item, sql: &str) -> Result<String, SqlError> {
    let catalog = session.catalog;
    let mut planner = QueryContext::of_definition(session).with_reader(None);
    check_condition(&mut planner, item.id, sql)?;
    let sql = independent_text(sql, PREFIX.len() + 1, &planner)?;
    let mentions = mentions_of_condition(catalog, item.id, &sql)?;
    let read: Vec<GlobalId> = mentions
        .relations
        .iter()
        .map(|relation| relation.id)
        .collect();
    if catalog.temporary_schema_of(item).is_none() && are_temporary(session, &read) {
        return Err(SqlError::unsupported(
            "a policy of a permanent relation that reads a temporary one",
            "Keep the values of a session in a setting.",
        ));
    }
    let qualified = with_qualified_columns(item, &sql, &mentions);
    let is_same = mentions_of_condition(catalog, item.id, &qualified)
        .is_ok_and(|now| now.mean_the_same(&mentions));
    Ok(if is_same { qualified } else { sql })
}

/// Qualifies the relation's own columns if there are subqueries, whose tables may get columns with
/// the same names later.
fn with_qualified_columns(item: &Item, sql: &str, mentions: &Mentions) -> String {
    if mentions
        .relations
        .iter()
        .all(|relation| relation.place.is_empty())
    {
        return sql.to_owned();
    }
    let own = mentions
        .columns
        .iter()
        .filter(|column| column.of == 0 && column.qualifier.is_none());
    let starts = own.filter_map(|column| column.name.as_ref()?.start.checked_sub(PREFIX.len()));
    let changes: Changes = starts
        .map(|at| (at..at, format!("{}.", quote(&item.name))))
        .collect();
    written(sql, changes)
}
