//! Builds the tree of an index again from the rows of its table: for REINDEX, and when a part of it
//! is lost.
//!
//! The new runs have the content of the old ones, so they replace them like the result of a merge.
//! The table has the tree at all times, and nobody waits.

use std::sync::Arc;

use parts::{PartId, Result, Run};
use repr::ShardId;
use state::command::{Holders, PartOp};
use table_engine::shard::TreeKey;

use super::propose;
use crate::env::Env;
use crate::env::transfer::{blocking, replicate};

/// If a merge changes the tree meanwhile, a further round derives only the runs of rows that are
/// new.
pub async fn rebuild_tree(env: &Env, id: ShardId, key: &TreeKey) -> Result<()> {
    let mut holders = Holders::new();
    loop {
        let Some(shard) = env.storage().view().shard(id).cloned() else {
            return Ok(());
        };
        let Some(old) = shard
            .forest()
            .index_trees()
            .iter()
            .find(|tree| tree.key == *key)
        else {
            return Ok(());
        };
        let (table, wanted) = (Arc::clone(&shard), key.clone());
        let outputs = blocking(env, move || table.table().derive_tree(&wanted)).await?;
        let parts = outputs.iter().flat_map(Run::parts).cloned().collect();
        replicate(env, id, parts, &mut holders).await?;
        let replace = PartOp::Merge {
            shard: id,
            tree: key.clone(),
            inputs: old.runs.iter().map(Run::fingerprint).collect(),
            outputs,
            holders: holders.clone(),
        };
        let replaced = propose(env, replace).await;
        if replaced != Ok(false) {
            shard.table().forget_derived(true);
            return replaced.map(drop);
        }
    }
}

/// Replaces a part of which no node has an intact copy, if it belongs to an index.
pub(super) async fn replace_lost(env: &Env, part: PartId) -> Result<()> {
    let Some((shard, key)) = env.storage().view().index_tree_of(part) else {
        return Ok(());
    };
    tracing::warn!(%part, "a part of an index is lost; building the index again from the rows");
    rebuild_tree(env, shard, &key).await
}
