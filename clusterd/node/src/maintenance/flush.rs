//! Seals tails and writes them to parts. A node of each table's home does that.

use std::sync::Arc;
use std::time::Duration;

use catalog::session::Gateway;
use parts::Result;
use repr::ShardId;
use state::State;
use state::command::{Holders, PartOp};
use storage::StorageConfig;
use table_engine::shard::Shard;

use super::merge::lacks_trees;
use super::{Pacer, policy, propose};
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

pub(super) async fn run(env: Arc<Env>, gateway: Gateway, mut pacer: Pacer) {
    let mut applied = env.storage().watch_applied();
    loop {
        let round = round(&env, gateway).await;
        if round == Ok(false) && applied.changed().await.is_err() {
            return;
        }
        pacer.after(round).await;
    }
}

async fn round(env: &Env, gateway: Gateway) -> Result<bool> {
    let state = env.storage().view();
    // This comes first, because it frees the space that a flush may lack.
    let is_unreadable = |shard: &&Arc<Shard>| {
        shard
            .first_truncation()
            .is_some_and(|ended| Some(ended) <= state.since(shard.id))
            && env.flushes(&state, shard.id)
    };
    let unreadable = state.shards().find(is_unreadable).map(|shard| shard.id);
    if let Some(shard) = unreadable {
        return propose(env, PartOp::DropGenerations { shard }).await;
    }
    let sealed = state
        .shards()
        .filter_map(|shard| Some((shard.sealed_at()?, Arc::clone(shard))))
        .filter(|(_, shard)| env.flushes(&state, shard.id))
        .min_by_key(|(sealed_at, _)| *sealed_at);
    let Some((sealed_at, shard)) = sealed else {
        // A sealed tail is not compacted, so without its flush deleted rows would keep their space.
        let (files, config) = (env.files(), env.files().config());
        return match to_seal(&state, config, |shard| env.flushes(&state, shard)) {
            // Another node takes over when this one is known to be full.
            Some(_) if !files.has_room_for(config.tail_bytes as u64) => {
                policy::report_room(env, gateway).await.map(|()| false)
            }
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
    replicate(env, id, parts, &mut holders).await?;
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

/// The largest of this node's tails that is full. If all together are, the largest of all.
fn to_seal(
    state: &State,
    config: &StorageConfig,
    is_own: impl Fn(ShardId) -> bool,
) -> Option<ShardId> {
    let tails: Vec<_> = state
        .shards()
        .map(|shard| (shard.unsealed_bytes(), shard))
        .filter(|(bytes, _)| *bytes > 0)
        .collect();
    let are_full = tails.iter().map(|(bytes, _)| bytes).sum::<usize>() >= TAILS * config.tail_bytes;
    let flushable = tails
        .iter()
        .filter(|(_, shard)| state.may_have_parts(shard.id));
    let largest = are_full
        .then(|| flushable.map(|(bytes, shard)| (*bytes, shard.id)).max())
        .flatten();
    // Each flush would give the build of a tree another round.
    let is_due = |bytes: usize, shard: &Shard| {
        bytes >= config.seal_bytes(shard.has_parts())
            && (bytes >= config.tail_bytes || !lacks_trees(state, shard))
    };
    let full = tails.iter().filter(|(bytes, shard)| {
        (largest == Some((*bytes, shard.id)) || is_due(*bytes, shard))
            && state.may_have_parts(shard.id)
            && is_own(shard.id)
    });
    full.map(|(bytes, shard)| (*bytes, shard.id))
        .max()
        .map(|(_, id)| id)
}
