//! The dataflows that the catalog requires.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::Catalog;
use plan::lir::{Dataflow, FORMAT_VERSION};
use repr::codec::CodecError;
use repr::{ClusterId, GlobalId, ShardId, Timestamp};
use state::State;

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

/// All dataflows of a CLUSTER according to the catalog, and those whose plans this binary cannot
/// decode. Plans that are already in `before` are not decoded again.
///
/// Plans refer to objects, but replicas run dataflows; an object that was planned again may have
/// several, see [`catalog::replan`].
pub fn from_catalog(
    catalog: &Catalog,
    cluster: ClusterId,
    before: &BTreeMap<GlobalId, Desired>,
) -> (BTreeMap<GlobalId, Desired>, Vec<(GlobalId, CodecError)>) {
    let (mut found, mut unreadable) = (BTreeMap::new(), vec![]);
    let plans = catalog.dataflows();
    for (id, plan) in plans.filter(|(_, plan)| plan.cluster == cluster) {
        let known = before
            .get(&id)
            .filter(|known| known.hash == plan.hash)
            .map(|known| Ok(known.dataflow.clone()));
        let decode = || {
            let mut dataflow =
                repr::codec::decode(1..=FORMAT_VERSION, PLAN_BYTES_MAX, &plan.bytes)?;
            name_exports(&mut dataflow, id);
            name_imports(&mut dataflow, |item| catalog.import_of(id, plan, item));
            Ok(Arc::new(dataflow))
        };
        match known.unwrap_or_else(decode) {
            Ok(dataflow) => drop(found.insert(
                id,
                Desired {
                    hash: plan.hash,
                    dataflow,
                    as_of: plan.as_of,
                },
            )),
            Err(error) => unreadable.push((id, error)),
        }
    }
    (found, unreadable)
}

/// The start of retained history for each dataflow whose object retains any, for
/// [`crate::Event::Tick`].
pub fn retained(
    state: &State,
    dataflows: &BTreeMap<GlobalId, Desired>,
) -> BTreeMap<GlobalId, Timestamp> {
    let from = |id: &GlobalId| {
        let of_object = || state.retained_from(state.catalog().object_of(*id));
        Some((*id, state.unsent_from(*id).or_else(of_object)?))
    };
    dataflows.keys().filter_map(from).collect()
}
