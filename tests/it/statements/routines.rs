//! Routines and triggers where they meet limits, maintained views, restarts and other roles.

use crate::concurrency::savepoints::play;
use crate::concurrency::write_locks::must;
use crate::support::node::{Node, column, run};
use crate::support::wait::soon;

#[test]
fn endless_routines_end_with_an_error() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        play(
            &sql,
            "create table t (k int)
             create table u (k int)
             create function spin(n int) returns int immutable language plpgsql as $$ begin while n > 0 loop end loop; return n; end $$
             create function write_for_ever() returns void language plpgsql as $$ begin loop begin insert into t values (1); exception when others then null; end; end loop; end $$
             set statement_timeout = '200ms'
             select spin(1) -- 57014
             select write_for_ever() -- 57014
             select write_for_ever() from generate_series(1, 2), pg_namespace -- 57014
             do $$ begin loop end loop; end $$ -- 57014
             reset statement_timeout
             select count(*) from t -- 0
             create materialized view spun as select spin(k) from u
             insert into u values (0), (1)
             table spun -- 54001
             delete from u where k = 1
             table spun -- 0
             create function echo() returns trigger language plpgsql as $$ begin execute format('insert into %I values (0)', tg_argv[0]); return null; end $$
             create trigger to_u after insert on t for each row execute function echo('u')
             create trigger to_t after insert on u for each row execute function echo('t')
             insert into t values (0) -- 54001
             select count(*) from t -- 0
             create function drop_t() returns trigger language plpgsql as $$ begin drop table t; return new; end $$
             create trigger drops before insert on t for each row execute function drop_t()
             insert into t values (0) -- 55006
             set clusterd.memory_limit = '20MB'
             do $$ declare s text := 'x'; begin loop s := s || s; end loop; end $$ -- 53200
             select count(*) from t -- 0",
        )
        .await;
        let deep = format!(
            "do $$ {} null; {} $$",
            "begin ".repeat(10_000),
            "end; ".repeat(10_000)
        );
        assert_eq!(sql.state(&deep).await, "54001");
    });
}

#[test]
fn views_and_triggers_keep_their_routines_across_a_restart() {
    run(async {
        let mut node = Node::start();
        play(
            &node.sql().await,
            "create table t (k int primary key, twice int)
             create function steps(n int) returns int immutable language plpgsql as $$ declare count int := 0; begin while n > 1 loop n := case when n % 2 = 0 then n / 2 else 3 * n + 1 end; count := count + 1; end loop; return count; end $$
             create function double() returns trigger language plpgsql as $$ begin new.twice := 2 * new.k; return new; end $$
             create trigger doubles before insert on t for each row when (new.k > 1) execute function double()
             create materialized view v as select k, steps(k), twice from t
             insert into t values (1), (27)",
        )
        .await;
        node.crash();
        play(
            &node.sql().await,
            "insert into t values (6)
             select * from v order by k -- 1|0|NULL 6|8|12 27|111|54
             create or replace function steps(n int) returns int immutable language plpgsql as $$ begin return -n; end $$
             select steps from v order by k -- -1 -6 -27",
        )
        .await;
    });
}

#[test]
fn only_a_superuser_turns_triggers_off() {
    run(async {
        let node = Node::start();
        play(
            &node.sql().await,
            "create table t (k int)
             create role writer
             grant all on t to writer
             create function refuse() returns trigger language plpgsql as $$ begin raise 'no'; end $$
             create trigger refuses before insert on t for each row execute function refuse()
             set role writer
             set session_replication_role = replica
             insert into t values (1) -- P0001
             alter table t disable trigger refuses -- 42501
             reset role
             insert into t values (1) -- P0001
             set session_replication_role = replica
             insert into t values (1)
             reset session_replication_role
             insert into t values (1) -- P0001
             create database own owner writer
             set role writer
             alter database own set session_replication_role = replica
             select count(*) from pg_db_role_setting -- 0",
        )
        .await;
    });
}

#[test]
fn a_trigger_on_a_view_gets_no_rows_that_its_owner_may_not_read() {
    run(async {
        let node = Node::start();
        play(
            &node.sql().await,
            "create table secret (k int)
             insert into secret values (42)
             create role spy
             grant create on schema public to spy
             grant select on secret to spy
             set role spy
             create view v as select * from secret
             create function tell() returns trigger language plpgsql as $$ begin raise '%', old.k; end $$
             create trigger tells instead of update or delete on v for each row execute function tell()
             delete from v -- P0001
             reset role
             revoke select on secret from spy
             set role spy
             delete from v -- 42501
             update v set k = 0 -- 42501",
        )
        .await;
    });
}

#[test]
fn expiry_fires_triggers_as_the_owner_of_the_table() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        must(
            &sql,
            "create role keeper; grant create on schema public to keeper; set role keeper;
             create table t (id int primary key, at timestamptz) with (ttl = '1 second', ttl_column = 'at');
             create table seen (what text);
             create function note() returns trigger language plpgsql as $$
             begin
                 insert into seen values (tg_name || ':' || current_user);
                 reset role;
                 return old;
             exception when insufficient_privilege then
                 insert into seen values (tg_name || ':' || current_user || ':kept');
                 return old;
             end $$;
             create trigger early before delete on t for each row execute function note();
             create trigger late after delete on t for each row execute function note();
             create constraint trigger last after delete on t initially deferred
             for each row execute function note();
             insert into t values (1, now() - interval '1 day')",
        )
        .await;
        soon(&sql, "select count(*) from t", "0").await;
        assert_eq!(
            column(&sql, "select what from seen order by 1").await,
            "early:keeper:kept last:keeper:kept late:keeper:kept"
        );
    });
}

#[test]
fn random_bytes_differ_for_each_row() {
    run(async {
        let node = Node::start();
        play(
            &node.sql().await,
            "create table tokens (k int, token bytea default gen_random_bytes(16))
             insert into tokens (k) select 1 from generate_series(1, 100)
             select count(distinct token), min(length(token)), max(length(token)) from tokens -- 100|16|16
             select gen_random_bytes(1025) -- 39000",
        )
        .await;
    });
}

#[test]
fn random_values_of_a_reused_plan_differ() {
    run(async {
        let node = Node::start();
        play(
            &node.sql().await,
            "create table t (id uuid default gen_random_uuid(), a float8, b float8)
             do $$ begin for i in 1..50 loop insert into t (a, b) values (random(), random()), (random(), random()); end loop; end $$
             select count(distinct id), count(distinct a), count(distinct b), count(*) filter (where a = b) from t -- 100|100|100|0
             prepare again as update t set a = random()
             execute again
             create table before as table t
             execute again
             select count(*) from t join before using (a) -- 0",
        )
        .await;
    });
}

#[test]
fn a_statement_makes_each_call_once_and_does_not_read_its_rows() {
    run(async {
        let node = Node::start();
        play(
            &node.sql().await,
            "create table t (k int)
             insert into t select generate_series(1, 3)
             create function add(k int) returns int language plpgsql as $$ begin insert into t values (-k); return k; end $$
             select count(*) from (select sum(add(k)) from t) calls, t -- 3
             select count(*) from t -- 6",
        )
        .await;
    });
}

#[test]
fn a_maintained_routine_runs_only_the_queries_that_it_reaches() {
    run(async {
        let node = Node::start();
        play(
            &node.sql().await,
            "create table t (k int)
             insert into t values (0)
             create function inverse(n int) returns int language plpgsql as $$ begin if n = 0 then return 0; end if; return (select 1 / min(k) from t); end $$
             create materialized view v as select inverse(k) from t
             table v -- 0
             insert into t values (1)
             table v -- 22012
             delete from t where k = 0
             table v -- 1",
        )
        .await;
    });
}

#[test]
fn each_call_in_a_view_has_the_same_fuel() {
    run(async {
        let node = Node::start();
        play(
            &node.sql().await,
            "create table t (n int)
             create function spin(n int) returns int immutable language plpgsql as $$ begin for i in 1..n loop end loop; return n; end $$
             create function grow(n int) returns int immutable language plpgsql as $$ declare s text := repeat('x', 1000000); begin while n > 0 loop s := reverse(s); end loop; return 0; end $$
             create materialized view spun as select sum(spin(n)) from t
             insert into t select 400000 + g from generate_series(1, 8) g
             table spun -- 3200036
             create materialized view grown as select grow(n) from t where n = 400001
             table grown -- 54001",
        )
        .await;
    });
}

#[test]
fn a_deep_tree_of_calls_is_planned_quickly() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        for level in 0..30 {
            let body = match level {
                0 => "return n".to_owned(),
                _ => format!(
                    "if n > 0 then return f{0}(n); end if; return f{0}(n + 1)",
                    level - 1
                ),
            };
            must(&sql, &format!("create function f{level}(n int) returns int language plpgsql as $$ begin {body}; end $$")).await;
        }
        play(
            &sql,
            "select f29(-3) -- 1
             create materialized view v as select f29(1) -- 0A000",
        )
        .await;
    });
}

#[test]
fn a_view_keeps_the_types_that_its_routine_declares() {
    run(async {
        let node = Node::start();
        play(
            &node.sql().await,
            "create domain positive as int check (value > 0)
             create table shape (k int)
             create function f(n int) returns int language plpgsql as $$ declare p positive := n; r shape%rowtype; begin r.k := p; return r.k; end $$
             create materialized view v as select f(1)
             drop domain positive -- 2BP01
             drop table shape -- 2BP01",
        )
        .await;
    });
}
