//! Many sessions, cancel, timeouts, and the admission of connections.

use std::time::{Duration, Instant};

use harness::wire::{Raw, cstr};
use harness::{Sql, Target, sqlstate};
use tokio_postgres::NoTls;

use crate::support::node::{Node, column, run};

/// Lets this process hold `wanted` sockets; the server raises its own limit.
pub fn allow_files(wanted: u64) {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: both calls only read or write the one struct they are given.
    unsafe {
        assert_eq!(libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit), 0);
        limit.rlim_cur = limit.rlim_max.min(limit.rlim_cur.max(wanted));
        assert_eq!(libc::setrlimit(libc::RLIMIT_NOFILE, &limit), 0);
    }
    assert!(
        limit.rlim_cur >= wanted,
        "this machine allows {} open files, the test needs {wanted}",
        limit.rlim_cur
    );
}

#[test]
fn thousand_connections_work_at_once() {
    allow_files(1500);
    run(async {
        let node = Node::start();
        let setup = node.sql_after("create table t (k int primary key, v int); insert into t select x, x from generate_series(0, 999) x").await;
        let mut sessions: Vec<Sql> = Vec::new();
        while sessions.len() < 1000 {
            let batch = (0..50)
                .map(|_| node.server.target())
                .map(|target| async move { target.connect().await });
            sessions.extend(
                futures::future::try_join_all(batch)
                    .await
                    .expect("sessions"),
            );
        }
        let reads = sessions
            .iter()
            .enumerate()
            .map(|(k, s)| async move { s.one(&format!("select v from t where k = {k}")).await });
        let values = futures::future::try_join_all(reads).await.expect("reads");
        assert_eq!(values, (0..1000).map(|k| k.to_string()).collect::<Vec<_>>());
        drop(sessions);
        assert_eq!(column(&setup, "select count(*) from t").await, "1000");
    });
}

#[test]
fn cancel_stops_a_running_statement_and_leaves_the_session_usable() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let token = sql.cancel_token();
        // The statement has to be running first: cancels are repeated until one has hit it.
        let cancels = async {
            loop {
                token.cancel_query(NoTls).await.expect("cancel");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let outcome = tokio::select! {
            outcome = sql.run("select pg_sleep(100)") => outcome,
            () = cancels => unreachable!("cancels never end by themselves"),
        };
        assert_eq!(sqlstate(&outcome.expect_err("cancelled")), "57014");
        assert_eq!(column(&sql, "select 1").await, "1");
    });
}

#[test]
fn cancel_with_a_wrong_secret_does_nothing() {
    run(async {
        let node = Node::start();
        let mut raw = harness::wire::Raw::open(node.server.sql_addr()).expect("a connection");
        let mut packet = 16_u32.to_be_bytes().to_vec();
        packet.extend(80_877_102_u32.to_be_bytes());
        packet.extend(1_u32.to_be_bytes());
        packet.extend(0xDEAD_BEEF_u32.to_be_bytes());
        raw.bytes(&packet).expect("send");
        assert!(
            raw.drain(Duration::from_secs(5)).is_empty(),
            "a cancel request is never answered"
        );
        assert_eq!(column(&node.sql().await, "select 1").await, "1");
    });
}

#[test]
fn statement_timeout_ends_what_takes_too_long() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("set statement_timeout = '200ms'").await;
        let started = Instant::now();
        assert_eq!(sql.state("select pg_sleep(100)").await, "57014");
        assert!(started.elapsed() < Duration::from_secs(20));
        assert_eq!(sql.state("select 1").await, "00000");
        let heavy =
            "select count(*) from generate_series(1, 100000) a, generate_series(1, 100000) b";
        // Out of memory for one statement may come before the end of its time.
        let heavy = sql.state(heavy).await;
        assert!(["57014", "53200"].contains(&heavy.as_str()), "{heavy}");
        sql.run("reset statement_timeout").await.expect("reset");
        assert_eq!(column(&sql, "show statement_timeout").await, "0");
    });
}

#[test]
fn unknown_database_and_role_are_refused_with_their_codes() {
    run(async {
        let node = Node::start();
        let good = node.server.target();
        let sql = node.sql().await;
        sql.run("create role hidden superuser")
            .await
            .expect("a role");
        for (target, wanted) in [
            (
                Target {
                    dbname: "nosuch".to_owned(),
                    ..good.clone()
                },
                "3D000",
            ),
            (
                Target {
                    user: "nosuch".to_owned(),
                    ..good.clone()
                },
                "28000",
            ),
        ] {
            let error = target.connect().await.err().expect("a refusal");
            assert_eq!(
                sqlstate(&error),
                wanted,
                "{}",
                harness::sql::error_text(&error)
            );
            let hint = error.as_db_error().and_then(|error| error.hint());
            let hint = hint.expect("a hint");
            assert!(!hint.contains("hidden"), "{hint}");
        }
    });
}

#[test]
fn sessions_keep_their_own_settings_and_prepared_statements() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        a.run("set datestyle = 'ISO, DMY'; prepare p(int) as select $1 + 1; set application_name = 'a'").await.expect("set");
        assert_eq!(column(&a, "execute p(41)").await, "42");
        assert_eq!(b.state("execute p(41)").await, "26000");
        assert_eq!(column(&b, "show datestyle").await, "ISO, MDY");
        assert_eq!(a.state("execute p(1, 2)").await, "42601");
        a.run("discard all").await.expect("discard");
        assert_eq!(a.state("execute p(41)").await, "26000");
    });
}

/// A session that dies in the middle of a transaction leaves nothing that blocks others.
#[test]
fn broken_sessions_leave_nothing_behind() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int primary key)").await;
        for _ in 0..20 {
            let session = node.sql().await;
            session
                .run("begin; insert into t values (1)")
                .await
                .expect("write");
        }
        assert_eq!(column(&sql, "select count(*) from t").await, "0");
        assert_eq!(sql.state("insert into t values (1)").await, "00000");
    });
}

#[test]
fn prepared_statement_whose_columns_change_is_refused() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int, v int); insert into t values (1, 2); create table u (k int)")
            .await;
        sql.run("prepare star as select * from t; prepare named as select k from t")
            .await
            .expect("prepare");
        let extended = sql
            .client()
            .prepare("select * from t")
            .await
            .expect("prepare");
        // A change elsewhere makes the plan anew, and nobody notices.
        sql.run("drop table u").await.expect("drop");
        assert_eq!(column(&sql, "execute star").await, "1|2");
        for (columns, values) in [
            ("k int, v text", "1, 'x'"),
            ("k int, w int", "1, 2"),
            ("k int", "1"),
        ] {
            sql.run("drop table t").await.expect("drop");
            sql.run(&format!("create table t ({columns})"))
                .await
                .expect("create");
            sql.run(&format!("insert into t values ({values})"))
                .await
                .expect("insert");
            for _ in 0..2 {
                assert_eq!(sql.state("execute star").await, "0A000", "{columns}");
            }
            assert_eq!(column(&sql, "execute named").await, "1", "{columns}");
            let error = sql
                .client()
                .query(&extended, &[])
                .await
                .expect_err("refused");
            assert_eq!(sqlstate(&error), "0A000", "{columns}");
        }
        sql.run("drop table t").await.expect("drop");
        sql.run("create table t (k int, v int)")
            .await
            .expect("create");
        assert_eq!(column(&sql, "execute star").await, "");
    });
}

#[test]
fn pg_stat_activity_tells_what_sessions_do() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let other = node.sql().await;
        let pid = other.one("select pg_backend_pid()").await.expect("a pid");
        let seen = async |what: &str| {
            let query = format!("select {what} from pg_stat_activity where pid = {pid}");
            column(&sql, &query).await
        };
        assert_eq!(seen("state, query").await, "idle|select pg_backend_pid()");
        other.run("begin").await.expect("begin");
        assert_eq!(seen("state, query").await, "idle in transaction|begin");
        let times = "backend_start <= query_start and query_start <= state_change";
        assert_eq!(seen(times).await, "t");
        other
            .run("select 1/0")
            .await
            .expect_err("a division by zero");
        let state = "idle in transaction (aborted)|select 1/0";
        assert_eq!(seen("state, query").await, state);
        other.run("rollback").await.expect("rollback");
        // Of a prepared statement its text, of a long one the beginning.
        let rows = other.client().query("select $1::text as prepared", &[&"x"]);
        rows.await.expect("a row");
        assert_eq!(seen("query").await, "select $1::text as prepared");
        let long = format!("select '{}'", "ä".repeat(2000));
        other.run(&long).await.expect("a long one");
        assert_eq!(seen("octet_length(query)").await, "1024");
        let asks = "select state, query from pg_stat_activity where pid = pg_backend_pid()";
        assert_eq!(column(&sql, asks).await, format!("active|{asks}"));
    });
}

/// Waits until no other session runs a statement; what the clients of those have not read does not
/// count.
async fn nobody_runs(sql: &Sql) {
    let active =
        "select count(*) from pg_stat_activity where state = 'active' and pid <> pg_backend_pid()";
    let started = Instant::now();
    while column(sql, active).await != "0" {
        assert!(started.elapsed() < Duration::from_secs(60), "it runs still");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[test]
#[ignore = "slow"]
fn rows_that_nobody_reads_are_sent_no_longer_than_the_statement_may_run() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int, v text); insert into t select x, repeat('y', 1000) from generate_series(1, 20000) x")
            .await;
        let long = "select x, repeat('y', 1000) from generate_series(1, 100000) x";
        // Far more than the buffers between the two of them hold.
        for (query, ends) in [
            (long.to_owned(), "57014"),
            ("select k, v from t".to_owned(), "57014"),
            (format!("copy ({long}) to stdout"), "57014"),
            // It is committed by then.
            ("update t set k = k + 1 returning *".to_owned(), ""),
            (
                "copy (update t set k = k + 1 returning *) to stdout".to_owned(),
                "",
            ),
        ] {
            let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
            raw.query("set statement_timeout = '3s'").expect("set");
            raw.send(b'Q', &cstr(&query)).expect("send");
            if ends.is_empty() {
                // Its time is up, and nothing is to come of that.
                tokio::time::sleep(Duration::from_secs(3)).await;
            } else {
                nobody_runs(&sql).await;
            }
            let answer = raw.until(b'Z').expect("the rest");
            let errors: Vec<_> = answer.iter().filter(|m| m.tag == b'E').collect();
            let codes: Vec<_> = errors.iter().filter_map(|m| m.field(b'C')).collect();
            assert_eq!(codes.join(" "), ends, "{query}");
            let complete = answer.iter().any(|m| m.tag == b'C');
            assert_eq!(complete, ends.is_empty(), "{query}");
        }
        let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
        raw.send(b'Q', &cstr(long)).expect("send");
        let running =
            "select pid from pg_stat_activity where state = 'active' and pid <> pg_backend_pid()";
        let started = Instant::now();
        let pid = loop {
            let pid = column(&sql, running).await;
            if !pid.is_empty() {
                break pid;
            }
            assert!(started.elapsed() < Duration::from_secs(60), "it never ran");
        };
        sql.run(&format!("select pg_cancel_backend({pid})"))
            .await
            .expect("cancel");
        nobody_runs(&sql).await;
        let answer = raw.until(b'Z').expect("the rest");
        let code = answer
            .iter()
            .find_map(|m| m.field(b'C').filter(|_| m.tag == b'E'));
        assert_eq!(code.as_deref(), Some("57014"));
    });
}

#[test]
fn a_value_that_takes_too_long_is_not_sent() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("set statement_timeout = '1ms'").await;
        assert_eq!(sql.state("select repeat('x', 100000000)").await, "57014");
        assert_eq!(
            sql.state("select length(repeat('x', 10000000 + x)) from generate_series(1, 50) x")
                .await,
            "57014"
        );
    });
}

#[test]
fn sessions_are_ended_by_their_numbers() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let others = [node.sql().await, node.sql().await];
        sql.run("create database d").await.expect("a database");
        let ended = "select pg_terminate_backend(pid) from pg_stat_activity where datname = 'clusterd' and pid <> pg_backend_pid()";
        assert_eq!(column(&sql, ended).await, "t t");
        for other in &others {
            let end = other.run("select 1").await.expect_err("it was ended");
            let end = harness::sqlstate(&end);
            assert!(end == "57P01" || end == "connection", "{end}");
        }
        assert_eq!(
            column(&sql, "select pg_terminate_backend(1, 5000)").await,
            "f"
        );
        assert_eq!(column(&sql, "select pg_cancel_backend(null)").await, "NULL");
    });
}
