//! The queues of timely's messages to and from the other processes of a replica.
//!
//! This module does no I/O. For each other process there is a [`Link`], whose owner moves frames
//! between it and a reliable, ordered stream. Nothing that the stream does reaches timely as an
//! error: after a halt, messages just stop.
//!
//! Timely cannot wait for room, so the queues have no hard limit. While one of them is long, the
//! network is *congested*, and workers pause all long work. Receiving never pauses, because progress
//! shares the stream with rows.

pub mod allocator;
mod framing;

use crate::data::shape::Shape;
use crate::mailbox::{Mailboxes, Order};
use crate::sync::lock;
use framing::Deframer;
pub use framing::MalformedMessage;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Poll, Waker};
use timely::bytes::arc::Bytes;

/// Small enough not to delay other streams.
const FRAME_BYTES_MAX: usize = 256 << 10;
/// Frames queued for one process from which on the network is congested. The progress of all
/// dataflows waits behind them.
const CONGESTED_FRAMES: usize = 8;

/// One process's ends of all its links.
pub struct Network {
    shape: Shape,
    process: usize,
    /// By process.
    outboxes: Vec<Mutex<Outbox>>,
    /// Whole messages, by local worker.
    inboxes: Vec<Mutex<Vec<Bytes>>>,
    congested_links: AtomicUsize,
    mailboxes: Arc<Mailboxes>,
    halted: OnceLock<Halt>,
}

#[derive(Default)]
struct Outbox {
    /// All but the last are full.
    frames: VecDeque<Vec<u8>>,
    sender: Option<Waker>,
}

/// Why a process has halted. It never runs again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Halt {
    #[error("it was stopped")]
    Stopped,
    #[error("a worker panicked: {0}")]
    Panicked(String),
    #[error("it fell so far behind the log that changes of its tables are no longer kept")]
    LostHistory,
}

/// The connection to one other process.
pub struct Link {
    pub process: usize,
    pub outgoing: Outgoing,
    pub incoming: Incoming,
}

/// The frames for one process.
pub struct Outgoing {
    network: Arc<Network>,
    process: usize,
}

/// Takes the frames of one process.
pub struct Incoming {
    network: Arc<Network>,
    deframer: Deframer,
}

impl Network {
    pub fn new(
        shape: Shape,
        process: usize,
        mailboxes: Arc<Mailboxes>,
    ) -> (Arc<Network>, Vec<Link>) {
        let network = Arc::new(Network {
            shape,
            process,
            outboxes: (0..shape.processes).map(|_| Mutex::default()).collect(),
            inboxes: (0..shape.workers).map(|_| Mutex::default()).collect(),
            congested_links: AtomicUsize::new(0),
            mailboxes,
            halted: OnceLock::new(),
        });
        let workers_of = |process| process * shape.workers..(process + 1) * shape.workers;
        let link = |other| Link {
            process: other,
            outgoing: Outgoing {
                network: Arc::clone(&network),
                process: other,
            },
            incoming: Incoming {
                network: Arc::clone(&network),
                deframer: Deframer::new(workers_of(other), workers_of(process)),
            },
        };
        let links = (0..shape.processes)
            .filter(|other| *other != process)
            .map(link)
            .collect();
        (network, links)
    }

    pub fn is_congested(&self) -> bool {
        self.congested_links.load(Ordering::Acquire) > 0
    }

    /// Has the queued messages sent. Those of one step of a worker share a frame.
    pub fn flush(&self) {
        for outbox in &self.outboxes {
            let mut outbox = lock(outbox);
            if (!outbox.frames.is_empty() || self.halted.get().is_some())
                && let Some(sender) = outbox.sender.take()
            {
                drop(outbox);
                sender.wake();
            }
        }
    }

    /// Cuts all links, and stops the workers.
    pub fn halt(&self, reason: Halt) {
        if self.halted.set(reason).is_ok() {
            self.mailboxes.turn().order(&Order::Shutdown);
            self.flush();
        }
    }

    /// Queues whole messages for the process of a worker.
    fn send(&self, worker: usize, mut messages: &[u8]) {
        let frames = &mut lock(&self.outboxes[worker / self.shape.workers]).frames;
        while !messages.is_empty() {
            if let Some(frame) = frames
                .back_mut()
                .filter(|last| last.len() < FRAME_BYTES_MAX)
            {
                let (piece, rest) =
                    messages.split_at(messages.len().min(FRAME_BYTES_MAX - frame.len()));
                frame.extend_from_slice(piece);
                messages = rest;
            } else {
                let expected = if frames.is_empty() {
                    0
                } else {
                    FRAME_BYTES_MAX
                };
                frames.push_back(Vec::with_capacity(expected));
                if frames.len() == CONGESTED_FRAMES {
                    self.congested_links.fetch_add(1, Ordering::AcqRel);
                }
            }
        }
    }

    fn wake_workers(&self) {
        self.mailboxes.iter().for_each(|mailbox| mailbox.unpark());
    }
}

impl Outgoing {
    /// Waits for the next frame, which is never empty. Cancel safe.
    ///
    /// # Errors
    /// When this process has halted.
    pub async fn next(&mut self) -> Result<Vec<u8>, Halt> {
        let network = &self.network;
        std::future::poll_fn(|cx| {
            let mut outbox = lock(&network.outboxes[self.process]);
            if let Some(reason) = network.halted.get() {
                return Poll::Ready(Err(reason.clone()));
            }
            if outbox.frames.len() == CONGESTED_FRAMES {
                network.congested_links.fetch_sub(1, Ordering::AcqRel);
                network.wake_workers();
            }
            let Some(frame) = outbox.frames.pop_front() else {
                outbox.sender = Some(cx.waker().clone());
                return Poll::Pending;
            };
            Poll::Ready(Ok(frame))
        })
        .await
    }
}

impl Incoming {
    /// Passes the messages that this frame completes to their workers.
    ///
    /// # Errors
    /// If a header is invalid. The link must not be used after that.
    pub fn receive(&mut self, frame: &[u8]) -> Result<(), MalformedMessage> {
        let messages = self.deframer.push(frame)?;
        let network = &self.network;
        let first = network.process * network.shape.workers;
        for (local, inbox) in network.inboxes.iter().enumerate() {
            let own = messages
                .iter()
                .filter(|(to, _)| to.contains(&(first + local)));
            let mut own = own.map(|(_, bytes)| bytes.clone()).peekable();
            if own.peek().is_some() {
                lock(inbox).extend(own);
                network.mailboxes[local].unpark();
            }
        }
        Ok(())
    }
}
