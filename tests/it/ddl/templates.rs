//! CREATE DATABASE with a TEMPLATE.

use harness::{Sql, Target};

use crate::concurrency::savepoints::play;
use crate::concurrency::write_locks::must;
use crate::support::node::{Node, run};

/// Each kind of object that has an id.
const OBJECTS: &str = "
    create schema s;
    create type s.mood as enum ('a', 'b');
    create domain positive as int check (value > 0);
    create type pair as (x positive, m s.mood);
    create table parent (id serial primary key, m s.mood default 'a', gone int, p positive, pair pair, e text);
    alter table parent drop column gone;
    create unique index on parent (lower(e)) where e is not null;
    create index on parent (p desc);
    create index in cluster quickstart on parent (m);
    create table child (id int generated always as identity primary key, parent int references parent on delete cascade);
    create table orphan (parent int);
    insert into orphan values (99);
    alter table orphan add foreign key (parent) references parent not valid;
    create table log (what text);
    create function note() returns trigger language plpgsql as $$ begin insert into log values (tg_op); return null; end $$;
    create trigger notes after insert on child for each row when (new.parent > 0) execute function note();
    create function id_of(parent) returns int language sql return $1.id;
    create function plus(int, int) returns int language sql strict as 'select $1 + $2';
    create aggregate total(int) (sfunc = plus, stype = int);
    insert into parent (p, pair, e) values (1, (1, 'b'), 'X'), (2, null, null);
    insert into child (parent) values (1), (2);
    create view families as select p.id, m from parent p join child c on c.parent = p.id where m = 'a';
    create index on families (id);
    create materialized view moods as select m, total(id) from families group by m;
    create unique index on moods (total);
    create materialized view above as table moods;
    alter table child enable row level security;
    create policy first on child to reader using (parent = 1);
    grant select on child to reader;
    grant select (id) on parent to reader;
    alter default privileges grant select on tables to reader;
    comment on column parent.m is 'a mood'";

async fn session(node: &Node, database: &str) -> Sql {
    let target = Target {
        dbname: database.to_owned(),
        ..node.server.target()
    };
    target.connect().await.expect("a session")
}

#[test]
fn a_copy_has_the_objects_and_rows_of_its_template_and_is_independent() {
    run(async {
        let mut node = Node::start();
        let admin = node.sql_after("create role reader").await;
        must(&admin, "create database original").await;
        let original = session(&node, "original").await;
        must(&original, OBJECTS).await;
        must(&admin, "create database copy template original").await;
        play(
            &session(&node, "copy").await,
            "table above -- a|3
             select count(*) from log -- 2
             insert into parent (e) values ('y') returning id, m -- 3|a
             insert into child (parent) values (3) returning id -- 3
             select count(*) from log -- 3
             insert into parent (e) values ('x') -- 23505
             insert into parent (p) values (0) -- 23514
             insert into child (parent) values (99) -- 23503
             select id_of(parent), (pair).m from parent where p = 1 -- 1|b
             select col_description('parent'::regclass, 2) -- a mood
             alter type s.mood add value 'c'
             create table later ()
             set role reader
             table child -- 1|1
             select count(id) from parent -- 3
             select e from parent -- 42501
             select count(*) from later -- 0",
        )
        .await;
        play(
            &original,
            "table above -- a|3
             select enum_range(null::s.mood) -- {a,b}
             insert into parent default values returning id -- 3",
        )
        .await;
        must(&admin, "drop database original with (force)").await;
        node.crash();
        play(
            &session(&node, "copy").await,
            "delete from parent where id = 1
             table above -- a|5",
        )
        .await;
    });
}

#[test]
fn large_tables_are_copied_with_their_keys() {
    run(async {
        let node = Node::start_with(|launch| launch.env("CLUSTERD_TAIL_BYTES", "4kB"));
        let admin = node.sql().await;
        must(&admin, "create database original").await;
        let table = |name| {
            format!(
                "create table {name} (id int primary key, t text); create index on {name} (t);
             insert into {name} select g, repeat('x', 100) || g from generate_series(1, 20000) g"
            )
        };
        let original = session(&node, "original").await;
        must(&original, &table("a")).await;
        must(&original, &table("b")).await;
        must(&admin, "create database copy template original").await;
        play(
            &session(&node, "copy").await,
            "select count(*) from a join b using (t) -- 20000
             select id from b where t = repeat('x', 100) || 7 -- 7
             insert into b values (7, '') -- 23505",
        )
        .await;
    });
}

#[test]
fn only_the_owner_copies_a_template_and_only_without_connectors() {
    run(async {
        let node = Node::start();
        play(
            &node.sql().await,
            "create database copy template missing -- 3D000
             create role maker createdb
             set role maker
             create database copy template clusterd -- 42501
             create database own template template0
             create database copy template own
             reset role
             create secret password as 'x'
             create database second template clusterd -- 0A000",
        )
        .await;
    });
}

#[test]
fn a_marked_template_can_be_copied_by_others_and_cannot_be_dropped() {
    run(async {
        let mut node = Node::start();
        let admin = node.sql_after("create role maker createdb").await;
        must(&admin, "create database original").await;
        must(
            &session(&node, "original").await,
            "create materialized view one as select 1",
        )
        .await;
        must(&admin, "alter database original with is_template = true").await;
        node.crash();
        play(
            &node.sql().await,
            "select datname from pg_database where datistemplate -- original
             drop database original -- 42809
             revoke create on cluster quickstart from public
             set role maker
             alter database original is_template false -- 42501
             create database copy template original -- 42501
             reset role
             grant create on cluster quickstart to maker
             set role maker
             create database copy template original
             reset role
             alter database original is_template false
             set role maker
             create database another template original -- 42501
             reset role
             drop database original",
        )
        .await;
    });
}
