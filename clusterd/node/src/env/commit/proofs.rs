//! Sends a transaction with the proofs that it needs, and again until they are not stale.

use std::time::Duration;

use repr::SqlError;
use state::command::Check;
use state::{Outcome, Txn};

use super::Committer;
use crate::env::{Env, transfer};

type Result<T> = std::result::Result<T, SqlError>;

/// The pause grows by this much with each attempt after the second: a load may have set a fence.
const BACKOFF: Duration = Duration::from_millis(5);
/// About 100 s of pauses. Then the transaction is in conflict.
const ATTEMPTS_MAX: u32 = 200;
/// Proving more updates would hold up the other tasks of the thread.
const INLINE_UPDATES_MAX: usize = 256;
/// How long a write waits for a flush that has fallen behind. It goes on after that, because the
/// memory limit is the final guard.
const STALL_MAX: Duration = Duration::from_secs(1);

pub(super) async fn commit(committer: &Committer, mut txn: Txn) -> Result<Outcome> {
    let env = &committer.env;
    if is_stalled(env, &txn) {
        Box::pin(wait_for_flush(env, &txn)).await;
    }
    prove(env, &mut txn).await?;
    match committer.commit_once(txn.clone()).await? {
        Outcome::Stale { index } => Box::pin(retry(committer, txn, index)).await,
        outcome => Ok(outcome),
    }
}

async fn prove(env: &Env, txn: &mut Txn) -> Result<()> {
    let state = env.storage.view();
    let in_parts = txn.writes.iter().filter(|write| {
        state
            .shard(write.shard)
            .is_some_and(|shard| shard.has_parts())
    });
    if in_parts.map(|write| write.updates.len()).sum::<usize>() <= INLINE_UPDATES_MAX
        && txn.staged == 0
        && txn.loads().next().is_none()
    {
        return state.prove(txn);
    }
    host::block_in_place(|| state.prove(txn))?;
    for load in txn.loads_mut().collect::<Vec<_>>() {
        let parts = load.forest.parts().cloned().collect();
        transfer::replicate(env, parts, &mut load.holders).await?;
    }
    Ok(())
}

async fn retry(committer: &Committer, mut txn: Txn, mut stale_at: u64) -> Result<Outcome> {
    let (env, mut failure) = (&committer.env, SqlError::conflict());
    for attempt in 0..ATTEMPTS_MAX {
        committer.metrics.stale.inc();
        let sent = async {
            if attempt > 0 {
                env.host.clock.sleep(BACKOFF * attempt).await;
            }
            env.applied_in_time(stale_at)
                .await
                .unwrap_or_else(|| Err(SqlError::conflict()))?;
            prove(env, &mut txn).await?;
            committer.commit_once(txn.clone()).await
        };
        match sent.await {
            Ok(Outcome::Stale { index }) => stale_at = index,
            Ok(outcome) => return Ok(outcome),
            Err(error) => {
                failure = error;
                break;
            }
        }
    }
    // A duplicate of an attempt may still be on its way. A refusal with the same token bars it.
    let never = Check::CatalogUnchanged { version: u64::MAX };
    let barrier = Txn {
        token: txn.token,
        schema: vec![],
        catalog_ops: vec![],
        checks: vec![never],
        writes: vec![],
        staged: 0,
    };
    match committer.commit_once(barrier).await {
        Ok(Outcome::CatalogMoved) => Err(failure),
        Ok(outcome) => Ok(outcome),
        Err(_) => Err(crate::outcome::unknown_outcome_after(&failure.message)),
    }
}

/// Whether a table has gathered another full tail while its last one is being flushed.
fn is_stalled(env: &Env, txn: &Txn) -> bool {
    let (state, bytes_max) = (
        env.storage.view(),
        env.files.config().tail_bytes.max(1 << 20),
    );
    let mut shards = txn
        .writes
        .iter()
        .filter(|write| !write.truncate)
        .filter_map(|write| state.shard(write.shard));
    shards.any(|shard| shard.sealed_at().is_some() && shard.unsealed_bytes() > bytes_max)
}

async fn wait_for_flush(env: &Env, txn: &Txn) {
    let mut applied = env.storage.watch_applied();
    tokio::select! {
        biased;
        _ = applied.wait_for(|_| !is_stalled(env, txn)) => {}
        () = env.host.clock.sleep(STALL_MAX) => {}
    }
}
