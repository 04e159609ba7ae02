//! The processor time that a server's compute threads take for an update.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use harness::{Sql, sql::error_text};

use crate::measure::median;
use crate::processor::{compute_time, wait_until_idle};

/// The updates are measured in so many rounds; the figure is that of the median round.
const ROUNDS: usize = 5;
/// A round ends early after this time.
const ROUND_MAX: Duration = Duration::from_millis(200);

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
            let (started, before) = (Instant::now(), compute_time(self.pid)?);
            let mut updates = 0;
            while updates == 0 || updates < self.updates_per_round && started.elapsed() < ROUND_MAX
            {
                updates += 1;
                run(sql, &write(written + updates)).await?;
                run(sql, read).await?;
            }
            written += updates;
            let busy = compute_time(self.pid)?.saturating_sub(before);
            costs.push(busy.as_secs_f64() * 1e3 / updates as f64);
        }
        Ok(median(&mut costs))
    }

    pub async fn wait_until_idle(&self) -> Result<()> {
        wait_until_idle(self.pid).await
    }
}

/// Runs a statement. Its error is the server's alone, short enough for a table.
pub async fn run(sql: &Sql, statement: &str) -> Result<()> {
    let done = sql.run(statement).await;
    done.map_err(|error| anyhow!("{:.120}", error_text(&error)))
}
