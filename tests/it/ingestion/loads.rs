//! Large writes and tables on disk, together with other features.

use crate::concurrency::write_locks::{OK, after_wait};
use crate::support::node::{Node, all, column, run, run_alone};
use crate::support::part_checks::{files_in, small_parts};

fn on_disk() -> Node {
    Node::start_with(|launch| launch.args(&["--tail-bytes", "8kB", "--memory-limit", "512MB"]))
}

fn block_reads(node: &Node) -> f64 {
    let metrics = node.server.metrics().unwrap();
    metrics
        .iter()
        .filter(|(name, _)| name.starts_with("clusterd_part_block_reads_total"))
        .map(|(_, count)| count)
        .sum()
}

const SETUP: &str = "create table t (k int primary key, n serial, u text unique deferrable, v int); create index on t (v);
    create table child (k int references t on delete cascade, x numeric);
    create materialized view sums as select count(*) as rows, sum(k) as keys, count(u) as names from t";

const STEPS: &[&str] = &[
    "insert into t (k, u, v) select g, 'u' || g, g % 7 from generate_series(1, 2000) g order by g desc",
    "insert into child select k / 2 + 1, k / 4.0 from t",
    "insert into child select k + 1, 0 from t",
    "insert into t (k, n) select g, 0 from generate_series(2000, 4000) g",
    "insert into t (k, n, u) select g, 0, 'x' || g % 1999 from generate_series(3000, 4999) g",
    "update t set v = v + 1 where k > 100 returning k, v",
    "update t set k = k + 10000",
    "delete from t where v in (2, 3)",
    "begin",
    "insert into t (k, n) select -g, 0 from generate_series(1, 900) g",
    "savepoint a",
    "update t set u = 'same' where k < 0",
    "rollback to a",
    "set constraints all deferred",
    "update t set u = 'same' where k < 0",
    "set constraints all immediate",
    "rollback to a",
    "truncate t, child",
    "insert into t (k, n) select g, 1 from generate_series(1, 900) g",
    "rollback to a",
    "do $$ begin for i in 1..60 loop insert into t values (5000 + i, 0, repeat('x', 300) || i); end loop; end $$",
    "delete from t where k between 5001 and 5030 or k < -800",
    "commit",
    "alter table t add w int default 5",
    "alter table t add unique (w)",
    "alter table t add unique (w, k)",
    "insert into t (k, n) select g, 2 from generate_series(1, 3000, 3) g on conflict (k) do update set w = t.w + 1",
    "create unique index on t (n) where k > 20000",
    "begin; savepoint a",
    "insert into t (k, n) select 20000 + g, g % 700 from generate_series(1, 2000) g order by g on conflict do nothing returning k",
    "insert into t (k, n) select 30000 + g, g from generate_series(1, 900) g on conflict (n) where k > 20000 do update set v = (select count(*) from t) returning k, v",
    "merge into child using generate_series(1, 3000) g on k = g when not matched then insert values (g, -g)",
    "rollback to a",
    "merge into t using generate_series(600, 2400) g on k = g when matched and v = 5 then delete when matched then update set w = 0 when not matched then insert (k, n) values (g, 3)",
    "commit",
    "alter table child alter x type float8",
    "alter table child add primary key (x)",
    "delete from child where x = 1.25 or x > 400",
    "create table twin as select * from t",
    "select count(*), sum(n) from twin",
    "delete from t using twin where t.k = twin.k and twin.v = 1",
    "delete from t",
];

#[test]
fn loads_have_the_effects_of_writes_in_memory() {
    let nodes = [Node::start(), on_disk()];
    run(async {
        let sessions = [
            nodes[0].sql_after(SETUP).await,
            nodes[1].sql_after(SETUP).await,
        ];
        for step in STEPS {
            for query in [
                step,
                "table t",
                "table child",
                "table sums",
                "select k from t where v = 4 and k < 50",
            ] {
                let mut answers = vec![];
                for sql in &sessions {
                    answers.push(
                        sql.rows(query)
                            .await
                            .map(|rows| rows.canonical())
                            .map_err(|error| error.code().cloned()),
                    );
                }
                assert_eq!(answers[1], answers[0], "{query} after {step}");
            }
        }
    });
    assert_eq!(nodes.map(|node| block_reads(&node) > 0.0), [false, true]);
}

/// The keys are so long that the rows are several chunks, and the touched keys go to disk.
#[test]
fn upserts_and_merges_remember_the_keys_of_earlier_chunks() {
    let node = on_disk();
    run(async {
        let sql = node.sql_after("create table t (k text primary key, v int);
                 create view once as select lpad(g::text, 2000) as k, g as v from generate_series(1, 600) g;
                 create view twice as table once union all select k, 1000 from once where v = 1").await;
        let update = "order by v on conflict (k) do update set";
        let merge = "s on s.k = t.k when matched then update set v = 2 * s.v when not matched then insert values (k, 1)";
        for (statement, state, sums) in [
            (
                format!("insert into t select * from twice {update} v = 0"),
                "21000",
                "0|NULL",
            ),
            (
                "insert into t select * from twice order by v on conflict do nothing".into(),
                "00000",
                "600|180300",
            ),
            (
                format!("insert into t select * from twice {update} v = 0"),
                "21000",
                "600|180300",
            ),
            // The first row frees the key that the last one takes.
            (
                format!("insert into t select * from twice {update} k = t.k || '.', v = 0"),
                "00000",
                "601|1000",
            ),
            (
                format!("merge into t using once {merge}"),
                "00000",
                "1200|601",
            ),
            (
                format!("merge into t using twice {merge}"),
                "21000",
                "1200|601",
            ),
        ] {
            assert_eq!(sql.state(&statement).await, state, "{statement}");
            assert_eq!(
                column(&sql, "select count(*), sum(v) from t").await,
                sums,
                "{statement}"
            );
        }
    });
}

#[test]
fn a_large_upsert_waits_for_other_writers_of_its_keys() {
    let node = on_disk();
    run(async {
        let (a, b) = (
            node.sql_after("create table t (k int primary key, v int)")
                .await,
            node.sql().await,
        );
        for isolation in ["default", "'read committed'"] {
            all(
                &a,
                &[
                    "truncate t",
                    &format!("set clusterd.isolation = {isolation}"),
                    "begin",
                ],
            )
            .await;
            all(
                &b,
                &[
                    "begin",
                    "insert into t values (900, 1) on conflict do nothing",
                ],
            )
            .await;
            let upsert =
                "insert into t select g, 0 from generate_series(1, 1000) g on conflict do nothing";
            assert_eq!(after_wait(&a, upsert, &b, "commit").await, OK);
            all(&a, &["commit"]).await;
            assert_eq!(column(&b, "select count(*), sum(v) from t").await, "1000|1");
        }
    });
}

#[test]
fn a_block_that_cannot_read_the_commits_of_others_says_why() {
    let node = Node::start_with(|launch| small_parts(launch).args(&["--cache-bytes", "0"]));
    run(async {
        let (a, b) = (
            node.sql_after("create table t (k int primary key)").await,
            node.sql().await,
        );
        all(
            &a,
            &[
                "set clusterd.isolation = 'read committed'",
                "begin",
                "insert into t values (3)",
                "table t",
            ],
        )
        .await;
        all(&b, &["insert into t select generate_series(0, 20000, 2)"]).await;
        for file in files_in(&node.server.data_dir().join("parts")) {
            std::fs::write(file, "").unwrap();
        }
        assert_eq!(a.state("table t").await, "XX001");
    });
}

#[test]
fn a_commit_that_is_repeated_after_other_ddl_keeps_its_loads() {
    let node = on_disk();
    run(async {
        let load = async |name: &str| {
            let sql = node.sql().await;
            for round in 0..10 {
                sql.run(&format!("begin; create table {name}{round} (k int); insert into {name}{round} select generate_series(1, 500); commit")).await.unwrap();
                assert_eq!(
                    sql.one(&format!("select count(*) from {name}{round}"))
                        .await
                        .unwrap(),
                    "500"
                );
            }
        };
        tokio::join!(load("a"), load("b"), load("c"));
    });
}

#[test]
fn indexes_of_a_table_that_outgrows_memory_are_read_from_disk() {
    let node = on_disk();
    run(async {
        let sql = node.sql_after("create table t (k int primary key, v int, n numeric, pad text); create index on t (v)").await;
        all(&sql, &["insert into t select g, -g, g / 2.0, repeat('x', 60000) from generate_series(1, 3000) g", "create index on t (n)"]).await;

        for statement in [
            "update t set pad = '' where v = -7",
            "delete from t where k between 20 and 22",
            "select k from t where v in (-1, -2)",
            "select k from t where n = 50",
        ] {
            let deadline = std::time::Instant::now() + std::time::Duration::from_secs(20);
            let mut reads = 0.0;
            // The arrangement may still be built, or answer.
            while !(1.0..200.0).contains(&reads) {
                assert!(
                    std::time::Instant::now() < deadline,
                    "{statement} scans the table"
                );
                let before = block_reads(&node);
                sql.run(statement).await.unwrap();
                reads = block_reads(&node) - before;
            }
        }
        all(
            &sql,
            &["create materialized view found as select k from t where v = -9 and n = 4.5"],
        )
        .await;
        assert_eq!(sql.one("table found").await.unwrap(), "9");
    });
}

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn wide_rows_are_sorted_and_cascaded_within_the_memory_limit() {
    run_alone(async {
        let node = Node::start_with(|launch| launch.args(&["--memory-limit", "256MB"]));
        let sql = node.sql().await;
        all(&sql, &[
"create table parent (k int primary key)",
"insert into parent values (1), (2)",
"create table t (k int primary key, a int unique, b int unique, parent int references parent on delete cascade on update cascade, v text)",
"create table numbers as select generate_series(1, 100) n",
"insert into t select n * 37 % 101, n, -n, n % 2 + 1, repeat(md5(n::text), 125000) from numbers",
"delete from parent where k = 1",
"begin; update parent set k = 3; commit",
]).await;
        assert_eq!(
            column(&sql, "select count(*), min(parent) from t").await,
            "50|3"
        );
        let peak = node.server.peak_bytes().expect("a running node");
        assert!(peak < 384 << 20, "{peak} bytes");
    });
}
