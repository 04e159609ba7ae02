//! Temporary tables, views and sequences: seen by their session only, and gone with it.

use crate::support::node::{Node, column, refusal, run};
use futures::{SinkExt, pin_mut};
use harness::Sql;
use harness::wire::Raw;
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(30);

async fn expect(sql: &Sql, query: &str, wanted: &str) {
    assert_eq!(column(sql, query).await, wanted, "{query}");
}

/// Waits until no temporary object is left.
async fn wait_for_none(sql: &Sql) {
    let left = "select count(*) from pg_class where relpersistence = 't'";
    let none = sql.wait_for(left, WITHIN, |left| left == "0").await;
    none.expect("the objects of ended sessions are dropped");
    expect(
        sql,
        "select count(*) from pg_namespace where nspname like 'pg_temp%'",
        "0",
    )
    .await;
}

#[test]
fn only_their_session_sees_them_and_first_of_all() {
    run(async {
        let node = Node::start();
        let a = node
            .sql_after("create table t (k int, v text); insert into t values (1, 'all')")
            .await;
        let b = node.sql().await;
        // The same texts in both sessions: neither may get the other's plan.
        let count = "select count(*) from t where k = 2";
        for sql in [&a, &b] {
            expect(sql, "select v from t", "all").await;
            expect(sql, count, "0").await;
        }
        a.run("create temp table t (k int, v text)")
            .await
            .expect("create");
        assert_eq!(
            a.count("insert into t values (2, 'own'), (2, 'own')")
                .await
                .expect("insert"),
            2
        );
        for _ in 0..2 {
            expect(&a, count, "2").await;
            expect(&b, count, "0").await;
            expect(&a, "select distinct v from t", "own").await;
            expect(&b, "select distinct v from t", "all").await;
        }
        expect(
            &a,
            "select v from public.t union all select min(v) from pg_temp.t",
            "all own",
        )
        .await;
        let catalog = "select relpersistence, relnamespace = pg_my_temp_schema(), \
             pg_is_other_temp_schema(relnamespace), pg_table_is_visible(oid) \
             from pg_class where relname = 't' order by 1";
        expect(&a, catalog, "p|f|f|f t|t|f|t").await;
        expect(&b, catalog, "p|f|f|t t|f|t|f").await;
        let kinds =
            "select table_type from information_schema.tables where table_name = 't' order by 1";
        expect(&a, kinds, "BASE TABLE LOCAL TEMPORARY").await;
        expect(&b, kinds, "BASE TABLE").await;
        let schema = a.one(
            "select schemaname from pg_tables where tablename = 't' and schemaname <> 'public'",
        );
        let schema = schema.await.expect("its schema");
        assert_eq!(b.state(&format!("select * from {schema}.t")).await, "0A000");
        assert_eq!(
            b.state(&format!("create table {schema}.u (a int)")).await,
            "42P16"
        );
        a.run("drop table t").await.expect("drop");
        expect(&a, "select v from t", "all").await;
        expect(&a, count, "0").await;
    });
}

#[test]
fn every_statement_works_on_them() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table p (k int primary key, v text default 'd' check (v <> ''), g int generated always as (k * 2) stored); \
                 insert into p (k) values (1), (2); \
                 create temp table t (id serial primary key, u text unique, n int default 5 check (n > 0), i int generated always as identity); \
                 insert into t (u) values ('a'), ('b'); create index on t (n); \
                 alter table t add column z int default 3; update t set n = 7 where u = 'a'; \
                 create temp view v as select sum(n) as n from t; create temp sequence s; \
                 create temp table c as select k from p; select k into temp d from p; \
                 create temporary table if not exists c (x int)",
            )
            .await;
        expect(
            &sql,
            "select id, u, n, i, z from t order by id",
            "1|a|7|1|3 2|b|5|2|3",
        )
        .await;
        expect(&sql, "select u from t where n = 5", "b").await;
        expect(
            &sql,
            "select v.n, nextval('s'), c.k from v, c, d where c.k = d.k order by 3",
            "12|1|1 12|2|2",
        )
        .await;
        let error = refusal(&sql, "insert into t (u) values ('a')").await;
        assert!(error.contains("t_u_key"), "{error}");
        assert_eq!(sql.state("insert into t (n) values (0)").await, "23514");
        // A view of a temporary relation is temporary.
        sql.run("create view w as select * from v")
            .await
            .expect("view");
        expect(
            &sql,
            "select relpersistence from pg_class where relname = 'w'",
            "t",
        )
        .await;
        for (statement, state) in [
            ("create materialized view m as select * from t", "0A000"),
            ("create table q (a int default nextval('s'))", "0A000"),
            ("create temp table public.q (a int)", "42P16"),
            ("create table q (a int) on commit drop", "42P16"),
            ("create temp table t (a int)", "42P07"),
            ("alter table t set schema public", "0A000"),
            ("alter table p set schema pg_temp", "0A000"),
            ("drop table t", "2BP01"),
            ("begin read only; insert into p values (9)", "25006"),
            ("rollback", "00000"),
            ("begin read only; insert into c values (9); commit", "00000"),
        ] {
            assert_eq!(sql.state(statement).await, state, "{statement}");
        }
        // A batch of a job that synchronizes tables.
        for round in 1..=3 {
            sql.run("create temp table batch (like p including all)")
                .await
                .expect("create");
            let sink = sql
                .client()
                .copy_in("copy batch (k, v) from stdin")
                .await
                .expect("copy");
            pin_mut!(sink);
            let rows = format!("{round}\tr{round}\n{}\tnew\n", 10 + round);
            sink.send(bytes::Bytes::from(rows)).await.expect("rows");
            assert_eq!(sink.finish().await.expect("copied"), 2);
            assert_eq!(
                sql.state("insert into batch (k) values (1), (1)").await,
                "23505"
            );
            assert_eq!(
                sql.state("insert into batch (k, v) values (100, '')").await,
                "23514"
            );
            sql.run("insert into p (k, v) select k, v from batch on conflict (k) do update set v = excluded.v; drop table batch")
                .await
                .expect("merge");
        }
        expect(
            &sql,
            "select k, v, g from p order by k",
            "1|r1|2 2|r2|4 3|r3|6 11|new|22 12|new|24 13|new|26",
        )
        .await;
        sql.run("create table l (a int, like p including defaults, b int)")
            .await
            .expect("like");
        sql.run("insert into l (a, k, b) values (1, 2, 3)")
            .await
            .expect("insert");
        expect(&sql, "select * from l", "1|2|d|NULL|3").await;
        sql.run("discard all").await.expect("discard");
        expect(
            &sql,
            "select count(*) from pg_class where relpersistence = 't'",
            "0",
        )
        .await;
        assert_eq!(sql.state("select * from t").await, "42P01");
    });
}

#[test]
fn transactions_end_as_on_commit_says() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table p (k int); create temp table e (k int primary key) on commit delete rows; \
                 insert into e values (1), (2)",
            )
            .await;
        expect(&sql, "select count(*) from e", "0").await;
        assert_eq!(sql.state("insert into e values (1), (1)").await, "23505");
        sql.run(
            "begin; insert into e values (1), (2); savepoint s; insert into e values (3); rollback to s; \
             insert into p select k from e",
        )
        .await
        .expect("a block");
        expect(&sql, "select count(*) from e", "2").await;
        sql.run("commit").await.expect("commit");
        expect(
            &sql,
            "select (select count(*) from e), (select count(*) from p)",
            "0|2",
        )
        .await;

        sql.run(
            "begin; create temp table d (k int primary key, s serial) on commit drop; insert into d values (5); \
             create index on d (s); create temp view v as select * from d; insert into p select k from v; commit",
        )
        .await
        .expect("a table for one transaction");
        expect(&sql, "select max(k) from p", "5").await;
        for gone in ["d", "v"] {
            assert_eq!(sql.state(&format!("select * from {gone}")).await, "42P01");
        }
        sql.run("create temp table f on commit delete rows as select 1 as k")
            .await
            .expect("create");
        expect(&sql, "select count(*) from f", "0").await;
        assert_eq!(
            sql.count("create temp table d on commit drop as select 1")
                .await
                .expect("create"),
            1
        );
        assert_eq!(sql.state("select * from d").await, "42P01");
        // Others may change the catalog meanwhile.
        let other = node.sql().await;
        sql.run("begin; create temp table d on commit drop as select 7 as k; insert into p select k from d")
            .await
            .expect("a block");
        other
            .run("create temp table d (k int)")
            .await
            .expect("another");
        sql.run("commit").await.expect("commit");
        expect(&sql, "select max(k) from p", "7").await;
        expect(&other, "select count(*) from d", "0").await;
        assert_eq!(sql.state("select * from d").await, "42P01");
        sql.run("begin; create temp table r (a int); rollback")
            .await
            .expect("undone");
        assert_eq!(sql.state("select * from r").await, "42P01");
    });
}

#[test]
fn they_are_gone_with_their_session_and_its_node() {
    let mut node = Node::start();
    let make = "create temp table t (k int primary key); insert into t values (1); \
         create index on t (k); create temp view v as select * from t; create temp sequence s";
    run(async {
        drop(node.sql_after(make).await);
        wait_for_none(&node.sql().await).await;
    });
    let mut open = Raw::session(node.server.sql_addr()).expect("a session");
    open.query(make).expect("temporary objects");
    run(async {
        let there = "select count(*) from pg_class where relpersistence = 't'";
        assert_ne!(column(&node.sql().await, there).await, "0");
    });
    node.crash();
    run(async { wait_for_none(&node.sql().await).await });
}
