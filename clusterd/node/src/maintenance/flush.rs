//! ENV's leader seals tails and writes them to parts.

use std::sync::Arc;
use std::time::Duration;

use parts::Result;
use repr::ShardId;
use state::State;
use state::command::{Holders, PartOp};
use storage::StorageConfig;

use super::{Pacer, propose};
use crate::env::Env;
use crate::env::transfer::{blocking, replicate};

/// The tails of all tables may be this many times as large as that of one.
const TAILS: usize = 2;
/// The time that a stale transaction gets for its next proof. Flushes of small tails can follow each
/// other faster than a gateway proves, and would starve its writers.
const PROOF_PAUSE: Duration = Duration::from_millis(100);
/// There is no pause when all tails together are larger, because they keep growing during it.
const PAUSE_BYTES_MAX: usize = 8 << 20;

/// About the time in which the fastest writers fill a tenth of a tail.
pub(super) fn interval(env: &Env) -> Duration {
    Duration::from_millis((env.files().config().tail_bytes as u64 >> 20).clamp(2, 200))
}

pub(super) async fn run(env: Arc<Env>, mut pacer: Pacer) {
    let mut applied = env.storage().watch_applied();
    loop {
        let round = if env.group().is_leader() {
            round(&env).await
        } else {
            Ok(false)
        };
        if round == Ok(false) && applied.changed().await.is_err() {
            return;
        }
        pacer.after(round).await;
    }
}

async fn round(env: &Env) -> Result<bool> {
    let state = env.storage().view();
    // This comes first, because it frees the space that a flush may lack.
    let is_unreadable = |shard: &&Arc<table_engine::shard::Shard>| {
        shard
            .first_truncation()
            .is_some_and(|ended| Some(ended) <= state.since(shard.id))
    };
    let unreadable = state.shards().find(is_unreadable).map(|shard| shard.id);
    if let Some(shard) = unreadable {
        return propose(env, PartOp::DropGenerations { shard }).await;
    }
    let sealed = state
        .shards()
        .find_map(|shard| Some((shard.sealed_at()?, Arc::clone(shard))));
    let Some((sealed_at, shard)) = sealed else {
        // A sealed tail is not compacted, so without its flush deleted rows would keep their space.
        let (files, config) = (env.files(), env.files().config());
        let has_room = |_: &ShardId| files.has_room_for(config.tail_bytes as u64);
        return match to_seal(&state, config).filter(has_room) {
            Some(shard) => {
                let tail_bytes: usize = state.shards().map(|shard| shard.unsealed_bytes()).sum();
                if env.take_stale_commit() && tail_bytes <= PAUSE_BYTES_MAX {
                    env.host().clock.sleep(PROOF_PAUSE).await;
                }
                propose(env, PartOp::Seal { shard }).await
            }
            None => Ok(false),
        };
    };
    let (id, keys, since) = (
        shard.id,
        state.written_trees(&shard),
        state.since(shard.id).unwrap_or(0),
    );
    drop(state);
    let forest = blocking(env, move || shard.table().write_sealed(&keys, since)).await?;
    let (parts, mut holders) = (forest.parts().cloned().collect(), Holders::new());
    replicate(env, parts, &mut holders).await?;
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

/// The largest tail that is full. If all together are, the largest.
fn to_seal(state: &State, config: &StorageConfig) -> Option<ShardId> {
    let tails: Vec<_> = state
        .shards()
        .map(|shard| (shard.unsealed_bytes(), shard))
        .filter(|(bytes, _)| *bytes > 0)
        .collect();
    let are_full = tails.iter().map(|(bytes, _)| bytes).sum::<usize>() >= TAILS * config.tail_bytes;
    let full = tails.iter().filter(|(bytes, shard)| {
        (are_full || *bytes >= config.seal_bytes(shard.has_parts()))
            && state.may_have_parts(shard.id)
    });
    full.map(|(bytes, shard)| (*bytes, shard.id))
        .max()
        .map(|(_, id)| id)
}
