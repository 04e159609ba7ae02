//! The command line of clusterd: [`run`] starts a node (crate `server`) or runs one of the other
//! commands.
//!
//! The life of a start: the flags become a `config::Config`, the server starts, the banner is
//! printed, and the process waits for a signal to stop.
//!
//! What this is not: no flags of a node (crate `config`), and no logic of a running node.
//!
//! The map of the whole project is in `docs/internals/architecture.md`.

#[macro_use]
mod print;

mod args;
mod blocking;
#[allow(
    clippy::disallowed_methods,
    reason = "commands are clients of nodes, and wait for real ones"
)]
mod commands;
mod help;
mod huge_pages;
mod partial;
mod recover;
mod repository;
mod restore;

pub use node::allocator::Allocator;

use anyhow::{Context, Result};
use args::{CliCommand, ConfigCommand};
use config::{OnRemoval, StartArgs};
use server::{Banner, Removed, Server, log};
use std::io::IsTerminal;
use std::process::ExitCode;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Runs the command line. Errors are printed to standard error.
pub fn run() -> ExitCode {
    let cli = help::parse();
    let done = match cli.command {
        None => start(cli.start),
        Some(CliCommand::Start(args)) => start(args),
        Some(CliCommand::Types(args)) => match commands::runtime() {
            Ok(runtime) => return shell::print_types(args, runtime),
            Err(error) => Err(error),
        },
        Some(CliCommand::Sql(args)) => match commands::runtime() {
            Ok(runtime) => return shell::run(args, runtime),
            Err(error) => Err(error),
        },
        Some(CliCommand::Completions { shell }) => {
            help::print_completions(shell);
            Ok(())
        }
        Some(CliCommand::Demo(args)) => commands::run_demo(args),
        Some(CliCommand::Token { command }) => commands::run_token(command),
        Some(CliCommand::Node { command }) => commands::run_node(command),
        Some(CliCommand::Ca { command }) => commands::run_ca(command),
        Some(CliCommand::Debug { command }) => commands::run_debug(command),
        Some(CliCommand::Config {
            command: ConfigCommand::Show(args),
        }) => show(args),
        Some(CliCommand::HelmHook(args)) => commands::run_helm_hook(args),
        Some(CliCommand::Backup(args)) => commands::run_backup(args),
        Some(CliCommand::Restore(args)) => restore::run(&args),
        Some(CliCommand::Recover { command }) => recover::run(command),
    };
    match done {
        Ok(()) if host::print::has_failed() => ExitCode::FAILURE,
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("clusterd: {}", in_full(&error));
            ExitCode::FAILURE
        }
    }
}

/// An error and its causes. Causes that are already part of an error's text are left out.
fn in_full(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if text.is_empty() {
            text = cause;
        } else if !text.ends_with(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}

fn show(args: StartArgs) -> Result<()> {
    print!("{}", toml::to_string(&args.resolve()?)?);
    Ok(())
}

fn start(args: StartArgs) -> Result<()> {
    let config = args.resolve()?;
    let filter = log::filter(&config.log_filter)
        .with_context(|| format!("--log-filter {:?}", config.log_filter))?;
    // https://no-color.org: any non-empty value disables colours.
    let asked_for_none = std::env::var_os("NO_COLOR").is_some_and(|asked| !asked.is_empty());
    tracing_subscriber::fmt()
        .with_ansi(std::io::stderr().is_terminal() && !asked_for_none)
        .with_env_filter(filter)
        .fmt_fields(log::Fields)
        .with_writer(std::io::stderr)
        // Otherwise the process would panic when the reader of the log is gone.
        .log_internal_errors(false)
        .init();
    host::log_caught_panics_once(plan::is_guarded);
    plan::outdated::hide_expected_panics();
    huge_pages::configure(config.memory_limit_bytes());
    let runtime = new_runtime()?;
    // Kept for the second runtime, so that no signal in between is lost.
    let mut ends = runtime.block_on(async { StopSignals::listen() })?;
    let served = runtime.block_on(serve(config.clone(), &mut ends));
    // Sessions that have not ended by now are aborted.
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    let waits = config.on_removal == OnRemoval::Wait && !ends.was_asked;
    match served {
        Err(error) if waits && error.is::<Removed>() => {
            new_runtime()?.block_on(serve_refusal(&config, &error.to_string(), &mut ends))
        }
        served => served,
    }
}

fn new_runtime() -> Result<tokio::runtime::Runtime> {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        // Reading a snapshot blocks a thread for long; probes must still be answered meanwhile.
        .worker_threads(processors.max(2))
        .thread_stack_size(host::STACK_BYTES)
        .build()
        .context("starting the runtime")
}

async fn serve(config: config::Config, ends: &mut StopSignals) -> Result<()> {
    let (server, banner) = tokio::select! {
        biased;
        () = ends.asked() => {
            // A starting node may wait for others for a long time. It can be stopped at any point,
            // because it can restart from whatever it has written.
            eprintln!("clusterd: stopped before the node served");
            return Ok(());
        }
        started = Server::start(config) => started?,
    };
    print_banner(&banner);
    let removed = tokio::select! {
        biased;
        () = ends.asked() => drained(&server, ends).await,
        error = server.removed() => Some(error),
    };
    if let Some(error) = &removed {
        tracing::error!(%error, "this node stops");
    }
    server.stop().await;
    removed.map_or(Ok(()), Err)
}

async fn serve_refusal(
    config: &config::Config,
    reason: &str,
    ends: &mut StopSignals,
) -> Result<()> {
    eprintln!("clusterd: {reason}");
    tokio::select! {
        biased;
        () = ends.asked() => Ok(()),
        failed = server::serve_refusal(config, reason) => failed,
    }
}

/// Waits for `--drain-seconds`, so that load balancers notice that this node stops, or for a second
/// signal. Returns an error if the node was removed from its environment meanwhile.
async fn drained(server: &Server, ends: &mut StopSignals) -> Option<anyhow::Error> {
    tokio::select! {
        biased;
        () = ends.asked() => None,
        error = server.removed() => Some(error),
        () = server.drain() => None,
    }
}

/// Signals that stop the process.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    /// SIGHUP is received, so that closing the terminal does not stop the process. The server then
    /// reads its certificates again.
    _hang_up: Signal,
    was_asked: bool,
}

impl StopSignals {
    pub fn listen() -> Result<StopSignals> {
        Ok(StopSignals {
            terminate: signal(SignalKind::terminate()).context("waiting for SIGTERM")?,
            interrupt: signal(SignalKind::interrupt()).context("waiting for SIGINT")?,
            _hang_up: signal(SignalKind::hangup()).context("waiting for SIGHUP")?,
            was_asked: false,
        })
    }

    pub async fn asked(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
        self.was_asked = true;
    }
}

/// Browsers refuse the unspecified address, and only clients on loopback may do without TLS.
fn console_url(http: std::net::SocketAddr) -> String {
    match http.ip() {
        ip if ip.is_unspecified() => format!("http://localhost:{}/", http.port()),
        ip if ip.is_loopback() => format!("http://{http}/"),
        _ => format!("https://{http}/"),
    }
}

fn print_banner(banner: &Banner) {
    let Banner {
        data_dir,
        sql,
        http,
        socket_dir,
        user,
    } = banner;
    let (ip, port) = (sql.ip(), sql.port());
    println!("clusterd {}", env!("CARGO_PKG_VERSION"));
    if let Some(profile) = option_env!("UNOPTIMIZED_PROFILE") {
        println!("  build           {profile}, not fully optimized; measure with --release");
    }
    println!("  data directory  {}", data_dir.display());
    let Some(user) = user else {
        return println!("  HTTP            http://{http}\n");
    };
    println!("  SQL             postgres://{user}@{sql}/clusterd");
    println!("  HTTP            http://{http}");
    println!("  console         {}", console_url(*http));
    if let Some(dir) = socket_dir {
        println!("  Unix socket in  {}", dir.display());
    }
    println!();
    println!("  {}", commands::shell_line(user, &[*sql]));
    println!("  or: psql -h {ip} -p {port} -U {user} clusterd");
    println!();
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_cause_is_printed_once() {
        let garbled = bootstrap::TokenError::Garbled;
        let error = anyhow::Error::from(bootstrap::JoinFailed::from(garbled)).context("starting");
        assert_eq!(
            super::in_full(&error),
            "starting: --join-token: the token is incomplete, or a character of it is wrong: copy it again"
        );
    }
}
