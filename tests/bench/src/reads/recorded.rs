//! The statements that four ORMs have sent to PostgreSQL 15 for the reads of a blog and a shop: Django 6.1
//! and SQLAlchemy 2.1 over psycopg 3.3, and Drizzle 0.45 and TypeORM 1.1 over node-postgres 8.23.
//!
//! Each is replayed with its recorded values, in the way of its driver: Django binds values on the client,
//! psycopg prepares a frequent statement, and node-postgres parses it anew each time.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use harness::Sql;
use harness::sql::error_text;
use harness::text_values::{TextParam, declared_type, raw_values};
use serde_json::Value;
use tokio_postgres::Statement;
use tokio_postgres::types::{ToSql, Type};

use super::servers::Servers;
use super::{MEAN_RATIO_MAX, Options, QUERY_TIME_MAX, ROUNDS_MIN};
use crate::goals::Goals;
use crate::measure::{load_average, median, must};

/// `:rows` stands for the rows of the largest table.
const SCHEMA: &str = include_str!("recorded/schema.sql");
const STATEMENTS: &str = include_str!("recorded/statements.jsonl");
/// Clusterd's time for one statement, divided by PostgreSQL's.
const RATIO_MAX: f64 = 3.0;
/// PostgreSQL chooses between a generic and a custom plan after five executions.
const UNTIMED_ROUNDS: usize = 7;

type Rows = Vec<Vec<Option<Vec<u8>>>>;

#[derive(Clone, Copy)]
enum Protocol {
    Simple,
    Unnamed,
    Prepared,
}

struct Recorded {
    name: String,
    text: String,
    protocol: Protocol,
    params: Vec<(TextParam, Type)>,
    is_ordered: bool,
}

impl Recorded {
    fn parse(line: &str) -> Result<Recorded> {
        let fields: Value = serde_json::from_str(line)?;
        let text = |name| fields[name].as_str().with_context(|| format!("no {name}"));
        let values = fields["params"].as_array().context("no params")?;
        let param = |(at, value): (usize, &Value)| {
            let oid = fields["types"][at].as_u64().unwrap_or(0) as u32;
            (
                TextParam(value.as_str().map(str::to_owned)),
                declared_type(oid),
            )
        };
        Ok(Recorded {
            name: text("name")?.to_owned(),
            text: text("text")?.to_owned(),
            protocol: match text("protocol")? {
                "simple" => Protocol::Simple,
                "unnamed" => Protocol::Unnamed,
                "prepared" => Protocol::Prepared,
                other => bail!("unknown protocol {other}"),
            },
            params: values.iter().enumerate().map(param).collect(),
            is_ordered: fields["ordered"] == true,
        })
    }

    async fn prepare(&self, sql: &Sql) -> Result<Statement> {
        let types = Vec::from_iter(self.params.iter().map(|(_, ty)| ty.clone()));
        Ok(sql.client().prepare_typed(&self.text, &types).await?)
    }

    /// The rows, and the time until the driver has had them.
    async fn run(&self, sql: &Sql, prepared: &Statement) -> Result<(Rows, Duration)> {
        let typed = self.params.iter();
        let typed = Vec::from_iter(typed.map(|(of, ty)| (of as &(dyn ToSql + Sync), ty.clone())));
        let values = Vec::from_iter(typed.iter().map(|(value, _)| *value));
        let (client, started) = (sql.client(), Instant::now());
        let rows = match self.protocol {
            Protocol::Simple => {
                let answer = sql.rows(&self.text).await;
                let time = started.elapsed();
                let answer = answer.map_err(|error| anyhow!(error_text(&error)))?;
                let bytes = |value: &Option<String>| value.clone().map(String::into_bytes);
                let rows = answer.rows().iter();
                return Ok((
                    rows.map(|row| row.iter().map(bytes).collect()).collect(),
                    time,
                ));
            }
            Protocol::Unnamed => client.query_typed(&self.text, &typed).await,
            Protocol::Prepared => client.query(prepared, &values).await,
        };
        let time = started.elapsed();
        let rows = rows.map_err(|error| anyhow!(error_text(&error)))?;
        Ok((rows.iter().map(raw_values).collect(), time))
    }

    /// The medians of PostgreSQL and of clusterd, in milliseconds. Fails if their rows differ.
    async fn measure(&self, sessions: &[Sql; 2], rounds: usize) -> Result<[f64; 2]> {
        let prepared = [
            self.prepare(&sessions[0]).await?,
            self.prepare(&sessions[1]).await?,
        ];
        let (started, mut times) = (Instant::now(), [vec![], vec![]]);
        for round in 0..UNTIMED_ROUNDS + rounds {
            let mut answers = vec![];
            for ((sql, prepared), times) in sessions.iter().zip(&prepared).zip(&mut times) {
                let (mut rows, time) = self.run(sql, prepared).await?;
                if !self.is_ordered {
                    rows.sort_unstable();
                }
                answers.push(rows);
                times.extend((round >= UNTIMED_ROUNDS).then_some(time.as_secs_f64() * 1e3));
            }
            ensure!(answers[0] == answers[1], "the answers differ");
            if times[0].len() >= ROUNDS_MIN && started.elapsed() > QUERY_TIME_MAX {
                break;
            }
        }
        Ok(times.map(|mut times| median(&mut times)))
    }
}

pub async fn run(options: &Options) -> Result<()> {
    let mut statements = STATEMENTS
        .lines()
        .map(Recorded::parse)
        .collect::<Result<Vec<_>>>()?;
    statements.retain(|statement| options.is_chosen(&statement.name));
    ensure!(
        options.rounds > 0 && !statements.is_empty(),
        "nothing to measure"
    );
    let mut goals = Goals::default();
    for rows in &options.orders {
        let servers = Servers::start(options, *rows as usize).await?;
        let [postgres, clusterd] = servers.sessions();
        for statement in SCHEMA
            .replace(":rows", &rows.to_string())
            .split_terminator(";\n")
        {
            tokio::try_join!(must(postgres, statement), must(clusterd, statement))?;
        }
        for sql in servers.sessions() {
            must(sql, "set timezone = 'UTC'").await?;
        }
        println!("| {rows} rows, medians in ms | PostgreSQL 15 | clusterd | ratio | goal |");
        println!("|---|--:|--:|--:|---|");
        let mut logarithms = 0.0;
        for statement @ Recorded { name, .. } in &statements {
            let times = statement.measure(servers.sessions(), options.rounds).await;
            let [theirs, ours] = times.with_context(|| name.clone())?;
            let ratio = ours / theirs;
            let goal = goals.at_most(&format!("{name}, {rows} rows"), ratio, RATIO_MAX, "x");
            println!("| {name} | {theirs:.2} | {ours:.2} | {ratio:.2}x | {goal} |");
            logarithms += ratio.ln();
        }
        let mean = (logarithms / statements.len() as f64).exp();
        let goal = goals.at_most(
            &format!("geometric mean, {rows} rows"),
            mean,
            MEAN_RATIO_MAX,
            "x",
        );
        println!("| geometric mean | | | {mean:.2}x | {goal} |");
        println!("\nload average {}\n", load_average());
    }
    goals.finish()
}
