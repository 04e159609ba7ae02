//! Counts waits, deadlocks and conflicts by table.

use host::metrics::{IntCounterVec, counter_vec};
use parking_lot::Mutex;
use repr::ShardId;
use state::State;
use state::lock::LockObject;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Further tables are counted together, under the empty name: a series is never removed.
const TABLES_MAX: usize = 1000;

#[derive(Clone)]
pub struct LockMetrics {
    waits: IntCounterVec,
    deadlocks: IntCounterVec,
    conflicts: IntCounterVec,
    tables: Arc<Mutex<BTreeSet<String>>>,
}

impl LockMetrics {
    pub(super) fn new() -> LockMetrics {
        LockMetrics {
            waits: counter_vec(
                "clusterd_lock_waits_total",
                "Requests that waited for a lock, while this node led ENV.",
                &["table"],
            ),
            deadlocks: counter_vec(
                "clusterd_deadlocks_total",
                "Such requests that were refused with 40P01.",
                &["table"],
            ),
            conflicts: counter_vec(
                "clusterd_conflicts_total",
                "Transaction blocks of this node that failed with 40001 because of a table.",
                &["table", "kind"],
            ),
            tables: Arc::default(),
        }
    }

    pub(super) fn count_wait(&self, state: &State, object: LockObject) {
        // Turns have a metric of their own.
        if let LockObject::Turn { .. } = object {
            return;
        }
        let table = self.label(state, object.shard());
        self.waits.with_label_values(&[&table]).inc();
    }

    pub(super) fn count_deadlock(&self, state: &State, object: LockObject) {
        let table = self.label(state, object.shard());
        self.deadlocks.with_label_values(&[&table]).inc();
    }

    pub fn count_conflict(&self, state: &State, shard: ShardId, kind: &str) {
        let table = self.label(state, Some(shard));
        self.conflicts
            .with_label_values(&[table.as_str(), kind])
            .inc();
    }

    fn label(&self, state: &State, shard: Option<ShardId>) -> String {
        let name = shard
            .and_then(|shard| qualified_name(state, shard))
            .unwrap_or_default();
        let mut tables = self.tables.lock();
        if !tables.contains(&name) {
            if tables.len() == TABLES_MAX {
                return String::new();
            }
            tables.insert(name.clone());
        }
        name
    }
}

fn qualified_name(state: &State, shard: ShardId) -> Option<String> {
    let catalog = state.catalog();
    let item = catalog.item(catalog.items.owner_of(shard)?)?;
    let schema = catalog.schemas.get(&item.schema)?;
    let database = catalog.databases.get(&schema.database)?;
    Some(format!("{}.{}.{}", database.name, schema.name, item.name))
}
