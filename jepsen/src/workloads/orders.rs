//! Typical application writes: rows with generated ids in a transaction with a savepoint, numbers
//! from a sequence, and upserts that count.
//!
//! No id and no number is given out twice, whichever nodes are asked. Rows rolled back to a
//! savepoint never appear. A counter has every acknowledged upsert.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use harness::Sql;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::client::{Failure, MultiNodeClient, Shared, think};
use super::entries::WriteOutcome;

pub const SETUP: &str = "
    create sequence ticket;
    create table orders (id bigint generated always as identity primary key, client int not null, seq bigint not null);
    create table order_part (id bigserial primary key, of_order bigint not null, part int not null);
    create table tally (k int primary key, n bigint not null)";

/// Counters that all clients increment.
const COUNTERS: u64 = 5;
/// The parts of an order. Part 2 is written too, and undone.
const PARTS: &str = "{1,3}";

/// The results that all clients have received.
#[derive(Default)]
pub struct Orders(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// By client and number: the order's id, if it got so far.
    orders: BTreeMap<(u64, u64), (WriteOutcome, Option<i64>)>,
    tickets: BTreeSet<i64>,
    /// By counter: acknowledged increments, and those whose outcome is not known.
    tally: BTreeMap<u64, (u64, u64)>,
}

/// Orders, draws numbers and counts until the run is stopped.
pub async fn run(shared: Arc<Shared>, orders: Arc<Orders>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, number);
    for seq in 0.. {
        if !shared.is_running() {
            return;
        }
        if let Some(sql) = hopper.hop().await {
            match rng.random_range(0..3) {
                0 => orders.place(&mut hopper, &sql, (number as u64, seq)).await,
                1 => orders.draw(&shared, &mut hopper, &sql).await,
                _ => {
                    let counter = rng.random_range(0..COUNTERS);
                    orders.count(&mut hopper, &sql, counter).await;
                }
            }
        }
        think().await;
    }
}

fn told(failure: &Failure) -> WriteOutcome {
    if failure.is_unknown() {
        WriteOutcome::Unknown
    } else {
        WriteOutcome::Refused
    }
}

impl Orders {
    fn known(&self) -> std::sync::MutexGuard<'_, Known> {
        self.0.lock().expect("orders")
    }

    async fn place(&self, hopper: &mut MultiNodeClient, sql: &Sql, (client, seq): (u64, u64)) {
        let steps = async {
            sql.run("begin").await?;
            let insert =
                format!("insert into orders (client, seq) values ({client}, {seq}) returning id");
            let id = sql.one(&insert).await?;
            let part = |n| format!("insert into order_part (of_order, part) values ({id}, {n})");
            sql.run(&part(1)).await?;
            sql.run("savepoint s").await?;
            sql.run(&part(2)).await?;
            sql.run("rollback to savepoint s").await?;
            sql.run(&part(3)).await?;
            Ok(id)
        };
        let (end, id) = match hopper.attempt("order", steps).await {
            Err(_) => {
                // Without a COMMIT nothing of it may stay.
                hopper.roll_back(sql).await;
                (WriteOutcome::Refused, None)
            }
            Ok(id) => match hopper
                .attempt("commit of an order", sql.run("commit"))
                .await
            {
                Ok(()) => (WriteOutcome::Acknowledged, id.parse().ok()),
                Err(failure) => (told(&failure), id.parse().ok()),
            },
        };
        self.known().orders.insert((client, seq), (end, id));
    }

    async fn draw(&self, shared: &Shared, hopper: &mut MultiNodeClient, sql: &Sql) {
        let Ok(text) = hopper
            .attempt("nextval", sql.one("select nextval('ticket')"))
            .await
        else {
            return;
        };
        let is_new = text
            .parse()
            .is_ok_and(|ticket| self.known().tickets.insert(ticket));
        if !is_new {
            let node = hopper.node();
            shared.finding(format!("nextval at {node} gave {text} again"));
        }
    }

    async fn count(&self, hopper: &mut MultiNodeClient, sql: &Sql, counter: u64) {
        let upsert = format!(
            "insert into tally values ({counter}, 1) on conflict (k) do update set n = tally.n + excluded.n"
        );
        let end = hopper.attempt("upsert", sql.run(&upsert)).await;
        let mut known = self.known();
        let (acknowledged, unknown) = known.tally.entry(counter).or_default();
        match end {
            Ok(()) => *acknowledged += 1,
            Err(failure) if failure.is_unknown() => *unknown += 1,
            Err(_) => {}
        }
    }

    /// Compares what the node of this session holds with what was told; in words how much that was.
    ///
    /// # Errors
    /// At the first order or counter that is wrong.
    pub async fn check(&self, sql: &Sql) -> Result<String> {
        let rows = async |query: &str| {
            let answer = sql.rows(query).await;
            answer.with_context(|| query.to_owned())
        };
        let text = |cell: &Option<String>| cell.clone().unwrap_or_default();
        let orders = rows(
            "select client, seq, id, (select array_agg(part order by part) from order_part where of_order = orders.id) from orders",
        )
        .await?;
        let tally = rows("select k, n from tally").await?;
        let known = self.known();
        let mut there = BTreeMap::new();
        for row in orders.rows() {
            let order = (text(&row[0]).parse()?, text(&row[1]).parse()?);
            let parts = text(&row[3]);
            ensure!(parts == PARTS, "order {order:?} has the parts {parts}");
            let before = there.insert(order, text(&row[2]).parse::<i64>()?);
            ensure!(before.is_none(), "order {order:?} is there twice");
        }
        let mut acknowledged = 0;
        for (order, (told, id)) in &known.orders {
            let found = there.remove(order);
            let is_right = match told {
                WriteOutcome::Acknowledged => found.is_some() && found == *id,
                WriteOutcome::Refused => found.is_none(),
                WriteOutcome::Unknown => found.is_none() || found == *id,
            };
            ensure!(
                is_right,
                "order {order:?} with id {id:?} was {told:?}, and its id is {found:?}"
            );
            acknowledged += usize::from(*told == WriteOutcome::Acknowledged);
        }
        ensure!(there.is_empty(), "orders that nobody placed: {there:?}");
        for (counter, (sure, unknown)) in &known.tally {
            let mut rows = tally.rows().iter();
            let row = rows.find(|row| text(&row[0]) == counter.to_string());
            let n: u64 = row.map_or(Ok(0), |row| text(&row[1]).parse())?;
            ensure!(
                (*sure..=sure + unknown).contains(&n),
                "counter {counter} is {n} after {sure} acknowledged and {unknown} unknown upserts"
            );
        }
        let counted: u64 = known.tally.values().map(|(sure, _)| sure).sum();
        let tickets = known.tickets.len();
        Ok(format!(
            "{acknowledged} orders, {tickets} numbers, {counted} upserts"
        ))
    }
}
