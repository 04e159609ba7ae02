//! Deletes files, never by their age.
//!
//! A file goes if the part has its copies elsewhere, or if all of this holds:
//! 1. The state does not list it. That is a state at a read point, not one that is being replayed.
//! 2. No later entry can name it, because its writer has abandoned it or has ended.
//! 3. No node uses it. Each is asked, except those that are absent: their readers get an error.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catalog::session::Gateway;
use fault_injection::Bug;
use futures::future::join_all;
use parts::{PartId, Result};
use protocol::Lane;
use protocol::cluster::decode;
use protocol::part_files::{MESSAGE_BYTES_MAX, PARTS_MAX, PartCall};
use state::command::PartOp;
use state::{NodeStatus, State};

use super::{Pacer, policy, propose};
use crate::env::Env;
use crate::env::transfer::{blocking, call};

/// Unless its table lacks a tree, a derived run is given up when it has not been used for between one and two of these.
const DERIVED_KEPT: Duration = Duration::from_secs(60);

pub(super) async fn run(env: Arc<Env>, gateway: Gateway, first: PartId, mut pacer: Pacer) {
    let (mut abandoned, mut swept) = ((first.number, BTreeSet::new()), pacer.host.clock.now());
    let mut balanced = None;
    loop {
        let now = pacer.host.clock.now();
        if now.since(swept) >= DERIVED_KEPT {
            let state = env.storage().view();
            let settled = state
                .shards()
                .filter(|shard| !super::merge::lacks_trees(&state, shard));
            settled.for_each(|shard| shard.table().forget_derived(false));
            swept = now;
        }
        let round = async {
            let present = list_files(&env).await?;
            // In this loop, because it never waits for long.
            if !present.is_empty() || policy::is_needed(&env.storage().view()) {
                policy::update(&env, gateway, now, &mut balanced).await?;
            }
            abandon(&env, gateway, &mut abandoned).await?;
            delete(&env, &present).await.map(|()| false)
        };
        pacer.after(round.await).await;
    }
}

/// Also notes the files that are missing, so that they are reported and replaced, and frees the
/// cached blocks of deleted ones and the read-ahead of ended scans.
async fn list_files(env: &Env) -> Result<BTreeSet<PartId>> {
    // The state comes first: a file is there before a state lists it.
    let (state, files, node) = (env.storage().view(), Arc::clone(env.files()), env.node());
    blocking(env, move || {
        files.evict_removed();
        files.evict_unused_windows();
        let present = files.list()?;
        let held = state
            .parts()
            .iter()
            .filter(|(_, listed)| listed.holders.contains(&node));
        files.set_missing(
            held.map(|(id, _)| *id)
                .filter(|id| !present.contains(id))
                .collect(),
        );
        Ok(present)
    })
    .await
}

/// Tells ENV which of its parts this process may still propose.
async fn abandon(env: &Env, gateway: Gateway, known: &mut (u64, BTreeSet<u64>)) -> Result<()> {
    let Some((next, in_use)) = env.files().pins().own() else {
        return Ok(());
    };
    let state = env.storage().view();
    let new = (
        next.number,
        in_use
            .into_iter()
            .filter(|id| state.may_name(*id))
            .map(|id| id.number)
            .collect(),
    );
    if new != *known {
        propose(
            env,
            PartOp::Abandon {
                gateway,
                below: new.0,
                open: new.1.clone(),
            },
        )
        .await?;
        *known = new;
    }
    Ok(())
}

/// The spare copies, and the files that only other nodes may still need.
fn garbage(env: &Env, state: &State, present: &BTreeSet<PartId>) -> (Vec<PartId>, Vec<PartId>) {
    let placement = std::cell::LazyCell::new(|| env.own_part_placement(state));
    let is_garbage = |id: &&PartId| match state.parts().get(*id) {
        Some(listed) => {
            !listed.holders.contains(&env.node()) && placement.is_spare_copy(listed, env.node())
        }
        None => {
            !state.may_name(**id)
                && (!env.files().pins().is_in_use(**id) || Bug::PartDeletedInUse.is_active())
        }
    };
    present
        .iter()
        .filter(is_garbage)
        .take(PARTS_MAX)
        .partition(|id| state.parts().contains_key(*id))
}

async fn delete(env: &Env, present: &BTreeSet<PartId>) -> Result<()> {
    if garbage(env, &env.storage().view(), present) == (vec![], vec![]) {
        return Ok(());
    }
    env.read_index().await?;
    let state = env.storage().view();
    let (spare, mut unused) = garbage(env, &state, present);
    // At once, because the placement may want them again.
    remove(env, spare).await?;
    let others = state.members().nodes().values().filter(|node| {
        !unused.is_empty()
            && node.status != NodeStatus::Removed
            && node.id != env.node()
            && !state.copy_policy().absent.contains(&node.id)
            && !Bug::PartDeletedInUse.is_active()
    });
    let question = PartCall::Unused {
        applied: state.applied(),
        parts: unused.clone(),
    };
    // All at once, because an idle learner answers only after its next batch of entries.
    let asked = Vec::from_iter(others.map(|node| call(env, node.id, Lane::Peek, &question)));
    drop(state);
    for answer in join_all(asked).await {
        let agreed: BTreeSet<PartId> = answer
            .ok()
            .and_then(|answer| decode(MESSAGE_BYTES_MAX, &answer).ok())
            .unwrap_or_default();
        unused.retain(|id| agreed.contains(id));
    }
    remove(env, unused).await
}

async fn remove(env: &Env, parts: Vec<PartId>) -> Result<()> {
    let files = Arc::clone(env.files());
    blocking(env, move || {
        parts.into_iter().try_for_each(|id| files.remove(id))
    })
    .await
}
