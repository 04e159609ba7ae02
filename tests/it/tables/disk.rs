//! A full disk: growth is refused with 53100, everything that reads or frees still works.

use std::time::Duration;

use harness::Sql;

use crate::support::node::{column, run, run_within};
use crate::support::small_disk::{fill, node_on_small_disk};

#[test]
#[ignore = "slow"]
fn full_disk_refuses_growth_and_serves_everything_else() {
    let Some(node) = node_on_small_disk() else {
        return;
    };
    run(async {
        let setup = "create table small (k int primary key, v int); insert into small values (1, 1), (2, 2);
                     create materialized view mv as select sum(v) as s from small; create table big (k int primary key, v text); create table other (k int)";
        let sql = node.sql_after(setup).await;
        let (state, rows) = fill(&sql).await;
        assert_eq!(state, "53100", "after {rows} rows");
        assert!(rows > 0);
        assert_eq!(
            sql.state("insert into big values (-1, repeat('y', 500000))")
                .await,
            "53100"
        );
        assert_eq!(
            column(&sql, "select k, v from small order by k").await,
            "1|1 2|2"
        );
        assert_eq!(column(&sql, "select s from mv").await, "3");
        assert_eq!(
            column(&sql, "select count(*) from big").await,
            rows.to_string()
        );
        assert_eq!(node.server.http("/livez").expect("an answer").0, 200);
        assert_eq!(
            sql.state("drop table other").await,
            "00000",
            "DROP on a full disk"
        );
        assert_eq!(
            sql.state("truncate big").await,
            "00000",
            "TRUNCATE on a full disk"
        );
        assert_eq!(column(&sql, "select count(*) from big").await, "0");
        room_for(&sql, "insert into small values (3, 3)").await;
        assert_eq!(column(&sql, "select s from mv").await, "6");
    });
}

#[test]
#[ignore = "slow"]
fn access_can_be_taken_away_on_a_full_disk() {
    let Some(node) = node_on_small_disk() else {
        return;
    };
    run(async {
        let setup = "create table big (k int primary key, v text); create role team; create role ann login in role team;
                     create role bob; create role eve; create access token t for role ann; create secret s as 'x';
                     grant select on big to ann, bob; alter default privileges grant select on tables to team;
                     create database d owner bob; create schema s authorization bob; create type e as enum ();
                     create table of_bob (k serial primary key); alter table of_bob owner to bob; alter type e owner to bob;
                     create table of_eve (k int primary key); alter table of_eve owner to eve;
                     create table refers (k int references of_eve)";
        let sql = node.sql_after(setup).await;
        assert_eq!(fill(&sql).await.0, "53100");
        for statement in [
            "revoke select on big from ann",
            "revoke team from ann",
            "revoke connect on database d from public",
            "alter default privileges revoke select on tables from team",
            "alter role ann password 'new'",
            "alter role ann nologin connection limit 0",
            "drop access token t for role ann",
            "create authentication rule 1 for role team method reject",
            "drop authentication rule 1",
            "alter database d allow_connections false",
            "alter secret s as 'y'",
            "drop secret s",
            "alter table of_bob owner to team",
            "reassign owned by bob, team to clusterd",
            "drop owned by bob, eve cascade",
            "drop role ann, bob, eve",
            "drop type e",
            "drop database d",
        ] {
            assert_eq!(sql.state(statement).await, "00000", "{statement}");
        }
        for statement in ["create role ann", "alter role team set work_mem = '1MB'"] {
            assert_eq!(sql.state(statement).await, "53100", "{statement}");
        }
    });
}

/// Waits until a statement is no longer refused: the space comes back once a snapshot has let go of
/// the old log and of what was deleted.
async fn room_for(sql: &Sql, statement: &str) {
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    while sql.state(statement).await != "00000" {
        assert!(
            std::time::Instant::now() < deadline,
            "what was deleted never gave space back"
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[test]
#[ignore = "slow"]
fn a_disk_has_room_again_whatever_emptied_the_table() {
    let Some(node) = node_on_small_disk() else {
        return;
    };
    // Filled and emptied ten times.
    let clean = [
        "truncate big",
        "delete from big where k % 50 <> 7",
        "drop table big",
        "delete from big",
        "delete from big where g = 3",
        "delete from big where k in (select k from big where g = 3)",
        "delete from big using one where g = n",
        "delete from big returning k",
        "begin; delete from big; commit",
        "truncate big",
    ];
    run_within(Duration::from_secs(600), async {
        let create = "create table if not exists big (k int primary key, v text, g int default 3)";
        let sql = node
            .sql_after("create table one (n int); insert into one values (3)")
            .await;
        for clean in clean {
            assert_eq!(sql.state(create).await, "00000");
            // It is there already unless the table was dropped.
            sql.state("create index by_g on big (g)").await;
            let (state, rows) = fill(&sql).await;
            assert_eq!(state, "53100", "after {rows} rows");
            assert_eq!(sql.state(clean).await, "00000", "{clean} on a full disk");
            room_for(&sql, create).await;
            // What can still be read for some seconds takes its space for so long.
            for n in 1..20 {
                let insert = format!("insert into big values (-{n}, repeat('x', 500000))");
                room_for(&sql, &insert).await;
            }
            assert_eq!(sql.state("delete from big").await, "00000");
        }
    });
}
