//! Tables that are behind in a compacted topic.

use std::sync::Arc;

use connect::model::Database;
use harness::kafka::Broker;
use kafka::Source;
use repr::Level;
use serde_json::{Value, json};

use crate::cluster::{Clients, fronted};
use crate::front::{Demands, Front};
use crate::source::{A, B, database, gets, put, refreshing, rows, source, text, upsert};
use crate::source_faults::gives_up;
use crate::{Runner, assert_has};

const HOUR_S: u64 = 3600;
const LOST: &str = "compaction may have removed tombstones";

/// Topic `t` keeps tombstones for ten hours. Table A has keys, and table B has none.
struct CompactedTopic {
    _broker: Broker,
    front: Front,
    clients: Clients,
    database: Arc<Database>,
}

impl CompactedTopic {
    /// The tables have read the keys `a` and `b`.
    async fn start(policy: &str, level: Level) -> (CompactedTopic, Runner) {
        let (broker, front) = fronted(Demands::default());
        let clients = Clients::new(&front.address());
        let settings = [
            ("cleanup.policy", policy),
            ("delete.retention.ms", "36000000"),
        ];
        clients.create_with("t", 1, &settings).await;
        let scene = CompactedTopic {
            database: database(&CompactedTopic::source(&clients, level)),
            _broker: broker,
            front,
            clients,
        };
        scene.put("a", Some("1"));
        scene.put("b", Some("2"));
        let runner = scene.run(level);
        gets(&runner, &scene.database, A, &["a|1", "b|2"]).await;
        (scene, runner)
    }

    fn source(clients: &Clients, level: Level) -> Source {
        Source {
            level,
            ..source(&clients.address, [(A, upsert()), (B, text())])
        }
    }

    fn run(&self, level: Level) -> Runner {
        Runner::start(
            CompactedTopic::source(&self.clients, level),
            self.database.access(),
        )
    }

    /// In a batch of its own.
    fn put(&self, key: &str, value: Option<&str>) {
        put(&self.clients, 0, key, value);
        self.clients.flush();
    }

    /// Deletes `a` and adds `c`. Compaction has removed both messages of `a`.
    fn delete_and_compact(&self) {
        self.front.remove(0);
        self.front.remove(2);
        self.put("a", None);
        self.put("c", Some("3"));
    }

    /// Overwrites `b` twice. Compaction has removed the first of these messages.
    fn overwrite_and_compact(&self) {
        self.front.remove(2);
        self.put("b", Some("3"));
        self.put("b", Some("4"));
    }

    fn position(&self) -> Value {
        serde_json::from_str(&self.database.position().expect("a position")).expect("JSON")
    }

    fn current_as_of_ms(&self) -> u64 {
        self.position()["current_as_of_ms"]["1"]
            .as_u64()
            .expect("a time")
    }

    /// As if the source had been stopped for so long.
    async fn pause(&self, runner: Runner, hours: u64) {
        runner.kill().await;
        let mut position = self.position();
        position["current_as_of_ms"]["1"] = json!(self.current_as_of_ms() - hours * HOUR_S * 1000);
        self.database.set_position(position.to_string());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_may_have_missed_a_tombstone_fails_until_it_is_refreshed() {
    let (scene, runner) = CompactedTopic::start("compact,delete", Level::NEWEST).await;
    scene.pause(runner, 11).await;
    scene.delete_and_compact();
    let runner = scene.run(Level::NEWEST);
    gets(&runner, &scene.database, B, &["1", "2", "3"]).await;
    let failure = scene.database.failure(A).expect("a failure");
    for part in [LOST, "offsets 2 to 2", "delete.retention.ms is 36000000"] {
        assert_has(&failure, part);
    }
    assert_eq!(rows(&scene.database, A), ["a|1", "b|2"]);
    runner.kill().await;

    let source = refreshing(CompactedTopic::source(&scene.clients, Level::NEWEST), &[A]);
    let runner = Runner::start(source, scene.database.access());
    gets(&runner, &scene.database, A, &["b|2", "c|3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_old_gap_in_a_compacted_topic_fails_a_table() {
    for (policy, hours, has_gap) in [
        ("compact", 9, true),
        ("compact", 11, false),
        ("delete", 11, true),
    ] {
        let (scene, runner) = CompactedTopic::start(policy, Level::NEWEST).await;
        scene.pause(runner, hours).await;
        if has_gap {
            scene.overwrite_and_compact()
        } else {
            scene.put("b", Some("4"))
        }
        let runner = scene.run(Level::NEWEST);
        gets(&runner, &scene.database, A, &["a|1", "b|4"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_of_an_idle_topic_stays_current() {
    let (scene, runner) = CompactedTopic::start("compact", Level::NEWEST).await;
    let wanted_ms = scene.current_as_of_ms() + 11 * HOUR_S * 1000;
    runner.skip_seconds(11 * HOUR_S);
    let is_current = || scene.current_as_of_ms() >= wanted_ms;
    runner.awaits(scene.database.until(is_current)).await;
    scene.overwrite_and_compact();
    gets(&runner, &scene.database, A, &["a|1", "b|4"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_settings_of_the_topic_an_old_gap_stalls_the_source() {
    let (scene, runner) = CompactedTopic::start("delete", Level::NEWEST).await;
    scene.pause(runner, 25).await;
    scene.front.hide_settings(true);
    scene.overwrite_and_compact();
    let runner = scene.run(Level::NEWEST);
    let status = runner.stalled_with("cannot tell whether compaction").await;
    assert_has(&status.hint.expect("a hint"), "DescribeConfigs");
    scene.front.hide_settings(false);
    gets(&runner, &scene.database, A, &["a|1", "b|4"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_position_of_level_1_has_no_time_so_those_of_messages_count() {
    let (scene, runner) = CompactedTopic::start("compact", Level(1)).await;
    runner.kill().await;
    assert_eq!(scene.position().get("current_as_of_ms"), None);
    scene.front.remove(2);
    scene.put("a", None);
    let old = rdkafka::producer::BaseRecord::to("t")
        .partition(0)
        .timestamp(1);
    scene.clients.queue(old.key(&b"c"[..]).payload(&b"3"[..]));
    scene.clients.flush();
    let only_a = source(&scene.clients.address, [(A, upsert())]);
    let runner = Runner::start(only_a, scene.database.access());
    gives_up(runner, &scene.database, LOST).await;
}
