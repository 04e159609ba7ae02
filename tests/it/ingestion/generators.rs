//! Load generators with several tables.

use crate::access::rights::all;
use crate::support::node::{Node, column, run};
use crate::support::source_checks::{refused, status};
use crate::support::wait::{soon, until};

#[test]
fn generators_make_the_same_rows_with_and_without_a_crash() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql().await;
        let auction = "from load generator auction (tick interval '5ms', up to 300)";
        all(
            &sql,
            &[&format!("create source first {auction} for all tables")],
        )
        .await;
        soon(&sql, "select count(*) > 0 from bids", "t").await;
        node.crash();
        let sql = node.sql().await;
        all(
            &sql,
            &[
                &format!("create source second {auction} for tables (auctions as lots)"),
                "create table offers from source second (reference bids)",
                "create source tpch from load generator tpch (scale factor 0.001) for all tables",
                "create source nexmark from load generator nexmark (tick interval '1ms', up to 20) for all tables",
            ],
        )
        .await;
        let stopped =
            "select count(*) from mz_internal.mz_source_statuses where position like '300@%'";
        soon(&sql, stopped, "2").await;
        let sums = |table: &str| format!("select count(*), sum(id), sum(amount) from {table}");
        soon(&sql, &sums("offers"), &column(&sql, &sums("bids")).await).await;
        let orphans = "select count(*) from bids where auction_id not in (select id from lots)";
        assert_eq!(column(&sql, orphans).await, "0");
        soon(&sql, "select count(*) from orders", "1500").await;
        soon(
            &sql,
            "select count(*) > 0 from bid join auction on bid.auction = auction.id",
            "t",
        )
        .await;
        assert_eq!(
            column(&sql, &status("type", "tpch")).await,
            "load-generator"
        );
        refused(
            &sql,
            &[
                ("delete from bids", "42809"),
                ("create table t from source first (reference none)", "42P01"),
                ("create table t from source first (reference bids)", "42710"),
                ("create table t from source first format json", "42601"),
                (
                    "create source s from load generator tpch (scale factor 1000)",
                    "54000",
                ),
                (
                    "create source s from load generator auction (scale factor 1)",
                    "42601",
                ),
            ],
        )
        .await;
    });
}

#[test]
fn a_copy_into_parts_has_the_rows_of_one_through_the_log() {
    run(async {
        let create = "create source s from load generator tpch (scale factor 0.002, tick interval '1ms', up to 100)
            for tables (region, customer, orders, lineitem)";
        let without_parts = Node::start_with(|launch| launch.args(&["--hold-level", "1"]));
        let reference = without_parts.sql_after(create).await;
        let large = "create source large from load generator tpch (scale factor 10)";
        assert_eq!(reference.state(large).await, "54000");

        let mut node = Node::start_with(|launch| launch.args(&["--tail-bytes", "64kB"]));
        all(&node.sql().await, &[large, create]).await;
        let dir = node.server.data_dir().join("parts");
        until("the copy has begun", async || dir.exists()).await;
        node.crash();
        let sql = node.sql().await;

        let stopped =
            "select count(*) from mz_internal.mz_source_statuses where position like '100@%'";
        let sums = "select * from (select count(*) from region) r, (select count(*) from customer) c,
            (select count(*), sum(o_totalprice) from orders) o, (select count(*), sum(l_orderkey * l_partkey) from lineitem) l";
        soon(&reference, stopped, "1").await;
        soon(&sql, stopped, "1").await;
        let expected = column(&reference, sums).await;
        assert_eq!(column(&sql, sums).await, expected);
        let in_parts = "select string_agg(name, ',' order by name) from mz_tables
            join mz_internal.mz_table_storage on object_id = id where parts > 0 and name <> 'customer'";
        assert_eq!(column(&sql, in_parts).await, "lineitem,orders");

        all(&sql, &["alter source s refresh table orders, region"]).await;
        // The new runner counts from 0.
        let copied = "select rows, status from mz_internal.mz_source_statistics
            join mz_internal.mz_source_statuses using (id, name) where name = 's'";
        soon(&sql, copied, "3005|running").await;
        assert_eq!(column(&sql, sums).await, expected);
    });
}
