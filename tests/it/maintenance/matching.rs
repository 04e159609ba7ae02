//! Views answer queries that do not name them, and change nothing else about those queries.
//!
//! `jepsen matching` compares the answers for random views. These tests are about the choice of the
//! plan, about failures, and about transactions.

mod advice;

use std::time::Duration;

use harness::Sql;

use crate::concurrency::write_locks::{OK, interleaved, must};
use crate::support::mesh::form;
use crate::support::node::{Node, column, refusal, run};
use crate::support::plans::rows_read;
use crate::support::wait::{soon, until};

/// Each customer has 100 orders, of which 50 are paid.
const TABLES: &str = "
    create table customers (id int primary key, name text not null unique);
    create table orders (
        id int primary key, customer int not null, status text not null, at timestamptz not null,
        amount numeric(8, 2));
    insert into customers select i, 'n' || i from generate_series(0, 119) i;
    insert into orders
    select i, i % 120, case when i / 120 % 2 = 0 then 'paid' else 'new' end,
           timestamptz '2026-01-01 23:00Z' + i % 3 * interval '1 day', 1.50
    from generate_series(0, 11999) i;
    create table log (n int)";
const TOTALS: &str = "create materialized view totals as
    select customer, status, count(*), sum(amount) from orders group by 1, 2";

const READ_COMMITTED: &str = "set clusterd.isolation = 'read committed'";

async fn session(node: &Node, matching: &str, setup: &[&str]) -> Sql {
    let sql = node.sql().await;
    for statements in setup {
        must(&sql, statements).await;
    }
    must(&sql, &format!("set clusterd.view_matching = {matching}")).await;
    sql
}

/// The queries that the view has answered, and those that it has failed.
async fn usage(sql: &Sql, view: &str) -> String {
    let query = format!(
        "select uses || ' ' || failures from mz_internal.mz_view_usage where name = '{view}'"
    );
    column(sql, &query).await
}

async fn answers(sql: &Sql, query: &str) -> bool {
    rows_read(sql, query).await.1.contains("Matched view")
}

#[test]
fn a_view_answers_filters_roll_ups_subqueries_and_joins() {
    run(async {
        let node = Node::start();
        let sql = session(&node, "always", &[TABLES, TOTALS]).await;
        let queries = [
            (
                "select sum(amount) from orders where customer = 7 and status = 'paid'",
                "75.00",
            ),
            ("select count(*) from orders where customer = -1", "0"),
            (
                "select count(*) from orders group by status order by status",
                "6000 6000",
            ),
            (
                "select count(*) filter (where status = 'new') from orders where customer < 2",
                "100",
            ),
            (
                "select (select sum(amount) from orders where customer = c.id) from customers c where name = 'n7'",
                "150.00",
            ),
            (
                "select sum(amount) from orders join customers c on c.id = customer where name = 'n7'",
                "150.00",
            ),
            (
                "select count(o.id) from customers c left join orders o on c.id = customer where c.id < 2 group by c.id",
                "100 100",
            ),
            (
                "select sum(case when status = 'new' then amount else 0 end) from orders where customer = 7",
                "75.00",
            ),
            (
                "select count(*) from (select id from orders where customer = 7 offset 0) page",
                "100",
            ),
        ];
        for (query, expected) in queries {
            assert_eq!(column(&sql, query).await, expected, "{query}");
        }
        assert_eq!(usage(&sql, "totals").await, format!("{} 0", queries.len()));

        for (query, reason) in [
            (
                "select max(amount) from orders group by customer, status",
                "it lacks an aggregate",
            ),
            (
                "select count(*) from orders where id > 5",
                "it lacks a column",
            ),
            (
                "select count(distinct amount) from orders",
                "cannot be combined",
            ),
            (
                "select amount from orders where customer = 7",
                "it has groups",
            ),
        ] {
            let plan = column(&sql, &format!("explain {query}")).await;
            assert!(
                plan.contains("Not matched view public.totals") && plan.contains(reason),
                "{plan}"
            );
        }
        must(&sql, "set clusterd.view_matching = off").await;
        assert!(!answers(&sql, queries[0].0).await);
    });
}

#[test]
fn each_execution_tests_its_parameters_and_its_time_zone() {
    run(async {
        let node = Node::start();
        let view = "create materialized view daily as
            select at::date as day, count(*) from orders where status = 'paid' and id < 11000 group by 1;
            prepare since (int, timestamptz) as
            select count(*) from orders where status = 'paid' and id < $1 and at >= $2";
        let sql = session(&node, "always", &[TABLES, view]).await;
        for (values, count, uses) in [
            ("11000, '2026-01-03'", "1840", 1),
            ("6, '2026-01-03'", "2", 1),
            ("11000, '2026-01-02 23:30'", "1840", 1),
            ("11000, '2026-01-02'", "3680", 2),
        ] {
            assert_eq!(
                column(&sql, &format!("execute since ({values})")).await,
                count,
                "{values}"
            );
            assert_eq!(usage(&sql, "daily").await, format!("{uses} 0"), "{values}");
        }
        let first_day = "select at::date from orders where status = 'paid' and id < 11000
            group by 1 order by 1 limit 1";
        assert!(answers(&sql, first_day).await);
        must(&sql, "set timezone = 'Asia/Tokyo'").await;
        assert_eq!(column(&sql, first_day).await, "2026-01-02");
    });
}

#[test]
fn the_cheaper_plan_answers() {
    run(async {
        let node = Node::start();
        let views = "create index on orders (customer);
            create materialized view named as
            select o.id, customer, name from orders o join customers c on c.id = customer";
        let sql = session(&node, "on", &[TABLES, TOTALS, views]).await;
        soon(
            &sql,
            "select count(*) from named, totals where id = 0",
            "240",
        )
        .await;
        let total = "select sum(amount) from orders where status = 'paid'";
        until("the view answers", async || answers(&sql, total).await).await;
        until("few rows", async || rows_read(&sql, total).await.0 < 300).await;

        let few =
            "select name from orders o join customers c on c.id = customer where customer = 7";
        let (rows, plan) = rows_read(&sql, few).await;
        assert!(rows <= 101 && !plan.contains("Matched"), "{plan}");
    });
}

#[test]
fn pages_without_an_order_come_from_one_plan() {
    run(async {
        let node = Node::start();
        let sql = session(&node, "always", &[TABLES, TOTALS]).await;
        let groups = "select customer from orders group by customer";
        assert!(answers(&sql, &format!("{groups} limit 500")).await);
        assert!(!answers(&sql, &format!("{groups} limit 5")).await);
        assert!(!answers(&sql, &format!("{groups} limit 500 offset 5")).await);
    });
}

#[test]
fn the_tables_answer_for_a_view_with_an_error() {
    run(async {
        let node = Node::start();
        let view = "create materialized view ratios as
            select customer, count(*), sum(1 / id) from orders group by 1";
        let sql = session(&node, "always", &[TABLES, view]).await;
        let count = "select count(*) from orders where customer = 7";
        assert_eq!(column(&sql, count).await, "100");
        assert_eq!(usage(&sql, "ratios").await, "0 1");
        must(&sql, "delete from orders where id = 0").await;
        assert_eq!(column(&sql, count).await, "100");
        // The view is not to blame for a query's own error.
        assert_eq!(
            sql.state("select 1 / (count(*) - 100) from orders group by customer")
                .await,
            "22012"
        );
        assert_eq!(usage(&sql, "ratios").await, "1 1");
        // No plan depends on a matched view.
        must(
            &sql,
            &format!("prepare counted as {count}; drop materialized view ratios"),
        )
        .await;
        assert_eq!(column(&sql, "execute counted").await, "100");
    });
}

#[test]
fn privileges_and_policies_are_those_of_the_query() {
    run(async {
        let node = Node::start();
        let rights = "create role clerk; grant select on orders to clerk; create role guest;
            grant select on totals to guest;
            alter table orders enable row level security;
            create policy paid on orders using (status = 'paid')";
        let sql = session(&node, "always", &[TABLES, TOTALS, rights]).await;
        must(&sql, "set role clerk").await;
        // The division would fail for the hidden groups.
        let count =
            "select count(*) from orders where customer = 7 and 1 / (length(status) - 3) = 1";
        assert_eq!(column(&sql, count).await, "50");
        assert_eq!(column(&sql, "select count(*) from orders").await, "6000");
        assert_eq!(usage(&sql, "totals").await, "2 0");
        assert_eq!(sql.state("select * from totals").await, "42501");
        must(
            &sql,
            "reset role; alter policy paid on orders using (id < 10); set role clerk",
        )
        .await;
        assert_eq!(column(&sql, "select count(*) from orders").await, "10");
        must(&sql, "set role guest").await;
        assert!(
            refusal(&sql, "select count(*) from orders")
                .await
                .contains("permission denied")
        );
    });
}

#[test]
fn a_block_conflicts_only_if_the_answer_of_a_view_has_changed() {
    run(async {
        let node = Node::start();
        let index = "create index on orders (customer)";
        let (own, other) = (
            session(&node, "always", &[TABLES, TOTALS, index]).await,
            node.sql().await,
        );
        let query =
            "select sum(amount) from orders join customers c on c.id = customer where name = 'n5'";
        let change = |id| format!("update orders set amount = amount + 1 where id = {id}");
        let log = "insert into log values (1)";
        assert_eq!(
            interleaved(&own, &other, [query, &change(6), log]).await,
            OK
        );
        assert_eq!(
            interleaved(&own, &other, [query, &change(5), log]).await,
            "40001"
        );
        assert_eq!(usage(&own, "totals").await, "2 0");
        let then_set = format!("{query}; set local timezone = 'Asia/Tokyo'");
        assert_eq!(
            interleaved(&own, &other, [&then_set, &change(6), log]).await,
            OK
        );
        // The tables narrow this query's reads to five keys, also after a write.
        let first = "select sum(amount) from (select amount from orders order by id limit 5) first";
        must(&own, &format!("create materialized view first as {first}")).await;
        let after_write = format!("{}; {first}; select * from first", change(4));
        assert_eq!(
            interleaved(&own, &other, [&after_write, &change(6), log]).await,
            OK
        );
        must(&own, READ_COMMITTED).await;
        must(&own, "begin").await;
        assert!(answers(&own, query).await);
        must(&own, "commit; reset clusterd.isolation").await;
        let drop = "drop materialized view totals";
        assert_eq!(interleaved(&own, &other, [query, drop, log]).await, OK);
    });
}

#[test]
fn a_view_adds_no_conflict_after_own_writes() {
    run(async {
        let node = Node::start();
        let setup = [TABLES, TOTALS, "create index on orders (customer)"];
        let (own, other) = (session(&node, "always", &setup).await, node.sql().await);
        let change = |id| format!("update orders set amount = amount + 1 where id = {id}");
        let query =
            "select sum(amount) from orders join customers c on c.id = customer where name = 'n5'";
        // The later write moves the name, so only the old snapshot shows which orders were read.
        let first = format!("{}; {query}", change(5));
        let last = "update customers set name = name || '.' where id = 5";
        for (changed, outcome) in [(125, "40001"), (6, OK)] {
            let steps = [&*first, &change(changed), last];
            assert_eq!(interleaved(&own, &other, steps).await, outcome, "{changed}");
        }
        assert_eq!(usage(&own, "totals").await, "2 0");
    });
}

#[test]
fn a_block_reads_a_view_at_the_cost_of_its_change() {
    run(async {
        let node = Node::start();
        let views = "create materialized view states as
                select status, sum(amount), max(at) from orders group by 1;
            create materialized view spend as
                select name, count(*), avg(amount) from orders join customers c on c.id = customer group by 1;
            create index on orders (customer)";
        // A query that names the view needs no matching.
        let sql = session(&node, "off", &[TABLES, views]).await;
        let check = async |query: &str, expected: &str, rows_max: u64| {
            assert_eq!(column(&sql, query).await, expected, "{query}");
            let is_cheap = async || rows_read(&sql, query).await.0 <= rows_max;
            until(query, is_cheap).await;
        };
        let paid = "select sum from states where status = 'paid'";
        soon(&sql, "select count(*) from states, spend", "240").await;
        must(
            &sql,
            "begin; insert into orders values (-1, 7, 'paid', now(), 1)",
        )
        .await;
        check(paid, "9001.00", 5).await;
        check("select sum from states where status = 'new'", "9000.00", 5).await;
        must(
            &sql,
            "savepoint s; update orders set amount = 2 where id = 0",
        )
        .await;
        check(paid, "9001.50", 5).await;
        // Without a count, the view's row does not tell whether the group is empty.
        must(&sql, "delete from orders where id in (-1, 1, 2)").await;
        check(paid, "8997.50", 13_000).await;
        must(&sql, "rollback to s").await;
        check(paid, "9001.00", 5).await;
        must(&sql, "truncate orders").await;
        assert_eq!(column(&sql, paid).await, "");

        for statement in ["rollback", "begin; delete from orders where id = 7"] {
            must(&sql, statement).await;
        }
        check("select count from spend where name = 'n8'", "100", 20).await;
        check("select count from spend where name = 'n7'", "99", 300).await;
    });
}

#[test]
fn blocks_that_read_and_write_different_groups_all_commit() {
    run(async {
        let node = Node::start();
        session(&node, "on", &[TABLES, TOTALS]).await;
        let mut blocks = vec![];
        for customer in 0..16 {
            let sql = session(&node, "always", &[]).await;
            let insert =
                format!("insert into orders values (-1 - {customer}, {customer}, 'new', now(), 1)");
            must(&sql, &format!("begin; {insert}")).await;
            let count = format!("select count(*) from orders where customer = {customer}");
            assert_eq!(column(&sql, &count).await, "101");
            blocks.push(sql);
        }
        for sql in &blocks {
            assert_eq!(sql.state("commit").await, OK);
        }
        assert_eq!(usage(&blocks[0], "totals").await, "16 0");
    });
}

#[test]
fn many_views_and_many_copies_of_a_table_are_planned_quickly() {
    run(async {
        let node = Node::start();
        let copies = |last: &str| {
            let joins = (1..12).map(|n| format!(" join t t{n} on t{n}.k = t{}.v", n - 1));
            format!(
                "select count(*) from t t0{} where {last}",
                String::from_iter(joins)
            )
        };
        let table =
            "create table t (k int primary key, v int); insert into t values (1, 1), (2, 1)";
        let views = (0..100).map(|n| {
            format!("create materialized view v{n} as select count(*) from t where k > {n};")
        });
        let view = format!("create materialized view twelve as {}", copies("t11.v = 2"));
        let sql = session(&node, "always", &[table, &String::from_iter(views), &view]).await;
        must(&sql, "set statement_timeout = '30s'").await;
        assert_eq!(column(&sql, &copies("t11.k > 0")).await, "2");
        assert!(answers(&sql, &copies("t11.v = 2")).await);
        assert_eq!(
            column(&sql, "select count(*) from t where k > 1").await,
            "1"
        );
    });
}

#[test]
#[ignore = "slow"]
fn a_view_on_another_node_answers_until_that_node_freezes() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let roles = mesh.roles(0, None).await.expect("the roles");
        // The frozen node must not be the one that gives read points.
        let near = mesh.place(roles.env_leader).expect("a node");
        let far = (near + 1) % 3;
        let sql = mesh.sql(near).await.expect("a session");
        soon(
            &sql,
            &format!("create cluster far (placement ({}))", mesh.id(far)),
            "",
        )
        .await;
        let more = "insert into orders select id + 12000 * n, customer, status, at, amount
            from orders, generate_series(1, 9) n";
        for statements in [
            "set cluster = far; set clusterd.view_matching = on",
            TABLES,
            more,
            TOTALS,
        ] {
            must(&sql, statements).await;
        }
        let count = "select count(*) from orders where status = 'paid'";
        until("the view answers", async || answers(&sql, count).await).await;
        mesh.pause(far);
        let answer = tokio::time::timeout(Duration::from_secs(30), column(&sql, count)).await;
        assert_eq!(answer.as_deref(), Ok("60000"));
        mesh.resume(far);
        until("the view answers again", async || {
            answers(&sql, count).await
        })
        .await;
    });
}
