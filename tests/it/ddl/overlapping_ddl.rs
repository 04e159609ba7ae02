//! A block and another session change the catalog and rows at the same time. No stored row may
//! break a rule afterwards.

use crate::support::node::{Node, all, run};

const SETUP: &str = "create type e as enum ('a', 'b'); create domain d as int; create domain positive as int check (value > 0);
    create type pair as (x d, y e); create table t (k int primary key, v int); insert into t values (1, 1);
    create table other (k int primary key); create table child (k int); insert into child values (1)";

const RENAME: &str = "alter type e rename value 'a' to 'z'";
const CHECK: &str = "alter domain d add check (value > 0)";
const SWAP_TABLES: &str = "alter table t rename to aside; alter table other rename to t; alter table aside rename to other";

/// Of these pairs, the one that commits second has to fail, whichever that is.
const EXCLUSIVE: [(&str, &str); 19] = [
    (
        RENAME,
        "create table n (x e); insert into n select x::e from unnest('{a}'::text[]) x",
    ),
    (
        RENAME,
        "create table n (x e[]); insert into n select array[x::e] from unnest('{a}'::text[]) x",
    ),
    (
        RENAME,
        "create table n (x pair); insert into n select (1, x::e)::pair from unnest('{a}'::text[]) x",
    ),
    (
        RENAME,
        "create table n as select x::e from unnest('{a}'::text[]) x",
    ),
    (RENAME, "alter table t add x e default 'a'"),
    (RENAME, "alter table t alter v type e using chr(96 + v)::e"),
    (CHECK, "create table n (x d); insert into n values (-1)"),
    (
        CHECK,
        "create domain over as d; create table n (x over); insert into n values (-1)",
    ),
    (
        CHECK,
        "create table n (x pair); insert into n select (-k, 'b')::pair from t",
    ),
    (CHECK, "alter table t add x d default -1"),
    (CHECK, "alter table t alter v type d using -v"),
    (
        "alter domain d set not null",
        "create table n (x d); insert into n values (null)",
    ),
    ("alter domain d set not null", "alter table t add x d"),
    (
        "alter table t alter v set not null",
        "insert into t values (2, null)",
    ),
    (
        "alter table t add check (v > 0)",
        "insert into t values (2, -1)",
    ),
    (
        "alter table t add unique (v)",
        "insert into t values (2, 1)",
    ),
    (
        "create unique index on t (abs(v))",
        "insert into t values (2, -1)",
    ),
    (
        "alter table child add foreign key (k) references t",
        "insert into child values (2)",
    ),
    (
        "alter table child add foreign key (k) references t",
        "delete from t",
    ),
];

/// Blocks, what another session commits meanwhile, and the outcome of the block.
const ONE_WAY: [(&str, &str, &str); 9] = [
    ("alter table child add foreign key (k) references t", SWAP_TABLES, "40001"),
    (
        "create table n (like t including all); insert into n values (1, -1)",
        "alter table t add check (v > 0)",
        "40001",
    ),
    (
        "create table n (x d); insert into n values (-1)",
        "alter domain d rename to aside; alter domain positive rename to d",
        "40001",
    ),
    (
        "create table n (x e); insert into n values ('a')",
        "alter type e rename value 'a' to 'c'; alter type e rename value 'b' to 'a'",
        "40001",
    ),
    ("create table n (x e); insert into n values ('a')", "alter type e add value 'c'", "00000"),
    ("create table n (x d)", CHECK, "00000"),
    (RENAME, "create table n (x int)", "00000"),
    ("alter type e add value 'c'", "create table n (x e); insert into n values ('a')", "00000"),
    (
        "create type own as enum ('x'); create domain small as int check (value < 9);
         create table n (x own, y small references t); insert into n values ('x', 1); alter table child add z own",
        "create table unrelated (x int)",
        "00000",
    ),
];

#[test]
fn rows_and_rules_that_do_not_fit_never_both_commit() {
    run(async {
        let node = Node::without_table_locks();
        let (a, b) = (node.sql().await, node.sql().await);
        let exclusive = EXCLUSIVE.into_iter();
        let both_ways = exclusive.flat_map(|(x, y)| [(x, y, "40001"), (y, x, "40001")]);
        let mut wrong = vec![];
        for (block, meanwhile, wanted) in both_ways.chain(ONE_WAY) {
            all(&a, &["create schema s", "set search_path = s", SETUP]).await;
            all(&b, &["set search_path = s"]).await;
            all(&a, &["begin", block]).await;
            all(&b, &[meanwhile]).await;
            let outcome = a.state("commit").await;
            if outcome != wanted {
                wrong.push(format!("{outcome}: {block} beside {meanwhile}"));
            }
            all(&a, &["drop schema s cascade"]).await;
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    });
}

#[test]
fn an_alter_that_has_failed_for_its_rows_depends_only_on_its_table() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        a.run("create table t (a int)").await.unwrap();
        a.run("begin; insert into t values (1); savepoint s")
            .await
            .unwrap();
        assert_eq!(a.state("alter table t add check (a < 0)").await, "23514");
        a.run("rollback to s").await.unwrap();
        b.run("create table other (a int)").await.unwrap();
        assert_eq!(a.state("commit").await, "00000");
    });
}

#[test]
fn a_block_acts_as_the_role_that_it_has_created() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        a.run("begin; create role r; set role r").await.unwrap();
        b.run("create table other (a int)").await.unwrap();
        a.run("commit").await.unwrap();
        assert_eq!(a.state("table other").await, "42501");
        b.run("begin; create role undone; set role undone; rollback; table other")
            .await
            .unwrap();
    });
}
