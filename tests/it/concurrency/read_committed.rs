//! `clusterd.isolation = 'read committed'`.

use harness::Sql;

use crate::concurrency::write_locks::{OK, TABLE, after_wait, must};
use crate::support::node::{Node, column, run};

const VALUES: &str = "select v from t order by k";

async fn two_sessions(node: &Node) -> (Sql, Sql) {
    let first = node.sql().await;
    must(&first, TABLE).await;
    must(
        &first,
        "alter database clusterd set clusterd.isolation = 'read committed'",
    )
    .await;
    (node.sql().await, node.sql().await)
}

#[test]
fn each_statement_sees_what_is_committed_and_its_own_writes() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(&node).await;
        must(&a, "create materialized view total as select sum(v) from t").await;
        must(
            &a,
            "begin; table total; update t set v = 1 where k = 1; savepoint s",
        )
        .await;
        must(&b, "begin; update t set v = 2 where k = 2").await;
        assert_eq!(column(&a, VALUES).await, "1 0 0");
        must(&b, "create table later as select 9; commit").await;
        assert_eq!(column(&a, VALUES).await, "1 2 0");
        assert_eq!(column(&a, "select * from total, later").await, "3|9");
        must(&a, "delete from t where k = 1; rollback to s").await;
        assert_eq!(column(&a, VALUES).await, "1 2 0");
        must(&b, "begin; update t set v = 30 where k = 3").await;
        assert_eq!(
            after_wait(&a, "update t set v = v + 1", &b, "commit").await,
            OK
        );
        must(&b, "insert into t values (4, 4)").await;
        must(&a, "commit").await;
        assert_eq!(column(&b, VALUES).await, "2 3 31 4");

        must(&a, "begin; create temp table own as select 1 as n").await;
        must(&b, "create table unrelated (n int); update t set v = 7").await;
        must(&a, "update t set v = v + n from own; commit").await;
        assert_eq!(column(&b, VALUES).await, "8 8 8 8");
    });
}

#[test]
fn only_the_setting_gives_it_and_a_higher_level_wins() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(&node).await;
        for (setting, begin, levels) in [
            (
                "default",
                "begin read only",
                "read committed|read committed",
            ),
            (
                "default",
                "begin; commit and chain",
                "read committed|read committed",
            ),
            // pg_dump relies on this.
            (
                "default",
                "begin isolation level repeatable read",
                "repeatable read|strict serializable",
            ),
            (
                "'strict serializable'",
                "begin isolation level read committed",
                "repeatable read|strict serializable",
            ),
        ] {
            must(&a, &format!("set clusterd.isolation = {setting}")).await;
            must(&a, begin).await;
            let shown = "select current_setting('transaction_isolation'), current_setting('clusterd.isolation')";
            assert_eq!(column(&a, shown).await, levels, "{begin}");
            let before = column(&a, VALUES).await;
            must(&b, "update t set v = v + 1").await;
            let has_moved = column(&a, VALUES).await != before;
            assert_eq!(has_moved, levels.starts_with("read committed"), "{begin}");
            must(&a, "commit").await;
        }
    });
}

#[test]
fn keys_and_foreign_keys_wait_and_give_their_own_errors() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(&node).await;
        must(
            &a,
            "create table child (k int references t on delete cascade)",
        )
        .await;
        for (first, second, state) in [
            (
                "insert into t values (4)",
                "insert into t values (4)",
                "23505",
            ),
            (
                "insert into t values (5)",
                "insert into t values (5) on conflict do nothing",
                OK,
            ),
            (
                "delete from t where k = 1",
                "insert into child values (1)",
                "23503",
            ),
            (
                "update t set v = 5",
                "lock table t; update t set v = v + 1",
                OK,
            ),
            ("delete from t where k = 4", "insert into t values (4)", OK),
            ("lock table t", "update t set v = v + 1", OK),
            (
                "insert into child values (2)",
                "delete from t where k = 2",
                OK,
            ),
        ] {
            must(&a, &format!("begin; {first}")).await;
            must(&b, "begin").await;
            assert_eq!(
                after_wait(&b, second, &a, "commit").await,
                state,
                "{second}"
            );
            must(&b, "commit").await;
        }
        must(&a, "begin; update t set v = 1 where k = 3").await;
        must(&b, "insert into child values (3)").await;
        assert_eq!(b.state("begin; lock table t nowait").await, "55P03");
        must(&b, "rollback").await;
        must(&a, "commit").await;
        assert_eq!(column(&a, "table child").await, "3");
    });
}

#[test]
fn truncate_keeps_the_rows_of_later_writers() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(&node).await;
        must(&a, "begin; truncate t").await;
        assert_eq!(
            after_wait(&b, "insert into t values (9, 9)", &a, "commit").await,
            OK
        );
        assert_eq!(column(&a, VALUES).await, "9");
    });
}

#[test]
fn for_update_locks_in_a_do_block() {
    run(async {
        let node = Node::start();
        let (a, b) = two_sessions(&node).await;
        must(&a, "begin; update t set v = 10 where k = 1").await;
        let increment = "do $$ declare x int; begin
    select v into x from t where k = 1 for update; update t set v = x + 1 where k = 1; end $$";
        assert_eq!(after_wait(&b, increment, &a, "commit").await, OK);
        assert_eq!(column(&a, "select v from t where k = 1").await, "11");
    });
}
