//! The subcommands. The flags of a node are in crate `config`.

use crate::commands::{
    BackupArgs, CaCommand, DebugCommand, DemoArgs, HelmHookArgs, NodeCommand, TokenCommand,
};
use crate::restore::RestoreArgs;
use clap::{Args, Parser, Subcommand};
use config::StartArgs;
use shell::{SqlArgs, TypesArgs};
use std::path::PathBuf;

/// clusterd: a streaming SQL database in one binary.
#[derive(Debug, Parser)]
#[command(
    name = "clusterd",
    version,
    about,
    args_conflicts_with_subcommands = true
)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Option<CliCommand>,
    #[command(flatten)]
    pub start: StartArgs,
}

#[derive(Debug, Subcommand)]
pub enum CliCommand {
    /// Start a node (the default).
    Start(StartArgs),
    /// Run SQL in an interactive shell, or from a script.
    Sql(SqlArgs),
    /// Print TypeScript types for the functions of an application.
    Types(TypesArgs),
    /// Start several nodes on this machine, with sample data.
    Demo(DemoArgs),
    /// Create tokens for nodes that form or join an environment.
    Token {
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// List, drain or remove the nodes of an environment.
    Node {
        #[command(subcommand)]
        command: NodeCommand,
    },
    /// Print the authority that signs the certificates of nodes.
    Ca {
        #[command(subcommand)]
        command: CaCommand,
    },
    /// Back up an environment into a file, a directory or S3.
    Backup(BackupArgs),
    /// Create the data directory of a new environment from a backup.
    Restore(RestoreArgs),
    /// Collect facts for a bug report.
    Debug {
        #[command(subcommand)]
        command: DebugCommand,
    },
    /// Print a script that completes commands and flags in a shell.
    Completions {
        /// The shell that reads the script.
        shell: clap_complete::Shell,
    },
    /// Prepare an install or upgrade on Kubernetes. Only the Helm chart runs this.
    #[command(hide = true)]
    HelmHook(HelmHookArgs),
    /// Show the effective configuration.
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Continue with one node after losing a majority for good.
    Recover {
        #[command(subcommand)]
        command: RecoverCommand,
    },
}

#[derive(Debug, Subcommand)]
pub enum RecoverCommand {
    /// Show what this data directory contains and what would be lost. Changes nothing.
    Plan(RecoverArgs),
    /// Make this node the only one of its environment. The others must never be started again with
    /// their old directories.
    Apply(RecoverArgs),
}

#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Data directory of the remaining node, which must not be running. Of several, choose the one
    /// for which `plan` shows the most data.
    #[arg(long, env = "CLUSTERD_DATA_DIR", default_value = "./clusterd-data")]
    pub data_dir: PathBuf,
    /// For apply: the environment's id, as `plan` prints it.
    #[arg(long)]
    pub confirm: Option<String>,
    /// For apply: continue although this node lacks parts of tables. Those tables can then only be
    /// truncated or dropped.
    #[arg(long)]
    pub allow_missing_parts: bool,
}

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Print the effective configuration as TOML.
    Show(StartArgs),
}
