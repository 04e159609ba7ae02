//! The channels between operators.
//!
//! A small write spends most of its time in timely's tracking of progress, which visits every port of
//! every operator. So channels do the work that needs no operator: several [`Edge`]s can lead to one
//! input, and each can rearrange the columns of its updates.
//!
//! ```text
//! with operators    rows -> keys -+-> concatenate -> group
//!                   sums -> keys -+
//!
//! with edges        rows -(keys)-+-> group
//!                   sums -(keys)-+
//! ```
//!
//! Messages within a worker activate no operator. When an operator has produced any, timely runs its
//! consumers in the same step anyway, because they were built later. That does not hold in a loop, for a
//! stream that leaves one, or for timely's `Input`: those need timely's own channels.

use super::envelope::Envelope;
use crate::data::shape::key_hash;
use crate::data::types::{Rows, ScopeT, T, Updates, WideDiff};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use timely::Accountable;
use timely::communication::{Pull, Push};
use timely::dataflow::channels::pact::{LogPusher, ParallelizationContract};
use timely::dataflow::channels::{Message, Stamp};
use timely::dataflow::operators::generic::InputHandleCore;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::logging::TimelyLogger;
use timely::progress::Target;
use timely::worker::Worker;

/// A collection whose rows have keys, as the edges that bring its changes to their owners. It has one
/// edge at least.
pub type KeyedRows<'s> = Vec<Edge<'s>>;

/// A stream on its way to an input.
pub struct Edge<'s> {
    stream: Rows<'s>,
    /// `None`: each update goes to the owner of its key.
    worker: Option<usize>,
    transforms: Vec<Transform>,
}

type Transform = Box<dyn FnMut(&mut Updates)>;

impl<'s> Edge<'s> {
    pub fn by_key(stream: Rows<'s>) -> Self {
        Edge {
            stream,
            worker: None,
            transforms: vec![],
        }
    }

    pub fn to_worker(stream: Rows<'s>, worker: usize) -> Self {
        Edge {
            worker: Some(worker),
            ..Edge::by_key(stream)
        }
    }

    pub fn scope(&self) -> ScopeT<'s> {
        self.stream.scope()
    }

    /// Changes each message before it is routed. That must keep the number of updates, which timely
    /// counts. It must not take much longer than a copy, because it is part of the sender's piece.
    pub fn transformed(mut self, transform: impl FnMut(&mut Updates) + 'static) -> Self {
        self.transforms.push(Box::new(transform));
        self
    }

    /// See [`Updates::key_by_prefix`].
    pub fn keyed_by_prefix(self, columns: usize, skip_null_keys: bool) -> Self {
        self.transformed(move |updates| updates.key_by_prefix(columns, skip_null_keys))
    }
}

/// Adds an input to which all these edges lead. There must be one at least.
pub fn new_input<'s>(
    builder: &mut OperatorBuilder<'s, T>,
    mut edges: Vec<Edge<'s>>,
) -> InputHandleCore<T, Updates, Receiver<Updates>> {
    let last = edges.pop().expect("an input has an edge");
    let (worker, mut receiver, mut peers) = (last.scope().worker(), Receiver::default(), vec![]);
    if worker.peers() > 1 {
        let (pushers, mut puller) =
            worker.allocate(worker.new_identifier(), builder.operator_info().address);
        peers = pushers;
        receiver.from_peers = Some(Box::new(move || puller.recv().map(Envelope::into_message)));
    }
    let router = Rc::new(RefCell::new(Router {
        index: worker.index(),
        own: Queue(Rc::clone(&receiver.own.0)),
        peers,
    }));
    let open = |Edge {
                    stream,
                    worker,
                    transforms,
                }| {
        (
            stream,
            EdgeSender {
                worker,
                transforms,
                router: Rc::clone(&router),
            },
        )
    };
    let target = Target::new(builder.index(), builder.shape().inputs());
    for (stream, sender) in edges.into_iter().map(open) {
        let id = worker.new_identifier();
        stream.connect_to(target, logged(sender, worker, id), id);
    }
    let (stream, sender) = open(last);
    builder.new_input(stream, Channel(sender, receiver))
}

/// A channel whose messages stay on their worker.
pub fn local<C: Default>() -> Channel<Queue<C>, C> {
    let receiver = Receiver::default();
    Channel(Queue(Rc::clone(&receiver.own.0)), receiver)
}

/// The two ends of a channel.
pub struct Channel<P, C>(P, Receiver<C>);

impl<P: Push<Message<T, C>> + 'static, C: Accountable + 'static> ParallelizationContract<T, C>
    for Channel<P, C>
{
    type Pusher = LogPusher<P>;
    type Puller = Receiver<C>;

    fn connect(
        self,
        worker: &Worker,
        id: usize,
        _: Rc<[usize]>,
        _: Option<TimelyLogger>,
    ) -> (LogPusher<P>, Receiver<C>) {
        (logged(self.0, worker, id), self.1)
    }
}

/// Has the records counted for `meters`.
fn logged<P>(sender: P, worker: &Worker, id: usize) -> LogPusher<P> {
    LogPusher::new(sender, worker.index(), worker.index(), id, worker.logging())
}

/// The messages that a worker sends to itself.
#[derive(Default)]
pub struct Queue<C>(Rc<RefCell<VecDeque<Message<T, C>>>>);

impl<C> Push<Message<T, C>> for Queue<C> {
    fn push(&mut self, message: &mut Option<Message<T, C>>) {
        if let Some(message) = message.take() {
            self.0.borrow_mut().push_back(message);
        }
    }
}

#[derive(Default)]
pub struct Receiver<C> {
    own: Queue<C>,
    from_peers: Option<NextMessage<C>>,
    current: Option<Message<T, C>>,
}

type NextMessage<C> = Box<dyn FnMut() -> Option<Message<T, C>>>;

impl<C> Pull<Message<T, C>> for Receiver<C> {
    fn pull(&mut self) -> &mut Option<Message<T, C>> {
        self.current = self
            .own
            .0
            .borrow_mut()
            .pop_front()
            .or_else(|| self.from_peers.as_mut()?());
        &mut self.current
    }
}

struct EdgeSender {
    worker: Option<usize>,
    transforms: Vec<Transform>,
    router: Rc<RefCell<Router>>,
}

impl Push<Message<T, Updates>> for EdgeSender {
    fn push(&mut self, message: &mut Option<Message<T, Updates>>) {
        let Some(Message {
            stamp, mut data, ..
        }) = message.take()
        else {
            return;
        };
        let time = *stamp.expect_singleton();
        let count = data.len();
        self.transforms
            .iter_mut()
            .for_each(|transform| transform(&mut data));
        assert_eq!(
            data.len(),
            count,
            "timely waits for every update that was sent"
        );
        match self.worker {
            Some(worker) => self.router.borrow_mut().send(worker, time, data),
            None => self.router.borrow_mut().distribute(time, data),
        }
    }
}

/// The way from this worker to one input of all workers.
struct Router {
    index: usize,
    own: Queue<Updates>,
    /// By worker. Empty if this is the only one.
    peers: Vec<Box<dyn Push<Envelope>>>,
}

impl Router {
    fn send(&mut self, worker: usize, time: T, updates: Updates) {
        if worker == self.index {
            self.own.send(Message::new(Stamp::from_elem(time), updates));
        } else {
            self.peers[worker].send(Envelope::new(Message::new(Stamp::from_elem(time), updates)));
        }
    }

    fn distribute(&mut self, time: T, updates: Updates) {
        let peers = self.peers.len();
        if peers == 0 {
            return self.send(self.index, time, updates);
        }
        let mut shares = vec![None; peers];
        for update in updates.iter() {
            // A dropped row has no key, so all of those would go to one worker.
            let owner = if update.diff == WideDiff::ZERO {
                self.index
            } else {
                (key_hash(update.key) % peers as u64) as usize
            };
            shares[owner]
                .get_or_insert_with(|| updates.new_share(peers))
                .push(update);
        }
        for (worker, share) in shares.into_iter().enumerate() {
            if let Some(share) = share {
                self.send(worker, time, share);
            }
        }
    }
}
