//! Builds the indexes of new keys before they are committed, so that apply does not have to.

use catalog::{ItemKind, KeyConstraint};
use repr::GlobalId;
use serde::{Deserialize, Serialize};
use table_engine::shard::{Batch, KeySpace};

use crate::State;

/// Indexing this many rows takes about a millisecond.
const FEW_ROWS: usize = 10_000;

/// Keys that a table is about to get.
#[derive(Debug, Serialize, Deserialize)]
pub struct NewKeys {
    pub table: GlobalId,
    pub keys: Vec<KeyConstraint>,
}

impl NewKeys {
    /// Whether making the indexes would hold up the apply of a write.
    pub fn are_slow_to_index(&self, state: &State) -> bool {
        self.indexes(state)
            .iter()
            .map(|(batch, _)| batch.rows())
            .sum::<usize>()
            > FEW_ROWS
    }

    /// Makes the indexes. The batches keep them until the table gets the keys, or until they are
    /// merged.
    pub fn index(&self, state: &State) {
        for (batch, space) in self.indexes(state) {
            batch.prepare_index(&space);
        }
    }

    /// Keys on columns that the committed table lacks are left out.
    fn indexes<'a>(&self, state: &'a State) -> Vec<(&'a Batch, KeySpace)> {
        let Some(ItemKind::Table(table)) = state.catalog().item(self.table).map(|item| &item.kind)
        else {
            return vec![];
        };
        let Some(shard) = state.shard(table.shard) else {
            return vec![];
        };
        let spaces = self
            .keys
            .iter()
            .filter_map(|key| KeySpace::of_key(table, key));
        let spaces = spaces
            .map(|space| space.stored_as(shard.layout()))
            .filter(|space| !shard.key_spaces().contains(space));
        spaces
            .flat_map(|space| {
                shard
                    .live()
                    .iter()
                    .map(move |batch| (&**batch, space.clone()))
            })
            .collect()
    }
}
