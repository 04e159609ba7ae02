//! The lookups and differences of the catalog agree with a pass over all of its items.

use super::build::index;
use catalog::replan::{EarlierPlan, NextPlan};
use catalog::{Catalog, Item, ItemKind, Plan};
use proptest::prelude::*;
use repr::{ClusterId, GlobalId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Enough for a tree of several levels, whose versions share most of their nodes.
const ITEMS: u64 = 400;
const CLUSTERS: u64 = 2;
const TABLES: u64 = 3;

#[derive(Clone, Debug)]
enum Change {
    Put { id: u64, table: u64, cluster: u64 },
    Remove(u64),
    BeginReplan(u64),
    TakeOver(u64),
    ForgetEarlier,
}

fn change() -> impl Strategy<Value = Change> {
    // Most changes concern a few items, so that they meet.
    let id = || prop_oneof![3 => 0..4u64, 1 => 0..ITEMS + 9];
    prop_oneof![
        (id(), 0..TABLES, 0..CLUSTERS).prop_map(|(id, table, cluster)| Change::Put {
            id,
            table,
            cluster
        }),
        id().prop_map(Change::Remove),
        id().prop_map(Change::BeginReplan),
        id().prop_map(Change::TakeOver),
        Just(Change::ForgetEarlier),
    ]
}

fn table_id(table: u64) -> GlobalId {
    GlobalId(10_000 + table)
}

/// `step` is different for each change.
fn apply(catalog: &mut Catalog, change: &Change, step: u64) {
    match *change {
        Change::Put { id, table, cluster } => {
            let mut item = Item::clone(&index(id, "i", table_id(table).0, ClusterId(cluster)));
            if let ItemKind::Index(index) = &mut item.kind {
                (index.plan.hash, index.plan.shards) = (step, [ShardId(table)].into());
            }
            catalog.items.put(Arc::new(item));
        }
        Change::Remove(id) => drop(catalog.items.remove(&GlobalId(id))),
        Change::BeginReplan(id) => {
            let item = catalog.item(GlobalId(id));
            let next = item.and_then(|item| NextPlan::of(item, GlobalId(20_000 + step)));
            let replans = Arc::make_mut(&mut catalog.replans);
            replans.next.extend(next.map(|next| (GlobalId(id), next)));
        }
        Change::TakeOver(id) => {
            let (item, old) = (GlobalId(id), catalog.dataflow_of(GlobalId(id)));
            let plan = catalog.item(item).and_then(|item| item.plan().cloned());
            let replans = Arc::make_mut(&mut catalog.replans);
            if let Some((next, plan)) = replans.next.remove(&item).zip(plan) {
                let (from, until) = (0, step);
                replans.current.insert(item, (next.dataflow, step));
                replans.earlier.insert(
                    old,
                    EarlierPlan {
                        item,
                        plan,
                        from,
                        until,
                    },
                );
            }
        }
        Change::ForgetEarlier => drop(Arc::make_mut(&mut catalog.replans).earlier.pop_first()),
    }
}

fn plans(catalog: &Catalog) -> BTreeMap<GlobalId, &Plan> {
    catalog.dataflows().collect()
}

fn check(before: &Catalog, catalog: &Catalog) {
    let (old, new) = (plans(before), plans(catalog));
    let changed = catalog.dataflows_changed_since(before);
    for id in old.keys().chain(new.keys()) {
        assert_eq!(catalog.plan_of_dataflow(*id), new.get(id).copied());
        assert!(old.get(id) == new.get(id) || changed.contains(id), "{id}");
    }
    assert!(changed.len() < ITEMS as usize / 4, "{changed:?}");
    for cluster in (0..CLUSTERS).map(ClusterId) {
        let here = || new.iter().filter(|(_, plan)| plan.cluster == cluster);
        let found: BTreeSet<GlobalId> = catalog.dataflows_on(cluster).map(|(id, _)| id).collect();
        assert!(found.iter().eq(here().map(|(id, _)| id)));
        for shard in (0..TABLES).map(ShardId) {
            let is_read = here().any(|(_, plan)| plan.shards.contains(&shard));
            assert_eq!(catalog.is_read_on(cluster, shard), is_read);
        }
    }
    for table in (0..TABLES).map(table_id) {
        let indexes = catalog.indexes_on(table).map(|(item, _)| item.id);
        assert!(indexes.eq(catalog.dependents_of(table).map(|item| item.id)));
    }
    assert!(catalog.items.indexes().eq(catalog.items.values()));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn lookups_and_differences_agree_with_a_full_pass(
        versions in prop::collection::vec(prop::collection::vec(change(), 1..4), 1..12)
    ) {
        let mut catalog = Catalog::default();
        for id in 0..ITEMS {
            apply(&mut catalog, &Change::Put { id, table: 0, cluster: 0 }, 0);
        }
        let mut steps = 1..;
        for changes in versions {
            let before = catalog.clone();
            for (change, step) in changes.iter().zip(&mut steps) {
                apply(&mut catalog, change, step);
            }
            check(&before, &catalog);
        }
    }
}
