//! The command that runs sqllogictest files against a server.
//!
//! `--counts` names a file with all counts, and a run whose counts are others fails, so that
//! nothing stops being checked unnoticed.

#![forbid(unsafe_code)]

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use harness::Target;
use slt::parse::{self, Server};
use slt::run;

#[derive(Parser)]
struct Arguments {
    /// The server, as user@host:port/dbname. Its schema `slt` is dropped.
    #[arg(long)]
    subject: String,
    /// Compare maintained views with one-shot answers as well.
    #[arg(long)]
    maintained: bool,
    /// The server is PostgreSQL, which tells what is right: records with `onlyif clusterd` are not
    /// for it.
    #[arg(long)]
    postgres: bool,
    /// Write this server's answers into the files, instead of comparing; of clusterd only those to
    /// records with `onlyif clusterd`.
    #[arg(long)]
    accept: bool,
    /// Queries per file at most, 0 for all.
    #[arg(long, default_value_t = 0)]
    queries: usize,
    /// Lines of `file:line<TAB>reason`.
    #[arg(long)]
    exceptions: Option<PathBuf>,
    /// The counts of each file, as they have to be. `UPDATE_GOLDENFILES=1` writes them.
    #[arg(long)]
    counts: Option<PathBuf>,
    files: Vec<PathBuf>,
}

#[tokio::main]
async fn main() -> ExitCode {
    match all(&Arguments::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("FAILED: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn all(arguments: &Arguments) -> Result<()> {
    let target =
        Target::parse(&arguments.subject).context("--subject is not user@host:port/dbname")?;
    let exceptions = match &arguments.exceptions {
        Some(path) => run::exceptions(
            &std::fs::read_to_string(path).with_context(|| path.display().to_string())?,
        )?,
        None => run::Exceptions::new(),
    };
    let server = if arguments.postgres {
        Server::Postgres
    } else {
        Server::Clusterd
    };
    let (mut failed, mut counts) = (0, String::new());
    for file in &arguments.files {
        let name = file
            .file_name()
            .map(|n| n.to_string_lossy().into_owned())
            .unwrap_or_default();
        let text = std::fs::read_to_string(file).with_context(|| file.display().to_string())?;
        if arguments.accept {
            let text = run::accept(&target, &text, server).await?;
            std::fs::write(file, text).with_context(|| file.display().to_string())?;
            continue;
        }
        let records = parse::records(&text, server).with_context(|| name.clone())?;
        let count = run::file(
            &target,
            &name,
            &records,
            &exceptions,
            arguments.queries,
            arguments.maintained,
        )
        .await?;
        println!("{}: {count}", file.display());
        writeln!(counts, "{name}: {count}")?;
        ensure!(
            count.passed > 0,
            "{name}: nothing passed, so nothing was checked"
        );
        failed += count.failed;
    }
    ensure!(failed == 0, "{failed} record(s) failed");
    match &arguments.counts {
        Some(path) => compare_counts(path, &counts),
        None => Ok(()),
    }
}

fn compare_counts(path: &Path, counts: &str) -> Result<()> {
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        return std::fs::write(path, counts).with_context(|| path.display().to_string());
    }
    let wanted = std::fs::read_to_string(path).with_context(|| path.display().to_string())?;
    let other = wanted.lines().zip(counts.lines()).find(|(a, b)| a != b);
    if let Some((wanted, found)) = other {
        bail!("{} says: {wanted}\nbut now it is: {found}", path.display());
    }
    ensure!(wanted == counts, "{} is about other files", path.display());
    Ok(())
}
