//! All items of a catalog, and what follows from them.
//!
//! A statement that changes the catalog copies it, and what the copy does not change is shared. So
//! that its time does not grow with the catalog, lookups here visit only what they are about.

use super::{Item, ItemKind};
use imbl::{OrdMap, OrdSet};
use repr::{GlobalId, ShardId};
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
        let dependents = self.dependents.range((id, GlobalId(0))..);
        let dependents = dependents.take_while(move |(on, _)| *on == id);
        dependents.filter_map(|(_, dependent)| self.all.get(dependent))
    }

    /// The sinks that had this relation before their last SET FROM.
    pub fn former_sinks_of(&self, id: GlobalId) -> impl Iterator<Item = &Arc<Item>> {
        let sinks = self.former_sinks.range((id, GlobalId(0))..);
        let sinks = sinks.take_while(move |(relation, _)| *relation == id);
        sinks.filter_map(|(_, sink)| self.all.get(sink))
    }

    /// Items that a dataflow maintains.
    pub fn maintained(&self) -> impl Iterator<Item = &Arc<Item>> {
        self.maintained.iter().filter_map(|id| self.all.get(id))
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
        let dependents = item.depends_on.iter().map(|on| (*on, id));
        self.dependents.extend(dependents);
        if let Some(previous) = item.sink().and_then(|sink| sink.options.previous) {
            self.former_sinks.insert((previous.id, id));
        }
        self.owners.extend(item.shard().map(|shard| (shard, id)));
        if item.plan().is_some() {
            self.maintained.insert(id);
        }
        match &item.kind {
            ItemKind::Table(table) => {
                let keys = table.keys.iter().map(|key| (key.name.clone(), id));
                self.keys.extend(keys);
            }
            ItemKind::Source(_) | ItemKind::Sink(_) => drop(self.sources.insert(id)),
            ItemKind::View(_)
            | ItemKind::MaterializedView(_)
            | ItemKind::Index(_)
            | ItemKind::Sequence(_) => {}
        }
        self.all.insert(id, item);
    }

    pub fn remove(&mut self, id: &GlobalId) -> Option<Arc<Item>> {
        let item = self.all.remove(id)?;
        for on in &item.depends_on {
            self.dependents.remove(&(*on, *id));
        }
        if let Some(shard) = item.shard() {
            self.owners.remove(&shard);
        }
        self.maintained.remove(id);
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
