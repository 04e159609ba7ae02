//! The examples of the guides that need another server. Only its address is replaced.

#[path = "../../it/manual/examples.rs"]
mod examples;

use harness::kafka::Broker;
use harness::postgres::Postgres;
use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::support::node::{Node, run};
use crate::support::wait::PATIENCE;
use examples::{CodeBlock, Reader, blocks, read, run_block, run_eventually};

/// The blocks of a guide, with the address of the test's server in place of the one that it shows.
fn guide(page: &str, shown: &str, address: &str) -> Vec<CodeBlock> {
    let text = read(page);
    assert!(text.contains(shown), "{page} does not name {shown}");
    blocks(&text.replace(shown, address))
}

#[test]
fn the_examples_of_the_guide_to_postgresql_run() {
    run_beside_postgresql("docs/guides/postgres.md");
}

#[test]
fn the_examples_of_the_guide_to_a_slow_query_run() {
    run_beside_postgresql("docs/guides/slow-query.md");
}

fn run_beside_postgresql(page: &str) {
    run(async {
        let server = Postgres::start("");
        let upstream = server.target().connect().await.expect("a session");
        let node = Node::start();
        let reader = Reader::connect(&node).await;
        let shown = "host 'localhost', port 5432";
        let address = format!("host '127.0.0.1', port {}", server.port);
        let mut compared = 0;
        for block in guide(page, shown, &address) {
            compared += match block.info.as_str() {
                "sql upstream" => run_block(upstream.client(), &block).await,
                "sql upstream eventually" => run_eventually(&upstream, &block).await,
                _ => reader.run(&node, &block).await,
            };
        }
        assert!(compared > 0, "the guide shows no result");
    });
}

/// The topic that the guide asks for.
const TOPIC: &str = "events";

#[test]
fn the_examples_of_the_guide_to_kafka_run() {
    run(async {
        let broker = Broker::start();
        let address = broker.address();
        let admin: AdminClient<DefaultClientContext> = client(&address);
        let topic = NewTopic::new(TOPIC, 1, TopicReplication::Fixed(1));
        admin
            .create_topics([&topic], &AdminOptions::new())
            .await
            .expect("a topic");
        let node = Node::start();
        let reader = Reader::connect(&node).await;
        let mut compared = 0;
        for block in guide("docs/guides/kafka.md", "localhost:9092", &address) {
            if block.info == "sh produce" {
                produce(&address, &block);
            } else {
                compared += reader.run(&node, &block).await;
            }
        }
        assert!(compared > 0, "the guide shows no result");
    });
}

fn client<T: rdkafka::config::FromClientConfig>(address: &str) -> T {
    ClientConfig::new()
        .set("bootstrap.servers", address)
        .create()
        .expect("a client")
}

/// Does what the guide's kcat command does: each line is `key:value`, and an empty value is NULL.
fn produce(address: &str, block: &CodeBlock) {
    let (command, lines) = block.lines.split_first().expect("a command");
    let expected = format!("kcat -P -b {address} -t {TOPIC} -K : -Z <<'END'");
    assert_eq!(*command, expected);
    let producer: BaseProducer = client(address);
    for line in lines.iter().take_while(|line| line.as_str() != "END") {
        let (key, value) = line.split_once(':').expect("a key and a value");
        let mut record = BaseRecord::<str, str>::to(TOPIC).key(key);
        record.payload = (!value.is_empty()).then_some(value);
        producer.send(record).expect("room in the queue");
    }
    producer.flush(PATIENCE).expect("sent");
}
