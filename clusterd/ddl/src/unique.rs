//! UNIQUE indexes on materialized views whose keys do not follow from the query. The view's own
//! dataflow checks them ([`planner::statement::definition::unique`]), so it is replaced when such
//! an index is created or dropped.

use super::{PlanOptions, plan_again};
use catalog::{Catalog, Index, IndexKey, Item, ItemKind};
use executor::query::rows_of_part;
use plan::Mir;
use planner::plans::CreateIndexPlan;
use planner::statement::definition::declared::index_form;
use planner::statement::definition::unique::{duplicate_check, follows_from_query};
use planner::statement::plan_stored_query;
use repr::error::Result;
use repr::{Feature, GlobalId, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::transaction::failure::Failure;
use session::transaction::reads::UncheckedRead;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The query of a view with the checks of its indexes; `None` if it needs none.
pub(super) fn checked_query(
    catalog: &Catalog,
    view: &Item,
    query: &Mir,
    dropped: &BTreeSet<GlobalId>,
) -> Result<Option<Mir>> {
    let mut inputs = vec![];
    for (index, keys) in checked_indexes(catalog, view).filter(|(id, _)| !dropped.contains(id)) {
        // While it is planned again, a view has the name of its dataflow.
        let mut view = view.clone();
        if let Some(known) = catalog.item(view.id) {
            view.name.clone_from(&known.name);
        }
        let mut after = catalog.clone();
        after.items.put(Arc::new(view.clone()));
        inputs.push(duplicate_check(&after, &view, query, index, keys)?);
    }
    if inputs.is_empty() {
        return Ok(None);
    }
    inputs.insert(0, query.clone());
    Ok(Some(Mir::Union { inputs }))
}

/// The view of a new index with its new plan, if it has to check the index.
pub(super) fn view_with_check(
    catalog: &Catalog,
    create: &CreateIndexPlan,
    maker: &PlanOptions<'_>,
) -> Result<Option<Arc<Item>>> {
    let (Some((view, _)), Some(rules)) = (needs_check(catalog, create), &create.rules) else {
        return Ok(None);
    };
    let mut after = catalog.clone();
    after.items.put(Arc::new(create.item.clone()));
    Arc::make_mut(&mut after.rules).set(view.id, rules.clone());
    Ok(Some(Arc::new(plan_again(&after, view, maker)?)))
}

/// The views that check one of the indexes that `maker` hides, with their new plans.
pub(super) fn views_without_checks(
    catalog: &Catalog,
    maker: &PlanOptions<'_>,
) -> Result<Vec<Arc<Item>>> {
    let indexes = maker
        .hidden
        .iter()
        .filter_map(|id| as_index(catalog.item(*id)?));
    let indexed: BTreeSet<GlobalId> = indexes.map(|index| index.on).collect();
    let views = indexed
        .difference(&maker.hidden)
        .filter_map(|id| catalog.item(*id));
    let views = views
        .filter(|view| checked_indexes(catalog, view).any(|(id, _)| maker.hidden.contains(&id)));
    views
        .map(|view| plan_again(catalog, view, maker).map(Arc::new))
        .collect()
}

/// Refuses a new index if the view has duplicates now.
pub(super) async fn check_rows(
    attempt: &mut Attempt<'_>,
    create: &CreateIndexPlan,
    point: &ReadPoint,
    catalog: &Catalog,
) -> Result<(), Failure> {
    let Some((view, keys)) = needs_check(catalog, create) else {
        return Ok(());
    };
    // The view itself may not be built yet.
    let query = plan_stored_query(catalog, view.id, view.query_sql().unwrap_or_default())?;
    let check = duplicate_check(catalog, view, &query, create.item.id, keys)?;
    let scope = attempt.txn.reads_mut().open_scope();
    match rows_of_part(attempt, check, point).await {
        Ok(_) => {
            attempt
                .txn
                .reads_mut()
                .close_without_rows(scope, UncheckedRead::UniqueIndexOfView);
            Ok(())
        }
        Err(Failure::Sql(error)) if error.sqlstate == SqlState::UNIQUE_VIOLATION => {
            let message = format!("could not create unique index \"{}\"", create.item.name);
            Err(SqlError::new(error.sqlstate, message)
                .with_detail("Duplicate keys exist.")
                .into())
        }
        Err(failure) => Err(failure),
    }
}

fn needs_check<'a>(
    catalog: &'a Catalog,
    create: &'a CreateIndexPlan,
) -> Option<(&'a Item, &'a [IndexKey])> {
    let (view, keys) = (
        &**catalog.item(create.on)?,
        &as_index(&create.item)?.keys[..],
    );
    let is_unique = index_form(create.rules.as_ref()?, create.item.id).is_unique;
    (is_unique && !follows_from_query(view, keys)).then_some((view, keys))
}

fn checked_indexes<'a>(
    catalog: &'a Catalog,
    view: &'a Item,
) -> impl Iterator<Item = (GlobalId, &'a [IndexKey])> {
    let indexes = catalog
        .indexes_on(view.id)
        .map(|(item, index)| (item.id, &index.keys[..]));
    indexes.filter(|(id, keys)| {
        catalog.level.has(Feature::UniqueViewIndexes)
            && index_form(catalog.rules.of(view.id), *id).is_unique
            && !follows_from_query(view, keys)
    })
}

fn as_index(item: &Item) -> Option<&Index> {
    let ItemKind::Index(index) = &item.kind else {
        return None;
    };
    Some(index)
}
