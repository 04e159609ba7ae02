//! Runs that are killed, frozen and replaced while the upstream server is written.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use connect::model::{Hook, Step};
use connect::{Target, TargetError};
use host::BoxFuture;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;

use crate::*;

const ACCOUNTS: u32 = 50;

/// Every transaction moves an amount from `a` to `b`, and notes it in `moves`.
fn bank<'a>(server: &'a MariaDb, name: &'a str) -> Schema<'a> {
    let accounts: Vec<String> = (0..ACCOUNTS).map(|id| format!("({id}, 0)")).collect();
    let sql = format!(
        "create table a (id int primary key, amount int); create table b like a; create table moves (id int auto_increment primary key, amount int);
         insert into a values {}; insert into b select * from a",
        accounts.join(", ")
    );
    Schema::create(server, name, &sql)
}

/// Writes from two sessions until it is dropped.
struct Writers(Arc<AtomicBool>, Vec<std::thread::JoinHandle<()>>);

impl Writers {
    fn start(server: &Arc<MariaDb>, name: &'static str, seed: u64) -> Writers {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let writer = |number: u64| {
            let (server, is_stopped) = (server.clone(), is_stopped.clone());
            let mut random = StdRng::seed_from_u64(seed ^ number);
            let mut transfer = move |_| {
                let [from, to, amount] = [(); 3].map(|()| random.random_range(0..ACCOUNTS));
                let end = if random.random_bool(0.1) {
                    "rollback"
                } else {
                    "commit"
                };
                format!(
                    "begin; update a set amount = amount - {amount} where id = {from}; insert into moves (amount) values ({amount});
                     do sleep(0.002); update b set amount = amount + {amount} where id = {to}; {end};"
                )
            };
            std::thread::spawn(move || {
                while !is_stopped.load(Ordering::Relaxed) {
                    Schema {
                        server: &server,
                        name,
                    }
                    .execute(&String::from_iter((0..30).map(&mut transfer)));
                }
            })
        };
        let threads = vec![writer(1), writer(2)];
        Writers(is_stopped, threads)
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
        for thread in self.1.drain(..) {
            assert!(thread.join().is_ok() || std::thread::panicking());
        }
    }
}

/// Half a transaction, a lost one, a repeated one, or tables of different moments would make the
/// sums differ.
fn check_sums(database: &Database) {
    let sum = |(id, sign): (u64, i64)| {
        let amount = |row: &Vec<Option<String>>| {
            row[1]
                .as_ref()
                .expect("an amount")
                .parse::<i64>()
                .expect("a number")
        };
        let id = repr::GlobalId(id);
        database
            .is_copied(id)
            .then(|| sign * database.text(id).iter().map(amount).sum::<i64>())
    };
    let sums: Vec<i64> = [(1, -1), (2, 1), (3, 1)]
        .into_iter()
        .filter_map(sum)
        .collect();
    assert!(sums.windows(2).all(|pair| pair[0] == pair[1]), "{sums:?}");
}

/// Holds up a runner at one of its steps.
struct Trap {
    is_reached: watch::Receiver<bool>,
    release: watch::Sender<bool>,
}

impl Trap {
    /// A run that stops at `step` after it has passed it `skipped` times. Released, it goes on, or
    /// gets an error there.
    fn start(
        source: &Source,
        database: &Arc<Database>,
        step: Step,
        skipped: u32,
        fails: bool,
    ) -> (Runner, Trap) {
        let (reached, is_reached) = watch::channel(false);
        let (release, is_released) = watch::channel(false);
        let (passes, checked) = (AtomicU32::new(0), database.clone());
        let hook: Hook = Arc::new(move |at| {
            check_sums(&checked);
            let is_caught = at == step && passes.fetch_add(1, Ordering::Relaxed) == skipped;
            let (reached, mut is_released) = (reached.clone(), is_released.clone());
            Box::pin(async move {
                if is_caught {
                    reached.send_replace(true);
                    let _ = is_released.wait_for(|is| *is).await;
                }
                if is_caught && fails {
                    Err(TargetError::Unavailable("no majority".into()))
                } else {
                    Ok(())
                }
            })
        });
        (
            Runner::start(source, database.access_with(hook)),
            Trap {
                is_reached,
                release,
            },
        )
    }

    async fn reached(&mut self) {
        soon("the step", self.is_reached.wait_for(|is| *is))
            .await
            .expect("a run that goes on");
    }
}

/// Hides that a table was copied, as ALTER SOURCE ... REFRESH TABLE does.
struct Refreshing(Source, TableId, AtomicBool);

impl connect::Connector for Refreshing {
    fn follow<'a>(
        &'a self,
        run: connect::Run<'a>,
        claim: &'a mut connect::Claim,
    ) -> BoxFuture<'a, Result<connect::FollowOutcome, Failure>> {
        if !self.2.swap(true, Ordering::Relaxed) {
            claim.copied.remove(&self.1);
        }
        self.0.follow(run, claim)
    }
}

fn seed() -> u64 {
    let seed = std::env::var("CONNECT_SEED").map_or(1, |seed| seed.parse().expect("a number"));
    println!("CONNECT_SEED={seed}");
    seed
}

#[tokio::test]
async fn runs_that_end_at_any_step_lose_and_repeat_nothing() {
    let server = shared_server();
    let schema = bank(&server, "bank");
    let source = schema.source().await;
    let seed = seed();
    let mut random = StdRng::seed_from_u64(seed);
    let writers = Writers::start(&server, "bank", seed);
    let mut first = source.clone();
    first.tables.retain(|_, table| table.name == "a");
    let mut databases = vec![];
    for fault in ["kill", "freeze", "error"] {
        // The steps of the first copy, of the stream, of a later copy, and of the stream again.
        let database = database_of(&source);
        let copy = [
            Step::Claim,
            Step::Verify,
            Step::Stage,
            Step::Commit,
            Step::Committed,
        ];
        let stream = [Step::Verify, Step::Lookup, Step::Commit, Step::Committed];
        let later = [Step::Lookup, Step::Commit, Step::Stage];
        for (source, steps) in [
            (&first, &copy[..]),
            (&first, &stream),
            (&source, &later),
            (&source, &stream),
        ] {
            // The stream has something to apply before a later copy, however slow the writers are.
            schema.execute("begin; update a set amount = amount - 1 where id = 0; insert into moves (amount) values (1); update b set amount = amount + 1 where id = 0; commit");
            for step in steps {
                println!("{fault} at {step:?} with {} tables", source.tables.len());
                let is_repeated = steps == stream && *step != Step::Verify;
                let skipped = if is_repeated {
                    random.random_range(0..4)
                } else {
                    0
                };
                // An error after a commit is not allowed.
                let fails = fault == "error" && *step != Step::Committed;
                let database = if fault == "error" && *step == Step::Stage {
                    // The runs before it have got past their errors, and have made this copy.
                    database_of(&schema.source().await)
                } else {
                    database.clone()
                };
                let (runner, mut trap) = Trap::start(source, &database, *step, skipped, fails);
                trap.reached().await;
                match fault {
                    "kill" => drop(runner),
                    "freeze" if *step != Step::Claim => {
                        database.access().claim().await.expect("a claim");
                        trap.release.send_replace(true);
                        assert!(matches!(runner.ended().await, Ended::Deposed));
                    }
                    _ => {
                        let before = database.position();
                        trap.release.send_replace(true);
                        if fault == "error" {
                            soon("a commit", database.until(|| database.position() != before))
                                .await;
                        }
                    }
                }
                check_sums(&database);
            }
        }
        databases.push(database);
    }
    drop(writers);
    for database in databases {
        let _runner = Runner::start(&source, database.access());
        for name in ["a", "b", "moves"] {
            schema.until_equal(&source, &database, name).await;
        }
    }
}

#[tokio::test]
async fn copies_under_writes_meet_the_log_and_the_other_tables() {
    let server = shared_server();
    let schema = bank(&server, "refreshed");
    let source = schema.source().await;
    let writers = Writers::start(&server, "refreshed", seed());
    let database = database_of(&source);
    // A frozen runner, which has the log open, keeps nobody away.
    let (frozen, mut trap) = Trap::start(&source, &database, Step::Lookup, 0, false);
    trap.reached().await;
    for id in source.tables.keys().cycle().take(9) {
        let (checked, is_staged) = (database.clone(), Arc::new(AtomicBool::new(false)));
        let commits_after_copy = watch::Sender::new(0);
        let counted = commits_after_copy.clone();
        let hook: Hook = Arc::new(move |step| {
            // Until its copy, the table stands still while the others go on.
            if is_staged.fetch_or(step == Step::Stage, Ordering::Relaxed) && step == Step::Committed
            {
                check_sums(&checked);
                counted.send_modify(|count| *count += 1);
            }
            Box::pin(async { Ok(()) })
        });
        let connector = Arc::new(Refreshing(source.clone(), *id, AtomicBool::new(false)));
        let run = run(
            connector,
            database.access_with(hook),
            clock(),
            StatusSender::default(),
        );
        let mut commits = commits_after_copy.subscribe();
        tokio::select! {
            biased;
            ended = run => panic!("{ended:?}"),
            _ = soon("commits", commits.wait_for(|count| *count > 2)) => {}
        }
    }
    drop(writers);
    let _runner = Runner::start(&source, database.access());
    trap.release.send_replace(true);
    assert!(matches!(frozen.ended().await, Ended::Deposed));
    for name in ["a", "b", "moves"] {
        schema.until_equal(&source, &database, name).await;
    }
}

#[tokio::test]
async fn a_slow_commit_shows_as_lag_and_the_next_ones_are_large_but_limited() {
    let server = shared_server();
    let schema = Schema::create(
        &server,
        "slow",
        "create table t (id int primary key, v text)",
    );
    let source = schema.source().await;
    let (runner, database) = Runner::streaming(&source).await;
    drop(runner);
    let (release, is_released) = watch::channel(false);
    let sizes = Arc::new(Mutex::new(vec![0]));
    let (seen, noted) = (database.clone(), sizes.clone());
    let hook: Hook = Arc::new(move |step| {
        if step == Step::Committed {
            noted
                .lock()
                .expect("no panic")
                .push(seen.text(repr::GlobalId(1)).len());
        }
        let mut is_released = is_released.clone();
        Box::pin(async move {
            let _ = is_released.wait_for(|is| *is || step != Step::Commit).await;
            Ok(())
        })
    });
    let runner = Runner::start(&source, database.access_with(hook));
    schema.execute(&String::from_iter(
        (0..200).map(|id| format!("insert into t values ({id}, repeat('x', 20000));")),
    ));
    runner
        .until("lag", |status| {
            status.lag_bytes > 4_000_000 && status.behind_since_us.is_some()
        })
        .await;
    release.send_replace(true);
    runner
        .until("no lag", |status| {
            status.rows == 200 && status.lag_bytes == 0 && status.behind_since_us.is_none()
        })
        .await;
    let sizes = sizes.lock().expect("no panic");
    let largest = sizes.windows(2).map(|pair| pair[1] - pair[0]).max();
    assert!(matches!(largest, Some(2..=53)), "{sizes:?}");
}
