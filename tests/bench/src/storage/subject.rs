//! The server that is measured, and the table of its phases.

use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Launch, Server, Sql, Target};
use tempfile::TempDir;

use super::Options;
use crate::measure::evict;
use crate::postgres::Postgres;

pub const PART_BYTES_WRITTEN: &str = "clusterd_part_written_bytes_total";
const DISK_READS: &str = "clusterd_part_block_reads_total{source=\"disk\"}";
const LONGEST_APPLY: &str = "clusterd_task_longest_step_seconds{task=\"env-state-apply\"}";
/// Flushes and merges count as finished when no part was read or written for this long.
const QUIET: Duration = Duration::from_secs(2);
/// Nothing takes so long when all is well.
pub const PATIENCE: Duration = Duration::from_secs(1800);

/// Dropping it stops the server, and then removes its directory.
pub struct Subject {
    pub sql: Sql,
    pub target: Target,
    process: Process,
    dir: TempDir,
}

enum Process {
    Clusterd(Box<Server>),
    Postgres { _server: Postgres },
}

/// What a phase has measured.
pub struct Phase {
    pub seconds: f64,
    pub rows_per_second: f64,
    pub blocks_per_row: f64,
}

pub fn print_header() {
    println!(
        "\n| server | phase | rows | s | rows/s | us/row | blocks/row | peak MB | longest apply so far, ms |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");
}

impl Subject {
    pub async fn clusterd(options: &Options) -> Result<Subject> {
        Subject::clusterd_with(options, &[]).await
    }

    pub async fn clusterd_with(options: &Options, flags: &[&str]) -> Result<Subject> {
        let dir = tempfile::tempdir()?;
        let server = Launch::new(&options.binary, dir.path().join("data"))
            .args(&["--memory-limit", &options.memory_limit])
            .args(flags)
            .start()?;
        Subject::connect(server.target(), Process::Clusterd(Box::new(server)), dir).await
    }

    pub async fn postgres(options: &Options, settings: &str) -> Result<Subject> {
        let dir = tempfile::tempdir()?;
        // PostgreSQL runs as another user and has to reach its directory.
        std::fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o755))?;
        let server = Postgres::start_with(&options.pg_bin, &dir.path().join("pg"), settings)?;
        Subject::connect(server.target(), Process::Postgres { _server: server }, dir).await
    }

    async fn connect(target: Target, process: Process, dir: TempDir) -> Result<Subject> {
        Ok(Subject {
            sql: target.connect().await?,
            target,
            process,
            dir,
        })
    }

    /// The server, if it is clusterd.
    pub fn node(&self) -> Option<&Server> {
        match &self.process {
            Process::Clusterd(server) => Some(server),
            Process::Postgres { .. } => None,
        }
    }

    /// Kills clusterd with SIGKILL, and starts it again.
    pub async fn restart(&mut self) -> Result<()> {
        if let Process::Clusterd(server) = &mut self.process {
            server.restart()?;
            self.sql = self.target.connect().await?;
        }
        Ok(())
    }

    pub fn metric(&self, name: &str) -> Result<f64> {
        let metrics = self.node().context("not clusterd")?.metrics()?;
        metrics
            .get(name)
            .copied()
            .with_context(|| format!("no metric {name}"))
    }

    pub fn longest_apply_ms(&self) -> Result<f64> {
        Ok(self.metric(LONGEST_APPLY)? * 1e3)
    }

    /// The sizes of the files in the directory of parts.
    pub fn part_files(&self) -> Result<Vec<u64>> {
        let dir = self
            .node()
            .context("not clusterd")?
            .data_dir()
            .join("parts");
        // A file can be deleted while the directory is read.
        let sizes =
            std::fs::read_dir(dir)?.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
        Ok(sizes.collect())
    }

    /// Has the next reads go to the disk, as if the machine had little memory.
    pub fn empty_page_cache(&self) -> Result<()> {
        evict(self.dir.path())
    }

    /// Waits for the work that writes have left behind.
    pub async fn settle(&self) -> Result<()> {
        if self.node().is_none() {
            return Ok(self.sql.run("analyze; checkpoint").await?);
        }
        let activity = || anyhow::Ok([self.metric(PART_BYTES_WRITTEN)?, self.metric(DISK_READS)?]);
        let began = Instant::now();
        loop {
            let before = activity()?;
            tokio::time::sleep(QUIET).await;
            if activity()? == before {
                return Ok(());
            }
            ensure!(began.elapsed() < PATIENCE, "the merges do not end");
        }
    }

    /// Measures `work`, which returns a number of rows, and prints a line of the table.
    pub async fn phase(
        &self,
        what: &str,
        work: impl Future<Output = Result<u64>>,
    ) -> Result<Phase> {
        let mut blocks_before = 0.0;
        if let Some(node) = self.node() {
            std::fs::write(format!("/proc/{}/clear_refs", node.pid()), "5")
                .context("resetting the peak of resident memory")?;
            blocks_before = self.metric(DISK_READS)?;
        }
        let began = Instant::now();
        let done = work.await;
        let seconds = began.elapsed().as_secs_f64();
        if let (Err(_), Some(node)) = (&done, self.node()) {
            println!("the server printed (end):\n{}", node.output_end());
        }
        let rows = done.context(what.to_owned())? as f64;
        let rows_per_second = rows / seconds;
        let times = format!(
            "{what} | {rows} | {seconds:.2} | {rows_per_second:.0} | {:.2}",
            1e6 / rows_per_second
        );
        let mut blocks_per_row = f64::NAN;
        if let Some(node) = self.node() {
            blocks_per_row = (self.metric(DISK_READS)? - blocks_before) / rows;
            let peak = node.peak_bytes().context("no peak of memory")? / 1_000_000;
            let apply = self.longest_apply_ms()?;
            println!("| clusterd | {times} | {blocks_per_row:.3} | {peak} | {apply:.1} |");
        } else {
            println!("| PostgreSQL 15 | {times} | | | |");
        }
        Ok(Phase {
            seconds,
            rows_per_second,
            blocks_per_row,
        })
    }
}
