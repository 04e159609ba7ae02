//! Tracks which replicas have built the dataflows that they are to serve.
//!
//! A replica that was told to build a dataflow *lags* in it until its arrangements are complete up
//! to the tables' timestamp at the last tick, or as far as those of a replica that does not lag.
//! After that it no longer counts as lagging, even if it falls behind again. It lags again when it
//! has to rebuild the dataflow; and in all dataflows when it reconnects or the leader changes, but
//! then it immediately reports those that it has kept.
//!
//! Only lagging dataflows are examined, so this costs nothing when there are none.

use std::collections::{BTreeMap, BTreeSet};

use repr::{GlobalId, ReplicaId, Timestamp};

use crate::Controller;
use crate::controller::Leading;
use crate::desired::Desired;
use crate::replica::Replica;
use crate::retry::Failure;

/// The progress of one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hydration {
    /// The replica has received all desired dataflows and gets peeks.
    pub ready: bool,
    /// Number of dataflows that it is to serve.
    pub dataflows: usize,
    /// Number of those that it can answer from.
    pub hydrated: usize,
    /// Number of the others that some ready replica can answer from, or is further ahead with.
    /// Includes cases that are not known yet: a replica that has kept a dataflow may not have
    /// reported it.
    pub behind: usize,
}

impl Hydration {
    /// Whether the other ready replicas have nothing that this one lacks.
    pub fn is_level(&self) -> bool {
        self.ready && self.behind == 0
    }

    /// Whether the replica can answer from all of its dataflows.
    pub fn is_complete(&self) -> bool {
        self.ready && self.hydrated == self.dataflows
    }
}

/// The progress that arrangements must reach to stop lagging.
#[derive(Debug, Default)]
pub(crate) struct Goal {
    /// The tables' timestamp at the last tick; none before the first.
    closed: Option<Timestamp>,
    /// Progress of non-lagging replicas at that tick, by export. Exports that are complete for ever
    /// are left out.
    reached: BTreeMap<GlobalId, Timestamp>,
}

impl Goal {
    fn is_met(&self, export: GlobalId, upper: Option<Timestamp>) -> bool {
        let Some(closed) = self.closed else {
            return false;
        };
        let reached = self.reached.get(&export).copied();
        let needed = reached.map_or(closed + 1, |reached| reached.min(closed + 1));
        upper.is_none_or(|upper| upper >= needed)
    }
}

impl Replica {
    /// The replica's progress with a dataflow: 0 if it has only been told to build it, or has
    /// failed to. None if it has not reported any.
    fn reach(
        &self,
        id: GlobalId,
        desired: &Desired,
        upper_of: impl Fn(GlobalId) -> Option<Option<Timestamp>>,
    ) -> Option<Timestamp> {
        let fails = self.failed.get(&id).is_some_and(Failure::is_over);
        if fails || self.starting.contains_key(&id) {
            return Some(0);
        }
        let uppers = desired
            .exports()
            .map(|export| Some(upper_of(export)?.unwrap_or(Timestamp::MAX)));
        // The least upper of all exports; unknown if one is unknown.
        uppers.min().unwrap_or(Some(Timestamp::MAX))
    }
}

impl Controller {
    /// Progress of each connected replica, if it has changed since the last call. None if this node
    /// does not lead.
    pub fn hydration_if_changed(&mut self) -> Option<BTreeMap<ReplicaId, Hydration>> {
        let leading = self.leading.as_mut()?;
        if !std::mem::take(&mut leading.hydration_changed) {
            return None;
        }
        let (dataflows, replicas) = (self.desired.len(), &leading.replicas);
        let is_behind = |me: ReplicaId, id: &GlobalId| {
            let Some(desired) = self.desired.get(id) else {
                return false;
            };
            let reach = |replica: ReplicaId| {
                let upper_of = |export| self.frontiers.upper_on(replica, export);
                replicas[&replica].reach(*id, desired, upper_of)
            };
            let own = reach(me).unwrap_or(0);
            let mut others = replicas.iter().filter(|(_, other)| other.ready);
            others.any(|(replica, other)| {
                !other.lagging.contains(id) || reach(*replica).unwrap_or(Timestamp::MAX) > own
            })
        };
        let of = |replica: ReplicaId, me: &Replica| {
            let lagging = me.lagging.iter();
            Hydration {
                ready: me.ready,
                dataflows,
                hydrated: if me.ready {
                    dataflows.saturating_sub(me.lagging.len())
                } else {
                    0
                },
                behind: lagging.filter(|id| is_behind(replica, id)).count(),
            }
        };
        let all = replicas.iter().map(|(id, replica)| (*id, of(*id, replica)));
        Some(all.collect())
    }

    /// Records the tables' timestamp and the progress of replicas at a tick.
    pub(crate) fn set_goal(&mut self, last_ts: Timestamp) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        leading.goal.closed = Some(last_ts);
        leading.goal.reached.clear();
        let lagging = leading
            .replicas
            .values()
            .flat_map(|replica| &replica.lagging);
        let lagging: BTreeSet<GlobalId> = lagging.copied().collect();
        leading.hydration_changed |= !lagging.is_empty();
        for id in lagging {
            let Some(desired) = self.desired.get(&id) else {
                continue;
            };
            let others = leading.replicas.iter();
            for (replica, _) in others.filter(|(_, of)| of.ready && !of.lagging.contains(&id)) {
                for export in desired.exports() {
                    if let Some(Some(upper)) = self.frontiers.upper_on(*replica, export) {
                        let reached = leading.goal.reached.entry(export).or_insert(upper);
                        *reached = (*reached).max(upper);
                    }
                }
            }
        }
        let replicas: Vec<ReplicaId> = leading.replicas.keys().copied().collect();
        for replica in replicas {
            self.follow_hydration(replica);
        }
    }

    /// Checks, after a report from the replica, which dataflows it no longer lags in.
    pub(crate) fn follow_hydration(&mut self, replica: ReplicaId) {
        let Some(Leading {
            replicas,
            goal,
            hydration_changed,
            ..
        }) = &mut self.leading
        else {
            return;
        };
        // Other replicas may now be behind this one.
        *hydration_changed |= replicas.values().any(|replica| !replica.lagging.is_empty());
        let Some(state) = replicas.get_mut(&replica) else {
            return;
        };
        let Replica {
            ready,
            starting,
            failed,
            lagging,
        } = state;
        if !*ready || lagging.is_empty() {
            return;
        }
        let desired = &self.desired;
        lagging.retain(|id| {
            let fails = failed.get(id).is_some_and(Failure::is_over);
            let met = |export| {
                let upper = self.frontiers.upper_on(replica, export);
                upper.is_some_and(|upper| goal.is_met(export, upper))
            };
            let is_there = desired
                .get(id)
                .is_none_or(|desired| desired.exports().all(met));
            fails || starting.contains_key(id) || !is_there
        });
    }

    /// Marks a dataflow that the replica has to build, or whose progress it has to report.
    pub(crate) fn lags(&mut self, replica: ReplicaId, id: GlobalId) {
        if let Some(leading) = &mut self.leading
            && let Some(replica) = leading.replicas.get_mut(&replica)
        {
            replica.lagging.insert(id);
            leading.hydration_changed = true;
        }
    }

    /// Removes dataflows that are no longer in the catalog.
    pub(crate) fn forget_lagging(&mut self, gone: &[GlobalId]) {
        if let Some(leading) = &mut self.leading {
            for replica in leading.replicas.values_mut() {
                for id in gone {
                    replica.lagging.remove(id);
                }
            }
            leading.hydration_changed = true;
        }
    }
}
