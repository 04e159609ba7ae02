//! GET /live: the subscriptions of a socket advance together, resume, and keep to their limits.

use std::net::SocketAddr;

use harness::Sql;
use harness::live::{LiveClient, LiveError};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, all, column, run};
use crate::support::wait::until;

const SETUP: &str =
    "create table cards (id int primary key, team int not null, points int not null);
    create index on cards (team);
    insert into cards values (1, 1, 10), (2, 1, 20), (3, 2, 30);
    create materialized view totals as select team, sum(points) as total from cards group by team";
const PAGE: [&str; 4] = [
    "select id, points from cards where team = $1",
    "select total from totals where team = $1",
    "select id from cards where team = $1 order by points desc limit 1",
    "select c.id, t.total from cards c join totals t using (team) where team = $1",
];

pub async fn handshake(
    at: SocketAddr,
    path: &str,
    headers: &[(&'static str, &str)],
) -> Result<WebSocketStream<TcpStream>, LiveError> {
    let mut request = format!("ws://{at}{path}").into_client_request()?;
    for (name, value) in headers {
        request
            .headers_mut()
            .insert(*name, value.parse().expect("a header"));
    }
    Ok(
        tokio_tungstenite::client_async(request, TcpStream::connect(at).await.expect("connected"))
            .await?
            .0,
    )
}

/// The SQLSTATE of the failure that has to come.
#[track_caller]
pub fn code<T>(outcome: Result<T, LiveError>) -> String {
    match outcome {
        Err(LiveError::Failure { error, .. }) => error.code,
        other => panic!("no failure: {:?}", other.err()),
    }
}

/// A socket whose queries have these parameters and their first rows.
pub async fn subscribed(
    at: SocketAddr,
    auth: Value,
    queries: &[&str],
    params: Value,
) -> LiveClient {
    let mut client = LiveClient::connect(at, auth).await.expect("a socket");
    client
        .subscribe(&Vec::from_iter(
            queries.iter().map(|query| (*query, params.clone())),
        ))
        .await
        .expect("sent");
    client.sync().await.expect("rows");
    client
}

/// Compares the page of team 1 with its queries at each progress, until it has all writes so far.
async fn follow(client: &mut LiveClient, sql: &Sql) {
    client.request_sync().await.expect("sent");
    loop {
        let progress = client.progress().await.expect("progress");
        for (id, query) in PAGE.iter().enumerate() {
            let query = format!("{} as of {}", query.replace("$1", "1"), progress.timestamp);
            assert_eq!(
                client.rows(id).canonical(),
                sql.rows(&query).await.expect(&query).canonical(),
                "{query}"
            );
        }
        if progress.is_synced {
            return;
        }
    }
}

#[test]
fn all_results_of_a_socket_are_of_one_timestamp() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let _history = node.sql_after("begin; table cards").await;
        let mut client = subscribed(node.server.http_addr(), json!({}), &PAGE, json!([1])).await;
        for change in [
            "insert into cards values (4, 1, 40)",
            "update cards set team = 3 - team",
            "delete from cards where team = 1",
            "update cards set team = 1, points = -points",
        ] {
            all(&sql, &[change]).await;
            follow(&mut client, &sql).await;
        }
        assert_eq!(client.rows(1).line(), "-70");
    });
}

#[test]
fn subscribers_share_runs_only_if_their_parameters_are_equal() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let mut clients = vec![];
        for team in [1, 1, 1, 2] {
            clients.push(
                subscribed(
                    node.server.http_addr(),
                    json!({}),
                    &["select sum(points) from cards where team = $1"],
                    json!([team]),
                )
                .await,
            );
        }
        all(&sql, &["update cards set points = points + 1"]).await;
        for (client, total) in clients.iter_mut().zip(["32", "32", "32", "31"]) {
            client.sync().await.expect("progress");
            assert_eq!(client.rows(0).line(), total);
        }
        assert_eq!(
            node.server.metrics().expect("metrics")["clusterd_subscription_runs_total{method=\"refresh\"}"],
            2.0
        );
    });
}

#[test]
fn a_client_sees_its_writes_through_other_nodes_and_resumes_on_them() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        all(&sql[0], &[SETUP]).await;
        let leader = mesh
            .place(mesh.roles(0, None).await.expect("roles").env_leader)
            .expect("a place");
        let (first, sql) = ((leader + 1) % 3, &sql[leader]);
        let mut client =
            subscribed(mesh.node(first).http_addr(), json!({}), &PAGE, json!([1])).await;
        for total in 31..50 {
            // The node finds the request before it has applied the write.
            mesh.pause(first);
            all(sql, &["update cards set points = points + 1 where id = 1"]).await;
            client.request_sync().await.expect("sent");
            mesh.resume(first);
            while !client.progress().await.expect("progress").is_synced {}
            assert_eq!(client.rows(1).line(), total.to_string());
        }
        let history = mesh.sql(leader).await.expect("a session");
        all(&history, &["begin", "table cards"]).await;
        client.sync().await.expect("progress");
        mesh.node_mut(first).kill9();
        all(sql, &["insert into cards values (4, 1, 0)", "table totals"]).await;
        client
            .reconnect(mesh.node(leader).http_addr(), json!({}))
            .await
            .expect("a socket");
        let resumed = client.sync().await.expect("progress");
        assert_eq!((resumed.starts, resumed.changes.len()), (vec![true; 4], 2));
        follow(&mut client, sql).await;
    });
}

#[test]
fn a_socket_follows_changed_definitions() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        all(
            &sql,
            &[
                "create role ann login",
                "grant select on cards, totals to ann",
            ],
        )
        .await;
        let mut client = subscribed(
            node.server.http_addr(),
            json!({ "user": "ann" }),
            &["select * from cards where id = 3", "subscribe totals"],
            json!([]),
        )
        .await;
        all(&sql, &["create table other (a int)"]).await;
        assert!(client.sync().await.expect("progress").starts.is_empty());
        all(&sql, &["alter table cards add note text default 'new'", "create or replace materialized view totals as select team, count(*) as total from cards group by team"]).await;
        client.sync().await.expect("progress");
        assert_eq!(
            [client.rows(0).line(), client.rows(1).line()],
            ["3|2|30|new", "1|2 2|1"]
        );
        all(
            &sql,
            &[
                "revoke select on cards from ann",
                "update cards set team = 1",
            ],
        )
        .await;
        assert_eq!(code(client.sync().await), "42501");
        client.sync().await.expect("the other one goes on");
        assert_eq!(
            [client.rows(0).line(), client.rows(1).line()],
            ["3|2|30|new", "1|3"]
        );
    });
}

#[test]
fn costly_queries_share_a_dataflow_within_the_limit_of_their_role() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t as select generate_series(1, 12000) as a; create role ann login; grant select on t to ann; alter role ann set clusterd.dataflows_max = 1").await;
        let (at, query) = (
            node.server.http_addr(),
            "select count(*) from t where a % 2 = $1",
        );
        let dataflows =
            || node.server.metrics().expect("metrics")["clusterd_subscription_dataflows"];
        let mut first = subscribed(at, json!({ "user": "ann" }), &[query], json!([0])).await;
        all(&sql, &["insert into t values (0)"]).await;
        let mut second = subscribed(at, json!({ "user": "ann" }), &[query], json!([0])).await;
        all(&sql, &["insert into t values (0)"]).await;
        for client in [&mut first, &mut second] {
            client.sync().await.expect("progress");
            assert_eq!(client.rows(0).line(), "6002");
        }
        assert_eq!(dataflows(), 1.0);
        second
            .subscribe(&[(query, json!([1]))])
            .await
            .expect("sent");
        second.sync().await.expect("a paced subscription");
        assert_eq!((second.rows(1).line().as_str(), dataflows()), ("6000", 1.0));
        drop((first, second));
        until("the dataflow ends", async || dataflows() == 0.0).await;
    });
}

#[test]
fn bad_requests_fail_alone() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t as select generate_series(1, 3000) as a")
            .await;
        let at = node.server.http_addr();
        let mut client = subscribed(
            at,
            json!({}),
            &["select $1::text from t where a = 1"],
            json!(["'; drop table t; --"]),
        )
        .await;
        let cases = [
            (
                "select count(*) from t a, t b, t c where a.a + b.a <> c.a",
                "54000",
            ),
            ("select repeat('x', 100000) || a from t", "54000"),
            ("delete from t", "0A000"),
            ("with d as (delete from t returning a) table d", "0A000"),
            ("select 1; select 2", "0A000"),
            ("select a from t as of 1", "0A000"),
            ("table pg_class", "0A000"),
            ("select $1::int", "42P02"),
            ("select 1 / (a - 7) from t", "22012"),
            ("selec", "42601"),
            ("select '\0'", "22021"),
        ];
        for (id, (query, expected)) in (1..).zip(cases) {
            client.subscribe(&[(query, json!([]))]).await.expect("sent");
            assert_eq!(code(client.sync().await), expected, "{query}");
            client.unsubscribe(id).await.expect("sent");
        }
        client.sync().await.expect("progress");
        assert_eq!(
            [
                client.rows(0).line(),
                column(&sql, "select count(*) from t").await
            ],
            ["'; drop table t; --", "3000"]
        );
        client
            .subscribe(&vec![("select 1", json!([])); 100])
            .await
            .expect("sent");
        assert_eq!(code(client.sync().await), "54000");
        for message in [
            json!({ "type": "dance" }),
            json!({ "type": "auth" }),
            json!({ "type": "unsubscribe", "ids": vec![0; 140_000] }),
        ] {
            let mut client = LiveClient::connect(at, json!({})).await.expect("a socket");
            // The server may close the socket before it has read all of a long message.
            let _ = client.send(message).await;
            assert_eq!(code(client.progress().await), "08P01");
        }
    });
}

#[test]
fn a_client_that_does_not_read_delays_nobody_and_then_gets_the_sum() {
    run(async {
        const WRITES: usize = 40;
        let node = Node::start();
        let sql = node.sql_after("create table t as select 0 as n").await;
        let at = node.server.http_addr();
        let mut slow = subscribed(
            at,
            json!({}),
            &["select n, repeat('x', 1000000) from t"],
            json!([]),
        )
        .await;
        let mut fast = subscribed(at, json!({}), &["table t"], json!([])).await;
        for n in 1..=WRITES {
            all(&sql, &["update t set n = n + 1"]).await;
            fast.sync().await.expect("progress");
            assert_eq!(fast.rows(0).line(), n.to_string());
        }
        assert!(slow.sync().await.expect("progress").changes.len() < WRITES);
        assert!(slow.rows(0).line().starts_with(&format!("{WRITES}|x")));
    });
}

#[test]
fn sockets_do_not_take_the_places_of_requests() {
    run(async {
        let node = Node::start();
        let mut clients = vec![];
        for _ in 0..300 {
            clients.push(
                subscribed(node.server.http_addr(), json!({}), &["select 1"], json!([])).await,
            );
        }
        assert_eq!(
            node.server.metrics().expect("metrics")["clusterd_shared_subscriptions"],
            300.0
        );
    });
}
