//! Views whose state is on disk, and their checkpoints.

mod replicas;

use crate::operations::releases::unpack;
use crate::support::node::{Node, all, binary, column, patient, run};
use crate::support::part_checks::{files_in, flip, small_parts};
use crate::support::wait::{said, soon, until};
use harness::{Launch, Sql};
use std::path::{Path, PathBuf};

const TABLES: &str = "create table users (id int primary key, name text);
    create table events (id int primary key, owner int, amount numeric);
    create function twice(int) returns int immutable language sql as 'select $1 * 2';
    insert into users select g, md5(g::text) from generate_series(1, 50) g;
    insert into events select g, g % 60, g * 0.5 from generate_series(1, 1000) g";
/// The last one imports the first.
const VIEWS: [&str; 4] = [
    "select e.id, amount, name from events e left join users u on u.id = owner",
    "select twice(id), lag(amount) over (partition by owner order by id) from events",
    "select id from events where mz_now() < 9000000000000000 + id",
    "select name, sum(amount), max(id) from v0 group by name",
];

fn metric(node: &Node, name: &str) -> f64 {
    node.server.metrics().unwrap()[&format!("clusterd_{name}")]
}

fn files_of(node: &Node, extension: &str) -> Vec<PathBuf> {
    let mut files = files_in(&node.server.data_dir().join("views"));
    files.retain(|file| file.extension().is_some_and(|of| of == extension));
    files
}

/// A node with all views in its checkpoint, which takes no other for an hour.
async fn with_checkpoint(change: fn(Launch) -> Launch) -> (Node, Sql) {
    let node = Node::start_with(|launch| on_disk(change(launch)));
    let sql = node.sql_after(TABLES).await;
    create_views(&sql).await;
    await_checkpoint(&node).await;
    (node, sql)
}

fn on_disk(launch: Launch) -> Launch {
    launch.args(&["--view-memory-bytes", "0", "--checkpoint-seconds", "3600"])
}

async fn create_views(sql: &Sql) {
    for (number, query) in VIEWS.iter().enumerate() {
        all(
            sql,
            &[&format!("create materialized view v{number} as {query}")],
        )
        .await;
    }
}

/// Waits until only the holds of checkpoints keep the history of the writes so far.
async fn outlast_read_window(sql: &Sql) {
    let written: u64 = column(sql, "select mz_now()").await.parse().unwrap();
    soon(
        sql,
        &format!("select mz_now()::text::bigint > {written} + 8000000"),
        "t",
    )
    .await;
}

async fn await_checkpoint(node: &Node) {
    until("a checkpoint", async || {
        metric(node, "checkpointed_dataflows") == VIEWS.len() as f64
    })
    .await;
}

async fn assert_right(sql: &Sql) {
    for (number, query) in VIEWS.iter().enumerate() {
        let digest = |rows: &str| {
            format!(
                "select md5(coalesce(string_agg(r::text, ',' order by r::text), '')) from ({rows}) r"
            )
        };
        soon(
            sql,
            &format!(
                "select ({}) = ({})",
                digest(&format!("table v{number}")),
                digest(query)
            ),
            "t",
        )
        .await;
    }
}

#[test]
fn views_resume_with_the_changes_since_their_checkpoint() {
    for change in [|launch| launch, small_parts] {
        run(async {
            let (mut node, sql) = with_checkpoint(change).await;
            let writes = [
                "update events set amount = -amount where id % 7 = 0",
                "alter table events add column note text default 'none'",
                "truncate users",
                "insert into users select g, g from generate_series(30, 70) g",
                "delete from events where id > 900",
            ];
            all(&sql, &writes).await;
            outlast_read_window(&sql).await;
            node.crash();
            let sql = node.sql().await;
            until("all views resume", async || {
                metric(&node, "dataflows_resumed_total") == VIEWS.len() as f64
            })
            .await;
            assert_right(&sql).await;
            let resumed = "select count(*) from mz_internal.mz_view_storage where resumed and checkpoint_age_seconds >= 0";
            soon(&sql, resumed, "4").await;
            let plan = column(&sql, "explain analyze materialized view v0").await;
            assert!(
                plan.contains("s old resumed=true") && !plan.contains("disk=0 kB"),
                "{plan}"
            );
            all(&sql, &["delete from events where id % 3 > 0"]).await;
            assert_right(&sql).await;
            all(&sql, &["drop table events cascade"]).await;
            until("no file is left", async || {
                files_in(&node.server.data_dir().join("views")).is_empty()
            })
            .await;
        });
    }
}

#[test]
fn a_damaged_checkpoint_is_replaced_by_a_rebuild() {
    let truncate: fn(&Path) = |file| std::fs::write(file, b"short").unwrap();
    let remove: fn(&Path) = |file| std::fs::remove_file(file).unwrap();
    let scramble: fn(&Path) =
        |file| std::fs::write(file, vec![7; std::fs::read(file).unwrap().len()]).unwrap();
    run(async {
        let (mut node, _) = with_checkpoint(|launch| launch).await;
        for (extension, damage, message) in [
            ("checkpoint", truncate, "its checksum is wrong"),
            ("checkpoint", flip, "its checksum is wrong"),
            ("part", truncate, "has another size"),
            ("part", remove, "is missing"),
            ("part", scramble, "invalid block in file"),
        ] {
            await_checkpoint(&node).await;
            node.server.kill9();
            files_of(&node, extension)
                .iter()
                .for_each(|file| damage(file));
            node.crash();
            let sql = node.sql().await;
            all(&sql, &["update events set amount = amount + 1"]).await;
            assert_right(&sql).await;
            said(&node.server, message);
            let reasons = format!(
                "select bool_or(rebuild_reason like '%{message}%') from mz_internal.mz_view_storage"
            );
            soon(&sql, &reasons, "t").await;
        }
    });
}

#[test]
fn the_checkpoint_of_another_environment_is_not_used() {
    run(async {
        let (mut other, _) = with_checkpoint(|launch| launch).await;
        let (mut node, _) = with_checkpoint(|launch| launch).await;
        other.server.kill9();
        node.server.kill9();
        let [from, to] = [&other, &node].map(|node| node.server.data_dir().join("views"));
        std::fs::remove_dir_all(&to).unwrap();
        std::fs::rename(from, to).unwrap();
        node.crash();
        assert_right(&node.sql().await).await;
        let rebuilt = "select count(*) from mz_internal.mz_view_storage where not resumed and rebuild_reason like '%another origin%'";
        soon(&node.sql().await, rebuilt, "4").await;
    });
}

#[test]
fn a_view_that_outgrows_the_disk_fails_alone() {
    run(async {
        let flags = ["--view-memory-bytes", "1MB", "--view-disk-bytes", "1MB"];
        let node = Node::start_with(|launch| launch.args(&flags));
        let sql = node.sql_after(TABLES).await;
        let views = [
            "create materialized view small as select count(*) from users",
            "create materialized view large as select md5(a.id || ',' || b.id) from events a, events b",
        ];
        all(&sql, &views).await;
        assert_eq!(sql.state("select count(*) from large").await, "53100");
        all(&sql, &["insert into users values (0, 'new')"]).await;
        assert_eq!(column(&sql, "table small").await, "51");
        assert_eq!(sql.state("table large").await, "53100");
        all(&sql, &["drop materialized view large"]).await;
        until("no file is left", async || {
            metric(&node, "view_disk_bytes") == 0.0
        })
        .await;
    });
}

#[test]
fn a_view_larger_than_the_memory_limit_of_its_cluster_is_served() {
    run(async {
        let node = Node::start();
        let setup = "create cluster small (memory limit '24MB');
            create table t (id int primary key);
            insert into t select generate_series(1, 100000);
            create materialized view wide in cluster small as select id, repeat('x', 500) || id as filler from t";
        let sql = node.sql_after(setup).await;
        all(
            &sql,
            &["set cluster = small", "delete from t where id > 99990"],
        )
        .await;
        // Large enough for a query on several threads.
        assert_eq!(column(&sql, "select count(*) from wide").await, "99990");
        assert_eq!(column(&sql, "select max(id) from wide").await, "99990");
        assert!(metric(&node, "view_block_reads_total") > 0.0);
    });
}

/// If this fails after a change of the traces, raise `compute::STATE_VERSION` and run `make.sh` again.
#[test]
fn the_golden_checkpoint_resumes() {
    run(async {
        let dir = unpack("checkpoint/node");
        let launch = on_disk(Launch::new(binary(), dir.path().join("node")));
        let server = patient(launch).start().unwrap();
        let sql = server.target().connect().await.unwrap();
        let states = "mz_internal.mz_view_storage join mz_objects on id = object_id";
        let queries = include_str!("../../data/checkpoint/views.sql").lines();
        // Windows, percentiles and `min_by` have other traces than the checkpoint's release gave them.
        let revised = "rebuild_reason = 'its checkpoint has the format of another release'";
        let names =
            format!("select string_agg(name, ' ' order by name) from {states} where {revised}");
        soon(&sql, &names, "v15 v19 v20").await;
        soon(
            &sql,
            &format!("select count(*) from {states} where resumed and name like 'v%'"),
            &(queries.clone().count() - 3).to_string(),
        )
        .await;
        let reason = format!("select rebuild_reason from {states} where name = 'failing'");
        soon(
            &sql,
            &reason,
            "its checkpoint has error messages of another build",
        )
        .await;
        for change in [
            "update t set n = n + 1 where id % 7 = 0",
            "delete from t where id > 100",
            "delete from t; delete from u",
        ] {
            all(&sql, &[change]).await;
            for (number, query) in (1..).zip(queries.clone()) {
                let (kept, asked) = (format!("table v{number}"), format!("({query})"));
                let differences = format!(
                    "select count(*) from (({kept} except all {asked}) union all ({asked} except all {kept})) d"
                );
                assert_eq!(
                    column(&sql, &differences).await,
                    "0",
                    "{query} after {change}"
                );
            }
        }
        // A row that a retraction has missed would stay in its trace.
        soon(&sql, &format!("select sum(disk_bytes) from {states}"), "0").await;
    });
}

/// Such a dataflow reads files, although its own state has no budget.
#[tokio::test]
async fn the_dataflow_of_a_query_reads_views_on_disk() {
    let (_node, sql) = with_checkpoint(|launch| launch).await;
    all(&sql, &["set clusterd.execution = 'dataflow'"]).await;
    assert_right(&sql).await;
}
