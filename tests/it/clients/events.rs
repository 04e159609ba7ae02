//! GET /subscribe: changes as server-sent events.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::Value;

use crate::access::rights::all;
use crate::support::mesh::form;
use crate::support::node::{Node, column, refusal, run};
use crate::support::wait::{PATIENCE, soon, until};

/// A client that keeps a copy of the result, as the documentation says to.
#[derive(Default)]
pub(crate) struct Copy {
    rows: BTreeMap<String, i64>,
    last_id: Option<String>,
}

struct Events {
    status: String,
    lines: std::io::Lines<BufReader<TcpStream>>,
}

impl Events {
    /// HTTP/1.0, so that the body is not in chunks.
    fn open(at: SocketAddr, query: &str, headers: &str) -> Events {
        let query: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let mut stream = TcpStream::connect(at).expect("a connection");
        stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
        write!(
            stream,
            "GET /subscribe?query={query} HTTP/1.0\r\n{headers}\r\n"
        )
        .expect("sent");
        let mut lines = BufReader::new(stream).lines();
        let status = lines.next().expect("a status").expect("text")[9..12].to_owned();
        while !lines.next().expect("a head").expect("text").is_empty() {}
        Events { status, lines }
    }

    /// The fields of the next event.
    fn next(&mut self) -> BTreeMap<String, String> {
        let lines = self.lines.by_ref().map(|line| line.expect("text"));
        let field = |line: String| {
            let (name, value) = line.split_once(": ").expect("a field");
            (name.to_owned(), value.to_owned())
        };
        lines
            .skip_while(|line| line.is_empty() || line.starts_with(':'))
            .take_while(|line| !line.is_empty())
            .map(field)
            .collect()
    }

    /// The data of the next event of this kind.
    fn data_of(&mut self, kind: &str) -> String {
        loop {
            let mut event = self.next();
            if event["event"] == kind {
                return event.remove("data").expect("data");
            }
        }
    }
}

impl Copy {
    fn time(&self) -> &str {
        let id = self.last_id.as_ref().expect("an id");
        id.split_once('-').expect("a fingerprint").0
    }

    /// Connects, and follows until it has these rows. Returns whether it could resume.
    pub(crate) fn follow(&mut self, at: SocketAddr, query: &str, wanted: &[&str]) -> bool {
        let id = self.last_id.as_ref();
        let id = id.map(|id| format!("last-event-id: {id}\r\n"));
        let mut events = Events::open(at, query, &id.unwrap_or_default());
        assert_eq!(events.status, "200");
        let start: Value = serde_json::from_str(&events.data_of("start")).expect("JSON");
        let resumed = start["resumed"] == true;
        if !resumed {
            self.rows.clear();
        }
        let mut pending: Vec<Value> = vec![];
        loop {
            let event = events.next();
            if event["event"] == "changes" {
                pending.extend(serde_json::from_str::<Vec<Value>>(&event["data"]).expect("JSON"));
                continue;
            }
            assert_eq!(event["event"], "progress", "{event:?}");
            for change in pending.drain(..) {
                let count = self.rows.entry(change["row"].to_string()).or_default();
                *count += change["diff"].as_i64().expect("a count");
            }
            self.rows.retain(|_, count| *count != 0);
            assert!(
                self.rows.values().all(|count| *count == 1),
                "{:?}",
                self.rows
            );
            self.last_id = Some(event["id"].clone());
            if self.rows.keys().eq(wanted) {
                return resumed;
            }
        }
    }
}

#[test]
fn a_client_goes_on_at_another_node_and_is_told_if_it_cannot() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = mesh.sql(0).await.expect("a session");
        let setup = [
            "create table t (k int primary key, v text)",
            "insert into t values (1, E'a\\nb'), (2, null)",
        ];
        all(&sql, &setup).await;
        // An open transaction keeps the history, however slow the machine is.
        let keeper = mesh.sql(0).await.expect("a session");
        all(&keeper, &["begin", "select from t"]).await;
        let (mut copy, query) = (Copy::default(), "subscribe (select * from t where k < 9)");
        let at = |node: usize| mesh.node(node).http_addr();
        assert!(!copy.follow(at(1), query, &[r#"["1","a\nb"]"#, r#"["2",null]"#]));
        all(
            &sql,
            &[
                "delete from t where k = 1",
                "insert into t values (3, 'c'), (9, 'x')",
            ],
        )
        .await;
        assert!(copy.follow(at(2), query, &[r#"["2",null]"#, r#"["3","c"]"#]));

        all(&keeper, &["commit"]).await;
        all(&sql, &["delete from t where k = 2"]).await;
        let other = mesh.sql(2).await.expect("a session");
        let past = format!("select from t as of {}", copy.time());
        until("its history is gone", async || {
            other.run(&past).await.is_err()
        })
        .await;
        assert!(refusal(&other, &past).await.starts_with("22023"));
        assert!(!copy.follow(at(2), query, &[r#"["3","c"]"#]));
        copy.last_id = Some((u64::MAX / 2).to_string());
        assert!(!copy.follow(at(1), query, &[r#"["3","c"]"#]));
    });
}

#[test]
fn only_subscriptions_run_and_they_end_with_their_client_or_their_right() {
    run(async {
        let node = Node::start();
        let (sql, at) = (node.sql().await, node.server.http_addr());
        let setup = [
            "create table t as select g as k, repeat('x', 100) as v from generate_series(1, 5000) g",
            "create role app login; grant select on t to app",
        ];
        all(&sql, &setup).await;
        for (query, headers, status) in [
            ("drop table t", "", "400"),
            ("subscribe t; drop table t", "", "400"),
            ("subscribe none", "", "400"),
            ("subscribe t", "last-event-id: x\r\n", "400"),
            ("subscribe t", "sec-fetch-site: cross-site\r\n", "403"),
            ("subscribe t", "host: example.com\r\n", "403"),
        ] {
            assert_eq!(
                Events::open(at, query, headers).status,
                status,
                "{query} {headers}"
            );
        }

        // A large snapshot comes in parts, and UP TO ends the events.
        let now: u64 = column(&sql, "select mz_now()")
            .await
            .parse()
            .expect("a time");
        let mut events = Events::open(at, &format!("subscribe t up to {}", now + 3_000_000), "");
        let start = events.data_of("start");
        assert!(
            start.contains(r#"{"name":"k","type":"integer"}"#),
            "{start}"
        );
        let mut parts = vec![];
        loop {
            let event = events.next();
            match event["event"].as_str() {
                "changes" => parts.push(event["data"].matches("diff").count()),
                "progress" => assert!(event["id"] < (now + 3_000_000).to_string()),
                other => break assert_eq!(other, "end"),
            }
        }
        assert!(
            parts.len() > 1 && parts.iter().sum::<usize>() == 5000,
            "{parts:?}"
        );

        all(&sql, &["alter role clusterd password 'x'"]).await;
        assert_eq!(Events::open(at, "subscribe t", "").status, "401");
        let token = column(&sql, "create access token web for role app").await;
        let token = format!("authorization: Bearer {token}\r\n");
        let open = || {
            let mut events = Events::open(at, "subscribe t with (snapshot = false)", &token);
            events.data_of("progress");
            events
        };
        let sessions = "select count(*) from pg_stat_activity where usename = 'app'";
        let events = open();
        assert_eq!(column(&sql, sessions).await, "1");
        drop(events);
        soon(&sql, sessions, "0").await;
        let mut events = open();
        all(&sql, &["revoke select on t from app"]).await;
        assert!(events.data_of("failure").contains("42501"));
        all(&sql, &["grant select on t to app"]).await;
        let mut events = open();
        all(&sql, &["drop access token web for role app"]).await;
        assert!(events.data_of("failure").contains("57P01"));
    });
}

const RETAINED: &str = "create table t (k int primary key) with (retain history for '1 hour');
    insert into t values (1); create function f(k int) returns int return k;
    create view v as select f(k) as k from t;
    create materialized view m with (retain history for '1 hour') as select 2 / k as k from t;
    create materialized view above as table m";
const EVENT_SOURCE: &str = "accept: text/event-stream\r\n";

#[test]
fn a_client_starts_again_if_its_rows_were_computed_otherwise() {
    run(async {
        let node = Node::start();
        let (sql, at) = (node.sql_after(RETAINED).await, node.server.http_addr());
        for (relation, before, change, after, resumes) in [
            (
                "v",
                r#"["1"]"#,
                "create index on t (k); create table other ()",
                r#"["1"]"#,
                true,
            ),
            (
                "v",
                r#"["1"]"#,
                "create or replace function f(k int) returns int return -k",
                r#"["-1"]"#,
                false,
            ),
            (
                "v",
                r#"["-1"]"#,
                "create or replace view v as select k + 1 as k from t",
                r#"["2"]"#,
                false,
            ),
            (
                "t",
                r#"["1"]"#,
                "alter table t add n int default 5",
                r#"["1","5"]"#,
                false,
            ),
            (
                "(select k from t where to_timestamp(k) < now())",
                r#"["1"]"#,
                "select",
                r#"["1"]"#,
                false,
            ),
            (
                "m",
                r#"["2"]"#,
                "update t set k = 0; update t set k = 2",
                r#"["1"]"#,
                false,
            ),
        ] {
            let (mut copy, query) = (Copy::default(), format!("subscribe {relation}"));
            copy.follow(at, &query, &[before]);
            all(&sql, &Vec::from_iter(change.split(';'))).await;
            assert_eq!(copy.follow(at, &query, &[after]), resumes, "{change}");
            copy.last_id = Some(copy.time().to_owned());
            assert!(
                copy.follow(at, &query, &[after]),
                "a bare timestamp after {change}"
            );
        }
    });
}

#[test]
fn a_sql_client_resumes_by_a_token() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(RETAINED).await;
        all(
            &sql,
            &["begin", "declare c cursor for subscribe v with (resumable)"],
        )
        .await;
        let token = loop {
            let row = column(&sql, "fetch 1 c").await;
            match row.rsplit('|').next().expect("a column") {
                "NULL" => {}
                token => break token.to_owned(),
            }
        };
        let resume = format!("declare c cursor for subscribe v with (resume = '{token}')");
        all(
            &sql,
            &["commit", "insert into t values (2)", "begin", &resume],
        )
        .await;
        loop {
            if let Some((_, change)) = column(&sql, "fetch 1 c").await.split_once("|f|") {
                break assert_eq!(change, "1|2|NULL");
            }
        }
        all(
            &sql,
            &[
                "commit",
                "create or replace view v as select -k as k from t",
                "begin",
            ],
        )
        .await;
        assert_eq!(sql.state(&resume).await, "22023");
    });
}

#[test]
fn readers_learn_which_view_fails_and_that_it_was_dropped() {
    run(async {
        let node = Node::start();
        let (sql, at) = (node.sql_after(RETAINED).await, node.server.http_addr());
        let own = refusal(&sql, "select 1 / (k - 2) from above").await;
        assert_eq!(own, "22012: division by zero");
        all(&sql, &["insert into t values (0)"]).await;
        for query in ["table m", "table above", "select count(*) from above, t"] {
            assert_eq!(
                refusal(&sql, query).await,
                format!("{own}; context: materialized view \"m\"")
            );
        }
        let mut events = Events::open(at, "subscribe above", EVENT_SOURCE);
        assert_eq!(events.status, "200");
        let failure = events.next();
        assert!(
            failure["data"].contains(r#"view \"m\""#) && failure.contains_key("retry"),
            "{failure:?}"
        );
        all(&sql, &["delete from t where k = 0"]).await;
        for (kind, name) in [
            ("view", "v"),
            ("materialized view", "above"),
            ("table", "t"),
        ] {
            let mut events = Events::open(at, &format!("subscribe {name}"), "");
            events.data_of("progress");
            all(&sql, &[&format!("drop {kind} {name} cascade")]).await;
            assert!(events.data_of("failure").contains("42P01"), "{name}");
        }
    });
}

#[test]
fn a_browser_is_told_to_retry_and_a_nul_is_refused() {
    run(async {
        let node = Node::start();
        let setup = "create role app login connection limit 0";
        let (sql, at) = (node.sql_after(setup).await, node.server.http_addr());
        let post = harness::server::http_post_json(at, "/sql", r#"{"query": "select 'a\u0000b'"}"#);
        assert!(format!("{post:?}").contains("22021"), "{post:?}");
        assert_eq!(
            Events::open(at, "subscribe (select '\0')", EVENT_SOURCE).status,
            "400"
        );
        let token = column(&sql, "create access token web for role app").await;
        let token = format!("authorization: Bearer {token}\r\n");
        assert_eq!(Events::open(at, "subscribe (select)", &token).status, "503");
        let mut events = Events::open(at, "subscribe (select)", &(token + EVENT_SOURCE));
        assert_eq!(events.status, "200");
        assert!(events.data_of("failure").contains("53300"));
    });
}

#[test]
fn only_configured_proxies_name_their_clients() {
    run(async {
        for (proxies, seen) in [
            ("127.0.0.1,10.0.0.0/8", "192.0.2.7|t"),
            ("10.0.0.0/8", "127.0.0.1|f"),
        ] {
            let node = Node::start_with(|launch| {
                launch.args(&["--insecure", "--forwarded-headers-from", proxies])
            });
            let sql = node.sql_after("create table t ()").await;
            let headers = "x-forwarded-for: é, 192.0.2.1, 192.0.2.7, 10.0.0.2\r\nx-forwarded-proto: https\r\n";
            let mut events = Events::open(node.server.http_addr(), "subscribe t", headers);
            events.data_of("progress");
            let client =
                "select client_addr, ssl from pg_stat_activity join pg_stat_ssl using (pid)
                where query = 'subscribe t'";
            assert_eq!(column(&sql, client).await, seen);
        }
    });
}
