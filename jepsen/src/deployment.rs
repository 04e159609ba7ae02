//! `jepsen run`: the workloads against nodes that somebody else has started, with that person's
//! commands as faults.
//!
//! However a run ends, short of SIGKILL, it heals its fault and drops its database.

mod command;
mod faults;
mod interrupt;
mod scratch;

use std::num::{NonZeroU16, NonZeroU32};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::{Args, ValueEnum};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::endpoint::Endpoint;
use crate::history::check::Verdict;
use crate::history::{self, History};
use crate::release::LevelOption;
use crate::workloads::client::{Policy, Shared};
use crate::workloads::{Workload, Workloads};
use interrupt::Interrupt;
use scratch::Scratch;

const RETRY_EVERY: Duration = Duration::from_millis(500);

#[derive(Args)]
pub struct Options {
    /// A node as postgres://USER@HOST:PORT/DATABASE; repeat it for each node, or name one load
    /// balancer. The password is taken from the URL or from PGPASSWORD.
    #[arg(long, value_name = "URL", required = true)]
    node: Vec<String>,
    /// Require TLS, and a certificate for the host from an authority in this PEM file.
    #[arg(long, value_name = "FILE", env = "CLUSTERD_TLS_CA")]
    tls_ca: Option<PathBuf>,
    /// Workloads, separated by commas; all if not given.
    #[arg(long, value_delimiter = ',')]
    workload: Vec<Workload>,
    #[command(flatten)]
    level: LevelOption,
    /// Clients of each workload.
    #[arg(long, default_value = "3")]
    clients: NonZeroU16,
    /// Transactions per second of all clients together; 0 sets no limit.
    #[arg(long, default_value_t = 200)]
    rate: u32,
    #[command(flatten)]
    schedule: faults::Schedule,
    /// A client gives up a request after this time. Its outcome is then unknown.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = parse_sql_limit)]
    request_timeout: Duration,
    /// Limit for the setup, for progress after the last fault, for the final reads of each node,
    /// and for dropping the database.
    #[arg(long, value_name = "SECONDS", default_value = "120", value_parser = parse_sql_limit)]
    recover_timeout: Duration,
    /// A new or empty directory for the history, its exports and the report.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Repeats the random choices of a run, but not the interleaving of its clients.
    #[arg(long)]
    seed: Option<u64>,
}

fn parse_seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text
        .parse()
        .ok()
        .filter(|seconds| (0.0..=1e6).contains(seconds));
    seconds
        .map(Duration::from_secs_f64)
        .ok_or("expected seconds, from 0 to 1000000")
}

fn parse_limit(text: &str) -> Result<Duration, &'static str> {
    Some(parse_seconds(text)?)
        .filter(|limit| !limit.is_zero())
        .ok_or("it must be more than 0")
}

/// [`harness::Sql`] panics when a statement takes 600 s, so these limits must end it earlier.
fn parse_sql_limit(text: &str) -> Result<Duration, &'static str> {
    parse_limit(text)
        .ok()
        .filter(|limit| *limit <= Duration::from_secs(540))
        .ok_or("expected seconds, more than 0 and at most 540")
}

pub async fn run(options: &Options) -> Result<Verdict> {
    let password = std::env::var("PGPASSWORD").ok();
    let parse = |(url, number): (&String, usize)| {
        Endpoint::parse(url, password.as_deref(), options.tls_ca.as_deref())
            .with_context(|| format!("--node number {number}"))
    };
    let nodes = options
        .node
        .iter()
        .zip(1..)
        .map(parse)
        .collect::<Result<Vec<_>>>()?;
    options
        .out
        .as_deref()
        .map(history::create_dir)
        .transpose()?;
    for node in &nodes {
        let session = within(options.request_timeout, node.connect()).await;
        session.with_context(|| format!("cannot log in at {node}"))?;
    }

    let mut interrupt = Interrupt::listen()?;
    let mut scratch = Scratch::new(nodes, options.request_timeout);
    let history = test(options, &mut scratch, &mut interrupt).await;
    interrupt.reset();
    let removal = retry(options.recover_timeout, async || scratch.remove().await);
    let removed = interrupt.or(removal).await.flatten();
    if removed.is_err() {
        say!("NOT REMOVED. Run: {}", scratch.drop_statements());
    }
    let verdict = history::commands::conclude(&history?, options.out.as_deref())?;
    if verdict != Verdict::Invalid {
        removed.context("dropping the test's database")?;
    }
    Ok(verdict)
}

/// Fails only before the clients start. Later errors are gaps of the history.
async fn test(
    options: &Options,
    scratch: &mut Scratch,
    interrupt: &mut Interrupt,
) -> Result<History> {
    let seed = options.seed.unwrap_or_else(rand::random);
    say!("jepsen run: database {}, seed {seed}", scratch.name());
    anyhow::ensure!(
        !options.workload.contains(&Workload::Sockets),
        "only jepsen mesh has the workload sockets"
    );
    let over_sql = Vec::from_iter(
        Workload::value_variants()
            .iter()
            .copied()
            .filter(|workload| *workload != Workload::Sockets),
    );
    let chosen = if options.workload.is_empty() {
        &over_sql
    } else {
        &options.workload[..]
    };
    let workloads = Workloads::new(chosen, scratch.name(), seed);
    // Not interrupted: a CREATE that is under way could commit after the DROP.
    let nodes = scratch.create(chosen.contains(&Workload::Rights)).await?;
    let setup = within(options.recover_timeout, async {
        workloads.set_up(&nodes).await?;
        options.level.resolve(&nodes[0].connect().await?).await
    });
    let level = interrupt
        .or(setup)
        .await?
        .context("setting up the workloads")?;

    let policy = Policy::external(options.request_timeout, NonZeroU32::new(options.rate));
    let shared = Shared::new(workloads.recorder(&nodes), nodes, policy, level);
    if let Err(error) = exercise(options, &workloads, &shared, seed, interrupt).await {
        shared.history.gap(format!("{error:#}"));
    }
    Ok(shared.history.snapshot())
}

async fn exercise(
    options: &Options,
    workloads: &Workloads,
    shared: &Arc<Shared>,
    seed: u64,
    interrupt: &mut Interrupt,
) -> Result<()> {
    let clients = workloads.start(shared, options.clients.get().into());
    options.schedule.run(shared, seed, interrupt).await?;
    if options.schedule.has_faults() {
        interrupt
            .or(workloads.wait_for_progress(shared, options.recover_timeout))
            .await?;
    }
    interrupt.or(workloads.stop(shared, clients)).await??;
    for place in 0..shared.sessions_per_client() {
        let check = retry(options.recover_timeout, async || {
            workloads.check(shared, place).await
        });
        interrupt
            .or(check)
            .await?
            .with_context(|| format!("final reads at {}", shared.endpoint(place)))?;
    }
    Ok(())
}

async fn within<T, E: Into<anyhow::Error>>(
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T> {
    let result = timeout(limit, work).await;
    result
        .map_err(|_| anyhow!("no answer within {limit:?}"))?
        .map_err(Into::into)
}

/// Fails with the last error if no attempt succeeds in time.
async fn retry(limit: Duration, mut attempt: impl AsyncFnMut() -> Result<()>) -> Result<()> {
    let deadline = Instant::now() + limit;
    let mut last = None;
    while Instant::now() < deadline {
        match timeout_at(deadline, attempt()).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => {
                if last.is_none() {
                    say!("{error:#}; trying again for up to {limit:?}");
                }
                last = Some(error);
                sleep(RETRY_EVERY).await;
            }
            Err(_) => break,
        }
    }
    Err(last.unwrap_or_else(|| anyhow!("no answer within {limit:?}")))
}
