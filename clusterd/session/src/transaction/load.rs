//! Writes of a transaction that are in parts instead of memory (`executor::transaction::load`).

use super::{Transaction, bytes_of};
use crate::adapter::Adapter;
use crate::adapter::lease::ReadLease;
use crate::adapter::read_point::ReadPoint;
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

impl Transaction {
    pub fn has_loads(&self) -> bool {
        self.loads.is_some()
    }

    /// Called before a load is written. `lease` holds the history since the read point.
    pub fn begin_load(&mut self, point: &ReadPoint, lease: impl FnOnce() -> ReadLease) {
        let is_single = self.is_single();
        self.loads.get_or_insert_with(|| LoadState {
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
        let found = self.writes.get_mut(&shard).zip(self.scratch.as_mut());
        let (writes, scratch) = found.expect("a block's writes are in its scratch state");
        writer.push(&writes.updates)?;
        writes.loads.push(writer.finish()?);
        writes.updates = vec![];
        Arc::make_mut(scratch).flush_private(shard)
    }

    /// Gives back the memory of the writes that were spilled.
    pub fn end_spill(&mut self) {
        let left = self.writes.values().map(|writes| bytes_of(&writes.updates));
        self.write_bytes = self.saved_write_bytes() + left.sum::<usize>();
        self.shrink();
    }

    /// The size of the writes before the newest savepoint.
    pub fn saved_write_bytes(&self) -> usize {
        self.savepoints.write_bytes()
    }

    /// Copies the parts of all loads to other nodes.
    pub async fn replicate_loads(&mut self, env: &Env) -> Result<()> {
        let Some(LoadState { holders, .. }) = &mut self.loads else {
            return Ok(());
        };
        let loads = self.writes.values().flat_map(|writes| &writes.loads);
        let parts = loads.flat_map(Forest::parts).cloned().collect();
        replicate(env, parts, holders).await
    }

    /// Takes the loads for the commit, and the other writes to a table if they are as large as a
    /// load.
    pub fn take_loads(
        &mut self,
        adapter: &Adapter,
        me: &catalog::session::Session,
    ) -> Result<Vec<Check>> {
        let files = adapter.env.files();
        if self.loads.is_none() && self.write_bytes < files.config().load_bytes(true) {
            return Ok(vec![]);
        }
        let latest = adapter.env.storage().view();
        let point = self
            .read_point
            .clone()
            .unwrap_or_else(|| crate::adapter::read_point::latest_state(adapter));
        let state = Arc::clone(self.view(&point).0);
        let knows_tables = self.scratch.is_some() || self.catalog_ops.is_empty();
        let checked_at = self.loads.as_ref().map(|loads| loads.checked_at);
        let checked_at = checked_at.filter(|_| self.references.were_unchecked().is_empty());
        let mut checks = vec![];
        for (&shard, writes) in &mut self.writes {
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
                    .filter_map(|part| self.loads.as_mut()?.holders.remove_entry(&part.id))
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
