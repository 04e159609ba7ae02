//! The plans of materialized views and indexes as users see them: in EXPLAIN, in system relations,
//! and in the notices of CREATE.

use catalog::item::keys_of;
use catalog::{Catalog, Column, Item, ItemKind};
use node::cost::{Cost, costly_operators, has_few_rows};
use plan::Dataflow;
use plan::explain::Names;
use planner::statement::PAIRS;
use repr::{GlobalId, Notice};
use std::collections::{BTreeMap, BTreeSet};

/// The plan that is stored for an object; `None` if it has none that this release can read.
pub fn stored_dataflow(item: &Item) -> Option<Dataflow> {
    Dataflow::from_bytes(&item.plan()?.bytes).ok()
}

/// The operators of a dataflow that cost more than what changed, by their numbers.
pub fn costs(catalog: &Catalog, dataflow: &Dataflow) -> BTreeMap<usize, Cost> {
    let keys = |id| unique_keys(catalog, id);
    // The plan of an imported view may show what its keys do not, such as that it has a single row.
    let is_small = |id| {
        let mut imports = dataflow.indexes.iter();
        let import = imports.find(|(_, import)| import.on == id);
        let plan = import.and_then(|(export, _)| stored_dataflow(catalog.item(*export)?));
        plan.is_some_and(|plan| has_few_rows(&plan, &keys))
    };
    costly_operators(dataflow, &|id| {
        if is_small(id) { vec![vec![]] } else { keys(id) }
    })
}

fn unique_keys(catalog: &Catalog, relation: GlobalId) -> Vec<Vec<usize>> {
    let Some(item) = catalog.item(relation) else {
        return vec![];
    };
    if let ItemKind::MaterializedView(view) = &item.kind {
        return view.unique_keys.clone();
    }
    keys_of(item)
        .iter()
        .map(|key| key.columns.clone())
        .collect()
}

/// One notice for each kind of costly operator in the plan of a new object.
pub fn cost_notices(catalog: &Catalog, item: &Item) -> Vec<Notice> {
    let costs = stored_dataflow(item).map(|dataflow| costs(catalog, &dataflow));
    let kinds: BTreeSet<Cost> = costs.into_iter().flat_map(BTreeMap::into_values).collect();
    let notice = |cost: Cost| Notice {
        hint: Some(cost.hint().to_owned()),
        ..Notice::plain(format!(
            "updates of \"{}\" may be slow: {}",
            item.name,
            cost.description()
        ))
    };
    kinds.into_iter().map(notice).collect()
}

/// The same for a dataflow that belongs to no object yet.
pub fn cost_descriptions(catalog: &Catalog, dataflow: &Dataflow) -> Vec<String> {
    let kinds = BTreeSet::from_iter(costs(catalog, dataflow).into_values());
    let describe = |cost: Cost| format!("Updates may be slow: {}.", cost.description());
    kinds.into_iter().map(describe).collect()
}

/// Names of catalog objects, as shown in plans.
pub struct CatalogNames<'a>(pub &'a Catalog);

impl Names for CatalogNames<'_> {
    fn object(&self, id: GlobalId) -> Option<String> {
        match self.0.item(id) {
            Some(item) => {
                let schema = self.0.schemas.get(&item.schema)?;
                Some(format!("{}.{}", schema.name, item.name))
            }
            None if id == PAIRS => Some("the stored and the proposed rows".to_owned()),
            None => planner::builtin::by_id(id).map(|r| format!("{}.{}", r.schema, r.name)),
        }
    }

    fn columns(&self, id: GlobalId) -> Option<Vec<String>> {
        match self.0.item(id) {
            Some(item) => item
                .columns()
                .map(|columns| columns.iter().map(shown_name).collect()),
            None => planner::builtin::by_id(id).map(|r| r.desc.names.clone()),
        }
    }
}

fn shown_name(column: &Column) -> String {
    if column.is_dropped() {
        "(dropped)".to_owned()
    } else {
        column.name.clone()
    }
}
