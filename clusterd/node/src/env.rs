//! This node's view of ENV: the Raft group that replicates S, and the tables in S.
//!
//! [`Machine`] connects [`state::State`] to the group: it decodes and applies entries, and
//! publishes one view per batch of entries. [`Env`] is the handle used by sessions, the group
//! commit and the controllers, whichever node leads: `leader` sends requests to the leader, `serve`
//! answers them. [`outage`] tells whether this node is cut off from a majority.
//!
//! `time` is the environment's time on this node. [`clocks`] compares the nodes' wall clocks, and
//! [`steering`] derives the time from them.

mod backpressure;
pub mod chunks;
pub(crate) mod claims;
pub mod clocks;
pub mod commit;
mod growth;
mod health;
pub mod homes;
mod leader;
pub mod locks;
pub mod new_keys;
pub mod outage;
pub mod pacing;
mod queried_tables;
pub mod reports;
mod serve;
pub mod small_loads;
mod stale_commits;
pub mod steering;
mod time;
pub mod transfer;

pub use leader::Applied;
pub use raft::InUse;

use crate::env::commit::Committer;
use catalog::Catalog;
use clocks::Clocks;
use host::metrics::{BusyMeter, Gauge, gauge_f64};
use host::{Clock, Host};
use mesh::Transport;
use parking_lot::Mutex;
use raft::{Committed, RaftGroup, SnapshotWriter, StateMachine};
use repr::error::Result;
use repr::{Feature, NodeId, SqlError, SqlState, Timestamp};
use state::{Command, Outcome, State, Txn};
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::{PartFiles, Storage};

/// Minimum interval between searches for batches to merge.
const MERGE_EVERY: Duration = Duration::from_millis(100);
/// Maximum number of updates rewritten in one round of merging.
const MERGE_UPDATES_MAX: usize = 4_000_000;

/// The state's hash is recorded at every index that is a multiple of this, so that nodes can
/// compare it.
const MARK_EVERY: u64 = 256;
/// The hash is also recorded whenever the log's time passes a multiple of this, so that a log that
/// hardly grows has a hash for each entry.
const MARK_EVERY_US: u64 = 250_000;
/// Number of hashes kept. Nodes that lag behind each other by more are not compared.
const MARKS_MAX: usize = 256;

/// The name under which the busy time of apply is metered.
const APPLY_TASK: &str = "env-state-apply";

/// The facts that apply records beside the state, for [`Env`].
#[derive(Default)]
pub struct ApplyNotes {
    /// Indexes with the state's hash there, newest last.
    marks: Mutex<VecDeque<(u64, u64)>>,
    stale: stale_commits::StaleCommits,
}

/// The result of applying one entry.
pub struct EntryResult {
    outcomes: Vec<Outcome>,
    apply_time: Duration,
}

/// The state machine of ENV's group.
pub struct Machine {
    state: Arc<Mutex<State>>,
    storage: Storage,
    files: Arc<PartFiles>,
    notes: Arc<ApplyNotes>,
    clock: Arc<dyn Clock>,
    /// Bytes read of the snapshot that is being restored.
    restored: Arc<AtomicU64>,
    meter: BusyMeter,
}

impl Machine {
    /// An empty state machine, its state, and the tables that follow it.
    pub fn new(files: &Arc<PartFiles>, host: &Host) -> (Machine, Arc<Mutex<State>>, Storage) {
        let mut state = State::new();
        state.attach(files.store());
        let storage = Storage::new(Arc::new(state.clone()));
        let state = Arc::new(Mutex::new(state));
        let machine = Machine {
            state: Arc::clone(&state),
            storage: storage.clone(),
            files: Arc::clone(files),
            notes: Arc::default(),
            clock: Arc::clone(&host.clock),
            restored: Arc::default(),
            meter: BusyMeter::named(APPLY_TASK),
        };
        (machine, state, storage)
    }
}

impl Machine {
    pub fn notes(&self) -> Arc<ApplyNotes> {
        Arc::clone(&self.notes)
    }

    /// The number of bytes read so far of a snapshot that is being restored.
    pub fn restored(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.restored)
    }

    fn mark(&self, index: u64, hash: u64) {
        let mut marks = self.notes.marks.lock();
        if marks.len() == MARKS_MAX {
            marks.pop_front();
        }
        marks.push_back((index, hash));
    }
}

/// Whether the hash is recorded at this index, whose entry has advanced time from `before` to
/// `after`. It depends only on the log, so all nodes record the same indexes.
fn is_marked(index: u64, before: Timestamp, after: Timestamp) -> bool {
    index.is_multiple_of(MARK_EVERY) || before / MARK_EVERY_US != after / MARK_EVERY_US
}

impl StateMachine for Machine {
    type Response = EntryResult;

    fn apply(&mut self, run: &[Committed]) -> Vec<EntryResult> {
        let _busy = self.meter.start();
        let mut state = self.state.lock();
        let mut changes = Vec::with_capacity(run.len());
        let mut responses = Vec::with_capacity(run.len());
        let mut began = self.clock.now();
        for entry in run {
            // Entries that are not commands leave gaps in the indexes.
            let outcomes = match Command::decode(&entry.payload) {
                Ok(command) => {
                    let before = state.last_ts();
                    let applied = state.apply(entry.pos.index, &command);
                    self.files.pins().watch(&applied.changes.parts);
                    changes.push(applied.changes);
                    if is_marked(entry.pos.index, before, state.last_ts()) {
                        self.mark(entry.pos.index, state.hash());
                    }
                    (self.notes.stale).note(&command, &applied.outcomes, state.last_ts());
                    applied.outcomes
                }
                // Skipping the entry would make this node's state diverge from the others.
                Err(error) => panic!(
                    "entry {} of ENV's log cannot be read by this binary: {error}",
                    entry.pos.index
                ),
            };
            let now = self.clock.now();
            responses.push(EntryResult {
                outcomes,
                apply_time: now.since(std::mem::replace(&mut began, now)),
            });
        }
        // Must be done under the lock: otherwise this older view could undo a merge that is
        // installed in between.
        self.storage.publish(Arc::new(state.clone()), changes);
        responses
    }

    fn snapshot(&self) -> Box<dyn SnapshotWriter> {
        Box::new(Snapshot(self.state.lock().clone()))
    }

    fn snapshot_bytes(&self) -> u64 {
        self.state.lock().snapshot_bytes()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> io::Result<()> {
        self.restored.store(0, Ordering::Relaxed);
        let mut counted = Counted {
            snapshot,
            bytes: &self.restored,
        };
        let mut restored = State::read_snapshot(&mut counted).map_err(io::Error::other)?;
        restored.attach(self.files.store());
        self.files
            .pins()
            .watch(restored.parts().values().map(|listed| &listed.part));
        let mut state = self.state.lock();
        *state = restored;
        self.storage.install(Arc::new(state.clone()));
        Ok(())
    }
}

/// Counts the bytes read of a snapshot.
struct Counted<'a> {
    snapshot: &'a mut dyn Read,
    bytes: &'a AtomicU64,
}

impl Read for Counted<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.snapshot.read(into)?;
        self.bytes.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
}

struct Snapshot(State);

impl SnapshotWriter for Snapshot {
    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        self.0.write_snapshot(out).map_err(io::Error::other)
    }
}

/// Merges batches of tables outside the apply path. It starts before the log is replayed: each key
/// lookup searches all batches, so without merges the replay time would grow with the square of the
/// log's length.
pub async fn merge(state: Arc<Mutex<State>>, storage: Storage, host: Host) {
    let mut applied = storage.watch_applied();
    let meter = BusyMeter::named("merge");
    loop {
        let (view, meter) = (storage.view(), meter.clone());
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let work = move || {
            // The receiver is dropped only when the process stops.
            let _ = sender.send(meter.step(|| storage::merge_once(&view, MERGE_UPDATES_MAX)));
        };
        host.spawn.spawn_blocking("merge", Box::new(work));
        let Ok(run) = receiver.await else { return };
        if run.done.is_empty() {
            if applied.changed().await.is_err() {
                return;
            }
            host.clock.sleep(MERGE_EVERY).await;
            continue;
        }
        let mut state = state.lock();
        let mut installed = false;
        for done in &run.done {
            installed |= state.install_merge(done);
        }
        if installed {
            storage.publish(Arc::new(state.clone()), vec![]);
        }
    }
}

/// A handle to ENV.
pub struct Env {
    group: RaftGroup<Machine>,
    storage: Storage,
    files: Arc<PartFiles>,
    host: Host,
    transport: Arc<dyn Transport>,
    /// Set when the last request found no leader: the next ones then wait only a tenth of
    /// `patience`, so that they fail fast on the minority side of a partition.
    abandoned: AtomicBool,
    /// Set while this process is at its memory limit and no dataflow can be given up.
    memory_low: AtomicBool,
    /// The clocks of all nodes, and the environment's time.
    clocks: Clocks,
    notes: Arc<ApplyNotes>,
    /// The applied index at the last call of `newest_mark`.
    told: AtomicU64,
    /// Commits the transactions of other gateways while this node leads.
    committer: OnceLock<Committer>,
    locks: locks::NodeLocks,
    chunk_order: chunks::ChunkOrder,
    apply_progress: health::ApplyProgress,
    lag_warning: health::LagWarning,
    copy_speeds: transfer::CopySpeeds,
    flush_waits: backpressure::FlushWaits,
    queried_tables: queried_tables::QueriedTables,
    pub(crate) neighbours: reports::NeighbourTable,
    pub(crate) claims: claims::Claims,
}

impl Env {
    pub fn new(
        group: RaftGroup<Machine>,
        storage: Storage,
        files: Arc<PartFiles>,
        notes: Arc<ApplyNotes>,
        host: Host,
        transport: Arc<dyn Transport>,
    ) -> Arc<Env> {
        let clocks = Clocks::new(transport.node());
        let env = Arc::new(Env {
            group,
            storage,
            files,
            host,
            transport,
            abandoned: AtomicBool::new(false),
            memory_low: AtomicBool::new(false),
            clocks,
            notes,
            told: AtomicU64::new(0),
            committer: OnceLock::new(),
            locks: locks::NodeLocks::new(),
            chunk_order: chunks::ChunkOrder::default(),
            apply_progress: health::ApplyProgress::default(),
            lag_warning: health::LagWarning::default(),
            copy_speeds: transfer::CopySpeeds::default(),
            flush_waits: backpressure::FlushWaits::default(),
            queried_tables: queried_tables::QueriedTables::default(),
            neighbours: reports::NeighbourTable::default(),
            claims: claims::Claims::default(),
        });
        small_loads::register_metrics();
        // Must be done before any candidate can ask for this node's vote.
        env.follow_level();
        env
    }

    /// Whether the feature level that this node has applied includes the feature.
    pub fn has_feature(&self, feature: Feature) -> bool {
        self.storage.view().catalog().level.has(feature)
    }

    /// Enables features that nodes of the first release do not understand, once there are none
    /// left.
    pub fn follow_level(&self) {
        if self.has_feature(Feature::DiskChecks) {
            self.group.check_disks();
        }
    }

    /// An index whose hash other nodes probably know, too, and that hash.
    pub fn newest_mark(&self) -> Option<(u64, u64)> {
        let view = self.storage.view();
        let level = view.catalog().level;
        // When nothing is written, all nodes have applied the same index.
        let rests = self.told.swap(view.applied(), Ordering::Relaxed) == view.applied();
        if rests && level.has(Feature::FrequentStateHashes) {
            return Some((view.applied(), view.hash()));
        }
        let marks = self.notes.marks.lock();
        let mut marks = marks.iter().rev();
        // Nodes of the first release record only these.
        let known = |mark: &&(u64, u64)| {
            level.has(Feature::FrequentStateHashes) || mark.0.is_multiple_of(MARK_EVERY)
        };
        marks.find(known).copied()
    }

    /// The state's hash at an index, if it is still recorded.
    pub fn mark_at(&self, index: u64) -> Option<u64> {
        let view = self.storage.view();
        if index == view.applied() {
            return Some(view.hash());
        }
        let marks = self.notes.marks.lock();
        let at = marks.binary_search_by_key(&index, |(at, _)| *at).ok()?;
        Some(marks[at].1)
    }

    /// This node's membership in the group.
    pub fn group(&self) -> &RaftGroup<Machine> {
        &self.group
    }

    /// The measured clocks of the nodes.
    pub fn clocks(&self) -> &Clocks {
        &self.clocks
    }

    pub fn host(&self) -> &Host {
        &self.host
    }

    pub fn transport(&self) -> &Arc<dyn Transport> {
        &self.transport
    }

    /// Transfers leadership to another voter, if this node leads and there is one. Returns when the
    /// transfer is complete or has failed.
    pub async fn hand_over(&self) {
        let own = self.node().0;
        let successor = self.group.most_caught_up();
        if let Some(successor) = successor.filter(|successor| *successor != own) {
            self.hand_over_to(successor).await;
        }
    }

    /// Transfers leadership to this voter.
    pub async fn hand_over_to(&self, successor: u64) {
        let term = self.term();
        if !self.group.is_leader() {
            return;
        }
        if let Err(error) = self.group.transfer_leader(successor).await {
            tracing::warn!(%error, successor, "leadership transfer failed");
            return;
        }
        // Until the new leader has committed an entry, it may need this node's vote and all of the
        // CPU.
        let mut applied = self.group.applied();
        let heard = applied.wait_for(|pos| pos.is_some_and(|pos| pos.term > term));
        tokio::select! {
            biased;
            _ = heard => {}
            () = self.host.clock.sleep(self.patience()) => tracing::warn!("leadership transfer timed out"),
        }
    }

    pub fn node(&self) -> NodeId {
        self.transport.node()
    }

    pub fn storage(&self) -> &Storage {
        &self.storage
    }

    pub fn files(&self) -> &Arc<PartFiles> {
        &self.files
    }

    /// Whether a transaction of any node has had to renew its proofs since the last call.
    pub(crate) fn take_stale_commit(&self) -> bool {
        self.notes.stale.take_any()
    }

    pub fn leader(&self) -> Option<NodeId> {
        self.group.leader().map(NodeId)
    }

    pub fn term(&self) -> u64 {
        self.group.term()
    }

    /// Refuses a transaction that could increase the stored data while disk or memory is nearly
    /// full.
    pub fn admits(&self, txn: &Txn) -> Result<()> {
        // A source that only writes its own rows has to be able to say that it lacks space.
        if txn.token.session.number >= RUNNER_SESSIONS_FROM && txn.writes.len() == 1 {
            return Ok(());
        }
        let grows = || txn_grows(txn, self.storage.view().catalog());
        self.check_space(grows, || adds_rows(&txn.writes))
    }

    /// Whether this node has disk space for data that grows, and memory for new rows. Changes of
    /// the catalog are never refused for lack of memory: many of them free some.
    ///
    /// Looks at the data only if something is short: every commit passes here.
    fn check_space(
        &self,
        grows: impl FnOnce() -> bool,
        adds_rows: impl FnOnce() -> bool,
    ) -> Result<()> {
        if self.group.disk_low() && grows() {
            return Err(disk_full());
        }
        if self.memory_low.load(Ordering::Relaxed) && adds_rows() {
            Err(memory_full())
        } else {
            Ok(())
        }
    }

    /// The same for a command that the committer does not send.
    fn check_command(&self, command: &Command) -> Result<()> {
        let stages_rows = || matches!(command, Command::Stage { writes, .. } if adds_rows(writes));
        let grows = || grows(command, self.storage.view().catalog());
        self.check_space(grows, stages_rows)
    }

    /// Set by the memory guard. Rows are held in memory on every node, so this node then refuses
    /// statements that add some.
    pub fn memory_low(&self) -> &AtomicBool {
        &self.memory_low
    }

    /// Waits until time has passed `ts`, after which nothing can be written at `ts`.
    pub async fn wait_for_time(&self, ts: Timestamp) -> Result<()> {
        let mut applied = self.storage.watch_applied();
        while self.storage.view().last_ts() < ts {
            self.group.note_use();
            if applied.changed().await.is_err() {
                return Err(SqlError::shutdown());
            }
        }
        Ok(())
    }

    /// Updates the gauges of the state and the statistics of writes regularly.
    pub async fn report(self: Arc<Self>) {
        let stored = gauge_f64("clusterd_stored_bytes", "Bytes of rows in all tables.");
        let applied = gauge_f64(
            "clusterd_env_applied_index",
            "Log index that this node has applied.",
        );
        let lag = gauge_f64(
            "clusterd_env_time_lag_seconds",
            "How far the last timestamp is behind what the nodes' clocks say; negative if it is ahead.",
        );
        let clock_error = gauge_f64(
            "clusterd_clock_error_seconds",
            "How far this node's clock is ahead of what the nodes' clocks say; negative if it is behind.",
        );
        let disagree = gauge_f64(
            "clusterd_clocks_disagree",
            "1 while the nodes' clocks differ and no majority agrees.",
        );
        let behind = gauge_f64(
            "clusterd_env_commit_lag_entries",
            "Log entries that are committed but not yet applied on this node.",
        );
        let leases = gauge_f64(
            "clusterd_env_leases",
            "Nodes that keep the tables' history readable for their statements.",
        );
        let listener_queue = gauge_f64(
            "clusterd_state_listener_queue_length",
            "State changes queued for the slowest listener (replicas, controllers, placement).",
        );
        let set = |gauge: &Gauge, value: f64| gauge.set(value);
        let mut in_use = None;
        loop {
            if let Some(committer) = self.committer.get() {
                committer.sample();
            }
            let view = self.storage.view();
            // A read of one process of a replica waits for the inputs of all others.
            let mut processes = view.members().process_nodes().values().flatten();
            let shares_replica = processes.any(|node| *node == self.node());
            drop(std::mem::replace(
                &mut in_use,
                shares_replica.then(|| self.group.keep_in_use()),
            ));
            set(&stored, view.stored_bytes() as f64);
            set(&applied, view.applied() as f64);
            let progress = self.group.progress();
            self.apply_progress.observe(progress, self.host.clock.now());
            let lacks = progress.committed.unwrap_or(0);
            let lacks = lacks.saturating_sub(progress.applied.unwrap_or(0));
            set(&behind, lacks as f64);
            set(&leases, view.holds().leases().len() as f64);
            set(&listener_queue, self.storage.listener_queue_length() as f64);
            let errors = self.clock_errors();
            set(&lag, errors.time_lag_us as f64 / 1e6);
            set(&clock_error, errors.own_ahead_us as f64 / 1e6);
            set(&disagree, f64::from(u8::from(errors.disagree)));
            drop(view);
            self.host.clock.sleep(Duration::from_secs(1)).await;
        }
    }

    pub async fn shutdown(&self) {
        self.group.shutdown().await;
    }
}

/// Whether a command may increase the stored data. Deletes, drops and bookkeeping may use the disk
/// space reserved for the log.
fn grows(command: &Command, catalog: &Catalog) -> bool {
    match command {
        Command::Batch(batch) => batch.txns.iter().any(|txn| txn_grows(txn, catalog)),
        Command::Stage { .. } => true,
        Command::Init { .. }
        | Command::Close { .. }
        | Command::Holds { .. }
        | Command::Lease { .. }
        | Command::ExpireLease { .. }
        | Command::EndSession { .. }
        | Command::EndSessions { .. }
        | Command::GatewayStarted { .. }
        | Command::Authority(_)
        | Command::Node(_)
        | Command::Place { .. }
        | Command::PlaceProcesses { .. }
        | Command::Dismiss { .. }
        | Command::StageDeletes { .. }
        | Command::Level(_)
        | Command::ReserveNumbers { .. }
        | Command::ReturnNumbers { .. }
        | Command::EndLocks { .. }
        | Command::ServerAuthority(_)
        | Command::Parts(_)
        | Command::Keys(_) => false,
    }
}

/// Whether tables take more room afterwards. A DELETE does not, also where foreign keys have it
/// change other rows.
fn adds_rows(writes: &[state::command::Write]) -> bool {
    let (mut inserted, mut rows, mut bytes) = (false, 0, 0);
    for (row, diff) in writes.iter().flat_map(|write| &write.updates) {
        inserted |= *diff > 0;
        rows += *diff;
        bytes += *diff * row.byte_len() as i64;
    }
    inserted && (rows >= 0 || bytes > 0)
}

/// The sessions of webhooks have numbers from here on, below those of runners.
pub const WEBHOOK_SESSIONS_FROM: u64 = 1 << 61;
/// The sessions of sources' runners have numbers from here on. Client sessions count up from 1.
pub const RUNNER_SESSIONS_FROM: u64 = 1 << 62;

fn txn_grows(txn: &Txn, catalog: &Catalog) -> bool {
    // Staged rows are already in the log.
    adds_rows(&txn.writes) || growth::catalog_grows(&txn.catalog_ops, catalog)
}

pub(crate) fn disk_full() -> SqlError {
    SqlError::new(
        SqlState::DISK_FULL,
        "could not write to the log: the disk is nearly full",
    )
    .with_hint("Free some space. Reads, DELETE, TRUNCATE, DROP and REVOKE still work.")
}

/// The error for a write that another node refused, which does not say what it lacks.
pub fn leader_full() -> SqlError {
    disk_full()
        .with_hint("DELETE, TRUNCATE or DROP some data, or free some disk space.")
        .with_message("could not write to the log: the leader's disk or memory is nearly full")
}

fn memory_full() -> SqlError {
    SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory")
        .with_detail("The node is at its memory limit. Tables, materialized views and indexes all count towards it.")
        .with_hint(
            "Drop materialized views or indexes, DELETE or TRUNCATE some data, or start the node with a higher --memory-limit.",
        )
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::{Datum, Row, ShardId};

    #[test]
    fn states_of_a_slowly_growing_log_can_be_compared() {
        assert!(is_marked(7, 1_000_000, 2_000_000));
        assert!(is_marked(7, 1_249_999, 1_250_000));
        assert!(!is_marked(7, 1_250_000, 1_250_001));
        assert!(is_marked(512, 1_250_000, 1_250_001));
    }
    use catalog::session::{Gateway, Session};
    use state::command::{CatalogOp, Token, Write};

    fn txn(diffs: &[i64]) -> Txn {
        let gateway = Gateway {
            node: NodeId(1),
            incarnation: 1,
        };
        let token = Token {
            session: Session { gateway, number: 1 },
            seq: 1,
            base: 0,
        };
        let updates = diffs
            .iter()
            .map(|diff| (Row::pack_slice(&[Datum::Int32(1)]), *diff))
            .collect();
        let writes = vec![Write {
            shard: ShardId(1),
            updates,
            truncate: diffs.is_empty(),
        }];
        Txn {
            token,
            schema: vec![],
            catalog_ops: vec![],
            checks: vec![],
            writes,
            staged: 0,
        }
    }

    #[test]
    fn deletes_and_truncate_do_not_grow_the_data() {
        let state = state::State::default();
        let txn_grows = |txn: &Txn| txn_grows(txn, state.catalog());
        assert!(!txn_grows(&txn(&[-1, -2])));
        assert!(!txn_grows(&txn(&[])));
        assert!(txn_grows(&txn(&[-1, 1])));
        let dropping = Txn {
            catalog_ops: vec![CatalogOp::DropItems(vec![])],
            ..txn(&[])
        };
        assert!(!txn_grows(&dropping));
    }
}
