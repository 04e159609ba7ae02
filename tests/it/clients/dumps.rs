//! Statements that dumps and migration tools write beside CREATE TABLE: comments, copies of tables,
//! locks.

use crate::concurrency::write_locks::{OK, after_wait, must};
use crate::support::node::{Node, column, refusal, run};

/// The statements of a file that pg_dump 15 has written.
const DUMP: &str = "
SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.users (
    id integer NOT NULL,
    name text,
    email character varying(80) DEFAULT 'none'::character varying NOT NULL
)
WITH (fillfactor='70');
ALTER TABLE public.users OWNER TO clusterd;
COMMENT ON TABLE public.users IS 'Everybody';
COMMENT ON COLUMN public.users.name IS 'It''s a name';
CREATE VIEW public.names AS SELECT users.name FROM public.users;
ALTER TABLE public.names OWNER TO clusterd;
INSERT INTO public.users VALUES (1, 'a', 'a@x');
ALTER TABLE ONLY public.users
    ADD CONSTRAINT users_email_key UNIQUE (email);
ALTER TABLE ONLY public.users
    ADD CONSTRAINT users_pkey PRIMARY KEY (id);
ALTER TABLE public.users CLUSTER ON users_pkey;
CREATE INDEX users_name ON public.users USING btree (name) WITH (fillfactor='70');
ALTER TABLE ONLY public.users REPLICA IDENTITY FULL;
COMMENT ON INDEX public.users_name IS 'By name';
";

#[test]
fn dumps_of_postgres_are_read() {
    let mut node = Node::start();
    run(async {
        node.sql().await.run(DUMP).await.expect("the dump");
    });
    node.crash();
    run(async {
        let sql = node.sql().await;
        for (query, expected) in [
            (
                "select obj_description('users'::regclass, 'pg_class'), col_description('users'::regclass, 2)",
                "Everybody|It's a name",
            ),
            (
                "select description from pg_description order by 1",
                "By name Everybody It's a name standard public schema",
            ),
            ("select name from names", "a"),
        ] {
            assert_eq!(column(&sql, query).await, expected, "{query}");
        }
        assert_eq!(
            sql.state("insert into users values (1, 'b')").await,
            "23505"
        );
        sql.run("create table copied (like users including all, more int); insert into copied (id) values (7)")
            .await
            .expect("a copy");
        assert_eq!(
            sql.state("insert into copied values (7, 'b', 'x')").await,
            "23505"
        );
        let indexes = "select indexname from pg_indexes where tablename = 'copied' order by 1";
        assert_eq!(
            column(&sql, indexes).await,
            "copied_email_key copied_name_idx copied_pkey"
        );
        assert_eq!(
            column(
                &sql,
                "select email, col_description('copied'::regclass, 2) from copied"
            )
            .await,
            "none|It's a name"
        );
        sql.run("drop table users cascade").await.expect("it goes");
        assert_eq!(
            column(&sql, "select description from pg_description").await,
            "It's a name standard public schema"
        );
    });
}

#[test]
fn writers_wait_for_a_locked_table() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (a int); create table log (a int)")
            .await;
        let other = node.sql().await;
        assert_eq!(
            refusal(&sql, "lock table t").await,
            "25P01: LOCK TABLE can only be used in transaction blocks"
        );
        for (mode, waits) in [
            ("", true),
            ("in share mode", true),
            ("in access share mode nowait", false),
        ] {
            must(
                &sql,
                &format!("begin; lock table t {mode}; insert into log values (1)"),
            )
            .await;
            if waits {
                assert_eq!(
                    after_wait(&other, "insert into t values (1)", &sql, "commit").await,
                    OK,
                    "{mode}"
                );
            } else {
                must(&other, "insert into t values (1)").await;
                must(&sql, "commit").await;
            }
        }
        sql.run("truncate table only t, log restart identity cascade")
            .await
            .expect("both");
        assert_eq!(column(&sql, "select count(*) from t, log").await, "0");
    });
}

/// Its client was told other types.
#[test]
fn a_subscription_ends_when_a_column_changes_its_type() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (a int, b int); insert into t values (1, 1); create materialized view v as select a from t")
            .await;
        let (table, view) = (node.sql().await, node.sql().await);
        table
            .run("begin; declare c cursor for subscribe t")
            .await
            .expect("a subscription");
        view.run("begin; declare c cursor for subscribe v")
            .await
            .expect("a subscription");
        assert!(column(&table, "fetch 1 c").await.ends_with("|1|1|1"));
        assert!(column(&view, "fetch 1 c").await.ends_with("|1|1"));
        sql.run("alter table t alter b type text; insert into t values (2, 'two')")
            .await
            .expect("a change");
        assert_eq!(
            refusal(&table, "fetch 1 c with (timeout = '30s')").await,
            "0A000: a column of table \"t\" has another type now; hint: Start the subscription again."
        );
        assert!(
            column(&view, "fetch 1 c with (timeout = '30s')")
                .await
                .ends_with("|1|2")
        );
    });
}

#[test]
fn the_default_of_a_parameter_names_the_schema_of_its_type() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create type mood as enum ('calm'); create function f(m mood default 'calm') returns int return 1").await;
        let shown = "select pg_get_function_arguments('public.f'::regproc)";
        assert_eq!(column(&sql, shown).await, "m mood DEFAULT 'calm'::mood");
        sql.run("create function g(t text default 'a::public.mood') returns int return 1")
            .await
            .expect("a function");
        let text = column(&sql, "select pg_get_function_arguments('g'::regproc)").await;
        assert_eq!(text, "t text DEFAULT 'a::public.mood'::text");
        sql.run("set search_path = ''").await.expect("a setting");
        assert_eq!(
            column(&sql, shown).await,
            "m public.mood DEFAULT 'calm'::public.mood"
        );
    });
}
