//! Reads and copies parts between nodes.

mod durability;
mod speeds;

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use host::BoxFuture;
use mesh::{Message, Refusal, Request};
use parts::{Checksum, Extent, Part, PartId, Result};
use protocol::cluster::{decode, encode};
use protocol::part_files::{MESSAGE_BYTES_MAX, PartCall};
use protocol::{Kind, Lane};
use repr::{NodeId, SqlError, SqlState};
use state::NodeStatus;
use storage::{IncomingCopy, RemoteParts};

use super::Env;
pub(crate) use durability::replicate_fully;
pub use durability::{replicate, replicate_with_third_copy};
pub(super) use speeds::CopySpeeds;

/// For a node that still answers health checks.
const READ_WITHIN: Duration = Duration::from_secs(10);
/// The node reads the part piece by piece, and reports it if that makes no progress.
const STORE_WITHIN: Duration = Duration::from_secs(3600);
/// For one step of the disk while a part is copied.
const DISK_WITHIN: Duration = Duration::from_secs(60);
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
            env.copy_speeds.is_slow(*node, env.host.clock.now()),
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
    let mut copy = disk_step(env, move || {
        Ok(CancellableCopy(Some(IncomingCopy::new(&files, &wanted)?)))
    })
    .await?;
    let mut pieces = read_pieces(env, node, part);
    while let Some(bytes) = pieces.next().await.transpose()? {
        copy = disk_step(env, move || copy.append(&bytes)).await?;
    }
    disk_step(env, move || copy.into_inner().finish()).await
}

/// A copy that a task may drop: deleting its file on a slow disk does not hold up other tasks.
struct CancellableCopy(Option<IncomingCopy>);

impl CancellableCopy {
    fn append(self, bytes: &[u8]) -> Result<CancellableCopy> {
        let mut copy = self.into_inner();
        copy.append(bytes)?;
        Ok(CancellableCopy(Some(copy)))
    }

    fn into_inner(mut self) -> IncomingCopy {
        self.0.take().expect("the copy is taken only once")
    }
}

impl Drop for CancellableCopy {
    fn drop(&mut self) {
        if let Some(copy) = self.0.take() {
            host::block_in_place(|| drop(copy));
        }
    }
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
