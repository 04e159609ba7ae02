//! Tables in parts, with real files and processes. `tests/sim` has the faults that need exact timing.

use std::fs;
use std::path::PathBuf;

use futures::{SinkExt, StreamExt};
use harness::mesh::Mesh;
use harness::{Launch, Server, Sql};

use crate::support::node::{Node, all, binary, column, patient, refusal, run};
use crate::support::wait::{soon, until};

/// The number of rows, and of keys with the right value.
const CHECK: &str = "select count(*) n, count(distinct k) filter (where v = md5(k::text)) from";
const REMOTE_READS: &str = "clusterd_part_block_reads_total{source=\"remote\"}";
/// Each table is named after what happens to its file, and reads of it fail with this SQLSTATE.
const DAMAGES: [(&str, &str); 4] = [
    ("deleted", "58P01"),
    ("truncated", "XX001"),
    ("exchanged", "XX001"),
    ("flipped", "XX001"),
];

fn small(launch: Launch) -> Launch {
    launch.args(&[
        "--tail-bytes",
        "16kB",
        "--cache-bytes",
        "1kB",
        "--everywhere-bytes",
        "1kB",
    ])
}

/// The files of one writer are in the order in which it has written them.
fn files(server: &Server) -> Vec<PathBuf> {
    let entries = fs::read_dir(server.data_dir().join("parts"))
        .into_iter()
        .flatten();
    let mut paths: Vec<_> = entries
        .map(|entry| entry.expect("an entry").path())
        .collect();
    paths.sort();
    paths
}

fn contents(paths: &[PathBuf]) -> Vec<Option<Vec<u8>>> {
    paths.iter().map(|path| fs::read(path).ok()).collect()
}

/// Creates a table with one part.
async fn load(sql: &Sql, table: &str) {
    let create = format!("create table {table} (k int primary key, v text)");
    let insert =
        format!("insert into {table} select k, md5(k::text) from generate_series(1, 1000) k");
    all(sql, &[&create, &insert]).await;
}

/// Applies [`DAMAGES`].
fn damage(paths: &[PathBuf]) -> std::io::Result<()> {
    let [deleted, truncated, exchanged, flipped] = paths else {
        panic!("not one file for each table: {paths:?}");
    };
    fs::copy(deleted, exchanged)?;
    fs::remove_file(deleted)?;
    fs::write(truncated, &fs::read(truncated)?[..1000])?;
    let mut bytes = fs::read(flipped)?;
    bytes[1000] ^= 1;
    fs::write(flipped, bytes)
}

#[test]
fn damage_to_the_only_copy_is_an_error_until_the_file_is_back_or_the_table_truncated() {
    run(async {
        let mut node = Node::start_with(small);
        let sql = node.sql().await;
        for (table, _) in DAMAGES {
            load(&sql, table).await;
            all(
                &sql,
                &[&format!(
                    "create materialized view {table}_view as {CHECK} {table}"
                )],
            )
            .await;
        }
        let (paths, backup) = (files(&node.server), node.beside("backup"));
        node.server.kill9();
        fs::copy(&paths[3], &backup).expect("a backup");
        damage(&paths).expect("damage");
        node.crash();
        let sql = node.sql().await;
        for ((table, sqlstate), path) in DAMAGES.iter().zip(&paths) {
            let name = path.file_name().expect("a name").to_string_lossy();
            let (scan, view) = (format!("{CHECK} {table}"), format!("table {table}_view"));
            for query in [scan, view] {
                assert_eq!(sql.state(&query).await, *sqlstate);
                let error = refusal(&sql, &query).await;
                assert!(error.contains(&*name), "{query}: {error}");
            }
        }
        fs::rename(backup, &paths[3]).expect("the file is put back");
        assert_eq!(column(&sql, &format!("{CHECK} flipped")).await, "1000|1000");
        all(
            &sql,
            &[
                "truncate deleted, truncated",
                "drop table exchanged cascade",
                "insert into deleted values (1, md5('1'))",
            ],
        )
        .await;
        assert_eq!(column(&sql, &format!("{CHECK} deleted")).await, "1|1");
        soon(&sql, "table flipped_view", "1000|1000").await;
        soon(&sql, "table deleted_view", "1|1").await;
        until("one file is left", async || {
            files(&node.server) == paths[3..]
        })
        .await;
    });
}

#[test]
fn damaged_copies_are_read_from_other_nodes_and_repaired() {
    run(async {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mesh = Mesh::form_with(&binary(), dir.path(), 3, |launch| small(patient(launch))).await;
        let mesh = mesh.unwrap_or_else(|error| panic!("{error}"));
        let sql = mesh.sql(0).await.expect("a session");
        for (table, _) in DAMAGES {
            load(&sql, table).await;
        }
        let intact = contents(&files(mesh.node(0)));
        let is_whole = async || {
            let paths = files(mesh.node(2));
            paths
                .iter()
                .all(|path| path.extension() == Some("part".as_ref()))
                && contents(&paths) == intact
        };
        until("the parts are copied", is_whole).await;
        damage(&files(mesh.node(2))).expect("damage");
        let sql = mesh.sql(2).await.expect("a session");
        for (table, _) in DAMAGES {
            assert_eq!(column(&sql, &format!("{CHECK} {table}")).await, "1000|1000");
        }
        assert!(mesh.metric(2, REMOTE_READS) > Some(0.0));
        until("the parts are repaired", is_whole).await;
    });
}

#[test]
fn a_load_that_fails_at_its_end_leaves_no_file() {
    run(async {
        let mut node = Node::start_with(small);
        load(&node.sql().await, "t").await;
        let before = files(&node.server);
        for end in ["cancel", "stored key", "loaded key", "kill"] {
            let sql = node.sql().await;
            let copy = sql.client().copy_in("copy t from stdin").await;
            let mut copy = std::pin::pin!(copy.expect("a COPY"));
            let mut keys = 1001..;
            until("the load has a file", async || {
                let rows = keys.by_ref().take(500).map(|k| format!("{k}\t{k:0200}\n"));
                copy.send(bytes::Bytes::from(String::from_iter(rows)))
                    .await
                    .expect("rows");
                files(&node.server) != before
            })
            .await;
            let sqlstate = match end {
                "cancel" => {
                    let cancel = "select pg_cancel_backend(pid) from pg_stat_activity where query like 'copy%'";
                    assert_eq!(column(&node.sql().await, cancel).await, "t");
                    Some("57014")
                }
                "kill" => {
                    node.crash();
                    None
                }
                _ => {
                    let row = if end == "stored key" {
                        "1\t\n"
                    } else {
                        "1001\t\n"
                    };
                    copy.send(row.into()).await.expect("the last row");
                    Some("23505")
                }
            };
            let error = copy.finish().await.expect_err(end);
            assert_eq!(error.code().map(|code| code.code()), sqlstate, "{end}");
            until(end, async || files(&node.server) == before).await;
            assert_eq!(
                column(&node.sql().await, &format!("{CHECK} t")).await,
                "1000|1000"
            );
        }
    });
}

#[test]
fn a_subscription_keeps_no_file_of_another_table() {
    run(async {
        let node = Node::start_with(small);
        let (sql, subscriber) = (
            node.sql().await,
            node.sql_after("create table u as select 1").await,
        );
        load(&sql, "t").await;
        let changes = subscriber.client().simple_query_raw("subscribe u").await;
        let mut changes = std::pin::pin!(changes.expect("a subscription"));
        changes.next().await.expect("its start").expect("no error");
        assert_eq!(files(&node.server).len(), 1);
        all(&sql, &["drop table t"]).await;
        until("the file is deleted", async || {
            files(&node.server).is_empty()
        })
        .await;
    });
}

#[test]
fn a_renamed_enum_value_stays_one_key() {
    run(async {
        let node = Node::start_with(small);
        let sql = node.sql().await;
        let setup = [
            "create type e as enum ('a', 'b')",
            "create table t (e e, k int, es e[], u int, primary key (e, k), unique (es, u))",
            "insert into t select case k when 1 then 'a'::e else 'b' end, k, case k when 1 then '{a}'::e[] else '{b}' end, k from generate_series(1, 3000) k",
            "alter type e rename value 'a' to 'z'",
        ];
        all(&sql, &setup).await;
        assert!(!files(&node.server).is_empty());
        for key in ["e = 'z' and k = 1", "es = '{z}' and u = 1"] {
            let query = format!("select e from t where {key}");
            assert_eq!(column(&sql, &query).await, "z");
        }
        let insert = |values| format!("insert into t values ({values})");
        let duplicates = ["'z', 1, '{z}', 0", "'z', 0, '{z}', 1"].map(insert);
        for duplicate in &duplicates {
            assert_eq!(sql.state(duplicate).await, "23505");
        }
        let again = ["delete from t where k = 1", &duplicates[0], &duplicates[1]];
        all(&sql, &again).await;
    });
}

#[test]
fn a_damaged_index_is_built_again_from_the_rows() {
    run(async {
        let mut node = Node::start_with(small);
        let sql = node.sql().await;
        load(&sql, "t").await;
        let rows = files(&node.server);
        all(&sql, &["alter table t add unique (v)"]).await;
        let lookup = "select k from t where v = md5('7')";
        for repair in [None, Some("reindex table t"), Some("reindex index t_v_key")] {
            node.server.kill9();
            for path in files(&node.server)
                .iter()
                .filter(|path| !rows.contains(path))
            {
                fs::write(path, vec![1; fs::read(path).unwrap().len()]).unwrap();
            }
            node.crash();
            let sql = node.sql().await;
            match repair {
                Some(repair) => all(&sql, &[repair]).await,
                None => {
                    let error = refusal(&sql, lookup).await;
                    assert!(error.contains("being built again"), "{error}");
                    until("the index is intact", async || {
                        sql.run(lookup).await.is_ok()
                    })
                    .await;
                }
            }
            assert_eq!(column(&sql, lookup).await, "7");
            assert_eq!(
                sql.state("insert into t values (0, md5('9'))").await,
                "23505"
            );
        }
    });
}

/// A table of which a tenth of the rows has nearly all the bytes.
const UNEVEN: [&str; 2] = [
"create table t (k int primary key, v text)",
"insert into t select k, (select string_agg(md5((k * n)::text), '') from generate_series(1, 300) n where k % 10 = 0)
        from generate_series(1, 1000) k",
];

async fn shrinks(node: &Node) {
    let bytes = || {
        files(&node.server)
            .iter()
            .flat_map(fs::metadata)
            .map(|file| file.len())
            .sum::<u64>()
    };
    until("the space is free", async || bytes() < 50_000).await;
}

#[test]
#[ignore = "slow"]
fn deleting_few_large_rows_frees_their_space() {
    run(async {
        let node = Node::start_with(small);
        let sql = node.sql().await;
        all(&sql, &UNEVEN).await;
        all(&sql, &["delete from t where k % 10 = 0"]).await;
        shrinks(&node).await;
    });
}

#[test]
#[ignore = "slow"]
fn vacuum_full_frees_the_space_of_a_dropped_column() {
    run(async {
        let node = Node::start_with(small);
        let sql = node.sql().await;
        all(&sql, &UNEVEN).await;
        all(
            &sql,
            &[
                "create table child (k int references t on delete cascade, gone int)",
                "insert into child values (10, 1), (10, 1)",
                "create materialized view total as select sum(k) from t left join child using (k)",
                "alter table t drop v, add w int default 2",
                "alter table child drop gone",
                "vacuum full",
            ],
        )
        .await;
        shrinks(&node).await;
        assert_eq!(
            column(&sql, "select sum(w), (table total) as total from t").await,
            "2000|500510"
        );
        all(&sql, &["delete from t where k = 10"]).await;
        assert_eq!(column(&sql, "table total").await, "500490");
    });
}

#[test]
fn rows_with_nearly_ascending_keys_are_written_once() {
    run(async {
        let mut node = Node::start_with(|launch| launch.args(&["--tail-bytes", "1MB"]));
        let sql = node.sql().await;
        all(
            &sql,
            &["create table t (k int primary key, v text, w text)"],
        )
        .await;
        // The keys of each statement are among those of the next one, which has the other parity.
        for n in 0..100 {
            let insert = format!(
                "insert into t select k, md5(k::text), md5('a' || k) || md5('b' || k)
                 from generate_series({n} * 1001, {n} * 1001 + 1198, 2) k"
            );
            all(&sql, &[&insert]).await;
        }
        let storage = "select tail_bytes < 400000, pending_merge_bytes, parts > runs
            from mz_internal.mz_table_storage";
        soon(&sql, storage, "t|0|t").await;
        let kept = column(&sql, "select disk_bytes from mz_internal.mz_table_storage").await;
        let kept: f64 = kept.parse().expect("a number");
        let written = node.server.metrics().expect("metrics")["clusterd_part_written_bytes_total"];
        assert!(written < 1.5 * kept, "{written} bytes for {kept}");

        node.crash();
        let sql = node.sql().await;
        assert_eq!(column(&sql, &format!("{CHECK} t")).await, "60000|60000");
        for key in [0, 50 * 1001, 99 * 1001 + 1198] {
            let duplicate = format!("insert into t values ({key})");
            assert_eq!(sql.state(&duplicate).await, "23505");
        }
    });
}
