//! Tables that get, lose and change columns while they have rows and views.

use crate::support::node::{Node, column, refusal, run};

/// Views that do not use what changes keep their dataflows: they answer at once, and have the same
/// plans.
#[test]
fn columns_are_added_and_dropped_under_views() {
    let mut node = Node::start();
    run(async {
        let sql = node
            .sql_after(
                "create table t (id int primary key, a int, b text);
                 insert into t select n, n % 10, 'b' || n from generate_series(1, 2000) as s(n);
                 create materialized view sums as select a, count(*) as n, sum(id) as s from t group by a;
                 create index by_a on t (a)",
            )
            .await;
        let sums = "select n, s from sums where a = 3";
        for statement in [
            "alter table t add column c int default 7 not null",
            "alter table t add column if not exists c text",
            "alter table t add d uuid default gen_random_uuid(), add e text",
            "alter table t drop column b",
            "insert into t (id, a, e) values (3000, 3, 'new')",
            "update t set c = 8, a = 3 where id = 1",
            "delete from t where id = 2",
        ] {
            assert_eq!(sql.state(statement).await, "00000", "{statement}");
            let direct = "select count(*), sum(id) from t where a = 3";
            let expected = column(&sql, direct).await;
            assert_eq!(column(&sql, sums).await, expected, "after {statement}");
        }
        for (query, expected) in [
            ("select count(*), count(distinct d) from t", "2000|2000"),
            (
                "select c, count(*) from t group by c order by c",
                "7|1999 8|1",
            ),
            (
                "select id, a, c, e from t where id in (1, 3000) order by id",
                "1|3|8|NULL 3000|3|7|new",
            ),
            (
                "select count(*) from t where a = 3 and c = 7 and e is null",
                "200",
            ),
        ] {
            assert_eq!(column(&sql, query).await, expected, "{query}");
        }
        assert_eq!(
            refusal(&sql, "alter table t drop a").await,
            "2BP01: cannot drop column a of table t because other objects depend on it; \
             detail: materialized view sums depends on column a of table t; \
             hint: Use DROP ... CASCADE to drop the dependent objects too."
        );
        for (statement, state) in [
            ("select b from t", "42703"),
            ("alter table t add f int not null", "23502"),
            ("alter table t add c int", "42701"),
            ("alter table t add f int default 1 unique", "23505"),
            ("alter table t add f int default 1 / 0", "22012"),
        ] {
            assert_eq!(sql.state(statement).await, state, "{statement}");
        }
    });
    node.crash();
    run(async {
        let sql = node.sql().await;
        let rows = "select count(*), sum(c), count(distinct d) from t";
        assert_eq!(column(&sql, rows).await, "2000|14001|2000");
        assert_eq!(
            column(&sql, "select n, s from sums where a = 3")
                .await
                .split('|')
                .next(),
            Some("202")
        );
        sql.run("alter table t drop a cascade; create materialized view cs as select c, count(*) as n from t group by c")
            .await
            .expect("the view goes with the column");
        assert_eq!(
            column(&sql, "select c, n from cs order by c").await,
            "7|1999 8|1"
        );
        assert_eq!(sql.state("select * from sums").await, "42P01");
    });
}

#[test]
fn columns_change_their_type() {
    let mut node = Node::start();
    run(async {
        let sql = node
            .sql_after(
                "create table t (id text primary key, a int, b varchar(5), n numeric(6, 2) default 1);
                 insert into t select n::text, n, 'b' || n, n from generate_series(1, 1500) as s(n);
                 create materialized view totals as select sum(a) as s from t;
                 create index by_id on t (id)",
            )
            .await;
        let before = column(&sql, "select mz_now()").await;
        assert_eq!(
            refusal(&sql, "alter table t alter a type bigint").await,
            "0A000: cannot alter type of a column used by a view or rule; \
             detail: rule _RETURN on materialized view totals depends on column \"a\""
        );
        for (statement, expected) in [
            (
                "alter table t alter id type int",
                "42804: column \"id\" cannot be cast automatically to type integer",
            ),
            (
                "alter table t alter id type int using id::int / 2",
                "23505: could not create unique index \"t_pkey\"",
            ),
            ("alter table t alter id type int using b::int", "22P02: "),
            (
                "alter table t alter id type int using nullif(id, '7')::int",
                "23502: column \"id\" of relation \"t\" contains null values",
            ),
        ] {
            let found = refusal(&sql, statement).await;
            assert!(found.starts_with(expected), "{statement}: {found}");
        }
        // An index on an expression needs one that has a meaning for the new type.
        sql.run("create index by_length on t (length(id))")
            .await
            .expect("an index");
        let found = refusal(&sql, "alter table t alter id type int using id::int").await;
        assert!(found.starts_with("42883: "), "{found}");
        sql.run("drop index by_length; alter table t alter id type int using id::int, alter b type text, alter n type int, add c int default 5")
            .await
            .expect("all of them");
        for (query, expected) in [
            (
                "select id + 1, a, b, n, c from t where id = 700",
                "701|700|b700|700|5",
            ),
            ("select sum(id), sum(n) from t", "1125750|1125750"),
            ("select id from t order by id desc limit 2", "1500 1499"),
            ("select s from totals", "1125750"),
        ] {
            assert_eq!(column(&sql, query).await, expected, "{query}");
        }
        assert_ne!(
            sql.state(&format!("select id from t as of {before}")).await,
            "00000"
        );
        assert_eq!(sql.state("insert into t values (700)").await, "23505");
        sql.run("insert into t (id, b) values (2000, 'longer than five')")
            .await
            .expect("a row");
        // A block sees the new rows, and takes them back.
        sql.run("begin; alter table t alter n type text using n || 'x'")
            .await
            .expect("a change");
        assert_eq!(column(&sql, "select n from t where id = 2000").await, "1x");
        sql.run("rollback").await.expect("the end");
        assert_eq!(
            column(&sql, "select n + 1 from t where id = 2000").await,
            "2"
        );
    });
    node.crash();
    run(async {
        let sql = node.sql().await;
        assert_eq!(
            column(&sql, "select b, c from t where id = 2000").await,
            "longer than five|5"
        );
        assert_eq!(
            column(&sql, "select count(*) from t where id < 10").await,
            "9"
        );
        assert_eq!(column(&sql, "select s from totals").await, "1125750");
    });
}

/// The new rows are more than a session gathers.
#[test]
#[ignore = "slow"]
fn columns_of_large_tables_change() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int primary key, v text);
                 insert into t select n, repeat('x', 100000) from generate_series(1, 400) as s(n);
                 create materialized view lengths as select sum(length(v)) as l from t",
            )
            .await;
        for (statement, state) in [
            ("alter table t alter k type bigint using 1", "23505"),
            (
                "alter table t alter k type bigint using nullif(k, 399)",
                "23502",
            ),
            (
                "alter table t alter k type bigint using k + 0 / (k - 399)",
                "22012",
            ),
            (
                "alter table t alter k type bigint using k + 1, add u uuid default gen_random_uuid() unique",
                "00000",
            ),
            (
                "alter table t alter k type text, drop constraint t_u_key, add w int default 3",
                "00000",
            ),
        ] {
            assert_eq!(sql.state(statement).await, state, "{statement}");
            assert_eq!(column(&sql, "select l from lengths").await, "40000000");
        }
        let all = "select count(*), sum(k::int), count(distinct u), sum(w) from t";
        assert_eq!(column(&sql, all).await, "400|80600|400|1200");
        assert_eq!(sql.state("insert into t (k) values ('401')").await, "23505");
    });
}

/// Blocks that change tables at the same time are planned again, and find each other's changes.
#[test]
fn changes_of_different_tables_do_not_conflict() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table a (x int, y int); create table b (x int); insert into a values (1, 1); insert into b values (1)")
            .await;
        let other = node.sql().await;
        sql.run("begin; alter table a add z int default 5, alter y type text; update a set z = z + 1; alter table a add primary key (x)")
            .await
            .expect("a block");
        other
            .run("alter table b add z int; create table c (n int)")
            .await
            .expect("another");
        sql.run("insert into a values (2, 'two', 2); commit")
            .await
            .expect("both are made");
        assert_eq!(
            column(&sql, "select x, y, z from a order by x").await,
            "1|1|6 2|two|2"
        );
        sql.run("begin; alter table a add unique (z)")
            .await
            .expect("a block");
        let insert = "insert into a values (3, 'three', 2)";
        assert_eq!(
            crate::concurrency::write_locks::after_wait(&other, insert, &sql, "commit").await,
            "23505"
        );
    });
}

/// PostgreSQL 15 gives the same answers.
#[test]
fn columns_get_and_lose_sequences() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        crate::concurrency::savepoints::play(
            &sql,
            "create table t (a text not null, k bigint not null)
             insert into t values ('x', 7), ('y', 8)
             alter table t add id serial primary key
             insert into t (a, k) values ('z', 9)
             select count(*), min(id), max(id) from t -- 3|1|3
             select id from t where a = 'z' -- 3
             alter table t alter k add generated by default as identity (sequence name t_numbers start with 100 increment by 10)
             insert into t (a) values ('v')
             select k from t where a = 'v' -- 100
             alter table t alter k add generated always as identity -- 55000
             alter table t alter a add generated always as identity -- 22023
             alter table t alter k set generated always
             insert into t (a, k) values ('w', 1) -- 428C9
             alter table t alter k drop identity
             insert into t (a) values ('w') -- 23502
             alter table t alter k drop identity -- 55000
             alter table t alter k drop identity if exists
             select count(*) from pg_class where relname = 't_numbers' -- 0
             begin
             alter table t add n bigint generated always as identity (start with 5)
             insert into t (a, k) values ('u', 1)
             select n from t where a = 'u' -- 9
             commit
             insert into t (a, k) values ('t', 1)
             select n from t where a = 't' -- 10
             alter table t drop column n, drop column id
             select count(*) from pg_class where relkind = 'S' -- 0
             select * from t where a = 't' -- t|1",
        )
        .await;
    });
}
