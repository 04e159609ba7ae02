//! A replica's worker threads, and the handle that other parts of the process use.

use crate::account::DataflowUse;
use crate::exert::{Exertion, worker_config};
use crate::feed::{FeedError, TableChanges, TableFeed};
use crate::floor::Floor;
use crate::mailbox::{
    DataflowLiveness, Mailboxes, Order, RoutedCommand, Shortage, Snapshots, lock,
};
use crate::measure::{self, Measurement};
use crate::peek::{PeekTask, PendingPeeks, Reply};
use crate::published::lookup_key;
use crate::render::arrange::key_hash;
use crate::worker::{ComputeWorker, WorkerShared};
use host::{Clock, Routine, Spawn, ThreadHandle};
use protocol::compute::{Command, Numbered, Peek, PeekId, PeekResponse, PeekRows, Response};
use repr::{GlobalId, Row, RowRef, ShardId, SqlError, SqlState};
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use timely::CommunicationConfig;
use timely::communication::{Allocator, AllocatorBuilder};

/// How a replica runs.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// Number of threads; at least one.
    pub workers: usize,
    /// When idle arrangements are merged.
    pub exertion: Exertion,
    /// Limit for the bytes of all arrangements. If it is exceeded, the youngest dataflow fails.
    pub memory_bytes_max: Option<u64>,
    /// Maximum number of waiting peeks per worker.
    pub peeks_max: usize,
}

impl Default for ReplicaConfig {
    fn default() -> Self {
        ReplicaConfig {
            workers: 1,
            exertion: Exertion::default(),
            memory_bytes_max: None,
            peeks_max: 100_000,
        }
    }
}

/// Whether and when a dataflow is built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BuildPolicy {
    /// Concurrently with all others.
    Free,
    /// When all others are complete, one at a time: it ran out of memory before, or was being built
    /// when the process ended.
    Last,
    /// Not at all.
    Refused(SqlError),
}

/// Receives responses on a worker's thread, so it must not block.
pub type ResponseSink = Arc<dyn Fn(Response) + Send + Sync>;

/// Number of commands given to all replicas of this process.
static COMMANDS: AtomicU64 = AtomicU64::new(0);

/// Starts the workers of a replica.
pub struct Replica;

impl Replica {
    /// Starts the worker threads.
    ///
    /// # Errors
    /// If the system cannot create another thread.
    pub fn spawn(
        config: ReplicaConfig,
        feed: Arc<dyn TableFeed>,
        responses: ResponseSink,
        clock: Arc<dyn Clock>,
        spawner: &dyn Spawn,
    ) -> io::Result<ReplicaHandle> {
        let workers = config.workers.max(1);
        let (builders, _no_network) = CommunicationConfig::Process(workers)
            .try_build()
            .map_err(io::Error::other)?;
        let mailboxes = Arc::new(Mailboxes::new(workers));
        let timely_config = worker_config(config.exertion);
        let bytes: Arc<[AtomicU64]> = (0..workers).map(|_| AtomicU64::new(0)).collect();
        let bytes_max = Arc::new(AtomicU64::new(as_limit(config.memory_bytes_max)));
        let uses: Arc<[Mutex<Vec<DataflowUse>>]> = (0..workers).map(|_| Mutex::default()).collect();
        let given_up = Arc::default();
        let mut threads = vec![];
        for (index, builder) in builders.into_iter().enumerate() {
            let shared = WorkerShared {
                config: config.clone(),
                mailboxes: Arc::clone(&mailboxes),
                responses: Arc::clone(&responses),
                clock: Arc::clone(&clock),
                bytes: Arc::clone(&bytes),
                bytes_max: Arc::clone(&bytes_max),
                uses: Arc::clone(&uses),
                given_up: Arc::clone(&given_up),
            };
            let timely_config = timely_config.clone();
            // Timely uses this timer to decide how long it may sleep; without it, it never sleeps.
            let timer = std::time::Instant::now();
            let begin = move |waker| -> Box<dyn Routine> {
                let worker = timely::worker::Worker::new(
                    timely_config,
                    allocator(builder, workers),
                    Some(timer),
                );
                Box::new(ComputeWorker::new(worker, index, shared, waker))
            };
            let name = format!("compute-{index}");
            threads.push(spawner.spawn_routine(&name, Box::new(begin))?);
        }
        let inner = Inner {
            mailboxes,
            bytes,
            bytes_max,
            uses,
            given_up,
            pending: PendingPeeks::default(),
            feed,
            threads: Mutex::new(threads),
            shards: Mutex::default(),
        };
        Ok(ReplicaHandle {
            inner: Arc::new(inner),
        })
    }
}

/// The limit in the form that workers use: none becomes the maximum.
fn as_limit(bytes_max: Option<u64>) -> u64 {
    bytes_max.unwrap_or(u64::MAX)
}

/// A single worker needs no channels between threads.
fn allocator(builder: AllocatorBuilder, workers: usize) -> Allocator {
    match builder {
        AllocatorBuilder::Process(builder) if workers > 1 => Allocator::Process(builder.build()),
        AllocatorBuilder::Process(_) | AllocatorBuilder::Thread(_) | AllocatorBuilder::Tcp(_) => {
            Allocator::Thread(Default::default())
        }
    }
}

/// A handle to a replica. Clones share it; the replica stops when the last one is dropped.
#[derive(Clone)]
pub struct ReplicaHandle {
    inner: Arc<Inner>,
}

struct Inner {
    mailboxes: Arc<Mailboxes>,
    /// Bytes of arrangements, per worker.
    bytes: Arc<[AtomicU64]>,
    /// Limit for the sum of `bytes`.
    bytes_max: Arc<AtomicU64>,
    /// Memory of each dataflow, per worker.
    uses: Arc<[Mutex<Vec<DataflowUse>>]>,
    /// See [`ReplicaHandle::take_given_up`].
    given_up: Arc<Mutex<Vec<(DataflowUse, String)>>>,
    pending: PendingPeeks,
    feed: Arc<dyn TableFeed>,
    threads: Mutex<Vec<ThreadHandle>>,
    /// Shards that any dataflow has read.
    shards: Mutex<BTreeSet<ShardId>>,
}

impl ReplicaHandle {
    /// Changes the memory limit of the arrangements. Dataflows that were given up because of the
    /// old limit are not restarted automatically.
    pub fn set_memory_bytes_max(&self, bytes_max: Option<u64>) {
        let limit = as_limit(bytes_max);
        self.inner.bytes_max.store(limit, Ordering::Relaxed);
    }

    /// Sends a command to all workers. Commands must be sent in the order of their numbers.
    pub fn send(&self, numbered: Numbered) {
        self.send_as(numbered, BuildPolicy::Free);
    }

    /// Like [`ReplicaHandle::send`]; `standing` says whether and when a dataflow is built.
    pub fn send_as(&self, numbered: Numbered, standing: BuildPolicy) {
        let turn = self.inner.mailboxes.turn();
        let is_last = standing == BuildPolicy::Last;
        let snapshots = match (&numbered.command, standing) {
            (Command::CreateDataflow { .. }, BuildPolicy::Refused(error)) => Err(error),
            (Command::CreateDataflow { dataflow, .. }, BuildPolicy::Free | BuildPolicy::Last) => {
                self.snapshots(dataflow)
            }
            (
                Command::Hello
                | Command::AllowCompaction { .. }
                | Command::CancelPeek { .. }
                | Command::InitializationComplete,
                _,
            ) => Ok(Snapshots::new()),
        };
        turn.order(&Order::Command(Arc::new(RoutedCommand {
            numbered,
            snapshots,
            number: COMMANDS.fetch_add(1, Ordering::Relaxed),
            is_last,
            wanted: DataflowLiveness::by(self.inner.mailboxes.len()),
            floor: Floor::new(self.inner.mailboxes.len()),
        })));
    }

    fn snapshots(&self, dataflow: &plan::Dataflow) -> Result<Snapshots, SqlError> {
        let Some(as_of) = dataflow.as_of else {
            return Err(SqlError::new(
                SqlState::INTERNAL_ERROR,
                format!("dataflow {} has no as_of", dataflow.name),
            ));
        };
        let mut snapshots = Snapshots::new();
        for source in dataflow.sources.values() {
            let snapshot = self
                .inner
                .feed
                .snapshot(source.shard, as_of)
                .map_err(|error| not_readable(&error))?;
            snapshots.insert(source.shard, snapshot);
            lock(&self.inner.shards).insert(source.shard);
        }
        Ok(snapshots)
    }

    pub(crate) fn shards_read(&self) -> BTreeSet<ShardId> {
        lock(&self.inner.shards).clone()
    }

    /// Passes a commit to the dataflows. Must be called in the order of commits, after the commit
    /// is visible in the feed's snapshots.
    ///
    /// A commit that writes to no table read by a dataflow only advances time. Workers may then
    /// stay asleep for a while, unless a read waits for that time.
    pub fn commit(&self, changes: TableChanges) {
        let turn = self.inner.mailboxes.turn();
        let TableChanges { upper, mut writes } = changes;
        let read = lock(&self.inner.shards);
        // A dataflow created later starts from a snapshot that contains the other writes.
        writes.retain(|write| read.contains(&write.shard));
        drop(read);
        let only_time = writes.is_empty();
        let order = Order::Tables(Arc::new(TableChanges { upper, writes }));
        if !only_time {
            return turn.order(&order);
        }
        turn.leave_time(&order);
        // This must come after the order has been queued. A later peek wakes the workers that it
        // asks, and their progress wakes the others. The counter needs no stronger memory ordering:
        // a worker that has taken a peek checks its orders once more before it sleeps. If it did
        // not see this order, we locked its mailbox after it did, and so we see the peek.
        if self.inner.pending.count() > 0 {
            for mailbox in self.inner.mailboxes.iter() {
                mailbox.wake();
            }
        }
    }

    /// Reads an arrangement. `reply` is called exactly once, on a worker's thread or this one, and
    /// must not block.
    pub fn peek(&self, peek: Peek, reply: Reply) {
        let mailboxes = &self.inner.mailboxes;
        if let Some(key) = lookup_key(&peek, peek.target.keys.as_deref())
            && let Some(rows) = mailboxes[owner_of(key, mailboxes.len())]
                .published
                .look_up(&peek, key)
        {
            return reply(PeekResponse::Rows(PeekRows { rows }));
        }
        if let [mailbox] = &**self.inner.mailboxes {
            // The only worker; the peek wakes it and so makes it process all orders.
            return mailbox.push_peek(PeekTask::whole(peek, reply, &self.inner.pending));
        }
        let shares = shares(&peek, self.inner.mailboxes.len());
        for (worker, task) in PeekTask::split(Arc::new(peek), shares, reply, &self.inner.pending) {
            self.inner.mailboxes[worker].push_peek(task);
        }
    }

    /// Cancels a peek that was passed to [`ReplicaHandle::peek`]; it may be answered all the same.
    pub fn forget_peek(&self, id: PeekId) {
        self.inner.mailboxes.turn().order(&Order::Forget(id));
    }

    /// Number of peeks that have not been answered, whether waiting or in progress.
    pub fn pending_peeks(&self) -> usize {
        self.inner.pending.count()
    }

    /// Commands and commits that the slowest worker has not processed.
    pub fn worker_queue_length(&self) -> usize {
        let mailboxes = self.inner.mailboxes.iter();
        mailboxes.map(|mailbox| mailbox.orders()).max().unwrap_or(0)
    }

    /// Bytes of all arrangements, as last measured.
    pub fn arrangement_bytes(&self) -> u64 {
        let bytes = self.inner.bytes.iter();
        bytes.map(|bytes| bytes.load(Ordering::Relaxed)).sum()
    }

    /// The running dataflows, as last measured. One that was built just now may be missing.
    pub fn dataflows(&self) -> Vec<DataflowUse> {
        let mut all = lock(&self.inner.uses[0]).clone();
        for others in &self.inner.uses[1..] {
            for other in &*lock(others) {
                if let Some(of) = all.iter_mut().find(|of| of.number == other.number) {
                    of.bytes += other.bytes;
                }
            }
        }
        all
    }

    /// Asks the workers what the operators of these dataflows have done. Those that do not run here
    /// are left out. Each dataflow is an order of its own, so that other work goes on in between.
    pub fn measure(&self, dataflows: &[GlobalId], reply: measure::Reply) {
        let mailboxes = &self.inner.mailboxes;
        let measurement = Arc::new(Measurement::new(mailboxes.len(), reply));
        for id in dataflows {
            let order = Order::Measure(*id, Arc::clone(&measurement));
            mailboxes.turn().order(&order);
        }
    }

    /// Ends a dataflow for lack of memory; the CLUSTER's leader is told why.
    pub fn give_up(&self, id: GlobalId, detail: String, hint: &'static str) {
        let why = Shortage {
            detail,
            hint,
            is_urgent: true,
        };
        self.inner.mailboxes.give_up(id, why);
    }

    /// The dataflows given up for lack of memory since the last call, each with the reason.
    pub fn take_given_up(&self) -> Vec<(DataflowUse, String)> {
        std::mem::take(&mut *lock(&self.inner.given_up))
    }

    /// Stops the workers and waits for them. Waiting peeks are refused.
    pub fn shutdown(&self) {
        self.inner.stop();
        for thread in std::mem::take(&mut *lock(&self.inner.threads)) {
            thread.join();
        }
    }
}

impl Inner {
    fn stop(&self) {
        self.mailboxes.turn().order(&Order::Shutdown);
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop();
    }
}

/// 72000 means that history is gone: a statement that did not choose that time may retry at a later
/// one.
fn not_readable(error: &FeedError) -> SqlError {
    let message = format!("an input of the dataflow cannot be read: {error}");
    match error {
        FeedError::Forgotten { .. } => SqlError::compacted(message),
        FeedError::UnknownShard(_) | FeedError::NotReadable { .. } => {
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        }
    }
}

fn owner_of(key: RowRef<'_>, workers: usize) -> usize {
    (key_hash(key) % workers as u64) as usize
}

/// The workers that answer a peek: all, or the owners of its keys.
fn shares(peek: &Peek, workers: usize) -> Vec<(usize, Option<Vec<Row>>)> {
    match &peek.target.keys {
        None => (0..workers).map(|worker| (worker, None)).collect(),
        Some(keys) => {
            let mut by_worker: Vec<Vec<Row>> = vec![vec![]; workers];
            for key in keys {
                by_worker[owner_of(key.as_ref(), workers)].push(key.clone());
            }
            let mut shares: Vec<_> = by_worker
                .into_iter()
                .enumerate()
                .filter(|(_, keys)| !keys.is_empty())
                .map(|(w, keys)| (w, Some(keys)))
                .collect();
            if shares.is_empty() {
                shares.push((0, Some(vec![])));
            }
            shares
        }
    }
}
