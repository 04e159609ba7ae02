//! The console's routes and socket. Its pages are tested in a browser, see `clusterd/console/ui`.

use std::net::SocketAddr;

use futures::{SinkExt, StreamExt};
use harness::live::LiveClient;
use harness::mesh::Mesh;
use harness::server::http_post;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

use crate::clients::live::{code, handshake};
use crate::support::node::{Node, all, binary, column, patient, run};
use crate::support::wait::{soon, until};

/// The whole response.
async fn request(at: SocketAddr, line: &str, host: &str, origin: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(at).await.expect("connected");
    let length = body.len();
    let text = format!(
        "{line} HTTP/1.0\r\nHost: {host}\r\nOrigin: {origin}\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(text.as_bytes()).await.expect("sent");
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .await
        .expect("a response");
    response
}

/// The cookie, or the response without one.
async fn sign_in(at: SocketAddr, credentials: Value) -> Result<String, String> {
    let response = request(
        at,
        "POST /console/login",
        "localhost",
        "http://localhost",
        &credentials.to_string(),
    )
    .await;
    let cookie = response
        .lines()
        .find_map(|line| line.strip_prefix("set-cookie: ")?.split_once(';'));
    let (cookie, attributes) = cookie.ok_or_else(|| response.clone())?;
    assert_eq!(
        attributes,
        " Path=/console; Max-Age=43200; HttpOnly; SameSite=Strict"
    );
    Ok(cookie.to_owned())
}

struct Page(WebSocketStream<TcpStream>);

impl Page {
    /// `Err`: the SQLSTATE of the refusal.
    async fn open(at: SocketAddr, cookie: &str) -> Result<Page, Value> {
        let mut request = "ws://localhost/console/socket"
            .into_client_request()
            .expect("a URL");
        for (name, value) in [("origin", "http://localhost"), ("cookie", cookie)] {
            request
                .headers_mut()
                .insert(name, value.parse().expect("a header"));
        }
        let stream = TcpStream::connect(at).await.expect("connected");
        let mut page = Page(
            tokio_tungstenite::client_async(request, stream)
                .await
                .expect("a socket")
                .0,
        );
        let first = page.next().await;
        if first["type"] == "hello" {
            Ok(page)
        } else {
            Err(first["error"]["code"].clone())
        }
    }

    async fn of(node: &Node, user: &str) -> Page {
        let at = node.server.http_addr();
        let cookie = sign_in(at, json!({ "user": user })).await.expect("trusted");
        Page::open(at, &cookie).await.expect("admitted")
    }

    async fn send(&mut self, request: Value) {
        self.0.send(request.to_string().into()).await.expect("sent");
    }

    async fn next(&mut self) -> Value {
        loop {
            let message = self.0.next().await.expect("open").expect("a message");
            if message.is_text() {
                let reply: Value = serde_json::from_slice(&message.into_data()).expect("JSON");
                if reply["type"] != "heartbeat" {
                    return reply;
                }
            }
        }
    }

    /// The replies after `started`, through `done`.
    async fn run(&mut self, sql: &str) -> Vec<Value> {
        self.start(sql).await;
        let mut replies: Vec<Value> = vec![];
        while replies.last().is_none_or(|last| last["type"] != "done") {
            replies.push(self.next().await);
        }
        replies
    }

    /// Returns the pid.
    async fn start(&mut self, sql: &str) -> Value {
        self.send(json!({ "type": "run", "id": 0, "sql": sql }))
            .await;
        self.next().await["pid"].clone()
    }

    async fn watch(&mut self, id: u32, sql: &str, every_ms: u32) -> Value {
        self.send(json!({ "type": "watch", "id": id, "sql": sql, "everyMs": every_ms }))
            .await;
        self.next().await
    }
}

#[test]
fn other_hosts_and_origins_are_refused() {
    run(async {
        let node = Node::start();
        let at = node.server.http_addr();
        for line in [
            "POST /console/login",
            "POST /console/logout",
            "GET /console/socket",
        ] {
            for (host, origin) in [
                ("localhost", "http://localhost:81"),
                ("localhost", "null"),
                ("localhost", ""),
                ("a.example", "http://a.example"),
            ] {
                let response = request(at, line, host, origin, "").await;
                assert!(
                    response.starts_with("HTTP/1.0 403"),
                    "{line} {origin}: {response}"
                );
            }
        }
        let page = request(at, "GET /", "localhost", "", "").await;
        assert!(
            page.contains("content-security-policy: default-src 'none'; script-src 'self';"),
            "{page}"
        );
        let behind_tls = request(
            at,
            "POST /console/login",
            "localhost",
            "https://localhost",
            "{}",
        )
        .await;
        assert!(behind_tls.contains("; Secure"), "{behind_tls}");
    });
}

#[test]
fn a_cookie_holds_on_every_node_as_long_as_its_password_would() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mesh = Mesh::form_with(&binary(), dir.path(), 3, patient)
            .await
            .expect("a mesh");
        let (one, other) = (mesh.node(0).http_addr(), mesh.node(1).http_addr());
        let sql = mesh.sql(0).await.expect("a session");
        let refusal = async |cookie: &str| Page::open(other, cookie).await.err();
        let void = Some(json!("28000"));
        let unproven = sign_in(one, json!({ "password": "root" }))
            .await
            .expect("trusted");
        soon(
            &sql,
            "select count(*) from mz_internal.mz_node_keys where secrets_key > 0",
            "3",
        )
        .await;
        all(
            &sql,
            &[
                "alter role clusterd password 'root'",
                "create secret key_is_in_use as 'x'",
                "create role ann login password 'a'",
            ],
        )
        .await;
        assert_eq!(refusal(&unproven).await, void);
        assert_eq!(refusal("").await, void);
        let wrong = sign_in(one, json!({ "user": "ann", "password": "b" })).await;
        assert!(wrong.expect_err("wrong").contains("28P01"));

        let ann = json!({ "user": "ann", "password": "a" });
        let cookie = sign_in(one, ann.clone()).await.expect("right");
        for at in cookie.find('=').expect("a name") + 1..cookie.len() {
            let mut changed = cookie.clone();
            changed.replace_range(at..=at, if &cookie[at..=at] == "A" { "B" } else { "A" });
            assert_eq!(refusal(&changed).await, void, "at {at}");
        }
        for (change, undo) in [
            ("nologin", "login"),
            ("valid until '2001-01-01'", "valid until 'infinity'"),
        ] {
            all(&sql, &[&format!("alter role ann {change}")]).await;
            assert_eq!(refusal(&cookie).await, void, "{change}");
            all(&sql, &[&format!("alter role ann {undo}")]).await;
        }
        for change in [
            "alter role ann password 'a'",
            "alter system rotate secrets key",
        ] {
            let cookie = sign_in(one, ann.clone()).await.expect("right");
            let mut page = Page::open(other, &cookie).await.expect("admitted");
            all(&sql, &[change]).await;
            assert_eq!(page.next().await["error"]["code"], "28000", "{change}");
            assert_eq!(refusal(&cookie).await, void, "{change}");
        }
    });
}

#[test]
fn the_editor_keeps_a_transaction_until_its_socket_closes() {
    run(async {
        let node = Node::start();
        let (sql, mut page) = (node.sql().await, Page::of(&node, "clusterd").await);
        let replies = page
            .run("create table t as select 1 as a; select 'é', b from t; drop table t")
            .await;
        assert_eq!(replies[1]["error"]["position"], 46);
        assert_eq!(
            page.run("begin; select 1 / 0").await[2]["transaction"],
            "failed"
        );
        assert_eq!(
            page.run("rollback; begin; update t set a = 2").await[3]["transaction"],
            "open"
        );
        assert_eq!(page.run("table t").await[0]["rows"], json!([["2"]]));
        drop(page);
        assert_eq!(
            column(&sql, "update t set a = a + 10 returning a").await,
            "11"
        );
    });
}

#[test]
fn an_endless_statement_ends_by_cancel_and_with_its_socket() {
    run(async {
        let node = Node::start();
        let (sql, mut page) = (node.sql().await, Page::of(&node, "clusterd").await);
        let endless = "select count(*) from generate_series(1, 100000) a, generate_series(1, 100000) b where a + b = 0 or a * 1.0 / b < 0";
        let state = format!(
            "select state from pg_stat_activity where pid = {}",
            page.start(endless).await
        );
        soon(&sql, &state, "active").await;
        page.send(json!({ "type": "cancel" })).await;
        assert_eq!(page.next().await["error"]["code"], "57014");
        assert_eq!(page.next().await["type"], "done");
        page.start(endless).await;
        soon(&sql, &state, "active").await;
        drop(page);
        soon(&sql, &state, "").await;
    });
}

#[test]
fn large_results_are_cut_and_counted() {
    run(async {
        let node = Node::start();
        let mut page = Page::of(&node, "clusterd").await;
        let many = &page.run("create table t (a int); insert into t select generate_series(1, 12000) returning a").await[1];
        assert_eq!(many["tag"], "INSERT 0 12000");
        assert_eq!(many["truncated"], true);
        assert_eq!(many["rows"].as_array().map(Vec::len), Some(10_000));
        let long = page
            .run("select repeat('€', 100000); select repeat('€', 100000)::int")
            .await;
        assert_eq!(
            long[0]["rows"][0][0],
            "€".repeat(5461) + "… (300000 bytes in all)"
        );
        assert!(
            long[1]["error"]["message"]
                .as_str()
                .is_some_and(|text| text.len() < 17_000)
        );
    });
}

#[test]
fn a_watch_is_shared_only_within_a_role_and_changes_nothing() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t as select 1 as a; create sequence s; create role ann login")
            .await;
        let (mut first, mut second, mut ann) = (
            Page::of(&node, "clusterd").await,
            Page::of(&node, "clusterd").await,
            Page::of(&node, "ann").await,
        );
        let read = "select a from public.t";
        for page in [&mut first, &mut second] {
            assert_eq!(page.watch(1, read, 500).await["rows"], json!([["1"]]));
        }
        assert_eq!(ann.watch(1, read, 500).await["error"]["code"], "42501");
        let random = first.watch(2, "select random()", 60_000).await;
        assert_eq!(random["type"], "result");
        assert_eq!(second.watch(2, "select random()", 60_000).await, random);
        second.send(json!({ "type": "stop", "id": 2 })).await;
        for write in ["delete from public.t", "select nextval('public.s')"] {
            assert_eq!(second.watch(3, write, 500).await["error"]["code"], "25006");
        }
        drop(first);
        all(&sql, &["update t set a = 2"]).await;
        assert_eq!(second.next().await["rows"], json!([["2"]]));
    });
}

#[test]
fn a_page_is_one_connection_whose_polling_is_not_counted() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create role ann login connection limit 1")
            .await;
        let at = node.server.http_addr();
        let cookie = sign_in(at, json!({ "user": "ann" }))
            .await
            .expect("trusted");
        let mut page = Page::open(at, &cookie).await.expect("admitted");
        assert_eq!(Page::open(at, &cookie).await.err(), Some(json!("53300")));
        assert_eq!(
            page.watch(1, "select 1 as polled", 500).await["type"],
            "result"
        );
        assert_eq!(page.run("select 1 as typed").await[0]["type"], "result");
        let counted = "select query from pg_stat_statements where userid = 'ann'::regrole";
        assert_eq!(column(&sql, counted).await, "select $1 as typed");
    });
}

#[test]
fn a_script_goes_on_after_it_has_set_its_own_password() {
    run(async {
        let node = Node::start();
        let mut page = Page::of(&node, "clusterd").await;
        // The cookie is checked every two seconds.
        let replies = page
            .run("alter role clusterd password 'x'; select pg_sleep(2.2); create table t (a int)")
            .await;
        assert_eq!(replies[replies.len() - 2]["tag"], "CREATE TABLE");
        assert_eq!(page.next().await["error"]["code"], "28000");
    });
}

#[test]
fn a_live_query_has_the_rights_of_the_cookie_until_its_view_is_dropped() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t as select 1 as a; create materialized view v as table t; create role ann login").await;
        let at = node.server.http_addr();
        let subscribe = async |cookie: &str| {
            let headers = [("origin", &*format!("http://{at}")), ("cookie", cookie)];
            let mut client =
                LiveClient::over(handshake(at, "/console/live", &headers).await?, json!({}))
                    .await?;
            client
                .subscribe(&[("select a + 1 from v", json!([]))])
                .await?;
            client.sync().await.map(|_| client)
        };
        let cookie = async |user| {
            sign_in(at, json!({ "user": user }))
                .await
                .expect("a cookie")
        };
        assert_eq!(code(subscribe("a=b").await), "28000");
        let mut page = subscribe(&cookie("clusterd").await).await.expect("rows");
        assert_eq!(code(subscribe(&cookie("ann").await).await), "42501");
        all(&sql, &["insert into t values (7)"]).await;
        page.sync().await.expect("progress");
        assert_eq!(page.rows(0).line(), "2 8");
        all(&sql, &["drop materialized view v"]).await;
        assert_eq!(code(page.sync().await), "42P01");
    });
}

#[test]
fn a_cookie_expires() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--fault-injection"]));
        let at = node.server.http_addr();
        let cookie = sign_in(at, json!({})).await.expect("trusted");
        let mut page = Page::open(at, &cookie).await.expect("admitted");
        let drift = |ppm: u64| {
            let answer = http_post(at, "/faults", &format!("clock drift_ppm={ppm}"));
            assert_eq!(answer.expect("an answer").0, 200);
        };
        // A node ignores a clock that jumps. This one runs twelve hours a second.
        drift(43_200_000_000);
        until("the cookie is void", async || {
            Page::open(at, &cookie).await.err() == Some(json!("28000"))
        })
        .await;
        drift(0);
        assert_eq!(page.next().await["error"]["code"], "28000");
        Page::of(&node, "clusterd").await;
    });
}

#[test]
fn a_watch_in_another_database_needs_the_right_to_connect() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        all(&sql, &["create database annex", "create role ann login"]).await;
        let mut page = Page::of(&node, "ann").await;
        let query = "select current_database()";
        page.send(
            json!({ "type": "watch", "id": 1, "sql": query, "everyMs": 500, "database": "annex" }),
        )
        .await;
        assert_eq!(page.next().await["rows"], json!([["annex"]]));
        assert_eq!(
            page.watch(2, query, 500).await["rows"],
            json!([["clusterd"]])
        );
        all(&sql, &["revoke connect on database annex from public"]).await;
        assert_eq!(page.next().await["error"]["code"], "42501");
    });
}

#[test]
fn a_watch_computes_no_rows_beyond_its_limit() {
    run(async {
        let node = Node::start();
        node.sql_after("create table t as select generate_series(1, 20000) as a")
            .await;
        let mut page = Page::of(&node, "clusterd").await;
        // Together they are larger than a result may be.
        let reply = page
            .watch(1, "select repeat('x', 100000 + a) from public.t", 60_000)
            .await;
        assert_eq!(reply["truncated"], true, "{}", reply["error"]);
    });
}

#[test]
fn the_limit_of_a_result_counts_escaped_characters() {
    run(async {
        let node = Node::start();
        let mut page = Page::of(&node, "clusterd").await;
        let replies = page
            .run("select repeat(chr(1), 10000) from generate_series(1, 200)")
            .await;
        assert_eq!(replies[0]["truncated"], true);
        assert_eq!(replies[0]["rows"].as_array().map(Vec::len), Some(140));
    });
}
