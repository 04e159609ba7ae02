//! SAVEPOINT, RELEASE and ROLLBACK TO: what they undo, what stays, and what a transaction that goes
//! on after an error may rely on. PostgreSQL 15 gives the same answers to all scripts of [`play`].

use harness::Sql;
use harness::server::http_post_json;
use harness::wire::{Message, Raw, cstr, frame};

use crate::support::node::{Node, column, refusal, run};

/// Runs the statements of a script, one on each line. ` -- ` separates a statement from its rows,
/// or from the SQLSTATE of its error.
pub async fn play(sql: &Sql, script: &str) {
    let lines = script.lines().map(str::trim);
    for line in lines.filter(|line| !line.is_empty()) {
        let (statement, wanted) = line.split_once(" -- ").unwrap_or((line, ""));
        let got = match sql.rows(statement).await {
            Ok(answer) => answer.line(),
            Err(error) => harness::sql::sqlstate(&error),
        };
        assert_eq!(got, wanted, "{line}");
    }
}

#[test]
fn rollback_to_a_savepoint_undoes_what_came_after_it() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        play(
            &sql,
            "create table t (k int primary key, v int)
             insert into t values (1, 10)
             begin
             insert into t values (2, 20)
             savepoint a
             insert into t values (3, 30)
             update t set v = 11 where k = 1
             delete from t where k = 2
             savepoint b
             truncate t
             insert into t values (9, 90)
             select k, v from t order by k -- 9|90
             rollback to b
             select k, v from t order by k -- 1|11 3|30
             truncate t
             insert into t values (4, 40)
             release b
             select k, v from t order by k -- 4|40
             rollback to b -- 3B001
             select 1 -- 25P02
             release a -- 25P02
             savepoint c -- 25P02
             rollback to a
             select k, v from t order by k -- 1|10 2|20
             insert into t values (2, 0) -- 23505
             rollback to savepoint a
             insert into t values (5, 50)
             commit
             select k, v from t order by k -- 1|10 2|20 5|50",
        )
        .await;
        // The newest of several with one name counts. An older one is reached after a release.
        play(
            &sql,
            "truncate t
             begin
             savepoint s
             insert into t values (1, 0)
             savepoint s
             insert into t values (2, 0)
             rollback to s
             insert into t values (3, 0)
             release savepoint s
             select k from t order by k -- 1 3
             savepoint inner1
             savepoint inner2
             rollback to s
             select count(*) from t -- 0
             rollback to inner1 -- 3B001
             rollback to s
             insert into t values (4, 0)
             release s
             release s -- 3B001
             commit
             select count(*) from t -- 0
             savepoint s -- 25P01
             release s -- 25P01
             rollback to s -- 25P01
             select 1; savepoint s -- 25P01
             begin; insert into t values (6, 0); savepoint s; insert into t values (7, 0); rollback to s; commit
             select k from t -- 6",
        )
        .await;
    });
}

#[test]
fn ddl_settings_and_cursors_go_back_and_prepared_statements_stay() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        play(
            &sql,
            "create table t (k int primary key)
             insert into t select x from generate_series(1, 9) x
             create view seen as select k from t
             begin
             create table made (v int)
             insert into made values (1)
             savepoint a
             create table other (v int)
             insert into other values (7)
             alter table made rename to renamed
             drop table t cascade
             create materialized view m as select count(*) as n from renamed
             rollback to a
             select v from made -- 1
             select count(*) from seen -- 9
             select v from other -- 42P01
             rollback to a
             create table other (w text, v text)
             insert into other values ('a', 'new')
             select v from other -- new
             savepoint b
             drop table other
             release b
             create table other (v text)
             rollback to a
             create table other (x text)
             insert into other values ('last')
             commit
             select x, v from other, made -- last|1
             select * from m -- 42P01",
        )
        .await;
        play(
            &sql,
            "set my.own = 'session'
             begin
             set my.own = 'block'
             savepoint a
             set my.own = 'later'
             set local statement_timeout = '7s'
             set my.other = 'x'
             rollback to a
             show my.own -- block
             show my.other
             show statement_timeout -- 0
             set local statement_timeout = '8s'
             savepoint b
             set local statement_timeout = '9s'
             release b
             show statement_timeout -- 9s
             commit
             show my.own -- block
             show statement_timeout -- 0",
        )
        .await;
        play(
            &sql,
            "begin
             declare a cursor for select k from t order by k
             fetch 1 a -- 1
             savepoint s
             fetch 1 a -- 2
             declare b cursor for select k from t
             declare h cursor with hold for select k from t
             prepare p as select count(*) from t
             create table gone (v int)
             prepare q as select * from gone
             rollback to s
             fetch 1 a -- 3
             execute p -- 9
             execute q -- 42P01
             rollback to s
             fetch 1 b -- 34000
             rollback to s
             fetch 1 h -- 34000
             rollback to s
             declare b cursor for select k from t order by k
             release s
             fetch 1 b -- 1
             savepoint s
             close b
             rollback to s
             fetch 1 b -- 34000
             commit
             execute p -- 9
             begin
             declare c cursor for select x from generate_series(1, 1000000) x
             savepoint s
             set local statement_timeout = 20
             fetch all c -- 57014
             rollback to s
             fetch 1 c -- 55000
             rollback",
        )
        .await;
    });
}

/// The status in ReadyForQuery, the SQLSTATEs and the command tags of an answer.
fn told(messages: &[Message]) -> String {
    let words = messages.iter().filter_map(|m| match m.tag {
        b'E' => m.field(b'C'),
        b'C' | b'Z' => {
            let text = String::from_utf8_lossy(&m.body);
            Some(text.trim_end_matches('\0').to_owned())
        }
        b's' => Some("suspended".to_owned()),
        _ => None,
    });
    words.collect::<Vec<_>>().join(" ")
}

#[test]
fn ready_for_query_shows_a_block_that_came_back_to_life() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    for (query, wanted) in [
        ("savepoint a", "25P01 I"),
        ("begin", "BEGIN T"),
        ("savepoint a", "SAVEPOINT T"),
        ("select 1/0", "22012 E"),
        ("release a", "25P02 E"),
        ("rollback to x", "3B001 E"),
        ("rollback to a", "ROLLBACK T"),
        ("release a", "RELEASE T"),
        ("release a", "3B001 E"),
        ("rollback to a", "3B001 E"),
        ("commit", "ROLLBACK I"),
        (
            "begin; savepoint a; select 1/0; rollback to a",
            "BEGIN SAVEPOINT 22012 E",
        ),
        ("rollback to a; select 1", "ROLLBACK SELECT 1 T"),
        ("rollback", "ROLLBACK I"),
        ("select 1; rollback to a", "SELECT 1 25P01 I"),
    ] {
        let answer = raw.query(query).expect("an answer");
        assert_eq!(told(&answer), wanted, "{query}");
    }
}

#[test]
fn portals_opened_before_a_savepoint_survive_a_rollback_to_it() {
    let node = Node::start();
    let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
    let mut ask = |messages: &[Vec<u8>]| {
        raw.bytes(&messages.concat()).expect("send");
        raw.send(b'S', &[]).expect("sync");
        told(&raw.until(b'Z').expect("an answer"))
    };
    // Parse, Bind to a portal of this name, and Execute for some rows.
    let bind = |portal: &str, sql: &str| {
        let parse = [cstr(""), cstr(sql), vec![0, 0]].concat();
        let bind = [cstr(portal), cstr(""), vec![0; 6]].concat();
        [frame(b'P', &parse), frame(b'B', &bind)].concat()
    };
    let execute = |portal: &str, rows: u32| {
        frame(b'E', &[cstr(portal), rows.to_be_bytes().to_vec()].concat())
    };
    let once = |sql: &str| [bind("", sql), execute("", 0)].concat();
    let series = "select x from generate_series(1, 9) x";
    // As pgjdbc sends them: without a Sync in between.
    let first = [once("begin"), bind("p", series), execute("p", 2)];
    assert_eq!(ask(&first), "BEGIN suspended T");
    let second = [once("savepoint s"), bind("q", series), execute("q", 2)];
    assert_eq!(ask(&second), "SAVEPOINT suspended T");
    assert_eq!(
        ask(&[execute("p", 2), once("select 1/0")]),
        "suspended 22012 E"
    );
    assert_eq!(ask(&[execute("p", 2)]), "25P02 E");
    // The name of the portal that runs ROLLBACK TO is free afterwards.
    let back = [bind("r", "rollback to s"), execute("r", 0)];
    assert_eq!(ask(&[&back[..], &back[..]].concat()), "ROLLBACK ROLLBACK T");
    assert_eq!(ask(&[execute("p", 0)]), "SELECT 5 T");
    assert_eq!(ask(&[execute("q", 0)]), "34000 E");
    assert_eq!(
        ask(&[once("rollback to s"), once("commit")]),
        "ROLLBACK COMMIT I"
    );
    assert_eq!(ask(&[once("savepoint s")]), "25P01 I");
    assert_eq!(
        ask(&[once("select 1"), once("savepoint s")]),
        "SELECT 1 25P01 I"
    );
}

/// What the client has learned from statements that were undone or have failed may decide what it
/// writes later.
#[test]
fn answers_of_undone_and_failed_statements_must_hold_at_commit() {
    run(async {
        let node = Node::start();
        let a = node
            .sql_after(
                "create table t (k int primary key, v int); create table plain (v int); create table log (what text); create table other (v int)",
            )
            .await;
        let b = node.sql().await;
        // The part that is undone, what another session does before COMMIT, and what COMMIT
        // answers.
        for (undone, change, wanted) in [
            (
                "select v from t where k = 1",
                "update t set v = 5 where k = 1",
                "40001",
            ),
            (
                "select v from t where k = 1",
                "update t set v = 5 where k = 2",
                "00000",
            ),
            (
                "select v / 0 from t where k = 1",
                "delete from t where k = 1",
                "40001",
            ),
            // The key was taken, or it was free.
            (
                "insert into t values (1, 0)",
                "delete from t where k = 1",
                "40001",
            ),
            (
                "insert into t values (1, 0)",
                "insert into t values (7, 0)",
                "00000",
            ),
            (
                "insert into t values (7, 0)",
                "insert into t values (7, 0)",
                "40001",
            ),
            (
                "insert into t values (7, 0)",
                "insert into t values (8, 0)",
                "00000",
            ),
            (
                "insert into t values (7, 0); truncate t",
                "insert into t values (7, 0)",
                "40001",
            ),
            (
                "insert into t values (7, 0); drop table t",
                "insert into t values (7, 0)",
                "40001",
            ),
            (
                "insert into t select x, 0 from generate_series(100, 2000) x",
                "insert into t values (9, 0)",
                "40001",
            ),
            (
                "insert into plain values (1)",
                "insert into plain values (1)",
                "00000",
            ),
            (
                "set transaction read only; select v from t where k = 1",
                "delete from t where k = 1",
                "40001",
            ),
            // A name was free, or it was taken.
            (
                "select * from nosuch",
                "create table nosuch (v int)",
                "40001",
            ),
            (
                "select * from nosuch",
                "create table unrelated (v int)",
                "00000",
            ),
            ("create table other (v int)", "drop table other", "40001"),
            (
                "create table mine (v int)",
                "create table mine (v text)",
                "40001",
            ),
            (
                "create table mine (v int); insert into mine values (1)",
                "create table unrelated (v int)",
                "00000",
            ),
            (
                "insert into other values ('x')",
                "drop table other",
                "40001",
            ),
            (
                "insert into other values ('x')",
                "create table unrelated (v int)",
                "00000",
            ),
        ] {
            let setup = "truncate t; insert into t values (1, 10), (2, 20)";
            a.run(setup).await.expect("setup");
            a.run("begin; savepoint s").await.expect("begin");
            for statement in undone.split("; ") {
                let _ = a.run(statement).await;
            }
            a.run("rollback to s; insert into log values ('x')")
                .await
                .expect("the block goes on");
            assert_eq!(b.state(change).await, "00000", "{change}");
            assert_eq!(a.state("commit").await, wanted, "{undone}; {change}");
            let cleanup = "drop table if exists nosuch, unrelated, mine; create table if not exists other (v int)";
            for statement in cleanup.split("; ") {
                b.run(statement).await.expect("cleanup");
            }
        }
        // Nothing is left to commit, so nothing is checked.
        a.run("begin; savepoint s; update t set v = 0; rollback to s")
            .await
            .expect("undone");
        b.run("update t set v = 1").await.expect("a change");
        assert_eq!(a.state("commit").await, "00000");
    });
}

/// Others change the catalog before COMMIT, so all statements are planned again, undone ones at
/// their place.
#[test]
fn a_block_with_undone_ddl_is_planned_again() {
    run(async {
        let node = Node::start();
        let a = node
            .sql_after("create table t (v int); create table e (v int)")
            .await;
        let b = node.sql().await;
        play(
            &a,
            "begin
             create table one (v int)
             insert into one values (1)
             savepoint s
             create table two (v int)
             insert into two values (2)
             select v from two -- 2
             alter table one rename to uno
             rollback to s
             select v from one -- 1
             create table two (w text, v text)
             insert into two values ('a', 'b')
             select nosuch from two -- 42703
             rollback to s
             create table two (v text)
             insert into two values ('x')
             savepoint s2
             create view three as select v from two
             select v from three -- x
             release s2
             create table if not exists e (v int)
             set transaction read only",
        )
        .await;
        b.run("create table unrelated (v int)").await.expect("DDL");
        assert_eq!(a.state("commit").await, "00000");
        assert_eq!(
            column(&b, "select one.v, three.v from one, three").await,
            "1|x"
        );
        assert_eq!(b.state("select * from uno").await, "42P01");
    });
}

#[test]
fn undone_rows_are_not_in_the_chunks_of_a_large_transaction() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        // Each of these is larger than a chunk that is sent ahead of the commit.
        play(
            &sql,
            "create table t (k int primary key, v text)
             begin
             insert into t select x, repeat('a', 100) from generate_series(1, 5000) x
             savepoint s
             insert into t select x, repeat('b', 100) from generate_series(5001, 15000) x
             update t set v = 'c' where k % 2 = 0
             rollback to s
             insert into t select x, repeat('d', 100) from generate_series(8001, 13000) x
             commit
             select left(v, 1), count(*), min(k), max(k) from t group by 1 order by 1 -- a|5000|1|5000 d|5000|8001|13000",
        )
        .await;
    });
}

/// What psql's ON_ERROR_ROLLBACK, pgjdbc's autosave and Django's `atomic` do around each statement.
#[test]
#[ignore = "slow"]
fn thousands_of_savepoints_in_one_block() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int primary key, v int); insert into t values (0, 0)")
            .await;
        sql.run("begin").await.expect("begin");
        for k in 1..=500 {
            let pair = format!("savepoint s; insert into t values ({k}, 0); release s");
            sql.run(&pair).await.expect("a pair");
            sql.run("savepoint s").await.expect("a savepoint");
            assert_eq!(sql.state("insert into t values (0, 0)").await, "23505");
            sql.run("rollback to s; release s").await.expect("back");
            // These stay open.
            sql.run("savepoint kept; update t set v = v + 1 where k = 0")
                .await
                .expect("a savepoint");
        }
        sql.run("commit").await.expect("commit");
        assert_eq!(
            column(&sql, "select count(*), max(v) from t").await,
            "501|500"
        );
    });
}

#[test]
fn savepoints_work_in_a_request_over_http_and_in_nested_transactions_of_a_driver() {
    let node = Node::start();
    let ask = |query: &str| {
        let body = format!(r#"{{"query": "{query}"}}"#);
        http_post_json(node.server.http_addr(), "/sql", &body).expect("an answer")
    };
    let (status, answer) = ask(
        "create table t (v int); begin; savepoint a; insert into t values (1); rollback to a; insert into t values (2); commit; select v from t",
    );
    assert!(status == 200 && answer.contains(r#"[["2"]]"#), "{answer}");
    let (status, answer) = ask("select 1; savepoint a");
    assert!(status == 400 && answer.contains("25P01"), "{answer}");
    run(async {
        let mut sql = node.sql().await;
        let mut outer = sql.client_mut().transaction().await.expect("begin");
        let insert = "insert into t values ($1)";
        outer.execute(insert, &[&3]).await.expect("a row");
        let inner = outer.transaction().await.expect("a savepoint");
        inner.execute(insert, &[&4]).await.expect("a row");
        let failed = inner.execute("select 1 / $1", &[&0]).await;
        assert!(failed.is_err());
        inner.rollback().await.expect("undone");
        let inner = outer.savepoint("named").await.expect("a savepoint");
        inner.execute(insert, &[&5]).await.expect("a row");
        inner.commit().await.expect("released");
        outer.commit().await.expect("commit");
        assert_eq!(column(&sql, "select v from t order by v").await, "2 3 5");
    });
}

#[test]
fn modes_of_a_transaction_cannot_be_relaxed_after_a_savepoint() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        play(
            &sql,
            "begin
             savepoint a
             set transaction isolation level serializable -- 25001
             rollback to a
             set transaction not deferrable -- 25001
             rollback to a
             set transaction read only
             savepoint b
             set transaction read write -- 25001
             rollback to b
             create table t (v int) -- 25006
             rollback to b
             release a
             show transaction_read_only -- off
             create table t (v int)
             savepoint a
             set transaction read only
             rollback to a
             insert into t values (1)
             commit
             begin isolation level serializable
             savepoint a
             set transaction isolation level serializable
             select count(*) from t -- 1
             set transaction isolation level serializable
             set transaction isolation level read committed -- 25001
             rollback
             begin deferrable
             select count(*) from t -- 1
             set transaction not deferrable -- 25001
             rollback",
        )
        .await;
    });
}

/// A block may become READ ONLY after it has written, and then read what decides whether it
/// commits.
#[test]
fn reads_are_checked_although_the_block_is_read_only_by_now() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (v int); create table log (what text)")
            .await;
        let other = node.sql().await;
        play(
            &sql,
            "begin
             insert into log values ('t is empty')
             set transaction read only
             select count(*) from t -- 0",
        )
        .await;
        other.run("insert into t values (1)").await.expect("a row");
        assert_eq!(sql.state("commit").await, "40001");
    });
}

#[test]
fn chained_transaction_has_no_savepoints_of_the_one_before() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        play(
            &sql,
            "create table t (v int)
             begin
             savepoint a
             insert into t values (1)
             savepoint b
             insert into t values (2)
             rollback to b
             set transaction read only
             commit and chain
             show transaction_read_only -- on
             select v from t -- 1
             rollback to a -- 3B001
             rollback
             begin
             savepoint a
             insert into t values (3)
             set transaction read only
             rollback and chain
             show transaction_read_only -- off
             insert into t values (4)
             savepoint a
             select 1 / 0 -- 22012
             commit and chain
             select v from t -- 1
             release a -- 3B001
             rollback",
        )
        .await;
    });
}

/// As in PostgreSQL with its default settings, the transaction is over after PREPARE TRANSACTION.
#[test]
fn two_phase_commit_is_refused_with_a_hint() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (v int)").await;
        sql.run("begin; insert into t values (1)")
            .await
            .expect("a row");
        for statement in [
            "prepare transaction 'x'",
            "commit prepared 'x'",
            "rollback prepared 'x'",
        ] {
            let refused = refusal(&sql, statement).await;
            assert!(refused.starts_with("0A000"), "{refused}");
            assert!(refused.contains("hint: Transactions commit in one phase"));
            assert_eq!(column(&sql, "select count(*) from t").await, "0");
        }
        assert_eq!(sql.state("begin; select 1 / 0").await, "22012");
        assert_eq!(sql.state("prepare transaction 'x'").await, "00000");
        assert_eq!(column(&sql, "select count(*) from t").await, "0");
    });
}

/// SAVEPOINT applies the block's inserts, and does nothing else that would notice a timeout.
#[test]
fn a_timeout_ends_the_applying_of_earlier_inserts() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (n int)").await;
        play(
            &sql,
            "begin
             insert into t select generate_series(1, 300000)
             set local statement_timeout = 2
             savepoint s -- 57014
             rollback
             select count(*) from t -- 0",
        )
        .await;
    });
}

#[test]
fn the_timeout_of_a_failed_transaction_does_not_end_its_rollback() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let slow_to_parse = " /**/".repeat(100_000);
        for rollback in ["rollback", "commit", "rollback to s"] {
            let script = format!(
                "begin
                 savepoint s
                 set local statement_timeout = 1
                 select pg_sleep(60) -- 57014
                 {rollback}{slow_to_parse}
                 show statement_timeout -- 0"
            );
            play(&sql, &script).await;
        }
    });
}
