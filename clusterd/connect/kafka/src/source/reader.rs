//! Takes messages from librdkafka on a thread, and stops when nobody takes them from it.

use std::collections::VecDeque;

use connect::Failure;
use tokio::sync::mpsc;

use super::Source;
use crate::native::{Consumer, Item};
use crate::worker::{self, Worker};

/// Items are handed over in chunks, because waking a task costs more than decoding a message.
const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_MAX: usize = 4;

type Chunk = Result<VecDeque<Item>, Failure>;

pub(super) struct Reader {
    chunks: mpsc::Receiver<Chunk>,
    _thread: Worker<Consumer>,
}

impl Reader {
    pub(super) async fn start(source: &Source, offsets: Vec<i64>) -> Result<Reader, Failure> {
        let (settings, topic) = (source.brokers.settings().await?, source.topic.clone());
        let create = move |abandoned| Consumer::new(settings, &topic, &offsets, abandoned);
        let thread = Worker::start("kafka-reader", create).await?;
        let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
        thread.cast(move |consumer| read(consumer, &sender));
        Ok(Reader {
            chunks,
            _thread: thread,
        })
    }

    /// Cancel-safe. Nothing follows an error.
    pub(super) async fn next(&mut self) -> Chunk {
        let chunk = self.chunks.recv().await;
        chunk.unwrap_or_else(|| Err(worker::ended()))
    }
}

fn read(consumer: &Consumer, chunks: &mpsc::Sender<Chunk>) {
    loop {
        let mut items = VecDeque::new();
        let filled = fill(consumer, &mut items);
        if !items.is_empty() && chunks.blocking_send(Ok(items)).is_err() {
            return;
        }
        if let Err(failure) = filled {
            return drop(chunks.blocking_send(Err(failure)));
        }
    }
}

fn fill(consumer: &Consumer, items: &mut VecDeque<Item>) -> Result<(), Failure> {
    let mut bytes = 0;
    let mut next = consumer.next()?;
    while let Some(item) = next {
        bytes += size_of::<Item>();
        if let Item::Message(message) = &item {
            bytes += message.bytes();
        }
        items.push_back(item);
        if bytes >= CHUNK_BYTES {
            break;
        }
        next = consumer.next_at_once()?;
    }
    Ok(())
}
