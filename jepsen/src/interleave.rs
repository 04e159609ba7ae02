//! The interleaving checker: a few small transactions, run in every order of their steps.
//!
//! A case is drawn from the seed ([`themes`]) or written down with its expected outcome
//! ([`fixed`]). The [`runner`] sends its steps in the order of one schedule, and records a
//! [`history`]. That history must equal a serial run of the same statements on the same server
//! ([`serial`]), and must have no needless failures or waits ([`progress`]). A case that fails is
//! run again with ever fewer steps, and printed with the command that repeats it. With three nodes,
//! [`outages`] adds cases in which nodes stop.
//!
//! Caveat: the server is its own reference, so a statement that is wrong without any concurrency is
//! noticed only by a fixed case.

mod case;
mod checker;
mod draw;
mod finding;
mod fixed;
mod history;
mod locks;
mod outages;
mod progress;
mod query;
mod runner;
mod serial;
mod session;
mod step;
mod themes;

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::servers::Servers;
use case::{Case, Schedule};
use checker::{Checker, Demands, Tally};
use outages::Outage;
use runner::Runner;
use session::Dialect;
use themes::{THEMES, Theme};

/// The planted bug that drops the locks in the leader's memory at random.
const LOSE_LOCKS: &str = "lose_locks";

#[derive(Args)]
pub struct Options {
    /// The server binary; it is started on empty directories.
    #[arg(long, required_unless_present = "postgres")]
    binary: Option<PathBuf>,
    /// Tests this checker: runs against a PostgreSQL at SERIALIZABLE, as user@host:port/dbname. Its
    /// schema `interleave` is dropped.
    #[arg(long, conflicts_with_all = ["binary", "nodes", "jobs", "planted", "lose_locks"])]
    postgres: Option<String>,
    /// With several nodes, the sessions of a case are on different ones.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=3))]
    nodes: u8,
    /// With three nodes, one of the first two sessions is on a follower that receives ENV's log this
    /// many milliseconds late.
    #[arg(long, value_name = "MS", requires = "nodes")]
    lag: Option<u32>,
    /// Cases are drawn until they have this many interleavings. The fixed cases run before them.
    #[arg(long, default_value_t = 5000)]
    interleavings: usize,
    #[arg(long)]
    seed: Option<u64>,
    /// Draws only cases of this theme.
    #[arg(long, value_parser = PossibleValuesParser::new(THEMES.map(Theme::name)))]
    theme: Option<String>,
    /// Runs only this case: the number of a drawn one, or the name of a fixed one.
    #[arg(long)]
    case: Option<String>,
    /// Runs only this interleaving of the case, such as ABBABAAB.
    #[arg(long, requires = "case")]
    schedule: Option<Schedule>,
    /// Leaves out the fixed cases.
    #[arg(long, conflicts_with = "case")]
    drawn_only: bool,
    /// How many cases run at a time, each on servers of its own.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// The run ends when this many cases have failed.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    findings_max: u32,
    /// Lets a debug build drop the locks in its memory at random, and demands only serializability.
    #[arg(long, conflicts_with = "planted")]
    lose_locks: bool,
    /// Enables this planted bug of a debug build. The run passes only if a case fails.
    #[arg(long)]
    planted: Option<String>,
}

pub async fn run(options: &Options) -> Result<()> {
    let seed = options.seed.unwrap_or_else(rand::random);
    let outages = choose_outages(options);
    let cases = match options.case {
        Some(_) if !outages.is_empty() => Vec::new(),
        Some(_) | None => choose_cases(options, seed)?,
    };
    say!(
        "jepsen interleave: {} cases, seed {seed} (replay with --seed {seed})",
        outages.len() + cases.len()
    );
    let started = Instant::now();
    let work = Mutex::new(Work {
        cases: cases.into_iter(),
        tally: check_outages(options, &outages).await?,
    });
    // A thread for each job: a statement takes less time than passing its answer to another thread.
    std::thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| run_job(options, seed, &work));
        let jobs: Vec<_> = (0..options.jobs).map(spawn).collect();
        let mut ends = jobs.into_iter().map(|job| job.join());
        ends.try_for_each(|end| end.map_err(|_| anyhow!("a job panicked"))?)
    })?;
    let tally = &lock(&work).tally;
    say!("{tally}, {:.1} s", started.elapsed().as_secs_f64());
    conclude(options, tally, seed)
}

/// The state that the jobs share.
struct Work {
    cases: std::vec::IntoIter<Case>,
    tally: Tally,
}

fn lock(work: &Mutex<Work>) -> std::sync::MutexGuard<'_, Work> {
    work.lock().expect("no job panics with the lock")
}

fn choose_outages(options: &Options) -> Vec<Outage> {
    let is_chosen = |outage: &Outage| {
        let is_named = (options.case.as_ref()).is_none_or(|name| name == outage.name());
        options.nodes == 3 && !options.drawn_only && is_named
    };
    Outage::ALL.into_iter().filter(is_chosen).collect()
}

fn choose_cases(options: &Options, seed: u64) -> Result<Vec<Case>> {
    let is_chosen = |theme: &&Theme| match &options.theme {
        Some(name) => theme.name() == name,
        None => options.postgres.is_none() || theme.is_serializable_in_postgres(),
    };
    let themes: Vec<&Theme> = THEMES.into_iter().filter(is_chosen).collect();
    let drawn = |number| draw::case(seed, number, &themes, options.dialect());
    let mut fixed = fixed::cases();
    if let Some(name) = &options.case {
        let case = match name.parse() {
            Ok(number) => drawn(number),
            Err(_) => (fixed.into_iter().find(|case| case.name() == name))
                .with_context(|| format!("no fixed case is called {name}"))?,
        };
        return Ok(vec![match &options.schedule {
            Some(schedule) => case.with_schedule(schedule.clone())?,
            None => case,
        }]);
    }
    if options.drawn_only || options.postgres.is_some() {
        fixed.clear();
    }
    // Under `read committed`, only the locks make these cases serializable.
    fixed.retain(|case| !(options.lose_locks && case.is_read_committed()));
    let (mut cases, mut interleavings) = (fixed, 0);
    for number in 0.. {
        if interleavings >= options.interleavings {
            break;
        }
        let case = drawn(number);
        interleavings += case.schedules().len();
        cases.push(case);
    }
    Ok(cases)
}

async fn check_outages(options: &Options, outages: &[Outage]) -> Result<Tally> {
    let mut tally = Tally::default();
    for outage in outages {
        let (name, servers) = (outage.name(), options.start_servers().await?);
        let checked = outage.check(servers.mesh().context("no mesh")?).await;
        if let Some(finding) = checked.with_context(|| format!("in case {name}"))? {
            say!("\nFINDING in case {name}: {finding}");
            say!("repeat with: {}\n", options.command(name));
            tally.count_finding();
        }
    }
    Ok(tally)
}

fn run_job(options: &Options, seed: u64, work: &Mutex<Work>) -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let end = runtime.enable_all().build()?.block_on(async {
        let servers = options.start_servers().await?;
        if let Some(lag) = options.lag {
            servers.delay_follower(lag).await?;
        }
        let end = check_cases(options, seed, &servers, work).await;
        end.with_context(|| format!("the servers printed (end):\n{}", servers.output_end()))
    });
    if end.is_err() {
        // The other jobs end after their current case.
        lock(work).cases = Vec::new().into_iter();
    }
    end
}

async fn check_cases(
    options: &Options,
    seed: u64,
    servers: &Servers,
    work: &Mutex<Work>,
) -> Result<()> {
    let runner =
        Runner::connect(servers.targets(), options.dialect(), options.lag.is_some()).await?;
    let mut checker = Checker::new(runner, options.demands());
    let findings_max = match options.planted {
        Some(_) => 1,
        None => options.findings_max,
    };
    let next_case = || {
        let mut work = lock(work);
        let goes_on = work.tally.findings() < findings_max;
        work.cases.next().filter(|_| goes_on)
    };
    while let Some(case) = next_case() {
        let checked = checker.check(&case).await;
        let (tally, failure) = checked.with_context(|| format!("in case {}", case.name()))?;
        if let Some(failure) = failure {
            let (command, schedule) = (options.command(case.name()), failure.schedule());
            say!("\nFINDING in case {}: {failure}", case.name());
            say!("repeat with: {command} --seed {seed} --schedule {schedule}\n");
        }
        lock(work).tally.add(&tally);
    }
    Ok(())
}

fn conclude(options: &Options, tally: &Tally, seed: u64) -> Result<()> {
    match (&options.planted, tally.findings()) {
        (Some(bug), 0) => bail!("the planted bug {bug} was not noticed; is this a debug build?"),
        (Some(bug), _) => say!("OK: the planted bug {bug} was noticed"),
        (None, 0) => {
            ensure!(
                !options.lose_locks || options.case.is_some() || tally.tolerated() > 0,
                "no interleaving shows that a lock was lost; is this a debug build?"
            );
            say!("OK: seed {seed}");
        }
        (None, findings) => bail!("{findings} cases failed, seed {seed}"),
    }
    Ok(())
}

impl Options {
    fn dialect(&self) -> Dialect {
        match self.postgres {
            Some(_) => Dialect::Postgres,
            None => Dialect::Clusterd,
        }
    }

    fn demands(&self) -> Demands {
        match (self.dialect(), self.lose_locks) {
            (Dialect::Postgres, _) => Demands::SerializableCommits,
            (Dialect::Clusterd, true) => Demands::Serializable,
            (Dialect::Clusterd, false) => Demands::All,
        }
    }

    async fn start_servers(&self) -> Result<Servers> {
        let planted = self.planted.as_deref();
        let bug = planted.or(self.lose_locks.then_some(LOSE_LOCKS));
        match (&self.binary, &self.postgres) {
            (Some(binary), _) => Servers::start(binary, self.nodes.into(), bug).await,
            (None, Some(address)) => Servers::running(address),
            (None, None) => bail!("give --binary or --postgres"),
        }
    }

    /// The command that runs one case again.
    fn command(&self, case: &str) -> String {
        let flag = |name: &str, value: Option<String>| Some(format!(" --{name} {}", value?));
        let binary = self.binary.as_ref().map(|path| path.display().to_string());
        let flags = [
            flag("binary", binary),
            flag("postgres", self.postgres.clone()),
            flag("nodes", (self.nodes > 1).then(|| self.nodes.to_string())),
            flag("lag", self.lag.map(|lag| lag.to_string())),
            flag("theme", self.theme.clone()),
            flag("planted", self.planted.clone()),
            self.lose_locks.then(|| " --lose-locks".to_owned()),
        ];
        let flags: String = flags.into_iter().flatten().collect();
        format!("jepsen interleave{flags} --case {case}")
    }
}
