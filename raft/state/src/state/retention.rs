//! History beyond the read window, for single objects: RETAIN HISTORY, and what sinks have not
//! sent.
//!
//! [`State::retained_from`] is the only place that decides. The since of a shard follows from it
//! here. A CLUSTER's leader keeps the grant of a dataflow at or below it, and with the grant the
//! holds on the dataflow's inputs.

use std::collections::BTreeSet;

use repr::{Feature, GlobalId, ShardId, Timestamp};

use super::State;
use crate::command::Outcome;
use catalog::{Item, ItemKind, Retention};

/// How long changes are kept for a sink that stands still: 6 hours. Its outage must not fill the
/// memory.
pub(super) const UNSENT_US_MAX: u64 = 6 * 3_600_000_000;

impl State {
    /// The time from which a table, source, materialized view or index stays readable, however old
    /// it is. `None`: nothing asks for more than the read window.
    ///
    /// The value may stand still and may jump. It must never fall below both its earlier value and
    /// the read floor, because that history may be gone. Every commit calls this, so it looks only
    /// at the object.
    pub fn retained_from(&self, id: GlobalId) -> Option<Timestamp> {
        let wanted = [self.retained_by_setting(id), self.retained_by_sinks(id)];
        let wanted = wanted.into_iter().flatten().min()?;
        Some(wanted.max(self.begin_of(self.catalog.item(id)?)?))
    }

    /// For the dataflow that a materialized view had before a switch: the time from which its sinks
    /// still read it. `None`: they have sent all of its changes.
    pub fn unsent_from(&self, dataflow: GlobalId) -> Option<Timestamp> {
        let earlier = self.catalog.replans.earlier.get(&dataflow)?;
        let sent = self.retained_by_sinks(earlier.item)?;
        let switch = self.catalog.replacements.switch_after(earlier.item, sent)?;
        (switch <= earlier.until).then_some(sent.max(earlier.plan.as_of))
    }

    /// The dataflows for which [`State::unsent_from`], or [`State::retained_from`] of their object,
    /// may return a time. An id may be repeated, or be that of no dataflow.
    pub fn dataflows_that_may_retain(&self) -> impl Iterator<Item = GlobalId> {
        let catalog = &self.catalog;
        let by_setting = catalog.properties.retentions().map(|(item, _)| item);
        let objects = by_setting.chain(catalog.items.sink_inputs());
        objects
            .map(|item| catalog.dataflow_of(item))
            .chain(catalog.transitional_dataflows().map(|(id, _)| id))
    }

    /// The indexes that a read at `ts` must not use: they may have compacted that time, while all
    /// tables below them retain it.
    pub fn indexes_without(&self, ts: Timestamp) -> BTreeSet<GlobalId> {
        let retains = |id| self.retained_from(id).is_some_and(|from| from <= ts);
        let items = &self.catalog.items;
        let (retaining, others): (Vec<_>, Vec<_>) =
            items.maintained().partition(|item| retains(item.id));
        let inputs = retaining.into_iter().flat_map(|item| item.input_shards());
        let inputs: BTreeSet<ShardId> = inputs.collect();
        let is_kept = |shard| inputs.contains(&shard) || items.owner_of(shard).is_some_and(retains);
        let indexes = others.into_iter();
        let indexes = indexes.filter(|item| matches!(item.kind, ItemKind::Index(_)));
        let indexes = indexes.filter(|index| index.input_shards().all(is_kept));
        indexes.map(|index| index.id).collect()
    }

    pub(super) fn shard_retained_from(&self, shard: ShardId) -> Option<Timestamp> {
        self.retained_from(self.catalog.items.owner_of(shard)?)
    }

    fn retained_by_setting(&self, id: GlobalId) -> Option<Timestamp> {
        let Retention { for_us, from } = self.catalog.properties.of(id).retention?;
        Some(self.last_ts.saturating_sub(for_us).max(from))
    }

    /// A sink goes on with a subscription as of the last time that it has sent.
    fn retained_by_sinks(&self, id: GlobalId) -> Option<Timestamp> {
        let sinks = self
            .catalog
            .items
            .dependent_sinks_of(id)
            .filter_map(|item| item.sink());
        let sent = sinks.map(|sink| self.last_sent(sink).max(sink.as_of));
        let former = self
            .catalog
            .items
            .former_sinks_of(id)
            .filter_map(|item| item.sink());
        let former = former.filter(|sink| self.unsent_relation(sink).is_some());
        let sent = sent.chain(former.map(|sink| self.last_sent(sink)));
        Some(sent.min()?.max(self.last_ts.saturating_sub(UNSENT_US_MAX)))
    }

    /// When the object's shard or its current dataflow was created. `None` if it has neither.
    fn begin_of(&self, item: &Item) -> Option<Timestamp> {
        let created = || Some(self.shards.get(&item.shard()?)?.created());
        item.plan().map(|plan| plan.as_of).or_else(created)
    }

    pub(super) fn retain(&mut self, id: GlobalId, for_us: Option<u64>) -> Result<(), Outcome> {
        let item = self.catalog.item(id).ok_or(Outcome::CatalogMoved)?;
        if self.begin_of(item).is_none() {
            let reason = format!("{id} has no history");
            return Err(Outcome::Invalid { reason });
        }
        // A longer setting does not restore history that the shorter setting has released.
        // The history that a sink holds is taken over, so that the setting can save a stalled sink.
        let kept = if self.catalog.level.has(Feature::SinkOptions) {
            self.retained_from(id)
        } else {
            self.retained_by_setting(id)
        };
        let from = kept.unwrap_or(Timestamp::MAX).min(self.read_floor);
        let retention = for_us.map(|for_us| Retention { for_us, from });
        self.catalog_mut()
            .properties
            .change(id, |of| of.retention = retention);
        Ok(())
    }

    /// The settings stay, and their history begins now.
    pub(super) fn restart_retentions(&mut self) {
        let from = self.last_ts;
        let properties = &mut self.catalog_mut().properties;
        for (id, old) in properties.clone().retentions() {
            properties.change(id, |of| of.retention = Some(Retention { from, ..old }));
        }
    }
}
