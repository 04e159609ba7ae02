//! Writes of moderate size that bypass the log among more than three nodes. `tests/sim` has the faults
//! of fast sources.

use bytes::Bytes;
use futures::SinkExt;
use harness::mesh::Mesh;
use harness::{Launch, Sql};
use std::time::{Duration, Instant};
use tempfile::TempDir;

use super::webhooks::{added, post};
use crate::support::mesh::{form_with, sessions};
use crate::support::node::{Node, all, column, refusal, run};
use crate::support::wait::{PATIENCE, soon, until};

const LOGGED: &str = "clusterd_wal_written_bytes_total";
/// Between 1 MiB and an eighth of `--tail-bytes`, from which on every write is a load.
const BATCH_ROWS: usize = 1300;
const ROW_BYTES: usize = 1000;
const BATCH_BYTES: f64 = (BATCH_ROWS * ROW_BYTES) as f64;

async fn four_nodes() -> (Mesh, TempDir) {
    form_with(4, |launch: Launch| launch.args(&["--tail-bytes", "16MB"])).await
}

/// Sends one batch, whose rows refer to parent 1.
async fn copy_batch(sql: &Sql, table: &str, first: usize) {
    let statement = format!("copy {table} from stdin");
    let copy = sql.client().copy_in(&statement).await;
    let mut copy = std::pin::pin!(copy.expect("a COPY"));
    let rows = (first..first + BATCH_ROWS).map(|k| format!("{k}\t1\t{k:0ROW_BYTES$}\n"));
    copy.send(Bytes::from(String::from_iter(rows)))
        .await
        .expect("rows");
    assert_eq!(copy.finish().await.expect("a commit"), BATCH_ROWS as u64);
}

/// Creates a table with 17,000 rows in parts.
async fn large_table(sql: &Sql, name: &str, key: &str) {
    let create =
        format!("create table {name} (k int {key}, parent int references parents, v text)");
    let fill = format!(
        "insert into {name} select -k, 2, repeat('x', 1000) from generate_series(1, 17000) k"
    );
    let parents = "create table if not exists parents (id int primary key)";
    let two = "insert into parents values (1), (2) on conflict do nothing";
    all(sql, &[parents, two, &create, &fill]).await;
}

/// The bytes that the last node writes to its log during the work.
async fn logged_during(mesh: &Mesh, work: impl Future<Output = ()>) -> f64 {
    let last = mesh.sql(3).await.expect("a session");
    let logged = async || {
        // Afterwards the node has all entries on its disk.
        all(
            &last,
            &["create temporary table marker (); drop table marker"],
        )
        .await;
        mesh.metric(3, LOGGED).expect("the metric")
    };
    let before = logged().await;
    work.await;
    logged().await - before
}

#[test]
fn a_copy_bypasses_the_log_unless_its_keys_have_other_writers() {
    run(async {
        let (mesh, _dir) = four_nodes().await;
        let sql = sessions(&mesh).await;
        large_table(&sql[0], "keyed", "primary key").await;
        let batches = async {
            for batch in 0..3 {
                copy_batch(&sql[0], "keyed", batch * BATCH_ROWS).await;
            }
        };
        assert!(logged_during(&mesh, batches).await < BATCH_BYTES / 2.0);
        let beside_writer = async {
            let write = "insert into keyed values (-20000, 1, '')";
            all(&sql[1], &[write]).await;
            copy_batch(&sql[0], "keyed", 3 * BATCH_ROWS).await;
        };
        assert!(logged_during(&mesh, beside_writer).await > BATCH_BYTES);
        let count = "select count(*), count(distinct k) from keyed";
        assert_eq!(column(&sql[3], count).await, "22201|22201");
    });
}

#[test]
fn a_node_copies_a_recent_load_once_its_queries_read_it() {
    run(async {
        let (mesh, _dir) = four_nodes().await;
        let sql = sessions(&mesh).await;
        let fewest = "select min(cardinality(node_ids)) from mz_internal.mz_parts";
        // If a copy is late, the fourth node stands in, and then keeps its copy without any query.
        until("a load has only three copies", async || {
            all(&sql[0], &["drop table if exists loaded"]).await;
            large_table(&sql[0], "loaded", "").await;
            let copies = sql[0].wait_for(fewest, PATIENCE, |found| ["3", "4"].contains(&found));
            copies.await.expect("enough copies") == "3"
        })
        .await;
        let began = Instant::now();
        // A substitute whose copy was cancelled may still have the file for a moment.
        until("the fourth node has a copy", async || {
            for node in &sql {
                let count = column(node, "select count(*) from loaded where v like 'x%'").await;
                assert_eq!(count, "17000");
            }
            column(&sql[0], fewest).await == "4"
        })
        .await;
        // After a minute without loads, all nodes would copy the table anyway.
        assert!(began.elapsed() < Duration::from_secs(50));
    });
}

#[test]
fn a_small_load_keeps_the_parents_of_its_rows() {
    run(async {
        let (mesh, _dir) = four_nodes().await;
        let sql = sessions(&mesh).await;
        large_table(&sql[0], "children", "").await;
        all(&sql[0], &["begin"]).await;
        copy_batch(&sql[0], "children", 0).await;
        all(&sql[1], &["set lock_timeout = '200ms'"]).await;
        let deleted = sql[1].run("delete from parents where id = 1").await;
        let committed = sql[0].run("commit").await;
        assert!(
            deleted.is_ok() != committed.is_ok(),
            "{deleted:?}, {committed:?}"
        );
        let orphans = "select count(*) from children where parent not in (select id from parents)";
        assert_eq!(column(&sql[2], orphans).await, "0");
    });
}

#[test]
fn a_large_batch_of_a_webhook_bypasses_the_log() {
    run(async {
        let (mesh, _dir) = four_nodes().await;
        let sql = mesh.sql(0).await.expect("a session");
        all(
            &sql,
            &["create source events from webhook body format json array"],
        )
        .await;
        let events = (0..BATCH_ROWS).map(|n| format!("\"{n:0ROW_BYTES$}\""));
        let body = format!("[{}]", Vec::from_iter(events).join(","));
        let mut batches = 0;
        let mut deliver = || {
            assert_eq!(
                post(mesh.node(1).http_addr(), "events", "", &body),
                added(BATCH_ROWS)
            );
            batches += 1;
        };
        until("a batch is a load", async || {
            deliver();
            mesh.metric(1, "clusterd_streaming_loads_total") > Some(0.0)
        })
        .await;
        assert!(logged_during(&mesh, async { deliver() }).await < BATCH_BYTES / 2.0);
        let count = column(&sql, "select count(*) from events").await;
        assert_eq!(count, (batches * BATCH_ROWS).to_string());
    });
}

#[test]
fn the_timestamp_interval_of_a_source_is_kept_and_shown() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        let create = "create source s from load generator auction for tables (bids)";
        all(
            &sql,
            &[&format!("{create} with (timestamp interval = '1s')")],
        )
        .await;
        let shown = async |sql: &Sql| column(sql, "show create source s").await;
        assert!(
            shown(&sql)
                .await
                .ends_with("WITH (TIMESTAMP INTERVAL = '1 second')")
        );
        all(&sql, &["alter source s set (timestamp interval '0')"]).await;
        node.crash();
        let sql = node.sql().await;
        assert!(
            shown(&sql)
                .await
                .ends_with("WITH (TIMESTAMP INTERVAL = '0')")
        );
        all(&sql, &["alter source s reset (timestamp interval)"]).await;
        assert!(!shown(&sql).await.contains("TIMESTAMP INTERVAL"));
        for (statement, sqlstate) in [
            ("alter source s set (timestamp interval '1 hour')", "22023"),
            ("alter source s set (timestamp interval '-1s')", "22023"),
            ("alter source s set (timestamp interval 5)", "42601"),
            (
                "alter source s set (timestamp interval '1s', auto add tables)",
                "0A000",
            ),
            (
                "alter source s set (auto add tables, timestamp interval '1s')",
                "0A000",
            ),
            (
                "create table t (a int) with (timestamp interval '1s')",
                "42809",
            ),
            (
                "create source w from webhook body format text with (timestamp interval '1s')",
                "42809",
            ),
        ] {
            let refused = refusal(&sql, statement).await;
            assert!(refused.contains(sqlstate), "{statement}: {refused}");
        }
    });
}

#[test]
fn the_shares_of_clusters_are_shown() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let setup = [
            "create cluster bulk (replication factor 0)",
            "create table t (v text)",
            "set cluster = bulk",
        ];
        all(&sql, &setup).await;
        all(
            &sql,
            &["insert into t select k || repeat('x', 1000) from generate_series(1, 3000) k"],
        )
        .await;
        all(&sql, &["reset cluster"]).await;
        let largest = "select cluster from mz_internal.mz_cluster_write_statistics where log_share > 0.9 and apply_busy > 0";
        soon(&sql, largest, "bulk").await;
        let logged = |name| {
            let metrics = node.server.metrics().expect("the metrics");
            metrics
                .get(&format!(
                    "clusterd_cluster_logged_bytes_total{{cluster=\"{name}\"}}"
                ))
                .copied()
        };
        // The statistics are sampled, and the last sample may have seen only some of the chunks.
        until("all chunks are counted", async || {
            logged("bulk") > Some(3e6)
        })
        .await;
        all(&sql, &["drop cluster bulk"]).await;
        until("the metric is gone", async || logged("bulk").is_none()).await;
    });
}
