//! Pages of a team board on sockets behind a balancer, with JWTs and a membership policy.
//!
//! Each user belongs to one team for good, and now and then to the shared team 0. A writer changes
//! cards and memberships. At every progress, a page's totals and its top card must follow from its
//! cards, which must be those of its teams. So it neither mixes timestamps nor shows another
//! tenant. Comparisons with AS OF find gaps and repeats, and each user must see its own write after
//! `sync`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::jwt;
use harness::live::{LiveClient, LiveError};
use harness::mesh::Mesh;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::client::{MultiNodeClient, Shared, think};
use super::integers;

/// Card `n` is the counter of user `n`. Cards from 100 on move between the teams.
pub const SETUP: &str = "create table board_members (usr int, team int, primary key (usr, team));
    create table board_cards (id int primary key, team int not null, points int not null);
    create index on board_cards (team);
    insert into board_members select n, n from generate_series(1, 4) n;
    insert into board_cards select n, n, 0 from generate_series(0, 4) n;
    insert into board_cards select n, n % 5, 0 from generate_series(100, 119) n;
    create materialized view board_totals as select team, sum(points) as total from board_cards group by team;
    alter table board_cards enable row level security;
    alter materialized view board_totals enable row level security;
    create policy member on board_cards using (team in (select team from board_members where usr = user_id()));
    create policy member on board_totals for select using (team in (select team from board_members where usr = user_id()));
    grant select on board_members, board_cards, board_totals to app_user;";
const USERS: usize = 4;
const PAGE: [&str; 4] = [
    "table board_cards",
    "table board_totals",
    "select team from board_members where usr = user_id()",
    "select points, id from board_cards order by points desc, id desc limit 1",
];
/// A page then tries the next node.
const SILENCE_MAX: Duration = Duration::from_secs(5);
const COMPARE_EVERY: Duration = Duration::from_millis(300);
const WRITE_EVERY: Duration = Duration::from_millis(20);

/// Lets tokens log in, and starts a round-robin balancer for the rest of the process.
pub async fn prepare(mesh: &Mesh) -> Result<SocketAddr> {
    mesh.sql(0).await?.run(&jwt::setup().join(";")).await?;
    let nodes = Vec::from_iter((0..mesh.count()).map(|place| mesh.node(place).http_addr()));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        for node in nodes.into_iter().cycle() {
            let Ok((mut client, _)) = listener.accept().await else {
                return;
            };
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(node).await?)
                    .await
            });
        }
    });
    Ok(address)
}

pub async fn write(shared: Arc<Shared>, seed: u64) {
    let (mut client, mut rng) = (
        MultiNodeClient::new(&shared, 0),
        StdRng::seed_from_u64(seed),
    );
    while let Some(sql) = client.hop_while_running().await {
        let (card, team, user) = (
            rng.random_range(100..120),
            rng.random_range(0..=USERS),
            rng.random_range(1..=USERS),
        );
        let change = match rng.random_range(0..6) {
            0 => format!("insert into board_members values ({user}, 0) on conflict do nothing"),
            1 => format!("delete from board_members where usr = {user} and team = 0"),
            _ => format!(
                "update board_cards set team = {team}, points = points + 1 where id = {card}"
            ),
        };
        let _ = client
            .attempt("change of the board", sql.run(&change))
            .await;
        tokio::time::sleep(WRITE_EVERY).await;
    }
}

pub async fn watch(shared: Arc<Shared>, balancer: SocketAddr, number: usize) {
    let mut user = User {
        id: 1 + number % USERS,
        sql: MultiNodeClient::new(&shared, number),
        shared: Arc::clone(&shared),
    };
    let mut page = None;
    while shared.is_running() {
        let Err(error) = user.visit(&mut page, balancer).await else {
            continue;
        };
        let excuse = match error.downcast_ref() {
            Some(LiveError::Closed | LiveError::Socket(_)) => Some("closed"),
            Some(LiveError::Failure { error, .. }) => Some(error.code.as_str())
                .filter(|code| *code == "22023" || shared.policy.allows(code)),
            Some(LiveError::Protocol(_)) => None,
            None => error
                .is::<tokio::time::error::Elapsed>()
                .then_some("silent"),
        };
        match excuse {
            Some(reason) => shared.count("socket ended", reason),
            None => return shared.finding(format!("the page of user {}: {error:#}", user.id)),
        }
        think().await;
    }
}

struct User {
    id: usize,
    sql: MultiNodeClient,
    shared: Arc<Shared>,
}

impl User {
    /// Follows the page on one socket.
    async fn visit(&mut self, page: &mut Option<LiveClient>, balancer: SocketAddr) -> Result<()> {
        let auth = json!({ "token": jwt::token(self.id) });
        let page = match page {
            Some(page) => {
                timeout(SILENCE_MAX, page.reconnect(balancer, auth)).await??;
                page
            }
            None => {
                let page =
                    page.insert(timeout(SILENCE_MAX, LiveClient::connect(balancer, auth)).await??);
                page.subscribe(&PAGE.map(|query| (query, json!([]))))
                    .await?;
                page
            }
        };
        let (mut compared, mut written) = (Instant::now(), None);
        while self.shared.is_running() {
            let progress = timeout(SILENCE_MAX, page.progress()).await??;
            for is_resumed in progress.starts {
                self.shared.count(
                    "start on a socket",
                    if is_resumed { "resumed" } else { "anew" },
                );
            }
            if !page.is_complete() {
                continue;
            }
            let counter = self
                .check(page)
                .with_context(|| format!("at {}", progress.timestamp))?;
            if let Some(written) = written.take_if(|_| progress.is_synced) {
                ensure!(
                    counter >= written,
                    "sync shows {counter} after {written} was written"
                );
                self.shared.count("sync of a page", "ok");
                self.compare(page, progress.timestamp).await?;
                compared = Instant::now();
            } else if written.is_none() && compared.elapsed() > COMPARE_EVERY {
                (written, compared) = (self.count_up().await, Instant::now());
                page.request_sync().await?;
            }
        }
        Ok(())
    }

    /// Returns the user's counter.
    fn check(&self, page: &LiveClient) -> Result<i64> {
        let (cards, user) = (rows::<3>(page, 0)?, self.id as i64);
        let mut sums = BTreeMap::new();
        for [_, team, points] in &cards {
            *sums.entry(*team).or_default() += points;
        }
        let teams = BTreeSet::from_iter(rows::<1>(page, 2)?.into_iter().flatten());
        ensure!(
            sums.keys().eq(&teams) && teams.is_subset(&[0, user].into()),
            "it has the cards {cards:?} as a member of {teams:?}"
        );
        let (totals, top) = (rows::<2>(page, 1)?, rows::<2>(page, 3)?);
        ensure!(
            totals == Vec::from_iter(sums.into_iter().map(<[i64; 2]>::from)),
            "the totals {totals:?} are not those of {cards:?}"
        );
        ensure!(
            top == Vec::from_iter(cards.iter().map(|[id, _, points]| [*points, *id]).max()),
            "{top:?} is not the top of {cards:?}"
        );
        Ok(cards
            .iter()
            .find(|[id, ..]| *id == user)
            .context("its own card is missing")?[2])
    }

    async fn count_up(&mut self) -> Option<i64> {
        let (sql, update) = (
            self.sql.hop().await?,
            format!(
                "update board_cards set points = points + 1 where id = {} returning points",
                self.id
            ),
        );
        self.sql
            .attempt("change of the board", sql.one(&update))
            .await
            .ok()?
            .parse()
            .ok()
    }

    async fn compare(&mut self, page: &LiveClient, time: u64) -> Result<()> {
        let Some(sql) = self.sql.hop().await else {
            return Ok(());
        };
        let query = format!(
            "select id, team, points from board_cards join board_members using (team) where usr = {} as of {time}",
            self.id
        );
        // History is kept for a few seconds; a comparison that comes too late shows nothing.
        let Ok(Ok(expected)) = timeout(SILENCE_MAX, sql.rows(&query)).await else {
            self.sql.leave();
            return Ok(());
        };
        self.shared.count("comparison of a page", "ok");
        ensure!(
            page.rows(0).difference(&expected).is_none(),
            "at {time} it has {} instead of {}",
            page.rows(0).line(),
            expected.line()
        );
        Ok(())
    }
}

fn rows<const N: usize>(page: &LiveClient, id: usize) -> Result<Vec<[i64; N]>> {
    page.rows(id)
        .rows()
        .iter()
        .map(|row| integers(row))
        .collect()
}
