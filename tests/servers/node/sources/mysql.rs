//! Sources that follow MariaDB.

use harness::mariadb::MariaDb;

use super::{refused, status};
use crate::support::node::{Node, all, column, run};
use crate::support::wait::soon;
use crate::support::warnings::warnings_of;

#[test]
fn tables_follow_the_binary_log() {
    run(async {
        let server = MariaDb::start();
        server.execute(
            "create database shop; use shop;
             create table orders (id int primary key, total decimal(10, 2), note text, state enum('new', 'paid'));
             create table items (id int primary key, place point, name text collate utf8mb4_general_ci); create table keyless (a int);
             insert into orders values (1, 1.5, 'a', 'new'), (2, 2, null, 'paid'); insert into items values (1, null, null);
             create user cdc@'127.0.0.1' identified by 'right'; grant all on *.* to cdc@'127.0.0.1'",
        );
        let mut node = Node::start();
        let sql = node.sql_after("create secret pw as 'wrong'").await;
        let connection = format!(
            "create connection my to mysql (host '127.0.0.1', port {}, user 'cdc', password secret pw)",
            server.port
        );
        refused(&sql, &[(&connection, "08001")]).await;
        all(
            &sql,
            &[
                "alter secret pw as 'right'",
                &connection,
                "create source shop from mysql connection my (exclude columns (shop.orders.note)) for tables (shop.orders)",
                "create materialized view paid as select sum(total) from orders where state = 'paid'",
            ],
        )
        .await;
        soon(&sql, "select * from paid", "2.00").await;
        node.crash();
        server.execute("update shop.orders set state = 'paid'; insert into shop.orders values (3, 4, 'c', 'paid'); delete from shop.orders where id = 2");
        let sql = node.sql().await;
        soon(&sql, "select * from paid", "5.50").await;
        let recent = node.sql_after("set real_time_recency = on").await;
        for (total, after) in [
            (7, "flush logs"),
            (6, "insert into shop.keyless values (1)"),
            (5, "create table shop.other (a int)"),
            (4, "do 0"),
        ] {
            server.execute(&format!(
                "update shop.orders set total = {total} where id = 3; {after}"
            ));
            assert_eq!(
                column(&recent, "select * from paid").await,
                format!("{}.50", total + 1)
            );
        }
        refused(
            &sql,
            &[
                ("create table t from source shop (reference items)", "42601"),
                (
                    "create table t from source shop (reference shop.none)",
                    "55000",
                ),
                (
                    "create table t from source shop (reference shop.orders)",
                    "42710",
                ),
                (
                    "create table t from source shop (reference shop.keyless)",
                    "",
                ),
                (
                    "create source s from postgres connection my (publication 'p')",
                    "42809",
                ),
            ],
        )
        .await;
        let said = warnings_of(
            &node,
            "create table items from source shop (reference shop.items)",
        )
        .await;
        assert_eq!(
            said,
            [
                "text has the default collation of the database here, but another one upstream: utf8mb4_general_ci",
                "columns of types that are not supported arrive as text: shop.items.place"
            ]
        );
        soon(&sql, "select id from items", "1").await;

        server.execute("alter table shop.orders modify total decimal(12, 3); insert into shop.orders values (4, 1, 'd', 'paid')");
        soon(&sql, "select * from paid", "6.500").await;
        server.execute("use shop; create table fresh (id bigint primary key, n int); insert into fresh values (1, 5); rename table items to retired, fresh to items");
        soon(&sql, "select *, pg_typeof(id) from items", "1|bigint").await;
        all(&sql, &["alter table items add n int"]).await;
        soon(&sql, "select * from items", "1|5").await;

        // A table that cannot follow fails alone.
        server.execute("alter table shop.orders drop total; insert into shop.items values (2, 6)");
        soon(
            &sql,
            &status("status, error like '%view paid%'", "orders"),
            "failed|t",
        )
        .await;
        soon(&sql, "select sum(n) from items", "11").await;
        assert_eq!(column(&sql, "select * from paid").await, "6.500");
        refused(&sql, &[("alter source shop refresh table orders", "55000")]).await;
        server.execute("alter table shop.orders add total decimal(10, 2) default 1");
        all(&sql, &["alter source shop refresh table orders"]).await;
        soon(&sql, "select * from paid", "3.00").await;
        assert_eq!(column(&sql, &status("type", "shop")).await, "mysql");
        all(&sql, &["drop source shop cascade", "drop connection my"]).await;
    });
}
