//! Lets a fast source bypass the log: it gathers its rows for a moment, and commits them as loads.
//!
//! The rate counts only rows of tables that have parts, because small tables stay in memory. Whenever a
//! load is not possible, the same rows are committed like those of a slow source, and the source stops
//! gathering.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use connect::Gathering;
use host::Instant;
use node::env::Env;
use node::env::small_loads::has_too_many_runs;
use parking_lot::Mutex;
use repr::{GlobalId, ShardId};
use state::State;
use state::command::{Check, Write};

/// The default of TIMESTAMP INTERVAL.
const INTERVAL_DEFAULT: Duration = Duration::from_millis(250);
/// A source is fast above this rate, and until it falls below half of it.
const FAST_BYTES_PER_SECOND: usize = 2_000_000;
/// The least time over which a rate is measured. A fast source notices a trickle sooner.
const MEASURE_FOR: Duration = Duration::from_secs(1);
const MEASURE_FAST_FOR: Duration = Duration::from_millis(200);
/// A smaller commit is not worth its files. Such commits come when requests for recency end the
/// gathering.
const COMMIT_BYTES_MIN: usize = 50_000;
/// A table with fewer bytes in a commit is not worth its files.
const TABLE_BYTES_MIN: usize = 16_000;
/// Each load of a commit has files of its own to sync, copy and merge. Smaller tables use the log.
const LOADS_MAX: usize = 16;
/// How long a load waits for merges. If they take longer, they are failing.
const MERGES_WITHIN: Duration = Duration::from_secs(10);
/// For how long a source uses the log after a load was not possible.
const FALLBACK_FOR: Duration = Duration::from_secs(5);

pub(super) struct StreamingLoads {
    env: Arc<Env>,
    source: GlobalId,
    rate: Mutex<SourceRate>,
}

#[derive(Default)]
struct SourceRate {
    measured_from: Instant,
    measured_bytes: usize,
    is_fast: bool,
    uses_log_until: Instant,
    /// False from a wait that has timed out until the merges have caught up.
    waits_for_merges: bool,
    gathering: Option<Gathering>,
}

impl SourceRate {
    /// Adds the bytes of a commit. Returns whether the source is to use loads.
    fn note_commit(&mut self, bytes: usize, now: Instant, fast_bytes_per_second: usize) -> bool {
        self.measured_bytes += bytes;
        let elapsed = now.since(self.measured_from);
        let (least_time, least_rate) = if self.is_fast {
            (MEASURE_FAST_FOR, fast_bytes_per_second / 2)
        } else {
            (MEASURE_FOR, fast_bytes_per_second)
        };
        if elapsed >= least_time {
            let bytes = std::mem::take(&mut self.measured_bytes);
            self.is_fast = bytes as f64 > least_rate as f64 * elapsed.as_secs_f64();
            self.measured_from = now;
        }
        self.gathering = None;
        self.is_fast && now >= self.uses_log_until
    }
}

impl StreamingLoads {
    pub fn new(env: &Arc<Env>, source: GlobalId) -> StreamingLoads {
        let rate = SourceRate {
            measured_from: env.host().clock.now(),
            ..SourceRate::default()
        };
        StreamingLoads {
            env: Arc::clone(env),
            source,
            rate: Mutex::new(rate),
        }
    }

    pub fn gathering(&self) -> Option<Gathering> {
        self.rate.lock().gathering
    }

    /// Takes the writes of a commit that are to bypass the log, and returns their loads. `may_load`
    /// excludes tables that have other rows in the same commit.
    pub async fn take_loads(
        &self,
        writes: &mut Vec<Write>,
        may_load: impl Fn(ShardId) -> bool,
    ) -> Vec<Check> {
        let shards = self.choose(writes, may_load);
        if shards.is_empty() {
            return vec![];
        }
        let all = Arc::new(std::mem::take(writes));
        let loads = self.write_loads(&shards, &all).await;
        *writes = Arc::unwrap_or_clone(all);
        match loads {
            Ok(loads) => {
                writes.retain(|write| !shards.contains(&write.shard));
                loads
            }
            Err(why) => {
                tracing::info!(source = %self.source, why, "a fast source uses the log for a while");
                let mut rate = self.rate.lock();
                rate.uses_log_until = self.env.host().clock.now() + FALLBACK_FOR;
                rate.gathering = None;
                vec![]
            }
        }
    }

    /// Chooses the tables whose writes become loads, and decides how the next commit gathers.
    fn choose(&self, writes: &[Write], may_load: impl Fn(ShardId) -> bool) -> Vec<ShardId> {
        let (env, state) = (&self.env, self.env.storage().view());
        let (config, now) = (env.files().config(), env.host().clock.now());
        let interval = state
            .catalog()
            .properties
            .of(self.source)
            .timestamp_interval_us;
        let interval = interval.map_or(INTERVAL_DEFAULT, Duration::from_micros);
        if interval.is_zero() || !env.takes_small_loads(&state) {
            self.rate.lock().gathering = None;
            return vec![];
        }
        let mut sizes = sizes_in_parts(&state, writes);
        let bytes = sizes.values().sum();
        // Tiny tails are for tests, which thus reach this path with few rows.
        let fast = FAST_BYTES_PER_SECOND.min(config.tail_bytes / 4);
        let mut rate = self.rate.lock();
        if !rate.note_commit(bytes, now, fast) {
            return vec![];
        }
        let reaches = |bytes: usize, least: usize| bytes * FAST_BYTES_PER_SECOND >= least * fast;
        let is_large = |size: &usize| reaches(*size, TABLE_BYTES_MIN);
        let large_tables =
            |sizes: &BTreeMap<_, _>| sizes.values().filter(|of| is_large(of)).count();
        let (tables, waits_for_merges) = (large_tables(&sizes), rate.waits_for_merges);
        let has_few_runs = |id: &ShardId| !state.shard(*id).is_some_and(|of| has_too_many_runs(of));
        rate.waits_for_merges |= sizes.keys().all(has_few_runs);
        sizes.retain(|id, _| {
            (waits_for_merges || has_few_runs(id))
                && (state.shard(*id))
                    .is_some_and(|shard| env.table_takes_small_loads(&state, shard))
        });
        // Also if all tables are small in this commit: they are so because it has not gathered.
        if !sizes.is_empty() {
            // The rows of a table that has to use the log must stay below the size of any load.
            let share = if large_tables(&sizes) < tables { 4 } else { 1 };
            rate.gathering = Some(Gathering {
                until: now + interval,
                bytes: config.load_bytes(true) / share,
            });
        }
        sizes.retain(|_, size| is_large(size) && reaches(bytes, COMMIT_BYTES_MIN));
        let is_truncated = |id| {
            writes
                .iter()
                .any(|write| write.shard == id && write.truncate)
        };
        let mut shards = Vec::from_iter(sizes.keys().copied());
        shards.retain(|id| may_load(*id) && !is_truncated(*id));
        shards.sort_by_key(|id| std::cmp::Reverse(sizes[id]));
        shards.truncate(LOADS_MAX);
        shards
    }

    async fn write_loads(
        &self,
        shards: &[ShardId],
        writes: &Arc<Vec<Write>>,
    ) -> Result<Vec<Check>, String> {
        let (env, mut applied) = (&self.env, self.env.storage().watch_applied());
        let has_few_runs = |_: &u64| {
            let state = env.storage().view();
            !(shards.iter().filter_map(|id| state.shard(*id))).any(|shard| has_too_many_runs(shard))
        };
        let merged = async { applied.wait_for(has_few_runs).await.is_ok() };
        if host::within(&*env.host().clock, MERGES_WITHIN, merged).await != Some(true) {
            self.rate.lock().waits_for_merges = false;
            return Err("the merges of its tables are behind".to_owned());
        }
        let loads = shards
            .iter()
            .map(|id| env.write_small_load(*id, Arc::clone(writes)));
        let loads = futures::future::try_join_all(Vec::from_iter(loads)).await;
        loads.map_err(|error| error.message.clone())
    }
}

/// The bytes of the writes to each table that has parts.
fn sizes_in_parts(state: &State, writes: &[Write]) -> BTreeMap<ShardId, usize> {
    let mut sizes = BTreeMap::new();
    for write in writes.iter().filter(|write| !write.updates.is_empty()) {
        if state
            .shard(write.shard)
            .is_some_and(|shard| shard.has_parts())
        {
            let bytes: usize = write.updates.iter().map(|(row, _)| row.byte_len()).sum();
            *sizes.entry(write.shard).or_default() += bytes;
        }
    }
    sizes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_fast_after_a_second_of_flood_and_slow_with_its_first_trickle() {
        let (mut rate, mut now) = (SourceRate::default(), Instant::default());
        let mut commit = |after_ms, bytes| {
            now = now + Duration::from_millis(after_ms);
            rate.note_commit(bytes, now, FAST_BYTES_PER_SECOND)
        };
        assert!(
            !commit(60_000, 50_000_000),
            "one large transaction is no flood"
        );
        assert_eq!(
            [(); 4].map(|()| commit(250, 600_000)),
            [false, false, false, true]
        );
        assert!(commit(250, 300_000), "the rate may vary");
        assert!(!commit(250, 1000));
        assert!((0..20).all(|_| !commit(250, 450_000)));
    }
}
