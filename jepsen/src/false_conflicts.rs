//! Random indexed queries beside random writes: which of them conflict?
//!
//! In each case, session A runs a query in a block. Session B reads a row that A will write,
//! commits a write, and runs A's query. Then A writes that row and commits. B must precede A in any
//! serial order, so A may commit only if its answer is still right after B's write. Without B's
//! read, PostgreSQL would order A first and never fail.
//!
//! Two rules are checked:
//! 1. If the write changes the answer, A gets 40001.
//! 2. Over all cases, A gets 40001 no more often than with PostgreSQL's SERIALIZABLE.
//!
//! A 40001 with an unchanged answer is a false conflict. Each write is undone after its case, so a
//! case depends only on the seed and its number.

mod case;
mod data;
mod query;
mod runner;
mod schema;
mod tally;
mod write;

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use clap::builder::PossibleValuesParser;
use clap::{Args, value_parser};
use harness::{Launch, Target};

use case::Case;
use data::Dataset;
use runner::Runner;
use schema::{Dialect, Schema};
use tally::Tally;

#[derive(Args)]
pub struct Options {
    /// The server binary; it is started on an empty directory.
    #[arg(long)]
    binary: PathBuf,
    /// A PostgreSQL 15 to compare with, as user@host:port/dbname, in the C locale. Its schema
    /// `false_conflicts` is dropped.
    #[arg(long)]
    reference: String,
    #[arg(long, default_value_t = 3000, value_parser = value_parser!(u32).range(1..))]
    cases: u32,
    /// Rows of the largest table. PostgreSQL locks pages, so it has more conflicts with fewer rows.
    #[arg(long, default_value_t = 20_000, value_parser = value_parser!(i64).range(1000..=1_000_000))]
    rows: i64,
    #[arg(long)]
    seed: Option<u64>,
    /// Runs and prints only the case with this number.
    #[arg(long, requires = "seed", conflicts_with = "cases")]
    case: Option<u32>,
    /// Draws cases until there are enough with this kind of query, and runs only those.
    #[arg(long, conflicts_with = "case", value_parser = PossibleValuesParser::new(query::kind_names()))]
    only: Option<String>,
    /// Prints each false conflict that PostgreSQL does not have.
    #[arg(long)]
    verbose: bool,
    /// Enables this planted bug of a debug build. The run passes only if a conflict is missed.
    #[arg(long)]
    planted: Option<String>,
}

pub async fn run(options: &Options) -> Result<()> {
    let seed = options.seed.unwrap_or_else(rand::random);
    say!("jepsen false-conflicts: seed {seed} (replay with --seed {seed})");
    let reference = Target::parse(&options.reference);
    let reference = reference.context("--reference is not user@host:port/dbname")?;
    let schema = Schema::draw(seed, options.rows);
    let reference = Runner::set_up(&reference, Dialect::Postgres, &schema).await;
    let reference = reference.context("setting up PostgreSQL")?;
    let directory = tempfile::tempdir()?;
    let mut launch = Launch::new(&options.binary, directory.path().join("data"));
    if let Some(bug) = &options.planted {
        launch = launch.env("CLUSTERD_PLANTED", bug);
    }
    let server = launch.start()?;
    let subject = Runner::set_up(&server.target(), Dialect::Clusterd, &schema).await?;
    let data = Dataset::read(reference.session()).await?;

    let mut tally = Tally::default();
    let cases = (options.case.unwrap_or(1)..=u32::MAX)
        .map(|number| (number, Case::draw(seed, number, &data)));
    let is_wanted = |case: &Case| {
        options
            .only
            .as_ref()
            .is_none_or(|kind| kind == case.query.kind)
    };
    let count = options.case.map_or(options.cases as usize, |_| 1);
    for (number, case) in cases.filter(|(_, case)| is_wanted(case)).take(count) {
        let report = || {
            let replay = format!("--seed {seed} --rows {} --case {number}", options.rows);
            let setup = schema.script(Dialect::Clusterd);
            format!("{setup}\n{case}-- Replay with {replay}.\n")
        };
        let theirs = reference.run(&case).await.context("PostgreSQL");
        let theirs = theirs.with_context(report)?;
        let ours = subject.run(&case).await;
        let ours = ours.with_context(|| report() + &server.output_end())?;
        ensure!(
            !theirs.is_missed_conflict(),
            "the case is wrong, since PostgreSQL commits it too:\n{}{theirs}",
            report()
        );
        ensure!(
            ours.answers == theirs.answers,
            "the answers differ:\n{}clusterd: {ours}PostgreSQL: {theirs}",
            report()
        );
        if ours.is_missed_conflict() {
            say!("{}{ours}", report());
            let bug = options.planted.as_ref();
            let bug = bug.context("a block has committed although its answer had changed")?;
            say!("OK: the planted bug {bug} was noticed in case {number}");
            return Ok(());
        }
        if options.case.is_some() {
            say!("{}clusterd: {ours}PostgreSQL: {theirs}", report());
        } else if options.verbose && ours.is_false_conflict() && !theirs.is_false_conflict() {
            say!("-- Case {number} is a false conflict in clusterd only.\n{case}");
        }
        tally.add(&case, &ours, &theirs);
    }
    if let Some(bug) = &options.planted {
        bail!("the planted bug {bug} was not noticed; is this a debug build?");
    }
    // One case says nothing about how often blocks fail.
    if options.case.is_none() {
        say!("{tally}");
        tally.check()?;
    }
    say!("OK: seed {seed}");
    Ok(())
}
