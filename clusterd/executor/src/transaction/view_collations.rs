//! Stores the collations of the columns of views, so that a query of a view need not plan its definition for them.

use catalog::rules::Rule;
use catalog::{Catalog, Item};
use planner::statement::ddl::function::callers::may_call;
use planner::statement::view_collations;
use repr::error::Result;
use repr::{Feature, SqlError, SqlState};
use state::command::CatalogOp;
use std::sync::Arc;

/// The operations that give their collations to the views which `ops` create or redefine.
///
/// # Errors
/// 42P16 if an old column would get another one: the plans that read it have the old one.
pub(super) fn collation_ops(catalog: &Catalog, ops: &[CatalogOp]) -> Result<Vec<CatalogOp>> {
    let items = ops.iter().filter_map(|op| match op {
        CatalogOp::CreateItem(item) | CatalogOp::UpdateItem(item) => Some(item),
        _ => None,
    });
    let is_copy = ops
        .iter()
        .any(|op| matches!(op, CatalogOp::CreateDatabase(_)));
    // The new text of an old view then only follows a new name, so its collations stay.
    let has_rename = ops.iter().any(|op| is_rename(catalog, op));
    let views = Vec::from_iter(
        items
            .filter(|item| !has_rename || catalog.item(item.id).is_none())
            .filter(|item| may_have_new_collations(catalog, item)),
    );
    if views.is_empty() || is_copy || !catalog.level.has(Feature::Collations) {
        return Ok(vec![]);
    }
    let (mut after, mut added) = (catalog.clone(), vec![]);
    for op in ops {
        match op {
            CatalogOp::CreateItem(item) | CatalogOp::UpdateItem(item) => {
                after.items.put(Arc::clone(item))
            }
            CatalogOp::SetRules { table, rules } => {
                Arc::make_mut(&mut after.rules).set(*table, rules.clone())
            }
            CatalogOp::CreateSchema(schema) => {
                _ = after.schemas.insert(schema.id, Arc::new(schema.clone()))
            }
            _ => {}
        }
    }
    for view in views {
        let collations = view_collations(&after, view)?;
        check_old_columns(catalog, view, &collations)?;
        let mut rules = after.rules.of(view.id).to_vec();
        if !rules
            .iter()
            .filter(|rule| rule.as_collation().is_some())
            .eq(&collations)
        {
            rules.retain(|rule| rule.as_collation().is_none());
            rules.extend(collations);
            added.push(CatalogOp::SetRules {
                table: view.id,
                rules,
            });
        }
    }
    Ok(added)
}

fn is_rename(catalog: &Catalog, op: &CatalogOp) -> bool {
    match op {
        CatalogOp::UpdateItem(new) => catalog
            .item(new.id)
            .is_some_and(|old| (old.schema, &old.name) != (new.schema, &new.name)),
        CatalogOp::RenameItem { .. }
        | CatalogOp::UpdateSchema(_)
        | CatalogOp::UpdateDatabase(_)
        | CatalogOp::ChangeType(_)
        | CatalogOp::PutFunction(_) => true,
        _ => false,
    }
}

fn may_have_new_collations(catalog: &Catalog, view: &Item) -> bool {
    let old = catalog.item(view.id).and_then(|old| old.query_sql());
    let Some(sql) = view.query_sql().filter(|sql| old != Some(sql)) else {
        return false;
    };
    let has_collations = |id| {
        catalog
            .rules
            .of(id)
            .iter()
            .any(|rule| rule.as_collation().is_some())
            || catalog.default_collation_of(id).is_some()
    };
    sql.to_ascii_lowercase().contains("collate")
        || catalog.types.iter().any(|ty| !ty.collations.is_empty())
        // A function may return the rows of a table.
        || may_call(catalog, sql) && catalog.rules.iter().any(|(table, _)| has_collations(table))
        || view
            .depends_on
            .iter()
            .copied()
            .chain([view.id])
            .any(has_collations)
}

fn check_old_columns(catalog: &Catalog, view: &Item, collations: &[Rule]) -> Result<()> {
    let old_columns = catalog
        .item(view.id)
        .and_then(|old| old.columns())
        .unwrap_or_default();
    let order = |rules, column| {
        let name = catalog::collation::collation_of(rules, column)
            .or(catalog.default_collation_of(view.id));
        name.filter(|name| !planner::types::collation::is_by_bytes(name))
            .unwrap_or("C")
    };
    for (at, column) in old_columns.iter().enumerate() {
        let (old, new) = (order(catalog.rules.of(view.id), at), order(collations, at));
        if old != new {
            let message = format!(
                "cannot change collation of view column \"{}\" from \"{old}\" to \"{new}\"",
                column.name
            );
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
    }
    Ok(())
}
