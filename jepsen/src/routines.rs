//! Random programs of functions, procedures and triggers: clusterd must run them as PostgreSQL does.
//!
//! The [`generator`] draws a [`program`] over the tables of one fixed [`schema`]. Its bodies log
//! their calls to a table, and by notices, which survive a rollback. The [`comparison`] sends each
//! step to both servers, and demands equal rows, counts, SQLSTATEs and notices. The last step reads
//! the log and all tables. A program that differs is shrunk, and printed as a script for psql.
//!
//! No difference is excused here. The generator avoids what SQL leaves open and what the manual
//! lists as different. [`coverage`] counts the constructs that have really run.

mod comparison;
mod coverage;
mod generator;
mod markup;
mod program;
mod schema;
mod session;

use std::cell::RefCell;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use clap::Args;
use harness::Target;

use crate::servers::Servers;
use comparison::Comparison;
use coverage::Coverage;

#[derive(Args)]
pub struct Options {
    /// The server binary; it is started on empty directories.
    #[arg(long)]
    binary: PathBuf,
    /// A PostgreSQL 15 to compare with, as user@host:port/dbname, in the C locale. Its schemas
    /// routines_N and routines_N_tables are dropped, where N is the number of a job.
    #[arg(long)]
    reference: String,
    #[arg(long, default_value_t = 500)]
    programs: u64,
    #[arg(long)]
    seed: Option<u64>,
    /// Prints and runs only the program with this number.
    #[arg(long, requires = "seed", conflicts_with = "programs")]
    program: Option<u32>,
    /// How many programs run at a time, each on a server of its own.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// The run ends when this many programs have differed.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    findings_max: u32,
    /// Enables this planted bug of a debug build. The run passes only if a program differs.
    #[arg(long, conflicts_with = "findings_max")]
    planted: Option<String>,
}

/// The state that the jobs share.
struct Work {
    /// The numbers of the programs that no job has taken yet.
    numbers: Range<u64>,
    coverage: Coverage,
    findings: u32,
}

pub async fn run(options: &Options) -> Result<()> {
    let seed = options.seed.unwrap_or_else(rand::random);
    let numbers = match options.program.map(u64::from) {
        Some(number) => number..number + 1,
        None => 0..options.programs,
    };
    let count = numbers.end - numbers.start;
    say!("jepsen routines: {count} programs, seed {seed} (replay with --seed {seed})");
    let started = Instant::now();
    let work = RefCell::new(Work {
        numbers,
        coverage: Coverage::default(),
        findings: 0,
    });
    let jobs = (0..options.jobs).map(|job| run_job(options, seed, job, &work));
    futures::future::try_join_all(jobs).await?;
    let work = work.into_inner();
    say!(
        "{}, {:.1} s",
        work.coverage,
        started.elapsed().as_secs_f64()
    );
    match (&options.planted, work.findings) {
        (Some(bug), 0) => bail!("the planted bug {bug} was not noticed; is this a debug build?"),
        (Some(bug), _) => say!("OK: the planted bug {bug} was noticed"),
        (None, 0) => {
            work.coverage.check()?;
            say!("OK: seed {seed}");
        }
        (None, findings) => bail!("{findings} programs differ, seed {seed}"),
    }
    Ok(())
}

async fn run_job(options: &Options, seed: u64, job: u8, work: &RefCell<Work>) -> Result<()> {
    let reference =
        Target::parse(&options.reference).context("--reference is not user@host:port/dbname")?;
    let servers = Servers::start(&options.binary, 1, options.planted.as_deref()).await?;
    let comparison = Comparison::connect(&servers.targets()[0], &reference, job).await?;
    let findings_max = match options.planted {
        Some(_) => 1,
        None => options.findings_max,
    };
    let next_number = || {
        let mut work = work.borrow_mut();
        let goes_on = work.findings < findings_max;
        work.numbers.next().filter(|_| goes_on)
    };
    while let Some(number) = next_number() {
        let checked = check_program(options, seed, number, &comparison, work).await;
        checked.with_context(|| {
            let (output, command) = (servers.output_end(), options.command(seed, number));
            format!("the server printed (end):\n{output}\nin {command}")
        })?;
    }
    Ok(())
}

async fn check_program(
    options: &Options,
    seed: u64,
    number: u64,
    comparison: &Comparison,
    work: &RefCell<Work>,
) -> Result<()> {
    let program = generator::program(seed, number);
    if options.program.is_some() {
        say!("{}\n{program}", schema::TABLES);
    }
    let run = comparison.run(&program).await?;
    run.check_validity()?;
    work.borrow_mut().coverage.count(&run);
    if let Some(difference) = run.difference {
        work.borrow_mut().findings += 1;
        let (program, difference) = comparison.shrink(program, difference).await?;
        let (tables, command) = (schema::TABLES, options.command(seed, number));
        say!("\nFINDING in program {number}:\n{tables}\n{program}\n{difference}");
        say!("repeat with: {command}\n");
    }
    Ok(())
}

impl Options {
    /// The command that runs one program again.
    fn command(&self, seed: u64, number: u64) -> String {
        let (binary, reference) = (self.binary.display(), &self.reference);
        let planted = self.planted.as_ref().map(|bug| format!(" --planted {bug}"));
        format!(
            "jepsen routines --binary {binary} --reference {reference}{} --seed {seed} \
             --program {number}",
            planted.unwrap_or_default()
        )
    }
}
