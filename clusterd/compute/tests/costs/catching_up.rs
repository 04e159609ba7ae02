//! A view that is behind computes the times that nobody can read as one, and all others exactly.

use super::*;
use plan::ScalarExpr;
use plan::lir::TopKPlan;
use std::ops::Range;
use std::sync::{Mutex, mpsc};

/// A commit that blocks the worker that feeds it first, until it is released.
struct Blocking {
    entered: mpsc::Sender<()>,
    release: Mutex<Option<mpsc::Receiver<()>>>,
}

impl compute::TableUpdates for Blocking {
    fn rows(&self) -> usize {
        1
    }

    fn visit(&self, _: Range<usize>, _: u64, _: usize, _: &mut dyn FnMut(repr::RowRef, u64, Diff)) {
        let release = self.release.lock().unwrap().take();
        if let Some(release) = release {
            self.entered.send(()).unwrap();
            let _ = release.recv();
        }
    }
}

/// Stops one worker in an empty write to a table. Orders pile up there until the result is dropped.
fn block(engine: &Engine, table: u64) -> mpsc::Sender<()> {
    let ((entered, has_entered), (releaser, release)) = (mpsc::channel(), mpsc::channel());
    let release = Mutex::new(Some(release));
    let writes = vec![compute::TableWrite {
        shard: repr::ShardId(table),
        lost_before: None,
        updates: compute::Written::Rows(Arc::new(Blocking { entered, release })),
    }];
    let upper = engine.upper();
    (engine.replica).commit(compute::TableChanges { upper, writes });
    has_entered.recv().unwrap();
    releaser
}

fn grant(engine: &mut Engine, id: u64, ts: u64) {
    let (id, frontier) = (GlobalId(id), Some(ts));
    engine.command(Command::AllowCompaction { id, frontier });
}

/// Replaces the row `(0, n)` of table 1 by `(0, n + 1)`.
fn increment(engine: &Engine, n: i64) -> u64 {
    engine.commit(vec![(1, vec![(row(0, n), -1), (row(0, n + 1), 1)])])
}

/// Views in which a change of the row of table 1 changes a row for each of table 2.
fn expensive() -> [Node; 2] {
    let pairs = || join(1, 2, [3, 1], false);
    let first = TopKPlan {
        arity: 2,
        group_key: vec![0],
        order_key: vec![],
        limit: Some(ScalarExpr::literal(Datum::Int64(1), SqlType::Int64)),
        offset: 0,
    };
    let input = Box::new(pairs());
    [pairs(), Node::TopK { input, plan: first }]
}

#[test]
fn commits_that_wait_to_be_fed_cost_as_much_as_one() {
    const MATCHES: i64 = 4_000;
    for node in expensive() {
        let [one, many] = [1, 150].map(|commits| {
            let (mut engine, clock) = counted(1, 0);
            engine.create_table(1, vec![row(0, 0)]);
            engine.create_table(2, (0..MATCHES).map(|n| row(0, n)).collect());
            let built = engine.commit(vec![]);
            engine.create(view(101, &[1, 2], &[], node.clone()), built);
            engine.wait_for(101, built);
            let blocked = block(&engine, 1);
            let last = (0..commits).map(|n| increment(&engine, n)).max().unwrap();
            grant(&mut engine, 101, last);
            // Taking and feeding a commit reads the clock, too.
            let before = clock.reads.load(Ordering::Relaxed) + 3 * commits as u64;
            drop(blocked);
            let found = engine.rows(101, 2, last);
            assert_eq!(found.len(), MATCHES as usize);
            assert_eq!(found[0], (row(0, commits), 1));
            clock.reads.load(Ordering::Relaxed).saturating_sub(before)
        });
        assert!(many <= 4 * one, "{many} against {one}");
    }
}

/// The commits have long been passed to the operator when the grant comes.
#[test]
fn commits_that_wait_in_an_operator_are_computed_together() {
    use plan::window::Frame;
    use plan::{WindowExpr, WindowFunc};
    const ROWS: i64 = 2_000;
    const COMMITS: i64 = 150;
    let plan = plan::lir::WindowPlan {
        arity: 2,
        partition_key: vec![],
        order_key: vec![],
        functions: vec![WindowExpr {
            func: WindowFunc::CumeDist,
            args: vec![],
            frame: Frame::default(),
        }],
    };
    let input = Box::new(get(1));
    let input = Box::new(Node::Window { input, plan });
    let mfp = project(3, &[0, 1]);
    // A step computes one piece of the partition.
    let (mut engine, clock) = counted(1, 300_000);
    engine.create_table(1, (0..ROWS).map(|n| row(n, 0)).collect());
    engine.create_table(2, vec![]);
    let built = engine.commit(vec![]);
    engine.create(view(101, &[1], &[], Node::Mfp { input, mfp }), built);
    engine.create(view(102, &[2], &[], get(2)), built);
    engine.wait_for(101, built);
    let work = || clock.reads.load(Ordering::Relaxed);
    let before = work();
    let ts = increment(&engine, 0);
    assert_eq!(engine.rows(101, 2, ts).len(), ROWS as usize);
    let one = work() - before;

    // Fed in one piece, as after a jump.
    let first = engine.upper();
    let last = first + COMMITS as u64 - 1;
    let update = |(ts, n)| [(row(0, n), ts, -1), (row(0, n + 1), ts, 1)];
    let updates: Vec<_> = (first..=last).zip(1..).flat_map(update).collect();
    let writes = vec![compute::TableWrite {
        shard: repr::ShardId(1),
        lost_before: None,
        updates: compute::Written::Rows(Arc::new(updates)),
    }];
    let blocked = block(&engine, 2);
    let upper = last + 1;
    (engine.replica).commit(compute::TableChanges { upper, writes });
    engine.close(upper);
    drop(blocked);
    engine.wait_for(101, first);
    let blocked = block(&engine, 2);
    let reached = engine.heard.0.lock().unwrap().uppers[&GlobalId(101)];
    assert!(reached < Some(last - 30), "the view is not behind");
    grant(&mut engine, 101, last);
    let before = work();
    drop(blocked);
    assert_eq!(engine.rows(101, 2, last)[0], (row(0, 1 + COMMITS), 1));
    let many = work() - before;
    // Taking up the updates of each time costs a few steps, too. At least 30 times were left.
    assert!(many <= 10 * one, "{many} against {one}");
}

/// What needs a time before the grant of view 101.
#[derive(Clone, Copy, Debug)]
enum Reader {
    /// Nothing: the grant itself stays behind.
    Granted,
    Peek,
    Importer,
    /// An importer of an importer that has been dropped.
    BehindDropped,
    Subscriber,
}

#[test]
pub fn times_that_can_be_read_are_not_skipped() {
    use Reader::*;
    const COMMITS: i64 = 20;
    const READ: i64 = 7;
    let readers = [Granted, Peek, Importer, BehindDropped, Subscriber];
    for (reader, workers) in readers.into_iter().flat_map(|r| [(r, 1), (r, 3)]) {
        let (mut engine, _) = counted(workers, 0);
        engine.create_table(1, vec![row(0, 0)]);
        engine.create_table(2, (0..9).map(|n| row(0, n)).collect());
        let built = engine.commit(vec![]);
        let [_, node] = expensive();
        engine.create(view(101, &[1, 2], &[], node), built);
        let mut importer = view(102, &[], &[101], through(101, project(2, &[0, 1])));
        let read = match reader {
            Granted | Peek => 101,
            Importer => {
                engine.create(importer, built);
                102
            }
            BehindDropped => {
                engine.create(importer, built);
                engine.create(view(103, &[], &[102], get(102)), built);
                let (id, frontier) = (GlobalId(102), None);
                engine.command(Command::AllowCompaction { id, frontier });
                103
            }
            Subscriber => {
                let (types, with_snapshot) = (types(2), true);
                importer.exports[0].kind = ExportKind::Subscribe {
                    types,
                    with_snapshot,
                };
                engine.create(importer, built);
                101
            }
        };
        let (ts, last) = (built + READ as u64, built + COMMITS as u64);
        let waiting = matches!(reader, Peek).then(|| engine.peek_with(|_| {}, 101, 2, ts));
        // Peeks are accepted in order, so the one above has been accepted after this.
        engine.rows(read, 2, built);
        let blocked = block(&engine, 1);
        for n in 0..COMMITS {
            increment(&engine, n);
        }
        match reader {
            Granted => grant(&mut engine, 101, ts),
            Peek | Subscriber => grant(&mut engine, 101, last),
            Importer | BehindDropped => {
                grant(&mut engine, read, ts);
                grant(&mut engine, 101, last);
            }
        }
        drop(blocked);
        let expected = |n| (0..9).map(|key| (row(key, n), 1)).collect::<Vec<_>>();
        assert_eq!(engine.rows(read, 2, last), expected(COMMITS));
        let mut found = match (reader, waiting.map(|answer| answer.recv())) {
            (Peek, Some(Ok(PeekResponse::Rows(found)))) => found.rows,
            (Peek, other) => panic!("{other:?}"),
            (Granted | Importer | BehindDropped, _) => engine.rows(read, 2, ts),
            (Subscriber, _) => inserted_at(&engine, ts),
        };
        found.sort();
        assert_eq!(found, expected(READ), "{reader:?} with {workers} workers");
    }
}

/// The rows that the subscriber sees appear at a time.
fn inserted_at(engine: &Engine, ts: u64) -> Vec<(Row, Diff)> {
    engine.wait(|heard| heard.subscribed.iter().any(|(_, b)| b.upper > Some(ts)));
    let heard = engine.heard.0.lock().unwrap();
    let updates = (heard.subscribed.iter()).flat_map(|(_, batch)| batch.updates.clone().unwrap());
    let inserted = updates.filter(|(time, _, diff)| *time == ts && *diff > 0);
    inserted.map(|(_, row, diff)| (row, diff)).collect()
}
