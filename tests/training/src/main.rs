//! The workload from which `clusterd/package/optimize.sh` collects a profile for the compiler.
//!
//! It is an invented application, whose statements are in the folder `sql`. It shares none with the
//! benchmarks, so that they show what other applications gain. It measures nothing.
//!
//! The compiler favours the code that runs often here. So the application runs on one node, on one
//! with so little memory that tables and views are on disk, and on three, each time with all
//! variants of the protocol. An error fails the training, because the profile would be incomplete.

#![forbid(unsafe_code)]

mod application;
mod client;
mod scans;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use harness::mesh::Mesh;
use harness::{Launch, Server};

use crate::application::Application;

const LITTLE_MEMORY: [&str; 3] = [
    "--tail-bytes=8MB",
    "--view-memory-bytes=16MB",
    "--cache-bytes=32MB",
];

/// Runs an application against nodes that it starts on loopback.
#[derive(Parser)]
struct Arguments {
    /// The clusterd binary.
    binary: PathBuf,
    /// The number of parcels. All other amounts of work are proportional to it.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(i32).range(1_000..=1_000_000))]
    parcels: i32,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Arguments { binary, parcels } = Arguments::parse();
    println!("one node");
    on_one_node(&binary, &[], parcels).await?;
    println!("one node with little memory");
    on_one_node(&binary, &LITTLE_MEMORY, parcels).await?;
    println!("three nodes");
    on_three_nodes(&binary, parcels / 2).await
}

async fn on_one_node(binary: &Path, flags: &[&str], parcels: i32) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let launch = Launch::new(binary, folder.path().join("data"));
    let mut node = launch.args(flags).start()?;
    let application = Application::new(vec![node.target()], parcels);
    application.run().await.with_context(|| node.output_end())?;
    stop(&mut node)
}

async fn on_three_nodes(binary: &Path, parcels: i32) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut mesh = Mesh::form(binary, folder.path(), 3).await?;
    let application = Application::new(mesh.targets(), parcels);
    let outcome = application.run().await;
    outcome.with_context(|| mesh.output_ends())?;
    (0..mesh.count()).try_for_each(|place| stop(mesh.node_mut(place)))
}

/// A process writes its profile only if it ends normally.
fn stop(node: &mut Server) -> Result<()> {
    let stopped = node.terminate().is_some_and(|status| status.success());
    ensure!(stopped, "a node did not stop:\n{}", node.output_end());
    Ok(())
}
