//! Tables in parts: what must hold for their files, and the faults that concern them.

pub mod disk;
pub mod remote;
pub mod sweep;
pub mod writers;

use crate::nodes::{Result, Sim};
use host::{Clock, Disk};
use repr::NodeId;
use state::State;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

pub const DIR: &str = "/data/parts";
/// The name of the tasks that merge.
const MERGERS: &str = "merge-parts";
/// A check reads all files, so it is rarer than other looks.
const CHECK_EVERY: Duration = Duration::from_millis(200);

fn newest_state(sim: &Sim) -> Result<Arc<State>> {
    let states = sim
        .running()
        .into_iter()
        .map(|(_, life)| life.env.storage().view());
    Ok(states
        .max_by_key(|state| state.applied())
        .ok_or("nobody runs")?)
}

fn files(sim: &Sim, id: u64) -> Vec<String> {
    sim.nodes[&id].disk.list(Path::new(DIR)).unwrap_or_default()
}

/// Fails unless the node has an intact file of each part that the state says it holds.
fn check_copies(sim: &Sim, state: &State, id: u64) -> Result<()> {
    for listed in state
        .parts()
        .values()
        .filter(|listed| listed.holders.contains(&NodeId(id)))
    {
        let name = listed.part.id.to_string();
        let bytes = sim.nodes[&id].disk.read(&Path::new(DIR).join(&name));
        if !bytes.is_ok_and(|bytes| xxh3_64(&bytes) == listed.part.checksum) {
            return Err(format!("node {id} has no intact {name}").into());
        }
    }
    Ok(())
}

/// A file of which the state does not say that this node holds it.
fn unlisted_file(sim: &Sim, state: &State, id: u64) -> Option<String> {
    files(sim, id).into_iter().find(|name| {
        let listed = parts::PartId::parse(name).and_then(|part| state.parts().get(&part));
        listed.is_none_or(|listed| !listed.holders.contains(&NodeId(id)))
    })
}

fn check_merged(sim: &Sim, state: &State) -> Result<()> {
    for shard in state
        .shards()
        .filter(|shard| state.may_have_parts(shard.id))
    {
        if shard.sealed_at().is_some()
            || shard.unsealed_bytes() >= sim.storage.seal_bytes(shard.has_parts())
        {
            return Err("a flush is due".into());
        }
        let since = state.since(shard.id).unwrap_or(0);
        if shard.has_parts()
            && !sim.pauses.is_paused_everywhere(MERGERS)
            && shard
                .forest()
                .trees
                .iter()
                .any(|tree| !parts::runs_to_merge(&tree.runs, since).is_empty())
        {
            return Err("a merge is due".into());
        }
    }
    Ok(())
}

/// Fails unless no job is due, each part is intact on three running nodes (or all, if they are fewer),
/// and these have no other files.
fn check_settled(sim: &Sim) -> Result<()> {
    let state = newest_state(sim)?;
    check_merged(sim, &state)?;
    let running: BTreeSet<_> = sim.running().iter().map(|(id, _)| NodeId(*id)).collect();
    let placement = state.part_placement();
    if placement.balanced_overrides() != state.copy_policy().overrides {
        return Err("parts are about to move".into());
    }
    for listed in state.parts().values() {
        let holders = &listed.holders & &running;
        if holders.len() != running.len().min(3)
            || holders != BTreeSet::from_iter(placement.nodes_for(listed))
        {
            return Err(format!("{} is on {holders:?}", listed.part.id).into());
        }
    }
    for NodeId(id) in running {
        if let Some(name) = unlisted_file(sim, &state, id) {
            return Err(format!("node {id} has kept {name}").into());
        }
        check_copies(sim, &state, id)?;
    }
    Ok(())
}

/// At the deadline, the error is that of the check.
async fn until_ok(sim: &Sim, every: Duration, check: impl Fn() -> Result<()>) -> Result<()> {
    let passes = async {
        while check().is_err() {
            sim.shared.clock.sleep(every).await;
        }
    };
    sim.within(passes).await.or_else(|_| check())
}

pub async fn until_settled(sim: &Sim) -> Result<()> {
    until_ok(sim, CHECK_EVERY, || check_settled(sim)).await
}

pub async fn until_merged(sim: &Sim) -> Result<()> {
    until_ok(sim, CHECK_EVERY, || check_merged(sim, &*newest_state(sim)?)).await
}

/// A running node that has a file which is not, or not yet, listed for it.
pub fn writing_node(sim: &Sim) -> Option<u64> {
    let state = newest_state(sim).ok()?;
    let mut ids = sim.running().into_iter().map(|(id, _)| id);
    ids.find(|id| unlisted_file(sim, &state, *id).is_some())
}

/// Waits until this node, or any, is in the middle of a job.
pub async fn until_writing(sim: &Sim, id: Option<u64>) -> Result<()> {
    let check = || {
        let is_writing = match id {
            Some(id) => unlisted_file(sim, &*newest_state(sim)?, id).is_some(),
            None => writing_node(sim).is_some(),
        };
        Ok(is_writing.then_some(()).ok_or("no file is written")?)
    };
    until_ok(sim, Duration::from_millis(1), check).await
}

/// Flips a bit in each file of a node. Doing it again undoes it.
pub fn flip(sim: &Sim, id: u64, offset: u64) -> Result<()> {
    for name in files(sim, id) {
        sim.nodes[&id]
            .disk
            .flip(&Path::new(DIR).join(name), offset, 1)?;
    }
    Ok(())
}

/// The largest fraction of the bytes of all parts that one node holds.
pub fn largest_share(sim: &Sim) -> Result<f64> {
    let state = newest_state(sim)?;
    let held = |id: &u64| -> u64 {
        let own = state
            .parts()
            .values()
            .filter(|listed| listed.holders.contains(&NodeId(*id)));
        own.map(|listed| listed.part.bytes).sum()
    };
    let all: u64 = state.parts().values().map(|listed| listed.part.bytes).sum();
    let share = sim.nodes.keys().map(held).max().unwrap_or(0) as f64 / all as f64;
    sim.shared.trace.note(&format!(
        "largest share of {} parts: {share:.3}",
        state.parts().len()
    ));
    Ok(share)
}
