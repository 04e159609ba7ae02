//! The state machine of a group: the trait to implement, and how openraft drives it.

mod snapshots;

use std::any::Any;
use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use host::metrics::{self, Histogram, IntCounter};
use host::{Host, Instant};
use openraft::Snapshot;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::type_config::alias::SnapshotOf;
use tokio::sync::{Notify, watch};

use crate::check_quorum::CheckQuorum;
use crate::commit_delay::CommitDelay;
use crate::config::replay_cost;
use crate::disk_check::DiskCheck;
use crate::disks::Disks;
use crate::error::{GroupError, SnapshotError};
use crate::group::GroupStatus;
use crate::learners::parents::Parents;
use crate::learners::usage::{LearnerUse, OwnUse};
use crate::log_syncs::LogSyncs;
use crate::read_index::ReadIndex;
use crate::snapshot::{SnapshotDir, SnapshotFile};
use crate::terms;
use crate::timeouts::Timeouts;
use crate::types::{EntryPayload, LogId, Response, SnapshotMeta, StoredMembership, Types, log_pos};
use crate::vote_wait::VoteWait;
use crate::wal::{LogPos, SnapshotSpace};
use crate::{FatalHook, GroupClass, GroupConfig};

use snapshots::Due;
pub(crate) use snapshots::{Builder, LOW_DISK_SHARE};

/// Limits on the commands applied in one call: they bound the time of one step of the apply task.
const RUN_ENTRIES_MAX: usize = 256;
const RUN_BYTES_MAX: usize = 256 << 10;
/// A leader expects no more readers if no read position was asked for in this time.
const READERS_GONE: Duration = Duration::from_millis(50);

/// A committed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The entry's position in the log. Indexes increase, but not always by one: some entries are
    /// not commands.
    pub pos: LogPos,
    /// The bytes that were proposed.
    pub payload: Bytes,
}

/// A replicated state machine. All members apply the same commands in the same order, so every
/// method must be deterministic. None may block.
pub trait StateMachine: Send + 'static {
    /// The response to a command. It reaches the proposer without being encoded; other nodes drop
    /// it.
    type Response: Send + 'static;

    /// Applies consecutive committed commands and returns a response to each. Several come in one
    /// call, so that the new state has to be published only once. The responses are sent after this
    /// returns. A panic ends the process.
    fn apply(&mut self, run: &[Committed]) -> Vec<Self::Response>;

    /// The current state, by cloning pointers: no command is applied during this call.
    fn snapshot(&self) -> Box<dyn SnapshotWriter>;

    /// Estimated size of a snapshot in bytes, rather too high than too low; 0 if disk space does
    /// not matter. Called about once a second; no command is applied meanwhile.
    fn snapshot_bytes(&self) -> u64;

    /// Replaces the state by that of a snapshot. `snapshot` returns the bytes as they were written;
    /// each block has been checked. After an error the state is undefined, and the node stops.
    fn restore(&mut self, snapshot: &mut dyn Read) -> io::Result<()>;
}

/// A state that can be written while the state machine goes on.
pub trait SnapshotWriter: Send + Sync + 'static {
    /// Writes the state. May be called again if writing failed.
    fn write(&self, out: &mut dyn Write) -> io::Result<()>;
}

/// A type-erased [`StateMachine`].
pub(crate) trait ErasedStateMachine: Send {
    fn apply(&mut self, run: &[Committed]) -> Vec<Response>;
    fn snapshot(&self) -> Box<dyn SnapshotWriter>;
    fn snapshot_bytes(&self) -> u64;
    fn restore(&mut self, snapshot: &mut dyn Read) -> io::Result<()>;
}

impl<SM: StateMachine> ErasedStateMachine for SM {
    fn apply(&mut self, run: &[Committed]) -> Vec<Response> {
        let responses = StateMachine::apply(self, run);
        assert_eq!(responses.len(), run.len(), "one response per command");
        responses
            .into_iter()
            .map(|response| Response::new(Box::new(response)))
            .collect()
    }

    fn snapshot(&self) -> Box<dyn SnapshotWriter> {
        StateMachine::snapshot(self)
    }

    fn snapshot_bytes(&self) -> u64 {
        StateMachine::snapshot_bytes(self)
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> io::Result<()> {
        StateMachine::restore(self, snapshot)
    }
}

/// Whether the thread that appends an entry also writes it to disk, see [`Shared::may_write`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Inline {
    Now,
    /// Yes, once the entry is on its way to the other members.
    AfterSending,
    Never,
}

/// State shared by a group's handle and its state machine.
pub(crate) struct Shared {
    pub config: GroupConfig,
    pub host: Host,
    pub snapshots: SnapshotDir,
    /// The last entry applied.
    pub applied: watch::Sender<Option<LogPos>>,
    /// The terms of the applied entries.
    pub terms: terms::Shared,
    /// Last entry in the newest durable snapshot.
    pub snapshot: watch::Sender<Option<LogPos>>,
    /// How long writing the last snapshot took, in nanoseconds.
    pub snapshot_nanos: AtomicU64,
    /// Disk space that the next snapshot needs.
    pub snapshot_space: Arc<SnapshotSpace>,
    /// About how much disk space the next snapshot would free.
    pub relief_bytes: AtomicU64,
    /// Signalled when a snapshot is due.
    pub snapshot_due: Notify,
    /// This node is the group's only member.
    pub alone: AtomicBool,
    /// Another node leads the group.
    pub follows: AtomicBool,
    /// When this node was last asked for a read position, in nanoseconds of the host's clock.
    pub read_nanos: AtomicU64,
    /// When peers last answered this node as a leader, and when it last heard from its own leader.
    pub check_quorum: CheckQuorum,
    pub read_index: ReadIndex,
    pub timeouts: Timeouts,
    /// Signalled when entries were added to the log.
    pub appended: Notify,
    pub log_syncs: LogSyncs,
    /// The index up to which the log is to be purged, once no follower is being sent those entries.
    pub purge_to: AtomicU64,
    /// How long elections take on slow disks.
    pub vote_wait: VoteWait,
    /// The known states of the other members' disks.
    pub disks: Disks,
    /// Whether this node's own disk was set back.
    pub disk_check: DiskCheck,
    /// The committed position that followers need at once.
    pub commit_delay: Arc<CommitDelay>,
    pub own_use: OwnUse,
    pub learner_use: LearnerUse,
    pub parents: Parents,
    /// Bytes of the appends that this node has delivered as a parent.
    pub delivered_bytes: IntCounter,
    /// A leader has different entries where this node has committed ones, see [`crate::committed`].
    /// It is refused.
    pub replaced: watch::Sender<bool>,
    /// The group has been shut down.
    pub stopped: AtomicBool,
    pub fatal: FatalHook,
}

impl Shared {
    /// Errors: the snapshot directory cannot be opened.
    pub fn new(
        config: GroupConfig,
        host: Host,
        snapshot_space: Arc<SnapshotSpace>,
        fatal: FatalHook,
    ) -> Result<Shared, SnapshotError> {
        let (_, shortest, _) = config.millis();
        Ok(Shared {
            vote_wait: VoteWait::new(Duration::from_millis(shortest)),
            timeouts: Timeouts::new(&config),
            appended: Notify::new(),
            log_syncs: LogSyncs::default(),
            purge_to: AtomicU64::new(0),
            snapshots: SnapshotDir::open(host.disk.clone(), &config.snapshot_dir)?,
            config,
            host,
            applied: watch::Sender::new(None),
            terms: terms::Shared::default(),
            snapshot: watch::Sender::new(None),
            snapshot_nanos: AtomicU64::new(0),
            snapshot_space,
            relief_bytes: AtomicU64::new(0),
            snapshot_due: Notify::new(),
            alone: AtomicBool::new(false),
            follows: AtomicBool::new(false),
            read_nanos: AtomicU64::new(0),
            check_quorum: CheckQuorum::default(),
            read_index: ReadIndex::default(),
            disks: Disks::default(),
            disk_check: DiskCheck::default(),
            commit_delay: Arc::default(),
            own_use: OwnUse::default(),
            learner_use: LearnerUse::default(),
            parents: Parents::default(),
            delivered_bytes: metrics::counter(
                "clusterd_raft_delivered_bytes_total",
                "Bytes of log entries that this node has passed on to learners for ENV's leader.",
            ),
            replaced: watch::Sender::new(false),
            stopped: AtomicBool::new(false),
            fatal,
        })
    }

    /// The state was replaced by that of a snapshot.
    fn installed(&self, snapshot: &SnapshotFile) {
        let mut terms = snapshot.terms.clone();
        if let Some(last) = snapshot.meta.last_log_id.as_ref()
            && terms.is_empty()
        {
            terms.applied(log_pos(last));
        }
        *self.terms.lock() = terms;
    }

    /// Whether the thread that appends a lone entry also writes and syncs it, which saves waking
    /// the log's thread. On a follower it does: its leader waits for the entry, and there is
    /// nothing else to do. On a leader it does unless there are readers, who might have to wait for
    /// a slow sync.
    pub fn may_write(&self) -> Inline {
        if self.follows.load(Ordering::Relaxed) {
            return Inline::Now;
        }
        let read = Instant::from_nanos(self.read_nanos.load(Ordering::Relaxed));
        if self.host.clock.now().since(read) <= READERS_GONE {
            return Inline::Never;
        }
        if self.alone.load(Ordering::Relaxed) {
            Inline::Now
        } else {
            Inline::AfterSending
        }
    }

    /// Refuses a leader that would replace a committed entry. ENV has the only durable state, so
    /// its process ends; a CLUSTER gets a new group.
    pub fn keep_committed(&self, leader: u64, index: u64) -> GroupError {
        let group = self.config.group.0;
        let error = GroupError::CommittedReplaced {
            group,
            index,
            leader,
        };
        let is_new = !self.replaced.send_replace(true);
        match self.config.class {
            GroupClass::Env if is_new => (self.fatal)(&error),
            GroupClass::Cluster if is_new => {
                tracing::warn!(%error, "the group of a cluster has lost committed entries")
            }
            GroupClass::Env | GroupClass::Cluster => {}
        }
        error
    }

    /// Counts applied log, and returns whether a snapshot is due.
    fn is_snapshot_due(&self, inner: &mut Inner, cost: u64) -> bool {
        let Inner {
            due,
            state,
            current,
            ..
        } = inner;
        due.applied(cost, self.host.clock.now(), || state.snapshot_bytes());
        self.snapshot_space.set(due.bytes());
        self.relief_bytes.store(due.relief(), Ordering::Relaxed);
        let file_bytes = current.as_ref().map_or(0, |file| file.file_bytes);
        due.is_due(&self.config, file_bytes)
    }

    /// Whether a quorum has answered this node as a leader within this time.
    pub fn has_heard_quorum(&self, within: Duration) -> bool {
        if self.alone.load(Ordering::Relaxed) {
            return true;
        }
        let now = self.host.clock.now();
        let answered = self.check_quorum.quorum_answered(self.config.node, now);
        answered.is_some_and(|at| now.since(at) <= within)
    }

    /// Notes this node's role in the group.
    pub fn set_role(&self, status: &GroupStatus) {
        let own = self.config.node;
        let alone = !status.members.is_empty() && status.members.keys().all(|node| *node == own);
        self.alone.store(alone, Ordering::Relaxed);
        let follows = status.leader.is_some_and(|leader| leader != own);
        self.follows.store(follows, Ordering::Relaxed);
        self.check_quorum.set_voters(&status.voters);
        let is_learner = follows && !status.voters.contains(&own);
        self.own_use
            .set_leader(status.leader.filter(|_| is_learner));
        self.parents.set_members(status);
    }
}

/// See the module.
pub(crate) struct Machine {
    shared: Arc<Shared>,
    inner: Arc<Mutex<Inner>>,
    pause_seconds: Histogram,
    run_entries: Histogram,
    /// Refuse gaps between entries. Off only for openraft's storage suite, which makes gaps.
    strict: bool,
}

struct Inner {
    state: Box<dyn ErasedStateMachine>,
    last: Option<LogId>,
    membership: StoredMembership,
    current: Option<SnapshotFile>,
    due: Due,
}

impl Machine {
    /// Opens the state machine with its newest snapshot. Errors: the snapshot is damaged or cannot
    /// be restored.
    pub fn open(
        shared: Arc<Shared>,
        state: Box<dyn ErasedStateMachine>,
    ) -> Result<Machine, SnapshotError> {
        let mut inner = Inner {
            state,
            last: None,
            membership: StoredMembership::default(),
            current: None,
            due: Due::default(),
        };
        if let Some(snapshot) = shared.snapshots.newest()? {
            inner.install(&snapshot)?;
            shared.installed(&snapshot);
            shared.snapshots.remove_older()?;
        }
        shared.snapshot_space.set(inner.due.bytes());
        shared
            .applied
            .send_replace(inner.last.as_ref().map(log_pos));
        shared.snapshot.send_replace(inner.snapshot_last());
        let pause_seconds = metrics::histogram(
            "clusterd_raft_snapshot_pause_seconds",
            "Time that cutting a snapshot keeps a group from applying",
            metrics::SECONDS_BUCKETS,
        );
        let run_entries = metrics::histogram(
            "clusterd_raft_apply_run_entries",
            "Commands applied in one step",
            metrics::COUNT_BUCKETS,
        );
        Ok(Machine {
            shared,
            inner: Arc::new(Mutex::new(inner)),
            pause_seconds,
            run_entries,
            strict: true,
        })
    }

    #[cfg(test)]
    pub fn lenient(self) -> Machine {
        Machine {
            strict: false,
            ..self
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn apply_run(&self, run: &mut Run) -> io::Result<()> {
        let Run {
            commands,
            responders,
            bytes: _,
            cost,
            consecutive,
            first,
            last,
            terms,
            membership,
        } = std::mem::take(run);
        let (Some(first), Some(last)) = (first, last) else {
            return Ok(());
        };
        let mut inner = self.lock();
        let follows = inner
            .last
            .is_none_or(|last| last.index() + 1 == first.index);
        if self.strict && !(follows && consecutive) {
            // If a committed entry were skipped, this node's state would differ from the others'
            // for ever.
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "committed entries are missing",
            ));
        }
        // Readers may see the new state before this function returns.
        self.shared.read_index.note_committed(log_pos(&last));
        let responses = if commands.is_empty() {
            Vec::new()
        } else {
            self.run_entries.observe(commands.len() as f64);
            let state = &mut inner.state;
            match catch_unwind(AssertUnwindSafe(|| state.apply(&commands))) {
                Ok(responses) => responses,
                Err(panic) => return Err(self.apply_failed(commands[0].pos.index, &*panic)),
            }
        };
        let before = inner.last.replace(last);
        if before.is_none_or(|before| log_pos(&before).term != log_pos(&last).term) {
            let mut known = self.shared.terms.lock();
            known.applied(first);
            terms.into_iter().for_each(|begin| known.applied(begin));
        }
        if let Some(membership) = membership {
            inner.membership = membership;
        }
        let due = self.shared.is_snapshot_due(&mut inner, cost);
        drop(inner);
        self.shared.applied.send_replace(Some(log_pos(&last)));
        for (responder, response) in responders.into_iter().zip(responses) {
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        if due {
            self.shared.snapshot_due.notify_one();
        }
        Ok(())
    }

    fn apply_failed(&self, index: u64, panic: &(dyn Any + Send)) -> io::Error {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let message = text
            .or(panic.downcast_ref::<&str>().copied())
            .unwrap_or("panic")
            .to_owned();
        let error = GroupError::ApplyFailed {
            group: self.shared.config.group.0,
            index,
            message,
        };
        (self.shared.fatal)(&error);
        io::Error::other(error)
    }
}

impl Inner {
    fn snapshot_last(&self) -> Option<LogPos> {
        self.current
            .as_ref()
            .and_then(|s| s.meta.last_log_id.as_ref().map(log_pos))
    }

    fn install(&mut self, snapshot: &SnapshotFile) -> Result<(), SnapshotError> {
        snapshot.restore(|reader| self.state.restore(reader))?;
        let SnapshotMeta {
            last_log_id,
            last_membership,
        } = &snapshot.meta;
        self.last = *last_log_id;
        self.membership = last_membership.clone();
        self.current = Some(snapshot.clone());
        self.due.cut(self.state.snapshot_bytes());
        Ok(())
    }
}

/// Committed entries gathered for one call of the state machine.
struct Run {
    commands: Vec<Committed>,
    responders: Vec<Option<ApplyResponder<Types>>>,
    bytes: usize,
    /// The cost of replaying them.
    cost: u64,
    /// No index was skipped.
    consecutive: bool,
    first: Option<LogPos>,
    last: Option<LogId>,
    /// Entries whose term differs from that of the entry before.
    terms: Vec<LogPos>,
    membership: Option<StoredMembership>,
}

impl Default for Run {
    fn default() -> Run {
        let (commands, responders) = (Vec::new(), Vec::new());
        Run {
            commands,
            responders,
            bytes: 0,
            cost: 0,
            consecutive: true,
            first: None,
            last: None,
            terms: Vec::new(),
            membership: None,
        }
    }
}

impl Run {
    fn push(&mut self, (entry, responder): EntryResponder<Types>) {
        let id = entry.log_id;
        self.consecutive &= self.last.is_none_or(|last| last.index() + 1 == id.index());
        let (pos, before) = (log_pos(&id), self.last.as_ref().map(log_pos));
        self.first.get_or_insert(pos);
        if before.is_some_and(|before| before.term != pos.term) {
            self.terms.push(pos);
        }
        self.last = Some(id);
        match entry.payload {
            EntryPayload::Normal(payload) => {
                self.bytes += payload.0.len();
                self.cost += replay_cost(payload.0.len());
                self.commands.push(Committed {
                    pos: log_pos(&id),
                    payload: payload.0,
                });
                self.responders.push(responder);
            }
            EntryPayload::Blank => respond_empty(responder),
            EntryPayload::Membership(membership) => {
                self.membership = Some(StoredMembership::new(Some(id), membership));
                respond_empty(responder);
            }
        }
    }

    fn is_full(&self) -> bool {
        self.commands.len() >= RUN_ENTRIES_MAX || self.bytes >= RUN_BYTES_MAX
    }
}

/// Answers the proposer of an entry that is not a command. It need not wait for a new state to be
/// published.
fn respond_empty(responder: Option<ApplyResponder<Types>>) {
    if let Some(responder) = responder {
        responder.send(Response::none());
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let inner = self.lock();
        Ok((inner.last, inner.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let mut run = Run::default();
        while let Some(entry) = entries.next().await {
            run.push(entry?);
            if run.is_full() {
                self.apply_run(&mut run)?;
                // Replaying a long log after a restart must not starve other tasks.
                tokio::task::yield_now().await;
            }
        }
        self.apply_run(&mut run)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            shared: self.shared.clone(),
            inner: self.inner.clone(),
            pause_seconds: self.pause_seconds.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        let shared = self.shared.clone();
        let inner = self.inner.clone();
        let snapshot = SnapshotFile {
            meta: meta.clone(),
            ..snapshot
        };
        let install = move || -> Result<(), SnapshotError> {
            let mut inner = inner.lock().unwrap_or_else(PoisonError::into_inner);
            inner.install(&snapshot)?;
            shared.installed(&snapshot);
            inner.current = Some(shared.snapshots.adopt(&snapshot)?);
            shared.snapshot_space.set(inner.due.bytes());
            shared
                .applied
                .send_replace(inner.last.as_ref().map(log_pos));
            shared.snapshot.send_replace(inner.snapshot_last());
            Ok(())
        };
        blocking(&self.shared.host, "raft-install", install).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<Types, SnapshotFile>>> {
        let current = self.lock().current.clone();
        Ok(current.map(|file| Snapshot {
            meta: file.meta.clone(),
            snapshot: file,
        }))
    }
}

/// Runs blocking `work` outside the async threads.
pub(crate) async fn blocking<T: Send + 'static>(
    host: &Host,
    name: &'static str,
    work: impl FnOnce() -> Result<T, SnapshotError> + Send + 'static,
) -> io::Result<T> {
    let (done, result) = tokio::sync::oneshot::channel();
    // The receiver is gone if the group was shut down.
    host.spawn
        .spawn_blocking(name, Box::new(move || drop(done.send(work()))));
    match result.await {
        Ok(result) => result.map_err(io::Error::other),
        Err(_) => Err(io::Error::other("work on a snapshot panicked")),
    }
}
