//! Removes deleted rows from the trees of a table, for its readers: at VACUUM, and when scans on this
//! node have skipped more deleted entries than a merge would read.
//!
//! A deletion is an entry of its own. It cancels its row only when both are in one merge, and the
//! table's since has passed it. The ordinary merges wait until a fifth of a tree are deletions. Until
//! then, each read of the first row of a queue would go through all deleted rows before it.
//!
//! A purge flushes the tail if that has deletions, and merges the runs of a tree into one. Both are
//! the usual log entries, so apply knows nothing of the counts, which differ between nodes.

use std::sync::Arc;

use parts::{Result, Run};
use repr::{ShardId, Timestamp};
use state::State;
use state::command::PartOp;
use state::state::READ_WINDOW_US;
use table_engine::shard::{Shard, TreeKey};

use super::merge::{disturbs_build, merge_runs};
use super::{Pacer, propose};
use crate::env::Env;

/// The log entries and syncs of a purge take about as long as skipping this many entries.
const FIXED_COST_ENTRIES: u64 = 100_000;
/// The holds of views follow the read window by a second or two. VACUUM does not wait for longer
/// holds, for open transactions or for retained history.
const VACUUM_WAIT_US_MAX: u64 = READ_WINDOW_US + 3_000_000;
/// A merge on another node may replace the inputs of a purge, which then starts again.
const ATTEMPTS_MAX: usize = 4;

/// The deleted entries that scans have skipped in one tree since its last purge.
struct SkipCount {
    shard: ShardId,
    tree: TreeKey,
    entries: u64,
    /// The table's last write when the entries reached the cost of a purge. A purge before the since
    /// has passed that time might leave them all.
    due_at: Option<Timestamp>,
}

pub(super) async fn run(env: Arc<Env>, mut pacer: Pacer) {
    let mut counts = Vec::new();
    loop {
        let round = match next_due(&env, &mut counts) {
            Some(SkipCount { shard, tree, .. }) => purge(&env, shard, &[tree]).await.map(|()| true),
            None => Ok(false),
        };
        pacer.after(round).await;
    }
}

/// Adds the scans since the last call to the counts, and takes out one whose tree is to be purged.
fn next_due(env: &Env, counts: &mut Vec<SkipCount>) -> Option<SkipCount> {
    let state = env.storage().view();
    for (part, entries) in env.files().take_skipped() {
        let Some(shard) = state
            .parts()
            .get(&part)
            .and_then(|listed| state.shard(listed.shard))
        else {
            continue;
        };
        let Some(tree) = shard.forest().trees.iter().find(|tree| tree.has_part(part)) else {
            continue;
        };
        let is_same = |count: &&mut SkipCount| count.shard == shard.id && count.tree == tree.key;
        match counts.iter_mut().find(is_same) {
            Some(count) => count.entries = count.entries.saturating_add(entries),
            None => counts.push(SkipCount {
                shard: shard.id,
                tree: tree.key.clone(),
                entries,
                due_at: None,
            }),
        }
    }
    counts.retain_mut(|count| {
        let shard = state.shard(count.shard);
        let Some((shard, cost)) = shard.and_then(|shard| Some((shard, cost(shard, &count.tree)?)))
        else {
            return false;
        };
        if count.entries >= cost {
            count.due_at.get_or_insert(shard.last_write());
        }
        true
    });
    let is_due = |count: &SkipCount| {
        count
            .due_at
            .is_some_and(|ts| has_passed(&state, count.shard, ts))
    };
    let due = counts.iter().position(is_due)?;
    Some(counts.swap_remove(due))
}

/// The cost of a purge, in entries. `None` if the table no longer has the tree.
fn cost(shard: &Shard, tree: &TreeKey) -> Option<u64> {
    let in_runs: u64 = shard
        .forest()
        .tree(tree)?
        .runs
        .iter()
        .map(Run::entries)
        .sum();
    let in_tail: usize = shard.live().iter().map(|batch| batch.updates()).sum();
    Some(FIXED_COST_ENTRIES + in_runs + in_tail as u64)
}

/// Purges all trees of these tables. Waits some seconds if rows were deleted so recently that they
/// can still be read.
pub async fn vacuum(env: &Env, shards: &[ShardId]) -> Result<()> {
    let state = env.storage().view();
    let shards = shards.iter().filter_map(|id| state.shard(*id));
    let shards = shards.filter(|shard| shard.has_left_memory() && has_deletions(shard));
    let targets = Vec::from_iter(shards.map(|shard| (shard.id, shard.last_write())));
    drop(state);
    for (shard, written) in targets {
        let is_settled = |state: &State| {
            has_passed(state, shard, written) || state.last_ts() >= written + VACUUM_WAIT_US_MAX
        };
        wait_until(env, is_settled).await?;
        // The table may be in its first flush, and get its trees only from that.
        await_flush(env, shard).await?;
        let trees = env
            .storage()
            .view()
            .shard(shard)
            .map(|shard| shard.forest().keys());
        purge(env, shard, &trees.unwrap_or_default()).await?;
    }
    Ok(())
}

async fn purge(env: &Env, shard: ShardId, trees: &[TreeKey]) -> Result<()> {
    flush_deletions(env, shard).await?;
    for tree in trees {
        for _ in 0..ATTEMPTS_MAX {
            if merge_tree(env, shard, tree).await? {
                break;
            }
        }
    }
    Ok(())
}

/// Moves the deletions of the tail into a run, where a merge can reach them.
async fn flush_deletions(env: &Env, shard: ShardId) -> Result<()> {
    await_flush(env, shard).await?;
    let is_needed = |shard: &Arc<Shard>| shard.has_parts() && tail_has_deletions(shard);
    if env.storage().view().shard(shard).is_some_and(is_needed) && has_room_for_flush(env) {
        // If another seal comes first, that one has the deletions.
        propose(env, PartOp::Seal { shard }).await?;
        await_flush(env, shard).await?;
    }
    Ok(())
}

/// Waits until the batches that are sealed now have been flushed.
async fn await_flush(env: &Env, shard: ShardId) -> Result<()> {
    let sealed_at = |state: &State| state.shard(shard)?.sealed_at();
    let Some(seal) = sealed_at(&env.storage().view()) else {
        return Ok(());
    };
    let has_ended = |state: &State| sealed_at(state) != Some(seal) || !has_room_for_flush(env);
    wait_until(env, has_ended).await
}

/// Returns false if the runs were changed by another job.
async fn merge_tree(env: &Env, shard: ShardId, tree: &TreeKey) -> Result<bool> {
    let inputs = |state: &State| {
        let (runs, since) = (
            &state.shard(shard)?.forest().tree(tree)?.runs,
            state.since(shard)?,
        );
        let runs = parts::runs_to_purge(runs, since);
        (!runs.is_empty() && !disturbs_build(state, shard, tree)).then_some((runs, since))
    };
    let are_free = |state: &State| {
        inputs(state).is_none_or(|(runs, _)| runs.iter().all(|run| env.claims.is_free(run)))
    };
    wait_until(env, are_free).await?;
    let Some((runs, since)) = inputs(&env.storage().view()) else {
        return Ok(true);
    };
    let Some(claim) = env.claims.try_claim(&runs) else {
        return Ok(false);
    };
    merge_runs(env, &claim, shard, tree, runs, since).await
}

/// Tests the condition whenever time advances, which it does about once a second without writes.
async fn wait_until(env: &Env, condition: impl Fn(&State) -> bool) -> Result<()> {
    loop {
        let state = env.storage().view();
        if condition(&state) {
            return Ok(());
        }
        let next = state.last_ts() + 1;
        drop(state);
        env.wait_for_named_time(next).await?;
    }
}

fn has_passed(state: &State, shard: ShardId, ts: Timestamp) -> bool {
    state.since(shard).is_none_or(|since| since >= ts)
}

fn has_deletions(shard: &Shard) -> bool {
    let in_parts = shard.forest().parts().any(|part| part.stats.deletions > 0);
    in_parts || tail_has_deletions(shard)
}

fn tail_has_deletions(shard: &Shard) -> bool {
    shard.live().iter().any(|batch| !batch.only_adds())
}

fn has_room_for_flush(env: &Env) -> bool {
    let files = env.files();
    files.has_room_for(files.config().tail_bytes as u64)
}
