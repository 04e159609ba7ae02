//! A replica with tables in memory, driven step by step.
#![allow(dead_code)]

#[path = "peers.rs"]
pub mod peers;

use compute::*;
use fault_injection::Bug;
use plan::{Dataflow, Mfp};
use protocol::compute::*;
use repr::{Diff, GlobalId, Row, RowRef, ShardId, SqlError, Timestamp};
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::{Arc, Condvar, Mutex, mpsc};
use std::time::Duration;
use storage::WorkerShare;

type TableUpdate = (Row, Timestamp, Diff);

/// If a replica takes longer, the test fails.
const ANSWERS_WITHIN: Duration = Duration::from_secs(300);

/// A pending answer to a peek.
pub struct Answer(mpsc::Receiver<PeekResponse>);

impl Answer {
    pub fn recv(&self) -> Result<PeekResponse, mpsc::RecvTimeoutError> {
        // This bug is a read that waits for ever.
        self.0.recv_timeout(if Bug::InputNeedsUntold.is_active() {
            Duration::from_secs(3)
        } else {
            ANSWERS_WITHIN
        })
    }
}

/// Called by a worker before it reads a piece of a snapshot. False: the piece is empty, and more
/// will follow.
pub type Pace = Arc<dyn Fn(ShardId) -> bool + Send + Sync>;

/// Tables as lists of updates.
#[derive(Default)]
pub struct MemTables {
    /// Shared with snapshots, so that dropping a snapshot does not free its rows.
    shards: Mutex<HashMap<ShardId, Arc<Vec<TableUpdate>>>>,
    pub upper: Mutex<Timestamp>,
    /// Changes after an earlier time cannot be read.
    pub since: Mutex<Timestamp>,
    /// Applies to snapshots taken from now on.
    pub pace: Mutex<Option<Pace>>,
}

struct MemSnapshot {
    shard: ShardId,
    as_of: Timestamp,
    updates: Arc<Vec<TableUpdate>>,
    upper: Timestamp,
    pace: Option<Pace>,
}

struct MemScan {
    snapshot: Arc<MemSnapshot>,
    share: WorkerShare,
    at: usize,
}

impl TableFeed for MemTables {
    fn changes(
        &self,
        shard: ShardId,
        after: Timestamp,
    ) -> Result<Arc<dyn TableSnapshot>, FeedError> {
        let since = *self.since.lock().unwrap();
        if after < since {
            return Err(FeedError::Forgotten {
                shard,
                as_of: after,
                since,
            });
        }
        let mut updates = Vec::clone(&self.shards.lock().unwrap()[&shard]);
        updates.retain(|(_, ts, _)| *ts > after);
        Ok(Arc::new(MemSnapshot {
            shard,
            as_of: after,
            updates: Arc::new(updates),
            upper: *self.upper.lock().unwrap(),
            pace: None,
        }))
    }

    fn snapshot(
        &self,
        shard: ShardId,
        as_of: Timestamp,
    ) -> Result<Arc<dyn TableSnapshot>, FeedError> {
        let shards = self.shards.lock().unwrap();
        let updates = shards
            .get(&shard)
            .ok_or(FeedError::UnknownShard(shard))?
            .clone();
        Ok(Arc::new(MemSnapshot {
            shard,
            as_of,
            updates,
            upper: *self.upper.lock().unwrap(),
            pace: self.pace.lock().unwrap().clone(),
        }))
    }
}

impl TableSnapshot for MemSnapshot {
    fn upper(&self) -> Timestamp {
        self.upper
    }

    fn updates(&self) -> usize {
        self.updates.len()
    }

    /// Also of small tables, so that a row and its deletion often go to different workers.
    fn splits(&self, peers: usize) -> table_engine::shard::RowSplits {
        let sample = self
            .updates
            .iter()
            .step_by(self.updates.len() / 64 + 1)
            .filter(|_| peers > 1);
        let mut splits = Vec::from_iter(sample.map(|(row, ..)| row.as_bytes().to_vec()));
        splits.sort();
        table_engine::shard::RowSplits {
            key: None,
            bounds: splits.into(),
        }
    }

    fn scan(self: Arc<Self>, _arity: usize, share: &WorkerShare) -> Box<dyn TableScan> {
        Box::new(MemScan {
            snapshot: self,
            share: share.clone(),
            at: 0,
        })
    }
}

impl TableScan for MemScan {
    fn next_chunk(
        &mut self,
        rows_max: usize,
        visit: &mut dyn FnMut(RowRef<'_>, Timestamp, Diff),
    ) -> Result<bool, repr::SqlError> {
        if let Some(pace) = &self.snapshot.pace
            && !pace(self.snapshot.shard)
        {
            return Ok(true);
        }
        let end = (self.at + rows_max).min(self.snapshot.updates.len());
        for (row, ts, diff) in &self.snapshot.updates[self.at..end] {
            let WorkerShare {
                index,
                peers,
                splits,
            } = &self.share;
            let is_own = if splits.bounds.is_empty() || *ts > self.snapshot.as_of {
                self.share.takes(row.as_ref())
            } else {
                splits.range_of(row.as_ref(), &mut vec![]) % peers == *index
            };
            if is_own {
                visit(row.as_ref(), *ts, *diff);
            }
        }
        self.at = end;
        Ok(end < self.snapshot.updates.len())
    }
}

/// The rows of a commit in one allocation, as they are in the log.
#[derive(Default)]
pub struct Packed {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    diffs: Vec<Diff>,
    ts: Timestamp,
}

impl Packed {
    pub fn push(&mut self, row: &Row, diff: Diff) {
        self.bytes.extend_from_slice(row.as_bytes());
        self.ends.push(self.bytes.len());
        self.diffs.push(diff);
    }
}

impl TableUpdates for Packed {
    fn rows(&self) -> usize {
        self.ends.len()
    }

    fn visit(
        &self,
        rows: Range<usize>,
        from: Timestamp,
        _arity: usize,
        visit: &mut dyn FnMut(RowRef<'_>, Timestamp, Diff),
    ) {
        if self.ts < from {
            return;
        }
        let mut start = match rows.start {
            0 => 0,
            first => self.ends[first - 1],
        };
        for (end, diff) in self.ends[rows.clone()].iter().zip(&self.diffs[rows]) {
            // SAFETY: these bytes were copied from a row.
            visit(
                unsafe { RowRef::from_bytes_unchecked(&self.bytes[start..*end]) },
                self.ts,
                *diff,
            );
            start = *end;
        }
    }
}

/// Everything that the replica has reported.
#[derive(Default)]
pub struct ReplicaReports {
    pub uppers: BTreeMap<GlobalId, Option<Timestamp>>,
    pub sinces: BTreeMap<GlobalId, Timestamp>,
    pub failed: Vec<(GlobalId, SqlError)>,
    pub inventories: Vec<Vec<InventoryEntry>>,
    pub subscribed: Vec<(GlobalId, SubscribeBatch)>,
    pub bytes: u64,
    /// The exports whose uppers follow that of the tables.
    pub idle: std::collections::BTreeSet<GlobalId>,
    /// How many exports the reports of common frontiers have named, in total.
    pub named: usize,
}

pub struct Engine {
    /// Process 0.
    pub replica: ReplicaHandle,
    pub peers: peers::PeerProcesses,
    pub shape: Shape,
    pub tables: Arc<MemTables>,
    pub heard: Arc<(Mutex<ReplicaReports>, Condvar)>,
    pub epoch: Epoch,
    pub seq: u64,
    pub keep_history: bool,
    peeks: u128,
    held_commits: Mutex<Option<TableChanges>>,
    _runtime: tokio::runtime::Runtime,
}

impl Engine {
    pub fn new(config: ReplicaConfig) -> Self {
        let clock = Arc::new(host::RealClock::new());
        Engine::on(clock, config, |spawner| Box::new(spawner))
    }

    /// With a given clock; `wrap` can replace the spawner that starts the worker threads.
    pub fn on(
        clock: Arc<dyn host::Clock>,
        config: ReplicaConfig,
        wrap: impl FnOnce(host::TokioSpawn) -> Box<dyn host::Spawn>,
    ) -> Self {
        Engine::start(1, clock, config, wrap)
    }

    /// A replica of several processes.
    pub fn spread(processes: usize, workers: usize) -> Self {
        let config = ReplicaConfig {
            workers,
            ..ReplicaConfig::default()
        };
        Engine::start(
            processes,
            Arc::new(host::RealClock::new()),
            config,
            |spawner| Box::new(spawner),
        )
    }

    pub fn start(
        processes: usize,
        clock: Arc<dyn host::Clock>,
        config: ReplicaConfig,
        wrap: impl FnOnce(host::TokioSpawn) -> Box<dyn host::Spawn>,
    ) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .build()
            .unwrap();
        let tables = Arc::new(MemTables {
            shards: Default::default(),
            upper: Mutex::new(1),
            since: Mutex::default(),
            pace: Mutex::default(),
        });
        let heard: Arc<(Mutex<ReplicaReports>, Condvar)> = Arc::default();
        let sink_heard = Arc::clone(&heard);
        let sink: ResponseSink = Arc::new(move |response| {
            let (heard, news) = &*sink_heard;
            let mut heard = heard.lock().unwrap();
            match response {
                Response::Inventory { dataflows, .. } => heard.inventories.push(dataflows),
                Response::Frontiers {
                    frontiers,
                    arrangement_bytes,
                    ..
                } => {
                    heard.bytes = arrangement_bytes;
                    for (id, since, upper) in frontiers {
                        heard.uppers.insert(id, upper);
                        heard.sinces.insert(id, since);
                    }
                }
                Response::CommonFrontiers {
                    frontiers,
                    idle,
                    tables_upper,
                    arrangement_bytes,
                    ..
                } => {
                    heard.bytes = arrangement_bytes;
                    heard.named += frontiers.len();
                    for (id, since, upper) in frontiers {
                        heard.uppers.insert(id, upper);
                        heard.sinces.insert(id, since);
                        heard.idle.remove(&id);
                    }
                    heard.idle.extend(idle);
                    for id in heard.idle.clone() {
                        heard.uppers.insert(id, Some(tables_upper));
                    }
                }
                Response::DataflowFailed { id, error, .. } => heard.failed.push((id, error)),
                Response::Checkpoints { .. } => unreachable!("the node sends these"),
                Response::Subscribe { id, batch, .. } => heard.subscribed.push((id, batch)),
            }
            news.notify_all();
        });
        let spawner = wrap(host::TokioSpawn::on(runtime.handle().clone()));
        let (replica, peers) = peers::PeerProcesses::start(processes, &runtime, |process| {
            let sink = match process.index {
                0 => Arc::clone(&sink),
                _ => Arc::new(|response| panic!("only process 0 responds: {response:?}")),
            };
            Replica::spawn(
                config.clone(),
                process,
                Arc::clone(&tables) as _,
                sink,
                Arc::clone(&clock),
                &*spawner,
            )
            .unwrap()
        });
        let epoch = Epoch {
            incarnation: 1,
            term: 1,
        };
        let mut engine = Engine {
            replica,
            peers,
            shape: Shape {
                processes,
                workers: config.workers,
            },
            tables,
            heard,
            epoch,
            seq: 0,
            keep_history: true,
            peeks: 0,
            held_commits: Mutex::default(),
            _runtime: runtime,
        };
        engine.command(Command::Hello);
        engine
    }

    pub fn processes(&self) -> Vec<&ReplicaHandle> {
        [&self.replica]
            .into_iter()
            .chain(&self.peers.handles)
            .collect()
    }

    fn publish(&self, changes: TableChanges) {
        for other in &self.peers.handles {
            other.commit(changes.clone());
        }
        match &mut *self.held_commits.lock().unwrap() {
            Some(held) => {
                held.upper = changes.upper;
                held.writes.extend(changes.writes);
            }
            None => self.replica.commit(changes),
        }
    }

    /// Process 0 gets the next commits only when they are released, and as one.
    pub fn hold_commits(&self) {
        *self.held_commits.lock().unwrap() = Some(TableChanges {
            upper: self.upper(),
            writes: vec![],
        });
    }

    pub fn release_commits(&self) {
        self.replica
            .commit(self.held_commits.lock().unwrap().take().unwrap());
        self.replica.jumped();
    }

    pub fn command(&mut self, command: Command) -> u64 {
        self.command_as(command, BuildPolicy::Free)
    }

    fn command_as(&mut self, command: Command, policy: BuildPolicy) -> u64 {
        self.seq += 1;
        let numbered = Numbered {
            epoch: self.epoch,
            seq: self.seq,
            command,
        };
        self.replica.send_as(numbered, policy);
        self.seq
    }

    pub fn create_table(&self, shard: u64, rows: Vec<Row>) {
        let updates = rows.into_iter().map(|row| (row, 0, 1)).collect();
        self.tables
            .shards
            .lock()
            .unwrap()
            .insert(ShardId(shard), Arc::new(updates));
    }

    /// Continues with the tables of another replica.
    pub fn adopt_tables(&self, other: &Engine) {
        *self.tables.shards.lock().unwrap() = other.tables.shards.lock().unwrap().clone();
        self.close(other.upper());
    }

    pub fn upper(&self) -> Timestamp {
        *self.tables.upper.lock().unwrap()
    }

    /// Creates the dataflow at `as_of`.
    pub fn create(&mut self, dataflow: Dataflow, as_of: Timestamp) {
        self.create_as(dataflow, as_of, BuildPolicy::Free);
    }

    /// Like [`Engine::create`]; `standing` says whether and when the dataflow is built.
    pub fn create_as(&mut self, mut dataflow: Dataflow, as_of: Timestamp, policy: BuildPolicy) {
        dataflow.as_of = Some(as_of);
        let id = dataflow.exports[0].id;
        let create = Command::CreateDataflow {
            id,
            hash: id.0,
            dataflow: Arc::new(dataflow),
        };
        self.command_as(create, policy);
    }

    /// Commits at the current upper and advances it.
    pub fn commit(&self, writes: Vec<(u64, Vec<(Row, Diff)>)>) -> Timestamp {
        let ts = self.upper();
        let writes = writes
            .into_iter()
            .map(|(shard, updates)| {
                let updates: Vec<(Row, Timestamp, Diff)> = updates
                    .into_iter()
                    .map(|(row, diff)| (row, ts, diff))
                    .collect();
                if self.keep_history {
                    let mut shards = self.tables.shards.lock().unwrap();
                    let table = shards.entry(ShardId(shard)).or_default();
                    Arc::make_mut(table).extend(updates.iter().cloned());
                }
                TableWrite {
                    shard: ShardId(shard),
                    lost_before: None,
                    updates: compute::Written::Rows(Arc::new(updates)),
                }
            })
            .collect();
        *self.tables.upper.lock().unwrap() = ts + 1;
        self.publish(TableChanges {
            upper: ts + 1,
            writes,
        });
        ts
    }

    /// Commits packed rows to one table.
    pub fn commit_packed(&self, shard: u64, mut updates: Packed) -> Timestamp {
        let ts = self.upper();
        updates.ts = ts;
        *self.tables.upper.lock().unwrap() = ts + 1;
        let write = TableWrite {
            shard: ShardId(shard),
            lost_before: None,
            updates: compute::Written::Rows(Arc::new(updates)),
        };
        self.publish(TableChanges {
            upper: ts + 1,
            writes: vec![write],
        });
        ts
    }

    /// Advances time to `upper` without a write.
    pub fn close(&self, upper: Timestamp) {
        *self.tables.upper.lock().unwrap() = upper;
        self.publish(TableChanges {
            upper,
            writes: vec![],
        });
    }

    pub fn wait(&self, condition: impl Fn(&ReplicaReports) -> bool) {
        let (heard, news) = &*self.heard;
        let mut heard = heard.lock().unwrap();
        let deadline = std::time::Instant::now() + ANSWERS_WITHIN;
        while !condition(&heard) {
            let left = deadline
                .checked_duration_since(std::time::Instant::now())
                .expect("the replica answers in time");
            heard = news.wait_timeout(heard, left).unwrap().0;
        }
    }

    /// Waits until the export is complete at `ts`.
    pub fn wait_for(&self, id: u64, ts: Timestamp) {
        self.wait(|heard| {
            heard
                .uppers
                .get(&GlobalId(id))
                .is_some_and(|upper| upper.is_none_or(|upper| upper > ts))
        });
    }

    pub fn peek_with(
        &mut self,
        change: impl FnOnce(&mut Peek),
        id: u64,
        arity: usize,
        ts: Timestamp,
    ) -> Answer {
        self.peeks += 1;
        let mut peek = Peek {
            id: PeekId(self.peeks),
            epoch: self.epoch,
            after: self.seq,
            target: PeekTarget {
                id: GlobalId(id),
                keys: None,
            },
            ts,
            mfp: Arc::new(Mfp::identity(arity)),
            limit: None,
            bytes_max: u64::MAX,
        };
        change(&mut peek);
        let (send, receive) = mpsc::channel();
        let reply = Box::new(move |response| drop(send.send(response)));
        match self.shape.processes {
            1 => peers::peek_process(&self.replica, peek, reply),
            _ => peers::peek(&self.processes(), self.shape, peek, reply),
        }
        Answer(receive)
    }

    pub fn peek(&mut self, id: u64, arity: usize, ts: Timestamp) -> PeekResponse {
        self.peek_with(|_| {}, id, arity, ts)
            .recv()
            .expect("answered")
    }

    /// The rows at `ts`, sorted by their bytes.
    pub fn rows(&mut self, id: u64, arity: usize, ts: Timestamp) -> Vec<(Row, Diff)> {
        match self.peek(id, arity, ts) {
            PeekResponse::Rows(rows) => {
                let mut rows = rows.rows;
                rows.sort();
                rows
            }
            other => panic!("expected rows, got {other:?}"),
        }
    }
}

/// Each test must fail with its planted bug, and pass without it. The bug is planted in a child process,
/// because the panic of a worker aborts the process. `caller` is the name of the test that calls this.
#[cfg(debug_assertions)]
pub fn check_planted_bugs(caller: &str, bugs: &[(&str, fn())]) {
    const CHOSEN: &str = "PLANTED_BUG_INDEX";
    if let Ok(index) = std::env::var(CHOSEN) {
        let (bug, test) = bugs[index.parse::<usize>().unwrap()];
        let planted = fault_injection::switch();
        planted.choose(Some(bug));
        println!("{bug} is planted");
        return test();
    }
    for (index, (bug, test)) in bugs.iter().enumerate() {
        let child = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["--ignored", "--exact", caller, "--nocapture"])
            .env(CHOSEN, index.to_string())
            .output()
            .unwrap();
        assert!(String::from_utf8_lossy(&child.stdout).contains(&format!("{bug} is planted")));
        assert!(
            !child.status.success(),
            "planted bug {bug} was not detected"
        );
        test();
    }
}
