//! Placement of replicas and voters: what ENV's leader proposes, given which nodes are available.
//!
//! [`decide`] examines the whole state each time and proposes the next step for each CLUSTER, so
//! any leader may call it at any time, and repeatedly. Existing placements are kept as long as they
//! work, because a replica that moves has to rebuild its dataflows.
//!
//! A replica that is only to be replaced keeps serving until its successor can take over, see
//! `leaving`.
//!
//! A replica of several processes gets a node for each at once, or waits. It never moves: where a
//! replica of one process would, it gets a successor.
//!
//! No zone gets a majority of the voters, and replicas share as few zones as possible. Only for
//! that do working voters and replicas move; `survival` says whether it is enough.
//!
//! A CLUSTER gets its first placement when there is a node to place it on. Its group must not be
//! started before that, because the first placement also determines its first voters.

mod leaving;
mod nodes;
mod replicas;
mod size;
mod survival;
#[cfg(test)]
mod tests;
mod unled;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use catalog::Cluster;
use repr::{ClusterId, NodeId, ReplicaId};
use state::{Command, Placement, State};

pub use leaving::{Handovers, PATIENCE, ReplicaReport, replace_replica};
pub use survival::{Survival, ZoneReport, zone_reports};
pub use unled::LeaderlessGroups;

use nodes::Nodes;

/// A node that is unreachable for this long is considered lost. Longer than any restart of a
/// process or a pause of a machine, because whatever moves has to be rebuilt.
pub const GRACE: Duration = Duration::from_secs(60);

/// The availability of nodes, groups and replicas, as ENV's leader sees it.
#[derive(Clone, Debug, Default)]
pub struct Liveness {
    /// How long each unreachable node has been unreachable. All others are reachable.
    pub unreachable: BTreeMap<NodeId, Duration>,
    /// How long each CLUSTER has had no leader although most voters of its placement were
    /// reachable, see [`LeaderlessGroups`].
    pub unled: BTreeMap<ClusterId, Duration>,
    /// Replicas that can serve everything that any other replica of their CLUSTER can, see
    /// [`Handovers`].
    pub level: BTreeSet<ReplicaId>,
    /// How long each leaving replica has waited without progress of the others, see [`Handovers`].
    pub waited: BTreeMap<ReplicaId, Duration>,
}

impl Liveness {
    /// Whether a group has elected no leader for the grace time although most of its voters are
    /// reachable. Its actual members must then differ from its placement, and most of them are
    /// lost.
    fn is_headless(&self, cluster: ClusterId) -> bool {
        self.unled.get(&cluster).is_some_and(|time| *time >= GRACE)
    }
}

/// The next steps, at most one per CLUSTER, to be proposed to ENV in this order. Empty if nothing
/// has to change.
///
/// The outcomes may be ignored: if S refuses a step because the state has changed, a new step is
/// decided.
pub fn decide(state: &State, liveness: &Liveness) -> Vec<Command> {
    let mut nodes = Nodes::new(state, liveness);
    if nodes.is_empty() {
        return vec![];
    }
    let catalog = state.catalog();
    let steps = catalog.clusters.values().filter_map(|cluster| {
        let headless = liveness.is_headless(cluster.id);
        size::adjust(state, cluster, &nodes)
            .or_else(|| leaving::replace(state, cluster, &nodes))
            .or_else(|| place(state, cluster, headless, &mut nodes))
            .or_else(|| leaving::dismiss(state, cluster, liveness, &nodes))
            .or_else(|| leaving::spread_over_zones(state, cluster, &nodes))
    });
    steps.collect()
}

/// The number of voters of a CLUSTER's group in an environment with this number of nodes.
pub fn voters_among(nodes: usize) -> usize {
    voters::odd(nodes).max(1)
}

/// Decides one step: assign nodes to new replicas, move one replica, change the voters, or replace
/// a group that has lost its majority.
fn place(state: &State, cluster: &Cluster, headless: bool, nodes: &mut Nodes) -> Option<Command> {
    let old = match state.members().placements().get(&cluster.id) {
        Some(placement) => Placement::clone(placement),
        None => Placement {
            incarnation: cluster.incarnation,
            ..Placement::default()
        },
    };
    let mut new = old.clone();
    let processes = replicas::place_waiting(&mut new, cluster, nodes);
    if new.voters.is_empty() {
        new.voters = voters::choose(&new, nodes);
    } else if let Some(voters) = voters::of_new_group(&new, headless, nodes) {
        new.voters = voters;
        new.incarnation += 1;
    } else if new == old && !replicas::move_one(&mut new, cluster.id, nodes) {
        voters::change(&mut new, nodes);
    }
    nodes.count_voters(&old, &new);
    let changed = new != old && !new.voters.is_empty();
    let (cluster, placement) = (cluster.id, new);
    changed.then_some(if processes.is_empty() {
        Command::Place { cluster, placement }
    } else {
        Command::PlaceProcesses {
            cluster,
            placement,
            processes,
        }
    })
}
