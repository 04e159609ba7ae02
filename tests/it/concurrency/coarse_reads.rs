//! Reads whose rows the conditions of a commit cannot describe conflict only if their answers change.

use futures::future::join_all;

use crate::concurrency::write_locks::{OK, interleaved, must};
use crate::support::node::{Node, column, run};
use crate::support::wait::soon;

const SCHEMA: &str = "
    create table customers (id int primary key, name text unique, nick text, tags int[], v int);
    insert into customers select i, 'n' || i, 'N' || i, array[i], 0 from generate_series(1, 2000) i;
    create index on customers (lower(nick));
    create index on customers using gin (tags);
    create table orders (id serial primary key, customer int, amount int);
    insert into orders (customer, amount) select 1 + i % 2000, 1 from generate_series(0, 3999) i;
    create index on orders (customer);
    create table log (n int);
    create materialized view totals as
        select name, sum(amount) from orders join customers c on c.id = customer group by name";
const LOG: &str = "insert into log values (1)";

fn order(customer: usize) -> String {
    format!("insert into orders (customer, amount) values ({customer}, 1)")
}

#[test]
fn only_changes_of_the_answer_conflict() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(SCHEMA).await, node.sql().await);
        soon(&a, "select count(*) from totals", "2000").await;
        let change = |id| format!("update customers set v = v + 1 where id = {id}");
        for (query, far, near) in [
            (
                "select v from customers where lower(nick) = 'n20'",
                change(700),
                change(20),
            ),
            (
                "select v from customers where tags @> array[20]",
                change(700),
                change(20),
            ),
            (
                "select v from customers where tags && array[-1]",
                change(700),
                "update customers set tags = '{-1}' where id = 30".to_owned(),
            ),
            (
                "update customers set v = 0 where lower(nick) = 'new'",
                change(700),
                "insert into customers (id, nick) values (0, 'New')".to_owned(),
            ),
            (
                "select v from customers where id = (select customer from orders where id = 20)",
                change(700),
                change(20),
            ),
            (
                "select sum from totals where name = 'n5'",
                order(6),
                order(5),
            ),
            (
                "select sum from totals where name = 'other'",
                order(6),
                "update customers set name = 'other' where id = 9".to_owned(),
            ),
        ] {
            // At the commit, and when a lock moves the block.
            for second in [LOG, "update customers set v = v + 1 where id = 700"] {
                assert_eq!(
                    interleaved(&a, &b, [query, &far, second]).await,
                    OK,
                    "{query}"
                );
            }
            assert_eq!(
                interleaved(&a, &b, [query, &near, LOG]).await,
                "40001",
                "{query}"
            );
        }
    });
}

#[test]
fn a_repetition_sees_changes_of_settings_and_of_the_transaction_as_conflicts() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(SCHEMA).await, node.sql().await);
        soon(&a, "select count(*) from totals", "2000").await;
        // With the later setting, or with its own order, each query would give its first answer again.
        let by_setting = "set app.name = 'n5'; \
                          select sum from totals where name = current_setting('app.name'); \
                          set app.name = 'n7'";
        assert_eq!(
            interleaved(&a, &b, [by_setting, &order(5), LOG]).await,
            "40001"
        );
        let own = format!("{}; select sum from totals where name = 'n8'", order(8));
        assert_eq!(interleaved(&a, &b, [&own, &order(8), LOG]).await, "40001");
    });
}

#[test]
fn blocks_that_read_and_write_different_groups_of_a_view_all_commit() {
    const BLOCKS: usize = 16;
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SCHEMA).await;
        soon(&sql, "select count(*) from totals", "2000").await;
        let sessions = join_all((0..BLOCKS).map(|_| node.sql())).await;
        for (customer, session) in (1..).zip(&sessions) {
            let read = format!("select sum from totals where name = 'n{customer}'");
            must(session, &format!("begin; {read}; {}", order(customer))).await;
        }
        let states = join_all(sessions.iter().map(|session| session.state("commit"))).await;
        assert_eq!(states, [OK; BLOCKS]);
        assert_eq!(
            column(&sql, "select count(*) from totals where sum = 3").await,
            "16"
        );
    });
}
