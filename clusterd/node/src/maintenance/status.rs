//! Sizes, copies and pending work, for system relations and metrics. No part is read.

use std::collections::BTreeMap;

use host::metrics::gauge;
use parts::Run;
use protocol::monitoring::StorageReport;
use repr::ShardId;
use state::State;
use state::state::{COPIES, ListedPart};
use table_engine::shard::Shard;

use crate::env::Env;

/// A row of `mz_table_storage`. Parts include those that only the history before a TRUNCATE needs.
#[derive(Default)]
pub struct TableStatus {
    pub tail_bytes: u64,
    /// Size of one copy on disk.
    pub disk_bytes: u64,
    pub trees: u64,
    pub runs: u64,
    pub parts: u64,
    pub min_copies: Option<u64>,
    pub under_replicated_parts: u64,
    /// The inputs of each tree's next merge.
    pub pending_merge_bytes: u64,
    pub pending_trees: u64,
}

pub fn of_tables(env: &Env, state: &State) -> BTreeMap<ShardId, TableStatus> {
    let mut tables: BTreeMap<_, _> = state
        .shards()
        .map(|shard| (shard.id, of_trees(state, shard)))
        .collect();
    // Placement skips absent nodes, so it would be content with fewer copies.
    let wanted = state.members().active_core_nodes().count().clamp(1, COPIES) as u64;
    for listed in state.parts().values() {
        let (table, copies) = (
            tables.entry(listed.shard).or_default(),
            live_copies(env, state, listed),
        );
        table.parts += 1;
        table.disk_bytes += listed.part.bytes;
        table.min_copies = Some(table.min_copies.unwrap_or(copies).min(copies));
        table.under_replicated_parts += u64::from(copies < wanted);
    }
    tables
}

fn of_trees(state: &State, shard: &Shard) -> TableStatus {
    let mut status = TableStatus {
        tail_bytes: shard.heap_bytes() as u64,
        ..TableStatus::default()
    };
    if !shard.has_parts() {
        return status;
    }
    let since = state.since(shard.id).unwrap_or(0);
    for tree in &shard.forest().trees {
        status.trees += 1;
        status.runs += tree.runs.len() as u64;
        status.pending_merge_bytes += parts::runs_to_merge(&tree.runs, since)
            .iter()
            .map(Run::bytes)
            .sum::<u64>();
    }
    let (built, mut pending) = (shard.forest().keys(), state.wanted_trees(shard));
    // All trees contain the key of the rows, so a new one replaces them all.
    if pending.first() == built.first() {
        pending.retain(|key| !built.contains(key));
    }
    status.pending_trees = pending.len() as u64;
    status
}

/// Counts the copies on reachable nodes. The state learns of a silent node only after a minute.
pub fn live_copies(env: &Env, state: &State, listed: &ListedPart) -> u64 {
    state
        .live_holders(listed)
        .filter(|node| !env.is_silent(*node))
        .count() as u64
}

pub fn of_node(env: &Env) -> StorageReport {
    let (state, files) = (env.storage().view(), env.files());
    let held: Vec<_> = state
        .parts()
        .values()
        .filter(|listed| listed.holders.contains(&env.node()))
        .map(|listed| &listed.part)
        .collect();
    let failed = files.damaged();
    let damaged = held
        .iter()
        .map(|part| part.id)
        .filter(|id| failed.contains(id))
        .collect();
    let cache = files.cache_stats();
    StorageReport {
        parts: held.len() as u64,
        part_bytes: held.iter().map(|part| part.bytes).sum(),
        damaged,
        cache_bytes: cache.bytes,
        cache_limit_bytes: cache.limit_bytes,
        cache_hits: cache.hits,
        disk_reads: cache.disk_reads,
        remote_reads: cache.remote_reads,
    }
}

pub fn update_metrics(env: &Env) {
    let (node, tables) = (of_node(env), of_tables(env, &env.storage().view()));
    let sum = |of: fn(&TableStatus) -> u64| tables.values().map(of).sum::<u64>();
    let set = |name, help, value: u64| gauge(name, help).set(value as i64);
    set(
        "clusterd_parts",
        "Parts of which this node has a copy.",
        node.parts,
    );
    set(
        "clusterd_part_bytes",
        "Bytes of this node's copies of parts.",
        node.part_bytes,
    );
    set(
        "clusterd_damaged_parts",
        "Copies on this node that are missing or damaged.",
        node.damaged.len() as u64,
    );
    set(
        "clusterd_part_disk_full",
        "1 while this node is too short of disk space to take its share of parts.",
        env.storage()
            .view()
            .full_nodes()
            .contains_key(&env.node())
            .into(),
    );
    set(
        "clusterd_part_cache_bytes",
        "Bytes of blocks in the cache.",
        node.cache_bytes,
    );
    set(
        "clusterd_part_cache_limit_bytes",
        "The size of the cache, which shrinks while memory is short.",
        node.cache_limit_bytes,
    );
    set(
        "clusterd_tail_bytes",
        "Memory of the updates that are not in parts.",
        sum(|table| table.tail_bytes),
    );
    set(
        "clusterd_under_replicated_parts",
        "Parts with too few copies on nodes that answer.",
        sum(|table| table.under_replicated_parts),
    );
    set(
        "clusterd_pending_merge_bytes",
        "Bytes of the runs that are merged next.",
        sum(|table| table.pending_merge_bytes),
    );
    set(
        "clusterd_pending_trees",
        "Trees that keys and indexes still lack.",
        sum(|table| table.pending_trees),
    );
}
