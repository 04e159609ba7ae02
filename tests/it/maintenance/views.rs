//! Maintained views are right at once: after each write the next statement, on any session, sees
//! it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::support::node::{Node, column, run};
use crate::support::wait::until;

#[test]
fn views_are_fresh_for_the_next_statement_of_another_session() {
    run(async {
        let node = Node::start();
        let writer = node.sql_after("create table t (k int, v int); create materialized view mv as select count(*) as n, sum(v) as s from t").await;
        let reader = node.sql().await;
        for i in 1..=50_i64 {
            writer
                .run(&format!("insert into t values ({i}, {i})"))
                .await
                .expect("insert");
            assert_eq!(
                column(&reader, "select n, s from mv").await,
                format!("{i}|{}", i * (i + 1) / 2)
            );
        }
        writer.run("delete from t").await.expect("delete");
        assert_eq!(column(&reader, "select n, s from mv").await, "0|NULL");
    });
}

#[test]
fn metrics_tell_when_all_replicas_are_hydrated() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int); insert into t values (1); create materialized view mv as select count(*) as n from t")
            .await;
        assert_eq!(column(&sql, "select n from mv").await, "1");
        let series = |name: &str| format!("clusterd_{name}{{cluster=\"quickstart\"}}");
        let wanted = [
            ("replicas", 1.0),
            ("hydrated_replicas", 1.0),
            ("hydrating_dataflows", 0.0),
        ];
        until("the replica is hydrated", async || {
            let metrics = node.server.metrics().expect("metrics");
            wanted
                .iter()
                .all(|(name, value)| metrics.get(&series(name)) == Some(value))
        })
        .await;
    });
}

/// The limit of its CLUSTER keeps the index from being built, so that it stays so for as long as is
/// needed to look.
#[test]
fn a_query_does_without_an_index_until_that_is_built() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int, v text);
                 insert into t select x, repeat('x', 200) from generate_series(1, 100000) x;
                 create cluster small (memory limit '1MB');
                 create index on_k in cluster small on t (k);
                 set cluster = small",
            )
            .await;
        let read = "select length(v) from t where k = 77";
        let explained = format!("explain physical plan for {read}");
        // Also while it is given up.
        for _ in 0..100 {
            assert_eq!(column(&sql, read).await, "200");
        }
        sql.run("alter cluster small set (memory limit '1GB')")
            .await
            .expect("raised");
        until("the index is used", async || {
            column(&sql, &explained).await.contains("on_k")
        })
        .await;
        assert_eq!(column(&sql, read).await, "200");
        let built = "select bool_and(hydrated and read_percent = 100 and bytes > 1000000)
            from mz_internal.mz_hydration_statuses join mz_indexes i on i.id = object_id where i.name = 'on_k'";
        until("its size is known", async || {
            column(&sql, built).await == "t"
        })
        .await;
        let hydrated = || node.server.http("/readyz?hydrated").expect("an answer");
        assert_eq!(hydrated().0, 200, "{}", hydrated().1);
        // Ten billion pairs: it takes longer than anybody waits.
        sql.run(
            "create materialized view pairs as select count(*) as n from t a join t b on a.v = b.v",
        )
        .await
        .expect("a view");
        assert_eq!(hydrated().0, 503);
        // No other node has built it either.
        let caught_up = node.server.http("/readyz?caught-up").expect("an answer");
        assert_eq!(caught_up.0, 200, "{}", caught_up.1);
        assert_eq!(node.server.http("/readyz").expect("an answer").0, 200);
        sql.run("drop materialized view pairs").await.expect("gone");
        assert_eq!(hydrated().0, 200, "{}", hydrated().1);
        // That of a small table is there for the next statement.
        for statement in [
            "create table s (a int, b int)",
            "create index on_a on s (a)",
        ] {
            sql.run(statement).await.expect(statement);
        }
        until("the second index is used", async || {
            let explained = column(
                &sql,
                "explain physical plan for select b from s where a = 1",
            )
            .await;
            explained.contains("on_a")
        })
        .await;
    });
}

#[test]
fn view_over_views_with_join_distinct_and_top_k_follows_every_change() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table item (id int primary key, kind text, price numeric(8,2));
                 create table sale (item int, day date, n int);
                 create materialized view revenue as select i.kind, s.day, sum(i.price * s.n) as r from item i join sale s on s.item = i.id group by i.kind, s.day;
                 create materialized view best as select kind, day, r from revenue order by r desc, kind, day limit 2;
                 create materialized view kinds as select distinct kind from item;
                 create materialized view unsold as select i.id from item i left join sale s on s.item = i.id where s.item is null;
                 create materialized view extremes as select min(price) as lo, max(price) as hi from item",
            )
            .await;
        sql.run("insert into item values (1, 'a', 2.50), (2, 'b', 10), (3, 'b', 0.99)")
            .await
            .expect("items");
        sql.run("insert into sale values (1, '2024-01-01', 4), (2, '2024-01-01', 1), (2, '2024-01-02', 3)").await.expect("sales");
        assert_eq!(
            column(&sql, "select kind, day, r from best order by r desc, kind").await,
            "b|2024-01-02|30.00 a|2024-01-01|10.00"
        );
        assert_eq!(column(&sql, "select id from unsold").await, "3");
        assert_eq!(
            column(&sql, "select kind from kinds order by 1").await,
            "a b"
        );
        assert_eq!(
            column(&sql, "select lo, hi from extremes").await,
            "0.99|10.00"
        );
        sql.run("update item set price = 100 where id = 1; delete from sale where day = '2024-01-02'; delete from item where id = 3").await.expect("changes");
        assert_eq!(
            column(&sql, "select kind, day, r from best order by r desc, kind").await,
            "a|2024-01-01|400.00 b|2024-01-01|10.00"
        );
        assert_eq!(column(&sql, "select count(*) from unsold").await, "0");
        assert_eq!(
            column(&sql, "select lo, hi from extremes").await,
            "10.00|100.00"
        );
    });
}

#[test]
fn materialized_view_and_table_are_read_in_one_snapshot() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (v int); insert into t values (1); create materialized view mv as select sum(v) as s from t").await;
        let other = node.sql().await;
        sql.run("begin").await.expect("begin");
        assert_eq!(column(&sql, "select sum(v) from t").await, "1");
        other
            .run("insert into t values (10)")
            .await
            .expect("insert");
        assert_eq!(column(&sql, "select s from mv").await, "1");
        assert_eq!(
            column(
                &sql,
                "select m.s, x.s from mv m, (select sum(v) as s from t) x"
            )
            .await,
            "1|1"
        );
        sql.run("commit").await.expect("commit");
        assert_eq!(column(&sql, "select s from mv").await, "11");
    });
}

#[test]
fn views_over_a_replaced_dataflow_follow_it() {
    run(async {
        let node = Node::start();
        let setup = "create type mood as enum ('sad', 'glad');
            create table t (id int primary key, n int); insert into t values (1, 1);
            create view v as select distinct id, n, 'sad'::mood::text || id as m from t;
            create materialized view a as select * from v;
            create materialized view b as select * from a;
            create view c as select count(*) as rows, max(n) as n, max(m) as m from b;
            create default index on c";
        let sql = node.sql_after(setup).await;
        assert_eq!(column(&sql, "select * from c").await, "1|1|sad1");
        for (change, expected) in [
            (
                "create or replace view v as select distinct id, n + 100 as n, 'sad'::mood::text || id as m from t",
                "1|101|sad1",
            ),
            ("update t set n = 3", "1|103|sad1"),
            (
                "alter type mood rename value 'sad' to 'blue'",
                "1|103|blue1",
            ),
            // With the key, `a` has done without DISTINCT.
            ("alter table t drop constraint t_pkey", "1|103|blue1"),
            ("insert into t values (1, 3)", "1|103|blue1"),
        ] {
            sql.run(change).await.expect(change);
            assert_eq!(column(&sql, "select * from c").await, expected, "{change}");
        }
    });
}

#[test]
fn drop_respects_dependencies_and_frees_names() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (a int); create materialized view m as select a from t; create view w as select a from m; create index mi on m (a)").await;
        assert_eq!(sql.state("drop table t").await, "2BP01");
        assert_eq!(
            sql.state("drop materialized view m restrict").await,
            "2BP01"
        );
        assert_eq!(sql.state("drop index mi").await, "00000");
        assert_eq!(sql.state("drop table t cascade").await, "00000");
        for name in ["t", "m", "w"] {
            assert_eq!(
                sql.state(&format!("select * from {name}")).await,
                "42P01",
                "{name}"
            );
        }
        assert_eq!(sql.state("create table m (a int)").await, "00000");
    });
}

#[test]
fn one_shot_answers_do_not_depend_on_how_they_are_executed() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int, g int, v numeric); insert into t select x, x % 5, x * 1.5 from generate_series(1, 200) x;
                 create materialized view mv as select g, sum(v) as s, min(k) as lo, max(k) as hi, avg(v) as a from t group by g",
            )
            .await;
        let query =
            "select g, sum(v) as s, min(k) as lo, max(k) as hi, avg(v) as a from t group by g";
        let automatic = sql.rows(query).await.expect("rows");
        sql.run("set clusterd.execution = 'interpreter'")
            .await
            .expect("set");
        let interpreted = sql.rows(query).await.expect("rows");
        let maintained = sql.rows("select * from mv").await.expect("rows");
        assert_eq!(automatic.len(), 5);
        for other in [&interpreted, &maintained] {
            assert!(
                automatic.difference(other).is_none(),
                "{}",
                automatic.difference(other).expect("checked")
            );
        }
    });
}

#[test]
fn subscribe_reports_each_change_once() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (a int); insert into t values (1)")
            .await;
        let mut raw = harness::wire::Raw::session(node.server.sql_addr()).expect("a session");
        raw.send(b'Q', &harness::wire::cstr("copy (subscribe t) to stdout"))
            .expect("send");
        let mut changes = Vec::new();
        let mut next = |raw: &mut harness::wire::Raw, wanted: usize| {
            while changes.len() < wanted {
                let message = raw.read().expect("a message");
                assert_ne!(message.tag, b'E', "{:?}", message.field(b'M'));
                if message.tag == b'd' {
                    let line = String::from_utf8(message.body).expect("text");
                    changes.push(
                        line.trim_end()
                            .split_once('\t')
                            .expect("a change")
                            .1
                            .to_owned(),
                    );
                }
            }
            changes.clone()
        };
        assert_eq!(next(&mut raw, 1), ["1\t1"]);
        sql.run("insert into t values (2)").await.expect("insert");
        assert_eq!(next(&mut raw, 2), ["1\t1", "1\t2"]);
        sql.run("delete from t where a = 1").await.expect("delete");
        assert_eq!(next(&mut raw, 3), ["1\t1", "1\t2", "-1\t1"]);
    });
}

/// A statement that takes longer than history is kept for starts again at a new read point, and
/// does not tell the client.
#[test]
fn select_that_outlives_its_snapshot_is_tried_again() {
    run(async {
        let node = Node::start();
        let a = node
            .sql_after("create table t (k int, g int); insert into t select x, x % 3 from generate_series(1, 30) x; create materialized view mv as select g, count(*) as n from t group by g")
            .await;
        let b = node.sql_after("set clusterd.execution = 'dataflow'").await;
        assert_eq!(column(&a, "select sum(n) from mv").await, "30");
        // History is kept for 5 s behind the last closed timestamp.
        let (peeked, computed) = tokio::join!(
            column(&a, "select n from (select pg_sleep(9)) s, mv where g = 0"),
            column(
                &b,
                "select count(*) from (select pg_sleep(9)) s, t x join t y on x.g = y.g"
            )
        );
        assert_eq!((peeked.as_str(), computed.as_str()), ("10", "300"));
        let metrics = node.server.metrics().expect("metrics");
        assert!(
            metrics["clusterd_statement_retries_total"] >= 2.0,
            "no read had to be tried again: the case tests nothing"
        );
    });
}

#[test]
fn cancelled_fetch_of_a_subscription_loses_no_row() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (v int); insert into t values (1), (2), (3)")
            .await;
        sql.run("begin; declare c cursor with hold for subscribe (select v from t); commit")
            .await
            .expect("declare");
        sql.run("set statement_timeout = '500ms'")
            .await
            .expect("set");
        let rows = async |fetch: &str| {
            let answer = sql.rows(fetch).await.expect("rows");
            let mut values: Vec<_> = answer
                .rows()
                .iter()
                .map(|row| row.last().cloned().flatten().expect("a value"))
                .collect();
            values.sort();
            values.join(" ")
        };
        for _ in 0..2 {
            assert_eq!(
                sql.state("fetch 10 c with (timeout = '100s')").await,
                "57014"
            );
        }
        sql.run("reset statement_timeout").await.expect("reset");
        assert_eq!(rows("fetch 10 c").await, "1 2 3");
        sql.run("insert into t values (4)").await.expect("insert");
        assert_eq!(rows("fetch 10 c").await, "4");
    });
}

#[test]
#[ignore = "slow"]
fn reads_go_on_while_what_they_use_is_made_and_dropped() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (a int, b int);
                 insert into t select x, x % 7 from generate_series(1, 100) x;
                 create view v as select a, b from t where b < 5",
            )
            .await;
        let done = Arc::new(AtomicBool::new(false));
        let mut readers = vec![];
        for query in [
            "select count(*) from t x join t y on x.b = y.a",
            "select count(*) from v where a = 3",
            "select sum(n) from (select b, count(*) as n from t where b < 5 group by b) s",
        ] {
            for _ in 0..2 {
                let (sql, done) = (node.sql().await, Arc::clone(&done));
                readers.push(tokio::spawn(async move {
                    let expected = column(&sql, query).await;
                    while !done.load(Ordering::Relaxed) {
                        assert_eq!(column(&sql, query).await, expected, "{query}");
                    }
                }));
            }
        }
        for _ in 0..60 {
            for ddl in [
                "create index t_a on t (a)",
                "create index v_a on v (a)",
                "drop index v_a",
                "drop index t_a",
            ] {
                sql.run(ddl).await.expect(ddl);
            }
        }
        done.store(true, Ordering::Relaxed);
        for reader in readers {
            reader.await.expect("no read failed");
        }
    });
}

/// The settings of a session count for its queries wherever they run, and for nothing that is kept.
#[test]
fn settings_count_for_queries_and_not_for_what_is_kept() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (id int primary key, at timestamptz, f float8, b bytea, day text);
                 insert into t values (1, '2024-07-01 20:00Z', 0.1, 'x', '3/4/2024');
                 create materialized view mv as select at::date as d, extract(hour from at) as h from t;
                 create view v as select at::date as d from t",
            )
            .await;
        let settings = "set timezone = 'Asia/Tokyo'; set datestyle = 'iso, dmy'; set extra_float_digits = -14; set bytea_output = 'escape'";
        sql.run(settings).await.expect("set");
        let columns = "at::date, at::text, (f * 1.23456)::text, b::text, day::date, (at - at + interval '36 hours')::text";
        let right = "2024-07-02|2024-07-02 05:00:00+09|0.1|x|2024-04-03|36:00:00";
        let everywhere = [
            format!("select {columns} from t"),
            format!("select {columns} from t group by t.id, at, f, b, day"),
            format!(
                "select {columns} from t join (select distinct id as other from t) u on other = id"
            ),
            format!("select distinct {columns} from t"),
        ];
        for query in &everywhere {
            assert_eq!(column(&sql, query).await, right, "{query}");
        }
        sql.run("create index on t (at)").await.expect("index");
        let lookup = format!("select {columns} from t where at = '2024-07-02 05:00'");
        assert_eq!(column(&sql, &lookup).await, right);
        let by_expression = format!(
            "select {columns} from t where at = date '2024-07-02'::timestamptz + interval '5 hours'"
        );
        assert_eq!(column(&sql, &by_expression).await, right);
        assert_eq!(
            column(&sql, "select d, count(*) from v group by d").await,
            "2024-07-02|1"
        );

        // The same rows of the view, whoever computes them.
        assert_eq!(column(&sql, "select * from mv").await, "2024-07-01|20");
        sql.run("begin; insert into t values (2, '2024-07-05 20:00Z')")
            .await
            .expect("begin");
        assert_eq!(
            column(&sql, "select * from mv order by 1").await,
            "2024-07-01|20 2024-07-05|20"
        );
        assert_eq!(
            column(&sql, "select * from v order by 1").await,
            "2024-07-02 2024-07-06"
        );
        sql.run("rollback").await.expect("rollback");

        let days =
            "from generate_series(timestamptz '2024-03-30', timestamptz '2024-04-01', '1 day')";
        sql.run("set timezone = 'Europe/Berlin'")
            .await
            .expect("set");
        assert_eq!(column(&sql, &format!("select count(*) {days}")).await, "3");
        assert_eq!(
            column(&sql, &format!("select count(*) {days}, t")).await,
            "3"
        );
    });
}

#[test]
fn constants_of_definitions_keep_the_meaning_that_they_were_given() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        sql.run(
            "set timezone = 'America/New_York'; set datestyle = 'iso, dmy';
             create schema s; set search_path = s; create table o (a int);
             create view v as select timestamptz '2024-01-01 00:00' as x, '3/4/2024'::date as d;
             create view named as select 'o'::regclass::oid <> 0 as o;
             create materialized view mv as select x, d from v;
             create table t (a int, x timestamptz default '2024-01-01 00:00', d date default '3/4/2024', e date default '2024-01-31')",
        )
        .await
        .expect("definitions");
        let other = node
            .sql_after("set timezone = 'UTC'; insert into s.t values (1)")
            .await;
        let right = "2024-01-01 05:00:00+00|2024-04-03";
        assert_eq!(column(&other, "select x::text, d from s.v").await, right);
        assert_eq!(column(&other, "select o from s.named").await, "t");
        assert_eq!(column(&other, "select x::text, d from s.mv").await, right);
        assert_eq!(
            column(&other, "select x::text, d, e from s.t").await,
            format!("{right}|2024-01-31")
        );
    });
}
