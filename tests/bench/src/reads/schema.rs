//! The tables, views and indexes of a shop. Both servers get the same statements.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::Sql;

use crate::measure::{fill, must};

/// The table `prices` has the same size beside any number of orders.
const PRICES: usize = 20_000;
const AS_OF_LOOKUPS: usize = 500;
/// Rows that one DELETE removes at most.
const ROWS_PER_DELETE: usize = 50_000;

const TABLES: [&str; 7] = [
    "create table customers (id int primary key, name text not null, email text not null, \
     region int not null, doc jsonb not null)",
    "create table orders (id int primary key, customer int not null, at timestamp not null, \
     amount numeric(10,2) not null, status text not null)",
    "create table products (id int primary key, code char(12) not null, rank int, \
     tags int[] not null, attributes jsonb not null)",
    "create table prices (at int primary key, price int not null)",
    "create table trades (id int primary key, at int not null)",
    "create table jobs (id int primary key, payload text not null)",
    "create function digit_sum(n int) returns bigint language sql immutable as \
     'with recursive rest (digits) as \
     (select n union all select digits / 10 from rest where digits > 9) \
     select sum(digits % 10) from rest'",
];

const INDEXES_AND_VIEWS: [&str; 21] = [
    "create index on orders (customer, at)",
    "create index on orders (at)",
    "create index on orders (id) where status = 'open'",
    "create index on customers (lower(email))",
    "create index on customers (name)",
    "create index on customers using gin (doc)",
    "create index on products (code)",
    "create index on products (rank nulls first)",
    "create index on products using gin (tags)",
    "create index on products using gin (attributes)",
    "create materialized view spend as \
     select customer, sum(amount) total, count(*) n from orders group by 1",
    "create index on spend (customer)",
    "create index on spend (total)",
    "create materialized view wide as \
     select o.id, o.customer, o.at, o.amount, c.name, c.region \
     from orders o join customers c on c.id = o.customer",
    "create index on wide (id)",
    "create index on wide (customer, at)",
    "create index on wide (at)",
    "create index on wide (name)",
    "create materialized view ranking as select id, rank from products",
    "create index on ranking (rank nulls first)",
    "vacuum analyze",
];

/// Rows of each view, with the index that finds them.
const INDEXED_ROWS: [(&str, &str); 5] = [
    ("spend where total < 0", "spend_total_idx"),
    ("wide where customer < 0", "wide_customer_at_idx"),
    ("wide where at < '2000-01-01'", "wide_at_idx"),
    ("wide where name < 'a'", "wide_name_idx"),
    ("ranking where rank < 0", "ranking_rank_idx"),
];
const BUILT_WITHIN: Duration = Duration::from_secs(1800);
const POLL_EVERY: Duration = Duration::from_millis(200);

/// There are as many products.
pub fn customers(orders: usize) -> usize {
    orders / 4
}

pub async fn create(sql: &Sql, orders: usize) -> Result<()> {
    for statement in TABLES {
        must(sql, statement).await?;
    }
    fill_shop(sql, orders).await?;
    fill(sql, "prices", "x * 10, x * 7919 % 1000", PRICES).await?;
    let trade = format!("x, x * 7919 % {}", PRICES * 10);
    fill(sql, "trades", &trade, AS_OF_LOOKUPS).await?;
    fill_queue(sql, orders).await?;
    for statement in INDEXES_AND_VIEWS {
        must(sql, statement).await?;
    }
    Ok(())
}

/// CREATE INDEX returns at once in clusterd, and queries do without the index until it is built.
pub async fn wait_for_indexes(sql: &Sql) -> Result<()> {
    let started = Instant::now();
    for (rows, index) in INDEXED_ROWS {
        let explain = format!("explain select * from {rows}");
        while !sql.rows(&explain).await?.line().contains(index) {
            ensure!(started.elapsed() < BUILT_WITHIN, "{index} is not used");
            tokio::time::sleep(POLL_EVERY).await;
        }
    }
    Ok(())
}

/// Each customer has four orders, each minute one order, and ten products have no rank.
async fn fill_shop(sql: &Sql, orders: usize) -> Result<()> {
    let customers = customers(orders);
    let customer = "x, 'n' || md5(x::text), 'User' || x || '@example.com', x % 50, \
                    jsonb_build_object('tag', 't' || x)";
    fill(sql, "customers", customer, customers).await?;
    let order = format!(
        "x, x::bigint * 7919 % {customers} + 1, timestamp '2026-01-01' + x * interval '1 min', \
         x::bigint * 104729 % 99991 / 100.0, case when x % 1000 = 0 then 'open' else 'done' end"
    );
    fill(sql, "orders", &order, orders).await?;
    let product = format!(
        "x, 'P' || x, case when x % {} <> 0 then {customers} - x end, array[x, x + 1, x + 2], \
         jsonb_build_object('a' || x, true, 'size', x % 7)",
        customers / 10
    );
    fill(sql, "products", &product, customers).await
}

/// The oldest nine tenths of the jobs are done and deleted.
async fn fill_queue(sql: &Sql, jobs: usize) -> Result<()> {
    fill(sql, "jobs", "x, md5(x::text)", jobs).await?;
    let done = jobs / 10 * 9;
    for first in (1..=done).step_by(ROWS_PER_DELETE) {
        let last = (first + ROWS_PER_DELETE - 1).min(done);
        let delete = format!("delete from jobs where id between {first} and {last}");
        must(sql, &delete).await?;
    }
    Ok(())
}
