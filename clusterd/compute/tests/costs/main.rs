//! A write costs work only in the dataflows that it changes, and memory is reported as it is.
//!
//! Work is counted, not timed: a worker reads its clock in every round, for every activation of an
//! operator and after every piece of work.

mod catching_up;
#[path = "../support/counting_clock.rs"]
mod counting_clock;
#[path = "../support/engine.rs"]
mod engine;
mod idle;
#[path = "../support/lir.rs"]
mod lir;
mod memory;
#[path = "../support/random.rs"]
mod random;

use compute::ReplicaConfig;
use counting_clock::{CountingClock, counted};
use engine::Engine;
use lir::*;
use plan::lir::{DeltaPath, ExportKind, IndexImport, JoinPlan, Node};
use plan::mfp::TemporalBound;
use plan::{Dataflow, Mfp};
use protocol::compute::{Command, PeekResponse};
use random::Random;
use repr::{Datum, Diff, GlobalId, Row, SqlType};
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

/// The work of a write and of reading the views afterwards: the median of several.
fn work_per_write(
    (engine, clock): &mut (Engine, Arc<CountingClock>),
    views: &[u64],
    write: impl Fn(i64) -> (u64, Vec<(Row, Diff)>),
) -> u64 {
    let mut costs = vec![];
    for n in 0..9 {
        let before = clock.reads.load(Ordering::Relaxed);
        let ts = engine.commit(vec![write(n)]);
        let ask = |view: &u64| engine.peek_with(|peek| peek.limit = Some(1), *view, 2, ts);
        for answer in views.iter().map(ask).collect::<Vec<_>>() {
            assert!(matches!(answer.recv(), Ok(PeekResponse::Rows(_))));
        }
        costs.push(clock.reads.load(Ordering::Relaxed) - before);
    }
    costs.sort_unstable();
    costs[costs.len() / 2]
}

/// A view of two columns. It reads these tables, and these views by their first column.
fn view(id: u64, tables: &[u64], views: &[u64], node: Node) -> Dataflow {
    let whole = |table: &u64| (*table, source(*table, Mfp::identity(2)));
    let mut view = dataflow(id, tables.iter().map(whole).collect(), node, 2, &[0]);
    for on in views.iter().map(|id| GlobalId(*id)) {
        let (key, types) = (cols(&[0]), types(2));
        view.indexes.insert(on, IndexImport { on, key, types });
    }
    view
}

/// Joins on the first columns; `output` chooses from the columns of both inputs.
fn join(left: u64, right: u64, output: [usize; 2], is_delta: bool) -> Node {
    let lookup = |input, closure| vec![stage((input, 2, &[0]), (2, &[0]), closure)];
    let path = |source: usize| {
        let is_read = output.contains(&(2 * source + 1));
        DeltaPath {
            source,
            source_key: cols(&[0]),
            initial: project(2, &[0, usize::from(is_read)]),
            stages: lookup(1 - source, project(4, &output.map(|c| c ^ (2 * source)))),
        }
    };
    let plan = if is_delta {
        JoinPlan::Delta {
            paths: vec![path(0), path(1)],
        }
    } else {
        JoinPlan::Linear {
            start: 0,
            initial: Mfp::identity(2),
            stages: lookup(1, project(4, &output)),
        }
    };
    let inputs = [left, right].map(|id| arranged(get(id), 2, &[0])).into();
    Node::Join { inputs, plan }
}

/// Rows are present before the time in their second column.
fn expiring(arity: usize) -> Mfp {
    let until = call(
        "cast_int8_to_mz_timestamp",
        vec![col(1)],
        SqlType::MzTimestamp,
    );
    Mfp {
        temporal: vec![TemporalBound::Until(until)],
        ..Mfp::identity(arity)
    }
}

fn through(input: u64, mfp: Mfp) -> Node {
    let input = Box::new(get(input));
    Node::Mfp { input, mfp }
}

/// Views from 1000 on join table 1, and those from 2000 on table 2, with one shared index.
fn star(workers: usize, nanos_per_read: u64, sizes: [u64; 2]) -> (Engine, Arc<CountingClock>) {
    let (mut engine, clock) = counted(workers, nanos_per_read);
    (1..=4).for_each(|table| engine.create_table(table, vec![row(0, 0)]));
    engine.create(view(100, &[3], &[], get(3)), 1);
    let ts = engine.commit(vec![]);
    for (table, size) in [1, 2].into_iter().zip(sizes) {
        for id in (1000 * table..).take(size as usize) {
            let node = join(table, 100, [1, 3], id % 2 == 0);
            engine.create(view(id, &[table], &[100], node), ts);
            assert_eq!(engine.rows(id, 2, ts), [(row(0, 0), 1)]);
        }
    }
    (engine, clock)
}

#[test]
fn a_write_costs_nothing_in_views_that_do_not_depend_on_it() {
    for workers in [1, 2] {
        let [alone, among_many] = [1, 100].map(|others| {
            let mut star = star(workers, 0, [4, others]);
            let views = [1000, 1001, 1002, 1003, 2000];
            [1, 4].map(|table| work_per_write(&mut star, &views, |n| (table, vec![(row(0, n), 1)])))
        });
        // The number of rounds depends on when the peeks arrive.
        let slack = 100;
        for (alone, among_many) in alone.into_iter().zip(among_many) {
            assert!(
                among_many <= 2 * alone + slack,
                "{among_many} against {alone} with {workers} workers"
            );
        }
    }
}

#[test]
fn a_write_costs_the_same_in_each_view_that_reads_it() {
    // At 40 microseconds per read, every operator ends its first activation with a backlog.
    for nanos_per_read in [5_000, 40_000] {
        let [few, many] = [12, 96].map(|size| {
            let views: Vec<u64> = (1000..1000 + size).collect();
            let mut star = star(1, nanos_per_read, [size, 0]);
            work_per_write(&mut star, &views, |n| (1, vec![(row(0, n), 1)])) / size
        });
        assert!(many <= 2 * few, "{many} against {few} at {nanos_per_read}");
    }
}

#[test]
fn an_update_of_a_column_that_is_not_read_is_not_joined() {
    for (is_delta, is_left) in [(true, true), (true, false), (false, true), (false, false)] {
        let [few, many] = [10, 20_000].map(|matches| {
            let mut counted = counted(1, 0);
            let engine = &mut counted.0;
            engine.create_table(1, vec![row(0, 0)]);
            engine.create_table(2, (0..matches).map(|n| row(0, n)).collect());
            engine.create(view(101, &[1], &[], get(1)), 1);
            engine.create(view(102, &[2], &[], get(2)), 1);
            let node = if is_left {
                join(101, 102, [0, 3], is_delta)
            } else {
                join(102, 101, [0, 1], is_delta)
            };
            engine.create(view(103, &[], &[101, 102], node), 1);
            let update = |n| (1, vec![(row(0, n), -1), (row(0, n + 1), 1)]);
            let work = work_per_write(&mut counted, &[103], update);
            let last = counted.0.upper() - 1;
            assert_eq!(counted.0.rows(103, 2, last).len(), matches as usize);
            work
        });
        assert!(
            many <= 2 * few,
            "{many} against {few}, {is_delta}, {is_left}"
        );
    }
}

/// Views over tables 1 to 3 and over each other: id, tables, views and plan.
fn layers() -> Vec<(u64, Vec<u64>, Vec<u64>, Node)> {
    let counts = |input| reduce(get(input), 2, &[0], vec![count_all()]);
    vec![
        (101, vec![1], vec![], get(1)),
        (102, vec![2], vec![], counts(2)),
        // Exports the trace that it imports.
        (103, vec![], vec![101], get(101)),
        (104, vec![], vec![102, 103], join(102, 103, [0, 1], true)),
        (105, vec![3], vec![104], join(3, 104, [1, 2], false)),
        (106, vec![], vec![101], through(101, expiring(2))),
        (107, vec![], vec![102, 106], join(106, 102, [0, 3], false)),
        (108, vec![], vec![105], counts(105)),
    ]
}

type Contents = BTreeMap<u64, Vec<(Row, Diff)>>;

/// The tables and all views at a time, by the interpreter.
fn contents(tables: &Contents, ts: u64) -> Contents {
    let mut all = tables.clone();
    for (id, tables, views, node) in layers() {
        let meaning = view(id, &[tables, views].concat(), &[], node);
        let rows = lir_interpreter::content(&meaning, &all, ts).unwrap();
        all.insert(id, rows);
    }
    all
}

/// Inserts, deletes or updates a row.
fn change(random: &mut Random, rows: &mut Vec<(Row, Diff)>) -> Vec<(Row, Diff)> {
    let mut updates = vec![];
    if !rows.is_empty() && random.below(2) == 0 {
        let (old, _) = rows.swap_remove(random.below(rows.len() as u64) as usize);
        updates.push((old, -1));
    }
    if updates.is_empty() || random.below(2) == 0 {
        let new = row(random.below(3) as i64, random.below(150) as i64);
        rows.push((new.clone(), 1));
        updates.push((new, 1));
    }
    updates
}

#[test]
fn idle_views_are_right_at_every_time() {
    for seed in 1..=4 {
        let mut random = Random(seed);
        let (mut engine, _) = counted(1 + seed as usize % 3, [0, 300_000][seed as usize % 2]);
        let mut tables: Contents = (1..=4).map(|table| (table, vec![])).collect();
        (1..=4).for_each(|table| engine.create_table(table, vec![]));
        let (mut unbuilt, mut built) = (layers().into_iter(), vec![]);
        let (mut history, mut answers) = (BTreeMap::new(), vec![]);
        for round in 0..80 {
            let table = 1 + random.below(4);
            let rows = tables.get_mut(&table).unwrap();
            let ts = engine.commit(vec![(table, change(&mut random, rows))]);
            engine.close(ts + 1 + random.below(3));
            let last = engine.upper() - 1;
            history.extend((ts..=last).map(|ts| (ts, contents(&tables, ts))));
            if round % 3 == 0
                && let Some((id, tables, views, node)) = unbuilt.next()
            {
                engine.create(view(id, &tables, &views, node), ts);
                built.push((id, ts));
            }
            if round == 30 {
                let mut follower = view(109, &[], &[108], get(108));
                let (types, with_snapshot) = (types(2), true);
                follower.exports[0].kind = ExportKind::Subscribe {
                    types,
                    with_snapshot,
                };
                engine.create(follower, ts);
            }
            if round == 60 {
                // Its importers keep it running.
                let (id, frontier) = (GlobalId(built.remove(1).0), None);
                check(&mut answers, &history, seed);
                engine.command(Command::AllowCompaction { id, frontier });
            }
            let at = random.below(built.len() as u64) as usize;
            let (id, since) = built[at];
            // Sometimes at a time that is not complete yet, and by key, which asks one worker.
            let ahead = if round < 79 { random.below(2) } else { 0 };
            let ts = (last + ahead)
                .saturating_sub(random.below(2) * 4)
                .max(since);
            let key = (random.below(2) == 0).then(|| random.below(3) as i64);
            let keys = key.map(|key| vec![Row::pack_slice(&[Datum::Int64(key)])]);
            let answer = engine.peek_with(|peek| peek.target.keys = keys, id, 2, ts);
            answers.push((id, ts, key, answer));
            if ts <= last && random.below(3) > 0 {
                check(&mut answers, &history, seed);
                built[at].1 = ts;
                // Later views are built at later times.
                let (id, frontier) = (GlobalId(id), Some(ts));
                engine.command(Command::AllowCompaction { id, frontier });
            }
        }
        check(&mut answers, &history, seed);
        let upper = engine.upper();
        engine.wait(|heard| {
            heard
                .subscribed
                .iter()
                .any(|(_, batch)| batch.upper == Some(upper))
        });
        let heard = engine.heard.0.lock().unwrap();
        let mut followed: BTreeMap<Row, Diff> = BTreeMap::new();
        for (_, batch) in &heard.subscribed {
            for (_, row, diff) in batch.updates.clone().unwrap() {
                *followed.entry(row).or_default() += diff;
            }
            followed.retain(|_, count| *count != 0);
            let expected = &history[&(batch.upper.unwrap() - 1)][&108];
            assert_eq!(&Vec::from_iter(followed.clone()), expected, "seed {seed}");
        }
    }
}

/// Compares the answers to peeks (of a view, at a time, by a key) with the history.
fn check(
    answers: &mut Vec<(u64, u64, Option<i64>, engine::Answer)>,
    history: &BTreeMap<u64, Contents>,
    seed: u64,
) {
    for (id, ts, key, answer) in answers.drain(..) {
        let mut expected = history[&ts][&id].clone();
        let has_key = |row: &Row, key| row.iter().next() == Some(Datum::Int64(key));
        expected.retain(|(row, _)| key.is_none_or(|key| has_key(row, key)));
        let Ok(PeekResponse::Rows(mut found)) = answer.recv() else {
            panic!("seed {seed}: no rows of {id} at {ts}")
        };
        found.rows.sort();
        assert_eq!(found.rows, expected, "seed {seed}: {id} at {ts}");
    }
}

#[test]
fn a_view_is_not_idle_before_it_has_processed_its_last_write() {
    const ROWS: i64 = 2_000;
    // Each operator does one piece in a step, so the write takes many steps after it is fed.
    let (mut engine, _) = counted(1, 300_000);
    engine.create_table(1, vec![]);
    let counts = reduce(get(1), 2, &[0], vec![count_all()]);
    let built = engine.commit(vec![]);
    engine.create(view(101, &[1], &[], counts), built);
    assert_eq!(engine.rows(101, 2, built), []);
    let answer = engine.peek_with(|_| {}, 101, 2, built + 1);
    engine.commit(vec![(1, (0..ROWS).map(|n| (row(n, 0), 1)).collect())]);
    let Ok(PeekResponse::Rows(found)) = answer.recv() else {
        panic!("no rows")
    };
    assert_eq!(found.rows.len(), ROWS as usize);
}

/// Each planted bug must make the corresponding test fail.
#[cfg(debug_assertions)]
#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_bugs_of_skipped_work_are_caught() {
    let bugs: [(_, fn()); 2] = [
        (
            "h6i",
            a_view_is_not_idle_before_it_has_processed_its_last_write,
        ),
        ("h7f", catching_up::times_that_can_be_read_are_not_skipped),
    ];
    engine::check_planted_bugs("planted_bugs_of_skipped_work_are_caught", &bugs);
}

#[test]
fn idle_views_report_their_frontiers() {
    for workers in [1, 2] {
        let mut engine = Engine::new(ReplicaConfig {
            workers,
            ..ReplicaConfig::default()
        });
        (1..=2).for_each(|table| engine.create_table(table, vec![row(0, 0)]));
        engine.create(view(101, &[1], &[], get(1)), 1);
        engine.create(view(102, &[], &[101], get(101)), 1);
        let built = engine.commit(vec![]);
        engine.wait_for(102, built);
        let ts = engine.commit(vec![(2, vec![(row(1, 1), 1)])]);
        let (id, frontier) = (GlobalId(102), Some(ts));
        engine.command(Command::AllowCompaction { id, frontier });
        engine.wait_for(101, ts);
        engine.wait_for(102, ts);
        engine.wait(|heard| heard.sinces[&id] == ts);
    }
}

/// Counts the bytes that the threads hold that have set `IS_MEASURED`.
struct Measuring;

#[global_allocator]
static ALLOCATOR: Measuring = Measuring;
static HELD_BYTES: AtomicI64 = AtomicI64::new(0);

thread_local! {
    static IS_MEASURED: Cell<bool> = const { Cell::new(false) };
}

// SAFETY: all requests are passed on unchanged, and counting does not allocate.
unsafe impl GlobalAlloc for Measuring {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if IS_MEASURED.get() {
            HELD_BYTES.fetch_add(layout.size() as i64, Ordering::Relaxed);
        }
        // SAFETY: the caller's duties are the same.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        if IS_MEASURED.get() {
            HELD_BYTES.fetch_sub(layout.size() as i64, Ordering::Relaxed);
        }
        // SAFETY: `System` has allocated it with this layout.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[test]
fn a_temporal_filter_on_several_workers_frees_deleted_rows() {
    let mut engine = Engine::new(ReplicaConfig {
        workers: 3,
        ..ReplicaConfig::default()
    });
    let text = "x".repeat(2000);
    let rows = (0..2000).map(|n| {
        Row::pack_slice(&[
            Datum::Int64(0),
            Datum::Int64(1_000 + n),
            Datum::String(&text),
        ])
    });
    engine.create_table(1, rows.clone().collect());
    let ts = engine.commit(vec![]);
    let count = reduce(get(1), 3, &[0], vec![count_all()]);
    engine.create(
        dataflow(100, vec![(1, source(1, expiring(3)))], count, 2, &[0]),
        ts,
    );
    // Memory is measured at intervals.
    let await_bytes = |engine: &Engine, wanted: std::ops::Range<u64>| {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !wanted.contains(&engine.replica.arrangement_bytes()) {
            assert!(Instant::now() < deadline, "the bytes are not in {wanted:?}");
            std::thread::yield_now();
        }
    };
    await_bytes(&engine, 4_000_000..u64::MAX);
    engine.commit(vec![(1, rows.map(|row| (row, -1)).collect())]);
    await_bytes(&engine, 0..1_000_000);
}

#[test]
fn a_temporal_filter_reports_its_memory() {
    const ROWS: i64 = 10_000;
    let _alone = memory::measure_alone();
    for (stride, width) in [(1, 0), (7919, 0), (1, 200)] {
        let mut engine = Engine::new(ReplicaConfig::default());
        let text = "x".repeat(width);
        let of = |n: i64| {
            let until = Datum::Int64(1_000 + n * stride % ROWS);
            Row::pack_slice(&[Datum::Int64(0), until, Datum::String(&text)])
        };
        engine.create_table(1, (0..ROWS).map(of).collect());
        *engine.tables.pace.lock().unwrap() = Some(Arc::new(|_| {
            if !IS_MEASURED.replace(true) {
                HELD_BYTES.store(0, Ordering::Relaxed);
            }
            true
        }));
        let count = reduce(get(1), 3, &[0], vec![count_all()]);
        let ts = engine.commit(vec![]);
        engine.create(
            dataflow(100, vec![(1, source(1, expiring(3)))], count, 2, &[0]),
            ts,
        );
        assert_eq!(engine.rows(100, 2, ts), [(row(0, ROWS), 1)]);
        // Memory is measured at intervals, and buffers are freed later.
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let held = HELD_BYTES.load(Ordering::Relaxed) as u64;
            let reported = engine.replica.arrangement_bytes();
            if reported.abs_diff(held) <= held / 5 {
                break;
            }
            assert!(Instant::now() < deadline, "{reported} of {held}");
            std::thread::sleep(Duration::from_millis(10));
        }
        engine.replica.shutdown();
    }
}
