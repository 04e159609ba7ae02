//! Compaction: advances grants and input holds.
//!
//! For each dataflow D this order must hold: hold on D's inputs in ENV <= committed grant of D <=
//! frontier in the hold table (proposed) <= every lease, hold and importer, and the time from which
//! D retains history. Each tick advances all of them, from right to left, each only after the
//! one to its right is certain.
//!
//! A tick visits only the *exceptions*: dataflows whose grant may differ from the common one. The others
//! advance together, in the hold table, in the log and on the replicas. The common grant also applies to
//! dataflows that this leader does not know yet. That does no harm, because they are created after the
//! tick's timestamp, and no grant before a dataflow's `as_of` has an effect.

use std::collections::{BTreeMap, BTreeSet};

use fault_injection::Bug;
use protocol::compute::Command;
use repr::{GlobalId, ShardId, Timestamp};

use crate::Controller;
use crate::desired::shards;
use crate::event::Action;
use crate::grant_table::Grants;
use crate::retry::Due;

impl Controller {
    pub(crate) fn tick(
        &mut self,
        last_ts: Timestamp,
        oldest_lease: Option<Timestamp>,
        retained: &BTreeMap<GlobalId, Timestamp>,
        allows_common_grant: bool,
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
        let limit = held(window);
        // The leader of an earlier term may have known of a higher feature level.
        let common = self.granted.common().max(self.holds.common());
        let common = if allows_common_grant || common > 0 {
            common.max(limit)
        } else {
            0
        };
        let exceptions = self.advance_common(common, retained);
        let frontiers = self.advance_frontiers(exceptions, limit, held(last_ts), retained);
        if let Some(grants) = self.proposal(common, frontiers) {
            if Bug::CompactionBeforeCommit.is_active() {
                self.grant_committed(&grants, actions);
            }
            actions.push(Action::ProposeGrants(grants));
        }
        let readers = self.earliest_readers();
        let frontiers = self.raised_holds(&readers, window);
        debug_assert!(
            readers.iter().all(|id| {
                let desired = &self.desired[id];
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

    /// Advances the common frontier, and returns the exceptions. Without a common grant, every
    /// dataflow is one.
    fn advance_common(
        &self,
        common: Timestamp,
        retained: &BTreeMap<GlobalId, Timestamp>,
    ) -> BTreeSet<GlobalId> {
        if common == 0 {
            return self.desired.ids().collect();
        }
        let failed = self.replicas().flat_map(|replica| replica.failed.keys());
        let unread: BTreeSet<GlobalId> = failed
            .copied()
            .filter(|id| self.runs_nowhere(*id))
            .collect();
        // A dataflow that runs nowhere may pass the common grant, but not its importers' grants.
        let mut exceptions = self.desired.importers_of(&unread);
        exceptions.extend(unread);
        exceptions.extend(retained.keys());
        exceptions.extend(self.replicas().flat_map(|replica| replica.starting.keys()));
        let transients = self.transients.values();
        exceptions.extend(transients.flat_map(|transient| transient.dataflow.indexes.keys()));
        self.holds.advance_common(common, |special| {
            exceptions.extend(special);
            self.desired.with_imports(exceptions)
        })
    }

    /// Advances the frontiers of these dataflows up to `limit`, or less where readers need history, and
    /// returns them. Importers come first, because their needs limit the
    /// arrangements that they import.
    ///
    /// A dataflow that runs on no replica has no readers, so its limit is `limit_unread`, the last
    /// timestamp. Otherwise it would be rebuilt as of a time before the last writes, one of which
    /// may have been the DELETE that makes it fit in memory. History that it retains is kept even
    /// then.
    fn advance_frontiers(
        &mut self,
        dataflows: BTreeSet<GlobalId>,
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
        let mut frontiers = BTreeMap::new();
        for id in self.desired.in_creation_order(dataflows).into_iter().rev() {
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
            desired
                .exports()
                .for_each(|export| self.holds.join_common(export));
            frontiers.insert(id, frontier);
        }
        frontiers
    }

    /// The grants to propose for the common frontier and those of the exceptions, if any would rise.
    fn proposal(
        &self,
        common: Timestamp,
        mut frontiers: BTreeMap<GlobalId, Timestamp>,
    ) -> Option<Grants> {
        let rises = |id: &GlobalId, frontier| frontier > self.readable_from(*id, &self.desired[id]);
        let any_rises = frontiers.iter().any(|(id, frontier)| rises(id, *frontier));
        frontiers.retain(|id, frontier| match common {
            0 => rises(id, *frontier),
            // A new dataflow needs no grant until the common one has reached its `as_of`.
            _ => *frontier < common || *frontier > common.max(self.desired[id].as_of),
        });
        (any_rises || common > self.granted.common()).then(|| Grants::new(common, frontiers))
    }

    /// Returns dataflows among which is, for each shard, the reader that needs its earliest time. Of the
    /// readers that have the common grant and are not being built, that one has the earliest `as_of`.
    fn earliest_readers(&self) -> BTreeSet<GlobalId> {
        let starting = self.replicas().flat_map(|replica| replica.starting.keys());
        let special = self.granted.individual().keys().chain(starting);
        let mut readers: BTreeSet<GlobalId> = special
            .filter(|id| self.desired.contains_key(id))
            .copied()
            .collect();
        readers.extend(self.desired.oldest_readers(&readers));
        readers
    }

    /// For each shard, the earliest time that a dataflow or checkpoint needs, if ENV's hold is lower.
    /// Never beyond `limit`: an earlier leader's grants may be based on a newer catalog than this
    /// node has, and dataflows that this node does not know yet start after the state that it has.
    fn raised_holds(
        &self,
        readers: &BTreeSet<GlobalId>,
        limit: Timestamp,
    ) -> BTreeMap<ShardId, Timestamp> {
        let mut needed = self.checkpoint_holds.clone();
        for id in readers {
            let desired = &self.desired[id];
            let granted = self.granted.of(*id).max(desired.as_of);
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
    pub(crate) fn grant_committed(&mut self, grants: &Grants, actions: &mut Vec<Action>) {
        if grants.common() > 0 {
            if self.granted.raise(grants) {
                let exceptions = self.granted.individual().iter();
                let command = Command::AllowCommonCompaction {
                    frontier: self.granted.common(),
                    exceptions: exceptions.map(|(id, grant)| (*id, *grant)).collect(),
                };
                self.broadcast(&command, actions);
            }
            return;
        }
        let mut risen = grants.individual().clone();
        risen.retain(|id, frontier| *frontier > self.granted.of(*id));
        self.granted.raise(grants);
        for (id, frontier) in risen {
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
