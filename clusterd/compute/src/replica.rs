//! A replica's worker threads, and the handle that other parts of the process use.

use crate::account::{DataflowUse, DataflowUses};
use crate::checkpoint::{
    Capture, CaptureSink, Checkpoint, CheckpointMember, RebuildReason, Resume, Resumption,
};
use crate::config::{MEMORY_BYTES, ProcessConfig, ReplicaConfig, ResponseSink};
use crate::data::shape::{SHAPE, Shape};
use crate::data::types::T;
use crate::feed::{FeedError, TableChanges, TableFeed, TableSnapshot};
use crate::mailbox::{DataflowLiveness, Mailboxes, Order, RoutedCommand, Shortage, Snapshots};
use crate::measure::{self, Measurement};
use crate::network::{Halt, Link, Network};
use crate::peek::{GatheredBatches, PeekTask, PendingPeek, PendingPeeks, Reply, SnapshotError};
use crate::snapshot::Snapshot;
use crate::sync::lock;
use crate::trace::budget::Backpressure;
use crate::trace::exert::worker_config;
use crate::worker::{WorkerShared, spawn_workers};
use fault_injection::Bug;
use host::{Clock, Spawn, ThreadHandle};
use protocol::checkpoints::CheckpointId;
use protocol::compute::{Command, Numbered, Peek, PeekId, Refusal};
use protocol::instance::{BuildPolicy, ProcessOrder, Splits};
use repr::{GlobalId, ShardId, SqlError, SqlState};
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

/// Number of commands given to all replicas of this process.
static COMMANDS: AtomicU64 = AtomicU64::new(0);

/// Starts the workers of a replica.
pub struct Replica;

impl Replica {
    /// Starts the worker threads of one process. The caller carries the links to the others.
    ///
    /// # Errors
    /// If the system cannot create another thread.
    pub fn spawn(
        config: ReplicaConfig,
        process: ProcessConfig,
        feed: Arc<dyn TableFeed>,
        responses: ResponseSink,
        clock: Arc<dyn Clock>,
        spawner: &dyn Spawn,
    ) -> io::Result<(ReplicaHandle, Vec<Link>)> {
        let workers = config.workers.max(1);
        let shape = Shape {
            processes: process.processes,
            workers,
        };
        let mailboxes = Arc::new(Mailboxes::new(workers));
        let (network, links) = Network::new(shape, process.index, Arc::clone(&mailboxes));
        let mut timely_config = worker_config(config.exertion);
        timely_config.set(SHAPE.to_owned(), shape);
        let memory = config
            .node_memory_bytes
            .min(as_limit(config.memory_bytes_max));
        timely_config.set(
            MEMORY_BYTES.to_owned(),
            memory.saturating_mul(process.processes as u64),
        );
        let woken = Arc::clone(&mailboxes);
        let shared = Arc::new(WorkerShared {
            backpressure: Backpressure::new(move || {
                woken.iter().for_each(|mailbox| mailbox.unpark())
            }),
            bytes: (0..workers).map(|_| AtomicU64::new(0)).collect(),
            bytes_max: AtomicU64::new(as_limit(config.memory_bytes_max)),
            uses: Mutex::default(),
            given_up: Mutex::default(),
            checkpoint_members: Mutex::default(),
            wants_members: true.into(),
            busy_ns: AtomicU64::new(0),
            config,
            process,
            network,
            mailboxes,
            responses,
            clock,
        });
        let threads = spawn_workers(&shared, &timely_config, spawner)?;
        let inner = Arc::new(Inner {
            shared,
            shape,
            pending: PendingPeeks::default(),
            feed,
            threads: Mutex::new(threads),
            shards: Mutex::default(),
            capture_sink: OnceLock::new(),
            resumption: Mutex::default(),
            resumes: Mutex::default(),
        });
        Ok((ReplicaHandle { inner }, links))
    }
}

/// Whether the order makes dataflows active.
fn starts_work(order: &ProcessOrder) -> bool {
    match order {
        ProcessOrder::Command { numbered, .. } => {
            matches!(numbered.command, Command::CreateDataflow { .. })
        }
        ProcessOrder::Capture(..) => true,
        ProcessOrder::Fail(_) => false,
    }
}

/// The limit in the form that workers use: none becomes the maximum.
fn as_limit(bytes_max: Option<u64>) -> u64 {
    bytes_max.unwrap_or(u64::MAX)
}

/// A handle to a process of a replica. Clones share it; it stops when the last one is dropped.
#[derive(Clone)]
pub struct ReplicaHandle {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<WorkerShared>,
    shape: Shape,
    pending: PendingPeeks,
    feed: Arc<dyn TableFeed>,
    threads: Mutex<Vec<ThreadHandle>>,
    /// Shards that any dataflow has read.
    shards: Mutex<BTreeSet<ShardId>>,
    capture_sink: OnceLock<CaptureSink>,
    resumption: Mutex<Resumption>,
    /// See [`ReplicaHandle::take_resumes`].
    resumes: Mutex<Vec<(GlobalId, Result<(), String>)>>,
}

impl ReplicaHandle {
    /// Changes the memory limit of the arrangements. Dataflows that were given up because of the
    /// old limit are not restarted automatically.
    pub fn set_memory_bytes_max(&self, bytes_max: Option<u64>) {
        let limit = as_limit(bytes_max);
        self.inner.shared.bytes_max.store(limit, Ordering::Relaxed);
    }

    /// Sends a command to all workers. Commands must be sent in the order of their numbers.
    pub fn send(&self, numbered: Numbered) {
        self.send_as(numbered, BuildPolicy::Free);
    }

    /// Like [`ReplicaHandle::send`]; `policy` says whether and when a dataflow is built.
    pub fn send_as(&self, numbered: Numbered, policy: BuildPolicy) {
        self.obey(
            ProcessOrder::Command {
                numbered,
                policy,
                splits: Splits::new(),
                resume: None,
            },
            None,
        );
    }

    /// Carries out an order of process 0. `veto`: why this process must not compute the dataflow
    /// that the order creates.
    pub fn obey(&self, mut order: ProcessOrder, veto: Option<SqlError>) {
        let shared = &self.inner.shared;

        let turn = shared.mailboxes.turn();
        if starts_work(&order) {
            self.inner.feed.demand_time();
        }
        let (resume, snapshots) = self.open_inputs(&mut order, veto);
        (shared.process.forward)(&order);
        let workers = self.inner.shape.workers;
        turn.order(&match order {
            ProcessOrder::Command {
                numbered,
                policy,
                splits,
                resume: _,
            } => Order::Command(Arc::new(RoutedCommand {
                numbered,
                snapshots,
                number: COMMANDS.fetch_add(1, Ordering::Relaxed),
                policy,
                splits,
                resume,
                wanted: DataflowLiveness::by(workers),
            })),
            ProcessOrder::Fail(failure) => Order::Fail(Arc::new(failure)),
            ProcessOrder::Capture(id, members) => Order::Capture(Arc::new(Capture::new(
                id,
                members,
                workers,
                self.inner.capture_sink.get().cloned(),
            ))),
        });
    }

    /// The traces and the tables of the dataflow that the order creates. Process 0 adds its decisions to
    /// the order.
    fn open_inputs(
        &self,
        order: &mut ProcessOrder,
        veto: Option<SqlError>,
    ) -> (Option<Resume>, Result<Snapshots, SqlError>) {
        let ProcessOrder::Command {
            numbered,
            policy,
            splits,
            resume: outcome,
        } = order
        else {
            return (None, Ok(Snapshots::new()));
        };
        let mut resumption = lock(&self.inner.resumption);
        if numbered.command == Command::InitializationComplete {
            *resumption = Resumption::default();
        }
        let Command::CreateDataflow { id, hash, dataflow } = &numbered.command else {
            return (None, Ok(Snapshots::new()));
        };
        let is_first = self.inner.shared.process.index == 0;
        if is_first && let Some(fits) = resumption.check(*id, *hash, dataflow) {
            let may_resume =
                fits.and_then(|()| self.may_resume(dataflow, resumption.time(), policy));
            *outcome = Some(may_resume.map_err(|reason| reason.to_string()));
        }
        let resume = resumption.take(*id, *outcome == Some(Ok(())));
        let snapshots = match (veto, &resume) {
            _ if matches!(policy, BuildPolicy::Refused(_)) => Ok(Snapshots::new()),
            (Some(veto), _) => Err(veto),
            (None, Some(resume)) => self
                .changes(dataflow, resume.time)
                .map_err(|error| not_readable(&error)),
            (None, None) => self.snapshots(dataflow),
        };
        let has_inputs = |()| {
            snapshots
                .as_ref()
                .map(drop)
                .map_err(|error| error.message.clone())
        };
        lock(&self.inner.resumes).extend(
            outcome
                .clone()
                .map(|outcome| (*id, outcome.and_then(has_inputs))),
        );
        if is_first {
            let Shape { processes, workers } = self.inner.shape;
            for (shard, snapshot) in snapshots.iter().flatten() {
                splits.insert(*shard, snapshot.splits(processes * workers));
            }
        }
        (resume, snapshots)
    }

    fn may_resume(
        &self,
        dataflow: &plan::Dataflow,
        time: T,
        policy: &BuildPolicy,
    ) -> Result<(), RebuildReason> {
        if *policy != BuildPolicy::Free {
            return Err(RebuildReason::NotAdmitted);
        }
        self.changes(dataflow, time)
            .map(drop)
            .map_err(|error| RebuildReason::NoHistory(error.to_string()))
    }

    fn changes(&self, dataflow: &plan::Dataflow, after: T) -> Result<Snapshots, FeedError> {
        let after = after - u64::from(Bug::ResumeRepeatsChanges.is_active());
        self.open_tables(dataflow, |shard| {
            match self.inner.feed.changes(shard, after) {
                Err(FeedError::Forgotten { since, .. }) if Bug::ResumesAcrossGap.is_active() => {
                    self.inner.feed.changes(shard, since)
                }
                changes => changes,
            }
        })
    }

    fn snapshots(&self, dataflow: &plan::Dataflow) -> Result<Snapshots, SqlError> {
        let Some(as_of) = dataflow.as_of else {
            return Err(SqlError::new(
                SqlState::INTERNAL_ERROR,
                format!("dataflow {} has no as_of", dataflow.name),
            ));
        };
        self.open_tables(dataflow, |shard| self.inner.feed.snapshot(shard, as_of))
            .map_err(|error| not_readable(&error))
    }

    fn open_tables(
        &self,
        dataflow: &plan::Dataflow,
        open: impl Fn(ShardId) -> Result<Arc<dyn TableSnapshot>, FeedError>,
    ) -> Result<Snapshots, FeedError> {
        let mut snapshots = Snapshots::new();
        for source in dataflow.sources.values() {
            snapshots.insert(source.shard, open(source.shard)?);
            lock(&self.inner.shards).insert(source.shard);
        }
        Ok(snapshots)
    }

    /// Has the dataflows that the first leader creates resume from this checkpoint, where they can. It must
    /// be called before any is created, on all processes with their shares of the same one.
    pub fn resume_from(&self, checkpoint: Checkpoint) {
        *lock(&self.inner.resumption) = Resumption::new(checkpoint);
    }

    /// The checkpoint's dataflows that were created since the last call, and whether each has
    /// resumed.
    pub fn take_resumes(&self) -> Vec<(GlobalId, Result<(), String>)> {
        std::mem::take(&mut *lock(&self.inner.resumes))
    }

    /// The dataflows that a checkpoint should have; `None` if that is not known yet. An equal result means
    /// that none of them has changed. It is from shortly after the previous call.
    pub fn checkpoint_members(&self) -> Option<Vec<CheckpointMember>> {
        self.inner
            .shared
            .wants_members
            .store(true, Ordering::Relaxed);
        lock(&self.inner.shared.checkpoint_members).clone()
    }

    /// Sets the receiver of this process's shares of checkpoints. The first one stays.
    pub fn set_capture_sink(&self, sink: CaptureSink) {
        self.inner.capture_sink.get_or_init(|| sink);
    }

    /// On process 0: has all capture the traces of these dataflows, as of the last commit or later. A
    /// capture in progress is given up.
    pub fn capture(&self, id: CheckpointId, members: &[CheckpointMember]) {
        let members = members.iter().map(|member| (member.id, member.dataflow));
        self.obey(ProcessOrder::Capture(id, members.collect()), None);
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
        let turn = self.inner.shared.mailboxes.turn();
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
        // A peek may also wait in another process.
        if self.inner.pending.count() > 0 || self.inner.shape.processes > 1 {
            for mailbox in self.inner.shared.mailboxes.iter() {
                mailbox.wake();
            }
        }
    }

    /// Whether a peek, a dataflow or another process may be waiting for the time to advance. If not,
    /// commits that only advance it can be combined, until [`TableFeed::demand_time`] is called.
    pub fn needs_time(&self) -> bool {
        let mut mailboxes = self.inner.shared.mailboxes.iter();
        self.inner.pending.count() > 0
            || self.inner.shape.processes > 1
            || mailboxes.any(|mailbox| mailbox.has_active())
    }

    /// Must follow a [`ReplicaHandle::commit`] that combines several commits.
    pub fn jumped(&self) {
        self.inner.shared.mailboxes.turn().order(&Order::Jumped);
    }

    /// Takes the snapshot from which [`Snapshot::answer`] answers a peek. If the peek has keys, the
    /// snapshot may lack the rows of all other keys.
    ///
    /// `reply` is called exactly once, on a worker's thread or this one, and must not block.
    pub fn snapshot(&self, peek: &Peek, reply: Reply) {
        let mailboxes = &self.inner.shared.mailboxes;
        let (shape, keys) = (self.inner.shape, peek.target.keys.as_deref());
        let mut owners = keys
            .into_iter()
            .flatten()
            .map(|key| shape.process_of(key.as_ref()));
        if shape.processes > 1 && owners.any(|owner| owner != self.inner.shared.process.index) {
            return reply(Err(SnapshotError::Refused(Refusal::UnknownId)));
        }
        let mut published = GatheredBatches::new();
        let mut asked = shape.local_workers_of(keys);
        asked.retain(|worker| {
            let batches = mailboxes[*worker].published.batches_for(peek);
            batches.map(|batches| published.push(batches)).is_none()
        });
        if asked.is_empty() {
            return reply(Ok(Snapshot::new(peek.ts, shape, &mut published)));
        }
        let reply = (reply, self.count_peek());
        self.inner.feed.demand_time();
        let tasks = PeekTask::split(peek, shape, asked.len(), published, reply);
        for (worker, task) in asked.into_iter().zip(tasks) {
            mailboxes[worker].push_peek(task);
        }
    }

    /// Counts a peek in [`ReplicaHandle::pending_peeks`] while its snapshot is being read.
    pub fn count_peek(&self) -> PendingPeek {
        self.inner.pending.add()
    }

    /// Cancels a peek that was passed to [`ReplicaHandle::snapshot`]; it may be answered all the same.
    pub fn forget_peek(&self, id: PeekId) {
        self.inner.shared.mailboxes.turn().order(&Order::Forget(id));
    }

    /// Number of peeks that have not been answered, whether waiting or in progress.
    pub fn pending_peeks(&self) -> usize {
        self.inner.pending.count()
    }

    /// Commands and commits that the slowest worker has not processed.
    pub fn worker_queue_length(&self) -> usize {
        let mailboxes = self.inner.shared.mailboxes.iter();
        mailboxes.map(|mailbox| mailbox.orders()).max().unwrap_or(0)
    }

    /// Bytes of all arrangements, as last measured.
    pub fn arrangement_bytes(&self) -> u64 {
        let bytes = self.inner.shared.bytes.iter();
        bytes.map(|bytes| bytes.load(Ordering::Relaxed)).sum()
    }

    /// How long the workers have worked, together.
    pub fn busy_ns(&self) -> u64 {
        self.inner.shared.busy_ns.load(Ordering::Relaxed)
    }

    /// The running dataflows, as last measured. One that was built just now may be missing.
    pub fn dataflows(&self) -> DataflowUses {
        self.inner.shared.dataflows()
    }

    /// Asks the workers what the operators of these dataflows have done. Those that do not run here
    /// are left out. Each dataflow is an order of its own, so that other work goes on in between.
    pub fn measure(&self, dataflows: &[GlobalId], reply: measure::Reply) {
        let mailboxes = &self.inner.shared.mailboxes;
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
        self.inner.shared.mailboxes.give_up(id, why);
    }

    /// The dataflows given up for lack of memory since the last call, each with the reason.
    pub fn take_given_up(&self) -> Vec<(DataflowUse, String)> {
        std::mem::take(&mut *lock(&self.inner.shared.given_up))
    }

    /// Has the workers stop, and cuts the links.
    pub fn halt(&self) {
        self.inner.stop();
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
        self.shared.network.halt(Halt::Stopped);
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
