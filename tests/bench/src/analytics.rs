//! The 22 queries of TPC-H, each asked once, on two new servers. The program `tpch` loads, asks and compares.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::Target;

use crate::side_by_side::Pair;

/// With its default, PostgreSQL would read the tables through the system's page cache.
const POSTGRES_OPTIONS: &str = "-c shared_buffers=2GB";

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    #[arg(long, default_value = "target/release/tpch")]
    tpch: PathBuf,
    /// Further arguments of `tpch once`.
    #[arg(last = true)]
    arguments: Vec<String>,
}

pub fn run(options: &Options) -> Result<()> {
    let pair = Pair::start_with(&options.binary, &options.pg_bin, None, POSTGRES_OPTIONS)?;
    let address = |of: Target| format!("{}@{}:{}/{}", of.user, of.host, of.port, of.dbname);
    let [reference, subject] = pair.targets().map(address);
    let status = Command::new(&options.tpch)
        .args(["once", "--subject", &subject, "--reference", &reference])
        .args(&options.arguments)
        .status()
        .with_context(|| format!("running {}", options.tpch.display()))?;
    ensure!(status.success(), "tpch once ended with {status}");
    Ok(())
}
