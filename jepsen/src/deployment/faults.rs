//! The user's faults, in turns: quiet, start, hold, heal.
//!
//! Commands and their output may contain secrets, so the history gets only the names.

use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use super::interrupt::Interrupt;
use super::{command, parse_limit, parse_seconds};
use crate::endpoint::redact_urls;
use crate::workloads::client::Shared;

/// How much of the output of a failed command is shown.
const OUTPUT_BYTES_MAX: u64 = 4096;

#[derive(Args)]
pub struct Schedule {
    /// The clients work for at least so long, and until each fault has had a turn.
    #[arg(long, default_value = "60", value_parser = parse_seconds)]
    seconds: Duration,
    /// A fault's name, and the shell commands that start and heal it; may be repeated. Both
    /// commands get the same JEPSEN_ROUND (from 0) and JEPSEN_RANDOM (0 to 65535).
    #[arg(long, num_args = 3, value_names = ["NAME", "START", "HEAL"])]
    fault: Vec<String>,
    /// Time from the end of START to HEAL.
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = parse_seconds)]
    fault_seconds: Duration,
    /// Time before, between and after the faults.
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = parse_seconds)]
    quiet_seconds: Duration,
    /// A command that takes longer is killed with its children, and ends the run.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = parse_limit)]
    command_timeout: Duration,
}

impl Schedule {
    pub fn has_faults(&self) -> bool {
        !self.fault.is_empty()
    }

    /// Returns when the clients have worked long enough, or at the first command that fails.
    pub async fn run(&self, shared: &Shared, seed: u64, interrupt: &mut Interrupt) -> Result<()> {
        let (faults, _) = self.fault.as_chunks::<3>();
        if faults.is_empty() {
            return interrupt.or(sleep(self.seconds)).await;
        }
        let (begun, mut rng) = (Instant::now(), StdRng::seed_from_u64(seed));
        for (round, [name, start, heal]) in faults.iter().cycle().enumerate() {
            interrupt.or(sleep(self.quiet_seconds)).await?;
            if round >= faults.len() && begun.elapsed() >= self.seconds {
                break;
            }
            let variables = [
                ("JEPSEN_ROUND", round.to_string()),
                ("JEPSEN_RANDOM", rng.random::<u16>().to_string()),
            ];
            let detail = variables
                .each_ref()
                .map(|(name, value)| format!("{name}={value}"))
                .join(" ");
            let execute = async |action: &str, script: &str| {
                say!("{:4} s: {action} {name}", begun.elapsed().as_secs());
                let done = self.execute(shared, script, &variables).await;
                done.with_context(|| format!("the command to {action} {name}"))
            };
            let since = shared.history.now();
            let held = interrupt.or(async {
                execute("start", start).await?;
                sleep(self.fault_seconds).await;
                anyhow::Ok(())
            });
            let held = held.await.flatten();
            // Also after a start that has failed: it may have done half of its work.
            let healed = execute("heal", heal).await;
            shared.history.fault(name, since, detail.clone());
            if let (Err(error), Err(_)) = (&held, &healed) {
                shared.history.gap(format!("{error:#}"));
            }
            healed.with_context(|| format!("{name} is NOT HEALED ({detail})"))?;
            held?;
        }
        Ok(())
    }

    async fn execute(
        &self,
        shared: &Shared,
        script: &str,
        variables: &[(&str, String)],
    ) -> Result<()> {
        let output = tempfile::tempfile()?;
        let done = command::run(script, variables, &output, self.command_timeout).await;
        if let Err(error) = &done {
            let skipped = output.metadata()?.len().saturating_sub(OUTPUT_BYTES_MAX);
            let mut end = [0; OUTPUT_BYTES_MAX as usize];
            let length = output.read_at(&mut end, skipped)?;
            let text = String::from_utf8_lossy(&end[..length]).into_owned();
            let text = shared
                .endpoints
                .iter()
                .fold(text, |text, node| node.redact(&text));
            // A line that is cut could begin within a password.
            for line in redact_urls(&text).lines().skip(usize::from(skipped > 0)) {
                say!("        | {line}");
            }
            say!("        {error:#}");
        }
        done
    }
}
