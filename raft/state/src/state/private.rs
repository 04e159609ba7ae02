//! A transaction's private copy of the state, in which it reads its own writes.

use std::collections::BTreeSet;
use std::sync::Arc;

use repr::ShardId;
use table_engine::shard::RebaseError;

use super::State;
use super::apply::Effects;
use crate::command::{Outcome, Txn};

/// The changes that distinguish a private copy. Empty in the committed state.
#[derive(Clone, Debug, Default)]
pub(super) struct PrivateChanges {
    /// Key spaces in which there may be duplicates until COMMIT.
    pub(super) deferred: Arc<BTreeSet<(ShardId, u32)>>,
    pub(super) written: BTreeSet<ShardId>,
    /// If the transaction has changed the catalog: its version before.
    catalog_from: Option<u64>,
}

impl PrivateChanges {
    pub(super) fn checked_spaces(&self, shard: &table_engine::shard::Shard) -> Vec<usize> {
        (0..shard.key_spaces().len())
            .filter(|space| !self.deferred.contains(&(shard.id, *space as u32)))
            .collect()
    }
}

impl State {
    /// Applies a part of a transaction to its private copy of the state. The key spaces `deferred`
    /// may have duplicates: the transaction checks them later.
    ///
    /// # Errors
    /// The outer error means that a part cannot be read. The inner error is the outcome that a
    /// commit of the step would have. In both cases the rows are unchanged.
    pub fn apply_private(
        &mut self,
        mut step: Txn,
        deferred: Arc<BTreeSet<(ShardId, u32)>>,
    ) -> parts::Result<Result<(), Outcome>> {
        // Other sessions may lock these rows until the commit.
        if !self.locks.is_empty() {
            self.locks = Arc::default();
        }
        self.private.deferred = deferred;
        (self.private.written).extend(step.writes.iter().map(|write| write.shard));
        if !step.catalog_ops.is_empty() {
            self.private
                .catalog_from
                .get_or_insert(self.catalog.version);
        }
        self.private
            .written
            .extend(step.loads().map(|load| load.shard));
        self.prove(&mut step)?;
        self.applied += 1;
        let ts = self.next_ts(0);
        Ok(self.execute(&step, ts, &mut Effects::default()))
    }

    /// Frees the memory of the rows that this private copy has written to a table.
    pub fn flush_private(&mut self, id: ShardId) -> parts::Result<()> {
        let Some(keys) = self.shard(id).map(|shard| self.written_trees(shard)) else {
            return Ok(());
        };
        Arc::make_mut(&mut self.shards[&id]).flush_overlay(&keys, self.last_ts, &self.store)
    }

    /// This committed state with the rows of a later one, for a transaction that has to keep its
    /// catalog. Tables that were altered or dropped meanwhile keep their rows.
    pub fn with_rows_of(&self, newer: &State) -> State {
        let mut state = self.clone();
        for (id, old) in &self.shards {
            if let Some(new) = newer.shard(*id)
                && self.table_version(*id) == newer.table_version(*id)
            {
                state.stored_bytes = state.stored_bytes + new.stored_bytes() - old.stored_bytes();
                state.shards.insert(*id, Arc::clone(new));
            }
        }
        state.last_ts = newer.last_ts;
        state
    }

    /// Whether [`State::with_rows_of`] would leave out no write to a table that both states have.
    pub fn can_take_all_rows_of(&self, newer: &State) -> bool {
        self.shards.keys().all(|id| {
            self.table_version(*id) == newer.table_version(*id)
                || newer
                    .shard(*id)
                    .is_none_or(|new| new.last_write() <= self.last_ts)
        })
    }

    fn table_version(&self, shard: ShardId) -> Option<u64> {
        Some(
            self.catalog
                .item(self.catalog.items.owner_of(shard)?)?
                .version,
        )
    }

    /// This private copy, moved onto a later committed state.
    pub fn rebased(&self, newer: &State) -> Result<State, RebaseError> {
        let (mut state, moved) = match self.private.catalog_from {
            None => (newer.clone(), self.private.written.clone()),
            Some(version) if version == newer.catalog.version => {
                let committed = self
                    .shards
                    .keys()
                    .filter(|id| newer.shards.contains_key(*id));
                (self.clone(), committed.copied().collect())
            }
            Some(_) => return Err(RebaseError::Conflict),
        };
        state.private = self.private.clone();
        state.last_ts = self.last_ts.max(newer.last_ts + 1);
        for id in moved {
            let (own, committed) = self
                .shard(id)
                .zip(newer.shard(id))
                .ok_or(RebaseError::Conflict)?;
            let shard = own.rebased(
                committed,
                state.last_ts,
                self.private.checked_spaces(own),
                &self.store,
            )?;
            state.stored_bytes += shard.stored_bytes();
            state.stored_bytes -=
                std::mem::replace(&mut state.shards[&id], Arc::new(shard)).stored_bytes();
        }
        Ok(state)
    }
}
