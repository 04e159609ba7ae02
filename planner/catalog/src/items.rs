//! All items of a catalog, and what follows from them.
//!
//! A statement that changes the catalog copies it, and what the copy does not change is shared. So
//! that its time does not grow with the catalog, lookups here visit only what they are about.

use super::{Item, ItemKind};
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use repr::{ClusterId, GlobalId, ShardId};
use std::ops::Index;
use std::sync::Arc;

/// By id.
#[derive(Clone, Debug, Default)]
pub struct Items {
    all: OrdMap<GlobalId, Arc<Item>>,
    /// Pairs of a dependency and the item that depends on it.
    dependents: OrdSet<(GlobalId, GlobalId)>,
    /// The items with a dataflow.
    maintained: OrdSet<GlobalId>,
    /// The maintained items, by their CLUSTERs.
    maintained_by_cluster: OrdSet<(ClusterId, GlobalId)>,
    /// The maintained items, by their CLUSTERs and the shards that they read.
    shard_readers: OrdSet<((ClusterId, ShardId), GlobalId)>,
    indexes: OrdSet<GlobalId>,
    /// The pairs of `dependents` in which the dependent is an index.
    dependent_indexes: OrdSet<(GlobalId, GlobalId)>,
    /// The pairs of `dependents` in which the dependent is a sink.
    dependent_sinks: OrdSet<(GlobalId, GlobalId)>,
    sources: OrdSet<GlobalId>,
    /// Pairs of a relation and a sink that had it before its last SET FROM.
    former_sinks: OrdSet<(GlobalId, GlobalId)>,
    /// The names of keys, with their tables.
    keys: OrdSet<(String, GlobalId)>,
    owners: OrdMap<ShardId, GlobalId>,
}

impl Items {
    pub fn get(&self, id: &GlobalId) -> Option<&Arc<Item>> {
        self.all.get(id)
    }

    pub fn contains_key(&self, id: &GlobalId) -> bool {
        self.all.contains_key(id)
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = &GlobalId> {
        self.all.keys()
    }

    pub fn values(&self) -> impl Iterator<Item = &Arc<Item>> {
        self.all.values()
    }

    /// Items that directly depend on this one, in id order.
    pub fn dependents_of(&self, id: GlobalId) -> impl Iterator<Item = &Arc<Item>> {
        self.paired_with(&self.dependents, id)
    }

    /// Indexes that directly depend on this item, in id order.
    pub fn dependent_indexes_of(&self, id: GlobalId) -> impl Iterator<Item = &Arc<Item>> {
        self.paired_with(&self.dependent_indexes, id)
    }

    /// Sinks that directly depend on this item, in id order.
    pub fn dependent_sinks_of(&self, id: GlobalId) -> impl Iterator<Item = &Arc<Item>> {
        self.paired_with(&self.dependent_sinks, id)
    }

    /// The sinks that had this relation before their last SET FROM.
    pub fn former_sinks_of(&self, id: GlobalId) -> impl Iterator<Item = &Arc<Item>> {
        self.paired_with(&self.former_sinks, id)
    }

    /// The items that sinks depend on, or had before their last SET FROM. An id may be repeated.
    pub fn sink_inputs(&self) -> impl Iterator<Item = GlobalId> {
        let pairs = self.dependent_sinks.iter().chain(&self.former_sinks);
        pairs.map(|(input, _)| *input)
    }

    fn paired_with<'a, K: Ord + Copy>(
        &'a self,
        pairs: &'a OrdSet<(K, GlobalId)>,
        key: K,
    ) -> impl Iterator<Item = &'a Arc<Item>> {
        let pairs = pairs.range((key, GlobalId(0))..);
        let pairs = pairs.take_while(move |(first, _)| *first == key);
        pairs.filter_map(|(_, id)| self.all.get(id))
    }

    /// Items that a dataflow maintains.
    pub fn maintained(&self) -> impl Iterator<Item = &Arc<Item>> {
        self.maintained.iter().filter_map(|id| self.all.get(id))
    }

    /// Items that a dataflow of this CLUSTER maintains, in id order.
    pub fn maintained_on(&self, cluster: ClusterId) -> impl Iterator<Item = &Arc<Item>> {
        self.paired_with(&self.maintained_by_cluster, cluster)
    }

    /// Items of this CLUSTER whose plans read the shard, directly or through other objects.
    pub fn readers_of(
        &self,
        cluster: ClusterId,
        shard: ShardId,
    ) -> impl Iterator<Item = &Arc<Item>> {
        self.paired_with(&self.shard_readers, (cluster, shard))
    }

    /// All indexes, in id order.
    pub fn indexes(&self) -> impl Iterator<Item = &Arc<Item>> {
        self.indexes.iter().filter_map(|id| self.all.get(id))
    }

    /// The items that were added, changed or removed since `before`, in id order. If both descend
    /// from one collection, the parts that they share are not visited.
    pub fn changed_since<'a>(&'a self, before: &'a Items) -> impl Iterator<Item = GlobalId> + 'a {
        before.all.diff(&self.all).map(|change| match change {
            DiffItem::Add(id, _)
            | DiffItem::Update { new: (id, _), .. }
            | DiffItem::Remove(id, _) => *id,
        })
    }

    /// Sources and sinks.
    pub fn sources(&self) -> impl Iterator<Item = &Arc<Item>> {
        self.sources.iter().filter_map(|id| self.all.get(id))
    }

    /// The item whose rows a shard stores.
    pub fn owner_of(&self, shard: ShardId) -> Option<GlobalId> {
        self.owners.get(&shard).copied()
    }

    /// Tables that have a key with this name.
    pub fn with_key(&self, name: &str) -> impl Iterator<Item = &Arc<Item>> {
        let keys = self.keys.range((name.to_owned(), GlobalId(0))..);
        let keys = keys.take_while(move |(key, _)| key == name);
        keys.filter_map(|(_, table)| self.all.get(table))
    }

    /// Adds an item, or replaces the one with its id.
    pub fn put(&mut self, item: Arc<Item>) {
        self.remove(&item.id);
        let id = item.id;
        let dependencies = || item.depends_on.iter().map(|on| (*on, id));
        self.dependents.extend(dependencies());
        if let Some(previous) = item.sink().and_then(|sink| sink.options.previous) {
            self.former_sinks.insert((previous.id, id));
        }
        self.owners.extend(item.shard().map(|shard| (shard, id)));
        if let Some(plan) = item.plan() {
            self.maintained.insert(id);
            self.maintained_by_cluster.insert((plan.cluster, id));
            let shards = plan.shards.iter();
            self.shard_readers
                .extend(shards.map(|shard| ((plan.cluster, *shard), id)));
        }
        match &item.kind {
            ItemKind::Table(table) => {
                let keys = table.keys.iter().map(|key| (key.name.clone(), id));
                self.keys.extend(keys);
            }
            ItemKind::Source(_) => drop(self.sources.insert(id)),
            ItemKind::Sink(_) => {
                self.sources.insert(id);
                self.dependent_sinks.extend(dependencies());
            }
            ItemKind::Index(_) => {
                self.indexes.insert(id);
                self.dependent_indexes.extend(dependencies());
            }
            ItemKind::View(_) | ItemKind::MaterializedView(_) | ItemKind::Sequence(_) => {}
        }
        self.all.insert(id, item);
    }

    pub fn remove(&mut self, id: &GlobalId) -> Option<Arc<Item>> {
        let item = self.all.remove(id)?;
        for on in &item.depends_on {
            self.dependents.remove(&(*on, *id));
            self.dependent_indexes.remove(&(*on, *id));
            self.dependent_sinks.remove(&(*on, *id));
        }
        if let Some(shard) = item.shard() {
            self.owners.remove(&shard);
        }
        if let Some(plan) = item.plan() {
            self.maintained.remove(id);
            self.maintained_by_cluster.remove(&(plan.cluster, *id));
            for shard in &plan.shards {
                self.shard_readers.remove(&((plan.cluster, *shard), *id));
            }
        }
        self.indexes.remove(id);
        self.sources.remove(id);
        if let Some(previous) = item.sink().and_then(|sink| sink.options.previous) {
            self.former_sinks.remove(&(previous.id, *id));
        }
        if let ItemKind::Table(table) = &item.kind {
            for key in &table.keys {
                self.keys.remove(&(key.name.clone(), *id));
            }
        }
        Some(item)
    }

    /// Only those of the items that have these ids.
    #[must_use]
    pub fn only(&self, ids: impl IntoIterator<Item = GlobalId>) -> Items {
        let found = ids.into_iter().filter_map(|id| self.all.get(&id));
        found.cloned().collect()
    }
}

impl Index<&GlobalId> for Items {
    type Output = Arc<Item>;

    fn index(&self, id: &GlobalId) -> &Arc<Item> {
        &self.all[id]
    }
}

impl FromIterator<Arc<Item>> for Items {
    fn from_iter<I: IntoIterator<Item = Arc<Item>>>(items: I) -> Items {
        let mut all = Items::default();
        all.extend(items);
        all
    }
}

impl Extend<Arc<Item>> for Items {
    fn extend<I: IntoIterator<Item = Arc<Item>>>(&mut self, items: I) {
        items.into_iter().for_each(|item| self.put(item));
    }
}

impl PartialEq for Items {
    fn eq(&self, other: &Items) -> bool {
        self.all == other.all
    }
}
