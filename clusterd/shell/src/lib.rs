//! `clusterd sql`: a SQL shell for a terminal and for scripts.
//!
//! What this is not: it has no access to a node but the Postgres protocol, and it is no complete
//! replacement of psql. It has no variables, no pager and few commands.
//!
//! The life of a statement: `input` or `editor` supplies lines, `splitter` finds the statement's end,
//! `session` sends it over a `connection` to one of the nodes of the `target`, and `output` prints the
//! rows as they arrive. `shell` is the loop around them.
//!
//! Caveats: the shell speaks the protocol itself, because tokio-postgres hides command tags, the
//! transaction status and COPY in simple queries. Input and output block the main thread, so
//! `interrupt` handles Ctrl-C on another one.

#![forbid(unsafe_code)]
#![allow(
    clippy::disallowed_methods,
    reason = "the shell is a client of nodes, and waits for real ones"
)]

mod command;
mod completion;
mod connection;
mod describe;
mod editor;
mod error;
mod input;
mod interrupt;
mod live;
mod output;
pub mod password;
mod session;
mod shell;
mod splitter;
mod target;
mod transfer;
mod typescript;

use clap::Args;
use output::Format;
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(Clone, Debug, Args)]
// As in psql, -h is the host. Otherwise a script that was written for psql would succeed without running.
#[command(disable_help_flag = true)]
pub struct SqlArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Run this SQL or backslash command, and exit. May be repeated.
    #[arg(short, long, value_name = "SQL", allow_hyphen_values = true)]
    command: Vec<String>,
    /// Run this script, and exit; - is standard input. May be repeated.
    #[arg(short, long, conflicts_with = "command")]
    file: Vec<PathBuf>,
    /// How to print rows.
    #[arg(long, default_value = "table")]
    format: Format,
    /// Print neither column names nor row counts.
    #[arg(short = 't', long)]
    no_header: bool,
    /// Print help.
    #[arg(long, action = clap::ArgAction::Help)]
    help: Option<bool>,
}

#[derive(Clone, Debug, Args)]
#[command(disable_help_flag = true)]
pub struct TypesArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// The schemas whose functions the application calls, in the order of FUNCTIONS IN.
    #[arg(long, required = true, value_delimiter = ',', value_name = "NAME")]
    schema: Vec<String>,
    /// Print help.
    #[arg(long, action = clap::ArgAction::Help)]
    help: Option<bool>,
}

#[derive(Clone, Debug, Args)]
struct ConnectionArgs {
    /// `postgres://user@host:port,host:port/database`. By default, the variables PGHOST, PGPORT, PGUSER
    /// and PGDATABASE count, or else `postgres://clusterd@127.0.0.1:6875/clusterd`.
    url: Option<String>,
    /// SQL addresses of nodes, separated by commas. The shell uses the first that answers.
    #[arg(long, value_name = "HOST:PORT")]
    sql_addr: Option<String>,
    /// Hosts of nodes, as in psql.
    #[arg(short, long, conflicts_with = "sql_addr")]
    host: Option<String>,
    /// Their ports, or one for all.
    #[arg(short, long, conflicts_with = "sql_addr")]
    port: Option<String>,
    /// Role to connect as.
    #[arg(short = 'U', long)]
    user: Option<String>,
    /// Database to connect to.
    #[arg(short, long)]
    database: Option<String>,
    /// Verify the node's certificate with the authorities in this PEM file.
    #[arg(long, env = "CLUSTERD_TLS_CA", value_name = "FILE")]
    tls_ca: Option<PathBuf>,
}

/// Runs the shell. `runtime` needs a worker thread. Errors are printed to standard error.
pub fn run(args: SqlArgs, runtime: tokio::runtime::Runtime) -> ExitCode {
    finish(runtime, shell::run(args))
}

/// Prints the TypeScript types of the functions of some schemas.
pub fn print_types(args: TypesArgs, runtime: tokio::runtime::Runtime) -> ExitCode {
    finish(runtime, typescript::print(args))
}

fn finish(
    runtime: tokio::runtime::Runtime,
    work: impl Future<Output = error::Result<()>>,
) -> ExitCode {
    let outcome = runtime.block_on(work);
    // The lookup of a host name may still block a thread.
    runtime.shutdown_background();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            error.print();
            ExitCode::from(error.exit_code())
        }
    }
}
