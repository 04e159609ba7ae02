//! `now()` in maintained views: it is the logical time, whoever reads the view and however.
//!
//! Reads AS OF a time in the near future wait for it, so no test sleeps.

use harness::Sql;
use harness::wire::Raw;

use crate::support::node::{Node, all, column, refusal, run};
use crate::support::wait::soon;

const KEPT: &str = "with (retain history for '1 hour')";

/// A session after these statements, which need the newest feature level.
async fn session(node: &Node, setup: &str) -> Sql {
    let newest = "select mz_now() - interval '1 day' < now()";
    soon(&node.sql().await, newest, "t").await;
    node.sql_after(setup).await
}

/// Inserts row 1, which becomes a day old two seconds after the insert, and row 2, whose `ts` is
/// that moment. Returns the moment.
async fn insert_edge(sql: &Sql) -> u64 {
    let insert = "insert into t select id, mz_now() + interval '2 s' - age
                  from (values (1, interval '1 day'), (2, interval '0')) v (id, age)";
    sql.run(insert).await.expect("rows");
    let edge = column(sql, "select ts::mz_timestamp from t where id = 2").await;
    edge.parse().expect("a timestamp")
}

/// The ids just before the edge, and at it.
async fn around(sql: &Sql, from: &str, edge: u64) -> [String; 2] {
    let at = |time| format!("select id from {from} order by 1 as of {time}");
    [
        column(sql, &at(edge - 1)).await,
        column(sql, &at(edge)).await,
    ]
}

#[test]
fn rows_enter_and_leave_at_the_microsecond() {
    run(async {
        let node = Node::start();
        let setup = format!(
            "create table t (id int primary key, ts timestamptz) {KEPT};
             insert into t values (3, null), (4, 'infinity'), (5, '-infinity'), (6, '1900-01-01');
             create table u (id int, since date) {KEPT};
             insert into u values (1, '1969-01-01'), (2, '2000-01-01'), (4, 'infinity')"
        );
        let sql = session(&node, &setup).await;
        let views = [
            ("ts > now() - interval '1 day'", ["1 2 4", "2 4"]),
            ("mz_now() - interval '1 day' >= ts", ["5 6", "1 5 6"]),
            ("ts = localtimestamp", ["", "2"]),
            (
                "ts is null or ts <= now() or id = 4",
                ["1 3 4 5 6", "1 2 3 4 5 6"],
            ),
            (
                "ts between now() - interval '1 month' and now()",
                ["1", "1 2"],
            ),
            (
                "id < 3 and (mz_now() < ts or mz_now() >= ts + interval '1 day')",
                ["2", "1"],
            ),
            (
                "exists (select from u where u.id = t.id and since < current_date and ts <= now())",
                ["1", "1 2"],
            ),
        ];
        for (n, (condition, _)) in views.iter().enumerate() {
            let view = format!("create materialized view v{n} {KEPT} as");
            all(
                &sql,
                &[&format!("{view} select id from t where {condition}")],
            )
            .await;
        }
        let edge = insert_edge(&sql).await;
        for (n, (condition, ids)) in views.iter().enumerate() {
            let found = around(&sql, &format!("v{n}"), edge).await;
            assert_eq!(found, *ids, "{condition}");
        }
        // Nothing remains of rows that are deleted before, in or after their periods.
        sql.run("delete from t").await.expect("delete");
        for n in 0..views.len() {
            assert_eq!(column(&sql, &format!("select id from v{n}")).await, "");
        }
    });
}

#[test]
fn every_reader_of_a_maintained_view_sees_the_logical_time() {
    run(async {
        let mut node = Node::start();
        let recent = "select id from t where ts > now() - interval '1 day'";
        let setup = format!(
            "create table t (id int primary key, ts timestamptz) {KEPT};
             create cluster other (workers 1);
             create view plain as {recent};
             create materialized view m {KEPT} as select id from plain;
             create view indexed as {recent};
             create index by_id on indexed (id) {KEPT};
             create view above as select id from indexed"
        );
        let sql = session(&node, &setup).await;
        let edge = insert_edge(&sql).await;
        for cluster in ["quickstart", "other"] {
            let settings = format!("set cluster = {cluster}; set timezone = 'Asia/Tokyo'");
            sql.run(&settings).await.expect("settings");
            for from in ["m", "m join t using (id)", "indexed", "above"] {
                let found = around(&sql, from, edge).await;
                assert_eq!(found, ["1 2", "2"], "{from} in {cluster}");
            }
            let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
            raw.query(&settings).expect("settings");
            for view in ["m", "above"] {
                let (begin, end) = (edge - 1, edge + 1);
                let changes = format!("subscribe {view} as of {begin} up to {end}");
                let answer = raw.query(&format!("copy ({changes}) to stdout"));
                let answer = answer.expect("an answer");
                let last = answer.iter().rfind(|message| message.tag == b'd');
                let last = String::from_utf8_lossy(&last.expect("changes").body);
                assert_eq!(last, format!("{edge}\t-1\t1\n"), "{view} in {cluster}");
            }
        }
        // Read by itself, the plain view has the `now()` of the statement, which is after the edge.
        let is_past = "select now() > ts from t where id = 2";
        soon(&sql, is_past, "t").await;
        assert_eq!(around(&sql, "plain", edge).await, ["2", "2"]);
        let both = "(select id from m except select id from plain) d";
        assert_eq!(around(&sql, both, edge).await, ["1", ""]);

        let older = "select id from t where ts <= current_timestamp - interval '1 day'";
        let replace = format!("create or replace view plain as {older}");
        all(&sql, &[&replace, "alter index by_id replan"]).await;
        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, "select * from m, indexed").await, "1|2");
        let text = column(&sql, "show create view indexed").await;
        assert!(text.ends_with("ts > now() - interval '1 day'"), "{text}");
    });
}

#[test]
fn what_cannot_be_maintained_is_refused_with_a_hint() {
    run(async {
        let node = Node::start();
        let sql = session(&node, "create table t (id int, ts timestamptz)").await;
        for statement in [
            "create materialized view m as select now() - ts from t where ts > now()",
            "create materialized view m as select id from t where extract(dow from now()) = id",
            // The days of the session's time zone may differ in length.
            "subscribe (select id from t where ts::date = mz_now()::timestamptz::date)",
        ] {
            let error = sql.run(statement).await.expect_err(statement);
            let error = error.as_db_error().expect("an error of the server");
            assert_eq!(error.code().code(), "0A000", "{statement}");
            let hint = error.hint().unwrap_or_default();
            assert!(hint.ends_with("ts > now() - interval '1 day'."), "{hint}");
        }
    });
}

#[test]
fn now_is_refused_while_nodes_could_not_plan_it() {
    run(async {
        let node = Node::start_with(|launch| launch.env("CLUSTERD_HOLD_LEVEL", "1"));
        let setup =
            "create table t (ts timestamptz); create view v as select ts from t where ts > now()";
        let sql = node.sql_after(setup).await;
        for statement in [
            "create materialized view m as select * from v",
            "create index on v (ts)",
            "create view w as select mz_now() - interval '1 day'",
        ] {
            let error = refusal(&sql, statement).await;
            assert!(error.contains("until all nodes run"), "{error}");
        }
    });
}
