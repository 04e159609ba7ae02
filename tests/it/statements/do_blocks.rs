//! DO blocks, as migrations use them to create an object unless it exists. Conflicts apart,
//! PostgreSQL 15 gives the same answers.

use crate::concurrency::savepoints::play;
use crate::concurrency::write_locks::{OK, TABLE, after_wait, must};
use crate::support::node::{Node, column, run};

#[test]
fn blocks_run_as_one_statement() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        play(
            &sql,
            "create table t (k int primary key, v text)
             do $$ begin create table t (x int); exception when duplicate_table then null; end $$
             do $$ begin create table t (x int); exception when undefined_table or sqlstate '42601' then null; end $$ -- 42P07
             do $$ begin insert into t values (1, 'a'); insert into t values (1, 'b'); end $$ -- 23505
             select count(*) from t -- 0
             do $$ begin insert into t values (1, 'a'); begin insert into t values (2, 'b'), (1, 'c'); exception when integrity_constraint_violation then insert into t values (3, 'c'); end; end $$
             select k, v from t order by k -- 1|a 3|c
             do $$ begin if not exists (select 1 from t where k = 4) then insert into t values (4, 'd'); elsif false then delete from t; else update t set v = 'x'; end if; end $$
             do $$ begin if not exists (select 1 from t where k = 4) then insert into t values (4, 'd'); elsif null then delete from t; else update t set v = 'x' where k = 4; end if; end $$
             select v from t where k = 4 -- x
             do 'begin execute format(''create table %I (a int)'', ''Odd name''); perform 1 from t; perform case when true then 1 end; end' language plpgsql
             select count(*) from \"Odd name\" -- 0
             do $$ begin raise exception 'no % of %%', 5; end $$ -- P0001
             do $$ begin begin raise serialization_failure; exception when others then raise; end; exception when others then null; end $$
             do $$ begin raise notice 'n'; exception when others then null; end $$
             do $$ begin raise exception 'x'; exception when raise_exception then null; end $$",
        )
        .await;
    });
}

#[test]
fn blocks_belong_to_the_transaction_around_them() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        play(
            &sql,
            "create table t (k int primary key)
             begin
             do $$ begin insert into t values (1); end $$
             do $$ begin insert into t values (1); exception when unique_violation then null; end $$
             insert into t values (2)
             rollback
             select count(*) from t -- 0
             begin
             savepoint s
             do $$ begin insert into t values (1), (1); end $$ -- 23505
             select 1 -- 25P02
             rollback to s
             do $$ begin insert into t values (3); end $$
             commit
             select k from t -- 3",
        )
        .await;
    });
}

#[test]
fn what_blocks_cannot_do_is_refused() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        play(
            &sql,
            "do $$ begin x := 1; end $$ -- 42601
             do $$ declare x int; begin x[1] := 1; end $$ -- 42804
             do $$ begin exit; end $$ -- 42601
             do $$ declare c cursor for select 1; begin delete from t where current of c; end $$ -- 0A000
             do $$ begin select 1; end $$ -- 42601
             do $$ begin savepoint s; end $$ -- 0A000
             do $$ begin create table t (a int) end $$ -- 42601
             do $$ begin null; exception when nonsense then null; end $$ -- 42704
             do language plperl 'begin null; end' -- 42704",
        )
        .await;
    });
}

#[test]
fn variables_and_loops_follow_postgres() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        play(
            &sql,
            "create table t (k int, v text)
             do $$ declare n int := 2; m numeric(4,1) default 1.26; begin insert into t values (n, m); n := n * 2.3; insert into t values (n, n > 4); end $$
             select k, v from t order by k -- 2|1.3 5|true
             do $$ declare k int := 2; begin delete from t where k = k; end $$ -- 42702
             do $$ declare s varchar(3); begin s := 'long'; end $$ -- 22001
             do $$ declare c constant int := 1; begin c := 2; end $$ -- 22005
             do $$ declare c int not null := 1; begin c := null; end $$ -- 22004
             do $$ declare r record; begin for r in select * from t order by k loop update t set v = r.v || '!' where t.k = r.k; end loop; end $$
             select v from t order by k -- 1.3! true!
             do $$ declare r t%rowtype; x t.v%type; begin select * into r from t where t.k = 5; x := r.v; insert into t values (r.k + 1, x); end $$
             select v from t where k = 6 -- true!
             do $$ declare x int; begin select t.k into strict x from t; end $$ -- P0003
             do $$ declare x int; begin select t.k into strict x from t where false; end $$ -- P0002
             truncate t
             do $$ begin for i in reverse 9..1 by 4 loop continue when i = 5; insert into t values (i); end loop; end $$
             select k from t order by k -- 1 9
             do $$ declare n int := 0; begin <<both>> loop loop n := n + 1; exit both when n = 7; exit when n % 2 = 0; end loop; end loop both; insert into t values (n * 10); end $$
             select max(k) from t -- 70
             do $$ declare n int; begin update t set v = 'x'; get diagnostics n = row_count; if found then insert into t values (n * 100); end if; end $$
             select max(k) from t -- 300
             do $$ declare x int; begin foreach x in array array[1, 2] loop execute 'insert into t values ($1 + 1000)' using x; end loop; end $$
             select count(*) from t where k > 1000 -- 2
             do $$ begin perform 1 / 0; exception when division_by_zero then insert into t values (-1, sqlstate || sqlerrm); end $$
             select v from t where k = -1 -- 22012division by zero
             do $$ begin raise exception using errcode = 'unique_violation', message = 'm'; end $$ -- 23505
             do $$ begin begin raise division_by_zero; exception when others then raise; end; end $$ -- 22012",
        )
        .await;
    });
}

#[test]
fn more_iterations_of_a_loop_need_no_more_plans() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table t (k int primary key, v int)")
            .await;
        let planned =
            || node.server.metrics().expect("metrics")["clusterd_statements_planned_total"];
        let mut plans = vec![];
        for iterations in [5, 100] {
            let before = planned();
            let block = format!(
                "do $$ declare n smallint := 0; begin for i in 1..{iterations} loop
                   n := n + 1;
                   insert into t values (i, n) on conflict (k) do update set v = t.v + 1;
                   if n > 0 then perform v from t where k = i; end if;
                 end loop; end $$"
            );
            sql.run(&block).await.expect("a loop");
            plans.push(planned() - before);
        }
        assert!(0.0 < plans[1] && plans[1] <= plans[0], "{plans:?}");
    });
}

/// Conflicts with a writer for which it waits, because it has read the row before.
const INCREMENT: &str = "perform v from t where k = 1; update t set v = v + 1 where k = 1;";

#[test]
fn a_handler_does_not_swallow_a_conflict() {
    run(async {
        let node = Node::start();
        let (holder, sql) = (node.sql_after(TABLE).await, node.sql().await);
        let raised = "begin raise serialization_failure; exception when others then null; end;";
        for (before, first, handler, state, value) in [
            ("", "", "others then null", OK, "11"),
            ("", "", "others then raise 'failed'", OK, "11"),
            ("", "", "serialization_failure then null", OK, "11"),
            ("", raised, "others then null", OK, "11"),
            // These blocks cannot run again.
            (
                "",
                "perform pg_advisory_lock(1);",
                "others then null",
                "40001",
                "10",
            ),
            ("begin", "", "others then null", "40001", "10"),
            (
                "begin",
                "",
                "serialization_failure then raise",
                "40001",
                "10",
            ),
            ("begin", "", "serialization_failure then null", OK, "10"),
        ] {
            let block = format!(
                "do $$ begin {first} begin {INCREMENT} exception when {handler}; end;
                 exception when others then null; end $$"
            );
            must(&holder, "update t set v = 0").await;
            must(&holder, "begin; update t set v = 10 where k = 1").await;
            must(&sql, before).await;
            let ended = after_wait(&sql, &block, &holder, "commit").await;
            must(&sql, "commit").await;
            let found = column(&sql, "select v from t where k = 1").await;
            assert_eq!((&*ended, &*found), (state, value), "{before}: {block}");
        }
    });
}

/// A block loses only to a commit, and there are fewer commits than it has attempts.
#[test]
fn all_increments_of_competing_blocks_take_effect() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(TABLE).await;
        let block = format!("do $$ begin {INCREMENT} exception when others then null; end $$");
        let clients = (0..16).map(async |_| {
            let sql = node.sql().await;
            for _ in 0..5 {
                must(&sql, &block).await;
            }
        });
        futures::future::join_all(clients).await;
        assert_eq!(column(&sql, "select v from t where k = 1").await, "80");
    });
}
