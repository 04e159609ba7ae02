//! The tables of a shop and of its devices, and writes of single rows to them.

use anyhow::Result;
use harness::Sql;

use crate::measure::{fill, must};

/// A kind of write.
#[derive(Clone, Copy)]
pub struct Write {
    pub name: &'static str,
    pub table: &'static str,
    /// Write number `i` to tables of size `n`. The rows that it adds have ids above `n`.
    pub statement: fn(i: usize, n: usize) -> String,
}

pub const ORDER: Write = Write {
    name: "order",
    table: "orders",
    statement: |i, n| {
        let (id, customer, store, amount) = (n + i, i % 90 + 1, i % 10 + 1, i * 7717 % 9000);
        let ts = at(id);
        format!(
            "insert into orders values \
             ({id}, {customer}, {store}, {store}, null, 'new', {amount}.5, {ts}, {i}.25)"
        )
    },
};

pub const EVENT: Write = Write {
    name: "event",
    table: "events",
    statement: |i, n| event(i, n, &at(n + i)),
};

/// It falls into the middle of its partition.
pub const LATE_EVENT: Write = Write {
    name: "late event",
    table: "events",
    statement: |i, n| event(i, n, &at(format!("{} + 0.5", n / 2 + i))),
};

pub const STORE_NAME: Write = Write {
    name: "store name",
    table: "stores",
    statement: |i, _| format!("update stores set name = 'name {i}' where id = 3"),
};

pub const STORE_RATE: Write = Write {
    name: "store rate",
    table: "stores",
    statement: |i, _| format!("update stores set rate = 2 + {i} / 100.0 where id = 3"),
};

pub const UNREAD_COLUMN: Write = Write {
    name: "unread column",
    table: "stores",
    statement: |_, _| "update stores set visits = visits + 1 where id = 3".to_owned(),
};

pub const CUSTOMER: Write = Write {
    name: "customer",
    table: "customers",
    statement: |i, n| {
        let id = n + i;
        format!("insert into customers values ({id}, 1, 'new', null, null, 1)")
    },
};

/// In turns, a customer is added and deleted.
pub const TRANSIENT_CUSTOMER: Write = Write {
    name: "customer in, out",
    table: "customers",
    statement: |i, n| match i % 2 {
        0 => format!("delete from customers where id = {}", n + i - 1),
        _ => (CUSTOMER.statement)(i, n),
    },
};

pub const TRADE: Write = Write {
    name: "trade",
    table: "trades",
    statement: |i, n| {
        let (id, symbol) = (n + i, i % 2);
        format!("insert into trades values ({id}, {symbol}, {})", at(id))
    },
};

pub const QUOTE: Write = Write {
    name: "quote",
    table: "quotes",
    statement: |i, n| {
        let (id, symbol, ts) = (n + i, i % 2, at(n / 2 + i));
        format!("insert into quotes values ({id}, {symbol}, {i}, {ts})")
    },
};

pub const ALERT: Write = Write {
    name: "alert",
    table: "alerts",
    statement: |i, n| {
        let (id, device, ts) = (n + i, i % 5, at(500 + i));
        format!("insert into alerts values ({id}, {device}, {ts})")
    },
};

pub const LEAD: Write = Write {
    name: "lead",
    table: "leads",
    statement: |i, n| {
        let (id, next) = (n + i, i + 1);
        format!(
            "insert into leads values ({id}, 'c{i}@example.com', '555-{next}', array[{i}, {next}])"
        )
    },
};

fn event(i: usize, n: usize, ts: &str) -> String {
    let (id, device, user, value) = (n + i, i % 5, i % 90, i * 104_729 % 1_000_003);
    format!("insert into events values ({id}, {device}, {user}, {id}, {value}, {i}.5, {ts})")
}

/// The timestamp so many seconds after the first row's.
fn at(seconds: impl std::fmt::Display) -> String {
    format!("timestamp '2026-01-01' + ({seconds}) * interval '1 second'")
}

/// Creates and fills the tables of size `n` in a new schema, which the session then uses.
pub async fn create(sql: &Sql, n: usize) -> Result<()> {
    must(sql, &format!("create schema size_{n}")).await?;
    must(sql, &format!("set search_path = size_{n}")).await?;
    for (name, columns, row, rows) in tables(n) {
        must(sql, &format!("create table {name} ({columns})")).await?;
        fill(sql, name, &row, rows).await?;
    }
    Ok(())
}

pub fn names() -> impl Iterator<Item = &'static str> {
    tables(super::ROWS_MIN).into_iter().map(|(name, ..)| name)
}

/// Name, columns, row number `x`, and the number of rows. Stores, devices and symbols are as many
/// at any size.
fn tables(n: usize) -> [(&'static str, &'static str, String, usize); 13] {
    // The last few customers have no orders.
    let (buyers, products) = (n / 10 - 7, n / 100);
    let ts = at("x");
    [
        (
            "regions",
            "id int primary key, name text not null",
            "x, 'region ' || x".to_owned(),
            5,
        ),
        (
            "stores",
            "id int primary key, region_id int not null, name text not null, \
             rate numeric(10,2) not null, visits int not null",
            "x, x % 5 + 1, 'store ' || x, 1 + x / 100.0, 0".to_owned(),
            10,
        ),
        (
            "categories",
            "id int primary key, name text not null",
            "x, 'category ' || x".to_owned(),
            20,
        ),
        (
            "coupons",
            "id int primary key, code text not null",
            "x, 'code' || x".to_owned(),
            100,
        ),
        (
            "products",
            "id int primary key, category_id int not null, name text not null",
            "x, x % 20 + 1, 'product ' || x".to_owned(),
            products,
        ),
        (
            "customers",
            "id int primary key, region_id int not null, name text not null, email text, \
             phone text, referrer_id int",
            "x, x % 5 + 1, 'customer ' || x, 'c' || x || '@example.com', '555-' || x, \
             nullif(x / 3, 0)"
                .to_owned(),
            n / 10,
        ),
        (
            "orders",
            "id int primary key, customer_id int, product_id int not null, store_id int not null, \
             coupon_id int, status text not null, amount numeric(10,2) not null, \
             ts timestamp not null, fee numeric not null",
            format!(
                "x, x::int8 * 7919 % {buyers} + 1, x::int8 * 31 % {products} + 1, x / 3 % 10 + 1, \
                 case when x % 10 = 0 then x / 10 % 100 + 1 end, \
                 (array['new', 'paid', 'sent'])[x % 3 + 1], x::int8 * 104729 % 1000003 / 100.0, \
                 {ts}, x::int8 * 613 % 100003 * 0.01"
            ),
            n,
        ),
        (
            "shipments",
            "order_id int primary key, carrier text not null",
            // Every fifth order has none.
            "x + (x - 1) / 4, 'carrier ' || x % 4".to_owned(),
            n / 5 * 4,
        ),
        (
            "events",
            "id int primary key, device int not null, user_id int not null, \
             session_id int not null, val int not null, temp float8 not null, \
             ts timestamp not null",
            format!(
                "x, x % 5, x::int8 * 7919 % {buyers}, x / 4, x::int8 * 104729 % 1000003, \
                 x::int8 * 613 % 100003 / 8.0, {ts}"
            ),
            n,
        ),
        (
            "quotes",
            "id int primary key, sym int not null, price int not null, ts timestamp not null",
            format!("x, x % 2, x::int8 * 613 % 1000, {}", at("x * 10")),
            n / 10,
        ),
        (
            "trades",
            "id int primary key, sym int not null, ts timestamp not null",
            format!("x, x % 2, {}", at("x * 1000 + 1")),
            n / 1000,
        ),
        (
            "alerts",
            "id int primary key, device int not null, ts timestamp not null",
            format!("x, x % 5, {}", at("x * 50")),
            10,
        ),
        (
            "leads",
            "id int primary key, email text, phone text, friends int[]",
            "x, 'c' || x || '@example.com', '555-' || 2 * x, array[x, x + 5]".to_owned(),
            20,
        ),
    ]
}
