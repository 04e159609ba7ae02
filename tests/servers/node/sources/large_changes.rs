//! Upstream transactions and new copies that do not fit into memory.

use std::time::Duration;

use harness::Sql;
use harness::postgres::Postgres;
use tokio_postgres::Client;

use super::{change, connection, one, soon_equal, status};
use crate::support::node::{Node, all, column, patient, run, run_within};
use crate::support::part_checks::small_parts;
use crate::support::small_disk::node_on_disk;
use crate::support::wait::soon;

const SUMS: &str =
    "select concat_ws(' ', count(*), sum(id * n), sum(id * ascii(v)), sum(length(v))) from t";

/// A server whose table `t` has so many rows with this value, and a source on the node that has copied it.
async fn following(node: &Node, rows: usize, value: &str) -> (Postgres, Client, Sql) {
    let server = Postgres::start("");
    let upstream = server.client().await;
    let setup = format!(
        "create table t (id int primary key, n int, v text); alter table t alter v set storage external;
         create table mark (id int primary key); create publication p for table t, mark;
         insert into t select g, 0, {value} from generate_series(1, {rows}) g"
    );
    change(&upstream, &setup).await;
    let sql = node.sql_after(&connection("pg", &server)).await;
    all(
        &sql,
        &["create source s from postgres connection pg (publication 'p') for all tables"],
    )
    .await;
    soon(&sql, &status("status", "s"), "running").await;
    (server, upstream, sql)
}

#[test]
fn the_pieces_of_a_transaction_see_each_other_and_appear_at_once() {
    run(async {
        for node in [Node::start_with(small_parts), Node::start_with(patient)] {
            // An UPDATE does not send the long values.
            let value = "repeat(chr(65 + g % 26), case when g % 2 = 0 then 24000 else 1800 end)";
            let (_server, upstream, sql) = following(&node, 600, value).await;
            for (number, statements) in [
                "update t set n = id % 7; update t set id = -id; update t set id = 2 - id; delete from t where id % 5 = 0",
                "create temporary table kept as table t; update t set v = v || '!'; truncate t;
                 insert into t table kept; update t set n = 9 where id % 3 = 0; delete from t where id < 99",
            ].into_iter().enumerate() {
                change(&upstream, &format!("insert into mark values ({number}); {statements}")).await;
                soon(&sql, "select max(id) from mark", &number.to_string()).await;
                assert_eq!(column(&sql, SUMS).await, one(&upstream, SUMS).await);
            }
        }
    });
}

#[test]
fn a_transaction_larger_than_memory_stays_within_the_limit() {
    const LIMIT: Duration = Duration::from_secs(600);
    run_within(LIMIT, async {
        let node = Node::start_with(|launch| patient(launch).args(&["--memory-limit", "256MB"]));
        let (_server, upstream, sql) = following(&node, 0, "''").await;
        change(&upstream, "alter table t alter v set storage extended").await;
        let transaction = "insert into mark values (1);
            insert into t select g, 0, repeat('x', 280000) from generate_series(1, 1000) g; update t set n = 1";
        // The pages of a debug binary are resident, too.
        let before = node.server.peak_bytes().expect("a running node");
        change(&upstream, transaction).await;
        sql.wait_for("select count(*) from mark", LIMIT, |count| count == "1")
            .await
            .expect("the commit");
        assert_eq!(column(&sql, "select sum(n) from t").await, "1000");
        let errors = "clusterd_source_errors_total{source=\"clusterd.public.s\"}";
        assert_eq!(node.server.metrics().expect("metrics")[errors], 0.0);
        let growth = node.server.peak_bytes().expect("a running node") - before;
        assert!(growth < 256 << 20, "{growth} bytes");
    });
}

#[test]
fn a_disk_that_fills_during_a_transaction_pauses_the_source() {
    let Some(node) = node_on_disk(576, small_parts) else {
        return;
    };
    run(async {
        let (_server, upstream, sql) = following(&node, 1, "'x'").await;
        // This leaves room for the log, but not for parts.
        let ballast = format!(
            "/proc/{}/root{}/ballast",
            node.server.pid(),
            node.server.data_dir().display()
        );
        std::fs::write(&ballast, vec![1; 200 << 20]).expect("a file on the node's disk");
        change(&upstream, "update t set n = 1; insert into t select g, 1, repeat('x', 9000) from generate_series(2, 1000) g").await;
        soon(
            &sql,
            &status("status, error like '%disk is nearly full%'", "s"),
            "paused|t",
        )
        .await;
        assert_eq!(column(&sql, "select id, n from t").await, "1|0");
        std::fs::remove_file(&ballast).expect("the file");
        soon_equal(&sql, &upstream, SUMS).await;
    });
}

#[test]
fn a_new_copy_changes_only_the_rows_that_differ() {
    run(async {
        for node in [Node::start_with(small_parts), Node::start()] {
            let (_server, upstream, sql) = following(&node, 3000, "md5(g::text)").await;
            let subscriber = node.sql_after("begin; declare c cursor for subscribe (select id, n from t) with (snapshot = false); fetch 1 c with (timeout = '0s')").await;
            let parts = "select id from mz_internal.mz_parts order by 1";
            let before = column(&sql, parts).await;
            change(&upstream, "alter publication p set (publish = ''); update t set n = 1 where id = 5; delete from t where id = 6;
                insert into t values (0, 0); alter publication p set (publish = 'insert, update, delete, truncate')").await;
            all(&sql, &["alter source s refresh table t"]).await;
            soon_equal(&sql, &upstream, SUMS).await;
            let changes = column(&subscriber, "fetch all c").await;
            let mut changes = Vec::from_iter(
                changes
                    .split(' ')
                    .filter_map(|row| Some(row.split_once('|')?.1)),
            );
            changes.sort_unstable();
            assert_eq!(changes, ["-1|5|0", "-1|6|0", "1|0|0", "1|5|1"]);
            assert_eq!(column(&sql, parts).await, before);
        }
    });
}
