//! The dataflows that the catalog requires.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Index;
use std::sync::Arc;

use catalog::Catalog;
use plan::lir::{Dataflow, FORMAT_VERSION};
use repr::codec::CodecError;
use repr::{ClusterId, GlobalId, ShardId, Timestamp};
use state::State;

use crate::order::creation_order;

/// Maximum size of an encoded plan.
pub const PLAN_BYTES_MAX: usize = 4 << 20;

/// One dataflow that should run.
#[derive(Clone, Debug, PartialEq)]
pub struct Desired {
    /// Two dataflows are equal exactly if their hashes are; `as_of` is not part of the hash.
    pub hash: u64,
    pub dataflow: Arc<Dataflow>,
    /// Timestamp of its creation: it cannot be read before that.
    pub as_of: Timestamp,
}

impl Desired {
    pub(crate) fn exports(&self) -> impl Iterator<Item = GlobalId> + '_ {
        self.dataflow.exports.iter().map(|export| export.id)
    }
}

/// New or changed dataflows, and `None` for dropped ones.
pub type DesiredChanges = BTreeMap<GlobalId, Option<Desired>>;

/// All dataflows that should run on a CLUSTER.
#[derive(Debug, Default)]
pub struct DesiredDataflows {
    by_id: BTreeMap<GlobalId, Desired>,
    /// The dataflows that read each shard themselves, ordered by `as_of`. No set is empty.
    readers: BTreeMap<ShardId, BTreeSet<(Timestamp, GlobalId)>>,
}

impl DesiredDataflows {
    pub fn get(&self, id: &GlobalId) -> Option<&Desired> {
        self.by_id.get(id)
    }

    pub fn contains_key(&self, id: &GlobalId) -> bool {
        self.by_id.contains_key(id)
    }

    /// Whether the changes leave the same dataflows with the same plans.
    pub fn keeps_plans(&self, changes: &DesiredChanges) -> bool {
        let hash = |desired: Option<&Desired>| desired.map(|desired| desired.hash);
        let mut changes = changes.iter();
        changes.all(|(id, new)| hash(new.as_ref()) == hash(self.get(id)))
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = GlobalId> {
        self.by_id.keys().copied()
    }

    /// The desired dataflows among `ids`, ordered so that an importer comes after its imports.
    pub(crate) fn in_creation_order(
        &self,
        ids: impl IntoIterator<Item = GlobalId>,
    ) -> Vec<GlobalId> {
        let ids = ids.into_iter();
        creation_order(ids.filter_map(|id| Some((id, &self.get(&id)?.dataflow))))
    }

    /// The desired dataflows among `pending`, and all that they import, directly or through others.
    pub(crate) fn with_imports(&self, mut pending: Vec<GlobalId>) -> BTreeSet<GlobalId> {
        let mut found = BTreeSet::new();
        while let Some(id) = pending.pop() {
            if let Some(desired) = self.get(&id)
                && found.insert(id)
            {
                pending.extend(desired.dataflow.indexes.keys());
            }
        }
        found
    }

    /// The dataflows that import one of these themselves.
    pub(crate) fn importers_of(&self, ids: &BTreeSet<GlobalId>) -> Vec<GlobalId> {
        if ids.is_empty() {
            return vec![];
        }
        let imports = |of: &Desired| of.dataflow.indexes.keys().any(|id| ids.contains(id));
        let importers = self.by_id.iter().filter(|(_, desired)| imports(desired));
        importers.map(|(id, _)| *id).collect()
    }

    /// For each shard, the reader with the earliest `as_of` among those that are not `excluded`.
    pub(crate) fn oldest_readers(&self, excluded: &BTreeSet<GlobalId>) -> Vec<GlobalId> {
        let oldest = self.readers.values().filter_map(|readers| {
            let mut ids = readers.iter().map(|(_, id)| *id);
            ids.find(|id| !excluded.contains(id))
        });
        oldest.collect()
    }

    /// Adds, replaces or removes a dataflow, and returns the previous one.
    pub(crate) fn set(&mut self, id: GlobalId, new: Option<Desired>) -> Option<Desired> {
        let old = self.by_id.remove(&id);
        if let Some(old) = &old {
            for shard in shards(&old.dataflow) {
                let readers = self.readers.entry(shard).or_default();
                readers.remove(&(old.as_of, id));
                if readers.is_empty() {
                    self.readers.remove(&shard);
                }
            }
        }
        if let Some(new) = new {
            for shard in shards(&new.dataflow) {
                let readers = self.readers.entry(shard).or_default();
                readers.insert((new.as_of, id));
            }
            self.by_id.insert(id, new);
        }
        old
    }
}

impl Index<&GlobalId> for DesiredDataflows {
    type Output = Desired;

    fn index(&self, id: &GlobalId) -> &Desired {
        &self.by_id[id]
    }
}

/// The shards that a dataflow reads.
pub(crate) fn shards(dataflow: &Dataflow) -> impl Iterator<Item = ShardId> + '_ {
    dataflow.sources.values().map(|source| source.shard)
}

/// Sets the id of all exports to the dataflow's own id.
fn name_exports(dataflow: &mut Dataflow, id: GlobalId) {
    dataflow
        .exports
        .iter_mut()
        .for_each(|export| export.id = id);
}

/// Replaces each imported object by the dataflow that currently maintains it.
pub fn name_imports(dataflow: &mut Dataflow, dataflow_of: impl Fn(GlobalId) -> GlobalId) {
    if dataflow
        .indexes
        .keys()
        .any(|item| dataflow_of(*item) != *item)
    {
        let imports = std::mem::take(&mut dataflow.indexes).into_iter();
        dataflow.indexes = imports
            .map(|(item, import)| (dataflow_of(item), import))
            .collect();
    }
}

/// How the dataflows of a CLUSTER in `catalog` differ from `known`, which are those of the catalog
/// `before`; and the new ones whose plans this binary cannot decode. Known plans are not decoded again.
///
/// Plans refer to objects, but replicas run dataflows; an object that was planned again may have
/// several, see [`catalog::replan`].
pub fn changes(
    before: &Catalog,
    catalog: &Catalog,
    cluster: ClusterId,
    known: &DesiredDataflows,
) -> (DesiredChanges, Vec<(GlobalId, CodecError)>) {
    let (mut changes, mut unreadable) = (DesiredChanges::new(), vec![]);
    for id in catalog.dataflows_changed_since(before) {
        let old = known.get(&id);
        let plan = catalog.plan_of_dataflow(id);
        let Some(plan) = plan.filter(|plan| plan.cluster == cluster) else {
            changes.extend(old.map(|_| (id, None)));
            continue;
        };
        let kept = old.filter(|old| old.hash == plan.hash);
        if kept.is_some_and(|kept| kept.as_of == plan.as_of) {
            continue;
        }
        let decode = || {
            let mut dataflow =
                repr::codec::decode(1..=FORMAT_VERSION, PLAN_BYTES_MAX, &plan.bytes)?;
            name_exports(&mut dataflow, id);
            name_imports(&mut dataflow, |item| catalog.import_of(id, plan, item));
            Ok(Arc::new(dataflow))
        };
        match kept.map_or_else(decode, |kept| Ok(kept.dataflow.clone())) {
            Ok(dataflow) => {
                let desired = Desired {
                    hash: plan.hash,
                    dataflow,
                    as_of: plan.as_of,
                };
                changes.insert(id, Some(desired));
            }
            Err(error) => {
                changes.extend(old.map(|_| (id, None)));
                unreadable.push((id, error));
            }
        }
    }
    (changes, unreadable)
}

/// The start of retained history for each dataflow whose object retains any, for
/// [`crate::Event::Tick`].
pub fn retained(state: &State, dataflows: &DesiredDataflows) -> BTreeMap<GlobalId, Timestamp> {
    let from = |id: GlobalId| {
        let of_object = || state.retained_from(state.catalog().object_of(id));
        Some((id, state.unsent_from(id).or_else(of_object)?))
    };
    let ids = state.dataflows_that_may_retain();
    ids.filter(|id| dataflows.contains_key(id))
        .filter_map(from)
        .collect()
}
