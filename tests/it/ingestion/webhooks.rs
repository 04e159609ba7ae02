//! Sources that take HTTP requests.

use std::net::SocketAddr;

use harness::server::http_request;

use crate::access::rights::all;
use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, column, run};
use crate::support::source_checks::{refused, status};

/// Status and body of the answer.
pub(super) fn post(at: SocketAddr, source: &str, headers: &str, body: &str) -> (u16, String) {
    let head = format!(
        "POST /api/webhook/clusterd/public/{source} HTTP/1.0\r\ncontent-length: {}",
        body.len()
    );
    http_request(at, &format!("{head}\r\n{headers}\r\n{body}")).expect("an answer")
}

pub(super) fn added(rows: usize) -> (u16, String) {
    (200, format!("{{\"rows\":{rows}}}"))
}

#[test]
fn requests_become_rows_that_survive_a_crash() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        all(
            &sql,
            &[
                "create source one from webhook body format json include header 'X-Kind' as kind include headers (not 'authorization', not 'content-length')",
                "create source many from webhook body format json array",
                "create source notes from webhook body format text",
                "create source blobs from webhook body format bytes include header 'x-kind' as kind bytes",
                "create materialized view total as select sum((body->>'n')::numeric) from many",
            ],
        )
        .await;
        let at = node.server.http_addr();
        assert_eq!(
            post(
                at,
                "one",
                "x-kind: a\r\nX-Kind: b\r\nauthorization: s\r\n",
                "[1, 2]"
            ),
            added(1)
        );
        assert_eq!(
            post(
                at,
                "many",
                "",
                r#"[{"n": 1}, {"n": 1}] {"n": 0.123456789012345678901}"#
            ),
            added(3)
        );
        assert_eq!(post(at, "many", "", "{\"n\": 10}\n{\"n\": 20}\n"), added(2));
        assert_eq!(post(at, "many", "", "[]"), added(0));
        assert_eq!(post(at, "notes", "", "größer"), added(1));
        assert_eq!(post(at, "blobs", "x-kind: k\r\n", "a\0"), added(1));
        node.crash();
        let sql = node.sql().await;
        let joined = "select concat_ws(' ', body, kind, headers) from one";
        assert_eq!(
            column(&sql, joined).await,
            r#"[1, 2] a, b {"x-kind": "a, b"}"#
        );
        assert_eq!(
            column(&sql, "select * from total").await,
            "32.123456789012345678901"
        );
        assert_eq!(column(&sql, "select * from notes").await, "größer");
        assert_eq!(
            column(&sql, "select body || kind from blobs").await,
            "\\x61006b"
        );
        assert_eq!(
            column(&sql, &status("type || status", "many")).await,
            "webhookrunning"
        );
        let rows = "select rows from mz_internal.mz_source_statistics where name = 'many'";
        assert_eq!(column(&sql, rows).await, "5");
    });
}

#[test]
fn bad_requests_are_refused_and_add_nothing() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create source s from webhook body format json array include headers; create table t (a int)").await;
        let at = node.server.http_addr();
        let long_header = format!("x-long: {}\r\n", "h".repeat(4000));
        let many = format!("[{}1]", "1,".repeat(10_000));
        let deep = "[".repeat(100_000);
        for (source, headers, body, expected) in [
            ("none", "", "1", 404),
            ("t", "", "1", 404),
            ("s", "", "", 400),
            ("s", "", "{\"a\": 1}\n{\"a\":", 400),
            ("s", "", "\"\\u0000\"", 400),
            ("s", "", &deep, 400),
            ("s", "content-encoding: gzip\r\n", "1", 415),
            ("s", "sec-fetch-site: cross-site\r\n", "1", 403),
            ("s", "host: other.example\r\n", "1", 403),
            ("s", &long_header, &many, 413),
        ] {
            let (status, answer) = post(at, source, headers, body);
            assert_eq!(
                status, expected,
                "{source} {headers:.30} {body:.30}: {answer}"
            );
        }
        // It is refused before any of it is sent.
        let huge =
            "POST /api/webhook/clusterd/public/s HTTP/1.0\r\ncontent-length: 100000000\r\n\r\n";
        let (status, answer) = http_request(at, huge).expect("an answer");
        assert!(
            status == 413 && answer.contains("smaller requests"),
            "{answer}"
        );
        assert_eq!(column(&sql, "select count(*) from s").await, "0");
        let metric = r#"clusterd_webhook_requests_total{source="clusterd.public.s",status="400"}"#;
        assert_eq!(node.server.metrics().expect("metrics")[metric], 4.0);
        let create = |rest: &str| format!("create source w from webhook body format json {rest}");
        refused(
            &sql,
            &[
                ("insert into s values ('1', '{}')", "42809"),
                (&create("include header 'a' as body"), "42701"),
                (&create("check (with (secret none) true)"), "42704"),
                (&create("deduplicate by header ''"), "22023"),
                (&create("check (body = 'a')"), "42703"),
                (&create("check (with (body) length(body))"), "42"),
                (&create("check ((select true))"), "0A000"),
                (&create("check (current_user = 'a')"), "0A000"),
            ],
        )
        .await;
    });
}

#[test]
fn a_check_admits_only_signed_requests() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        all(
            &sql,
            &[
                "create secret shared as 'key'",
                "create source s from webhook body format text check (with (headers, body as b, secret shared as k)
                   constant_time_eq(decode(headers->'x-signature', 'hex'), hmac(b, k, 'sha256')) and now() > '2020-01-01')",
                "create role ann",
                "grant create on schema public to ann; grant usage on secret shared to ann",
            ],
        )
        .await;
        let at = node.server.http_addr();
        let body = "The quick brown fox jumps over the lazy dog";
        let signed = "host: hooks.example\r\nx-signature: f7bc83f430538424b13298e6aa6fb143ef4d59a14946175997479dbc2d1a3cd8\r\n";
        assert_eq!(post(at, "s", signed, body), added(1));
        for (headers, body) in [
            (signed, "other"),
            ("", body),
            ("x-signature: zz\r\n", body),
            ("x-signature: f7\r\n", body),
        ] {
            assert_eq!(post(at, "s", headers, body).0, 403, "{headers}");
        }
        // Its definition makes the same source again.
        all(&sql, &["alter secret shared rename to signing"]).await;
        let create = column(&sql, "select create_sql from mz_sources").await;
        all(&sql, &["alter source s rename to old", &create]).await;
        assert_eq!(post(at, "s", signed, body), added(1));
        all(&sql, &["alter secret signing as 'new'"]).await;
        assert_eq!(post(at, "s", signed, body).0, 403);
        refused(&sql, &[("drop secret signing", "2BP01")]).await;
        all(&sql, &["set role ann"]).await;
        let oracle = "create source o from webhook body format text check (with (body, secret signing) signing < body)";
        refused(&sql, &[(oracle, "42501")]).await;
    });
}

#[test]
fn a_delivery_counts_once_whichever_nodes_get_it() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        all(
            &sql[0],
            &["create source s from webhook body format json array deduplicate by header 'X-Id'"],
        )
        .await;
        let deliver = |at: SocketAddr| {
            let is_new = |id: &u32| loop {
                match post(at, "s", &format!("x-id: {id}\r\n"), "[1, 1]") {
                    (503, _) => {}
                    answer if answer == added(0) => break false,
                    answer => break answer == added(2) || panic!("{answer:?}"),
                }
            };
            (0..30).filter(is_new).count()
        };
        let addresses = [0, 1, 2].map(|place| mesh.node(place).http_addr());
        let new: usize = std::thread::scope(|scope| {
            let senders = addresses.map(|at| scope.spawn(move || deliver(at)));
            senders
                .map(|sender| sender.join().expect("a sender"))
                .iter()
                .sum()
        });
        assert_eq!(new, 30);
        assert_eq!(post(addresses[1], "s", "", "1").0, 400);
        mesh.node_mut(0).kill9();
        assert_eq!(deliver(addresses[1]), 0);
        let counts = "select count(*) || ' ' || count(distinct delivery_id) || ' ' || max(delivery_row) from s";
        assert_eq!(column(&sql[2], counts).await, "60 30 2");
    });
}
