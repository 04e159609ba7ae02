//! The latency of ordinary users beside one who sends as much costly work as the node takes.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use harness::http::post_as;
use harness::live::{LiveClient, LiveError};
use harness::{jwt, pages};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, interval_at};

use super::Board;
use crate::goals::Goals;
use crate::measure::{must, percentile};

const USERS: usize = 20;
/// Each ordinary user acts so often, at this interval.
const ACTIONS: usize = 100;
const ACTION_INTERVAL: Duration = Duration::from_millis(200);
const PAGE: &str = "select id, title from cards order by created desc, id desc limit 20";

const HEAVY_USER: usize = 100;
const CONNECTIONS: usize = 200;
/// A refused connection tries again at this interval, whatever Retry-After says.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

const SETUP: &str = "alter policy visible on cards using (owner = user_id());
    create table scratch (id int primary key, n int);
    insert into scratch select generate_series(1, 50000), 0;
    create table bulk (n int);
    grant insert on cards to app_user;
    grant all on scratch, bulk to app_user;
    create function spin() returns int language plpgsql as $$
      begin loop begin loop end loop; exception when others or query_canceled then null; end; end loop; end $$";

#[derive(Clone, Copy)]
enum Load {
    Requests(&'static str),
    /// Each socket subscribes 100 times, with its own parameters.
    Subscriptions(&'static str),
}

const LOADS: &[(&str, Load)] = &[
    ("requests that wait", Load::Requests("select pg_sleep(9)")),
    ("small requests", Load::Requests("select 1")),
    (
        "long queries",
        Load::Requests("select count(*) from scratch a, scratch b where a.id * b.n > b.id"),
    ),
    ("loops with handlers", Load::Requests("select spin()")),
    (
        "large sorts",
        Load::Requests(
            "select md5(i::text) from generate_series(1, 5000000) i order by 1 offset 4999999",
        ),
    ),
    (
        "large answers",
        Load::Requests("select repeat('x', 100) from scratch"),
    ),
    (
        "bulk writes",
        Load::Requests("insert into bulk select generate_series(1, 100000)"),
    ),
    (
        "writes of one row",
        Load::Requests("update scratch set n = n + 1 where id = 1"),
    ),
    (
        "costly subscriptions",
        Load::Subscriptions("select max(id % $1), (select count(*) from cards) from scratch"),
    ),
];

pub async fn measure(board: &Board, goals: &mut Goals) -> Result<()> {
    must(&board.sql, SETUP).await?;
    println!("| beside | p99 alone | p99 | ratio | goal |\n|---|--:|--:|--:|---|");
    for (place, (name, load)) in LOADS.iter().enumerate() {
        board.settle().await?;
        let alone = p99_ms(board).await?;
        let mut connections = JoinSet::new();
        for connection in 0..CONNECTIONS {
            // Each load has a rested user.
            connections.spawn(load.send(
                board.server.http_addr(),
                jwt::token(HEAVY_USER + place),
                connection,
            ));
        }
        let beside = p99_ms(board).await?;
        if let Some(ended) = connections.try_join_next() {
            ended??;
        }
        let goal = goals.at_most(name, beside / alone, 3.0, "x");
        println!(
            "| {name} | {alone:.1} ms | {beside:.1} ms | {:.2}x | {goal} |",
            beside / alone
        );
    }
    Ok(())
}

/// An action adds a card over HTTP, and waits until the user's page has it.
async fn p99_ms(board: &Board) -> Result<f64> {
    let act = async |user: usize| {
        let (token, mut page) = (jwt::token(user), board.page(user, PAGE).await?);
        let first = Instant::now() + ACTION_INTERVAL.mul_f64(user as f64 / USERS as f64);
        let (mut turns, mut times) = (interval_at(first.into(), ACTION_INTERVAL), vec![]);
        turns.set_missed_tick_behavior(MissedTickBehavior::Skip);
        for _ in 0..ACTIONS {
            turns.tick().await;
            let began = Instant::now();
            let answer = post_as(
                board.server.http_addr(),
                "/sql",
                &token,
                &json!({ "query": pages::write_of(user) }),
            )
            .await?;
            ensure!(answer.status == 200, "an ordinary user got {answer:?}");
            page.sync().await?;
            times.push(began.elapsed().as_secs_f64() * 1e3);
        }
        Ok(times)
    };
    Ok(percentile(
        &mut try_join_all((0..USERS).map(act)).await?.concat(),
        99,
    ))
}

impl Load {
    /// Ends only if the load is not what it should be.
    async fn send(self, at: SocketAddr, token: String, connection: usize) -> Result<()> {
        tokio::time::sleep(RETRY_INTERVAL.mul_f64(connection as f64 / CONNECTIONS as f64)).await;
        let mut retries = interval(RETRY_INTERVAL);
        retries.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            let code = match self {
                Load::Requests(query) => {
                    match post_as(at, "/sql", &token, &json!({ "query": query })).await? {
                        answer if answer.status == 200 => continue,
                        answer => answer.shown(),
                    }
                }
                Load::Subscriptions(query) => match follow(at, &token, query, connection).await {
                    Err(LiveError::Failure { error, .. }) => error.code,
                    other => return Ok(other?),
                },
            };
            ensure!(
                ["53", "54", "57", "40"]
                    .iter()
                    .any(|class| code.starts_with(class)),
                "the load fails with {code}"
            );
            retries.tick().await;
        }
    }
}

async fn follow(
    at: SocketAddr,
    token: &str,
    query: &str,
    connection: usize,
) -> Result<(), LiveError> {
    let mut page = LiveClient::connect(at, json!({ "token": token })).await?;
    page.subscribe(&Vec::from_iter(
        (1..=100).map(|n| (query, json!([100 * connection + n]))),
    ))
    .await?;
    loop {
        page.progress().await?;
    }
}
