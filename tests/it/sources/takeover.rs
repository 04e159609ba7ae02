//! The node of a runner is killed, frozen and cut off while the upstream server is written to.

use std::cell::Cell;
use std::time::Duration;

use harness::Sql;
use harness::mesh::Mesh;
use harness::postgres::Postgres;
use tokio_postgres::Client;

use super::{change, connection, one, soon_equal, status};
use crate::node::{binary, run};
use crate::rights::all;
use crate::wait::{PATIENCE, until};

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
                    crate::wait::soon(&sql, &status("status", "money"), "creating slot").await;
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
