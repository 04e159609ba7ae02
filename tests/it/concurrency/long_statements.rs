//! Large and long statements finish beside other writers.

use crate::concurrency::write_locks::{OK, after_wait, must};
use crate::support::node::{Node, run};
use harness::Sql;
use std::cell::Cell;
use std::time::{Duration, Instant};

#[test]
fn a_large_write_waits_only_for_the_locks_of_its_own_rows() {
    run(async {
        let node = Node::start();
        let setup =
            "create table job (id int primary key, state int); insert into job values (0, 0)";
        let (worker, bulk) = (node.sql_after(setup).await, node.sql().await);
        must(&worker, "begin; select from job where id = 0 for update").await;
        must(&bulk, "set lock_timeout = '5s'").await;
        must(
            &bulk,
            "insert into job select g, 1 from generate_series(1, 12000) g",
        )
        .await;
        must(
            &bulk,
            "update job set state = 2 where id > 0; reset lock_timeout",
        )
        .await;
        let all = "update job set state = 3";
        assert_eq!(after_wait(&bulk, all, &worker, "commit").await, OK);
    });
}

/// A query of `event` that takes longer than the second for which any statement may stop commits.
async fn long_query(sql: &Sql) -> String {
    must(
        sql,
        "create table event (n int); insert into event select generate_series(1, 200)",
    )
    .await;
    let mut width = 1000;
    loop {
        let query = format!("select max(md5(repeat(n::text, {width}))) from event where n > 0");
        let began = Instant::now();
        must(sql, &query).await;
        if began.elapsed() > Duration::from_millis(1200) {
            return query;
        }
        width *= 2;
    }
}

/// Runs a statement beside a writer of the rows that it reads. Returns whether the writer had to wait.
async fn blocks_writer(long: &Sql, statement: &str, writer: &Sql) -> bool {
    let (is_done, mut has_waited) = (Cell::new(false), false);
    let write = async {
        while !is_done.get() {
            let state = writer
                .state("update event set n = n + 1 where n >= 200")
                .await;
            assert!([OK, "55P03"].contains(&state.as_str()), "{state}");
            has_waited |= state != OK;
        }
    };
    let finish = async {
        must(long, statement).await;
        is_done.set(true);
    };
    tokio::join!(write, finish);
    has_waited
}

#[test]
fn a_long_statement_that_has_lost_makes_writers_wait_except_under_read_committed() {
    run(async {
        let node = Node::start();
        let (long, writer) = (
            node.sql().await,
            node.sql_after("set lock_timeout = '200ms'").await,
        );
        let query = long_query(&long).await;
        let create = format!("create table report as {query}");
        // The first attempt may win.
        while !blocks_writer(&long, &create, &writer).await {
            must(&long, "drop table report").await;
        }
        must(&long, "drop table report").await;
        must(&long, "set clusterd.isolation = 'read committed'").await;
        for statement in [create, format!("insert into report {query}")] {
            assert!(
                !blocks_writer(&long, &statement, &writer).await,
                "{statement}"
            );
        }
    });
}
