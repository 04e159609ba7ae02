//! DDL and LOCK TABLE wait for writers, and writers for them.

use futures::SinkExt;
use futures::future::join_all;
use harness::Sql;
use std::cell::Cell;
use std::time::Duration;

use crate::concurrency::locks::waiting;
use crate::concurrency::write_locks::{OK, TABLE, after_wait, must};
use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, column, run};

const MIGRATIONS: [&str; 6] = [
    "alter table t alter v type bigint",
    "alter table t add check (v >= 0)",
    "create unique index on t (k, v)",
    "create unique index concurrently on t (v, k)",
    "alter table t add foreign key (k) references t",
    "alter table t add column w serial",
];

#[test]
fn ddl_waits_for_open_writers_and_sees_their_rows() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        for (migration, key) in MIGRATIONS.into_iter().zip(10..) {
            must(&a, &format!("begin; insert into t values ({key}, 1)")).await;
            assert_eq!(
                after_wait(&b, migration, &a, "commit").await,
                OK,
                "{migration}"
            );
        }
        for write in [
            "insert into t values (20, 99)",
            "update t set v = 99 where k = 1",
        ] {
            must(&a, &format!("begin; {write}")).await;
            let check = "begin; alter table t add check (v < 99); commit";
            assert_eq!(after_wait(&b, check, &a, "commit").await, "23514");
            must(&b, "rollback; delete from t where v = 99").await;
        }
        for ddl in [
            "create table c (k int references t)",
            "drop table t cascade",
        ] {
            must(&a, "begin; update t set v = 1 where k = 1000").await;
            assert_eq!(
                after_wait(
                    &b,
                    ddl,
                    &a,
                    "insert into t select max(k) + 1, 0 from t; commit"
                )
                .await,
                OK,
                "{ddl}"
            );
        }
    });
}

#[test]
fn writers_wait_for_ddl_and_readers_do_not() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        for (write, key) in [
            "insert into t (k, v) values (KEY, 1)",
            "begin; insert into t (k, v) values (KEY, 1); commit",
            "update t set v = KEY where k = 1",
            "begin; update t set v = KEY where k = 1; commit",
            "begin; select k from t limit 1 for update skip locked; delete from t where k = 10; commit",
        ]
        .into_iter()
        .zip(10..)
        {
            must(&a, &format!("begin; alter table t add c{key} int, alter v type numeric({key})")).await;
            assert_eq!(column(&b, "select v from t where k = 2").await, "0");
            let write = write.replace("KEY", &key.to_string());
            assert_eq!(after_wait(&b, &write, &a, "commit").await, OK, "{write}");
        }
        assert_eq!(
            column(&a, "select k, v from t order by k").await,
            "1|13 2|0 3|0 11|1"
        );
    });
}

#[test]
fn an_index_that_is_not_unique_neither_waits_nor_fails_writers() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, "begin; update t set v = 1 where k = 1").await;
        for ddl in [
            "create index on t (v)",
            "create index i on t (v desc) where k > 1",
            "drop index i",
        ] {
            must(&b, ddl).await;
        }
        must(&a, "commit").await;
    });
}

#[test]
fn a_restart_waits_for_those_who_have_drawn_numbers() {
    run(async {
        let node = Node::start();
        let (a, b) = (
            node.sql_after("create table t (id serial, v int)").await,
            node.sql().await,
        );
        for (draw, end) in [
            ("insert into t (v) values (1)", "commit"),
            (
                "select nextval('t_id_seq')",
                "insert into t values (currval('t_id_seq'), 1); commit",
            ),
        ] {
            must(&a, &format!("begin; {draw}")).await;
            assert_eq!(
                after_wait(&b, "truncate t restart identity", &a, end).await,
                OK
            );
            must(&b, "insert into t (v) values (2)").await;
            assert_eq!(column(&a, "select * from t").await, "1|2");
        }
        must(&a, "begin; insert into t (v) values (1)").await;
        assert_eq!(
            after_wait(&b, "alter sequence t_id_seq restart 50", &a, "commit").await,
            OK
        );
    });
}

#[test]
fn waits_for_tables_are_shown_and_time_out_both_ways() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        let alter = "alter table t add w int";
        must(&a, "begin; insert into t values (4, 0)").await;
        let shown = async {
            waiting(&a, 1).await;
            let locks = "select mode, granted, pg_blocking_pids(pid) = array[pg_backend_pid()] from pg_locks where relation = 't'::regclass order by mode";
            assert_eq!(
                column(&a, locks).await,
                "AccessExclusiveLock|f|t RowExclusiveLock|t|f"
            );
            must(
                &a,
                "select pg_cancel_backend(pid) from pg_locks where not granted",
            )
            .await;
        };
        assert_eq!(tokio::join!(b.state(alter), shown).0, "57014");
        must(&b, "set lock_timeout = '20ms'").await;
        for statement in [
            alter,
            "truncate t",
            "create unique index concurrently on t (v, k)",
            "begin; lock t in share mode nowait",
        ] {
            assert_eq!(b.state(statement).await, "55P03", "{statement}");
        }
        must(&b, "rollback").await;
        must(&a, &format!("savepoint s; {alter}")).await;
        for statement in [
            "insert into t values (5, 0)",
            "begin; delete from t where k = 1",
        ] {
            assert_eq!(b.state(statement).await, "55P03", "{statement}");
        }
        must(&a, "rollback to s").await;
        must(&b, "rollback").await;
        // This waits for the manager to hear of the rollback, however long that takes.
        must(&b, "reset lock_timeout; insert into t values (5, 0)").await;
        must(&a, "commit").await;
    });
}

#[test]
fn new_writers_do_not_pass_ddl_that_waits() {
    run(async {
        let node = Node::start();
        let (a, b, c) = (
            node.sql_after(TABLE).await,
            node.sql().await,
            node.sql().await,
        );
        must(&a, "begin; insert into t values (4, 0)").await;
        let late = async {
            waiting(&a, 1).await;
            must(&c, "set lock_timeout = '20ms'").await;
            let state = c.state("insert into t values (5, 0)").await;
            must(&a, "commit").await;
            state
        };
        let (altered, inserted) = tokio::join!(b.state("alter table t add w int"), late);
        assert_eq!([altered, inserted], [OK, "55P03"]);
    });
}

#[test]
fn the_last_pass_finds_a_duplicate_that_was_committed_while_it_waited() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, "update t set v = k").await;
        must(&a, "begin; insert into t values (4, 1)").await;
        let create = "create unique index concurrently on t (v)";
        let late = async {
            // Writers get their turn although the statement cannot have its lock.
            waiting(&a, 1).await;
            must(&node.sql().await, "insert into t values (5, 5)").await;
            waiting(&a, 1).await;
            must(&a, "commit").await;
        };
        assert_eq!(tokio::join!(b.state(create), late).0, "23505");
    });
}

#[test]
fn validating_a_constraint_excludes_ddl_but_no_writer() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(
            &a,
            "alter table t add gone int; alter table t drop gone; \
             create table p (k int primary key); insert into p values (0), (1), (2), (3); \
             alter table t add constraint small check (v < 9) not valid, \
             add constraint known foreign key (v) references p not valid; set lock_timeout = '5s'",
        )
        .await;
        must(
            &a,
            "begin; alter table t validate constraint small, validate constraint known",
        )
        .await;
        must(&b, "set lock_timeout = '20ms'").await;
        assert_eq!(
            b.state("alter table t drop constraint small").await,
            "55P03"
        );
        must(&b, "insert into t values (4, 1)").await;
        must(&b, "begin; update t set v = 2; delete from p where k = 3").await;
        must(&a, "commit").await;
        must(&b, "commit").await;
        assert_eq!(
            column(
                &a,
                "select convalidated from pg_constraint where conname in ('small', 'known')"
            )
            .await,
            "t t"
        );
    });
}

#[test]
fn ddl_collects_the_locks_that_other_nodes_have_granted() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        must(&sql[0], TABLE).await;
        for (writer, key) in [0, 1, 2].into_iter().zip([10, 20, 30]) {
            // After the first of these, the node grants the table's lock itself.
            for key in key..key + 5 {
                must(
                    &sql[writer],
                    &format!("begin; insert into t values ({key}, 0); commit"),
                )
                .await;
            }
            must(
                &sql[writer],
                &format!("begin; insert into t values (-{key}, 0)"),
            )
            .await;
            let other = &sql[(writer + 1) % 3];
            let pid = column(&sql[writer], "select pg_backend_pid()").await;
            let shown = format!("select mode from pg_locks where pid = {pid}");
            assert_eq!(column(other, &shown).await, "RowExclusiveLock");
            assert_eq!(other.state("begin; lock t nowait").await, "55P03");
            must(other, "rollback").await;
            let alter = format!("alter table t add c{key} int");
            assert_eq!(after_wait(other, &alter, &sql[writer], "commit").await, OK);
        }
    });
}

#[test]
fn a_deadlock_of_a_row_a_table_and_an_advisory_lock_is_found_across_nodes() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        must(&sql[0], &format!("{TABLE}; create table u (k int)")).await;
        let locks = [
            "update t set v = 1 where k = 1",
            "lock u",
            "select pg_advisory_xact_lock(1)",
        ];
        for (sql, lock) in sql.iter().zip(locks) {
            must(sql, &format!("begin; {lock}")).await;
        }
        let next = async |(sql, at): (&Sql, usize)| {
            let state = sql.state(locks[at]).await;
            must(sql, "commit").await;
            state
        };
        let mut states = join_all(sql.iter().zip([1, 2, 0]).map(next)).await;
        states.sort();
        assert_eq!(states, [OK, OK, "40P01"]);
    });
}

#[test]
fn migrations_commit_beside_writers_of_three_nodes() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let (sql, admin) = (sessions(&mesh).await, mesh.sql(1).await.expect("a session"));
        must(&admin, "create table t (k int primary key, v int); insert into t select g, 0 from generate_series(1, 5000) g").await;
        let (is_done, written) = (Cell::new(false), Cell::new(0));
        let write = async |(sql, node): (&Sql, u32)| {
            for key in (10_000 + node..).step_by(3).take_while(|_| !is_done.get()) {
                let insert = format!("insert into t (k, v) values ({key}, 1)");
                let block = format!(
                    "begin; update t set v = v + 1 where k = {}; {insert}; commit",
                    1 + key % 2
                );
                must(sql, if key % 2 == 0 { &insert } else { &block }).await;
                written.set(written.get() + 1);
            }
        };
        let migrate = async {
            for migration in MIGRATIONS {
                must(&admin, migration).await;
                must(
                    &admin,
                    &format!("begin; {}; commit", migration.replace(" w ", " x ")),
                )
                .await;
            }
            is_done.set(true);
        };
        tokio::join!(join_all(sql.iter().zip(0..).map(write)), migrate);
        assert_eq!(
            column(&admin, "select count(*) - 5000 from t").await,
            written.get().to_string()
        );
    });
}

#[test]
#[ignore = "slow"]
fn locks_outlast_the_leader_and_end_with_their_gateway() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        must(&sql[0], TABLE).await;
        let leader = mesh.roles(0, None).await.expect("roles").env_leader;
        let leader = mesh.place(leader).expect("a node");
        let [holder, waiter] = [1, 2].map(|offset| (leader + offset) % 3);
        must(
            &sql[holder],
            "begin; alter table t alter v type bigint; select pg_advisory_lock(1)",
        )
        .await;
        let failover = async {
            waiting(&sql[holder], 1).await;
            mesh.node_mut(leader).kill9();
            let observer = mesh.sql(holder).await.expect("a session");
            must(&observer, "create temporary table has_leader ()").await;
            waiting(&observer, 1).await;
            must(&sql[holder], "commit").await;
        };
        tokio::join!(
            must(&sql[waiter], "begin; update t set v = 5; commit"),
            failover
        );
        assert_eq!(
            column(&sql[waiter], "select v, pg_typeof(v) from t where k = 1").await,
            "5|bigint"
        );
        assert_eq!(
            column(&sql[waiter], "select pg_try_advisory_lock(1)").await,
            "f"
        );

        mesh.spawn(leader).expect("a start");
        mesh.wait_whole(Duration::from_secs(60))
            .await
            .expect("three nodes");
        must(&sql[holder], "begin; alter table t drop v").await;
        let dies = async {
            waiting(&sql[holder], 1).await;
            mesh.node_mut(holder).kill9();
        };
        tokio::join!(must(&sql[waiter], "update t set v = 1"), dies);
    });
}

#[test]
#[ignore = "slow"]
fn a_lock_without_a_majority_is_no_commit_of_unknown_outcome() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        must(&sql[0], TABLE).await;
        let leader = mesh.roles(0, None).await.expect("roles").env_leader;
        let leader = mesh.place(leader).expect("a node");
        must(&sql[leader], "begin; select from t where k = 2").await;
        (1..3).for_each(|offset| mesh.pause((leader + offset) % 3));
        assert_eq!(
            sql[leader]
                .state("select from t where k = 1 for update")
                .await,
            "57P03"
        );
    });
}

#[test]
#[ignore = "slow"]
fn a_thousand_writers_wait_for_one_migration() {
    run(async {
        let node = Node::start();
        let admin = node.sql_after(TABLE).await;
        let mut writers = vec![];
        for _ in 0..1000 {
            writers.push(node.sql().await);
        }
        must(&admin, "begin; alter table t alter v type bigint").await;
        let write =
            async |sql: &Sql| must(sql, "begin; update t set v = v + 1 where k = 1; commit").await;
        let commit = async {
            waiting(&admin, 1000).await;
            must(&admin, "commit").await;
        };
        tokio::join!(join_all(writers.iter().map(write)), commit);
        assert_eq!(column(&admin, "select v from t where k = 1").await, "1000");
    });
}

#[test]
fn a_refused_commit_leaves_no_locks_beside_an_advisory_lock() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, "select pg_advisory_lock(1)").await;
        assert_eq!(a.state("insert into t values (1, 1)").await, "23505");
        must(&b, "set lock_timeout = '20s'").await;
        assert_eq!(b.state(MIGRATIONS[0]).await, OK);
    });
}

#[test]
fn a_large_update_keeps_its_gate_until_it_has_committed() {
    run(async {
        let node = Node::start();
        let setup = "create table w (k serial primary key, v int, pad text);
            insert into w (v, pad) select 0, repeat('x', 2000) from generate_series(1, 400)";
        let (sql, is_done) = (node.sql_after(setup).await, Cell::new(false));
        let insert = async || {
            let sql = node.sql().await;
            while !is_done.get() {
                must(&sql, "insert into w (v) values (0)").await;
            }
        };
        let update = async {
            must(&sql, "set statement_timeout = '60s'").await;
            let state = sql.state("update w set v = v + 1").await;
            is_done.set(true);
            state
        };
        assert_eq!(tokio::join!(insert(), insert(), update).2, OK);
    });
}

#[test]
fn a_migration_sees_new_rows_after_unrelated_ddl() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, "begin; create table made (n int)").await;
        must(&b, "insert into t values (4, 4)").await;
        must(&b, "create temp table unrelated (n int)").await;
        must(&a, "alter table t alter v type bigint; commit").await;
        assert_eq!(column(&b, "select sum(v) from t").await, "4");

        must(&a, "begin; update t set v = 1 where k = 1").await;
        let create = "begin; create table child (k int references t)";
        assert_eq!(after_wait(&b, create, &a, "commit").await, OK);
        must(&b, "insert into child values (1); commit").await;
    });
}

#[test]
fn read_committed_sees_new_rows_after_a_failed_alter() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, "set clusterd.isolation = 'read committed'").await;
        must(&a, "begin; savepoint s").await;
        assert_eq!(a.state("alter table t add check (v > 0)").await, "23514");
        must(&a, "rollback to s").await;
        must(&b, "insert into t values (4, 4)").await;
        assert_eq!(column(&a, "select count(*) from t").await, "4");
        must(&a, "update t set v = 5 where k = 4; commit").await;
    });
}

#[test]
fn a_deadlock_refuses_the_request_that_closes_it_and_not_the_migration() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(
            &a,
            "create table u (k int primary key, v int); insert into u values (1, 0)",
        )
        .await;
        must(&a, "begin; update t set v = 1 where k = 1").await;
        must(&b, "begin; update u set v = 1").await;
        let close = async {
            waiting(&a, 1).await;
            a.state("update u set v = 2").await
        };
        let states = tokio::join!(b.state("create unique index on t (k, v)"), close);
        assert_eq!(states, (OK.to_owned(), "40P01".to_owned()));
    });
}

#[test]
fn ddl_waits_for_a_copy_that_is_receiving_rows() {
    run(async {
        let node = Node::start();
        let (a, b, watcher) = (
            node.sql_after(TABLE).await,
            node.sql().await,
            node.sql().await,
        );
        let sink = a.client().copy_in("copy t from stdin").await.expect("COPY");
        futures::pin_mut!(sink);
        let copy = async {
            waiting(&watcher, 1).await;
            sink.send(bytes::Bytes::from("4\t4\n"))
                .await
                .expect("a row");
            sink.finish().await.expect("the commit")
        };
        assert_eq!(
            tokio::join!(b.state(MIGRATIONS[0]), copy),
            (OK.to_owned(), 1)
        );
    });
}

#[test]
fn writers_that_have_waited_use_the_new_type_of_a_column() {
    run(async {
        let node = Node::start();
        let setup = "create table t (s varchar(5), n int, at timestamp); insert into t values ('a', '1', '2026-01-01')";
        let (a, b) = (node.sql_after(setup).await, node.sql().await);
        must(&b, "prepare add as insert into t (s) values ($1)").await;
        let alter =
            "begin; alter table t alter s type text, alter n type text, alter at type timestamptz";
        must(&a, alter).await;
        let insert = "insert into t values ('b', '007', '2026-01-01 10:00+02')";
        assert_eq!(after_wait(&b, insert, &a, "commit").await, OK);
        must(&b, "execute add ('c')").await;
        assert_eq!(
            column(&b, "select s, n, at from t where s > 'a' order by s").await,
            "b|007|2026-01-01 08:00:00+00 c|NULL|NULL"
        );
    });
}

#[test]
fn a_statement_that_finds_no_row_waits_for_a_locked_table() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, "begin; truncate t").await;
        let insert = "insert into t values (3, 3) on conflict do nothing";
        assert_eq!(after_wait(&b, insert, &a, "commit").await, OK);
        must(
            &a,
            "begin; lock t in exclusive mode; insert into t values (4, 4)",
        )
        .await;
        assert_eq!(
            after_wait(&b, "update t set v = 0 where k = 4", &a, "commit").await,
            OK
        );
        assert_eq!(column(&b, "select k, v from t order by k").await, "3|3 4|0");
    });
}

#[test]
fn a_migration_that_has_read_the_catalog_passes_unrelated_ddl() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(
            &a,
            "begin; select relname from pg_class where relname = 't'",
        )
        .await;
        must(&b, "create temp table unrelated (n int)").await;
        must(&b, "insert into t values (4, 4)").await;
        must(&a, "alter table t add check (v >= 0); commit").await;

        // Without a write, a block that has seen newer rows still fails if its answer from the
        // catalog is outdated.
        must(
            &a,
            "begin; select relname from pg_class where relname = 'late'",
        )
        .await;
        must(&b, "create table late (n int)").await;
        must(&b, "insert into t values (5, 5)").await;
        must(&a, "lock t").await;
        assert_eq!(column(&a, "select count(*) from t").await, "5");
        assert_eq!(a.state("commit").await, "40001");
    });
}

#[test]
fn a_migration_that_has_watched_its_waiters_passes_unrelated_ddl() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(
            &a,
            "begin; alter table t add w int; select relation::regclass, mode from pg_locks; \
             select query from pg_stat_activity",
        )
        .await;
        must(&b, "create table u (n int)").await;
        must(&b, "begin; insert into u values (1)").await;
        must(&a, "commit").await;
    });
}

#[test]
#[ignore = "slow"]
fn a_migration_keeps_its_lock_while_its_gateway_stalls() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        must(&sql[0], &format!("{TABLE}; create table u as table t")).await;
        let leader = mesh.roles(0, None).await.expect("roles").env_leader;
        let leader = mesh.place(leader).expect("a node");
        let [stalled, other] = [1, 2].map(|offset| (leader + offset) % 3);
        let writer = mesh.sql(stalled).await.expect("a session");
        must(&writer, "begin; update u set v = 1").await;
        must(&sql[stalled], "begin; alter table t alter v type bigint").await;
        let stall = async {
            waiting(&sql[leader], 1).await;
            mesh.pause(stalled);
            // This ends when the leader has given up the gateway's stream.
            must(&sql[leader], "update u set v = 2").await;
            mesh.resume(stalled);
            // The restored lock does not expire.
            must(&sql[leader], "set lock_timeout = '6s'").await;
            assert_eq!(sql[leader].state("delete from t").await, "55P03");
            must(&sql[stalled], "commit").await;
        };
        tokio::join!(must(&sql[other], "insert into t values (4, 4)"), stall);
    });
}

#[test]
fn a_migration_goes_on_after_it_has_waited_for_another() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        for (n, level) in ["strict serializable", "read committed"]
            .into_iter()
            .enumerate()
        {
            must(
                &a,
                &format!(
                    "begin; create table other{n} (k int); alter table t add a{n} int default 1"
                ),
            )
            .await;
            must(&b, &format!("set clusterd.isolation = '{level}'")).await;
            must(&b, &format!("begin; create table own{n} (k serial primary key); insert into own{n} default values")).await;
            assert_eq!(
                after_wait(
                    &b,
                    &format!("alter table t add b{n} int default 2"),
                    &a,
                    "commit"
                )
                .await,
                OK
            );
            assert_eq!(column(&b, "select lastval()").await, "1");
            must(&b, &format!("insert into own{n} default values")).await;
            let both = format!("select k, a{n}, b{n} from t join own{n} using (k) order by k");
            assert_eq!(column(&b, &both).await, "1|1|2 2|1|2");
            must(&b, "commit").await;
            assert_eq!(column(&a, &both).await, "1|1|2 2|1|2");
        }
        must(&a, "begin; drop table t").await;
        must(&b, "begin; create table last (k int)").await;
        assert_eq!(after_wait(&b, "drop table t", &a, "commit").await, "42P01");
    });
}

#[test]
fn a_block_that_has_read_a_table_updates_it_under_a_new_constraint() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        for (migration, value, state) in [
            ("alter table t add check (v < 9)", 1, OK),
            ("alter table t add check (v < 5)", 7, "23514"),
            ("create unique index on t (v, k)", 2, OK),
            ("alter table t add w int", 3, "40001"),
            ("alter table t alter v type int using v + 1", 3, "40001"),
        ] {
            must(&b, "begin; select * from t where k = 1").await;
            must(&a, &format!("begin; {migration}")).await;
            let update = format!("update t set v = {value} where k = 1; commit");
            assert_eq!(
                after_wait(&b, &update, &a, "commit").await,
                state,
                "{migration}"
            );
            must(&b, "rollback").await;
        }
    });
}

#[test]
fn a_single_rewrite_does_not_start_again_after_unrelated_ddl() {
    run(async {
        let node = Node::start();
        let setup = "create table t as select generate_series(1, 20000) k; create sequence s";
        let (a, b) = (node.sql_after(setup).await, node.sql().await);
        // The rewrite draws its numbers before it reads the rows. A second run would draw again,
        // after the other session.
        let disturb = async {
            let has_begun = b.wait_for("select is_called from s", Duration::from_secs(60), |is| {
                is == "t"
            });
            has_begun.await.expect("a rewrite");
            must(
                &b,
                "select nextval('s'); create temporary table unrelated ()",
            )
            .await;
        };
        tokio::join!(
            must(&a, "alter table t add n int default nextval('s')"),
            disturb
        );
        assert_eq!(
            column(&a, "select min(n), count(distinct n) from t").await,
            "1|20000"
        );
        // The node's count of retries would not tell: the other session's DDL is retried if the
        // rewrite commits first.
        assert_eq!(column(&a, "select nextval('s')").await, "20002");
    });
}

#[test]
fn a_new_constraint_conflicts_with_the_replacement_of_its_function() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        let define = |name: &str, body: &str| {
            format!("create or replace function {name}(x int) returns int immutable return {body}")
        };
        for (migration, replaced, state) in [
            ("create unique index on t (f(k))", "f", "40001"),
            ("alter table t add check (f(k) > 0)", "g", "40001"),
            ("create unique index on t (f(k))", "h", OK),
        ] {
            for (name, body) in [("g", "x"), ("f", "g(x)"), ("h", "x")] {
                must(&b, &define(name, body)).await;
            }
            must(&a, &format!("begin; {migration}")).await;
            must(&b, &define(replaced, "0")).await;
            assert_eq!(a.state("commit").await, state, "{migration}, {replaced}");
        }
    });
}

#[test]
fn single_statements_wait_for_an_open_restart() {
    run(async {
        let node = Node::start();
        let (a, b) = (
            node.sql_after("create table t (id serial)").await,
            node.sql().await,
        );
        for draw in ["insert into t default values", "select nextval('t_id_seq')"] {
            must(
                &a,
                "begin; alter sequence t_id_seq restart 1; insert into t default values",
            )
            .await;
            assert_eq!(after_wait(&b, draw, &a, "commit").await, OK);
            assert_eq!(column(&b, "select lastval()").await, "2", "{draw}");
        }
    });
}

#[test]
fn a_migration_with_its_own_settings_passes_the_rewrite_of_another_table() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&b, "create table other as table t; create schema app").await;
        must(&a, "begin; create table made (n int); set search_path = app, public; set local lock_timeout = '9s'").await;
        must(&b, "alter table other alter v type bigint").await;
        must(&b, "insert into t values (4, 4)").await;
        must(&a, "alter table t add check (v >= 0); commit").await;
        assert_eq!(
            column(&a, "select count(*), current_schema from public.made").await,
            "0|app"
        );
    });
}

#[test]
fn a_writer_passes_changes_of_rights_that_it_does_not_need() {
    run(async {
        let node = Node::start();
        let (admin, writer) = (node.sql_after(TABLE).await, node.sql().await);
        must(&admin, "create role app; grant all on t to app").await;
        must(&writer, "set role app").await;
        must(&admin, "begin; alter table t add w int; create role other").await;
        assert_eq!(
            after_wait(
                &writer,
                "begin; update t set v = 1; commit",
                &admin,
                "commit"
            )
            .await,
            OK
        );
        for (change, state) in [
            ("grant select on t to other", OK),
            ("revoke update on t from app", "40001"),
        ] {
            must(&writer, "begin; update t set v = v + 1 where k = 1").await;
            must(&admin, change).await;
            assert_eq!(writer.state("commit").await, state, "{change}");
        }
    });
}
