//! Tells ENV what the placement of parts depends on: which nodes are full or silent, and which parts
//! have to move for balance.

use std::collections::BTreeSet;

use catalog::session::Gateway;
use host::Instant;
use parts::{Result, Store};
use repr::NodeId;
use state::command::{CopyPolicy, PartOp};
use state::state::BalanceInputs;
use state::{Command, State};

use super::propose;
use crate::env::Env;
use crate::env::transfer::blocking;

/// A node with room for fewer parts is full, and keeps the rest for flushes and merges. It takes
/// copies again when it has twice as much.
const RESERVED_PARTS: u64 = 32;

/// A node may get room just because the last parts are gone, or lack it for the first flush.
pub(super) fn is_needed(state: &State) -> bool {
    !state.parts().is_empty()
        || !state.full_nodes().is_empty()
        || state.shards().any(|shard| shard.sealed_at().is_some())
}

/// `balanced`: the inputs for which the last call has found nothing to move.
pub(super) async fn update(
    env: &Env,
    gateway: Gateway,
    now: Instant,
    balanced: &mut Option<BalanceInputs>,
) -> Result<()> {
    report_room(env, gateway).await?;
    if !env.group().is_leader() {
        return Ok(());
    }
    let state = env.storage().view();
    let old = state.copy_policy().clone();
    let known = balanced.take();
    let (inputs, overrides) = blocking(env, move || {
        let inputs = Some(state.balance_inputs());
        let overrides = if inputs == known {
            state.copy_policy().overrides.clone()
        } else {
            state.part_placement().balanced_overrides()
        };
        Ok((inputs, overrides))
    })
    .await?;
    *balanced = inputs.filter(|_| overrides == old.overrides);
    let policy = CopyPolicy {
        absent: absent_nodes(env, &old.absent, now),
        everywhere_bytes: env.files().config().everywhere_bytes,
        overrides,
    };
    if policy != old {
        env.propose_as_leader(&Command::Parts(PartOp::SetPolicy(policy)))
            .await?;
    }
    Ok(())
}

/// Tells ENV whether this node is full, if that has changed.
pub(super) async fn report_room(env: &Env, gateway: Gateway) -> Result<()> {
    let was_full = env
        .storage()
        .view()
        .full_nodes()
        .contains_key(&gateway.node);
    let is_full = !has_room_for(env, RESERVED_PARTS * if was_full { 2 } else { 1 });
    if is_full != was_full {
        if is_full {
            tracing::warn!("the disk is nearly full; new parts go to other nodes where possible");
        }
        let since = env
            .files()
            .pins()
            .own()
            .map(|(next, _)| next)
            .filter(|_| is_full);
        propose(env, PartOp::SetFull { gateway, since }).await?;
    }
    Ok(())
}

/// A full node stands in for missing ones with half of its reserve.
pub(super) fn has_room_for_copies(env: &Env) -> bool {
    has_room_for(env, RESERVED_PARTS / 2)
}

fn has_room_for(env: &Env, parts: u64) -> bool {
    env.files()
        .has_room_for(parts * env.files().sizes().part_bytes as u64)
}

/// A new leader takes over what the last one knew of silent nodes.
fn absent_nodes(env: &Env, known: &BTreeSet<NodeId>, now: Instant) -> BTreeSet<NodeId> {
    let (neighbours, absent_after) = (env.neighbours.lock(), env.files().config().absent_after);
    let silent = neighbours
        .iter()
        .filter_map(|(node, of)| Some((*node, of.silent_since?)));
    silent
        .filter(|(node, since)| known.contains(node) || now.since(*since) >= absent_after)
        .map(|(node, _)| node)
        .collect()
}
