//! Altering existing tables and the objects that read them.

use crate::support::node::{Node, column, refusal, run};

/// The end of a dump gives the tables their keys.
#[test]
fn constraints_are_added_to_rows_that_are_there() {
    let mut node = Node::start();
    run(async {
        let sql = node
            .sql_after(
                "create table public.t (id integer not null, name text, n integer default 1);
                 alter table public.t owner to clusterd;
                 insert into t select i, 'n' || i, i % 10 from generate_series(1, 5000) i;
                 alter table only public.t add constraint t_pkey primary key (id);
                 alter table only public.t add constraint t_name_key unique (name)",
            )
            .await;
        for (statement, expected) in [
            (
                "insert into t values (7, 'x')",
                "23505: duplicate key value violates unique constraint \"t_pkey\"; detail: Key (id)=(7) already exists.",
            ),
            (
                "insert into t values (0, 'n7')",
                "23505: duplicate key value violates unique constraint \"t_name_key\"; detail: Key (name)=(n7) already exists.",
            ),
            (
                "alter table t add unique (n)",
                "23505: could not create unique index \"t_n_key\"; detail: Key (n)=(",
            ),
            ("alter table t add primary key (n)", "42P16: "),
            (
                "alter table t add constraint t_pkey unique (id, n)",
                "42P07: ",
            ),
        ] {
            let found = refusal(&sql, statement).await;
            assert!(found.starts_with(expected), "{statement}: {found}");
        }
        assert_eq!(
            column(&sql, "select name from t where id = 4711").await,
            "n4711"
        );
    });
    node.crash();
    run(async {
        let sql = node.sql().await;
        assert_eq!(sql.state("insert into t values (7, 'x')").await, "23505");
        assert_eq!(
            sql.state("alter table t drop constraint t_pkey").await,
            "00000"
        );
        assert_eq!(sql.state("insert into t values (7, 'x')").await, "00000");
        assert_eq!(
            column(&sql, "select count(*) from t where id = 7").await,
            "2"
        );
        assert_eq!(
            sql.state("alter table t add primary key (id)").await,
            "23505"
        );
        assert_eq!(sql.state("insert into t values (8, 'n8')").await, "23505");
    });
}

#[test]
fn several_changes_are_made_together_or_not_at_all() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (a int, b int, c text); insert into t values (1, null, 'x')")
            .await;
        let columns = "select column_name, is_nullable, column_default from information_schema.columns where table_name = 't'";
        let before = column(&sql, columns).await;
        let refused =
            "alter table t alter c set default 'y', alter a set not null, alter b set not null";
        assert_eq!(
            refusal(&sql, refused).await,
            "23502: column \"b\" of relation \"t\" contains null values"
        );
        assert_eq!(column(&sql, columns).await, before);
        sql.run("alter table t alter c set default 'y', alter a set not null, add unique (b)")
            .await
            .expect("all of them can be made");
        assert_eq!(
            column(&sql, columns).await,
            "a|NO|NULL b|YES|NULL c|YES|'y'::text"
        );
        assert_eq!(
            sql.state("insert into t (a, b) values (null, 1)").await,
            "23502"
        );
        // In a block, the rows that count are those that it sees.
        sql.run(
            "begin; insert into t (a) values (2); update t set b = a; alter table t alter b set not null;
             alter table t add primary key (a); commit",
        )
        .await
        .expect("the block has made them valid");
        assert_eq!(
            column(&sql, "select a, b, c from t order by a").await,
            "1|1|x 2|2|y"
        );
        sql.run("begin; alter table t drop constraint t_pkey; alter table t alter a drop not null; rollback")
            .await
            .expect("a block that changes nothing");
        assert_eq!(sql.state("insert into t values (1, 3)").await, "23505");
        assert_eq!(
            refusal(&sql, "alter table t alter a drop not null").await,
            "42P16: column \"a\" is in a primary key"
        );
    });
}

/// A maintained view may rely on what a table guarantees.
#[test]
fn views_follow_a_table_that_guarantees_less() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (id int primary key, n int not null, g int);
                 insert into t values (1, 1, 1), (2, 2, 1);
                 create materialized view ids as select distinct id from t;
                 create materialized view numbers as select count(n) as n from t;
                 create materialized view sums as select g, sum(n) as s from t group by g;
                 create view named as select id, g, count(*) as c from t group by id",
            )
            .await;
        assert_eq!(
            refusal(&sql, "alter table t drop constraint t_pkey").await,
            "2BP01: cannot drop constraint t_pkey of table t because other objects depend on it; \
             detail: view named depends on constraint t_pkey of table t; \
             hint: Use DROP ... CASCADE to drop the dependent objects too."
        );
        sql.run("alter table t drop constraint t_pkey cascade, alter n drop not null")
            .await
            .expect("the view goes, too");
        assert_eq!(sql.state("select * from named").await, "42P01");
        sql.run("insert into t values (1, null, 1)")
            .await
            .expect("an equal id, and a NULL");
        assert_eq!(column(&sql, "select id from ids order by id").await, "1 2");
        assert_eq!(column(&sql, "select n from numbers").await, "2");
        assert_eq!(column(&sql, "select g, s from sums").await, "1|3");
    });
}

#[test]
fn names_change_in_everything_that_uses_them() {
    let mut node = Node::start();
    run(async {
        let sql = node
            .sql_after(
                "create schema s; create table s.t (a int primary key, b text);
                 create materialized view mv as select a, b from s.t where b > 'x';
                 create view v as select t.b, m.a from s.t join mv m on t.a = m.a;
                 create index i on s.t (b); insert into s.t values (1, 'y'), (2, 'z');
                 alter table s.t rename to u; alter table s.u rename column b to name;
                 alter table s.u rename constraint t_pkey to u_pkey; alter schema s rename to r;
                 alter materialized view mv rename to kept; alter view v rename column a to number;
                 alter table r.u set schema public; alter index i rename to by_name; insert into u values (3, 'zz')",
            )
            .await;
        for (query, expected) in [
            (
                "select pg_get_viewdef('kept'::regclass)",
                "select a, name AS b from public.u where name > 'x';",
            ),
            (
                "show create table u",
                "public.u|CREATE TABLE public.u (a integer NOT NULL, name text, CONSTRAINT u_pkey PRIMARY KEY (a))",
            ),
            (
                "select indexdef from pg_indexes where indexname = 'by_name'",
                "CREATE INDEX by_name ON public.u USING btree (name)",
            ),
            ("select b, number from v order by 1", "y|1 z|2 zz|3"),
            ("select a from kept order by 1", "1 2 3"),
        ] {
            assert_eq!(column(&sql, query).await, expected, "{query}");
        }
        for (statement, state) in [
            ("alter table t rename to x", "42P01"),
            ("alter table if exists t rename to x", "00000"),
            ("alter table u rename to kept", "42P07"),
            ("alter table u rename name to a", "42701"),
            ("alter database clusterd rename to x", "0A000"),
            ("alter table u set schema nosuch", "3F000"),
            ("alter table u owner to nosuch", "42704"),
        ] {
            assert_eq!(sql.state(statement).await, state, "{statement}");
        }
        sql.run("create database d").await.expect("a database");
        sql.run("alter database d rename to e")
            .await
            .expect("nobody uses it");
    });
    node.crash();
    run(async {
        let sql = node.sql().await;
        assert_eq!(
            column(&sql, "select number from v order by 1").await,
            "1 2 3"
        );
        let databases = "select datname from pg_database where datname <> 'clusterd'";
        assert_eq!(column(&sql, databases).await, "e");
    });
}

#[test]
fn a_new_dataflow_reads_no_values_of_an_earlier_type() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        crate::concurrency::savepoints::play(
            &sql,
            "create table y (x int)
             insert into y values (3)
             alter table y alter x type bigint
             create materialized view m as select x + 1, x / 2 as half from y
             select * from m -- 4|1",
        )
        .await;
        let metrics = node.server.metrics().expect("metrics");
        assert_eq!(metrics["clusterd_caught_panics_total"], 0.0);
    });
}
