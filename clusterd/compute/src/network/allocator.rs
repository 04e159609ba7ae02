//! Connects the allocator of timely's cluster mode to the [`Network`].
//!
//! Timely puts a queue between each worker and a sending and a receiving thread per peer, and calls
//! a *spill policy* after each push and before each pull. Our policies take the bytes out right after
//! the worker has pushed them, and put received ones in right before it pulls. So no byte passes
//! through timely's threads. That saves two hand-offs per message, and lets a simulation decide the
//! order of all events.
//!
//! Timely starts its threads all the same. The receiving ones read the end marker and exit; the
//! sending ones block until the workers have ended.

use super::Network;
use super::framing::HEADER_BYTES;
use crate::sync::lock;
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Once};
use timely::communication::allocator::ProcessBuilder;
use timely::communication::allocator::zero_copy::allocator::TcpBuilder;
use timely::communication::allocator::zero_copy::bytes_exchange::QueueEntry;
use timely::communication::allocator::zero_copy::initialize::{
    CommsGuard, initialize_networking_from_sockets,
};
use timely::communication::allocator::zero_copy::spill::SpillPolicy;
use timely::communication::allocator::zero_copy::stream::Stream;
use timely::communication::networking::MessageHeader;
use timely::communication::{Allocator, Hooks};

/// Becomes the allocator of one worker, on that worker's thread.
pub enum AllocatorBuilder {
    /// A single worker needs no channels between threads.
    Thread,
    Process(ProcessBuilder),
    Cluster(Box<TcpBuilder>, Arc<IdleThreads>),
}

/// Timely's threads. Dropping this joins them, so all allocators must have been dropped before.
pub struct IdleThreads {
    released: Arc<Once>,
    _guard: CommsGuard,
}

thread_local! {
    /// The local worker whose allocator is being built. Timely does not tell a policy its queue.
    static RECEIVER: Cell<Option<usize>> = const { Cell::new(None) };
}

impl AllocatorBuilder {
    /// One for each worker of this process.
    pub fn for_workers(network: &Arc<Network>) -> io::Result<Vec<AllocatorBuilder>> {
        let (shape, process) = (network.shape, network.process);
        let mut hooks = Hooks::default();
        let local = ProcessBuilder::new_typed_vector(shape.workers, hooks.refill.clone(), None);
        match (shape.processes, shape.workers) {
            (1, 1) => return Ok(vec![AllocatorBuilder::Thread]),
            (1, _) => return Ok(local.into_iter().map(AllocatorBuilder::Process).collect()),
            _ => {}
        }
        let network = Arc::clone(network);
        hooks.spill = Some(Arc::new(move || {
            // One queue of a worker delivers the messages of all peers.
            let deliver = FromInbox(Arc::clone(&network), RECEIVER.take());
            (Box::new(ToOutbox(Arc::clone(&network))), Box::new(deliver))
        }));
        let released = Arc::new(Once::new());
        let idle = IdleStream {
            end_marker: &[0; HEADER_BYTES],
            released: Arc::clone(&released),
        };
        let streams = (0..shape.processes).map(|other| (other != process).then(|| idle.clone()));
        let (builders, _guard) = initialize_networking_from_sockets(
            local,
            streams.collect(),
            process,
            shape.workers,
            hooks,
        )?;
        let threads = Arc::new(IdleThreads { released, _guard });
        let of_cluster =
            |builder| AllocatorBuilder::Cluster(Box::new(builder), Arc::clone(&threads));
        Ok(builders.into_iter().map(of_cluster).collect())
    }

    pub fn build(self, local_worker: usize) -> (Allocator, Option<Arc<IdleThreads>>) {
        match self {
            AllocatorBuilder::Thread => (Allocator::Thread(Default::default()), None),
            AllocatorBuilder::Process(builder) => (Allocator::Process(builder.build()), None),
            AllocatorBuilder::Cluster(builder, threads) => {
                RECEIVER.set(Some(local_worker));
                let allocator = builder.build();
                assert_eq!(
                    RECEIVER.get(),
                    None,
                    "timely makes a worker's queues on its thread"
                );
                (Allocator::Tcp(allocator), Some(threads))
            }
        }
    }
}

impl Drop for IdleThreads {
    fn drop(&mut self) {
        self.released.call_once(|| {});
    }
}

struct ToOutbox(Arc<Network>);

impl SpillPolicy for ToOutbox {
    fn apply(&mut self, queue: &mut VecDeque<QueueEntry>) {
        for entry in queue.drain(..) {
            let QueueEntry::Bytes(messages) = entry else {
                unreachable!("nothing is paged out")
            };
            let first = MessageHeader::try_read(&messages).expect("timely queues whole messages");
            self.0.send(first.target_lower, &messages);
        }
    }
}

struct FromInbox(Arc<Network>, Option<usize>);

impl SpillPolicy for FromInbox {
    fn apply(&mut self, queue: &mut VecDeque<QueueEntry>) {
        if let FromInbox(network, Some(worker)) = self {
            queue.extend(
                lock(&network.inboxes[*worker])
                    .drain(..)
                    .map(QueueEntry::Bytes),
            );
        }
    }
}

/// What timely's threads get instead of a socket.
#[derive(Clone)]
struct IdleStream {
    end_marker: &'static [u8],
    released: Arc<Once>,
}

impl io::Read for IdleStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.end_marker.read(buffer)
    }
}

impl io::Write for IdleStream {
    fn write(&mut self, end_marker: &[u8]) -> io::Result<usize> {
        Ok(end_marker.len())
    }

    /// The sending thread would park next, and be woken for every message.
    fn flush(&mut self) -> io::Result<()> {
        self.released.wait();
        Ok(())
    }
}

impl Stream for IdleStream {
    fn try_clone(&self) -> io::Result<Self> {
        Ok(self.clone())
    }

    fn set_nonblocking(&self, _: bool) -> io::Result<()> {
        Ok(())
    }

    fn shutdown(&self, _: std::net::Shutdown) -> io::Result<()> {
        Ok(())
    }
}
