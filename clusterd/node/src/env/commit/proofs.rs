//! Sends a transaction with the proofs that it needs, and again until they are not stale.

use std::time::Duration;

use repr::{ClusterId, SqlError};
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

pub(super) async fn commit(
    committer: &Committer,
    cluster: Option<ClusterId>,
    mut txn: Txn,
) -> Result<Outcome> {
    let env = committer.env();
    prove(env, &mut txn).await?;
    match committer.commit_once(cluster, txn.clone()).await? {
        Outcome::Stale { index } => Box::pin(retry(committer, cluster, txn, index)).await,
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
        transfer::replicate(env, load.shard, parts, &mut load.holders).await?;
    }
    Ok(())
}

async fn retry(
    committer: &Committer,
    cluster: Option<ClusterId>,
    mut txn: Txn,
    mut stale_at: u64,
) -> Result<Outcome> {
    let (env, mut failure) = (committer.env(), SqlError::conflict());
    for attempt in 0..ATTEMPTS_MAX {
        committer.0.metrics.stale.inc();
        let sent = async {
            if attempt > 0 {
                env.host.clock.sleep(BACKOFF * attempt).await;
            }
            env.applied_in_time(stale_at)
                .await
                .unwrap_or_else(|| Err(SqlError::conflict()))?;
            prove(env, &mut txn).await?;
            committer.commit_once(cluster, txn.clone()).await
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
    match committer.commit_once(cluster, barrier).await {
        Ok(Outcome::CatalogMoved) => Err(failure),
        Ok(outcome) => Ok(outcome),
        Err(_) => Err(crate::outcome::unknown_outcome_after(&failure.message)),
    }
}
