//! Keeps DROP NODE from losing parts.
//!
//! A node that answers is drained, and stays until the others have as many copies of its parts as
//! they can have. A silent node cannot help with that, and its removal starts the repair. So it goes
//! at once, unless rows would go with it.

use super::change_nodes;
use super::removal_waiter::NodeRemovalWaiter;
use futures::future::try_join_all;
use node::backup::size_text;
use node::env::transfer;
use node::named::qualified_table;
use protocol::Lane;
use protocol::part_files::PartCall;
use repr::error::Result;
use repr::{NodeId, SqlError, SqlState};
use state::command::NodeOp;
use state::state::{COPIES, ListedPart};
use state::{NodeStatus, State};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// Each check visits all parts.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The whole wait has no limit, because it grows with the data.
const PROGRESS_WITHIN: Duration = Duration::from_secs(600);

/// Parts of a node that have too few copies on the others.
#[derive(Default)]
pub(super) struct UnderReplicatedParts {
    parts: usize,
    bytes: u64,
    tables: Vec<String>,
}

impl fmt::Display for UnderReplicatedParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let UnderReplicatedParts {
            parts,
            bytes,
            tables,
        } = self;
        let noun = if *parts == 1 { "part" } else { "parts" };
        write!(
            f,
            "{parts} {noun} ({}) of {}",
            size_text(*bytes),
            tables.join(", ")
        )
    }
}

/// # Errors
/// If the node is silent and has the only copy of a part, if copying stalls, or if the statement is
/// cancelled. The node has not been removed.
pub(super) async fn await_copies(departure: &NodeRemovalWaiter<'_>, id: NodeId) -> Result<()> {
    let NodeRemovalWaiter { adapter, cancel } = departure;
    let (storage, clock) = (adapter.env().storage(), &adapter.host().clock);
    let has_parts = storage
        .view()
        .parts()
        .values()
        .any(|listed| listed.holders.contains(&id));
    let drains = has_parts && departure.answers(id);
    if drains {
        let status = NodeStatus::Draining;
        change_nodes(adapter, cancel, NodeOp::SetStatus { node: id, status }).await?;
        departure.await_votes(id).await;
        adapter.env().read_index().await?;
    }
    let (mut fewest, mut progressed) = (usize::MAX, clock.now());
    let check_not_undrained = || {
        if drains {
            departure.check_not_undrained(id)
        } else {
            Ok(())
        }
    };
    while departure.answers(id) {
        check_not_undrained()?;
        let Some(pending) = pending(departure, &storage.view(), id) else {
            verify_copies(departure, id).await?;
            return check_not_undrained();
        };
        if pending.parts < fewest {
            (fewest, progressed) = (pending.parts, clock.now());
            tracing::info!(node = id.0, %pending, "DROP NODE waits for copies on other nodes");
        }
        let late = "timed out waiting for other nodes to copy the parts of a draining node";
        if let Err(ended) = departure.go_on_waiting(progressed, PROGRESS_WITHIN, late) {
            let detail = format!(
                "Node {} was not removed. It is draining, and has {pending} that other nodes have yet to copy.",
                id.0
            );
            let hint = "The copying continues. If it stalls, check the logs and the free disk space of the other nodes.";
            return Err(ended.with_detail(detail).with_hint(hint));
        }
        clock.sleep(LOOK_EVERY).await;
    }
    // Without history, so that truncated rows do not count.
    let current = storage.view().for_backup();
    let others = answering(departure, &storage.view(), id);
    let Some(lost) = shortfall(&current, id, &others, 1) else {
        return Ok(());
    };
    let message = format!(
        "node {} does not answer, and may have the only copy of some rows",
        id.0
    );
    Err(
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail(format!("It has {lost} that no answering node has."))
            .with_hint(
                "Start the node again. If its disk is lost, TRUNCATE or DROP those tables first.",
            ),
    )
}

/// Has one other holder of each part read its copy, and repair it while this node is still there.
async fn verify_copies(departure: &NodeRemovalWaiter<'_>, id: NodeId) -> Result<()> {
    let env = departure.adapter.env();
    let (state, others) = (
        env.storage().view().for_backup(),
        answering(departure, &env.storage().view(), id),
    );
    let mut by_verifier: BTreeMap<NodeId, Vec<&ListedPart>> = BTreeMap::new();
    for listed in state
        .parts()
        .values()
        .filter(|listed| listed.holders.contains(&id))
    {
        let holders = listed.holders.intersection(&others);
        if let Some(verifier) = holders.min_by_key(|node| listed.part.id.hash_with(node.0)) {
            by_verifier.entry(*verifier).or_default().push(listed);
        }
    }
    let state = &state;
    let verifications = by_verifier.into_iter().map(|(other, parts)| async move {
        for listed in parts {
            departure.cancel.check()?;
            let store = PartCall::Store(listed.part.clone());
            let stored = transfer::call(env, other, Lane::Bulk, &store).await;
            stored.map_err(|error| {
                let table = qualified_table(state.catalog(), listed.shard);
                error.with_detail(format!(
                    "Node {} was not removed: node {} has no intact copy of {table}.",
                    id.0, other.0
                ))
            })?;
        }
        departure.cancel.check()
    });
    try_join_all(verifications).await.map(drop)
}

/// The parts that the other nodes have yet to copy from a draining node.
pub(super) fn pending(
    departure: &NodeRemovalWaiter<'_>,
    state: &State,
    id: NodeId,
) -> Option<UnderReplicatedParts> {
    let mut takers = answering(departure, state, id);
    takers.retain(|node| state.members().nodes()[node].status == NodeStatus::Active);
    shortfall(state, id, &takers, takers.len().clamp(1, COPIES))
}

/// The other core nodes that answer.
fn answering(departure: &NodeRemovalWaiter<'_>, state: &State, id: NodeId) -> BTreeSet<NodeId> {
    state
        .members()
        .core_nodes()
        .map(|node| node.id)
        .filter(|node| *node != id && departure.answers(*node))
        .collect()
}

fn shortfall(
    state: &State,
    id: NodeId,
    others: &BTreeSet<NodeId>,
    copies: usize,
) -> Option<UnderReplicatedParts> {
    let (mut found, mut shards) = (UnderReplicatedParts::default(), BTreeSet::new());
    for listed in state.parts().values() {
        if listed.holders.contains(&id) && listed.holders.intersection(others).count() < copies {
            found.parts += 1;
            found.bytes += listed.part.bytes;
            if shards.insert(listed.shard) {
                found
                    .tables
                    .push(qualified_table(state.catalog(), listed.shard));
            }
        }
    }
    (found.parts > 0).then_some(found)
}
