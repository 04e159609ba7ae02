//! Sinks to HTTP. `receiver.py` verifies each signature, and answers as a test tells it to.

mod altered;
mod requests;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use harness::Sql;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::sink_checks::{sink_status, soon_stalled};
use crate::support::node::{Node, all, column, run};
use crate::support::source_checks::refused;
use crate::support::wait::{PATIENCE, soon};

const KEY: &str = "whsec_YSBrZXkgb2YgdGhlIHRlc3RzLCBub3QgYSBzZWNyZXQ=";

pub struct Receiver {
    process: Child,
    lines: mpsc::Receiver<String>,
}

impl Receiver {
    /// Also creates the connection `h` to it, and the table `t`.
    pub async fn start(sql: &Sql) -> Receiver {
        let library =
            std::env::var_os("STANDARDWEBHOOKS").expect("tests/servers/run installs the library");
        let mut process = Command::new("python3")
            .args(["-c", include_str!("receiver.py"), KEY])
            .env("PYTHONPATH", library)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("python3");
        let (output, (sender, lines)) = (
            BufReader::new(process.stdout.take().expect("a pipe")),
            mpsc::channel(),
        );
        std::thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.send(line))
        });
        let receiver = Receiver { process, lines };
        let connection = format!(
            r#"create connection h to http (url 'http://127.0.0.1:{}/in?a=b', signing key secret key, headers '{{"X-Team": "a"}}')"#,
            receiver.next()
        );
        all(
            sql,
            &[
                &format!("create secret key as '{KEY}'"),
                &connection,
                "create table t (id int primary key, n int)",
            ],
        )
        .await;
        receiver
    }

    pub fn next(&self) -> Value {
        serde_json::from_str(&self.lines.recv_timeout(PATIENCE).expect("a request")).expect("JSON")
    }

    /// Accepts the next request, and returns its changes as [`changes`] does.
    pub fn accept(&mut self) -> String {
        let request = self.next();
        self.answer("200 OK");
        changes(&request)
    }

    pub fn answer(&mut self, how: &str) {
        writeln!(self.process.stdin.as_mut().expect("a pipe"), "{how}").expect("the receiver runs");
    }
}

/// The sink `s` to the receiver, with these options.
pub fn sink(from: &str, options: &str) -> String {
    format!(
        "create sink s from {from} into http connection h key (id) format json envelope upsert with ({options})"
    )
}

fn data(request: &Value) -> &[Value] {
    request["body"]["data"].as_array().expect("changes")
}

/// `id=n` for each change of a request.
pub fn changes(request: &Value) -> String {
    let change = |change: &Value| format!("{}={}", change["key"]["id"], change["value"]["n"]);
    Vec::from_iter(data(request).iter().map(change)).join(" ")
}

/// The id and the body of a request, which its repetition has to have, too.
pub fn identity(request: &Value) -> [&Value; 2] {
    [&request["headers"]["webhook-id"], &request["body"]]
}

impl Drop for Receiver {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

#[test]
fn no_change_is_missing_or_out_of_order_while_both_sides_fail() {
    run(async {
        let (mut node, mut rng) = (Node::start(), StdRng::seed_from_u64(1));
        let mut sql = node.sql().await;
        let mut receiver = Receiver::start(&sql).await;
        all(&sql, &["insert into t select generate_series(1, 2500), 0", "create sink s from t into http connection h key (id) format json envelope debezium"]).await;
        // The body of each id and whether it was applied, and the rows that these have given.
        let (mut seen, mut rows) = (BTreeMap::<String, (Value, bool)>::new(), BTreeMap::new());
        let (mut changes_left, mut last_time) = (2500, 0);
        for round in 0.. {
            for _ in 0..if round < 40 { 3 } else { 0 } {
                changes_left += sql
                    .count(&format!(
                        "update t set n = n + 1 where id % {} = 0",
                        rng.random_range(2..40)
                    ))
                    .await
                    .expect("an update");
            }
            if changes_left == 0 {
                break;
            }
            let request = receiver.next();
            let (body, is_applied) = seen
                .entry(request["headers"]["webhook-id"].to_string())
                .or_insert((request["body"].clone(), false));
            assert!(*body == request["body"], "an id has two bodies");
            let answer = ["500 Error", "close", "endless", "200 OK", "204 No Content"]
                [rng.random_range(0..5)];
            if answer != "500 Error" && !std::mem::replace(is_applied, true) {
                for change in body["data"].as_array().expect("changes") {
                    let time: u64 = change["timestamp"]
                        .as_str()
                        .expect("a text")
                        .parse()
                        .expect("a time");
                    assert!(std::mem::replace(&mut last_time, time) <= time);
                    let before =
                        rows.insert(change["key"].to_string(), change["value"]["after"].clone());
                    assert_eq!(before.unwrap_or_default(), change["value"]["before"]);
                    changes_left -= 1;
                }
            }
            if [2, 15, 30].contains(&round) {
                node.crash();
                sql = node.sql().await;
            }
            receiver.answer(answer);
        }
        let sum: i64 = rows.values().filter_map(|row| row["n"].as_i64()).sum();
        assert_eq!(sum.to_string(), column(&sql, "select sum(n) from t").await);
    });
}

#[test]
fn the_status_names_each_refusal_and_the_request_is_repeated() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let mut receiver = Receiver::start(&sql).await;
        all(&sql, &["insert into t values (1, 1)", "create sink s from t into http connection h key (id) format json envelope upsert with (snapshot = false)", "delete from t"]).await;
        let first = receiver.next();
        let change = &first["body"]["data"][0];
        assert_eq!(
            json!([
                first["headers"]["x-team"],
                first["body"]["sink"],
                change["key"],
                change["value"]
            ]),
            json!(["a", "s", {"id": 1}, null])
        );
        for (answer, words, seconds) in [
            ("429 Slow|retry-after: 2", "429", 2),
            ("410 Gone", "410", 0),
            ("307 Moved|location: /other", "307", 0),
            ("silent", "did not answer", 0),
        ] {
            let answered = Instant::now();
            receiver.answer(answer);
            let again = receiver.next();
            assert!(answered.elapsed() >= Duration::from_secs(seconds));
            assert!(
                again["path"] == "/in?a=b"
                    && again["headers"]["webhook-id"] == first["headers"]["webhook-id"]
            );
            soon_stalled(&sql, words).await;
        }
        receiver.answer("200 OK");
        soon(&sql, &sink_status("status", "s"), "running").await;
        refused(&sql, &[
            (r#"alter connection h set (headers '{"a": "b\r\nc: d"}')"#, "22023"),
            (r#"alter connection h set (headers '{"Webhook-Id": "b"}')"#, "22023"),
            ("alter connection h set (url 'ftp://127.0.0.1')", "22023"),
            (&format!("alter connection h set (url 'http://{}/sql')", node.server.http_addr()), "08001"),
            ("create secret short as 'whsec_YQ=='; alter connection h set (signing key secret short)", "22023"),
        ]).await;
    });
}

#[test]
fn a_request_after_an_error_of_the_view_is_repeated_with_the_same_changes() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        let mut receiver = Receiver::start(&sql).await;
        all(
            &sql,
            &[
                "create materialized view v as select id, 6 / n as n from t",
                "create sink s from v into http connection h key (id) format json envelope upsert",
                "insert into t values (1, 0)",
            ],
        )
        .await;
        soon_stalled(&sql, "division by zero").await;
        all(&sql, &["update t set n = 2"]).await;
        let first = receiver.next();
        all(&sql, &["delete from t"]).await;
        node.crash();
        receiver.answer("close");
        assert_eq!(receiver.next()["body"], first["body"]);
        receiver.answer("200 OK");
        assert_eq!(receiver.next()["body"]["data"][0]["value"], Value::Null);
    });
}
