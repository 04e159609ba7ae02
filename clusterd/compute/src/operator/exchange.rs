//! Timely's exchange of updates, with a compact encoding between processes.
//!
//! Timely encodes a `Vec` with integers of fixed width, which adds 40 bytes to a keyed update: more
//! than most rows have, and each byte is encrypted and sent. Here integers have variable length,
//! and times are relative to that of the message. Within a process nothing is encoded.

use super::ok_err::CONTAINER_LEN;
use crate::data::types::T;
use bincode::serde::{borrow_decode_from_slice, encode_into_std_write};
use serde::{Serialize, de::DeserializeOwned};
use std::cell::OnceCell;
use std::rc::Rc;
use timely::bytes::arc::Bytes;
use timely::communication::{Bytesable, Pull, Push};
use timely::container::CapacityContainerBuilder;
use timely::dataflow::channels::Message;
use timely::dataflow::channels::pact::{LogPuller, LogPusher, ParallelizationContract};
use timely::dataflow::channels::pushers::{self, exchange::DrainContainerDistributor};
use timely::logging::TimelyLogger;
use timely::worker::Worker;

/// Sends each update to the worker that the function's result names, modulo their number.
pub struct Exchange<F>(pub F);

/// An update that can be sent to another process. `base` is the time of its message.
pub trait Exchangeable: Clone + Send + 'static {
    fn encode(&self, base: T, out: &mut Vec<u8>);
    fn decode(base: T, bytes: &mut &[u8]) -> Self;
}

impl<D: timely::ExchangeData + Clone, R: timely::ExchangeData + Clone> Exchangeable for (D, T, R) {
    #[inline]
    fn encode(&self, base: T, out: &mut Vec<u8>) {
        encode((&self.0, self.1.wrapping_sub(base), &self.2), out);
    }

    #[inline]
    fn decode(base: T, bytes: &mut &[u8]) -> Self {
        let (data, later, diff): Self = decode(bytes);
        (data, base.wrapping_add(later), diff)
    }
}

#[inline]
pub fn encode(value: impl Serialize, out: &mut Vec<u8>) {
    encode_into_std_write(value, out, bincode::config::standard()).expect("updates can be encoded");
}

/// Timely has no way to report an error. The panic halts the process: see `worker::routine`.
#[inline]
pub fn decode<V: DeserializeOwned>(bytes: &mut &[u8]) -> V {
    let (value, length) = borrow_decode_from_slice(bytes, bincode::config::standard())
        .expect("a message cannot be decoded");
    *bytes = &bytes[length..];
    value
}

type Updates<U> = Message<T, Vec<U>>;

/// Gives a message our encoding.
struct Envelope<U> {
    message: Updates<U>,
    /// Timely asks for the length before the bytes.
    encoded: OnceCell<Vec<u8>>,
}

impl<U: Exchangeable> Envelope<U> {
    fn new(message: Updates<U>) -> Self {
        Envelope {
            message,
            encoded: OnceCell::new(),
        }
    }

    fn encoded(&self) -> &[u8] {
        self.encoded.get_or_init(|| {
            let Message {
                time,
                data,
                from,
                seq,
            } = &self.message;
            let mut out = Vec::with_capacity(size_of_val(&data[..]));
            encode((time, from, seq, data.len()), &mut out);
            data.iter()
                .for_each(|update| update.encode(*time, &mut out));
            out
        })
    }
}

impl<U: Exchangeable> Bytesable for Envelope<U> {
    fn from_bytes(bytes: Bytes) -> Self {
        let bytes = &mut &bytes[..];
        let (time, from, seq, count): (T, _, _, usize) = decode(bytes);
        let mut data = Vec::with_capacity(count.min(CONTAINER_LEN));
        for _ in 0..count {
            data.push(U::decode(time, bytes));
        }
        assert!(bytes.is_empty(), "a message is longer than its updates");
        Envelope::new(Message {
            time,
            data,
            from,
            seq,
        })
    }

    fn length_in_bytes(&self) -> usize {
        self.encoded().len()
    }

    fn into_bytes<W: std::io::Write>(&self, writer: &mut W) {
        writer
            .write_all(self.encoded())
            .expect("timely has reserved the length");
    }
}

pub struct Sender<U>(Box<dyn Push<Envelope<U>>>);

impl<U: Exchangeable> Push<Updates<U>> for Sender<U> {
    fn push(&mut self, message: &mut Option<Updates<U>>) {
        let mut envelope = message.take().map(Envelope::new);
        self.0.push(&mut envelope);
        // What is left is a buffer to use again.
        *message = envelope.map(|envelope| envelope.message);
    }
}

pub struct Receiver<U> {
    channel: Box<dyn Pull<Envelope<U>>>,
    current: Option<Updates<U>>,
}

impl<U> Pull<Updates<U>> for Receiver<U> {
    fn pull(&mut self) -> &mut Option<Updates<U>> {
        self.current = self.channel.recv().map(|envelope| envelope.message);
        &mut self.current
    }
}

impl<U: Exchangeable, F: FnMut(&U) -> u64 + 'static> ParallelizationContract<T, Vec<U>>
    for Exchange<F>
{
    type Pusher = pushers::Exchange<
        T,
        LogPusher<Sender<U>>,
        DrainContainerDistributor<CapacityContainerBuilder<Vec<U>>, F>,
    >;
    type Puller = LogPuller<Receiver<U>>;

    fn connect(
        self,
        worker: &Worker,
        id: usize,
        address: Rc<[usize]>,
        log: Option<TimelyLogger>,
    ) -> (Self::Pusher, Self::Puller) {
        let (senders, channel) = worker.allocate(id, address);
        let logged =
            |(to, sender)| LogPusher::new(Sender(sender), worker.index(), to, id, log.clone());
        let senders = senders.into_iter().enumerate().map(logged).collect();
        let distributor = DrainContainerDistributor::new(self.0, worker.peers());
        let receiver = Receiver {
            channel,
            current: None,
        };
        (
            pushers::Exchange::new(senders, distributor),
            LogPuller::new(receiver, worker.index(), id, log),
        )
    }
}
