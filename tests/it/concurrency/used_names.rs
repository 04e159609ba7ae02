//! A transaction depends on the meaning of the names that it has used, and on no other names.

use crate::concurrency::write_locks::{OK, interleaved, must};
use crate::support::node::{Node, column, run};

#[test]
fn a_block_does_not_move_to_other_meanings_of_its_names() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        must(&a, "set search_path = first, live").await;
        for (change, state) in [
            ("alter schema live swap with next", "40001"),
            ("create table first.purse as table live.purse", "40001"),
            (
                "create or replace function live.fee() returns int return 20",
                "40001",
            ),
            (
                "drop function live.fee; create function live.fee() returns int8 return 10",
                "40001",
            ),
            ("create table live.other (n int)", OK),
            ("create table next.other (n int); drop table next.purse", OK),
        ] {
            let reset = "drop schema if exists first, live, next cascade; create schema first";
            must(&b, reset).await;
            for schema in ["live", "next"] {
                let setup = format!(
                    "create schema {schema}; create table {schema}.purse (id int primary key, n int);
                     insert into {schema}.purse values (1, 50), (2, 50);
                     create function {schema}.fee() returns int return 10"
                );
                must(&b, &setup).await;
            }
            let debit = "update purse set n = n - fee() where id = 1";
            // The lock lets the block move.
            let credit = "select from purse where id = 2 for update; update purse set n = n + fee() where id = 2";
            assert_eq!(
                interleaved(&a, &b, [debit, change, credit]).await,
                state,
                "{change}"
            );
            assert_eq!(
                column(&b, "select sum(n) from live.purse").await,
                "100",
                "{change}"
            );
        }
    });
}

#[test]
fn a_block_does_not_commit_to_a_table_that_a_swap_has_taken_away() {
    run(async {
        let node = Node::start();
        let setup = "create schema live; create table live.purse (n int); create schema next; \
                     create schema other; create table log (n int)";
        let (a, b) = (node.sql_after(setup).await, node.sql().await);
        let swap = "alter schema live swap with next; table next.purse";
        let insert = "insert into live.purse values (1)";
        assert_eq!(interleaved(&a, &b, [insert, swap, "select"]).await, "40001");
        let (insert, swap) = (
            "insert into log values (1)",
            "alter schema live swap with other",
        );
        assert_eq!(interleaved(&a, &b, [insert, swap, "select"]).await, OK);
    });
}

#[test]
fn a_name_that_a_function_has_looked_up_must_only_keep_its_meaning() {
    run(async {
        let node = Node::start();
        let setup = "create table orders (id serial primary key); create schema first";
        let (a, b) = (node.sql_after(setup).await, node.sql().await);
        must(&a, "set search_path = first, public").await;
        let unrelated = "create temp table scratch (n int); drop table scratch";
        for (call, change, state) in [
            ("nextval('orders_id_seq'::regclass)", unrelated, OK),
            (
                "currval(pg_get_serial_sequence('orders', 'id'))",
                unrelated,
                OK,
            ),
            ("to_regclass('late') is null", unrelated, OK),
            (
                "to_regclass('late') is null",
                "create table late ()",
                "40001",
            ),
            (
                "to_regclass('l' || max(id)) is null from orders",
                unrelated,
                OK,
            ),
            (
                "to_regclass('l' || sign(max(id))) is null from orders",
                "create table l1 ()",
                "40001",
            ),
            (
                "obj_description('orders'::regclass)",
                "comment on table orders is 'x'",
                "40001",
            ),
            (
                "nextval('orders_id_seq'::regclass)",
                "create sequence first.orders_id_seq",
                "40001",
            ),
        ] {
            let first = format!("insert into orders default values; select {call}");
            assert_eq!(
                interleaved(&a, &b, [&first, change, "select"]).await,
                state,
                "{call}"
            );
        }
    });
}
