//! One query on a new server.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use futures::SinkExt;
use harness::{Launch, Sql, TextRow, sql::error_text};
use tokio::time::Instant;
use tokio_postgres::Statement;

use super::events::{Commit, EVENTS_PER_SECOND, TABLES, commits};
use super::queries::{Digest, Query};
use super::{Options, Phases, TICK};
use crate::measure::must;
use crate::processor::{compute_time, process_time, wait_until_idle};

const SCHEMA: &str = include_str!("tables.sql");
/// Of a CopyData message.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

pub struct Outcome {
    /// Processor time of all threads.
    pub process: Phases<Duration>,
    /// Processor time of the compute threads.
    pub compute: Phases<Duration>,
    pub rows: String,
    /// If the query is compared.
    pub digest: Option<Digest>,
}

/// Without a query, the events are only stored.
pub async fn run(
    options: &Options,
    query: Option<&Query>,
    commits: &Phases<Vec<Commit>>,
) -> Result<Outcome> {
    let dir = tempfile::tempdir()?;
    let mut launch = Launch::new(&options.binary, dir.path().join("data"));
    if let Some(port) = options.port {
        let addr = |n| SocketAddr::from(([127, 0, 0, 1], port + n));
        launch = launch.sql_addr(addr(0)).http_addr(addr(1));
        launch = launch.mesh_addr(addr(2));
    }
    let server = launch.alone().args(&["--workers", "1"]).start()?;
    let sql = server.target().connect().await?;
    must(&sql, SCHEMA).await?;
    if let Some(query) = query {
        must(&sql, query.create).await?;
    }
    let writer = Writer::new(&sql, query).await?;
    let limit = Duration::from_secs(options.timeout);
    let measured = tokio::time::timeout(limit, writer.measure(commits, server.pid())).await;
    let (process, compute) = measured.map_err(|_| anyhow!("not done after {limit:?}"))??;
    let mut outcome = Outcome {
        process,
        compute,
        rows: String::new(),
        digest: None,
    };
    if let Some(query) = query {
        let count = format!("select count(*) from {}", query.name);
        outcome.rows = sql.one(&count).await.map_err(described)?;
        if let Some(select) = query.compared() {
            let answer = sql.rows(&select).await.map_err(described)?;
            outcome.digest = Some(Digest::of(answer.rows().iter().map(line)));
        }
    }
    Ok(outcome)
}

/// Creates the tables, and fills them with so many events.
pub async fn load(sql: &Sql, events: u64) -> Result<()> {
    must(sql, SCHEMA).await?;
    let writer = Writer::new(sql, None).await?;
    for commit in commits(1, 0..events, EVENTS_PER_SECOND) {
        writer.write(&commit).await?;
    }
    Ok(())
}

struct Writer<'a> {
    sql: &'a Sql,
    /// For each of [`TABLES`].
    copies: Vec<Statement>,
    /// Is answered when the view has all commits.
    read: Option<String>,
}

impl<'a> Writer<'a> {
    async fn new(sql: &'a Sql, query: Option<&Query>) -> Result<Writer<'a>> {
        let mut copies = Vec::new();
        for table in TABLES {
            let copy = format!("copy {table} from stdin");
            copies.push(sql.client().prepare(&copy).await.map_err(described)?);
        }
        let read = query.map(|query| format!("select 1 from {} limit 1", query.name));
        Ok(Writer { sql, copies, read })
    }

    /// The processor time of all threads, and that of the compute threads.
    async fn measure(
        &self,
        commits: &Phases<Vec<Commit>>,
        pid: u32,
    ) -> Result<(Phases<Duration>, Phases<Duration>)> {
        let start = self.times_when_done(pid).await?;
        for commit in &commits.batches {
            self.write(commit).await?;
            // Otherwise a view that is behind could take several batches as one.
            self.wait_for_view().await?;
        }
        let middle = self.times_when_done(pid).await?;
        let mut due = Instant::now();
        for commit in &commits.live {
            tokio::time::sleep_until(due).await;
            due += TICK;
            self.write(commit).await?;
        }
        let end = self.times_when_done(pid).await?;
        let [process, compute] = [0, 1].map(|n| Phases {
            batches: middle[n] - start[n],
            live: end[n] - middle[n],
        });
        Ok((process, compute))
    }

    async fn write(&self, commit: &Commit) -> Result<()> {
        must(self.sql, "begin").await?;
        for (copy, lines) in self.copies.iter().zip(&commit.lines) {
            self.copy(copy, lines).await.map_err(described)?;
        }
        must(self.sql, "commit").await
    }

    async fn copy(&self, copy: &Statement, lines: &Bytes) -> Result<u64, tokio_postgres::Error> {
        let mut sink = std::pin::pin!(self.sql.client().copy_in(copy).await?);
        for message in lines.chunks(MESSAGE_BYTES_MAX) {
            sink.feed(lines.slice_ref(message)).await?;
        }
        sink.finish().await
    }

    async fn wait_for_view(&self) -> Result<()> {
        match &self.read {
            Some(read) => must(self.sql, read).await,
            None => Ok(()),
        }
    }

    async fn times_when_done(&self, pid: u32) -> Result<[Duration; 2]> {
        self.wait_for_view().await?;
        wait_until_idle(pid).await?;
        Ok([process_time(pid)?, compute_time(pid)?])
    }
}

fn line(row: &TextRow) -> String {
    let values = row.iter().map(|value| value.as_deref().unwrap_or("\\N"));
    Vec::from_iter(values).join("\t")
}

fn described(error: tokio_postgres::Error) -> anyhow::Error {
    anyhow!(error_text(&error))
}
