//! Work that would never end, or would use all memory, stops at its limit and does not starve other
//! work on its CLUSTER.

use std::time::{Duration, Instant};

use crate::access::rights::all;
use crate::support::node::{Node, column, refusal, run, run_alone, views_in_memory};
use crate::support::wait::{soon, until};

/// Far below what the work that must stop would take, and far above what a read takes on a busy
/// machine.
const PROMPT: Duration = Duration::from_secs(5);
/// The square of the table's rows is gigabytes.
const GROWTH_MAX: u64 = 512 << 20;

const SETUP: &str = "create table k (a int primary key, b int);
    insert into k select g, g from generate_series(1, 20000) g;
    create table t (a int);
    create materialized view m as select a from t";

#[test]
fn a_cross_join_that_is_given_up_is_not_worked_on() {
    run_alone(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        assert_eq!(column(&sql, "select count(*) from m").await, "0");
        let before = node.server.resident_bytes().expect("resident memory");
        let runaways = [
            "select count(*) from k x, k y where x.a <> y.a + 1",
            "select count(*) from k x, k y, k z where x.a + y.a <> z.a",
            "select sum(g) from k, generate_series(1, 9000000) g",
        ];
        // Here, and in a CLUSTER.
        let ways = ["auto", "dataflow"];
        let runaways = runaways
            .iter()
            .flat_map(|runaway| ways.map(|way| (runaway, way)));
        for (runaway, way) in runaways {
            sql.run(&format!("set clusterd.execution = '{way}'"))
                .await
                .expect("set");
            sql.run("set statement_timeout = '300ms'")
                .await
                .expect("set");
            assert_eq!(sql.state(runaway).await, "57014", "{runaway} ({way})");
            sql.run("set statement_timeout = 0").await.expect("set");
            let asked = Instant::now();
            sql.run("insert into t values (1)")
                .await
                .expect("an insert");
            column(&sql, "select count(*) from m").await;
            assert!(
                asked.elapsed() < PROMPT,
                "{:?} after {runaway}",
                asked.elapsed()
            );
        }
        let after = node.server.resident_bytes().expect("resident memory");
        let grown = after.saturating_sub(before);
        assert!(grown < GROWTH_MAX, "{grown} bytes");
    });
}

/// One row that is there 10^10 times is small until somebody asks for each.
#[test]
#[ignore = "slow"]
fn an_answer_of_equal_rows_has_a_limit() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table d (a int);
                insert into d select 1 from generate_series(1, 100000)",
            )
            .await;
        let count = column(&sql, "select count(*) from d x, d y").await;
        assert_eq!(count, "10000000000");
        let too_many = [
            "select 1 from d x, d y",
            "copy (select 1 from d x, d y) to stdout",
            "insert into d select 1 from d x, d y returning a",
        ];
        for statement in too_many {
            assert_eq!(sql.state(statement).await, "53400", "{statement}");
        }
        let some = "select count(*) from (select 1 from d x, d y limit 1000000) l";
        assert_eq!(column(&sql, some).await, "1000000");
        assert_eq!(column(&sql, "select count(*) from d").await, "100000");
    });
}

#[test]
fn a_role_has_a_memory_limit_of_its_own() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        for statement in [
            "create role small login",
            "alter role small set clusterd.memory_limit = '4MB'",
        ] {
            sql.run(statement).await.expect(statement);
        }
        let small = node.server.target().connect_as("small", None).await;
        let small = small.expect("a session");
        // One group cannot spill.
        let group = "select cardinality(array_agg(a)) from generate_series(1, 300000) a";
        assert_eq!(column(&sql, group).await, "300000");
        assert_eq!(small.state(group).await, "53200");
        assert_eq!(column(&small, "select 1").await, "1");
        let raise = "set clusterd.memory_limit = 0";
        small.run(raise).await.expect(raise);
        assert_eq!(column(&small, group).await, "300000");
    });
}

#[test]
#[ignore = "slow"]
fn a_maintained_cross_join_fails_at_the_memory_limit_and_others_go_on() {
    run_alone(async {
        let node = Node::start_with(views_in_memory);
        let sql = node.sql_after(SETUP).await;
        for statement in [
            "create cluster c (workers 2, memory limit '64MB')",
            "set cluster = c",
            "create materialized view small as select a from t",
            "create materialized view pairs as select x.a as x, y.a as y from k x, k y",
        ] {
            let done = sql.run(statement).await;
            done.unwrap_or_else(|e| panic!("{statement}: {}", harness::sql::error_text(&e)));
        }
        let other = node.sql().await;
        let failing = sql.state("select count(*) from pairs where x = 1");
        let reading = async {
            for n in 1..=20 {
                let asked = Instant::now();
                other
                    .run("insert into t values (1)")
                    .await
                    .expect("an insert");
                let count = column(&other, "select count(*) from small").await;
                assert_eq!(count, n.to_string());
                assert!(asked.elapsed() < PROMPT, "{:?}", asked.elapsed());
            }
        };
        let (state, ()) = tokio::join!(failing, reading);
        // Reads that come while it is not there are told to come again, with the reason.
        assert!(["53200", "57P03"].contains(&state.as_str()), "{state}");
        assert_eq!(column(&other, "select count(*) from small").await, "20");
    });
}

/// Tails count, too, and here none is sealed before the limit. Views that are complete stay.
#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn tables_at_the_memory_limit_refuse_rows_until_some_are_deleted() {
    const LIMIT_MB: u64 = 400;
    const STATEMENTS: u64 = 2 * LIMIT_MB / 2;
    run_alone(async {
        let limit = format!("{LIMIT_MB}MB");
        let node = Node::start_with(|launch| {
            launch
                .env("CLUSTERD_MEMORY_LIMIT", &limit)
                .env("CLUSTERD_TAIL_BYTES", "399MB")
        });
        let sql = node
            .sql_after("create table big (n int, w text); create materialized view v as select n, w from big where n < 2")
            .await;
        // 2 MB each.
        let insert = |n| {
            format!(
                "insert into big select {n}, repeat(g::text, 5000) from generate_series(1000, 1099) g"
            )
        };
        let mut refused = None;
        for n in 0..STATEMENTS {
            let state = sql.state(&insert(n)).await;
            if state != "00000" {
                refused = Some((n, state));
                break;
            }
        }
        let (rows, state) = refused.expect("more rows than the limit allows");
        assert_eq!(state, "53200", "after {rows} statements");
        let most = node.server.peak_bytes().expect("resident memory");
        assert!(most < (LIMIT_MB + LIMIT_MB / 4) << 20, "{most} bytes");
        assert_eq!(column(&sql, "select count(*) from v").await, "200");
        assert_eq!(sql.state("delete from big where n > 1").await, "00000");
        until("there is room again", async || {
            sql.state("insert into big values (1, 'x')").await == "00000"
        })
        .await;
        assert_eq!(column(&sql, "select count(*) from v").await, "201");
    });
}

/// Nobody has set a limit: CLUSTERs get theirs from the node. What never fits is not tried for
/// ever, and not again by the next process.
#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn a_view_that_never_fits_ends_no_node_and_stays_off() {
    const LIMIT_MB: u64 = 400;
    run_alone(async {
        let limit = format!("{LIMIT_MB}MB");
        let mut node =
            Node::start_with(|launch| views_in_memory(launch).env("CLUSTERD_MEMORY_LIMIT", &limit));
        let sql = node.sql_after(SETUP).await;
        // Wide rows: it is the memory that is to run out, not the time.
        let boom = "create materialized view boom as
            select x.a as x, y.a as y, repeat(x.b::text, 1000) as w from k x, k y";
        sql.run(boom).await.expect("a view");
        let read = "select count(*) from boom where x = 1";
        until("the view is given up", async || {
            refusal(&sql, read).await.contains("was stopped")
        })
        .await;
        let most = node.server.peak_bytes().expect("resident memory");
        assert!(most < (2 * LIMIT_MB) << 20, "{most} bytes");
        assert_eq!(column(&sql, "select count(*) from m").await, "0");

        // The second failure is one that a process before this one has written down.
        let file = node.server.data_dir().join("builds.json");
        let (once, twice) = ("\"failures\": 1", "\"failures\": 2");
        let remembered = || std::fs::read_to_string(&file).unwrap_or_default();
        until("the node remembers", async || remembered().contains(once)).await;
        node.server.terminate();
        let known = remembered();
        std::fs::write(&file, known.replace(once, twice)).expect("a file");
        node.crash();
        let off = "is disabled after 3 attempts";
        until("the view is disabled", async || {
            refusal(&node.sql().await, read).await.contains(off)
        })
        .await;
        until("the node has written that down", async || {
            let known = std::fs::read_to_string(&file).unwrap_or_default();
            known.contains("\"failures\": 3")
        })
        .await;
        node.crash();
        let sql = node.sql().await;
        let said = refusal(&sql, read).await;
        assert!(said.starts_with("53200") && said.contains(off), "{said}");
        assert_eq!(column(&sql, "select count(*) from m").await, "0");
    });
}

/// The new plan is the same, and nothing else tells the node that there is room now.
#[test]
#[ignore = "slow"]
fn replan_brings_back_a_view_that_was_disabled() {
    run(async {
        let mut node = Node::start_with(views_in_memory);
        node.sql_after(
            "create table t (a int primary key, w text);
                insert into t select g, repeat(g::text, 20) from generate_series(1, 50000) g;
                create cluster c (workers 1, memory limit '1MB');
                create materialized view v in cluster c with (retain history for '1h') as select a, w || 'x' as w from t;
                create index i in cluster c on t (w)",
        )
        .await;
        let read = "select w from v where a = 7";
        let file = node.server.data_dir().join("builds.json");
        let failed = || -> serde_json::Value {
            let known = std::fs::read(&file).unwrap_or_default();
            serde_json::from_slice(&known).unwrap_or_default()
        };
        until("both have failed", async || {
            let known = failed();
            let records = known["records"].as_array();
            records.is_some_and(|all| {
                let failures = all.iter().filter_map(|of| of["failures"].as_u64());
                failures.filter(|failures| *failures > 0).count() == 2
            })
        })
        .await;
        node.server.terminate();
        let mut known = failed();
        for record in known["records"].as_array_mut().expect("records") {
            record["failures"] = 3.into();
            // It never had more room.
            record["room"] = serde_json::json!({
                "memory_bytes": 1_u64 << 60, "others_bytes": 0, "table_bytes": 0
            });
        }
        std::fs::write(&file, known.to_string()).expect("a file");
        node.crash();
        let sql = node.sql().await;
        sql.run("alter cluster c set (memory limit '1GB')")
            .await
            .expect("a limit");
        until("it is disabled", async || {
            refusal(&sql, read).await.contains("is disabled after 3")
        })
        .await;
        sql.run("alter materialized view v replan")
            .await
            .expect("replan");
        soon(&sql, read, &format!("{}x", "7".repeat(20))).await;
        sql.run("alter index i replan").await.expect("replan");
        let hydrated = "select count(*) from mz_internal.mz_hydration_statuses where hydrated";
        soon(&sql, hydrated, "2").await;
    });
}

/// For any value, the function returns a result or an error, also in a view.
#[test]
fn format_takes_values_of_any_type() {
    run(async {
        let mut node = Node::start();
        let sql = node
            .sql_after(
                "create table v (k int primary key, b bool, d date, c char(3));
                 insert into v values (1, true, '2020-01-02', 'x');
                 create materialized view f as select k, format('%s|%s|%s|%L', b, d, c, k) as s from v",
            )
            .await;
        assert_eq!(column(&sql, "select format('%s', true)").await, "t");
        assert_eq!(
            column(&sql, "select s from f").await,
            "t|2020-01-02|x  |'1'"
        );
        node.crash();
        let sql = node.sql().await;
        assert_eq!(
            column(&sql, "select s from f").await,
            "t|2020-01-02|x  |'1'"
        );
    });
}

#[test]
fn costly_rows_stall_no_other_view_and_end_with_their_statement() {
    const HASH: &str = "crypt(x, '$2a$10$abcdefghijklmnopqrstuu')";
    run_alone(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create extension pgcrypto; create table other (n int);
             create materialized view total as select count(*) from other",
            )
            .await;
        let queries = [
            format!("select {HASH} from t"),
            format!("select {HASH} from copied"),
            format!("select sum(length({HASH})) from (select distinct x from t) d"),
            format!("select {HASH} from (select max(x) as x from t group by x || k) g"),
            format!("select {HASH} from (select a.x || b.x as x from t a join t b using (k)) j"),
        ];
        for (n, query) in (1..).zip(&queries) {
            // Cheap rows come first, so that pieces have their full size.
            all(
                &sql,
                &[
                    "set statement_timeout = '10s'",
                    "drop table if exists t cascade",
                    "create table t (k int, x text); create materialized view copied as table t",
                    "insert into t select n from generate_series(1, 2000) n",
                    &format!("create materialized view costly as {query}"),
                    "table costly",
                    "insert into t select -n / 500, n from generate_series(1, 5000) n",
                    "insert into other values (1)",
                ],
            )
            .await;
            assert_eq!(column(&sql, "table total").await, n.to_string(), "{query}");
            all(
                &sql,
                &[
                    "drop materialized view costly",
                    "set statement_timeout = '200ms'",
                ],
            )
            .await;
            assert_eq!(sql.state(query).await, "57014", "{query}");
        }
        let began = Instant::now();
        let long_values = "select count(md5(repeat(x, 5000000))) from t";
        assert_eq!(sql.state(long_values).await, "57014");
        assert!(began.elapsed() < Duration::from_secs(5));
    });
}

#[test]
#[cfg(target_os = "linux")]
fn padding_is_refused_before_it_is_allocated() {
    run_alone(async {
        let node = Node::start_with(|launch| launch.args(&["--memory-limit", "512MB"]));
        let sql = node.sql().await;
        for value in [
            "array_fill('1'::text, array[120])",
            "array_fill(1, array[120])",
            "('{1' || repeat(',1', 120) || '}')",
        ] {
            let query = format!("select {value}::char(10000000)[]");
            assert_eq!(sql.state(&query).await, "53200", "{query}");
        }
        assert!(node.server.peak_bytes().expect("a peak") < 512 << 20);
    });
}
