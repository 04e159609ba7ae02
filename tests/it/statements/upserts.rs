//! INSERT ... ON CONFLICT: the rows written and returned, and the errors. Concurrent statements
//! lose no writes.

use crate::support::node::{Node, column, refusal, run};

const TABLE: &str =
    "create table t (id int primary key, email text unique, n int default 7, must int not null default 1);
     insert into t values (1, 'a', 1)";

#[test]
fn rows_are_inserted_updated_or_left_alone() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLE).await;
        for (statement, returned) in [
            (
                "insert into t values (1, 'z') on conflict do nothing returning id",
                "",
            ),
            (
                "insert into t values (2, 'a') on conflict do nothing returning id",
                "",
            ),
            (
                "insert into t values (2, 'b') on conflict (id) do nothing returning *",
                "2|b|7|1",
            ),
            (
                "insert into t as x values (1, 'q', 5) on conflict (id) do update set n = x.n + excluded.n returning *",
                "1|a|6|1",
            ),
            (
                "insert into t values (9, 'a') on conflict on constraint t_email_key do update set email = excluded.email || excluded.id returning *",
                "1|a9|6|1",
            ),
            (
                "insert into t values (1, 'q') on conflict (id) do update set (n, must) = (select max(n), count(*) from t as o where o.id <> excluded.id) returning n, must",
                "7|1",
            ),
            (
                "insert into t values (1) on conflict (id) do update set n = default, must = 3 where t.n = 7 returning n, must",
                "7|3",
            ),
            (
                "insert into t values (1) on conflict (id) do update set n = 0 where t.n <> 7 returning *",
                "",
            ),
            (
                "insert into t values (1), (3), (2), (4) on conflict (id) do update set n = excluded.id * 10 returning id, n",
                "1|10 3|7 2|20 4|7",
            ),
            (
                "insert into t (id) select g from generate_series(3, 6) g on conflict do nothing returning id",
                "5 6",
            ),
            (
                "insert into t values (7, 'e'), (7, 'f') on conflict do nothing returning email",
                "e",
            ),
            // The key of the first row moves away, so that the second one is new.
            (
                "insert into t values (7), (7) on conflict (id) do update set id = 70 returning id, email",
                "70|e 7|NULL",
            ),
            // NULL is in no conflict.
            (
                "insert into t values (8, null), (9, null) on conflict (email) do nothing returning id",
                "8 9",
            ),
            ("select count(*), sum(n) from t", "10|86"),
        ] {
            assert_eq!(column(&sql, statement).await, returned, "{statement}");
        }
        let counts = [
            ("insert into t values (1), (100) on conflict do nothing", 1),
            (
                "insert into t values (1), (101) on conflict (id) do update set n = 1",
                2,
            ),
            (
                "insert into t values (1) on conflict (id) do update set n = 1 where false",
                0,
            ),
        ];
        for (statement, count) in counts {
            assert_eq!(sql.count(statement).await.expect(statement), count);
        }
        sql.run(
            "create table plain (v int); insert into plain values (1), (1) on conflict do nothing",
        )
        .await
        .expect("a table without keys");
        sql.run("create table d (id int primary key default 5); insert into d default values on conflict do nothing")
            .await
            .expect("defaults");
        assert_eq!(
            sql.count("insert into d default values on conflict do nothing")
                .await
                .expect("again"),
            0
        );
        // Proposed rows get defaults of their own.
        sql.run("create table r (id int primary key, u uuid default gen_random_uuid()); insert into r (id) select g % 2 from generate_series(1, 2) g")
            .await
            .expect("rows");
        sql.run("insert into r (id) select g % 2 from generate_series(1, 2) g on conflict (id) do update set u = excluded.u")
            .await
            .expect("updated");
        assert_eq!(column(&sql, "select count(distinct u) from r").await, "2");
    });
}

#[test]
fn refused_statements_change_nothing() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLE).await;
        for (statement, error) in [
            (
                "insert into t values (5), (5) on conflict (id) do update set n = 1",
                "21000: ON CONFLICT DO UPDATE command cannot affect row a second time; hint: Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
            ),
            (
                "insert into t values (1), (1) on conflict (id) do update set n = 1",
                "21000: ON CONFLICT DO UPDATE",
            ),
            (
                "insert into t values (1), (2) on conflict (id) do update set id = 2",
                "21000: ON CONFLICT DO UPDATE",
            ),
            (
                "insert into t values (2, 'a') on conflict (id) do nothing",
                "23505: duplicate key value violates unique constraint \"t_email_key\"; detail: Key (email)=(a) already exists.",
            ),
            (
                "insert into t values (1, 'a', 1, null) on conflict (id) do nothing",
                "23502: null value in column \"must\"",
            ),
            (
                "insert into t values (1) on conflict (id) do update set must = null",
                "23502: null value in column \"must\" of relation \"t\" violates not-null constraint; detail: Failing row contains (1, a, 1, null).",
            ),
            (
                "insert into t values (1) on conflict (id) do update set n = t.n / 0",
                "22012",
            ),
            (
                "insert into t values (1) on conflict (n) do nothing",
                "42P10: there is no unique",
            ),
        ] {
            let refused = refusal(&sql, statement).await;
            assert!(refused.starts_with(error), "{statement}: {refused}");
        }
        assert_eq!(column(&sql, "select * from t").await, "1|a|1|1");
    });
}

/// In a block, in prepared statements with parameters of unknown type, over HTTP's way of running
/// scripts, in EXPLAIN, and through views.
#[test]
fn upserts_work_wherever_statements_do() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLE).await;
        sql.run("create materialized view total as select sum(n) as n, count(*) as c from t")
            .await
            .expect("a view");
        let upsert = "insert into t (id, n) values ($1, $2) on conflict (id) do update set n = t.n + excluded.n where t.n < $3 returning n";
        let prepared = sql.client().prepare(upsert).await.expect("prepare");
        for (id, n, returned) in [
            (1, 10, Some(11)),
            (2, 5, Some(5)),
            (2, 1, Some(6)),
            (1, 1, None),
        ] {
            let rows = sql.client().query(&prepared, &[&id, &n, &10]).await;
            let rows = rows.expect("a run");
            assert_eq!(rows.first().map(|row| row.get::<_, i32>(0)), returned);
        }
        assert_eq!(column(&sql, "select n, c from total").await, "17|2");
        sql.run("begin; insert into t values (3, 'c', 1); insert into t values (3), (4), (1) on conflict (id) do update set n = t.n + 1")
            .await
            .expect("a block");
        assert_eq!(
            column(&sql, "select id, n from t order by id").await,
            "1|12 2|6 3|2 4|7"
        );
        assert_eq!(column(&sql, "select n, c from total").await, "27|4");
        assert_eq!(
            sql.state("insert into t values (3) on conflict (id) do update set n = 1 / 0")
                .await,
            "22012"
        );
        sql.run("rollback").await.expect("rollback");
        assert_eq!(column(&sql, "select n, c from total").await, "17|2");
        for stage in ["decorrelated", "optimized", "physical"] {
            let explained = column(
                &sql,
                &format!(
                    "explain {stage} plan for {}",
                    "insert into t values (1) on conflict (id) do update set n = (select 1)"
                ),
            )
            .await;
            assert!(
                explained.contains("On conflict with t_pkey: update"),
                "{explained}"
            );
        }
        assert_eq!(column(&sql, "select count(*) from t").await, "2");
    });
}

/// Clients count the same events, and each also inserts rows of its own.
#[test]
fn concurrent_upserts_lose_nothing_and_insert_nothing_twice() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table c (k int primary key, n int); create table once (k int primary key, who int)")
            .await;
        let workers = (0..8).map(|who| {
            let target = node.server.target();
            tokio::spawn(async move {
                let sql = target.connect().await.expect("a session");
                let mut inserted = 0;
                for i in 0..40 {
                    let several = format!("insert into c values ({i}, 1), (-1, 1) on conflict (k) do update set n = c.n + 1");
                    let statement = match i % 4 {
                        0 => several.as_str(),
                        _ => "insert into c values (-1, 1) on conflict (k) do update set n = c.n + 1",
                    };
                    sql.run(statement).await.expect("an upsert");
                    let once = format!("insert into once values ({i}, {who}) on conflict do nothing");
                    inserted += sql.count(&once).await.expect("once");
                }
                inserted
            })
        });
        let mut inserted = 0;
        for worker in workers.collect::<Vec<_>>() {
            inserted += worker.await.expect("a worker");
        }
        assert_eq!(inserted, 40);
        assert_eq!(column(&sql, "select n from c where k = -1").await, "320");
        assert_eq!(
            column(&sql, "select count(*), sum(n) from c where k >= 0").await,
            "10|80"
        );
        assert_eq!(column(&sql, "select count(*) from once").await, "40");
    });
}

#[test]
fn many_rows_are_upserted_at_once_and_survive_a_crash() {
    run(async {
        let mut node = Node::start();
        let sql = node
            .sql_after("create table t (k int primary key, v text); insert into t select g, 'old' from generate_series(1, 30000, 2) g")
            .await;
        let upsert = "insert into t select g, 'new' from generate_series(1, 30000) g on conflict (k) do update set v = excluded.v || t.v";
        assert_eq!(sql.count(upsert).await.expect("many rows"), 30_000);
        let counts = "select v, count(*) from t group by v order by v";
        assert_eq!(column(&sql, counts).await, "new|15000 newold|15000");
        drop(sql);
        node.crash();
        assert_eq!(
            column(&node.sql().await, counts).await,
            "new|15000 newold|15000"
        );
    });
}
