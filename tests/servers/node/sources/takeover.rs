//! The node of a runner is killed, frozen and cut off while the upstream server is written to, and
//! runners follow the replicas of their CLUSTER.

use std::cell::Cell;
use std::time::Duration;

use harness::Sql;
use harness::mesh::Mesh;
use harness::postgres::Postgres;
use tokio_postgres::Client;

use super::{change, connection, one, soon_equal, status};
use crate::support::mesh::form;
use crate::support::node::{all, binary, column, run};
use crate::support::wait::{PATIENCE, soon, until};

/// Each transaction moves money from `a` to `b`, and notes the amount in `moves`.
const MONEY: &str = "create table a (id int primary key, n int); create table b (id int primary key, n int); create table moves (id serial primary key, n int);
  insert into a select g, 0 from generate_series(0, 63) g; insert into b select g, 0 from generate_series(0, 63) g;
  insert into moves (n) select 0 from generate_series(1, 20000); create publication money for all tables";
/// Both sums are 0 unless a transaction is seen in halves.
const BALANCE: &str = "create materialized view balance as select coalesce(sum(x), 0) as x, coalesce(sum(y), 0) as y, count(*) as rows
  from (select n as x, n as y from a union all select n, 0 from b union all select 0, n from moves) t";

async fn transfer(upstream: &Client, number: u64) {
    let (from, to, amount) = (number % 64, number * 7 % 64, number % 9 + 1);
    let statements = format!(
        "update a set n = n - {amount} where id = {from}; insert into moves (n) values ({amount}); update b set n = n + {amount} where id = {to}"
    );
    change(upstream, &statements).await;
}

/// The place of the runner's node, once there is one and it is not `other_than`.
async fn runner(mesh: &Mesh, sql: &Sql, other_than: Option<usize>) -> usize {
    let place = |node: &str| {
        mesh.place(node.parse().ok()?)
            .filter(|place| Some(*place) != other_than)
    };
    let query = status("node_id", "money");
    let node = sql.wait_for(&query, PATIENCE, |node| place(node).is_some());
    place(&node.await.expect("a runner")).expect("a place")
}

/// Until the view has more rows than the upstream server has now. Checks each answer on the way.
async fn progress(sql: &Sql, upstream: &Client) {
    let rows = one(upstream, "select (count(*) + 128)::text from moves").await;
    let query = format!("select x, y, rows > {rows} from balance");
    until("the source goes on", async || {
        // Statements may fail while leaders change.
        let Ok(answer) = sql.rows(&query).await else {
            return false;
        };
        assert!(
            answer.line().starts_with("0|0|"),
            "half a transaction: {}",
            answer.line()
        );
        answer.line() == "0|0|t"
    })
    .await;
}

#[test]
fn kills_freezes_and_partitions_lose_and_repeat_nothing() {
    run(async {
        let server = Postgres::start("");
        let (upstream, writer) = (server.client().await, server.client().await);
        change(&upstream, MONEY).await;
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut mesh = Mesh::form(&binary(), dir.path(), 3).await.expect("nodes");
        let sql = mesh.sql(0).await.expect("a session");
        let source =
            "create source money from postgres connection pg (publication 'money') for all tables";
        for statement in [&connection("pg", &server), source, BALANCE] {
            // A leader may change on a busy machine: then the statement has worked, or is repeated.
            until(statement, async || {
                ["00000", "42P07", "42710"].contains(&sql.state(statement).await.as_str())
            })
            .await;
        }
        let is_over = Cell::new(false);
        let writes = async {
            for number in (0..).take_while(|_| !is_over.get()) {
                transfer(&writer, number).await;
                // Paces the load.
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let faults = async {
            let mut sql = sql;
            for fault in ["kill", "freeze", "cut off", "kill while it copies"] {
                if fault == "kill while it copies" {
                    // The runner waits for this transaction in the middle of its work.
                    change(&upstream, "begin; insert into moves (n) values (0)").await;
                    all(&sql, &["alter source money refresh"]).await;
                    soon(&sql, &status("status", "money"), "creating slot").await;
                }
                let victim = runner(&mesh, &sql, None).await;
                let others = [(victim + 1) % 3, (victim + 2) % 3];
                sql = mesh.sql(others[0]).await.expect("a session");
                match fault {
                    "freeze" => mesh.pause(victim),
                    "cut off" => others
                        .iter()
                        .for_each(|other| mesh.cut(victim, *other).expect("a cut")),
                    _ => mesh.node_mut(victim).kill9(),
                }
                runner(&mesh, &sql, Some(victim)).await;
                if fault == "kill while it copies" {
                    change(&upstream, "commit").await;
                }
                progress(&sql, &upstream).await;
                match fault {
                    "freeze" => mesh.resume(victim),
                    "cut off" => mesh.heal().expect("links"),
                    _ => mesh.spawn(victim).expect("a node"),
                }
                mesh.wait_ready(PATIENCE).expect("ready nodes");
                // The old runner is back, and must neither write nor stop the new one.
                progress(&sql, &upstream).await;
            }
            is_over.set(true);
        };
        tokio::join!(writes, faults);
        for place in 0..3 {
            let sql = mesh.sql(place).await.expect("a session");
            for table in ["a", "b", "moves"] {
                let rows =
                    format!("select md5(string_agg(id || ':' || n, ' ' order by id)) from {table}");
                soon_equal(&sql, &upstream, &rows).await;
            }
        }
    });
}

/// Until both counters have gone on. Neither may have a gap or a number twice.
async fn count_on(sql: &Sql) {
    for counter in ["c1", "c2"] {
        let last = format!("select coalesce(max(counter), 0) from {counter}");
        let last = sql.wait_for(&last, PATIENCE, |_| true).await;
        let last = last.expect("a number");
        let query = format!(
            "select max(counter) > {last} + 2, max(counter) = count(*), count(distinct counter) = count(*) from {counter}"
        );
        soon(sql, &query, "t|t|t").await;
    }
}

#[test]
fn connectors_run_beside_replicas_and_pause_without_one() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        mesh.wait_whole(PATIENCE).await.expect("three nodes");
        let sql = mesh.sql(0).await.expect("a session");
        let (first, second, third) = (mesh.id(0), mesh.id(1), mesh.id(2));
        let counter = |name: &str| {
            format!(
                "create source {name} in cluster k from load generator counter (tick interval '20ms')"
            )
        };
        let cluster = format!(
            "create cluster k (workers 1, replication factor 2, placement ({second}, {third}))"
        );
        all(&sql, &[&cluster, &counter("c1"), &counter("c2")]).await;
        let on = |nodes: String| {
            format!(
                "select count(*) from mz_internal.mz_source_statuses where status = 'running' and node_id in ({nodes})"
            )
        };
        soon(&sql, &on(format!("{second}, {third}")), "2").await;
        count_on(&sql).await;

        let victim = column(&sql, &status("node_id", "c1")).await;
        let victim = mesh
            .place(victim.parse().expect("a node"))
            .expect("a place");
        mesh.node_mut(victim).kill9();
        soon(&sql, &on(mesh.id(3 - victim).to_string()), "2").await;
        count_on(&sql).await;
        mesh.spawn(victim).expect("a node");
        mesh.wait_ready(PATIENCE).expect("ready nodes");

        mesh.wait_whole(PATIENCE).await.expect("three nodes");

        let elsewhere = format!("alter cluster k set (replication factor 1, placement ({first}))");
        all(&sql, &[&elsewhere]).await;
        soon(&sql, &on(first.to_string()), "2").await;
        count_on(&sql).await;

        // A draining node gets no replica.
        let unplaced = [
            &format!("alter node {third} drain"),
            &format!(
                "create cluster unplaced (workers 1, replication factor 1, placement ({third}))"
            ),
            "create source c3 in cluster unplaced from load generator counter (tick interval '20ms')",
        ];
        all(&sql, &unplaced).await;
        count_on(&sql).await;
        assert_eq!(column(&sql, &status("status", "c3")).await, "paused");
        assert!(
            column(&sql, &status("hint", "c3"))
                .await
                .contains("PLACEMENT")
        );
        assert_eq!(column(&sql, "select count(*) from c3").await, "0");
        all(&sql, &[&format!("alter node {third} undrain")]).await;
        soon(&sql, &on(third.to_string()), "1").await;
        soon(&sql, "select count(*) > 0 from c3", "t").await;
    });
}
