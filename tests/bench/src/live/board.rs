//! The application that is measured: teams of ten users with twenty cards and twenty events each.

use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::{Sql, jwt};

use crate::measure::{must, percentile};

pub const TEAM_USERS: usize = 10;
/// The subscriptions of each user.
pub const PAGE: [&str; 5] = [
    "select id, title from cards",
    "select id, text from events order by id desc limit 20",
    "select team, points from totals",
    "select team from members where usr = user_id()",
    "select text from notes where usr = user_id()",
];
/// A commit of the load changes a card in so many teams.
const TEAMS_PER_COMMIT: usize = 10;
const DELIVERED_WITHIN: Duration = Duration::from_secs(120);

/// The tables, which PostgreSQL has too. Card `n` belongs to team `n % teams`.
pub async fn create_tables(sql: &Sql, users: usize) -> Result<()> {
    let teams = users / TEAM_USERS;
    let setup = format!("create table members (usr int, team int, primary key (usr, team));
        create table cards (id int primary key, team int not null, title text, points int);
        create table events (id int primary key, team int not null, text text);
        create table notes (usr int primary key, team int not null, text text);
        create index on cards (team);
        create index on events (team, id);
        insert into members select n, n % {teams} from generate_series(0, {users} - 1) n;
        insert into notes select usr, team, 'a note' from members;
        insert into cards select n, n % {teams}, 'card ' || n, 1 from generate_series(0, 20 * {teams} - 1) n;
        insert into events select id, team, 'event ' || id from cards");
    for statement in setup.split(';') {
        must(sql, statement).await?;
    }
    Ok(())
}

/// The tables with the view, the logins and the policies.
pub async fn create(sql: &Sql, users: usize) -> Result<()> {
    create_tables(sql, users).await?;
    must(sql, &jwt::setup().join(";")).await?;
    must(sql, "create materialized view totals as select team, sum(points) as points from cards group by team").await?;
    for (kind, name) in [
        ("table", "cards"),
        ("table", "events"),
        ("table", "notes"),
        ("materialized view", "totals"),
    ] {
        must(sql, &format!("alter {kind} {name} enable row level security;
            create policy member on {name} for select using (team in (select team from members where usr = user_id()))")).await?;
    }
    must(
        sql,
        "grant select on all tables in schema public to app_user",
    )
    .await
}

/// The arrivals of written values at the users. A value is the time at which its write was sent.
#[derive(Default)]
pub struct Deliveries {
    latencies_ms: Mutex<Vec<f64>>,
    arrived: tokio::sync::Notify,
}

static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

pub fn stamp() -> String {
    format!("@{}", EPOCH.elapsed().as_micros())
}

impl Deliveries {
    pub fn note(&self, value: &str) {
        if let Some(Ok(sent_us)) = value.strip_prefix('@').map(str::parse::<f64>) {
            self.latencies()
                .push(EPOCH.elapsed().as_secs_f64() * 1e3 - sent_us / 1e3);
            self.arrived.notify_one();
        }
    }

    /// Waits for so many deliveries, and returns their latencies.
    pub async fn take(&self, count: usize) -> Result<Vec<f64>> {
        while self.latencies().len() < count {
            ensure!(
                tokio::time::timeout(DELIVERED_WITHIN, self.arrived.notified())
                    .await
                    .is_ok(),
                "only {} of {count} changes were delivered",
                self.latencies().len()
            );
        }
        Ok(std::mem::take(&mut self.latencies()))
    }

    fn latencies(&self) -> std::sync::MutexGuard<'_, Vec<f64>> {
        self.latencies_ms.lock().expect("no panic")
    }
}

/// Offers so many deliveries a second, by changing each card at most once. Returns the rate that
/// was reached, and the 99th percentile of the latency in milliseconds.
pub async fn load(
    sql: &Sql,
    deliveries: &Deliveries,
    users: usize,
    rate: usize,
) -> Result<(f64, f64)> {
    let per_commit = TEAMS_PER_COMMIT * TEAM_USERS;
    let commits = (20 * users).min(10 * rate) / per_commit;
    let update = sql
        .client()
        .prepare("update cards set title = $1 where id >= $2 and id < $3")
        .await?;
    let (began, mut ticks) = (
        Instant::now(),
        tokio::time::interval(Duration::from_secs_f64(per_commit as f64 / rate as f64)),
    );
    for commit in 0..commits {
        ticks.tick().await;
        let [first, end] = [commit, commit + 1].map(|commit| (commit * TEAMS_PER_COMMIT) as i32);
        sql.client()
            .execute(&update, &[&stamp(), &first, &end])
            .await?;
    }
    let mut latencies = deliveries.take(commits * per_commit).await?;
    Ok((
        latencies.len() as f64 / began.elapsed().as_secs_f64(),
        percentile(&mut latencies, 99),
    ))
}
