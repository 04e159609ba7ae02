//! Sources whose runners, brokers or topics fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use connect::model::{Database, Hook, Step};
use connect::{Ended, State, TargetError};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rdkafka::types::{RDKafkaApiKey as Api, RDKafkaRespErr as Code};

use crate::cluster::{Clients, Mock, fronted, tansu};
use crate::front::Demands;
use crate::source::{A, B, database, gets, put, refreshing, rows, source, text, upsert};
use crate::{Freezer, Runner, assert_has};

/// Waits until the run has ended because table A has failed for good.
pub async fn gives_up(runner: Runner, database: &Database, message: &str) {
    runner.fails_with("all tables", "each table").await;
    assert_has(&database.failure(A).expect("a failure"), message);
}

/// Writes random messages, and knows what the tables should have.
struct Workload {
    random: StdRng,
    all: Vec<String>,
    last: BTreeMap<String, String>,
}

impl Workload {
    fn new() -> Workload {
        Workload {
            random: StdRng::seed_from_u64(16),
            all: vec![],
            last: BTreeMap::new(),
        }
    }

    fn write(&mut self, clients: &Clients) {
        for _ in 0..30 {
            let number = self.random.random_range(0..12);
            let (key, value) = (format!("k{number}"), format!("v{}", self.all.len()));
            let value = self.random.random_bool(0.8).then_some(value);
            put(clients, number % 3, &key, value.as_deref());
            self.all.push(value.clone().unwrap_or("NULL".to_owned()));
            match value {
                Some(value) => self.last.insert(key, value),
                None => self.last.remove(&key),
            };
        }
        clients.flush();
    }

    async fn arrives(&mut self, runner: &Runner, database: &Database) {
        self.all.sort();
        gets(runner, database, A, &self.all).await;
        let line = |(key, value)| format!("{key}|{value}");
        let mut last: Vec<String> = self.last.iter().map(line).collect();
        last.sort();
        assert_eq!(rows(database, B), last);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn runners_that_die_or_freeze_at_any_step_lose_and_repeat_nothing() {
    let (_broker, clients) = tansu();
    clients.create("t", 3).await;
    let make = || source(&clients.address, [(A, text()), (B, upsert())]);
    let database = database(&make());
    let mut workload = Workload::new();
    for step in [Step::Commit, Step::Committed, Step::Lookup] {
        for is_killed in [true, false] {
            workload.write(&clients);
            let (freezer, hook) = Freezer::at(step, 0);
            let old = Runner::start(make(), database.access_with(hook));
            old.awaits(freezer.frozen.notified()).await;
            let mut old = Some(old);
            if let Some(old) = old.take_if(|_| is_killed) {
                old.kill().await;
            }
            workload.write(&clients);
            let new = Runner::start(make(), database.access());
            workload.arrives(&new, &database).await;
            if let Some(old) = old {
                freezer.thaw.notify_one();
                let ended = old.ended().await;
                assert!(matches!(ended, Ended::Deposed), "{step:?}: {ended:?}");
            }
            workload.arrives(&new, &database).await;
            new.kill().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_fails_is_made_again() {
    let (_broker, clients) = tansu();
    clients.create("t", 3).await;
    let source = source(&clients.address, [(A, text()), (B, upsert())]);
    let database = database(&source);
    let commits = AtomicUsize::new(0);
    let hook: Hook = Arc::new(move |step| {
        let fails =
            step == Step::Commit && commits.fetch_add(1, Ordering::Relaxed).is_multiple_of(2);
        let error = fails.then(|| TargetError::Unavailable("no majority".into()));
        Box::pin(async { error.map_or(Ok(()), Err) })
    });
    let runner = Runner::start(source, database.access_with(hook));
    let mut workload = Workload::new();
    for _ in 0..3 {
        workload.write(&clients);
        workload.arrives(&runner, &database).await;
    }
    assert!(runner.status.borrow().errors >= 3);
}

/// Later versions have room for leader hints, and some of those crash librdkafka.
#[tokio::test(flavor = "multi_thread")]
async fn fetches_have_a_version_without_leader_hints() {
    let (_broker, front) = fronted(Demands::default());
    front.keep_answers();
    let clients = Clients::new(&front.address());
    clients.create("t", 1).await;
    clients.write("t", 0, ["a"]);
    let source = source(&clients.address, [(A, text())]);
    let database = database(&source);
    let runner = Runner::start(source, database.access());
    gets(&runner, &database, A, &["a"]).await;
    assert_eq!(front.fetch_versions(), [11].into());
}

/// In a newer version, tansu's answer to the next fetch would have a leader hint without a topic
/// id.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_deleted_while_it_is_read_stalls_the_source() {
    let (_broker, clients) = tansu();
    clients.create("t", 2).await;
    clients.write("t", 0, ["a"]);
    let source = source(&clients.address, [(A, text())]);
    let database = database(&source);
    let runner = Runner::start(source, database.access());
    gets(&runner, &database, A, &["a"]).await;
    clients.delete("t").await;
    runner.stalled_with("topic \"t\" does not exist").await;
    clients.create("t", 2).await;
    gives_up(runner, &database, "created again").await;
    assert_eq!(rows(&database, A), ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_topic_fails_the_source_until_it_is_refreshed() {
    let (_broker, clients) = tansu();
    let make = || source(&clients.address, [(A, text())]);
    let database = database(&make());
    let runner = Runner::start(make(), database.access());
    runner.stalled_with("topic \"t\" does not exist").await;
    clients.create("t", 1).await;
    clients.write("t", 0, ["a"]);
    gets(&runner, &database, A, &["a"]).await;

    clients.delete("t").await;
    clients.create("t", 1).await;
    Clients::new(&clients.address).write("t", 0, ["x", "y", "z"]);
    gives_up(runner, &database, "created again").await;
    let again = Runner::start(make(), database.access());
    gives_up(again, &database, "created again").await;
    assert_eq!(rows(&database, A), ["a"]);

    let runner = Runner::start(refreshing(make(), &[A]), database.access());
    gets(&runner, &database, A, &["x", "y", "z"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_cluster_fails_the_source_but_spoils_no_table() {
    let (_broker, clients) = tansu();
    clients.create("t", 1).await;
    let own = source(&clients.address, [(A, text())]);
    let database = database(&own);
    let runner = Runner::start(own, database.access());
    gets(&runner, &database, A, &[""; 0]).await;
    runner.kill().await;
    let (mock, other) = Mock::start();
    mock.create("t", 1);
    let moved = Runner::start(source(&other.address, [(A, text())]), database.access());
    moved.fails_with("another cluster", "connection").await;
    assert_eq!(database.failure(A), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_topic_ids_a_topic_may_grow_but_not_shrink() {
    let (mock, clients) = Mock::start();
    mock.forget_topic_ids();
    let recreate = |partitions| {
        mock.delete("t");
        mock.create("t", partitions);
    };
    mock.create("t", 1);
    let make = || source(&clients.address, [(A, text())]);
    let database = database(&make());
    // The mock cannot add partitions. Without ids, a larger empty topic looks the same.
    let (freezer, hook) = Freezer::at(Step::Committed, 0);
    let runner = Runner::start(make(), database.access_with(hook));
    runner.awaits(freezer.frozen.notified()).await;
    recreate(2);
    freezer.thaw.notify_one();
    Clients::new(&clients.address).write("t", 1, ["a"]);
    gets(&runner, &database, A, &["a"]).await;
    runner.kill().await;

    recreate(2);
    let shorter = Runner::start(make(), database.access());
    gives_up(shorter, &database, "ends at offset 0").await;
    let database = self::database(&make());
    let runner = Runner::start(make(), database.access());
    gets(&runner, &database, A, &[""; 0]).await;
    runner.kill().await;
    recreate(1);
    let narrower = Runner::start(make(), database.access());
    gives_up(narrower, &database, "deleted and created again").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_expire_unread_fail_the_source() {
    let (mock, clients) = Mock::start();
    mock.create("t", 1);
    clients.write("t", 0, ["a"]);
    let make = || source(&clients.address, [(A, text())]);
    let database = database(&make());
    let runner = Runner::start(make(), database.access());
    gets(&runner, &database, A, &["a"]).await;
    runner.kill().await;

    clients.write("t", 0, ["b"]);
    clients.write("t", 0, ["c"]);
    mock.expire("t", 2);
    let late = Runner::start(make(), database.access());
    let lost = "offsets 1 to 1 of partition 0 of topic \"t\" were deleted";
    gives_up(late, &database, lost).await;
    let runner = Runner::start(refreshing(make(), &[A]), database.access());
    gets(&runner, &database, A, &["c"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_partition_stays_a_failure_when_it_has_grown_again() {
    let (mock, clients) = Mock::start();
    mock.create("t", 1);
    clients.write("t", 0, ["a", "b", "c"]);
    let make = || source(&clients.address, [(A, text())]);
    let database = database(&make());
    let runner = Runner::start(make(), database.access());
    gets(&runner, &database, A, &["a", "b", "c"]).await;
    mock.fail(
        Api::Fetch,
        &[Code::RD_KAFKA_RESP_ERR_OFFSET_OUT_OF_RANGE; 9],
    );
    gives_up(runner, &database, "no longer has offset 3").await;

    // The offset exists again, but what is before it may be other messages.
    mock.mend(Api::Fetch);
    clients.write("t", 0, ["d"]);
    let next = Runner::start(make(), database.access());
    gives_up(next, &database, "no longer has offset 3").await;
    assert_eq!(rows(&database, A), ["a", "b", "c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_messages_fail_only_the_tables_that_need_them() {
    for is_running in [false, true] {
        let (mock, clients) = Mock::start();
        mock.create("t", 1);
        clients.write("t", 0, ["a"]);
        clients.write("t", 0, ["b"]);
        let make = || source(&clients.address, [(A, text()), (B, text())]);
        let database = database(&make());
        let runner = Runner::start(make(), database.access());
        gets(&runner, &database, B, &["a", "b"]).await;
        runner.kill().await;
        // As if table B had just begun to catch up.
        let position = database.position().expect("a position");
        database.set_position(position.replace("\"2\":[2]", "\"2\":[0]"));

        let mut runner = None;
        if is_running {
            let moved = [Code::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION; 1000];
            mock.fail(Api::Fetch, &moved);
            let started = runner.insert(Runner::start(make(), database.access()));
            started.status_where(|it| it.lag_bytes > 0).await;
        }
        mock.expire("t", 1);
        mock.mend(Api::Fetch);
        let runner = runner.unwrap_or_else(|| Runner::start(make(), database.access()));
        clients.write("t", 0, ["c"]);
        gets(&runner, &database, A, &["a", "b", "c"]).await;
        assert_has(&database.failure(B).expect("a failure"), "offsets 0 to 0");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_down_or_refuses_fetches_stalls_the_source() {
    let (mock, clients) = Mock::start();
    mock.create("t", 1);
    clients.write("t", 0, ["a"]);
    let source = source(&clients.address, [(A, text())]);
    let database = database(&source);
    let refusals = [Code::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED; 100];
    mock.fail(Api::Fetch, &refusals);
    let runner = Runner::start(source, database.access());
    let status = runner.stalled_with("authorization failed").await;
    assert!(status.hint.is_some_and(|hint| hint.contains("ACL")));
    mock.mend(Api::Fetch);
    gets(&runner, &database, A, &["a"]).await;

    mock.set_down();
    let status = runner.stalled_with("Connection refused").await;
    assert!(status.behind_since_us.is_some());
    mock.set_up();
    clients.write("t", 0, ["b"]);
    gets(&runner, &database, A, &["a", "b"]).await;
    let status = runner.status_where(|it| it.state == State::Streaming).await;
    assert_eq!(status.error, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_that_move_lose_and_repeat_nothing() {
    let (mock, clients) = Mock::with_brokers(3);
    mock.create("t", 3);
    let source = source(&clients.address, [(A, text()), (B, upsert())]);
    let database = database(&source);
    let runner = Runner::start(source, database.access());
    let mut workload = Workload::new();
    for round in 0..4 {
        workload.write(&clients);
        for partition in 0..3 {
            mock.set_leader("t", partition, 1 + (round + partition) % 3);
        }
        workload.write(&clients);
        workload.arrives(&runner, &database).await;
    }
}
