//! Replicas of several processes, when these do not see the same things at the same time.

use crate::engine::peers::LinkState;
use crate::engine::{Answer, Engine};
use crate::lir::*;
use crate::random::Random;
use compute::{Halt, ProcessConfig, Replica, ReplicaConfig, TableChanges, TableWrite};
use host::{BoxFuture, Spawn, TaskHandle, ThreadHandle};
use plan::Mfp;
use protocol::compute::*;
use repr::{Datum, GlobalId, Row, ShardId, SqlError, SqlState};
use std::io;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const KEYS: i64 = 8;

/// With a table of so many rows for each key, readable at time 1.
fn started(processes: usize, workers: usize, per_key: i64) -> Engine {
    let engine = Engine::spread(processes, workers);
    engine.create_table(1, (0..KEYS * per_key).map(|n| row(n % KEYS, n)).collect());
    engine.commit(vec![]);
    engine
}

fn look_up(engine: &mut Engine, key: i64, ts: u64) -> Answer {
    let keys = Some(vec![Row::pack_slice(&[Datum::Int64(key)])]);
    engine.peek_with(|peek| peek.target.keys = keys, 100, 2, ts)
}

fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(300);
    while !condition() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::yield_now();
    }
}

fn halt_of(engine: &Engine, process: usize) -> Halt {
    let halt = || engine.peers.halts.lock().unwrap().get(&process).cloned();
    until("it halts", || halt().is_some());
    halt().unwrap()
}

#[test]
fn a_halt_never_makes_a_time_look_complete() {
    for seed in 0..30 {
        let mut random = Random(seed);
        let mut engine = started(3, 1 + seed as usize % 2, 10);
        engine.create(copy(100), 1);
        engine.wait_for(100, 1);
        let (victim, when, mut answers) =
            (random.below(3) as usize, random.below(8) as i64, vec![]);
        for n in 0..10 {
            let ts = engine.commit(vec![(
                1,
                (0..KEYS).map(|key| (row(key, -n - 1), 1)).collect(),
            )]);
            answers.extend((0..KEYS).map(|key| (n, look_up(&mut engine, key, ts))));
            if n == when {
                engine.processes()[victim].shutdown();
            }
        }
        engine
            .processes()
            .iter()
            .for_each(|process| process.shutdown());
        for (n, answer) in answers {
            match answer.recv().unwrap() {
                PeekResponse::Rows(found) => assert!(
                    n <= when && found.rows.len() as i64 == 11 + n,
                    "seed {seed}"
                ),
                other => assert_eq!(other, PeekResponse::Refused(Refusal::Stopping)),
            }
        }
    }
}

#[test]
pub fn a_later_snapshot_or_a_jump_does_not_wait_for_idle_processes() {
    let mut engine = started(2, 1, 1);
    engine.peers.hold_orders();
    engine.create(copy(100), 1);
    // Only the second process has applied this when it builds.
    *engine.tables.upper.lock().unwrap() = 9;
    engine.peers.release_orders(None);
    engine.wait_for(100, 1);
    engine.close(9);
    assert_eq!(engine.rows(100, 2, 8).len(), 8);

    let write = TableWrite {
        shard: ShardId(1),
        lost_before: None,
        updates: compute::Written::Rows(Arc::new(vec![(row(0, -1), 9, 1)])),
    };
    let up_to = |upper| TableChanges {
        upper,
        writes: vec![write.clone()],
    };
    engine.replica.commit(up_to(10));
    engine.peers.handles[0].commit(up_to(20));
    engine.peers.handles[0].jumped();
    engine.wait_for(100, 9);
    engine.close(20);
    assert_eq!(engine.rows(100, 2, 19).len(), 9);

    // A jump without a write, of which the other process hears before it has that time.
    let other = engine.peers.handles[0].clone();
    other.commit(TableChanges {
        upper: 30,
        writes: vec![],
    });
    other.jumped();
    engine.create(copy(101), 19);
    engine.wait_for(101, 19);
    engine.close(30);
    assert_eq!(engine.rows(100, 2, 29).len(), 9);
}

#[test]
fn a_dataflow_that_one_process_cannot_run_fails_on_all_and_later_ones_work() {
    let mut engine = started(3, 2, 5);
    engine.peers.hold_orders();
    engine.create(copy(100), 1);
    engine.create(copy(101), 1);
    engine
        .peers
        .release_orders(Some(SqlError::compacted("gone")));
    assert_eq!(
        engine.peek(100, 2, 1),
        PeekResponse::Refused(Refusal::UnknownId)
    );
    assert_eq!(engine.rows(101, 2, 1).len(), 40);

    engine.peers.handles[1].set_memory_bytes_max(Some(1));
    engine.wait(|heard| heard.failed.len() == 2);
    let failed = engine.heard.0.lock().unwrap().failed.clone();
    assert_eq!((failed[0].0, failed[1].0), (GlobalId(100), GlobalId(101)));
    assert_eq!(failed[1].1.sqlstate, SqlState::OUT_OF_MEMORY);
    for ((_, error), node) in failed.iter().zip(["node 1", "node 2"]) {
        assert!(error.detail.as_ref().unwrap().contains(node), "{error:?}");
    }
    engine.peers.handles[1].set_memory_bytes_max(None);
    engine.create(copy(100), 1);
    assert_eq!(engine.rows(100, 2, 1).len(), 40);
}

#[test]
fn the_inventory_shows_the_time_that_a_slow_process_has_still_to_read() {
    let mut engine = started(2, 1, 1);
    engine.close(9);
    engine.peers.hold_orders();
    engine.create(copy(100), 1);
    engine.command(Command::AllowCompaction {
        id: GlobalId(100),
        frontier: Some(5),
    });
    let inventory = |engine: &mut Engine, number: usize| {
        engine.command(Command::Hello);
        engine.wait(|heard| heard.inventories.len() > number);
        let entry = engine.heard.0.lock().unwrap().inventories[number][0];
        (entry.since, entry.upper)
    };
    assert_eq!(inventory(&mut engine, 1), (1, Some(1)));
    engine.peers.release_orders(None);
    engine.wait_for(100, 8);
    assert_eq!(inventory(&mut engine, 2), (5, Some(9)));
}

/// Starts only so many threads.
struct LimitedSpawn {
    limit: usize,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Spawn for LimitedSpawn {
    fn spawn(&self, _: &'static str, _: BoxFuture<'static, ()>) -> TaskHandle {
        unreachable!("a replica has no tasks")
    }

    fn spawn_blocking(&self, _: &'static str, _: Box<dyn FnOnce() + Send>) -> TaskHandle {
        unreachable!("a replica has no tasks")
    }

    fn spawn_thread(&self, _: &str, work: Box<dyn FnOnce() + Send>) -> io::Result<ThreadHandle> {
        let mut threads = self.threads.lock().unwrap();
        if threads.len() == self.limit {
            return Err(io::Error::other("no more threads"));
        }
        threads.push(std::thread::spawn(work));
        Ok(ThreadHandle::simulated())
    }
}

#[test]
fn a_thread_that_cannot_be_started_is_an_error_and_ends_the_others() {
    let tables = Arc::clone(&Engine::spread(1, 1).tables);
    for (processes, limit) in [(1, 1), (1, 2), (2, 0), (2, 1), (2, 2)] {
        let spawner = LimitedSpawn {
            limit,
            threads: Mutex::default(),
        };
        let result = Replica::spawn(
            ReplicaConfig {
                workers: 3,
                ..ReplicaConfig::default()
            },
            ProcessConfig {
                processes,
                ..ProcessConfig::default()
            },
            Arc::clone(&tables) as _,
            Arc::new(|_| {}),
            Arc::new(host::RealClock::new()),
            &spawner,
        );
        assert_eq!(result.map(drop).unwrap_err().to_string(), "no more threads");
        for thread in spawner.threads.into_inner().unwrap() {
            thread.join().unwrap();
        }
    }
}

#[test]
fn a_damaged_message_halts_the_process() {
    let mut engine = started(2, 2, 5);
    engine.create(copy(100), 1);
    engine.wait_for(100, 1);
    engine.peers.link_state.send_replace(LinkState::Damaging);
    let ts = engine.commit(vec![(1, vec![(row(0, -1), 1)])]);
    assert!(matches!(halt_of(&engine, 0), Halt::Panicked(_)));
    engine.replica.shutdown();
    assert_eq!(
        engine.peek(100, 2, ts),
        PeekResponse::Refused(Refusal::Stopping)
    );
}

#[test]
fn inputs_wait_while_a_link_is_congested() {
    const ROWS: i64 = 30_000;
    let mut engine = Engine::spread(2, 1);
    let text = "x".repeat(4000);
    engine.create_table(
        1,
        (0..ROWS)
            .map(|n| Row::pack_slice(&[Datum::Int64(n), Datum::String(&text)]))
            .collect(),
    );
    engine.commit(vec![]);
    engine.peers.link_state.send_replace(LinkState::Congested);
    engine.create(copy(100), 1);
    // Each refusal takes a round of the workers; so many would read the whole table.
    for _ in 0..ROWS / 32 {
        assert_eq!(
            engine.peek(999, 2, 1),
            PeekResponse::Refused(Refusal::UnknownId)
        );
    }
    // Figures that show this dataflow are from after those rounds.
    engine.create_table(2, vec![]);
    engine.create(
        dataflow(101, vec![(2, source(2, Mfp::identity(2)))], get(2), 2, &[0]),
        1,
    );
    until("it is measured", || {
        engine.replica.dataflows().iter().count() == 2
    });
    assert!(
        engine
            .replica
            .dataflows()
            .iter()
            .next()
            .unwrap()
            .read_percent
            < 60
    );
    engine.peers.link_state.send_replace(LinkState::Open);
    assert_eq!(engine.rows(100, 2, 1).len(), ROWS as usize);
}

#[test]
fn the_dataflow_that_takes_the_memory_is_given_up_whichever_worker_has_its_key() {
    for key in 0..4 {
        let mut engine = started(1, 4, 50);
        engine.create(copy(100), 1);
        engine.wait_for(100, 1);
        engine.replica.set_memory_bytes_max(Some(1 << 20));
        let text = "x".repeat(4000);
        let wide = |n| Row::pack_slice(&[Datum::Int64(key), Datum::String(&format!("{n}{text}"))]);
        engine.create_table(2, (0..500).map(wide).collect());
        engine.create(
            dataflow(101, vec![(2, source(2, Mfp::identity(2)))], get(2), 2, &[0]),
            1,
        );
        engine.wait(|heard| !heard.failed.is_empty());
        assert_eq!(engine.heard.0.lock().unwrap().failed[0].0, GlobalId(101));
    }
}
