//! The limits that keep one user of a JWT rule from stopping the others.

use crate::clients::live::{code, subscribed};
use crate::support::node::{Node, all, column, refusal, run};
use crate::support::wait::{soon, until};
use futures::stream::{FuturesUnordered, StreamExt};
use harness::Sql;
use harness::http::{Response, post_as};
use harness::jwt::{self, token};
use harness::live::LiveClient;
use serde_json::json;
use tokio::io::AsyncWriteExt;

async fn start(options: &str) -> (Node, Sql) {
    let node = Node::start();
    let setup = jwt::setup()
        .join(";")
        .replace("audience 'app'", &format!("audience 'app'{options}"));
    let table = "create table t (id int primary key, n int); insert into t values (1, 0); grant all on t to app_user";
    let sql = node.sql_after(&format!("{setup}; {table}")).await;
    (node, sql)
}

async fn ask(node: &Node, user: usize, query: &str) -> Response {
    post_as(
        node.server.http_addr(),
        "/sql",
        &token(user),
        &json!({ "query": query }),
    )
    .await
    .expect("an answer")
}

fn assert_throttled(answer: &Response) {
    assert_eq!((answer.status, answer.shown().as_str()), (429, "53400"));
    assert!(answer.head.contains("retry-after: "), "{answer:?}");
}

#[test]
fn requests_sessions_and_subscriptions_are_counted_for_each_user() {
    run(async {
        let (node, _sql) = start(", max requests 3, max sessions 2, max subscriptions 2").await;
        let (holder, at) = (node.sql().await, node.server.http_addr());
        all(&holder, &["begin", "select from t for update"]).await;
        let mut requests =
            FuturesUnordered::from_iter((0..4).map(|_| ask(&node, 7, "update t set n = n + 1")));
        assert_throttled(&requests.next().await.expect("an answer"));
        assert_eq!(ask(&node, 8, "select 1").await.shown(), "1");
        all(&holder, &["commit"]).await;
        assert!(requests.all(async |answer| answer.status == 200).await);
        assert_eq!(ask(&node, 7, "select 1").await.shown(), "1");

        let auth = |user| json!({ "token": token(user) });
        let first = subscribed(at, auth(7), &["select 1", "select 2"], json!([])).await;
        let mut second = LiveClient::connect(at, auth(7)).await.expect("a socket");
        assert_eq!(code(LiveClient::connect(at, auth(7)).await), "53400");
        assert!(
            node.server
                .target()
                .connect_as("app_user", Some(&token(7)))
                .await
                .is_err()
        );
        second
            .subscribe(&[("select 3", json!([]))])
            .await
            .expect("sent");
        assert_eq!(code(second.sync().await), "53400");
        subscribed(at, auth(8), &["select 1", "select 2"], json!([])).await;
        drop(first);
        until("the socket is given back", async || {
            LiveClient::connect(at, auth(7)).await.is_ok()
        })
        .await;
    });
}

#[test]
#[ignore = "slow"]
fn a_user_who_has_used_up_the_processor_time_is_refused() {
    run(async {
        let (node, _sql) = start(", max cpu percent 1").await;
        let spin = "set statement_timeout = '3s'; do $$ begin loop end loop; end $$";
        let answer = loop {
            let answer = ask(&node, 7, spin).await;
            if answer.shown() != "57014" {
                break answer;
            }
        };
        assert_throttled(&answer);
        assert_eq!(ask(&node, 8, "select 1").await.shown(), "1");
    });
}

#[test]
fn no_handler_of_a_user_catches_the_timeout() {
    run(async {
        let (node, _sql) = start("").await;
        let caught = "set statement_timeout = '100ms';
            do $$ begin perform pg_sleep(60); exception when query_canceled then null; end $$";
        assert_eq!(ask(&node, 7, caught).await.shown(), "57014");
    });
}

#[test]
fn a_transaction_ends_some_time_after_its_first_write_or_lock() {
    run(async {
        let (node, sql) = start("").await;
        assert_eq!(
            ask(&node, 7, "show clusterd.write_transaction_timeout")
                .await
                .shown(),
            "30s"
        );
        assert_eq!(
            ask(&node, 7, "set clusterd.write_transaction_timeout = 0")
                .await
                .shown(),
            "42501"
        );
        all(
            &sql,
            &["alter role app_user set clusterd.write_transaction_timeout = '300ms'"],
        )
        .await;
        assert_eq!(
            ask(&node, 7, "select n from t; select pg_sleep(0.6); select 1")
                .await
                .shown(),
            "1"
        );
        for held in [
            "update t set n = 1; select pg_sleep(9)",
            "select from t for update; select pg_sleep(9)",
            "do $$ begin update t set n = 1; perform pg_sleep(9); exception when others then null; end $$",
        ] {
            assert_eq!(ask(&node, 7, held).await.shown(), "25P04", "{held}");
        }
        assert_eq!(column(&sql, "select n from t for update").await, "0");
    });
}

#[test]
fn transaction_timeout_ends_a_session_whatever_it_does() {
    run(async {
        let (node, sql) = start("").await;
        let limited = async || node.sql_after("set transaction_timeout = '500ms'").await;
        assert!(
            refusal(&limited().await, "select pg_sleep(60)")
                .await
                .starts_with("25P04")
        );

        // The time between transactions does not count.
        let rested = node
            .sql_after("set transaction_timeout = '2s'; begin; commit")
            .await;
        all(&rested, &["select 1"]).await;
        let idle = node.sql_after("set transaction_timeout = '2s'").await;
        all(&idle, &["begin", "update t set n = 1"]).await;
        until("the idle session ends", async || idle.is_closed()).await;
        assert_eq!(column(&rested, "select n from t for update").await, "0");

        let mut deaf = tokio::net::TcpStream::connect(node.server.sql_addr())
            .await
            .expect("connected");
        let startup = b"\0\0\0\x17\0\x03\0\0user\0clusterd\0\0";
        let query = "set transaction_timeout = '2s'; begin; update t set n = 2; select repeat('x', 1000) from generate_series(1, 50000)\0";
        let length = (query.len() as u32 + 4).to_be_bytes();
        deaf.write_all(&[&startup[..], b"Q", &length, query.as_bytes()].concat())
            .await
            .expect("sent");
        let sessions = "select count(*) from pg_stat_activity where query like 'set transaction_timeout%repeat%'";
        soon(&sql, sessions, "1").await;
        soon(&sql, sessions, "0").await;
        assert_eq!(column(&sql, "select n from t for update").await, "0");
    });
}
