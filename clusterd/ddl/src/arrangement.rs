//! Decides which indexes on tables have an arrangement, which is a copy of the table in memory.
//!
//! Queries read an index from the table's own storage. So by default it is arranged *on demand*: the
//! statement that creates a view which can join by it gives it an arrangement, and that ends with
//! its last reader. Other indexes keep theirs unless their table outgrows memory.
//!
//! The dataflow of an index without an arrangement reads nothing and holds only an error, so CLUSTERs
//! need not know such indexes, and a plan that still names one cannot get wrong rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::rules::{Attribute, Rule};
use catalog::{Catalog, Index, Item, ItemKind};
use fault_injection::Bug;
use optimizer::access::catalog::is_unarranged;
use plan::Dataflow;
use plan::lir::Node;
use plan::mir::Id;
use repr::error::Result;
use repr::{Feature, GlobalId, Notice};
use session::adapter::Adapter;
use state::State;
use state::command::CatalogOp;
use table_engine::table::TableIndex;

use crate::readers::{dataflow_of, update_ops};
use crate::{PlanOptions, plan_again};

/// An index on a larger table gets an arrangement only with IN CLUSTER.
const ARRANGED_BYTES_MAX: u64 = 1 << 30;
/// Approximate memory for merging an arrangement, as a multiple of the size of its rows.
const MEMORY_FACTOR: u64 = 3;

/// Compares the sizes of tables with the memory of CLUSTERs.
pub struct ArrangementPolicy<'a> {
    adapter: &'a Adapter,
    state: Arc<State>,
}

impl<'a> ArrangementPolicy<'a> {
    pub fn new(adapter: &'a Adapter, state: &Arc<State>) -> Self {
        let state = Arc::clone(state);
        ArrangementPolicy { adapter, state }
    }

    /// Takes the arrangement from a new index unless it needs one. `catalog` has the index and its
    /// rules, and gets the changes.
    pub(crate) fn adapt_new(
        &self,
        catalog: &mut Catalog,
        item: &Item,
        wants_arrangement: bool,
    ) -> Result<Option<Notice>> {
        let Some(index) = as_index(item) else {
            return Ok(None);
        };
        let has_tree = TableIndex::of(catalog, item.id).is_some();
        let mut notice = None;
        if !wants_arrangement && has_tree && catalog.level.has(Feature::SparseTrees) {
            let mut rules = rules_without_demand(catalog, item.id, index);
            rules.push(Rule::of_index(item.id, Attribute::ArrangedOnDemand));
            Arc::make_mut(&mut catalog.rules).set(index.on, rules);
        } else if self.fits(index) && (wants_arrangement || self.is_small(index)) {
            return Ok(None);
        } else {
            let effect = match has_tree {
                true => "is kept only on disk",
                false => "starts with an expression, and will not be used",
            };
            notice = Some(Notice::plain(format!(
                "index \"{}\" {effect}: its table is too large for an arrangement",
                item.name
            )));
        }
        let item = with_new_plan(catalog, with_arrangement(catalog, item, false))?;
        catalog.items.put(item);
        Ok(notice)
    }

    /// Arranges the indexes by which a new maintained view can join, in `catalog` and by the returned
    /// operations. `plan` plans the view as if all indexes of its tables had arrangements.
    pub fn arrange_for(
        &self,
        catalog: &mut Catalog,
        view: &Item,
        plan: &dyn Fn(&Catalog) -> Result<Dataflow>,
    ) -> Result<Vec<CatalogOp>> {
        let inputs = catalog.with_inputs(view.depends_on.clone()).into_iter();
        let indexes = inputs.flat_map(|input| catalog.indexes_on(input.id));
        let candidates = indexes.filter(|(item, index)| {
            is_on_demand(catalog, item.id, index)
                && is_unarranged(catalog, item)
                && item.cluster() == view.cluster()
                && self.fits(index)
                && self.is_small(index)
        });
        let mut candidates =
            Vec::from_iter(candidates.map(|(of, _)| with_arrangement(catalog, of, true)));
        if candidates.is_empty() {
            return Ok(vec![]);
        }
        let mut trial = catalog.clone();
        put_arranged(&mut trial, &candidates);
        // If the view cannot be planned at all, the caller's own plan reports that.
        let joined = plan(&trial)
            .map(|of| joined_imports(&of))
            .unwrap_or_default();
        candidates.retain(|index| joined.contains(&index.id));
        let ops = replace_plans(catalog, candidates.clone())?;
        put_arranged(catalog, &candidates);
        Ok(ops)
    }

    /// Gives an index a lasting arrangement, because it is to retain history.
    pub(crate) fn arrange_for_history(
        &self,
        catalog: &Catalog,
        id: GlobalId,
    ) -> Result<Vec<CatalogOp>> {
        let index = catalog
            .item(id)
            .and_then(|item| Some((item, as_index(item)?)));
        let index = index.filter(|(_, of)| catalog.rules.is_arranged_on_demand(of.on, id));
        let Some((item, index)) = index else {
            return Ok(vec![]);
        };
        let arranged = (is_unarranged(catalog, item) && self.fits(index))
            .then(|| with_arrangement(catalog, item, true));
        let mut ops = replace_plans(catalog, Vec::from_iter(arranged))?;
        let (table, rules) = (index.on, rules_without_demand(catalog, id, index));
        ops.push(CatalogOp::SetRules { table, rules });
        Ok(ops)
    }

    /// Takes the arrangements from indexes whose tables have outgrown memory, unless views read them.
    pub fn drop_outgrown(&self) -> Result<Vec<CatalogOp>> {
        let catalog = self.state.catalog();
        drop_unread(catalog, &|id, index| {
            !self.fits(index)
                && TableIndex::of(catalog, id).is_some()
                && self.state.retained_from(id).is_none()
        })
    }

    /// The size of the index's table, if that is on disk.
    fn table_bytes(&self, index: &Index) -> u64 {
        let table = self.state.catalog().item(index.on);
        let table = table.filter(|on| matches!(on.kind, ItemKind::Table(_)));
        let shard = table.and_then(|table| self.state.shard(table.shard()?));
        shard.filter(|of| of.has_parts()).map_or(0, |of| of.bytes())
    }

    fn is_small(&self, index: &Index) -> bool {
        self.table_bytes(index) <= ARRANGED_BYTES_MAX
    }

    /// Core nodes are taken to have as much memory as this one.
    fn fits(&self, index: &Index) -> bool {
        let (catalog, cluster) = (self.state.catalog(), index.plan.cluster);
        let limit = match catalog.pool_size(cluster) {
            Some(size) => size.node_memory_limit_bytes(),
            None => self.adapter.clusters().memory_limit_bytes(),
        };
        self.table_bytes(index) / u64::from(catalog.processes_of(cluster)) <= limit / MEMORY_FACTOR
    }
}

/// Ends the arrangements on demand that no view reads any more.
pub fn drop_unused(catalog: &Catalog) -> Result<Vec<CatalogOp>> {
    drop_unread(catalog, &|id, index| is_on_demand(catalog, id, index))
}

/// An arrangement that comes and goes cannot retain history.
fn is_on_demand(catalog: &Catalog, id: GlobalId, index: &Index) -> bool {
    catalog.rules.is_arranged_on_demand(index.on, id)
        && catalog.properties.of(id).retention.is_none()
}

/// Ends those of the chosen arrangements that no dataflow imports.
fn drop_unread(
    catalog: &Catalog,
    is_chosen: &dyn Fn(GlobalId, &Index) -> bool,
) -> Result<Vec<CatalogOp>> {
    let mut unread = Vec::from_iter(catalog.items.indexes().filter(|item| {
        as_index(item).is_some_and(|of| !of.plan.shards.is_empty() && is_chosen(item.id, of))
    }));
    for (_, plan) in catalog.dataflows() {
        if unread.is_empty() {
            break;
        }
        let mut tables = unread.iter().flat_map(|index| index.input_shards());
        if tables.any(|shard| plan.shards.contains(&shard))
            && !Bug::ImportedIndexLosesArrangement.is_active()
        {
            drop(tables);
            let imports = dataflow_of(plan)?.indexes;
            unread.retain(|index| !imports.contains_key(&index.id));
        }
    }
    let unread = unread
        .into_iter()
        .map(|index| with_arrangement(catalog, index, false));
    replace_plans(catalog, unread.collect())
}

/// The imports that spare a dataflow an arrangement of its own. A lookup of constant keys is not
/// worth a copy of the table.
fn joined_imports(dataflow: &Dataflow) -> BTreeSet<GlobalId> {
    let mut nodes = Vec::from_iter(dataflow.objects.iter().map(|(_, node)| node));
    let mut found = BTreeSet::new();
    while let Some(node) = nodes.pop() {
        if let Node::ArrangeBy { input, keys, .. } = node
            && let Node::Get { id: Id::Global(on) } = **input
        {
            let imports = dataflow.indexes.iter();
            let joined = imports.filter(|(_, of)| of.on == on && keys.contains(&of.key));
            found.extend(joined.map(|(id, _)| id));
        }
        nodes.extend(node.children());
    }
    found
}

fn as_index(item: &Item) -> Option<&Index> {
    let ItemKind::Index(index) = &item.kind else {
        return None;
    };
    Some(index)
}

fn rules_without_demand(catalog: &Catalog, id: GlobalId, index: &Index) -> Vec<Rule> {
    let mut rules = catalog.rules.of(index.on).to_vec();
    rules.retain(|rule| *rule != Rule::of_index(id, Attribute::ArrangedOnDemand));
    rules
}

/// The index with the shards that its plan is to have: see [`is_unarranged`].
fn with_arrangement(catalog: &Catalog, item: &Item, is_arranged: bool) -> Arc<Item> {
    let mut item = item.clone();
    if let ItemKind::Index(index) = &mut item.kind {
        let shard = catalog.item(index.on).and_then(|table| table.shard());
        index.plan.shards = shard.filter(|_| is_arranged).into_iter().collect();
    }
    Arc::new(item)
}

/// A new arrangement has all columns that its table has by now.
fn put_arranged(catalog: &mut Catalog, indexes: &[Arc<Item>]) {
    for index in indexes {
        catalog
            .properties
            .change(index.id, |of| of.is_narrow = false);
        catalog.items.put(Arc::clone(index));
    }
}

fn with_new_plan(catalog: &Catalog, index: Arc<Item>) -> Result<Arc<Item>> {
    let mut catalog = catalog.clone();
    catalog.items.put(Arc::clone(&index));
    plan_again(&catalog, &index, &PlanOptions::replanning(None)).map(Arc::new)
}

fn replace_plans(catalog: &Catalog, indexes: Vec<Arc<Item>>) -> Result<Vec<CatalogOp>> {
    let items = indexes
        .into_iter()
        .map(|index| with_new_plan(catalog, index));
    let items = items.collect::<Result<_>>()?;
    update_ops(
        catalog,
        items,
        &BTreeSet::new(),
        &PlanOptions::replanning(None),
    )
}
