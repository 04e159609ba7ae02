//! Catalog operations of CREATE OR REPLACE MATERIALIZED VIEW; see [`catalog::replacement`].

use std::sync::Arc;

use catalog_ops::AssignedIds;
use repr::{GlobalId, Timestamp};

use super::State;
use crate::command::Outcome;
use catalog::Catalog;
use catalog::replacement::{Replacement, Replacements};
use catalog::session::Session;

impl State {
    fn replacements_mut(&mut self) -> &mut Replacements {
        Arc::make_mut(&mut self.catalog_mut().replacements)
    }

    /// Starts building the dataflows of a replacement, as of this entry.
    pub(super) fn begin_replacement(
        &mut self,
        session: Session,
        replacement: &Replacement,
        ts: Timestamp,
        ids: &mut AssignedIds,
    ) -> Result<(), Outcome> {
        let mut replacement = replacement.clone();
        for (item, next) in &mut replacement.plans {
            ids.take(next.dataflow.0)?;
            self.start_next_plan(*item, &mut next.plan, ts)?;
        }
        if !is_current(&replacement, &self.catalog) {
            return Err(Outcome::CatalogMoved);
        }
        self.replacements_mut().pending.insert(session, replacement);
        self.holds.release_unneeded(&self.catalog);
        Ok(())
    }

    /// Switches the objects of a replacement to its dataflows, or drops these.
    pub(super) fn end_replacement(
        &mut self,
        session: Session,
        statement: u64,
        takes_over: bool,
        ts: Timestamp,
    ) -> Result<(), Outcome> {
        let pending = self.catalog.replacements.pending.get(&session);
        let is_own = |of: &&Replacement| of.statement == statement && is_current(of, &self.catalog);
        let mut plans = pending
            .filter(is_own)
            .ok_or(Outcome::CatalogMoved)?
            .plans
            .clone();
        self.replacements_mut().pending.remove(&session);
        if takes_over {
            // From the switch on, `as_of` tells which dataflows they import: each other.
            plans.values_mut().for_each(|next| next.plan.as_of = ts);
            let items: Vec<GlobalId> = plans.keys().copied().collect();
            // All at once: each takeover releases the holds that no dataflow in the catalog needs.
            self.replans_mut().next.extend(plans);
            for item in items {
                self.note_switch(item, ts);
                self.end_replan(item, true, ts)?;
            }
        }
        self.holds.release_unneeded(&self.catalog);
        Ok(())
    }

    /// Records a switch, and forgets those that no subscription can follow any more.
    fn note_switch(&mut self, item: GlobalId, ts: Timestamp) {
        let earlier = self.catalog.replans.earlier.values();
        let ends = earlier.filter(|of| of.item == item).map(|of| of.until);
        let oldest = ends.min().unwrap_or(ts);
        let switches = self.replacements_mut().switches.entry(item).or_default();
        let gone = switches.times.partition_point(|at| *at < oldest);
        if let Some(last) = switches.times.drain(..gone).next_back() {
            switches.forgotten = last;
        }
        switches.times.push(ts);
    }

    pub(super) fn forget_switches(&mut self, item: GlobalId) {
        if self.catalog.replacements.switches.contains_key(&item) {
            self.replacements_mut().switches.remove(&item);
        }
    }

    /// Drops the replacements of sessions that have ended, and those whose objects have changed:
    /// their dataflows may read objects that no longer exist, or have other rows now.
    pub(super) fn drop_replacements(&mut self, has_ended: impl Fn(&Session) -> bool) {
        let pending = self.catalog.replacements.pending.iter();
        let over =
            pending.filter(|(session, of)| has_ended(session) || !is_current(of, &self.catalog));
        let over: Vec<Session> = over.map(|(session, _)| *session).collect();
        if over.is_empty() {
            return;
        }
        let pending = &mut self.replacements_mut().pending;
        pending.retain(|session, _| !over.contains(session));
        self.holds.release_unneeded(&self.catalog);
        let version = self.applied;
        self.catalog_mut().version = version;
    }
}

fn is_current(replacement: &Replacement, catalog: &Catalog) -> bool {
    let mut versions = replacement.versions.iter();
    versions.all(|(id, version)| {
        catalog
            .item(*id)
            .is_some_and(|item| item.version == *version)
    })
}
