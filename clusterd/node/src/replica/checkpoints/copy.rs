//! Copies one process's share of a checkpoint from the same process of another replica.
//!
//! The new replica has no session with the leader yet. So the other one holds the history of the tables
//! for it, as it does for every manifest of its own that is still referred to.

use super::store::CheckpointStore;
use crate::env::Env;
use crate::env::transfer::blocking;
use crate::wire::{MessageReceiver, MessageSender};
use mesh::{Message, Stream};
use parts::PartId;
use protocol::checkpoints::{CheckpointId, CopyCall};
use protocol::{Kind, Lane, cluster};
use repr::{NodeId, SqlError, SqlState};
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use storage::{Manifest, ViewFiles};

/// A replica without a checkpoint waits for so long at its start, if the other node answers health checks.
const OFFER_WITHIN: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(200);
const PIECE_WITHIN: Duration = Duration::from_secs(30);
/// Time for the new replica to start, and to report its own hold.
const HOLD_AFTER: Duration = Duration::from_secs(30);

/// Another replica's manifest. That replica keeps its checkpoint while the offer lives.
pub(in crate::replica) struct CheckpointOffer {
    id: CheckpointId,
    manifest: Arc<Manifest>,
    /// `None`: the other replica runs on this node, so both can use the same files.
    stream: Option<(MessageSender, MessageReceiver)>,
}

impl CheckpointOffer {
    /// `None` if the node does not answer, or has no checkpoint that this process could use.
    pub async fn request(
        env: &Env,
        store: &CheckpointStore,
        node: NodeId,
        call: CopyCall,
    ) -> Option<CheckpointOffer> {
        let offer = if !store.accepts_new() {
            return None;
        } else if node == env.node() {
            let (id, manifest) = find(store.files(), call)?;
            CheckpointOffer {
                id,
                manifest,
                stream: None,
            }
        } else {
            let answer = tokio::select! {
                biased;
                answer = CheckpointOffer::request_remote(env, node, call) => answer,
                () = overdue(env, node) => None,
            };
            if answer.is_none() {
                store.note_unanswered(node);
            }
            answer??
        };
        store
            .check_origin(&offer.manifest)
            .inspect_err(|reason| store.note_rebuild(reason))
            .ok()
            .map(|()| offer)
    }

    /// `None` if the node does not answer.
    async fn request_remote(
        env: &Env,
        node: NodeId,
        call: CopyCall,
    ) -> Option<Option<CheckpointOffer>> {
        let message = Message::new(Lane::Bulk, Kind::COPY_CHECKPOINT, cluster::encode(&call));
        let stream = env
            .transport()
            .open(node, message, PIECE_WITHIN)
            .await
            .ok()?;
        let mut receiver = MessageReceiver::new(stream.receiver);
        let Some(message) = receiver.next().await else {
            return Some(None);
        };
        let (id, bytes): (_, Vec<u8>) = message.ok()?;
        Some(Some(CheckpointOffer {
            id,
            manifest: Arc::new(Manifest::decode(&bytes).ok()?),
            stream: Some((MessageSender::new(stream.sender), receiver)),
        }))
    }

    pub fn id(&self) -> CheckpointId {
        self.id
    }

    /// Adds the checkpoint to the store, or records why that has failed.
    pub async fn copy_to(&mut self, env: &Env, store: &Arc<CheckpointStore>) {
        match self.copy(env, store).await {
            Ok(()) => tracing::info!(
                bytes = store.copied_bytes(),
                "copied the checkpoint of another replica"
            ),
            Err(error) => store.note_rebuild(&format!(
                "copying the checkpoint of another replica failed: {}",
                error.message
            )),
        }
    }

    async fn copy(&mut self, env: &Env, store: &Arc<CheckpointStore>) -> Result<(), SqlError> {
        let lost = || SqlError::new(SqlState::CANNOT_CONNECT_NOW, "its node has stopped sending");
        if let Some((sender, receiver)) = &mut self.stream {
            let missing = host::block_in_place(|| store.files().missing_parts(&self.manifest));
            let ids: BTreeSet<PartId> = missing.iter().map(|part| part.id).collect();
            sender.send(&ids).await.map_err(|_| lost())?;
            for part in missing {
                let (files, mut pieces) = (store.files().clone(), vec![]);
                for _ in storage::pieces(&part) {
                    pieces.push(
                        receive(env, receiver, PIECE_WITHIN)
                            .await
                            .ok_or_else(lost)?,
                    );
                }
                store.note_copied(part.bytes);
                blocking(env, move || files.put_copy(&part, &pieces)).await?;
            }
        }
        // The changes since the checkpoint can be read only when this node has applied its time.
        env.wait_for_time(self.manifest.time).await?;
        let (store, id, manifest) = (Arc::clone(store), self.id, Manifest::clone(&self.manifest));
        blocking(env, move || store.put(id, manifest)).await
    }

    /// Lets the other replica release the checkpoint soon.
    pub fn finish(self, env: &Env) {
        if self.stream.is_none() {
            drop(
                env.host()
                    .spawn
                    .spawn("checkpoint-hold", Box::pin(hold(env, self.manifest))),
            );
        }
    }
}

/// Answers a stream of [`Kind::COPY_CHECKPOINT`].
pub async fn serve(env: &Env, files: &ViewFiles, call: CopyCall, stream: Stream) {
    let (sender, mut receiver) = (
        MessageSender::new(stream.sender),
        MessageReceiver::new(stream.receiver),
    );
    let Some((id, manifest)) = find(files, call) else {
        return sender.finish();
    };
    let send_all = async {
        sender.send(&(id, manifest.encode())).await.ok()?;
        let missing: BTreeSet<PartId> = receive(env, &mut receiver, PIECE_WITHIN).await?;
        for part in Vec::from_iter(manifest.parts().filter(|part| missing.contains(&part.id))) {
            for extent in storage::pieces(part) {
                let (files, id) = (files.clone(), part.id);
                let piece = blocking(env, move || files.read_piece(id, extent))
                    .await
                    .ok()?;
                sender.send(&piece).await.ok()?;
            }
        }
        Some(())
    };
    if send_all.await.is_some() {
        // The caller ends the stream when all its processes have their shares.
        receiver.next::<()>().await;
        hold(env, manifest).await;
    }
}

/// Ends when an offer of the node is no longer worth waiting for.
async fn overdue(env: &Env, node: NodeId) {
    let clock = &env.host().clock;
    let began = clock.now();
    while !env.is_silent(node) && clock.now().since(began) < OFFER_WITHIN {
        clock.sleep(LOOK_EVERY).await;
    }
}

/// Of two checkpoints, the newer one may not be complete yet.
fn find(files: &ViewFiles, call: CopyCall) -> Option<(CheckpointId, Arc<Manifest>)> {
    let all = files
        .manifests_of(call.replica)
        .into_iter()
        .map(|(id, manifest)| (CheckpointId(id), manifest));
    all.filter(|(id, _)| call.id.is_none_or(|wanted| wanted == *id))
        .min_by_key(|(_, manifest)| manifest.time)
}

fn hold(env: &Env, manifest: Arc<Manifest>) -> impl Future<Output = ()> + use<> {
    let clock = Arc::clone(&env.host().clock);
    async move {
        clock.sleep(HOLD_AFTER).await;
        drop(manifest);
    }
}

async fn receive<T: DeserializeOwned>(
    env: &Env,
    receiver: &mut MessageReceiver,
    within: Duration,
) -> Option<T> {
    receiver
        .next_unless_silent(&*env.host().clock, within)
        .await?
        .ok()
}
