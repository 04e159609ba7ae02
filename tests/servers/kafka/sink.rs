//! What the topic of a sink gets, whatever fails.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::Column;
use catalog::topic::{Encoding, Envelope, SinkFormat};
use connect::model::{Database, Step};
use connect::sink::{Batch, Changes, FeedStart, SinkInput};
use connect::{Ended, Failure, State};
use host::BoxFuture;
use kafka::Sink;
use rdkafka::Message;
use rdkafka::message::Headers;
use rdkafka::producer::{BaseRecord, Producer};
use rdkafka::types::{RDKafkaApiKey as Api, RDKafkaRespErr as Code};
use repr::{Datum, Diff, Row, SqlType, Timestamp};
use tokio::sync::watch;

use crate::cluster::{Clients, Mock, fronted, tansu};
use crate::front::Demands;
use crate::{Freezer, PATIENCE, Runner, assert_has, plain};

/// All changes of a relation with the columns `id` and `name`.
#[derive(Default)]
pub struct ChangeLog(watch::Sender<Batch>);

impl ChangeLog {
    /// Changes at the next time, which is returned.
    pub fn change(&self, rows: &[(i32, &str, Diff)]) -> Timestamp {
        let time = self.0.borrow().upper + 1;
        let update = |(id, name, diff): &(i32, &str, Diff)| {
            let row = Row::pack_slice(&[Datum::Int32(*id), Datum::String(name)]);
            (time, row, *diff)
        };
        self.0.send_modify(|all| {
            all.updates.extend(rows.iter().map(update));
            all.upper = time + 1;
        });
        time
    }

    fn upper(&self) -> Timestamp {
        self.0.borrow().upper
    }
}

impl SinkInput for ChangeLog {
    fn changes(
        &self,
        FeedStart { from, .. }: FeedStart,
    ) -> BoxFuture<'_, Result<Box<dyn Changes>, Failure>> {
        let mut all = self.0.subscribe();
        all.mark_changed();

        Box::pin(async move { Ok(Box::new(Subscription { all, from }) as Box<dyn Changes>) })
    }
}

struct Subscription {
    all: watch::Receiver<Batch>,
    from: Timestamp,
}

impl Changes for Subscription {
    fn next(&mut self) -> BoxFuture<'_, Result<Batch, Failure>> {
        Box::pin(async {
            let tick = std::time::Duration::from_millis(50);
            drop(tokio::time::timeout(tick, self.all.changed()).await);
            let all = self.all.borrow_and_update();
            let updates = all.updates.iter().filter(|(time, ..)| *time >= self.from);
            let (updates, upper) = (updates.cloned().collect(), all.upper);
            self.from = self.from.max(upper);
            Ok(Batch {
                updates,
                upper,
                ..Batch::default()
            })
        })
    }
}

/// A sink to topic `t`, and what it needs.
pub struct Scene {
    pub clients: Clients,
    pub history: Arc<ChangeLog>,
    database: Arc<Database>,
}

impl Scene {
    pub fn new(clients: Clients) -> Scene {
        Scene {
            clients,
            history: Arc::default(),
            database: Database::new(BTreeMap::new()),
        }
    }

    pub fn sink(&self) -> Sink {
        let column = |name: &str, ty| Column {
            name: name.to_owned(),
            ty,
            nullable: false,
        };
        Sink {
            brokers: plain(&self.clients.address),
            topic: "t".to_owned(),
            progress_topic: "progress".to_owned(),
            id: "env-sink".to_owned(),
            partitions: Some(1),
            replication_factor: None,
            compression: None,
            columns: vec![column("id", SqlType::Int32), column("name", SqlType::Text)],
            encoding: Encoding {
                key: vec![0],
                format: SinkFormat::Json,
                envelope: Envelope::Upsert,
            },
            has_portable_json: false,
            registry: None,
            feed: self.history.clone(),
        }
    }

    pub fn run(&self, sink: Sink) -> Runner {
        Runner::start(sink, self.database.access())
    }

    fn start(&self) -> Runner {
        self.run(self.sink())
    }

    /// Waits until the database has heard that Kafka has all changes.
    pub async fn settles(&self, runner: &Runner) {
        let upper = Some(self.history.upper().to_string());
        let is_there = || self.database.position() == upper;
        runner.awaits(self.database.until(is_there)).await;
    }

    /// The timestamp, the key and the value of each record.
    fn records(&self, topic: &str) -> Vec<String> {
        let text =
            |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or(b"-")).into_owned();
        let line = |record: rdkafka::message::OwnedMessage| {
            let header = record.headers().expect("headers").get(0);
            assert_eq!(header.key, "clusterd-timestamp");
            [header.value, record.key(), record.payload()]
                .map(text)
                .join(" ")
        };
        self.clients.read(topic, 1).into_iter().map(line).collect()
    }

    /// Adds two rows at one time, and what the topic should get for them.
    fn insert(&self, wanted: &mut Vec<String>) {
        let ids = [0, 1].map(|at| wanted.len() as i32 + at);
        let time = self.history.change(&ids.map(|id| (id, "n", 1)));
        wanted.extend(ids.map(|id| format!(r#"{time} {{"id":{id}}} {{"id":{id},"name":"n"}}"#)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_creates_its_topics_and_writes_changes_and_progress() {
    let (_broker, clients) = tansu();
    let scene = Scene::new(clients);
    scene.history.change(&[(1, "a", 1), (2, "b", 1)]);
    scene
        .history
        .change(&[(1, "a", -1), (1, "c", 1), (2, "b", -1)]);
    let runner = scene.run(Sink {
        compression: Some("ZSTD".to_owned()),
        ..scene.sink()
    });
    scene.settles(&runner).await;
    let wanted = [
        r#"1 {"id":1} {"id":1,"name":"a"}"#,
        r#"1 {"id":2} {"id":2,"name":"b"}"#,
        r#"3 {"id":1} {"id":1,"name":"c"}"#,
        r#"3 {"id":2} -"#,
    ];
    assert_eq!(scene.records("t"), wanted);
    let status = runner.status.borrow().clone();
    assert_eq!((status.state, status.rows), (State::Streaming, 5));
    let brokers = plain(&scene.clients.address);
    assert_eq!(brokers.partitions("progress").await, Ok(1));
    let policy = scene.clients.setting("progress", "cleanup.policy").await;
    assert_eq!(policy.as_deref(), Some("compact"));

    // Without changes the progress moves, too. Its records are a stored format.
    scene.history.change(&[]);
    runner.skip_seconds(10);
    scene.settles(&runner).await;
    let progress = scene.records("progress");
    let id = progress[0].split('"').nth(3).expect("the id of the topic");
    assert_eq!(id.len(), 32);
    let record = |upper| format!(r#"{upper} env-sink {{"topic":"{id}","upper":{upper}}}"#);
    assert_eq!(progress, [record(4), record(6)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn runners_that_die_at_any_request_lose_and_repeat_nothing() {
    let (_broker, front) = fronted(Demands::default());
    let scene = Scene::new(Clients::new(&front.address()));
    let mut wanted = vec![];
    // The second write of a transaction is that of its progress.
    for (api, before, is_delivered) in [
        (Api::InitProducerId, 0, true),
        (Api::Produce, 0, false),
        (Api::Produce, 0, true),
        (Api::Produce, 1, true),
        (Api::EndTxn, 0, false),
        (Api::EndTxn, 0, true),
    ] {
        scene.insert(&mut wanted);
        let held = front.trap(api, before, is_delivered);
        let old = scene.start();
        // The request stays held, so that the old client cannot mend anything.
        let _held = old.awaits(held).await;
        old.kill().await;
        scene.insert(&mut wanted);
        let new = scene.start();
        scene.settles(&new).await;
        new.kill().await;
        let found = scene.records("t");
        assert_eq!(found, wanted, "{api:?} {before} {is_delivered}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn runners_that_freeze_in_the_database_end_and_leave_their_successor_alone() {
    let (_broker, front) = fronted(Demands::default());
    let scene = Scene::new(Clients::new(&front.address()));
    let mut wanted = vec![];
    for (step, before) in [(Step::Verify, 0), (Step::Verify, 1), (Step::Commit, 0)] {
        scene.insert(&mut wanted);
        let (freezer, hook) = Freezer::at(step, before);
        let old = Runner::start(scene.sink(), scene.database.access_with(hook));
        old.awaits(freezer.frozen.notified()).await;
        let new = scene.start();
        scene.settles(&new).await;
        let errors = new.status.borrow().errors;
        freezer.thaw.notify_one();
        let ended = old.ended().await;
        assert!(matches!(ended, Ended::Deposed), "{step:?}: {ended:?}");
        scene.insert(&mut wanted);
        new.skip_seconds(1);
        scene.settles(&new).await;
        assert_eq!(new.status.borrow().errors, errors);
        new.kill().await;
    }
    assert_eq!(scene.records("t"), wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_runner_cannot_commit_late() {
    let (_broker, front) = fronted(Demands::default());
    let scene = Scene::new(Clients::new(&front.address()));
    let mut wanted = vec![];
    scene.insert(&mut wanted);
    let held = front.trap(Api::EndTxn, 0, false);
    let old = scene.start();
    let release = old.awaits(held).await.expect("a request");
    let new = scene.start();
    scene.settles(&new).await;
    release.send(()).expect("the front waits");
    let ended = old.ended().await;
    assert!(matches!(ended, Ended::Deposed), "{ended:?}");
    assert_eq!(scene.records("t"), wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn progress_behind_the_open_transaction_of_another_sink_is_found() {
    let (_broker, front) = fronted(Demands::default());
    let scene = Scene::new(Clients::new(&front.address()));
    let mut wanted = vec![];
    scene.clients.create("progress", 1).await;
    let first = scene.start();
    first.status_where(|it| it.state == State::Streaming).await;
    let other = scene.clients.begin("other", "progress", "other", "{}");
    scene.insert(&mut wanted);
    scene.settles(&first).await;
    first.kill().await;

    scene.insert(&mut wanted);
    let fetched = front.trap(Api::Fetch, 1, true);
    let second = scene.start();
    drop(second.awaits(fetched).await.map(|release| release.send(())));
    other.commit_transaction(PATIENCE).expect("a commit");
    scene.settles(&second).await;
    assert_eq!(scene.records("t"), wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_topics_and_lost_progress_fail_the_sink() {
    let (_broker, front) = fronted(Demands::default());
    let scene = Scene::new(Clients::new(&front.address()));
    let (clients, again) = (&scene.clients, "create it again");
    scene.insert(&mut vec![]);
    let runner = scene.start();
    scene.settles(&runner).await;

    clients.delete("t").await;
    scene.insert(&mut vec![]);
    runner.stalled_with("topic \"t\" does not exist").await;
    // The second error is that of a new start.
    runner.status_where(|it| it.errors >= 2).await;
    let status = runner.stalled_with("topic \"t\" does not exist").await;
    assert_has(&status.hint.expect("a hint"), again);
    clients.create("t", 1).await;
    runner.fails_with("topic \"t\" was deleted", again).await;
    let runner = scene.start();
    runner.fails_with("topic \"t\" was deleted", again).await;
    assert_eq!(scene.records("t"), [""; 0]);

    scene.database.set_position("3".to_owned());
    scene.start().fails_with("has lost progress", again).await;
    let record = BaseRecord::to("progress").key(&b"env-sink"[..]);
    clients.queue(record.payload(&b"nonsense"[..]));
    clients.flush();
    scene.start().fails_with("is not valid", again).await;
    clients.delete("progress").await;
    let runner = scene.start();
    let status = runner.stalled_with("\"progress\" does not exist").await;
    assert_has(&status.hint.expect("a hint"), again);
    clients.create("progress", 1).await;
    runner.fails_with("has lost progress", again).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_deleted_in_the_middle_of_a_transaction_stalls_the_sink() {
    let (_broker, front) = fronted(Demands::default());
    front.keep_answers();
    let scene = Scene::new(Clients::new(&front.address()));
    scene.insert(&mut vec![]);
    let runner = scene.start();
    scene.settles(&runner).await;

    let held = front.trap(Api::Produce, 0, false);
    scene.insert(&mut vec![]);
    let release = runner.awaits(held).await.expect("a request");
    scene.clients.delete("t").await;
    release.send(()).expect("the front waits");
    // tansu may take the records. The next transaction notices it then.
    scene.insert(&mut vec![]);
    runner.stalled_with("topic \"t\" does not exist").await;
    scene.clients.create("t", 1).await;
    let deleted = "topic \"t\" was deleted";
    runner.fails_with(deleted, "create it again").await;
}

/// tansu's answer to the fetch has a leader hint without a topic id.
#[tokio::test(flavor = "multi_thread")]
async fn a_progress_topic_that_is_deleted_while_it_is_read_stalls_the_sink() {
    let (_broker, front) = fronted(Demands::default());
    front.keep_answers();
    let scene = Scene::new(Clients::new(&front.address()));
    scene.insert(&mut vec![]);
    let first = scene.start();
    scene.settles(&first).await;
    first.kill().await;

    let held = front.trap(Api::Fetch, 0, false);
    let runner = scene.start();
    let release = runner.awaits(held).await.expect("a request");
    scene.clients.delete("progress").await;
    release.send(()).expect("the front waits");
    runner.stalled_with("\"progress\" does not exist").await;
    scene.clients.create("progress", 1).await;
    let lost = "has lost progress";
    runner.fails_with(lost, "create it again").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_that_move_do_not_disturb_the_sink() {
    let (mock, clients) = Mock::with_brokers(3);
    mock.create("t", 1);
    mock.create("progress", 1);
    let scene = Scene::new(clients);
    let (runner, mut wanted) = (scene.start(), vec![]);
    runner.status_where(|it| it.state == State::Streaming).await;
    for round in 0..4 {
        scene.insert(&mut wanted);
        mock.set_leader("t", 0, 1 + round % 3);
        mock.set_leader("progress", 0, 1 + (round + 1) % 3);
        runner.skip_seconds(1);
        scene.settles(&runner).await;
    }
    assert_eq!(runner.status.borrow().errors, 0);
    assert_eq!(scene.records("t"), wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_rows_for_one_key_fail_the_sink() {
    let (_broker, clients) = tansu();
    let scene = Scene::new(clients);
    scene.history.change(&[(1, "a", 1), (1, "b", 1)]);
    scene.start().fails_with("key", "").await;
    assert_eq!(scene.database.position(), None);
}

/// The mock's marks of transactions have no checksum, so a sink cannot begin again after its first
/// commit.
#[tokio::test(flavor = "multi_thread")]
async fn errors_of_brokers_stall_the_sink_and_move_nothing() {
    let (mock, clients) = Mock::start();
    mock.create("t", 1);
    mock.create("progress", 1);
    let scene = Scene::new(clients);
    let runner = scene.start();
    runner.status_where(|it| it.state == State::Streaming).await;
    mock.set_down();
    scene.insert(&mut vec![]);
    let status = runner.stalled_with("Connection refused").await;
    assert!(status.lag_bytes > 0 && status.behind_since_us.is_some());

    mock.fail(
        Api::Produce,
        &[Code::RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE; 99],
    );
    mock.set_up();
    let status = runner.stalled_with("too large").await;
    assert_has(&status.hint.expect("a hint"), "max.message.bytes");
    assert_eq!(scene.database.position(), None);
    mock.mend(Api::Produce);
    scene.settles(&runner).await;
    assert_eq!(runner.status.borrow().state, State::Streaming);

    let position = scene.database.position();
    mock.fail(Api::EndTxn, &[Code::RD_KAFKA_RESP_ERR_PRODUCER_FENCED]);
    scene.insert(&mut vec![]);
    runner.status_where(|it| it.state == State::Stalled).await;
    assert_eq!(scene.database.position(), position);
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_fit_the_limit_of_the_topic() {
    for hides_settings in [false, true] {
        let (_broker, front) = fronted(Demands::default());
        let scene = Scene::new(Clients::new(&front.address()));
        let limit = [("max.message.bytes", "100000")];
        scene.clients.create_with("t", 1, &limit).await;
        front.limit_batches(100_000);
        front.hide_settings(hides_settings);
        let name = "n".repeat(40);
        let rows: Vec<_> = (0..20_000).map(|id| (id, &*name, 1)).collect();
        scene.history.change(&rows);
        let runner = scene.start();
        scene.settles(&runner).await;
        assert_eq!(scene.records("t").len(), rows.len());
        assert_eq!(runner.status.borrow().errors, 0);
        assert_eq!(front.refused_batches() > 0, hides_settings);

        scene.history.change(&[(-1, &"n".repeat(100_000), 1)]);
        let status = runner.stalled_with("too large").await;
        assert_has(&status.hint.expect("a hint"), "max.message.bytes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_whose_answer_is_lost_is_not_repeated() {
    let (_broker, front) = fronted(Demands::default());
    let scene = Scene::new(Clients::new(&front.address()));
    let mut wanted = vec![];
    scene.insert(&mut wanted);
    let held = front.trap(Api::EndTxn, 0, true);
    let runner = scene.start();
    let _held = runner.awaits(held).await;
    scene.insert(&mut wanted);
    scene.settles(&runner).await;
    assert!(runner.status.borrow().errors > 0);
    assert_eq!(scene.records("t"), wanted);
}

/// More messages than the producer's queue holds.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_timestamp_waits_for_room() {
    const COUNT: i32 = 60;
    let (mock, clients) = Mock::start();
    mock.create("t", 1);
    mock.create("progress", 1);
    let scene = Scene::new(clients);
    let name = "n".repeat(800_000);
    let rows: Vec<_> = (0..COUNT).map(|id| (id, &*name, 1)).collect();
    scene.history.change(&rows);
    // Nothing leaves the queue until the partition is part of the transaction.
    let busy = [Code::RD_KAFKA_RESP_ERR_CONCURRENT_TRANSACTIONS; 30];
    mock.fail(Api::AddPartitionsToTxn, &busy);
    let runner = scene.start();
    scene.settles(&runner).await;
    assert_eq!(runner.status.borrow().errors, 0);
    // One offset more is the mark of the commit.
    assert_eq!(scene.clients.end("t"), i64::from(COUNT) + 1);
}
