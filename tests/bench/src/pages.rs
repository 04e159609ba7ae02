//! The usual pages of an application as its data grows, and beside a user who overloads the node.

mod neighbours;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::live::LiveClient;
use harness::pages::{self, IDIOMS, Idiom};
use harness::{Launch, Server, Sql, jwt};
use serde_json::json;

use crate::goals::Goals;
use crate::measure::{median, must};
use crate::processor::process_time;

/// The first users have their pages open. Each of them writes once in a round.
const OPEN_PAGES: usize = 200;
const ROUNDS: usize = 3;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    /// At least 2,000. Each has 250 cards.
    #[arg(long, default_value_t = 20_000)]
    users: usize,
    /// Measure only the pages beside a user who overloads the node.
    #[arg(long)]
    neighbours: bool,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        options.users >= 10 * OPEN_PAGES,
        "--users must be at least {}",
        10 * OPEN_PAGES
    );
    let (dir, mut goals) = (tempfile::tempdir()?, Goals::default());
    let small = Board::load(&options.binary, dir.path(), options.users / 10).await?;
    if !options.neighbours {
        let large = Board::load(&options.binary, dir.path(), options.users).await?;
        compare(&small, &large, &mut goals).await?;
    }
    neighbours::measure(&small, &mut goals).await?;
    goals.finish()
}

async fn compare(small: &Board, large: &Board, goals: &mut Goals) -> Result<()> {
    println!(
        "| idiom | a write at a tenth of the size | at the full size | ratio | goal |\n|---|--:|--:|--:|---|"
    );
    for idiom in IDIOMS {
        let mut open = [small.open(idiom).await?, large.open(idiom).await?];
        let mut costs = [vec![], vec![]];
        for _ in 0..ROUNDS {
            costs[0].push(small.write_ms(&mut open[0]).await.context(idiom.name)?);
            costs[1].push(large.write_ms(&mut open[1]).await.context(idiom.name)?);
        }
        let [few, many] = costs.map(|mut costs| median(&mut costs));
        let goal = goals.at_most(idiom.name, many / few, 1.5, "x");
        println!(
            "| {} | {few:.2} ms | {many:.2} ms | {:.2}x | {goal} |",
            idiom.name,
            many / few
        );
    }
    Ok(())
}

struct Board {
    server: Server,
    sql: Sql,
}

impl Board {
    async fn load(binary: &Path, dir: &Path, users: usize) -> Result<Board> {
        let server = Launch::new(binary, dir.join(users.to_string()))
            .alone()
            .start()?;
        let sql = server.target().connect().await?;
        for statement in jwt::setup()
            .into_iter()
            .chain(pages::schema(users, 250 * users))
        {
            must(&sql, &statement).await?;
        }
        let board = Board { server, sql };
        board.settle().await?;
        Ok(board)
    }

    /// Waits for the flushes and merges of earlier work, whose time would count as that of a write.
    async fn settle(&self) -> Result<()> {
        const SAMPLE: Duration = Duration::from_secs(1);
        loop {
            let before = process_time(self.server.pid())?;
            tokio::time::sleep(SAMPLE).await;
            if process_time(self.server.pid())? - before < SAMPLE / 10 {
                return Ok(());
            }
        }
    }

    async fn page(&self, user: usize, query: &str) -> Result<LiveClient> {
        let mut page = LiveClient::connect(
            self.server.http_addr(),
            json!({ "token": jwt::token(user) }),
        )
        .await?;
        page.subscribe_with(vec![json!({ "query": query, "sort_keys": true })])
            .await?;
        page.sync().await?;
        Ok(page)
    }

    async fn open(&self, idiom: &Idiom) -> Result<Vec<LiveClient>> {
        must(&self.sql, &idiom.setup()).await?;
        let mut open = vec![];
        for user in 0..OPEN_PAGES {
            open.push(
                self.page(user, &idiom.query(user))
                    .await
                    .context(idiom.name)?,
            );
        }
        Ok(open)
    }

    /// The node's processor time for a new card, until its owner's page has it.
    async fn write_ms(&self, open: &mut [LiveClient]) -> Result<f64> {
        let before = process_time(self.server.pid())?;
        for (user, page) in open.iter_mut().enumerate() {
            must(&self.sql, &pages::write_of(user)).await?;
            page.sync().await?;
        }
        Ok((process_time(self.server.pid())? - before).as_secs_f64() * 1e3 / open.len() as f64)
    }
}
