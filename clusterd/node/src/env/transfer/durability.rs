//! Copies new parts to other nodes before they are committed.
//!
//! The writer asks only as many nodes as a commit needs, so that its link carries no further copies
//! meanwhile. If one of them is late ([`super::speeds`]), it also asks a substitute, and cancels the
//! copies that are still running when the part is durable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use host::{BoxFuture, Instant};
use parts::{Part, Result, Store};
use protocol::Lane;
use protocol::part_files::PartCall;
use repr::{Feature, NodeId, ShardId, SqlError, SqlState};
use state::command::Holders;
use state::state::COPIES;
use state::{NodeStatus, State};

use super::call;
use crate::env::Env;

const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The time that a copy of any size may take for its syncs before it is late.
const SYNCS_WITHIN: Duration = Duration::from_millis(500);
/// The same for the third copy among three nodes. No client's commit waits for it, so it can be longer.
const THIRD_COPY_WITHIN: Duration = Duration::from_secs(2);
/// If the writer's own link is the slow one, each substitute only takes a share of it.
const SUBSTITUTES_MAX: u32 = 2;
/// The copy of a part up to this size takes mostly round trips and syncs, so several run at once.
const TINY_BYTES_MAX: u64 = 1 << 20;
const TINY_AT_ONCE_MAX: usize = 8;

/// Copies parts of a table that this node has written until they are as durable as a log entry, and
/// adds the copies to `holders`.
pub fn replicate<'a>(
    env: &'a Env,
    shard: ShardId,
    parts: Vec<Arc<Part>>,
    holders: &'a mut Holders,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let (mut deadline, mut copies_before) = (None, 0);
        while let Err(error) = replicate_fully(env, shard, parts.clone(), holders, 0).await {
            let (now, copies) = (
                env.host.clock.now(),
                holders.values().map(BTreeSet::len).sum(),
            );
            if std::mem::replace(&mut copies_before, copies) < copies {
                deadline = None;
            }
            if error.kind().is_no_space() || now > *deadline.get_or_insert(now + env.patience()) {
                return Err(error);
            }
            env.host.clock.sleep(RETRY_AFTER).await;
        }
        Ok(())
    })
}

/// Like [`replicate`], but among three nodes the third one gets a moment for its copy, too. Flushes,
/// merges and sources write parts all the time, so the survivor of a lost majority would often lack one.
pub async fn replicate_with_third_copy(
    env: &Env,
    shard: ShardId,
    parts: Vec<Arc<Part>>,
    holders: &mut Holders,
) -> Result<()> {
    replicate(env, shard, parts.clone(), holders).await?;
    let (clock, speeds) = (&*env.host.clock, &env.copy_speeds);
    let nodes = Vec::from_iter(env.storage.view().members().active_core_nodes());
    let is_prompt = |node: &NodeId| env.can_store(*node) && !speeds.is_slow(*node, clock.now());
    if nodes.len() != COPIES || !nodes.iter().all(is_prompt) {
        return Ok(());
    }
    let copying = speeds.late_after(parts.iter().map(|part| part.bytes).sum());
    let within = env.with_round_trips(THIRD_COPY_WITHIN) + copying;
    if host::within(
        clock,
        within,
        replicate_fully(env, shard, parts, holders, COPIES),
    )
    .await
    .is_none()
    {
        let is_late = |node: &NodeId| holders.values().any(|of| !of.contains(node));
        for node in nodes.into_iter().filter(is_late) {
            speeds.note_overtaken(node, clock.now());
        }
    }
    Ok(())
}

/// Like [`replicate`], but in one attempt, and with at least this many copies.
pub(crate) async fn replicate_fully(
    env: &Env,
    shard: ShardId,
    parts: Vec<Arc<Part>>,
    holders: &mut Holders,
    copies_min: usize,
) -> Result<()> {
    let is_tiny = |part: &Arc<Part>| part.bytes <= TINY_BYTES_MAX;
    let groups = parts.chunk_by(|a, b| is_tiny(a) && is_tiny(b));
    for group in Vec::from_iter(groups.flat_map(|group| group.chunks(TINY_AT_ONCE_MAX))) {
        for part in group {
            holders
                .entry(part.id)
                .or_insert_with(|| [env.node()].into());
        }
        let of_group = holders.iter_mut().filter_map(|(id, nodes)| {
            let part = group.iter().find(|part| part.id == *id)?;
            Some(replicate_once(env, shard, part, nodes, copies_min))
        });
        try_join_all(Vec::from_iter(of_group)).await?;
    }
    Ok(())
}

/// The nodes that could get a copy, in the order in which they should have it later.
fn ranked_nodes(env: &Env, state: &State, shard: ShardId, part: &Part) -> Vec<NodeId> {
    let mut nodes = Vec::from_iter(state.members().active_core_nodes());
    // A part ends somewhat before or after the configured size.
    let is_small = part.bytes < env.files.sizes().part_bytes as u64 * 9 / 10;
    if is_small && state.catalog().level.has(Feature::Homes) {
        let order = env.home_order(state, shard);
        nodes.sort_by_key(|node| {
            order
                .iter()
                .position(|other| other == node)
                .unwrap_or(usize::MAX)
        });
    } else {
        let writers = state.writer_nodes(shard);
        nodes.sort_by_key(|node| (writers.excludes(*node), part.id.hash_with(node.0)));
    }
    nodes
}

async fn replicate_once(
    env: &Env,
    shard: ShardId,
    part: &Arc<Part>,
    holders: &mut BTreeSet<NodeId>,
    copies_min: usize,
) -> Result<()> {
    let (copies, others) = {
        let state = env.storage.view();
        holders.retain(|node| state.members().counts_as_holder(*node));
        let mut others = ranked_nodes(env, &state, shard, part);
        others.retain(|node| *node != env.node() && !holders.contains(node));
        others.sort_by_cached_key(|node| {
            (
                env.is_silent(*node),
                state.full_nodes().contains_key(node),
                env.copy_speeds.is_slow(*node, env.host.clock.now()),
            )
        });
        (state.members().durable_copies().max(copies_min), others)
    };
    // The environment survives the loss of every node but its only voter.
    if let Some(voter) = env
        .leader()
        .filter(|voter| copies == 1 && !holders.contains(voter))
    {
        call(env, voter, Lane::Bulk, &PartCall::Store(Arc::clone(part))).await?;
        holders.insert(voter);
    }
    // DROP NODE may remove a draining node at any moment, so one copy has to be on an active one.
    let is_draining = |node: &NodeId| {
        let state = env.storage.view();
        state
            .members()
            .nodes()
            .get(node)
            .is_some_and(|node| node.status == NodeStatus::Draining)
    };
    let copies = copies.max(holders.iter().filter(|node| is_draining(node)).count() + 1);
    copy_until_durable(env, part, holders, others, copies).await
}

/// Asks nodes of `others` until the part has this many holders, in enough zones.
async fn copy_until_durable(
    env: &Env,
    part: &Arc<Part>,
    holders: &mut BTreeSet<NodeId>,
    mut others: Vec<NodeId>,
    copies: usize,
) -> Result<()> {
    let (clock, speeds) = (&*env.host.clock, &env.copy_speeds);
    let store = &PartCall::Store(Arc::clone(part));
    let mut failure = SqlError::new(SqlState::CANNOT_CONNECT_NOW, "too few nodes can store rows");
    let (mut answers, mut asked_at) = (FuturesUnordered::new(), BTreeMap::new());
    let (began, mut substitutes) = (clock.now(), 0);
    let overhead = env.with_round_trips(SYNCS_WITHIN);
    let late_after = overhead + speeds.late_after(part.bytes);
    while let Some(ranked) = candidates(env, holders, &asked_at, &others, copies) {
        let missing = copies.saturating_sub(holders.len()).max(1);
        for node in ranked {
            let extra = if env.can_store(node) { substitutes } else { 0 };
            if asked_at.len() >= missing + extra as usize {
                break;
            }
            others.retain(|other| *other != node);
            asked_at.insert(node, clock.now());
            answers.push(async move { (node, call(env, node, Lane::Bulk, store).await) });
        }
        let late_at = began + late_after * (substitutes + 1);
        let answered = tokio::select! {
            biased;
            answered = answers.next() => answered,
            () = clock.sleep_until(late_at), if substitutes < SUBSTITUTES_MAX => {
                substitutes += 1;
                continue;
            }
        };
        let Some((node, answer)) = answered else {
            return Err(failure);
        };
        let asked = asked_at.remove(&node).expect("an answer has its request");
        if let Err(error) = answer {
            failure = error;
            continue;
        }
        holders.insert(node);
        speeds.note_copy(
            part.bytes,
            clock.now().since(asked).saturating_sub(overhead),
        );
        for (slow, _) in asked_at
            .iter()
            .filter(|(_, at)| asked.since(**at) > late_after / 2)
        {
            speeds.note_overtaken(*slow, clock.now());
        }
    }
    Ok(())
}

/// The nodes of `others` in the order in which to ask them, away from the zones of the holders and
/// of the nodes that are `copying`. `None` if the part is durable.
fn candidates(
    env: &Env,
    holders: &BTreeSet<NodeId>,
    copying: &BTreeMap<NodeId, Instant>,
    others: &[NodeId],
    copies: usize,
) -> Option<Vec<NodeId>> {
    let state = env.storage.view();
    let zones = state.members().zones();
    let mut ranked = Vec::from_iter(holders.iter().chain(copying.keys()).chain(others).copied());
    zones.spread(&mut ranked, 1);
    let zone = zone_of_all(&state, holders);
    let is_outside = |node: &NodeId| zones.of(*node) != zone;
    // However slow the other zones are, they get a copy if they can take one.
    let can_leave_zone = copies > 1
        && ranked
            .iter()
            .any(|node| is_outside(node) && env.can_store(*node));
    let must_leave_zone =
        zone.is_some_and(|zone| can_leave_zone || has_two_other_zones(&state, zone));
    if holders.len() >= copies && !must_leave_zone {
        return None;
    }
    ranked.retain(|node| others.contains(node) && !holders.contains(node));
    if must_leave_zone && holders.len() + 1 >= copies {
        ranked.retain(is_outside);
    }
    ranked.sort_by_cached_key(|node| (env.is_silent(*node), state.full_nodes().contains_key(node)));
    Some(ranked)
}

fn zone_of_all<'a>(state: &'a State, holders: &BTreeSet<NodeId>) -> Option<&'a str> {
    let zones = state.members().zones();
    let zone = zones.of(*holders.first()?)?;
    holders
        .iter()
        .all(|node| zones.of(*node) == Some(zone))
        .then_some(zone)
}

/// Whether two further zones have room. Then a commit can insist on a copy outside of `zone` at no
/// cost in availability, because with three zones a log entry needs two as well.
fn has_two_other_zones(state: &State, zone: &str) -> bool {
    let takers = state.members().active_core_nodes().filter(|node| {
        !state.full_nodes().contains_key(node) && !state.copy_policy().absent.contains(node)
    });
    let zones = state.members().zones().group(takers).into_keys().flatten();
    zones.filter(|other| *other != zone).count() >= 2
}
