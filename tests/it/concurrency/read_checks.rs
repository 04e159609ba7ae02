//! A commit fails if, and only if, data that its transaction read has changed.

use crate::concurrency::write_locks::{OK, must};
use crate::support::node::{Node, run};

const SCHEMA: &str = "
    create table customers (id int primary key, name varchar(9));
    create table orders (id int primary key, customer int, amount numeric, paid bool);
    create table log (n int);
    create index on orders (customer);
    create materialized view revenue as select customer, sum(amount) as total from orders group by 1;
    create materialized view named as select c.id, name, total from customers c left join revenue on customer = c.id;
    create materialized view best as select id, customer from orders order by amount desc limit 1";

const ROWS: &str = "
    truncate customers, orders;
    insert into customers values (7, 'ann'), (8, 'bob');
    insert into orders values (10, 7, 5, true), (20, 8, 1, false)";

const NEW_OF_7: &str = "insert into orders values (11, 7, 2, false)";
const NEW_OF_8: &str = "insert into orders values (21, 8, 9, false)";

/// A read, a write that does not affect it, one that does, and the kind of that conflict.
const CASES: &[(&str, &str, &str, &str)] = &[
    (
        "select * from orders where id = 11",
        NEW_OF_8,
        NEW_OF_7,
        "row",
    ),
    (
        "select * from orders where customer = 7",
        NEW_OF_8,
        NEW_OF_7,
        "predicate",
    ),
    (
        "select * from orders where customer = 7::int8",
        NEW_OF_8,
        "update orders set customer = 7 where id = 20",
        "predicate",
    ),
    (
        "select * from orders where customer in (6, 7)",
        NEW_OF_8,
        "update orders set customer = 8",
        "predicate",
    ),
    (
        "select * from orders where customer = any('{7}')",
        NEW_OF_8,
        "truncate orders",
        "predicate",
    ),
    (
        "select count(*) from orders where id between 11 and 20",
        NEW_OF_8,
        NEW_OF_7,
        "predicate",
    ),
    (
        "select * from orders where 21 > id and id > 10",
        NEW_OF_8,
        NEW_OF_7,
        "predicate",
    ),
    (
        "select * from orders where paid or amount = 2.00",
        NEW_OF_8,
        NEW_OF_7,
        "predicate",
    ),
    (
        "select * from orders where paid is null",
        NEW_OF_8,
        "insert into orders values (1)",
        "predicate",
    ),
    (
        "select * from orders where customer <> 8 and id % 2 = 1",
        NEW_OF_8,
        NEW_OF_7,
        "predicate",
    ),
    (
        "select * from customers c join orders on customer = c.id where c.id = 7",
        NEW_OF_8,
        NEW_OF_7,
        "predicate",
    ),
    (
        "select * from revenue where customer = 7",
        NEW_OF_8,
        NEW_OF_7,
        "predicate",
    ),
    (
        "select * from named where id = 7",
        NEW_OF_8,
        NEW_OF_7,
        "predicate",
    ),
    (
        "insert into orders values (10) on conflict do nothing",
        "update orders set amount = 0",
        "delete from orders",
        "row",
    ),
    // Rows of other customers decide these answers.
    (
        "select * from best where customer = 7",
        "delete from customers",
        NEW_OF_8,
        "table",
    ),
    (
        "select * from revenue where total > 9",
        "delete from customers",
        NEW_OF_8,
        "table",
    ),
    (
        "select * from (select customer, rank() over (order by amount desc) from orders) r where customer = 7",
        "delete from customers",
        NEW_OF_8,
        "table",
    ),
    (
        "select * from orders where customer = 7 or id % 2 = 1",
        "delete from customers",
        NEW_OF_8,
        "table",
    ),
];

#[test]
fn only_changes_of_what_was_read_conflict() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        for statement in SCHEMA.split(';') {
            must(&a, statement).await;
        }
        let commit_after = async |read: &str, write: &str| {
            must(&b, ROWS).await;
            must(&a, "begin").await;
            must(&a, read).await;
            must(&b, write).await;
            must(&a, "insert into log values (1)").await;
            a.run("commit").await
        };
        for (read, harmless, harmful, kind) in CASES {
            commit_after(read, harmless).await.expect(read);
            let error = commit_after(read, harmful).await.expect_err(read);
            let error = error.as_db_error().expect("an error of the server");
            assert_eq!(error.code().code(), "40001");
            let named = format!("table \"orders\" ({kind})");
            assert!(
                error.detail().is_some_and(|d| d.contains(&named)),
                "{read}: {error}"
            );
            assert!(error.hint().is_some_and(|h| h.contains("read committed")));
        }
    });
}

#[test]
fn the_visited_parts_of_an_index_count_as_read() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        must(&a, "create table log (n int); create table t (k int primary key, next int); insert into t select 2 * g, 2 * g + 2 from generate_series(1, 5000) g").await;
        for (read, harmful) in [
            (
                "select * from t join t u on u.k = t.next where t.k = 10",
                "delete from t where k = 12",
            ),
            (
                "select * from t order by k limit 2",
                "insert into t values (3)",
            ),
            (
                "select * from t order by k desc limit 1",
                "insert into t values (10001)",
            ),
        ] {
            for (write, state) in [
                ("update t set next = next + 1 where k = 500", OK),
                (harmful, "40001"),
            ] {
                must(&a, &format!("begin; {read}; insert into log values (1)")).await;
                must(&b, write).await;
                assert_eq!(a.state("commit").await, state, "{read}; {write}");
            }
        }
    });
}

#[test]
fn a_key_that_was_inserted_and_deleted_must_still_be_free() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql().await, node.sql().await);
        must(&a, "create table t (k int primary key, v int)").await;
        must(
            &a,
            "begin; insert into t values (1, -5), (0, 0); delete from t where v = -5",
        )
        .await;
        // So many new rows are not locked.
        must(&b, "insert into t select generate_series(1, 1500), 0").await;
        assert_eq!(a.state("commit").await, "40001");
    });
}
