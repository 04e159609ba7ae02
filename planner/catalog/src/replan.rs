//! Replacing the plans of existing objects.
//!
//! A materialized view or an index is maintained by a dataflow with the id of the object. When the
//! object is planned again, a second dataflow with its own id is built next to the first one, and
//! takes over once it is complete. The first one keeps running as long as something reads it: a
//! statement with an older read point, or another object's dataflow. Which dataflow a statement
//! reads follows from the catalog at its read point; which one a dataflow reads follows from its
//! `as_of`.

use super::{Catalog, Item, ItemKind, Plan};
use repr::{ClusterId, GlobalId, Level, ShardId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Plans that are being replaced. Empty in most catalogs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Replans {
    /// All plans made below this feature level have been checked for known mistakes.
    pub examined: Level,
    /// Objects that need a new plan, and the reason.
    pub wanted: BTreeMap<GlobalId, String>,
    /// By object: the dataflow that is being built to take over.
    pub next: BTreeMap<GlobalId, NextPlan>,
    /// By object: the dataflow that maintains it now, unless it is the first one, and the time from
    /// which on other dataflows read it.
    pub current: BTreeMap<GlobalId, (GlobalId, Timestamp)>,
    /// By dataflow: those that maintained an object earlier.
    pub earlier: BTreeMap<GlobalId, EarlierPlan>,
}

/// The end of the reason that ALTER ... REPLAN records. It means that the old plan is not known to
/// be wrong.
pub const BY_STATEMENT: &str = " ... REPLAN";

impl Replans {
    /// The reason `why`, unless it would make a plan count as right that is known to be wrong.
    pub fn reason_to_record(&self, item: GlobalId, why: &str) -> String {
        let mistake = self
            .wanted
            .get(&item)
            .filter(|known| !known.ends_with(BY_STATEMENT));
        let kept = mistake.filter(|_| why.ends_with(BY_STATEMENT));
        kept.map_or(why, String::as_str).to_owned()
    }

    /// Whether the object's plan may return wrong results: it is known to return something else
    /// than a plan of this release would, or nobody has checked it yet.
    pub fn may_be_wrong(&self, item: GlobalId, level: Level) -> bool {
        let why = self.wanted.get(&item);
        self.examined < level || why.is_some_and(|why| !why.ends_with(BY_STATEMENT))
    }
}

/// A new plan for an existing object, and what the catalog stores about it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NextPlan {
    /// The id of its dataflow.
    pub dataflow: GlobalId,
    pub plan: Plan,
    /// The arrangement key of a materialized view; empty for an index.
    pub arranged_by: Vec<usize>,
    pub unique_keys: Vec<Vec<usize>>,
}

/// A plan that was replaced.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EarlierPlan {
    pub item: GlobalId,
    pub plan: Plan,
    /// Dataflows whose `as_of` is in `from..until` read this one.
    pub from: Timestamp,
    pub until: Timestamp,
}

impl NextPlan {
    /// The plan of a materialized view or an index, for a dataflow with this id.
    pub fn of(item: &Item, dataflow: GlobalId) -> Option<NextPlan> {
        let (arranged_by, unique_keys) = match &item.kind {
            ItemKind::MaterializedView(view) => {
                (view.arranged_by.clone(), view.unique_keys.clone())
            }
            ItemKind::Index(_)
            | ItemKind::Table(_)
            | ItemKind::View(_)
            | ItemKind::Source(_)
            | ItemKind::Sink(_)
            | ItemKind::Sequence(_) => (vec![], vec![]),
        };
        Some(NextPlan {
            dataflow,
            plan: item.plan()?.clone(),
            arranged_by,
            unique_keys,
        })
    }
}

impl Catalog {
    /// The dataflow that maintains an object.
    pub fn dataflow_of(&self, item: GlobalId) -> GlobalId {
        let current = self.replans.current.get(&item);
        current.map_or(item, |(dataflow, _)| *dataflow)
    }

    /// The dataflow of an object that is read by dataflows with this `as_of`.
    pub fn dataflow_at(&self, item: GlobalId, as_of: Timestamp) -> GlobalId {
        let earlier = self.replans.earlier.iter();
        let mut then = earlier.filter(|(_, earlier)| {
            earlier.item == item && (earlier.from..earlier.until).contains(&as_of)
        });
        then.next()
            .map_or_else(|| self.dataflow_of(item), |(dataflow, _)| *dataflow)
    }

    /// The object that a dataflow maintains, maintained earlier, or is being built for.
    pub fn object_of(&self, dataflow: GlobalId) -> GlobalId {
        let Replans {
            next,
            current,
            earlier,
            ..
        } = &*self.replans;
        let mut next = next.iter().chain(self.replacements.plans());
        let next = next.find(|(_, next)| next.dataflow == dataflow);
        let current = current
            .iter()
            .find(|(_, (current, _))| *current == dataflow);
        let item = next.map(|(item, _)| *item);
        item.or_else(|| current.map(|(item, _)| *item))
            .or_else(|| Some(earlier.get(&dataflow)?.item))
            .unwrap_or(dataflow)
    }

    /// All dataflows that should be running, with their plans.
    pub fn dataflows(&self) -> impl Iterator<Item = (GlobalId, &Plan)> {
        self.current_dataflows(self.items.maintained())
            .chain(self.transitional_dataflows())
    }

    /// The dataflows that should be running on one CLUSTER.
    pub fn dataflows_on(&self, cluster: ClusterId) -> impl Iterator<Item = (GlobalId, &Plan)> {
        let transitional = self.transitional_dataflows();
        self.current_dataflows(self.items.maintained_on(cluster))
            .chain(transitional.filter(move |(_, plan)| plan.cluster == cluster))
    }

    /// The plan of one of [`Catalog::dataflows`].
    pub fn plan_of_dataflow(&self, dataflow: GlobalId) -> Option<&Plan> {
        let mut transitional = self.transitional_dataflows();
        if let Some((_, plan)) = transitional.find(|(id, _)| *id == dataflow) {
            return Some(plan);
        }
        let item = self
            .item(dataflow)
            .or_else(|| self.item(self.object_of(dataflow)))?;
        item.plan()
            .filter(|_| self.dataflow_of(item.id) == dataflow)
    }

    /// Whether any dataflow of the CLUSTER reads the shard.
    pub fn is_read_on(&self, cluster: ClusterId, shard: ShardId) -> bool {
        let reads = |plan: &Plan| plan.cluster == cluster && plan.shards.contains(&shard);
        self.items.readers_of(cluster, shard).next().is_some()
            || self.transitional_dataflows().any(|(_, plan)| reads(plan))
    }

    /// The dataflows that may have been added, changed or removed since `before`. Unless plans are
    /// being replaced, the work does not depend on the number of the others.
    pub fn dataflows_changed_since(&self, before: &Catalog) -> BTreeSet<GlobalId> {
        let mut changed = BTreeSet::new();
        let items: Vec<GlobalId> = self.items.changed_since(&before.items).collect();
        let is_replanned = !(is_same(&self.replans, &before.replans)
            && is_same(&self.replacements, &before.replacements));
        for catalog in [before, self] {
            let items = items.iter().filter_map(|id| catalog.item(*id));
            changed.extend(catalog.current_dataflows(items).map(|(id, _)| id));
            if is_replanned {
                changed.extend(catalog.transitional_dataflows().map(|(id, _)| id));
                let current = catalog.replans.current.iter();
                changed.extend(current.flat_map(|(item, (dataflow, _))| [*item, *dataflow]));
            }
        }
        changed
    }

    /// The dataflows that are being built to take over, and those that have been replaced.
    pub fn transitional_dataflows(&self) -> impl Iterator<Item = (GlobalId, &Plan)> {
        let next = self.replans.next.iter().chain(self.replacements.plans());
        let next = next.map(|(_, next)| (next.dataflow, &next.plan));
        let earlier = self.replans.earlier.iter();
        next.chain(earlier.map(|(dataflow, earlier)| (*dataflow, &earlier.plan)))
    }

    fn current_dataflows<'a>(
        &'a self,
        items: impl Iterator<Item = &'a Arc<Item>>,
    ) -> impl Iterator<Item = (GlobalId, &'a Plan)> {
        items.filter_map(|item| Some((self.dataflow_of(item.id), item.plan()?)))
    }
}

fn is_same<T: PartialEq>(a: &Arc<T>, b: &Arc<T>) -> bool {
    Arc::ptr_eq(a, b) || a == b
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_plan_stays_wrong_when_a_statement_asks_for_a_new_one() {
        let (wrong, right) = (GlobalId(1), GlobalId(2));
        let mut replans = Replans::default();
        replans.wanted.insert(wrong, "a mistake".to_owned());
        let why = format!("it reads v, which was planned again{BY_STATEMENT}");
        assert_eq!(replans.reason_to_record(wrong, &why), "a mistake");
        assert_eq!(replans.reason_to_record(right, &why), why);
    }
}
