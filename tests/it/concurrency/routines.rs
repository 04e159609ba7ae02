//! Routines and triggers beside other writers: conflicts stay invisible, and restarts leave nothing.

use futures::future::join_all;

use crate::concurrency::savepoints::play;
use crate::concurrency::write_locks::{OK, TABLE, after_wait, interleaved, must};
use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, column, run};

/// `bump` reads a row before it locks it, so that it loses to any other writer of the row.
const BUMP: &str = "create table log (k int);
    create function bump(key int) returns int language plpgsql as $$
    declare old int;
    begin
        insert into log values (key);
        select v into old from t where k = key;
        update t set v = old + 1 where k = key;
        return old + 1;
    exception when others then
        return -1;
    end $$";

#[test]
fn a_call_that_has_lost_runs_again_and_takes_effect_once() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, BUMP).await;
        must(&a, "create table target (v int)").await;
        for statement in [
            "select bump(1)",
            "select bump(k) from t where k = 1",
            "select sum(bump(k)) from t where k = 1",
            "insert into target values (bump(1))",
            "update t set v = bump(1) where k = 2",
        ] {
            for before in [
                "",
                "begin",
                "begin; update t set v = 7 where k = 3; savepoint s",
            ] {
                must(&a, "delete from log; update t set v = 0").await;
                must(&b, before).await;
                must(&a, "begin; update t set v = 10 where k = 1").await;
                let state = after_wait(&b, statement, &a, "commit").await;
                assert_eq!(state, OK, "{before}: {statement}");
                must(&b, "commit").await;
                let result = "select v, (select count(*) from log) from t where k = 1";
                assert_eq!(
                    a.rows(result).await.expect("rows").line(),
                    "11|1",
                    "{before}: {statement}"
                );
            }
        }
    });
}

#[test]
fn a_block_whose_earlier_reads_are_outdated_gets_the_conflict() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, BUMP).await;
        must(&b, "begin; select v from t where k = 1").await;
        must(&a, "begin; update t set v = 10 where k = 1").await;
        assert_eq!(
            after_wait(&b, "select bump(1)", &a, "commit").await,
            "40001"
        );
    });
}

#[test]
fn a_restart_keeps_no_event_of_a_trigger() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, BUMP).await;
        must(
            &a,
            "create table fired (name text);
             create function note() returns trigger language plpgsql as $$
             begin insert into fired values (tg_name); return new; end $$;
             create trigger early before insert on log for each row execute function note();
             create trigger late after insert on log execute function note();
             create constraint trigger last after insert on log initially deferred
             for each row execute function note()",
        )
        .await;
        for statement in ["select bump(1)", "select bump(k) from t where k = 1"] {
            for before in ["", "begin"] {
                must(&a, "delete from fired").await;
                must(&b, before).await;
                must(&a, "begin; update t set v = v + 10 where k = 1").await;
                assert_eq!(after_wait(&b, statement, &a, "commit").await, OK);
                must(&b, "commit").await;
                assert_eq!(
                    column(&a, "select name from fired order by 1").await,
                    "early last late"
                );
            }
        }
    });
}

#[test]
fn a_procedure_goes_on_from_its_last_commit() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, BUMP).await;
        must(
            &a,
            "create procedure bump_all() language plpgsql as $$
             begin for key in 1..3 loop perform bump(key); commit; end loop; end $$",
        )
        .await;
        must(&a, "begin; update t set v = 10 where k = 2").await;
        assert_eq!(after_wait(&b, "call bump_all()", &a, "commit").await, OK);
        assert_eq!(column(&a, "select v from t order by k").await, "1 11 1");
        assert_eq!(column(&a, "select k from log order by k").await, "1 2 3");
    });
}

#[test]
fn a_handler_catches_the_duplicate_of_another_transaction() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        let block = "do $$ begin insert into t values (4, 1);
                     exception when unique_violation then update t set v = v + 5 where k = 4; end $$";
        must(&a, &format!("begin; {block}")).await;
        assert_eq!(after_wait(&b, block, &a, "commit").await, OK);
        assert_eq!(column(&a, "select v from t where k = 4").await, "6");
    });
}

#[test]
fn clients_of_three_nodes_share_the_counters_of_triggers() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let mut clients = vec![];
        while clients.len() < 16 {
            clients.extend(sessions(&mesh).await);
        }
        clients.truncate(16);
        must(&clients[0], TABLE).await;
        must(&clients[0], BUMP).await;
        must(
            &clients[0],
            "create table orders (id serial primary key, number int);
             create function count_order() returns trigger language plpgsql as $$
             begin update t set v = v + 1 where k = 1; return null; end $$;
             create function number_order() returns trigger language plpgsql as $$
             begin new.number := bump(2); return new; end $$;
             create trigger counts after insert on orders for each row execute function count_order()",
        )
        .await;
        let insert = async |sql| {
            for _ in 0..5 {
                must(sql, "insert into orders default values").await;
            }
        };
        join_all(clients.iter().map(insert)).await;
        let numbers = "create trigger numbers before insert on orders for each row execute function number_order()";
        must(&clients[0], numbers).await;
        join_all(clients.iter().map(insert)).await;
        play(
            &clients[1],
            "select v from t order by k -- 160 80 0
             select count(*), count(distinct number), min(number), max(number) from orders -- 160|80|1|80
             select count(*) from log -- 80",
        )
        .await;
    });
}

#[test]
fn the_commit_checks_the_reads_of_calls() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(
            &a,
            "create table keys (k int); insert into keys values (1);
             create function value_of(key int) returns int language plpgsql as $$
             begin return (select v from t where k = key); end $$",
        )
        .await;
        let steps = |other| {
            [
                "select value_of(k) from keys",
                other,
                "update t set v = v + 1 where k = 2",
            ]
        };
        assert_eq!(
            interleaved(&a, &b, steps("update t set v = v + 1 where k = 1")).await,
            "40001"
        );
        assert_eq!(
            interleaved(&a, &b, steps("update t set v = v + 1 where k = 3")).await,
            OK
        );
    });
}

#[test]
fn a_writer_does_not_commit_without_a_new_trigger() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(TABLE).await, node.sql().await);
        must(&a, "create function refuse() returns trigger language plpgsql as $$ begin raise 'no'; end $$").await;
        let trigger =
            "create trigger refuses before insert on t for each row execute function refuse()";
        let state = interleaved(
            &a,
            &b,
            [
                "select v from t where k = 1",
                trigger,
                "insert into t values (8, 0)",
            ],
        )
        .await;
        assert!(["40001", "P0001"].contains(&state.as_str()), "{state}");
    });
}
