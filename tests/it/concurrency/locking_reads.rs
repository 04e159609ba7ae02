//! A locking clause makes a transaction no less safe, and an error is a read.

use harness::Sql;

use crate::concurrency::write_locks::{OK, after_wait, must};
use crate::support::node::{Node, column, run};

async fn two_sessions(node: &Node, setup: &str) -> (Sql, Sql) {
    (node.sql_after(setup).await, node.sql().await)
}

/// Both sessions begin and run their query. Then each writes and commits. Returns the second one's
/// SQLSTATE.
async fn skew(a: &Sql, b: &Sql, queries: [&str; 2], writes: [&str; 2]) -> String {
    must(a, &format!("begin; {}", queries[0])).await;
    must(b, &format!("begin; {}", queries[1])).await;
    must(a, &format!("{}; commit", writes[0])).await;
    let state = b.state(&format!("{}; commit", writes[1])).await;
    must(b, "rollback").await;
    state
}

#[test]
fn a_locking_query_sees_phantoms() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(
            &node,
            "create table seat (id int primary key, room int, name text)",
        )
        .await;
        for query in [
            "select id from seat where room = 7 for share",
            "select id from seat where room = 7 for key share",
            "select id from seat where name like 'x%' for share",
            "select id from seat order by id desc limit 1 for share",
        ] {
            must(&a, "delete from seat; insert into seat values (1, 7, 'x')").await;
            let writes = [
                "insert into seat values (2, 7, 'x')",
                "insert into seat values (3, 7, 'x')",
            ];
            assert_eq!(skew(&a, &b, [query; 2], writes).await, "40001", "{query}");
        }
        // A LIMIT that is not filled shows all rows.
        must(
            &a,
            "delete from seat; insert into seat values (1, 7, 'x'), (2, 8, 'x')",
        )
        .await;
        let queries = [7, 8]
            .map(|room| format!("select id from seat where room = {room} limit 5 for update"));
        let writes = [
            "insert into seat values (3, 8, 'x')",
            "insert into seat values (4, 7, 'x')",
        ];
        assert_eq!(
            skew(&a, &b, [&queries[0], &queries[1]], writes).await,
            "40001"
        );
    });
}

#[test]
fn the_inputs_of_views_are_checked_in_full() {
    run(async {
        let node = Node::start();
        let setup = "create table acct (id int primary key, owner int, n int);
            create view plain as select owner, sum(n) total from acct group by owner;
            create materialized view maintained as select owner, sum(n) total from acct group by owner";
        let (a, b) = two_sessions(&node, setup).await;
        for view in ["plain", "maintained"] {
            for clause in [
                "for update of acct",
                "limit 1 for update of acct",
                "for update of acct skip locked",
            ] {
                must(
                    &a,
                    "delete from acct; insert into acct values (1, 1, 50), (2, 1, 50)",
                )
                .await;
                let queries = [1, 2].map(|id| {
                    format!(
                        "select total from acct join {view} using (owner) where id = {id} {clause}"
                    )
                });
                let writes = [
                    "update acct set n = n - 100 where id = 1",
                    "update acct set n = n - 100 where id = 2",
                ];
                assert_eq!(
                    skew(&a, &b, [&queries[0], &queries[1]], writes).await,
                    "40001",
                    "{view} {clause}"
                );
            }
        }
    });
}

#[test]
fn a_query_with_a_coarse_predicate_is_repeated() {
    run(async {
        let node = Node::start();
        let setup = "create table t (id int primary key, name text); create table u (id int primary key, n int);
            insert into t values (1, 'ann'), (2, 'bob'); insert into u values (1, 0)";
        let (a, b) = two_sessions(&node, setup).await;
        let query = "begin; select * from t where name like 'a%' for update";
        must(&a, query).await;
        must(&b, "insert into t values (3, 'cid'); update u set n = 1").await;
        // The block moves for this statement, and again for its commit.
        must(
            &a,
            "update u set n = n + 1 where id = 1; update t set name = 'amy' where id = 1",
        )
        .await;
        must(&b, "insert into t values (4, 'dan')").await;
        must(&a, "commit").await;
        assert_eq!(column(&a, "select n from u").await, "2");

        // The same number of rows is not the same answer.
        must(
            &a,
            "begin; select t.id, u.n from t, u where name like 'a%' for update of t",
        )
        .await;
        must(&b, "update u set n = 7").await;
        assert_eq!(
            a.state("update t set name = 'al' where id = 1; commit")
                .await,
            "40001"
        );
    });
}

#[test]
fn queue_reads_conflict_with_neither_producers_nor_other_workers() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(&node, "create table job (id int primary key, done bool); insert into job values (5, false), (6, false)").await;
        for (clause, urgent) in [("for update", 1), ("for no key update skip locked", 0)] {
            must(&a, "begin").await;
            let id = column(
                &a,
                &format!("select id from job where not done order by id limit 1 {clause}"),
            )
            .await;
            must(&b, &format!("insert into job values ({urgent}, false)")).await;
            must(
                &a,
                &format!("update job set done = true where id = {id}; commit"),
            )
            .await;
        }
    });
}

#[test]
fn a_failed_statement_is_a_read() {
    run(async {
        let node = Node::start();
        let setup = "create table p (id int primary key); create table c (id int primary key, p int references p);
            create table r (p int references p on delete restrict); create table parked (id int); create table s (v text)";
        let (a, b) = two_sessions(&node, setup).await;
        for (before, fails, repair) in [
            (
                "select",
                "insert into c values (1, 1)",
                "insert into p values (1)",
            ),
            (
                "insert into c values (1, 1)",
                "delete from p where id = 1",
                "delete from c",
            ),
            (
                "insert into r values (1)",
                "delete from p where id = 1",
                "delete from r",
            ),
            (
                "insert into s values ('x')",
                "alter table s alter v type int using v::int",
                "delete from s",
            ),
            (
                "insert into s values ('x')",
                "alter table s add check (v <> 'x')",
                "delete from s",
            ),
        ] {
            must(&a, before).await;
            must(&a, "begin; savepoint s").await;
            assert_ne!(a.state(fails).await, OK);
            must(&a, "rollback to s; insert into parked values (1)").await;
            must(&b, &format!("begin; {repair}; delete from parked; commit")).await;
            assert_eq!(a.state("commit").await, "40001", "{fails}");
        }
    });
}

#[test]
fn key_share_allows_updates_of_other_columns() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(&node, "create table p (id int primary key, v int); create table log (n int); insert into p values (1, 0)").await;
        must(&a, "begin; select id from p where id = 1 for key share").await;
        let locks = "begin; select * from p where id = 1 for update; update p set v = v + 10 where id = 1; commit";
        assert_eq!(
            after_wait(&b, locks, &a, "update p set v = v + 1 where id = 1; commit").await,
            OK
        );

        must(&a, "begin; select id from p where id = 1 for key share").await;
        must(&b, "update p set v = v + 100 where id = 1").await;
        assert_eq!(
            after_wait(
                &b,
                "update p set id = 2",
                &a,
                "insert into log values (1); commit"
            )
            .await,
            OK
        );

        // A query that has seen the other columns keeps them from changing.
        must(&a, "begin; select v from p where id = 2 for key share").await;
        assert_eq!(
            after_wait(
                &b,
                "update p set v = v + 1000",
                &a,
                "insert into log values (1); commit"
            )
            .await,
            OK
        );
        assert_eq!(column(&a, "select v from p").await, "1111");
    });
}

#[test]
fn an_update_that_has_waited_for_another_lock_passes_key_share() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(
            &node,
            "create table p (id int primary key, v int); insert into p values (1, 0)",
        )
        .await;
        let _sharer = node
            .sql_after("begin; select id from p where id = 1 for key share")
            .await;
        must(&b, "set lock_timeout = '20s'").await;
        for mode in ["share", "no key update"] {
            must(
                &a,
                &format!("begin; select v from p where id = 1 for {mode}"),
            )
            .await;
            assert_eq!(
                after_wait(&b, "update p set v = v + 1 where id = 1", &a, "commit").await,
                OK
            );
        }
        assert_eq!(column(&a, "select v from p").await, "2");
    });
}

#[test]
fn a_child_waits_for_the_lock_on_its_parent() {
    run(async {
        let node = Node::start();
        let setup = "create table p (id int primary key, code text unique);
            create table c (p int references p on delete cascade, code text references p (code) on delete cascade)";
        let (a, b) = two_sessions(&node, setup).await;
        for sql in [&a, &b] {
            must(sql, "set clusterd.isolation = 'read committed'").await;
        }
        for insert in [
            "insert into c values (1, null)",
            "insert into c values (null, 'x')",
            "begin; insert into c values (1, null)",
        ] {
            must(&a, "insert into p values (1, 'x')").await;
            must(
                &a,
                "begin; select from p where id = 1 for update; select from c",
            )
            .await;
            assert_eq!(
                after_wait(&b, insert, &a, "delete from p where id = 1; commit").await,
                "23503",
                "{insert}"
            );
            must(&b, "rollback").await;
        }
    });
}

#[test]
fn a_statement_cannot_refer_to_a_key_that_it_removes() {
    run(async {
        let node = Node::start();
        let setup = "create table p (id int primary key); insert into p values (1);
            create table c (id int, p int references p on delete cascade on update set null);
            create table tree (id int primary key, up int references tree on delete cascade); insert into tree values (1, null)";
        let sql = node.sql_after(setup).await;
        for statement in [
            "with gone as (delete from p where id = 1) insert into c values (5, 1)",
            "with moved as (update p set id = 2) insert into c values (5, 1)",
            "merge into tree using (values (5), (1)) s (id) on tree.id = s.id when matched then delete when not matched then insert values (s.id, 1)",
        ] {
            assert_eq!(sql.state(statement).await, "23503", "{statement}");
        }
        must(&sql, "with gone as (delete from p where id = 1), new as (insert into p values (2)) insert into c values (5, 2)").await;
    });
}

#[test]
fn rows_without_a_key_are_locked_beside_open_inserts() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(
            &node,
            "create table job (n int); insert into job values (1)",
        )
        .await;
        must(&a, "begin; insert into job values (2)").await;
        must(&b, "begin").await;
        assert_eq!(
            column(&b, "select n from job for update skip locked").await,
            "1"
        );
        assert_eq!(
            after_wait(&a, "commit", &b, "delete from job where n = 1; commit").await,
            OK
        );
        assert_eq!(column(&a, "select n from job").await, "2");
    });
}

#[test]
fn rows_that_a_locking_query_has_only_joined_are_checked() {
    run(async {
        let node = Node::start();
        let setup =
            "create table f (id int primary key, parent int, v int); create table log (n int);
            insert into f values (1, 2, 0), (2, null, 0)";
        let (a, b) = two_sessions(&node, setup).await;
        let finds_nothing = "with s as (select b.id from f a, f b where a.id = 1 and b.id = a.parent for update of a)
            update f set v = 1 where id in (select id from s) and v = 5";
        let queries = ["select count(*) from log", finds_nothing];
        let writes = [
            "update f set v = 5 where id = 2",
            "insert into log values (1)",
        ];
        assert_eq!(skew(&a, &b, queries, writes).await, "40001");
    });
}

#[test]
fn a_query_is_not_repeated_with_other_settings() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(
            &node,
            "create table shift (id int primary key, at timestamptz)",
        )
        .await;
        let query = "set local timezone = 'UTC'; select id from shift where at::date = '2026-01-01' for share;
            set local timezone = 'Asia/Tokyo'";
        let writes = [
            "insert into shift values (1, '2026-01-01 20:00+00')",
            "insert into shift values (2, '2026-01-01 20:00+00')",
        ];
        assert_eq!(skew(&a, &b, [query; 2], writes).await, "40001");
    });
}

#[test]
fn children_wait_for_parents_without_a_primary_key_and_for_one_of_many() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        for sql in [&a, &b] {
            must(sql, "set clusterd.isolation = 'read committed'").await;
        }
        for (key, first_child) in [("unique", 1500), ("primary key", 1)] {
            let setup = format!(
                "create table p (id int {key}); create table c (p int references p (id) on delete cascade);
                 insert into p select generate_series(1, 1500)"
            );
            must(&a, &setup).await;
            must(&a, "begin; select from p where id = 1500 for update").await;
            let insert = format!("insert into c select generate_series({first_child}, 1500)");
            let state = after_wait(&b, &insert, &a, "delete from p where id = 1500; commit").await;
            assert_eq!(state, "23503", "{key}");
            must(&a, "drop table c, p").await;
        }
    });
}

#[test]
fn rows_without_a_key_are_shared_at_level_2() {
    run(async {
        let node = Node::without_table_locks();
        let (a, b) = two_sessions(&node, "create table t (v int); insert into t values (1)").await;
        must(&a, "begin; select * from t for share").await;
        assert_eq!(b.state("begin; select * from t for share nowait").await, OK);
    });
}

#[test]
fn commits_that_repeat_their_queries_do_not_deadlock() {
    run(async {
        let node = Node::start();
        let _setup = node
            .sql_after("create table seat (id int primary key, name text)")
            .await;
        let book = async |client: u32| {
            let sql = node.sql().await;
            for id in (0..25).map(|n| client * 100 + n) {
                must(
                    &sql,
                    "begin; select id from seat where name like '%x' for share",
                )
                .await;
                must(&sql, &format!("insert into seat values ({id}, 'y')")).await;
                let state = sql.state("commit").await;
                assert!(state == OK || state == "40001", "{state}");
            }
        };
        futures::future::join_all((0..6).map(book)).await;
    });
}

#[test]
fn an_insert_locks_its_parent_at_once() {
    run(async {
        let node = Node::start();
        let setup = "create table p (id int primary key); create table c (p int references p); insert into p values (1)";
        let (a, b) = two_sessions(&node, setup).await;
        must(&a, "begin").await;
        must(&a, "insert into c values (1)").await;
        assert_eq!(
            after_wait(
                &b,
                "begin; select from p where id = 1 for update",
                &a,
                "commit"
            )
            .await,
            OK
        );
    });
}

#[test]
fn a_phantom_in_a_table_without_a_key_is_no_deadlock() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(
            &node,
            "create table seat (room int); insert into seat values (7)",
        )
        .await;
        for sql in [&a, &b] {
            must(
                sql,
                "begin; select from seat where room = 7 for share; insert into seat values (7)",
            )
            .await;
        }
        let mut states = <[String; 2]>::from(tokio::join!(a.state("commit"), b.state("commit")));
        states.sort();
        assert_eq!(states, [OK, "40001"]);
    });
}

#[test]
fn a_table_lock_that_was_rolled_back_is_no_read() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(&node, "create table t (n int)").await;
        must(&a, "begin; savepoint s; lock t; rollback to s").await;
        must(&b, "insert into t values (1)").await;
        must(&a, "insert into t values (2); commit").await;
    });
}
