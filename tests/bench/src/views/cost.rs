//! The processor time that a server's compute threads take for an update.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use harness::{Sql, sql::error_text};

use crate::measure::median;

/// The updates are measured in so many rounds; the figure is that of the median round.
const ROUNDS: usize = 5;
/// A round ends early after this time.
const ROUND_MAX: Duration = Duration::from_millis(200);
/// The threads are idle if they work for less than a tenth of such a period.
const IDLE_PERIOD: Duration = Duration::from_millis(20);
/// Threads that are still busy after so long are measured as they are.
const IDLE_WAIT_MAX: Duration = Duration::from_secs(5);

pub struct Meter {
    pid: u32,
    updates_per_round: usize,
}

impl Meter {
    pub fn new(pid: u32, updates: usize) -> Meter {
        Meter {
            pid,
            updates_per_round: updates.div_ceil(ROUNDS).max(1),
        }
    }

    /// Milliseconds of processor time for one write and one read. Writes are numbered from 1.
    pub async fn update_ms(
        &self,
        sql: &Sql,
        write: &dyn Fn(usize) -> String,
        read: &str,
    ) -> Result<f64> {
        self.wait_until_idle().await?;
        let (mut written, mut costs) = (0, Vec::new());
        for _ in 0..ROUNDS {
            let (started, before) = (Instant::now(), self.busy()?);
            let mut updates = 0;
            while updates == 0 || updates < self.updates_per_round && started.elapsed() < ROUND_MAX
            {
                updates += 1;
                run(sql, &write(written + updates)).await?;
                run(sql, read).await?;
            }
            written += updates;
            let busy = self.busy()?.saturating_sub(before);
            costs.push(busy.as_secs_f64() * 1e3 / updates as f64);
        }
        Ok(median(&mut costs))
    }

    /// Waits for the merges that follow a build, or until a dropped view is freed.
    pub async fn wait_until_idle(&self) -> Result<()> {
        let started = Instant::now();
        while started.elapsed() < IDLE_WAIT_MAX {
            let before = self.busy()?;
            tokio::time::sleep(IDLE_PERIOD).await;
            if self.busy()?.saturating_sub(before) < IDLE_PERIOD / 10 {
                break;
            }
        }
        Ok(())
    }

    /// How long the compute threads have run, together.
    fn busy(&self) -> Result<Duration> {
        let (mut threads, mut nanos) = (0, 0);
        for task in std::fs::read_dir(format!("/proc/{}/task", self.pid))? {
            let task = task?.path();
            // Other threads may end at any moment.
            let name = std::fs::read_to_string(task.join("comm")).unwrap_or_default();
            if name.starts_with("compute-") {
                let statistics = std::fs::read_to_string(task.join("schedstat"))?;
                let running = statistics.split(' ').next().context("empty schedstat")?;
                nanos += running.parse::<u64>()?;
                threads += 1;
            }
        }
        ensure!(threads > 0, "the server has no compute threads");
        Ok(Duration::from_nanos(nanos))
    }
}

/// Runs a statement. Its error is the server's alone, short enough for a table.
pub async fn run(sql: &Sql, statement: &str) -> Result<()> {
    let done = sql.run(statement).await;
    done.map_err(|error| anyhow!("{:.120}", error_text(&error)))
}
