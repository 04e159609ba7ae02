//! What keeps history readable: the read window, the input holds of CLUSTERs, and the leases of
//! gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use repr::{ClusterId, ShardId, Timestamp};

use super::READ_WINDOW_US;
use super::sessions::Sessions;
use catalog::session::Gateway;
use catalog::{Catalog, Item, Plan};

/// A CLUSTER reads each shard only from its frontier on. The hold keeps the shard readable from
/// there.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct InputHold {
    /// The incarnation of the CLUSTER's Raft group. Requests of other incarnations change nothing.
    pub incarnation: u64,
    pub frontiers: BTreeMap<ShardId, Timestamp>,
}

/// The input holds of all CLUSTERs and the leases of all gateways. Clones share both maps.
#[derive(Clone, Debug, Default)]
pub struct Holds {
    inputs: Arc<BTreeMap<ClusterId, InputHold>>,
    leases: Arc<BTreeMap<Gateway, Timestamp>>,
}

impl Holds {
    pub fn inputs(&self) -> &BTreeMap<ClusterId, InputHold> {
        &self.inputs
    }

    /// The oldest time that each gateway with a lease may still read.
    pub fn leases(&self) -> &BTreeMap<Gateway, Timestamp> {
        &self.leases
    }

    pub(super) fn restored(
        inputs: BTreeMap<ClusterId, InputHold>,
        leases: BTreeMap<Gateway, Timestamp>,
    ) -> Holds {
        Holds {
            inputs: Arc::new(inputs),
            leases: Arc::new(leases),
        }
    }

    /// How far the read floor may advance: to the start of the read window, but not past a lease.
    pub(super) fn read_floor_max(&self, now: Timestamp) -> Timestamp {
        let window = now.saturating_sub(READ_WINDOW_US);
        self.leases.values().copied().fold(window, Timestamp::min)
    }

    /// The lowest hold of any CLUSTER on a shard.
    pub(super) fn least(&self, shard: ShardId) -> Option<Timestamp> {
        self.inputs
            .values()
            .filter_map(|hold| hold.frontiers.get(&shard).copied())
            .min()
    }

    /// Takes holds on the inputs of a new dataflow at `ts`. Existing lower holds stay.
    pub(super) fn take(&mut self, plan: &Plan, incarnation: u64, ts: Timestamp) {
        let hold = Arc::make_mut(&mut self.inputs)
            .entry(plan.cluster)
            .or_default();
        hold.incarnation = incarnation;
        for shard in &plan.shards {
            hold.frontiers.entry(*shard).or_insert(ts);
        }
    }

    /// Drops the holds that no dataflow of the CLUSTER needs any more.
    fn release(&mut self, catalog: &Catalog, cluster: ClusterId) {
        let holds = Arc::make_mut(&mut self.inputs);
        let Some(hold) = holds.get_mut(&cluster) else {
            return;
        };
        hold.frontiers
            .retain(|shard, _| catalog.is_read_on(cluster, *shard));
        if hold.frontiers.is_empty() {
            holds.remove(&cluster);
        }
    }

    /// Drops the unneeded holds of the CLUSTERs on which these items ran.
    pub(super) fn release_unneeded_of(&mut self, catalog: &Catalog, items: &[Arc<Item>]) {
        let clusters: BTreeSet<ClusterId> = items
            .iter()
            .filter_map(|item| Some(item.plan()?.cluster))
            .collect();
        clusters
            .into_iter()
            .for_each(|cluster| self.release(catalog, cluster));
    }

    /// Drops the unneeded holds of all CLUSTERs.
    pub(super) fn release_unneeded(&mut self, catalog: &Catalog) {
        for cluster in catalog.clusters.keys() {
            self.release(catalog, *cluster);
        }
    }

    /// Passes a CLUSTER's hold, if there is one, to this incarnation of its group.
    pub(super) fn set_incarnation(&mut self, cluster: ClusterId, incarnation: u64) {
        if let Some(hold) = Arc::make_mut(&mut self.inputs).get_mut(&cluster) {
            hold.incarnation = incarnation;
        }
    }

    /// Like [`Holds::set_incarnation`], but never lowers the incarnation.
    pub(super) fn raise_incarnation(&mut self, cluster: ClusterId, incarnation: u64) {
        if let Some(hold) = self.inputs.get(&cluster) {
            self.set_incarnation(cluster, hold.incarnation.max(incarnation));
        }
    }

    /// Applies a request of a CLUSTER's leader. Only existing frontiers change, and they only rise.
    pub(super) fn raise(
        &mut self,
        cluster: ClusterId,
        incarnation: u64,
        frontiers: &BTreeMap<ShardId, Timestamp>,
    ) {
        if self
            .inputs
            .get(&cluster)
            .is_none_or(|hold| hold.incarnation != incarnation)
        {
            return;
        }
        let holds = Arc::make_mut(&mut self.inputs);
        let Some(hold) = holds.get_mut(&cluster) else {
            return;
        };
        for (shard, frontier) in frontiers {
            if let Some(held) = hold.frontiers.get_mut(shard) {
                *held = (*held).max(*frontier);
            }
        }
    }

    /// Sets, raises or ends a gateway's lease. A gateway whose incarnation has ended does not get
    /// one.
    pub(super) fn set_lease(
        &mut self,
        sessions: &Sessions,
        gateway: Gateway,
        oldest: Option<Timestamp>,
    ) {
        let leases = Arc::make_mut(&mut self.leases);
        match oldest {
            None => drop(leases.remove(&gateway)),
            Some(_) if sessions.is_over(gateway) => {}
            Some(oldest) => {
                let held = leases.entry(gateway).or_insert(oldest);
                *held = (*held).max(oldest);
            }
        }
    }

    /// Ends the leases of older incarnations of a gateway.
    pub(super) fn end_older_leases(&mut self, started: Gateway) {
        Arc::make_mut(&mut self.leases).retain(|gateway, _| {
            gateway.node != started.node || gateway.incarnation >= started.incarnation
        });
    }
}
