//! What a simulated node runs on: its tasks, and the record of all that travels.

use crate::pauses::Pauses;
use crate::syncs::Syncs;
use bytes::Bytes;
use host::sim::JumpClock;
use host::{Begin, BoxFuture, Clock, Next, Routine, Spawn, TaskHandle, ThreadHandle, TokioSpawn};
use mesh::{CallError, CallHandler, Caller, LinkStats, Message, Stream, StreamHandler, Transport};
use protocol::{Kind, Lane};
use repr::NodeId;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::Hasher as _;
use std::io;
use std::sync::{Arc, Mutex};
use std::task::Wake;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use xxhash_rust::xxh3::Xxh3;

/// The tasks of one life of a node: they end with it.
pub struct LifeSpawn {
    node: u64,
    pauses: Pauses,
    syncs: Syncs,
    tokio: TokioSpawn,
    clock: JumpClock,
    ended: watch::Receiver<bool>,
}

impl LifeSpawn {
    pub fn new(
        node: u64,
        pauses: Pauses,
        syncs: Syncs,
        clock: JumpClock,
        ended: watch::Receiver<bool>,
    ) -> LifeSpawn {
        LifeSpawn {
            node,
            pauses,
            syncs,
            tokio: TokioSpawn::current(),
            clock,
            ended,
        }
    }
}

/// What work that would go to another thread takes.
const BLOCKING_TAKES: Duration = Duration::from_millis(2);

impl Spawn for LifeSpawn {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> TaskHandle {
        let mut ended = self.ended.clone();
        let future = self.pauses.clone().wrap(self.node, name, future);
        let until_the_end = async move {
            tokio::select! {
                biased;
                _ = ended.wait_for(|ended| *ended) => {}
                () = future => {}
            }
        };
        self.tokio.spawn(name, Box::pin(until_the_end))
    }

    fn spawn_blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> TaskHandle {
        // A worker waits for this in real time, during which nothing else would run.
        if name == "read-ahead" {
            work();
            return self.spawn(name, Box::pin(async {}));
        }
        let (done, syncs) = (self.clock.sleep(BLOCKING_TAKES), self.syncs.clone());
        let later = async move {
            done.await;
            syncs.before_work(name).await;
            work();
        };
        self.spawn(name, Box::pin(later))
    }

    fn spawn_thread(&self, _: &str, _: Box<dyn FnOnce() + Send>) -> io::Result<ThreadHandle> {
        Err(io::Error::other("a simulation has no threads"))
    }

    fn spawn_routine(&self, _: &str, begin: Begin) -> io::Result<ThreadHandle> {
        let woken = Arc::new(Woken(Notify::new()));
        let routine = Parked::new(begin(woken.clone().into()));
        let clock = self.clock.clone();
        let turns = async move {
            loop {
                // Everything else gets its turn between two of them.
                tokio::task::yield_now().await;
                match routine.with(|routine| routine.turn()) {
                    Next::Turn => clock.sleep(TURN_TAKES).await,
                    Next::End => return,
                    Next::Wait(at_most) => {
                        if routine.with(|routine| routine.wait(Some(Duration::ZERO))) {
                            clock.sleep(TURN_TAKES).await;
                            continue;
                        }
                        tokio::select! {
                            biased;
                            () = woken.0.notified() => {}
                            () = clock.sleep(at_most.unwrap_or(FOR_EVER)) => {}
                        }
                    }
                }
            }
        };
        drop(self.spawn("routine", Box::pin(turns)));
        Ok(ThreadHandle::simulated())
    }
}

/// What a turn of a routine takes.
const TURN_TAKES: Duration = Duration::from_micros(20);
/// Longer than any simulation.
const FOR_EVER: Duration = Duration::from_secs(1 << 30);

struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

thread_local! {
    static ROUTINES: RefCell<BTreeMap<u64, Box<dyn Routine>>> = RefCell::default();
}

/// A routine cannot go to another thread and a task might; the task has its number.
struct Parked(u64);

impl Parked {
    fn new(routine: Box<dyn Routine>) -> Parked {
        ROUTINES.with_borrow_mut(|routines| {
            let next = routines.last_key_value().map_or(0, |(last, _)| last + 1);
            routines.insert(next, routine);
            Parked(next)
        })
    }

    fn with<T>(&self, work: impl FnOnce(&mut dyn Routine) -> T) -> T {
        // Out of its place: it may start others.
        let mut routine = ROUTINES
            .with_borrow_mut(|routines| routines.remove(&self.0))
            .expect("it is here between its turns");
        let done = work(&mut *routine);
        ROUTINES.with_borrow_mut(|routines| routines.insert(self.0, routine));
        done
    }
}

impl Drop for Parked {
    fn drop(&mut self) {
        let routine = ROUTINES.with_borrow_mut(|routines| routines.remove(&self.0));
        drop(routine);
    }
}

/// All that happened, as one number; in words on standard error with `SIM_TRACE=1`.
pub struct Trace {
    clock: JumpClock,
    hash: Mutex<Xxh3>,
    shown: bool,
}

impl Trace {
    pub fn new(clock: JumpClock) -> Arc<Trace> {
        Arc::new(Trace {
            clock,
            hash: Mutex::new(Xxh3::new()),
            shown: std::env::var_os("SIM_TRACE").is_some(),
        })
    }

    pub fn note(&self, what: &str) {
        let at = self.clock.now().as_nanos();
        if self.shown {
            eprintln!("{:>12.6} {what}", at as f64 / 1e9);
        }
        let mut hash = self.hash.lock().expect("nobody panics in here");
        hash.write_u64(at);
        hash.write(what.as_bytes());
    }

    pub fn hash(&self) -> u64 {
        self.hash.lock().expect("nobody panics in here").digest()
    }
}

/// A transport whose traffic is in the trace.
pub struct Traced {
    inner: Arc<dyn Transport>,
    trace: Arc<Trace>,
}

impl Traced {
    pub fn new(inner: Arc<dyn Transport>, trace: Arc<Trace>) -> Traced {
        Traced { inner, trace }
    }

    fn describe(&self, to: NodeId, message: &Message) -> String {
        let Message { lane, kind, body } = message;
        let hash = xxhash_rust::xxh3::xxh3_64(body);
        let from = self.inner.node();
        format!("{from} -> {to} {lane} kind {} {hash:016x}", kind.0)
    }
}

impl Transport for Traced {
    fn node(&self) -> NodeId {
        self.inner.node()
    }

    fn call(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let what = self.describe(to, &message);
        self.trace.note(&what);
        let (trace, call) = (self.trace.clone(), self.inner.call(to, message, timeout));
        Box::pin(async move {
            let answer = call.await;
            match &answer {
                Ok(bytes) => trace.note(&format!("{what}: {} bytes", bytes.len())),
                Err(error) => trace.note(&format!("{what}: {error}")),
            }
            answer
        })
    }

    fn send(&self, to: NodeId, message: Message) -> Result<(), CallError> {
        self.trace.note(&self.describe(to, &message));
        self.inner.send(to, message)
    }

    fn open(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Stream, CallError>> {
        self.trace.note(&self.describe(to, &message));
        self.inner.open(to, message, timeout)
    }

    fn serve_calls(&self, lane: Lane, kind: Kind, handler: Arc<dyn CallHandler>) {
        self.inner.serve_calls(lane, kind, handler);
    }

    fn serve_streams(&self, lane: Lane, kind: Kind, handler: Arc<dyn StreamHandler>) {
        self.inner.serve_streams(lane, kind, handler);
    }

    fn set_peer(&self, node: NodeId, address: &str) {
        self.inner.set_peer(node, address);
    }

    fn remove_peer(&self, node: NodeId) {
        self.inner.remove_peer(node);
    }

    fn admits(&self, from: Caller) -> Result<(), String> {
        self.inner.admits(from)
    }

    fn stats(&self) -> Vec<LinkStats> {
        self.inner.stats()
    }

    fn round_trip(&self, peer: NodeId) -> Duration {
        self.inner.round_trip(peer)
    }

    fn close(&self, reason: &str) -> BoxFuture<'static, ()> {
        self.inner.close(reason)
    }
}
