//! Dataflows whose state is on disk have the same content, and fail rather than lose rows.

use super::*;
use compute::ViewStorage;
use parts::{Block, Caching, Extent, MemoryStore, NewFile, Part, PartId, Sizes, Store};
use repr::SqlState;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, Weak};

/// Parts of a few rows. Each job has a thread, so jobs end in any order.
#[derive(Clone, Default)]
pub struct TestDisk {
    files: MemoryStore,
    parts: Arc<Mutex<Vec<Weak<Part>>>>,
    is_full: Arc<AtomicBool>,
}

struct TestFile(Box<dyn NewFile>, TestDisk);

impl Store for TestDisk {
    fn block(&self, part: &Part, extent: Extent, caching: Caching) -> parts::Result<Arc<Block>> {
        self.files.block(part, extent, caching)
    }

    fn create(&self) -> parts::Result<Box<dyn NewFile>> {
        if self.is_full.load(Ordering::Relaxed) {
            return Err(SqlError::new(SqlState::DISK_FULL, "the disk is full"));
        }
        Ok(Box::new(TestFile(self.files.create()?, self.clone())))
    }

    fn sizes(&self) -> Sizes {
        Sizes {
            block_bytes: 100,
            part_bytes: 2000,
            ..self.files.sizes()
        }
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) {
        std::thread::spawn(work);
    }
}

impl NewFile for TestFile {
    fn id(&self) -> PartId {
        self.0.id()
    }

    fn append(&mut self, bytes: &[u8]) -> parts::Result<()> {
        self.0.append(bytes)
    }

    fn finish(self: Box<Self>, part: &Arc<Part>) -> parts::Result<()> {
        self.1.parts.lock().unwrap().push(Arc::downgrade(part));
        self.0.finish(part)
    }
}

impl TestDisk {
    fn damage_all_files(&self) {
        let mut files = self.files.files();
        files.values_mut().flatten().for_each(|byte| *byte ^= 1);
    }

    /// With a budget of zero.
    pub fn storage(&self) -> Arc<ViewStorage> {
        ViewStorage::new(Arc::new(self.clone()), Some(0))
    }

    pub fn reads(&self) -> u64 {
        self.files.reads()
    }

    /// The entries of all parts that are in use.
    fn entries(&self) -> u64 {
        let parts = self.parts.lock().unwrap();
        parts
            .iter()
            .filter_map(Weak::upgrade)
            .map(|part| part.stats.entries)
            .sum()
    }

    fn parts_in_use(&self) -> usize {
        let parts = self.parts.lock().unwrap();
        parts.iter().filter(|part| part.strong_count() > 0).count()
    }

    fn is_in_use(&self) -> bool {
        self.entries() > 0
    }
}

pub fn replica_on(storage: &Arc<ViewStorage>, (processes, workers): (usize, usize)) -> Engine {
    let config = ReplicaConfig {
        workers,
        storage: Some(Arc::clone(storage)),
        checkpoints_all: true,
        ..ReplicaConfig::default()
    };
    let clock = Arc::new(host::RealClock::new());
    with_empty_tables(Engine::start(processes, clock, config, |spawner| {
        Box::new(spawner)
    }))
}

/// Polls, because workers do not report their background work.
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(std::time::Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// A dataflow over random tables, whose state is on disk from the start.
struct Scenario {
    name: &'static str,
    dataflow: Dataflow,
    disk: TestDisk,
    storage: Arc<ViewStorage>,
    engine: Engine,
    random: Random,
    tables: Tables,
    history: BTreeMap<u64, Tables>,
}

impl Scenario {
    fn start((name, dataflow): (&'static str, Dataflow), seed: u64) -> Scenario {
        let disk = TestDisk::default();
        let storage = disk.storage();
        let mut scenario = Scenario {
            name,
            dataflow: dataflow.clone(),
            engine: replica_on(&storage, shape_for(seed)),
            disk,
            storage,
            random: Random(seed),
            tables: (1..=3).map(|shard| (shard, vec![])).collect(),
            history: BTreeMap::new(),
        };
        let as_of = scenario.write(5);
        scenario.engine.create(dataflow, as_of);
        scenario.check(as_of);
        scenario
    }

    /// A join with all its state on disk.
    fn of_join() -> Scenario {
        let sources = (1..=3).map(|shard| (shard, source(shard, Mfp::identity(ARITY))));
        let mut scenario = Scenario::start(
            (
                "join",
                dataflow(100, sources.collect(), linear_join(), 5, &[0]),
            ),
            4,
        );
        let ts = scenario.write(40);
        scenario.check(ts);
        wait_until("all state is written", || {
            scenario.storage.used_bytes() == 0
        });
        assert!(scenario.disk.is_in_use());
        scenario
    }

    /// Returns the time of the last commit.
    fn write(&mut self, commits: u64) -> u64 {
        for _ in 0..commits {
            let writes = random_writes(&mut self.random, &mut self.tables);
            self.commit(writes);
        }
        self.engine.upper() - 1
    }

    /// `tables` must have these writes already.
    fn commit(&mut self, writes: Vec<(u64, Vec<(Row, Diff)>)>) -> u64 {
        let ts = self.engine.commit(writes);
        self.history.insert(ts, self.tables.clone());
        ts
    }

    fn check(&mut self, ts: u64) {
        let ExportKind::Index { types, .. } = &self.dataflow.exports[0].kind else {
            panic!("an index")
        };
        let expected = lir_interpreter::content(&self.dataflow, &self.history[&ts], ts);
        assert_eq!(
            peeked(&mut self.engine, types.len(), ts),
            expected,
            "{} at {ts}",
            self.name
        );
    }

    fn grant(&mut self, frontier: Option<u64>) {
        self.engine.command(Command::AllowCompaction {
            id: GlobalId(100),
            frontier,
        });
    }

    /// The next writes must end the dataflow with this error, and free its files.
    fn expect_failure(mut self, sqlstate: SqlState) {
        self.write(10);
        self.engine.wait(|heard| !heard.failed.is_empty());
        assert_eq!(
            self.engine.heard.0.lock().unwrap().failed[0].1.sqlstate,
            sqlstate
        );
        wait_until("the files are freed", || !self.disk.is_in_use());
    }
}

#[test]
pub fn state_on_disk_gives_the_same_rows_at_every_time() {
    let mut read_files = 0;
    for (seed, plan) in (1..).zip(plans()) {
        let mut scenario = Scenario::start(plan, seed);
        for round in 0..12 {
            // For a while, state moves back into memory.
            scenario
                .storage
                .set_budget(Some(if round / 2 == 3 { 1 << 30 } else { 0 }));
            let ts = scenario.write(1 + round % 3);
            scenario.check(ts);
            scenario.check(ts - 1);
            scenario.grant(Some(ts - 1));
        }
        read_files += usize::from(scenario.disk.reads() > 0);
        scenario.grant(None);
        wait_until("a dropped dataflow frees its files", || {
            !scenario.disk.is_in_use()
        });
    }
    assert!(
        read_files > plans().len() * 3 / 4,
        "{read_files} plans read files"
    );
}

/// Most batches lie outside the range of a change, and a few end just within it.
#[test]
fn growing_keys_give_the_same_rows() {
    for (seed, plan) in (1..).zip(plans()) {
        let mut scenario = Scenario::start(plan, seed);
        for round in 1..=10 {
            let row = |random: &mut Random| {
                Row::pack(random_row(random).iter().map(|datum| match datum {
                    Datum::Int64(number) => Datum::Int64(number + 2 * round),
                    other => other,
                }))
            };
            let writes = writes_of(&mut scenario.random, &mut scenario.tables, 1, row);
            let ts = scenario.commit(writes);
            scenario.check(ts);
        }
    }
}

#[test]
fn state_returns_to_memory_when_there_is_room() {
    let mut scenario = Scenario::of_join();
    scenario.storage.set_budget(Some(1 << 30));
    wait_until("the state is loaded", || !scenario.disk.is_in_use());
    let reads = scenario.disk.reads();
    let ts = scenario.write(5);
    scenario.check(ts);
    assert_eq!(scenario.disk.reads(), reads);
}

#[test]
fn deleted_rows_leave_the_disk() {
    let mut scenario = Scenario::of_join();
    let tables = std::mem::take(&mut scenario.tables).into_iter();
    let deletions = tables.map(|(shard, rows)| {
        (
            shard,
            rows.into_iter().map(|(row, count)| (row, -count)).collect(),
        )
    });
    let ts = scenario.engine.commit(deletions.collect());
    scenario.grant(Some(ts));
    assert_eq!(peeked(&mut scenario.engine, 5, ts), Ok(vec![]));
    wait_until("all updates have cancelled", || !scenario.disk.is_in_use());
}

/// The trace of the filter has retractions, so that deletions are positive there.
#[test]
fn deleted_rows_leave_the_files_of_a_temporal_filter() {
    let until = lit(Datum::MzTimestamp(1 << 40), SqlType::MzTimestamp);
    let filter = Mfp {
        temporal: vec![TemporalBound::Until(until)],
        ..Mfp::identity(1)
    };
    let disk = TestDisk::default();
    let storage = disk.storage();
    let mut engine = replica_on(&storage, (1, 1));
    engine.create(
        dataflow(100, vec![(1, source(1, filter))], get(1), 1, &[0]),
        engine.upper() - 1,
    );
    for (rows, diff, left) in [(1000, 1, 1000), (900, -1, 100)] {
        let updates = (0..rows).map(|n| (Row::pack([Datum::Int64(n)]), diff));
        let ts = engine.commit(vec![(1, updates.collect())]);
        engine.command(Command::AllowCompaction {
            id: GlobalId(100),
            frontier: Some(ts),
        });
        wait_until("the filter and the result have each row once", || {
            disk.entries() == 2 * left && storage.used_bytes() == 0
        });
    }
}

#[test]
fn batches_whose_keys_hardly_overlap_are_merged_later() {
    const ROWS: i64 = 50;
    // Each commit has every 16th of the keys from its first one on.
    for (distance, merged_at) in [(16 * ROWS - 47, 16), (1, 4)] {
        let disk = TestDisk::default();
        let storage = disk.storage();
        let mut engine = replica_on(&storage, (1, 1));
        let sources = vec![(1, source(1, Mfp::identity(1)))];
        engine.create(dataflow(100, sources, get(1), 1, &[0]), engine.upper() - 1);
        for commits in 1..=merged_at {
            let row = |n| {
                (
                    Row::pack([Datum::Int64(1000 + commits * distance + 16 * n)]),
                    1,
                )
            };
            let ts = engine.commit(vec![(1, (0..ROWS).map(row).collect())]);
            engine.wait_for(100, ts);
            wait_until("each row is on disk once, in the expected parts", || {
                let has_merged = disk.parts_in_use() < commits as usize;
                disk.entries() == (commits * ROWS) as u64
                    && storage.used_bytes() == 0
                    && has_merged == (commits == merged_at)
            });
        }
    }
}

#[test]
pub fn a_damaged_block_ends_the_dataflow() {
    let mut scenario = Scenario::of_join();
    scenario.disk.damage_all_files();
    let ts = scenario.engine.commit(vec![(
        1,
        (0..3)
            .map(|_| (random_row(&mut scenario.random), 1))
            .collect(),
    )]);
    let has_advanced =
        |heard: &engine::ReplicaReports| heard.uppers.get(&GlobalId(100)) > Some(&Some(ts));
    scenario
        .engine
        .wait(|heard| has_advanced(heard) || !heard.failed.is_empty());
    // A panic under the lock would poison it for the workers.
    let has_advanced = has_advanced(&scenario.engine.heard.0.lock().unwrap());
    assert!(!has_advanced);
    scenario.expect_failure(SqlState::DATA_CORRUPTED);
}

#[test]
fn a_full_disk_ends_the_dataflow() {
    let scenario = Scenario::of_join();
    scenario.disk.is_full.store(true, Ordering::Relaxed);
    scenario.expect_failure(SqlState::DISK_FULL);
}

#[test]
fn an_importer_that_meets_damage_ends_with_its_exporter() {
    let mut scenario = Scenario::of_join();
    scenario.disk.damage_all_files();
    let mut importer = dataflow(101, vec![], get(9), 5, &[1]);
    importer.indexes.insert(
        GlobalId(100),
        IndexImport {
            on: GlobalId(9),
            key: cols(&[0]),
            types: types(5),
        },
    );
    scenario
        .engine
        .create(importer, scenario.engine.upper() - 1);
    scenario.engine.wait(|heard| heard.failed.len() == 2);
    wait_until("the files are freed", || !scenario.disk.is_in_use());
}

#[test]
fn a_trace_whose_input_has_ended_moves_both_ways() {
    let rows = Ok(vec![(random_row(&mut Random(1)), 1)]);
    let scenario = Scenario::start(
        (
            "constant",
            dataflow(100, vec![], Node::Constant { rows }, ARITY, &[0]),
        ),
        4,
    );
    for budget in [0, 1 << 30, 0] {
        scenario.storage.set_budget(Some(budget));
        wait_until("the trace moves", || {
            scenario.disk.is_in_use() == (budget == 0)
        });
    }
}
