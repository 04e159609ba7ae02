//! Interactive transactions: own writes, one snapshot, conflicts, uniqueness, DDL with DML, and no
//! lost update.

use tokio_postgres::types::Type;

use crate::support::node::{Node, column, run};

#[test]
fn own_writes_are_visible_inside_and_only_inside_until_commit() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int primary key, v int); insert into t values (1, 10)")
            .await;
        let other = node.sql().await;
        sql.run("begin; insert into t values (2, 20); update t set v = v + 1 where k = 1; insert into t values (3, 30); delete from t where k = 3").await.expect("writes");
        assert_eq!(
            column(&sql, "select k, v from t order by k").await,
            "1|11 2|20"
        );
        assert_eq!(column(&sql, "select v from t where k = 2").await, "20");
        assert_eq!(
            column(&other, "select k, v from t order by k").await,
            "1|10"
        );
        sql.run("commit").await.expect("commit");
        assert_eq!(
            column(&other, "select k, v from t order by k").await,
            "1|11 2|20"
        );
    });
}

#[test]
fn own_writes_are_visible_through_views_in_the_transaction() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (v int); insert into t values (1); create materialized view mv as select sum(v) as s from t").await;
        sql.run("begin; insert into t values (5)")
            .await
            .expect("write");
        assert_eq!(column(&sql, "select s from mv").await, "6");
        sql.run("rollback").await.expect("rollback");
        assert_eq!(column(&sql, "select s from mv").await, "1");
    });
}

/// Each reads what the other writes; serial execution allows only one of them to commit.
#[test]
fn write_skew_is_refused() {
    run(async {
        let node = Node::start();
        let a = node.sql_after("create table duty (who text primary key, active bool); insert into duty values ('a', true), ('b', true)").await;
        let b = node.sql().await;
        for (session, who) in [(&a, "a"), (&b, "b")] {
            session.run("begin").await.expect("begin");
            assert_eq!(
                column(session, "select count(*) from duty where active").await,
                "2"
            );
            session
                .run(&format!(
                    "update duty set active = false where who = '{who}'"
                ))
                .await
                .expect("update");
        }
        let ends = [a.state("commit").await, b.state("commit").await];
        assert_eq!(ends, ["00000", "40001"]);
        assert_eq!(
            column(&a, "select count(*) from duty where active").await,
            "1"
        );
    });
}

/// The same through a materialized view: its base tables are what was read.
#[test]
fn write_skew_through_a_materialized_view_is_refused() {
    run(async {
        let node = Node::start();
        let a = node
            .sql_after(
                "create table duty (who text primary key, active bool); insert into duty values ('a', true), ('b', true);
                 create materialized view on_duty as select count(*) as n from duty where active",
            )
            .await;
        let b = node.sql().await;
        for (session, who) in [(&a, "a"), (&b, "b")] {
            session.run("begin").await.expect("begin");
            assert_eq!(column(session, "select n from on_duty").await, "2");
            session
                .run(&format!(
                    "update duty set active = false where who = '{who}'"
                ))
                .await
                .expect("update");
        }
        assert_eq!(
            [a.state("commit").await, b.state("commit").await],
            ["00000", "40001"]
        );
        assert_eq!(column(&a, "select n from on_duty").await, "1");
    });
}

#[test]
fn transactions_on_different_keys_do_not_conflict() {
    run(async {
        let node = Node::start();
        let a = node
            .sql_after(
                "create table t (k int primary key, v int); insert into t values (1, 0), (2, 0)",
            )
            .await;
        let b = node.sql().await;
        for (session, k) in [(&a, 1), (&b, 2)] {
            session.run("begin").await.expect("begin");
            assert_eq!(
                column(session, &format!("select v from t where k = {k}")).await,
                "0"
            );
            session
                .run(&format!("update t set v = 1 where k = {k}"))
                .await
                .expect("update");
        }
        assert_eq!(
            [a.state("commit").await, b.state("commit").await],
            ["00000", "00000"]
        );
        assert_eq!(column(&a, "select sum(v) from t").await, "2");
    });
}

/// Runs the statements in as many sessions at the same time, each `count` times; none may fail.
async fn at_once(node: &Node, count: usize, statements: &[String]) {
    let workers = statements.iter().map(|statement| {
        let (target, statement) = (node.server.target(), statement.clone());
        tokio::spawn(async move {
            let session = target.connect().await.expect("a session");
            for n in 0..count {
                let text = statement.replace("{n}", &n.to_string());
                assert_eq!(session.state(&text).await, "00000", "{text}");
            }
        })
    });
    for worker in workers.collect::<Vec<_>>() {
        worker.await.expect("a worker");
    }
}

#[test]
fn concurrent_increments_are_all_counted() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int primary key, v int); insert into t values (1, 0);
                 create table plain (v int); insert into plain values (0)",
            )
            .await;
        let by_key = "update t set v = v + 1 where k = 1".to_owned();
        at_once(&node, 40, &vec![by_key; 10]).await;
        assert_eq!(column(&sql, "select v from t").await, "400");
        let by_scan = "update plain set v = v + 1".to_owned();
        at_once(&node, 40, &vec![by_scan; 10]).await;
        assert_eq!(column(&sql, "select v from plain").await, "400");
    });
}

/// Many clients take from the same row until nothing is left: statements that share a transaction
/// then change nothing. What their clients do next is kept like any other write.
#[test]
fn writes_after_a_statement_that_found_nothing_to_change_are_kept() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int primary key, v int); insert into t values (1, 50); create table log (who int)",
            )
            .await;
        let workers = (0..8).map(|who| {
            let target = node.server.target();
            tokio::spawn(async move {
                let sql = target.connect().await.expect("a session");
                for _ in 0..30 {
                    sql.run("update t set v = v - 1 where k = 1 and v > 0")
                        .await
                        .expect("an update");
                    sql.run(&format!("insert into log values ({who})"))
                        .await
                        .expect("an insert");
                }
            })
        });
        for worker in workers.collect::<Vec<_>>() {
            worker.await.expect("a worker");
        }
        assert_eq!(column(&sql, "select v from t").await, "0");
        assert_eq!(column(&sql, "select count(*) from log").await, "240");
    });
}

/// One row, several, all of them, and rows that come new: each statement reads what others write.
#[test]
fn single_statements_get_their_turn_among_all_kinds_of_writers() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int primary key, v int); insert into t select x, 0 from generate_series(1, 3) x;
                 create table seen (n int)",
            )
            .await;
        let statements = [
            "update t set v = v + 1 where k = 1",
            "update t set v = v + 1 where k = 1 returning k",
            "update t set v = v + 1 where k in (1, 2)",
            "update t set v = v + 1 where k < 4",
            "insert into t values (1000 + {n}, 0)",
            "insert into seen select count(*) from t",
            "delete from t where k = 1000 + {n} and v < 0",
        ];
        at_once(&node, 30, &statements.map(str::to_owned)).await;
        let counted = column(&sql, "select v from t where k < 4 order by k").await;
        assert_eq!(counted, "120 60 30");
        assert_eq!(column(&sql, "select count(*) from t").await, "33");
    });
}

/// What one statement of several in a queue does wrong is its own affair.
#[test]
fn an_error_among_statements_that_queue_is_that_of_its_statement() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int primary key, v int, u int unique); insert into t values (1, 0, 0), (2, 0, 1)",
            )
            .await;
        let workers = (0..8).map(|client| {
            let target = node.server.target();
            tokio::spawn(async move {
                let session = target.connect().await.expect("a session");
                let (text, wanted) = match client {
                    0 => ("update t set v = v / 0 where k = 1", "22012"),
                    1 => ("update t set u = 1 where k = 1", "23505"),
                    _ => ("update t set v = v + 1 where k = 1", "00000"),
                };
                for _ in 0..30 {
                    assert_eq!(session.state(text).await, wanted, "{text}");
                }
            })
        });
        for worker in workers.collect::<Vec<_>>() {
            worker.await.expect("a worker");
        }
        assert_eq!(
            column(&sql, "select v, u from t where k = 1").await,
            "180|0"
        );
    });
}

#[test]
fn primary_key_and_unique_are_enforced() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int primary key, u text unique, v int); insert into t values (1, 'a', 0), (2, null, 0), (3, null, 0)").await;
        for (statement, wanted) in [
            ("insert into t values (1, 'z', 0)", "23505"),
            ("insert into t values (4, 'a', 0)", "23505"),
            ("insert into t values (4, 'd', 0), (4, 'e', 0)", "23505"),
            ("insert into t values (null, 'd', 0)", "23502"),
            ("update t set k = 2 where k = 1", "23505"),
            ("update t set u = 'a' where k = 2", "23505"),
            ("update t set k = k + 10", "00000"),
            ("insert into t values (1, 'b', 0)", "00000"),
            (
                "begin; delete from t where k = 1; insert into t values (1, 'c', 0); commit",
                "00000",
            ),
            (
                "begin; insert into t values (50, 'p', 0); insert into t values (50, 'q', 0)",
                "23505",
            ),
            ("rollback", "00000"),
        ] {
            assert_eq!(sql.state(statement).await, wanted, "{statement}");
        }
        assert_eq!(
            column(&sql, "select k, u from t order by k").await,
            "1|c 11|a 12|NULL 13|NULL"
        );
    });
}

#[test]
fn two_sessions_inserting_the_same_key_cannot_both_win() {
    run(async {
        let node = Node::start();
        let a = node
            .sql_after("create table t (k int primary key, who text)")
            .await;
        let b = node.sql().await;
        a.run("begin; insert into t values (1, 'a')")
            .await
            .expect("a");
        b.run("begin; insert into t values (1, 'b')")
            .await
            .expect("b");
        assert_eq!(a.state("commit").await, "00000");
        let second = b.state("commit").await;
        assert!(second == "23505" || second == "40001", "{second}");
        let _ = b.state("rollback").await;
        assert_eq!(column(&b, "select who from t").await, "a");
    });
}

#[test]
fn failed_transaction_answers_25p02_until_rollback_and_leaves_nothing() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (v int)").await;
        sql.run("begin; insert into t values (1)")
            .await
            .expect("write");
        for (statement, wanted) in [
            ("select 1/0", "22012"),
            ("select 1", "25P02"),
            ("insert into t values (2)", "25P02"),
            ("commit", "00000"),
        ] {
            assert_eq!(sql.state(statement).await, wanted, "{statement}");
        }
        assert_eq!(column(&sql, "select count(*) from t").await, "0");
    });
}

#[test]
fn ddl_and_dml_of_one_transaction_come_and_go_together() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let other = node.sql().await;
        sql.run("begin; create table t (v int); insert into t values (1), (2); create materialized view mv as select sum(v) as s from t").await.expect("work");
        assert_eq!(column(&sql, "select sum(v) from t").await, "3");
        assert_eq!(column(&sql, "select * from mv").await, "3");
        assert_eq!(other.state("select * from t").await, "42P01");
        sql.run("rollback").await.expect("rollback");
        assert_eq!(sql.state("select * from t").await, "42P01");
        sql.run("begin; create table t (v int); insert into t values (1), (2); create materialized view mv as select sum(v) as s from t; commit").await.expect("work");
        assert_eq!(column(&other, "select s from mv").await, "3");
    });
}

#[test]
fn what_was_written_to_a_table_goes_with_it() {
    run(async {
        let node = Node::without_table_locks();
        let sql = node
            .sql_after(
                "create table t (k int primary key); insert into t values (1); create table kept (v int); create schema s; create table s.t (v int)",
            )
            .await;
        for transaction in [
            "begin; create table made (v int); insert into made values (1); drop table made; commit",
            "begin; update t set k = 2; insert into kept values (1); drop table t; create table t (k text); insert into t values ('new'); commit",
            "insert into s.t values (1); insert into kept values (2); drop schema s cascade",
            "begin; insert into t values ('x'); delete from t; drop table t; commit",
            "begin; truncate kept; insert into kept values (3); create table t (v int); commit",
            "begin; truncate t; drop table t; commit",
        ] {
            assert_eq!(sql.state(transaction).await, "00000", "{transaction}");
        }
        assert_eq!(column(&sql, "select v from kept").await, "3");
        assert_eq!(sql.state("select * from t").await, "42P01");
        // It is still the table that was read.
        let other = node.sql_after("create table t (v int)").await;
        sql.run("begin; insert into t values (1); drop table t")
            .await
            .expect("drop");
        other.run("drop table t").await.expect("drop");
        assert_eq!(sql.state("commit").await, "40001");
    });
}

#[test]
fn several_statements_in_one_message_are_one_transaction() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (v int)").await;
        assert_eq!(
            sql.state("insert into t values (1); insert into t values (2); select 1/0")
                .await,
            "22012"
        );
        assert_eq!(column(&sql, "select count(*) from t").await, "0");
        assert_eq!(
            sql.state("insert into t values (1); insert into t values (2)")
                .await,
            "00000"
        );
        assert_eq!(column(&sql, "select count(*) from t").await, "2");
    });
}

#[test]
fn acknowledged_ddl_is_there_for_the_next_statement_of_every_session() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        for i in 0..20 {
            a.run(&format!("create table d{i} (v int)"))
                .await
                .expect("create");
            assert_eq!(
                b.state(&format!("insert into d{i} values ({i})")).await,
                "00000"
            );
            a.run(&format!("drop table d{i}")).await.expect("drop");
            assert_eq!(b.state(&format!("select * from d{i}")).await, "42P01");
        }
    });
}

#[test]
fn every_step_of_a_transaction_counts_for_the_next_one() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table a (k int primary key); create table b (k int primary key); create table c (k int primary key)",
            )
            .await;
        sql.run(
            "begin; insert into a values (1); insert into a values (2); insert into a values (3)",
        )
        .await
        .expect("writes");
        assert_eq!(column(&sql, "select k from a order by k").await, "1 2 3");
        assert_eq!(sql.state("insert into a values (2)").await, "23505");
        sql.run("rollback").await.expect("rollback");
        assert_eq!(column(&sql, "select count(*) from a").await, "0");
    });
}

#[test]
fn same_text_over_other_types_is_planned_again() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (a int, k int); insert into t values (1, 1)")
            .await;
        assert_eq!(column(&sql, "select a from t where k = 1").await, "1");
        sql.run("drop table t; create table t (a text, k text); insert into t values ('x', '1')")
            .await
            .expect("other types");
        assert_eq!(column(&sql, "select a from t").await, "x");
        assert_eq!(column(&sql, "select a from t where k = '1'").await, "x");
    });
}

/// Outside of a block the statement is the transaction, and its modes end with it.
#[test]
fn modes_of_a_transaction_end_with_it() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int)").await;
        let shown = async |sql: &harness::Sql| column(sql, "show transaction_isolation").await;
        for set in [
            "set transaction_isolation = 'serializable'",
            "set transaction isolation level serializable",
            "select set_config('transaction_isolation', 'serializable', false)",
            "set transaction_read_only = on",
            "set transaction read only",
        ] {
            assert_eq!(sql.state(set).await, "00000", "{set}");
            assert_eq!(shown(&sql).await, "repeatable read", "after {set}");
            assert_eq!(column(&sql, "show transaction_read_only").await, "off");
            assert_eq!(sql.state("insert into t values (1)").await, "00000");
        }
        assert_eq!(
            sql.state("set transaction_isolation = 'chaos'").await,
            "22023"
        );
        sql.run("begin; set transaction_isolation = 'serializable'")
            .await
            .expect("begin");
        assert_eq!(shown(&sql).await, "serializable");
        sql.run("reset all; set default_transaction_read_only = on")
            .await
            .expect("set");
        assert_eq!(shown(&sql).await, "serializable");
        assert_eq!(column(&sql, "show transaction_read_only").await, "off");
        sql.run("insert into t values (1); commit")
            .await
            .expect("the block began as one that may write");
        assert_eq!(shown(&sql).await, "repeatable read");
        assert_eq!(sql.state("insert into t values (1)").await, "25006");
        sql.run("reset default_transaction_read_only; set default_transaction_isolation = 'serializable'")
            .await
            .expect("set");
        assert_eq!(shown(&sql).await, "serializable");
        sql.run("begin").await.expect("begin");
        column(&sql, "select count(*) from t").await;
        assert_eq!(
            sql.state("set transaction_isolation = 'strict serializable'")
                .await,
            "25001"
        );
        sql.run("rollback").await.expect("rollback");
    });
}

/// What a name means is read from the catalog: such a transaction is serialized with DDL, whether
/// the name is folded, looked up for each row, or a parameter.
#[test]
fn chained_transaction_takes_over_the_modes_and_needs_one_before_it() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int)").await;
        for end in ["commit and chain", "rollback and chain"] {
            assert_eq!(sql.state(end).await, "25P01");
            let among_others = format!("select 1; {end}; select 2");
            assert_eq!(sql.state(&among_others).await, "25P01");
            let begin = "begin isolation level serializable read only";
            sql.run(begin).await.expect(begin);
            sql.run(end).await.expect(end);
            let level = column(&sql, "show transaction_isolation").await;
            assert_eq!(level, "serializable");
            assert_eq!(sql.state("insert into t values (1)").await, "25006");
            sql.run("rollback").await.expect("rollback");
            sql.run("begin").await.expect("begin");
            sql.run(end).await.expect(end);
            sql.run("insert into t values (1); commit")
                .await
                .expect("one that may write");
        }
    });
}

/// Statements of one message, or of one pipeline, are a transaction without BEGIN.
#[test]
fn set_local_counts_for_the_statements_that_share_its_transaction() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let both = "set local statement_timeout = '5s'; show statement_timeout";
        assert_eq!(column(&sql, both).await, "5s");
        assert_eq!(column(&sql, "show statement_timeout").await, "0");
        let alone = "set local statement_timeout = '5s'";
        sql.run(alone).await.expect(alone);
        assert_eq!(column(&sql, "show statement_timeout").await, "0");
        sql.run("set statement_timeout = '7s'").await.expect("set");
        let default = "set local statement_timeout to default; show statement_timeout";
        assert_eq!(column(&sql, default).await, "0");
        assert_eq!(column(&sql, "show statement_timeout").await, "7s");
    });
}

#[test]
fn names_looked_up_in_a_transaction_are_checked_when_it_commits() {
    run(async {
        let node = Node::start();
        let a = node
            .sql_after("create table t (o oid); create table named (v int)")
            .await;
        let b = node.sql().await;
        a.run("prepare p (regclass) as insert into t values ($1::oid)")
            .await
            .expect("prepare");
        for (n, write) in [
            "insert into t values ('named'::regclass)",
            "insert into t select to_regclass(x) from (values ('named'), ('t')) as v (x)",
            "insert into t values (1) returning 'named'::regclass",
            "execute p ('named')",
            "execute p ('named'::regclass)",
            "execute p (to_regclass('named'))",
            "insert into t values (length(current_schema()::text))",
            "insert into t values (1) returning o::regclass",
            "declare c cursor for select to_regclass('named'); insert into t values (1)",
            "declare c cursor for select 1 where current_schema() = 'public'; insert into t values (1)",
        ]
        .iter()
        .enumerate()
        {
            a.run("begin").await.expect("begin");
            a.run(write)
                .await
                .unwrap_or_else(|e| panic!("{write}: {}", harness::sql::error_text(&e)));
            b.run(&format!("alter table named rename to other{n}; create table named (v int)"))
                .await
                .expect("create");
            assert_eq!(a.state("commit").await, "40001", "{write}");
            a.run("rollback").await.expect("rollback");
            assert_eq!(a.state(write).await, "00000", "{write} alone");
        }
        // Without a name there is nothing to be checked.
        a.run("begin; insert into t values (5)")
            .await
            .expect("insert");
        b.run("create table unrelated (v int)")
            .await
            .expect("create");
        assert_eq!(a.state("commit").await, "00000");
    });
}

/// What tools do that replace views: all four at the same time, each with names of its own.
#[test]
fn blocks_that_change_different_objects_do_not_conflict() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (v int)").await;
        let replace = |client| {
            format!(
                "begin; create view a{client}_{{n}}_tmp as select v + {client} as v from t;
                 alter view a{client}_{{n}}_tmp rename to a{client}_{{n}}; commit"
            )
        };
        at_once(&node, 12, &[0, 1, 2, 3].map(replace)).await;
        let views = "select count(*) from pg_views where schemaname = 'public'";
        assert_eq!(column(&sql, views).await, "48");
        // The same with rows: a table, its key, and a view over it.
        let migrate = |client| {
            format!(
                "begin; create table m{client}_{{n}} (k int primary key, v int); insert into m{client}_{{n}} values (1, {client}), (2, 7);
                 create materialized view s{client}_{{n}} as select sum(v) as s from m{client}_{{n}}; update m{client}_{{n}} set v = 8 where k = 2; commit"
            )
        };
        at_once(&node, 6, &[0, 1, 2, 3].map(migrate)).await;
        for client in 0..4 {
            let sum = format!("select s from s{client}_5");
            assert_eq!(column(&sql, &sum).await, (client + 8).to_string());
        }
        let single = |client| format!("create table c{client}_{{n}} (v int)");
        at_once(&node, 12, &[0, 1, 2, 3].map(single)).await;
    });
}

/// A block that changes the catalog commits if others have changed it only where that makes no
/// difference to any of its statements.
#[test]
fn names_that_a_block_has_used_must_mean_the_same_when_it_commits() {
    run(async {
        let node = Node::without_table_locks();
        let a = node
            .sql_after(
                "create schema near; create table t (v int); insert into t values (1); create table gone (v int); create table other (v int);
                 create view seen as select v from t",
            )
            .await;
        let b = node.sql().await;
        a.run("set search_path = near, public").await.expect("set");
        for (block, change, wanted) in [
            // Nothing that it has used.
            (
                "select v from t; create view v1 as select v from t",
                "create table near.u (v int)",
                "00000",
            ),
            (
                "create table w1 (v int); insert into w1 select v from t",
                "create index on other (v)",
                "00000",
            ),
            (
                "create view v2 as select v from t; drop view v2",
                "drop table gone",
                "00000",
            ),
            (
                "create table w2 (v int); select * from w2",
                "create index on t (v)",
                "00000",
            ),
            (
                "select relname from pg_class where relname = 't'; create table w8 (v int)",
                "create table unrelated (v int)",
                "00000",
            ),
            (
                "select count(*) from pg_class; create table w9 (v int)",
                "create table one_more (v int)",
                "40001",
            ),
            (
                "select relname from pg_class where relname = 'other'; insert into near.w8 values (1)",
                "create table two_more (v int)",
                "00000",
            ),
            (
                "select relname from pg_class where relname = 'other'; insert into near.w8 values (1)",
                "alter table other rename to another; alter table another rename to other; create schema s2; create table s2.other (v int)",
                "40001",
            ),
            // A name was not found in the first schema of the path.
            (
                "select v from t; create view v3 as select 1 as one",
                "create table near.t (v int)",
                "40001",
            ),
            (
                "insert into t values (2); create table w3 (v int)",
                "drop table near.t",
                "40001",
            ),
            // It was free.
            (
                "create view v4 as select 1 as one",
                "create view near.v4 as select 2 as two",
                "40001",
            ),
            // It was taken.
            (
                "create table if not exists u (v int); create table w4 (v int)",
                "drop table near.u",
                "40001",
            ),
            // What it means has changed.
            (
                "select v from seen; create table w5 (v int)",
                "create or replace view seen as select v + 1 as v from t",
                "40001",
            ),
            (
                "insert into other values (3); create table w6 (v int)",
                "alter table other rename to aside; create table other (v int)",
                "40001",
            ),
            // It goes with what was added to it.
            (
                "create table near.w7 (v int); drop table t cascade",
                "create view late as select v from t",
                "40001",
            ),
        ] {
            a.run(&format!("begin; {block}")).await.unwrap_or_else(|e| {
                panic!("{block}: {}", harness::sql::error_text(&e));
            });
            for change in change.split("; ") {
                assert_eq!(b.state(change).await, "00000", "{change}");
            }
            assert_eq!(a.state("commit").await, wanted, "{block}; {change}");
            assert_eq!(a.state("rollback").await, "00000");
        }
        let definition = "select v from v1";
        assert_eq!(column(&a, definition).await, "1");
    });
}

#[test]
fn an_insert_that_was_refused_for_good_is_not_run_again() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (k int primary key)").await;
        let insert = "insert into t values (1)";
        assert_eq!(sql.state(insert).await, "00000");
        let retries = || {
            let metrics = node.server.metrics().expect("metrics");
            metrics.get("clusterd_statement_retries_total").copied()
        };
        let before = retries();
        assert!(before.is_some());
        assert_eq!(sql.state(insert).await, "23505");
        assert_eq!(retries(), before);
    });
}

#[test]
fn modes_are_not_reset_after_the_first_query() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (v int)").await;
        for (begin, reset) in [
            (
                "begin isolation level serializable",
                "reset transaction_isolation",
            ),
            ("begin read only", "reset transaction_read_only"),
            ("begin read only", "set transaction_read_only to default"),
        ] {
            sql.run(begin).await.expect("begin");
            assert_eq!(sql.state(reset).await, "00000", "{reset} first");
            assert_eq!(sql.state("rollback").await, "00000");
            sql.run(begin).await.expect("begin");
            assert_eq!(column(&sql, "select count(*) from t").await, "0");
            assert_eq!(sql.state(reset).await, "25001", "{reset} later");
            assert_eq!(sql.state("rollback").await, "00000");
        }
    });
}

/// What migration tools do first. Others may change the catalog meanwhile.
#[test]
fn a_block_may_create_its_schema_and_then_use_it() {
    run(async {
        let node = Node::start();
        let (sql, other) = (node.sql().await, node.sql().await);
        sql.run("begin; create schema app; set search_path = app; create table t (k int)")
            .await
            .expect("a schema");
        other
            .run("create table beside (k int)")
            .await
            .expect("a table");
        sql.run("commit").await.expect("committed");
        assert_eq!(column(&other, "select count(*) from app.t").await, "0");
    });
}

#[test]
fn an_exported_snapshot_is_read_by_others_until_its_transaction_ends() {
    run(async {
        let node = Node::start();
        let first = node
            .sql_after("create table t (k int); insert into t values (1)")
            .await;
        first.run("begin").await.expect("a block");
        let id = first
            .one("select pg_export_snapshot()")
            .await
            .expect("a snapshot");
        let (second, other) = (node.sql().await, node.sql().await);
        other.run("insert into t values (2)").await.expect("a row");
        let import = format!("set transaction snapshot '{id}'");
        second.run("begin").await.expect("a block");
        second.run(&import).await.expect("the snapshot");
        assert_eq!(column(&second, "select k from t").await, "1");
        assert_eq!(second.state(&import).await, "25001");
        second.run("rollback").await.expect("the end");
        assert_eq!(column(&second, "select k from t order by 1").await, "1 2");
        first.run("commit").await.expect("the end");
        second.run("begin").await.expect("a block");
        assert_eq!(second.state(&import).await, "22023");
    });
}

/// JDBC's `{? = call upper(?)}`.
#[test]
fn a_parameter_for_the_result_of_a_function_is_none_of_its_arguments() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let types = [Type::VOID, Type::TEXT];
        let call = "select * from upper($1, $2) as result";
        let prepared = sql.client().prepare_typed(call, &types).await;
        let prepared = prepared.expect("a statement");
        assert_eq!(prepared.params(), types);
        assert_eq!(prepared.columns()[0].name(), "result");
    });
}
