//! The block cache gives way to everything else that needs memory.

use harness::sql::Sql;

use crate::support::node::{Node, all, column, run};
use crate::support::wait::soon;

const CACHE_BYTES: u64 = 200 << 20;
/// Each has 10 MB. They fit into the node's memory, but not beside the full cache.
const VIEWS: usize = 20;

fn storage(expression: &str) -> String {
    format!("select {expression} from mz_internal.mz_node_storage")
}

fn count(view: usize) -> String {
    format!("select count(*) from m{view}")
}

async fn node_with_full_cache() -> (Node, Sql) {
    let cache_bytes = CACHE_BYTES.to_string();
    let flags = [
        "--memory-limit",
        "512MB",
        "--tail-bytes",
        "4MB",
        "--view-disk-bytes",
        "0",
    ];
    let node =
        Node::start_with(|launch| launch.args(&flags).arg("--cache-bytes").arg(&cache_bytes));
    let setup = "create table large (k int primary key, v text);
        insert into large select g, repeat('x', 10000) from generate_series(1, 20000) g;
        create table small (k int primary key);
        insert into small select generate_series(1, 100)";
    let sql = node.sql_after(setup).await;
    for first in (1..20_000).step_by(200) {
        let page = format!("select v from large where k >= {first} order by k limit 200");
        all(
            &sql,
            &[&format!("select sum(octet_length(v)) from ({page}) p")],
        )
        .await;
    }
    let is_full = storage(&format!("cache_bytes > {CACHE_BYTES} * 0.8"));
    assert_eq!(column(&sql, &is_full).await, "t");
    (node, sql)
}

async fn create_view(sql: &Sql, view: usize) {
    let rows = "select k, repeat('y', 100000 + k) from small";
    let create = format!("create materialized view m{view} as {rows}");
    all(sql, &[&create]).await;
    assert_eq!(column(sql, &count(view)).await, "100");
}

#[test]
#[ignore = "slow"]
fn a_full_cache_stops_neither_writes_nor_views() {
    run(async {
        let (node, sql) = node_with_full_cache().await;
        for view in 0..VIEWS {
            create_view(&sql, view).await;
        }
        soon(
            &sql,
            &storage(&format!("cache_limit_bytes < {CACHE_BYTES}")),
            "t",
        )
        .await;
        all(&sql, &["insert into small values (0)"]).await;
        for view in 0..VIEWS {
            assert_eq!(column(&sql, &count(view)).await, "101");
        }
        assert!(!node.server.output().contains("memory is short"));

        let shrunk = column(&sql, &storage("cache_limit_bytes")).await;
        all(&sql, &["drop table small cascade"]).await;
        soon(
            &sql,
            &storage(&format!("cache_limit_bytes > {shrunk}")),
            "t",
        )
        .await;
    });
}

/// A few scattered blocks would keep a quarter of the full cache's memory from the views.
#[test]
#[ignore = "slow"]
fn the_cache_is_emptied_before_a_view_is_given_up() {
    run(async {
        let (node, sql) = node_with_full_cache().await;
        let mut views = 0;
        while column(&sql, &storage("cache_bytes")).await != "0" {
            assert!(!node.server.output().contains("memory is short"));
            create_view(&sql, views).await;
            views += 1;
        }
        let read = "select octet_length(v) from large where k = 7";
        assert_eq!(column(&sql, read).await, "10000");
        assert_eq!(column(&sql, &storage("cache_bytes > 0")).await, "t");
    });
}

#[test]
#[ignore = "slow"]
fn eleven_indexes_are_no_copies_of_their_table() {
    run(async {
        let flags = ["--memory-limit", "512MB", "--tail-bytes", "4MB"];
        let node = Node::start_with(|launch| launch.args(&flags));
        let setup = "create table t (k int primary key, v text);
            insert into t select g, repeat('x', 20000) from generate_series(1, 4000) g";
        let sql = node.sql_after(setup).await;
        for n in 1..=11 {
            all(
                &sql,
                &[
                    &format!("create index on t ((k + {n}))"),
                    "set enable_seqscan = off",
                ],
            )
            .await;
            let read = format!("select sum(octet_length(v)) from t where k + {n} > 0");
            assert_eq!(column(&sql, &read).await, "80000000");
            all(&sql, &[&format!("insert into t values (-{n}, '')")]).await;
        }
        assert_eq!(column(&sql, "select pg_indexes_size('t') < 8e6").await, "t");
        assert!(!node.server.output().contains("memory is short"));
    });
}

#[test]
fn blocks_of_deleted_files_leave_the_cache() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--tail-bytes", "1MB"]));
        let setup = "create table t (k int primary key, v text);
            insert into t select g, repeat('x', 10000) from generate_series(1, 400) g";
        let sql = node.sql_after(setup).await;
        soon(&sql, &storage("parts > 0"), "t").await;
        all(&sql, &["select v from t where k = 7"]).await;
        soon(&sql, &storage("cache_bytes > 0"), "t").await;
        all(&sql, &["drop table t"]).await;
        soon(&sql, &storage("cache_bytes"), "0").await;
    });
}
