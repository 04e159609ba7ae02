//! Commands other than running a node: they create tokens, query a running node, or start a demo
//! with several nodes.
//!
//! A command that needs a running node is an ordinary SQL client of it and has no other access.

mod backup;
mod ca;
mod client;
mod debug;
mod demo;
mod helm_hook;
mod node;
mod token;

pub use backup::BackupArgs;
pub use ca::CaCommand;
pub use debug::DebugCommand;
pub use demo::DemoArgs;
pub use helm_hook::HelmHookArgs;
pub use node::NodeCommand;
pub use token::TokenCommand;

use anyhow::{Context, Result};
use std::net::SocketAddr;

pub fn run_token(command: TokenCommand) -> Result<()> {
    runtime()?.block_on(token::run(command))
}

pub fn run_node(command: NodeCommand) -> Result<()> {
    runtime()?.block_on(node::run(command))
}

pub fn run_ca(command: CaCommand) -> Result<()> {
    runtime()?.block_on(ca::run(command))
}

pub fn run_backup(args: BackupArgs) -> Result<()> {
    let runtime = runtime()?;
    let _context = runtime.enter();
    backup::run(&args)
}

pub fn run_debug(command: DebugCommand) -> Result<()> {
    runtime()?.block_on(debug::run(command))
}

pub fn run_demo(args: DemoArgs) -> Result<()> {
    runtime()?.block_on(demo::run(args))
}

pub fn run_helm_hook(args: HelmHookArgs) -> Result<()> {
    runtime()?.block_on(helm_hook::run(args))
}

/// This program as the user has called it, for commands that are printed.
fn program() -> String {
    let called = std::env::args_os().next().unwrap_or("clusterd".into());
    called.to_string_lossy().into_owned()
}

/// The command that opens a SQL shell on these nodes.
pub fn shell_line(user: &str, nodes: &[SocketAddr]) -> String {
    let mut line = format!("{} sql", program());
    let nodes: Vec<String> = nodes.iter().map(SocketAddr::to_string).collect();
    if nodes != [client::SQL_ADDR] {
        line += &format!(" --sql-addr {}", nodes.join(","));
    }
    if user != "clusterd" {
        line += &format!(" -U {user}");
    }
    line
}

pub fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("starting the runtime")
}
