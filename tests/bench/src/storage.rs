//! Tables larger than memory, beside PostgreSQL 15.
//!
//! Each section runs once, on one server at a time, so that the disk holds only one's data. Figures
//! are printed as they come. Both servers use the system's page cache unless a phase says otherwise.

mod amplification;
mod large;
mod loads;
mod manifest;
mod rows;
mod spill;
mod subject;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};

use crate::goals::Goals;
use crate::measure::{fdatasync_us, load_average};

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    /// Size of each section's table as text, such as 20 or 0.5. The servers' data is below TMPDIR.
    #[arg(long, default_value_t = 2.0)]
    gigabytes: f64,
    /// Separated by commas; all if not given.
    #[arg(long, value_delimiter = ',')]
    sections: Vec<Section>,
    /// Do not measure PostgreSQL. The section `source` still needs one to copy from.
    #[arg(long)]
    no_postgres: bool,
    /// Length of each phase that measures a rate.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// clusterd's memory limit.
    #[arg(long, default_value = "2GB")]
    memory_limit: String,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Section {
    /// A table with a primary key and a second index: load, reads, writes, a view, kill -9.
    Large,
    /// A duplicate key in the last row of a COPY.
    Duplicate,
    /// COPY of TPC-H's lineitem with its key.
    Lineitem,
    /// Bytes written per byte inserted, with random keys.
    Amplification,
    /// A source's first copy against `pg_dump | psql`.
    Source,
    /// Queries and upserts that outgrow their memory.
    Spill,
    /// A start with as many parts as 10 TB have, whatever `--gigabytes` says.
    Manifest,
}

impl Options {
    fn rows(&self) -> i64 {
        (self.gigabytes * 1e9) as i64 / rows::ROW_BYTES
    }
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        (0.01..=500.0).contains(&options.gigabytes) && options.seconds > 0,
        "--gigabytes must be from 0.01 to 500, and --seconds at least 1"
    );
    let mut goals = Goals::default();
    let sections = match options.sections.as_slice() {
        [] => Section::value_variants(),
        chosen => chosen,
    };
    for section in sections {
        println!(
            "\n## {section:?}: {} GB, load average {}, fdatasync p50 {:.0} us",
            options.gigabytes,
            load_average(),
            fdatasync_us(tempfile::tempdir()?.path())?
        );
        let done = match section {
            Section::Large => large::run(options, &mut goals).await,
            Section::Duplicate => loads::duplicate(options, &mut goals).await,
            Section::Lineitem => loads::lineitem(options, &mut goals).await,
            Section::Amplification => amplification::run(options, &mut goals).await,
            Section::Source => loads::source(options, &mut goals).await,
            Section::Spill => spill::run(options).await,
            Section::Manifest => manifest::run(options, &mut goals).await,
        };
        if let Err(error) = done {
            let goal = goals.holds(&format!("{section:?} without an error"), false);
            println!("{goal}: {error:#}");
        }
    }
    goals.finish()
}

fn at_least(goals: &mut Goals, what: &str, figure: f64, goal: f64, unit: &str) {
    let goal = goals.at_least(what, figure, goal, unit);
    println!("- {what}: {figure:.2}{unit} (goal: {goal})");
}

fn at_most(goals: &mut Goals, what: &str, figure: f64, goal: f64, unit: &str) {
    let goal = goals.at_most(what, figure, goal, unit);
    println!("- {what}: {figure:.2}{unit} (goal: {goal})");
}
