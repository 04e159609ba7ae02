//! Migrations of a large table beside writers on three nodes.
//!
//! No client retries anything: each migration must commit at its first attempt, no write may fail,
//! and the table must end with exactly the acknowledged writes. A migration's figure is the longest
//! time that a write has taken meanwhile.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use harness::Sql;
use harness::mesh::Mesh;
use harness::sql::error_text;
use tokio::task::JoinSet;

use crate::workloads::migrations::BEGINNINGS;

const NODES: usize = 3;
const ROWS_PER_INSERT: u64 = 100_000;
/// A write may take this long on a busy machine without waiting for any lock.
const ORDINARY_PAUSE_MS_MAX: u128 = 1000;
const POLL_EVERY: Duration = Duration::from_millis(10);

/// Each of these runs alone and in transactions. The second statement undoes the first.
const TRANSACTIONAL: [(&str, &str); 3] = [
    (
        "alter table big alter column n type bigint",
        "alter table big alter column n type int",
    ),
    (
        "alter table big add constraint counts check (n >= 0)",
        "alter table big drop constraint counts",
    ),
    (
        "create unique index codes on big (code)",
        "drop index codes",
    ),
];

/// Migrations that should block writers only briefly, or not at all.
const ONLINE: [&str; 4] = [
    "alter table big add constraint counts check (n >= 0) not valid",
    "alter table big validate constraint counts",
    "create unique index concurrently codes on big (code)",
    "create index on big (n)",
];

#[derive(Args)]
pub struct Options {
    #[arg(long)]
    binary: PathBuf,
    /// Where the nodes' data are kept; a temporary directory if not given.
    #[arg(long)]
    dir: Option<PathBuf>,
    #[command(flatten)]
    load: MigrationLoad,
}

#[derive(Args)]
pub struct MigrationLoad {
    /// Rows of the table before the writers start.
    #[arg(long, default_value_t = 3_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    rows: u64,
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..))]
    writers: u64,
    /// The limit for each statement. It ends a migration that starts again for ever.
    // `harness::Sql` panics when a statement takes 600 s.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=540))]
    timeout_seconds: u64,
}

impl MigrationLoad {
    /// For a run of a few seconds.
    pub const SMALL: MigrationLoad = MigrationLoad {
        rows: 2000,
        writers: 6,
        timeout_seconds: 60,
    };

    async fn session(&self, mesh: &Mesh, number: usize) -> Result<Sql> {
        let sql = mesh.sql(number % mesh.count()).await?;
        execute(
            &sql,
            &format!("set statement_timeout = '{}s'", self.timeout_seconds),
        )
        .await?;
        Ok(sql)
    }
}

pub async fn run(options: &Options) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let dir = options.dir.as_deref().unwrap_or(temporary.path());
    let mesh = Mesh::form(&options.binary, dir, NODES).await?;
    if let Err(error) = beside_writers(&mesh, &options.load).await {
        println!("the nodes printed (end):\n{}", mesh.output_ends());
        return Err(error);
    }
    println!("OK: every migration committed at its first attempt, and no write failed");
    Ok(())
}

/// Creates the table `big`, and migrates it through each node in turn.
pub async fn beside_writers(mesh: &Mesh, load: &MigrationLoad) -> Result<()> {
    let rows = load.rows;
    create_table(&load.session(mesh, 0).await?, rows).await?;
    let mut writers = Writers::start(mesh, load).await?;
    for (number, statements) in migrations().iter().enumerate() {
        let sql = load.session(mesh, number).await?;
        let shown = statements.join("; ");
        writers.longest_pause().await?;
        let begun = Instant::now();
        for statement in statements {
            execute(&sql, statement).await.context(shown.clone())?;
        }
        let took = begun.elapsed().as_millis();
        let pause = writers.longest_pause().await.context(shown.clone())?;
        let pause = pause.as_millis();
        println!("{took:6} ms, longest pause of a writer {pause:6} ms: {shown}");
        ensure!(
            !ONLINE.contains(&shown.as_str()) || pause <= ORDINARY_PAUSE_MS_MAX.max(took / 2),
            "{shown} has stopped a writer for {pause} of its {took} ms"
        );
    }
    let (inserts, updates) = writers.stop().await?;
    let expected = format!("{}|{updates}", rows + inserts);
    for place in 0..mesh.count() {
        let sql = load.session(mesh, place).await?;
        let found = sql.rows("select count(*), sum(n) from big").await?.line();
        ensure!(
            found == expected,
            "LOST or doubled: rows and updates at place {place} are {found}, not {expected}"
        );
    }
    println!("{inserts} inserts and {updates} updates beside the migrations of {rows} rows");
    Ok(())
}

/// The statements of each migration.
fn migrations() -> Vec<Vec<&'static str>> {
    let mut migrations = Vec::new();
    for (change, undo) in TRANSACTIONAL {
        for begin in BEGINNINGS {
            migrations.push(begin.map_or(vec![change], |begin| vec![begin, change, "commit"]));
            migrations.push(vec![undo]);
        }
    }
    migrations.extend(ONLINE.map(|change| vec![change]));
    migrations
}

async fn execute(sql: &Sql, statement: &str) -> Result<()> {
    let done = sql.run(statement).await;
    done.map_err(|error| anyhow!("{statement}: {}", error_text(&error)))
}

async fn create_table(sql: &Sql, rows: u64) -> Result<()> {
    let create = "create table big (id bigint primary key, code bigint not null, n int not null)";
    execute(sql, create).await?;
    for first in (0..rows).step_by(ROWS_PER_INSERT as usize) {
        let last = rows.min(first + ROWS_PER_INSERT) - 1;
        let insert =
            format!("insert into big select x, x, 0 from generate_series({first}, {last}) x");
        execute(sql, &insert).await?;
    }
    Ok(())
}

/// Sessions that write without pause. Dropping them aborts them.
struct Writers {
    tasks: JoinSet<Result<()>>,
    progress: Arc<Progress>,
}

#[derive(Default)]
struct Progress {
    is_stopped: AtomicBool,
    /// The transactions that each writer has finished.
    finished: Vec<AtomicU64>,
    pause_micros_max: AtomicU64,
    /// Writes that were begun. All of them succeed, or the run fails.
    inserts: AtomicU64,
    updates: AtomicU64,
}

impl Writers {
    async fn start(mesh: &Mesh, load: &MigrationLoad) -> Result<Writers> {
        let rows = load.rows;
        let progress = Arc::new(Progress {
            finished: (0..load.writers).map(|_| AtomicU64::new(0)).collect(),
            ..Progress::default()
        });
        let mut tasks = JoinSet::new();
        for number in 0..progress.finished.len() {
            let (sql, progress) = (load.session(mesh, number).await?, Arc::clone(&progress));
            tasks.spawn(async move { progress.write(&sql, number, rows).await });
        }
        Ok(Writers { tasks, progress })
    }

    /// Waits until every writer has finished its current transaction. Returns the longest
    /// transaction since the last call.
    async fn longest_pause(&mut self) -> Result<Duration> {
        for finished in &self.progress.finished {
            let before = finished.load(Relaxed);
            while finished.load(Relaxed) == before {
                if let Some(ended) = self.tasks.try_join_next() {
                    ended?.context("a writer has failed")?;
                    bail!("a writer has ended");
                }
                tokio::time::sleep(POLL_EVERY).await;
            }
        }
        let micros = self.progress.pause_micros_max.swap(0, Relaxed);
        Ok(Duration::from_micros(micros))
    }

    /// Returns the numbers of inserts and updates.
    async fn stop(mut self) -> Result<(u64, u64)> {
        self.progress.is_stopped.store(true, Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended?.context("a writer has failed")?;
        }
        let Progress {
            inserts, updates, ..
        } = &*self.progress;
        Ok((inserts.load(Relaxed), updates.load(Relaxed)))
    }
}

impl Progress {
    /// Takes turns with an INSERT, an UPDATE, and a transaction with both.
    async fn write(&self, sql: &Sql, number: usize, rows: u64) -> Result<()> {
        let insert = || {
            let id = rows + self.inserts.fetch_add(1, Relaxed);
            format!("insert into big values ({id}, {id}, 0)")
        };
        let update = || {
            // A prime step spreads the updates over the table.
            let id = self.updates.fetch_add(1, Relaxed) * 1_000_003 % rows;
            format!("update big set n = n + 1 where id = {id}")
        };
        let mut turn = number;
        while !self.is_stopped.load(Relaxed) {
            turn += 1;
            let statements = match turn % 3 {
                0 => vec![insert()],
                1 => vec![update()],
                _ => vec!["begin".to_owned(), insert(), update(), "commit".to_owned()],
            };
            let begun = Instant::now();
            for statement in &statements {
                execute(sql, statement).await?;
            }
            let micros = begun.elapsed().as_micros() as u64;
            self.pause_micros_max.fetch_max(micros, Relaxed);
            self.finished[number].fetch_add(1, Relaxed);
        }
        Ok(())
    }
}
