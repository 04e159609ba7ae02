//! The replica's duties towards its leader: epochs, inventory, holds, peeks, subscriptions, limits.

use crate::engine::{self, Answer, Engine};
use crate::lir::*;
use compute::{BuildPolicy, ReplicaConfig};
use plan::lir::{Export, ExportKind};
use plan::{Dataflow, Mfp};
use protocol::compute::*;
use repr::{Datum, GlobalId, Row, ShardId, SqlState, SqlType};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

fn started(workers: usize) -> Engine {
    started_with(ReplicaConfig {
        workers,
        ..ReplicaConfig::default()
    })
}

fn started_with(config: ReplicaConfig) -> Engine {
    let mut engine = Engine::new(config);
    engine.create_table(1, vec![]);
    engine.create(copy(100), 1);
    engine
}

fn refusal(response: PeekResponse) -> Refusal {
    match response {
        PeekResponse::Refused(refusal) => refusal,
        other => panic!("expected a refusal, got {other:?}"),
    }
}

#[test]
fn peeks_read_the_past_until_it_may_be_forgotten() {
    for workers in [1, 2] {
        let mut engine = started(workers);
        let first = engine.commit(vec![(1, vec![(row(1, 1), 1)])]);
        let second = engine.commit(vec![(1, vec![(row(1, 1), -1), (row(2, 2), 1)])]);
        assert_eq!(engine.rows(100, 2, first), vec![(row(1, 1), 1)]);
        assert_eq!(engine.rows(100, 2, second), vec![(row(2, 2), 1)]);
        engine.command(Command::AllowCompaction {
            id: GlobalId(100),
            frontier: Some(second),
        });
        engine.wait(|heard| heard.sinces.get(&GlobalId(100)) == Some(&second));
        assert_eq!(refusal(engine.peek(100, 2, first)), Refusal::HoldLost);
        assert_eq!(engine.rows(100, 2, second), vec![(row(2, 2), 1)]);
    }
}

#[test]
fn compaction_waits_for_peeks_that_were_accepted() {
    let mut engine = started(1);
    let past = engine.commit(vec![(1, vec![(row(1, 1), 1)])]);
    engine.wait_for(100, past);
    // Not complete at that time yet, so the peek waits; it does not hold back compaction before
    // that time.
    let future = past + 5;
    let waiting = engine.peek_with(|_| {}, 100, 2, future);
    let cancelled = engine.peek_with(|_| {}, 100, 2, future);
    assert_eq!(
        engine.rows(100, 2, past),
        vec![(row(1, 1), 1)],
        "accepted before this one was answered"
    );
    engine.command(Command::AllowCompaction {
        id: GlobalId(100),
        frontier: Some(future + 10),
    });
    engine.command(Command::CancelPeek { id: PeekId(2) });
    assert_eq!(refusal(cancelled.recv().unwrap()), Refusal::Cancelled);
    engine.wait(|heard| heard.sinces.get(&GlobalId(100)) == Some(&future));
    engine.close(future + 20);
    let PeekResponse::Rows(rows) = waiting.recv().unwrap() else {
        panic!("rows")
    };
    assert_eq!(rows.rows, vec![(row(1, 1), 1)]);
    engine.wait(|heard| heard.sinces.get(&GlobalId(100)) == Some(&(future + 10)));
}

#[test]
fn commits_to_other_tables_delay_no_reader() {
    const ROUNDS: i64 = 20;
    for workers in [1, 2] {
        // A worker that misses a wake-up does not answer within the deadline.
        let mut engine = started_with(ReplicaConfig {
            workers,
            park_max: Duration::from_secs(3600),
            ..ReplicaConfig::default()
        });
        engine.create_table(2, vec![]);
        let written = engine.commit(vec![(1, vec![(row(1, 1), 1)])]);
        engine.wait_for(100, written);
        let read = |answer: Answer| {
            let Ok(PeekResponse::Rows(rows)) = answer.recv() else {
                panic!("no rows with {workers} workers")
            };
            assert_eq!(rows.rows, vec![(row(1, 1), 1)]);
        };
        // Long enough for the workers to fall asleep in most rounds.
        let doze = || std::thread::sleep(Duration::from_millis(10));
        for round in 0..ROUNDS {
            // A peek that arrives before the time that it waits for.
            let early = engine.peek_with(|_| {}, 100, 2, engine.upper());
            doze();
            engine.commit(vec![(2, vec![(row(round, 0), 1)])]);
            read(early);
            doze();
            // A peek that arrives afterwards, and asks only the owner of the key.
            let last = engine.commit(vec![(2, vec![(row(round, 0), -1)])]);
            let key = Row::pack_slice(&[Datum::Int64(1)]);
            read(engine.peek_with(|peek| peek.target.keys = Some(vec![key]), 100, 2, last));
        }
    }
}

#[test]
fn peeks_wait_for_the_command_that_they_follow() {
    let mut engine = started(2);
    let ts = engine.commit(vec![(1, vec![(row(1, 1), 1)])]);
    let follows = engine.seq + 1;
    let early = engine.peek_with(|peek| peek.after = follows, 101, 2, ts);
    assert_eq!(refusal(engine.peek(101, 2, ts)), Refusal::UnknownId);
    engine.create(copy(101), 1);
    let PeekResponse::Rows(rows) = early.recv().unwrap() else {
        panic!("rows")
    };
    assert_eq!(rows.rows, vec![(row(1, 1), 1)]);
}

#[test]
fn a_new_leader_keeps_equal_plans_and_older_ones_are_refused() {
    let mut engine = started(1);
    engine.create(copy(101), 1);
    let ts = engine.commit(vec![(1, vec![(row(1, 1), 1)])]);
    engine.wait_for(101, ts);
    let old = engine.epoch;
    engine.epoch.term += 1;
    engine.seq = 0;
    engine.command(Command::Hello);
    engine.wait(|heard| heard.inventories.len() == 2);
    let inventory = engine.heard.0.lock().unwrap().inventories[1].clone();
    assert_eq!(
        inventory
            .iter()
            .map(|e| (e.id.0, e.hash, e.since, e.upper))
            .collect::<Vec<_>>(),
        vec![(100, 100, 1, Some(ts + 1)), (101, 101, 1, Some(ts + 1)),]
    );
    // The table is gone: the view still has its rows only if it was kept, not rebuilt.
    engine.create_table(1, vec![]);
    engine.create(copy(100), 1);
    engine.command(Command::InitializationComplete);
    assert_eq!(
        engine.rows(100, 2, ts),
        vec![(row(1, 1), 1)],
        "kept untouched"
    );
    assert_eq!(
        refusal(engine.peek(101, 2, ts)),
        Refusal::UnknownId,
        "not named again"
    );
    assert_eq!(
        refusal(
            engine
                .peek_with(|peek| peek.epoch = old, 100, 2, ts)
                .recv()
                .unwrap()
        ),
        Refusal::StaleEpoch
    );
    let stale = Command::AllowCompaction {
        id: GlobalId(100),
        frontier: None,
    };
    engine.replica.send(Numbered {
        epoch: old,
        seq: 99,
        command: stale,
    });
    // Published batches could answer for an earlier time before the worker has seen the order.
    let later = engine.commit(vec![]);
    assert_eq!(
        engine.rows(100, 2, later),
        vec![(row(1, 1), 1)],
        "an older leader's order is refused"
    );
    // A different plan with the same id replaces the old one.
    let mut other = copy(100);
    other.sources.get_mut(&GlobalId(1)).unwrap().mfp.predicates =
        vec![(2, plan::ScalarExpr::bool(false))];
    other.as_of = Some(ts);
    engine.command(Command::CreateDataflow {
        id: GlobalId(100),
        hash: 7,
        dataflow: Arc::new(other),
    });
    assert_eq!(engine.rows(100, 2, ts), vec![]);
}

#[test]
fn dataflows_that_cannot_be_built_say_so() {
    let mut engine = started(2);
    engine.create(
        dataflow(101, vec![(9, source(9, Mfp::identity(2)))], get(9), 2, &[0]),
        1,
    );
    engine.create(dataflow(102, vec![], get(77), 2, &[0]), 1);
    engine.wait(|heard| heard.failed.len() == 2);
    let failed: Vec<u64> = engine
        .heard
        .0
        .lock()
        .unwrap()
        .failed
        .iter()
        .map(|(id, _)| id.0)
        .collect();
    assert_eq!(failed, vec![101, 102]);
    let ts = engine.commit(vec![(1, vec![(row(1, 1), 1)])]);
    assert_eq!(
        engine.rows(100, 2, ts),
        vec![(row(1, 1), 1)],
        "the others continue"
    );
}

#[test]
fn answers_are_limited() {
    for workers in [1, 2] {
        let mut engine = started(workers);
        let rows = (0..100).map(|i| (row(i, i), 2)).collect();
        let ts = engine.commit(vec![(1, rows)]);
        let PeekResponse::Rows(some) = engine
            .peek_with(|peek| peek.limit = Some(7), 100, 2, ts)
            .recv()
            .unwrap()
        else {
            panic!("rows")
        };
        assert_eq!(some.rows.iter().map(|(_, d)| d).sum::<i64>(), 7);
        let PeekResponse::Error(error) = engine
            .peek_with(|peek| peek.bytes_max = 100, 100, 2, ts)
            .recv()
            .unwrap()
        else {
            panic!("error")
        };
        assert_eq!(error.sqlstate, SqlState::CONFIGURATION_LIMIT_EXCEEDED);
    }
}

#[test]
fn the_youngest_dataflow_fails_when_memory_runs_out() {
    let mut engine = Engine::new(ReplicaConfig {
        workers: 2,
        memory_bytes_max: Some(1 << 20),
        ..ReplicaConfig::default()
    });
    engine.create_table(1, vec![]);
    engine.create_table(2, (0..100_000).map(|i| row(i, i)).collect());
    engine.create(copy(100), 1);
    engine.create(
        dataflow(101, vec![(2, source(2, Mfp::identity(2)))], get(2), 2, &[0]),
        1,
    );
    let ts = engine.commit(vec![(1, vec![(row(1, 1), 1)])]);
    engine.wait(|heard| !heard.failed.is_empty());
    let (id, error) = engine.heard.0.lock().unwrap().failed[0].clone();
    assert_eq!(
        (id, error.sqlstate),
        (GlobalId(101), SqlState::OUT_OF_MEMORY)
    );
    assert_eq!(engine.rows(100, 2, ts), vec![(row(1, 1), 1)]);
}

/// These ran out of memory before: beside others they would take the memory from them, too.
#[test]
fn dataflows_that_are_built_last_wait_for_all_others_and_for_each_other() {
    /// Read without delay; the tables before it are held back.
    const FREE: u64 = 5;
    let over = |table: u64, export: u64| {
        let sources = vec![(table, source(table, Mfp::identity(2)))];
        dataflow(export, sources, get(table), 2, &[0])
    };
    let rows = vec![(row(7, 7), 1)];
    for workers in [1, 2] {
        let mut engine = started(workers);
        for table in 2..=FREE {
            engine.create_table(table, vec![row(7, 7)]);
        }
        // The last table that may be read, and the last one that a worker has tried to read.
        let open = Arc::new(AtomicU64::new(0));
        let begun = Arc::new(AtomicU64::new(0));
        let (is_open, begins) = (Arc::clone(&open), Arc::clone(&begun));
        *engine.tables.pace.lock().unwrap() = Some(Arc::new(move |shard: ShardId| {
            if shard.0 == FREE {
                return true;
            }
            begins.fetch_max(shard.0, Ordering::Relaxed);
            shard.0 <= is_open.load(Ordering::Relaxed)
        }));
        let ts = engine.commit(vec![]);
        engine.create(over(2, 102), ts);
        engine.create_as(over(3, 103), ts, BuildPolicy::Last);
        engine.create_as(over(4, 104), ts, BuildPolicy::Last);
        for table in 2..FREE {
            let deadline = Instant::now() + Duration::from_secs(60);
            while begun.load(Ordering::Relaxed) < table {
                assert!(Instant::now() < deadline, "table {table} is never read");
                std::thread::sleep(Duration::from_millis(1));
            }
            // While a younger dataflow is built from start to end, the next one could begin, too.
            engine.create(over(FREE, 200 + table), ts);
            assert_eq!(engine.rows(200 + table, 2, ts), rows);
            let last = begun.load(Ordering::Relaxed);
            assert_eq!(last, table, "with {workers} workers");
            open.store(table, Ordering::Relaxed);
            assert_eq!(engine.rows(100 + table, 2, ts), rows);
        }
    }
}

/// A function panics if its arguments have other types than the plan says.
#[test]
fn a_panic_in_an_expression_is_an_error_of_its_view_alone() {
    let failing = |a: usize, b: usize| call("int4gcd", vec![col(a), col(b)], SqlType::Int32);
    let positive = call("gt", vec![failing(0, 1), col(0)], SqlType::Bool);
    let mapped = |expressions, predicates, projection: &[usize]| plan::lir::Node::Mfp {
        input: Box::new(get(1)),
        mfp: mfp(2, expressions, predicates, projection),
    };
    let list = agg(
        plan::agg::AggregateFunc::ArrayAgg {
            element: SqlType::Int64,
        },
        failing(0, 1),
    );
    let views = [
        ("map", mapped(vec![failing(0, 1)], vec![], &[0, 2])),
        ("filter", mapped(vec![], vec![positive], &[0, 1])),
        (
            "group key",
            reduce(
                mapped(vec![failing(0, 1)], vec![], &[0, 2]),
                2,
                &[1],
                vec![count_all()],
            ),
        ),
        ("aggregate", reduce(get(1), 2, &[0], vec![list])),
        (
            "table function",
            plan::lir::Node::FlatMap {
                input: Box::new(get(1)),
                func: plan::TableFunc::Unnest {
                    element: SqlType::Int64,
                },
                args: vec![col(0)],
                mfp: mfp(3, vec![], vec![], &[0, 1]),
            },
        ),
    ];
    for (what, node) in views {
        let mut engine = started(2);
        let view = dataflow(101, vec![(1, source(1, Mfp::identity(2)))], node, 2, &[0]);
        engine.create(view, 1);
        let bad = engine.commit(vec![(1, vec![(row(1, 1), 1), (row(2, 2), 1)])]);
        let good = engine.commit(vec![(1, vec![(row(1, 1), -1), (row(2, 2), -1)])]);
        match engine.peek(101, 2, bad) {
            PeekResponse::Error(error) => {
                assert_eq!(error.sqlstate, SqlState::INTERNAL_ERROR, "{what}");
                assert!(
                    error.message.starts_with("internal error in"),
                    "{what}: {error}"
                );
            }
            other => panic!("{what}: {other:?}"),
        }
        assert_eq!(engine.rows(101, 2, good), vec![], "{what}");
        assert_eq!(engine.rows(100, 2, bad).len(), 2, "{what}");
    }
}

#[test]
fn an_error_in_a_view_is_served_until_the_bad_row_is_gone() {
    for workers in [1, 2] {
        let mut engine = started(workers);
        let divide = call("int8div", vec![col(0), col(1)], SqlType::Int64);
        let node = plan::lir::Node::Mfp {
            input: Box::new(get(1)),
            mfp: mfp(2, vec![divide], vec![], &[0, 2]),
        };
        engine.create(
            dataflow(101, vec![(1, source(1, Mfp::identity(2)))], node, 2, &[0]),
            1,
        );
        let good = engine.commit(vec![(1, vec![(row(6, 3), 1)])]);
        let bad = engine.commit(vec![(1, vec![(row(1, 0), 1)])]);
        let healed = engine.commit(vec![(1, vec![(row(1, 0), -1)])]);
        assert_eq!(engine.rows(101, 2, good), vec![(row(6, 2), 1)]);
        let key =
            |peek: &mut Peek| peek.target.keys = Some(vec![Row::pack_slice(&[Datum::Int64(6)])]);
        for response in [
            engine.peek(101, 2, bad),
            engine.peek_with(key, 101, 2, bad).recv().unwrap(),
        ] {
            let PeekResponse::Error(error) = response else {
                panic!("error")
            };
            assert_eq!(error.sqlstate, SqlState::DIVISION_BY_ZERO);
        }
        assert_eq!(engine.rows(101, 2, healed), vec![(row(6, 2), 1)]);
    }
}

/// Subscribes to the first table.
fn subscribe(id: u64, with_snapshot: bool, until: Option<u64>) -> Dataflow {
    let mut dataflow = copy(id);
    let kind = ExportKind::Subscribe {
        types: types(2),
        with_snapshot,
    };
    dataflow.exports = vec![Export {
        id: GlobalId(id),
        from: dataflow.exports[0].from,
        kind,
    }];
    dataflow.until = until;
    dataflow
}

#[test]
fn subscribers_get_the_snapshot_and_every_change_in_order() {
    for workers in [1, 2] {
        let mut engine = started(workers);
        let before = engine.commit(vec![(1, vec![(row(1, 1), 1), (row(2, 2), 1)])]);
        engine.create(subscribe(101, true, None), before);
        let change = engine.commit(vec![(1, vec![(row(1, 1), -1), (row(3, 3), 1)])]);
        engine.create(subscribe(102, false, Some(change + 1)), before);
        engine.close(change + 10);
        let reached = |batches: &[(GlobalId, SubscribeBatch)], id: u64, end: Option<u64>| {
            batches
                .iter()
                .any(|(of, batch)| of.0 == id && batch.upper == end)
        };
        engine.wait(|heard| {
            reached(&heard.subscribed, 101, Some(change + 10))
                && reached(&heard.subscribed, 102, None)
        });
        let heard = engine.heard.0.lock().unwrap();
        let updates = |id: u64| -> Vec<(u64, Row, i64)> {
            let mut lower = before;
            let batches = heard.subscribed.iter().filter(|(of, _)| of.0 == id);
            batches
                .flat_map(|(_, batch)| {
                    assert_eq!(batch.lower, lower, "batches follow each other");
                    lower = batch.upper.unwrap_or(u64::MAX);
                    batch.updates.clone().unwrap()
                })
                .collect()
        };
        let changes = vec![(change, row(1, 1), -1), (change, row(3, 3), 1)];
        let snapshot = vec![(before, row(1, 1), 1), (before, row(2, 2), 1)];
        assert_eq!(updates(101), [snapshot, changes.clone()].concat());
        assert_eq!(updates(102), changes);
    }
}

#[test]
fn lost_history_is_refused_and_the_difference_taken() {
    for workers in [1, 2] {
        let mut engine = started(workers);
        let before = engine.commit(vec![(1, vec![(row(1, 1), 1)])]);
        // A view over the index loses the same history as the index.
        let import = plan::lir::IndexImport {
            on: GlobalId(50),
            key: cols(&[0]),
            types: types(2),
        };
        let mut over = dataflow(101, vec![], get(50), 2, &[1]);
        over.indexes.insert(GlobalId(100), import);
        engine.create(over, before);
        assert_eq!(engine.rows(101, 2, before), vec![(row(1, 1), 1)]);
        engine.create(subscribe(102, true, None), before);
        let jump = before + 50;
        let difference = vec![(row(1, 1), jump, -1), (row(2, 2), jump, 1)];
        let write = compute::TableWrite {
            shard: ShardId(1),
            lost_before: Some(jump),
            updates: compute::Written::Rows(Arc::new(difference)),
        };
        engine.replica.commit(compute::TableChanges {
            upper: jump + 1,
            writes: vec![write],
        });
        for export in [100, 101] {
            assert_eq!(engine.rows(export, 2, jump), vec![(row(2, 2), 1)]);
            assert_eq!(refusal(engine.peek(export, 2, jump - 1)), Refusal::HoldLost);
        }
        // A subscription has missed changes, so it fails.
        engine.wait(|heard| !heard.failed.is_empty());
        let (id, error) = engine.heard.0.lock().unwrap().failed[0].clone();
        assert_eq!((id.0, error.is_compacted()), (102, true));
    }
}

/// Counts rows per value of the second column; a group's rows are spread over all workers.
fn grouped(export: u64) -> Dataflow {
    let counts = reduce(get(1), 2, &[1], vec![count_all()]);
    let sources = vec![(1, source(1, Mfp::identity(2)))];
    dataflow(export, sources, counts, 2, &[0])
}

fn negative_groups() -> u64 {
    host::metrics::counter("clusterd_negative_groups_total", "as the worker has it").get()
}

/// When a dataflow is dropped while it is fed, each worker stops with a different part of its
/// input. The results are neither returned to readers nor logged as an error. A running dataflow
/// with a negative number of rows is.
#[test]
#[ignore = "slow"]
fn a_dataflow_dropped_while_it_is_fed_is_neither_read_nor_reported_as_a_bug() {
    const ROWS: i64 = 50_000;
    const GROUPS: i64 = 5;
    for workers in [1, 2] {
        let mut engine = Engine::new(ReplicaConfig {
            workers,
            ..ReplicaConfig::default()
        });
        engine.create_table(1, (0..ROWS).map(|a| row(a, a % GROUPS)).collect());
        engine.create(copy(100), 1);
        let mut waiting = vec![];
        for round in 0..40 {
            let as_of = engine.upper() - 1;
            engine.create(grouped(200 + round), as_of.max(1));
            // These are the last rows of the snapshot. If their deletion is processed before they
            // are fed, the count becomes negative.
            let rows: Vec<Row> = (ROWS - 5_000..ROWS).map(|a| row(a, a % GROUPS)).collect();
            let change = |diff: i64| rows.iter().map(|r| (r.clone(), diff)).collect::<Vec<_>>();
            let ts = engine.commit(vec![(1, change(-1))]);
            waiting.push((round, engine.peek_with(|_| {}, 200 + round, 2, ts)));
            engine.command(Command::AllowCompaction {
                id: GlobalId(200 + round),
                frontier: None,
            });
            engine.commit(vec![(1, change(1))]);
            let refused = refusal(engine.peek(200 + round, 2, ts));
            assert_eq!(refused, Refusal::UnknownId);
        }
        for (round, answer) in waiting {
            match answer.recv().expect("answered") {
                PeekResponse::Refused(_) => {}
                PeekResponse::Rows(rows) => {
                    let mut rows = rows.rows;
                    rows.sort();
                    let left = ROWS - 5_000;
                    let wanted = (0..GROUPS).map(|g| (row(g, left / GROUPS), 1));
                    assert_eq!(rows, wanted.collect::<Vec<_>>(), "round {round}");
                }
                PeekResponse::Error(error) => panic!("{error}"),
            }
        }
        let last = engine.commit(vec![]);
        engine.wait_for(100, last);
        assert_eq!(negative_groups(), 0);
    }
    let mut engine = Engine::new(ReplicaConfig::default());
    engine.create_table(1, vec![]);
    engine.create(grouped(100), 1);
    let broken = engine.commit(vec![(1, vec![(row(1, 1), -1)])]);
    let PeekResponse::Error(error) = engine.peek(100, 2, broken) else {
        panic!("a row was removed that was not there");
    };
    assert_eq!(error.sqlstate, SqlState::INTERNAL_ERROR);
    let later = engine.commit(vec![]);
    engine.wait_for(100, later);
    assert_eq!(negative_groups(), 1);
}

/// Holds snapshots back. The first of two workers gets no rows yet, but continues its rounds; the
/// last one gets table 1 and blocks before table 2.
#[derive(Default)]
struct Gate {
    state: Mutex<GateState>,
    changed: Condvar,
}

#[derive(Default)]
struct GateState {
    last_worker_stands: bool,
    open: bool,
}

impl Gate {
    fn pass(&self, shard: ShardId) -> bool {
        let mut state = self.state.lock().unwrap();
        if std::thread::current().name() == Some("compute-0") {
            return state.open;
        }
        if shard == ShardId(2) {
            state.last_worker_stands = true;
            self.changed.notify_all();
            drop(self.changed.wait_while(state, |state| !state.open));
        }
        true
    }

    fn wait_for_last_worker(&self) {
        let state = self.state.lock().unwrap();
        let limit = Duration::from_secs(300);
        let moves = |state: &mut GateState| !state.last_worker_stands;
        let waited = self.changed.wait_timeout_while(state, limit, moves);
        assert!(!waited.unwrap().1.timed_out(), "table 2 was not read");
    }

    fn open(&self) {
        self.state.lock().unwrap().open = true;
        self.changed.notify_all();
    }
}

/// Only the worker that owns a key is asked for it. It may be the last to process the drop of the
/// dataflow; then it must answer with the other workers' rows included, or refuse.
#[test]
fn a_key_is_never_answered_without_the_rows_of_a_worker_that_has_dropped_the_dataflow() {
    const KEYS: i64 = 8;
    const ROWS_PER_KEY: i64 = 32;
    /// Rounds of a worker, in which it reports its progress to the other one.
    const ROUNDS: usize = 10;
    let mut engine = started(2);
    let rows = (0..KEYS * ROWS_PER_KEY).map(|n| row(n % KEYS, n));
    engine.create_table(1, rows.collect());
    engine.create_table(2, vec![]);
    let gate = Arc::new(Gate::default());
    let pace = Arc::clone(&gate);
    *engine.tables.pace.lock().unwrap() = Some(Arc::new(move |shard| pace.pass(shard)));
    let ts = engine.commit(vec![]);
    engine.create(copy(101), ts);
    let look_up = |engine: &mut Engine, keys: Vec<Row>| {
        engine.peek_with(|peek| peek.target.keys = Some(keys), 101, 2, ts)
    };
    let answers: Vec<_> = (0..KEYS)
        .map(|key| look_up(&mut engine, vec![Row::pack_slice(&[Datum::Int64(key)])]))
        .collect();
    for _ in 0..ROUNDS {
        engine.rows(100, 2, ts);
    }
    // Now the last worker lacks only the rows of the first one. While it is blocked it takes no
    // orders.
    let other = vec![(2, source(2, Mfp::identity(2)))];
    engine.create(dataflow(102, other, get(2), 2, &[0]), ts);
    gate.wait_for_last_worker();
    engine.command(Command::AllowCompaction {
        id: GlobalId(101),
        frontier: None,
    });
    for _ in 0..ROUNDS {
        // A lookup without keys goes to the first worker.
        let answer = look_up(&mut engine, vec![]).recv().expect("answered");
        assert_eq!(refusal(answer), Refusal::UnknownId);
    }
    gate.open();
    for (key, answer) in answers.into_iter().enumerate() {
        match answer.recv().expect("answered") {
            PeekResponse::Refused(refusal) => assert_eq!(refusal, Refusal::UnknownId),
            PeekResponse::Rows(rows) => {
                assert_eq!(rows.rows.len(), ROWS_PER_KEY as usize, "key {key}");
            }
            PeekResponse::Error(error) => panic!("{error}"),
        }
    }
}

#[test]
fn a_shutdown_refuses_what_waits() {
    let mut engine = started(2);
    let waiting = engine.peek_with(|_| {}, 100, 2, 1_000);
    engine.replica.shutdown();
    assert_eq!(refusal(waiting.recv().unwrap()), Refusal::Stopping);
}

/// Commits wait for dataflows that fall behind, but not for one that is still reading its snapshot.
#[test]
fn a_view_that_is_being_built_holds_no_commits_back() {
    for workers in [1, 2] {
        let mut engine = started(workers);
        *engine.tables.pace.lock().unwrap() = Some(Arc::new(|_| false));
        let mut last = engine.commit(vec![]);
        engine.create(copy(101), last);
        for n in 0..2_000 {
            last = engine.commit(vec![(1, vec![(row(n, n), 1)])]);
        }
        assert_eq!(engine.rows(100, 2, last).len(), 2_000);
        assert!(engine.replica.worker_queue_length() < 1_000);
    }
}

/// Each planted bug must make the corresponding test fail.
#[cfg(debug_assertions)]
#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_bugs_are_caught() {
    let bugs: [(_, fn()); 5] = [
        ("h6", compaction_waits_for_peeks_that_were_accepted),
        ("h7s", peeks_read_the_past_until_it_may_be_forgotten),
        (
            "h9",
            a_new_leader_keeps_equal_plans_and_older_ones_are_refused,
        ),
        ("h34", peeks_wait_for_the_command_that_they_follow),
        ("h36", lost_history_is_refused_and_the_difference_taken),
    ];
    engine::check_planted_bugs("replica::planted_bugs_are_caught", &bugs);
}
