//! The changes that replacing a materialized view makes to one version of the catalog.

use crate::alter::restart_replans;
use crate::replace::replace_view;
use crate::{PlanOptions, plan_materialized_view};
use catalog::replacement::Replacement;
use catalog::replan::NextPlan;
use catalog::topic::Envelope;
use catalog::{Catalog, Item, ItemKind, Sink};
use executor::transaction::catalog_ops::has_other_dataflow;
use introspection::dataflows::cost_notices;
use plan::Dataflow;
use planner::plans::CreateDataflowPlan;
use planner::statement::definition::declared::index_form;
use planner::statement::definition::keys::is_unique_key;
use planner::statement::relies_on_key;
use repr::error::Result;
use repr::{GlobalId, Notice, SqlError, SqlState};
use session::Attempt;
use session::statement::subscription::dependencies::has_other_fields;
use state::command::CatalogOp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) struct Change {
    pub view: GlobalId,
    /// The notices that CREATE would send for the new definition.
    pub notices: Vec<Notice>,
    /// The view and the views and indexes that read it, as they are after the switch.
    items: Vec<Arc<Item>>,
    /// The members of `items` that get a new dataflow.
    rebuilt: BTreeMap<GlobalId, Arc<Item>>,
    retain_us: Option<u64>,
}

impl Change {
    /// # Errors
    /// If the view or one of its readers cannot be planned, or a reader relies on something that
    /// the new definition does not guarantee.
    pub fn plan(
        catalog: &Catalog,
        create: &CreateDataflowPlan,
        retain_us: Option<u64>,
        attempt: &Attempt<'_>,
    ) -> Result<Change> {
        let maker = PlanOptions::new(attempt);
        let (item, mir) = (create.item.clone(), create.mir.clone());
        let view = plan_materialized_view(catalog, item, mir, create.desc.types.clone(), &maker)?;
        let updated = |op| match op {
            CatalogOp::UpdateItem(item) if item.sink().is_none() => Some(item),
            _ => None,
        };
        let ops = replace_view(catalog, &view, &maker)?;
        let items: Vec<Arc<Item>> = ops.into_iter().filter_map(updated).collect();
        let mut replaced = catalog.clone();
        for item in &items {
            replaced.items.put(Arc::clone(item));
        }
        items
            .iter()
            .try_for_each(|item| check_readers(catalog, &replaced, item))?;
        let rebuilt = items
            .iter()
            .filter(|item| has_other_dataflow(catalog, item));
        Ok(Change {
            view: view.id,
            notices: cost_notices(catalog, &view),
            rebuilt: rebuilt.map(|item| (item.id, Arc::clone(item))).collect(),
            items,
            retain_us,
        })
    }

    /// The objects that the view's new definition reads.
    pub fn inputs(&self) -> BTreeSet<GlobalId> {
        let view = self.items.iter().find(|item| item.id == self.view);
        view.map(|view| view.depends_on.clone()).unwrap_or_default()
    }

    /// False if only texts change, or nothing.
    pub fn needs_dataflows(&self) -> bool {
        !self.rebuilt.is_empty()
    }

    /// The dataflows to build, with new ids.
    pub fn replacement(&self, statement: u64, catalog: &Catalog) -> Result<Replacement> {
        let mut plans = BTreeMap::new();
        let mut read = BTreeSet::new();
        for (item, id) in self.rebuilt.values().zip(catalog.next_id..) {
            let next = NextPlan::of(item, GlobalId(id));
            let next = next.ok_or_else(|| SqlError::internal("an object without a plan"))?;
            let dataflow = Dataflow::from_bytes(&next.plan.bytes);
            let dataflow = dataflow.map_err(|e| SqlError::internal(e.to_string()))?;
            read.extend(dataflow.indexes.into_keys().chain([item.id]));
            read.extend(&item.depends_on);
            plans.insert(item.id, next);
        }
        let read = catalog.with_inputs(read).into_iter();
        Ok(Replacement {
            statement,
            plans,
            versions: read.map(|item| (item.id, item.version)).collect(),
        })
    }

    /// Whether these are the dataflows that it needs.
    pub fn is_built_by(&self, pending: &Replacement) -> bool {
        let is_equal = |(item, next): (&Arc<Item>, &NextPlan)| {
            let plan = item.plan();
            plan.is_some_and(|plan| plan.hash == next.plan.hash && plan.shards == next.plan.shards)
        };
        self.rebuilt.keys().eq(pending.plans.keys())
            && (self.rebuilt.values().zip(pending.plans.values())).all(is_equal)
    }

    /// The operations of the switch. `take_over` makes the new dataflows serve, so the updates
    /// after it change no plan.
    pub fn ops(&self, take_over: Option<CatalogOp>, catalog: &Catalog) -> Vec<CatalogOp> {
        // A replan that is being built computes the old definition.
        let first = restart_replans(catalog, &self.items)
            .into_iter()
            .chain(take_over);
        let updates = self.items.iter().cloned().map(CatalogOp::UpdateItem);
        let retain = self.retain_us.map(|for_us| CatalogOp::Retain {
            item: self.view,
            for_us: Some(for_us),
        });
        first.chain(updates).chain(retain).collect()
    }
}

/// Refuses a materialized view's new definition if it lacks a key that a UNIQUE index or a sink
/// has, or may have NULLs or further fields that a sink cannot send.
fn check_readers(catalog: &Catalog, replaced: &Catalog, new: &Item) -> Result<()> {
    let old = catalog.item(new.id).map(|old| &old.kind);
    let (Some(ItemKind::MaterializedView(before)), ItemKind::MaterializedView(after)) =
        (old, &new.kind)
    else {
        return Ok(());
    };
    let loses_key = |columns: &[usize]| {
        let is_covered = |key: &Vec<usize>| key.iter().all(|column| columns.contains(column));
        before.unique_keys.iter().any(is_covered) && !after.unique_keys.iter().any(is_covered)
    };
    let refused = |kind: &str, reader: &Item, reason: String| {
        let (view, name) = (&new.name, &reader.name);
        let message = format!("the new definition of \"{view}\" does not fit {kind} \"{name}\"");
        let error = SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message);
        Err(error
            .with_detail(reason)
            .with_hint(format!("Change the query, or drop the {kind} first.")))
    };
    let not_unique = || "Its key is not known to be unique any more.".to_owned();
    for (reader, index) in catalog.indexes_on(new.id) {
        let columns: Vec<usize> = index.keys.iter().filter_map(|key| key.column).collect();
        if index_form(catalog.rules.of(new.id), reader.id).is_unique && loses_key(&columns) {
            return refused("index", reader, not_unique());
        }
    }
    for reader in catalog.dependents_of(new.id) {
        let Some(Sink {
            sent,
            encoding,
            registry,
            ..
        }) = reader.sink()
        else {
            continue;
        };
        if encoding.envelope == Envelope::Upsert
            && reader
                .sink()
                .is_some_and(|sink| relies_on_key(catalog, sink))
            && !is_unique_key(replaced, new, &encoding.key)
        {
            return refused("sink", reader, not_unique());
        }
        let mut columns = sent.iter().zip(&after.columns);
        if let Some((_, column)) = columns.find(|(sent, now)| has_other_fields(&sent.ty, &now.ty)) {
            let name = &column.name;
            let reason = format!("Column \"{name}\" contains a whole row, which gets more fields.");
            return refused("sink", reader, reason);
        }
        let mut columns = sent.iter().zip(&after.columns);
        let gets_nulls = columns.find(|(sent, now)| !sent.nullable && now.nullable);
        if let Some((_, column)) = gets_nulls.filter(|_| registry.is_some()) {
            let name = &column.name;
            let reason = format!("Column \"{name}\" may be NULL, which its Avro schema forbids.");
            return refused("sink", reader, reason);
        }
    }
    Ok(())
}
