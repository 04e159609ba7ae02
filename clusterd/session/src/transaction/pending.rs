//! The changes of the parts of a statement with data-modifying WITH queries, before any is written.

use crate::transaction::gap;
use catalog::Item;
use repr::{Diff, GlobalId, Row, ShardId};
use std::collections::{BTreeMap, HashSet};

/// The changes of the parts that have run.
#[derive(Debug, Default)]
pub struct Pending(pub BTreeMap<ShardId, PendingTable>);

#[derive(Debug)]
pub struct PendingTable {
    pub item: GlobalId,
    pub updates: Vec<(Row, Diff)>,
    /// The stored rows that were deleted or updated.
    changed: HashSet<Row>,
}

impl Pending {
    pub fn add(&mut self, item: &Item, shard: ShardId, updates: Vec<(Row, Diff)>) {
        let table = self.0.entry(shard).or_insert_with(|| PendingTable {
            item: item.id,
            updates: vec![],
            changed: HashSet::new(),
        });
        let deleted = updates.iter().filter(|(_, diff)| *diff < 0);
        table.changed.extend(deleted.map(|(row, _)| row.clone()));
        if table.updates.last().is_some_and(|(_, diff)| *diff < 0) {
            table.updates.push(gap());
        }
        table.updates.extend(updates);
    }

    pub fn updates(&self, shard: ShardId) -> &[(Row, Diff)] {
        self.0.get(&shard).map_or(&[], |table| &table.updates)
    }

    /// Whether another part has deleted or updated this stored row.
    pub fn has_changed(&self, shard: ShardId, row: &Row) -> bool {
        let table = self.0.get(&shard);
        table.is_some_and(|table| table.changed.contains(row))
    }
}
