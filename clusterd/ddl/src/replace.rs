//! CREATE OR REPLACE VIEW, which also updates everything that reads the view.

use super::readers::{update_ops, with_old_dataflow};
use super::{PlanOptions, plan_again};
use catalog::{Catalog, Item, ItemKind};
use repr::error::Result;
use repr::{GlobalId, SqlError, SqlType};
use session::statement::subscription::dependencies::has_other_fields;
use state::command::CatalogOp;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Replaces the definition of a view. In views that read it, updates which columns can be NULL.
/// Materialized views and indexes get a new plan.
pub(super) fn replace_view(
    catalog: &Catalog,
    view: &Item,
    maker: &PlanOptions<'_>,
) -> Result<Vec<CatalogOp>> {
    let updated = update_with_dependents(catalog, Arc::new(view.clone()), |after, item| {
        updated_item(catalog, after, item, maker)
    });
    update_ops(catalog, updated?, &BTreeSet::new(), maker)
}

/// The item, followed by everything that reads it, as `follow` updates that. `follow` gets the
/// catalog with the updates so far.
pub(super) fn update_with_dependents(
    catalog: &Catalog,
    item: Arc<Item>,
    follow: impl Fn(&Catalog, &Item) -> Result<Item>,
) -> Result<Vec<Arc<Item>>> {
    let mut after = catalog.clone();
    after.items.put(Arc::clone(&item));
    let mut updated = update_in_order(after, dependents(catalog, item.id), follow)?;
    updated.insert(0, item);
    Ok(updated)
}

/// Updates the `waiting` items with `follow`, each after its dependencies.
pub(super) fn update_in_order(
    mut catalog: Catalog,
    mut waiting: BTreeSet<GlobalId>,
    follow: impl Fn(&Catalog, &Item) -> Result<Item>,
) -> Result<Vec<Arc<Item>>> {
    let mut updated = vec![];
    loop {
        let mut items = waiting.iter().filter_map(|id| catalog.item(*id));
        let Some(ready) = items.find(|item| item.depends_on.is_disjoint(&waiting)) else {
            break;
        };
        let item = Arc::new(follow(&catalog, ready)?);
        waiting.remove(&item.id);
        catalog.items.put(Arc::clone(&item));
        updated.push(item);
    }
    Ok(updated)
}

/// Updates an item to the definitions that it reads now. `before` is the catalog with the old ones:
/// it has the columns that a `*` in the item's query stands for.
pub(super) fn updated_item(
    before: &Catalog,
    catalog: &Catalog,
    item: &Item,
    maker: &PlanOptions<'_>,
) -> Result<Item> {
    // A column that contains a whole row gets the fields that the row has now.
    with_types(before, catalog, item, maker, has_other_fields)
}

/// As [`updated_item`], after its inputs have got other types. A view gets the types of its query.
pub(super) fn retyped_item(
    before: &Catalog,
    catalog: &Catalog,
    old: &Item,
    maker: &PlanOptions<'_>,
) -> Result<Item> {
    let retyped = with_changed_types(before, catalog, old).and_then(|item| {
        let mut catalog = catalog.clone();
        catalog.items.put(Arc::new(item.clone()));
        with_types(before, &catalog, &item, maker, |_, _| true)
    });
    let new = retyped.map_err(|error| {
        let message = format!(
            "\"{}\" does not fit the upstream's new types: {}",
            old.name, error.message
        );
        SqlError::new(error.sqlstate, message).with_hint(
            "Replace it by a definition that fits both types. The table is then copied again.",
        )
    })?;
    let mut columns = old
        .columns()
        .unwrap_or_default()
        .iter()
        .zip(new.columns().unwrap_or_default());
    if columns.all(|(old, new)| old.ty.widens_to(&new.ty)) {
        with_old_dataflow(before, old, new, maker)
    } else {
        Ok(new)
    }
}

/// A stored query is cast to the types of its view, which an older release may have chosen. So a column
/// gets another type only if the query has another one for it in `catalog` than in `before`.
fn with_changed_types(before: &Catalog, catalog: &Catalog, old: &Item) -> Result<Item> {
    let (mut item, mut bare) = (old.clone(), old.clone());
    let Some((columns, sql)) = view_parts(&mut item) else {
        return Ok(item);
    };
    // Nothing is cast for a view without columns.
    if let Some((columns, _)) = view_parts(&mut bare) {
        columns.clear();
    }
    let bare = Arc::new(bare);
    let sql = planner::statement::stable_query(before, old.id, sql)?;
    let types_in = |catalog: &Catalog| {
        let mut catalog = catalog.clone();
        catalog.items.put(Arc::clone(&bare));
        planner::statement::plan_stored_query(&catalog, old.id, &sql).map(|query| query.types())
    };
    let (was, is) = (types_in(before)?, types_in(catalog)?);
    // A star of release 0.1.0 may have come to stand for more columns, whose places are unknown here.
    if is.len() == columns.len() {
        for (column, (was, is)) in columns.iter_mut().zip(was.into_iter().zip(is)) {
            if was.ty != is.ty {
                column.ty = is.ty;
            }
        }
    }
    Ok(item)
}

/// The columns and the query of a view or a materialized view.
fn view_parts(item: &mut Item) -> Option<(&mut Vec<catalog::Column>, &mut String)> {
    match &mut item.kind {
        ItemKind::View(view) => Some((&mut view.columns, &mut view.query_sql)),
        ItemKind::MaterializedView(view) => Some((&mut view.columns, &mut view.query_sql)),
        ItemKind::Index(_)
        | ItemKind::Table(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => None,
    }
}

/// `takes` says whether a column of the first type takes the second one, which its query has now.
fn with_types(
    before: &Catalog,
    catalog: &Catalog,
    item: &Item,
    maker: &PlanOptions<'_>,
    takes: fn(&SqlType, &SqlType) -> bool,
) -> Result<Item> {
    let mut item = item.clone();
    if matches!(item.kind, ItemKind::Index(_)) {
        return plan_again(catalog, &item, maker);
    }
    let id = item.id;
    let Some((columns, sql)) = view_parts(&mut item) else {
        return Ok(item);
    };
    *sql = planner::statement::stable_query(before, id, sql)?;
    let query = planner::statement::plan_stored_query(catalog, id, sql)?;
    for (column, ty) in columns.iter_mut().zip(query.types()) {
        column.nullable = ty.nullable;
        if takes(&column.ty, &ty.ty) {
            column.ty = ty.ty;
        }
    }
    item.create_sql = planner::statement::create_sql(catalog, &item);
    if item.plan().is_none() {
        return Ok(item);
    }
    let mut after = catalog.clone();
    after.items.put(Arc::new(item.clone()));
    plan_again(&after, &item, maker)
}

/// Everything that reads the item, directly or through others.
pub(super) fn dependents(catalog: &Catalog, id: GlobalId) -> BTreeSet<GlobalId> {
    let mut found = BTreeSet::new();
    let mut queue = vec![id];
    while let Some(id) = queue.pop() {
        for item in catalog.items.values() {
            if item.depends_on.contains(&id) && found.insert(item.id) {
                queue.push(item.id);
            }
        }
    }
    found
}
