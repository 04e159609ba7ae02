//! Answers over HTTP keep to the memory limits, although JSON is much larger than rows.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::clients::live::{code, subscribed};
use crate::resources::exhaustion::small_node;
use crate::support::node::{Node, alone, run};
use crate::support::wait::{PATIENCE, until};

/// A row of 12 MB, whose JSON has 72 MB.
const ESCAPED: &str = "select repeat(repeat(chr(1), 1000), n) from sizes";
const SIZES: &str = "create table sizes as select 12000 as n";

/// The head of the response, and its unread body.
fn send(node: &Node, request: &str) -> (String, BufReader<TcpStream>) {
    let mut stream = TcpStream::connect(node.server.http_addr()).expect("a connection");
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
    stream.write_all(request.as_bytes()).expect("sent");
    let (mut head, mut body) = (String::new(), BufReader::new(stream));
    while body.read_line(&mut head).expect("a head") > 2 {}
    (head, body)
}

fn post(node: &Node, query: &str) -> (String, BufReader<TcpStream>) {
    let body = json!({ "query": query }).to_string();
    let head = "POST /sql HTTP/1.0\r\ncontent-type: application/json";
    send(
        node,
        &format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()),
    )
}

fn answer(node: &Node, query: &str) -> Value {
    serde_json::from_reader(post(node, query).1).expect("JSON")
}

#[test]
fn an_answer_of_many_chunks_arrives_whole() {
    let node = Node::start();
    let query = r#"select repeat('€"', 100000), null; set timezone = 'UTC'; select generate_series(1, 30000)"#;
    let results = &answer(&node, query)["results"];
    assert!(results[0]["rows"] == json!([["€\"".repeat(100_000), null]]));
    assert_eq!(results[1], json!({ "tag": "SET" }));
    assert!(results[2]["rows"] == Value::from_iter((1..=30_000).map(|n| [n.to_string()])));
    assert_eq!(results[2]["tag"], "SELECT 30000");
}

#[test]
#[cfg(target_os = "linux")]
fn the_json_of_an_answer_is_not_held_in_memory() {
    let _alone = alone();
    let node = small_node();
    let query = |rows| {
        format!(
            "select {} from generate_series(1, {rows})",
            ["1"; 40].join(", ")
        )
    };
    answer(&node, &query(1));
    let before = node.server.peak_bytes().expect("a running node");
    let (head, mut body) = post(&node, &query(50_000));
    let bytes = std::io::copy(&mut body, &mut std::io::sink()).expect("a body");
    assert!(
        bytes > 8_000_000 && head.contains(&format!("content-length: {bytes}\r")),
        "{head}"
    );
    let growth = node.server.peak_bytes().expect("a running node") - before;
    assert!(growth < 80 << 20, "{growth} bytes");
}

#[test]
fn an_error_quotes_only_the_start_of_a_huge_value() {
    let error = &answer(&Node::start(), "select repeat('€', 100000)::int")["error"];
    let message = error["message"].as_str().expect("a message");
    assert_eq!(error["code"], "22P02");
    assert!(message.len() < 66_000 && message.ends_with("€…"));
}

#[test]
fn the_results_of_a_request_count_together_and_before_its_commit() {
    let node = small_node();
    answer(&node, "create table t (k int)");
    let small = "select repeat(repeat('x', 1000), 500);".repeat(40);
    let query = format!("set clusterd.memory_limit = '16MB'; insert into t values (1); {small}");
    assert_eq!(answer(&node, &query)["error"]["code"], "53200");
    assert_eq!(answer(&node, "table t")["results"][0]["tag"], "SELECT 0");
}

#[test]
fn an_unread_answer_counts_until_its_client_leaves() {
    run(async {
        let node = small_node();
        node.sql_after("create table t as select generate_series(1, 950) as k")
            .await;
        let query = "select repeat(repeat('x', 1000), 100) || k from t";
        let (head, unread) = post(&node, &format!("{query} where k <= 140"));
        assert!(head.contains("200 OK"), "{head}");
        // The division spares the time for an answer.
        let probe = || answer(&node, &format!("{query}; select 1 / 0"))["error"]["code"].take();
        assert_eq!(probe(), "53200");
        drop(unread);
        until("the memory is free", async || probe() == "22012").await;
    });
}

#[test]
fn a_message_that_does_not_fit_ends_only_its_subscription() {
    run(async {
        let node = small_node();
        node.sql_after(SIZES).await;
        // This one is sent in fragments.
        let long = "select repeat('€', n * 50) from sizes";
        let mut client = subscribed(node.server.http_addr(), json!({}), &[long], json!([])).await;
        client
            .subscribe(&[(ESCAPED, json!([]))])
            .await
            .expect("sent");
        assert_eq!(code(client.sync().await), "53200");
        client.sync().await.expect("the socket goes on");
        assert!(client.rows(0).rows() == [vec![Some("€".repeat(600_000))]]);

        let query = format!("subscribe ({ESCAPED})").replace(' ', "+");
        let (_, body) = send(
            &node,
            &format!("GET /subscribe?query={query} HTTP/1.0\r\n\r\n"),
        );
        let events = std::io::read_to_string(body.take(2000)).expect("events");
        assert!(events.contains("53200"), "{events}");
    });
}
