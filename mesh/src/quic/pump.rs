//! Carries one direction of a stream between its queue in memory and a QUIC stream.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quinn::{ReadError, RecvStream, SendStream, VarInt};

use super::frame::{Decoder, Frame, FrameError};
use super::link::Reason;
use crate::stats::Counters;
use crate::stream::Item;
use crate::{StreamError, StreamReceiver, StreamSender};

/// The sender was dropped before it ended its direction.
pub(super) const RESET_LOST: VarInt = VarInt::from_u32(1);
/// Nobody reads the direction.
const STOPPED: VarInt = VarInt::from_u32(2);

/// Limit on the frames that are written at once.
const BATCH_BYTES: usize = 256 << 10;

/// Limit on the bytes that are read at once.
pub(super) const READ_BYTES: usize = 256 << 10;

/// Limit on the chunks that a stream reads at once. A chunk is at most a packet, and each read
/// locks the connection.
const READ_CHUNKS: usize = 32;

/// Sends one direction to the peer, until it ends or nobody reads it.
pub(super) async fn outward(mut from: StreamReceiver, mut to: SendStream, counters: Arc<Counters>) {
    let stopped = to.stopped();
    tokio::pin!(stopped);
    loop {
        let item = tokio::select! {
            biased;
            _ = &mut stopped => return,
            item = from.next_item() => item,
        };
        let Some(item) = item else { return };
        let mut batch = Batch::default();
        batch.add(item);
        while batch.is_open()
            && let Some(item) = from.ready_item()
        {
            batch.add(item);
        }
        Counters::add(&counters.bytes_sent, batch.bytes);
        // The sender learns of the error when `from` is dropped.
        if to.write_all_chunks(&mut batch.chunks).await.is_err() {
            return;
        }
        match batch.last {
            Last::None => {}
            // Fails if the peer has stopped the stream. Then it need not be told.
            Last::Finish => return to.finish().unwrap_or_default(),
            Last::Reset => return to.reset(RESET_LOST).unwrap_or_default(),
        }
    }
}

#[derive(Default)]
struct Batch {
    chunks: Vec<Bytes>,
    bytes: usize,
    last: Last,
}

#[derive(Default, PartialEq)]
enum Last {
    #[default]
    None,
    Finish,
    Reset,
}

impl Batch {
    fn is_open(&self) -> bool {
        self.last == Last::None && self.bytes < BATCH_BYTES
    }

    fn add(&mut self, item: Item) {
        let frame = match item {
            Item::Frame(body) => Frame::Item { body },
            Item::End => {
                self.last = Last::Finish;
                Frame::End
            }
            Item::Failed(StreamError::Refused(refusal)) => {
                self.last = Last::Finish;
                Frame::Failed { refusal }
            }
            Item::Failed(
                StreamError::Gone
                | StreamError::Lost(_)
                | StreamError::Full
                | StreamError::TooLong { .. },
            ) => {
                self.last = Last::Reset;
                return;
            }
        };
        let mut head = BytesMut::new();
        let body = frame.encode_head(&mut head);
        self.bytes += head.len() + body.len();
        self.chunks.push(head.freeze());
        if !body.is_empty() {
            self.chunks.push(body);
        }
    }
}

/// Receives one direction from the peer, until it ends or nobody reads it. Errors: the peer
/// violates the protocol, and the connection has to be closed.
pub(super) async fn inward(
    mut decoder: Decoder,
    mut from: RecvStream,
    to: StreamSender,
    counters: Arc<Counters>,
) -> Result<(), FrameError> {
    let mut chunks = [const { Bytes::new() }; READ_CHUNKS];
    let mut unread = 0..0;
    loop {
        while let Some(frame) = decoder.next()? {
            match frame {
                Frame::Item { body } => {
                    if to.send(body).await.is_err() {
                        return stop(from);
                    }
                }
                Frame::End => {
                    to.finish();
                    return Ok(());
                }
                Frame::Failed { refusal } => {
                    to.refuse(refusal);
                    return Ok(());
                }
                other @ (Frame::Call { .. }
                | Frame::OneWay { .. }
                | Frame::Cancel { .. }
                | Frame::Answer { .. }
                | Frame::Refused { .. }
                | Frame::Open { .. }) => return Err(FrameError::Unexpected(other.name())),
            }
        }
        if let Some(next) = unread.next() {
            let chunk = std::mem::take(&mut chunks[next]);
            Counters::add(&counters.bytes_received, chunk.len());
            decoder.feed(chunk);
            continue;
        }
        let read = tokio::select! {
            biased;
            read = from.read_chunks(&mut chunks) => read,
            () = to.gone() => return stop(from),
        };
        match read {
            Ok(Some(count)) => unread = 0..count,
            Ok(None) => return Err(FrameError::Truncated),
            Err(ReadError::Reset(_)) => {
                to.fail(StreamError::Lost("its sender was dropped".to_owned()));
                return Ok(());
            }
            Err(ReadError::ConnectionLost(error)) => {
                let (Reason::Rejected(why) | Reason::Removed(why) | Reason::Ended(why)) =
                    error.into();
                to.fail(StreamError::Lost(format!("connection lost: {why}")));
                return Ok(());
            }
            Err(error) => {
                to.fail(StreamError::Lost(error.to_string()));
                return Ok(());
            }
        }
    }
}

fn stop(mut from: RecvStream) -> Result<(), FrameError> {
    // Fails if the stream has ended already.
    let _ = from.stop(STOPPED);
    Ok(())
}
