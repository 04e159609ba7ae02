//! INSERT ... ON CONFLICT.
//!
//! The plan does not look for existing rows: the executor finds them by their keys, and gives each
//! with the proposed row to the query of DO UPDATE.

use super::Target;
use super::session_relations::PAIRS;
use crate::hir::Hir;
use crate::hir::HirScalar;
use crate::lower::lower_scalar;
use crate::plans::{ConflictPlan, ConflictUpdate};
use crate::query::from::check_duplicates;
use crate::query::function::sequence_fn::reset_sequence_use;
use crate::query::needs::{note_target_read, watch_alias};
use crate::query::{self, QueryContext, desc_scope};
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement::ddl::rules::{key_parts, predicate_of};
use crate::statement::dml::{assigned_row, target_scope};
use crate::statement::plan_stored_expr;
use crate::statement::rights::Columns;
use crate::statement::volatile_calls::lower_rows;
use catalog::KeyConstraint;
use plan::ScalarExpr;
use repr::{SqlError, SqlState, SqlType};
use std::collections::BTreeSet;
use syntax::ast::clauses::Inference;
use syntax::ast::position;
use syntax::ast::sql::{ConflictTarget, DoUpdate, OnConflict, OnConflictAction};
use syntax::name::Name;
use syntax::parse::fold;

/// `scope` has the table's columns.
pub(crate) fn on_conflict(
    session: &SessionView<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    scope: &Scope,
    on: &OnConflict,
    inference: Option<&Inference>,
) -> Result<ConflictPlan, SqlError> {
    let has_target = on.conflict_target.is_some() || inference.is_some();
    let exclusions = exclusion_arbiters(session, target, on, has_target)?;
    let arbiters = match inference {
        _ if has_target && !exclusions.is_empty() => vec![],
        Some(inference) => inferred(session, planner, target, scope, inference)?,
        None => arbiters(target, on.conflict_target.as_ref())?,
    };
    check_arbiters(target, &arbiters)?;
    if has_target {
        // The statement tells which values of these keys are taken.
        let columns = arbiters
            .iter()
            .flat_map(|key| &target.table.keys[*key].columns);
        let computed = exclusions
            .iter()
            .flat_map(|index| session.catalog.rules.computed_of(target.item.id, *index));
        let of_exclusions = computed.flat_map(|computed| computed.input_columns());
        note_target_read(planner, &Columns::of(columns.copied().chain(of_exclusions)));
    }
    let update = match &on.action {
        OnConflictAction::DoNothing => None,
        OnConflictAction::DoUpdate(_) if !has_target => {
            let message =
                "ON CONFLICT DO UPDATE requires inference specification or constraint name";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message)
                .with_hint("For example, ON CONFLICT (column_name)."));
        }
        OnConflictAction::DoUpdate(update) => {
            Some(conflict_update(session, planner, target, scope, update)?)
        }
    };
    Ok(ConflictPlan {
        arbiters,
        exclusions,
        update,
    })
}

/// The EXCLUDE constraint that the target names, or all of the table's if there is no target.
fn exclusion_arbiters(
    session: &SessionView<'_>,
    target: &Target<'_>,
    on: &OnConflict,
    has_target: bool,
) -> Result<Vec<repr::GlobalId>, SqlError> {
    let named = match &on.conflict_target {
        Some(ConflictTarget::OnConstraint(name)) => Some(Name::new(name)?.name),
        Some(ConflictTarget::Columns { .. }) | None => None,
    };
    let all = session.catalog.exclusions_on(target.item.id);
    let chosen = all.filter(|(index, _)| !has_target || named.as_ref() == Some(&index.name));
    let each = chosen.map(|(index, exclusion)| {
        if exclusion.deferral != catalog::rules::Deferral::NotDeferrable {
            return Err(deferrable_arbiter());
        }
        if has_target && matches!(on.action, OnConflictAction::DoUpdate(_)) {
            let message = "ON CONFLICT DO UPDATE not supported with exclusion constraints";
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        Ok(index.id)
    });
    each.collect()
}

fn conflict_update(
    session: &SessionView<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    scope: &Scope,
    update: &DoUpdate,
) -> Result<ConflictUpdate, SqlError> {
    let arity = target.desc.arity();
    let mut excluded = match target.shown {
        Some(_) => target_scope(session, target, Some("excluded".to_owned())),
        None => desc_scope(&target.desc, None, "excluded"),
    };
    // The proposed row has defaults and the values of triggers, so reading it needs SELECT.
    for (proposed, stored) in excluded.columns.iter_mut().zip(&scope.columns) {
        proposed.origin = stored.origin;
        proposed.collation = stored.collation.clone();
    }
    watch_alias(planner, &excluded);
    check_duplicates(scope, &excluded)?;
    let both = scope.clone().concat(excluded);
    let number = 2 * arity;
    let mut types = both.types();
    types.push(SqlType::Int64.nullable(false));
    let mut pairs = Hir::Get {
        id: PAIRS,
        types,
        keys: vec![vec![number]],
    };
    reset_sequence_use(planner);
    let selection = update.selection.as_ref();
    let mut predicate = selection
        .map(|selection| query::condition(planner, selection, &both, "WHERE"))
        .transpose()?;
    if let Some(view) = target
        .shown
        .as_ref()
        .filter(|view| !view.conditions.is_empty())
    {
        // The row is found by its key in the table. One that the view hides must be neither read
        // nor changed.
        planner.add_needs(&view.needs);
        predicate = Some(view.refusing_hidden_rows(predicate.unwrap_or(HirScalar::bool(true))));
    }
    if let Some(predicate) = predicate {
        pairs = pairs.filter(predicate.into_conjuncts());
    }
    let (new, assigned) = assigned_row(session, planner, target, &both, &update.assignments)?;
    let new_columns = number + 1..number + 1 + arity;
    let rows = pairs
        .map(new)
        .project(new_columns.chain([number]).collect());
    let (rows, sequences) = lower_rows(planner, rows, arity + 1)?;
    Ok(ConflictUpdate {
        rows,
        sequences,
        assigned,
    })
}

/// The keys with these elements, in any order, whose WHERE clause follows from the given one.
/// Without one, a key contains every row, and is enough alone.
fn inferred(
    session: &SessionView<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    scope: &Scope,
    inference: &Inference,
) -> Result<Vec<usize>, SqlError> {
    let types = scope.types();
    let mut elements = vec![];
    for element in &inference.elements {
        let typed = query::scalar(planner, element, scope, "index expressions")?;
        let typed = planner.coercer().concrete(typed)?;
        elements.push(lower_scalar(typed.expr, &types)?);
    }
    let mut given = vec![];
    if let Some(predicate) = &inference.predicate {
        let typed = query::scalar(planner, predicate, scope, "index predicates")?;
        let condition = planner.coercer().boolean(typed, "WHERE")?;
        given = lower_scalar(condition, &types)?.into_conjuncts();
    }
    let catalog = session.catalog;
    let (rules, id) = (catalog.rules.of(target.item.id), target.item.id);
    let mut found = vec![];
    for (number, key) in target.table.keys.iter().enumerate() {
        let parts = key_parts(rules, target.item, key).into_iter();
        let parts = parts.map(|part| {
            if part.is_plain {
                Ok(ScalarExpr::Column(part.column))
            } else {
                plan_stored_expr(catalog, id, &part.sql)
            }
        });
        let parts = parts.collect::<Result<Vec<_>, _>>()?;
        let same = parts.iter().all(|part| elements.contains(part))
            && elements.iter().all(|element| parts.contains(element));
        if !same {
            continue;
        }
        let Some(predicate) = predicate_of(rules, key.id) else {
            return Ok(vec![number]);
        };
        let needed = plan_stored_expr(catalog, id, predicate)?.into_conjuncts();
        if needed.iter().all(|condition| given.contains(condition)) {
            found.push(number);
        }
    }
    if found.is_empty() {
        Err(no_arbiter())
    } else {
        Ok(found)
    }
}

/// Duplicates of a deferrable key may be there for a while, so nothing can be decided by it.
fn check_arbiters(target: &Target<'_>, arbiters: &[usize]) -> Result<(), SqlError> {
    let keys = &target.table.keys;
    if arbiters.iter().any(|key| keys[*key].kind.is_deferrable()) {
        return Err(deferrable_arbiter());
    }
    Ok(())
}

fn deferrable_arbiter() -> SqlError {
    SqlError::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters",
    )
}

fn no_arbiter() -> SqlError {
    let message =
        "there is no unique or exclusion constraint matching the ON CONFLICT specification";
    SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
}

/// The constraints that ON CONFLICT names. If several cover the same columns, one is enough: they
/// are violated together.
fn arbiters(target: &Target<'_>, on: Option<&ConflictTarget>) -> Result<Vec<usize>, SqlError> {
    let keys = &target.table.keys;
    match on {
        None => Ok((0..keys.len()).collect()),
        Some(ConflictTarget::OnConstraint(name)) => {
            let name = Name::new(name)?;
            let mut keys = keys.iter();
            let found = keys.position(|key| key.kind.is_constraint() && key.name == name.name);
            found.map(|key| vec![key]).ok_or_else(|| {
                let message = format!(
                    "constraint \"{}\" for table \"{}\" does not exist",
                    name.name, target.item.name
                );
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            })
        }
        // The parser takes a target with WHERE apart before sqlparser sees it.
        Some(ConflictTarget::Columns {
            predicate: Some(_), ..
        }) => Err(no_arbiter()),
        Some(ConflictTarget::Columns {
            columns: idents,
            predicate: None,
        }) => {
            let mut columns = BTreeSet::new();
            for ident in idents {
                let name = fold(ident);
                let column = target.column(ident).map_err(|_| {
                    let message = format!("column \"{name}\" does not exist");
                    SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(position(ident.span))
                })?;
                columns.insert(column);
            }
            let has_these = |key: &KeyConstraint| {
                key.columns.iter().copied().collect::<BTreeSet<_>>() == columns
            };
            let found = keys.iter().position(has_these);
            found.map(|key| vec![key]).ok_or_else(no_arbiter)
        }
    }
}
