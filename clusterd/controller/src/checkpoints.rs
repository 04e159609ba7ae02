//! The history of tables that the checkpoints of replicas need.
//!
//! A hold does not expire by the clock, so a node that was off for a week resumes. It ends with its
//! dataflow, and when a rebuild would be cheaper than reading the history.

use std::collections::BTreeMap;

use fault_injection::Bug;
use repr::{GlobalId, ShardId, Timestamp};
use state::State;

use crate::desired::{DesiredDataflows, shards};
use crate::grants::lower;

/// So much history is kept even for a smaller table.
const HISTORY_BYTES_MIN: u64 = 64 << 20;

/// For [`crate::Event::CheckpointHolds`], from the reports of all replicas.
pub fn holds(
    state: &State,
    dataflows: &DesiredDataflows,
    times: &[(GlobalId, Timestamp)],
) -> BTreeMap<ShardId, Timestamp> {
    let mut holds = BTreeMap::new();
    for (id, time) in times {
        let inputs = || {
            dataflows
                .get(id)
                .into_iter()
                .flat_map(|desired| shards(&desired.dataflow))
        };
        if inputs().all(|shard| is_worth_keeping(state, shard, *time)) {
            inputs().for_each(|shard| lower(&mut holds, shard, *time));
        }
    }
    holds
}

fn is_worth_keeping(state: &State, shard: ShardId, after: Timestamp) -> bool {
    // This node may have applied less than the replica.
    let Ok(shard) = state.readable(shard, after.min(state.last_ts())) else {
        return false;
    };
    // Whole batches and runs are counted, so the current rows may be among the updates.
    let bytes: u64 = shard
        .table()
        .changes(after)
        .iter()
        .map(|segment| segment.bytes())
        .sum();
    let history_bytes = bytes.saturating_sub(shard.stored_bytes());
    history_bytes <= shard.stored_bytes().max(HISTORY_BYTES_MIN)
        || Bug::DeadCheckpointHoldStays.is_active()
}
