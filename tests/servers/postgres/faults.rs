//! Runners are killed, frozen and replaced at any step, and lose their connections. Nothing is
//! lost, repeated or seen in halves.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use connect::{Ended, TargetError};
use host::BoxFuture;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::server::{Server, execute};
use crate::{Runner, clock, soon, source, until_equal};
use connect::model::{Database, Hook, Step};

/// The tables of the random test: by primary key, by two columns, with a full identity and with one
/// by an index. Every transaction adds 1 to both tallies and leaves the sum of all balances as it
/// is.
const TABLES: &str = "
create table account (id int primary key, note text, balance int not null);
alter table account alter note set storage external;
insert into account select n, repeat(n::text || '-', 4000), 0 from generate_series(1, 12) n;
create table document (owner text, number numeric(8, 2), body text, picture bytea, primary key (owner, number));
alter table document alter body set storage external;
create table whole (id int primary key, body text);
alter table whole replica identity full;
alter table whole alter body set storage external;
create table coded (id int primary key, code text not null, body text);
create unique index coded_code on coded (code);
alter table coded replica identity using index coded_code;
create table tally_1 (id int primary key, n int not null);
create table tally_2 (id int primary key, n int not null);
insert into tally_1 values (1, 0);
insert into tally_2 values (1, 0);
create publication p for all tables;";

/// `tally_2`, which the source gets while it runs.
const LATE: repr::GlobalId = repr::GlobalId(5);

/// One random statement.
fn statement(rng: &mut StdRng) -> String {
    let (a, b) = (rng.random_range(1..=12), rng.random_range(1..=12));
    let text = format!(
        "repeat('{}', {})",
        rng.random_range(0..10),
        rng.random_range(0..2) * 10_000
    );
    match rng.random_range(0..20) {
        0..=4 => format!(
            "update account set balance = balance - {b} where id = {a}; update account set balance = balance + {b} where id = {b}"
        ),
        5 => format!("update account set note = {text} where id = {a}"),
        6..=7 => format!(
            "insert into document values ('o{a}', {b}.5, {text}, '\\x00{a:02}') on conflict do nothing"
        ),
        8 => format!("update document set picture = null where owner = 'o{a}'"),
        9 => format!("update document set body = {text} where owner = 'o{a}' and number = {b}.5"),
        10 => format!(
            "update document set owner = 'o{b}' where owner = 'o{a}' and number = {a}.5 and not exists (select from document where owner = 'o{b}' and number = {a}.5)"
        ),
        11 => format!("delete from document where number = {b}.5"),
        12..=13 => format!("insert into whole values ({a}, {text}) on conflict do nothing"),
        14 => format!(
            "update whole set id = {b} where id = {a} and not exists (select from whole where id = {b})"
        ),
        15 => format!("insert into coded values ({a}, 'c{a}', {text}) on conflict do nothing"),
        16 => format!("update coded set code = code || '.' where id = {a}"),
        17 => format!("delete from whole where id = {a}; delete from coded where id = {b}"),
        18 => format!("update coded set id = id + 100 where id = {a}"),
        _ => match rng.random_range(0..6) {
            0 => "truncate document".to_owned(),
            1 => "truncate whole, coded".to_owned(),
            _ => "delete from whole; insert into whole values (1, 'again')".to_owned(),
        },
    }
}

/// Runs random transactions, each with up to six statements.
async fn write(client: &Client, rng: &mut StdRng, transactions: usize) {
    for _ in 0..transactions {
        let mut sql = "begin;".to_owned();
        for _ in 0..rng.random_range(0..=6) {
            sql += &format!("{};", statement(rng));
        }
        if rng.random_range(0..10) == 0 {
            sql += "savepoint s; delete from document; delete from tally_1; rollback to s;";
        }
        sql += "update tally_1 set n = n + 1; update tally_2 set n = n + 1;";
        sql += if rng.random_range(0..10) == 0 {
            "rollback"
        } else {
            "commit"
        };
        if let Err(error) = client.batch_execute(&sql).await {
            // A changed key of `coded` may be taken.
            assert_eq!(error.code(), Some(&SqlState::UNIQUE_VIOLATION), "{error:?}");
            execute(client, "rollback").await;
        }
    }
}

/// Something that happens to a runner.
enum Fault {
    Kill,
    /// It stays where it is until this is dropped, while another one takes over.
    Freeze(oneshot::Sender<()>),
}

/// Takes the one fault of a runner. With a common queue, a fault that comes just when its runner is
/// replaced would be taken for the successor's.
type FaultSlot = Arc<Mutex<Option<oneshot::Sender<Fault>>>>;

/// Causes faults at random steps, until there were enough.
struct Nemesis {
    rng: Mutex<StdRng>,
    left: AtomicU32,
    database: Weak<Database>,
}

impl Nemesis {
    fn hook(self: &Arc<Self>) -> (Hook, oneshot::Receiver<Fault>) {
        let (nemesis, (sender, receiver)) = (self.clone(), oneshot::channel());
        let slot = Arc::new(Mutex::new(Some(sender)));
        (
            Arc::new(move |step| nemesis.clone().step(step, slot.clone())),
            receiver,
        )
    }

    fn step(
        self: Arc<Self>,
        step: Step,
        slot: FaultSlot,
    ) -> BoxFuture<'static, Result<(), TargetError>> {
        if step == Step::Committed {
            self.check_whole_transactions();
        }
        let chosen = self.random(0..30);
        Box::pin(async move {
            let take = |left: u32| left.checked_sub(1);
            let is_over = chosen > 2
                || self
                    .left
                    .try_update(Ordering::Relaxed, Ordering::Relaxed, take)
                    .is_err();
            let report = |fault| {
                let sender = slot.lock().expect("no panic").take();
                sender.is_some_and(|sender| sender.send(fault).is_ok())
            };
            match chosen {
                _ if is_over => Ok(()),
                0 if step != Step::Committed => {
                    Err(TargetError::Unavailable("there is no leader".into()))
                }
                // A frozen claim would be the later one.
                1 if step != Step::Claim => {
                    let (thaw, thawed) = oneshot::channel();
                    report(Fault::Freeze(thaw));
                    let _ = thawed.await;
                    Ok(())
                }
                _ if report(Fault::Kill) => std::future::pending().await,
                _ => Ok(()),
            }
        })
    }

    fn random(&self, range: std::ops::Range<u64>) -> u64 {
        self.rng.lock().expect("no panic").random_range(range)
    }

    fn check_whole_transactions(&self) {
        let Some(database) = self.database.upgrade() else {
            return;
        };
        // In the order of the names: account, coded, document, tally_1, tally_2, whole.
        let text = |number| database.text(repr::GlobalId(number));
        if database.is_copied(LATE) {
            assert_eq!(text(4), text(5), "half a transaction");
        }
        let balances = text(1)
            .into_iter()
            .map(|row| row[2].clone().expect("a balance"));
        let sum: i32 = balances
            .map(|balance| balance.parse::<i32>().expect("a number"))
            .sum();
        assert_eq!(sum, 0, "half a transaction");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_faults_lose_and_repeat_nothing() {
    // With the default, a runner is frozen while it copies, and a TRUNCATE follows.
    let seed = std::env::var("CONNECT_SEED");
    let seed = seed.map_or(11_489_769_148_929_941_622, |seed| {
        seed.parse().expect("a number")
    });
    println!("replay: CONNECT_SEED={seed} tests/servers/run postgres -- random");
    let mut rng = StdRng::seed_from_u64(seed);
    let server = Server::start("");
    let client = server.client().await;
    execute(&client, TABLES).await;
    write(&client, &mut rng, 50).await;
    let source = source(&server).await;
    let database = crate::database_of(&source);
    let nemesis = Arc::new(Nemesis {
        rng: Mutex::new(StdRng::seed_from_u64(seed.wrapping_add(1))),
        left: AtomicU32::new(30),
        database: Arc::downgrade(&database),
    });
    let mut early = source.clone();
    early.tables.remove(&LATE);
    let start = || {
        let is_early = nemesis.left.load(Ordering::Relaxed) > 15;
        let source = if is_early { &early } else { &source };
        let (hook, fault) = nemesis.hook();
        (
            Runner::start(source, database.access_with(hook), clock()),
            fault,
        )
    };
    let mut frozen = vec![];
    let replace = async {
        let (mut runner, mut happened) = start();
        while nemesis.left.load(Ordering::Relaxed) > 0 {
            // Most of what a runner does is outside of the database, so it may also end at any
            // other time.
            let milliseconds = nemesis.random(20..600);
            let fault = timeout(Duration::from_millis(milliseconds), happened).await;
            let old = runner;
            (runner, happened) = start();
            if let Ok(Ok(Fault::Freeze(thaw))) = fault {
                frozen.push((old, thaw));
            }
        }
        // It deposes whoever is left.
        Runner::start(&source, database.access(), clock())
    };
    let writes = async {
        // Without changes a runner would take too few steps.
        while nemesis.left.load(Ordering::Relaxed) > 0 {
            write(&client, &mut rng, 1).await;
        }
    };
    let all = async { tokio::join!(replace, writes) };
    let (_runner, ()) = soon("the end of all faults", all).await;
    write(&client, &mut rng, 20).await;
    until_equal(&client, &source, &database).await;
    for (runner, thaw) in frozen {
        drop(thaw);
        let ended = runner.ended().await;
        assert!(matches!(ended, Ended::Deposed), "{ended:?}");
    }
    write(&client, &mut rng, 5).await;
    until_equal(&client, &source, &database).await;
}
