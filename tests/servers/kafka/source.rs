//! What the tables of a source get.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::Column;
use catalog::topic::{Decoding, Envelope, Format, Included, Start};
use connect::model::{self, Database, Step};
use connect::{Ended, State, TableId, Target};
use kafka::{Source, Table};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseRecord, Producer};
use repr::{GlobalId, Level};

use crate::cluster::{Clients, Mock, fronted, tansu};
use crate::front::Demands;
use crate::{Freezer, PATIENCE, Runner, assert_has, plain};

pub const A: TableId = GlobalId(1);
pub const B: TableId = GlobalId(2);
pub const ERRORS: TableId = GlobalId(9);

pub fn table(value: Format, envelope: Envelope, included: &[Included]) -> Table {
    let decoding = Decoding {
        key: Some(Format::Text),
        value,
        envelope,
        included: included.iter().map(|what| (what.clone(), None)).collect(),
    };
    Table {
        decoding,
        key_registry: None,
        value_registry: None,
        errors_into: None,
    }
}

pub fn text() -> Table {
    table(Format::Text, Envelope::None, &[])
}

pub fn upsert() -> Table {
    table(Format::Text, Envelope::Upsert, &[])
}

/// Reads topic `t`.
pub fn source(address: &str, tables: impl IntoIterator<Item = (TableId, Table)>) -> Source {
    Source {
        brokers: plain(address),
        topic: "t".to_owned(),
        start: Start::Earliest,
        tables: tables.into_iter().collect(),
        level: Level::NEWEST,
    }
}

pub fn database(source: &Source) -> Arc<Database> {
    let form = |columns: Vec<Column>, key| model::Table {
        types: columns.into_iter().map(|column| column.ty).collect(),
        key,
    };
    let mut tables = BTreeMap::from([(ERRORS, form(kafka::error_columns(), vec![]))]);
    for (id, table) in &source.tables {
        let layout = formats::layout(&table.decoding).expect("a valid decoding");
        tables.insert(*id, form(layout.columns, layout.key));
    }
    Database::new(tables)
}

pub fn rows(database: &Database, id: TableId) -> Vec<String> {
    let line = |row: Vec<Option<String>>| {
        let values = row.iter().map(|value| value.as_deref().unwrap_or("NULL"));
        values.collect::<Vec<_>>().join("|")
    };
    let mut rows: Vec<String> = database.text(id).into_iter().map(line).collect();
    rows.sort();
    rows
}

/// Waits until a table has exactly these rows, which are sorted.
pub async fn gets<T>(runner: &Runner, database: &Database, id: TableId, wanted: &[T])
where
    String: PartialEq<T>,
{
    struct Show<'a>(&'a Database, TableId);
    impl Drop for Show<'_> {
        fn drop(&mut self) {
            if std::thread::panicking() {
                let (rows, failure) = (rows(self.0, self.1), self.0.failure(self.1));
                eprintln!("the table has {rows:?}, and the failure {failure:?}");
            }
        }
    }
    let _show = Show(database, id);
    let has_them = || database.is_copied(id) && rows(database, id) == wanted;
    runner.awaits(database.until(has_them)).await;
}

/// A source whose tables count as new at its start, as after REFRESH.
pub struct Refreshing {
    source: Source,
    tables: std::sync::Mutex<Vec<TableId>>,
}

pub fn refreshing(source: Source, tables: &[TableId]) -> Refreshing {
    let tables = tables.to_vec().into();
    Refreshing { source, tables }
}

impl connect::Connector for Refreshing {
    fn follow<'a>(
        &'a self,
        run: connect::Run<'a>,
        claim: &'a mut connect::Claim,
    ) -> host::BoxFuture<'a, Result<connect::FollowOutcome, connect::Failure>> {
        for id in std::mem::take(&mut *self.tables.lock().expect("no panic")) {
            claim.copied.remove(&id);
            claim.failed.remove(&id);
        }
        self.source.follow(run, claim)
    }
}

pub fn put(clients: &Clients, partition: i32, key: &str, value: Option<&str>) {
    let mut record = BaseRecord::to("t").partition(partition).key(key.as_bytes());
    record.payload = value.map(str::as_bytes);
    clients.queue(record);
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_get_all_parts_of_messages_and_the_last_row_of_each_key() {
    let (_broker, clients) = tansu();
    clients.create("t", 2).await;
    let parts = [
        Included::Key,
        Included::Partition,
        Included::Offset,
        Included::Timestamp,
        Included::Header {
            name: "h".to_owned(),
            is_bytes: false,
        },
    ];
    let all = table(Format::Text, Envelope::None, &parts);
    let source = source(&clients.address, [(A, all), (B, upsert())]);
    let database = database(&source);
    let runner = Runner::start(source, database.access());
    gets::<&str>(&runner, &database, A, &[]).await;
    runner.status_where(|it| it.state == State::Streaming).await;

    let headers = OwnedHeaders::new().insert(Header {
        key: "h",
        value: Some("trace"),
    });
    let record = |key: &'static str| BaseRecord::to("t").key(key.as_bytes()).timestamp(1500);
    clients.queue(record("a").partition(0).payload(&b"1"[..]).headers(headers));
    clients.queue(record("b").partition(1).payload(&b""[..]));
    clients.flush();
    let wanted = [
        "a|1|0|0|1970-01-01 00:00:01.5|trace",
        "b||1|0|1970-01-01 00:00:01.5|NULL",
    ];
    gets(&runner, &database, A, &wanted).await;
    gets(&runner, &database, B, &["a|1", "b|"]).await;
    let status = runner.status_where(|it| it.rows == 4).await;
    assert!(status.bytes > 0);

    put(&clients, 0, "a", Some("2"));
    put(&clients, 0, "a", Some("3"));
    put(&clients, 1, "b", None);
    put(&clients, 1, "never there", None);
    clients.flush();
    gets(&runner, &database, B, &["a|3"]).await;
    let is_level = |it: &connect::Status| (it.lag_bytes, it.behind_since_us) == (0, None);
    runner.status_where(is_level).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stored_position_keeps_its_form() {
    let (mock, clients) = Mock::start();
    mock.create("t", 2);
    clients.write("t", 0, ["a", "b", "c"]);
    clients.write("t", 1, ["d"]);
    let source = source(&clients.address, [(A, text()), (B, text())]);
    let database = database(&source);
    // It was stored when the topic had one partition, and with a table that is gone.
    let old = r#"{"cluster":null,"tables":{"1":[2],"2":[1],"7":[0]},"topic":null}"#;
    let earlier = database.access();
    earlier.claim().await.expect("a claim");
    let stored = earlier.commit(vec![], old.to_owned(), vec![A, B]).await;
    stored.expect("a commit");
    let runner = Runner::start(source, database.access());
    gets(&runner, &database, A, &["c", "d"]).await;
    gets(&runner, &database, B, &["b", "c", "d"]).await;

    let position = database.position().expect("a position");
    let ids: serde_json::Value = serde_json::from_str(&position).expect("JSON");
    let id = |name: &str| ids[name].as_str().expect("an id").to_owned();
    let (cluster, topic) = (id("cluster"), id("topic"));
    assert!(topic.len() == 32 && topic.bytes().all(|digit| digit.is_ascii_hexdigit()));
    let wanted =
        format!(r#"{{"cluster":"{cluster}","tables":{{"1":[3,1],"2":[3,1]}},"topic":"{topic}"}}"#);
    assert_eq!(position, wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_table_begins_at_the_start_and_the_old_one_goes_on() {
    let (_broker, clients) = tansu();
    clients.create("t", 2).await;
    clients.write("t", 0, ["a", "b"]);
    clients.write("t", 1, ["c"]);
    let with = |tables: &[TableId], offsets: &[i64]| Source {
        start: Start::Offsets(offsets.to_vec()),
        ..source(&clients.address, tables.iter().map(|id| (*id, text())))
    };
    let database = database(&with(&[A, B], &[]));
    let start = |source| Runner::start(source, database.access());
    let beyond = "START OFFSET 3 is beyond the end of partition 0";
    start(with(&[A], &[3])).fails_with(beyond, "again").await;
    let too_many = start(with(&[A], &[0, 0, 0]));
    too_many.fails_with("has 2 partitions", "again").await;

    let runner = start(with(&[A], &[1]));
    gets(&runner, &database, A, &["b", "c"]).await;
    runner.kill().await;
    clients.write("t", 0, ["d"]);
    let runner = start(with(&[A, B], &[1]));
    gets(&runner, &database, B, &["b", "c", "d"]).await;
    assert_eq!(rows(&database, A), ["b", "c", "d"]);
}

/// Neither broker can search by time, so the front does.
#[tokio::test(flavor = "multi_thread")]
async fn a_start_time_begins_each_partition_at_its_first_message_that_is_not_older() {
    let (_broker, front) = fronted(Demands::default());
    let clients = Clients::new(&front.address());
    clients.create("t", 3).await;
    let times_ms = vec![vec![1000, 2000, 1500], vec![1000, 1999, 3000], vec![1000]];
    for (partition, times_ms) in (0..).zip(&times_ms) {
        for ms in times_ms {
            // tansu reports the right end only if the last batch has one message.
            clients.write("t", partition, [format!("{partition}:{ms}")]);
        }
    }
    front.set_times(times_ms);
    let source = Source {
        start: Start::Timestamp(2000),
        ..source(&clients.address, [(A, text())])
    };
    let database = database(&source);
    let runner = Runner::start(source, database.access());
    gets(&runner, &database, A, &["0:1500", "0:2000", "1:3000"]).await;
    clients.write("t", 2, ["new"]);
    let all = ["0:1500", "0:2000", "1:3000", "new"];
    gets(&runner, &database, A, &all).await;
}

/// The mock finds no message for any time.
#[tokio::test(flavor = "multi_thread")]
async fn a_start_time_without_messages_begins_at_the_end() {
    let (mock, clients) = Mock::start();
    mock.create("t", 1);
    clients.write("t", 0, ["old"]);
    let source = Source {
        start: Start::Timestamp(i64::MAX),
        ..source(&clients.address, [(A, text())])
    };
    let database = database(&source);
    let runner = Runner::start(source, database.access());
    gets::<&str>(&runner, &database, A, &[]).await;
    clients.write("t", 0, ["new"]);
    gets(&runner, &database, A, &["new"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_message_fails_its_table_or_goes_into_the_one_for_errors() {
    const C: TableId = GlobalId(3);
    let (_broker, clients) = tansu();
    clients.create("t", 1).await;
    clients.write("t", 0, ["1"]);
    let bad = BaseRecord::to("t").key(&b"k"[..]).timestamp(2000);
    clients.queue(bad.payload(&b"{"[..]));
    clients.write("t", 0, ["2"]);
    let make = || {
        let json = || table(Format::Json, Envelope::None, &[]);
        let errors_into = Some(ERRORS);
        let lenient = Table {
            errors_into,
            ..json()
        };
        source(&clients.address, [(A, text()), (B, json()), (C, lenient)])
    };
    let database = database(&make());
    let runner = Runner::start(make(), database.access());
    gets(&runner, &database, C, &["1", "2"]).await;
    assert_eq!(rows(&database, A), ["1", "2", "{"]);
    assert_eq!(rows(&database, B), ["1"]);
    let failure = database.failure(B).expect("a failure");
    assert_has(
        &failure,
        "topic \"t\", partition 0, offset 1: cannot decode",
    );
    let errors = rows(&database, ERRORS);
    assert_eq!(errors.len(), 1);
    assert_has(
        &errors[0],
        "0|1|1970-01-01 00:00:02|\\x6b|\\x7b|cannot decode",
    );
    assert!(!database.is_copied(ERRORS));

    runner.kill().await;
    clients.write("t", 0, ["3"]);
    let runner = Runner::start(refreshing(make(), &[C]), database.access());
    gets(&runner, &database, C, &["1", "2", "3"]).await;
    assert_eq!(rows(&database, ERRORS), errors);
    assert_eq!(rows(&database, B), ["1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_is_too_large_is_treated_like_a_bad_message() {
    let (mock, clients) = Mock::start();
    mock.create("t", 2);
    let large = "v".repeat(16 << 20);
    put(&clients, 0, "k", Some(&large));
    clients.flush();
    let lenient = Table {
        errors_into: Some(ERRORS),
        ..upsert()
    };
    let source = source(&clients.address, [(A, text()), (B, lenient)]);
    let database = database(&source);
    let runner = Runner::start(source, database.access());
    let has_passed = || database.position().is_some_and(|it| it.contains("[1,0]"));
    runner.awaits(database.until(has_passed)).await;
    // The mock has no room for another message in the first partition.
    put(&clients, 1, "k", Some("small"));
    clients.flush();
    gets(&runner, &database, B, &["k|small"]).await;
    let failure = database.failure(A).expect("a failure");
    assert_has(&failure, "offset 0: the row has");
    let errors = database.text(ERRORS);
    let [.., Some(value), Some(error)] = &errors[0][..] else {
        panic!("no value or no error");
    };
    assert_eq!((errors.len(), value.len()), (1, 2 + 2 * (7 << 20)));
    assert_has(error, "the value is cut: it has 16777216 bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_whose_only_table_has_failed_ends() {
    let (_broker, clients) = tansu();
    clients.create("t", 1).await;
    clients.write("t", 0, [b"\xff"]);
    let source = source(&clients.address, [(A, text())]);
    let database = database(&source);
    let ended = Runner::start(source, database.access()).ended().await;
    assert!(matches!(ended, Ended::Failed(_)), "{ended:?}");
    assert_has(&database.failure(A).expect("a failure"), "offset 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_committed_messages_arrive_and_the_position_passes_the_marks() {
    let (_broker, front) = fronted(Demands::default());
    let clients = Clients::new(&front.address());
    clients.create("t", 1).await;
    let aborted = clients.begin("one", "t", "k", "aborted");
    aborted.abort_transaction(PATIENCE).expect("an abort");
    let committed = clients.begin("two", "t", "k", "committed");
    let source = source(&clients.address, [(A, text())]);
    let database = database(&source);
    let runner = Runner::start(source, database.access());
    let is_at = |offset: &'static str| {
        let database = &database;
        move || database.position().is_some_and(|at| at.contains(offset))
    };
    runner.awaits(database.until(is_at("[2]"))).await;
    assert_eq!(rows(&database, A), [""; 0]);
    committed.commit_transaction(PATIENCE).expect("a commit");
    runner.awaits(database.until(is_at("[4]"))).await;
    assert_eq!(rows(&database, A), ["committed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_arrives_in_small_batches_and_shows_as_lag() {
    const COUNT: usize = 6000;
    let (_broker, clients) = tansu();
    clients.create("t", 1).await;
    clients.write("t", 0, (0..COUNT).map(|at| format!("{at:01000}")));
    let source = source(&clients.address, [(A, text())]);
    let database = database(&source);
    let (freezer, hook) = Freezer::at(Step::Commit, 2);
    let runner = Runner::start(source, database.access_with(hook));
    runner.awaits(freezer.frozen.notified()).await;
    let status = runner.status.borrow().clone();
    assert!((1..1100).contains(&status.rows), "{status:?}");
    let behind = clients.end("t") as u64 - status.rows;
    assert_eq!(status.lag_bytes, behind * 1000);
    assert!(status.behind_since_us.is_some());

    freezer.thaw.notify_one();
    let status = runner.status_where(|it| it.rows >= COUNT as u64).await;
    assert_eq!((status.lag_bytes, status.behind_since_us), (0, None));
    assert_eq!(rows(&database, A).len(), COUNT);
    // tansu counts its last batch of messages as one, so the source is beyond the end that it
    // reports.
    let mut next = runner.status.clone();
    next.mark_unchanged();
    runner.skip_seconds(1);
    runner.awaits(next.changed()).await.expect("a status");
    assert_eq!(next.borrow().error, None);
    assert!(freezer.seen.load(std::sync::atomic::Ordering::Relaxed) > 6);
}
