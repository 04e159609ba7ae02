//! Seals tails and writes them to parts. A node of each table's home does that.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::session::Gateway;
use host::Instant;
use parts::Result;
use repr::ShardId;
use state::State;
use state::command::{Holders, PartOp};
use storage::StorageConfig;
use table_engine::shard::Shard;

use super::merge::lacks_trees;
use super::stand_in::{DueJob, StandIn};
use super::{Pacer, policy, propose};
use crate::env::Env;
use crate::env::transfer::{blocking, replicate_with_third_copy};

/// The tails of all tables may be this many times as large as that of one.
const TAILS: usize = 2;
/// The time that a stale transaction gets for its next proof. Flushes of small tails can follow each
/// other faster than a gateway proves, and would starve its writers.
const PROOF_PAUSE: Duration = Duration::from_millis(100);
/// There is no pause when all tails together are larger, because they keep growing during it.
const PAUSE_BYTES_MAX: usize = 8 << 20;
/// The next node stands in if a flush takes longer than this, plus a full tail at the least rate.
const FLUSH_WITHIN: Duration = Duration::from_secs(5);
const BYTES_PER_MS_MIN: usize = 8000;

/// About the time in which the fastest writers fill a tenth of a tail.
pub(super) fn interval(env: &Env) -> Duration {
    Duration::from_millis((env.files().config().tail_bytes as u64 >> 20).clamp(2, 200))
}

pub(super) async fn run(env: Arc<Env>, gateway: Gateway, mut pacer: Pacer) {
    let mut applied = env.storage().watch_applied();
    let mut flusher = Flusher {
        env: &env,
        gateway,
        stand_in: StandIn::default(),
        failed: BTreeMap::new(),
    };
    loop {
        let round = flusher.round().await;
        if round == Ok(false) && applied.changed().await.is_err() {
            return;
        }
        pacer.after(round).await;
    }
}

struct Flusher<'a> {
    env: &'a Env,
    gateway: Gateway,
    stand_in: StandIn,
    /// The tables whose last job has failed, and when. Those come last, so that they hold up no others.
    failed: BTreeMap<ShardId, Instant>,
}

impl Flusher<'_> {
    async fn round(&mut self) -> Result<bool> {
        let (env, state) = (self.env, self.env.storage().view());
        let Some(shard) = self.next_table(&state) else {
            return Ok(false);
        };
        let id = shard.id;
        // The job waits for its own entries.
        env.group().note_use();
        // Dropping generations comes first, because it frees the space that a flush may lack.
        let done = if has_unreadable_generation(&state, &shard) {
            propose(env, PartOp::DropGenerations { shard: id }).await
        } else if let Some(sealed_at) = shard.sealed_at() {
            flush(env, state, shard, sealed_at).await
        } else {
            self.seal(state, id).await
        };
        match done {
            Ok(_) => self.failed.remove(&id),
            Err(_) => self.failed.insert(id, env.host().clock.now()),
        };
        done
    }

    fn next_table(&mut self, state: &State) -> Option<Arc<Shard>> {
        let (env, config) = (self.env, self.env.files().config());
        let largest = largest_of_full_tails(state, config);
        let due = state.shards().filter(|shard| {
            shard.sealed_at().is_some()
                || largest == Some(shard.id)
                || is_full(state, config, shard)
                || has_unreadable_generation(state, shard)
        });
        let jobs = due.filter_map(|shard| {
            Some(DueJob {
                shard: shard.id,
                id: shard.sealed_at().unwrap_or(0),
                rank: env.flush_rank(state, shard.id)?,
            })
        });
        let writing = Duration::from_millis((config.tail_bytes / BYTES_PER_MS_MIN) as u64);
        let period = env.with_round_trips(FLUSH_WITHIN) + writing;
        let own = self
            .stand_in
            .own_turns(state.catalog(), jobs, period, env.host().clock.now());
        self.failed.retain(|id, _| own.contains(id));
        let urgency = |shard: &&Arc<Shard>| {
            (
                self.failed.get(&shard.id),
                !has_unreadable_generation(state, shard),
                shard.sealed_at().unwrap_or(u64::MAX),
                Reverse(shard.unsealed_bytes()),
            )
        };
        let own = own.iter().filter_map(|id| state.shard(*id));
        own.min_by_key(urgency).cloned()
    }

    async fn seal(&self, state: Arc<State>, shard: ShardId) -> Result<bool> {
        let (env, files) = (self.env, self.env.files());
        let tail_bytes: usize = state.shards().map(|shard| shard.unsealed_bytes()).sum();
        drop(state);
        // A sealed tail is not compacted, so without its flush deleted rows would keep their space.
        if !files.has_room_for(files.config().tail_bytes as u64) {
            // Another node takes over when this one is known to be full.
            return policy::report_room(env, self.gateway).await.map(|()| false);
        }
        if env.take_stale_commit() && tail_bytes <= PAUSE_BYTES_MAX {
            env.host().clock.sleep(PROOF_PAUSE).await;
        }
        propose(env, PartOp::Seal { shard }).await
    }
}

async fn flush(env: &Env, state: Arc<State>, shard: Arc<Shard>, sealed_at: u64) -> Result<bool> {
    let (id, keys, since) = (
        shard.id,
        state.written_trees(&shard),
        state.since(shard.id).unwrap_or(0),
    );
    drop(state);
    let forest = blocking(env, move || shard.table().write_sealed(&keys, since)).await?;
    let (parts, mut holders) = (forest.parts().cloned().collect(), Holders::new());
    replicate_with_third_copy(env, id, parts, &mut holders).await?;
    propose(
        env,
        PartOp::Flush {
            shard: id,
            sealed_at,
            forest,
            holders,
        },
    )
    .await
}

fn has_unreadable_generation(state: &State, shard: &Shard) -> bool {
    let ended = shard.first_truncation();
    ended.is_some_and(|ended| Some(ended) <= state.since(shard.id))
}

/// A tail may grow larger while a tree is built, because each flush gives the build another round.
fn is_full(state: &State, config: &StorageConfig, shard: &Shard) -> bool {
    let bytes = shard.unsealed_bytes();
    bytes >= config.seal_bytes(shard.has_parts()).max(1)
        && (bytes >= config.tail_bytes || !lacks_trees(state, shard))
        && state.may_have_parts(shard.id)
}

/// The largest tail, if all together are full. Tails that have to stay in memory do not count, because
/// no flush would make up for them.
fn largest_of_full_tails(state: &State, config: &StorageConfig) -> Option<ShardId> {
    let tails = state
        .shards()
        .map(|shard| (shard.unsealed_bytes(), shard.id));
    let tails = Vec::from_iter(tails.filter(|(bytes, id)| *bytes > 0 && state.may_have_parts(*id)));
    let are_full = tails.iter().map(|(bytes, _)| bytes).sum::<usize>() >= TAILS * config.tail_bytes;
    tails
        .into_iter()
        .max()
        .filter(|_| are_full)
        .map(|(_, id)| id)
}
