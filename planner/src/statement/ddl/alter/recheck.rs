//! The dependents of columns whose types have changed: constraints, generated columns and indexes.
//!
//! Each must have a meaning for the new types. That is decided after all actions of the statement,
//! because an expression or a foreign key may fit only when all of its columns have changed.

use super::Draft;
use super::column::uses_own_column;
use crate::names::item_desc;
use crate::session::SessionView;
use crate::statement::ddl::rules::foreign_key::check_types;
use crate::statement::ddl::rules::is_immutable;
use crate::statement::ddl::rules::predicate_of_hidden;
use crate::statement::{RowRules, plan_stored_expr};
use catalog::rules::{GeneratedColumn, Rule};
use catalog::{Catalog, Item};
use plan::ScalarExpr;
use repr::{SqlError, SqlState, SqlType};
use std::slice;

pub(super) fn recheck(session: &SessionView<'_>, draft: &mut Draft) -> Result<(), SqlError> {
    if draft.typed.is_empty() {
        return Ok(());
    }
    let after = draft.catalog(session.catalog);
    let Some(table) = after.item(draft.item.id) else {
        return Ok(());
    };
    let rules = draft.rules.clone();
    for rule in &rules {
        match rule {
            Rule::Check(check) if check.columns.iter().any(|c| draft.typed.contains(c)) => {
                RowRules::planned(&after, table, slice::from_ref(rule), |_| false)?;
                if !draft.checked.contains(rule) {
                    draft.check_later(rule);
                }
            }
            Rule::Generated(generated) if draft.typed.contains(&generated.column) => {
                RowRules::planned(&after, table, slice::from_ref(rule), |_| false)?;
            }
            Rule::Generated(generated) if draft.table.columns[generated.column].is_hidden() => {
                let predicate = predicate_of_hidden(&rules, table, generated.column);
                let inputs = Vec::from_iter(predicate.into_iter().chain([generated.sql.as_str()]));
                if inputs.iter().any(|sql| is_affected(session, draft, sql)) {
                    let ty = index_expression_type(&after, table, &generated.sql)?;
                    recompute(session, draft, generated, &inputs, ty);
                }
            }
            Rule::IndexPredicate { sql, .. } if is_affected(session, draft, sql) => {
                let ty = index_expression_type(&after, table, sql)?;
                if ty != SqlType::Bool {
                    let ty = ty.base_name();
                    let message = format!("argument of WHERE must be type boolean, not type {ty}");
                    return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
                }
            }
            Rule::Check(_)
            | Rule::Generated(_)
            | Rule::IndexPredicate { .. }
            | Rule::ForeignKey(_)
            | Rule::IndexOrder { .. }
            | Rule::Declared(_)
            | Rule::Domain { .. } => {}
        }
    }
    let indexes = after.indexes_on(table.id);
    let kept = indexes.filter(|(item, _)| draft.broken.iter().all(|(id, _)| *id != item.id));
    for key in kept.flat_map(|(_, index)| &index.keys) {
        if key.column.is_none() && is_affected(session, draft, &key.sql) {
            index_expression_type(&after, table, &key.sql)?;
        }
    }
    let mut with_rules = after.clone();
    std::sync::Arc::make_mut(&mut with_rules.rules).set(table.id, rules);
    let mut exclusions = with_rules.exclusions_on(table.id);
    exclusions.try_for_each(|(index, _)| {
        crate::statement::ddl::exclusion::check_operators(&with_rules, table.id, index)
    })?;
    check_foreign_keys(&after, draft)
}

fn is_affected(session: &SessionView<'_>, draft: &Draft, sql: &str) -> bool {
    let mut typed = draft.typed.iter();
    typed.any(|column| uses_own_column(session, draft, sql, *column))
}

fn index_expression_type(after: &Catalog, table: &Item, sql: &str) -> Result<SqlType, SqlError> {
    let expr = plan_stored_expr(after, table.id, sql)?;
    let types = item_desc(table).unwrap_or_default().types;
    if !is_immutable(&expr, &types) {
        let message = "functions in index expression must be marked IMMUTABLE";
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(expr.typ(&types).ty)
}

/// Has the hidden column of a UNIQUE index computed again, unless its type and its inputs stay.
fn recompute(
    session: &SessionView<'_>,
    draft: &mut Draft,
    hidden: &GeneratedColumn,
    inputs: &[&str],
    ty: SqlType,
) {
    let mut rewritten = draft.retyped.iter();
    if rewritten.any(|(column, _)| {
        inputs
            .iter()
            .any(|sql| uses_own_column(session, draft, sql, *column))
    }) || draft.table.columns[hidden.column].ty != ty
    {
        draft
            .retyped
            .push((hidden.column, ScalarExpr::null(ty.clone())));
        draft.table.columns[hidden.column].ty = ty;
        draft.checked.push(Rule::Generated(hidden.clone()));
    }
}

/// Checks the types of the foreign keys from and to the table. The values are checked when the rows
/// are written.
fn check_foreign_keys(after: &Catalog, draft: &Draft) -> Result<(), SqlError> {
    let id = draft.item.id;
    let own = draft.rules.iter().filter_map(Rule::as_foreign_key);
    let is_dropped = |key| draft.unlinked.iter().any(|(dropped, _)| *dropped == key);
    let others = after.rules.references_to(id);
    let others = others.filter(|(from, key)| *from != id && !is_dropped(key.id));
    let columns = |table| after.item(table).and_then(|item| item.columns());
    for (from, key) in own.map(|key| (id, key)).chain(others) {
        let (Some(child), Some(parent)) = (columns(from), columns(key.references)) else {
            continue;
        };
        for (own, other) in key.columns.iter().zip(&key.referenced) {
            check_types(&key.name, &child[*own], &parent[*other], after.level)?;
        }
    }
    Ok(())
}
