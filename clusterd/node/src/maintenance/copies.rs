//! Keeps on this node an intact copy of each part that it should have, and gives up the others.

use std::sync::Arc;

use catalog::session::Gateway;
use futures::future::try_join_all;
use parts::{Part, PartId, Result};
use protocol::Lane;
use protocol::part_files::PartCall;
use repr::NodeId;
use repr::SqlState;
use state::command::PartOp;

use super::rebuild::replace_lost;
use super::{Pacer, policy, propose};
use crate::env::Env;
use crate::env::transfer::{blocking, call, fetch};

/// Each copy is read once in this time, at a moment that follows from its id.
const SCRUB_EVERY_US: u64 = 14 * 24 * 3_600_000_000;
/// Copies that are made, or given up, before the state is looked at again.
const ROUND_PARTS: usize = 8;

pub(super) async fn run(env: Arc<Env>, gateway: Gateway, mut pacer: Pacer) {
    let clock = Arc::clone(&pacer.host.clock);
    let mut scrubbed_us = clock.wall_us();
    loop {
        let from_us = std::mem::replace(&mut scrubbed_us, clock.wall_us());
        let round = async {
            if env.storage().view().parts().is_empty() {
                return Ok(false);
            }
            scrub(&env, from_us, scrubbed_us).await;
            let (added, dropped) = (
                add_copies(&env, gateway).await,
                drop_copies(&env, gateway).await,
            );
            request_repairs(&env).await;
            Ok(added? | dropped?)
        };
        pacer.after(round.await).await;
    }
}

async fn scrub(env: &Env, from_us: u64, to_us: u64) {
    let period =
        |id: PartId, us: u64| (us + id.hash_with(env.node().0) % SCRUB_EVERY_US) / SCRUB_EVERY_US;
    let is_due = |id| period(id, from_us) < period(id, to_us);
    let due: Vec<_> = env
        .storage()
        .view()
        .parts()
        .values()
        .filter(|listed| is_due(listed.part.id) && listed.holders.contains(&env.node()))
        .map(|listed| Arc::clone(&listed.part))
        .collect();
    for part in due {
        let files = Arc::clone(env.files());
        // The files remember the damage, and `add_copies` repairs it.
        let _ = blocking(env, move || files.verify(&part)).await;
    }
}

/// Has other nodes verify the copies that have failed a read of this one.
async fn request_repairs(env: &Env) {
    for (id, node) in env.files().take_remote_damage() {
        let listed = env.storage().view().parts().get(&id).cloned();
        if let Some(listed) = listed.filter(|listed| listed.holders.contains(&node)) {
            // If the repair fails, that node remembers the damage and retries.
            let _ = call(env, node, Lane::Bulk, &PartCall::Store(listed.part)).await;
        }
    }
}

/// The parts that this node should fetch, those with the fewest copies first.
fn lacking(env: &Env) -> Vec<Arc<Part>> {
    let (state, damaged) = (env.storage().view(), env.files().damaged());
    let placement = env.own_part_placement(&state);
    let has_room = policy::has_room_for_copies(env);
    let lacking = state.parts().values().filter(|listed| {
        if listed.holders.contains(&env.node()) {
            damaged.contains(&listed.part.id)
        } else {
            (has_room || state.live_holders(listed).count() < state.members().durable_copies())
                && placement.nodes_for(listed).contains(&env.node())
        }
    });
    let mut lacking: Vec<_> = lacking.collect();
    lacking.sort_by_cached_key(|listed| state.live_holders(listed).count());
    lacking
        .into_iter()
        .map(|listed| Arc::clone(&listed.part))
        .collect()
}

async fn add_copies(env: &Env, gateway: Gateway) -> Result<bool> {
    let copy = |part: Arc<Part>| async move {
        let fetched = fetch(env, &part).await;
        if let Err(error) = &fetched
            && [
                SqlState::DATA_CORRUPTED,
                SqlState::UNDEFINED_FILE,
                SqlState::IO_ERROR,
            ]
            .contains(&error.sqlstate)
        {
            replace_lost(env, part.id).await?;
        }
        fetched.map(|()| part.id)
    };
    round(env, lacking(env), copy, |parts| PartOp::AddCopies {
        gateway,
        parts,
    })
    .await
}

/// Drops this node's spare copies. The other holders verify theirs first: this copy may be the last
/// intact one.
async fn drop_copies(env: &Env, gateway: Gateway) -> Result<bool> {
    let spare: Vec<_> = {
        let state = env.storage().view();
        let placement = state.part_placement();
        let spare = state.parts().values().filter(|listed| {
            listed.holders.contains(&gateway.node) && placement.is_spare_copy(listed, gateway.node)
        });
        let spare = spare.map(|listed| (Arc::clone(&listed.part), placement.nodes_for(listed)));
        spare
            .filter(|(_, nodes)| !nodes.iter().any(|node| env.is_silent(*node)))
            .collect()
    };
    let verify = |(part, nodes): (Arc<Part>, Vec<NodeId>)| async move {
        let (id, store) = (part.id, PartCall::Store(part));
        try_join_all(
            nodes
                .into_iter()
                .map(|node| call(env, node, Lane::Bulk, &store)),
        )
        .await
        .map(|_| id)
    };
    round(env, spare, verify, |parts| PartOp::DropCopies {
        gateway,
        parts,
    })
    .await
}

/// Proposes the parts whose job has succeeded. It fails only if all jobs have.
async fn round<Job, Done: Future<Output = Result<PartId>>>(
    env: &Env,
    jobs: Vec<Job>,
    work: impl Fn(Job) -> Done,
    op: impl FnOnce(Vec<PartId>) -> PartOp,
) -> Result<bool> {
    let (mut parts, mut idle) = (vec![], Ok(false));
    for job in jobs {
        match work(job).await {
            Ok(id) => parts.push(id),
            Err(error) => idle = Err(error),
        }
        if parts.len() == ROUND_PARTS
            || idle.as_ref().is_err_and(|error| error.kind().is_no_space())
        {
            break;
        }
    }
    if parts.is_empty() {
        idle
    } else {
        propose(env, op(parts)).await
    }
}
