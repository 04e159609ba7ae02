//! Statements that scripts, pools and frameworks written for PostgreSQL send routinely.

use harness::Target;
use harness::server::http_post_json;

use crate::support::node::{Node, column, run};

#[test]
fn words_that_people_are_used_to_work() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table t (k int primary key, v string);
                 insert into t values (1, 'ab'), (2, 'cd'), (3, null)",
            )
            .await;
        for (query, answer) in [
            (
                "select make_interval(days => 3, hours => 2)",
                "3 days 02:00:00",
            ),
            ("select make_interval(1, secs => 1.5)", "1 year 00:00:01.5"),
            ("select k from (select k from t where v = 'cd')", "2"),
            ("select 'abc' like all (array['a%', '%c'])", "t"),
            ("select 'abc' not like all (array['a%', 'x'])", "f"),
            ("select 'abc' ilike all (array['A%', '%C'])", "t"),
            ("select 'abc' not ilike all (array['A%', 'x'])", "f"),
            ("select v::text collate \"C\" from t where k = 1", "ab"),
            (
                "select k::text || 'x' collate \"C\" from t where k = 1",
                "1x",
            ),
            ("select count(*) from (select from t) x", "3"),
            ("select count(*) from (select where false) x", "0"),
            ("select exists (select), exists (select limit 0)", "t|f"),
            ("select count(*) from (select union all select) x", "2"),
            ("select make_interval(days := 3)", "3 days"),
            (
                "select make_date(day => 3, year => 2024, month => 2)",
                "2024-02-03",
            ),
            (
                "select make_timestamp(2024, 2, 3, hour => 4, min => 5, sec => 6)",
                "2024-02-03 04:05:06",
            ),
            ("select pg_advisory_unlock_all()", ""),
        ] {
            assert_eq!(column(&sql, query).await, answer, "{query}");
        }
        for statement in [
            "create database d owner clusterd",
            "create database e with encoding 'UTF8' template template0",
            "create extension if not exists plpgsql with schema pg_catalog",
            "create materialized view m as select count(*) as n from t with no data",
            "set work_mem = '64MB'",
            "set enable_seqscan to off",
            "set schema 'public'",
            "create database limited connection limit = -1",
        ] {
            assert_eq!(sql.state(statement).await, "00000", "{statement}");
        }
        assert_eq!(column(&sql, "select n from m").await, "3");
        assert_eq!(column(&sql, "show work_mem").await, "64MB");
        assert_eq!(column(&sql, "show enable_seqscan").await, "off");
        assert_eq!(sql.state("set work_mem = 2048").await, "00000");
        assert_eq!(column(&sql, "show work_mem").await, "2MB");
        for (statement, state) in [
            ("create database g connection limit 5", "0A000"),
            ("create database f with encoding 'LATIN1'", "0A000"),
            ("create extension if not exists postgis", "0A000"),
            ("select make_interval(day => 3)", "42883"),
            ("select make_interval(days => 3, 4)", "42601"),
            ("select make_date(year => 2024)", "42883"),
            ("set role somebody", "22023"),
            ("set enable_seqscan = 'banana'", "22023"),
            ("set work_mem = 'lots'", "22023"),
            ("set transform_null_equals = on", "22023"),
        ] {
            assert_eq!(sql.state(statement).await, state, "{statement}");
        }
    });
}

/// The answers are those of PostgreSQL's extensions pgcrypto and uuid-ossp.
#[test]
fn digests_and_uuids_are_built_in() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create extension if not exists pgcrypto; create extension if not exists \"uuid-ossp\"")
            .await;
        for (query, answer) in [
            (
                "select digest('abc', 'md5')",
                r"\x900150983cd24fb0d6963f7d28e17f72",
            ),
            (
                "select digest('abc'::bytea, 'SHA1')",
                r"\xa9993e364706816aba3e25717850c26c9cd0d89d",
            ),
            (
                "select digest('abc', 'sha224')",
                r"\x23097d223405d8228642a477bda255b32aadbce4bda0b3f7e36c9da7",
            ),
            (
                "select hmac('data', 'key', 'sha256')",
                r"\x5031fe3d989c6d1537a013fa6e739da23463fdaec3b70137d828e36ace221bd0",
            ),
            (
                "select sha256('abc'::bytea)",
                r"\xba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
            ),
            (
                "select uuid_generate_v5(uuid_ns_dns(), 'example.org')",
                "aad03681-8b63-5304-89e0-8ca8f49461b5",
            ),
            (
                "select uuid_generate_v3(uuid_ns_url(), 'http://x')",
                "53b14841-9895-312b-bb91-82c1f08c9edd",
            ),
            (
                "select uuid_ns_x500()",
                "6ba7b814-9dad-11d1-80b4-00c04fd430c8",
            ),
            (
                "select gen_random_uuid()::text ~ '^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$'",
                "t",
            ),
            (
                "select count(distinct id) from (values (gen_random_uuid()), (uuid_generate_v4()), (gen_random_uuid())) v (id)",
                "3",
            ),
        ] {
            assert_eq!(column(&sql, query).await, answer, "{query}");
        }
        assert_eq!(sql.state("select digest('x', 'foo')").await, "22023");
    });
}

/// What asyncpg, Npgsql and SQLAlchemy say before they give a connection to somebody else.
#[test]
fn pools_reset_their_connections() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let level = column(&sql, "show transaction isolation level").await;
        assert_eq!(level, "repeatable read");
        let back = format!("set session characteristics as transaction isolation level {level}");
        for reset in [
            "select pg_advisory_unlock_all(); close all; unlisten *; reset all",
            "set session authorization default; reset all; close all; unlisten *; discard sequences; discard temp",
            "reset session authorization; reset role; set role none",
            &back,
        ] {
            assert_eq!(sql.state(reset).await, "00000", "{reset}");
        }
        let means = column(&sql, "show clusterd.isolation").await;
        assert_eq!(means, "strict serializable");
    });
}

#[test]
fn applications_keep_settings_of_their_own() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let user = "select current_setting('myapp.user_id', true)";
        assert_eq!(column(&sql, user).await, "NULL");
        assert_eq!(sql.state("show myapp.user_id").await, "42704");
        sql.run("set myapp.user_id = 7").await.expect("set");
        assert_eq!(column(&sql, user).await, "7");
        sql.run("begin; set local myapp.user_id = '8'")
            .await
            .expect("set local");
        assert_eq!(column(&sql, user).await, "8");
        sql.run("commit").await.expect("commit");
        assert_eq!(column(&sql, "show myapp.user_id").await, "7");
        // Views show each session what is its own.
        sql.run("create table t (tenant text, v int); insert into t values ('7', 1), ('8', 2)")
            .await
            .expect("a table");
        let view = "create view own as select v from t where tenant = current_setting('myapp.user_id', true)";
        sql.run(view).await.expect("a view");
        let other = node.sql_after("set myapp.user_id = '8'").await;
        let own = "select v from own";
        assert_eq!(column(&sql, own).await, "1");
        assert_eq!(column(&other, own).await, "2");
        sql.run("reset all").await.expect("reset");
        assert_eq!(column(&sql, own).await, "");
    });
}

#[test]
fn sessions_with_different_custom_settings_share_plans() {
    run(async {
        let node = Node::start();
        let setup = "create table t (k int primary key, v text); insert into t values (1, 'a'), (2, 'b');
            create function me() returns int language sql return (current_setting('app.claims', true)::jsonb ->> 'sub')::int;
            create view own as select v from t where k = (select me())";
        let unset = node.sql_after(setup).await;
        let first = node.sql_after(r#"set app.claims = '{"sub": 1}'"#).await;
        let second = node.sql_after(r#"set app.claims = '{"sub": 2}'"#).await;
        let plans = || node.server.metrics().unwrap()["clusterd_statements_planned_total"];
        let own = "select v from own";
        assert_eq!(column(&first, own).await, "a");
        let before = plans();
        assert_eq!(column(&second, own).await, "b");
        assert_eq!(column(&first, own).await, "a");
        assert_eq!(column(&unset, own).await, "");
        assert_eq!(plans(), before);

        let required = "select current_setting('app.claims')";
        assert_eq!(column(&first, required).await, r#"{"sub": 1}"#);
        assert_eq!(unset.state(required).await, "42704");

        first.run("set app.claims = 'no JSON'").await.expect("set");
        assert_eq!(first.state(own).await, "22P02");
        let guarded = "select max(case when k > 2 then me() else k end) from t";
        assert_eq!(column(&first, guarded).await, "2");
    });
}

#[test]
fn http_requests_have_parameters() {
    let node = Node::start();
    let ask =
        |body: &str| http_post_json(node.server.http_addr(), "/sql", body).expect("an answer");
    let (status, answer) =
        ask(r#"{"query": "select $1::int + 1, $2, $3::bool", "params": [41, null, true]}"#);
    assert_eq!(status, 200, "{answer}");
    assert!(answer.contains(r#"["42",null,"t"]"#), "{answer}");
    for (body, said) in [
        (r#"{"query": "select $1::int", "params": []}"#, "08P01"),
        (r#"{"query": "select $1::int", "params": [[1]]}"#, "22023"),
        (r#"{"query": "select 1; select 2", "params": [1]}"#, "42601"),
    ] {
        let (status, answer) = ask(body);
        assert!(status == 400 && answer.contains(said), "{status}: {answer}");
    }
}

/// Programs that list databases leave out those with an OID below 16384: they come with PostgreSQL.
#[test]
fn every_database_has_the_oid_of_a_users_object_and_keeps_it() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        let listed = "select datname, oid from pg_database where oid > 16383 order by datname";
        let first = column(&sql, listed).await;
        assert!(first.starts_with("clusterd|"), "{first}");
        sql.run("create database d").await.expect("a database");
        let both = column(&sql, listed).await;
        assert!(both.starts_with(&format!("{first} d|")), "{both}");
        let oids = "select count(distinct oid) from pg_database";
        assert_eq!(column(&sql, oids).await, "2");
        node.crash();
        assert_eq!(column(&node.sql().await, listed).await, both);
    });
}

/// Development and test databases have the same schema.
#[test]
fn databases_with_equal_types_come_and_go() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        let at = |dbname: &str| Target {
            dbname: dbname.to_owned(),
            ..node.server.target()
        };
        for name in ["dev", "test"] {
            // As createdb does.
            let tool = at("postgres").connect().await.expect("a connection");
            tool.run(&format!("create database {name}"))
                .await
                .expect(name);
            let own = at(name).connect().await.expect("a connection");
            own.run("create type mood as enum ('a'); create table t (m mood default 'a')")
                .await
                .expect("a schema");
        }
        let test = at("test").connect().await.expect("a connection");
        test.run("drop table t; drop type mood")
            .await
            .expect("only this database matters");
        drop(test);
        sql.run("drop database dev").await.expect("gone");
        let first = at("template1").connect().await.expect("a connection");
        assert_eq!(
            column(&first, "select current_database()").await,
            "clusterd"
        );
    });
}

/// What others have fails with 0A000 and says what to use. What nobody has fails as in PostgreSQL,
/// and names what it resembles.
#[test]
fn refusals_say_what_to_write_instead() {
    let node = Node::start();
    run(async {
        let sql = node.sql_after("create table t (a int)").await;
        for (statement, state, hint) in [
            ("create table u (a public.hstore)", "0A000", "jsonb"),
            ("create table u (a hstore)", "0A000", "jsonb"),
            ("create table u (a uint4)", "0A000", "signed"),
            ("create table u (a int) inherits (t)", "0A000", "LIKE"),
            (
                "create table u (a int) partition by range (a)",
                "0A000",
                "one table",
            ),
            (
                "create collation german (provider = icu, locale = 'de', deterministic = false)",
                "0A000",
                "citext",
            ),
            (
                "alter table t add primary key (a) with (fillfactor = 90)",
                "0A000",
                "Leave WITH",
            ),
            (
                "create database d encoding 'LATIN1'",
                "0A000",
                "encoding UTF8",
            ),
            (
                "alter database clusterd connection limit 0",
                "0A000",
                "REVOKE CONNECT",
            ),
            (
                "select * from t tablesample system (1)",
                "0A000",
                "random()",
            ),
            ("select public.armor('a')", "0A000", "in the program"),
            ("select levenshtein('a', 'b')", "0A000", "similarity"),
            ("select pg_stat_clear_snapshot()", "0A000", "pg_proc"),
            ("select list_agg(a) from t", "0A000", "array"),
            (
                "with recursive x as (select * from y), y as (select * from x) select 1",
                "0A000",
                "WITH MUTUALLY RECURSIVE",
            ),
            (
                "create table u (a float8 primary key, b int references u)",
                "0A000",
                "refers to",
            ),
            ("selec 1", "42601", "SELECT"),
            ("create tabel u ()", "42601", "TABLE"),
            ("explain (verbos) select 1", "42601", "verbose"),
            ("copy t to stdout (formt csv)", "42601", "format"),
            (
                "create table u () with (filfactor = 50)",
                "22023",
                "fillfactor",
            ),
            ("select pg_advisory_lok(1)", "42883", "pg_advisory_lock"),
        ] {
            let error = sql.run(statement).await.expect_err(statement);
            let error = error.as_db_error().expect("an error of the server");
            assert_eq!(error.code().code(), state, "{statement}");
            let said = error.hint().unwrap_or_default();
            assert!(said.contains(hint), "{statement}: {said}");
        }
    });
}
