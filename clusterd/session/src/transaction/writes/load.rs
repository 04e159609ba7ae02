//! Writes of a transaction that are in parts instead of memory (`executor::transaction::load`).

use super::{Writes, bytes_of};
use crate::adapter::Adapter;
use crate::adapter::lease::ReadLease;
use crate::adapter::read_point::ReadPoint;
use crate::transaction::Transaction;
use host::block_in_place;
use node::env::Env;
use node::env::transfer::replicate;
use repr::error::Result;
use repr::{ShardId, Timestamp};
use state::command::{Check, Holders, Load, Proof};
use std::sync::Arc;
use table_engine::shard::Forest;
use table_engine::table::LoadWriter;

/// The state that all loads of a transaction share.
#[derive(Clone)]
pub(super) struct LoadState {
    /// The scratch state has checked all writes, at this read point or a later one.
    checked_at: Timestamp,
    holders: Holders,
    /// Keeps the history since `checked_at`, so that the commit has to check only the writes of
    /// others. A block has a lease of its own.
    _lease: Option<Arc<ReadLease>>,
}

impl Writes {
    pub fn has_loads(&self) -> bool {
        self.loads.is_some()
    }

    /// Copies the parts of all loads to other nodes.
    pub async fn replicate_loads(&mut self, env: &Env) -> Result<()> {
        let Some(LoadState { holders, .. }) = &mut self.loads else {
            return Ok(());
        };
        for (shard, writes) in &self.by_shard {
            let parts = writes
                .loads
                .iter()
                .flat_map(Forest::parts)
                .cloned()
                .collect();
            replicate(env, *shard, parts, holders).await?;
        }
        Ok(())
    }
}

impl Transaction {
    /// Called before a load is written. `lease` holds the history since the read point.
    pub fn begin_load(&mut self, point: &ReadPoint, lease: impl FnOnce() -> ReadLease) {
        let is_single = self.status.is_single();
        self.writes.loads.get_or_insert_with(|| LoadState {
            checked_at: point.ts,
            holders: Holders::new(),
            _lease: is_single.then(|| Arc::new(lease())),
        });
    }

    /// Adds a load that the scratch state already has.
    pub fn add_load(&mut self, shard: ShardId, forest: Forest, truncate: bool) {
        self.append(shard, vec![], truncate).loads.push(forest);
    }

    /// Moves a block's updates of the writer's table from memory into a load.
    pub fn spill(&mut self, mut writer: LoadWriter) -> Result<()> {
        let shard = writer.shard();
        let found = self
            .writes
            .by_shard
            .get_mut(&shard)
            .zip(self.snapshot.scratch_mut());
        let (writes, scratch) = found.expect("a block's writes are in its scratch state");
        writer.push(&writes.updates)?;
        writes.loads.push(writer.finish()?);
        writes.updates = vec![];
        scratch.flush_private(shard)
    }

    /// Gives back the memory of the writes that were spilled.
    pub fn end_spill(&mut self) {
        let left = self
            .writes
            .by_shard
            .values()
            .map(|writes| bytes_of(&writes.updates));
        self.writes.bytes = self.saved_write_bytes() + left.sum::<usize>();
        self.shrink();
    }

    /// The size of the writes before the newest savepoint.
    pub fn saved_write_bytes(&self) -> usize {
        self.savepoints.write_bytes()
    }

    /// Takes the loads for the commit, and the other writes to a table if they are as large as a
    /// load.
    pub fn take_loads(
        &mut self,
        adapter: &Adapter,
        me: &catalog::session::Session,
    ) -> Result<Vec<Check>> {
        let files = adapter.env().files();
        if self.writes.loads.is_none() && self.writes.bytes < files.config().load_bytes(true) {
            return Ok(vec![]);
        }
        let latest = adapter.env().storage().view();
        let point = self
            .snapshot
            .read_point()
            .cloned()
            .unwrap_or_else(|| crate::adapter::read_point::latest_state(adapter));
        let state = Arc::clone(self.snapshot.view(&point).0);
        let knows_tables =
            self.snapshot.scratch().is_some() || self.catalog_changes.ops().is_empty();
        let checked_at = self.writes.loads.as_ref().map(|loads| loads.checked_at);
        let checked_at = checked_at.filter(|_| self.references.were_unchecked().is_empty());
        let mut checks = vec![];
        for (&shard, writes) in &mut self.writes.by_shard {
            let has_parts = state.shard(shard).is_some_and(|shard| shard.has_parts());
            // A load that deletes conflicts with all locked rows.
            let is_unlocked = latest.locks_in_the_way(me, shard, true, &[]).is_empty();
            if knows_tables
                && is_unlocked
                && state.may_have_parts(shard)
                && bytes_of(&writes.updates) > files.config().load_bytes(has_parts)
            {
                let mut writer = state.load_writer(shard, writes.truncate)?;
                match block_in_place(|| writer.push(&writes.updates).and_then(|()| writer.finish()))
                {
                    Ok(forest) => {
                        writes.loads.push(forest);
                        writes.updates = vec![];
                    }
                    // The log has room for some deletions even then.
                    Err(error) if error.kind().is_no_space() => {}
                    Err(error) => return Err(error),
                }
            }
            let forest =
                block_in_place(|| Forest::sum(&files.store(), std::mem::take(&mut writes.loads)))?;
            if !forest.is_empty() {
                let holders = forest
                    .parts()
                    .filter_map(|part| self.writes.loads.as_mut()?.holders.remove_entry(&part.id))
                    .collect();
                checks.push(Check::Loaded(Box::new(Load {
                    shard,
                    forest,
                    holders,
                })));
                checks.extend(checked_at.map(|at| {
                    Check::Proven(Box::new(Proof {
                        shard,
                        at,
                        refusal: None,
                    }))
                }));
            }
        }
        Ok(checks)
    }
}
