//! Dataflows that read a dataflow which a statement replaces or drops.
//!
//! A running dataflow keeps the arrangements that it was built with. So it has to be replaced with
//! them, also if its own plan stays the same. Otherwise it would follow their old definitions until
//! its replica starts again.

use super::{PlanOptions, plan_again};
use catalog::{Catalog, Item, ItemKind, Plan};
use plan::Dataflow;
use plan::lir::ExportKind;
use repr::error::Result;
use repr::{ColumnType, GlobalId, SqlError, SqlType};
use state::command::CatalogOp;
use std::collections::BTreeSet;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The operations that update these items, and replace every dataflow that reads a replaced or
/// `dropped` one, directly or through others.
pub(super) fn update_ops(
    before: &Catalog,
    updates: Vec<Arc<Item>>,
    dropped: &BTreeSet<GlobalId>,
    maker: &PlanOptions<'_>,
) -> Result<Vec<CatalogOp>> {
    let mut order: Vec<GlobalId> = updates.iter().map(|item| item.id).collect();
    let given: BTreeSet<GlobalId> = order.iter().copied().collect();
    let differing = updates
        .iter()
        .filter(|item| is_planned_otherwise(before, item));
    let mut replaced: BTreeSet<GlobalId> = differing.map(|item| item.id).collect();
    let mut after = before.clone();
    after.items.extend(updates);
    let mut changed = &replaced | dropped;
    while !changed.is_empty() {
        let readers = importing(&after, &std::mem::take(&mut changed))?;
        let readers = readers
            .into_iter()
            .filter(|item| !dropped.contains(&item.id));
        for reader in readers.cloned().collect::<Vec<_>>() {
            let is_first = replaced.insert(reader.id);
            changed.extend(is_first.then_some(reader.id));
            if given.contains(&reader.id) {
                continue;
            }
            // The reader's inputs may be arranged by another key now.
            let planned = plan_again(&after, &reader, maker)?;
            changed.extend(is_planned_otherwise(&after, &planned).then_some(reader.id));
            order.extend(is_first.then_some(reader.id));
            after.items.put(Arc::new(planned));
        }
    }
    let update = |item: &Arc<Item>| {
        let mut item = Item::clone(item);
        let old = before.item(item.id).and_then(|old| old.plan());
        let is_replaced = replaced.contains(&item.id);
        if let Some((plan, old)) = plan_mut(&mut item).zip(old) {
            plan.hash = if is_replaced {
                xxh3_64_with_seed(&plan.bytes, old.hash)
            } else {
                old.hash
            };
        }
        CatalogOp::UpdateItem(Arc::new(item))
    };
    Ok(order
        .iter()
        .filter_map(|id| after.item(*id))
        .map(update)
        .collect())
}

/// `new` is `old` after a change to what it reads, with a new plan. Gives it back its dataflow if
/// the change makes no difference to what that has to do. `before` is the catalog without the
/// change.
pub(super) fn with_old_dataflow(
    before: &Catalog,
    old: &Item,
    mut new: Item,
    maker: &PlanOptions<'_>,
) -> Result<Item> {
    let (Some(stored), Some(wanted)) = (old.plan(), new.plan()) else {
        return Ok(new);
    };
    let wanted = work_of(wanted)?;
    if work_of(stored)? != wanted {
        // The stored plan may be an older release's, or older than some of the table's columns. So
        // the new one is also compared with what would be planned without the change.
        let without = plan_again(before, old, maker)?;
        if without.plan().map(work_of).transpose()? != Some(wanted) {
            return Ok(new);
        }
    }
    if let (ItemKind::MaterializedView(new), ItemKind::MaterializedView(old)) =
        (&mut new.kind, &old.kind)
    {
        new.arranged_by.clone_from(&old.arranged_by);
    }
    if let Some(plan) = plan_mut(&mut new) {
        plan.clone_from(stored);
    }
    Ok(new)
}

pub(super) fn dataflow_of(plan: &Plan) -> Result<Dataflow> {
    Dataflow::from_bytes(&plan.bytes).map_err(|error| SqlError::internal(error.to_string()))
}

/// Encodes a dataflow without its column types, and without the columns of a table after the last that it
/// reads. Neither affects what it computes.
fn work_of(plan: &Plan) -> Result<Vec<u8>> {
    let mut dataflow = dataflow_of(plan)?;
    let forget = |types: &mut Vec<ColumnType>| {
        let unknown = ColumnType::new(SqlType::Unknown, true);
        types.iter_mut().for_each(|ty| ty.clone_from(&unknown));
    };
    for source in dataflow.sources.values_mut() {
        let read = source.mfp.demand().last().map_or(0, |last| last + 1);
        source.mfp.permute_input(&|column| column, read);
        source.types.clear();
    }
    let indexes = dataflow.indexes.values_mut();
    indexes.for_each(|index| forget(&mut index.types));
    for export in &mut dataflow.exports {
        match &mut export.kind {
            ExportKind::Index { types, .. } | ExportKind::Subscribe { types, .. } => forget(types),
        }
    }
    dataflow.to_bytes()
}

/// Whether the item's plan does something else than the one in the catalog.
pub(super) fn is_planned_otherwise(catalog: &Catalog, item: &Item) -> bool {
    let old = catalog.item(item.id).and_then(|old| old.plan());
    item.plan().map(|plan| &plan.bytes) != old.map(|plan| &plan.bytes)
}

fn plan_mut(item: &mut Item) -> Option<&mut Plan> {
    match &mut item.kind {
        ItemKind::MaterializedView(view) => Some(&mut view.plan),
        ItemKind::Index(index) => Some(&mut index.plan),
        ItemKind::Table(_)
        | ItemKind::View(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => None,
    }
}

/// The items whose dataflows read one of these arrangements.
pub(super) fn importing<'a>(
    catalog: &'a Catalog,
    arrangements: &BTreeSet<GlobalId>,
) -> Result<Vec<&'a Arc<Item>>> {
    let mut found = vec![];
    for item in possible_importers(catalog, arrangements) {
        let Some(plan) = item.plan() else { continue };
        let dataflow = dataflow_of(plan)?;
        if dataflow.indexes.keys().any(|id| arrangements.contains(id)) {
            found.push(item);
        }
    }
    Ok(found)
}

/// A dataflow imports only arrangements of relations that its object depends on, so the plans of all
/// other objects need not be decoded.
fn possible_importers<'a>(
    catalog: &'a Catalog,
    arrangements: &BTreeSet<GlobalId>,
) -> Vec<&'a Arc<Item>> {
    // An object does not depend on the relations that the policies of its inputs read.
    if catalog.properties.has_security() && !arrangements.is_empty() {
        return catalog.items.maintained().collect();
    }
    let items = arrangements.iter().filter_map(|id| catalog.item(*id));
    let relations = items.filter_map(|item| match &item.kind {
        ItemKind::Index(index) => Some(index.on),
        ItemKind::MaterializedView(_) => Some(item.id),
        ItemKind::Table(_)
        | ItemKind::View(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => None,
    });
    catalog.with_dependents(relations.collect())
}
