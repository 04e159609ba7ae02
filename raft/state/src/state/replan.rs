//! Catalog operations that replace the dataflow of an object; see [`catalog::replan`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use repr::{GlobalId, Level, Timestamp};

use super::State;
use crate::command::Outcome;
use catalog::replan::{EarlierPlan, NextPlan, Replans};
use catalog::{Item, ItemKind, Plan};

impl State {
    pub(super) fn replans_mut(&mut self) -> &mut Replans {
        Arc::make_mut(&mut Arc::make_mut(&mut self.catalog).replans)
    }

    /// Records that objects need a new plan. If a new dataflow is already being built for one of
    /// them, it is dropped.
    pub(super) fn want_replans(
        &mut self,
        items: &BTreeMap<GlobalId, String>,
        examined: Level,
    ) -> Result<(), Outcome> {
        let has_plan = |id| {
            self.catalog
                .item(id)
                .is_some_and(|item| item.plan().is_some())
        };
        if !items.keys().all(|id| has_plan(*id)) {
            return Err(Outcome::CatalogMoved);
        }
        let replans = self.replans_mut();
        replans.examined = replans.examined.max(examined);
        for (id, why) in items {
            replans.next.remove(id);
            replans.wanted.insert(*id, why.clone());
        }
        self.holds.release_unneeded(&self.catalog);
        Ok(())
    }

    /// Starts building a second dataflow for an object, as of this entry.
    pub(super) fn begin_replan(
        &mut self,
        id: GlobalId,
        next: &NextPlan,
        ts: Timestamp,
    ) -> Result<(), Outcome> {
        let mut next = next.clone();
        self.start_next_plan(id, &mut next.plan, ts)?;
        self.replans_mut().next.insert(id, next);
        Ok(())
    }

    /// Takes holds on the inputs of an object's second dataflow, and sets its `as_of`.
    pub(super) fn start_next_plan(
        &mut self,
        id: GlobalId,
        plan: &mut Plan,
        ts: Timestamp,
    ) -> Result<(), Outcome> {
        let there = self.catalog.item(id).and_then(|item| item.plan());
        let shards = plan
            .shards
            .iter()
            .all(|shard| self.shards.contains_key(shard));
        if there.is_none_or(|there| there.cluster != plan.cluster) || !shards {
            return Err(Outcome::CatalogMoved);
        }
        let incarnation = self
            .members
            .cluster_incarnation(&self.catalog, plan.cluster);
        plan.as_of = ts;
        self.holds
            .take(plan, incarnation.ok_or(Outcome::CatalogMoved)?, ts);
        Ok(())
    }

    /// Ends a replacement: the second dataflow takes over, or is dropped.
    pub(super) fn end_replan(
        &mut self,
        id: GlobalId,
        takes_over: bool,
        ts: Timestamp,
    ) -> Result<(), Outcome> {
        let old = self
            .catalog
            .item(id)
            .cloned()
            .ok_or(Outcome::CatalogMoved)?;
        let before = self.catalog.dataflow_of(id);
        let replans = self.replans_mut();
        replans.wanted.remove(&id);
        let next = replans.next.remove(&id);
        if takes_over {
            let next = next.ok_or(Outcome::CatalogMoved)?;
            let plan = old.plan().cloned().ok_or(Outcome::CatalogMoved)?;
            let current = replans.current.insert(id, (next.dataflow, ts));
            let earlier = EarlierPlan {
                item: id,
                plan,
                from: current.map_or(0, |(_, from)| from),
                until: ts,
            };
            replans.earlier.insert(before, earlier);
            let item = with_plan(&old, next);
            let catalog = Arc::make_mut(&mut self.catalog);
            catalog.properties.change(id, |of| of.is_narrow = false);
            catalog.items.put(Arc::new(item));
        }
        self.holds.release_unneeded(&self.catalog);
        Ok(())
    }

    /// Drops the dataflow that is being built for an object, because the object's definition has
    /// changed. The object still needs a new plan.
    pub(super) fn drop_next_dataflow(&mut self, id: GlobalId) {
        if self.catalog.replans.next.contains_key(&id) {
            self.replans_mut().next.remove(&id);
        }
    }

    /// Removes an earlier dataflow that nothing reads any more.
    pub(super) fn forget_dataflow(&mut self, dataflow: GlobalId) -> Result<(), Outcome> {
        let gone = self.replans_mut().earlier.remove(&dataflow);
        gone.ok_or(Outcome::CatalogMoved)?;
        self.holds.release_unneeded(&self.catalog);
        Ok(())
    }

    /// Removes everything about replacing the plans of dropped objects. New dataflows that are
    /// still being built in the same CLUSTERs may read the dropped objects, so they are dropped too
    /// and planned again.
    pub(super) fn forget_replans_of(&mut self, dropped: &[Arc<Item>]) {
        if *self.catalog.replans == Replans::default() {
            return;
        }
        let replans = self.replans_mut();
        for item in dropped {
            replans.wanted.remove(&item.id);
            replans.current.remove(&item.id);
            replans.earlier.retain(|_, earlier| earlier.item != item.id);
        }
        let plans = dropped.iter().filter_map(|item| item.plan());
        let clusters: BTreeSet<_> = plans.map(|plan| plan.cluster).collect();
        replans
            .next
            .retain(|_, next| !clusters.contains(&next.plan.cluster));
        self.holds.release_unneeded(&self.catalog);
    }
}

fn with_plan(item: &Item, next: NextPlan) -> Item {
    let mut item = item.clone();
    item.version += 1;
    match &mut item.kind {
        ItemKind::MaterializedView(view) => {
            view.plan = next.plan;
            view.arranged_by = next.arranged_by;
            view.unique_keys = next.unique_keys;
        }
        ItemKind::Index(index) => index.plan = next.plan,
        ItemKind::Table(_)
        | ItemKind::View(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => {}
    }
    item
}
