//! The changes of the parts of a statement with data-modifying WITH queries, which no other part may see.

use crate::transaction::gap;
use catalog::Item;
use repr::{Diff, GlobalId, Row, ShardId};
use std::collections::{BTreeMap, HashSet};

/// The changes of the parts that have run.
#[derive(Debug, Default)]
pub struct Pending(BTreeMap<ShardId, PendingTable>);

#[derive(Debug)]
struct PendingTable {
    item: GlobalId,
    updates: Vec<(Row, Diff)>,
    /// The number of leading `updates` that have been written to the transaction.
    written: usize,
    /// The number of leading `updates` that belong to earlier parts than the running one.
    earlier: usize,
    /// The stored rows that these have deleted or updated.
    changed: HashSet<Row>,
}

/// Changes of one table that are not written to the transaction yet.
pub struct UnwrittenChanges {
    pub item: GlobalId,
    pub shard: ShardId,
    pub updates: Vec<(Row, Diff)>,
}

impl Pending {
    pub fn add(&mut self, item: &Item, shard: ShardId, updates: Vec<(Row, Diff)>) {
        let table = self.0.entry(shard).or_insert_with(|| PendingTable {
            item: item.id,
            updates: vec![],
            written: 0,
            earlier: 0,
            changed: HashSet::new(),
        });
        if table.updates.last().is_some_and(|(_, diff)| *diff < 0) {
            table.updates.push(gap());
        }
        table.updates.extend(updates);
    }

    /// All changes so far become those of earlier parts.
    pub fn begin_part(&mut self) {
        for table in self.0.values_mut() {
            let from = std::mem::replace(&mut table.earlier, table.updates.len());
            let deleted = table.updates[from..].iter().filter(|(_, diff)| *diff < 0);
            table.changed.extend(deleted.map(|(row, _)| row.clone()));
        }
    }

    /// The tables that the parts have changed.
    pub fn tables(&self) -> impl Iterator<Item = GlobalId> {
        self.0.values().map(|table| table.item)
    }

    /// The changes since the last call.
    pub fn take_unwritten(&mut self) -> Vec<UnwrittenChanges> {
        let each = self.0.iter_mut().map(|(shard, table)| {
            let from = std::mem::replace(&mut table.written, table.updates.len());
            UnwrittenChanges {
                item: table.item,
                shard: *shard,
                updates: table.updates[from..].to_vec(),
            }
        });
        each.filter(|of| !of.updates.is_empty()).collect()
    }

    /// The changes of the earlier parts.
    pub fn updates(&self, shard: ShardId) -> &[(Row, Diff)] {
        self.0
            .get(&shard)
            .map_or(&[], |table| &table.updates[..table.earlier])
    }

    /// Whether an earlier part has deleted or updated this stored row.
    pub fn has_changed(&self, shard: ShardId, row: &Row) -> bool {
        let table = self.0.get(&shard);
        table.is_some_and(|table| table.changed.contains(row))
    }
}
