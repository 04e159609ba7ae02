//! ALTER NODE, DROP NODE, CREATE JOIN TOKEN and ALTER SYSTEM ROTATE: changes of the environment's
//! members and their keys. They are separate commands in ENV's log, not parts of a transaction.
//! They are idempotent, so a command whose outcome is unknown is sent again.

mod copies;
mod removal_waiter;

use bootstrap::Token;
use catalog::Cluster;
use planner::plans::AdminPlan;
use removal_waiter::NodeRemovalWaiter;
use repr::error::Result;
use repr::{Datum, Feature, NodeId, Notice, Row, SqlError, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::audit::audit_alone;
use session::messages::Messages;
use session::registry::CancelHandle;
use session::statement::output::{Output, RowSet};
use state::command::NodeOp;
use state::keys::KeyOp;
use state::{Command, Node, NodeStatus, Outcome, State};
use std::sync::Arc;
use std::time::Duration;
use syntax::ast::{ChangeNode, NodeChange, RotateKeys};

/// How long a new join token waits for a new authority.
const AUTHORITY_WITHIN: Duration = Duration::from_secs(5);

pub(crate) async fn change_node(
    attempt: &mut Attempt<'_>,
    change: &ChangeNode,
    point: &ReadPoint,
) -> Result<Output> {
    let ChangeNode { node, change } = change;
    let (tag, status) = match change {
        NodeChange::Drain => ("ALTER NODE", NodeStatus::Draining),
        NodeChange::Undrain => ("ALTER NODE", NodeStatus::Active),
        NodeChange::Drop { .. } => ("DROP NODE", NodeStatus::Removed),
    };
    let id = NodeId(*node);
    let done = Ok(Output::Complete(tag.to_owned()));
    let known = match (find_node(&point.state, id), change) {
        (Ok(known), _) => known,
        (Err(missing), NodeChange::Drop { if_exists: true }) => {
            // The statement that removed the node may have ended before all groups had removed
            // it.
            if point.state.members().nodes().contains_key(&id) {
                let _waiting = attempt.cancel.commit();
                departure(attempt).await_departure(id).await?;
            }
            attempt
                .messages
                .notice(Notice::plain(format!("{}, skipping", missing.message)));
            return done;
        }
        (Err(missing), NodeChange::Drop { .. } | NodeChange::Drain | NodeChange::Undrain) => {
            return Err(missing);
        }
    };
    // A cancel or timeout must not drop this future: the waits below return a more detailed
    // error.
    let _waiting = attempt.cancel.commit();
    match status {
        NodeStatus::Removed => {
            check_removable(attempt.adapter, attempt.messages, known, &point.state)?;
            departure(attempt).await_handover(id).await?;
            if known.status == NodeStatus::Draining {
                departure(attempt).check_not_undrained(id)?;
            }
            copies::await_copies(&departure(attempt), id).await?;
            // Check again: the wait may take minutes, and a PLACEMENT may have changed.
            check_not_alone(&attempt.adapter.env().storage().view(), id)?;
            departure(attempt).check_majority_remains(id)?;
        }
        NodeStatus::Draining => note_what_stays(attempt, &point.state, id),
        NodeStatus::Active => {}
    }
    let may_have_parts = attempt.adapter.env().has_feature(Feature::Parts);
    let op = if status == NodeStatus::Removed && may_have_parts {
        NodeOp::RemoveIfCopied { node: id }
    } else {
        NodeOp::SetStatus { node: id, status }
    };
    change_nodes(attempt.adapter, attempt.cancel, op).await?;
    let (action, details) = match status {
        NodeStatus::Removed => ("drop", ""),
        NodeStatus::Draining => ("alter", "drain"),
        NodeStatus::Active => ("alter", "undrain"),
    };
    audit_alone(
        attempt,
        (action, "node", node.to_string(), details.to_owned()),
    )
    .await;
    if status == NodeStatus::Removed {
        departure(attempt).await_departure(id).await?;
    }
    done
}

fn departure<'a>(attempt: &'a Attempt<'_>) -> NodeRemovalWaiter<'a> {
    NodeRemovalWaiter {
        adapter: attempt.adapter,
        cancel: attempt.cancel,
    }
}

/// Tells the client which replicas stay on a drained node, and which parts have yet to be copied.
fn note_what_stays(attempt: &mut Attempt<'_>, state: &State, id: NodeId) {
    if let Some(pending) = copies::pending(&departure(attempt), state, id) {
        attempt.messages.notice(Notice::plain(format!(
            "node {} has {pending} that other nodes have yet to copy",
            id.0
        )));
    }
    let stays = departure(attempt).stays_on(state, id);
    if !stays.is_empty() {
        attempt.messages.notice(Notice::plain(format!(
            "node {} keeps its replicas of {}: no other node can take them over",
            id.0,
            stays.join(", ")
        )));
    }
}

/// Refuses to remove the node that this session is connected to, or one that a CLUSTER needs.
fn check_removable(
    adapter: &Adapter,
    messages: &mut Messages,
    node: &Node,
    state: &State,
) -> Result<()> {
    let id = node.id.0;
    if node.id == adapter.gateway().node {
        let message = format!("node {id} is the one that this session is connected to");
        return Err(
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Connect to another node and drop it from there."),
        );
    }
    check_not_alone(state, node.id)?;
    check_enough_remain(state, node.id)?;
    if node.status == NodeStatus::Active && node.incarnation > 0 {
        messages.notice(Notice::plain(format!(
            "node {id} was not drained: its replicas have to be rebuilt on other nodes"
        )));
    }
    Ok(())
}

pub(crate) async fn create_join_token(
    attempt: &mut Attempt<'_>,
    valid_for_us: u64,
    plan: &AdminPlan,
    point: &ReadPoint,
) -> Result<Output> {
    const STATEMENT: &str = "CREATE JOIN TOKEN";
    let token = loop {
        let Some((before, authority)) = authority(attempt.adapter).await else {
            let message = "the environment has no certificate authority yet";
            return Err(
                SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint("It gets one when all nodes that have founded it have started."),
            );
        };
        let (token, hash) = Token::join(attempt.adapter.host(), &authority);
        let now = point.state.time_by(attempt.adapter.env().wall_us());
        let expires_us = now.saturating_add(valid_for_us);
        change_nodes(
            attempt.adapter,
            attempt.cancel,
            NodeOp::Token { hash, expires_us },
        )
        .await?;
        // An open token delays a new authority, unless that was faster.
        if attempt
            .adapter
            .env()
            .storage()
            .view()
            .members()
            .keys()
            .newest_authority()
            == before
        {
            break token;
        }
    };
    audit_alone(
        attempt,
        ("create", "join token", String::new(), String::new()),
    )
    .await;
    let desc = plan
        .desc()
        .ok_or_else(|| SqlError::internal("a token without a column"))?;
    let row = Row::pack_slice(&[Datum::String(&token.to_string())]);
    Ok(Output::Rows(
        RowSet::new(Arc::new(desc), vec![row], STATEMENT).without_count(),
    ))
}

/// The number of the newest authority, and the certificate of the one that nodes which join will
/// see. Waits a moment while it is being replaced: a token for the earlier one would be void soon.
async fn authority(adapter: &Adapter) -> Option<(u32, Vec<u8>)> {
    let (storage, clock) = (adapter.env().storage(), &adapter.host().clock);
    let mut applied = storage.watch_applied();
    let is_settled = |state: &State| {
        let keys = state.members().keys();
        let is_replaced =
            keys.authorities.len() > 1 || state.members().authority_is_due(state.last_ts());
        // After DROP NODE the key for secrets comes first.
        let is_next = keys.renew_authority && (keys.renew_secrets || keys.current != keys.newest());
        state.members().authority_certificate().is_some() && !is_replaced && !is_next
    };
    let settled =
        async { while !is_settled(&storage.view()) && applied.changed().await.is_ok() {} };
    tokio::select! {
        biased;
        () = settled => {}
        () = clock.sleep(AUTHORITY_WITHIN) => {}
    }
    let state = storage.view();
    let certificate = state.members().authority_certificate()?.to_vec();
    Some((state.members().keys().newest_authority(), certificate))
}

/// Begins to replace a key. `mz_node_keys` shows how far the nodes are.
pub(crate) async fn rotate_keys(
    attempt: &mut Attempt<'_>,
    renew: RotateKeys,
    point: &ReadPoint,
) -> Result<Output> {
    if point.state.members().keys().current == 0 {
        let message = "the environment has no keys that could be replaced yet";
        return Err(
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("It gets them when all nodes run this release."),
        );
    }
    let _committing = attempt.cancel.commit();
    let keys = attempt.adapter.keys().cloned();
    let keys = keys.ok_or_else(|| SqlError::internal("a node without keys"))?;
    let (what, replaced) = match renew {
        RotateKeys::Secrets => {
            let (secrets, authority) = (true, false);
            propose_command(
                attempt.adapter,
                attempt.cancel,
                Command::Keys(KeyOp::Renew { secrets, authority }),
            )
            .await?;
            ("secrets key", Ok(()))
        }
        RotateKeys::Authority => ("mesh authority", keys.replace_authority().await),
        RotateKeys::ServerAuthority => ("server authority", keys.replace_server_authority().await),
    };
    replaced
        .map_err(|e| SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, e.to_string()))?;
    audit_alone(
        attempt,
        ("alter", "system", String::new(), format!("rotate {what}")),
    )
    .await;
    Ok(Output::Complete("ALTER SYSTEM".to_owned()))
}

async fn change_nodes(adapter: &Adapter, cancel: &Arc<CancelHandle>, op: NodeOp) -> Result<()> {
    propose_command(adapter, cancel, Command::Node(op)).await
}

async fn propose_command(
    adapter: &Adapter,
    cancel: &Arc<CancelHandle>,
    command: Command,
) -> Result<()> {
    // From here on the statement can no longer be cancelled: the log decides its outcome.
    let _committing = cancel.commit();
    let outcomes = adapter.env().propose(&command).await?;
    match outcomes.into_iter().next() {
        Some(Outcome::Committed { .. }) => Ok(()),
        Some(Outcome::Invalid { reason }) => Err(SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            reason,
        )),
        other => Err(SqlError::internal(format!(
            "unexpected outcome of a change of nodes: {other:?}"
        ))),
    }
}

/// Returns the node, unless it was removed or never existed.
pub(crate) fn find_node(state: &State, id: NodeId) -> Result<&Arc<Node>> {
    let text = match state.members().nodes().get(&id) {
        Some(node) if node.status != NodeStatus::Removed => return Ok(node),
        Some(_) => format!("node {} was removed from the environment", id.0),
        None => format!("node {} does not exist", id.0),
    };
    Err(SqlError::new(SqlState::UNDEFINED_OBJECT, text).with_hint("SHOW NODES lists the nodes."))
}

/// Returns an error if a PLACEMENT would have no node left.
fn check_not_alone(state: &State, id: NodeId) -> Result<()> {
    let Some(cluster) = confined_to(state, id) else {
        return Ok(());
    };
    let (name, id) = (&cluster.name, id.0);
    let message = format!("node {id} is the last one in the PLACEMENT of cluster \"{name}\"");
    Err(
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("ALTER CLUSTER can SET another PLACEMENT, or RESET it."),
    )
}

/// Refuses to remove a node of a replica if too few would remain for any replica of its CLUSTER.
fn check_enough_remain(state: &State, id: NodeId) -> Result<()> {
    let catalog = state.catalog();
    for cluster in catalog.clusters.values() {
        let processes = cluster.processes as usize;
        let leaving = state
            .members()
            .leaving(cluster.id)
            .map(|(replica, _)| replica);
        let mut replicas = cluster.replicas.iter().copied().chain(leaving);
        let is_host = replicas.any(|replica| {
            state
                .members()
                .replica_nodes(cluster.id, replica)
                .contains(&id)
        });
        let others = state
            .members()
            .core_nodes()
            .filter(|node| node.id != id && cluster.allows(node.id));
        if processes > 1
            && is_host
            && catalog.pool_size(cluster.id).is_none()
            && others.count() < processes
        {
            let message = format!(
                "without node {}, cluster \"{}\" has too few nodes for {processes} processes",
                id.0, cluster.name
            );
            return Err(
                SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(
                    "Give it another node first, or fewer PROCESSES with ALTER CLUSTER.",
                ),
            );
        }
    }
    Ok(())
}

/// A CLUSTER whose PLACEMENT contains this node and no other present one.
fn confined_to(state: &State, id: NodeId) -> Option<&Arc<Cluster>> {
    state.catalog().clusters.values().find(|cluster| {
        let nodes = &cluster.allowed_nodes;
        let mut others = nodes.iter().filter(|node| **node != id);
        nodes.contains(&id) && !others.any(|node| find_node(state, *node).is_ok())
    })
}
