//! One write-ahead log for all groups of a process.
//!
//! Appends, votes, truncations and purges of all groups are queued as records. The writer writes
//! everything queued as one batch, syncs once, and calls the callbacks in order (group commit).
//! Segments of a fixed size are made in advance; two are kept in reserve, so that a node with a
//! full disk can still vote and delete data ([`Wal::disk_low`]).
//!
//! A segment is removed once it holds no live entry. A quiet group's few live entries are copied
//! forward when the log grows beyond [`WalConfig::segments_max`]; a busy group frees its own by
//! snapshot and purge. Each segment begins with the small state of all groups (vote, committed,
//! purged), so only entries ever keep a segment.
//!
//! At start-up (see `scan`) a torn last batch is cut off; anything else that is not as it was
//! written is refused with file and offset. The last whole batch is written again before anything
//! relies on it, see `tail`.
//!
//! Caveats: an error of write or sync ends the log for good, and the owner's fatal hook is expected
//! to end the process: after a failed sync nobody knows what the disk holds. Dead entries in a
//! sealed segment, and its unused end, are not read again while the process runs; changes there are
//! found at the next start, or do not matter.

mod error;
mod format;
mod group;
mod record;
mod replay;
mod scan;
mod segment;
mod snapshot_space;
mod tail;
mod watchdog;
mod writer;

pub(crate) use error::RECOVERY;
pub use error::WalError;
pub use record::{EntryKind, GroupState, LogEntry, LogPos, StoredVote};
pub(crate) use snapshot_space::SnapshotSpace;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fault_injection::Bug;
use host::metrics::{self, Histogram, IntCounter, IntGauge};
use host::{Clock, Disk, Host, ThreadHandle, inline_polling};

use crate::{FatalHook, GroupId};
use group::{Found, GroupLog, cached_bytes};
use record::{ENTRY_RECORD_OVERHEAD, Record};
use replay::{Replay, Replayed};
use scan::RecordLocation;
use segment::{Segment, Spares};
use snapshot_space::SnapshotSpaces;
use tail::Tail;
use watchdog::DiskWatchdog;

/// A batch is closed when its records reach this size, or an eighth of a segment. A single request
/// may exceed it.
const BATCH_BYTES_MAX: usize = 2 << 20;
/// The cache is not searched for purged entries while it has fewer entries than this.
const CACHE_SWEEP_MIN: usize = 1024;
/// On a full disk, the only segment in reserve may be smaller than usual by this factor.
const SMALL_SHARE: u64 = 16;
/// Estimated size of a record without an entry.
const SMALL_RECORD_BYTES: usize = 64;
/// How often the free space is checked, and a failed preallocation retried.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Called once a request is durable, or has failed for good; on the thread that wrote, so it must
/// not block.
pub(crate) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Settings of the log.
#[derive(Clone, Debug)]
pub struct WalConfig {
    /// Directory of the segment files; created when missing.
    pub dir: PathBuf,
    /// Size of a segment file; a change applies to new segments.
    pub segment_bytes: u64,
    /// Empty segments kept in reserve.
    pub spare_segments: usize,
    /// Above this many written segments, live entries of the oldest are copied forward.
    pub segments_max: usize,
    /// Recent entries kept in memory, all groups together: for the apply tasks, and for followers
    /// that lag a little.
    pub cache_bytes_max: u64,
    /// The same for entries that are read at start-up, until the next batch: all of them are about
    /// to be applied.
    pub replay_bytes_max: u64,
    /// The disk counts as low when less than this is free, or less than the next snapshots need.
    pub free_bytes_min: u64,
    /// This log is known to hold acknowledged data: if it is missing, opening fails instead of
    /// starting an empty one.
    pub expected: bool,
    pub written_by: WrittenBy,
}

/// Whether threads or a task write the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrittenBy {
    /// Dedicated threads.
    Threads,
    /// A task, for simulations on one thread. Each time it is woken, it waits for the given time,
    /// which stands for the disk's, and writes all that is queued. Callers never write by
    /// themselves, because that would take no time.
    Task(Duration),
}

impl WalConfig {
    /// The defaults: 64 MiB segments, two in reserve.
    pub fn new(dir: impl Into<PathBuf>) -> WalConfig {
        WalConfig {
            dir: dir.into(),
            segment_bytes: 64 << 20,
            spare_segments: 2,
            segments_max: 8,
            cache_bytes_max: 16 << 20,
            replay_bytes_max: 64 << 20,
            free_bytes_min: 128 << 20,
            expected: false,
            written_by: WrittenBy::Threads,
        }
    }

    /// The largest payload of an entry: a batch with it and the groups' small state must fit into a
    /// segment.
    pub fn entry_bytes_max(&self) -> usize {
        let room = format::stream_capacity(self.segment_bytes) / 4;
        room.saturating_sub(ENTRY_RECORD_OVERHEAD + format::BATCH_OVERHEAD)
    }

    fn batch_bytes_max(&self) -> usize {
        (format::stream_capacity(self.segment_bytes) / 8).min(BATCH_BYTES_MAX)
    }
}

/// See the module.
pub struct Wal {
    shared: Arc<Shared>,
    writer: Arc<Mutex<writer::Writer>>,
    inline: Arc<writer::InlineWriter>,
    /// The writer, then the watchdog and the thread that keeps segments in reserve.
    threads: Mutex<Vec<ThreadHandle>>,
}

struct Shared {
    config: WalConfig,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    /// Signalled when there is something to write.
    work: Work,
    spares: Mutex<Spares>,
    /// Signalled when a reserve segment is taken or made, or cannot be made.
    spares_changed: Condvar,
    snapshot_spaces: SnapshotSpaces,
    disk_low: AtomicBool,
    watchdog: DiskWatchdog,
    fatal: FatalHook,
    metrics: WalMetrics,
}

/// Wakes the writer, be it a thread or a task.
#[derive(Default)]
struct Work {
    thread: Condvar,
    task: tokio::sync::Notify,
}

impl Work {
    fn notify_one(&self) {
        self.thread.notify_one();
        self.task.notify_one();
    }
}

struct State {
    groups: BTreeMap<GroupId, GroupLog>,
    queue: VecDeque<Request>,
    /// Committed positions that go with the next batch. They never cause one.
    lazy_committed: BTreeMap<GroupId, LogPos>,
    /// Segments that may be read.
    segments: BTreeMap<u64, Segment>,
    /// Cached entries that are also on disk, in the order they were written. Some may have been
    /// purged since.
    cache: VecDeque<(GroupId, LogPos)>,
    /// At this length, `cache` is searched for purged entries.
    cache_sweep_at: usize,
    cached_bytes: u64,
    /// Why the log has failed, if it has.
    broken: Option<String>,
    closing: bool,
}

/// An entry, or where to read it. The file stays readable even if its segment is removed meanwhile.
enum Pinned {
    Cached(LogEntry),
    At(LogPos, RecordLocation, Segment),
}

impl State {
    fn pin(&self, found: Found) -> Pinned {
        match found {
            Found::Cached(entry) => Pinned::Cached(entry),
            Found::At(pos, place) => {
                let segment = self
                    .segments
                    .get(&place.segment)
                    .expect("a live entry keeps its segment");
                Pinned::At(pos, place, segment.clone())
            }
        }
    }
}

impl State {
    /// Removes purged entries from `cache`. While snapshots keep the log short nothing is evicted,
    /// and they would accumulate.
    fn sweep_cache(&mut self) {
        if self.cache.len() < self.cache_sweep_at {
            return;
        }
        let groups = &self.groups;
        let is_cached = |(group, pos): &(GroupId, LogPos)| {
            groups.get(group).is_some_and(|log| log.caches(*pos))
        };
        self.cache.retain(is_cached);
        // The next search comes after as many more entries, so its cost per entry stays small.
        self.cache_sweep_at = CACHE_SWEEP_MIN.max(2 * self.cache.len());
        self.cache.shrink_to(self.cache_sweep_at);
    }
}

/// Records of one group that go into the same batch.
struct Request {
    group: GroupId,
    records: Vec<Record>,
    bytes: usize,
    done: Option<Done>,
}

impl Request {
    fn small(group: GroupId, record: Record, done: Option<Done>) -> Request {
        Request {
            group,
            records: vec![record],
            bytes: SMALL_RECORD_BYTES,
            done,
        }
    }
}

struct WalMetrics {
    sync_seconds: Histogram,
    batch_records: Histogram,
    batch_bytes: Histogram,
    written_bytes: IntCounter,
    queue: IntGauge,
    segments: IntGauge,
    low: IntGauge,
}

impl WalMetrics {
    fn new() -> WalMetrics {
        WalMetrics {
            sync_seconds: metrics::histogram(
                "clusterd_wal_sync_seconds",
                "Time to make a batch of the log durable",
                metrics::SECONDS_BUCKETS,
            ),
            batch_records: metrics::histogram(
                "clusterd_wal_batch_records",
                "Records written with one sync of the log",
                metrics::COUNT_BUCKETS,
            ),
            batch_bytes: metrics::histogram(
                "clusterd_wal_batch_bytes",
                "Bytes written with one sync of the log",
                metrics::BYTES_BUCKETS,
            ),
            written_bytes: metrics::counter(
                "clusterd_wal_written_bytes_total",
                "Bytes written to the log",
            ),
            queue: metrics::gauge(
                "clusterd_wal_queue_requests",
                "Requests that wait for the log's writer",
            ),
            segments: metrics::gauge(
                "clusterd_wal_segments",
                "Segment files of the log in use, without the reserve",
            ),
            low: metrics::gauge(
                "clusterd_wal_disk_low",
                "1 while the disk is too full to add data",
            ),
        }
    }
}

impl Wal {
    /// Opens the log in `config.dir`, or starts an empty one. Reads the whole log. Errors: damage,
    /// see [`WalError`].
    pub fn open(host: &Host, config: WalConfig, fatal: FatalHook) -> Result<Arc<Wal>, WalError> {
        let disk = host.disk.clone();
        disk.create_dir_all(&config.dir)
            .map_err(|e| WalError::io("create", &config.dir, e))?;
        let mut replay = Replay::new(config.replay_bytes_max);
        let tail = scan::scan(
            &*disk,
            &config.dir,
            config.expected,
            &mut |group, record, place, body| replay.record(group, record, place, body),
        )?;
        let Replayed {
            groups,
            cache,
            cached_bytes,
        } = replay.finish(&config.dir)?;
        let mut tail = match tail {
            Some(tail) => tail,
            None => Wal::first_segment(host, &config)?,
        };
        let last = tail
            .last
            .take()
            .filter(|_| !Bug::StartTrustsUnsyncedData.is_active());
        let written = groups
            .iter()
            .map(|(group, log)| (*group, log.state()))
            .collect();
        let segments: BTreeMap<_, _> = tail
            .segments
            .iter()
            .map(|s| (s.number, s.clone()))
            .collect();
        let next = tail.segments.last().map_or(1, |s| s.number + 1);
        let metrics = WalMetrics::new();
        metrics.segments.set(segments.len() as i64);
        let state = State {
            groups,
            queue: VecDeque::new(),
            lazy_committed: BTreeMap::new(),
            segments,
            cache,
            cache_sweep_at: CACHE_SWEEP_MIN,
            cached_bytes,
            broken: None,
            closing: false,
        };
        let shared = Arc::new(Shared {
            disk,
            clock: host.clock.clone(),
            state: Mutex::new(state),
            work: Work::default(),
            spares: Mutex::new(Spares {
                next,
                ..Spares::default()
            }),
            spares_changed: Condvar::new(),
            snapshot_spaces: SnapshotSpaces::default(),
            disk_low: AtomicBool::new(false),
            watchdog: DiskWatchdog::default(),
            fatal,
            metrics,
            config,
        });
        let mut writer = writer::Writer::new(shared.clone(), tail, written);
        if let Some(last) = last {
            writer.repeat_last(&last)?;
        }
        if !writer.is_reserved() {
            let dir = shared.config.dir.display();
            tracing::warn!(%dir, "this file system cannot reserve space for the log: if other programs fill the disk, this process ends");
        }
        let writer = Arc::new(Mutex::new(writer));
        let wal = Arc::new(Wal {
            shared: shared.clone(),
            inline: Arc::new(writer::InlineWriter {
                writer: writer.clone(),
                shared: shared.clone(),
            }),
            writer,
            threads: Mutex::new(Vec::new()),
        });
        let writer = wal.writer.clone();
        match shared.config.written_by {
            WrittenBy::Threads => {
                let thread = shared.clone();
                wal.start(
                    host,
                    "wal-writer",
                    Box::new(move || writer::run(&writer, &thread)),
                )?;
                let (watched, own_host) = (shared.clone(), host.clone());
                let watch = move || watched.watchdog.run(&own_host);
                wal.start(host, "wal-watchdog", Box::new(watch))?;
                wal.start(host, "wal-spare", Box::new(move || shared.make_spares()))?;
            }
            WrittenBy::Task(pause) => {
                drop(shared.keep_spares(shared.lock_spares()));
                let clock = host.clock.clone();
                let write = async move {
                    while writer::write_due(&writer, &shared) {
                        drop(shared.keep_spares(shared.lock_spares()));
                        shared.work.task.notified().await;
                        shared.watchdog.begin_write(clock.now());
                        clock.sleep(pause).await;
                        shared.watchdog.end_write();
                    }
                };
                drop(host.spawn.spawn("wal-writer", Box::pin(write)));
            }
        }
        Ok(wal)
    }

    fn first_segment(host: &Host, config: &WalConfig) -> Result<Tail, WalError> {
        let segment = Segment::create(&*host.disk, &config.dir, 1, config.segment_bytes)?;
        Ok(Tail::empty(host.rng.next_u64(), segment))
    }

    fn start(
        &self,
        host: &Host,
        name: &str,
        work: Box<dyn FnOnce() + Send>,
    ) -> Result<(), WalError> {
        let spawned = host.spawn.spawn_thread(name, work);
        let thread = spawned
            .map_err(|e| WalError::io("start the threads of the", &self.shared.config.dir, e))?;
        self.threads
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(thread);
        Ok(())
    }

    /// Whether the disk is too full to add data: answer such statements with 53100. Votes,
    /// deletions, truncations, membership changes and snapshots may go on; the reserve is for them.
    pub fn disk_low(&self) -> bool {
        self.shared.disk_low.load(Ordering::Relaxed)
    }

    /// For how long the log has been waiting for its current write or sync.
    pub(crate) fn disk_wait(&self) -> Duration {
        self.shared.watchdog.waited(self.shared.clock.now())
    }

    /// For a group to report the disk space that its next snapshot needs.
    pub(crate) fn snapshot_space(&self) -> Arc<SnapshotSpace> {
        self.shared.snapshot_spaces.add()
    }

    /// The settings it was opened with.
    pub fn config(&self) -> &WalConfig {
        &self.shared.config
    }

    /// Groups that have anything in the log.
    pub fn groups(&self) -> Vec<GroupId> {
        self.shared.lock().groups.keys().copied().collect()
    }

    /// Number of written segment files.
    pub fn segments(&self) -> usize {
        self.shared.lock().segments.len()
    }

    /// A group's small state; the default for an unknown group.
    pub fn state(&self, group: GroupId) -> GroupState {
        self.shared
            .lock()
            .groups
            .get(&group)
            .map(GroupLog::state)
            .unwrap_or_default()
    }

    /// The group's last entry that would survive a crash. `None` if the group no longer follows the
    /// leader of `vote`: another leader may have changed the log.
    pub(crate) fn last_durable(&self, group: GroupId, vote: StoredVote) -> Option<LogPos> {
        let state = self.shared.lock();
        let log = state.groups.get(&group)?;
        let follows = |own: &StoredVote| (own.term, own.node) == (vote.term, vote.node);
        log.vote.as_ref().filter(|own| follows(own))?;
        log.last_durable()
    }

    /// Whether the log has an entry at this index and of this term.
    pub(crate) fn has(&self, group: GroupId, pos: LogPos) -> bool {
        let state = self.shared.lock();
        state.groups.get(&group).is_some_and(|log| log.has(pos))
    }

    /// Appends entries that follow the group's last one. They can be read at once; `done` is called
    /// when they are durable. Errors: the log has failed, the entries do not follow, an entry is
    /// too large.
    pub(crate) fn append(
        &self,
        group: GroupId,
        entries: Vec<LogEntry>,
        done: Done,
    ) -> io::Result<()> {
        self.enqueue(group, entries, done)?;
        self.shared.work.notify_one();
        Ok(())
    }

    /// Like [`Wal::append`], for a caller that would only wait. If nobody else writes and syncs
    /// have been quick, the caller's thread writes and syncs, and calls `done`, before this
    /// returns.
    pub(crate) fn append_now(
        &self,
        group: GroupId,
        entries: Vec<LogEntry>,
        done: Done,
    ) -> io::Result<()> {
        self.enqueue(group, entries, done)?;
        writer::write_now(&self.writer, &self.shared);
        Ok(())
    }

    /// Like [`Wal::append_now`], for a caller that has to pass the entries on first. Its thread
    /// writes them once it has nothing else to do for the single request that it works for, see
    /// [`host::inline_polling`].
    pub(crate) fn append_at_last(
        &self,
        group: GroupId,
        entries: Vec<LogEntry>,
        done: Done,
    ) -> io::Result<()> {
        self.enqueue(group, entries, done)?;
        if !inline_polling::at_last(&self.inline) {
            self.shared.work.notify_one();
        }
        Ok(())
    }

    fn enqueue(&self, group: GroupId, entries: Vec<LogEntry>, done: Done) -> io::Result<()> {
        let max = self.shared.config.entry_bytes_max();
        let batch_bytes_max = self.shared.config.batch_bytes_max();
        if entries.iter().any(|entry| entry.payload.len() > max) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "log entry is too large",
            ));
        }
        let mut state = self.shared.usable()?;
        let log = state.groups.entry(group).or_default();
        let mut cached = 0;
        let mut requests = Vec::new();
        let mut request = Request {
            group,
            records: Vec::new(),
            bytes: 0,
            done: None,
        };
        for entry in entries {
            if !log.append(&entry) {
                let (end, got) = (log.end(), entry.pos.index);
                let message = format!(
                    "entry {got} does not follow the log of group {}, which ends at {end}",
                    group.0
                );
                return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
            }
            cached += cached_bytes(&entry);
            request.bytes += entry.payload.len() + ENTRY_RECORD_OVERHEAD;
            request.records.push(Record::Entry(entry));
            if request.bytes >= batch_bytes_max {
                let next = Request {
                    group,
                    records: Vec::new(),
                    bytes: 0,
                    done: None,
                };
                requests.push(std::mem::replace(&mut request, next));
            }
        }
        request.done = Some(done);
        requests.push(request);
        state.cached_bytes += cached;
        state.queue.extend(requests);
        Ok(())
    }

    /// Stores a vote. `done` is called once it is durable.
    pub(crate) fn vote(&self, group: GroupId, vote: StoredVote, done: Done) -> io::Result<()> {
        let mut state = self.shared.usable()?;
        state.groups.entry(group).or_default().vote = Some(vote);
        self.shared
            .push(state, group, Record::Vote(vote), Some(done));
        Ok(())
    }

    /// Stores a vote whose term and node are durable already, now that a quorum has granted it. It
    /// goes to disk with the next batch, and so before any entry of the term.
    pub(crate) fn vote_granted(&self, group: GroupId, vote: StoredVote) -> io::Result<()> {
        let mut state = self.shared.usable()?;
        state.groups.entry(group).or_default().vote = Some(vote);
        state
            .queue
            .push_back(Request::small(group, Record::Vote(vote), None));
        Ok(())
    }

    /// Drops the entries after index `after`, or all for `None`. Durable before anything that is
    /// appended later.
    pub(crate) fn truncate_after(&self, group: GroupId, after: Option<u64>) -> io::Result<()> {
        let mut state = self.shared.usable()?;
        let freed = state.groups.entry(group).or_default().truncate_after(after);
        state.cached_bytes -= freed;
        self.shared
            .push(state, group, Record::TruncateAfter(after), None);
        Ok(())
    }

    /// Drops the entries up to `upto`. Their segments are removed once that is durable.
    pub(crate) fn purge(&self, group: GroupId, upto: LogPos) -> io::Result<()> {
        let mut state = self.shared.usable()?;
        let freed = state.groups.entry(group).or_default().purge(upto);
        state.cached_bytes -= freed;
        self.shared.push(state, group, Record::Purge(upto), None);
        Ok(())
    }

    /// Notes how far the group is committed. Goes to disk with the next batch, whenever that is.
    pub(crate) fn committed(&self, group: GroupId, pos: LogPos) -> io::Result<()> {
        let mut state = self.shared.usable()?;
        state.groups.entry(group).or_default().committed = Some(pos);
        state.lazy_committed.insert(group, pos);
        Ok(())
    }

    /// Writes the last position passed to [`Wal::committed`], unless a batch has done so.
    pub(crate) fn write_committed(&self, group: GroupId) -> io::Result<()> {
        let mut state = self.shared.usable()?;
        if let Some(pos) = state.lazy_committed.remove(&group) {
            self.shared.push(state, group, Record::Committed(pos), None);
        }
        Ok(())
    }

    /// Removes everything of a group that no longer exists.
    pub fn remove_group(&self, group: GroupId) -> io::Result<()> {
        let mut state = self.shared.usable()?;
        state.lazy_committed.remove(&group);
        if let Some(mut log) = state.groups.remove(&group) {
            state.cached_bytes -= log.truncate_after(None);
        }
        self.shared.push(state, group, Record::Forget, None);
        Ok(())
    }

    /// The entries of `range` that the log has, until their records reach `bytes_max`, but at least
    /// one if there is any. Errors: the file cannot be read, or has changed.
    pub(crate) fn read(
        &self,
        group: GroupId,
        range: Range<u64>,
        bytes_max: u64,
    ) -> io::Result<Vec<LogEntry>> {
        let found = self.find(group, range, bytes_max);
        found
            .into_iter()
            .map(|found| self.shared.resolve(found))
            .collect()
    }

    fn find(&self, group: GroupId, range: Range<u64>, bytes_max: u64) -> Vec<Pinned> {
        let state = self.shared.lock();
        let Some(log) = state.groups.get(&group) else {
            return Vec::new();
        };
        let (mut found, mut bytes) = (Vec::new(), 0);
        for index in range.start.max(log.first())..range.end.min(log.end()) {
            let Some((entry, entry_bytes)) = log.find(index) else {
                break;
            };
            bytes += u64::from(entry_bytes);
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push(state.pin(entry));
        }
        found
    }

    /// The lowest index from which entries can be kept, if those up to `upto` shall take at most
    /// `bytes`.
    pub(crate) fn keep_from(&self, group: GroupId, upto: u64, bytes: u64) -> u64 {
        self.shared
            .lock()
            .groups
            .get(&group)
            .map_or(0, |log| log.keep_from(upto, bytes))
    }

    /// Whether [`Wal::close`] was called. Writes that fail after that are no fault.
    pub(crate) fn is_closed(&self) -> bool {
        self.shared.lock().closing
    }

    /// Writes what is queued, then stops the threads. Later requests fail. Idempotent.
    pub fn close(&self) {
        let closed = std::mem::replace(&mut self.shared.lock().closing, true);
        self.shared.work.notify_one();
        let threads =
            std::mem::take(&mut *self.threads.lock().unwrap_or_else(PoisonError::into_inner));
        let mut threads = threads.into_iter();
        // The writer first: it may still take a reserve segment, and leave segments to be removed.
        match (threads.next(), self.shared.config.written_by) {
            (Some(writer), _) => drop(writer.join()),
            (None, WrittenBy::Task(_)) if !closed => {
                while writer::write_due(&self.writer, &self.shared) {}
            }
            (None, _) => {}
        }
        self.shared.stop_spares();
        self.shared.watchdog.stop();
        for thread in threads {
            thread.join();
        }
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        self.close();
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_spares(&self) -> MutexGuard<'_, Spares> {
        self.spares.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The state. Errors: the log has failed or is closed.
    fn usable(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.lock();
        match &state.broken {
            Some(why) => Err(io::Error::other(why.clone())),
            None if state.closing => Err(io::Error::other("the log is closed")),
            None => Ok(state),
        }
    }

    fn push(
        &self,
        mut state: MutexGuard<'_, State>,
        group: GroupId,
        record: Record,
        done: Option<Done>,
    ) {
        state.queue.push_back(Request::small(group, record, done));
        self.work.notify_one();
    }

    /// Reads the entry unless it is in memory. Errors: the file cannot be read, or has changed
    /// since the start.
    fn resolve(&self, pinned: Pinned) -> io::Result<LogEntry> {
        let (pos, place, segment) = match pinned {
            Pinned::Cached(entry) => return Ok(entry),
            Pinned::At(pos, place, segment) => (pos, place, segment),
        };
        let bytes = segment.read_stream(place.at as usize, place.bytes as usize)?;
        match record::decode(&bytes.into()) {
            Some((_, Record::Entry(entry) | Record::Copy(entry), _)) if entry.pos == pos => {
                Ok(entry)
            }
            Some(_) | None => {
                let error = WalError::Damaged {
                    path: segment::path(&self.config.dir, place.segment),
                    offset: format::file_offset(place.at as usize) as u64,
                    reason: "an entry's checksum is wrong",
                };
                Err(io::Error::new(io::ErrorKind::InvalidData, error))
            }
        }
    }

    /// After a batch: notes where its entries are, evicts entries from the cache, and gives up the
    /// dead segments.
    fn finish(
        &self,
        placed: impl Iterator<Item = (GroupId, LogPos, RecordLocation)>,
        dead: &[u64],
    ) {
        let mut state = self.lock();
        for (group, pos, place) in placed {
            let known = state
                .groups
                .get_mut(&group)
                .is_some_and(|log| log.placed(pos, place));
            if known {
                state.cache.push_back((group, pos));
            }
        }
        while state.cached_bytes > self.config.cache_bytes_max
            && let Some((group, pos)) = state.cache.pop_front()
        {
            let freed = state.groups.get_mut(&group).map_or(0, |log| log.evict(pos));
            state.cached_bytes -= freed;
        }
        state.sweep_cache();
        for segment in dead {
            state.segments.remove(segment);
        }
        self.metrics.segments.set(state.segments.len() as i64);
        drop(state);
        if !dead.is_empty() {
            self.lock_spares().dead.extend(dead);
            self.spares_changed.notify_all();
        }
    }

    /// Ends the log after an error: fails all queued requests, and calls the fatal hook.
    fn fail(&self, error: WalError) {
        tracing::error!(%error, "the write-ahead log failed");
        let mut state = self.lock();
        state.broken = Some(error.to_string());
        let queue = std::mem::take(&mut state.queue);
        drop(state);
        for done in queue.into_iter().filter_map(|request| request.done) {
            done(Err(io::Error::other(error.to_string())));
        }
        self.stop_spares();
        (self.fatal)(&error);
    }

    fn stop_spares(&self) {
        self.lock_spares().stop = true;
        self.spares_changed.notify_all();
    }

    /// The next segment to write, with space for a batch of `needed` bytes. Waits while one is
    /// being made. Errors: the disk has no space for one.
    fn take_spare(&self, needed: usize) -> Result<Segment, WalError> {
        let mut spares = self.lock_spares();
        loop {
            if let Some(mut segment) = spares.ready.pop_front() {
                // There may be space for another one now.
                spares.full = false;
                drop(spares);
                self.spares_changed.notify_all();
                if segment.capacity() < needed {
                    segment = self.create_segment(segment.number, self.config.segment_bytes)?;
                }
                let mut state = self.lock();
                state.segments.insert(segment.number, segment.clone());
                return Ok(segment);
            }
            if spares.full || spares.stop {
                let error = io::Error::from(io::ErrorKind::StorageFull);
                return Err(WalError::io(
                    "find space for another",
                    &self.config.dir,
                    error,
                ));
            }
            spares = self
                .spares_changed
                .wait(spares)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Removes dead segments, refills the reserve, and checks the free space, until the log is
    /// closed.
    fn make_spares(&self) {
        let mut spares = self.lock_spares();
        loop {
            spares = self.keep_spares(spares);
            if spares.stop {
                return;
            }
            let waited = self
                .spares_changed
                .wait_timeout(spares, SPACE_CHECK_INTERVAL);
            spares = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// The same, once.
    fn keep_spares<'a>(&'a self, mut spares: MutexGuard<'a, Spares>) -> MutexGuard<'a, Spares> {
        loop {
            if let Some(number) = spares.dead.pop_front() {
                drop(spares);
                self.remove_segment(number);
                spares = self.lock_spares();
                continue;
            }
            if spares.stop || spares.ready.len() >= self.config.spare_segments {
                break;
            }
            let (number, is_last) = (spares.next, spares.ready.is_empty());
            drop(spares);
            let mut made = self.create_segment(number, self.config.segment_bytes);
            let full = made.as_ref().err().is_some_and(WalError::is_full);
            if full && is_last {
                // A small one is better than none: freeing space takes few writes.
                let small = self.create_segment(number, self.config.segment_bytes / SMALL_SHARE);
                made = small.or(made);
            }
            spares = self.lock_spares();
            if full && !is_last && spares.ready.is_empty() {
                // The last one was taken meanwhile: try a small one.
                continue;
            }
            self.spare_made(&mut spares, made, full);
            self.spares_changed.notify_all();
            if spares.full || spares.lacks_files {
                break;
            }
        }
        self.check_space(&spares);
        spares
    }

    fn create_segment(&self, number: u64, file_bytes: u64) -> Result<Segment, WalError> {
        Segment::create(&*self.disk, &self.config.dir, number, file_bytes)
    }

    /// Removes a segment durably before the next one is removed, so that no crash leaves a gap in
    /// the numbers.
    fn remove_segment(&self, number: u64) {
        let path = segment::path(&self.config.dir, number);
        let removed = self
            .disk
            .remove(&path)
            .and_then(|()| self.disk.sync_dir(&self.config.dir));
        if let Err(error) = removed {
            // The next start finds the segment dead, and removes it.
            tracing::warn!(path = %path.display(), %error, "cannot remove a segment of the log");
        }
    }

    /// `full`: there was no space for a segment of the usual size.
    fn spare_made(&self, spares: &mut Spares, made: Result<Segment, WalError>, full: bool) {
        let lacks_files = matches!(&made, Err(error) if error.lacks_files());
        let full = full || made.is_err() && !lacks_files;
        let was_full = std::mem::replace(&mut spares.full, full);
        let lacked_files = std::mem::replace(&mut spares.lacks_files, lacks_files);
        match made {
            Ok(segment) => {
                spares.next += 1;
                spares.ready.push_back(segment);
            }
            Err(error) if lacks_files && !lacked_files => {
                tracing::error!(%error, "too many files are open: raise the limit (ulimit -n)");
            }
            Err(error) if full && !was_full => {
                tracing::warn!(%error, "no disk space for another segment of the log");
            }
            Err(_) => {}
        }
    }

    fn check_space(&self, spares: &Spares) {
        let free = self.disk.free_bytes(&self.config.dir).unwrap_or(u64::MAX);
        let (snapshots, least) = (self.snapshot_spaces.missing(), self.config.free_bytes_min);
        // The log grows while snapshots are written.
        let wanted = least.max(snapshots.saturating_add(least / 2));
        let low = spares.full || free < wanted.saturating_add(spares.unreserved_bytes());
        if low != self.disk_low.swap(low, Ordering::Relaxed) {
            if low {
                tracing::warn!(
                    free_bytes = free,
                    snapshot_bytes = snapshots,
                    "the disk is nearly full: refusing commands that add data"
                );
            } else {
                tracing::info!(
                    free_bytes = free,
                    "the disk has space again: accepting all commands"
                );
            }
        }
        self.metrics.low.set(i64::from(low));
    }
}

#[cfg(test)]
#[allow(
    clippy::disallowed_methods,
    reason = "tests have deadlines of their own"
)]
mod tests;
