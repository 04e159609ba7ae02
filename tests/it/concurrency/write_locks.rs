//! Writers of the same row wait for each other.

use futures::future::join_all;
use harness::Sql;
use harness::wire::Raw;

use crate::concurrency::locks::waiting;
use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, column, run};

pub const TABLE: &str =
    "create table t (k int primary key, v int); insert into t values (1, 0), (2, 0), (3, 0)";
pub const OK: &str = "00000";

pub async fn must(sql: &Sql, statement: &str) {
    sql.run(statement).await.expect(statement);
}

/// Runs a statement that waits until `holder` has run `end`. Returns its SQLSTATE.
pub async fn after_wait(waiter: &Sql, statement: &str, holder: &Sql, end: &str) -> String {
    let release = async {
        waiting(holder, 1).await;
        must(holder, end).await;
    };
    tokio::join!(waiter.state(statement), release).0
}

/// Runs a block with a statement of another session between its two parts. Returns the SQLSTATE of the
/// second part and the commit.
pub async fn interleaved(own: &Sql, other: &Sql, [first, between, second]: [&str; 3]) -> String {
    must(own, &format!("begin; {first}")).await;
    must(other, between).await;
    let state = own.state(&format!("{second}; commit")).await;
    must(own, "rollback").await;
    state
}

fn add(key: u32) -> String {
    format!("update t set v = v + 1 where k = {key}")
}

#[test]
fn a_writer_waits_and_then_changes_the_newest_version() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        must(&a, TABLE).await;
        for (statement, value) in [
            ("update t set v = v + 1 where k = 1", "11"),
            ("update t set v = v + 1 where k < 2", "11"),
            ("update t set v = -1 where k = 1 and v = 0", "10"),
            ("delete from t where k = 1", ""),
            (
                "insert into t values (1, 5) on conflict (k) do update set v = t.v + 5",
                "15",
            ),
            (
                "merge into t using (values (1)) s (k) on t.k = s.k when matched then update set v = v * 2",
                "20",
            ),
            (
                "with u as (update t set v = v + 2 where k = 1 returning v) select * from u",
                "12",
            ),
        ] {
            // Alone, first in a block, and after other writes and a savepoint.
            for before in [
                "",
                "begin",
                "begin; update t set v = 7 where k = 2; savepoint s",
            ] {
                must(
                    &a,
                    "insert into t values (1, 0) on conflict (k) do update set v = 0",
                )
                .await;
                must(&b, before).await;
                must(&a, "begin; update t set v = 10 where k = 1").await;
                assert_eq!(
                    after_wait(&b, statement, &a, "commit").await,
                    OK,
                    "{before}: {statement}"
                );
                must(&b, "commit").await;
                assert_eq!(
                    column(&a, "select v from t where k = 1").await,
                    value,
                    "{statement}"
                );
            }
        }
        assert_eq!(column(&a, "select count(*) from pg_locks").await, "0");
        let metrics = node.server.metrics().expect("metrics");
        assert_eq!(
            metrics["clusterd_lock_waits_total{table=\"clusterd.public.t\"}"],
            21.0
        );
    });
}

#[test]
fn a_block_moves_with_its_savepoints_and_past_unrelated_ddl() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        must(&a, TABLE).await;
        must(&b, &format!("begin; {}; savepoint s", add(2))).await;
        must(&a, "create table other (n int)").await;
        must(&a, &add(1)).await;
        must(&b, &format!("{}; rollback to s", add(1))).await;
        assert_eq!(column(&b, "select v from t order by k").await, "1 1 0");
        must(&b, "commit").await;

        must(&b, "begin; create table own as select 1 as n").await;
        must(&a, &add(1)).await;
        must(&b, "update t set v = v + n from own where k = 1; commit").await;
        assert_eq!(column(&b, "select v from t order by k").await, "3 1 0");
    });
}

#[test]
fn a_waiter_that_has_read_the_row_goes_on_only_after_a_rollback() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        must(&a, TABLE).await;
        for (end, state) in [("rollback", OK), ("commit", "40001")] {
            must(&b, "begin; select v from t where k = 1").await;
            must(&a, &format!("begin; {}", add(1))).await;
            assert_eq!(after_wait(&b, &add(1), &a, end).await, state);
            must(&b, "commit").await;
        }
        assert_eq!(column(&a, "select v from t where k = 1").await, "2");
    });
}

#[test]
fn waits_are_shown_and_can_be_ended() {
    run(async {
        let node = Node::start();
        let (a, b, c) = (node.sql().await, node.sql().await, node.sql().await);
        must(&a, TABLE).await;
        let (update, pid) = (add(1), column(&b, "select pg_backend_pid()").await);
        must(&a, &format!("begin; {update}")).await;
        for (setting, state) in [("lock_timeout", "55P03"), ("statement_timeout", "57014")] {
            must(
                &b,
                &format!("begin; savepoint s; set local {setting} = 200"),
            )
            .await;
            assert_eq!(b.state(&update).await, state);
            waiting(&c, 0).await;
            must(&b, &format!("rollback to s; {}; commit", add(2))).await;
        }
        must(&b, "begin").await;
        assert_eq!(
            column(
                &b,
                "select k from t order by k limit 1 for update skip locked"
            )
            .await,
            "2"
        );
        assert_eq!(
            b.state("select from t where k = 1 for share nowait").await,
            "55P03"
        );
        must(&b, "rollback").await;
        let (state, ()) = tokio::join!(b.state(&update), async {
            waiting(&c, 1).await;
            let awaited =
                "select pid, locktype, relation::regclass from pg_locks where not granted";
            assert_eq!(column(&c, awaited).await, format!("{pid}|tuple|t"));
            let is_holder = format!("select pg_blocking_pids({pid}) = array[pg_backend_pid()]");
            assert_eq!(column(&a, &is_holder).await, "t");
            must(&c, &format!("select pg_cancel_backend({pid})")).await;
        });
        assert_eq!(state, "57014");
        let goes_silent = "set idle_in_transaction_session_timeout = 50";
        assert_eq!(after_wait(&b, &update, &a, goes_silent).await, OK);
        assert_eq!(column(&b, "select v from t order by k").await, "1 2 0");
    });
}

#[test]
fn a_deadlock_with_an_advisory_lock_is_found() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        must(&a, TABLE).await;
        // A deadlock that is not found ends here, with another SQLSTATE.
        must(&a, "set statement_timeout = '20s'").await;
        must(&a, &format!("begin; {}", add(1))).await;
        let lock = "select pg_advisory_xact_lock(1)";
        must(&b, &format!("begin; {lock}")).await;
        let closes_cycle = async {
            waiting(&a, 1).await;
            a.state(lock).await
        };
        let update = add(1);
        let (first, second) = tokio::join!(b.state(&update), closes_cycle);
        assert_eq!([first, second], [OK, "40P01"]);
    });
}

#[test]
fn a_retry_repeats_no_notice() {
    run(async {
        let node = Node::start();
        let a = node.sql_after(TABLE).await;
        must(&a, &format!("begin; {}", add(1))).await;
        let mut raw = Raw::session(node.server.sql_addr()).expect("a session");
        let reads_first = format!(
            "do $$ begin perform v from t where k = 1; raise notice 'once'; {}; end $$",
            add(1)
        );
        let answer =
            tokio::task::spawn_blocking(move || raw.query(&reads_first).expect("an answer"));
        waiting(&a, 1).await;
        must(&a, "commit").await;
        let kinds: Vec<u8> = answer
            .await
            .expect("the client")
            .iter()
            .map(|message| message.tag)
            .collect();
        assert_eq!(kinds, b"NCZ");
    });
}

#[test]
fn many_sessions_wait_for_a_row_with_or_without_a_key() {
    run(async {
        let node = Node::start();
        let a = node.sql().await;
        must(&a, &format!("{TABLE}; create table keyless as table t")).await;
        let mut waiters = vec![];
        for _ in 0..200 {
            waiters.push(node.sql().await);
        }
        for table in ["t", "keyless"] {
            let single = format!("update {table} set v = v + 1 where k = 1");
            let block = format!("begin; {single}; commit");
            must(&a, &format!("begin; {single}")).await;
            let work = waiters.iter().zip([&single, &block].into_iter().cycle());
            tokio::join!(
                join_all(work.map(|(sql, statement)| must(sql, statement))),
                async {
                    waiting(&a, 200).await;
                    must(&a, "commit").await;
                }
            );
            assert_eq!(
                column(&a, &format!("select sum(v) from {table}")).await,
                "201"
            );
        }
    });
}

#[test]
fn a_large_update_locks_its_table() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        must(
            &a,
            &format!("{TABLE}; insert into t select generate_series(4, 51000), 0"),
        )
        .await;
        must(&a, "begin; update t set v = 1").await;
        assert_eq!(
            column(&b, "select locktype, mode from pg_locks").await,
            "relation|ExclusiveLock"
        );
        assert_eq!(
            after_wait(&b, "insert into t values (0, 0)", &a, "commit").await,
            OK
        );
        // Without the lock, if another writer of the table waits for the block.
        must(&a, &format!("begin; {}", add(1))).await;
        let block = format!("begin; {}; {}; commit", add(2), add(1));
        assert_eq!(
            after_wait(&b, &block, &a, "update t set v = 0 where k > 2; commit").await,
            OK
        );
    });
}

#[test]
fn writers_of_three_nodes_wait_and_their_deadlock_is_found() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        must(&sql[0], TABLE).await;
        join_all(sql.iter().map(async |sql| {
            for _ in 0..20 {
                for statement in ["begin", &add(1), &add(2), "commit", &add(2)] {
                    must(sql, statement).await;
                }
            }
        }))
        .await;
        assert_eq!(
            column(&sql[0], "select v from t order by k").await,
            "60 120 0"
        );
        for (sql, key) in sql.iter().zip(1..) {
            must(sql, &format!("begin; {}", add(key))).await;
        }
        let next = async |(sql, key): (&Sql, u32)| {
            let state = sql.state(&add(key)).await;
            must(sql, "commit").await;
            state
        };
        let mut states = join_all(sql.iter().zip([2, 3, 1]).map(next)).await;
        states.sort();
        assert_eq!(states, [OK, OK, "40P01"]);
        assert_eq!(column(&sql[0], "select sum(v) from t").await, "184");
    });
}

#[test]
#[ignore = "slow"]
fn a_frozen_holder_loses_its_locks_and_cannot_commit() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        must(&sql[0], TABLE).await;
        // A follower, whose stream ends, and then the leader, whose locks all end.
        for (offset, isolation) in [(1, "read committed"), (0, "strict serializable")] {
            let leader = mesh.roles(0, None).await.expect("roles").env_leader;
            let leader = mesh.place(leader).expect("a node");
            let (frozen, other) = ((leader + offset) % 3, (leader + 2) % 3);
            must(
                &sql[frozen],
                &format!("set clusterd.isolation = '{isolation}'"),
            )
            .await;
            must(&sql[frozen], &format!("begin; {}", add(1))).await;
            let block = format!("begin; {}; commit", add(1));
            tokio::join!(must(&sql[other], &block), async {
                waiting(&sql[frozen], 1).await;
                mesh.pause(frozen);
            });
            mesh.resume(frozen);
            assert_eq!(sql[frozen].state("commit").await, "40001");
        }
        assert_eq!(column(&sql[0], "select sum(v) from t").await, "2");
    });
}

#[test]
fn a_waiter_does_not_keep_the_holder_from_further_rows() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        must(&a, "create table u (e text unique, k int primary key, v int); insert into u select g, g, 0 from generate_series(1, 9) g").await;
        for statement in [
            "update u set v = v + 1 where k = 1",
            "select from u order by k for update",
        ] {
            must(&a, "begin; select from u where k = 1 for update").await;
            let block = format!("begin; {statement}; commit");
            assert_eq!(
                after_wait(&b, &block, &a, "update u set v = v + 1; commit").await,
                OK
            );
        }
        assert_eq!(column(&a, "select sum(v) from u").await, "19");
    });
}

#[test]
fn an_error_releases_the_rows_written_since_the_last_savepoint() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        // Otherwise COMMIT checks what the undone statement has read.
        must(&a, "set clusterd.isolation = 'read committed'").await;
        must(
            &a,
            &format!("begin; savepoint r; {}; savepoint s; {}", add(1), add(2)),
        )
        .await;
        assert_eq!(a.state("select 1 / 0").await, "22012");
        must(&b, "begin; set local lock_timeout = '10s'").await;
        must(&b, &add(2)).await;
        let free = "select k from t order by k for update skip locked";
        assert_eq!(column(&b, free).await, "2 3");
        must(&b, "commit").await;
        must(&a, "rollback to s; commit").await;
        assert_eq!(column(&a, "select v from t order by k").await, "1 1 0");
    });
}

#[test]
fn a_single_do_runs_again_unless_it_has_changed_the_session() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        for (first, state, value) in [
            ("null", OK, "11"),
            ("perform pg_advisory_lock(1)", "40001", "12"),
            ("execute 'prepare p as select'", "40001", "13"),
        ] {
            must(&a, &format!("begin; {}", add(1))).await;
            let block = format!(
                "do $$ declare n int; begin {first}; select v into n from t where k = 1;
                 update t set v = n + 10 where k = 1; end $$"
            );
            assert_eq!(after_wait(&b, &block, &a, "commit").await, state);
            assert_eq!(column(&a, "select v from t where k = 1").await, value);
        }
        must(&a, "create sequence runs").await;
        let raises = "do $$ begin perform nextval('runs'); raise sqlstate '40001'; end $$";
        assert_eq!(a.state(raises).await, "40001");
        assert_eq!(column(&a, "select nextval('runs')").await, "2");
    });
}

#[test]
fn a_cancelled_with_statement_does_not_swallow_later_writes() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLE).await;
        must(
            &sql,
            "begin; savepoint s; set local statement_timeout = '200ms'",
        )
        .await;
        let slow = "with new as (insert into t values (4, 0) returning k) select pg_sleep(30)";
        assert_eq!(sql.state(slow).await, "57014");
        must(&sql, "rollback to s").await;
        must(&sql, "insert into t values (5, 0); commit").await;
        assert_eq!(column(&sql, "select k from t where k > 3").await, "5");
    });
}

#[test]
fn a_statement_that_has_waited_stores_later_numbers() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(
            &a,
            "create sequence s; create table log (id serial, who text)",
        )
        .await;
        let stamp = "update t set v = nextval('s') where k = 1";
        must(&a, &format!("begin; {}", add(1))).await;
        assert_eq!(
            after_wait(&b, stamp, &a, &format!("{stamp}; commit")).await,
            OK
        );
        assert_eq!(
            column(&a, "select v > currval('s') from t where k = 1").await,
            "t"
        );
        for rows in ["values ('b')", "select 'b' from t where k = 1"] {
            must(&a, "begin; truncate log").await;
            let insert = format!("insert into log (who) {rows}");
            assert_eq!(
                after_wait(
                    &b,
                    &insert,
                    &a,
                    "insert into log (who) values ('a'); commit"
                )
                .await,
                OK
            );
            assert_eq!(column(&a, "select who from log order by id").await, "a b");
        }
    });
}

#[test]
fn a_wait_changes_neither_lastval_nor_the_next_number() {
    run(async {
        let node = Node::start();
        let setup = "create sequence s start 100; create table child (parent bigint, id serial)";
        let (a, b) = (node.sql_after(setup).await, node.sql().await);
        must(&b, "select nextval('s')").await;
        must(&a, "begin; lock child").await;
        assert_eq!(
            after_wait(
                &b,
                "insert into child (parent) values (lastval())",
                &a,
                "commit"
            )
            .await,
            OK
        );
        assert_eq!(column(&a, "table child").await, "100|1");
    });
}

const MANY_PARENTS: &str =
    "create table p (id int primary key); insert into p select generate_series(1, 2000);
    create table c (p int references p on delete cascade)";

#[test]
fn a_deletion_of_many_parents_commits_after_it_has_waited_for_a_child() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(MANY_PARENTS).await, node.sql().await);
        must(&b, "begin; insert into c values (5)").await;
        assert_eq!(
            after_wait(
                &a,
                "begin; delete from p where id > 0; commit",
                &b,
                "commit"
            )
            .await,
            OK
        );
        assert_eq!(column(&a, "select count(*) from c").await, "0");
    });
}

#[test]
fn a_child_locks_its_parent_among_thousands_and_again_after_a_rollback() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(MANY_PARENTS).await, node.sql().await);
        for inserts in [
            "insert into c select generate_series(1, 2000)",
            "savepoint s; insert into c values (1999); rollback to s; insert into c values (1999)",
        ] {
            must(&b, &format!("begin; {inserts}")).await;
            let lock = "begin; select from p where id = 1999 for update; commit";
            assert_eq!(after_wait(&a, lock, &b, "commit").await, OK);
        }
    });
}
