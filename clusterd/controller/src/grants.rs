//! Compaction: advances grants and input holds.
//!
//! For each dataflow D this order must hold: hold on D's inputs in ENV <= committed grant of D <=
//! frontier in the hold table (proposed) <= every lease, hold and importer, and the time from which
//! D retains history. Each tick advances all of them, from right to left, each only after the
//! one to its right is certain.

use std::collections::BTreeMap;

use fault_injection::Bug;
use protocol::compute::Command;
use repr::{GlobalId, ShardId, Timestamp};

use crate::Controller;
use crate::desired::shards;
use crate::event::Action;
use crate::order::creation_order;
use crate::retry::Due;

impl Controller {
    pub(crate) fn tick(
        &mut self,
        last_ts: Timestamp,
        oldest_lease: Option<Timestamp>,
        retained: &BTreeMap<GlobalId, Timestamp>,
        actions: &mut Vec<Action>,
    ) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        leading.ticks += 1;
        let epoch = leading.epoch;
        self.set_goal(last_ts);
        self.retry_failed(Due::AsScheduled, actions);
        let window = if Bug::GrantWithoutTrail.is_active() {
            last_ts
        } else {
            last_ts.saturating_sub(self.config.read_window_us)
        };
        let held = |limit: Timestamp| oldest_lease.map_or(limit, |lease| lease.min(limit));
        let grants = self.advance_frontiers(held(window), held(last_ts), retained);
        if Bug::CompactionBeforeCommit.is_active() {
            self.grant_committed(grants.clone(), actions);
        }
        actions.extend((!grants.is_empty()).then_some(Action::ProposeGrants(grants)));
        let frontiers = self.raised_holds(window);
        debug_assert!(
            self.desired.iter().all(|(id, desired)| {
                let grant = self.readable_from(*id, desired);
                shards(&desired.dataflow)
                    .all(|shard| frontiers.get(&shard).is_none_or(|hold| *hold <= grant))
            }),
            "hold <= grant for every input of every dataflow"
        );
        let propose = Action::ProposeHolds {
            incarnation: epoch.incarnation,
            frontiers,
        };
        actions.extend(
            matches!(&propose, Action::ProposeHolds { frontiers, .. } if !frontiers.is_empty())
                .then_some(propose),
        );
    }

    /// Advances the frontiers of all exports up to `limit`, or less where readers need history, and
    /// returns the grants to propose. Importers come first, because their needs limit the
    /// arrangements that they import.
    ///
    /// A dataflow that runs on no replica has no readers, so its limit is `limit_unread`, the last
    /// timestamp. Otherwise it would be rebuilt as of a time before the last writes, one of which
    /// may have been the DELETE that makes it fit in memory. History that it retains is kept even
    /// then.
    fn advance_frontiers(
        &mut self,
        limit: Timestamp,
        limit_unread: Timestamp,
        retained: &BTreeMap<GlobalId, Timestamp>,
    ) -> BTreeMap<GlobalId, Timestamp> {
        let mut imported: BTreeMap<GlobalId, Timestamp> = BTreeMap::new();
        for transient in self.transients.values() {
            transient
                .dataflow
                .indexes
                .keys()
                .for_each(|index| lower(&mut imported, *index, transient.needed_from()));
        }
        let mut proposals = BTreeMap::new();
        let order = creation_order(self.desired.iter().map(|(id, d)| (*id, &d.dataflow)));
        for id in order.into_iter().rev() {
            let desired = &self.desired[&id];
            let limit = if self.runs_nowhere(id) {
                limit_unread
            } else {
                limit
            };
            let needed = desired
                .exports()
                .filter_map(|export| imported.get(&export).copied())
                .min();
            let wish = [needed, self.starting_from(id), retained.get(&id).copied()]
                .into_iter()
                .flatten()
                .fold(limit, Timestamp::min);
            // Each export advances as far as it can; the dataflow's frontier is the least of them.
            let frontier = desired
                .exports()
                .filter_map(|export| self.holds.advance_frontier(export, wish))
                .min();
            let Some(frontier) = frontier else { continue };
            debug_assert!(
                desired
                    .exports()
                    .filter_map(|export| self.holds.since(export))
                    .all(|since| frontier <= since),
                "a proposed grant does not pass the frontier of any export"
            );
            desired
                .dataflow
                .indexes
                .keys()
                .for_each(|index| lower(&mut imported, *index, frontier));
            if frontier > self.readable_from(id, desired) {
                proposals.insert(id, frontier);
            }
        }
        proposals
    }

    /// For each shard, the earliest time that a dataflow or checkpoint needs, if ENV's hold is lower.
    /// Never beyond `limit`: an earlier leader's grants may be based on a newer catalog than this
    /// node has, and dataflows that this node does not know yet start after the state that it has.
    fn raised_holds(&self, limit: Timestamp) -> BTreeMap<ShardId, Timestamp> {
        let mut needed = self.checkpoint_holds.clone();
        for (id, desired) in &self.desired {
            let granted = self
                .granted
                .get(id)
                .copied()
                .unwrap_or(0)
                .max(desired.as_of);
            // A grant that was proposed before a replica began to build the dataflow may be
            // committed afterwards.
            let from = self
                .starting_from(*id)
                .map_or(granted, |starting| starting.min(granted));
            shards(&desired.dataflow).for_each(|shard| lower(&mut needed, shard, from));
        }
        for transient in self.transients.values() {
            shards(&transient.dataflow)
                .for_each(|shard| lower(&mut needed, shard, transient.needed_from()));
        }
        needed
            .values_mut()
            .for_each(|from| *from = (*from).min(limit));
        needed.retain(|shard, from| self.inputs.get(shard).is_some_and(|held| held < from));
        needed
    }

    /// Tells replicas to compact. This must not happen before the grant is committed. Grants
    /// proposed by an older leader are committed before a new one leads.
    pub(crate) fn grant_committed(
        &mut self,
        grants: BTreeMap<GlobalId, Timestamp>,
        actions: &mut Vec<Action>,
    ) {
        for (id, frontier) in grants {
            let granted = self.granted.entry(id).or_insert(0);
            if frontier <= *granted {
                continue;
            }
            *granted = frontier;
            if let Some(desired) = self.desired.get(&id)
                && self.leading.is_some()
            {
                desired
                    .exports()
                    .for_each(|export| self.holds.open(export, frontier));
                self.broadcast(
                    &Command::AllowCompaction {
                        id,
                        frontier: Some(frontier),
                    },
                    actions,
                );
            }
        }
    }
}

pub(crate) fn lower<K: Ord>(map: &mut BTreeMap<K, Timestamp>, key: K, ts: Timestamp) {
    let least = map.entry(key).or_insert(ts);
    *least = (*least).min(ts);
}
