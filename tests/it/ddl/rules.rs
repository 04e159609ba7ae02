//! CHECK constraints and generated columns: every statement that writes rows keeps them.

use futures::SinkExt;
use harness::Sql;
use tokio_postgres::Error;

use crate::support::node::{Node, column, refusal, run};

async fn copy_in(sql: &Sql, statement: &str, data: &str) -> Result<u64, Error> {
    let sink = sql.client().copy_in(statement).await?;
    futures::pin_mut!(sink);
    sink.send(bytes::Bytes::copy_from_slice(data.as_bytes()))
        .await?;
    sink.finish().await
}

#[test]
fn every_writer_keeps_checks_and_computes_generated_columns() {
    run(async {
        let mut node = Node::start();
        let sql = node
            .sql_after(
                "create schema s; create table s.t (k int primary key, v int check (v > 0), twice int generated always as (v * 2) stored check (twice < 1000)); \
                 insert into s.t values (1, 1); insert into s.t (k, v) select 2, 2",
            )
            .await;
        let loaded = copy_in(&sql, "copy s.t from stdin", "3\t3\n4\t4\n").await;
        assert_eq!(loaded.expect("a copy"), 2);
        sql.run(
            "begin; update s.t set v = v + 10 where k = 2; insert into s.t values (5, 5); commit",
        )
        .await
        .expect("a block");
        let again = sql
            .client()
            .query("update s.t set v = $1 where k = 4 returning twice", &[&40]);
        assert_eq!(again.await.expect("an update")[0].get::<_, i32>(0), 80);
        let all = "select k, v, twice from s.t order by k";
        let rows = "1|1|2 2|12|24 3|3|6 4|40|80 5|5|10";
        assert_eq!(column(&sql, all).await, rows);

        for (statement, constraint) in [
            ("insert into s.t values (6, 0)", "t_v_check"),
            ("insert into s.t select 6, 500", "t_twice_check"),
            ("update s.t set v = -v where k = 1", "t_v_check"),
            ("begin; update s.t set v = 500", "t_twice_check"),
        ] {
            let error = sql.run(statement).await.expect_err(statement);
            let error = error.as_db_error().expect("a server error");
            assert_eq!(error.code().code(), "23514", "{statement}");
            let found = (error.schema(), error.table(), error.constraint());
            let expected = (Some("s"), Some("t"), Some(constraint));
            assert_eq!(found, expected, "{statement}");
        }
        sql.run("rollback").await.expect("rollback");
        let refused = copy_in(&sql, "copy s.t from stdin", "6\t6\n7\t0\n").await;
        let error = harness::sql::error_text(&refused.expect_err("a bad line"));
        assert!(error.contains("t_v_check"), "{error}");
        drop(sql);
        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, all).await, rows);
        let told = refusal(&sql, "insert into s.t values (6, -6)").await;
        assert!(told.contains("t_v_check"), "{told}");
    });
}

/// Such an UPDATE computes its rows twice, and sends them ahead of the commit.
#[test]
fn updates_that_do_not_fit_into_memory_keep_the_rules() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int, v text, n int generated always as (length(v) + k) stored, check (k < 70000)); \
                 insert into t select g, repeat('x', 1000) from generate_series(1, 35000) g",
            )
            .await;
        let sums = "select count(*), sum(n) from t";
        assert_eq!(column(&sql, sums).await, "35000|647517500");
        let told = refusal(&sql, "update t set k = k * 3").await;
        assert!(told.contains("t_k_check"), "{told}");
        assert_eq!(column(&sql, sums).await, "35000|647517500");
        sql.run("update t set k = k + 1").await.expect("an update");
        assert_eq!(column(&sql, sums).await, "35000|647552500");
    });
}

#[test]
fn rules_follow_the_names_of_columns() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (a int constraint positive check (a > 0), b int generated always as (a + 1) stored, id serial);
                 alter table t rename column a to size;
                 alter table t rename constraint positive to size_is_positive",
            )
            .await;
        assert_eq!(
            column(&sql, "insert into t (size) values (5) returning b").await,
            "6"
        );
        let message = refusal(&sql, "insert into t (size) values (0)").await;
        assert!(message.contains("size_is_positive"), "{message}");
        sql.run("alter table t drop constraint size_is_positive")
            .await
            .expect("drop");
        let upsert = "insert into t (id, size) values (1, 0) on conflict do nothing";
        sql.run(upsert).await.expect("a row without the constraint");
    });
}
