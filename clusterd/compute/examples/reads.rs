//! Measures how long reads of a small view wait while the same worker is busy.
//!
//! `reads [join|careless|index|distinct|update]`: without an argument, all of them in turn. A
//! lookup is sent every two milliseconds. Prints the CPU time of the worker's steps, during which
//! it answers no reads, and the latency of lookups, which also depends on other load on the
//! machine.

#[path = "../tests/support/engine.rs"]
mod engine;
#[path = "../tests/support/lir.rs"]
mod lir;

use compute::{ReplicaConfig, ReplicaHandle};
use engine::{Engine, Packed};
use host::{Begin, Next, Routine, Spawn, TaskHandle, ThreadHandle, TokioSpawn};
use lir::*;
use plan::agg::AggregateFunc;
use plan::lir::{JoinPlan, Node};
use plan::{Dataflow, Mfp};
use protocol::compute::{Epoch, Peek, PeekId, PeekResponse, PeekTarget};
use repr::{Datum, GlobalId, Row};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// The allocator of the clusterd binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const ROWS: u64 = 1_000_000;
const UPDATED: u64 = 100_000;
const SMALL: u64 = 1000;
const READ_EVERY: Duration = Duration::from_millis(2);
/// Interval between commits that only advance time.
const TICK: Duration = Duration::from_millis(5);

/// How long the careless view is built; its rows would never fit.
const CARELESS: Duration = Duration::from_secs(10);

#[repr(C)]
struct Timespec {
    seconds: i64,
    nanos: i64,
}

unsafe extern "C" {
    fn clock_gettime(clock: i32, time: *mut Timespec) -> i32;
}

/// CPU time of this thread, independent of other load on the machine.
fn processor_time() -> Duration {
    const THREAD_CPUTIME: i32 = 3;
    let mut time = Timespec {
        seconds: 0,
        nanos: 0,
    };
    // SAFETY: on 64-bit Linux this is the layout of the C type, and the call writes nothing else.
    assert_eq!(unsafe { clock_gettime(THREAD_CPUTIME, &mut time) }, 0);
    Duration::new(time.seconds as u64, time.nanos as u32)
}

/// No step should take longer.
const LONG: Duration = Duration::from_millis(5);

#[derive(Default)]
struct Steps {
    count: AtomicU64,
    long: AtomicU64,
    longest_nanos: AtomicU64,
}

impl Steps {
    fn note(&self, took: Duration) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.long
            .fetch_add(u64::from(took > LONG), Ordering::Relaxed);
        let nanos = took.as_nanos() as u64;
        self.longest_nanos.fetch_max(nanos, Ordering::Relaxed);
    }

    fn reset(&self) {
        for number in [&self.count, &self.long, &self.longest_nanos] {
            number.store(0, Ordering::Relaxed);
        }
    }
}

/// Records how long the steps of each routine take.
struct Watching {
    spawner: TokioSpawn,
    steps: Arc<Steps>,
}

struct Watched {
    routine: Box<dyn Routine>,
    steps: Arc<Steps>,
}

impl Watched {
    fn watch<R>(&mut self, step: impl FnOnce(&mut dyn Routine) -> R) -> R {
        let before = processor_time();
        let result = step(&mut *self.routine);
        self.steps.note(processor_time() - before);
        result
    }
}

impl Routine for Watched {
    fn turn(&mut self) -> Next {
        self.watch(|routine| routine.turn())
    }

    fn wait(&mut self, at_most: Option<Duration>) -> bool {
        self.watch(|routine| routine.wait(at_most))
    }
}

impl Spawn for Watching {
    fn spawn(&self, name: &'static str, future: host::BoxFuture<'static, ()>) -> TaskHandle {
        self.spawner.spawn(name, future)
    }

    fn spawn_blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> TaskHandle {
        self.spawner.spawn_blocking(name, work)
    }

    fn spawn_thread(
        &self,
        name: &str,
        work: Box<dyn FnOnce() + Send>,
    ) -> std::io::Result<ThreadHandle> {
        self.spawner.spawn_thread(name, work)
    }

    fn spawn_routine(&self, name: &str, begin: Begin) -> std::io::Result<ThreadHandle> {
        let steps = Arc::clone(&self.steps);
        let watched = move |waker| -> Box<dyn Routine> {
            Box::new(Watched {
                routine: begin(waker),
                steps,
            })
        };
        self.spawner.spawn_routine(name, Box::new(watched))
    }
}

/// Looks up rows of the small view until stopped; returns the latency of each lookup.
struct Reader {
    replica: ReplicaHandle,
    epoch: Epoch,
    /// The time to read at.
    now: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
}

impl Reader {
    fn run(self) -> Vec<Duration> {
        let mfp = Arc::new(Mfp::identity(2));
        let (reply, answers) = mpsc::channel();
        let mut sent = 0;
        while !self.stop.load(Ordering::Relaxed) {
            let peek = Peek {
                id: PeekId(1_000_000 + sent),
                epoch: self.epoch,
                after: 0,
                target: PeekTarget {
                    id: GlobalId(100),
                    keys: Some(vec![Row::pack_slice(&[Datum::Int64(
                        sent as i64 % SMALL as i64,
                    )])]),
                },
                ts: self.now.load(Ordering::Acquire),
                mfp: Arc::clone(&mfp),
                limit: None,
                bytes_max: 1 << 20,
            };
            let (reply, began) = (reply.clone(), Instant::now());
            let answer = move |response| {
                let found = matches!(response, PeekResponse::Rows(rows) if rows.rows.len() == 1);
                assert!(found, "a row is read");
                let _ = reply.send(began.elapsed());
            };
            engine::peers::peek_process(&self.replica, peek, Box::new(answer));
            sent += 1;
            std::thread::sleep(READ_EVERY);
        }
        answers.iter().take(sent as usize).collect()
    }
}

fn wide(id: u64, value: u64) -> Row {
    Row::pack_slice(&[
        Datum::Int64(id as i64),
        Datum::Int64((id % 1000) as i64),
        Datum::Int64(value as i64),
        Datum::String("some text of the row"),
    ])
}

/// A join with ten million matches, which are counted.
fn join() -> Dataflow {
    let sources = vec![
        (2, source(2, project(4, &[0, 1]))),
        (3, source(3, project(2, &[0, 1]))),
    ];
    let join = Node::Join {
        inputs: vec![get(2), arranged(get(3), 2, &[0])],
        plan: JoinPlan::Linear {
            start: 0,
            initial: Mfp::identity(2),
            stages: vec![stage((1, 2, &[0]), (2, &[1]), project(4, &[1, 3]))],
        },
    };
    dataflow(
        101,
        sources,
        reduce(join, 2, &[1], vec![count_all()]),
        2,
        &[0],
    )
}

/// A view that joins a table with itself: a billion rows.
fn careless() -> Dataflow {
    let sources = vec![(2, source(2, project(4, &[0, 1, 2])))];
    let join = Node::Join {
        inputs: vec![arranged(get(2), 3, &[1]), arranged(get(2), 3, &[1])],
        plan: JoinPlan::Linear {
            start: 0,
            initial: Mfp::identity(3),
            stages: vec![stage((1, 3, &[1]), (3, &[1]), project(5, &[0, 3, 4]))],
        },
    };
    dataflow(101, sources, join, 3, &[0, 1, 2])
}

fn index() -> Dataflow {
    dataflow(101, vec![(2, source(2, Mfp::identity(4)))], get(2), 4, &[0])
}

fn distinct() -> Dataflow {
    let sources = vec![(2, source(2, project(4, &[0, 3])))];
    dataflow(101, sources, reduce(get(2), 2, &[0, 1], vec![]), 2, &[0])
}

fn sums() -> Dataflow {
    let aggregates = vec![agg(AggregateFunc::SumInt8, col(2)), count_all()];
    let sources = vec![(2, source(2, Mfp::identity(4)))];
    dataflow(102, sources, reduce(get(2), 4, &[1], aggregates), 3, &[0])
}

fn measure(what: &str) {
    let steps = Arc::new(Steps::default());
    let clock = Arc::new(host::RealClock::new());
    let mut engine = Engine::on(clock, ReplicaConfig::default(), |spawner| {
        Box::new(Watching {
            spawner,
            steps: Arc::clone(&steps),
        })
    });
    engine.keep_history = false;
    let small = (0..SMALL).map(|id| Row::pack_slice(&[Datum::Int64(id as i64), Datum::Int64(1)]));
    engine.create_table(1, small.collect());
    engine.create_table(2, (0..ROWS).map(|id| wide(id, 0)).collect());
    let pair = |n: u64| {
        Row::pack_slice(&[
            Datum::Int64((n % SMALL) as i64),
            Datum::Int64((n / SMALL) as i64),
        ])
    };
    engine.create_table(3, (0..10 * SMALL).map(pair).collect());
    engine.create(
        dataflow(100, vec![(1, source(1, Mfp::identity(2)))], get(1), 2, &[0]),
        0,
    );
    engine.wait_for(100, 0);
    if what == "update" {
        engine.create(index(), 0);
        engine.create(sums(), 0);
        engine.wait_for(101, 0);
        engine.wait_for(102, 0);
    }
    steps.reset();
    let (now, stop) = (
        Arc::new(AtomicU64::new(0)),
        Arc::new(AtomicBool::new(false)),
    );
    let reader = Reader {
        replica: engine.replica.clone(),
        epoch: engine.epoch,
        now: Arc::clone(&now),
        stop: Arc::clone(&stop),
    };
    let reader = std::thread::spawn(move || reader.run());
    let began = Instant::now();
    let mut until = 0;
    match what {
        "join" => engine.create(join(), 0),
        "careless" => engine.create(careless(), 0),
        "index" => engine.create(index(), 0),
        "distinct" => engine.create(distinct(), 0),
        "update" => {
            let mut updates = Packed::default();
            for id in (0..UPDATED).map(|n| n * 7 % ROWS) {
                updates.push(&wide(id, 0), -1);
                updates.push(&wide(id, 1), 1);
            }
            until = engine.commit_packed(2, updates);
        }
        other => panic!("unknown workload {other}"),
    }
    let is_done = |id| {
        let heard = engine.heard.0.lock().unwrap();
        let upper = heard.uppers.get(&GlobalId(id));
        upper.is_some_and(|upper| upper.is_none_or(|upper| upper > until))
    };
    let enough = || what == "careless" && began.elapsed() > CARELESS;
    while !(is_done(101) && (what != "update" || is_done(102)) || enough()) {
        let upper = engine.upper();
        engine.close(upper + 1);
        now.store(upper, Ordering::Release);
        std::thread::sleep(TICK);
    }
    let took = began.elapsed();
    stop.store(true, Ordering::Relaxed);
    let mut reads = reader.join().unwrap();
    reads.sort();
    let millis = |time: Duration| time.as_secs_f64() * 1e3;
    println!(
        "{what}: {:.2} s; longest step {:.1} ms, {} of {} above 5 ms; {} reads, p50 {:.2} ms, p99 {:.1} ms, longest {:.1} ms",
        took.as_secs_f64(),
        steps.longest_nanos.load(Ordering::Relaxed) as f64 / 1e6,
        steps.long.load(Ordering::Relaxed),
        steps.count.load(Ordering::Relaxed),
        reads.len(),
        millis(reads[reads.len() / 2]),
        millis(reads[(reads.len() - 1) * 99 / 100]),
        millis(reads[reads.len() - 1]),
    );
    engine.replica.shutdown();
}

fn main() {
    let only = std::env::args().nth(1);
    for what in ["join", "careless", "index", "distinct", "update"] {
        if only.as_deref().is_none_or(|only| only == what) {
            measure(what);
        }
    }
}
