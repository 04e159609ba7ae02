//! Reads and copies parts between nodes.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{self, BoxStream, StreamExt};
use host::BoxFuture;
use mesh::{Message, Refusal, Request};
use parts::{Checksum, Extent, Part, PartId, Result};
use protocol::cluster::{decode, encode};
use protocol::part_files::{MESSAGE_BYTES_MAX, PartCall};
use protocol::{Kind, Lane};
use repr::{NodeId, SqlError, SqlState};
use state::command::Holders;
use state::{NodeStatus, State};
use storage::{IncomingCopy, RemoteParts};

use super::Env;

/// For a node that still answers health checks.
const READ_WITHIN: Duration = Duration::from_secs(10);
/// The node reads the part piece by piece, and reports it if that makes no progress.
const STORE_WITHIN: Duration = Duration::from_secs(3600);
/// For one step of the disk while a part is copied.
const DISK_WITHIN: Duration = Duration::from_secs(60);
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// Pieces of one part that are requested at a time, so that a copy does not wait for round trips.
const PIECES_MAX: usize = 4;

pub(super) fn serve(env: &Arc<Env>) {
    env.files
        .set_remote(Box::new(MeshParts(Arc::downgrade(env))));
    for lane in [Lane::Peek, Lane::Bulk] {
        let serving = Arc::clone(env);
        let handler =
            move |request: Request| -> BoxFuture<'static, std::result::Result<Bytes, Refusal>> {
                let env = Arc::clone(&serving);
                Box::pin(async move {
                    let call = decode(MESSAGE_BYTES_MAX, &request.body)
                        .map_err(|error| Refusal::Malformed(error.to_string()))?;
                    Ok(Bytes::from(match answer(&env, call).await {
                        Ok(result) => [&[0], &result[..]].concat(),
                        Err(error) => [&[1], &encode(&error)[..]].concat(),
                    }))
                })
            };
        env.transport
            .serve_calls(lane, Kind::PARTS, Arc::new(handler));
    }
}

async fn answer(env: &Env, call: PartCall) -> Result<Vec<u8>> {
    let files = Arc::clone(&env.files);
    match call {
        PartCall::Read { extent, .. } if extent.len as usize > MESSAGE_BYTES_MAX => {
            Err(SqlError::internal("a read of a part is too long"))
        }
        PartCall::Read { id, extent } => blocking(env, move || files.read(id, extent)).await,
        PartCall::Store(part) => fetch(env, &part).await.map(|()| vec![]),
        PartCall::Unused { applied, mut parts } => {
            let is_current = env.applied_in_time(applied).await == Some(Ok(()));
            parts.retain(|id| is_current && !files.pins().is_in_use(*id));
            Ok(encode(&parts))
        }
    }
}

/// Runs work on files on a thread that may block.
pub async fn blocking<T: Send + 'static>(
    env: &Env,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    drop(
        env.host
            .spawn
            .spawn_blocking("parts", Box::new(move || drop(sender.send(work())))),
    );
    receiver
        .await
        .unwrap_or_else(|_| Err(SqlError::internal("work on parts has ended abnormally")))
}

/// # Errors
/// The node's, or 57P03 if it does not answer.
pub async fn call(env: &Env, node: NodeId, lane: Lane, call: &PartCall) -> Result<Bytes> {
    let within = if matches!(call, PartCall::Store(_)) {
        STORE_WITHIN
    } else if lane == Lane::Bulk {
        // Behind a relay the time in transit counts, and the pieces share the link.
        READ_WITHIN * PIECES_MAX as u32
    } else {
        READ_WITHIN
    };
    let answer = env
        .request_report(node, Message::new(lane, Kind::PARTS, encode(call)), within)
        .await
        .unwrap_or_default();
    match answer.split_first() {
        Some((0, _)) => Ok(answer.slice(1..)),
        Some((_, error)) => Err(decode(MESSAGE_BYTES_MAX, error)
            .unwrap_or_else(|error| SqlError::internal(error.to_string()))),
        None => Err(SqlError::new(
            SqlState::CANNOT_CONNECT_NOW,
            format!(
                "node {}, which stores rows of the table, does not answer",
                node.0
            ),
        )),
    }
}

/// The other members, first those that answer and are known to have the part, and of these first
/// those in this node's zone. The rest may have it, too: this node may lag, and the state no longer
/// lists a part that was merged away.
pub fn sources(env: &Env, id: PartId) -> Vec<NodeId> {
    let state = env.storage.view();
    let has = |node| {
        state
            .parts()
            .get(&id)
            .map_or(node == id.node, |listed| listed.holders.contains(&node))
    };
    let members = state
        .members()
        .nodes()
        .values()
        .filter(|node| node.status != NodeStatus::Removed);
    let mut nodes: Vec<_> = members
        .map(|node| node.id)
        .filter(|node| *node != env.node())
        .collect();
    let is_near = |node| state.members().zones().are_same(node, env.node());
    nodes.sort_by_cached_key(|node| {
        (
            env.is_silent(*node),
            !has(*node),
            !is_near(*node),
            id.hash_with(node.0),
        )
    });
    nodes
}

/// Makes sure that this node has an intact and durable copy.
pub(crate) async fn fetch(env: &Env, part: &Arc<Part>) -> Result<()> {
    let (files, wanted) = (Arc::clone(&env.files), Arc::clone(part));
    let mut result = disk_step(env, move || files.verify(&wanted)).await;
    for node in sources(env, part.id) {
        if !result
            .as_ref()
            .is_err_and(|error| !error.kind().is_no_space())
        {
            break;
        }
        result = copy_from(env, node, part).await;
    }
    result
}

async fn copy_from(env: &Env, node: NodeId, part: &Arc<Part>) -> Result<()> {
    let (files, wanted) = (Arc::clone(&env.files), Arc::clone(part));
    let mut copy = disk_step(env, move || IncomingCopy::new(&files, &wanted)).await?;
    let mut pieces = read_pieces(env, node, part);
    while let Some(bytes) = pieces.next().await.transpose()? {
        copy = disk_step(env, move || copy.append(&bytes).map(|()| copy)).await?;
    }
    disk_step(env, move || copy.finish()).await
}

/// Like [`blocking`], but fails if the disk hangs, so that the writer of the part asks another node.
async fn disk_step<T: Send + 'static>(
    env: &Env,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = host::within(&*env.host.clock, DISK_WITHIN, blocking(env, work)).await;
    done.unwrap_or_else(|| {
        let text = format!("the disk of node {} does not answer", env.node().0);
        Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, text))
    })
}

/// The pieces of a node's copy of a part, in order.
fn read_pieces<'a>(env: &'a Env, node: NodeId, part: &Part) -> BoxStream<'a, Result<Bytes>> {
    let id = part.id;
    let read = move |extent| async move {
        let read = PartCall::Read { id, extent };
        if node == env.node() {
            answer(env, read).await.map(Bytes::from)
        } else {
            call(env, node, Lane::Bulk, &read).await
        }
    };
    let extents = Vec::from_iter(storage::pieces(part));
    stream::iter(extents).map(read).buffered(PIECES_MAX).boxed()
}

/// The whole file of a part, from the first node that has it intact.
pub fn read_intact<'a>(env: &'a Env, part: &'a Arc<Part>) -> BoxFuture<'a, Result<Vec<Bytes>>> {
    Box::pin(async move {
        let mut error = match read_copy(env, env.node(), part).await {
            Ok(pieces) => return Ok(pieces),
            Err(error) => error,
        };
        // Notes the damage, so that the copy is repaired.
        let (files, damaged) = (Arc::clone(&env.files), Arc::clone(part));
        let _ = blocking(env, move || files.verify(&damaged)).await;
        for node in sources(env, part.id) {
            match read_copy(env, node, part).await {
                Ok(pieces) => return Ok(pieces),
                Err(other) if other.sqlstate == SqlState::UNDEFINED_FILE => {}
                Err(other) => error = other,
            }
        }
        Err(error)
    })
}

async fn read_copy(env: &Env, node: NodeId, part: &Part) -> Result<Vec<Bytes>> {
    let (mut pieces, mut checksum) = (vec![], Box::<Checksum>::default());
    let mut unread = read_pieces(env, node, part);
    while let Some(piece) = unread.next().await.transpose()? {
        checksum.update(&piece);
        pieces.push(piece);
    }
    if checksum.digest() == part.checksum {
        Ok(pieces)
    } else {
        Err(parts::damaged(part.id))
    }
}

/// Copies parts that this node has written until they are as durable as a log entry, and adds the
/// copies to `holders`.
pub fn replicate<'a>(
    env: &'a Env,
    parts: Vec<Arc<Part>>,
    holders: &'a mut Holders,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        for part in parts {
            let nodes = holders
                .entry(part.id)
                .or_insert_with(|| [env.node()].into());
            let mut deadline = None;
            while let Err(error) = replicate_once(env, &part, nodes).await {
                let now = env.host.clock.now();
                if error.kind().is_no_space() || now > *deadline.get_or_insert(now + env.patience())
                {
                    return Err(error);
                }
                env.host.clock.sleep(RETRY_AFTER).await;
            }
        }
        Ok(())
    })
}

async fn replicate_once(env: &Env, part: &Arc<Part>, holders: &mut BTreeSet<NodeId>) -> Result<()> {
    let (copies, mut others) = {
        let state = env.storage.view();
        holders.retain(|node| state.members().counts_as_holder(*node));
        let mut others = Vec::from_iter(state.members().active_core_nodes());
        others.retain(|node| *node != env.node() && !holders.contains(node));
        others.sort_by_key(|node| {
            (
                env.is_silent(*node),
                state.full_nodes().contains_key(node),
                part.id.hash_with(node.0),
            )
        });
        (state.members().durable_copies(), others)
    };
    let store = PartCall::Store(Arc::clone(part));
    // The environment survives the loss of every node but its only voter.
    if let Some(voter) = env
        .leader()
        .filter(|voter| copies == 1 && !holders.contains(voter))
    {
        call(env, voter, Lane::Bulk, &store).await?;
        holders.insert(voter);
    }
    let mut failure = SqlError::new(SqlState::CANNOT_CONNECT_NOW, "too few nodes can store rows");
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
    while let Some(asked) = next_holders(env, holders, &others, copies) {
        if asked.is_empty() {
            return Err(failure);
        }
        others.retain(|node| !asked.contains(node));
        let answers = join_all(
            asked
                .iter()
                .map(|node| call(env, *node, Lane::Bulk, &store)),
        )
        .await;
        for (node, answer) in asked.into_iter().zip(answers) {
            match answer {
                Ok(_) => _ = holders.insert(node),
                Err(error) => failure = error,
            }
        }
    }
    Ok(())
}

/// The nodes of `others` that should be asked for a copy now, away from the zones of the holders.
/// `None` if the part is durable.
fn next_holders(
    env: &Env,
    holders: &BTreeSet<NodeId>,
    others: &[NodeId],
    copies: usize,
) -> Option<Vec<NodeId>> {
    let state = env.storage.view();
    let zones = state.members().zones();
    let mut ranked = Vec::from_iter(holders.iter().chain(others).copied());
    zones.spread(&mut ranked, 1);
    ranked.retain(|node| !holders.contains(node));
    ranked.sort_by_key(|node| (env.is_silent(*node), state.full_nodes().contains_key(node)));
    if holders.len() >= copies {
        let zone = insufficient_zone(&state, holders)?;
        ranked.retain(|node| zones.of(*node) != Some(zone));
    }
    ranked.truncate(copies.saturating_sub(holders.len()).max(1));
    Some(ranked)
}

/// The zone of all holders, if the part has to wait for a copy in another one. With three zones a
/// log entry needs two, so the wait costs no availability as long as two others have room.
fn insufficient_zone<'a>(state: &'a State, holders: &BTreeSet<NodeId>) -> Option<&'a str> {
    let zones = state.members().zones();
    let zone = zones.of(*holders.first()?)?;
    let takers = state.members().active_core_nodes().filter(|node| {
        !state.full_nodes().contains_key(node) && !state.copy_policy().absent.contains(node)
    });
    let other_zones = zones
        .group(takers)
        .into_keys()
        .flatten()
        .filter(|other| *other != zone);
    let is_confined = holders.iter().all(|node| zones.of(*node) == Some(zone));
    (is_confined && other_zones.count() >= 2).then_some(zone)
}

struct MeshParts(Weak<Env>);

impl RemoteParts for MeshParts {
    fn sources(&self, id: PartId) -> Vec<NodeId> {
        self.0.upgrade().map_or(vec![], |env| sources(&env, id))
    }

    fn is_derived(&self, id: PartId) -> bool {
        self.0
            .upgrade()
            .is_some_and(|env| env.storage.view().index_tree_of(id).is_some())
    }

    fn read(&self, node: NodeId, id: PartId, extent: Extent) -> Result<Vec<u8>> {
        let env = self.0.upgrade().ok_or_else(SqlError::shutdown)?;
        let (spawn, (sender, receiver)) = (
            Arc::clone(&env.host.spawn),
            std::sync::mpsc::sync_channel(1),
        );
        let read = async move {
            drop(sender.send(call(&env, node, Lane::Peek, &PartCall::Read { id, extent }).await))
        };
        host::block_in_place(|| {
            drop(spawn.spawn("read-part", Box::pin(read)));
            receiver
                .recv()
                .map_err(|_| SqlError::shutdown())?
                .map(Vec::from)
        })
    }
}
