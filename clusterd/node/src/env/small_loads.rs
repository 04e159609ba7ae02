//! Decides when a frequent write of moderate size bypasses the log as a load, and writes such a load.
//!
//! Every node receives, logs and keeps the rows of the log, but only three get a part. With more than
//! three nodes, a load therefore pays off long before its rows stop fitting into memory. The log
//! remains the way whenever a load could hinder others, or be less durable.

use super::Env;
use super::transfer::{blocking, replicate_fully};
use fault_injection::Bug;
use host::metrics::{IntCounter, counter};
use repr::error::Result;
use repr::{Feature, ShardId, SqlError, SqlState, Timestamp};
use state::State;
use state::command::{Check, Holders, Load, Write};
use state::state::COPIES;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use table_engine::shard::Shard;

/// A COPY or a webhook's batch is a load from this size on.
const BATCH_BYTES_MIN: usize = 1 << 20;
/// Loads pause while a tree has more runs, because a read searches all of them.
const RUNS_MAX: usize = 32;
/// A table has other writers if one has written within this time.
const OTHER_WRITERS_US: u64 = 5_000_000;
/// The time for the copies of a load, besides its bytes at the least rate.
const COPIES_WITHIN: Duration = Duration::from_secs(2);
const COPY_BYTES_PER_MS_MIN: u64 = 1000;

static LOADS: LazyLock<IntCounter> = LazyLock::new(|| {
    counter(
        "clusterd_streaming_loads_total",
        "Writes of fast sources and webhooks to one table that have bypassed the log as small loads.",
    )
});

/// Registers the metric, so that it is there before the first load.
pub(super) fn register_metrics() {
    LazyLock::force(&LOADS);
}

pub fn has_too_many_runs(shard: &Shard) -> bool {
    shard
        .forest()
        .trees
        .iter()
        .any(|tree| tree.runs.len() > RUNS_MAX)
}

impl Env {
    /// Whether small loads are of use in this environment, and can get all their copies. Among three
    /// nodes a part is committed with two, so the survivor of a lost majority would often lack one.
    pub fn takes_small_loads(&self, state: &State) -> bool {
        let nodes = state.members().active_core_nodes().count();
        state.catalog().level.has(Feature::Homes)
            && (nodes > COPIES || Bug::StreamingLoadWithTwoCopies.is_active())
            && self.storing_nodes(state) >= copies_of_load()
            // The log refuses rows while this node is short of space, and so slows their writer.
            && self.check_space(|| true, || true).is_ok()
    }

    /// Whether frequent loads of this table would hinder nobody. A tree can be entered only while the
    /// runs stay the same, rows that are locked in the log refuse a load with deletions, and each load
    /// makes the proofs of other transactions stale.
    pub fn table_takes_small_loads(&self, state: &State, shard: &Shard) -> bool {
        shard.has_parts()
            && (shard.forest().keys() == state.wanted_trees(shard)
                || Bug::NoFallbackToLog.is_active())
            && state.locks().rows_of(shard.id) == 0
            && !self.notes.stale.is_starving(shard.id, state.last_ts())
    }

    /// The size from which on a batch of new rows should be a load, if any. `own_commit` is the time of
    /// the writer's last commit. The proof of a load with keys holds only while nobody else writes.
    pub fn batch_load_bytes(&self, shard: ShardId, own_commit: Timestamp) -> Option<usize> {
        let state = self.storage.view();
        let shard = state.shard(shard)?;
        let has_other_writers = shard.last_write() != own_commit
            && state.last_ts() < shard.last_write() + OTHER_WRITERS_US;
        let may_load = self.takes_small_loads(&state)
            && self.table_takes_small_loads(&state, shard)
            && !has_too_many_runs(shard)
            && (shard.key_spaces().is_empty() || !has_other_writers);
        may_load.then(|| BATCH_BYTES_MIN.min(self.files.config().load_bytes(true)))
    }

    /// Writes the updates of one table into parts, and gives those all their copies. Returns the check
    /// that commits them. After an error, the updates can still go through the log.
    pub async fn write_small_load(&self, shard: ShardId, writes: Arc<Vec<Write>>) -> Result<Check> {
        let mut writer = self.storage.view().load_writer(shard, false)?;
        let write_parts = move || {
            for write in writes.iter().filter(|write| write.shard == shard) {
                writer.push(&write.updates)?;
            }
            writer.finish()
        };
        let forest = blocking(self, write_parts).await?;
        let parts = Vec::from_iter(forest.parts().cloned());
        let bytes: u64 = parts.iter().map(|part| part.bytes).sum();
        let within = self.with_round_trips(COPIES_WITHIN)
            + Duration::from_millis(bytes / COPY_BYTES_PER_MS_MIN);
        let mut holders = Holders::new();
        let copied = replicate_fully(self, shard, parts, &mut holders, copies_of_load());
        let late = || {
            SqlError::new(
                SqlState::CANNOT_CONNECT_NOW,
                "the copies of a load take too long",
            )
        };
        host::within(&*self.host.clock, within, copied)
            .await
            .ok_or_else(late)??;
        LOADS.inc();
        Ok(Check::Loaded(Box::new(Load {
            shard,
            forest,
            holders,
        })))
    }
}

fn copies_of_load() -> usize {
    COPIES - usize::from(Bug::StreamingLoadWithTwoCopies.is_active())
}
