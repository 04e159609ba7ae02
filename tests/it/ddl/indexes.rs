//! The table's own storage serves its indexes, with expressions too. Only views need arrangements.

use harness::Sql;

use crate::support::node::{Node, all, column, run};
use crate::support::plans::rows_read;
use crate::support::wait::{soon, until};

const SETUP: &str = "create table t (id int primary key, k int, s text);
    insert into t select g, g, g::text from generate_series(1, 2000) g";
/// The indexes that have rows in the memory of a CLUSTER.
const ARRANGED: &str = "select distinct i.name from mz_indexes i
    join mz_internal.mz_dataflow_operators o on o.object_id = i.id::text
    where o.operator like '%Get%' order by 1";

fn in_memory_and_on_disk() -> impl Iterator<Item = Node> {
    let start = |bytes| Node::start_with(|launch| launch.args(&["--tail-bytes", bytes]));
    ["64MB", "16kB"].into_iter().map(start)
}

async fn assert_finds(sql: &Sql, from: &str, ids: &str) {
    let query = format!("select id from {from} order by 1");
    assert_eq!(column(sql, &query).await, ids, "{query}");
    let (rows, plan) = rows_read(sql, &query).await;
    assert!(rows < 5, "{plan}");
}

#[test]
fn expressions_follow_writes_restarts_and_changes_of_definitions() {
    for mut node in in_memory_and_on_disk() {
        run(async {
            let sql = node.sql_after(SETUP).await;
            let function = |body| {
                format!(
                    "create or replace function f(x bigint) returns bigint immutable return {body}"
                )
            };
            let index = "create index on t (f(k)) where length(s) > 1";
            all(
                &sql,
                &[&function("x + 1"), index, "create index on t ((-k))"],
            )
            .await;
            let found = "t where f(k) = 50 and length(s) > 1";
            assert_finds(&sql, found, "49").await;
            let first = "(select id from t where length(s) > 1 order by f(k) limit 1) first";
            assert_finds(&sql, first, "10").await;
            for (change, ids) in [
                ("begin; update t set k = 49 where id in (7, 70)", "49 70"),
                ("commit", "49 70"),
                ("delete from t where id = 49", "70"),
                (&function("x * 2"), "25"),
                ("alter table t alter k type bigint using k + 1", "24"),
                ("alter table t add n int default 3", "24"),
                ("reindex table t", "24"),
            ] {
                all(&sql, &[change]).await;
                assert_finds(&sql, found, ids).await;
            }
            let copy = "create table u (first int, like t including indexes)";
            all(
                &sql,
                &[
                    "create index on t ((id * n))",
                    copy,
                    "insert into u select 0, * from t",
                ],
            )
            .await;
            assert!(!node.server.output().contains("panic"));
            node.crash();
            let sql = node.sql().await;
            for table in ["t", "u"] {
                assert_finds(&sql, &format!("{table} where -k = -25"), "24").await;
                assert_finds(&sql, &format!("{table} where id * n = 9"), "3").await;
            }
            assert_eq!(column(&sql, ARRANGED).await, "");
        });
    }
}

#[test]
fn an_index_is_unused_while_its_expression_fails_for_a_row() {
    for node in in_memory_and_on_disk() {
        run(async {
            let sql = node.sql_after(SETUP).await;
            let long = "create index on t (repeat(s, k / 2000 * 9999 + 1))";
            all(
                &sql,
                &[
                    "create index on t ((s::int))",
                    long,
                    "insert into t values (0, 0, 'x')",
                ],
            )
            .await;
            assert_eq!(
                sql.state("select id from t where s::int = 5").await,
                "22P02"
            );
            all(&sql, &["delete from t where id = 0"]).await;
            assert_finds(&sql, "t where s::int = 5", "5").await;
            let oversized = "select id from t where repeat(s, k / 2000 * 9999 + 1) like '2000%'";
            assert_eq!(column(&sql, oversized).await, "2000");
        });
    }
}

#[test]
fn an_index_on_an_expression_keeps_history_and_open_writers() {
    for node in in_memory_and_on_disk() {
        run(async {
            let (sql, writer) = (node.sql_after(SETUP).await, node.sql().await);
            all(&sql, &["alter table t set (retain history for '1 hour')"]).await;
            let before = column(&sql, "select mz_now() from t limit 1").await;
            all(&writer, &["begin", "update t set k = 5 where id = 6"]).await;
            all(
                &sql,
                &["delete from t where id = 5", "create index on t ((k + 1))"],
            )
            .await;
            all(&writer, &["commit"]).await;
            assert_finds(&sql, "t where k + 1 = 6", "6").await;
            let past = format!("select id from t where k + 1 = 6 as of {before}");
            assert_eq!(column(&sql, &past).await, "5");
        });
    }
}

#[test]
fn an_index_has_an_arrangement_while_a_view_joins_by_it() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        let join = "select a.id from t a join t b on b.k = a.id + 1 where b.s <> a.s";
        for (change, arranged) in [
            ("create index by_k on t (k); create index by_s on t (s)", ""),
            (
                "create materialized view one as select id from t where s = '7'",
                "",
            ),
            ("alter table t add n int", ""),
            (&format!("create materialized view a as {join}"), "by_k"),
            (
                &format!("create view b as {join}; create index on_b on b (id)"),
                "by_k on_b",
            ),
            ("drop materialized view a", "by_k on_b"),
            ("drop view b cascade", ""),
            (&format!("create materialized view a as {join}"), "by_k"),
            (
                "create index kept in cluster quickstart on t (n)",
                "by_k kept",
            ),
            (
                "alter index by_s set (retain history for '1 hour')",
                "by_k by_s kept",
            ),
        ] {
            all(&sql, &[change]).await;
            assert_eq!(column(&sql, ARRANGED).await, arranged, "{change}");
            assert_finds(&sql, "t where k = 7", "7").await;
        }
        all(&sql, &["delete from t where id > 3"]).await;
        assert_eq!(column(&sql, "select * from a order by 1").await, "1 2");
        all(
            &sql,
            &["create or replace materialized view a as select id from t"],
        )
        .await;
        soon(&sql, ARRANGED, "by_s kept").await;
    });
}

#[test]
fn an_index_of_level_2_keeps_its_arrangement_and_gets_its_expressions() {
    run(async {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let launch =
            || harness::Launch::new(crate::support::node::binary(), dir.path().join("data"));
        let held = launch()
            .args(&["--hold-level", "2"])
            .start()
            .expect("a node");
        let sql = held.target().connect().await.expect("a session");
        all(
            &sql,
            &[
                SETUP,
                "create index old on t ((k + 1))",
                "create cluster other (workers 1)",
            ],
        )
        .await;
        drop(held);
        let node = launch().start().expect("a node");
        let sql = node.target().connect().await.expect("a session");
        // The arrangement is of no use to this CLUSTER.
        all(&sql, &["set cluster = other"]).await;
        let explain = "explain select id from t where k + 1 = 6";
        until("the index is used", async || {
            column(&sql, explain).await.contains("by old")
        })
        .await;
        assert_finds(&sql, "t where k + 1 = 6", "5").await;
        assert_eq!(column(&sql, ARRANGED).await, "old");
    });
}

#[test]
fn a_page_on_disk_fetches_no_rows_if_the_index_has_its_columns() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--tail-bytes", "16kB"]));
        let sql = node.sql_after(SETUP).await;
        all(
            &sql,
            &[
                "create index on t (k)",
                "reindex table t",
                "set enable_seqscan = off",
            ],
        )
        .await;
        let settled = "select parts > 0 and pending_trees + pending_merge_bytes = 0 from mz_internal.mz_table_storage";
        soon(&sql, settled, "t").await;
        let blocks = async || {
            let query = "select cache_hits + disk_reads from mz_internal.mz_node_storage";
            column(&sql, query).await.parse::<u64>().expect("a number")
        };
        for (output, expected) in [("id", 1..100), ("s", 200..u64::MAX)] {
            let before = blocks().await;
            let page = format!("select {output} from t where k > 7 order by k limit 1 offset 200");
            assert_eq!(column(&sql, &page).await, "208");
            let read = blocks().await - before;
            assert!(expected.contains(&read), "{page}: {read} blocks");
        }
    });
}

#[test]
fn a_lookup_gives_all_rows_of_its_key_however_many_they_are() {
    for node in in_memory_and_on_disk() {
        run(async {
            let sql = node.sql_after(SETUP).await;
            let indexes = "create index on t (k, s) where id > 9; create index on t (k)";
            all(&sql, &[indexes]).await;
            for count in [0, 1, 32, 33, 100] {
                all(
                    &sql,
                    &[&format!("update t set k = 0, s = '' where id <= {count}")],
                )
                .await;
                let ids = Vec::from_iter((1..=count).map(|id| id.to_string())).join(" ");
                for filter in ["k = 0", "k = 0 and s = ''", "k = 0::int8 and id < 999"] {
                    let query = format!("select id from t where {filter} order by 1");
                    assert_eq!(column(&sql, &query).await, ids, "{query}");
                }
            }
            assert_eq!(
                sql.state("select 1 / (id - k) from t where k = 500").await,
                "22012"
            );
        });
    }
}
