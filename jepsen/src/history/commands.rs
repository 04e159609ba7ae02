//! `jepsen check` and `jepsen plant`, which work on saved histories.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;

use super::check::{Verdict, analyze};
use super::{History, Model, create_dir, file, plant};

#[derive(Args)]
pub struct CheckOptions {
    /// The history.jsonl of a run.
    file: PathBuf,
    /// A new or empty directory for the report and the exports.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

#[derive(Args)]
pub struct PlantOptions {
    /// The history.jsonl of a run.
    file: PathBuf,
    /// The changed history. It must not exist.
    copy: PathBuf,
    /// Whose read becomes stale.
    #[arg(long, value_enum, default_value_t = Model::Append)]
    workload: Model,
}

pub fn check(options: &CheckOptions) -> Result<Verdict> {
    let history = load(&options.file)?;
    options.out.as_deref().map(create_dir).transpose()?;
    conclude(&history, options.out.as_deref())
}

/// Judges a history, saves it if there is a directory, and prints the verdict.
pub fn conclude(history: &History, out: Option<&Path>) -> Result<Verdict> {
    let analysis = analyze(history);
    let saved = out.map_or(Ok(()), |dir| history.save(&analysis, dir));
    analysis.print(history);
    saved.map(|()| analysis.verdict())
}

pub fn plant(options: &PlantOptions) -> Result<()> {
    let mut history = load(&options.file)?;
    let change = plant::stale_read(&mut history, options.workload)?;
    File::create_new(&options.copy)
        .and_then(|mut copy| copy.write_all(file::encode(&history).as_bytes()))
        .with_context(|| format!("writing {}", options.copy.display()))?;
    say!("{change}");
    Ok(())
}

fn load(path: &Path) -> Result<History> {
    let read = || file::decode(&String::from_utf8_lossy(&std::fs::read(path)?));
    read().with_context(|| path.display().to_string())
}
