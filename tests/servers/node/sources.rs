//! Sources and sinks, here those that follow PostgreSQL. The other test programs of this package
//! have more about the other systems' side.

mod application;
mod delays;
mod failures;
mod kafka;
mod keyless;
mod large_changes;
mod libpq;
mod migrations;
mod mysql;
mod postgres_sink;
mod postgres_target;
mod recency;
mod refusals;
mod schemas;
mod sink_gaps;
mod sink_options;
mod slots;
mod takeover;

use std::collections::BTreeSet;

use harness::Sql;
use harness::postgres::Postgres;
use tokio_postgres::Client;

use crate::support::command::back_up;
use crate::support::node::{Node, all, binary, column, refusal, run};
use crate::support::part_checks::small_parts;
use crate::support::source_checks::{refused, status};
use crate::support::wait::{soon, until};

const SLOTS: &str = "select count(*)::text from pg_replication_slots";

async fn change(upstream: &Client, statements: &str) {
    let done = upstream.batch_execute(statements).await;
    done.unwrap_or_else(|error| panic!("{statements}: {error:?}"));
}

async fn one(upstream: &Client, query: &str) -> String {
    let row = upstream.query_one(query, &[]).await.expect(query);
    row.get(0)
}

/// Until a query with one text gives the same on both sides.
async fn soon_equal(sql: &Sql, upstream: &Client, query: &str) {
    soon(sql, query, &one(upstream, query).await).await;
}

fn connection(name: &str, server: &Postgres) -> String {
    format!(
        "create connection {name} to postgres (host '127.0.0.1', port {}, user 'postgres', database 'postgres')",
        server.port
    )
}

/// A server after these statements, and a node with the connection `pg` to it.
async fn connected(setup: &str) -> (Postgres, Client, Node, Sql) {
    let server = Postgres::start("");
    let upstream = server.client().await;
    change(&upstream, setup).await;
    let node = Node::start();
    let sql = node.sql_after(&connection("pg", &server)).await;
    (server, upstream, node, sql)
}

const SHOP: &str = "create table customers (id int primary key, name text);
  create table orders (id int primary key, customer int, total numeric(10, 2), note text);
  insert into customers select g, 'c' || g from generate_series(1, 20) g;
  insert into orders select g, g % 20 + 1, g, repeat('x', g % 30) from generate_series(1, 3000) g;
  create publication shop for all tables";
const SUMS: &str = "select count(*) || ' ' || sum(total) || ' ' || sum(length(note)) from orders";

#[test]
fn a_large_first_copy_is_a_load_that_later_changes_apply_to() {
    run(async {
        let (server, mut node) = (Postgres::start(""), Node::start_with(small_parts));
        let upstream = server.client().await;
        change(&upstream, SHOP).await;
        let sql = node.sql_after(&connection("pg", &server)).await;
        all(&sql, &["create source shop from postgres connection pg (publication 'shop') for tables (orders)"]).await;
        soon(&sql, &status("status", "shop"), "running").await;
        assert_ne!(
            column(&sql, "select count(*) from mz_internal.mz_parts").await,
            "0"
        );
        node.crash();
        change(&upstream, "update orders set id = -id, total = 0 where id % 2 = 0; delete from orders where id = 7").await;
        soon_equal(&node.sql().await, &upstream, SUMS).await;
    });
}

#[test]
fn tables_follow_those_of_a_publication() {
    run(async {
        let (_server, upstream, mut node, sql) = connected(SHOP).await;
        all(
            &sql,
            &[
                "create source shop from postgres connection pg (publication 'shop', exclude columns (customers.name)) for tables (orders, customers as buyers)",
                "create materialized view by_buyer as select b.id, sum(o.total) as total from orders o join buyers b on b.id = o.customer group by b.id",
            ],
        )
        .await;
        soon(&sql, &status("status", "shop"), "running").await;
        assert_eq!(column(&sql, SUMS).await, one(&upstream, SUMS).await);
        assert_eq!(column(&sql, "select * from buyers where id = 1").await, "1");
        change(
            &upstream,
            "update orders set total = total + 1 where id <= 100; delete from orders where id > 2900; update orders set id = -id where id = 7;
             insert into orders values (5000, 3, 17.5, null)",
        )
        .await;
        soon_equal(&sql, &upstream, SUMS).await;
        let total = one(&upstream, "select sum(total)::text from orders").await;
        assert_eq!(column(&sql, "select sum(total) from by_buyer").await, total);

        // A transaction that is larger than an entry of the log, and values that are not sent
        // again.
        change(&upstream, "insert into orders select g, 1, 1, repeat('y', 1000000) from generate_series(7001, 7018) g").await;
        change(&upstream, "update orders set id = 8000, total = 2 where id = 7001; delete from orders where id between 7002 and 7017").await;
        soon_equal(&sql, &upstream, SUMS).await;

        // Nothing is lost or repeated by a crash.
        node.crash();
        change(
            &upstream,
            "delete from orders where id = 5000; insert into orders values (6000, 4, 2, 'y')",
        )
        .await;
        let sql = node.sql().await;
        soon_equal(&sql, &upstream, SUMS).await;

        // A table that is added later joins the others, which are not copied again.
        change(
            &upstream,
            "create table notes (id int primary key, text text); insert into notes values (1, 'a')",
        )
        .await;
        all(
            &sql,
            &["create table notes from source shop (reference notes)"],
        )
        .await;
        soon(&sql, "select text from notes", "a").await;
        soon(
            &sql,
            "select rows from mz_internal.mz_source_statistics",
            "1",
        )
        .await;
        change(
            &upstream,
            "truncate orders; insert into notes values (2, 'b')",
        )
        .await;
        soon(&sql, "select count(*) from notes", "2").await;
        assert_eq!(column(&sql, "select count(*) from orders").await, "0");

        // Other names change nothing.
        all(
            &sql,
            &[
                "alter source shop rename to store",
                "alter table notes rename to memos",
                "alter table memos rename text to memo",
                "create index on memos (memo)",
                "drop table buyers cascade",
            ],
        )
        .await;
        change(
            &upstream,
            "insert into customers values (99); update notes set text = 'c' where id = 2",
        )
        .await;
        soon(&sql, "select id from memos where memo = 'c'", "2").await;

        let slot = one(
            &upstream,
            "select slot_name::text from pg_replication_slots",
        )
        .await;
        assert_eq!(column(&sql, &status("slot", "store")).await, slot);
        all(&sql, &["drop connection pg cascade"]).await;
        assert_eq!(one(&upstream, SLOTS).await, "0");
    });
}

#[test]
fn a_source_shows_what_it_does() {
    run(async {
        let (_server, upstream, node, sql) = connected(SHOP).await;
        all(
            &sql,
            &["create source shop from postgres connection pg (publication 'shop')"],
        )
        .await;
        soon(&sql, &status("status", "shop"), "created").await;
        all(&sql, &["create table orders from source shop (reference public.orders) with (text columns (total))"]).await;
        let statuses =
            "select name, type, status, node_id from mz_internal.mz_source_statuses order by name";
        soon(
            &sql,
            statuses,
            "orders|table|running|1 shop|postgres|running|1",
        )
        .await;
        let statistics = "select rows, bytes > 50000, rows_per_second, lag_seconds from mz_internal.mz_source_statistics";
        soon(&sql, statistics, "3000|t|0|0").await;
        assert_eq!(
            column(&sql, "show sources").await,
            "shop|postgres|quickstart"
        );
        assert_eq!(column(&sql, "show connections").await, "pg|postgres");
        let created = column(&sql, "show create source shop").await;
        assert!(
            created.ends_with("FROM POSTGRES CONNECTION public.pg (PUBLICATION 'shop')"),
            "{created}"
        );
        assert_eq!(column(&sql, "show tables on shop").await, "orders");
        let created = column(&sql, "show create table orders").await;
        assert!(
            created.ends_with(") FROM SOURCE public.shop (REFERENCE public.orders)"),
            "{created}"
        );
        let explained = column(&sql, "explain timestamp for select * from orders").await;
        assert!(
            explained.contains("table orders of source shop: running, lag "),
            "{explained}"
        );
        until("a rate is shown", async || {
            change(&upstream, "update orders set total = total + 1 where id = 1").await;
            column(&sql, "select rows_per_second > 0 and bytes_per_second > 0 from mz_internal.mz_source_statistics").await == "t"
        })
        .await;

        let names = |text: &str, between: char| -> BTreeSet<String> {
            let words = text
                .split(between)
                .filter(|word| word.starts_with("clusterd_source_"));
            words
                .filter_map(|word| Some(word.split_once('{')?.0.to_owned()))
                .collect()
        };
        let measured = || names(&node.server.http("/metrics").expect("metrics").1, '\n');
        assert_eq!(
            measured(),
            names(include_str!("../../../docs/reference/metrics.md"), '`')
        );
        // The rate may still be that of the first copy, and the counter is sampled.
        let rows = "clusterd_source_rows_total{source=\"clusterd.public.shop\"}";
        until("an update is counted", async || {
            node.server.metrics().expect("metrics")[rows] > 3000.0
        })
        .await;
        let metrics = node.server.metrics().expect("metrics");
        assert_eq!(
            metrics["clusterd_source_status{source=\"clusterd.public.shop\",status=\"running\"}"],
            1.0
        );

        let threads =
            std::fs::read_dir(format!("/proc/{}/task", node.server.pid())).expect("threads");
        let mut names = threads
            .flatten()
            .flat_map(|thread| std::fs::read_to_string(thread.path().join("comm")));
        assert!(names.any(|name| name.trim() == "connector"));

        // Without tables, the upstream server need not keep its log.
        all(&sql, &["drop table orders"]).await;
        soon(&sql, &status("status", "shop"), "created").await;
        assert_eq!(one(&upstream, SLOTS).await, "0");
        all(&sql, &["drop source shop"]).await;
        until("the metrics are gone", async || measured().is_empty()).await;
    });
}

#[test]
fn a_restored_environment_leaves_the_slot_of_the_old_one_alone() {
    run(async {
        let (_server, upstream, node, sql) = connected(SHOP).await;
        all(
            &sql,
            &[
                "create secret word as 'w'",
                "alter connection pg set (password secret word)",
            ],
        )
        .await;
        all(
            &sql,
            &["create source shop from postgres connection pg (publication 'shop') for all tables"],
        )
        .await;
        soon_equal(&sql, &upstream, SUMS).await;
        let before = column(&sql, SUMS).await;
        let (file, dir) = (node.beside("backup"), node.beside("restored"));
        back_up(&node.server, &file);
        let [from, to] = [&file, &dir].map(|path| path.to_str().expect("a path"));
        crate::support::command::printed(&["restore", from, "--data-dir", to, "--without-secrets"]);
        change(&upstream, "delete from orders where id < 10").await;
        let copy = harness::Launch::new(binary(), dir).start().expect("a node");
        let other = copy.target().connect().await.expect("a session");
        soon(
            &other,
            &status("status, error", "shop"),
            "stalled|secret \"word\" cannot be read",
        )
        .await;
        all(&other, &["alter secret word as 'w'"]).await;
        soon(&other, &status("status", "shop"), "failed").await;
        let hint = column(&other, &status("hint", "shop")).await;
        assert!(hint.contains("restored from a backup"), "{hint}");
        assert_eq!(column(&other, SUMS).await, before);
        all(&other, &["alter source shop refresh"]).await;
        soon_equal(&other, &upstream, SUMS).await;
        assert_eq!(one(&upstream, SLOTS).await, "2");
        assert!(
            refusal(&other, "drop source shop")
                .await
                .starts_with("2BP01")
        );
        all(&other, &["drop source shop cascade"]).await;
        change(&upstream, "delete from orders where id < 20").await;
        soon_equal(&sql, &upstream, SUMS).await;
        let metrics = node.server.metrics().expect("metrics");
        assert_eq!(
            metrics["clusterd_source_errors_total{source=\"clusterd.public.shop\"}"],
            0.0
        );
    });
}
