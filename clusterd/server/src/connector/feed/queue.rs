//! The batches that a feed has read ahead of its sink.
//!
//! The queue is limited by bytes, and not by batches. So all small commits that happen during one
//! write go into the next, and a distant target keeps up with them.

use connect::Failure;
use connect::sink::Batch;
use repr::SqlError;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// A larger batch waits until the queue is empty.
const QUEUE_BYTES: usize = 4 << 20;

type Entry = (Result<Batch, Failure>, OwnedSemaphorePermit);

pub(super) fn channel() -> (BatchSender, BatchReceiver) {
    let (entries, receiver) = mpsc::unbounded_channel();
    let room = Arc::new(Semaphore::new(QUEUE_BYTES));
    (BatchSender { entries, room }, BatchReceiver(receiver))
}

pub(super) struct BatchSender {
    entries: mpsc::UnboundedSender<Entry>,
    room: Arc<Semaphore>,
}

impl BatchSender {
    /// Waits for room. Fails if the sink has ended.
    pub async fn send(&self, batch: Result<Batch, Failure>) -> Result<(), SqlError> {
        let updates = batch.iter().flat_map(|batch| &batch.updates);
        let sizes = updates.map(|update @ (_, row, _)| size_of_val(update) + row.byte_len());
        let bytes = (size_of::<Entry>() + sizes.sum::<usize>()).min(QUEUE_BYTES);
        let bytes = u32::try_from(bytes).expect("at most the size of the queue");
        let permit = Arc::clone(&self.room).acquire_many_owned(bytes).await;
        let entry = (batch, permit.expect("the semaphore is never closed"));
        self.entries.send(entry).map_err(|_| SqlError::shutdown())
    }
}

pub(super) struct BatchReceiver(mpsc::UnboundedReceiver<Entry>);

impl BatchReceiver {
    /// Cancel-safe, and ready at once if a batch is queued.
    pub async fn recv(&mut self) -> Option<Result<Batch, Failure>> {
        // Tokio's cooperative budget would make the queue look empty after 128 batches.
        let (batch, _permit) = tokio::task::unconstrained(self.0.recv()).await?;
        Some(batch)
    }
}
