//! One query on a new server.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use futures::SinkExt;
use harness::{Launch, Server, Sql, TextRow, sql::error_text};
use tokio::time::Instant;
use tokio_postgres::Statement;

use super::events::{Commit, EVENTS_PER_SECOND, TABLES, commits};
use super::queries::{Digest, Query};
use super::state::{COMMITS_PER_SAMPLE, StateMemory, StateSize};
use super::{Options, Phases, TICK};
use crate::measure::must;
use crate::processor::{compute_time, process_time, wait_until_idle};

pub const SCHEMA: &str = include_str!("tables.sql");
/// Of a CopyData message.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// The whole server is idle if it works for less than a tenth of such a period. That is long enough
/// for a merge to sync a file.
const IDLE_PERIOD: Duration = Duration::from_millis(500);
/// The server takes up to a second to delete merged files, and another to update its gauges.
const GAUGE_DELAY: Duration = Duration::from_millis(2500);

pub struct Outcome {
    /// Processor time of all threads.
    pub process: Phases<Duration>,
    /// Processor time of the compute threads.
    pub compute: Phases<Duration>,
    /// Zero unless the memory for state is limited.
    pub state: StateSize,
    pub rows: String,
    /// If the query is compared.
    pub digest: Option<Digest>,
}

impl Outcome {
    /// The time of the compute threads, and what the other threads took beyond a run without a view.
    /// Those read, write and merge the files of the view, but also do the work of the tables.
    pub fn time_with_files(&self, without_view: &Outcome) -> Phases<Duration> {
        let time = |phase: fn(&Phases<Duration>) -> Duration| {
            let others = |run: &Outcome| phase(&run.process).saturating_sub(phase(&run.compute));
            phase(&self.compute) + others(self).saturating_sub(others(without_view))
        };
        Phases {
            batches: time(|times| times.batches),
            live: time(|times| times.live),
        }
    }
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
    let memory = options.state_memory();
    for flag in memory.into_iter().flat_map(StateMemory::server_flags) {
        launch = launch.arg(flag);
    }
    let server = launch.alone().args(&["--workers", "1"]).start()?;
    let sql = server.target().connect().await?;
    must(&sql, SCHEMA).await?;
    if let Some(query) = query {
        must(&sql, query.create).await?;
    }
    let writer = Writer::new(&sql, query).await?;
    let limit = Duration::from_secs(options.timeout);
    let measure = writer.measure(commits, &server, memory.is_some());
    let measured = tokio::time::timeout(limit, measure).await;
    let mut outcome = measured.map_err(|_| anyhow!("not done after {limit:?}"))??;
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

/// Writes commits to the tables.
pub struct Writer<'a> {
    sql: &'a Sql,
    /// For each of [`TABLES`].
    copies: Vec<Statement>,
    /// Is answered when the view has all commits.
    read: Option<String>,
}

impl<'a> Writer<'a> {
    pub async fn new(sql: &'a Sql, query: Option<&Query>) -> Result<Writer<'a>> {
        let mut copies = Vec::new();
        for table in TABLES {
            let copy = format!("copy {table} from stdin");
            copies.push(sql.client().prepare(&copy).await.map_err(described)?);
        }
        let read = query.map(|query| format!("select 1 from {} limit 1", query.name));
        Ok(Writer { sql, copies, read })
    }

    /// Writes all commits. The outcome does not describe the rows of the view yet.
    async fn measure(
        &self,
        commits: &Phases<Vec<Commit>>,
        server: &Server,
        uses_disk: bool,
    ) -> Result<Outcome> {
        let times_when_done = || self.times_when_done(server.pid());
        let mut state = StateSize::default();
        let start = times_when_done().await?;
        for (number, commit) in (1..).zip(&commits.batches) {
            self.write(commit).await?;
            // Otherwise a view that is behind could take several batches as one.
            self.wait_for_view().await?;
            if uses_disk && number % COMMITS_PER_SAMPLE == 0 {
                sample(server, &mut state)?;
            }
        }
        let middle = times_when_done().await?;
        if uses_disk {
            tokio::time::sleep(GAUGE_DELAY).await;
            sample(server, &mut state)?;
        }
        let mut due = Instant::now();
        for commit in &commits.live {
            tokio::time::sleep_until(due).await;
            due += TICK;
            self.write(commit).await?;
        }
        let end = times_when_done().await?;
        let [process, compute] = [0, 1].map(|n| Phases {
            batches: middle[n] - start[n],
            live: end[n] - middle[n],
        });
        Ok(Outcome {
            process,
            compute,
            state,
            rows: String::new(),
            digest: None,
        })
    }

    pub async fn write(&self, commit: &Commit) -> Result<()> {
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

    /// The flushes and merges that the commits so far have caused count, too.
    async fn times_when_done(&self, pid: u32) -> Result<[Duration; 2]> {
        self.wait_for_view().await?;
        wait_until_idle(pid).await?;
        wait_for_file_merges(pid).await?;
        Ok([process_time(pid)?, compute_time(pid)?])
    }
}

/// Waits until all threads are idle. The timeout of the query limits the wait.
async fn wait_for_file_merges(pid: u32) -> Result<()> {
    loop {
        let before = process_time(pid)?;
        tokio::time::sleep(IDLE_PERIOD).await;
        if process_time(pid)? - before < IDLE_PERIOD / 10 {
            return Ok(());
        }
    }
}

fn sample(server: &Server, state: &mut StateSize) -> Result<()> {
    let metrics = server.metrics()?;
    let bytes = |name: &str| {
        let value = metrics.get(name).map(|value| *value as u64);
        value.with_context(|| format!("no metric {name}"))
    };
    state.memory_bytes = state.memory_bytes.max(bytes("clusterd_view_memory_bytes")?);
    state.disk_bytes = bytes("clusterd_view_disk_bytes")?;
    Ok(())
}

fn line(row: &TextRow) -> String {
    let values = row.iter().map(|value| value.as_deref().unwrap_or("\\N"));
    Vec::from_iter(values).join("\t")
}

fn described(error: tokio_postgres::Error) -> anyhow::Error {
    anyhow!(error_text(&error))
}
