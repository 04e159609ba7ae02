//! Writes the traces that the workers of this process have captured.

use super::store::CheckpointStore;
use crate::env::Env;
use crate::env::transfer::blocking;
use compute::{Checkpoint, CheckpointWriter, ReplicaHandle};
use protocol::checkpoints::CheckpointId;
use std::sync::Arc;
use tokio::sync::mpsc;

pub struct ShareWriter {
    env: Arc<Env>,
    store: Option<Arc<CheckpointStore>>,
    /// Process 0 orders one capture at a time.
    captures: mpsc::UnboundedReceiver<(CheckpointId, Option<Checkpoint>)>,
    /// With the checkpoint that it has written last.
    last: Option<(CheckpointWriter, CheckpointId)>,
}

impl ShareWriter {
    pub fn new(
        env: &Arc<Env>,
        store: Option<&Arc<CheckpointStore>>,
        handle: &ReplicaHandle,
    ) -> ShareWriter {
        let (sender, captures) = mpsc::unbounded_channel();
        handle.set_capture_sink(Arc::new(move |id, checkpoint| {
            drop(sender.send((id, checkpoint)))
        }));
        ShareWriter {
            env: Arc::clone(env),
            store: store.cloned(),
            captures,
            last: None,
        }
    }

    /// The next capture that has ended; `None` if it was given up. Cancel safe.
    pub async fn captured(&mut self) -> (CheckpointId, Option<Checkpoint>) {
        match self.captures.recv().await {
            Some(captured) => captured,
            None => std::future::pending().await,
        }
    }

    /// Returns whether the share is durable.
    pub async fn write(&mut self, id: CheckpointId, checkpoint: Option<Checkpoint>) -> bool {
        let store = self.store.clone().filter(|store| store.accepts_new());
        let Some((store, checkpoint)) = store.zip(checkpoint) else {
            return false;
        };
        let (writer, last) = self.last.take().unzip();
        let write = move || {
            let mut writer = writer.unwrap_or_default();
            store
                .write(&mut writer, last, (id, checkpoint))
                .map(|()| (writer, id))
        };
        let written = blocking(&self.env, write).await;
        self.last = written
            .inspect_err(|error| tracing::warn!(%error, "writing a checkpoint failed"))
            .ok();
        self.last.is_some()
    }
}
