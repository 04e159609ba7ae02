//! The values of `--zone` and `--prefer-leader` that nodes have announced.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::session::Gateway;
use repr::NodeId;
use serde::{Deserialize, Serialize};

use super::{Members, Refusal, TEXT_BYTES_MAX};
use crate::Zones;

/// Has no entries for removed nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::state) struct Locations {
    zones: Zones,
    preferred_leaders: BTreeSet<NodeId>,
}

impl Members {
    pub fn zones(&self) -> &Zones {
        &self.locations.zones
    }

    /// Whether the node was last started with `--prefer-leader`.
    pub fn prefers_leader(&self, node: NodeId) -> bool {
        self.locations.preferred_leaders.contains(&node)
    }

    /// The most voters that a group should have: five, but three if two of three zones have a single
    /// node. The third zone would have a majority of five.
    pub fn voters_max(&self) -> usize {
        let zones = self.zones().group(self.active_core_nodes());
        let single = zones.values().filter(|nodes| nodes.len() == 1).count();
        if zones.len() == 3 && single >= 2 && !zones.contains_key(&None) {
            3
        } else {
            5
        }
    }

    pub(in crate::state) fn set_location(
        self: &mut Arc<Self>,
        Gateway { node, incarnation }: Gateway,
        zone: Option<&str>,
        prefers_leader: bool,
    ) -> Result<(), Refusal> {
        if incarnation < self.present_node(node)?.incarnation {
            return Err(format!("{node} has been started again since"));
        }
        if zone.is_some_and(|zone| zone.len() > TEXT_BYTES_MAX) {
            return Err(format!(
                "the zone of {node} is longer than {TEXT_BYTES_MAX} bytes"
            ));
        }
        Arc::make_mut(self)
            .locations
            .set(node, zone, prefers_leader);
        Ok(())
    }

    pub(in crate::state) fn forget_location_of(self: &mut Arc<Self>, node: NodeId) {
        Arc::make_mut(self).locations.set(node, None, false);
    }
}

impl Locations {
    fn set(&mut self, node: NodeId, zone: Option<&str>, prefers_leader: bool) {
        self.zones.set(node, zone);
        if prefers_leader {
            self.preferred_leaders.insert(node);
        } else {
            self.preferred_leaders.remove(&node);
        }
    }
}
