//! Routines that run as other roles, in sessions and in dataflows.

use harness::Sql;

use crate::concurrency::savepoints::play;
use crate::concurrency::write_locks::must;
use crate::support::node::{Node, column, run};

/// Only `keeper` may read the members.
const SETUP: &str = "
    create role keeper; create role app;
    grant create on schema public to keeper, app;
    grant create on cluster quickstart to app;
    set role keeper;
    create table members (usr int, team int);
    create table cards (id int primary key, team int);
    insert into members values (1, 10), (2, 20);
    insert into cards values (1, 10), (2, 20);
    grant select on cards to app;
    create function size_of(wanted int) returns bigint security definer language plpgsql stable as $$
    begin return (select count(*) from members where team = wanted); end $$;
    create function is_member(wanted int) returns boolean security definer language sql stable
    set search_path = public
    as $$ select exists (select from members where team = wanted and usr = current_setting('app.usr')::int) $$;
    reset role";

async fn admin(node: &Node) -> Sql {
    let sql = node.sql().await;
    must(&sql, SETUP).await;
    sql
}

#[test]
fn a_materialized_view_reads_with_the_rights_of_its_definers() {
    run(async {
        let node = Node::start();
        play(
            &admin(&node).await,
            "set role app
             create materialized view sizes as select id, size_of(team) from cards
             select * from sizes order by id -- 1|1 2|1
             create materialized view leak as select size_of(team), usr from members -- 42501
             create function spy() returns bigint language plpgsql as $$ begin return size_of(1) + (select count(*) from members); end $$
             create materialized view leak as select spy() -- 42501
             set role keeper
             insert into members values (3, 20)
             set role app
             select * from sizes order by id -- 1|1 2|2
             set role keeper
             alter table members enable row level security, force row level security
             set role app
             create materialized view leak as select size_of(10) -- 42501
             table sizes -- 42501
             reset role
             alter table members disable row level security
             alter function size_of owner to app
             set role app
             table sizes -- 42501",
        )
        .await;
    });
}

#[test]
fn a_subscription_follows_a_policy_that_calls_a_definer() {
    run(async {
        let node = Node::start();
        let (admin, app) = (admin(&node).await, node.sql().await);
        must(&admin, "alter table cards enable row level security; create policy p on cards using (is_member(team))").await;
        must(&app, "set role app; set app.usr = 1").await;
        must(&app, "begin; declare c cursor for subscribe cards").await;
        let next = async || {
            column(&app, "fetch 1 c")
                .await
                .split_once('|')
                .expect("a time")
                .1
                .to_owned()
        };
        assert_eq!(next().await, "1|1|10");
        must(&admin, "create table unrelated (a int)").await;
        must(&admin, "insert into members values (1, 20)").await;
        assert_eq!(next().await, "1|2|20");
        must(
            &admin,
            "alter function is_member security invoker; insert into cards values (3, 10)",
        )
        .await;
        assert!(["0A000", "42501"].contains(&app.state("fetch 1 c").await.as_str()));
    });
}

#[test]
fn a_subscription_loses_the_rows_of_a_definer_with_the_right_to_call_it() {
    run(async {
        let node = Node::start();
        let admin = admin(&node).await;
        // The role may read the table, but sees none of its rows.
        must(
            &admin,
            "grant select on members to app; alter table members enable row level security",
        )
        .await;
        for (change, state) in [
            ("revoke execute on function counted from public", "42501"),
            ("alter function counted security invoker", "0A000"),
            ("alter function counted owner to app", "0A000"),
            ("drop function counted", "0A000"),
        ] {
            let create = "drop function if exists counted;
                create function counted(int) returns bigint security definer language sql stable
                as 'select count(*) from members where team = $1'";
            must(&admin, create).await;
            let app = node.sql_after("set role app").await;
            must(&app, "begin; declare c cursor for subscribe (select counted(team) from cards where id = 1); fetch 1 c").await;
            must(&admin, change).await;
            must(&admin, "insert into members values (3, 10)").await;
            assert_eq!(app.state("fetch 1 c").await, state, "{change}");
        }
    });
}

#[test]
fn a_materialized_view_shows_the_rows_of_a_definer_only_as_a_call_would() {
    run(async {
        let node = Node::start();
        play(
            &admin(&node).await,
            "create function users(wanted int) returns setof int security definer language plpgsql stable as $$ begin return query select usr from members m where exists (select from cards where team = m.team and id = wanted); end $$
             set role app
             create materialized view probe as select * from users(1) u where 1 / (u - 2) < 0
             table probe -- 1
             reset role
             revoke execute on function users from public
             table probe -- 1
             set role app
             table probe -- 42501
             reset role
             create function next(int) returns int security definer language plpgsql as 'begin return $1 + 1; end'
             set role app
             create materialized view computed as select next(1)
             reset role
             revoke execute on function next from public
             set role app
             table computed -- 2",
        )
        .await;
    });
}

#[test]
fn a_definer_that_only_computes_has_the_rights_of_its_owner() {
    run(async {
        let node = Node::start();
        play(
            &admin(&node).await,
            "create function hidden(n int) returns int language plpgsql as $$ begin return n + 1; end $$
             revoke execute on function hidden from public
             create function door(n int) returns int security definer language plpgsql as $$ begin return hidden(n); end $$
             create view through as select door(1)
             grant select on through to app
             set role app
             select door(1) -- 2
             table through -- 2
             select hidden(1) -- 42501
             create function trap(n int) returns int security definer language plpgsql as $$ begin return hidden(n); end $$
             reset role
             select trap(1) -- 42501",
        )
        .await;
    });
}

#[test]
fn a_routine_is_planned_again_for_another_role() {
    run(async {
        let node = Node::start();
        play(
            &admin(&node).await,
            "create function hidden(n int) returns int language plpgsql as $$ begin return n + 1; end $$
             revoke execute on function hidden from public
             create function noisy(n int) returns int language plpgsql as $$ begin raise notice 'called'; return hidden(n); end $$
             select noisy(1) -- 2
             set role app
             select noisy(1) -- 42501",
        )
        .await;
    });
}

#[test]
fn the_triggers_of_a_cascade_run_as_the_owner_of_their_table() {
    run(async {
        let node = Node::start();
        play(
            &admin(&node).await,
            "grant references on cards to app
             set role app
             create table notes (card int references cards on delete cascade)
             insert into notes values (1)
             create function check_role() returns trigger language plpgsql as $$ begin assert current_user = 'app'; return old; end $$
             create trigger checks before delete on notes for each row execute function check_role()
             reset role
             delete from cards where id = 1
             select count(*) from notes -- 0",
        )
        .await;
    });
}
